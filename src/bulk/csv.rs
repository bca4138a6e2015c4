//! The CSV export (RFC 4180): a plain table with a header, which people may edit, sort and extend.
//!
//! Cells are literal text, and bytes that are no text are in the `_b64` columns. Quoting is parsed
//! strictly: otherwise an unclosed quote would silently turn the rest of the file into a single
//! value.
//!
//! A *verified* CSV dump also has the column `t`, and an end row with a checksum. BeachDB reads such
//! dumps, but does not write them.

use std::borrow::Cow;
use std::io::{self, Write};
use std::str;

use super::rows::{self, Cells, Quotes, Row};
use super::sheet::{NOT_UTF8, REPEATED_HEADER};
use super::{DumpItem, DumpStyle, INCOMPLETE, InputError, Lines, Record, Total, formulas};
use crate::Attributes;
use crate::cli::Encoding;
use crate::cli::encode::{decode_base64, excerpt, is_text, printable};
use crate::text::charset::BOM;

const HEADER: &str = "key,value,key_b64,value_b64,keyspace,expires_ms,tag";

/// The name of an empty last column, which declares [`formulas::with_apostrophes`].
const ESCAPE_COLUMN: &str = "formulas_are_escaped";

/// The column of a verified dump that declares its escape: any cell loses a leading apostrophe.
const VERIFIED_ESCAPE_COLUMN: &str = "apostrophe_escapes_formulas";

/// The `key_b64` of the empty key. Two empty cells are a row whose key was forgotten.
const EMPTY_KEY: &str = "(empty)";

const EXPECTED_COLUMNS: &str = "a dump needs the columns key and value (or key_b64 and value_b64); for any other file, name the key column with --key COLUMN";

/// The header of a CSV file.
pub(super) struct Columns {
    names: Vec<&'static str>,
    separator: u8,
}

impl Columns {
    /// Parses a header. In many regions, a spreadsheet saves the edited file with semicolons.
    pub(super) fn parse(line: &[u8]) -> Result<Columns, String> {
        let separator = if line.contains(&b';') && !line.contains(&b',') { b';' } else { b',' };
        let mut row = Row::new(separator, Quotes::Strict);
        row.add(&line[..line.len().min(1000)])?;
        if row.is_open() {
            return Err(rows::NEVER_CLOSED.to_owned());
        }

        let mut columns = Columns { names: Vec::new(), separator };
        for cell in &row.cells {
            let mut known = HEADER.split(',').chain(["t", ESCAPE_COLUMN, VERIFIED_ESCAPE_COLUMN]);
            let Some(name) = known.find(|name| name.as_bytes() == cell) else {
                return Err(format!("unknown column \"{}\"; {EXPECTED_COLUMNS}", excerpt(cell)));
            };
            if columns.has(name) {
                return Err(format!("the column \"{name}\" occurs twice"));
            }
            columns.names.push(name);
        }

        let has_key = columns.has("key") || columns.has("key_b64");
        let has_value = columns.has("value") || columns.has("value_b64");
        if has_key && has_value { Ok(columns) } else { Err(EXPECTED_COLUMNS.to_owned()) }
    }

    pub(super) fn has(&self, name: &str) -> bool {
        self.names.contains(&name)
    }

    /// Reads the next row of a plain table.
    fn next_edited(&self, lines: &mut Lines<'_>) -> Result<Option<Cells>, InputError> {
        let width = self.names.len();
        while let Some(mut cells) =
            rows::next(lines, self.separator, Quotes::Strict, /* may_reread */ true)?
        {
            // Spreadsheets leave rows of separators under the data.
            if cells.iter().all(Vec::is_empty) {
                continue;
            }
            if self.names.iter().map(|it| it.as_bytes()).eq(&cells) {
                return Err(lines.error(REPEATED_HEADER));
            }
            rows::check_not_utf16(cells.iter().map(Vec::as_slice)).map_err(|it| lines.error(it))?;
            rows::check_short_row(lines, cells.len(), width)?;
            if cells.iter().any(|cell| str::from_utf8(cell).is_err()) {
                return Err(lines.error(NOT_UTF8));
            }
            cells.resize(cells.len().max(width), Vec::new());
            return Ok(Some(cells));
        }
        Ok(None)
    }

    fn item(&self, mut cells: Cells) -> Result<DumpItem, String> {
        if cells.len() != self.names.len() {
            return Err(rows::cell_count_error(cells.len(), self.names.len()));
        }
        if self.has(ESCAPE_COLUMN) {
            cells = cells.into_iter().map(formulas::without_apostrophes).collect();
        } else if self.has(VERIFIED_ESCAPE_COLUMN) {
            for cell in cells.iter_mut().filter(|cell| cell.starts_with(b"'")) {
                cell.remove(0);
            }
        }

        let mut cell = |name: &str| {
            let index = self.names.iter().position(|column| *column == name);
            index.map(|index| std::mem::take(&mut cells[index])).unwrap_or_default()
        };
        match &cell("t")[..] {
            b"summary" => {
                let [records, crc32] = ["key", "value"].map(|name| String::from_utf8(cell(name)));
                let total = Total::parse(&records.unwrap_or_default(), &crc32.unwrap_or_default());
                let is_complete = cell("key_b64") != INCOMPLETE.as_bytes();
                return Ok(DumpItem::End { total: total?, is_complete });
            }
            other if self.has("t") && other != b"entry" => {
                return Err(format!("unknown kind \"{}\" in column t", excerpt(other)));
            }
            _ => {}
        }

        let expires_ms = cell("expires_ms");
        if expires_ms == INCOMPLETE.as_bytes() {
            return Ok(DumpItem::Incomplete);
        }
        let attributes = Attributes {
            expires_ms: parse_cell("expires_ms", expires_ms)?,
            tag: parse_cell("tag", cell("tag"))?.unwrap_or(0),
        };
        let key = match (cell("key"), cell("key_b64")) {
            (plain, base64) if plain.is_empty() && base64 == EMPTY_KEY.as_bytes() => plain,
            (plain, base64) if plain.is_empty() && base64.is_empty() && !self.has("t") => {
                return Err("the key is empty".to_owned());
            }
            (plain, base64) => decode_cell_pair("key", plain, &base64)?,
        };
        let value = decode_cell_pair("value", cell("value"), &cell("value_b64"))?;
        let keyspace = parse_cell("keyspace", cell("keyspace"))?;
        Ok(Record { keyspace, key, value, attributes }.into())
    }
}

/// Reads the next item. `header` is `None` until the first line has been read.
pub(super) fn next(
    lines: &mut Lines<'_>,
    header: &mut Option<Columns>,
) -> Option<Result<DumpItem, InputError>> {
    let Some(columns) = header else {
        return match lines.next_parsed(Columns::parse)?.map(|columns| header.insert(columns)) {
            Ok(columns) if columns.has("t") => Some(Ok(DumpItem::Header)),
            Ok(_) => next(lines, header),
            Err(problem) => Some(Err(problem)),
        };
    };

    // In a verified dump an opening quote is always intended, so the lines after it are never rows.
    let cells = if columns.has("t") {
        rows::next(lines, columns.separator, Quotes::Strict, /* may_reread */ false)
    } else {
        columns.next_edited(lines)
    };
    Some(cells.transpose()?.and_then(|cells| columns.item(cells).map_err(|why| lines.error(why))))
}

/// Parses a cell, unless it is empty.
fn parse_cell<T: str::FromStr>(name: &str, cell: Vec<u8>) -> Result<Option<T>, String> {
    if cell.is_empty() {
        return Ok(None);
    }
    let parsed = String::from_utf8(cell).ok().and_then(|text| text.parse().ok());
    parsed.map(Some).ok_or_else(|| format!("invalid value in column {name}"))
}

/// Returns the bytes from the plain cell or the Base64 cell, whichever is not empty.
fn decode_cell_pair(name: &str, plain: Vec<u8>, base64: &[u8]) -> Result<Vec<u8>, String> {
    if base64.is_empty() {
        return Ok(plain);
    }
    if !plain.is_empty() {
        return Err(format!(
            "{name} and {name}_b64 are both filled; only one of them may have a value"
        ));
    }
    decode_base64(base64).map_err(|why| format!("{name}_b64: {why}"))
}

pub(super) fn write_header(out: &mut dyn Write, style: DumpStyle) -> io::Result<()> {
    let escape_column = if style.escapes_formulas { ESCAPE_COLUMN } else { "" };
    writeln!(out, "{HEADER}{}{escape_column}", last_separator(style))
}

/// Writes the row that ends a failed export. It has no key, so it is refused after any edit or sort.
pub(super) fn write_incomplete(out: &mut dyn Write, style: DumpStyle) -> io::Result<()> {
    writeln!(out, ",this export lacks some data,,,,{INCOMPLETE},{}", last_separator(style))
}

/// Writes a record. `line` is a buffer that the caller reuses.
pub(super) fn write_record(
    out: &mut dyn Write,
    line: &mut Vec<u8>,
    record: &Record,
    style: DumpStyle,
) -> io::Result<()> {
    let (key, key_b64) = plain_or_base64(&record.key, style);
    let key_b64 = if record.key.is_empty() { EMPTY_KEY } else { &key_b64 };
    let (value, value_b64) = plain_or_base64(&record.value, style);
    let keyspace = record.keyspace.as_deref().unwrap_or_default();
    // The keyspace name has no Base64 column, so it is escaped instead when the output is a
    // terminal.
    let keyspace = if style.is_for_terminal { printable(keyspace) } else { keyspace.into() };

    line.clear();
    for (index, cell) in [key, value, key_b64, &value_b64, &keyspace].into_iter().enumerate() {
        let is_number = index > 0 && formulas::is_signed_number(cell.as_bytes());
        if style.escapes_formulas && !is_number {
            line.extend_from_slice(quote(&formulas::with_apostrophes(cell)).as_bytes());
        } else {
            line.extend_from_slice(quote(cell).as_bytes());
        }
        line.push(b',');
    }

    let Attributes { expires_ms, tag } = record.attributes;
    if let Some(expires_ms) = expires_ms {
        write!(line, "{expires_ms}")?;
    }
    line.push(b',');
    if tag > 0 {
        write!(line, "{tag}")?;
    }
    line.extend_from_slice(last_separator(style).as_bytes());
    line.push(b'\n');
    out.write_all(line)
}

/// The separator before [`ESCAPE_COLUMN`], if the export has that column.
fn last_separator(style: DumpStyle) -> &'static str {
    if style.escapes_formulas { "," } else { "" }
}

/// Returns the plain cell and the Base64 cell for these bytes. One of the two is empty.
fn plain_or_base64(bytes: &[u8], style: DumpStyle) -> (&str, String) {
    // A spreadsheet drops NUL bytes.
    let is_harmful = bytes.contains(&0) || (style.is_for_terminal && !is_text(bytes));
    match str::from_utf8(bytes) {
        Ok(text) if !is_harmful => (text, String::new()),
        _ => ("", Encoding::Base64.encode(bytes)),
    }
}

/// Quotes a cell if RFC 4180 requires it, or if a reader might remove its start or its end.
fn quote(text: &str) -> Cow<'_, str> {
    // A fold has no early exit, so the compiler vectorises it.
    let is_special = |byte| matches!(byte, b',' | b'"' | b'\n' | b'\r');
    let has_special = text.bytes().fold(false, |found, byte| found | is_special(byte));
    let trims = text.starts_with(char::is_whitespace) || text.ends_with(char::is_whitespace);
    if has_special || trims || text.starts_with(BOM) {
        format!("\"{}\"", text.replace('"', "\"\"")).into()
    } else {
        text.into()
    }
}
