//! The time and memory budget of the script that runs in an interpreter.

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use mlua::Lua;
use parking_lot::Mutex;

/// The clock is read after this many steps. A step is roughly the cost of examining one byte.
const STEPS_UNCHECKED_MAX: usize = 1 << 14;

/// The cost of fetching or creating one Lua value, in steps.
pub(crate) const VALUE_STEPS: usize = 64;

/// Lua 5.1 hashes every byte of a string up to this size, but only a sample of a longer string.
const FULLY_HASHED_SIZE_MAX: usize = 31;

/// The cost of creating a longer string, in steps. Lua compares the new string with every string
/// that has the same sample of bytes, and there can be tens of thousands of them.
const LONG_STRING_STEPS: usize = STEPS_UNCHECKED_MAX / 8;

/// The limits of one interpreter. Once a limit is reached, every check fails until the next
/// `start`, so `pcall` cannot suppress the error.
#[derive(Debug)]
pub(crate) struct ScriptBudget {
    deadline: Mutex<Result<Instant, Exhausted>>,
    steps: AtomicUsize,
    memory_max: usize,
    /// The total size of all [`LuaBuffer`]s, which Lua's own memory accounting does not include.
    buffered: AtomicUsize,
}

/// Why a script must end.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum Exhausted {
    #[error("the script exceeded its time limit")]
    Time,
    #[error("not enough memory")]
    Memory,
    #[error("the script was stopped")]
    Stopped,
    #[error("the script was aborted because one of its commands cannot run now")]
    Refused,
}

#[allow(clippy::disallowed_methods, reason = "a script's time is real time")]
impl ScriptBudget {
    /// Creates a budget with no time left. The interpreter's own memory limit must also be
    /// `memory_max`.
    pub(crate) fn new(memory_max: usize) -> ScriptBudget {
        let deadline = Mutex::new(Err(Exhausted::Time));
        ScriptBudget { deadline, steps: 0.into(), memory_max, buffered: 0.into() }
    }

    /// Resets the budget for the next script.
    pub(crate) fn start(&self, time: Duration) {
        *self.deadline.lock() = Ok(Instant::now() + time);
    }

    /// Stops the script, from any thread. The first reason given is kept and returned.
    pub(crate) fn exhaust(&self, why: Exhausted) -> Exhausted {
        let mut deadline = self.deadline.lock();
        let first = deadline.err().unwrap_or(why);
        *deadline = Err(first);
        first
    }

    /// Why the script was stopped, if it was. Does not read the clock.
    pub(crate) fn exhausted(&self) -> Option<Exhausted> {
        self.deadline.lock().err()
    }

    /// Checks that the script may continue.
    pub(crate) fn check(&self) -> Result<(), Exhausted> {
        let deadline = (*self.deadline.lock())?;
        if Instant::now() < deadline { Ok(()) } else { Err(self.exhaust(Exhausted::Time)) }
    }

    /// Charges `steps` of work, and checks the budget periodically. Cheap enough for inner loops.
    #[inline]
    pub(crate) fn spend(&self, steps: usize) -> Result<(), Exhausted> {
        let steps = self.steps.load(Relaxed).saturating_add(steps);
        if steps > STEPS_UNCHECKED_MAX {
            self.check()?;
        }
        self.steps.store(if steps > STEPS_UNCHECKED_MAX { 0 } else { steps }, Relaxed);
        Ok(())
    }

    /// Charges the creation of a Lua string of `size` bytes.
    #[inline]
    pub(crate) fn spend_on_string(&self, size: usize) -> Result<(), Exhausted> {
        let steps = if size > FULLY_HASHED_SIZE_MAX { LONG_STRING_STEPS } else { VALUE_STEPS };
        self.spend(steps + size)
    }

    /// Returns an empty buffer that is charged to the memory of the script in `lua`.
    pub(crate) fn buffer<'a>(&'a self, lua: &'a Lua) -> LuaBuffer<'a> {
        LuaBuffer { bytes: Vec::new(), lua, budget: self }
    }
}

/// A buffer for building a Lua string.
pub(crate) struct LuaBuffer<'a> {
    bytes: Vec<u8>,
    lua: &'a Lua,
    budget: &'a ScriptBudget,
}

impl LuaBuffer<'_> {
    pub(crate) fn push(&mut self, bytes: impl AsRef<[u8]>) -> Result<(), Exhausted> {
        let bytes = bytes.as_ref();
        let budget = self.budget;
        budget.spend(1 + bytes.len())?;

        let had = self.bytes.capacity();
        if bytes.len() > had - self.bytes.len() {
            let more = bytes.len().max(had / 4).max(256);
            if self.lua.used_memory() + budget.buffered.load(Relaxed) + more > budget.memory_max {
                return Err(budget.exhaust(Exhausted::Memory));
            }
            self.bytes.reserve_exact(more);
            budget.buffered.fetch_add(self.bytes.capacity() - had, Relaxed);
        }
        self.bytes.extend_from_slice(bytes);
        Ok(())
    }
}

impl std::ops::Deref for LuaBuffer<'_> {
    type Target = [u8];

    fn deref(&self) -> &[u8] {
        &self.bytes
    }
}

impl Drop for LuaBuffer<'_> {
    fn drop(&mut self) {
        self.budget.buffered.fetch_sub(self.bytes.capacity(), Relaxed);
    }
}
