//! Reads and writes dumps of a store as NDJSON, TSV or CSV. Also reads CSV, TSV and JSON from other
//! programs.
//!
//! Every format is lossless for every byte. An NDJSON or TSV dump starts with a header and finishes
//! with an end line, which holds the number of records and their checksum. A dump with a header
//! must have an end line, so truncated and modified dumps are detected. A CSV export is meant to be
//! edited, so it is read without these checks, as are the files of other programs.
//!
//! | format | begins with | a record | ends with |
//! |---|---|---|---|
//! | NDJSON | `{"t":"dump","version":1}` | `{"t":"entry","key":"a","value":"1"}`; bytes that are not UTF-8 as `key_b64`, `value_b64` | `{"t":"summary","records":1,"crc32":"a35ef63d","complete":true}` |
//! | TSV | `#beach-dump version=1` | `a<TAB>1`, both in `escape` | `#end records=1 crc32=a35ef63d` |
//! | CSV | `key,value,key_b64,value_b64,keyspace,expires_ms,tag`, and by default a column that declares the escape of formulas | `a,1,,,,,`; RFC 4180 quoting; bytes that are no text in the `_b64` columns | nothing |
//!
//! If the store could not be read in full, the last line says so: NDJSON has `"complete":false`, TSV
//! has the word `incomplete` after the checksum, and CSV has a row with that word and without a key.
//!
//! A record outside the default keyspace includes the keyspace's name, and a record with attributes
//! includes the attributes. NDJSON and CSV use the fields `keyspace`, `expires_ms` and `tag`. TSV
//! uses a third cell: `expires_ms=0 tag=7 keyspace=users`.
//!
//! The checksum is a CRC-32 over all records in order, and does not depend on the format. Each
//! record contributes its key, its value and, if present, its attributes as stored and its keyspace
//! name. Each of these parts is preceded by its length (4 bytes, little-endian).
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

pub(crate) mod args;
mod csv;
mod documents;
mod formulas;
mod header;
mod lines;
mod ndjson;
mod repeats;
mod rows;
mod sheet;
mod tsv;
mod writer;

use std::fmt;
use std::io;
use std::time::Duration;

use crate::bulk::args::{Format, SheetArgs};
use crate::cli::plural;
use crate::text::charset::Input;
use crate::text::excerpt;
use crate::text::json::RawFields;

pub(crate) use crate::operation::{Operation, Record, check_sizes, parse_operation};
pub(crate) use lines::Lines;
pub(crate) use repeats::{RepeatFinder, Repeats};
pub(crate) use writer::{DumpStyle, DumpWriter};

use csv::Columns;
use documents::Documents;
use header::Header;
use sheet::Sheet;

/// The version of the three dump formats, for reading and writing.
pub(crate) const DUMP_VERSION: u64 = 1;

/// The word with which the end line of a TSV or CSV dump says that the dump is incomplete.
const INCOMPLETE: &str = "incomplete";

/// The input that `load` expects, for error messages.
const DUMP: &str = "dump in NDJSON, TSV or CSV";

/// The count and checksum of a sequence of records.
#[derive(Clone, Debug, Default)]
pub(crate) struct RecordSum {
    records: u64,
    hasher: crc32fast::Hasher,
    /// The bytes that the hasher has not seen yet. It is several times as fast on long inputs.
    pending: Vec<u8>,
}

/// The number of pending bytes at which a [`RecordSum`] hashes them.
const PENDING_MAX: usize = 4096;

impl RecordSum {
    /// Adds a record to the count and the checksum.
    pub(crate) fn add(&mut self, record: &Record) {
        let Record { keyspace, key, value, attributes } = record;
        self.records += 1;

        let (_, attributes) = attributes.stored(&[]);
        let attributes = Some(&*attributes).filter(|stored| !stored.is_empty());
        let keyspace = keyspace.as_ref().map(String::as_bytes);
        for part in [Some(&key[..]), Some(value), attributes, keyspace].into_iter().flatten() {
            self.pending.extend_from_slice(&(part.len() as u32).to_le_bytes());
            if self.pending.len() + part.len() < PENDING_MAX {
                self.pending.extend_from_slice(part);
            } else {
                self.hasher.update(&self.pending);
                self.hasher.update(part);
                self.pending.clear();
            }
        }
    }

    /// The count and checksum so far.
    pub(crate) fn total(&self) -> Total {
        let mut hasher = self.hasher.clone();
        hasher.update(&self.pending);
        Total { records: self.records, crc32: hasher.finalize() }
    }
}

/// The content of a dump's end line.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Total {
    /// The number of records.
    pub records: u64,
    /// The checksum of the records.
    pub crc32: u32,
}

impl Total {
    /// Parses the two fields of an end line.
    fn parse(records: &str, crc32: &str) -> Result<Total, String> {
        match (records.parse(), u32::from_str_radix(crc32, 16)) {
            (Ok(records), Ok(sum)) if crc32.len() == 8 => Ok(Total { records, crc32: sum }),
            _ => Err("invalid end line: expected a record count and a CRC-32".to_owned()),
        }
    }
}

impl fmt::Display for Total {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} with CRC-32 {:08x}", plural(self.records, "record"), self.crc32)
    }
}

/// An error in reading or parsing an input.
#[derive(Debug, thiserror::Error)]
pub(crate) enum InputError {
    /// An I/O error.
    #[error("could not read the input: {0}")]
    Io(io::Error),
    /// A line that does not follow the format; reading can continue after it.
    #[error("{}: {why}", line_range_text(*number, *lines))]
    Line {
        /// The line number, starting at 1.
        number: u64,
        /// The number of affected lines, starting at `number`. `None` for a JSON object that may
        /// share its lines with other objects.
        lines: Option<u64>,
        /// The description of the error.
        why: String,
    },
    /// The input is truncated or incomplete, or its records do not match its end line.
    #[error("{0}")]
    Corrupt(String),
    /// The input is an entirely different kind of file.
    #[error("not a {expected}: {detail}")]
    WrongFileType {
        /// The expected kind of file.
        expected: &'static str,
        /// A description of the input that was found instead.
        detail: String,
    },
}

impl InputError {
    /// Returns an error located at a single line.
    pub(crate) fn in_line(number: u64, why: impl Into<String>) -> InputError {
        InputError::Line { number, lines: Some(1), why: why.into() }
    }
}

fn line_range_text(number: u64, lines: Option<u64>) -> String {
    match lines {
        Some(count @ 2..) => format!("lines {number} to {}", number + count - 1),
        _ => format!("line {number}"),
    }
}

/// Lists the first few of these names for a message.
fn list_first_names(names: &[impl AsRef<str>]) -> String {
    const SHOWN_MAX: usize = 20;
    let mut shown: Vec<_> =
        names.iter().take(SHOWN_MAX).map(|name| excerpt(name.as_ref())).collect();
    if names.len() > SHOWN_MAX {
        shown.push(format!("and {} more", names.len() - SHOWN_MAX));
    }
    shown.join(", ")
}

/// A record of the input.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct InputRecord {
    pub record: Record,
    pub ttl: Option<Duration>,
    /// The places in the key at which several cells were joined. They distinguish
    /// the row `a:b`, `c` from the row `a`, `b:c`.
    pub key_breaks: Vec<usize>,
}

impl InputRecord {
    /// Returns a record whose key consists of these cells.
    fn joined(
        mut key_cells: impl Iterator<Item = Vec<u8>>,
        value: Vec<u8>,
        options: &SheetArgs,
    ) -> InputRecord {
        let mut key = key_cells.next().unwrap_or_default();
        let mut key_breaks = Vec::new();
        for cell in key_cells {
            key_breaks.push(key.len());
            key.extend_from_slice(options.key_separator.as_deref().unwrap_or(":").as_bytes());
            key.extend(cell);
        }
        InputRecord { record: Record { key, value, ..Record::default() }, ttl: None, key_breaks }
    }
}

/// An item of a dump, in any format.
#[derive(Debug, PartialEq, Eq)]
enum DumpItem {
    /// The header of a BeachDB dump. A dump that has a header must also have an end line.
    Header,
    /// A record.
    Record(InputRecord),
    /// The end line. A dump is incomplete if its store could not be read in full.
    End { total: Total, is_complete: bool },
    /// The summary of `scan --json`, which has no checksum.
    EndOfScan { records: u64 },
    /// The row that marks a CSV export as incomplete, or the summary of a scan that has failed.
    Incomplete,
}

impl From<Record> for DumpItem {
    fn from(record: Record) -> DumpItem {
        DumpItem::Record(InputRecord { record, ..InputRecord::default() })
    }
}

/// Reads a dump of any format, or another program's file, record by record.
pub(crate) struct DumpReader<'i> {
    pub(crate) lines: Lines<'i>,
    form: InputForm,
    options: SheetArgs,
    checksum: RecordSum,
    has_header: bool,
    /// The number of lines before the first row of a table.
    header_lines: u64,
    ended: bool,
    skipped: u64,
    /// Whether a record of a TSV file without a header had the empty key.
    has_empty_key: bool,
    /// Whether the format was given explicitly rather than detected.
    is_format_explicit: bool,
}

/// The layout of the records in the input.
enum InputForm {
    /// A JSON object on each line.
    Ndjson,
    /// JSON that does not have one object per line.
    Json(Documents),
    /// Key, tab and value on each line.
    Tsv,
    /// A CSV export.
    Csv(Columns),
    Sheet(Sheet),
}

impl<'i> DumpReader<'i> {
    /// Starts reading. If no format is given, it is detected from the first line. An empty input is
    /// accepted only with an explicit format, because it may be the output of a failed command.
    pub(crate) fn open(
        input: Input<'i>,
        format: Option<Format>,
        options: SheetArgs,
    ) -> Result<DumpReader<'i>, InputError> {
        let mut lines = Lines::open(input, options.charset)?;
        lines.expect_text(DUMP)?;

        let wrapped = line_of_wrapped_json(lines.buffered()?);
        let form = InputForm::of(&mut lines, format, &options).map_err(|problem| match wrapped {
            Some(line) => {
                let why = format!(
                    "JSON starts in line {line}; remove the comments or Markdown fences around it"
                );
                InputError::in_line(1, why)
            }
            None => problem,
        })?;

        let header_lines = match form {
            InputForm::Csv(_) | InputForm::Sheet(_) => lines.passed_count(),
            _ => 0,
        };
        Ok(DumpReader {
            has_header: matches!(&form, InputForm::Csv(columns) if columns.is_verified()),
            header_lines,
            lines,
            form,
            options,
            checksum: RecordSum::default(),
            ended: false,
            skipped: 0,
            has_empty_key: false,
            is_format_explicit: format.is_some(),
        })
    }

    /// Whether the input is a dump with a header, whose keys are all different.
    pub(crate) fn is_dump(&self) -> bool {
        self.has_header
    }

    /// The line in which the last record starts.
    pub(crate) fn record_line(&self) -> u64 {
        match &self.form {
            InputForm::Json(documents) => documents.first_line,
            _ => self.lines.row_first_line,
        }
    }

    /// The line at which the input can be resumed after this error. A verified dump cannot be resumed.
    pub(crate) fn resume_line(&self, problem: &InputError) -> Option<u64> {
        let is_in_a_record =
            matches!(problem, InputError::Line { .. }) || self.lines.is_unterminated();
        (is_in_a_record && !self.has_header).then(|| self.record_line())
    }

    /// Says how to load the input again, from this line on.
    pub(crate) fn resume_advice(&self, line: u64) -> String {
        let first = self.header_lines + 1;
        match self.form {
            _ if self.has_header => String::new(),
            InputForm::Json(_) => format!(", so resume at line {line}"),
            _ => format!(
                ", so resume at line {line}, by piping the input through: sed {first},{}d",
                line - 1
            ),
        }
    }

    /// Returns an error located at the last record read.
    pub(crate) fn error(&self, why: String) -> InputError {
        match &self.form {
            InputForm::Json(documents) => documents.error(why),
            _ => self.lines.error(why),
        }
    }

    fn accept(&mut self, item: DumpItem) -> Result<Option<InputRecord>, InputError> {
        match item {
            DumpItem::Record(input) => {
                let record = &input.record;
                check_sizes(&record.key, &record.value).map_err(|why| self.error(why))?;
                if matches!(self.form, InputForm::Tsv) && !self.has_header {
                    self.check_empty_key(record)?;
                }
                // Another program's file has no end line to verify.
                if self.has_header || self.options.key.is_empty() {
                    self.checksum.add(record);
                }
                Ok(Some(input))
            }
            DumpItem::Header if self.has_header || self.checksum.total().records > 0 => {
                Err(self.error("a second dump starts here".to_owned()))
            }
            DumpItem::Header => {
                self.has_header = true;
                Ok(None)
            }
            DumpItem::End { total, is_complete } => {
                self.ended = true;
                self.verify(total)?;
                if is_complete { Ok(None) } else { self.accept(DumpItem::Incomplete) }
            }
            DumpItem::EndOfScan { .. } if self.has_header => {
                Err(self.error("the end line of a dump needs a CRC-32".to_owned()))
            }
            DumpItem::EndOfScan { records } => {
                // The output of another scan may follow.
                let found = std::mem::take(&mut self.checksum).records;
                if self.skipped == 0 && found != records {
                    let records = plural(records, "record");
                    let text = format!("the summary counts {records}, but the input has {found}");
                    return Err(InputError::Corrupt(text));
                }
                Ok(None)
            }
            DumpItem::Incomplete => {
                let text = "the dump is incomplete, because its command has failed or left data out; --lenient accepts that";
                Err(InputError::Corrupt(text.to_owned()))
            }
        }
    }

    /// Rejects a misplaced empty key of a TSV file, unless the format is explicit. The output of `scan` is
    /// sorted, so an empty key can only come first. Anywhere else, it is a blank row that a spreadsheet
    /// left below the data.
    fn check_empty_key(&mut self, Record { key, value, .. }: &Record) -> Result<(), InputError> {
        if key.is_empty()
            && value.is_empty()
            && self.checksum.records > 0
            && !self.is_format_explicit
        {
            let what = "the line has neither key nor value; --lenient skips such a line, --format tsv stores it";
            return Err(self.lines.error(what));
        }
        if key.is_empty() {
            if self.has_empty_key && !self.is_format_explicit {
                let what = "a second line has an empty key; --lenient skips it, --format tsv lets it overwrite the first";
                return Err(self.lines.error(what));
            }
            self.has_empty_key = true;
        }
        Ok(())
    }

    /// Checks the count and checksum against the end line. Does nothing if lines were skipped,
    /// because a mismatch is then expected.
    fn verify(&self, expected: Total) -> Result<(), InputError> {
        let found = self.checksum.total();
        if self.skipped == 0 && found != expected {
            let text = format!("the dump should have {expected}, but has {found}");
            return Err(InputError::Corrupt(text));
        }
        Ok(())
    }

    fn end(&mut self) -> Option<Result<InputRecord, InputError>> {
        if self.has_header && !self.ended {
            self.ended = true;
            let text =
                format!("the dump is truncated: no end line after {}", self.checksum.total());
            return Some(Err(InputError::Corrupt(text)));
        }
        None
    }
}

/// After an [`InputError::Line`], iteration continues with the next line.
impl Iterator for DumpReader<'_> {
    type Item = Result<InputRecord, InputError>;

    fn next(&mut self) -> Option<Result<InputRecord, InputError>> {
        loop {
            let lines = &mut self.lines;
            let options = &self.options;
            let json = |text: &[u8]| {
                if options.key.is_empty() {
                    return ndjson::parse(text);
                }
                ndjson::parse_keyed(text, options).map(DumpItem::Record)
            };
            let item = match &mut self.form {
                InputForm::Ndjson => lines.next_parsed(json),
                InputForm::Json(documents) => documents.next(lines).map(|text| {
                    text.and_then(|text| {
                        json(&text).map_err(|why| documents.parse_error(&text, why))
                    })
                }),
                InputForm::Tsv => lines.next_parsed(|line| {
                    if !self.has_header && !self.is_format_explicit {
                        tsv::check_text(line)?;
                    }
                    if !self.has_header && options.escapes.is_none() {
                        tsv::check_unambiguous(line)?;
                    }
                    tsv::parse(line, self.has_header || options.escapes != Some(false))
                }),
                InputForm::Csv(columns) => columns.next(lines),
                InputForm::Sheet(table) => {
                    table.next(lines, options).map(|row| row.map(DumpItem::Record))
                }
            };
            let Some(item) = item else { return self.end() };

            // Every line of a dump has a line ending. A line without one is truncated, even if it
            // parses.
            let may_be_truncated =
                matches!(item, Ok(DumpItem::Record(_)) | Err(InputError::Line { .. }));
            if may_be_truncated && self.has_header && !self.ended && self.lines.is_unterminated() {
                return self.end();
            }

            let accepted = if self.ended {
                Err(self.error("unexpected data after the dump's end line".to_owned()))
            } else {
                item.and_then(|item| self.accept(item))
            };
            match accepted {
                Ok(Some(record)) => return Some(Ok(record)),
                Ok(None) => {}
                Err(problem) => {
                    self.skipped += u64::from(matches!(problem, InputError::Line { .. }));
                    return Some(Err(problem));
                }
            }
        }
    }
}

impl InputForm {
    /// Determines the layout of the input from its first bytes or its first line, unless `format`
    /// is given.
    fn of(
        lines: &mut Lines<'_>,
        format: Option<Format>,
        options: &SheetArgs,
    ) -> Result<InputForm, InputError> {
        if !options.columns.is_empty() && format != Some(Format::Ndjson) {
            return InputForm::of_table(Header::read(lines, options, format)?, lines, options);
        }

        // A line that starts with `[` is a JSON array, unless it contains a tab: a TSV key may
        // start with `[` too.
        let head = lines.head()?;
        let is_array = head.trim_ascii_start().starts_with(b"[") && !head.contains(&b'\t');
        if is_array && matches!(format, None | Some(Format::Ndjson)) {
            return Ok(InputForm::Json(Documents::default()));
        }

        let first = lines.peek()?;
        let found = first.and_then(detect);
        let is_json = if options.key.is_empty() {
            found == Some(Format::Ndjson)
        } else {
            first.is_some_and(|first| first.trim_ascii_start().starts_with(b"{"))
        };
        if format.map_or(is_json, |format| format == Format::Ndjson) {
            let spans_lines = first.is_some_and(is_unfinished_object);
            if spans_lines {
                lines.unread_line();
                return Ok(InputForm::Json(Documents::default()));
            }
            return Ok(InputForm::Ndjson);
        }

        if !options.key.is_empty() {
            return InputForm::of_table(Header::read(lines, options, format)?, lines, options);
        }

        let no_dump = |why| {
            let detail = format!(
                "{why}; if it is a dump, give its --format; for a CSV or TSV file with a header, name the key column with --key COLUMN"
            );
            InputError::WrongFileType { expected: DUMP, detail }
        };
        match (format.or(found), first) {
            (None, None) => Err(no_dump("it is empty")),
            (Some(Format::Csv), Some(_)) => {
                InputForm::of_table(Header::read(lines, options, format)?, lines, options)
            }
            (Some(_), _) => Ok(InputForm::Tsv),
            // An export may follow a title.
            (None, Some(_)) => match Header::read(lines, options, format) {
                Ok(header) => InputForm::of_table(header, lines, options),
                Err(problem @ InputError::Io(_)) => Err(problem),
                Err(_) => Err(no_dump("its first line matches none of these formats")),
            },
        }
    }

    /// Chooses the reader for the rows after a header. Only that of exports knows their escapes and their
    /// further columns.
    fn of_table(
        header: Header,
        lines: &Lines<'_>,
        options: &SheetArgs,
    ) -> Result<InputForm, InputError> {
        match Columns::of(&header, options).map_err(|why| lines.error(why))? {
            Some(columns) => Ok(InputForm::Csv(columns)),
            None if options.key.is_empty() => {
                Err(lines.error("for a TSV file with a header, give --key key --value value"))
            }
            None => Ok(InputForm::Sheet(Sheet::new(header, lines, options)?)),
        }
    }
}

/// Detects the format from the first line.
fn detect(line: &[u8]) -> Option<Format> {
    let has_tab = line.contains(&b'\t') && !line.contains(&0);
    let is_json = RawFields::parse(line).is_ok();
    if is_json || (line.starts_with(b"{") && !has_tab) {
        Some(Format::Ndjson)
    } else if csv::is_header(line) {
        Some(Format::Csv)
    } else if has_tab || tsv::is_header(line) {
        Some(Format::Tsv)
    } else {
        None
    }
}

/// Whether the line starts a JSON object that continues on the next line.
fn is_unfinished_object(line: &[u8]) -> bool {
    // A JSON string cannot span lines, so the line feed makes an unfinished string a syntax error.
    let parsed = serde_json::from_slice::<serde::de::IgnoredAny>(&[line, b"\n"].concat());
    line.trim_ascii_start().starts_with(b"{") && parsed.is_err_and(|error| error.is_eof())
}

/// If the input starts with a comment or a Markdown fence that is followed by JSON, returns the
/// line number where the JSON starts.
fn line_of_wrapped_json(start: &[u8]) -> Option<u64> {
    let mut lines = (1..).zip(start.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii));
    let (_, first) = lines.find(|(_, line)| !line.is_empty())?;
    let is_wrapped = ["```", "//", "/*", "#"].iter().any(|it| first.starts_with(it.as_bytes()));
    if !is_wrapped {
        return None;
    }
    let (number, _) = lines.take(20).find(|(_, line)| matches!(line, [b'{' | b'[', ..]))?;
    Some(number)
}

#[cfg(test)]
mod tests;
