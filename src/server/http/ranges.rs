//! `GET /v1/keys`: paginated ranges, key counts, and long polling for a key.

use std::io;
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use http_body_util::channel::Sender;
use hyper::body::{Bytes, Incoming};
use hyper::{Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::sync::oneshot;
use tokio::task::block_in_place;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::keys::HeldValue;
use super::response::{HttpError, HttpResponse, object, streamed, text};
use super::{
    AsyncRespClient, HttpClient, LoopSession, Query, RespValue, duration_in, find, flag_in,
    keyspace_in, parse_query, query_of,
};
use crate::format::range_tombstone;
use crate::server::limits::{IDLE_TIMEOUT, PAIR_SIZE};
use crate::server::network::client_socket::{ClientHandle, RECHECK_INTERVAL};
use crate::server::network::listener_state::ListenerState;
use crate::server::resp::client::{RespHeader, write_request};
use crate::text::json::line;
use crate::text::{ByteString, fields};
use crate::{Db, Error};

const PARAMETERS: &[&str] = &[
    "from",
    "after",
    "to",
    "prefix",
    "limit",
    "reverse",
    "keys_only",
    "count",
    "wait",
    "in",
    "cursor",
];

/// The maximum size of the query in the URL of a next page. The HTTP library refuses a URL of 64 KiB, which
/// one key can exceed. A longer query therefore stays in the server, and the URL has its cursor.
const QUERY_SIZE_MAX: usize = 60 << 10;

/// The default number of key-value pairs per page.
const PAGE_LIMIT: &[u8] = b"1000";
/// A page ends early when it reaches this many bytes.
const PAGE_SIZE: usize = 4 << 20;

/// A page's lines are sent in chunks of this many bytes.
const LINES_SIZE: usize = 64 << 10;

/// The maximum number of times per millisecond that all long-polling clients together check for
/// their keys. The limit applies no matter how often writes wake the clients.
const CHECKS_PER_MS: usize = 32;

/// The delay before a long poll retries, when this server's store has a key in the range but the
/// cluster's leader returned none.
const RETRY_DELAY: Duration = Duration::from_millis(10);

impl HttpClient<'_> {
    /// `GET /v1/keys`: returns a page of key-value pairs and the URL of the next page.
    pub(super) async fn range(
        &self,
        request: &Request<Incoming>,
    ) -> Result<HttpResponse, HttpError> {
        let query = self.listing_query(request)?;
        let given = |name| find(&query, name).unwrap_or_default();
        let is_reversed = flag_in(&query, "reverse")?;
        let has_values = !flag_in(&query, "keys_only")?;
        let only_counts = flag_in(&query, "count")?;
        let after = find(&query, "after").map(|key| [key, b"\0"].concat()).unwrap_or_default();
        let from = given("from").max(&after);
        let (from, to) = range_tombstone::within_prefix(from, given("to"), given("prefix"));
        let default_limit = if only_counts { None } else { Some(PAGE_LIMIT) };
        let limit = find(&query, "limit").or(default_limit);

        let size = PAGE_SIZE.to_string();
        let mut words = vec![b"RANGE", from, &to, b"SIZE", size.as_bytes()];
        if let Some(limit) = limit {
            words.push(b"LIMIT");
            words.push(limit);
        }
        if is_reversed {
            words.push(b"REV");
        }
        if !has_values {
            words.push(b"KEYSONLY");
        }
        if only_counts {
            words.push(b"COUNT");
        }
        let mut command = Vec::new();
        write_request(&mut command, &words);

        // Limit the wait, because a client may vanish without closing its connection.
        let until =
            duration_in(&query, "wait")?.map(|wait| Instant::now() + wait.min(IDLE_TIMEOUT));
        let mut has_retried = false;
        let (session, count) = loop {
            // Check the session on every attempt: the user may have lost access, or the leader may
            // have changed.
            let mut session =
                self.take_session(request.headers(), Some(keyspace_in(&query))).await?;
            session.conn.send(&command).await?;
            let (count, is_count) = match session.conn.read_header().await? {
                RespHeader::List(count) => (count, false),
                RespHeader::Whole(RespValue::Number(count)) => (count as usize, true),
                RespHeader::Whole(answer) => return Err(answer.into()),
                RespHeader::Bytes(_) => return Err(HttpError::from(RespValue::List(None))),
            };
            if count > 0 && !is_count {
                break (Some(session), count);
            }

            self.keep_session(session).await;
            if let Some(until) = until
                && count == 0
                && limit != Some(b"0")
                && self.wait_for_key(keyspace_in(&query), from, &to, until).await
            {
                if has_retried {
                    sleep(RETRY_DELAY).await;
                }
                has_retried = true;
            } else if is_count {
                let end = fields!("summary", records: count, complete: true);
                return Ok(object(StatusCode::OK, &end));
            } else {
                break (None, 0);
            }
        };

        let pairs = if has_values { count / 2 } else { count };
        let limit = limit.and_then(|it| str::from_utf8(it).ok()?.parse().ok()).unwrap_or(0);
        let peer = Arc::clone(&self.peer);
        let state = Arc::clone(self.state);
        let lines = RangeLines { state, peer, pairs, has_values, is_reversed, limit, query };
        let Some(session) = session else {
            return Ok(text(StatusCode::OK, "application/x-ndjson", lines.summary(Vec::new(), 0)));
        };
        let (out, response) = streamed("application/x-ndjson");
        tokio::spawn(lines.write(session, out));
        Ok(response)
    }

    /// Returns the parameters of a listing, from the request or from its cursor.
    fn listing_query(&self, request: &Request<Incoming>) -> Result<Query, HttpError> {
        let query = query_of(request, PARAMETERS)?;
        let Some(cursor) = find(&query, "cursor") else { return Ok(query) };
        if query.len() > 1 {
            return Err(HttpError::bad_request(
                "cursor: no other parameter may be given".to_owned(),
            ));
        }

        let cursors = self.state.cursors.lock();
        let number = String::from_utf8_lossy(cursor).parse().ok();
        let Some(text) = number.and_then(|number| cursors.key(number)) else {
            let what = "unknown cursor; start the listing again".to_owned();
            return Err(HttpError::Status(StatusCode::GONE, what));
        };
        parse_query(&String::from_utf8_lossy(text), PARAMETERS)
    }

    /// Waits until the client has closed its sending side and all connection slots are taken. Such
    /// a client has probably left. But it may still expect a response, so its long poll continues
    /// while there are slots for other clients.
    async fn must_give_way(&self) {
        self.peer.read_closed().await;
        // The session counts towards `maxclients`. A new session is opened if a key arrives.
        *self.session.lock().await = None;
        while self.state.slots.available_permits() > 0 {
            sleep(RECHECK_INTERVAL).await;
        }
    }

    /// Waits until this server's store has a key in the range, or until reading the store fails.
    /// Returns `false` on timeout or shutdown, or if the connection slot is needed. The event loop
    /// is not involved.
    async fn wait_for_key(&self, keyspace: &[u8], from: &[u8], to: &[u8], until: Instant) -> bool {
        let first = |db: &Db| {
            let keyspace = db.snapshot().keyspace(&String::from_utf8_lossy(keyspace))?;
            let end = Bound::Excluded(keyspace.key(to));
            let to = if to.is_empty() { Bound::Unbounded } else { end };
            db.range((Bound::Included(keyspace.key(from)), to)).next().transpose()
        };
        let has_none = |db: &Db| match Db::from_memory(|| first(db)) {
            Err(Error::NotInMemory) => matches!(block_in_place(|| first(db)), Ok(None)),
            found => matches!(found, Ok(None)),
        };

        let waiting = Arc::clone(&self.state.waiting);
        let mut end = self.state.is_stopping.subscribe();
        let mut must_give_way = std::pin::pin!(self.must_give_way());
        while Instant::now() < until {
            // Subscribe before checking, so that no write is missed in between.
            let checked = self.state.server.with(|it| (it.db.next_write(), has_none(&it.db)));
            let Some((Ok(next), true)) = checked else { return true };
            tokio::select! {
                () = next => {}
                () = sleep_until(until) => break,
                () = &mut must_give_way => break,
                _ = end.wait_for(|is_ending| *is_ending) => break,
            }
            if let pause_ms @ 1.. = Arc::strong_count(&waiting) / CHECKS_PER_MS {
                sleep(Duration::from_millis(pause_ms as u64)).await;
            }
        }
        false
    }
}

/// A page of a range that is being streamed.
struct RangeLines {
    state: Arc<ListenerState>,
    peer: Arc<ClientHandle>,
    pairs: usize,
    has_values: bool,
    is_reversed: bool,
    /// How many pairs were requested.
    limit: usize,
    query: Query,
}

impl RangeLines {
    async fn write(self, mut session: LoopSession, mut out: Sender<Bytes, io::Error>) {
        if let Err(error) = self.write_lines(&mut session.conn, &mut out).await {
            out.abort(error);
        }
    }

    async fn write_lines(
        self,
        conn: &mut AsyncRespClient,
        out: &mut Sender<Bytes, io::Error>,
    ) -> io::Result<()> {
        let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        let mut last = Vec::new();
        let mut size = 0;
        let mut lines = Vec::new();
        for _ in 0..self.pairs {
            let key_size = next_size(conn).await?;
            last = conn.read_bulk(key_size).await?;
            let mut value = None;
            let mut held = None;
            if self.has_values {
                let value_size = next_size(conn).await?;
                if value_size > LINES_SIZE {
                    let permit = self.peer.memory.acquire(value_size).await;
                    held = Some(permit.ok_or(io::ErrorKind::TimedOut)?);
                }
                value = Some(conn.read_bulk(value_size).await?);
            }

            size += last.len() + value.as_ref().map_or(0, Vec::len) + PAIR_SIZE;
            lines.extend(line(
                &fields!("entry", key: ByteString(&last), value: value.as_deref().map(ByteString)),
            ));
            drop(value);
            if lines.len() > LINES_SIZE {
                let chunk = HeldValue { value: std::mem::take(&mut lines), _held: held };
                out.send_data(Bytes::from_owner(chunk)).await.map_err(gone)?;
            }
        }

        lines.extend(self.summary(last, size));
        // The channel can lose its last chunk if the sender is dropped before the chunk is
        // consumed.
        let (held, taken) = oneshot::channel::<()>();
        let chunk = HeldValue { value: lines, _held: held };
        out.send_data(Bytes::from_owner(chunk)).await.map_err(gone)?;
        let _ = timeout(IDLE_TIMEOUT, taken).await;
        Ok(())
    }

    /// Returns the last line of a page that has `size` bytes and ends with the key `last`.
    fn summary(&self, last: Vec<u8>, size: usize) -> Vec<u8> {
        let has_more = self.pairs > 0 && (self.pairs == self.limit || size >= PAGE_SIZE);
        let follows = find(&self.query, "wait").is_some();
        // No key comes before the empty key, and an empty `to` would mean that there is no bound.
        let is_at_start = self.is_reversed && self.pairs > 0 && last.is_empty();
        let next = ((has_more || follows) && !is_at_start).then(|| self.next_url(last));
        line(&fields!("summary", records: self.pairs, next: next, complete: true))
    }

    /// Returns the URL of the next page, which continues after the key `last`.
    fn next_url(&self, last: Vec<u8>) -> String {
        let moved = (self.pairs > 0).then_some(if self.is_reversed { "to" } else { "after" });
        let query_pairs = self.query.iter().map(|(name, value)| (&**name, &value[..]));
        let unchanged_pairs = query_pairs.filter(|(name, _)| Some(*name) != moved);
        let pairs = unchanged_pairs.chain(moved.map(|name| (name, &last[..])));
        let pairs = pairs
            .map(|(name, value)| format!("{name}={}", percent_encode(value, NON_ALPHANUMERIC)));
        let query = pairs.collect::<Vec<_>>().join("&");
        if query.len() <= QUERY_SIZE_MAX {
            return format!("/v1/keys?{query}");
        }
        format!("/v1/keys?cursor={}", self.state.cursors.lock().insert(query.into_bytes()))
    }
}

/// Reads the size of the next bulk string.
async fn next_size(conn: &mut AsyncRespClient) -> io::Result<usize> {
    match conn.read_header().await? {
        RespHeader::Bytes(size) => Ok(size),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
