//! Reads an SSTable from end to end.

use super::data::{DataBlock, DataReader};
use super::parts::{self, Parts};
use super::search::ScannedRegion;
use super::{BlockReport, EntryReport, TableItem, TableTotals, TableVisitor};
use crate::error::{Error, Result};
use crate::format::block::{Block, BlockKind};
use crate::format::bloom_filter;
use crate::format::key::InternalKey;
use crate::format::table::{Footer, Handle, Properties};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::selection::KeySelection;
use crate::runtime::cpu_cache;
use crate::vfs::File;

/// Reads an SSTable, calling `visit` with each part and, if `with_entries` is set, with each entry.
pub fn read_table<E: From<Error>>(
    file: &dyn File,
    with_entries: bool,
    visit: &mut TableVisitor<'_, E>,
) -> Result<TableTotals, E> {
    Ok(read_selected(file, with_entries, None, visit)?.0)
}

/// Like [`read_table`], but reads only the data blocks that may hold selected keys or a range
/// tombstone over them, and only until the function beside the selection returns true. Also returns
/// the size of the other data blocks.
pub(crate) fn read_selected<E: From<Error>>(
    file: &dyn File,
    with_entries: bool,
    selection: Option<(KeySelection<'_>, &dyn Fn() -> bool)>,
    visit: &mut TableVisitor<'_, E>,
) -> Result<(TableTotals, u64), E> {
    let parts = Parts::read(file)?;
    let report = &parts.report;
    let corrupt = u64::from(report.corruption.is_some());
    let totals = TableTotals { corrupt, ..TableTotals::default() };
    visit(TableItem::Footer(report))?;
    let Some(id) = report.id else { return Ok((totals, 0)) };

    let mut reader = TableReader {
        visit,
        parts: &parts,
        with_entries,
        totals,
        data: DataReader::new(file, id, parts.data_end()),
        user: Vec::new(),
        hashes: Vec::new(),
        first: None,
        last: None,
        is_partial: report.footer.is_none(),
    };
    if let Some(footer) = &report.footer {
        reader.report_metadata_blocks(footer)?;
    }

    let wanted = selection.and_then(|(keys, _)| wanted_blocks(&parts, keys));
    let mut position = 0;
    let mut unread = 0;
    for found in parts.data_blocks()? {
        match found {
            ScannedRegion::Block(BlockKind::Data, handle) => {
                let is_done = selection.is_some_and(|(_, is_done)| is_done());
                if is_done || wanted.as_ref().is_some_and(|wanted| !wanted[position]) {
                    reader.is_partial = true;
                    unread += u64::from(handle.size);
                } else {
                    reader.block(position, handle)?;
                }
                position += 1;
            }
            // Without a footer, the first block of another kind marks the end of the data blocks.
            ScannedRegion::Block(..) if report.footer.is_none() => break,
            ScannedRegion::Block(_, handle) | ScannedRegion::Gap(handle) => {
                reader.is_partial = true;
                let what = "data blocks: no intact block found here".to_owned();
                reader.corruption(reader.finding(Code::BlockCorrupt, handle, what))?;
            }
        }
    }

    if let Some(footer) = &report.footer
        && let Some(properties) = &parts.properties.value
        && !reader.is_partial
    {
        reader.compare(footer, properties)?;
    }
    let bounds = if reader.is_partial { None } else { reader.first.zip(reader.last) };
    Ok((TableTotals { bounds, ..reader.totals }, unread))
}

/// Returns for each data block whether it is needed for the selected keys. Returns `None` if the
/// index or the properties, which list the range tombstones, are unreadable.
fn wanted_blocks(parts: &Parts<'_>, keys: KeySelection<'_>) -> Option<Vec<bool>> {
    let index = parts.index.value.as_ref()?;
    let properties = parts.properties.value.as_ref()?;
    let mut first = properties.smallest.user.clone();
    let may_hold = |position| {
        let last = index.block().user_key(position);
        let is_wanted = keys.may_hold(&first, &last);
        first = last;
        is_wanted
    };
    let mut wanted: Vec<bool> = (0..index.count()).map(may_hold).collect();

    let ranges = properties.ranges.tombstones.iter();
    for range in ranges.filter(|it| keys.is_covered_by(&it.from, &it.to)) {
        if let Some(is_wanted) = wanted.get_mut(index.find(&range.from, range.trailer())) {
            *is_wanted = true;
        }
    }
    Some(wanted)
}

struct TableReader<'r, 'f, 'v, E> {
    visit: &'v mut TableVisitor<'v, E>,
    parts: &'r Parts<'f>,
    with_entries: bool,
    totals: TableTotals,
    data: DataReader<&'f dyn File>,
    /// A reused buffer for a key.
    user: Vec<u8>,
    /// A reused buffer for the hashes of a block's keys.
    hashes: Vec<u64>,
    /// The first key read.
    first: Option<InternalKey>,
    /// The last key read.
    last: Option<InternalKey>,
    /// Whether a part was unreadable, so that the totals do not cover the whole SSTable.
    is_partial: bool,
}

impl<E: From<Error>> TableReader<'_, '_, '_, E> {
    fn finding(&self, code: Code, handle: Handle, what: String) -> Finding {
        Finding::new(code, self.parts.file.path(), what).at_block(handle)
    }

    fn corruption(&mut self, finding: Finding) -> Result<(), E> {
        self.totals.corrupt += 1;
        (self.visit)(TableItem::Corruption(finding))
    }

    /// Reports the properties, Bloom filter, index and root block. If a part has a problem, the
    /// problem is reported before the part's content.
    fn report_metadata_blocks(&mut self, footer: &Footer) -> Result<(), E> {
        let Parts { properties, filter, index, root, .. } = self.parts;
        if let Some(finding) = &properties.finding {
            self.corruption(finding.clone())?;
        }
        if let Some(properties) = &properties.value {
            (self.visit)(TableItem::Properties(footer.properties, properties))?;
            if let Some(what) = parts::contradiction(properties, footer.id) {
                self.corruption(self.finding(Code::PropertiesDisagree, footer.properties, what))?;
            }
        }

        if let Some(finding) = &filter.finding {
            self.corruption(finding.clone())?;
        }
        if let Some(filter) = &filter.value {
            (self.visit)(TableItem::Filter(footer.filter, filter))?;
        }

        if let Some(finding) = &index.finding {
            self.corruption(finding.clone())?;
        }
        if let Some(index) = &index.value {
            (self.visit)(TableItem::Index(footer.index, index.count() as u64))?;
        }

        if let Some(finding) = root.finding.clone().or(self.parts.check_root()?) {
            self.corruption(finding)?;
        }
        if let Some(root) = &root.value
            && let Some(place) = footer.root(self.parts.report.end)
        {
            (self.visit)(TableItem::Root(place, root.leaves.count() as u64))?;
        }
        Ok(())
    }

    fn block(&mut self, position: usize, handle: Handle) -> Result<(), E> {
        self.totals.blocks += 1;
        let place = self.parts.index.value.as_ref().map(|index| (index, position));
        let DataBlock { stored, block, mut findings } =
            self.data.read(handle, place, self.last.as_ref())?;
        if let Some((count, key)) = block.as_ref().and_then(|block| self.false_negatives(block)) {
            let others = match count {
                1 => String::new(),
                _ => format!(" and {} more of the block's keys", count - 1),
            };
            let what = format!("data block: the Bloom filter wrongly excludes \"{key}\"{others}");
            findings.push(self.finding(Code::FilterHides, handle, what));
        }

        self.totals.corrupt += findings.len() as u64;
        let findings = findings.into_iter().map(|found| self.parts.with_keys(found, position));
        let mut findings = findings.collect::<Vec<_>>().into_iter();
        let bounds = block.as_ref().map(|it| (it.key(0), it.key(it.count() - 1)));
        (self.visit)(TableItem::Block(BlockReport {
            position: position as u64,
            handle,
            stored,
            entries: block.as_ref().map_or(0, |block| block.count() as u64),
            bounds: bounds.clone(),
            corruption: findings.next(),
        }))?;
        for finding in findings {
            (self.visit)(TableItem::Corruption(finding))?;
        }

        let (Some(block), Some((first, last))) = (block, bounds) else {
            self.is_partial = true;
            return Ok(());
        };
        self.first.get_or_insert(first);
        self.entries(&block)?;
        self.last = Some(last);
        self.data.recycle(block);
        Ok(())
    }

    /// Returns how many of a block's keys the Bloom filter wrongly excludes, and the first such
    /// key.
    fn false_negatives(&mut self, block: &Block) -> Option<(u64, String)> {
        let filter = self.parts.filter.value.as_ref()?;

        // A large filter does not fit into the CPU's cache, so all of its lines are requested first.
        self.hashes.clear();
        for entry in 0..block.count() {
            block.user_key_into(entry, &mut self.user);
            let hash = bloom_filter::hash(&self.user);
            cpu_cache::prefetch(filter.line_address(hash));
            self.hashes.push(hash);
        }

        let is_new_key =
            |entry: &usize| *entry == 0 || block.suffix(*entry) != block.suffix(entry - 1);
        let excluded = (0..block.count()).filter(|entry| !filter.may_contain(self.hashes[*entry]));
        let mut excluded = excluded.filter(is_new_key);
        let first = block.user_key(excluded.next()?);
        Some((1 + excluded.count() as u64, first.escape_ascii().to_string()))
    }

    /// Counts the entries of a block, and visits them if requested.
    fn entries(&mut self, block: &Block) -> Result<(), E> {
        let totals = &mut self.totals;
        let prefix = block.prefix();
        let user = &mut self.user;
        for entry in 0..block.count() {
            let suffix = block.suffix(entry);
            let trailer = block.trailer(entry);
            let value = block.value(entry);
            let is_same = match entry {
                0 => self.last.as_ref().is_some_and(|last| block.key_is(0, &last.user)),
                _ => block.suffix(entry - 1) == suffix,
            };

            let seqno = trailer.seqno();
            totals.entries += 1;
            totals.tombstones += u64::from(trailer.is_tombstone());
            totals.distinct_keys += u64::from(!is_same);
            let (key_bytes, value_bytes) = &mut totals.raw_bytes;
            *key_bytes += (prefix.len() + suffix.len()) as u64;
            *value_bytes += value.len() as u64;
            let (low, high) = totals.seqnos.unwrap_or((seqno, seqno));
            totals.seqnos = Some((low.min(seqno), high.max(seqno)));

            if self.with_entries {
                block.user_key_into(entry, user);
                (self.visit)(TableItem::Entry(EntryReport { key: user, trailer, value }))?;
            }
        }
        Ok(())
    }

    fn compare(&mut self, footer: &Footer, properties: &Properties) -> Result<(), E> {
        let totals = &self.totals;
        let (min_seqno, max_seqno) = totals.seqnos.unwrap_or_default();
        let (key_bytes, value_bytes) = totals.raw_bytes;
        let counts = [
            ("data blocks", properties.data_blocks, totals.blocks),
            ("bytes of data blocks", properties.data_bytes, footer.filter.offset),
            ("entries", properties.entries, totals.entries),
            ("tombstones", properties.tombstones, totals.tombstones),
            ("distinct keys", properties.distinct_keys, totals.distinct_keys),
            ("bytes of keys", properties.raw_key_bytes, key_bytes),
            ("bytes of values", properties.raw_value_bytes, value_bytes),
            ("as lowest sequence number", properties.min_seqno.0, min_seqno.0),
            ("as highest sequence number", properties.max_seqno.0, max_seqno.0),
        ];

        let counts = counts.into_iter().filter(|(_, recorded, counted)| recorded != counted);
        let counts = counts.map(|(what, recorded, counted)| {
            format!("it records {recorded} {what}, but the SSTable has {counted}")
        });

        let bounds = [
            ("smallest", &properties.smallest, &self.first),
            ("largest", &properties.largest, &self.last),
        ];
        let bounds = bounds.into_iter().filter_map(|(name, recorded, found)| {
            let found = found.as_ref().filter(|found| *found != recorded)?;
            Some(format!("it records {recorded} as the {name} key, but the {name} key is {found}"))
        });

        for what in counts.chain(bounds).collect::<Vec<_>>() {
            let what = format!("properties block: {what}");
            self.corruption(self.finding(Code::PropertiesDisagree, footer.properties, what))?;
        }
        Ok(())
    }
}
