//! Monitors a running workload: updates the progress bar, writes the trace file and checks for
//! signals.

use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::bench::{Second, WorkloadObserver};
use crate::cli::{CliResult, CommandError, ProgressBar, ShutdownGuard};
use crate::commands::import_export::export::is_in_directory;

const HEADER: &str = "workload,second,ops,ops_per_second,memtable_bytes,immutable_memtables,\
                      l0_tables,table_bytes,debt_bytes,stall_us,rss_bytes\n";

/// A file with a line for each second of each workload.
pub(super) struct TraceFile {
    file: File,
    path: PathBuf,
}

impl TraceFile {
    /// Fails if the file would lie in the benchmark's directory, or in any other store.
    pub(super) fn check_path(path: &Path, bench_dir: &Path) -> CliResult<()> {
        let resolved = path.canonicalize().or_else(|_| std::path::absolute(path));
        let resolved = resolved.map_err(CommandError::file("find", path))?;
        let is_in_store = resolved.with_file_name("CURRENT").exists();
        if is_in_store || is_in_directory(path, bench_dir) {
            let what =
                format!("{} is in a store's directory; write the trace elsewhere", path.display());
            return Err(CommandError::Usage(what));
        }
        Ok(crate::vfs::expect_parent(path)?)
    }

    #[allow(clippy::disallowed_methods, reason = "a user's file is not part of a store")]
    pub(super) fn create(path: &Path) -> CliResult<TraceFile> {
        let file = File::create(path).map_err(CommandError::file("create", path))?;
        let mut trace = TraceFile { file, path: path.to_owned() };
        trace.write(HEADER)?;
        Ok(trace)
    }

    /// Writes without buffering, because a run may be long and may be killed.
    fn write(&mut self, text: &str) -> CliResult<()> {
        self.file.write_all(text.as_bytes()).map_err(CommandError::file("write", &self.path))
    }
}

/// Watches one workload.
pub(super) struct WorkloadWatcher<'a> {
    pub(super) name: &'static str,
    pub(super) progress: ProgressBar,
    pub(super) shutdown: &'a ShutdownGuard,
    pub(super) trace: Option<&'a mut TraceFile>,
    /// An error while writing the trace.
    pub(super) failed: Option<CommandError>,
}

impl WorkloadObserver for WorkloadWatcher<'_> {
    fn tick(&mut self, done: u64, total: Option<u64>) -> bool {
        self.progress.reach(done, total);
        self.failed.is_none() && self.shutdown.check().is_ok()
    }

    fn second(&mut self, second: &Second) {
        if let Some(trace) = &mut self.trace
            && let Err(failure) = trace.write(&row(self.name, second))
        {
            self.failed = Some(failure);
        }
    }
}

/// Formats a line of the trace file. Unknown values are left empty.
fn row(name: &str, second: &Second) -> String {
    let Second { at, ops, stats, stall_us, .. } = second;
    format!(
        "{name},{at:.3},{ops},{:.0},{},{},{},{},{},{stall_us},{}\n",
        second.rate(),
        stats.memtable_bytes,
        stats.immutable_memtables,
        stats.levels[0].tables,
        stats.levels.iter().map(|level| level.bytes).sum::<u64>(),
        stats.debt_bytes,
        second.rss_bytes.map_or(String::new(), |bytes| bytes.to_string()),
    )
}
