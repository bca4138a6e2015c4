//! The terminal view of an SSTable's entries.

use std::path::Path;

use super::super::foreign_value::describe;
use super::filter::EntryFilter;
use super::foreign;
use crate::cli::dump::finding_text::FindingText;
use crate::cli::output::{BOLD, DIM, PLAIN, RED};
use crate::cli::view::{Column, PagedRow, PagedTable, print_wrapped};
use crate::cli::{CliResult, Dump, Output, plural};
use crate::inspect::Finding;
use crate::inspect::foreign::parts::{ForeignEntry, ForeignHead, ForeignItem, ForeignKind};
use crate::inspect::table::{EntryReport, TableItem};
use crate::text::datetime::{date_and_time, is_utc};
use crate::vfs::File;
use crate::{Attributes, Keyspace, Level, SeqNo, ValueKind};

pub(super) fn table(out: &Output) -> PagedTable {
    let columns = vec![
        ("seqno", Column::Number),
        ("kind", Column::Text),
        ("key", Column::Key),
        ("value", Column::Value),
        (if is_utc() { "expires (UTC)" } else { "expires (local)" }, Column::Optional),
    ];
    PagedTable::new(out, columns)
}

/// `texts` are the kind, the key, the value and the expiry time.
fn row(seqno: SeqNo, texts: [String; 4], end: Option<String>) -> PagedRow {
    let colors = [DIM, PLAIN, PLAIN, PLAIN, DIM];
    let cells = colors.into_iter().zip([seqno.to_string()].into_iter().chain(texts)).collect();
    PagedRow { cells, range_end: end.map(|end| ("up to", end)), ..PagedRow::default() }
}

pub(super) fn native_row(out: &Output, entry: &EntryReport<'_>) -> PagedRow {
    let mut attributes = Attributes::default();
    let mut end = None;
    let (kind, value) = match entry.trailer.kind() {
        Some(kind @ (ValueKind::Put | ValueKind::PutWith)) => {
            let (stored_attributes, value) = Attributes::of(kind, entry.value);
            attributes = stored_attributes;
            ("put", out.data.value(value))
        }
        Some(ValueKind::DeleteRange) => {
            end = Keyspace::split_end(entry.key, entry.value)
                .map(|_| out.data.compact_key(entry.value));
            ("del_range", if end.is_some() { "" } else { "to the end" }.to_owned())
        }
        Some(ValueKind::Delete) => ("del", String::new()),
        None => ("unknown", String::new()),
    };

    let kind = match attributes.tag {
        0 => kind.to_owned(),
        tag => format!("{kind} tag {tag}"),
    };
    let expires = attributes.expires_ms.map_or(String::new(), date_and_time);
    row(entry.trailer.seqno(), [kind, out.data.compact_key(entry.key), value, expires], end)
}

/// Returns the text that names a foreign SSTable's column family before each key.
pub(super) fn family_label(head: &ForeignHead) -> String {
    let family = head.properties.family_name().filter(|name| name != "default");
    family.map_or(String::new(), |name| format!("[{name}] "))
}

pub(super) fn foreign_row(out: &Output, label: &str, entry: &ForeignEntry<'_>) -> PagedRow {
    let key = |key: &[u8]| format!("{label}{}", out.data.compact_user_key(key));
    let value = (!entry.is_tombstone()).then(|| describe(out, entry.kind, entry.key, entry.value));
    let end = (entry.kind == ForeignKind::RangeDeletion).then(|| key(entry.value));
    let kind = entry.kind.id().to_owned();
    row(entry.seqno, [kind, key(entry.key), value.unwrap_or_default(), String::new()], end)
}

/// Lists the selected entries of SSTables. An SSTable without such entries or findings is omitted.
pub(super) struct EntryList<'s> {
    filter: EntryFilter<'s>,
    table: PagedTable,
    /// The title of the current SSTable, until it is printed.
    title: Option<String>,
    titles: u64,
    entries: u64,
    damaged: u64,
}

impl<'s> EntryList<'s> {
    pub(super) fn new(out: &Output, filter: EntryFilter<'s>) -> EntryList<'s> {
        EntryList { filter, table: table(out), title: None, titles: 0, entries: 0, damaged: 0 }
    }

    /// Like [`EntryList::entries`], with a title before the first entry.
    pub(super) fn file(
        &mut self,
        dump: &mut Dump<'_>,
        file: &dyn File,
        level: Option<Level>,
    ) -> CliResult<bool> {
        self.title = Some(title(file.path(), level));
        self.entries(dump, file)
    }

    /// Lists the entries of an SSTable, and returns whether the part that was read is intact.
    pub(super) fn entries(&mut self, dump: &mut Dump<'_>, file: &dyn File) -> CliResult<bool> {
        let foreign = foreign::open(dump, file);

        let EntryList { filter, table, title, titles, entries, .. } = self;
        let mut add = |out: &mut Output, line: Result<PagedRow, &Finding>| {
            if let Some(title) = title.take() {
                table.restart(out, /* has_single_rows */ false)?;
                if *titles > 0 {
                    out.line("")?;
                }
                *titles += 1;
                print_wrapped(out, BOLD, &title)?;
            }
            match line {
                Ok(row) => {
                    table.row(out, row)?;
                    *entries += 1;
                    Ok(())
                }
                Err(found) => {
                    let FindingText { color, text } = FindingText::in_table(out, found);
                    table.text(out, color, text)
                }
            }
        };

        let out = &mut *dump.out;
        let mut label = String::new();
        let totals = match foreign {
            Some(file) => filter.read_foreign(
                &file,
                /* with_entries */ true,
                &mut |item, _| match item {
                    ForeignItem::Head(head, findings) => {
                        foreign::warn_of_range_keys(out, head);
                        label = family_label(head);
                        for found in findings {
                            add(out, Err(found))?;
                        }
                        Ok(())
                    }
                    ForeignItem::Block(block) => {
                        for found in &block.findings {
                            add(out, Err(found))?;
                        }
                        Ok(())
                    }
                    ForeignItem::Entry(entry) => {
                        let row = foreign_row(out, &label, &entry);
                        add(out, Ok(row))
                    }
                },
            ),
            None => filter.read(file, /* with_entries */ true, &mut |item| match &item {
                TableItem::Entry(entry) => {
                    let row = native_row(out, entry);
                    add(out, Ok(row))
                }
                item => match item.finding() {
                    Some(found) => add(out, Err(found)),
                    None => Ok(()),
                },
            }),
        };

        self.table.flush(dump.out)?;
        let damaged = totals?.damaged;
        self.damaged += damaged;
        dump.report_corrupt_file(file.path(), damaged);
        Ok(damaged == 0)
    }

    pub(super) fn end(&self, dump: &mut Dump<'_>) -> CliResult<()> {
        if dump.files == 0 && dump.is_incomplete {
            return Ok(());
        }
        if self.titles > 0 {
            dump.out.line("")?;
        }

        let (color, verdict) = match self.damaged {
            0 => (PLAIN, "no corruption found".to_owned()),
            count => (RED, format!("corruption in {}", plural(count, "place"))),
        };
        let entries = plural(self.entries, "entry");
        let tables = plural(dump.files, "SSTable");
        let selected = if self.filter.selection.is_given { " selected" } else { "" };
        let unchecked = self.filter.unchecked_text().map_or(String::new(), |it| format!("; {it}"));
        let text = format!("{entries}{selected} in {tables}, {verdict}{unchecked}.");
        print_wrapped(dump.out, color, &text)?;

        if self.table.is_shortened {
            dump.out.hint("some rows are shortened to fit; --physical shows them in full");
        }
        Ok(())
    }
}

fn title(path: &Path, level: Option<Level>) -> String {
    format!("{}{}", path.display(), level.map_or(String::new(), |level| format!(" ({level})")))
}
