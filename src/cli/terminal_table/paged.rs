//! A table of keys and values whose columns are as wide as their content needs.
//!
//! Lines are held back in pages, so that the columns can be measured in bounded memory. A column
//! appears once a row has content for it. If later rows change the layout, the headings are printed
//! again. The text of a page's cells lies in one buffer, so a row needs no allocation.

use std::borrow::Cow;
use std::ops::Range;

use super::{GAP, KeyRoom, KeyShortener, Rows, Width, print_labelled, print_wrapped, width_of};
use crate::cli::output::{DIM, PLAIN, Style, push_number};
use crate::cli::{CliResult, Output};
use crate::shell_command::is_printable;
use crate::text::encode::{cut, first_char, printable};
use crate::{DEFAULT_NAME, Keyspace};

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

/// The content of a cell. The table formats keys and values as the output's options say.
#[derive(Debug)]
pub(crate) enum Content<'a> {
    Text(Cow<'a, str>),
    Number(u64),
    Key(&'a [u8]),
    /// A key that is shown with its keyspace.
    KeyIn(Keyspace, &'a [u8]),
    Value(&'a [u8]),
}

impl Default for Content<'_> {
    fn default() -> Self {
        "".into()
    }
}

impl<'a> From<&'a str> for Content<'a> {
    fn from(text: &'a str) -> Content<'a> {
        Content::Text(text.into())
    }
}

impl From<String> for Content<'_> {
    fn from(text: String) -> Self {
        Content::Text(text.into())
    }
}

/// A row of a [`PagedTable`] whose cells are formatted already.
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
    /// A row, whose cells are the next ones of the page.
    Row { caption: Range<usize>, range_end: Option<(&'static str, Cell)> },
}

/// A printable text in the buffer of the page.
#[derive(Clone, Debug)]
struct Cell {
    color: Style,
    text: Range<usize>,
    width: usize,
}

/// Prints rows, and the sentences between them.
#[derive(Debug)]
pub(crate) struct PagedTable {
    columns: Vec<(&'static str, Column)>,
    page: Vec<Line>,
    /// The cells of the page's rows, one for each column.
    cells: Vec<Cell>,
    /// The UTF-8 text of those cells.
    buffer: Vec<u8>,
    /// The size of the page's sentences.
    page_size: usize,
    /// Whether a page may grow beyond its limits, because the caller must print something first.
    pub(crate) holds_all: bool,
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
            cells: Vec::new(),
            buffer: Vec::new(),
            page_size: 0,
            holds_all: false,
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

    pub(crate) fn row(&mut self, out: &mut Output, row: PagedRow) -> CliResult<()> {
        let cells: Vec<_> =
            row.cells.into_iter().map(|(color, text)| (color, text.into())).collect();
        self.add(out, &cells, &row.caption, row.range_end.map(|(words, end)| (words, end.into())))
    }

    /// Adds a row with a cell for each column. The other arguments are those of a [`PagedRow`].
    pub(crate) fn add(
        &mut self,
        out: &mut Output,
        cells: &[(Style, Content<'_>)],
        caption: &str,
        range_end: Option<(&'static str, Content<'_>)>,
    ) -> CliResult<()> {
        debug_assert_eq!(cells.len(), self.columns.len());
        let range_end =
            range_end.map(|(words, end)| (words, self.cell(out, PLAIN, &end, Column::Key)));
        let end_width = range_end.as_ref().map_or(0, |(words, end)| words.len() + 1 + end.width);

        for (at, (color, content)) in cells.iter().enumerate() {
            let column = self.columns[at].1;
            let cell = self.cell(out, *color, content, column);
            let width = match column {
                Column::Keyspace if self.buffer[cell.text.clone()] == *DEFAULT_NAME.as_bytes() => 0,
                Column::Value => cell.width.max(end_width),
                _ => cell.width,
            };
            self.needed[at] = width.max(self.needed[at]);
            self.cells.push(cell);
        }

        let start = self.buffer.len();
        self.buffer.extend_from_slice(caption.as_bytes());
        self.push(out, Line::Row { caption: start..self.buffer.len(), range_end })
    }

    /// Appends a cell to the buffer, with its control characters escaped.
    #[inline(always)]
    fn cell(&mut self, out: &Output, color: Style, content: &Content<'_>, column: Column) -> Cell {
        let buffer = &mut self.buffer;
        let start = buffer.len();
        match content {
            Content::Text(text) if text.is_empty() => {
                return Cell { color, text: start..start, width: 0 };
            }
            Content::Text(text) => buffer.extend_from_slice(text.as_bytes()),
            Content::Number(number) => {
                push_number(buffer, *number);
                return Cell { color, text: start..buffer.len(), width: buffer.len() - start };
            }
            Content::Key(key) => out.data.compact_user_key_into(buffer, key),
            Content::KeyIn(keyspace, key) => out.data.compact_key_into(buffer, *keyspace, key),
            Content::Value(value) => out.data.value_into(buffer, value),
        }

        // Only keys are kept in full. The rest of another cell lies far beyond the end of a line.
        let size_max = if column == Column::Key { usize::MAX } else { 8 * self.width };
        if buffer.len() - start > size_max {
            let size = cut(&buffer[start..], size_max).len();
            buffer.truncate(start + size);
        }
        let width = printable_width(&buffer[start..]).unwrap_or_else(|| {
            let text = String::from_utf8_lossy(&buffer[start..]);
            let escaped = printable(&text).replace('\t', r"\t");
            buffer.splice(start.., escaped.bytes());
            width_of(&escaped)
        });
        Cell { color, text: start..buffer.len(), width }
    }

    fn push(&mut self, out: &mut Output, line: Line) -> CliResult<()> {
        self.page.push(line);
        let size = self.page_size + self.buffer.len();
        let is_full = self.page.len() >= PAGE_LINES_MAX || size >= PAGE_SIZE_MAX;
        if is_full && !self.holds_all { self.flush(out) } else { Ok(()) }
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

        let mut buffer = std::mem::take(&mut self.buffer);
        let mut cells = std::mem::take(&mut self.cells);
        let text = simdutf8::basic::from_utf8(&buffer).unwrap_or_default();
        let shown = |cell: &Cell| (cell.color, &text[cell.text.clone()], cell.width);
        let mut rest = cells.chunks(self.columns.len());
        let visible: Vec<usize> = (0..widths.len()).filter(|at| widths[*at] > 0).collect();
        let mut row = Vec::new();
        for line in page.drain(..) {
            match line {
                Line::Text(color, text) => print_wrapped(out, color, &text)?,
                Line::Note(text) => print_labelled(out, "", GAP.len(), &text)?,
                Line::Row { caption, range_end } => {
                    for line in legend.drain(..) {
                        print_wrapped(out, DIM, &line)?;
                    }
                    self.print_headings(out, &rows, &widths, &text[caption])?;
                    let cells = rest.next().unwrap_or_default();
                    self.is_shortened =
                        self.is_shortened || !out.is_unabridged() && self.is_cut(cells, &widths);
                    row.clear();
                    row.extend(visible.iter().map(|at| shown(&cells[*at])));
                    match range_end {
                        None => rows.print_measured(out, &row)?,
                        Some((words, end)) => {
                            let end = (words, shown(&end).1);
                            let free_at = self
                                .position(Column::Value)
                                .filter(|at| cells[*at].text.is_empty());
                            self.print_range(out, &rows, &widths, &row, free_at, end)?;
                        }
                    }
                }
            }
        }

        // The next page uses the same memory.
        buffer.clear();
        cells.clear();
        (self.page, self.buffer, self.cells) = (page, buffer, cells);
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
        let mut keys: Vec<&mut Cell> = Vec::new();
        let mut rows = self.cells.chunks_mut(self.columns.len());
        for line in page {
            if let Line::Row { range_end, .. } = line
                && let Some(cells) = rows.next()
            {
                keys.push(&mut cells[at]);
                keys.extend(range_end.as_mut().map(|(_, end)| end));
            }
        }

        // An ASCII key cannot look like a shortened one, so a page of short ones needs no work.
        let mut legend = Vec::new();
        let is_plain = |key: &&mut Cell| key.width <= room.preferred && key.width == key.text.len();
        if !keys.iter().all(is_plain) {
            let text = str::from_utf8(&self.buffer).unwrap_or_default();
            let texts: Vec<&str> = keys.iter().map(|key| &text[key.text.clone()]).collect();
            let short = self.keys.shorten(&texts, room);
            self.is_shortened |= short.is_lossy;
            legend = short.legend;
            for (key, cell) in keys.iter_mut().zip(short.cells) {
                key.text = self.buffer.len()..self.buffer.len() + cell.len();
                key.width = width_of(&cell);
                self.buffer.extend_from_slice(cell.as_bytes());
            }
        }
        self.key_width = keys.iter().map(|key| key.width).fold(self.key_width, usize::max);
        legend
    }

    /// Prints the headings and the caption before a row, if they have changed.
    fn print_headings(
        &mut self,
        out: &mut Output,
        rows: &Rows,
        widths: &[usize],
        caption: &str,
    ) -> CliResult<()> {
        if self.headed.as_deref() != Some(widths) {
            rows.print_headings(out)?;
            self.headed = Some(widths.to_vec());
            self.caption.clear();
        }
        if !caption.is_empty()
            && caption != self.caption
            && let Some(at) = self.position(Column::Optional).filter(|at| widths[*at] > 0)
        {
            let indent = total_width(&widths[..at]);
            out.colored_line(DIM, &format!("{:indent$}{caption}", ""), "")?;
            caption.clone_into(&mut self.caption);
        }
        Ok(())
    }

    /// Prints the visible cells of a row with the end of its range. That end takes the empty column
    /// `free_at` if it fits, and otherwise gets a line of its own.
    fn print_range(
        &self,
        out: &mut Output,
        rows: &Rows,
        widths: &[usize],
        cells: &[(Style, &str, usize)],
        free_at: Option<usize>,
        (words, end): (&str, &str),
    ) -> CliResult<()> {
        let text = format!("{words} {end}");
        let width = width_of(&text);
        if let Some(at) = free_at.filter(|at| widths[*at] > 0)
            && (out.is_unabridged() || width <= widths[at])
        {
            let visible_at = widths[..at].iter().filter(|width| **width > 0).count();
            let mut cells = cells.to_vec();
            cells[visible_at] = (cells[visible_at].0, &text, width);
            return rows.print_measured(out, &cells);
        }

        rows.print_measured(out, cells)?;
        let key = self.position(Column::Key).map_or(0, |at| total_width(&widths[..at]));
        out.line(format_args!("{:1$}{text}", "", key.saturating_sub(words.len() + 1)))
    }

    /// Whether columns of these widths shorten or hide a cell of a row.
    fn is_cut(&self, cells: &[Cell], widths: &[usize]) -> bool {
        let mut columns = cells.iter().zip(widths).zip(&self.needed);
        columns.any(|((cell, width), needed)| *needed > 0 && cell.width > *width)
    }
}

/// Returns the number of terminal columns that UTF-8 text takes, unless it has a control character.
fn printable_width(mut text: &[u8]) -> Option<usize> {
    let is_plain = |byte: &u8| (b' '..=b'~').contains(byte);
    // Unlike `all`, a fold has no branch for each byte, so it checks many bytes at a time.
    let are_plain = |group: &&[u8; 16]| group.iter().fold(true, |all, byte| all & is_plain(byte));
    let mut width = 0;
    loop {
        let size = 16 * text.as_chunks().0.iter().take_while(are_plain).count();
        let size = size + text[size..].iter().take_while(|byte| is_plain(byte)).count();
        width += size;
        if size == text.len() {
            return Some(width);
        }
        let character = first_char(&text[size..]).filter(|it| is_printable(*it))?;
        width += width_of(character.encode_utf8(&mut [0; 4]));
        text = &text[size + character.len_utf8()..];
    }
}

/// Returns the width of the shown columns, each with the gap that follows it.
fn total_width(widths: &[usize]) -> usize {
    widths.iter().filter(|width| **width > 0).map(|width| width + GAP.len()).sum()
}
