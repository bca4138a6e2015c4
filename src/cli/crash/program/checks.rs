//! Runs the user's shell commands, and reads the contents of the database under test.

use std::ffi::OsStr;
use std::io::Cursor;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus, Stdio};
use std::time::Duration;

use super::pipes::{CommandPipes, append_to_tail};
use super::transcript::{NamedKey, StoreContents, ValueDigest};
use crate::cli::bulk::{DumpReader, InputError, SheetArgs};
use crate::cli::{CliResult, CommandError, ShutdownGuard, expiry, waiting};
use crate::runtime::Runtime;
use crate::runtime::processes::{Supervisor, shell_command};
use crate::runtime::threads::ThreadRuntime;
use crate::{Error, Options};

/// The pause after a wait that brought no output. It prevents a busy loop on a closed pipe.
const IDLE_PAUSE: Duration = Duration::from_micros(50);

/// Runs shell commands with a time limit, and kills whatever they leave running.
pub(in crate::cli::crash) struct CommandRunner<'a> {
    pub(in crate::cli::crash) supervisor: Supervisor,
    pub(in crate::cli::crash) shutdown: &'a ShutdownGuard,
    /// The time limit of one command.
    pub(in crate::cli::crash) wait: Duration,
    /// The working directory of the commands, if it is not the current directory.
    pub(in crate::cli::crash) dir: Option<&'a Path>,
}

/// Where the database's contents are read from: a store, or the output of the `--dump` command.
pub(in crate::cli::crash) enum ContentSource {
    Store(PathBuf),
    Command(String),
}

/// The result of reading a [`ContentSource`].
pub(in crate::cli::crash) enum Reading {
    Contents(StoreContents),
    NoStore,
    /// The dump failed or hung, or the store is corrupt. The sentence says which.
    Unreadable(String),
}

/// Returns a supervisor that traces system calls if `wants_tracing` is set and the system allows
/// it.
pub(in crate::cli::crash) fn supervisor(wants_tracing: bool) -> CliResult<Supervisor> {
    let this = std::env::current_exe().map_err(CommandError::trying("find this program"))?;
    let mut probe = Command::new(this);
    probe.arg("--version").stdout(Stdio::piped());
    Ok(Supervisor::new(wants_tracing.then_some(probe)))
}

impl CommandRunner<'_> {
    /// Runs `sh -c text` with these environment variables.
    ///
    /// Returns `None` if the command succeeds. Otherwise returns the end of its output, or a
    /// sentence that says how it ended. A command that the shell cannot start is a usage error.
    pub(in crate::cli::crash) fn run_shell(
        &self,
        option: &str,
        text: &str,
        variables: &[(&str, &OsStr)],
    ) -> CliResult<Option<String>> {
        let mut tail = Vec::new();
        let (status, pipes) =
            self.run(option, text, variables, |bytes| append_to_tail(&mut tail, bytes))?;
        let Some(status) = status else { return Ok(Some(self.describe_hang(option))) };
        if status.success() {
            return Ok(None);
        }
        let printed = format!("{}\n{}", String::from_utf8_lossy(&tail).trim(), pipes.error_tail());
        Ok(Some(match printed.trim() {
            "" => format!("{option} failed ({status})"),
            printed => printed.to_owned(),
        }))
    }

    /// Reads all keys and values. Output of `--dump` that cannot be parsed is a usage error.
    pub(in crate::cli::crash) fn read(&self, source: &ContentSource) -> CliResult<Reading> {
        match source {
            ContentSource::Command(text) => self.read_dump(text),
            ContentSource::Store(dir) => match read_store(dir) {
                Err(CommandError::Engine(error @ Error::Corruption(_))) => {
                    Ok(Reading::Unreadable(error.to_string()))
                }
                read => Ok(read?.map_or(Reading::NoStore, Reading::Contents)),
            },
        }
    }

    fn read_dump(&self, text: &str) -> CliResult<Reading> {
        let mut printed = Vec::new();
        let (status, pipes) =
            self.run("--dump", text, &[], |bytes| printed.extend_from_slice(bytes))?;
        let why = match status {
            Some(status) if status.success() => return parse_dump(printed).map(Reading::Contents),
            Some(status) => format!("--dump failed ({status})"),
            None => self.describe_hang("--dump"),
        };
        Ok(Reading::Unreadable(why + &pipes.errors()))
    }

    /// Runs a command and passes its standard output to `consume`. The status is `None` if the
    /// command reached the time limit.
    fn run(
        &self,
        option: &str,
        text: &str,
        variables: &[(&str, &OsStr)],
        mut consume: impl FnMut(&[u8]),
    ) -> CliResult<(Option<ExitStatus>, CommandPipes)> {
        let failed = CommandError::trying(format!("run {option}"));
        let mut command = shell_command(text);
        command.envs(variables.iter().copied());
        if let Some(dir) = self.dir {
            command.current_dir(dir);
        }
        let mut pipes = CommandPipes::of(&mut command).map_err(&failed)?;
        // The pipes now close when the command exits, which ends the wait below at once.
        pipes.close_writers();
        let (began, mut is_late) = (waiting::now(), false);
        let listen = || {
            pipes.wait(Duration::MAX);
            let size = pipes.take(|bytes| {
                consume(bytes);
                bytes.len()
            });
            if size == 0 {
                waiting::pause(IDLE_PAUSE);
            }
            is_late = began.elapsed() >= self.wait;
            !is_late && self.shutdown.check().is_ok()
        };
        let status = self.supervisor.untraced().run(command, |_| true, listen).map_err(&failed)?;
        self.shutdown.check()?;
        pipes.take(consume);
        if matches!(status.code(), Some(126 | 127)) {
            return Err(CommandError::Usage(format!(
                "{option} names a command that was not found or is not executable ({status}){}",
                pipes.errors()
            )));
        }
        let has_hung = is_late && status.code().is_none();
        Ok(((!has_hung).then_some(status), pipes))
    }

    fn describe_hang(&self, option: &str) -> String {
        format!("{option} did not finish within {} s (see --wait)", self.wait.as_secs_f64())
    }
}

/// Reads a store without changing it. Returns `None` if there is no store in `dir`.
pub(super) fn read_store(dir: &Path) -> CliResult<Option<StoreContents>> {
    match waiting::retry_while_moved(|| scan_store(dir)) {
        Err(Error::NoStore { .. }) if !dir.is_file() && !dir.join("CURRENT").exists() => Ok(None),
        Err(error @ Error::NoStore { .. }) => {
            Err(CommandError::during("--db (for another database, see --dump)")(error))
        }
        read => Ok(Some(read?)),
    }
}

/// The contents of a database that has no keys now.
pub(in crate::cli::crash) fn empty_contents() -> StoreContents {
    StoreContents { now_ms: ThreadRuntime::default().now_ms(), ..StoreContents::default() }
}

fn scan_store(dir: &Path) -> crate::Result<StoreContents> {
    let db = Options::new().filters(false).open_read_only(dir)?;
    let (snapshot, ahead_ms, mut pairs) = (db.snapshot(), db.ahead_ms(), Vec::new());
    for (name, keyspace) in snapshot.keyspaces()? {
        for pair in snapshot.prefix(keyspace) {
            let (key, value) = pair?;
            let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
            pairs.push((NamedKey::new(Some(&name), &key), ValueDigest::new(&value, attributes)));
        }
    }
    let now_ms = ThreadRuntime::default().now_ms();
    Ok(StoreContents { pairs: pairs.into_iter().collect(), now_ms, has_attributes: true })
}

fn parse_dump(printed: Vec<u8>) -> CliResult<StoreContents> {
    let mut found = empty_contents();
    if printed.trim_ascii().is_empty() {
        return Ok(found);
    }
    let refused = |why: InputError| {
        let how = r#"it should print KEY<TAB>VALUE or {"key":"a","value":"1"} on each line"#;
        let why = why.to_string();
        CommandError::Usage(format!(
            "the output of --dump: {}; {how}",
            why.split("; ").next().unwrap_or_default()
        ))
    };
    for record in DumpReader::open(Box::new(Cursor::new(printed)), None, SheetArgs::default())
        .map_err(refused)?
    {
        let record = record.map_err(refused)?;
        let key = NamedKey::new(record.keyspace.as_deref(), &record.key);
        found.pairs.insert(key, ValueDigest::new(&record.value, record.attributes));
    }
    Ok(found)
}
