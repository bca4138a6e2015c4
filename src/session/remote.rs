//! Sends operations through the socket of the server that has the store open. The results are the
//! same as in this process, except that `--no-sync` has no effect.

mod listing;

use std::io;
use std::path::{Path, PathBuf};

use super::connection::{self, request_error};
use crate::cli::{Args, CliResult, CommandError, Output};
use crate::cluster::is_member_store;
use crate::error::ErrorClass;
use crate::operation::{BatchEnd, Lookup, PendingBatch};
use crate::server::{Failure, FailureKind, NAME_SIZE_MAX, QueuedBatch, RespClient, RespValue};
use crate::{Attributes, Error, session};

/// The request whose reply contains the store's last sequence number.
const INFO_STATS: [&[u8]; 2] = [b"INFO", b"stats"];

/// A connection to the server that has the store open.
pub(crate) struct RemoteStore {
    client: RespClient,
    dir: PathBuf,
}

impl RemoteStore {
    fn new(client: RespClient, dir: &Path) -> RemoteStore {
        RemoteStore { client, dir: dir.to_owned() }
    }

    /// Connects to the server that has the store open, if there is one.
    pub(super) fn connect(args: &Args) -> CliResult<Option<RemoteStore>> {
        let dir = args.store.dir()?;
        Ok(connection::connect(args)?.map(|client| RemoteStore::new(client, dir)))
    }

    /// Like [`RemoteStore::connect`], and selects the keyspace of `--in`.
    pub(crate) fn of(args: &Args) -> CliResult<Option<RemoteStore>> {
        let Some(mut server) = RemoteStore::connect(args)? else { return Ok(None) };
        server.select_keyspace(args)?;
        Ok(Some(server))
    }

    /// Like [`RemoteStore::of`], for a read that can use the store's files if the server does not
    /// answer.
    pub(crate) fn for_read(args: &Args, out: &mut Output) -> CliResult<Option<RemoteStore>> {
        let Some(client) = connection::connect_for_read(args, out)? else { return Ok(None) };
        let mut server = RemoteStore::new(client, args.store.dir()?);
        server.select_keyspace(args)?;
        Ok(Some(server))
    }

    /// Selects the keyspace of `--in`. In a cluster, the leader answers the request.
    fn select_keyspace(&mut self, args: &Args) -> CliResult<()> {
        // Select the keyspace even if it is the default, because database 0 may be another one.
        self.call(&[b"KEYSPACE", keyspace_name(args)]).map(drop)
    }

    /// Connects for [`RemoteStore::look_up`]. Returns `None` if the store's files must be read instead.
    pub(super) fn for_lookup(args: &Args, out: &mut Output) -> CliResult<Option<RemoteStore>> {
        let dir = args.store.dir()?;
        // A member without a leader would refuse, so --allow-stale reads the member's own files.
        if args.store.allow_stale && is_member_store(dir) {
            return Ok(None);
        }
        Ok(connection::connect_for_read(args, out)?.map(|client| RemoteStore::new(client, dir)))
    }

    /// Reads keys from one snapshot. Returns `None` if only the store's files can give the values.
    pub(super) fn look_up(
        &mut self,
        args: &Args,
        keys: &[&[u8]],
        out: &mut Output,
    ) -> CliResult<Option<Lookup>> {
        if keys.iter().any(|key| key.len() > NAME_SIZE_MAX) {
            return Ok(None);
        }

        let request = [&[b"APPLY", &b"GET"[..], keyspace_name(args)], keys].concat();
        let (found, has_keyspace) = match self.client.call(&request).map_err(request_error)? {
            RespValue::Refusal(why) => match Failure::parse(&why) {
                Some(Failure { kind: FailureKind::NotServed, .. }) => return Ok(None),
                _ => return Err(self.error_of(&why)),
            },
            reply => parse_lookup(reply).ok_or_else(|| unexpected_reply(&RespValue::List(None)))?,
        };

        if !has_keyspace && found.values.iter().all(Option::is_none) {
            self.check_keyspace(args, out)?;
        }
        Ok(Some(found))
    }

    /// Runs `COMPACT` with these arguments on the local server, even if it is not its cluster's
    /// leader. Returns `None` if no server has the store open.
    pub(crate) fn compact(args: &Args, words: &[&[u8]]) -> CliResult<Option<Vec<u64>>> {
        let Some(mut client) = connection::connect(args)? else { return Ok(None) };
        let request = [&[&b"COMPACT"[..]], words].concat();
        let reply = connection::call_while_alive(args, &mut client, &request)?;
        let answers = match check_reply(reply)? {
            RespValue::List(Some(answers)) => answers,
            one => vec![one],
        };
        let number =
            |it| if let RespValue::Number(it) = it { u64::try_from(it).ok() } else { None };
        Ok(Some(answers.into_iter().filter_map(number).collect()))
    }

    /// Runs `COMPACTSTEP` with these arguments on the local server. Returns `None` if it has no such job.
    pub(crate) fn compact_step(
        args: &Args,
        words: &[&[u8]],
    ) -> CliResult<Option<crate::JobReport>> {
        let gone = || request_error(std::io::ErrorKind::ConnectionReset.into());
        let mut client = connection::connect(args)?.ok_or_else(gone)?;
        let request = [&[&b"COMPACTSTEP"[..]], words].concat();
        let reply = check_reply(connection::call_while_alive(args, &mut client, &request)?)?;
        match &reply {
            RespValue::Bytes(None) => Ok(None),
            RespValue::Bytes(Some(json)) => {
                serde_json::from_slice(json).map_err(|_| unexpected_reply(&reply))
            }
            _ => Err(unexpected_reply(&reply)),
        }
    }

    /// Asks the local server to save settings, which have the form `NAME=VALUE`. Returns false if no
    /// server has the store open.
    pub(crate) fn save_settings(args: &Args, changes: &[String]) -> CliResult<bool> {
        let Some(mut client) = connection::connect(args)? else { return Ok(false) };
        let mut request = vec!["CONFIG", "SAVE"];
        request.extend(changes.iter().map(String::as_str));

        check_reply(client.call(&request).map_err(request_error)?).map(|_| true)
    }

    /// Calls [`session::check_keyspace_among`] with the server's names.
    pub(crate) fn check_keyspace(&mut self, args: &Args, out: &mut Output) -> CliResult<()> {
        if args.store.keyspace.is_some()
            && let Some(names) = self.keyspace_names()
        {
            session::check_keyspace_among(args, names, out)?;
        }
        Ok(())
    }

    /// The names of the keyspaces, or `None` if the request fails.
    fn keyspace_names(&mut self) -> Option<Vec<String>> {
        let Ok(RespValue::List(Some(names))) = self.client.call(&["KEYSPACES"]) else {
            return None;
        };
        let text = |name| match name {
            RespValue::Bytes(name) => String::from_utf8(name?).ok(),
            _ => None,
        };
        Some(names.into_iter().filter_map(text).collect())
    }

    /// Returns the server's trace of a get, as JSON. Returns `None` if the get fails there.
    pub(crate) fn explain(&mut self, key: &[u8]) -> CliResult<Option<Vec<u8>>> {
        match self.client.call(&[b"EXPLAIN", key]).map_err(request_error)? {
            RespValue::Bytes(steps) => Ok(steps),
            _ => Ok(None),
        }
    }

    /// Commits a batch of operations as one transaction.
    pub(crate) fn commit(&mut self, batch: &PendingBatch) -> CliResult<BatchEnd> {
        let mut queued = match QueuedBatch::new(batch) {
            Ok(queued) => queued,
            Err(refused) => return Ok(refused),
        };

        let mut chunks = queued.chunks(batch).peekable();
        while let Some(chunk) = chunks.next() {
            self.client.add_encoded(&chunk.requests);
            if chunks.peek().is_none() {
                // Sending `EXEC` with the last chunk saves a round trip. If the server rejects any
                // command, it executes none of them.
                self.client.add(&["EXEC"]);
            }
            self.client.send().map_err(request_error)?;
            for _ in 0..chunk.count {
                check_reply(self.client.answer().map_err(request_error)?)?;
            }
        }
        drop(chunks);

        let end = queued.end(self.client.answer().map_err(request_error)?);
        end.map_err(|answer| match answer {
            RespValue::Refusal(why) => self.error_of(&why),
            other => unexpected_reply(&other),
        })
    }

    /// Converts the failure of an operation to the error that it has in this process.
    fn error_of(&self, reply: &str) -> CommandError {
        match Failure::parse(reply).map(|failure| failure.kind) {
            Some(FailureKind::InvalidArgument { why }) => Error::InvalidArgument(why).into(),
            Some(FailureKind::Corruption { file, offset, detail }) => {
                Error::corruption(self.dir.join(file), offset, detail).into()
            }
            Some(FailureKind::LeaderCorruption { why }) => {
                CommandError::Corrupt(format!("on the cluster's leader, {why}"))
            }
            Some(FailureKind::Store { why }) => reply_error(&why),
            None if reply.starts_with("ERR ") => rejection(reply),
            Some(FailureKind::Unmet | FailureKind::NotServed) | None => reply_error(reply),
        }
    }

    /// The sequence number of the last operation in the store.
    pub(crate) fn last_seqno(&mut self) -> CliResult<u64> {
        let reply = self.call(&INFO_STATS)?;
        number_in(&reply, "last_seqno:").ok_or_else(|| unexpected_reply(&reply))
    }

    /// Whether a recent delete can still be undone.
    pub(crate) fn has_open_undo(args: &Args) -> CliResult<bool> {
        let Some(mut server) = RemoteStore::connect(args)? else { return Ok(false) };
        Ok(number_in(&server.call(&INFO_STATS)?, "undo_room_bytes:").is_some())
    }

    fn call<W: AsRef<[u8]>>(&mut self, words: &[W]) -> CliResult<RespValue> {
        check_reply(self.client.call(words).map_err(request_error)?)
    }
}

fn keyspace_name(args: &Args) -> &[u8] {
    args.store.keyspace_name().as_bytes()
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
    if let Some(error) = super::connection::unknown_outcome(why) {
        return error;
    }
    let what = "the server rejected the command".to_owned();
    CommandError::Stream(what, io::Error::other(why.to_owned()))
}

fn unexpected_reply(answer: &RespValue) -> CommandError {
    let what = io::Error::other(answer.describe());
    CommandError::Stream("unexpected reply from the server".to_owned(), what)
}
