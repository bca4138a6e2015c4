//! The read path: gets and iterators. Each reads one superversion at one sequence number and time.
//! Nothing here writes.

pub(super) mod clock;
pub(super) mod cursor;
pub(super) mod get;
pub(crate) mod horizon;
pub(super) mod iter;
mod merge;
pub(super) mod new_keyspaces;
pub(super) mod reader;
pub(super) mod snapshot;
pub(super) mod staged;
mod streak;
pub(super) mod trace;
mod trace_fields;
pub(super) mod transaction_scope;
pub(super) mod undo;
pub(super) mod value;
