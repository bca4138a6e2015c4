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

use super::clients::auth::{DEFAULT_USER, Role};
use super::clients::client::ClientSession;
use super::commands::CommandContext;
use super::lua::{Exhausted, ScriptBudget};
use super::request_error::{RequestError, refuse};
use crate::runtime::Runtime;
use interpreter::{Interpreter, MEMORY_MAX};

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
            return refuse("ERR the script exceeds the limit of 4 MiB; pass data as arguments");
        }
        let (writes, body) = match text.iter().position(|byte| *byte == b'\n') {
            _ if !text.starts_with(b"#!") => (None, text),
            None => return refuse("ERR Invalid script shebang"),
            Some(end) => (Some(may_write(&String::from_utf8_lossy(&text[..end]))?), &text[end..]),
        };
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
        for flag in flags.split(',').filter(|_| !flags.is_empty()) {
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

#[derive(Debug, Default)]
struct UserScripts {
    /// The cached scripts, each with its eviction priority: whether it came from `SCRIPT LOAD`, and
    /// the sequence number of its last use.
    cached: HashMap<ScriptName, (Arc<LuaScript>, (bool, u64))>,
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

    /// Applies `work` to the scripts of the session's user. If that user is an admin, applies it to
    /// the scripts of every user.
    fn for_each_permitted(&self, session: &ClientSession, work: impl FnMut(&mut UserScripts)) {
        let is_admin = session.user.as_ref().is_none_or(|user| user.role == Role::Admin);
        let mut users = self.users.lock();
        let own = users.iter_mut().filter(|(name, _)| is_admin || *name == user_of(session));
        own.map(|(_, scripts)| scripts).for_each(work);
    }

    /// Finds the user's script with this SHA-1, ignoring case.
    pub(crate) fn find(&self, session: &ClientSession, name: &[u8]) -> Option<Arc<LuaScript>> {
        let name = ScriptName::try_from(name).ok()?.map(|digit| digit.to_ascii_lowercase());
        self.with_user(session, |own| {
            let (script, (_, used)) = own.cached.get_mut(&name)?;
            own.uses += 1;
            *used = own.uses;
            Some(Arc::clone(script))
        })
    }

    /// Caches a script. If the cache is full, first evicts the lowest-priority scripts until half
    /// of it is free.
    fn cache(&self, session: &ClientSession, script: &Arc<LuaScript>, is_loaded: bool) {
        self.with_user(session, |own| {
            if own.size > CACHE_SIZE_MAX {
                let mut all: Vec<_> = own.cached.drain().collect();
                all.sort_unstable_by_key(|(_, (_, priority))| std::cmp::Reverse(*priority));
                own.size = 0;
                for (name, kept) in all {
                    if own.size < CACHE_SIZE_MAX / 2 {
                        own.size += kept.0.body.len() + CACHE_ENTRY_OVERHEAD;
                        own.cached.insert(name, kept);
                    }
                }
            }
            let (_, priority) = own.cached.entry(script.name).or_insert_with(|| {
                own.size += script.body.len() + CACHE_ENTRY_OVERHEAD;
                (Arc::clone(script), (false, 0))
            });
            own.uses += 1;
            *priority = (priority.0 || is_loaded, own.uses);
        });
    }

    /// Clears the user's script cache, or all caches for an admin.
    pub(crate) fn flush(&self, session: &ClientSession) {
        self.for_each_permitted(session, |own| {
            (own.cached, own.size, own.idle) = Default::default()
        });
    }

    /// Ends the scripts that are running, and returns whether there were any.
    pub(crate) fn kill(&self, session: &ClientSession) -> bool {
        let mut has_killed = false;
        self.for_each_permitted(session, |own| has_killed |= own.stop());
        has_killed
    }

    /// Stops all long-running scripts, including those that start later.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Ordering::Release);
        self.users.lock().values().for_each(|own| _ = own.stop());
    }

    /// The number of long-running scripts in progress.
    pub(crate) fn running(&self) -> usize {
        self.users.lock().values().map(|own| own.running.len()).sum()
    }

    /// The number of cached scripts, and their size in bytes.
    pub(crate) fn cache_stats(&self) -> (usize, usize) {
        let users = self.users.lock();
        users.values().fold((0, 0), |sum, own| (sum.0 + own.cached.len(), sum.1 + own.size))
    }
}

impl UserScripts {
    fn stop(&self) -> bool {
        self.running.iter().for_each(|budget| _ = budget.exhaust(Exhausted::Stopped));
        !self.running.is_empty()
    }
}

/// Compiles a script and caches it.
pub(crate) fn load(
    call: &mut CommandContext<'_, '_>,
    script: &Arc<LuaScript>,
) -> Result<(), RequestError> {
    within_limits(call, |_, interpreter| interpreter.compile(script))?;
    call.data.server.scripts.cache(call.session, script, true);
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
            call.data.server.scripts.cache(call.session, script, false);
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
    let (server, is_short) = (call.data.server, call.data.blocks_other_clients());
    let idle = server.scripts.with_user(call.session, |own| own.idle.pop());
    let made = idle.map_or_else(|| Interpreter::new(server.runtime.random_u64()), Ok);
    let mut interpreter = made.map_err(|error| RequestError::plain(error.to_string()))?;
    let now_us = server.runtime.monotonic_us();
    let spent_us = now_us - *call.data.scripts_began_us.get_or_insert(now_us);
    let time_us = match (is_short, call.data.may_block) {
        (true, false) => INLINE_US.saturating_sub(spent_us),
        (true, true) => READING_US.saturating_sub(spent_us),
        (false, _) => server.parameters.script_ms() * 1000,
    };
    interpreter.start(Duration::from_micros(time_us), is_short);
    let budget = Arc::clone(&interpreter.budget);
    if !is_short {
        server.scripts.with_user(call.session, |own| own.running.push(Arc::clone(&budget)));
        if server.scripts.is_closed.load(Ordering::Acquire) {
            budget.exhaust(Exhausted::Stopped);
        }
    }
    let done = work(call, &mut interpreter);
    // A script can be slow, so make the dispatcher read the clock after this command and check
    // whether the client's time slice is over.
    call.data.handled_size = usize::MAX / 2;
    let mut reusable = interpreter.into_reusable();
    let exhausted = server.scripts.with_user(call.session, |own| {
        own.running.retain(|other| !Arc::ptr_eq(other, &budget));
        own.idle.extend(reusable.take_if(|_| own.idle.len() < IDLE_MAX));
        budget.exhausted()
    });
    let why = match exhausted {
        None | Some(Exhausted::Refused) => return done,
        Some(_) if is_short => return Err(RequestError::TooExpensive),
        Some(Exhausted::Time) => {
            format!("ran for more than {} ms (lua-time-limit)", time_us / 1000)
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
    refuse(format!("ERR the script {why}; its writes were rolled back"))
}
