//! Reads the entries of a foreign SSTable, and continues past corruption. A block with a single
//! flipped bit is read with that bit corrected. Without a footer or an index, blocks are located by
//! their checksums.

mod blob_file;
mod blocks;
mod head;
mod index;
mod search;
mod walk;

use super::{ForeignNotes, finding, none_if_malformed, read};
use crate::error::Result;
use crate::foreign::format::content::NamedTable;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::foreign::format::table::{self, ForeignHandle};
use crate::foreign::format::value;
use crate::format::keyspace::Keyspace;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreTable;
use crate::types::SeqNo;

pub(super) use blob_file::PebbleBlobFile;
pub use head::ForeignHead;
pub(super) use walk::ForeignWalk;

/// An SSTable in another engine's store. The fields hold the metadata that the store records about
/// the SSTable. [`ForeignTable::head`] reads the metadata in the file itself.
#[derive(Clone, Debug)]
pub(super) struct ForeignTable {
    pub(super) file: StoreTable,
    /// The offset at which the SSTable ends. The file may be longer if bytes were appended.
    pub(super) size: u64,
    /// The first and last key, if the SSTable is known to be in bytewise order.
    pub(super) keys: Option<(Vec<u8>, Vec<u8>)>,
    /// The engine that wrote the store. It selects the format if the SSTable's own bytes are
    /// ambiguous.
    pub(super) dialect: Option<Dialect>,
    /// The keyspace in which all keys are returned.
    pub(super) keyspace: Keyspace,
    /// The smallest and largest sequence number according to the manifest. An ingested SSTable gets
    /// its global sequence number from them.
    pub(super) seqnos: Option<(u64, u64)>,
    /// Whether the keys of the column family end with a timestamp. `None` outside a store.
    pub(super) family_has_timestamps: Option<bool>,
    /// Whether the manifest records that the SSTable's keys were stored without timestamps.
    pub(super) omits_timestamps: bool,
}

impl ForeignTable {
    pub(super) fn new(file: StoreTable) -> Result<ForeignTable> {
        let size = file.file.size()?;
        Ok(ForeignTable {
            file,
            size,
            keys: None,
            dialect: None,
            keyspace: Keyspace::DEFAULT,
            seqnos: None,
            family_has_timestamps: None,
            omits_timestamps: false,
        })
    }

    /// Adopts the size and key range from the manifest. Returns a finding instead if the size shows
    /// that the manifest describes a different file.
    pub(super) fn describe(
        &mut self,
        named: &NamedTable,
        is_bytewise: bool,
    ) -> Result<Option<Finding>> {
        let stored = |key: &[u8]| self.keyspace.key(key).into_stored();
        let keys = (stored(&named.keys.0), stored(&named.keys.1));
        let end = || read(&*self.file.file, named.size.saturating_sub(8), 8);
        if self.size == named.size || (self.size > named.size && table::has_magic(&end()?)) {
            self.size = named.size;
            self.keys = is_bytewise.then_some(keys);
            return Ok(None);
        }
        let what = format!("it has {} bytes, but the manifest records {}", self.size, named.size);
        Ok(Some(self.finding(Code::TableCut, what).of_keys(&keys.0, &keys.1)))
    }

    /// Returns a finding if the file continues after the SSTable. A read loses nothing, but RocksDB
    /// and Pebble refuse to open such a store.
    pub(super) fn appended_bytes(&self) -> Result<Option<Finding>> {
        let size = self.size;
        let appended = self.file.file.size()?.saturating_sub(size);
        if appended == 0 {
            return Ok(None);
        }
        let what = format!(
            "bytes were appended; cut the file to the {size} bytes that the manifest records"
        );
        Ok(Some(self.finding(Code::TableCut, what).at(size, appended)))
    }

    /// Whether each key must be padded with a zero timestamp. RocksDB can switch timestamps on or off
    /// for an existing column family without rewriting its SSTables, so the comparator in an SSTable
    /// may differ from that of its family.
    fn needs_timestamp_padding(&self, head: &ForeignHead) -> bool {
        let properties = &head.properties;
        let stores_timestamps = match properties.comparator() {
            Some(_) => properties.stores_timestamps(),
            None => !self.omits_timestamps,
        };
        self.family_has_timestamps.unwrap_or(properties.has_timestamps()) && !stores_timestamps
    }

    /// Scans the whole SSTable. If it is in bytewise order, sets `keys` and returns the problems
    /// found.
    pub(super) fn find_order(&mut self) -> Result<Vec<Finding>> {
        let mut notes = ForeignNotes::default();
        let meta = self.survey(/* is_ordered */ true, &mut notes)?;
        let is_disorder =
            |it: &Finding| matches!(it.code, Code::KeysDescend | Code::IndexDisagrees);
        if notes.findings.iter().any(is_disorder) {
            return Ok(Vec::new());
        }
        self.keys = Some((meta.smallest.user, meta.largest.user));
        Ok(notes.findings)
    }

    /// Reads and summarises all entries and range deletions. The smallest and largest key are
    /// determined in bytewise order.
    pub(super) fn survey(&self, is_ordered: bool, notes: &mut ForeignNotes) -> Result<TableMeta> {
        let mut meta =
            TableMeta { number: self.file.number, size: self.size, ..TableMeta::default() };
        let mut add = |first: &[u8], last: &[u8], seqno: SeqNo, is_tombstone: bool, size: usize| {
            let is_first = meta.entries == 0;
            if is_first || *first < *meta.smallest.user {
                first.clone_into(&mut meta.smallest.user);
            }
            if *last > *meta.largest.user {
                last.clone_into(&mut meta.largest.user);
            }
            meta.min_seqno = if is_first { seqno } else { meta.min_seqno.min(seqno) };
            meta.max_seqno = meta.max_seqno.max(seqno);
            meta.entries += 1;
            meta.tombstones += u64::from(is_tombstone);
            meta.raw_bytes += size as u64;
        };

        let mut walk = ForeignWalk::open(self.clone(), is_ordered, notes)?;
        while walk.advance(notes)? {
            self.refuse_unknown_blobs(walk.kind, walk.value())?;
            let key = &*walk.key;
            let is_tombstone = walk.kind == ForeignKind::Deletion;
            add(key, key, walk.trailer.seqno(), is_tombstone, key.len() + walk.value().len());
        }
        for range in self.range_deletions(&walk.head, notes)? {
            let first = (&*range.from).min(&*range.to);
            let last = (&*range.from).max(&*range.to);
            add(first, last, range.trailer.seqno(), true, range.from.len() + range.to.len());
        }
        Ok(meta)
    }

    /// Fails if a value refers to a blob in an unsupported way, so that the blob cannot be verified.
    fn refuse_unknown_blobs(&self, kind: ForeignKind, stored: &[u8]) -> Result<()> {
        if self.dialect != Some(Dialect::RocksDb) {
            return Ok(());
        }
        let file = &*self.file.file;
        if kind == ForeignKind::Blob {
            none_if_malformed(file, value::blob_reference(stored))?;
        } else if kind == ForeignKind::Columns {
            let columns = none_if_malformed(file, value::stored_columns(stored))?;
            for column in columns.iter().flatten().filter(|column| column.is_blob) {
                none_if_malformed(file, value::blob_reference(column.value))?;
            }
        }
        Ok(())
    }

    pub(super) fn finding(&self, code: Code, what: impl Into<String>) -> Finding {
        finding(code, self.file.path(), what).in_level(self.file.level)
    }

    /// Returns a function that creates findings about one block.
    fn block_reporter(
        &self,
        code: Code,
        name: &str,
        handle: ForeignHandle,
    ) -> impl Fn(&str) -> Finding {
        move |what| self.finding(code, format!("{name}: {what}")).at(handle.offset, handle.size)
    }
}
