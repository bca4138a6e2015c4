//! The remaining write history of a store: when operations were written, and which of them are
//! still in live WALs or in retained files.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use super::follow::open_wal;
use super::frames::FileExpectation;
use super::inventory::{StoreTable, StoreView, StoreWal};
use super::manifest::history::{HistoryEvent, ManifestHistory};
use super::open_files::FileOpener;
use super::wal::{WalItem, WalRecord, read_wal};
use crate::error::{Error, Result};
use crate::format::edit::Reason;
use crate::format::filename::{FileName, is_table_kept};
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::format::timeline::{TimedRun, Timeline};
use crate::record;
use crate::types::SeqNo;
use crate::vfs::{File, Vfs};

/// A WAL that ends with this many zeros ends in unused space.
const ZEROS_MIN: usize = 32;

/// The WALs of a store, and the write times of its operations.
#[derive(Debug)]
pub struct WalHistory {
    /// The write times: accurate to the second for operations in WALs, coarser for older
    /// operations.
    pub timeline: Timeline,
    /// The retained WALs followed by the live WALs, oldest first.
    pub wals: Vec<PastWal>,
}

/// A WAL and the range of operations that it holds.
#[derive(Debug)]
pub struct PastWal {
    /// The WAL. If recovery determined its end, `wal.expect.end` holds that offset, even for a
    /// retained WAL. Bytes after the end are ignored.
    pub wal: StoreWal,
    /// The sequence numbers of the operations up to the WAL's end or first unreadable region. These
    /// operations are known to have taken effect.
    ///
    /// `None` if this is a retained WAL that a crash truncated, and the manifest that recorded its
    /// end no longer exists. A gap between the ranges of two WALs means that operations were lost,
    /// or that an ingest used those numbers.
    pub seqnos: Option<RangeInclusive<SeqNo>>,
    /// Whether the WAL has a known end, and no unreadable region before that end.
    pub is_whole: bool,
}

impl WalHistory {
    /// Reads all WALs once. Problems in them are not reported here.
    ///
    /// # Errors
    /// [`Error::Io`].
    pub fn of(vfs: &dyn Vfs, view: &StoreView) -> Result<WalHistory> {
        let timeline = view.state.as_ref().map(|state| state.timeline.clone()).unwrap_or_default();
        let mut history = WalHistory { timeline, wals: Vec::new() };
        for wal in old_logs(vfs, view)?.into_iter().chain(view.wals.iter().cloned()) {
            let past = history.read(wal)?;
            history.wals.push(past);
        }
        Ok(history)
    }

    /// Reads one WAL. If the WAL is live or its end is known, adds its write times to the timeline.
    fn read(&mut self, wal: StoreWal) -> Result<PastWal> {
        let mut runs: Vec<TimedRun> = Vec::new();
        let read = read_wal::<Error>(&*wal.file, &wal.expect, &mut |item| {
            if let WalItem::Frame(frame) = item
                && let WalRecord::Batch(batch, count @ 1..) = frame.content
                && let Some(period) = frame.written
            {
                let first = batch.first;
                let last = first.plus(count - 1);
                match runs.last_mut() {
                    // An out-of-order batch is corruption, so ignore it.
                    Some(before) if first <= before.last => {}
                    Some(before) if before.period == period => before.last = last,
                    _ => runs.push(TimedRun { first, last, period }),
                }
            }
            Ok(())
        });

        let totals = match record::none_if_corrupt(read)? {
            Some(totals) if wal.is_live || wal.expect.end.is_some() || totals.is_ended => totals,
            _ => return Ok(PastWal { wal, seqnos: None, is_whole: false }),
        };
        for run in runs {
            self.timeline.set(run);
        }
        let seqnos = totals.prefix.seqnos.map(|(first, last, _)| first..=last);
        let is_whole = totals.corrupt == 0 && totals.ending(&wal.expect).is_complete();
        Ok(PastWal { wal, seqnos, is_whole })
    }
}

/// Returns the store's retained WALs, oldest first. WALs of other stores are skipped.
///
/// # Errors
/// [`Error::Io`].
pub fn old_logs(vfs: &dyn Vfs, view: &StoreView) -> Result<Vec<StoreWal>> {
    let store = view.state.as_ref().and_then(|state| Some(state.store.as_ref()?.id));
    let mut others = view.others();
    others.sort();

    let mut opener = FileOpener::new(vfs, &view.dir);
    let mut wals = Vec::new();
    for (name, path) in others {
        let number = match (name, &view.state) {
            (FileName::OldWal(number), _) => number,
            // A flushed WAL that is not renamed yet, or was renamed after the directory was listed.
            (FileName::Log(number), Some(state)) if number <= state.wals_dropped_upto => number,
            _ => continue,
        };
        let file = match open_wal(vfs, &path) {
            Err(error) if error.is_not_found() => continue,
            file => opener.adopt(file?)?,
        };
        let header = record::none_if_corrupt(record::read_header(&*file, FileKind::Wal))?;
        if header.zip(store).is_none_or(|(header, store)| header.store == store) {
            wals.push(StoreWal {
                number,
                file,
                expect: FileExpectation::default(),
                is_live: false,
            });
        }
    }
    let Some(oldest) = wals.iter().map(|wal| wal.number).min() else { return Ok(wals) };

    // The manifests record the id and the size of each WAL, and where a recovery ended it.
    let mut ids = BTreeMap::new();
    let mut sizes = BTreeMap::new();
    let mut ends = BTreeMap::new();
    ManifestHistory::since(vfs, &view.dir, oldest)?.read::<Error>(&mut |event| {
        if let HistoryEvent::Edit(applied) = event {
            for wal in &applied.edit.logs_added {
                ids.insert(wal.number, wal.id);
                sizes.insert(wal.number, wal.size);
            }
            sizes.extend(applied.edit.wals_grown.iter().copied());
            ends.extend(applied.edit.wals_ended.iter().copied());
            if applied.edit.reason == Reason::Create
                && let Some(first) = applied.edit.logs_added.first()
            {
                // An earlier WAL is left from an interrupted creation.
                wals.retain(|wal| wal.number >= first.number);
            }
        }
        Ok(())
    })?;
    for wal in &mut wals {
        wal.expect.id = ids.get(&wal.number).copied();
        wal.expect.end = ends.get(&wal.number).copied();
        let size = wal.expect.end.or(sizes.get(&wal.number).copied()).unwrap_or(0);
        if wal.file.size()? < size && (wal.expect.end.is_some() || !is_trimmed(&*wal.file)?) {
            wal.expect.size = size;
        }
    }
    Ok(wals)
}

/// Whether a retained WAL that is shorter than recorded has lost only unused space, which a flush
/// releases. Such a file still has some zeros after its frames, or at least its end frame.
fn is_trimmed(file: &dyn File) -> Result<bool> {
    let size = file.size()?;
    let mut last = [1; ZEROS_MIN];
    file.read_at(&mut last, size.saturating_sub(ZEROS_MIN as u64))?;
    if last == [0; ZEROS_MIN] && size > (HEADER_SIZE + ZEROS_MIN) as u64 {
        return Ok(true);
    }
    let read = read_wal::<Error>(file, &FileExpectation::default(), &mut |_| Ok(()));
    Ok(record::none_if_corrupt(read)?.is_some_and(|totals| totals.is_ended))
}

/// Returns the retained SSTables of ingests, except those that the view has as live SSTables.
pub(super) fn retained_ingests(vfs: &dyn Vfs, view: &StoreView) -> Result<Vec<StoreTable>> {
    let live: BTreeSet<_> = view.tables.iter().map(|table| table.number).collect();
    let mut opener = FileOpener::new(vfs, &view.dir);
    let mut tables = Vec::new();
    for (name, path) in view.others() {
        if let FileName::TableAside(number) = name
            && is_table_kept(&path)
            && !live.contains(&number)
            && let Some(file) = opener.open(&path)?
        {
            tables.push(StoreTable { is_live: false, ..StoreTable::new(number, file) });
        }
    }
    Ok(tables)
}
