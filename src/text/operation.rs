//! Records and operations as JSON, one object per line: the input of `apply`, `load` and the server's batches.
//!
//! A byte string is `"key":"..."` when it is UTF-8, else `"key_b64":"..."`. This file parses a line. The lines of one
//! batch are collected in a [`PendingBatch`], and [`execute`] runs each of them, in this process or in a server.

mod batch;
mod execute;
mod field_names;

use std::time::Duration;

use serde_json::value::RawValue;

use super::encode::decode_base64;
use super::json::{self, RawFields};
use super::{excerpt, parse_duration};
use crate::inspect::versions::KeyRange;
use crate::{Attributes, ChangePosition, KEY_SIZE_MAX, VALUE_SIZE_MAX};

pub(crate) use batch::{BatchEnd, Conditions, OperationResult, PendingBatch, stored_name};
pub(crate) use execute::{BatchTransaction, Executed, execute};

/// A key and its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The name of the record's keyspace, or `None` for the default keyspace.
    pub keyspace: Option<String>,
    /// The user key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The value's attributes.
    pub attributes: Attributes,
}

/// One operation of `apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// `{"op":"put","key":..,"value":..}`. The second field is the optional `ttl`.
    Put(Record, Option<Duration>),
    /// `{"op":"append","prefix":..,"value":..}`: a put under the next key of an append log. The
    /// record's key is the log's prefix.
    Append(Record, Option<Duration>),
    /// `{"op":"incr","key":..,"by":..}`. The fields are the keyspace name, the key and the
    /// increment.
    Increment(Option<String>, Vec<u8>, i64),
    /// `{"op":"expect","key":..,"value":..}`: the batch is written only if the key has this value.
    /// With `"absent":true`, the value is `None` and the key must not exist.
    Expect(Option<String>, Vec<u8>, Option<Vec<u8>>),
    /// `{"op":"del","key":..}`. The fields are the keyspace name and the key.
    Delete(Option<String>, Vec<u8>),
    /// `{"op":"del_range","from":..,"to":..}`: either end may be missing
    DeleteRange(Option<String>, KeyRange),
    /// `{"op":"commit"}`: the operations before it are one batch.
    Commit(Commit),
}

/// The fields that the change feed adds to a `commit`.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Commit {
    /// Whether the line comes from the change feed.
    pub is_from_feed: bool,
    /// Whether more chunks of the same initial copy or ingest follow.
    pub is_partial: bool,
    /// The new counter of each append log that the batch appended to.
    pub append_counters: Vec<AppendCounter>,
}

/// The last number that an append log has assigned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct AppendCounter {
    pub keyspace: Option<String>,
    pub prefix: Vec<u8>,
    pub last: u64,
}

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
    let key = || required(fields, "key").and_then(|key| check_sizes(&key, b"").map(|()| key));
    let stored_under = |name| {
        let record = record_under(fields, name)?;
        check_sizes(&record.key, &record.value).map(|()| record)
    };
    field_names::check(&name, fields)?;
    match &*name {
        "put" => Ok(Operation::Put(stored_under("key")?, ttl(fields)?)),
        "append" => Ok(Operation::Append(stored_under("prefix")?, ttl(fields)?)),
        "incr" if fields.non_null("ttl").or(fields.non_null("expires_ms")).is_some() => {
            Err("incr keeps the key's expiry time and does not accept \"ttl\" or \"expires_ms\""
                .to_owned())
        }
        "incr" => {
            let by = fields.get("by").map_or(Ok(1), |by| by.get().parse());
            let by = by.map_err(|_| "\"by\" is not an integer")?;
            Ok(Operation::Increment(fields.text("keyspace")?, key()?, by))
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
            let (from, to) = (bytes_field(fields, "from")?, bytes_field(fields, "to")?);
            if from.is_none() && to.is_none() {
                return Err("del_range needs \"from\", \"to\" or both".to_owned());
            }
            Ok(Operation::DeleteRange(fields.text("keyspace")?, KeyRange { from, to }))
        }
        "commit" => commit(fields).map(Operation::Commit),
        other => {
            let known = "put, del, del_range, append, incr, expect, commit";
            Err(format!("unknown operation \"{}\"; valid operations are {known}", excerpt(other)))
        }
    }
}

/// Reads a record from an object.
pub(crate) fn record(fields: &RawFields<'_>) -> Result<Record, String> {
    record_under(fields, "key")
}

fn record_under(fields: &RawFields<'_>, key: &str) -> Result<Record, String> {
    let tag = u8::try_from(whole_number(fields, "tag")?.unwrap_or(0));
    let tag = tag.map_err(|_| "\"tag\" must be at most 255")?;
    Ok(Record {
        keyspace: fields.text("keyspace")?,
        key: required(fields, key)?,
        value: required(fields, "value")?,
        attributes: Attributes { expires_ms: whole_number(fields, "expires_ms")?, tag },
    })
}

fn commit(fields: &RawFields<'_>) -> Result<Commit, String> {
    let position = fields.text("position").ok().flatten();
    let has_position = position.is_some_and(|it| it.parse::<ChangePosition>().is_ok());
    let is_partial = fields.is_true("partial");
    let counter = |fields: &RawFields<'_>| {
        let last = whole_number(fields, "last")?.ok_or("missing field \"last\"")?;
        let (keyspace, prefix) = (fields.text("keyspace")?, required(fields, "prefix")?);
        Ok(AppendCounter { keyspace, prefix, last })
    };
    let counters = fields.non_null("append_counters").map_or("[]", RawValue::get);
    let append_counters = json::parse::<Vec<RawFields<'_>>>(counters.as_bytes())
        .map_err(|_| "expected a list of objects".to_owned())
        .and_then(|list| list.iter().map(counter).collect())
        .map_err(|why| format!("\"append_counters\": {why}"))?;
    Ok(Commit { is_from_feed: has_position || is_partial, is_partial, append_counters })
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
/// an error.
fn bytes_field(fields: &RawFields<'_>, name: &str) -> Result<Option<Vec<u8>>, String> {
    let name_b64 = [name, "_b64"].concat();
    match (fields.text(name)?, fields.text(&name_b64)?) {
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

/// Checks the size limits of a key and a value, before anything is opened or written.
pub(crate) fn check_sizes(key: &[u8], value: &[u8]) -> Result<(), String> {
    match (key.len(), value.len()) {
        (size, _) if size > KEY_SIZE_MAX => {
            Err(format!("the key has {size} bytes, limit is {KEY_SIZE_MAX}"))
        }
        (_, size) if size > VALUE_SIZE_MAX => {
            Err(format!("the value has {size} bytes, limit is {VALUE_SIZE_MAX}"))
        }
        _ => Ok(()),
    }
}
