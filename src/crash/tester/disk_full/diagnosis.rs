//! Works out from the recorded calls how a program mishandled a full disk.

use std::collections::HashSet;
use std::path::Path;

use super::FullDiskFailure;
use crate::crash::states::{Call, Effect};

/// The most likely reason for a failure. The numbers are indexes of calls.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Mistake {
    Hang,
    /// The program took a short write for a whole one.
    IgnoredShortWrite(usize),
    /// The program went on as if this call had succeeded.
    IgnoredError(usize),
    /// The old contents of the file were already gone or changed, because of this call.
    ChangedInPlace(usize),
    /// The program gave up, but the check rejects what it left.
    Unfinished,
}

impl FullDiskFailure {
    pub(crate) fn mistake(&self) -> Mistake {
        if self.run.has_hung {
            return Mistake::Hang;
        }

        // A program often outlives a failed save. Handling the error would not save a file that it has
        // already given up, and that need not be the file of the first failed call.
        let affected = self.run.observed.allocations.iter().filter(|it| it.fitted.is_some());
        let mut seen = HashSet::new();
        for index in affected.map(|allocation| allocation.index) {
            if seen.insert(&self.run.record.calls[index].path)
                && let Some(call) = self.earlier_corruption(index)
                && self.is_starting_file(index)
                && !self.is_renamed(index)
            {
                return Mistake::ChangedInPlace(call);
            }
        }

        let calls = &self.run.record.calls;
        let first = self.cause.first.index;
        let is_failed = |call: &Call| matches!(call.effect, Effect::NoSpace);
        let is_same_file = |index: &usize| calls[*index].path == calls[first].path;
        let failed =
            (first..calls.len()).filter(is_same_file).find(|index| is_failed(&calls[*index]));
        let went_on = self.run.ended.status.success() || self.is_renamed(first);
        if went_on {
            return match failed {
                Some(failed) => Mistake::IgnoredError(failed),
                None => Mistake::IgnoredShortWrite(first),
            };
        }

        match self.earlier_corruption(first) {
            Some(call) => Mistake::ChangedInPlace(call),
            None => Mistake::Unfinished,
        }
    }

    /// Whether the file of this call is renamed afterwards.
    fn is_renamed(&self, index: usize) -> bool {
        let calls = &self.run.record.calls;
        calls[index..].iter().any(|call| call.to.is_some() && call.path == calls[index].path)
    }

    /// Whether the starting contents have the path of this call.
    fn is_starting_file(&self, index: usize) -> bool {
        let record = &self.run.record;
        let path = Path::new(&record.calls[index].path);
        record.starting_state().entries.iter().any(|entry| entry.path == path)
    }

    /// Returns the call that took the old contents away from the path of the call `index`.
    fn earlier_corruption(&self, index: usize) -> Option<usize> {
        let record = &self.run.record;
        let calls = &record.calls[..=index];
        let path = &calls[index].path;
        let is_removal = |call: &Call| {
            call.path == *path && matches!(call.verb, "truncate" | "rename" | "unlink")
        };
        let is_overwrite = |call: &Call| match call.effect {
            Effect::Write { node, offset, .. } => {
                call.path == *path && offset < record.nodes[node].size()
            }
            _ => false,
        };
        calls.iter().rposition(is_removal).or_else(|| calls.iter().position(is_overwrite))
    }
}
