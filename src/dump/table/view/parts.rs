//! The physical view and JSON: a line for each part of an SSTable, and one for each entry.

use std::path::Path;

use super::{FileTotals, TablePart, TableView, no_tables_message};
use crate::cli::{CliResult, fields, plural};
use crate::dump::Dump;
use crate::dump::table::entry::Entry;
use crate::dump::table_files::TableFile;
use crate::dump::view::{JsonView, PhysicalView};

impl TableView for PhysicalView {
    fn part(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        part: &dyn TablePart,
    ) -> CliResult<()> {
        part.print_text(dump)?;
        dump.table_findings(part.findings(), table.level)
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
        table: &TableFile,
        totals: &FileTotals,
    ) -> CliResult<()> {
        let FileTotals { read, shown, unchecked, .. } = totals;
        let counts =
            [(read.blocks, "block"), (read.entries, "entry"), (read.tombstones, "tombstone")];
        let mut counts = counts.map(|(count, word)| plural(count, word)).join(", ");
        if totals.is_selection {
            counts += &format!(", {shown} selected, {} unchecked", plural(*unchecked, "byte"));
        }
        dump.end_of_file(table.file.path(), &counts, read.corrupt)
    }

    fn end_of_path(&mut self, dump: &mut Dump<'_>, path: &Path, is_empty: bool) -> CliResult<()> {
        if is_empty && !dump.is_foreign_store(path) {
            let message = no_tables_message(dump, path);
            dump.out.hint(message);
        }
        Ok(())
    }
}

impl TableView for JsonView {
    fn part(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        part: &dyn TablePart,
    ) -> CliResult<()> {
        part.print_json(dump)?;
        dump.table_findings(part.findings(), table.level)
    }

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()> {
        dump.name_keyspace(entry.keyspace)?;
        dump.out.report(fields!("entry", ..entry: entry.fields(dump.out)))
    }
}
