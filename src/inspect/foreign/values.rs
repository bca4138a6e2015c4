//! Resolves a stored value to the value that a read returns. It may be in a blob file, or be one of
//! several wide columns.

use std::collections::HashMap;

use super::{ForeignNotes, ForeignStore, finding, none_if_malformed, read};
use crate::error::Result;
use crate::format::foreign::dialect::{Dialect, ForeignKind};
use crate::format::foreign::table::unpack::Unpacker;
use crate::format::foreign::table::{ForeignFormat, SIZE_MAX};
use crate::format::foreign::value::{self, BLOB_HEADER_SIZE, BlobPlace};
use crate::format::keyspace::Keyspace;
use crate::inspect::finding::Code;
use crate::inspect::versions::{DeadReason, KeyVersion};
use crate::vfs::File;

/// The maximum number of corrupt values to report per blob file. One more finding summarises the
/// rest.
const FINDINGS_MAX: u64 = 100;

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
    /// The number of corrupt values in each blob file.
    damaged: HashMap<u64, u64>,
}

impl ValueReader {
    /// Replaces the stored value of a version from `file` with the resolved value. A blob is read
    /// only if `is_wanted` is set.
    pub(super) fn resolve<'a>(
        &'a mut self,
        store: &'a ForeignStore,
        (it, kind, file): (&mut KeyVersion<'a>, ForeignKind, &dyn File),
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        let value = match kind {
            ForeignKind::TimedValue => it.value.split_last_chunk::<8>().map(|(value, _)| value),
            ForeignKind::Columns => {
                none_if_malformed(file, value::columns(it.value))?.map(|columns| {
                    self.columns = columns;
                    let plain = self.columns.first().filter(|(name, _)| name.is_empty());
                    it.detail.columns = &self.columns[usize::from(plain.is_some())..];
                    plain.map_or(&[][..], |(_, value)| value)
                })
            }
            _ => match none_if_malformed(file, value::blob_reference(it.value))? {
                Some(reference) => {
                    it.is_expired = reference.expires.is_some_and(|at| at <= self.now_ms / 1000);
                    if let Some(place) = reference.place {
                        return self.blob(store, it, place, is_wanted, notes);
                    }
                    Some(reference.inline)
                }
                None => None,
            },
        };
        if value.is_none() {
            let found = finding(Code::BlockMalformed, file.path(), "a value is invalid");
            notes.findings.push(found.at(it.place.offset, it.place.size).of_keys(it.key, it.key));
        }
        set(it, value);
        Ok(())
    }

    fn blob<'a>(
        &'a mut self,
        store: &'a ForeignStore,
        it: &mut KeyVersion<'a>,
        place: BlobPlace,
        is_wanted: bool,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        let time = it.detail.timestamp.map(u64::to_le_bytes);
        let key = [Keyspace::split(it.key).1, time.as_ref().map_or(&[], |it| it)].concat();
        let before = (BLOB_HEADER_SIZE + key.len()) as u64;
        let (offset, size) =
            (place.offset.saturating_sub(before), place.size.saturating_add(before));
        let bytes = size.min(self.garbage);
        (it.bytes, self.garbage) = (it.bytes + bytes, self.garbage - bytes);
        let file = store.blobs.get(&place.file).map(|(file, _)| &**file);
        it.detail.blob = file.map(|file| (file.path(), place.offset));
        if !is_wanted {
            set(it, Some(&[]));
            return Ok(());
        }
        let Some(file) = file else {
            notes.findings.push(store.missing_blobs(place.file));
            set(it, None);
            return Ok(());
        };
        let record =
            read(file, offset, size.min(file.size()?.saturating_sub(offset)).min(SIZE_MAX as u64))?;
        let is_read = match value::blob(&record, &key) {
            Some(packed) => {
                let sealed = [packed, &[place.compression, 0, 0, 0, 0]].concat();
                none_if_malformed(file, self.unpacker.unpack(BLOB_FORMAT, &sealed, &mut self.blob))?
                    .is_some()
            }
            None => false,
        };
        if !is_read {
            let count = self.damaged.entry(place.file).and_modify(|it| *it += 1).or_insert(1);
            let found = |what| finding(Code::BlobDamaged, file.path(), what);
            notes.findings.push(match *count {
                ..=FINDINGS_MAX => {
                    found("no intact value at this offset").at(offset, size).of_keys(it.key, it.key)
                }
                _ => found("more values in this file are damaged than are listed"),
            });
        }
        set(it, is_read.then_some(&self.blob));
        Ok(())
    }
}

fn set<'a>(it: &mut KeyVersion<'a>, value: Option<&'a [u8]>) {
    it.value = value.unwrap_or_default();
    it.value_size = it.value.len() as u64;
    if value.is_none() && it.dead.is_none_or(DeadReason::is_read_if_foreign) {
        it.dead = Some(DeadReason::ValueLost);
    }
}
