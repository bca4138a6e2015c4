//! Removes the old manifests after a full compaction, if they contain a deleted key.
//!
//! A manifest contains the first and last key of every SSTable that it ever listed, and the bounds
//! of their range tombstones. Manifests without a deleted key stay, since they are the store's
//! history.

use super::manifest::manifests_before;
use super::writer::StoreWriter;
use crate::engine::read::get::get;
use crate::engine::tree::files::FIRST_FRAME;
use crate::engine::tree::log_history::LogHistory;
use crate::error::Result;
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

impl StoreWriter {
    /// Removes the old manifests if any manifest contains a deleted key. `flushed` is the last
    /// sequence number that had been flushed when the full compaction began. Change feed positions
    /// at or after `flushed` stay valid.
    pub(super) fn purge_manifests(&self, flushed: SeqNo) -> Result<()> {
        // First look for a deleted key. That needs reads from the store, which take time, so this
        // pass does not hold the manifest lock.
        let (current, end) = self.manifest.lock().position();
        let mut has_deleted_key = false;
        self.for_each_edit(current, end, |edit, _| {
            for (_, table) in &edit.tables_added {
                has_deleted_key = has_deleted_key || self.mentions_deleted_key(table);
            }
        })?;
        if !has_deleted_key {
            return Ok(());
        }

        // Then collect the history that must outlive the old manifests.
        let mut manifest = self.manifest.lock();
        self.poison.check()?;
        let mut logs = LogHistory::default();
        let mut trees = TreeHistory::default();
        let (current, end) = manifest.position();
        self.for_each_edit(current, end, |edit, encoded| {
            logs.apply(edit, encoded);
            trees.apply(edit, PastTree::decode_all(encoded));
        })?;
        let mut hints = Vec::new();
        logs.encode_hints(flushed, &mut hints);
        let oldest_kept = trees.past.len().saturating_sub(TREES_MAX);
        PastTree::encode_all(&trees.past[oldest_kept..], &mut hints);

        self.handle_failure(manifest.start_without_history(&hints))?;
        drop(manifest);
        self.handle_failure(self.try_write_mark())
    }

    /// Whether the manifest's metadata for this SSTable contains a key that is not in the store. A
    /// key that cannot be read counts as deleted.
    fn mentions_deleted_key(&self, table: &TableMeta) -> bool {
        let superversion = self.reader.superversion.load_full();
        let (seqno, _pin) = self.reader.pin_latest(&superversion);
        let is_deleted =
            |key: &[u8]| !matches!(get(&superversion, key, seqno, &mut NoObserver), Ok(Some(_)));
        !table.ranges.tombstones.is_empty()
            || is_deleted(&table.smallest.user)
            || is_deleted(&table.largest.user)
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
            let Some(header) = record::none_if_damaged(header)? else { continue };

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
