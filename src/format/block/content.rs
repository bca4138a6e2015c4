//! The content of a data or index block, read in place.

use std::cmp::Ordering;
use std::ops::Range;

use super::buffers::{BUFFER_SIZE_MAX, SpareBuffer};
use super::columns::Columns;
use super::{Builder, CONTENT_SIZE_MAX, FLAG_WIDE, HEADER_SIZE, HUGE_SIZE};
use crate::format::coding::ByteReader;
use crate::format::key::{self, InternalKey, KEY_SIZE_MAX, Trailer};

/// The entries of a data or index block. They are accessed by index, and searched without decoding
/// the block.
#[derive(Debug)]
pub struct Block {
    // Kept small, so that a cached block takes one cache line besides its content.
    content: Vec<u8>,
    count: u32,
    /// The offset of the key suffixes in `content`. The offsets of the regions before the suffixes
    /// are not stored; they are computed from the entry count.
    suffixes: u32,
    /// The offset of the values in `content`.
    values: u32,
    prefix_size: u16,
    wide: bool,
}

impl Drop for Block {
    fn drop(&mut self) {
        SpareBuffer::Content.keep(std::mem::take(&mut self.content));
    }
}

impl Block {
    /// Creates a block from its content, after checking the structure.
    ///
    /// # Errors
    /// A region does not fit, the end offsets descend, or there are trailing bytes.
    pub fn new(content: Vec<u8>) -> Result<Block, String> {
        Block::with_spare_capacity(content).map(Block::shrunk)
    }

    /// Like [`Block::new`], but keeps the unused capacity of `content`, so that the buffer can be
    /// reused for a larger block.
    pub(crate) fn with_spare_capacity(content: Vec<u8>) -> Result<Block, String> {
        let mut header = ByteReader::new(&content);
        let (Some(count), Some(flags), Some(reserved), Some(prefix_size)) =
            (header.u32(), header.u8(), header.u8(), header.u16())
        else {
            return Err(format!("the content has {} bytes, less than its header", content.len()));
        };
        if content.len() > CONTENT_SIZE_MAX as usize {
            return Err(format!("{} bytes of content, limit is {CONTENT_SIZE_MAX}", content.len()));
        }
        if count == 0 {
            return Err("no entries".to_owned());
        }
        if flags & !FLAG_WIDE != 0 || reserved != 0 {
            return Err(format!("unknown flags {flags:#04x} {reserved:#04x}"));
        }

        let wide = flags & FLAG_WIDE != 0;
        let end_size = if wide { 4 } else { 2 };
        let fixed = HEADER_SIZE as u64
            + u64::from(prefix_size)
            + u64::from(count) * (8 + 2 * end_size as u64);
        if fixed > content.len() as u64 {
            return Err(format!("{count} entries do not fit into {} bytes", content.len()));
        }

        // `fixed` is at most the content size, which is limited, so no sum below overflows.
        let suffixes = fixed as u32;
        let mut block = Block { content, count, suffixes, values: suffixes, prefix_size, wide };
        let key_ends = block.key_ends();
        let value_ends = block.value_ends();
        let key_size_max = KEY_SIZE_MAX.saturating_sub(prefix_size.into());
        let keys_size = block.check_ends("key", key_ends, suffixes as usize, key_size_max)?;
        block.values += keys_size as u32;

        let values = block.values as usize;
        let values_size =
            block.check_ends("value", value_ends, values, CONTENT_SIZE_MAX as usize)?;
        match block.content.len() - values - values_size {
            0 => Ok(block),
            extra => Err(format!("{extra} bytes after the last value")),
        }
    }

    /// Returns the size of the first block in `contents`, a concatenation of block contents. The
    /// size is computed from the block's header and end offsets. Returns `None` if `contents` is
    /// too short.
    #[must_use]
    pub fn size_of_first(contents: &[u8]) -> Option<usize> {
        let Columns { ends, wide, .. } = Columns::of(contents)?;
        let end_size = if wide { 4 } else { 2 };
        // Reads the last end offset of the array that ends at `end`.
        let last_before = |end: usize| {
            let mut number = [0; 4];
            number[..end_size].copy_from_slice(contents.get(end.checked_sub(end_size)?..end)?);
            Some(u32::from_le_bytes(number) as usize)
        };

        let keys_size = last_before(ends.start + ends.len() / 2)?;
        let values_size = last_before(ends.end)?;
        let size = keys_size.checked_add(values_size)?.checked_add(ends.end)?;
        (size <= contents.len()).then_some(size)
    }

    /// Validates the array of end offsets that starts at offset `ends`. The end offsets must
    /// ascend, no item may exceed `size_max` bytes, and the items, which start at offset `data`,
    /// must fit into the content. Returns the last end offset.
    fn check_ends(
        &self,
        what: &str,
        ends: usize,
        data: usize,
        size_max: usize,
    ) -> Result<usize, String> {
        let mut previous = 0;
        for index in 0..self.count() {
            let end = self.end(ends, index);
            if end < previous {
                return Err(format!("{what} {index} ends at {end}, before it begins ({previous})"));
            }
            let size = end - previous;
            if size > size_max {
                return Err(format!("{what} {index} has {size} bytes, which is too long"));
            }
            previous = end;
        }
        if previous > self.content.len() - data {
            return Err(format!(
                "the last {what} ends {previous} bytes after offset {data}, past the end of the block"
            ));
        }
        Ok(previous)
    }

    /// Number of entries; at least one.
    #[must_use]
    #[inline]
    pub fn count(&self) -> usize {
        self.count as usize
    }

    /// Size of the content in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        self.content.len()
    }

    /// The content itself.
    #[must_use]
    pub fn content(&self) -> &[u8] {
        &self.content
    }

    /// Returns the content's memory, for reuse.
    #[must_use]
    pub fn into_content(mut self) -> Vec<u8> {
        std::mem::take(&mut self.content)
    }

    /// Gives the block an allocation of its exact size.
    ///
    /// A small block is copied. Shrinking it in place would leave a hole behind it that no later
    /// buffer fits into, and a block cache would then take twice its size.
    pub(crate) fn shrunk(mut self) -> Block {
        if self.size() > BUFFER_SIZE_MAX {
            self.content.shrink_to_fit();
        } else if self.size() < self.content.capacity() {
            let exact = self.content.clone();
            SpareBuffer::Content.keep(std::mem::replace(&mut self.content, exact));
        }
        self
    }

    /// Whether the block is a single entry with a huge value.
    #[inline]
    pub(crate) fn is_huge(&self) -> bool {
        self.size() >= HUGE_SIZE && self.count == 1
    }

    /// Returns a block with only the first entry's key and no value. A merging iterator can keep
    /// its position with this block, without holding the value in memory.
    #[cold]
    pub(crate) fn key_only_placeholder(&self) -> Block {
        let content = Builder::head_of(&self.user_key(0), self.trailer(0), 0);
        Block::new(content).expect("a block that was just built is valid")
    }

    /// The common prefix of all user keys in the block.
    #[must_use]
    #[inline]
    pub fn prefix(&self) -> &[u8] {
        &self.content[HEADER_SIZE..self.trailers()]
    }

    /// The part of the user key at `index` after the prefix.
    #[must_use]
    #[inline(always)]
    pub fn suffix(&self, index: usize) -> &[u8] {
        &self.content[self.range(self.key_ends(), self.suffixes as usize, index)]
    }

    /// Sequence number and kind of the entry at `index`.
    #[must_use]
    #[inline]
    pub fn trailer(&self, index: usize) -> Trailer {
        let at = self.trailers() + index * 8;
        let mut bytes = [0; 8];
        bytes.copy_from_slice(&self.content[at..at + 8]);
        Trailer(u64::from_le_bytes(bytes))
    }

    /// The value at `index`.
    #[must_use]
    #[inline]
    pub fn value(&self, index: usize) -> &[u8] {
        &self.content[self.value_range(index)]
    }

    /// The range of the value at `index` within [`Block::content`].
    #[must_use]
    #[inline(always)]
    pub fn value_range(&self, index: usize) -> Range<usize> {
        self.range(self.value_ends(), self.values as usize, index)
    }

    /// The complete user key at `index`.
    #[must_use]
    pub fn user_key(&self, index: usize) -> Vec<u8> {
        [self.prefix(), self.suffix(index)].concat()
    }

    /// Replaces the content of `user` by the user key at `index`.
    #[inline]
    pub(crate) fn user_key_into(&self, index: usize, user: &mut Vec<u8>) {
        user.clear();
        user.extend_from_slice(self.prefix());
        user.extend_from_slice(self.suffix(index));
    }

    /// Returns [`key::head`] of the user key at `index`.
    ///
    /// This is faster than taking the head from a copy of the key that was just assembled. The
    /// processor cannot load eight bytes from two separate stores until both stores have finished.
    #[inline(always)]
    pub(crate) fn head(&self, index: usize, skip: usize) -> u64 {
        let prefix_size = usize::from(self.prefix_size);
        match prefix_size.saturating_sub(skip) {
            0 => key::head(self.suffix(index), skip - prefix_size),
            8.. => key::head(self.prefix(), skip),
            size => {
                // The trailers follow the prefix, so eight bytes can always be loaded here.
                let start = key::head(&self.content, HEADER_SIZE + skip);
                start & !(u64::MAX >> (8 * size)) | key::head(self.suffix(index), 0) >> (8 * size)
            }
        }
    }

    /// The internal key at `index`.
    pub(crate) fn key(&self, index: usize) -> InternalKey {
        InternalKey { user: self.user_key(index), trailer: self.trailer(index) }
    }

    /// Whether the user key at `index` is `user`.
    #[must_use]
    pub fn key_is(&self, index: usize, user: &[u8]) -> bool {
        user.strip_prefix(self.prefix()) == Some(self.suffix(index))
    }

    /// Compares the internal key at `index` with the key that consists of `user` and `trailer`.
    #[must_use]
    pub fn compare(&self, index: usize, user: &[u8], trailer: Trailer) -> Ordering {
        match self.place(user) {
            PrefixPlace::Before => Ordering::Greater,
            PrefixPlace::After => Ordering::Less,
            PrefixPlace::Within(suffix) => self.compare_suffix(index, suffix, trailer),
        }
    }

    /// Reads one byte of each cache line that a search may need, so that the cache misses overlap.
    /// Use this for blocks that are not in the CPU cache.
    #[inline]
    pub fn touch_keys(&self) {
        const LINE: usize = 64;
        // Touch at most 16 cache lines, because a search in a large block uses only a few of its
        // lines.
        let keys = &self.content[self.key_ends()..self.values as usize];
        let lines = keys.iter().step_by(LINE).take(16);
        std::hint::black_box(lines.fold(0, |sum: u8, byte| sum | byte));
    }

    /// Returns the part of the content that a search reads: everything before the values.
    #[inline]
    pub(crate) fn searched_bytes(&self) -> &[u8] {
        &self.content[..self.values as usize]
    }

    /// Returns the index of the first entry whose key is not less than the given key, or the entry
    /// count if there is no such entry.
    ///
    /// If the keys do not ascend, the result is meaningless but still within bounds.
    #[must_use]
    pub fn lower_bound(&self, user: &[u8], trailer: Trailer) -> usize {
        match self.place(user) {
            PrefixPlace::Before => 0,
            PrefixPlace::After => self.count(),
            PrefixPlace::Within(suffix) => self.search(0..self.count(), suffix, trailer),
        }
    }

    /// Like [`Block::lower_bound`], but searches only `candidates`. The key is the block's prefix
    /// followed by `suffix`.
    #[must_use]
    pub fn search(&self, candidates: Range<usize>, suffix: &[u8], trailer: Trailer) -> usize {
        let Range { mut start, mut end } = candidates;
        while start < end {
            let middle = start + (end - start) / 2;
            if self.compare_suffix(middle, suffix, trailer) == Ordering::Less {
                start = middle + 1;
            } else {
                end = middle;
            }
        }
        start
    }

    /// Returns whether `user` sorts before, after or among the keys that begin with the block's
    /// prefix.
    #[must_use]
    pub fn place<'k>(&self, user: &'k [u8]) -> PrefixPlace<'k> {
        let prefix = self.prefix();
        let common = prefix.len().min(user.len());
        match user[..common].cmp(&prefix[..common]) {
            Ordering::Less => PrefixPlace::Before,
            Ordering::Greater => PrefixPlace::After,
            // A proper prefix of the block's prefix sorts before all of its keys.
            Ordering::Equal if user.len() < prefix.len() => PrefixPlace::Before,
            Ordering::Equal => PrefixPlace::Within(&user[common..]),
        }
    }

    /// Checks that each key is greater than the one before it.
    ///
    /// # Errors
    /// The message names the entry that is out of order.
    pub fn verify_order(&self) -> Result<(), String> {
        for index in 1..self.count() {
            let ordering = self.compare_suffix(index - 1, self.suffix(index), self.trailer(index));
            if ordering != Ordering::Less {
                return Err(format!(
                    "the key of entry {index} is not greater than the previous key"
                ));
            }
        }
        Ok(())
    }

    /// The offset of the array of trailers, which follows the header and the shared key prefix.
    #[inline]
    fn trailers(&self) -> usize {
        HEADER_SIZE + usize::from(self.prefix_size)
    }

    #[inline]
    fn key_ends(&self) -> usize {
        self.trailers() + self.count() * 8
    }

    #[inline]
    fn value_ends(&self) -> usize {
        self.suffixes as usize - self.count() * if self.wide { 4 } else { 2 }
    }

    #[inline]
    fn compare_suffix(&self, index: usize, suffix: &[u8], trailer: Trailer) -> Ordering {
        // Like `key::compare`, but loads the trailer only on a tie, because it is in a different
        // cache line.
        compare_bytes(self.suffix(index), suffix).then_with(|| trailer.cmp(&self.trailer(index)))
    }

    #[inline(always)]
    fn range(&self, ends: usize, data: usize, index: usize) -> Range<usize> {
        let start = if index == 0 { 0 } else { self.end(ends, index - 1) };
        data + start..data + self.end(ends, index)
    }

    #[inline(always)]
    fn end(&self, ends: usize, index: usize) -> usize {
        if self.wide {
            let at = ends + index * 4;
            let mut bytes = [0; 4];
            bytes.copy_from_slice(&self.content[at..at + 4]);
            u32::from_le_bytes(bytes) as usize
        } else {
            let at = ends + index * 2;
            usize::from(u16::from_le_bytes([self.content[at], self.content[at + 1]]))
        }
    }
}

/// Compares two byte slices, avoiding a `memcmp` call if their first eight bytes differ.
#[inline]
fn compare_bytes(a: &[u8], b: &[u8]) -> Ordering {
    if let (Some(x), Some(y)) = (a.first_chunk::<8>(), b.first_chunk::<8>()) {
        let x = u64::from_be_bytes(*x);
        let y = u64::from_be_bytes(*y);
        if x != y {
            return x.cmp(&y);
        }
    }
    a.cmp(b)
}

/// The position of a user key relative to the prefix of a block.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PrefixPlace<'k> {
    /// Before every key that begins with the prefix.
    Before,
    /// After every key that begins with the prefix.
    After,
    /// The key begins with the prefix. Holds the rest of the key.
    Within(&'k [u8]),
}
