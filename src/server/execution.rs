//! Runs the clients' requests, on the event loop's thread or in the worker pool, and commits their
//! writes in groups.

pub(super) mod commit;
pub(super) mod dispatch;
pub(super) mod prefetch;
pub(super) mod worker_pool;
