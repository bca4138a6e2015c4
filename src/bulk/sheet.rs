//! Reads CSV and TSV files from other programs. A header line or `--columns` names the columns, and
//! some of them hold the key.

use std::collections::HashMap;
use std::hash::Hash;

use super::rows::{self, Cells, Quotes, Row};
use super::{InputError, InputRecord, Lines, list_first_names};
use crate::VALUE_SIZE_MAX;
use crate::bulk::args::{Format, SheetArgs};
use crate::cli::plural;
use crate::text::encode::{Encoding, excerpt};

/// The separators to try if none is given. A separator is chosen if splitting the header at it
/// yields the requested column names.
const SEPARATORS: &[u8] = b",;\t|";

/// The number of lines that are searched for the header, because title lines may precede it.
const HEADER_LINES_MAX: usize = 50;

/// The maximum size of the header, in bytes. The header is parsed with all candidate separators at
/// once.
const HEADER_SIZE_MAX: usize = 64 << 20;

pub(super) const NOT_UTF8: &str = "the text is not UTF-8; if the file was saved on Windows, add --charset windows-1252 or the code page of its region";

pub(super) const REPEATED_HEADER: &str = "this line repeats the header";

pub(super) const EITHER_BACKSLASH: &str = "a backslash may be an escape or an ordinary character; give --escapes=yes for the output of `beach scan` or `jq @tsv`, and --escapes=no to keep the backslashes";

/// Reads another program's CSV or TSV file row by row.
pub(super) struct Sheet {
    separator: u8,
    quotes: Quotes,
    /// Whether backslashes are escapes, or `None` for a TSV file for which no option says so.
    has_escapes: Option<bool>,
    /// Whether the header has a space after each separator. If so, spaces around cells are padding
    /// and are trimmed.
    is_padded: bool,
    columns: Vec<Column>,
    /// The number of columns up to the last one that has a name.
    width: usize,
    /// The indexes of the key columns.
    keys: Vec<usize>,
    /// The index of the value column, if `--value` was given.
    value: Option<usize>,
}

struct Column {
    name: String,
    /// The column's name as a JSON string followed by a colon, ready to be written into an object.
    field: Vec<u8>,
}

impl Sheet {
    /// Reads the header. A file that lacks a requested column is rejected here, before a store is
    /// opened.
    pub(super) fn open(
        lines: &mut Lines<'_>,
        options: &SheetArgs,
        format: Option<Format>,
    ) -> Result<Sheet, InputError> {
        lines.skip(options.skip)?;
        let has_escapes = options.escapes == Some(true);
        let quotes =
            if options.no_quotes || has_escapes { Quotes::Literal } else { Quotes::Lenient };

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

        let Header { separator, names, is_padded } = if options.columns.is_empty() {
            find_header(lines, options, &separators, quotes)?
        } else {
            given_header(lines, options, &separators, quotes)?
        };
        let keys = options.key_names(|name| find(&names, name).is_some());
        let keys: Vec<_> = keys.into_iter().filter_map(|key| find(&names, key)).collect();
        if let Some(at) = repeated(&keys).next() {
            return Err(lines.error(format!("--key names \"{}\" twice", excerpt(&names[keys[at]]))));
        }
        let value = options.value.as_ref().and_then(|value| find(&names, value));
        let is_used = |at: usize| value.is_none() || keys.contains(&at) || Some(at) == value;
        let twice = repeated(&names).find(|at| is_used(*at) && !names[*at].is_empty());
        if let Some(at) = twice {
            return Err(lines.error(format!("two columns are called \"{}\"", excerpt(&names[at]))));
        }

        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        let columns = names.into_iter().map(|name| {
            let field = [&serde_json::to_vec(&name).unwrap_or_default(), &b":"[..]].concat();
            Column { name, field }
        });
        Ok(Sheet {
            separator,
            quotes,
            has_escapes: options.escapes.or((separator != b'\t').then_some(false)),
            is_padded,
            columns: columns.collect(),
            width,
            keys,
            value,
        })
    }

    /// Returns the next record. Skips blank rows.
    pub(super) fn next(
        &self,
        lines: &mut Lines<'_>,
        options: &SheetArgs,
    ) -> Option<Result<InputRecord, InputError>> {
        loop {
            let row =
                match rows::next(lines, self.separator, self.quotes, /* may_reread */ true)
                    .transpose()?
                {
                    Ok(row) => row,
                    Err(problem) => return Some(Err(problem)),
                };
            if row.iter().any(|cell| !is_blank(cell)) {
                let checked = self.check(&row).map_err(|why| lines.error(why));
                let checked =
                    checked.and_then(|()| rows::check_short_row(lines, row.len(), self.width));
                return Some(
                    checked.and_then(|()| self.record(row, options).map_err(|it| lines.error(it))),
                );
            }
        }
    }

    /// Refuses a line that is no row of this table.
    fn check(&self, row: &Cells) -> Result<(), String> {
        let cells = row.len();
        let columns = self.columns.len();
        rows::check_not_utf16(row.iter().map(Vec::as_slice))?;
        if row.iter().skip(columns).any(|cell| !is_blank(cell)) {
            return Err(rows::cell_count_error(cells, columns));
        }
        if is_horizontal_rule(row) {
            return Err("this is a separator line, not a row".to_owned());
        }
        if self.repeats_header(row) {
            return Err(REPEATED_HEADER.to_owned());
        }
        Ok(())
    }

    fn record(&self, mut row: Cells, options: &SheetArgs) -> Result<InputRecord, String> {
        row.resize(self.columns.len(), Vec::new());
        for cell in &mut row {
            if self.is_padded {
                *cell = cell.trim_ascii().to_vec();
            }
            let may_have_escapes = self.has_escapes != Some(false) && cell.contains(&b'\\');
            if may_have_escapes && self.has_escapes == Some(true) {
                *cell = decode_escapes(cell)?;
            } else if may_have_escapes && decode_escapes(cell).is_ok() {
                return Err(EITHER_BACKSLASH.to_owned());
            } else if !cell.is_ascii() && str::from_utf8(cell).is_err() {
                return Err(NOT_UTF8.to_owned());
            }
        }

        if self.keys.iter().all(|at| is_blank(&row[*at])) {
            let name = excerpt(&self.columns[self.keys[0]].name);
            return Err(format!("no key: the column \"{name}\" is empty in this row"));
        }
        let value = match self.value {
            Some(at) if self.keys.contains(&at) => row[at].clone(),
            Some(at) => std::mem::take(&mut row[at]),
            None => self.object(&row)?,
        };
        let key_cells = self.keys.iter().map(|at| std::mem::take(&mut row[*at]));
        Ok(InputRecord::joined(key_cells, value, options))
    }

    /// Whether this row repeats the header, as happens when files are concatenated.
    fn repeats_header(&self, row: &Cells) -> bool {
        self.columns.iter().enumerate().all(|(at, column)| {
            let mut cell = row.get(at).map(Vec::as_slice).unwrap_or_default();
            while let [b'"' | b' ', rest @ ..] | [rest @ .., b'"' | b' '] = cell {
                cell = rest;
            }
            cell == column.name.as_bytes()
        })
    }

    /// Converts the row to a JSON object of strings. Omits the key, and empty cells in unnamed
    /// columns.
    fn object(&self, row: &Cells) -> Result<Vec<u8>, String> {
        let mut object = vec![b'{'];
        let mut has_nameless_cell = false;
        for (at, column) in self.columns.iter().enumerate() {
            let cell = row.get(at).map(Vec::as_slice).unwrap_or_default();
            if self.keys.contains(&at) || (column.name.is_empty() && cell.is_empty()) {
                continue;
            }
            if column.name.is_empty() {
                if has_nameless_cell {
                    return Err("two cells are in columns without a name".to_owned());
                }
                has_nameless_cell = true;
            }

            if object.len() > 1 {
                object.push(b',');
            }
            if object.len() + json_size(cell) > VALUE_SIZE_MAX {
                return Err(format!("as JSON, the row has more than {VALUE_SIZE_MAX} bytes"));
            }
            object.extend_from_slice(&column.field);
            let text = str::from_utf8(cell).map_err(|_| "a cell is not UTF-8".to_owned())?;
            serde_json::to_writer(&mut object, text).map_err(|error| error.to_string())?;
        }
        object.push(b'}');
        Ok(object)
    }
}

fn decode_escapes(cell: &[u8]) -> Result<Vec<u8>, String> {
    // `\N` is PostgreSQL's null. Store it as an empty cell, as PostgreSQL's CSV output does.
    if cell == b"\\N" { Ok(Vec::new()) } else { Encoding::Escape.decode(cell) }
}

/// Returns the size of a cell as a JSON string. Escapes are counted only if the cell is large
/// enough that it might exceed the value size limit.
fn json_size(cell: &[u8]) -> usize {
    let size = |byte: &u8| match byte {
        b'"' | b'\\' | b'\n' | b'\r' | b'\t' | 0x08 | 0x0c => 2,
        ..0x20 => 6,
        _ => 1,
    };
    if cell.len() < VALUE_SIZE_MAX / 64 { cell.len() } else { cell.iter().map(size).sum() }
}

/// The indexes of all names that occur more than once.
fn repeated<N: Hash + Eq>(names: &[N]) -> impl Iterator<Item = usize> {
    let mut counts = HashMap::new();
    for name in names {
        *counts.entry(name).or_insert(0) += 1;
    }
    (0..names.len()).filter(move |at| counts[&names[*at]] > 1)
}

fn is_blank(cell: &[u8]) -> bool {
    cell.trim_ascii().is_empty()
}

/// Whether the row is a horizontal rule under a header or around a table, as in Markdown and the
/// output of SQL shells.
fn is_horizontal_rule(row: &Cells) -> bool {
    let marks = || row.iter().flat_map(|cell| cell.trim_ascii());
    // A horizontal rule normally has a cell of at least three characters. Two dashes anywhere in
    // the row are accepted too, because the line under a short column name is equally short.
    let is_long = || {
        row.iter().any(|cell| cell.trim_ascii().len() >= 3)
            || marks().filter(|byte| **byte == b'-').count() >= 2
    };
    marks().all(|byte| b"-=`+: ".contains(byte)) && is_long()
}

/// Returns the index of the column with this name. Case is ignored unless several columns would
/// then match.
fn find(names: &[String], column_name: &str) -> Option<usize> {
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
struct Header {
    separator: u8,
    names: Vec<String>,
    /// Whether a space follows each separator.
    is_padded: bool,
}

/// Returns the first column of `--key` or `--value` that is not among `names`.
fn missing_column<'a>(names: &[String], options: &'a SheetArgs) -> Option<&'a str> {
    let has_column = |name: &str| find(names, name).is_some();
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
fn names(row: &Row) -> Vec<String> {
    row.cells.iter().map(|cell| String::from_utf8_lossy(cell).trim().to_owned()).collect()
}

fn is_padded(header: &Row) -> bool {
    let mut later = header.cells.iter().skip(1).filter(|cell| !is_blank(cell)).peekable();
    later.peek().is_some() && later.all(|cell| cell.starts_with(b" "))
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::hash::Hasher;

    use super::*;

    /// A name that counts how often it is compared or hashed.
    struct Counted<'a> {
        name: usize,
        calls: &'a Cell<usize>,
    }

    impl Hash for Counted<'_> {
        fn hash<H: Hasher>(&self, hasher: &mut H) {
            self.calls.set(self.calls.get() + 1);
            self.name.hash(hasher);
        }
    }

    impl PartialEq for Counted<'_> {
        fn eq(&self, other: &Self) -> bool {
            self.calls.set(self.calls.get() + 1);
            self.name == other.name
        }
    }

    impl Eq for Counted<'_> {}

    /// Comparing all pairs of names would take a hundred times the work.
    #[test]
    fn ten_times_the_columns_take_about_ten_times_the_work() {
        let work = |columns: usize| {
            let calls = Cell::new(0);
            let names: Vec<_> =
                (0..columns).chain([7]).map(|name| Counted { name, calls: &calls }).collect();
            assert_eq!(repeated(&names).collect::<Vec<_>>(), [7, columns]);
            calls.get()
        };
        let few = work(1000);
        let many = work(10_000);
        assert!(many < 15 * few, "{few} and {many}");
    }
}
