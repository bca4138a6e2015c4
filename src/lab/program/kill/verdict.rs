//! Decides every verdict of the kill test.
//!
//! The functions are pure. They read the `facts` and the `history`, and run nothing. If a decision
//! needs a further observation, [`after_round`] asks for it, and is then called again.
//!
//! Invariant: a failure is a violation only if a kill explains it. The exception is a wrong key or a
//! corrupt store, which no mistake in the use of the test can cause.

use super::facts::{
    ControlResult, DataFinding, JudgedBy, ProgramKind, RoundFacts, TestFacts, UnfinishedWork,
};
use super::history::{Ending, History, PastExecution, Round};
use super::kill_point::KillPoint;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Outcome {
    Passed,
    Violated(Violation),
    NoVerdict(Reason),
}

/// The harm that a kill has done.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    WrongKeys,
    CorruptStore,
    CorruptStoreAfterKill,
    /// The check or the dump fails directly after a kill.
    RejectedAfterKill,
    /// The check or the dump fails after a later exit, but passes in the control.
    RejectedAfterRestart,
    /// The check has failed ever since the kill, also after the restart.
    NeverCreated,
    ServerDown,
    Hang,
    /// The program fails after a kill, although it can start twice without one.
    FailedStart,
    /// The program exits without its work after a kill, although a second start does that work otherwise.
    GaveUp,
}

/// Why the test has no verdict, in the order of "Reasons for no verdict" in the reference.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Reason {
    // The program or a command fails, and no kill explains that.
    ProgramFailed,
    ServerDown,
    CommandNeverPassed,
    RejectedWithoutKill,
    NoFileChanged,

    // The test has left out a part of the program's work.
    NoKill,
    FirstRunCutShort,
    OutOfTime,
    TooManySteps,
    /// A first start ran out of time before its step.
    StepNotReached,
    /// Several first starts ended before the position of a step.
    StepNotRepeated,
    PointsNotReached,
    LeftProcess,
    DataOutside,

    // A lost write could not have been detected.
    BufferedOutput,
    MissingOk,
    NothingAcknowledged,
    KilledBeforeFirstOk,
    SilentCycles,
    NoValueChanged,

    // The check or the dump fails after an exit, and the control does not blame a kill.
    ControlFailedToo,
    ControlDidNotFinish,

    // The program does not work after a kill, but that may be normal.
    JobDidNotFinish,
    OneTimeJobFailed,
    MayHang,
    MayHaveGivenUp,
}

/// The next step of a round.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Next {
    Observe(Observation),
    Continue,
    Stop(Outcome, Suspects),
}

/// Each observation fills the field of [`RoundFacts`] with the same name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Observation {
    Data,
    IsIdleAsUsual,
    WorksTwice,
    WithoutKills,
}

/// The executions that would explain a failure, from the fewest to the most.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Suspects {
    /// Those since the last check that passed.
    Recent,
    /// Those since the last kill of a program that still worked.
    SinceWorking,
    /// All of them since the starting contents.
    All,
}

impl Next {
    fn violated(violation: Violation, suspects: Suspects) -> Next {
        Next::Stop(Outcome::Violated(violation), suspects)
    }

    fn no_verdict(reason: Reason, suspects: Suspects) -> Next {
        Next::Stop(Outcome::NoVerdict(reason), suspects)
    }
}

/// Whether the data is checked after the last execution. Only a planned kill may go without a check.
pub(super) fn needs_check(history: &History, round: &RoundFacts) -> bool {
    round.is_check_planned || round.has_timed_out || !history.last().was_killed()
}

/// Decides what follows the last execution of the history.
pub(super) fn after_round(test: &TestFacts, history: &History, round: &RoundFacts) -> Next {
    let next = judge_round(test, history, round);
    if matches!(next, Next::Observe(_) | Next::Stop(Outcome::Violated(_), _)) {
        return next;
    }

    // Rule 6: the first run must have shown all of the program's work. That explains any lesser failure.
    if round.was_cut_short {
        return Next::no_verdict(Reason::FirstRunCutShort, Suspects::Recent);
    }
    if round.has_left_process {
        return Next::no_verdict(Reason::LeftProcess, Suspects::Recent);
    }

    // Rule 7: a restart must do the work that the kill has prevented.
    match round.unfinished {
        Some(UnfinishedWork::OfEveryStart) => Next::violated(Violation::GaveUp, Suspects::All),
        Some(UnfinishedWork::OfFirstStart) => {
            Next::no_verdict(Reason::MayHaveGivenUp, Suspects::All)
        }
        None => next,
    }
}

/// Looks for a failure of the last execution. The first rule that applies wins.
fn judge_round(test: &TestFacts, history: &History, round: &RoundFacts) -> Next {
    let last = history.last();

    // Rule 1: the server must come up, unless a planned kill came first.
    if round.server_failure.is_some() && (round.has_timed_out || !last.was_killed()) {
        let executions = history.since_start();
        return server_down(test, &executions[..executions.len() - 1]);
    }

    // Rule 2: a program that worked before a kill must not hang.
    if round.has_stalled && history.last_working.is_some() && !may_buffer(test, history) {
        match round.is_idle_as_usual {
            None => return Next::Observe(Observation::IsIdleAsUsual),
            Some(true) => {}
            Some(false) if test.is_tracing => {
                return Next::violated(Violation::Hang, Suspects::SinceWorking);
            }
            // Without tracing, the test cannot tell whether a silent program still changes its files.
            Some(false) => return Next::no_verdict(Reason::MayHang, Suspects::SinceWorking),
        }
    }

    // Rule 3: a restarted job must finish.
    if round.must_finish && last.was_killed() {
        return Next::no_verdict(Reason::JobDidNotFinish, Suspects::SinceWorking);
    }

    // Rule 4: the data must be acceptable.
    let next =
        if needs_check(history, round) { judge_data(test, history, round) } else { Next::Continue };

    // Rule 5: the program must not fail. Only a violation in the data says more than that failure.
    if !matches!(last.ending, Ending::Failed(_)) {
        return next;
    }
    match next {
        Next::Continue => judge_failed_start(test, history, round, Suspects::Recent),
        Next::Stop(Outcome::NoVerdict(_), suspects) => {
            judge_failed_start(test, history, round, suspects)
        }
        Next::Stop(..) | Next::Observe(_) => next,
    }
}

/// Whether a silent program has more likely forgotten to flush its output: it writes, but has never
/// printed an `ok`.
fn may_buffer(test: &TestFacts, history: &History) -> bool {
    test.compares_keys() && history.last().has_changed_file && history.most_oks() == 0
}

/// Judges a server that did not come up on the data of these executions.
fn server_down(test: &TestFacts, earlier: &[PastExecution]) -> Next {
    if test.has_server_run && earlier.iter().any(PastExecution::ends_with_kill) {
        return Next::violated(Violation::ServerDown, Suspects::Recent);
    }
    Next::no_verdict(Reason::ServerDown, Suspects::Recent)
}

fn judge_data(test: &TestFacts, history: &History, round: &RoundFacts) -> Next {
    let violated = |violation| Next::violated(violation, Suspects::Recent);
    let no_verdict = |reason| Next::no_verdict(reason, Suspects::Recent);
    let Some(finding) = &round.data else { return Next::Observe(Observation::Data) };

    match finding {
        DataFinding::Acceptable | DataFinding::NotCreatedYet => {
            if test.compares_keys() && round.has_timed_out {
                return no_verdict(Reason::MissingOk);
            }
            Next::Continue
        }
        DataFinding::WrongKeys(wrong) if wrong.seems_buffered => no_verdict(Reason::BufferedOutput),
        DataFinding::WrongKeys(_) => violated(Violation::WrongKeys),
        DataFinding::Unreadable(_) if history.has_unchecked_kill() => {
            violated(Violation::CorruptStoreAfterKill)
        }
        DataFinding::Unreadable(_) => violated(Violation::CorruptStore),
        DataFinding::ServerDown(_) => server_down(test, history.since_start()),
        DataFinding::Rejected(_) => judge_rejection(test, history, round),
    }
}

/// Judges a failure of the check or the dump. Directly after a kill, it is a violation. After an exit,
/// the earlier kills are to blame only if as many runs without a kill leave acceptable data.
fn judge_rejection(test: &TestFacts, history: &History, round: &RoundFacts) -> Next {
    let is_directly_after_kill = history.last().ends_with_kill();
    let needs_control = !is_directly_after_kill && history.has_kill();

    // A check that needs the program's files may pass for the first time in the control.
    let may_pass_in_control = test.has_command_passed || test.judged_by == JudgedBy::Check;
    if needs_control && may_pass_in_control && round.without_kills.is_none() {
        return Next::Observe(Observation::WithoutKills);
    }
    if !test.has_command_passed {
        return Next::no_verdict(Reason::CommandNeverPassed, Suspects::Recent);
    }
    if is_directly_after_kill {
        return Next::violated(Violation::RejectedAfterKill, Suspects::Recent);
    }
    let Some(control) = round.without_kills else {
        return Next::no_verdict(Reason::RejectedWithoutKill, Suspects::Recent);
    };

    // A check of the final result cannot tell which kill did the harm.
    match control {
        ControlResult::Passed => Next::violated(Violation::RejectedAfterRestart, Suspects::All),
        ControlResult::Failed => Next::no_verdict(Reason::ControlFailedToo, Suspects::All),
        ControlResult::DidNotFinish if test.check_lacks_files => {
            Next::violated(Violation::NeverCreated, Suspects::All)
        }
        ControlResult::DidNotFinish => Next::no_verdict(Reason::ControlDidNotFinish, Suspects::All),
    }
}

/// Judges an execution that exited with an error. A kill is to blame only if the program can start a
/// second time without one.
fn judge_failed_start(
    test: &TestFacts,
    history: &History,
    round: &RoundFacts,
    suspects: Suspects,
) -> Next {
    let is_one_time_job = test.kind == ProgramKind::OneTimeJob;
    let reason = if is_one_time_job { Reason::OneTimeJobFailed } else { Reason::ProgramFailed };
    if !history.was_previous_killed() {
        return Next::no_verdict(reason, suspects);
    }

    let suspects = suspects.max(Suspects::SinceWorking);
    let works_twice = if history.has_started_twice() { Some(true) } else { round.works_twice };
    match works_twice {
        None => Next::Observe(Observation::WorksTwice),
        Some(true) => Next::violated(Violation::FailedStart, suspects),
        Some(false) => Next::no_verdict(reason, suspects),
    }
}

/// Whether the program may hang without the cycles having shown it. They wait only for lines.
pub(super) fn needs_last_start(test: &TestFacts, history: &History) -> bool {
    let was_cut_short =
        history.all.last().is_some_and(|it| it.was_killed() && !it.has_made_progress());
    let is_unproven = was_cut_short || history.most_oks() == 0;
    test.chooses_steps() && is_unproven && history.last_working.is_some()
}

/// Whether the program has done no work since a kill. The restarts of a job have been examined for that.
pub(super) fn may_have_given_up(test: &TestFacts, history: &History) -> bool {
    !test.kind.is_job() && history.has_stopped_working(test.is_tracing)
}

/// Decides on a test in which no round has failed.
pub(super) fn at_end(test: &TestFacts, history: &History) -> Outcome {
    why_nothing_is_proven(test, history).map_or(Outcome::Passed, Outcome::NoVerdict)
}

/// Returns the reason why the test could not have detected a lost write. The first rule that applies wins.
fn why_nothing_is_proven(test: &TestFacts, history: &History) -> Option<Reason> {
    let counts = &test.counts;
    let changes = &test.key_changes;
    // The kills of the first start test a job, so its cycles may have nothing left to do.
    let is_tested_job = test.kind.is_job() && changes.has_any;

    // Rule 8: a comparison of keys needs an acknowledged operation.
    if test.compares_keys()
        && counts.operations == 0
        && !is_tested_job
        && !changes.is_first_repeating
    {
        let is_early = |point: &KillPoint| point.oks == 0;
        let are_kills_too_early =
            !test.kill_at.is_empty() && counts.kills > 0 && test.kill_at.iter().all(is_early);
        return Some(if are_kills_too_early {
            Reason::KilledBeforeFirstOk
        } else {
            Reason::NothingAcknowledged
        });
    }

    // Rule 9: each wanted kill must have been made.
    if !test.unreached_points.is_empty() {
        return Some(Reason::PointsNotReached);
    }
    if counts.kills + counts.first_start_kills == 0 {
        return Some(Reason::NoKill);
    }

    // Rule 10: the program must have written something that it could lose.
    let is_repeating = match test.kind {
        ProgramKind::Unknown => changes.unchanged > changes.changed,
        _ => changes.is_first_repeating,
    };
    if test.compares_keys() && (is_repeating || (changes.changed == 0 && !is_tested_job)) {
        return Some(Reason::NoValueChanged);
    }
    if test.is_tracing && !history.any(|it| it.has_changed_file) {
        return Some(Reason::NoFileChanged);
    }

    // Rule 11: a program that acknowledges its writes must do so in the cycles, unless it has finished.
    let are_cycles_silent =
        test.prints_lines && counts.oks == 0 && counts.kills > 0 && !test.becomes_idle;
    let has_finished = history.any(|it| it.round != Round::FirstStart && !it.was_killed());
    if are_cycles_silent && !has_finished {
        return Some(Reason::SilentCycles);
    }

    // Rule 12: a program that has work at each start must not have stopped for good after a kill.
    if may_have_given_up(test, history) && test.has_second_start_worked {
        return Some(Reason::MayHaveGivenUp);
    }
    None
}

#[cfg(test)]
mod tests;
