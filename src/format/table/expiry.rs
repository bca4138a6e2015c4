//! A summary of the deadlines in a table, so that a store knows when to merge it without reading it.

use super::fields::TaggedFields;
use crate::format::coding::{numbers, put_numbers};

/// When the values of a table expire, in milliseconds since 1970; by default never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableExpiry {
    /// When the first of them expires.
    pub first_ms: u64,
    /// When half of the table's entries have expired.
    pub half_ms: u64,
}

impl Default for TableExpiry {
    fn default() -> TableExpiry {
        TableExpiry { first_ms: u64::MAX, half_ms: u64::MAX }
    }
}

impl TableExpiry {
    /// Summarizes the deadlines of a table with this many entries.
    #[must_use]
    pub fn of(mut deadlines: Vec<u64>, entries: u64) -> TableExpiry {
        let Some(first_ms) = deadlines.iter().min().copied() else { return TableExpiry::default() };
        let half = entries.div_ceil(2) as usize;
        let has_half = half <= deadlines.len();
        let half_ms = if has_half { *deadlines.select_nth_unstable(half - 1).1 } else { u64::MAX };
        TableExpiry { first_ms, half_ms }
    }

    /// Appends it as a field, unless nothing expires.
    pub(super) fn encode(&self, out: &mut Vec<u8>, tag: u8) {
        if *self != TableExpiry::default() {
            put_numbers(out, tag, &[self.first_ms, self.half_ms]);
        }
    }

    pub(super) fn decode(fields: &TaggedFields<'_>, tag: u8) -> Result<TableExpiry, String> {
        let Some(bytes) = fields.maybe(tag) else { return Ok(TableExpiry::default()) };
        match numbers(bytes).as_deref() {
            Some(&[first_ms, half_ms]) => Ok(TableExpiry { first_ms, half_ms }),
            _ => Err(format!("malformed deadlines (field {tag})")),
        }
    }
}
