//! Describes the parts of a BeachDB SSTable.

use std::io::Write;

use super::entry::Entry;
use super::summary::TableSummary;
use super::view::TablePart;
use crate::FileNumber;
use crate::cli::output::push_number;
use crate::cli::{ByteString, CliResult, Output, fields, finding, plural};
use crate::dump::Dump;
use crate::dump::finding_text::{affected_keys, verdict};
use crate::dump::part::Part;
use crate::dump::range_reach::{RangeReach, tombstone_list};
use crate::inspect::table::{BlockReport, EntryReport, FooterReport, TableItem};
use crate::inspect::{Filter, Finding, Handle, InternalKey, Properties, utc};

pub(super) struct NativePart<'a> {
    pub(super) item: &'a TableItem<'a>,
    /// The offset of the last reported corruption. A part that starts at the same offset is the corrupt
    /// part, which the reader has corrected in memory.
    pub(super) last_corruption_offset: Option<u64>,
}

impl Part for NativePart<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        match self.item {
            TableItem::Footer(report) => {
                dump.out.report(fields!(
                    "header",
                    path: ByteString::of(&report.path),
                    kind: "table",
                    size: report.size,
                    footer_offset: report.offset,
                    format_version: report.footer.map(|footer| footer.version),
                    id: report.footer.map(|footer| footer.id),
                    keyspace_names: dump.legend_field(),
                    ..corruption: finding::corruption(report.corruption.as_ref()),
                ))?;
                dump.is_legend_due = false;
                Ok(())
            }
            TableItem::Properties(handle, properties) => {
                let range_tombstones = tombstone_list(&properties.ranges.tombstones);
                dump.out.report(fields!("properties", ..handle, ..properties, range_tombstones))
            }
            TableItem::Filter(handle, filter) => dump.out.report(fields!(
                "filter",
                ..handle,
                probes: filter.probes(),
                lines: filter.line_count(),
                fill: (filter.fill() * 10_000.0).round() / 10_000.0,
            )),
            TableItem::Index(handle, blocks) => dump.out.report(fields!("index", ..handle, blocks)),
            TableItem::Root(handle, leaves) => dump.out.report(fields!("root", ..handle, leaves)),
            TableItem::Block(block) => dump.out.report(fields!(
                "block",
                block: block.position,
                ..handle: block.handle,
                compression: block.stored.map(|(compression, _)| compression),
                content_size: block.stored.map(|(_, size)| size),
                entries: block.bounds.as_ref().map(|_| block.entries),
                first: block.bounds.as_ref().map(|(first, _)| first),
                last: block.bounds.as_ref().map(|(_, last)| last),
                ..corruption: finding::corruption(block.corruption.as_ref()),
            )),
            TableItem::Corruption(corruption) => {
                let offset = corruption.offset.unwrap_or_default();
                dump.out.report(fields!("damage", offset, detail: corruption.detail()))
            }
            TableItem::Entry(_) => Ok(()),
        }
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        match self.item {
            TableItem::Footer(report) => print_footer(dump, report),
            TableItem::Properties(handle, properties) => {
                dump.out.line(self.place(*handle, "properties"))?;
                for line in property_lines(dump, properties) {
                    dump.out.line(format!("    {line}"))?;
                }
                Ok(())
            }
            TableItem::Filter(handle, filter) => {
                dump.out.line(format!("{}  {}", self.place(*handle, "filter"), filter_text(filter)))
            }
            TableItem::Index(handle, blocks) => {
                let blocks = plural(*blocks, "block");
                dump.out.line(format!("{}  {blocks}", self.place(*handle, "index")))
            }
            TableItem::Root(handle, leaves) => {
                let parts = plural(*leaves, "part");
                dump.out.line(format!("{}  {parts} of the index", self.place(*handle, "root")))
            }
            TableItem::Block(block) => print_block(dump, block),
            TableItem::Corruption(corruption) => {
                let offset = corruption.offset.unwrap_or_default();
                let keys = affected_keys(dump, corruption);
                dump.out.line(format!("{offset:#010x} {}{keys}", verdict(corruption)))
            }
            TableItem::Entry(_) => Ok(()),
        }
    }
}

impl TablePart for NativePart<'_> {
    fn findings(&self) -> &[Finding] {
        self.item.finding().map_or(&[], std::slice::from_ref)
    }

    fn add_to(&self, summary: &mut TableSummary, out: &Output) {
        summary.add_item(out, self.item);
    }
}

impl NativePart<'_> {
    /// Formats the start of the line for an intact or corrected part: offset, size, name and verdict.
    fn place(&self, handle: Handle, name: &str) -> String {
        let is_corrected = self.last_corruption_offset == Some(handle.offset);
        let verdict = if is_corrected { "corrected in memory" } else { "ok" };
        format!("{:#010x} {:>8} {name:<11} {verdict}", handle.offset, handle.size)
    }
}

fn print_footer(dump: &mut Dump<'_>, report: &FooterReport) -> CliResult<()> {
    let FooterReport { path, size, offset, footer, .. } = report;
    let what = footer.map_or(String::new(), |it| format!(", format {}, id {}", it.version, it.id));
    dump.out.line(format!("{}: table{what}, {size} bytes", path.display()))?;
    dump.print_legend()?;

    let verdict = report.corruption.as_ref().map_or("ok".to_owned(), verdict);
    dump.out.line(format!("{offset:#010x} {:>8} footer      {verdict}", report.end - offset))
}

fn property_lines(dump: &Dump<'_>, properties: &Properties) -> Vec<String> {
    let Properties { store, number, writer, origin, job, level, created_ms, .. } = properties;
    let Properties { entries, tombstones, distinct_keys, min_seqno, max_seqno, .. } = properties;
    let Properties { raw_key_bytes, raw_value_bytes, data_blocks, data_bytes, .. } = properties;
    let inputs = match &properties.inputs[..] {
        [] => "none".to_owned(),
        inputs => inputs.iter().map(FileNumber::to_string).collect::<Vec<_>>().join(" "),
    };
    let smallest = dump.key(&properties.smallest);
    let largest = dump.key(&properties.largest);
    let mut lines = vec![
        format!("store {store}, number {number}, written by {writer}"),
        format!(
            "from {origin}, job {job}, for {level}, inputs {inputs}, made {}",
            utc(*created_ms)
        ),
        format!(
            "{}, {}, {}",
            plural(*entries, "entry"),
            plural(*tombstones, "tombstone"),
            plural(*distinct_keys, "distinct key")
        ),
        format!("seqno {min_seqno}..{max_seqno}, {smallest} .. {largest}"),
        format!("{raw_key_bytes} bytes of keys, {raw_value_bytes} bytes of values"),
        format!(
            "{} of {data_bytes} bytes, order {}",
            plural(*data_blocks, "data block"),
            properties.comparator
        ),
    ];
    if let Some(reach) = RangeReach::of(&properties.ranges.tombstones) {
        lines.push(reach.physical_text(dump));
    }
    if let Some(period) = properties.written {
        lines.push(format!("entries written {period}"));
    }
    lines
}

fn filter_text(filter: &Filter) -> String {
    if filter.line_count() == 0 {
        return "none: every key passes".to_owned();
    }
    let lines = plural(filter.line_count() as u64, "line");
    let probes = plural(u64::from(filter.probes()), "probe");
    format!("{lines}, {probes} a key, {:.1} % of bits set", filter.fill() * 100.0)
}

fn print_block(dump: &mut Dump<'_>, block: &BlockReport) -> CliResult<()> {
    let Some(found) = &block.corruption else {
        return dump.out.encoded_line_with(|line, out| block_into(line, out, block));
    };

    let mut line = Vec::new();
    block_into(&mut line, dump.out, block);
    let line = String::from_utf8_lossy(&line);
    let keys = if block.bounds.is_none() { affected_keys(dump, found) } else { String::new() };
    dump.out.line(format!("{line}  {}: {}{keys}", found.code, found.detail()))
}

/// Appends the line of a data block, without its finding.
fn block_into(line: &mut Vec<u8>, out: &Output, block: &BlockReport) {
    let BlockReport { position, handle, .. } = block;
    let verdict = if block.corruption.is_some() { "CORRUPT" } else { "ok" };
    // Writing to memory cannot fail.
    let _ =
        write!(line, "{:#010x} {:>8} block {position:<5} {verdict}", handle.offset, handle.size);
    if let Some((compression, size)) = block.stored {
        line.extend_from_slice(b"  ");
        line.extend_from_slice(compression.as_bytes());
        line.extend_from_slice(b", ");
        push_number(line, size.into());
        line.extend_from_slice(b" bytes of content");
    }

    let Some((first, last)) = &block.bounds else { return };
    let key_into = |line: &mut Vec<u8>, key: &InternalKey| {
        let entry = EntryReport { key: &key.user, trailer: key.trailer, value: &[] };
        Entry::from(entry).key_into(line, out);
    };
    line.extend_from_slice(b", ");
    push_number(line, block.entries);
    line.extend_from_slice(if block.entries == 1 { b" entry, " } else { b" entries, " });
    key_into(line, first);
    line.extend_from_slice(b" .. ");
    key_into(line, last);
}
