//! Counts how stores responded, by kind of file and kind of corruption.

use std::ops::AddAssign;

use super::kinds::CorruptionKind;
use crate::lab::model::counts::counts;

/// The kinds of files. `history` stands for manifests older than the current one, which the store
/// does not need.
pub const FILES: [&str; 5] = ["log", "manifest", "CURRENT", "table", "history"];

/// The kinds of corruption.
pub const HARMS: [&str; 9] =
    ["flip", "fill", "cut", "emptied", "halved", "missing", "twin", "moved", "older"];

/// Where corruption was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum DetectionPoint {
    AtOpen,
    OnRead,
    AsTail,
    Never,
}

counts! {
    /// Counts of how stores responded to one kind of corruption.
    CorruptionAnswers {
        /// Corrupted files.
        #[serde(rename = "damages")]
        corruptions: u64,
        /// Corrupted files for which the store was required to refuse to open.
        must_refuse: u64,
        /// Stores that refused to open.
        refused: u64,
        /// Stores that reported the corruption on a read.
        on_read: u64,
        /// Stores that dropped the corrupt part as a torn tail, and reported that.
        as_tail: u64,
        /// Stores that were not affected.
        harmless: u64,
        /// Stores that opened without their last acknowledged batches. Those batches were not
        /// recorded as synced.
        earlier: u64,
    }
}

/// The totals of a sweep: responses by [`FILES`] and [`HARMS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CorruptionCounts([[CorruptionAnswers; HARMS.len()]; FILES.len()]);

impl AddAssign for CorruptionCounts {
    fn add_assign(&mut self, other: CorruptionCounts) {
        let theirs = other.0.iter().flatten();
        for (ours, theirs) in self.0.iter_mut().flatten().zip(theirs) {
            *ours += *theirs;
        }
    }
}

impl CorruptionCounts {
    /// Returns the counts for each combination of file kind and corruption kind that occurred.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, &'static str, &CorruptionAnswers)> {
        FILES.iter().zip(&self.0).flat_map(|(&file, by_harm)| {
            let rows = HARMS.iter().zip(by_harm).filter(|(_, answers)| answers.corruptions > 0);
            rows.map(move |(&harm, answers)| (file, harm, answers))
        })
    }

    /// The sum over all kinds of files and corruption.
    #[must_use]
    pub fn sum(&self) -> CorruptionAnswers {
        let mut sum = CorruptionAnswers::default();
        for answers in self.0.iter().flatten() {
            sum += *answers;
        }
        sum
    }

    /// Returns the counters for this kind of file and corruption. `size` is the file's original
    /// size.
    pub(super) fn at(
        &mut self,
        file: usize,
        size: usize,
        harm: &CorruptionKind,
    ) -> &mut CorruptionAnswers {
        let harm = match harm {
            CorruptionKind::Flip { .. } => "flip",
            CorruptionKind::Fill { .. } => "fill",
            CorruptionKind::Cut(0) => "emptied",
            CorruptionKind::Cut(to) if *to == size / 2 => "halved",
            CorruptionKind::Cut(_) => "cut",
            CorruptionKind::Missing => "missing",
            CorruptionKind::Twin { .. } => "twin",
            CorruptionKind::Moved { .. } => "moved",
            CorruptionKind::Older(_) => "older",
        };
        let harm = HARMS.iter().position(|&name| name == harm).unwrap_or_default();
        &mut self.0[file][harm]
    }
}

impl CorruptionAnswers {
    pub(super) fn record(&mut self, found: DetectionPoint, must_refuse: bool, is_earlier: bool) {
        self.corruptions += 1;
        self.must_refuse += u64::from(must_refuse);
        self.earlier += u64::from(is_earlier);
        match found {
            DetectionPoint::AtOpen => self.refused += 1,
            DetectionPoint::OnRead => self.on_read += 1,
            DetectionPoint::AsTail => self.as_tail += 1,
            DetectionPoint::Never => self.harmless += 1,
        }
    }
}
