//! A thread in the commit queue either waits, or commits a group as its leader.
//!
//! However a commit ends, its leader passes leadership on or releases it. A panic poisons the store
//! and fails the group.

use std::sync::Arc;

use super::{CommitQueue, Entered, QueuedWriter, WaitOutcome};
use crate::engine::tree::retained_wals::is_retryable_with_space;
use crate::engine::write::request::{Durability, LocalWork, Request};
use crate::error::{Error, Result};
use crate::format::batch::WriteBatch;
use crate::runtime::probe::Probe;
use crate::types::SeqNo;

/// The store that a queue commits to.
pub(crate) trait Committer {
    /// Runs the transactions of a group, commits it, and returns its first sequence number.
    fn commit(&self, group: &mut [&mut Request], local: LocalWork<'_>) -> Result<SeqNo>;

    /// Whether the disk is about full, so that a group may fail if any of its requests has a put.
    fn may_refuse_puts(&self) -> bool {
        false
    }

    /// Stops all further writes, because the outcome of a commit is unknown.
    fn poison(&self, error: &Error);
}

impl CommitQueue {
    /// Returns when the request has been committed, alone or in a group.
    #[inline]
    pub(crate) fn write(
        &self,
        store: &impl Committer,
        request: Request,
        mut local: LocalWork<'_>,
    ) -> Result<SeqNo> {
        let (followers, request) = match self.enter(request)? {
            Entered::Lead(request) => (Vec::new(), request),
            Entered::Wait(queued) => match queued.wait(&self.worker, &mut local) {
                WaitOutcome::Lead(request) => (self.followers_for(store), request),
                WaitOutcome::Done(result) => return result,
            },
        };
        LeaderGuard::new(self, store, followers).commit(request, local)
    }

    /// Takes a leader's followers. On a full disk it gets none, so that no delete fails with a put.
    fn followers_for(&self, store: &impl Committer) -> Vec<Arc<QueuedWriter>> {
        if store.may_refuse_puts() { Vec::new() } else { self.take_group() }
    }

    /// If a non-blocking request has become the leader, commits its group and returns true.
    pub(crate) fn lead_for_submitted(&self, store: &impl Committer) -> bool {
        let Some(queued) = self.take_worker_leader() else { return false };
        // The submitted request is the first follower, and gets its result like the other
        // followers.
        let followers = std::iter::once(queued).chain(self.followers_for(store)).collect();
        let empty =
            Request { batch: WriteBatch::new(), durability: Durability::Buffered, evaluate: None };
        let _ = LeaderGuard::new(self, store, followers).commit(empty, LocalWork::NONE);
        true
    }

    /// Waits until the non-blocking requests that are queued now have been committed or have
    /// failed. This thread leads their groups if it gets there first, because the commit worker may
    /// have no thread of its own.
    pub(crate) fn wait_for_submitted(&self, store: &impl Committer) {
        let mut state = self.state.lock();
        let submitted = state.submitted;
        while state.committed < submitted {
            Probe::WaitedForQueue.hit();
            if state.worker_leader.is_none() {
                self.leader_changed.wait(&mut state);
                continue;
            }
            drop(state);
            self.lead_for_submitted(store);
            state = self.state.lock();
        }
    }
}

/// Returns the last sequence number of a request whose operations start at `first`. Returns
/// `first - 1` if the request wrote nothing.
fn last_seqno_of(first: SeqNo, request: &Request) -> SeqNo {
    SeqNo(first.0 + request.batch.len() as u64 - 1)
}

/// Represents leadership of the commit queue. The leader normally calls [`LeaderGuard::finish`]. If
/// a panic drops the guard instead, the outcome of the commit is unknown, so the guard poisons the
/// store and fails the waiting followers.
struct LeaderGuard<'c, C: Committer> {
    queue: &'c CommitQueue,
    store: &'c C,
    followers: Vec<Arc<QueuedWriter>>,
    finished: bool,
}

impl<'c, C: Committer> LeaderGuard<'c, C> {
    fn new(queue: &'c CommitQueue, store: &'c C, followers: Vec<Arc<QueuedWriter>>) -> Self {
        LeaderGuard { queue, store, followers, finished: false }
    }

    /// Commits the batches of the leader and its followers, and reports the results to the followers.
    fn commit(self, mut own: Request, local: LocalWork<'_>) -> Result<SeqNo> {
        if self.followers.is_empty() {
            // By far the most common case, and it needs no list of batches.
            let committed = self.store.commit(&mut [&mut own], local);
            self.finish();
            return committed.map(|first| last_seqno_of(first, &own));
        }

        let mut requests: Vec<Request> =
            self.followers.iter().filter_map(|queued| queued.take_request()).collect();
        let mut group: Vec<&mut Request> = std::iter::once(&mut own).chain(&mut requests).collect();
        let is_batch: Vec<bool> = group.iter().map(|request| request.evaluate.is_none()).collect();
        let committed = self.store.commit(&mut group, local);
        if let Err(error) = &committed
            && is_retryable_with_space(error)
        {
            return self.retry_deletes(&mut group, &is_batch, error);
        }
        let followers = self.finish();

        let first = match committed {
            Ok(first) => first,
            Err(error) => {
                for queued in followers {
                    // Rule 11: if the leader fails, its whole group fails.
                    queued.complete(Err(error.clone()));
                }
                return Err(error);
            }
        };

        // The batches got their sequence numbers in the order of the group.
        let own_last = last_seqno_of(first, &own);
        let mut last = own_last;
        for (queued, request) in followers.iter().zip(&requests) {
            last = last_seqno_of(last.plus(1), request);
            queued.complete(Ok(last));
        }
        Ok(own_last)
    }

    /// Commits the deletes of a group that has just found the disk full, and fails its other requests.
    /// That includes its transactions, because they may have read a refused put.
    #[cold]
    fn retry_deletes(
        self,
        group: &mut [&mut Request],
        is_batch: &[bool],
        error: &Error,
    ) -> Result<SeqNo> {
        let mut results = Vec::new();
        for (request, is_batch) in group.iter_mut().zip(is_batch) {
            let mut committed = Err(error.clone());
            if *is_batch && !request.batch.is_empty() && request.only_deletes() {
                committed = self.store.commit(&mut [request], LocalWork::NONE);
            }
            results.push(committed.map(|first| last_seqno_of(first, request)));
        }

        let own = results.remove(0);
        for (queued, result) in self.finish().iter().zip(results) {
            queued.complete(result);
        }
        own
    }

    /// Passes leadership to the next writer in the queue. Returns the followers, which still wait
    /// for their results.
    fn finish(mut self) -> Vec<Arc<QueuedWriter>> {
        self.finished = true;
        self.queue.pass_leadership();
        std::mem::take(&mut self.followers)
    }
}

impl<C: Committer> Drop for LeaderGuard<'_, C> {
    fn drop(&mut self) {
        if self.finished {
            return;
        }

        let error = Error::Poisoned("a write panicked".to_owned());
        self.store.poison(&error);
        for queued in &self.followers {
            queued.complete(Err(error.clone()));
        }
        // The next leader finds the store poisoned.
        self.queue.pass_leadership();
    }
}
