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
//! - otherwise differ only in keys that the report lists as possibly lost.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use super::artifact::{Artifact, Trial};
use super::counts::counts;
use super::damage;
use super::damage::harm::{self, DamagedFile, Harm};
use super::dice::SeededDice;
use super::history::Setup;
use super::oracle::{Broken, Oracle, Pairs, content_of, ensure, failing};
use super::player::{DIR, Player, StoreFiles, store_files};
use super::tools;
use crate::format::batch::TIME_KEY;
use crate::inspect::repair::{self, RepairPlan};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::{CrashPlan, SimVfs};

/// The directory of the new store.
const OUT: &str = "/beach/repaired";

/// The number of crash points sampled from each history.
const MOMENTS: usize = 6;

/// The number of corruption cases for each disk image.
const DAMAGES: u64 = 12;

/// The maximum size of a WAL frame in these histories.
const FRAME_SIZE_MAX: usize = 1024;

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

/// The disk and the oracle at one point of a history.
struct Scene {
    disk: SimVfs,
    oracle: Oracle,
    /// The files after each earlier step.
    older: Vec<StoreFiles>,
}

/// Corrupts the disk images of a history in many ways, and checks the repair of each.
///
/// # Errors
/// The first repair that violated a guarantee.
pub fn sweep(setup: &Setup) -> Result<RepairCounts, Box<Artifact>> {
    let mut counts = RepairCounts::default();
    let failed = |case, broken| Trial::Repair { case }.failed(setup, broken);
    for (number, scene) in (0u64..).zip(scenes(setup).map_err(|broken| failed(0, broken))?) {
        for case in number * DAMAGES..(number + 1) * DAMAGES {
            round(setup, &scene, case, &mut counts).map_err(|broken| failed(case, broken))?;
        }
    }
    Ok(counts)
}

/// Repeats one repair.
///
/// # Errors
/// The violation, if it still occurs.
pub fn run(setup: &Setup, case: u64) -> Result<(), Broken> {
    let scenes = scenes(setup)?;
    let Some(scene) = scenes.get((case / DAMAGES) as usize) else { return Ok(()) };
    round(setup, scene, case, &mut RepairCounts::default())
}

/// Runs a history, and returns its disk images: at sampled crash points, after a final kill, and
/// after a clean close.
fn scenes(setup: &Setup) -> Result<Vec<Scene>, Broken> {
    let mut player = Player::opened(setup)?;
    let (oracle, dice) = (Arc::clone(&player.oracle), SeededDice::new(setup.seed, 0x4e9a));
    let moments = Moments { oracle, dice, passed: 0, older: Vec::new(), scenes: Vec::new() };
    let moments = Arc::new(Mutex::new(moments));
    let passing = Arc::clone(&moments);
    player.watch(move |disk, _| {
        let moments = Arc::clone(&passing);
        disk.set_observer(Box::new(move |_, disk| moments.lock().pass(disk)));
    });
    for step in &setup.steps {
        player.step(step)?;
        let files = store_files(&player.vfs);
        moments.lock().older.push(files);
    }
    player.vfs.clear_observer();
    let ends = [player.killed(), player.closed()?];
    let Moments { older, scenes, .. } = &mut *moments.lock();
    scenes.extend(ends.map(|(disk, oracle)| Scene { disk, oracle, older: older.clone() }));
    Ok(std::mem::take(scenes))
}

/// Takes a uniform random sample of a history's crash points (reservoir sampling).
struct Moments {
    oracle: Arc<Mutex<Oracle>>,
    dice: SeededDice,
    passed: u64,
    older: Vec<StoreFiles>,
    scenes: Vec<Scene>,
}

impl Moments {
    fn pass(&mut self, disk: &SimVfs) {
        self.passed += 1;
        let place = match self.scenes.len() {
            fewer if fewer < MOMENTS => fewer,
            _ => self.dice.below(self.passed) as usize,
        };
        if place >= MOMENTS {
            return;
        }
        let mut oracle = self.oracle.lock().clone();
        let disk = match self.dice.below(3) {
            0 => {
                oracle.lose_power();
                disk.crash(&self.dice.one_of(&CrashPlan::all(self.passed).collect::<Vec<_>>()))
            }
            _ => disk.kill(),
        };
        let scene = Scene { disk, oracle, older: self.older.clone() };
        match self.scenes.get_mut(place) {
            Some(old) => *old = scene,
            None => self.scenes.push(scene),
        }
    }
}

fn is_map(path: &Path) -> bool {
    path.extension().is_none()
}

impl Scene {
    /// Chooses one to three files to corrupt. Deleting all manifests counts as one file.
    fn cases(&self, files: &StoreFiles, dice: &mut SeededDice) -> Vec<DamagedFile> {
        let mut cases = Vec::new();
        let mut paths: Vec<&PathBuf> = files.keys().collect();
        let count = 1 + dice.below(3) as usize;
        if dice.below(2) == 0 {
            let manifests = paths.extract_if(.., |path| is_map(path) && !path.ends_with("CURRENT"));
            let gone = |path: &PathBuf| DamagedFile { path: path.clone(), harm: Harm::Missing };
            cases.extend(manifests.map(gone));
        }
        let first = usize::from(!cases.is_empty());
        for _ in first..count.min(paths.len()) {
            let path = paths.swap_remove(dice.below(paths.len() as u64) as usize);
            let mut harms = harm::harms(path, &files[path], &self.older, dice);
            let harm = harms.swap_remove(dice.below(harms.len() as u64) as usize);
            cases.push(DamagedFile { path: path.clone(), harm });
        }
        cases
    }
}

/// Corrupts a copy of a disk image, repairs it, and checks the result.
fn round(setup: &Setup, scene: &Scene, case: u64, counts: &mut RepairCounts) -> Result<(), Broken> {
    let files = store_files(&scene.disk);
    if !files.contains_key(&Path::new(DIR).join("CURRENT")) {
        // The store did not exist yet.
        return Ok(());
    }
    let mut dice = SeededDice::new(setup.seed ^ case << 32, 0xda3a);
    let cases = scene.cases(&files, &mut dice);
    let disk = scene.disk.kill();
    for case in &cases {
        harm::damage(&disk, case, &scene.older, &StoreFiles::new())?;
    }
    if store_files(&disk) == files {
        return Ok(());
    }
    counts.rounds += 1;
    let floors =
        cases.iter().map(|case| damage::floor(case, FRAME_SIZE_MAX, &files, &scene.oracle));
    let floor = floors.min().unwrap_or_default();
    let only_maps = cases.iter().all(|case| is_map(&case.path));
    repaired(setup, &disk, &scene.oracle, (floor, only_maps), counts).map_err(|broken| {
        let cases: Vec<String> = cases.iter().map(DamagedFile::to_string).collect();
        Broken::new(format!("({}) {}", cases.join(", "), broken.expected), broken.found)
    })
}

fn repaired(
    setup: &Setup,
    disk: &SimVfs,
    oracle: &Oracle,
    (floor, only_maps): (usize, bool),
    counts: &mut RepairCounts,
) -> Result<(), Broken> {
    let plan = failing("a plan", repair::plan(disk, Path::new(DIR), &mut |_| {}))?;
    let open = |dir: &str| {
        let options = setup.shape.on(disk.clone(), &InlineRuntime::new(4000));
        options.create(false).open(Path::new(dir))
    };
    if !plan.is_needed() {
        counts.unnoticed += 1;
        return failing("opening what is not damaged", open(DIR)).map(drop);
    }
    let made = plan.apply(disk, Path::new(OUT), &InlineRuntime::new(4001));
    failing("a repair", made)?;
    tools::sound(disk, Path::new(OUT))?;
    let db = failing("opening what was made", open(OUT))?;
    let content = content_of(&db.snapshot())?;
    let due: Vec<Pairs> =
        (floor..=oracle.issued()).map(|batches| oracle.content(batches)).collect();
    let is_exact = due.contains(&content);
    let is_rebuilt = plan.losses.iter().any(|loss| loss.path == Path::new(DIR));
    counts.whole += u64::from(plan.losses.is_empty());
    counts.reported += u64::from(!plan.losses.is_empty());
    counts.rebuilt += u64::from(is_rebuilt);
    counts.exact += u64::from(is_rebuilt && is_exact);
    if is_exact {
        return Ok(());
    }
    if let Some((key, _)) = content.iter().find(|(key, value)| !oracle.wrote(key, value)) {
        return Err(Broken::new("only what was written", format!("{}", key.escape_ascii())));
    }
    let keys: BTreeSet<&Vec<u8>> = content.keys().chain(oracle.keys()).collect();
    for key in keys {
        let is_due = due.iter().any(|due| due.get(key) == content.get(key));
        // If the store's time was lost, expired values reappear.
        let is_revived = || oracle.expires(key) && is_reported(&plan, &TIME_KEY, only_maps);
        if !is_due && !is_reported(&plan, key, only_maps) && !is_revived() {
            return Err(different(key, &content, &due, plan.losses.is_empty()));
        }
    }
    ensure(!plan.losses.is_empty(), "whole batches where nothing is lost", "parts of some")
}

/// Whether the report lists this key as possibly changed. If only `CURRENT` and manifests are
/// corrupt, the store-wide loss for a missing manifest does not excuse a change.
fn is_reported(plan: &RepairPlan, key: &[u8], only_maps: bool) -> bool {
    plan.losses.iter().any(|loss| {
        let in_range = loss.keys.as_ref().is_none_or(|(first, last)| {
            first.as_ref().is_none_or(|first| first.as_slice() <= key) && key <= last.as_slice()
        });
        in_range && !(only_maps && loss.path == Path::new(DIR))
    })
}

fn different(key: &[u8], content: &Pairs, due: &[Pairs], is_whole: bool) -> Broken {
    let shown = |value: Option<&Vec<u8>>| match value {
        Some(value) => format!("\"{}\"", value[..value.len().min(14)].escape_ascii()),
        None => "nothing".to_owned(),
    };
    let wanted: BTreeSet<String> = due.iter().map(|due| shown(due.get(key))).collect();
    let wanted: Vec<String> = wanted.into_iter().collect();
    let said = if is_whole { "nothing is lost" } else { "other losses" };
    let (key, found) = (key.escape_ascii(), shown(content.get(key)));
    Broken::new(format!("{key} = {}", wanted.join(" or ")), format!("{found}, and {said}"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::support::by_tier;

    /// For several histories, no repair hides a loss or restores deleted data, and every kind of
    /// result occurs.
    #[test]
    fn repairs_hide_nothing_and_bring_nothing_back() {
        let mut all = RepairCounts::default();
        for seed in 0..by_tier(1, 60) {
            let setup = Setup::churning(seed);
            match sweep(&setup) {
                Ok(counts) => all += counts,
                Err(violation) => panic!("{violation:#?}\n{}", violation.to_json()),
            }
        }
        println!("{all:?}");
        assert!(
            all.whole > by_tier(0, 100)
                && all.reported > by_tier(0, 100)
                && all.exact > by_tier(0, 100),
            "{all:?}"
        );
    }
}
