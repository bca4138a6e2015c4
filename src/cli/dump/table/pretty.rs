//! The terminal view of `beach-sstDump`: a summary of each file, and a row for each SSTable of a
//! store.

use std::path::{Path, PathBuf};

use super::entries::{self, EntryList};
use super::filter::EntryFilter;
use super::size_bar;
use super::summary::TableSummary;
use crate::cli::dump::finding_text::FindingText;
use crate::cli::dump::selection::Selection;
use crate::cli::output::{BOLD, DIM, PLAIN, RED, Style};
use crate::cli::view::{
    KeyRoom, KeyShortener, SstableRow, keyspace_names, print_labelled, print_sstables,
    print_wrapped, store_of,
};
use crate::cli::{CliResult, Dump, Output, finding, plural, size};
use crate::inspect::live_files;
use crate::shell_command::ShellCommand;
use crate::text::encode::printable;
use crate::vfs::os::OsVfs;

/// The width of the labels in a file's summary.
const LABEL_WIDTH: usize = 12;

/// The number of spaces between two columns.
const GAP_WIDTH: usize = 2;

/// The state of the view across all path arguments.
#[derive(Debug, Default)]
struct View {
    /// The directory whose keyspace names the output has.
    named_dir: Option<PathBuf>,
    /// Whether a blank line must precede the next heading.
    has_output: bool,
    /// The first SSTable that was listed as a row.
    first_row: Option<PathBuf>,
    /// The command that deals with the first corruption.
    next_step: Option<String>,
}

/// The sums over the SSTables of a store.
#[derive(Debug, Default)]
struct StoreTotals {
    tables: u64,
    size: u64,
    entries: u64,
    tombstones: u64,
    damaged: u64,
}

/// Prints the terminal view of SSTables and stores.
pub(super) fn dump(mut dump: Dump<'_>, paths: &[PathBuf]) -> CliResult {
    let mut view = View::default();
    for path in paths {
        if live_files::is_dir(&dump.vfs, path) {
            view.store(&mut dump, path)?;
        } else {
            view.file(&mut dump, path)?;
        }
    }

    if let Some(path) = &view.first_row {
        let command = ShellCommand::new("beach-sstDump").path(path);
        dump.out.hint(format_args!("--entries lists the entries; for one SSTable, run: {command}"));
    }
    if let Some(command) = &view.next_step {
        dump.out.hint(format_args!("to examine the corruption, run: {command}"));
    }
    Ok(dump.status)
}

/// Prints the selected entries of SSTables and stores.
pub(super) fn entries(mut dump: Dump<'_>, paths: &[PathBuf], selection: &Selection) -> CliResult {
    let mut list = EntryList::new(dump.out, EntryFilter::new(selection));
    let mut view = View::default();
    for path in paths {
        view.load_keyspace_names(dump.out, path);
        dump.tables_at(path, &mut |dump, file, level| list.file(dump, file, level))?;
    }
    list.end(&mut dump)?;
    Ok(dump.status)
}

impl View {
    fn file(&mut self, dump: &mut Dump<'_>, path: &Path) -> CliResult<()> {
        self.load_keyspace_names(dump.out, path);
        dump.tables(&[path.to_owned()], |dump, file, _| {
            let mut summary = TableSummary::read(dump, file, /* with_entries */ true)?;
            self.print_heading(dump.out, path)?;
            self.print_facts(dump.out, &summary)?;
            if !summary.findings.is_empty() {
                dump.out.line("")?;
            }
            for (color, text) in self.finding_lines(dump.out, &summary) {
                print_wrapped(dump.out, color, &text)?;
            }
            dump.out.line("")?;
            size_bar::print(dump.out, &summary)?;

            if dump.out.is_unabridged() {
                let all = Selection::default();
                dump.out.line("")?;
                return EntryList::new(dump.out, EntryFilter::new(&all)).entries(dump, file);
            }
            self.print_entries(dump.out, &mut summary)?;
            dump.report_corrupt_file(path, summary.totals.damaged);
            Ok(summary.totals.damaged == 0)
        })
    }

    fn store(&mut self, dump: &mut Dump<'_>, dir: &Path) -> CliResult<()> {
        self.load_keyspace_names(dump.out, dir);
        let mut rows = Vec::new();
        let mut progress = dump.out.bytes_bar("read", None);
        let mut totals = StoreTotals::default();

        let is_complete = dump.tables_at(dir, &mut |dump, file, level| {
            let summary = TableSummary::read(dump, file, /* with_entries */ false)?;
            self.first_row.get_or_insert_with(|| file.path().to_owned());
            rows.push(SstableRow {
                level: level.map(|level| level.0),
                name: file.path().file_name().unwrap_or_default().to_string_lossy().into_owned(),
                size: summary.size,
                counts: Some([summary.totals.entries, summary.totals.tombstones]),
                seqnos: summary.seqnos,
                keys: summary.keys.clone().unwrap_or_default(),
                is_corrupt: summary.totals.damaged > 0,
                notes: self.finding_lines(dump.out, &summary),
            });
            totals.tables += 1;
            totals.size += summary.size;
            totals.entries += summary.totals.entries;
            totals.tombstones += summary.totals.tombstones;
            totals.damaged += summary.totals.damaged;
            progress.set(totals.size);
            Ok(summary.totals.damaged == 0)
        })?;
        drop(progress);

        if totals.tables > 0 {
            self.print_heading(dump.out, dir)?;
            print_sstables(dump.out, &rows)?;
            print_totals(dump.out, &totals, is_complete)?;
        } else if is_complete {
            let text = dump.no_tables_message(dir);
            self.separate(dump.out)?;
            print_wrapped(dump.out, PLAIN, &text)?;
        }
        dump.report_corrupt_file(dir, totals.damaged);
        Ok(())
    }

    /// Looks up the keyspace names for a store or an SSTable, unless the output has them already.
    fn load_keyspace_names(&mut self, out: &mut Output, path: &Path) {
        let dir = store_of(path);
        if live_files::is_table_of_another_store(&OsVfs, path, dir) {
            out.data.keyspaces.clear();
            self.named_dir = None;
            return;
        }
        if self.named_dir.as_deref() == Some(dir) {
            return;
        }
        out.data.keyspaces = keyspace_names(dir);
        self.named_dir = Some(dir.to_owned());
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

    fn print_facts(&mut self, out: &mut Output, summary: &TableSummary) -> CliResult<()> {
        let fact = |out: &mut Output, label: &str, text: &str| {
            print_labelled(out, label, LABEL_WIDTH, text)
        };
        if let Some([first, last]) = &summary.keys {
            let width = out.view_width().saturating_sub(LABEL_WIDTH + GAP_WIDTH);
            let keys = [first, last].map(|key| printable(key));
            let keys = KeyShortener::default().shorten(&[&keys[0], &keys[1]], KeyRoom::of(width));
            for line in &keys.legend {
                print_wrapped(out, DIM, line)?;
            }
            fact(out, "first key", &keys.cells[0])?;
            fact(out, "last key", &keys.cells[1])?;
        }

        let totals = &summary.totals;
        let readable = if totals.damaged > 0 { " readable" } else { "" };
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
        let color = if totals.damaged > 0 { RED } else { PLAIN };
        out.spans(&[(BOLD, label.as_str()), (color, integrity(totals.damaged).as_str())])
    }

    /// Returns the color and the text of each line about an SSTable's findings.
    fn finding_lines(&mut self, out: &Output, summary: &TableSummary) -> Vec<(Style, String)> {
        let mut lines = Vec::new();
        for found in &summary.findings {
            let FindingText { color, text } = FindingText::in_table(out, found);
            lines.push((color, text));
            if self.next_step.is_none() && found.is_damage() {
                self.next_step = finding::next_step(found);
            }
        }
        if summary.omitted_findings > 0 {
            let more = plural(summary.omitted_findings, "more finding");
            lines.push((RED, format!("and {more} in this SSTable")));
        }
        lines
    }

    fn print_entries(&mut self, out: &mut Output, summary: &mut TableSummary) -> CliResult<()> {
        if summary.entries.is_empty() {
            return Ok(());
        }
        let omitted = summary.totals.entries.saturating_sub(summary.entries.len() as u64);
        out.line("")?;
        let mut table = entries::table(out);
        for row in summary.entries.drain(..) {
            table.row(out, row)?;
        }
        table.flush(out)?;
        match omitted {
            0 => Ok(()),
            _ => print_wrapped(out, DIM, &format!("and {}", plural(omitted, "more entry"))),
        }
    }
}

fn print_totals(out: &mut Output, totals: &StoreTotals, is_complete: bool) -> CliResult<()> {
    let verdict = match (totals.damaged, is_complete) {
        (damaged, true) => integrity(damaged),
        (0, false) => "some files are unreadable".to_owned(),
        (damaged, false) => format!("{}, and some files are unreadable", integrity(damaged)),
    };
    let text = format!(
        "total: {}, {}, {}, {}; {verdict}",
        plural(totals.tables, "SSTable"),
        size(totals.size),
        plural(totals.entries, "entry"),
        plural(totals.tombstones, "tombstone"),
    );
    out.line("")?;
    print_wrapped(out, if totals.damaged == 0 && is_complete { BOLD } else { RED }, &text)
}

fn integrity(damaged: u64) -> String {
    match damaged {
        0 => "no corruption found".to_owned(),
        _ => format!("corruption in {}", plural(damaged, "place")),
    }
}

fn compression(summary: &TableSummary) -> String {
    let content = summary.block_content_size;
    let stored = summary.block_stored_size;
    if summary.compressions.is_empty() {
        let is_unknown = stored == 0 && summary.totals.damaged > 0;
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
