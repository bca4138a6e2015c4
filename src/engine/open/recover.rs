//! Recovery after a crash: replayed writes are made durable before the store can be used.
//!
//! Records that are not recorded as synced may exist only in the page cache. Worse, if a sync by an
//! earlier process failed, the kernel may have marked the pages clean: they can still be read, but
//! another sync would succeed without writing them. So such records are not synced in place, but
//! rewritten to the new WAL. Likewise, a manifest with such a tail is replaced by a new manifest.
//!
//! This is step 4 of "Recovery" in docs/internals/architecture.md. Its parts, in order:
//!
//! - 4a. Add the new WAL to the manifest.
//! - 4b. Write and sync the records in the new WAL. Do not record that sync yet, since that would
//!   imply that the old WALs are fully synced too.
//! - 4c. Append the edit that ends each old WAL at its durable offset.
//! - 4d. Write the sync mark, the frame that records the sync of step 4b.
//!
//! After a crash before step 4c, the old WALs are unchanged, and the new WAL is ignored.
//!
//! A full disk has no room for the copy. The records are then written again where they are, which
//! also makes their pages dirty, and the old WALs are synced. Steps 4a and 4b are left out.

use std::sync::Arc;

use super::load::{LoadedStore, OpenWal};
use super::validate::promised_for;
use crate::engine::counters::HandleCounters;
use crate::engine::tree::files::{FIRST_FRAME, FileManager, WriteFailure};
use crate::engine::write::full_disk::SPARE_SPACE;
use crate::engine::write::manifest::Manifest;
use crate::engine::write::wal::{TIME_MARK_SIZE, Wal};
use crate::error::{Error, Result};
use crate::format::edit::{Edit, Reason};
use crate::format::frame::{FrameKind, TimePayload};
use crate::record;
use crate::types::SeqNo;
use crate::vfs::Fill;

/// Bytes of records that are rewritten with one write.
const CHUNK_SIZE: usize = 4 << 20;

/// If more bytes than this must be rewritten, the new WAL is only preallocated, because filling it
/// with zeros does not pay off.
const ZEROS_SIZE_MAX: u64 = 1 << 20;

/// Makes replayed writes durable and starts a new WAL.
pub(super) fn recover(
    files: &Arc<FileManager>,
    counters: &Arc<HandleCounters>,
    manifest: &mut Manifest,
    loaded: &LoadedStore,
) -> Result<Wal> {
    if loaded.manifest_tail.is_some() || loaded.manifest_promised < loaded.manifest_end {
        manifest.require_rollover();
    }

    let mut unsynced: u64 = loaded.wals.iter().map(|wal| unsynced_size(loaded, wal)).sum();
    let lacks_room = |(free, _)| free < unsynced + SPARE_SPACE;
    let is_in_place = unsynced > SPARE_SPACE && files.vfs.space(&files.dir).is_some_and(lacks_room);
    if is_in_place {
        rewrite_in_place(loaded)?;
        unsynced = 0;
    }

    let fill = if unsynced > ZEROS_SIZE_MAX { Fill::Reserve } else { Fill::Zeros };
    // Reserve room for one extra time record per old WAL. Copying may start in the middle of a WAL,
    // and the wall-clock time of the copied records must then be written again.
    let needed = unsynced + TIME_MARK_SIZE * loaded.wals.len() as u64;
    let (meta, wal_file) = files.create_wal(fill, needed, 0)?;
    let mut wal = Wal::fresh(files, counters, meta, wal_file);

    // A store that was closed cleanly needs a new WAL only if its format changes, or if a copy
    // shares its files.
    let reason = if loaded.is_clean() { Reason::Rotate } else { Reason::Recovery };
    let mut edit = Edit { reason, ..Edit::default() };
    if unsynced > 0 {
        // Steps 4a and 4b: add the new WAL to the manifest, and rewrite the records in it.
        let edit = Edit { logs_added: vec![meta], ..edit.clone() };
        manifest.append(edit).map_err(WriteFailure::into_error)?;
        rewrite_unsynced(&mut wal, loaded)?;
        // Rule 7 in docs/internals/durability.md: replayed writes are durable before they can be read.
        wal.sync_written()?;
    } else {
        // There is nothing to rewrite, so the edit of step 4c also adds the new WAL.
        edit.logs_added = vec![meta];
    }

    // Step 4c: end the old WALs.
    // Rule 4 in docs/internals/durability.md: the edit that adds the next WAL records where the old WALs end.
    end_wals(&mut edit, loaded, is_in_place);
    manifest.append(edit).map_err(WriteFailure::into_error)?;

    // Step 4d: write the sync mark.
    if unsynced > 0 {
        wal.record_synced();
    }
    wal.mark()?;
    Ok(wal)
}

/// Returns the offset up to which a WAL is known to be on stable storage.
fn durable_end(loaded: &LoadedStore, wal: &OpenWal) -> u64 {
    let scan = &wal.facts.scan;
    let number = wal.meta.number;
    // If any part of a later WAL is recorded as synced, all of this WAL is synced.
    let mut later = loaded.wals.iter().filter(|later| later.meta.number > number);
    let by_manifest = loaded.state.wal_synced;
    if by_manifest.is_some_and(|(promised, _)| promised > number)
        || later.any(|later| later.facts.scan.promised > 0)
    {
        return scan.valid_end;
    }
    scan.promised.max(promised_for(number, by_manifest)).max(FIRST_FRAME)
}

/// Returns the size of a WAL's replayed records that are not known to be synced.
fn unsynced_size(loaded: &LoadedStore, wal: &OpenWal) -> u64 {
    match wal.facts.recorded_end {
        Some(_) => 0,
        None => wal.records_end.saturating_sub(durable_end(loaded, wal)),
    }
}

/// Records the end of each WAL in the edit.
fn end_wals(edit: &mut Edit, loaded: &LoadedStore, is_in_place: bool) {
    for (index, wal) in loaded.wals.iter().enumerate() {
        if wal.facts.recorded_end.is_some() {
            continue;
        }
        let number = wal.meta.number;
        if index >= loaded.verdict.live {
            // This WAL follows an incomplete WAL, so record it as empty. Its file stays until the
            // next flush.
            edit.wals_ended.push((number, FIRST_FRAME));
        } else if wal.records_end == 0 {
            // This WAL has no records: the handle that created it wrote nothing.
            edit.logs_dropped.push(number);
        } else if is_in_place && unsynced_size(loaded, wal) > 0 {
            edit.wals_ended.push((number, wal.records_end));
        } else {
            edit.wals_ended.push((number, durable_end(loaded, wal)));
        }
    }
}

/// Writes the replayed records that are not known to be synced over themselves, and syncs them.
fn rewrite_in_place(loaded: &LoadedStore) -> Result<()> {
    let mut buffer = vec![0; CHUNK_SIZE];
    for wal in loaded.wals.iter().filter(|wal| unsynced_size(loaded, wal) > 0) {
        for offset in (durable_end(loaded, wal)..wal.records_end).step_by(CHUNK_SIZE) {
            let size = (wal.records_end - offset).min(CHUNK_SIZE as u64) as usize;
            let chunk = &mut buffer[..size];
            if wal.file.read_at(chunk, offset)? < size {
                return Err(Error::corruption(wal.file.path(), offset, "the file has shrunk"));
            }
            wal.file.write_at(chunk, offset)?;
        }
        wal.file.sync()?;
    }
    Ok(())
}

/// Copies the replayed records that are not known to be synced to the new WAL.
fn rewrite_unsynced(wal: &mut Wal, loaded: &LoadedStore) -> Result<()> {
    for old in loaded.wals.iter().filter(|old| unsynced_size(loaded, old) > 0) {
        let end = durable_end(loaded, old);
        let header = &old.facts.scan.header;
        let mut time = None;
        record::scan_log(&*old.file, header, None, &mut |offset, kind, payload| {
            if kind == FrameKind::Time {
                time = TimePayload::decode(payload).ok();
            }
            if kind != FrameKind::Batch || offset < end || offset >= old.records_end {
                return Ok(());
            }

            let Some((first, batch)) = payload.split_first_chunk() else {
                let detail = "a batch record has no sequence number";
                return Err(Error::corruption(old.file.path(), offset, detail));
            };
            let first = SeqNo(u64::from_le_bytes(*first));
            if let Some(time) = time {
                wal.push_time(TimePayload { first, ..time });
            }
            wal.push_batch(first, batch, usize::MAX);
            if wal.pending_size() > CHUNK_SIZE {
                wal.write(&[])?;
            }
            Ok(())
        })?;
    }
    wal.write(&[])
}
