//! The [`Judge`] as `power`, `disk-full` and `fsync-fails` use it. These tests never restart the program,
//! so a state that the dump cannot read stays unjudged.

use std::collections::HashSet;
use std::ffi::OsString;
use std::path::Path;

use super::{Contents, Finding, Judge, Printed};
use crate::crash::recorder::Recorded;
use crate::crash::states::{DiskState, Record};
use crate::crash::tester::commands::{CommandRunner, UserCommand};
use crate::crash::tester::contents::{ContentSource, Reading, empty_contents};
use crate::crash::tester::criterion::Method;
use crate::crash::tester::kept_states::KeptState;
use crate::crash::tester::output_pattern::UNFINISHED_LINE;
use crate::crash::tester::printed::PrintedFile;
use crate::crash::tester::server::TestServer;
use crate::crash::tester::transcript::Transcript;
use crate::crash::tester::tree::writer::TreeWriter;
use crate::crash::tester::trial::{FinishedRun, Trial};
use crate::lab::error::{TestError, TestResult};
use crate::shell_command::quote;
use crate::text::units::plural;

/// The advice for a check that cannot be trusted.
pub(crate) const ACCEPT_START: &str =
    "let the check accept those contents, or create the files that it needs with --setup";
pub(crate) const ACCEPT_RESULT: &str =
    "correct the check or the program, so that a normal run passes";

pub(crate) struct StateJudge<'a> {
    judge: Judge<'a>,
    /// The number of states that the dump could not read before the database had to exist, apart from the
    /// starting contents. They may be harmless or damaged.
    pub(crate) unjudged_count: u64,
    starting_hash: u128,
    /// The states that were judged, by the hash of the disk and the number of printed bytes.
    judged: HashSet<(u128, usize)>,
}

impl<'a> StateJudge<'a> {
    /// `record` is a run of the program that met no fault.
    pub(crate) fn new(trial: Trial<'a>, record: &Record) -> TestResult<StateJudge<'a>> {
        let starting = Contents::Recorded(record.starting_state());
        let judge = Judge::new(trial, &starting)?;
        if judge.compares_keys()
            && parse(&record.printed, judge.trial.began_ms)?.confirmed == 0
            && judge.kept_key_count(&record.printed).is_none()
        {
            let why = "the program acknowledged no operation; with --db or --dump, it must print each operation before issuing it, and a line `ok` once it is acknowledged";
            return Err(TestError::NoVerdict(why.to_owned()));
        }

        Ok(StateJudge {
            starting_hash: starting.hash(),
            judge,
            unjudged_count: 0,
            judged: HashSet::new(),
        })
    }

    pub(crate) fn trial(&mut self) -> &mut Trial<'a> {
        &mut self.judge.trial
    }

    /// Returns `None` if the state is acceptable after the program has printed `printed`, and the
    /// rejection otherwise. `exit_code` is that of the program, if it has ended by itself.
    pub(crate) fn rejection(
        &mut self,
        disk: &DiskState,
        printed: &[u8],
        exit_code: Option<i32>,
    ) -> TestResult<Option<String>> {
        let is_new = self.judged.insert((disk.hash, printed.len()));
        if !is_new {
            // A state is repeated to detect an unstable answer, which the cache would hide.
            self.judge.readings.remove(&disk.hash);
        }

        // A test begins with the first and the last state, which no crash has left.
        let follows_crash = self.judged.len() > 2;
        let contents = Contents::Recorded(disk.clone());
        let printed = Printed::default().followed_by(printed);
        let finding = self.judge.examine(&contents, &printed, exit_code, follows_crash)?;
        if let Finding::NotCreated(_) = finding {
            self.unjudged_count += u64::from(disk.hash != self.starting_hash);
            return Ok(None);
        }
        Ok(finding.rejection())
    }

    /// Runs the program again on the starting contents, and judges its data before the server is
    /// killed. Returns false without a server, and with `--db`, which does not ask the server.
    pub(crate) fn passes_against_running_server(&mut self, record: &Record) -> TestResult<bool> {
        if self.judge.trial.runner.server.is_none() {
            return Ok(false);
        }
        self.judge.trial.runner.empty_temporary_dir()?;
        self.judge.trial.workspace.build(&record.starting_state())?;
        self.judge.last_examined = None;

        let Trial { runner, words, began_ms, .. } = &self.judge.trial;
        let file = PrintedFile::create(&[])?;
        match &*self.judge.trial.method {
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
                let before = self.judge.before.as_ref().unwrap_or(&empty);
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
        let Trial { kept, runner, .. } = &mut self.judge.trial;
        let write = |dir: &Path| TreeWriter::new(dir.to_owned()).write(disk);
        let mut state = kept.keep(&number.to_string(), printed, write)?;
        if self.judge.last_examined == Some(disk.hash) {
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
                "the dump failed on the starting contents, and in {} before the first `ok`, so the test cannot tell whether those are corrupt; let --dump succeed and print nothing if there is no database yet, or create the database with --setup",
                plural(self.unjudged_count, "later state")
            )));
        }

        let lines = &first.record.printed;
        let unfinished_line = &first.observed.unfinished_line;
        let doubt = doubt.or((!unfinished_line.is_empty()).then_some(UNFINISHED_LINE));
        let run = FinishedRun { lines, unfinished_line, exit_code, doubt, has_restarts: false };
        self.judge.prove(&Contents::Recorded(first.record.final_state()), &run)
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
