//! The time of a request. Each request runs at one instant, and only the engine expires values.
//!
//! In a cluster, the store's time advances only through the Raft log. A commit runs at the leader's
//! time, and carries that time. A read sees the store at the time of the last commit, which gives
//! the right result unless a value has reached its deadline since. A renewal of that value may be in
//! the log already, so such a read waits for the next commit and runs again.
//!
//! A single server reads at its clock's time. A read waits only if it has met a value that expired
//! during the running commit, because that commit may renew the value.

use super::{Dataset, RequestError};
use crate::cluster::Replica;
use crate::{Db, Value};

impl Dataset<'_> {
    /// Returns the instant of the current request, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        *self.instant_ms.get_or_init(|| {
            let of_view = match (&self.transaction, &self.snapshot) {
                (Some(transaction), _) => transaction.time_ms(),
                (None, Some(snapshot)) if !self.is_ahead_of_store => snapshot.time_ms(),
                _ => None,
            };
            of_view.unwrap_or_else(|| self.server.now_ms())
        })
    }

    /// Returns the time from which a new TTL counts: see [`Replica::ttl_start_ms`].
    pub(crate) fn ttl_start_ms(&self) -> u64 {
        let now_ms = self.now_ms();
        self.server.node.get().map_or(now_ms, |node| node.ttl_start_ms(now_ms))
    }

    /// Returns how many milliseconds the server's time is ahead of the system clock.
    pub(crate) fn ahead_ms(&self) -> u64 {
        self.server.node.get().map_or_else(|| self.server.db.ahead_ms(), Replica::ahead_ms)
    }

    /// Notes which expiries are settled, before a client's requests read anything.
    pub(crate) fn begin_reads(&mut self) {
        Db::take_found_expiry_ms();
        if !self.is_writable() {
            self.settled_ms = self.server.db.settled_ms();
        }
    }

    /// Fails if a read has relied on an expiry that a commit may undo.
    pub(crate) fn check_expiries(&self) -> Result<(), RequestError> {
        if Db::take_found_expiry_ms() > self.settled_ms {
            return Err(RequestError::NeedsCommittedTime);
        }
        Ok(())
    }

    /// Checks that the result of a get is also valid at the request's instant.
    pub(super) fn check_found(&self, found: Option<&Value>) -> Result<(), RequestError> {
        match found {
            Some(value) if self.is_ahead_of_store => check_deadline(value, || self.now_ms()),
            _ => Ok(()),
        }
    }
}

/// Fails if a value is past its deadline. It reads the clock only for a value with a TTL.
pub(super) fn check_deadline(
    value: &Value,
    instant_ms: impl FnOnce() -> u64,
) -> Result<(), RequestError> {
    if value.attributes().expires_ms.is_some_and(|at_ms| at_ms <= instant_ms()) {
        return Err(RequestError::NeedsCommittedTime);
    }
    Ok(())
}
