//! Simulated power loss for any program, given a record of what the program did to one directory.
//!
//! Nothing here touches a file or a process. `record` defines the input, and `model` decides which
//! changes a power cut can lose. `selection` chooses the states that are worth checking, and `image`
//! builds them. `search` passes them to a checker and reduces the failures to a few causes.
//! `failed_sync` builds the one state that a failed fsync leaves, and `kill_states` those of a kill.

mod failed_sync;
mod image;
mod kill_states;
mod model;
mod record;
mod search;
mod selection;
#[cfg(test)]
mod tests;

pub(crate) use failed_sync::FailedSync;
pub(crate) use image::{DiskEntry, DiskState, EntryKind};
pub(crate) use kill_states::KillStates;
pub(crate) use model::{DiskModel, PAGE_SIZE};
pub(crate) use record::{
    Attributes, Call, Effect, NameChange, Node, NodeId, NodeKind, ROOT, Record, SyncScope,
};
pub(crate) use search::{Cause, CauseKind, Checker, NoVerdict, SearchReport, search};
