//! How stores responded, by kind of file and kind of damage.

use std::ops::AddAssign;

use super::harm::Harm;
use crate::lab::counts::counts;

/// The kinds of files; `history` stands for manifests before the current one, which nothing depends on.
pub const FILES: [&str; 5] = ["log", "manifest", "CURRENT", "table", "history"];

/// The kinds of damage.
pub const HARMS: [&str; 9] =
    ["flip", "fill", "cut", "emptied", "halved", "missing", "twin", "moved", "older"];

/// Where damage was noticed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum CameToLight {
    AtOpen,
    OnRead,
    AsTail,
    Never,
}

counts! {
    /// The responses to one kind of damage.
    DamageAnswers {
        /// Damaged files.
        damages: u64,
        /// Those that had to make the store refuse to open.
        must_refuse: u64,
        /// Stores that refused to open.
        refused: u64,
        /// Stores that reported the damage when they were read.
        on_read: u64,
        /// Stores that dropped the damaged part as a torn tail, and said so.
        as_tail: u64,
        /// Stores that were not affected.
        harmless: u64,
        /// Stores that opened without the last acknowledged batches, which no promise covered.
        earlier: u64,
    }
}

/// The totals of a sweep: responses by [`FILES`] and [`HARMS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DamageCounts([[DamageAnswers; HARMS.len()]; FILES.len()]);

impl AddAssign for DamageCounts {
    fn add_assign(&mut self, other: DamageCounts) {
        let theirs = other.0.iter().flatten();
        self.0.iter_mut().flatten().zip(theirs).for_each(|(ours, theirs)| *ours += *theirs);
    }
}

impl DamageCounts {
    /// Each kind of file with each kind of damage that occurred.
    pub fn rows(&self) -> impl Iterator<Item = (&'static str, &'static str, &DamageAnswers)> {
        FILES.iter().zip(&self.0).flat_map(|(&file, by_harm)| {
            let rows = HARMS.iter().zip(by_harm).filter(|(_, answers)| answers.damages > 0);
            rows.map(move |(&harm, answers)| (file, harm, answers))
        })
    }

    /// The sum of all.
    #[must_use]
    pub fn sum(&self) -> DamageAnswers {
        let mut sum = DamageAnswers::default();
        self.0.iter().flatten().for_each(|answers| sum += *answers);
        sum
    }

    /// The responses to this damage, for a file of this size.
    pub(super) fn at(&mut self, file: usize, size: usize, harm: &Harm) -> &mut DamageAnswers {
        let harm = match harm {
            Harm::Flip { .. } => "flip",
            Harm::Fill { .. } => "fill",
            Harm::Cut(0) => "emptied",
            Harm::Cut(to) if *to == size / 2 => "halved",
            Harm::Cut(_) => "cut",
            Harm::Missing => "missing",
            Harm::Twin { .. } => "twin",
            Harm::Moved { .. } => "moved",
            Harm::Older(_) => "older",
        };
        let harm = HARMS.iter().position(|&name| name == harm).unwrap_or_default();
        &mut self.0[file][harm]
    }
}

impl DamageAnswers {
    pub(super) fn note(&mut self, found: CameToLight, must_refuse: bool, is_earlier: bool) {
        self.damages += 1;
        self.must_refuse += u64::from(must_refuse);
        self.earlier += u64::from(is_earlier);
        match found {
            CameToLight::AtOpen => self.refused += 1,
            CameToLight::OnRead => self.on_read += 1,
            CameToLight::AsTail => self.as_tail += 1,
            CameToLight::Never => self.harmless += 1,
        }
    }
}
