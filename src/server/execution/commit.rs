//! Group commit: the writes of several clients share one transaction and one sync.

use std::sync::Arc;

use parking_lot::Mutex;

use super::dispatch::{BlockReason, COLD_TRIES_MAX, process_requests};
use crate::cluster::CommitFailure;
use crate::runtime::Runtime;
use crate::server::clients::client::Client;
use crate::server::state::ServerState;
use crate::server::store::databases::Databases;
use crate::server::store::dataset::Dataset;
use crate::{Error, Result, Transaction};

/// The time limit in microseconds for a commit group that has run a script. After it, the remaining
/// clients wait for a later group.
const SCRIPTS_US_MAX: u64 = 50_000;

/// A client in a commit group.
#[derive(Debug)]
pub(crate) struct GroupMember {
    /// The index of the client's connection.
    pub(crate) index: usize,
    pub(crate) client: Box<Client>,
    /// Why the client's next request is blocked.
    pub(crate) reason: BlockReason,
}

impl GroupMember {
    /// Whether the commit was full before this client's turn, so that no reply depends on it.
    pub(crate) fn was_skipped(&self) -> bool {
        self.reason == BlockReason::Yield && self.client.unconfirmed.is_empty()
    }
}

/// The clients that commit together.
pub(crate) type CommitGroup = Vec<GroupMember>;

/// A commit group that is shared with the transaction that runs it.
pub(crate) type SharedGroup = Arc<Mutex<CommitGroup>>;

/// Why a group's transaction did not commit.
#[derive(Debug)]
pub(crate) enum CommitError {
    Store(Error),
    Cluster(CommitFailure),
}

impl From<Error> for CommitError {
    fn from(error: Error) -> CommitError {
        CommitError::Store(error)
    }
}

/// The result of a transaction, and when it started and ended.
#[derive(Debug)]
pub(crate) struct GroupRun {
    pub(crate) databases: Databases,
    pub(crate) has_written: bool,
    pub(crate) began_us: u64,
    pub(crate) ended_us: u64,
}

/// Returns the transaction body that runs a group's requests, one client after another. `inline_room` is
/// given if it runs on the event loop's thread, and limits the bytes that it may write there.
pub(crate) fn run_group(
    state: &Arc<ServerState>,
    group: &SharedGroup,
    inline_room: Option<usize>,
) -> impl Fn(&mut Transaction) -> Result<GroupRun> + Send + 'static {
    let state = Arc::clone(state);
    let group = Arc::clone(group);
    move |tx| {
        tx.without_giving_way(|tx| {
            let began_us = state.runtime.monotonic_us();
            let mut group = group.lock();
            let databases = state.current_databases()?;
            let seqno = tx.last_seqno();
            let mut data = Dataset::in_transaction(&state, tx).shared_by(group.len());
            data.is_inline = inline_room.is_some();
            data.inline_room = inline_room.unwrap_or(usize::MAX);

            let mut is_late = false;
            for GroupMember { client, reason, .. } in group.iter_mut() {
                // Dry runs load a request's blocks into the cache in advance. If the blocks were
                // still missing after several dry runs, let the request wait for the disk.
                data.may_block = client.cold_tries >= COLD_TRIES_MAX;
                data.had_dry_run = client.cold_tries > 0;
                *reason =
                    if is_late { BlockReason::Yield } else { process_requests(client, &mut data) };
                // If scripts have used up the group's time, skip the remaining clients, so that the
                // clients that have already written get their replies first.
                is_late |= !data.is_inline
                    && data.scripts_began_us.is_some()
                    && state.runtime.monotonic_us() > began_us + SCRIPTS_US_MAX;
            }

            let has_written = data.written_size > 0;
            if has_written && !Arc::ptr_eq(&databases.known, &data.databases.known) {
                state.expect_new_databases(seqno);
            }
            let ended_us = state.runtime.monotonic_us();
            Ok(GroupRun { databases: data.databases, has_written, began_us, ended_us })
        })
    }
}
