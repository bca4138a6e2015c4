//! Reads a single SSTable of another engine, block by block, without its store.

use std::sync::Arc;

use super::table::{ForeignTable, ForeignWalk};
use super::{ForeignNotes, ForeignStore, KeyOrder, is_table};
use crate::KeyInterval;
use crate::error::{Error, Result};
use crate::foreign::format::table::unpack::ForeignCompression;
use crate::format::keyspace::Keyspace;
use crate::inspect::finding::Finding;
use crate::inspect::inventory::StoreTable;
use crate::inspect::selection::KeySelection;
use crate::inspect::table::TableTotals;
use crate::inspect::{FileType, identify};
use crate::record::identify::lookalike;
use crate::types::{FileNumber, Level, SeqNo};
use crate::vfs::File;

pub use super::table::ForeignHead;
pub use crate::foreign::format::dialect::ForeignKind;
pub(crate) use crate::foreign::format::pebble_blob::BlobHandle;
pub use crate::foreign::format::table::ForeignHandle;
pub(crate) use crate::foreign::format::value::{StoredColumn, blob_reference, stored_columns};

/// An item of an SSTable. The metadata (`Head`) comes first. Then come the data blocks, each
/// followed by its entries, and finally the range deletions.
#[derive(Debug)]
pub enum ForeignItem<'a> {
    /// The SSTable's metadata, and the problems found outside the data and range deletion blocks.
    Head(&'a ForeignHead, &'a [Finding]),
    /// A data block, or the block of range deletions.
    Block(&'a ForeignBlock),
    /// An entry of the preceding block.
    Entry(ForeignEntry<'a>),
}

/// A data block, or the block of range deletions.
#[derive(Debug, Default)]
pub struct ForeignBlock {
    /// The block's number among the data blocks, from 0, or `None` for the block of range
    /// deletions.
    pub position: Option<u64>,
    /// The block's offset and size.
    pub handle: ForeignHandle,
    /// The compression and the uncompressed size of a data block, if it is readable.
    pub packing: Option<(ForeignCompression, usize)>,
    /// The number of entries that match the requested key, or of all entries if no key was
    /// requested.
    pub entries: u64,
    /// The user key, sequence number and kind of the first and the last matching entry.
    pub bounds: Option<[(Vec<u8>, SeqNo, ForeignKind); 2]>,
    /// The problems found in the block.
    pub findings: Vec<Finding>,
}

/// An entry of a block: a version of a key, or a range deletion.
#[derive(Clone, Copy, Debug)]
pub struct ForeignEntry<'a> {
    /// The entry's index in its block.
    pub position: u64,
    /// The user key, including its timestamp if it has one.
    pub key: &'a [u8],
    /// The sequence number. In an ingested SSTable it is 0, unless the properties record a global
    /// sequence number.
    pub seqno: SeqNo,
    /// The kind of entry.
    pub kind: ForeignKind,
    /// The value, or the end key of a range deletion.
    pub value: &'a [u8],
}

impl ForeignStore {
    /// Returns the live SSTables in the order in which a read searches them, with their levels if a
    /// manifest records them.
    pub fn live_tables(&self) -> impl Iterator<Item = (&Arc<dyn File>, Option<Level>)> {
        let tables = self.tables.iter().rev().map(|it| &it.table.file);
        tables.filter(|it| it.is_live).map(|it| (&it.file, it.level))
    }
}

/// Whether a file is an SSTable of another engine, judging by its footer or, if that is lost, by
/// the extension `.ldb` or its first block.
#[must_use]
pub fn is_foreign_table(file: &Arc<dyn File>) -> bool {
    if is_table(&**file) {
        return true;
    }
    let is_unidentified = identify(&**file).is_ok_and(|it| it == FileType::Unknown)
        && lookalike(&**file).is_ok_and(|it| it.is_none());
    if !is_unidentified {
        return false;
    }
    file.path().extension().is_some_and(|it| it == "ldb")
        || standalone_table(file).and_then(|it| it.begins_with_block()).unwrap_or(false)
}

fn standalone_table(file: &Arc<dyn File>) -> Result<ForeignTable> {
    ForeignTable::new(StoreTable::new(FileNumber(0), Arc::clone(file)))
}

/// Opens an iterator over an SSTable. It checks the key order if the properties name the bytewise
/// comparator.
pub(super) fn walk(file: &Arc<dyn File>, notes: &mut ForeignNotes) -> Result<ForeignWalk> {
    let mut walk = ForeignWalk::open(standalone_table(file)?, /* is_ordered */ false, notes)?;
    walk.is_ordered =
        walk.head.properties.comparator().is_some_and(|it| KeyOrder::is_plain(Some(&it)));
    Ok(walk)
}

/// Reads a whole SSTable. If `key` is given, reads only the blocks that may contain that key, and
/// reports only its versions, at any timestamp. Entries are visited only if `with_entries` is set.
///
/// The returned totals count only blocks, entries, tombstones and corrupt regions.
///
/// # Errors
/// [`Error::Unsupported`], [`Error::Io`], and the errors of `visit`.
pub fn read_foreign_table<E: From<Error>>(
    file: &Arc<dyn File>,
    (key, with_entries): (Option<&[u8]>, bool),
    visit: &mut dyn FnMut(ForeignItem<'_>) -> Result<(), E>,
) -> Result<TableTotals, E> {
    read_with_compression(file, key, with_entries, &mut |item, _| visit(item))
}

/// Like [`read_foreign_table`], but `visit` also receives the compression of each data block.
pub(crate) fn read_with_compression<E: From<Error>>(
    file: &Arc<dyn File>,
    key: Option<&[u8]>,
    with_entries: bool,
    visit: &mut ForeignVisitor<'_, E>,
) -> Result<TableTotals, E> {
    let range = key.map(KeyInterval::key).unwrap_or_default();
    let has_key = |other: &[u8]| key.is_none_or(|key| key == other);
    let wanted =
        Wanted { range: &range, has_key: &has_key, is_done: &|| false, is_lookup: key.is_some() };
    let summary = read(file, wanted, with_entries, visit)?;
    Ok(summary.totals)
}

/// Receives an item of an SSTable. For a readable data block, it also receives the name of the
/// compression, which tells MinLZ from Snappy.
pub(crate) type ForeignVisitor<'a, E> =
    dyn FnMut(ForeignItem<'_>, Option<&'static str>) -> Result<(), E> + 'a;

/// The result of [`read`].
pub(crate) struct ReadSummary {
    pub(crate) totals: TableTotals,
    /// The size of the data blocks that were not read.
    pub(crate) unread_size: u64,
}

/// The entries to read from an SSTable.
#[derive(Clone, Copy)]
pub(crate) struct Wanted<'a> {
    /// The range that contains them. If the keys are in bytewise order, no other block is read.
    pub(crate) range: &'a KeyInterval,
    /// Whether a key, with or without its timestamp, is wanted.
    pub(crate) has_key: &'a dyn Fn(&[u8]) -> bool,
    /// Returns true to stop reading.
    pub(crate) is_done: &'a dyn Fn() -> bool,
    /// Whether to report only the range deletions that certainly overlap the range.
    pub(crate) is_lookup: bool,
}

/// Reads the metadata of an SSTable, and the blocks that may contain `wanted` entries.
pub(crate) fn read<E: From<Error>>(
    file: &Arc<dyn File>,
    wanted: Wanted<'_>,
    with_entries: bool,
    visit: &mut ForeignVisitor<'_, E>,
) -> Result<ReadSummary, E> {
    let Wanted { range, has_key, is_done, is_lookup } = wanted;
    let open = |notes: &mut ForeignNotes| -> Result<ForeignWalk> {
        let mut walk = walk(file, notes)?;
        if walk.is_ordered {
            let stored = |key: &Vec<u8>| Keyspace::DEFAULT.key(key).into_stored();
            let from = range.from.as_ref().map(stored);
            let to = range.to.as_ref().map(stored);
            walk.set_bounds(from.as_ref(), to.as_ref());
        }
        Ok(walk)
    };
    let notes = &mut ForeignNotes::default();
    let ignored = &mut ForeignNotes::default();

    // A block's summary is visited before its entries. So the first iterator computes the summary,
    // and a second iterator reads the block again for the entries.
    let mut walk = open(notes)?;
    let mut second = if with_entries { Some(open(ignored)?) } else { None };
    let is_timed = walk.head.properties.has_timestamps();
    let is_wanted = |entry: &ForeignEntry<'_>| {
        let untimed = match entry.key.split_last_chunk::<8>() {
            Some((untimed, _)) if is_timed => untimed,
            _ => entry.key,
        };
        // A lookup may also name the key together with its timestamp.
        has_key(untimed) || (is_lookup && has_key(entry.key))
    };

    // Visit the metadata.
    walk.read_index(notes)?;
    let is_bounded = *range != KeyInterval::default();
    if !is_bounded {
        walk.table.check_filters_of(&walk.head, notes)?;
    }
    let corrupt = notes.findings.iter().filter(|it| it.is_corruption()).count() as u64;
    let mut totals = TableTotals { corrupt, ..TableTotals::default() };
    visit(ForeignItem::Head(&walk.head, &std::mem::take(&mut notes.findings)), None)?;

    // Visit the data blocks, which end where the first other block starts.
    let others =
        walk.head.meta_blocks().into_iter().map(|(handle, _)| handle).chain(walk.head.index());
    let mut unread = others.map(|handle| handle.offset).min().unwrap_or(0);
    while !is_done() && walk.next_block(notes)? {
        let (handle, position) = walk.block();
        unread = unread.saturating_sub(handle.end() - handle.offset);
        let mut block = ForeignBlock {
            position: Some(position),
            handle,
            packing: walk.packing,
            ..ForeignBlock::default()
        };
        while walk.next_entry(notes)? {
            let entry = entry_of(&walk);
            if is_wanted(&entry) {
                block.add(&entry, &mut totals);
            }
        }
        totals.blocks += 1;
        visit(ForeignItem::Block(block.close(notes, &mut totals)), walk.compression_name())?;

        if let Some(second) = &mut second
            && second.next_block(ignored)?
        {
            while block.entries > 0 && second.next_entry(ignored)? {
                let entry = entry_of(second);
                if is_wanted(&entry) {
                    visit(ForeignItem::Entry(entry), None)?;
                }
            }
        }
    }
    let may_skip_blocks = is_done() || (is_bounded && walk.is_ordered);
    let unread_size = if may_skip_blocks { unread } else { 0 };

    // Visit the range deletions.
    let Some(handle) = walk.head.ranges() else { return Ok(ReadSummary { totals, unread_size }) };
    if is_done() {
        return Ok(ReadSummary { totals, unread_size });
    }
    let ranges = walk.table.range_deletions(&walk.head, notes)?;
    let entries = (0..).zip(&ranges).map(|(position, range)| {
        let [key, value] = [&range.from, &range.to].map(|it| Keyspace::split(it).1);
        ForeignEntry {
            position,
            key,
            seqno: range.trailer.seqno(),
            kind: ForeignKind::RangeDeletion,
            value,
        }
    });
    let keys = KeySelection { keyspace: None, range };
    let may_overlap = |entry: &ForeignEntry<'_>| {
        if walk.is_ordered { keys.overlaps(entry.key, Some(entry.value)) } else { !is_lookup }
    };
    let entries = entries.filter(|it| is_wanted(it) || may_overlap(it));

    let mut block = ForeignBlock { handle, ..ForeignBlock::default() };
    for entry in entries.clone() {
        block.add(&entry, &mut totals);
    }
    visit(ForeignItem::Block(block.close(notes, &mut totals)), None)?;
    if with_entries {
        for entry in entries {
            visit(ForeignItem::Entry(entry), None)?;
        }
    }
    Ok(ReadSummary { totals, unread_size })
}

fn entry_of(walk: &ForeignWalk) -> ForeignEntry<'_> {
    let (_, key) = Keyspace::split(&walk.key);
    ForeignEntry {
        position: walk.entry_index(),
        key,
        seqno: walk.trailer.seqno(),
        kind: walk.kind,
        value: walk.value(),
    }
}

impl ForeignEntry<'_> {
    /// Whether it deletes a key or a range.
    #[must_use]
    pub fn is_tombstone(&self) -> bool {
        matches!(self.kind, ForeignKind::Deletion | ForeignKind::RangeDeletion)
    }
}

impl ForeignBlock {
    fn add(&mut self, entry: &ForeignEntry<'_>, totals: &mut TableTotals) {
        let bound = || (entry.key.to_vec(), entry.seqno, entry.kind);
        let [_first, last] = self.bounds.get_or_insert_with(|| [bound(), bound()]);

        // Reuse the buffer of the last key, because this runs for every entry.
        let (last_key, last_seqno, last_kind) = last;
        entry.key.clone_into(last_key);
        *last_seqno = entry.seqno;
        *last_kind = entry.kind;

        self.entries += 1;
        totals.tombstones += u64::from(entry.is_tombstone());
    }

    fn close(&mut self, notes: &mut ForeignNotes, totals: &mut TableTotals) -> &ForeignBlock {
        self.findings = std::mem::take(&mut notes.findings);
        totals.entries += self.entries;
        totals.corrupt += self.findings.len() as u64;
        self
    }
}
