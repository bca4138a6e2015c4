//! The executions of a kill test so far. Every claim of the report is derived from them.

use std::ops::Range;
use std::process::ExitStatus;

use super::execution::{End, ProgramExecution};
use super::kill_point::KillSite;
use super::plan::KillReason;
use crate::lab::evidence::{Evidence, Verdict};

/// The purpose of an execution.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Round {
    /// Shows what the program does at its first start, if nothing disturbs it.
    Learning,
    FirstStart,
    /// Shows whether the program works after a kill of its first start.
    Restart,
    /// The cycle with this number, counted from 1.
    Cycle(u64),
    /// Shows whether the program still works after the last cycle.
    LastStart,
    /// Shows what the program does without a kill. It is no part of the history.
    Control,
}

/// How an execution has ended.
#[derive(Clone, Debug)]
pub(crate) enum Ending {
    Killed(KillSite),
    /// The program finished, and the test then killed its server.
    ServerKilled,
    Exited,
    /// The program exited by itself with an error.
    Failed(ExitStatus),
}

/// The facts that a report needs to describe an execution, and to repeat it.
#[derive(Clone, Debug)]
pub(crate) struct PastExecution {
    pub(crate) round: Round,
    pub(crate) seed: u64,
    pub(crate) ending: Ending,
    /// Whether the data is checked after this execution.
    pub(crate) is_checked: bool,
    pub(super) has_stalled: bool,
    pub(crate) evidence: Evidence,
    pub(super) oks: u64,
    /// The number of operations that the program confirmed.
    pub(crate) confirmed: u64,
    /// The size of the lines that the execution has added to `BEACH_PRINTED`.
    pub(super) printed_size: usize,
    pub(crate) has_changed_file: bool,
    /// Whether the program acknowledged a write, and did not fail afterwards.
    pub(super) has_worked: bool,
}

impl PastExecution {
    pub(super) fn new(seed: u64, execution: &ProgramExecution, has_server: bool) -> PastExecution {
        let ending = match &execution.end {
            End::Killed(kill) => Ending::Killed(kill.site.clone()),
            End::Exited(status) if !status.success() => Ending::Failed(*status),
            End::Exited(_) if has_server => Ending::ServerKilled,
            End::Exited(_) => Ending::Exited,
        };
        let trace = &execution.trace;
        PastExecution {
            round: execution.round,
            seed,
            ending,
            is_checked: false,
            has_stalled: execution.reason() == Some(KillReason::Stalled),
            evidence: evidence_of(execution),
            oks: trace.oks(),
            confirmed: trace.output.confirmed(),
            printed_size: trace.output.whole_lines().len(),
            has_changed_file: execution.has_changed_file(),
            has_worked: trace.has_started && !execution.has_failed(),
        }
    }

    /// Returns where the program was killed, or `None` if it exited by itself.
    pub(crate) fn site(&self) -> Option<&KillSite> {
        let Ending::Killed(site) = &self.ending else { return None };
        Some(site)
    }

    /// Whether the program itself was killed.
    pub(crate) fn was_killed(&self) -> bool {
        matches!(self.ending, Ending::Killed(_))
    }

    /// Whether the program or its server was killed.
    pub(super) fn ends_with_kill(&self) -> bool {
        matches!(self.ending, Ending::Killed(_) | Ending::ServerKilled)
    }

    pub(super) fn has_made_progress(&self) -> bool {
        self.oks > 0 || self.has_changed_file
    }
}

/// The executions in order. The other fields are indices into `all`.
#[derive(Debug, Default)]
pub(crate) struct History {
    pub(crate) all: Vec<PastExecution>,
    /// The last execution that began with the starting contents.
    pub(super) restored: usize,
    /// The first execution after the last check.
    first_unchecked: usize,
    /// The executions that would explain a failure now. They begin after the last passed check.
    pub(super) suspects: Range<usize>,
    /// The first suspect at the last kill of a program that still made progress.
    pub(super) last_working: Option<usize>,
}

impl History {
    pub(super) fn push(&mut self, execution: PastExecution) {
        self.all.push(execution);
        self.suspects.end = self.all.len();
    }

    /// Returns the execution of the present round.
    pub(super) fn last(&self) -> &PastExecution {
        self.all.last().expect("a round begins with an execution")
    }

    pub(super) fn last_mut(&mut self) -> &mut PastExecution {
        self.all.last_mut().expect("a round begins with an execution")
    }

    pub(super) fn mark_checked(&mut self) {
        self.first_unchecked = self.all.len();
    }

    pub(crate) fn suspects(&self) -> &[PastExecution] {
        &self.all[self.suspects.clone()]
    }

    pub(super) fn clear_suspects(&mut self) {
        self.suspects = self.all.len()..self.all.len();
    }

    /// Notes that the next execution begins with the starting contents.
    pub(super) fn restore_start(&mut self) {
        self.restored = self.all.len();
        self.last_working = None;
        self.mark_checked();
        self.clear_suspects();
    }

    pub(super) fn any(&self, test: impl Fn(&PastExecution) -> bool) -> bool {
        self.all.iter().any(test)
    }

    /// Returns the executions that have produced the present data.
    pub(super) fn since_start(&self) -> &[PastExecution] {
        &self.all[self.restored..]
    }

    /// Whether any kill has contributed to the present data.
    pub(super) fn has_kill(&self) -> bool {
        self.since_start().iter().any(PastExecution::ends_with_kill)
    }

    /// Whether any kill has happened since the last check.
    pub(super) fn has_unchecked_kill(&self) -> bool {
        self.all[self.first_unchecked..].iter().any(PastExecution::ends_with_kill)
    }

    /// Whether the last execution began with the data of a killed program.
    pub(super) fn was_previous_killed(&self) -> bool {
        matches!(self.since_start(), [.., previous, _] if previous.was_killed())
    }

    /// Returns the most `ok` lines that one execution has printed.
    pub(crate) fn most_oks(&self) -> u64 {
        self.all.iter().map(|it| it.oks).max().unwrap_or(0)
    }

    /// Whether the program has ever exited by itself.
    pub(crate) fn has_exited(&self) -> bool {
        self.any(|it| !it.was_killed())
    }

    /// Whether the program has worked on the data of an execution that exited by itself.
    pub(super) fn has_started_twice(&self) -> bool {
        self.since_start().windows(2).any(|pair| !pair[0].was_killed() && pair[1].has_worked)
    }

    /// Whether a kill may have interrupted the program's last work, and later starts have only exited.
    pub(super) fn has_stopped_working(&self, is_tracing: bool) -> bool {
        let has_worked =
            |it: &PastExecution| if is_tracing { it.has_changed_file } else { it.oks > 0 };
        let Some(last_work) = self.since_start().iter().rposition(has_worked) else { return false };
        let since_work = &self.since_start()[last_work..];

        // Without tracing, a start that printed nothing may still have taken a lock.
        let suspects = if is_tracing { &since_work[..1] } else { since_work };
        let first_kill = suspects.iter().position(PastExecution::was_killed);
        first_kill.is_some_and(|kill| since_work[kill..].iter().any(|it| !it.was_killed()))
    }
}

/// Returns the evidence of an execution that has not been judged yet.
fn evidence_of(execution: &ProgramExecution) -> Evidence {
    let label = match execution.round {
        Round::Learning => "learn".to_owned(),
        Round::FirstStart => "first".to_owned(),
        Round::Restart | Round::LastStart | Round::Control => "again".to_owned(),
        Round::Cycle(cycle) => cycle.to_string(),
    };
    let output = &execution.trace.output;
    let acknowledged = if output.transcript.is_some() { output.confirmed() } else { output.oks };
    Evidence {
        label,
        pid: execution.pid,
        killed_at: execution.kill().map(|kill| kill.site.brief()),
        background_work: None,
        acknowledged,
        in_flight: output.in_flight(),
        replay: None,
        verdict: Verdict::Open,
    }
}
