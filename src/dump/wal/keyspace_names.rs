//! Finds the names of the keyspaces that a WAL refers to by number.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use crate::cli::terminal_table;
use crate::dump::keyspace_legend::names_for_file;
use crate::inspect::frames::FileHeader;
use crate::inspect::{Header, Op};
use crate::{Db, Keyspace};

/// The keyspace names of the store whose WAL is being read.
///
/// Names come from the WAL's own operations. The store in the WAL's directory is opened only when a
/// name is missing, because opening it replays its WALs.
#[derive(Debug, Default)]
pub(super) struct KeyspaceNames {
    names: BTreeMap<Keyspace, String>,
    dir: PathBuf,
    header: Option<Header>,
    has_read_store: bool,
    /// Whether the store is a Raft log, once an operation has looked like a record of one.
    #[cfg(all(feature = "server", unix))]
    is_raft_log: Option<bool>,
}

impl KeyspaceNames {
    /// Starts a WAL. The names so far are kept only if it belongs to the same store.
    pub(super) fn begin_file(&mut self, file: &FileHeader) {
        let dir = file.path.parent().filter(|dir| !dir.as_os_str().is_empty());
        let dir = dir.unwrap_or(Path::new("."));
        let known_store = self.header.as_ref().map(|header| header.store);
        let new_store = file.header.as_ref().map(|header| header.store);
        if self.dir != dir || known_store != new_store {
            *self = KeyspaceNames::default();
            self.dir = dir.to_owned();
            self.header = file.header;
        }
    }

    /// Records the name that an operation assigns, if it assigns one.
    pub(super) fn learn(&mut self, op: Op<'_>) {
        if let Some((keyspace, name)) = Db::keyspace_named(op) {
            self.names.insert(keyspace, name);
        }
    }

    /// Returns a keyspace's name, or its number if the name is unknown. The default keyspace gives
    /// `None`.
    pub(super) fn name(&mut self, keyspace: Keyspace) -> Option<String> {
        if keyspace == Keyspace::DEFAULT {
            return None;
        }
        if keyspace == Keyspace::SYSTEM
            && self.number_of(terminal_table::INTERNAL) == Some(keyspace)
        {
            return Some(terminal_table::INTERNAL.to_owned());
        }
        if !self.names.contains_key(&keyspace) {
            self.read_store_once();
        }
        Some(self.names.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string()))
    }

    /// Returns the keyspace with this name. A user's name takes precedence over the label of the
    /// store's own records.
    pub(super) fn number_of(&mut self, name: &str) -> Option<Keyspace> {
        let find = |names: &BTreeMap<_, String>| {
            names.iter().find(|(_, other)| *other == name).map(|(keyspace, _)| *keyspace)
        };
        if let Some(keyspace) = find(&self.names) {
            return Some(keyspace);
        }
        self.read_store_once();
        find(&self.names).or((name == terminal_table::INTERNAL).then_some(Keyspace::SYSTEM))
    }

    /// Whether this operation belongs to a Raft log. A user's store may have a key `vote` too, so the
    /// store's identity decides.
    #[cfg(all(feature = "server", unix))]
    pub(super) fn is_of_raft_log(&mut self, op: Op<'_>) -> bool {
        use crate::cluster::record::RaftRecord;

        if self.is_raft_log.is_none() && RaftRecord::of(op).is_some() {
            self.is_raft_log = Some(crate::dump::raft_log::is_in(&self.dir));
        }
        self.is_raft_log == Some(true)
    }

    fn read_store_once(&mut self) {
        if !self.has_read_store {
            self.has_read_store = true;
            self.names.extend(names_for_file(&self.dir, self.header.as_ref()).unwrap_or_default());
            self.names.remove(&Keyspace::SYSTEM);
        }
    }
}
