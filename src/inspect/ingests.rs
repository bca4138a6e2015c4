//! The ingests of a store. An ingest bypasses the WAL, so only the manifest records it.

use std::path::Path;

use super::live_files;
use super::manifest::history::{HistoryEvent, ManifestHistory};
use crate::error::{Error, Result};
use crate::format::edit::Reason;
use crate::format::filename;
use crate::format::key::InternalKey;
use crate::format::table::TableMeta;
use crate::types::{FileNumber, SeqNo};
use crate::vfs::{Access, Vfs};

/// An ingest, such as a sorted bulk load.
#[derive(Clone, Debug)]
pub(crate) struct Ingest {
    pub(crate) time_ms: u64,
    /// The sequence number of all its entries.
    pub(crate) seqno: SeqNo,
    pub(crate) smallest: InternalKey,
    pub(crate) largest: InternalKey,
    pub(crate) tables: Vec<TableMeta>,
    /// Whether later writes were flushed, so that the ingest is older than the live WALs.
    pub(crate) is_old: bool,
}

impl Ingest {
    fn of(time_ms: u64, tables: Vec<TableMeta>) -> Option<Ingest> {
        let seqno = tables.iter().map(|it| it.max_seqno).max()?;
        let smallest = tables.iter().map(|it| &it.smallest).min_by_key(|it| &it.user)?.clone();
        let largest = tables.iter().map(|it| &it.largest).max_by_key(|it| &it.user)?.clone();
        Some(Ingest { time_ms, seqno, smallest, largest, tables, is_old: false })
    }

    /// Adds up a number over the SSTables.
    pub(crate) fn sum(&self, number: fn(&TableMeta) -> u64) -> u64 {
        self.tables.iter().map(number).fold(0, u64::saturating_add)
    }
}

/// Returns the ingests that the store's manifests still record, oldest first. The result may lack
/// those from before the store created the file with the number `since`.
pub(crate) fn ingests(vfs: &dyn Vfs, dir: &Path, since: FileNumber) -> Result<Vec<Ingest>> {
    let mut ingests: Vec<Ingest> = Vec::new();
    let mut flushed = SeqNo::ZERO;
    ManifestHistory::since(vfs, dir, since)?.read::<Error>(&mut |event| {
        let HistoryEvent::Edit(applied) = event else { return Ok(()) };
        if applied.edit.reason == Reason::Ingest {
            let tables = applied.edit.tables_added.iter().map(|(_, table)| table.clone());
            ingests.extend(Ingest::of(applied.edit.time_ms, tables.collect()));
        } else {
            flushed = flushed.max(applied.edit.last_seqno.unwrap_or_default());
        }
        Ok(())
    })?;

    for ingest in &mut ingests {
        ingest.is_old = ingest.seqno < flushed;
    }
    Ok(ingests)
}

/// Returns the number and the size of a store's newest manifest. Every ingest changes one of them.
pub(crate) fn manifest_stamp(vfs: &dyn Vfs, dir: &Path) -> Option<(FileNumber, u64)> {
    let number = live_files::manifest_numbers(&vfs.list(dir).ok()?).pop()?;
    let file = vfs.open(&dir.join(filename::manifest(number)), Access::Read).ok()?;
    Some((number, file.size().ok()?))
}
