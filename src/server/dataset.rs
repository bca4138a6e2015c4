//! The keys as commands see them: in a transaction, or read-only outside one.

mod undo;

use std::borrow::Cow;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use undo::Effects;

use super::large::MemoryClaim;
use super::state::{self, DATABASES, Databases, ServerState};
use crate::cluster::Replica;
use crate::format::keyspace::Key;
use crate::live::traced;
use crate::{
    Attributes, Db, Error, KEY_SIZE_MAX, Keyspace, Result, Snapshot, StoredKey, Transaction,
    VALUE_SIZE_MAX, Value,
};

/// The longest string: what the store allows, less some overhead.
pub(crate) const STRING_SIZE_MAX: usize = VALUE_SIZE_MAX - (1 << 20);

/// The longest key.
pub(crate) const NAME_SIZE_MAX: usize = KEY_SIZE_MAX - 16;

/// The most that one transaction may write.
const WRITTEN_SIZE_MAX: usize = VALUE_SIZE_MAX + (64 << 20);

/// The same in a cluster, where nothing else is replicated meanwhile. It leaves room for one value
/// of 16 MiB after what others have written.
const REPLICATED_SIZE_MAX: usize = 21 << 20;

/// What all clients together may have answered in one round, and each client's minimum, in bytes of
/// requests and replies: a few thousand small commands, or some milliseconds.
const TURN_SIZE: usize = 4 << 20;
const TURN_SIZE_MIN: usize = 4 << 10;

/// From this size on, a write takes longer than switching threads.
pub(crate) const LARGE_SIZE: usize = 1 << 20;

/// How much a pair in a reply counts beyond its bytes.
pub(crate) const PAIR_SIZE: usize = 32;

/// How much an operation counts beyond its value.
const OPERATION_SIZE: usize = 64;

/// Why a command was not run.
#[derive(Debug)]
pub(crate) enum Refusal {
    /// The error for the client, which begins with its code.
    Error(Cow<'static, str>),
    /// It needs data that is not in memory. Nothing has changed.
    Cold,
    /// It writes too much or takes too long for those who wait for this thread. Nothing has changed.
    Large,
    /// It checks a password, which takes too long for others to wait. Nothing has changed.
    Login,
    /// It reads a large value, and others' take all the memory. Nothing has changed.
    Crowded,
    /// The store failed.
    Store(Error),
}

impl Refusal {
    /// The error for the client, unless the command is to run again.
    pub(crate) fn into_text(self) -> Result<Cow<'static, str>, Refusal> {
        match self {
            Refusal::Error(text) => Ok(text),
            Refusal::Store(error) => Ok(format!("ERR {error}").into()),
            Refusal::Cold | Refusal::Large | Refusal::Login | Refusal::Crowded => Err(self),
        }
    }

    /// An error without a code of its own.
    pub(crate) fn plain(why: String) -> Refusal {
        Refusal::Error(format!("ERR {why}").into())
    }
}

impl From<Error> for Refusal {
    fn from(error: Error) -> Refusal {
        match error {
            Error::NotInMemory => Refusal::Cold,
            other => Refusal::Store(other),
        }
    }
}

/// Ends a command with an error.
pub(crate) fn refuse<T>(text: impl Into<Cow<'static, str>>) -> Result<T, Refusal> {
    Err(Refusal::Error(text.into()))
}

/// The error for a value of the wrong type.
pub(crate) const WRONG_TYPE: &str =
    "WRONGTYPE Operation against a key holding the wrong kind of value";

/// The error for a write that a transaction has no room for.
pub(crate) const TOO_MUCH: &str = "ERR the transaction writes too much";

/// The keys of all databases.
#[derive(Debug)]
pub(crate) struct Dataset<'a> {
    pub(crate) server: &'a ServerState,
    transaction: Option<&'a mut Transaction>,
    /// The snapshot for a command that reads several keys outside a transaction, while others write.
    pub(crate) moment: Option<Snapshot>,
    /// Reads may block on the disk.
    pub(crate) is_patient: bool,
    /// Nothing waits for this thread, so slow commands may run here.
    pub(crate) has_time: bool,
    /// Memory that the client has claimed for large values, and the size of those that its command has read.
    pub(crate) claim: MemoryClaim,
    pub(crate) large_size: usize,
    /// They may become part of its reply.
    pub(crate) returns_values: bool,
    /// Passwords may be checked here.
    pub(crate) checks_passwords: bool,
    /// The event loop waits for this transaction, so large values go to another.
    pub(crate) is_hurried: bool,
    /// The transaction is only there to bring what a request reads into memory.
    pub(crate) is_rehearsal: bool,
    /// The request has had such a rehearsal.
    pub(crate) is_rehearsed: bool,
    /// When the request's first script began, by the monotonic clock.
    pub(crate) scripts_began_us: Option<u64>,
    /// While a script runs, the clock for deadlines stands still.
    pub(crate) frozen_ms: Option<u64>,
    effects: Effects,
    pub(crate) databases: Databases,
    /// How much one client may have answered before others get their turn, in bytes of requests and replies.
    pub(crate) turn_size: usize,
    /// Bytes written in this transaction.
    pub(crate) written_size: usize,
    /// Bytes that commands have processed since the clock was last read.
    pub(crate) handled_size: usize,
    /// Whether a key was looked up since this was last reset.
    pub(crate) has_read: bool,
}

impl<'a> Dataset<'a> {
    /// A read-only view of the latest state.
    pub(crate) fn outside(server: &'a ServerState, is_patient: bool) -> Dataset<'a> {
        let databases = server.databases.read().clone();
        Dataset {
            server,
            transaction: None,
            moment: None,
            is_patient,
            has_time: false,
            claim: MemoryClaim::default(),
            large_size: 0,
            returns_values: false,
            checks_passwords: false,
            is_hurried: false,
            is_rehearsal: false,
            is_rehearsed: false,
            scripts_began_us: None,
            frozen_ms: None,
            effects: Effects::default(),
            databases,
            turn_size: TURN_SIZE,
            written_size: 0,
            handled_size: 0,
            has_read: false,
        }
    }

    /// Within a transaction that does not yield to others.
    pub(crate) fn within(server: &'a ServerState, transaction: &'a mut Transaction) -> Dataset<'a> {
        Dataset { transaction: Some(transaction), ..Dataset::outside(server, false) }
    }

    /// Shares a round among this many clients: however much some of them pipeline, a client with a
    /// single request waits for one round of short turns.
    #[must_use]
    pub(crate) fn shared_by(self, clients: usize) -> Dataset<'a> {
        Dataset { turn_size: (TURN_SIZE / clients.max(1)).max(TURN_SIZE_MIN), ..self }
    }

    /// Whether it is writable.
    pub(crate) fn is_writable(&self) -> bool {
        self.transaction.is_some()
    }

    /// Whether other clients wait for this thread to read their requests, or their data.
    pub(crate) fn holds_others_up(&self) -> bool {
        if self.is_writable() && !self.is_rehearsal { self.is_hurried } else { !self.has_time }
    }

    /// A database's keyspace; none if it has never held a key.
    pub(crate) fn keyspace(&self, database: usize) -> Option<Keyspace> {
        self.databases.known[database]
    }

    /// The same for a write, which creates it.
    fn keyspace_to_fill(&mut self, database: usize) -> Result<Keyspace, Refusal> {
        if let Some(known) = self.keyspace(database) {
            return Ok(known);
        }
        let name = self.databases.names[database].clone();
        let made = self.patiently_or_not(|this| this.writer().keyspace(&name))?;
        self.effects.made(database);
        Arc::make_mut(&mut self.databases.known)[database] = Some(made);
        Ok(made)
    }

    /// Runs `work`, whose reads fail with [`Error::NotInMemory`] if they need the disk and must not block.
    pub(crate) fn patiently_or_not<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        if self.is_patient { work(self) } else { Db::from_memory(|| work(self)) }
    }

    /// The value of a key, if there is one.
    ///
    /// # Errors
    /// [`Refusal::Cold`] if it is not in memory and reads must not block.
    pub(crate) fn get(&mut self, database: usize, key: &[u8]) -> Result<Option<Value>, Refusal> {
        let Some(keyspace) = self.keyspace(database) else { return Ok(None) };
        let key = keyspace.key_ref(key);
        self.has_read = true;
        let found = match (&mut self.transaction, self.is_patient) {
            (Some(transaction), true) if !self.is_rehearsal => transaction.get(key),
            (Some(transaction), false) => transaction.get_in_memory(key),
            (_, true) => loop {
                let (server, moment) = (self.server, &self.moment);
                let allowed =
                    (self.claim.held() / 2).saturating_sub(self.large_size).max(LARGE_SIZE) as u64;
                let read = Db::sparing(allowed, || match (&mut self.transaction, moment) {
                    (Some(transaction), _) => transaction.get(key),
                    (_, Some(moment)) => moment.get(key),
                    _ if server.feed.is_watched() => server.get_watched(key),
                    _ => server.db.get(key),
                });
                match read {
                    Ok(found) => break found,
                    Err(size) => self.claim(usize::try_from(size).unwrap_or(usize::MAX))?,
                }
            },
            (None, false) => match &self.moment {
                Some(moment) => moment.get_in_memory(key),
                None => self.server.db.get_in_memory(key),
            },
        };
        let found = found?.filter(|value| !self.has_expired(value));
        let size = found.as_ref().map_or(0, |value| value.len());
        self.count_value(size)?;
        self.handled_size += OPERATION_SIZE + size;
        Ok(found)
    }

    /// Has a key that will be read soon brought into memory, without waiting for it.
    pub(crate) fn ask_for(&self, database: usize, key: &[u8]) {
        self.keyspace(database).map(|keyspace| self.server.db.get_in_memory(keyspace.key_ref(key)));
    }

    /// Counts a value that the command has read, if it is large and the command can still begin again.
    ///
    /// # Errors
    /// [`Refusal::Crowded`].
    pub(crate) fn count_value(&mut self, size: usize) -> Result<(), Refusal> {
        if size > LARGE_SIZE && (self.is_rehearsal || !(self.is_writable() && self.is_patient)) {
            self.claim(size)?;
            self.large_size += size;
        }
        Ok(())
    }

    /// Claims memory for one more value and its copy in the reply.
    fn claim(&mut self, size: usize) -> Result<(), Refusal> {
        let large = &self.server.large_values;
        let pool = if self.returns_values { &large.replies } else { &large.looks };
        self.claim.grow(pool, 2 * (self.large_size + size)).then_some(()).ok_or(Refusal::Crowded)
    }

    /// How a get of a key proceeds, in the form that observers of the store receive.
    ///
    /// # Errors
    /// As [`crate::Db::get`].
    pub(crate) fn explain(&mut self, database: usize, key: &[u8]) -> Result<Vec<u8>, Refusal> {
        let keyspace = self.keyspace(database).unwrap_or(Keyspace::NOWHERE);
        let key = keyspace.key_ref(key);
        let (trace, value) = self.server.db.get_traced(key);
        Ok(traced(&key.stored(), None, &trace, Some(value?.as_deref())))
    }

    /// Stores a pair.
    ///
    /// # Errors
    /// As [`Dataset::put_untold`].
    pub(crate) fn put(
        &mut self,
        database: usize,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), Refusal> {
        self.put_untold(database, key, value, attributes)?;
        self.tell_watchers(database, key);
        Ok(())
    }

    /// The same without notifying those who watch the key: for a string that was only padded with zeros, as in Redis.
    ///
    /// # Errors
    /// When this transaction has already written too much; as [`Transaction::keyspace`].
    pub(crate) fn put_untold(
        &mut self,
        database: usize,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), Refusal> {
        let value = self.admit(key.len(), value)?;
        let keyspace = self.keyspace_to_fill(database)?;
        self.writer().put_with(keyspace.key_ref(key), value, attributes);
        Ok(())
    }

    /// Stores a value under the next key of a log, and returns that key.
    ///
    /// # Errors
    /// As [`Dataset::get`] and [`Dataset::put_untold`].
    pub(crate) fn append(
        &mut self,
        database: usize,
        prefix: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<Vec<u8>, Refusal> {
        if prefix.len() + Transaction::DIGITS > NAME_SIZE_MAX {
            return refuse(format!("ERR a key is longer than {NAME_SIZE_MAX} bytes"));
        }
        // The log's last number is written too.
        let value = self.admit(2 * prefix.len() + OPERATION_SIZE, value)?;
        let prefix = self.keyspace_to_fill(database)?.key_ref(prefix);
        let key = self.patiently_or_not(|this| this.writer().append(prefix, value, attributes))?;
        self.tell_watchers(database, &key);
        Ok(key)
    }

    /// Makes an append log skip all numbers up to `last`.
    ///
    /// # Errors
    /// As [`Dataset::append`].
    pub(crate) fn raise_append_counter(
        &mut self,
        database: usize,
        prefix: &[u8],
        last: u64,
    ) -> Result<(), Refusal> {
        if prefix.len() + Transaction::DIGITS > NAME_SIZE_MAX {
            return refuse(format!("ERR a key is longer than {NAME_SIZE_MAX} bytes"));
        }
        self.admit(prefix.len(), &[])?;
        let prefix = self.keyspace_to_fill(database)?.key_ref(prefix);
        Ok(self.patiently_or_not(|this| this.writer().raise_append_counter(prefix, last))?)
    }

    /// Counts a value that is about to be written, if that may be here, and returns what to write.
    fn admit<'v>(&mut self, key_size: usize, value: &'v [u8]) -> Result<&'v [u8], Refusal> {
        self.check_room(value.len())?;
        if self.is_hurried && value.len() > LARGE_SIZE {
            return Err(Refusal::Large);
        }
        self.written_size += key_size + value.len() + OPERATION_SIZE;
        // Many rehearsals run at once, and none needs to be right.
        let value = if self.is_rehearsal && value.len() > LARGE_SIZE { &[] } else { value };
        self.handled_size += value.len() + OPERATION_SIZE;
        Ok(value)
    }

    /// Checks that this transaction has room for more bytes.
    ///
    /// # Errors
    /// If it has already written too much.
    fn check_room(&self, size: usize) -> Result<(), Refusal> {
        let most = match self.server.node.get() {
            Some(_) => REPLICATED_SIZE_MAX,
            None => WRITTEN_SIZE_MAX,
        };
        match self.written_size.saturating_add(size) > most {
            true => refuse(TOO_MUCH),
            false => Ok(()),
        }
    }

    /// Deletes an existing key.
    pub(crate) fn delete(&mut self, database: usize, key: &[u8]) {
        self.written_size += key.len() + OPERATION_SIZE;
        if let Some(keyspace) = self.keyspace(database) {
            self.tell_watchers(database, key);
            self.writer().delete(keyspace.key_ref(key));
        }
    }

    /// Deletes the keys of a database from `from` on, up to but not including `to` unless that is empty.
    ///
    /// # Errors
    /// As [`Dataset::get`].
    pub(crate) fn delete_range(
        &mut self,
        database: usize,
        from: &[u8],
        to: &[u8],
    ) -> Result<(), Refusal> {
        for key in self.server.watches.keys(database) {
            let is_in = *key >= *from && (to.is_empty() || *key < *to);
            if is_in && self.get(database, &key)?.is_some() {
                self.tell_watchers(database, &key);
            }
        }
        let Some(keyspace) = self.keyspace(database) else { return Ok(()) };
        self.written_size += from.len() + to.len() + OPERATION_SIZE;
        let end = if to.is_empty() { Bound::Unbounded } else { Bound::Excluded(keyspace.key(to)) };
        self.writer().delete_range((Bound::Included(keyspace.key(from)), end));
        Ok(())
    }

    /// Gives two databases each other's keys.
    ///
    /// # Errors
    /// As [`Dataset::get`].
    pub(crate) fn swap(&mut self, a: usize, b: usize) -> Result<(), Refusal> {
        for database in [a, b] {
            for key in self.server.watches.keys(database) {
                if self.get(a, &key)?.is_some() || self.get(b, &key)?.is_some() {
                    self.tell_watchers(database, &key);
                }
            }
        }
        let mut databases = self.databases.clone();
        self.patiently_or_not(|this| databases.swap(this.writer(), a, b))?;
        self.databases = databases;
        self.written_size += OPERATION_SIZE;
        self.effects.swapped(a, b);
        Ok(())
    }

    /// Writes a key of the server's own, to see whether writing works.
    ///
    /// # Errors
    /// When it does not work.
    pub(crate) fn write_mark(&mut self) -> Result<(), Refusal> {
        let now_ms = self.now_ms();
        self.written_size += OPERATION_SIZE;
        state::write_mark(self.writer(), now_ms).map_err(Refusal::from)
    }

    /// Pairs of a database in key order, from a key on, and up to but not including another unless that is empty.
    pub(crate) fn range(
        &mut self,
        database: usize,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Result<(Vec<u8>, Value)>> + use<> {
        let found = self.keyspace(database).map(|keyspace| {
            let from = Bound::Included(keyspace.key(from));
            let end = Bound::Excluded(keyspace.key(to));
            let to = if to.is_empty() { Bound::Unbounded } else { end };
            match (&mut self.transaction, &self.moment) {
                (Some(transaction), _) => transaction.range((from, to)),
                (_, Some(moment)) => moment.range::<StoredKey, _>((from, to)),
                _ => self.server.db.range::<StoredKey, _>((from, to)),
            }
        });
        let gives_up = Arc::clone(&self.server.gives_up);
        let relied_ms = Arc::clone(&self.server.relied_ms);
        let now_ms = self.server.node.get().map(|_| self.now_ms());
        let is_there = move |pair: &Result<(Vec<u8>, Value)>| match (now_ms, pair) {
            (Some(now_ms), Ok((_, value))) => !expired_by(value, now_ms, &relied_ms),
            _ => true,
        };
        let pairs = found.into_iter().flatten().filter(is_there);
        pairs.map(move |pair| match gives_up.load(Ordering::Relaxed) {
            true => Err(Error::InvalidArgument("the server has stopped".to_owned())),
            false => pair,
        })
    }

    /// The databases that have been written to.
    pub(crate) fn used_databases(&self) -> impl Iterator<Item = usize> + use<> {
        let known = Arc::clone(&self.databases.known);
        (0..DATABASES).filter(move |database| known[*database].is_some())
    }

    /// The clock for deadlines, in milliseconds since 1970.
    pub(crate) fn now_ms(&self) -> u64 {
        self.frozen_ms.unwrap_or_else(|| self.server.now_ms())
    }

    /// How far that clock is ahead of the system clock.
    pub(crate) fn ahead_ms(&self) -> u64 {
        self.server.node.get().map_or_else(|| self.server.db.ahead_ms(), Replica::ahead_ms)
    }

    /// Whether a value in the store has expired all the same. In a cluster the store goes by the committed time, and a leader
    /// by its clock, which is committed before any client gets the reply.
    fn has_expired(&self, value: &Value) -> bool {
        let node = self.server.node.get().filter(|_| value.attributes().expires_ms.is_some());
        node.is_some_and(|_| expired_by(value, self.now_ms(), &self.server.relied_ms))
    }

    fn writer(&mut self) -> &mut Transaction {
        self.transaction.as_deref_mut().expect("a command writes that is not marked so")
    }
}

fn expired_by(value: &Value, now_ms: u64, relied_ms: &AtomicU64) -> bool {
    let is_over = value.attributes().expires_ms.is_some_and(|at| at <= now_ms);
    if is_over {
        relied_ms.fetch_max(now_ms, Ordering::AcqRel);
    }
    is_over
}
