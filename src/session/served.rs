//! Sends operations through the socket of the server that has the store open. The results are the
//! same as in this process, except that `--no-sync` has no effect.

mod listing;

use std::io;
use std::time::Duration;

use serde::de::DeserializeOwned;

use super::connection::{self, Connection};
use crate::cli::{CliResult, CommandError, waiting};
use crate::error::ErrorClass;
use crate::operation::{BatchEnd, Lookup, PendingBatch};
use crate::server::{
    COMPACTION_RUNNING, Failure, FailureKind, NAME_SIZE_MAX, QueuedBatch, RespValue,
};
use crate::session::StoreArgs;
use crate::{Attributes, Error, SeqNo};

pub(super) use listing::list;

/// The request whose reply contains the store's last sequence number.
const INFO_STATS: [&[u8]; 2] = [b"INFO", b"stats"];

/// How often a compaction asks again while the server runs another.
const BUSY_INTERVAL: Duration = Duration::from_millis(20);

/// A store that a server has open.
///
/// A cluster member answers by itself until a keyspace is selected. From then on, its leader answers.
pub(crate) struct ServedStore {
    connection: Connection,
    /// The keyspace of `--in`.
    keyspace: String,
    is_keyspace_selected: bool,
    /// The time of `--wait`.
    wait: Duration,
}

impl ServedStore {
    /// Connects to the server that has the store open, if there is one.
    pub(crate) fn connect(options: &StoreArgs) -> CliResult<Option<ServedStore>> {
        Ok(Connection::open(options)?.map(|connection| ServedStore::new(connection, options)))
    }

    pub(super) fn new(connection: Connection, options: &StoreArgs) -> ServedStore {
        let keyspace = options.keyspace_name().to_owned();
        ServedStore { connection, keyspace, is_keyspace_selected: false, wait: options.wait }
    }

    /// Selects the keyspace of `--in`, even if it is the default, because database 0 may be another one.
    pub(super) fn select_keyspace(&mut self) -> CliResult<()> {
        if !self.is_keyspace_selected {
            check_reply(self.connection.query(&["KEYSPACE", &self.keyspace])?)?;
            self.is_keyspace_selected = true;
        }
        Ok(())
    }

    /// Reads keys from one snapshot, and says whether their keyspace exists. Returns `None` if only the
    /// store's files can give the values.
    pub(super) fn look_up(&mut self, keys: &[&[u8]]) -> CliResult<Option<(Lookup, bool)>> {
        if keys.iter().any(|key| key.len() > NAME_SIZE_MAX) {
            return Ok(None);
        }

        let request = [&[b"APPLY", &b"GET"[..], self.keyspace.as_bytes()], keys].concat();
        match self.connection.query(&request)? {
            RespValue::Refusal(why) => match Failure::parse(&why) {
                Some(Failure { kind: FailureKind::NotServed, .. }) => Ok(None),
                _ => Err(self.error_of(&why)),
            },
            reply => parse_lookup(reply)
                .map(Some)
                .ok_or_else(|| unexpected_reply(&RespValue::List(None))),
        }
    }

    /// Returns the server's trace of a get, as JSON. Returns `None` if the get fails there.
    pub(crate) fn explain(&mut self, key: &[u8]) -> CliResult<Option<Vec<u8>>> {
        self.select_keyspace()?;
        match self.connection.query(&[b"EXPLAIN", key])? {
            RespValue::Bytes(steps) => Ok(steps),
            _ => Ok(None),
        }
    }

    /// The names of the keyspaces, or `None` if the request fails.
    pub(super) fn keyspace_names(&mut self) -> Option<Vec<String>> {
        let Ok(RespValue::List(Some(names))) = self.connection.query(&["KEYSPACES"]) else {
            return None;
        };
        let text = |name| match name {
            RespValue::Bytes(name) => String::from_utf8(name?).ok(),
            _ => None,
        };
        Some(names.into_iter().filter_map(text).collect())
    }

    /// The sequence number of the last operation in the store.
    pub(super) fn last_seqno(&mut self) -> CliResult<SeqNo> {
        let reply = check_reply(self.connection.query(&INFO_STATS)?)?;
        number_in(&reply, "last_seqno:").map(SeqNo).ok_or_else(|| unexpected_reply(&reply))
    }

    /// Whether a recent delete can still be undone.
    pub(crate) fn has_open_undo(&mut self) -> CliResult<bool> {
        let reply = check_reply(self.connection.query(&INFO_STATS)?)?;
        Ok(number_in(&reply, "undo_room_bytes:").is_some())
    }

    /// Commits a batch of operations as one transaction.
    pub(crate) fn commit(&mut self, batch: &PendingBatch) -> CliResult<BatchEnd> {
        self.select_keyspace()?;
        let mut queued = match QueuedBatch::new(batch) {
            Ok(queued) => queued,
            Err(refused) => return Ok(refused),
        };

        let mut chunks = queued.chunks(batch).peekable();
        while let Some(chunk) = chunks.next() {
            // Sending `EXEC` with the last chunk saves a round trip. If the server rejects any
            // command, it executes none of them.
            let is_last = chunks.peek().is_none();
            self.connection.send(&chunk.requests, if is_last { &["EXEC"] } else { &[] })?;
            for _ in 0..chunk.count {
                check_reply(self.connection.reply(/* has_sent_write */ is_last)?)?;
            }
        }
        drop(chunks);

        let end = queued.end(self.connection.reply(/* has_sent_write */ true)?);
        end.map_err(|answer| match answer {
            RespValue::Refusal(why) => self.error_of(&why),
            other => unexpected_reply(&other),
        })
    }

    /// Flushes the memtable, and returns the number of SSTables.
    pub(crate) fn flush(&mut self) -> CliResult<usize> {
        let reply = self.maintain(&[b"COMPACT", b"LOG"])?;
        count_of(&reply).map(|count| count as usize).ok_or_else(|| unexpected_reply(&reply))
    }

    /// Runs `COMPACT` with these arguments. Returns the figures of [`crate::Stats::compaction_counters`].
    pub(crate) fn compact(&mut self, words: &[&[u8]]) -> CliResult<[u64; 12]> {
        let reply = self.maintain(&[&[&b"COMPACT"[..]], words].concat())?;
        let RespValue::List(Some(fields)) = &reply else { return Err(unexpected_reply(&reply)) };
        let counters: Vec<u64> = fields.iter().filter_map(count_of).collect();
        counters.try_into().map_err(|_| unexpected_reply(&reply))
    }

    /// Runs `COMPACTSTEP` with these arguments. Returns its JSON, or `None` if the server has no such job.
    pub(crate) fn compact_step<T: DeserializeOwned>(
        &mut self,
        words: &[&[u8]],
    ) -> CliResult<Option<T>> {
        let reply = self.maintain(&[&[&b"COMPACTSTEP"[..]], words].concat())?;
        match &reply {
            RespValue::Bytes(None) => Ok(None),
            RespValue::Bytes(Some(json)) => {
                serde_json::from_slice(json).map_err(|_| unexpected_reply(&reply))
            }
            _ => Err(unexpected_reply(&reply)),
        }
    }

    /// Runs a flush or a compaction. A stopping server cancels a long one. This process does not take it
    /// over, because it would keep the next server out of the store meanwhile.
    fn maintain(&mut self, request: &[&[u8]]) -> CliResult<RespValue> {
        let stopped = |_| {
            let what = "the server stopped before it reported the end of this work, and no data has changed; run: the same command again";
            CommandError::Vacuous(what.to_owned())
        };

        // Without a server, the command would wait as long for the other compaction's lock.
        let began = waiting::now();
        loop {
            match self.connection.call_while_alive(request, stopped)? {
                RespValue::Refusal(why) if why == COMPACTION_RUNNING => {}
                reply => return check_reply(reply),
            }
            if began.elapsed() >= self.wait {
                let what = "the server is running another compaction; run: the same command with a larger --wait SECS";
                return Err(CommandError::Vacuous(what.to_owned()));
            }
            waiting::pause(BUSY_INTERVAL);
        }
    }

    /// Saves settings, which have the form `NAME=VALUE`.
    pub(crate) fn save_settings(&mut self, changes: &[String]) -> CliResult<()> {
        let mut request = vec!["CONFIG", "SAVE"];
        request.extend(changes.iter().map(String::as_str));
        self.connection.send(&[], &request)?;
        check_reply(self.connection.reply(/* has_sent_write */ true)?).map(drop)
    }

    /// Runs a request of `beach cluster`. The server refuses one only for a mistake of its user.
    pub(crate) fn manage_cluster(&mut self, words: &[&str]) -> CliResult<RespValue> {
        match self.connection.call_while_alive(words, connection::unanswered)? {
            RespValue::Refusal(why) => {
                let text = why.split_once(' ').map_or(&*why, |(_, text)| text);
                let mistake = || CommandError::Usage(text.to_owned());
                Err(connection::unknown_outcome(&why).unwrap_or_else(mistake))
            }
            answer => Ok(answer),
        }
    }

    /// Converts the failure of an operation to the error that it has in this process.
    fn error_of(&self, reply: &str) -> CommandError {
        match Failure::parse(reply).map(|failure| failure.kind) {
            Some(FailureKind::InvalidArgument { why }) => Error::InvalidArgument(why).into(),
            Some(FailureKind::Corruption { file, offset, detail }) => {
                Error::corruption(self.connection.dir().join(file), offset, detail).into()
            }
            Some(FailureKind::LeaderCorruption { why }) => {
                CommandError::Corrupt(format!("on the cluster's leader, {why}"))
            }
            Some(FailureKind::Store { why }) => reply_error(&why),
            None if reply.starts_with("ERR ") => rejection(reply),
            Some(FailureKind::Unmet | FailureKind::NotServed) | None => reply_error(reply),
        }
    }
}

fn count_of(reply: &RespValue) -> Option<u64> {
    let RespValue::Number(number) = reply else { return None };
    u64::try_from(*number).ok()
}

/// Parses the reply to `APPLY GET`. Also returns whether the keyspace exists.
fn parse_lookup(reply: RespValue) -> Option<(Lookup, bool)> {
    let RespValue::List(Some(parts)) = reply else { return None };
    let mut parts = parts.into_iter();
    let now_ms = parse_digits(&parts.next()?)?;
    let has_keyspace = parts.next()? == RespValue::Number(1);
    let parse = |found| match found {
        RespValue::List(Some(fields)) => parse_value(fields).map(Some),
        _ => Some(None),
    };
    let values = parts.map(parse).collect::<Option<_>>()?;
    Some((Lookup { values, now_ms }, has_keyspace))
}

/// Parses a value, its expiry time and its tag.
fn parse_value(fields: Vec<RespValue>) -> Option<(Vec<u8>, Attributes)> {
    let [RespValue::Bytes(Some(value)), expires_ms, RespValue::Number(tag)] =
        <[RespValue; 3]>::try_from(fields).ok()?
    else {
        return None;
    };
    Some((
        value,
        Attributes { expires_ms: parse_digits(&expires_ms), tag: u8::try_from(tag).ok()? },
    ))
}

fn parse_digits(reply: &RespValue) -> Option<u64> {
    let RespValue::Bytes(Some(digits)) = reply else { return None };
    str::from_utf8(digits).ok()?.parse().ok()
}

/// Extracts the number after `label` from the reply to [`INFO_STATS`].
fn number_in(reply: &RespValue, label: &str) -> Option<u64> {
    let RespValue::Bytes(Some(text)) = reply else { return None };
    let text = String::from_utf8_lossy(text);
    text.lines().find_map(|line| line.strip_prefix(label))?.parse().ok()
}

fn check_reply(answer: RespValue) -> CliResult<RespValue> {
    match answer {
        RespValue::Refusal(why) => Err(reply_error(&why)),
        answer => Ok(answer),
    }
}

/// Maps an error reply according to its code.
fn reply_error(why: &str) -> CommandError {
    match ErrorClass::of_reply(why) {
        Some((ErrorClass::Invalid, text)) => {
            Error::InvalidArgument(text.trim_start_matches("invalid argument: ").to_owned()).into()
        }
        Some((ErrorClass::Corruption, text)) => CommandError::Corrupt(text.to_owned()),
        Some((ErrorClass::Conflict, text)) => CommandError::Vacuous(text.to_owned()),
        Some((ErrorClass::Failure, text)) => {
            CommandError::Stream("the server failed".to_owned(), io::Error::other(text.to_owned()))
        }
        None => rejection(why),
    }
}

fn rejection(why: &str) -> CommandError {
    if let Some(error) = connection::unknown_outcome(why) {
        return error;
    }
    let what = "the server rejected the command".to_owned();
    CommandError::Stream(what, io::Error::other(why.to_owned()))
}

fn unexpected_reply(answer: &RespValue) -> CommandError {
    let what = io::Error::other(answer.describe());
    CommandError::Stream("unexpected reply from the server".to_owned(), what)
}
