//! The payloads of WAL frames, and their encodings.

use crate::format::coding::ByteReader;
use crate::types::{FileNumber, SeqNo};

/// The payload of [`FrameKind::Batch`](super::FrameKind::Batch): a write batch and its sequence number.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BatchPayload<'a> {
    /// The sequence number of the batch's first operation; the others are consecutive.
    pub first: SeqNo,
    /// The encoded batch, as [`crate::format::batch`] describes it; not yet checked.
    pub batch: &'a [u8],
}

impl<'a> BatchPayload<'a> {
    /// Decodes a payload, but not the batch in it: see [`crate::format::batch::Decoder`].
    ///
    /// # Errors
    /// The payload is too short, or its sequence number is out of range.
    pub fn decode(payload: &'a [u8]) -> Result<BatchPayload<'a>, String> {
        let Some((first, batch)) = payload.split_first_chunk() else {
            return Err(wrong_size("batch", payload, "at least 8"));
        };
        let first = SeqNo(u64::from_le_bytes(*first));
        if first == SeqNo::ZERO || first > SeqNo::MAX {
            return Err(format!("batch begins with invalid sequence number {first}"));
        }
        Ok(BatchPayload { first, batch })
    }

    /// Encodes the sequence number that begins the payload. The encoded batch must follow it.
    #[must_use]
    pub fn encode_first(first: SeqNo) -> [u8; 8] {
        first.0.to_le_bytes()
    }
}

/// The payload of [`FrameKind::Mark`](super::FrameKind::Mark): how far the manifest was synced when
/// the mark was written. The frame's `synced_upto` records how far the WAL was synced.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MarkPayload {
    /// The current manifest.
    pub manifest: FileNumber,
    /// The manifest was synced up to this offset.
    pub manifest_synced: u64,
}

impl MarkPayload {
    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> [u8; 16] {
        join([self.manifest.0, self.manifest_synced])
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload has the wrong size.
    pub fn decode(payload: &[u8]) -> Result<MarkPayload, String> {
        let [manifest, manifest_synced] = split("mark", payload)?;
        Ok(MarkPayload { manifest: FileNumber(manifest), manifest_synced })
    }
}

/// The payload of [`FrameKind::Close`](super::FrameKind::Close), written twice in a row by a clean close.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClosePayload {
    /// The end of the WAL: the offset of the first of the two close frames.
    pub wal_end: u64,
    /// The current manifest.
    pub manifest: FileNumber,
    /// The manifest was synced up to this offset.
    pub manifest_synced: u64,
}

impl ClosePayload {
    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> [u8; 24] {
        join([self.wal_end, self.manifest.0, self.manifest_synced])
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload has the wrong size.
    pub fn decode(payload: &[u8]) -> Result<ClosePayload, String> {
        let [wal_end, manifest, manifest_synced] = split("close", payload)?;
        Ok(ClosePayload { wal_end, manifest: FileNumber(manifest), manifest_synced })
    }
}

/// The payload of [`FrameKind::End`](super::FrameKind::End), the last frame of a rotated WAL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EndPayload {
    /// The end of the WAL: the offset of this frame.
    pub wal_end: u64,
}

impl EndPayload {
    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> [u8; 8] {
        join([self.wal_end])
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload has the wrong size.
    pub fn decode(payload: &[u8]) -> Result<EndPayload, String> {
        let [wal_end] = split("end", payload)?;
        Ok(EndPayload { wal_end })
    }
}

/// The payload of [`FrameKind::Gap`](super::FrameKind::Gap). Only a salvage writes it, in place of
/// bytes of the corrupt WAL that could not be recovered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct GapPayload {
    /// The offset of the dropped bytes in the corrupt WAL.
    pub offset: u64,
    /// The number of dropped bytes.
    pub size: u64,
}

impl GapPayload {
    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> [u8; 16] {
        join([self.offset, self.size])
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload has the wrong size.
    pub fn decode(payload: &[u8]) -> Result<GapPayload, String> {
        let [offset, size] = split("gap", payload)?;
        Ok(GapPayload { offset, size })
    }
}

/// The payload of [`FrameKind::Time`](super::FrameKind::Time): the batches up to the next such frame were written within
/// [`MARK_MS`](crate::format::timeline::MARK_MS) of this time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimePayload {
    /// The sequence number of the next operation.
    pub first: SeqNo,
    /// The system clock's time, in milliseconds since 1970.
    pub time_ms: u64,
}

impl TimePayload {
    /// Encodes the payload.
    #[must_use]
    pub fn encode(&self) -> [u8; 16] {
        join([self.first.0, self.time_ms])
    }

    /// Decodes the payload.
    ///
    /// # Errors
    /// The payload has the wrong size, or its sequence number is out of range.
    pub fn decode(payload: &[u8]) -> Result<TimePayload, String> {
        let [first, time_ms] = split("time", payload)?;
        if !(1..=SeqNo::MAX.0).contains(&first) {
            return Err(format!("time frame has invalid sequence number {first}"));
        }
        Ok(TimePayload { first: SeqNo(first), time_ms })
    }
}

/// Concatenates the numbers in little-endian form. `BYTES` must be eight times `COUNT`.
fn join<const COUNT: usize, const BYTES: usize>(numbers: [u64; COUNT]) -> [u8; BYTES] {
    let mut bytes = [0; BYTES];
    for (place, number) in bytes.as_chunks_mut().0.iter_mut().zip(numbers) {
        *place = number.to_le_bytes();
    }
    bytes
}

fn split<const COUNT: usize>(what: &str, payload: &[u8]) -> Result<[u64; COUNT], String> {
    let mut cursor = ByteReader::new(payload);
    let mut numbers = [0; COUNT];
    for number in &mut numbers {
        *number = cursor.u64().ok_or_else(|| wrong_size(what, payload, COUNT * 8))?;
    }
    if cursor.is_empty() { Ok(numbers) } else { Err(wrong_size(what, payload, COUNT * 8)) }
}

fn wrong_size(what: &str, payload: &[u8], expected: impl std::fmt::Display) -> String {
    format!("{what} payload has {} bytes, expected {expected}", payload.len())
}
