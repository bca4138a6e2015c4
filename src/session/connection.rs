//! Talks to the server that has the store open, and limits every wait for it.
//!
//! Invariants:
//! - A command sends nothing but `PING` until the server has answered. If it gives up before that,
//!   nothing has changed, and it exits with status 4.
//! - [`CommandError::Disconnected`] means that the request has had no effect, so another route may repeat it.
//! - A write that was sent may run at any later time. If its reply does not come, the command
//!   exits with status 5, so that a script does not simply repeat it.
//! - A server that stops cleanly first makes further sends fail, and then answers what it has received. So
//!   each write is either answered or not sent.

use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};
use std::time::Duration;

use crate::cli::{CliResult, CommandError};
use crate::server::{OUTCOME_UNKNOWN, RespClient, RespValue, STOPPING, is_timeout};
use crate::session::StoreArgs;

/// Even a healthy server needs some time to answer, so it gets this long despite a shorter `--wait`.
const FIRST_ANSWER_MIN: Duration = Duration::from_secs(1);

/// A reply may take this much longer than `--wait`.
const REPLY_MARGIN: Duration = Duration::from_secs(60);

/// Returns how long a command waits for the server's first answer.
pub(super) fn first_answer_limit(options: &StoreArgs) -> Duration {
    options.wait.max(FIRST_ANSWER_MIN)
}

/// Whether a server has the store in `dir` open, even one that does not answer.
pub(super) fn is_listening(dir: &Path) -> bool {
    match RespClient::ping_local(dir, FIRST_ANSWER_MIN, FIRST_ANSWER_MIN) {
        Ok(_) => true,
        Err(error) => is_timeout(&error),
    }
}

/// A connection to the socket in a store's directory.
pub(super) struct Connection {
    client: RespClient,
    dir: PathBuf,
    /// How long the server may take to answer a `PING`.
    wait: Duration,
}

impl Connection {
    /// Returns `None` if no server has the store open, and fails if it does not answer within `--wait`.
    pub(super) fn open(options: &StoreArgs) -> CliResult<Option<Connection>> {
        let dir = options.dir()?;
        let wait = first_answer_limit(options);
        match RespClient::ping_local(dir, wait, options.wait.saturating_add(REPLY_MARGIN)) {
            Ok(client) => Ok(Some(Connection { client, dir: dir.to_owned(), wait })),
            Err(error) if is_timeout(&error) => Err(CommandError::Vacuous(format!(
                "the server that has {} open did not answer within {wait:?}, so nothing was sent to it; it may be suspended or overloaded; run: the same command with a larger --wait SECS",
                dir.display()
            ))),
            Err(_) => Ok(None),
        }
    }

    /// Connects without a `PING`, for a request that the command can do without. Each reply may take `wait`.
    pub(super) fn open_briefly(dir: &Path, wait: Duration) -> Option<Connection> {
        let client = RespClient::connect_local_with_timeout(dir, wait)?;
        Some(Connection { client, dir: dir.to_owned(), wait })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// Sends a request that changes nothing in the store, and waits for its reply.
    pub(super) fn query<W: AsRef<[u8]>>(&mut self, words: &[W]) -> CliResult<RespValue> {
        self.client.call(words).map_err(without_effect)
    }

    /// Sends encoded requests, followed by one that takes effect, unless `last` is empty.
    ///
    /// If that fails, the server lacks the end of the last request, and cannot run it.
    pub(super) fn send<W: AsRef<[u8]>>(&mut self, encoded: &[u8], last: &[W]) -> CliResult<()> {
        self.client.add_encoded(encoded);
        if !last.is_empty() {
            self.client.add(last);
        }
        self.client.send().map_err(without_effect)
    }

    /// Waits for the next reply. `has_sent_write` says whether a request that takes effect is on its way.
    pub(super) fn reply(&mut self, has_sent_write: bool) -> CliResult<RespValue> {
        self.client.answer().map_err(if has_sent_write { unanswered } else { without_effect })
    }

    /// Sends a request that may take any time, such as a compaction. Waits for its reply for as long as
    /// the server answers on another connection. `if_closed` converts the error of a closed connection.
    pub(super) fn call_while_alive<W: AsRef<[u8]>>(
        &mut self,
        words: &[W],
        if_closed: fn(io::Error) -> CommandError,
    ) -> CliResult<RespValue> {
        let failed = |error| if is_closed(&error) { if_closed(error) } else { unanswered(error) };
        self.send(&[], words)?;

        while let Err(error) = self.client.wait_for_reply() {
            let is_alive = || RespClient::ping_local(&self.dir, self.wait, self.wait).is_ok();
            if !is_timeout(&error) || !is_alive() {
                return Err(failed(error));
            }
        }
        match self.client.answer().map_err(failed)? {
            RespValue::Refusal(why) if why == STOPPING => {
                Err(CommandError::Disconnected(io::Error::other(why)))
            }
            reply => Ok(reply),
        }
    }
}

/// Converts an error reply, if it says that the request may have taken effect.
pub(super) fn unknown_outcome(reply: &str) -> Option<CommandError> {
    let why = reply.strip_prefix(OUTCOME_UNKNOWN)?.trim_start_matches(": ");
    Some(CommandError::Stream("the outcome is unknown".to_owned(), io::Error::other(why)))
}

/// Converts an error of a connection on which a write has been sent.
pub(super) fn unanswered(error: io::Error) -> CommandError {
    let what = "could not talk to the server that has the store open, so the outcome of the request is unknown";
    let cause = if is_timeout(&error) {
        io::Error::other(format!("no reply within --wait plus {REPLY_MARGIN:?}"))
    } else {
        error
    };
    CommandError::Stream(what.to_owned(), cause)
}

/// Converts an error of a connection on which no write is waiting for its reply.
fn without_effect(error: io::Error) -> CommandError {
    if is_closed(&error) {
        return CommandError::Disconnected(error);
    }
    if is_timeout(&error) {
        return CommandError::Vacuous(format!(
            "the server gave no reply within --wait plus {REPLY_MARGIN:?}, and the request has changed nothing"
        ));
    }
    CommandError::trying("talk to the server that has the store open")(error)
}

/// Whether an error means that the server has closed the connection.
fn is_closed(error: &io::Error) -> bool {
    use ErrorKind::{BrokenPipe, ConnectionReset, NotConnected, UnexpectedEof};

    matches!(error.kind(), BrokenPipe | ConnectionReset | NotConnected | UnexpectedEof)
}
