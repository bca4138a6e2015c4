//! The commands that explain a store without changing it.

mod diff;
mod du;
mod explain;
mod find;
mod live_store;
mod range_deletes;
mod watch;
