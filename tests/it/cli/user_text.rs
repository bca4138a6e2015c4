//! Keys, values and names are printed as inert text: they can neither control a terminal nor run as
//! spreadsheet formulas.

use super::terminal;
use crate::support::process::Command;
use crate::support::skips::{Need, probe};
use crate::support::{BEACH, RunResult, TestDir};

/// Sets the window title, clears the screen with an 8-bit control, and reverses the writing direction.
const CONTROLS: &str = "x\u{1b}]0;title\u{7}\u{9b}2J\u{202e}y";

#[track_caller]
fn assert_harmless(text: &str, words: &[&str]) {
    let is_harmful = |c: char| matches!(c, '\u{1b}' | '\u{7}' | '\u{9b}' | '\u{202e}');
    assert!(!text.is_empty() && !text.contains(is_harmful), "{words:?}: {text:?}");
}

#[test]
fn no_output_has_raw_control_characters() {
    if !terminal::is_available() {
        return;
    }

    let place = TestDir::new();
    let dir = place.path(CONTROLS);
    let (dir, json) = (dir.to_str().expect("text"), serde_json::json!([CONTROLS]).to_string());
    let check = |program: &str, words: &[&str]| {
        let mut command = Command::new(program);
        command.args(words).env("NO_COLOR", "1").env("BEACH_DB", dir);
        assert_harmless(&terminal::run(command).1, words);
    };

    check(BEACH, &["get", "k"]);
    check(BEACH, &["put", CONTROLS, &json]);
    check(BEACH, &["--json", "--in", "a\u{202e}b", "put", "k", CONTROLS]);
    check(BEACH, &["--json", "flush"]);
    check(BEACH, &["--json", "put", "again", CONTROLS]);

    std::fs::write(format!("{dir}/{CONTROLS}.sst"), "stray").expect("a file");
    let sheet = place.file("sheet.csv", format!("a,{CONTROLS}\n1,2\n"));
    let dump = place.file("dump.tsv", format!("#beach-dump version={CONTROLS}\n"));
    let (backups, copy) = (format!("{dir}-backups"), format!("{dir}-copy"));

    for words in [
        &["get", CONTROLS][..],
        &["get", CONTROLS, "--decode", "json"],
        &["scan", "--decode", "json"],
        &["scan", "--json"],
        &["find", CONTROLS, "--values"],
        &["explain", "get", CONTROLS],
        &["dump"],
        &["dump", "--format", "csv"],
        &["dump", "--format", "tsv"],
        &["changes"],
        &["keyspaces"],
        &["check"],
        &["lsm"],
        &["du", "--by-prefix", "y"],
        &["repair"],
        &["backup", &backups],
        &["checkpoint", &copy],
        &["diff", dir, &backups],
        &["load", "--key", "id", sheet.to_str().expect("text")],
        &["load", dump.to_str().expect("text")],
        &["load", CONTROLS],
        &["put", "k", "v", "--ttl", CONTROLS],
        &[CONTROLS],
    ] {
        check(BEACH, words);
    }

    check(env!("CARGO_BIN_EXE_beach-walDump"), &["--ops", dir]);
    check(env!("CARGO_BIN_EXE_beach-sstDump"), &["--entries", dir]);
    check(env!("CARGO_BIN_EXE_beach-manifest"), &[dir]);
}

#[test]
fn raw_output_stays_exact() {
    let place = TestDir::with(&[(CONTROLS, CONTROLS)]);
    place.run(["get", "--raw", CONTROLS]).expect(0).prints(CONTROLS);
    place.run(["scan", "-0", "--keys-only"]).expect(0).prints(format!("{CONTROLS}\0"));
    assert!(place.run(["dump", "--format", "csv"]).expect(0).text().contains(CONTROLS));
}

#[test]
fn a_dump_escapes_formulas_unless_it_is_told_not_to() {
    let place = TestDir::with(&[("=key", "-5"), ("phone", "+49 30 1234"), ("quoted", "'=1")]);
    let plain = place.run(["-q", "dump", "--format", "csv", "--escapes=no"]).expect(0);
    assert!(plain.text().contains("\n=key,-5,") && plain.text().contains(",'=1,"));
    let escaped = place.run(["-q", "dump", "--format", "csv"]).expect(0).quietly();
    for cells in ["\n'=key,-5,", ",'+49 30 1234,", ",''=1,"] {
        assert!(escaped.text().contains(cells), "{}", escaped.text());
    }
    for (dump, load) in [(plain, &["load", "-", "--escapes=no"][..]), (escaped, &["load", "-"])] {
        let copy = TestDir::new();
        copy.feed(load, dump.bytes).expect(0);
        copy.run(["scan"]).expect(0).prints(place.run(["scan"]).bytes);
    }
}

/// The messages of parallel jobs that share a log file must not mix within a line.
#[test]
fn an_error_message_is_one_write() {
    if !probe(Need::Strace, Command::new("strace").args(["-o", "/dev/null", "true"])) {
        return;
    }
    let place = TestDir::new();
    for words in [&["get", "k"][..], &["put", "k"], &["nonsense"]] {
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=write,writev", "-o"]).arg(place.path("trace"));
        command.args([BEACH, "--db"]).arg(place.db()).args(words);
        RunResult::from(command.output().expect("the tracer runs")).stderr_has("error: ");
        let trace = std::fs::read_to_string(place.path("trace")).expect("a trace");
        assert_eq!(trace.matches("(2, ").count(), 1, "{trace}");
    }
}
