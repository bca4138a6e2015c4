//! A simulated power failure for the web UI: when it happens, which bytes the disk keeps, and how
//! the store recovers.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;

use crate::text::json::{Nullable, fields, object};
use crate::vfs::sim::{CrashPlan, DataPlan, DirPlan, SimVfs};
use crate::web_ui::live::EventFeed;
use crate::{Error, Recovery, Result};

/// How many of a file's unsynced bytes are shown.
const SHOWN_MAX: usize = 1024;

/// A power failure. Its plan determines what happens to unsynced data and directory entries.
#[derive(Clone, Copy, Debug)]
pub(super) struct PowerLoss(CrashPlan);

impl PowerLoss {
    /// Returns the power failure that the web UI calls `name`.
    pub(super) fn from_name(name: &str, seed: u64) -> Result<PowerLoss> {
        let (data, dir) = match name {
            "keeps" => (DataPlan::KeepAll, DirPlan::KeepAll),
            "loses" => (DataPlan::LoseAll, DirPlan::LoseAll),
            "tears" => (DataPlan::TearLast, DirPlan::KeepAll),
            "garbles" => (DataPlan::GarbageTail, DirPlan::KeepAll),
            _ => {
                return Err(Error::InvalidArgument(
                    "invalid disk behavior: use keeps, loses, tears or garbles".to_owned(),
                ));
            }
        };
        Ok(PowerLoss(CrashPlan { data, dir, seed }))
    }

    /// Returns the disk as it is after this power failure.
    pub(super) fn apply(self, disk: &SimVfs) -> SimVfs {
        disk.crash(&self.0)
    }
}

/// The state of a store just before an fsync.
#[derive(Debug)]
pub(super) struct SyncPoint {
    /// A copy of the disk.
    pub(super) disk: SimVfs,
    /// The number of events that the store had emitted up to this point.
    pub(super) events: usize,
}

/// The states of the disk before each fsync of an operation.
#[derive(Debug)]
pub(super) struct SyncPoints(Vec<SyncPoint>);

impl SyncPoints {
    /// Runs `work`, and captures the disk before each fsync.
    pub(super) fn during<T>(
        disk: &SimVfs,
        feed: &EventFeed,
        work: impl FnOnce() -> T,
    ) -> (SyncPoints, T) {
        let points = Arc::new(Mutex::new(Vec::new()));
        let events = feed.watch();
        let seen = Arc::clone(&points);
        let mut done = disk.op_count();
        disk.set_observer(Box::new(move |count, disk| {
            // The observer is called twice with the same operation count only when an fsync is
            // about to run.
            if std::mem::replace(&mut done, count) == count {
                seen.lock().push(SyncPoint { disk: disk.kill(), events: events.len() });
            }
        }));

        let worked = work();
        disk.clear_observer();
        let points = std::mem::take(&mut *points.lock());
        (SyncPoints(points), worked)
    }

    /// Picks a random sync point. Returns `None` if nothing was synced.
    pub(super) fn choose(mut self, cut: PowerLoss) -> Option<SyncPoint> {
        let index = cut.0.seed.checked_rem(self.0.len() as u64)?;
        Some(self.0.swap_remove(index as usize))
    }
}

fn name(path: &Path) -> String {
    path.file_name().unwrap_or_default().to_string_lossy().into_owned()
}

/// Returns all files of a disk as a JSON object that maps each name to its content in hexadecimal.
pub(super) fn files(disk: &SimVfs) -> Vec<u8> {
    let files = disk.dump().into_iter().map(|(path, bytes)| (name(&path), hex::encode(bytes)));
    object(&files.collect::<BTreeMap<_, _>>())
}

/// Returns a range of a file in hexadecimal, limited to `SHOWN_MAX` bytes and to the end of the
/// file.
fn hex_range(bytes: &[u8], from: usize, to: usize) -> String {
    hex::encode(&bytes[from.min(bytes.len())..to.min(from + SHOWN_MAX).min(bytes.len())])
}

/// Reports as JSON the unsynced bytes of each file, the bytes that the disk kept, and the actions
/// of recovery. If a put was interrupted, `put` says whether it survived.
pub(super) fn report(
    cut: &SimVfs,
    kept: &SimVfs,
    recovered: &SimVfs,
    recovery: &Recovery,
    put: Option<bool>,
) -> Vec<u8> {
    let written = cut.dump();
    let kept = kept.dump();
    let recovered = recovered.dump();
    let safe = cut.crash(&CrashPlan { dir: DirPlan::KeepAll, ..CrashPlan::LOSE_ALL }).dump();
    let named = cut.crash(&CrashPlan::LOSE_ALL).dump();

    let unsynced_part = |(path, written): (&PathBuf, &Vec<u8>)| {
        let safe = safe.get(path)?;
        let differs = |at: &usize| written[*at] != safe.get(*at).copied().unwrap_or(0);
        let from = (0..written.len()).find(differs).unwrap_or(0);
        let to = (0..written.len()).rfind(differs).map_or(0, |last| last + 1);
        let is_new = !named.contains_key(path);
        (to > 0 || is_new).then(|| {
            let kept = kept.get(path).map(|bytes| hex_range(bytes, from, to));
            fields!(name: name(path), is_new, offset: from, size: to - from, written: hex_range(written, from, to), kept: Nullable(kept))
        })
    };
    let files: Vec<_> = written
        .iter()
        .filter(|(path, _)| {
            !path.ends_with("LOCK") && path.extension().is_none_or(|it| it != "old")
        })
        .filter_map(unsynced_part)
        .collect();

    let removed: Vec<_> =
        kept.keys().filter(|path| !recovered.contains_key(*path)).map(|path| name(path)).collect();
    let dropped = recovery.dropped.iter();
    let dropped: Vec<_> = dropped.map(|it| fields!(name: name(&it.path), offset: it.offset, size: it.bytes, reason: it.reason.clone())).collect();
    object(
        &fields!(files: files, removed, dropped: dropped, logs: recovery.logs, replayed: recovery.replayed_bytes, put),
    )
}
