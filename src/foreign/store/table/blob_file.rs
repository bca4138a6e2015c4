//! Reads values from one of Pebble's blob files, whose blocks are stored like those of an SSTable.

use std::ops::Range;
use std::sync::Arc;

use super::ForeignTable;
use super::blocks::ForeignBlocks;
use crate::error::Result;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::pebble_blob::{BLOB_FOOTER_SIZES, BlobHandle, blob_footer};
use crate::foreign::format::table::checksum::BlockChecksum;
use crate::foreign::format::table::{ForeignFormat, ForeignHandle, TRAILER_SIZE, columnar};
use crate::foreign::store::{ForeignNotes, read};
use crate::inspect::finding::Code;
use crate::inspect::inventory::StoreTable;
use crate::types::FileNumber;
use crate::vfs::File;

#[derive(Debug)]
pub(in crate::foreign::store) struct PebbleBlobFile {
    table: ForeignTable,
    blocks: ForeignBlocks,
    /// The index block. It is empty if it or the footer is corrupt.
    index: Vec<u8>,
    /// The byte range of the last block read.
    current: Range<u64>,
    /// The content of that block, which is empty if the block is corrupt.
    content: Vec<u8>,
}

impl PebbleBlobFile {
    pub(in crate::foreign::store) fn open(
        file: &Arc<dyn File>,
        notes: &mut ForeignNotes,
    ) -> Result<PebbleBlobFile> {
        let table = ForeignTable::new(StoreTable::new(FileNumber(0), Arc::clone(file)))?;
        let footer_size = BLOB_FOOTER_SIZES[1] as u64;
        let footer =
            blob_footer(&read(&**file, table.size.saturating_sub(footer_size), footer_size)?);
        let mut format =
            ForeignFormat { dialect: Dialect::Pebble, version: 7, ..ForeignFormat::LEVELDB };
        if let Some((_, kind)) = footer {
            format.checksum = BlockChecksum { kind, context: 0 };
        }

        let mut blocks = ForeignBlocks::new(format);
        let index = match footer {
            Some((index, _)) => {
                blocks.read_decoded(&table, index, Code::BlobCorrupt, "index", Some, notes)?
            }
            None => {
                notes.findings.push(table.finding(Code::BlobCorrupt, "it has no intact footer"));
                None
            }
        };
        Ok(PebbleBlobFile {
            table,
            blocks,
            index: index.unwrap_or_default(),
            current: 0..0,
            content: Vec::new(),
        })
    }

    /// Returns a value and the offset of its block, or `None` if the value is lost.
    pub(in crate::foreign::store) fn value(
        &mut self,
        handle: BlobHandle,
        notes: &mut ForeignNotes,
    ) -> Result<Option<(&[u8], u64)>> {
        let Some((place, row)) = columnar::blob_block(&self.index, handle.block, handle.value)
        else {
            return Ok(None);
        };

        if self.current != place {
            let size = place.end.saturating_sub(place.start).saturating_sub(TRAILER_SIZE);
            let block = ForeignHandle { offset: place.start, size };
            let report = self.table.block_reporter(Code::BlobCorrupt, "value block", block);
            if !self.blocks.read(&self.table, block, &mut self.content, &report, notes)? {
                self.content.clear();
            }
            self.current = place;
        }

        let value =
            columnar::blob_value(&self.content, row).filter(|it| it.len() as u64 == handle.size);
        Ok(value.map(|value| (&self.content[value], self.current.start)))
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::foreign::format::record::masked;
    use crate::foreign::format::table::unpack::MINLZ;
    use crate::format::signatures::PEBBLE_BLOB_MAGIC;
    use crate::vfs::sim::SimVfs;
    use crate::vfs::{Access, Vfs};

    fn checksum(bytes: &[u8]) -> [u8; 4] {
        masked(crc32c::crc32c(bytes)).to_le_bytes()
    }

    /// Returns a blob file with the values `tide` and `wave`, in one block compressed with MinLZ.
    fn blob_file() -> Vec<u8> {
        let sealed = |bytes: &[u8]| [bytes, &checksum(bytes)].concat();
        let content = b"\x01\x01\0\x02\0\0\0\x03\x0c\0\0\0\x01\0\x04\x08tidewave\0";
        // One operation takes all bytes as literals, and another repeats the last byte 40 times.
        let size = content.len() as u8;
        let values = sealed(
            &[&[0, size + 40, (size - 1) << 3][..], content, &[29 << 3 | 4, 10, MINLZ]].concat(),
        );

        let header = b"\0\0\0\0\x01\x02\0\x01\0\0\0\x02\x15\0\0\0\x02\x15\0\0\0";
        let index = sealed(&[&header[..], &[1, 0, values.len() as u8, 0, 0]].concat());
        let handle = [values.len() as u64, index.len() as u64 - 5].map(u64::to_le_bytes);
        let footer = [handle.as_flattened(), &[1, 1], &[0; 8], PEBBLE_BLOB_MAGIC[0]].concat();
        [values, index, checksum(&footer).to_vec(), footer].concat()
    }

    /// Returns the second value, and whether a problem was reported.
    fn second_value(bytes: &[u8]) -> (Option<Vec<u8>>, bool) {
        let disk = SimVfs::new();
        disk.install("blobs", bytes).unwrap();
        let file = disk.open(Path::new("blobs"), Access::Read).unwrap();

        let mut notes = ForeignNotes::default();
        let mut blobs = PebbleBlobFile::open(&file, &mut notes).unwrap();
        let value =
            blobs.value(BlobHandle { reference: 0, size: 4, block: 0, value: 1 }, &mut notes);
        (value.unwrap().map(|(value, _)| value.to_vec()), !notes.findings.is_empty())
    }

    #[test]
    fn a_value_is_read_and_every_flipped_bit_is_reported() {
        let mut bytes = blob_file();
        let wave = Some(b"wave".to_vec());
        assert_eq!(second_value(&bytes), (wave.clone(), false));

        for bit in 0..8 * bytes.len() {
            bytes[bit / 8] ^= 1 << (bit % 8);
            let (value, is_reported) = second_value(&bytes);
            assert!(is_reported && (value.is_none() || value == wave), "bit {bit}");
            bytes[bit / 8] ^= 1 << (bit % 8);
        }
    }
}
