//! Rust functions that behave like C functions for scripts: they take arguments and raise errors in
//! the same way.
//!
//! `mlua` raises errors as userdata, but scripts expect a table, or a string that includes the line
//! number.
#![allow(unsafe_code, reason = "only a C function can raise any value in its caller's name")]

use std::ffi::{CStr, c_int};
use std::sync::Arc;

use mlua::{Function, IntoLuaMulti, Lua, LuaString, MultiValue, Table, Value, ffi};

use super::budget::{Exhausted, LuaBuffer, ScriptBudget};

/// The maximum total size of the arguments to a built-in function that `guard` has wrapped. Without
/// a limit, a script could pass one long string thousands of times, which takes minutes to read.
const GUARDED_SIZE_MAX: usize = 32 << 20;

/// A table is a read-only view if its metatable has this field.
pub(crate) const READ_ONLY_FIELD: &CStr = c"read-only view";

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
        self.budget.spend_on_string(bytes.len())?;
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
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    library: &Table,
    name: &str,
    count: usize,
    guard: impl Fn(&NativeCall<'_>) -> Result<MultiValue, NativeError> + Send + 'static,
) -> mlua::Result<()> {
    install_guard(lua, budget, library, name, count, Box::new(guard), guarded)
}

/// Like [`guard`], for a function that writes to its first argument without calling metamethods.
/// The wrapped function rejects a read-only view.
pub(super) fn guard_writer(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    library: &Table,
    name: &str,
    count: usize,
    guard: impl Fn(&NativeCall<'_>) -> Result<MultiValue, NativeError> + Send + 'static,
) -> mlua::Result<()> {
    install_guard(lua, budget, library, name, count, Box::new(guard), guarded_writer)
}

fn install_guard(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    library: &Table,
    name: &str,
    count: usize,
    guard: NativeBody,
    wrapper: ffi::lua_CFunction,
) -> mlua::Result<()> {
    let guard = reporting(lua, budget, guard)?;
    let original = built_in(library, name)?;
    let upvalues = (guard, Value::Nil, original, count, memory_reporter(lua, budget)?);
    // SAFETY: the stack holds the five upvalues; the closure is left as the result.
    let wrapped: Function =
        unsafe { lua.exec_raw(upvalues, |it| ffi::lua_pushcclosure(it, wrapper, 5))? };
    library.set(name, wrapped)
}

/// Returns a built-in function that can run in the stack frame of another C function.
fn built_in(library: &Table, name: &str) -> mlua::Result<Function> {
    let original: Function = library.get(name)?;
    let info = original.info();
    assert!(info.what == "C" && info.num_upvalues == 0, "{name} is not Lua's own");
    Ok(original)
}

/// Creates a Lua function that records in the budget that the script has run out of memory.
pub(crate) fn memory_reporter(lua: &Lua, budget: &Arc<ScriptBudget>) -> mlua::Result<Function> {
    let budget = Arc::clone(budget);
    lua.create_function(move |_, ()| {
        budget.exhaust(Exhausted::Memory);
        Ok(())
    })
}

/// Replaces `pcall`, `xpcall` and `coroutine.resume` with versions that exhaust the budget when
/// they catch a failed allocation.
///
/// Only the status code identifies that error, because a script can raise the same message. Lua's
/// own functions discard the status code.
pub(super) fn report_caught_memory_errors(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
) -> mlua::Result<()> {
    let globals = lua.globals();
    let reporter = memory_reporter(lua, budget)?;
    let coroutine: Table = globals.get("coroutine")?;
    let replacements: [(&Table, &str, ffi::lua_CFunction); 3] =
        [(&globals, "pcall", pcall), (&globals, "xpcall", xpcall), (&coroutine, "resume", resume)];
    for (library, name, replacement) in replacements {
        let upvalues = (&reporter, built_in(library, name)?);
        // SAFETY: the stack holds the two upvalues; the closure is left as the result.
        let function: Function =
            unsafe { lua.exec_raw(upvalues, |it| ffi::lua_pushcclosure(it, replacement, 2))? };
        library.set(name, function)?;
    }
    Ok(())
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
    // SAFETY: the upvalues are the ones set by `install_guard`, and the original function has no
    // upvalues of its own. A guard returns at most as many values as it received, or three.
    unsafe {
        let strings =
            (1..=ffi::lua_gettop(state)).filter(|it| ffi::lua_type(state, *it) == ffi::LUA_TSTRING);
        if strings.map(|it| ffi::lua_objlen(state, it)).sum::<usize>() > GUARDED_SIZE_MAX {
            ffi::lua_pushvalue(state, ffi::lua_upvalueindex(5));
            ffi::lua_call(state, 0, 0);
            ffi::lua_pushstring(state, c"not enough memory".as_ptr());
            ffi::lua_error(state);
        }

        if f64::from(ffi::lua_gettop(state)) >= ffi::lua_tonumber(state, ffi::lua_upvalueindex(4)) {
            return_or_raise(state);
            ffi::lua_remove(state, 1);
        }
        match ffi::lua_tocfunction(state, ffi::lua_upvalueindex(3)) {
            Some(original) => original(state),
            None => 0,
        }
    }
}

/// Raises an error if the first argument is a read-only view, and otherwise runs [`guarded`].
unsafe extern "C-unwind" fn guarded_writer(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: the upvalues are the ones that `guarded` expects. `luaL_getmetafield` leaves the
    // stack unchanged unless it finds the field.
    unsafe {
        if ffi::luaL_getmetafield(state, 1, READ_ONLY_FIELD.as_ptr()) != ffi::LUA_TNIL {
            ffi::lua_pushstring(state, c"Attempt to modify a readonly table".as_ptr());
            ffi::lua_error(state);
        }
        guarded(state)
    }
}

unsafe extern "C-unwind" fn pcall(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: Lua leaves room for 20 values above the arguments. An error jumps out of this frame,
    // which owns nothing.
    unsafe {
        ffi::luaL_checkany(state, 1);
        // Reserve the slot for the first result.
        ffi::lua_pushnil(state);
        ffi::lua_insert(state, 1);
        let status = ffi::lua_pcall(state, ffi::lua_gettop(state) - 2, ffi::LUA_MULTRET, 0);
        finish_protected_call(state, status)
    }
}

unsafe extern "C-unwind" fn xpcall(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: the stack holds the handler and then the function. An error jumps out of this frame,
    // which owns nothing.
    unsafe {
        ffi::luaL_checkany(state, 2);
        ffi::lua_settop(state, 2);
        ffi::lua_insert(state, 1);
        let status = ffi::lua_pcall(state, 0, ffi::LUA_MULTRET, 1);
        finish_protected_call(state, status)
    }
}

/// Replaces the first stack slot with `true` or `false`, and returns the number of results.
unsafe fn finish_protected_call(state: *mut ffi::lua_State, status: c_int) -> c_int {
    // SAFETY: the caller has reserved the first slot. Lua keeps a few spare slots above the results
    // of a call, and its own `pcall` uses one of them in the same way.
    unsafe {
        report_if_out_of_memory(state, status);
        ffi::lua_pushboolean(state, c_int::from(status == ffi::LUA_OK));
        ffi::lua_replace(state, 1);
        ffi::lua_gettop(state)
    }
}

unsafe extern "C-unwind" fn resume(state: *mut ffi::lua_State) -> c_int {
    // SAFETY: the second upvalue is Lua's own `resume`. It returns only if the first argument is a
    // coroutine, and it leaves that argument on the stack.
    unsafe {
        let Some(original) = ffi::lua_tocfunction(state, ffi::lua_upvalueindex(2)) else {
            return 0;
        };
        let result_count = original(state);
        report_if_out_of_memory(state, ffi::lua_status(ffi::lua_tothread(state, 1)));
        result_count
    }
}

/// Calls the first upvalue, a [`memory_reporter`], if `status` means that an allocation failed. If
/// that call runs out of memory too, the next enclosing protected call reports the error.
unsafe fn report_if_out_of_memory(state: *mut ffi::lua_State, status: c_int) {
    if status == ffi::LUA_ERRMEM {
        // SAFETY: a failed call leaves only its error value, so the stack has room.
        unsafe {
            ffi::lua_pushvalue(state, ffi::lua_upvalueindex(1));
            ffi::lua_call(state, 0, 0);
        }
    }
}
