//! Guards for the built-in Lua functions that could crash, or run for minutes without reaching an
//! instruction hook.
//!
//! Every function without a guard is fast enough: at worst it takes about as long as writing to all
//! of a script's memory once.

use std::sync::Arc;

use mlua::{Function, IntoLuaMulti, Lua, MultiValue, Table, Value};

use super::budget::VALUE_STEPS;
use super::native::{guard, guard_writer};
use super::{NativeCall, NativeError, RESULTS_MAX, ScriptBudget};

/// The maximum number of `nil` elements that one `table.insert` or `table.remove` may shift. A
/// table with few elements can have a length of a billion, and each shifted `nil` can make Lua
/// rehash the table.
const HOLES_MOVED_MAX: i64 = 1000;

pub(super) fn install(lua: &Lua, budget: &Arc<ScriptBudget>) -> mlua::Result<()> {
    let globals = lua.globals();
    let string: Table = globals.get("string")?;
    let table: Table = globals.get("table")?;

    // These functions can be slow because they convert any number of strings to numbers. It is
    // enough to limit the total size of their arguments, which `guard` always does.
    let math: Table = globals.get("math")?;
    for (library, name) in [(&math, "max"), (&math, "min"), (&string, "char"), (&string, "format")]
    {
        guard(lua, budget, library, name, usize::MAX, |_| Ok(MultiValue::new()))?;
    }

    guard(lua, budget, &string, "rep", 2, |call| {
        let text = call.string(1)?;
        let count = if text.as_bytes().is_empty() { 0 } else { call.number(2)? as i32 };
        call.budget.spend(text.as_bytes().len().saturating_mul(count.max(0) as usize))?;
        Ok((text, count).into_lua_multi(call.lua)?)
    })?;

    // Only `insert` can modify a read-only view. A view has no elements to remove or sort.
    guard_writer(lua, budget, &table, "insert", 3, |call| {
        check_shift(call, call.table(1).and(call.number(2))? as i32)
    })?;
    guard(lua, budget, &table, "remove", 2, |call| {
        let length = call.table(1)?.raw_len() as i64;
        let position = call.integer_or(2, length)? as i32;
        check_shift(call, if position < 1 { i32::MAX } else { position })
    })?;

    // Check the number of results here, because Lua's own computation of it can overflow.
    guard(lua, budget, &globals, "unpack", 2, |call| {
        let table = call.table(1)?;
        let clamp = |index: i64| index.clamp(i32::MIN.into(), i32::MAX.into());
        let first = clamp(call.integer_or(2, 1)?);
        let last = clamp(call.integer_or(3, table.raw_len() as i64)?);
        if last - first > 2 * RESULTS_MAX as i64 {
            return Err("too many results to unpack".into());
        }
        Ok((table, first, last).into_lua_multi(call.lua)?)
    })?;

    // These functions call a callback for each element. Instruction hooks run only in Lua code, so
    // wrap a C callback, or the default comparison, in a Lua function.
    let in_lua = "local f = ... \
        if f then return function(a, b) return (f(a, b)) end end \
        return function(a, b) return a < b end";
    for name in ["sort", "foreach", "foreachi"] {
        let in_lua = lua.load(in_lua).set_name(format!("=table.{name}")).into_function()?;
        guard(lua, budget, &table, name, if name == "sort" { 1 } else { 2 }, move |call| {
            let function = match call.get(2) {
                Value::Function(it) if it.info().what == "C" => in_lua.call::<Function>(it)?,
                Value::Nil if name == "sort" => in_lua.call(())?,
                _ => return Ok(call.arguments.clone()),
            };
            Ok((call.get(1), function).into_lua_multi(call.lua)?)
        })?;
    }
    Ok(())
}

/// Checks a call of `table.insert` or `table.remove` that will shift the elements from `position`
/// on. Returns the arguments to pass on.
fn check_shift(call: &NativeCall<'_>, position: i32) -> Result<MultiValue, NativeError> {
    let table = call.table(1)?;
    let first = i64::from(position);
    let last = table.raw_len() as i64;
    call.budget.spend((last - first).max(0) as usize * VALUE_STEPS)?;

    if last - first > HOLES_MOVED_MAX {
        let mut holes = 0;
        for index in first..=last {
            holes += i64::from(table.raw_get::<Value>(index)?.is_nil());
            if holes > HOLES_MOVED_MAX {
                return Err(NativeError::Argument(1, "too many holes to move".into()));
            }
        }
    }

    let mut arguments = call.arguments.clone();
    arguments[1] = Value::Integer(first);
    Ok(arguments)
}
