//! Erases the history after a full compaction: the retained files, and the old manifests if they
//! contain a deleted key.
//!
//! Invariants:
//! - The undo of range deletes ends only if the compaction is expected to fit on the disk.
//! - A repair may need the history, so it is erased only once every SSTable has been rewritten or
//!   verified. Only a full disk takes the retained files earlier.
//!
//! A manifest contains the first and last key of every SSTable that it ever listed, and the bounds
//! of their range tombstones. Manifests without a deleted key stay, since they are the store's
//! history.

use std::path::PathBuf;

use super::background::compaction::stopped_error;
use super::manifest::manifests_before;
use super::writer::StoreWriter;
use crate::engine::read::get::get;
use crate::engine::tree::files::FIRST_FRAME;
use crate::engine::tree::wal_history::WalHistory;
use crate::error::{Error, Result};
use crate::format::edit::{Edit, PastTree};
use crate::format::filename;
use crate::format::header::FileKind;
use crate::format::state::State;
use crate::format::table::TableMeta;
use crate::record::{self, ScanItem, Scanner};
use crate::table::NoObserver;
use crate::types::{FileNumber, SeqNo};
use crate::vfs::open_if_exists;

/// The number of past trees (sets of SSTables) to remember when the old manifests are removed.
/// `rewind` needs them to recognise the backups that were made from those trees.
const TREES_MAX: usize = 10_000;

/// An erasure waits this many microseconds for the reads that were running at its end.
#[cfg(feature = "cli")]
const READERS_WAIT_US: u64 = 2_000_000;

const HISTORY_GONE: &str = "the history is gone, so earlier deletes cannot be undone, but the files may still have deleted data";

/// The history of the store's sets of SSTables, rebuilt by replaying manifest edits.
#[derive(Default)]
struct TreeHistory {
    past: Vec<PastTree>,
    /// The tree after the last edit. It is `None` from an edit that cannot be applied until the
    /// start of the next manifest.
    current: Option<ReplayedTree>,
}

#[derive(Default)]
struct ReplayedTree {
    state: State,
    /// The XOR of the ids of the SSTables in `state` ([`PastTree::tables`]).
    tables: u64,
}

impl TreeHistory {
    fn apply(&mut self, edit: &Edit, earlier: Option<Vec<PastTree>>) {
        if let Some(earlier) = earlier {
            self.past = earlier;
        }
        // Only the first edit of a manifest has the store info.
        if edit.store.is_some() {
            self.current = Some(ReplayedTree::default());
        }
        let Some(ReplayedTree { mut state, mut tables }) = self.current.take() else { return };

        for (_, number) in &edit.tables_removed {
            if let Some((_, table)) = state.tree.table(*number) {
                tables ^= table.id.0;
            }
        }
        for (_, table) in &edit.tables_added {
            tables ^= table.id.0;
        }
        if state.apply(edit).is_err() {
            return;
        }

        let upto = state.last_seqno;
        if self.past.last().is_none_or(|last| last.tables != tables || last.upto != upto) {
            self.past.push(PastTree { edit: state.edits, time_ms: edit.time_ms, tables, upto });
        }
        self.current = Some(ReplayedTree { state, tables });
    }
}

/// The state of the store when the compaction of an erasure began. Later history is not erased.
pub(crate) struct ErasureStart {
    /// The last sequence number in the SSTables.
    flushed: SeqNo,
    /// The SSTables from this number on are written later.
    first_new_file: FileNumber,
    retained: Vec<PathBuf>,
    /// Whether a snapshot was older than the last write before the erasure.
    #[cfg_attr(
        not(feature = "cli"),
        expect(dead_code, reason = "only the programs check an erasure")
    )]
    has_old_snapshot: bool,
}

impl StoreWriter {
    /// Compacts the whole store, and then erases the history, which still has the deleted data.
    pub(crate) fn erase_history(&self) -> Result<ErasureStart> {
        if !self.full_disk.is_full() {
            self.reader.check_room_for_erasure()?;
        }
        self.reader.end_undo();
        self.compact_and_purge().map_err(|error| error.with_note(HISTORY_GONE))
    }

    /// Says why the store's directory still has erased data, if it has any.
    #[cfg(feature = "cli")]
    pub(crate) fn find_unerased_data(&self, start: &ErasureStart) -> Result<Option<String>> {
        let is_fifo = self.reader.options.compaction_strategy().is_fifo();
        if (is_fifo || start.has_old_snapshot) && self.may_have_garbage_upto(start.flushed)? {
            let why = if is_fifo {
                "the strategy Fifo never rewrites an SSTable"
            } else {
                "a client's snapshot still needs the old values"
            };
            return Ok(Some(why.to_owned()));
        }

        // A replaced SSTable stays until its last reader has finished.
        let files = &self.reader.files;
        let end = files.next_number();
        let is_old = |name: &String| {
            let number = filename::parse(name).number();
            number.is_some_and(|it| it < end && *name == filename::table_obsolete(it))
                || start.retained.contains(&files.path(name))
        };
        let deadline_us = files.runtime.monotonic_us() + READERS_WAIT_US;
        loop {
            self.reader.tables.collect_garbage();
            let Some(name) = files.vfs.list(&files.dir)?.into_iter().find(is_old) else {
                return Ok(None);
            };
            if files.runtime.monotonic_us() > deadline_us {
                let why =
                    "a slow reader, such as a new consumer of the change feed, may have it open";
                return Ok(Some(format!("{name} is left; {why}")));
            }
            files.runtime.sleep_us(READERS_WAIT_US / 200);
        }
    }

    /// Whether the SSTables with entries up to `upto` have a tombstone, or may have two versions of a key.
    #[cfg(feature = "cli")]
    fn may_have_garbage_upto(&self, upto: SeqNo) -> Result<bool> {
        let superversion = self.reader.superversion.load_full();
        let mut files: Vec<_> = superversion.version.tables().collect();
        files.retain(|file| file.meta.min_seqno <= upto);
        files.sort_by_key(|file| &file.meta.smallest.user);
        for file in &files {
            let meta = &file.meta;
            if meta.tombstones > 0 || file.properties()?.distinct_keys < meta.entries {
                return Ok(true);
            }
        }
        Ok(files.array_windows().any(|[one, next]| one.meta.overlaps(&next.meta)))
    }

    fn compact_and_purge(&self) -> Result<ErasureStart> {
        let last_write = self.reader.visible_seqno();
        self.flush()?;

        let files = &self.reader.files;
        if self.full_disk.is_full() {
            self.retained_wals.remove_all(files);
        }
        let flushed = self.manifest.lock().state().last_seqno;
        let start = ErasureStart {
            flushed,
            first_new_file: files.next_number(),
            retained: self.retained_wals.list(files),
            has_old_snapshot: self.reader.kept_seqnos().first().is_some_and(|it| *it < last_write),
        };

        // A job that runs out of space removes the retained files by itself, and tries again.
        let mut result = self.compact_tables(None, None, /* keeps_history */ false);
        if result.is_ok() {
            result = self.purge(&start);
            if let Err(error @ Error::Io { .. }) = &result {
                self.record_failed_job(error);
                // If a job has failed before, the next write must not fail for the same reason.
                self.report_background_error()?;
            }
        }

        if let Err(Error::Corruption(corruption)) = &mut result
            && self.full_disk.is_normal()
            && start.retained.first().is_none_or(|path| files.vfs.exists(path).unwrap_or(false))
        {
            corruption.detail += "; the history was kept, because a repair may need it";
        }
        result.map(|()| start)
    }

    /// Erases the history from before `start`, unless an SSTable is corrupt.
    fn purge(&self, start: &ErasureStart) -> Result<()> {
        let has_deleted_key = self.manifests_have_deleted_key()?;
        if has_deleted_key || !start.retained.is_empty() {
            self.verify_tables_before(start.first_new_file)?;
        }

        self.retained_wals.remove_listed(&self.reader.files, &start.retained);
        if has_deleted_key {
            self.purge_manifests(start.flushed)?;
        }
        Ok(())
    }

    fn verify_tables_before(&self, first_new_file: FileNumber) -> Result<()> {
        let tables: Vec<_> = self.reader.superversion.load().version.tables().cloned().collect();
        for file in tables {
            if self.compactions.is_cancelled() {
                return Err(if self.queue.is_closed() { Error::Closed } else { stopped_error() });
            }
            if file.meta.number < first_new_file {
                file.table()?.verify()?;
            }
        }
        Ok(())
    }

    /// Whether any manifest contains a deleted key. That needs reads from the store, which take
    /// time, so the search does not hold the manifest lock.
    fn manifests_have_deleted_key(&self) -> Result<bool> {
        let (current, end) = self.manifest.lock().position();
        let mut found = Ok(false);
        self.for_each_edit(current, end, |edit, _| {
            for (_, table) in &edit.tables_added {
                if matches!(found, Ok(false)) {
                    found = self.mentions_deleted_key(table);
                }
            }
        })?;
        found
    }

    /// Starts a new manifest, and removes the old ones. Change feed positions at or after `flushed`
    /// stay valid.
    fn purge_manifests(&self, flushed: SeqNo) -> Result<()> {
        // Collect the history that must outlive the old manifests.
        let mut manifest = self.manifest.lock();
        self.poison.check()?;
        let mut wals = WalHistory::default();
        let mut trees = TreeHistory::default();
        let (current, end) = manifest.position();
        self.for_each_edit(current, end, |edit, encoded| {
            wals.apply(edit, encoded);
            trees.apply(edit, PastTree::decode_all(encoded));
        })?;
        let mut hints = Vec::new();
        wals.encode_hints(flushed, &mut hints);
        let oldest_kept = trees.past.len().saturating_sub(TREES_MAX);
        PastTree::encode_all(&trees.past[oldest_kept..], &mut hints);

        self.handle_failure(manifest.start_without_history(&hints))?;
        drop(manifest);
        self.handle_failure(self.try_write_mark())
    }

    /// Whether the manifest's metadata for this SSTable contains a key that is not in the store.
    fn mentions_deleted_key(&self, table: &TableMeta) -> Result<bool> {
        let superversion = self.reader.superversion.load_full();
        let (seqno, _pin) = self.reader.pin_latest(&superversion);
        let value_of = |key: &[u8]| get(&superversion, key, seqno, &mut NoObserver);
        Ok(!table.ranges.tombstones.is_empty()
            || value_of(&table.smallest.user)?.is_none()
            || value_of(&table.largest.user)?.is_none())
    }

    /// Calls `visit` for each readable edit in all manifests, oldest first, and passes both the
    /// decoded and the encoded edit. Stops at offset `end` of the manifest `current`.
    fn for_each_edit(
        &self,
        current: FileNumber,
        end: u64,
        mut visit: impl FnMut(&Edit, &[u8]),
    ) -> Result<()> {
        let older = manifests_before(&self.reader.files, current)?;
        for number in older.into_iter().chain([current]) {
            let path = self.reader.files.path(filename::manifest(number));
            let Some(file) = open_if_exists(&*self.reader.files.vfs, &path)? else { continue };
            let header = record::read_header(&*file, FileKind::Manifest);
            let Some(header) = record::none_if_corrupt(header)? else { continue };

            let end = (number == current).then_some(end);
            let mut frames = Scanner::new(&*file, header.id, FIRST_FRAME, end)?;
            while let Some(item) = frames.next()? {
                if let ScanItem::Frame { payload, .. } = item
                    && let Ok(edit) = Edit::decode(payload)
                {
                    visit(&edit, payload);
                }
            }
        }
        Ok(())
    }
}
