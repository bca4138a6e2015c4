//! Resolves a stored value to the value that a read returns. It may be in a blob file, or be one of
//! several wide columns.

use std::collections::HashMap;
use std::collections::hash_map::Entry;

use super::table::PebbleBlobFile;
use super::{ForeignNotes, ForeignStore, StoreBlobFile, finding, none_if_malformed, read};
use crate::error::Result;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::foreign::format::pebble_blob::BlobHandle;
use crate::foreign::format::table::unpack::Unpacker;
use crate::foreign::format::table::{ForeignFormat, SIZE_MAX};
use crate::foreign::format::value::{self, BLOB_HEADER_SIZE, BlobPlace, StoredColumn};
use crate::format::keyspace::Keyspace;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::versions::{DeadReason, KeyVersion};
use crate::vfs::File;

/// The maximum number of corrupt values to report per blob file. One more finding summarises the
/// rest.
const FINDINGS_MAX: u64 = 100;

/// Up to this many of Pebble's blob files keep their index and one block in memory.
const OPEN_BLOB_FILES_MAX: usize = 64;

/// Blobs are compressed like the blocks of this format.
const BLOB_FORMAT: ForeignFormat =
    ForeignFormat { dialect: Dialect::RocksDb, version: 2, ..ForeignFormat::LEVELDB };

#[derive(Debug, Default)]
pub(super) struct ValueReader {
    /// The current time in milliseconds since 1970. A blob whose expiry time is not later than this
    /// has expired.
    pub(super) now_ms: u64,
    /// The size of the live blob files, minus the size of the blobs referenced so far.
    pub(super) garbage: u64,
    unpacker: Unpacker,
    blob: Vec<u8>,
    columns: value::WideColumns,
    /// Pebble's blob files that were read recently, by number.
    pebble_files: HashMap<u64, PebbleBlobFile>,
    /// The number of corrupt values in each blob file.
    corrupt: HashMap<u64, u64>,
}

impl ValueReader {
    /// Replaces the stored value of a version from `file` with the resolved value. A blob is read
    /// only if `is_wanted` is set.
    pub(super) fn resolve<'a>(
        &'a mut self,
        store: &'a ForeignStore,
        it: &mut KeyVersion<'a>,
        kind: ForeignKind,
        file: &dyn File,
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        let value = match kind {
            ForeignKind::TimedValue => it.value.split_last_chunk::<8>().map(|(value, _)| value),
            ForeignKind::Columns => match none_if_malformed(file, value::stored_columns(it.value))?
            {
                Some(columns) => {
                    return self.wide_columns(store, it, file, &columns, is_wanted, notes);
                }
                None => None,
            },
            _ if store.dialect == Dialect::Pebble => match BlobHandle::decode(it.value) {
                Some(handle) => return self.pebble_blob(store, it, handle, is_wanted, notes),
                None => None,
            },
            _ => match none_if_malformed(file, value::blob_reference(it.value))? {
                Some(reference) => {
                    it.is_expired = reference.expires.is_some_and(|at| at <= self.now_ms / 1000);
                    if let Some(place) = reference.place {
                        it.detail.blob = store
                            .blobs
                            .get(&place.file)
                            .map(|blobs| (blobs.file.path(), place.offset));
                        let is_read = self.read_blob(store, it, place, is_wanted, notes)?;
                        set(it, is_read.then_some(&self.blob));
                        return Ok(());
                    }
                    Some(reference.inline)
                }
                None => None,
            },
        };

        if value.is_none() {
            notes.findings.push(invalid_value(it, file));
        }
        set(it, value);
        Ok(())
    }

    /// Sets a version's columns, and reads those that are in blob files. Its value is the unnamed
    /// default column.
    fn wide_columns<'a>(
        &'a mut self,
        store: &ForeignStore,
        it: &mut KeyVersion<'a>,
        file: &dyn File,
        columns: &[StoredColumn<'_>],
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        self.columns.clear();
        let mut size = 0;
        let mut is_whole = true;
        for column in columns {
            let mut value = column.value;
            if column.is_blob {
                let reference = none_if_malformed(file, value::blob_reference(value))?;
                is_whole = match reference.and_then(|it| it.place) {
                    // The size is limited because many columns may refer to one large blob.
                    Some(place) if size <= SIZE_MAX => {
                        self.read_blob(store, it, place, is_wanted, notes)?
                    }
                    _ => {
                        notes.findings.push(invalid_value(it, file));
                        false
                    }
                };
                if !is_whole {
                    break;
                }
                value = &self.blob;
            }
            size += value.len();
            self.columns.push((column.name.to_vec(), value.to_vec()));
        }

        let plain = self.columns.first().filter(|(name, _)| name.is_empty());
        it.detail.columns = &self.columns[usize::from(plain.is_some())..];
        set(it, is_whole.then(|| plain.map_or(&[][..], |(_, value)| value)));
        Ok(())
    }

    fn pebble_blob<'a>(
        &'a mut self,
        store: &'a ForeignStore,
        it: &mut KeyVersion<'a>,
        handle: BlobHandle,
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        self.count_bytes(it, handle.size);
        if !is_wanted {
            set(it, Some(&[]));
            return Ok(());
        }

        let table = it.place.table.map_or(0, |(table, _)| table.number.0);
        let Some(number) = store.pebble_blobs.file_of(table, handle.reference) else {
            let what = "the manifest does not name the blob file of its values";
            notes.findings.push(finding(Code::BlobCorrupt, it.place.path, what));
            set(it, None);
            return Ok(());
        };
        let Some(StoreBlobFile { file, .. }) = store.blobs.get(&number) else {
            notes.findings.push(store.missing_blobs(number));
            set(it, None);
            return Ok(());
        };

        if self.pebble_files.len() >= OPEN_BLOB_FILES_MAX
            && !self.pebble_files.contains_key(&number)
        {
            self.pebble_files.clear();
        }
        let blobs = match self.pebble_files.entry(number) {
            Entry::Occupied(open) => open.into_mut(),
            Entry::Vacant(free) => free.insert(PebbleBlobFile::open(file, notes)?),
        };

        let found = blobs.value(handle, notes)?;
        if found.is_none() {
            let lost =
                finding(Code::BlobCorrupt, file.path(), "a value is lost").of_keys(it.key, it.key);
            notes.findings.push(limited(&mut self.corrupt, number, lost));
        }
        it.detail.blob = found.map(|(_, offset)| (file.path(), offset));
        set(it, found.map(|(value, _)| value));
        Ok(())
    }

    /// Attributes bytes of the blob files to a version.
    fn count_bytes(&mut self, it: &mut KeyVersion<'_>, size: u64) {
        let bytes = size.min(self.garbage);
        it.bytes += bytes;
        self.garbage -= bytes;
    }

    /// Reads one of RocksDB's blobs into `self.blob`, and returns whether it is intact. A blob that
    /// is not wanted is empty.
    fn read_blob(
        &mut self,
        store: &ForeignStore,
        it: &mut KeyVersion<'_>,
        place: BlobPlace,
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        let time = it.detail.timestamp.map(u64::to_le_bytes);
        let key = [Keyspace::split(it.key).1, time.as_ref().map_or(&[], |it| it)].concat();
        let before = (BLOB_HEADER_SIZE + key.len()) as u64;
        let offset = place.offset.saturating_sub(before);
        let size = place.size.saturating_add(before);
        self.count_bytes(it, size);

        self.blob.clear();
        if !is_wanted {
            return Ok(true);
        }

        let Some(file) = store.blobs.get(&place.file).map(|blobs| &*blobs.file) else {
            notes.findings.push(store.missing_blobs(place.file));
            return Ok(false);
        };
        let available = file.size()?.saturating_sub(offset);
        let record = read(file, offset, size.min(available).min(SIZE_MAX as u64))?;
        let is_read = match value::blob(&record, &key) {
            Some(packed) => {
                let sealed = [packed, &[place.compression, 0, 0, 0, 0]].concat();
                none_if_malformed(file, self.unpacker.unpack(BLOB_FORMAT, &sealed, &mut self.blob))?
                    .is_some()
            }
            None => false,
        };

        if !is_read {
            let lost = finding(Code::BlobCorrupt, file.path(), "no intact value at this offset");
            let lost = lost.at(offset, size).of_keys(it.key, it.key);
            notes.findings.push(limited(&mut self.corrupt, place.file, lost));
        }
        Ok(is_read)
    }
}

/// Counts a lost value of a blob file. Returns its finding, or a summary if there are too many.
fn limited(counts: &mut HashMap<u64, u64>, file: u64, lost: Finding) -> Finding {
    let count = counts.entry(file).or_default();
    *count += 1;
    if *count <= FINDINGS_MAX {
        return lost;
    }
    finding(lost.code, &lost.path, "more values in this file are corrupt than are listed")
}

fn invalid_value(it: &KeyVersion<'_>, file: &dyn File) -> Finding {
    let found = finding(Code::BlockMalformed, file.path(), "a value is invalid");
    found.at(it.place.offset, it.place.size).of_keys(it.key, it.key)
}

fn set<'a>(it: &mut KeyVersion<'a>, value: Option<&'a [u8]>) {
    it.value = value.unwrap_or_default();
    it.value_size = it.value.len() as u64;
    if value.is_none() && it.dead.is_none_or(DeadReason::is_read_if_foreign) {
        it.dead = Some(DeadReason::ValueLost);
    }
}
