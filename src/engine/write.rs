//! The write path. A write passes through the `queue` and a group `commit` into the `wal` and the
//! memtable. Flushes and compactions then move it into SSTables, and record each change as an edit
//! in the `manifest`.

mod background;
pub(super) mod close;
mod commit;
mod evaluate;
pub(super) mod forecast;
pub(super) mod full_disk;
pub(crate) mod future;
pub(super) mod ingest;
pub(super) mod manifest;
pub(crate) mod memtable_output;
pub(super) mod notifier;
pub(super) mod purge;
mod queue;
#[cfg(test)]
#[cfg(feature = "full-tests")]
#[cfg(unix)] // Wine cannot unwind the stacks of loom's coroutines.
mod queue_tests;
#[cfg(all(feature = "server", unix))]
pub(super) mod ready;
pub(super) mod request;
mod savepoints;
mod stall;
mod sync;
pub(super) mod transaction;
pub(super) mod wal;
pub(super) mod writer;
