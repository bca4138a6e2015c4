//! Reads all of a foreign store, to check it and to sum it up.

use std::collections::HashSet;

use super::{ForeignNotes, ForeignStore, finding, records};
use crate::error::Result;
use crate::format::foreign::batch::{ForeignBatch, ForeignOp};
use crate::format::foreign::dialect::Dialect;
use crate::format::table::TableMeta;
use crate::inspect::bytes::ByteUse;
use crate::inspect::check::CheckReport;
use crate::inspect::finding::{Code, Finding};
use crate::types::{Level, SeqNo};

/// What is in the files that count.
#[derive(Debug, Default)]
pub struct ForeignSurvey {
    /// The tables in the order of a read, with their levels if a manifest says them.
    pub tables: Vec<(Option<Level>, TableMeta)>,
    /// The number of logs.
    pub logs: u64,
    /// Bytes of their intact records.
    pub log_bytes: u64,
    /// Operations in them.
    pub log_ops: u64,
    /// The highest sequence number.
    pub last_seqno: SeqNo,
    /// All problems.
    pub findings: Vec<Finding>,
    /// The sums of a check.
    pub report: CheckReport,
}

impl ForeignStore {
    /// Reads every file that counts, and calls `progress` with the bytes of tables read and their total.
    ///
    /// # Errors
    /// As [`ForeignStore::open`].
    pub fn survey(&self, progress: &mut dyn FnMut(u64, u64)) -> Result<ForeignSurvey> {
        let mut notes = ForeignNotes { findings: self.findings.clone(), ..ForeignNotes::default() };
        let mut survey = ForeignSurvey::default();
        let mut last = SeqNo(self.state.as_ref().and_then(|it| it.last_seqno).unwrap_or(0));
        let tables = || self.tables.iter().filter(|table| table.file.is_live);
        let total = tables().map(|table| table.size).sum();
        for table in tables() {
            let before = notes.findings.len();
            let meta = table.survey(table.keys.is_some(), &mut notes)?;
            let keys = (meta.smallest.user.clone(), meta.largest.user.clone());
            if notes.findings.len() == before && table.keys.as_ref().is_some_and(|it| *it != keys) {
                let what = "its first or last key is not what the manifest says";
                notes.findings.push(table.finding(Code::TableDisagrees, what));
            }
            table.check_filters(&mut notes)?;
            last = last.max(meta.max_seqno);
            survey.report.entries += meta.entries;
            survey.tables.push((table.file.level, meta));
            progress(notes.read, total);
        }
        let mut sizes: Vec<u64> = tables().map(|table| table.size).collect();
        for (log, _) in self.logs.iter().filter(|(_, is_live)| *is_live) {
            records::read(&**log, records::RecordFile::log(Dialect::LevelDb, 0), &mut notes, &mut |record| {
                for ForeignOp { trailer, .. } in ForeignBatch::decode(Dialect::LevelDb, record.bytes)?.ops() {
                    (survey.log_ops, last) = (survey.log_ops + 1, last.max(trailer.seqno()));
                }
                survey.log_bytes += record.size;
                Ok(())
            })?;
            survey.logs += 1;
            sizes.push(log.size()?);
        }
        sizes.extend(self.others.iter().filter(|it| it.0 == ByteUse::Manifest).map(|it| it.1));
        let what = "the manifest does not name it; LevelDB would remove it";
        notes.findings.extend(self.orphans().map(|file| finding(Code::Orphan, file.path(), what)));
        let mut told = HashSet::new();
        notes.findings.retain(|it| told.insert(it.clone()));
        let report = &mut survey.report;
        (report.files, report.bytes) = (sizes.len() as u64, sizes.iter().sum());
        report.entries += survey.log_ops;
        report.damaged = notes.findings.iter().filter(|it| it.is_damage()).count() as u64;
        report.notices = notes.findings.len() as u64 - report.damaged;
        Ok(ForeignSurvey { findings: notes.findings, last_seqno: last, ..survey })
    }
}
