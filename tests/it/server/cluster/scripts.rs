//! Scripts in a cluster.

use super::*;
use crate::server::request;

/// A script loaded through one server can be run through the others. A random value that it wrote
/// is the same after a failover. A script that hangs blocks neither readers nor the leader's
/// heartbeats, and can be killed through any server.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn scripts_are_replicated_by_their_effects() {
    let mut servers = TestCluster::stable(3);
    let script =
        "redis.call('append', 'drawn', math.random(1e9)) return redis.call('get', 'drawn')";
    let (name, drawn) = until("one leader has run it", || {
        let name = servers.call(2, &["SCRIPT", "LOAD", script]).lines().nth(1)?.to_owned();
        let drawn = [3, 1].map(|number| servers.call(number, &["EVALSHA", &name, "0"]));
        drawn.iter().all(|it| it.starts_with('$')).then(|| (name, drawn[1].clone()))
    });

    let leader = servers.leader();
    let other = leader % 3 + 1;
    servers.connect(leader).call(&["CONFIG", "SET", "lua-time-limit", "3600000"]);
    let mut client = servers.connect(other);
    client.send(&request(&["EVAL", "redis.call('del', 'drawn') while true do end", "0"]));
    until("it runs", || {
        servers.call(leader, &["INFO", "clients"]).contains("running_scripts:1").then_some(())
    });

    assert_eq!(servers.call(other, &["GET", "drawn"]), drawn);
    assert_eq!(servers.call(other, &["SCRIPT", "KILL"]), "+OK\r\n");
    assert!(client.read_reply().starts_with(b"-"));

    servers.kill(leader);
    assert_eq!(servers.call(other, &["GET", "drawn"]), drawn);
    assert!(servers.call(other, &["EVALSHA", &name, "0"]).starts_with("-NOSCRIPT"));

    // A script whose writes do not fit in one Raft proposal is undone completely.
    let much =
        "redis.call('del', 'drawn') for i = 1, 30 do redis.pcall('setrange', i, 1e6, 'x') end";
    assert!(servers.call(other, &["EVAL", much, "0"]).contains("exceeds the write size limit"));
    assert_eq!(servers.call(other, &["DBSIZE"]), ":1\r\n");
}

/// The entry of the removal cannot be applied while the script runs. Raft must still confirm reads.
#[test]
fn a_change_of_the_members_during_a_script_does_not_block_raft() {
    let servers = TestCluster::stable(3);
    let _script = handover::start_endless_script(&servers);
    let last = servers.status(1)["last"].as_u64();
    let mut admin = servers.connect(1);
    admin.send(&request(&["RAFT", "REMOVE", "3"]));
    until("the entry is committed", || {
        (servers.status(1)["committed"].as_u64() > last).then_some(())
    });

    assert_eq!(servers.connect(2).call(&["GET", "x"]), "$-1\r\n");
    assert_eq!(servers.call(1, &["SCRIPT", "KILL"]), "+OK\r\n");
    assert_eq!(admin.read_reply(), b"+OK\r\n");
}
