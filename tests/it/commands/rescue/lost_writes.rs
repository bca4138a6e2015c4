//! Keys whose last write is lost: `beach repair` lists them, and either keeps or omits their older
//! values.

use std::fs;

use beachdb::{Db, Durability, Options, Strategy, WriteBatch};

use crate::support::{BEACH, TestDir};

/// Creates a store whose newest SSTable, which has the last writes, is corrupt. An older SSTable
/// has earlier values of the keys. The newest value of `kate` is only in the WAL. The directory
/// `sound` has an intact copy of the store.
fn corrupt_with_retained_wals() -> TestDir {
    let beach = TestDir::sand();
    // This strategy does not compact the two SSTables.
    let db = Options::new().strategy(Strategy::SizeTiered).open(beach.db()).expect("open");
    for key in ["ada", "bob", "dan", "eve", "kate", "zoe"] {
        db.put(key, "old").expect("put");
    }
    db.flush().expect("flush");

    let mut batch = WriteBatch::new();
    batch
        .delete("ada")
        .delete("bob")
        .put("dan", "new")
        .put("fay", "new")
        .delete("kate")
        .delete("lea");
    db.write(batch, Durability::Sync).expect("write");
    db.flush().expect("flush");

    db.put("kate", "newest").expect("put");
    db.close().expect("close");

    let copy = beach.path("sound");
    fs::create_dir(&copy).expect("a directory");
    for name in beach.names("") {
        fs::copy(beach.db_path(&name), copy.join(&name)).expect("a copy");
    }

    let newest = beach.names(".sst").pop().expect("a table");
    beach.change(&newest, |bytes| bytes[8..16].fill(b'x'));
    beach
}

/// Like [`corrupt_with_retained_wals`], after the retained WALs have gone.
fn corrupt() -> TestDir {
    let beach = corrupt_with_retained_wals();
    remove_retained_wals(&beach);
    beach
}

fn remove_retained_wals(beach: &TestDir) {
    for name in beach.names(".wal.old") {
        fs::remove_file(beach.db_path(&name)).expect("it is there");
    }
}

/// The text and JSON output list exactly the keys that were in the lost block and have an older
/// value, and the new store has those values. Keys that were written later are not listed. Neither
/// are keys outside the block's range, nor `eve`, which is in the range but was not in the block.
#[test]
fn keys_that_may_be_outdated_are_listed() {
    let beach = corrupt();
    let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new", "--json"]);
    ran.assert_valid("repair");
    let older = ran.of_kind("older");
    let keys: Vec<_> = older.iter().map(|it| it["key"].as_str().expect("a key")).collect();
    assert_eq!((ran.code, keys), (6, vec!["ada", "bob", "dan"]), "{}", ran.out);
    assert_eq!((&older[0]["seqno"], &ran.of_kind("summary")[0]["older"]), (&1.into(), &3.into()));

    let text = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "again"]);
    assert!(text.out.starts_with("older     ada#1: "), "{}", text.out);
    assert!(
        text.out.contains("1 loss\nkeys     3 older: may have been changed or deleted later\n"),
        "{}",
        text.out
    );

    let scan = beach.tool(BEACH, &["--db", "new", "scan"]);
    assert_eq!(scan.out, "ada\told\nbob\told\ndan\told\neve\told\nkate\tnewest\nzoe\told\n");

    let text = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "lean", "--leave-out-older"]);
    assert!(
        text.out
            .contains("3 older: may have been changed or deleted later (left out of the copy)\n"),
        "{}",
        text.out
    );
    assert_eq!(
        beach.tool(BEACH, &["--db", "lean", "scan"]).out,
        "eve\told\nkate\tnewest\nzoe\told\n"
    );
}

/// The retained WAL has everything that the SSTable lost, including deletes.
#[test]
fn lost_writes_are_recovered_from_retained_wals() {
    let beach = corrupt_with_retained_wals();
    assert_eq!(beach.tool(BEACH, &["--db", "sand", "repair"]).code, 0);
    assert_eq!(beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new"]).code, 0);
    let differences = beach.tool(BEACH, &["diff", "sound", "new"]);
    assert_eq!((differences.code, differences.out.as_str()), (0, ""));
}

/// The footer and the manifest are gone, and the first block has a flipped bit. The SSTable's id is
/// derived from the later blocks, and then the checksum locates the bit.
#[test]
fn the_id_of_a_truncated_table_is_not_taken_from_a_corrupt_block() {
    let beach = TestDir::sand();
    let db = Options::new().compression(beachdb::Compression::None).open(beach.db());
    let db = db.expect("open");
    for key in 0..40 {
        db.put(format!("{key:02}"), [b'v'; 1000]).expect("put");
    }
    db.flush().and(db.close()).expect("flush");
    beach.change(&beach.names(".sst")[0], |bytes| {
        bytes[500] ^= 1;
        bytes.truncate(30_000);
    });
    let manifests = beach.names("").into_iter().filter(|name| name.starts_with("MANIFEST"));
    for name in manifests {
        fs::remove_file(beach.db_path(&name)).expect("it is there");
    }
    beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new"]);
    let scan = beach.tool(BEACH, &["--db", "new", "scan"]).out;
    assert!(scan.starts_with("00\t") && scan.lines().count() > 20 && !scan.contains('w'), "{scan}");
}

/// The plan lists two lost keys: one has an older value, and one is known only from a tombstone.
/// Without the SSTable's Bloom filter, the plan lists all known keys
/// in the lost range.
#[test]
fn a_plan_lists_the_lost_keys_that_appear_in_any_file() {
    let beach = TestDir::sand();
    let db = Options::new().strategy(Strategy::SizeTiered).open(beach.db()).expect("open");
    db.put("ada", "old").and(db.delete("bob")).and(db.put("cy", "kept")).expect("writes");
    db.flush().expect("flush");
    db.put("ada", "new").and(db.put("bob", "new")).and(db.put("dan", "new")).expect("writes");
    db.flush().and(db.close()).expect("flush");
    let newest = beach.names(".sst").pop().expect("a table");
    beach.change(&newest, |bytes| bytes[8..16].fill(b'x'));
    remove_retained_wals(&beach);
    let check = beach.tool(BEACH, &["--db", "sand", "check"]);
    assert!(check.err.contains("beach --db sand repair"), "{}", check.err);
    let named = || {
        let ran = beach.tool(BEACH, &["--db", "sand", "repair", "--json"]);
        ran.assert_valid("repair");
        let keys = |kind| ran.of_kind(kind).iter().map(|it| it["key"].to_string()).collect();
        ["older", "missing"].map(keys).map(|keys: String| keys.replace('"', ""))
    };
    assert_eq!(named(), ["ada", "bob"]);
    fs::remove_file(beach.db_path(&newest)).expect("it is there");
    assert_eq!(named(), ["adacy", "bob"]);
}

/// The repair can omit keys that may be outdated. Keys that may have been deleted are then absent,
/// and the new store is intact.
#[test]
fn keys_that_may_be_outdated_can_be_left_out() -> beachdb::Result<()> {
    let beach = corrupt();
    let new = beach.path("new");
    let store = beach.db().display().to_string();
    let repaired = beach.tool(BEACH, &["repair", &store, "-o", "new", "--leave-out-older"]);
    assert_eq!(repaired.out.matches("so it is left out").count(), 3, "{}", repaired.out);
    let scan = beach.tool(BEACH, &["--db", "new", "scan"]);
    assert_eq!(scan.out, "eve\told\nkate\tnewest\nzoe\told\n");
    let check = beach.tool(BEACH, &["--db", "new", "check", "--coverage"]);
    assert_eq!(check.code, 0, "{}", check.out);
    let db = Db::open(&new)?;
    db.put("ada", "again")?;
    assert_eq!(db.get("ada")?.as_deref(), Some(&b"again"[..]));
    Ok(())
}

/// Follows the manual: deletes the lost range, then loads it from an intact copy. The result equals
/// the copy.
#[test]
fn loading_the_lost_range_from_an_intact_copy_restores_it() {
    let beach = corrupt();
    let run = |words: &[&str]| {
        let ran = beach.tool(BEACH, words);
        assert!(matches!(ran.code, 0 | 6), "{words:?}: {}", ran.err);
        ran
    };
    run(&["--db", "sand", "repair", "-o", "new"]);
    let lost = run(&["--db", "sound", "scan", "--from", "ada", "--to", "leb"]);
    fs::write(beach.path("lost.tsv"), lost.out).expect("a file");
    run(&["--db", "new", "del", "--from", "ada", "--to", "leb"]);
    run(&["--db", "new", "load", "lost.tsv"]);
    let diff = run(&["diff", "new", "sound"]);
    assert_eq!((diff.code, diff.out.as_str()), (0, ""));
}

/// An SSTable is missing or completely unreadable. The manifest records its range deletes, so none
/// of the deleted keys reappears.
#[test]
fn a_deleted_range_stays_deleted_without_its_table() {
    for is_missing in [true, false] {
        let beach = TestDir::sand();
        let db = Options::new().strategy(Strategy::SizeTiered).open(beach.db()).expect("open");
        for n in 0..100 {
            db.put(format!("key{n:02}"), "sand").expect("put");
        }
        db.flush().expect("flush");
        db.delete_range("key10".."key90").expect("delete");
        db.flush().expect("flush");
        db.close().expect("close");

        remove_retained_wals(&beach);
        let newest = beach.names(".sst").pop().expect("a table");
        if is_missing {
            fs::remove_file(beach.db_path(&newest)).expect("gone");
        } else {
            beach.change(&newest, |bytes| bytes.fill(7));
        }

        let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new", "--json"]);
        ran.assert_valid("repair");
        assert_eq!((ran.code, ran.of_kind("older").len()), (6, 0), "{}", ran.out);

        let count = beach.tool(BEACH, &["--db", "new", "scan", "--count"]);
        assert_eq!(count.out.trim(), "20", "{}", ran.out);
        assert_eq!(beach.tool(BEACH, &["--db", "new", "check"]).code, 0);
    }
}
