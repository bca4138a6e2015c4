//! Describes the parts of an SSTable of LevelDB, RocksDB or Pebble.

use std::path::Path;

use super::entry::Entry;
use super::summary::TableSummary;
use super::view::TablePart;
use crate::DEFAULT_NAME;
use crate::cli::{ByteString, CliResult, Output, fields, finding, plural};
use crate::dump::Dump;
use crate::dump::finding_text::{affected_keys, verdict};
use crate::dump::part::Part;
use crate::foreign::store::parts::{ForeignBlock, ForeignEntry, ForeignHandle, ForeignHead};
use crate::inspect::Finding;

/// The metadata of an SSTable, and the problems in it.
pub(super) struct HeadPart<'a> {
    pub(super) path: &'a Path,
    pub(super) size: u64,
    pub(super) head: &'a ForeignHead,
    pub(super) findings: &'a [Finding],
}

/// A block of entries, and the name of its compression.
pub(super) struct BlockPart<'a> {
    pub(super) block: &'a ForeignBlock,
    pub(super) compression: Option<&'a str>,
}

impl Part for HeadPart<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let HeadPart { path, size, head, .. } = *self;
        dump.out.report(fields!(
            "header",
            path: ByteString::of(path),
            kind: "table",
            size,
            footer_offset: head.footer.map(|it| it.offset),
            format_version: head.footer.map(|it| it.format.version),
            engine: head.engine().map(|it| it.id()),
            checksum: head.format.checksum.kind,
        ))?;

        for (handle, name) in self.meta_blocks() {
            dump.out.report(fields!("meta", name, ..handle))?;
            for (name, value, number) in self.properties_in(handle) {
                let value = number.is_none().then_some(ByteString(value));
                dump.out.report(fields!("property", name, number, value))?;
            }
        }
        self.explain(dump.out);
        Ok(())
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let HeadPart { path, size, head, findings } = *self;
        let engine = head.engine().map_or("LevelDB, RocksDB or Pebble", |it| it.name());
        let version =
            head.footer.map_or(String::new(), |it| format!(", format {}", it.format.version));
        let checksum = head.format.checksum.kind;
        dump.out.line(format!(
            "{}: table of {engine}{version}, checksum {checksum}, {size} bytes",
            path.display()
        ))?;

        for (handle, name) in self.meta_blocks() {
            let is_corrupt = findings.iter().any(|it| it.offset == Some(handle.offset));
            dump.out.line(place(handle, name, is_corrupt))?;
            for (name, value, number) in self.properties_in(handle) {
                match number {
                    Some(number) => dump.out.line(format!("    {name} {number}"))?,
                    None => dump.out.line(format!("    {name} \"{}\"", value.escape_ascii()))?,
                }
            }
        }

        for found in findings {
            let offset = found.offset.map_or(String::new(), |it| format!("{it:#010x} "));
            dump.out.line(format!("{offset}{}{}", verdict(found), affected_keys(dump, found)))?;
        }
        self.explain(dump.out);
        Ok(())
    }
}

impl TablePart for HeadPart<'_> {
    fn findings(&self) -> &[Finding] {
        self.findings
    }

    fn add_to(&self, summary: &mut TableSummary, _: &Output) {
        summary.add_foreign_head(self.head);
    }

    fn key_label(&self) -> Option<String> {
        let family = self.head.properties.family_name().filter(|name| name != DEFAULT_NAME);
        Some(family.map_or(String::new(), |name| format!("[{name}] ")))
    }

    fn warn_of_omissions(&self, out: &mut Output) {
        if self.head.has_range_keys() {
            out.warn("this SSTable also has Pebble range keys, which are not shown");
        }
    }
}

impl HeadPart<'_> {
    /// Returns the footer and the blocks that describe the SSTable, from the end of the file backwards.
    fn meta_blocks(&self) -> Vec<(ForeignHandle, &str)> {
        let head = self.head;
        let mut blocks = head.meta_blocks();
        blocks.retain(|(handle, _)| Some(*handle) != head.ranges());
        if let Some(index) = head.index() {
            blocks.push((index, "index"));
        }
        if let Some(footer) = head.footer {
            let own = ForeignHandle { offset: footer.offset, size: self.size - footer.offset };
            blocks.extend([(footer.meta, "meta index"), (own, "footer")]);
        }
        blocks.sort_unstable_by(|a, b| b.cmp(a));
        blocks
    }

    /// Returns the name, the bytes and the number, if it is one, of each property in a block.
    fn properties_in(&self, block: ForeignHandle) -> Vec<(&str, &[u8], Option<u64>)> {
        if Some(block) != self.head.properties_block() {
            return Vec::new();
        }
        let all = &self.head.properties;
        all.0.iter().map(|(name, value)| (&name[..], &value[..], all.number(name))).collect()
    }

    /// Says how the entries that follow differ from those of a store.
    fn explain(&self, out: &mut Output) {
        let head = self.head;
        self.warn_of_omissions(out);
        if head.has_plain_keys {
            out.hint("this SSTable has plain keys, so it is not part of a store; each entry is shown as a put with sequence number 0");
        }
        if head.properties.ingested() == Some(0) && head.properties.family().is_none() {
            out.hint("this SSTable was built for ingestion: its sequence number 0 is a placeholder, and the store's manifest holds the real one");
        }
    }
}

impl Part for BlockPart<'_> {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignBlock { position, handle, packing, entries, bounds, findings } = self.block;
        dump.out.report(fields!(
            t: if position.is_some() { "block" } else { "range_deletions" },
            block: position,
            ..handle,
            compression: self.compression,
            content_size: packing.map(|(_, size)| size),
            entries: bounds.as_ref().map(|_| entries),
            first: bounds.as_ref().map(|it| ByteString(&it[0].0)),
            last: bounds.as_ref().map(|it| ByteString(&it[1].0)),
            ..corruption: finding::corruption(findings.first()),
        ))
    }

    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        let ForeignBlock { position, handle, packing, entries, bounds, findings } = self.block;
        let mut about = Vec::new();
        if let Some(compression) = self.compression
            && let Some((_, size)) = packing
        {
            about.push(format!("{compression}, {size} bytes of content"));
        }
        if let Some(bounds) = bounds {
            let [first, last] = bounds.each_ref().map(|(key, seqno, kind)| {
                let mut line = Vec::new();
                let bound =
                    ForeignEntry { position: 0, key, seqno: *seqno, kind: *kind, value: &[] };
                Entry::from(bound).key_into(&mut line, dump.out);
                String::from_utf8_lossy(&line).into_owned()
            });
            about.push(format!("{}, {first} .. {last}", plural(*entries, "entry")));
        }

        let mut line = place(*handle, &block_name(*position), !findings.is_empty());
        if !about.is_empty() {
            line += &format!("  {}", about.join(", "));
        }
        for found in findings {
            let keys = if bounds.is_none() { affected_keys(dump, found) } else { String::new() };
            line += &format!("  {}: {}{keys}", found.code, found.detail());
        }
        dump.out.line(line)
    }
}

impl TablePart for BlockPart<'_> {
    fn findings(&self) -> &[Finding] {
        &self.block.findings
    }

    fn add_to(&self, summary: &mut TableSummary, out: &Output) {
        summary.add_foreign_block(out, self.block, self.compression);
    }
}

pub(super) fn block_name(position: Option<u64>) -> String {
    position.map_or("range deletions".to_owned(), |it| format!("block {it}"))
}

fn place(handle: ForeignHandle, name: &str, is_corrupt: bool) -> String {
    let verdict = if is_corrupt { "CORRUPT" } else { "ok" };
    format!("{:#010x} {:>8} {name:<11} {verdict}", handle.offset, handle.size)
}
