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
    /// The current state, and the XOR of its SSTable ids ([`PastTree::tables`]). It is `None` from
    /// an edit that cannot be applied until the start of the next manifest.
    state: Option<(State, u64)>,
}

impl TreeHistory {
    fn apply(&mut self, edit: &Edit, earlier: Option<Vec<PastTree>>) {
        if let Some(earlier) = earlier {
            self.past = earlier;
        }
        // Only the first edit of a manifest has the store info.
        let before =
            if edit.store.is_some() { Some(Default::default()) } else { self.state.take() };
        self.state = before.and_then(|(mut state, tables): (State, u64)| {
            let removed =
                edit.tables_removed.iter().filter_map(|(_, number)| state.tree.table(*number));
            let changed = removed.map(|it| it.1).chain(edit.tables_added.iter().map(|it| &it.1));
            let tables = changed.fold(tables, |sum, table| sum ^ table.id.0);
            state.apply(edit).ok().map(|()| (state, tables))
        });
        let Some((state, tables)) = &self.state else { return };
        let (tables, upto) = (*tables, state.last_seqno);
        if self.past.last().is_none_or(|last| (last.tables, last.upto) != (tables, upto)) {
            self.past.push(PastTree { edit: state.edits, time_ms: edit.time_ms, tables, upto });
        }
    }
}

impl StoreWriter {
    /// Removes the old manifests if any manifest contains a deleted key. `flushed` is the last
    /// sequence number that had been flushed when the full compaction began. Change feed positions
    /// at or after `flushed` stay valid.
    pub(super) fn purge_manifests(&self, flushed: SeqNo) -> Result<()> {
        // First look for a deleted key. That needs reads from the store, which take time, so this
        // pass does not hold the manifest lock.
        let (current, mut has_deleted_key) = (self.manifest.lock().position(), false);
        self.for_each_edit(current, |edit, _| {
            for (_, table) in &edit.tables_added {
                has_deleted_key = has_deleted_key || self.mentions_deleted_key(table);
            }
        })?;
        if !has_deleted_key {
            return Ok(());
        }
        let mut manifest = self.manifest.lock();
        self.poison.check()?;
        let (mut logs, mut trees) = (LogHistory::default(), TreeHistory::default());
        self.for_each_edit(manifest.position(), |edit, encoded| {
            logs.apply(edit, encoded);
            trees.apply(edit, PastTree::decode_all(encoded));
        })?;
        let mut hints = Vec::new();
        logs.encode_hints(flushed, &mut hints);
        PastTree::encode_all(&trees.past[trees.past.len().saturating_sub(TREES_MAX)..], &mut hints);
        self.handle_failure(manifest.start_without_history(&hints))?;
        drop(manifest);
        self.handle_failure(self.try_write_mark())
    }

    /// Whether the manifest's metadata for this SSTable contains a key that is not in the store. A
    /// key that cannot be read counts as deleted.
    fn mentions_deleted_key(&self, table: &TableMeta) -> bool {
        let superversion = self.superversion.load_full();
        let (seqno, _pin) = self.pin_latest(&superversion);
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
        (current, end): (FileNumber, u64),
        mut visit: impl FnMut(&Edit, &[u8]),
    ) -> Result<()> {
        let older =
            manifests_before(&self.files, current)?.into_iter().map(|number| (number, None));
        for (number, end) in older.chain([(current, Some(end))]) {
            let path = self.files.path(filename::manifest(number));
            let Some(file) = open_if_exists(&*self.files.vfs, &path)? else { continue };
            let Some(header) =
                record::none_if_damaged(record::read_header(&*file, FileKind::Manifest))?
            else {
                continue;
            };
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
