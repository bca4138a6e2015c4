//! Performs the write of `put`, `incr` or `del`, in this process or through the server that has the
//! store open.
#![cfg_attr(not(feature = "server"), allow(unused_variables, reason = "no store is served"))]

use std::rc::Rc;
use std::time::Duration;

#[cfg(feature = "server")]
use super::remote::RemoteStore;
use super::store_kind::StoreKind;
use super::{range, store};
use crate::cli::{Args, CliResult, Output};
use crate::inspect::versions::KeyRange;
use crate::{Attributes, Db, Keyspace, Result, WriteBatch};

/// Writes keys to the store and keyspace that `--db` and `--in` select.
pub(super) struct KeyWriter<'a> {
    args: &'a Args,
    no_sync: bool,
    target: Target,
}

enum Target {
    Local(Rc<Db>),
    #[cfg(feature = "server")]
    Served(RemoteStore),
}

/// Whether a command creates its store if there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum IfMissing {
    Create,
    Fail,
}

impl<'a> KeyWriter<'a> {
    /// Opens the store, unless a server has it open.
    pub(super) fn open(
        args: &'a Args,
        kind: StoreKind,
        if_missing: IfMissing,
        no_sync: bool,
        out: &mut Output,
    ) -> CliResult<KeyWriter<'a>> {
        let target = match kind {
            #[cfg(feature = "server")]
            StoreKind::Served(server) => Target::Served(server),
            _ => Target::Local(store::open_writer(args, if_missing == IfMissing::Create, out)?),
        };
        Ok(KeyWriter { args, no_sync, target })
    }

    pub(super) fn put(&mut self, key: &[u8], value: &[u8], ttl: Option<Duration>) -> CliResult<()> {
        match &mut self.target {
            #[cfg(feature = "server")]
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
    pub(super) fn put_if(
        &mut self,
        key: &[u8],
        old: Option<Vec<u8>>,
        new: &[u8],
        ttl: Option<Duration>,
    ) -> CliResult<bool> {
        match &mut self.target {
            #[cfg(feature = "server")]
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
    pub(super) fn increment(&mut self, key: &[u8], by: i64) -> CliResult<i64> {
        match &mut self.target {
            #[cfg(feature = "server")]
            Target::Served(server) => server.increment(key, by),
            Target::Local(db) => Ok(db.increment(store::keyspace(self.args, db)?.key(key), by)?),
        }
    }

    /// Deletes keys, and a range of keys, atomically.
    pub(super) fn delete(&mut self, keys: &[Vec<u8>], range: Option<KeyRange>) -> CliResult<()> {
        match &mut self.target {
            #[cfg(feature = "server")]
            Target::Served(server) => {
                let ends = range.as_ref().map(|range| {
                    [&range.from, &range.to].map(|end| end.as_deref().unwrap_or_default()).into()
                });
                server.delete(keys, ends)
            }
            Target::Local(db) => {
                let keyspace = store::existing_keyspace(self.args, db)?;
                let mut batch = WriteBatch::new();
                if keyspace != Keyspace::NONEXISTENT {
                    for key in keys {
                        batch.delete(keyspace.key(key));
                    }
                    if let Some(range) = range {
                        batch.delete_range(range::bounds(&range::in_keyspace(keyspace, range)));
                    }
                }
                db.write(batch, store::durability(self.no_sync))?;
                Ok(())
            }
        }
    }

    /// Deletes a key only if its current value equals `old`. Returns whether it did.
    pub(super) fn delete_if(&mut self, key: &[u8], old: &[u8]) -> CliResult<bool> {
        match &mut self.target {
            #[cfg(feature = "server")]
            Target::Served(server) => server.delete_if(key, old),
            Target::Local(db) => {
                let key = store::existing_keyspace(self.args, db)?.key(key);
                Ok(db.compare_and_set(key, Some(old), None)?)
            }
        }
    }

    /// Prints a hint if the keyspace of `--in` does not exist.
    pub(super) fn hint_if_unknown_keyspace(&mut self, out: &mut Output) {
        match &mut self.target {
            #[cfg(feature = "server")]
            Target::Served(server) => server.hint_if_unknown_keyspace(self.args, out),
            Target::Local(db) => store::hint_if_unknown_keyspace(self.args, db, out),
        }
    }

    /// Closes the store, and returns its last sequence number.
    pub(super) fn close(self) -> CliResult<u64> {
        match self.target {
            #[cfg(feature = "server")]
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
