//! Rate-limited log lines about clients: rejected logins, failures of the store, and slow commands with the
//! cause of the delay. Lines over the limit are only counted.

use std::sync::atomic::{AtomicU64, Ordering};

use crate::Error;
use crate::error::ErrorClass;
use crate::server::clients::client::Client;

/// The maximum number of lines per second, for each kind.
const LINES_MAX: u64 = 10;

/// The maximum number of characters of a user name that are logged for a rejected login.
const NAME_SHOWN: usize = 100;

/// The number of lines of one kind in the current second, including suppressed ones.
#[derive(Debug, Default)]
struct LineCount(AtomicU64);

impl LineCount {
    fn has_room(&self) -> bool {
        self.0.fetch_add(1, Ordering::Relaxed) < LINES_MAX
    }

    /// Starts a new second, and returns how many lines were suppressed in the previous one.
    fn restart(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed).saturating_sub(LINES_MAX)
    }
}

/// Log lines about clients in the current second.
#[derive(Debug, Default)]
pub(crate) struct ClientLog {
    refused_logins: LineCount,
    slow_commands: LineCount,
    failures: LineCount,
}

impl ClientLog {
    /// Logs that a client sent a wrong user name or password.
    pub(crate) fn refused_login(&self, address: &str, user: &str) {
        if self.refused_logins.has_room() {
            let user: String = user.chars().take(NAME_SHOWN).collect();
            tracing::warn!(address, user, "refused a login");
        }
    }

    /// Logs an error that a request has met, if the operator must act on it.
    pub(crate) fn store_error(&self, error: &Error) {
        let class = error.class();
        if matches!(class, ErrorClass::Corruption | ErrorClass::Failure) && self.failures.has_room()
        {
            tracing::error!(code = class.code(), %error, "a request failed");
        }
    }

    /// Logs that a client waited `took_us` for its replies.
    pub(crate) fn slow_commands(&self, client: &Client, took_us: u64) {
        if !tracing::enabled!(tracing::Level::WARN) || !self.slow_commands.has_room() {
            return;
        }

        let count: u64 = client.answered.iter().map(|(_, count)| count).sum();
        // Log enough command names to identify the client program.
        let names: Vec<_> = client.answered.iter().take(5).map(|(command, _)| *command).collect();
        let (wait, wait_us) = client.waits.longest(took_us);
        let why = <&str>::from(wait);
        let command = &*names.join(" ");
        let info = client.session.info.lock();
        let address = &*info.address;
        tracing::warn!(command, count, took_us, why, wait_us, address, "slow");
    }

    /// Ends the current second, and logs how many lines were suppressed.
    pub(crate) fn tick(&self) {
        if let count @ 1.. = self.refused_logins.restart() {
            tracing::warn!(count, "more logins were refused; their log lines were suppressed");
        }
        if let count @ 1.. = self.failures.restart() {
            tracing::error!(count, "more requests failed; their log lines were suppressed");
        }
        if let count @ 1.. = self.slow_commands.restart() {
            tracing::warn!(count, "more commands were slow; their log lines were suppressed");
        }
    }
}

/// A cause of reply latency.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Wait {
    /// Executing the command.
    Computing,
    /// Executing a command that visits many keys.
    Scan,
    /// Reading data that was not in memory.
    Disk,
    /// A write stall in the store.
    Stall,
    /// Writing to the WAL and the memtable.
    Log,
    /// Writing to the WAL and the memtable, with a sync.
    Sync,
    /// Waiting while the server handles other clients.
    Others,
}

/// The measured latency of a client's replies by cause, in microseconds.
#[derive(Debug, Default)]
pub(crate) struct Waits([u64; Wait::Others as usize]);

impl Waits {
    /// Adds `us` microseconds to the time spent on `wait`, which must not be [`Wait::Others`].
    pub(crate) fn add(&mut self, wait: Wait, us: u64) {
        self.0[wait as usize] += us;
    }

    /// Returns the largest cause of a delay, and its duration. Unmeasured time is attributed to
    /// [`Wait::Others`].
    fn longest(&self, took_us: u64) -> (Wait, u64) {
        let others_us = took_us.saturating_sub(self.0.iter().sum());
        let all = self.0.iter().copied().chain([others_us]);
        let all = <Wait as strum::IntoEnumIterator>::iter().zip(all);
        all.max_by_key(|(_, us)| *us).unwrap_or((Wait::Others, took_us))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_longest_wait_is_the_reason() {
        let mut waits = Waits::default();
        waits.add(Wait::Sync, 700);
        waits.add(Wait::Computing, 100);
        assert_eq!(waits.longest(1000), (Wait::Sync, 700));
        assert_eq!(waits.longest(5000), (Wait::Others, 4200));
    }

    #[test]
    fn suppressed_lines_are_counted() {
        let lines = LineCount::default();
        let shown = (0..25).filter(|_| lines.has_room()).count() as u64;
        assert_eq!((shown, lines.restart(), lines.restart()), (LINES_MAX, 25 - LINES_MAX, 0));
    }
}
