//! A crash, or a failing call, at every operation of an ingest.

use std::path::Path;
use std::sync::Arc;

use beachdb::format::table::Origin;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::table::Table;
use beachdb::vfs::Vfs;
use beachdb::vfs::fault::{Fault, FaultError, FaultVfs, OpKind, Times};
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Error, Result};

use super::assert_no_orphans;
use crate::every_operation::crash_at_every_operation;
use crate::stores::history::{DIR, HistoryStep, KeyChange, TINY, Thresholds, content_of, tiny};
use crate::support::by_tier;

fn open(vfs: impl Vfs + 'static) -> Result<Db> {
    tiny(vfs, &InlineRuntime::new(8)).table_size(900).open(Path::new(DIR))
}

/// The history has buffered and synced writes, an ingest that covers some of them, later writes,
/// and two more ingests, the last one with nothing to flush. With `overtaken`, other writes take an
/// ingest's initial sequence numbers, so that it rewrites its SSTables.
///
/// The power fails, or the process is killed, at every operation, under every crash plan. Each
/// ingest is complete or absent, all earlier durable writes are present, sequence numbers continue,
/// and there are no orphans.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_crash_in_an_ingest_leaves_all_of_it_or_nothing() {
    let ingest = |prefix: &str, count: u32, meanwhile: &[&str]| {
        let new = (0..count).map(|n| KeyChange::new(format!("{prefix}{n:03}"), Some(150)));
        let changes = new.chain([KeyChange::new(format!("{prefix}999"), None)]).collect();
        let meanwhile = meanwhile.iter().map(|key| KeyChange::new(*key, Some(200))).collect();
        HistoryStep::Ingest { changes, meanwhile }
    };

    for overtaken in [&[][..], &["b003"]] {
        let put = |key, sync| HistoryStep::put(key, 200, sync);
        let steps = [
            put("a", true),
            put("b001", false),
            put("b999", false),
            ingest("b", 14, overtaken),
            put("b002", false),
            put("c", true),
            ingest("d", 3, overtaken),
            HistoryStep::Flush,
            ingest("f", 3, &[]),
            put("e", false),
        ];

        let seen = crash_at_every_operation(Thresholds { table_size: 900, ..TINY }, &steps);
        assert!(seen.distinct > 500 && seen.orphans > 0 && seen.unknown_kept > 0, "{seen:?}");
    }
}

/// Asserts that every orphan SSTable comes from a failed flush, not from an ingest.
fn assert_no_ingest_left(sim: &SimVfs, db: &Db, what: &str) {
    let named: Vec<String> =
        db.tables().iter().map(|(_, table)| format!("{}.sst", table.number)).collect();
    for name in sim.list(Path::new(DIR)).expect("names") {
        if name.contains(".sst") && !named.contains(&name) {
            let (_, found) = Table::open_file(sim, &Path::new(DIR).join(&name)).expect(&name);
            assert_eq!(found.origin, Origin::Flush, "{what}: {name}");
        }
    }
}

/// The circumstances of a run, besides its fault.
#[derive(Clone, Copy, Debug)]
struct Scenario {
    /// Another write takes the ingest's initial sequence number.
    overtaken: bool,
    /// Whether a failed sync discards the unsynced data. Otherwise a crash may keep it.
    drops: bool,
}

/// Runs an ingest with a fault, and checks the results and the state after a crash. Returns whether
/// the fault was injected.
fn run_with(fault: Fault, how: Scenario) -> bool {
    let what = format!("{fault:?} {how:?}");
    let sim = SimVfs::new();
    let vfs = if how.drops {
        FaultVfs::over_sim(sim.clone())
    } else {
        FaultVfs::new(Arc::new(sim.clone()))
    };

    let db = open(vfs.clone()).expect("a store");
    db.put("a", "before").expect("put");
    db.put("b001", "before").expect("put");
    let before = content_of(&db);

    vfs.add(fault);
    let result = (|| {
        let mut writer = db.ingest_writer()?;
        for n in 0..14 {
            writer.put(format!("b{n:03}"), vec![b'i'; 150])?;
        }
        if how.overtaken {
            db.put("a", "before")?;
        }
        writer.commit()
    })();
    let injected = vfs.injected();
    vfs.clear();

    let taken_in = match &result {
        Ok(_) => true,
        Err(error) => {
            assert!(matches!(error, Error::Io { .. } | Error::Poisoned(_)), "{what}: {error}");
            // A failed ingest may be visible or not, but only as a whole.
            db.get("b005").expect("get").is_some()
        }
    };

    let mut content = content_of(&db);
    if taken_in {
        assert_eq!(content.len(), 15, "{what}");
    } else {
        assert_eq!(content, before, "{what}");
    }

    // A failed flush is reported once, here or already earlier.
    let written = db.put("later", "1").or_else(|_| db.put("later", "1"));
    match &written {
        Ok(_) => {
            content.insert(b"later".to_vec(), b"1".to_vec());
            assert_eq!(content_of(&db), content, "{what}");
        }
        Err(error) => assert!(matches!(error, Error::Poisoned(_)), "{what}: {error}"),
    }

    let images = CrashPlan::all(1).map(|plan| sim.crash(&plan)).chain([sim.kill()]);
    for image in images {
        let again = open(image).unwrap_or_else(|why| panic!("{what}: after a crash: {why}"));
        let found = content_of(&again);
        assert_eq!(found.contains_key(&b"later"[..]), written.is_ok(), "{what}");
        let ingested = found.keys().filter(|key| key.starts_with(b"b")).count();
        match (&result, written.is_ok()) {
            (Ok(_), _) => assert_eq!(ingested, 14, "{what}"),
            (Err(_), true) => assert_eq!(found, content, "{what}: it was refused"),
            (Err(_), false) => assert!(matches!(ingested, 1 | 14), "{what}: {ingested}"),
        }
    }

    if written.is_ok() && !taken_in {
        db.flush().unwrap_or_else(|why| panic!("{what}: {why}"));
        assert_no_ingest_left(&sim, &db, &what);
    }
    injected > 0
}

/// Each file system call of an ingest fails in turn, once and permanently. The failure is reported,
/// and the ingest is complete or absent. Writing continues unless the outcome is unknown. Every
/// write acknowledged after the failure survives every crash: either there is a new manifest
/// without the ingest, or nothing more is written.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_fault_in_an_ingest_is_reported_and_the_ingest_stays_atomic() {
    let mut runs = 0;
    for &op in OpKind::ALL {
        for (times, error) in [
            (Times::Once, FaultError::Eio),
            (Times::Always, FaultError::Eio),
            (Times::Once, FaultError::Short),
            (Times::Always, FaultError::Enospc),
        ]
        .into_iter()
        .take(by_tier(1, 4))
        {
            for (overtaken, drops) in
                [(false, true), (true, true), (false, false)].into_iter().take(by_tier(1, 3))
            {
                for after in (0..).step_by(by_tier(7, 1)) {
                    let fault = Fault { op, path_contains: String::new(), after, times, error };
                    if !run_with(fault, Scenario { overtaken, drops }) {
                        break;
                    }
                    runs += 1;
                }
            }
        }
    }

    println!("{runs} runs with a fault");
    assert!(runs > by_tier(10, 300), "{runs}");
}

/// A key in the middle of the input was lost to a failing disk. A caller that continues anyway
/// cannot commit the rest without it.
#[test]
fn an_ingest_that_lost_a_key_cannot_be_committed() {
    let vfs = FaultVfs::over_sim(SimVfs::new());
    let db = open(vfs.clone()).expect("a store");
    let (op, times, error) = (OpKind::Create, Times::Once, FaultError::Enospc);
    vfs.add(Fault { op, path_contains: ".sst".into(), after: 1, times, error });
    let mut writer = db.ingest_writer().expect("a writer");
    let mut failed = 0;
    for n in 0..40 {
        let put = writer.put(format!("{n:03}"), [b'v'; 100]);
        assert!(failed == 0 || put.is_err(), "{n}");
        failed += u64::from(put.is_err());
    }
    assert!(failed > 1 && failed < 40 && vfs.injected() == 1, "{failed}");
    assert!(matches!(writer.commit(), Err(Error::Io { .. })));
    assert_eq!(db.iter().count(), 0);
    assert_no_orphans(&vfs, &db, "after a lost key");
}
