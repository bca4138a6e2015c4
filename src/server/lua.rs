//! The libraries that Redis adds to Lua 5.1, and interruptible replacements for some built-in
//! functions.
//!
//! Invariants:
//! - Lua's hooks run only between instructions. Every function here that can be slow therefore
//!   charges a [`ScriptBudget`], and builds its result in a buffer that is charged to the script's
//!   memory.
//! - Recursion depth is bounded whatever a script does, so the stack of any thread is large enough.

mod bit;
mod budget;
mod cjson;
mod cmsgpack;
mod guards;
mod native;
mod pattern;
mod records;
mod strings;
#[cfg(test)]
mod tests;

use std::sync::Arc;

use mlua::{IntoLuaMulti, Lua, Table, Value};

pub(crate) use budget::{Exhausted, ScriptBudget, VALUE_STEPS};
pub(crate) use cjson::SharedJsonSettings;
pub(crate) use native::{NativeCall, NativeError, READ_ONLY_FIELD, memory_reporter, native};

/// The maximum number of values that a function returns. Rust code can hold fewer than 8,000 Lua
/// values at a time.
const RESULTS_MAX: usize = 7900;

/// Adds `cjson`, `cmsgpack`, `struct` and `bit` to the globals, and replaces the built-in functions
/// that cannot be interrupted. The globals must still be unmodified.
///
/// Returns the settings of `cjson`, which are the only state of these libraries.
pub(crate) fn install(lua: &Lua, budget: &Arc<ScriptBudget>) -> mlua::Result<SharedJsonSettings> {
    // This step comes first, because `string.gsub` keeps a reference to `pcall`.
    native::report_caught_memory_errors(lua, budget)?;
    let globals = lua.globals();
    let library = |name: &str| {
        let table = match globals.get::<Option<Table>>(name)? {
            Some(table) => table,
            None => lua.create_table()?,
        };
        globals.set(name, &table)?;
        mlua::Result::Ok(LuaLibrary { lua, budget, table })
    };

    bit::install(&library("bit")?)?;
    let json_settings = cjson::install(&library("cjson")?)?;
    cmsgpack::install(&library("cmsgpack")?)?;
    records::install(&library("struct")?)?;
    strings::install(&library("string")?)?;
    guards::install(lua, budget)?;
    Ok(json_settings)
}

/// A table that is being filled with functions.
struct LuaLibrary<'a> {
    lua: &'a Lua,
    budget: &'a Arc<ScriptBudget>,
    table: Table,
}

impl LuaLibrary<'_> {
    fn add<R: IntoLuaMulti>(
        &self,
        name: &str,
        body: impl Fn(&NativeCall<'_>) -> Result<R, NativeError> + Send + 'static,
    ) -> mlua::Result<()> {
        self.table.set(name, native(self.lua, self.budget, body)?)
    }
}

/// Returns the number of keys in a table, and the highest key if all keys are positive integers.
pub(crate) fn shape_of(
    budget: &ScriptBudget,
    table: &Table,
) -> Result<(u64, Option<u64>), NativeError> {
    // Check the clock, because a table whose entries were all removed takes as long to traverse as
    // when it was full.
    budget.check()?;

    let mut count = 0;
    let mut last = Some(0);
    table.for_each(|key: Value, _: bool| {
        // Finding the next key is slow if many keys have the same hash.
        budget.spend(VALUE_STEPS).map_err(mlua::Error::external)?;
        let index = key.as_u64().filter(|index| *index > 0);
        count += 1;
        last = match (last, index) {
            (Some(last), Some(index)) => Some(index.max(last)),
            _ => None,
        };
        Ok(())
    })?;
    Ok((count, last))
}
