//! The `RAFT` commands, which inspect and change the server's cluster.

use std::time::Duration;

use super::*;
use crate::cluster::{ClusterStatus, MemberChange, Replica};
use crate::runtime::Runtime;
use crate::server::admin::handover::HANDOVER_PAUSE_MS;

/// Flags for membership changes, which run only on the leader and may be slow.
const CHANGE: u32 = ADMIN | NO_SCRIPT | NO_MULTI | SLOW | DANGEROUS | LEADER;

const RAFT: Family = Family { group: "cluster", flags: LOADING | STALE, keys: NO_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    Command::group_of("cluster", "raft", "The cluster that the server belongs to", &[
        RAFT.command(NO_SCRIPT | DANGEROUS, "raft|status", "", status, "Returns this server's view of the cluster, as JSON"),
        RAFT.command(NO_SCRIPT | NO_MULTI | SLOW, "raft|catchup", "milliseconds", catch_up, "Waits up to this long, and at most a minute, until this server has applied every acknowledged write"),
        RAFT.command(CHANGE, "raft|promote", "node", |call| change(call, MemberChange::Promote), "Makes a server a voting member without waiting for its automatic promotion"),
        RAFT.command(CHANGE, "raft|remove", "node", |call| change(call, MemberChange::Remove), "Removes a server from the cluster permanently"),
        RAFT.command(CHANGE, "raft|transfer", "node", transfer, "Makes another server the leader"),
        RAFT.command(ADMIN | NO_SCRIPT | DANGEROUS, "raft|isolate", "ON | OFF", isolate, "Disconnects this server from the other members, or reconnects it, to test a network partition"),
        RAFT.command(0, "raft|help", "", help, "Lists these commands"),
    ]),
];

fn node<'d>(call: &CommandContext<'_, 'd>) -> Result<&'d Replica, RequestError> {
    call.server()
        .node
        .get()
        .ok_or(RequestError::Error("ERR this server is not part of a cluster".into()))
}

fn status(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let server = call.server();
    let status = node(call)?.status().and_then(|status| {
        let shared_options = server.shared_options.get().cloned().unwrap_or_default();
        let status = ClusterStatus { listen: Some(server.address), shared_options, ..status };
        serde_json::to_string(&status).ok()
    });
    call.reply.bulk_or_null(status).finish()
}

fn catch_up(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let limit = Duration::from_millis(call.integer(2)?.clamp(0, 60_000).unsigned_abs());
    node(call)?.catch_up(limit).or_else(|why| refuse(format!("STALE {why}")))?;
    call.reply.ok().finish()
}

fn isolate(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let is_isolated = call.switch(2)?;
    node(call)?.isolate(is_isolated);
    call.reply.ok().finish()
}

fn transfer(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let server = call.server();
    node(call)?;

    if !server.handover.pause() {
        return refuse("ERR another leadership transfer is in progress");
    }
    let until_ms = server.ticks_ms() + HANDOVER_PAUSE_MS;
    // The client that sent this command is running too.
    while server.handover.running_count() > 1 && server.ticks_ms() < until_ms {
        server.runtime.sleep_us(200);
    }

    let transferred = change(call, MemberChange::Transfer);
    server.handover.end();
    transferred
}

fn change(
    call: &mut CommandContext<'_, '_>,
    change: fn(u64) -> MemberChange,
) -> Result<(), RequestError> {
    let node_id =
        u64::try_from(call.integer(2)?).map_err(|_| RequestError::Error(NO_INTEGER.into()))?;
    node(call)?.change(change(node_id)).map_err(RequestError::plain)?;
    call.reply.ok().finish()
}
