//! Incremental refresh: reads only the data that a writer has appended since the last refresh.
//!
//! This works as long as the manifest and the WALs are the same files as before, and still contain
//! the bytes that were read. After any other change, such as a flush that dropped a WAL, a crash,
//! or a restored copy, the whole store must be reloaded.

use std::path::Path;

use super::replay::{replay_batch, replay_time};
use super::{LoadedStore, apply_edit, check_tables_exist, check_unlisted_wals, open_wal};
use crate::engine::tree::files::FIRST_FRAME;
use crate::error::{Error, Result};
use crate::format::coding::crc32;
use crate::format::frame::{FrameKind, WalRecord};
use crate::record::{self, Tail};
use crate::types::{FileId, SeqNo};
use crate::vfs::{Access, File, Vfs};

/// The number of most recently read bytes that a file's fingerprint covers.
const FINGERPRINT_SIZE: u64 = 64 << 10;

/// The result of an incremental refresh.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum CaughtUp {
    /// Everything written so far has been read.
    Fully,
    /// A write may be in progress. Try again.
    Partly,
    /// The files have changed other than by appending. Reload the whole store.
    Lost,
}

impl LoadedStore {
    /// Computes the fingerprints that an incremental refresh needs. Returns `None` if that fails.
    pub(crate) fn with_fingerprints(self) -> Option<LoadedStore> {
        let fingerprints = self.compute_fingerprints().ok()?;
        Some(LoadedStore { fingerprints, ..self })
    }

    /// How far the store has been read. The result changes whenever new data was read.
    pub(crate) fn read_upto(&self) -> (SeqNo, u64) {
        (self.last_seqno, self.manifest_end)
    }

    /// Reads the appended data. The state is known to be consistent only after [`CaughtUp::Fully`].
    /// After an error or [`CaughtUp::Lost`], it must be discarded.
    ///
    /// # Errors
    /// Any read or validation error. An error does not prove corruption, because a race with the
    /// writer can also cause it.
    pub(crate) fn catch_up(&mut self, vfs: &dyn Vfs, dir: &Path) -> Result<CaughtUp> {
        let manifest = self.manifest_header;
        let is_current = record::read_current(vfs, dir)? == Some(manifest.number);
        let is_same =
            !self.fingerprints.is_empty() && self.compute_fingerprints()? == self.fingerprints;
        if !is_current || !is_same || !self.dropped().is_empty() {
            return Ok(CaughtUp::Lost);
        }

        let on_edit =
            |_, kind, payload: &[u8]| apply_edit(&mut self.state, kind, payload).map(drop);
        let is_manifest_whole =
            read_frames(&*self.manifest_file, manifest.id, &mut self.manifest_end, on_edit)?;
        self.names = vfs.list(dir)?;
        check_tables_exist(dir, &self.state, &self.names)?;
        check_unlisted_wals(vfs, dir, self.store.id, &self.state, &self.names)?;

        // An ingest uses a sequence number without writing a WAL record, so the manifest may be
        // ahead.
        self.last_seqno = self.last_seqno.max(self.state.last_seqno);
        let are_wals_whole = match self.read_wals(vfs, dir)? {
            CaughtUp::Fully => true,
            CaughtUp::Partly => false,
            CaughtUp::Lost => return Ok(CaughtUp::Lost),
        };

        self.fingerprints = self.compute_fingerprints()?;
        Ok(if is_manifest_whole && are_wals_whole { CaughtUp::Fully } else { CaughtUp::Partly })
    }

    /// Replays the data appended to the WALs. Returns [`CaughtUp::Lost`] if the manifest's list of
    /// WALs has changed other than by adding new WALs at the end.
    fn read_wals(&mut self, vfs: &dyn Vfs, dir: &Path) -> Result<CaughtUp> {
        if self.state.logs.len() < self.wals.len() {
            return Ok(CaughtUp::Lost);
        }
        let manifest_read_to = (self.manifest_header.number, self.manifest_end);

        // Collect the sequence numbers at which live superversions read. `publish_ranges` keeps an
        // overwritten range tombstone only if one of these readers still needs it.
        self.published.retain(|superversion| superversion.strong_count() > 0);
        let readers: Vec<SeqNo> = self
            .published
            .iter()
            .filter_map(|superversion| superversion.upgrade()?.frozen_at)
            .collect();
        let reader_before = |newer| {
            let older_count = readers.partition_point(|reader| *reader < newer);
            readers[..older_count].last().copied()
        };

        for (index, listed) in self.state.logs.values().enumerate() {
            if index == self.wals.len() {
                // This WAL is new. Only open it here, since the code below reads its frames.
                let scan_nothing = |file: &dyn File, header: &_, _| {
                    record::scan_log(file, header, Some(FIRST_FRAME), &mut |_, _, _| Ok(()))
                };
                let wal =
                    open_wal(vfs, dir, self.store.id, listed.clone(), Access::Read, scan_nothing)?;
                self.wals.push(wal);
            }
            let wal = &mut self.wals[index];
            if wal.meta.id != listed.meta.id || wal.facts.recorded_end != listed.end {
                return Ok(CaughtUp::Lost);
            }
            if wal.facts.ending().is_complete() {
                continue;
            }

            let writer = &mut self.memtable_writer;
            let last_seqno = &mut self.last_seqno;
            let scan = &mut wal.facts.scan;
            let mut manifest_synced_to = None;
            let mut has_ended = false;
            let on_frame = |at, kind, payload: &[u8]| {
                match kind {
                    FrameKind::Batch => {
                        replay_batch(writer, last_seqno, payload)?;
                        writer.publish_ranges(Some(&reader_before));
                    }
                    FrameKind::Mark | FrameKind::Close => {
                        let record = WalRecord::decode(kind, at, payload)?;
                        manifest_synced_to = manifest_synced_to.max(record.manifest_promise());
                    }
                    FrameKind::Time => {
                        replay_time(writer, payload)?;
                    }
                    FrameKind::End => has_ended = true,
                    FrameKind::Edit | FrameKind::Gap => {
                        return Err(format!("unexpected frame of kind {kind} in a live WAL"));
                    }
                }
                Ok(())
            };
            let is_whole = read_frames(&*wal.file, scan.header.id, &mut scan.valid_end, on_frame)?;
            scan.ended = has_ended;

            // Retry if a frame is incomplete. Also retry if the WAL refers to synced manifest edits
            // that have not been read yet, because the WAL's later records must be applied after
            // those edits (Rule 2 in docs/internals/durability.md).
            if !is_whole || manifest_synced_to > Some(manifest_read_to) {
                return Ok(CaughtUp::Partly);
            }
            // Do not read later WALs until this one has its end frame (Rule 4 in
            // docs/internals/durability.md).
            if !has_ended {
                let is_last = index + 1 == self.state.logs.len();
                return Ok(if is_last { CaughtUp::Fully } else { CaughtUp::Partly });
            }
        }
        Ok(CaughtUp::Fully)
    }

    /// Returns a checksum for each file, over its header and the last bytes read. The list is empty
    /// if a file was removed or replaced.
    fn compute_fingerprints(&self) -> Result<Vec<u32>> {
        let wals = self.wals.iter().map(|wal| (&wal.file, wal.facts.scan.valid_end));
        let mut fingerprints = Vec::new();
        for (file, end) in [(&self.manifest_file, self.manifest_end)].into_iter().chain(wals) {
            if !file.is_in_place()? {
                return Ok(Vec::new());
            }
            let size = end.min(FINGERPRINT_SIZE);
            let mut header = [0; FIRST_FRAME as usize];
            let mut last = vec![0; size as usize];
            file.read_at(&mut header, 0)?;
            file.read_at(&mut last, end - size)?;
            fingerprints.push(crc32(&[&header, &last]));
        }
        Ok(fingerprints)
    }
}

/// Calls `on_frame` for each frame, starting at the offset `end`, and advances `end`. Returns
/// whether only unused space follows.
fn read_frames(
    file: &dyn File,
    id: FileId,
    end: &mut u64,
    mut on_frame: impl FnMut(u64, FrameKind, &[u8]) -> Result<(), String>,
) -> Result<bool> {
    let mut tail = Tail::new(id, *end);
    while let Some(head) = tail.head(file)? {
        let Some(payload) = tail.payload(file, &head)? else { return Ok(false) };
        on_frame(*end, head.kind, payload)
            .map_err(|reason| Error::corruption(file.path(), *end, reason))?;
        tail.advance(&head);
        *end = tail.offset;
    }
    Ok(tail.is_at_end())
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use crate::runtime::inline::InlineRuntime;
    use crate::support::by_tier;
    use crate::vfs::sim::SimVfs;
    use crate::{Durability, Options, Result, WriteBatch};

    /// A queue trims its front with range deletes. The cost of each delete grows with the number of
    /// range tombstones kept in the memtable, so that number must stay small.
    #[test]
    fn a_refresh_keeps_only_the_range_tombstones_that_a_view_needs() -> Result<()> {
        let spans = |count: u64| -> Result<usize> {
            let options = Options::new()
                .vfs(Arc::new(SimVfs::new()))
                .runtime(Arc::new(InlineRuntime::new(1)));
            let key = |number: u64| format!("job:{number:08}");
            let db = options.clone().open("db")?;
            let reader = options.open_read_only("db")?;
            reader.refresh()?;

            let mut snapshots = Vec::new();
            for number in 1..=count {
                let mut batch = WriteBatch::new();
                batch.put(key(number), "v").delete_range(key(0)..key(number));
                db.write(batch, Durability::Buffered)?;
                if number % (count / 4) == 0 {
                    reader.refresh()?;
                    snapshots.push((reader.snapshot(), key(number)));
                }
            }

            for (snapshot, only) in &snapshots {
                let keys = snapshot.iter().map(|pair| pair.map(|(key, _)| key));
                assert_eq!(keys.collect::<Result<Vec<_>>>()?, [only.as_bytes()]);
            }
            let superversion = reader.reader.superversion.load();
            Ok(superversion.memtable.ranges().map_or(0, |ranges| ranges.read().iter().count()))
        };

        let count = by_tier(40, 400);
        let few = spans(count)?;
        let many = spans(10 * count)?;
        assert!(few > 0 && many <= 10 * few, "{few} tombstones, then {many}");
        Ok(())
    }
}
