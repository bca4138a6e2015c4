//! Swaps the databases 1 and 2, and checks that the servers serve them as the store has them.
//!
//! Database 1 starts with the only marker, and each swap increments a counter in the same transaction.
//! The marker is therefore in database 1 exactly if the counter is even.

use super::ClusterTestError;
use super::clients::{ClientWorkload, number};
use crate::server::{RespClient, RespValue};

pub(super) fn mark_database(workload: &ClientWorkload) -> Result<(), ClusterTestError> {
    let script = "redis.call('SELECT', 1) return redis.call('SET', 'marker', 1)";
    workload.retry_until_reply(&["EVAL", script, "0"]).map(drop)
}

/// Swaps the databases. Returns whether the connection is still usable.
pub(super) fn swap(connection: &mut RespClient) -> bool {
    transact(connection, &[&["SWAPDB", "1", "2"], &["INCR", "swaps"]]).is_some()
}

/// Compares the marker's place with the counter. Returns whether the connection is still usable.
pub(super) fn check(workload: &ClientWorkload, connection: &mut RespClient) -> bool {
    let reads: [&[&str]; 4] =
        [&["GET", "swaps"], &["SELECT", "1"], &["EXISTS", "marker"], &["SELECT", "0"]];
    let replies = transact(connection, &reads);
    let Some([swaps, _, exists, _]) = replies.as_deref() else { return false };

    let swaps = number(swaps).unwrap_or(0);
    let has_marker = number(exists) == Some(1);
    if has_marker != (swaps % 2 == 0) {
        workload.report_violation(format!("database 1 has the wrong keys after {swaps} swaps"));
    }
    true
}

/// Runs commands in one transaction, and returns their replies if it has committed.
pub(super) fn transact(
    connection: &mut RespClient,
    commands: &[&[&str]],
) -> Option<Vec<RespValue>> {
    connection.add(&["MULTI"]);
    connection.add(&["ATOMIC"]);
    for command in commands {
        connection.add(command);
    }
    connection.add(&["EXEC"]);
    connection.send().ok()?;

    for _ in 0..commands.len() + 2 {
        connection.answer().ok()?;
    }
    let RespValue::List(Some(replies)) = connection.answer().ok()? else { return None };
    Some(replies.into_iter().skip(1).collect())
}
