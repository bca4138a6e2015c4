//! Puts each violation and each reason for no verdict of a kill test into words.

use crate::cli::plural;
use crate::lab::program::commands::LEFT_PROCESS;
use crate::lab::program::kill::data_check::HOW_TO_PRINT;
use crate::lab::program::kill::facts::DataFinding;
use crate::lab::program::kill::history::Ending;
use crate::lab::program::kill::kill_point::KillPoint;
use crate::lab::program::kill::verdict::{Reason, Violation};
use crate::lab::program::kill::{KillOptions, KillReport};

const SUCCEED: &str = "correct the program or --setup, so that two runs in a row exit with 0";
const ACCEPT_NORMAL_RUNS: &str =
    "correct the check or the program, so that runs without a kill pass";
const USE_DIRECTORY: &str = "let the program keep its data in its working directory, and let the test start any server with --server";
const OR_CHECK: &str = "for any other program, give --check COMMAND";

pub(super) struct Wording<'a> {
    pub(super) options: &'a KillOptions<'a>,
    pub(super) report: &'a KillReport,
}

impl Wording<'_> {
    pub(super) fn violation(&self, violation: Violation) -> String {
        let seconds = self.options.wait.as_secs_f64();
        match violation {
            Violation::WrongKeys => {
                format!("{} wrong", plural(self.report.wrong_keys().len() as u64, "key"))
            }
            Violation::CorruptStore => self.finding().to_owned(),
            Violation::CorruptStoreAfterKill | Violation::RejectedAfterKill => {
                self.rejection(" after this kill")
            }
            Violation::RejectedAfterRestart => {
                self.rejection(&format!(" after the restart, but not {}", self.control()))
            }
            Violation::NeverCreated => {
                self.rejection(" after the kill, and still after the restart")
            }
            Violation::ServerDown => self.server_failure(),
            Violation::Hang => format!(
                "the program hangs: it worked before the kill, and has now changed no file for {seconds} s (see --wait){}",
                self.errors()
            ),
            Violation::FailedStart => self.failed_start(
                "the program fails after the kill, although a second start works otherwise",
            ),
            Violation::GaveUp => {
                "after the kill, the program exits with 0 without doing its work, although a second start does that work otherwise".to_owned()
            }
        }
    }

    pub(super) fn reason(&self, reason: Reason) -> String {
        let test = &self.report.test;
        let seconds = self.options.wait.as_secs_f64();
        let errors = self.errors();
        match reason {
            Reason::ProgramFailed => {
                self.failed_start("the program failed") + "\n  " + SUCCEED + &self.report.advice
            }
            Reason::ServerDown => self.server_failure() + "\n  correct --server and --ready, or raise --wait",
            Reason::CommandNeverPassed if test.compares_keys() => {
                format!("the dump has not worked in this run: {}\n  correct --dump, so that it succeeds after a normal run", self.finding())
            }
            Reason::CommandNeverPassed => {
                format!("the check has not passed in this run, so it may reject correct data too:\n  {}\n  {ACCEPT_NORMAL_RUNS}", self.finding())
            }
            Reason::RejectedWithoutKill => self.rejection(" without a kill") + "\n  " + ACCEPT_NORMAL_RUNS,
            Reason::NoFileChanged => format!(
                "the program changed no file in the test's directory; {USE_DIRECTORY}, or, if it needs longer to start, raise --wait"
            ),

            Reason::NoKill => "the program always ended before it was killed; let it write for longer, or raise --cycles".to_owned(),
            Reason::FirstRunCutShort => format!(
                "--duration ended the first run before the program had exited or used up --wait ({seconds} s); raise --duration, or, for a service, lower --wait"
            ),
            Reason::OutOfTime => {
                "the time ended before the first start had been killed at each kind of step; raise --duration, or leave it out".to_owned()
            }
            Reason::TooManySteps => {
                "the first run has more kinds of step than the test can hold; give the program less work, or leave files out with --ignore".to_owned()
            }
            Reason::StepNotReached => {
                "a start was too slow to reach a step of the first run, so that step was not tested; raise --wait".to_owned()
            }
            Reason::StepNotRepeated => {
                "several starts ended before a step of the first run, so that step was not tested; let each first start do the same work, or leave the files that vary out with --ignore".to_owned()
            }
            Reason::PointsNotReached => self.unreached_points() + "; name another point, or raise --cycles",
            Reason::LeftProcess => LEFT_PROCESS.to_owned(),
            Reason::DataOutside => format!(
                "restoring the test's directory did not undo the program's work, so its data lies elsewhere; {USE_DIRECTORY}"
            ),

            Reason::BufferedOutput => self.report.notes().join("\n  "),
            Reason::MissingOk => {
                let count = self.report.round.as_ref().map_or(0, |round| round.printed_count);
                let operations = plural(count, "operation");
                format!("the program printed {operations} but no `ok` within --wait; {HOW_TO_PRINT}; {OR_CHECK}{errors}")
            }
            Reason::NothingAcknowledged => format!("no operation was acknowledged; {HOW_TO_PRINT}; {OR_CHECK}"),
            Reason::KilledBeforeFirstOk => {
                "--kill-at ended each start before its first `ok`; put a later point first, as in --kill-at 1:any:1,0:any:1".to_owned()
            }
            Reason::SilentCycles => {
                "the program acknowledged nothing in any cycle, although it did in a normal run; let a restart confirm its writes too, or raise --wait".to_owned()
            }
            Reason::NoValueChanged => {
                "most acknowledged writes changed no value, so a lost write could not be detected; let the program put $BEACH_SEED into its values".to_owned()
            }

            Reason::ControlFailedToo => self.rejection(&format!(" also {}", self.control())) + "\n  " + ACCEPT_NORMAL_RUNS,
            Reason::ControlDidNotFinish => self.rejection(
                "; earlier kills may be the cause, but a run without a kill did not finish within --wait",
            ) + "\n  raise --wait, or give the program less work",

            Reason::JobDidNotFinish => format!("the job did not finish after the kill; if it needs longer, raise --wait{errors}"),
            Reason::OneTimeJobFailed => {
                self.failed_start("the job runs only once, and failed to finish the killed run")
                    + "\n  let the job exit with 0 once its work is done, and finish a killed run"
            }
            Reason::MayHang => format!(
                "the program may hang: it worked before the kill, and has now printed no line for {seconds} s; if it needs longer, raise --wait{errors}"
            ),
            Reason::MayHaveGivenUp => {
                "after a kill, the program exited with 0 without doing the rest of its work; let a restart finish that work and remove any stale lock, or, if the missing files do not matter, name them with --ignore".to_owned()
            }
        }
    }

    /// Says that the data was rejected under these circumstances, and quotes the rejection.
    fn rejection(&self, circumstances: &str) -> String {
        let message = self.finding();
        if self.report.test.compares_keys() {
            return format!("the database cannot be read{circumstances}: {message}");
        }
        format!("the check fails{circumstances}:\n  {message}")
    }

    /// The control makes as many runs as there are suspects.
    fn control(&self) -> String {
        format!("after {} runs without a kill", self.report.history.suspects().len())
    }

    /// Returns the message with which the look at the data has failed.
    fn finding(&self) -> &str {
        match self.report.finding() {
            Some(
                DataFinding::Rejected(message)
                | DataFinding::Unreadable(message)
                | DataFinding::ServerDown(message),
            ) => message,
            _ => "",
        }
    }

    fn server_failure(&self) -> String {
        let round = self.report.round.as_ref();
        let message = match self.report.finding() {
            Some(_) => self.finding(),
            None => round.and_then(|round| round.server_failure.as_deref()).unwrap_or_default(),
        };
        message.replace('\n', "\n  ")
    }

    fn failed_start(&self, what: &str) -> String {
        match self.report.history.suspects().last().map(|last| &last.ending) {
            Some(Ending::Failed(status)) => format!("{what} ({status}){}", self.errors()),
            _ => what.to_owned(),
        }
    }

    /// Returns the end of the program's standard error in the failing round.
    fn errors(&self) -> &str {
        self.report.round.as_ref().map_or("", |round| &round.errors)
    }

    /// Names the points of `--kill-at` that no cycle reached, and says what the program did instead.
    fn unreached_points(&self) -> String {
        let KillReport { test, history, call_names, .. } = self.report;
        let points: Vec<String> = test.unreached_points.iter().map(KillPoint::to_string).collect();
        let unit = if test.compares_keys() { "`ok` line" } else { "line" };
        let mut text = format!(
            "no cycle reached --kill-at {}; the program printed at most {}",
            points.join(","),
            plural(history.most_oks(), unit)
        );

        if !call_names.is_empty() {
            let names: Vec<&str> = call_names.iter().copied().collect();
            text += &format!(", and made these system calls: {}", names.join(", "));
        }
        text
    }
}
