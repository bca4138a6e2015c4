//! A summary of the expiry times in an SSTable, so that the store can schedule its compaction
//! without reading it.

use super::fields::TaggedFields;
use crate::format::coding::{numbers, put_numbers};
use crate::format::tagged::{Content, Encoding, Part};

/// When the values of an SSTable expire, in milliseconds since 1970. The default means never.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TableExpiry {
    /// The earliest expiry time.
    pub first_ms: u64,
    /// The time by which half of the SSTable's entries have expired.
    pub half_ms: u64,
}

impl Default for TableExpiry {
    fn default() -> TableExpiry {
        TableExpiry { first_ms: u64::MAX, half_ms: u64::MAX }
    }
}

impl TableExpiry {
    pub(super) const CONTENT: Content = Content::Parts(&[
        Part::Value("earliest", Encoding::Time),
        Part::Value("median", Encoding::Time),
    ]);

    /// Summarizes the expiry times of an SSTable that has `entries` entries in total.
    #[must_use]
    pub fn of(mut expiry_times: Vec<u64>, entries: u64) -> TableExpiry {
        let Some(first_ms) = expiry_times.iter().min().copied() else {
            return TableExpiry::default();
        };
        let half = entries.div_ceil(2) as usize;
        let has_half = half <= expiry_times.len();
        let half_ms =
            if has_half { *expiry_times.select_nth_unstable(half - 1).1 } else { u64::MAX };
        TableExpiry { first_ms, half_ms }
    }

    /// Returns the times at which the first value and half of the values expire, and the time at which
    /// the last one does if they go on at that rate.
    pub(crate) fn milestones_ms(&self) -> [u64; 3] {
        let last_ms = self.half_ms.saturating_add(self.half_ms.saturating_sub(self.first_ms));
        [self.first_ms, self.half_ms, last_ms]
    }

    /// Appends the summary as a tagged field, unless no value expires.
    pub(super) fn encode(&self, out: &mut Vec<u8>, tag: u8) {
        if *self != TableExpiry::default() {
            put_numbers(out, tag, &[self.first_ms, self.half_ms]);
        }
    }

    pub(super) fn decode(fields: &TaggedFields<'_>, tag: u8) -> Result<TableExpiry, String> {
        let Some(bytes) = fields.optional(tag) else { return Ok(TableExpiry::default()) };
        match numbers(bytes).as_deref() {
            Some(&[first_ms, half_ms]) => Ok(TableExpiry { first_ms, half_ms }),
            _ => Err(fields.error("malformed", tag)),
        }
    }
}
