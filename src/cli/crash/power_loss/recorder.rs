//! Runs a program once under the tracer, and records what it does to one directory.
//!
//! `observer` receives the system calls and puts them in one order. At the entry to a call, `plan`
//! finds the files that it concerns. At its exit, `builder` and `names` read the effect back from
//! the real files, so no descriptor table is needed. `mappings` finds the stores that involve no
//! call. `tree` holds the directory as the record describes it so far, and `verify` finally compares
//! the replayed record with the real directory.
#![allow(clippy::disallowed_methods, reason = "these are the program's files, not part of a store")]

mod builder;
mod handle;
mod mappings;
mod names;
mod observer;
mod plan;
mod tree;
mod verify;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::{Command, ExitStatus};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use crate::cli::crash::program::pipes::CommandPipes;
use crate::cli::{CliResult, CommandError, ShutdownGuard, waiting};
use crate::lab::power_loss::Record;
use crate::runtime::Runtime;
use crate::runtime::processes::Supervisor;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::trace::calls::NATIVE_ARCHITECTURE;
use builder::RecordBuilder;
use handle::Handle;
use observer::Recorder;

/// The most bytes in a record: its starting contents, the written bytes and the output.
const RECORD_SIZE_MAX: u64 = 1 << 30;
/// The most calls in a record.
const CALL_COUNT_MAX: usize = 1_000_000;

/// Whether a path, relative to the recorded directory, is left out of the record.
type IgnoreRule<'a> = &'a (dyn Fn(&Path) -> bool + Sync);

/// One complete run of the program.
pub(super) struct Recorded {
    pub(super) record: Record,
    pub(super) status: ExitStatus,
    /// The end of the program's standard error: see [`CommandPipes::errors`].
    pub(super) errors: String,
    /// Sentences for the user, such as that io_uring was refused.
    pub(super) notices: Vec<String>,
}

/// Runs the command until it exits, and records its changes to `dir`, which must be canonical.
///
/// # Errors
/// [`CommandError::Vacuous`] if the record is incomplete or too large, or if the program makes no
/// recorded call for the duration `wait`. No process of the program is left in any case.
pub(super) fn record(
    supervisor: Supervisor,
    shutdown: &ShutdownGuard,
    mut command: Command,
    dir: &Path,
    is_ignored: &(dyn Fn(&Path) -> bool + Sync),
    wait: Duration,
) -> CliResult<Recorded> {
    if NATIVE_ARCHITECTURE.is_none() {
        let why = "recording a program needs an x86-64 or AArch64 processor";
        return Err(CommandError::Usage(why.to_owned()));
    }
    let failed = CommandError::trying(format!("start {}", command.get_program().display()));
    let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
    let (to_output, output) =
        output_file().map_err(CommandError::trying("create a file for the program's output"))?;
    command.stdout(to_output);

    let call_count = AtomicUsize::new(0);
    let mut recorder = Recorder::new(RecordBuilder::scan(dir, is_ignored)?, output, &call_count);
    let (mut seen_count, mut seen_at, mut has_hung) = (0, waiting::now(), false);
    let meanwhile = || {
        pipes.wait(wait);
        let count = call_count.load(Ordering::Relaxed);
        if count != seen_count {
            (seen_count, seen_at) = (count, waiting::now());
        }
        has_hung = seen_at.elapsed() > wait;
        !has_hung && shutdown.check().is_ok()
    };
    let status = supervisor.run_observed(command, &mut recorder, meanwhile).map_err(&failed)?;
    shutdown.check()?;
    let ((record, notices), errors) = (recorder.finish()?, pipes.errors());
    // The program may have exited just before the kill.
    if has_hung && status.code().is_none() {
        return Err(CommandError::Vacuous(format!(
            "the program was killed because it changed no file and printed no line for {} s; if it \
             needs longer, raise --wait{errors}",
            wait.as_secs_f64()
        )));
    }
    verify::compare(&record, dir, is_ignored)?;
    Ok(Recorded { record, status, errors, notices })
}

/// Creates a file without a name for the program's standard output, and returns its writing end
/// and a handle to read it. A pipe would not do: a write to a full pipe blocks all other threads.
fn output_file() -> io::Result<(File, Handle)> {
    let name = format!("beach-output-{:016x}", ThreadRuntime::default().random_u64());
    let path = std::env::temp_dir().join(name);
    let writer = File::options().append(true).create_new(true).mode(0o600).open(&path)?;
    let handle = Handle::open(&path);
    fs::remove_file(&path)?;
    Ok((writer, handle?.ok_or(io::ErrorKind::NotFound)?.into_readable()?))
}
