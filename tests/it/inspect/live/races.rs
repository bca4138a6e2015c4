//! Races in which a writer acts between two steps of an inspection, and files that are inconsistent
//! with each other.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use beachdb::inspect::check::{CheckOptions, check};
use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::manifest::history::ManifestHistory;
use beachdb::inspect::wal::read_wal;
use beachdb::inspect::{Code, Finding, live_files};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{FaultVfs, OpKind};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Error};

use crate::stores::history::{DIR, tiny};

fn open(sim: &SimVfs) -> Db {
    tiny(sim.clone(), &InlineRuntime::new(1)).open(DIR).expect("a store")
}

fn manifests(sim: &SimVfs) -> Vec<PathBuf> {
    let is_manifest = |path: &PathBuf| path.to_string_lossy().contains("MANIFEST-");
    sim.dump().into_keys().filter(is_manifest).collect()
}

/// Writes until the manifest rolls over.
fn roll_over_manifest(sim: &SimVfs, db: &Db) {
    let before = manifests(sim).len();
    while manifests(sim).len() == before {
        db.put("key", "value").expect("put");
        db.flush().expect("flush");
    }
}

/// Just before the inspection opens the manifest that CURRENT names, the writer rolls over to a new
/// manifest, and the old one is deleted. The inspection reports nothing, because it reports
/// corruption only if a second attempt confirms it.
#[test]
fn a_manifest_that_just_rolled_over_is_not_reported_as_missing() {
    let sim = SimVfs::new();
    let db = Arc::new(open(&sim));
    let (disk, writer, met) = (sim.clone(), Arc::clone(&db), Arc::new(AtomicBool::new(false)));
    let seen = Arc::clone(&met);
    let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, path, _| {
        let is_manifest = path.to_string_lossy().contains("MANIFEST-");
        if call == OpKind::Open && is_manifest && !seen.swap(true, Ordering::SeqCst) {
            roll_over_manifest(&disk, &writer);
            disk.remove(path)?;
        }
        Ok(())
    });
    let live = live_files::live(&vfs, Path::new(DIR)).expect("a look");
    assert!(met.load(Ordering::SeqCst), "the writer was at it");
    assert_eq!(live.findings, []);
    assert!(live.state.is_some());
}

/// CURRENT is an older copy of itself, and the manifest that it names still exists, as history. The
/// finding is about CURRENT, not about the manifest, which is unchanged.
#[test]
fn a_stale_current_is_blamed_and_not_its_manifest() {
    let sim = SimVfs::new();
    let db = open(&sim);
    db.put("key", "value").expect("put");
    let current = Path::new(DIR).join("CURRENT");
    let older = sim.read_file(&current).expect("CURRENT");
    roll_over_manifest(&sim, &db);
    db.close().expect("close");
    let image = sim.crash(&CrashPlan::KEEP_ALL);
    image.install(&current, &older).expect("installed");
    let found = live_files::live(&image, Path::new(DIR)).expect("a look").findings;
    let told: Vec<_> = found.iter().map(|found| (found.code, found.path.as_path())).collect();
    assert_eq!(told, [(Code::ManifestOlder, current.as_path())]);
}

/// The inspection determines the first sequence number of a WAL. Before it reads the WAL, an ingest
/// takes that number, so the WAL starts with a later write. The WAL must still be considered
/// complete.
#[test]
fn an_ingest_between_taking_a_view_and_reading_it_is_no_gap() {
    let sim = SimVfs::new();
    let db = open(&sim);
    let ingest = |key: &str| {
        let mut writer = db.ingest_writer().expect("a writer");
        writer.put(key, "taken in").expect("put");
        writer.commit().expect("commit");
    };
    ingest("a");
    let view = StoreView::take(&sim, Path::new(DIR)).expect("a view");
    ingest("b");
    db.put("c", "behind").expect("put");
    let wal = view.wals.last().expect("a log");
    let mut corruption: Vec<Finding> = Vec::new();
    let totals = read_wal(&*wal.file, &wal.expect, &mut |item| {
        corruption.extend(item.finding().filter(|found| found.is_corruption()).cloned());
        Ok::<(), Error>(())
    });
    assert_eq!(corruption, []);
    let totals = totals.expect("read");
    assert_eq!((totals.batches, totals.ops_missing), (1, 0));
}

/// Runs `inspect` once for each file that it opens or directory that it lists. Just before that
/// call, the writer deletes a key and compacts the whole store, which replaces the manifest and
/// removes every older manifest, WAL and SSTable.
fn with_a_purge_at_every_step(inspect: impl Fn(&dyn Vfs, &Path)) {
    for step in 0.. {
        let sim = SimVfs::new();
        let db = Arc::new(open(&sim));
        db.put("secret", "value").expect("put");
        db.flush().expect("flush");
        let (before, calls) = (manifests(&sim), Arc::new(AtomicUsize::new(0)));
        let (writer, counter) = (Arc::clone(&db), Arc::clone(&calls));
        let vfs = FaultVfs::watched(Arc::new(sim.clone()), move |call, _, _| {
            if matches!(call, OpKind::Open | OpKind::List)
                && counter.fetch_add(1, Ordering::SeqCst) == step
            {
                writer.delete("secret")?;
                writer.erase_history()?;
            }
            Ok(())
        });
        inspect(&vfs, Path::new(DIR));
        if calls.load(Ordering::SeqCst) <= step {
            return;
        }
        assert!(manifests(&sim).iter().all(|path| !before.contains(path)), "step {step}");
    }
}

#[test]
fn check_finds_no_fault_while_a_full_compaction_removes_files() {
    with_a_purge_at_every_step(|vfs, dir| {
        let report = check(vfs, dir, &CheckOptions::default(), &mut |_| Ok::<(), Error>(()));
        assert!(report.as_ref().is_ok_and(|report| report.is_sound()), "{report:?}");
    });
}

#[test]
fn a_view_has_its_manifest_while_a_full_compaction_removes_files() {
    with_a_purge_at_every_step(|vfs, dir| {
        live_files::expect_created(vfs, dir).expect("a store");
        let view = StoreView::take(vfs, dir).expect("a view");
        assert!(view.manifest.is_some() && view.findings.is_empty(), "{view:?}");
    });
}

#[test]
fn the_manifest_history_is_readable_while_a_full_compaction_removes_files() {
    with_a_purge_at_every_step(|vfs, dir| {
        let history = ManifestHistory::of_store(vfs, dir).expect("a history");
        let totals = history.read(&mut |_| Ok::<(), Error>(())).expect("the edits");
        assert!(totals.corrupt == 0 && totals.edits > 0, "{totals:?}");
    });
}
