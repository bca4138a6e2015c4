//! Runs the user's program again and again while one of its syncs fails, and checks what is left.
//!
//! A first run without a fault lists the syncs of files. The first sync of each kind then gets a run
//! in which it fails with EIO. The other syncs get such a run while there is time.

use std::collections::HashSet;

use super::rerun::{self, Outcome, Reruns};
use crate::crash::recorder::{CallCounter, CallId, Disk};
use crate::crash::states::{Effect, FailedSync, NodeKind, PAGE_SIZE, Record, SyncScope};
use crate::lab::error::TestResult;

/// The syncs of files that a run has made. A synchronous write and `syncfs` count too.
#[derive(Default)]
pub(crate) struct FileSyncs {
    /// The first sync of each kind.
    pub(crate) selected: Vec<CallId>,
    pub(crate) further: Vec<CallId>,
}

impl FileSyncs {
    pub(crate) fn of(record: &Record) -> FileSyncs {
        let mut syncs = FileSyncs::default();
        let mut counter = CallCounter::default();
        let mut kinds = HashSet::new();
        let mut has_written = false;
        for (index, call) in record.calls.iter().enumerate() {
            has_written |= matches!(call.effect, Effect::Write { .. });
            let can_fail = match &call.effect {
                Effect::Write { is_durable, .. } => *is_durable && call.verb == "write",
                Effect::Sync { scope: SyncScope::Everything, .. } => {
                    has_written && call.verb == "syncfs"
                }
                Effect::Sync {
                    scope: SyncScope::Node(node) | SyncScope::Data(node) | SyncScope::Range(node, _),
                    ..
                } => matches!(record.nodes[*node].kind, NodeKind::File(_)),
                _ => false,
            };
            if !can_fail {
                continue;
            }

            // The next write usually saves the last page of the failed sync. Whether it does so
            // depends on where that write begins, which the neighbours do not show.
            let id = counter.next(call.verb, &call.path);
            let kind = (
                id.signature.clone(),
                rerun::neighbours(record, index),
                ends_a_page(record, index),
            );
            if kinds.insert(kind) {
                syncs.selected.push(id);
            } else {
                syncs.further.push(id);
            }
        }
        syncs
    }
}

/// Whether the call before a sync is a write that reaches the end of a page.
fn ends_a_page(record: &Record, sync: usize) -> bool {
    match sync.checked_sub(1).map(|index| &record.calls[index].effect) {
        Some(Effect::Write { offset, bytes, .. }) => {
            offset % PAGE_SIZE + bytes.len() as u64 >= PAGE_SIZE
        }
        _ => false,
    }
}

/// Runs the program while this sync fails, and then the check.
pub(crate) fn try_fault(reruns: &mut Reruns<'_>, sync: &CallId) -> TestResult<Outcome<FailedSync>> {
    reruns.run(sync, Disk::FailingSync, |run| FailedSync::of(&run.record))
}
