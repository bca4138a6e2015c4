//! NDJSON dumps (one object per line), and JSON objects from other programs.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::value::RawValue;

use super::{DUMP_VERSION, DumpItem, InputRecord, Record, Total, list_first_names};
use crate::Attributes;
use crate::bulk::args::SheetArgs;
use crate::operation::{parse_record, whole_number};
use crate::text::excerpt;
use crate::text::json::{self, ByteString, RawFields, fields};

pub(super) fn parse(line: &[u8]) -> Result<DumpItem, String> {
    let fields = RawFields::parse(line)?;
    let number = |name| whole_number(&fields, name).ok().flatten();
    match fields.text("t")?.as_deref().unwrap_or("entry") {
        "entry" if fields.get("op").is_some() => {
            Err("this is an operation, not an entry; run: beach apply FILE".to_owned())
        }
        "entry" => {
            let (record, ttl) = parse_record(&fields)?;
            Ok(DumpItem::Record(InputRecord { record, ttl, key_breaks: Vec::new() }))
        }
        "dump" if number("version") == Some(DUMP_VERSION) => Ok(DumpItem::Header),
        "dump" => {
            Err(format!("unsupported dump version; this program reads version {DUMP_VERSION}"))
        }
        "summary" => {
            if let (Some(records), None) = (number("records"), fields.get("crc32")) {
                let has_failed = fields.get("complete").is_some() && !fields.is_true("complete");
                if has_failed || number("unmerged").is_some() || number("wide").is_some() {
                    return Ok(DumpItem::Incomplete);
                }
                return Ok(DumpItem::EndOfScan { records });
            }
            let records = number("records").map(|count| count.to_string()).unwrap_or_default();
            let crc32 = fields.text("crc32")?.unwrap_or_default();
            let total = Total::parse(&records, &crc32)?;
            let is_complete = fields.get("complete").is_none() || fields.is_true("complete");
            Ok(DumpItem::End { total, is_complete })
        }
        other => Err(format!("unknown kind of object \"{}\"", excerpt(other))),
    }
}

/// Parses another program's JSON object into a record. Numbers keep their original spelling.
pub(super) fn parse_keyed(text: &[u8], options: &SheetArgs) -> Result<InputRecord, String> {
    let RawFields(mut fields) = RawFields::parse(text)?;
    let mut key_cells = Vec::new();
    for name in options.key_names(|name| fields.iter().any(|(other, _)| other == name)) {
        let cell = take_field(&mut fields, name)?;
        if is_nested(cell) || cell.get() == "null" {
            let advice = if is_nested(cell) { NESTED } else { "" };
            return Err(format!("no key: the field {name:?} is neither text nor a number{advice}"));
        }
        key_cells.push(plain(cell));
    }
    if key_cells.iter().all(Vec::is_empty) {
        return Err(format!("no key: the field {:?} is empty", options.key[0]));
    }

    let value = options.value.as_ref().map(|name| take_field(&mut fields, name)).transpose()?;
    let value = value.map_or_else(|| compact_object(&fields, text.len()), plain);
    Ok(InputRecord::joined(key_cells.into_iter(), value, options))
}

/// Removes a field and returns its value. If the field is missing, the error lists the others.
fn take_field<'a>(
    fields: &mut Vec<(String, &'a RawValue)>,
    field_name: &str,
) -> Result<&'a RawValue, String> {
    if let Some(index) = fields.iter().position(|(name, _)| name == field_name) {
        let (_, value) = fields.remove(index);
        return Ok(value);
    }
    let names: Vec<&str> = fields.iter().map(|(name, _)| &**name).collect();
    let advice = if fields.iter().any(|(_, value)| is_nested(value)) { NESTED } else { "" };
    Err(format!("no field {field_name:?}; the fields are: {}{advice}", list_first_names(&names)))
}

const NESTED: &str = "; each record must be a top-level object, so extract nested records with jq, or use orient=\"records\" in pandas";

fn is_nested(value: &RawValue) -> bool {
    value.get().starts_with(['{', '['])
}

/// Serializes the fields as a JSON object without whitespace. `size` is a capacity hint.
fn compact_object(fields: &[(String, &RawValue)], size: usize) -> Vec<u8> {
    let mut object = Vec::with_capacity(size);
    object.push(b'{');
    for (index, (name, value)) in fields.iter().enumerate() {
        if index > 0 {
            object.push(b',');
        }
        // Writing to memory does not fail.
        let _ = serde_json::to_writer(&mut object, name);
        object.push(b':');
        json::compact_into(&mut object, value.get().as_bytes());
    }
    object.push(b'}');
    object
}

/// Returns the unquoted text of a string, or the compact JSON of any other value.
fn plain(value: &RawValue) -> Vec<u8> {
    if value.get().starts_with('"')
        && let Ok(text) = serde_json::from_str::<String>(value.get())
    {
        return text.into_bytes();
    }
    json::compact(value.get().as_bytes())
}

/// Writes an object and a newline. `line` is a buffer that the caller reuses.
pub(super) fn write(
    out: &mut dyn Write,
    line: &mut Vec<u8>,
    fields: impl Serialize,
) -> io::Result<()> {
    json::write(line, &fields)?;
    line.push(b'\n');
    out.write_all(line)
}

/// Writes one record.
pub(super) fn write_record(
    out: &mut dyn Write,
    line: &mut Vec<u8>,
    record: &Record,
) -> io::Result<()> {
    let Record { keyspace, key, value, attributes } = record;
    let key = ByteString(key);
    let value = ByteString(value);
    // Removing the fields that have no value takes longer than writing the others.
    if keyspace.is_none() && *attributes == Attributes::default() {
        return write(out, line, fields!("entry", key, value));
    }
    write(out, line, fields!("entry", keyspace, key, value, ..attributes))
}
