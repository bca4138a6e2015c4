//! The compaction picker: pure functions that choose the next job from the shape of the tree.
//!
//! The picker keeps no state between calls and reads no clock, so the same shape gives the same
//! job. Each strategy has its own module.

use std::collections::BTreeSet;

use super::range::{self, Wanted};
use super::slice::KeySpan;
use super::waste::{self, KnownWaste};
use super::{Debt, Job, Limits, Strategy, TreeShape, deleted, fifo, hybrid, join, leveled, tiered};
use crate::types::{FileNumber, Level};

/// Maximum number of SSTables in one step of the garbage scan.
const LOOKS: usize = 100;

/// What the compaction worker does next.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Pick {
    Job(Job),
    /// Estimate how much space a compaction of each of these SSTables would free.
    LookInto(BTreeSet<FileNumber>),
}

/// Returns the most urgent job, or `None` if no job is due.
pub(crate) fn pick(strategy: Strategy, shape: &TreeShape<'_>, limits: &Limits) -> Option<Job> {
    deleted::pick(shape, limits).or_else(|| match strategy {
        Strategy::Hybrid => hybrid::pick(shape, limits),
        Strategy::Leveled => leveled::pick(shape, limits),
        Strategy::SizeTiered => tiered::pick(shape, limits),
        Strategy::Fifo { size_max } => fifo::pick(shape, size_max),
    })
}

/// Picks optional work for when no job is due. This work saves space and files, but is not urgent.
pub(crate) fn pick_rest(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    limits: &Limits,
    known: &KnownWaste,
) -> Option<Pick> {
    let joined = || join::pick(shape, limits, join::GROWTH, |_| true).map(Pick::Job);
    let wasted = || waste::pick(shape, limits, known).map(Pick::Job);
    let unknown = || look_into(waste::unknown(shape, limits, known));
    match strategy {
        Strategy::Hybrid | Strategy::Leveled => joined().or_else(wasted).or_else(unknown),
        Strategy::SizeTiered => joined(),
        Strategy::Fifo { .. } => None,
    }
}

/// Picks the next step of a manual compaction, or returns `None` when it is complete.
///
/// Call this until it returns `None`. All entries of the target's key range up to `upto` are then
/// in one run in the bottom level, without obsolete tombstones or shadowed versions. SSTables that
/// have only newer entries are left alone.
pub(crate) fn pick_range(
    shape: &TreeShape<'_>,
    limits: &Limits,
    known: &KnownWaste,
    wanted: Wanted<'_>,
) -> Option<Pick> {
    let job = deleted::pick(shape, limits).or_else(|| range::pick(shape, limits, known, wanted));
    let unknown = || waste::unknown_within(shape, known, |table| wanted.concerns(table));
    job.map(Pick::Job).or_else(|| look_into(unknown()))
}

fn look_into(tables: impl Iterator<Item = FileNumber>) -> Option<Pick> {
    let tables: BTreeSet<_> = tables.take(LOOKS).collect();
    (!tables.is_empty()).then_some(Pick::LookInto(tables))
}

/// Returns whether a flush of the keys `from..=to` should be compressed. Compaction output always
/// is.
///
/// A flushed SSTable is usually compacted soon, and compressing it twice costs more time than the
/// space is worth. There are two exceptions: an SSTable that overlaps no other moves to the bottom
/// level without a rewrite, and FIFO never rewrites any.
pub(crate) fn flush_compresses(
    strategy: Strategy,
    shape: &TreeShape<'_>,
    from: &[u8],
    to: &[u8],
) -> bool {
    let span = KeySpan { from, to };
    let is_alone = !shape.levels[0].iter().any(|table| KeySpan::of(table).touches(&span))
        && shape.is_clear(1..Level::COUNT, &span);
    match strategy {
        Strategy::Hybrid | Strategy::Leveled => is_alone,
        Strategy::SizeTiered => false,
        Strategy::Fifo { .. } => true,
    }
}

/// The compaction debt.
pub(crate) fn debt(strategy: Strategy, shape: &TreeShape<'_>, limits: &Limits) -> Debt {
    match strategy {
        Strategy::Hybrid => hybrid::debt(shape, limits),
        Strategy::Leveled => leveled::debt(shape, limits),
        Strategy::SizeTiered => tiered::debt(shape, limits),
        Strategy::Fifo { .. } => Debt { bytes: 0, limit: 1 },
    }
}
