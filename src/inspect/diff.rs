//! Compares the visible values of two stores, two SSTables, or a store and an SSTable, key by key.
//!
//! Both sides are read once, in key order, with one key-value pair per side in memory. A single
//! SSTable is treated as a store of its own: only the newest version of each key is used, and a
//! tombstone means that the key is absent.

use std::cmp::Ordering;
use std::path::Path;

use serde::Serialize;

use super::finding::Finding;
use super::inventory::StoreView;
use super::versions::{DeadReason, Progress, VersionQuery, Versions};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::keyspace::Keyspace;
use crate::vfs::{Access, Vfs};

/// A difference, or a problem on one side.
#[derive(Debug)]
pub enum DiffItem<'a> {
    /// A key whose values differ.
    Key {
        /// The key as it is stored.
        key: &'a [u8],
        /// The key's value and attributes on the first side, or `None` if the key is absent there.
        old: Option<(&'a [u8], Attributes)>,
        /// The key's value and attributes on the second side, or `None` if the key is absent there.
        new: Option<(&'a [u8], Attributes)>,
    },
    /// A corrupt region. Any keys in it are treated as absent.
    Finding(&'a Finding),
    /// Progress in reading the SSTables.
    Progress(Progress),
}

/// The result of a comparison.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct DiffTotals {
    /// Keys that only the second side has.
    pub added: u64,
    /// Keys that only the first side has.
    pub removed: u64,
    /// Keys whose values differ.
    pub changed: u64,
    /// Keys whose values are equal.
    pub equal: u64,
    /// The number of findings that are corruption.
    #[serde(rename = "damaged")]
    pub corrupt: u64,
    /// Keys that were not compared, or were compared only in part.
    #[serde(flatten)]
    pub left_out: LeftOut,
    /// Bytes read from the SSTables of both sides.
    #[serde(skip)]
    pub read: Progress,
}

/// Counts the keys of another engine that are not plain key-value pairs.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct LeftOut {
    /// Keys with merge operands that could not be merged, usually because the operator is unknown.
    #[serde(skip_serializing_if = "is_zero")]
    pub unmerged: u64,
    /// Keys with wide columns besides their value.
    #[serde(skip_serializing_if = "is_zero")]
    pub wide: u64,
}

#[allow(clippy::trivially_copy_pass_by_ref, reason = "serde passes a reference")]
fn is_zero(count: &u64) -> bool {
    *count == 0
}

impl DiffTotals {
    /// Whether no key differs.
    #[must_use]
    pub fn is_equal(&self) -> bool {
        self.added + self.removed + self.changed == 0
    }
}

/// The callback that [`diff`] calls with each difference or problem.
pub type DiffVisitor<'v, E> = dyn FnMut(DiffItem<'_>) -> Result<(), E> + 'v;

/// Opens one side of a comparison: a store's directory or an SSTable.
///
/// # Errors
/// As [`StoreView::take`], and [`Error::NotOurs`] for a file that is not an SSTable.
pub fn side(vfs: &dyn Vfs, path: &Path, range: &KeyInterval, now_ms: u64) -> Result<Versions> {
    let range = range.clone();
    if super::live_files::is_dir(vfs, path) {
        let query = VersionQuery { range, values: true, dead_files: false, now_ms };
        return Versions::of_store(vfs, &StoreView::take(vfs, path)?, query);
    }
    Versions::of_table(vfs.open(path, Access::Read)?, range)
}

/// Compares two sides and adds to the totals. The stores' internal keys are left out.
///
/// Both sides must be sorted by keyspace, then by key. Set `is_one_keyspace` if each side holds a
/// single keyspace. The keyspace numbers are then ignored, so they may differ.
pub fn diff<E: From<Error>>(
    (a, b): (Versions, Versions),
    is_one_keyspace: bool,
    totals: &mut DiffTotals,
    visit: &mut DiffVisitor<'_, E>,
) -> Result<(), E> {
    let mut a = VisiblePairs::new(a);
    let mut b = VisiblePairs::new(b);
    a.advance(totals, visit)?;
    b.advance(totals, visit)?;

    loop {
        let order = match (a.is_valid, b.is_valid) {
            (false, false) => return Ok(()),
            (true, false) => Ordering::Less,
            (false, true) => Ordering::Greater,
            (true, true) if is_one_keyspace => {
                Keyspace::split(&a.pair.key).1.cmp(Keyspace::split(&b.pair.key).1)
            }
            (true, true) => a.pair.key.cmp(&b.pair.key),
        };

        let key = if order.is_le() { &a.pair.key } else { &b.pair.key };
        let old = order.is_le().then_some((&*a.pair.value, a.pair.attributes));
        let new = order.is_ge().then_some((&*b.pair.value, b.pair.attributes));
        let either = |has: fn(&VisiblePairs) -> bool| {
            (order.is_le() && has(&a)) || (order.is_ge() && has(&b))
        };
        let is_unmerged = either(|it| it.pair.is_unmerged);
        totals.left_out.wide += u64::from(either(|it| it.pair.is_wide));

        let count = match (old, new) {
            _ if is_unmerged => &mut totals.left_out.unmerged,
            _ if old == new => &mut totals.equal,
            (Some(_), Some(_)) => &mut totals.changed,
            (_, None) => &mut totals.removed,
            (None, _) => &mut totals.added,
        };
        *count += 1;
        if old != new && !is_unmerged {
            visit(DiffItem::Key { key, old, new })?;
        }

        if order.is_le() {
            a.advance(totals, visit)?;
        }
        if order.is_ge() {
            b.advance(totals, visit)?;
        }
    }
}

/// A key with the value that a read returns.
#[derive(Debug, Default)]
pub(crate) struct VisiblePair {
    pub(crate) key: Vec<u8>,
    pub(crate) value: Vec<u8>,
    pub(crate) attributes: Attributes,
    /// Whether `value` is only the newest merge operand.
    pub(crate) is_unmerged: bool,
    /// Whether the key has wide columns besides its value.
    pub(crate) is_wide: bool,
    /// The names of the last such columns.
    pub(crate) column_names: Vec<Vec<u8>>,
}

/// An iterator over the visible key-value pairs of one side.
pub(crate) struct VisiblePairs {
    pub(crate) versions: Versions,
    /// The current pair. If there is none, its key is the last key seen.
    pub(crate) pair: VisiblePair,
    has_seen_key: bool,
    is_valid: bool,
    read: Progress,
}

impl VisiblePairs {
    pub(crate) fn new(versions: Versions) -> VisiblePairs {
        VisiblePairs {
            versions,
            pair: VisiblePair::default(),
            has_seen_key: false,
            is_valid: false,
            read: Progress::default(),
        }
    }

    /// Moves to the next pair, and reports problems found on the way.
    fn advance<E: From<Error>>(
        &mut self,
        totals: &mut DiffTotals,
        visit: &mut DiffVisitor<'_, E>,
    ) -> Result<(), E> {
        self.is_valid = self.seek()?;
        for finding in self.versions.take_findings() {
            totals.corrupt += u64::from(finding.is_corruption());
            visit(DiffItem::Finding(&finding))?;
        }
        if let Some(progress) = self.versions.progress() {
            totals.read.done += progress.done - self.read.done;
            totals.read.total += progress.total - self.read.total;
            self.read = progress;
            visit(DiffItem::Progress(totals.read))?;
        }
        Ok(())
    }

    /// Moves to the next pair, and returns whether there is one.
    pub(crate) fn seek(&mut self) -> Result<bool> {
        let is_foreign = self.versions.is_foreign();
        let is_readable = |dead: DeadReason| is_foreign && dead.is_read_if_foreign();
        while let Some(version) = self.versions.next()? {
            let is_repeated = self.has_seen_key && self.pair.key == version.key;
            if is_repeated || !version.dead.is_none_or(is_readable) {
                continue;
            }
            self.has_seen_key = true;
            self.pair.key.clear();
            self.pair.key.extend_from_slice(version.key);

            if !version.is_value() || Keyspace::split(version.key).0 == Keyspace::SYSTEM {
                continue;
            }
            self.pair.attributes = version.attributes;
            self.pair.is_unmerged = version.detail.is_operand;
            self.pair.is_wide = !version.detail.columns.is_empty();
            if self.pair.is_wide {
                self.pair.column_names =
                    version.detail.columns.iter().map(|(name, _)| name.clone()).collect();
            }
            self.pair.value.clear();
            self.pair.value.extend_from_slice(version.value);

            if self.versions.resolve(&mut self.pair)? {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
