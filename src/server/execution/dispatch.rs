//! Runs a client's requests as far as possible without blocking.

use std::sync::atomic::Ordering;

use super::prefetch;
use crate::Db;
use crate::runtime::Runtime;
use crate::server::admin::log::Wait;
use crate::server::clients::client::{Client, ClientSession, ReplyMode};
use crate::server::commands::{
    self, ADMIN, Command, EXEC, GROWS, IMMEDIATE, LOCAL, NO_AUTH, NO_MULTI, ORDERED, READ,
    SCRIPTED, SLOW, VALUES, WRITE,
};
use crate::server::request_error::{OUT_OF_MEMORY, RequestError, over_limit, refuse, reply_for};
use crate::server::resp::parser::{Arguments, RequestLimits};
use crate::server::resp::reply::Reply;
use crate::server::state::{ServerState, SlowCommand, count};
use crate::server::store::dataset::{Dataset, SlowRead};

/// Why a client's next request cannot run yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum BlockReason {
    /// The request has not arrived completely.
    Input,
    /// The request writes, or must see the writes that are being committed.
    Transaction,
    /// The request needs data from the disk.
    Disk,
    /// The request is slow, even with all data in memory.
    Slow,
    /// The request is a slow read, and its client has stopped sending, so it may have left.
    HalfClosed,
    /// The request must hash a password.
    Login,
    /// The request writes so much that its transaction must not run on the event loop's thread.
    LargeWrite,
    /// The client has to read its pending replies first.
    Output,
    /// Other clients have claimed all the memory for large values.
    Memory,
    /// The client has used up its turn.
    Yield,
    /// The request must run on the cluster's leader.
    Leader,
}

/// The limit on a client's pending output. Beyond it, further requests stay buffered, where they
/// take less memory than their replies would.
const OUTPUT_SIZE_MAX: usize = 1 << 20;

/// The target size of one commit, in bytes. A commit may be slightly larger.
const COMMIT_SIZE: usize = 4 << 20;

/// The fixed cost of a command, in bytes charged to the client's turn.
const COMMAND_SIZE: usize = 512;

/// After a larger reply than this, no keys are prefetched, because copying outweighs the lookups.
const PREFETCHED_REPLY_SIZE_MAX: usize = 8 << 10;
/// The bytes by which a turn may exceed its budget, to answer the requests that were prefetched.
const PREFETCHED_SIZE_MAX: usize = Db::STAGED_KEYS * (PREFETCHED_REPLY_SIZE_MAX + COMMAND_SIZE);

/// Commands that have together handled at most this many bytes are assumed to be fast, so they are
/// not timed.
const SMALL: usize = 64 << 10;
/// The longest time, in microseconds, that commands are assumed to take if they handle at most
/// `SMALL` bytes.
const SMALL_US: i64 = 1000;

/// A client's turn ends after this many microseconds.
const TURN_US: u64 = 5000;

/// The maximum number of dry runs that try to load a request's data into memory. After that, the
/// request waits for the disk inside its transaction.
pub(crate) const COLD_TRIES_MAX: u32 = 3;
/// If a dry run takes longer than this many microseconds, the request gets no further dry run and
/// waits for the disk inside its transaction.
const DRY_RUN_US_MAX: u64 = 1_000_000;

/// Runs a client's requests in order until one is blocked, and returns the reason.
pub(crate) fn process_requests(client: &mut Client, data: &mut Dataset<'_>) -> BlockReason {
    let server = data.server;
    if client.unconfirmed.is_empty() {
        client.term = server.term.load(Ordering::Acquire);
    }
    if client.running.is_none() && server.node.get().is_some() {
        client.running = Some(server.handover.enter());
    }
    // The client may have lost its user, or have been killed, since the event loop last closed the
    // connections of such clients.
    let is_killed = client.session.info.lock().is_killed;
    client.session.close_after_reply |= is_killed;

    if !data.is_writable() {
        match server.current_databases() {
            Ok(databases) => data.databases = databases,
            Err(error) => {
                Reply::new(&mut client.output, /* is_resp3 */ false).error(&reply_for(&error));
                client.session.close_after_reply = true;
                server.note_error(&error.into());
            }
        }
    }

    data.begin_reads();
    let mut answered = 0;
    let mut prefetched = 0;
    let slower_than_us = server.parameters.slower_than_us();
    let mut began_us = server.runtime.monotonic_us();
    let ends_us = began_us + TURN_US;
    let waiting = client.input.size();
    let unread = client.output.len();
    let reason = loop {
        if client.session.close_after_reply {
            break BlockReason::Input;
        }
        // Stop if too much output is pending. Some clients send all requests before they read any
        // reply, so continue as long as the replies take less memory than their requests did.
        if client.output.len() > OUTPUT_SIZE_MAX.max(client.answered_size) {
            break BlockReason::Output;
        }
        let bytes = waiting - client.input.size() + client.output.len() - unread;
        // The end of a turn discards the prefetched values, so the turn goes on to use them.
        let extra_size = if answered < prefetched { PREFETCHED_SIZE_MAX } else { 0 };
        let is_over = bytes + answered * COMMAND_SIZE > data.turn_size + extra_size;
        if data.written_size > COMMIT_SIZE || is_over || began_us > ends_us {
            break BlockReason::Yield;
        }

        match client.input.has_request(limits(client, server)) {
            Ok(true) => {}
            Ok(false) if client.input.is_admitted(&server.large_values) => {
                if !client.input.reserve() {
                    Reply::new(&mut client.output, /* is_resp3 */ false).error(OUT_OF_MEMORY);
                    client.session.close_after_reply = true;
                }
                break BlockReason::Input;
            }
            Ok(false) => break BlockReason::Memory,
            Err(why) => {
                let text = format!("ERR Protocol error: {why}");
                Reply::new(&mut client.output, /* is_resp3 */ false).error(&text);
                client.session.close_after_reply = true;
                break BlockReason::Input;
            }
        }

        if client.reads && answered >= prefetched {
            prefetched = answered + prefetch::prefetch_keys(client, data);
        }
        let reply_begin = client.output.len();
        if let Err(reason) = process_next(client, data) {
            break reason;
        }
        let is_small = client.output.len() - reply_begin <= PREFETCHED_REPLY_SIZE_MAX;
        client.reads = std::mem::take(&mut data.has_read) && is_small;

        // Reading the clock costs as much as a small command. So read it only if the command may
        // have blocked, much data was handled, or the slow log's threshold is very low.
        let is_strict = (0..SMALL_US).contains(&slower_than_us);
        if data.may_block || data.handled_size > SMALL || is_strict {
            let now_us = server.runtime.monotonic_us();
            let took_us = i64::try_from(now_us - began_us).unwrap_or(i64::MAX);
            client.waits.add(classify_last_command(client, data), now_us - began_us);
            began_us = now_us;
            data.handled_size = 0;
            if slower_than_us >= 0 && took_us >= slower_than_us {
                add_to_slowlog(client, server, took_us);
            }
        }

        client.answered_size += client.input.request_bytes().len();
        client.input.advance();
        client.note_answered();
        client.cold_tries = 0;
        client.needs_background_commit = false;
        client.session.claim.needed = 0;
        client.session.awaited_ms = None;
        if std::mem::take(&mut data.had_dry_run) {
            // The next request must not wait for the disk here. If its data is not in memory, it
            // gets its own dry run.
            data.may_block = false;
        }
        answered += 1;
    };

    data.prefetched.clear();
    client.needs_background_commit |= reason == BlockReason::LargeWrite;
    count(&server.stats.commands, answered as u64);
    reason
}

/// Classifies the time spent on a client's last command.
fn classify_last_command(client: &Client, data: &Dataset<'_>) -> Wait {
    let is = |flags| client.session.last_command.is_some_and(|last| last.is(flags));
    match (is(READ | WRITE), is(SLOW)) {
        (true, true) => Wait::Scan,
        (true, false) if data.may_block => Wait::Disk,
        _ => Wait::Computing,
    }
}

fn limits(client: &Client, server: &ServerState) -> RequestLimits {
    let is_unauthenticated = client.session.user.is_none() && server.requires_auth();
    RequestLimits { is_unauthenticated, ..RequestLimits::AUTHENTICATED }
}

/// Runs one request. If it returns a [`BlockReason`], the request has had no effect.
fn process_next(client: &mut Client, data: &mut Dataset<'_>) -> Result<(), BlockReason> {
    let Client { input, session, output, unconfirmed, .. } = client;
    let args = input.request();
    let Some(name) = args.get(0) else { return Ok(()) };
    if name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:") {
        // A cross-site HTTP request from a browser. Nothing that follows may run as a command.
        session.close_after_reply = true;
        return Ok(());
    }

    let begin = output.len();
    let reply_mode = session.reply_mode;
    session.reply_mode = reply_mode.after_one();
    let is_unconfirmed = match find_allowed(args, session, data.server) {
        Err(why) => {
            if let Some(queue) = &mut session.queue {
                queue.is_aborted = true;
            }
            Reply::new(output, session.is_resp3).error(&why);
            data.server.record_error(&why);
            false
        }
        Ok(command) => match &mut session.queue {
            Some(queue) if !command.is(IMMEDIATE) => {
                let mut reply = Reply::new(output, session.is_resp3);
                if queue.add(input.request_bytes()) {
                    queue.uses_script_cache |= command.uses_script_cache();
                    reply.simple("QUEUED");
                } else {
                    reply.error(OUT_OF_MEMORY);
                    data.server.record_error(OUT_OF_MEMORY);
                }
                false
            }
            _ => match run_now(command, args, data, session, output) {
                Ok(is_unconfirmed) => is_unconfirmed,
                Err(reason) => {
                    session.reply_mode = reply_mode;
                    return Err(reason);
                }
            },
        },
    };

    let is_public = session.last_command.is_some_and(|last| !last.is(ADMIN | NO_AUTH));
    if is_public && data.server.monitors.load(Ordering::Acquire) > 0 {
        data.monitor_request(args, session);
    }
    data.end_request();

    if reply_mode == ReplyMode::SkipNext || session.reply_mode != ReplyMode::All {
        output.truncate(begin);
    }
    if is_unconfirmed && output.len() > begin {
        unconfirmed.push(begin..output.len());
    }
    Ok(())
}

/// Fails a blocked request with the error `why`, because the transaction that it needs cannot run.
pub(crate) fn reject_next(client: &mut Client, server: &ServerState, why: &str) {
    let Client { input, session, output, .. } = client;
    if session.last_command.is_some_and(|last| last.name == EXEC) {
        session.queue = None;
        session.unwatch(server);
    }
    // The commands that a client has sent after a failed `MULTI` must not run one by one.
    session.close_after_reply |= session.last_command.is_some_and(|last| last.name == "multi");
    if session.reply_mode == ReplyMode::All {
        Reply::new(output, session.is_resp3).error(why);
    }
    session.reply_mode = session.reply_mode.after_one();
    server.record_error(why);
    session.claim.needed = 0;
    session.is_script_killed = false;
    session.awaited_ms = None;
    input.advance();
}

/// Runs a command if this thread may do so. Returns whether the reply is valid only after the
/// transaction commits.
fn run_now(
    command: &'static Command,
    args: Arguments<'_>,
    data: &mut Dataset<'_>,
    session: &mut ClientSession,
    output: &mut Vec<u8>,
) -> Result<bool, BlockReason> {
    let queue = session.queue.as_ref();
    let runs_queue = command.name == EXEC && queue.is_some_and(|it| it.count > 0);
    // A second transfer is refused instead of waiting for the first.
    let is_paused = data.server.handover.is_paused() && command.name != "raft|transfer";
    if command.needs_leader() && (!data.server.is_leader() || is_paused) {
        return Err(BlockReason::Leader);
    }
    let awaits_time = session.awaited_ms.is_some_and(|at_ms| at_ms > data.server.db.settled_ms());
    if (command.is(WRITE | ORDERED) || runs_queue || awaits_time) && !data.is_writable() {
        return Err(BlockReason::Transaction);
    }
    // Slow commands do not run in a transaction. The transaction would block all writers, and
    // creating a checkpoint inside it would deadlock.
    if command.is(SLOW) && !data.allows_slow {
        return Err(BlockReason::Slow);
    }
    if !session.claim.try_again() {
        return Err(BlockReason::Memory);
    }

    let reads_several =
        || command.is(SCRIPTED) || command.key_positions(args.count()).nth(1).is_some();
    // A read that has waited for a commit runs at its snapshot's time, so it never waits twice.
    let has_waited = session.awaited_ms.is_some();
    if !data.is_writable() && has_waited {
        data.snapshot = Some(data.server.db.settled_snapshot());
    } else if !data.is_writable() && reads_several() {
        data.snapshot = Some(data.server.db.snapshot());
    }
    let is_on_leader = data.server.node.get().is_some() && command.needs_leader();
    data.is_ahead_of_store = is_on_leader && !data.is_writable() && !has_waited;

    // Lend the client's memory claim to the dataset while the command runs.
    let may_block = data.may_block;
    data.returns_values = command.is(VALUES) || runs_queue;
    std::mem::swap(&mut data.claim, &mut session.claim);
    data.begin_request();
    let done = commands::run(command, args, data, session, output);
    data.may_block = may_block;
    data.snapshot = None;
    data.large_size = 0;
    std::mem::swap(&mut data.claim, &mut session.claim);

    match done {
        Err(RequestError::TooExpensive) if data.is_inline => return Err(BlockReason::LargeWrite),
        Err(RequestError::TooExpensive)
            if data.slow_read.as_ref().is_some_and(SlowRead::must_move) =>
        {
            return Err(BlockReason::HalfClosed);
        }
        Err(RequestError::TooExpensive) => return Err(BlockReason::Slow),
        Err(RequestError::NeedsPasswordCheck) => return Err(BlockReason::Login),
        Err(RequestError::NeedsMemory) => return Err(BlockReason::Memory),
        Err(RequestError::NeedsCommittedTime) => {
            session.awaited_ms = Some(data.now_ms());
            return Err(BlockReason::Transaction);
        }
        Err(_) => return Err(BlockReason::Disk),
        Ok(()) => {}
    }

    // Only the claims for replies last until the client has read them.
    let large = &data.server.large_values;
    if session.claim.is_in(&large.lookups) || session.claim.is_in(&large.scripts) {
        session.claim.shrink_to(0);
    }

    session.is_script_killed &= data.is_dry_run;
    let is_unconfirmed = data.is_writable() || data.server.node.get().is_some();
    let is_about_keys = command.is(READ | WRITE | SCRIPTED) && !command.is(LOCAL);
    Ok(is_unconfirmed && (is_about_keys || runs_queue))
}

/// Looks up a request's command and checks that this client may run it now. Every request of every
/// client goes through this function.
fn find_allowed(
    args: Arguments<'_>,
    session: &mut ClientSession,
    server: &ServerState,
) -> Result<&'static Command, String> {
    let command =
        commands::find(args, &mut session.last_command).map_err(|why| format!("ERR {why}"))?;
    let allowed = check_allowed(command, args, session, server);
    allowed.map_err(|error| error.into_text().unwrap_or_default())?;
    Ok(command)
}

/// Checks that this client may run a command now, directly or from a script.
#[inline]
pub(crate) fn check_allowed(
    command: &'static Command,
    args: Arguments<'_>,
    session: &ClientSession,
    server: &ServerState,
) -> Result<(), RequestError> {
    match &session.user {
        Some(user) => user.check(command, args).or_else(refuse)?,
        None if server.requires_auth() && !command.is(NO_AUTH) => {
            return refuse("NOAUTH Authentication required.");
        }
        None => {}
    }

    if session.is_forwarded() && command.is(ADMIN) && !command.needs_leader() {
        let why = "ERR this connection is forwarded to the leader; to run this command on a specific server, reconnect and send it before any command that uses keys";
        return refuse(why);
    }
    // A follower forwards the command, so only the leader's disk counts.
    if command.is(GROWS) && server.is_disk_full.load(Ordering::Acquire) && server.is_leader() {
        return over_limit(server.history_note.refusal());
    }

    // Reject logins inside `MULTI`, because hashing a password is slow and a transaction blocks all
    // other writers.
    let hashes = || server.users.is_used() && matches!(command.name, "auth" | "hello");
    if session.queue.is_some() && (command.is(NO_MULTI) || hashes()) {
        return refuse("ERR Command not allowed inside a transaction");
    }
    Ok(())
}

/// Runs on a worker thread. Loads the data for a client's next request into memory, or answers the
/// request if it is read-only. `reason` is why the client was blocked.
pub(crate) fn process_blocking(
    client: &mut Client,
    server: &ServerState,
    reason: BlockReason,
) -> BlockReason {
    let mut data = Dataset::read_only(server, /* may_block */ true);
    data.allows_slow = matches!(reason, BlockReason::Slow | BlockReason::HalfClosed);
    if data.allows_slow {
        let is_on_shared_thread = reason == BlockReason::Slow;
        data.slow_read = Some(SlowRead::new(&client.session.info, is_on_shared_thread));
    }
    data.checks_passwords = reason == BlockReason::Login;
    if data.checks_passwords
        && (server.is_stopping.load(Ordering::Acquire) || client.has_disconnected())
    {
        // The client is gone or the server is stopping, so skip the password hash.
        client.session.close_after_reply = true;
        return BlockReason::Input;
    }

    let reason = process_requests(client, &mut data);
    count(&server.stats.cold, 1);
    if reason == BlockReason::Transaction && client.session.awaited_ms.is_none() {
        dry_run(client, server, data.allows_slow)
    } else {
        reason
    }
}

/// Runs a client's next request and discards its effects, so that the data it reads is in memory
/// afterwards.
fn dry_run(client: &mut Client, server: &ServerState, allows_slow: bool) -> BlockReason {
    let began_us = server.runtime.monotonic_us();
    let args = client.input.request();
    let session = &mut client.session;
    let database = session.database;
    let Ok(command) = commands::find(args, &mut None) else { return BlockReason::Transaction };

    let done = server.db.dry_run(|tx| {
        if let Some(node) = server.node.get() {
            tx.advance_time(node.now_ms());
        }
        let mut data = Dataset::in_transaction(server, tx);
        data.is_dry_run = true;
        data.may_block = true;
        data.allows_slow = allows_slow;
        run_now(command, args, &mut data, session, &mut Vec::new())
    });
    session.database = database;

    let took_us = server.runtime.monotonic_us() - began_us;
    client.waits.add(Wait::Disk, took_us);
    if done == Err(BlockReason::Slow) {
        return BlockReason::Slow;
    }
    client.cold_tries += if took_us > DRY_RUN_US_MAX { COLD_TRIES_MAX } else { 1 };
    client.needs_background_commit |= client.cold_tries >= COLD_TRIES_MAX;
    BlockReason::Transaction
}

/// The maximum number of arguments that the slow log records per command.
const SLOW_ARGUMENTS_MAX: usize = 32;
/// The maximum number of bytes that the slow log records per argument.
const SLOW_ARGUMENT_SIZE_MAX: usize = 128;

fn add_to_slowlog(client: &Client, server: &ServerState, took_us: i64) {
    let args = client.input.request();
    // Passwords must not be recorded.
    let is_secret = client.session.last_command.is_some_and(|last| last.is(ADMIN | NO_AUTH));
    let logged_count = if is_secret { 1 } else { SLOW_ARGUMENTS_MAX };
    let cut = |argument: &[u8]| argument[..argument.len().min(SLOW_ARGUMENT_SIZE_MAX)].to_vec();

    let info = client.session.info.lock();
    let id = server.slowlog_next_id.fetch_add(1, Ordering::AcqRel);
    let mut slow = server.slowlog.lock();
    slow.push_front(SlowCommand {
        id,
        at_s: server.now_s(),
        took_us,
        arguments: args.from(0).take(logged_count).map(cut).collect(),
        address: info.address.clone(),
        name: info.name.clone(),
    });
    slow.truncate(server.parameters.get("slowlog-max-len").parse().unwrap_or(0));
}
