#![doc = include_str!("../../docs/formats/wal.md")]

mod content;
mod payload;
#[cfg(test)]
mod tests;

use serde::Serialize;
use strum::FromRepr;

use super::coding::{ByteReader, FlippedBit, crc32, find_flipped_bit, mix};
use crate::types::FileId;

pub use content::WalRecord;
pub use payload::{BatchPayload, ClosePayload, EndPayload, GapPayload, MarkPayload, TimePayload};

/// Size of a frame's header, in bytes.
pub const FRAME_HEADER_SIZE: usize = 24;

/// Frames are aligned to this many bytes, so their size is a multiple of it too.
pub const FRAME_ALIGN: usize = 8;

/// Size of a whole frame with a payload of `payload_size` bytes.
#[must_use]
pub const fn frame_size(payload_size: usize) -> usize {
    (FRAME_HEADER_SIZE + payload_size + 1).next_multiple_of(FRAME_ALIGN)
}

/// Largest payload, in bytes: 1 GiB.
pub const PAYLOAD_SIZE_MAX: usize = 1 << 30;

/// The first two bytes of a frame.
pub const MAGIC: [u8; 2] = [0xbe, 0xac];

/// The padding byte. It follows the payload one to eight times, up to the next multiple of
/// [`FRAME_ALIGN`].
///
/// This byte has six bits set, so a torn write that leaves a zero in its place never looks like one
/// flipped bit. A torn write may also leave garbage in a sector. Frames are aligned, so every
/// sector that a frame touches holds at least eight bytes of the frame. Eight bytes of garbage are
/// very unlikely to match the frame in all but one bit.
pub const TERMINATOR: u8 = 0xb7;

/// Largest payload that is searched for a flipped bit. In a larger payload, a torn write would too
/// often look like a single flip by chance.
pub const MEND_SIZE_MAX: usize = 4096;

/// Number of bytes of the header that its checksum covers.
const CHECKED_SIZE: usize = FRAME_HEADER_SIZE - 4;

/// The kind of a frame's payload.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, FromRepr, Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
#[repr(u8)]
pub enum FrameKind {
    /// A write batch and its first sequence number: [`BatchPayload`].
    Batch = 1,
    /// A sync mark, which records how far files are synced: [`MarkPayload`].
    Mark = 2,
    /// The store was closed; written twice in a row: [`ClosePayload`].
    Close = 3,
    /// The WAL was rotated and ends here: [`EndPayload`].
    End = 4,
    /// A version edit, in manifests: [`super::edit::Edit`].
    Edit = 5,
    /// In a salvaged WAL, marks the place where bytes were dropped: [`GapPayload`].
    Gap = 6,
    /// The write time of the batches that follow: [`TimePayload`].
    Time = 7,
}

/// The result of [`decode`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded<'a> {
    /// A whole, intact frame.
    Frame {
        /// The kind of the payload.
        kind: FrameKind,
        /// All bytes of this file before this offset were on stable storage when the frame was
        /// written. It is 0 if no bytes were known to be synced.
        synced_upto: u64,
        /// The payload.
        payload: &'a [u8],
        /// Size of the whole frame, in bytes.
        size: usize,
    },
    /// The bytes end inside a frame.
    Torn {
        /// Size of the whole frame in bytes, if its header is complete and intact.
        size: Option<usize>,
    },
    /// The header's bytes are all zero: nothing was written here, or the write was lost.
    Zeros,
    /// The bytes are neither a valid frame nor zeros.
    Damaged {
        /// What was found and what was expected.
        detail: String,
        /// The position of a single flipped bit that explains the corruption, if there is one: the
        /// byte index in the frame, and the bit index in that byte.
        flipped: Option<(usize, u8)>,
    },
}

/// A frame header with a valid checksum: the frame's kind and size can be trusted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Head {
    /// The kind of the payload.
    pub kind: FrameKind,
    /// The offset up to which the file was synced when the frame was written. See
    /// [`Decoded::Frame`].
    pub synced_upto: u64,
    /// Size of the payload in bytes, at most [`PAYLOAD_SIZE_MAX`].
    pub payload_size: usize,
    payload_crc: u32,
    mix: u32,
}

/// Why bytes are not a valid [`Head`].
enum HeadError {
    /// There are fewer than [`FRAME_HEADER_SIZE`] bytes.
    TooShort,
    /// The checksum does not match.
    Checksum { stored: u32, computed: u32 },
    /// The checksum matches, but the content is invalid for this reason.
    Invalid(String),
}

/// Appends a frame that will be written at `offset` in the file `id`. The payload is the
/// concatenation of the parts.
///
/// # Panics
/// When the payload is larger than [`PAYLOAD_SIZE_MAX`], or the offset is not aligned.
pub fn encode(
    out: &mut Vec<u8>,
    id: FileId,
    offset: u64,
    kind: FrameKind,
    synced_upto: u64,
    payload: &[&[u8]],
) {
    let header = encode_header(id, offset, kind, synced_upto, payload);
    assemble(out, &header, payload, Vec::extend_from_slice);
}

/// Appends a frame with this header and payload. `add` is called to append each part of the
/// payload.
#[inline]
pub(crate) fn assemble(
    out: &mut Vec<u8>,
    header: &[u8; FRAME_HEADER_SIZE],
    payload: &[&[u8]],
    mut add: impl FnMut(&mut Vec<u8>, &[u8]),
) {
    out.extend_from_slice(header);
    for part in payload {
        add(out, part);
    }
    let size = payload.iter().map(|part| part.len()).sum();
    out.resize(out.len() + frame_size(size) - FRAME_HEADER_SIZE - size, TERMINATOR);
}

/// The header of a frame as [`encode`] writes it, for writing a large payload without copying it. The
/// payload and the terminator must follow.
///
/// # Panics
/// As [`encode`].
#[must_use]
pub fn encode_header(
    id: FileId,
    offset: u64,
    kind: FrameKind,
    synced_upto: u64,
    payload: &[&[u8]],
) -> [u8; FRAME_HEADER_SIZE] {
    let payload_size: usize = payload.iter().map(|part| part.len()).sum();
    assert!(payload_size <= PAYLOAD_SIZE_MAX, "frame payload is too large: {payload_size} bytes");
    assert!(offset.is_multiple_of(FRAME_ALIGN as u64), "frame offset {offset:#x} is not aligned");

    let mix = mix(id, offset);
    let mut header = [0; FRAME_HEADER_SIZE];
    header[0..2].copy_from_slice(&MAGIC);
    header[2] = kind as u8;
    header[4..8].copy_from_slice(&(payload_size as u32).to_le_bytes());
    header[8..16].copy_from_slice(&synced_upto.to_le_bytes());
    header[16..20].copy_from_slice(&(crc32(payload) ^ mix).to_le_bytes());
    let header_crc = crc32(&[&header[..CHECKED_SIZE]]) ^ mix;
    header[20..24].copy_from_slice(&header_crc.to_le_bytes());
    header
}

/// Decodes the frame at the start of `bytes`, which are at `offset` in the file `id`.
///
/// If a checksum fails, searches for a single flipped bit: always in the header, and in the payload
/// if it has at most [`MEND_SIZE_MAX`] bytes. A flip is reported only if undoing it leaves no other
/// error in the frame.
#[must_use]
pub fn decode(bytes: &[u8], id: FileId, offset: u64) -> Decoded<'_> {
    let start = &bytes[..bytes.len().min(FRAME_HEADER_SIZE)];
    if !start.is_empty() && start.iter().all(|&byte| byte == 0) {
        return Decoded::Zeros;
    }
    match parse(bytes, mix(id, offset)) {
        Ok(head) => decode_body(&head, bytes),
        Err(HeadError::TooShort) => Decoded::Torn { size: None },
        Err(HeadError::Invalid(detail)) => Decoded::Damaged { detail, flipped: None },
        Err(HeadError::Checksum { stored, computed }) => {
            let detail = if bytes.starts_with(&MAGIC) {
                format!("frame header checksum is {stored:08x}, expected {computed:08x}")
            } else {
                format!("no frame begins here: found {:02x}{:02x}", bytes[0], bytes[1])
            };
            let flipped = flipped_bit_in_header(bytes, id, offset, stored, computed);
            Decoded::Damaged { detail, flipped }
        }
    }
}

/// Decodes only the header of the frame at the start of `bytes`; `None` unless it is intact.
#[must_use]
pub fn head(bytes: &[u8], id: FileId, offset: u64) -> Option<Head> {
    // Do a cheap check first, because the search for frames calls this at every occurrence of the
    // magic bytes.
    let plausible = bytes.starts_with(&MAGIC) && bytes.get(3) == Some(&0);
    if plausible { parse(bytes, mix(id, offset)).ok() } else { None }
}

impl Head {
    /// Size of the whole frame, in bytes.
    #[must_use]
    pub fn size(&self) -> usize {
        frame_size(self.payload_size)
    }

    /// Whether `bytes`, which begin with this header, contain the whole frame, intact.
    #[must_use]
    pub fn is_whole(&self, bytes: &[u8]) -> bool {
        let Some((payload, end)) = decode_payload(self, bytes) else { return false };
        is_terminated(end) && crc32(&[payload]) ^ self.mix == self.payload_crc
    }
}

fn parse(bytes: &[u8], mix: u32) -> Result<Head, HeadError> {
    let mut cursor = ByteReader::new(bytes);
    let magic = cursor.array().ok_or(HeadError::TooShort)?;
    let kind = cursor.u8().ok_or(HeadError::TooShort)?;
    let reserved = cursor.u8().ok_or(HeadError::TooShort)?;
    let payload_size = cursor.u32().ok_or(HeadError::TooShort)?;
    let synced_upto = cursor.u64().ok_or(HeadError::TooShort)?;
    let payload_crc = cursor.u32().ok_or(HeadError::TooShort)?;
    let stored = cursor.u32().ok_or(HeadError::TooShort)?;

    let computed = crc32(&[&bytes[..CHECKED_SIZE]]) ^ mix;
    // Rule 5: checksums cover headers.
    if stored != computed {
        return Err(HeadError::Checksum { stored, computed });
    }

    if magic != MAGIC || reserved != 0 {
        return Err(HeadError::Invalid("frame header is not valid in format version 1".to_owned()));
    }
    let payload_size = payload_size as usize;
    if payload_size > PAYLOAD_SIZE_MAX {
        return Err(HeadError::Invalid(format!(
            "payload has {payload_size} bytes, limit is {PAYLOAD_SIZE_MAX}"
        )));
    }
    match FrameKind::from_repr(kind) {
        Some(kind) => Ok(Head { kind, synced_upto, payload_size, payload_crc, mix }),
        None => Err(HeadError::Invalid(format!("unknown frame kind {kind}"))),
    }
}

/// Returns the payload and the terminator, or `None` if the frame is truncated.
fn decode_payload<'a>(head: &Head, bytes: &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    Some(bytes.get(FRAME_HEADER_SIZE..head.size())?.split_at(head.payload_size))
}

fn is_terminated(end: &[u8]) -> bool {
    end.iter().all(|&byte| byte == TERMINATOR)
}

fn decode_body<'a>(head: &Head, bytes: &'a [u8]) -> Decoded<'a> {
    let Some((payload, end)) = decode_payload(head, bytes) else {
        return Decoded::Torn { size: Some(head.size()) };
    };

    let computed = crc32(&[payload]) ^ head.mix;
    // Rule 5: a frame that does not verify is never replayed.
    if computed != head.payload_crc {
        let detail = format!(
            "{} frame's payload checksum is {:08x}, expected {computed:08x}",
            head.kind, head.payload_crc
        );
        let flipped =
            if is_terminated(end) { flipped_bit_in_payload(head, computed) } else { None };
        return Decoded::Damaged { detail, flipped };
    }

    if !is_terminated(end) {
        let detail =
            format!("{} frame ends with {}, expected only b7 padding bytes", head.kind, hex(end));
        return Decoded::Damaged { detail, flipped: flipped_bit_in_terminator(head, end) };
    }

    Decoded::Frame { kind: head.kind, synced_upto: head.synced_upto, payload, size: head.size() }
}

/// The flipped bit that explains why the payload's checksum is `computed`, if the payload is small.
fn flipped_bit_in_payload(head: &Head, computed: u32) -> Option<(usize, u8)> {
    if head.payload_size > MEND_SIZE_MAX {
        return None;
    }
    match find_flipped_bit(head.payload_crc, computed, head.payload_size)? {
        FlippedBit::Data { byte, bit } => Some((FRAME_HEADER_SIZE + byte, bit)),
        // The stored checksum cannot have the flipped bit, since the header's checksum matches.
        FlippedBit::Checksum { .. } => None,
    }
}

/// The flipped bit in the terminator, if there is exactly one.
fn flipped_bit_in_terminator(head: &Head, end: &[u8]) -> Option<(usize, u8)> {
    let mut wrong = (0..end.len()).filter(|&index| end[index] != TERMINATOR);
    let index = wrong.next()?;
    let difference = end[index] ^ TERMINATOR;
    if wrong.next().is_some() || difference.count_ones() != 1 {
        return None;
    }
    Some((FRAME_HEADER_SIZE + head.payload_size + index, difference.trailing_zeros() as u8))
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The flipped bit in a header, if the repaired header is valid and its payload (if small and
/// complete) is intact.
fn flipped_bit_in_header(
    bytes: &[u8],
    id: FileId,
    offset: u64,
    stored: u32,
    computed: u32,
) -> Option<(usize, u8)> {
    let (byte, bit) = find_flipped_bit(stored, computed, CHECKED_SIZE)?.position(CHECKED_SIZE);
    let mut header: [u8; FRAME_HEADER_SIZE] = ByteReader::new(bytes).array()?;
    header[byte] ^= 1 << bit;
    let head = head(&header, id, offset)?;
    let intact = head.payload_size > MEND_SIZE_MAX
        || decode_payload(&head, bytes).is_none()
        || head.is_whole(bytes);
    intact.then_some((byte, bit))
}
