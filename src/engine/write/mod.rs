//! Writing: through the `queue` and a `commit` into the `wal` and the memtable; from there by `flush` and `compact` into
//! tables, each change an edit of the `manifest`.

pub(super) mod bell;
pub(super) mod close;
mod commit;
mod compact;
mod flush;
pub(super) mod ingest;
mod look;
pub(super) mod manifest;
mod purge;
pub(super) mod queue;
mod space;
mod throttle;
mod time;
pub(super) mod transaction;
pub(super) mod wal;
pub(super) mod writer;
