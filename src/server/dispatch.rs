//! Runs a client's requests as far as possible without blocking.

use std::sync::atomic::Ordering;

use super::ahead;
use super::client::{Answers, Client, ClientSession};
use super::commands::{
    self, ADMIN, AT_ONCE, Command, EXEC, GROWS, HERE, NO_AUTH, NO_MULTI, ORDERED, READ, SCRIPTED,
    SLOW, VALUES, WRITE,
};
use super::dataset::{Dataset, Refusal};
use super::log::Wait;
use super::protocol::{Arguments, RequestLimits};
use super::reply::Reply;
use super::state::{ServerState, SlowCommand, count};
use crate::runtime::Runtime;

/// Why a client's next request cannot run yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Pause {
    /// The request has not arrived completely.
    Input,
    /// The request writes, or must see the writes that are being committed.
    Transaction,
    /// The request needs data from the disk.
    Disk,
    /// The request is slow, even with all data in memory.
    Slow,
    /// The request must hash a password.
    Login,
    /// The request writes so much that its transaction must not run on the event loop's thread.
    Large,
    /// The client has to read its pending replies first.
    Output,
    /// Other clients have claimed all the memory for large values.
    Crowded,
    /// The client has used up its turn.
    Turn,
    /// The request must run on the cluster's leader.
    Leader,
}

/// The limit on a client's pending output. Beyond it, further requests stay buffered, where they
/// take less memory than their replies would.
const OUTPUT_SIZE_MAX: usize = 1 << 20;

/// The error for a command that may need more space than there is.
pub(crate) const DISK_FULL: &str = "MISCONF the disk is nearly full; keys can be read and deleted";

/// The target size of one commit, in bytes. A commit may be slightly larger.
const COMMIT_SIZE: usize = 4 << 20;

/// The fixed cost of a command, expressed in bytes.
const COMMAND_SIZE: usize = 512;

/// Handling this many bytes takes at most `SMALL_US` microseconds.
const SMALL: usize = 64 << 10;
const SMALL_US: i64 = 1000;

/// A client's turn ends after this many microseconds.
const TURN_US: u64 = 5000;

/// After this many dry runs, or one that took `DRY_RUN_US_MAX`, a request blocks on the disk inside
/// its transaction.
pub(crate) const COLD_TRIES_MAX: u32 = 3;
const REHEARSAL_US_MAX: u64 = 1_000_000;

/// Runs a client's requests in order until one is blocked, and returns the reason.
pub(crate) fn answer(client: &mut Client, data: &mut Dataset<'_>) -> Pause {
    let server = data.server;
    if client.unsure.is_empty() {
        client.term = server.term.load(Ordering::Acquire);
    }
    let (mut answered, mut foreseen) = (0, 0);
    let slower_than_us = server.parameters.slower_than_us();
    let mut began_us = server.runtime.monotonic_us();
    let ends_us = began_us + TURN_US;
    let (waiting, unread) = (client.input.size(), client.output.len());
    let pause = loop {
        if client.session.is_leaving {
            break Pause::Input;
        }
        // Some clients send all requests before they read any reply. Continue while the replies
        // take less memory than their requests did.
        if client.output.len() > OUTPUT_SIZE_MAX.max(client.answered_size) {
            break Pause::Output;
        }
        let bytes = waiting - client.input.size() + client.output.len() - unread;
        let is_over = bytes + answered * COMMAND_SIZE > data.turn_size;
        if data.written_size > COMMIT_SIZE || is_over || began_us > ends_us {
            break Pause::Turn;
        }
        match client.input.has_request(limits(client, server)) {
            Ok(true) => {}
            Ok(false) if client.input.is_admitted(&server.large_values) => break Pause::Input,
            Ok(false) => break Pause::Crowded,
            Err(why) => {
                let text = format!("ERR Protocol error: {why}");
                Reply::new(&mut client.output, false).error(&text);
                client.session.is_leaving = true;
                break Pause::Input;
            }
        }
        if client.reads && answered >= foreseen {
            foreseen = answered + ahead::foresee(client, data);
        }
        if let Err(pause) = answer_next(client, data) {
            break pause;
        }
        client.reads = std::mem::take(&mut data.has_read);
        // Reading the clock costs as much as a small command, so it is read only after large ones.
        let is_strict = (0..SMALL_US).contains(&slower_than_us);
        if data.is_patient || data.handled_size > SMALL || is_strict {
            let now_us = server.runtime.monotonic_us();
            let took_us = i64::try_from(now_us - began_us).unwrap_or(i64::MAX);
            client.waits.add(kind_of_work(client, data), now_us - began_us);
            (began_us, data.handled_size) = (now_us, 0);
            if slower_than_us >= 0 && took_us >= slower_than_us {
                note_slow(client, server, took_us);
            }
        }
        client.answered_size += client.input.request_bytes().len();
        client.input.next();
        client.note_answered();
        (client.cold_tries, client.writes_much, client.session.claim.wanted) = (0, false, 0);
        if std::mem::take(&mut data.is_rehearsed) {
            // The next request gets its own dry run.
            data.is_patient = false;
        }
        answered += 1;
    };
    client.writes_much |= pause == Pause::Large;
    count(&server.figures.commands, answered as u64);
    pause
}

/// Classifies the time spent on a client's last command.
fn kind_of_work(client: &Client, data: &Dataset<'_>) -> Wait {
    let is = |flags| client.session.last.is_some_and(|last| last.is(flags));
    match (is(READ | WRITE), is(SLOW)) {
        (true, true) => Wait::Scan,
        (true, false) if data.is_patient => Wait::Disk,
        _ => Wait::Computing,
    }
}

fn limits(client: &Client, server: &ServerState) -> RequestLimits {
    let is_unknown = client.session.user.is_none() && server.asks_who();
    RequestLimits { is_unknown, ..RequestLimits::KNOWN }
}

/// Runs one request. If it returns a [`BlockReason`], the request has had no effect.
fn answer_next(client: &mut Client, data: &mut Dataset<'_>) -> Result<(), Pause> {
    let Client { input, session, output, unsure, .. } = client;
    let args = input.request();
    let Some(name) = args.get(0) else { return Ok(()) };
    if name.eq_ignore_ascii_case(b"post") || name.eq_ignore_ascii_case(b"host:") {
        // A cross-site HTTP request from a browser. Nothing that follows may run as a command.
        session.is_leaving = true;
        return Ok(());
    }
    let (begin, answers) = (output.len(), session.answers);
    session.answers = answers.after_one();
    let is_unsure = match allowed(args, session, data.server) {
        Err(why) => {
            if let Some(queue) = &mut session.queue {
                queue.is_spoilt = true;
            }
            Reply::new(output, session.is_resp3).error(&why);
            data.server.note_refusal(&why);
            false
        }
        Ok(command) => match session.queue.as_mut().filter(|_| !command.is(AT_ONCE)) {
            Some(queue) => {
                queue.add(input.request_bytes());
                Reply::new(output, session.is_resp3).simple("QUEUED");
                false
            }
            None => run_now(command, args, data, session, output).inspect_err(|_| {
                session.answers = answers;
            })?,
        },
    };
    let is_public = session.last.is_some_and(|last| !last.is(ADMIN | NO_AUTH));
    if is_public && data.server.monitors.load(Ordering::Acquire) > 0 {
        data.monitor_request(args, session);
    }
    data.end_request();
    if answers == Answers::SkipNext || session.answers != Answers::All {
        output.truncate(begin);
    }
    if is_unsure && output.len() > begin {
        unsure.push(begin..output.len());
    }
    Ok(())
}

/// Fails a blocked request with the error `why`, because the transaction that it needs cannot run.
pub(crate) fn refuse_next(client: &mut Client, server: &ServerState, why: &str) {
    let Client { input, session, output, .. } = client;
    if session.last.is_some_and(|last| last.name == EXEC) {
        session.queue = None;
        session.unwatch(server);
    }
    if session.answers == Answers::All {
        Reply::new(output, session.is_resp3).error(why);
    }
    session.answers = session.answers.after_one();
    server.note_refusal(why);
    (session.claim.wanted, session.is_script_killed) = (0, false);
    input.next();
}

/// Runs a command if this thread may do so. Returns whether the reply is valid only after the
/// transaction commits.
fn run_now(
    command: &'static Command,
    args: Arguments<'_>,
    data: &mut Dataset<'_>,
    session: &mut ClientSession,
    output: &mut Vec<u8>,
) -> Result<bool, Pause> {
    let queue = session.queue.as_ref();
    let runs_queue = command.name == EXEC && queue.is_some_and(|it| it.count > 0);
    if command.needs_leader() && !data.server.leads() {
        return Err(Pause::Leader);
    }
    if (command.is(WRITE | ORDERED) || runs_queue) && !data.is_writable() {
        return Err(Pause::Transaction);
    }
    // Slow commands do not run in a transaction: it would block all writers, and a checkpoint would
    // deadlock.
    if command.is(SLOW) && !data.has_time {
        return Err(Pause::Slow);
    }
    if !session.claim.try_again() {
        return Err(Pause::Crowded);
    }
    let reads_several =
        || command.is(SCRIPTED) || command.key_positions(args.count()).nth(1).is_some();
    if !data.is_writable() && reads_several() {
        data.moment = Some(data.server.db.snapshot());
    }
    let is_patient = data.is_patient;
    data.returns_values = command.is(VALUES) || runs_queue;
    std::mem::swap(&mut data.claim, &mut session.claim);
    data.begin_request();
    let done = commands::run(command, args, data, session, output);
    (data.is_patient, data.moment, data.large_size) = (is_patient, None, 0);
    std::mem::swap(&mut data.claim, &mut session.claim);
    match done {
        Err(Refusal::Large) if data.is_hurried => return Err(Pause::Large),
        Err(Refusal::Large) => return Err(Pause::Slow),
        Err(Refusal::Login) => return Err(Pause::Login),
        Err(Refusal::Crowded) => return Err(Pause::Crowded),
        Err(_) => return Err(Pause::Disk),
        Ok(()) if session.claim.is_in(&data.server.large_values.looks) => {
            session.claim.shrink_to(0)
        }
        Ok(()) => {}
    }
    session.is_script_killed &= data.is_rehearsal;
    let is_unsure = data.is_writable() || data.server.node.get().is_some();
    let is_about_keys = command.is(READ | WRITE | SCRIPTED) && !command.is(HERE);
    Ok(is_unsure && (is_about_keys || runs_queue))
}

/// Looks up a request's command and checks that this client may run it now. Every request of every
/// client goes through this function.
fn allowed(
    args: Arguments<'_>,
    session: &mut ClientSession,
    server: &ServerState,
) -> Result<&'static Command, String> {
    let command = commands::find(args, &mut session.last).map_err(|why| format!("ERR {why}"))?;
    check_allowed(command, args, session, server).map(|()| command)
}

/// Checks that this client may run a command now, directly or from a script.
#[inline]
pub(crate) fn check_allowed(
    command: &'static Command,
    args: Arguments<'_>,
    session: &ClientSession,
    server: &ServerState,
) -> Result<(), String> {
    match &session.user {
        Some(user) => user.check(command, args)?,
        None if server.asks_who() && !command.is(NO_AUTH) => {
            return Err("NOAUTH Authentication required.".to_owned());
        }
        None => {}
    }
    if session.is_referred && command.is(ADMIN) && !command.needs_leader() {
        let why = "ERR this connection is forwarded to the leader; to reach one server, connect to it anew and send this before any command with keys";
        return Err(why.to_owned());
    }
    if command.is(GROWS) && server.is_disk_full.load(Ordering::Acquire) {
        return Err(DISK_FULL.to_owned());
    }
    // Hashing a password is slow, and a transaction blocks all other writers.
    let hashes = || server.users.is_used() && matches!(command.name, "auth" | "hello");
    if session.queue.is_some() && (command.is(NO_MULTI) || hashes()) {
        return Err("ERR Command not allowed inside a transaction".to_owned());
    }
    Ok(())
}

/// Runs on a worker thread. Loads the data for a client's next request into memory, or answers the
/// request if it is read-only. `reason` is why the client was blocked.
pub(crate) fn answer_from_disk(client: &mut Client, server: &ServerState, pause: Pause) -> Pause {
    let mut data = Dataset::outside(server, true);
    data.has_time = pause == Pause::Slow;
    data.checks_passwords = pause == Pause::Login;
    if data.checks_passwords && (server.is_ending.load(Ordering::Acquire) || client.has_left()) {
        // The client is gone or the server is stopping, so skip the password hash.
        client.session.is_leaving = true;
        return Pause::Input;
    }
    let pause = answer(client, &mut data);
    count(&server.figures.cold, 1);
    if pause == Pause::Transaction { rehearse(client, server, data.has_time) } else { pause }
}

/// Runs a client's next request and discards its effects, so that the data it reads is in memory
/// afterwards.
fn rehearse(client: &mut Client, server: &ServerState, has_time: bool) -> Pause {
    let began_us = server.runtime.monotonic_us();
    let (args, session) = (client.input.request(), &mut client.session);
    let database = session.database;
    let Ok(command) = commands::find(args, &mut None) else { return Pause::Transaction };
    let done = server.db.dry_run(|tx| {
        let mut data = Dataset::within(server, tx);
        (data.is_rehearsal, data.is_patient, data.has_time) = (true, true, has_time);
        run_now(command, args, &mut data, session, &mut Vec::new())
    });
    session.database = database;
    let took_us = server.runtime.monotonic_us() - began_us;
    client.waits.add(Wait::Disk, took_us);
    if done == Err(Pause::Slow) {
        return Pause::Slow;
    }
    client.cold_tries += if took_us > REHEARSAL_US_MAX { COLD_TRIES_MAX } else { 1 };
    client.writes_much |= client.cold_tries >= COLD_TRIES_MAX;
    Pause::Transaction
}

/// The number of arguments that the slow log records per command, and the bytes kept of each.
const SLOW_ARGUMENTS_MAX: usize = 32;
const SLOW_ARGUMENT_SIZE_MAX: usize = 128;

fn note_slow(client: &Client, server: &ServerState, took_us: i64) {
    let args = client.input.request();
    // Passwords must not be recorded.
    let is_secret = client.session.last.is_some_and(|last| last.is(ADMIN | NO_AUTH));
    let shown = if is_secret { 1 } else { SLOW_ARGUMENTS_MAX };
    let cut = |argument: &[u8]| argument[..argument.len().min(SLOW_ARGUMENT_SIZE_MAX)].to_vec();
    let facts = client.session.facts.lock();
    let id = server.slow_count.fetch_add(1, Ordering::AcqRel);
    let mut slow = server.slow.lock();
    slow.push_front(SlowCommand {
        id,
        at_s: server.now_s(),
        took_us,
        arguments: args.from(0).take(shown).map(cut).collect(),
        address: facts.address.clone(),
        name: facts.name.clone(),
    });
    slow.truncate(server.parameters.get("slowlog-max-len").parse().unwrap_or(0));
}
