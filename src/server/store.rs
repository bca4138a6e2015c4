//! The server's use of its store: the databases, the commands' access to keys, checkpoints, its
//! permissions, and reopening after a failed write.

pub(super) mod checkpoint;
pub(super) mod databases;
pub(super) mod dataset;
pub(crate) mod disk_space;
pub(crate) mod pending_databases;
pub(crate) mod privacy;
pub(super) mod reopening;
