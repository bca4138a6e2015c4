//! Interruptible versions of `string.find`, `match`, `gmatch` and `gsub`.

use std::ops::Range;

use mlua::{Function, LuaString, MultiValue, Value};

use super::budget::LuaBuffer;
use super::native::{raising, reporting, type_name};
use super::pattern::{Captured, PatternMatcher, before_nul};
use super::{LuaLibrary, NativeCall, NativeError};

pub(super) fn install(string: &LuaLibrary<'_>) -> mlua::Result<()> {
    string.add("find", |call| find(call, /* returns_position */ true))?;
    string.add("match", |call| find(call, /* returns_position */ false))?;

    let next = reporting(string.lua, string.budget, Box::new(next_match))?;
    string.add("gmatch", move |call| {
        let state = call.lua.create_sequence_from([call.string(1)?, call.string(2)?])?;
        Ok(raising(call.lua, &next, Value::Table(state))?)
    })?;
    string.table.set("gfind", string.table.get::<Function>("gmatch")?)?;

    // `pcall` passes a script's error value through unchanged, whereas `mlua` would convert it to a
    // string.
    let pcall: Function = string.lua.globals().get("pcall")?;
    let index = string.lua.load("local t, key = ... return t[key]").set_name("=string.gsub");
    let index = index.into_function()?;
    string.add("gsub", move |call| substitute(call, &pcall, &index))
}

/// Implements `find` if `returns_position` is set, and `match` otherwise.
fn find(call: &NativeCall<'_>, returns_position: bool) -> Result<MultiValue, NativeError> {
    let subject = call.string(1)?.as_bytes();
    let pattern = call.string(2)?.as_bytes();
    let from = call.integer_or(3, 1)?;
    let size = subject.len() as i64;
    let from = if from < 0 { from + size } else { from - 1 }.clamp(0, size) as usize;

    let mut matcher =
        PatternMatcher::new(&subject, &pattern, /* may_anchor */ true, call.budget)?;
    let is_plain = !matches!(call.get(4), Value::Nil | Value::Boolean(false))
        || !before_nul(&pattern).iter().any(|byte| b"^$*+?.([%-".contains(byte));
    let found = if returns_position && is_plain {
        let offset = memchr::memmem::find(&subject[from..], &pattern);
        call.budget.spend(offset.unwrap_or(subject.len() - from))?;
        offset.map(|offset| from + offset..from + offset + pattern.len())
    } else {
        matcher.find(from)?
    };
    let Some(found) = found else { return Ok(vec![Value::Nil].into()) };

    let mut results = captures(call, &subject, &matcher, &found, usize::from(!returns_position))?;
    if returns_position {
        results.push_front(Value::Integer(found.end as i64));
        results.push_front(Value::Integer(found.start as i64 + 1));
    }
    Ok(results)
}

/// The iterator that `gmatch` returns. Its state is a list of the subject, the pattern and the next
/// offset.
fn next_match(call: &NativeCall<'_>) -> Result<MultiValue, NativeError> {
    let state = call.table(1)?;
    let part = |index| state.raw_get::<LuaString>(index).map(|part| part.as_bytes());
    let subject = part(1)?;
    let pattern = part(2)?;
    let mut matcher =
        PatternMatcher::new(&subject, &pattern, /* may_anchor */ false, call.budget)?;
    let from = state.raw_get::<Option<usize>>(3)?.unwrap_or(0);
    let Some(found) = matcher.find(from)? else { return Ok(MultiValue::new()) };
    state.raw_set(3, found.end + usize::from(found.is_empty()))?;
    captures(call, &subject, &matcher, &found, 1)
}

/// `gsub`.
fn substitute(
    call: &NativeCall<'_>,
    pcall: &Function,
    index: &Function,
) -> Result<(Value, i64), NativeError> {
    let subject = call.string(1)?.as_bytes();
    let pattern = call.string(2)?.as_bytes();
    let count_max = call.integer_or(4, i64::MAX)?;
    let template = call.string(3).ok();
    let replacement = call.get(3);
    if template.is_none() && !replacement.is_function() && !replacement.is_table() {
        return Err(NativeError::Argument(3, "string/function/table expected".into()));
    }

    let mut matcher =
        PatternMatcher::new(&subject, &pattern, /* may_anchor */ true, call.budget)?;
    let mut result = call.buffer();
    let mut count = 0;
    let mut copied = 0;
    let mut from = 0;
    while count < count_max
        && (count == 0 || !matcher.is_anchored)
        && let Some(found) = matcher.find(from)?
    {
        result.push(&subject[copied..found.start])?;
        count += 1;
        copied = found.end;
        from = found.end + usize::from(found.is_empty());
        if let Some(template) = &template {
            expand(&template.as_bytes(), &subject, &matcher, &found, &mut result)?;
            continue;
        }

        call.budget.check()?;
        let (is_done, value): (bool, Value) = if replacement.is_table() {
            pcall.call((index, replacement, value_of(call, &subject, matcher.capture(0, &found)?)?))
        } else {
            pcall.call((replacement, captures(call, &subject, &matcher, &found, 1)?))
        }?;
        match value {
            error if !is_done => return Err(NativeError::Value(error)),
            Value::Nil | Value::Boolean(false) => result.push(&subject[found])?,
            value => {
                let name = type_name(&value);
                let text = call.lua.coerce_string(value)?;
                let text = text.ok_or_else(|| format!("invalid replacement value (a {name})"))?;
                result.push(text.as_bytes())?;
            }
        }
    }

    result.push(&subject[copied..])?;
    Ok((call.text(&result)?, count))
}

/// Writes `template`, replacing `%0` with the whole match and `%1` to `%9` with its captures.
fn expand(
    mut template: &[u8],
    subject: &[u8],
    matcher: &PatternMatcher<'_>,
    found: &Range<usize>,
    result: &mut LuaBuffer<'_>,
) -> Result<(), NativeError> {
    while let Some(sign) = memchr::memchr(b'%', template) {
        result.push(&template[..sign])?;
        match template.get(sign + 1).copied().unwrap_or(0) {
            b'0' => result.push(&subject[found.clone()])?,
            digit @ b'1'..=b'9' => match matcher.capture(usize::from(digit - b'1'), found)? {
                Captured::Text(range) => result.push(&subject[range])?,
                Captured::Position(offset) => result.push((offset + 1).to_string())?,
            },
            other => result.push([other])?,
        }
        template = template.get(sign + 2..).unwrap_or_default();
    }
    Ok(result.push(template)?)
}

/// Returns the captures of a match. If there are none and `least` is 1, returns the whole match.
fn captures(
    call: &NativeCall<'_>,
    subject: &[u8],
    matcher: &PatternMatcher<'_>,
    found: &Range<usize>,
    least: usize,
) -> Result<MultiValue, NativeError> {
    let indexes = 0..matcher.capture_count().max(least);
    indexes.map(|index| value_of(call, subject, matcher.capture(index, found)?)).collect()
}

fn value_of(
    call: &NativeCall<'_>,
    subject: &[u8],
    captured: Captured,
) -> Result<Value, NativeError> {
    match captured {
        Captured::Text(range) => call.text(&subject[range]),
        Captured::Position(offset) => Ok(Value::Integer(offset as i64 + 1)),
    }
}
