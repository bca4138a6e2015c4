//! Judges the backups that have later writes than any readable file of the store.
//!
//! If such a backup continues the store's history, the store has lost the end of its WAL, even if
//! that looks like a torn tail. Any other such backup is not used. Unless it is refuted, its later
//! writes are a possible loss.

use super::fill::is_in_wal;
use super::{Loss, RepairPlan};
use crate::error::Result;
use crate::format::batch::TIME_KEY;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreView;
use crate::inspect::rewind::{CopyRelation, relations_of_later_backups};
use crate::types::SeqNo;
use crate::vfs::Vfs;

impl RepairPlan {
    /// `last_seqno` is the store's last readable operation.
    pub(super) fn compare_with_later_backups(
        &mut self,
        vfs: &dyn Vfs,
        view: &StoreView,
        last_seqno: SeqNo,
        backups: &[StoreView],
    ) -> Result<()> {
        let later = backups.iter().enumerate().filter(|(_, it)| last_write(it) > last_seqno);
        let (indexes, later): (Vec<_>, Vec<_>) = later.unzip();
        if later.is_empty() {
            return Ok(());
        }

        let relations = relations_of_later_backups(vfs, view, &later)?;
        for (index, relation) in indexes.into_iter().zip(relations).rev() {
            if relation == CopyRelation::Proven {
                self.add_lost_tail(view, last_seqno, &backups[index]);
            } else {
                self.unused_backups.insert(index, relation);
            }
        }
        Ok(())
    }

    /// Adds a possible loss for each later backup that is neither proven nor refuted. This comes after
    /// the fill, because such a backup says nothing about the store's other keys.
    #[cfg(feature = "cli")]
    pub(crate) fn add_losses_of_unproven_backups(&mut self, backups: &[StoreView]) {
        for (index, relation) in &self.unused_backups {
            if *relation == CopyRelation::Unproven {
                let what = "it has later writes, which this store may have lost";
                self.losses.push(Loss::unknown(&backups[*index].dir, what));
            }
        }
    }

    fn add_lost_tail(&mut self, view: &StoreView, last_seqno: SeqNo, backup: &StoreView) {
        let is_known = self.losses.iter().any(|loss| is_in_wal(loss) && loss.seqnos.1.is_none());
        if is_known {
            return;
        }
        let Some(wal) = view.wals.last() else { return };

        let path = wal.file.path();
        let what = format!(
            "it ends with seqno {last_seqno}, but the backup {} continues to seqno {}",
            backup.dir.display(),
            last_write(backup)
        );
        self.findings.push(Finding::new(Code::WalsGap, path, what));
        let loss = Loss::new(path, "the end of the WAL");
        self.losses.push(Loss { seqnos: (Some(last_seqno), None), ..loss });
    }
}

/// Returns the last operation that a backup has from its store. A backup may add the store's time
/// as an operation of its own.
fn last_write(backup: &StoreView) -> SeqNo {
    let Some(state) = &backup.state else { return SeqNo::ZERO };
    let ends_with_time = state
        .tables()
        .any(|(_, table)| table.min_seqno == state.last_seqno && table.smallest.user == TIME_KEY);
    SeqNo(state.last_seqno.0.saturating_sub(u64::from(ends_with_time)))
}
