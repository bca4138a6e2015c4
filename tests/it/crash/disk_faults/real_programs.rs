//! Real programs get the expected verdicts: gzip, BeachDB, and the four programs of
//! `examples/crash_tests`.

use super::{JsonReport, can_trace};
use crate::support::{RunResult, TestDir};

/// Creates a store that has one key in an SSTable and one in its WAL.
const CREATE_STORE: &str =
    "beach --db shop put a 1; beach --db shop flush; beach --db shop put b 2";

const PUT: &str = r#"echo '{"op":"put","key":"a","value":"3"}'; beach put a 3; echo ok"#;

/// Tests a program that prints its operations on the store `shop`.
#[track_caller]
fn test_store(setup: &str, program: &str, code: i32) -> JsonReport {
    let line =
        "beach-crash power --json --dir scratch --setup 'sh setup.sh' --db shop -- sh run.sh";
    JsonReport::parse(&TestDir::with_scripts(setup, program, "").sh(line, code).out)
}

/// One cell of the manual's table of verdicts.
struct Verdict {
    /// The name of a script in `examples/crash_tests`, followed by its settings.
    script: &'static str,
    test: &'static str,
    /// The word in the cell.
    outcome: &'static str,
}

impl Verdict {
    /// Reads the table in `docs/disk-faults.md`, without the cells that are not tested.
    fn all() -> Vec<Verdict> {
        let page = include_str!("../../../../docs/disk-faults.md");
        let mut lines =
            page.lines().skip_while(|line| !line.starts_with("| Script and settings |"));
        let cells = |line: &'static str| {
            line.trim_matches('|').split('|').map(|cell| cell.trim_matches([' ', '`', '*']))
        };
        let heading = lines.next().expect("the table of verdicts");

        let mut verdicts = Vec::new();
        for row in lines.skip(1).take_while(|line| line.starts_with('|')) {
            let script = cells(row).next().expect("a script");
            for (test, outcome) in cells(heading).zip(cells(row)).skip(1) {
                if outcome != "-" {
                    verdicts.push(Verdict { script, test, outcome });
                }
            }
        }
        verdicts
    }

    /// Runs the script, and returns its report if it gives another verdict.
    fn disagreement(&self) -> Option<String> {
        let Verdict { script, test, outcome } = *self;
        // A failure must have the documented reason, because a broken script can give status 7 too.
        let (code, reason) = match outcome {
            "passes" => (0, ""),
            "lost" => (7, "acknowledged but lost: "),
            "corrupt" => (7, "corrupt: "),
            "no start" => (7, "the server did not come up"),
            _ => panic!("unknown verdict {outcome:?}"),
        };
        let options = if test == "run" { "--cycles 10" } else { "" };

        let output = with_examples(&TestDir::new(), &format!("bash {script} {test} {options}"));
        let report = output.out;
        if output.code == code && report.contains(reason) {
            return None;
        }
        Some(format!("status {}\n{report}{}", output.code, output.err))
    }
}

/// Runs a shell command in a directory with copies of the example scripts, and merges its two streams.
///
/// PostgreSQL refuses to run as root. Another user may be unable to read the repository and the build, so
/// the command gets a copy of `beach-crash` too.
fn with_examples(trial: &TestDir, command: &str) -> RunResult {
    let line = r#"set -e
        cp "$EXAMPLES"/*.sh "$(command -v beach-crash)" .
        as_user=
        if [ "$(id -u)" = 0 ]; then
          chown -R nobody .
          as_user='setpriv --reuid nobody --regid nogroup --clear-groups'
        fi
        PATH=$PWD:$PATH HOME=$PWD TMPDIR=$PWD $as_user sh -c "$0" 2>&1"#;
    let examples = concat!(env!("CARGO_MANIFEST_DIR"), "/examples/crash_tests");
    // `power` starts PostgreSQL once for each of several hundred states.
    let timeout = std::time::Duration::from_secs(1800);
    RunResult::of(trial.shell(line).arg(command).env("EXAMPLES", examples).timeout(timeout))
}

#[test]
fn the_example_scripts_refuse_a_misspelt_setting() {
    for script in [
        "sqlite.sh wall full",
        "sqlite.sh wal ful",
        "redis.sh alway plain",
        "redis.sh no repiar",
        "git.sh al",
        "postgresql.sh fsync repair",
        "postgresql.sh fsync=on plan",
    ] {
        let line = format!(r#"bash "$REPOSITORY"/examples/crash_tests/{script} power"#);
        let output = TestDir::new()
            .shell(&line)
            .env("REPOSITORY", env!("CARGO_MANIFEST_DIR"))
            .output()
            .expect("a shell");
        assert!(
            output.status.code() == Some(2) && output.stderr.starts_with(b"usage: "),
            "{script}: {output:?}"
        );
    }
}

/// A copy of each script acknowledges a key that it never writes. The printed command then runs outside
/// the script. This test needs SQLite, Redis, PostgreSQL and Git, and fails without them.
#[test]
#[ignore = "a long run: tests/evidence.py run examples"]
fn the_example_scripts_print_a_command_that_reproduces_a_lost_write() {
    for (name, settings) in [
        ("sqlite", "wal full"),
        ("redis", "always plain"),
        ("git", "all"),
        ("postgresql", "fsync=on repair"),
    ] {
        let trial = TestDir::new();
        trial.file("edit.sed", r"s/^# The check runs.*/program=$'\\necho never\\n'$program/");
        let test = format!(
            "sed -f edit.sed {name}.sh > lying.sh; bash lying.sh {settings} run --kill-at 1:any:1"
        );
        let report = with_examples(&trial, &test).text().to_owned();
        let report = report.split("The kept states need").next().unwrap_or_default();

        let again = with_examples(&trial, crate::crash::kill::repeat_command(report));
        let text = again.out;
        assert!(again.code == 7 && text.contains("acknowledged but lost: never"), "{report}{text}");
    }
}

/// This test needs SQLite, Redis, PostgreSQL and Git, and fails without them.
#[test]
#[ignore = "a long run: tests/evidence.py run examples"]
fn the_example_scripts_give_the_verdicts_in_the_manual() {
    let verdicts = Verdict::all();
    assert!(!verdicts.is_empty());
    let mut wrong = 0;
    for verdict in &verdicts {
        println!("{} {}: expecting {:?}", verdict.script, verdict.test, verdict.outcome);
        if let Some(report) = verdict.disagreement() {
            println!("the verdict differs, with {report}");
            wrong += 1;
        }
    }
    assert_eq!(wrong, 0, "some verdicts differ from docs/disk-faults.md");
    println!("{} verdicts agree with the manual", verdicts.len());
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn gzip_can_lose_both_copies_unless_it_is_synchronous() {
    if !can_trace() {
        return;
    }
    let check = "[ -e data ] || gzip --test data.gz";
    let trial = |program| TestDir::with_scripts("seq 3000 > data", program, check);
    let causes = trial("gzip data").power_report("", 7).causes();
    assert_eq!(causes, ["ext4 missing_sync data.gz", "posix missing_sync ."]);
    trial("gzip --synchronous data").power_report("", 0).assert_passes();
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_put_passes_and_fails_with_no_sync() {
    if !can_trace() {
        return;
    }
    // Without a setup, the creation of the store is tested too.
    test_store("", PUT, 0).assert_passes();
    let report = test_store(CREATE_STORE, &PUT.replace("beach put", "beach put --no-sync"), 7);
    let cause = report.of_kind("cause")[0];
    assert!(cause["sync"].as_str().is_some_and(|path| path.ends_with(".wal")), "{cause}");
    assert!(cause["complaint"].as_str().is_some_and(|it| it.starts_with("lost \"a\"")), "{cause}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_apply_and_beach_compact_pass() {
    if !can_trace() {
        return;
    }
    let program = r#"
        batch='{"op":"put","key":"c","value":"3"}
        {"op":"del","key":"a"}
        {"op":"commit"}'
        echo "$batch"; echo "$batch" | beach apply --require-commit >&2; echo ok
        beach compact >&2"#;
    test_store(CREATE_STORE, program, 0).assert_passes();
}

/// `beach backup` confirms a backup by printing its path.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_backup_and_beach_restore_pass() {
    if !can_trace() {
        return;
    }
    let check = r#"while read -r store; do
          [ "$(beach --db "$store" scan)" = "$(printf 'a\t1\nb\t2')" ] || exit 1
        done < "$BEACH_PRINTED""#;
    let backup = "beach --db shop backup backups";
    TestDir::with_scripts(CREATE_STORE, backup, check).power_report("", 0).assert_passes();
    let restore = "beach --db restored restore backups >&2; echo restored";
    TestDir::with_scripts(&format!("{CREATE_STORE}; {backup}"), restore, check)
        .power_report("", 0)
        .assert_passes();
}
