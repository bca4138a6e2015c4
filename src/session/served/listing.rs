//! Asks the server for a short listing, which saves replaying the server's WAL.

use std::time::Duration;

use super::{Connection, ServedStore, parse_value};
use crate::Listing;
use crate::cli::Output;
use crate::operation::Record;
use crate::server::RespValue;
use crate::session::Session;
use crate::session::keyspaces::check_served_keyspace;

/// A listing of more than this many pairs is read from the store's files.
const COUNT_MAX: usize = 1000;

/// How long to wait for the reply. The files can be read even if the server hangs.
const TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the whole listing from one snapshot of the server's own data. Returns `None` if there
/// is no server, if the listing is long, or if the request fails for any reason.
pub(crate) fn list(
    session: &Session,
    listing: Listing<'_>,
    out: &mut Output,
) -> Option<Vec<Record>> {
    let connection = Connection::open_briefly(session.dir().ok()?, TIMEOUT)?;
    let mut server = ServedStore::new(connection, &session.options);

    let Listing { from, to, count, is_reverse } = listing;
    let count = count.min(COUNT_MAX + 1).to_string();
    let keyspace = session.options.keyspace_name().as_bytes();
    let to = to.unwrap_or_default();
    let mut request = vec![&b"APPLY"[..], b"SCAN", keyspace, from, to, count.as_bytes()];
    if is_reverse {
        request.push(b"REV");
    }

    let RespValue::List(Some(pairs)) = server.connection.query(&request).ok()? else { return None };
    // The store's files then give the error, because a follower's list of keyspaces may be outdated.
    if pairs.is_empty() && check_served_keyspace(session, &mut server, out).is_err() {
        return None;
    }
    if pairs.len() > COUNT_MAX {
        return None;
    }
    pairs.into_iter().map(parse_pair).collect()
}

fn parse_pair(reply: RespValue) -> Option<Record> {
    let RespValue::List(Some(mut fields)) = reply else { return None };
    let (value, attributes) = parse_value(fields.split_off(fields.len().min(1)))?;
    let RespValue::Bytes(Some(key)) = fields.pop()? else { return None };
    Some(Record { keyspace: None, key, value, attributes })
}
