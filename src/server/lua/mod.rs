//! What Redis adds to Lua 5.1, and replacements for those of Lua's own functions that could not be stopped.
//!
//! Invariants:
//! - Lua's hooks run only between its instructions. So whatever can take long here spends from a [`ScriptBudget`], and collects its
//!   result in a buffer that counts as the script's memory.
//! - No function calls itself as often as a script likes: the stack of any thread is enough.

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

pub(crate) use budget::{Exhausted, ScriptBudget};
pub(crate) use native::{NativeCall, Raised, native};

/// The most values that a function returns: Rust can hold fewer than 8,000 of Lua's at a time.
const RESULTS_MAX: usize = 7900;

/// Adds `cjson`, `cmsgpack`, `struct` and `bit` to the globals, and replaces those of Lua's functions that could not be stopped.
/// The globals must still be Lua's own.
pub(crate) fn install(lua: &Lua, budget: &Arc<ScriptBudget>) -> mlua::Result<()> {
    let globals = lua.globals();
    let library = |name: &str| {
        let table = globals.get::<Option<Table>>(name)?.map_or_else(|| lua.create_table(), Ok)?;
        globals.set(name, &table).map(|()| LuaLibrary { lua, budget, table })
    };
    bit::install(&library("bit")?)?;
    cjson::install(&library("cjson")?)?;
    cmsgpack::install(&library("cmsgpack")?)?;
    records::install(&library("struct")?)?;
    strings::install(&library("string")?)?;
    guards::install(lua, budget)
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
        body: impl Fn(&NativeCall<'_>) -> Result<R, Raised> + Send + 'static,
    ) -> mlua::Result<()> {
        self.table.set(name, native(self.lua, self.budget, body)?)
    }
}

/// How many keys a table has, and the highest if all of them are whole numbers from 1 on.
fn shape_of(call: &NativeCall<'_>, table: &Table) -> Result<(u64, Option<u64>), Raised> {
    // A table that has been emptied takes as long as a full one.
    call.budget.check()?;
    let (mut count, mut last) = (0, Some(0));
    table.for_each(|key: Value, _: bool| {
        let index = key.as_u64().filter(|index| *index > 0);
        (count, last) = (count + 1, last.zip(index).map(|(last, index)| index.max(last)));
        Ok(())
    })?;
    Ok((count, last))
}
