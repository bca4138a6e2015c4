//! Rust functions that behave like C functions for scripts: they take arguments and raise errors in
//! the same way.
//!
//! `mlua` raises errors as userdata, but scripts expect a table, or a string that includes the line
//! number.
#![allow(unsafe_code, reason = "only a C function can raise any value in its caller's name")]

use std::ffi::c_int;
use std::sync::Arc;

use mlua::{Function, IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value, ffi};

use super::budget::{Exhausted, LuaBuffer, ScriptBudget, VALUE_STEPS};

/// The maximum total size of the arguments to a built-in function that `guard` has wrapped. Without
/// a limit, a script could pass one long string thousands of times, which takes minutes to read.
const GUARDED_SIZE_MAX: usize = 32 << 20;

/// An error of a native function.
#[derive(Debug)]
pub(crate) enum NativeError {
    /// A message, which is raised with the caller's position in the script as a prefix.
    Text(String),
    /// A message about the argument with this number, counted from 1.
    Argument(usize, String),
    /// Any Lua value, raised unchanged.
    Value(Value),
    Exhausted(Exhausted),
}

impl From<Exhausted> for NativeError {
    fn from(why: Exhausted) -> NativeError {
        NativeError::Exhausted(why)
    }
}

impl From<&str> for NativeError {
    fn from(text: &str) -> NativeError {
        NativeError::Text(text.to_owned())
    }
}

impl From<String> for NativeError {
    fn from(text: String) -> NativeError {
        NativeError::Text(text)
    }
}

impl From<mlua::Error> for NativeError {
    fn from(error: mlua::Error) -> NativeError {
        match error {
            mlua::Error::MemoryError(_) => Exhausted::Memory.into(),
            other => NativeError::Text(other.to_string()),
        }
    }
}

/// One call of a native function. Arguments are counted from 1.
pub(crate) struct NativeCall<'a> {
    pub(crate) lua: &'a Lua,
    pub(crate) budget: &'a Arc<ScriptBudget>,
    pub(crate) arguments: MultiValue,
}

impl NativeCall<'_> {
    /// Returns an argument, or `nil` if it is missing.
    pub(crate) fn get(&self, number: usize) -> &Value {
        self.arguments.get(number - 1).unwrap_or(&Value::Nil)
    }

    /// Returns a string argument. A number is converted to a string.
    pub(crate) fn string(&self, number: usize) -> Result<LuaString, NativeError> {
        let string = self.lua.coerce_string(self.get(number).clone())?;
        string.ok_or_else(|| self.expected(number, "string"))
    }

    /// Returns a number argument. A numeric string is converted to a number.
    pub(crate) fn number(&self, number: usize) -> Result<f64, NativeError> {
        if let Value::String(text) = self.get(number) {
            self.budget.spend(text.as_bytes().len())?;
        }
        let value = self.lua.coerce_number(self.get(number).clone())?;
        value.ok_or_else(|| self.expected(number, "number"))
    }

    /// Returns a number argument truncated to an integer, or `default` for `nil`.
    pub(crate) fn integer_or(&self, number: usize, default: i64) -> Result<i64, NativeError> {
        if self.get(number).is_nil() { Ok(default) } else { Ok(self.number(number)? as i64) }
    }

    pub(crate) fn table(&self, number: usize) -> Result<&Table, NativeError> {
        self.get(number).as_table().ok_or_else(|| self.expected(number, "table"))
    }

    /// Creates a Lua string with these bytes.
    pub(crate) fn text(&self, bytes: &[u8]) -> Result<Value, NativeError> {
        self.budget.spend(VALUE_STEPS + bytes.len())?;
        Ok(Value::String(self.lua.create_string(bytes)?))
    }

    pub(crate) fn buffer(&self) -> LuaBuffer<'_> {
        self.budget.buffer(self.lua)
    }

    pub(crate) fn expected(&self, number: usize, wanted: &str) -> NativeError {
        let found = self.arguments.get(number - 1).map_or("no value", type_name);
        NativeError::Argument(number, format!("{wanted} expected, got {found}"))
    }
}

/// Returns the value if it is a number. `mlua` distinguishes integers from floats, but Lua 5.1 does
/// not.
pub(crate) fn number_of(value: &Value) -> Option<f64> {
    value.as_number().or(value.as_integer().map(|whole| whole as f64))
}

/// The result of Lua's `type` for this value.
pub(crate) fn type_name(value: &Value) -> &'static str {
    match value {
        Value::Integer(_) => "number",
        Value::LightUserData(_) | Value::Error(_) => "userdata",
        other => other.type_name(),
    }
}

/// The body of a native function.
type NativeBody = Box<dyn Fn(&NativeCall<'_>) -> Result<MultiValue, NativeError> + Send>;

/// Wraps a Rust closure as a function for scripts.
pub(crate) fn native<R: IntoLuaMulti>(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    body: impl Fn(&NativeCall<'_>) -> Result<R, NativeError> + Send + 'static,
) -> mlua::Result<Function> {
    let body = move |call: &NativeCall<'_>| Ok(body(call)?.into_lua_multi(call.lua)?);
    raising(lua, &reporting(lua, budget, Box::new(body))?, Value::Nil)
}

/// Wraps a [`reporting`] function as a function for scripts. Unless `state` is `nil`, it is passed
/// before the other arguments.
///
/// Rust code can hold only a few thousand Lua values at a time. A function that a script can create
/// any number of times therefore keeps its values in `state`.
pub(super) fn raising(lua: &Lua, inner: &Function, state: Value) -> mlua::Result<Function> {
    // SAFETY: the stack holds the two upvalues; the closure is left as the result.
    unsafe { lua.exec_raw((inner, state), |it| ffi::lua_pushcclosure(it, return_or_raise, 2)) }
}

/// Wraps a built-in function. If a script calls the function with at least `count` arguments, the
/// `guard` closure first checks and rewrites them.
pub(super) fn guard(
    (lua, budget): (&Lua, &Arc<ScriptBudget>),
    (library, name): (&Table, &str),
    count: usize,
    guard: impl Fn(&NativeCall<'_>) -> Result<MultiValue, NativeError> + Send + 'static,
) -> mlua::Result<()> {
    let original: Function = library.get(name)?;
    let info = original.info();
    assert!(info.what == "C" && info.num_upvalues == 0, "{name} is not Lua's own");
    let upvalues = (reporting(lua, budget, Box::new(guard))?, Value::Nil, original, count);
    // SAFETY: the stack holds the four upvalues; the closure is left as the result.
    let guarded: Function =
        unsafe { lua.exec_raw(upvalues, |it| ffi::lua_pushcclosure(it, guarded, 4))? };
    library.set(name, guarded)
}

/// Creates a Lua function that returns its errors instead of raising them, in the form that
/// [`return_or_raise`] expects. `reporting` is not generic, so it is compiled only once.
pub(super) fn reporting(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    body: NativeBody,
) -> mlua::Result<Function> {
    let budget = Arc::clone(budget);
    lua.create_function(move |lua, arguments| {
        let (kind, error) = match body(&NativeCall { lua, budget: &budget, arguments }) {
            Ok(results) => return Ok((Value::Boolean(true), results)),
            Err(NativeError::Value(value)) => (Value::Boolean(false), value),
            Err(NativeError::Exhausted(why)) => {
                (Value::Boolean(false), lua.pack(budget.exhaust(why).to_string())?)
            }
            Err(NativeError::Text(text)) => (Value::Nil, lua.pack(text)?),
            Err(NativeError::Argument(number, text)) => (lua.pack(number)?, lua.pack(text)?),
        };
        Ok((kind, MultiValue::from_vec(vec![error])))
    })
}

/// Calls its first upvalue, whose first result determines the meaning of the others:
/// - `true`: results to return.
/// - `false`: a value to raise.
/// - `nil`: an error message.
/// - A number: an error message about that argument.
unsafe extern "C-unwind" fn return_or_raise(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua leaves room for 20 values above the arguments, and a message is always a string.
    // An error jumps out of this frame, which owns nothing.
    unsafe {
        for upvalue in [ffi::lua_upvalueindex(2), ffi::lua_upvalueindex(1)] {
            if ffi::lua_type(state, upvalue) != ffi::LUA_TNIL {
                ffi::lua_pushvalue(state, upvalue);
                ffi::lua_insert(state, 1);
            }
        }
        ffi::lua_call(state, ffi::lua_gettop(state) - 1, ffi::LUA_MULTRET);
        match ffi::lua_type(state, 1) {
            ffi::LUA_TNIL => {
                ffi::luaL_where(state, 1);
                ffi::lua_insert(state, 2);
                ffi::lua_concat(state, 2);
                ffi::lua_error(state)
            }
            ffi::LUA_TNUMBER => {
                let number = ffi::lua_tonumber(state, 1) as c_int;
                ffi::luaL_argerror(state, number, ffi::lua_tostring(state, 2))
            }
            _ if ffi::lua_toboolean(state, 1) == 0 => ffi::lua_error(state),
            _ => ffi::lua_gettop(state) - 1,
        }
    }
}

/// Runs the argument check, and then runs the built-in function in the same stack frame. Errors
/// from the built-in function therefore report the script's line number.
unsafe extern "C-unwind" fn guarded(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: the upvalues are the ones set by `guard`, and the original function has no upvalues
    // of its own. A guard returns at most as many values as it received, or three.
    unsafe {
        let strings =
            (1..=ffi::lua_gettop(state)).filter(|it| ffi::lua_type(state, *it) == ffi::LUA_TSTRING);
        if strings.map(|it| ffi::lua_objlen(state, it)).sum::<usize>() > GUARDED_SIZE_MAX {
            ffi::lua_pushstring(state, c"not enough memory".as_ptr());
            ffi::lua_error(state);
        }
        if f64::from(ffi::lua_gettop(state)) >= ffi::lua_tonumber(state, ffi::lua_upvalueindex(4)) {
            return_or_raise(state);
            ffi::lua_remove(state, 1);
        }
        ffi::lua_tocfunction(state, ffi::lua_upvalueindex(3)).map_or(0, |original| original(state))
    }
}
