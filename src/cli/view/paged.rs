//! A table of keys and values whose columns are as wide as their content needs.
//!
//! Lines are held back in pages, so that the columns can be measured in bounded memory. A column
//! appears once a row has content for it. If later rows change the layout, the headings are printed
//! again.

use std::borrow::Cow;

use super::{GAP, KeyRoom, KeyShortener, Rows, Width, print_labelled, print_wrapped, width_of};
use crate::DEFAULT_NAME;
use crate::cli::output::{DIM, Style};
use crate::cli::{CliResult, Output};
use crate::text::encode::printable;

/// A page has at most this many lines, and about this many bytes.
const PAGE_LINES_MAX: usize = 2000;
const PAGE_SIZE_MAX: usize = 4 << 20;

/// Keys get all the room that they need, except for this much of each value.
const VALUE_WIDTH_MIN: usize = 10;

/// Keys get at least this much room, even if the rows then wrap.
const KEY_WIDTH_MIN: usize = 8;

/// The optional column is left out if keys would otherwise get less room than this.
const KEY_WIDTH_USEFUL: usize = 20;

/// A key of this width is not shortened just to show more of the values.
const KEY_WIDTH_AMPLE: usize = 24;

/// In an unabridged view, no column is wider than this, so that one large value does not pad every row.
const PADDED_WIDTH_MAX: usize = 80;

/// The content of a column, which determines its width.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Column {
    Text,
    Number,
    /// A keyspace's name. The default keyspace alone needs no column.
    Keyspace,
    /// Text that is left out if keys and values would get too little room.
    Optional,
    Key,
    Value,
}

/// A row of a [`PagedTable`].
#[derive(Debug, Default)]
pub(crate) struct PagedRow {
    /// The color and the text of each cell.
    pub(crate) cells: Vec<(Style, String)>,
    /// A text above the row's optional cell, such as a date. It is printed only when it changes.
    pub(crate) caption: String,
    /// A label, such as "to", and the last key of the row's range. Both replace the value, or follow
    /// on a line of their own.
    pub(crate) range_end: Option<(&'static str, String)>,
}

#[derive(Debug)]
enum Line {
    /// A sentence and its color.
    Text(Style, String),
    /// A sentence about the preceding row.
    Note(String),
    Row(PagedRow),
}

/// Prints rows, and the sentences between them.
#[derive(Debug)]
pub(crate) struct PagedTable {
    columns: Vec<(&'static str, Column)>,
    page: Vec<Line>,
    page_size: usize,
    width: usize,
    keys: KeyShortener,
    /// The width of the widest cell so far, for each column.
    needed: Vec<usize>,
    /// The width of the widest shortened key so far.
    key_width: usize,
    /// The layout of the last headings. A column of width 0 is not shown.
    headed: Option<Vec<usize>>,
    /// The last caption that was printed under those headings.
    caption: String,
    /// Whether any cell was shortened or left out.
    pub(crate) is_shortened: bool,
}

impl PagedTable {
    pub(crate) fn new(out: &Output, columns: Vec<(&'static str, Column)>) -> PagedTable {
        PagedTable {
            needed: vec![0; columns.len()],
            columns,
            page: Vec::new(),
            page_size: 0,
            width: out.view_width(),
            keys: KeyShortener::default(),
            key_width: 0,
            headed: None,
            caption: String::new(),
            is_shortened: false,
        }
    }

    /// Prints the pending lines, and starts a new table. If its rows will arrive one by one, its
    /// columns start with spare room, so that the layout seldom changes.
    pub(crate) fn restart(&mut self, out: &mut Output, has_single_rows: bool) -> CliResult<()> {
        self.flush(out)?;
        let columns = std::mem::take(&mut self.columns);
        *self = PagedTable { is_shortened: self.is_shortened, ..PagedTable::new(out, columns) };
        if has_single_rows {
            let width = if out.is_unabridged() { PADDED_WIDTH_MAX } else { self.width };
            self.key_width = width / 4;
            let spare = |(_, column): &(_, Column)| match column {
                Column::Number => 7,
                Column::Key => self.key_width,
                Column::Value => width,
                Column::Text | Column::Keyspace | Column::Optional => 0,
            };
            self.needed = self.columns.iter().map(spare).collect();
        }
        Ok(())
    }

    pub(crate) fn text(&mut self, out: &mut Output, color: Style, text: String) -> CliResult<()> {
        self.page_size += text.len();
        self.push(out, Line::Text(color, text))
    }

    /// Adds a sentence about the preceding row.
    pub(crate) fn note(&mut self, out: &mut Output, text: String) -> CliResult<()> {
        self.page_size += text.len();
        self.push(out, Line::Note(text))
    }

    pub(crate) fn row(&mut self, out: &mut Output, mut row: PagedRow) -> CliResult<()> {
        let mut end_width = 0;
        if let Some((words, end)) = &mut row.range_end {
            escape(end);
            end_width = words.len() + 1 + width_of(end);
            self.page_size += end.len();
        }

        let columns = self.columns.iter().zip(&mut self.needed);
        for ((_, text), ((_, column), needed)) in row.cells.iter_mut().zip(columns) {
            if *column != Column::Key {
                // The rest lies far beyond the end of a line.
                text.truncate(text.floor_char_boundary(8 * self.width));
            }
            escape(text);
            self.page_size += text.len();
            let width = match column {
                Column::Keyspace if text == DEFAULT_NAME => 0,
                Column::Value => width_of(text).max(end_width),
                _ => width_of(text),
            };
            *needed = width.max(*needed);
        }
        self.push(out, Line::Row(row))
    }

    fn push(&mut self, out: &mut Output, line: Line) -> CliResult<()> {
        self.page.push(line);
        let is_full = self.page.len() >= PAGE_LINES_MAX || self.page_size >= PAGE_SIZE_MAX;
        if is_full { self.flush(out) } else { Ok(()) }
    }

    /// Prints the pending lines.
    pub(crate) fn flush(&mut self, out: &mut Output) -> CliResult<()> {
        let mut page = std::mem::take(&mut self.page);
        self.page_size = 0;
        let (widths, mut legend) = if out.is_unabridged() {
            let widths = self.needed_widths().into_iter();
            (widths.map(|width| width.min(PADDED_WIDTH_MAX)).collect(), Vec::new())
        } else {
            self.lay_out(&mut page)
        };
        let visible_columns = self.columns.iter().zip(&widths).filter(|(_, width)| **width > 0);
        let columns = visible_columns.map(|(&(heading, column), &width)| match column {
            Column::Number => (heading, Width::Number(width)),
            _ => (heading, Width::Text(width)),
        });
        let rows = Rows::new(out, columns.collect());

        for line in page {
            match line {
                Line::Text(color, text) => print_wrapped(out, color, &text)?,
                Line::Note(text) => print_labelled(out, "", GAP.len(), &text)?,
                Line::Row(row) => {
                    for line in legend.drain(..) {
                        print_wrapped(out, DIM, &line)?;
                    }
                    self.print_row(out, &rows, &widths, row)?;
                }
            }
        }
        Ok(())
    }

    fn position(&self, wanted: Column) -> Option<usize> {
        self.columns.iter().position(|(_, column)| *column == wanted)
    }

    /// Returns the width that each column needs for its cells and its heading.
    fn needed_widths(&self) -> Vec<usize> {
        let mut widths = self.needed.clone();
        for (width, (heading, column)) in widths.iter_mut().zip(&self.columns) {
            if *column == Column::Keyspace {
                *width = (self.width / 6).min(*width);
            }
            *width = if *width > 0 { heading.len().max(*width) } else { 0 };
        }
        widths
    }

    /// Shortens the keys of a page. Returns the width of each column, and the legend of the keys.
    fn lay_out(&mut self, page: &mut [Line]) -> (Vec<usize>, Vec<String>) {
        let mut widths = self.needed_widths();

        // The key and the value share the room that the other columns leave.
        let key_at = self.position(Column::Key);
        let value_at = self.position(Column::Value);
        let mut take_width = |at: Option<usize>| match at {
            Some(at) => std::mem::take(&mut widths[at]),
            None => 0,
        };
        let key = take_width(key_at);
        let value = take_width(value_at);
        let gap = if key > 0 && value > 0 { GAP.len() } else { 0 };
        let room_beside = |others: &[usize]| self.width.saturating_sub(total_width(others) + gap);
        let value_min = value.min(VALUE_WIDTH_MIN);
        if room_beside(&widths) < key.min(KEY_WIDTH_USEFUL) + value_min
            && let Some(at) = self.position(Column::Optional)
        {
            widths[at] = 0;
        }

        let mut room = room_beside(&widths);
        let mut legend = Vec::new();
        if key > 0
            && let Some(at) = key_at
        {
            let limit = room.saturating_sub(value_min).max(KEY_WIDTH_MIN);
            let preferred = room.saturating_sub(value).max(KEY_WIDTH_AMPLE).min(limit);
            legend = self.shorten_keys(page, at, KeyRoom { preferred, limit });
            widths[at] = self.key_width.clamp(self.columns[at].0.len(), limit);
            room = room.saturating_sub(widths[at]);
        }
        if let Some(at) = value_at {
            widths[at] = value.min(room.max(self.columns[at].0.len()));
        }
        (widths, legend)
    }

    /// Shortens the cells of column `at` and the ends of ranges, and returns their legend.
    fn shorten_keys(&mut self, page: &mut [Line], at: usize, room: KeyRoom) -> Vec<String> {
        let mut keys: Vec<&mut String> = Vec::new();
        for line in page {
            if let Line::Row(PagedRow { cells, range_end, .. }) = line {
                keys.push(&mut cells[at].1);
                if let Some((_, end)) = range_end {
                    keys.push(end);
                }
            }
        }
        let texts: Vec<&str> = keys.iter().map(|key| key.as_str()).collect();
        let short = self.keys.shorten(&texts, room);
        self.is_shortened |= short.is_lossy;
        for (key, cell) in keys.into_iter().zip(short.cells) {
            self.key_width = width_of(&cell).max(self.key_width);
            *key = cell;
        }
        short.legend
    }

    fn print_row(
        &mut self,
        out: &mut Output,
        rows: &Rows,
        widths: &[usize],
        PagedRow { mut cells, caption, range_end }: PagedRow,
    ) -> CliResult<()> {
        if self.headed.as_deref() != Some(widths) {
            rows.print_headings(out)?;
            self.headed = Some(widths.to_vec());
            self.caption.clear();
        }

        let indent = |at: usize| total_width(&widths[..at]);
        if let Some(at) = self.position(Column::Optional).filter(|at| widths[*at] > 0)
            && !caption.is_empty()
            && caption != self.caption
        {
            out.colored_line(DIM, &format!("{:1$}{caption}", "", indent(at)), "")?;
            self.caption = caption;
        }

        // The end of a range replaces an empty value if it fits, and otherwise gets a line of its own.
        let fits = |text: &str, width: usize| out.is_unabridged() || width_of(text) <= width;
        let mut below = None;
        if let Some((words, end)) = range_end {
            let text = format!("{words} {end}");
            let is_free = |at: &usize| cells[*at].1.is_empty() && fits(&text, widths[*at]);
            match self.position(Column::Value).filter(is_free) {
                Some(at) => cells[at].1 = text,
                None => {
                    let key = self.position(Column::Key).map_or(0, indent);
                    below = Some(format!("{:1$}{text}", "", key.saturating_sub(words.len() + 1)));
                }
            }
        }

        let mut fitted_cells = Vec::with_capacity(cells.len());
        for (((color, text), width), needed) in cells.iter().zip(widths).zip(&self.needed) {
            self.is_shortened |= *needed > 0 && !fits(text, *width);
            if *width > 0 {
                fitted_cells.push((*color, text.as_str()));
            }
        }
        rows.print(out, &fitted_cells)?;
        if let Some(text) = below {
            out.line(text)?;
        }
        Ok(())
    }
}

/// Escapes control characters, including tabs.
fn escape(text: &mut String) {
    if let Cow::Owned(escaped) = printable(text) {
        *text = escaped;
    }
    if text.contains('\t') {
        *text = text.replace('\t', r"\t");
    }
}

/// Returns the width of the shown columns, each with the gap that follows it.
fn total_width(widths: &[usize]) -> usize {
    widths.iter().filter(|width| **width > 0).map(|width| width + GAP.len()).sum()
}
