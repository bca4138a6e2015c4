//! Command lines that people type from habit, and the alternative spellings of options.

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare};

/// Runs `beach` without `--db`, in the directory that contains the store `db`.
fn run(place: &TestDir, line: &str) -> RunResult {
    RunResult::of(bare().current_dir(place.root()).args(line.split(' ')))
}

fn fruit() -> TestDir {
    TestDir::with(&[("apple", "1"), ("apricot", "2"), ("pear", "3")])
}

#[test]
fn a_new_spelling_prints_the_same_as_the_old_one() {
    let place = fruit();
    place.run(["put", "ada", "1", "--keyspace", "users", "--ttl", "1h30m"]).expect(0);
    for (new, old) in [
        ("export db", "--db db dump"),
        ("--db db get ada --keyspace users", "--db db get ada --in users"),
        ("--db db get ada --cf users", "--db db get ada --in users"),
        ("--db db ls ap", "--db db scan --prefix ap"),
        ("--db db keys *r*", "--db db scan --keys-only --match *r*"),
        ("--db db keys", "--db db scan --keys-only"),
        ("--db db scan --to-key b", "--db db scan --to b"),
        ("--db db find --prefix=ap", "--db db find --prefix ap"),
        ("--db db find --match=*r*", "--db db find --match *r*"),
        ("--db db rewind pear --to-time 1h", "--db db rewind pear --to 1h"),
        ("changes db --after now", "--db db changes --since now"),
    ] {
        run(&place, new).expect(0).prints(run(&place, old).expect(0).bytes);
    }
    for line in ["verify db", "info db", "stats db --watch 0.01 --limit 1"] {
        run(&place, line).expect(0);
    }
}

#[test]
fn import_reads_standard_input_without_a_dash() {
    let place = TestDir::new();
    place.feed(&["import"], "tide\tlow\n").expect(0);
    place.run(["get", "tide"]).expect(0).prints("low\n");
}

#[test]
fn a_store_argument_overrides_the_variable_and_conflicts_with_the_option() {
    let place = fruit();
    let mut command = bare();
    command.env("BEACH_DB", place.path("absent")).arg("check").arg(place.db());
    RunResult::of(&mut command).expect(0);
    run(&place, "--db other check db").expect(2).stderr_has("give only one");
}

#[test]
fn every_destination_can_be_given_with_o() {
    let place = fruit();
    for line in ["--db db checkpoint -o copy", "--db copy backup -o all", "restore all -o new"] {
        run(&place, line).expect(0);
    }
    run(&place, "--db new get pear").expect(0).prints("3\n");
    run(&place, "--db db backup").expect(2);
}

#[test]
fn a_benchmark_does_not_write_to_the_store_in_the_environment() {
    let place = TestDir::new();
    let mut command = bare();
    command.env("BEACH_DB", place.db()).env("TMPDIR", place.root());
    RunResult::of(command.args(["bench", "fillrandom", "--num", "100"])).expect(0);
    assert!(!place.db().exists());
}

#[test]
fn a_tip_names_the_right_command_and_never_a_destructive_one() {
    let place = TestDir::new();
    run(&place, "get --prefix a").expect(2).stderr_has("beach scan --prefix");
    run(&place, "watch").expect(2).stderr_has("changes --follow");
    run(&place, "version").expect(2).stderr_has("beach --version");
    run(&place, "scna").expect(2).stderr_has("'scan'");
    for line in ["move a b", "dell a", "select a", "rmdir a", "cluster move 2"] {
        let error = run(&place, line).expect(2).err;
        let names = ["'del'", "'delete'", "'remove'", "'rm'", "'set'"];
        assert!(names.iter().all(|name| !error.contains(name)), "{error}");
    }
}

#[test]
fn beach_runs_the_dump_programs() {
    let place = fruit();
    place.run(["flush"]).expect(0);
    place.run(["put", "tide", "low"]).expect(0);
    for (line, program, words) in [
        ("wal db", "beach-walDump", "db"),
        ("--db db --json wal --ops", "beach-walDump", "--json --ops db"),
        ("--db absent sst --entries -- db", "beach-sstDump", "--entries db"),
        ("--enc hex sst get db 70656172", "beach-sstDump", "get db 70656172 --enc hex"),
        ("manifest lsm --db db", "beach-manifest", "lsm db"),
    ] {
        let mut command = Command::new(program);
        command.current_dir(place.root()).args(words.split(' '));
        run(&place, line).expect(0).prints(RunResult::of(&mut command).expect(0).bytes);
    }
    run(&place, "wal absent").expect(5);
    run(&place, "wal --no-such db").expect(2);
}

/// `--check-config` binds no port.
#[cfg(all(feature = "server", unix))]
#[test]
fn serve_accepts_bare_ports_and_warns_of_too_little_memory() {
    let place = TestDir::new();
    let ran = run(&place, "serve db --port 8301 --http 8302 --check-config").expect(0).quietly();
    for line in ["\nlisten 8301\n", "\nhttp 8302\n", "\ndb db\n"] {
        assert!(ran.text().contains(line), "{}", ran.text());
    }
    run(&place, "serve db --memory 1K --check-config").expect(0).stderr_has("is only 1.0 KiB");
}

#[test]
fn an_unknown_decoder_is_never_taken_for_another_argument() {
    let place = TestDir::with(&[("order:1", "open")]);
    for decoder in ["order.proto", "application/json", "proto", "."] {
        place.run(["scan", "--decode", decoder]).expect(2).stderr_has("chromium");
    }
    place.run(["scan", "--decode"]).expect(2).stderr_has("chromium");
}

#[test]
fn a_wrong_guess_gets_the_right_tip() {
    let place = TestDir::with(&[("a", "1")]);
    for (line, tip) in [
        ("get --hex 61", "--enc hex"),
        ("DBSIZE", "scan --count"),
        ("scan --keys", "--keys-only"),
        ("batchput a 1", "beach apply"),
        ("put shop a 1", "--db DIR"),
        ("./Shop", "--db ./Shop"),
        ("config memtable 4K", "memtable=VALUE"),
    ] {
        place.run(line.split(' ')).expect(2).stderr_has(tip);
    }
    place.run(["keys", "*"]).expect(0).prints("a\n").quietly();
    place.run(["keys", "*", "--keys-only"]).expect(0).quietly();
}

#[test]
fn config_says_what_it_saved_and_accepts_what_it_prints() {
    let place = TestDir::with(&[("a", "1")]);
    place.run(["config", "table-size=64"]).expect(0).stderr_has("saved table-size = 64 B");
    place.run(["config", "memtable=1.5 MiB"]).expect(0).stderr_has("saved memtable = 1.5 MiB");
    place.run(["config", "--old-logs", "1G"]).expect(0).stderr_has("config old-logs=SIZE");
}
