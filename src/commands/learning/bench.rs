//! `bench`: runs workloads on a store and prints the results as tables or JSON.

mod compare;
#[cfg(all(feature = "server", unix))]
mod load;
mod print;
mod watcher;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use crate::bench::{Bench, CompressionName, Settings, Verification, Workload, WorkloadReport};
use crate::cli::scratch::{self, ScratchDir};
use crate::cli::{
    CliResult, CommandError, Nullable, Output, ShutdownGuard, Status, fields, waiting,
};
use crate::commands::args::{Args, BenchArgs};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use crate::session::Session;
use crate::shell_command::ShellCommand;
use crate::{BottomCompression, Db, Error, Level, Result};
use compare::EarlierRun;
use watcher::{TraceFile, WorkloadWatcher};

/// A workload's report.
struct WorkloadRun {
    /// The workload's name, or `load` for data that was loaded automatically.
    name: &'static str,
    report: WorkloadReport,
}

/// Runs the workloads.
pub(crate) fn bench(
    args: &Args,
    options: &BenchArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    options.settings.check()?;
    #[cfg(all(feature = "server", unix))]
    if let Some(address) = options.load.server {
        return load::run(address, &options.settings, &options.load, out);
    }

    let options = &options.settings;
    let earlier =
        options.compare.as_deref().map(|path| EarlierRun::read(path, session)).transpose()?;
    let (dir, scratch) = choose_dir(args, options)?;
    check_saved_settings(options, &dir)?;
    if let Some(path) = &options.trace {
        TraceFile::check_path(path, &dir)?;
    }
    if scratch.is_some() {
        let dir = dir.display();
        out.hint(format!("working in {dir}, removed afterwards; --db DIR uses another disk"));
    }

    let setup = print::setup(options, &dir);
    if let Some(earlier) = &earlier {
        earlier.warn_of_other_setup(&setup, out);
    }
    out.report(fields!("setup", ..setup))?;

    // An existing store may refuse the run, which must then leave an earlier trace intact.
    let mut bench = open(args, options, &dir)?;
    if options.use_existing {
        bench.open()?;
    }
    let trace = options.trace.as_deref().map(TraceFile::create).transpose()?;

    let mut bench_run =
        BenchRun { bench, shutdown: ShutdownGuard::begin(), trace, rows: Vec::new() };
    for workload in &options.workloads {
        bench_run.run(*workload, out)?;
    }

    let verdict = if options.no_verify { None } else { Some(bench_run.bench.verify()?) };
    bench_run.bench.close()?;
    if let Some(Verification::Mismatch(what)) = verdict {
        return Err(CommandError::Corrupt(format!(
            "the store's content differs from the data written: {what}"
        )));
    }

    print::tables(&bench_run.rows, out)?;
    if let Some(earlier) = &earlier {
        earlier.print(&bench_run.rows, out)?;
    }
    print::summary(&bench_run.rows, verdict.as_ref(), out)?;
    Ok(Status::Done)
}

/// Returns the store's directory and, if it is temporary, a guard that removes it after the run.
///
/// Benchmarks overwrite data, so a directory that is not empty is used only with `--use-existing`.
fn choose_dir(args: &Args, settings: &Settings) -> CliResult<(PathBuf, Option<ScratchDir>)> {
    if args.store.dir_if_given().is_none() && !settings.use_existing {
        let scratch = ScratchDir::create("bench")?;
        return Ok((scratch.path().to_owned(), Some(scratch)));
    }
    let dir = args.store.dir()?;
    crate::vfs::expect_parent(dir)?;
    if scratch::is_non_empty(dir) && !settings.use_existing {
        return Err(CommandError::Usage(format!(
            "{} is not empty; use a new directory, or --use-existing to write into this store",
            dir.display()
        )));
    }
    Ok((dir.to_owned(), None))
}

/// Fails if the run would change the saved compression of an existing store.
fn check_saved_settings(settings: &Settings, dir: &Path) -> CliResult<()> {
    if !settings.use_existing || settings.compression != CompressionName::Zstd {
        return Ok(());
    }
    if Db::open_read_only(dir)?.settings()?.bottom_compression == Some(BottomCompression::Zstd) {
        return Ok(());
    }
    Err(CommandError::Usage(format!(
        "--compression zstd would stay in the settings of this store; if you want that, first run: {}",
        ShellCommand::beach(dir).words("config compression=zstd")
    )))
}

/// Removes the files of a store that this run created.
#[allow(clippy::disallowed_methods, reason = "the store is closed, and this run created it")]
fn clear_dir(dir: &Path) -> Result<()> {
    let failed = |error| Error::io("remove", dir, error);
    for entry in std::fs::read_dir(dir).map_err(failed)? {
        std::fs::remove_file(entry.map_err(failed)?.path()).map_err(failed)?;
    }
    Ok(())
}

/// Prepares the run; the first workload opens the store.
fn open(args: &Args, settings: &Settings, dir: &Path) -> CliResult<Bench> {
    let runtime: Arc<dyn Runtime> = Arc::new(ThreadRuntime::default());
    let options = settings.options().runtime(Arc::clone(&runtime));
    let dir = dir.to_owned();
    let wait = args.store.wait;
    let opener = move |fresh: bool| {
        if fresh {
            clear_dir(&dir)?;
        }
        waiting::retry_while_locked(wait, |vfs| options.clone().vfs(Arc::new(vfs)).open(&dir))
    };
    Ok(Bench::new(settings.clone(), runtime, Box::new(opener))?)
}

struct BenchRun {
    bench: Bench,
    shutdown: ShutdownGuard,
    trace: Option<TraceFile>,
    rows: Vec<WorkloadRun>,
}

impl BenchRun {
    /// Runs a workload, after loading the data that it needs.
    fn run(&mut self, workload: Workload, out: &mut Output) -> CliResult<()> {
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
    ) -> CliResult<()> {
        self.shutdown.check()?;
        let mut watcher = WorkloadWatcher {
            name,
            progress: out.count_bar(name, None),
            shutdown: &self.shutdown,
            trace: self.trace.as_mut(),
            failed: None,
        };
        let report = self.bench.run(workload, like, &mut watcher)?;
        if let Some(failure) = watcher.failed {
            return Err(failure);
        }
        self.shutdown.check()?;

        let row = WorkloadRun { name, report };
        if workload == Workload::Stats {
            let levels = (0..).map(Level).zip(row.report.stats.after.levels);
            out.levels("bytes", levels)?;
            out.line("")?;
        }
        if out.is_json() {
            print::report(&row, out)?;
            out.flush_stdout()?;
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
