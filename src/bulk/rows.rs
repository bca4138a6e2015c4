//! Parses CSV and TSV rows: cells between separators, quoted as in RFC 4180.
//!
//! CSV libraries accept an unclosed quote and treat the rest of the file as one cell. This parser
//! rejects that, and any other ambiguous input.

use std::io;

use super::lines::LINE_SIZE_MAX;
use super::{InputError, Lines};
use crate::VALUE_SIZE_MAX;
use crate::cli::plural;
use crate::text::json::FIELDS_MAX;

/// The cells of a row.
pub(super) type Cells = Vec<Vec<u8>>;

/// How quote characters are interpreted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Quotes {
    /// A cell that contains a quote must itself be quoted, as in BeachDB's dumps.
    Strict,
    /// Like `Strict`, but the spaces around an unquoted cell are padding.
    Padded,
    /// Like `Strict`, but allows a quote inside an unquoted cell, as in `5'9" tall`.
    Lenient,
    /// Quotes are ordinary characters.
    Literal,
}

/// A row that is being read; a quoted cell may span lines.
#[derive(Debug)]
pub(super) struct Row {
    pub(super) separator: u8,
    quotes: Quotes,
    pub(super) cells: Cells,
    /// The content so far of a quoted cell whose closing quote has not come yet.
    open: Option<Vec<u8>>,
    /// The size of all finished cells, in bytes.
    size: usize,
}

pub(super) const NEVER_CLOSED: &str = "a quote that opens here is never closed";
const CLOSED_EARLY: &str = "a closing quote must be followed by a comma";
const CLOSED_EARLY_IN_TABLE: &str =
    "text follows a closing quote; if quotes are ordinary characters in this file, add --no-quotes";
const CLOSED_TOO_LATE: &str =
    "a quote that opens here is not closed: text follows the next quote, in a later line";
pub(super) const TOO_MANY_CELLS: &str = "the row has more than 1,048,576 columns";
const CELL_TOO_LONG: &str = "a cell is longer than 256 MiB";
const CELL_DOES_NOT_FIT: &str = "a quoted cell does not fit into memory; is its quote closed?";
const ROW_TOO_LONG: &str = "the row is longer than 384 MiB";
const QUOTE_IN_UNQUOTED_CELL: &str =
    "a quote within an unquoted cell; quote the whole cell and double the quotes inside it";
const QUOTE_AFTER_SPACE: &str = "a space precedes an opening quote; if quotes are ordinary characters in this file, add --no-quotes";

pub(super) const BARE_RETURN: &str = "an unquoted cell contains a carriage return, although a line feed ends the first row; if carriage returns end lines too, pipe the file through tr '\\r' '\\n'";
const UNCLOSED_ABOVE: &str = "this line may belong to the unclosed quote above it";

/// The next row; `None` at the end of the input.
///
/// If a quoted cell spans lines and turns out to be malformed, the error covers all of its lines.
/// With `may_reread`, the opening quote is treated as stray instead, and reading resumes at the
/// row's second line.
pub(super) fn next(
    lines: &mut Lines<'_>,
    separator: u8,
    quotes: Quotes,
    may_reread: bool,
) -> Result<Option<Cells>, InputError> {
    let mut row = Row::new(separator, quotes);
    let Some(line) = lines.next_line()? else { return Ok(None) };
    let mut added = row.add(line);
    // A line that is being reread may not open another multi-line cell. This ensures that no line
    // is read more than twice, so the cost stays linear.
    if added.is_ok() && row.is_open() && lines.is_rereading() {
        added = Err(UNCLOSED_ABOVE);
    }

    let mut continuations = Vec::new();
    while added.is_ok() && row.is_open() {
        added = match lines.continue_line()? {
            Some(line) if may_reread && continuations.try_reserve(line.len()).is_err() => {
                // The lines so far cannot be reread, so this error must end the load.
                let why = lines.error(CELL_DOES_NOT_FIT).to_string();
                return Err(InputError::Io(io::Error::other(why)));
            }
            Some(line) => {
                if may_reread {
                    continuations.extend_from_slice(line);
                }
                row.add(line).map_err(|why| match why {
                    CLOSED_EARLY | CLOSED_EARLY_IN_TABLE => CLOSED_TOO_LATE,
                    why => why,
                })
            }
            None => Err(NEVER_CLOSED),
        };
    }

    match added {
        Ok(()) => Ok(Some(row.cells)),
        Err(why) => {
            lines.reread_row(continuations);
            Err(lines.error(why))
        }
    }
}

/// Checks the last row that was read, if it has fewer cells than the header has columns.
///
/// Spreadsheets omit the empty cells at the end of a row, so most short rows are valid.
pub(super) fn check_short_row(
    lines: &Lines<'_>,
    cells: usize,
    columns: usize,
) -> Result<(), InputError> {
    if cells >= columns {
        return Ok(());
    }
    if lines.is_rereading() {
        return Err(lines.error(UNCLOSED_ABOVE));
    }
    let why = cell_count_error(cells, columns);
    if lines.is_unterminated() {
        let why = format!("the input is truncated: {why}, and the row has no line ending");
        return Err(InputError::Corrupt(lines.error(why).to_string()));
    }
    if cells == 1 {
        return Err(lines.error(format!("{why}; a footer or a note is not a row")));
    }
    Ok(())
}

/// The message for a row that does not have one cell for each column.
pub(super) fn cell_count_error(cells: usize, columns: usize) -> String {
    let cells = plural(cells as u64, "cell");
    let columns = plural(columns as u64, "column");
    format!("the row has {cells}, but the header has {columns}")
}

/// Rejects cells that look like UTF-16. Text files have no NUL bytes, but UTF-16 that is read as
/// UTF-8 has a NUL next to each separator and line ending.
pub(super) fn check_not_utf16<'c>(cells: impl IntoIterator<Item = &'c [u8]>) -> Result<(), String> {
    if cells.into_iter().any(|cell| cell.starts_with(b"\0") || cell.ends_with(b"\0")) {
        let why = "the row has NUL bytes, like UTF-16 text that was appended to a UTF-8 file";
        return Err(why.to_owned());
    }
    Ok(())
}

impl Row {
    pub(super) fn new(separator: u8, quotes: Quotes) -> Row {
        Row { separator, quotes, cells: Vec::new(), open: None, size: 0 }
    }

    /// Whether the row continues on the next line.
    pub(super) fn is_open(&self) -> bool {
        self.open.is_some()
    }

    /// Parses the row's first line, or its next line if a quoted cell is still open.
    pub(super) fn add(&mut self, line: &[u8]) -> Result<(), &'static str> {
        let mut rest = line;
        loop {
            let remainder = match (self.open.take(), rest.strip_prefix(b"\"")) {
                (Some(cell), _) => self.quoted(cell, rest)?,
                (None, Some(quoted)) if self.quotes != Quotes::Literal => {
                    self.quoted(Vec::new(), quoted)?
                }
                (None, _) => self.unquoted(rest)?,
            };
            match remainder {
                Some([separator, next @ ..]) if *separator == self.separator => rest = next,
                None | Some([]) => return Ok(()),
                Some(_) if self.quotes != Quotes::Lenient => return Err(CLOSED_EARLY),
                Some(_) => return Err(CLOSED_EARLY_IN_TABLE),
            }
        }
    }

    /// Reads a quoted cell up to its closing quote and returns the rest of the line. Returns `None`
    /// if the closing quote is not on this line.
    fn quoted<'l>(
        &mut self,
        mut cell: Vec<u8>,
        mut rest: &'l [u8],
    ) -> Result<Option<&'l [u8]>, &'static str> {
        loop {
            let end = memchr::memchr(b'"', rest);
            if cell.len() + end.unwrap_or(rest.len()) > VALUE_SIZE_MAX {
                return Err(if end.is_some() { CELL_TOO_LONG } else { NEVER_CLOSED });
            }
            cell.try_reserve(end.map_or(rest.len(), |end| end + 1))
                .map_err(|_| CELL_DOES_NOT_FIT)?;
            let Some(end) = end else {
                cell.extend_from_slice(rest);
                self.open = Some(cell);
                return Ok(None);
            };
            cell.extend_from_slice(&rest[..end]);
            rest = &rest[end + 1..];

            // A doubled quote stands for one quote, and any other quote closes the cell.
            match rest.strip_prefix(b"\"") {
                Some(remainder) => {
                    cell.push(b'"');
                    rest = remainder;
                }
                None => {
                    self.check_room(cell.len())?;
                    self.cells.push(cell);
                    return Ok(Some(rest));
                }
            }
        }
    }

    fn unquoted<'l>(&mut self, rest: &'l [u8]) -> Result<Option<&'l [u8]>, &'static str> {
        // One search is enough for the usual cell, which has neither a quote nor a carriage return.
        let first = memchr::memchr3(self.separator, b'"', b'\r', rest).unwrap_or(rest.len());
        let is_plain = rest.get(first).is_none_or(|byte| *byte == self.separator);
        let end = if is_plain { Some(first) } else { memchr::memchr(self.separator, rest) };

        let (cell, remainder) = rest.split_at(end.unwrap_or(rest.len()));
        match self.quotes {
            _ if is_plain => {}
            Quotes::Strict | Quotes::Padded if cell.contains(&b'"') => {
                return Err(QUOTE_IN_UNQUOTED_CELL);
            }
            Quotes::Lenient if cell.trim_ascii_start().starts_with(b"\"") => {
                return Err(QUOTE_AFTER_SPACE);
            }
            // With a NUL byte, the cause is probably UTF-16, which `check_not_utf16` names.
            Quotes::Strict | Quotes::Padded | Quotes::Lenient
                if cell.contains(&b'\r') && !cell.contains(&0) =>
            {
                return Err(BARE_RETURN);
            }
            _ => {}
        }
        let cell = if self.quotes == Quotes::Padded { cell.trim_ascii() } else { cell };
        self.check_room(cell.len())?;
        self.cells.push(cell.to_vec());
        Ok(Some(remainder))
    }

    /// Checks that the row has room for one more cell of this size.
    fn check_room(&mut self, size: usize) -> Result<(), &'static str> {
        self.size += size;
        if self.cells.len() >= FIELDS_MAX {
            return Err(TOO_MANY_CELLS);
        }
        if self.size > LINE_SIZE_MAX {
            return Err(ROW_TOO_LONG);
        }
        Ok(())
    }
}
