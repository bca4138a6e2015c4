//! The typed errors of `APPLY`. Their reply is the code `FAILED`, followed by a JSON object.

use serde::{Deserialize, Serialize};

use crate::Error;
use crate::server::clients::client::ClientSession;
use crate::server::commands::UNMET;
use crate::server::request_error::{OUT_OF_MEMORY, RequestError, reply_for};

const CODE: &str = "FAILED ";

/// A failed `APPLY GET`, or a transaction that was rolled back after `APPLY BEGIN`.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Failure {
    /// The number of the failed command in its transaction, from 1.
    pub(crate) command: Option<usize>,
    #[serde(flatten)]
    pub(crate) kind: FailureKind,
}

/// Why an operation failed.
#[derive(Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
pub(crate) enum FailureKind {
    /// A condition does not hold.
    Unmet,
    /// The operation is invalid, or exceeds a limit.
    InvalidArgument { why: String },
    /// A file in the directory of the client's own server is corrupt.
    Corruption { file: String, offset: Option<u64>, detail: String },
    /// A file of the leader is corrupt, and the client is connected to another member.
    LeaderCorruption { why: String },
    /// The server cannot return these values, although the store's files may have them.
    NotServed,
    /// The store failed for another reason. `why` is an error reply with its code.
    Store { why: String },
}

impl Failure {
    /// Returns the failure in an error reply, if the reply is typed.
    pub(crate) fn parse(reply: &str) -> Option<Failure> {
        serde_json::from_str(reply.strip_prefix(CODE)?).ok()
    }

    /// Converts a command's error to a typed reply. A request for a retry stays as it is.
    pub(crate) fn reply_for(
        error: RequestError,
        command: Option<usize>,
        session: &ClientSession,
    ) -> RequestError {
        let kind = match error {
            RequestError::Error(text) if text == UNMET => FailureKind::Unmet,
            RequestError::OutOfMemory => FailureKind::Store { why: OUT_OF_MEMORY.to_owned() },
            RequestError::Error(text) | RequestError::OverLimit(text) => {
                match text.strip_prefix("ERR ") {
                    Some(why) => FailureKind::InvalidArgument { why: why.to_owned() },
                    None => FailureKind::Store { why: text.into_owned() },
                }
            }
            RequestError::Store(Error::InvalidArgument(why)) => {
                FailureKind::InvalidArgument { why }
            }
            RequestError::Store(error @ Error::Corruption(_)) if session.is_forwarded() => {
                FailureKind::LeaderCorruption { why: error.to_string() }
            }
            RequestError::Store(Error::Corruption(found)) => FailureKind::Corruption {
                file: found.path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
                offset: found.offset,
                detail: found.detail.clone(),
            },
            RequestError::Store(error) => FailureKind::Store { why: reply_for(&error) },
            retry => return retry,
        };
        Failure { command, kind }.into()
    }
}

impl From<Failure> for RequestError {
    fn from(failure: Failure) -> RequestError {
        let json = serde_json::to_string(&failure).unwrap_or_default();
        RequestError::Error(format!("{CODE}{json}").into())
    }
}
