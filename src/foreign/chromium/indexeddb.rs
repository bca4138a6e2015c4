//! Reads the bookkeeping of a browser's IndexedDB: names, attachments and unfinished transactions.

mod recovery;

use std::collections::BTreeMap;
use std::ops::Range;
use std::path::{Path, PathBuf};

use crate::error::Result;
use crate::foreign::chromium::rows::value::Attachment;
use crate::foreign::chromium::rows::{RowKind, RowPrefix, integer, string};
use crate::foreign::format::table::SIZE_MAX;
use crate::foreign::store::{ForeignStore, INDEXEDDB_COMPARATOR};
use crate::format::keyspace::Keyspace;
use crate::inspect::versions::{DeadReason, LastKey, VersionQuery};
use crate::types::SeqNo;
use crate::vfs::{Vfs, open_if_exists, read_all};

pub(crate) use crate::foreign::chromium::rows::RowKey;
pub(crate) use recovery::{RecordHistory, Recovery};

/// Identifies a version of a record, because each version has its own attachments.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) enum RecordAge {
    /// The newest version in LevelDB, even if it is not committed.
    #[default]
    Newest,
    /// The version that a web page would read.
    Committed,
    /// An older version. The range runs from its sequence number to that of its successor.
    Replaced(Range<SeqNo>),
}

/// The versions of the row that lists a record's attachments. A deleted row is empty.
#[derive(Debug, Default)]
struct AttachmentLists {
    versions: BTreeMap<SeqNo, Vec<u8>>,
    newest: Option<SeqNo>,
    /// The list that the undo log restores.
    restored: Option<Vec<u8>>,
}

/// The information that is needed to decode the records of an IndexedDB.
pub(crate) struct IndexedDb {
    vfs: Box<dyn Vfs>,
    blob_dir: PathBuf,
    /// The latest name of each object store, by database id and object store id. A database's own
    /// name has the object store id 0. Deleted names are kept for the sake of deleted records.
    names: BTreeMap<(u64, u64), (SeqNo, String)>,
    /// The attachments by database id, object store id and encoded key.
    attachments: BTreeMap<(u64, u64, Vec<u8>), AttachmentLists>,
    pub(crate) recovery: Recovery,
}

impl IndexedDb {
    /// Reads the bookkeeping, or returns `None` if the store is not an IndexedDB. Corruption is not
    /// reported here, because reading the records finds it again.
    pub(crate) fn read(
        store: &ForeignStore,
        vfs: Box<dyn Vfs>,
        blob_dir: PathBuf,
    ) -> Result<Option<IndexedDb>> {
        if !store.is_indexeddb()? {
            return Ok(None);
        }

        let mut db = IndexedDb {
            vfs,
            blob_dir,
            names: BTreeMap::new(),
            attachments: BTreeMap::new(),
            recovery: Recovery::default(),
        };
        let bookkeeping = store.with_key_map(|key| {
            use RowKind::{Attachments, DatabaseName, Scope, StoreName};
            let kind = RowKey::parse(key)?.kind()?;
            matches!(kind, DatabaseName { .. } | StoreName(_) | Scope(_) | Attachments(_))
                .then(|| key.to_vec())
        });
        let query = VersionQuery { values: true, dead_files: true, ..VersionQuery::default() };
        let mut versions = bookkeeping.versions(query)?;
        let mut last = LastKey::default();
        while let Some(it) = versions.next()? {
            let is_newest =
                it.dead.is_none_or(DeadReason::is_read_if_foreign) && last.move_to(it.key);
            let Some(row) = RowKey::parse(Keyspace::split(it.key).1) else { continue };
            match row.kind() {
                Some(RowKind::Attachments(_)) => {
                    let lists = db.attachments.entry(record_id(row)).or_default();
                    lists.versions.insert(it.seqno, it.value.to_vec());
                    if is_newest && lists.newest.is_none() {
                        lists.newest = Some(it.seqno);
                    }
                }
                _ if !it.is_value() => {}
                Some(RowKind::Scope(scope)) if is_newest => db.recovery.add_row(scope, it.value),
                _ => db.add_name(row, it.seqno, it.value),
            }
        }

        // Apply the rows that the browser would restore when it undoes the open transactions.
        for (key, value) in db.recovery.finish() {
            let Some(row) = RowKey::parse(&key) else { continue };
            if let Some(RowKind::Attachments(_)) = row.kind() {
                db.attachments.entry(record_id(row)).or_default().restored =
                    Some(value.unwrap_or_default());
            } else if let Some(value) = value {
                db.add_name(row, SeqNo::MAX, &value);
            }
        }
        Ok(Some(db))
    }

    fn add_name(&mut self, row: RowKey<'_>, seqno: SeqNo, value: &[u8]) {
        let (ids, name) = match (row.kind(), integer(value)) {
            (Some(RowKind::DatabaseName { name, .. }), Some(database)) => ((database, 0), name),
            (Some(RowKind::StoreName(store)), _) => ((row.prefix.database, store), string(value)),
            _ => return,
        };
        if self.names.get(&ids).is_none_or(|(known, _)| *known < seqno) {
            self.names.insert(ids, (seqno, name));
        }
    }

    /// Returns the names of the object stores in all databases.
    pub(crate) fn store_names(&self) -> impl Iterator<Item = String> {
        self.names.iter().filter(|((_, store), _)| *store > 0).map(|(_, (_, name))| name.clone())
    }

    /// Returns the names of a record's database and object store. A lost name is like `#2`.
    pub(crate) fn names(&self, row: RowKey<'_>) -> [String; 2] {
        let RowPrefix { database, store, .. } = row.prefix;
        let name = |ids, id: u64| match self.names.get(&ids) {
            Some((_, name)) => name.clone(),
            None => format!("#{id}"),
        };
        [name((database, 0), database), name((database, store), store)]
    }

    /// Returns the attachments of a version of a record, with their paths.
    pub(crate) fn attachments(
        &self,
        row: RowKey<'_>,
        age: RecordAge,
    ) -> Vec<(Attachment, PathBuf)> {
        let list = self.attachments.get(&record_id(row)).and_then(|lists| match age {
            RecordAge::Committed if lists.restored.is_some() => lists.restored.as_ref(),
            // Chromium writes the list during the commit. Until then, it describes the old version.
            RecordAge::Newest if lists.restored.is_none() && self.recovery.changes(row) => None,
            RecordAge::Committed | RecordAge::Newest => lists.versions.get(&lists.newest?),
            RecordAge::Replaced(seqnos) => {
                let (seqno, list) = lists.versions.range(seqnos.start..).next()?;
                seqnos.contains(seqno).then_some(list)
            }
        });

        let with_path = |attachment: Attachment| {
            let path = self.blob_dir.join(attachment.path(row.prefix.database));
            (attachment, path)
        };
        let attachments = list.and_then(|list| Attachment::parse_list(list)).unwrap_or_default();
        attachments.into_iter().map(with_path).collect()
    }

    /// Reads the file of a large value. The error is the reason why the value is unavailable.
    pub(crate) fn read_blob(&self, path: &Path, size: u64) -> Result<Vec<u8>, String> {
        let problem = |what: &str| format!("the value's file {} {what}", path.display());
        if size > SIZE_MAX as u64 {
            return Err(problem("is too large"));
        }
        let file = open_if_exists(&*self.vfs, path).map_err(|error| error.to_string())?;
        let file = file.ok_or_else(|| problem("is missing"))?;
        let content = read_all(&*file, size + 1).map_err(|error| error.to_string())?;
        if content.len() as u64 != size {
            return Err(problem(&format!("does not have the expected {size} bytes")));
        }
        Ok(content)
    }
}

fn record_id(row: RowKey<'_>) -> (u64, u64, Vec<u8>) {
    (row.prefix.database, row.prefix.store, row.suffix.to_vec())
}

impl ForeignStore {
    /// Returns a view that has only the records of an IndexedDB, in IndexedDB's order.
    /// [`RowKey::from_sort_key`] converts the view's keys to the keys of the rows.
    pub(crate) fn indexeddb_records(&self) -> ForeignStore {
        self.with_key_map(|key| RowKey::parse(key)?.sort_key())
    }

    /// Without a manifest, a store counts as an IndexedDB if it has a record.
    fn is_indexeddb(&self) -> Result<bool> {
        let has_comparator = self.other_order(Keyspace::DEFAULT) == Some(INDEXEDDB_COMPARATOR);
        if has_comparator || self.has_manifest() {
            return Ok(has_comparator);
        }
        let records = self.with_key_map(|key| {
            matches!(RowKey::parse(key)?.kind()?, RowKind::Record(_)).then(Vec::new)
        });
        Ok(records.versions(VersionQuery::default())?.next()?.is_some())
    }
}
