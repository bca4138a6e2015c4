//! The operations in live and retained WALs that are known to have taken effect.
//!
//! A WAL may also hold operations that never took effect, because they follow the end that recovery
//! determined or because recovery discarded the WAL. Their sequence numbers were reused. So a
//! retained WAL is trusted only if the manifests record how it ended.
//!
//! The retained SSTables of an ingest count as its WAL, if the manifests record that ingest.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::gaps::TreeHistory;
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::batch::Op;
use crate::format::frame::WalRecord;
use crate::format::key::is_one_key;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::frames::FileExpectation;
use crate::inspect::inventory::{StoreTable, StoreView, StoreWal};
use crate::inspect::versions::Versions;
use crate::inspect::wal::{WalItem, read_wal};
use crate::inspect::wal_history::{PastWal, WalHistory, retained_ingests};
use crate::types::{FileNumber, SeqNo};
use crate::vfs::Vfs;

#[derive(Debug, Default)]
pub(super) struct TrustedWals {
    /// The range of operations that each WAL holds, oldest first.
    pub(super) runs: Vec<LoggedRun>,
    /// The ingested SSTables that overlap the queried keys, and are intact there.
    pub(super) ingested: Vec<StoreTable>,
    /// The WALs' range tombstones that overlap the queried keys.
    pub(super) tombstones: Vec<RangeTombstone>,
    /// The sequence numbers of the undo markers; see [`super::undo_marker`].
    pub(super) undo_markers: BTreeSet<SeqNo>,
    /// The store's last operation. Operations that a writer adds later are ignored.
    pub(super) last: SeqNo,
    /// The corruption in live WALs. Corruption in a retained WAL is not listed. Such a WAL is
    /// simply used up to the corrupt part.
    pub(super) corruption: Vec<Finding>,
}

/// A WAL or an ingest that holds every operation from `first` to `last`.
#[derive(Debug)]
pub(super) struct LoggedRun {
    /// The WAL, or `None` for an ingest.
    pub(super) wal: Option<StoreWal>,
    pub(super) first: SeqNo,
    pub(super) last: SeqNo,
}

impl TrustedWals {
    /// Reads the operations up to `end`.
    pub(super) fn read(
        vfs: &dyn Vfs,
        view: &StoreView,
        wal_history: &WalHistory,
        tree_history: &TreeHistory,
        range: &KeyInterval,
        end: SeqNo,
    ) -> Result<TrustedWals> {
        let last = view.state.as_ref().map_or(SeqNo::ZERO, |state| state.last_seqno);
        let mut wals = TrustedWals { last, ..TrustedWals::default() };
        wals.corruption
            .extend(view.findings.iter().filter(|it| it.code == Code::WalMissing).cloned());
        for PastWal { wal, seqnos, .. } in &wal_history.wals {
            let upto = seqnos.as_ref().map_or(SeqNo::ZERO, |seqnos| end.min(*seqnos.end()));
            if !wal.is_live && wal.number > tree_history.wals_forgotten {
                wals.add(wal, upto.min(last), range)?;
            } else if wal.is_live && !wals.add(wal, upto, range)? {
                break;
            }
        }

        let retained = retained_ingests(vfs, view)?;
        let files: BTreeMap<_, _> =
            retained.iter().chain(&view.tables).map(|table| (table.number, table)).collect();
        let is_replaced = |meta: &TableMeta| files.get(&meta.number).is_some_and(|it| !it.is_live);
        for (seqno, tables) in &tree_history.ingests {
            if tables.iter().any(is_replaced) {
                wals.add_ingest(*seqno, tables, &files, range)?;
            }
        }
        wals.runs.sort_by_key(|run| run.first);
        Ok(wals)
    }

    /// Adds the intact SSTables of an ingest. The ingest counts as logged if the range needs no other.
    fn add_ingest(
        &mut self,
        seqno: SeqNo,
        tables: &[TableMeta],
        files: &BTreeMap<FileNumber, &StoreTable>,
        range: &KeyInterval,
    ) -> Result<()> {
        let mut is_whole = true;
        for meta in tables {
            let tombstones = meta.ranges.tombstones.iter();
            self.tombstones.extend(tombstones.filter(|it| touches(range, it)).cloned());
            if !range.overlaps(&meta.smallest.user, &meta.largest.user) {
                continue;
            }

            let table = files.get(&meta.number).map(|found| StoreTable {
                meta: Some(meta.clone()),
                ..StoreTable::new(meta.number, Arc::clone(&found.file))
            });
            match table {
                Some(table) if is_intact(&table, range)? => self.ingested.push(table),
                _ => is_whole = false,
            }
        }

        if is_whole {
            self.runs.push(LoggedRun { wal: None, first: seqno, last: seqno });
        }
        Ok(())
    }

    /// Returns the highest sequence number from `first` to `last` that is in no WAL, or 0 if the
    /// WALs hold them all.
    pub(super) fn newest_missing(&self, first: SeqNo, mut last: SeqNo) -> SeqNo {
        let before = self.runs.partition_point(|run| run.first <= last);
        for run in self.runs[..before].iter().rev() {
            if run.last < last || last < first {
                break;
            }
            last = last.min(SeqNo(run.first.0.saturating_sub(1)));
        }
        if last < first { SeqNo::ZERO } else { last }
    }

    /// Adds a WAL's operations up to `upto` or to the first problem. Returns whether the WAL is
    /// complete, so that the next WAL's operations can be trusted too.
    fn add(&mut self, wal: &StoreWal, upto: SeqNo, range: &KeyInterval) -> Result<bool> {
        let mut run: Option<(SeqNo, SeqNo)> = None;
        let mut end = 0;
        let mut is_broken = false;
        let read = read_wal::<Error>(&*wal.file, &wal.expect, &mut |item| {
            if let Some(finding) = item.finding() {
                is_broken = true;
                if wal.is_live && finding.is_corruption() {
                    self.corruption.push(finding.clone());
                }
            }
            let WalItem::Frame(frame) = item else { return Ok(()) };
            if let WalRecord::Batch(payload, _) = frame.content {
                // A gap here means that an ingest happened after the manifest was read.
                is_broken |= wal.is_live && payload.first > self.last.plus(1);
            }

            // The key of the previous operation, if that was a range delete of one key.
            let mut marked_key = None;
            for (seqno, op) in frame.content.ops().filter(|(seqno, _)| !is_broken && *seqno <= upto)
            {
                run = Some((run.map_or(seqno, |(first, _)| first), seqno));
                end = frame.offset + frame.size;
                self.last = self.last.max(seqno);

                if marked_key.take() == Some(op.key()) {
                    self.undo_markers.insert(SeqNo(seqno.0 - 1));
                }
                if let Op::DeleteRange { from, to } = op {
                    marked_key = is_one_key(from, to).then_some(from);
                    let found = RangeTombstone { from: from.to_vec(), to: to.to_vec(), seqno };
                    if touches(range, &found) {
                        self.tombstones.push(found);
                    }
                }
            }
            Ok(())
        });

        let totals = match read {
            Err(Error::NotOurs { path, detail, .. }) => {
                if wal.is_live {
                    self.corruption.push(Finding::new(Code::WalHeader, path, detail));
                }
                return Ok(false);
            }
            read => read?,
        };

        if let Some((first, last)) = run {
            let expect =
                FileExpectation { id: wal.expect.id, end: Some(end), ..FileExpectation::default() };
            let file = Arc::clone(&wal.file);
            let wal = StoreWal { number: wal.number, file, expect, is_live: true };
            self.runs.push(LoggedRun { wal: Some(wal), first, last });
        }
        Ok(!is_broken && totals.ending(&wal.expect).is_complete())
    }
}

/// Whether a file is the SSTable that the manifest describes, and is readable throughout a range.
fn is_intact(table: &StoreTable, range: &KeyInterval) -> Result<bool> {
    let mut versions = Versions::of_tables(vec![table.clone()], range.clone())?;
    while versions.next()?.is_some() {}
    Ok(!versions.take_findings().iter().any(Finding::is_corruption))
}

/// Whether a range tombstone covers a key of the range.
pub(super) fn touches(range: &KeyInterval, tombstone: &RangeTombstone) -> bool {
    let RangeTombstone { from, to, .. } = tombstone;
    range.to.as_ref().is_none_or(|end| from < end)
        && (to.is_empty() || range.from.as_ref().is_none_or(|start| start < to))
}
