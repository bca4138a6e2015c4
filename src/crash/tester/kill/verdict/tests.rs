use super::Doubt::{
    CannotResume, CheckNeverPassed, ControlUnfinished, FirstRunFails, JobUnfinished, LaterRunFails,
    RejectedInControl, RejectedWithoutKill, UnannouncedKeys, UnstableCheck,
};
use super::Harm::{
    AcknowledgesNothing, ChangesNoFile, Corrupt, Fails, Hangs, LeavesWorkUndone, NeverAccepted,
    RejectedAfterKill, RejectedAfterRestart, ServiceExits, WrongKeys,
};
use super::Verdict::{Early, Inconclusive, Needs, Pass, RunsOnce, Violation};
use super::{
    Answers, Control, Data, Doubt, End, Facts, Harm, NextStart, Outcome, Past, Verdict, decide,
};

const WORKS: Outcome = Outcome {
    end: End::Succeeded,
    is_server_down: false,
    has_changed_file: true,
    has_acknowledged: true,
};

/// A correct job has been killed, and its restart has finished the work.
const RESTART: Facts = Facts {
    past: Past::Kill,
    was_finished: false,
    was_accepted: true,
    start: WORKS,
    is_declared_service: false,
    has_named_kills: false,
    compares_keys: false,
    answers: Answers {
        data: Some(Data::Acceptable),
        is_stable: Some(true),
        has_check_passed: Some(true),
        is_job: Some(true),
        undisturbed: Some(WORKS),
        is_undisturbed_acceptable: Some(true),
        always_acknowledges: Some(true),
        falls_idle: Some(false),
        has_all_lines: Some(true),
        passes_with_all_lines: Some(true),
        are_lines_constant: Some(true),
        do_own_lines_fit: Some(true),
        next_start: Some(NextStart { has_acknowledged: false, passes_with_all_lines: false }),
    },
};

/// Returns [`RESTART`] with the differences that these words name.
fn facts(words: &str) -> Facts {
    let mut facts = RESTART;
    let mut control = WORKS;
    let mut next = NextStart { has_acknowledged: false, passes_with_all_lines: false };
    for word in words.split_whitespace() {
        let Facts { start, answers, .. } = &mut facts;
        match word {
            "first" => facts.past = Past::Nothing,
            "second" => facts.past = Past::OnlyExits,
            "finished" => facts.was_finished = true,
            "never-accepted" => facts.was_accepted = false,
            "--service" => facts.is_declared_service = true,
            "--kill-at" => facts.has_named_kills = true,
            "--dump" => facts.compares_keys = true,

            "killed" => start.end = End::Killed,
            "server-killed" => start.end = End::ServerKilled,
            "fails" => start.end = End::Failed,
            "idle" => start.end = End::Idle,
            "late" => start.end = End::Late,
            "server-down" => start.is_server_down = true,
            "no-change" => start.has_changed_file = false,
            "silent" => start.has_acknowledged = false,

            "not-created" => answers.data = Some(Data::NotCreated),
            "rejected" => answers.data = Some(Data::Rejected),
            "check-server-down" => answers.data = Some(Data::ServerDown),
            "corrupt" => answers.data = Some(Data::Corrupt),
            "wrong-keys" => answers.data = Some(Data::WrongKeys),
            "unannounced" => answers.data = Some(Data::UnannouncedKeys),
            "unstable" => answers.is_stable = Some(false),
            "check-never-passed" => answers.has_check_passed = Some(false),

            "never-exits" => answers.is_job = Some(false),
            "control-fails" => control.end = End::Failed,
            "control-idle" => control.end = End::Idle,
            "control-no-change" => control.has_changed_file = false,
            "control-silent" => answers.always_acknowledges = Some(false),
            "control-rejected" => answers.is_undisturbed_acceptable = Some(false),
            "falls-idle" => answers.falls_idle = Some(true),

            "lacks-lines" => answers.has_all_lines = Some(false),
            "undone" => answers.passes_with_all_lines = Some(false),
            "lines-vary" => answers.are_lines_constant = Some(false),
            "other-lines" => answers.do_own_lines_fit = Some(false),
            "next-acknowledges" => next.has_acknowledged = true,
            "next-finishes" => next.passes_with_all_lines = true,
            _ => panic!("unknown word {word}"),
        }
    }
    facts.answers.undisturbed = Some(control);
    facts.answers.next_start = Some(next);
    facts
}

/// Begins without any answer, and gives each one only when the rules ask for it. Returns the verdict, and
/// the controls in the order in which they were needed.
fn ask(words: &str) -> (Verdict, Vec<Control>) {
    let known = facts(words);
    let mut facts = Facts { answers: Answers::default(), ..known };
    let mut controls = Vec::new();
    loop {
        let verdict = decide(&facts);
        let Needs(control) = verdict else { return (verdict, controls) };
        assert!(!controls.contains(&control), "{words}: {control:?} is needed twice");
        controls.push(control);

        let all = known.answers;
        let given = &mut facts.answers;
        match control {
            Control::Data => given.data = all.data,
            Control::IsStable => given.is_stable = all.is_stable,
            Control::HasCheckPassed => given.has_check_passed = all.has_check_passed,
            Control::IsJob => given.is_job = all.is_job,
            Control::Undisturbed => given.undisturbed = all.undisturbed,
            Control::IsUndisturbedAcceptable => {
                given.is_undisturbed_acceptable = all.is_undisturbed_acceptable;
            }
            Control::AlwaysAcknowledges => given.always_acknowledges = all.always_acknowledges,
            Control::FallsIdle => given.falls_idle = all.falls_idle,
            Control::HasAllLines => given.has_all_lines = all.has_all_lines,
            Control::PassesWithAllLines => given.passes_with_all_lines = all.passes_with_all_lines,
            Control::AreLinesConstant => given.are_lines_constant = all.are_lines_constant,
            Control::DoOwnLinesFit => given.do_own_lines_fit = all.do_own_lines_fit,
            Control::NextStart => given.next_start = all.next_start,
        }
    }
}

/// Each row has the number of its rule in the manual, the differences from [`RESTART`], and the verdict.
const TABLE: &[(u32, &str, Verdict)] = &[
    (1, "fails server-down", Violation(Harm::ServerDown)),
    (1, "first fails server-down", Inconclusive(Doubt::ServerDown)),
    (1, "killed server-down", Pass),
    (1, "first server-killed check-server-down", Violation(Harm::ServerDown)),
    (1, "first check-server-down", Inconclusive(Doubt::ServerDown)),
    (2, "fails", Violation(Fails)),
    (2, "fails never-exits control-fails", Violation(Fails)),
    (2, "first fails", Inconclusive(FirstRunFails)),
    (2, "second fails", Inconclusive(LaterRunFails)),
    (2, "fails control-fails", Inconclusive(CannotResume)),
    (2, "fails control-fails finished rejected", RunsOnce),
    (2, "fails finished", Violation(Fails)),
    (3, "--service never-exits", Violation(ServiceExits)),
    (3, "--service", Pass),
    (3, "--service never-exits killed", Pass),
    (4, "idle", Violation(Hangs)),
    (4, "idle never-exits", Violation(Hangs)),
    (4, "idle never-exits falls-idle", Pass),
    (4, "first idle never-exits", Pass),
    (5, "late", Inconclusive(JobUnfinished)),
    (5, "idle control-idle", Inconclusive(JobUnfinished)),
    (5, "late never-exits", Pass),
    (5, "late --kill-at", Pass),
    (6, "first killed rejected never-accepted", Early),
    (6, "killed rejected never-accepted", Early),
    (6, "first late never-exits rejected never-accepted", Early),
    (6, "--dump killed not-created never-accepted", Early),
    (6, "--dump first killed rejected never-accepted", Violation(RejectedAfterKill)),
    (7, "rejected", Violation(RejectedAfterRestart)),
    (7, "rejected never-accepted", Violation(RejectedAfterRestart)),
    (7, "rejected control-rejected", Inconclusive(RejectedInControl)),
    (7, "rejected control-idle", Inconclusive(ControlUnfinished)),
    (8, "first killed rejected", Violation(RejectedAfterKill)),
    (8, "--dump first killed not-created", Violation(RejectedAfterKill)),
    (8, "first server-killed rejected", Violation(RejectedAfterKill)),
    (8, "late never-exits rejected never-accepted", Violation(NeverAccepted)),
    (8, "first rejected", Inconclusive(RejectedWithoutKill)),
    (8, "second rejected", Inconclusive(RejectedWithoutKill)),
    (8, "first rejected check-never-passed", Inconclusive(CheckNeverPassed)),
    (9, "--dump first killed corrupt never-accepted", Violation(Corrupt)),
    (9, "--dump first wrong-keys", Violation(WrongKeys)),
    (9, "--dump first unannounced", Inconclusive(UnannouncedKeys)),
    (10, "killed rejected unstable", Inconclusive(UnstableCheck)),
    (10, "--dump wrong-keys unstable", Inconclusive(UnstableCheck)),
    (11, "no-change", Violation(ChangesNoFile)),
    (11, "idle never-exits falls-idle no-change control-idle", Violation(ChangesNoFile)),
    (11, "no-change control-no-change", Pass),
    (11, "no-change control-fails", Pass),
    (11, "no-change finished", Pass),
    (11, "no-change killed", Pass),
    (11, "no-change second", Pass),
    (12, "silent", Violation(AcknowledgesNothing)),
    (12, "silent server-killed", Violation(AcknowledgesNothing)),
    (12, "silent next-acknowledges", Pass),
    (12, "silent control-silent", Pass),
    (12, "silent late never-exits", Pass),
    (13, "lacks-lines undone", Violation(LeavesWorkUndone)),
    (
        13,
        "lacks-lines undone silent no-change control-silent control-no-change",
        Violation(LeavesWorkUndone),
    ),
    (13, "lacks-lines", Pass),
    (13, "undone", Pass),
    (13, "lacks-lines undone lines-vary", Pass),
    (13, "lacks-lines undone other-lines", Pass),
    (13, "lacks-lines undone next-finishes", Pass),
    (13, "lacks-lines undone finished", Pass),
];

#[test]
fn each_row_of_the_table_gets_its_verdict() {
    for (rule, words, expected) in TABLE {
        assert_eq!(decide(&facts(words)), *expected, "rule {rule}: {words}");
        assert_eq!(ask(words).0, *expected, "rule {rule}, answer by answer: {words}");
    }
}

#[test]
fn the_manual_has_a_row_for_each_rule() {
    let page = include_str!("../../../../../docs/crash-testing.md");
    let number = |line: &str| line.strip_prefix("| ")?.split_once(". ")?.0.parse().ok();
    let documented: Vec<u32> = page.lines().filter_map(number).collect();

    let mut tested: Vec<u32> = TABLE.iter().map(|(rule, ..)| *rule).collect();
    tested.dedup();
    assert_eq!(documented, tested);
}

/// Most controls start the user's program.
#[test]
fn a_control_is_needed_only_if_it_can_change_the_verdict() {
    for (words, expected) in [
        ("first killed", &[Control::Data][..]),
        ("", &[Control::Data, Control::HasAllLines]),
        ("lacks-lines", &[Control::Data, Control::HasAllLines, Control::PassesWithAllLines]),
        ("first fails", &[]),
        ("fails never-exits", &[Control::IsJob]),
        ("killed rejected", &[Control::Data, Control::HasCheckPassed, Control::IsStable]),
    ] {
        assert_eq!(ask(words).1, expected, "{words}");
    }

    let mut varying = facts("lines-vary");
    varying.answers.has_all_lines = None;
    assert_eq!(decide(&varying), Pass);
}
