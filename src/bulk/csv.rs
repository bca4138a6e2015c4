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

use super::args::SheetArgs;
use super::header::{self, Header};
use super::rows::{self, Cells, Quotes, Row};
use super::sheet::{NOT_UTF8, REPEATED_HEADER, is_blank};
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

/// How to read an apostrophe before a formula.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Apostrophes {
    Escapes,
    Text,
    /// The file may be an export that has lost [`ESCAPE_COLUMN`], which looks empty.
    Refused,
}

impl Apostrophes {
    /// `escapes` is the option `--escapes`.
    pub(super) fn of(escapes: Option<bool>) -> Apostrophes {
        match escapes {
            Some(true) => Apostrophes::Escapes,
            Some(false) => Apostrophes::Text,
            None => Apostrophes::Refused,
        }
    }

    pub(super) fn resolve(self, cell: &mut Vec<u8>, separator: u8) -> Result<(), String> {
        if self == Apostrophes::Text || !formulas::has_apostrophes(cell) {
            return Ok(());
        }
        if self == Apostrophes::Escapes {
            *cell = formulas::without_apostrophes(std::mem::take(cell));
            return Ok(());
        }

        // In TSV, `--escapes=yes` concerns backslashes.
        let step = if separator == b'\t' { "save the file as CSV, and give" } else { "give" };
        Err(format!(
            "the apostrophe in \"{}\" may be the escape of a formula; for an edited export, {step} --escapes=yes; to keep the apostrophe, give --escapes=no",
            excerpt(cell)
        ))
    }
}

/// The columns of an export.
pub(super) struct Columns {
    /// The name of each column in an export, or the empty string for any other column.
    names: Vec<&'static str>,
    header: Header,
    apostrophes: Apostrophes,
    /// Whether `--key` and `--value` have declared that the other columns do not matter.
    ignores_others: bool,
}

/// Whether a line is the header of an export, or of a CSV file with the columns `key` and `value`.
pub(super) fn is_header(line: &[u8]) -> bool {
    let separators: &[u8] = if line.contains(&b'\t') { b"\t" } else { b",;" };
    separators.iter().any(|separator| {
        let mut row = Row::new(*separator, Quotes::Lenient);
        let is_valid = row.add(&line[..line.len().min(1000)]).is_ok();
        let names = header::names(&row);
        is_valid
            && header::missing_column(&names, &SheetArgs::default()).is_none()
            && (*separator != b'\t' || own_columns(&names).next().is_some())
    })
}

/// Returns those columns of an export, besides `key` and `value`, that are among these names.
fn own_columns(names: &[String]) -> impl Iterator<Item = &'static str> {
    let own = HEADER.split(',').skip(2).chain([ESCAPE_COLUMN, VERIFIED_ESCAPE_COLUMN]);
    own.filter(|own| names.iter().any(|name| name.eq_ignore_ascii_case(own)))
}

impl Columns {
    /// Returns `None` if the header is that of another program's file.
    pub(super) fn of(header: &Header, options: &SheetArgs) -> Result<Option<Columns>, String> {
        let own: Vec<&str> = own_columns(&header.names).collect();
        let ignores_others = !options.key.is_empty();
        if !options.selects_pairs() {
            if own.contains(&ESCAPE_COLUMN) || own.starts_with(&["key_b64", "value_b64"]) {
                let why = "this is an export of `beach dump`, whose cells are escaped; leave out --key, or give --key key --value value";
                return Err(why.to_owned());
            }
            return Ok(None);
        }
        if own.is_empty() && (ignores_others || header.separator == b'\t') {
            return Ok(None);
        }

        let mut known = [&["key", "value"], &own[..]].concat();
        if header.names[0] == "t" && (!ignores_others || own.contains(&"value_b64")) {
            known.push("t");
        }
        let mut names = Vec::new();
        for given in &header.names {
            let name = known.iter().copied().find(|name| name.eq_ignore_ascii_case(given));
            if name.is_none() && !given.is_empty() && !ignores_others {
                return Err(format!(
                    "unknown column \"{}\"; delete it, or ignore it with --key key --value value",
                    excerpt(given)
                ));
            }
            if let Some(name) = name
                && names.contains(&name)
            {
                return Err(format!("the column \"{name}\" occurs twice"));
            }
            names.push(name.unwrap_or_default());
        }

        let mut apostrophes = Apostrophes::of(options.escapes);
        if names.contains(&ESCAPE_COLUMN) {
            apostrophes = Apostrophes::Escapes;
        } else if names.contains(&"t") {
            apostrophes = Apostrophes::Text;
        }
        Ok(Some(Columns { names, header: header.clone(), apostrophes, ignores_others }))
    }

    pub(super) fn is_verified(&self) -> bool {
        self.has("t")
    }

    /// Reads the next item.
    pub(super) fn next(&self, lines: &mut Lines<'_>) -> Option<Result<DumpItem, InputError>> {
        // In a verified dump an opening quote is always intended, so the lines after it are never rows.
        let cells = if self.is_verified() {
            rows::next(lines, self.header.separator, Quotes::Strict, /* may_reread */ false)
        } else {
            self.next_edited(lines)
        };
        Some(cells.transpose()?.and_then(|cells| self.item(cells).map_err(|why| lines.error(why))))
    }

    fn has(&self, name: &str) -> bool {
        self.names.contains(&name)
    }

    /// Reads the next row of a plain table.
    fn next_edited(&self, lines: &mut Lines<'_>) -> Result<Option<Cells>, InputError> {
        let Header { separator, names, is_padded } = &self.header;
        let quotes = if *is_padded { Quotes::Padded } else { Quotes::Strict };
        let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
        while let Some(mut cells) =
            rows::next(lines, *separator, quotes, /* may_reread */ true)?
        {
            // Spreadsheets leave rows of separators under the data.
            if cells.iter().all(Vec::is_empty) {
                continue;
            }
            if names.iter().map(String::as_bytes).eq(cells.iter().map(|it| it.trim_ascii())) {
                return Err(lines.error(REPEATED_HEADER));
            }
            rows::check_not_utf16(cells.iter().map(Vec::as_slice)).map_err(|it| lines.error(it))?;
            rows::check_short_row(lines, cells.len(), width)?;
            if cells.iter().any(|cell| str::from_utf8(cell).is_err()) {
                return Err(lines.error(NOT_UTF8));
            }
            cells.resize(cells.len().max(names.len()), Vec::new());
            return Ok(Some(cells));
        }
        Ok(None)
    }

    fn item(&self, mut cells: Cells) -> Result<DumpItem, String> {
        if cells.len() != self.names.len() {
            return Err(rows::cell_count_error(cells.len(), self.names.len()));
        }
        let is_verified = self.is_verified();
        let has_verified_escapes = self.has(VERIFIED_ESCAPE_COLUMN);
        for (cell, name) in cells.iter_mut().zip(&self.names).filter(|(cell, _)| !cell.is_empty()) {
            if name.is_empty() {
                if !self.ignores_others && !is_blank(cell) {
                    let why = "a column without a name has text; delete it, or ignore it with --key key --value value";
                    return Err(why.to_owned());
                }
            } else if !has_verified_escapes {
                self.apostrophes.resolve(cell, b',')?;
            } else if cell.starts_with(b"'") {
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
            other if is_verified && other != b"entry" => {
                return Err(format!("unknown kind \"{}\" in column t", excerpt(other)));
            }
            _ => {}
        }

        let expires_ms = cell("expires_ms");
        if expires_ms == INCOMPLETE.as_bytes() {
            return Ok(DumpItem::Incomplete);
        }
        let tag = self.parse_tag(cell("tag"))?;
        let attributes = Attributes { expires_ms: parse_cell("expires_ms", expires_ms)?, tag };
        let key = match (cell("key"), cell("key_b64")) {
            (plain, base64) if plain.is_empty() && base64 == EMPTY_KEY.as_bytes() => plain,
            (plain, base64) if plain.is_empty() && base64.is_empty() && !is_verified => {
                return Err("the key is empty".to_owned());
            }
            (plain, base64) => decode_cell_pair("key", plain, &base64)?,
        };
        let value = decode_cell_pair("value", cell("value"), &cell("value_b64"))?;
        let keyspace = parse_cell("keyspace", cell("keyspace"))?;
        Ok(Record { keyspace, key, value, attributes }.into())
    }

    /// Other programs have a column `tag` too. If no further column proves that the file is an export, a cell
    /// that could be a record's tag is refused, and any other cell is ignored.
    fn parse_tag(&self, cell: Vec<u8>) -> Result<u8, String> {
        let tag = parse_cell("tag", cell).map(Option::unwrap_or_default);
        if !self.ignores_others || own_columns(&self.header.names).count() > 1 {
            return tag;
        }
        match tag {
            Ok(0) | Err(_) => Ok(0),
            Ok(tag) => Err(format!(
                "{tag} in the column \"tag\" may be the tag of an exported record; to store it, delete the added columns and leave out --key and --value; to ignore it, rename the column"
            )),
        }
    }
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
