//! Selects a part of a store's history by sequence number and by time.

use std::ops::RangeInclusive;
use std::path::Path;

use super::reader::read_ingests;
use crate::SeqNo;
use crate::cli::{CliResult, Output, finding, waiting};
use crate::dump::Dump;
use crate::dump::args::WalWindow;
use crate::inspect::ingests::Ingest;
use crate::inspect::inventory::StoreView;
use crate::inspect::wal_history::{PastWal, WalHistory};
use crate::inspect::{Period, Timeline, utc};
use crate::vfs::os::OsVfs;

/// A store's live and retained WALs, and its ingests. Finding them reads the old manifests.
pub(super) struct StoreHistory {
    view: StoreView,
    pub(super) history: WalHistory,
    pub(super) ingests: Vec<Ingest>,
}

impl StoreHistory {
    pub(super) fn read(dir: &Path) -> crate::Result<StoreHistory> {
        let (view, history) = waiting::retry_while_moved(|| {
            let view = StoreView::take(&OsVfs, dir)?;
            WalHistory::of(&OsVfs, &view).map(|history| (view, history))
        })?;
        // The ingests are read after the view, so that no ingest in the view counts as a missing write.
        Ok(StoreHistory { view, history, ingests: read_ingests(dir) })
    }
}

/// The part of a store's history that a window selects.
pub(super) struct SelectedHistory {
    /// The live and retained WAL files that may overlap the window.
    pub(super) wals: Vec<PastWal>,
    /// All ingests of the store.
    pub(super) ingests: Vec<Ingest>,
    pub(super) gap: Option<HistoryGap>,
}

/// The operations in the window that are in no WAL file.
pub(super) struct HistoryGap {
    /// The last of those operations.
    pub(super) upto: SeqNo,
    pub(super) warning: String,
}

impl WalWindow {
    /// Whether the window may contain any of the operations from `first` to `last`. Operations
    /// without a write time are treated as older than all operations with one.
    pub(super) fn overlaps(&self, first: SeqNo, last: SeqNo, written: Option<Period>) -> bool {
        self.overlaps_seqnos(first, last)
            && self.times.since_ms().is_none_or(|since| written.is_some_and(|it| it.to_ms >= since))
            && self
                .times
                .until_ms()
                .is_none_or(|until| written.is_none_or(|it| it.from_ms <= until))
    }

    pub(super) fn overlaps_seqnos(&self, first: SeqNo, last: SeqNo) -> bool {
        self.from_seq.is_none_or(|from| last.0 >= from)
            && self.to_seq.is_none_or(|to| first.0 <= to)
    }

    /// Finds the WAL files for the window, and the operations in the window that are in no WAL file.
    pub(super) fn wals(
        &self,
        dir: &Path,
        store: StoreHistory,
        dump: &mut Dump<'_>,
    ) -> CliResult<SelectedHistory> {
        let StoreHistory { view, history, ingests } = store;
        for found in view.findings.iter().filter(|found| found.is_corruption()) {
            dump.add_status(finding::status(found));
            dump.out.error(found);
            dump.finding(Some(found))?;
        }

        let in_tables = view.state.as_ref().map_or(SeqNo::ZERO, |state| state.last_seqno);
        let logged = history.wals.iter().filter_map(|wal| wal.seqnos.clone());
        let mut known: Vec<_> =
            logged.chain(ingests.iter().map(|it| it.seqno..=it.seqno)).collect();
        known.sort_by_key(|seqnos| *seqnos.start());
        let missing_in =
            |window: &WalWindow| window.last_missing(&history.timeline, &known, in_tables);
        let gap = missing_in(self).map(|upto| {
            let overall = missing_in(&WalWindow::default()).unwrap_or(upto);
            HistoryGap { upto, warning: gap_warning(dir, &history.timeline, overall) }
        });
        self.report_times(&history, dump.out);

        let WalHistory { timeline, mut wals } = history;
        wals.retain(|wal| self.may_overlap(wal, &timeline));
        Ok(SelectedHistory { wals, ingests, gap })
    }

    /// Whether a WAL file may have an operation in the window.
    fn may_overlap(&self, wal: &PastWal, timeline: &Timeline) -> bool {
        if !wal.is_whole {
            return true;
        }
        let Some(seqnos) = &wal.seqnos else { return true };
        let first = *seqnos.start();
        let last = *seqnos.end();
        timeline
            .period_over(first, last)
            .is_none_or(|period| self.overlaps(first, last, Some(period)))
    }

    /// Warns about writes without a time, and prints hints that help to choose a time.
    fn report_times(&self, history: &WalHistory, out: &mut Output) {
        let WalHistory { timeline, wals } = history;
        let Some(since) = self.times.since_ms() else { return };
        let ends =
            || wals.iter().rev().filter_map(|it| Some((&it.wal, *it.seqnos.as_ref()?.end())));
        let earlier = timeline.last_at(since.saturating_sub(1)).0;
        if let Some((_, last)) =
            ends().find(|(_, last)| *last > earlier && timeline.period_of(*last).is_none())
        {
            out.warn(format_args!("writes up to seqno {last} have no recorded time in the WAL and are omitted; --old shows them"));
        }

        let last = timeline.stretches().last().map(|it| it.period);
        if let Some(last) = last.filter(|last| last.to_ms < since) {
            out.hint(format_args!("the last write was at {last}"));
        }

        if let Some((wal, last)) = ends().find(|(wal, _)| wal.expect.end.is_some())
            && let Some(time) = timeline.period_of(last)
        {
            out.hint(format_args!(
                "a crash ended WAL {}; the last write known to be in it was at {time}",
                wal.number
            ));
        }
    }

    /// Some flushed operations are no longer in any WAL file. Returns the sequence number of the
    /// last such operation that may be in the window. `known` are the sorted sequence numbers of the WALs
    /// and ingests, and `in_tables` is the last flushed sequence number.
    fn last_missing(
        &self,
        timeline: &Timeline,
        known: &[RangeInclusive<SeqNo>],
        in_tables: SeqNo,
    ) -> Option<SeqNo> {
        let since =
            self.times.since_ms().map(|since| timeline.last_at(since.saturating_sub(1)).0.plus(1));
        let until = self.times.until_ms().map(|until| timeline.last_at(until).1);
        let first = SeqNo(self.from_seq.unwrap_or(0).max(1)).max(since.unwrap_or_default());
        let mut last =
            in_tables.min(until.unwrap_or(SeqNo::MAX)).min(SeqNo(self.to_seq.unwrap_or(u64::MAX)));
        for seqnos in known.iter().rev() {
            if seqnos.contains(&last) {
                last = SeqNo(seqnos.start().0.saturating_sub(1));
            }
        }
        (first <= last).then_some(last)
    }
}

/// Returns the warning that the operation `last` is in no WAL file.
fn gap_warning(dir: &Path, timeline: &Timeline, last: SeqNo) -> String {
    let time = timeline.period_of(last).map(|it| format!(", written by {}", utc(it.to_ms)));
    format!(
        "the WAL files cover only the writes after seqno {last}{}; `beach find` shows the earlier writes \
         that remain in SSTables. {}",
        time.unwrap_or_default(),
        retention_advice(dir)
    )
}

#[cfg_attr(
    not(all(feature = "server", unix)),
    allow(unused_variables, reason = "this build has no Raft log")
)]
fn retention_advice(dir: &Path) -> &'static str {
    #[cfg(all(feature = "server", unix))]
    if crate::dump::raft_log::is_in(dir) {
        return "A Raft log retains no WAL file after a flush";
    }
    "To retain more WAL files, use `beach config old-logs=SIZE`"
}
