//! Tests checkpoints: their content, that they leave the original unchanged, and the effect of a
//! crash or an I/O error on an unfinished checkpoint.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Weak};

use parking_lot::Mutex;

use beachdb::format::header::FileKind;
use beachdb::record::read_header;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::table::Table;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::vfs::{Access, Vfs, read_all};
use beachdb::{Db, Durability, Error, SeqNo, StoreId, WriteBatch};

use crate::stores::history::{Content, DIR, content_of, tiny};
use crate::support::by_tier;

const OUT: &str = "/beach/copy";

fn open(vfs: impl Vfs + 'static, dir: &str) -> beachdb::Result<Db> {
    tiny(vfs, &InlineRuntime::new(9)).open(Path::new(dir))
}

/// Creates a store with data in overlapping SSTables, an immutable memtable and the active
/// memtable. The data includes tombstones and overwritten versions.
fn populated_store(vfs: impl Vfs + 'static) -> Db {
    let db = open(vfs, DIR).expect("a store");
    let fill = |from: u32, value: &str| {
        for n in from..from + 3 {
            db.put(format!("key{n}"), value.repeat(20)).expect("put");
        }
    };

    fill(0, "old");
    fill(5, "old");
    db.flush().expect("flush");

    fill(2, "new");
    db.delete("key5").expect("delete");
    db.flush().expect("flush");

    fill(3, "wait");
    while db.stats().immutable_memtables == 0 {
        db.put("filler", vec![b'f'; 300]).expect("put");
    }

    db.delete("key0").expect("delete");
    let mut batch = WriteBatch::new();
    batch.put("last1", "1").put("last2", "2");
    db.write(batch, Durability::Buffered).expect("write");

    assert!(db.tables().len() >= 2 && db.stats().immutable_memtables == 1);
    assert!(db.stats().memtable_entries > 0);
    db
}

/// Verifies the checksums, key order and entry counts of every SSTable.
fn verify_tables(vfs: &dyn Vfs, db: &Db, dir: &str) {
    for (_, meta) in db.tables() {
        let path = Path::new(dir).join(format!("{}.sst", meta.number));
        let table = Table::open(vfs, &path, &meta, None).expect("a table");
        assert_eq!(table.verify().expect("a sound table").entries, meta.entries);
    }
}

/// The id in the header of a store's manifest.
fn store_id(vfs: &dyn Vfs, dir: &str) -> StoreId {
    let current = vfs.open(&Path::new(dir).join("CURRENT"), Access::Read).expect("CURRENT");
    let text = read_all(&*current, 100).expect("its text");
    let name = str::from_utf8(&text).expect("text").split(' ').next().expect("a name");
    let manifest = vfs.open(&Path::new(dir).join(name), Access::Read).expect("the manifest");
    read_header(&*manifest, FileKind::Manifest).expect("its header").store
}

/// The original has data in SSTables, memtables and the WAL. The checkpoint has the same pairs and
/// the same last sequence number, but a different store id, and it is cleanly closed. Both stores
/// continue independently, and each survives the deletion of the other.
#[test]
fn a_checkpoint_is_a_store_of_its_own_with_the_same_content() {
    let vfs = SimVfs::new();
    let db = populated_store(vfs.clone());
    let (content, last) = (content_of(&db), db.stats().last_seqno);
    let made = db.checkpoint(OUT).expect("a checkpoint");
    assert_eq!((made.last_seqno, made.linked), (last, 2));
    assert_eq!(store_id(&vfs, OUT), made.store);
    assert_ne!(store_id(&vfs, DIR), made.store);
    assert_eq!(made.tables, 4, "two that were there, two from memory");
    assert_eq!(content_of(&db), content, "the original is as it was");

    let copy = open(vfs.clone(), OUT).expect("the checkpoint");
    assert!(copy.recovery().clean && !copy.recovery().created);
    assert_eq!((content_of(&copy), copy.stats().last_seqno), (content.clone(), last));
    assert_eq!(copy.tables().len() as u64, made.tables);
    assert_eq!(copy.tables().iter().map(|(_, table)| table.size).sum::<u64>(), made.table_bytes);
    verify_tables(&vfs, &copy, OUT);
    assert!(!vfs.exists(&Path::new(OUT).join("CHECKPOINT.tmp")).expect("exists"));

    assert_eq!(copy.put("copy", "only").expect("put"), SeqNo(last.0 + 1));
    db.put("original", "only").expect("put");
    assert_eq!((copy.get("original").expect("get"), db.get("copy").expect("get")), (None, None));
    drop(copy);
    drop(db);
    for dir in [DIR, OUT] {
        // Delete one store, file by file. The other must stay intact.
        let lonely = vfs.crash(&CrashPlan::KEEP_ALL);
        let gone = if dir == DIR { OUT } else { DIR };
        for name in lonely.list(Path::new(gone)).expect("names") {
            lonely.remove(&Path::new(gone).join(name)).expect("removed");
        }
        let db = open(lonely, dir).expect("the other");
        assert_eq!(content_of(&db).len(), content.len() + 1);
        let other = if dir == DIR { "original" } else { "copy" };
        assert_eq!(db.get(other).expect("get").as_deref(), Some(&b"only"[..]));
    }
}

/// Power fails right after `checkpoint` returns, under every crash plan. The copy and all its file
/// names are durable, even though the original had unsynced writes.
#[test]
fn a_checkpoint_is_durable_when_it_returns() {
    let vfs = SimVfs::new();
    let db = populated_store(vfs.clone());
    let content = content_of(&db);
    db.checkpoint(OUT).expect("a checkpoint");
    for plan in CrashPlan::all(5) {
        let copy = open(vfs.crash(&plan), OUT).unwrap_or_else(|why| panic!("{plan:?}: {why}"));
        assert!(copy.recovery().clean, "{plan:?}");
        assert_eq!(content_of(&copy), content, "{plan:?}");
    }
}

/// Checks the disk images that crashes during a checkpoint leave, and counts the outcomes.
#[derive(Debug, Default)]
struct CrashOutcomes {
    seen: BTreeSet<u64>,
    absent: u64,
    unfinished: u64,
    complete: u64,
}

impl CrashOutcomes {
    fn check(&mut self, image: &SimVfs, content: &Content, acknowledged: bool, what: &str) {
        if !self.seen.insert(image.image_hash()) {
            return;
        }

        let db = open(image.clone(), DIR).unwrap_or_else(|why| panic!("{what}: {why}"));
        if acknowledged {
            assert_eq!(&content_of(&db), content, "{what}: the original");
        }

        let out = Path::new(OUT);
        if image.exists(&out.join("CURRENT")).expect("exists") {
            self.complete += 1;
        } else {
            if image.exists(out).expect("exists") {
                self.unfinished += 1;
            } else {
                self.absent += 1;
            }

            let opened = tiny(image.clone(), &InlineRuntime::new(2)).create(false).open(out);
            assert!(matches!(opened, Err(Error::NoStore { .. })), "{what}: {opened:?}");
            db.checkpoint(out).unwrap_or_else(|why| panic!("{what}: again: {why}"));
        }

        let copy = open(image.clone(), OUT).unwrap_or_else(|why| panic!("{what}: copy: {why}"));
        if acknowledged {
            assert_eq!(&content_of(&copy), content, "{what}: the copy");
        }
        verify_tables(image, &copy, OUT);
        copy.put("afterwards", "1").unwrap_or_else(|why| panic!("{what}: {why}"));
    }
}

/// The power fails, or the process is killed, at every operation of a checkpoint, under every crash
/// plan. The original stays intact. The copy is either complete, or is not a store yet and can be
/// created again in the same directory. (After a power failure the original may lack buffered
/// writes.)
#[test]
fn a_crashed_checkpoint_is_complete_or_can_be_retried() {
    let vfs = SimVfs::new();
    let db = populated_store(vfs.clone());
    db.sync().expect("sync");
    let content = content_of(&db);
    let left = Arc::new(Mutex::new(CrashOutcomes::default()));
    let inner = Arc::clone(&left);
    let expected = content.clone();
    vfs.set_observer(Box::new(move |count, vfs| {
        let mut left = inner.lock();
        for plan in CrashPlan::all(count).step_by(by_tier(17, 1)) {
            left.check(&vfs.crash(&plan), &expected, true, &format!("op {count} {plan:?}"));
        }
        left.check(&vfs.kill(), &expected, true, &format!("op {count} kill"));
    }));
    db.checkpoint(OUT).expect("a checkpoint");
    vfs.clear_observer();
    let left = left.lock();
    println!("{left:?}", left = (left.seen.len(), left.absent, left.unfinished, left.complete));
    assert!(left.absent > 0 && left.unfinished > by_tier(5, 20) && left.complete > by_tier(0, 5));
}

/// Each file system call of a checkpoint fails in turn, once and permanently. The error is
/// reported, the original stays usable, and the checkpoint succeeds once the fault is gone.
#[test]
fn a_fault_anywhere_in_a_checkpoint_is_reported_and_a_retry_succeeds() {
    let (mut failed, mut cleared) = (0, 0);
    for op in OpKind::ALL {
        for (times, error) in [
            (Times::Once, FaultError::Eio),
            (Times::Always, FaultError::Eio),
            (Times::Always, FaultError::Enospc),
            (Times::Once, FaultError::Short),
        ] {
            for after in (0..).step_by(by_tier(7, 1)) {
                let sim = SimVfs::new();
                let vfs = FaultVfs::over_sim(sim.clone());
                let db = populated_store(vfs.clone());
                let content = content_of(&db);
                let what = format!("{op:?} {times:?} {error:?} after {after}");

                vfs.add(Fault { op: *op, path_contains: "copy".into(), after, times, error });
                let made = db.checkpoint(OUT);
                let injected = vfs.injected();
                vfs.clear();

                if let Err(error) = made {
                    assert!(matches!(error, Error::Io { .. }), "{what}: {error}");
                    failed += 1;
                    let names = sim.list(Path::new(OUT)).unwrap_or_default();
                    cleared += u64::from(names.iter().all(|name| name == "LOCK"));
                    if names.iter().any(|name| name == "CURRENT") {
                        // The cleanup failed too, but the copy is complete all the same.
                        let copy = open(sim.clone(), OUT).expect("the copy");
                        assert_eq!(content_of(&copy), content, "{what}");
                    } else {
                        db.checkpoint(OUT).unwrap_or_else(|why| panic!("{what}: again: {why}"));
                    }
                }

                let copy = open(sim.clone(), OUT).expect("the copy");
                assert_eq!(content_of(&copy), content, "{what}");
                db.put("after", "1").unwrap_or_else(|why| panic!("{what}: {why}"));
                if injected == 0 {
                    break;
                }
            }
        }
    }

    println!("{failed} failed, {cleared} left nothing");
    assert!(failed > by_tier(14, 100) && cleared > by_tier(7, 50), "{failed} {cleared}");
}

/// If the file system does not support hard links, the SSTables are copied instead. Any other link
/// error is reported.
#[test]
fn tables_that_cannot_be_linked_are_copied() {
    for (kind, copied) in [
        (ErrorKind::CrossesDevices, true),
        (ErrorKind::PermissionDenied, true),
        (ErrorKind::Unsupported, true),
        (ErrorKind::StorageFull, false),
    ] {
        let sim = SimVfs::new();
        let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, path, _| match call {
            OpKind::Link => Err(Error::io("link", path, kind.into())),
            _ => Ok(()),
        });
        let db = populated_store(vfs);
        let made = db.checkpoint(OUT);
        assert_eq!(made.is_ok(), copied, "{kind}");
        let Ok(made) = made else { continue };
        assert_eq!((made.linked, made.tables), (0, 4));
        let copy = open(sim.crash(&CrashPlan::LOSE_ALL), OUT).expect("the checkpoint");
        assert_eq!(content_of(&copy), content_of(&db));
        verify_tables(&sim, &copy, OUT);
    }
}

/// A non-empty target directory is rejected and left untouched, whether it holds another store, the
/// original store, an unrelated file, or a store without `CURRENT`. An empty directory is accepted.
#[test]
fn a_checkpoint_refuses_a_non_empty_directory() {
    let vfs = SimVfs::new();
    let db = populated_store(vfs.clone());
    open(vfs.clone(), "/beach/other").expect("a store").put("a", "1").expect("put");
    vfs.install("/beach/papers/thesis.txt", b"the only copy").expect("a file");
    vfs.install("/beach/broken/000007.sst", b"a table").expect("a file");
    let before = vfs.image_hash();
    for taken in [DIR, "/beach/other", "/beach/papers"] {
        let error = db.checkpoint(taken).expect_err("refused");
        assert!(matches!(error, Error::InvalidArgument(_)), "{taken}: {error}");
    }
    let error = db.checkpoint("/beach/broken").expect_err("refused");
    assert!(matches!(error, Error::Corruption(_)), "{error}");
    assert_eq!(vfs.image_hash(), before);
    vfs.create_dir_all(Path::new("/beach/empty")).expect("a directory");
    db.checkpoint("/beach/empty").expect("a checkpoint");
    db.checkpoint("/beach/new/deep/down").expect("a checkpoint");
}

/// A read-only handle checkpoints its own state while a writer is active. The checkpoint is
/// complete even if the writer has deleted an SSTable. For the writer's handle, a missing SSTable
/// is corruption: the error is reported, and no partial checkpoint is left.
#[test]
fn a_read_only_handle_checkpoints_its_own_state() {
    let vfs = SimVfs::new();
    let db = populated_store(vfs.clone());
    let reader =
        tiny(vfs.clone(), &InlineRuntime::new(3)).open_read_only(Path::new(DIR)).expect("a reader");
    let content = content_of(&db);
    db.put("later", "1").expect("put");
    let made = reader.checkpoint(OUT).expect("a checkpoint");
    assert_eq!(made.linked, 2);
    assert_eq!(content_of(&open(vfs.clone(), OUT).expect("the checkpoint")), content);

    let (_, table) = reader.tables().swap_remove(0);
    vfs.remove(&Path::new(DIR).join(format!("{}.sst", table.number))).expect("removed");
    let made = reader.checkpoint("/beach/second").expect("a checkpoint");
    assert_eq!(made.linked, 1);
    assert_eq!(content_of(&open(vfs.clone(), "/beach/second").expect("it")), content);
    let error = db.checkpoint("/beach/third").expect_err("the table is gone");
    assert!(matches!(error, Error::Corruption(_)), "{error}");
    assert_eq!(vfs.list(Path::new("/beach/third")).expect("names"), ["LOCK"]);
}

/// After a refresh, a read-only handle sees an SSTable with the file number that was next when the
/// handle was opened, and a pair that is only in the WAL. Its checkpoint writes a new SSTable for
/// that pair, which needs an unused file number.
#[test]
fn the_checkpoint_of_a_refreshed_reader_uses_unused_file_numbers() {
    let vfs = SimVfs::new();
    let db = open(vfs.clone(), DIR).expect("a store");
    let reader =
        tiny(vfs.clone(), &InlineRuntime::new(3)).open_read_only(Path::new(DIR)).expect("a reader");
    let mut writer = db.ingest_writer().expect("a writer");
    writer.put("key", "in a table").expect("put");
    writer.commit().expect("an ingest");
    db.put("last", "in the log").expect("put");
    reader.refresh().expect("moved on");
    let made = reader.checkpoint(OUT).expect("a checkpoint");
    assert_eq!(made.tables, 2);
    let copy = open(vfs.clone(), OUT).expect("the checkpoint");
    assert_eq!(content_of(&copy), content_of(&db));
}

/// A write arrives while the checkpoint writes out the memtables. The checkpoint does not contain
/// it, not even as an entry that would become visible after further writes.
#[test]
fn a_checkpoint_excludes_concurrent_writes() {
    let sim = SimVfs::new();
    let waiting: Arc<Mutex<Option<Weak<Db>>>> = Arc::default();
    let hook = Arc::clone(&waiting);
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, path, _| {
        if call == OpKind::Create
            && path.starts_with(OUT)
            && path.to_string_lossy().contains(".sst")
        {
            let db = hook.lock().take().and_then(|db| db.upgrade());
            db.map_or(Ok(SeqNo::ZERO), |db| db.put("zzz", "late"))?;
        }
        Ok(())
    });

    let db = Arc::new(populated_store(vfs));
    let content = content_of(&db);
    *waiting.lock() = Some(Arc::downgrade(&db));

    let made = db.checkpoint(OUT).expect("a checkpoint");
    assert!(db.get("zzz").expect("get").is_some(), "it was written");

    let copy = open(sim, OUT).expect("the checkpoint");
    assert!(copy.tables().iter().all(|(_, table)| table.max_seqno <= made.last_seqno));
    copy.put("a", "1").expect("put");
    assert_eq!(copy.get("zzz").expect("get"), None);
    assert_eq!(content_of(&copy).len(), content.len() + 1);
}

/// The same range is deleted repeatedly: before the checkpoint, when it starts, and while it writes
/// its SSTables. The deletes do not block, and keys deleted before the checkpoint are not in it.
#[test]
fn a_checkpoint_excludes_ranges_deleted_before_it() {
    let sim = SimVfs::new();
    let waiting: Arc<Mutex<Option<Weak<Db>>>> = Arc::default();
    let hook = Arc::clone(&waiting);
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, path, _| {
        // Delete right after the checkpoint has taken its snapshot, and while it writes out a
        // memtable.
        let is_time = path.ends_with("CHECKPOINT.tmp") && call == OpKind::Create
            || path.to_string_lossy().contains(".sst") && call == OpKind::Write;
        let db = is_time.then(|| hook.lock().take()).flatten().and_then(|db| db.upgrade());
        if let Some(db) = db {
            db.delete_prefix("key")?;
            db.delete_prefix("key")?;
            *hook.lock() = Some(Arc::downgrade(&db));
        }
        Ok(())
    });

    let db = Arc::new(populated_store(vfs));
    // All deletes go into one memtable.
    db.flush().expect("flush");
    db.delete_prefix("key").expect("deleted");
    let content = content_of(&db);
    *waiting.lock() = Some(Arc::downgrade(&db));

    let made = db.checkpoint(OUT).expect("a checkpoint");
    assert_eq!(db.stats().last_seqno, made.last_seqno.plus(4), "the deletes went on");
    assert_eq!(content_of(&open(sim, OUT).expect("the checkpoint")), content);
}

/// A poisoned store is still readable, so a checkpoint can save it.
#[test]
fn a_poisoned_store_can_be_saved_by_a_checkpoint() {
    let sim = SimVfs::new();
    let vfs = FaultVfs::over_sim(sim.clone());
    let db = populated_store(vfs.clone());
    let content = content_of(&db);
    let path_contains = ".wal".to_owned();
    let (op, times, error) = (OpKind::Sync, Times::Once, FaultError::Eio);
    vfs.add(Fault { op, path_contains, after: 0, times, error });
    db.put("lost", "1").expect_err("the fault");
    db.checkpoint(OUT).expect("a checkpoint");
    let copy = open(sim.crash(&CrashPlan::LOSE_ALL), OUT).expect("the checkpoint");
    assert_eq!(content_of(&copy), content);
}

/// Takes checkpoints on a real directory while a thread writes pairs of related keys. Each
/// checkpoint has both keys or neither, ends at the reported sequence number, and holds every write
/// acknowledged before it was requested.
#[test]
fn checkpoints_during_writes_are_consistent() {
    let place = tempfile::tempdir().expect("a directory");
    let options = beachdb::Options::new().memtable_size(200_000);
    let db = options.open(place.path().join("db")).expect("a store");
    let done = AtomicBool::new(false);
    let acknowledged = Mutex::new(0u64);

    std::thread::scope(|scope| {
        scope.spawn(|| {
            for n in 1u64.. {
                let mut batch = WriteBatch::new();
                batch.put("left", n.to_be_bytes()).put("right", n.to_be_bytes());
                batch.put(format!("filler{}", n % 50), vec![b'f'; 200]);
                db.write(batch, Durability::Buffered).expect("write");
                *acknowledged.lock() = n;
                if done.load(Ordering::Relaxed) {
                    break;
                }
            }
        });

        for round in 0..8 {
            let before = *acknowledged.lock();
            let out = place.path().join(format!("copy{round}"));
            let made = db.checkpoint(&out).expect("a checkpoint");

            let copy = Db::open(&out).expect("the checkpoint");
            assert_eq!(copy.stats().last_seqno, made.last_seqno);
            let number = |key: &str| {
                let value = copy.get(key).expect("get");
                value.map_or(0, |value| u64::from_be_bytes((*value).try_into().expect("8 bytes")))
            };

            assert_eq!(number("left"), number("right"));
            assert_eq!(made.last_seqno.0, 3 * number("left"));
            assert!(number("left") >= before);
            let dir = out.to_str().expect("text");
            verify_tables(&OsVfs, &copy, dir);
        }

        done.store(true, Ordering::Relaxed);
    });
    assert!(db.stats().flushes > 0);
}
