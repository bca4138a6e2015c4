//! Corner cases of the engine: threads that wait for the same event, full disks, read-only opens
//! and store creation that race with a writer, and malformed and foreign files.

mod manifests;

use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use beachdb::format::edit::{Counters, Edit, Lineage, Reason};
use beachdb::format::frame::FrameKind;
use beachdb::format::header::FileKind;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::types::{FileNumber, SeqNo};
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, DataPlan, DirPlan, SimVfs};
use beachdb::vfs::{Access, Vfs};
use beachdb::{
    Db, Durability, Error, Event, Listener, Options, Result, Strategy, WriteBatch, record,
};

use crate::stores::history::{DIR, content_of, tiny};
use crate::support::by_tier;

/// A thread counts as hanging after this time. On a busy machine, a panicking thread can need many
/// seconds to print its backtrace.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

fn put(db: &Db, key: &str, size: usize, durability: Durability) -> Result<SeqNo> {
    let mut batch = WriteBatch::new();
    batch.put(key, vec![b'v'; size]);
    db.write(batch, durability)
}

fn is_poisoned(db: &Db) -> bool {
    let nothing = db.write(WriteBatch::new(), Durability::Buffered);
    matches!(nothing, Err(Error::Poisoned(_)))
}

fn always(op: OpKind, path: &str, error: FaultError) -> Fault {
    Fault { op, path_contains: path.to_owned(), after: 0, times: Times::Always, error }
}

fn keys_of(db: &Db) -> Vec<String> {
    content_of(db).into_keys().map(|key| String::from_utf8(key).expect("text")).collect()
}

fn count_files(sim: &SimVfs, part: &str) -> usize {
    sim.dump().keys().filter(|path| path.to_string_lossy().contains(part)).count()
}

/// Several threads call `flush` while no SSTable can be created, so no call may succeed. Each
/// failure is reported to only one thread, and the others wait for the next failure.
#[test]
fn a_flush_that_did_not_happen_is_not_reported_as_done() {
    let vfs = FaultVfs::over_sim(SimVfs::new());
    let db = Options::new().vfs(Arc::new(vfs.clone())).open(DIR).expect("a store");
    put(&db, "a", 10, Durability::Buffered).expect("put");
    vfs.add(always(OpKind::Create, ".sst", FaultError::Eio));
    let lies = AtomicU64::new(0);
    thread::scope(|scope| {
        for _ in 0..8 {
            scope.spawn(|| {
                for _ in 0..by_tier(100, 4000) {
                    lies.fetch_add(u64::from(db.flush().is_ok()), Ordering::Relaxed);
                }
            });
        }
    });
    assert_eq!(lies.into_inner(), 0);
}

/// Many memtables are flushed without a sync. A later sync covers only the remaining WALs, and the
/// handles of obsolete WALs are closed.
#[test]
fn a_sync_skips_wals_that_were_flushed() {
    let sim = SimVfs::new();
    let db = tiny(sim.clone(), &InlineRuntime::new(1)).open(DIR).expect("a store");
    for n in 0..300 {
        put(&db, &format!("key{n}"), 300, Durability::Buffered).expect("put");
    }
    assert!(db.stats().flushes > 20);
    let before = sim.sync_count();
    db.sync().expect("sync");
    assert!(sim.sync_count() - before <= 3, "{} syncs", sim.sync_count() - before);
}

/// Opens a store with two WALs. The first WAL had a synced record, but everything after its header
/// is overwritten with zeros.
fn store_with_a_wiped_wal(manifest_size: u64) -> Result<Db> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let options =
        |sim: &SimVfs| tiny(sim.clone(), &runtime).memtable_size(9000).manifest_size(manifest_size);
    let db = options(&sim).open(DIR).expect("a store");
    put(&db, "a", 10, Durability::Sync).expect("put");
    let mut n = 0;
    while db.stats().immutable_memtables == 0 {
        put(&db, &format!("key{n}"), 300, Durability::Buffered).expect("put");
        n += 1;
    }
    let manifest = db.stats().manifest.expect("a writer").0;
    put(&db, "big", 5000, Durability::Buffered).expect("put");
    let rolled_over = db.stats().manifest.expect("a writer").0 > manifest;
    assert_eq!((db.stats().immutable_memtables, rolled_over), (1, manifest_size == 1));
    let image = sim.kill().crash(&CrashPlan::KEEP_ALL);
    let is_wal = |path: &PathBuf| path.extension().is_some_and(|extension| extension == "wal");
    let wal = image.dump().into_keys().find(is_wal).expect("a log");
    image.corrupt(&wal, |bytes| bytes[64..].fill(0)).expect("a file");
    options(&image).open(DIR)
}

/// No later WAL holds a promise for the wiped WAL, so only the manifest records that it was synced.
/// A manifest rollover must preserve this promise.
#[test]
fn a_wiped_wal_is_noticed_after_a_rollover_too() {
    for size in [1 << 20, 1] {
        let opened = store_with_a_wiped_wal(size);
        assert!(matches!(opened, Err(Error::Corruption(_))), "{size}: {opened:?}");
    }
}

/// A crash tears a value that is all zeros except for one bit. If the sector with that bit is lost,
/// or is the only one left, the result is one bit away from an intact frame or from all zeros. This
/// resembles a bit flip, but is a legal result of a crash.
#[test]
fn a_torn_value_with_a_lone_bit_is_not_reported_as_corruption() {
    for size in [600, 1500, 3000] {
        let sim = SimVfs::new();
        let runtime = InlineRuntime::new(1);
        let db = tiny(sim.clone(), &runtime).open(DIR).expect("a store");
        put(&db, "a", 10, Durability::Sync).expect("put");
        let mut value = vec![0; size];
        value[size / 2] = 1;
        let mut batch = WriteBatch::new();
        batch.put("sparse", value);
        db.write(batch, Durability::Buffered).expect("put");
        for data in [DataPlan::Subset512, DataPlan::TearSector] {
            for seed in 0..by_tier(40, 300) {
                let plan = CrashPlan { data, dir: DirPlan::KeepAll, seed };
                let opened = tiny(sim.crash(&plan), &runtime).open(DIR);
                opened.unwrap_or_else(|error| panic!("{size} {plan:?}: {error}"));
            }
        }
    }
}

/// The manifest cannot be synced for a while. Repeated attempts must not fill up the disk.
#[test]
fn trying_again_on_a_full_disk_does_not_fill_it() {
    for op in [OpKind::Sync, OpKind::Write] {
        let sim = SimVfs::new();
        let (vfs, runtime) = (FaultVfs::over_sim(sim.clone()), InlineRuntime::new(1));
        let db = tiny(vfs.clone(), &runtime).open(DIR).expect("a store");
        vfs.add(always(op, "MANIFEST", FaultError::Enospc));
        for n in 0..60 {
            let _ = put(&db, &format!("key{n}"), 300, Durability::Buffered);
            runtime.run_until_idle();
        }
        let files = [".sst", ".wal", "MANIFEST"].map(|part| count_files(&sim, part));
        assert!(vfs.injected() > 0, "{op:?} never failed");
        assert!(files[0] <= 1 && files[1] <= 2 && files[2] <= 2, "{op:?} {files:?}");
    }
}

/// Writes until a write fails; panics if none does, or if one hangs.
fn writers_get_an_error(db: Db) {
    let (send, receive) = mpsc::channel();
    let worked = thread::Builder::new().spawn(move || {
        let failed =
            (0..50).find_map(|n| put(&db, &format!("k{n}"), 100, Durability::Buffered).err());
        let _ = send.send(failed);
        std::mem::forget(db);
    });
    assert!(worked.is_ok());
    match receive.recv_timeout(HANG_TIMEOUT) {
        Ok(failed) => assert!(failed.is_some()),
        Err(_) => panic!("writers hang"),
    }
}

/// A background step panics, which only a bug in the engine can cause. Writers get an error.
#[test]
fn a_panic_in_a_worker_does_not_hang_writers() {
    let vfs = FaultVfs::watched(Arc::new(SimVfs::new()), |what, path, _| {
        assert!(!(what == OpKind::Create && path.to_string_lossy().contains(".sst")), "on purpose");
        Ok(())
    });
    let db = Options::new().memtable_size(1000).vfs(Arc::new(vfs)).open(DIR).expect("a store");
    writers_get_an_error(db);
}

/// A listener that panics on a `JobFailed` event.
#[derive(Debug)]
struct PanickingListener;

impl Listener for PanickingListener {
    fn event(&self, event: &Event) {
        assert!(!matches!(event, Event::JobFailed { .. }), "on purpose");
    }
}

/// A flush fails, and the listener that gets the event panics, which is a bug in the program and
/// ends the worker. Writers get an error instead of waiting for a dead worker.
#[test]
fn a_panic_in_a_listener_does_not_hang_writers() {
    let vfs = FaultVfs::over_sim(SimVfs::new());
    vfs.add(always(OpKind::Create, ".sst", FaultError::Eio));
    let options =
        Options::new().memtable_size(1000).vfs(Arc::new(vfs)).listener(Arc::new(PanickingListener));
    let db = options.open(DIR).expect("a store");
    writers_get_an_error(db);
}

/// With unlimited memtable and SSTable sizes, flushes happen only on request, and no sum of limits
/// overflows.
#[test]
fn a_store_without_limits_flushes_and_compacts() {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    for strategy in [Strategy::Hybrid, Strategy::Leveled, Strategy::SizeTiered] {
        let options = tiny(sim.clone(), &runtime).strategy(strategy);
        let db = options.memtable_size(u64::MAX).table_size(u64::MAX).open(DIR).expect("a store");
        for n in 0..6 {
            put(&db, &format!("key{n}"), 3000, Durability::Buffered).expect("put");
            put(&db, "key", 10, Durability::Buffered).expect("put");
            db.flush().expect("flush");
            runtime.run_until_idle();
        }
        db.wait_for_compactions().expect("the tree in shape");
        db.compact::<&[u8], _>(..).expect("one run");
        assert_eq!(content_of(&db).len(), 7);
    }
}

/// WAL writes are slow here, so the flush worker is still busy with its sync mark when the SSTable
/// is ready. A process that closed the store at that moment would leave a WAL without the mark.
#[allow(clippy::disallowed_methods)] // Test-only: sleeps.
#[test]
fn a_flush_returns_only_after_its_sync_mark_is_in_the_wal() -> Result<()> {
    let is_wal = |path: &Path| path.to_string_lossy().ends_with(".wal");
    let sim = SimVfs::new();
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |what, path, _| {
        if what == OpKind::Write && is_wal(path) {
            thread::sleep(Duration::from_millis(50));
        }
        Ok(())
    });
    let newest_wal = || sim.dump().into_iter().rfind(|(path, _)| is_wal(path));

    let db = Options::new().vfs(Arc::new(vfs)).open(DIR)?;
    put(&db, "tide", 10, Durability::Buffered)?;
    db.flush()?;
    let after_the_flush = newest_wal();
    thread::sleep(Duration::from_millis(300));

    assert!(after_the_flush.is_some());
    assert!(newest_wal() == after_the_flush, "the WAL changed after the flush had returned");
    Ok(())
}

/// The first WAL write blocks until four other writers have queued up. The second WAL write, a
/// group commit for all four, blocks until one more writer has queued up, and then panics. Only a
/// bug in the engine could cause such a panic.
///
/// The leader's thread gets the panic. The rest of its group and the last writer get an error, and
/// no thread waits forever. The last writer's error shows that leadership was handed on. Data
/// written before the panic is readable, also after reopening.
#[allow(clippy::disallowed_methods)] // Test-only: sleeps, and inspects its own process.
#[test]
fn a_panic_in_a_commit_does_not_hang_writers() {
    let sim = SimVfs::new();
    let (reach, reached) = mpsc::channel::<()>();
    let (release, released) = mpsc::channel::<()>();
    let (gate, writes) = (Mutex::new((reach, released)), AtomicU64::new(0));
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |what, path, size| {
        // Smaller writes are the header and the sync marks from creating the store.
        if what == OpKind::Write && path.to_string_lossy().ends_with(".wal") && size > 900 {
            let gate = gate.lock();
            gate.0.send(()).expect("the test waits");
            gate.1.recv().expect("the test goes on");
            assert!(writes.fetch_add(1, Ordering::SeqCst) == 0, "on purpose");
        }
        Ok(())
    });
    let db = Arc::new(Options::new().vfs(Arc::new(vfs)).open(DIR).expect("a store"));

    let (send, receive) = mpsc::channel();
    let start = |name: &'static str| {
        let (db, send) = (Arc::clone(&db), send.clone());
        let work = move || put(&db, name, 1000, Durability::Buffered).map(|_| name);
        let work = std::panic::AssertUnwindSafe(work);
        let spawned =
            thread::Builder::new().spawn(move || send.send(std::panic::catch_unwind(work)));
        assert!(spawned.is_ok());
    };

    let arrived = || assert!(reached.recv_timeout(HANG_TIMEOUT).is_ok(), "no write came");
    let go_on = || {
        // Give the started threads time to queue up behind the blocked write.
        thread::sleep(Duration::from_millis(100));
        release.send(()).expect("a write waits");
    };

    start("first");
    arrived();
    let _ = ["a", "b", "c", "d"].map(start);
    go_on();
    arrived();
    start("late");
    go_on();

    let (mut done, mut failed, mut panicked) = (Vec::new(), 0, 0);
    for _ in 0..6 {
        match receive.recv_timeout(HANG_TIMEOUT) {
            Ok(Ok(Ok(name))) => done.push(name),
            Ok(Ok(Err(error))) => {
                assert!(matches!(error, Error::Poisoned(_)), "{error}");
                failed += 1;
            }
            Ok(Err(_)) => panicked += 1,
            Err(_) => panic!("writers hang"),
        }
    }

    assert_eq!((done, failed, panicked), (vec!["first"], 4, 1));
    assert!(is_poisoned(&db));
    assert_eq!(keys_of(&db), ["first"]);

    drop(db);
    let db = Options::new().vfs(Arc::new(sim)).open(DIR).expect("reopened");
    assert_eq!(keys_of(&db), ["first"]);
}

/// A writer that the test drives step by step.
#[derive(Clone)]
struct SteppedWriter {
    db: Arc<Db>,
    runtime: InlineRuntime,
    written: Arc<AtomicU64>,
}

impl SteppedWriter {
    fn new(sim: &SimVfs) -> SteppedWriter {
        let runtime = InlineRuntime::new(1);
        let db = Arc::new(tiny(sim.clone(), &runtime).open(DIR).expect("a store"));
        SteppedWriter { db, runtime, written: Arc::default() }
    }

    fn write(&self, count: u64) {
        for _ in 0..count {
            let n = self.written.fetch_add(1, Ordering::Relaxed);
            let sync = n.is_multiple_of(3);
            let durability = if sync { Durability::Sync } else { Durability::Buffered };
            put(&self.db, &format!("key{n:05}"), 290, durability).expect("put");
            if n.is_multiple_of(5) {
                self.runtime.run_until_idle();
            }
        }
    }
}

/// Opens the store read-only. At the reader's file system call number `at`, the writer writes
/// `burst` pairs. Unless `once` is set, it does so at the following calls too. Returns whether the
/// reader made that call.
fn open_during_write_burst(at: u64, burst: u64, once: bool) -> bool {
    let sim = SimVfs::new();
    let busy = SteppedWriter::new(&sim);
    busy.write(13);
    let before = busy.written.load(Ordering::Relaxed) as usize;

    let calls = Arc::new(AtomicU64::new(0));
    let vfs = {
        let (calls, busy) = (Arc::clone(&calls), busy.clone());
        FaultVfs::watched(Arc::new(sim), move |_, _, _| {
            let call = calls.fetch_add(1, Ordering::Relaxed);
            // Limit the bursts, because a reader that is interrupted every time gives up.
            let due = if once { call == at } else { (at..at + 40).contains(&call) };
            if due {
                busy.write(burst);
            }
            Ok(())
        })
    };

    let what = format!("{burst} pairs at {at}, once: {once}");
    let reader = tiny(vfs, &InlineRuntime::new(2)).open_read_only(DIR);
    let reader = reader.unwrap_or_else(|error| panic!("{what}: {error}"));

    assert_eq!(reader.recovery().dropped, [], "{what}");
    let keys = keys_of(&reader);
    assert!((0..keys.len()).map(|n| format!("key{n:05}")).eq(keys.iter().cloned()), "{what}");
    assert!(keys.len() >= before, "{what}: {} of {before}", keys.len());
    calls.load(Ordering::Relaxed) > at
}

/// At each file system call of a read-only open, the writer writes a few pairs or many. The open
/// succeeds, and the reader sees a prefix of the writes that includes all writes from before the
/// open.
#[test]
fn a_reader_opens_whatever_the_writer_does_meanwhile() {
    for burst in by_tier(&[1][..], &[1, 3, 8, 25]).iter().copied() {
        for once in [true, false] {
            let calls = (0..).take_while(|&at| open_during_write_burst(at, burst, once)).count();
            assert!(calls > 10, "{calls} calls");
        }
    }
}

/// A reader reaches a record that is being written. When the reader retries, the record is
/// complete, so it is not reported as a torn tail.
#[test]
fn a_record_that_is_being_written_is_not_a_torn_tail() {
    let sim = SimVfs::new();
    let db = tiny(sim.clone(), &InlineRuntime::new(1)).open(DIR).expect("a store");
    put(&db, "a", 10, Durability::Sync).expect("put");
    let wal = Path::new(DIR).join("000001.wal");
    let whole = sim.read_file(&wal).expect("a log");
    let end = whole.iter().rposition(|&byte| byte != 0).expect("frames") + 1;
    let looks = AtomicU64::new(0);
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |what, path, _| {
        if what == OpKind::Open && path.ends_with("CURRENT") {
            // Simulate a writer that is suspended in the middle of the record for a while.
            let early = looks.fetch_add(1, Ordering::Relaxed) < 3;
            let half = |bytes: &mut Vec<u8>| bytes[end..end + 20].fill(0xbe);
            sim.install(&wal, &whole)?;
            return if early { sim.corrupt(&wal, half) } else { Ok(()) };
        }
        Ok(())
    });
    let reader = tiny(vfs, &InlineRuntime::new(2)).open_read_only(DIR).expect("open");
    assert_eq!(reader.recovery().dropped, []);
}

/// A WAL that the manifest does not list cannot be read. It might indicate corruption, so it is not
/// skipped.
#[test]
fn an_unreadable_wal_outside_the_manifest_is_an_error() {
    let (sim, runtime) = empty_store();
    sim.install(Path::new(DIR).join("000099.wal"), &[0; 4096]).expect("a file");
    let vfs = FaultVfs::over_sim(sim);
    let reader = || tiny(vfs.clone(), &runtime).open_read_only(DIR).map(drop);
    reader().expect("open");
    vfs.add(always(OpKind::Read, "000099", FaultError::Eio));
    assert!(matches!(reader(), Err(Error::Io { .. })));
}

/// Opens a store in an empty directory. Just before file system call number `at`, a second process
/// creates a store there, and closes it if `close` is set. Returns whether that call was made.
fn race_to_create(at: u64, close: bool) -> bool {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    sim.create_dir_all(Path::new(DIR)).expect("a directory");

    let (calls, other) = (Arc::new(AtomicU64::new(0)), Mutex::new(None));
    let vfs = {
        let calls = Arc::clone(&calls);
        FaultVfs::watched(Arc::new(sim.clone()), move |_, _, _| {
            if calls.fetch_add(1, Ordering::Relaxed) != at {
                return Ok(());
            }

            let Ok(db) = tiny(sim.clone(), &runtime).open(DIR) else { return Ok(()) };
            put(&db, "a", 10, Durability::Sync).expect("put");
            if close {
                return db.close();
            }
            *other.lock() = Some(db);
            Ok(())
        })
    };

    match tiny(vfs, &InlineRuntime::new(2)).open(DIR) {
        Ok(_) | Err(Error::Locked { .. }) => {}
        Err(error) => panic!("call {at}: {error}"),
    }
    calls.load(Ordering::Relaxed) > at
}

/// Two processes create the same store. Wherever one interrupts the other, the store is found
/// locked or complete, never half-created.
#[test]
fn a_store_that_is_being_created_is_not_reported_as_corrupt() {
    for close in [true, false] {
        let calls = (0..).take_while(|&at| race_to_create(at, close)).count();
        assert!(calls > 10, "{calls} calls");
    }
}

/// Returns a disk on which, once `armed` is set, the flush worker's directory sync fails after it
/// renames `CURRENT`. A message is sent on `failing` 300 ms before the failure.
fn rename_of_unknown_outcome(armed: Arc<AtomicBool>, failing: mpsc::Sender<()>) -> FaultVfs {
    let renamed = AtomicBool::new(false);
    FaultVfs::watched(Arc::new(SimVfs::new()), move |what, path, _| {
        let by_worker = thread::current().name() == Some("beachdb-flush");
        if !by_worker || !armed.load(Ordering::Relaxed) {
            return Ok(());
        }
        renamed.fetch_or(what == OpKind::Rename && path.ends_with("CURRENT"), Ordering::Relaxed);
        if what != OpKind::SyncDir || !renamed.load(Ordering::Relaxed) {
            return Ok(());
        }
        let _ = failing.send(());
        thread::park_timeout(Duration::from_millis(300));
        Err(Error::io("sync", path, std::io::Error::other("on purpose")))
    })
}

/// The flush worker rolls over the manifest, and a failure leaves it unknown which manifest is
/// current. A writer that is waiting for the manifest must not append its edit to the old manifest
/// and be acknowledged.
#[test]
fn nothing_is_appended_to_a_manifest_whose_successor_may_be_current() {
    let (say, said) = mpsc::channel();
    let armed = Arc::new(AtomicBool::new(false));
    let vfs = rename_of_unknown_outcome(Arc::clone(&armed), say);
    let options = Options::new().memtable_size(3000).log_size(4096).manifest_size(1);
    let db = options.vfs(Arc::new(vfs)).open(DIR).expect("a store");
    for n in 0..40 {
        put(&db, &format!("key{n}"), 300, Durability::Sync).expect("put");
    }
    db.flush().expect("flush");
    armed.store(true, Ordering::Relaxed);
    // Keep writing until the worker reaches the failing sync, however busy the machine is.
    for n in 0..1_000_000 {
        if said.try_recv().is_ok() || put(&db, &format!("more{n}"), 300, Durability::Sync).is_err()
        {
            break;
        }
    }
    let result = put(&db, "big", 20_000, Durability::Sync);
    assert!(result.is_err(), "acknowledged: {result:?}");
}

/// Adds an edit to the manifest of a closed store.
fn append_edit(sim: &SimVfs, edit: Edit) {
    let path = sim.dump().into_keys().find(|path| path.to_string_lossy().contains("MANIFEST"));
    let path = path.expect("a manifest");
    let file = sim.open(&path, Access::ReadWrite).expect("a file");
    let header = record::read_header(&*file, FileKind::Manifest).expect("a header");
    let scan = record::scan_log(&*file, &header, None, &mut |_, _, _| Ok(())).expect("a scan");
    let mut writer = record::Writer::new(file, header.id, scan.valid_end);
    writer.push(FrameKind::Edit, 0, &[&edit.encode()]);
    writer.write().expect("written");
}

fn empty_store() -> (SimVfs, InlineRuntime) {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    drop(tiny(sim.clone(), &runtime).open(DIR).expect("a store"));
    (sim, runtime)
}

/// When sequence numbers run out, the write is refused, and the store still opens.
#[test]
fn a_write_past_the_last_sequence_number_is_refused() {
    let (sim, runtime) = empty_store();
    let last = SeqNo(SeqNo::MAX.0 - 1);
    append_edit(&sim, Edit { reason: Reason::Flush, last_seqno: Some(last), ..Edit::default() });
    let open = || tiny(sim.clone(), &runtime).open(DIR);
    let db = open().expect("open");
    assert_eq!(put(&db, "a", 1, Durability::Sync).expect("the last"), SeqNo::MAX);
    let result = put(&db, "b", 1, Durability::Sync);
    drop(db);
    let again = open().map(|db| keys_of(&db));
    assert!(result.is_err() && again.is_ok(), "{result:?} {again:?}");
    assert_eq!(again.expect("open"), ["a"]);
}

/// Counters with maximum values in the manifest do not cause a panic.
#[test]
fn hostile_totals_do_not_panic() {
    open_with_totals(7);
}

/// An edit count near the maximum in the manifest does not cause a panic.
#[test]
fn a_hostile_number_of_edits_does_not_panic() {
    open_with_totals(u64::MAX - 1);
}

fn open_with_totals(edits: u64) {
    let (sim, runtime) = empty_store();
    let max = u64::MAX;
    let lineage = Lineage { previous: FileNumber(1), edits, rollovers: max };
    let counters = Counters {
        flushes: max,
        compactions: max,
        flushed_bytes: max,
        compacted_bytes_in: max,
        compacted_bytes_out: max,
        user_bytes: max,
    };
    append_edit(&sim, Edit { lineage: Some(lineage), counters: Some(counters), ..Edit::default() });
    let db = tiny(sim, &runtime).open(DIR).expect("open");
    put(&db, "a", 100, Durability::Sync).expect("put");
    db.flush().expect("flush");
}

/// A large file that is named like a WAL but has foreign content is read in chunks.
#[test]
fn a_large_foreign_file_is_not_read_at_once() {
    let (sim, runtime) = empty_store();
    sim.install(Path::new(DIR).join("000099.wal"), &vec![0; 32 << 20]).expect("a file");
    let largest = Arc::new(AtomicU64::new(0));
    let vfs = {
        let largest = Arc::clone(&largest);
        FaultVfs::watched(Arc::new(sim), move |what, path, size| {
            if what == OpKind::Read && path.ends_with("000099.wal") {
                largest.fetch_max(size as u64, Ordering::Relaxed);
            }
            Ok(())
        })
    };
    tiny(vfs, &runtime).open(DIR).expect("open");
    let largest = largest.load(Ordering::Relaxed);
    assert!((1..=1 << 20).contains(&largest), "{largest} bytes at once");
}

/// Neither end of an iterator returns a key that the other end has passed, not even after a seek.
#[test]
fn reverse_iteration_stops_at_the_seek_position() {
    let sim = SimVfs::new();
    let db = tiny(sim, &InlineRuntime::new(1)).open(DIR).expect("a store");
    for key in ["a", "b", "c", "d", "e"] {
        put(&db, key, 1, Durability::Buffered).expect("put");
    }
    let mut iter = db.iter();
    iter.seek("c").expect("seek");
    let keys: Vec<_> = iter.rev().map(|pair| pair.expect("a pair").0).collect();
    assert_eq!(keys, [b"e".to_vec(), b"d".to_vec(), b"c".to_vec()]);
}
