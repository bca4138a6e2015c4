//! Tests that a learner can continue the course in a new shell. `readme` runs the chapters themselves.

use std::time::Duration;

use crate::support::process::Command;

/// Runs a script in an empty directory, and checks that it succeeds and prints the expected text.
fn assert_prints(script: &str, expected: &'static str) {
    let dir = tempfile::tempdir().expect("a directory");
    let mut shell = Command::new("sh");
    shell.args(["-ec", script]).current_dir(&dir).timeout(Duration::from_mins(5));
    shell.env("LEARN", concat!(env!("CARGO_MANIFEST_DIR"), "/docs/learn"));
    shell.assert().success().stdout(expected);
}

/// A restart of the machine ends the members, and leaves their pid files behind. Another process
/// may then have one of those numbers. The script must neither kill it nor take it for a member.
#[test]
#[cfg(feature = "server")]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_courses_cluster_continues_after_a_restart_of_the_machine() {
    let script = r#"
        cluster() { bash "$LEARN/cluster.sh" "$@"; }
        cluster start 1 2 3
        beach -q --db n1 put tide low
        for pid in $(cat n?.pid); do
            kill -9 "$pid"
            while ps -o stat= -p "$pid" | grep -qv Z; do sleep 0.1; done
        done

        sleep 600 > /dev/null 2>&1 &
        other=$!
        echo "$other" | tee n1.pid > n2.pid
        cluster kill 2
        cluster start 1 2>&1 || echo "status $?"
        cluster start 1 2 3
        beach --db n2 get tide

        cluster kill 1 2 3
        kill "$other"
        wait "$other" || echo "the other process ended by $(kill -l $?)"
    "#;
    let expected = "only one member runs, which is no majority; run 'cluster start 1 2 3'\n\
                    status 1\nlow\nthe other process ended by TERM\n";
    assert_prints(script, expected);
}

#[test]
fn copying_the_tiny_engine_again_keeps_the_learners_changes() {
    let script = r#"
        sh "$LEARN/copy-engine.sh"
        echo solution > tiny/src/engine.rs
        sh "$LEARN/copy-engine.sh"
        cat tiny/src/engine.rs
    "#;
    assert_prints(script, "solution\n");
}
