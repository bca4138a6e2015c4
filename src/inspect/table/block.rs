//! Decodes a stored block, and recovers its content where possible.
//!
//! A block with a single flipped bit is used with that bit corrected, but is still reported as
//! corrupt.

use std::path::Path;

use super::dictionary::LazyDictionary;
use crate::error::Result;
use crate::format::block::zstd::Dictionary;
use crate::format::block::{self, Block, BlockKind, Codec, TRAILER_SIZE, Verified};
use crate::format::bloom_filter::Filter;
use crate::format::coding::{self, mix};
use crate::format::table::{Handle, Properties, Root, leaves};
use crate::inspect::finding::{Code, Finding};
use crate::types::FileId;
use crate::vfs::File;

/// A stored block, decoded as far as possible.
#[derive(Debug)]
pub(super) struct StoredBlock {
    id: FileId,
    pub(super) kind: BlockKind,
    pub(super) handle: Handle,
    /// The raw bytes from the file, without corrections.
    pub(super) bytes: Vec<u8>,
    pub(super) error: Option<String>,
    /// The single flipped bit that explains the corruption: (offset in the file, bit).
    pub(super) flipped: Option<(u64, u8)>,
    /// The decoded content, with a flipped bit corrected; `None` if it is unrecoverable.
    pub(super) content: Option<Vec<u8>>,
}

impl StoredBlock {
    /// Reads and decodes a block that should be of this kind.
    pub(super) fn read(
        file: &dyn File,
        id: FileId,
        kind: BlockKind,
        handle: Handle,
        dictionary: &LazyDictionary,
    ) -> Result<StoredBlock> {
        let open = |bytes: &[u8]| -> Result<Result<Vec<u8>, String>> {
            Ok(match block::verify_kind(kind, bytes, id, handle.offset) {
                Ok(block) => decode(kind, &block, dictionary.get(file, id, block.codec)?),
                Err(reason) => Err(reason),
            })
        };

        let bytes = read_part(file, handle)?;
        let opened = open(&bytes)?;
        let error = opened.as_ref().err().cloned();
        let stored = StoredBlock { id, kind, handle, bytes, error, flipped: None, content: None };
        if let Ok(content) = opened {
            return Ok(StoredBlock { content: Some(content), ..stored });
        }

        let flipped = flipped_bit(&stored.bytes, id, handle.offset);
        let corrected = StoredBlock { flipped, ..stored };
        Ok(match open(&corrected.sealed())? {
            Ok(content) => StoredBlock { content: Some(content), ..corrected },
            Err(_) => StoredBlock { flipped: None, ..corrected },
        })
    }

    /// Returns the stored bytes with the flipped bit corrected.
    pub(super) fn sealed(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        correct_flip(&mut bytes, self.handle.offset, self.flipped);
        bytes
    }

    /// Returns the block's codec, if its checksum verifies.
    pub(super) fn codec(&self) -> Option<Codec> {
        block::verify(&self.sealed(), self.id, self.handle.offset).ok().map(|block| block.codec)
    }

    pub(super) fn finding(&self, path: &Path) -> Option<Finding> {
        let finding =
            Finding::new(code(self.kind), path, self.error.clone()?).at_block(self.handle);
        Some(finding.because(self.flipped.map_or(String::new(), explain)))
    }
}

/// Returns a block's content, if it is well-formed.
fn decode(
    kind: BlockKind,
    block: &Verified<'_>,
    dictionary: Option<&Dictionary>,
) -> Result<Vec<u8>, String> {
    let mut content = Vec::new();
    block.unpack(dictionary, &mut content)?;
    let accepted = match kind {
        BlockKind::Data => Block::new(content.clone()).map(drop),
        BlockKind::Index => leaves(&content).map(drop),
        BlockKind::Filter => Filter::decode(&content).map(drop),
        BlockKind::Properties => Properties::decode(&content).map(drop),
        BlockKind::Root => Root::decode(&content).map(drop),
    };
    accepted.map(|()| content).map_err(|reason| format!("{kind} block: {reason}"))
}

/// Returns the finding code for a corrupt block of this kind.
pub(super) fn code(kind: BlockKind) -> Code {
    match kind {
        BlockKind::Data => Code::BlockCorrupt,
        BlockKind::Index | BlockKind::Root => Code::IndexCorrupt,
        BlockKind::Filter => Code::FilterCorrupt,
        BlockKind::Properties => Code::PropertiesCorrupt,
    }
}

/// Reads the bytes at `handle`; fewer if the file ends early.
pub(super) fn read_part(file: &dyn File, handle: Handle) -> Result<Vec<u8>> {
    let limit = file.size()?.saturating_sub(handle.offset).min(u64::from(handle.size));
    let mut bytes = vec![0; limit as usize];
    let read = file.read_at(&mut bytes, handle.offset)?;
    bytes.truncate(read);
    Ok(bytes)
}

/// Finds the single flipped bit that explains a block's checksum mismatch: (offset in the file,
/// bit).
///
/// The probability of a false match is eight times the block's size divided by 2³². That matters
/// for a long block, so the caller also checks that the corrected block can be decoded.
fn flipped_bit(sealed: &[u8], id: FileId, offset: u64) -> Option<(u64, u8)> {
    if sealed.len() <= TRAILER_SIZE || block::verify(sealed, id, offset).is_ok() {
        return None;
    }
    let found = block::mix_of(sealed)?;
    let size = sealed.len() - size_of::<u32>();
    let (byte, bit) = coding::find_flipped_bit(found, mix(id, offset), size)?.position(size);
    Some((offset + byte as u64, bit))
}

/// Corrects a flipped bit in `bytes`, which begin at file offset `offset`.
pub(super) fn correct_flip(bytes: &mut [u8], offset: u64, flipped: Option<(u64, u8)>) {
    if let Some((place, bit)) = flipped
        && let Some(wrong) = bytes.get_mut((place - offset) as usize)
    {
        *wrong ^= 1 << bit;
    }
}

/// Describes a flipped bit, as in `one flipped bit explains it: bit 3 at 0x1271`.
pub(super) fn explain((offset, bit): (u64, u8)) -> String {
    format!("one flipped bit explains it: bit {bit} at {offset:#x}")
}
