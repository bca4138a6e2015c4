//! A table of cases for each rule. A row is a history, the facts that differ from an ordinary test, and
//! the expected decision.

use std::process::ExitStatus;

use super::*;
use crate::lab::evidence::{Evidence, Verdict};
use crate::lab::program::kill::facts::{KeyChanges, ProgramCounts, WrongKeys};
use crate::lab::program::kill::kill_point::KillSite;
use crate::lab::program::kill::planner::NEXT_CALL;
use Suspects::{All, Recent, SinceWorking};

const POINT: KillPoint = KillPoint { oks: 1, trigger: NEXT_CALL };

struct Case {
    test: TestFacts,
    history: History,
    round: RoundFacts,
}

/// Turns an ordinary case into that of a row.
type Change = fn(&mut Case);

impl Case {
    /// Returns a complete test of a service with `--check`, whose data is acceptable.
    ///
    /// The words of `history` are the endings of its cycles. `restored` marks a return to the starting contents.
    fn new(history: &str, change: Change) -> Case {
        let test = TestFacts {
            is_tracing: true,
            kind: ProgramKind::Service,
            prints_lines: true,
            has_command_passed: true,
            has_server_run: true,
            counts: ProgramCounts { kills: 1, oks: 1, operations: 1, ..ProgramCounts::default() },
            key_changes: KeyChanges { has_any: true, changed: 1, ..KeyChanges::default() },
            ..TestFacts::default()
        };
        let round = RoundFacts {
            is_check_planned: true,
            data: Some(DataFinding::Acceptable),
            ..RoundFacts::default()
        };
        let mut case = Case { test, history: History::default(), round };

        for word in history.split_whitespace() {
            if word == "restored" {
                case.history.restore_start();
            } else {
                case.history.push(execution(word));
            }
        }
        change(&mut case);
        case
    }

    fn dump(&mut self) -> &mut Case {
        self.test.judged_by = JudgedBy::Dump;
        self
    }

    fn finds(&mut self, finding: DataFinding) -> &mut Case {
        self.round.data = Some(finding);
        self
    }

    fn rejects(&mut self) -> &mut Case {
        self.finds(DataFinding::Rejected(String::new()))
    }

    fn control(&mut self, result: ControlResult) -> &mut Case {
        self.round.without_kills = Some(result);
        self.rejects()
    }

    fn loses_server(&mut self) -> &mut Case {
        self.round.server_failure = Some(String::new());
        self
    }

    /// Lets the program stall after it has worked. `is_idle` is the result of the control.
    fn stalls(&mut self, is_idle: Option<bool>) -> &mut Case {
        self.round.has_stalled = true;
        self.round.is_idle_as_usual = is_idle;
        self.history.last_working = Some(0);
        self
    }

    fn aims_at(&mut self, point: KillPoint) -> &mut Case {
        self.test.kill_at = vec![point];
        self
    }
}

/// The word `mute` is a killed execution that has changed a file, but printed nothing. An `idle` execution
/// has been killed, and one that `quit` has exited, both without any work.
fn execution(word: &str) -> PastExecution {
    let site = KillSite {
        point: POINT,
        next_call: None,
        call: None,
        has_several_threads: false,
        unit: "line",
    };
    let ending = match word {
        "killed" | "mute" | "idle" => Ending::Killed(site),
        "server-killed" => Ending::ServerKilled,
        "exited" | "quit" => Ending::Exited,
        "failed" => Ending::Failed(ExitStatus::default()),
        _ => panic!("unknown ending {word}"),
    };
    let has_worked = matches!(word, "killed" | "server-killed" | "exited");
    let evidence = Evidence {
        label: String::new(),
        pid: 0,
        killed_at: None,
        background_work: None,
        acknowledged: 0,
        in_flight: None,
        replay: None,
        verdict: Verdict::Open,
    };
    PastExecution {
        round: Round::Cycle(1),
        seed: 0,
        ending,
        is_checked: false,
        has_stalled: false,
        evidence,
        oks: u64::from(has_worked),
        confirmed: u64::from(has_worked),
        printed_size: 0,
        has_changed_file: has_worked || word == "mute",
        has_worked,
    }
}

#[track_caller]
fn assert_rounds(rows: &[(&str, Change, Next)]) {
    for (index, (history, change, expected)) in rows.iter().enumerate() {
        let case = Case::new(history, *change);
        assert_eq!(
            after_round(&case.test, &case.history, &case.round),
            *expected,
            "row {index}: {history}"
        );
    }
}

#[test]
#[rustfmt::skip]
fn a_server_that_does_not_come_up_is_a_violation_only_after_a_kill() {
    let violated = Next::violated(Violation::ServerDown, Recent);
    let no_verdict = Next::no_verdict(Reason::ServerDown, Recent);
    assert_rounds(&[
        ("killed failed", |it| _ = it.loses_server(), violated),
        ("killed idle", |it| it.loses_server().round.has_timed_out = true, violated),
        ("killed idle", |it| _ = it.loses_server(), Next::Continue),
        ("server-killed failed", |it| _ = it.loses_server(), violated),
        ("failed", |it| _ = it.loses_server(), no_verdict),
        ("killed failed", |it| it.loses_server().test.has_server_run = false, no_verdict),
        ("killed restored idle", |it| it.loses_server().round.has_timed_out = true, no_verdict),
        ("server-killed", |it| _ = it.dump().finds(DataFinding::ServerDown(String::new())), violated),
        ("killed", |it| it.dump().finds(DataFinding::ServerDown(String::new())).test.has_server_run = false, no_verdict),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_program_hangs_only_if_it_worked_before_and_is_not_idle_as_usual() {
    assert_rounds(&[
        ("killed idle", |it| _ = it.stalls(None), Next::Observe(Observation::IsIdleAsUsual)),
        ("killed idle", |it| _ = it.stalls(Some(false)), Next::violated(Violation::Hang, SinceWorking)),
        ("killed idle", |it| _ = it.stalls(Some(true)), Next::Continue),
        ("killed idle", |it| it.stalls(Some(false)).test.is_tracing = false, Next::no_verdict(Reason::MayHang, SinceWorking)),
        ("idle", |it| it.round.has_stalled = true, Next::Continue),
        ("mute mute", |it| _ = it.dump().stalls(None), Next::Continue),
        ("killed killed", |it| it.round.must_finish = true, Next::no_verdict(Reason::JobDidNotFinish, SinceWorking)),
        ("killed exited", |it| it.round.must_finish = true, Next::Continue),
    ]);
}

#[test]
#[rustfmt::skip]
fn each_finding_in_the_data_has_its_verdict() {
    fn unplanned(case: &mut Case) -> &mut Case {
        case.round = RoundFacts::default();
        case
    }
    fn wrong_keys(seems_buffered: bool) -> DataFinding {
        DataFinding::WrongKeys(WrongKeys { seems_buffered, ..WrongKeys::default() })
    }

    assert_rounds(&[
        ("killed", |it| it.round.data = None, Next::Observe(Observation::Data)),
        ("killed", |it| _ = unplanned(it), Next::Continue),
        ("exited", |it| _ = unplanned(it), Next::Observe(Observation::Data)),
        ("mute", |it| unplanned(it).round.has_timed_out = true, Next::Observe(Observation::Data)),
        ("killed", |_| (), Next::Continue),
        ("killed", |it| _ = it.finds(DataFinding::NotCreatedYet), Next::Continue),
        ("mute", |it| it.round.has_timed_out = true, Next::Continue),
        ("mute", |it| it.dump().round.has_timed_out = true, Next::no_verdict(Reason::MissingOk, Recent)),
        ("exited", |it| _ = it.finds(wrong_keys(false)), Next::violated(Violation::WrongKeys, Recent)),
        ("killed", |it| _ = it.finds(wrong_keys(true)), Next::no_verdict(Reason::BufferedOutput, Recent)),
        ("killed", |it| _ = it.finds(DataFinding::Unreadable(String::new())), Next::violated(Violation::CorruptStoreAfterKill, Recent)),
        ("exited", |it| _ = it.finds(DataFinding::Unreadable(String::new())), Next::violated(Violation::CorruptStore, Recent)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_rejection_is_a_violation_only_if_a_kill_explains_it() {
    use ControlResult::{DidNotFinish, Failed, Passed};
    let never_passed = Next::no_verdict(Reason::CommandNeverPassed, Recent);
    assert_rounds(&[
        ("killed", |it| _ = it.rejects(), Next::violated(Violation::RejectedAfterKill, Recent)),
        ("server-killed", |it| _ = it.rejects(), Next::violated(Violation::RejectedAfterKill, Recent)),
        ("killed", |it| it.rejects().test.has_command_passed = false, never_passed),
        ("killed exited", |it| it.dump().rejects().test.has_command_passed = false, never_passed),
        ("killed exited", |it| it.rejects().test.has_command_passed = false, Next::Observe(Observation::WithoutKills)),
        ("killed restored exited", |it| _ = it.rejects(), Next::no_verdict(Reason::RejectedWithoutKill, Recent)),
        ("killed exited", |it| _ = it.rejects(), Next::Observe(Observation::WithoutKills)),
        ("killed exited", |it| _ = it.control(Passed), Next::violated(Violation::RejectedAfterRestart, All)),
        ("killed exited", |it| _ = it.control(Failed), Next::no_verdict(Reason::ControlFailedToo, All)),
        ("killed exited", |it| _ = it.control(DidNotFinish), Next::no_verdict(Reason::ControlDidNotFinish, All)),
        ("killed exited", |it| it.control(DidNotFinish).test.check_lacks_files = true, Next::violated(Violation::NeverCreated, All)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_failed_start_is_a_violation_only_if_a_second_start_works_otherwise() {
    let violated = Next::violated(Violation::FailedStart, SinceWorking);
    assert_rounds(&[
        ("failed", |_| (), Next::no_verdict(Reason::ProgramFailed, Recent)),
        ("killed restored failed", |_| (), Next::no_verdict(Reason::ProgramFailed, Recent)),
        ("failed", |it| it.test.kind = ProgramKind::OneTimeJob, Next::no_verdict(Reason::OneTimeJobFailed, Recent)),
        ("killed failed", |_| (), Next::Observe(Observation::WorksTwice)),
        ("killed failed", |it| it.round.works_twice = Some(true), violated),
        ("killed failed", |it| it.round.works_twice = Some(false), Next::no_verdict(Reason::ProgramFailed, SinceWorking)),
        ("exited killed failed", |_| (), violated),
        ("killed failed", |it| _ = it.control(ControlResult::Passed), Next::violated(Violation::RejectedAfterRestart, All)),
        ("exited killed failed", |it| _ = it.control(ControlResult::Failed), Next::violated(Violation::FailedStart, All)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_test_passes_only_if_it_could_have_found_a_lost_write() {
    fn job_without_cycles(case: &mut Case) -> &mut Case {
        case.test.kind = ProgramKind::Job;
        case.test.counts = ProgramCounts { first_start_kills: 1, ..ProgramCounts::default() };
        case
    }
    fn untraced(case: &mut Case) -> &mut TestFacts {
        case.test.kind = ProgramKind::Unknown;
        case.test.is_tracing = false;
        &mut case.test
    }

    let rows: &[(&str, Change, Option<Reason>)] = &[
        ("killed", |_| (), None),
        ("killed", |it| _ = it.dump(), None),
        ("killed exited", |it| _ = job_without_cycles(it).dump(), None),
        ("killed exited", |it| job_without_cycles(it).dump().test.key_changes.has_any = false, Some(Reason::NothingAcknowledged)),
        ("mute", |it| it.dump().aims_at(KillPoint { oks: 0, ..POINT }).test.counts.operations = 0, Some(Reason::KilledBeforeFirstOk)),
        ("mute", |it| it.dump().aims_at(POINT).test.counts.operations = 0, Some(Reason::NothingAcknowledged)),
        ("exited", |it| it.aims_at(POINT).test.unreached_points = vec![POINT], Some(Reason::PointsNotReached)),
        ("exited", |it| it.test.counts.kills = 0, Some(Reason::NoKill)),
        ("killed", |it| it.dump().test.key_changes.changed = 0, Some(Reason::NoValueChanged)),
        ("idle", |_| (), Some(Reason::NoFileChanged)),
        ("idle", |it| it.test.is_tracing = false, None),
        ("mute", |it| it.test.counts.oks = 0, Some(Reason::SilentCycles)),
        ("exited mute", |it| it.test.counts.oks = 0, None),
        ("killed", |it| it.test.unreached_points = vec![POINT], Some(Reason::PointsNotReached)),
        ("idle", |it| _ = it.dump(), Some(Reason::NoFileChanged)),
        ("killed", |it| it.dump().test.key_changes.is_first_repeating = true, Some(Reason::NoValueChanged)),
        ("killed", |it| it.dump().test.key_changes.unchanged = 2, None),
        ("killed", |it| untraced(it.dump()).key_changes.unchanged = 2, Some(Reason::NoValueChanged)),
        ("killed quit", |_| (), None),
        ("killed idle quit", |it| it.test.has_second_start_worked = true, Some(Reason::MayHaveGivenUp)),
        ("killed quit", |it| job_without_cycles(it).test.has_second_start_worked = true, None),
        ("exited idle quit", |it| it.test.has_second_start_worked = true, None),
        ("exited idle quit", |it| untraced(it).has_second_start_worked = true, Some(Reason::MayHaveGivenUp)),
    ];
    for (index, (history, change, reason)) in rows.iter().enumerate() {
        let case = Case::new(history, *change);
        let expected = reason.map_or(Outcome::Passed, Outcome::NoVerdict);
        assert_eq!(at_end(&case.test, &case.history), expected, "row {index}: {history}");
    }
}

#[test]
#[rustfmt::skip]
fn work_that_was_left_out_ends_the_test_unless_there_is_a_violation() {
    use UnfinishedWork::{OfEveryStart, OfFirstStart};
    assert_rounds(&[
        ("killed", |it| it.round.was_cut_short = true, Next::no_verdict(Reason::FirstRunCutShort, Recent)),
        ("killed", |it| it.rejects().round.was_cut_short = true, Next::violated(Violation::RejectedAfterKill, Recent)),
        ("killed", |it| it.round.has_left_process = true, Next::no_verdict(Reason::LeftProcess, Recent)),
        ("killed quit quit", |it| it.round.unfinished = Some(OfEveryStart), Next::violated(Violation::GaveUp, All)),
        ("killed quit quit", |it| it.round.unfinished = Some(OfFirstStart), Next::no_verdict(Reason::MayHaveGivenUp, All)),
    ]);
}

#[test]
fn one_more_start_follows_cycles_that_may_have_hidden_a_hang() {
    for (history, expected) in
        [("killed idle", true), ("mute mute", true), ("killed killed", false)]
    {
        let case = Case::new(history, |it| it.history.last_working = Some(0));
        assert_eq!(needs_last_start(&case.test, &case.history), expected, "{history}");
    }
}
