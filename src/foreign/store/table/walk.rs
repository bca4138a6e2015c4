//! An iterator over the entries of a foreign SSTable.

use std::ops::Range;

use super::ForeignTable;
use super::blocks::ForeignBlocks;
use super::head::{DICTIONARY, ForeignHead, VALUE_INDEX, with_global_seqno};
use super::index::{ForeignIndex, KeyConverter};
use crate::error::Result;
use crate::foreign::format::content::{ForeignDecodeError, split_key};
use crate::foreign::format::dialect::ForeignKind;
use crate::foreign::format::table::checksum::ChecksumKind;
use crate::foreign::format::table::entries::ForeignEntries;
use crate::foreign::format::table::unpack::{ForeignCompression, Unpacker};
use crate::foreign::format::table::{ForeignFormat, ForeignHandle, columnar};
use crate::foreign::store::{ForeignNotes, none_if_malformed};
use crate::format::coding::ByteReader;
use crate::format::key::{self, Trailer};
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::Code;

/// The flag that Pebble sets in an entry's kind byte if a newer version shadows the entry.
const HIDDEN: u64 = 64;

/// The trailer that is assumed for a plain key: a put with sequence number 0.
const PLAIN_TRAILER: Trailer = Trailer(1);

/// An iterator over the entries of an SSTable, excluding range deletions.
#[derive(Debug)]
pub(in crate::foreign::store) struct ForeignWalk {
    pub(in crate::foreign::store) table: ForeignTable,
    pub(in crate::foreign::store) head: ForeignHead,
    /// The current key, in the SSTable's keyspace.
    pub(in crate::foreign::store) key: Vec<u8>,
    /// The current trailer, with the global sequence number of an ingested SSTable applied. Its
    /// kind byte is engine-specific, so use `kind` instead.
    pub(in crate::foreign::store) trailer: Trailer,
    pub(in crate::foreign::store) kind: ForeignKind,
    /// The current entry's share of its block's bytes.
    pub(in crate::foreign::store) bytes: u64,
    /// The compression and uncompressed size of the current block, or `None` if the block is
    /// unreadable.
    pub(in crate::foreign::store) packing: Option<(ForeignCompression, usize)>,
    /// If set, an entry that is out of bytewise order is reported, and is skipped with the rest of
    /// its block.
    pub(in crate::foreign::store) is_ordered: bool,
    index: ForeignIndex,
    blocks: ForeignBlocks,
    entries: ForeignEntries,
    values: Option<ValueBlocks>,
    value: ValuePlace,
    keys: KeyConverter,
    next_key: Vec<u8>,
    global_seqno: u64,
    /// The number of entries read from this block.
    count: u64,
    /// The number of this block's bytes that are not yet attributed to an entry.
    uncounted: u64,
    has_begun: bool,
}

/// The byte range of a value.
#[derive(Debug)]
enum ValuePlace {
    InEntry(Range<usize>),
    InValueBlock(Range<usize>),
}

/// The reason why an entry is not returned.
enum EntryError {
    /// The entry is invalid. The rest of its block is skipped too.
    Invalid(Code, &'static str),
    Unsupported(ForeignDecodeError),
}

impl ForeignWalk {
    /// Opens an iterator that is positioned before the first entry.
    pub(in crate::foreign::store) fn open(
        table: ForeignTable,
        is_ordered: bool,
        notes: &mut ForeignNotes,
    ) -> Result<ForeignWalk> {
        let head = table.head(notes)?;
        let mut blocks = ForeignBlocks::new(head.format);
        if let Some(handle) = head.meta.handle(DICTIONARY) {
            let dictionary = blocks.read_decoded(
                &table,
                handle,
                Code::BlockCorrupt,
                "dictionary",
                Some,
                notes,
            )?;
            blocks.unpacker = Unpacker::with_dictionary(dictionary.unwrap_or_default());
        }

        Ok(ForeignWalk {
            key: Vec::new(),
            trailer: Trailer::FIRST,
            kind: ForeignKind::Value,
            bytes: 0,
            packing: None,
            is_ordered,
            index: ForeignIndex::default(),
            blocks,
            entries: ForeignEntries::default(),
            values: ValueBlocks::open(&table, &head, notes)?,
            value: ValuePlace::InEntry(0..0),
            keys: KeyConverter::new(&table, &head),
            next_key: Vec::new(),
            global_seqno: table.global_seqno(&head),
            count: 0,
            uncounted: 0,
            has_begun: false,
            table,
            head,
        })
    }

    /// Limits the scan to the blocks that, according to the index, may hold keys between `from` and
    /// `to`. Must be called before the first advance.
    pub(in crate::foreign::store) fn set_bounds(
        &mut self,
        from: Option<&Vec<u8>>,
        to: Option<&Vec<u8>>,
    ) {
        self.index.bounds = (from.cloned(), to.cloned());
    }

    /// Reads the index now instead of at the first advance.
    pub(in crate::foreign::store) fn read_index(&mut self, notes: &mut ForeignNotes) -> Result<()> {
        self.index.begin(&self.table, &self.head, notes)
    }

    /// Returns the current block's handle and its number among the data blocks, from 0.
    #[inline]
    /// Returns the name of the current block's compression, or `None` if the block is unreadable.
    pub(in crate::foreign::store) fn compression_name(&self) -> Option<&'static str> {
        let (compression, _) = self.packing?;
        Some(if self.blocks.is_minlz { "minlz" } else { compression.into() })
    }

    pub(in crate::foreign::store) fn block(&self) -> (ForeignHandle, u64) {
        self.index.block()
    }

    /// Returns the index of the current entry in its block.
    #[inline]
    pub(in crate::foreign::store) fn entry_index(&self) -> u64 {
        self.count - 1
    }

    /// Returns the current value, from the entry or from a value block. It is empty for a deletion.
    #[inline]
    pub(in crate::foreign::store) fn value(&self) -> &[u8] {
        match (&self.value, &self.values) {
            (ValuePlace::InValueBlock(place), Some(values)) => &values.content[place.clone()],
            (ValuePlace::InEntry(place) | ValuePlace::InValueBlock(place), _) => {
                &self.entries.value()[place.clone()]
            }
        }
    }

    /// Moves to the next entry, and returns whether there is one.
    #[inline]
    pub(in crate::foreign::store) fn advance(&mut self, notes: &mut ForeignNotes) -> Result<bool> {
        while !self.next_entry(notes)? {
            if !self.next_block(notes)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Moves to the start of the next block, which may be unreadable, and returns whether there is
    /// a next block.
    pub(in crate::foreign::store) fn next_block(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        notes.overhead.add(ByteUse::Corrupt, std::mem::take(&mut self.uncounted), 0);
        let mut content = std::mem::take(&mut self.entries).into_bytes();
        if !self.index.advance(&self.table, &self.head, notes)? {
            return Ok(false);
        }

        let (handle, _) = self.index.block();
        self.count = 0;
        self.uncounted = handle.size;
        self.packing = None;
        self.blocks.readahead_end = self.index.end();

        let report = |what: &str| self.index.finding(&self.table, Code::BlockCorrupt, what);
        if self.blocks.read(&self.table, handle, &mut content, &report, notes)? {
            let packing = (self.blocks.compression, content.len());
            let rows = if self.head.format.is_columnar() {
                columnar::data_rows(&content)
            } else {
                Some(content)
            };
            match rows.and_then(ForeignEntries::new) {
                Some(entries) => {
                    self.entries = entries;
                    self.packing = Some(packing);
                }
                None => notes.findings.push(report("its content is invalid")),
            }
        }
        Ok(true)
    }

    /// Moves to the next entry of this block, and returns whether there is one.
    pub(in crate::foreign::store) fn next_entry(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        while !self.entries.is_done() {
            match self.step() {
                Ok(()) if self.find_value(notes)? => {
                    let (handle, _) = self.index.block();
                    let uncounted = handle.size - self.entries.share_of(handle.size);
                    self.bytes = self.uncounted - uncounted;
                    self.uncounted = uncounted;
                    return Ok(true);
                }
                Ok(()) => {}
                Err(EntryError::Unsupported(what)) => {
                    none_if_malformed::<()>(&*self.table.file.file, Err(what))?;
                }
                Err(EntryError::Invalid(code, what)) => {
                    notes.findings.push(self.index.finding(&self.table, code, what));
                    self.entries.finish();
                }
            }
        }
        Ok(false)
    }

    #[inline]
    fn step(&mut self) -> Result<(), EntryError> {
        let invalid = EntryError::Invalid(Code::BlockMalformed, "an entry is invalid");
        let Some((key, _)) = self.entries.advance() else { return Err(invalid) };
        let version = if self.head.has_plain_keys {
            Ok((key, PLAIN_TRAILER, ForeignKind::Value))
        } else {
            version_of(key, self.head.format)
        };
        let (user, trailer, kind) = match version {
            Ok((_, _, ForeignKind::RangeDeletion)) | Err(ForeignDecodeError::Malformed) => {
                return Err(invalid);
            }
            version => version.map_err(EntryError::Unsupported)?,
        };

        let trailer = with_global_seqno(trailer, self.global_seqno);
        self.keys.make(user, &mut self.next_key);
        if self.is_ordered {
            self.check_order(trailer)?;
        }

        std::mem::swap(&mut self.key, &mut self.next_key);
        self.trailer = trailer;
        self.kind = kind;
        self.count += 1;
        self.has_begun = true;
        Ok(())
    }

    #[inline]
    fn check_order(&self, trailer: Trailer) -> Result<(), EntryError> {
        let key = &*self.next_key;
        // Keys ascend, so only the first key of a block can be below the lower bound.
        let is_first = self.count == 0;
        if is_first && self.index.floor().is_some_and(|it| key < it)
            || self.index.ceiling().is_some_and(|it| key > it)
        {
            return Err(EntryError::Invalid(
                Code::IndexDisagrees,
                "a key is outside the range that the index records for this block",
            ));
        }
        if let Some((first, last)) = &self.table.keys
            && ((is_first && *key < **first) || *key > **last)
        {
            return Err(EntryError::Invalid(
                Code::TableDisagrees,
                "a key is outside the range that the manifest records",
            ));
        }
        if self.has_begun && key::compare((&self.key, self.trailer), (key, trailer)).is_gt() {
            return Err(EntryError::Invalid(Code::KeysDescend, "keys are out of order"));
        }
        Ok(())
    }

    /// Locates the current entry's value, and returns whether it is readable.
    #[inline]
    fn find_value(&mut self, notes: &mut ForeignNotes) -> Result<bool> {
        let value = self.entries.value();
        let is_columnar = self.head.format.is_columnar();
        let place = match (&mut self.values, value.split_first()) {
            _ if self.kind == ForeignKind::Deletion => Some(ValuePlace::InEntry(0..0)),
            (Some(values), first) if self.trailer.0 as u8 == 1 || is_columnar => match first {
                Some((..0x40, _)) => Some(ValuePlace::InEntry(1..value.len())),
                Some((0x40..0x80, _)) if is_columnar && self.kind == ForeignKind::Value => {
                    self.kind = ForeignKind::Blob;
                    Some(ValuePlace::InEntry(0..value.len()))
                }
                Some((0x80..0xc0, handle)) => {
                    values.find(&self.table, handle, notes)?.map(ValuePlace::InValueBlock)
                }
                _ => None,
            },
            _ => Some(ValuePlace::InEntry(0..value.len())),
        };

        let Some(place) = place else {
            let found = self.index.finding(&self.table, Code::BlockCorrupt, "values are lost");
            if notes.findings.last() != Some(&found) {
                notes.findings.push(found);
            }
            return Ok(false);
        };
        self.value = place;
        Ok(true)
    }
}

/// The user key, trailer and kind of a key in a data block.
#[inline]
pub(super) fn version_of(
    key: &[u8],
    format: ForeignFormat,
) -> Result<(&[u8], Trailer, ForeignKind), ForeignDecodeError> {
    let (user, mut trailer) = split_key(key).ok_or(ForeignDecodeError::Malformed)?;
    if format.has_value_prefix() {
        trailer.0 &= !HIDDEN;
    }
    let byte = trailer.0 as u8;
    match format.dialect.kind(byte) {
        Ok(kind) => Ok((user, trailer, kind)),
        // The block has passed its checksum, so its writer knows this kind.
        Err(ForeignDecodeError::Malformed) if format.checksum.kind != ChecksumKind::None => {
            Err(ForeignDecodeError::Unknown(format!("an entry of type {byte}")))
        }
        Err(error) => Err(error),
    }
}

/// The blocks in which Pebble keeps older values.
#[derive(Debug)]
struct ValueBlocks {
    handles: Vec<ForeignHandle>,
    blocks: ForeignBlocks,
    /// The number of the last block read, and whether it was readable.
    current: Option<(u64, bool)>,
    /// The content of the last block read.
    content: Vec<u8>,
}

impl ValueBlocks {
    /// Reads the index of the value blocks. Returns `None` if the SSTable's format has no value
    /// prefixes.
    fn open(
        table: &ForeignTable,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<Option<ValueBlocks>> {
        if !head.format.has_value_prefix() {
            return Ok(None);
        }

        let mut blocks = ForeignBlocks::new(head.format);
        let mut handles = Vec::new();
        if let Some(handle) = head.meta.handle(VALUE_INDEX) {
            // Each row has three fields: block number, offset and size. The byte widths of these
            // fields are stored after the value index's handle in the meta index.
            let decode = |rows: Vec<u8>| {
                let widths = head.meta.0.get(VALUE_INDEX)?.last_chunk::<3>()?;
                if !widths.iter().all(|width| (1..=8).contains(width)) {
                    return None;
                }
                let [number_width, offset_width, size_width] = widths.map(usize::from);
                let little_endian =
                    |bytes: &[u8]| bytes.iter().rfold(0, |sum, it| sum << 8 | u64::from(*it));
                let handle = |row: &[u8]| {
                    let (offset, size) = row[number_width..].split_at(offset_width);
                    ForeignHandle { offset: little_endian(offset), size: little_endian(size) }
                };
                let row_size = number_width + offset_width + size_width;
                Some(rows.chunks_exact(row_size).map(handle).collect())
            };
            handles = blocks
                .read_decoded(table, handle, Code::IndexCorrupt, "value index", decode, notes)?
                .unwrap_or_default();
        }
        Ok(Some(ValueBlocks { handles, blocks, current: None, content: Vec::new() }))
    }

    /// Reads the block that contains a value, and returns the value's range in that block.
    fn find(
        &mut self,
        table: &ForeignTable,
        handle: &[u8],
        notes: &mut ForeignNotes,
    ) -> Result<Option<Range<usize>>> {
        let mut reader = ByteReader::new(handle);
        let Some(size) = reader.varint() else { return Ok(None) };
        let Some(number) = reader.varint() else { return Ok(None) };
        let Some(offset) = reader.varint() else { return Ok(None) };
        let Some(&block) = usize::try_from(number).ok().and_then(|it| self.handles.get(it)) else {
            return Ok(None);
        };

        if self.current.is_none_or(|(current, _)| current != number) {
            let name = format!("value block {number}");
            let report = table.block_reporter(Code::BlockCorrupt, &name, block);
            let is_read = self.blocks.read(table, block, &mut self.content, &report, notes)?;
            self.current = Some((number, is_read));
        }
        if self.current != Some((number, true)) {
            return Ok(None);
        }

        let end = offset.checked_add(size).filter(|end| *end <= self.content.len() as u64);
        Ok(end.map(|end| offset as usize..end as usize))
    }
}
