//! A client without its connection: its input, its output, and its session.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::auth::{OWNER, User};
use super::memory_pool::{LargeValues, MemoryClaim};
use super::watches::{DatabaseKey, WatchedKey};
use crate::runtime::{Runtime, free_memory};
use crate::server::admin::log::Waits;
use crate::server::commands::{self, Command};
use crate::server::limits::{LARGE_SIZE, QUEUE_SIZE_MAX};
use crate::server::resp::parser::{Arguments, RequestLimits, RequestParser};
use crate::server::state::{ClientInfo, ServerState};
use crate::server::store::databases::HeldDatabases;

/// The maximum total size of the buffers kept for reuse.
const SPARE_SIZE_MAX: usize = 8 << 20;
/// The maximum size of one buffer that is kept for reuse.
const SPARE_BUFFER_SIZE_MAX: usize = 1 << 20;

/// The smallest size of an input buffer and of a client's read quota, in bytes.
pub(crate) const READ_SIZE: usize = 32 << 10;

/// A pool of unused buffers. Idle clients hold no buffers.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffers {
    buffers: Vec<Vec<u8>>,
    size: usize,
}

impl SpareBuffers {
    /// Takes the most recently used buffer, which is still in the CPU cache.
    fn take(&mut self) -> Vec<u8> {
        let buffer = self.buffers.pop().unwrap_or_default();
        self.size -= buffer.capacity();
        buffer
    }

    fn keep(&mut self, buffer: Vec<u8>) {
        let size = buffer.capacity();
        if size > 0 && size <= SPARE_BUFFER_SIZE_MAX && self.size + size <= SPARE_SIZE_MAX {
            self.size += size;
            self.buffers.push(buffer);
        }
    }
}

/// Spare buffers for requests, and for replies.
#[derive(Debug, Default)]
pub(crate) struct SpareMemory {
    inputs: SpareBuffers,
    outputs: SpareBuffers,
}

/// Requests that have not been answered yet.
#[derive(Debug, Default)]
pub(crate) struct InputBuffer {
    /// The bytes past `end` are zeros or stale data.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    parser: RequestParser,
    /// Memory reserved for a large request. It is held from when the request's size is known until
    /// its reply is final.
    pub(crate) claim: MemoryClaim,
    /// Whether `claim` belongs to a request that has already been answered. If so, the next large
    /// request must reserve memory again.
    is_claim_spent: bool,
}

impl InputBuffer {
    /// Returns the free space for the next read. The buffer grows with the bytes received, not with
    /// the size that a request announces.
    pub(crate) fn space(&mut self) -> &mut [u8] {
        if self.start == self.end {
            self.start = 0;
            self.end = 0;
        }
        if self.bytes.len() - self.end < READ_SIZE / 2 && self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            self.end -= self.start;
            self.start = 0;
        }
        if self.bytes.len() - self.end < READ_SIZE / 2 {
            let more = self.bytes.len().clamp(READ_SIZE, SPARE_BUFFER_SIZE_MAX);
            self.bytes.resize(self.bytes.len() + more, 0);
        }
        &mut self.bytes[self.end..]
    }

    /// Records that `size` bytes were read into the space returned by [`InputBuffer::space`].
    pub(crate) fn filled(&mut self, size: usize) {
        self.end += size;
    }

    /// The number of unanswered bytes.
    pub(crate) fn size(&self) -> usize {
        self.end - self.start
    }

    /// Whether the next request is complete.
    ///
    /// # Errors
    /// A protocol error. The input after it cannot be parsed.
    pub(crate) fn has_request(&mut self, limits: RequestLimits) -> Result<bool, String> {
        let whole = self.parser.parse(&self.bytes[self.start..self.end], limits)?;
        Ok(whole.is_some())
    }

    /// Whether the buffered input is the start of a large request for which no memory has been
    /// reserved yet.
    pub(crate) fn begins_large(&self) -> bool {
        let mut parser = RequestParser::default();
        self.size() >= READ_SIZE
            && self.parser.size() == 0
            && parser.parse(self.unread(), RequestLimits::AUTHENTICATED) == Ok(None)
            && parser.announced_size() > LARGE_SIZE
    }

    /// Whether the rest of an incomplete request may be read now. Reserves memory if the request is
    /// large.
    pub(crate) fn is_admitted(&mut self, large: &LargeValues) -> bool {
        let size = self.parser.announced_size();
        // Reserve memory only after `READ_SIZE` bytes have arrived. Announcing a large size costs a
        // client nothing, so that alone must not block other clients.
        let is_small = size <= LARGE_SIZE || self.size() < READ_SIZE;
        is_small || (!self.is_claim_spent && large.admit(&mut self.claim, size))
    }

    /// Makes room for the next reads of a large, incomplete request. Returns whether the rest of it
    /// fits into memory.
    pub(crate) fn reserve(&mut self) -> bool {
        let size = self.parser.announced_size();
        if size <= LARGE_SIZE || self.size() < READ_SIZE {
            return true;
        }
        free_memory::fits(size.saturating_sub(self.size()))
            && free_memory::reserve(&mut self.bytes, 2 * SPARE_BUFFER_SIZE_MAX)
    }

    /// The arguments of the current, complete request.
    pub(crate) fn request(&self) -> Arguments<'_> {
        self.parser.arguments(&self.bytes[self.start..self.end])
    }

    /// The raw bytes of the current request.
    pub(crate) fn request_bytes(&self) -> &[u8] {
        &self.bytes[self.start..self.start + self.parser.size()]
    }

    /// All buffered input that has not been answered.
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    /// Whether no input follows the current request.
    pub(crate) fn is_last(&self) -> bool {
        self.parser.size() == self.size()
    }

    /// Moves on to the next request.
    pub(crate) fn advance(&mut self) {
        self.start += self.parser.size();
        self.is_claim_spent = self.claim.held() > 0;
        if self.parser.size() > LARGE_SIZE.max(self.size()) {
            // Free the large buffer now, because the store is about to make another copy of the
            // value.
            self.bytes = self.unread().to_vec();
            self.start = 0;
            self.end = self.bytes.len();
        }
        self.parser.reset();
    }
}

/// Requests between `MULTI` and `EXEC`, as they were sent.
#[derive(Debug, Default)]
pub(crate) struct QueuedRequests {
    bytes: Vec<u8>,
    pub(crate) count: usize,
    /// Whether a request was rejected. If so, none of the queued requests will run.
    pub(crate) is_aborted: bool,
    /// Whether a request names a script in this server's cache.
    pub(crate) uses_script_cache: bool,
}

impl QueuedRequests {
    /// Queues a request. The whole transaction is aborted if the queue would exceed its size limit or
    /// the free memory. Returns false only for a lack of memory.
    pub(crate) fn add(&mut self, request: &[u8]) -> bool {
        let is_refused = self.is_aborted || self.bytes.len() + request.len() > QUEUE_SIZE_MAX;
        let fits = is_refused || free_memory::reserve(&mut self.bytes, request.len());
        if is_refused || !fits {
            *self = QueuedRequests { is_aborted: true, ..QueuedRequests::default() };
        } else {
            self.bytes.extend_from_slice(request);
            self.count += 1;
        }
        fits
    }

    /// Returns the requests that build this queue again on another server.
    pub(crate) fn requests(&self) -> Vec<u8> {
        [b"*1\r\n$5\r\nMULTI\r\n", &self.bytes[..]].concat()
    }

    /// Calls `run` for each queued request in order, and stops at the first error.
    pub(crate) fn each<E>(
        &self,
        run: impl FnMut(&'static Command, Arguments<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        each_request(&self.bytes, run)
    }
}

/// Calls `run` for each complete request in `rest` that is a valid command, in order. Stops at the
/// first error.
pub(crate) fn each_request<E>(
    mut rest: &[u8],
    mut run: impl FnMut(&'static Command, Arguments<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let mut parser = RequestParser::default();
    let mut last = None;
    while let Ok(Some(size)) = parser.parse(rest, RequestLimits::AUTHENTICATED) {
        let args = parser.arguments(rest);
        if let Ok(command) = commands::find(args, &mut last) {
            run(command, args)?;
        }
        rest = &rest[size..];
        parser.reset();
    }
    Ok(())
}

/// The client's `CLIENT REPLY` mode: which replies are sent.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum ReplyMode {
    #[default]
    All,
    None,
    /// Skip the next reply only.
    SkipNext,
}

impl ReplyMode {
    /// Returns the mode that applies after one more request.
    #[must_use]
    pub(crate) fn after_one(self) -> ReplyMode {
        if self == ReplyMode::SkipNext { ReplyMode::All } else { self }
    }
}

/// The memory overhead of a watched key beyond its name, in the session and in the server's watch
/// table together.
const WATCH_SIZE: usize = 256;

/// The session state of a client.
#[derive(Debug, Default)]
pub(crate) struct ClientSession {
    pub(crate) id: u64,
    pub(crate) database: usize,
    /// The named databases that must keep their numbers for this client.
    pub(crate) held_databases: HeldDatabases,
    pub is_resp3: bool,
    /// The user, once the client has authenticated.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) queue: Option<QueuedRequests>,
    watched: BTreeMap<DatabaseKey, WatchedKey>,
    /// The size of the watched keys, in bytes.
    watched_size: usize,
    pub(crate) reply_mode: ReplyMode,
    /// The marker with which a forwarded client is handed back. Only such a client has one.
    pub(crate) handback_marker: Option<String>,
    /// Whether to close the connection once the pending replies are sent.
    pub(crate) close_after_reply: bool,
    pub(crate) is_monitor: bool,
    /// Whether the client has sent `EVENTS` or `CHANGES`, and so observes the store until it
    /// disconnects.
    pub(crate) is_observer: bool,
    /// Memory reserved for large values in the client's pending replies.
    pub(crate) claim: MemoryClaim,
    /// Whether `CLIENT NO-EVICT` is on, so that the client is never disconnected for its memory
    /// use.
    pub(crate) no_evict: bool,
    /// Whether `SCRIPT KILL` stopped the script of the client's pending request. The script may
    /// have been in a dry run, which only loads data into memory. This flag then prevents the real
    /// run too.
    pub(crate) is_script_killed: bool,
    /// The time that a commit must reach before the client's pending read runs again.
    pub(crate) awaited_ms: Option<u64>,
    pub(crate) last_command: Option<&'static Command>,
    pub(crate) info: Arc<Mutex<ClientInfo>>,
}

impl ClientSession {
    /// Whether another member of the cluster has forwarded the client.
    pub(crate) fn is_forwarded(&self) -> bool {
        self.handback_marker.is_some()
    }

    /// Whether the client cannot move to another server, because it has local state.
    pub(crate) fn is_pinned(&self) -> bool {
        let is_unrepeatable = |queue: &QueuedRequests| {
            queue.is_aborted || queue.uses_script_cache || self.reply_mode != ReplyMode::All
        };
        self.queue.as_ref().is_some_and(is_unrepeatable)
            || !self.watched.is_empty()
            || self.is_monitor
            || self.is_observer
    }

    /// Copies the session's state into the client's `CLIENT LIST` entry.
    pub(crate) fn fill_info(&self, info: &mut ClientInfo) {
        info.database = self.database;
        info.protocol = if self.is_resp3 { 3 } else { 2 };
        info.queued = self.queue.as_ref().map(|queue| queue.count);
        info.watched = self.watched.len();
        info.user.clone_from(&self.user);
        info.command = self.last_command.map_or("", |last| last.name);
    }

    /// Starts to watch a key, unless the client already watches it.
    pub(crate) fn watch(
        &mut self,
        server: &ServerState,
        key: DatabaseKey,
        expires_ms: Option<u64>,
    ) {
        if !self.watched.contains_key(&key) {
            self.watched_size += key.key.len() + WATCH_SIZE;
            let watched = server.watches.watch(&key, expires_ms);
            self.watched.insert(key, watched);
        }
    }

    /// Whether a watched key has changed or expired.
    pub(crate) fn has_watched_key_changed(&self, server: &ServerState, now_ms: u64) -> bool {
        self.watched.iter().any(|(key, watched)| {
            server.watches.has_changed(key, watched)
                || watched.expires_ms.is_some_and(|at| at <= now_ms)
        })
    }

    /// Stops watching all keys.
    pub(crate) fn unwatch(&mut self, server: &ServerState) {
        self.watched_size = 0;
        for key in std::mem::take(&mut self.watched).keys() {
            server.watches.release(key);
        }
    }

    /// Releases the named databases that the client has not selected and watches no key in. No
    /// transaction that ran this client's requests may still be in progress.
    #[inline]
    pub(crate) fn release_databases(&mut self) {
        if self.held_databases.is_empty() {
            return;
        }

        let is_watched = |database: usize| {
            let first = DatabaseKey { database, key: Vec::new() };
            self.watched.range(first..).next().is_some_and(|(key, _)| key.database == database)
        };
        self.held_databases
            .retain(|database, _| *database == self.database || is_watched(*database));
    }

    /// Resets the session to its state after connecting.
    pub(crate) fn reset(&mut self, server: &ServerState) {
        self.unwatch(server);
        if self.is_monitor {
            server.monitors.fetch_sub(1, std::sync::atomic::Ordering::AcqRel);
        }

        let mut info = self.info.lock();
        info.name = String::new();
        info.is_monitor = false;
        let user = info.is_owner.then(|| Arc::clone(&OWNER));
        drop(info);

        *self = ClientSession {
            id: self.id,
            info: Arc::clone(&self.info),
            user,
            claim: std::mem::take(&mut self.claim),
            // The current transaction may have written to these databases.
            held_databases: std::mem::take(&mut self.held_databases),
            handback_marker: self.handback_marker.take(),
            ..ClientSession::default()
        };
    }
}

/// Everything about a client except its connection.
#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) session: ClientSession,
    pub(crate) input: InputBuffer,
    pub(crate) output: Vec<u8>,
    /// The ranges of `output` that hold unconfirmed replies. Such a reply is valid only if its
    /// transaction commits or, in a cluster, if this server was the leader when it read the data.
    pub(crate) unconfirmed: Vec<Range<usize>>,
    /// The Raft term in which the unconfirmed replies were produced.
    pub(crate) term: u64,
    /// In a cluster: the reference that makes a planned transfer wait for this client.
    pub(crate) running: Option<Arc<()>>,
    /// The size of the requests answered since the output buffer was last empty, in bytes.
    pub(crate) answered_size: usize,
    /// The number of dry runs of the pending request so far. A dry run loads the request's data
    /// from disk and discards its writes.
    pub(crate) cold_tries: u32,
    /// Whether the last command looked up a key, and had a small reply. If so, the keys of the next
    /// commands are prefetched.
    pub(crate) reads: bool,
    /// Whether the pending request was too large or too slow for a transaction on the event loop's
    /// thread.
    pub(crate) needs_background_commit: bool,
    /// When the client began to wait for a reply.
    pub(crate) since_us: Option<u64>,
    /// The commands answered since `since_us`, in order, as (name, number of consecutive calls).
    pub(crate) answered: Vec<(&'static str, u64)>,
    /// How the time since `since_us` was spent.
    pub(crate) waits: Waits,
    /// Whether the client has sent or received data since the last tick.
    pub(crate) is_active: bool,
}

impl Client {
    /// A client that has just connected.
    pub(crate) fn new(info: ClientInfo) -> Client {
        let session = ClientSession {
            id: info.id,
            info: Arc::new(Mutex::new(info)),
            ..ClientSession::default()
        };
        Client { session, ..Client::default() }
    }

    /// Whether the client appears to have closed its connection, with at most one request still
    /// pending.
    pub(crate) fn has_disconnected(&self) -> bool {
        self.session.info.lock().is_read_closed && self.input.is_last()
    }

    /// Records that the client's last request was answered.
    pub(crate) fn note_answered(&mut self) {
        let command = self.session.last_command.map_or("", |last| last.name);
        match self.answered.last_mut() {
            Some((last, count)) if *last == command => *count += 1,
            _ => self.answered.push((command, 1)),
        }
    }

    /// Records the latency of the replies that are now being sent.
    pub(crate) fn record_latency(&mut self, server: &ServerState) {
        let Some(since_us) = self.since_us.take() else { return };
        if self.answered.is_empty() {
            return;
        }

        let took_us = server.runtime.monotonic_us().saturating_sub(since_us);
        if u64::try_from(server.parameters.slower_than_us()).is_ok_and(|least| took_us >= least) {
            server.log.slow_commands(self, took_us);
        }
        self.waits = Waits::default();

        let mut metrics = server.metrics.lock();
        for (command, count) in self.answered.drain(..) {
            metrics.record_command(command, count, took_us);
        }
    }

    /// Takes spare buffers.
    pub(crate) fn borrow_memory(&mut self, spare: &mut SpareMemory) {
        if self.input.bytes.is_empty() {
            self.input.bytes = spare.inputs.take();
        }
        if self.output.capacity() == 0 {
            self.output = spare.outputs.take();
        }
    }

    /// Returns empty buffers to the pool.
    pub(crate) fn return_memory(&mut self, spare: &mut SpareMemory) {
        if self.input.size() == 0 {
            spare.inputs.keep(std::mem::take(&mut self.input.bytes));
            self.input.start = 0;
            self.input.end = 0;
        }
        if self.output.is_empty() {
            spare.outputs.keep(std::mem::take(&mut self.output));
        }
    }

    /// The size of the client's pending and queued requests, in bytes.
    pub(crate) fn waiting_size(&self) -> usize {
        self.input.size() + self.session.queue.as_ref().map_or(0, |queue| queue.bytes.len())
    }

    /// The memory used by the client's requests and replies, in bytes.
    pub(crate) fn memory_size(&self) -> usize {
        let queued = self.session.queue.as_ref().map_or(0, |queue| queue.bytes.capacity());
        let input = self.input.bytes.len() + self.input.parser.memory_size();
        input + self.output.capacity() + queued + self.session.watched_size
    }

    /// The part of [`Client::memory_size`] that is not covered by the client's reservations for
    /// large values.
    pub(crate) fn unclaimed_size(&self) -> usize {
        let input = self.input.claim.held().min(self.input.bytes.len());
        // Treat twice the reserved size as covered. A buffer that has grown can have a capacity of
        // twice its length, but the unused part is never touched.
        let output = (2 * self.session.claim.held()).min(self.output.capacity());
        self.memory_size() - input - output
    }

    /// Releases the memory reserved for answered requests, but keeps enough for the unsent replies.
    /// Also keeps the memory that the next request needs, unless the client is waiting for memory.
    pub(crate) fn return_claims(&mut self, waits_for_memory: bool) {
        if std::mem::take(&mut self.input.is_claim_spent) {
            self.input.claim = MemoryClaim::default();
        }
        let next = if waits_for_memory { 0 } else { self.session.claim.needed };
        self.session.claim.shrink_to(next.max(self.output.len()));
    }

    /// Tries to reserve the memory that the client is waiting for. Returns whether there was room.
    pub(crate) fn claim_memory(&mut self, large: &LargeValues) -> bool {
        match self.session.claim.needed {
            0 => self.input.is_admitted(large),
            _ => self.session.claim.try_again(),
        }
    }

    /// The commit succeeded: marks the pending replies as final.
    pub(crate) fn confirm(&mut self) {
        self.unconfirmed.clear();
    }

    /// The commit failed: replaces each unconfirmed reply with this error.
    pub(crate) fn fail_unconfirmed(&mut self, why: &str) {
        let Some(first) = self.unconfirmed.first() else { return };
        let offset = first.start;
        let after = self.output.split_off(offset);

        let mut at = 0;
        for unconfirmed in std::mem::take(&mut self.unconfirmed) {
            self.output.extend_from_slice(&after[at..unconfirmed.start - offset]);
            self.output.extend_from_slice(format!("-{why}\r\n").as_bytes());
            at = unconfirmed.end - offset;
        }
        self.output.extend_from_slice(&after[at..]);
    }

    /// Updates the client's `CLIENT LIST` entry.
    pub(crate) fn update_info(&mut self, now_ms: u64) {
        let mut info = self.session.info.lock();
        self.session.fill_info(&mut info);
        info.input_size = self.input.size();
        info.output_size = self.output.len();
        info.memory_size = self.memory_size();
        if std::mem::take(&mut self.is_active) {
            info.active_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RequestLimits =
        RequestLimits { arguments: 10, argument_size: 1 << 20, is_unauthenticated: false };

    #[test]
    fn a_request_that_arrives_in_chunks_is_parsed_whole() {
        let mut input = InputBuffer::default();
        let value = vec![b'x'; 100_000];
        let request = [b"*2\r\n$4\r\nECHO\r\n$100000\r\n", &value[..], b"\r\n"].concat();
        for _ in 0..3 {
            for piece in request.chunks(10_000) {
                input.space()[..piece.len()].copy_from_slice(piece);
                input.filled(piece.len());
            }
        }

        for _ in 0..3 {
            assert!(input.has_request(LIMITS).unwrap());
            assert_eq!(&input.request()[1], value);
            input.advance();
        }
        assert_eq!((input.has_request(LIMITS), input.size()), (Ok(false), 0));
    }

    #[test]
    fn only_unconfirmed_replies_are_replaced() {
        let mut client = Client::new(ClientInfo::default());
        client.output = b"+A\r\n+SET\r\n+B\r\n:1\r\n+C\r\n".to_vec();
        client.unconfirmed = vec![4..10, 14..18];
        client.fail_unconfirmed("ERR full");
        assert_eq!(client.output, b"+A\r\n-ERR full\r\n+B\r\n-ERR full\r\n+C\r\n");
        assert!(client.unconfirmed.is_empty());
    }
}
