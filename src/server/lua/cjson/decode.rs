//! `cjson.decode`. Unlike `serde_json`, it accepts arbitrary bytes in strings and parses numbers as
//! C does. Its error messages are visible to scripts.

use mlua::{Table, Value};

use super::{ESCAPES, VALUE_STEPS};
use crate::server::lua::pattern::before_nul;
use crate::server::lua::{NativeCall, NativeError};

enum JsonToken {
    /// One of `{}[],:`, or 0 at the end.
    Punct(u8),
    Scalar(Value),
    Invalid(&'static str),
}

struct JsonDecoder<'a> {
    call: &'a NativeCall<'a>,
    json: &'a [u8],
    /// Whether to accept numbers that are valid in C but not in JSON.
    is_lax: bool,
    offset: usize,
    /// The offset of the last token, or of the error in it.
    token_offset: usize,
}

pub(super) fn decode(
    call: &NativeCall<'_>,
    depth_max: usize,
    is_lax: bool,
) -> Result<Value, NativeError> {
    let json = call.string(1)?.as_bytes();
    if let [0, _, ..] | [_, 0, ..] = json[..] {
        return Err("JSON parser does not support UTF-16 or UTF-32".into());
    }
    JsonDecoder { call, json: before_nul(&json), is_lax, offset: 0, token_offset: 0 }.run(depth_max)
}

impl JsonDecoder<'_> {
    fn run(&mut self, depth_max: usize) -> Result<Value, NativeError> {
        // The open tables, each with the key of its next value. In an array, the key is a number.
        let mut open: Vec<(Table, Value)> = Vec::new();
        let mut token = self.token()?;
        loop {
            // Inside an object, a key and a colon precede the value.
            if let Some((_, key)) = open.last_mut()
                && !key.is_integer()
            {
                match token {
                    JsonToken::Scalar(name @ Value::String(_)) => *key = name,
                    other => return Err(self.unexpected(&other, "object key string")),
                }
                match self.token()? {
                    JsonToken::Punct(b':') => token = self.token()?,
                    other => return Err(self.unexpected(&other, "colon")),
                }
            }

            let mut value = match token {
                JsonToken::Scalar(value) => value,
                JsonToken::Punct(sign @ (b'[' | b'{')) => {
                    if open.len() >= depth_max {
                        let depth = open.len() + 1;
                        let at = self.offset;
                        let why = format!(
                            "Found too many nested data structures ({depth}) at character {at}"
                        );
                        return Err(why.into());
                    }
                    let table = self.call.lua.create_table()?;
                    token = self.token()?;
                    let closing = if sign == b'[' { b']' } else { b'}' };
                    if !matches!(token, JsonToken::Punct(next) if next == closing) {
                        let first_key = if sign == b'[' { Value::Integer(1) } else { Value::Nil };
                        open.push((table, first_key));
                        continue;
                    }
                    Value::Table(table)
                }
                other => return Err(self.unexpected(&other, "value")),
            };

            // Store the value in its table, and close every table that ends here.
            token = loop {
                let after = self.token()?;
                let Some((table, key)) = open.pop() else {
                    let JsonToken::Punct(0) = after else {
                        return Err(self.unexpected(&after, "the end"));
                    };
                    return Ok(value);
                };
                table.raw_set(&key, value)?;
                match (&after, key.as_integer()) {
                    (JsonToken::Punct(b','), index) => {
                        open.push((table, index.map_or(Value::Nil, |it| Value::Integer(it + 1))));
                        break self.token()?;
                    }
                    (JsonToken::Punct(b']'), Some(_)) | (JsonToken::Punct(b'}'), None) => {
                        value = Value::Table(table);
                    }
                    (_, Some(_)) => return Err(self.unexpected(&after, "comma or array end")),
                    (_, None) => return Err(self.unexpected(&after, "comma or object end")),
                }
            };
        }
    }

    fn token(&mut self) -> Result<JsonToken, NativeError> {
        let blanks =
            self.json[self.offset..].iter().take_while(|it| b" \t\n\r".contains(it)).count();
        self.call.budget.spend(VALUE_STEPS + blanks)?;
        self.offset += blanks;
        self.token_offset = self.offset;

        let (size, token) = match self.json[self.offset..] {
            [] => (0, JsonToken::Punct(0)),
            [sign @ (b'{' | b'}' | b'[' | b']' | b',' | b':'), ..] => (1, JsonToken::Punct(sign)),
            [b't', b'r', b'u', b'e', ..] => (4, JsonToken::Scalar(Value::Boolean(true))),
            [b'f', b'a', b'l', b's', b'e', ..] => (5, JsonToken::Scalar(Value::Boolean(false))),
            [b'n', b'u', b'l', b'l', ..] => (4, JsonToken::Scalar(Value::NULL)),
            [b'"', ..] => return self.string(),
            _ => return self.number(),
        };
        self.offset += size;
        Ok(token)
    }

    fn string(&mut self) -> Result<JsonToken, NativeError> {
        let mut text = self.call.buffer();
        self.offset += 1;
        let why = loop {
            let rest = &self.json[self.offset..];
            let size = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
            text.push(&rest[..size])?;
            self.offset += size;
            match &rest[size..] {
                [] => break "unexpected end of string",
                [b'"', ..] => {
                    self.offset += 1;
                    return Ok(JsonToken::Scalar(self.call.text(&text)?));
                }
                escapes @ [_, b'u', ..] => {
                    let units = escapes.as_chunks().0.iter().map_while(code_unit);
                    let Some(Ok(character)) = char::decode_utf16(units).next() else {
                        break "invalid unicode escape code";
                    };
                    text.push(character.encode_utf8(&mut [0; 4]))?;
                    self.offset += 6 * character.len_utf16();
                }
                escape => {
                    let known = ESCAPES.iter().find(|(letter, _)| escape.get(1) == Some(letter));
                    let Some((_, byte)) = known else { break "invalid escape code" };
                    text.push([*byte])?;
                    self.offset += 2;
                }
            }
        };

        self.token_offset = self.offset;
        Ok(JsonToken::Invalid(why))
    }

    /// Parses the longest number at the current offset, as C's `strtod` does.
    fn number(&mut self) -> Result<JsonToken, NativeError> {
        let rest = &self.json[self.offset..];
        let unsigned = rest.strip_prefix(b"-").unwrap_or(rest);
        let begins =
            |word: &[u8]| unsigned.get(..3).is_some_and(|it| it.eq_ignore_ascii_case(word));
        let is_invalid = rest[0] == b'+'
            || matches!(unsigned, [b'0', b'x' | b'X' | b'0'..=b'9', ..])
            || begins(b"inf")
            || begins(b"nan");
        let is_allowed = !is_invalid || self.is_lax;
        if !(matches!(rest[0], b'-' | b'0'..=b'9') || (is_invalid && is_allowed)) {
            return Ok(JsonToken::Invalid("invalid token"));
        }
        if !is_allowed {
            return Ok(JsonToken::Invalid("invalid number"));
        }

        let size_max =
            rest.iter().take_while(|it| it.is_ascii_alphanumeric() || b"+-.".contains(it));
        for size in (1..=size_max.count()).rev() {
            self.call.budget.spend(size)?;
            let number = match String::from_utf8_lossy(&rest[..size]).parse() {
                Ok(decimal) => Some(decimal),
                Err(_) => self.call.lua.coerce_number(self.call.text(&rest[..size])?)?,
            };
            if let Some(number) = number {
                self.offset += size;
                return Ok(JsonToken::Scalar(Value::Number(number)));
            }
        }
        Ok(JsonToken::Invalid("invalid number"))
    }

    fn unexpected(&self, token: &JsonToken, expected: &str) -> NativeError {
        let found = match token {
            JsonToken::Punct(b'{') => "T_OBJ_BEGIN",
            JsonToken::Punct(b'}') => "T_OBJ_END",
            JsonToken::Punct(b'[') => "T_ARR_BEGIN",
            JsonToken::Punct(b']') => "T_ARR_END",
            JsonToken::Punct(b',') => "T_COMMA",
            JsonToken::Punct(b':') => "T_COLON",
            JsonToken::Punct(_) => "T_END",
            JsonToken::Scalar(Value::String(_)) => "T_STRING",
            JsonToken::Scalar(Value::Number(_)) => "T_NUMBER",
            JsonToken::Scalar(Value::Boolean(_)) => "T_BOOLEAN",
            JsonToken::Scalar(_) => "T_NULL",
            JsonToken::Invalid(why) => why,
        };
        let at = self.token_offset + 1;
        format!("Expected {expected} but found {found} at character {at}").into()
    }
}

/// Parses an escape of the form `\uXXXX` as a UTF-16 code unit.
fn code_unit(escape: &[u8; 6]) -> Option<u16> {
    let mut unit = 0;
    for digit in escape.strip_prefix(b"\\u")? {
        unit = unit << 4 | char::from(*digit).to_digit(16)? as u16;
    }
    Some(unit)
}
