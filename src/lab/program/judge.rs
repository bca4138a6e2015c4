//! Decides whether one state is acceptable, with `--check`, `--dump` or `--db`.

use std::collections::{HashMap, HashSet};
use std::ffi::OsString;
use std::path::Path;
use std::rc::Rc;

use super::commands::{CommandRunner, UserCommand};
use super::contents::{ContentSource, Reading, empty_contents};
use super::criterion::Method;
use super::kept_states::KeptState;
use super::output_pattern::UNFINISHED_LINE;
use super::printed::PrintedFile;
use super::recorder::Recorded;
use super::server::TestServer;
use super::transcript::{StoreContents, Transcript};
use super::tree::writer::TreeWriter;
use super::trial::{FinishedRun, Trial};
use crate::lab::error::{TestError, TestResult};
use crate::lab::power_loss::{DiskState, Record};
use crate::shell_command::quote;
use crate::text::units::plural;

/// The cache of readings is emptied when it holds more keys than this.
const CACHED_KEY_COUNT_MAX: usize = 1_000_000;

/// The maximum number of wrong keys in a rejection.
const LISTED_MAX: usize = 3;

/// The advice for a check that cannot be trusted.
pub(crate) const ACCEPT_START: &str =
    "let the check accept those contents, or create the files that it needs with --setup";
pub(crate) const ACCEPT_RESULT: &str =
    "correct the check or the program, so that a normal run passes";
pub(crate) const BE_STABLE: &str = "let the check give the same answer for the same files";

pub(crate) struct Judge<'a> {
    pub(crate) trial: Trial<'a>,
    /// The number of states that the dump could not read before the database had to exist, apart from the
    /// starting contents. They may be harmless or damaged.
    pub(crate) unjudged_count: u64,
    starting_hash: u128,
    /// The states that were judged, by the hash of the disk and the number of printed bytes.
    judged: HashSet<(u128, usize)>,
    /// The contents of the database in the starting state. It is `None` if the dump failed there.
    before: Option<StoreContents>,
    /// The readings of the database, by the hash of the disk.
    readings: HashMap<u128, Reading>,
    cached_key_count: usize,
    /// The hash of the state in which the check or the dump ran last. The server's log and the
    /// runner's output belong to it.
    last_examined: Option<u128>,
}

impl<'a> Judge<'a> {
    /// `record` is a run of the program that met no fault.
    pub(crate) fn new(trial: Trial<'a>, record: &Record) -> TestResult<Judge<'a>> {
        let mut judge = Judge {
            trial,
            unjudged_count: 0,
            starting_hash: record.starting_state().hash,
            judged: HashSet::new(),
            before: None,
            readings: HashMap::new(),
            cached_key_count: 0,
            last_examined: None,
        };

        if let Method::Compare(source) = &*judge.trial.method {
            if parse(&record.printed, judge.trial.began_ms)?.confirmed == 0 {
                let why = "the program acknowledged no operation; with --db or --dump, it must print each operation before issuing it, and a line `ok` once it is acknowledged";
                return Err(TestError::NoVerdict(why.to_owned()));
            }
            judge.trial.workspace.build(&record.starting_state())?;
            judge.before = match source.read(&judge.trial.runner)? {
                Reading::Contents(contents) => Some(contents),
                Reading::Unreadable(_) if source.is_dump() => None,
                _ => Some(StoreContents::default()),
            };
        }
        Ok(judge)
    }

    /// Returns `None` if the state is acceptable after the program has printed `printed`, and the
    /// rejection otherwise. `exit_code` is that of the program, if it has ended by itself.
    pub(crate) fn rejection(
        &mut self,
        disk: &DiskState,
        printed: &[u8],
        exit_code: Option<i32>,
    ) -> TestResult<Option<String>> {
        self.trial.runner.interrupt.check()?;
        let is_new = self.judged.insert((disk.hash, printed.len()));
        if !is_new {
            // A state is repeated to detect an unstable answer, which the cache would hide.
            self.readings.remove(&disk.hash);
        }

        let method = Rc::clone(&self.trial.method);
        let source = match &*method {
            Method::Compare(source) => source,
            Method::Check(command) => {
                self.trial.workspace.build(disk)?;
                self.last_examined = Some(disk.hash);
                return self.trial.runner.check(command, printed, exit_code);
            }
        };

        if !self.readings.contains_key(&disk.hash) {
            self.trial.workspace.build(disk)?;
            self.last_examined = Some(disk.hash);
            // A test begins with the first and the last state. Once the database could be read in
            // those, an error such as malformed output is caused by the state, not by the command line.
            let is_proven = self.judged.len() > 2;
            let reading = match source.read(&self.trial.runner) {
                Err(TestError::Usage(why)) if is_proven => Reading::Unreadable(why),
                Err(TestError::Engine(error) | TestError::NotAStore(error)) if is_proven => {
                    Reading::Unreadable(error.to_string())
                }
                reading => reading?,
            };
            self.cache(disk.hash, reading);
        }
        self.compare(disk.hash, printed)
    }

    /// Runs the program again on the starting contents, and judges its data before the server is
    /// killed. Returns false without a server, and with `--db`, which does not ask the server.
    pub(crate) fn passes_against_running_server(&mut self, record: &Record) -> TestResult<bool> {
        if self.trial.runner.server.is_none() {
            return Ok(false);
        }
        self.trial.runner.forget_program()?;
        self.trial.workspace.build(&record.starting_state())?;
        self.last_examined = None;

        let Trial { runner, words, began_ms, .. } = &self.trial;
        let file = PrintedFile::create(&[])?;
        match &*self.trial.method {
            Method::Check(check) => {
                let both =
                    UserCommand::new("--check", &after_program(check, runner, words, file.path()));
                Ok(runner.rejection(&both, &[file.variable()])?.is_none())
            }
            Method::Compare(ContentSource::Command(dump, parser)) => {
                let source =
                    ContentSource::dump(&after_program(dump, runner, words, file.path()), *parser);
                let Reading::Contents(found) = source.read(runner)? else { return Ok(false) };
                let printed = file.read()?;
                let empty = empty_contents();
                let before = self.before.as_ref().unwrap_or(&empty);
                Ok(parse(&printed, *began_ms)?.check(before, &found).wrong.is_empty())
            }
            Method::Compare(ContentSource::Store(_)) => Ok(false),
        }
    }

    /// Saves the failing state of a cause.
    pub(crate) fn keep(
        &mut self,
        number: usize,
        disk: &DiskState,
        printed: &[u8],
    ) -> TestResult<KeptState> {
        let Trial { kept, runner, .. } = &mut self.trial;
        let write = |dir: &Path| TreeWriter::new(dir.to_owned()).write(disk);
        let mut state = kept.keep(&number.to_string(), printed, write)?;
        if self.last_examined == Some(disk.hash) {
            let log = runner.server.as_ref().map(TestServer::log_path);
            kept.keep_messages(&mut state, &runner.failure_output.borrow(), log.as_deref())?;
        }
        Ok(state)
    }

    /// Fails with [`TestError::NoVerdict`] unless a test without a failure could have found one.
    ///
    /// `first` is the run without a fault, and `exit_code` is the value of `BEACH_STATUS` for it. `doubt`
    /// is why one of its confirmations may have gone untested. Returns whether the check ignores the lines.
    pub(crate) fn prove(
        &mut self,
        first: &Recorded,
        exit_code: Option<i32>,
        doubt: Option<&str>,
    ) -> TestResult<bool> {
        if self.unjudged_count > 0 {
            return Err(TestError::NoVerdict(format!(
                "the dump failed on the starting contents, and in {} before the first `ok`, so the test cannot tell whether those are damaged; let --dump succeed and print nothing if there is no database yet, or create the database with --setup",
                plural(self.unjudged_count, "later state")
            )));
        }

        let lines = &first.record.printed;
        let unfinished_line = &first.observed.unfinished_line;
        let doubt = doubt.or((!unfinished_line.is_empty()).then_some(UNFINISHED_LINE));
        if let Method::Check(check) = &*Rc::clone(&self.trial.method) {
            self.trial.workspace.build(&first.record.final_state())?;
            let run = FinishedRun { lines, unfinished_line, exit_code, doubt, has_restarts: false };
            return self.trial.prove_check(check, &run);
        }

        if let Some(doubt) = doubt {
            return Err(TestError::NoVerdict(doubt.to_owned()));
        }
        // Later operations may undo earlier ones, so the comparison gets ever more of the lines.
        let starting = first.record.starting_state();
        for (count, end) in (1_usize..).zip(memchr::memchr_iter(b'\n', lines)) {
            let is_offered = count < 16 || count.is_power_of_two() || end + 1 == lines.len();
            if is_offered && self.rejection(&starting, &lines[..=end], None)?.is_some() {
                return Ok(false);
            }
        }
        let why = "the starting contents already have every acknowledged write, so a lost write could not be detected; let the program put $BEACH_SEED into its values, and keep its data in its working directory";
        Err(TestError::NoVerdict(why.to_owned()))
    }

    /// Compares the cached reading of a state with the printed operations.
    fn compare(&mut self, hash: u128, printed: &[u8]) -> TestResult<Option<String>> {
        let transcript = parse(printed, self.trial.began_ms)?;
        let reading = &self.readings[&hash];
        if reading.may_precede_creation(self.before.is_none(), transcript.confirmed) {
            self.unjudged_count += u64::from(hash != self.starting_hash);
            return Ok(None);
        }

        let empty = empty_contents();
        let found = match reading {
            Reading::Contents(contents) => contents,
            Reading::NoStore => &empty,
            Reading::Unreadable(reason) | Reading::ServerDown(reason) => {
                return Ok(Some(reason.clone()));
            }
        };

        let wrong = transcript.check(self.before.as_ref().unwrap_or(&empty), found).wrong;
        if wrong.is_empty() {
            return Ok(None);
        }

        let mut lines: Vec<String> =
            wrong.iter().take(LISTED_MAX).map(ToString::to_string).collect();
        if wrong.len() > LISTED_MAX {
            lines.push(format!("and {}", plural((wrong.len() - LISTED_MAX) as u64, "more key")));
        }
        if matches!(reading, Reading::NoStore) {
            lines.push("there is no store in the directory that --db names".to_owned());
        }
        Ok(Some(lines.join("\n")))
    }

    fn cache(&mut self, hash: u128, reading: Reading) {
        if self.cached_key_count > CACHED_KEY_COUNT_MAX {
            self.readings.clear();
            self.cached_key_count = 0;
        }
        if let Reading::Contents(contents) = &reading {
            self.cached_key_count += contents.pairs.len();
        }
        self.readings.insert(hash, reading);
    }
}

/// Returns a shell command that runs the program and then `command`, so that both use the same start
/// of the server. The program's output is appended to the file `printed`.
fn after_program(
    command: &UserCommand,
    runner: &CommandRunner,
    words: &[OsString],
    printed: &Path,
) -> String {
    let words: Vec<String> = words.iter().map(quote).collect();
    let variables = runner.program_variables.iter();
    let variables: String =
        variables.map(|(name, value)| format!(" {name}={}", quote(value))).collect();
    let program = format!("export BEACH_SEED=1{variables}; exec {}", words.join(" "));
    format!("({program}) >> {} || exit 1\n{}", quote(printed), command.text)
}

fn parse(printed: &[u8], began_ms: u64) -> TestResult<Transcript> {
    let mut transcript = Transcript::since(began_ms);
    transcript.feed(printed).map_err(TestError::Usage)?;
    Ok(transcript)
}
