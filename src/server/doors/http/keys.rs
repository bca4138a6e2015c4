//! `/v1/keys/KEY` and `/v1/batch`.

use http_body_util::BodyExt;
use hyper::body::{Body, Bytes, Incoming};
use hyper::header::{
    CONTENT_RANGE, ETAG, HeaderMap, HeaderName, HeaderValue, IF_MATCH, IF_NONE_MATCH, LOCATION,
};
use hyper::{Method, Request, StatusCode};
use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use tokio::sync::OwnedSemaphorePermit;
use tokio::time::timeout;
use xxhash_rust::xxh3::{Xxh3, xxh3_128};

use super::answers::{HttpPage, HttpRefusal, empty, object, text};
use super::{Answer, Asker, HttpClient, Query, accepted, duration_in, find, keyspace_in, query_of};
use crate::server::batch::QueuedBatch;
use crate::server::caller::{AnswerHead, write_request, write_word};
use crate::server::dataset::STRING_SIZE_MAX;
use crate::server::doors::{SHARES, SILENCE_MAX};
use crate::text::operation::{
    BatchEnd, Conditions, Operation, OperationResult, PendingBatch, parse_operation,
};
use crate::text::{ByteString, fields};

/// The maximum size of a body without `Content-Length`, and of a batch.
const BODY_SIZE_MAX: usize = 32 << 20;

/// The header with a value's expiry time, in milliseconds since 1970.
const EXPIRES_MS: HeaderName = HeaderName::from_static("beach-expires-ms");

fn tag_of(hash: u128) -> String {
    format!("\"{hash:032x}\"")
}

/// Returns whether `If-Match` and `If-None-Match` hold for the current value's entity tag.
/// `If-None-Match` uses weak comparison.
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

fn check_unconditional(headers: &HeaderMap) -> Result<(), HttpRefusal> {
    let what = "If-Match and If-None-Match are for single keys; a batch has {\"op\":\"expect\"}";
    if is_conditional(headers) { Err(HttpRefusal::wrong(what.to_owned())) } else { Ok(()) }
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

/// Parses the body of a batch. Only its last operation may be a `commit`, as in one batch of the change feed.
fn parse_batch(body: &[u8], keyspace: &str) -> Result<(PendingBatch, Conditions), HttpRefusal> {
    let (mut batch, mut conditions) = (PendingBatch::new(keyspace), Conditions::default());
    let mut is_committed = false;
    for (number, text) in (1..).zip(body.split(|byte| *byte == b'\n')) {
        if text.trim_ascii().is_empty() {
            continue;
        }
        let wrong = |why| HttpRefusal::wrong(format!("line {number}: {why}"));
        if is_committed {
            return Err(wrong("a request is one batch, so nothing may follow a commit".to_owned()));
        }
        let operation = parse_operation(text).map_err(wrong)?;
        is_committed = matches!(operation, Operation::Commit(_));
        conditions.note(number, &operation).map_err(wrong)?;
        batch.push(number, operation).map_err(wrong)?;
    }
    Ok((batch, conditions))
}

/// Runs a batch as one transaction.
async fn commit(asker: &mut Asker, batch: &PendingBatch) -> Result<BatchEnd, HttpRefusal> {
    let mut queued = match QueuedBatch::new(batch) {
        Ok(queued) => queued,
        Err(refused) => return Ok(refused),
    };
    for piece in queued.pieces(batch) {
        asker.send(&piece.requests).await?;
        // After an error the connection is dropped, which discards the queued commands.
        for _ in 0..piece.count {
            accepted(asker.answer().await?)?;
        }
    }
    Ok(queued.end(asker.ask(&["EXEC"]).await.map_err(HttpRefusal::unknown)?)?)
}

impl HttpClient<'_> {
    /// `/v1/keys/KEY`
    pub(super) async fn key(
        &self,
        request: &mut Request<Incoming>,
        key: &[u8],
    ) -> Result<HttpPage, HttpRefusal> {
        let query = match *request.method() {
            Method::PUT | Method::POST => query_of(request, &["in", "ttl"])?,
            Method::GET | Method::HEAD | Method::DELETE => query_of(request, &["in"])?,
            _ => return Err(HttpRefusal::Method("GET, HEAD, PUT, DELETE, POST")),
        };
        let mut at = self.introduce(request.headers(), Some(keyspace_in(&query))).await?;
        let page = match *request.method() {
            Method::GET | Method::HEAD => self.get(&mut at.asker, request.headers(), key).await?,
            Method::POST => self.append(&mut at.asker, request, (key, &query)).await?,
            _ => self.write(&mut at.asker, request, (key, &query)).await?,
        };
        self.keep(at).await;
        Ok(page)
    }

    /// `POST /v1/batch`: applies operations atomically.
    pub(super) async fn batch(
        &self,
        request: &mut Request<Incoming>,
    ) -> Result<HttpPage, HttpRefusal> {
        let query = query_of(request, &["in"])?;
        check_unconditional(request.headers())?;
        let keyspace = keyspace_in(&query);
        let mut at = self.introduce(request.headers(), Some(keyspace)).await?;
        let (body, _held) = self.collected(request).await?;
        let (batch, conditions) = parse_batch(&body, &String::from_utf8_lossy(keyspace))?;
        drop(body);
        let (count, end) = (batch.count(), commit(&mut at.asker, &batch).await?);
        self.keep(at).await;
        match end {
            BatchEnd::Written(results) => {
                let results: Vec<_> = results.iter().map(OperationResult::fields).collect();
                let results = Some(results).filter(|it| !it.is_empty());
                let end = fields!("summary", operations: count, results, complete: true);
                Ok(object(StatusCode::OK, &end))
            }
            BatchEnd::Unmet(line) => {
                let error =
                    format!("line {line}: the condition does not hold; nothing was written");
                let end = fields!("error", error, line, key: ByteString(conditions.key(line)));
                Ok(object(StatusCode::PRECONDITION_FAILED, &end))
            }
            BatchEnd::Refused(line, why) => Err(HttpRefusal::wrong(format!("line {line}: {why}"))),
        }
    }

    /// `POST`: stores the body under the next key of an append log.
    async fn append(
        &self,
        asker: &mut Asker,
        request: &mut Request<Incoming>,
        (prefix, query): (&[u8], &Query),
    ) -> Result<HttpPage, HttpRefusal> {
        check_unconditional(request.headers())?;
        let (answer, tag) = self.put(asker, request, (prefix, query), false, false).await?;
        let Answer::Bytes(Some(key)) = answer else { return Err(answer.into()) };
        let mut page = object(StatusCode::CREATED, &fields!("result", key: ByteString(&key)));
        let encoded = |bytes| percent_encode(bytes, NON_ALPHANUMERIC);
        let keyspace = find(query, "in").map(|name| format!("?in={}", encoded(name)));
        let place = format!("/v1/keys/{}{}", encoded(&key), keyspace.unwrap_or_default());
        page.headers_mut().extend(HeaderValue::from_str(&place).map(|place| (LOCATION, place)));
        Ok(tagged(page, &tag))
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
        // For `If-Match: *`, the command itself checks atomically that the key exists.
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
            Some(self.put(asker, request, (key, query), has_conditions, must_exist).await?.1)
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

    /// Stores the request body, streaming it if its length is known. Returns the reply and the
    /// body's entity tag. With `is_queued`, the command is only queued for a later `EXEC`.
    async fn put(
        &self,
        asker: &mut Asker,
        request: &mut Request<Incoming>,
        (key, query): (&[u8], &Query),
        is_queued: bool,
        must_exist: bool,
    ) -> Result<(Answer, String), HttpRefusal> {
        let ttl = duration_in(query, "ttl")?;
        if ttl.is_some_and(|ttl| ttl.as_millis() == 0) {
            return Err(HttpRefusal::wrong("ttl: a value cannot expire at once".to_owned()));
        }
        let ms = ttl.map(|ttl| ttl.as_millis().min(i64::MAX as u128 / 2).to_string());
        let command = if request.method() == Method::POST { "LOGADD" } else { "SET" };
        let begin = |size: u64| {
            let words = 3 + 2 * usize::from(ms.is_some()) + usize::from(must_exist);
            let mut begin = format!("*{words}\r\n").into_bytes();
            write_word(&mut begin, command.as_bytes());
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
            answer => Ok((answer, tag_of(hash.digest128()))),
        }
    }

    /// Reads a whole body, and returns it with the permit to hold it in memory. A size that is
    /// merely announced reserves little memory.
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
                // Take each permit from a larger size class. Holding part of a class while waiting
                // for more of it could deadlock.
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

/// A value being sent to a possibly slow client, with a guard that is dropped once the value has
/// been sent.
pub(super) struct HeldValue<T> {
    pub(super) value: Vec<u8>,
    pub(super) _held: T,
}

impl<T> AsRef<[u8]> for HeldValue<T> {
    fn as_ref(&self) -> &[u8] {
        &self.value
    }
}

/// Returns the next chunk of a body, or `None` at its end.
async fn next_piece(body: &mut Incoming) -> Result<Option<Bytes>, HttpRefusal> {
    let frame = timeout(SILENCE_MAX, body.frame()).await;
    let frame = frame.map_err(|_| HttpRefusal::wrong("the body did not arrive".to_owned()))?;
    let frame = frame.transpose().map_err(|error| HttpRefusal::wrong(error.to_string()))?;
    Ok(frame.map(|frame| frame.into_data().unwrap_or_default()))
}
