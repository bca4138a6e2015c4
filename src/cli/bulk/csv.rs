//! CSV dumps (RFC 4180), which spreadsheets can read.
//!
//! Cells are literal text; bytes that are not UTF-8 are in the `_b64` columns. Quoting is parsed
//! strictly: otherwise an unclosed quote would silently turn the rest of the file into a single
//! value.

use std::io::{self, Write};
use std::str;

use super::rows::{self, Quotes, Row};
use super::sheet::NOT_UTF8;
use super::{DumpItem, Lines, Problem, Record, Total};
use crate::Attributes;
use crate::cli::Encoding;
use crate::cli::encode::decode_base64;

/// The header line. The column `t` distinguishes a dump from other CSV files.
pub(super) const HEADER: &str = "t,key,value,key_b64,value_b64,keyspace,expires_ms,tag";

/// The next item; the first line names the columns.
pub(super) fn next(
    lines: &mut Lines,
    columns: &mut Option<Vec<&'static str>>,
) -> Option<Result<DumpItem, Problem>> {
    loop {
        let cells = match rows::next(lines, b',', Quotes::Strict).transpose()? {
            Ok(cells) => cells,
            Err(problem) => return Some(Err(problem)),
        };
        if let Some(columns) = columns {
            // Spreadsheets leave rows of separators under the data.
            if !columns.contains(&"t") && cells.iter().all(Vec::is_empty) {
                continue;
            }
            return Some(read_item(columns, cells).map_err(|why| lines.problem(why)));
        }
        let named = match name_columns(&cells) {
            Ok(named) => columns.insert(named),
            Err(why) => return Some(Err(lines.problem(why))),
        };
        if named.contains(&"t") {
            return Some(Ok(DumpItem::Header));
        }
    }
}

fn name_columns(cells: &[Vec<u8>]) -> Result<Vec<&'static str>, String> {
    let mut columns = Vec::new();
    for cell in cells {
        let shown = cell.escape_ascii();
        match HEADER.split(',').find(|name| name.as_bytes() == cell) {
            None => return Err(format!("unknown column \"{shown}\"; {WANTED}")),
            Some(name) if columns.contains(&name) => {
                return Err(format!("the column \"{shown}\" occurs twice"));
            }
            Some(name) => columns.push(name),
        }
    }
    let one_of = |names: [&str; 2]| names.iter().any(|name| columns.contains(name));
    if one_of(["key", "key_b64"]) && one_of(["value", "value_b64"]) {
        Ok(columns)
    } else {
        Err(WANTED.to_owned())
    }
}

const WANTED: &str = "a dump has the columns key and value, or key_b64, value_b64; of any other file, name the column with the keys: --key COLUMN";

pub(super) fn is_header(line: &[u8]) -> bool {
    let mut row = Row::new(b',', Quotes::Strict);
    row.add(line).is_ok() && !row.is_open() && name_columns(&row.cells).is_ok()
}

fn read_item(columns: &[&str], mut cells: Vec<Vec<u8>>) -> Result<DumpItem, String> {
    if cells.len() != columns.len() {
        return Err(format!("{} cells, but {} columns", cells.len(), columns.len()));
    }
    if !columns.contains(&"t") && cells.iter().any(|cell| str::from_utf8(cell).is_err()) {
        return Err(NOT_UTF8.to_owned());
    }
    let mut cell = |name: &str| {
        let index = columns.iter().position(|column| *column == name)?;
        Some(std::mem::take(&mut cells[index]))
    };
    match cell("t").as_deref() {
        None | Some(b"entry") => {
            let mut text = |name: &str| match cell(name).filter(|cell| !cell.is_empty()) {
                None => Ok(None),
                Some(cell) => String::from_utf8(cell).map(Some).map_err(|_| wrong(name)),
            };
            let keyspace = text("keyspace")?;
            let expires_ms =
                text("expires_ms")?.map(|it| it.parse().map_err(|_| wrong("expires_ms")));
            let tag = text("tag")?.map_or(Ok(0), |it| it.parse().map_err(|_| wrong("tag")))?;
            let key = either("key", cell("key"), cell("key_b64"))?;
            if key.is_empty() && !columns.contains(&"t") {
                return Err("the key is empty".to_owned());
            }
            Ok(DumpItem::Record(Record {
                keyspace,
                key,
                value: either("value", cell("value"), cell("value_b64"))?,
                attributes: Attributes { expires_ms: expires_ms.transpose()?, tag },
            }))
        }
        Some(b"summary") => {
            let mut text = |name| String::from_utf8(cell(name).unwrap_or_default()).ok();
            let total = text("key").zip(text("value")).and_then(|(a, b)| Total::parse(&a, &b));
            Ok(DumpItem::End(total.ok_or("the end line is not readable")?))
        }
        Some(other) => Err(format!("unknown kind \"{}\" in column t", other.escape_ascii())),
    }
}

fn wrong(name: &str) -> String {
    format!("{name} is not readable")
}

/// The bytes of the plain or the base64 cell, whichever is filled.
fn either(name: &str, plain: Option<Vec<u8>>, base64: Option<Vec<u8>>) -> Result<Vec<u8>, String> {
    let base64 = base64.unwrap_or_default();
    match plain.filter(|text| !text.is_empty()) {
        Some(_) if !base64.is_empty() => Err(format!("{name} and {name}_b64 are both filled")),
        Some(text) => Ok(text),
        None => decode_base64(&base64).map_err(|why| format!("{name}_b64: {why}")),
    }
}

pub(super) fn write_record(out: &mut dyn Write, record: &Record) -> io::Result<()> {
    let (key, key_b64) = cells(&record.key);
    let (value, value_b64) = cells(&record.value);
    let Attributes { expires_ms, tag } = record.attributes;
    let keyspace = record.keyspace.as_deref().map(quote).unwrap_or_default();
    let expires_ms = expires_ms.map_or(String::new(), |at| at.to_string());
    let tag = if tag == 0 { String::new() } else { tag.to_string() };
    writeln!(out, "entry,{key},{value},{key_b64},{value_b64},{keyspace},{expires_ms},{tag}")
}

/// The plain and the base64 cell for these bytes; one of them is empty.
fn cells(bytes: &[u8]) -> (String, String) {
    match str::from_utf8(bytes) {
        Ok(text) => (quote(text), String::new()),
        Err(_) => (String::new(), Encoding::Base64.encode(bytes)),
    }
}

/// Quotes a cell if RFC 4180 requires it, or if a spreadsheet might trim spaces at its ends.
fn quote(text: &str) -> String {
    let special = |c| matches!(c, ',' | '"' | '\n' | '\r');
    let trims = text.starts_with(char::is_whitespace) || text.ends_with(char::is_whitespace);
    if text.contains(special) || trims {
        format!("\"{}\"", text.replace('"', "\"\""))
    } else {
        text.to_owned()
    }
}
