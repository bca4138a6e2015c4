//! The tables of the terminal views, and when those views are used.
//!
//! A dump may have millions of rows, so [`Rows`] prints each row at once, in columns whose widths
//! are fixed beforehand, and [`PagedTable`] measures one page at a time.
//! [`TextTable`](super::TextTable) is for tables that fit into memory.

mod keys;
mod paged;
mod places;
mod sstables;
mod unclosed;

use std::borrow::Cow;
use std::path::Path;

use textwrap::core::display_width;

use crate::cli::args::ViewArgs;
use crate::cli::output::{BOLD, PLAIN, Style, terminal::HAS_TERMINAL_VIEW};
use crate::cli::{CliResult, Output};
use crate::inspect::live_files;
use crate::shell_command::BEFORE_COMMAND;
use crate::text::encode::printable;
use crate::vfs::os::OsVfs;

pub(crate) use keys::{KeyRoom, KeyShortener};
pub(crate) use paged::{Column, Content, PagedRow, PagedTable};
pub(crate) use places::{long_place, short_place};
pub(crate) use sstables::{SstableRow, print_sstables};
pub(crate) use unclosed::unclosed_notice;

/// The spaces between two columns.
const GAP: &str = "  ";

/// The name that the views give to the keyspace of the store's own metadata.
pub(crate) const INTERNAL: &str = "internal";

impl ViewArgs {
    /// Whether to print the terminal view. JSON output has no views.
    #[inline]
    pub(crate) fn is_pretty(self, out: &Output) -> bool {
        HAS_TERMINAL_VIEW && !out.is_json() && !self.physical && (self.pretty || out.is_terminal())
    }
}

/// The width and alignment of a column.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Width {
    /// Left-aligned text in this many terminal columns. Longer text is shortened, or in an
    /// unabridged view moves the later columns.
    Text(usize),
    /// A right-aligned number in this many terminal columns. A longer number is never shortened;
    /// it takes the space from the last column.
    Number(usize),
    /// Left-aligned text in the last column, which gets the space that the other columns leave.
    Rest,
}

/// A table that is printed row by row and fits [`Output::view_width`].
#[derive(Clone, Debug)]
pub(crate) struct Rows {
    columns: Vec<(&'static str, Width)>,
    width: usize,
}

impl Rows {
    /// The narrowest that the last column becomes, even if its rows then wrap.
    const REST_MIN: usize = 6;

    pub(crate) fn new(out: &Output, columns: Vec<(&'static str, Width)>) -> Rows {
        Rows { columns, width: out.view_width() }
    }

    pub(crate) fn print_headings(&self, out: &mut Output) -> CliResult<()> {
        let headings: Vec<_> = self.columns.iter().map(|(heading, _)| (BOLD, *heading)).collect();
        self.print(out, &headings)
    }

    /// Prints a row. Each cell has a color, or [`PLAIN`], and a text.
    pub(crate) fn print(&self, out: &mut Output, cells: &[(Style, &str)]) -> CliResult<()> {
        let texts: Vec<_> = cells.iter().map(|(color, text)| (*color, printable(text))).collect();
        let cells: Vec<_> =
            texts.iter().map(|(color, text)| (*color, &**text, width_of(text))).collect();
        self.print_measured(out, &cells)
    }

    /// Like [`Rows::print`], for cells that are printable, and come with their widths.
    fn print_measured(&self, out: &mut Output, cells: &[(Style, &str, usize)]) -> CliResult<()> {
        if out.is_json() {
            return Ok(());
        }

        // Empty cells at the end are left out, so that a row has no trailing spaces.
        let count =
            cells.iter().rposition(|(_, text, _)| !text.is_empty()).map_or(0, |last| last + 1);
        let mut column_start = 0;
        let mut padding = 0;
        for (&(color, text, text_width), (_, column)) in cells[..count].iter().zip(&self.columns) {
            let width = match *column {
                Width::Text(width) => width,
                Width::Number(width) => width.max(text.len()),
                Width::Rest => self.width.saturating_sub(column_start).max(Rows::REST_MIN),
            };
            let short = (text_width > width && !out.is_unabridged()).then(|| shorten(text, width));

            let spare = width.saturating_sub(short.as_deref().map_or(text_width, width_of));
            let indent = if matches!(column, Width::Number(_)) { spare } else { 0 };
            print_spaces(out, padding + indent)?;
            out.span(color, short.as_deref().unwrap_or(text))?;
            padding = spare - indent + GAP.len();
            column_start += width + GAP.len();
        }
        out.bytes(b"\n")
    }
}

fn print_spaces(out: &mut Output, mut count: usize) -> CliResult<()> {
    const SPACES: [u8; 64] = [b' '; 64];
    while count > 0 {
        let size = count.min(SPACES.len());
        out.bytes(&SPACES[..size])?;
        count -= size;
    }
    Ok(())
}

/// Returns the number of terminal columns that printable text takes.
fn width_of(text: &str) -> usize {
    if text.is_ascii() { text.len() } else { display_width(text) }
}

/// Returns the options to wrap a sentence. A word may be a key or a path, so it is never broken.
pub(crate) fn wrapping(width: usize) -> textwrap::Options<'static> {
    textwrap::Options::new(width)
        .break_words(false)
        .word_separator(textwrap::WordSeparator::AsciiSpace)
        .word_splitter(textwrap::WordSplitter::NoHyphenation)
}

/// Prints a sentence in a color, wrapped at the view's width. Continuation lines are indented.
pub(crate) fn print_wrapped(out: &mut Output, color: Style, text: &str) -> CliResult<()> {
    let text = printable(text);
    // A suggested command gets a line of its own, because a wrapped command cannot be pasted.
    let (text, command) = match text.split_once(BEFORE_COMMAND) {
        Some((text, command)) => {
            (format!("{text}{BEFORE_COMMAND}"), Some(format!("{GAP}{command}")))
        }
        None => (text.into_owned(), None),
    };
    let options = wrapping(out.view_width()).subsequent_indent(GAP);
    for line in textwrap::wrap(text.trim_end(), options) {
        out.spans(&[(color, &line)])?;
    }
    if let Some(command) = command {
        out.spans(&[(color, &command)])?;
    }
    Ok(())
}

/// Prints `label  text`, with the text wrapped in a column that starts after `label_width`.
pub(crate) fn print_labelled(
    out: &mut Output,
    label: &str,
    label_width: usize,
    text: &str,
) -> CliResult<()> {
    let width = out.view_width().saturating_sub(label_width + GAP.len()).max(Rows::REST_MIN);
    for (index, line) in textwrap::wrap(&printable(text), width).iter().enumerate() {
        let label = format!("{:label_width$}{GAP}", if index == 0 { label } else { "" });
        out.spans(&[(BOLD, &label), (PLAIN, line)])?;
    }
    Ok(())
}

/// Returns the path itself if it is a directory, and otherwise the directory that contains it.
pub(crate) fn store_of(path: &Path) -> &Path {
    if live_files::is_dir(&OsVfs, path) {
        return path;
    }
    path.parent().filter(|dir| !dir.as_os_str().is_empty()).unwrap_or(Path::new("."))
}

/// The mark for omitted text.
pub(crate) const ELLIPSIS: &str = "…";

/// Shortens text to at most `width` terminal columns, and marks the omission.
pub(crate) fn shorten(text: &str, width: usize) -> Cow<'_, str> {
    if start_within(text, width).len() == text.len() {
        return text.into();
    }
    let kept = start_within(text, width.saturating_sub(display_width(ELLIPSIS)));
    format!("{kept}{ELLIPSIS}").into()
}

/// Returns the longest start of a text that fits into `width` terminal columns.
fn start_within(text: &str, width: usize) -> &str {
    if text.len() <= width {
        return text;
    }

    let mut used = 0;
    for (index, character) in text.char_indices() {
        used += display_width(character.encode_utf8(&mut [0; 4]));
        if used > width {
            return &text[..index];
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    fn row(cells: [&str; 3]) -> String {
        let columns = vec![("n", Width::Number(3)), ("key", Width::Text(7)), ("v", Width::Rest)];
        let rows = Rows { columns, width: 28 };
        let (reader, writer) = std::io::pipe().unwrap();
        let mut out = Output::into(Box::new(writer), Box::new(std::io::sink()), false, false);
        rows.print(&mut out, &cells.map(|text| (PLAIN, text))).unwrap();
        drop(out);
        std::io::read_to_string(reader).unwrap().replace('\n', "")
    }

    #[test]
    fn a_row_fits_the_width_and_keeps_its_numbers_whole() {
        assert_eq!(row(["1", "tide", "low"]), "  1  tide     low");
        assert_eq!(row(["1", "tide", ""]), "  1  tide");
        assert_eq!(row(["1", "customer:1", &"v".repeat(99)]), "  1  custom…  vvvvvvvvvvvvv…");
        assert_eq!(row(["123456", "customer:1", &"v".repeat(99)]), "123456  custom…  vvvvvvvvvv…");
    }

    #[test]
    fn wide_characters_count_twice_and_control_characters_are_escaped() {
        assert_eq!(row(["1", "東京都庁舎", "\x1b[0m"]), r"  1  東京都…  \x1b[0m");
    }
}
