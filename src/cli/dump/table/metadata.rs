//! Prints the parts of a BeachDB SSTable that describe it, as text or NDJSON.

use crate::FileNumber;
use crate::cli::dump::finding_text::verdict;
use crate::cli::{ByteString, CliResult, Dump, fields, finding, plural};
use crate::inspect::table::{FooterReport, TableItem};
use crate::inspect::{Filter, Finding, Handle, Properties, utc};

#[derive(Debug, Default)]
pub(super) struct MetadataPrinter {
    /// The offset of the last reported corruption. If the next part starts at the same offset, it
    /// is the corrupt part, which the reader has corrected in memory.
    last_damage_offset: Option<u64>,
}

impl MetadataPrinter {
    /// Formats the start of the line for an intact or corrected part.
    fn place(&self, handle: Handle, name: &str) -> String {
        let is_corrected = self.last_damage_offset == Some(handle.offset);
        place(handle, name, if is_corrected { "corrected in memory" } else { "ok" })
    }

    pub(super) fn print(&mut self, dump: &mut Dump<'_>, item: &TableItem<'_>) -> CliResult<()> {
        match item {
            TableItem::Footer(report) => footer(dump, report),
            TableItem::Properties(handle, properties) => self.properties(dump, *handle, properties),
            TableItem::Filter(handle, report) => self.filter(dump, *handle, report),
            TableItem::Index(handle, blocks) => {
                dump.out.report(fields!("index", ..handle, blocks))?;
                let place = self.place(*handle, "index");
                let blocks = plural(*blocks, "block");
                dump.out.line(format!("{place}  {blocks}"))
            }
            TableItem::Root(handle, leaves) => {
                dump.out.report(fields!("root", ..handle, leaves))?;
                let place = self.place(*handle, "root");
                let parts = plural(*leaves, "part");
                dump.out.line(format!("{place}  {parts} of the index"))
            }
            TableItem::Block(_) | TableItem::Entry(_) => Ok(()),
            TableItem::Damage(damage) => {
                self.last_damage_offset = damage.offset;
                let offset = damage.offset.unwrap_or_default();
                dump.out.report(fields!("damage", offset, detail: damage.detail()))?;
                dump.out.line(format!("{offset:#010x} {}{}", verdict(damage), keys(dump, damage)))
            }
        }
    }

    fn properties(
        &self,
        dump: &mut Dump<'_>,
        handle: Handle,
        properties: &Properties,
    ) -> CliResult<()> {
        dump.out.report(fields!("properties", ..handle, ..properties))?;

        let Properties { store, number, writer, origin, job, level, created_ms, .. } = properties;
        let Properties { entries, tombstones, distinct_keys, min_seqno, max_seqno, .. } =
            properties;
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
        if let Some(period) = properties.written {
            lines.push(format!("entries written {period}"));
        }

        dump.out.line(self.place(handle, "properties"))?;
        for line in lines {
            dump.out.line(format!("    {line}"))?;
        }
        Ok(())
    }

    fn filter(&self, dump: &mut Dump<'_>, handle: Handle, filter: &Filter) -> CliResult<()> {
        let probes = filter.probes();
        let lines = filter.line_count() as u64;
        let fill = filter.fill();
        let rounded = (fill * 10_000.0).round() / 10_000.0;
        dump.out.report(fields!("filter", ..handle, probes, lines, fill: rounded))?;
        let detail = match lines {
            0 => "none: every key passes".to_owned(),
            _ => format!(
                "{}, {} a key, {:.1} % of bits set",
                plural(lines, "line"),
                plural(u64::from(probes), "probe"),
                fill * 100.0
            ),
        };
        dump.out.line(format!("{}  {detail}", self.place(handle, "filter")))
    }
}

/// Formats the key range that a finding affects, or returns an empty string if it has none.
pub(super) fn keys(dump: &Dump<'_>, found: &Finding) -> String {
    match &found.keys {
        Some((first, last)) => {
            format!(" [{} .. {}]", dump.quoted_key(first), dump.quoted_key(last))
        }
        None => String::new(),
    }
}

fn footer(dump: &mut Dump<'_>, report: &FooterReport) -> CliResult<()> {
    dump.out.report(fields!(
        "header",
        path: ByteString::of(&report.path),
        kind: "table",
        size: report.size,
        footer_offset: report.offset,
        format_version: report.footer.map(|footer| footer.version),
        id: report.footer.map(|footer| footer.id),
        keyspace_names: dump.legend_field(),
        ..damage: finding::damage(report.damage.as_ref()),
    ))?;

    let path = report.path.display();
    let size = report.size;
    let offset = report.offset;
    let what = match &report.footer {
        Some(footer) => format!(", format {}, id {}", footer.version, footer.id),
        None => String::new(),
    };
    dump.out.line(format!("{path}: table{what}, {size} bytes"))?;
    dump.print_legend()?;
    let verdict = report.damage.as_ref().map_or("ok".to_owned(), verdict);
    dump.out.line(format!("{offset:#010x} {:>8} footer      {verdict}", report.end - offset))
}

/// Formats the start of the line for an SSTable part: offset, size, name and verdict.
fn place(handle: Handle, name: &str, verdict: &str) -> String {
    format!("{:#010x} {:>8} {name:<11} {verdict}", handle.offset, handle.size)
}
