//! Hands the work that callers ask for to the compaction worker, and waits for its answers.

use std::sync::{Arc, OnceLock};

use super::compaction::stopped_error;
use crate::engine::compaction::report::JobReport;
use crate::engine::compaction::state::{
    CompactionRequest, ManualCompaction, RequestedWork, WantedJob,
};
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::runtime::Step;
use crate::types::SeqNo;

impl StoreWriter {
    /// Compacts the key range into one sorted run, and drops unneeded tombstones and versions. This
    /// covers all data that was written before the call.
    pub(crate) fn compact(&self, from: Option<Vec<u8>>, to: Option<Vec<u8>>) -> Result<()> {
        // A full disk has already ended the history.
        let keeps_history = !self.full_disk.is_full();
        if keeps_history {
            self.reader.check_room_for_flush()?;
        }
        self.flush()?;
        self.compact_tables(from, to, keeps_history)
    }

    /// Like [`StoreWriter::compact`], for the data that has already been flushed.
    pub(crate) fn compact_tables(
        &self,
        from: Option<Vec<u8>>,
        to: Option<Vec<u8>>,
        keeps_history: bool,
    ) -> Result<()> {
        let manual = ManualCompaction {
            from,
            to,
            upto: self.reader.visible_seqno(),
            first_new_file: self.reader.files.next_number(),
            now_ms: self.reader.horizon().now_ms(),
        };
        self.ask_compactor(RequestedWork::Range(manual), keeps_history, &|| {}).map(drop)
    }

    /// Runs or predicts one job. Returns `None` if there is no such job.
    pub(crate) fn request_job(
        &self,
        wanted: WantedJob,
        is_dry_run: bool,
    ) -> Result<Option<JobReport>> {
        self.poison.check()?;
        self.wait_for_flushes()?;
        let keeps_history = !self.full_disk.is_full();
        self.ask_compactor(RequestedWork::Job { wanted, is_dry_run }, keeps_history, &|| {})
    }

    /// Runs the flushes and compactions that the earlier writes have made necessary.
    pub(crate) fn wait_for_compactions(&self) -> Result<()> {
        self.wait_for_flushes()?;
        self.run_due_jobs(&|| {})
    }

    /// Waits for the jobs that are due and for a check for garbage. Calls `on_poll` meanwhile.
    pub(crate) fn run_due_jobs(&self, on_poll: &dyn Fn()) -> Result<()> {
        let upto = self.reader.visible_seqno();
        self.run_jobs_upto(upto, on_poll)?;
        let needs_flush = self.compactions.state.lock().schedule.garbage.needs_flush;
        if needs_flush && self.has_room_for_flush() {
            self.flush()?;
            self.run_jobs_upto(upto, on_poll)?;
        }
        Ok(())
    }

    /// Waits for the jobs that the writes up to `upto` have made due, without flushing the memtable.
    pub(crate) fn run_jobs_upto(&self, upto: SeqNo, on_poll: &dyn Fn()) -> Result<()> {
        self.ask_compactor(RequestedWork::DueJobs { upto }, /* keeps_history */ false, on_poll)
            .map(drop)
    }

    /// Ends a request, on the worker's thread.
    pub(super) fn answer(
        &self,
        request: &Arc<CompactionRequest>,
        answer: Result<Option<JobReport>>,
    ) -> Step {
        self.compactions.end_job();
        self.compactions.state.lock().remove_request(request);
        let _ = request.answer.set(answer);
        self.notify_waiting();
        Step::Worked
    }

    fn ask_compactor(
        &self,
        work: RequestedWork,
        keeps_history: bool,
        on_poll: &dyn Fn(),
    ) -> Result<Option<JobReport>> {
        let request = Arc::new(CompactionRequest { work, keeps_history, answer: OnceLock::new() });
        self.compactions.state.lock().add_request(&request);
        let answer = self.wait_for_answer(&request, on_poll);
        self.compactions.state.lock().remove_request(&request);
        answer
    }

    fn wait_for_answer(
        &self,
        request: &CompactionRequest,
        on_poll: &dyn Fn(),
    ) -> Result<Option<JobReport>> {
        let is_corrupt = || self.compactions.state.lock().stopped;
        let has_failed = || self.has_background_error() || self.poison.is_set() || is_corrupt();
        loop {
            self.wait_for(&self.compactor, || {
                on_poll();
                request.answer.get().is_some() || has_failed() || self.compactions.is_cancelled()
            });
            if let Some(answer) = request.answer.get() {
                return answer.clone();
            }
            if self.compactions.is_cancelled() {
                return Err(if self.queue.is_closed() { Error::Closed } else { stopped_error() });
            }

            self.report_background_error()?;
            self.poison.check()?;
            if is_corrupt() {
                let detail = "a compaction found corruption";
                return Err(Error::corruption(&self.reader.files.dir, None, detail));
            }
        }
    }
}
