//! Checks that each live WAL of a foreign store continues the sequence numbers of the one before it.
//!
//! A crash can tear the end of a WAL. The engine then reuses the sequence numbers of the torn record
//! in its next WAL. If the store skips those numbers instead, the record was once complete, and the
//! WAL was cut afterwards. If a WAL repeats the numbers of an intact one, they come from two copies of
//! the store.

use super::{ForeignStore, finding};
use crate::foreign::format::batch::ForeignBatch;
use crate::foreign::format::dialect::Dialect;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::StoreWal;
use crate::types::SeqNo;

/// Follows the sequence numbers through the WALs, oldest first.
pub(super) struct WalChain<'s> {
    store: &'s ForeignStore,
    /// The sequence number after the last operation, if it is known.
    next_seqno: Option<u64>,
    /// The WAL that the next batch must continue.
    previous: Option<EndedWal<'s>>,
    /// The last operation in the WALs so far, while none of them is torn or corrupt.
    last_intact: Option<SeqNo>,
    has_lost_records: bool,
    findings: Vec<Finding>,
}

struct EndedWal<'s> {
    wal: &'s StoreWal,
    is_torn: bool,
}

impl<'s> WalChain<'s> {
    pub(super) fn new(store: &'s ForeignStore) -> WalChain<'s> {
        WalChain {
            store,
            next_seqno: None,
            previous: None,
            last_intact: None,
            has_lost_records: false,
            findings: Vec::new(),
        }
    }

    /// Records the start of a batch in `log`.
    pub(super) fn begin_batch(&mut self, wal: &StoreWal, batch: &ForeignBatch<'_>) {
        let expected = self.next_seqno.replace(batch.first);
        let Some(previous) = self.previous.take() else { return };
        // Transactions can write before they commit, so their numbers need not ascend.
        let is_ascending =
            self.store.dialect == Dialect::LevelDb || self.store.options.lacks_transactions;
        if is_ascending && batch.count > 0 && self.last_intact >= Some(SeqNo(batch.first)) {
            let what = format!(
                "it begins at seqno {}, which an earlier WAL has used; these files come from two copies of the store",
                batch.first
            );
            self.findings.push(finding(Code::RecordOutOfOrder, wal.file.path(), what));
            return;
        }

        let has_gap = match expected {
            Some(expected) => batch.first > expected,
            // RocksDB begins with an empty batch when it has recovered from a torn tail.
            None => previous.is_torn && batch.count > 0,
        };
        if !has_gap {
            return;
        }

        if previous.is_torn || self.store.dialect == Dialect::LevelDb {
            let evidence = format!("the next WAL begins at seqno {}", batch.first);
            self.report_lost_end(previous.wal, &evidence);
        } else if self.store.options.lacks_transactions {
            let what = "either the application ingested a file or wrote with disableWAL, or \
                records before this WAL are missing";
            self.findings.push(finding(Code::SeqnosSkipped, wal.file.path(), what));
        }
    }

    /// Records an operation that has taken effect.
    pub(super) fn add_operation(&mut self, seqno: SeqNo) {
        self.next_seqno = self.next_seqno.max(Some(seqno.0 + 1));
        if !self.has_lost_records {
            self.last_intact = self.last_intact.max(Some(seqno));
        }
    }

    /// Records the end of a WAL. `findings` are the problems inside that WAL.
    pub(super) fn end_wal(&mut self, wal: &'s StoreWal, findings: &[Finding]) {
        let is_needed = self.store.families.values().any(|family| family.wal <= wal.number.0);
        let is_reported = findings.iter().any(Finding::is_corruption);
        let is_torn = findings.iter().any(|found| found.code == Code::WalTorn);
        self.has_lost_records |= is_torn || is_reported;
        if self.has_lost_records || !wal.is_live || !is_needed {
            self.last_intact = None;
        }
        if !self.store.has_manifest() || !wal.is_live || !is_needed || is_reported {
            self.next_seqno = None;
            self.previous = None;
            return;
        }

        // A first WAL without any intact record would have continued the SSTables.
        if self.next_seqno.is_none() && !self.was_flushed_in_part(wal) {
            self.next_seqno = self.store.last_seqno.map(|last| last.saturating_add(1));
        }
        // An empty WAL does not replace a torn one.
        if self.previous.as_ref().is_none_or(|previous| !previous.is_torn) {
            self.previous = Some(EndedWal { wal, is_torn });
        }
    }

    /// Returns the findings about gaps and overlaps.
    pub(super) fn finish(mut self) -> Vec<Finding> {
        if let Some(EndedWal { wal, is_torn: true }) = self.previous
            && self.was_flushed_in_part(wal)
            && let Some(flushed) = self.store.last_seqno
            && self.next_seqno.is_none_or(|next| next <= flushed)
        {
            self.report_lost_end(wal, &format!("the SSTables reach seqno {flushed}"));
        }
        self.findings
    }

    /// Whether any column family has flushed its operations in this WAL.
    fn was_flushed_in_part(&self, wal: &StoreWal) -> bool {
        wal.number.0 < self.store.newest_recorded_wal()
    }

    fn report_lost_end(&mut self, wal: &StoreWal, evidence: &str) {
        let what = format!("operations after the last record of this WAL are lost: {evidence}");
        self.findings.push(finding(Code::WalsGap, wal.file.path(), what));
    }
}
