//! Performs the write of `put`, `incr`, `expire`, `rename` or `del`, in this process or through the
//! server that has the store open.
#![cfg_attr(
    not(all(feature = "server", unix)),
    allow(unused_variables, reason = "no store is served")
)]

use std::rc::Rc;
use std::time::Duration;

#[cfg(all(feature = "server", unix))]
use super::remote::RemoteStore;
use crate::cli::store::kind::StoreKind;
use crate::cli::{Args, CliResult, Output};
use crate::cli::{range, store};
use crate::inspect::versions::KeyRange;
use crate::text::glob;
use crate::{Attributes, Db, Keyspace, Result, WriteBatch};

/// Writes keys to the store and keyspace that `--db` and `--in` select.
pub(crate) struct KeyWriter<'a> {
    args: &'a Args,
    no_sync: bool,
    target: Target,
}

enum Target {
    Local(Rc<Db>),
    #[cfg(all(feature = "server", unix))]
    Served(RemoteStore),
}

/// Whether a command creates its store if there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Create,
    Fail,
}

/// How a rename ended. Only `Renamed` changes the store.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum RenameOutcome {
    Renamed,
    OldIsAbsent,
    NewExists,
}

impl<'a> KeyWriter<'a> {
    /// Opens the store, unless a server has it open.
    pub(crate) fn open(
        args: &'a Args,
        kind: StoreKind,
        if_missing: IfMissing,
        no_sync: bool,
        out: &mut Output,
    ) -> CliResult<KeyWriter<'a>> {
        let target = match kind {
            #[cfg(all(feature = "server", unix))]
            StoreKind::Served(server) => Target::Served(server),
            _ => Target::Local(store::open_writer(args, if_missing == IfMissing::Create, out)?),
        };
        Ok(KeyWriter { args, no_sync, target })
    }

    pub(crate) fn put(&mut self, key: &[u8], value: &[u8], ttl: Option<Duration>) -> CliResult<()> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.put((key, value), ttl, false, None).map(drop),
            Target::Local(db) => {
                let mut batch = WriteBatch::new();
                let key = store::keyspace(self.args, db)?.key(key);
                batch.put_with(key, value, attributes(db, ttl));
                db.write(batch, store::durability(self.no_sync))?;
                Ok(())
            }
        }
    }

    /// Stores a value only if the current value equals `old`, where `None` means that the key is
    /// absent. Returns whether the value was stored.
    pub(crate) fn put_if(
        &mut self,
        key: &[u8],
        old: Option<Vec<u8>>,
        new: &[u8],
        ttl: Option<Duration>,
    ) -> CliResult<bool> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.put((key, new), ttl, old.is_none(), old.as_deref()),
            Target::Local(db) => {
                let keyspace =
                    if old.is_some() { store::existing_keyspace } else { store::keyspace };
                let key = keyspace(self.args, db)?.key(key);
                let (new, attributes) = (new.to_vec(), attributes(db, ttl));
                Ok(db.transact(move |tx| -> Result<bool> {
                    let is_old = tx.get(&key)?.as_deref() == old.as_deref();
                    if is_old {
                        tx.put_with(&key, &new, attributes);
                    }
                    Ok(is_old)
                })?)
            }
        }
    }

    /// Adds to a number and returns the sum.
    pub(crate) fn increment(&mut self, key: &[u8], by: i64) -> CliResult<i64> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.increment(key, by),
            Target::Local(db) => {
                let key = store::keyspace(self.args, db)?.key(key);
                let durability = store::durability(self.no_sync);
                Ok(db.transact_with(durability, move |tx| tx.increment(&key, by))?)
            }
        }
    }

    /// Sets the TTL of a key, or removes it if `ttl` is `None`. A TTL below one millisecond deletes
    /// the key. Returns whether the key existed.
    pub(crate) fn expire(&mut self, key: &[u8], ttl: Option<Duration>) -> CliResult<bool> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.expire(key, ttl),
            Target::Local(db) => {
                let key = store::existing_keyspace(self.args, db)?.key(key);
                Ok(db.transact(move |tx| -> Result<bool> {
                    let Some(value) = tx.get(&key)? else { return Ok(false) };
                    let old = value.attributes();
                    let expires_ms = ttl.and_then(|ttl| tx.expiring_in(ttl).expires_ms);
                    if ttl.is_some_and(|ttl| ttl.as_millis() == 0) {
                        tx.delete(&key);
                    } else if expires_ms != old.expires_ms {
                        tx.put_with(&key, &value[..], Attributes { expires_ms, ..old });
                    }
                    Ok(true)
                })?)
            }
        }
    }

    /// Atomically moves a value and its attributes to another key, like Redis's `RENAME`, or like
    /// `RENAMENX` with `if_absent`.
    pub(crate) fn rename(
        &mut self,
        old: &[u8],
        new: &[u8],
        if_absent: bool,
    ) -> CliResult<RenameOutcome> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.rename(old, new, if_absent),
            Target::Local(db) => {
                let keyspace = store::existing_keyspace(self.args, db)?;
                let (old, new) = (keyspace.key(old), keyspace.key(new));
                Ok(db.transact(move |tx| -> Result<RenameOutcome> {
                    let Some(value) = tx.get(&old)? else { return Ok(RenameOutcome::OldIsAbsent) };
                    if if_absent && tx.get(&new)?.is_some() {
                        return Ok(RenameOutcome::NewExists);
                    }
                    if old != new {
                        tx.put_with(&new, &value[..], value.attributes()).delete(&old);
                    }
                    Ok(RenameOutcome::Renamed)
                })?)
            }
        }
    }

    /// Deletes keys, and a range of keys, atomically. If a range was deleted, returns the last
    /// sequence number before the delete.
    pub(crate) fn delete(
        &mut self,
        keys: &[Vec<u8>],
        range: Option<KeyRange>,
    ) -> CliResult<Option<u64>> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => {
                let ends: Option<(&[u8], &[u8])> = range.as_ref().map(|range| {
                    [&range.from, &range.to].map(|end| end.as_deref().unwrap_or_default()).into()
                });
                // The keyspace is checked first, because the delete may remove its last keys.
                let has_keyspace = ends.is_some() && server.has_keyspace(self.args);
                Ok(server.delete(keys, ends)?.filter(|_| has_keyspace))
            }
            Target::Local(db) => {
                let keyspace = store::existing_keyspace(self.args, db)?;
                let (mut batch, mut seq_before) = (WriteBatch::new(), None);
                if keyspace != Keyspace::NONEXISTENT {
                    for key in keys {
                        batch.delete(keyspace.key(key));
                    }
                    if let Some(range) = range {
                        batch.delete_range(range::bounds(&range::in_keyspace(keyspace, range)));
                        seq_before = Some(db.snapshot().seqno().0);
                    }
                }
                db.write(batch, store::durability(self.no_sync))?;
                Ok(seq_before)
            }
        }
    }

    /// Atomically deletes the keys that match a glob pattern, and returns their number.
    pub(crate) fn delete_matching(&mut self, pattern: &[u8]) -> CliResult<u64> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.delete_matching(pattern),
            Target::Local(db) => {
                // This process holds the store's lock, so no write can come between the scan and
                // the batch.
                let keyspace = store::existing_keyspace(self.args, db)?;
                let range = range::in_keyspace(keyspace, range::of_pattern(pattern));
                let (mut batch, mut count) = (WriteBatch::new(), 0);
                if keyspace != Keyspace::NONEXISTENT {
                    for pair in db.range(range::bounds(&range)) {
                        let (key, _) = pair?;
                        if glob::matches(pattern, &key) {
                            batch.delete(keyspace.key_ref(&key));
                            count += 1;
                        }
                    }
                }
                db.write(batch, store::durability(self.no_sync))?;
                Ok(count)
            }
        }
    }

    /// Deletes a key only if its current value equals `old`. Returns whether it did.
    pub(crate) fn delete_if(&mut self, key: &[u8], old: &[u8]) -> CliResult<bool> {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.delete_if(key, old),
            Target::Local(db) => {
                let key = store::existing_keyspace(self.args, db)?.key(key);
                Ok(db.compare_and_set(key, Some(old), None)?)
            }
        }
    }

    /// Prints a hint if the keyspace of `--in` does not exist.
    pub(crate) fn hint_if_unknown_keyspace(&mut self, out: &mut Output) {
        match &mut self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(server) => server.hint_if_unknown_keyspace(self.args, out),
            Target::Local(db) => store::hint_if_unknown_keyspace(self.args, db, out),
        }
    }

    /// Closes the store, and returns its last sequence number.
    pub(crate) fn close(self) -> CliResult<u64> {
        match self.target {
            #[cfg(all(feature = "server", unix))]
            Target::Served(mut server) => server.last_seqno(),
            Target::Local(db) => {
                let seqno = db.snapshot().seqno();
                store::close(db, self.no_sync).map(|()| seqno.0)
            }
        }
    }
}

fn attributes(db: &Db, ttl: Option<Duration>) -> Attributes {
    ttl.map(|ttl| db.expiring_in(ttl)).unwrap_or_default()
}
