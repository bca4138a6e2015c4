//! Looks up a key in one SSTable, and reports each step.

use serde::Serialize;

use super::EntryReport;
use super::parts::{PartName, Parts};
use crate::error::{Error, Result};
use crate::format::block::{Block, Codec};
use crate::format::bloom_filter::{self, KeyProbes};
use crate::format::key::Trailer;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::table::Handle;
use crate::inspect::finding::Finding;
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

/// One step of a lookup.
#[derive(Debug)]
pub enum GetItem<'a> {
    /// The result of the Bloom filter check, and the bits that decide it if the filter has any.
    Filter(FilterAnswer, Option<KeyProbes>),
    /// A data block that may hold the key according to the index: its ordinal, its location, and
    /// the number of versions of the key in it.
    Block(u64, Handle, u64),
    /// A version of the key in the most recently reported block. Versions are reported newest
    /// first.
    Version {
        /// The entry's ordinal in the block, from 0.
        entry: u64,
        /// The value's offset in the file, if the block is not compressed.
        offset: Option<u64>,
        /// The entry: its key, sequence number, kind and value.
        found: EntryReport<'a>,
    },
    /// A corrupt part that the lookup encountered.
    Corruption(Finding),
}

/// The result of checking a key against a Bloom filter.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FilterAnswer {
    /// There is no filter.
    None,
    /// The filter is corrupt.
    #[serde(rename = "damaged")]
    Unknown,
    /// The key is not in the table.
    Negative,
    /// The key may be in the table.
    Passes,
}

/// The result of a lookup.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct GetTotals {
    /// Versions found.
    pub versions: u64,
    /// Data blocks searched.
    pub blocks: u64,
    /// Whether the Bloom filter matched although the key is absent.
    pub false_positive: bool,
    /// The number of corrupt parts that the lookup encountered.
    #[serde(rename = "damaged")]
    pub corrupt: u64,
}

/// Looks up a user key and visits each step. The data blocks are searched even if the Bloom filter
/// excludes the key.
///
/// The result includes the range tombstones that start before the key and cover it. Those that start
/// at the key are among the visited versions.
pub fn get<E: From<Error>>(
    file: &dyn File,
    user: &[u8],
    visit: &mut dyn FnMut(GetItem<'_>) -> Result<(), E>,
) -> Result<(GetTotals, Vec<RangeTombstone>), E> {
    let parts = Parts::read(file)?;
    let totals = get_in(&parts, user, visit)?;

    let mut covering = Vec::new();
    if let Some(properties) = &parts.properties.value {
        for tombstone in properties.ranges.tombstones.iter() {
            if tombstone.from != user && tombstone.touches(user, user) {
                covering.push(tombstone.clone());
            }
        }
    }
    Ok((totals, covering))
}

fn get_in<E: From<Error>>(
    parts: &Parts<'_>,
    user: &[u8],
    visit: &mut dyn FnMut(GetItem<'_>) -> Result<(), E>,
) -> Result<GetTotals, E> {
    let mut totals = GetTotals::default();
    let findings = [&parts.report.corruption, &parts.filter.finding, &parts.index.finding];
    for finding in findings.into_iter().flatten() {
        totals.corrupt += 1;
        visit(GetItem::Corruption(finding.clone()))?;
    }

    let answer = check_filter(parts, user);
    let probes = parts.filter.value.as_ref().and_then(|it| it.probes_of(bloom_filter::hash(user)));
    visit(GetItem::Filter(answer, probes))?;
    for (position, handle) in candidates(parts, user)? {
        search_block(parts, position, handle, user, &mut totals, visit)?;
    }
    let passed = answer == FilterAnswer::Passes;
    totals.false_positive = passed && totals.versions == 0 && totals.corrupt == 0;
    Ok(totals)
}

/// Returns an SSTable's Bloom filter, if the filter is readable and the file has the given id.
pub(in crate::inspect) fn filter_of(file: &dyn File, id: FileId) -> Option<bloom_filter::Filter> {
    let parts = Parts::read(file).ok().filter(|parts| parts.report.id == Some(id))?;
    parts.filter.value.filter(|filter| filter.line_count() > 0)
}

fn check_filter(parts: &Parts<'_>, user: &[u8]) -> FilterAnswer {
    match &parts.filter.value {
        None => FilterAnswer::Unknown,
        Some(filter) if filter.line_count() == 0 => FilterAnswer::None,
        Some(filter) if filter.may_contain(bloom_filter::hash(user)) => FilterAnswer::Passes,
        Some(_) => FilterAnswer::Negative,
    }
}

/// Returns the blocks that may hold the key. Uses the index if there is one, and otherwise reads
/// the keys in the blocks.
fn candidates(parts: &Parts<'_>, user: &[u8]) -> Result<Vec<(u64, Handle)>> {
    let mut places = Vec::new();
    if let Some(index) = parts.index.value.as_ref().map(Index::block) {
        let first = index.lower_bound(user, Trailer::FIRST);
        // If a block ends with this key, the next block may hold more versions of the key.
        let full = (first..index.count()).take_while(|position| index.key_is(*position, user));
        for position in first..=first + full.count() {
            places.extend(parts.handle(position).map(|handle| (position as u64, handle)));
        }
        return Ok(places);
    }

    let (handles, _) = parts.data_places()?;
    for (position, handle) in (0..).zip(handles) {
        let spans = parts.data_block(handle)?.is_some_and(|block| {
            block.lower_bound(user, Trailer::FIRST) < block.count()
                && block.compare(0, user, Trailer::LAST).is_le()
        });
        if spans {
            places.push((position, handle));
        }
    }
    Ok(places)
}

fn search_block<E: From<Error>>(
    parts: &Parts<'_>,
    position: u64,
    handle: Handle,
    user: &[u8],
    totals: &mut GetTotals,
    visit: &mut dyn FnMut(GetItem<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let name = PartName::Data(position);
    let Some(stored) = parts.block(name, handle)? else { return Ok(()) };
    totals.blocks += 1;
    if let Some(finding) = parts.finding_of(name, &stored) {
        totals.corrupt += 1;
        visit(GetItem::Corruption(finding))?;
    }

    let is_plain = stored.codec() == Some(Codec::None);
    let Some(Ok(block)) = stored.content.map(Block::new) else { return Ok(()) };
    let first = block.lower_bound(user, Trailer::FIRST);
    let count = (first..block.count()).take_while(|entry| block.key_is(*entry, user)).count();
    visit(GetItem::Block(position, handle, count as u64))?;
    for entry in first..first + count {
        totals.versions += 1;
        let offset = is_plain.then(|| handle.offset + block.value_range(entry).start as u64);
        let found =
            EntryReport { key: user, trailer: block.trailer(entry), value: block.value(entry) };
        visit(GetItem::Version { entry: entry as u64, offset, found })?;
    }
    Ok(())
}
