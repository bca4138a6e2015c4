//! `bench`: runs workloads on a store and prints the results as tables or JSON.

mod compare;
#[cfg(feature = "server")]
mod load;
mod print;
mod watcher;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::bench::{Bench, Settings, Verification, Workload, WorkloadReport};
use crate::cli::args::BenchArgs;
use crate::cli::scratch::{self, ScratchDir};
use crate::cli::{Args, CommandError, Nullable, Orderly, Outcome, Output, Status, fields, waiting};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::{Error, Level, Result};
use compare::Earlier;
use watcher::{SecondsFile, WorkloadWatcher};

/// A workload's report.
struct WorkloadRun {
    /// The workload's name, or `load` for data that was loaded automatically.
    name: &'static str,
    report: WorkloadReport,
}

/// Runs the workloads.
pub(super) fn bench(args: &Args, wanted: &BenchArgs, out: &mut Output) -> Outcome {
    #[cfg(feature = "server")]
    if let Some(address) = wanted.load.server {
        return load::run(address, &wanted.settings, &wanted.load, out);
    }
    let wanted = &wanted.settings;
    wanted.check()?;
    let earlier = wanted.compare.as_deref().map(Earlier::read).transpose()?;
    let trace = wanted.trace.as_deref().map(SecondsFile::create).transpose()?;
    let (dir, scratch) = place(args, wanted)?;
    if scratch.is_some() {
        let dir = dir.display();
        out.hint(format!("working in {dir}, removed afterwards; --db DIR uses another disk"));
    }
    let setup = print::setup(wanted, &dir);
    if let Some(earlier) = &earlier {
        earlier.warn_of_other_setup(&setup, out);
    }
    out.report(fields!("setup", ..setup))?;
    let mut session = Session {
        bench: open(args, wanted, &dir)?,
        orderly: Orderly::begin(),
        trace,
        rows: Vec::new(),
    };
    for workload in &wanted.workloads {
        session.run(*workload, out)?;
    }
    let verdict = if wanted.no_verify { None } else { Some(session.bench.verify()?) };
    session.bench.close()?;
    if let Some(Verification::Mismatch(what)) = verdict {
        return Err(CommandError::Damaged(format!("the store is not what was written: {what}")));
    }
    print::tables(&session.rows, out)?;
    if let Some(earlier) = &earlier {
        earlier.print(&session.rows, out)?;
    }
    print::summary(&session.rows, verdict.as_ref(), out)?;
    Ok(Status::Done)
}

/// Returns the store's directory and, if it is temporary, a guard that removes it after the run.
///
/// Benchmarks overwrite data, so a directory that is not empty is used only with `--use-existing`.
fn place(args: &Args, wanted: &Settings) -> Outcome<(PathBuf, Option<ScratchDir>)> {
    if args.store.named().is_none() && !wanted.use_existing {
        let scratch = ScratchDir::create("bench")?;
        return Ok((scratch.0.clone(), Some(scratch)));
    }
    let dir = args.store.dir()?;
    if scratch::is_taken(dir) && !wanted.use_existing {
        return Err(CommandError::Usage(format!(
            "{} is not empty; use a new directory, or --use-existing to write into this store",
            dir.display()
        )));
    }
    Ok((dir.to_owned(), None))
}

/// Removes the files of a store that this run created.
#[allow(clippy::disallowed_methods, reason = "the store is closed, and this run's own")]
fn empty(dir: &Path) -> Result<()> {
    let failed = |error| Error::io("remove", dir, error);
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        std::fs::remove_file(entry.map_err(failed)?.path()).map_err(failed)?;
    }
    Ok(())
}

/// Prepares the run; the first workload opens the store.
fn open(args: &Args, wanted: &Settings, dir: &Path) -> Outcome<Bench> {
    let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
    let options = wanted.options().runtime(Arc::clone(&runtime));
    let (dir, wait) = (dir.to_owned(), args.store.wait);
    let opener = move |fresh: bool| {
        if fresh {
            empty(&dir)?;
        }
        waiting::while_locked(wait, || options.clone().open(&dir))
    };
    Ok(Bench::new(wanted.clone(), runtime, Box::new(opener))?)
}

struct Session {
    bench: Bench,
    orderly: Orderly,
    trace: Option<SecondsFile>,
    rows: Vec<WorkloadRun>,
}

impl Session {
    /// Runs a workload, after loading the data that it needs.
    fn run(&mut self, workload: Workload, out: &mut Output) -> Outcome<()> {
        if let Some(load) = self.bench.prepare(workload)? {
            self.run_one("load", load, Some(workload), out)?;
            for settle in [Workload::Flush, Workload::WaitCompact] {
                self.run_one(settle.name(), settle, None, out)?;
            }
        }
        self.run_one(workload.name(), workload, None, out)
    }

    fn run_one(
        &mut self,
        name: &'static str,
        workload: Workload,
        like: Option<Workload>,
        out: &mut Output,
    ) -> Outcome<()> {
        self.orderly.check()?;
        let mut watcher = WorkloadWatcher {
            name,
            progress: out.count_bar(name, None),
            orderly: &self.orderly,
            trace: self.trace.as_mut(),
            failed: None,
        };
        let report = self.bench.run(workload, like, &mut watcher)?;
        watcher.failed.map_or(Ok(()), Err)?;
        self.orderly.check()?;
        let row = WorkloadRun { name, report };
        if workload == Workload::Stats {
            let levels = (0..).map(Level).zip(row.report.stats.after.levels);
            out.levels("bytes", levels)?;
            out.line("")?;
        }
        if out.is_json() {
            print::report(&row, out)?;
            out.finish()?;
        } else {
            out.hint(print::line(&row));
        }
        self.rows.push(row);
        Ok(())
    }
}

/// Rounds a measurement to a sensible number of digits; null if there is none.
fn measured(number: impl Into<Option<f64>>) -> Nullable<f64> {
    Nullable(number.into().filter(|number| number.is_finite()).map(|number| {
        let scale = if number.abs() < 10.0 { 1e4 } else { 1e2 };
        (number * scale).round() / scale
    }))
}
