//! The cluster-specific parts of the event loop. Writes are proposed to Raft before they reach the
//! store. Read results are sent only after this server has confirmed that it is still the leader.
//!
//! Reads run first, and leadership is confirmed afterwards, so that one round trip to the other
//! servers covers all reads so far.

use std::os::fd::AsFd;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use super::*;
use crate::Transaction;
use crate::cluster::{
    CommitFailure, ForwardedClient, Handback, NO_LEADER_ERROR, Proposal, Replica, last_proposal,
};
use crate::server::clients::client::QueuedRequests;

/// The error for clients that have read from a former leader.
const LEADER_CHANGED: &str = "TRYAGAIN another server is now the leader";

/// How long a commit waits for more clients, in microseconds.
const GATHER_US: u64 = 200;

/// Fails the pending replies of each client whose requests ran in a Raft term other than `term`.
fn fail_stale_replies(group: &mut CommitGroup, term: u64) {
    for GroupMember { client, .. } in group {
        if client.term != term {
            client.fail_unconfirmed(LEADER_CHANGED);
            client.term = term;
        }
    }
}

/// Makes the reads that could not run inside a commit, such as scans, wait for that commit's time.
/// Returns whether there are any.
fn await_commit_time(group: &mut CommitGroup, now_ms: u64) -> bool {
    let mut is_awaited = false;
    for GroupMember { client, .. } in group {
        if let Some(awaited_ms) = &mut client.session.awaited_ms {
            *awaited_ms = now_ms;
            is_awaited = true;
        }
    }
    is_awaited
}

impl EventLoop {
    /// Detects a change of term and reloads the databases, which another leader may have changed.
    pub(super) fn refresh_term(&mut self) {
        let Some(node) = self.state.node.get() else { return };
        let has_resumed = self.state.handover.resume_if_ended();
        let term = node.term();
        let has_changed = self.state.term.swap(term, Ordering::AcqRel) != term;
        if has_resumed || has_changed {
            self.wake_leaderless();
        }
        if !has_changed {
            return;
        }

        if let Err(error) = self.state.reload_databases() {
            self.failure = Some(error);
        }

        // The running commit may take long, so the writes behind it move to the new leader now.
        if term == 0 {
            for GroupMember { index, client, reason } in std::mem::take(&mut self.waiting) {
                self.return_client(index, client, reason);
            }
        }
    }

    /// Refuses requests that have waited too long for a leader.
    pub(super) fn time_out_leaderless(&mut self, now_ms: u64) {
        let Some(node) = self.state.node.get() else { return };
        let timeout_ms = node.leaderless_max().as_millis() as u64;
        for index in 0..self.connections.len() {
            let Some(connection) = &mut self.connections[index] else { continue };
            let waits = connection.block_reason == BlockReason::Leader;
            let client = match &mut connection.client {
                Some(client) if waits => client,
                _ => {
                    connection.leaderless_ms = None;
                    continue;
                }
            };
            if *connection.leaderless_ms.get_or_insert(now_ms) + timeout_ms < now_ms {
                reject_next(client, &self.state, NO_LEADER_ERROR);
                // Each further request of a pipeline would wait just as long.
                client.session.close_after_reply = true;
                self.flush_and_reschedule(index, BlockReason::Yield);
            }
        }
    }

    /// Commits the leader's time if data has expired since the last commit, so that the members of a
    /// quiet cluster can free its space.
    pub(super) fn commit_time_if_due(&mut self) {
        let Some(node) = self.state.node.get() else { return };
        // A follower reads the time too, so that it can continue from there when it becomes the leader.
        let now_ms = node.now_ms();
        self.is_time_due = self.state.is_leader()
            && !self.state.handover.is_paused()
            && self.state.db.has_expiry_until(now_ms);
        self.commit();
    }

    /// Lets clients that wait for a leader try again, and lets forwarded clients move.
    pub(super) fn wake_leaderless(&mut self) {
        // HTTP clients must stop using their sessions with the former leader, which will be closed.
        self.state.leader_changes.fetch_add(1, Ordering::AcqRel);
        for index in 0..self.connections.len() {
            let Some(connection) = &self.connections[index] else { continue };
            let is_forwarded =
                connection.client.as_ref().is_some_and(|it| it.session.is_forwarded());
            if connection.block_reason == BlockReason::Leader || is_forwarded {
                self.schedule(index);
            }
        }
    }

    /// Holds back a client whose replies cannot be sent until this server has confirmed that it is
    /// still the leader. Returns whether the client was held back.
    pub(super) fn defer_unconfirmed(&mut self, index: usize, reason: BlockReason) -> bool {
        let Some(connection) = &mut self.connections[index] else { return false };
        let unconfirmed = connection.client.take_if(|client| !client.unconfirmed.is_empty());
        let Some(client) = unconfirmed else { return false };
        self.reading.push(GroupMember { index, client, reason });
        true
    }

    /// Starts to confirm that this server is still the leader. One confirmation covers all read
    /// replies that have been held back so far.
    pub(super) fn confirm_reads(&mut self) {
        if self.reading.is_empty() || self.is_confirming {
            return;
        }
        let Some(node) = self.state.node.get() else { return };

        let term = self.state.term.load(Ordering::Acquire);
        let mut group = Vec::new();
        group.append(&mut self.reading);
        fail_stale_replies(&mut group, term);
        self.is_confirming = true;
        let done = self.workers.notifier();
        node.commit(term, None, move |end| done.send(LoopEvent::Confirmed(group, end)));
    }

    /// Sends these clients their confirmed replies, or an error if the confirmation failed.
    pub(super) fn finish_reads(
        &mut self,
        group: CommitGroup,
        end: std::result::Result<Option<u64>, CommitFailure>,
    ) {
        self.is_confirming = false;
        self.confirm_reads();

        let why = end.err().map(|why| self.handle_commit_error(CommitError::Cluster(why)));
        for GroupMember { index, mut client, reason } in group {
            match &why {
                None => client.confirm(),
                Some(why) => client.fail_unconfirmed(why),
            }
            self.return_client(index, client, reason);
        }
    }

    /// Waits briefly for the clients that were just answered to send their next writes. In a
    /// cluster, a commit takes as long for one client as for all of them.
    pub(super) fn wait_for_writers(&mut self, events: &mut Events) -> Result<()> {
        if self.state.node.get().is_none() || self.is_committing || self.waiting.is_empty() {
            return Ok(());
        }
        let until_us = self.state.runtime.monotonic_us() + GATHER_US;
        while self.waiting.len() < self.writers && self.state.runtime.monotonic_us() < until_us {
            std::thread::yield_now();
            if self.poll_events(events, 0)? {
                self.serve();
            }
        }
        Ok(())
    }

    /// Proposes the group's writes to Raft. They are applied to the store before its clients get
    /// their replies.
    pub(super) fn propose(&mut self, group: SharedGroup, is_small: bool) {
        let term = self.state.term.load(Ordering::Acquire);
        fail_stale_replies(&mut group.lock(), term);

        // The transaction writes nothing to the store, so it needs no room in the WAL.
        let db = Arc::clone(&self.state.db);
        let ready = if is_small { db.try_write(0) } else { None };
        let work = run_group(&self.state, &group, ready.is_some().then_some(usize::MAX));

        // Run the requests, and turn their writes into a proposal instead of committing them.
        let state = Arc::clone(&self.state);
        let shared_group = Arc::clone(&group);
        let is_time_due = std::mem::take(&mut self.is_time_due);
        let evaluate = move |tx: &mut Transaction| {
            // Wait for the disk if necessary. Otherwise a cache miss would restart the transaction,
            // but a request must not be evaluated twice.
            let after = tx.without_giving_way(last_proposal)?;
            if state.proposal.swap(after, Ordering::AcqRel) != after {
                // Another leader has written, or a commit succeeded after it was reported as
                // failed. Any watched key may therefore have changed.
                state.watches.touch_all();
            }

            let now_ms = state.now_ms();
            tx.advance_time(now_ms);
            let run = work(tx)?;

            let mut batch = tx.take_batch();
            let is_awaited = await_commit_time(&mut shared_group.lock(), now_ms);
            let needs_time = is_time_due || is_awaited || tx.has_found_expiry();
            if batch.is_empty() && !needs_time {
                return Ok((GroupRun { has_written: false, ..run }, None));
            }
            batch.set_time(now_ms);
            batch.check().map_err(Error::InvalidArgument)?;
            Ok((run, Some(Proposal { after: Some(after), batch: Arc::new(batch) })))
        };

        // Replicate the proposal, and report the outcome to the event loop.
        let state = Arc::clone(&self.state);
        let done = self.workers.notifier();
        let shared_group = Arc::clone(&group);
        let propose = move |evaluated: Result<(GroupRun, Option<Proposal>)>| {
            let report = move |end| done.send(LoopEvent::Committed(shared_group, end));
            match (evaluated, state.node.get()) {
                (Ok((run, proposal)), Some(node)) => {
                    let last = Arc::clone(&state.proposal);
                    node.commit(term, proposal, move |end| {
                        if let Ok(Some(index)) = end {
                            last.store(index, Ordering::Release);
                        }
                        report(end.map(|_| run).map_err(CommitError::Cluster));
                    });
                }
                (Ok((run, _)), None) => report(Ok(run)),
                (Err(error), _) => report(Err(error.into())),
            }
        };

        self.is_committing = true;
        if let Some(ready) = ready {
            return propose(ready.transact(evaluate));
        }
        if let Err(error) = self.state.db.submit(Durability::Buffered, evaluate, propose) {
            self.is_committing = false;
            self.finish_commit(&group, Err(error.into()));
        }
    }

    /// Whether a client must leave this server before its next request. A forwarded client leaves
    /// even while it is idle, because its own server soon disconnects from a former leader.
    pub(super) fn must_move(&self, index: usize, reason: BlockReason) -> bool {
        if self.state.is_leader() {
            return false;
        }
        let client = self.connections[index].as_ref().and_then(|it| it.client.as_ref());
        let can_return = client.is_some_and(|client| {
            let session = &client.session;
            session.is_forwarded() && !session.is_pinned() && !session.close_after_reply
        });
        match reason {
            BlockReason::Leader => {
                can_return || self.state.node.get().is_some_and(Replica::follows)
            }
            BlockReason::Input => can_return,
            _ => false,
        }
    }

    /// Forwards a client to the leader, or hands it back if another server has forwarded it. If the
    /// client has state that cannot move, its connection is closed instead.
    pub(super) fn move_client(&mut self, index: usize) {
        let state = Arc::clone(&self.state);
        let Some(node) = state.node.get() else { return };
        let Some(connection) = &mut self.connections[index] else { return };
        let socket = connection.socket.as_fd().try_clone_to_owned();
        let is_local = connection.is_local();
        let output = connection.unsent().to_vec();
        let Some(client) = &mut connection.client else { return };
        let session = ForwardedSession::capture(&client.session, &state);

        // During a shutdown, an error reply tells a forwarded client that its request did not run.
        if session.is_none()
            && client.session.is_forwarded()
            && state.is_stopping.load(Ordering::Acquire)
        {
            reject_next(client, &state, LEADER_CHANGED);
            return self.flush_and_reschedule(index, BlockReason::Yield);
        }

        if let Ok(socket) = socket
            && let Some(session) = session
            && let Ok(introduction) = serde_json::to_string(&session)
        {
            let queue = client.session.queue.as_ref();
            let mut input = queue.map(QueuedRequests::requests).unwrap_or_default();
            input.extend_from_slice(client.input.unread());
            let marker = session.handback_marker;
            let handback = Handback { marker, repeated: queue.map_or(0, |it| 1 + it.count) };
            let moved = ForwardedClient { socket, introduction, output, input };
            if client.session.is_forwarded() {
                node.hand_back(moved, handback);
            } else {
                let revoked = state.users.revocation(client.session.user.as_ref());
                // The proxy keeps this descriptor until it ends, so that a stopping server can shut its input.
                let local =
                    if is_local { moved.socket.try_clone().ok().map(Arc::new) } else { None };
                if let Some(socket) = &local {
                    self.forwarded_local.retain(|it| it.strong_count() > 0);
                    self.forwarded_local.push(Arc::downgrade(socket));
                }
                node.forward_until(moved, handback, async move {
                    let _local = local;
                    revoked.await;
                });
            }
        }
        self.close(index);
    }
}
