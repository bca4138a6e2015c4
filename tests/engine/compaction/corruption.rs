//! A compaction that reaches a corrupt input changes nothing and reports the corruption.

use beachdb::Error;
use beachdb::vfs::sim::CrashPlan;

use super::*;
use crate::stores::history::errors_of;
use crate::support::by_tier;

/// The distance in bytes between flipped bits. It is a prime, so that a different bit is flipped in
/// each block.
const STRIDE: usize = by_tier(293, 29);

/// Creates a closed store with two SSTables above a bottom level of several blocks. Returns the
/// disk, the content and the live SSTable numbers.
fn closed_store(tree: Thresholds) -> (SimVfs, Content, BTreeSet<u64>) {
    let store = Store::new(tree);
    let value = |round: u32| format!("{round}").repeat(250);
    write(&store.db, 0..100, Some(&value(0)));
    compact_all(&store.db);
    write(&store.db, (0..40).filter(|n| n % 3 == 0), Some(&value(1)));
    write(&store.db, [50], None);
    store.db.flush().expect("flush");
    write(&store.db, 90..95, Some(&value(2)));
    store.db.flush().expect("flush");
    let (content, tables) = (content_of(&store.db), live_tables(&store.db));
    // `close` would run a reclaiming job.
    drop(store.db);
    (store.sim, content, tables)
}

/// Asserts that every read returns the right data or a corruption error.
fn assert_correct_or_corrupt(db: &Db, content: &Content, what: &str) {
    let errors = errors_of(db, content, &[]).unwrap_or_else(|broken| panic!("{what}: {broken:?}"));
    assert!(errors.iter().all(|error| matches!(error, Error::Corruption(_))), "{what}: {errors:?}");
}

/// Flips one bit at a time throughout the SSTables, and then compacts everything. If the compaction
/// does not read that bit, all data is correct. Otherwise the compaction fails, the corrupt SSTable
/// stays live, no output is left behind, and other data is still readable. Wrong data is never
/// returned. In particular, no corrupt block is copied under a valid checksum.
#[test]
fn corruption_stops_a_compaction_and_is_never_copied() {
    let tree = Thresholds { memtable_size: 1 << 20, table_size: 9000, ..TINY };
    let (sim, content, tables) = closed_store(tree);

    let (mut refused, mut harmless, mut copied) = (0, 0, 0);
    for number in &tables {
        let path = format!("{DIR}/{number:06}.sst");
        let size = sim.read_file(&path).expect("a table").len();
        for at in (0..size).step_by(STRIDE) {
            let what = format!("bit {} of byte {at} of {path}", at % 8);
            let disk = sim.crash(&CrashPlan::KEEP_ALL);
            disk.corrupt(&path, |bytes| bytes[at] ^= 1 << (at % 8)).expect("damaged");

            // A different seed from the store's first process, since file ids are random.
            let runtime = InlineRuntime::new(2);
            let db = tree.on(disk.clone(), &runtime).open(DIR).expect("open");

            let mut left = content.clone();
            match db.compact::<&[u8], _>(ALL) {
                Ok(()) => {
                    harmless += 1;
                    copied += db.stats().blocks_copied;
                    assert_eq!(content_of(&db), content, "{what}");
                }
                Err(Error::Corruption(_)) => {
                    refused += 1;
                    assert!(live_tables(&db).contains(number), "{what}: it went");
                    assert_eq!(table_files(&disk), live_tables(&db), "{what}: files and tree");
                    assert_correct_or_corrupt(&db, &content, &what);
                    assert_compactions_stay_stopped(&db, &what);
                    left.insert(b"new".to_vec(), b"value".to_vec());
                }
                Err(error) => panic!("{what}: {error}"),
            }

            drop(db);
            let db = tree.on(disk, &runtime).open(DIR).expect("open");
            assert_correct_or_corrupt(&db, &left, &what);
        }
    }

    println!("{refused} refused, {harmless} harmless, {copied} blocks copied in them");
    assert!(refused > by_tier(10, 100) && harmless > by_tier(0, 5) && copied > by_tier(0, 10));
}

/// An automatic compaction reaches a corrupt SSTable during `wait_for_compactions`. That call
/// returns the corruption error, and so does the next call.
#[test]
fn wait_for_compactions_reports_corruption() {
    let store = Store::new(Thresholds { memtable_size: 1 << 20, ..TINY });
    for round in 0..4 {
        write(&store.db, 0..100, Some(&format!("{round}")));
        store.db.flush().expect("flush");
    }
    let number = table_files(&store.sim).pop_last().expect("a table");
    let path = format!("{DIR}/{number:06}.sst");
    store.sim.corrupt(&path, |bytes| bytes[100] ^= 1).expect("damaged");
    for _ in 0..2 {
        let waited = store.db.wait_for_compactions();
        assert!(matches!(waited, Err(Error::Corruption(_))), "{waited:?}");
    }
    assert_eq!(store.db.stats().background_error, None, "the first one was told");
}

/// Asserts that the corruption was reported once, that writes and flushes continue, and that no
/// other compaction is attempted on this handle.
fn assert_compactions_stay_stopped(db: &Db, what: &str) {
    let before = db.stats();
    assert_eq!(before.background_errors, 1, "{what}");
    assert!(before.background_error.is_none(), "{what}: the call that waited was told");
    db.put("new", "value").unwrap_or_else(|error| panic!("{what}: {error}"));
    db.flush().unwrap_or_else(|error| panic!("{what}: {error}"));
    assert_eq!(db.get("new").expect("get").as_deref(), Some(&b"value"[..]), "{what}");
    let again = db.wait_for_compactions();
    assert!(matches!(again, Err(Error::Corruption(_))), "{what}: {again:?}");
    let after = db.stats();
    assert_eq!((after.background_errors, after.compactions), (1, before.compactions), "{what}");
}
