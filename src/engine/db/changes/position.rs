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
    pub(super) wal: FileNumber,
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
        let ChangePosition { seqno, wal, history, trail: Trail { first, last, checksum } } = self;
        write!(f, "{}-{}-{last}-{history:016x}{checksum:08x}", seqno.0, wal.0)?;
        // The suffix is omitted if the fingerprint covers one frame, as in all positions from
        // earlier BeachDB versions.
        if first != last {
            write!(f, "-{first}")?;
        }
        Ok(())
    }
}

impl FromStr for ChangePosition {
    type Err = Error;

    fn from_str(text: &str) -> Result<ChangePosition> {
        // Accept only the canonical form, which is the text that `Display` writes.
        if let Some(position) = parse(text)
            && position.to_string() == text
        {
            return Ok(position);
        }
        let excerpt = &text[..text.floor_char_boundary(100)];
        Err(Error::InvalidArgument(format!("{excerpt:?} is not a valid change feed position")))
    }
}

fn parse(text: &str) -> Option<ChangePosition> {
    let parts: Vec<&str> = text.splitn(6, '-').collect();
    let [seqno, wal, last, ids, ref suffix @ ..] = parts[..] else { return None };
    let first = match suffix {
        [] => last,
        [first] => first,
        _ => return None,
    };

    let number = |digits: &str| digits.parse().ok().filter(|number| *number <= SeqNo::MAX.0);
    let ids = u128::from_str_radix(ids, 16).ok()?;
    let trail = Trail { first: number(first)?, last: number(last)?, checksum: ids as u32 };
    if trail.last.checked_sub(trail.first)? > TRAIL_SIZE {
        return None;
    }
    Some(ChangePosition {
        seqno: SeqNo(number(seqno)?),
        wal: FileNumber(number(wal)?),
        history: (ids >> 32) as u64,
        trail,
    })
}
