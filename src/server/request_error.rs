//! The reasons why a command fails, or must be retried under other conditions.

use std::borrow::Cow;

use crate::Error;
use crate::error::ErrorClass;
use crate::runtime::free_memory;

/// Why a command was not run.
#[derive(Debug)]
pub(crate) enum RequestError {
    /// The error for the client, which begins with its code.
    Error(Cow<'static, str>),
    /// Like `Error`, for a command that has met a limit of the server. It rolls back a whole
    /// transaction or script, because a client cannot foresee which of its commands that will be.
    OverLimit(Cow<'static, str>),
    /// The limit is that of the process's memory, so a later attempt may succeed.
    OutOfMemory,
    /// The command needs data that is not in memory. Nothing has changed.
    NotInMemory,
    /// The command writes too much or takes too long to run on this thread, because other clients
    /// are waiting for the thread. Nothing has changed.
    TooExpensive,
    /// The command must hash a password, which is too slow for this thread. Nothing has changed.
    NeedsPasswordCheck,
    /// The command reads a large value or runs a large script, and must first claim the memory for
    /// that. Nothing has changed.
    NeedsMemory,
    /// The command has read a value that is past its deadline, but that a commit may have renewed.
    /// Nothing has changed.
    NeedsCommittedTime,
    /// The store failed.
    Store(Error),
}

impl RequestError {
    /// Returns the error message for the client, or `Err(self)` if the command must be retried.
    pub(crate) fn into_text(self) -> Result<Cow<'static, str>, RequestError> {
        match self {
            RequestError::Error(text) | RequestError::OverLimit(text) => Ok(text),
            RequestError::OutOfMemory => Ok(OUT_OF_MEMORY.into()),
            RequestError::Store(error) => Ok(reply_for(&error).into()),
            RequestError::NotInMemory
            | RequestError::TooExpensive
            | RequestError::NeedsPasswordCheck
            | RequestError::NeedsCommittedTime
            | RequestError::NeedsMemory => Err(self),
        }
    }

    pub(crate) fn is_limit(&self) -> bool {
        matches!(self, RequestError::OverLimit(_) | RequestError::OutOfMemory)
    }

    /// An error with the generic code `ERR`.
    pub(crate) fn plain(why: String) -> RequestError {
        RequestError::Error(format!("ERR {why}").into())
    }
}

impl From<Error> for RequestError {
    fn from(error: Error) -> RequestError {
        match error {
            Error::NotInMemory => RequestError::NotInMemory,
            other => RequestError::Store(other),
        }
    }
}

impl ErrorClass {
    /// The first word of an error reply. It is part of the protocol.
    pub(crate) fn code(self) -> &'static str {
        match self {
            ErrorClass::Invalid => "ERR",
            ErrorClass::Corruption => "CORRUPT",
            ErrorClass::Conflict => "LOCKED",
            ErrorClass::Failure => "IOERR",
        }
    }

    /// Returns the class of an error reply and the text after its code, if the code has a class.
    pub(crate) fn of_reply(reply: &str) -> Option<(ErrorClass, &str)> {
        if reply.starts_with(OUTCOME_UNKNOWN) {
            return None;
        }
        let (code, text) = reply.split_once(' ')?;
        let all = [
            ErrorClass::Invalid,
            ErrorClass::Corruption,
            ErrorClass::Conflict,
            ErrorClass::Failure,
        ];
        all.into_iter().find(|class| class.code() == code).map(|class| (class, text))
    }
}

/// Returns the error reply for an error of the store.
pub(crate) fn reply_for(error: &Error) -> String {
    format!("{} {error}", error.class().code())
}

/// Ends a command with an error.
pub(crate) fn refuse<T>(text: impl Into<Cow<'static, str>>) -> Result<T, RequestError> {
    Err(RequestError::Error(text.into()))
}

/// Ends a command, and its transaction, with the error for a limit.
pub(crate) fn over_limit<T>(text: impl Into<Cow<'static, str>>) -> Result<T, RequestError> {
    Err(RequestError::OverLimit(text.into()))
}

/// Returns the first word of an error reply, which is its type in the protocol.
pub(crate) fn error_code(reply: &str) -> &str {
    reply.split(' ').next().unwrap_or_default()
}

/// Fails with [`OUT_OF_MEMORY`] unless `size` more bytes may be allocated.
pub(crate) fn check_memory(size: usize) -> Result<(), RequestError> {
    if free_memory::fits(size) { Ok(()) } else { Err(RequestError::OutOfMemory) }
}

/// The error for a request that does not fit.
pub(crate) const OUT_OF_MEMORY: &str = "OOM the request does not fit into the server's memory limit; use less data at a time, or try again";

/// The error for a value of the wrong type.
pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The error for a write that exceeds the transaction's size limit.
pub(crate) const TRANSACTION_TOO_LARGE: &str = "ERR the transaction exceeds the write size limit";

/// The start of the error for a write that may have taken effect. It is part of the protocol.
pub(crate) const OUTCOME_UNKNOWN: &str = "ERR the outcome is unknown";

/// The error for a request that a stopping server has not run.
pub(crate) const STOPPING: &str = "TRYAGAIN the server is stopping";

/// The error for a compaction that has not begun, because the server runs only one at a time.
pub(crate) const COMPACTION_RUNNING: &str = "BUSY another COMPACT is running";

/// Redis's error for a client beyond `maxclients`.
pub(crate) const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";
