//! The data access layer for commands: read-write inside a transaction, read-only outside.

mod slow_read;
mod time;
mod undo;

use std::cell::OnceCell;
use std::ops::Bound;
use std::sync::Arc;
use std::sync::atomic::Ordering;

pub(crate) use slow_read::SlowRead;
use time::check_deadline;
use undo::Effects;

use super::databases::Databases;
use crate::format::keyspace::Key;
use crate::server::clients::memory_pool::MemoryClaim;
use crate::server::execution::prefetch::PrefetchedKeys;
use crate::server::limits::{LARGE_SIZE, NAME_SIZE_MAX};
use crate::server::request_error::{RequestError, TRANSACTION_TOO_LARGE, check_memory, over_limit};
use crate::server::state::{self, ServerState};
use crate::web_ui::live::trace_line;
use crate::{
    Attributes, Db, Error, Keyspace, Result, Snapshot, StoredKey, Transaction, VALUE_SIZE_MAX,
    Value,
};

/// The maximum number of bytes that one transaction may write.
const WRITTEN_SIZE_MAX: usize = VALUE_SIZE_MAX + (64 << 20);

/// The write limit of a transaction in a cluster, where a large transaction delays all other
/// replication. It leaves room for one value of 16 MiB after the other clients' writes.
const REPLICATED_SIZE_MAX: usize = 21 << 20;

/// The budget of one round, in bytes of requests and replies. In a round, each client gets one
/// turn, and the clients share this budget. It amounts to a few thousand small commands, or a few
/// milliseconds.
const TURN_SIZE: usize = 4 << 20;
/// The minimum budget of one client's turn, in bytes of requests and replies.
const TURN_SIZE_MIN: usize = 4 << 10;

/// The overhead charged for each operation, in bytes.
const OPERATION_SIZE: usize = 64;

/// A command's access to the keys of all databases.
#[derive(Debug)]
pub(crate) struct Dataset<'a> {
    pub(crate) server: &'a ServerState,
    transaction: Option<&'a mut Transaction>,
    /// The snapshot that gives a consistent view to a command that reads several keys outside a
    /// transaction.
    pub(crate) snapshot: Option<Snapshot>,
    /// Whether reads may block on the disk.
    pub(crate) may_block: bool,
    /// Whether slow commands may run on this thread, because no other client waits for it.
    pub(crate) allows_slow: bool,
    /// The client of a slow read that runs on a worker thread.
    pub(crate) slow_read: Option<SlowRead>,
    /// The memory reserved for the client's large values.
    pub(crate) claim: MemoryClaim,
    /// The total size of the large values that the current command has read.
    pub(crate) large_size: usize,
    /// Whether the values read may become part of the command's reply.
    pub(crate) returns_values: bool,
    /// Whether this thread may compute slow password hashes.
    pub(crate) checks_passwords: bool,
    /// Whether the transaction runs on the event loop's thread. If so, large writes are deferred to
    /// a background transaction.
    pub(crate) is_inline: bool,
    /// How many bytes the transaction may write on the event loop's thread.
    pub(crate) inline_room: usize,
    /// Whether the transaction is a dry run, whose only purpose is to load the data that a request
    /// reads into memory.
    pub(crate) is_dry_run: bool,
    /// Whether the current request has already had a dry run.
    pub(crate) had_dry_run: bool,
    /// When the request's first script began, by the monotonic clock.
    pub(crate) scripts_began_us: Option<u64>,
    /// The instant at which the current request runs; see [`Dataset::now_ms`].
    instant_ms: OnceCell<u64>,
    /// Whether that instant may be later than the time at which the store is read.
    pub(crate) is_ahead_of_store: bool,
    /// No commit can renew a value that has expired by this time.
    settled_ms: u64,
    effects: Effects,
    pub(crate) databases: Databases,
    /// How many bytes of requests and replies one client may process before it yields to other
    /// clients.
    pub(crate) turn_size: usize,
    /// Bytes written in this transaction.
    pub(crate) written_size: usize,
    /// Bytes that commands have processed since the clock was last read.
    pub(crate) handled_size: usize,
    /// Whether a key has been looked up since this flag was last cleared.
    pub(crate) has_read: bool,
    pub(crate) prefetched: PrefetchedKeys,
}

impl<'a> Dataset<'a> {
    /// A read-only view of the latest state.
    pub(crate) fn read_only(server: &'a ServerState, may_block: bool) -> Dataset<'a> {
        let databases = server.databases.read().clone();
        Dataset {
            server,
            transaction: None,
            snapshot: None,
            may_block,
            allows_slow: false,
            slow_read: None,
            claim: MemoryClaim::default(),
            large_size: 0,
            returns_values: false,
            checks_passwords: false,
            is_inline: false,
            inline_room: usize::MAX,
            is_dry_run: false,
            had_dry_run: false,
            scripts_began_us: None,
            instant_ms: OnceCell::new(),
            is_ahead_of_store: false,
            settled_ms: u64::MAX,
            effects: Effects::default(),
            databases,
            turn_size: TURN_SIZE,
            written_size: 0,
            handled_size: 0,
            has_read: false,
            prefetched: PrefetchedKeys::default(),
        }
    }

    /// A read-write view inside a transaction that does not yield to other writers.
    pub(crate) fn in_transaction(
        server: &'a ServerState,
        transaction: &'a mut Transaction,
    ) -> Dataset<'a> {
        Dataset {
            transaction: Some(transaction),
            ..Dataset::read_only(server, /* may_block */ false)
        }
    }

    /// Divides the budget of a round among this many clients. Even if some of them send long
    /// pipelines, a client with a single request waits for only one short turn of each other
    /// client.
    #[must_use]
    pub(crate) fn shared_by(self, clients: usize) -> Dataset<'a> {
        Dataset { turn_size: (TURN_SIZE / clients.max(1)).max(TURN_SIZE_MIN), ..self }
    }

    /// Whether this view belongs to a transaction.
    pub(crate) fn is_writable(&self) -> bool {
        self.transaction.is_some()
    }

    /// Whether [`Dataset::get`] looks for its result among the prefetched values.
    pub(crate) fn uses_prefetched_values(&self) -> bool {
        !self.is_writable() && !self.may_block
    }

    /// Whether slow work on this thread would keep the server from reading other clients' requests
    /// or data.
    pub(crate) fn blocks_other_clients(&self) -> bool {
        if self.is_writable() && !self.is_dry_run { self.is_inline } else { !self.allows_slow }
    }

    /// Returns a database's keyspace, or `None` if the database has never held a key.
    pub(crate) fn keyspace(&self, database: usize) -> Option<Keyspace> {
        self.databases.known[database]
    }

    /// Returns a database's keyspace, and creates it if necessary.
    fn keyspace_or_create(&mut self, database: usize) -> Result<Keyspace, RequestError> {
        if let Some(known) = self.keyspace(database) {
            return Ok(known);
        }
        let name = self.databases.names[database].clone();
        let new_keyspace = self.with_io_mode(|this| this.writer().keyspace(&name))?;
        self.effects.created(database);
        Arc::make_mut(&mut self.databases.known)[database] = Some(new_keyspace);
        Ok(new_keyspace)
    }

    /// Runs `work`. Unless `may_block` is set, reads that need the disk fail with
    /// [`Error::NotInMemory`].
    pub(crate) fn with_io_mode<T>(&mut self, work: impl FnOnce(&mut Self) -> T) -> T {
        if self.may_block { work(self) } else { Db::from_memory(|| work(self)) }
    }

    /// The value of a key, if there is one.
    ///
    /// # Errors
    /// [`RequestError::NotInMemory`] if the value is not in memory and reads must not block.
    pub(crate) fn get(
        &mut self,
        database: usize,
        key: &[u8],
    ) -> Result<Option<Value>, RequestError> {
        let Some(keyspace) = self.keyspace(database) else { return Ok(None) };
        let key = keyspace.key_ref(key);
        self.has_read = true;

        let found = match (&mut self.transaction, self.may_block) {
            (Some(transaction), true) if !self.is_dry_run => transaction.get(key),
            (Some(transaction), false) => transaction.get_in_memory(key),
            (_, true) => loop {
                let server = self.server;
                let snapshot = &self.snapshot;
                let allowed =
                    (self.claim.held() / 2).saturating_sub(self.large_size).max(LARGE_SIZE) as u64;
                let read = Db::with_block_size_limit(allowed, || {
                    match (&mut self.transaction, snapshot) {
                        (Some(transaction), _) => transaction.get(key),
                        (_, Some(snapshot)) => snapshot.get(key),
                        _ if server.feed.is_watched() => server.get_watched(key),
                        _ => server.db.get(key),
                    }
                });
                match read {
                    Ok(found) => break found,
                    Err(size) => {
                        let size = usize::try_from(size).unwrap_or(usize::MAX);
                        self.claim(size)?;
                        check_memory(size)?;
                    }
                }
            },
            (None, false) => {
                let db = &self.server.db;
                let snapshot = self.snapshot.as_ref();
                match (self.prefetched.take(db, key, snapshot), snapshot) {
                    (Some(found), _) => Ok(found),
                    (None, Some(snapshot)) => snapshot.get_in_memory(key),
                    (None, None) => db.get_in_memory(key),
                }
            }
        };

        let found = found?;
        self.check_found(found.as_ref())?;
        let size = found.as_ref().map_or(0, |value| value.len());
        self.count_value(size)?;
        self.handled_size += OPERATION_SIZE + size;
        Ok(found)
    }

    /// Starts to load a key that will be read soon, without waiting for the disk.
    pub(crate) fn prefetch(&mut self, database: usize, key: &[u8]) {
        let Some(keyspace) = self.keyspace(database) else { return };
        let key = keyspace.key_ref(key);
        let _ = match &mut self.transaction {
            Some(transaction) => transaction.get_in_memory(key),
            None => self.server.db.get_in_memory(key),
        };
    }

    /// Reserves memory for a value that the command has read, if the value is large and the command
    /// can still be retried.
    ///
    /// # Errors
    /// [`RequestError::NeedsMemory`].
    pub(crate) fn count_value(&mut self, size: usize) -> Result<(), RequestError> {
        if size > LARGE_SIZE && (self.is_dry_run || !(self.is_writable() && self.may_block)) {
            self.claim(size)?;
            self.large_size += size;
        }
        Ok(())
    }

    /// Reserves memory for one more value of `size` bytes, and for its copy in the reply.
    fn claim(&mut self, size: usize) -> Result<(), RequestError> {
        let large = &self.server.large_values;
        let pool = if self.returns_values { &large.replies } else { &large.lookups };
        if !self.claim.grow(pool, 2 * (self.large_size + size)) {
            return Err(RequestError::NeedsMemory);
        }
        Ok(())
    }

    /// Traces a get of `key`, and returns the trace in the format that observers of the store
    /// receive.
    ///
    /// # Errors
    /// As [`crate::Db::get`].
    pub(crate) fn explain(&mut self, database: usize, key: &[u8]) -> Result<Vec<u8>, RequestError> {
        let keyspace = self.keyspace(database).unwrap_or(Keyspace::NONEXISTENT);
        let key = keyspace.key_ref(key);
        let (trace, value) = self.server.db.get_traced(key);
        let value = value?;
        self.check_found(value.as_ref())?;
        Ok(trace_line(&key.stored(), None, &trace, Some(value.as_deref())))
    }

    /// Stores a pair.
    ///
    /// # Errors
    /// As [`Dataset::put_silently`].
    pub(crate) fn put(
        &mut self,
        database: usize,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), RequestError> {
        self.put_silently(database, key, value, attributes)?;
        self.notify_watchers(database, key);
        Ok(())
    }

    /// Stores a key-value pair without notifying the clients that watch the key. This is used when
    /// a string was only padded with zeros, which Redis does not report as a change either.
    ///
    /// # Errors
    /// If this transaction has already written too much. Otherwise as [`Transaction::keyspace`].
    pub(crate) fn put_silently(
        &mut self,
        database: usize,
        key: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<(), RequestError> {
        let value = self.admit(key.len(), value)?;
        let keyspace = self.keyspace_or_create(database)?;
        self.writer().put_with(keyspace.key_ref(key), value, attributes);
        Ok(())
    }

    /// Stores a value under the next key of an append log, and returns that key.
    ///
    /// # Errors
    /// As [`Dataset::get`] and [`Dataset::put_silently`].
    pub(crate) fn append(
        &mut self,
        database: usize,
        prefix: &[u8],
        value: &[u8],
        attributes: Attributes,
    ) -> Result<Vec<u8>, RequestError> {
        if prefix.len() + Transaction::DIGITS > NAME_SIZE_MAX {
            return over_limit(format!("ERR a key is longer than {NAME_SIZE_MAX} bytes"));
        }
        // Count the prefix twice, because the append log's counter is written as well as the new
        // key.
        let value = self.admit(2 * prefix.len() + OPERATION_SIZE, value)?;
        let prefix = self.keyspace_or_create(database)?.key_ref(prefix);
        let key = self.with_io_mode(|this| this.writer().append(prefix, value, attributes))?;
        self.notify_watchers(database, &key);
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
    ) -> Result<(), RequestError> {
        if prefix.len() + Transaction::DIGITS > NAME_SIZE_MAX {
            return over_limit(format!("ERR a key is longer than {NAME_SIZE_MAX} bytes"));
        }
        self.admit(prefix.len(), &[])?;
        let prefix = self.keyspace_or_create(database)?.key_ref(prefix);
        Ok(self.with_io_mode(|this| this.writer().raise_append_counter(prefix, last))?)
    }

    /// Checks that this transaction may write the value, and accounts for its size. Returns the
    /// bytes to write.
    fn admit<'v>(&mut self, key_size: usize, value: &'v [u8]) -> Result<&'v [u8], RequestError> {
        self.check_room(value.len())?;
        let written_size = self.written_size + key_size + value.len() + OPERATION_SIZE;
        if self.is_inline && (value.len() > LARGE_SIZE || written_size > self.inline_room) {
            return Err(RequestError::TooExpensive);
        }
        if written_size / LARGE_SIZE > self.written_size / LARGE_SIZE {
            // The batch may double as it grows, and its commit and flush copy it.
            let copies = 2 + self.server.node.get().map_or(0, |node| node.copies_of_a_write());
            check_memory(copies * written_size)?;
        }
        self.written_size = written_size;
        // Dry runs skip large values: many dry runs are in flight at once, and their writes are
        // discarded.
        let value = if self.is_dry_run && value.len() > LARGE_SIZE { &[] } else { value };
        self.handled_size += value.len() + OPERATION_SIZE;
        Ok(value)
    }

    /// Checks that this transaction has room for more bytes.
    ///
    /// # Errors
    /// If it has already written too much.
    fn check_room(&self, size: usize) -> Result<(), RequestError> {
        let most = match self.server.node.get() {
            Some(_) => REPLICATED_SIZE_MAX,
            None => WRITTEN_SIZE_MAX,
        };
        if self.written_size.saturating_add(size) > most {
            return over_limit(TRANSACTION_TOO_LARGE);
        }
        Ok(())
    }

    /// Checks that this transaction has room for more deletes. A cluster has the same limit as a
    /// single server here, because one pattern may select millions of keys.
    ///
    /// # Errors
    /// If it has already written too much.
    pub(crate) fn check_room_for_deletes(&self) -> Result<(), RequestError> {
        if self.written_size > WRITTEN_SIZE_MAX {
            over_limit(TRANSACTION_TOO_LARGE)
        } else {
            Ok(())
        }
    }

    /// Deletes an existing key.
    pub(crate) fn delete(&mut self, database: usize, key: &[u8]) {
        self.written_size += key.len() + OPERATION_SIZE;
        if let Some(keyspace) = self.keyspace(database) {
            self.notify_watchers(database, key);
            self.writer().delete(keyspace.key_ref(key));
        }
    }

    /// Deletes a database's keys in `from..to`. An empty `to` means no upper bound.
    ///
    /// # Errors
    /// As [`Dataset::get`].
    pub(crate) fn delete_range(
        &mut self,
        database: usize,
        from: &[u8],
        to: &[u8],
    ) -> Result<(), RequestError> {
        for key in self.server.watches.keys(database) {
            let is_in = *key >= *from && (to.is_empty() || *key < *to);
            if is_in && self.get(database, &key)?.is_some() {
                self.notify_watchers(database, &key);
            }
        }

        let Some(keyspace) = self.keyspace(database) else { return Ok(()) };
        self.written_size += from.len() + to.len() + OPERATION_SIZE;
        let end = if to.is_empty() { Bound::Unbounded } else { Bound::Excluded(keyspace.key(to)) };
        self.writer().delete_range((Bound::Included(keyspace.key(from)), end));
        Ok(())
    }

    /// Writes an internal key, to check that the store is writable.
    ///
    /// # Errors
    /// If the write fails.
    pub(crate) fn write_probe(&mut self) -> Result<(), RequestError> {
        let now_ms = self.now_ms();
        self.written_size += OPERATION_SIZE;
        state::write_probe(self.writer(), now_ms).map_err(RequestError::from)
    }

    /// Iterates over a database's pairs in `from..to`, in key order. An empty `to` means no upper
    /// bound.
    pub(crate) fn range(
        &mut self,
        database: usize,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Result<(Vec<u8>, Value), RequestError>> + use<> {
        let instant_ms = self.is_ahead_of_store.then(|| self.now_ms());
        let mut slow_read = self.slow_read.clone();
        self.stored_range(database, from, to).map(move |pair| {
            if let Some(slow_read) = &mut slow_read {
                slow_read.count_key()?;
            }
            let (key, value) = pair?;
            if let Some(instant_ms) = instant_ms {
                check_deadline(&value, || instant_ms)?;
            }
            Ok((key, value))
        })
    }

    /// Like [`Dataset::range`], for a request that runs in a transaction and needs no check of
    /// deadlines.
    pub(crate) fn stored_range(
        &mut self,
        database: usize,
        from: &[u8],
        to: &[u8],
    ) -> impl DoubleEndedIterator<Item = Result<(Vec<u8>, Value)>> + use<> {
        let found = self.keyspace(database).map(|keyspace| {
            let from = Bound::Included(keyspace.key(from));
            let end = Bound::Excluded(keyspace.key(to));
            let to = if to.is_empty() { Bound::Unbounded } else { end };
            match (&mut self.transaction, &self.snapshot) {
                (Some(transaction), _) => transaction.range((from, to)),
                (_, Some(snapshot)) => snapshot.range::<StoredKey, _>((from, to)),
                _ => self.server.db.range::<StoredKey, _>((from, to)),
            }
        });

        let is_drained = Arc::clone(&self.server.is_drained);
        found.into_iter().flatten().map(move |pair| {
            if is_drained.load(Ordering::Relaxed) {
                return Err(Error::InvalidArgument("the server has stopped".to_owned()));
            }
            pair
        })
    }

    /// The databases that have been written to, including those that have only a name.
    pub(crate) fn used_databases(&self) -> impl Iterator<Item = usize> + use<> {
        let known = Arc::clone(&self.databases.known);
        (0..known.len()).filter(move |database| known[*database].is_some())
    }

    fn writer(&mut self) -> &mut Transaction {
        self.transaction
            .as_deref_mut()
            .expect("a command that writes must be flagged to run in a transaction")
    }
}
