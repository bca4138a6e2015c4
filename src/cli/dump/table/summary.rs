//! Summarizes an SSTable of any engine for the terminal view.
//!
//! The whole file is read and verified, as in the physical view. Only its first entries and its
//! first findings are kept.

use std::collections::BTreeSet;
use std::sync::Arc;

use super::entries::{family_label, foreign_row, native_row};
use super::foreign;
use crate::SeqNo;
use crate::cli::view::PagedRow;
use crate::cli::{CliResult, CommandError, Dump, Output, plural};
use crate::inspect::Origin;
use crate::inspect::foreign::parts::{
    ForeignHandle, ForeignHead, ForeignItem, read_with_compression,
};
use crate::inspect::table::{TableItem, TableTotals, read_table};
use crate::inspect::{Filter, Finding, Properties};
use crate::text::datetime::format_with_zone;
use crate::vfs::File;

/// The number of entries that a summary keeps.
const ENTRIES_KEPT: usize = 10;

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
    /// The first entries, if entries were requested.
    pub(super) entries: Vec<PagedRow>,
    /// The first findings.
    pub(super) findings: Vec<Finding>,
    /// The number of findings that were not kept.
    pub(super) omitted_findings: u64,
}

impl TableSummary {
    /// Reads and verifies an SSTable.
    pub(super) fn read(
        dump: &Dump<'_>,
        file: &dyn File,
        with_entries: bool,
    ) -> CliResult<TableSummary> {
        let mut summary = TableSummary { size: file.size()?, ..TableSummary::default() };
        summary.totals = match foreign::open(dump, file) {
            Some(file) => summary.read_foreign(&*dump.out, &file, with_entries)?,
            None => summary.read_native(&*dump.out, file, with_entries)?,
        };
        Ok(summary)
    }

    fn read_native(
        &mut self,
        out: &Output,
        file: &dyn File,
        with_entries: bool,
    ) -> CliResult<TableTotals> {
        let mut recorded_keys = None;
        let mut distinct_keys = 0;
        let totals = read_table::<CommandError>(file, with_entries, &mut |item| {
            if let Some(found) = item.finding() {
                self.add_finding(found);
            }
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
                    let Properties { smallest, largest, .. } = properties;
                    recorded_keys = Some([
                        out.data.compact_key(&smallest.user),
                        out.data.compact_key(&largest.user),
                    ]);
                    if !with_entries {
                        self.seqnos = Some((properties.min_seqno, properties.max_seqno));
                    }
                    distinct_keys = properties.distinct_keys;
                    self.origin = Some(native_origin(properties));
                }
                TableItem::Filter(_, filter) => {
                    self.filter = Some(native_filter(filter, distinct_keys));
                }
                TableItem::Root(handle, _) => self.index_size += u64::from(handle.size),
                TableItem::Block(block) => {
                    let content =
                        block.stored.map(|(name, size)| (name.to_owned(), u64::from(size)));
                    self.add_block(u64::from(block.handle.size), content);
                    if let Some((first, last)) = &block.bounds {
                        self.extend_keys(
                            out.data.compact_key(&first.user),
                            out.data.compact_key(&last.user),
                        );
                    }
                }
                TableItem::Entry(entry) => {
                    self.add_entry(entry.trailer.seqno(), &|| native_row(out, &entry));
                }
                TableItem::Index(..) | TableItem::Damage(_) => {}
            }
            Ok(())
        })?;

        // If a block is unreadable, only the properties have the whole key range.
        if totals.bounds.is_none() && recorded_keys.is_some() {
            self.keys = recorded_keys;
        }
        Ok(totals)
    }

    fn read_foreign(
        &mut self,
        out: &Output,
        file: &Arc<dyn File>,
        with_entries: bool,
    ) -> CliResult<TableTotals> {
        let mut metadata = None;
        let mut prefix = String::new();
        let mut data_end = 0;
        let totals = read_with_compression::<CommandError>(
            file,
            None,
            with_entries,
            &mut |item, compression| {
                match item {
                    ForeignItem::Head(head, findings) => {
                        for found in findings {
                            self.add_finding(found);
                        }
                        prefix = family_label(head);
                        metadata = Some(head.clone());
                    }
                    ForeignItem::Block(block) => {
                        for found in &block.findings {
                            self.add_finding(found);
                        }
                        if block.position.is_some() {
                            let content_size = block.packing.map(|(_, size)| size as u64);
                            let content = compression.map(str::to_owned).zip(content_size);
                            self.add_block(block.handle.end() - block.handle.offset, content);
                            data_end = block.handle.end();
                        }
                        // Range deletions are sorted separately, so they give the key range only if the
                        // SSTable has no other entries.
                        if let Some([first, last]) = &block.bounds
                            && (block.position.is_some() || self.keys.is_none())
                        {
                            let key =
                                |key: &[u8]| format!("{prefix}{}", out.data.compact_user_key(key));
                            self.extend_keys(key(&first.0), key(&last.0));
                        }
                    }
                    ForeignItem::Entry(entry) => {
                        self.add_entry(entry.seqno, &|| foreign_row(out, &prefix, &entry));
                    }
                }
                Ok(())
            },
        )?;

        if let Some(head) = &metadata {
            self.describe_foreign(head, data_end, totals.damaged == 0);
        }
        Ok(totals)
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
    fn add_block(&mut self, size: u64, content: Option<(String, u64)>) {
        self.data_size = self.data_size.saturating_add(size);
        let Some((compression, content_size)) = content else { return };
        self.block_content_size += content_size;
        self.block_stored_size += size;
        if compression != "none" {
            self.compressions.insert(compression);
        }
    }

    /// Extends the key range to the end of the next block.
    fn extend_keys(&mut self, first: String, last: String) {
        self.keys.get_or_insert([first, String::new()])[1] = last;
    }

    fn add_entry(&mut self, seqno: SeqNo, row: &dyn Fn() -> PagedRow) {
        let (low, high) = self.seqnos.unwrap_or((seqno, seqno));
        self.seqnos = Some((low.min(seqno), high.max(seqno)));
        if self.entries.len() < ENTRIES_KEPT {
            self.entries.push(row());
        }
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
