//! The entries of an unpacked block: of data, of an index, of properties.

use std::ops::Range;

use super::ForeignHandle;
use crate::format::coding::ByteReader;

/// The flags above the number of restarts. Bit 29 only helps a search.
const HAS_HASH: u32 = 1 << 31;
const RESERVED: u32 = 1 << 30;
const VALUES_APART: u32 = 1 << 28;

/// How the entries of an index are written.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct IndexEncoding {
    /// Values have no size, and most are only the change of the block's size.
    pub is_delta: bool,
    /// The block's first key follows the handle.
    pub has_first_key: bool,
    /// Keys have no trailer.
    pub is_user_key: bool,
    /// The entries lead to more blocks of the index.
    pub has_two_levels: bool,
}

/// The entries of an unpacked block, one after the other.
#[derive(Debug, Default)]
pub struct ForeignEntries {
    bytes: Vec<u8>,
    /// The entries that are left.
    left: Range<usize>,
    /// The restarts that are left, if values are apart from their keys; and where values end.
    restarts: Option<Range<usize>>,
    values_end: usize,
    key: Vec<u8>,
    value: Range<usize>,
    /// The last handle of an index.
    handle: ForeignHandle,
}

impl ForeignEntries {
    /// Before the first entry; none if the block does not end with restarts.
    #[must_use]
    pub fn new(bytes: Vec<u8>) -> Option<ForeignEntries> {
        let (restarts, values) = layout(&bytes)?;
        Some(ForeignEntries {
            left: 0..values.unwrap_or(restarts.start),
            values_end: restarts.start,
            restarts: values.map(|_| restarts),
            bytes,
            ..ForeignEntries::default()
        })
    }

    /// Whether a block with entries may end like this. Takes no time.
    #[must_use]
    pub fn may_be(bytes: &[u8]) -> bool {
        // Pebble uses the highest bit of a restart.
        layout(bytes).is_some_and(|(it, _)| it.start > 0 && bytes[it].starts_with(&[0; 3]))
    }

    /// The block, to be filled again.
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

    /// Leaves out the entries that follow.
    pub fn finish(&mut self) {
        self.left.start = self.left.end;
    }

    /// Moves to the next entry, and returns its key and value; none at the end, or if it is malformed.
    #[inline]
    pub fn advance(&mut self) -> Option<(&[u8], &[u8])> {
        let left = &self.bytes[self.left.clone()];
        let mut reader = ByteReader::new(left);
        let [shared, rest, size] = match left.first_chunk::<3>() {
            Some([a, b, c]) if a | b | c < 0x80 => reader.array()?.map(usize::from),
            _ => [number(&mut reader)?, number(&mut reader)?, number(&mut reader)?],
        };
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

    /// The same in an index: the key as it is written, the handle, and the bytes that follow it in the value.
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
        let (shared, rest) = (number(reader)?, number(reader)?);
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

    /// Where it is in the block.
    #[must_use]
    pub fn value_place(&self) -> Range<usize> {
        self.value.clone()
    }

    /// The part of `whole` that the entries so far stand for.
    #[must_use]
    #[inline]
    pub fn share_of(&self, whole: u64) -> u64 {
        whole * self.left.start as u64 / self.left.end.max(1) as u64
    }
}

/// Where the restarts of a block are, and where its values begin if they are apart.
fn layout(bytes: &[u8]) -> Option<(Range<usize>, Option<usize>)> {
    let (mut rest, last) = bytes.split_last_chunk()?;
    let last = Some(u32::from_le_bytes(*last)).filter(|it| it & RESERVED == 0)?;
    let mut values = None;
    if last & VALUES_APART != 0 {
        let (before, offset) = rest.split_last_chunk()?;
        (rest, values) = (before, Some(u32::from_le_bytes(*offset) as usize));
    }
    if last & HAS_HASH != 0 {
        let (before, buckets) = rest.split_last_chunk()?;
        rest = &before[..before.len().checked_sub(u16::from_le_bytes(*buckets).into())?];
    }
    let start = rest.len().checked_sub((last % VALUES_APART) as usize * 4)?;
    values.is_none_or(|it| it <= start).then_some((start..rest.len(), values))
}

#[inline]
fn number(reader: &mut ByteReader<'_>) -> Option<usize> {
    usize::try_from(reader.varint()?).ok()
}

#[inline]
fn next_key(key: &mut Vec<u8>, shared: usize, rest: &[u8]) -> Option<()> {
    key.truncate(Some(shared).filter(|it| *it <= key.len())?);
    key.extend_from_slice(rest);
    Some(())
}
