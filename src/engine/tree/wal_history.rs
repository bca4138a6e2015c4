//! The history of a store's WALs, dropped ones included, reconstructed from manifest edits.

use std::collections::BTreeMap;

use crate::format::edit::{DroppedWal, Edit, IngestId, Reason};
use crate::types::{FileId, FileNumber, SeqNo};

/// The state of one WAL, as recorded in the manifests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WalStatus {
    pub(crate) id: FileId,
    /// The offset at which recovery ended the WAL. Frames after it are ignored.
    pub(crate) end: Option<u64>,
    /// The last flushed sequence number at the time the WAL was dropped.
    pub(crate) dropped_at: Option<SeqNo>,
}

#[derive(Debug, Default)]
pub(crate) struct WalHistory {
    pub(crate) wals: BTreeMap<FileNumber, WalStatus>,
    /// Everything up to this sequence number is in SSTables.
    pub(crate) flushed: SeqNo,
    pub(crate) last_ingest: Option<IngestId>,
}

impl WalHistory {
    /// Applies the next edit. `encoded` is the edit's encoded form. If older manifests were removed
    /// before this edit, `encoded` also lists their dropped WALs and their last ingest.
    pub(crate) fn apply(&mut self, edit: &Edit, encoded: &[u8]) {
        self.flushed = edit.last_seqno.unwrap_or(self.flushed);

        let dropped_earlier = DroppedWal::decode_all(encoded).unwrap_or_default();
        for DroppedWal { number, id, end, dropped_at } in dropped_earlier {
            self.wals.insert(number, WalStatus { id, end, dropped_at: Some(dropped_at) });
        }

        for wal in &edit.logs_added {
            self.wals.entry(wal.number).or_insert(WalStatus {
                id: wal.id,
                end: None,
                dropped_at: None,
            });
        }
        for (wal, end) in &edit.wals_ended {
            if let Some(status) = self.wals.get_mut(wal) {
                status.end = Some(*end);
            }
        }
        for wal in &edit.logs_dropped {
            if let Some(status) = self.wals.get_mut(wal) {
                status.dropped_at = Some(self.flushed);
            }
        }

        self.last_ingest = IngestId::decode(encoded).or(self.last_ingest);
        if edit.reason == Reason::Ingest {
            self.last_ingest = Some(IngestId {
                wal: self.wals.keys().next_back().copied().unwrap_or_default(),
                seqno: self.flushed,
                checksum: edit.tables_added.first().map_or(0, |(_, table)| table.id.0 as u32),
            });
        }
    }

    /// Appends the dropped WALs and the last ingest to `hints`, for a new manifest. The change feed
    /// needs them to resolve positions at or after `seqno` once the older manifests are removed.
    pub(crate) fn encode_hints(&self, seqno: SeqNo, hints: &mut Vec<u8>) {
        // Recovery drops an empty WAL before the older WALs are flushed. A position in that WAL is
        // therefore as recent as theirs, whatever its own `dropped_at` says.
        let needed =
            self.wals.iter().skip_while(|(_, wal)| wal.dropped_at.is_some_and(|at| at < seqno));
        let mut dropped = Vec::new();
        for (&number, wal) in needed {
            if let Some(dropped_at) = wal.dropped_at {
                dropped.push(DroppedWal { number, id: wal.id, end: wal.end, dropped_at });
            }
        }
        DroppedWal::encode_all(&dropped, hints);

        if let Some(ingest) = self.last_ingest
            && ingest.seqno >= seqno
        {
            ingest.encode(hints);
        }
    }
}
