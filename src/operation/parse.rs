//! Parses records and operations from JSON, one object per line.
//!
//! A byte string is `"key":"..."` when it is UTF-8, and `"key_b64":"..."` otherwise.

use std::time::Duration;

use serde_json::value::RawValue;

use super::{AppendCounter, Commit, Operation, Record, check_sizes, field_names};
use crate::Attributes;
use crate::KeyInterval;
use crate::text::encode::decode_base64;
use crate::text::json::{self, RawFields};
use crate::text::parse_duration;

/// Parses a line of `apply`'s input, or returns what is wrong with it; the caller adds the line number.
pub(crate) fn parse_operation(line: &[u8]) -> Result<Operation, String> {
    let fields = &RawFields::parse(line).map_err(|why| match line.trim_ascii() {
        [b'[', ..] => format!("{why}; convert an array to one object per line with: jq -c '.[]'"),
        b"{" => format!("{why}; put each object on one line with: jq -c"),
        _ => why,
    })?;
    let Some(name) = fields.text("op")? else {
        return Err("missing field \"op\" (to load a dump, run: beach load FILE)".to_owned());
    };

    let key = || -> Result<Vec<u8>, String> {
        let key = required(fields, "key")?;
        check_sizes(&key, b"")?;
        Ok(key)
    };
    field_names::check(&name, fields)?;
    match &*name {
        "put" => Ok(Operation::Put(record_under(fields, "key")?, ttl(fields)?)),
        "put_if_absent" => Ok(Operation::PutIfAbsent(record_under(fields, "key")?, ttl(fields)?)),
        "append" => Ok(Operation::Append(record_under(fields, "prefix")?, ttl(fields)?)),
        "incr" => {
            let by = match fields.get("by") {
                Some(by) => by.get().parse().map_err(|_| "\"by\" is not an integer")?,
                None => 1,
            };
            Ok(Operation::Increment {
                keyspace: fields.text("keyspace")?,
                key: key()?,
                by,
                ttl: ttl(fields)?,
                expires_ms: whole_number(fields, "expires_ms")?,
            })
        }
        "expect" => {
            let value = bytes_field(fields, "value")?;
            if value.is_some() == fields.is_true("absent") {
                return Err(
                    "a condition needs exactly one of \"value\" and \"absent\":true".to_owned()
                );
            }
            Ok(Operation::Expect(fields.text("keyspace")?, key()?, value))
        }
        "del" => Ok(Operation::Delete(fields.text("keyspace")?, key()?)),
        "del_range" => {
            let from = bytes_field(fields, "from")?;
            let to = bytes_field(fields, "to")?;
            if from.is_none() && to.is_none() {
                return Err("del_range needs \"from\", \"to\" or both".to_owned());
            }
            Ok(Operation::DeleteRange(fields.text("keyspace")?, KeyInterval { from, to }))
        }
        "commit" => commit(fields).map(Operation::Commit),
        other => unreachable!("the table of fields has no operation {other}"),
    }
}

/// Reads a record of `load`, which is a put without `op`. Also returns its TTL.
pub(crate) fn parse_record(fields: &RawFields<'_>) -> Result<(Record, Option<Duration>), String> {
    field_names::check("put", fields)?;
    Ok((record_under(fields, "key")?, ttl(fields)?))
}

fn record_under(fields: &RawFields<'_>, key: &str) -> Result<Record, String> {
    let tag = u8::try_from(whole_number(fields, "tag")?.unwrap_or(0));
    let tag = tag.map_err(|_| "\"tag\" must be at most 255")?;
    let record = Record {
        keyspace: fields.text("keyspace")?,
        key: required(fields, key)?,
        value: required(fields, "value")?,
        attributes: Attributes { expires_ms: whole_number(fields, "expires_ms")?, tag },
    };
    check_sizes(&record.key, &record.value)?;
    Ok(record)
}

fn commit(fields: &RawFields<'_>) -> Result<Commit, String> {
    let is_partial = fields.is_true("partial");

    let counter = |fields: &RawFields<'_>| {
        let last = whole_number(fields, "last")?.ok_or("missing field \"last\"")?;
        let keyspace = fields.text("keyspace")?;
        let prefix = required(fields, "prefix")?;
        Ok(AppendCounter { keyspace, prefix, last })
    };
    let counters = fields.non_null("append_counters").map_or("[]", RawValue::get);
    let append_counters = json::parse::<Vec<RawFields<'_>>>(counters.as_bytes())
        .map_err(|_| "expected a list of objects".to_owned())
        .and_then(|list| list.iter().map(counter).collect())
        .map_err(|why| format!("\"append_counters\": {why}"))?;
    Ok(Commit { is_partial, append_counters })
}

/// A double represents every integer up to this value exactly.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

/// Reads an optional field that holds a non-negative integer. Also accepts the form `1.0`, which
/// some programs write.
pub(crate) fn whole_number(fields: &RawFields<'_>, name: &str) -> Result<Option<u64>, String> {
    let Some(text) = fields.non_null(name).map(RawValue::get) else { return Ok(None) };
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..MAX_EXACT).contains(number);
    let rounded = || text.parse().ok().filter(is_whole).map(|number| number as u64);
    let number = text.parse().ok().or_else(rounded);
    number.map(Some).ok_or_else(|| format!("\"{name}\" is not a non-negative integer"))
}

/// The TTL of an operation's value.
fn ttl(fields: &RawFields<'_>) -> Result<Option<Duration>, String> {
    let Some(ttl) = fields.non_null("ttl") else { return Ok(None) };
    if fields.non_null("expires_ms").is_some() {
        return Err("\"ttl\" and \"expires_ms\" cannot be used together".to_owned());
    }
    let text = fields.text("ttl").ok().flatten();
    let ttl = parse_duration(text.as_deref().unwrap_or(ttl.get()));
    ttl.map(Some).map_err(|why| format!("\"ttl\": {why}"))
}

/// Reads an optional byte string from the field `name` or `name_b64`. An object with both fields is
/// an error. A key or a value may also be a number or a boolean, which stands for its JSON text.
fn bytes_field(fields: &RawFields<'_>, name: &str) -> Result<Option<Vec<u8>>, String> {
    let name_b64 = [name, "_b64"].concat();
    let plain = match fields.get(name).map(RawValue::get) {
        // A number is no bound of a range, because keys are not in numerical order.
        Some(json)
            if matches!(name, "key" | "value") && !json.starts_with(['"', '{', '[', 'n']) =>
        {
            Some(json.to_owned())
        }
        _ => fields.text(name)?,
    };
    match (plain, fields.text(&name_b64)?) {
        (Some(_), Some(_)) => Err(format!("\"{name}\" and \"{name_b64}\" cannot be used together")),
        (Some(plain), None) => Ok(Some(plain.into_bytes())),
        (None, Some(base64)) => decode_base64(base64.as_bytes())
            .map(Some)
            .map_err(|why| format!("\"{name_b64}\": {why}")),
        (None, None) => Ok(None),
    }
}

fn required(fields: &RawFields<'_>, name: &str) -> Result<Vec<u8>, String> {
    bytes_field(fields, name)?.ok_or_else(|| format!("missing field \"{name}\" or \"{name}_b64\""))
}
