//! The terminal view of an SSTable's entries.

use std::path::Path;

use super::{FileTotals, TableFile, TablePart, TableView, load_keyspace_names, verdict};
use crate::ValueKind;
use crate::cli::output::{BOLD, DIM, PLAIN};
use crate::cli::terminal_table::{Column, Content, PagedTable, print_wrapped};
use crate::cli::{CliResult, Output, plural, size};
use crate::dump::Dump;
use crate::dump::finding_text::FindingText;
use crate::dump::foreign_value::describe;
use crate::dump::table::entry::{Entry, EntryKind};
use crate::foreign::store::parts::ForeignKind;
use crate::text::datetime::{date_and_time, is_utc};

/// The table of entries, which both terminal views have.
#[derive(Debug)]
pub(super) struct EntryTable {
    pub(super) rows: PagedTable,
    /// The text that names the column family of another engine's SSTable before each key.
    pub(super) label: String,
}

impl EntryTable {
    pub(super) fn new(out: &Output) -> EntryTable {
        let columns = vec![
            ("seqno", Column::Number),
            ("kind", Column::Text),
            ("key", Column::Key),
            ("value", Column::Value),
            (if is_utc() { "expires (UTC)" } else { "expires (local)" }, Column::Optional),
        ];
        EntryTable { rows: PagedTable::new(out, columns), label: String::new() }
    }

    pub(super) fn add(&mut self, out: &mut Output, entry: &Entry<'_>) -> CliResult<()> {
        let key = |key| match entry.kind {
            EntryKind::Foreign(_) if self.label.is_empty() => Content::Key(key),
            EntryKind::Foreign(_) => {
                format!("{}{}", self.label, out.data.compact_user_key(key)).into()
            }
            _ => Content::KeyIn(entry.keyspace, key),
        };
        let value = match (entry.kind, entry.value) {
            (EntryKind::Foreign(kind), Some(value))
                if kind != ForeignKind::Value || out.data.decodes_browser_storage() =>
            {
                describe(out, kind, entry.key, value).into()
            }
            (_, Some(value)) => Content::Value(value),
            (_, None) => if entry.is_endless() { "to the end" } else { "" }.into(),
        };
        let kind = match (entry.kind, entry.attributes.tag) {
            (EntryKind::BeachDb(ValueKind::PutWith), 0) => "put".into(),
            (kind, 0) => kind.id().into(),
            (_, tag) => format!("put tag {tag}").into(),
        };

        let cells = [
            (DIM, Content::Number(entry.seqno.0)),
            (PLAIN, kind),
            (PLAIN, key(entry.key)),
            (PLAIN, value),
            (DIM, entry.attributes.expires_ms.map_or(String::new(), date_and_time).into()),
        ];
        let end = entry.end.map(|end| ("up to", key(end)));
        self.rows.add(out, &cells, "", end)
    }
}

/// Lists the selected entries of SSTables. An SSTable without such entries or findings is omitted.
#[derive(Debug)]
pub(in crate::dump::table) struct RowView {
    table: EntryTable,
    has_titles: bool,
    /// The title of the current SSTable, until it is printed.
    title: Option<String>,
    is_title_printed: bool,
    is_selection: bool,
    entries: u64,
}

impl RowView {
    pub(in crate::dump::table) fn new(out: &Output, is_selection: bool) -> RowView {
        RowView {
            table: EntryTable::new(out),
            has_titles: true,
            title: None,
            is_title_printed: false,
            is_selection,
            entries: 0,
        }
    }

    /// Creates the view for one SSTable whose name is printed already.
    pub(super) fn without_titles(out: &Output) -> RowView {
        RowView { has_titles: false, ..RowView::new(out, /* is_selection */ false) }
    }

    fn print_title(&mut self, out: &mut Output) -> CliResult<()> {
        let Some(title) = self.title.take() else { return Ok(()) };
        self.table.rows.restart(out, /* has_single_rows */ false)?;
        if self.is_title_printed {
            out.line("")?;
        }
        self.is_title_printed = true;
        print_wrapped(out, BOLD, &title)
    }
}

impl TableView for RowView {
    fn begin_path(&mut self, dump: &mut Dump<'_>, path: &Path) {
        load_keyspace_names(dump, path);
    }

    fn begin_file(&mut self, table: &TableFile) -> CliResult<bool> {
        let level = table.level.map_or(String::new(), |level| format!(" ({level})"));
        self.title = self.has_titles.then(|| format!("{}{level}", table.file.path().display()));
        Ok(true)
    }

    fn part(&mut self, dump: &mut Dump<'_>, _: &TableFile, part: &dyn TablePart) -> CliResult<()> {
        part.warn_of_omissions(dump.out);
        if let Some(label) = part.key_label() {
            self.table.label = label;
        }
        for found in part.findings() {
            self.print_title(dump.out)?;
            let FindingText { color, text } = FindingText::in_table(dump.out, found);
            self.table.rows.text(dump.out, color, text)?;
        }
        Ok(())
    }

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()> {
        self.print_title(dump.out)?;
        self.entries += 1;
        self.table.add(dump.out, entry)
    }

    fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        self.table.rows.flush(out)
    }

    fn summary(&mut self, dump: &mut Dump<'_>, all: &FileTotals) -> CliResult<()> {
        if dump.files == 0 && dump.is_incomplete {
            return Ok(());
        }
        if self.is_title_printed {
            dump.out.line("")?;
        }

        let (color, verdict) = verdict(dump, all.read.corrupt);
        let entries = plural(self.entries, "entry");
        let tables = plural(dump.files, "SSTable");
        let selected = if self.is_selection { " selected" } else { "" };
        let unchecked = match all.unchecked {
            0 => String::new(),
            bytes => format!("; {} of other data blocks were not read or checked", size(bytes)),
        };
        let text = format!("{entries}{selected} in {tables}, {verdict}{unchecked}.");
        print_wrapped(dump.out, color, &text)?;

        if self.table.rows.is_shortened {
            dump.out.hint("some rows are shortened to fit; --physical shows them in full");
        }
        Ok(())
    }
}
