//! The fuzz target for the Lua libraries. Each input is interpreted in three ways: as JSON, as
//! MessagePack, and as three lines that hold a pattern or format string, a subject string, and a
//! replacement.

use std::sync::Arc;
use std::time::Duration;

use mlua::{Function, Lua};

use crate::server::lua::{ScriptBudget, install};

const MEMORY_MAX: usize = 16 << 20;

/// The Lua source of the checks. They run Lua's built-in pattern matcher on an input only if our
/// own matcher finished that input within the time limit.
const CHECKS: &str = r#"
local builtin = {find = string.find, match = string.match, gsub = string.gsub, gmatch = string.gmatch}
local function all(gmatch, subject, pattern)
    local found = {}
    for first, second in gmatch(subject, pattern) do found[#found + 1] = first .. ',' .. (second or '') end
    return table.concat(found, ';')
end
local function shown(...)
    local count = select('#', ...)
    local results = {...}
    if not results[2] then return tostring(count) end
    return count .. table.concat(results, ',', 2, count)
end
return function(bytes, is_in_time)
    local pattern, subject, replacement = builtin.match(bytes, '([^\n]*)\n?([^\n]*)\n?(.*)')
    for _, try in ipairs {
        function(it) return it.find(subject, pattern) end,
        function(it) return it.match(subject, pattern, #replacement - 3) end,
        function(it) return it.gsub(subject, pattern, replacement) end,
        function(it) return all(it.gmatch, subject, pattern) end,
    } do
        local ours = shown(pcall(try, string))
        if not is_in_time() then return end
        assert(ours == shown(pcall(try, builtin)), ours)
    end
    pcall(function() struct.pack(pattern, struct.unpack(pattern, subject)) end)
    for decode, encode in pairs {[cjson.decode] = cjson.encode, [cmsgpack.unpack] = cmsgpack.pack} do
        local is_valid, again = pcall(function() return encode((decode(bytes))) end)
        assert(not is_valid or pcall(decode, again) or not is_in_time())
    end
end"#;

/// Checks that our pattern matching gives the same results as Lua's. Also checks that a decoded
/// value can be encoded and then decoded again.
pub(super) fn libraries(bytes: &[u8]) {
    let run = || {
        let lua = Lua::new();
        let budget = Arc::new(ScriptBudget::new(MEMORY_MAX));
        let checks: Function = lua.load(CHECKS).eval()?;
        install(&lua, &budget)?;
        budget.start(Duration::from_millis(200));
        let is_in_time = lua.create_function(move |_, ()| Ok(budget.check().is_ok()))?;
        checks.call::<()>((lua.create_string(bytes)?, is_in_time))
    };
    run().unwrap_or_else(|error| panic!("{error}"));
}
