//! Reads the contents of the database under test.

use std::path::{Path, PathBuf};

use super::commands::{CommandRunner, Ending, UserCommand};
use super::transcript::{NamedKey, StoreContents, ValueDigest};
use crate::lab::error::{TestError, TestResult};
use crate::lab::evidence::Replay;
use crate::lab::model::tool_checks::corruption_in;
use crate::operation::Record;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::{Runtime, waiting};
use crate::text::expiry;
use crate::vfs::os::OsVfs;
use crate::{Error, Options};

/// Parses the output of `--dump`, and passes each record to a function. The error is a message.
pub(crate) type DumpParser = fn(Vec<u8>, &mut dyn FnMut(Record)) -> Result<(), String>;

/// Where the database's contents are read from: a store, or the output of the `--dump` command.
pub(crate) enum ContentSource {
    Store(PathBuf),
    Command(UserCommand, DumpParser),
}

/// The result of reading a [`ContentSource`].
pub(crate) enum Reading {
    Contents(StoreContents),
    NoStore,
    /// The dump failed or hung, or the store is corrupt. The sentence says which.
    Unreadable(String),
    /// The user's server did not come up. The text ends with the server's log.
    ServerDown(String),
}

impl ContentSource {
    pub(super) fn dump(text: &str, parser: DumpParser) -> ContentSource {
        ContentSource::Command(UserCommand::new("--dump", text), parser)
    }

    pub(crate) fn is_dump(&self) -> bool {
        matches!(self, ContentSource::Command(..))
    }

    /// Reads all keys and values. Output of `--dump` that cannot be parsed is a usage error.
    pub(super) fn read(&self, runner: &CommandRunner) -> TestResult<Reading> {
        let (command, parser) = match self {
            ContentSource::Command(command, parser) => (command, parser),
            ContentSource::Store(dir) => return read_served_store(runner, dir),
        };
        let mut printed = Vec::new();
        Ok(match runner.run(command, &[], |bytes| printed.extend_from_slice(bytes))? {
            Ending::Passed => Reading::Contents(parse_dump(printed, *parser)?),
            Ending::Failed { how, pipes, .. } => Reading::Unreadable(how + &pipes.errors()),
            Ending::ServerDown(why) => Reading::ServerDown(why),
        })
    }
}

/// Reads a store, and checks its files. If there is a server, that server must first come up on the store.
fn read_served_store(runner: &CommandRunner, dir: &Path) -> TestResult<Reading> {
    if runner.server.is_some()
        && let Ending::ServerDown(why) =
            runner.run(&UserCommand::new("--server", "exit 0"), &[], |_| ())?
    {
        return Ok(Reading::ServerDown(why));
    }

    match read_store(dir) {
        Err(TestError::Engine(error @ Error::Corruption(_))) => {
            Ok(Reading::Unreadable(error.to_string()))
        }
        Ok(Some(contents)) => {
            Ok(corruption_in(&OsVfs, dir)?.map_or(Reading::Contents(contents), Reading::Unreadable))
        }
        read => read.map(|_| Reading::NoStore),
    }
}

/// Reads a store without changing it. Returns `None` if there is no store in `dir`.
fn read_store(dir: &Path) -> TestResult<Option<StoreContents>> {
    if_store(dir, || scan_store(dir))
}

/// Whether there is a store in `dir`. Fails if the path names a file, or the store of another engine.
pub(super) fn has_store(dir: &Path) -> TestResult<bool> {
    Ok(if_store(dir, || Options::new().filters(false).open_read_only(dir))?.is_some())
}

fn if_store<T>(dir: &Path, read: impl FnMut() -> crate::Result<T>) -> TestResult<Option<T>> {
    match waiting::retry_while_moved(read) {
        Err(Error::NoStore { .. }) if !dir.is_file() && !dir.join("CURRENT").exists() => Ok(None),
        Err(error @ Error::NoStore { .. }) => Err(TestError::NotAStore(error)),
        read => Ok(Some(read?)),
    }
}

/// The contents of a database that has no keys now.
pub(crate) fn empty_contents() -> StoreContents {
    StoreContents { now_ms: ThreadRuntime::default().now_ms(), ..StoreContents::default() }
}

fn scan_store(dir: &Path) -> crate::Result<StoreContents> {
    let db = Options::new().filters(false).open_read_only(dir)?;
    let snapshot = db.snapshot();
    let ahead_ms = db.ahead_ms();

    let mut pairs = Vec::new();
    for (name, keyspace) in snapshot.keyspaces()? {
        for pair in snapshot.prefix(keyspace) {
            let (key, value) = pair?;
            let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
            pairs.push((NamedKey::new(Some(&name), &key), ValueDigest::new(&value, attributes)));
        }
    }

    let now_ms = ThreadRuntime::default().now_ms();
    let replay = Some(Replay::of(&db));
    Ok(StoreContents { pairs: pairs.into_iter().collect(), now_ms, has_attributes: true, replay })
}

fn parse_dump(printed: Vec<u8>, parser: DumpParser) -> TestResult<StoreContents> {
    let mut found = empty_contents();
    if printed.trim_ascii().is_empty() {
        return Ok(found);
    }

    let parsed = parser(printed, &mut |record| {
        let key = NamedKey::new(record.keyspace.as_deref(), &record.key);
        found.pairs.insert(key, ValueDigest::new(&record.value, record.attributes));
    });
    if let Err(why) = parsed {
        let how = r#"it should print KEY<TAB>VALUE or {"key":"a","value":"1"} on each line"#;
        let why = why.split("; ").next().unwrap_or_default();
        return Err(TestError::Usage(format!("the output of --dump: {why}; {how}")));
    }
    Ok(found)
}
