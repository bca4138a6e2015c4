//! The steps with which `power`, `disk-full` and `fsync-fails` record the program.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use super::{Trial, indented};
use crate::crash::recorder::{self, Disk, RecordEvent, RecordOptions, Recorded};
use crate::crash::states::Record;
use crate::crash::tester::commands::LEFT_PROCESS;
use crate::crash::tracer::guard::Runs;
use crate::lab::error::{TestError, TestResult};
use crate::runtime::waiting;

/// A run counts as a hang beyond these limits, because the program may be retrying for ever.
#[derive(Clone, Copy)]
pub(crate) struct RunLimits {
    pub(crate) time: Duration,
    pub(crate) calls: usize,
}

impl RunLimits {
    pub(crate) const NONE: RunLimits = RunLimits { time: Duration::MAX, calls: usize::MAX };
}

impl Trial<'_> {
    /// Runs the program on the present contents of the directory, and records it. The program hangs if it
    /// makes no recorded call for `--wait`. `while_running` is called every few milliseconds.
    pub(crate) fn record(
        &self,
        disk: Disk,
        limits: RunLimits,
        while_running: &mut dyn FnMut(),
    ) -> TestResult<Recorded> {
        self.runner.empty_temporary_dir()?;
        let command = self.runner.program(&self.words, 1)?;

        let call_count = AtomicUsize::new(0);
        let on_event = &mut |event: RecordEvent<'_>| {
            if let RecordEvent::Call(_) = event {
                call_count.fetch_add(1, Ordering::Relaxed);
            }
            true
        };

        let began = waiting::now();
        let mut last_count = 0;
        let mut last_call_at = began;
        let may_continue = &mut || {
            while_running();
            let count = call_count.load(Ordering::Relaxed);
            if count != last_count {
                last_count = count;
                last_call_at = waiting::now();
            }
            last_call_at.elapsed() <= self.runner.wait
                && began.elapsed() <= limits.time
                && count <= limits.calls
        };
        let options = RecordOptions { disk, is_for_restarts: false, on_event, may_continue };
        recorder::record(&self.runner, command, options)
    }

    /// Fails with [`TestError::NoVerdict`] unless the last run, which met no fault, has succeeded, and has
    /// kept its data in the directory.
    pub(crate) fn expect_success(&self, run: &Recorded) -> TestResult {
        let status = run.ended.status;
        let errors = &run.errors;
        let reason = if let Some(why) = self.runner.server_failure() {
            indented(&why)
        } else if run.has_hung && status.success() {
            LEFT_PROCESS.to_owned()
        } else if run.has_hung {
            let wait = self.options.wait.as_secs_f64();
            format!(
                "the program was killed because it changed no file and printed no line for {wait} s; if it needs longer, raise --wait{errors}"
            )
        } else if !status.success() {
            let advice = self.scripts().program_advice(errors, self.options.program);
            return Err(TestError::NoVerdict(format!(
                "the program failed ({status}){errors}{advice}"
            )));
        } else {
            return self.runner.guard.expect_no_data_outside(Runs::Latest);
        };
        Err(self.no_verdict(reason))
    }

    /// Fails with [`TestError::NoVerdict`] unless a run has changed a file.
    pub(crate) fn expect_change(&self, record: &Record) -> TestResult {
        let calls = &mut record.calls.iter();
        if calls.any(|it| it.effect.sync_target().is_some() && it.path != recorder::TEMPORARY) {
            return Ok(());
        }
        let dir = self.shown_dir.display();
        Err(self.no_verdict(format!(
            "the program changed nothing in {dir}; let it write its files in its working directory, or, if a server writes them, let the test start that with --server"
        )))
    }

    /// Returns the error for a check that did `what`, with this rejection, and so cannot be trusted.
    pub(crate) fn faulty_check(&self, what: &str, advice: &str, rejection: &str) -> TestError {
        self.no_verdict(format!("the check {what}: {}\n  {advice}", indented(rejection)))
    }

    fn no_verdict(&self, reason: String) -> TestError {
        let advice = self.scripts().advice(&reason);
        TestError::NoVerdict(reason + &advice)
    }
}
