//! Connects to the server that has the store open, and limits every wait for it.
//!
//! Invariants:
//! - A command sends nothing but `PING` until the server has answered. If it gives up before that,
//!   nothing has changed, and it exits with status 4.
//! - A request that was sent may run at any later time. If its reply does not come, the command
//!   exits with status 5, so that a script does not simply repeat it.

use std::io;
use std::path::Path;
use std::time::Duration;

use crate::cli::{Args, CliResult, CommandError, Output};
use crate::cluster::is_member_store;
use crate::server::{OUTCOME_UNKNOWN, RespClient, RespValue, is_timeout};

/// Even a healthy server needs some time to answer, so it gets this long despite a shorter `--wait`.
const FIRST_ANSWER_MIN: Duration = Duration::from_secs(1);

/// A reply may take this much longer than `--wait`.
const REPLY_MARGIN: Duration = Duration::from_secs(60);

/// Returns how long a command waits for the server's first answer.
pub(crate) fn first_answer_limit(args: &Args) -> Duration {
    args.store.wait.max(FIRST_ANSWER_MIN)
}

fn reply_limit(args: &Args) -> Duration {
    args.store.wait.saturating_add(REPLY_MARGIN)
}

/// Whether a server has the store in `dir` open, even one that does not answer.
pub(super) fn is_listening(dir: &Path) -> bool {
    match RespClient::ping_local(dir, FIRST_ANSWER_MIN, FIRST_ANSWER_MIN) {
        Ok(_) => true,
        Err(error) => is_timeout(&error),
    }
}

/// Connects to the server that has the store open. Returns `None` if there is no server, and fails
/// if it does not answer within `--wait`.
pub(crate) fn connect(args: &Args) -> CliResult<Option<RespClient>> {
    let dir = args.store.dir()?;
    let wait = first_answer_limit(args);
    match RespClient::ping_local(dir, wait, reply_limit(args)) {
        Ok(client) => Ok(Some(client)),
        Err(error) if is_timeout(&error) => Err(CommandError::Vacuous(format!(
            "the server that has {} open did not answer within {wait:?}, so nothing was sent to it; it may be suspended or overloaded; run: the same command with a larger --wait SECS",
            dir.display()
        ))),
        Err(_) => Ok(None),
    }
}

/// Like [`connect`], for a read that can use the store's files if the server does not answer. The
/// files of a cluster member are no substitute, because they may lack acknowledged writes.
pub(super) fn connect_for_read(args: &Args, out: &mut Output) -> CliResult<Option<RespClient>> {
    match connect(args) {
        Err(CommandError::Vacuous(_)) if !is_member_store(args.store.dir()?) => {
            let wait = first_answer_limit(args);
            out.warn(format_args!(
                "the server did not answer within {wait:?}; reading the store's files instead"
            ));
            Ok(None)
        }
        connected => connected,
    }
}

/// Sends a request that may take any time, such as a compaction. Waits for its reply for as long as
/// the server answers on another connection.
pub(crate) fn call_while_alive<W: AsRef<[u8]>>(
    args: &Args,
    client: &mut RespClient,
    words: &[W],
) -> CliResult<RespValue> {
    let dir = args.store.dir()?;
    let wait = first_answer_limit(args);
    client.add(words);
    client.send().map_err(request_error)?;

    while let Err(error) = client.wait_for_reply() {
        let is_alive = is_timeout(&error) && RespClient::ping_local(dir, wait, wait).is_ok();
        if !is_alive {
            return Err(request_error(error));
        }
    }
    client.answer().map_err(request_error)
}

/// Converts an error reply, if it says that the request may have taken effect.
pub(crate) fn unknown_outcome(reply: &str) -> Option<CommandError> {
    let why = reply.strip_prefix(OUTCOME_UNKNOWN)?.trim_start_matches(": ");
    Some(CommandError::Stream("the outcome is unknown".to_owned(), io::Error::other(why)))
}

/// Converts an error of a connection on which a request has been sent.
pub(super) fn request_error(error: io::Error) -> CommandError {
    let what = "could not talk to the server that has the store open, so the outcome of the request is unknown";
    let cause = if is_timeout(&error) {
        io::Error::other(format!("no reply within --wait plus {REPLY_MARGIN:?}"))
    } else {
        error
    };
    CommandError::Stream(what.to_owned(), cause)
}
