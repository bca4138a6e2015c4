//! Reads a whole foreign store, to verify and summarise it.

use std::collections::HashSet;

use super::versions::ForeignVersions;
use super::{ForeignNotes, ForeignStore, PlacedTable, finding};
use crate::error::Result;
use crate::format::key::key_successor;
use crate::format::keyspace::Keyspace;
use crate::format::table::TableMeta;
use crate::inspect::bytes::ByteUse;
use crate::inspect::check::CheckReport;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::versions::{DeadReason, VersionQuery, Versions};
use crate::types::{Level, SeqNo};

/// A summary of a foreign store's live files.
#[derive(Debug, Default)]
pub struct ForeignSurvey {
    /// The SSTables in the order in which a read searches them, with their levels if a manifest
    /// records them.
    pub tables: Vec<(Option<Level>, TableMeta)>,
    /// The number of live WALs.
    pub wals: u64,
    /// The size in bytes of the intact records in the live WALs.
    pub wal_bytes: u64,
    /// The number of operations in the live WALs.
    pub wal_ops: u64,
    /// The highest sequence number.
    pub last_seqno: SeqNo,
    /// All problems.
    pub findings: Vec<Finding>,
    /// The totals of the check.
    pub report: CheckReport,
}

impl ForeignStore {
    /// Reads every live file. Calls `progress` with the SSTable bytes read so far and their total.
    ///
    /// # Errors
    /// As [`ForeignStore::open`].
    pub fn survey(&self, progress: &mut dyn FnMut(u64, u64)) -> Result<ForeignSurvey> {
        let mut notes = ForeignNotes { findings: self.findings.clone(), ..ForeignNotes::default() };
        let mut survey = ForeignSurvey::default();
        let mut last = SeqNo(self.last_seqno.unwrap_or(0));

        let tables = || self.tables.iter().rev().filter(|it| it.table.file.is_live);
        let total = tables().map(|it| it.table.size).sum();
        for PlacedTable { table, shape, .. } in tables() {
            let before = notes.findings.len();
            let mut meta = table.survey(table.keys.is_some(), &mut notes)?;
            let keys = (meta.smallest.user.clone(), meta.largest.user.clone());

            // Range deletions may extend beyond the key range in the manifest, so skip SSTables
            // that have any.
            if notes.findings.len() == before
                && table.keys.as_ref().is_some_and(|it| *it != keys)
                && table.head(&mut notes)?.ranges().is_none()
            {
                let what = "its first or last key does not match the manifest";
                notes.findings.push(table.finding(Code::TableDisagrees, what));
            }
            table.check_filters(&mut notes)?;
            notes.findings.extend(table.appended_bytes()?);

            // The summary shows the keys without their timestamps.
            for key in [&mut meta.smallest.user, &mut meta.largest.user] {
                let (_, user_key) = Keyspace::split(key);
                let (untimed, _) = shape.split(user_key);
                *key = shape.keyspace.key(untimed).into_stored();
            }
            last = last.max(meta.max_seqno);
            survey.report.entries += meta.entries;
            survey.tables.push((table.file.level, meta));
            progress(notes.read, total);
        }

        survey.wal_bytes = self.replay(/* all */ false, &mut notes, &mut |op, _, dead| {
            if dead.is_none_or(DeadReason::is_read_if_foreign) {
                survey.wal_ops += 1;
                last = last.max(op.trailer.seqno());
            }
        })?;
        survey.wals = self.wals.iter().filter(|wal| wal.is_live).count() as u64;

        // Blob files are verified by reading every value that refers to them.
        if !self.blobs.is_empty() {
            let mut versions = ForeignVersions::new(self, VersionQuery::default())?;
            versions.wants_all_blobs = true;
            let mut versions = Versions::from(versions);
            while versions.next()?.is_some() {
                notes.findings.extend(versions.take_findings());
            }
        }
        notes.findings.extend(self.overlaps());

        let mut sizes =
            self.data_files(true).map(|file| file.size()).collect::<Result<Vec<_>>>()?;
        let manifests = self.others.iter().filter(|(what, _)| *what == ByteUse::Manifest);
        sizes.extend(manifests.map(|(_, size)| *size));

        let what =
            format!("the manifest does not reference it; {} would remove it", self.dialect.name());
        for file in self.data_files(false) {
            notes.findings.push(finding(Code::Orphan, file.path(), &what));
        }

        let mut seen = HashSet::new();
        notes.findings.retain(|it| seen.insert(it.clone()));

        let report = &mut survey.report;
        report.files = sizes.len() as u64;
        report.bytes = sizes.iter().sum();
        report.entries += survey.wal_ops;
        report.corrupt = notes.findings.iter().filter(|it| it.is_corruption()).count() as u64;
        report.notices = notes.findings.len() as u64 - report.corrupt;
        Ok(ForeignSurvey { findings: notes.findings, last_seqno: last, ..survey })
    }

    /// Finds SSTables of the same level below L0 that overlap by more than one key. Only SSTables
    /// with a known key order are checked.
    fn overlaps(&self) -> Vec<Finding> {
        let tables = self.tables.iter().filter(|it| it.table.file.level > Some(Level(0)));
        let mut tables: Vec<_> =
            tables.filter(|it| it.span.from.is_some() && it.span != it.shape.all()).collect();
        tables.sort_by_key(|it| (it.table.file.level, &it.span.from, &it.span.to));

        let overlap = |[a, b]: &[&PlacedTable; 2]| {
            let second = key_successor(b.span.from.as_deref()?);
            let what = format!("its keys overlap those of {}", a.table.file.path().display());
            let is_inside = a.table.file.level == b.table.file.level && !a.span.is_passed(&second);
            is_inside.then(|| b.table.finding(Code::TablesOverlap, what))
        };
        tables.array_windows().filter_map(overlap).collect()
    }
}
