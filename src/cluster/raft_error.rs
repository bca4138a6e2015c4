//! Describes openraft's errors for users. Its own texts contain Rust's debug output.

use std::error::Error as _;

use openraft::errors::{ClientWriteError, Fatal, RaftError};

use super::entry::RaftTypes;

/// The cause of an unknown outcome, if a request was in flight when its leader was deposed.
pub(super) const LEADER_CHANGED: &str =
    "the leader has changed, and the request may have taken effect";

/// Returns the error for a change of the cluster that may still take effect. Clients recognise it by
/// its start, as they do for a write.
pub(super) fn unknown_outcome(why: &str) -> String {
    format!("the outcome is unknown: {why}")
}

/// Describes why Raft has stopped.
pub(super) fn fatal_text(error: Fatal<RaftTypes>) -> String {
    if let Fatal::StorageError(error) = &error
        && let Some(cause) = error.source()
    {
        let cause = cause.to_string();
        let type_name = format!("{}: ", std::any::type_name::<std::io::Error>());
        return format!("Raft has stopped: {}", cause.replace(&type_name, ""));
    }
    "Raft has stopped".to_owned()
}

/// Describes why a membership change has failed.
pub(super) fn change_error_text(
    error: RaftError<RaftTypes, ClientWriteError<RaftTypes>>,
) -> String {
    match error {
        // A change of voters takes two entries, and the next leader completes it if it has the first.
        RaftError::APIError(
            ClientWriteError::ForwardToLeader(_) | ClientWriteError::LogEntryDiscarded(_),
        ) => unknown_outcome(LEADER_CHANGED),
        RaftError::APIError(_) => {
            "another change of the members or the leader came first; try again".to_owned()
        }
        RaftError::Fatal(error) => unknown_outcome(&fatal_text(error)),
    }
}

#[cfg(test)]
mod tests {
    use openraft::StorageError;
    use openraft::errors::{ErrorSource, ForwardToLeader};

    use super::*;
    use crate::server::OUTCOME_UNKNOWN;

    #[test]
    fn a_storage_error_is_described_by_its_cause_alone() {
        let cause = ErrorSource::from_error(&std::io::Error::other("the disk is full"));
        let error = Fatal::StorageError(StorageError::read_log_at_index(7, cause));
        assert_eq!(fatal_text(error), "Raft has stopped: the disk is full");
    }

    #[test]
    fn a_change_of_leader_leaves_the_outcome_of_a_membership_change_unknown() {
        for variant in [ClientWriteError::ForwardToLeader, ClientWriteError::LogEntryDiscarded] {
            let text = change_error_text(RaftError::APIError(variant(ForwardToLeader::empty())));
            assert_eq!(format!("ERR {text}"), format!("{OUTCOME_UNKNOWN}: {LEADER_CHANGED}"));
        }
    }
}
