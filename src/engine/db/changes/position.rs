//! Positions in the change feed, and their text format.

use std::fmt;
use std::str::FromStr;

use super::frames::{TRAIL_SIZE, Trail};
use crate::error::{Error, Result};
use crate::types::{FileNumber, SeqNo};

/// A position in the history of one store, from which
/// [`Db::changes_since`](crate::Db::changes_since) resumes. Store it as text, using `to_string` and
/// `parse`. The text contains only digits, letters and dashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangePosition {
    pub(super) seqno: SeqNo,
    pub(super) log: FileNumber,
    /// Ties the position to one store and WAL: the XOR of the WAL's random id, the store's random
    /// id and the sequence number.
    pub(super) history: u64,
    /// A fingerprint of the WAL frames up to the last batch read. If no batch was read, only the
    /// checksum is set, and it identifies the last ingest, if there was one.
    pub(super) trail: Trail,
}

impl ChangePosition {
    /// The sequence number of the last write before this position.
    #[must_use]
    pub fn seqno(self) -> SeqNo {
        self.seqno
    }
}

impl fmt::Display for ChangePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ChangePosition { seqno, log, history, trail: Trail { first, last, checksum } } = self;
        write!(f, "{}-{}-{last}-{history:016x}{checksum:08x}", seqno.0, log.0)?;
        // The suffix is omitted if the fingerprint covers one frame, as in all positions from
        // earlier BeachDB versions.
        if first == last { Ok(()) } else { write!(f, "-{first}") }
    }
}

impl FromStr for ChangePosition {
    type Err = Error;

    fn from_str(text: &str) -> Result<ChangePosition> {
        let read = || {
            let (seqno, log, last, ids, first) = match text.splitn(6, '-').collect::<Vec<_>>()[..] {
                [seqno, log, last, ids] => (seqno, log, last, ids, last),
                [seqno, log, last, ids, first] => (seqno, log, last, ids, first),
                _ => return None,
            };
            let number = |it: &str| it.parse().ok().filter(|it| *it <= SeqNo::MAX.0);
            let ids = u128::from_str_radix(ids, 16).ok()?;
            let (seqno, log) = (SeqNo(number(seqno)?), FileNumber(number(log)?));
            let trail = Trail { first: number(first)?, last: number(last)?, checksum: ids as u32 };
            let position = ChangePosition { seqno, log, history: (ids >> 32) as u64, trail };
            (trail.last.checked_sub(trail.first)? <= TRAIL_SIZE).then_some(position)
        };
        let invalid = || {
            Error::InvalidArgument(format!(
                "{:?} is not a valid change feed position",
                &text[..text.floor_char_boundary(100)]
            ))
        };
        read().filter(|it| it.to_string() == text).ok_or_else(invalid)
    }
}
