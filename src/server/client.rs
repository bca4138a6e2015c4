//! A client without its connection: its input, its output, and its session.

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use parking_lot::Mutex;

use super::commands::{self, Command};
use super::dataset::LARGE_SIZE;
use super::large::{LargeValues, MemoryClaim};
use super::log::Waits;
use super::protocol::{Arguments, RequestLimits, RequestParser};
use super::state::{ClientFacts, ServerState};
use super::users::{OWNER, User};
use super::watches::{KeyPlace, WatchedKey};
use crate::runtime::Runtime;

/// Memory kept for reuse, in all and per buffer.
const SPARE_SIZE_MAX: usize = 8 << 20;
const SPARE_PIECE_MAX: usize = 1 << 20;

/// The least that is read at a time, in bytes.
pub(crate) const READ_SIZE: usize = 32 << 10;

/// Unused buffers. Idle clients hold none.
#[derive(Debug, Default)]
pub(crate) struct SpareBuffers {
    buffers: Vec<Vec<u8>>,
    size: usize,
}

impl SpareBuffers {
    /// The buffer used last, which is still in the CPU cache.
    fn take(&mut self) -> Vec<u8> {
        let buffer = self.buffers.pop().unwrap_or_default();
        self.size -= buffer.capacity();
        buffer
    }

    fn keep(&mut self, buffer: Vec<u8>) {
        let size = buffer.capacity();
        if size > 0 && size <= SPARE_PIECE_MAX && self.size + size <= SPARE_SIZE_MAX {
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
    /// Past `end` there are zeros or old data.
    bytes: Vec<u8>,
    start: usize,
    end: usize,
    parser: RequestParser,
    /// Memory for a large request, from when its size is known until its reply is certain.
    pub(crate) claim: MemoryClaim,
    /// That request has been answered; another needs a claim of its own.
    is_claim_spent: bool,
}

impl InputBuffer {
    /// Where to put what arrives next. It grows with what has arrived, not with what was announced.
    pub(crate) fn space(&mut self) -> &mut [u8] {
        if self.start == self.end {
            (self.start, self.end) = (0, 0);
        }
        if self.bytes.len() - self.end < READ_SIZE / 2 && self.start > 0 {
            self.bytes.copy_within(self.start..self.end, 0);
            (self.start, self.end) = (0, self.end - self.start);
        }
        if self.bytes.len() - self.end < READ_SIZE / 2 {
            let more = self.bytes.len().clamp(READ_SIZE, SPARE_PIECE_MAX);
            self.bytes.resize(self.bytes.len() + more, 0);
        }
        &mut self.bytes[self.end..]
    }

    /// This many bytes have arrived there.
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
    /// What is wrong with it; nothing after it can be read.
    pub(crate) fn has_request(&mut self, limits: RequestLimits) -> Result<bool, String> {
        let whole = self.parser.parse(&self.bytes[self.start..self.end], limits)?;
        Ok(whole.is_some())
    }

    /// Whether the first piece that has arrived begins a large request, which has yet to be admitted.
    pub(crate) fn begins_large(&self) -> bool {
        let mut parser = RequestParser::default();
        self.size() >= READ_SIZE
            && self.parser.size() == 0
            && parser.parse(self.unread(), RequestLimits::KNOWN) == Ok(None)
            && parser.announced_size() > LARGE_SIZE
    }

    /// Whether the rest of an incomplete request may arrive now.
    pub(crate) fn is_admitted(&mut self, large: &LargeValues) -> bool {
        let size = self.parser.announced_size();
        // Announcing a size costs a client nothing, so that alone keeps nobody waiting.
        let is_small = size <= LARGE_SIZE || self.size() < READ_SIZE;
        is_small || !self.is_claim_spent && large.admit(&mut self.claim, size)
    }

    /// The arguments of that request.
    pub(crate) fn request(&self) -> Arguments<'_> {
        self.parser.arguments(&self.bytes[self.start..self.end])
    }

    /// That request as it was sent.
    pub(crate) fn request_bytes(&self) -> &[u8] {
        &self.bytes[self.start..self.start + self.parser.size()]
    }

    /// Everything that is unanswered.
    pub(crate) fn unread(&self) -> &[u8] {
        &self.bytes[self.start..self.end]
    }

    /// Whether nothing has arrived after that request.
    pub(crate) fn is_last(&self) -> bool {
        self.parser.size() == self.size()
    }

    /// Moves on to the next request.
    pub(crate) fn next(&mut self) {
        self.start += self.parser.size();
        self.is_claim_spent = self.claim.held() > 0;
        if self.parser.size() > LARGE_SIZE.max(self.size()) {
            // Now, since the store is about to copy what it has taken from it.
            self.bytes = self.unread().to_vec();
            (self.start, self.end) = (0, self.bytes.len());
        }
        self.parser.reset();
    }
}

/// Requests between `MULTI` and `EXEC`, as they were sent.
#[derive(Debug, Default)]
pub(crate) struct QueuedRequests {
    bytes: Vec<u8>,
    pub(crate) count: usize,
    /// One was refused, so none will run.
    pub(crate) is_spoilt: bool,
}

/// The most that may be queued for `EXEC`, in bytes.
const QUEUE_SIZE_MAX: usize = 256 << 20;

impl QueuedRequests {
    /// Queues a request. If that exceeds the limit, none will run.
    pub(crate) fn add(&mut self, request: &[u8]) {
        if self.is_spoilt || self.bytes.len() + request.len() > QUEUE_SIZE_MAX {
            *self = QueuedRequests { is_spoilt: true, ..QueuedRequests::default() };
        } else {
            self.bytes.extend_from_slice(request);
            self.count += 1;
        }
    }

    /// Runs a function for each, in order, until it fails.
    pub(crate) fn each<E>(
        &self,
        run: impl FnMut(&'static Command, Arguments<'_>) -> Result<(), E>,
    ) -> Result<(), E> {
        each_request(&self.bytes, run)
    }
}

/// Runs a function for each whole request in these bytes that has a command, in order, until it fails.
pub(crate) fn each_request<E>(
    mut rest: &[u8],
    mut run: impl FnMut(&'static Command, Arguments<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let (mut parser, mut last) = (RequestParser::default(), None);
    while let Ok(Some(size)) = parser.parse(rest, RequestLimits::KNOWN) {
        let args = parser.arguments(rest);
        if let Ok(command) = commands::find(args, &mut last) {
            run(command, args)?;
        }
        rest = &rest[size..];
        parser.reset();
    }
    Ok(())
}

/// Which replies a client wants.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Answers {
    #[default]
    All,
    None,
    /// All but the next.
    SkipNext,
}

impl Answers {
    /// What it wants after one more reply.
    #[must_use]
    pub(crate) fn after_one(self) -> Answers {
        if self == Answers::SkipNext { Answers::All } else { self }
    }
}

/// The memory for a watched key beyond its name, here and in the server's table.
const WATCH_SIZE: usize = 256;

/// What the server remembers about a client.
#[derive(Debug, Default)]
pub(crate) struct ClientSession {
    pub(crate) id: u64,
    pub(crate) database: usize,
    pub is_resp3: bool,
    /// The user, once the client has authenticated.
    pub(crate) user: Option<Arc<User>>,
    pub(crate) queue: Option<QueuedRequests>,
    watched: BTreeMap<KeyPlace, WatchedKey>,
    /// The size of the watched keys, in bytes.
    watched_size: usize,
    pub(crate) answers: Answers,
    /// Another server of the cluster has passed it on.
    pub(crate) is_referred: bool,
    /// It gets its pending replies, and is then disconnected.
    pub(crate) is_leaving: bool,
    pub(crate) is_monitor: bool,
    /// It counts as an observer of the store while it is connected.
    pub(crate) is_watching: bool,
    /// Memory claimed for large values in its pending replies.
    pub(crate) claim: MemoryClaim,
    /// It is not disconnected for the memory that it takes.
    pub(crate) stays: bool,
    /// `SCRIPT KILL` has hit its next request, which may have been only a rehearsal.
    pub(crate) is_script_killed: bool,
    pub(crate) last: Option<&'static Command>,
    pub(crate) facts: Arc<Mutex<ClientFacts>>,
}

impl ClientSession {
    /// Whether it cannot move to another server: it has state here, or was passed on to this server.
    pub(crate) fn is_bound(&self) -> bool {
        let has_begun = self.queue.is_some() || !self.watched.is_empty();
        has_begun || self.is_monitor || self.is_watching || self.is_referred
    }

    /// Updates what the client reports about itself.
    pub(crate) fn tell(&self, facts: &mut ClientFacts) {
        facts.database = self.database;
        facts.protocol = if self.is_resp3 { 3 } else { 2 };
        facts.queued = self.queue.as_ref().map(|queue| queue.count);
        facts.watched = self.watched.len();
        facts.user.clone_from(&self.user);
        facts.command = self.last.map_or("", |last| last.name);
    }

    /// Starts to watch a key, if it does not already.
    pub(crate) fn watch(&mut self, server: &ServerState, key: KeyPlace, expires_ms: Option<u64>) {
        if !self.watched.contains_key(&key) {
            self.watched_size += key.1.len() + WATCH_SIZE;
            let watched = server.watches.watch(&key, expires_ms);
            self.watched.insert(key, watched);
        }
    }

    /// Whether a key that it watches has changed or expired.
    pub(crate) fn sees_change(&self, server: &ServerState) -> bool {
        self.watched.iter().any(|(key, watched)| {
            server.watches.has_changed(key, watched)
                || watched.expires_ms.is_some_and(|at| at <= server.now_ms())
        })
    }

    /// Stops watching all keys.
    pub(crate) fn unwatch(&mut self, server: &ServerState) {
        self.watched_size = 0;
        std::mem::take(&mut self.watched).keys().for_each(|key| server.watches.release(key));
    }

    /// Begins anew, as after connecting.
    pub(crate) fn reset(&mut self, server: &ServerState) {
        self.unwatch(server);
        if self.is_monitor {
            server.monitors.fetch_sub(1, std::sync::atomic::Ordering::AcqRel);
        }
        let mut facts = self.facts.lock();
        (facts.name, facts.is_monitor) = (String::new(), false);
        let user = facts.is_own.then(|| Arc::clone(&OWNER));
        drop(facts);
        let (facts, claim) = (Arc::clone(&self.facts), std::mem::take(&mut self.claim));
        *self = ClientSession { id: self.id, facts, user, claim, ..ClientSession::default() };
    }
}

/// Everything about a client except its connection.
#[derive(Debug, Default)]
pub(crate) struct Client {
    pub(crate) session: ClientSession,
    pub(crate) input: InputBuffer,
    pub(crate) output: Vec<u8>,
    /// Replies in `output` that hold only if the transaction they were read in commits or, in a
    /// cluster, if this server was the leader when it read the data.
    pub(crate) unsure: Vec<Range<usize>>,
    /// The term they were read in.
    pub(crate) term: u64,
    /// Bytes of the requests that were answered since it last read everything.
    pub(crate) answered_size: usize,
    /// How many times in a row its next request had to wait for the disk.
    pub(crate) cold_tries: u32,
    /// Whether its last command looked up a key, as the next ones probably will.
    pub(crate) reads: bool,
    /// Its next request was too large or too slow for a transaction that holds others up.
    pub(crate) writes_much: bool,
    /// Since when it waits for a reply, and the commands answered since, in runs of the same command.
    pub(crate) since_us: Option<u64>,
    pub(crate) answered: Vec<(&'static str, u64)>,
    /// What took long in that time.
    pub(crate) waits: Waits,
    /// Whether it has sent or read something since the last check.
    pub(crate) is_active: bool,
}

impl Client {
    /// A client that has just connected.
    pub(crate) fn new(facts: ClientFacts) -> Client {
        let (id, facts) = (facts.id, Arc::new(Mutex::new(facts)));
        let session = ClientSession { id, facts, ..ClientSession::default() };
        Client { session, ..Client::default() }
    }

    /// Whether it has closed its connection, as far as one can tell, and waits for no other reply than the next.
    pub(crate) fn has_left(&self) -> bool {
        self.session.facts.lock().sends_no_more && self.input.is_last()
    }

    /// Records that its last request was answered.
    pub(crate) fn note_answered(&mut self) {
        let command = self.session.last.map_or("", |last| last.name);
        match self.answered.last_mut() {
            Some((last, count)) if *last == command => *count += 1,
            _ => self.answered.push((command, 1)),
        }
    }

    /// Its replies are being sent: records how long they took.
    pub(crate) fn tell_times(&mut self, server: &ServerState) {
        let Some(since_us) = self.since_us.take().filter(|_| !self.answered.is_empty()) else {
            return;
        };
        let took_us = server.runtime.monotonic_us().saturating_sub(since_us);
        if u64::try_from(server.parameters.slower_than_us()).is_ok_and(|least| took_us >= least) {
            server.log.slow_commands(self, took_us);
        }
        self.waits = Waits::default();
        let mut tallies = server.tallies.lock();
        for (command, count) in self.answered.drain(..) {
            tallies.answered(command, count, took_us);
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

    /// Gives empty buffers back.
    pub(crate) fn return_memory(&mut self, spare: &mut SpareMemory) {
        if self.input.size() == 0 {
            spare.inputs.keep(std::mem::take(&mut self.input.bytes));
            (self.input.start, self.input.end) = (0, 0);
        }
        if self.output.is_empty() {
            spare.outputs.keep(std::mem::take(&mut self.output));
        }
    }

    /// The size of the requests it waits for, in bytes.
    pub(crate) fn waiting_size(&self) -> usize {
        self.input.size() + self.session.queue.as_ref().map_or(0, |queue| queue.bytes.len())
    }

    /// The memory for its requests and replies, in bytes.
    pub(crate) fn memory_size(&self) -> usize {
        let queued = self.session.queue.as_ref().map_or(0, |queue| queue.bytes.capacity());
        let input = self.input.bytes.len() + self.input.parser.memory_size();
        input + self.output.capacity() + queued + self.session.watched_size
    }

    /// What of it is not covered by its claims.
    pub(crate) fn unclaimed_size(&self) -> usize {
        let input = self.input.claim.held().min(self.input.bytes.len());
        // A buffer that has grown reserves up to twice what it holds, and never touches the rest.
        let output = (2 * self.session.claim.held()).min(self.output.capacity());
        self.memory_size() - input - output
    }

    /// Gives back what it has claimed for requests that are answered, except for the replies that it has yet to read. While it
    /// waits for memory it keeps no more either.
    pub(crate) fn return_claims(&mut self, is_crowded: bool) {
        if std::mem::take(&mut self.input.is_claim_spent) {
            self.input.claim = MemoryClaim::default();
        }
        let next = if is_crowded { 0 } else { self.session.claim.wanted };
        self.session.claim.shrink_to(next.max(self.output.len()));
    }

    /// Claims the memory that it waits for, and returns whether there was room.
    pub(crate) fn claim_memory(&mut self, large: &LargeValues) -> bool {
        match self.session.claim.wanted {
            0 => self.input.is_admitted(large),
            _ => self.session.claim.try_again(),
        }
    }

    /// The transaction has committed.
    pub(crate) fn confirm(&mut self) {
        self.unsure.clear();
    }

    /// It has not: replaces each of its replies by this error.
    pub(crate) fn take_back(&mut self, why: &str) {
        let Some(first) = self.unsure.first() else { return };
        let after = self.output.split_off(first.start);
        let (mut at, offset) = (0, first.start);
        for unsure in std::mem::take(&mut self.unsure) {
            self.output.extend_from_slice(&after[at..unsure.start - offset]);
            self.output.extend_from_slice(format!("-{why}\r\n").as_bytes());
            at = unsure.end - offset;
        }
        self.output.extend_from_slice(&after[at..]);
    }

    /// Updates what others can ask about it.
    pub(crate) fn tell_facts(&mut self, now_ms: u64) {
        let mut facts = self.session.facts.lock();
        self.session.tell(&mut facts);
        facts.input_size = self.input.size();
        facts.output_size = self.output.len();
        facts.memory_size = self.memory_size();
        if std::mem::take(&mut self.is_active) {
            facts.active_ms = now_ms;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RequestLimits =
        RequestLimits { arguments: 10, argument_size: 1 << 20, is_unknown: false };

    #[test]
    fn what_arrives_in_pieces_is_read_as_a_whole() {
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
            input.next();
        }
        assert_eq!((input.has_request(LIMITS), input.size()), (Ok(false), 0));
    }

    #[test]
    fn only_unsure_answers_are_taken_back() {
        let mut client = Client::new(ClientFacts::default());
        client.output = b"+A\r\n+SET\r\n+B\r\n:1\r\n+C\r\n".to_vec();
        client.unsure = vec![4..10, 14..18];
        client.take_back("ERR full");
        assert_eq!(client.output, b"+A\r\n-ERR full\r\n+B\r\n-ERR full\r\n+C\r\n");
        assert!(client.unsure.is_empty());
    }
}
