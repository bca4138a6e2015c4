//! Fits pages and tables to the terminal.

use std::io;

use super::terminal::{preferred_width, width_of};
use super::{BOLD, CYAN, Output, Style};
use crate::cli::args::ViewArgs;
use crate::cli::{CliResult, TextTable, fields, size, terminal_table};
use crate::{Level, LevelStats};

/// Text is wrapped at this width, even on wider terminals.
const PAGE_WIDTH: usize = 100;

/// No line is this long, and adding to it does not overflow.
const UNLIMITED_WIDTH: usize = usize::MAX / 16;

impl Output {
    /// Returns the terminal's width in columns, if standard output is a terminal. `COLUMNS`
    /// overrides the detected width.
    pub(crate) fn width(&self) -> Option<usize> {
        if !self.is_terminal {
            return None;
        }
        width_of(io::stdout())
    }

    /// Makes `--pretty` in a pipe unabridged, unless `COLUMNS` is set.
    pub(crate) fn select_view(&mut self, view: ViewArgs) {
        let has_width = self.is_terminal || preferred_width().is_some();
        self.is_unabridged = view.pretty && !has_width;
    }

    /// Makes the terminal view unabridged, even on a terminal.
    pub(crate) fn make_unabridged(&mut self) {
        self.is_unabridged = true;
    }

    /// Whether the terminal view shortens, wraps and leaves out nothing.
    pub(crate) fn is_unabridged(&self) -> bool {
        self.is_unabridged
    }

    /// Returns the width for a terminal view. For an abridged view in a pipe, that is the width of
    /// the terminal on standard error, where a pager will show the view, or else 80 columns.
    pub(crate) fn view_width(&self) -> usize {
        if self.is_unabridged {
            return UNLIMITED_WIDTH;
        }
        self.width().or_else(|| width_of(io::stderr())).unwrap_or(80)
    }

    /// Writes a page of Markdown: unchanged to a file or pipe, formatted on a terminal.
    pub(crate) fn page(&mut self, markdown: &str) -> CliResult<()> {
        let Some(width) = self.width() else { return self.lines(markdown) };
        // After splitting at the delimiter, the parts with an odd index are inside a pair of
        // delimiters, so color those parts.
        let styled = |text: String, mark: &str, color: Style| -> String {
            let paint = |(at, part): (usize, &str)| match at % 2 {
                1 => self.painted(color, part),
                _ => part.to_owned(),
            };
            text.split(mark).enumerate().map(paint).collect()
        };
        let text = styled(styled(markdown.to_owned(), "**", BOLD), "`", CYAN);
        self.styled_line(&textwrap::fill(&text, width.min(PAGE_WIDTH)))
    }

    /// Writes a sentence. On a terminal it is wrapped, and each of its lines starts with `indent`.
    pub(crate) fn sentence(&mut self, indent: &str, text: &str) -> CliResult<()> {
        let Some(width) = self.width() else { return self.line(format_args!("{indent}{text}")) };
        let continued = format!("{indent}  ");
        let options =
            terminal_table::wrapping(width).initial_indent(indent).subsequent_indent(&continued);
        for line in textwrap::wrap(text, options) {
            self.line(line)?;
        }
        Ok(())
    }

    /// Writes a text table, unless output is JSON.
    pub(crate) fn table(&mut self, table: &TextTable) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        let (text, hidden) = table.render(self.stdout_color, self.width());
        self.styled_line(&text)?;
        if !hidden.is_empty() {
            self.hint(format_args!("columns hidden to fit the terminal: {}", hidden.join(", ")));
        }
        Ok(())
    }

    /// Writes a row for each level that has SSTables. `bytes` is the heading of the size column.
    pub(crate) fn levels(
        &mut self,
        bytes: &str,
        levels: impl IntoIterator<Item = (Level, LevelStats)>,
    ) -> CliResult<()> {
        let mut rows = TextTable::new(&format!("level\tSSTables\t{bytes}\tentries\ttombstones"));
        for (level, sums) in levels.into_iter().filter(|(_, sums)| sums.tables > 0) {
            let LevelStats { tables, bytes, entries, tombstones, .. } = sums;
            self.report(fields!("level", level, tables, bytes, entries, tombstones))?;
            rows.row(format_args!("{level}\t{tables}\t{}\t{entries}\t{tombstones}", size(bytes)));
        }
        self.table(&rows)
    }
}
