//! The terminal view of `beach-manifest`, and `--db`.

use std::fs;

use super::{on_disk, store_with_history};
use crate::support::process::Command;
use crate::support::{MANIFEST, RunResult, TestDir};

/// Runs the terminal view, checks that it fits the width, and returns its status and its text.
fn view(beach: &TestDir, width: usize, words: &[&str]) -> RunResult {
    let mut command = beach.command(MANIFEST);
    let ran =
        RunResult::of_text(command.env("COLUMNS", width.to_string()).arg("--pretty").args(words));
    assert!(ran.out.lines().all(|line| line.chars().count() <= width), "{}", ran.out);
    ran
}

/// Returns the numbers of the edits that have a row.
fn edit_numbers(text: &str) -> Vec<usize> {
    let rows = text.lines().filter(|line| line.starts_with(' '));
    rows.filter_map(|line| line.split_whitespace().next()?.parse().ok()).collect()
}

#[test]
fn the_terminal_view_has_one_row_per_edit_and_then_the_tree() {
    let beach = on_disk(&store_with_history(6, 1 << 20));
    let count = beach.tool(MANIFEST, &["--json", "sand"]).of_kind("edit").len();
    for width in [80, 120] {
        let RunResult { code, out: text, .. } = view(&beach, width, &["sand"]);
        assert_eq!((code, edit_numbers(&text)), (0, (1..=count).collect()), "{text}");
        assert!(text.contains("time (UTC)") && text.contains("flush       L"), "{text}");
        assert!(text.contains(&format!("Tree after edit {count}: ")), "{text}");
    }
    let text = view(&beach, 80, &["--at", "3", "sand"]).out;
    assert_eq!(edit_numbers(&text), [1, 2, 3], "{text}");
    assert!(text.contains("Tree after edit 3: "), "{text}");
}

/// The names of the compaction's two inputs do not fit into their column, but their count does.
#[test]
fn the_hint_does_not_call_counted_files_shortened() {
    let beach = TestDir::sand();
    for line in ["put a 1", "flush", "put b 1", "flush", "compact"] {
        let words: Vec<_> = line.split(' ').chain(["--db", "sand"]).collect();
        assert_eq!(beach.tool("beach", &words).code, 0);
    }
    let mut command = Command::new(MANIFEST);
    command.current_dir(beach.root()).env("COLUMNS", "80").args(["--pretty", "sand"]);
    let hint = String::from_utf8(command.output().expect("it runs").stderr).expect("text");
    assert_eq!(hint, "some files are only counted; --physical names every file\n");
}

#[test]
fn the_terminal_view_shows_corruption_in_place() {
    let beach = on_disk(&store_with_history(3, 1 << 20));
    let path = beach.db().join(&beach.names("MANIFEST")[0]);
    let mut bytes = fs::read(&path).expect("the manifest");
    bytes[0xb8..0xc0].fill(0x55);
    fs::write(&path, bytes).expect("the manifest");
    let RunResult { code, out: text, .. } = view(&beach, 80, &["sand"]);
    assert_eq!(code, 3, "{text}");
    let problem = text.find("\ncorruption B").expect("the corruption");
    assert!(text[..problem].contains("create") && text[problem..].contains("flush"), "{text}");
    assert!(text.contains("corrupt place"), "{text}");
}

#[test]
fn the_terminal_view_names_the_column_families_of_rocksdb() {
    let store = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/families");
    let RunResult { code, out: text, .. } = view(&TestDir::sand(), 80, &[store]);
    assert_eq!(code, 0, "{text}");
    assert!(text.contains("   13  reverse           flush         L0 000022\n"), "{text}");
    assert!(text.contains("Column family reverse after edit 19: 1 SSTable, 4.0 KiB"), "{text}");
}

#[test]
fn the_db_option_replaces_the_path_before_and_after_a_subcommand() {
    let beach = on_disk(&store_with_history(2, 1 << 20));
    for (with_path, with_option) in [
        (&["sand"][..], &["--db", "sand"][..]),
        (&["lsm", "sand"][..], &["lsm", "--db", "sand"][..]),
        (&["check", "sand"][..], &["--db", "sand", "check"][..]),
    ] {
        let (expected, found) =
            (beach.tool(MANIFEST, with_path), beach.tool(MANIFEST, with_option));
        assert_eq!((found.code, found.out), (0, expected.out), "{}", found.err);
    }
    assert_eq!(beach.tool(MANIFEST, &["lsm", "sand", "--db", "sand"]).code, 2);
    assert_eq!(beach.tool(MANIFEST, &["--pretty", "lsm", "sand"]).code, 2);
}
