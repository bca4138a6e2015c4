//! The parts of an SSTable: properties, Bloom filter, index, and the locations of the data blocks.
//!
//! Each part is opened on its own. A part with a single flipped bit is used with that bit
//! corrected, but is still reported as corrupt.

use std::str::FromStr;

use super::FooterReport;
use super::block::StoredBlock;
use super::dictionary::LazyDictionary;
use super::search::{BlockSearch, ScannedRegion};
use crate::error::Result;
use crate::format::block::{Block, BlockKind};
use crate::format::bloom_filter::Filter;
use crate::format::key::{self, InternalKey};
use crate::format::table::{COMPARATOR, FOOTER_SIZE, Handle, Properties, Root, may_end_with};
use crate::inspect::finding::{Code, Finding};
use crate::table::Index;
use crate::types::FileId;
use crate::vfs::File;

/// The name of a part of a table: `data block 7`, `filter`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, strum::Display)]
#[strum(serialize_all = "lowercase")]
pub enum PartName {
    /// A data block, identified by its ordinal, from 0.
    #[strum(to_string = "data block {0}")]
    Data(u64),
    /// The filter block.
    Filter,
    /// The properties block.
    Properties,
    /// The index block.
    Index,
    /// The root block, which locates the partitions of the Bloom filter and the index.
    Root,
    /// The footer.
    Footer,
}

impl PartName {
    /// The parts after the data blocks, in file order.
    pub(super) const OTHERS: [PartName; 5] =
        [PartName::Filter, PartName::Properties, PartName::Index, PartName::Root, PartName::Footer];

    /// Its kind of block; none for the footer.
    pub(super) fn kind(self) -> Option<BlockKind> {
        match self {
            PartName::Data(_) => Some(BlockKind::Data),
            PartName::Filter => Some(BlockKind::Filter),
            PartName::Properties => Some(BlockKind::Properties),
            PartName::Index => Some(BlockKind::Index),
            PartName::Root => Some(BlockKind::Root),
            PartName::Footer => None,
        }
    }
}

/// A plain number names a data block.
impl FromStr for PartName {
    type Err = String;

    fn from_str(text: &str) -> Result<PartName, String> {
        let named = PartName::OTHERS.into_iter().find(|name| name.to_string() == text);
        named.or_else(|| text.parse().ok().map(PartName::Data)).ok_or_else(|| {
            "invalid SSTable part: use a data block number, filter, properties, index, root or footer".to_owned()
        })
    }
}

/// A decoded part, if it is usable, and the finding about it.
#[derive(Debug)]
pub(super) struct Part<T> {
    /// The decoded content, with a flipped bit corrected.
    pub(super) value: Option<T>,
    pub(super) finding: Option<Finding>,
}

impl<T> Part<T> {
    fn absent() -> Part<T> {
        Part { value: None, finding: None }
    }
}

#[derive(Debug)]
pub(super) struct Parts<'f> {
    pub(super) file: &'f dyn File,
    pub(super) report: FooterReport,
    pub(super) properties: Part<Properties>,
    pub(super) filter: Part<Filter>,
    pub(super) index: Part<Index>,
    pub(super) root: Part<Root>,
    dictionary: LazyDictionary,
}

impl<'f> Parts<'f> {
    /// Reads the footer and the parts that it lists.
    pub(super) fn read(file: &'f dyn File) -> Result<Parts<'f>> {
        let report = super::footer::read(file)?;
        let dictionary = LazyDictionary::default();
        let Some(footer) = report.footer else {
            return Ok(Parts {
                file,
                report,
                properties: Part::absent(),
                filter: Part::absent(),
                index: Part::absent(),
                root: Part::absent(),
                dictionary,
            });
        };

        let id = footer.id;
        let data_end = footer.filter.offset;
        let properties =
            open(file, id, BlockKind::Properties, footer.properties, Properties::decode)?;
        let new_index = |content: &[u8]| Index::new(content.to_vec(), data_end);
        let index = open(file, id, BlockKind::Index, footer.index, new_index)?;
        let filter = open(file, id, BlockKind::Filter, footer.filter, Filter::decode)?;
        let root = match footer.root(report.end) {
            Some(place) => open(file, id, BlockKind::Root, place, Root::decode)?,
            None => Part::absent(),
        };
        Ok(Parts { file, report, properties, filter, index, root, dictionary })
    }

    /// Checks that the root block matches the Bloom filter and the index. Skipped if any of the
    /// three is corrupt.
    pub(super) fn check_root(&self) -> Result<Option<Finding>> {
        if self.root.finding.is_some()
            || self.index.finding.is_some()
            || self.filter.finding.is_some()
        {
            return Ok(None);
        }
        let Some(place) = self.place(PartName::Root)? else { return Ok(None) };
        let stored = self.content(PartName::Root, place)?;
        let what = "root block: it does not match the Bloom filter and the index".to_owned();
        let finding = Finding::new(Code::IndexDisagrees, self.file.path(), what).at_block(place);
        Ok((self.expected_root()? != stored).then_some(finding))
    }

    /// Builds the expected content of the root block from the Bloom filter and the index, if both
    /// are readable.
    pub(super) fn expected_root(&self) -> Result<Option<Vec<u8>>> {
        let Some(footer) = self.report.footer else { return Ok(None) };
        let filter = self.content(PartName::Filter, footer.filter)?;
        let index = self.content(PartName::Index, footer.index)?;
        Ok(filter.zip(index).and_then(|(filter, index)| {
            let filter = (footer.filter.offset, &*filter);
            Root::build(footer.id, filter, (footer.index.offset, &*index)).ok()
        }))
    }

    /// Reads the named block at `handle`. Returns `None` for the footer, and if there is no file id
    /// to verify the block with.
    pub(super) fn block(&self, name: PartName, handle: Handle) -> Result<Option<StoredBlock>> {
        let Some((id, kind)) = self.report.id.zip(name.kind()) else { return Ok(None) };
        StoredBlock::read(self.file, id, kind, handle, &self.dictionary).map(Some)
    }

    /// Returns the content of the named block at `handle`, if it is readable.
    pub(super) fn content(&self, name: PartName, handle: Handle) -> Result<Option<Vec<u8>>> {
        Ok(self.block(name, handle)?.and_then(|block| block.content))
    }

    /// Returns the data block at `handle`, if it is readable.
    pub(super) fn data_block(&self, handle: Handle) -> Result<Option<Block>> {
        Ok(self.content(PartName::Data(0), handle)?.and_then(|content| Block::new(content).ok()))
    }

    pub(super) fn handle(&self, position: usize) -> Option<Handle> {
        let index = self.index.value.as_ref().filter(|index| position < index.count())?;
        Some(index.handle(position))
    }

    /// Returns the ordinal of the data block that contains `offset`, according to the index.
    pub(super) fn position_of(&self, offset: u64) -> Option<usize> {
        let index = self.index.value.as_ref()?;
        (0..index.count()).find(|position| index.handle(*position).end() > Some(offset))
    }

    /// Returns an offset at or before which the data blocks end.
    pub(super) fn data_end(&self) -> u64 {
        self.report.footer.map_or(self.report.offset, |footer| footer.filter.offset)
    }

    /// Lists the blocks and gaps in the data area, using the index or, without an index, a scan.
    pub(super) fn data_blocks(&self) -> Result<Vec<ScannedRegion>> {
        if let Some(index) = &self.index.value {
            let places = (0..index.count()).map(|position| index.handle(position));
            return Ok(places
                .map(|handle| ScannedRegion::Block(BlockKind::Data, handle))
                .collect());
        }
        let Some(id) = self.report.id else { return Ok(Vec::new()) };
        let mut search = BlockSearch::new(self.file, id, 0, self.data_end());
        let mut all = Vec::new();
        while let Some(found) = search.next()? {
            all.push(found);
        }
        Ok(all)
    }

    /// Returns the locations of the data blocks, and whether they are contiguous.
    pub(super) fn data_places(&self) -> Result<(Vec<Handle>, bool)> {
        let mut places = Vec::new();
        let mut is_whole = true;
        for found in self.data_blocks()? {
            match found {
                ScannedRegion::Block(BlockKind::Data, handle) => places.push(handle),
                ScannedRegion::Block(..) => break,
                ScannedRegion::Gap(_) => is_whole = false,
            }
        }
        Ok((places, is_whole))
    }

    /// The location of a part; none if it is unknown, or there is no such part.
    pub(super) fn place(&self, name: PartName) -> Result<Option<Handle>> {
        let footer = self.report.footer;
        Ok(match name {
            PartName::Data(position) => {
                let (places, _) = self.data_places()?;
                places.get(usize::try_from(position).unwrap_or(usize::MAX)).copied()
            }
            PartName::Filter => footer.map(|footer| footer.filter),
            PartName::Properties => footer.map(|footer| footer.properties),
            PartName::Index => footer.map(|footer| footer.index),
            PartName::Root => footer.and_then(|footer| footer.root(self.report.end)),
            PartName::Footer => {
                let FooterReport { offset, end, .. } = self.report;
                let size = end.checked_sub(offset).filter(|size| *size <= FOOTER_SIZE as u64);
                size.filter(|size| *size > 0).map(|size| Handle { offset, size: size as u32 })
            }
        })
    }

    /// Sets a finding's keys to the range that the index assigns to the data block at `position`.
    pub(super) fn with_keys(&self, finding: Finding, position: usize) -> Finding {
        let smallest = self.properties.value.as_ref().map(|it| &*it.smallest.user);
        match &self.index.value {
            Some(index) => with_keys(finding, index, position, smallest),
            None => finding,
        }
    }

    /// Returns the finding about a block, if any, with the affected keys.
    pub(super) fn finding_of(&self, name: PartName, block: &StoredBlock) -> Option<Finding> {
        let finding = block.finding(self.file.path())?;
        let PartName::Data(position) = name else { return Some(finding) };
        Some(self.with_keys(finding, usize::try_from(position).unwrap_or(usize::MAX)))
    }
}

/// Sets a finding's keys to the range that the index assigns to the data block at `position`. For
/// the first block, the range starts at the SSTable's smallest key, if that is known.
pub(super) fn with_keys(
    finding: Finding,
    index: &Index,
    position: usize,
    smallest: Option<&[u8]>,
) -> Finding {
    let first = match position {
        0 => smallest.map(<[u8]>::to_vec),
        _ => (position < index.count()).then(|| index.block().user_key(position - 1)),
    };
    match first {
        Some(first) => finding.of_keys(&first, &index.block().user_key(position)),
        None => finding,
    }
}

/// Opens one part and decodes its content.
pub(super) fn open<T>(
    file: &dyn File,
    id: FileId,
    kind: BlockKind,
    handle: Handle,
    decode: impl Fn(&[u8]) -> Result<T, String>,
) -> Result<Part<T>> {
    let mut block = StoredBlock::read(file, id, kind, handle, &LazyDictionary::default())?;
    let value = match block.content.as_deref().map(decode) {
        Some(Ok(value)) => Some(value),
        Some(Err(reason)) => {
            block.error.get_or_insert(format!("{kind} block: {reason}"));
            None
        }
        None => None,
    };
    Ok(Part { value, finding: block.finding(file.path()) })
}

/// Finds contradictions in the properties, without reading the entries.
pub(super) fn contradiction(properties: &Properties, id: FileId) -> Option<String> {
    if properties.id != id {
        let found = properties.id;
        return Some(format!("properties block: file id is {found}, but the footer has {id}"));
    }
    let comparator = &properties.comparator;
    (comparator != COMPARATOR).then(|| {
        format!("properties block: unsupported comparator \"{}\"", comparator.escape_debug())
    })
}

/// Checks a data block's key order, and its consistency with the previous block and the index.
/// Without an index, the block must start after the key `before`.
pub(super) fn check_data_block(
    block: &Block,
    place: Option<(&Index, usize)>,
    before: Option<&InternalKey>,
) -> Vec<(Code, String)> {
    let first = block.key(0);
    let last = block.key(block.count() - 1);
    let mut problems = Vec::new();
    if let Err(reason) = block.verify_order() {
        problems.push((Code::KeysDescend, reason));
    }

    if let Some((index, position)) = place
        && !may_end_with(
            (index.block(), position),
            position + 1 == index.count(),
            &last.user,
            last.trailer,
        )
    {
        let what = "its last key does not match the index";
        problems.push((Code::IndexDisagrees, what.to_owned()));
    }

    let follows = match (place, before) {
        (Some((_, 0)), _) | (None, None) => true,
        (Some((index, position)), _) => {
            index.block().compare(position - 1, &first.user, first.trailer).is_lt()
        }
        (None, Some(before)) => key::compare(before.as_pair(), first.as_pair()).is_lt(),
    };
    if !follows {
        let what = "its first key does not sort after the previous block's last key";
        problems.push((Code::KeysDescend, what.to_owned()));
    }

    let mut trailers = (0..block.count()).map(|entry| block.trailer(entry));
    if let Some(trailer) = trailers.find(|trailer| trailer.kind().is_none()) {
        let what = format!("an entry has unknown kind {}", trailer.0 as u8);
        problems.push((Code::BlockMalformed, what));
    }
    problems.into_iter().map(|(code, what)| (code, format!("data block: {what}"))).collect()
}
