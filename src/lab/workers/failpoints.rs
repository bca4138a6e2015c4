//! Failpoints: the exact places where a worker can be killed. There is one before each kind of call
//! that changes a file or a directory, for each kind of caller. No others are needed, because any
//! two kills between the same two calls leave the same files.
//!
//! `BEACH_FAILPOINT=NAME` kills the worker, as SIGKILL would, at the first call that matches the
//! failpoint. `NAME:3` kills it at the third.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use crate::runtime::threads::{kill_this_process, thread_name};
use crate::vfs::Vfs;
use crate::vfs::fault::{FaultVfs, OpKind};
use crate::{Error, Result};

/// Every failpoint that a worker reaches.
pub const FAILPOINTS: &[&str] = &[
    "checkpoint_allocate_log",
    "checkpoint_create_current",
    "checkpoint_create_dir",
    "checkpoint_create_log",
    "checkpoint_create_manifest",
    "checkpoint_create_mark",
    "checkpoint_create_table",
    "checkpoint_link_table",
    "checkpoint_remove_mark",
    "checkpoint_rename_current",
    "checkpoint_rename_table",
    "checkpoint_sync_current",
    "checkpoint_sync_dir",
    "checkpoint_sync_log",
    "checkpoint_sync_manifest",
    "checkpoint_sync_table",
    "checkpoint_take_lock",
    "checkpoint_write_current",
    "checkpoint_write_log",
    "checkpoint_write_manifest",
    "checkpoint_write_table",
    "close_sync_log",
    "close_write_log",
    "compaction_create_table",
    "compaction_remove_old_table",
    "compaction_rename_old_table",
    "compaction_rename_table",
    "compaction_sync_dir",
    "compaction_sync_manifest",
    "compaction_sync_table",
    "compaction_write_log",
    "compaction_write_manifest",
    "compaction_write_table",
    "flush_create_table",
    "flush_remove_kept_table",
    "flush_remove_log",
    "flush_rename_log",
    "flush_rename_table",
    "flush_sync_dir",
    "flush_sync_manifest",
    "flush_sync_table",
    "flush_write_log",
    "flush_write_manifest",
    "flush_write_table",
    "open_allocate_log",
    "open_create_current",
    "open_create_dir",
    "open_create_log",
    "open_create_manifest",
    "open_remove_left_over",
    "open_rename_current",
    "open_sync_current",
    "open_sync_dir",
    "open_sync_log",
    "open_sync_manifest",
    "open_take_lock",
    "open_write_current",
    "open_write_log",
    "open_write_manifest",
    "rollover_create_current",
    "rollover_create_manifest",
    "rollover_rename_current",
    "rollover_sync_current",
    "rollover_write_current",
    "write_allocate_log",
    "write_create_log",
    "write_create_table",
    "write_link_kept_table",
    "write_remove_table",
    "write_rename_table",
    "write_sync_dir",
    "write_sync_log",
    "write_sync_manifest",
    "write_sync_table",
    "write_write_log",
    "write_write_manifest",
    "write_write_table",
];

/// Returns a file system that kills the process at the failpoint in `text`. With `NAME` it kills at
/// the first matching call, and with `NAME:N` at the Nth. Set `closing` before closing the store.
///
/// # Errors
/// [`Error::InvalidArgument`] for an unknown failpoint, which would otherwise silently never fire.
pub fn with_failpoint(
    text: &str,
    vfs: Arc<dyn Vfs>,
    closing: &Arc<AtomicBool>,
) -> Result<Arc<dyn Vfs>> {
    let (name, visit) = text.split_once(':').unwrap_or((text, "1"));
    let visit = match visit.parse::<u64>() {
        Ok(visit) if FAILPOINTS.contains(&name) => visit,
        _ => return Err(Error::InvalidArgument(format!("unknown failpoint \"{text}\""))),
    };

    let name = name.to_owned();
    let closing = Arc::clone(closing);
    let visits = AtomicU64::new(0);
    Ok(Arc::new(FaultVfs::watched(vfs, move |op, path, _| {
        if name_of(op, path, &closing).is_some_and(|here| here == name)
            && visits.fetch_add(1, Ordering::SeqCst) + 1 == visit
        {
            kill_this_process();
        }
        Ok(())
    })))
}

/// Returns a file system that allows `calls_max` calls with an effect, counted from the first change
/// of a file. The file system announces the next call, and kills the process before making it, unless
/// `is_open` has been set by then.
pub(super) fn with_kill_while_opening(
    calls_max: u64,
    vfs: Arc<dyn Vfs>,
    is_open: Arc<AtomicBool>,
    announce: impl Fn(&str) + Send + Sync + 'static,
) -> Arc<dyn Vfs> {
    let calls = AtomicU64::new(0);
    Arc::new(FaultVfs::watched(vfs, move |op, path, _| {
        let Some(verb) = verb_of(op) else { return Ok(()) };
        let is_change = !matches!(op, OpKind::Sync | OpKind::Lock) && !path.is_dir();
        let has_begun = is_change || calls.load(Ordering::SeqCst) > 0;
        let counts = has_begun && op != OpKind::Lock && !is_open.load(Ordering::SeqCst);
        if counts && calls.fetch_add(1, Ordering::SeqCst) == calls_max {
            announce(verb);
            kill_this_process();
        }
        Ok(())
    }))
}

/// Returns the word for a kind of call, or `None` if such a call changes nothing.
fn verb_of(op: OpKind) -> Option<&'static str> {
    Some(match op {
        OpKind::Create => "create",
        OpKind::Write => "write",
        OpKind::Allocate => "allocate",
        OpKind::Sync | OpKind::SyncDir => "sync",
        OpKind::Rename => "rename",
        OpKind::Link => "link",
        OpKind::Remove => "remove",
        OpKind::Lock => "take",
        OpKind::Open | OpKind::Read | OpKind::List => return None,
    })
}

/// Returns the name of the failpoint for a file system call, or `None` if the call changes nothing.
fn name_of(op: OpKind, path: &Path, closing: &AtomicBool) -> Option<String> {
    let does = verb_of(op)?;

    let name = path.file_name().unwrap_or_default().to_string_lossy();
    let within = path.parent().and_then(Path::file_name).unwrap_or_default().to_string_lossy();
    let what = match &*name {
        "LOCK" => "lock",
        "CHECKPOINT.tmp" => "mark",
        name if name.starts_with("CURRENT") => "current",
        name if name.starts_with("MANIFEST") => "manifest",
        name if name.contains(".wal") => "log",
        name if name.ends_with(".ingest.old") => "kept_table",
        name if name.ends_with(".sst.old") => "old_table",
        name if name.contains(".sst") => "table",
        _ => "dir",
    };

    let thread = thread_name();
    let who = match thread.as_str() {
        _ if within.starts_with("checkpoint-") || name.starts_with("checkpoint-") => "checkpoint",
        "beachdb-flush" => "flush",
        "beachdb-compact" => "compaction",
        thread if thread.starts_with("stream-") => "write",
        _ if closing.load(Ordering::Relaxed) => "close",
        _ => "open",
    };

    // If any of several threads may make a call, use one failpoint for all those threads. A
    // separate failpoint for each would rarely be hit.
    let who = match (who, does, what) {
        ("checkpoint", ..) => who,
        ("open", "remove", _) | ("open", "rename", "old_table" | "log") => {
            return Some("open_remove_left_over".to_owned());
        }
        ("open", ..) => who,
        (_, _, "current") | (_, "create", "manifest") => "rollover",
        (_, _, "old_table") => "compaction",
        (_, "remove", "kept_table") => "flush",
        ("close", "write" | "sync", "log") => who,
        ("close", ..) => "write",
        _ => who,
    };
    Some(format!("{who}_{does}_{what}"))
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use parking_lot::Mutex;

    use super::super::worker::{WorkerConfig, tests::collect_messages};
    use super::*;
    use crate::vfs::os::OsVfs;

    /// A single worker reaches most failpoints, and every call that changes a file maps to a listed
    /// failpoint.
    #[test]
    #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
    fn every_call_that_changes_a_file_has_a_failpoint() {
        let home = tempfile::tempdir().unwrap();
        let seen = Arc::new(Mutex::new(BTreeSet::new()));
        let closing = Arc::default();
        let seen_too = Arc::clone(&seen);
        let closing_too = Arc::clone(&closing);
        let vfs = Arc::new(FaultVfs::watched(Arc::new(OsVfs), move |op, path, _| {
            if let Some(name) = name_of(op, path, &closing_too) {
                seen_too.lock().insert(name);
            }
            Ok(())
        }));

        let config = WorkerConfig { vfs, closing, ..WorkerConfig::new(home.path()) };
        collect_messages(&config, 300_000);
        let seen = seen.lock();
        let unknown = seen.iter().filter(|name| !FAILPOINTS.contains(&name.as_str()));
        assert_eq!(unknown.collect::<Vec<_>>(), [] as [&String; 0]);
        assert!(seen.len() > 60, "{seen:?}");
    }
}
