//! Log lines about clients: refused logins, and slow commands with what they waited for. Only some
//! per second are written, and the rest are counted.

use std::sync::atomic::{AtomicU64, Ordering};

use super::client::Client;

/// The most lines per second, for each kind.
const LINES_MAX: u64 = 10;

/// Characters shown of an unverified name.
const NAME_SHOWN: usize = 100;

/// How many lines of one kind this second has had, including those left out.
#[derive(Debug, Default)]
struct LineCount(AtomicU64);

impl LineCount {
    fn has_room(&self) -> bool {
        self.0.fetch_add(1, Ordering::Relaxed) < LINES_MAX
    }

    /// Starts a new second, and returns how many lines the last one left out.
    fn restart(&self) -> u64 {
        self.0.swap(0, Ordering::Relaxed).saturating_sub(LINES_MAX)
    }
}

/// Log lines about clients in the current second.
#[derive(Debug, Default)]
pub(crate) struct ClientLog {
    refused_logins: LineCount,
    slow_commands: LineCount,
}

impl ClientLog {
    /// A client sent a wrong name or password.
    pub(crate) fn refused_login(&self, address: &str, user: &str) {
        if self.refused_logins.has_room() {
            let user: String = user.chars().take(NAME_SHOWN).collect();
            tracing::warn!(address, user, "refused a login");
        }
    }

    /// A client had to wait this long for its replies.
    pub(crate) fn slow_commands(&self, client: &Client, took_us: u64) {
        if !tracing::enabled!(tracing::Level::WARN) || !self.slow_commands.has_room() {
            return;
        }
        let count: u64 = client.answered.iter().map(|(_, count)| count).sum();
        // For several commands, enough of them to recognise the program.
        let names: Vec<_> = client.answered.iter().take(5).map(|(command, _)| *command).collect();
        let (wait, wait_us) = client.waits.longest(took_us);
        let (facts, why) = (client.session.facts.lock(), <&str>::from(wait));
        let (command, address) = (&*names.join(" "), &*facts.address);
        tracing::warn!(command, count, took_us, why, wait_us, address, "slow");
    }

    /// Ends a second: reports how many lines were left out.
    pub(crate) fn tick(&self) {
        if let count @ 1.. = self.refused_logins.restart() {
            tracing::warn!(count, "refused more logins, not logged one by one");
        }
        if let count @ 1.. = self.slow_commands.restart() {
            tracing::warn!(count, "more commands were slow, not logged one by one");
        }
    }
}

/// What a reply may wait for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::EnumIter, strum::IntoStaticStr)]
#[strum(serialize_all = "lowercase")]
pub(crate) enum Wait {
    /// The command itself.
    Computing,
    /// The command itself, which visits many keys.
    Scan,
    /// Reading data that was not in memory.
    Disk,
    /// A write stall in the store.
    Stall,
    /// Writing to the WAL and the memtable.
    Log,
    /// The same, with a sync.
    Sync,
    /// Clients that came first.
    Others,
}

/// How long a client's replies have waited for each cause, in microseconds, as far as it was measured.
#[derive(Debug, Default)]
pub(crate) struct Waits([u64; Wait::Others as usize]);

impl Waits {
    /// Adds to a cause other than [`Wait::Others`].
    pub(crate) fn add(&mut self, wait: Wait, us: u64) {
        self.0[wait as usize] += us;
    }

    /// The longest cause of a delay, and its time. Time that was not measured counts as [`Wait::Others`].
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
    fn what_is_left_out_is_counted() {
        let lines = LineCount::default();
        let shown = (0..25).filter(|_| lines.has_room()).count() as u64;
        assert_eq!((shown, lines.restart(), lines.restart()), (LINES_MAX, 25 - LINES_MAX, 0));
    }
}
