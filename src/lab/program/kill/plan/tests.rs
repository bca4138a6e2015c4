//! A table of cases for each rule of timing. A row has the events of a program, the time at which the
//! test looks, and the expected decision. All times are in milliseconds, and `--wait` is ten seconds.

use KillReason::{Elapsed, Stalled, TimedOut, Worked};

use super::*;
use crate::lab::program::kill::steps::StepEvent;
use crate::lab::tracer::FileChange;

const EXPECTED: Expectation<'_> =
    Expectation { wait: ms(10_000), is_tracing: true, may_hang: false, before_idle: None };
const MAY_HANG: Expectation<'_> = Expectation { may_hang: true, ..EXPECTED };

const fn ms(count: u64) -> Duration {
    Duration::from_millis(count)
}

/// Each event is a word and its time. `line` prints a line, `map` maps a file, and `enter` begins a call
/// that does not return. Any other word is a write to a file of that name.
fn trace(events: &str, after_oks: u64) -> Trace {
    let mut trace = Trace::default();
    trace.arm_after(after_oks);
    for event in events.split_whitespace() {
        let (word, time) = event.split_once('@').unwrap();
        let now = ms(time.parse().unwrap());
        if word == "line" {
            trace.on_output(b"saved\n", now).unwrap();
            trace.arm_after(after_oks);
            continue;
        }

        trace.on_step(None, now);
        trace.on_run(StepEvent::OnFile("write", word.to_owned()), now);
        match word {
            "enter" => {}
            "map" => trace.on_return(Some(FileChange::Mapped), now),
            _ => trace.on_return(Some(FileChange::Changed), now),
        }
    }
    trace
}

#[track_caller]
fn assert_rows(
    until: &Until,
    expected: &Expectation<'_>,
    rows: &[(&str, u64, Option<KillReason>)],
) {
    let after_oks = u64::from(matches!(until, Until::Elapsed(_)));
    for (events, now, reason) in rows {
        let found = until.check(&trace(events, after_oks), expected, ms(*now));
        assert_eq!(found, *reason, "{events:?} at {now}");
    }
}

#[test]
#[rustfmt::skip]
fn the_time_of_a_cycle_begins_after_its_line() {
    assert_rows(&Until::Elapsed(ms(500)), &EXPECTED, &[
        ("a@100", 9_999, None),
        ("a@100", 10_000, Some(TimedOut)),
        ("", 10_000, Some(Stalled)),
        ("line@3000", 3_499, None),
        ("line@3000 line@3400", 3_500, Some(Elapsed)),
        ("line@3000 enter@3400", 3_519, None),
        ("line@3000 enter@3400", 3_520, Some(Elapsed)),
    ]);
}

#[test]
#[rustfmt::skip]
fn neither_a_pause_nor_a_line_ends_the_wait_for_an_exit() {
    assert_rows(&Until::Exit(ms(10_000)), &EXPECTED, &[
        ("a@100 line@200", 9_999, None),
        ("a@100 line@200", 10_000, Some(TimedOut)),
        ("a@100 line@200 b@9999", 10_000, Some(TimedOut)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_program_that_may_hang_runs_until_it_stalls_or_makes_progress() {
    let until = Until::Exit(ms(10_000));
    assert_rows(&until, &MAY_HANG, &[
        ("a@7000", 16_999, None),
        ("a@7000", 17_000, Some(Stalled)),
        ("a@7000 line@16000", 17_000, Some(Stalled)),
        ("a@7000 a@12000", 12_000, Some(TimedOut)),
        ("map@100", 10_000, Some(TimedOut)),
        ("map@100", 20_000, Some(TimedOut)),
    ]);
    assert_rows(&until, &Expectation { is_tracing: false, ..MAY_HANG }, &[
        ("line@7000", 16_999, None),
        ("line@7000", 17_000, Some(Stalled)),
    ]);
}

#[test]
#[rustfmt::skip]
fn a_restarted_service_works_once_it_only_repeats_itself() {
    let repeats = |needs_ok, becomes_idle| {
        Until::Works(Proof::Repeats { needs_ok, settling_time: ms(100), becomes_idle })
    };
    assert_rows(&repeats(false, false), &EXPECTED, &[
        ("a@1 a@2 a@3 a@4 a@103", 103, None),
        ("a@1 a@2 a@3 a@4 a@104", 104, Some(Worked)),
        ("a@1 a@2 a@3 a@4 b@104", 104, None),
        ("a@1 line@500", 9_000, None),
        ("a@1", 10_001, Some(Stalled)),
        ("map@1", 601, Some(Worked)),
    ]);
    assert_rows(&repeats(false, true), &EXPECTED, &[("a@1", 600, None), ("a@1", 601, Some(Worked)), ("", 601, None)]);
    assert_rows(&repeats(true, true), &EXPECTED, &[("a@1", 601, None), ("a@1 line@2", 601, Some(Worked))]);
}

#[test]
#[rustfmt::skip]
fn a_start_of_a_service_is_over_only_after_its_usual_steps() {
    let usual = Arc::new(trace("a@1 b@2", 0).activity);
    assert_rows(&Until::Works(Proof::Steps { count: 4, usual, quiet_time: ms(2_500) }), &EXPECTED, &[
        ("a@1 a@2 a@3", 9_000, None),
        ("a@1 a@2 a@3 a@4", 4, Some(Worked)),
        ("a@1 b@2", 2_501, None),
        ("a@1 b@2", 2_502, Some(Worked)),
        ("a@1", 42_500, Some(Stalled)),
    ]);
}

#[test]
#[rustfmt::skip]
fn the_last_start_needs_a_line_or_lasting_changes() {
    let until = Until::Works(Proof::Progress);
    assert_rows(&until, &EXPECTED, &[
        ("pid@1 log@400", 9_000, None),
        ("pid@1 log@501", 501, Some(Worked)),
        ("line@1", 1, Some(Worked)),
    ]);

    let usual = trace("a@0", 0).activity;
    assert_rows(&until, &Expectation { before_idle: Some(&usual), ..EXPECTED }, &[
        ("a@1", 600, None),
        ("a@1", 601, Some(Worked)),
        ("b@1", 601, None),
    ]);
}
