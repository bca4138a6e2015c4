//! The terminal view of a WAL, the default view in a pipe, and the ways to name the store.

use crate::support::process::Command;
use crate::support::{BEACH, TestDir, WAL};

/// Runs each command line of `beach` on a new store.
fn store_after(lines: &[&str]) -> TestDir {
    let beach = TestDir::sand();
    for line in lines {
        let words: Vec<&str> = ["--db", "sand"].into_iter().chain(line.split(' ')).collect();
        assert_eq!(beach.tool(BEACH, &words).code, 0, "{line}");
    }
    beach
}

/// Returns the terminal view, with one space between words.
fn pretty(beach: &TestDir, words: &[&str]) -> String {
    let ran = beach.tool(WAL, &[&["--pretty"][..], words].concat());
    ran.out.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn a_pipe_gets_the_physical_view() {
    let beach = TestDir::busy();
    let out = |words: &[&str]| beach.tool(WAL, words).out;
    let physical = out(&["--physical", "sand"]);
    assert_eq!(out(&["sand"]), physical);
    assert_eq!(out(&["--ops", "sand"]), physical);
}

/// The keyspace's name is flushed, so the view has to read it from the store.
#[test]
fn a_row_shows_the_keyspace_by_name_the_ttl_and_the_end_of_a_range() {
    let beach = store_after(&[
        "put --in users bob 1",
        "flush",
        "put --in users --ttl 600s ada 2",
        "del --from a --to c",
    ]);
    let view = pretty(&beach, &["sand"]);
    for part in ["op keyspace key value TTL", "put users ada 2 ", "del range default a up to c"] {
        assert!(view.contains(part), "{part} is not in {view}");
    }
}

#[test]
fn a_bracket_joins_a_batch_and_empty_columns_are_left_out() {
    let beach = TestDir::busy();
    let view = pretty(&beach, &["sand"]);
    assert!(view.contains("seqno time UTC op key value") && !view.contains("TTL"), "{view}");
    assert_eq!(view.chars().filter(|it| !it.is_ascii()).collect::<String>(), "┌│└─");
    assert!(view.ends_with("4 operations in 2 batches, no corruption."), "{view}");
    let wal = format!("sand/{}", beach.names(".wal")[0]);
    assert!(pretty(&beach, &["--key", "tide", &wal]).contains("Showing 2 of 4 operations"));
}

#[test]
fn corruption_appears_between_the_rows_around_it() {
    let beach = TestDir::wal_of(9);
    beach.change(&beach.names(".wal")[0], |bytes| {
        let at = bytes.windows(8).position(|it| it == b"key00004").expect("the key");
        bytes[at] ^= 0x11;
    });
    assert_eq!(beach.tool(WAL, &["--pretty", "sand"]).code, 3);
    let view = pretty(&beach, &["sand"]);
    let (before, after) = view.split_once("Corruption BW004 at offset 0x").expect("the finding");
    assert!(before.contains("key00003") && after.contains("key00005"), "{view}");
    assert!(view.ends_with("1 corrupt region, 1 missing operation."), "{view}");
}

#[test]
fn long_keys_and_values_are_shortened_to_the_width_with_one_hint() {
    let beach = store_after(&[&format!("put {} {}", "k".repeat(200), "v".repeat(200))]);
    for width in [40, 80, 120] {
        let mut command = Command::new(WAL);
        command.env("COLUMNS", width.to_string()).current_dir(beach.root());
        let ran = command.args(["--pretty", "sand"]).output().expect("it runs");
        let out = String::from_utf8_lossy(&ran.stdout);
        assert_eq!(out.lines().map(|line| line.chars().count()).max(), Some(width), "{out}");
        assert_eq!(String::from_utf8_lossy(&ran.stderr).matches("--ops").count(), 1);
    }
}

#[test]
fn a_flushed_store_says_that_its_live_wals_are_empty_and_names_old() {
    let beach = store_after(&["put tide low", "flush"]);
    let ran = beach.tool(WAL, &["--pretty", "sand"]);
    assert!(ran.out.contains("The live WALs have no operations"), "{}", ran.out);
    assert!(ran.err.contains("--old"), "{}", ran.err);
    assert!(pretty(&beach, &["--old", "sand"]).contains("put tide low"));
}

#[test]
fn the_db_option_and_the_environment_variable_name_the_store() {
    let beach = TestDir::wal_of(2);
    let expected = beach.tool(WAL, &["sand"]).out;
    assert_eq!(beach.tool(WAL, &["--db", "sand"]).out, expected);
    let run = |variable: &str, words: &[&str]| {
        let mut command = Command::new(WAL);
        command.env("BEACH_DB", variable).current_dir(beach.root()).args(words).assert()
    };
    run("sand", &[]).success().stdout(expected.clone());
    run("absent", &["sand"]).success().stdout(expected);
    run("", &[]).code(2);
}
