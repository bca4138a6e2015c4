//! Tests of programs and checks with which a pass, or a failure, could mean nothing.

use super::{FILE, TESTS};
use crate::support::TestDir;
use crate::support::skips::{Need, has};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn kills_during_the_creation_of_a_store_leave_it_intact_and_a_ttl_is_no_violation() {
    let script = r#"for n in 1 2; do say k$n $BEACH_SEED ',"ttl":"1h"'
        beach put k$n $BEACH_SEED --ttl 1h || exit 1; echo ok
    done"#;
    TestDir::new().kill_test("--db shop --cycles 3 --duration 5m", script, 0);
}

#[test]
fn the_initial_check_does_not_create_the_data_for_the_program() {
    let open = "[ -e db ] || echo header > db; grep -q header db";
    let script = format!("{open} || exit 1; echo row >> db; echo saved");
    TestDir::new().kill_test(&format!("--dir scratch --check '{open}'"), &script, 7);
}

#[test]
fn an_early_kill_does_not_hide_the_later_steps_of_a_job_that_runs_once() {
    let script = "[ -e backup ] && exit 0; cp data backup; echo new > data; echo migrated";
    let options = "--setup 'echo old > data' --check 'test -s data' --cycles 4";
    TestDir::new().kill_test(&format!("--dir scratch {options}"), script, 7);
}

#[test]
fn data_that_is_moved_in_from_outside_is_restored() {
    let options = "--dir d --cycles 2 --check '[ -e a -a -e b ] || [ ! -e a -a ! -e b ]'";
    let script = "for name in a b; do [ -e $name ] || { echo 1 > ../new; mv ../new $name; }; done";
    TestDir::new().kill_test(options, script, 7);
}

#[test]
fn a_lost_delete_is_called_a_resurrection() {
    let yard = TestDir::new();
    yard.write_script(r#"echo '{"op":"del","key":"a"}'; echo 1 > other; echo ok"#);
    let out =
        yard.sh("beach -q --db shop put a 1; beach-crash run --seed 1 --db shop -- sh w.sh", 7).out;
    assert!(out.starts_with("resurrected \"a\""), "{out}");

    let err = yard.sh("beach-crash run --db fresh --kill-at 0:any:1 -- sh w.sh", 4).err;
    assert!(err.contains("--kill-at ended each start before its first `ok`"), "{err}");
    let err = yard
        .sh("beach-crash power --dir d --db s --setup 'beach --db s put a 1' -- sh w.sh", 4)
        .err;
    assert!(err.contains("wrong without any crash"), "{err}");
}

/// Removing a file after it has been created again would lose the new data.
#[test]
fn an_early_removal_gets_the_advice_to_swap_the_steps_unless_its_name_is_used_again() {
    let test = "beach-crash power --dir d --setup 'echo 1 > a' --check 'test -s a -o -s b'";
    for (create, may_swap) in [
        ("echo 1 > b; sync b", true),
        ("echo 1 > a; sync a", false),
        ("echo 1 > c; sync c; mv c a", false),
    ] {
        let out = TestDir::new().sh(&format!("{test} -- sh -c 'rm a; {create}; sync .'"), 7).out;
        assert_eq!(out.contains("Swap the steps"), may_swap, "{out}");
    }
}

/// The job prints no operation, and rewrites its file like a compaction. The faulty one does that in place.
#[test]
fn a_job_that_must_only_keep_the_existing_keys_gets_a_verdict_from_every_test() {
    let options = format!(r#"--setup 'printf "a\t1\na\t2\n" > db' {FILE}"#);
    let trial = TestDir::new();
    for test in TESTS {
        trial.write_script(
            r"tail -n 1 db > new && sync new && mv new db && sync . && printf 'a\nreport\n'",
        );
        let out = trial.sh(&format!("beach-crash {test} {options} -- sh w.sh"), 0).out;
        assert_eq!(out.contains("each kill left the 1 key"), test == TESTS[0], "{out}");
        trial.sh(&format!("beach-crash {test} {FILE} -- sh -c 'echo 1 > new; sync new'"), 4);
    }
    for test in &TESTS[..3] {
        trial.write_script(r#"last=$(tail -n 1 db); echo "$last" > db; sync db"#);
        trial.sh(&format!("beach-crash {test} {options} -- sh w.sh"), 7);
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_compact_keeps_the_keys_of_a_store_in_every_test() {
    let trial = TestDir::new();
    trial.sh(
        "for value in old new; do beach --db shop put tide $value; beach --db shop flush; done",
        0,
    );
    for test in TESTS {
        trial.sh(&format!("beach-crash {test} --db shop -- beach compact"), 0);
    }
}

#[test]
fn a_log_line_with_the_field_op_is_no_operation() {
    let job = r#"echo '{"level":"info","op":"startup"}'; say k $BEACH_SEED; printf 'k\t%s\n' $BEACH_SEED >> db; echo ok"#;
    TestDir::new().kill_test(&format!("--cycles 1 {FILE}"), job, 0);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_program_with_addresssanitizer_is_tested() {
    let trial = TestDir::new();
    let save = r#"FILE *f = fopen("new", "w"); return fputs("1", f) < 0 || fclose(f) || rename("new", "total");"#;
    trial.file("save.c", format!("#include <stdio.h>\nint main(void) {{ {save} }}\n"));
    let build = "cc -fsanitize=address save.c -o save && ./save";
    if has(Need::Sanitizer, &format!("cd '{}' && {build}", trial.path("").display())) {
        trial.sh(
            "beach-crash run --cycles 1 --setup 'echo 0 > total' --check 'test -s total' -- ./save",
            0,
        );
    }
}
