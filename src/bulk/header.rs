//! Finds the header of a CSV or TSV file, and its separator.

use super::rows::{self, Quotes, Row};
use super::sheet::{NOT_UTF8, is_blank};
use super::{InputError, Lines, list_first_names};
use crate::bulk::args::{Format, SheetArgs};
use crate::cli::plural;

/// The separators to try if none is given. A separator is chosen if splitting the header at it
/// yields the requested column names.
const SEPARATORS: &[u8] = b",;\t|";

/// The number of lines that are searched for the header, because title lines may precede it.
const HEADER_LINES_MAX: usize = 50;

/// The maximum size of the header, in bytes. The header is parsed with all candidate separators at
/// once.
const HEADER_SIZE_MAX: usize = 64 << 20;

/// Returns the index of the column with this name. Case is ignored unless several columns would
/// then match.
pub(super) fn find(names: &[String], column_name: &str) -> Option<usize> {
    if let Some(exact) = names.iter().position(|name| name == column_name) {
        return Some(exact);
    }
    let mut alike = (0..names.len()).filter(|at| names[*at].eq_ignore_ascii_case(column_name));
    match (alike.next(), alike.next()) {
        (Some(only), None) => Some(only),
        _ => None,
    }
}

/// A line that was parsed as a header with one separator.
#[derive(Clone)]
pub(super) struct Header {
    pub(super) separator: u8,
    pub(super) names: Vec<String>,
    /// Whether a space follows each separator.
    pub(super) is_padded: bool,
}

impl Header {
    /// Reads the header. A file that lacks a requested column is rejected here, before a store is opened.
    pub(super) fn read(
        lines: &mut Lines<'_>,
        options: &SheetArgs,
        format: Option<Format>,
    ) -> Result<Header, InputError> {
        lines.skip(options.skip)?;
        let is_tsv = format == Some(Format::Tsv);
        let mut separators = match options.separator.or(is_tsv.then_some(b'\t')) {
            Some(separator) => vec![separator],
            None => SEPARATORS.to_vec(),
        };
        // Excel declares the separator in a line such as `sep=;`.
        if let Some([b's', b'e', b'p', b'=', separator]) = lines.peek()? {
            separators = vec![*separator];
            lines.next_line()?;
        }

        // For the columns of an export, `--escapes` concerns apostrophes, and leaves the quotes alone.
        let has_backslashes = options.escapes == Some(true) && !options.selects_pairs();
        let quotes =
            if options.no_quotes || has_backslashes { Quotes::Literal } else { Quotes::Lenient };
        if options.columns.is_empty() {
            return find_header(lines, options, &separators, quotes);
        }
        given_header(lines, options, &separators, quotes)
    }
}

/// Returns the first column of `--key` or `--value` that is not among `names`. Without those options, the
/// file needs the columns of an export.
pub(super) fn missing_column<'a>(names: &[String], options: &'a SheetArgs) -> Option<&'a str> {
    let has_column = |name: &str| find(names, name).is_some();
    if options.key.is_empty() {
        let is_missing = |name: &&str| !has_column(name) && !has_column(&format!("{name}_b64"));
        return ["key", "value"].into_iter().find(is_missing);
    }
    let keys = options.key_names(has_column).into_iter();
    keys.chain(options.value.as_deref()).find(|name| !has_column(name))
}

fn no_column_error(names: &[String], options: &SheetArgs) -> String {
    let missing = missing_column(names, options).unwrap_or_default();
    format!("no column {missing:?}; the columns are: {}", list_first_names(names))
}

/// Takes the names from `--columns`, with the separator that gives the first row as many cells.
fn given_header(
    lines: &mut Lines<'_>,
    options: &SheetArgs,
    separators: &[u8],
    quotes: Quotes,
) -> Result<Header, InputError> {
    let names: Vec<_> = options.columns.iter().map(|name| name.trim().to_owned()).collect();
    if missing_column(&names, options).is_some() {
        return Err(InputError::in_line(1, no_column_error(&names, options)));
    }
    let Some(first) = lines.peek()? else {
        return Err(InputError::in_line(1, "the input contains no text"));
    };

    let fits = |separator: &u8| {
        let mut row = Row::new(*separator, quotes);
        // A quoted cell may continue in the next line, where the other cells are then too.
        row.add(first).is_ok() && (row.cells.len() == names.len() || row.is_open())
    };
    let fitting: Vec<u8> = separators.iter().copied().filter(fits).collect();
    match (separators, &fitting[..], names.len()) {
        ([separator], ..) | (_, [separator], _) | (_, [separator, ..], 1) => {
            Ok(Header { separator: *separator, names, is_padded: false })
        }
        _ => Err(lines.error(format!(
            "cannot tell which separator divides this row into the {} of --columns; give --separator",
            plural(names.len() as u64, "column")
        ))),
    }
}

/// Finds the header line and its separator.
///
/// A line with a single cell before the header is skipped as a title. A line with several cells is
/// not skipped, because it may be the real header and the user may have misspelt the column name.
/// If a later line has the requested name, the error mentions that line.
fn find_header(
    lines: &mut Lines<'_>,
    requested: &SheetArgs,
    separators: &[u8],
    quotes: Quotes,
) -> Result<Header, InputError> {
    let missing = |names: &[String]| missing_column(names, requested);
    let filled = |names: &[String]| names.iter().filter(|name| !name.trim().is_empty()).count();

    // The most likely header among the lines that lack a requested column.
    let mut above_line = 0;
    let mut above_names = Vec::new();
    let mut later = None;
    for _ in 0..HEADER_LINES_MAX {
        let readings = read_header(lines, separators, quotes, |names| missing(names).is_none())?;
        let Some(readings) = readings else { break };
        let number = lines.number();
        let found = readings.iter().find(|header| missing(&header.names).is_none());
        match (found, filled(&above_names)) {
            (Some(header), 0) => return Ok(header.clone()),
            (Some(header), 1) if filled(&header.names) > 1 => return Ok(header.clone()),
            (Some(_), 2..) => {
                later = Some(number);
                break;
            }
            _ => {}
        }

        let best = readings.into_iter().map(|header| header.names).max_by_key(|it| filled(it));
        let best = best.unwrap_or_default();
        if filled(&best).min(2) > filled(&above_names) {
            above_line = number;
            above_names = best;
        }
    }

    if above_line == 0 {
        return Err(InputError::in_line(1, "the input contains no text"));
    }
    let advice = later.map_or(String::new(), |line| {
        format!("; if line {line} names the columns, add --skip {}", line - 1)
    });
    Err(InputError::in_line(above_line, no_column_error(&above_names, requested) + &advice))
}

/// Parses the next line as a header, once with each separator. A quoted name may span lines.
fn read_header(
    lines: &mut Lines<'_>,
    separators: &[u8],
    quotes: Quotes,
    is_header: impl Fn(&[String]) -> bool,
) -> Result<Option<Vec<Header>>, InputError> {
    let mut rows: Vec<Row> = separators.iter().map(|it| Row::new(*it, quotes)).collect();
    let mut parse_error = None;
    // The number of the header's first line, or 0 until that line has been read.
    let mut number = 0;
    let mut size = 0;
    for _ in 0..HEADER_LINES_MAX {
        let line = match number {
            0 => lines.next_line()?,
            _ => lines.continue_line()?,
        };
        let Some(line) = line else { break };

        size += line.len();
        if size > HEADER_SIZE_MAX {
            let limit = HEADER_SIZE_MAX >> 20;
            return Err(lines.error(format!("the header is longer than {limit} MiB")));
        }
        if str::from_utf8(line).is_err() {
            return Err(lines.error(NOT_UTF8));
        }

        // Rule out each separator with which the line does not parse.
        rows.retain_mut(|row| {
            let added = if number == 0 || row.is_open() { row.add(line) } else { Ok(()) };
            if let Err(why) = added {
                parse_error = Some(why);
            }
            added.is_ok()
        });
        if let Some(why @ rows::TOO_MANY_CELLS) = parse_error {
            return Err(lines.error(why));
        }

        if number == 0 {
            number = lines.number();
        }
        let mut whole = rows.iter().filter(|row| !row.is_open());
        if whole.any(|row| is_header(&names(row))) || rows.iter().all(|row| !row.is_open()) {
            break;
        }
    }

    if number == 0 {
        return Ok(None);
    }
    rows.retain(|row| !row.is_open());
    if rows.is_empty() {
        return Err(InputError::in_line(number, parse_error.unwrap_or(rows::NEVER_CLOSED)));
    }
    let readings = rows.iter().map(|row| Header {
        separator: row.separator,
        names: names(row),
        is_padded: is_padded(row),
    });
    Ok(Some(readings.collect()))
}

/// Returns the column names in a header row. They are trimmed, because people often put a space
/// after a comma.
pub(super) fn names(row: &Row) -> Vec<String> {
    row.cells.iter().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect()
}

fn is_padded(header: &Row) -> bool {
    let mut later = header.cells.iter().skip(1).filter(|cell| !is_blank(cell)).peekable();
    later.peek().is_some() && later.all(|cell| cell.starts_with(b" "))
}
