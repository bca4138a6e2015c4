//! Pebble's blob files: their footer, the references to their values, and their part of the manifest.

use std::collections::{BTreeMap, BTreeSet};

use super::content;
use super::edit::ForeignEdit;
use super::record::masked;
use super::table::ForeignHandle;
use super::table::checksum::ChecksumKind;
use crate::format::coding::ByteReader;
use crate::format::signatures::PEBBLE_BLOB_MAGIC;

/// The size of the footer in each format, in the order of [`PEBBLE_BLOB_MAGIC`].
pub(crate) const BLOB_FOOTER_SIZES: [usize; 2] = [38, 70];

/// Decodes the footer at the end of `end`, and returns the index block and the kind of checksum.
pub(crate) fn blob_footer(end: &[u8]) -> Option<(ForeignHandle, ChecksumKind)> {
    let format = PEBBLE_BLOB_MAGIC.iter().position(|magic| end.ends_with(magic))?;
    let footer = &end[end.len().checked_sub(BLOB_FOOTER_SIZES[format])?..];
    let mut reader = ByteReader::new(footer);
    if reader.u32()? != masked(crc32c::crc32c(&footer[4..])) {
        return None;
    }
    let index = ForeignHandle { offset: reader.u64()?, size: reader.u64()? };
    Some((index, ChecksumKind::from_repr(reader.u8()?)?))
}

/// An SSTable's reference to a value in a blob file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct BlobHandle {
    /// The position of the blob file in the list that the manifest has for the SSTable.
    pub(crate) reference: u64,
    pub(crate) size: u64,
    pub(crate) block: u64,
    pub(crate) value: u64,
}

impl BlobHandle {
    /// Decodes a reference with its first byte, which distinguishes it from RocksDB's references.
    pub(crate) fn decode(bytes: &[u8]) -> Option<BlobHandle> {
        let mut reader = ByteReader::new(bytes);
        if reader.u8()? >> 6 != 1 {
            return None;
        }
        Some(BlobHandle {
            reference: reader.varint()?,
            size: reader.varint()?,
            block: reader.varint()?,
            value: reader.varint()?,
        })
    }
}

/// The live blob files and the references to them, as the manifest records them. A blob file keeps
/// its id when it is rewritten under a new file number.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct BlobCatalog {
    /// The file number of each live blob file, by its id.
    files: BTreeMap<u64, u64>,
    /// The ids of the blob files that each SSTable refers to, by the SSTable's number.
    references: BTreeMap<u64, Vec<u64>>,
}

type Decoded<T> = Result<T, content::ForeignDecodeError>;

impl BlobCatalog {
    /// Reads a new blob file: its id, number, size, size of values and time of creation.
    pub(super) fn read_added(&mut self, reader: &mut ByteReader<'_>) -> Decoded<()> {
        let id = content::number(reader)?;
        let number = content::number(reader)?;
        self.files.insert(id, number);
        for _ in 0..3 {
            content::number(reader)?;
        }
        Ok(())
    }

    /// Reads a removed blob file. The same edit may already have added its replacement.
    pub(super) fn read_removed(&mut self, reader: &mut ByteReader<'_>) -> Decoded<()> {
        let id = content::number(reader)?;
        let number = content::number(reader)?;
        if self.files.get(&id) == Some(&number) {
            self.files.remove(&id);
        }
        Ok(())
    }

    /// Reads an SSTable's references. Each is an id that is followed by `size_count` sizes.
    pub(super) fn read_references(
        &mut self,
        table: u64,
        size_count: usize,
        reader: &mut ByteReader<'_>,
    ) -> Decoded<()> {
        let _depth = content::number(reader)?;
        let count = content::number(reader)?;
        let mut ids = Vec::new();
        for _ in 0..count {
            ids.push(content::number(reader)?);
            for _ in 0..size_count {
                content::number(reader)?;
            }
        }
        self.references.insert(table, ids);
        Ok(())
    }

    /// Drops the references of the SSTables that an edit removes. An SSTable that moves to another
    /// level is removed and added by the same edit.
    pub(super) fn forget_removed_tables(&mut self, edit: &ForeignEdit) {
        let added: BTreeSet<_> = edit.tables_added.iter().map(|((_, number), _)| number).collect();
        for (_, number) in &edit.tables_removed {
            if !added.contains(number) {
                self.references.remove(number);
            }
        }
    }

    /// The numbers of the live blob files.
    pub(crate) fn live_files(&self) -> impl Iterator<Item = u64> {
        self.files.values().copied()
    }

    /// Returns the number of the blob file that a reference of an SSTable means.
    pub(crate) fn file_of(&self, table: u64, reference: u64) -> Option<u64> {
        let id = self.references.get(&table)?.get(usize::try_from(reference).ok()?)?;
        self.files.get(id).copied()
    }
}

#[cfg(test)]
mod tests {
    use crate::foreign::format::dialect::Dialect;
    use crate::foreign::format::edit::ForeignState;

    /// SSTable 5 refers to the blob files with the ids 8 and 6. File 6 is then rewritten as file 9.
    #[test]
    fn a_reference_follows_its_blob_file_through_a_rewrite() {
        let key = [&[9, b'k'][..], &[1; 8]].concat();
        let table = [&[103, 0, 5, 99][..], &key, &key, &[1, 1, 69, 2, 2, 8, 30, 6, 40, 1]].concat();
        let mut state = ForeignState::default();
        for edit in [
            &table[..],
            &[107, 6, 6, 0, 0, 0, 107, 8, 8, 0, 0, 0],
            &[107, 6, 9, 0, 0, 0, 108, 6, 6],
        ] {
            state.apply_record(Dialect::Pebble, edit).unwrap();
        }
        assert_eq!([0, 1, 2].map(|it| state.pebble_blobs.file_of(5, it)), [Some(8), Some(9), None]);
        state.apply_record(Dialect::Pebble, &[108, 8, 8]).unwrap();
        assert!(state.live_blobs().eq([9]));

        // The references survive a move of the SSTable, and end with its removal.
        let removal = [6, 0, 5];
        state.apply_record(Dialect::Pebble, &[&removal[..], &table].concat()).unwrap();
        assert_eq!(state.pebble_blobs.file_of(5, 1), Some(9));
        state.apply_record(Dialect::Pebble, &removal).unwrap();
        assert!(state.pebble_blobs.references.is_empty());
    }
}
