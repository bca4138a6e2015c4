//! Decides which records and operations of a WAL are shown. Corruption and gaps are always shown.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use super::keyspace_names::KeyspaceNames;
use super::operation::Operation;
use super::stats::OpStats;
use crate::cli::CliResult;
use crate::dump::Dump;
use crate::dump::args::{OpKind, WalWindow};
use crate::dump::selection::Selection;
use crate::foreign::store::journal::ForeignState;
use crate::foreign::store::resolve::{Resolved, ResolvedItem};
use crate::inspect::Period;
use crate::inspect::ingests::Ingest;
use crate::inspect::wal::{WalFrame, WalItem, WalRecord};
use crate::{Keyspace, SeqNo};

/// Whether a frame is shown.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shown {
    No,
    /// The frame is a batch that is shown if any of its operations is.
    WithItsOps,
    Yes,
}

/// The filter's decision about an item of another engine's batch.
#[derive(Clone, Copy, Debug)]
pub(super) struct ForeignDecision {
    /// Whether the item meets the criteria apart from the window.
    pub(super) is_selected: bool,
    pub(super) is_shown: bool,
}

/// Applies `--limit` and `--last` to the selected operations.
#[derive(Debug, Default)]
pub(super) struct Quota {
    /// The number of selected operations to skip in each file.
    pub(super) skips: HashMap<PathBuf, u64>,
    /// The same number for the rest of the current file.
    skip: u64,
    /// The number of selected ingests that are still to be skipped. An ingest is in no WAL.
    pub(super) ingests_to_skip: u64,
    /// The number of operations that may still be shown, if that is limited.
    left: Option<u64>,
    /// The number of operations that were selected, including the skipped ones.
    pub(super) selected: u64,
    /// Whether operations were skipped, and none was shown since.
    pub(super) is_skipping: bool,
}

impl Quota {
    /// Returns the name of a WAL in [`Quota::skips`]. A flush may rename the file meanwhile.
    pub(super) fn name_of(path: &Path) -> PathBuf {
        let is_retained = path.extension().is_some_and(|it| it == "old");
        if is_retained { path.with_extension("") } else { path.to_owned() }
    }

    pub(super) fn limit(&mut self, count: u64) {
        self.left = Some(self.left.map_or(count, |left| left.min(count)));
    }

    pub(super) fn is_used_up(&self) -> bool {
        self.left == Some(0)
    }

    fn take(&mut self, kind: OpKind) -> bool {
        self.selected += 1;
        let to_skip =
            if kind == OpKind::Ingest { &mut self.ingests_to_skip } else { &mut self.skip };
        if *to_skip > 0 {
            *to_skip -= 1;
            return false;
        }
        self.is_skipping = false;
        let is_free = !self.is_used_up();
        self.left = self.left.map(|left| left.saturating_sub(1));
        is_free
    }
}

/// The conditions of the command line that an operation must meet.
#[derive(Clone, Debug, Default)]
pub(super) struct Criteria {
    pub(super) window: WalWindow,
    pub(super) selection: Selection,
}

/// Selects the records and operations of WALs.
#[derive(Debug, Default)]
pub(super) struct RecordFilter {
    pub(super) criteria: Criteria,
    pub(super) quota: Quota,
    pub(super) names: KeyspaceNames,
    /// With `--stats`, the selected operations are counted here instead of being shown.
    pub(super) stats: Option<OpStats>,
    /// The number of operations that were listed or counted.
    shown: u64,
    /// The first operation of the current BeachDB store that `--last` did not skip.
    pub(super) first_unskipped: Option<SeqNo>,
    /// Whether the last batch was in the window. It is `None` before the first batch.
    is_in_window: Option<bool>,
    /// Whether the current file has an unreadable region, which may have held a write time.
    has_hole: bool,
}

impl RecordFilter {
    pub(super) fn new(criteria: Criteria) -> RecordFilter {
        let quota = Quota { left: criteria.selection.limit, ..Quota::default() };
        RecordFilter { criteria, quota, ..RecordFilter::default() }
    }

    /// Whether anything but the window decides which operations are shown.
    fn selects_ops(&self) -> bool {
        let is_counted = self.quota.left.is_some() || self.stats.is_some();
        self.criteria.selection.is_given || is_counted
    }

    pub(super) fn is_active(&self) -> bool {
        self.criteria.window != WalWindow::default() || self.selects_ops()
    }

    /// Returns the number of operations shown, or `None` if no filter is active.
    pub(super) fn shown(&self) -> Option<u64> {
        self.is_active().then_some(self.shown)
    }

    /// Fails if no file had the selected keyspace.
    pub(super) fn check_keyspace(&mut self, dump: &Dump<'_>, paths: &[PathBuf]) -> CliResult<()> {
        // A WAL without operations has not looked the name up yet.
        self.criteria.selection.keys(|name| self.names.number_of(name));
        self.criteria.selection.check_keyspace(dump, paths)
    }

    pub(super) fn begin_file(&mut self, path: &Path) {
        self.has_hole = false;
        self.quota.skip = self.quota.skips.get(&Quota::name_of(path)).copied().unwrap_or(0);
    }

    /// Takes note of an item of a BeachDB WAL, and returns whether it is shown.
    pub(super) fn item(&mut self, item: &WalItem<'_>) -> Shown {
        match item {
            WalItem::Header(header) => {
                self.names.begin_file(header);
                self.begin_file(&header.path);
            }
            WalItem::Hole(_) => self.has_hole = true,
            WalItem::Unused { .. } => {}
            WalItem::Frame(frame) => {
                let shown = self.frame(frame);
                return if frame.finding.is_some() { Shown::Yes } else { shown };
            }
        }
        Shown::Yes
    }

    fn frame(&mut self, frame: &WalFrame<'_>) -> Shown {
        let window = self.criteria.window;
        let is_in_window = match &frame.content {
            WalRecord::Batch(payload, count) => {
                for (_, op) in frame.content.ops() {
                    self.names.learn(op);
                }
                let last = SeqNo((payload.first.0 + count).saturating_sub(1));
                let is_in_window = match frame.written {
                    // The time is lost, so the batch may be from any time.
                    None if self.has_hole => window.overlaps_seqnos(payload.first, last),
                    written => window.overlaps(payload.first, last, written),
                };
                self.is_in_window = Some(is_in_window);
                if is_in_window && self.selects_ops() {
                    return Shown::WithItsOps;
                }
                is_in_window
            }
            WalRecord::Time(mark) => {
                window.overlaps(mark.first, mark.first, Some(Period::of_mark(mark.time_ms)))
            }
            WalRecord::Gap(_) => {
                self.has_hole = true;
                return Shown::Yes;
            }
            _ => self
                .is_in_window
                .unwrap_or(window.from_seq.is_none() && window.times.since_ms().is_none()),
        };
        if is_in_window && !self.selects_ops() { Shown::Yes } else { Shown::No }
    }

    /// Whether to show an operation of a batch that passed [`RecordFilter::item`].
    pub(super) fn takes_op(&mut self, op: &Operation<'_>) -> bool {
        let seqno = op.seqno.unwrap_or_default();
        if !self.criteria.window.overlaps_seqnos(seqno, seqno) {
            return false;
        }
        let keyspace = self.criteria.selection.keys(|name| self.names.number_of(name)).keyspace;
        if !self.accepts(op, keyspace) {
            return false;
        }
        let is_shown = self.take(op);
        self.note_unskipped(seqno);
        is_shown
    }

    /// Decides whether an item of a foreign batch is selected and shown.
    pub(super) fn takes_foreign(
        &mut self,
        item: &ResolvedItem<'_>,
        state: Option<&ForeignState>,
    ) -> ForeignDecision {
        let is_in_window = self.criteria.window.overlaps_seqnos(item.place.0, item.place.1);
        let resolved = match &item.content {
            Resolved::Op(resolved) => resolved,
            Resolved::Marker { is_selected, .. } => {
                let is_counted = self.stats.is_some() || self.quota.is_skipping;
                let passes = !self.selects_ops() || (*is_selected && !is_counted);
                let is_shown = is_in_window && passes && !self.quota.is_used_up();
                return ForeignDecision { is_selected: *is_selected, is_shown };
            }
        };

        let op = Operation::of_foreign(item, resolved);
        let is_selected = self.accepts(&op, self.criteria.selection.foreign_keys(state).keyspace);
        let is_shown = is_selected && is_in_window && self.take(&op);
        ForeignDecision { is_selected, is_shown }
    }

    /// Whether to show an ingest, which counts as one operation.
    pub(super) fn takes_ingest(&mut self, ingest: &Ingest) -> bool {
        if !self.selects_ingest(ingest) {
            return false;
        }
        let is_taken = self.quota.take(OpKind::Ingest);
        self.shown += u64::from(is_taken);
        self.note_unskipped(ingest.seqno);
        if is_taken && let Some(stats) = &mut self.stats {
            stats.add_ingest(ingest, &mut self.names);
        }
        is_taken && self.stats.is_none()
    }

    /// Whether an ingest meets the criteria.
    pub(super) fn selects_ingest(&mut self, ingest: &Ingest) -> bool {
        let Criteria { window, selection } = &self.criteria;
        let keys = selection.keys(|name| self.names.number_of(name));
        let written = Period { from_ms: ingest.time_ms, to_ms: ingest.time_ms };
        selection.has_kind(OpKind::Ingest)
            && window.overlaps(ingest.seqno, ingest.seqno, Some(written))
            && ingest.tables.iter().any(|it| keys.touches(it))
    }

    /// Whether an operation has a selected kind and key. `keyspace` is the selected keyspace.
    fn accepts(&self, op: &Operation<'_>, keyspace: Option<Keyspace>) -> bool {
        let selection = &self.criteria.selection;
        if !selection.has_kind(op.kind) || keyspace.is_some_and(|it| it != op.keyspace) {
            return false;
        }
        if !selection.selects_keys() {
            return true;
        }
        if op.kind == OpKind::DelRange {
            let (first, end) = op.covered_keys();
            return selection.overlaps(first, end);
        }
        // A WAL can predate the timestamps of its column family.
        selection.has_key(op.bare_key()) || selection.has_key(op.key)
    }

    /// Counts a selected operation, and returns whether it is shown.
    fn take(&mut self, op: &Operation<'_>) -> bool {
        let is_taken = self.quota.take(op.kind);
        self.shown += u64::from(is_taken);
        if is_taken && let Some(stats) = &mut self.stats {
            stats.add(op, &mut self.names);
        }
        is_taken && self.stats.is_none()
    }

    fn note_unskipped(&mut self, seqno: SeqNo) {
        if !self.quota.is_skipping {
            self.first_unskipped.get_or_insert(seqno);
        }
    }
}
