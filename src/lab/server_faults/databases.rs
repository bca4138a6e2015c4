//! Creates databases, and checks that the servers serve them as the store has them.
//!
//! Each new database gets a marker, and a counter is incremented in the same script. The database that the
//! counter names must therefore have its marker.

use super::clients::{ClientWorkload, number};
use crate::server::{RespClient, RespValue};

const CREATE: &str =
    "redis.call('SELECT', redis.call('INCR', 'databases')) return redis.call('SET', 'marker', 1)";

/// Returns the number of the newest database if it lacks its marker, and 0 otherwise.
const FIND_UNMARKED: &str = "local newest = tonumber(redis.call('GET', 'databases') or 0)
    redis.call('SELECT', newest)
    return redis.call('EXISTS', 'marker') == 1 and 0 or newest";

/// Creates the next database. Returns whether the connection is still usable.
pub(super) fn create(connection: &mut RespClient) -> bool {
    transact(connection, &[&["EVAL", CREATE, "0"]]).is_some()
}

/// Looks for the marker of the newest database. Returns whether the connection is still usable.
pub(super) fn check(workload: &ClientWorkload, connection: &mut RespClient) -> bool {
    let replies = transact(connection, &[&["EVAL", FIND_UNMARKED, "0"]]);
    let Some([unmarked]) = replies.as_deref() else { return false };

    if let Some(database @ 1..) = number(unmarked) {
        workload.report_violation(format!("the new database {database} lacks its key"));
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
