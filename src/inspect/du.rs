//! What the bytes in a store's directory are used for.
//!
//! Every byte of every file has exactly one use, so the sums add up to the directory's size. A data
//! block is shared among its versions as [`KeyVersion::bytes`] says. A version is live if a read
//! returns it, which is known after one pass over all tables and logs in key order.

use super::bytes::{ByteSums, ByteUse, Sum};
use super::finding::Finding;
use super::store;
use super::versions::{Dead, KeyVersion, LastKey, Progress, VersionQuery, Versions};
use super::view::View;
use crate::error::{Error, Result};
use crate::format::keyspace::Keyspace;
use crate::format::names::FileName;
use crate::types::ValueKind;
use crate::vfs::{Vfs, open_if_there};

/// The space used by keys with one prefix.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PrefixSum {
    /// The prefix.
    pub prefix: Vec<u8>,
    /// Versions that a read returns, in tables and logs.
    pub live: Sum,
    /// Older versions, and expired ones.
    pub shadowed: Sum,
    /// Tombstones.
    pub tombstones: Sum,
}

/// Something to report during the count.
#[derive(Debug)]
pub enum DuItem<'a> {
    /// The sums for a prefix, now complete.
    Prefix(&'a PrefixSum),
    /// A problem; its bytes count as damaged, or under their usual use.
    Finding(&'a Finding),
    /// Progress in reading the tables.
    Progress(Progress),
}

/// The result for a directory.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Du {
    /// Bytes by use.
    pub sums: ByteSums,
    /// Files counted.
    pub files: u64,
    /// Findings that are damage.
    pub damaged: u64,
}

/// Counts every byte in a store's directory, but not in subdirectories. With `by_prefix`, also sums
/// up keys by their first bytes, as many as that, in key order and by keyspace.
pub fn du<E: From<Error>>(
    vfs: &dyn Vfs,
    view: &View,
    by_prefix: Option<usize>,
    wanted: VersionQuery,
    visit: &mut dyn FnMut(DuItem<'_>) -> Result<(), E>,
) -> Result<Du, E> {
    let mut versions = Versions::of_store(vfs, view, wanted)?;
    let mut count = DuCounter {
        du: Du::default(),
        by_prefix,
        prefix: None,
        key: LastKey::default(),
        decided: false,
    };
    count.files(vfs, view)?;
    let mut more = true;
    while more {
        let version = versions.next()?;
        more = version.is_some();
        if let Some(done) = version.and_then(|version| count.version(&version)) {
            visit(DuItem::Prefix(&done))?;
        }
        for finding in versions.take_findings() {
            count.du.damaged += u64::from(finding.is_damage());
            visit(DuItem::Finding(&finding))?;
        }
        if let Some(progress) = versions.progress() {
            visit(DuItem::Progress(progress))?;
        }
    }
    if let Some(last) = &count.prefix {
        visit(DuItem::Prefix(last))?;
    }
    count.du.sums.add_all(versions.overhead());
    Ok(count.du)
}

struct DuCounter {
    du: Du,
    by_prefix: Option<usize>,
    prefix: Option<PrefixSum>,
    /// The last version's key, and whether the version that a read returns was already seen.
    key: LastKey,
    decided: bool,
}

impl DuCounter {
    /// Counts a version; returns the previous prefix if it is complete.
    fn version(&mut self, version: &KeyVersion<'_>) -> Option<PrefixSum> {
        self.decided &= !self.key.move_to(version.key);
        let done = self.turn_to(version.key);
        let in_log = version.place.table.is_none();
        if version.dead.is_some() {
            // Operations past the end that recovery found are counted with the log.
            let reason = if in_log { ByteUse::LogDead } else { ByteUse::Orphans };
            if version.dead != Some(Dead::BehindEnd) {
                self.du.sums.add(reason, version.bytes, 1);
            }
            return done;
        }
        let is_first = !std::mem::replace(&mut self.decided, true);
        let (reason, in_prefix) = match (version.kind, is_first) {
            (ValueKind::Delete | ValueKind::DeleteRange, _) => {
                ([ByteUse::Tombstones, ByteUse::LogTombstones], 2)
            }
            _ if is_first && version.is_value() => ([ByteUse::Live, ByteUse::LogLive], 0),
            (ValueKind::Put | ValueKind::PutWith, _) => {
                ([ByteUse::Shadowed, ByteUse::LogShadowed], 1)
            }
        };
        self.du.sums.add(reason[usize::from(in_log)], version.bytes, 1);
        if let Some(prefix) = &mut self.prefix {
            let sums = [&mut prefix.live, &mut prefix.shadowed, &mut prefix.tombstones];
            sums[in_prefix].add(version.bytes, 1);
        }
        done
    }

    /// Starts a new prefix if `key` has another; returns the previous one.
    fn turn_to(&mut self, key: &[u8]) -> Option<PrefixSum> {
        let prefix = Keyspace::first_bytes(key, self.by_prefix?);
        if self.prefix.as_ref().is_some_and(|sum| sum.prefix == prefix) {
            return None;
        }
        self.prefix.replace(PrefixSum { prefix: prefix.to_vec(), ..PrefixSum::default() })
    }

    /// Counts files that are not broken down further.
    fn files(&mut self, vfs: &dyn Vfs, view: &View) -> Result<()> {
        self.du.files = (view.tables.len() + view.logs.len()) as u64;
        if let Some(manifest) = &view.manifest {
            self.du.sums.add(ByteUse::Manifest, manifest.size()?, 1);
            self.du.files += 1;
        }
        for (name, path) in view.others() {
            let what = match name {
                FileName::Manifest(_) => ByteUse::History,
                FileName::OldLog(_) => ByteUse::OldLogs,
                FileName::Current | FileName::Lock => ByteUse::Names,
                FileName::Table(_)
                | FileName::Log(_)
                | FileName::TableAside(_)
                | FileName::CurrentTemp
                | FileName::CheckpointTemp => ByteUse::Orphans,
                FileName::Other if store::is_dir(vfs, &path) => continue,
                FileName::Other => ByteUse::Unknown,
            };
            if let Some(file) = open_if_there(vfs, &path)? {
                self.du.sums.add(what, file.size()?, 1);
                self.du.files += 1;
            }
        }
        Ok(())
    }
}
