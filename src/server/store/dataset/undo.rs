//! Makes each command atomic.
//!
//! A command's writes can be rolled back, and its other side effects are buffered until the request
//! is answered. A command can therefore stop at any point when it needs the disk or another thread,
//! and be retried later.

use std::borrow::Cow;
use std::sync::Arc;

use super::{Dataset, RequestError};
use crate::server::clients::client::ClientSession;
use crate::server::resp::parser::Arguments;
use crate::server::state::count;
use crate::{Transaction, UndoMark};

/// The size in bytes at which one request's `MONITOR` output is truncated.
const MONITORED_SIZE_MAX: usize = 16 << 20;

/// The buffered side effects of the running request, other than its writes.
#[derive(Debug, Default)]
pub(super) struct Effects {
    list: Vec<Effect>,
    /// The number of read misses and hits.
    reads: [u64; 2],
    monitored: Vec<u8>,
}

#[derive(Debug)]
enum Effect {
    /// A key was changed while some client was watching keys.
    Changed(usize, Vec<u8>),
    /// A keyspace was created for this database.
    Created(usize),
    Refused(Cow<'static, str>),
    /// A log line from a script.
    Logged(String),
}

impl Effects {
    pub(super) fn created(&mut self, database: usize) {
        self.list.push(Effect::Created(database));
    }
}

/// A savepoint: the state before a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Savepoint {
    writes: Option<UndoMark>,
    written_size: usize,
    effects: usize,
    reads: [u64; 2],
    monitored: usize,
}

impl Dataset<'_> {
    /// Starts a request. Earlier requests can no longer be rolled back.
    #[inline]
    pub(crate) fn begin_request(&mut self) {
        if let Some(transaction) = &mut self.transaction {
            transaction.mark();
        }
        self.scripts_began_us = None;
        self.instant_ms.take();
    }

    #[inline]
    pub(crate) fn savepoint(&self) -> Savepoint {
        Savepoint {
            writes: self.transaction.as_deref().map(Transaction::inner_mark),
            written_size: self.written_size,
            effects: self.effects.list.len(),
            reads: self.effects.reads,
            monitored: self.effects.monitored.len(),
        }
    }

    /// Rolls back everything since `mark`.
    pub(crate) fn undo_to(&mut self, mark: Savepoint) {
        if let Some(writes) = mark.writes {
            self.writer().undo_to(writes);
        }
        self.written_size = mark.written_size;
        self.effects.reads = mark.reads;
        self.effects.monitored.truncate(mark.monitored);

        for effect in self.effects.list.drain(mark.effects..).rev() {
            match effect {
                Effect::Created(database) => {
                    Arc::make_mut(&mut self.databases.known)[database] = None
                }
                Effect::Changed(..) | Effect::Refused(_) | Effect::Logged(_) => {}
            }
        }
    }

    /// Ends a request and publishes its buffered side effects.
    #[inline]
    pub(crate) fn end_request(&mut self) {
        let server = self.server;
        let effects = &mut self.effects;
        let stats = [&server.stats.misses, &server.stats.hits];
        for (counter, reads) in stats.into_iter().zip(&mut effects.reads) {
            if *reads > 0 {
                count(counter, std::mem::take(reads));
            }
        }

        if effects.list.is_empty() && effects.monitored.is_empty() {
            return;
        }
        for effect in effects.list.drain(..) {
            match effect {
                Effect::Changed(database, key) => server.watches.touch(database, &key),
                Effect::Refused(why) => server.record_error(&why),
                Effect::Logged(text) => tracing::info!(text, "message from a script"),
                Effect::Created(_) => {}
            }
        }
        if !effects.monitored.is_empty() {
            server.monitored.lock().append(&mut effects.monitored);
        }
    }

    /// Called before an action that cannot be rolled back. From here on the request is never
    /// retried, and it blocks on the disk if necessary.
    ///
    /// # Errors
    /// Fails if the request must first load its data in a dry run, or must move off the event
    /// loop's thread.
    pub(crate) fn make_irrevocable(&mut self) -> Result<(), RequestError> {
        if !self.may_block && !self.had_dry_run {
            return Err(RequestError::NotInMemory);
        }
        if self.is_inline {
            return Err(RequestError::TooExpensive);
        }
        self.may_block = true;
        Ok(())
    }

    /// Counts a read as a hit or a miss.
    pub(crate) fn count_read(&mut self, is_found: bool) {
        self.effects.reads[usize::from(is_found)] += 1;
    }

    /// Counts an error reply.
    pub(crate) fn count_error(&mut self, why: Cow<'static, str>) {
        self.effects.list.push(Effect::Refused(why));
    }

    /// Buffers a script's line for the server log.
    pub(crate) fn log(&mut self, text: String) {
        self.effects.list.push(Effect::Logged(text));
    }

    pub(super) fn notify_watchers(&mut self, database: usize, key: &[u8]) {
        if self.server.watches.any() {
            self.effects.list.push(Effect::Changed(database, key.to_vec()));
        }
    }

    /// Adds a client's request to the `MONITOR` output, ahead of the commands that its scripts ran.
    pub(crate) fn monitor_request(&mut self, args: Arguments<'_>, session: &ClientSession) {
        let mut later = std::mem::take(&mut self.effects.monitored);
        self.monitor(args, session.database, &session.info.lock().address);
        self.effects.monitored.append(&mut later);
    }

    /// Adds a command to the `MONITOR` output.
    pub(crate) fn monitor(&mut self, args: Arguments<'_>, database: usize, address: &str) {
        if self.effects.monitored.len() > MONITORED_SIZE_MAX {
            return;
        }
        let now_us = self.server.now_us();
        let database = self.databases.number_of(database);
        let mut line =
            format!("+{}.{:06} [{database} {address}]", now_us / 1_000_000, now_us % 1_000_000);
        for argument in args.from(0) {
            line += &format!(" \"{}\"", argument.escape_ascii()).replace("\\'", "'");
        }
        line += "\r\n";
        self.effects.monitored.extend_from_slice(line.as_bytes());
    }
}
