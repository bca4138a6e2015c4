//! Tests torn tails that an ordinary crash explains. They are dropped and reported, never prevent
//! opening, and stay in the file until they no longer matter.

use super::*;
use crate::support::by_tier;

/// Creates a store that was killed with three buffered records after the last sync. Returns the
/// disk, the WAL's path, and the offsets of the three records followed by the end of the third.
fn buffered_store(seed: u64) -> (SimVfs, PathBuf, Vec<usize>) {
    let vfs = SimVfs::new();
    let db = options(&vfs, seed).open(DIR).expect("a store");
    db.put("synced", "1").expect("put");
    let wal = vfs.dump().into_keys().find(|path| is_wal(path)).expect("a log");
    let end = || {
        let bytes = vfs.read_file(&wal).expect("a log");
        bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)
    };
    let mut begins = Vec::new();
    for n in 0..3 {
        begins.push(end());
        let mut batch = WriteBatch::new();
        batch.put(format!("buffered{n}"), vec![b'a' + n; 100]).put(format!("with{n}"), "x");
        db.write(batch, Durability::Buffered).expect("a batch");
    }
    begins.push(end());
    (vfs.kill(), wal, begins)
}

/// Returns how many buffered batches survived, and asserts that they are complete and form a
/// prefix.
fn batches_left(db: &Db) -> usize {
    let content = content_of(db);
    let count = (0..3).take_while(|n| content.contains_key(&b"buffered"[..].with(*n))).count();
    assert_eq!(content.len(), 1 + 2 * count, "{content:?}");
    count
}

trait With {
    fn with(&self, n: usize) -> Vec<u8>;
}

impl With for [u8] {
    fn with(&self, n: usize) -> Vec<u8> {
        [self, n.to_string().as_bytes()].concat()
    }
}

/// Overwrites the unsynced end of the WAL from each byte on, with zeros and with garbage. All
/// earlier records survive, and the rest is reported with its offset. A read-only open reports the
/// same without changing anything. The torn bytes stay in the file until a flush has written all
/// earlier records to an SSTable.
#[test]
fn a_torn_tail_is_dropped_and_reported() {
    let (killed, wal, begins) = buffered_store(51);
    let mut by_count = [0; 3];
    for cut in (begins[0]..begins[3]).step_by(by_tier(23, 3)) {
        for fill in [0x00, 0x77] {
            let image = killed.crash(&CrashPlan::KEEP_ALL);
            image.corrupt(&wal, |bytes| bytes[cut..begins[3]].fill(fill)).expect("a log");
            let before = image.read_file(&wal).expect("a log");
            let expected = begins.iter().filter(|&&begin| begin <= cut).count() - 1;

            let hash = image.image_hash();
            let reader = options(&image, 7).open_read_only(DIR).expect("a reader");
            assert_eq!(image.image_hash(), hash);

            let db = options(&image, 7).open(DIR).expect("open");
            assert_eq!(batches_left(&db), expected, "cut at {cut:#x}");
            assert_eq!(batches_left(&reader), expected);
            by_count[expected] += 1;

            assert!(!db.recovery().clean);
            for recovery in [db.recovery(), reader.recovery()] {
                match recovery.dropped.as_slice() {
                    [] => assert!(fill == 0 && begins.contains(&cut), "{cut:#x} was not reported"),
                    [tail] => {
                        assert_eq!(tail.path, wal);
                        assert!(
                            tail.offset as usize <= cut
                                && tail.bytes > 0
                                && !tail.reason.is_empty()
                        );
                    }
                    more => panic!("{more:?}"),
                }
            }

            assert_eq!(image.read_file(&wal).expect("still there"), before);
            db.put("later", "1").expect("put");
            assert_eq!(image.read_file(&wal).expect("still there"), before);

            db.flush().expect("flush");
            assert!(image.read_file(&wal).is_err(), "the flushed log is gone");
            db.close().expect("close");
            assert!(options(&image, 8).open(DIR).expect("open").recovery().clean);
        }
    }

    assert!(by_count.iter().all(|&count| count > by_tier(2, 20)), "{by_count:?}");
}

/// Of three unsynced records, the first or second never reached the disk, but later ones did.
/// Replay stops at the hole.
#[test]
fn records_after_a_hole_are_not_replayed() {
    let (killed, wal, begins) = buffered_store(52);
    for hole in 0..2 {
        let image = killed.crash(&CrashPlan::KEEP_ALL);
        let (from, to) = (begins[hole], begins[hole + 1]);
        image.corrupt(&wal, |bytes| bytes[from..to].fill(0)).expect("a log");
        let db = options(&image, 7).open(DIR).expect("open");
        assert_eq!(batches_left(&db), hole);
        let dropped = &db.recovery().dropped;
        assert!(dropped[0].reason.contains("out of order"), "{dropped:?}");
        assert_eq!((dropped.len(), dropped[0].offset as usize), (1, from));
        let again = options(&image.kill(), 8).open(DIR).expect("open");
        assert_eq!(batches_left(&again), hole, "and stays so");
    }
}

/// The manifest ends with half an edit that no WAL's promise covers. The edit is dropped and
/// reported. The store creates a new manifest instead of appending after it.
#[test]
fn a_torn_edit_is_dropped_and_reported() {
    let (store, content) = killed_store(53);
    let manifest = store_files(&store)
        .into_keys()
        .find(|path| path.to_string_lossy().contains("MANIFEST"))
        .expect("a manifest");
    let torn = [0xbe, 0xac, 5, 0, 100, 0, 0, 0].iter().chain(&[7; 60]).copied();
    let torn: Vec<u8> = torn.collect();
    store.corrupt(&manifest, |bytes| bytes.extend(torn)).expect("a manifest");
    let before = store.read_file(&manifest).expect("a manifest");
    let db = options(&store, 7).open(DIR).expect("open");
    assert_eq!(content_of(&db), content);
    let dropped = &db.recovery().dropped;
    assert!(dropped.len() == 1 && dropped[0].path == manifest, "{dropped:?}");
    assert_eq!(store.read_file(&manifest).expect("history"), before);
    drop(db);
    let db = options(&store, 8).open(DIR).expect("open");
    assert!(db.recovery().clean && db.recovery().dropped.is_empty());
}
