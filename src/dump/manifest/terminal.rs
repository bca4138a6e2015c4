//! The terminal view of a manifest: one row per edit, corruption in place, and then the tree.

mod tree;

use std::path::{Path, PathBuf};

use super::parts::{EditPart, EditRow, EngineCell, Section, VersionPart};
use super::view::ManifestView;
use crate::cli::output::{BOLD, DIM, PLAIN, Style};
use crate::cli::terminal_table::{Rows, Width, print_wrapped};
use crate::cli::{CliResult, Output, plural, size};
use crate::dump::Dump;
use crate::dump::finding_text::FindingText;
use crate::dump::header::{FileFacts, HeaderPart};
use crate::dump::keyspace_legend::keyspace_names;
use crate::dump::view::FrameView;
use crate::inspect::Finding;
use crate::inspect::frames::Hole;

/// The widest that a column of files or keys becomes, so that a wide terminal keeps a row together.
const COLUMN_WIDTH_MAX: usize = 40;

struct Title {
    text: String,
    is_foreign: bool,
}

/// The state of the terminal view over all manifests of a dump.
#[derive(Default)]
pub(super) struct TerminalView {
    /// The title of the current manifest, until its first row, finding or tree is printed.
    title: Option<Title>,
    has_title: bool,
    /// The manifests that have corruption, each with its number of corrupt places.
    corrupt_files: Vec<(PathBuf, u64)>,
    /// The table of the current manifest's edits, once its headings are printed.
    rows: Option<Rows>,
    /// The width of each of the two columns of files.
    files_width: usize,
    /// The width of the first column that depends on the engine.
    first_width: usize,
    /// Whether the text of a cell was cut.
    is_shortened: bool,
    /// Whether files were counted instead of named.
    is_summarized: bool,
    /// Whether even a large tree has a row for each SSTable.
    lists_whole_tree: bool,
}

impl FrameView for TerminalView {
    fn begin_path(&mut self, dump: &mut Dump<'_>, path: &Path) {
        dump.out.data.keyspaces = keyspace_names(path);
    }

    fn header(&mut self, dump: &mut Dump<'_>, header: &dyn HeaderPart) -> CliResult<()> {
        let FileFacts { path, size: file_size, engines, corruption, .. } = header.facts();
        let engine = engines.as_deref().unwrap_or("BeachDB");
        let text = format!("{}: manifest of {engine}, {}", path.display(), size(file_size));
        self.title = Some(Title { text, is_foreign: engines.is_some() });
        self.first_width = 0;
        self.finding(dump.out, corruption)
    }

    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()> {
        self.print_title(dump.out)?;
        let FindingText { color, text } = FindingText::of_manifest_hole(dump.out, hole);
        print_wrapped(dump.out, color, &text)
    }
}

impl ManifestView for TerminalView {
    fn edit(&mut self, dump: &mut Dump<'_>, edit: &dyn EditPart) -> CliResult<()> {
        if let Some(row) = edit.row() {
            self.row(dump.out, row)?;
        }
        self.finding(dump.out, edit.corruption())
    }

    fn cut(&mut self, dump: &mut Dump<'_>, found: &Finding, size: u64) -> CliResult<()> {
        self.finding(dump.out, Some(&found.clone().at(size, 0)))
    }

    fn version(&mut self, dump: &mut Dump<'_>, version: &dyn VersionPart) -> CliResult<()> {
        self.print_title(dump.out)?;
        for section in version.outline() {
            match section {
                Section::Tree { title, tables, keys } => {
                    self.print_tree(dump.out, &title, tables, keys)?;
                }
                Section::Note(color, text) => print_wrapped(dump.out, color, &text)?,
            }
        }
        Ok(())
    }

    fn end_of_file(
        &mut self,
        _: &mut Dump<'_>,
        path: &Path,
        _: &str,
        corrupt: u64,
    ) -> CliResult<()> {
        if corrupt > 0 {
            self.corrupt_files.push((path.to_owned(), corrupt));
        }
        Ok(())
    }

    fn summary(&mut self, dump: &mut Dump<'_>, edits: &str) -> CliResult<()> {
        if dump.files == 0 {
            return Ok(());
        }
        let mut text = edits.to_owned();
        if dump.files > 1 {
            text += &format!(" in {}", plural(dump.files, "manifest"));
        }

        let corrupt: u64 = self.corrupt_files.iter().map(|(_, count)| count).sum();
        if corrupt > 0 {
            text += &format!(", {}", plural(corrupt, "corrupt place"));
        }
        let (color, verdict) = dump.verdict(corrupt, "no corruption");
        if let Some(verdict) = verdict {
            text += &format!(", {verdict}");
        }

        if self.has_title {
            dump.out.line("")?;
        }
        print_wrapped(dump.out, color, &text)?;
        for (path, count) in &self.corrupt_files {
            dump.report_corrupt_file(path, *count);
        }
        Ok(())
    }

    fn hint_if_abridged(&self, out: &mut Output) {
        if self.is_shortened {
            out.hint("some cells are shortened; --physical shows every file and key in full");
        } else if self.is_summarized {
            out.hint("some files are only counted; --physical names every file");
        }
    }
}

impl TerminalView {
    /// Creates the view of `beach-manifest lsm`.
    pub(super) fn of_whole_tree() -> TerminalView {
        TerminalView { lists_whole_tree: true, ..TerminalView::default() }
    }

    fn print_title(&mut self, out: &mut Output) -> CliResult<()> {
        let Some(Title { text, is_foreign }) = self.title.take() else { return Ok(()) };
        if self.has_title {
            out.line("")?;
        }
        self.has_title = true;

        print_wrapped(out, BOLD, &text)?;
        if is_foreign {
            print_wrapped(
                out,
                DIM,
                "This format does not record the time or the cause of an edit.",
            )?;
        }
        Ok(())
    }

    fn finding(&mut self, out: &mut Output, found: Option<&Finding>) -> CliResult<()> {
        let Some(found) = found else { return Ok(()) };
        self.print_title(out)?;
        let FindingText { color, text } = FindingText::in_manifest(out, found);
        print_wrapped(out, color, &text)
    }

    /// Prints the row of an edit, after the headings if it is the first row.
    fn row(&mut self, out: &mut Output, row: EditRow) -> CliResult<()> {
        let EditRow { number, cells: [first, second], files: [added, removed] } = &row;
        // A time with an offset needs a wider column, and therefore new headings.
        if first.width > self.first_width {
            self.first_width = first.width;
            self.rows = None;
        }
        self.is_shortened |= !out.is_unabridged() && !fits(&first.text, first.width);

        self.print_title(out)?;
        let rows = match self.rows.take() {
            Some(rows) => rows,
            None => self.print_headings(out, &row.cells)?,
        };

        let number = number.map_or("?".to_owned(), |number| number.to_string());
        let room = if out.is_unabridged() { usize::MAX } else { self.files_width };
        let (added, is_added_whole) = added.describe(room);
        let (removed, is_removed_whole) = removed.describe(room);
        self.is_summarized |= !is_added_whole || !is_removed_whole;
        self.is_shortened |= !fits(&added, room) || !fits(&removed, room);

        let cells: [(Style, &str); 5] = [
            (PLAIN, &number),
            (DIM, &first.text),
            (PLAIN, &second.text),
            (PLAIN, &added),
            (PLAIN, &removed),
        ];
        self.rows.insert(rows).print(out, &cells)
    }

    fn print_headings(
        &mut self,
        out: &mut Output,
        [first, second]: &[EngineCell; 2],
    ) -> CliResult<Rows> {
        const NUMBER_WIDTH: usize = 5;
        self.files_width = half_of_rest(out, &[NUMBER_WIDTH, first.width, second.width]);
        let columns = vec![
            ("edit", Width::Number(NUMBER_WIDTH)),
            (first.heading, Width::Text(first.width)),
            (second.heading, Width::Text(second.width)),
            ("files added", Width::Text(self.files_width)),
            ("files removed", Width::Rest),
        ];
        let rows = Rows::new(out, columns);
        out.line("")?;
        rows.print_headings(out)?;
        Ok(rows)
    }
}

/// Returns the width of each of two columns that follow columns of the given widths.
fn half_of_rest(out: &Output, widths: &[usize]) -> usize {
    let used = widths.iter().sum::<usize>() + 2 * (widths.len() + 1);
    (out.view_width().saturating_sub(used) / 2).clamp(6, COLUMN_WIDTH_MAX)
}

fn fits(text: &str, width: usize) -> bool {
    textwrap::core::display_width(text) <= width
}
