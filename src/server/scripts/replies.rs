//! Converts replies to Lua values, and Lua values to replies.

use mlua::{Function, Lua, LuaString, Table, Value};

use super::interpreter::{Interpreter, MEMORY_MAX};
use crate::server::lua::{Exhausted, NativeCall, NativeError, VALUE_STEPS, shape_of};
use crate::server::number::parse_integer;
use crate::server::request_error::RequestError;
use crate::server::resp::reply::Reply;

/// How deeply the tables of a reply may be nested.
const DEPTH_MAX: usize = 200;

/// The fields that make a table a special reply instead of an array. The first match wins.
const FIELDS: [&str; 7] = ["err", "ok", "double", "big_number", "verbatim_string", "map", "set"];

/// The Lua values that an interpreter caches for reply conversions.
#[derive(Debug)]
pub(super) struct ReplyFields {
    names: Vec<LuaString>,
    /// Formats a number as C does.
    digits: Function,
}

impl ReplyFields {
    pub(super) fn new(lua: &Lua, digits: Function) -> mlua::Result<ReplyFields> {
        let names = FIELDS.iter().map(|name| lua.create_string(name));
        Ok(ReplyFields { names: names.collect::<Result<_, _>>()?, digits })
    }

    /// Formats a number with full precision. Lua itself would give only 14 digits.
    pub(super) fn digits(&self, number: &Value) -> mlua::Result<String> {
        match number {
            Value::Integer(whole) if whole.unsigned_abs() < 10_u64.pow(17) => Ok(whole.to_string()),
            _ => self.digits.call(number),
        }
    }
}

/// Parses the first RESP reply in `rest` into a Lua value, and advances `rest`.
pub(super) fn read_reply(call: &NativeCall<'_>, rest: &mut &[u8]) -> Result<Value, NativeError> {
    call.budget.spend(VALUE_STEPS)?;
    let lua = call.lua;
    let end = rest
        .iter()
        .position(|byte| *byte == b'\r')
        .expect("every RESP reply starts with a line that ends in CRLF");
    let kind = rest[0];
    let line = &rest[1..end];
    *rest = &rest[end + 2..];

    let number = parse_integer(line).unwrap_or_default();
    let within = |field: &str, value: Value| -> Result<Value, NativeError> {
        Ok(Value::Table(lua.create_table_from([(field, value)])?))
    };
    // A negative length stands for null.
    let length = if matches!(kind, b'+' | b'-' | b':') { 0 } else { number };
    let Ok(count) = usize::try_from(length) else {
        return Ok(Value::Boolean(false));
    };

    match kind {
        b':' => Ok(Value::Number(number as f64)),
        b'+' => within("ok", call.text(line)?),
        b'-' => within("err", call.text(line)?),
        b'$' | b'=' => {
            let bytes = &rest[..count];
            *rest = &rest[count + 2..];
            if kind == b'$' {
                return call.text(bytes);
            }
            let parts = [("format", call.text(&bytes[..3])?), ("string", call.text(&bytes[4..])?)];
            within("verbatim_string", Value::Table(lua.create_table_from(parts)?))
        }
        b'*' | b'%' | b'~' => {
            let table = lua.create_table()?;
            for index in 1..=count {
                let first = read_reply(call, rest)?;
                match kind {
                    b'*' => table.raw_set(index, first)?,
                    b'%' => table.raw_set(first, read_reply(call, rest)?)?,
                    _ => table.raw_set(first, true)?,
                }
            }
            match kind {
                b'*' => Ok(Value::Table(table)),
                _ => within(if kind == b'%' { "map" } else { "set" }, Value::Table(table)),
            }
        }
        _ => Ok(Value::Nil),
    }
}

/// Encodes a script's return value as a reply.
pub(super) struct ReplyWriter<'w, 'a> {
    pub(super) reply: &'w mut Reply<'a>,
    pub(super) interpreter: &'w Interpreter,
    /// Whether the script has selected RESP3, in which `false` is a boolean instead of null.
    pub(super) has_booleans: bool,
    /// The offset in the output at which this reply begins.
    pub(super) begin: usize,
    /// The reason why the reply does not fit.
    pub(super) refusal: Option<RequestError>,
}

impl ReplyWriter<'_, '_> {
    pub(super) fn write(&mut self, value: &Value, depth: usize) -> Result<(), NativeError> {
        // Charge for every value, because even a small table can produce a huge reply: it may
        // contain another table many times, or contain itself.
        self.interpreter.budget.spend(VALUE_STEPS)?;
        let size = value.as_string().map_or(0, |text| text.as_bytes().len());
        if let Err(error) = self.reply.reserve(size) {
            self.refusal = Some(error);
            return Err(Exhausted::Refused.into());
        }

        match value {
            Value::Table(_) if depth > DEPTH_MAX => self.reply.error("ERR reached lua stack limit"),
            Value::Table(table) => return self.table(table, depth + 1),
            Value::String(bytes) => self.reply.bulk(bytes.as_bytes()),
            Value::Integer(whole) if *whole != i64::MAX => self.reply.integer(*whole),
            Value::Number(number) if number.abs() < i64::MAX as f64 => {
                self.reply.integer(*number as i64)
            }
            // For a number outside the range of `i64`, reply with `i64::MIN`, as a float-to-integer
            // conversion does on x86.
            Value::Integer(_) | Value::Number(_) => self.reply.integer(i64::MIN),
            Value::Boolean(flag) if self.has_booleans && self.reply.is_resp3 => {
                self.reply.typed(b'#', if *flag { b"t" } else { b"f" })
            }
            Value::Boolean(flag) if *flag || self.has_booleans => self.reply.flag(*flag),
            _ => self.reply.null(),
        };
        self.check_size()
    }

    fn check_size(&self) -> Result<(), NativeError> {
        if self.reply.size() - self.begin > MEMORY_MAX {
            Err(Exhausted::Memory.into())
        } else {
            Ok(())
        }
    }

    fn table(&mut self, table: &Table, depth: usize) -> Result<(), NativeError> {
        let fields = &self.interpreter.fields;
        for (field, name) in FIELDS.into_iter().zip(&fields.names) {
            match (field, table.raw_get(name)?) {
                ("err", Value::String(text)) => self.reply.typed(b'-', &text.as_bytes()),
                ("ok", Value::String(text)) => self.reply.typed(b'+', &text.as_bytes()),
                ("big_number", Value::String(text)) => self.reply.typed(b'(', &text.as_bytes()),
                ("double", number @ (Value::Integer(_) | Value::Number(_))) => {
                    self.reply.typed(b',', fields.digits(&number)?.as_bytes())
                }
                ("verbatim_string", Value::Table(it)) => {
                    match (it.raw_get("format")?, it.raw_get("string")?) {
                        (Value::String(format), Value::String(text)) => {
                            self.reply.verbatim(&format.as_bytes(), &text.as_bytes())
                        }
                        _ => continue,
                    }
                }
                ("map" | "set", Value::Table(it)) => return self.pairs(&it, field == "map", depth),
                _ => continue,
            };
            return self.check_size();
        }

        let count = table.sequence_values::<Value>().count();
        self.interpreter.budget.spend(count)?;
        self.reply.array(count);
        for index in 1..=count {
            self.write(&table.raw_get(index)?, depth)?;
        }
        self.check_size()
    }

    fn pairs(&mut self, table: &Table, is_map: bool, depth: usize) -> Result<(), NativeError> {
        let (count, _) = shape_of(&self.interpreter.budget, table)?;
        if is_map {
            self.reply.map(count as usize);
        } else {
            self.reply.set(count as usize);
        }

        for pair in table.pairs() {
            let (key, value) = pair?;
            self.write(&key, depth)?;
            if is_map {
                self.write(&value, depth)?;
            }
        }
        self.check_size()
    }
}
