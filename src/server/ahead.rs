//! Looks at the keys of the requests that a client has sent ahead, so that waiting for memory or for the disk overlaps.

use std::ops::Range;

use super::client::{Client, each_request};
use super::commands::{self, Command, READ};
use super::dataset::Dataset;
use super::protocol::Arguments;
use super::state::ServerState;
use crate::Db;
use crate::format::keyspace::Key;

/// So many keys are prepared at a time: what they need stays in the processor's nearest cache.
const KEYS_FORESEEN: usize = 16;

/// No more of a client's input is looked at, in bytes.
const SIGHT_SIZE: usize = 64 << 10;

/// Visits the keys that a client's next request reads and those after it, up to `most`. Returns for how many requests, at least one.
fn each_key(client: &Client, most: usize, mut visit: impl FnMut(&[u8])) -> usize {
    let (input, mut left, mut requests) = (&client.input, most, 0);
    let Ok(first) = commands::find(input.request(), &mut client.session.last.clone()) else {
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
        .and_then(|()| each_request(&later[..later.len().min(SIGHT_SIZE)], take));
    requests
}

/// Whether a client's input has one key at most.
fn is_lone(client: &Client) -> bool {
    client.input.is_last() && client.input.request().count() <= 2
}

/// Has the processor fetch what the next lookups need, and returns for how many requests.
pub(crate) fn foresee(client: &Client, data: &Dataset<'_>) -> usize {
    let Some(keyspace) = data.keyspace(client.session.database).filter(|_| !is_lone(client)) else {
        return 1;
    };
    let (mut bytes, mut places) =
        (Vec::with_capacity(512), Vec::<Range<usize>>::with_capacity(KEYS_FORESEEN));
    let requests = each_key(client, KEYS_FORESEEN, |key| {
        let start = bytes.len();
        bytes.extend_from_slice(&keyspace.key_ref(key).stored());
        places.push(start..bytes.len());
    });
    if places.len() > 1 {
        data.server.db.prefetch(&places.into_iter().map(|place| &bytes[place]).collect::<Vec<_>>());
    }
    requests
}

/// Asks the disk for the keys of a request that has missed one, and of those after it, without waiting.
pub(crate) fn ask_disk(client: &Client, server: &ServerState) {
    let data = Dataset::outside(server, false);
    if !is_lone(client) {
        each_key(client, Db::READS_AHEAD, |key| data.ask_for(client.session.database, key));
    }
}

#[cfg(test)]
mod tests {
    use super::super::protocol::RequestLimits;
    use super::*;

    #[test]
    fn the_keys_that_will_be_read_are_seen_up_to_a_limit() {
        let seen = |sent: &str, most| {
            let (mut client, mut keys) = (Client::default(), String::new());
            client.input.space()[..sent.len()].copy_from_slice(sent.as_bytes());
            client.input.filled(sent.len());
            assert_eq!(client.input.has_request(RequestLimits::KNOWN), Ok(true));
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
