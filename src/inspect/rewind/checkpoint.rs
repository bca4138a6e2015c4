//! Writes a checkpoint of an earlier state: a checkpoint of the present, with the changes of a rewind.
//!
//! Invariants:
//! - The checkpoint and the rewind see the same SSTables and the same last operation, even beside a writer.
//! - The copy has no key whose earlier state is unknown, so it never shows a later value as an earlier one.
//! - The store's own records, such as its time and its counters, stay as they are. Only the names of later
//!   keyspaces are removed.

use std::collections::BTreeSet;
use std::path::Path;
use std::sync::Arc;

use super::{RewindItem, RewindQuery, RewindTotals, RewindVisitor, rewind};
use crate::error::{Error, Result};
use crate::format::batch::KEYSPACE_NAME_PREFIX;
use crate::format::keyspace::Keyspace;
use crate::inspect::inventory::StoreView;
use crate::inspect::wal_history::WalHistory;
use crate::types::SeqNo;
use crate::vfs::Vfs;
use crate::{Checkpoint, Db, KeyInterval, Options, StoredKey, TableSource, WriteBatch};

/// Each batch of changes becomes an SSTable when it has this many bytes.
const BATCH_SIZE: usize = 32 << 20;

/// One state of a store, with the files that show its past.
#[derive(Debug)]
pub struct PinnedStore {
    vfs: Arc<dyn Vfs>,
    view: StoreView,
    pub(crate) db: Db,
    pub(crate) history: WalHistory,
}

impl PinnedStore {
    /// Opens a store read-only.
    ///
    /// # Errors
    /// As [`Options::open_read_only`], and [`Error::Moved`] if a writer has changed the tree meanwhile.
    pub fn open(options: &Options, dir: &Path) -> Result<PinnedStore> {
        let vfs = Arc::clone(&options.vfs);
        let view = StoreView::take(&*vfs, dir)?;
        let db = options.clone().open_read_only(dir)?;
        let history = WalHistory::of(&*vfs, &view)?;

        let viewed = view.state.iter().flat_map(|state| state.tables()).map(|(_, table)| table.id);
        let opened = db.tables().into_iter().map(|(_, table)| table.id);
        let ends = history.wals.iter().filter_map(|wal| Some(*wal.seqnos.as_ref()?.end()));
        let last = ends.chain(view.state.as_ref().map(|state| state.last_seqno)).max();
        if BTreeSet::from_iter(viewed) != BTreeSet::from_iter(opened)
            || last < Some(db.stats().last_seqno)
        {
            return Err(Error::Moved { path: dir.to_owned() });
        }
        Ok(PinnedStore { vfs, view, db, history })
    }

    /// Writes the store as it was at the time [`RewindQuery::upto`] into `target`. The totals count only
    /// the keys that may have changed since.
    ///
    /// # Errors
    /// As [`Db::checkpoint`] and [`rewind`].
    pub fn checkpoint_at<E: From<Error>>(
        &self,
        target: &Path,
        upto: (SeqNo, SeqNo),
        copies: &[StoreView],
        visit: &mut RewindVisitor<'_, E>,
    ) -> Result<(Checkpoint, RewindTotals), E> {
        let last = self.db.stats().last_seqno;
        if upto.0 > last {
            return Err(super::future_seqno(upto.0, last).into());
        }
        let query = RewindQuery {
            range: KeyInterval::default(),
            upto,
            delete_end: None,
            now_ms: self.db.now_ms(),
            checkpoint: Some(last),
        };

        let mut totals = RewindTotals::default();
        let checkpoint = self.db.checkpoint_and_change(target, TableSource::Links, |write| {
            totals = self.write_changes(&query, copies, write, visit)?;
            Ok::<_, E>(())
        })?;
        Ok((checkpoint, totals))
    }

    fn write_changes<E: From<Error>>(
        &self,
        query: &RewindQuery,
        copies: &[StoreView],
        write: &mut dyn FnMut(&WriteBatch) -> Result<()>,
        visit: &mut RewindVisitor<'_, E>,
    ) -> Result<RewindTotals, E> {
        let is_name = |key: &[u8]| key.starts_with(KEYSPACE_NAME_PREFIX);
        let is_selected = |key: &[u8]| Keyspace::split(key).0 != Keyspace::SYSTEM || is_name(key);
        let mut batch = WriteBatch::new();
        let mut unknown_names = 0;
        let mut add = |item: RewindItem<'_>| {
            match item {
                RewindItem::UnknownKey(key, ..) if is_name(key) => {
                    unknown_names += 1;
                    return Ok(());
                }
                RewindItem::Change(key, Some((value, attributes))) => {
                    batch.put_with(StoredKey::from_stored(key), value, attributes);
                }
                RewindItem::Change(key, None) | RewindItem::UnknownKey(key, ..) => {
                    batch.delete(StoredKey::from_stored(key));
                }
                _ => {}
            }
            if batch.as_bytes().len() >= BATCH_SIZE {
                write(&std::mem::take(&mut batch))?;
            }
            visit(item)
        };

        let files = (&self.view, &self.history);
        let totals = rewind(&*self.vfs, files, copies, query, &is_selected, &mut add)?.totals;
        if !batch.is_empty() {
            write(&batch)?;
        }
        Ok(RewindTotals { unknown: totals.unknown - unknown_names, ..totals })
    }
}
