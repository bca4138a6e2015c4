//! Corruption as a script sees it: the exit status is 3, the error names the file and offset, and
//! no wrong data is printed.

use std::path::PathBuf;

use crate::support::{RunResult, TestDir, operation};

/// Creates a store with one SSTable of many blocks, and returns it with the SSTable's path.
fn with_table() -> (TestDir, PathBuf) {
    add_table(TestDir::new())
}

fn add_table(place: TestDir) -> (TestDir, PathBuf) {
    // Incompressible values, so that the table has enough blocks.
    let value = |n: u32| {
        (0..20)
            .map(|i| format!("{:08x}", (20 * n + i).wrapping_mul(2_654_435_761) ^ 0x5bd1_e995))
            .collect::<String>()
    };
    let lines: String = (0..2000).map(|n| operation(&format!("k{n:04}"), &value(n))).collect();
    place.feed(&["apply", "--batch", "0"], lines).expect(0);
    place.run(["flush"]).expect(0);
    let table = place
        .file_states()
        .into_keys()
        .rfind(|path| path.extension().is_some_and(|it| it == "sst"));
    (place, table.expect("a table"))
}

fn flip(path: &PathBuf, at: usize) {
    let mut bytes = std::fs::read(path).expect("the file");
    bytes[at] ^= 4;
    std::fs::write(path, bytes).expect("the file");
}

/// Flips one bit in a data block. A scan stops there and reports the location, and its output up to
/// that point is correct. A get of a key in that block fails, and keys in other blocks can be read.
#[test]
fn a_flipped_bit_in_a_table_fails_only_reads_of_that_block() {
    let (place, table) = with_table();
    let whole = place.run(["scan"]).expect(0);
    let size = std::fs::metadata(&table).expect("the table").len() as usize;
    flip(&table, size / 2);
    let name = format!("{}@0x", table.file_name().expect("a name").display());

    let broken = place.run(["scan"]).expect(3).stderr_has(&name).stderr_has("/db check\n");
    assert!(whole.bytes.starts_with(&broken.bytes) && broken.bytes.len() < whole.bytes.len());
    let lines = broken.text().lines().count();
    assert!(lines > 100 && lines < 1900, "{lines}");

    // An iterator may read one pair ahead, so the block begins here or with the next key.
    let victim = format!("k{:04}", lines + 1);
    place.run(["get", &victim]).expect(3).prints("").stderr_has(&name);
    place.run(["get", "k0000", &victim]).expect(3).prints("").stderr_has(&name);

    let value = |key: &str| {
        let line = whole.text().lines().find(|line| line.starts_with(key)).expect("a line");
        line.split_once('\t').expect("a pair").1.to_owned() + "\n"
    };
    for key in ["k0000", "k1999"] {
        place.run(["get", key]).expect(0).prints(value(key));
    }

    place.run(["dump"]).expect(3).stderr_has(&name);
    // A dump that stops at corruption has no end line, so it is not mistaken for a complete one.
    let cut = place.run(["dump"]);
    TestDir::new().feed(&["load", "-"], &cut.bytes).expect(3);

    // The summary marks the JSON output as truncated.
    let json = place.run(["scan", "--json"]).expect(3);
    assert!(json.text().ends_with("\"complete\":false}\n"), "{}", json.text());

    // A reverse scan also prints the keys up to the corrupt block.
    let reverse = place.run(["scan", "--reverse", "--keys-only"]).expect(3);
    assert!(reverse.text().starts_with("k1999\nk1998\n"));
    assert!(reverse.text().lines().count() + lines < 2000);
}

/// Flips one bit in each part of a WAL that holds acknowledged records. Both readers and writers
/// fail, and leave the store unchanged.
#[test]
fn a_flipped_bit_in_a_wal_fails_every_command_and_changes_nothing() {
    let pristine = TestDir::with(&[("a", "1")]);
    for key in ["b", "c", "d"] {
        pristine.run(["put", key, "value of it"]).expect(0);
    }

    let files = pristine.file_states();
    let wal = files.keys().find(|path| path.extension().is_some_and(|it| it == "wal"));
    let wal = wal.expect("a log");
    let bytes = &files[wal].0;
    let place_of = |text: &[u8]| bytes.windows(text.len()).position(|it| it == text);
    let first = place_of(b"value of it").expect("the record");

    for at in [20, first - 20, first, first + 90] {
        flip(wal, at);
        let before = pristine.file_states();
        let name = format!("{}@0x", wal.file_name().expect("a name").display());

        for words in [&["get", "a"][..], &["scan"], &["put", "e", "v"], &["flush"]] {
            pristine.run(words).expect(3).prints("").stderr_has(&name).stderr_has("/db check\n");
        }

        let content = |files: &std::collections::BTreeMap<PathBuf, (Vec<u8>, i64, i64)>| {
            let ours = files.iter().filter(|(path, _)| !path.ends_with("LOCK"));
            ours.map(|(path, (bytes, ..))| (path.clone(), bytes.clone())).collect::<Vec<_>>()
        };
        assert_eq!(content(&pristine.file_states()), content(&before));
        flip(wal, at);
    }

    pristine.run(["scan", "--count"]).expect(0).prints("4\n");
}

/// Deletes the WAL, the SSTable, the manifest or `CURRENT`. The error names the missing file.
#[test]
fn a_missing_file_is_reported_by_name() {
    for extension in [".wal", ".sst", "MANIFEST", "CURRENT"] {
        let (place, _) = with_table();
        let lost = place
            .file_states()
            .into_keys()
            .rfind(|path| path.display().to_string().contains(extension));
        let lost = lost.expect("such a file");
        std::fs::remove_file(&lost).expect("it is there");
        let name = lost.file_name().expect("a name").to_str().expect("a plain name").to_owned();
        for words in [&["get", "k0001"][..], &["put", "k", "v"]] {
            place.run(words).expect(3).stderr_has(&name).stderr_has("missing");
        }
    }
}

/// Runs `beach` with the terminal view at 80 columns.
fn pretty(place: &TestDir, words: &[&str]) -> RunResult {
    RunResult::of(place.beach().env("COLUMNS", "80").args(words).arg("--pretty"))
}

/// The count in the summary equals the number of lines that a pipe gets, one for each key.
#[test]
fn repair_on_a_terminal_summarizes_before_it_lists_keys() {
    // Only these tombstones will know the lost keys.
    let place = TestDir::new();
    place.run(["config", "old-logs=0", "strategy=tiered"]).expect(0);
    place.run(["del".to_owned()].into_iter().chain((0..99).map(|n| format!("k{n:04}")))).expect(0);
    place.run(["flush"]).expect(0);

    let (place, table) = add_table(place);
    let mut bytes = std::fs::read(&table).expect("the table");
    bytes[100..108].fill(0xff);
    std::fs::write(&table, bytes).expect("the table");
    let piped = place.run(["repair"]).expect(6);
    let count = piped.text().lines().filter(|line| line.starts_with("missing ")).count();
    let shown = pretty(&place, &["repair"]).expect(6);
    let text = shown.text();
    let summary = format!("\nkeys     {count} missing");
    let parts = [summary.as_str(), "\nnext  ", "\nMissing keys\n  k0000  k0001"];
    let offsets = parts.map(|part| text.find(part).unwrap_or_else(|| panic!("{part}: {text}")));
    assert!(offsets.is_sorted(), "{text}");
    let mut wrapped = text.lines().filter(|line| !line.contains(" repair -o "));
    assert!(wrapped.all(|line| line.chars().count() <= 80), "{text}");
}

#[test]
fn find_on_a_terminal_has_headings_and_fits_the_width() {
    let (place, _) = with_table();
    place.run(["del", "k0007"]).expect(0);
    for words in [&["find", "k0007"][..], &["find", "--prefix", "--values", "k000"]] {
        let shown = pretty(&place, words).expect(0);
        let text = shown.text();
        let headings = text.lines().next().expect("the headings");
        assert!(headings.contains("seqno  value") && headings.ends_with("place"), "{text}");
        assert!(text.contains("(deleted)") && text.contains(".sst@0x0\n"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}
