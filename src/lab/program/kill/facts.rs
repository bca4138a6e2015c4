//! The observations from which `verdict` decides, together with the `history`. They assign no blame.

use serde::Serialize;

use super::kill_point::KillPoint;
use crate::lab::program::transcript::WrongKey;

/// The facts about the whole test so far.
#[derive(Clone, Debug, Default)]
pub(crate) struct TestFacts {
    pub(crate) judged_by: JudgedBy,
    pub(crate) is_tracing: bool,

    pub(crate) kind: ProgramKind,
    /// Whether the program printed a line when nothing disturbed it.
    pub(crate) prints_lines: bool,
    /// Whether a control has shown that the program becomes idle even without a kill.
    pub(crate) becomes_idle: bool,
    /// Whether a control has shown that a second start without a kill has work to do.
    pub(crate) has_second_start_worked: bool,

    /// Whether `--check` or `--dump` has ever succeeded.
    pub(crate) has_command_passed: bool,
    /// Whether the check has rejected the starting contents, and everything since.
    pub(crate) check_lacks_files: bool,
    /// Whether the user's server has ever come up, for the program or for a check.
    pub(crate) has_server_run: bool,
    pub(crate) key_changes: KeyChanges,

    pub(crate) counts: ProgramCounts,
    /// The points of `--kill-at`.
    pub(crate) kill_at: Vec<KillPoint>,
    /// The points of `--kill-at` at which no cycle has been killed.
    pub(crate) unreached_points: Vec<KillPoint>,
}

impl TestFacts {
    /// Whether the test compares keys, and does not ask `--check`.
    pub(crate) fn compares_keys(&self) -> bool {
        self.judged_by != JudgedBy::Check
    }

    /// Whether the test chooses the system calls at which it kills.
    pub(crate) fn chooses_steps(&self) -> bool {
        self.is_tracing && self.kill_at.is_empty()
    }
}

/// The kind of program that the first run has shown.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum ProgramKind {
    /// The test does not choose its steps, so there was no such run.
    #[default]
    Unknown,
    Job,
    /// A job that fails once it has been done, and therefore gets no cycles.
    OneTimeJob,
    Service,
}

impl ProgramKind {
    pub(crate) fn is_job(self) -> bool {
        matches!(self, ProgramKind::Job | ProgramKind::OneTimeJob)
    }
}

/// The option that judges the data.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum JudgedBy {
    #[default]
    Check,
    Dump,
    Db,
}

/// The effect of the acknowledged operations on the keys.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct KeyChanges {
    /// Whether any key was changed, with or without a kill.
    pub(crate) has_any: bool,
    /// The number of keys that were changed before a kill.
    pub(crate) changed: u64,
    /// The number of keys that were set to their existing value before a kill.
    pub(crate) unchanged: u64,
    /// Whether most keys that the first execution wrote had that value already.
    pub(crate) is_first_repeating: bool,
}

/// The totals of a test.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct ProgramCounts {
    pub(crate) cycles: u64,
    pub(crate) kills: u64,
    pub(crate) kills_at_calls: u64,
    /// The kills before the first cycle, which `kills` does not count.
    pub(crate) first_start_kills: u64,
    #[serde(skip)]
    pub(crate) first_start_kills_at_calls: u64,
    #[serde(skip)]
    pub(crate) first_start_operations: u64,
    /// The `ok` lines of the cycles.
    #[serde(skip)]
    pub(super) oks: u64,
    pub(crate) operations: u64,
    /// The number of times that the data was checked after a cycle.
    pub(crate) states: u64,
}

/// The facts about one round, which is an execution and the checks after it.
#[derive(Debug, Default)]
pub(crate) struct RoundFacts {
    /// Whether the plan wants a check. If not, the next execution must recover the data.
    pub(super) is_check_planned: bool,
    /// Whether the program was killed because its first `ok` did not arrive in time.
    pub(super) has_timed_out: bool,
    /// Whether the program was killed after it had made no progress for the whole wait.
    pub(super) has_stalled: bool,
    /// Whether the execution is the restart of a job, which must run to its exit.
    pub(super) must_finish: bool,
    /// Whether `--duration` has ended the first run before `--wait` did.
    pub(super) was_cut_short: bool,
    /// Whether the first run has exited, and has left a process that the test had to kill.
    pub(super) has_left_process: bool,
    /// The work of a killed start that two restarts in a row have left out, although they succeeded.
    pub(super) unfinished: Option<UnfinishedWork>,
    /// The end of the program's standard error, formatted for a message.
    pub(crate) errors: String,
    /// The message about a server that did not come up for the program.
    pub(crate) server_failure: Option<String>,
    /// The number of operations that the program has printed since the last check.
    pub(crate) printed_count: u64,

    // The remaining facts cost time, so they are `None` until `verdict` has asked for them.
    pub(crate) data: Option<DataFinding>,
    /// Whether the stalled program is only idle, as it is without a kill.
    pub(super) is_idle_as_usual: Option<bool>,
    /// Whether the program can start twice in a row without a kill.
    pub(super) works_twice: Option<bool>,
    pub(super) without_kills: Option<ControlResult>,
    /// The whole output of a check or a dump that has failed.
    pub(super) check_output: Vec<u8>,
}

impl RoundFacts {
    pub(super) fn checked() -> RoundFacts {
        RoundFacts { is_check_planned: true, ..RoundFacts::default() }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum UnfinishedWork {
    /// A second start without a kill does this work too.
    OfEveryStart,
    OfFirstStart,
}

/// The result of a look at the data.
#[derive(Debug)]
pub(crate) enum DataFinding {
    Acceptable,
    /// The check or the dump failed, but the program may not have created its files yet.
    NotCreatedYet,
    WrongKeys(WrongKeys),
    /// `--check` or `--dump` failed with this message.
    Rejected(String),
    /// The store of `--db` is corrupt, as this message says.
    Unreadable(String),
    /// The server did not come up for the comparison of the keys. The message quotes its log.
    ServerDown(String),
}

#[derive(Debug, Default)]
pub(crate) struct WrongKeys {
    pub(crate) keys: Vec<WrongKey>,
    /// Whether a key has a value that the program never printed, and its output seems to be buffered.
    pub(super) seems_buffered: bool,
    /// Mistakes in the use of the test that could explain the keys.
    pub(crate) notes: Vec<String>,
}

/// How `--check` or `--dump` ended after as many runs without a kill.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ControlResult {
    Passed,
    Failed,
    /// A run did not exit within the wait.
    DidNotFinish,
}
