use super::*;
use crate::crash::command_line::CommandLine;
use crate::crash::tester::kill::kill_point::CallFile;

const WAIT: Duration = Duration::from_secs(10);

/// Gives a monitor one event each second, and then lets the time run on. An event is a printed line `L`,
/// a pause `.`, or a write to the file with that letter. Returns the ending and its second.
fn ending(plan: Plan, events: &str) -> String {
    let mut monitor = Monitor::new(plan, /* is_tracing */ true, ProgramOutput::new(false));
    for (second, event) in (1..100).zip(events.chars().chain(std::iter::repeat('.'))) {
        let now = Duration::from_secs(second);
        let file = Some(CallFile::Path(event.to_string()));
        let call = ShownCall { name: "write", file, process: CommandLine::default() };
        if event == 'L' {
            monitor.on_output(b"line\n", now);
        } else if event != '.'
            && matches!(monitor.on_call(call.clone(), None, now), Reply::Continue)
        {
            monitor.on_change(&call, now);
        }

        if !monitor.may_continue(now) {
            return match monitor.ending {
                Some(Ending::Killed(site)) => format!("{} at {second}", site.points()[0]),
                Some(Ending::Stopped) => format!("stopped at {second}"),
                Some(Ending::Idle) => format!("idle at {second}"),
                _ => format!("late at {second}"),
            };
        }
    }
    "running".to_owned()
}

#[test]
fn each_plan_ends_its_start_at_the_right_event() {
    let whole = Plan::undisturbed(WAIT);
    let aiming = |target| Plan { target: Some(target), ..whole };
    let at = |point: &str| aiming(Target::Point(point.parse().unwrap()));
    let until = |goal| Plan { goal: Some(goal), ..whole };

    for (plan, events, expected) in [
        (whole, "LLLLLLLLLLLL", "idle at 10"),
        (whole, "..a", "idle at 13"),
        (whole, "..a........a", "late at 12"),
        (Plan { is_strict: true, ..whole }, "..a", "late at 10"),
        (Plan { step_count_max: 3, ..whole }, "aLaL", "late at 3"),
        (until(Goal::Oks(2)), "LLLaLL", "stopped at 6"),
        (until(Goal::Repetition), "abcababab", "stopped at 7"),
        (until(Goal::OksOrRepetition { oks: 2, step_count: 3 }), "aaLL", "stopped at 4"),
        (until(Goal::OksOrRepetition { oks: 2, step_count: 3 }), "aLaaaaaa", "stopped at 7"),
        (aiming(Target::AfterSteps { count: 2, tears: true }), "aL.b", "1:write:1 at 4"),
        (at("1:write:2"), "aaLaLa", "2:write:1 at 6"),
        (at("2:any:1"), "a.......L.......L.......a", "2:write:1 at 25"),
        (at("1:write:1:half"), "La", "idle at 12"),
        (at("1:20000000us"), ".L", "1:20000000us at 22"),
    ] {
        assert_eq!(ending(plan, events), expected, "{plan:?}, {events}");
    }
}
