//! Breaks down the disk usage of a store's directory.
//!
//! Every byte of every file belongs to exactly one category, so the sums add up to the directory's
//! size. A data block's size is divided among its key versions; see [`KeyVersion::bytes`]. A
//! version is live if a read returns it. One pass over all SSTables and WALs in key order
//! determines that.

use super::bytes::{ByteSums, ByteUse, Sum};
use super::finding::Finding;
use super::inventory::StoreView;
use super::live_files;
use super::versions::{DeadReason, KeyVersion, LastKey, Progress, VersionQuery, Versions};
use crate::error::{Error, Result};
use crate::format::filename::{FileName, RESERVE, SETTINGS, SETTINGS_TEMP, is_table_kept};
use crate::format::keyspace::Keyspace;
use crate::types::ValueKind;
use crate::vfs::{Vfs, open_if_exists};

/// The space used by keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixSum {
    /// The prefix.
    pub prefix: Vec<u8>,
    /// The live versions, in SSTables and WALs.
    pub live: Sum,
    /// Shadowed and expired versions.
    pub shadowed: Sum,
    /// Tombstones.
    pub tombstones: Sum,
}

impl PrefixSum {
    /// The total size in bytes of all versions with this prefix.
    #[must_use]
    pub fn bytes(&self) -> u64 {
        self.live.bytes + self.shadowed.bytes + self.tombstones.bytes
    }
}

/// Where the prefix of a key ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PrefixCut {
    /// After this many bytes. Prefixes are reported in key order.
    Bytes(usize),
    /// After this many occurrences of the separator, or after the last occurrence if there are
    /// fewer. A key without the separator has the empty prefix. A prefix is reported after the
    /// longer prefixes that begin with it.
    Separator(Vec<u8>, usize),
}

impl PrefixCut {
    /// The prefix of a stored key, with its keyspace.
    fn of<'k>(&self, stored: &'k [u8]) -> &'k [u8] {
        let size = match self {
            PrefixCut::Bytes(size) => *size,
            PrefixCut::Separator(separator, depth) => {
                let key = Keyspace::split(stored).1;
                let next = |end: &usize| {
                    let at = (*end..key.len()).find(|at| key[*at..].starts_with(separator))?;
                    Some(at + separator.len())
                };
                std::iter::successors(next(&0), next).take(*depth).last().unwrap_or(0)
            }
        };
        Keyspace::first_bytes(stored, size)
    }
}

/// Keeps the prefixes that use the most space, and sums up all others.
#[derive(Debug)]
pub struct LargestPrefixes {
    limit: usize,
    /// The candidates for the largest prefixes; at most `2 * limit`.
    largest: Vec<PrefixSum>,
    /// The number of prefixes that were removed from `largest`.
    other_count: u64,
    /// The sum of those prefixes.
    others: PrefixSum,
}

impl LargestPrefixes {
    /// Creates a collector that keeps the `limit` largest prefixes.
    #[must_use]
    pub fn new(limit: usize) -> LargestPrefixes {
        LargestPrefixes { limit, largest: Vec::new(), other_count: 0, others: PrefixSum::default() }
    }

    /// Adds the sums of one prefix.
    pub fn add(&mut self, sum: &PrefixSum) {
        self.largest.push(sum.clone());
        if self.largest.len() / 2 >= self.limit {
            self.trim();
        }
    }

    /// Returns the largest prefixes in descending order of size, and the number and sum of all
    /// other prefixes.
    #[must_use]
    pub fn finish(mut self) -> (Vec<PrefixSum>, (u64, PrefixSum)) {
        self.trim();
        (self.largest, (self.other_count, self.others))
    }

    fn trim(&mut self) {
        self.largest.sort_by(|a, b| b.bytes().cmp(&a.bytes()).then(a.prefix.cmp(&b.prefix)));
        for sum in self.largest.drain(self.limit.min(self.largest.len())..) {
            self.other_count += 1;
            self.others.live.add(sum.live.bytes, sum.live.count);
            self.others.shadowed.add(sum.shadowed.bytes, sum.shadowed.count);
            self.others.tombstones.add(sum.tombstones.bytes, sum.tombstones.count);
        }
    }
}

/// An event that [`du`] reports while it runs.
#[derive(Debug)]
pub enum DuItem<'a> {
    /// The sums for a prefix, now complete.
    Prefix(&'a PrefixSum),
    /// A problem. The affected bytes are counted either as corrupt or in their usual category.
    Finding(&'a Finding),
    /// Progress in reading the SSTables.
    Progress(Progress),
}

/// The result for a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Du {
    /// Byte counts by usage category.
    pub sums: ByteSums,
    /// Files counted.
    pub files: u64,
    /// The number of findings that are corruption.
    pub corrupt: u64,
}

/// Counts every byte in a store's directory, but not in subdirectories. With `by_prefix`, also sums
/// up keys by their keyspace and prefix.
pub fn du<E: From<Error>>(
    vfs: &dyn Vfs,
    view: &StoreView,
    by_prefix: Option<PrefixCut>,
    query: VersionQuery,
    visit: &mut dyn FnMut(DuItem<'_>) -> Result<(), E>,
) -> Result<Du, E> {
    let versions = Versions::of_store(vfs, view, query)?;
    let mut files = Du::default();
    files.add_files(vfs, view)?;
    with_versions(files, versions, by_prefix, visit)
}

/// Adds the usage of the SSTables and WALs to `du`, which already covers the other files.
pub(crate) fn with_versions<E: From<Error>>(
    du: Du,
    mut versions: Versions,
    by_prefix: Option<PrefixCut>,
    visit: &mut dyn FnMut(DuItem<'_>) -> Result<(), E>,
) -> Result<Du, E> {
    let mut count =
        DuCounter { du, by_prefix, prefixes: Vec::new(), key: LastKey::default(), decided: false };
    let mut more = true;
    while more {
        let version = versions.next()?;
        more = version.is_some();
        if let Some(version) = version {
            while let Some(done) = count.advance_to(version.key) {
                visit(DuItem::Prefix(&done))?;
            }
            count.version(&version);
        }

        for finding in versions.take_findings() {
            count.du.corrupt += u64::from(finding.is_corruption());
            visit(DuItem::Finding(&finding))?;
        }
        if let Some(progress) = versions.progress() {
            visit(DuItem::Progress(progress))?;
        }
    }

    for last in count.prefixes.iter().rev() {
        visit(DuItem::Prefix(last))?;
    }
    count.du.sums.add_all(versions.overhead());
    Ok(count.du)
}

struct DuCounter {
    du: Du,
    by_prefix: Option<PrefixCut>,
    /// The prefixes that may still get more keys. Each is a prefix of the next, and the last
    /// belongs to the current key.
    prefixes: Vec<PrefixSum>,
    /// The key of the previous version.
    key: LastKey,
    /// Whether the scan has already seen a value or tombstone for `key`. Such a version hides all
    /// older ones.
    decided: bool,
}

impl DuCounter {
    fn version(&mut self, version: &KeyVersion<'_>) {
        if self.key.move_to(version.key) {
            self.decided = false;
        }

        let in_wal = version.place.table.is_none();
        // Without a manifest, the sequence numbers tell which version is live.
        if version.dead.is_some_and(|reason| reason != DeadReason::NoManifest) {
            // Bytes past the recovered end of a WAL are already counted in the WAL's overhead.
            let category = if in_wal { ByteUse::WalDead } else { ByteUse::Orphans };
            if version.dead != Some(DeadReason::BehindEnd) {
                self.du.sums.add(category, version.bytes, 1);
            }
            return;
        }

        let is_first = !self.decided;
        self.decided |= !version.detail.is_operand;
        let is_tombstone = matches!(version.kind, ValueKind::Delete | ValueKind::DeleteRange);
        let is_live = is_first && version.is_value();
        let (table_category, wal_category) = if is_tombstone {
            (ByteUse::Tombstones, ByteUse::WalTombstones)
        } else if is_live {
            (ByteUse::Live, ByteUse::WalLive)
        } else {
            (ByteUse::Shadowed, ByteUse::WalShadowed)
        };
        let category = if in_wal { wal_category } else { table_category };
        self.du.sums.add(category, version.bytes, 1);

        if let Some(prefix) = self.prefixes.last_mut() {
            let sum = if is_tombstone {
                &mut prefix.tombstones
            } else if is_live {
                &mut prefix.live
            } else {
                &mut prefix.shadowed
            };
            sum.add(version.bytes, 1);
        }
    }

    /// Removes and returns a prefix that is complete now that the scan has reached `key`.
    ///
    /// Call this method until it returns `None`. If the prefix of `key` is new, the final call also
    /// adds empty sums for that prefix.
    fn advance_to(&mut self, key: &[u8]) -> Option<PrefixSum> {
        let cut = self.by_prefix.as_ref()?;
        let prefix = cut.of(key);
        match self.prefixes.last() {
            Some(last) if last.prefix == prefix => return None,
            // With a separator, a prefix is not complete while the scan is in a longer prefix that
            // begins with it. Keys of the shorter prefix can sort both before and after those of
            // the longer prefix.
            Some(last)
                if matches!(cut, PrefixCut::Bytes(_)) || !prefix.starts_with(&last.prefix) =>
            {
                return self.prefixes.pop();
            }
            _ => self.prefixes.push(PrefixSum { prefix: prefix.to_vec(), ..PrefixSum::default() }),
        }
        None
    }
}

impl Du {
    /// Counts files that are not broken down further.
    fn add_files(&mut self, vfs: &dyn Vfs, view: &StoreView) -> Result<()> {
        self.files = (view.tables.len() + view.wals.len()) as u64;
        if let Some(manifest) = &view.manifest {
            self.sums.add(ByteUse::Manifest, manifest.size()?, 1);
            self.files += 1;
        }

        for (name, path) in view.others() {
            let what = match name {
                FileName::Manifest(_) => ByteUse::History,
                FileName::OldWal(_) => ByteUse::OldLogs,
                // An `.ingest.old` file is a second link to an ingested SSTable, so it takes no
                // extra space while that SSTable is live.
                FileName::TableAside(number) if is_table_kept(&path) => {
                    match view.state.as_ref().and_then(|state| state.tree.table(number)) {
                        Some(_) => continue,
                        None => ByteUse::OldLogs,
                    }
                }
                FileName::Current | FileName::Lock => ByteUse::Names,
                FileName::Table(_)
                | FileName::Log(_)
                | FileName::TableAside(_)
                | FileName::CurrentTemp
                | FileName::CheckpointTemp => ByteUse::Orphans,
                FileName::Other if live_files::is_dir(vfs, &path) => continue,
                // The reserve is space that the WAL may need on a full disk.
                FileName::Other if path.ends_with(RESERVE) => ByteUse::WalUnused,
                FileName::Other if path.ends_with(SETTINGS) => ByteUse::Names,
                FileName::Other if path.ends_with(SETTINGS_TEMP) => ByteUse::Orphans,
                FileName::Other => ByteUse::Unknown,
            };

            if let Some(file) = open_if_exists(vfs, &path)? {
                self.sums.add(what, file.size()?, 1);
                self.files += 1;
            }
        }
        Ok(())
    }
}
