//! Rust functions that scripts cannot tell from C functions: they take arguments and raise errors in the same way.
//!
//! An error that `mlua` raises is a userdata, where scripts expect a string with their line in it, or a table.
#![allow(unsafe_code, reason = "only a C function can raise any value in its caller's name")]

use std::ffi::c_int;
use std::sync::Arc;

use mlua::{Function, IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value, ffi};

use super::budget::{Budget, Exhausted, LuaBuffer};

/// An error of a native function.
#[derive(Debug)]
pub(crate) enum Raised {
    /// A string, after the place in the script from which the function was called.
    Text(String),
    /// The same, about the argument with this number, counted from 1.
    Argument(usize, String),
    /// Any value, as it is.
    Value(Value),
    Exhausted(Exhausted),
}

impl From<Exhausted> for Raised {
    fn from(why: Exhausted) -> Raised {
        Raised::Exhausted(why)
    }
}

impl From<&str> for Raised {
    fn from(text: &str) -> Raised {
        Raised::Text(text.to_owned())
    }
}

impl From<mlua::Error> for Raised {
    fn from(error: mlua::Error) -> Raised {
        match error {
            mlua::Error::MemoryError(_) => Exhausted::Memory.into(),
            other => Raised::Text(other.to_string()),
        }
    }
}

/// One call of a native function. Arguments are counted from 1.
pub(crate) struct NativeCall<'a> {
    pub(crate) lua: &'a Lua,
    pub(crate) budget: &'a Arc<Budget>,
    pub(crate) arguments: MultiValue,
}

impl NativeCall<'_> {
    /// An argument; `nil` if there are fewer.
    pub(crate) fn get(&self, number: usize) -> &Value {
        self.arguments.get(number - 1).unwrap_or(&Value::Nil)
    }

    /// A string, or a number as one.
    pub(crate) fn string(&self, number: usize) -> Result<LuaString, Raised> {
        let string = self.lua.coerce_string(self.get(number).clone())?;
        string.ok_or_else(|| self.expected(number, "string"))
    }

    /// A number, or a string that is one.
    pub(crate) fn number(&self, number: usize) -> Result<f64, Raised> {
        let value = self.lua.coerce_number(self.get(number).clone())?;
        value.ok_or_else(|| self.expected(number, "number"))
    }

    /// A number without its fraction, or `default` for `nil`.
    pub(crate) fn integer_or(&self, number: usize, default: i64) -> Result<i64, Raised> {
        if self.get(number).is_nil() { Ok(default) } else { Ok(self.number(number)? as i64) }
    }

    pub(crate) fn table(&self, number: usize) -> Result<&Table, Raised> {
        self.get(number).as_table().ok_or_else(|| self.expected(number, "table"))
    }

    pub(crate) fn buffer(&self) -> LuaBuffer<'_> {
        self.budget.buffer(self.lua)
    }

    fn expected(&self, number: usize, wanted: &str) -> Raised {
        let found = self.arguments.get(number - 1).map_or("no value", type_name);
        Raised::Argument(number, format!("{wanted} expected, got {found}"))
    }
}

/// What Lua's `type` says.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) => "userdata",
        other => other.type_name(),
    }
}

/// Makes a function for scripts.
pub(crate) fn native<R: IntoLuaMulti>(
    lua: &Lua,
    budget: &Arc<Budget>,
    body: impl Fn(&NativeCall<'_>) -> Result<R, Raised> + Send + 'static,
) -> mlua::Result<Function> {
    boxed(lua, budget.clone(), Box::new(move |call| Ok(body(call)?.into_lua_multi(call.lua)?)))
}

type NativeBody = Box<dyn Fn(&NativeCall<'_>) -> Result<MultiValue, Raised> + Send>;

/// Not generic, so that it is compiled once.
fn boxed(lua: &Lua, budget: Arc<Budget>, body: NativeBody) -> mlua::Result<Function> {
    let inner = lua.create_function(move |lua, arguments| {
        match body(&NativeCall { lua, budget: &budget, arguments }) {
            Ok(results) => (true, results).into_lua_multi(lua),
            Err(Raised::Value(value)) => (false, value).into_lua_multi(lua),
            Err(Raised::Exhausted(why)) => {
                (false, budget.exhaust(why).to_string()).into_lua_multi(lua)
            }
            Err(Raised::Text(text)) => (0, text).into_lua_multi(lua),
            Err(Raised::Argument(number, text)) => (number, text).into_lua_multi(lua),
        }
    })?;
    // SAFETY: the stack holds `inner`, which becomes the closure's upvalue; the closure is left as the result.
    unsafe { lua.exec_raw(inner, |state| ffi::lua_pushcclosure(state, return_or_raise, 1)) }
}

/// Calls its upvalue, whose first result says what the others are: `true` results, `false` a value to raise, 0 a text, and any
/// other number a text about that argument.
unsafe extern "C-unwind" fn return_or_raise(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua leaves room for 20 values above the arguments, and a text is a string. An error jumps out of this frame, which
    // owns nothing.
    unsafe {
        ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
        ffi::lua_insert(state, 1);
        ffi::lua_call(state, ffi::lua_gettop(state) - 1, ffi::LUA_MULTRET);
        if ffi::lua_type(state, 1) == ffi::LUA_TNUMBER {
            let text = ffi::lua_tostring(state, 2);
            match ffi::lua_tonumber(state, 1) as c_int {
                0 => ffi::luaL_error(state, c"%s".as_ptr(), text),
                number => ffi::luaL_argerror(state, number, text),
            }
        } else if ffi::lua_toboolean(state, 1) == 0 {
            ffi::lua_error(state)
        } else {
            ffi::lua_gettop(state) - 1
        }
    }
}
