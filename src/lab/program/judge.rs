//! Decides whether one state is acceptable, with `--check`, `--dump` or `--db`.

use std::collections::{HashMap, HashSet};
use std::ffi::{OsStr, OsString};
use std::path::{Path, PathBuf};

use super::commands::UserCommand;
use super::contents::{ContentSource, Reading, empty_contents};
use super::criterion::Method;
use super::printed::PrintedFile;
use super::transcript::{StoreContents, Transcript};
use super::trial::Trial;
use crate::lab::error::{TestError, TestResult};
use crate::lab::power_loss::{DiskState, Record};
use crate::shell_command::quote;
use crate::text::units::plural;

/// The cache of readings is emptied when it holds more keys than this.
const CACHED_KEY_COUNT_MAX: usize = 1_000_000;

/// The maximum number of wrong keys in a rejection.
const LISTED_MAX: usize = 3;

pub(crate) struct Judge<'a> {
    pub(crate) trial: Trial<'a>,
    /// The number of states that the dump could not read, but that passed because the database did
    /// not have to exist yet.
    pub(crate) forgiven_count: u64,
    /// The states that were judged, by the hash of the disk and the number of printed bytes.
    judged: HashSet<(u128, usize)>,
    /// The contents of the database in the starting state. It is `None` if the dump failed there.
    before: Option<StoreContents>,
    /// The readings of the database, by the hash of the disk.
    readings: HashMap<u128, Reading>,
    cached_key_count: usize,
    /// The hash of the state in which the check or the dump ran last. The server's log belongs to it.
    last_examined: Option<u128>,
}

impl<'a> Judge<'a> {
    /// `record` is a run of the program that met no fault.
    pub(crate) fn new(trial: Trial<'a>, record: &Record) -> TestResult<Judge<'a>> {
        let mut judge = Judge {
            trial,
            forgiven_count: 0,
            judged: HashSet::new(),
            before: None,
            readings: HashMap::new(),
            cached_key_count: 0,
            last_examined: None,
        };

        if let Method::Compare(source) = &judge.trial.method {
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

        let source = match &self.trial.method {
            Method::Compare(source) => source,
            Method::Check(command) => {
                self.trial.workspace.build(disk)?;
                self.last_examined = Some(disk.hash);
                return self.run_check(command, printed, exit_code);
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
        self.trial.workspace.build(&record.starting_state())?;
        self.last_examined = None;

        let Trial { runner, words, began_ms, .. } = &self.trial;
        let file = PrintedFile::create(&[])?;
        match &self.trial.method {
            Method::Check(check) => {
                let both = UserCommand::new("--check", &after_program(check, words, file.path()));
                Ok(runner.rejection(&both, &[file.variable()])?.is_none())
            }
            Method::Compare(ContentSource::Command(dump, parser)) => {
                let source = ContentSource::dump(&after_program(dump, words, file.path()), *parser);
                let Reading::Contents(found) = source.read(runner)? else { return Ok(false) };
                let printed = file.read()?;
                let empty = empty_contents();
                let before = self.before.as_ref().unwrap_or(&empty);
                Ok(parse(&printed, *began_ms)?.check(before, &found).wrong.is_empty())
            }
            Method::Compare(ContentSource::Store(_)) => Ok(false),
        }
    }

    /// Saves the failing state of a cause, and returns the path to show to the user.
    pub(crate) fn keep(
        &mut self,
        number: usize,
        disk: &DiskState,
        printed: &[u8],
    ) -> TestResult<PathBuf> {
        let shown = self.trial.kept.keep(number, disk, printed)?;
        if self.last_examined == Some(disk.hash)
            && let Some(server) = &self.trial.runner.server
        {
            self.trial.kept.keep_log(number, &server.log_path())?;
        }
        Ok(shown)
    }

    /// Runs `--check` on the present contents of the directory, and returns its rejection.
    fn run_check(
        &self,
        command: &UserCommand,
        printed: &[u8],
        exit_code: Option<i32>,
    ) -> TestResult<Option<String>> {
        let file = PrintedFile::create(printed)?;
        let status = exit_code.map(|code| code.to_string());
        let mut variables = vec![file.variable()];
        if let Some(status) = &status {
            variables.push(("BEACH_STATUS", OsStr::new(status)));
        }
        self.trial.runner.rejection(command, &variables)
    }

    /// Compares the cached reading of a state with the printed operations.
    fn compare(&mut self, hash: u128, printed: &[u8]) -> TestResult<Option<String>> {
        let transcript = parse(printed, self.trial.began_ms)?;
        let reading = &self.readings[&hash];
        if reading.may_precede_creation(self.before.is_none(), transcript.confirmed) {
            self.forgiven_count += 1;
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
fn after_program(command: &UserCommand, words: &[OsString], printed: &Path) -> String {
    let words: Vec<String> = words.iter().map(quote).collect();
    let program = format!("export PYTHONUNBUFFERED=1 BEACH_SEED=1; exec {}", words.join(" "));
    format!("({program}) >> {} || exit 1\n{}", quote(printed), command.text)
}

fn parse(printed: &[u8], began_ms: u64) -> TestResult<Transcript> {
    let mut transcript = Transcript::since(began_ms);
    transcript.feed(printed).map_err(TestError::Usage)?;
    Ok(transcript)
}
