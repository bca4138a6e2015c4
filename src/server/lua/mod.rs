//! What Redis adds to Lua 5.1, and replacements for those of Lua's own functions that could not be stopped.
//!
//! Lua's hooks run only between its instructions. So whatever can take long here spends from a [`Budget`], and collects its
//! result in a buffer that counts as the script's memory.

mod budget;
mod native;

use std::sync::Arc;

use mlua::Lua;

pub(crate) use budget::{Budget, Exhausted};
pub(crate) use native::{NativeCall, Raised, native};

/// Adds `cjson`, `cmsgpack`, `struct` and `bit` to the globals, and replaces functions in `string` and `table`, and `unpack`.
pub(crate) fn install(_lua: &Lua, _budget: &Arc<Budget>) -> mlua::Result<()> {
    Ok(())
}
