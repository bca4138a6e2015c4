//! Tracks which files outside the record are synced. If a file of `--ignore` is renamed or linked to a
//! recorded name, its contents may already be durable.

use std::collections::HashMap;
use std::fs::Metadata;
use std::time::SystemTime;

use super::handle::{Identity, identity};

/// The size and the modification time, which reveal changes other than writes.
#[derive(PartialEq, Eq)]
struct Version {
    size: u64,
    modified: Option<SystemTime>,
}

#[derive(Default)]
pub(super) struct SyncedOutside {
    /// The synced version of each file, or `None` if the program has written the file since.
    files: HashMap<Identity, Option<Version>>,
    /// When the program last synced the whole file system.
    all_synced_at: Option<SystemTime>,
}

impl SyncedOutside {
    pub(super) fn insert(&mut self, file: &Metadata) {
        self.files.insert(identity(file), Some(version(file)));
    }

    pub(super) fn insert_all(&mut self) {
        self.files.retain(|_, synced| synced.is_some());
        self.all_synced_at = Some(SystemTime::now());
    }

    pub(super) fn remove(&mut self, file: &Metadata) {
        self.files.insert(identity(file), None);
    }

    /// Whether the file has no unsynced contents.
    pub(super) fn contains(&self, file: &Metadata) -> bool {
        if file.len() == 0 {
            return true;
        }
        let is_older = |time: SystemTime| file.modified().is_ok_and(|modified| modified <= time);
        match self.files.get(&identity(file)) {
            Some(None) => false,
            Some(Some(synced)) if *synced == version(file) => true,
            _ => self.all_synced_at.is_some_and(is_older),
        }
    }
}

fn version(file: &Metadata) -> Version {
    Version { size: file.len(), modified: file.modified().ok() }
}
