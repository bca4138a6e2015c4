//! The terminal view of `beach-sstDump`: a summary of each file, and a row for each SSTable of a
//! store.

use std::path::{Path, PathBuf};

use super::rows::{EntryTable, RowView};
use super::{
    FileTotals, INTACT, TableFile, TablePart, TableView, corruption_text, load_keyspace_names,
    no_tables_message, verdict,
};
use crate::cli::output::{BOLD, DIM, PLAIN, RED, Style};
use crate::cli::terminal_table::{
    KeyRoom, KeyShortener, SstableRow, print_labelled, print_sstables, print_wrapped, wrapping,
};
use crate::cli::{CliResult, Output, Status, finding, plural, size};
use crate::dump::Dump;
use crate::dump::finding_text::FindingText;
use crate::dump::range_reach::note_below_row;
use crate::dump::selection::Selection;
use crate::dump::table::entry::Entry;
use crate::dump::table::filter::EntryFilter;
use crate::dump::table::summary::TableSummary;
use crate::dump::table::{reader, size_bar};
use crate::inspect::live_files;
use crate::shell_command::ShellCommand;
use crate::text::encode::printable;

/// The number of entries that the summary of a file shows.
const ENTRIES_SHOWN: u64 = 10;

/// The width of the labels in a file's summary.
const LABEL_WIDTH: usize = 12;

/// The number of spaces between two columns.
const GAP_WIDTH: usize = 2;

/// The state of the view across all path arguments.
#[derive(Debug, Default)]
pub(in crate::dump::table) struct Overview {
    /// The SSTables so far, if the current path is a store.
    store: Option<StoreRows>,
    /// The facts about the current SSTable.
    summary: TableSummary,
    /// The first entries of the current SSTable, unless it is listed as a row.
    entries: Option<EntryTable>,
    entry_count: u64,
    /// Whether a blank line must precede the next heading.
    has_output: bool,
    /// The first SSTable that was listed as a row.
    first_row: Option<PathBuf>,
    /// The command that deals with the first corruption.
    next_step: Option<String>,
}

#[derive(Debug, Default)]
struct StoreRows {
    rows: Vec<SstableRow>,
    totals: FileTotals,
    /// The status that the earlier paths gave. It has no part in the verdict on this store.
    earlier_status: Status,
}

impl TableView for Overview {
    fn begin_path(&mut self, dump: &mut Dump<'_>, path: &Path) {
        load_keyspace_names(dump, path);
        self.store = live_files::is_dir(&dump.vfs, path).then(|| StoreRows {
            earlier_status: std::mem::take(&mut dump.status),
            ..StoreRows::default()
        });
    }

    fn begin_file(&mut self, table: &TableFile) -> CliResult<bool> {
        self.summary = TableSummary::new(table.file.size()?);
        self.entries = None;
        self.entry_count = 0;
        Ok(self.store.is_none())
    }

    fn part(&mut self, dump: &mut Dump<'_>, _: &TableFile, part: &dyn TablePart) -> CliResult<()> {
        self.summary.add_part(dump.out, part);
        Ok(())
    }

    fn entry(&mut self, dump: &mut Dump<'_>, entry: &Entry<'_>) -> CliResult<()> {
        self.summary.add_seqno(entry.seqno);
        if self.entry_count == ENTRIES_SHOWN || dump.out.is_unabridged() {
            return Ok(());
        }
        self.entry_count += 1;
        let table = self.entries.get_or_insert_with(|| EntryTable::new(dump.out));
        table.rows.holds_all = true;
        table.label.clone_from(&self.summary.label);
        table.add(dump.out, entry)
    }

    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        totals: &FileTotals,
    ) -> CliResult<()> {
        let mut summary = std::mem::take(&mut self.summary);
        summary.finish(&totals.read, /* has_entries */ self.store.is_none());
        let mut notes = self.finding_lines(dump.out, &summary);
        let path = table.file.path();
        let Some(store) = &mut self.store else {
            return self.print_file(dump, table, &summary, notes);
        };

        if let Some(reach) = &summary.reach {
            notes.insert(0, note_below_row(reach));
        }
        self.first_row.get_or_insert_with(|| path.to_owned());
        store.totals.add(totals);
        store.rows.push(SstableRow {
            level: table.level.map(|level| level.0),
            name: path.file_name().unwrap_or_default().to_string_lossy().into_owned(),
            size: summary.size,
            counts: Some([totals.read.entries, totals.read.tombstones]),
            seqnos: summary.seqnos,
            keys: summary.keys.unwrap_or_default(),
            is_corrupt: totals.read.corrupt > 0,
            notes,
        });
        Ok(())
    }

    fn end_of_path(&mut self, dump: &mut Dump<'_>, dir: &Path, is_empty: bool) -> CliResult<()> {
        let Some(store) = self.store.take() else { return Ok(()) };
        if !store.rows.is_empty() {
            self.print_heading(dump.out, dir)?;
            print_sstables(dump.out, &store.rows)?;
            print_totals(dump, &store)?;
        } else if is_empty {
            let text = no_tables_message(dump, dir);
            self.separate(dump.out)?;
            print_wrapped(dump.out, PLAIN, &text)?;
        }
        dump.report_corrupt_file(dir, store.totals.read.corrupt);
        dump.add_status(store.earlier_status);
        Ok(())
    }

    fn summary(&mut self, dump: &mut Dump<'_>, _: &FileTotals) -> CliResult<()> {
        if let Some(path) = &self.first_row {
            let command = ShellCommand::new("beach-sstDump").path(path);
            dump.out
                .hint(format_args!("--entries lists the entries; for one SSTable, run: {command}"));
        }
        if let Some(command) = &self.next_step {
            dump.out.hint(format_args!("to examine the corruption, run: {command}"));
        }
        Ok(())
    }
}

impl Overview {
    fn print_file(
        &mut self,
        dump: &mut Dump<'_>,
        table: &TableFile,
        summary: &TableSummary,
        notes: Vec<(Style, String)>,
    ) -> CliResult<()> {
        let path = table.file.path();
        self.print_heading(dump.out, path)?;
        self.print_facts(dump.out, summary, dump.mismatched.as_deref() == Some(path))?;
        if !notes.is_empty() {
            dump.out.line("")?;
        }
        for (color, text) in notes {
            print_wrapped(dump.out, color, &text)?;
        }
        dump.out.line("")?;
        size_bar::print(dump.out, summary)?;

        if dump.out.is_unabridged() {
            dump.out.line("")?;
            let mut rows = RowView::without_titles(dump.out);
            reader::read(dump, table, &mut EntryFilter::new(&Selection::default()), &mut rows)?;
        } else if let Some(mut first) = self.entries.take() {
            dump.out.line("")?;
            first.rows.flush(dump.out)?;
            let omitted = summary.totals.entries.saturating_sub(self.entry_count);
            if omitted > 0 {
                print_wrapped(dump.out, DIM, &format!("and {}", plural(omitted, "more entry")))?;
            }
        }
        dump.report_corrupt_file(path, summary.totals.corrupt);
        Ok(())
    }

    /// Prints a blank line between the output of two paths.
    fn separate(&mut self, out: &mut Output) -> CliResult<()> {
        if self.has_output {
            out.line("")?;
        }
        self.has_output = true;
        Ok(())
    }

    fn print_heading(&mut self, out: &mut Output, path: &Path) -> CliResult<()> {
        self.separate(out)?;
        print_wrapped(out, BOLD, &path.to_string_lossy())?;
        out.line("")
    }

    fn print_facts(
        &self,
        out: &mut Output,
        summary: &TableSummary,
        is_mismatched: bool,
    ) -> CliResult<()> {
        let fact = |out: &mut Output, label: &str, text: &str| {
            print_labelled(out, label, LABEL_WIDTH, text)
        };
        let width = out.view_width().saturating_sub(LABEL_WIDTH + GAP_WIDTH);
        if let Some([first, last]) = &summary.keys {
            let keys = [first, last].map(|key| printable(key));
            let keys = KeyShortener::default().shorten(&[&keys[0], &keys[1]], KeyRoom::of(width));
            for line in &keys.legend {
                print_wrapped(out, DIM, line)?;
            }
            fact(out, "first key", &keys.cells[0])?;
            fact(out, "last key", &keys.cells[1])?;
        }
        if let Some(reach) = &summary.reach {
            // `fact` would break a key at a hyphen.
            for (index, line) in textwrap::wrap(reach, wrapping(width)).iter().enumerate() {
                fact(out, if index == 0 { "deletes" } else { "" }, line)?;
            }
        }

        let totals = &summary.totals;
        let readable = if totals.corrupt > 0 { " readable" } else { "" };
        let tombstones = plural(totals.tombstones, "tombstone");
        let blocks = plural(totals.blocks, "data block");
        let entries = format!("{}{readable}, including {tombstones}, in {blocks}", totals.entries);
        fact(out, "entries", &entries)?;
        if let Some((low, high)) = summary.seqnos {
            let seqnos = if low == high { low.to_string() } else { format!("{low} to {high}") };
            fact(out, "seqno", &seqnos)?;
        }
        fact(out, "size", &size(summary.size))?;
        fact(out, "compression", &compression(summary))?;
        fact(out, "Bloom filter", summary.filter.as_deref().unwrap_or("unknown"))?;
        fact(out, "origin", summary.origin.as_deref().unwrap_or("unknown"))?;
        fact(out, "format", &summary.format)?;

        let label = format!("{:1$}", "integrity", LABEL_WIDTH + GAP_WIDTH);
        let (color, integrity) = match totals.corrupt {
            0 if is_mismatched => {
                (RED, "it is not the SSTable that the manifest records".to_owned())
            }
            0 => (PLAIN, INTACT.to_owned()),
            count => (RED, corruption_text(count)),
        };
        out.spans(&[(BOLD, &label), (color, &integrity)])
    }

    /// Returns the color and the text of each line about an SSTable's findings.
    fn finding_lines(&mut self, out: &Output, summary: &TableSummary) -> Vec<(Style, String)> {
        let mut lines = Vec::new();
        for found in &summary.findings {
            let FindingText { color, text } = FindingText::in_table(out, found);
            lines.push((color, text));
            if self.next_step.is_none() && found.is_corruption() {
                self.next_step = finding::next_step(found);
            }
        }
        if summary.omitted_findings > 0 {
            let more = plural(summary.omitted_findings, "more finding");
            lines.push((RED, format!("and {more} in this SSTable")));
        }
        lines
    }
}

fn print_totals(dump: &mut Dump<'_>, store: &StoreRows) -> CliResult<()> {
    let totals = &store.totals.read;
    let (color, verdict) = verdict(dump, totals.corrupt);
    let text = format!(
        "total: {}, {}, {}, {}; {verdict}",
        plural(store.rows.len() as u64, "SSTable"),
        size(store.rows.iter().map(|row| row.size).sum()),
        plural(totals.entries, "entry"),
        plural(totals.tombstones, "tombstone"),
    );
    dump.out.line("")?;
    print_wrapped(dump.out, if color == PLAIN { BOLD } else { color }, &text)
}

fn compression(summary: &TableSummary) -> String {
    let content = summary.block_content_size;
    let stored = summary.block_stored_size;
    if summary.compressions.is_empty() {
        let is_unknown = stored == 0 && summary.totals.corrupt > 0;
        return if is_unknown { "unknown" } else { "none" }.to_owned();
    }
    let names: Vec<&str> = summary.compressions.iter().map(String::as_str).collect();
    format!(
        "{}, {} of data stored in {} ({:.0} %)",
        names.join(" and "),
        size(content),
        size(stored),
        stored as f64 * 100.0 / content.max(1) as f64
    )
}
