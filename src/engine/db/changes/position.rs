//! Positions in the change feed, and their form as text.

use std::fmt;
use std::str::FromStr;

use super::frames::{TRAIL_SIZE, Trail};
use crate::error::{Error, Result};
use crate::types::{FileNumber, SeqNo};

/// A place in the history of one store, to go on from with [`Db::changes_since`](crate::Db::changes_since). Keep it as text, by `to_string` and
/// `parse`; that has only digits, letters and dashes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ChangePosition {
    pub(super) seqno: SeqNo,
    pub(super) log: FileNumber,
    /// The random ids of that log and of the store, and the sequence number, in one.
    pub(super) history: u64,
    /// The frames up to the last batch in that log. Without one, it has only the checksum of the last ingest, if any.
    pub(super) trail: Trail,
}

impl ChangePosition {
    /// The sequence number of the last write before it.
    #[must_use]
    pub fn seqno(self) -> SeqNo {
        self.seqno
    }
}

impl fmt::Display for ChangePosition {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let ChangePosition { seqno, log, history, trail: Trail { first, last, checksum } } = self;
        write!(f, "{}-{}-{last}-{history:016x}{checksum:08x}", seqno.0, log.0)?;
        // The positions of earlier versions cover one frame, and lack this part.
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
        let wrong = || {
            Error::InvalidArgument(format!(
                "{:?} is not a position",
                &text[..text.floor_char_boundary(100)]
            ))
        };
        read().filter(|it| it.to_string() == text).ok_or_else(wrong)
    }
}
