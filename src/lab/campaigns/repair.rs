//! Tests repair. The repaired store must hold no data that the corrupt store did not, and the
//! report must list every loss.
//!
//! The test runs a history, and ends it with a kill, a clean close or a power failure, possibly in
//! the middle of a background job. It then corrupts one to three files, often including all
//! manifests, and repairs the store. The new store must:
//! - open, and pass `check`;
//! - hold no value that was never written;
//! - hold exactly the old content if only `CURRENT` and manifests are corrupt, or if the report
//!   lists no loss;
//! - otherwise differ only in keys that the report lists as possibly lost;
//! - hold a deleted key or an outdated value only if the report lists it, or warns of such keys.
//!
//! The last two disk images also suffer the `accidents`, and all tools must agree in their `verdicts`.
//! Each corrupt store is also repaired with backups of its history; see `fill`.

mod accidents;
mod fill;
mod verdicts;

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::artifact::{Artifact, FaultScenario};
use super::damage::kinds::{self, CorruptFile, CorruptionKind};
use super::damage::{self, extents};
use crate::format::batch::TIME_KEY;
use crate::format::keyspace::Keyspace;
use crate::inspect::inventory::StoreView;
use crate::inspect::repair::{self, RepairPlan};
use crate::lab::model::counts::counts;
use crate::lab::model::history::TestCase;
use crate::lab::model::oracle::{Oracle, Pairs, Violation, content_of, ensure, expect_ok};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::{DIR, HistoryRunner, StoreFiles, store_files};
use crate::lab::model::{series, tool_checks};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::{CrashPlan, SimVfs};

/// The directory of the new store.
const OUT: &str = "/beach/repaired";

/// The number of crash points sampled from each history.
const CRASH_POINTS: usize = 6;

/// The number of corruption cases for each disk image.
const CASES_PER_IMAGE: u64 = 12;

/// The accidents of disk image N have the case numbers from N + 1 times this number on.
const ACCIDENTS_PER_IMAGE: u64 = 1000;

/// The maximum size of a WAL frame in most histories, and in those with series.
const FRAME_SIZE_MAX: usize = 1024;
const SERIES_FRAME_SIZE_MAX: usize = 3072;

counts! {
    /// The totals of a campaign.
    RepairCounts {
        /// Corrupted stores.
        rounds: u64,
        /// Corrupted stores in which repair found no problem, and which open.
        unnoticed: u64,
        /// Stores repaired without losses.
        whole: u64,
        /// Stores repaired with losses, certain or possible.
        reported: u64,
        /// Stores rebuilt without a manifest.
        rebuilt: u64,
        /// Rebuilt stores with exactly the original content.
        exact: u64,
    }
}

/// [`RepairCounts`], and the totals of the repairs with backups.
#[derive(Clone, Copy, Debug, Default, serde::Serialize)]
pub(crate) struct SweepCounts {
    #[serde(flatten)]
    pub repairs: RepairCounts,
    #[serde(flatten)]
    pub fills: fill::FillCounts,
}

impl std::ops::AddAssign for SweepCounts {
    fn add_assign(&mut self, other: SweepCounts) {
        self.repairs += other.repairs;
        self.fills += other.fills;
    }
}

/// The disk and the oracle at one point of a history.
struct DiskImage {
    disk: SimVfs,
    oracle: Oracle,
    /// The files after each earlier step.
    older: Vec<StoreFiles>,
    /// The backups that were made after some of the earlier steps.
    backups: Vec<StoreView>,
}

/// Corrupts the disk images of a history in many ways, and checks the repair of each.
///
/// # Errors
/// The first repair that violated a guarantee.
pub fn sweep(setup: &TestCase) -> Result<RepairCounts, Box<Artifact>> {
    sweep_with_fills(setup).map(|counts| counts.repairs)
}

/// Like [`sweep`], with more counts.
pub(crate) fn sweep_with_fills(setup: &TestCase) -> Result<SweepCounts, Box<Artifact>> {
    let mut counts = SweepCounts::default();
    let failed = |case, broken| FaultScenario::Repair { case }.failed(setup, broken);
    for (number, image) in (0u64..).zip(disk_images(setup).map_err(|broken| failed(0, broken))?) {
        let is_final = number >= CRASH_POINTS as u64 && !extents::is_own(setup);
        let accident_count = if is_final { accidents::all(setup, &image).len() } else { 0 };
        let accidents = (number + 1) * ACCIDENTS_PER_IMAGE..(number + 2) * ACCIDENTS_PER_IMAGE;
        let random = number * CASES_PER_IMAGE..(number + 1) * CASES_PER_IMAGE;
        for case in random.chain(accidents.take(accident_count)) {
            run_case(setup, &image, case, &mut counts).map_err(|broken| failed(case, broken))?;
        }
    }
    Ok(counts)
}

/// Repeats one repair.
///
/// # Errors
/// The violation, if it still occurs.
pub fn run(setup: &TestCase, case: u64) -> Result<(), Violation> {
    let scenes = disk_images(setup)?;
    let number = (case / ACCIDENTS_PER_IMAGE).checked_sub(1).unwrap_or(case / CASES_PER_IMAGE);
    let Some(image) = scenes.get(number as usize) else { return Ok(()) };
    run_case(setup, image, case, &mut SweepCounts::default())
}

/// Runs a history, and returns its disk images: at sampled crash points, after a final kill, and
/// after a clean close.
fn disk_images(setup: &TestCase) -> Result<Vec<DiskImage>, Violation> {
    let mut runner = HistoryRunner::opened(setup)?;
    let sampler = ImageSampler {
        oracle: Arc::clone(&runner.oracle),
        rng: SeededRng::new(setup.seed, 0x4e9a),
        passed: 0,
        older: Vec::new(),
        backups: Vec::new(),
        images: Vec::new(),
    };
    let sampler = Arc::new(Mutex::new(sampler));
    let passing = Arc::clone(&sampler);
    runner.watch(move |disk, _| {
        let sampler = Arc::clone(&passing);
        disk.set_observer(Box::new(move |_, disk| sampler.lock().sample(disk)));
    });

    let mut schedule = SeededRng::new(setup.seed, 0xbac4);
    for (number, step) in (1..).zip(&setup.steps) {
        runner.step(step)?;
        let files = store_files(&runner.vfs);
        sampler.lock().older.push(files);
        if schedule.below(if number == setup.steps.len() { 2 } else { 6 }) == 0 {
            let backup = fill::back_up(setup, &runner)?;
            sampler.lock().backups.push(backup);
        }
    }

    runner.vfs.clear_observer();
    let ends = [runner.killed(), runner.closed()?];
    let ImageSampler { older, backups, images, .. } = &mut *sampler.lock();
    images.extend(ends.map(|(disk, oracle)| DiskImage {
        disk,
        oracle,
        older: older.clone(),
        backups: backups.clone(),
    }));
    Ok(std::mem::take(images))
}

/// Takes a uniform random sample of a history's crash points (reservoir sampling).
struct ImageSampler {
    oracle: Arc<Mutex<Oracle>>,
    rng: SeededRng,
    passed: u64,
    older: Vec<StoreFiles>,
    backups: Vec<StoreView>,
    images: Vec<DiskImage>,
}

impl ImageSampler {
    fn sample(&mut self, disk: &SimVfs) {
        self.passed += 1;
        let place = match self.images.len() {
            fewer if fewer < CRASH_POINTS => fewer,
            _ => self.rng.below(self.passed) as usize,
        };
        if place >= CRASH_POINTS {
            return;
        }
        let mut oracle = self.oracle.lock().clone();
        let disk = match self.rng.below(3) {
            0 => {
                oracle.lose_power();
                disk.crash(&self.rng.one_of(&CrashPlan::all(self.passed).collect::<Vec<_>>()))
            }
            _ => disk.kill(),
        };
        let image =
            DiskImage { disk, oracle, older: self.older.clone(), backups: self.backups.clone() };
        match self.images.get_mut(place) {
            Some(old) => *old = image,
            None => self.images.push(image),
        }
    }
}

fn is_metadata(path: &Path) -> bool {
    path.extension().is_none()
}

impl DiskImage {
    /// Chooses one to three files to corrupt. Deleting all manifests counts as one file.
    fn cases(&self, files: &StoreFiles, rng: &mut SeededRng) -> Vec<CorruptFile> {
        let mut cases = Vec::new();
        let mut paths: Vec<&PathBuf> = files.keys().collect();
        let count = 1 + rng.below(3) as usize;
        if rng.below(2) == 0 {
            let manifests =
                paths.extract_if(.., |path| is_metadata(path) && !path.ends_with("CURRENT"));
            let gone =
                |path: &PathBuf| CorruptFile { path: path.clone(), kind: CorruptionKind::Missing };
            cases.extend(manifests.map(gone));
        }
        let first = usize::from(!cases.is_empty());
        for _ in first..count.min(paths.len()) {
            let path = paths.swap_remove(rng.below(paths.len() as u64) as usize);
            let mut kinds = kinds::sample_kinds(path, &files[path], &self.older, rng);
            let kind = kinds.swap_remove(rng.below(kinds.len() as u64) as usize);
            cases.push(CorruptFile { path: path.clone(), kind });
        }
        cases
    }
}

/// Returns the corruption of the case with this number.
fn corrupt_files(
    setup: &TestCase,
    image: &DiskImage,
    files: &StoreFiles,
    case: u64,
) -> Vec<CorruptFile> {
    let mut rng = SeededRng::new(setup.seed ^ case << 32, 0xda3a);
    if case >= ACCIDENTS_PER_IMAGE {
        let index = (case % ACCIDENTS_PER_IMAGE) as usize;
        accidents::all(setup, image).into_iter().nth(index).unwrap_or_default()
    } else if !extents::is_own(setup) {
        image.cases(files, &mut rng)
    } else if case / CASES_PER_IMAGE <= CRASH_POINTS as u64 {
        // Only the last image, after the close, is sure to have the finished SSTable.
        Vec::new()
    } else {
        let index = (case % CASES_PER_IMAGE) as usize;
        Vec::from_iter(extents::cases(files, /* with_index */ true).get(index).cloned())
    }
}

/// Corrupts a copy of a disk image, repairs it, and checks the result.
fn run_case(
    setup: &TestCase,
    image: &DiskImage,
    case: u64,
    counts: &mut SweepCounts,
) -> Result<(), Violation> {
    let files = store_files(&image.disk);
    if !files.contains_key(&Path::new(DIR).join("CURRENT")) {
        // The store did not exist yet.
        return Ok(());
    }

    let cases = corrupt_files(setup, image, &files, case);
    let disk = image.disk.kill();
    for case in &cases {
        kinds::corruption(&disk, case, &image.older, &StoreFiles::new())?;
    }
    if store_files(&disk) == files {
        return Ok(());
    }

    counts.repairs.rounds += 1;
    let frame_size =
        if series::is_used_for(setup.seed) { SERIES_FRAME_SIZE_MAX } else { FRAME_SIZE_MAX };
    let floors =
        cases.iter().map(|case| damage::min_batches(case, frame_size, &files, &image.oracle));
    let floor = floors.min().unwrap_or_default();
    let only_metadata = cases.iter().all(|case| is_metadata(&case.path))
        || accidents::spares_closed_store(case, &cases, &files);
    let name_cases = |broken: Violation| {
        let cases: Vec<String> = cases.iter().map(CorruptFile::to_string).collect();
        Violation::new(format!("({}) {}", cases.join(", "), broken.expected), broken.found)
    };
    check_repair(setup, &disk, &image.oracle, floor, only_metadata, &mut counts.repairs)
        .map_err(name_cases)?;
    fill::check(setup, &disk, image, floor, &mut counts.fills).map_err(name_cases)
}

fn check_repair(
    setup: &TestCase,
    disk: &SimVfs,
    oracle: &Oracle,
    floor: usize,
    only_metadata: bool,
    counts: &mut RepairCounts,
) -> Result<(), Violation> {
    let mut plan = expect_ok("planning a repair", repair::plan(disk, Path::new(DIR), &mut |_| {}))?;
    let open = |dir: &str| {
        let options = setup.shape.on(disk.clone(), &InlineRuntime::new(4000));
        options.create(false).open(Path::new(dir))
    };
    verdicts::compare(disk, &plan)?;
    if !plan.is_needed() {
        counts.unnoticed += 1;
        return expect_ok("opening a store that needs no repair", open(DIR)).map(drop);
    }

    let mut listed = BTreeSet::new();
    let runtime = InlineRuntime::new(4001);
    let options = repair::FillOptions { backups: &[], leaves_out: false };
    let target = repair::CopyTarget::Store(Path::new(OUT));
    let repaired = plan.apply_and_fill(disk, target, &runtime, options, &mut |uncertain| {
        listed.insert(uncertain.key.to_vec());
        Ok(())
    });
    expect_ok("a repair", repaired)?;
    tool_checks::ensure_intact(disk, Path::new(OUT))?;
    let db = expect_ok("opening the repaired store", open(OUT))?;
    let content = content_of(&db.snapshot())?;
    if extents::is_own(setup) {
        extents::check_survivors(content.len())?;
    }

    let allowed: Vec<Pairs> =
        (floor..=oracle.issued()).map(|batches| oracle.content(batches)).collect();
    let is_exact = allowed.contains(&content);
    let is_rebuilt = plan.losses.iter().any(|loss| loss.path == Path::new(DIR));
    counts.whole += u64::from(plan.losses.is_empty());
    counts.reported += u64::from(!plan.losses.is_empty());
    counts.rebuilt += u64::from(is_rebuilt);
    counts.exact += u64::from(is_rebuilt && is_exact);
    if is_exact {
        return Ok(());
    }

    if let Some((key, _)) = content.iter().find(|(key, value)| !oracle.wrote(key, value)) {
        return Err(Violation::new(
            "only values that were written",
            format!("a value that was never written under {}", key.escape_ascii()),
        ));
    }
    let keys: BTreeSet<&Vec<u8>> = content.keys().chain(oracle.keys()).collect();
    for key in keys {
        let is_due = allowed.iter().any(|allowed| allowed.get(key) == content.get(key));
        // If the key that holds the store's time is reported as lost, expired values may reappear.
        let is_revived = || oracle.expires(key) && is_reported(&plan, &TIME_KEY, only_metadata);
        if !is_due && !is_reported(&plan, key, only_metadata) && !is_revived() {
            return Err(value_mismatch(key, &content, &allowed, plan.losses.is_empty()));
        }

        let is_users = Keyspace::split(key).0 != Keyspace::SYSTEM;
        let is_outdated = is_users && !is_due && content.contains_key(key) && !is_revived();
        if is_outdated && !listed.contains(key) && !plan.may_revive_unlisted_keys() {
            let expected = format!("a warning about the outdated value of {}", key.escape_ascii());
            return Err(Violation::new(expected, "none"));
        }
    }
    ensure(
        !plan.losses.is_empty(),
        "whole batches, because the repair reports no loss",
        "partial batches",
    )
}

/// Whether the repair report lists this key as possibly changed. A missing manifest is reported as
/// a loss that covers the whole store. That loss is ignored if only `CURRENT` and manifests are
/// corrupt, because no key may change then.
fn is_reported(plan: &RepairPlan, key: &[u8], only_metadata: bool) -> bool {
    plan.losses.iter().any(|loss| {
        let in_range = loss.keys.as_ref().is_none_or(|(first, last)| {
            first.as_ref().is_none_or(|first| first.as_slice() <= key) && key <= last.as_slice()
        });
        in_range && !(only_metadata && loss.path == Path::new(DIR))
    })
}

fn value_mismatch(key: &[u8], content: &Pairs, allowed: &[Pairs], is_whole: bool) -> Violation {
    let describe = |value: Option<&Vec<u8>>| match value {
        Some(value) => format!("\"{}\"", value[..value.len().min(14)].escape_ascii()),
        None => "nothing".to_owned(),
    };
    let expected: BTreeSet<String> =
        allowed.iter().map(|allowed| describe(allowed.get(key))).collect();
    let expected: Vec<String> = expected.into_iter().collect();
    let said = if is_whole {
        "the repair reports no loss"
    } else {
        "the repair reports only other losses"
    };
    let found = describe(content.get(key));
    let key = key.escape_ascii();
    Violation::new(format!("{key} = {}", expected.join(" or ")), format!("{found}, and {said}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::edit::Edit;
    use crate::format::filename;
    use crate::format::frame::FrameKind;
    use crate::format::header::FileKind;
    use crate::format::state::State;
    use crate::record;
    use crate::support::by_tier;
    use crate::vfs::{Access, Vfs};

    /// The input of one case. A change of the generator or the engine can give a seed another
    /// situation, so each test first asserts its own.
    struct Situation {
        image: DiskImage,
        files: StoreFiles,
        corrupt: Vec<CorruptFile>,
    }

    fn situation(setup: &TestCase, case: u64) -> Situation {
        let image = disk_images(setup).unwrap().swap_remove((case / CASES_PER_IMAGE) as usize);
        let files = store_files(&image.disk);
        let corrupt = corrupt_files(setup, &image, &files, case);
        Situation { image, files, corrupt }
    }

    /// Whether any edit of the current manifest passes a test, which also gets the state before it.
    fn has_edit(disk: &SimVfs, test: impl Fn(&State, &Edit) -> bool) -> bool {
        let dir = Path::new(DIR);
        let Ok(Some(number)) = record::read_current(disk, dir) else { return false };
        let file = disk.open(&dir.join(filename::manifest(number)), Access::Read).unwrap();
        let header = record::read_header(&*file, FileKind::Manifest).unwrap();

        let mut state = State::default();
        let mut is_found = false;
        let scanned = record::scan_log(&*file, &header, None, &mut |_, kind, payload| {
            if kind == FrameKind::Edit {
                let edit = Edit::decode(payload).unwrap();
                is_found |= test(&state, &edit);
                state.apply(&edit).unwrap();
            }
            Ok(())
        });
        scanned.is_ok() && is_found
    }

    /// In this history, an empty WAL is dropped while an older WAL with unflushed writes stays live.
    #[test]
    fn a_repair_replays_a_live_wal_that_is_older_than_a_dropped_one() {
        let setup = TestCase::churning(291);
        let keeps_older_wal = |_: &State, edit: &Edit| {
            edit.logs_added.iter().any(|wal| Some(wal.number) <= edit.wals_dropped_upto)
        };
        assert!(disk_images(&setup).unwrap().iter().any(|it| has_edit(&it.disk, keeps_older_wal)));

        if let Err(violation) = sweep_with_fills(&setup) {
            panic!("{violation:#?}");
        }
    }

    /// In this case, a backup replaces a corrupt SSTable, and a lost WAL had overwritten its key.
    #[test]
    fn a_replaced_table_may_have_old_values_if_a_wal_is_reported_as_lost() {
        let setup = TestCase::churning(706);
        let Situation { image, corrupt, .. } = situation(&setup, 4);
        let states = image.backups.iter().filter_map(|backup| backup.state.as_ref());
        let mut saved =
            states.flat_map(State::tables).map(|(_, table)| filename::table(table.number));
        assert!(saved.any(|name| corrupt.iter().any(|it| it.path.ends_with(&name))), "{corrupt:?}");
        assert!(
            corrupt.iter().any(|it| it.path.extension() == Some("wal".as_ref())),
            "{corrupt:?}"
        );

        assert_eq!(run(&setup, 4), Ok(()));
    }

    /// In this case, the corruption lies early in a WAL's last frame, which holds a large batch.
    #[test]
    fn a_corrupt_last_frame_of_a_series_counts_as_a_torn_tail() {
        let setup = TestCase::churning(374);
        let Situation { image, files, corrupt } = situation(&setup, 59);
        let floor = |file, frame_size| damage::min_batches(file, frame_size, &files, &image.oracle);
        let needs_large_frame =
            |file| floor(file, SERIES_FRAME_SIZE_MAX) < floor(file, FRAME_SIZE_MAX);
        assert!(corrupt.iter().any(needs_large_frame), "{corrupt:?}");

        assert_eq!(run(&setup, 59), Ok(()));
    }

    /// In this case, the power fails while a compaction renames its inputs. The newer input has no
    /// tombstone, but its expired value hides a value of the older input.
    #[test]
    fn an_old_value_does_not_outlive_the_expired_value_that_hid_it() {
        let setup = TestCase::churning(479);
        let Situation { image, files, corrupt } = situation(&setup, 53);
        let leaves_expiring_input = |state: &State, edit: &Edit| {
            let mut inputs = edit.tables_removed.iter().filter_map(|(_, it)| state.tree.table(*it));
            edit.reason == crate::format::edit::Reason::Compaction
                && inputs.any(|(_, table)| {
                    let path = Path::new(DIR).join(filename::table(table.number));
                    table.has_ttls() && table.tombstones == 0 && files.contains_key(&path)
                })
        };
        assert!(has_edit(&image.disk, leaves_expiring_input));
        assert!(corrupt.iter().any(|it| is_metadata(&it.path)), "{corrupt:?}");

        assert_eq!(run(&setup, 53), Ok(()));
    }

    /// For several histories, no repair hides a loss or restores deleted data, and every kind of
    /// result occurs.
    #[test]
    fn repairs_hide_nothing_and_bring_nothing_back() {
        let mut all = SweepCounts::default();
        for seed in 0..by_tier(1, 60) {
            let setup = TestCase::churning(seed);
            match sweep_with_fills(&setup) {
                Ok(counts) => all += counts,
                Err(violation) => panic!("{violation:#?}\n{}", violation.to_json()),
            }
        }

        println!("{all:?}");
        let SweepCounts { repairs: all, fills } = all;
        assert!(
            fills.filled > by_tier(0, 50) && fills.uncertain_keys >= by_tier(0, 10),
            "{fills:?}"
        );
        assert!(
            all.whole > by_tier(0, 100)
                && all.reported > by_tier(0, 100)
                && all.exact > by_tier(0, 100),
            "{all:?}"
        );
    }
}
