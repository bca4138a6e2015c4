//! The decoded content of a WAL frame of any kind.

use super::{
    BatchPayload, ClosePayload, EndPayload, FrameKind, GapPayload, MarkPayload, TimePayload,
    frame_size,
};
use crate::format::batch::{self, Op};
use crate::types::{FileNumber, SeqNo};

/// The decoded content of a WAL frame.
#[derive(Clone, Copy, Debug)]
pub enum WalRecord<'a> {
    /// A write batch and its number of operations.
    Batch(BatchPayload<'a>, u64),
    /// A sync mark.
    Mark(MarkPayload),
    /// The store was closed.
    Close(ClosePayload),
    /// The WAL was rotated.
    End(EndPayload),
    /// A salvage dropped some bytes here.
    Gap(GapPayload),
    /// The write time of the batches that follow.
    Time(TimePayload),
    /// Content that does not belong in a WAL, or cannot be decoded.
    Nonsense,
}

impl<'a> WalRecord<'a> {
    /// Decodes the payload of the intact frame at `offset`.
    pub(crate) fn decode(
        kind: FrameKind,
        offset: u64,
        payload: &'a [u8],
    ) -> Result<WalRecord<'a>, String> {
        match kind {
            FrameKind::Batch => {
                let decoded = BatchPayload::decode(payload)?;
                let count = u64::from(batch::validate(decoded.batch)?);
                if decoded.first.0 + count > SeqNo::MAX.0 {
                    return Err("the batch's sequence numbers exceed the maximum".to_owned());
                }
                Ok(WalRecord::Batch(decoded, count))
            }
            FrameKind::Mark => MarkPayload::decode(payload).map(WalRecord::Mark),
            FrameKind::Close => {
                let close = ClosePayload::decode(payload)?;
                let second = close.wal_end.checked_add(frame_size(payload.len()) as u64);
                if close.wal_end != offset && second != Some(offset) {
                    return Err(format!(
                        "the close frame records a wrong WAL end offset, {:#x}",
                        close.wal_end
                    ));
                }
                Ok(WalRecord::Close(close))
            }
            FrameKind::End => {
                let end = EndPayload::decode(payload)?;
                if end.wal_end != offset {
                    return Err(format!(
                        "the end frame records a wrong WAL end offset, {:#x}",
                        end.wal_end
                    ));
                }
                Ok(WalRecord::End(end))
            }
            FrameKind::Gap => GapPayload::decode(payload).map(WalRecord::Gap),
            FrameKind::Time => TimePayload::decode(payload).map(WalRecord::Time),
            FrameKind::Edit => Err("a manifest edit does not belong in a WAL".to_owned()),
        }
    }

    /// For a sync mark or a close frame, returns the manifest's number and the offset up to which
    /// the manifest was synced.
    pub(crate) fn manifest_promise(&self) -> Option<(FileNumber, u64)> {
        match self {
            WalRecord::Mark(mark) => Some((mark.manifest, mark.manifest_synced)),
            WalRecord::Close(close) => Some((close.manifest, close.manifest_synced)),
            _ => None,
        }
    }

    /// The operations of a batch with their sequence numbers, up to the first corrupt operation.
    pub fn ops(&self) -> impl Iterator<Item = (SeqNo, Op<'a>)> + use<'a> {
        let (first, encoded): (SeqNo, &'a [u8]) = match self {
            WalRecord::Batch(payload, _) => (payload.first, payload.batch),
            _ => (SeqNo::ZERO, &[]),
        };
        let ops = batch::Decoder::new(encoded).into_iter().flatten().map_while(|op| op.ok());
        (first.0..).map(SeqNo).zip(ops)
    }
}
