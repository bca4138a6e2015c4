//! Finds the sequence number of a range delete that ran beside other clients' writes.

use std::ops::RangeInclusive;

use crate::error::{Error, Result};
use crate::format::batch::Op;
use crate::inspect::wal::{WalItem, read_wal};
use crate::inspect::wal_history::{PastWal, WalHistory};
use crate::types::SeqNo;

/// Returns the range delete among `seqnos` whose stored bounds `is_wanted` accepts. Returns `None` if
/// the WALs have no such delete, or several.
pub(crate) fn only_range_delete(
    history: &WalHistory,
    seqnos: RangeInclusive<SeqNo>,
    is_wanted: impl Fn(&[u8], &[u8]) -> bool,
) -> Result<Option<SeqNo>> {
    let mut found = Vec::new();
    for PastWal { wal, seqnos: logged, .. } in &history.wals {
        if !wal.is_live && logged.as_ref().is_none_or(|it| it.end() < seqnos.start()) {
            continue;
        }
        read_wal::<Error>(&*wal.file, &wal.expect, &mut |item| {
            let WalItem::Frame(frame) = item else { return Ok(()) };
            for (seqno, op) in frame.content.ops() {
                if let Op::DeleteRange { from, to } = op
                    && seqnos.contains(&seqno)
                    && is_wanted(from, to)
                {
                    found.push(seqno);
                }
            }
            Ok(())
        })?;
    }
    Ok(if let [only] = found[..] { Some(only) } else { None })
}
