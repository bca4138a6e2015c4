//! What writing records needs, whether this process has the store open or a server does.

use crate::SeqNo;
use crate::cli::Outcome;
use crate::text::operation::{BatchEnd, Operation};

/// The prefix for the new name of a keyspace that has lost its name and is known only by its number.
const LOST: &str = "lost ";

/// The name of the keyspace for records that name this one. Numbers are only valid within their own store, so a number
/// becomes a name.
pub(super) fn stored_name(name: &str) -> String {
    name.replacen('#', LOST, 1)
}

/// Where `apply` writes.
pub(super) trait BatchTarget {
    /// Adds an operation other than a commit to the batch, with its line in the input.
    fn add(&mut self, line: u64, operation: Operation) -> Outcome<()>;
    /// The operations in the batch.
    fn count(&self) -> u64;
    /// Writes the batch, which is not empty.
    fn commit(&mut self) -> Outcome<BatchEnd>;
    /// A sequence number up to which all batches so far were written.
    fn seqno(&mut self) -> Outcome<SeqNo>;
}
