//! Tests that the values which are prefetched for a pipeline are the values that gets would return.

use super::*;
use crate::runtime::probe::Probe;
use crate::runtime::random::SplitMix64;
use crate::server::execution::dispatch::process_requests;
use crate::server::execution::prefetch::prefetch_more;
use crate::server::store::dataset::Dataset;
use crate::{Attributes, Durability, WriteBatch};

const KEYS: u64 = 300;

/// Sends the requests at once, and returns all replies.
fn replies(server: &ServerState, client: &mut Client, requests: &[u8]) -> Vec<u8> {
    client.input.space()[..requests.len()].copy_from_slice(requests);
    client.input.filled(requests.len());
    while client.input.size() > 0 {
        let mut data = Dataset::read_only(server, /* may_block */ false).shared_by(800);
        if process_requests(client, &mut data) == BlockReason::Disk {
            process_blocking(client, server, BlockReason::Disk);
        }
    }
    std::mem::take(&mut client.output)
}

/// The keys are live, overwritten, deleted or absent, and lie in memtables and in several SSTables.
#[test]
fn pipelined_gets_and_a_long_mget_return_the_stored_values() {
    let server = server_of(open(&SimVfs::new()));
    let mut random = SplitMix64::new(7);
    let mut client = Client::new(ClientInfo::default());
    let mut model = std::collections::BTreeMap::new();
    let mut pick = || format!("order:{:04}", random.next_u64() % KEYS);
    Probe::take_counts();

    for round in 0..by_tier(20, 200) {
        for _ in 0..10 {
            let key = pick();
            let deleted = pick();
            server.db.put(&key, format!("{key} in round {round}")).unwrap();
            model.insert(key.clone(), format!("{key} in round {round}"));
            if round % 3 == 0 {
                server.db.delete(&deleted).unwrap();
                model.remove(&deleted);
            }
        }

        let keys: Vec<String> = (0..40).map(|_| pick()).collect();
        let reply = |key: &String| match model.get(key) {
            Some(value) => format!("${}\r\n{value}\r\n", value.len()),
            None => "$-1\r\n".to_owned(),
        };
        let values: String = keys.iter().map(reply).collect();
        let gets: Vec<u8> = keys.iter().flat_map(|key| request(&["GET", key])).collect();
        assert_eq!(replies(&server, &mut client, &gets), values.as_bytes());

        let words: Vec<&str> =
            ["MGET"].into_iter().chain(keys.iter().map(String::as_str)).collect();
        let expected = format!("*40\r\n{values}");
        assert_eq!(replies(&server, &mut client, &request(&words)), expected.as_bytes());
    }
    assert!(Probe::take_counts()[Probe::StagedGet as usize] > 100);
}

#[test]
fn a_prefetched_value_is_not_used_after_a_write_or_its_expiry() {
    let server = server_of(open(&SimVfs::new()));
    let db = &server.db;
    let mut batch = WriteBatch::new();
    let expires_ms = db.now_ms() + 500;
    batch.put("order", "old");
    batch.put_with("session", "open", Attributes { expires_ms: Some(expires_ms), tag: 0 });
    db.write(batch, Durability::Buffered).unwrap();

    let mut data = Dataset::read_only(&server, false);
    prefetch_more(&mut data, 0, [&b"order"[..], b"session"].into_iter());
    // The simulated clock advances whenever it is read.
    while db.now_ms() <= expires_ms {}
    assert_eq!(data.get(0, b"session").unwrap(), None);

    prefetch_more(&mut data, 0, [&b"order"[..], b"session"].into_iter());
    db.put("order", "new").unwrap();
    assert_eq!(data.get(0, b"order").unwrap().unwrap(), "new");
}

/// A turn among 800 clients has room for only one or two of these replies.
#[test]
fn a_pipelined_get_is_looked_up_once_among_many_clients() {
    for value_size in [4096, 20_000] {
        let server = server_of(open(&SimVfs::new()));
        let mut gets = Vec::new();
        for number in 0..32 {
            let key = format!("order:{number:02}");
            server.db.put(&key, vec![b'v'; value_size]).unwrap();
            gets.extend(request(&["GET", &key]));
        }
        server.db.compact::<&str, _>(..).unwrap();
        let mut client = Client::new(ClientInfo::default());
        replies(&server, &mut client, &gets);

        let before = server.db.stats().reads.cache_hits;
        replies(&server, &mut client, &gets);
        assert_eq!(server.db.stats().reads.cache_hits - before, 32);
    }
}
