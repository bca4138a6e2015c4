//! `beach repair`: the content of the repaired store after each kind of corruption.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Options, WriteBatch};
use serde_json::Value;

use crate::stores::history::{DIR, tiny};

use crate::support::{BEACH, MANIFEST, RunResult, SST, TestDir, WAL};

type Content = BTreeMap<Vec<u8>, Vec<u8>>;

fn content(db: &Db) -> Content {
    db.range::<&[u8], _>(..)
        .map(|entry| entry.expect("an entry"))
        .map(|(k, v)| (k.to_vec(), v.to_vec()))
        .collect()
}

fn content_of(beach: &TestDir, name: &str) -> Content {
    let db = Options::new().open(beach.root().join(name)).expect("it opens");
    let found = content(&db);
    db.close().expect("it closes");
    found
}

/// The store's content, read from a copy, so that the store itself stays unchanged.
fn content_now(beach: &TestDir) -> Content {
    let copy = beach.path("copy");
    fs::create_dir(&copy).expect("a directory");
    for name in beach.names("") {
        fs::copy(beach.db_path(&name), copy.join(&name)).expect("a copy");
    }
    let found = content_of(beach, "copy");
    fs::remove_dir_all(copy).expect("gone");
    found
}

/// Plans and runs a repair, and checks the new store. The corrupt store must stay unchanged.
fn run_repair(beach: &TestDir) -> (RunResult, Content) {
    let bytes = |beach: &TestDir| -> Vec<(String, Vec<u8>)> {
        let names = beach.names("").into_iter();
        names.map(|name| (name.clone(), fs::read(beach.db_path(&name)).expect("a file"))).collect()
    };
    let before = bytes(beach);

    let plan = beach.tool(BEACH, &["--db", "sand", "repair", "--json"]);
    plan.assert_valid("repair");
    let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new", "--json"]);
    ran.assert_valid("repair");
    assert_eq!(plan.code, ran.code, "{}", ran.err);
    for kind in ["step", "loss", "finding"] {
        assert_eq!(plan.of_kind(kind), ran.of_kind(kind));
    }
    assert!(bytes(beach) == before, "the damaged store was changed");

    for tool in [WAL, SST, MANIFEST] {
        let dump = beach.tool(tool, &["-q", "new"]);
        assert_eq!((dump.code, dump.err.as_str()), (0, ""), "{}", dump.out);
    }
    let check = beach.tool(BEACH, &["--db", "new", "check", "--coverage"]);
    assert_eq!(check.code, 0, "{}", check.out);
    let found = content_of(beach, "new");

    let again = beach.tool(BEACH, &["--db", "new", "repair"]);
    assert_eq!(again.code, 0, "{}", again.out);
    assert!(again.out.contains("nothing to do"), "{}", again.out);

    fs::remove_dir_all(beach.path("new")).expect("gone");
    (ran, found)
}

/// Whether `key` is in the range of any reported loss.
fn may_be_lost(losses: &[Value], key: &[u8]) -> bool {
    losses.iter().any(|loss| {
        let bound = |name: &str| loss[name].as_str().map(str::as_bytes);
        let after = bound("first").is_none_or(|first| first <= key);
        bound("last").is_some_and(|last| after && key <= last)
    })
}

/// A script that continues with the copy must find one, even if the store was intact.
#[test]
fn an_intact_store_needs_no_repair_but_gets_its_copy() {
    let beach = TestDir::busy();
    let ran = beach.tool(BEACH, &["--db", "sand", "repair"]);
    assert_eq!((ran.code, &*ran.out), (0, "sand is not corrupt; there is nothing to do.\n"));

    let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new"]);
    assert_eq!((ran.code, &*ran.out), (0, "sand is not corrupt; new is a copy of it.\n"));
    let scan = |dir| beach.tool(BEACH, &["--db", dir, "scan"]).out;
    assert!(!scan("sand").is_empty() && scan("new") == scan("sand"));
    assert_eq!(beach.tool(BEACH, &["--db", "absent", "repair"]).code, 5);
}

/// If the corruption of CURRENT or a manifest can be corrected, nothing is lost. If manifests or
/// edits are gone, the remaining files give the same content, and no deleted key reappears. The
/// report then warns that another missing file would go unnoticed.
#[test]
fn without_current_or_manifest_the_content_is_the_same() {
    type Corruption = (fn(&TestDir), bool);
    let corruptions: [Corruption; 5] = [
        (|beach| fs::remove_file(beach.db_path("CURRENT")).expect("gone"), true),
        (|beach| beach.change("CURRENT", |bytes| bytes[12] ^= 4), true),
        (
            |beach| {
                let name = beach.names("MANIFEST-").pop().expect("a manifest");
                beach.change(&name, |bytes| {
                    let middle = bytes.len() / 2;
                    bytes[middle] ^= 4;
                });
            },
            true,
        ),
        (remove_manifests, false),
        (
            |beach| {
                let name = beach.names("MANIFEST-").pop().expect("a manifest");
                beach.change(&name, |bytes| {
                    let middle = bytes.len() / 2;
                    bytes[middle..middle + 90].fill(0x55);
                });
            },
            false,
        ),
    ];

    for (index, (corruption, is_proven)) in corruptions.into_iter().enumerate() {
        let beach = TestDir::busy();
        let before = content_now(&beach);
        assert!(before.len() > 60 && !before.contains_key(&b"key005"[..]));

        corruption(&beach);
        let (ran, after) = run_repair(&beach);
        assert!(!ran.of_kind("finding").is_empty());
        assert!(after == before, "{index}: {}", ran.out);
        assert_eq!(ran.code, if is_proven { 0 } else { 6 }, "{index}: {}", ran.out);
        assert_eq!(certain_losses(&ran), 0, "{index}: {}", ran.out);
    }
}

fn remove_manifests(beach: &TestDir) {
    for name in beach.names("MANIFEST-") {
        fs::remove_file(beach.db_path(&name)).expect("gone");
    }
}

/// Returns the number of reported losses that are certain.
fn certain_losses(ran: &RunResult) -> usize {
    ran.of_kind("loss").iter().filter(|loss| loss["certain"] == true).count()
}

/// Copies a store from the simulated disk to real files, in the state that a kill would leave.
fn copy_after_kill(vfs: &SimVfs) -> TestDir {
    let left = TestDir::sand();
    fs::create_dir(left.db()).expect("a directory");
    for (path, bytes) in vfs.kill().dump() {
        let name = path.file_name().expect("a name").to_str().expect("text");
        fs::write(left.db_path(name), bytes).expect("a copy");
    }
    left
}

/// Makes each edit of a manifest unreadable in turn, including the first one after a rollover. Only
/// a readable edit can remove an SSTable, so all keys survive.
#[test]
fn an_edit_that_cannot_be_read_costs_nothing() {
    let beach = TestDir::sand();
    let db = Options::new().manifest_size(1500).open(beach.db()).expect("open");
    for n in 0..100 {
        db.put(format!("key{n:03}"), format!("{n}")).expect("put");
        if n % 10 == 9 {
            db.flush().expect("flush");
        }
    }
    db.close().expect("close");

    let before = content_now(&beach);
    assert_eq!(before.len(), 100);

    let name = beach.names("MANIFEST-").pop().expect("a manifest");
    let dump = beach.tool(MANIFEST, &["--json", &format!("sand/{name}")]);
    let edits = dump.of_kind("edit");
    assert!(
        edits.len() > 1 && beach.names("MANIFEST-").len() > 1,
        "no rollover, or nothing after it"
    );

    for edit in edits {
        let offset = edit["offset"].as_u64().expect("an offset") as usize;
        let sound = fs::read(beach.db_path(&name)).expect("the manifest");
        beach.change(&name, |bytes| bytes[offset + 24..offset + 34].fill(0x55));
        let (ran, after) = run_repair(&beach);
        fs::write(beach.db_path(&name), sound).expect("the manifest");
        assert!(after == before, "edit at {offset}: {} keys; {}", after.len(), ran.out);
        assert_eq!((ran.code, certain_losses(&ran)), (6, 0), "edit at {offset}: {}", ran.out);
    }
}

/// The process is killed during an ingest that later writes have overtaken. Without a manifest,
/// repair must not treat the ingest's SSTables as committed, or the WAL's content as superseded.
#[test]
fn an_ingest_that_was_not_committed_hides_no_wal() {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db =
        tiny(vfs.clone(), &runtime).memtable_size(1 << 20).table_size(600).open(DIR).expect("open");
    for n in 0..500 {
        db.write(single_put(&format!("key{n:03}")), Durability::Buffered).expect("write");
    }
    db.sync().expect("sync");
    let mut ingest = db.ingest_writer().expect("an ingest");
    for n in 0..1000 {
        ingest.put(format!("guest{n:04}"), "not committed").expect("put");
    }
    db.put("tide", "high").expect("put");
    let left = copy_after_kill(&vfs);
    drop(ingest);
    assert!(left.names(".sst.tmp").len() > 1);
    remove_manifests(&left);
    let (ran, after) = run_repair(&left);
    assert_eq!((after.len(), certain_losses(&ran)), (501, 0), "{}", ran.out);
    assert!(after.keys().all(|key| !key.starts_with(b"guest")));
}

fn single_put(key: &str) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(key, "1");
    batch
}

/// An iterator pins the SSTable with a value, but not the SSTable with its tombstone. A compaction
/// removes both from the tree. The value must not reappear, although no tombstone is left.
#[test]
fn a_deleted_value_pinned_by_an_iterator_does_not_reappear() {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db = tiny(vfs.clone(), &runtime).open(DIR).expect("open");
    db.put("low", "1").expect("put");
    db.flush().expect("flush");
    let iter = db.iter();
    db.delete("low").expect("delete");
    db.flush().expect("flush");
    db.compact::<&str, _>(..).expect("compact");
    assert_eq!(db.tables().len(), 0);
    let left = copy_after_kill(&vfs);
    assert_eq!(left.names(".sst.old").len(), 1, "{:?}", left.names(""));
    assert_eq!(iter.count(), 1);
    remove_manifests(&left);
    let (ran, after) = run_repair(&left);
    assert!(after.is_empty(), "{}", ran.out);
}

/// A WAL is shorter than the manifest records. The content of the missing end is unknown, and must
/// not be reported as empty. The loss is also unknown if CURRENT, the manifests, and an SSTable or
/// a WAL are gone.
#[test]
fn a_loss_of_unknown_extent_is_reported() {
    let beach = TestDir::wal_of(9);
    let wal = beach.names(".wal").remove(0);
    beach.change(&wal, |bytes| bytes.truncate(600));
    let (ran, after) = run_repair(&beach);
    assert_eq!(ran.code, 6, "{}", ran.out);
    assert!(!after.is_empty() && after.len() < 9);
    let losses = ran.of_kind("loss");
    assert!(losses.iter().any(|loss| loss["offset"] == 600), "{losses:?}");
    for gone in [".sst", ".wal"] {
        let beach = TestDir::busy();
        fs::remove_file(beach.db_path("CURRENT")).expect("gone");
        fs::remove_file(beach.db_path(&beach.names(gone)[0])).expect("gone");
        remove_manifests(&beach);
        let (ran, _) = run_repair(&beach);
        assert_eq!((ran.code, certain_losses(&ran)), (6, 0), "{}", ran.out);
    }
}

/// One flipped bit in a WAL record is corrected. With two, that record is lost and reported, and
/// later records survive.
#[test]
fn a_corrupt_wal_loses_only_the_corrupt_record() {
    let beach = TestDir::wal_of(300);
    let mut expected = content_now(&beach);
    let name = beach.names(".wal").remove(0);
    let dump = beach.tool(WAL, &["--json", &format!("sand/{name}")]);
    let frame = dump.of_kind("frame").into_iter().find(|frame| frame["seqno"] == 151);
    let offset = frame.expect("a frame")["offset"].as_u64().expect("an offset") as usize;
    beach.change(&name, |bytes| bytes[offset + 40] ^= 1);
    let mended = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "mended"]);
    assert!(mended.code == 0 && mended.out.contains("\nFindings\nBW002"), "{}", mended.out);
    assert_eq!(beach.tool(BEACH, &["--db", "mended", "scan", "--count"]).out, "300\n");
    beach.change(&name, |bytes| bytes[offset + 41] ^= 1);
    let (ran, after) = run_repair(&beach);
    assert_eq!(ran.code, 6);
    let losses = ran.of_kind("loss");
    assert_eq!(losses.len(), 1);
    assert_eq!(
        (&losses[0]["seqno_before"], &losses[0]["seqno_after"], &losses[0]["ops"]),
        (&150.into(), &152.into(), &1.into())
    );
    assert_eq!(losses[0]["offset"], offset);
    expected.remove(&b"key00150"[..]);
    assert!(after == expected);
}

/// A flipped bit in any part of an SSTable loses nothing, because the checksum identifies the
/// original content.
#[test]
fn a_flipped_bit_of_a_table_costs_nothing() {
    let beach = TestDir::wal_of(500);
    Db::open(beach.db()).expect("open").flush().expect("flush");
    let before = content_now(&beach);
    let name = beach.names(".sst").remove(0);
    let size = fs::metadata(beach.db_path(&name)).expect("the table").len() as usize;
    for at in (3..size).step_by(size / 7) {
        beach.change(&name, |bytes| bytes[at] ^= 0x10);
        let (ran, after) = run_repair(&beach);
        beach.change(&name, |bytes| bytes[at] ^= 0x10);
        assert_eq!((ran.code, ran.of_kind("loss").len()), (0, 0), "at {at}: {}", ran.out);
        let step = &ran.of_kind("step")[0];
        assert_eq!(step["action"], "copy");
        assert!(step["why"].as_str().expect("why").starts_with("corrected"), "{step}");
        assert!(after == before, "at {at}");
    }
}

/// One block of an SSTable is corrupt. The keys in other blocks survive with their latest values,
/// and all missing keys are within the reported range.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_corrupt_table_costs_its_bad_block() {
    let beach = TestDir::wal_of(3000);
    let db = beachdb::Options::new().old_logs_size(0).open(beach.db()).expect("open");
    db.flush().and(db.close()).expect("flush");
    let before = content_now(&beach);
    let name = beach.names(".sst").remove(0);
    let dump = beach.tool(SST, &["--json", &format!("sand/{name}")]);
    let blocks = dump.of_kind("block");

    for index in [0, blocks.len() / 2, blocks.len() - 1] {
        let at = blocks[index]["offset"].as_u64().expect("an offset") as usize + 20;
        beach.change(&name, |bytes| bytes[at] ^= 0x11);
        let (ran, after) = run_repair(&beach);
        beach.change(&name, |bytes| bytes[at] ^= 0x11);

        assert_eq!(ran.code, 6);
        let losses = ran.of_kind("loss");
        assert_eq!(losses.len(), 1);
        assert_eq!(losses[0]["last"], blocks[index]["last"]);

        let entries = blocks[index]["entries"].as_u64().expect("a count") as usize;
        assert_eq!(after.len(), before.len() - entries);
        assert!(after.iter().all(|(key, value)| before.get(key) == Some(value)));
        assert!(before.keys().all(|key| after.contains_key(key) || may_be_lost(&losses, key)));
    }

    // The Bloom filter, the properties and the footer can be rebuilt from the data or the manifest.
    for part in ["filter", "properties"] {
        let at = dump.of_kind(part)[0]["offset"].as_u64().expect("an offset") as usize + 9;
        beach.change(&name, |bytes| bytes[at] ^= 0x11);
        let (ran, after) = run_repair(&beach);
        beach.change(&name, |bytes| bytes[at] ^= 0x11);
        // A Bloom filter is rebuilt from the keys, and verified against the stored checksum.
        let action = if part == "filter" { "copy" } else { "rewrite" };
        assert_eq!((ran.code, ran.of_kind("step")[0]["action"].as_str()), (0, Some(action)));
        assert!(after == before, "{part}");
    }

    let at = dump.of_kind("header")[0]["footer_offset"].as_u64().expect("an offset") as usize;
    beach.change(&name, |bytes| bytes[at..].fill(0));
    let (ran, after) = run_repair(&beach);
    assert_eq!(ran.code, 0, "{}", ran.out);
    assert!(after == before);
}

/// An SSTable is missing, or replaced by one from another store. All other keys are unchanged, and
/// all missing keys are within the reported range. An unreadable index loses nothing, because it is
/// rebuilt from the blocks.
#[test]
fn a_lost_table_costs_its_keys() {
    /// A way to corrupt an SSTable, and the expected number of losses.
    type Corruption = (fn(&TestDir, &str), usize);
    let corruptions: [Corruption; 3] = [
        (|beach, name| fs::remove_file(beach.db_path(name)).expect("gone"), 1),
        (
            |beach, name| {
                let other = TestDir::busy();
                let foreign = fs::read(other.db_path(&other.names(".sst")[0])).expect("a table");
                fs::write(beach.db_path(name), foreign).expect("a table");
            },
            1,
        ),
        (
            |beach, name| {
                let dump = beach.tool(SST, &["--json", &format!("sand/{name}")]);
                let at =
                    dump.of_kind("index")[0]["offset"].as_u64().expect("an offset") as usize + 9;
                beach.change(name, |bytes| bytes[at] ^= 0x11);
            },
            0,
        ),
    ];

    for (corruption, due) in corruptions {
        let beach = TestDir::busy();
        let before = content_now(&beach);
        let lsm = beach.tool(BEACH, &["--db", "sand", "lsm", "--json"]);
        let table = lsm.of_kind("table").pop().expect("a table");
        let name = format!("{:06}.sst", table["number"].as_u64().expect("a number"));

        corruption(&beach, &name);
        let (ran, after) = run_repair(&beach);
        assert_eq!(ran.code, if due > 0 { 6 } else { 0 });
        let losses = ran.of_kind("loss");
        assert_eq!(losses.len(), due, "{losses:?}");

        for (key, value) in &before {
            assert!(after.get(key) == Some(value) || may_be_lost(&losses, key), "{losses:?}");
        }
        assert!(after.keys().all(|key| before.contains_key(key) || may_be_lost(&losses, key)));
    }
}

/// The store has a corrupt block, a corrupt WAL record, and neither CURRENT nor a manifest. Every
/// key is either correct or covered by a reported loss.
#[test]
fn several_kinds_of_corruption_are_repaired_together() {
    let beach = TestDir::busy();
    let before = content_now(&beach);
    let table = beach.names(".sst").remove(0);
    beach.change(&table, |bytes| bytes[30] ^= 0x11);
    let wal = beach.names(".wal").pop().expect("a log");
    let dump = beach.tool(WAL, &["--json", &format!("sand/{wal}")]);
    let batches: Vec<Value> =
        dump.of_kind("frame").into_iter().filter(|frame| frame["kind"] == "batch").collect();
    let last = batches.last().expect("a batch")["offset"].as_u64().expect("an offset") as usize;
    beach.change(&wal, |bytes| bytes[last + 30] ^= 0x11);
    fs::remove_file(beach.db_path("CURRENT")).expect("gone");
    remove_manifests(&beach);
    let (ran, after) = run_repair(&beach);
    assert_eq!(ran.code, 6);
    let mut losses = ran.of_kind("loss");
    losses.retain(|loss| loss["certain"] == true);
    assert_eq!(losses.len(), 2, "{losses:?}");
    assert_eq!(after.get(&b"tide"[..]), Some(&b"high".to_vec()));
    for (key, value) in before.iter().filter(|(key, _)| key.as_slice() != b"tide") {
        assert!(after.get(key) == Some(value) || may_be_lost(&losses, key), "{losses:?}");
    }
}

/// The output directory must be empty or absent.
#[test]
fn a_repair_replaces_nothing() {
    let beach = TestDir::busy();
    beach.change("CURRENT", |bytes| bytes[12] ^= 4);
    for target in ["sand", "."] {
        let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", target]);
        assert_eq!(ran.code, 2, "{}", ran.err);
    }
    let dry = beach.tool(BEACH, &["--db", "sand", "repair", "--dry-run", "-o", "new"]);
    assert_eq!(dry.code, 0, "{}", dry.err);
    assert!(dry.out.contains("This is a plan"), "{}", dry.out);
    assert!(!beach.path("new").exists());
}

/// Runs puts, deletes, flushes and compactions in small steps, and stops between two steps. Jobs
/// are then unfinished, obsolete files still exist, and SSTables have moved. After the manifests
/// are deleted, the SSTables' properties and the WALs alone must give exactly the original content.
/// Deleted keys and older values are still in SSTables, and must not reappear.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_tree_is_rebuilt_from_its_tables() {
    let (mut merged, mut levels) = (0, 0);
    for seed in 1..=16u64 {
        let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
        let mut random = SplitMix64::new(seed);
        let db = tiny(vfs.clone(), &runtime).table_size(600).open(DIR).expect("open");
        let mut model = Content::new();

        for step in 0..1500 + 100 * seed {
            let key = format!("key{:04}", random.below(400)).into_bytes();
            let mut batch = WriteBatch::new();
            if random.below(3) == 0 {
                model.remove(&key);
                batch.delete(&key);
            } else {
                let size = random.below(60) as usize;
                let value = format!("{step} {}", "x".repeat(size)).into_bytes();
                batch.put(&key, &value);
                model.insert(key, value);
            }
            db.write(batch, Durability::Buffered).expect("write");

            for _ in 0..random.below(12) {
                runtime.step_one(random.below(8) as usize);
            }
        }

        let left = copy_after_kill(&vfs);
        remove_manifests(&left);
        let (ran, found) = run_repair(&left);
        assert!(found == model, "seed {seed}: {}", ran.out);
        assert_eq!(certain_losses(&ran), 0, "seed {seed}: {}", ran.out);

        let summary = ran.of_kind("summary").remove(0);
        merged += summary["merged"].as_u64().expect("a count");
        let steps = ran.of_kind("step");
        levels +=
            steps.iter().filter_map(|step| step["level"].as_u64()).collect::<BTreeSet<_>>().len();
    }

    assert!(merged > 16 && levels > 2 * 16, "{merged} merged, {levels} levels");
}

/// A power loss can keep the unsynced records of one WAL, and lose those of the WAL before it.
#[test]
fn a_gap_that_a_power_loss_explains_needs_no_repair() -> beachdb::Result<()> {
    let vfs = SimVfs::new();
    let db = tiny(vfs.clone(), &InlineRuntime::new(1)).memtable_size(4000).open(DIR)?;
    db.put("tide", "low")?;

    let first_wal = format!("{DIR}/000001.wal");
    let synced = vfs.read_file(&first_wal)?;
    for number in 0..300 {
        let key = format!("key{number:03}");
        db.write(single_put(&key), Durability::Buffered)?;
        if !vfs.read_file(&first_wal)?.windows(key.len()).any(|it| it == key.as_bytes()) {
            break;
        }
    }
    let left = copy_after_kill(&vfs);
    left.change("000001.wal", |bytes| {
        bytes.fill(0);
        bytes[..synced.len()].copy_from_slice(&synced);
    });

    let checked = left.tool(BEACH, &["--db", "sand", "check"]);
    assert!(checked.out.contains("recovery ignores this WAL"), "{}{}", checked.out, checked.err);
    let repaired = left.tool(BEACH, &["--db", "sand", "repair"]);
    assert_eq!((checked.code, repaired.code), (0, 0), "{}", repaired.out);
    Ok(())
}
