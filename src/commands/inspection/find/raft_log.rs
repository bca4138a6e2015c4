//! Searches a cluster member's Raft log for a key of which its store has no version.

use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::path::Path;

use crate::cli::{CliResult, CommandError, signals};
use crate::cluster::record::{EntryContent, RaftEntry};
use crate::inspect::find::{KeyQuery, past_versions};
use crate::inspect::wal_history::WalHistory;
use crate::inspect::{CLUSTER_INCOMING, CLUSTER_LOG};
use crate::session;
use crate::vfs::os::OsVfs;

/// Counts the entries that write a wanted key, including the purged entries that are still in a file.
pub(super) fn count_entries(member: &Path, is_wanted: impl Fn(&[u8]) -> bool) -> CliResult<u64> {
    let incoming = member.join(CLUSTER_INCOMING);
    if incoming.exists() {
        let why = std::io::Error::new(ErrorKind::ResourceBusy, "the snapshot is not complete yet");
        return Err(CommandError::file("search", &incoming)(why));
    }
    let dir = member.join(CLUSTER_LOG);
    if !dir.exists() {
        return Ok(0);
    }

    let view = session::view(&dir)?;
    let history = WalHistory::of(&OsVfs, &view)?;
    let everything = KeyQuery::Prefix(b"").query(/* now_ms */ 0, /* values */ true);
    let mut versions = past_versions(&OsVfs, (&view, &history), everything)?;

    let mut indexes = BTreeSet::new();
    while let Some(version) = versions.next()? {
        signals::check()?;
        if let Some(RaftEntry { content: EntryContent::Write { batch }, index, .. }) =
            RaftEntry::read(version.key, version.value)
            && batch.ops().any(|op| is_wanted(op.key()))
        {
            indexes.insert(index);
        }
    }
    Ok(indexes.len() as u64)
}
