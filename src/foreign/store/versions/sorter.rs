//! An external merge sort for key versions.
//!
//! The sorter collects versions until its budget is used up. It then sorts them, and writes them to a
//! temporary file as a run of blocks. The last run stays in memory, so a small input needs no file.
//! A cursor merges the runs. It loads a block only when the block's first version is due, and so
//! holds at most one block of each run.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use strum::VariantArray as _;

use super::{VERSION_SIZE, VersionAge, VersionContent, VersionMeta, VersionOrder};
use crate::KeyInterval;
use crate::error::Result;
use crate::foreign::format::dialect::ForeignKind;
use crate::format::coding::{ByteReader, put_sized, put_varint};
use crate::inspect::versions::DeadReason;
use crate::sys::scratch::ScratchFile;
use crate::types::SeqNo;

/// A block has about this many bytes. A larger version has a block to itself.
const BLOCK_SIZE: usize = 32 << 10;

/// Collects versions in any order.
pub(super) struct VersionSorter {
    budget: u64,
    unsorted: Vec<(VersionOrder, VersionContent)>,
    unsorted_size: u64,
    sorted: SortedVersions,
}

/// The result of a sort.
#[derive(Debug, Default)]
pub(super) struct SortedVersions {
    /// The blocks of all runs, in the order of their first versions.
    blocks: Vec<SortedBlock>,
    file: ScratchFile,
}

#[derive(Debug)]
struct SortedBlock {
    first: VersionOrder,
    last_key: Vec<u8>,
    /// The encoded versions, unless they were moved to the file.
    bytes: Vec<u8>,
    /// The offset and the size of the block in the file.
    in_file: Option<(u64, usize)>,
}

impl VersionSorter {
    pub(super) fn new(budget: u64) -> VersionSorter {
        let sorted = SortedVersions::default();
        VersionSorter { budget, unsorted: Vec::new(), unsorted_size: 0, sorted }
    }

    pub(super) fn add(
        &mut self,
        order: VersionOrder,
        meta: VersionMeta,
        value: &[u8],
    ) -> Result<()> {
        // A browser has no temporary files, so all runs stay in its memory.
        if self.unsorted_size > self.budget {
            for mut block in self.sort_run() {
                if cfg!(not(target_family = "wasm")) {
                    let bytes = std::mem::take(&mut block.bytes);
                    block.in_file = Some((self.sorted.file.append(&bytes)?, bytes.len()));
                }
                self.sorted.blocks.push(block);
            }
        }

        let (key, _) = &order;
        self.unsorted_size += (key.len() + value.len()) as u64 + VERSION_SIZE;
        self.unsorted.push((order, (meta, value.to_vec())));
        Ok(())
    }

    pub(super) fn finish(mut self) -> SortedVersions {
        let last_run = self.sort_run();
        self.sorted.blocks.extend(last_run);
        self.sorted.blocks.sort_by(|a, b| a.first.cmp(&b.first));
        self.sorted
    }

    /// Sorts the collected versions into blocks.
    fn sort_run(&mut self) -> Vec<SortedBlock> {
        self.unsorted.sort_unstable_by(|(a, _), (b, _)| a.cmp(b));
        self.unsorted_size = 0;

        let mut blocks = Vec::<SortedBlock>::new();
        let mut encoded = Vec::new();
        for ((key, age), (meta, value)) in self.unsorted.drain(..) {
            encoded.clear();
            encode(&mut encoded, &key, age.0, meta, &value);
            match blocks.last_mut() {
                Some(block) if block.bytes.len() + encoded.len() <= BLOCK_SIZE => {
                    block.bytes.extend_from_slice(&encoded);
                    block.last_key = key;
                }
                _ => blocks.push(SortedBlock {
                    first: (key.clone(), age),
                    last_key: key,
                    bytes: std::mem::take(&mut encoded),
                    in_file: None,
                }),
            }
        }
        blocks
    }
}

/// Iterates over the sorted versions in a range of keys.
#[derive(Debug, Default)]
pub(super) struct SortedCursor {
    sorted: Arc<SortedVersions>,
    range: KeyInterval,
    /// The indexes of the blocks that overlap the range and are not loaded yet.
    unloaded: VecDeque<usize>,
    loaded: BTreeMap<VersionOrder, VersionContent>,
}

impl SortedCursor {
    pub(super) fn new(sorted: Arc<SortedVersions>, range: KeyInterval) -> Result<SortedCursor> {
        let mut unloaded = VecDeque::new();
        for (index, SortedBlock { first: (first_key, _), last_key, .. }) in
            sorted.blocks.iter().enumerate()
        {
            if range.overlaps(first_key, last_key) {
                unloaded.push_back(index);
            }
        }
        let mut cursor = SortedCursor { sorted, range, unloaded, loaded: BTreeMap::new() };
        cursor.load_due_blocks()?;
        Ok(cursor)
    }

    pub(super) fn first(&self) -> Option<(&VersionOrder, &VersionContent)> {
        self.loaded.first_key_value()
    }

    pub(super) fn advance(&mut self) -> Result<()> {
        self.loaded.pop_first();
        self.load_due_blocks()
    }

    fn load_due_blocks(&mut self) -> Result<()> {
        while let Some(index) = self.unloaded.front() {
            let block = &self.sorted.blocks[*index];
            if self.first().is_some_and(|(order, _)| *order < block.first) {
                break;
            }

            let bytes = match block.in_file {
                Some((offset, size)) => &self.sorted.file.read(offset, size)?,
                None => &block.bytes,
            };
            let mut reader = ByteReader::new(bytes);
            while !reader.is_empty() {
                let ((key, age), content) = decode(&mut reader).ok_or_else(ScratchFile::changed)?;
                if self.range.contains(&key) {
                    self.loaded.insert((key, age), content);
                }
            }
            self.unloaded.pop_front();
        }
        Ok(())
    }
}

fn encode(out: &mut Vec<u8>, key: &[u8], age: VersionAge, meta: VersionMeta, value: &[u8]) {
    put_sized(out, key);
    put_sized(out, value);

    out.push(u8::from(age.time.is_some()));
    if let Some(time) = age.time {
        put_varint(out, time);
    }
    for number in [age.seqno.0, age.file as u64, age.offset, age.position] {
        put_varint(out, number);
    }

    out.push(meta.kind as u8);
    out.push(meta.dead.map_or(u8::MAX, |reason| reason as u8));
    for number in [meta.size, meta.block, meta.value_size, meta.bytes] {
        put_varint(out, number);
    }
}

fn decode(reader: &mut ByteReader<'_>) -> Option<(VersionOrder, VersionContent)> {
    let key = reader.sized(usize::MAX)?.to_vec();
    let value = reader.sized(usize::MAX)?.to_vec();

    let has_time = reader.u8()? == 1;
    let age = VersionAge {
        time: if has_time { Some(reader.varint()?) } else { None },
        seqno: SeqNo(reader.varint()?),
        file: reader.varint()? as usize,
        offset: reader.varint()?,
        position: reader.varint()?,
    };

    let meta = VersionMeta {
        kind: *ForeignKind::VARIANTS.get(usize::from(reader.u8()?))?,
        dead: DeadReason::VARIANTS.get(usize::from(reader.u8()?)).copied(),
        size: reader.varint()?,
        block: reader.varint()?,
        value_size: reader.varint()?,
        bytes: reader.varint()?,
    };
    Some(((key, Reverse(age)), (meta, value)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Each key has several versions in different runs, and some values are larger than a block.
    #[test]
    fn runs_in_the_file_are_merged_like_a_sorted_map() -> Result<()> {
        let mut sorter = VersionSorter::new(1 << 20);
        let mut model = BTreeMap::new();
        for index in 0..6000_usize {
            let number = index as u64;
            let key = format!("{:04}", index * 7919 % 1500).into_bytes();
            let time = index.is_multiple_of(7).then_some(u64::MAX - number);
            let age = VersionAge { time, seqno: SeqNo(number), file: 1, offset: 2, position: 3 };
            let kind = ForeignKind::VARIANTS[index % ForeignKind::VARIANTS.len()];
            let dead = DeadReason::VARIANTS.get(index % 20).copied();
            let meta = VersionMeta { kind, dead, size: 4, block: 5, value_size: 6, bytes: 7 };
            let size = if index.is_multiple_of(499) { 10 * BLOCK_SIZE } else { index % 300 };
            let value = vec![index as u8; size];

            sorter.add((key.clone(), Reverse(age)), meta, &value)?;
            model.insert((key, Reverse(age)), (meta, value));
        }
        let sorted = Arc::new(sorter.finish());
        let in_memory: usize = sorted.blocks.iter().map(|block| block.bytes.len()).sum();
        assert!(in_memory < 2 << 20, "{in_memory} bytes are in memory");

        for range in [KeyInterval::default(), KeyInterval::prefix(b"07"), KeyInterval::key(b"1499")]
        {
            let mut cursor = SortedCursor::new(Arc::clone(&sorted), range.clone())?;
            for expected in model.iter().filter(|((key, _), _)| range.contains(key)) {
                assert_eq!(cursor.first(), Some(expected));
                assert!(cursor.loaded.len() < model.len() / 3);
                cursor.advance()?;
            }
            assert_eq!(cursor.first(), None);
        }
        Ok(())
    }
}
