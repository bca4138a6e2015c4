//! Runs one compaction job for a caller, or predicts it: the scheduler's next job, or the merge of one
//! level into the next.

use std::sync::{Arc, OnceLock};

use super::compaction::inputs_of;
use crate::engine::compaction::entry_counts::{DroppedEntries, KeptEntries};
use crate::engine::compaction::report::{JobReport, JobTable};
use crate::engine::compaction::state::{JobRequest, WantedJob};
use crate::engine::compaction::{Action, Job};
use crate::engine::tree::files::WriteFailure;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::runtime::Step;
use crate::vfs;

impl StoreWriter {
    /// Hands a request to the compaction worker, and waits. Returns `None` if there is no such job.
    pub(crate) fn request_job(
        &self,
        wanted: WantedJob,
        is_dry_run: bool,
    ) -> Result<Option<JobReport>> {
        self.poison.check()?;
        self.wait_for_flushes()?;
        let request = Arc::new(JobRequest { wanted, is_dry_run, answer: OnceLock::new() });
        {
            let mut state = self.compactions.state.lock();
            state.up_to_date = false;
            state.schedule.retry_now();
            state.schedule.forget_plan();
            state.requests.push_back(Arc::clone(&request));
        }

        let waited = self.wait_for_compactor(|| request.answer.get().is_some());
        self.compactions.state.lock().requests.retain(|other| !Arc::ptr_eq(other, &request));
        waited?;
        request.answer.get().cloned().expect("the wait has ended with an answer")
    }

    /// Runs or predicts the job that the scheduler has chosen for a request.
    pub(super) fn run_requested_job(
        &self,
        request: &JobRequest,
        job: &Job,
        version: Arc<Version>,
    ) -> Step {
        // As in a manual compaction, a job that does not fit must not cost the store its history.
        let keeps_history = !self.full_disk.was_full();
        let running_job = self.full_disk.begin_job();
        let done = if request.is_dry_run {
            Ok(prediction(job, &version))
        } else if keeps_history
            && let Err(error) = self.check_room_for_job(job, &inputs_of(job, &version))
        {
            self.answer(request, Err(error));
            return Step::Worked;
        } else {
            self.run_job(job, &version, /* unflushed */ None)
        };
        drop(version);
        self.reader.tables.collect_garbage();
        drop(running_job);

        match done {
            Ok(report) => {
                let step = self.job_ended(Ok(()));
                self.answer(request, Ok(Some(report)));
                step
            }
            Err(WriteFailure::Refused(error)) if keeps_history && vfs::is_lack_of_space(&error) => {
                self.record_failed_job(&error);
                self.answer(request, Err(error));
                Step::Worked
            }
            Err(failure) => self.job_ended(Err(failure)),
        }
    }

    fn answer(&self, request: &JobRequest, answer: Result<Option<JobReport>>) {
        self.compactions.end_job();
        self.compactions.state.lock().end_request(request, answer);
        self.notify_waiting();
    }
}

/// Describes a job that has not run.
pub(super) fn prediction(job: &Job, version: &Version) -> JobReport {
    let files = inputs_of(job, version);
    let levels = job.levels_in_order();
    let inputs = levels.zip(&files).map(|(level, file)| JobTable::of(level, &file.meta));
    JobReport {
        job: None,
        cause: job.cause,
        rule: job.rule,
        action: job.action,
        inputs: inputs.collect(),
        output_level: (job.action != Action::Drop).then_some(job.output),
        outputs: Vec::new(),
        dropped_shadowed: 0,
        dropped_tombstones: 0,
        dropped: DroppedEntries::default(),
        expired_to_tombstones: 0,
        kept: KeptEntries::default(),
    }
}
