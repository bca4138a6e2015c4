//! Joins the segments of a Pebble WAL after a failover.
//!
//! When a disk stalls, Pebble continues the WAL in a new segment in its other directory, and repeats
//! the batches that were not yet fsynced. The stalled segment may end in invalid bytes, or may never
//! have been created. Neither loses data if the sequence numbers continue without a gap.

use std::path::Path;

use super::files::ForeignName;
use super::finding;
use crate::foreign::format::batch::ForeignBatch;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreWal;

/// Follows the sequence numbers through the WAL files of a store, oldest first.
#[derive(Debug, Default)]
pub(super) struct SegmentJoiner {
    /// The WAL number and the segment index of the current file.
    current: Option<(u64, u64)>,
    /// The sequence number after the last batch.
    next_seqno: u64,
    /// The sequence number after the batches of the current WAL.
    wal_end: u64,
    /// Findings that apply unless the next batch continues the sequence numbers.
    suspected: Vec<Finding>,
    confirmed: Vec<Finding>,
}

impl SegmentJoiner {
    /// Starts the next file.
    pub(super) fn begin(&mut self, wal: &StoreWal) {
        let number = wal.number.0;
        let path = wal.file.path();
        let index = segment_index(path);

        let expected = match self.current.replace((number, index)) {
            Some((previous_number, previous_index)) if previous_number == number => {
                previous_index + 1
            }
            _ => {
                self.wal_end = 0;
                0
            }
        };
        if index > expected && wal.is_live {
            let what = format!("segment {expected} of this WAL is missing, and may hold writes");
            self.suspected.push(finding(Code::WalUnread, path, what));
        }
    }

    /// Records a batch, and returns whether an earlier segment already had it.
    pub(super) fn is_repeated(&mut self, batch: &ForeignBatch<'_>) -> bool {
        if batch.count == 0 {
            return false;
        }
        if batch.first > self.next_seqno {
            for mut found in self.suspected.drain(..) {
                if found.code == Code::WalTorn {
                    found.code = Code::WalUnread;
                    found.what += ", and the next segment does not repeat that record";
                }
                self.confirmed.push(found);
            }
        }
        self.suspected.clear();

        if self.current.is_some_and(|(_, index)| index > 0) && batch.first < self.wal_end {
            return true;
        }
        self.next_seqno = batch.first + u64::from(batch.count);
        self.wal_end = self.next_seqno;
        false
    }

    /// Withholds the finding about the invalid end of a segment that another segment follows.
    pub(super) fn suspect(&mut self, tail: Option<Finding>) {
        self.suspected.extend(tail);
    }

    /// Returns the findings about writes that may be lost.
    pub(super) fn finish(self) -> impl Iterator<Item = Finding> {
        self.confirmed.into_iter().chain(self.suspected)
    }
}

/// Returns the index of a WAL file among the segments of its WAL.
pub(super) fn segment_index(path: &Path) -> u64 {
    match ForeignName::of(&path.file_name().unwrap_or_default().to_string_lossy()) {
        ForeignName::Segment(_, index) => index,
        _ => 0,
    }
}
