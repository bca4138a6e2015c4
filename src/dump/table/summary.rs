//! Summarizes an SSTable of any engine for the terminal view.

use std::collections::BTreeSet;

use super::view::TablePart;
use crate::SeqNo;
use crate::cli::{Output, plural};
use crate::dump::range_reach::RangeReach;
use crate::foreign::store::parts::{ForeignBlock, ForeignHandle, ForeignHead};
use crate::inspect::table::{TableItem, TableTotals};
use crate::inspect::{Filter, Finding, Origin, Properties};
use crate::text::datetime::format_with_zone;

/// The number of findings that a summary keeps.
const FINDINGS_KEPT: usize = 5;

/// The facts about an SSTable. A fact is `None` if the file does not record it, or if corruption
/// has destroyed it.
#[derive(Debug, Default)]
pub(super) struct TableSummary {
    /// The engine and the format version.
    pub(super) format: String,
    /// The size of the file in bytes.
    pub(super) size: u64,
    pub(super) totals: TableTotals,
    /// The first and the last key, formatted for output.
    pub(super) keys: Option<[String; 2]>,
    /// A description of how far the range tombstones reach, if there are any.
    pub(super) reach: Option<String>,
    /// The lowest and the highest sequence number.
    pub(super) seqnos: Option<(SeqNo, SeqNo)>,
    /// The compression algorithms that the data blocks use.
    pub(super) compressions: BTreeSet<String>,
    /// The total uncompressed size of the readable data blocks.
    pub(super) block_content_size: u64,
    /// The total size of the same blocks in the file.
    pub(super) block_stored_size: u64,
    pub(super) data_size: u64,
    pub(super) index_size: u64,
    pub(super) filter_size: u64,
    /// A description of the Bloom filter.
    pub(super) filter: Option<String>,
    /// A description of why and when the SSTable was written.
    pub(super) origin: Option<String>,
    /// The first findings.
    pub(super) findings: Vec<Finding>,
    /// The number of findings that were not kept.
    pub(super) omitted_findings: u64,
    /// The text that names another engine's column family before each key.
    pub(super) label: String,
    /// The key range, the sequence numbers and the key count that BeachDB's properties record.
    recorded_keys: Option<[String; 2]>,
    recorded_seqnos: Option<(SeqNo, SeqNo)>,
    distinct_keys: u64,
    foreign_head: Option<ForeignHead>,
    /// The end of the last data block of another engine.
    data_end: u64,
}

impl TableSummary {
    pub(super) fn new(size: u64) -> TableSummary {
        TableSummary { size, ..TableSummary::default() }
    }

    pub(super) fn add_part(&mut self, out: &Output, part: &dyn TablePart) {
        for found in part.findings() {
            self.add_finding(found);
        }
        if let Some(label) = part.key_label() {
            self.label = label;
        }
        part.add_to(self, out);
    }

    /// Completes the facts after the last part. Without entries, the properties give the seqnos.
    pub(super) fn finish(&mut self, totals: &TableTotals, has_entries: bool) {
        self.totals = totals.clone();
        if !has_entries {
            self.seqnos = self.recorded_seqnos;
        }
        // If a block is unreadable, only the properties have the whole key range.
        if totals.bounds.is_none() && self.recorded_keys.is_some() {
            self.keys = self.recorded_keys.take();
        }
        if let Some(head) = self.foreign_head.take() {
            self.describe_foreign(&head, self.data_end, totals.corrupt == 0);
        }
    }

    pub(super) fn add_item(&mut self, out: &Output, item: &TableItem<'_>) {
        match item {
            TableItem::Footer(report) => {
                self.format = "BeachDB SSTable".to_owned();
                if let Some(footer) = &report.footer {
                    self.format += &format!(", version {}", footer.version);
                    self.index_size = u64::from(footer.index.size);
                    self.filter_size = u64::from(footer.filter.size);
                }
            }
            TableItem::Properties(_, properties) => {
                let bounds = [&properties.smallest, &properties.largest];
                self.recorded_keys = Some(bounds.map(|key| out.data.compact_key(&key.user)));
                let reach = RangeReach::of(&properties.ranges.tombstones);
                self.reach = reach.map(|reach| reach.terminal_text(out));
                self.recorded_seqnos = Some((properties.min_seqno, properties.max_seqno));
                self.distinct_keys = properties.distinct_keys;
                self.origin = Some(native_origin(properties));
            }
            TableItem::Filter(_, filter) => {
                self.filter = Some(native_filter(filter, self.distinct_keys));
            }
            TableItem::Root(handle, _) => self.index_size += u64::from(handle.size),
            TableItem::Block(block) => {
                let content = block.stored.map(|(name, size)| (name, u64::from(size)));
                self.add_block(u64::from(block.handle.size), content);
                if let Some((first, last)) = &block.bounds {
                    let [first, last] = [first, last].map(|key| out.data.compact_key(&key.user));
                    self.extend_keys(first, last);
                }
            }
            TableItem::Entry(_) | TableItem::Index(..) | TableItem::Corruption(_) => {}
        }
    }

    pub(super) fn add_foreign_head(&mut self, head: &ForeignHead) {
        self.foreign_head = Some(head.clone());
    }

    pub(super) fn add_foreign_block(
        &mut self,
        out: &Output,
        block: &ForeignBlock,
        compression: Option<&str>,
    ) {
        if block.position.is_some() {
            let content = compression.zip(block.packing.map(|(_, size)| size as u64));
            self.add_block(block.handle.end() - block.handle.offset, content);
            self.data_end = block.handle.end();
        }
        // Range deletions are sorted separately, so they give the key range only if the SSTable has no
        // other entries.
        if let Some(bounds) = &block.bounds
            && (block.position.is_some() || self.keys.is_none())
        {
            let text = |key: &[u8]| format!("{}{}", self.label, out.data.compact_user_key(key));
            let [first, last] = bounds.each_ref().map(|(key, ..)| text(key));
            self.extend_keys(first, last);
        }
    }

    /// Adds the facts in a foreign SSTable's metadata. The data blocks end at `data_end`.
    fn describe_foreign(&mut self, head: &ForeignHead, data_end: u64, is_intact: bool) {
        let engine = head.engine().map_or("LevelDB, RocksDB or Pebble", |it| it.name());
        let version =
            head.footer.map_or(String::new(), |it| format!(", version {}", it.format.version));
        self.format = format!("{engine} SSTable{version}, checksum {}", head.format.checksum.kind);
        self.origin = foreign_origin(head);

        let blocks = head.meta_blocks();
        // The partitions of an index or a filter lie between its top level and the previous block.
        let size_of = |handle: ForeignHandle, is_partitioned: bool| {
            let ends = blocks.iter().map(|(block, _)| block.end()).chain([data_end]);
            let start = ends.filter(|end| is_partitioned && *end <= handle.offset).max();
            handle.end() - start.unwrap_or(handle.offset)
        };
        let has_two_levels = head.properties.index_encoding().is_ok_and(|it| it.has_two_levels);
        self.index_size = head.index().map_or(0, |handle| size_of(handle, has_two_levels));
        self.filter = is_intact.then(|| "none".to_owned());
        for &(handle, name) in &blocks {
            let Some((layout, policy)) = name.split_once("filter.") else { continue };
            self.filter_size = size_of(handle, layout == "partitioned");
            let key_count = head.properties.number("rocksdb.num.filter_entries").unwrap_or(0);
            self.filter = Some(format!("{}{policy}", bits_per_key(self.filter_size, key_count)));
        }
    }

    fn add_finding(&mut self, found: &Finding) {
        if self.findings.len() < FINDINGS_KEPT {
            self.findings.push(found.clone());
        } else {
            self.omitted_findings += 1;
        }
    }

    /// Counts a data block. `content` is its compression and uncompressed size, if it is readable.
    fn add_block(&mut self, size: u64, content: Option<(&str, u64)>) {
        self.data_size = self.data_size.saturating_add(size);
        let Some((compression, content_size)) = content else { return };
        self.block_content_size += content_size;
        self.block_stored_size += size;
        if compression != "none" && !self.compressions.contains(compression) {
            self.compressions.insert(compression.to_owned());
        }
    }

    /// Extends the key range to the end of the next block.
    fn extend_keys(&mut self, first: String, last: String) {
        self.keys.get_or_insert([first, String::new()])[1] = last;
    }

    pub(super) fn add_seqno(&mut self, seqno: SeqNo) {
        let (low, high) = self.seqnos.unwrap_or((seqno, seqno));
        self.seqnos = Some((low.min(seqno), high.max(seqno)));
    }
}

fn native_filter(filter: &Filter, key_count: u64) -> String {
    if filter.line_count() == 0 {
        return "none".to_owned();
    }
    format!(
        "{}{}, {:.1} % of bits set",
        bits_per_key(filter.size(), key_count),
        plural(u64::from(filter.probes()), "probe"),
        filter.fill() * 100.0
    )
}

/// Formats the start of a Bloom filter's description. It is empty if the key count is unknown.
fn bits_per_key(size: u64, key_count: u64) -> String {
    match key_count {
        0 => String::new(),
        _ => format!("{:.1} bits per key, ", size as f64 * 8.0 / key_count as f64),
    }
}

fn native_origin(properties: &Properties) -> String {
    let Properties { origin, job, level, inputs, created_ms, .. } = properties;
    let inputs = match (origin, inputs.len()) {
        // A flush reads a memtable, so its inputs are not SSTables.
        (Origin::Flush, _) | (_, 0) => String::new(),
        (_, count) => format!(" of {}", plural(count as u64, "SSTable")),
    };
    format!("{origin}{inputs} into {level}, job {job}, {}", format_with_zone(*created_ms))
}

fn foreign_origin(head: &ForeignHead) -> Option<String> {
    let properties = &head.properties;
    let created = properties.number("rocksdb.file.creation.time").filter(|seconds| *seconds > 0);
    let facts = [
        properties.ingested().map(|_| "built for ingestion".to_owned()),
        properties.family_name().map(|name| format!("column family {name}")),
        created.map(|seconds| format_with_zone(seconds.saturating_mul(1000))),
    ];
    let facts: Vec<String> = facts.into_iter().flatten().collect();
    (!facts.is_empty()).then(|| facts.join(", "))
}
