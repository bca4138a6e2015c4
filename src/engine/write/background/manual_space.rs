//! Ends a manual compaction that does not fit on the disk, before it can cost the store its history.
//!
//! A job that the user has merely asked for is no reason to treat the disk as full.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use crate::engine::compaction::garbage::Surveyor;
use crate::engine::compaction::state::ManualCompaction;
use crate::engine::compaction::{Action, Job};
use crate::engine::space;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::write::full_disk::SAMPLE_BLOCKS;
use crate::engine::write::writer::StoreWriter;
use crate::error::{Error, Result};
use crate::format::table::TableMeta;

const REMEDY: &str = "the history was kept; free some space, or let the compaction drop the history, as `compact --erase-history` does";

impl StoreWriter {
    /// Fails if the flush before a manual compaction does not fit.
    pub(super) fn check_room_for_flush(&self) -> Result<()> {
        let superversion = self.reader.superversion.load();
        let sizes = superversion.memtables().map(|it| it.raw_key_bytes() + it.raw_value_bytes());
        let raw_size = sizes.sum();
        if raw_size <= self.room() {
            return Ok(());
        }

        // Only an undo makes the flush keep the values that are no longer live.
        if !self.reader.undo_ends_ms().is_empty() {
            return self.check_room(raw_size);
        }
        let now_ms = self.reader.now_ms();
        self.check_room(superversion.memtables().map(|it| it.live_size(now_ms)).sum())
    }

    /// Fails if the output of a manual job does not fit.
    pub(super) fn check_room_for_job(&self, job: &Job, inputs: &[Arc<TableFile>]) -> Result<()> {
        let input_size: u64 = inputs.iter().map(|file| file.meta.size).sum();
        if job.action != Action::Merge || input_size <= self.room() {
            return Ok(());
        }

        // The job drops the garbage among its inputs.
        let surveyor = Surveyor {
            superversion: &self.reader.superversion.load_full(),
            seqno: self.reader.visible_seqno(),
            horizon: &self.reader.horizon(),
            limits: &self.reader.picker_inputs(),
            unflushed: None,
        };
        let is_input = |table: &TableMeta| inputs.iter().any(|it| it.meta.number == table.number);
        let step_of =
            |it: &TableMeta| if is_input(it) { it.data_size() / SAMPLE_BLOCKS } else { u64::MAX };
        let samples = surveyor.survey(step_of)?.tables;
        let garbage: u64 = samples.iter().map(|it| it.size.saturating_sub(it.output_size())).sum();
        self.check_room(input_size.saturating_sub(garbage))
    }

    /// Ends a manual compaction, whose caller then gets this error.
    pub(super) fn refuse_manual(&self, manual: &Arc<ManualCompaction>, error: Error) {
        let _ = manual.refusal.set(error);
        self.compactions.end_job();
        self.compactions.state.lock().manual.retain(|other| !Arc::ptr_eq(other, manual));
        manual.done.store(true, Ordering::Release);
        self.notify_waiting();
    }

    fn room(&self) -> u64 {
        let files = &self.reader.files;
        space::room(&*files.vfs, &files.dir, &files.dir)
    }

    fn check_room(&self, needed: u64) -> Result<()> {
        let room = self.room();
        if needed > room {
            return Err(space::refusal("compact", &self.reader.files.dir, (needed, room), REMEDY));
        }
        Ok(())
    }
}
