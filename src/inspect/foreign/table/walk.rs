//! An iterator over the entries of a foreign SSTable.

use std::ops::Range;

use super::ForeignTable;
use super::blocks::ForeignBlocks;
use super::head::{DICTIONARY, ForeignHead, VALUE_INDEX, with_global_seqno};
use super::index::{ForeignIndex, KeyConverter};
use crate::error::Result;
use crate::format::coding::ByteReader;
use crate::format::foreign::content::{ForeignDecodeError, split_key};
use crate::format::foreign::dialect::ForeignKind;
use crate::format::foreign::table::entries::ForeignEntries;
use crate::format::foreign::table::unpack::{ForeignCompression, Unpacker};
use crate::format::foreign::table::{ForeignFormat, ForeignHandle, columnar};
use crate::format::key::{self, Trailer};
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::Code;
use crate::inspect::foreign::{ForeignNotes, none_if_malformed};

/// The flag that Pebble sets in an entry's kind byte if a newer version shadows the entry.
const HIDDEN: u64 = 64;

/// The trailer that is assumed for a plain key: a put with sequence number 0.
const PLAIN_TRAILER: Trailer = Trailer(1);

/// An iterator over the entries of an SSTable, excluding range deletions.
#[derive(Debug)]
pub(in crate::inspect::foreign) struct ForeignWalk {
    pub(in crate::inspect::foreign) table: ForeignTable,
    pub(in crate::inspect::foreign) head: ForeignHead,
    /// The current key, in the SSTable's keyspace.
    pub(in crate::inspect::foreign) key: Vec<u8>,
    /// The current trailer, with the global sequence number of an ingested SSTable applied. Its
    /// kind byte is engine-specific, so use `kind` instead.
    pub(in crate::inspect::foreign) trailer: Trailer,
    pub(in crate::inspect::foreign) kind: ForeignKind,
    /// The current entry's share of its block's bytes.
    pub(in crate::inspect::foreign) bytes: u64,
    /// The compression and uncompressed size of the current block, or `None` if the block is
    /// unreadable.
    pub(in crate::inspect::foreign) packing: Option<(ForeignCompression, usize)>,
    /// If set, an entry that is out of bytewise order is reported, and is skipped with the rest of
    /// its block.
    pub(in crate::inspect::foreign) is_ordered: bool,
    index: ForeignIndex,
    blocks: ForeignBlocks,
    entries: ForeignEntries,
    values: Option<ValueBlocks>,
    /// The location of the current value: whether it is in a value block rather than in the entry,
    /// and its byte range there.
    value: (bool, Range<usize>),
    keys: KeyConverter,
    next_key: Vec<u8>,
    global_seqno: u64,
    /// The number of entries read from this block.
    count: u64,
    /// The number of this block's bytes that are not yet attributed to an entry.
    uncounted: u64,
    has_begun: bool,
}

/// The reason why an entry is not returned.
enum EntryError {
    /// The entry is invalid. The rest of its block is skipped too.
    Invalid(Code, &'static str),
    Unsupported(ForeignDecodeError),
}

impl ForeignWalk {
    /// Opens an iterator that is positioned before the first entry.
    pub(in crate::inspect::foreign) fn open(
        table: ForeignTable,
        is_ordered: bool,
        notes: &mut ForeignNotes,
    ) -> Result<ForeignWalk> {
        let head = table.head(notes)?;
        let mut blocks = ForeignBlocks::new(head.format);
        if let Some(handle) = head.meta.handle(DICTIONARY) {
            let part = (Code::BlockDamaged, "dictionary");
            let dictionary = blocks.read_decoded((&table, handle), part, Some, notes)?;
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
            value: (false, 0..0),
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
    pub(in crate::inspect::foreign) fn set_bounds(
        &mut self,
        from: Option<&Vec<u8>>,
        to: Option<&Vec<u8>>,
    ) {
        self.index.bounds = (from.cloned(), to.cloned());
    }

    /// Reads the index now instead of at the first advance.
    pub(in crate::inspect::foreign) fn read_index(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        self.index.begin(&self.table, &self.head, notes)
    }

    /// Returns the current block's handle and its number among the data blocks, from 0.
    pub(in crate::inspect::foreign) fn block(&self) -> (ForeignHandle, u64) {
        self.index.block()
    }

    /// Returns the current block's handle, its number among the data blocks, and the index of the
    /// current entry in that block.
    #[inline]
    pub(in crate::inspect::foreign) fn location(&self) -> (ForeignHandle, u64, u64) {
        let (handle, position) = self.index.block();
        (handle, position, self.count - 1)
    }

    /// Returns the current value, from the entry or from a value block. It is empty for a deletion.
    #[inline]
    pub(in crate::inspect::foreign) fn value(&self) -> &[u8] {
        match (&self.value, &self.values) {
            ((true, place), Some(values)) => &values.content[place.clone()],
            ((_, place), _) => &self.entries.value()[place.clone()],
        }
    }

    /// Moves to the next entry, and returns whether there is one.
    #[inline]
    pub(in crate::inspect::foreign) fn advance(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        while !self.next_entry(notes)? {
            if !self.next_block(notes)? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Moves to the start of the next block, which may be unreadable, and returns whether there is
    /// a next block.
    pub(in crate::inspect::foreign) fn next_block(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        notes.overhead.add(ByteUse::Damaged, std::mem::take(&mut self.uncounted), 0);
        let mut content = std::mem::take(&mut self.entries).into_bytes();
        if !self.index.advance(&self.table, &self.head, notes)? {
            return Ok(false);
        }
        let (handle, _) = self.index.block();
        (self.count, self.uncounted, self.packing) = (0, handle.size, None);
        self.blocks.readahead_end = self.index.end();
        let report = |what: &str| self.index.finding(&self.table, Code::BlockDamaged, what);
        if self.blocks.read((&self.table, handle), &mut content, &report, notes)? {
            let packing = (self.blocks.compression, content.len());
            let rows = if self.head.format.is_columnar() {
                columnar::data_rows(&content)
            } else {
                Some(content)
            };
            match rows.and_then(ForeignEntries::new) {
                Some(entries) => (self.entries, self.packing) = (entries, Some(packing)),
                None => notes.findings.push(report("its content is invalid")),
            }
        }
        Ok(true)
    }

    /// Moves to the next entry of this block, and returns whether there is one.
    pub(in crate::inspect::foreign) fn next_entry(
        &mut self,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        while !self.entries.is_done() {
            match self.step() {
                Ok(()) if self.find_value(notes)? => {
                    let size = self.index.block().0.size;
                    let uncounted = size - self.entries.share_of(size);
                    (self.bytes, self.uncounted) = (self.uncounted - uncounted, uncounted);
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
        let version = self.entries.advance().map(|(key, _)| match self.head.has_plain_keys {
            true => Ok((key, PLAIN_TRAILER, ForeignKind::Value)),
            false => version_of(key, self.head.format),
        });
        let (user, trailer, kind) = match version {
            Some(Ok((_, _, ForeignKind::RangeDeletion)) | Err(ForeignDecodeError::Malformed))
            | None => {
                return Err(invalid);
            }
            Some(version) => version.map_err(EntryError::Unsupported)?,
        };
        let trailer = with_global_seqno(trailer, self.global_seqno);
        self.keys.make(user, &mut self.next_key);
        if self.is_ordered {
            self.check_order(trailer)?;
        }
        std::mem::swap(&mut self.key, &mut self.next_key);
        (self.trailer, self.kind) = (trailer, kind);
        (self.count, self.has_begun) = (self.count + 1, true);
        Ok(())
    }

    #[inline]
    fn check_order(&self, trailer: Trailer) -> Result<(), EntryError> {
        // Keys ascend, so only the first key of a block can be below the lower bound.
        let (key, is_first) = (&*self.next_key, self.count == 0);
        if is_first && self.index.floor().is_some_and(|it| key < it)
            || self.index.ceiling().is_some_and(|it| key > it)
        {
            return Err(EntryError::Invalid(
                Code::IndexDisagrees,
                "a key is outside the range that the index records for this block",
            ));
        }
        if self.table.keys.as_ref().is_some_and(|it| is_first && *key < *it.0 || *key > *it.1) {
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
        let (value, is_columnar) = (self.entries.value(), self.head.format.is_columnar());
        let place = match (&mut self.values, value.split_first()) {
            _ if self.kind == ForeignKind::Deletion => Some((false, 0..0)),
            (Some(values), first) if self.trailer.0 as u8 == 1 || is_columnar => match first {
                Some((..0x40, _)) => Some((false, 1..value.len())),
                Some((0x40..0x80, _)) if is_columnar && self.kind == ForeignKind::Value => {
                    self.kind = ForeignKind::Blob;
                    Some((false, 0..value.len()))
                }
                Some((0x80..0xc0, handle)) => {
                    values.find(&self.table, handle, notes)?.map(|place| (true, place))
                }
                _ => None,
            },
            _ => Some((false, 0..value.len())),
        };
        let Some(place) = place else {
            let found = self.index.finding(&self.table, Code::BlockDamaged, "values are lost");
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
    Ok((user, trailer, format.dialect.kind(trailer.0 as u8)?))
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
        let (mut blocks, mut handles) = (ForeignBlocks::new(head.format), Vec::new());
        if let Some(handle) = head.meta.handle(VALUE_INDEX) {
            // Each row has three fields: block number, offset and size. The byte widths of these
            // fields are stored after the value index's handle in the meta index.
            let decode = |rows: Vec<u8>| {
                let widths = head.meta.0.get(VALUE_INDEX)?.last_chunk::<3>();
                let [a, b, c] =
                    widths.filter(|it| it.iter().all(|it| (1..=8).contains(it)))?.map(usize::from);
                let number = |it: &[u8]| it.iter().rfold(0, |sum, it| sum << 8 | u64::from(*it));
                let handle = |row: &[u8]| ForeignHandle {
                    offset: number(&row[a..a + b]),
                    size: number(&row[a + b..]),
                };
                Some(rows.chunks_exact(a + b + c).map(handle).collect())
            };
            let part = (Code::IndexDamaged, "value index");
            handles =
                blocks.read_decoded((table, handle), part, decode, notes)?.unwrap_or_default();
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
        let [Some(size), Some(number), Some(offset)] = [(); 3].map(|()| reader.varint()) else {
            return Ok(None);
        };
        let Some(&block) = usize::try_from(number).ok().and_then(|it| self.handles.get(it)) else {
            return Ok(None);
        };
        if self.current.is_none_or(|it| it.0 != number) {
            let name = format!("value block {number}");
            let report = table.block_reporter(Code::BlockDamaged, &name, block);
            let is_read = self.blocks.read((table, block), &mut self.content, &report, notes)?;
            self.current = Some((number, is_read));
        }
        let end = offset.checked_add(size).filter(|end| *end <= self.content.len() as u64);
        Ok(end
            .filter(|_| self.current == Some((number, true)))
            .map(|end| offset as usize..end as usize))
    }
}
