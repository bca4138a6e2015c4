//! Runs a program once under the tracer, and records what it does to one directory.
//!
//! `observer` receives the system calls and puts them in one order. At the entry to a call, `plan`
//! finds the files that it concerns. At its exit, `builder` and `names` read the effect back from
//! the real files, so no descriptor table is needed. `mappings` finds the stores that involve no
//! call. `tree` holds the directory as the record describes it so far, and `verify` finally compares
//! the replayed record with the real directory. `space` simulates a full disk.
#![allow(clippy::disallowed_methods, reason = "these are the program's files, not part of a store")]

mod builder;
mod call_id;
mod handle;
mod mappings;
mod names;
mod observer;
mod outside;
mod plan;
mod replies;
mod space;
mod tree;
mod verify;

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::process::Command;

use crate::crash::states::{Call, Record};
use crate::crash::tester::commands::CommandRunner;
use crate::crash::tester::pipes::CommandPipes;
use crate::crash::tracer::Ended;
use crate::crash::tracer::calls::NATIVE_ARCHITECTURE;
use crate::lab::error::{TestError, TestResult};
use crate::runtime::Runtime;
use crate::runtime::threads::ThreadRuntime;
use builder::RecordBuilder;
pub(crate) use call_id::{CallCounter, CallId, ChosenCall};
use handle::Handle;
pub(crate) use observer::Observations;
use observer::Recorder;
pub(crate) use space::{Allocation, Fault};

/// The most bytes in a record: its starting contents, the written bytes and the output.
const RECORD_SIZE_MAX: u64 = 1 << 30;
/// The most calls in a record.
const CALL_COUNT_MAX: usize = 1_000_000;

const USE_RUN: &str = "test it with `beach-crash run`";

/// In a test with faults, reports use this name for a new file that the program writes outside the directory.
pub(super) const TEMPORARY: &str = "(temporary)";

/// Whether a path, relative to the recorded directory, is left out of the record.
type IgnoreRule<'a> = &'a (dyn Fn(&Path) -> bool + Sync);

/// How the disk behaves in a run.
pub(crate) enum Disk {
    /// Every call succeeds, and the space is not tracked.
    Unlimited,
    /// Every call succeeds. This is the first run of a test with faults, so the calls that need space are listed.
    Watched,
    Full(Fault),
    /// This sync fails with EIO.
    FailingSync(ChosenCall),
}

/// A new part of the record.
pub(super) enum RecordEvent<'e> {
    Call(&'e Call),
    /// The bytes of one write to standard output.
    Output(&'e [u8]),
}

/// Receives each event while the program is stopped, and returns whether it may keep running.
type OnEvent<'a> = &'a mut (dyn FnMut(RecordEvent<'_>) -> bool + Send);

pub(super) struct RecordOptions<'a> {
    pub(super) disk: Disk,
    /// Whether the program is going to be restarted on the states. The record then has the files of
    /// `--ignore` too, and is verified even if the program was killed.
    pub(super) is_for_restarts: bool,
    pub(super) on_event: OnEvent<'a>,
    /// Is called every few milliseconds.
    pub(super) may_continue: &'a mut dyn FnMut() -> bool,
}

/// One run of the program.
pub(crate) struct Recorded {
    pub(crate) record: Record,
    pub(crate) pid: u32,
    pub(crate) ended: Ended,
    /// Whether the program was killed because `may_continue` returned false.
    pub(crate) has_hung: bool,
    /// The end of the program's standard error: see [`CommandPipes::errors`].
    pub(crate) errors: String,
    pub(crate) observed: Observations,
}

/// Runs the command until it exits or the options end it, and records its changes to the test's directory.
///
/// # Errors
/// [`TestError::Unrecordable`] if the record is incomplete or too large. No process of the program is
/// left in any case.
pub(super) fn record(
    runner: &CommandRunner,
    mut command: Command,
    options: RecordOptions<'_>,
) -> TestResult<Recorded> {
    let RecordOptions { disk, is_for_restarts, on_event, may_continue } = options;
    if NATIVE_ARCHITECTURE.is_none() {
        let reason = "recording a program needs an x86-64 or AArch64 processor".to_owned();
        return Err(TestError::Unrecordable { reason, advice: USE_RUN });
    }

    let failed = TestError::trying(format!("start {}", command.get_program().display()));
    let pipes = CommandPipes::of(&mut command).map_err(&failed)?;
    let (to_output, output) =
        output_file().map_err(TestError::trying("create a file for the program's output"))?;
    command.stdout(to_output);

    let boundary = &runner.guard.boundary;
    let dir = &boundary.dir;
    let is_ignored = &|path: &Path| !is_for_restarts && boundary.is_ignored_inside(path);
    let builder = RecordBuilder::scan(dir, is_ignored)?;
    let mut recorder = Recorder::new(builder, boundary, output, on_event, disk);

    let mut pid = 0;
    let mut is_late = false;
    let meanwhile = || {
        pipes.wait(runner.wait);
        is_late = !may_continue();
        !is_late && runner.interrupt.check().is_ok()
    };
    let ended = runner
        .supervisor
        .run_observed(command, &runner.guard, |id| pid = id, &mut recorder, meanwhile)
        .map_err(&failed)?;
    runner.interrupt.check()?;
    runner.guard.expect_no_refusal()?;

    let (record, observed) = recorder.finish()?;
    // The program may have exited just before the kill.
    let has_hung = is_late && ended.was_killed();
    if !has_hung || is_for_restarts {
        verify::compare(&record, dir, is_ignored)?;
    }
    Ok(Recorded { record, pid, ended, has_hung, errors: pipes.errors(), observed })
}

/// Returns the error for a run whose [`Observations::has_skipped_stores`] is set.
pub(crate) fn skipped_stores() -> TestError {
    let reason = "the mapped files are too large to be compared before each call, so some of their states were not recorded";
    let advice = "test with smaller files, or with fewer calls";
    TestError::Unrecordable { reason: reason.to_owned(), advice }
}

/// Returns the error for something that the program does.
fn unrecordable(what: &str) -> TestError {
    TestError::Unrecordable { reason: format!("{what}, which cannot be recorded"), advice: USE_RUN }
}

/// Creates a file without a name for the program's standard output, and returns its writing end
/// and a handle to read it. A pipe would not do: a write to a full pipe blocks all other threads.
fn output_file() -> io::Result<(File, Handle)> {
    let name = format!("beach-output-{:016x}", ThreadRuntime::default().random_u64());
    let path = std::env::temp_dir().join(name);
    let writer = File::options().append(true).create_new(true).mode(0o600).open(&path)?;
    let handle = Handle::open(&path);
    fs::remove_file(&path)?;
    let reader = handle?.ok_or(io::ErrorKind::NotFound)?.into_readable()?;
    Ok((writer, reader))
}
