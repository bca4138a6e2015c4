//! Locates the blocks of an SSTable by their checksums, and classifies them by their content.
//!
//! Without a footer, each checksum type is tried until one matches a block. Some checksums also
//! include a per-file context value. The search derives a candidate for that value from a block
//! that decompresses to valid entries, and accepts the candidate if it also verifies the next
//! block.
//!
//! Testing whether a block starts at an offset means checksumming all bytes up to the largest block
//! size. To keep the cost linear, that work has a budget in proportion to the file's size, and most
//! of the budget is reserved for offsets whose first bytes look like the start of a block.

use super::ForeignTable;
use super::head::{DICTIONARY, ForeignHead, PROPERTIES, RANGES, VALUE_INDEX, handles};
use super::walk::version_of;
use crate::error::Result;
use crate::foreign::format::content::ForeignDecodeError;
use crate::foreign::format::dialect::{Dialect, ForeignKind};
use crate::foreign::format::partial;
use crate::foreign::format::table::checksum::{self, BlockChecksum, ChecksumKind};
use crate::foreign::format::table::entries::{ForeignEntries, IndexEncoding};
use crate::foreign::format::table::properties::ForeignProperties;
use crate::foreign::format::table::unpack::Unpacker;
use crate::foreign::format::table::{
    FOOTER_SIZE, FOOTER_SIZE_MAX, ForeignFormat, ForeignHandle, SIZE_MAX, TRAILER_SIZE, columnar,
};
use crate::foreign::store::{ForeignNotes, none_if_malformed, read};
use crate::format::coding::{ByteReader, put_varint};
use crate::inspect::finding::Code;

/// The number of bytes of the SSTable that are held in memory. Blocks of up to half this size can
/// be found.
const WINDOW_SIZE: u64 = 64 << 20;
/// The largest block size to search for after corruption.
const GUESSED_SIZE_MAX: usize = 256 << 10;
/// The search gives up after checksumming this many bytes without a match. The limit is small when
/// fuzzing, where most SSTables are corrupt and the search would take nearly all the time.
const GUESSED_MAX: usize = if cfg!(fuzzing) { 32 << 10 } else { 1 << 30 };
/// The budget of a search for each byte of the SSTable, up to `GUESSED_MAX`.
const GUESSED_PER_BYTE: u64 = 512;
/// Offsets that do not look like the start of a block may use the budget divided by this number.
const UNLIKELY_SHARE: usize = 32;
/// The charge to the budget for examining the first bytes at an offset.
const PROBE_COST: usize = 64;
/// To infer the checksum type, blocks up to this size are tried first.
const USUAL_SIZE_MAX: usize = 20 << 10;

const TRAILER: usize = TRAILER_SIZE as usize;
const KINDS: [ChecksumKind; 4] =
    [ChecksumKind::Crc32c, ChecksumKind::Xxh3, ChecksumKind::Xxh64, ChecksumKind::Xxh32];

/// The state of a search.
struct ChecksumSearch {
    /// The candidate formats. The format that last decompressed a block comes first.
    formats: Vec<ForeignFormat>,
    unpacker: Unpacker,
    /// The number of bytes that were checksummed without a match.
    guessed: usize,
    /// The search gives up when `guessed` reaches this number.
    budget: usize,
    data: Vec<ForeignHandle>,
    /// Whether a block other than a data block was seen. Data blocks come first in an SSTable.
    is_past_data: bool,
    /// Whether every value starts with the prefix that Pebble's table formats 3 and 4 add to
    /// values. `None` until a value is seen.
    has_prefixes: Option<bool>,
    /// Whether a columnar block was seen.
    is_columnar: bool,
}

impl ForeignTable {
    /// Whether the file begins with an intact block, or with a part of a Snappy block.
    pub(in crate::foreign::store) fn begins_with_block(&self) -> Result<bool> {
        let bytes = read(&*self.file.file, 0, self.size.min(2 * GUESSED_SIZE_MAX as u64))?;
        let mut search = ChecksumSearch::new(self, &ForeignHead::new(ForeignFormat::LEVELDB, None));
        let mut sizes = [USUAL_SIZE_MAX, bytes.len()].into_iter();
        Ok(partial::begins_like_snappy_block(&bytes)
            || sizes.any(|size_max| search.checksum_at(&bytes, 0, size_max, None).is_some()))
    }

    /// Searches for blocks before offset `end`, and returns `head` with those blocks added.
    pub(super) fn search(
        &self,
        mut head: ForeignHead,
        end: u64,
        notes: &mut ForeignNotes,
    ) -> Result<ForeignHead> {
        let window = |start: u64| read(&*self.file.file, start, WINDOW_SIZE.min(end - start));
        let mut bytes = window(0)?;
        let mut start = 0;
        let mut search = ChecksumSearch::new(self, &head);

        // Trust the footer's checksum type only if the meta index passed a checksum of that type.
        // Otherwise the footer may be corrupt, so infer the type.
        let mut checksum = head.format.checksum;
        if head.meta.0.is_empty() && self.dialect != Some(Dialect::LevelDb) {
            // The four passes of the inference share one budget.
            let mut inference =
                ChecksumSearch { budget: search.budget / 4, ..ChecksumSearch::new(self, &head) };
            let likely = head.footer.is_some().then_some(checksum);
            let found = inference.infer_checksum(&bytes, likely);
            search.guessed = if found.is_some() { 0 } else { search.budget };
            checksum = found.unwrap_or(checksum);
        }

        let has_dictionary = head.meta.0.contains_key(DICTIONARY);
        let mut gaps = Vec::new();
        let mut at = 0;
        // The end offset of the last block that was found.
        let mut done = 0;
        while at < start + bytes.len() as u64 && search.guessed < search.budget {
            if at - start > WINDOW_SIZE / 2 && start + WINDOW_SIZE < end {
                drop(std::mem::take(&mut bytes));
                start = at - TRAILER_SIZE;
                bytes = window(start)?;
                continue;
            }

            let mut rest = &bytes[(at - start) as usize..];
            if at != done {
                let may_begin = may_begin(&bytes, (at - start) as usize)
                    && (has_dictionary || search.is_worth_trying(rest));
                rest = &rest[..if may_begin { rest.len().min(GUESSED_SIZE_MAX) } else { 0 }];
            }
            let Some(size) = search.block_size(checksum, rest, at) else {
                at += 1;
                continue;
            };

            let handle = ForeignHandle { offset: at, size: size as u64 };
            if done < at {
                gaps.push(done..at);
            }
            match none_if_malformed(&*self.file.file, search.unpack(&rest[..size + TRAILER]))? {
                Some((format, content)) => {
                    search.formats.swap(0, format);
                    search.classify(handle, &content, &mut head);
                }
                None if !search.is_past_data => search.data.push(handle),
                None => {}
            }
            at = handle.end();
            done = at;
            // Each block that is found restores some budget, so that scattered corruption in a
            // large SSTable does not end the search.
            search.guessed = search.guessed.saturating_sub(size * 64);
        }

        // A block that needs a dictionary cannot be recognized by its first bytes, so the gaps may
        // still contain such blocks.
        if !has_dictionary && head.meta.0.contains_key(DICTIONARY) && !gaps.is_empty() {
            drop(bytes);
            head.format.checksum = checksum;
            return self.search(head, end, notes);
        }

        // Report the regions without an intact block.
        let footer = if search.is_columnar { FOOTER_SIZE_MAX } else { FOOTER_SIZE };
        let footer = if end == self.size { footer } else { 0 };
        if end - done > footer {
            gaps.push(done..end);
        }
        let is_unknown =
            done == 0 && head.footer.is_none() && self.dialect != Some(Dialect::LevelDb);
        let guess = if is_unknown {
            ": the file is destroyed, encrypted, or in an unknown format"
        } else {
            ""
        };
        let found =
            self.finding(Code::BlockCorrupt, format!("no intact block at this offset{guess}"));
        for gap in gaps {
            notes.findings.push(found.clone().at(gap.start, gap.end - gap.start));
        }

        // Infer the format from the blocks that were found.
        head.format = ForeignFormat { checksum, ..search.formats[0] };
        let is_pebble =
            self.dialect.map_or(head.properties.is_of_pebble(), |it| it == Dialect::Pebble);
        if search.is_columnar && !head.format.is_columnar() {
            head.format.dialect = Dialect::Pebble;
            head.format.version = 5;
        } else if head.footer.is_none() && is_pebble && search.has_prefixes == Some(true) {
            head.format.dialect = Dialect::Pebble;
            head.format.version = 4;
            let what = "assuming Pebble format 3 or 4, since every value has that format's prefix; if the format is older, each value lacks its first byte";
            let is_sure = head.meta.0.contains_key(VALUE_INDEX);
            if !is_sure {
                notes.findings.push(self.finding(Code::FooterCorrupt, what));
            }
        }
        Ok(ForeignHead { found: Some(search.data), ..head })
    }
}

/// Whether a block may start at `at`. A block follows a trailer (a compression type and a
/// checksum), and does not begin with zeros.
fn may_begin(bytes: &[u8], at: usize) -> bool {
    at >= TRAILER
        && checksum::is_compression(bytes[at - TRAILER])
        && !bytes[at..].starts_with(&[0, 0])
}

impl ChecksumSearch {
    fn new(table: &ForeignTable, head: &ForeignHead) -> ChecksumSearch {
        let possible: &[_] = match table.dialect {
            _ if head.format.dialect != Dialect::LevelDb && head.footer.is_some() => {
                &[(head.format.dialect, head.format.version)]
            }
            Some(Dialect::LevelDb) => &[(Dialect::LevelDb, 0)],
            None if head.footer.is_some() => &[(Dialect::LevelDb, 0), (Dialect::RocksDb, 0)],
            None => &[
                (Dialect::RocksDb, 2),
                (Dialect::RocksDb, 0),
                (Dialect::LevelDb, 0),
                (Dialect::Pebble, 2),
            ],
            Some(dialect) => &[(dialect, 2), (dialect, 0)],
        };

        let format = |&(dialect, version)| ForeignFormat { dialect, version, ..head.format };
        ChecksumSearch {
            formats: possible.iter().map(format).collect(),
            unpacker: Unpacker::default(),
            guessed: 0,
            budget: table
                .size
                .max(USUAL_SIZE_MAX as u64)
                .saturating_mul(GUESSED_PER_BYTE)
                .min(GUESSED_MAX as u64) as usize,
            data: Vec::new(),
            is_past_data: false,
            has_prefixes: None,
            is_columnar: false,
        }
    }

    /// Whether the budget allows a search for a block at the start of `bytes`.
    fn is_worth_trying(&mut self, bytes: &[u8]) -> bool {
        if self.guessed >= self.budget {
            return false;
        }
        self.guessed += PROBE_COST;
        self.guessed < self.budget / UNLIKELY_SHARE || partial::begins_like_block(bytes)
    }

    /// Infers the checksum from an intact block. Tries the first block, then blocks of a usual size
    /// at any offset, then larger blocks.
    fn infer_checksum(
        &mut self,
        bytes: &[u8],
        likely: Option<BlockChecksum>,
    ) -> Option<BlockChecksum> {
        let passes = [
            (1, USUAL_SIZE_MAX),
            (1, bytes.len()),
            (bytes.len(), USUAL_SIZE_MAX),
            (bytes.len(), GUESSED_SIZE_MAX),
        ];
        for (start_count, size_max) in passes {
            // In a small file, a pass for larger blocks would repeat the pass for usual sizes.
            if size_max != USUAL_SIZE_MAX && bytes.len() <= USUAL_SIZE_MAX {
                continue;
            }
            self.guessed = 0;
            for at in 0..start_count {
                if (at == 0 || may_begin(bytes, at))
                    && self.is_worth_trying(&bytes[at..])
                    && let Some(checksum) = self.checksum_at(bytes, at, size_max, likely)
                {
                    return Some(checksum);
                }
            }
        }
        None
    }

    /// Returns the checksum parameters that verify a block of at most `size_max` bytes at offset
    /// `at`, if there are any.
    fn checksum_at(
        &mut self,
        bytes: &[u8],
        at: usize,
        size_max: usize,
        likely: Option<BlockChecksum>,
    ) -> Option<BlockChecksum> {
        if self.guessed >= self.budget {
            return None;
        }
        let from = |at: usize| &bytes[at..bytes.len().min(at + size_max)];
        let rest = from(at);
        let offset = at as u64;

        // Try the likely checksum, and then each type without a context value.
        let without_context = KINDS.map(|kind| BlockChecksum { kind, context: 0 });
        for checksum in likely.into_iter().chain(without_context) {
            if self.block_size(checksum, rest, offset).is_some() {
                return Some(checksum);
            }
        }

        // A compressed block begins with its uncompressed size, which exceeds the block's size.
        let claimed = ByteReader::new(rest).varint().and_then(|it| it.try_into().ok()).unwrap_or(0);
        for size in checksum::possible_sizes(
            &rest[..rest.len().min(GUESSED_SIZE_MAX)],
            /* may_be_zero */ true,
        ) {
            let sealed = &rest[..size + TRAILER];
            let next = at + sealed.len();
            let is_compressed = sealed[size] != 0;
            if is_compressed && !(size..=SIZE_MAX).contains(&claimed) {
                continue;
            }
            // Decompression is expensive, so first check that a block follows.
            if is_compressed && !self.is_worth_trying(from(next)) {
                continue;
            }
            if !self.has_entries(sealed) {
                continue;
            }

            // The next block may follow zero padding. A block begins with one zero byte, so also
            // try the last zero as its start.
            let zeros = from(next).iter().take_while(|it| **it == 0).count();
            let starts = [next, next + zeros.saturating_sub(1)];

            // Derive a context value from this block, and accept it if it verifies the next block.
            for kind in KINDS.into_iter().chain([ChecksumKind::None]) {
                let Some(fitted) = BlockChecksum::fitted(kind, sealed, offset) else { continue };
                for start in starts {
                    if self.block_size(fitted, from(start), start as u64).is_some() {
                        return Some(fitted);
                    }
                }
            }
        }
        None
    }

    /// The size of the intact block that these bytes begin with.
    fn block_size(&mut self, checksum: BlockChecksum, bytes: &[u8], offset: u64) -> Option<usize> {
        let is_summed = checksum.kind != ChecksumKind::None;
        let mut sizes = checksum.block_sizes(bytes, offset);
        let size = sizes.find(|size| is_summed || self.has_entries(&bytes[..size + TRAILER]));
        if size.is_none() {
            self.guessed += bytes.len();
        }
        size
    }

    /// Whether these bytes decompress to a block with valid entries, regardless of their checksum.
    fn has_entries(&mut self, sealed: &[u8]) -> bool {
        let (block, trailer) = sealed.split_at(sealed.len() - TRAILER);
        if self.guessed >= self.budget || (trailer[0] == 0 && !ForeignEntries::may_be(block)) {
            return false;
        }

        // Decompressing a byte is cheaper than searching it for a checksum.
        self.guessed += block.len() / 4;
        let unpacked = self.unpack(sealed).ok();
        let content = unpacked.map(|(_, content)| content).filter(|it| ForeignEntries::may_be(it));
        let mut entries = content.and_then(ForeignEntries::new).unwrap_or_default();
        while entries.advance().is_some() {
            if entries.is_done() {
                return true;
            }
        }
        false
    }

    /// Returns the index of the first candidate format that decompresses a block, and the content.
    /// The block is unsupported only if it is unsupported in every format.
    fn unpack(&mut self, sealed: &[u8]) -> Result<(usize, Vec<u8>), ForeignDecodeError> {
        let mut content = Vec::new();
        let mut error = None;
        for (tried, format) in self.formats.iter().enumerate() {
            match self.unpacker.unpack(*format, sealed, &mut content) {
                Ok(_) => return Ok((tried, content)),
                Err(ForeignDecodeError::Malformed) => error = Some(ForeignDecodeError::Malformed),
                Err(unsupported) => error = error.or(Some(unsupported)),
            }
        }
        Err(error.unwrap_or(ForeignDecodeError::Malformed))
    }

    /// Classifies an intact block, and records it as a data block or in `head`.
    fn classify(&mut self, handle: ForeignHandle, content: &[u8], head: &mut ForeignHead) {
        let mut add_to_meta = |name: &str| {
            let mut value = Vec::new();
            put_varint(&mut value, handle.offset);
            put_varint(&mut value, handle.size);
            head.meta.0.entry(name.to_owned()).or_insert(value);
        };
        let as_properties = || ForeignProperties::decode(content.to_vec()).unwrap_or_default();

        let kind = if self.is_index(handle, content) { None } else { self.first_kind(content) };
        match kind {
            Some(ForeignKind::RangeDeletion) => add_to_meta(RANGES[1]),
            Some(_) if !self.is_past_data => {
                self.data.push(handle);
                return;
            }
            _ if as_properties().0.contains_key("rocksdb.num.entries") => {
                add_to_meta(PROPERTIES[0]);
                head.properties = as_properties();
            }
            _ if PROPERTIES.iter().any(|it| as_properties().0.contains_key(*it)) => {
                head.meta = as_properties()
            }
            _ => {}
        }
        self.is_past_data = true;
    }

    /// Returns the kind of the first entry, if every entry has a valid internal key.
    fn first_kind(&mut self, content: &[u8]) -> Option<ForeignKind> {
        if columnar::data_rows(content).is_some() {
            self.is_columnar = true;
            return Some(ForeignKind::Value);
        }
        if columnar::range_deletion_rows(content).is_some() {
            self.is_columnar = true;
            return Some(ForeignKind::RangeDeletion);
        }
        if self.is_columnar {
            return None;
        }

        let mut entries = ForeignEntries::new(content.to_vec())?;
        let mut first = None;
        let mut has_prefixes = self.has_prefixes;
        while !entries.is_done() {
            let (key, value) = entries.advance()?;
            // Decode with each engine's most permissive format. A later scan reports entries that
            // are invalid in the actual format.
            let [pebble, rocksdb] = [Dialect::Pebble, Dialect::RocksDb].map(|dialect| {
                version_of(key, ForeignFormat { dialect, version: 4, ..ForeignFormat::LEVELDB })
            });
            let (_, trailer, kind) = pebble.or(rocksdb).ok()?;
            if trailer.0 as u8 == 1 {
                let is_prefix =
                    value.first().is_some_and(|it| matches!(it & !0x20, 0 | 0x80..=0x87));
                has_prefixes = Some(has_prefixes != Some(false) && is_prefix);
            }
            first = first.or(Some(kind));
        }
        self.has_prefixes = has_prefixes;
        first
    }

    /// Whether a block is an index. An index must list blocks that precede it in the file. In
    /// addition, either the search found one of the listed blocks as a data block, or all listed
    /// blocks lie in unreadable regions.
    fn is_index(&self, block: ForeignHandle, content: &[u8]) -> bool {
        let is_lost = |handle: &ForeignHandle| {
            let next = self.data.partition_point(|it| it.end() <= handle.offset);
            self.data.get(next).is_none_or(|it| handle.end() <= it.offset)
        };
        let is_index_in = |is_delta, has_first_key| {
            let encoding = IndexEncoding { is_delta, has_first_key, ..IndexEncoding::default() };
            let all = handles(content.to_vec(), encoding).unwrap_or_default();
            if all.last().is_none_or(|last| last.end() > block.offset) {
                return false;
            }
            if all.iter().any(|it| self.data.binary_search(it).is_ok()) {
                return true;
            }
            if !all.iter().all(is_lost) {
                return false;
            }

            // The first entry's value must hold nothing but a handle.
            let mut entries = ForeignEntries::of_index(content.to_vec()).unwrap_or_default();
            entries
                .advance_index(encoding)
                .is_some_and(|(_, _, rest)| rest.iter().all(|it| *it == 0))
        };
        is_index_in(false, false) || is_index_in(true, false) || is_index_in(true, true)
    }
}
