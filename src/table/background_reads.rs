//! The reads with which the compaction worker finds garbage. They add no data block to the block
//! cache, and count neither as cache misses nor as Bloom filter checks. They do not read a large
//! value whose key is in the index.

use std::sync::Arc;

use super::cache::Cached;
use super::leaf::Leaf;
use super::observer::NoObserver;
use super::reader::{LeafRef, Table};
use crate::error::Result;
use crate::format::block::Block;
use crate::format::bloom_filter;
use crate::format::key::Trailer;
use crate::format::table::{Handle, expiry};
use crate::types::ValueKind;

/// The bytes that an entry takes in a block besides its key and value, approximately.
pub(crate) const ENTRY_OVERHEAD: usize = 8;

/// Finds the versions of keys in one SSTable. The keys must be looked up in ascending order, so
/// that each block is read only once.
#[derive(Debug)]
pub(crate) struct VersionLookup {
    table: Arc<Table>,
    /// The index leaf that was read last.
    leaf: Option<Arc<Cached<Leaf>>>,
    /// The data block that was read last, and its position in the SSTable.
    block: Option<(usize, Block)>,
}

impl VersionLookup {
    pub(crate) fn new(table: Arc<Table>) -> VersionLookup {
        VersionLookup { table, leaf: None, block: None }
    }

    /// Adds the trailers of a key's values and point tombstones to `versions`.
    pub(crate) fn find(&mut self, user_key: &[u8], versions: &mut Vec<Trailer>) -> Result<()> {
        if !self.table.passes_filter(bloom_filter::hash(user_key))? {
            return Ok(());
        }
        let Some((mut leaf, mut position)) = self.find_block(user_key)? else { return Ok(()) };

        let found_before = versions.len();
        loop {
            self.find_in_block(&leaf, position, user_key, versions)?;

            // The versions continue in the next block only if this block's index key is the key.
            let is_last_block = position + 1 == self.table.block_count();
            if is_last_block || leaf.user_key(position) != user_key {
                return Ok(());
            }
            position += 1;
            if !leaf.positions().contains(&position) {
                leaf = self.table.leaf_of(position, /* fill_cache */ false)?.into();
            }
            // With a large block size, that block may still begin with older versions. Callers need
            // those only if the key has no other version.
            let is_other_value = leaf.large_value(position).is_some_and(|key| key.user != user_key);
            if is_other_value && versions.len() > found_before {
                return Ok(());
            }
        }
    }

    /// Returns the first data block that can hold a key, as its index leaf and its position.
    fn find_block(&mut self, user_key: &[u8]) -> Result<Option<(Arc<Cached<Leaf>>, usize)>> {
        if let Some(leaf) = &self.leaf {
            let position = leaf.find(user_key, Trailer::FIRST);
            if leaf.positions().contains(&position) {
                return Ok(Some((Arc::clone(leaf), position)));
            }
        }

        let found = self.table.find(
            user_key,
            Trailer::FIRST,
            /* fill_cache */ false,
            &mut NoObserver,
        )?;
        let Some((leaf, position)) = found else { return Ok(None) };
        let leaf = self.leaf.insert(leaf.into());
        Ok(Some((Arc::clone(leaf), position)))
    }

    fn find_in_block(
        &mut self,
        leaf: &Leaf,
        position: usize,
        user_key: &[u8],
        versions: &mut Vec<Trailer>,
    ) -> Result<()> {
        let block = match self.block.take() {
            Some((last_position, block)) if last_position == position => block,
            _ => match leaf.large_value(position) {
                Some(key) if key.user == user_key => {
                    versions.push(key.trailer);
                    return Ok(());
                }
                _ => self.table.read_data_block(leaf, position)?,
            },
        };

        let first = self.table.find_in(&block, leaf, position, user_key, Trailer::FIRST)?;
        for entry in (first..block.count()).take_while(|entry| block.key_is(*entry, user_key)) {
            let trailer = block.trailer(entry);
            if trailer.kind() != Some(ValueKind::DeleteRange) {
                versions.push(trailer);
            }
        }

        if !block.is_huge() {
            self.block = Some((position, block));
        }
        Ok(())
    }
}

/// An entry of a sample.
pub(crate) struct SampledEntry<'a> {
    pub(crate) key: &'a [u8],
    pub(crate) trailer: Trailer,
    /// This is empty for a large value, which was not read.
    pub(crate) value: &'a [u8],
    pub(crate) expires_ms: Option<u64>,
    /// The bytes of the SSTable that the entry stands for.
    pub(crate) bytes: f64,
    /// The part of `bytes` that the value takes.
    pub(crate) value_bytes: f64,
}

impl Table {
    /// Returns the data block that may hold a key, according to the Bloom filter and the index.
    pub(crate) fn block_of(&self, user_key: &[u8]) -> Result<Option<Handle>> {
        if !self.passes_filter(bloom_filter::hash(user_key))? {
            return Ok(None);
        }
        let found =
            self.find(user_key, Trailer::FIRST, /* fill_cache */ true, &mut NoObserver)?;
        let Some((leaf, position)) = found else { return Ok(None) };
        let may_hold = leaf.large_value(position).is_none_or(|key| key.user == user_key);
        Ok(may_hold.then_some(leaf.handle(position)))
    }

    /// Visits the entries of the data blocks at some ascending `offsets`, each of which stands for
    /// `step` bytes. This assumes that the entries of a block compress equally well.
    pub(crate) fn sample(
        &self,
        mut offsets: &[u64],
        step: u64,
        mut visit: impl FnMut(&SampledEntry<'_>) -> Result<()>,
    ) -> Result<()> {
        while let Some(offset) = offsets.first()
            && let Some(leaf) = self.leaf_at(*offset)?
        {
            for position in leaf.positions() {
                let handle = leaf.handle(position);
                let size = u64::from(handle.size);
                let count = offsets.partition_point(|offset| *offset < handle.offset + size);
                offsets = &offsets[count..];
                if count > 0 {
                    // A block that no sample can miss stands only for itself.
                    let bytes = if size >= 2 * step { size } else { count as u64 * step };
                    self.sample_block(&leaf, position, bytes as f64, &mut visit)?;
                }
            }
        }
        Ok(())
    }

    /// Finds the index leaf of the data block at `offset`, with an interpolation search.
    fn leaf_at(&self, offset: u64) -> Result<Option<LeafRef<'_>>> {
        let mut blocks = 0..self.block_count();
        let mut bytes = 0..self.meta().filter.offset;
        while !blocks.is_empty() && bytes.contains(&offset) {
            let share = (offset - bytes.start) as f64 / (bytes.end - bytes.start) as f64;
            let guess = blocks.start + (share * (blocks.len() - 1) as f64) as usize;
            let leaf = self.leaf_of(guess, /* fill_cache */ false)?;

            let positions = leaf.positions();
            let start = leaf.handle(positions.start).offset;
            let last = leaf.handle(positions.end - 1);
            let end = last.offset + u64::from(last.size);
            if offset < start {
                blocks.end = positions.start;
                bytes.end = start;
            } else if offset >= end {
                blocks.start = positions.end;
                bytes.start = end;
            } else {
                return Ok(Some(leaf));
            }
        }
        Ok(None)
    }

    fn sample_block(
        &self,
        leaf: &Leaf,
        position: usize,
        bytes: f64,
        visit: &mut impl FnMut(&SampledEntry<'_>) -> Result<()>,
    ) -> Result<()> {
        if let Some(key) = leaf.large_value(position) {
            return visit(&SampledEntry {
                key: &key.user,
                trailer: key.trailer,
                value: &[],
                expires_ms: leaf.expires_ms(position),
                bytes,
                value_bytes: bytes,
            });
        }

        let block = self.read_data_block(leaf, position)?;
        let size_of = |entry| ENTRY_OVERHEAD + block.suffix(entry).len() + block.value(entry).len();
        let block_size: usize = (0..block.count()).map(size_of).sum();
        let scale = bytes / block_size as f64;

        let mut key = Vec::new();
        for entry in 0..block.count() {
            block.user_key_into(entry, &mut key);
            let trailer = block.trailer(entry);
            let value = block.value(entry);
            visit(&SampledEntry {
                key: &key,
                trailer,
                value,
                expires_ms: expiry(trailer, value),
                bytes: size_of(entry) as f64 * scale,
                value_bytes: value.len() as f64 * scale,
            })?;
        }
        Ok(())
    }
}
