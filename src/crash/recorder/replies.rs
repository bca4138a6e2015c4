//! Notices a server that sends a reply between a write and its sync.
//!
//! The client prints its confirmation only a moment after the reply. The sync is then usually in the
//! record already, so no state would show the loss.
//!
//! Only the first sync after a write counts. If that is a sync of another file, the other file may
//! be a WAL that already protects the write.

use std::collections::{BTreeMap, HashMap};
use std::fs;
use std::os::unix::fs::FileTypeExt;

use crate::crash::states::{NodeId, Record, SyncScope};
use crate::crash::tracer::tracee::Tracee;
use crate::shell_command::quote;

#[derive(Default)]
pub(super) struct Replies {
    /// For each thread, the call of its first unsynced write to each file since its last reply.
    unanswered: BTreeMap<Tracee, HashMap<NodeId, usize>>,
    /// For each file, the call of the first unsynced write whose thread has sent a reply since.
    answered: HashMap<NodeId, usize>,
    /// The calls of the first write and sync that had a reply between them.
    first_early: Option<(usize, usize)>,
}

impl Replies {
    pub(super) fn add_write(&mut self, thread: Tracee, node: NodeId, call: usize) {
        self.unanswered.entry(thread).or_default().entry(node).or_insert(call);
    }

    /// Notes that a thread sends data to a descriptor. Only a socket can carry a reply.
    pub(super) fn add_send(&mut self, thread: Tracee, descriptor: i32) {
        let Some(writes) = self.unanswered.get_mut(&thread) else { return };
        if writes.is_empty() || descriptor == libc::STDERR_FILENO {
            return;
        }

        let file = fs::metadata(thread.descriptor_link(descriptor));
        if file.is_ok_and(|file| file.file_type().is_socket()) {
            for (node, call) in writes.drain() {
                self.answered.entry(node).or_insert(call);
            }
        }
    }

    pub(super) fn add_sync(&mut self, scope: &SyncScope, call: usize) {
        let is_synced = |node: &NodeId| match scope {
            SyncScope::Node(it) | SyncScope::Data(it) | SyncScope::Range(it, _) => it == node,
            SyncScope::Everything => true,
        };
        let write = self.answered.extract_if(|node, _| is_synced(node)).map(|(_, call)| call).min();
        if self.first_early.is_none() {
            self.first_early = write.map(|write| (write, call));
        }
        self.forget_writes();
    }

    /// Forgets the writes so far, because a sync or a synchronous write may have protected them.
    pub(super) fn forget_writes(&mut self) {
        self.unanswered.clear();
        self.answered.clear();
    }

    /// Describes the first early reply, if there was one.
    pub(super) fn describe_early_reply(&self, record: &Record) -> Option<String> {
        let (write, sync) = self.first_early?;
        let describe = |index: usize| {
            let call = &record.calls[index];
            format!("call {} ({})", index + 1, format!("{} {}", call.verb, call.path).trim_end())
        };
        Some(format!(
            "a reply was sent after {} and before {}; if it acknowledges that write, a power cut \
             can lose an acknowledged change; send it after the sync, or, if that file holds no \
             acknowledged change, add --ignore {}",
            describe(write),
            describe(sync),
            quote(&record.calls[write].path)
        ))
    }
}
