//! Tab-separated dumps: key and value in the `escape` encoding, so that the output of `scan` can be loaded too.

use std::io::{self, Write};
use std::str;

use super::sheet::{EITHER_BACKSLASH, NOT_UTF8};
use super::{DUMP_VERSION, DumpItem, DumpStyle, Record, Total, formulas, rows};
use crate::Attributes;
use crate::cli::Encoding;
use crate::text::encode::printable;
use crate::text::excerpt;

/// Parses a line. A record contains a tab, but the header and the end line do not, so a key cannot
/// be mistaken for either. Unless `has_escapes` is set, key and value are taken literally.
pub(super) fn parse(line: &[u8], has_escapes: bool) -> Result<DumpItem, String> {
    if !has_escapes && let Some(tab) = line.iter().position(|byte| *byte == b'\t') {
        let key = line[..tab].to_vec();
        let value = line[tab + 1..].to_vec();
        return Ok(Record { key, value, ..Record::default() }.into());
    }

    let mut cells = line.split(|byte| *byte == b'\t');
    match (cells.next(), cells.next(), cells.next(), cells.next()) {
        (Some(key), Some(value), more, None) => {
            let mut record = Record {
                key: Encoding::Escape.decode(key).map_err(|why| format!("key: {why}"))?,
                value: Encoding::Escape.decode(value).map_err(|why| format!("value: {why}"))?,
                ..Record::default()
            };
            if let Some(more) = more {
                parse_extra_cell(&mut record, more).ok_or(TOO_MANY_TABS)?;
            }
            Ok(record.into())
        }
        (Some(line), None, ..) => parse_header_or_end_line(line),
        _ => Err(TOO_MANY_TABS.to_owned()),
    }
}

/// Rejects a line of a file without a dump's header, if its bytes show that the file is no plain text.
pub(super) fn check_text(line: &[u8]) -> Result<(), String> {
    // `scan` escapes these bytes, so its output never contains them.
    if str::from_utf8(line).is_err() {
        return Err(format!("{NOT_UTF8}; --format tsv stores the bytes as they are"));
    }
    if memchr::memchr2(0, b'\r', line).is_none() {
        return Ok(());
    }
    rows::check_not_utf16(line.split(|byte| *byte == b'\t'))?;
    if line.contains(&b'\r') {
        return Err(rows::BARE_RETURN.to_owned());
    }
    Ok(())
}

/// Rejects a line of a file without a dump's header, if it means one thing in the output of `scan`, and
/// another in a spreadsheet's file.
pub(super) fn check_unambiguous(line: &[u8]) -> Result<(), String> {
    const DECIDE: &str = "for a spreadsheet's file with a header, give --key COLUMN and --value COLUMN; to store the line as it is, give --escapes=yes or --escapes=no";

    if line.eq_ignore_ascii_case(b"key\tvalue") {
        return Err(format!("the line looks like a header; {DECIDE}"));
    }
    if memchr::memchr2(b'\\', b'"', line).is_none() {
        return Ok(());
    }
    if line.contains(&b'\\') {
        return Err(EITHER_BACKSLASH.to_owned());
    }
    if line.split(|byte| *byte == b'\t').any(|cell| matches!(cell, [b'"', .., b'"'])) {
        return Err(format!("a cell is in quotes, which a spreadsheet may have added; {DECIDE}"));
    }
    Ok(())
}

const TOO_MANY_TABS: &str = "more than one tab (write a tab within a value as \\t; for a file with a header, name the key column with --key COLUMN)";

/// Parses `expires_ms=0 tag=7 keyspace=users`; each part is optional. A name with a formula is in
/// `escaped_keyspace` instead.
fn parse_extra_cell(record: &mut Record, cell: &[u8]) -> Option<()> {
    let mut rest = str::from_utf8(cell).ok().filter(|cell| !cell.is_empty())?;
    while !rest.is_empty() {
        if let Some(name) = rest.strip_prefix("keyspace=") {
            record.keyspace = Some(name.to_owned());
            break;
        }
        if let Some(name) = rest.strip_prefix("escaped_keyspace=") {
            let name = Encoding::Escape.decode(name.as_bytes()).ok()?;
            record.keyspace = Some(String::from_utf8(name).ok()?);
            break;
        }
        let (word, more) = rest.split_once(' ').unwrap_or((rest, ""));
        match word.split_once('=')? {
            ("expires_ms", number) => record.attributes.expires_ms = Some(number.parse().ok()?),
            ("tag", number) => record.attributes.tag = number.parse().ok()?,
            _ => return None,
        }
        rest = more;
    }
    Some(())
}

pub(super) fn write_record(
    out: &mut dyn Write,
    line: &mut Vec<u8>,
    record: &Record,
    style: DumpStyle,
) -> io::Result<()> {
    line.clear();
    append_cell(line, &record.key, style);
    line.push(b'\t');
    if formulas::is_signed_number(&record.value) {
        line.extend_from_slice(&record.value);
    } else {
        append_cell(line, &record.value, style);
    }

    let Attributes { expires_ms, tag } = record.attributes;
    let more = [
        expires_ms.map(|at| format!("expires_ms={at}")),
        (tag > 0).then(|| format!("tag={tag}")),
        // A keyspace name cannot contain a tab, so it is not escaped in a file. On a terminal it is
        // escaped, because it may contain characters that reverse the writing direction.
        record.keyspace.as_ref().map(|name| {
            if style.escapes_formulas && formulas::parts(name).skip(1).any(formulas::is_formula) {
                return format!("escaped_keyspace={}", with_escaped_formulas(name.as_bytes()));
            }
            let name = if style.is_for_terminal { printable(name) } else { name.into() };
            format!("keyspace={name}")
        }),
    ];
    for (index, field) in more.iter().flatten().enumerate() {
        line.push(if index == 0 { b'\t' } else { b' ' });
        line.extend_from_slice(field.as_bytes());
    }

    line.push(b'\n');
    out.write_all(line)
}

fn append_cell(line: &mut Vec<u8>, bytes: &[u8], style: DumpStyle) {
    if !style.escapes_formulas || formulas::is_plain(bytes) {
        return Encoding::Escape.encode_into(line, bytes);
    }
    line.extend_from_slice(with_escaped_formulas(bytes).as_bytes());
}

/// Encodes bytes, and also escapes the first character of each formula. A quote that starts the cell
/// is escaped too, because a spreadsheet would join cells up to the next quote.
fn with_escaped_formulas(bytes: &[u8]) -> String {
    let text = Encoding::Escape.encode(bytes);
    let mut escaped = String::with_capacity(text.len());
    for part in formulas::parts(&text) {
        let is_dangerous =
            formulas::is_formula(part) || (escaped.is_empty() && part.starts_with('"'));
        let (first, rest) =
            part.split_at(if is_dangerous { part.ceil_char_boundary(1) } else { 0 });
        escaped.extend(first.bytes().map(|byte| format!("\\x{byte:02x}")));
        escaped.push_str(rest);
    }
    escaped
}

fn parse_header_or_end_line(line: &[u8]) -> Result<DumpItem, String> {
    let words: Vec<&str> = str::from_utf8(line).unwrap_or_default().splitn(4, ' ').collect();
    match words[..] {
        ["#beach-dump", version] => match version.strip_prefix("version=") {
            Some(number) if number == DUMP_VERSION.to_string() => Ok(DumpItem::Header),
            _ => Err(format!(
                "unsupported dump with {}; this program reads version {DUMP_VERSION}",
                excerpt(version)
            )),
        },
        ["#end", records, crc32] | ["#end", records, crc32, super::INCOMPLETE] => {
            let records = records.strip_prefix("records=").unwrap_or_default();
            let crc32 = crc32.strip_prefix("crc32=").unwrap_or_default();
            let total = Total::parse(records, crc32)?;
            Ok(DumpItem::End { total, is_complete: !words.contains(&super::INCOMPLETE) })
        }
        _ => Err("no tab between key and value".to_owned()),
    }
}

pub(super) fn is_header(line: &[u8]) -> bool {
    line.starts_with(b"#beach-dump ")
}
