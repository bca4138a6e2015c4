//! Decides whether one state is acceptable, with `--check`, `--dump` or `--db`.
//!
//! [`Judge::examine`] is the only function that does so, for all four tests.

#[cfg(target_os = "linux")]
mod simulated;

use std::collections::HashMap;
use std::path::Path;
use std::rc::Rc;

use xxhash_rust::xxh3::xxh3_128;

use super::contents::{ContentSource, Reading, empty_contents};
use super::criterion::Method;
use super::snapshot::{Snapshot, copy_contents};
use super::transcript::{StoreContents, Transcript, WrongKey};
use super::trial::{FinishedRun, Trial};
#[cfg(target_os = "linux")]
use crate::crash::states::DiskState;
use crate::lab::error::{TestError, TestResult};
use crate::lab::evidence::Replay;
use crate::text::units::plural;
#[cfg(target_os = "linux")]
pub(crate) use simulated::{ACCEPT_RESULT, ACCEPT_START, StateJudge};

/// The cache of readings is emptied when it holds more keys than this.
const CACHED_KEY_COUNT_MAX: usize = 1_000_000;

/// The maximum number of wrong keys in a rejection.
const LISTED_MAX: usize = 3;

/// The advice for a check that has given two answers.
pub(crate) const BE_STABLE: &str = "let the check give the same answer for the same files";

/// The contents of the test's directory.
pub(super) enum Contents {
    Copied(Rc<Snapshot>),
    #[cfg(target_os = "linux")]
    Recorded(DiskState),
}

/// The whole lines that the program has printed, in one start or in several.
#[derive(Clone, Default)]
pub(super) struct Printed {
    pub(super) text: Vec<u8>,
    /// The offsets in `text` at which a start has begun.
    starts: Vec<usize>,
}

/// The hashes of a state's contents and of its lines.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct StateId(u128, u128);

#[derive(Clone)]
pub(super) enum Finding {
    Acceptable(Observed),
    /// The dump has failed, as it does on the starting contents, and nothing has been acknowledged yet.
    /// The program may not have created its database.
    NotCreated(String),
    /// The check or the dump has failed with this message.
    Rejected(String),
    /// The store of `--db` is corrupt, as this message says.
    Corrupt(String),
    /// The user's server did not come up. The message quotes its log.
    ServerDown(String),
    WrongKeys(WrongKeys),
}

/// The facts about an acceptable database. With `--check`, there are none.
#[derive(Clone, Copy, Default)]
pub(super) struct Observed {
    pub(super) replay: Option<Replay>,
    /// A hash of all keys and values.
    pub(super) keys_hash: u64,
    /// The numbers of acknowledged keys whose values differ from the starting contents, and do not.
    pub(super) changed: u64,
    pub(super) unchanged: u64,
}

#[derive(Clone)]
pub(super) struct WrongKeys {
    pub(super) keys: Vec<WrongKey>,
    /// The signs that the test is reading the wrong database.
    pub(super) notes: Vec<String>,
    /// Whether one thread's `ok` may have been applied to another thread's operations.
    pub(super) may_mix_writers: bool,
}

pub(crate) struct Judge<'a> {
    pub(crate) trial: Trial<'a>,
    /// The database in the starting state, or why the dump has failed there.
    before: Result<StoreContents, String>,
    /// Whether the dump has ever printed a key, which shows that its format is right.
    has_seen_key: bool,
    /// The readings of the database, by the hash of the contents.
    readings: HashMap<u128, Reading>,
    cached_key_count: usize,
    /// The lines that were parsed last. The next state usually has only a few more.
    parsed: (Printed, Transcript),
    findings: HashMap<StateId, Finding>,
    /// The hash of the contents in which the check or the dump ran last. The server's log and the
    /// runner's output belong to them.
    last_examined: Option<u128>,
}

impl<'a> Judge<'a> {
    pub(super) fn new(trial: Trial<'a>, starting: &Contents) -> TestResult<Judge<'a>> {
        let mut judge = Judge {
            parsed: (Printed::default(), Transcript::since(trial.began_ms)),
            trial,
            before: Ok(StoreContents::default()),
            has_seen_key: false,
            readings: HashMap::new(),
            cached_key_count: 0,
            findings: HashMap::new(),
            last_examined: None,
        };

        if let Method::Compare(source) = &*Rc::clone(&judge.trial.method) {
            judge.read(source, starting, /* follows_crash */ false)?;
            match &judge.readings[&starting.hash()] {
                Reading::Contents(contents) => judge.before = Ok(contents.clone()),
                Reading::Unreadable(why) if source.is_dump() => judge.before = Err(why.clone()),
                _ => {}
            }
        }
        Ok(judge)
    }

    /// Judges a state. `exit_code` is the value of `BEACH_STATUS`. Unless the state `follows_crash`, a dump
    /// whose output cannot be parsed is a usage error.
    fn examine(
        &mut self,
        contents: &Contents,
        printed: &Printed,
        exit_code: Option<i32>,
        follows_crash: bool,
    ) -> TestResult<Finding> {
        self.trial.runner.interrupt.check()?;
        match &*Rc::clone(&self.trial.method) {
            Method::Check(command) => {
                self.build(contents)?;
                self.last_examined = Some(contents.hash());
                let runner = &self.trial.runner;
                Ok(match runner.check(command, &printed.text, exit_code)? {
                    None => Finding::Acceptable(Observed::default()),
                    Some(why) if runner.server_failure().is_some() => Finding::ServerDown(why),
                    Some(why) => Finding::Rejected(why),
                })
            }
            Method::Compare(source) => {
                self.read(source, contents, follows_crash)?;
                self.parse(printed)?;
                Ok(self.compare(source, &self.readings[&contents.hash()]))
            }
        }
    }

    /// Like [`Judge::examine`], but returns the earlier finding for a state that has been judged.
    pub(super) fn examine_once(
        &mut self,
        contents: &Contents,
        printed: &Printed,
        follows_crash: bool,
    ) -> TestResult<Finding> {
        let id = self.id(contents, printed);
        if !self.findings.contains_key(&id) {
            let finding = self.examine(contents, printed, None, follows_crash)?;
            self.findings.insert(id, finding);
        }
        Ok(self.findings[&id].clone())
    }

    /// Makes the next examination of a state look at its files again.
    pub(super) fn forget(&mut self, contents: &Contents, printed: &Printed) {
        self.findings.remove(&self.id(contents, printed));
        self.readings.remove(&contents.hash());
    }

    pub(super) fn id(&self, contents: &Contents, printed: &Printed) -> StateId {
        StateId(contents.hash(), xxh3_128(&printed.text))
    }

    /// Puts these contents into the test's directory.
    pub(super) fn build(&mut self, contents: &Contents) -> TestResult {
        match contents {
            Contents::Copied(snapshot) => self.trial.workspace.restore(&snapshot.path()),
            #[cfg(target_os = "linux")]
            Contents::Recorded(disk) => self.trial.workspace.build(disk),
        }
    }

    /// Fails with [`TestError::NoVerdict`] unless the judge would notice the loss of the `result` of a run.
    /// Returns whether the check ignores the printed lines.
    pub(super) fn prove(&mut self, result: &Contents, run: &FinishedRun<'_>) -> TestResult<bool> {
        if let Method::Check(check) = &*Rc::clone(&self.trial.method) {
            self.build(result)?;
            return self.trial.prove_check(check, run);
        }
        // A program without operations has no acknowledgment that could have come too late.
        if self.kept_key_count(run.lines).is_some() {
            return Ok(false);
        }
        if let Some(doubt) = run.doubt {
            return Err(TestError::NoVerdict(doubt.to_owned()));
        }

        // Later operations may undo earlier ones, so the comparison gets ever more of the lines.
        let empty = empty_contents();
        let before = self.before.as_ref().unwrap_or(&empty);
        let mut transcript = Transcript::since(self.trial.began_ms);
        let mut lines = run.lines.split_inclusive(|byte| *byte == b'\n').peekable();
        let mut count = 0_usize;
        while let Some(line) = lines.next() {
            count += 1;
            transcript.feed(line).map_err(TestError::Usage)?;
            let is_offered = count < 16 || count.is_power_of_two() || lines.peek().is_none();
            if is_offered && !transcript.check(before, before).wrong.is_empty() {
                return Ok(false);
            }
        }
        let why = "the starting contents already have every acknowledged write, so a lost write could not be detected; let the program put $BEACH_SEED into its values, and keep its data in its working directory";
        Err(TestError::NoVerdict(why.to_owned()))
    }

    /// Returns the number of starting keys, if there are some and these lines have no operation. Such a
    /// program, like a compaction, must only keep those keys. Any key that it writes is unprinted.
    pub(super) fn kept_key_count(&self, lines: &[u8]) -> Option<u64> {
        let count = self.before.as_ref().ok()?.pairs.len() as u64;
        let mut transcript = Transcript::default();
        (count > 0 && transcript.feed(lines).is_ok() && transcript.printed() == 0).then_some(count)
    }

    pub(super) fn judged_count(&self) -> u64 {
        self.findings.len() as u64
    }

    /// Whether the judge compares keys, and does not ask `--check`.
    pub(super) fn compares_keys(&self) -> bool {
        matches!(*self.trial.method, Method::Compare(_))
    }

    /// Returns the path of the store, with `--db`.
    pub(super) fn store(&self) -> Option<&Path> {
        let Method::Compare(ContentSource::Store(dir)) = &*self.trial.method else { return None };
        Some(dir)
    }

    /// Whether each state needs a new process.
    #[cfg(target_os = "linux")]
    pub(super) fn needs_command(&self) -> bool {
        self.store().is_none() || self.trial.runner.server.is_some()
    }

    /// Whether `--check` or `--dump` has ever succeeded.
    pub(super) fn has_command_passed(&self) -> bool {
        match &*self.trial.method {
            Method::Check(command) | Method::Compare(ContentSource::Command(command, _)) => {
                command.has_passed()
            }
            Method::Compare(ContentSource::Store(_)) => true,
        }
    }

    /// Puts the reading of these contents into the cache.
    fn read(
        &mut self,
        source: &ContentSource,
        contents: &Contents,
        follows_crash: bool,
    ) -> TestResult {
        let hash = contents.hash();
        if self.readings.contains_key(&hash) {
            return Ok(());
        }
        self.build(contents)?;
        self.last_examined = Some(hash);

        let reading = match source.read(&self.trial.runner) {
            Err(TestError::Usage(why)) if follows_crash && self.has_seen_key => {
                Reading::Unreadable(why)
            }
            Err(TestError::Engine(error) | TestError::NotAStore(error)) if follows_crash => {
                Reading::Unreadable(error.to_string())
            }
            reading => reading?,
        };

        if self.cached_key_count > CACHED_KEY_COUNT_MAX {
            self.readings.clear();
            self.cached_key_count = 0;
        }
        if let Reading::Contents(found) = &reading {
            self.cached_key_count += found.pairs.len();
            self.has_seen_key |= !found.pairs.is_empty();
        }
        self.readings.insert(hash, reading);
        Ok(())
    }

    /// Makes `parsed` the transcript of these lines.
    fn parse(&mut self, printed: &Printed) -> TestResult {
        let (parsed, transcript) = &mut self.parsed;
        let is_continued = printed.text.starts_with(&parsed.text)
            && printed.starts.starts_with(&parsed.starts)
            && printed.starts.get(parsed.starts.len()).is_none_or(|it| *it >= parsed.text.len());
        if !is_continued {
            *parsed = Printed::default();
            *transcript = Transcript::since(self.trial.began_ms);
        }

        let mut offset = parsed.text.len();
        for &start in &printed.starts[parsed.starts.len()..] {
            transcript.feed(&printed.text[offset..start]).map_err(TestError::Usage)?;
            transcript.begin_execution();
            offset = start;
        }
        transcript.feed(&printed.text[offset..]).map_err(TestError::Usage)?;
        parsed.clone_from(printed);
        Ok(())
    }

    /// Compares a reading with the lines that were parsed last.
    fn compare(&self, source: &ContentSource, reading: &Reading) -> Finding {
        let (_, transcript) = &self.parsed;
        let empty = empty_contents();
        let found = match reading {
            Reading::Contents(contents) => contents,
            Reading::NoStore => &empty,
            Reading::Unreadable(why) if !source.is_dump() => return Finding::Corrupt(why.clone()),
            Reading::Unreadable(why) if self.before.is_err() && transcript.confirmed == 0 => {
                return Finding::NotCreated(why.clone());
            }
            Reading::Unreadable(why) => return Finding::Rejected(why.clone()),
            Reading::ServerDown(why) => return Finding::ServerDown(why.clone()),
        };

        let result = transcript.check(self.before.as_ref().unwrap_or(&empty), found);
        if result.wrong.is_empty() {
            return Finding::Acceptable(Observed {
                replay: found.replay,
                keys_hash: found.hash(),
                changed: result.changed,
                unchanged: result.unchanged,
            });
        }

        let mut notes = Vec::new();
        if let Reading::NoStore = reading {
            notes.push("there is no store in the directory that --db names".to_owned());
        } else if source.is_dump() && !self.has_seen_key {
            let note =
                "the dump has never printed a key, so check that it reads the program's database";
            notes.push(note.to_owned());
        }
        if let Err(why) = &self.before
            && result.wrong.iter().any(|key| key.kind == "unprinted")
        {
            notes.push(format!("the database was assumed to be empty at first, because {why}"));
        }
        let may_mix_writers = transcript.may_mix_writers();
        Finding::WrongKeys(WrongKeys { keys: result.wrong, notes, may_mix_writers })
    }
}

impl Contents {
    /// Writes the contents into an empty directory.
    pub(super) fn write_into(&self, dir: &Path) -> TestResult {
        match self {
            Contents::Copied(snapshot) => copy_contents(&snapshot.path(), dir),
            #[cfg(target_os = "linux")]
            Contents::Recorded(disk) => {
                super::tree::writer::TreeWriter::new(dir.into()).write(disk)
            }
        }
    }

    /// Returns the copy that holds the contents, unless they come from a record.
    pub(super) fn snapshot(&self) -> Option<&Snapshot> {
        match self {
            Contents::Copied(snapshot) => Some(snapshot),
            #[cfg(target_os = "linux")]
            Contents::Recorded(_) => None,
        }
    }

    /// Recorded contents are equal if their hashes are. Each copy counts as different from all others.
    fn hash(&self) -> u128 {
        match self {
            Contents::Copied(snapshot) => snapshot.number().into(),
            #[cfg(target_os = "linux")]
            Contents::Recorded(disk) => disk.hash,
        }
    }
}

impl Printed {
    /// Returns these lines together with those of one more start.
    pub(super) fn followed_by(&self, lines: &[u8]) -> Printed {
        let starts = [&self.starts[..], &[self.text.len()]].concat();
        Printed { text: [&self.text, lines].concat(), starts }
    }
}

impl WrongKeys {
    pub(super) fn first_unprinted(&self) -> Option<&WrongKey> {
        self.keys.iter().find(|key| key.kind == "unprinted")
    }
}

impl Finding {
    pub(super) fn is_acceptable(&self) -> bool {
        matches!(self, Finding::Acceptable(_))
    }

    /// Returns the text that explains a state that is not acceptable.
    pub(super) fn rejection(&self) -> Option<String> {
        let wrong = match self {
            Finding::Acceptable(_) => return None,
            Finding::WrongKeys(wrong) => wrong,
            Finding::NotCreated(why)
            | Finding::Rejected(why)
            | Finding::Corrupt(why)
            | Finding::ServerDown(why) => return Some(why.clone()),
        };

        let (listed, others) = wrong.keys.split_at(wrong.keys.len().min(LISTED_MAX));
        let mut lines: Vec<String> = listed.iter().map(ToString::to_string).collect();
        if !others.is_empty() {
            lines.push(format!("and {}", plural(others.len() as u64, "more key")));
        }
        lines.extend_from_slice(&wrong.notes);
        Some(lines.join("\n"))
    }
}
