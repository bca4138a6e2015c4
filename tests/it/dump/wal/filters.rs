//! Filtering the records of a WAL dump, and explaining a single byte with `at`.

use crate::support::{TestDir, WAL};

/// Returns the relative path of the store's WAL, to be passed to the tool.
fn wal(beach: &TestDir) -> String {
    format!("sand/{}", beach.names(".wal").remove(0))
}

/// A byte of a batch is overwritten, and the dump is filtered. Every filter shows the corruption
/// and the requested records, and nothing else.
#[test]
fn a_filter_hides_records_and_never_corruption() {
    let beach = TestDir::wal_of(200);
    let wal = wal(&beach);
    let all = beach.tool(WAL, &["--json", &wal]);
    let at = all.of_kind("frame")[60]["offset"].as_u64().expect("an offset");
    beach.change(&beach.names(".wal")[0], |bytes| bytes[at as usize + 30] ^= 0x11);

    let late = beach.tool(WAL, &["--json", "--ops", "--from-seq", "150", &wal]);
    assert_eq!(late.code, 3);
    late.assert_valid("wal");
    let seqnos: Vec<u64> =
        late.of_kind("op").iter().map(|op| op["seqno"].as_u64().expect("a number")).collect();
    assert_eq!(seqnos, (150..=200).collect::<Vec<_>>());
    assert_eq!(late.of_kind("hole").len(), 1);
    let summary = late.of_kind("summary").remove(0);
    assert_eq!((&summary["shown"], &summary["batches"]), (&51.into(), &199.into()));

    let keyed =
        beach.tool(WAL, &["--json", "--ops", "--enc", "hex", "--key", "6b65793030313030", &wal]);
    assert_eq!(keyed.code, 3);
    keyed.assert_valid("wal");
    let ops = keyed.of_kind("op");
    assert_eq!((ops.len(), &ops[0]["key"], &ops[0]["seqno"]), (1, &"key00100".into(), &101.into()));
    assert_eq!((keyed.of_kind("frame").len(), keyed.of_kind("hole").len()), (1, 1));

    let nothing = beach.tool(WAL, &["--key", "absent", &wal]);
    assert_eq!(nothing.code, 3);
    assert!(!nothing.out.contains(" batch ok"), "{}", nothing.out);
    assert!(nothing.out.contains("CORRUPT BW004"), "{}", nothing.out);
    assert_eq!(beach.tool(WAL, &["--enc", "hex", "--key", "xyz", &wal]).code, 2);
}

/// With `--key`, the other operations of a matching batch are not listed.
#[test]
fn a_key_filter_lists_only_the_matching_operations_of_a_batch() {
    let beach = TestDir::busy();
    let ran = beach.tool(WAL, &["--ops", "--key", "tide", "sand"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    let ops: Vec<&str> = ran.out.lines().filter(|line| line.starts_with("    ")).collect();
    assert_eq!(ops.len(), 2, "{}", ran.out);
    assert!(ops.iter().all(|line| line.starts_with("    \"tide\"#")), "{ops:?}");
}

/// The first record of the oldest WAL is lost. Its sequence number is derived from the manifest.
#[test]
fn a_lost_first_record_is_identified_from_the_manifest() {
    let beach = TestDir::wal_of(9);
    beach.change(&beach.names(".wal")[0], |bytes| bytes[0xa0 + 30] ^= 0x11);
    let ran = beach.tool(WAL, &["--json", "sand"]);
    let hole = ran.of_kind("hole").remove(0);
    assert_eq!((&hole["seqno_before"], &hole["ops_missing"]), (&0.into(), &1.into()), "{hole}");
    assert_eq!(beach.tool(WAL, &["--json", &wal(&beach)]).of_kind("hole"), [hole]);

    std::fs::rename(beach.root().join(wal(&beach)), beach.path("alone")).expect("a move");
    let alone = beach.tool(WAL, &["--json", "alone"]);
    let hole = alone.of_kind("hole").remove(0);
    assert_eq!((&hole["seqno_before"], &hole["seqno_after"]), (&().into(), &2.into()), "{hole}");
}

/// Checks the output and the exit status for a byte of a key, a byte past the end, and a corrupt
/// byte.
#[test]
fn a_byte_is_explained() {
    let beach = TestDir::wal_of(9);
    let wal = wal(&beach);
    let key = beach.tool(WAL, &["at", &wal, "0xc8"]);
    assert_eq!(key.code, 0, "{}", key.err);
    assert_eq!(
        key.out,
        format!(
            "{wal}@0xc8: batch frame at 0xa0: key of #1 = \"key00000\" (field, 8 bytes from 0xc7)\n"
        )
    );
    let json = beach.tool(WAL, &["at", &wal, "200", "--json"]);
    json.assert_valid("at");
    assert_eq!(json.of_kind("region")[0]["name"], "key of #1");

    let behind = beach.tool(WAL, &["at", &wal, "99999999", "--json"]);
    assert_eq!(behind.code, 1);
    behind.assert_valid("at");
    assert!(behind.err.contains("bytes"), "{}", behind.err);

    beach.change(&beach.names(".wal")[0], |bytes| bytes[0xc8] ^= 0x11);
    let corrupt = beach.tool(WAL, &["at", &wal, "0xc8"]);
    assert_eq!(corrupt.code, 3);
    assert!(corrupt.out.contains("unexplained"), "{}", corrupt.out);
    assert_eq!(beach.tool(WAL, &["at", &wal, "here"]).code, 2);
    assert_eq!(beach.tool(WAL, &["at", "sand/CURRENT", "0"]).code, 5);
}

/// The JSON of a complete dump matches the schema.
#[test]
fn a_dump_is_as_documented() {
    let beach = TestDir::busy();
    let ran = beach.tool(WAL, &["--json", "--ops", "sand"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    ran.assert_valid("wal");
    assert!(ran.of_kind("op").len() >= 4);
}
