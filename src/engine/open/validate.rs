//! Distinguishes torn tails from corruption. It uses the *promises* in the WALs and the manifest:
//! stored statements that a file was synced up to some offset.
//!
//! This module does no I/O. A crash can only destroy bytes that were never promised to be durable.
//! So bytes that fail verification are corruption
//! 1. if any frame promises that they were on stable storage,
//! 2. if a single flipped bit explains them and a lost or separately written sector does not (a
//!    power loss leaves old, torn or missing sectors, but does not flip bits),
//! 3. if they lie after the end of a WAL that recovery or rotation has recorded.
//!
//! Anything else is an unsynced tail, and the WAL ends before it.

use std::path::PathBuf;

use crate::engine::stats::DroppedTail;
use crate::engine::tree::files::FIRST_FRAME;
use crate::error::Error;
use crate::record::{self, LogScan, WalContinuity, WalEnding};
use crate::types::FileNumber;

/// The scan result and manifest data from which a WAL is validated.
#[derive(Clone, Debug)]
pub(super) struct WalFacts {
    pub(super) path: PathBuf,
    pub(super) number: FileNumber,
    /// The WAL's end offset, if an earlier recovery has recorded it.
    pub(super) recorded_end: Option<u64>,
    pub(super) scan: LogScan,
}

impl WalFacts {
    pub(super) fn ending(&self) -> WalEnding {
        WalEnding {
            recorded_end: self.recorded_end,
            valid_end: self.scan.valid_end,
            is_ended: self.scan.ended,
            is_broken: self.scan.first_bad.is_some(),
            promised: self.scan.promised,
        }
    }

    fn corruption(&self, offset: u64, detail: impl Into<String>) -> Error {
        Error::corruption(&self.path, offset, detail)
    }
}

/// The result of validating WALs in which no corruption was found.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct WalVerdict {
    /// The number of live WALs, counted from the oldest. The last of them may have a torn tail.
    pub(super) live: usize,
    /// Whether the last WAL was closed cleanly and nothing was dropped.
    pub(super) closed: bool,
    /// Tails that were dropped after a crash.
    pub(super) dropped: Vec<DroppedTail>,
}

/// Validates the WALs, given oldest first. `promised` is the WAL and offset that the manifest
/// records as synced.
pub(super) fn validate_wals(
    wals: &[WalFacts],
    promised: Option<(FileNumber, u64)>,
) -> Result<WalVerdict, Error> {
    let mut verdict = WalVerdict { live: wals.len(), closed: false, dropped: Vec::new() };
    let endings: Vec<_> = wals.iter().map(WalFacts::ending).collect();
    for (index, wal) in wals.iter().enumerate() {
        let later = &wals[index + 1..];
        if let Some(end) = wal.recorded_end {
            check_recorded_end(wal, end)?;
            continue;
        }

        let by_manifest = promised_for(wal.number, promised);
        check_promised(wal, wal.scan.promised.max(by_manifest))?;
        let continuity = record::continuity(&endings, index);
        if continuity == WalContinuity::Complete {
            continue;
        }

        // The WAL is incomplete. That is corruption unless a crash explains it.
        check_no_bit_flip(wal)?;
        if wal.scan.ended {
            return Err(
                wal.corruption(wal.scan.valid_end, "unexpected bytes after the WAL's end frame")
            );
        }
        if let WalContinuity::Contradicted(next) = continuity {
            let detail = format!(
                "the WAL is truncated here, but WAL {} records that it was synced to its end",
                wals[next].number
            );
            return Err(wal.corruption(wal.scan.valid_end, detail));
        }

        // This is the last live WAL. No data after this point is recorded as synced, in this WAL or
        // in later WALs.
        verdict.live = index + 1;
        verdict.closed = later.is_empty() && wal.scan.closed.is_some();
        if let Some(tail) = dropped_tail(wal) {
            verdict.dropped.push(tail);
        }
        for wal in later {
            check_no_bit_flip(wal)?;
            if wal.scan.has_frames() {
                verdict.dropped.push(dropped_whole_wal(wal));
            }
        }
        return Ok(verdict);
    }
    Ok(verdict)
}

/// Returns the synced offset that `promise` records for the file `number`. Returns 0 if the promise
/// is about another file.
pub(super) fn promised_for(number: FileNumber, promise: Option<(FileNumber, u64)>) -> u64 {
    match promise {
        Some((file, upto)) if file == number => upto,
        _ => 0,
    }
}

/// Checks that a WAL with a recorded end is valid up to exactly that offset.
fn check_recorded_end(wal: &WalFacts, end: u64) -> Result<(), Error> {
    match &wal.scan.first_bad {
        Some(bad) => Err(wal.corruption(bad.offset, &bad.detail)),
        None if wal.scan.valid_end != end => {
            let detail = format!("the WAL ends here, but recovery recorded its end at {end:#x}");
            Err(wal.corruption(wal.scan.valid_end, detail))
        }
        None => Ok(()),
    }
}

fn check_promised(wal: &WalFacts, promised: u64) -> Result<(), Error> {
    // The WAL must be valid at least up to the offset that is recorded as synced (Rule 1 in
    // docs/internals/durability.md).
    if promised <= wal.scan.valid_end {
        return Ok(());
    }
    let what = wal.scan.first_bad.as_ref().map_or("zeros", |bad| bad.detail.as_str());
    let detail = format!("{what}, although everything before {promised:#x} was synced");
    Err(wal.corruption(wal.scan.valid_end, detail))
}

fn check_no_bit_flip(wal: &WalFacts) -> Result<(), Error> {
    // Rule 1 in docs/internals/durability.md: a crash tears and loses sectors, but does not flip bits.
    if let Some(bad) = &wal.scan.first_bad
        && bad.flipped.is_some()
    {
        return Err(wal.corruption(bad.offset, &bad.detail));
    }
    Ok(())
}

fn dropped_tail(wal: &WalFacts) -> Option<DroppedTail> {
    let bad = wal.scan.first_bad.as_ref()?;
    let reason = match bad.frames_after {
        0 => format!("torn tail: {}", bad.detail),
        count => format!(
            "unsynced writes reached the disk out of order ({count} frames follow the gap): {}",
            bad.detail
        ),
    };
    let bytes = wal.scan.size - bad.offset;
    Some(DroppedTail { path: wal.path.clone(), offset: bad.offset, bytes, reason })
}

fn dropped_whole_wal(wal: &WalFacts) -> DroppedTail {
    let offset = FIRST_FRAME;
    let bytes = wal.scan.size - offset;
    let reason = DroppedTail::IGNORED_WAL.to_owned();
    DroppedTail { path: wal.path.clone(), offset, bytes, reason }
}

/// Returns the offset up to which a manifest is known to be on stable storage, as recorded in its
/// own frames or in the WALs (`marks`).
pub(super) fn manifest_promised(
    number: FileNumber,
    scan: &LogScan,
    marks: Option<(FileNumber, u64)>,
) -> u64 {
    scan.promised.max(promised_for(number, marks))
}

/// Checks that the manifest is intact up to its synced offset. That offset is recorded in the
/// manifest's own frames and in the WALs (`marks`). Returns the torn tail, if there is one.
pub(super) fn validate_manifest(
    path: &std::path::Path,
    number: FileNumber,
    scan: &LogScan,
    marks: Option<(FileNumber, u64)>,
) -> Result<Option<DroppedTail>, Error> {
    // The WALs record which manifest was synced. If that is a later manifest, this one is out of
    // date (Rule 2 in docs/internals/durability.md).
    if let Some((marked, _)) = marks
        && marked > number
    {
        let detail =
            format!("the manifest is out of date: a WAL refers to the newer manifest {marked}");
        return Err(Error::corruption(path, None, detail));
    }

    let promised = manifest_promised(number, scan, marks);
    if let Some(bad) = &scan.first_bad {
        if promised > bad.offset || bad.flipped.is_some() {
            return Err(Error::corruption(path, bad.offset, &bad.detail));
        }
        return Ok(Some(DroppedTail {
            path: path.to_owned(),
            offset: bad.offset,
            bytes: scan.size - bad.offset,
            reason: format!("torn tail: {}", bad.detail),
        }));
    }
    if promised > scan.valid_end {
        let detail = format!("it ends here, but was synced up to {promised:#x}");
        return Err(Error::corruption(path, scan.valid_end, detail));
    }
    Ok(None)
}
