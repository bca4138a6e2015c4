//! Tests values with a TTL: how long they are visible, that they never reappear after expiry, and
//! that their space is freed.

use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::{Priority, Runtime, StepFn, Worker};
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{
    Attributes, Clock, Db, Durability, Error, Options, Result, Strategy, Transaction, WriteBatch,
};

use crate::stores::history::{DIR, tiny};
use crate::stores::movable_clock::MovableClock;

fn open(sim: &SimVfs, clock: Clock) -> Db {
    let options = tiny(sim.clone(), &InlineRuntime::new(1)).clock(clock);
    options.open(Path::new(DIR)).expect("a store")
}

fn set_store_time(db: &Db, now_ms: u64) -> Result<()> {
    db.write(WriteBatch::new().set_time(now_ms).clone(), Durability::Sync).map(drop)
}

fn keys(pairs: impl Iterator<Item = Result<(Vec<u8>, beachdb::Value)>>) -> String {
    pairs.map(|pair| String::from_utf8(pair.expect("a pair").0).expect("text")).collect()
}

/// A value is visible until its expiry time. After that, gets and scans in both directions return
/// neither the value nor the older version below it. An earlier snapshot still sees the value.
/// Checked in the memtable, after a flush, after a compaction and after reopening.
#[test]
fn an_expired_value_is_absent_and_hides_older_versions() -> Result<()> {
    for steps in 0..4 {
        let sim = SimVfs::new();
        let mut db = open(&sim, Clock::Written);
        for key in ["a", "b", "c"] {
            db.put(key, "older")?;
        }
        db.flush()?;

        db.put_with("b", "newer", Attributes::expiring(100))?;
        set_store_time(&db, 99)?;
        assert_eq!((db.get("b")?.as_deref(), db.now_ms()), (Some(&b"newer"[..]), 99));

        let before = db.snapshot();
        set_store_time(&db, 100)?;
        if steps > 0 {
            db.flush()?;
        }
        if steps > 1 {
            db.compact::<&str, _>(..)?;
        }

        assert_eq!(
            (keys(before.iter()), before.get("b")?.as_deref()),
            ("abc".into(), Some(&b"newer"[..]))
        );
        drop(before);

        if steps > 2 {
            db.compact::<&str, _>(..)?;
            db.close()?;
            db = open(&sim, Clock::Written);
        }

        assert_eq!((db.get("b")?, db.get_in_memory("b")?), (None, None), "after {steps}");
        assert_eq!((keys(db.iter()), keys(db.iter().rev())), ("ac".into(), "ca".into()));
        let left = db.transact(|tx| -> Result<bool> { Ok(tx.get("b")?.is_some()) })?;
        assert!(!left && db.put_if_absent("b", "new")?);
    }
    Ok(())
}

/// The expiry time and the tag stay with the value in the memtable, and through a flush, a
/// compaction, a checkpoint and an ingest.
#[test]
fn attributes_stay_with_their_value() -> Result<()> {
    let sim = SimVfs::new();
    let db = open(&sim, Clock::Written);
    let all = [
        ("a", Attributes { expires_ms: Some(77), tag: 0 }),
        ("b", Attributes { expires_ms: None, tag: 9 }),
        ("c", Attributes { expires_ms: Some(1 << 50), tag: 255 }),
        ("d", Attributes::default()),
    ];
    for (key, attributes) in all {
        db.put_with(key, "value", attributes)?;
    }

    let check = |db: &Db| {
        for (key, attributes) in all {
            let value = db.get(key).expect("a read").expect("it is there");
            assert_eq!((&value[..], value.attributes()), (&b"value"[..], attributes));
        }
        let found = db.iter().map(|pair| pair.expect("a pair").1.attributes());
        assert!(found.eq(all.map(|it| it.1)));
    };
    check(&db);

    db.flush()?;
    check(&db);

    db.compact::<&str, _>(..)?;
    check(&db);

    db.checkpoint("/copy")?;
    check(&tiny(sim.clone(), &InlineRuntime::new(2)).clock(Clock::Written).open("/copy")?);

    let mut taken = db.ingest_writer()?;
    for (key, attributes) in all {
        taken.put_with(key, "value", attributes)?;
    }
    taken.commit()?;
    check(&db);
    Ok(())
}

/// Advances the clock by `us` microseconds, and runs the background jobs that are then due.
fn wait(runtime: &InlineRuntime, us: u64) {
    runtime.sleep_us(us);
    runtime.run_until_idle();
}

/// Once a get, scan or transaction has found a value expired, the value stays expired, even if the
/// power fails and the system clock is set back. This holds from the next write that survives, from
/// closing or dropping the store, or after one second.
#[test]
fn expired_values_stay_expired_when_the_clock_is_set_back() -> Result<()> {
    let finders: [fn(&Db) -> bool; 6] = [
        |db| db.get("lease").expect("a read").is_none(),
        |db| db.get_in_memory("lease").expect("a read").is_none(),
        |db| db.iter().next().is_none(),
        |db| db.iter().next_back().is_none(),
        |db| db.snapshot().get("lease").expect("a read").is_none(),
        |db| {
            let found = |tx: &mut Transaction| -> Result<bool> { Ok(tx.get("lease")?.is_none()) };
            db.transact_with(Durability::Buffered, found).expect("an answer")
        },
    ];

    let endings: [fn(Db, &InlineRuntime) -> Option<Db>; 4] = [
        |db, _| db.put("tide", "low").is_ok().then_some(db),
        |db, runtime| {
            wait(runtime, 1_000_000);
            Some(db)
        },
        |db, _| db.close().err().map(|error| panic!("{error}")),
        |db, _| {
            drop(db);
            None
        },
    ];

    for (n, (is_gone, end)) in
        finders.iter().flat_map(|it| endings.map(|end| (it, end))).enumerate()
    {
        let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
        let db = tiny(sim.clone(), &runtime).clock(Clock::System).open(Path::new(DIR))?;
        let began = db.now_ms();
        db.put_with("lease", "ada", Attributes::expiring(began + 500))?;
        assert!(!is_gone(&db));

        while !is_gone(&db) {}
        assert!(db.now_ms() > began + 500);

        let _open = end(db, &runtime);
        // Each runtime's clock starts at the same time as the first one's.
        let left = open(&sim.crash(&CrashPlan::LOSE_ALL), Clock::System);
        assert_eq!(left.get("lease")?, None, "{n}");

        // The store's clock continues from the saved time, so new values still expire.
        assert!(left.ahead_ms() > 0);
        left.put_with("short", "1", Attributes::expiring(left.now_ms() + 20))?;
        assert!((0..100).any(|_| left.get("short").expect("a read").is_none()));

        let fresh = SimVfs::new();
        assert!(open(&fresh, Clock::System).now_ms() < began + 500, "the clock was not set back");
    }
    Ok(())
}

/// A read finds a lease expired, and a buffered write then takes it over. If that write survives a
/// crash, so does the store's time, and the old lease stays expired.
#[test]
fn an_expiry_survives_a_crash_if_a_later_write_does() -> Result<()> {
    let mut survived = 0;
    for plan in (0..3).flat_map(CrashPlan::all) {
        let sim = SimVfs::new();
        let db = open(&sim, Clock::System);
        let deadline = db.now_ms() + 500;
        db.put_with("lease", "ada", Attributes::expiring(deadline))?;
        while db.get("lease")?.is_some() {}
        db.write(WriteBatch::new().put("owner", "bob").clone(), Durability::Buffered)?;
        let left = open(&sim.crash(&plan), Clock::System);
        let has_owner = left.get("owner")?.is_some();
        assert!(!has_owner || left.get("lease")?.is_none(), "{plan:?}");
        survived += u32::from(has_owner);
    }
    assert!(survived > 10, "{survived} times");
    Ok(())
}

/// An unsynced update of the store's time is synced one second after a read has relied on it, even
/// if the store was reopened in between.
#[test]
fn a_buffered_time_is_synced_after_a_read_relies_on_it() -> Result<()> {
    for is_reopened in [false, true] {
        let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
        let open_here = || tiny(sim.clone(), &runtime).clock(Clock::System).open(Path::new(DIR));
        let mut db = open_here()?;
        let deadline = db.now_ms() + 500;
        db.put_with("lease", "ada", Attributes::expiring(deadline))?;
        while db.now_ms() <= deadline {}
        db.write(WriteBatch::new().set_time(deadline + 1).clone(), Durability::Buffered)?;
        if is_reopened {
            drop(db);
            db = open_here()?;
        }
        assert_eq!(db.get("lease")?, None);
        wait(&runtime, 1_000_000);
        let left = open(&sim.crash(&CrashPlan::LOSE_ALL), Clock::System);
        assert_eq!(left.get("lease")?, None, "{is_reopened}");
    }
    Ok(())
}

/// Reads of expired values never write or sync. They only wake the worker that persists the time,
/// which runs once a second. That worker has nothing to do if no read found an expired value, or if
/// another write has already persisted the time.
#[test]
fn reads_do_not_write() -> Result<()> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let options = tiny(sim.clone(), &runtime).clock(Clock::System).memtable_size(1 << 20);
    let db = options.open(Path::new(DIR))?;
    let now_ms = db.now_ms();
    for n in 0..100u64 {
        db.put_with(n.to_be_bytes(), "1", Attributes::expiring(now_ms + 1000 + n))?;
    }
    db.put("stays", "1")?;
    wait(&runtime, 0);

    let written = || (db.stats().last_seqno.0, sim.sync_count());
    let before = written();
    assert!(db.get("stays")?.is_some() && db.iter().next().is_some());
    assert_eq!(runtime.woken_count(), 0);

    runtime.sleep_us(2_000_000);
    for n in 0..100u64 {
        assert_eq!(db.get_in_memory(n.to_be_bytes())?, None);
        assert_eq!(db.get(n.to_be_bytes())?, None);
    }
    assert_eq!((written(), runtime.woken_count()), (before, 1));

    wait(&runtime, 0);
    assert_eq!(written(), before);
    wait(&runtime, 1_000_000);
    assert_eq!(written(), (before.0 + 1, before.1 + 1), "the time");

    db.put_with("late", "1", Attributes::expiring(db.now_ms() + 10))?;
    while db.get("late")?.is_some() {}
    db.put("tide", "low")?;
    let before = written();
    wait(&runtime, 1_000_000);
    assert_eq!((written(), runtime.woken_count()), (before, 0));
    Ok(())
}

/// Ten thousand values expire without any reads or writes. Their SSTables are compacted
/// automatically as soon as no snapshot sees the values, even if the store was closed in the
/// meantime.
#[test]
fn the_space_of_expired_values_is_reclaimed() -> Result<()> {
    let runtime = InlineRuntime::new(1);
    let options = Options::new().vfs(Arc::new(SimVfs::new()));
    let options = options.runtime(Arc::new(runtime.clone()));
    let db = options.clone().open(DIR)?;

    let mut batch = WriteBatch::new();
    let expires = Attributes::expiring(db.now_ms() + 10_000);
    for n in 0..10_000u32 {
        batch.put_with(n.to_be_bytes(), [7; 300], expires);
    }
    db.write(batch, Durability::Sync)?;
    db.put("stays", "1")?;
    db.flush()?;

    let size = || db.stats().levels.iter().map(|level| level.bytes).sum::<u64>();
    let pass = |seconds: u64| {
        for _ in 0..seconds {
            runtime.sleep_us(1_000_000);
            runtime.run_until_idle();
        }
    };

    pass(1);
    assert!(size() > 100_000, "{}", size());

    db.close()?;
    let db = options.open(DIR)?;
    let size = || db.stats().levels.iter().map(|level| level.bytes).sum::<u64>();
    let snapshot = db.snapshot();
    pass(20);
    assert!(size() > 100_000, "the snapshot sees them");

    drop(snapshot);
    pass(2);
    assert!(size() < 1000, "{} bytes are left", size());
    assert_eq!(db.iter().count(), 1);
    Ok(())
}

/// A program takes each snapshot before it drops the previous one, so a snapshot is always held.
/// Values that expired during a snapshot are compacted away once that snapshot is dropped.
#[test]
fn the_space_of_expired_values_is_reclaimed_while_snapshots_overlap() -> Result<()> {
    let runtime = InlineRuntime::new(1);
    let db = tiny(SimVfs::new(), &runtime).clock(Clock::System).open(DIR)?;
    let expires = Attributes::expiring(db.now_ms() + 10_000);
    let mut batch = WriteBatch::new();
    for n in 0..1000u32 {
        batch.put_with(n.to_be_bytes(), [7; 100], expires);
    }
    db.write(batch, Durability::Sync)?;
    db.flush()?;
    let entries = || db.tables().iter().map(|(_, table)| table.entries).sum::<u64>();
    let mut held = db.snapshot();
    for _ in 0..20 {
        runtime.sleep_us(1_000_000);
        runtime.run_until_idle();
        held = db.snapshot();
    }
    assert!(entries() < 10, "{} entries are left", entries());
    assert_eq!(held.iter().count(), 0);
    Ok(())
}

/// A runtime whose clock can be set ahead. Once it is armed, the next read of the clock first
/// renews the lease, and then advances the time past the old expiry time.
#[derive(Debug)]
struct RiggedClock {
    inner: InlineRuntime,
    ahead_ms: AtomicU64,
    db: OnceLock<Weak<Db>>,
    is_armed: AtomicBool,
}

impl RiggedClock {
    fn new() -> RiggedClock {
        let (inner, ahead_ms) = (InlineRuntime::new(1), AtomicU64::new(0));
        RiggedClock { inner, ahead_ms, db: OnceLock::new(), is_armed: AtomicBool::new(false) }
    }
}

impl Runtime for RiggedClock {
    fn now_ms(&self) -> u64 {
        if self.is_armed.swap(false, Ordering::Relaxed) {
            let db = self.db.get().and_then(Weak::upgrade).expect("an open store");
            db.put_with("lease", "renewed", Attributes::expiring(u64::MAX)).expect("in time");
            self.inner.sleep_us(2_000_000);
        }
        self.inner.now_ms() + self.ahead_ms.load(Ordering::Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        self.inner.monotonic_us()
    }

    fn random_u64(&self) -> u64 {
        self.inner.random_u64()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.inner.spawn(name, priority, step)
    }

    fn sleep_us(&self, us: u64) {
        self.inner.sleep_us(us);
    }
}

/// Persisting the time fails on a full disk. Space is available again before the next write, which
/// gets no error.
#[test]
fn failing_to_persist_the_time_on_a_full_disk_fails_no_later_write() -> Result<()> {
    let (vfs, runtime) = (FaultVfs::over_sim(SimVfs::new()), InlineRuntime::new(1));
    let db = tiny(vfs.clone(), &runtime).clock(Clock::System).open(Path::new(DIR))?;
    db.put_with("lease", "ada", db.expiring_in(Duration::from_secs(1)))?;
    wait(&runtime, 2_000_000);
    let (path_contains, error) = (".wal".to_owned(), FaultError::Enospc);
    vfs.add(Fault { op: OpKind::Write, path_contains, after: 0, times: Times::Always, error });
    assert_eq!(db.get("lease")?, None);
    wait(&runtime, 2_000_000);
    vfs.clear();
    db.put("lease", "bob").map(drop)
}

/// A read during the renewal of a lease finds the old value or the new one, never nothing.
#[test]
fn a_value_renewed_before_it_expires_is_never_absent() -> Result<()> {
    let readers: [fn(&Db) -> bool; 5] = [
        |db| db.get("lease").expect("a read").is_some(),
        |db| db.iter().next().is_some(),
        |db| db.snapshot().get("lease").expect("a read").is_some(),
        |db| db.get_traced("lease").1.expect("a read").is_some(),
        |db| {
            let mut cursor = db.cursor();
            cursor.first().expect("a read");
            cursor.valid()
        },
    ];
    for (n, is_there) in readers.iter().enumerate() {
        let runtime = Arc::new(RiggedClock::new());
        let options = Options::new().vfs(Arc::new(SimVfs::new())).runtime(runtime.clone());
        let db = Arc::new(options.open(DIR)?);
        runtime.db.set(Arc::downgrade(&db)).expect("once");
        db.put_with("lease", "ada", Attributes::expiring(db.now_ms() + 1000))?;
        runtime.is_armed.store(true, Ordering::Relaxed);
        assert!(is_there(&db), "reader {n}");
        assert_eq!(db.get("lease")?.as_deref(), Some(&b"renewed"[..]));
    }
    Ok(())
}

/// The system clock is a day ahead and is then corrected. Only a compaction has relied on the wrong
/// time. The store's time continues from the later value, so a TTL of one minute still lasts one
/// minute, also after reopening.
#[test]
fn a_ttl_keeps_its_length_after_the_system_clock_is_corrected() -> Result<()> {
    let runtime = Arc::new(RiggedClock::new());
    let options = Options::new().vfs(Arc::new(SimVfs::new())).runtime(runtime.clone());
    runtime.ahead_ms.store(86_400_000, Ordering::Relaxed);
    let db = options.clone().open(DIR)?;
    db.put("tide", "low")?;
    db.flush()?;
    db.wait_for_compactions()?;
    runtime.ahead_ms.store(0, Ordering::Relaxed);
    assert!(db.now_ms() > runtime.now_ms() + 80_000_000);
    db.put_with("lease", "ada", db.expiring_in(Duration::from_secs(60)))?;
    db.close()?;
    let db = options.open(DIR)?;
    assert!(db.get("lease")?.is_some());
    runtime.sleep_us(60_000_000);
    assert_eq!(db.get("lease")?, None);
    Ok(())
}

/// A manual compaction terminates, although more values keep expiring.
#[test]
fn a_manual_compaction_ends_while_values_expire() -> Result<()> {
    let db = open(&SimVfs::new(), Clock::System);
    let began = db.now_ms();
    for n in 0..2000u64 {
        // Scatter the expiry times, so that a value has just expired wherever the compaction is.
        let expires = Attributes::expiring(began + 1450 + n * 7919 % 2000 * 3);
        let mut batch = WriteBatch::new();
        batch.put_with(n.to_be_bytes(), [7; 20], expires);
        db.write(batch, Durability::Buffered)?;
    }
    db.flush()?;
    db.wait_for_compactions()?;
    let before = db.stats().compactions;
    db.compact::<&str, _>(..)?;
    let jobs = db.stats().compactions - before;
    assert!(jobs < 100, "{jobs} merges");
    Ok(())
}

/// With `Clock::Written`, a compaction uses only a time that has been flushed to SSTables. So it
/// never drops a value that would be unexpired after a power failure.
#[test]
fn a_compaction_relies_only_on_a_durable_time() -> Result<()> {
    let sim = SimVfs::new();
    let runtime = InlineRuntime::new(1);
    let options = || tiny(sim.clone(), &runtime).clock(Clock::Written);

    // This strategy leaves several SSTables to the next handle.
    let db = options().strategy(Strategy::Fifo { size_max: 1 << 30 }).open(DIR)?;
    for _ in 0..8 {
        for key in ["crab", "tide"] {
            db.put_with(key, "1", Attributes::expiring(100))?;
        }
        db.flush()?;
    }
    db.close()?;

    let db = options().strategy(Strategy::Leveled).open(DIR)?;
    db.put("wave", "1")?;
    db.flush()?;
    db.write(WriteBatch::new().set_time(200).clone(), Durability::Buffered)?;
    let before = db.stats();
    runtime.run_until_idle();
    assert!(db.stats().compactions > before.compactions);
    assert_eq!(db.stats().flushes, before.flushes);

    let left = open(&sim.crash(&CrashPlan::LOSE_ALL), Clock::Written);
    assert_eq!((left.now_ms(), keys(left.iter()).as_str()), (0, "crabtidewave"));
    Ok(())
}

/// The store flushes a written time by itself, if expired data waits for that.
#[test]
fn a_written_time_is_flushed_to_free_expired_data() -> Result<()> {
    let sim = SimVfs::new();
    let db = open(&sim, Clock::Written);
    for n in 0..100u32 {
        db.put_with(n.to_be_bytes(), "1", Attributes::expiring(100))?;
    }
    db.flush()?;
    db.write(WriteBatch::new().set_time(200).clone(), Durability::Buffered)?;
    assert_eq!(db.iter().count(), 0);

    // The store flushes its time before it drops the values. Otherwise the time would be 0 here.
    db.wait_for_compactions()?;
    let left = open(&sim.crash(&CrashPlan::LOSE_ALL), Clock::Written);
    assert_eq!((left.now_ms(), left.iter().count()), (200, 0));
    db.flush()?;
    db.wait_for_compactions()?;
    assert!(db.stats().levels.iter().map(|level| level.tables).sum::<u64>() <= 1);
    Ok(())
}

/// A transaction that finds an expired value persists the time in its own store, even if the
/// transaction fails. When it reads a different store, it acts like any other reader.
#[test]
fn a_transaction_writes_the_time_of_its_own_store() -> Result<()> {
    let (one, other) = (open(&SimVfs::new(), Clock::System), open(&SimVfs::new(), Clock::System));
    let other = Arc::new(other);
    for db in [&one, &*other] {
        db.put_with("lease", "ada", Attributes::expiring(1))?;
    }
    let seqno = |db: &Db| db.stats().last_seqno.0;
    let db = Arc::clone(&other);
    let left = one.transact(move |_| -> Result<bool> { Ok(db.get("lease")?.is_some()) })?;
    assert!(!left);
    assert_eq!((seqno(&one), seqno(&other)), (1, 1));
    let failed = one.transact(|tx| -> Result<()> {
        assert_eq!(tx.get("lease")?, None);
        Err(Error::ReadOnly)
    });
    assert!(matches!(failed, Err(Error::ReadOnly)));
    assert_eq!(seqno(&one), 2, "the time");
    other.put("tide", "low")?;
    assert_eq!(seqno(&other), 3, "the time, and the tide");
    Ok(())
}

/// Reads still succeed if the time cannot be persisted. The next write reports the failure, and the
/// write after that persists the time.
#[test]
fn expired_keys_can_be_read_on_a_full_disk() -> Result<()> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let vfs = FaultVfs::over_sim(sim.clone());
    let options = tiny(vfs.clone(), &runtime).clock(Clock::System).memtable_size(1 << 20);
    let db = options.open(Path::new(DIR))?;

    for n in 0..30u32 {
        db.put_with(n.to_be_bytes(), "1", Attributes::expiring(db.now_ms() + 1_000_000))?;
        // Add enough permanent entries that no compaction runs just to drop the expired ones.
        db.put((100 + n).to_be_bytes(), "1")?;
        db.put((200 + n).to_be_bytes(), "1")?;
    }
    db.flush()?;

    let (path_contains, error) = (".sst".to_owned(), FaultError::Enospc);
    vfs.add(Fault { op: OpKind::Create, path_contains, after: 0, times: Times::Always, error });
    db.put("one", "more")?;
    assert!(db.flush().is_err());

    wait(&runtime, 2_000_000_000);
    let before = db.stats();
    assert_eq!(db.get(7u32.to_be_bytes())?, None);
    for _ in 0..3 {
        assert_eq!(db.iter().count(), 61);
        assert_eq!(db.get_in_memory(7u32.to_be_bytes())?, None);
        wait(&runtime, 1_000_000);
    }
    assert_eq!(db.stats().last_seqno, before.last_seqno);
    assert!(matches!(db.put("two", "more"), Err(Error::Io { .. })), "the next write is told");

    vfs.clear();
    db.put("two", "more")?;
    let left = open(&sim.crash(&CrashPlan::LOSE_ALL), Clock::System);
    assert_eq!(left.get(7u32.to_be_bytes())?, None);
    Ok(())
}

/// A snapshot that is used after its store was closed writes nothing to the store.
#[test]
fn a_snapshot_of_a_closed_store_writes_no_time() -> Result<()> {
    let sim = SimVfs::new();
    let db = open(&sim, Clock::System);
    db.put_with("lease", "ada", Attributes::expiring(1))?;
    db.close()?;
    let db = open(&sim, Clock::System);
    let snapshot = db.snapshot();
    drop(db);
    assert_eq!(snapshot.get("lease")?, None);
    drop(snapshot);
    assert!(open(&sim, Clock::System).recovery().clean);
    Ok(())
}

/// A compaction has used a time that was never written. Setting an earlier time still takes effect.
#[test]
fn a_wrong_time_that_was_never_written_can_be_corrected() -> Result<()> {
    let clock = Arc::new(MovableClock::default());
    let db = Options::new().vfs(Arc::new(SimVfs::new())).runtime(clock.clone()).open(DIR)?;
    db.put("setting", "no TTL")?;
    clock.set_ahead_ms(365 * 86_400_000);
    db.flush()?;
    db.wait_for_compactions()?;

    clock.set_ahead_ms(0);
    set_store_time(&db, clock.now_ms() + 1000)?;

    assert!(db.ahead_ms() < 60_000);
    Ok(())
}

/// A clock that was wrong once does not spoil the store forever: its owner can correct the time.
#[test]
fn a_wrong_store_time_can_be_corrected() -> Result<()> {
    let sim = SimVfs::new();
    let db = open(&sim, Clock::System);
    let now = db.now_ms();
    set_store_time(&db, now + (1 << 40))?;
    let lease = Attributes::expiring(now + 1_000_000);
    db.put_with("lease", "ada", lease)?;
    assert_eq!(db.get("lease")?, None);
    db.flush()?;
    db.wait_for_compactions()?;
    set_store_time(&db, now)?;
    db.put_with("lease", "ada", lease)?;
    assert!(db.get("lease")?.is_some());
    assert!(db.now_ms() < now + 1_000_000);
    db.close()?;
    assert!(open(&sim, Clock::System).get("lease")?.is_some());
    Ok(())
}

/// The system clock jumps ahead by a year, and back. The reader may or may not have seen the wrong time
/// in the files, and leaves the future only if the writer does.
#[test]
fn a_refreshed_reader_follows_a_corrected_clock() -> Result<()> {
    for sees_wrong_time in [false, true] {
        for is_corrected in [false, true] {
            let clock = Arc::new(MovableClock::default());
            let options = Options::new().vfs(Arc::new(SimVfs::new())).runtime(clock.clone());
            let db = options.clone().open(DIR)?;
            let in_an_hour = Attributes::expiring(clock.now_ms() + 3_600_000);
            db.put_with("old", "1", in_an_hour)?;
            let reader = options.open_read_only(DIR)?;

            clock.set_ahead_ms(365 * 86_400_000);
            assert!(db.get("old")?.is_none() && reader.get("old")?.is_none());
            db.put("other", "saves the wrong time")?;
            if sees_wrong_time {
                reader.refresh()?;
            }

            clock.set_ahead_ms(0);
            if is_corrected {
                db.write(WriteBatch::new().set_time(clock.now_ms()).clone(), Durability::Sync)?;
            }
            db.put_with("new", "1", in_an_hour)?;
            reader.refresh()?;

            assert_eq!(db.get("new")?.is_some(), is_corrected);
            assert_eq!(reader.get("new")?.is_some(), is_corrected, "{sees_wrong_time}");
        }
    }
    Ok(())
}
