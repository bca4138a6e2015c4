//! Reads the entries of a decompressed data, index or properties block.

use std::ops::Range;

use super::{ForeignHandle, columnar};
use crate::format::coding::ByteReader;

/// A flag in a block's restart count: the block has a hash index.
const HAS_HASH: u32 = 1 << 31;
/// A reserved flag in a block's restart count; a block that sets it is rejected. Bit 29 has no
/// constant, because it is only a search hint.
const RESERVED: u32 = 1 << 30;
/// A flag in a block's restart count: the values are stored separately from their keys.
const VALUES_APART: u32 = 1 << 28;

/// The encoding of index entries.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexEncoding {
    /// Whether values are delta-encoded: they have no length, and most hold only the difference
    /// from the previous block's size.
    pub is_delta: bool,
    /// Whether the block's first key follows the handle.
    pub has_first_key: bool,
    /// Whether keys are user keys, without a trailer.
    pub is_user_key: bool,
    /// Whether the index is partitioned, so that its entries point to further index blocks.
    pub has_two_levels: bool,
}

/// A forward cursor over the entries of a decompressed block.
#[derive(Debug, Default)]
pub struct ForeignEntries {
    bytes: Vec<u8>,
    /// The byte range of the remaining entries.
    left: Range<usize>,
    /// The byte range of the remaining restart points, if values are stored separately from their
    /// keys.
    restarts: Option<Range<usize>>,
    values_end: usize,
    key: Vec<u8>,
    value: Range<usize>,
    /// The handle most recently read from an index block.
    handle: ForeignHandle,
}

impl ForeignEntries {
    /// Creates a cursor before the first entry. Returns `None` if the block does not end with a
    /// restart array.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Option<ForeignEntries> {
        let Layout { restarts, values } = layout(&bytes)?;
        Some(ForeignEntries {
            left: 0..values.unwrap_or(restarts.start),
            values_end: restarts.start,
            restarts: values.map(|_| restarts),
            bytes,
            ..ForeignEntries::default()
        })
    }

    /// Like [`ForeignEntries::new`], for an index block that may be columnar.
    pub(crate) fn of_index(bytes: Vec<u8>) -> Option<ForeignEntries> {
        ForeignEntries::new(if columnar::is_columnar(&bytes) {
            columnar::index_rows(&bytes)?
        } else {
            bytes
        })
    }

    /// Whether `bytes` could be a non-empty block, judging only by the restart array at its end.
    /// Takes constant time.
    #[must_use]
    pub fn may_be(bytes: &[u8]) -> bool {
        // The first restart point must be 0. Pebble uses its highest bit as a flag, so check only
        // the low three bytes.
        layout(bytes).is_some_and(|Layout { restarts, .. }| {
            restarts.start > 0 && bytes[restarts].starts_with(&[0; 3])
        })
    }

    /// Returns the block's buffer for reuse.
    #[must_use]
    pub fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    /// Whether no entry follows.
    #[must_use]
    #[inline]
    pub fn is_done(&self) -> bool {
        self.left.is_empty()
    }

    /// Skips all remaining entries.
    pub fn finish(&mut self) {
        self.left.start = self.left.end;
    }

    /// Moves to the next entry and returns its key and value. Returns `None` at the end, or if the
    /// entry is malformed.
    #[inline]
    pub fn advance(&mut self) -> Option<(&[u8], &[u8])> {
        let left = &self.bytes[self.left.clone()];
        let mut reader = ByteReader::new(left);
        let [shared, rest, size] = match left.first_chunk::<3>() {
            Some([a, b, c]) if a | b | c < 0x80 => reader.array()?.map(usize::from),
            _ => [number(&mut reader)?, number(&mut reader)?, number(&mut reader)?],
        };

        // A separate value follows the previous one, unless a restart point gives its offset.
        let mut value = self.value.end;
        if let Some(restarts) = &mut self.restarts
            && ByteReader::new(&self.bytes[restarts.clone()]).u32() == Some(self.left.start as u32)
        {
            restarts.start += 4;
            value = self.left.end.checked_add(number(&mut reader)?)?;
        }
        next_key(&mut self.key, shared, reader.take(rest)?)?;
        if self.restarts.is_none() {
            value = self.left.start + reader.position();
            reader.take(size)?;
        }

        self.value = value..value.checked_add(size).filter(|end| *end <= self.values_end)?;
        self.left.start += reader.position();
        Some((&self.key, self.value()))
    }

    /// Moves to the next entry of an index block. Returns the key as stored, the block handle, and
    /// the bytes of the value after the handle.
    pub fn advance_index(
        &mut self,
        encoding: IndexEncoding,
    ) -> Option<(&[u8], ForeignHandle, &[u8])> {
        if !encoding.is_delta {
            let (key, value) = self.advance()?;
            let mut reader = ByteReader::new(value);
            return Some((key, ForeignHandle::read(&mut reader)?, &value[reader.position()..]));
        }

        let reader = &mut ByteReader::new(&self.bytes[self.left.clone()]);
        let shared = number(reader)?;
        let rest = number(reader)?;
        next_key(&mut self.key, shared, reader.take(rest)?)?;
        self.handle = if shared == 0 {
            ForeignHandle::read(reader)?
        } else {
            let zigzag = reader.varint()?;
            let change = (zigzag >> 1).cast_signed() ^ -(zigzag & 1).cast_signed();
            let size = self.handle.size.checked_add_signed(change)?;
            ForeignHandle { offset: self.handle.end(), size }
        };
        if encoding.has_first_key {
            reader.sized(usize::MAX)?;
        }
        self.left.start += reader.position();
        Some((&self.key, self.handle, &[]))
    }

    /// The current value.
    #[must_use]
    #[inline]
    pub fn value(&self) -> &[u8] {
        &self.bytes[self.value.clone()]
    }

    /// The byte range of the current value within the block.
    #[must_use]
    pub fn value_place(&self) -> Range<usize> {
        self.value.clone()
    }

    /// Scales `whole` by the fraction of the block's entry bytes that have been read so far.
    #[must_use]
    #[inline]
    pub fn share_of(&self, whole: u64) -> u64 {
        whole * self.left.start as u64 / self.left.end.max(1) as u64
    }
}

/// The regions of a block that follow its entries.
struct Layout {
    /// The byte range of the restart array.
    restarts: Range<usize>,
    /// The offset of the values, if they are stored separately.
    values: Option<usize>,
}

fn layout(bytes: &[u8]) -> Option<Layout> {
    let (mut rest, last) = bytes.split_last_chunk()?;
    let last = u32::from_le_bytes(*last);
    if last & RESERVED != 0 {
        return None;
    }

    let mut values = None;
    if last & VALUES_APART != 0 {
        let (before, offset) = rest.split_last_chunk()?;
        rest = before;
        values = Some(u32::from_le_bytes(*offset) as usize);
    }
    if last & HAS_HASH != 0 {
        let (before, buckets) = rest.split_last_chunk()?;
        rest = &before[..before.len().checked_sub(u16::from_le_bytes(*buckets).into())?];
    }

    let start = rest.len().checked_sub((last % VALUES_APART) as usize * 4)?;
    values.is_none_or(|it| it <= start).then_some(Layout { restarts: start..rest.len(), values })
}

#[inline]
fn number(reader: &mut ByteReader<'_>) -> Option<usize> {
    usize::try_from(reader.varint()?).ok()
}

#[inline]
fn next_key(key: &mut Vec<u8>, shared: usize, rest: &[u8]) -> Option<()> {
    if shared > key.len() {
        return None;
    }
    key.truncate(shared);
    key.extend_from_slice(rest);
    Some(())
}
