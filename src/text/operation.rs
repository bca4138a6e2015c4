//! Records and operations as JSON, one object per line: the input of `apply`, `load` and the server's batches.
//!
//! A byte string is `"key":"..."` when it is UTF-8, else `"key_b64":"..."`. Unknown fields are
//! ignored, since later versions may add some.

use std::time::Duration;

use serde::Serialize;
use serde_json::{Map, Value};

use super::encode::decode_base64;
use super::{ByteString, fields, json, parse_duration};
use crate::inspect::versions::KeyRange;
use crate::{Attributes, KEY_SIZE_MAX, VALUE_SIZE_MAX};

/// A key and its value.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Record {
    /// The name of its keyspace, unless that is the default one.
    pub keyspace: Option<String>,
    /// The user key.
    pub key: Vec<u8>,
    /// The value.
    pub value: Vec<u8>,
    /// The value's attributes.
    pub attributes: Attributes,
}

/// Reads a record from an object.
pub(crate) fn record(fields: &Map<String, Value>) -> Result<Record, String> {
    record_under(fields, "key")
}

fn record_under(fields: &Map<String, Value>, key: &str) -> Result<Record, String> {
    let number = |name: &str| match fields.get(name) {
        None | Some(Value::Null) => Ok(None),
        Some(value) => whole(value).map(Some).ok_or(format!("\"{name}\" is no whole number")),
    };
    let tag = u8::try_from(number("tag")?.unwrap_or(0)).map_err(|_| "\"tag\" is above 255")?;
    Ok(Record {
        keyspace: keyspace(fields)?,
        key: required(fields, key)?,
        value: required(fields, "value")?,
        attributes: Attributes { expires_ms: number("expires_ms")?, tag },
    })
}

/// A whole number, which some programs write as `1.0`.
fn whole(value: &Value) -> Option<u64> {
    let is_whole = |number: &f64| number.fract() == 0.0 && (0.0..MAX_EXACT).contains(number);
    value.as_u64().or_else(|| value.as_f64().filter(is_whole).map(|number| number as u64))
}

/// Up to here, a double has each whole number.
const MAX_EXACT: f64 = 9_007_199_254_740_992.0;

fn keyspace(fields: &Map<String, Value>) -> Result<Option<String>, String> {
    text(fields, "keyspace").map(|name| name.map(str::to_owned))
}

/// One operation of `apply`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Operation {
    /// `{"op":"put","key":..,"value":..}`, with its `ttl`
    Put(Record, Option<Duration>),
    /// `{"op":"append","prefix":..,"value":..}`: the same under the next key of a log, whose prefix is the record's key
    Append(Record, Option<Duration>),
    /// `{"op":"incr","key":..,"by":..}`, with the name of the keyspace
    Increment(Option<String>, Vec<u8>, i64),
    /// `{"op":"expect","key":..,"value":..}`, or `"absent":true`: a condition of its batch
    Expect(Option<String>, Vec<u8>, Option<Vec<u8>>),
    /// `{"op":"del","key":..}`, with the name of the keyspace
    Delete(Option<String>, Vec<u8>),
    /// `{"op":"del_range","from":..,"to":..}`: either end may be missing
    DeleteRange(Option<String>, KeyRange),
    /// `{"op":"commit"}`: what came before is one batch.
    Commit,
}

/// Parses a line of `apply`'s input, or returns what is wrong with it; the caller adds the line number.
pub(crate) fn parse_operation(line: &[u8]) -> Result<Operation, String> {
    let fields = &parse_object(line)?;
    let key = || required(fields, "key").and_then(|key| check_sizes(&key, b"").map(|()| key));
    let has = |name| fields.get(name).is_some_and(|it| !it.is_null());
    match text(fields, "op")? {
        Some("put") => {
            let record = record(fields)?;
            check_sizes(&record.key, &record.value)?;
            Ok(Operation::Put(record, ttl(fields)?))
        }
        Some("append") => {
            let record = record_under(fields, "prefix")?;
            check_sizes(&record.key, &record.value)?;
            Ok(Operation::Append(record, ttl(fields)?))
        }
        Some("incr") if has("ttl") || has("expires_ms") => {
            Err("incr keeps the deadline that the key has, and takes no other".to_owned())
        }
        Some("incr") => {
            let by = fields.get("by").map_or(Some(1), Value::as_i64);
            let by = by.ok_or("\"by\" is no whole number")?;
            Ok(Operation::Increment(keyspace(fields)?, key()?, by))
        }
        Some("expect") => {
            let value = bytes_field(fields, "value")?;
            if value.is_some() == (fields.get("absent") == Some(&Value::Bool(true))) {
                return Err("a condition has either a \"value\" or \"absent\":true".to_owned());
            }
            Ok(Operation::Expect(keyspace(fields)?, key()?, value))
        }
        Some("del") => Ok(Operation::Delete(keyspace(fields)?, key()?)),
        Some("del_range") => {
            let (from, to) = (bytes_field(fields, "from")?, bytes_field(fields, "to")?);
            if from.is_none() && to.is_none() {
                return Err("no \"from\" and no \"to\"".to_owned());
            }
            Ok(Operation::DeleteRange(keyspace(fields)?, KeyRange { from, to }))
        }
        Some("commit") => Ok(Operation::Commit),
        Some(other) => {
            let known = "put, del, del_range, append, incr, expect, commit";
            Err(format!("unknown operation {other:?}; there are {known}"))
        }
        None => Err("no \"op\" (a dump is read by: beach load FILE)".to_owned()),
    }
}

/// How long the value of an operation is there.
fn ttl(fields: &Map<String, Value>) -> Result<Option<Duration>, String> {
    let ttl = match fields.get("ttl") {
        None | Some(Value::Null) => return Ok(None),
        Some(_) if fields.get("expires_ms").is_some_and(|it| !it.is_null()) => {
            return Err("\"ttl\" and \"expires_ms\" are both there".to_owned());
        }
        Some(Value::String(text)) => parse_duration(text),
        Some(seconds) => parse_duration(&seconds.to_string()),
    };
    ttl.map(Some).map_err(|why| format!("\"ttl\": {why}"))
}

/// The conditions of a batch: their lines and keys.
#[derive(Debug, Default)]
pub(crate) struct Conditions {
    keys: Vec<(u64, Vec<u8>)>,
    /// Whether a write has come. A condition after it might be meant to see it, or come too late to stop it.
    has_writes: bool,
}

impl Conditions {
    /// Notes the next operation, or returns why it cannot stand there.
    pub(crate) fn note(&mut self, line: u64, operation: &Operation) -> Result<(), String> {
        match operation {
            Operation::Expect(..) if self.has_writes => {
                return Err("a condition must come before the writes of its batch".to_owned());
            }
            Operation::Expect(_, key, _) => self.keys.push((line, key.clone())),
            _ => self.has_writes = true,
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.keys.is_empty()
    }

    /// The key of the condition in this line.
    pub(crate) fn key(&self, line: u64) -> &[u8] {
        self.keys.iter().find(|(at, _)| *at == line).map_or(&[], |(_, key)| key)
    }
}

/// What became of a batch.
#[derive(Debug)]
pub(crate) enum BatchEnd {
    /// It is written, and these operations have a result.
    Written(Vec<OperationResult>),
    /// Nothing is written, since the condition in this line does not hold.
    Unmet(u64),
    /// Nothing is written, since the operation in this line is wrong, and why.
    #[cfg_attr(not(feature = "server"), allow(dead_code, reason = "only a server answers so"))]
    Refused(u64, String),
}

/// The key that the `append` in a line has got, or the sum of an `incr`.
#[derive(Debug)]
pub(crate) struct OperationResult {
    pub line: u64,
    pub key: Option<Vec<u8>>,
    pub sum: Option<i64>,
}

impl OperationResult {
    pub(crate) fn fields(&self) -> impl Serialize {
        fields!("result", line: self.line, key: self.key.as_deref().map(ByteString), value: self.sum)
    }
}

/// The byte string `name` or `name_b64` of an object, if it has one; having both is an error.
fn bytes_field(fields: &Map<String, Value>, name: &str) -> Result<Option<Vec<u8>>, String> {
    let name_b64 = format!("{name}_b64");
    match (text(fields, name)?, text(fields, &name_b64)?) {
        (Some(_), Some(_)) => Err(format!("\"{name}\" and \"{name_b64}\" are both there")),
        (Some(plain), None) => Ok(Some(plain.as_bytes().to_vec())),
        (None, Some(base64)) => decode_base64(base64.as_bytes())
            .map(Some)
            .map_err(|why| format!("\"{name_b64}\": {why}")),
        (None, None) => Ok(None),
    }
}

/// Parses a line as an object.
pub(crate) fn parse_object(line: &[u8]) -> Result<Map<String, Value>, String> {
    match json::parse(line)? {
        Value::Object(fields) => Ok(fields),
        _ => Err("not a JSON object".to_owned()),
    }
}

fn required(fields: &Map<String, Value>, name: &str) -> Result<Vec<u8>, String> {
    bytes_field(fields, name)?.ok_or_else(|| format!("no \"{name}\" and no \"{name}_b64\""))
}

/// A string field, if it is present.
pub(crate) fn text<'a>(
    fields: &'a Map<String, Value>,
    name: &str,
) -> Result<Option<&'a str>, String> {
    match fields.get(name) {
        None => Ok(None),
        Some(Value::String(text)) => Ok(Some(text)),
        Some(_) => Err(format!("\"{name}\" is not a string")),
    }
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
