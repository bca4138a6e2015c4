//! Works out from the recorded calls how a program mishandled a full disk.

use super::Failure;
use crate::lab::power_loss::{Call, Effect};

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

impl Failure {
    pub(crate) fn mistake(&self) -> Mistake {
        if self.run.has_hung {
            return Mistake::Hang;
        }

        let calls = &self.run.record.calls;
        let first = self.first.index;
        let is_failed = |call: &Call| matches!(call.effect, Effect::NoSpace);
        let is_same_file = |index: &usize| calls[*index].path == calls[first].path;
        let failed =
            (first..calls.len()).filter(is_same_file).find(|index| is_failed(&calls[*index]));
        let is_renamed =
            calls[first..].iter().any(|call| call.to.is_some() && call.path == calls[first].path);
        let went_on = self.run.status.success() || is_renamed;
        if went_on {
            return match failed {
                Some(failed) => Mistake::IgnoredError(failed),
                None => Mistake::IgnoredShortWrite(first),
            };
        }

        match self.earlier_damage() {
            Some(call) => Mistake::ChangedInPlace(call),
            None => Mistake::Unfinished,
        }
    }

    /// Returns the call that took the old contents away from the path of the first affected call.
    fn earlier_damage(&self) -> Option<usize> {
        let record = &self.run.record;
        let calls = &record.calls[..=self.first.index];
        let path = &calls[self.first.index].path;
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
