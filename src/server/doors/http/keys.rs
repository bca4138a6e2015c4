//! `/v1/keys` and `/v1/batch`.

use std::collections::BTreeSet;
use std::io;
use std::sync::Arc;

use http_body_util::BodyExt;
use http_body_util::channel::Sender;
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{
    CONTENT_RANGE, ETAG, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH,
};
use hyper::{Method, Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::sync::{OwnedSemaphorePermit, oneshot};
use tokio::time::timeout;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::answers::{HttpPage, HttpRefusal, empty, object, streamed, text};
use super::{Answer, Asker, HttpClient, Introduced, Query, accepted, find, keyspace_in, query_of};
use crate::format::ranges;
use crate::server::caller::{AnswerHead, commands_of, write_request, write_word};
use crate::server::dataset::{PAIR_SIZE, STRING_SIZE_MAX};
use crate::server::doors::{DoorState, SHARES, SILENCE_MAX};
use crate::text::json::line;
use crate::text::operation::parse_known_operation;
use crate::text::{ByteString, fields, parse_duration};

/// The largest body without a `Content-Length`, and the largest batch.
const BODY_SIZE_MAX: usize = 32 << 20;

/// The default number of pairs per page, and the size in bytes at which a page ends.
const PAGE_LIMIT: &[u8] = b"1000";
const PAGE_SIZE: usize = 4 << 20;

/// Bytes of a page's lines that are sent together.
const LINES_SIZE: usize = 64 << 10;

/// Bytes of a batch to send before reading the replies.
const PIECE_SIZE: usize = 32 << 10;

/// The deadline of a value, in milliseconds since 1970.
const EXPIRES_MS: HeaderName = HeaderName::from_static("beach-expires-ms");

fn tag_of(hash: u128) -> String {
    format!("\"{hash:032x}\"")
}

/// Whether `If-Match` holds for the current value, by its entity tag; and `If-None-Match`, for which a weak tag will do.
fn holds(headers: &HeaderMap, tag: Option<&str>) -> (bool, bool) {
    let is_in = |list: &HeaderValue, weak_counts: bool| {
        let list = list.to_str().unwrap_or_default();
        let is_same =
            |it: &str| it == "*" || Some(it) == tag || weak_counts && it.strip_prefix("W/") == tag;
        tag.is_some() && list.split(',').map(str::trim).any(is_same)
    };
    let is_match = headers.get_all(IF_MATCH).iter().all(|list| is_in(list, false));
    let is_other = !headers.get_all(IF_NONE_MATCH).iter().any(|list| is_in(list, true));
    (is_match, is_other)
}

fn is_conditional(headers: &HeaderMap) -> bool {
    headers.contains_key(IF_MATCH) || headers.contains_key(IF_NONE_MATCH)
}

fn unmet() -> HttpRefusal {
    let what = "the value does not meet the request's If-Match or If-None-Match";
    HttpRefusal::Wrong(StatusCode::PRECONDITION_FAILED, what.to_owned())
}

fn tagged(mut page: HttpPage, tag: &str) -> HttpPage {
    if let Ok(tag) = HeaderValue::from_str(tag) {
        page.headers_mut().insert(ETAG, tag);
    }
    page
}

/// Runs the queued transaction.
async fn execute(asker: &mut Asker) -> Result<(), HttpRefusal> {
    match accepted(asker.ask(&["EXEC"]).await.map_err(HttpRefusal::unknown)?)? {
        // Another client has just changed a key that the conditions depend on.
        Answer::List(None) => Err(unmet()),
        Answer::List(Some(answers)) => {
            answers.into_iter().try_for_each(|it| accepted(it).map(drop))
        }
        other => Err(other.into()),
    }
}

impl HttpClient<'_> {
    /// `/v1/keys/KEY`
    pub(super) async fn key(
        &self,
        request: &mut Request<Incoming>,
        key: &[u8],
    ) -> Result<HttpPage, HttpRefusal> {
        if !matches!(*request.method(), Method::GET | Method::HEAD | Method::PUT | Method::DELETE) {
            return Err(HttpRefusal::Method("GET, HEAD, PUT, DELETE"));
        }
        let is_put = request.method() == Method::PUT;
        let query = query_of(request, if is_put { &["in", "ttl"] } else { &["in"] })?;
        let mut at = self.introduce(request.headers(), Some(keyspace_in(&query))).await?;
        let page = match *request.method() {
            Method::GET | Method::HEAD => self.get(&mut at.asker, request.headers(), key).await?,
            _ => self.write(&mut at.asker, request, (key, &query)).await?,
        };
        self.keep(at).await;
        Ok(page)
    }

    /// `GET /v1/keys`: a page of pairs, and where the next one begins.
    pub(super) async fn range(&self, request: &Request<Incoming>) -> Result<HttpPage, HttpRefusal> {
        let query =
            query_of(request, &["from", "to", "prefix", "limit", "reverse", "keys_only", "in"])?;
        let is_set = |name| find(&query, name).is_some_and(|it| it != b"false" && it != b"0");
        let (is_reversed, has_values) = (is_set("reverse"), !is_set("keys_only"));
        let prefix = find(&query, "prefix").unwrap_or_default();
        let end = ranges::after_prefix(prefix).unwrap_or_default();
        let from = find(&query, "from").unwrap_or_default().max(prefix);
        let to = find(&query, "to").into_iter().chain([&end[..]]).filter(|it| !it.is_empty()).min();
        let limit = find(&query, "limit").unwrap_or(PAGE_LIMIT);
        let size = PAGE_SIZE.to_string();
        let mut words =
            vec![b"RANGE", from, to.unwrap_or_default(), b"LIMIT", limit, b"SIZE", size.as_bytes()];
        words.extend(is_reversed.then_some(&b"REV"[..]));
        words.extend((!has_values).then_some(&b"KEYSONLY"[..]));
        let mut at = self.introduce(request.headers(), Some(keyspace_in(&query))).await?;
        let mut asked = Vec::new();
        write_request(&mut asked, &words);
        at.asker.send(&asked).await?;
        let count = match at.asker.head().await? {
            AnswerHead::List(count) => count,
            AnswerHead::Whole(answer) => return Err(answer.into()),
            AnswerHead::Bytes(_) => return Err(HttpRefusal::from(Answer::List(None))),
        };
        let pairs = if has_values { count / 2 } else { count };
        let limit = str::from_utf8(limit).ok().and_then(|it| it.parse().ok()).unwrap_or(0);
        let (out, page) = streamed("application/x-ndjson");
        let state = Arc::clone(self.state);
        let lines = RangeLines { state, pairs, has_values, is_reversed, limit, query };
        tokio::spawn(lines.write(at, out));
        Ok(page)
    }

    /// `POST /v1/batch`: operations, all or none.
    pub(super) async fn batch(
        &self,
        request: &mut Request<Incoming>,
    ) -> Result<HttpPage, HttpRefusal> {
        let query = query_of(request, &["in"])?;
        if is_conditional(request.headers()) {
            let what = "a batch has no conditions; If-Match and If-None-Match are for single keys";
            return Err(HttpRefusal::wrong(what.to_owned()));
        }
        let keyspace = keyspace_in(&query).to_vec();
        let mut at = self.introduce(request.headers(), Some(&keyspace)).await?;
        let (body, _held) = self.collected(request).await?;
        let mut pieces = vec![BatchPiece::default()];
        let (mut count, mut current) = (0, keyspace.clone());
        let mut others = BTreeSet::new();
        for (number, text) in (1..).zip(body.split(|byte| *byte == b'\n')) {
            if text.trim_ascii().is_empty() {
                continue;
            }
            let wrong = |why| HttpRefusal::wrong(format!("line {number}: {why}"));
            let operation = parse_known_operation(text).map_err(wrong)?;
            let (named, words) = commands_of(operation).map_err(wrong)?;
            let wanted = named.map_or_else(|| keyspace.clone(), String::into_bytes);
            if pieces.last().is_some_and(|piece| piece.requests.len() > PIECE_SIZE) {
                pieces.push(BatchPiece::default());
            }
            let piece = pieces.last_mut().expect("there is one from the beginning");
            if wanted != current {
                piece.add(&[b"KEYSPACE", &wanted[..]]);
                others.insert(wanted.clone());
                current = wanted;
            }
            piece.add(&words);
            count += 1;
        }
        // Within the transaction, an invalid keyspace would be noticed too late.
        for name in others.iter().chain(Some(&keyspace).filter(|_| !others.is_empty())) {
            accepted(at.asker.ask(&[b"KEYSPACE", &name[..]]).await?)?;
        }
        accepted(at.asker.ask(&["MULTI"]).await?)?;
        for piece in pieces {
            at.asker.send(&piece.requests).await?;
            // Each reply says that the command is queued, or why not. Then the connection is dropped, with all that is queued.
            for _ in 0..piece.count {
                accepted(at.asker.answer().await?)?;
            }
        }
        execute(&mut at.asker).await?;
        at.keyspace = Some(current);
        self.keep(at).await;
        Ok(object(StatusCode::OK, &fields!("summary", operations: count, complete: true)))
    }

    async fn get(
        &self,
        asker: &mut Asker,
        headers: &HeaderMap,
        key: &[u8],
    ) -> Result<HttpPage, HttpRefusal> {
        let mut asked = Vec::new();
        write_request(&mut asked, &[b"GET", key]);
        write_request(&mut asked, &[b"PEXPIRETIME", key]);
        asker.send(&asked).await?;
        let value = match asker.head().await? {
            AnswerHead::Bytes(size) => {
                let held = self.state.hold(size).await.ok_or_else(HttpRefusal::crowded)?;
                Some(HeldValue { value: asker.bytes(size).await?, _held: held })
            }
            AnswerHead::Whole(answer) => accepted(answer).map(|_| None)?,
            AnswerHead::List(_) => return Err(Answer::List(None).into()),
        };
        let expires = asker.answer().await?;
        let Some(value) = value else {
            let what = "there is no such key".to_owned();
            return Err(HttpRefusal::Wrong(StatusCode::NOT_FOUND, what));
        };
        let tag = tag_of(xxh3_128(&value.value));
        let mut page = match holds(headers, Some(&tag)) {
            (false, _) => return Err(unmet()),
            (true, false) => empty(StatusCode::NOT_MODIFIED),
            _ => text(StatusCode::OK, "application/octet-stream", Bytes::from_owner(value)),
        };
        if let Answer::Number(expires_ms @ 0..) = expires {
            page.headers_mut().insert(EXPIRES_MS, expires_ms.into());
        }
        Ok(tagged(page, &tag))
    }

    /// `PUT` or `DELETE`, if its conditions hold.
    async fn write(
        &self,
        asker: &mut Asker,
        request: &mut Request<Incoming>,
        (key, query): (&[u8], &Query),
    ) -> Result<HttpPage, HttpRefusal> {
        let headers = request.headers();
        if headers.contains_key(CONTENT_RANGE) {
            let what = "a value is replaced as a whole, not from Content-Range on";
            return Err(HttpRefusal::wrong(what.to_owned()));
        }
        let mut is_new = false;
        // The command itself can tell that, whatever others write meanwhile.
        let must_exist =
            headers.get_all(IF_MATCH).iter().eq(["*"]) && !headers.contains_key(IF_NONE_MATCH);
        let has_conditions = is_conditional(headers) && !must_exist;
        if has_conditions {
            accepted(asker.ask(&[b"WATCH", key]).await?)?;
            let value = accepted(asker.ask(&[b"GET", key]).await?)?;
            let tag = match &value {
                Answer::Bytes(Some(value)) => Some(tag_of(xxh3_128(value))),
                _ => None,
            };
            is_new = tag.is_none();
            if holds(headers, tag.as_deref()) != (true, true) {
                accepted(asker.ask(&["UNWATCH"]).await?)?;
                return Err(unmet());
            }
            accepted(asker.ask(&["MULTI"]).await?)?;
        }
        let tag = if request.method() == Method::PUT {
            Some(self.put(asker, request, (key, query), has_conditions, must_exist).await?)
        } else {
            let deleted = accepted(asker.ask(&[b"DEL", key]).await.map_err(HttpRefusal::unknown)?)?;
            if must_exist && deleted == Answer::Number(0) {
                return Err(unmet());
            }
            None
        };
        if has_conditions {
            execute(asker).await?;
        }
        let is_new = is_new && tag.is_some();
        let page = empty(if is_new { StatusCode::CREATED } else { StatusCode::NO_CONTENT });
        Ok(match tag {
            Some(tag) => tagged(page, &tag),
            None => page,
        })
    }

    /// Stores a body, streaming it if its length is known, and returns its entity tag. `is_queued` if only `EXEC` will store it.
    async fn put(
        &self,
        asker: &mut Asker,
        request: &mut Request<Incoming>,
        (key, query): (&[u8], &Query),
        is_queued: bool,
        must_exist: bool,
    ) -> Result<String, HttpRefusal> {
        let ttl =
            find(query, "ttl").map(|it| parse_duration(&String::from_utf8_lossy(it))).transpose();
        let ttl = ttl.map_err(|why| HttpRefusal::wrong(format!("ttl: {why}")))?;
        if ttl.is_some_and(|ttl| ttl.as_millis() == 0) {
            return Err(HttpRefusal::wrong("ttl: a value cannot expire at once".to_owned()));
        }
        let ms = ttl.map(|ttl| ttl.as_millis().min(i64::MAX as u128 / 2).to_string());
        let begin = |size: u64| {
            let words = 3 + 2 * usize::from(ms.is_some()) + usize::from(must_exist);
            let mut begin = format!("*{words}\r\n").into_bytes();
            write_word(&mut begin, b"SET");
            write_word(&mut begin, key);
            begin.extend_from_slice(format!("${size}\r\n").as_bytes());
            begin
        };
        let mut hash = Xxh3::new();
        match request.body().size_hint().exact() {
            Some(size) if size > STRING_SIZE_MAX as u64 => return Err(too_large(STRING_SIZE_MAX)),
            Some(size) => {
                asker.send(&begin(size)).await?;
                while let Some(data) = next_piece(request.body_mut()).await? {
                    hash.update(&data);
                    asker.send(&data).await?;
                }
            }
            None => {
                let (body, _held) = self.collected(request).await?;
                hash.update(&body);
                asker.send(&begin(body.len() as u64)).await?;
                asker.send(&body).await?;
            }
        }
        let mut end = b"\r\n".to_vec();
        if let Some(ms) = ms {
            write_word(&mut end, b"PX");
            write_word(&mut end, ms.as_bytes());
        }
        if must_exist {
            write_word(&mut end, b"XX");
        }
        asker.send(&end).await?;
        let lost = if is_queued { HttpRefusal::from } else { HttpRefusal::unknown };
        match accepted(asker.answer().await.map_err(lost)?)? {
            Answer::Bytes(None) => Err(unmet()),
            _ => Ok(tag_of(hash.digest128())),
        }
    }

    /// A complete body, and the permit to hold it in memory. What is only announced takes little.
    async fn collected(
        &self,
        request: &mut Request<Incoming>,
    ) -> Result<(Vec<u8>, Option<OwnedSemaphorePermit>), HttpRefusal> {
        if request.body().size_hint().lower() > BODY_SIZE_MAX as u64 {
            return Err(too_large(BODY_SIZE_MAX));
        }
        let announced = request.body().size_hint().exact().map(|size| size as usize);
        let (mut all, mut held, mut room) = (Vec::new(), None, 0);
        while let Some(piece) = next_piece(request.body_mut()).await? {
            all.extend_from_slice(&piece);
            if all.len() > BODY_SIZE_MAX {
                return Err(too_large(BODY_SIZE_MAX));
            }
            if all.len() > room {
                // Each time from a larger share: who holds a part of one and waits for more of it may wait for ever.
                let [(small, _), (medium, _), _] = SHARES;
                room = match announced {
                    _ if all.len() <= small => announced.unwrap_or(small).min(small),
                    Some(size) => size,
                    None if all.len() <= medium => medium,
                    None => BODY_SIZE_MAX,
                };
                held = Some(self.state.hold(room).await.ok_or_else(HttpRefusal::crowded)?);
            }
        }
        Ok((all, held))
    }
}

fn too_large(size_max: usize) -> HttpRefusal {
    let what = format!("a body has at most {size_max} bytes here");
    HttpRefusal::Wrong(StatusCode::PAYLOAD_TOO_LARGE, what)
}

/// A value being sent to a client that may be slow, and what is dropped when it has left.
pub(super) struct HeldValue<T> {
    pub(super) value: Vec<u8>,
    pub(super) _held: T,
}

impl<T> AsRef<[u8]> for HeldValue<T> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

/// Commands of a batch that are sent before their replies are read.
#[derive(Debug, Default)]
struct BatchPiece {
    requests: Vec<u8>,
    count: usize,
}

impl BatchPiece {
    fn add<W: AsRef<[u8]>>(&mut self, words: &[W]) {
        write_request(&mut self.requests, words);
        self.count += 1;
    }
}

/// The next piece of a body; none at its end.
async fn next_piece(body: &mut Incoming) -> Result<Option<Bytes>, HttpRefusal> {
    let frame = timeout(SILENCE_MAX, body.frame()).await;
    let frame = frame.map_err(|_| HttpRefusal::wrong("the body did not arrive".to_owned()))?;
    let frame = frame.transpose().map_err(|error| HttpRefusal::wrong(error.to_string()))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}

/// A page of a range while it is sent.
struct RangeLines {
    state: Arc<DoorState>,
    pairs: usize,
    has_values: bool,
    is_reversed: bool,
    /// How many pairs were requested.
    limit: usize,
    query: Query,
}

impl RangeLines {
    async fn write(self, mut at: Introduced, mut out: Sender<Bytes, io::Error>) {
        if let Err(error) = self.write_lines(&mut at.asker, &mut out).await {
            out.abort(error);
        }
    }

    async fn write_lines(
        self,
        asker: &mut Asker,
        out: &mut Sender<Bytes, io::Error>,
    ) -> io::Result<()> {
        let gone = |_| io::Error::from(io::ErrorKind::BrokenPipe);
        let (mut last, mut size, mut lines) = (Vec::new(), 0, Vec::new());
        for _ in 0..self.pairs {
            let key_size = next_size(asker).await?;
            last = asker.bytes(key_size).await?;
            let (mut value, mut held) = (None, None);
            if self.has_values {
                let value_size = next_size(asker).await?;
                if value_size > LINES_SIZE {
                    held = Some(self.state.hold(value_size).await.ok_or(io::ErrorKind::TimedOut)?);
                }
                value = Some(asker.bytes(value_size).await?);
            }
            size += last.len() + value.as_ref().map_or(0, Vec::len) + PAIR_SIZE;
            lines.extend(line(
                &fields!("entry", key: ByteString(&last), value: value.as_deref().map(ByteString)),
            ));
            drop(value);
            if lines.len() > LINES_SIZE {
                let piece = HeldValue { value: std::mem::take(&mut lines), _held: held };
                out.send_data(Bytes::from_owner(piece)).await.map_err(gone)?;
            }
        }
        let has_more = self.pairs > 0 && (self.pairs == self.limit || size >= PAGE_SIZE);
        let next = has_more.then(|| self.next_address(last));
        let end = fields!("summary", records: self.pairs, next: next, complete: true);
        lines.extend(line(&end));
        // The channel can lose its last piece if the sender is dropped before that was taken.
        let (held, taken) = oneshot::channel::<()>();
        let piece = HeldValue { value: lines, _held: held };
        out.send_data(Bytes::from_owner(piece)).await.map_err(gone)?;
        let _ = timeout(SILENCE_MAX, taken).await;
        Ok(())
    }

    /// The same request for the pairs after a key.
    fn next_address(&self, mut last: Vec<u8>) -> String {
        let moved = if self.is_reversed { "to" } else { "from" };
        if !self.is_reversed {
            last.push(0);
        }
        let kept = self.query.iter().filter(|(name, _)| name != moved);
        let pairs = kept.map(|(name, value)| (&**name, &value[..])).chain([(moved, &last[..])]);
        let pairs = pairs
            .map(|(name, value)| format!("{name}={}", percent_encode(value, NON_ALPHANUMERIC)));
        format!("/v1/keys?{}", pairs.collect::<Vec<_>>().join("&"))
    }
}

/// The size of the string that comes next.
async fn next_size(asker: &mut Asker) -> io::Result<usize> {
    match asker.head().await? {
        AnswerHead::Bytes(size) => Ok(size),
        _ => Err(io::ErrorKind::InvalidData.into()),
    }
}
