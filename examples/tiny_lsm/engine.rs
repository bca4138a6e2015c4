//! A whole LSM engine, to be read from top to bottom.
//!
//! It promises that **a write survives any crash once `put` or `delete` has returned**. A power
//! loss keeps what was fsynced, and may keep or lose any other change. The fsync of a file saves
//! its bytes, and the fsync of a directory saves the names in it. The promise rests on three rules:
//!
//! 1. A file counts only while the manifest lists it.
//! 2. A file and its name are fsynced before the manifest lists it.
//! 3. A file is removed only after the manifest's edit that drops it has been fsynced.
//!
//! `files.rs` turns writes and edits into bytes, and never fsyncs unless this file asks for it.
//! After any error, drop the engine and open it again, as after a crash.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use super::files::{Directory, Manifest, Result, SsTable, Wal};

/// A memtable with this many keys is flushed. A real engine waits for megabytes.
const MEMTABLE_KEYS_MAX: usize = 4;
/// This many SSTables are compacted into one.
const SSTABLES_MAX: usize = 4;

/// One version of a key.
#[derive(Clone)]
pub(crate) struct Version {
    /// The sequence number, which counts the store's writes.
    pub(crate) seqno: u64,
    /// The value, or `None` for a tombstone, which says that the key was deleted.
    pub(crate) value: Option<String>,
}

/// The newest version of each of some keys, sorted by key.
pub(crate) type Entries = BTreeMap<String, Version>;

pub(crate) struct Engine {
    dir: Directory,
    /// The writes since the last flush, in the order of their arrival, on disk.
    wal: Wal,
    /// The same writes, sorted by key, in memory.
    memtable: Entries,
    /// All earlier writes, in sorted files that never change. The oldest file comes first.
    sstables: Vec<SsTable>,
    manifest: Manifest,
    last_seqno: u64,
}

impl Engine {
    // ----- A put -----

    pub(crate) fn put(&mut self, key: &str, value: &str) -> Result<()> {
        self.write(key, Some(value.to_owned()))
    }

    fn write(&mut self, key: &str, value: Option<String>) -> Result<()> {
        self.last_seqno += 1;
        let version = Version { seqno: self.last_seqno, value };

        self.wal.append(&[(key, version.clone())])?;
        self.wal.fsync()?; // The caller is about to rely on this write.
        self.memtable.insert(key.to_owned(), version);

        if self.memtable.len() >= MEMTABLE_KEYS_MAX {
            self.flush()?;
        }
        if self.sstables.len() >= SSTABLES_MAX {
            self.compact()?;
        }
        Ok(())
    }

    // ----- A flush -----

    /// Saves the memtable as an SSTable, so that its WAL is no longer needed.
    fn flush(&mut self) -> Result<()> {
        // Write the new files. The manifest gives them their numbers, but does not list them yet.
        // A recovery would remove them, and would replay the old WAL.
        let sstable = SsTable::write_flushed(&mut self.manifest, &self.memtable)?;
        sstable.fsync()?; // This file will have the only copy of the memtable.
        let mut new_wal = Wal::create(&mut self.manifest)?;
        new_wal.fsync()?; // Recovery refuses a WAL that lacks its header.
        self.dir.fsync()?; // Recovery must find both files by their names.

        // One edit lists both files and drops the old WAL. It survives whole or not at all.
        self.manifest.append_flush(&sstable, &new_wal)?;
        self.manifest.fsync()?; // Until now, recovery may need the old WAL.

        // This needs no fsync. If a power loss brings the file back, recovery removes it.
        self.dir.remove(&self.wal.name)?;
        self.wal = new_wal;
        self.sstables.push(sstable);
        self.memtable.clear();
        Ok(())
    }

    // ----- A get -----

    /// Searches from the newest data to the oldest. The first version decides, even if it is a
    /// tombstone.
    pub(crate) fn get(&self, key: &str) -> Result<Option<String>> {
        if let Some(version) = self.memtable.get(key) {
            return Ok(version.value.clone());
        }
        for sstable in self.sstables.iter().rev() {
            if let Some(version) = sstable.get(key)? {
                return Ok(version.value);
            }
        }
        Ok(None)
    }

    // ----- A delete -----

    /// Writes a tombstone, which hides the key's older versions in the SSTables.
    pub(crate) fn delete(&mut self, key: &str) -> Result<()> {
        self.write(key, None)
    }

    // ----- A scan -----

    /// Returns every key with its value.
    pub(crate) fn scan(&self) -> Result<BTreeMap<String, String>> {
        let mut entries = self.merge_sstables()?;
        entries.extend(self.memtable.clone());

        let mut pairs = BTreeMap::new();
        for (key, version) in entries {
            if let Some(value) = version.value {
                pairs.insert(key, value);
            }
        }
        Ok(pairs)
    }

    /// Reads the SSTables from the oldest to the newest, so that a newer version replaces an older.
    fn merge_sstables(&self) -> Result<Entries> {
        let mut merged = Entries::new();
        for sstable in &self.sstables {
            merged.extend(sstable.read_all()?);
        }
        Ok(merged)
    }

    // ----- A compaction -----

    /// Replaces all SSTables with one, in the same three steps as a flush.
    fn compact(&mut self) -> Result<()> {
        // No older SSTable will be left, so the tombstones have nothing more to hide.
        let mut merged = self.merge_sstables()?;
        merged.retain(|_, version| version.value.is_some());

        // If every key was deleted, there is no output.
        let mut outputs = Vec::new();
        if !merged.is_empty() {
            let output = SsTable::write_compacted(&mut self.manifest, &self.sstables, &merged)?;
            output.fsync()?; // This file will have the only copy of the merged keys.
            self.dir.fsync()?; // Recovery must find the file by its name.
            outputs.push(output);
        }

        self.manifest.append_compaction(&self.sstables, &outputs)?;
        self.manifest.fsync()?; // Until now, recovery may need the inputs.

        for input in &self.sstables {
            self.dir.remove(&input.name)?;
        }
        self.sstables = outputs;
        Ok(())
    }

    // ----- The manifest -----

    /// Creates a store: an empty WAL, a manifest that lists it, and the file `CURRENT`, which names
    /// the manifest. Until `CURRENT` exists, there is no store, and the next open starts again.
    fn create(dir: &Directory) -> Result<()> {
        dir.remove_unfinished_store()?;
        let (mut manifest, mut wal) = Manifest::create_with_wal(dir)?;
        wal.fsync()?; // Recovery refuses a WAL that lacks its header.
        manifest.fsync()?; // `CURRENT` must not name an empty manifest.

        // A rename is atomic, so `CURRENT` appears whole or not at all.
        let draft = dir.write_draft_of_current()?;
        draft.fsync()?; // A rename does not save the file's bytes.
        dir.fsync()?; // The other names must not appear later than `CURRENT`.
        dir.fsync_parent()?; // The directory has a name too.
        dir.rename(&draft.name, "CURRENT")
    }

    /// Replays the manifest's edits, and returns the names of the files that count. The names are
    /// growing numbers, and `open` takes a higher number to mean newer data.
    fn live_files(manifest: &Manifest) -> BTreeSet<String> {
        let mut live = BTreeSet::new();
        for edit in &manifest.edits_at_open {
            live.retain(|name| !edit.dropped.contains(name));
            live.extend(edit.added.clone());
        }
        live
    }

    // ----- Recovery -----

    /// Opens a store. The engine has no `close`, so every open is a recovery.
    pub(crate) fn open(path: &Path) -> Result<Engine> {
        let dir = Directory::lock(path)?;
        if !dir.contains("CURRENT")? {
            Engine::create(&dir)?;
        }

        // Read everything before changing anything, so that a corrupt store stays as it is.
        let mut manifest = Manifest::read(&dir)?;
        let live = Engine::live_files(&manifest);
        let mut sstables = Vec::new();
        for name in live.iter().filter(|name| name.ends_with(".sst")) {
            sstables.push(SsTable::open(&manifest, name)?);
        }

        // The memtable died with the process, so replay the WAL that the manifest lists.
        let (mut wal, writes) = Wal::read(&manifest)?;
        let mut memtable = Entries::new();
        let mut last_seqno = manifest.last_flushed_seqno();
        for (key, version) in writes {
            last_seqno = version.seqno;
            memtable.insert(key, version);
        }

        // A crash during an append leaves a torn tail, which its checksum reveals. No caller relies
        // on those bytes, but a shorter append would leave a part of them behind.
        wal.cut_torn_tail()?;
        manifest.cut_torn_tail()?;

        // After a kill, some of what was just read may be only in the page cache.
        wal.fsync()?; // A get must not return a write that a power loss can still undo.
        manifest.fsync()?; // The files that its last edit dropped are removed next.
        dir.fsync()?; // `CURRENT` may be new.

        // Any other file is an orphan of an interrupted flush or compaction.
        for name in dir.wals_and_sstables()? {
            if !live.contains(&name) {
                dir.remove(&name)?;
            }
        }
        Ok(Engine { dir, wal, memtable, sstables, manifest, last_seqno })
    }
}
