//! Commits the batches of `apply` and `load`, in this process or through the server that has the store open.
//!
//! The store is opened when the first batch is complete. It stays open while input keeps coming,
//! and is released whenever the input pauses (see `input`). A server may start during such a pause,
//! so each batch checks for one.

#[cfg(all(feature = "server", unix))]
use super::remote::RemoteStore;
use crate::cli::store;
use crate::cli::{Args, CliResult, Output};
use crate::operation::{BatchEnd, PendingBatch, commit};
use crate::{Durability, SeqNo};

/// Writes batches to the store named on the command line.
pub(crate) struct BatchWriter<'a> {
    args: &'a Args,
    durability: Durability,
    #[cfg(all(feature = "server", unix))]
    server: Option<RemoteStore>,
    /// The store's last sequence number. `None` until this process has opened the store.
    seqno: Option<SeqNo>,
    had_directory: bool,
    has_written: bool,
}

impl<'a> BatchWriter<'a> {
    pub(crate) fn new(args: &'a Args, durability: Durability) -> CliResult<BatchWriter<'a>> {
        Ok(BatchWriter {
            args,
            durability,
            #[cfg(all(feature = "server", unix))]
            server: None,
            seqno: None,
            had_directory: args.store.dir()?.exists(),
            has_written: false,
        })
    }

    /// An empty batch for the keyspace of `--in`.
    pub(crate) fn new_batch(&self) -> PendingBatch {
        PendingBatch::new(self.args.store.keyspace.as_deref().unwrap_or("default"))
    }

    /// Writes a batch atomically, unless one of its conditions or operations fails.
    pub(crate) fn commit(&mut self, batch: PendingBatch, out: &mut Output) -> CliResult<BatchEnd> {
        if batch.is_empty() {
            return Ok(BatchEnd::Written(Vec::new()));
        }
        let durability = self.durability;
        #[cfg(all(feature = "server", unix))]
        if let Some(server) = self.server(out)? {
            return server.commit(&batch);
        }
        let (end, seqno) = commit(&*store::keep_open(self.args, out)?, batch, durability)?;
        self.seqno = Some(seqno);
        self.has_written |= matches!(end, BatchEnd::Written(_));
        Ok(end)
    }

    /// Returns a sequence number that covers all batches written so far. Creates the store if it
    /// does not exist yet.
    pub(crate) fn seqno(&mut self, out: &mut Output) -> CliResult<SeqNo> {
        #[cfg(all(feature = "server", unix))]
        if (self.server.is_some() || self.seqno.is_none())
            && let Some(server) = self.server(out)?
        {
            return server.last_seqno().map(SeqNo);
        }
        let seqno = match self.seqno {
            Some(seqno) => seqno,
            None => store::keep_open(self.args, out)?.snapshot().seqno(),
        };
        Ok(*self.seqno.insert(seqno))
    }

    /// Whether the next batch goes through a server.
    pub(crate) fn is_served(&mut self, _out: &mut Output) -> CliResult<bool> {
        #[cfg(all(feature = "server", unix))]
        return Ok(self.server(_out)?.is_some());
        #[cfg(not(all(feature = "server", unix)))]
        Ok(false)
    }

    /// Closes the store. If the command failed after creating the store and never wrote to it,
    /// removes the store.
    pub(crate) fn close(self, has_failed: bool, no_sync: bool, out: &mut Output) -> CliResult<()> {
        match store::stop_keeping(self.args)? {
            Some(db) if has_failed && !self.has_written && db.recovery().created => {
                store::remove_new_store(self.args, db, self.had_directory, out)
            }
            Some(db) => store::close(db, no_sync),
            None => Ok(()),
        }
    }

    /// Returns the server that has the store open. If there is no server, opens the store in this
    /// process and returns `None`.
    #[cfg(all(feature = "server", unix))]
    fn server(&mut self, out: &mut Output) -> CliResult<Option<&mut RemoteStore>> {
        if self.server.is_none() && store::kept(self.args.store.dir()?).is_none() {
            self.server = RemoteStore::of(self.args)?;
            if self.server.is_none() {
                match store::keep_open(self.args, out) {
                    // A server has started while this process waited for the lock.
                    Err(error @ crate::cli::CommandError::Served(_)) => {
                        self.server = Some(RemoteStore::of(self.args)?.ok_or(error)?);
                    }
                    opened => drop(opened?),
                }
            }
        }
        Ok(self.server.as_mut())
    }
}
