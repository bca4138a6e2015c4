//! Decides which records and operations of a WAL are shown. Corruption and gaps are always shown.

use std::collections::HashMap;
use std::path::{Path, PathBuf};

use super::keyspace_names::KeyspaceNames;
use super::stats::OpStats;
use crate::cli::args::{LogWindow, OpKind};
use crate::cli::dump::selection::Selection;
use crate::cli::{CliResult, Output};
use crate::inspect::foreign::journal::ForeignState;
use crate::inspect::foreign::resolve::{Resolved, ResolvedItem, ResolvedOp};
use crate::inspect::ingests::Ingest;
use crate::inspect::wal::{LogFrame, LogItem, LogRecord};
use crate::inspect::{Op, Period};
use crate::{Keyspace, SeqNo};

/// An operation of any engine.
#[derive(Debug)]
pub(super) struct LoggedOp<'a> {
    pub(super) kind: OpKind,
    pub(super) keyspace: Keyspace,
    pub(super) key: &'a [u8],
    /// The key including what may be its timestamp. A WAL can predate its family's timestamps.
    whole_key: &'a [u8],
    /// The start and the exclusive end of a range delete. Without an end, it reaches the end of the
    /// keyspace.
    range: Option<(&'a [u8], Option<&'a [u8]>)>,
    /// The size of the key and the value in bytes.
    pub(super) size: u64,
}

impl<'a> LoggedOp<'a> {
    fn of(op: &Op<'a>) -> LoggedOp<'a> {
        let (keyspace, key) = Keyspace::split(op.key());
        let (kind, range) = match *op {
            Op::Put { .. } | Op::PutWith { .. } => (OpKind::Put, None),
            Op::Delete { .. } => (OpKind::Del, None),
            Op::DeleteRange { from, to } => {
                (OpKind::DelRange, Some((key, Keyspace::split_end(from, to))))
            }
        };
        LoggedOp {
            kind,
            keyspace,
            key,
            whole_key: key,
            range,
            size: (key.len() + op.value().len()) as u64,
        }
    }

    fn of_foreign(resolved: &ResolvedOp<'a>) -> LoggedOp<'a> {
        let ResolvedOp { op, keyspace, key, range_end, .. } = *resolved;
        let kind = OpKind::from(op.kind);
        let range = match (kind, range_end) {
            (OpKind::DelRange, Some(end)) => Some((key, Some(end))),
            (OpKind::DelRange, None) => Some((&[][..], None)),
            _ => None,
        };
        LoggedOp {
            kind,
            keyspace,
            key,
            whole_key: op.key,
            range,
            size: (op.key.len() + op.value.len()) as u64,
        }
    }

    /// Represents an ingest by the prefix that all its keys share, in the keyspace of its first key.
    fn of_ingest(ingest: &'a Ingest) -> LoggedOp<'a> {
        let (keyspace, first) = Keyspace::split(&ingest.smallest.user);
        let (last_keyspace, last) = Keyspace::split(&ingest.largest.user);
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let key = if keyspace == last_keyspace { &first[..shared] } else { &[] };
        let size = ingest.sum(|table| table.raw_bytes);
        LoggedOp { kind: OpKind::Ingest, keyspace, key, whole_key: key, range: None, size }
    }
}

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
    pub(super) window: LogWindow,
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
    /// Whether the operations of a shown record are listed.
    pub(super) with_ops: bool,
    /// The number of batches shown.
    pub(super) shown: u64,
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
        self.criteria.window != LogWindow::default() || self.selects_ops()
    }

    /// Returns the number of batches shown, or `None` if no filter is active.
    pub(super) fn shown(&self) -> Option<u64> {
        self.is_active().then_some(self.shown)
    }

    /// Warns if no file had the selected keyspace.
    pub(super) fn warn_if_keyspace_is_unknown(&mut self, out: &mut Output) -> CliResult<()> {
        // A WAL without operations has not looked the name up yet.
        self.criteria.selection.keys(|name| self.names.number_of(name));
        self.criteria.selection.warn_if_keyspace_is_unknown(out)
    }

    pub(super) fn begin_file(&mut self, path: &Path) {
        self.has_hole = false;
        self.quota.skip = self.quota.skips.get(&Quota::name_of(path)).copied().unwrap_or(0);
    }

    /// Takes note of an item of a BeachDB WAL, and returns whether it is shown.
    pub(super) fn item(&mut self, item: &LogItem<'_>) -> Shown {
        match item {
            LogItem::Header(header) => {
                self.names.begin_file(header);
                self.begin_file(&header.path);
            }
            LogItem::Hole(_) => self.has_hole = true,
            LogItem::Unused { .. } => {}
            LogItem::Frame(frame) => {
                let shown = self.frame(frame);
                return if frame.finding.is_some() { Shown::Yes } else { shown };
            }
        }
        Shown::Yes
    }

    fn frame(&mut self, frame: &LogFrame<'_>) -> Shown {
        let window = self.criteria.window;
        let is_in_window = match &frame.content {
            LogRecord::Batch(payload, count) => {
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
            LogRecord::Time(mark) => {
                window.overlaps(mark.first, mark.first, Some(Period::of_mark(mark.time_ms)))
            }
            LogRecord::Gap(_) => {
                self.has_hole = true;
                return Shown::Yes;
            }
            _ => self
                .is_in_window
                .unwrap_or(window.from_seq.is_none() && window.times.since.is_none()),
        };
        if is_in_window && !self.selects_ops() { Shown::Yes } else { Shown::No }
    }

    /// Whether to show an operation of a batch that passed [`RecordFilter::item`].
    pub(super) fn takes_op(&mut self, seqno: SeqNo, op: &Op<'_>) -> bool {
        if !self.criteria.window.overlaps_seqnos(seqno, seqno) {
            return false;
        }
        let op = LoggedOp::of(op);
        let keyspace = self.criteria.selection.keys(|name| self.names.number_of(name)).keyspace;
        self.accepts(&op, keyspace) && self.take_native(seqno, &op)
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

        let op = LoggedOp::of_foreign(resolved);
        let is_selected = self.accepts(&op, self.criteria.selection.foreign_keys(state).keyspace);
        let is_shown = is_selected && is_in_window && self.take(&op, |_| family_name(resolved));
        ForeignDecision { is_selected, is_shown }
    }

    /// Whether to show an ingest, which counts as one operation.
    pub(super) fn takes_ingest(&mut self, ingest: &Ingest) -> bool {
        self.selects_ingest(ingest) && self.take_native(ingest.seqno, &LoggedOp::of_ingest(ingest))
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
    fn accepts(&self, op: &LoggedOp<'_>, keyspace: Option<Keyspace>) -> bool {
        let selection = &self.criteria.selection;
        selection.has_kind(op.kind)
            && keyspace.is_none_or(|keyspace| keyspace == op.keyspace)
            && match op.range {
                _ if !selection.selects_keys() => true,
                Some((from, to)) => selection.overlaps(from, to),
                None => selection.has_key(op.key) || selection.has_key(op.whole_key),
            }
    }

    /// Like [`RecordFilter::take`], for an operation of a BeachDB store.
    fn take_native(&mut self, seqno: SeqNo, op: &LoggedOp<'_>) -> bool {
        let is_shown = self.take(op, |filter| filter.names.name(op.keyspace));
        if !self.quota.is_skipping {
            self.first_unskipped.get_or_insert(seqno);
        }
        is_shown
    }

    /// Counts a selected operation, and returns whether it is shown.
    fn take(&mut self, op: &LoggedOp<'_>, name: impl FnOnce(&mut Self) -> Option<String>) -> bool {
        if !self.quota.take(op.kind) {
            return false;
        }
        let Some(mut stats) = self.stats.take() else { return true };
        stats.add(op, || name(self));
        self.stats = Some(stats);
        false
    }
}

/// Returns the name of an operation's column family, or `None` for the default family.
pub(super) fn family_name(resolved: &ResolvedOp<'_>) -> Option<String> {
    let number = resolved.op.family;
    let name = || resolved.family.map_or_else(|| format!("family {number}"), |it| it.name.clone());
    (number > 0).then(name)
}
