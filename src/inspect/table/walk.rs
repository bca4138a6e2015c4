//! Iterates over an SSTable's entries in order, skipping corrupt blocks. The tools that merge SSTables by key use it.
//!
//! The Bloom filter is not used. A block is used only if it is intact, sorted, and consistent with
//! the index. Any other block yields a finding with the keys that it may hold. If all problems of
//! the SSTable were already reported (`StoreTable::surveyed`), the index check is skipped, and a
//! block's keys only have to follow the previous block's keys. Without a usable index or footer,
//! the blocks are found by their trailers.

use std::sync::Arc;

use crate::error::{Error, Result};
use crate::format::TABLE_VERSION;
use crate::format::block::{Block, BlockKind, TRAILER_SIZE};
use crate::format::bloom_filter::Filter;
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::{FOOTER_SIZE, Footer, Handle, Properties, TableMeta};
use crate::inspect::bytes::{ByteSums, ByteUse};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreTable;
use crate::inspect::table::data::{DataBlock, DataReader};
use crate::inspect::table::search::{self, FoundBlocks};
use crate::inspect::table::{footer, parts};
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

impl StoreTable {
    /// Returns the SSTable's footer or, if that is unrecoverable, a footer built from the
    /// manifest's metadata.
    fn footer(&self, findings: &mut Vec<Finding>) -> Result<Option<Footer>> {
        if self.surveyed.is_some() {
            return Ok(self.surveyed);
        }
        findings.extend(self.check_size()?);
        let report = match footer::read(&*self.file) {
            Err(Error::NotOurs { detail, .. }) => {
                findings.push(self.finding(Code::FooterCorrupt, detail));
                return self.footer_from_manifest();
            }
            report => report?,
        };
        findings.extend(report.corruption.map(|found| self.with_level_and_keys(found)));
        match report.footer {
            Some(footer) => {
                findings.extend(self.check_id(&footer));
                Ok(Some(footer))
            }
            None => self.footer_from_manifest(),
        }
    }

    /// Builds a footer from the manifest's metadata, if that metadata is valid and matches the
    /// file's size.
    pub(in crate::inspect) fn footer_from_manifest(&self) -> Result<Option<Footer>> {
        let size = self.file.size()?;
        let meta = self.meta.as_ref().filter(|meta| meta.size == size && meta.check().is_ok());
        Ok(meta.map(|meta| Footer {
            id: meta.id,
            filter: meta.filter,
            properties: meta.properties,
            index: meta.index,
            version: if meta.root().is_some() { TABLE_VERSION } else { 1 },
        }))
    }

    /// Finds the SSTable's data blocks without an index.
    fn found_blocks(&self, footer: Option<&Footer>) -> Result<Option<FoundBlocks>> {
        let (id, end) = match (footer, &self.meta) {
            (Some(footer), _) => (Some(footer.id), footer.filter.offset),
            (None, Some(meta)) => (Some(meta.id), self.file.size()?),
            (None, None) => match footer::read(&*self.file) {
                Err(Error::NotOurs { .. }) => (None, 0),
                Ok(report) if report.is_id_guessed => (None, 0),
                report => (report?.id, self.file.size()?),
            },
        };
        let Some(id) = id else { return Ok(None) };

        let found = search::data_blocks(&*self.file, id, end)?;
        let data_end = footer.map(|footer| footer.filter.offset);
        Ok(found.map(|found| {
            let truncated_at =
                found.truncated_at.filter(|truncated_at| Some(*truncated_at) != data_end);
            FoundBlocks { truncated_at, ..found }
        }))
    }

    /// Decodes one part; adds a finding if something is wrong with it.
    fn part<T>(
        &self,
        id: FileId,
        kind: BlockKind,
        handle: Handle,
        decode: impl Fn(&[u8]) -> Result<T, String>,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<T>> {
        let part = parts::open(&*self.file, id, kind, handle, decode)?;
        findings.extend(part.finding.map(|finding| self.with_level_and_keys(finding)));
        Ok(part.value)
    }

    /// Returns the SSTable's properties, if they are readable.
    pub fn properties(&self, findings: &mut Vec<Finding>) -> Result<Option<Properties>> {
        let Some(footer) = self.footer(&mut Vec::new())? else { return Ok(None) };
        self.part(footer.id, BlockKind::Properties, footer.properties, Properties::decode, findings)
    }

    /// Returns up to `count` separators of the index, each with the size of the data blocks since the
    /// previous one. The result is empty if the index is unreadable.
    #[cfg(feature = "cli")]
    pub(crate) fn sample_index(&self, count: u64) -> Vec<(Vec<u8>, u64)> {
        let Ok(Some(TableWalk { index, .. })) = TableWalk::open(self.clone(), &mut Vec::new())
        else {
            return Vec::new();
        };
        let end_of = |position| index.handle(position).end().unwrap_or(0);
        let step = end_of(index.count() - 1) / count.max(1);
        let mut samples = Vec::new();
        let mut sampled = 0;
        for position in 0..index.count() {
            let bytes = end_of(position).saturating_sub(sampled);
            if bytes >= step || position + 1 == index.count() {
                samples.push((index.block().user_key(position), bytes));
                sampled = end_of(position);
            }
        }
        samples
    }

    /// Returns the SSTable's Bloom filter, if it is readable.
    pub fn filter(&self, findings: &mut Vec<Finding>) -> Result<Option<Filter>> {
        let Some(footer) = self.footer(&mut Vec::new())? else { return Ok(None) };
        self.part(footer.id, BlockKind::Filter, footer.filter, Filter::decode, findings)
    }
}

/// An iterator over an SSTable. It has no current entry before the first move and after the last
/// entry.
#[derive(Debug)]
pub(in crate::inspect) struct TableWalk {
    pub(in crate::inspect) table: StoreTable,
    /// The id mixed into the SSTable's checksums.
    pub(in crate::inspect) id: FileId,
    /// The offset at which the data blocks are truncated, if they are.
    pub(in crate::inspect) truncated_at: Option<u64>,
    index: Index,
    data: DataReader<Arc<dyn File>>,
    /// The current block.
    block: Option<Block>,
    /// The ordinal of the next block to read.
    next: usize,
    entry: usize,
    user: Vec<u8>,
    /// The last key of the last valid block.
    last: Option<InternalKey>,
    share: BlockShare,
    /// The number of bytes that hold no key versions, for each category of disk usage.
    pub(in crate::inspect) overhead: ByteSums,
    /// The progress through the file: the number of bytes read or skipped.
    pub(in crate::inspect) read: u64,
}

impl TableWalk {
    /// Opens an SSTable. If no data block can be found, returns `None` and reports the problem in
    /// `findings`.
    pub(in crate::inspect) fn open(
        table: StoreTable,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<TableWalk>> {
        let footer = table.footer(findings)?;
        let listed = match &footer {
            Some(footer) => {
                let data_end = footer.filter.offset;
                let new_index = |content: &[u8]| Index::new(content.to_vec(), data_end);
                table.part(footer.id, BlockKind::Index, footer.index, new_index, findings)?
            }
            None => None,
        };
        if table.surveyed.is_none()
            && let Some(index) = &listed
            && let Some(footer) = &footer
            && let Some(meta) = &table.meta
            && let Err(reason) = index.check_last(&meta.largest)
        {
            let what = format!("index block: {reason}, the largest key recorded in the manifest");
            findings.push(table.finding(Code::TableDisagrees, what).at_block(footer.index));
        }

        let FoundBlocks { id, index, truncated_at } = match (listed, &footer) {
            (Some(index), Some(footer)) => FoundBlocks { id: footer.id, index, truncated_at: None },
            _ => match table.found_blocks(footer.as_ref())? {
                Some(found) => found,
                None => return Ok(None),
            },
        };

        let data_end = index.handle(index.count() - 1).end().unwrap_or(0);
        let mut overhead = ByteSums::default();
        let rest = match &footer {
            Some(footer) => {
                let root = footer.root(table.file.size()?).map_or(0, |root| root.size);
                overhead.add(ByteUse::Index, u64::from(footer.index.size) + u64::from(root), 0);
                overhead.add(ByteUse::Filter, u64::from(footer.filter.size), 0);
                overhead.add(ByteUse::Properties, u64::from(footer.properties.size), 0);
                overhead.add(ByteUse::Trailers, FOOTER_SIZE as u64, 0);
                footer.filter.offset
            }
            None => table.file.size()?,
        };
        overhead.add(ByteUse::Corrupt, rest.saturating_sub(data_end), 0);

        let read = overhead.total();
        let data = DataReader::new(Arc::clone(&table.file), id, data_end);
        Ok(Some(TableWalk {
            table,
            id,
            truncated_at,
            index,
            data,
            block: None,
            next: 0,
            entry: 0,
            user: Vec::new(),
            last: None,
            share: BlockShare::default(),
            overhead,
            read,
        }))
    }

    /// Moves to the first entry whose user key is not less than the given one.
    pub(in crate::inspect) fn seek(
        &mut self,
        user: &[u8],
        findings: &mut Vec<Finding>,
    ) -> Result<bool> {
        self.block = None;
        self.next = self.index.find(user, Trailer::FIRST);
        let mut more = self.advance(findings)?;
        while more && self.key() < user {
            more = self.advance(findings)?;
        }
        Ok(more)
    }

    /// Like [`TableWalk::seek`], but only moves forward from the current entry, and reads no block twice.
    pub(in crate::inspect) fn skip_to(
        &mut self,
        user: &[u8],
        findings: &mut Vec<Finding>,
    ) -> Result<bool> {
        if self.key() < user && self.index.find(user, Trailer::FIRST) >= self.next {
            return self.seek(user, findings);
        }
        let mut more = true;
        while more && self.key() < user {
            more = self.advance(findings)?;
        }
        Ok(more)
    }

    pub(in crate::inspect) fn advance(&mut self, findings: &mut Vec<Finding>) -> Result<bool> {
        self.entry += 1;
        while self.block.as_ref().is_none_or(|block| self.entry >= block.count()) {
            if let Some(block) = self.block.take() {
                self.data.recycle(block);
            }
            if self.next == self.index.count() {
                return Ok(false);
            }
            self.load_next_block(findings)?;
        }
        if let Some(block) = &self.block {
            block.user_key_into(self.entry, &mut self.user);
            self.share.step(block, self.entry);
        }
        Ok(true)
    }

    /// Reads the next block. A corrupt block is reported and skipped.
    fn load_next_block(&mut self, findings: &mut Vec<Finding>) -> Result<()> {
        let position = self.next;
        self.next += 1;
        let handle = self.index.handle(position);
        self.read += u64::from(handle.size);
        let place = self.table.surveyed.is_none().then_some((&self.index, position));
        let DataBlock { block, findings: mut problems, .. } =
            self.data.read(handle, place, self.last.as_ref())?;

        let meta = self.table.meta.as_ref();
        if matches!(place, Some((_, 0)))
            && let Some(TableMeta { smallest, .. }) = meta
            && let Some(block) = &block
            && block.key(0) != *smallest
        {
            let what = format!(
                "data block: its first key is not {smallest}, the smallest key recorded in the manifest"
            );
            problems.push(self.table.finding(Code::TableDisagrees, what).at_block(handle));
        }

        match (problems.into_iter().next(), block) {
            (None, Some(block)) => {
                let stored = u64::from(handle.size).saturating_sub(TRAILER_SIZE as u64);
                self.overhead.add(ByteUse::Trailers, u64::from(handle.size) - stored, 0);
                self.share = BlockShare::of(&block, stored);
                self.entry = 0;
                self.last = Some(block.key(block.count() - 1));
                self.block = Some(block);
            }
            (found, _) => {
                self.overhead.add(ByteUse::Corrupt, u64::from(handle.size), 0);
                let smallest = meta.map_or(&[][..], |meta| &meta.smallest.user);
                if let Some(found) = found {
                    let found = self.table.with_level_and_keys(found);
                    findings.push(parts::with_keys(found, &self.index, position, Some(smallest)));
                }
            }
        }
        Ok(())
    }

    pub(in crate::inspect) fn key(&self) -> &[u8] {
        &self.user
    }

    pub(in crate::inspect) fn trailer(&self) -> Trailer {
        self.block.as_ref().map_or(Trailer::LAST, |block| block.trailer(self.entry))
    }

    pub(in crate::inspect) fn value(&self) -> &[u8] {
        self.block.as_ref().map_or(&[], |block| block.value(self.entry))
    }

    /// Returns the current block's ordinal, the block's location, and the current entry's ordinal
    /// in the block.
    pub(in crate::inspect) fn place(&self) -> (u64, Handle, u64) {
        let position = self.next.saturating_sub(1);
        (position as u64, self.index.handle(position), self.entry as u64)
    }

    pub(in crate::inspect) fn entry_bytes(&self) -> u64 {
        self.share.bytes
    }
}

/// Divides the stored size of a block among its entries, in proportion to their uncompressed size:
/// key, value, and eight bytes for sequence number and kind. Remainders go to later entries, so
/// that the shares add up to the block.
#[derive(Clone, Copy, Debug, Default)]
struct BlockShare {
    stored: u64,
    total: u64,
    /// The total uncompressed size of the entries visited so far.
    upto: u64,
    bytes: u64,
}

impl BlockShare {
    fn of(block: &Block, stored: u64) -> BlockShare {
        let total = (0..block.count()).map(|entry| weight(block, entry)).sum();
        BlockShare { stored, total, upto: 0, bytes: 0 }
    }

    fn step(&mut self, block: &Block, entry: usize) {
        let before = self.part();
        self.upto += weight(block, entry);
        self.bytes = self.part() - before;
    }

    fn part(&self) -> u64 {
        let part = u128::from(self.stored) * u128::from(self.upto) / u128::from(self.total.max(1));
        // At most `stored`, since `upto` is at most `total`.
        part as u64
    }
}

fn weight(block: &Block, entry: usize) -> u64 {
    (block.prefix().len() + block.suffix(entry).len() + block.value(entry).len() + 8) as u64
}
