//! Simulates a power failure at every disk operation of a history, in every way that the simulated disk supports.
//!
//! After each operation that changes the disk, each [`CrashPlan`] produces a disk image. Each new
//! image is opened, checked against the oracle, written to, and opened again. For some images, the
//! recovery is itself crashed at each of its operations. For some of the resulting images, the next
//! recovery is crashed too. A kill, which keeps the kernel's page cache, is also checked at each
//! operation.

use std::collections::HashSet;
use std::path::Path;
use std::sync::Arc;

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::artifact::{Artifact, FaultScenario};
use crate::Error;
use crate::lab::model::counts::counts;
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::{Oracle, Violation, ensure, expect_ok};
use crate::lab::model::runner::{
    DIR, Happened, HistoryRunner, live_tables, store_files, table_files,
};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::Vfs;
use crate::vfs::sim::{CrashPlan, SimVfs};

/// For one in this many disk images, the test also simulates crashes during recovery. The same
/// ratio applies to the images that those crashes leave.
const RECOVERY_CRASH_ONE_IN: u64 = 61;

/// When simulating crashes during recovery, try only one in this many crash plans at each disk
/// operation.
const RECOVERY_PLAN_STRIDE: usize = 7;

/// The seed for opening a disk image to check it. File ids are derived from the seed, so it must
/// differ from the seeds of the histories.
const CHECK_SEED: u64 = 7000;
/// The seed for opening a disk image to simulate crashes during its recovery. It must also differ
/// from the seeds of the histories.
const RECOVERY_SEED: u64 = 3000;

/// One crash.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(from = "CrashJson", into = "CrashJson")]
pub struct Crash {
    /// The number of disk operations before the crash. The count does not restart after a kill. For
    /// a crash during recovery, the count starts when the store begins to open.
    pub op: u64,
    /// Which unsynced data the power failure loses. `None` for a kill.
    pub plan: Option<CrashPlan>,
}

impl Crash {
    /// Returns the disk image that this crash leaves.
    fn image(self, vfs: &SimVfs) -> SimVfs {
        match self.plan {
            Some(plan) => vfs.crash(&plan),
            None => vfs.kill(),
        }
    }
}

/// The JSON form of a `Crash` in a failure artifact.
#[derive(Serialize, Deserialize)]
#[serde(untagged)]
enum CrashJson {
    Killed {
        op: u64,
        kill: bool,
    },
    PowerLost {
        op: u64,
        #[serde(flatten)]
        plan: CrashPlan,
    },
}

impl From<CrashJson> for Crash {
    fn from(json: CrashJson) -> Crash {
        match json {
            CrashJson::Killed { op, .. } => Crash { op, plan: None },
            CrashJson::PowerLost { op, plan } => Crash { op, plan: Some(plan) },
        }
    }
}

impl From<Crash> for CrashJson {
    fn from(Crash { op, plan }: Crash) -> CrashJson {
        match plan {
            None => CrashJson::Killed { op, kill: true },
            Some(plan) => CrashJson::PowerLost { op, plan },
        }
    }
}

counts! {
    /// The totals of a campaign.
    PowerCounts {
        /// Histories that were run.
        #[serde(rename = "cycles")]
        histories: u64,
        /// Disk images created by simulated crashes.
        states: u64,
        /// Images that were not duplicates. A duplicate has the same content as an earlier image,
        /// and is required to hold the same data.
        distinct: u64,
        /// Kills checked.
        kills: u64,
        /// Images left by a crash during opening.
        recoveries_crashed: u64,
        /// Images without a clean close.
        unclean: u64,
        /// Images with a torn tail that was dropped.
        torn_tails: u64,
        /// Images that lost a batch which was only buffered.
        lost_batches: u64,
        /// Images that held a batch whose write had not returned before the crash.
        unknown_kept: u64,
        /// Images that the store refused to open, and left unchanged, after a bit of synced data
        /// was flipped.
        refused: u64,
        /// Orphaned SSTables removed when the store was opened.
        #[serde(skip)]
        orphans: u64,
        /// The events that occurred in the histories themselves.
        #[serde(flatten)]
        happened: Happened,
    }
}

/// Images already checked, shared by all threads.
#[derive(Debug, Default)]
pub struct CheckedImages(Mutex<HashSet<u64>>);

/// Runs a history and crashes it at every disk operation from step `from` on. Step 0 opens the
/// store.
///
/// # Errors
/// The first violation.
pub fn crash_everywhere(
    setup: &TestCase,
    from: usize,
    checked: &Arc<CheckedImages>,
) -> Result<PowerCounts, Box<Artifact>> {
    let mut runner = HistoryRunner::new(setup);
    let crasher = Crasher {
        setup: setup.clone(),
        oracle: Arc::clone(&runner.oracle),
        checked: Arc::clone(checked),
        found: Arc::new(Mutex::new(Ok(PowerCounts::default()))),
    };
    let played = run_steps(&mut runner, setup, from, &crasher);
    let disk = runner.vfs.clone();
    let finished = played.and_then(|()| runner.finish());
    disk.clear_observer();

    let mut counts = crasher.found.lock().clone()?;
    let happened = finished
        .map_err(|broken| FaultScenario::Power { crashes: Vec::new() }.failed(setup, broken))?;
    counts += PowerCounts { histories: 1, happened, ..PowerCounts::default() };
    Ok(counts)
}

fn run_steps(
    runner: &mut HistoryRunner,
    setup: &TestCase,
    from: usize,
    crasher: &Crasher,
) -> Result<(), Violation> {
    // Step 0 opens the store.
    for (index, step) in [None].into_iter().chain(setup.steps.iter().map(Some)).enumerate() {
        if index == from {
            let crasher = crasher.clone();
            runner.watch(move |vfs, base| crasher.watch(vfs, base));
        }
        match step {
            None => runner.open()?,
            Some(step) => runner.step(step)?,
        }
        if crasher.found.lock().is_err() {
            break;
        }
    }
    Ok(())
}

/// Checks the single disk image that `crashes` produce in this history. If `crashes` is empty,
/// checks all images.
///
/// # Errors
/// The violation, if there is one.
pub fn crash_once(setup: &TestCase, crashes: &[Crash]) -> Result<(), Box<Artifact>> {
    let Some((&first, again)) = crashes.split_first() else {
        return crash_everywhere(setup, 0, &Arc::default()).map(drop);
    };

    let mut runner = HistoryRunner::new(setup);
    let caught: Arc<Mutex<Option<(SimVfs, Oracle)>>> = Arc::default();
    let keep = Arc::clone(&caught);
    let oracle = Arc::clone(&runner.oracle);
    runner.watch(move |vfs, base| {
        let keep = Arc::clone(&keep);
        let oracle = Arc::clone(&oracle);
        vfs.set_observer(Box::new(move |op, vfs| {
            // The observer may run twice with the same operation count. Keep the later call, whose
            // oracle is stricter.
            if base + op == first.op {
                *keep.lock() = Some((first.image(vfs), oracle.lock().clone()));
            }
        }));
    });

    let mut played = runner.open();
    for step in &setup.steps {
        if played.is_err() {
            break;
        }
        played = runner.step(step);
    }
    runner.vfs.clear_observer();
    let violated =
        |broken| FaultScenario::Power { crashes: crashes.to_vec() }.failed(setup, broken);
    let Some((mut vfs, oracle)) = caught.lock().take() else {
        return played.map_err(violated);
    };

    for &crash in again {
        let crashes_at = move |op| if op == crash.op { vec![crash] } else { Vec::new() };
        if let Some((_, image)) = crash_recovery(setup, &vfs, crashes_at).into_iter().next() {
            vfs = image;
        }
    }
    let floor = min_batches(&oracle, crashes);
    check_image(setup, &vfs, &oracle, floor, &mut PowerCounts::default()).map_err(violated)
}

/// Opens the store, and simulates the crashes that `crashes_at` returns for each disk operation.
/// Returns the resulting images.
fn crash_recovery(
    setup: &TestCase,
    before: &SimVfs,
    crashes_at: impl Fn(u64) -> Vec<Crash> + Send + 'static,
) -> Vec<(Crash, SimVfs)> {
    let watched = before.kill();
    let left: Arc<Mutex<Vec<(Crash, SimVfs)>>> = Arc::default();
    let keep = Arc::clone(&left);
    watched.set_observer(Box::new(move |op, vfs| {
        keep.lock().extend(crashes_at(op).into_iter().map(|crash| (crash, crash.image(vfs))));
    }));
    let options = setup.shape.on(watched.clone(), &InlineRuntime::new(RECOVERY_SEED));
    drop(options.open(Path::new(DIR)));
    watched.clear_observer();
    std::mem::take(&mut *left.lock())
}

/// Returns the minimum number of batches that must survive. If all the crashes are kills, that is
/// every acknowledged batch. If any is a power failure, it is every durable batch.
fn min_batches(oracle: &Oracle, crashes: &[Crash]) -> usize {
    let power = crashes.iter().any(|crash| crash.plan.is_some());
    if power { oracle.durable() } else { oracle.acknowledged() }
}

/// Crashes the disk of a history at each operation, and checks each resulting image.
#[derive(Clone)]
struct Crasher {
    setup: TestCase,
    oracle: Arc<Mutex<Oracle>>,
    checked: Arc<CheckedImages>,
    found: Arc<Mutex<Result<PowerCounts, Box<Artifact>>>>,
}

impl Crasher {
    /// Starts simulating crashes on this disk.
    fn watch(&self, vfs: &SimVfs, base: u64) {
        let crasher = self.clone();
        vfs.set_observer(Box::new(move |op, vfs| crasher.operation(base + op, vfs)));
    }

    fn operation(&self, op: u64, vfs: &SimVfs) {
        let oracle = self.oracle.lock();
        let mut found = self.found.lock();
        let Ok(counts) = &mut *found else { return };
        for plan in CrashPlan::all(self.setup.seed ^ op).map(Some).chain([None]) {
            let crash = Crash { op, plan };
            if let Err(violation) = self.check(&crash.image(vfs), &oracle, &[crash], counts) {
                *found = Err(violation);
                return;
            }
        }
    }

    /// Checks the image that these crashes left, unless an equivalent image was checked before.
    fn check(
        &self,
        image: &SimVfs,
        oracle: &Oracle,
        crashes: &[Crash],
        counts: &mut PowerCounts,
    ) -> Result<(), Box<Artifact>> {
        let is_kill = crashes.last().is_some_and(|crash| crash.plan.is_none());
        counts.states += 1;
        counts.kills += u64::from(is_kill);
        counts.recoveries_crashed += u64::from(crashes.len() > 1);

        let floor = min_batches(oracle, crashes);
        // Exclude `LOCK` from the hash: it contains the process id, which differs between runs.
        let hash = image.image_hash_but("LOCK");
        let acknowledged = oracle.acknowledged() as u64;
        let parts = [hash, floor as u64, acknowledged, oracle.hash()].map(u64::to_le_bytes);
        // The deduplication key includes the kind and number of crashes. The kind matters because
        // an image left by a kill can still lose unsynced data, while an identical image left by a
        // power failure cannot. Only the key decides whether to simulate crashes during recovery
        // too, so the result does not depend on which thread reaches an image first.
        let key = xxh3_64_with_seed(&parts.concat(), crashes.len() as u64 * 2 + u64::from(is_kill));
        if !self.checked.0.lock().insert(key) {
            return Ok(());
        }

        counts.distinct += 1;
        // The check writes to the image, so keep a copy for simulating crashes during recovery.
        let is_deep = crashes.len() < 3 && key.is_multiple_of(RECOVERY_CRASH_ONE_IN);
        let before = is_deep.then(|| image.kill());
        let failed =
            |it| FaultScenario::Power { crashes: crashes.to_vec() }.failed(&self.setup, it);
        check_image(&self.setup, image, oracle, floor, counts).map_err(failed)?;

        let Some(before) = before else { return Ok(()) };
        check_corruption_rejected(&self.setup, &before, key, counts).map_err(failed)?;
        let some = |op| {
            let plans = CrashPlan::all(op ^ 0x5eed).skip(op as usize % RECOVERY_PLAN_STRIDE);
            plans.step_by(RECOVERY_PLAN_STRIDE).map(|plan| Crash { op, plan: Some(plan) }).collect()
        };
        for (crash, image) in crash_recovery(&self.setup, &before, some) {
            self.check(&image, oracle, &[crashes, &[crash]].concat(), counts)?;
        }
        Ok(())
    }
}

/// Flips a bit in `CURRENT` or in the start of the manifest. Both are synced before they are used,
/// so no crash explains the flip. The store must refuse to open, and leave its files unchanged.
fn check_corruption_rejected(
    setup: &TestCase,
    before: &SimVfs,
    key: u64,
    counts: &mut PowerCounts,
) -> Result<(), Violation> {
    let current = Path::new(DIR).join("CURRENT");
    let Ok(text) = before.read_file(&current) else { return Ok(()) };
    let manifest =
        Path::new(DIR).join(String::from_utf8_lossy(&text[..text.len().min(15)]).as_ref());
    let corrupt = before.kill();
    let target = if key & 1 == 0 { current } else { manifest };
    let place = key >> 8;
    let flipped = corrupt.corrupt(&target, |bytes| {
        let count = bytes.len().min(64) as u64;
        bytes[(place % count) as usize] ^= 1 << ((place >> 32) % 8);
    });
    expect_ok("flipping a bit", flipped)?;

    let due = store_files(&corrupt);
    let options = setup.shape.on(corrupt.clone(), &InlineRuntime::new(CHECK_SEED));
    let (is_refused, found) = match options.open(DIR) {
        Err(error) => (matches!(error, Error::Corruption(_)), error.to_string()),
        Ok(_) => {
            (false, format!("that the store opens with a flipped bit in {}", target.display()))
        }
    };
    ensure(is_refused, "the open to fail with a corruption error", found)?;
    ensure(store_files(&corrupt) == due, "unchanged files after a failed open", "changed files")?;
    counts.refused += 1;
    Ok(())
}

/// Opens an image, checks it against the oracle, writes to it, and opens it again.
pub(super) fn check_image(
    setup: &TestCase,
    vfs: &SimVfs,
    oracle: &Oracle,
    floor: usize,
    counts: &mut PowerCounts,
) -> Result<(), Violation> {
    if !expect_ok("checking for the store's directory", vfs.exists(Path::new(DIR)))? {
        return ensure(floor == 0, format_args!("at least {floor} batches"), "no store");
    }

    let runtime = InlineRuntime::new(CHECK_SEED);
    let open = || setup.shape.on(vfs.clone(), &runtime).open(Path::new(DIR));
    let before = table_files(vfs)?;
    let db = expect_ok("opening the store", open())?;
    let files = table_files(vfs)?;
    let tree = live_tables(&db);
    let expected = format_args!("exactly the files of the live SSTables {tree:?}");
    ensure(files == tree, expected, format_args!("{files:?}"))?;
    counts.orphans += before.difference(&files).count() as u64;
    counts.unclean += u64::from(!db.recovery().clean);
    counts.torn_tails += u64::from(!db.recovery().dropped.is_empty());

    let kept_batches = oracle.check(&db, floor)?;
    counts.lost_batches += u64::from(kept_batches < oracle.acknowledged());
    counts.unknown_kept += u64::from(kept_batches > oracle.acknowledged());

    let due = db.stats().last_seqno.0 + 1;
    let after = expect_ok("a write after recovery", db.put(b"~afterwards", b"1"))?;
    ensure(
        after.0 == due,
        format_args!("sequence number {due} for the write after recovery"),
        after,
    )?;
    drop(db);

    let db = expect_ok("reopening the store", open())?;
    let value = expect_ok("a get after reopening", db.get(b"~afterwards"))?;
    let is_present = db.stats().last_seqno == after && value.as_deref() == Some(b"1");
    ensure(is_present, "the write after recovery to survive a reopen", "that it is missing")
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::model::history::HistoryStep;
    use crate::support::by_tier;

    fn campaign(setups: impl Iterator<Item = TestCase>) -> PowerCounts {
        let checked = Arc::default();
        let mut all = PowerCounts::default();
        for setup in setups {
            match crash_everywhere(&setup, 0, &checked) {
                Ok(seen) => all += seen,
                Err(violation) => panic!("{violation:#?}\n{}", violation.to_json()),
            }
        }
        all
    }

    /// Crashes all exhaustive histories of up to two steps (one step in the quick tier).
    #[test]
    fn a_crash_in_any_short_history_leaves_a_prefix() {
        let setups = (0..=by_tier(1, 2)).flat_map(|length| {
            let all = 0..TestCase::exhaustive_count(length);
            all.map(move |index| TestCase::exhaustive(length, index, index % 2 == 0))
        });
        assert_eq!(campaign(setups).histories, by_tier(9, 73));
    }

    /// Runs long random histories, and checks that every kind of event that the campaign tests
    /// occurs.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn a_crash_in_a_seeded_history_leaves_a_prefix() {
        let count = std::env::var("BEACH_CRASH_SEEDS").ok().and_then(|n| n.parse().ok());
        let seen = campaign((0..count.unwrap_or(12)).map(TestCase::seeded));
        println!("{seen:?}");
        assert!(seen.states > 10_000 && seen.distinct < seen.states / 2, "{seen:?}");
        assert!(seen.torn_tails > 0 && seen.lost_batches > 0 && seen.unknown_kept > 0, "{seen:?}");
        assert!(seen.recoveries_crashed > 100 && seen.refused > 20, "{seen:?}");
        assert!(seen.happened.flushes > 0 && seen.happened.merges > 3, "{seen:?}");
    }

    /// A campaign's disk image can be reproduced from its list of crashes alone.
    #[test]
    fn a_crash_can_be_repeated() {
        let steps = vec![HistoryStep::put("a", 20, true), HistoryStep::put("b", 20, false)];
        let setup = TestCase { steps, ..TestCase::exhaustive(0, 0, false) };
        for op in 5..25 {
            for plan in CrashPlan::all(op).step_by(by_tier(13, 1)) {
                let first = Crash { op, plan: Some(plan) };
                let second = Crash { op: 2, plan: Some(CrashPlan::LOSE_ALL) };
                assert_eq!(crash_once(&setup, &[first, second]), Ok(()));
            }
        }
    }
}
