//! A consumer of the change feed, which reads a changed key as a cache would.
//!
//! A put in the feed counts as a read of its value that ends when the line arrives. A later `GET` must
//! not return an older value.

use std::io::{BufRead, BufReader};
use std::time::Duration;

use super::clients::{ClientWorkload, RoundKey};
use super::reports::send_get;
use super::servers::http_address;
use crate::runtime::waiting;
use crate::server::local_cluster::LocalCluster;

/// How long the consumer stays with one server.
const TURN: Duration = Duration::from_secs(2);

/// Follows the feed of each server in turn, until the workload ends.
pub(super) fn consume(cluster: &LocalCluster, workload: &ClientWorkload) {
    for number in (0..cluster.count()).cycle() {
        if workload.is_over() {
            return;
        }
        if follow(cluster, workload, number).is_none() {
            waiting::pause(Duration::from_millis(50));
        }
    }
}

/// Follows one server's feed for a turn. Returns `None` if the server fails before the turn's end.
fn follow(cluster: &LocalCluster, workload: &ClientWorkload, number: u64) -> Option<()> {
    let address = http_address(cluster.dir(number))?;
    let mut feed = BufReader::new(send_get(address, "/v1/changes?since=now&follow", TURN)?);
    let mut connection = workload.connect_to(number)?;

    let began = waiting::now();
    let mut newest = None;
    while began.elapsed() < TURN {
        let line = (&mut feed).lines().next()?.ok()?;
        if let Some((key, value)) = parse_put(&line) {
            workload.record_delivery(key, value);
            newest = Some(key);
        }

        // The consumer would fall behind if it read every key. The newest is the likeliest to be stale.
        if feed.buffer().is_empty()
            && let Some(key) = newest.take()
            && !workload.read_key(key, &mut connection)
        {
            return None;
        }
    }
    Some(())
}

/// Returns the key and the value of a line that puts one of the workload's keys.
fn parse_put(line: &str) -> Option<(RoundKey, i64)> {
    let change: serde_json::Value = serde_json::from_str(line).ok()?;
    let key = RoundKey::parse(change["key"].as_str()?)?;
    let value = change["value"].as_str()?.parse().ok()?;
    Some((key, value))
}
