//! The `cjson` library: JSON encoding, decoding and settings. The interpreter resets the
//! settings before each script. Each `cjson.new()` has its own settings.

mod decode;

use std::sync::Arc;

use mlua::{Function, MultiValue, Table, Value};
use parking_lot::Mutex;

use super::budget::{LuaBuffer, VALUE_STEPS};
use super::native::{number_of, type_name};
use super::{LuaLibrary, NativeCall, NativeError};

/// The hard limit on nesting, whatever the settings. Each level holds two Lua values, and Rust code
/// can hold only a few thousand at a time.
const DEPTH_MAX: usize = 3000;

/// The allowed values of a setting.
enum JsonChoice {
    Between(usize, usize),
    /// One of the first `n` words of `off`, `on` and `null`. The setting's value is the word's
    /// index.
    Words(usize),
}

/// The settings, each as (function name, allowed values, default). Scripts call the named Lua
/// function to get or set the setting. If three settings share a function, it takes one argument
/// for each.
const SETTINGS: [(&str, JsonChoice, usize); 9] = [
    ("encode_sparse_array", JsonChoice::Words(2), 0),
    ("encode_sparse_array", JsonChoice::Between(0, i32::MAX as usize), 2),
    ("encode_sparse_array", JsonChoice::Between(0, i32::MAX as usize), 10),
    ("encode_max_depth", JsonChoice::Between(1, i32::MAX as usize), 1000),
    ("encode_keep_buffer", JsonChoice::Words(2), 1),
    ("encode_number_precision", JsonChoice::Between(1, 14), 14),
    ("encode_invalid_numbers", JsonChoice::Words(3), 0),
    ("decode_max_depth", JsonChoice::Between(1, i32::MAX as usize), 1000),
    ("decode_invalid_numbers", JsonChoice::Words(2), 1),
];

type JsonSettings = [usize; SETTINGS.len()];

/// The settings of one `cjson` table, which all its functions share.
#[derive(Debug)]
pub(crate) struct SharedJsonSettings(Arc<Mutex<JsonSettings>>);

impl SharedJsonSettings {
    /// Restores the default settings.
    pub(crate) fn reset(&self) {
        *self.0.lock() = default_settings();
    }
}

fn default_settings() -> JsonSettings {
    SETTINGS.map(|(.., default)| default)
}

/// Lua's original `next` and `string.format`, in case a script reassigns these names.
#[derive(Clone)]
struct LuaOriginals {
    next: Function,
    format: Function,
}

pub(super) fn install(library: &LuaLibrary<'_>) -> mlua::Result<SharedJsonSettings> {
    let globals = library.lua.globals();
    let format = globals.get::<Table>("string")?.get("format")?;
    fill(library, LuaOriginals { next: globals.get("next")?, format })
}

fn fill(library: &LuaLibrary<'_>, originals: LuaOriginals) -> mlua::Result<SharedJsonSettings> {
    library.table.set("_NAME", "cjson")?;
    library.table.set("_VERSION", "2.1.0")?;
    library.table.set("null", Value::NULL)?;

    let shared = Arc::new(Mutex::new(default_settings()));
    let handle = SharedJsonSettings(Arc::clone(&shared));
    for (name, ..) in &SETTINGS[2..] {
        let shared = shared.clone();
        library.add(name, move |call| configure(call, name, &mut shared.lock()))?;
    }

    // `encode` and `decode` take exactly one argument.
    let settings_for = move |call: &NativeCall<'_>| match call.arguments.len() {
        1 => Ok(*shared.lock()),
        _ => Err(NativeError::Argument(1, "expected 1 argument".into())),
    };
    let settings = settings_for.clone();
    let own = originals.clone();
    library.add("encode", move |call| {
        JsonEncoder { call, settings: settings(call)?, originals: &own, json: call.buffer() }.run()
    })?;
    library.add("decode", move |call| {
        let [.., depth_max, takes_invalid_numbers] = settings_for(call)?;
        decode::decode(call, depth_max.min(DEPTH_MAX), takes_invalid_numbers == 1)
    })?;

    library.add("new", move |&NativeCall { lua, budget, .. }| {
        let library = LuaLibrary { lua, budget, table: lua.create_table()? };
        fill(&library, originals.clone())?;
        Ok(library.table)
    })?;
    Ok(handle)
}

fn configure(
    call: &NativeCall<'_>,
    name: &str,
    all: &mut JsonSettings,
) -> Result<MultiValue, NativeError> {
    let own: Vec<_> = SETTINGS.iter().zip(all).filter(|((it, ..), _)| *it == name).collect();
    if call.arguments.len() > own.len() {
        return Err(NativeError::Argument(own.len() + 1, "found too many arguments".into()));
    }

    let mut results = MultiValue::new();
    for (number, ((_, choice, _), setting)) in (1..).zip(own) {
        *setting = match (choice, call.get(number)) {
            (_, Value::Nil) => *setting,
            (JsonChoice::Between(least, most), _) => {
                let value = usize::try_from(call.number(number)? as i64).ok();
                let expected = format!("expected integer between {least} and {most}");
                value
                    .filter(|it| least <= it && it <= most)
                    .ok_or(NativeError::Argument(1, expected))?
            }
            (JsonChoice::Words(_), Value::Boolean(is_on)) => usize::from(*is_on),
            (JsonChoice::Words(count), _) => {
                let word = call.string(number)?.to_string_lossy();
                let index = ["off", "on", "null"][..*count].iter().position(|it| *it == word);
                index.ok_or(NativeError::Argument(number, format!("invalid option '{word}'")))?
            }
        };
        results.push_back(match (choice, *setting) {
            (JsonChoice::Between(..), value) => Value::Integer(value as i64),
            (_, 2) => call.text(b"null")?,
            (_, switch) => Value::Boolean(switch == 1),
        });
    }
    Ok(results)
}

/// How much of a table has been encoded.
enum JsonProgress {
    /// The number of elements written, and the total.
    Array(u64, u64),
    /// The last key written, initially `nil`.
    Object(Value),
}

struct JsonEncoder<'a> {
    call: &'a NativeCall<'a>,
    settings: JsonSettings,
    originals: &'a LuaOriginals,
    json: LuaBuffer<'a>,
}

impl JsonEncoder<'_> {
    fn run(mut self) -> Result<Value, NativeError> {
        let mut open = Vec::new();
        let mut next = Some(self.call.get(1).clone());
        loop {
            self.call.budget.spend(VALUE_STEPS)?;
            match next {
                Some(Value::Table(table)) => {
                    open.push((self.begin(&table, open.len() + 1)?, table))
                }
                Some(value) => self.scalar(&value)?,
                None => {
                    open.pop();
                }
            }
            let Some((progress, table)) = open.last_mut() else {
                return self.call.text(&self.json);
            };
            next = self.advance(table, progress)?;
        }
    }

    fn begin(&mut self, table: &Table, depth: usize) -> Result<JsonProgress, NativeError> {
        let [sparse_as_object, ratio, safe, depth_max, ..] = self.settings;
        if depth > depth_max.min(DEPTH_MAX) {
            return Err(format!("Cannot serialise, excessive nesting ({depth})").into());
        }

        let (count, last) = super::shape_of(self.call.budget, table)?;
        let last = last.unwrap_or(0);
        let is_sparse = ratio > 0 && last > (count * ratio as u64).max(safe as u64);
        if is_sparse && sparse_as_object == 0 {
            return Err("Cannot serialise table: excessively sparse array".into());
        }

        let is_array = last > 0 && !is_sparse;
        self.json.push(if is_array { "[" } else { "{" })?;
        Ok(if is_array { JsonProgress::Array(0, last) } else { JsonProgress::Object(Value::Nil) })
    }

    /// Writes the separator and key before the table's next value, and returns that value. At the
    /// end of the table, writes the closing bracket instead.
    fn advance(
        &mut self,
        table: &Table,
        at: &mut JsonProgress,
    ) -> Result<Option<Value>, NativeError> {
        match at {
            JsonProgress::Array(done, count) if done == count => self.json.push("]")?,
            JsonProgress::Array(done, _) => {
                self.json.push(if *done == 0 { "" } else { "," })?;
                *done += 1;
                return Ok(Some(table.raw_get(*done)?));
            }
            JsonProgress::Object(last) => {
                let (key, value): (Value, Value) = self.originals.next.call((table, &*last))?;
                let quote = match key {
                    Value::Nil => {
                        self.json.push("}")?;
                        return Ok(None);
                    }
                    Value::String(_) => "",
                    Value::Integer(_) | Value::Number(_) => "\"",
                    _ => {
                        return Err(cannot_serialise(&key, "table key must be a number or string"));
                    }
                };

                self.json.push(if last.is_nil() { "" } else { "," })?;
                self.json.push(quote)?;
                self.scalar(&key)?;
                self.json.push(quote)?;
                self.json.push(":")?;
                *last = key;
                return Ok(Some(value));
            }
        }
        Ok(None)
    }

    fn scalar(&mut self, value: &Value) -> Result<(), NativeError> {
        let [.., precision, invalid, _, _] = self.settings;
        Ok(match (value, number_of(value)) {
            (Value::String(text), _) => return self.string(&text.as_bytes()),
            (Value::Boolean(truth), _) => self.json.push(truth.to_string()),
            (_, Some(number)) if !number.is_finite() && invalid == 0 => {
                return Err(cannot_serialise(value, "must not be NaN or Inf"));
            }
            (_, Some(number)) if !number.is_finite() && invalid == 2 => self.json.push("null"),
            (_, Some(number)) if number.is_nan() => self.json.push("nan"),
            (Value::Integer(whole), _) if whole.unsigned_abs() < 10u64.pow(precision as u32) => {
                self.json.push(whole.to_string())
            }
            (_, Some(number)) => {
                let text: String =
                    self.originals.format.call((format!("%.{precision}g"), number))?;
                self.json.push(text)
            }
            _ if value.is_nil() || value.is_null() => self.json.push("null"),
            _ => return Err(cannot_serialise(value, "type not supported")),
        }?)
    }

    fn string(&mut self, mut text: &[u8]) -> Result<(), NativeError> {
        self.json.push("\"")?;
        while let Some(at) =
            text.iter().position(|it| it.is_ascii_control() || b"\"\\/".contains(it))
        {
            self.json.push(&text[..at])?;
            match ESCAPES.iter().find(|(_, byte)| *byte == text[at]) {
                Some((letter, _)) => self.json.push([b'\\', *letter])?,
                None => self.json.push(format!("\\u{:04x}", text[at]))?,
            }
            text = &text[at + 1..];
        }
        self.json.push(text)?;
        Ok(self.json.push("\"")?)
    }
}

/// Escape sequences: the character after the backslash, and the byte that it stands for.
const ESCAPES: [(u8, u8); 8] = [
    (b'"', b'"'),
    (b'\\', b'\\'),
    (b'/', b'/'),
    (b'b', 8),
    (b't', 9),
    (b'n', 10),
    (b'f', 12),
    (b'r', 13),
];

fn cannot_serialise(value: &Value, why: &str) -> NativeError {
    format!("Cannot serialise {}: {why}", type_name(value)).into()
}
