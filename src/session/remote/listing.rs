//! Asks the server for a short listing, which saves replaying the server's WAL.

use std::path::Path;
use std::time::Duration;

use super::{RemoteStore, keyspace_name, parse_value};
use crate::Listing;
use crate::cli::{Args, Output};
use crate::operation::Record;
use crate::server::{RespClient, RespValue};

/// A listing of more than this many pairs is read from the store's files.
const COUNT_MAX: usize = 1000;

/// How long to wait for the reply. The files can be read even if the server hangs.
const TIMEOUT: Duration = Duration::from_secs(1);

impl RemoteStore {
    /// Returns the whole listing from one snapshot of the server's own data. Returns `None` if there
    /// is no server, if the listing is long, or if the request fails for any reason.
    pub(crate) fn list(
        args: &Args,
        dir: &Path,
        listing: Listing<'_>,
        out: &mut Output,
    ) -> Option<Vec<Record>> {
        let client = RespClient::connect_local_with_timeout(dir, TIMEOUT)?;
        let mut server = RemoteStore::new(client, dir);

        let Listing { from, to, count, is_reverse } = listing;
        let count = count.min(COUNT_MAX + 1).to_string();
        let keyspace = keyspace_name(args);
        let to = to.unwrap_or_default();
        let mut request = vec![&b"APPLY"[..], b"SCAN", keyspace, from, to, count.as_bytes()];
        if is_reverse {
            request.push(b"REV");
        }

        let RespValue::List(Some(pairs)) = server.client.call(&request).ok()? else { return None };
        // The store's files then give the error, because a follower's list of keyspaces may be outdated.
        if pairs.is_empty() && server.check_keyspace(args, out).is_err() {
            return None;
        }
        if pairs.len() > COUNT_MAX {
            return None;
        }
        pairs.into_iter().map(parse_pair).collect()
    }
}

fn parse_pair(reply: RespValue) -> Option<Record> {
    let RespValue::List(Some(mut fields)) = reply else { return None };
    let (value, attributes) = parse_value(fields.split_off(fields.len().min(1)))?;
    let RespValue::Bytes(Some(key)) = fields.pop()? else { return None };
    Some(Record { keyspace: None, key, value, attributes })
}
