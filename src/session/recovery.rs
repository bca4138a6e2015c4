//! Reports what the opening of a store has found.

use std::path::Path;

use crate::Recovery;
use crate::cli::Output;

/// Reports a new store, dropped torn tails and a network file system on standard error.
pub(crate) fn report_recovery(recovery: &Recovery, dir: &Path, out: &mut Output) {
    if recovery.created {
        out.hint(format_args!("created a new store in the directory {}", dir.display()));
    }
    report_dropped(recovery, |text| out.warn(text));
    if let Some(network) = recovery.network {
        out.warn(format!(
            "{} is on a file system ({network}) that may be on another machine: locks and fsync may be unreliable there; keep the store on a local disk",
            dir.display()
        ));
    }
}

pub(crate) fn report_dropped(recovery: &Recovery, mut report: impl FnMut(String)) {
    for tail in &recovery.dropped {
        let what = if tail.reason == crate::DroppedTail::IGNORED_WAL {
            "an ignored WAL, including its unused space"
        } else {
            "a torn tail and the unused space after it"
        };
        report(format!(
            "{}@{:#x}: dropped {} bytes of {what} ({}); no fsync is recorded for them, so a crash can explain this",
            tail.path.display(),
            tail.offset,
            tail.bytes,
            tail.reason,
        ));
    }
}
