//! Prefetches the keys of a client's pipelined requests, so that their memory and disk latencies
//! overlap.

use std::ops::Range;

use super::client::{Client, each_request};
use super::commands::{self, Command, READ};
use super::dataset::Dataset;
use super::resp::parser::Arguments;
use super::state::ServerState;
use crate::Db;
use crate::format::keyspace::Key;

/// The number of keys prefetched at a time. It is small enough for their data to stay in the L1
/// cache.
const PREFETCH_KEYS: usize = 16;

/// The maximum number of bytes of a client's input that are scanned for keys.
const LOOKAHEAD_SIZE: usize = 64 << 10;

/// Calls `visit` for up to `most` keys that the client's pending requests will read. Returns the
/// number of requests examined, which is at least one.
fn each_key(client: &Client, most: usize, mut visit: impl FnMut(&[u8])) -> usize {
    let (input, mut left, mut requests) = (&client.input, most, 0);
    let Ok(first) = commands::find(input.request(), &mut client.session.last_command.clone())
    else {
        return 1;
    };
    let mut take = |command: &'static Command, args: Arguments<'_>| {
        let reads = command.is(READ) || command.name == first.name;
        for position in command.key_positions(args.count()).take(if reads { left } else { 0 }) {
            visit(&args[position]);
            left -= 1;
        }
        requests += 1;
        if left > 0 && requests < most { Ok(()) } else { Err(()) }
    };
    let later = &input.unread()[input.request_bytes().len()..];
    let _ = take(first, input.request())
        .and_then(|()| each_request(&later[..later.len().min(LOOKAHEAD_SIZE)], take));
    requests
}

/// Whether the client's pending input contains at most one key.
fn has_single_key(client: &Client) -> bool {
    client.input.is_last() && client.input.request().count() <= 2
}

/// Prefetches the data for the client's next lookups into the CPU cache. Returns the number of
/// pending requests that the prefetch covers.
pub(crate) fn prefetch_keys(client: &Client, data: &Dataset<'_>) -> usize {
    let Some(keyspace) = data.keyspace(client.session.database).filter(|_| !has_single_key(client))
    else {
        return 1;
    };
    let (mut bytes, mut spans) =
        (Vec::with_capacity(512), Vec::<Range<usize>>::with_capacity(PREFETCH_KEYS));
    let requests = each_key(client, PREFETCH_KEYS, |key| {
        let start = bytes.len();
        bytes.extend_from_slice(&keyspace.key_ref(key).stored());
        spans.push(start..bytes.len());
    });
    if spans.len() > 1 {
        data.server.db.prefetch(&spans.into_iter().map(|place| &bytes[place]).collect::<Vec<_>>());
    }
    requests
}

/// Starts disk reads for the keys of a request that had a cache miss, and of the requests after it.
/// Does not wait for the reads.
pub(crate) fn prefetch_from_disk(client: &Client, server: &ServerState) {
    let data = Dataset::read_only(server, false);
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
            let (mut client, mut keys) = (Client::default(), String::new());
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
