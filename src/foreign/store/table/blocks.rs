//! Reads SSTable blocks, verifies their checksums, and corrects single flipped bits.

use super::ForeignTable;
use crate::error::Result;
use crate::foreign::format::table::unpack::{ForeignCompression, MINLZ, Unpacker};
use crate::foreign::format::table::{ForeignFormat, ForeignHandle, SIZE_MAX};
use crate::foreign::store::{ForeignNotes, none_if_malformed};
use crate::inspect::finding::{Code, Finding};

/// The maximum readahead, in bytes.
const AHEAD_MAX: u64 = 128 << 10;

/// The number of bytes that a reader may hash in search of flipped bits, which takes a few seconds.
/// This is enough for one block of 90 KiB, or 500 blocks of 4 KiB.
const EFFORT_MAX: u64 = 1 << 36;

/// Creates a finding about a block from a description of the problem.
pub(super) type BlockReporter<'a> = &'a dyn Fn(&str) -> Finding;

/// Reads the blocks of one SSTable.
#[derive(Debug)]
pub(super) struct ForeignBlocks {
    format: ForeignFormat,
    pub(super) unpacker: Unpacker,
    /// Bytes are read ahead up to this offset.
    pub(super) readahead_end: u64,
    /// The compression of the last block.
    pub(super) compression: ForeignCompression,
    /// Whether the last block has Pebble's MinLZ compression, which `compression` calls Snappy.
    pub(super) is_minlz: bool,
    bytes: Vec<u8>,
    offset: u64,
    effort: u64,
}

impl ForeignBlocks {
    pub(super) fn new(format: ForeignFormat) -> ForeignBlocks {
        ForeignBlocks {
            format,
            unpacker: Unpacker::default(),
            readahead_end: 0,
            compression: ForeignCompression::None,
            is_minlz: false,
            bytes: Vec::new(),
            offset: 0,
            effort: EFFORT_MAX,
        }
    }

    /// Returns the raw bytes of a block and its trailer, or `None` if the handle is out of bounds
    /// or too large.
    pub(super) fn raw(
        &mut self,
        table: &ForeignTable,
        handle: ForeignHandle,
    ) -> Result<Option<&mut [u8]>> {
        if handle.end() > table.size || handle.size > SIZE_MAX as u64 {
            return Ok(None);
        }
        if handle.offset < self.offset || handle.end() > self.offset + self.bytes.len() as u64 {
            let end = self.readahead_end.min(handle.offset + AHEAD_MAX).max(handle.end());
            self.bytes.resize((end - handle.offset) as usize, 0);
            self.bytes.shrink_to(AHEAD_MAX as usize);
            self.offset = handle.offset;
            let read = table.file.file.read_at(&mut self.bytes, handle.offset)?;
            self.bytes.truncate(read);
        }
        let place = (handle.offset - self.offset) as usize..(handle.end() - self.offset) as usize;
        Ok(self.bytes.get_mut(place))
    }

    /// Returns whether a block is intact or has a single flipped bit. The bit is corrected in the
    /// buffer.
    pub(super) fn verify(
        &mut self,
        table: &ForeignTable,
        handle: ForeignHandle,
        report: BlockReporter<'_>,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        let checksum = self.format.checksum;
        let mut effort = self.effort;
        let Some(sealed) = self.raw(table, handle)? else {
            notes.findings.push(report("it is too large"));
            return Ok(false);
        };
        notes.read += sealed.len() as u64;
        if checksum.is_intact(sealed, handle.offset) {
            return Ok(true);
        }

        let found = report("checksum mismatch");
        let flip = checksum.flipped_bit(sealed, handle.offset, &mut effort);
        match flip {
            Some((byte, bit)) => {
                sealed[byte] ^= 1 << bit;
                note_flip(found, handle.offset + byte as u64, bit, notes);
            }
            None => notes.findings.push(found),
        }
        self.effort = effort;
        Ok(flip.is_some())
    }

    /// Reads and decompresses a block into `content`, and returns whether that succeeded.
    pub(super) fn read(
        &mut self,
        table: &ForeignTable,
        handle: ForeignHandle,
        content: &mut Vec<u8>,
        report: BlockReporter<'_>,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        if !self.verify(table, handle, report, notes)? {
            return Ok(false);
        }
        let place = (handle.offset - self.offset) as usize..(handle.end() - self.offset) as usize;
        let sealed = &self.bytes[place];
        let unpacked = self.unpacker.unpack(self.format, sealed, content);
        let Some(compression) = none_if_malformed(&*table.file.file, unpacked)? else {
            notes.findings.push(report("its checksum matches, but it cannot be decompressed"));
            return Ok(false);
        };
        self.compression = compression;
        self.is_minlz = sealed.get(handle.size as usize) == Some(&MINLZ);
        Ok(true)
    }

    /// Reads a metadata or index block, and decodes its content with `decode`. A problem is
    /// reported with `code` and the block's `name`.
    pub(super) fn read_decoded<T>(
        &mut self,
        table: &ForeignTable,
        handle: ForeignHandle,
        code: Code,
        name: &str,
        decode: impl FnOnce(Vec<u8>) -> Option<T>,
        notes: &mut ForeignNotes,
    ) -> Result<Option<T>> {
        let report = table.block_reporter(code, name, handle);
        let mut content = Vec::new();
        if !self.read(table, handle, &mut content, &report, notes)? {
            return Ok(None);
        }
        let decoded = decode(content);
        if decoded.is_none() {
            notes.findings.push(report("its content is invalid"));
        }
        Ok(decoded)
    }
}

/// Records a checksum mismatch that is explained by a flipped bit in the byte at `offset`.
pub(super) fn note_flip(found: Finding, offset: u64, bit: u8, notes: &mut ForeignNotes) {
    notes.flips.insert(found.offset.unwrap_or_default(), (offset, bit));
    notes.findings.push(found.because(format!(
        "one flipped bit explains it (bit {bit} at {offset:#x}), so nothing is lost; test the memory and the disk"
    )));
}
