//! The script cache, and the time limits of scripts.
//!
//! Each user has a separate script cache and separate interpreters. A script first gets a short
//! time slice on the thread that handles its request. If that is not enough, the script is rolled
//! back and restarted on a thread where it does not block other clients' reads. A script that is
//! stopped early is always rolled back.

mod host;
mod interpreter;
mod replies;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use parking_lot::Mutex;

use super::clients::auth::DEFAULT_USER;
use super::clients::client::ClientSession;
use super::commands::CommandContext;
use super::lua::{Exhausted, ScriptBudget};
use super::request_error::{RequestError, over_limit, refuse};
use crate::runtime::Runtime;
use crate::runtime::free_memory::{self, Demand};
use interpreter::{Interpreter, MEMORY_MAX, SHORT_MEMORY_MAX};

/// The longest script, in bytes.
const TEXT_SIZE_MAX: usize = 4 << 20;

/// The size limit of one user's script cache, in bytes.
const CACHE_SIZE_MAX: usize = 16 << 20;
/// The bytes charged for each cached script, in addition to the size of its text.
const CACHE_ENTRY_OVERHEAD: usize = 256;

/// The maximum number of idle interpreters kept per user.
const IDLE_MAX: usize = 2;

/// How long a request's scripts may run on the event loop, in microseconds.
const INLINE_US: u64 = 2000;
/// How long a request's scripts may run on a worker thread for disk reads, in microseconds.
const READING_US: u64 = 100_000;

/// The name of a script: the SHA-1 of its text, in lower-case hexadecimal.
pub(crate) type ScriptName = [u8; 40];

fn name_of(text: &[u8]) -> ScriptName {
    let mut name = [0; 40];
    let digest = ring::digest::digest(&ring::digest::SHA1_FOR_LEGACY_USE_ONLY, text);
    hex::encode_to_slice(digest, &mut name).expect("SHA-1 has 20 bytes");
    name
}

/// A script, and the flags from its shebang line.
#[derive(Debug)]
pub(crate) struct LuaScript {
    pub(crate) name: ScriptName,
    /// The script's text without its shebang (a first line such as `#!lua flags=no-writes`). The
    /// newline after the shebang is kept.
    body: Vec<u8>,
    /// Whether the script may write. `None` if it has no shebang.
    pub(crate) writes: Option<bool>,
}

impl LuaScript {
    /// # Errors
    /// If the script is too long, or its shebang is invalid.
    pub(crate) fn new(text: &[u8]) -> Result<Arc<LuaScript>, RequestError> {
        if text.len() > TEXT_SIZE_MAX {
            return over_limit("ERR the script exceeds the limit of 4 MiB; pass data as arguments");
        }

        let mut writes = None;
        let mut body = text;
        if text.starts_with(b"#!") {
            let Some(end) = text.iter().position(|byte| *byte == b'\n') else {
                return refuse("ERR Invalid script shebang");
            };
            writes = Some(may_write(&String::from_utf8_lossy(&text[..end]))?);
            body = &text[end..];
        }
        Ok(Arc::new(LuaScript { name: name_of(text), body: body.to_vec(), writes }))
    }
}

/// Parses a script's shebang, and returns whether the script may write. The other flags concern
/// features that this server lacks.
fn may_write(line: &str) -> Result<bool, RequestError> {
    const KNOWN: &[&str] =
        &["no-writes", "allow-oom", "allow-stale", "no-cluster", "allow-cross-slot-keys"];
    let mut words = line.split_ascii_whitespace();
    if let Some(engine) = words.next().filter(|engine| *engine != "#!lua") {
        return refuse(format!("ERR Unexpected engine in script shebang: {engine}"));
    }

    let mut writes = true;
    for word in words {
        let Some(flags) = word.strip_prefix("flags=") else {
            return refuse(format!("ERR Unknown lua shebang option: {word}"));
        };
        if flags.is_empty() {
            continue;
        }
        for flag in flags.split(',') {
            if !KNOWN.contains(&flag) {
                return refuse(format!("ERR Unexpected flag in script shebang: {flag}"));
            }
            writes &= flag != "no-writes";
        }
    }
    Ok(writes)
}

/// The scripts of all users.
#[derive(Debug, Default)]
pub(crate) struct Scripts {
    users: Mutex<BTreeMap<String, UserScripts>>,
    /// Whether the server is stopping, so that long-running scripts must be stopped.
    is_closed: AtomicBool,
}

/// A script in a user's cache.
#[derive(Debug)]
struct CachedScript {
    script: Arc<LuaScript>,
    /// Whether the script came from `SCRIPT LOAD`. Such scripts are evicted last.
    is_loaded: bool,
    /// The sequence number of the script's last use.
    last_use: u64,
}

#[derive(Debug, Default)]
struct UserScripts {
    cached: HashMap<ScriptName, CachedScript>,
    size: usize,
    uses: u64,
    idle: Vec<Interpreter>,
    /// The budgets of the long-running scripts in progress: those that were given the full
    /// `lua-time-limit` instead of a short time slice.
    running: Vec<Arc<ScriptBudget>>,
}

fn user_of(session: &ClientSession) -> &str {
    session.user.as_ref().map_or(DEFAULT_USER, |user| &user.name)
}

impl Scripts {
    fn with_user<T>(&self, session: &ClientSession, work: impl FnOnce(&mut UserScripts) -> T) -> T {
        let mut users = self.users.lock();
        match users.get_mut(user_of(session)) {
            Some(own) => work(own),
            None => work(users.entry(user_of(session).to_owned()).or_default()),
        }
    }

    /// Applies `work` to the scripts of the session's user. If that user is an admin without
    /// prefixes, applies it to the scripts of every user.
    fn for_each_permitted(&self, session: &ClientSession, mut work: impl FnMut(&mut UserScripts)) {
        let is_admin = session.user.as_ref().is_none_or(|user| user.is_unrestricted());
        for (name, scripts) in self.users.lock().iter_mut() {
            if is_admin || name == user_of(session) {
                work(scripts);
            }
        }
    }

    /// Finds the user's script with this SHA-1, ignoring case.
    pub(crate) fn find(&self, session: &ClientSession, name: &[u8]) -> Option<Arc<LuaScript>> {
        let name = ScriptName::try_from(name).ok()?.map(|digit| digit.to_ascii_lowercase());
        self.with_user(session, |own| {
            let cached = own.cached.get_mut(&name)?;
            own.uses += 1;
            cached.last_use = own.uses;
            Some(Arc::clone(&cached.script))
        })
    }

    /// Caches a script. If the cache is full, first evicts the lowest-priority scripts until half
    /// of it is free.
    fn cache(&self, session: &ClientSession, script: &Arc<LuaScript>, is_loaded: bool) {
        self.with_user(session, |own| {
            if own.size > CACHE_SIZE_MAX {
                own.evict();
            }

            let cached = own.cached.entry(script.name).or_insert_with(|| {
                own.size += script.body.len() + CACHE_ENTRY_OVERHEAD;
                CachedScript { script: Arc::clone(script), is_loaded: false, last_use: 0 }
            });
            own.uses += 1;
            cached.is_loaded |= is_loaded;
            cached.last_use = own.uses;
        });
    }

    /// Clears the user's script cache, or all caches for an admin.
    pub(crate) fn flush(&self, session: &ClientSession) {
        self.for_each_permitted(session, |own| {
            own.cached = HashMap::new();
            own.size = 0;
            own.idle = Vec::new();
        });
    }

    /// Ends the scripts that are running, and returns whether there were any.
    pub(crate) fn kill(&self, session: &ClientSession) -> bool {
        let mut has_killed = false;
        self.for_each_permitted(session, |own| {
            own.stop();
            has_killed |= !own.running.is_empty();
        });
        has_killed
    }

    /// Stops all long-running scripts, including those that start later.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        for own in self.users.lock().values() {
            own.stop();
        }
    }

    /// The number of long-running scripts in progress.
    pub(crate) fn running(&self) -> usize {
        self.users.lock().values().map(|own| own.running.len()).sum()
    }

    /// The memory for a long-running script that has just begun.
    ///
    /// The others may still grow, and so may the script whose turn it is. If that leaves too little,
    /// the script gets the memory of a short one, and must wait for its own turn to use more.
    fn memory_for_latest(&self, has_turn: bool) -> usize {
        // The previous script's memory may still count as used. Only one script at a time has the turn.
        if has_turn && free_memory::room(Demand::Bulk) < MEMORY_MAX {
            free_memory::refresh();
        }

        let room = free_memory::room(Demand::Bulk);
        if has_turn || room >= (self.running() + 1) * MEMORY_MAX {
            return room.clamp(SHORT_MEMORY_MAX, MEMORY_MAX);
        }
        SHORT_MEMORY_MAX
    }

    /// The number of cached scripts, and their size in bytes.
    pub(crate) fn cache_stats(&self) -> (usize, usize) {
        let users = self.users.lock();
        let count = users.values().map(|own| own.cached.len()).sum();
        let size = users.values().map(|own| own.size).sum();
        (count, size)
    }
}

impl UserScripts {
    fn stop(&self) {
        for budget in &self.running {
            budget.exhaust(Exhausted::Stopped);
        }
    }

    /// Evicts the lowest-priority scripts until about half of the cache is free.
    fn evict(&mut self) {
        let mut all: Vec<_> = self.cached.drain().collect();
        all.sort_unstable_by_key(|(_, cached)| {
            std::cmp::Reverse((cached.is_loaded, cached.last_use))
        });

        self.size = 0;
        for (name, cached) in all {
            if self.size < CACHE_SIZE_MAX / 2 {
                self.size += cached.script.body.len() + CACHE_ENTRY_OVERHEAD;
                self.cached.insert(name, cached);
            }
        }
    }
}

/// Compiles a script and caches it.
pub(crate) fn load(
    call: &mut CommandContext<'_, '_>,
    script: &Arc<LuaScript>,
) -> Result<(), RequestError> {
    within_limits(call, |_, interpreter| interpreter.compile(script))?;
    call.data.server.scripts.cache(call.session, script, /* is_loaded */ true);
    Ok(())
}

/// Runs a script and writes its reply. The script's keys and arguments follow the first three words
/// of the request.
pub(crate) fn run(
    call: &mut CommandContext<'_, '_>,
    script: &Arc<LuaScript>,
    key_count: usize,
    is_new: bool,
) -> Result<(), RequestError> {
    within_limits(call, |call, interpreter| {
        interpreter.compile(script)?;
        if is_new {
            call.data.server.scripts.cache(call.session, script, /* is_loaded */ false);
        }
        host::run(call, interpreter, script, key_count)
    })
}

const KILLED: &str = "ERR Script killed by user with SCRIPT KILL; its writes were rolled back";

/// Runs `work` with one of the user's interpreters. The time and memory limits are tight if this
/// thread blocks other clients.
fn within_limits(
    call: &mut CommandContext<'_, '_>,
    work: impl FnOnce(&mut CommandContext<'_, '_>, &mut Interpreter) -> Result<(), RequestError>,
) -> Result<(), RequestError> {
    if call.session.is_script_killed {
        return refuse(KILLED);
    }

    let server = call.data.server;
    let is_short = call.data.blocks_other_clients();
    let idle = server.scripts.with_user(call.session, |own| own.idle.pop());
    let mut interpreter = match idle {
        Some(interpreter) => interpreter,
        None => Interpreter::new(server.runtime.random_u64())
            .map_err(|error| RequestError::plain(error.to_string()))?,
    };

    let now_us = server.runtime.monotonic_us();
    let spent_us = now_us - *call.data.scripts_began_us.get_or_insert(now_us);
    let time_us = match (is_short, call.data.may_block) {
        (true, false) => INLINE_US.saturating_sub(spent_us),
        (true, true) => READING_US.saturating_sub(spent_us),
        (false, _) => server.parameters.script_ms() * 1000,
    };
    interpreter.start(Duration::from_micros(time_us));
    let budget = Arc::clone(&interpreter.budget);
    if !is_short {
        server.scripts.with_user(call.session, |own| own.running.push(Arc::clone(&budget)));
        if server.scripts.is_closed.load(Ordering::Acquire) {
            budget.exhaust(Exhausted::Stopped);
        }
    }
    let turns = &server.large_values.scripts;
    let has_turn = call.data.claim.is_in(turns) && call.data.claim.held() > 0;
    let memory_max =
        if is_short { SHORT_MEMORY_MAX } else { server.scripts.memory_for_latest(has_turn) };
    interpreter.limit_memory(memory_max);

    let done = work(call, &mut interpreter);
    // A script can be slow, so make the dispatcher read the clock after this command and check
    // whether the client's time slice is over.
    call.data.handled_size = usize::MAX / 2;

    let mut reusable = interpreter.into_reusable();
    let exhausted = server.scripts.with_user(call.session, |own| {
        own.running.retain(|other| !Arc::ptr_eq(other, &budget));
        if own.idle.len() < IDLE_MAX
            && let Some(interpreter) = reusable.take()
        {
            own.idle.push(interpreter);
        }
        budget.exhausted()
    });

    let why = match exhausted {
        None | Some(Exhausted::Refused) => return done,
        Some(_) if is_short => return Err(RequestError::TooExpensive),
        Some(Exhausted::Time) => {
            format!("ran for more than {} ms (lua-time-limit)", time_us / 1000)
        }
        Some(Exhausted::Memory) if memory_max < MEMORY_MAX && !has_turn => {
            // The client runs the script again once this claim is granted.
            call.data.claim.shrink_to(0);
            call.data.claim.grow(turns, 1);
            return Err(RequestError::NeedsMemory);
        }
        Some(Exhausted::Memory) if memory_max < MEMORY_MAX => {
            free_memory::log_refusal();
            return Err(RequestError::OutOfMemory);
        }
        Some(Exhausted::Memory) => format!("needs more than {} MiB of memory", MEMORY_MAX >> 20),
        Some(_) if server.scripts.is_closed.load(Ordering::Acquire) => {
            "was aborted because the server is stopping".to_owned()
        }
        Some(Exhausted::Stopped) => {
            call.session.is_script_killed = true;
            return refuse(KILLED);
        }
    };
    over_limit(format!("ERR the script {why}; its writes were rolled back"))
}
