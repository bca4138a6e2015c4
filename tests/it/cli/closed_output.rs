//! Every command of the five programs, with an output that is a closed pipe or a full disk.

use std::fs::{self, File};
use std::process::Stdio;

use super::help;
use crate::support::TestDir;
use crate::support::process::Command;

/// Each line has the status with a closed pipe, the status with a full disk, and a command line.
/// The lines run in order. The store `bad` has a corrupt SSTable.
const QUICK: &str = "\
0 5 beach put --json pear 80
0 5 beach get apple
1 5 beach get apple absent
0 5 beach del --json pear
0 5 beach scan
0 5 beach keys *
1 5 beach exists --json absent
0 5 beach ttl apple
0 5 beach expire --json apple 1h
0 5 beach incr visits
0 5 beach rename --json visits calls
0 5 beach keyspaces
0 5 beach load --json rows.tsv
0 5 beach dump
141 5 beach apply --ack --batch 1 ops.ndjson
0 5 beach changes --follow
0 5 beach stats
0 5 beach lsm
0 5 beach du
0 5 beach find apple
141 5 beach diff shop other
0 5 beach explain
1 5 beach explain get absent
0 5 beach wal --follow
3 5 beach sst bad
0 5 beach manifest
0 5 beach backup --json backups
0 5 beach restore --json backups -o restored
0 5 beach checkpoint --json copy
141 5 beach rewind calls --to-seq 1
0 5 beach check
3 5 beach check bad
6 5 beach repair bad -o repaired
0 5 beach config
141 5 beach serve --listen 127.0.0.1:0
0 5 beach user users.txt reader
0 5 beach cert --json
141 5 beach tour
141 5 beach bench fillseq --num 10
0 5 beach help
0 5 beach man
0 5 beach completions bash
0 5 beach-walDump shop
0 5 beach-walDump at other/000001.wal 0
0 5 beach-walDump salvage other/000001.wal -o saved.wal
0 5 beach-sstDump shop
3 5 beach-sstDump --pretty bad
3 5 beach-sstDump --json --entries bad
3 5 beach-sstDump --pretty --entries bad
3 5 beach-sstDump bad/000004.sst
0 5 beach-sstDump at shop/000004.sst 0
1 5 beach-sstDump get shop/000004.sst absent
3 5 beach-sstDump histogram bad
3 5 beach-sstDump doctor bad
0 5 beach-manifest shop
0 5 beach-manifest lsm
0 5 beach-manifest file 4
1 5 beach-manifest diff 1 3
0 5 beach-manifest summarize
0 5 beach-manifest check
0 5 beach-manifest at shop/MANIFEST-000002 0
0 5 beach-manifest html
1 5 beach-crash list --json
5 5 beach-crash replay absent.json
5 5 beach-crash minimize absent.json
141 5 beach-crash mutants --list
0 5 beach flush --json
0 5 beach compact";

const SLOW: &str = "\
141 5 beach play --no-browser --http 127.0.0.1:0
141 5 beach cluster demo --no-browser --http 127.0.0.1:0
141 5 beach-crash run --dir run --cycles 1
141 5 beach-crash bank --dir bank --cycles 1
141 5 beach-crash server --dir server --cycles 1
141 5 beach-crash cluster --dir cluster --duration 1
141 5 beach-crash power --length 1 --cycles 0
141 5 beach-crash faults --duration 1
141 5 beach-crash variants --cycles 1
141 5 beach-crash mixed --cycles 1
141 5 beach-crash damage --cycles 1
141 5 beach-crash repair --cycles 1
141 5 beach-crash crowd --cycles 1";

/// A line is split at its spaces, so the shell commands have tabs.
const TRACED: &str = "\
141 5 beach-crash disk-full --dir full --setup beach\tput\tb\t1 --check beach\tget\tb -- beach flush
141 5 beach-crash fsync-fails --dir fsync --setup beach\tput\tb\t1 --check beach\tget\tb -- beach flush";

fn closed_pipe() -> Stdio {
    std::io::pipe().expect("a pipe").1.into()
}

fn full_disk() -> Stdio {
    File::options().write(true).open("/dev/full").expect("the device").into()
}

fn command(place: &TestDir, line: &str) -> Command {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).current_dir(place.path("")).env("BEACH_DB", "shop");
    command
}

fn stores() -> TestDir {
    let place = TestDir::new();
    let rows: String = (0..5000).map(|number| format!("key{number:05}\tvalue\n")).collect();
    fs::write(place.path("rows.tsv"), rows).expect("written");
    fs::write(place.path("ops.ndjson"), r#"{"op":"del","key":"a"}"#).expect("written");
    for line in [
        "beach put apple 120",
        "beach flush",
        "beach --db other put pear 80",
        "beach --db bad load rows.tsv",
        "beach --db bad flush --old-logs 0",
    ] {
        command(&place, line).assert().success();
    }

    let table = place.path("bad/000004.sst");
    let mut bytes = fs::read(&table).expect("an SSTable");
    bytes[20..60].fill(0);
    fs::write(table, bytes).expect("written");
    place
}

/// Runs the lines of a table with both outputs. Returns the directory of the runs with a closed pipe.
fn check(table: &str) -> TestDir {
    let outputs: [fn() -> Stdio; 2] = [closed_pipe, full_disk];
    let places = [stores(), stores()];
    let mut wrong = Vec::new();
    for line in table.lines() {
        let columns: Vec<_> = line.splitn(3, ' ').collect();
        for ((output, place), expected) in outputs.iter().zip(&places).zip(&columns) {
            let ran = command(place, columns[2]).stdout(output()).output().expect("it runs");
            let errors = String::from_utf8_lossy(&ran.stderr);
            if ran.status.code() != expected.parse().ok() || errors.contains("broken pipe") {
                wrong.push(format!("{line}: {}, not {expected}: {errors}", ran.status));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let [piped, _] = places;
    piped
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn status_0_means_that_the_work_was_done() {
    let place = check(QUICK);
    for store in ["restored", "copy", "repaired"] {
        command(&place, &format!("beach --db {store} get key04999")).assert().stdout("value\n");
    }
    assert!(place.path("saved.wal").exists());
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn crash_tests_and_demos_stop_with_141() {
    use crate::support::skips::{Need, has};

    check(SLOW);
    if has(Need::Strace, "strace -f -o /dev/null true") {
        check(TRACED);
    }
}

#[test]
fn the_tables_have_every_command() {
    let tables = [QUICK, SLOW, TRACED, ""].join("\n").replace('\n', " ");
    for program in ["beach", "beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"] {
        let help = help::output(&[program, "--help"], "80");
        for name in help::listed_commands(&help).into_iter().filter(|name| *name != "help") {
            assert!(tables.contains(&format!(" {program} {name} ")), "{program} {name}");
        }
    }
}

#[test]
fn a_script_stops_with_141_even_in_a_listing() {
    let place = stores();
    for script in ["incr n\nput finished yes\n", "scan\nput finished yes\n"] {
        command(&place, "beach").write_stdin(script).stdout(closed_pipe()).assert().code(141);
        command(&place, "beach exists finished").assert().code(1);
    }
}
