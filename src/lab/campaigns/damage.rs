//! Tests that the store never mistakes corruption for the normal result of a crash.
//!
//! The test runs a short history, and kills or closes its store. It then corrupts one file at a
//! time: the file gets a flipped bit, or is overwritten, truncated, emptied, deleted, or replaced.
//! The replacement is an older copy of the file, or the same file of a *twin*: a store with the
//! same layout but other keys and another identity. The store must then do one of the following:
//! - Refuse to open because of corruption, and leave its files unchanged.
//! - Report the corruption on a read, and return only correct data otherwise.
//! - Hold all guaranteed data. Normally this is every acknowledged write. If a crash could explain
//!   the corruption, it is every durable write. If a WAL was replaced by an intact older copy, an
//!   earlier state of the store is allowed.

pub(crate) mod extents;
pub(super) mod kinds;
mod tally;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use super::artifact::{Artifact, FaultScenario};
use crate::inspect::frames::FileExpectation;
use crate::inspect::manifest::read_manifest;
use crate::lab::model::history::{
    HistoryStep, LARGE, PutShare, TestCase, Thresholds, random_change,
};
use crate::lab::model::oracle::{
    Oracle, Violation, ensure, expect_ok, get_past_errors, scan_to_error,
};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::{DIR, HistoryRunner, StoreFiles, store_files};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, Vfs};
use crate::{Db, Error, Result};
use kinds::{CorruptFile, CorruptionKind};
use tally::DetectionPoint;

pub use tally::{CorruptionAnswers, CorruptionCounts, FILES, HARMS};

/// The maximum size in bytes of a WAL's last frame. In these histories, that frame is a sync mark
/// (which records the synced offset), a close frame or a small batch.
const LAST_FRAME_SIZE: usize = 64;

/// The random seed for opening a corrupted store. It determines the ids of newly created files.
const EXAMINE_SEED: u64 = 5000;

/// Generates a history with small files: few steps, small values, and sometimes a write that makes
/// the WAL grow.
#[must_use]
pub fn setup(seed: u64) -> TestCase {
    let mut rng = SeededRng::new(seed, 0xda_4a9e);
    // A small memtable leaves WALs that have not been flushed yet.
    let shape = Thresholds::random(&mut rng, &[700, LARGE, LARGE], &[600], &[500, LARGE, LARGE]);
    let mut steps = vec![write(&mut rng, /* sync */ true)];
    for _ in 0..4 + rng.below(7) {
        steps.push(match rng.below(11) {
            0 | 1 => HistoryStep::Flush,
            2 => HistoryStep::COMPACT_ALL,
            3 => HistoryStep::Reopen,
            4 => HistoryStep::Kill,
            5 => HistoryStep::put(&format!("k{}", rng.below(6)), 6000, /* sync */ true),
            6 => HistoryStep::BackgroundStep { worker: 0 },
            _ => {
                let sync = rng.below(2) == 0;
                write(&mut rng, sync)
            }
        });
    }
    // End with a small write, so that the last frame is small: see `LAST_FRAME_SIZE`.
    steps.push(HistoryStep::put("k1", 3, seed.is_multiple_of(2)));
    TestCase { seed, shape, steps }
}

fn write(rng: &mut SeededRng, sync: bool) -> HistoryStep {
    let count = 1 + rng.below(3);
    let share = PutShare { puts: 3, of: 4 };
    let changes = (0..count).map(|_| random_change(rng, 6, share, &[3, 40, 400])).collect();
    HistoryStep::Write { changes, sync }
}

/// Runs every corruption case on the files that a history leaves, both after a kill and after a
/// clean close. With `every_bit`, also flips each bit of each file.
///
/// # Errors
/// The first violation.
pub fn sweep(setup: &TestCase, every_bit: bool) -> Result<CorruptionCounts, Box<Artifact>> {
    let mut counts = CorruptionCounts::default();
    for closed in [false, true] {
        let failed = |index, broken| {
            FaultScenario::Corruption { case: 2 * index + u64::from(closed) }.failed(setup, broken)
        };
        let base = BaseStore::new(setup, closed).map_err(|broken| failed(0, broken))?;
        let flips = if every_bit { base.bits() } else { 0 };
        for index in 0..base.sampled.len() as u64 + flips {
            let Some(case) = base.case(index) else { break };
            base.run(setup, &case, &mut counts).map_err(|broken| failed(index, broken))?;
        }
    }
    Ok(counts)
}

/// Repeats the corruption case with this number.
///
/// # Errors
/// The violation, if it still occurs.
pub fn run(setup: &TestCase, number: u64) -> Result<(), Violation> {
    let base = BaseStore::new(setup, number % 2 == 1)?;
    let Some(case) = base.case(number / 2) else { return Ok(()) };
    base.run(setup, &case, &mut CorruptionCounts::default())
}

/// An intact store. Each corruption case runs on a copy of it.
struct BaseStore {
    disk: SimVfs,
    oracle: Oracle,
    /// The store's files.
    files: StoreFiles,
    /// The store's files after each step of the history.
    older: Vec<StoreFiles>,
    /// The files of the twin: a store with the same layout, but other keys and another identity.
    twin: StoreFiles,
    /// For each WAL, the offset up to which the manifest records it as synced.
    promises: BTreeMap<PathBuf, u64>,
    /// The sampled corruption cases. Case numbers beyond this list stand for the single-bit flips.
    sampled: Vec<CorruptFile>,
}

impl BaseStore {
    fn new(setup: &TestCase, closed: bool) -> Result<BaseStore, Violation> {
        let mut older = Vec::new();
        let (disk, oracle) = run_history(setup, closed, &mut older)?;
        let (twin, _) = run_history(&twin_of(setup), closed, &mut Vec::new())?;
        let files = store_files(&disk);
        let twin = store_files(&twin);

        let mut rng = SeededRng::new(setup.seed ^ u64::from(closed), 0xca5e);
        let mut sampled = Vec::new();
        for (path, bytes) in &files {
            let kinds = kinds::sample_kinds(path, bytes, &older, &mut rng);
            sampled.extend(kinds.into_iter().map(|kind| CorruptFile { path: path.clone(), kind }));
        }
        if extents::is_own(setup) {
            sampled = extents::cases(&files, /* with_index */ false);
        }

        let promises = promises(&disk, &files)?;
        Ok(BaseStore { disk, oracle, files, older, twin, promises, sampled })
    }

    /// The number of bits in all files.
    fn bits(&self) -> u64 {
        self.files.values().map(|bytes| 8 * bytes.len() as u64).sum()
    }

    /// Returns the corruption case with this index. It depends only on the history and the index.
    fn case(&self, index: u64) -> Option<CorruptFile> {
        if let Some(case) = self.sampled.get(usize::try_from(index).ok()?) {
            return Some(case.clone());
        }
        let mut bit = index - self.sampled.len() as u64;
        for (path, bytes) in &self.files {
            let bits = 8 * bytes.len() as u64;
            if bit < bits {
                let kind = CorruptionKind::Flip { at: (bit / 8) as usize, bit: (bit % 8) as u8 };
                return Some(CorruptFile { path: path.clone(), kind });
            }
            bit -= bits;
        }
        None
    }

    /// Corrupts a copy of the store, checks the store's response, and counts it.
    fn run(
        &self,
        setup: &TestCase,
        case: &CorruptFile,
        counts: &mut CorruptionCounts,
    ) -> Result<(), Violation> {
        let image = self.disk.kill();
        let path = &case.path;
        kinds::corruption(&image, case, &self.older, &self.twin)?;
        if image.dump().get(path) == self.files.get(path) {
            return Ok(());
        }

        let floor = min_batches(case, LAST_FRAME_SIZE, &self.files, &self.oracle);
        let examined = examine(setup, &image, &self.oracle, floor);
        let (found, kept) = examined.map_err(|broken| {
            Violation::new(format!("({case}) {}", broken.expected), broken.found)
        })?;
        let must_refuse = self.must_refuse(case);
        let is_refused = found == DetectionPoint::AtOpen;
        ensure(
            is_refused || !must_refuse,
            format_args!("({case}) the store to refuse to open"),
            "that it opens",
        )?;

        let size = self.files.get(path).map_or(0, Vec::len);
        let is_earlier = kept.is_some_and(|kept| kept < self.oracle.acknowledged());
        counts.at(self.file_kind(path), size, &case.kind).record(found, must_refuse, is_earlier);
        Ok(())
    }

    /// This file's index in [`FILES`].
    fn file_kind(&self, path: &Path) -> usize {
        let name = if is_wal(path) {
            "log"
        } else if Some(path) == live_manifest(&self.files) {
            "manifest"
        } else if path.ends_with("CURRENT") {
            "CURRENT"
        } else if path.extension().is_some() {
            "table"
        } else {
            "history"
        };
        FILES.iter().position(|&file| file == name).unwrap_or_default()
    }

    /// Whether the store must refuse to open, even if no data depends on the corrupt part. Two
    /// records let the store detect these cases. The manifest records the size of each WAL. And
    /// each history ends with a write, whose WAL frames record that the whole manifest is synced.
    fn must_refuse(&self, case: &CorruptFile) -> bool {
        let path = case.path.as_path();
        match &case.kind {
            _ if Some(path) == live_manifest(&self.files) || path.ends_with("CURRENT") => true,
            CorruptionKind::Missing
            | CorruptionKind::Cut(_)
            | CorruptionKind::Twin { at: 0, .. } => is_wal(path),
            CorruptionKind::Older(step) => self.older[*step].get(path).is_some_and(|copy| {
                self.promises.get(path).is_some_and(|&promised| (used_len(copy) as u64) < promised)
            }),
            _ => false,
        }
    }
}

/// Returns the minimum number of batches that the store must hold if it opens and is readable
/// despite this corruption.
///
/// A crash may lose any data beyond the recorded synced offset. The latest synced offset is stored
/// in the WAL's last frame, so it is lost if the corruption reaches that frame. The frame has at
/// most `last_frame` bytes.
pub(super) fn min_batches(
    case: &CorruptFile,
    last_frame: usize,
    files: &StoreFiles,
    oracle: &Oracle,
) -> usize {
    let is_wal = is_wal(&case.path);
    let end = match case.kind {
        // An older copy of a WAL is intact. The store opens with it only if the synced offset in
        // the manifest lies within the copy. So any number of batches is allowed.
        CorruptionKind::Older(_) if is_wal && files.contains_key(&case.path) => return 0,
        // No crash destroys a header, so this corruption cannot pass as a torn tail.
        CorruptionKind::Fill { at: 0, .. } => return oracle.durable(),
        CorruptionKind::Fill { at, size, .. }
        | CorruptionKind::Twin { at, size }
        | CorruptionKind::Moved { to: at, size, .. } => at + size,
        _ => return oracle.acknowledged(),
    };
    let used = files.get(&case.path).map_or(0, |bytes| used_len(bytes));
    if is_wal && end + last_frame > used { 0 } else { oracle.durable() }
}

/// The current manifest.
fn live_manifest(files: &StoreFiles) -> Option<&Path> {
    let is_manifest = |path: &&PathBuf| {
        path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("MANIFEST"))
    };
    files.keys().filter(is_manifest).max().map(PathBuf::as_path)
}

/// Returns, for each WAL, the offset up to which the manifest records it as synced. The manifest is
/// read with the inspection tools.
fn promises(disk: &SimVfs, files: &StoreFiles) -> Result<BTreeMap<PathBuf, u64>, Violation> {
    let path = live_manifest(files).ok_or_else(|| Violation::new("a manifest", "none"))?;
    let file = expect_ok("opening the manifest", disk.open(path, Access::Read))?;
    let totals = read_manifest::<Error>(&*file, &FileExpectation::default(), &mut |_| Ok(()));
    let state = expect_ok("reading the manifest", totals)?.state;
    let ended = state.logs.iter().filter_map(|(number, wal)| Some((*number, wal.end?)));
    let mut promises = BTreeMap::new();
    for (number, end) in ended.chain(state.wal_synced) {
        let promise: &mut u64 =
            promises.entry(path.with_file_name(format!("{number}.wal"))).or_default();
        *promise = end.max(*promise);
    }
    Ok(promises)
}

pub(super) fn is_wal(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "wal")
}

/// The length without trailing zeros.
pub(super) fn used_len(bytes: &[u8]) -> usize {
    bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 1)
}

/// Returns the same history with other keys. It builds the twin, a second store whose data cannot
/// be mistaken for the original's.
fn twin_of(setup: &TestCase) -> TestCase {
    let mut twin = setup.clone();
    twin.seed ^= 1 << 40;
    for step in &mut twin.steps {
        if let HistoryStep::Write { changes, .. } = step {
            for change in changes {
                change.key = change.key.replace('k', "j");
                change.to = change.to.as_ref().map(|to| to.replace('k', "j"));
            }
        }
    }
    twin
}

/// Runs a history, and returns its disk and the oracle. Appends the files after each step to
/// `older`.
fn run_history(
    setup: &TestCase,
    closed: bool,
    older: &mut Vec<StoreFiles>,
) -> Result<(SimVfs, Oracle), Violation> {
    let mut runner = HistoryRunner::opened(setup)?;
    for step in &setup.steps {
        runner.step(step)?;
        older.push(store_files(&runner.vfs));
    }
    if closed { runner.closed() } else { Ok(runner.killed()) }
}

/// Opens a corrupted store and reads everything. Returns where the corruption was detected, and the
/// number of batches in the store (`None` if it does not open).
fn examine(
    setup: &TestCase,
    image: &SimVfs,
    oracle: &Oracle,
    floor: usize,
) -> Result<(DetectionPoint, Option<usize>), Violation> {
    let before = store_files(image);
    let options = setup.shape.on(image.clone(), &InlineRuntime::new(EXAMINE_SEED));
    let db = match options.open(Path::new(DIR)) {
        Ok(db) => db,
        Err(error) => {
            ensure_corruption(&error)?;
            ensure(
                store_files(image) == before,
                "unchanged files after a failed open",
                "changed files",
            )?;
            return Ok((DetectionPoint::AtOpen, None));
        }
    };

    let last = db.stats().last_seqno.0;
    let kept_batches = oracle.batches_of(last).filter(|&kept| kept >= floor).ok_or_else(|| {
        let due = oracle.ops(floor);
        let expected = format!("a failed open, or at least {due} operations in whole batches");
        Violation::new(expected, format!("{last} operations"))
    })?;

    let errors = read(&db, oracle, kept_batches)?;
    for error in &errors {
        ensure_corruption(error)?;
    }
    if extents::is_own(setup) {
        extents::check_survivors(oracle.keys().count().saturating_sub(errors.len()))?;
    }

    let found = match (errors.is_empty(), db.recovery().dropped.is_empty()) {
        (false, _) => DetectionPoint::OnRead,
        (true, false) => DetectionPoint::AsTail,
        (true, true) => DetectionPoint::Never,
    };
    Ok((found, Some(kept_batches)))
}

fn ensure_corruption(error: &Error) -> Result<(), Violation> {
    match error {
        Error::Corruption(_) | Error::NotOurs { .. } | Error::Unsupported { .. } => Ok(()),
        other => Err(Violation::new("a corruption error", other.to_string())),
    }
}

/// Reads all data with gets and with scans in both directions. Each read must be correct or fail.
/// Returns the errors.
fn read(db: &Db, oracle: &Oracle, batches: usize) -> Result<Vec<Error>, Violation> {
    let expected = oracle.content(batches);
    let snapshot = db.snapshot();
    let mut errors = get_past_errors(&snapshot, oracle.keys(), &expected)?;
    errors.extend(scan_to_error(snapshot.everything(), expected.iter(), "a scan")?);
    errors.extend(scan_to_error(
        snapshot.everything().rev(),
        expected.iter().rev(),
        "a reverse scan",
    )?);
    Ok(errors)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::inspect::check::{CheckOptions, check, code_of};
    use crate::inspect::finding::{Finding, Severity};
    use crate::lab::model::oracle::Pairs;
    use crate::support::by_tier;

    /// Compares the result of `check` with the result of opening, on thousands of corrupted stores.
    /// Opening must fail if and only if `check` finds corruption in a file that opening reads. The
    /// error code must be one that `check` reports. `check` must also find any corruption that
    /// makes a read fail.
    #[test]
    fn the_check_and_opening_agree() -> Result<(), Violation> {
        let mut stores = 0;
        let mut wrong = Vec::new();
        for seed in 0..by_tier(1, 24) {
            let setup = setup(seed / 2);
            let base = BaseStore::new(&setup, seed % 2 == 1)?;
            for case in base.sampled.iter().step_by(by_tier(5, 1)) {
                let image = base.disk.kill();
                kinds::corruption(&image, case, &base.older, &base.twin)?;

                let mut found = Vec::<Finding>::new();
                let checked = check::<Error>(
                    &image,
                    Path::new(DIR),
                    &CheckOptions::default(),
                    &mut |finding| {
                        if finding.severity() == Severity::Corruption {
                            found.push(finding);
                        }
                        Ok(())
                    },
                );
                let is_intact = checked.is_ok_and(|report| report.is_sound());

                let is_read =
                    |it: &Finding| !["table", "history"].contains(&FILES[base.file_kind(&it.path)]);
                let opened =
                    setup.shape.on(image.clone(), &InlineRuntime::new(EXAMINE_SEED)).open(DIR);
                let agree = match &opened {
                    Ok(db) if is_intact => db.everything().all(|pair| pair.is_ok()),
                    Ok(_) => !found.iter().any(is_read),
                    Err(Error::Corruption(corruption)) => code_of(&image, corruption)
                        .is_some_and(|code| found.iter().any(|it| it.code == code)),
                    Err(_) => !is_intact,
                };
                if !agree {
                    wrong.push(format!("seed {seed}, {case}: {opened:?}, but {found:?}"));
                }
                stores += 1;
            }
        }

        assert!(
            wrong.is_empty() && stores > by_tier(10, 2000),
            "of {stores}:\n{}",
            wrong.join("\n")
        );
        Ok(())
    }

    /// For several histories, both killed and closed, every response to corruption is correct, and
    /// every kind of response occurs.
    #[test]
    fn corruption_is_never_mistaken_for_a_crash() {
        let mut all = CorruptionCounts::default();
        for seed in 0..by_tier(1, 12) {
            let setup = setup(seed);
            match sweep(&setup, false) {
                Ok(counts) => all += counts,
                Err(violation) => panic!("{violation:#?}\n{}", violation.to_json()),
            }
        }
        let all = all.sum();
        println!("{all:?}");
        assert!(all.refused > all.corruptions / 2, "{all:?}");
        assert!(
            all.on_read > by_tier(0, 100) && all.as_tail > 0 && all.harmless > by_tier(0, 10),
            "{all:?}"
        );
    }

    /// The twin store has the same file names and the same number of keys as the original. The only
    /// keys in both are the empty keys and the key that holds the store's time.
    #[test]
    fn a_twin_has_the_same_shape_and_other_keys() {
        let setup = setup(3);
        let base = BaseStore::new(&setup, true).expect("a history");
        let names = |files: &StoreFiles| files.keys().cloned().collect::<Vec<_>>();
        assert_eq!(names(&base.files), names(&base.twin));

        let (_, twin) = run_history(&twin_of(&setup), true, &mut Vec::new()).expect("a history");
        let ours: Pairs = base.oracle.content(base.oracle.acknowledged());
        let theirs: Pairs = twin.content(twin.acknowledged());
        assert_eq!(ours.len(), theirs.len());
        let is_named = |key: &&Vec<u8>| key.contains(&b'k');
        assert!(ours.keys().filter(is_named).count() > 0);
        assert!(ours.keys().filter(is_named).all(|key| !theirs.contains_key(key)));
    }
}
