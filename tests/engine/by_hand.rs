//! Stores without automatic compactions.

use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Level, Options, Result, Strategy};

use crate::stores::history::DIR;
use crate::support::by_tier;

fn manual(disk: &SimVfs) -> Options {
    let options = Options::new().vfs(Arc::new(disk.clone()));
    options.runtime(Arc::new(InlineRuntime::new(1))).auto_compact(false)
}

#[test]
fn thousands_of_runs_delay_no_writer_and_can_be_read_and_compacted() -> Result<()> {
    let runs: usize = by_tier(200, 2000);
    let disk = SimVfs::new();
    let db = manual(&disk).open_files_max(16).open(DIR)?;
    for number in 0..runs {
        db.put_buffered("a", number.to_string())?;
        db.put_buffered(format!("z{number}"), "1")?;
        db.flush()?;
    }
    db.wait_for_compactions()?;
    assert_eq!(db.stats().stalls.debt.0, 0);
    db.close()?;

    let db = manual(&disk).open_files_max(16).open(DIR)?;
    assert_eq!(db.tables().len(), runs);
    assert_eq!(db.iter().count(), runs + 1);
    assert!(db.get("z0")?.is_some());

    let job = db.compact_level(Level(0))?.expect("a job");
    assert_eq!((job.inputs.len(), job.dropped_shadowed), (runs, runs as u64 - 1));
    assert_eq!(db.iter().count(), runs + 1);
    Ok(())
}

/// The tree is upside down: its upper levels are the largest.
#[test]
fn every_strategy_settles_a_tree_that_was_built_by_hand() -> Result<()> {
    for strategy in [Strategy::Hybrid, Strategy::Leveled, Strategy::SizeTiered] {
        let options = manual(&SimVfs::new()).strategy(strategy);
        let db = options.memtable_size(64 << 10).table_size(2000).open(DIR)?;
        for depth in (0..=6).rev() {
            for key in 0..300 - 40 * u32::from(depth) {
                db.put_buffered(format!("k{key:03}"), [depth; 20])?;
            }
            db.flush()?;
            for level in 0..depth {
                db.compact_level(Level(level))?;
            }
        }

        for steps in 0.. {
            assert!(steps < 500, "{strategy:?} does not settle");
            let predicted = db.predict_step()?.map(|job| (job.cause, job.inputs));
            let done = db.compact_step()?.map(|job| (job.cause, job.inputs));
            assert_eq!(predicted, done);
            if done.is_none() {
                break;
            }
        }
        let values: Vec<_> = db.iter().map(|pair| Ok(pair?.1[0])).collect::<Result<_>>()?;
        assert_eq!(values, [0; 300]);
    }
    Ok(())
}

#[test]
fn a_job_says_what_a_snapshot_has_kept() -> Result<()> {
    let db = manual(&SimVfs::new()).open(DIR)?;
    db.put("crab", "1")?;
    db.put("gull", "1")?;
    let snapshot = db.snapshot();
    db.put("crab", "2")?;
    db.delete("gull")?;
    db.flush()?;

    let job = db.compact_level(Level(0))?.expect("a job");
    assert_eq!((job.kept.for_snapshots, job.kept.for_undo, job.dropped_shadowed), (3, 0, 0));

    drop(snapshot);
    let job = db.compact_level(Level(1))?.expect("a job");
    assert_eq!((job.dropped.overwritten, job.dropped.deleted, job.dropped.tombstones), (1, 1, 1));
    assert_eq!((job.kept, db.stats().dropped), (Default::default(), job.dropped));
    Ok(())
}

/// The name of the keyspace is copied, and so is not among the dropped entries.
#[test]
fn fifo_counts_the_values_that_it_gives_up_as_evicted() -> Result<()> {
    let db = manual(&SimVfs::new()).strategy(Strategy::Fifo { size_max: 1 }).open(DIR)?;
    let reef = db.open_keyspace("reef")?;
    for key in ["crab", "gull"] {
        reef.put(key, "1")?;
        db.flush()?;
    }

    let job = db.compact_step()?.expect("a job");
    assert_eq!((job.inputs[0].entries, job.outputs[0].entries), (2, 1));
    assert_eq!((job.dropped.evicted, job.dropped.expired, job.dropped_shadowed), (1, 0, 1));
    Ok(())
}
