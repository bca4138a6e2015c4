//! Runs point operations and batches through the socket of the server that has the store open. The
//! results are the same as with direct access, except that value tags are not reported and
//! `--no-sync` has no effect.

use std::io;
use std::time::Duration;

use super::key_writer::RenameOutcome;
use crate::cli::store;
use crate::cli::{Args, CliResult, CommandError, Output};
use crate::operation::{BatchEnd, PendingBatch};
use crate::server::{QueuedBatch, RespClient, RespValue};
use crate::{Attributes, Keyspace};

/// The Lua script that deletes the keys that match a pattern, and returns their number.
const DELETE_MATCHING: &[u8] = b"local keys = redis.call('KEYS', ARGV[1]) \
    for _, key in ipairs(keys) do redis.call('DEL', key) end \
    return #keys";

/// The request whose reply contains the store's last sequence number.
const INFO_STATS: [&[u8]; 2] = [b"INFO", b"stats"];

/// The longest TTL that is sent, in milliseconds. The server adds it to the time in an `i64`.
const TTL_MAX_MS: u128 = i64::MAX as u128 / 2;

/// A connection to the server that has the store open.
pub(crate) struct RemoteStore(RespClient);

impl RemoteStore {
    /// Connects to the server of the store on the command line; `None` if no server has it open.
    pub(crate) fn of(args: &Args) -> CliResult<Option<RemoteStore>> {
        let Some(caller) = RespClient::connect_local(args.store.dir()?) else { return Ok(None) };
        let mut server = RemoteStore(caller);
        // Select the keyspace even if it is the default: after `SWAPDB`, database 0 may be a
        // different keyspace.
        let name = args.store.keyspace.as_deref().unwrap_or("default");
        server.call(&[b"KEYSPACE", name.as_bytes()])?;
        Ok(Some(server))
    }

    /// Runs `COMPACT` with these arguments on the local server, even if it is not its cluster's
    /// leader. Returns `None` if no server has the store open.
    pub(crate) fn compact(args: &Args, words: &[&[u8]]) -> CliResult<Option<Vec<u64>>> {
        let Some(caller) = RespClient::connect_local(args.store.dir()?) else { return Ok(None) };
        let answers = match RemoteStore(caller).call(&[&[&b"COMPACT"[..]], words].concat())? {
            RespValue::List(Some(answers)) => answers,
            one => vec![one],
        };
        let number =
            |it| if let RespValue::Number(it) = it { u64::try_from(it).ok() } else { None };
        Ok(Some(answers.into_iter().filter_map(number).collect()))
    }

    /// Prints a hint if the keyspace of `--in` does not exist, like
    /// [`store::hint_if_unknown_keyspace`].
    pub(crate) fn hint_if_unknown_keyspace(&mut self, args: &Args, out: &mut Output) {
        if args.store.keyspace.is_some()
            && let Some(names) = self.keyspace_names()
        {
            store::hint_if_keyspace_not_in(args, "the store", names, out);
        }
    }

    /// Whether the keyspace of `--in` exists. It is assumed to exist if that cannot be determined.
    pub(crate) fn has_keyspace(&mut self, args: &Args) -> bool {
        let name = args.store.keyspace.as_ref().filter(|name| name.parse::<Keyspace>().is_err());
        name.is_none_or(|name| self.keyspace_names().is_none_or(|names| names.contains(name)))
    }

    /// The names of the keyspaces, or `None` if the server is too old to list them.
    fn keyspace_names(&mut self) -> Option<Vec<String>> {
        let Ok(RespValue::List(Some(names))) = self.0.call(&["KEYSPACES"]) else { return None };
        let text = |name| match name {
            RespValue::Bytes(name) => String::from_utf8(name?).ok(),
            _ => None,
        };
        Some(names.into_iter().filter_map(text).collect())
    }

    /// Returns the server's trace of a get, as JSON. Returns `None` if the get fails there.
    pub(crate) fn explain(&mut self, key: &[u8]) -> CliResult<Option<Vec<u8>>> {
        match self.0.call(&[b"EXPLAIN", key]).map_err(connection_error())? {
            RespValue::Bytes(steps) => Ok(steps),
            _ => Ok(None),
        }
    }

    /// Deletes a key if it has the `old` value; returns whether it did.
    pub(crate) fn delete_if(&mut self, key: &[u8], old: &[u8]) -> CliResult<bool> {
        Ok(self.call(&[b"DELIFEQ", key, old])? == RespValue::Number(1))
    }

    /// Stores a value, optionally only if the key is absent or has the value `old`. Returns whether
    /// the value was stored.
    pub(crate) fn put(
        &mut self,
        (key, value): (&[u8], &[u8]),
        ttl: Option<Duration>,
        if_absent: bool,
        old: Option<&[u8]>,
    ) -> CliResult<bool> {
        let ms = ttl.map(|ttl| ttl.as_millis().clamp(1, TTL_MAX_MS).to_string());
        let mut words: Vec<&[u8]> = vec![b"SET", key, value];
        words.extend(ms.iter().flat_map(|ms| [b"PX", ms.as_bytes()]));
        words.extend(if_absent.then_some(&b"NX"[..]));
        words.extend(old.into_iter().flat_map(|old| [b"IFEQ", old]));
        Ok(self.call(&words)? != RespValue::Bytes(None))
    }

    /// Adds to a number and returns the sum.
    pub(crate) fn increment(&mut self, key: &[u8], by: i64) -> CliResult<i64> {
        // Use the engine's wording, so that the error is the same with and without a server.
        let invalid = |what| {
            CommandError::Usage(format!("invalid argument: {what} \"{}\"", key.escape_ascii()))
        };
        match self
            .0
            .call(&[b"INCRBY", key, by.to_string().as_bytes()])
            .map_err(connection_error())?
        {
            RespValue::Number(sum) => Ok(sum),
            RespValue::Refusal(why) if why.contains("not an integer") => {
                Err(invalid("cannot increment the non-integer value of"))
            }
            RespValue::Refusal(why) if why.contains("overflow") => {
                Err(invalid("the sum would overflow the 64-bit value of"))
            }
            RespValue::Refusal(why) => Err(reply_error(&why)),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// The value of a key and its expiry time.
    pub(crate) fn get(&mut self, key: &[u8]) -> CliResult<Option<(Vec<u8>, Attributes)>> {
        let answers = self.transact(&[&[b"GET", key], &[b"PEXPIRETIME", key]])?;
        let [RespValue::Bytes(value), RespValue::Number(expires_ms)] = &answers[..] else {
            return Err(answers
                .first()
                .map_or_else(|| unexpected_reply(&RespValue::List(None)), unexpected_reply));
        };
        let expires_ms = u64::try_from(*expires_ms).ok();
        Ok(value.clone().map(|value| (value, Attributes { expires_ms, tag: 0 })))
    }

    /// Sets or removes the TTL of a key, and returns whether the key existed.
    pub(crate) fn expire(&mut self, key: &[u8], ttl: Option<Duration>) -> CliResult<bool> {
        let existed = RespValue::Number(1);
        let Some(ttl) = ttl else {
            // `PERSIST` gives the same reply for an absent key and for a key without a TTL.
            let answers = self.transact(&[&[b"EXISTS", key], &[b"PERSIST", key]])?;
            return Ok(answers.first() == Some(&existed));
        };
        let ms = ttl.as_millis().min(TTL_MAX_MS).to_string();
        Ok(self.call(&[&b"PEXPIRE"[..], key, ms.as_bytes()])? == existed)
    }

    /// Moves a value and its attributes to another key.
    pub(crate) fn rename(
        &mut self,
        old: &[u8],
        new: &[u8],
        if_absent: bool,
    ) -> CliResult<RenameOutcome> {
        let command = if if_absent { "RENAMENX" } else { "RENAME" };
        match self.0.call(&[command.as_bytes(), old, new]).map_err(connection_error())? {
            RespValue::Word(_) | RespValue::Number(1) => Ok(RenameOutcome::Renamed),
            RespValue::Number(0) => Ok(RenameOutcome::NewExists),
            RespValue::Refusal(why) if why == "ERR no such key" => Ok(RenameOutcome::OldIsAbsent),
            RespValue::Refusal(why) => Err(reply_error(&why)),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// Atomically deletes the keys that match a glob pattern, and returns their number.
    pub(crate) fn delete_matching(&mut self, pattern: &[u8]) -> CliResult<u64> {
        // Without `ATOMIC`, a script that fails would keep its earlier deletes.
        let script: [&[u8]; 4] = [b"EVAL", DELETE_MATCHING, b"0", pattern];
        match self.transact(&[&[&b"ATOMIC"[..]], &script])?.pop() {
            Some(RespValue::Number(count)) => Ok(count.unsigned_abs()),
            other => Err(unexpected_reply(&other.unwrap_or(RespValue::List(None)))),
        }
    }

    /// Deletes keys, and a range of keys, atomically. With a range, returns the last sequence
    /// number that was committed before the delete.
    pub(crate) fn delete(
        &mut self,
        keys: &[Vec<u8>],
        range: Option<(&[u8], &[u8])>,
    ) -> CliResult<Option<u64>> {
        // The sequence number is read in the same transaction, so that it includes every write
        // that was acknowledged before the delete.
        let info = range.map(|_| INFO_STATS);
        let keys: Vec<[&[u8]; 2]> = keys.iter().map(|key| [&b"DEL"[..], key]).collect();
        let range = range.map(|(from, to)| [&b"DELRANGE"[..], from, to]);
        let requests = keys.iter().map(|it| &it[..]).chain(range.iter().map(|it| &it[..]));
        let requests: Vec<_> = info.iter().map(|it| &it[..]).chain(requests).collect();
        let answers = self.transact(&requests)?;
        info.and(answers.first()).map(last_seqno_in).transpose()
    }

    /// Commits a batch of operations as one transaction.
    pub(crate) fn commit(&mut self, batch: &PendingBatch) -> CliResult<BatchEnd> {
        let mut queued = match QueuedBatch::new(batch) {
            Ok(queued) => queued,
            Err(refused) => return Ok(refused),
        };
        let mut chunks = queued.chunks(batch).peekable();
        while let Some(chunk) = chunks.next() {
            self.0.add_encoded(&chunk.requests);
            if chunks.peek().is_none() {
                // Sending `EXEC` with the last chunk saves a round trip. If the server rejects any
                // command, it executes none of them.
                self.0.add(&["EXEC"]);
            }
            self.0.send().map_err(connection_error())?;
            for _ in 0..chunk.count {
                check_reply(self.0.answer().map_err(connection_error())?)?;
            }
        }
        drop(chunks);
        let end = queued.end(self.0.answer().map_err(connection_error())?);
        end.or_else(|answer| Err(unexpected_reply(&check_reply(answer)?)))
    }

    /// Runs several requests as one transaction, in one round trip, and returns their replies.
    /// Fails if any reply is an error.
    fn transact(&mut self, requests: &[&[&[u8]]]) -> CliResult<Vec<RespValue>> {
        self.0.add(&[b"MULTI"]);
        requests.iter().for_each(|request| self.0.add(request));
        self.0.add(&[b"EXEC"]);
        self.0.send().map_err(connection_error())?;
        for _ in 0..=requests.len() {
            check_reply(self.0.answer().map_err(connection_error())?)?;
        }
        match check_reply(self.0.answer().map_err(connection_error())?)? {
            RespValue::List(Some(answers)) => answers.into_iter().map(check_reply).collect(),
            other => Err(unexpected_reply(&other)),
        }
    }

    /// The sequence number of the last operation in the store.
    pub(crate) fn last_seqno(&mut self) -> CliResult<u64> {
        last_seqno_in(&self.call(&INFO_STATS)?)
    }

    /// The server's time, in milliseconds since 1970.
    pub(crate) fn now_ms(&mut self) -> CliResult<u64> {
        let answer = self.call(&[b"TIME"])?;
        let RespValue::List(Some(parts)) = &answer else { return Err(unexpected_reply(&answer)) };
        let number = |part: Option<&RespValue>| match part {
            Some(RespValue::Bytes(Some(digits))) => {
                str::from_utf8(digits).ok()?.parse::<u64>().ok()
            }
            _ => None,
        };
        let (seconds, us) = (number(parts.first()), number(parts.get(1)));
        seconds.zip(us).map(|(s, us)| s * 1000 + us / 1000).ok_or_else(|| unexpected_reply(&answer))
    }

    fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> CliResult<RespValue> {
        check_reply(self.0.call(words).map_err(connection_error())?)
    }
}

/// Extracts the last sequence number from the reply to [`INFO_STATS`].
fn last_seqno_in(answer: &RespValue) -> CliResult<u64> {
    let RespValue::Bytes(Some(text)) = answer else { return Err(unexpected_reply(answer)) };
    let text = String::from_utf8_lossy(text);
    let field = text.lines().find_map(|line| line.strip_prefix("last_seqno:"));
    field.and_then(|digits| digits.parse().ok()).ok_or_else(|| unexpected_reply(answer))
}

fn check_reply(answer: RespValue) -> CliResult<RespValue> {
    match answer {
        RespValue::Refusal(why) => Err(reply_error(&why)),
        answer => Ok(answer),
    }
}

fn connection_error() -> impl Fn(io::Error) -> CommandError {
    CommandError::trying("talk to the server that has the store open")
}

/// Maps an error reply to an error of the command line.
fn reply_error(why: &str) -> CommandError {
    match why.strip_prefix("ERR ") {
        Some(why) => CommandError::Usage(format!("invalid argument: {why}")),
        None => CommandError::Stream(
            "the server rejected the command".to_owned(),
            io::Error::other(why.to_owned()),
        ),
    }
}

fn unexpected_reply(answer: &RespValue) -> CommandError {
    let what = io::Error::other(format!("{answer:?}"));
    CommandError::Stream("unexpected reply from the server".to_owned(), what)
}
