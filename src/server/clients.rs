//! The state of each client: its connection, session, user, cursors, watched keys and share of
//! memory.

pub(super) mod auth;
pub(super) mod client;
pub(super) mod connection;
pub(super) mod cursors;
pub(super) mod forwarded_session;
pub(super) mod memory_pool;
pub(crate) mod secret_files;
pub(super) mod watches;
