//! A sandboxed Lua interpreter and its compiled scripts.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use mlua::{Function, HookTriggers, Lua, LuaOptions, RegistryKey, StdLib, Table, Value, VmState};

use super::replies::ReplyFields;
use super::{LuaScript, ScriptName, host};
use crate::runtime::free_memory::{self, Demand};
use crate::runtime::random::SplitMix64;
use crate::server::lua::{
    self, Exhausted, NativeCall, NativeError, READ_ONLY_FIELD, ScriptBudget, SharedJsonSettings,
    memory_reporter, native,
};
use crate::server::request_error::{RequestError, refuse};

/// The memory limit of an interpreter, in bytes. It also limits how much a script may write or
/// return.
pub(super) const MEMORY_MAX: usize = 64 << 20;

/// The memory that an idle interpreter may keep, in bytes. A script that blocks other clients may
/// use twice this amount. That limit keeps strings and tables small, so that no single instruction
/// is slow.
const IDLE_MEMORY_MAX: usize = 4 << 20;
pub(super) const SHORT_MEMORY_MAX: usize = 2 * IDLE_MEMORY_MAX;

/// The number of Lua instructions between two checks of the script's budget. A single instruction
/// can be slow, because it may copy a large string.
const INSTRUCTIONS_UNCHECKED: u32 = 100;

/// Lua's error message when it reaches its memory limit.
const NO_MEMORY: &str = "not enough memory";

/// The chunk name of the sandbox code. Error positions skip chunks whose name starts with `=`.
const SANDBOX: &str = "=sandbox";

#[derive(Debug)]
pub(super) struct Interpreter {
    pub(super) lua: Lua,
    pub(super) budget: Arc<ScriptBudget>,
    pub(super) fields: ReplyFields,
    /// The sandbox's Lua function that compiles a script.
    compile: Function,
    /// The sandbox's Lua function that runs a compiled script.
    run: Function,
    compiled: HashMap<ScriptName, RegistryKey>,
    json_settings: SharedJsonSettings,
    /// The state of `math.random`.
    random_state: Arc<AtomicU64>,
    /// The source of each script's initial `random_state`.
    seeds: SplitMix64,
}

impl Interpreter {
    pub(super) fn new(seed: u64) -> mlua::Result<Interpreter> {
        let libraries = StdLib::STRING | StdLib::TABLE | StdLib::MATH | StdLib::OS;
        let lua = Lua::new_with(libraries, LuaOptions::new())?;
        let budget = Arc::new(ScriptBudget::new(MEMORY_MAX));
        let json_settings = lua::install(&lua, &budget)?;
        let random_state = Arc::new(AtomicU64::new(0));
        install_random(&lua, &budget, Arc::clone(&random_state))?;
        lua.globals().raw_set("redis", host::library(&lua, &budget)?)?;

        let helpers = (
            native(&lua, &budget, must_stop)?,
            native(&lua, &budget, script_position)?,
            memory_reporter(&lua, &budget)?,
            lua.create_string(READ_ONLY_FIELD.to_bytes())?,
        );
        let sandbox = lua.load(include_str!("sandbox.lua")).set_name(SANDBOX);
        let (compile, run, digits) = sandbox.call(helpers)?;

        let checked = Arc::clone(&budget);
        let triggers = HookTriggers::new().every_nth_instruction(INSTRUCTIONS_UNCHECKED);
        lua.set_global_hook(triggers, move |_, _| {
            checked.check().map(|()| VmState::Continue).map_err(mlua::Error::external)
        })?;

        let fields = ReplyFields::new(&lua, digits)?;
        Ok(Interpreter {
            lua,
            budget,
            fields,
            compile,
            run,
            compiled: HashMap::new(),
            json_settings,
            random_state,
            seeds: SplitMix64::new(seed),
        })
    }

    /// Sets the time for the next script, and resets all state that the last script could change.
    pub(super) fn start(&mut self, time: Duration) {
        self.json_settings.reset();
        self.random_state.store(self.seeds.next_u64(), Ordering::Relaxed);
        self.budget.start(time);
    }

    pub(super) fn limit_memory(&mut self, memory_max: usize) {
        let limited = self.lua.set_memory_limit(memory_max);
        limited.expect("setting a memory limit fails only when mlua is built as a Lua module");
    }

    /// Whether the process has the memory to convert a reply of this size into Lua values.
    pub(super) fn has_room_for(&self, size: usize) -> bool {
        self.lua.used_memory() + size < IDLE_MEMORY_MAX / 2
            || free_memory::has_room(size, Demand::Bulk)
    }

    /// Runs `make`, which converts `size` bytes into Lua values. If memory use is far below the
    /// memory limit, the limit is disabled while `make` runs. This is faster: with a limit set,
    /// `mlua` makes a protected call for each value, which costs a sixth of a short script's time.
    pub(super) fn with_relaxed_limit<T>(&self, size: usize, make: impl FnOnce() -> T) -> T {
        let is_far = size <= 4096 && self.lua.used_memory() < IDLE_MEMORY_MAX;
        if !is_far {
            return make();
        }

        let limit = self.lua.set_memory_limit(0);
        let result = make();
        if let Ok(limit) = limit {
            let _ = self.lua.set_memory_limit(limit);
        }
        result
    }

    /// Returns the interpreter for reuse, unless it retains too much memory.
    pub(super) fn into_reusable(self) -> Option<Interpreter> {
        if self.lua.used_memory() < IDLE_MEMORY_MAX {
            return Some(self);
        }
        self.lua.gc_collect().ok()?;
        (self.lua.used_memory() < IDLE_MEMORY_MAX / 2).then_some(self)
    }

    /// Compiles a script, unless that was done before.
    pub(super) fn compile(&mut self, script: &LuaScript) -> Result<(), RequestError> {
        if self.compiled.contains_key(&script.name) {
            return Ok(());
        }
        let text = mlua::LuaString::wrap(&script.body);
        match self.checked(self.compile.call((text, "@user_script")))? {
            (Value::Function(function), Value::Nil) => {
                let key = self.checked(self.lua.create_registry_value(function))?;
                self.compiled.insert(script.name, key);
                Ok(())
            }
            (_, why) => {
                let why = why.as_string().map(|why| why.to_string_lossy()).unwrap_or_default();
                refuse(format!("ERR Error compiling script (new function): {why}"))
            }
        }
    }

    /// Runs a compiled script and returns its result. A script error is returned as a table with an
    /// `err` field.
    pub(super) fn run(&self, script: &LuaScript, keys: Table, args: Table) -> mlua::Result<Value> {
        let (result, error, place): (Value, Option<mlua::BString>, Option<mlua::BString>) =
            self.run.call((&self.compiled[&script.name], keys, args))?;
        let Some(mut error) = error else { return Ok(result) };
        if let Some(place) = place {
            error.extend([&b" script: "[..], &script.name, b", on ", &place, b"."].concat());
        }
        self.lua.create_table_from([("err", error)]).map(Value::Table)
    }

    /// Converts an interpreter failure to a request error. If the script exhausted its budget, the
    /// error gives the first reason that the budget recorded.
    pub(super) fn checked<T>(
        &self,
        done: Result<T, impl Into<NativeError>>,
    ) -> Result<T, RequestError> {
        done.map_err(|error| match error.into() {
            NativeError::Exhausted(why) => {
                RequestError::plain(self.budget.exhaust(why).to_string())
            }
            NativeError::Text(why) | NativeError::Argument(_, why) => RequestError::plain(why),
            NativeError::Value(_) => RequestError::plain("the script failed".to_owned()),
        })
    }
}

/// Returns whether the script must stop after it has caught an error. That error is the first Lua
/// argument.
fn must_stop(call: &NativeCall<'_>) -> Result<bool, NativeError> {
    // When an allocation fails inside `mlua`, the error arrives as a userdata value. The function
    // that caught the error has already reported any other failed allocation.
    if matches!(call.get(1), Value::Error(error) if error.to_string().contains(NO_MEMORY)) {
        call.budget.exhaust(Exhausted::Memory);
    }
    Ok(call.budget.check().is_err())
}

/// Returns the script's current position, as in `@user_script:7`.
fn script_position(call: &NativeCall<'_>) -> Result<Option<String>, NativeError> {
    let position_of = |frame: &mlua::debug::Debug<'_>| {
        let source = frame.source().source.filter(|source| !source.starts_with('='))?;
        Some(format!("{source:.1000}:{}", frame.current_line()?))
    };
    Ok((0..20).find_map(|level| call.lua.inspect_stack(level, position_of)?))
}

/// Replaces the C library's random number generator, which all users would share, with Redis's
/// `rand48`.
fn install_random(
    lua: &Lua,
    budget: &Arc<ScriptBudget>,
    state: Arc<AtomicU64>,
) -> mlua::Result<()> {
    let seeded = Arc::clone(&state);
    let seed = move |call: &NativeCall<'_>| {
        seeded.store(u64::from(call.number(1)? as i64 as u32) << 16 | 0x330e, Ordering::Relaxed);
        Ok(())
    };

    let random = move |call: &NativeCall<'_>| {
        let next = state.load(Ordering::Relaxed).wrapping_mul(0x5_deec_e66d).wrapping_add(11);
        state.store(next, Ordering::Relaxed);
        let most = i32::MAX as u64;
        let fraction = ((next >> 17 & most) % most) as f64 / most as f64;
        let (low, high) = match call.arguments.len() {
            0 => return Ok(fraction),
            1 => (1.0, call.number(1)?.trunc()),
            2 => (call.number(1)?.trunc(), call.number(2)?.trunc()),
            _ => return Err("wrong number of arguments".into()),
        };
        if low <= high {
            Ok((fraction * (high - low + 1.0)).floor() + low)
        } else {
            Err(NativeError::Argument(call.arguments.len(), "interval is empty".to_owned()))
        }
    };

    let math: Table = lua.globals().raw_get("math")?;
    math.raw_set("randomseed", native(lua, budget, seed)?)?;
    math.raw_set("random", native(lua, budget, random)?)
}
