//! Puts each violation, reason and warning of a kill test into words.

use crate::cli::crash::BLIND_CHECK;
use crate::cli::plural;
use crate::lab::program::kill::data_check::HOW_TO_PRINT;
use crate::lab::program::kill::facts::DataFinding;
use crate::lab::program::kill::history::Ending;
use crate::lab::program::kill::kill_point::KillPoint;
use crate::lab::program::kill::verdict::{Reason, Violation, Warning};
use crate::lab::program::kill::{KillOptions, KillReport};

const HOW_TO_VARY: &str = "let the program put $BEACH_SEED into its values";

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
        }
    }

    pub(super) fn reason(&self, reason: Reason) -> String {
        let test = &self.report.test;
        let seconds = self.options.wait.as_secs_f64();
        let errors = self.errors();
        match reason {
            Reason::ProgramFailed => self.failed_start("the program failed") + &self.report.advice,
            Reason::ServerDown => self.server_failure(),
            Reason::CommandNeverPassed if test.compares_keys() => {
                format!("the dump has not worked in this run: {}", self.finding())
            }
            Reason::CommandNeverPassed => {
                format!("the check has not passed in this run, so it may reject correct data too:\n  {}", self.finding())
            }
            Reason::RejectedWithoutKill => self.rejection(" without a kill"),
            Reason::NoFileChanged => "the program changed no file; if it needs longer to start, raise --wait".to_owned(),

            Reason::NoKill => {
                "the program always ended before it was killed; let it write for longer, or test a job with --dir".to_owned()
            }
            Reason::OutOfTime => {
                "the time ended before any kill had interrupted the program's work; raise --duration".to_owned()
            }
            Reason::PointsNotReached => self.unreached_points(),
            Reason::Incomplete if test.has_untried_steps && test.chooses_steps() => {
                "the test is incomplete; the cycles have left kinds of step untried, so raise --cycles or --duration".to_owned()
            }
            Reason::Incomplete => "the test is incomplete".to_owned(),

            Reason::BufferedOutput => self.report.notes().join("\n  "),
            Reason::MissingOk => {
                let count = self.report.round.as_ref().map_or(0, |round| round.printed_count);
                let operations = plural(count, "operation");
                format!("the program printed {operations} but no `ok` within --wait; {HOW_TO_PRINT}{errors}")
            }
            Reason::NothingAcknowledged => format!("no operation was acknowledged; {HOW_TO_PRINT}"),
            Reason::KilledBeforeFirstOk => {
                "--kill-at ended each start before its first `ok`; a failure at that point needs earlier data, which a test with --dir keeps".to_owned()
            }
            Reason::SilentCycles => {
                "the program acknowledged nothing in any cycle, although it did in a normal run".to_owned()
            }
            Reason::NoValueChanged => format!(
                "the writes acknowledged before a kill changed no value, so a lost write could not be detected; {HOW_TO_VARY}"
            ),

            Reason::ControlNeedsDir => self.rejection(
                "; earlier kills may be the cause, which the test can verify only if the data lies in --dir",
            ),
            Reason::ControlFailedToo => self.rejection(&format!(" also {}", self.control())),
            Reason::ControlDidNotFinish => self.rejection(
                "; earlier kills may be the cause, but a run without a kill did not finish within --wait",
            ),

            Reason::JobDidNotFinish => format!("the job did not finish after the kill (see --wait){errors}"),
            Reason::OneTimeJobFailed => self.failed_start("the job runs only once, and failed to finish the killed run"),
            Reason::MayHang => format!(
                "the program may hang: it worked before the kill, and has now printed no line for {seconds} s (see --wait){errors}"
            ),
        }
    }

    pub(super) fn warning(&self, warning: Warning) -> String {
        match warning {
            Warning::PointsNotReached => self.unreached_points(),
            Warning::MostWritesChangedNothing => format!(
                "most writes set a key to its existing value, so losing them could not be detected; {HOW_TO_VARY}"
            ),
            Warning::MayHaveGivenUp => {
                "after a kill, the program exited without doing any work, so the later cycles tested nothing".to_owned()
            }
            Warning::BlindCheck if self.report.test.restores => BLIND_CHECK.to_owned(),
            Warning::BlindCheck => {
                "the check does not read BEACH_PRINTED, so it probably cannot notice a lost write".to_owned()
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
