//! The content of a root block. It allows one partition ("piece") of the Bloom filter or one leaf
//! of the index to be read and verified on its own.

use super::index::{decode_expiry, leaves};
use super::{BlockPlace, Handle};
use crate::format::block::{Block, Builder};
use crate::format::bloom_filter::{HEADER_SIZE, LINE_SIZE};
use crate::format::coding::{ByteReader, crc32, mix};
use crate::types::FileId;

/// Number of cache lines in a Bloom filter partition (4 KiB). The last partition may be smaller.
pub const PIECE_LINES: usize = 64;

/// A decoded root block.
#[derive(Debug)]
pub struct Root {
    /// The partitions of the Bloom filter.
    pub filter: FilterPieces,
    /// Maps the last key of each index leaf to its [`LeafPlace`].
    pub leaves: Block,
}

/// The partitions of a Bloom filter.
#[derive(Debug)]
pub struct FilterPieces {
    /// The number of hash probes per key, copied from the Bloom filter's header.
    pub probes: u8,
    /// Number of cache lines in the whole filter.
    pub lines: u32,
    /// The checksum of each partition.
    pub checksums: Vec<u32>,
}

/// The root block's entry for one leaf of the index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeafPlace {
    /// The leaf's size in bytes. The leaves are contiguous from the start of the index block, so no
    /// offset is stored.
    pub size: u32,
    /// The leaf's checksum.
    pub checksum: u32,
    /// Number of data blocks that the leaf covers.
    pub blocks: u32,
    /// The latest expiry time of those data blocks, or `None` if any of them has no expiry time.
    pub expires_ms: Option<u64>,
}

impl LeafPlace {
    /// Decodes a value in [`Root::leaves`].
    #[must_use]
    pub fn decode(value: &[u8]) -> Option<LeafPlace> {
        let mut cursor = ByteReader::new(value);
        Some(LeafPlace {
            size: cursor.u32()?,
            checksum: cursor.u32()?,
            blocks: cursor.u32()?,
            expires_ms: decode_expiry(value.get(12..)?)?,
        })
    }
}

impl Root {
    /// Builds the content of the root block for the SSTable `id`. The Bloom filter block and the
    /// index block are each given as file offset and content.
    ///
    /// # Errors
    /// If the filter or the index is malformed.
    pub fn build(
        id: FileId,
        (filter_offset, filter): (u64, &[u8]),
        (index_offset, index): (u64, &[u8]),
    ) -> Result<Vec<u8>, String> {
        let (header, lines) = filter
            .split_at_checked(HEADER_SIZE)
            .ok_or("the Bloom filter is shorter than its header")?;
        let mut out = header.to_vec();
        for (number, piece) in lines.chunks(PIECE_LINES * LINE_SIZE).enumerate() {
            let offset = filter_offset + partition_offset(number);
            out.extend_from_slice(&(crc32(&[piece]) ^ mix(id, offset)).to_le_bytes());
        }

        let mut entries = Builder::new();
        for (start, leaf) in leaves(index)? {
            let mut expires_ms = Some(0_u64);
            for entry in 0..leaf.count() {
                let place = BlockPlace::decode(leaf.value(entry));
                let place =
                    place.ok_or_else(|| format!("entry {entry} is not a valid block handle"))?;
                expires_ms = match (expires_ms, place.expires_ms) {
                    (Some(latest_ms), Some(block_ms)) => Some(latest_ms.max(block_ms)),
                    _ => None,
                };
            }

            let checksum = crc32(&[leaf.content()]) ^ mix(id, index_offset + start as u64);
            let mut value = Vec::with_capacity(20);
            for number in [leaf.size() as u32, checksum, leaf.count() as u32] {
                value.extend_from_slice(&number.to_le_bytes());
            }
            if let Some(expires_ms) = expires_ms {
                value.extend_from_slice(&expires_ms.to_le_bytes());
            }
            let last = leaf.count() - 1;
            entries.add(&leaf.user_key(last), leaf.trailer(last), &value);
        }
        entries.finish(&mut out);
        Ok(out)
    }

    /// Decodes the content of a root block.
    ///
    /// # Errors
    /// If the content is malformed.
    pub fn decode(content: &[u8]) -> Result<Root, String> {
        let mut cursor = ByteReader::new(content);
        let too_short = "too short for the Bloom filter's header";
        let probes = cursor.u8().ok_or(too_short)?;
        let reserved = cursor.array::<3>().ok_or(too_short)?;
        let lines = cursor.u32().ok_or(too_short)?;
        if reserved != [0; 3] {
            return Err("reserved bytes of the header are not zero".to_owned());
        }

        let count = (lines as usize).div_ceil(PIECE_LINES);
        let sums = cursor.take(4 * count).ok_or("too short for the Bloom filter's checksums")?;
        let sums = sums.as_chunks().0.iter().copied().map(u32::from_le_bytes);
        let leaves = Block::new(content[HEADER_SIZE + 4 * count..].to_vec())?;
        leaves.verify_order()?;
        let filter = FilterPieces { probes, lines, checksums: sums.collect() };
        Ok(Root { filter, leaves })
    }
}

impl FilterPieces {
    /// Returns the location of partition `number`, given the location of the filter block.
    #[must_use]
    pub fn place(&self, filter: Handle, number: usize) -> Handle {
        let lines = (self.lines as usize).saturating_sub(number * PIECE_LINES).min(PIECE_LINES);
        let offset = filter.offset + partition_offset(number);
        Handle { offset, size: (lines * LINE_SIZE) as u32 }
    }
}

/// The offset of a partition within the filter block's content.
fn partition_offset(number: usize) -> u64 {
    (HEADER_SIZE + number * PIECE_LINES * LINE_SIZE) as u64
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::bloom_filter;
    use crate::format::key::{InternalKey, Trailer};
    use crate::format::table::IndexBuilder;

    /// The root lists every partition of the filter and every leaf of the index, each with its
    /// checksum.
    #[test]
    fn a_root_names_all_parts() {
        let hashes: Vec<u64> =
            (0..10_000u32).map(|n| bloom_filter::hash(&n.to_le_bytes())).collect();
        let filter = bloom_filter::build(&hashes, 10);
        let mut builder = IndexBuilder::default();
        for number in 0..1_000u64 {
            let user = format!("key{number:05}").into_bytes();
            let handle = Handle { offset: 100 * number, size: 100 };
            let expires_ms = (number < 500).then_some(number);
            let last = InternalKey { user: user.clone(), trailer: Trailer(0x301) };
            builder.add(&user, last, BlockPlace { handle, expires_ms });
        }
        let mut index = Vec::new();
        builder.finish(&mut index);

        let id = FileId(99);
        let content = Root::build(id, (100_000, &filter), (200_000, &index)).unwrap();
        let root = Root::decode(&content).unwrap();
        assert_eq!((root.filter.probes, root.filter.checksums.len()), (6, 4));

        let place = Handle { offset: 100_000, size: 0 };
        for (number, sum) in root.filter.checksums.iter().enumerate() {
            let Handle { offset, size } = root.filter.place(place, number);
            let start = (offset - 100_000) as usize;
            let piece = &filter[start..start + size as usize];
            assert_eq!(crc32(&[piece]) ^ mix(id, offset), *sum);
        }

        let places = (0..root.leaves.count()).map(|at| LeafPlace::decode(root.leaves.value(at)));
        let places: Vec<LeafPlace> = places.map(Option::unwrap).collect();
        let mut start = 0;
        for place in &places {
            let leaf = &index[start..start + place.size as usize];
            assert_eq!(crc32(&[leaf]) ^ mix(id, 200_000 + start as u64), place.checksum);
            start += leaf.len();
        }
        assert_eq!((start, places.iter().map(|it| it.blocks).sum::<u32>()), (index.len(), 1_000));
        assert!(places[0].expires_ms.is_some_and(|latest| latest > 50));
        assert_eq!(places.last().unwrap().expires_ms, None);

        for cut in 0..content.len() {
            assert!(Root::decode(&content[..cut]).is_err());
        }
    }
}
