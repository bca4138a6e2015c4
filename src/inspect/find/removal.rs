//! Determines which write has removed a value: the first later put, delete or range delete of its key.

use crate::inspect::versions::{DeadReason, DeletionSweep, KeyVersion, LastKey};
use crate::types::SeqNo;

/// The oldest surviving write that has overwritten or deleted a value.
#[derive(Clone, Copy, Debug)]
#[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only `beach find` shows it"))]
pub(crate) struct Removal {
    pub(crate) seqno: SeqNo,
    pub(crate) is_range_delete: bool,
}

/// Follows the versions of each key, newest first.
#[derive(Default)]
pub(super) struct RemovalSearch {
    key: LastKey,
    /// The oldest write of the key so far.
    oldest: Option<SeqNo>,
    /// The write after `oldest`. It is needed because several files can have the same version.
    second_oldest: Option<SeqNo>,
}

impl RemovalSearch {
    /// Takes the next version, and returns its removal if it is a value that has been removed.
    pub(super) fn observe(
        &mut self,
        version: &KeyVersion<'_>,
        deletions: &mut DeletionSweep,
    ) -> Option<Removal> {
        if self.key.move_to(version.key) {
            self.oldest = None;
            self.second_oldest = None;
        }
        // Other dead versions may never have been live, and their numbers may have been reused.
        let was_live = matches!(
            version.dead,
            None | Some(DeadReason::OldWal | DeadReason::Flushed | DeadReason::NoManifest)
        );
        if !was_live {
            return None;
        }

        let later_writes = [self.oldest, self.second_oldest];
        let next_write = later_writes.into_iter().flatten().find(|seqno| *seqno > version.seqno);
        // A merge operand builds on the older value, and does not remove it.
        if !version.detail.is_operand {
            self.oldest = Some(version.seqno);
            self.second_oldest = next_write;
        }
        if version.kind.is_tombstone() {
            return None;
        }

        let range_delete = deletions.first_after(version.key, version.seqno);
        let seqno = next_write.into_iter().chain(range_delete).min()?;
        Some(Removal { seqno, is_range_delete: range_delete == Some(seqno) })
    }
}
