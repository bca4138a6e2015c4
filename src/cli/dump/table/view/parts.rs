//! The physical view and JSON: a line for each part of an SSTable, and one for each entry.

use std::io::Write;
use std::path::Path;

use super::{FileTotals, Part, TableFile, TableView, no_tables_message};
use crate::cli::dump::table::entry::Entry;
use crate::cli::dump::table::foreign;
use crate::cli::dump::table::metadata::{self, MetadataPrinter};
use crate::cli::output::push_number;
use crate::cli::{CliResult, Dump, Output, fields, finding, plural};
use crate::inspect::InternalKey;
use crate::inspect::table::{BlockReport, EntryReport, TableItem};

#[derive(Debug, Default)]
pub(in crate::cli::dump::table) struct PhysicalView {
    metadata: MetadataPrinter,
}

impl TableView for PhysicalView {
    fn begin_file(&mut self, _: &TableFile<'_>) -> CliResult<bool> {
        self.metadata = MetadataPrinter::default();
        Ok(true)
    }

    fn part(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile<'_>,
        part: Part<'_>,
    ) -> CliResult<()> {
        let Part::BeachDb(TableItem::Block(block)) = part else {
            return print_part(&mut self.metadata, dump, table, part);
        };
        let damage = block.damage.as_ref().map_or(String::new(), |found| {
            let keys = block.bounds.is_none().then(|| metadata::keys(dump, found));
            format!("  {}: {}{}", found.code, found.detail(), keys.unwrap_or_default())
        });
        if damage.is_empty() {
            return dump.out.encoded_line_with(|line, out| block_into(line, out, block));
        }

        let mut line = Vec::new();
        block_into(&mut line, dump.out, block);
        dump.out.line(format_args!("{}{damage}", String::from_utf8_lossy(&line)))
    }

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()> {
        dump.name_keyspace(entry.keyspace)?;
        dump.out.encoded_line_with(|line, out| {
            line.extend_from_slice(b"    ");
            entry.text_into(line, out);
        })
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile<'_>,
        totals: &FileTotals,
    ) -> CliResult<()> {
        let FileTotals { read, shown, unchecked, .. } = totals;
        let counts =
            [(read.blocks, "block"), (read.entries, "entry"), (read.tombstones, "tombstone")];
        let mut counts = counts.map(|(count, word)| plural(count, word)).join(", ");
        if totals.is_selection {
            counts += &format!(", {shown} selected, {} unchecked", plural(*unchecked, "byte"));
        }
        dump.end_of_file(table.file.path(), &counts, read.damaged)
    }

    fn end_of_path(&mut self, dump: &mut Dump<'_>, path: &Path, is_empty: bool) -> CliResult<()> {
        if is_empty && !dump.is_foreign_store(path) {
            let message = no_tables_message(dump, path);
            dump.out.hint(message);
        }
        Ok(())
    }
}

/// Appends the line of a data block, without its finding.
fn block_into(line: &mut Vec<u8>, out: &Output, block: &BlockReport) {
    let BlockReport { position, handle, .. } = block;
    let verdict = if block.damage.is_some() { "DAMAGED" } else { "ok" };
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

#[derive(Debug, Default)]
pub(in crate::cli::dump::table) struct JsonView {
    metadata: MetadataPrinter,
}

impl TableView for JsonView {
    fn begin_file(&mut self, _: &TableFile<'_>) -> CliResult<bool> {
        Ok(true)
    }

    fn part(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile<'_>,
        part: Part<'_>,
    ) -> CliResult<()> {
        if let Part::BeachDb(TableItem::Block(block)) = part {
            let bounds = block.bounds.as_ref();
            dump.out.report(fields!(
                "block",
                block: block.position,
                ..handle: block.handle,
                compression: block.stored.map(|(compression, _)| compression),
                content_size: block.stored.map(|(_, size)| size),
                entries: bounds.map(|_| block.entries),
                first: bounds.map(|(first, _)| first),
                last: bounds.map(|(_, last)| last),
                ..damage: finding::damage(block.damage.as_ref()),
            ))?;
        }
        print_part(&mut self.metadata, dump, table, part)
    }

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()> {
        dump.name_keyspace(entry.keyspace)?;
        dump.out.report(fields!("entry", ..entry: entry.fields(dump.out)))
    }
}

/// Prints what both views have in common, which is everything but BeachDB's data blocks.
fn print_part(
    metadata: &mut MetadataPrinter,
    dump: &mut Dump<'_>,
    TableFile { file, level }: &TableFile<'_>,
    part: Part<'_>,
) -> CliResult<()> {
    match part {
        Part::ForeignHead(head, findings) => foreign::head(dump, *file, head, findings, *level),
        Part::ForeignBlock(block, compression) => foreign::block(dump, block, compression, *level),
        Part::BeachDb(item) => {
            metadata.print(dump, item)?;
            dump.finding(item.finding().map(|found| found.clone().in_level(*level)).as_ref())
        }
    }
}
