//! Transactions: commands between `MULTI` and `EXEC` are queued, then run without interleaving.

use super::*;
use crate::server::batch::failure::Failure;
use crate::server::clients::watches::DatabaseKey;

const TRANSACTION: Family =
    Family { group: "transactions", flags: NO_SCRIPT | LOADING | STALE, keys: NO_KEY };
const CONDITION: Family = Family { group: "transactions", flags: FAST, keys: ONE_KEY };

/// The commands of this group.
#[rustfmt::skip]
pub(crate) const COMMANDS: &[Command] = &[
    TRANSACTION.command(IMMEDIATE | FAST, "multi", "", begin, "Queues the following commands until EXEC"),
    TRANSACTION.command(IMMEDIATE, EXEC, "", execute, "Runs the queued commands, if no watched key has changed"),
    TRANSACTION.command(IMMEDIATE | FAST, "discard", "", discard, "Discards the queued commands"),
    TRANSACTION.with_keys(ALL_KEYS).command(IMMEDIATE | ORDERED | FAST, "watch", "key [key ...]", watch, "Makes the next EXEC do nothing if one of the keys has changed by then"),
    CONDITION.command(READ, EXPECT, "key [value]", expect, "Fails unless the key has this value. Without a value, fails if the key exists. Inside MULTI, a failure makes EXEC write nothing"),
    CONDITION.with_keys(NO_KEY).command(0, ATOMIC, "", |call| call.reply.ok().finish(), "Inside MULTI, makes EXEC fail and write nothing if a later command fails"),
    TRANSACTION.command(FAST, "unwatch", "", unwatch, "Stops watching all keys"),
];

/// The command that runs the queued commands.
pub(crate) const EXEC: &str = "exec";

/// The command that rolls a transaction back if a key is not as expected.
const EXPECT: &str = "expect";
/// The command that makes a transaction roll back if a later command fails.
const ATOMIC: &str = "atomic";

/// The error for a condition that does not hold.
pub(crate) const UNMET: &str = "UNMET the key is not as expected";

/// The prefix of the error for a rolled-back transaction. It is followed by the failed command's
/// number (from 1), a colon, and that command's error.
pub(crate) const UNDONE: &str = "EXECABORT nothing was written because of command ";

fn begin(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.session.queue.is_some() {
        return refuse("ERR MULTI calls can not be nested");
    }
    call.session.queue = Some(QueuedRequests::default());
    call.reply.ok().finish()
}

fn execute(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    let Some(queue) = call.session.queue.take() else { return refuse("ERR EXEC without MULTI") };
    let done = run_queued(call, &queue);
    if call.data.is_dry_run || !matches!(done, Ok(()) | Err(RequestError::Error(_))) {
        // `EXEC` will be retried, so keep the queue.
        call.session.queue = Some(queue);
    } else {
        call.session.unwatch(call.data.server);
    }
    done
}

fn run_queued(
    call: &mut CommandContext<'_, '_>,
    queue: &QueuedRequests,
) -> Result<(), RequestError> {
    if queue.is_aborted {
        return refuse("EXECABORT Transaction discarded because of previous errors.");
    }
    if call.session.has_watched_key_changed(call.data.server, call.data.now_ms()) {
        return call.reply.null_array().finish();
    }

    call.reply.array(queue.count);
    let mut number = 0;
    let mut is_atomic = false;
    let mut is_typed = false;
    queue.each(|command, args| {
        number += 1;
        is_typed |= command.name == apply::BEGIN;
        is_atomic |= is_typed || command.name == ATOMIC;
        let reply = call.reply.part(call.session.is_resp3);
        let mut call =
            CommandContext { args, data: call.data, session: call.session, reply, command };

        let attempt = |call: &mut CommandContext<'_, '_>| {
            let at = call.reply.reserve(0)?.size();
            call.attempt_nested()?;
            // A script writes its error as a reply instead of failing. After `ATOMIC`, turn such a
            // reply into a failure, so that the transaction rolls back.
            if is_atomic && let Some(why) = call.reply.output()[at..].strip_prefix(b"-") {
                return refuse(String::from_utf8_lossy(why.trim_ascii_end()).into_owned());
            }
            Ok(())
        };
        // A new leader lacks the former leader's scripts, and the client may not have noticed the change.
        let lacks_script = command.uses_script_cache()
            && call.server().node.get().is_some()
            && call.server().scripts.find(call.session, call.arg(1)).is_none();
        let done = attempt(&mut call);
        let is_over_limit = done.as_ref().is_err_and(RequestError::is_limit);
        if !is_atomic && command.name != EXPECT && !lacks_script && !is_over_limit {
            return call.run_and_reply(|_| done);
        }

        // A failure of this command rolls back the whole transaction.
        let Err(why) = done else { return Ok(()) };
        call.server().note_error(&why);
        if is_typed {
            return Err(Failure::reply_for(why, Some(number), call.session));
        }
        refuse(format!("{UNDONE}{number}: {}", why.into_text()?))
    })
}

fn expect(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.args.count() > 3 {
        return refuse(SYNTAX_ERROR);
    }
    let is_met = call.lookup(1)?.as_deref() == call.args.get(2);
    if is_met { call.reply.ok().finish() } else { refuse(UNMET) }
}

fn discard(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.session.queue.take().is_none() {
        return refuse("ERR DISCARD without MULTI");
    }
    unwatch(call)
}

fn watch(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    if call.session.queue.is_some() {
        return refuse("ERR WATCH inside MULTI is not allowed");
    }

    let database = call.session.database;
    let mut found = Vec::new();
    for index in 1..call.args.count() {
        found.push(call.lookup(index)?.map(|value| value.attributes().expires_ms));
    }

    if !call.data.is_dry_run {
        for (index, found) in (1..).zip(found) {
            let key = DatabaseKey { database, key: call.arg(index).to_vec() };
            call.session.watch(call.data.server, key, found.flatten());
        }
    }
    call.reply.ok().finish()
}

fn unwatch(call: &mut CommandContext<'_, '_>) -> Result<(), RequestError> {
    call.session.unwatch(call.data.server);
    call.reply.ok().finish()
}
