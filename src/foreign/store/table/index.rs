//! Iterates over the data blocks of an SSTable. Only part of a large index is kept in memory, and
//! the index is read again for the next part.

use std::ops::Range;

use super::ForeignTable;
use super::blocks::ForeignBlocks;
use super::head::{ForeignHead, handles};
use crate::error::Result;
use crate::foreign::format::content::split_key;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::table::ForeignHandle;
use crate::foreign::format::table::entries::ForeignEntries;
use crate::foreign::store::{ForeignNotes, none_if_malformed};
use crate::format::keyspace::{Key, Keyspace};
use crate::inspect::bytes::ByteUse;
use crate::inspect::finding::{Code, Finding};

/// The minimum memory budget for an index, in bytes.
const KEPT_MIN: u64 = 256 << 10;
/// The memory budget for an index is the SSTable's size divided by this number, but at least
/// `KEPT_MIN`. With that budget, the index is read at most about 20 times.
const KEPT_SHARE: u64 = 2048;

/// A cursor over the data blocks that an SSTable's index lists.
#[derive(Debug, Default)]
pub(super) struct ForeignIndex {
    /// Only the blocks that may contain keys within these bounds are visited.
    pub(super) bounds: (Option<Vec<u8>>, Option<Vec<u8>>),
    /// The buffered part of the index. Each entry is a block's handle and the location of its index
    /// key in `keys`. An index key is an upper bound for the keys in its block.
    blocks: Vec<(ForeignHandle, Option<Range<usize>>)>,
    keys: Vec<u8>,
    /// The number of `blocks[0]` among the SSTable's data blocks, from 0.
    first: u64,
    /// The index key of the block before `blocks[0]`: a lower bound for the keys in `blocks`.
    floor: Option<Vec<u8>>,
    next: usize,
    has_begun: bool,
    has_more: bool,
}

impl ForeignIndex {
    /// Moves to the next block, and returns whether there is one.
    pub(super) fn advance(
        &mut self,
        table: &ForeignTable,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<bool> {
        self.begin(table, head, notes)?;
        if self.next == self.blocks.len() && self.has_more {
            let sums = self.fill(table, head, &mut ForeignNotes::default())?;
            if sums.is_none() {
                let what = "it changed while it was read";
                notes.findings.push(table.finding(Code::IndexCorrupt, what));
            }
        }

        let is_there = self.next < self.blocks.len();
        self.next += usize::from(is_there);
        Ok(is_there)
    }

    /// Returns the current block's handle and its number among the data blocks, from 0.
    #[inline]
    pub(super) fn block(&self) -> (ForeignHandle, u64) {
        let (handle, _) = self.blocks[self.next - 1];
        (handle, self.first + self.next as u64 - 1)
    }

    /// Returns the end offset of the last buffered block, as a limit for readahead.
    pub(super) fn end(&self) -> u64 {
        self.blocks.last().map_or(0, |(handle, _)| handle.end())
    }

    /// Returns the index key of the previous block.
    pub(super) fn floor(&self) -> Option<&[u8]> {
        match self.next.checked_sub(2) {
            Some(previous) => self.key(previous),
            None => self.floor.as_deref(),
        }
    }

    /// The index key of the current block.
    #[inline]
    pub(super) fn ceiling(&self) -> Option<&[u8]> {
        self.key(self.next - 1)
    }

    #[inline]
    fn key(&self, block: usize) -> Option<&[u8]> {
        let (_, place) = &self.blocks[block];
        place.clone().map(|place| &self.keys[place])
    }

    /// Returns a finding about the current block, with the range of keys that it may contain.
    pub(super) fn finding(&self, table: &ForeignTable, code: Code, what: &str) -> Finding {
        let (handle, position) = self.block();
        let found = table.block_reporter(code, &format!("data block {position}"), handle)(what);
        let first_of_table = table.keys.as_ref().map(|(first, _)| &**first);
        match (self.floor().or(first_of_table), self.ceiling()) {
            (Some(first), Some(last)) => found.of_keys(first, last),
            _ => found,
        }
    }

    /// Loads the first blocks from the index, and counts all bytes outside the data blocks as
    /// overhead.
    pub(super) fn begin(
        &mut self,
        table: &ForeignTable,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<()> {
        if std::mem::replace(&mut self.has_begun, true) {
            return Ok(());
        }
        notes.overhead.add(ByteUse::Unknown, table.file.file.size()?.saturating_sub(table.size), 0);

        let found = match &head.found {
            Some(found) => found.clone(),
            None => {
                if let Some(sums) = self.fill(table, head, notes)? {
                    sums.count(table, head, notes);
                    return Ok(());
                }
                // The index is corrupt, so find the data blocks by their checksums.
                let end = head.properties.number("rocksdb.data.size").unwrap_or(u64::MAX);
                let searched = table.search(head.clone(), end.min(table.size), notes)?;
                searched.found.unwrap_or_default()
            }
        };

        let data: u64 = found.iter().map(|handle| handle.size).sum();
        notes.overhead.add(ByteUse::Corrupt, table.size - data, 0);
        self.first = 0;
        self.floor = None;
        self.blocks = found.into_iter().map(|handle| (handle, None)).collect();
        Ok(())
    }

    /// Reads the index and buffers the next part of its blocks. Returns `None` if the index is
    /// corrupt.
    fn fill(
        &mut self,
        table: &ForeignTable,
        head: &ForeignHead,
        notes: &mut ForeignNotes,
    ) -> Result<Option<IndexSums>> {
        let done = self.first + self.next as u64;
        let budget = KEPT_MIN.max(table.size / KEPT_SHARE);
        self.blocks.clear();
        self.keys.clear();
        self.first = 0;
        self.next = 0;
        self.has_more = false;

        let stored = KeyConverter::new(table, head);
        let mut is_passed = false;
        let mut key = Vec::new();
        let sums = visit(table, head, notes, &mut |handle, user| {
            if is_passed || self.has_more {
                return;
            }
            stored.make(user, &mut key);
            let (from, to) = &self.bounds;
            if self.blocks.is_empty() && (self.first < done || from.as_ref() > Some(&key)) {
                self.first += 1;
                self.floor.get_or_insert_default().clone_from(&key);
                return;
            }

            self.blocks.push((handle, Some(self.keys.len()..self.keys.len() + key.len())));
            self.keys.extend_from_slice(&key);
            is_passed = to.as_ref().is_some_and(|to| key >= *to);
            let size = self.keys.len() + size_of_val(&self.blocks[..]);
            self.has_more = !is_passed && size as u64 > budget;
        })?;
        let Some(sums) = sums else {
            self.blocks.clear();
            self.has_more = false;
            return Ok(None);
        };

        // Check the last index key against the manifest here. If this is the wrong file, a lookup
        // might read no data block, so no later check would notice.
        if let Some((first, last)) = &table.keys
            && let Some(end) = &sums.last_key
        {
            stored.make(end, &mut key);
            if key < *last && head.ranges().is_none() {
                let what = "it ends before the last key that the manifest records";
                notes.findings.push(table.finding(Code::TableDisagrees, what).of_keys(first, last));
            }
        }
        Ok(Some(sums))
    }
}

/// Converts the user keys of an SSTable to stored keys.
#[derive(Debug)]
pub(super) struct KeyConverter {
    /// The prefix of every key in the keyspace.
    prefix: Vec<u8>,
    lacks_timestamps: bool,
}

impl KeyConverter {
    pub(super) fn new(table: &ForeignTable, head: &ForeignHead) -> KeyConverter {
        let prefix = table.keyspace.key([]).into_stored();
        KeyConverter { prefix, lacks_timestamps: table.needs_timestamp_padding(head) }
    }

    #[inline]
    pub(super) fn make(&self, user: &[u8], key: &mut Vec<u8>) {
        key.clear();
        if self.prefix.is_empty() {
            key.extend_from_slice(&Keyspace::DEFAULT.key_ref(user).stored());
        } else {
            key.extend_from_slice(&self.prefix);
            key.extend_from_slice(user);
        }
        if self.lacks_timestamps {
            key.extend_from_slice(&[0; 8]);
        }
    }
}

/// Totals computed from a whole index.
#[derive(Debug, Default)]
struct IndexSums {
    /// The total size of the data blocks in bytes.
    data: u64,
    /// The size of the index in bytes.
    index: u64,
    /// The end offset of the last data block.
    end: u64,
    /// The index key of the last data block.
    last_key: Option<Vec<u8>>,
}

impl IndexSums {
    fn count(&self, table: &ForeignTable, head: &ForeignHead, notes: &mut ForeignNotes) {
        let filters = match (head.format.dialect, head.index()) {
            (Dialect::LevelDb, Some(index)) => index.offset.saturating_sub(self.end),
            _ => head.properties.number("rocksdb.filter.size").unwrap_or(0),
        };
        let properties = head.properties_block().map_or(0, |it| it.size);
        let mut left = table.size - self.data;
        for (what, size) in [
            (ByteUse::Index, self.index),
            (ByteUse::Filter, filters),
            (ByteUse::Properties, properties),
            (ByteUse::Trailers, u64::MAX),
        ] {
            notes.overhead.add(what, size.min(left), 0);
            left -= size.min(left);
        }
    }
}

/// Visits each data block with the user key of its index entry. Returns `None` unless the index is
/// intact and the blocks are consecutive.
fn visit(
    table: &ForeignTable,
    head: &ForeignHead,
    notes: &mut ForeignNotes,
    visit: &mut dyn FnMut(ForeignHandle, &[u8]),
) -> Result<Option<IndexSums>> {
    let encoding =
        none_if_malformed(&*table.file.file, head.properties.index_encoding())?.unwrap_or_default();
    let Some(index) = head.index() else { return Ok(None) };
    let Some(footer) = head.footer else { return Ok(None) };
    let mut blocks = ForeignBlocks::new(head.format);
    let mut sums = IndexSums::default();

    let mut parts = vec![index];
    if encoding.has_two_levels {
        let decode = |it| handles(it, encoding);
        let Some(all) =
            blocks.read_decoded(table, index, Code::IndexCorrupt, "index", decode, notes)?
        else {
            return Ok(None);
        };
        parts = all;
        sums.index = index.size;
        blocks.readahead_end = index.offset;
    }

    for part in parts {
        let Some(mut entries) = blocks.read_decoded(
            table,
            part,
            Code::IndexCorrupt,
            "index",
            ForeignEntries::of_index,
            notes,
        )?
        else {
            return Ok(None);
        };
        sums.index += part.size;

        // RocksDB may leave room between blocks, to align them.
        let room = if head.format.dialect == Dialect::RocksDb { u64::MAX } else { 0 };
        let mut step = |entries: &mut ForeignEntries| {
            let (key, handle, _) = entries.advance_index(encoding)?;
            let is_user_key =
                encoding.is_user_key || head.has_plain_keys || head.format.is_columnar();
            let key = if is_user_key { key } else { split_key(key)?.0 };
            let gap = handle.offset.checked_sub(sums.end)?;
            if gap > room || handle.end() > footer.meta.offset.min(part.offset) {
                return None;
            }
            sums.end = handle.end();
            sums.data += handle.size;
            key.clone_into(sums.last_key.get_or_insert_default());
            visit(handle, key);
            Some(())
        };

        while !entries.is_done() {
            if step(&mut entries).is_none() {
                let what = "it does not match the SSTable's data blocks";
                notes.findings.push(table.block_reporter(Code::IndexCorrupt, "index", part)(what));
                return Ok(None);
            }
        }
    }
    Ok(Some(sums))
}
