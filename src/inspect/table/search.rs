//! Finds blocks without an index, by scanning from a block's start for a matching trailer.
//!
//! A trailer records the block's kind, compression and content size, and its checksum covers the
//! whole block. So only a few offsets can be a block's end, and the checksum identifies the right
//! one. After a corrupt region, the search resumes at the end of each plausible trailer.

use super::data::{DataBlock, DataReader};
use crate::error::Result;
use crate::format::block::{
    Block, BlockKind, CONTENT_SIZE_MAX, Codec, TRAILER_SIZE, mix_of, unseal,
};
use crate::format::coding::mix;
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::{BlockPlace, Handle, IndexBuilder, IndexForm};
use crate::record::FileWindow;
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

/// How many bytes to examine at a time.
const STRIDE: usize = 256 << 10;

/// The maximum distance in bytes from a candidate block start at which to look for the block's end.
const REACH_MAX: u64 = 16 << 20;

/// The maximum number of candidate start offsets to try after a corrupt block.
const TRIES_MAX: u32 = 4096;

/// A region found by scanning an SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ScannedRegion {
    /// An intact block.
    Block(BlockKind, Handle),
    /// Bytes that are not an intact block.
    Gap(Handle),
}

/// Derives the file id from the block checksums, if the file begins with a data block. Only the
/// 32-bit folded form of the id, which is mixed into the checksums, can be recovered.
///
/// Also returns whether two blocks agree on the id. A single block proves nothing: any bytes match
/// their checksum for some id.
pub(super) fn folded_id(file: &dyn File) -> Result<Option<(FileId, bool)>> {
    let Some((first, end)) = data_block_at(file, 0)? else { return Ok(None) };
    let has_block = |id, start| -> Result<bool> {
        let mut search = BlockSearch::new(file, id, start, file.size()?);
        while let Some(found) = search.next()? {
            if matches!(found, ScannedRegion::Block(..)) {
                return Ok(true);
            }
        }
        Ok(false)
    };
    if has_block(first, end)? {
        return Ok(Some((first, true)));
    }
    Ok(Some(match data_block_at(file, end)? {
        Some((second, end)) if has_block(second, end)? => (second, true),
        _ => (first, false),
    }))
}

/// If a data block begins at `start`, returns the 32-bit file id that makes its checksum match, and
/// the block's end offset.
fn data_block_at(file: &dyn File, start: u64) -> Result<Option<(FileId, u64)>> {
    let size = (file.size()? - start).min(REACH_MAX);
    let mut window = FileWindow::growing(file, start + size);
    let bytes = window.get(start, size)?;
    let mut ends = (1..bytes.len().saturating_sub(TRAILER_SIZE - 1)).filter(|&end| {
        trailer(&bytes[end..])
            .is_some_and(|found| found.kind == BlockKind::Data && found.fits(end as u64))
    });
    Ok(ends.find_map(|end| {
        let sealed = &bytes[..end + TRAILER_SIZE];
        let id = FileId(u64::from(mix_of(sealed)? ^ mix(FileId(0), start)));
        let block = Block::new(unseal(BlockKind::Data, sealed.to_vec(), id, start).ok()?).ok()?;
        let kinds = (0..block.count()).all(|entry| block.trailer(entry).kind().is_some());
        (kinds && block.verify_order().is_ok()).then_some((id, start + sealed.len() as u64))
    }))
}

/// The data blocks of an SSTable without a usable index.
pub(super) struct FoundBlocks {
    /// The id mixed into the blocks' checksums.
    pub(super) id: FileId,
    /// An index of the blocks found. Each gap between them is listed as if it were a block.
    pub(super) index: Index,
    /// The end offset of the last block found. Set only if later data blocks may have been lost.
    pub(super) truncated_at: Option<u64>,
}

/// Finds the data blocks before `limit`. Returns `None` if there are none.
pub(super) fn data_blocks(file: &dyn File, id: FileId, limit: u64) -> Result<Option<FoundBlocks>> {
    let mut search = BlockSearch::new(file, id, 0, limit);
    let mut data = DataReader::new(file, id, limit);
    let mut index = IndexBuilder::new(IndexForm::WholeKeys);
    let mut end = 0;
    let mut last = None;
    let mut is_whole = false;
    while let Some(found) = search.next()? {
        let handle = match found {
            ScannedRegion::Block(BlockKind::Data, handle) => handle,
            ScannedRegion::Block(_, handle) => {
                is_whole = handle.offset == end;
                break;
            }
            ScannedRegion::Gap(_) => continue,
        };
        let DataBlock { block, findings, .. } = data.read(handle, None, last.as_ref())?;
        if !findings.is_empty() {
            continue;
        }
        let Some(block) = block else { continue };

        let first = block.key(0);
        if end < handle.offset {
            // Unreadable bytes precede this block. Add an index entry for them, with the largest
            // internal key that sorts before this block's first key.
            let trailer = Trailer(first.trailer.0.saturating_add(1));
            let between = Handle { offset: end, size: (handle.offset - end) as u32 };
            let place = BlockPlace { handle: between, expires_ms: None };
            index.add(&first.user, InternalKey { trailer, ..first.clone() }, place);
        }
        let largest = block.key(block.count() - 1);
        index.add(&first.user, largest.clone(), BlockPlace { handle, expires_ms: None });
        end = handle.end().unwrap_or(limit);
        last = Some(largest);
        data.recycle(block);
    }

    if last.is_none() {
        return Ok(None);
    }
    let mut content = Vec::new();
    index.finish(&mut content);
    let found = Index::new(content, end).ok();
    let truncated_at = (!is_whole).then_some(end);
    Ok(found.map(|index| FoundBlocks { id, index, truncated_at }))
}

#[derive(Debug)]
pub(super) struct BlockSearch<'f> {
    window: FileWindow<&'f dyn File>,
    id: FileId,
    at: u64,
    /// The offset at which the search stops: the end of the file, or the end of the data blocks.
    limit: u64,
}

impl<'f> BlockSearch<'f> {
    pub(super) fn new(file: &'f dyn File, id: FileId, start: u64, limit: u64) -> BlockSearch<'f> {
        BlockSearch { window: FileWindow::growing(file, limit), id, at: start, limit }
    }

    pub(super) fn next(&mut self) -> Result<Option<ScannedRegion>> {
        if self.at >= self.limit {
            return Ok(None);
        }
        let found = match self.block_at(self.at, self.limit)? {
            Some((kind, handle)) => ScannedRegion::Block(kind, handle),
            None => ScannedRegion::Gap(self.gap_at(self.at)?),
        };
        let (ScannedRegion::Block(_, handle) | ScannedRegion::Gap(handle)) = found;
        self.at = handle.end().unwrap_or(self.limit);
        Ok(Some(found))
    }

    /// The intact block that begins at `start` and ends before `limit`.
    fn block_at(&mut self, start: u64, limit: u64) -> Result<Option<(BlockKind, Handle)>> {
        let mix = mix(self.id, start);
        let mut hasher = crc32fast::Hasher::new();
        let mut hashed = 0;
        let mut at = start;
        while at + TRAILER_SIZE as u64 <= limit {
            let bytes = self.window.get(at, (limit - at).min((STRIDE + TRAILER_SIZE) as u64))?;
            let Some(places) = (bytes.len() + 1).checked_sub(TRAILER_SIZE) else { break };
            let places = places.min(STRIDE);

            let mut from = 0;
            for end in 0..places {
                let stored = at - start + end as u64;
                let fits = |found: BlockTrailer| stored > 0 && found.fits(stored);
                if bytes[end] > BlockKind::Root as u8 || !trailer(&bytes[end..]).is_some_and(fits) {
                    continue;
                }

                hasher.update(&bytes[from..end]);
                from = end;
                let mut whole = hasher.clone();
                whole.update(&bytes[end..end + 8]);
                let crc = whole.finalize() ^ mix;
                if bytes[end + 8..end + TRAILER_SIZE] == crc.to_le_bytes() {
                    let size = stored + TRAILER_SIZE as u64;
                    let kind = BlockKind::from_repr(bytes[end]).unwrap_or(BlockKind::Data);
                    let handle = Handle { offset: start, size: size as u32 };
                    return Ok(Some((kind, handle)));
                }
            }

            hasher.update(&bytes[from..places]);
            hashed += places as u64;
            at += places as u64;
            if hashed > u64::from(CONTENT_SIZE_MAX) {
                break;
            }
        }
        Ok(None)
    }

    /// Returns the unreadable range from `start` to the next intact block. The caller has found no
    /// intact block at `start`.
    fn gap_at(&mut self, start: u64) -> Result<Handle> {
        let mut tries = 0;
        let mut at = start;
        while at + TRAILER_SIZE as u64 <= self.limit && tries < TRIES_MAX {
            let size = (self.limit - at).min((STRIDE + TRAILER_SIZE) as u64);
            let bytes = self.window.get(at, size)?;
            let Some(places) = (bytes.len() + 1).checked_sub(TRAILER_SIZE) else { break };
            let next = (0..places).find(|&end| trailer(&bytes[end..]).is_some());
            let Some(end) = next else {
                at += places as u64;
                continue;
            };

            let next_at = at + (end + TRAILER_SIZE) as u64;
            let reach = self.limit.min(next_at + REACH_MAX);
            if self.block_at(next_at, reach)?.is_some() {
                return Ok(Handle { offset: start, size: (next_at - start) as u32 });
            }
            tries += 1;
            at += end as u64 + 1;
        }
        let size = (self.limit - start).min(u64::from(u32::MAX));
        Ok(Handle { offset: start, size: size as u32 })
    }
}

/// The fields of a block trailer.
pub(super) struct BlockTrailer {
    pub(super) kind: BlockKind,
    pub(super) is_compressed: bool,
    /// The size of the uncompressed content in bytes.
    pub(super) size: u32,
}

impl BlockTrailer {
    /// Whether this trailer is plausible for a block whose stored content has `stored` bytes.
    fn fits(&self, stored: u64) -> bool {
        let size = u64::from(self.size);
        if self.is_compressed { size <= stored.saturating_mul(256) } else { size == stored }
    }
}

pub(super) fn trailer(bytes: &[u8]) -> Option<BlockTrailer> {
    let [kind, compression, 0, 0, s0, s1, s2, s3, ..] = *bytes else { return None };
    let size = u32::from_le_bytes([s0, s1, s2, s3]);
    let kind = BlockKind::from_repr(kind)?;
    Codec::from_repr(compression)?;
    let trailer = BlockTrailer { kind, is_compressed: compression > 0, size };
    (size > 0 && size <= CONTENT_SIZE_MAX).then_some(trailer)
}
