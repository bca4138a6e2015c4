//! Tests the change feed. A copy built from the feed equals the store, and a consumer that cannot
//! continue gets a resync error.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{
    Attributes, ChangePosition, Changes, Db, Durability, Error, Keyspace, Op, Options, Result,
    WriteBatch,
};

use crate::stores::history::{DIR, tiny};
use crate::support::by_tier;

const LONG: Duration = Duration::from_secs(60);

fn options(sim: &SimVfs, runtime: &InlineRuntime) -> Options {
    tiny(sim.clone(), runtime).old_logs_size(1 << 30)
}

fn fresh() -> Result<(SimVfs, InlineRuntime, Db)> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let db = options(&sim, &runtime).open(DIR)?;
    Ok((sim, runtime, db))
}

/// Key, value and attributes.
type Pair = (Vec<u8>, Vec<u8>, Attributes);

fn contents(db: &Db) -> Result<Vec<Pair>> {
    db.everything().map(|pair| pair.map(|(key, it)| (key, it.to_vec(), it.attributes()))).collect()
}

/// Returns the concatenated keys of each change that is available now.
fn keys(changes: &mut Changes) -> Result<Vec<String>> {
    let key = |op: Op<'_>| String::from_utf8_lossy(op.key()).into_owned();
    changes.map(|change| Ok(change?.batch.ops().map(key).collect())).collect()
}

fn since(db: &Db, position: ChangePosition) -> Result<Vec<String>> {
    keys(&mut db.changes_since(position)?)
}

fn buffered(db: &Db, key: &str) -> Result<()> {
    db.write(WriteBatch::new().put(key, "v").clone(), Durability::Buffered).map(drop)
}

fn ingest(db: &Db, key: &str) -> Result<()> {
    let mut writer = db.ingest_writer()?;
    writer.put(key, "loaded")?;
    writer.commit().map(drop)
}

fn is_resync_error<T>(result: Result<T>, why: &str) -> bool {
    matches!(result, Err(Error::BeginAgain(reason)) if reason.contains(why))
}

/// A consumer that maintains a copy of the store and saves its position as text.
struct Copier {
    is_outside: bool,
    copy: Db,
    changes: Option<Changes>,
    position: Option<String>,
}

impl Copier {
    fn new(is_outside: bool) -> Result<Copier> {
        let copy =
            Options::new().vfs(Arc::new(SimVfs::new())).runtime(Arc::new(InlineRuntime::new(1)));
        Ok(Copier { is_outside, copy: copy.open(DIR)?, changes: None, position: None })
    }

    /// Copies up to `count` changes.
    fn follow(&mut self, db: &Db, options: &Options, count: usize) -> Result<()> {
        if self.changes.is_none() {
            let db =
                if self.is_outside { options.clone().open_read_only(DIR)? } else { db.clone() };
            self.changes = Some(match &self.position {
                Some(position) => db.changes_since(position.parse()?)?,
                None => db.changes()?,
            });
        }
        let changes = self.changes.as_mut().expect("it follows");
        for change in changes.by_ref().take(count) {
            self.copy.write(change?.batch, Durability::Buffered)?;
        }
        self.position = Some(changes.reached().expect("nothing is that large").to_string());
        Ok(())
    }
}

fn random_write(db: &Db, dice: &mut SplitMix64) -> Result<()> {
    let keyspace = match dice.below(6) {
        0 => db.keyspace(&format!("space {}", dice.below(5)))?,
        _ => Keyspace::DEFAULT,
    };
    let (key, value) = (|n: u64| keyspace.key(format!("{n:02}")), dice.next_u64().to_string());

    if dice.below(25) == 0 {
        let (mut writer, first) = (db.ingest_writer()?, dice.below(50));
        writer.put_with(key(first), value.repeat(60), Attributes::expiring(1 << 60))?;
        writer.delete(key(first + 1))?;
        if dice.below(2) == 0 {
            // The ingest then skips sequence numbers.
            buffered(db, "between")?;
        }
        return writer.commit().map(drop);
    }

    let mut batch = WriteBatch::new();
    for _ in 0..=dice.below(3) {
        let n = dice.below(50);
        match dice.below(12) {
            0 => batch.delete_range(key(n)..key(n + 4)),
            1 | 2 => batch.delete(key(n)),
            3 => batch.put_with(key(n), &value, Attributes { expires_ms: Some(1 << 60), tag: 7 }),
            _ => batch.put(key(n), value.repeat(dice.below(9) as usize)),
        };
    }

    let durability = if dice.below(3) == 0 { Durability::Sync } else { Durability::Buffered };
    db.write(batch, durability).map(drop)
}

/// Runs one consumer on the writer's handle and one on a read-only handle. They start late, read at
/// their own pace, and restart from their saved positions. If all WALs are retained, they never
/// need a resync, unless a power failure has removed unread writes from a retained WAL. No power
/// failure undoes a change that they have received.
#[test]
fn a_copy_built_from_the_changes_equals_the_store() -> Result<()> {
    let mut begun_again = 0;
    for seed in 0..by_tier(2, 40) {
        let (mut sim, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
        let is_short = seed % 4 == 0;
        let options =
            |sim: &SimVfs| options(sim, &runtime).old_logs_size(if is_short { 1 } else { 1 << 30 });
        let (mut db, mut dice) = (options(&sim).open(DIR)?, SplitMix64::new(seed));
        let mut copiers = [Copier::new(false)?, Copier::new(true)?];
        let mut may_miss = [is_short; 2];

        for step in 0..=300 {
            let choice = if step == 300 { 0 } else { dice.below(50) };
            match choice {
                0 | 1 => db.sync()?,
                2 => db.flush()?,
                3 => db.compact("0".."9")?,
                4 | 5 => runtime.run_until_idle(),
                end @ 6..=8 => {
                    let plans: Vec<_> = CrashPlan::all(seed).collect();
                    let plan = &plans[dice.below(plans.len() as u64) as usize];
                    let flushed = db.tables().iter().map(|(_, it)| it.max_seqno).max();
                    for (copier, may_miss) in copiers.iter_mut().zip(&mut may_miss) {
                        copier.changes = None;
                        let at = copier.position.as_deref().map(str::parse).transpose()?;
                        *may_miss |= end == 8 && at.map(ChangePosition::seqno) < flushed;
                    }

                    sim = match end {
                        6 => sim,
                        7 => sim.kill(),
                        _ => sim.crash(plan),
                    };
                    drop(db);
                    db = options(&sim).open(DIR)?;

                    for position in copiers.iter().filter_map(|it| it.position.as_ref()) {
                        let told = position.parse::<ChangePosition>()?.seqno();
                        assert!(told <= db.snapshot().seqno(), "{seed}: {told} was taken back");
                    }
                }
                9..=11 => copiers[dice.below(2) as usize].changes = None,
                _ => random_write(&db, &mut dice)?,
            }

            for (copier, may_miss) in copiers.iter_mut().zip(&mut may_miss) {
                let count = match choice {
                    0 => usize::MAX,
                    _ if step > 20 && dice.below(3) == 0 => 1 + dice.below(8) as usize,
                    _ => continue,
                };

                match copier.follow(&db, &options(&sim), count) {
                    Err(Error::BeginAgain(why)) => {
                        assert!(*may_miss, "{seed}, step {step}: {why}");
                        (*copier, *may_miss) = (Copier::new(copier.is_outside)?, is_short);
                        copier.follow(&db, &options(&sim), count)?;
                        begun_again += 1;
                    }
                    other => other.unwrap_or_else(|error| panic!("{seed}, step {step}: {error}")),
                }

                if choice == 0 {
                    assert!(contents(&copier.copy)? == contents(&db)?, "{seed}, step {step}");
                    *may_miss = is_short;
                }
            }
        }
    }

    assert!(begun_again > 0, "the short logs never were too short");
    Ok(())
}

/// The feed emits whole batches. A buffered batch appears after its sync or flush, and a failed
/// batch never appears. This holds for the writer's handle and for a read-only handle.
#[test]
fn the_feed_emits_only_durable_writes() -> Result<()> {
    let (sim, runtime) = (SimVfs::new(), InlineRuntime::new(1));
    let faulty = FaultVfs::new(Arc::new(sim.clone()));
    let db = tiny(faulty.clone(), &runtime).open(DIR)?;
    let reader = options(&sim, &runtime).open_read_only(DIR)?;
    let mut both = [db.changes_since(db.position()?)?, reader.changes_since(reader.position()?)?];
    let mut told = |wanted: &[&str]| {
        both.iter_mut().try_for_each(|changes| keys(changes).map(|it| assert_eq!(it, wanted)))
    };

    db.write(WriteBatch::new().put("a", "1").delete("b").clone(), Durability::Sync)?;
    buffered(&db, "c")?;
    told(&["ab"])?;

    db.sync()?;
    buffered(&db, "d")?;
    told(&["c"])?;
    assert_eq!(reader.position()?.seqno().0, 3);

    db.flush()?;
    told(&["d"])?;

    faulty.add(Fault {
        op: OpKind::Sync,
        path_contains: String::new(),
        after: 0,
        times: Times::Always,
        error: FaultError::Eio,
    });
    assert!(db.put("e", "never").is_err());
    told(&[])
}

/// Checks right before each sync, when the files hold the most unsynced data. This includes the
/// syncs of flushes, ingests and new manifests.
#[test]
fn no_power_failure_undoes_a_change_that_another_process_received() -> Result<()> {
    let (sim, _, db) = fresh()?;
    let start = db.position()?;

    let looks = Arc::new(parking_lot::Mutex::new(Vec::new()));
    let noted = Arc::clone(&looks);
    sim.set_observer(Box::new(move |_, disk| {
        let open = |sim: &SimVfs| options(sim, &InlineRuntime::new(1)).open_read_only(DIR);
        let look = || {
            let mut changes = open(&disk.kill())?.changes_since(start)?;
            keys(&mut changes)?;
            let left = open(&disk.crash(&CrashPlan::LOSE_ALL))?.snapshot().seqno();
            Ok((changes.reached().expect("a position").seqno(), left))
        };
        noted.lock().push(look());
    }));

    let mut dice = SplitMix64::new(1);
    for round in 0..by_tier(2, 8) {
        (0..5).try_for_each(|_| random_write(&db, &mut dice))?;
        buffered(&db, "last")?;
        if round % 2 == 0 { db.flush()? } else { ingest(&db, "loaded")? }
    }
    sim.clear_observer();

    let looks = std::mem::take(&mut *looks.lock()).into_iter().collect::<Result<Vec<_>>>()?;
    assert!(looks.iter().all(|(told, left)| told <= left), "{looks:?}");
    assert!(looks.last().is_some_and(|(told, _)| told.0 > by_tier(10, 50)), "{looks:?}");
    Ok(())
}

/// Only the last chunk of a large ingest has a position. The feed emits the ingest even after a
/// compaction has removed its SSTables.
#[test]
fn a_large_ingest_is_emitted_in_chunks() -> Result<()> {
    let runtime = InlineRuntime::new(1);
    let options = Options::new().vfs(Arc::new(SimVfs::new())).runtime(Arc::new(runtime.clone()));
    let db = options.table_size(1 << 20).open(DIR)?;
    db.put("0500", "old")?;
    let before = db.position()?;
    let mut writer = db.ingest_writer()?;
    (0..1000).try_for_each(|n| writer.put(format!("{n:04}"), [b'v'; 3000]))?;
    let seqno = writer.commit()?;
    db.delete_prefix("0")?;
    // The undo of the range delete ends after ten minutes.
    beachdb::runtime::Runtime::sleep_us(&runtime, 601_000_000);
    db.compact("0".."1")?;
    assert!(db.tables().is_empty());
    let all = db.changes_since(before)?.collect::<Result<Vec<_>>>()?;
    let positions: Vec<_> = all.iter().map(|it| it.position.map(ChangePosition::seqno)).collect();
    assert_eq!(positions, [None, None, Some(seqno), Some(seqno.plus(1))]);
    assert_eq!(all.iter().map(|it| it.batch.len()).sum::<usize>(), 1001);
    Ok(())
}

/// Ingested SSTables that are retained for the feed have the same limits as retained WALs, and are
/// deleted together with them.
#[test]
fn ingested_tables_are_retained_like_wals() -> Result<()> {
    for (limit, count) in [(0, 0), (1, 1), (1 << 30, 96)] {
        let sim = SimVfs::new();
        let db = tiny(sim.clone(), &InlineRuntime::new(1)).old_logs_size(limit).open(DIR)?;
        let kept =
            || sim.dump().keys().filter(|it| it.to_string_lossy().ends_with(".ingest.old")).count();
        (0..100).try_for_each(|_| ingest(&db, "tide"))?;
        assert_eq!(kept(), count);
        (0..98).try_for_each(|_| db.put("a", "1").and_then(|_| db.flush()))?;
        assert_eq!(kept(), 0);
        ingest(&db, "tide")?;
        db.erase_history()?;
        assert_eq!(kept(), 0);
    }
    Ok(())
}

/// The missing change may be a batch or an ingest. A consumer that has missed nothing continues
/// even though its WAL is gone.
#[test]
fn a_gap_in_the_feed_is_reported() -> Result<()> {
    let (sim, runtime, db) = fresh()?;
    let before = db.position()?;
    db.put("a", "1")?;
    let after = db.position()?;
    db.erase_history()?;
    let reader = options(&sim, &runtime).open_read_only(DIR)?;
    for db in [&db, &reader] {
        assert!(is_resync_error(since(db, before), "no longer retained"));
        assert_eq!(since(db, after)?, [""; 0]);
    }
    ingest(&db, "a")?;
    assert_eq!(since(&db, after)?, ["a"]);
    db.erase_history()?;
    let mut changes = db.changes_since(after)?;
    assert!(is_resync_error(changes.wait(LONG), "no longer retained"));
    assert!(changes.next().is_none() && changes.reached().is_none() && changes.wait(LONG).is_err());
    Ok(())
}

/// A checkpoint is a different store. A directory restored from an older copy has the same ids as
/// the original, and soon the same sequence numbers.
#[test]
fn a_position_of_another_history_is_refused() -> Result<()> {
    for write in [ingest, |db: &Db, key: &str| db.put(key, "v").map(drop)] {
        let (sim, runtime, db) = fresh()?;
        db.put("a", "1").and_then(|_| db.flush())?;
        let common = db.position()?;
        db.close()?;
        let old = sim.kill();
        let db = options(&sim, &runtime).open(DIR)?;
        write(&db, "b")?;
        let position = db.position()?;
        db.checkpoint("/copy")?;
        let copy = options(&sim, &runtime).open("/copy")?;
        assert!(is_resync_error(since(&copy, position), ""));
        assert_eq!(keys(&mut copy.changes()?)?, ["ab"]);

        let back = options(&old, &runtime).open(DIR)?;
        assert!(is_resync_error(since(&back, position), "restore"));
        write(&back, "c")?;
        assert_eq!(back.position()?.seqno(), position.seqno());
        assert!(is_resync_error(since(&back, position), "restore"));
        assert_eq!(since(&back, common)?, ["c"]);
    }
    Ok(())
}

/// If any character of a position is changed, the position is either rejected or still leads to the
/// same changes.
#[test]
fn a_mistyped_position_does_no_harm() -> Result<()> {
    let (_, _, db) = fresh()?;
    db.put("a", "1").and_then(|_| db.put("b", "2"))?;
    let text = db.position()?.to_string();
    db.put("c", "3").and_then(|_| db.flush())?;
    for at in 0..text.len() {
        for other in
            ["", "0", "1", "9", "f", "-", "+", "é", "99999999999999999", "99999999999999999999"]
        {
            let typed = format!("{}{other}{}", &text[..at], &text[at + 1..]);
            match typed.parse().and_then(|position| since(&db, position)) {
                Ok(keys) => assert_eq!(keys, ["c"], "{typed}"),
                Err(Error::InvalidArgument(_) | Error::BeginAgain(_)) => {}
                Err(error) => panic!("{typed}: {error}"),
            }
        }
    }
    Ok(())
}

#[test]
fn corruption_in_the_live_wal_is_an_error() -> Result<()> {
    let (sim, _, db) = fresh()?;
    let before = db.position()?;
    db.put("a", "to be damaged")?;
    let wal = sim.list(Path::new(DIR))?.into_iter().find(|it| it.ends_with(".wal")).expect("a log");
    sim.corrupt(Path::new(DIR).join(wal), |bytes| {
        let at = bytes.windows(7).position(|it| it == b"damaged").expect("the value");
        bytes[at] ^= 1;
    })?;
    assert!(matches!(since(&db, before), Err(Error::Corruption(_))));
    Ok(())
}

/// Counts the reads of the WAL, which fetch 16 KiB at a time. Neither a poll nor a new consumer
/// rereads the WAL from its beginning.
#[test]
fn a_consumer_reads_only_the_new_part_of_the_wal() -> Result<()> {
    let faulty = FaultVfs::new(Arc::new(SimVfs::new()));
    let options = Options::new().vfs(Arc::new(faulty.clone()));
    let db = options.clone().open(DIR)?;
    (0..1000).try_for_each(|_| db.put("tide", [b'v'; 4000]).map(drop))?;
    for handle in [db.clone(), options.open_read_only(DIR)?] {
        let position = handle.position()?;
        let before = faulty.op_log()[&OpKind::Read];
        let mut changes = handle.changes_since(position)?;
        assert_eq!(keys(&mut changes)?, [""; 0]);
        db.put("a", "1")?;
        assert_eq!(keys(&mut changes)?, ["a"]);
        let reads = faulty.op_log()[&OpKind::Read] - before;
        assert!((1..40).contains(&reads), "{reads}");
    }
    Ok(())
}

/// Uses real threads and files. On the writer's handle, each change is visible to reads by the time
/// it is emitted. Closing the store ends a consumer's wait.
#[test]
fn consumers_keep_up_with_writers() -> Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = Options::new().memtable_size(64 << 10).old_logs_size(1 << 30).open(dir.path())?;
    let (start, outside) = (db.position()?, Db::open_read_only(dir.path())?);

    let follow = |handle: &Db, is_inside: bool| -> Result<Changes> {
        let mut changes = handle.changes_since(start)?;
        for count in 1..=400 {
            let change = changes.wait(LONG)?.expect("a change");
            let op = change.batch.ops().next().expect("an operation");
            assert_eq!(op.value(), count.to_string().as_bytes());
            assert!(
                !is_inside
                    || Some(handle.snapshot().seqno()) >= change.position.map(|it| it.seqno())
            );
        }
        Ok(changes)
    };

    let count = |tx: &mut beachdb::Transaction| -> Result<()> {
        let next = tx.last_seqno().0 / 2 + 1;
        tx.put("count", next.to_string()).put(next.to_string(), [0; 1000]);
        Ok(())
    };

    std::thread::scope(|scope| {
        let inside = scope.spawn(|| follow(&db, true)?.wait(LONG));
        let outside = scope.spawn(|| follow(&outside, false)?.wait(Duration::ZERO));
        let writers =
            [(); 4].map(|()| scope.spawn(|| (0..100).try_for_each(|_| db.transact(count))));
        writers.into_iter().try_for_each(|it| it.join().expect("a writer"))?;

        assert!(outside.join().expect("a follower")?.is_none());
        db.clone().close()?;
        assert!(matches!(inside.join().expect("a follower"), Err(Error::Closed)));
        Ok(())
    })
}

#[test]
fn a_position_that_is_too_old_does_not_look_caught_up() -> Result<()> {
    let (sim, runtime, db) = fresh()?;
    db.put("a", "1")?;
    db.erase_history()?;
    let position = db.position()?;
    db.put("missed", "2")?;
    db.erase_history()?;
    buffered(&db, "not synced")?;
    let outside = options(&sim, &runtime).open_read_only(DIR)?;
    assert!(is_resync_error(since(&outside, position), "no longer retained"));
    Ok(())
}

/// Removing the manifests that name a deleted key does not disturb a consumer that has caught up.
#[test]
fn a_current_position_survives_a_full_compaction() -> Result<()> {
    let (sim, runtime, db) = fresh()?;
    db.put("secret", "1")?;
    db.flush()?;
    db.delete("secret")?;
    let position = db.position()?;
    let outside = options(&sim, &runtime).open_read_only(DIR)?;
    let mut live = [db.changes_since(position)?, outside.changes_since(position)?];
    db.erase_history()?;
    db.erase_history()?;
    assert!(!sim.dump().values().any(|bytes| bytes.windows(6).any(|it| it == b"secret")));
    db.put("later", "1")?;
    for changes in &mut live {
        assert_eq!(keys(changes)?, ["later"]);
    }
    assert_eq!(since(&outside, position)?, ["later"]);
    Ok(())
}

/// The flush ends while a transaction that writes nothing holds the WAL.
#[test]
#[allow(clippy::disallowed_methods, reason = "the race needs real threads")]
fn a_flush_during_a_transaction_reaches_consumers_in_other_processes() -> Result<()> {
    use std::sync::Barrier;

    use beachdb::{Event, Listener};

    #[derive(Debug)]
    struct Pauses(Barrier);
    impl Listener for Pauses {
        fn event(&self, event: &Event) {
            if matches!(event, Event::FlushBegun { .. }) {
                self.0.wait();
                self.0.wait();
            }
        }
    }
    let (dir, pauses) =
        (tempfile::tempdir().expect("a directory"), Arc::new(Pauses(Barrier::new(2))));
    let db = Options::new().listener(pauses.clone()).open(dir.path())?;
    let mut changes = Db::open_read_only(dir.path())?.changes_since(db.position()?)?;
    buffered(&db, "tide")?;
    std::thread::scope(|scope| {
        scope.spawn(|| db.flush().expect("a flush"));
        pauses.0.wait();
        let store = db.clone();
        db.transact_with(Durability::Buffered, move |_| -> Result<()> {
            pauses.0.wait();
            crate::support::until("the flush ends", || (store.stats().flushes > 0).then_some(()));
            std::thread::sleep(Duration::from_millis(20));
            Ok(())
        })
    })?;
    assert!(changes.wait(LONG)?.is_some());
    Ok(())
}

#[test]
fn a_copy_refuses_a_keyspace_whose_number_or_name_it_has_used() -> Result<()> {
    for own in [&["orders"][..], &["other", "users"]] {
        let ((.., db), (.., copy)) = (fresh()?, fresh()?);
        own.iter().try_for_each(|name| copy.keyspace(name).map(drop))?;
        db.put(db.keyspace("users")?.key("ada"), "her password")?;
        let copied =
            db.changes()?.try_for_each(|it| copy.write(it?.batch, Durability::Sync).map(drop));
        assert!(
            matches!(copied, Err(Error::InvalidArgument(why)) if why.contains("keyspaces of its own"))
        );
        assert_eq!(copy.keyspaces()?, []);
    }
    Ok(())
}

#[test]
fn an_idle_consumer_does_not_keep_listing_a_large_directory() -> Result<()> {
    let (sim, runtime, db) = fresh()?;
    (0..300)
        .try_for_each(|number| sim.install(Path::new(DIR).join(format!("{number}.txt")), b""))?;
    let vfs = FaultVfs::new(Arc::new(sim.clone()));
    let outside = options(&sim, &runtime).vfs(Arc::new(vfs.clone())).open_read_only(DIR)?;
    let mut changes = outside.changes_since(db.position()?)?;
    for key in ["first", "second"] {
        (0..3).try_for_each(|_| keys(&mut changes).map(drop))?;
        let listed = vfs.op_log()[&OpKind::List];
        (0..20).try_for_each(|_| keys(&mut changes).map(drop))?;
        assert_eq!(vfs.op_log()[&OpKind::List], listed);
        db.put(key, "")?;
        db.flush()?;
        db.put("in the next log", "")?;
        assert_eq!(keys(&mut changes)?, [key, "in the next log"]);
    }
    Ok(())
}
