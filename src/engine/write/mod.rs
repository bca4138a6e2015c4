//! The write path. A write passes through the `queue` and a group `commit` into the `wal` and the
//! memtable. Flushes and compactions then move it into SSTables, and record each change as an edit
//! in the `manifest`.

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
