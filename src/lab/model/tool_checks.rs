//! Checks that the inspection tools read the same content from a store's files as the engine does.

use std::collections::BTreeSet;
use std::path::Path;

use super::oracle::{Pairs, Violation, ensure, expect_ok, first_difference};
use crate::inspect::bytes::ByteUse;
use crate::inspect::check::{CheckOptions, check};
use crate::inspect::diff::{DiffItem, DiffTotals, diff, side};
use crate::inspect::du::du;
use crate::inspect::find::{FindItem, KeyQuery, VersionFate, find};
use crate::inspect::inventory::StoreView;
use crate::inspect::versions::VersionQuery;
use crate::vfs::Vfs;
use crate::{Error, KeyInterval, Keyspace};

/// Checks the output of `check`, `diff`, `find` and `du` against the store's expected content. The
/// store must not be written to meanwhile.
///
/// # Errors
/// The first difference.
pub(super) fn check_tools(
    vfs: &dyn Vfs,
    dir: &Path,
    content: &Pairs,
    now_ms: u64,
) -> Result<(), Violation> {
    ensure_intact(vfs, dir)?;

    let mut listed_pairs = pairs_by_diff(vfs, dir, now_ms)?;
    // `diff` omits the system keyspace.
    let own = content.iter().filter(|(key, _)| Keyspace::split(key).0 == Keyspace::SYSTEM);
    listed_pairs.extend(own.map(|(key, value)| (key.clone(), value.clone())));
    if let Some(Violation { expected, found }) = first_difference(content, &listed_pairs) {
        return Err(Violation::new(expected, format!("{found}, according to `diff`")));
    }

    let view = expect_ok("opening the store's files for inspection", StoreView::take(vfs, dir))?;
    let mut keyspaces: BTreeSet<Keyspace> =
        content.keys().map(|key| Keyspace::split(key).0).collect();
    keyspaces.insert(Keyspace::DEFAULT);
    let mut returned = BTreeSet::new();
    for keyspace in keyspaces {
        let first = keyspace.key("").into_stored();
        let found = find(vfs, &view, KeyQuery::Prefix(&first), now_ms, &mut |item| {
            if let FindItem::Version(version, VersionFate::Returned, _) = item {
                returned.insert(version.key.to_vec());
            }
            Ok::<(), Error>(())
        });
        expect_ok("`find`", found)?;
    }
    if let Some(key) = content.keys().find(|key| !returned.contains(*key)) {
        let found = "no readable value, according to `find`";
        return Err(Violation::new(format!("a value for {}", key.escape_ascii()), found));
    }
    let count = content.len();
    let found = returned.len();
    ensure(
        found == count,
        format_args!("{count} keys"),
        format_args!("{found}, according to `find`"),
    )?;

    let entries = usage(vfs, dir, now_ms)?;
    let live = entries.live_in_tables + entries.live_in_wals;
    let found = format_args!("{live}, according to `du`");
    ensure(live == count as u64, format_args!("{count} live values"), found)
}

/// Returns every pair outside the system keyspace, by running `diff` between the store and an empty
/// key range.
///
/// # Errors
/// When `diff` fails or finds corruption.
pub(super) fn pairs_by_diff(vfs: &dyn Vfs, dir: &Path, now_ms: u64) -> Result<Pairs, Violation> {
    let none = KeyInterval { from: Some(Vec::new()), to: Some(Vec::new()) };
    let of = |range| expect_ok("`diff`", side(vfs, dir, range, now_ms));
    let sides = (of(&KeyInterval::default())?, of(&none)?);
    let mut pairs = Pairs::new();
    let mut totals = DiffTotals::default();
    let done = diff(sides, /* is_one_keyspace */ false, &mut totals, &mut |item| {
        if let DiffItem::Key { key, old: Some((value, _)), .. } = item {
            pairs.insert(key.to_vec(), value.to_vec());
        }
        Ok::<(), Error>(())
    });
    expect_ok("`diff`", done)?;
    let corrupt = totals.corrupt;
    ensure(corrupt == 0, "no corruption", format_args!("{corrupt} findings, according to `diff`"))?;
    Ok(pairs)
}

/// Checks that `check` finds no corruption.
///
/// # Errors
/// The first finding.
pub(crate) fn ensure_intact(vfs: &dyn Vfs, dir: &Path) -> Result<(), Violation> {
    let corruption = expect_ok("`check`", corruption_in(vfs, dir))?;
    match corruption {
        Some(found) => Err(Violation::new("an intact store", found)),
        None => Ok(()),
    }
}

/// Returns the first corruption that `check` finds, or else the first file that it cannot read.
pub(crate) fn corruption_in(vfs: &dyn Vfs, dir: &Path) -> crate::Result<Option<String>> {
    let mut first = None;
    let report = check(vfs, dir, &CheckOptions::default(), &mut |finding| {
        if finding.is_corruption() {
            first.get_or_insert_with(|| finding.to_string());
        }
        Ok::<(), Error>(())
    })?;
    let first = first.or_else(|| report.failed.first().map(ToString::to_string));
    Ok(first.or_else(|| (!report.is_sound()).then(String::new)))
}

/// The entry counts that `du` reports.
pub(super) struct EntryCounts {
    pub(super) live_in_tables: u64,
    pub(super) live_in_wals: u64,
    /// Obsolete versions in SSTables.
    pub(super) shadowed: u64,
    /// Tombstones in SSTables.
    pub(super) tombstones: u64,
}

/// Returns the entry counts from `du`.
///
/// # Errors
/// When `du` fails.
pub(super) fn usage(vfs: &dyn Vfs, dir: &Path, now_ms: u64) -> Result<EntryCounts, Violation> {
    let view = expect_ok("opening the store's files for inspection", StoreView::take(vfs, dir))?;
    let query = VersionQuery { now_ms, ..VersionQuery::default() };
    let du = expect_ok("`du`", du(vfs, &view, None, query, &mut |_| Ok::<(), Error>(())))?;
    Ok(EntryCounts {
        live_in_tables: du.sums.of(ByteUse::Live).count,
        live_in_wals: du.sums.of(ByteUse::WalLive).count,
        shadowed: du.sums.of(ByteUse::Shadowed).count,
        tombstones: du.sums.of(ByteUse::Tombstones).count,
    })
}
