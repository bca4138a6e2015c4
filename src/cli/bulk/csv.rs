//! CSV dumps (RFC 4180), which spreadsheets can read.
//!
//! Cells are literal text; bytes that are not UTF-8 are in the `_b64` columns. Quoting is parsed
//! strictly: otherwise an unclosed quote would silently turn the rest of the file into a single
//! value.

use std::borrow::Cow;
use std::io::{self, Write};
use std::str;

use super::rows::{self, Quotes, Row};
use super::sheet::{NOT_UTF8, REPEATED_HEADER};
use super::{DumpItem, DumpStyle, InputError, Lines, Record, Total, formulas};
use crate::Attributes;
use crate::cli::Encoding;
use crate::cli::encode::{decode_base64, excerpt, is_text, printable};

/// The header line. The column `t` distinguishes a dump from other CSV files.
pub(super) const HEADER: &str = "t,key,value,key_b64,value_b64,keyspace,expires_ms,tag";

/// The name of an extra, empty last column. If a dump has this column, a
/// leading apostrophe in any cell is an escape character. Programs that do not support this
/// escaping reject the dump because of the unknown column.
pub(super) const APOSTROPHE_COLUMN: &str = "apostrophe_escapes_formulas";

/// Reads the next item. `columns` is `None` until the header line has been read, and then holds its
/// column names.
pub(super) fn next(
    lines: &mut Lines,
    columns: &mut Option<Vec<&'static str>>,
) -> Option<Result<DumpItem, InputError>> {
    loop {
        // Only a BeachDB dump has the column `t`. In a dump an opening quote is always intended, so
        // the lines after it belong to a value and are never reparsed as rows.
        let may_reread = columns.as_ref().is_some_and(|it| !it.contains(&"t"));
        let cells = match rows::next(lines, b',', Quotes::Strict, may_reread).transpose()? {
            Ok(cells) => cells,
            Err(problem) => return Some(Err(problem)),
        };

        if let Some(columns) = columns {
            // Spreadsheets leave rows of separators under the data.
            if !columns.contains(&"t") && cells.iter().all(Vec::is_empty) {
                continue;
            }
            if !columns.contains(&"t") && columns.iter().map(|it| it.as_bytes()).eq(&cells) {
                return Some(Err(lines.error(REPEATED_HEADER)));
            }
            return Some(read_item(columns, cells).map_err(|why| lines.error(why)));
        }

        let named = match parse_header(&cells) {
            Ok(named) => columns.insert(named),
            Err(why) => return Some(Err(lines.error(why))),
        };
        if named.contains(&"t") {
            return Some(Ok(DumpItem::Header));
        }
    }
}

fn parse_header(cells: &[Vec<u8>]) -> Result<Vec<&'static str>, String> {
    let mut columns = Vec::new();
    for cell in cells {
        let column_name = excerpt(cell);
        match HEADER.split(',').chain([APOSTROPHE_COLUMN]).find(|name| name.as_bytes() == cell) {
            None => return Err(format!("unknown column \"{column_name}\"; {EXPECTED_COLUMNS}")),
            Some(name) if columns.contains(&name) => {
                return Err(format!("the column \"{column_name}\" occurs twice"));
            }
            Some(name) => columns.push(name),
        }
    }

    let one_of = |names: [&str; 2]| names.iter().any(|name| columns.contains(name));
    if one_of(["key", "key_b64"]) && one_of(["value", "value_b64"]) {
        Ok(columns)
    } else {
        Err(EXPECTED_COLUMNS.to_owned())
    }
}

const EXPECTED_COLUMNS: &str = "a dump needs the columns key and value (or key_b64 and value_b64); for any other file, name the key column with --key COLUMN";

pub(super) fn is_header(line: &[u8]) -> bool {
    let mut row = Row::new(b',', Quotes::Strict);
    line.len() < 1000 && row.add(line).is_ok() && !row.is_open() && parse_header(&row.cells).is_ok()
}

fn read_item(columns: &[&str], mut cells: Vec<Vec<u8>>) -> Result<DumpItem, String> {
    if !columns.contains(&"t") {
        rows::check_not_utf16(cells.iter().map(Vec::as_slice))?;
    }
    if cells.len() != columns.len() {
        return Err(rows::cell_count_error(cells.len(), columns.len()));
    }
    if !columns.contains(&"t") && cells.iter().any(|cell| str::from_utf8(cell).is_err()) {
        return Err(NOT_UTF8.to_owned());
    }

    if columns.contains(&APOSTROPHE_COLUMN) {
        for cell in cells.iter_mut().filter(|cell| cell.starts_with(b"'")) {
            cell.remove(0);
        }
    }

    let mut cell = |name: &str| {
        let index = columns.iter().position(|column| *column == name)?;
        Some(std::mem::take(&mut cells[index]))
    };
    match cell("t").as_deref() {
        None | Some(b"entry") => {
            let mut text = |name: &str| match cell(name).filter(|cell| !cell.is_empty()) {
                None => Ok(None),
                Some(cell) => String::from_utf8(cell).map(Some).map_err(|_| unreadable_cell(name)),
            };
            let keyspace = text("keyspace")?;
            let expires_ms =
                text("expires_ms")?.map(|it| it.parse().map_err(|_| unreadable_cell("expires_ms")));
            let tag = match text("tag")? {
                Some(digits) => digits.parse().map_err(|_| unreadable_cell("tag"))?,
                None => 0,
            };

            let key = decode_cell_pair("key", cell("key"), cell("key_b64"))?;
            if key.is_empty() && !columns.contains(&"t") {
                return Err("the key is empty".to_owned());
            }
            Ok(DumpItem::Record(Record {
                keyspace,
                key,
                value: decode_cell_pair("value", cell("value"), cell("value_b64"))?,
                attributes: Attributes { expires_ms: expires_ms.transpose()?, tag },
            }))
        }
        Some(b"summary") => {
            let mut text = |name| String::from_utf8(cell(name).unwrap_or_default()).ok();
            let total = match (text("key"), text("value")) {
                (Some(records), Some(crc32)) => Total::parse(&records, &crc32),
                _ => None,
            };
            Ok(DumpItem::End {
                total: total.ok_or("invalid end line: expected a record count and a CRC-32")?,
                is_complete: text("key_b64").as_deref() != Some(super::INCOMPLETE),
            })
        }
        Some(other) => Err(format!("unknown kind \"{}\" in column t", excerpt(other))),
    }
}

fn unreadable_cell(name: &str) -> String {
    format!("invalid value in column {name}")
}

/// Returns the bytes from the plain cell or the Base64 cell, whichever is not empty.
fn decode_cell_pair(
    name: &str,
    plain: Option<Vec<u8>>,
    base64: Option<Vec<u8>>,
) -> Result<Vec<u8>, String> {
    let base64 = base64.unwrap_or_default();
    match plain.filter(|text| !text.is_empty()) {
        Some(_) if !base64.is_empty() => {
            Err(format!("{name} and {name}_b64 are both filled; only one of them may have a value"))
        }
        Some(text) => Ok(text),
        None => decode_base64(&base64).map_err(|why| format!("{name}_b64: {why}")),
    }
}

/// Writes a record. `line` is a buffer that the caller reuses.
pub(super) fn write_record(
    out: &mut dyn Write,
    line: &mut Vec<u8>,
    record: &Record,
    style: DumpStyle,
) -> io::Result<()> {
    let (key, key_b64) = plain_or_base64(&record.key, style);
    let (value, value_b64) = plain_or_base64(&record.value, style);
    let keyspace = record.keyspace.as_deref().unwrap_or_default();
    // The keyspace name has no Base64 column, so it is escaped instead when the output is a
    // terminal.
    let keyspace = if style.is_for_terminal { printable(keyspace) } else { keyspace.into() };

    line.clear();
    line.extend_from_slice(b"entry");
    for cell in [key, value, &key_b64, &value_b64, &keyspace] {
        line.push(b',');
        if cell.is_empty() {
            continue;
        }
        if style.escapes_formulas && (formulas::is_formula(cell) || cell.starts_with('\'')) {
            line.extend_from_slice(quote(&format!("'{cell}")).as_bytes());
        } else {
            line.extend_from_slice(quote(cell).as_bytes());
        }
    }

    let Attributes { expires_ms, tag } = record.attributes;
    for number in [expires_ms, (tag > 0).then_some(tag.into())] {
        line.push(b',');
        if let Some(number) = number {
            write!(line, "{number}")?;
        }
    }
    line.extend_from_slice(last_cell(style).as_bytes());
    line.push(b'\n');
    out.write_all(line)
}

/// The empty cell of [`APOSTROPHE_COLUMN`], with its separator, if the dump has that column.
pub(super) fn last_cell(style: DumpStyle) -> &'static str {
    if style.escapes_formulas { "," } else { "" }
}

/// Returns the plain cell and the Base64 cell for these bytes. One of the two is empty.
fn plain_or_base64(bytes: &[u8], style: DumpStyle) -> (&str, String) {
    let is_harmful = |text: &str| {
        (style.is_for_terminal && !is_text(bytes))
            || (style.escapes_formulas && formulas::has_formula_after_split(text))
    };
    match str::from_utf8(bytes) {
        Ok(text) if !is_harmful(text) => (text, String::new()),
        _ => ("", Encoding::Base64.encode(bytes)),
    }
}

/// Quotes a cell if RFC 4180 requires it, or if a spreadsheet might trim spaces at its ends.
fn quote(text: &str) -> Cow<'_, str> {
    // A fold has no early exit, so the compiler vectorises it.
    let is_special = |byte| matches!(byte, b',' | b'"' | b'\n' | b'\r');
    let has_special = text.bytes().fold(false, |found, byte| found | is_special(byte));
    let trims = text.starts_with(char::is_whitespace) || text.ends_with(char::is_whitespace);
    if has_special || trims {
        format!("\"{}\"", text.replace('"', "\"\"")).into()
    } else {
        text.into()
    }
}
