//! What the tools read from the files of a store must be what the store itself says.

use std::collections::BTreeSet;
use std::path::Path;

use super::oracle::{Broken, Pairs, failing, first_difference};
use crate::inspect::bytes::ByteUse;
use crate::inspect::check::{CheckOptions, check};
use crate::inspect::diff::{DiffItem, DiffTotals, diff, side};
use crate::inspect::du::du;
use crate::inspect::find::{FindItem, Sought, VersionFate, find};
use crate::inspect::versions::{KeyRange, VersionQuery};
use crate::inspect::view::View;
use crate::vfs::Vfs;
use crate::{Error, Keyspace};

/// Checks the answers of `check`, `diff`, `find` and `du` about a store with this content. Nobody may write to it.
///
/// # Errors
/// The first that differs.
pub(super) fn agree(vfs: &dyn Vfs, dir: &Path, content: &Pairs, now_ms: u64) -> Result<(), Broken> {
    sound(vfs, dir)?;
    let mut shown = listed(vfs, dir, now_ms)?;
    // `diff` leaves out the store's own keys.
    let own = content.iter().filter(|(key, _)| Keyspace::split(key).0 == Keyspace::SYSTEM);
    shown.extend(own.map(|(key, value)| (key.clone(), value.clone())));
    if let Some(Broken { expected, found }) = first_difference(content, &shown) {
        return Err(Broken::new(expected, format!("{found}, by `diff`")));
    }
    let view = failing("a look at the files", View::take(vfs, dir))?;
    let mut keyspaces: BTreeSet<Keyspace> =
        content.keys().map(|key| Keyspace::split(key).0).collect();
    keyspaces.insert(Keyspace::DEFAULT);
    let mut returned = BTreeSet::new();
    for keyspace in keyspaces {
        let first = keyspace.key("").into_stored();
        let found = find(vfs, &view, Sought::Prefix(&first), now_ms, &mut |item| {
            if let FindItem::Version(version, VersionFate::Returned, _) = item {
                returned.insert(version.key.to_vec());
            }
            Ok::<(), Error>(())
        });
        failing("`find`", found)?;
    }
    if let Some(key) = content.keys().find(|key| !returned.contains(*key)) {
        let found = "a read returns nothing, by `find`";
        return Err(Broken::new(format!("a value for {}", key.escape_ascii()), found));
    }
    if returned.len() != content.len() {
        let found = format!("{}, by `find`", returned.len());
        return Err(Broken::new(format!("{} keys", content.len()), found));
    }
    let sums = usage(vfs, dir, now_ms)?;
    match sums[0] + sums[1] == content.len() as u64 {
        true => Ok(()),
        false => {
            let found = format!("{}, by `du`", sums[0] + sums[1]);
            Err(Broken::new(format!("{} live values", content.len()), found))
        }
    }
}

/// Every pair outside the store's own keyspace, as `diff` reads it when the other side has none.
///
/// # Errors
/// When it fails or finds damage.
pub(super) fn listed(vfs: &dyn Vfs, dir: &Path, now_ms: u64) -> Result<Pairs, Broken> {
    let none = KeyRange { from: Some(Vec::new()), to: Some(Vec::new()) };
    let of = |range| failing("`diff`", side(vfs, dir, range, now_ms));
    let sides = (of(&KeyRange::default())?, of(&none)?);
    let mut pairs = Pairs::new();
    let mut totals = DiffTotals::default();
    let done = diff(sides, false, &mut totals, &mut |item| {
        if let DiffItem::Key { key, old: Some((value, _)), .. } = item {
            pairs.insert(key.to_vec(), value.to_vec());
        }
        Ok::<(), Error>(())
    });
    failing("`diff`", done)?;
    match totals.damaged {
        0 => Ok(pairs),
        damaged => Err(Broken::new("no damage", format!("{damaged} findings, by `diff`"))),
    }
}

/// Checks that `check` finds no damage.
///
/// # Errors
/// The first finding.
pub(super) fn sound(vfs: &dyn Vfs, dir: &Path) -> Result<(), Broken> {
    let mut first = None;
    let checked = check(vfs, dir, &CheckOptions::default(), &mut |finding| {
        if finding.is_damage() {
            first.get_or_insert_with(|| finding.to_string());
        }
        Ok::<(), Error>(())
    });
    match failing("a check", checked)?.is_sound() {
        true => Ok(()),
        false => Err(Broken::new("a sound store", first.unwrap_or_default())),
    }
}

/// How many entries `du` counts: live ones in tables and in logs, then obsolete ones and tombstones in tables.
///
/// # Errors
/// When it fails.
pub(super) fn usage(vfs: &dyn Vfs, dir: &Path, now_ms: u64) -> Result<[u64; 4], Broken> {
    let view = failing("a look at the files", View::take(vfs, dir))?;
    let wanted = VersionQuery { now_ms, ..VersionQuery::default() };
    let du = failing("`du`", du(vfs, &view, None, wanted, &mut |_| Ok::<(), Error>(())))?;
    let uses = [ByteUse::Live, ByteUse::LogLive, ByteUse::Shadowed, ByteUse::Tombstones];
    Ok(uses.map(|what| du.sums.of(what).count))
}
