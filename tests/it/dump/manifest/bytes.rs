//! `--hex` and `at` on a manifest that is corrupt or of another kind, and with other options. The test
//! of the explanations covers intact manifests.

use std::path::Path;

use crate::support::{MANIFEST, TestDir};

const NAME: &str = "MANIFEST-000002";
const PATH: &str = "db/MANIFEST-000002";

fn flushed() -> TestDir {
    let dir = TestDir::with(&[("tide", "low")]);
    dir.run(["flush"]).expect(0);
    dir
}

/// Both commands also work as commands of `beach`, and a store stands for its current manifest.
#[test]
fn a_byte_of_an_edit_is_explained() {
    let dir = flushed();
    let hex = dir.tool(MANIFEST, &["--hex", PATH]).expect(0);
    assert!(hex.out.contains(r#"smallest key of added SSTable: "tide"#), "{}", hex.out);
    dir.tool(MANIFEST, &["--hex", "db"]).expect(0).prints(&hex.out);
    dir.tool("beach", &["--db", "db", "manifest", "--hex"]).expect(0).prints(&hex.out);

    let line = "edit frame at 0x40: reason = 1 (create) (field, 1 byte from 0x62)";
    let line = format!("{PATH}@0x62: {line}\n");
    dir.tool(MANIFEST, &["at", PATH, "0x62"]).expect(0).prints(&line);
    dir.tool("beach", &["--db", "db", "manifest", "at", PATH, "98"]).expect(0).prints(&line);
    dir.tool(MANIFEST, &["at", PATH, "99999"]).expect(1).stderr_has("has only");
}

/// The first edit is overwritten. Its bytes are still shown, and the later edits keep their names.
#[test]
fn a_corrupt_edit_is_unverified_and_gives_status_3() {
    let dir = flushed();
    dir.change(NAME, |bytes| bytes[0x60..0x64].copy_from_slice(b"oops"));

    let hex = dir.tool(MANIFEST, &["--hex", PATH]).expect(3).stderr_has("payload checksum");
    for text in ["unverified bytes", "oops", "reason: 2 (flush)"] {
        assert!(hex.out.contains(text), "{text} is not in {}", hex.out);
    }
    let json = dir.tool(MANIFEST, &["--hex", "--json", PATH]).expect(3);
    json.assert_valid("hex");
    assert!(!json.of_kind("finding").is_empty());
    let at = dir.tool(MANIFEST, &["at", PATH, "0x62"]).expect(3);
    assert!(at.out.contains("unexplained"), "{}", at.out);
}

#[test]
fn other_files_and_selections_are_refused() {
    let dir = flushed();
    let rocksdb = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/rocksdb/base");
    let current = std::fs::read_to_string(rocksdb.join("CURRENT")).expect("the name");
    std::fs::copy(rocksdb.join(current.trim()), dir.path("other")).expect("a copy");

    for (line, status, message) in [
        ("--hex other", 5, "--hex works only on BeachDB's own files"),
        ("at other 0", 5, "explaining a byte works only on BeachDB's own files"),
        ("--hex db/000003.wal", 5, "run: beach-walDump"),
        ("at db/000004.sst 0", 5, "run: beach-sstDump"),
        ("--hex --key tide db", 2, "--hex"),
        ("--hex --last 1 db", 2, "--hex"),
        ("--hex lsm db", 2, "--hex"),
        ("at db/MANIFEST-000002 here", 2, "not an offset"),
    ] {
        let words: Vec<_> = line.split(' ').collect();
        dir.tool(MANIFEST, &words).expect(status).stderr_has(message).prints("");
    }
}
