//! Prefetches the keys of a client's pipelined requests, so that their memory and disk latencies
//! overlap.
//!
//! Outside a transaction, the keys are looked up in stages and their values are kept. A command uses
//! such a value only if no write has happened since, so it gets exactly the result of its own get.

use std::collections::VecDeque;
use std::ops::Range;

use crate::format::keyspace::Key;
use crate::server::clients::client::{Client, each_request};
use crate::server::commands::{self, Command, READ, WRITE};
use crate::server::resp::parser::Arguments;
use crate::server::state::ServerState;
use crate::server::store::dataset::Dataset;
use crate::{Db, Keyspace, SeqNo, Snapshot, StagedValue, Value};

/// The maximum number of bytes of a client's input that are scanned for keys.
const LOOKAHEAD_SIZE: usize = 64 << 10;

/// Calls `visit` for up to `most` keys that the client's pending requests will read. Returns the
/// number of requests examined, which is at least one.
fn each_key(client: &Client, most: usize, mut visit: impl FnMut(&[u8])) -> usize {
    let input = &client.input;
    let Ok(first) = commands::find(input.request(), &mut client.session.last_command.clone())
    else {
        return 1;
    };

    // The closure returns an error to stop the scan at a limit.
    let mut left = most;
    let mut requests = 0;
    let mut take = |command: &'static Command, args: Arguments<'_>| {
        let reads = command.is(READ) || command.name == first.name;
        for position in command.key_positions(args.count()).take(if reads { left } else { 0 }) {
            visit(&args[position]);
            left -= 1;
        }
        requests += 1;
        if left > 0 && requests < most { Ok(()) } else { Err(()) }
    };

    if take(first, input.request()).is_ok() {
        let later = &input.unread()[input.request_bytes().len()..];
        let _ = each_request(&later[..later.len().min(LOOKAHEAD_SIZE)], take);
    }
    requests
}

/// Whether the client's pending input contains at most one key.
fn has_single_key(client: &Client) -> bool {
    client.input.is_last() && client.input.request().count() <= 2
}

/// The keys that the next commands will read, and the values that were found for them.
#[derive(Debug, Default)]
pub(crate) struct PrefetchedKeys {
    /// The stored keys, one after the other.
    bytes: Vec<u8>,
    /// The place of each key in `bytes`.
    spans: Vec<Range<usize>>,
    /// The keys that were answered, in the order of the requests.
    values: VecDeque<(Range<usize>, Option<Value>)>,
    /// The sequence number at which the values were read.
    seqno: SeqNo,
}

impl PrefetchedKeys {
    /// Forgets all keys, and releases the memory that their values pin.
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.spans.clear();
        self.values.clear();
    }

    fn push(&mut self, keyspace: Keyspace, key: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(&keyspace.key_ref(key).stored());
        self.spans.push(start..self.bytes.len());
    }

    /// Looks up the keys, and keeps the values that are in memory.
    fn fetch(&mut self, db: &Db, snapshot: Option<&Snapshot>) {
        if self.spans.len() < 2 {
            return;
        }

        let keys: Vec<_> = self.spans.iter().map(|span| &self.bytes[span.clone()]).collect();
        let (seqno, values) = db.get_staged(&keys, snapshot);
        for (span, value) in self.spans.drain(..).zip(values) {
            if let StagedValue::Answered(value) = value {
                self.values.push_back((span, value));
            }
        }
        self.seqno = seqno;
    }

    /// Returns the result of a get of `key`, if it was prefetched and is still current.
    #[inline]
    pub(crate) fn take(
        &mut self,
        db: &Db,
        key: impl Key,
        snapshot: Option<&Snapshot>,
    ) -> Option<Option<Value>> {
        if self.values.is_empty() {
            return None;
        }
        let stored = key.stored();
        let index = self.values.iter().position(|(span, _)| self.bytes[span.clone()] == *stored)?;
        let (_, value) = self.values.remove(index)?;
        db.is_current(self.seqno, value.as_ref(), snapshot).then_some(value)
    }
}

/// Prefetches the data for the client's next lookups. Returns the number of pending requests that
/// the prefetch covers.
pub(crate) fn prefetch_keys(client: &Client, data: &mut Dataset<'_>) -> usize {
    let only_reads = client.session.last_command.is_some_and(|last| !last.is(WRITE));
    if !only_reads || has_single_key(client) {
        return 1;
    }

    let mut requests = 1;
    refill(data, client.session.database, |prefetched, keyspace| {
        requests = each_key(client, Db::STAGED_KEYS, |key| prefetched.push(keyspace, key));
    });
    requests
}

/// Prefetches the next keys of a command that reads more of them than [`prefetch_keys`] covers.
pub(crate) fn prefetch_more<'k>(
    data: &mut Dataset<'_>,
    database: usize,
    keys: impl Iterator<Item = &'k [u8]>,
) {
    refill(data, database, |prefetched, keyspace| {
        for key in keys.take(Db::STAGED_KEYS) {
            prefetched.push(keyspace, key);
        }
    });
}

/// Replaces the prefetched keys with those that `add_keys` pushes, and fetches them. Does nothing in a
/// transaction, or if the database has never held a key.
fn refill(
    data: &mut Dataset<'_>,
    database: usize,
    add_keys: impl FnOnce(&mut PrefetchedKeys, Keyspace),
) {
    if !data.uses_prefetched_values() {
        return;
    }
    let Some(keyspace) = data.keyspace(database) else { return };
    data.prefetched.clear();
    add_keys(&mut data.prefetched, keyspace);

    // There is a snapshot only while a command that reads several keys is running.
    data.prefetched.fetch(&data.server.db, data.snapshot.as_ref());
}

/// Starts disk reads for the keys of a request that had a cache miss, and of the requests after it.
/// Does not wait for the reads.
pub(crate) fn prefetch_from_disk(client: &Client, server: &ServerState) {
    let mut data = Dataset::read_only(server, /* may_block */ false);
    if !has_single_key(client) {
        each_key(client, Db::READS_AHEAD, |key| data.prefetch(client.session.database, key));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::server::resp::parser::RequestLimits;

    #[test]
    fn pipelined_read_keys_are_visited_up_to_a_limit() {
        let seen = |sent: &str, most| {
            let mut client = Client::default();
            let mut keys = String::new();
            client.input.space()[..sent.len()].copy_from_slice(sent.as_bytes());
            client.input.filled(sent.len());
            assert_eq!(client.input.has_request(RequestLimits::AUTHENTICATED), Ok(true));
            let requests = each_key(&client, most, |key| keys += &String::from_utf8_lossy(key));
            (keys, requests)
        };

        let mixed = "INCR a\nSET x 1\nMGET b c\nNONSENSE y\nINCR d\nGET\nGET e\nGET unfinished";
        assert_eq!(seen(mixed, 16), ("abcde".to_owned(), 5));
        assert_eq!(seen("GET a\nMGET b c d\nGET e\n", 3), ("abc".to_owned(), 2));
        assert_eq!(seen("GET a\nPING\nPING\nGET b\n", 3), ("a".to_owned(), 3));
        assert_eq!(seen("NONSENSE\nGET a\n", 3), (String::new(), 1));
    }
}
