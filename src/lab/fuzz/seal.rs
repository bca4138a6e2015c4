//! Recomputes checksums over mutated bytes ("sealing"), so that fuzz inputs reach the code behind
//! the checksum checks.

use crate::format::block::{self, BlockKind, TRAILER_SIZE};
use crate::format::coding::{crc32, mix};
use crate::format::frame::{FRAME_ALIGN, FRAME_HEADER_SIZE, MAGIC, TERMINATOR, frame_size};
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::format::table::{BlockPlace, FOOTER_SIZE, Footer, Handle, Root, leaves};
use crate::types::FileId;

/// The offset of the file id in the header of a WAL or manifest.
const ID_OFFSET: usize = 16;

/// How many bytes of a footer its checksum covers.
const FOOTER_CHECKED_SIZE: usize = 52;

/// The maximum number of data blocks to correct in an SSTable. A malicious index may list one block
/// many times.
const BLOCKS_MAX: usize = 64;

/// Returns the bytes unchanged, and also with checksums corrected by `seal` if that makes a difference.
pub(super) fn raw_and_sealed(bytes: &[u8], seal: impl FnOnce(&mut [u8])) -> Vec<Vec<u8>> {
    let mut sealed = bytes.to_vec();
    seal(&mut sealed);
    if sealed == bytes { vec![sealed] } else { vec![bytes.to_vec(), sealed] }
}

/// Corrects all checksums of a file of any kind.
pub(super) fn file(bytes: &mut [u8]) {
    if FileKind::sniff(bytes).is_some() {
        header(bytes);
        let id = FileId(u64::from_le_bytes(field(bytes, ID_OFFSET)));
        frames(bytes, id, HEADER_SIZE, HEADER_SIZE as u64);
    } else if Footer::has_magic(bytes) {
        table(bytes);
    }
}

/// Corrects the checksum in the header of a WAL or manifest, if the file is long enough.
pub(super) fn header(bytes: &mut [u8]) {
    if let Some(bytes) = bytes.get_mut(..HEADER_SIZE) {
        set_crc(bytes, HEADER_SIZE - 4, 0);
    }
}

/// Corrects the checksums of consecutive frames. The first frame begins at `bytes[start]`. Its
/// checksum is computed as if it were at offset `at` in the file `id`.
pub(super) fn frames(bytes: &mut [u8], id: FileId, mut start: usize, mut at: u64) {
    while let Some(frame) = bytes.get_mut(start..).filter(|rest| rest.len() >= FRAME_HEADER_SIZE) {
        let mut size = FRAME_ALIGN;
        if frame.starts_with(&MAGIC) {
            let payload_size = u32::from_le_bytes(field(frame, 4)) as usize;
            size = frame_size(payload_size);
            if let Some(payload) = frame.get(FRAME_HEADER_SIZE..FRAME_HEADER_SIZE + payload_size) {
                let crc = crc32(&[payload]) ^ mix(id, at);
                frame[16..20].copy_from_slice(&crc.to_le_bytes());
            }
            if let Some(end) = frame.get_mut(FRAME_HEADER_SIZE + payload_size..size) {
                end.fill(TERMINATOR);
            }
            set_crc(frame, FRAME_HEADER_SIZE - 4, mix(id, at));
        }
        start += size;
        at += size as u64;
    }
}

/// Corrects the checksum of a block at `offset` in the file `id`.
pub(super) fn block(bytes: &mut [u8], id: FileId, offset: u64) {
    if bytes.len() >= TRAILER_SIZE {
        set_crc(bytes, bytes.len() - 4, mix(id, offset));
    }
}

/// Corrects the checksum of a footer at `offset` in its file.
pub(super) fn footer(bytes: &mut [u8], offset: u64) {
    if bytes.len() == FOOTER_SIZE {
        let id = FileId(u64::from_le_bytes(field(bytes, 0)));
        set_crc(bytes, FOOTER_CHECKED_SIZE, mix(id, offset));
    }
}

/// Corrects the checksums of an SSTable: the footer, the blocks it lists, and the data blocks in
/// the index.
fn table(bytes: &mut [u8]) {
    let Some(start) = bytes.len().checked_sub(FOOTER_SIZE) else { return };
    footer(&mut bytes[start..], start as u64);
    let Ok(footer) = Footer::decode(&bytes[start..], start as u64) else { return };
    let root = footer.root(bytes.len() as u64);
    for handle in [footer.filter, footer.properties, footer.index].into_iter().chain(root) {
        block_at(bytes, footer.id, handle);
    }

    let content = |bytes: &[u8], kind, handle| {
        let stored = range(handle).and_then(|range| bytes.get(range))?.to_vec();
        block::unseal(kind, stored, footer.id, handle.offset).ok()
    };
    let Some(index) = content(bytes, BlockKind::Index, footer.index) else { return };
    let leaves = leaves(&index).unwrap_or_default();
    let values = leaves.iter().flat_map(|(_, leaf)| (0..leaf.count()).map(|at| leaf.value(at)));
    for place in values.take(BLOCKS_MAX).filter_map(BlockPlace::decode) {
        block_at(bytes, footer.id, place.handle);
    }

    // Rebuild the root block from the Bloom filter and the index.
    let filter = content(bytes, BlockKind::Filter, footer.filter).unwrap_or_default();
    if let Some(place) = root
        && let Ok(made) =
            Root::build(footer.id, (footer.filter.offset, &filter), (footer.index.offset, &index))
        && place.size as usize == made.len() + TRAILER_SIZE
        && let Some(old) = range(place).and_then(|range| bytes.get_mut(range))
    {
        old[..made.len()].copy_from_slice(&made);
        block_at(bytes, footer.id, place);
    }
}

fn block_at(bytes: &mut [u8], id: FileId, handle: Handle) {
    if let Some(bytes) = range(handle).and_then(|range| bytes.get_mut(range)) {
        block(bytes, id, handle.offset);
    }
}

fn range(handle: Handle) -> Option<std::ops::Range<usize>> {
    Some(usize::try_from(handle.offset).ok()?..usize::try_from(handle.end()?).ok()?)
}

/// Computes the checksum of `bytes[..at]`, and stores it at `at`.
fn set_crc(bytes: &mut [u8], at: usize, mix: u32) {
    let crc = crc32(&[&bytes[..at]]) ^ mix;
    bytes[at..at + 4].copy_from_slice(&crc.to_le_bytes());
}

/// Returns the `N` bytes at offset `at`, or zeros if they are out of bounds.
fn field<const N: usize>(bytes: &[u8], at: usize) -> [u8; N] {
    bytes.get(at..).and_then(|rest| rest.first_chunk()).map_or([0; N], |field| *field)
}
