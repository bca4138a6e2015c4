//! Checks the overlaps between the SSTables of a tree.
//!
//! A read searches the L0 SSTables from newest to oldest, then one SSTable per deeper level, and
//! takes the first version of the key that it finds. So below L0, the SSTables of a level must not
//! overlap. And if two SSTables share a key, the one that is read first must hold the newer
//! versions. This is certain if the upper SSTable's lowest sequence number is above the lower
//! SSTable's highest. All other pairs are compared key by key.

use std::cmp::Ordering;
use std::collections::BTreeMap;

use super::tables::TableFacts;
use crate::KeyInterval;
use crate::error::Result;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::inventory::{StoreTable, StoreView};
use crate::inspect::versions::Versions;
use crate::types::{Level, SeqNo};

/// Finds SSTables that overlap within a level, and sequence numbers above the manifest's last
/// sequence number.
pub(super) fn problems(view: &StoreView, facts: &[TableFacts]) -> Vec<Finding> {
    let Some(state) = &view.state else { return Vec::new() };
    let last = state.last_seqno;
    let beyond = view.tables.iter().zip(facts).filter_map(|(table, facts)| {
        let (_, high) = facts.seqnos.filter(|(_, high)| *high > last)?;
        let what = format!("its highest sequence number is {high}, the manifest's last is {last}");
        let finding = Finding::new(Code::SeqnoBeyond, table.path(), what).in_level(table.level);
        Some(finding.because("new operations would reuse existing sequence numbers"))
    });
    let mut found: Vec<Finding> = beyond.collect();

    // The SSTable with the largest end key so far. A wide SSTable may overlap several later ones.
    let mut reach: Option<(&StoreTable, &[u8])> = None;
    for (table, facts) in view.tables.iter().zip(facts) {
        let Some((first, last)) = &facts.bounds else { continue };
        reach = reach.filter(|(before, _)| before.level == table.level);
        if table.level > Some(Level(0))
            && let Some((before, upto)) = reach
            && first.user.as_slice() <= upto
        {
            let what = format!("it overlaps SSTable {}", before.number);
            let finding = Finding::new(Code::TablesOverlap, table.path(), what);
            let end = last.user.as_slice().min(upto);
            found.push(finding.in_level(table.level).of_keys(&first.user, end));
        }
        if reach.is_none_or(|(_, upto)| last.user.as_slice() > upto) {
            reach = Some((table, &last.user));
        }
    }
    found
}

/// Returns, for each SSTable, whether it needs a key-by-key check. Two overlapping SSTables need
/// the check unless their sequence number ranges prove that the one a read searches first is
/// entirely newer.
fn needs_key_check(view: &StoreView, facts: &[TableFacts]) -> Vec<bool> {
    let mut needs_check = vec![false; facts.len()];
    let bounds = facts.iter().map(|facts| facts.bounds.as_ref()).enumerate();
    let mut by_key: Vec<(&[u8], &[u8], usize)> = bounds
        .filter_map(|(table, bounds)| {
            bounds.map(|(first, last)| (&*first.user, &*last.user, table))
        })
        .collect();
    by_key.sort_unstable();

    // The SSTables seen so far whose key range reaches the current SSTable's first key.
    let mut open: Vec<(&[u8], usize)> = Vec::new();
    for (first, last, table) in by_key {
        open.retain(|(upto, _)| *upto >= first);
        for &(_, other) in &open {
            let (upper, lower) = match view.tables[table].rank().cmp(&view.tables[other].rank()) {
                Ordering::Less => (table, other),
                Ordering::Greater => (other, table),
                Ordering::Equal => continue,
            };
            if let Some((low, _)) = facts[upper].seqnos
                && let Some((_, high)) = facts[lower].seqnos
                && low <= high
            {
                needs_check[upper] = true;
                needs_check[lower] = true;
            }
        }
        open.push((last, table));
    }
    needs_check
}

/// The maximum number of keys to report individually; the rest are only counted.
const REPORTED_MAX: u64 = 10;

/// The versions of one key in one SSTable.
#[derive(Clone, Copy)]
struct VersionSpan {
    newest: SeqNo,
    oldest: SeqNo,
    /// The SSTable's index in [`StoreView::tables`].
    table: usize,
}

/// Finds keys for which a read reaches an older version before a newer one.
pub(super) fn inversions(view: &StoreView, facts: &[TableFacts]) -> Result<Vec<Finding>> {
    let mut found = Vec::new();
    let undecided = view.tables.iter().zip(facts).zip(needs_key_check(view, facts));
    let tables = undecided
        .filter(|(_, needs_check)| *needs_check)
        .map(|((table, facts), _)| with_observed_bounds(table, facts));
    let mut versions = Versions::of_tables(tables.collect(), KeyInterval::default())?;

    let mut key = Vec::new();
    // The current key's versions in each SSTable, in the order in which a read searches the
    // SSTables.
    let mut seen: BTreeMap<(u8, usize), VersionSpan> = BTreeMap::new();
    let mut count = 0;
    loop {
        let version = versions.next()?;
        if version.is_none_or(|version| version.key != key) {
            for (upper, lower) in seen.values().zip(seen.values().skip(1)) {
                if upper.oldest > lower.newest {
                    continue;
                }
                count += 1;
                if count <= REPORTED_MAX {
                    found.push(inverted(view, &key, *upper, *lower));
                }
            }
            seen.clear();
        }

        let Some(version) = version else { break };
        let Some((table, _)) = version.place.table else { continue };
        key.clear();
        key.extend_from_slice(version.key);
        let seqno = version.seqno;
        let first = VersionSpan { newest: seqno, oldest: seqno, table: table.position };
        seen.entry(table.rank()).or_insert(first).oldest = seqno;
    }

    if count > REPORTED_MAX {
        let more = count - REPORTED_MAX;
        let what = format!("{more} more keys have an older version that hides a newer version");
        found.push(Finding::new(Code::LevelsInverted, &view.dir, what));
    }
    Ok(found)
}

/// Returns the SSTable with the key bounds and footer that were found by reading it.
fn with_observed_bounds(table: &StoreTable, facts: &TableFacts) -> StoreTable {
    let bounds = table.meta.clone().zip(facts.bounds.clone());
    let meta = bounds.map(|(meta, (smallest, largest))| TableMeta { smallest, largest, ..meta });
    StoreTable { meta, surveyed: facts.footer, ..table.clone() }
}

fn inverted(view: &StoreView, key: &[u8], upper: VersionSpan, lower: VersionSpan) -> Finding {
    let above = &view.tables[upper.table];
    let below = &view.tables[lower.table];
    let what = format!(
        "a key has seqno {} here, and {} in SSTable {}, which is read first",
        lower.newest, upper.oldest, above.number
    );
    let finding = Finding::new(Code::LevelsInverted, below.path(), what);
    finding.in_level(below.level).of_keys(key, key)
}
