//! Runs the operations of every data command, in this process or through the server that has the
//! store open.
//!
//! The store is opened when the first batch is complete. It stays open while input keeps coming,
//! and may be released when the input pauses (see `pause`). A server may start or stop during such a
//! pause, so each batch gets its route from the session.

use super::{Ending, IfMissing, Opening, Session, Writer, check_keyspace, durability};
use crate::cli::{CliResult, CommandError, Output, waiting};
use crate::operation::{self, BatchEnd, Operation, PendingBatch};
use crate::{Db, Durability, Error, SERVER_KEYSPACE, SeqNo};

/// The result of a command's single transaction.
pub(crate) enum Outcome {
    /// The operations were written. Holds the first result that is a number.
    Written(Option<i64>),
    /// Nothing was written, because a condition does not hold.
    Unmet,
}

/// Runs `work` with an executor, and closes the store afterwards, even after an error.
pub(crate) fn with_executor<T>(
    session: &Session,
    if_missing: IfMissing,
    no_sync: bool,
    out: &mut Output,
    work: impl FnOnce(&mut Executor<'_>, &mut Output) -> CliResult<T>,
) -> CliResult<T> {
    let mut executor = Executor { if_missing, ..Executor::new(session, durability(no_sync)) };
    let done = work(&mut executor, out);
    let closed = session.close(executor.ending(done.is_err(), no_sync));
    let done = done?;
    closed?;
    Ok(done)
}

/// Writes batches to the store named on the command line.
pub(crate) struct Executor<'s> {
    session: &'s Session,
    if_missing: IfMissing,
    durability: Durability,
    /// The sequence number of the last batch, if this process has written it to the store itself.
    seqno: Option<SeqNo>,
    has_written: bool,
    has_used_server: bool,
}

impl<'s> Executor<'s> {
    pub(crate) fn new(session: &'s Session, durability: Durability) -> Executor<'s> {
        Executor {
            session,
            if_missing: IfMissing::Create,
            durability,
            seqno: None,
            has_written: false,
            has_used_server: false,
        }
    }

    /// An empty batch for the keyspace of `--in`.
    pub(crate) fn new_batch(&self) -> PendingBatch {
        PendingBatch::new(self.session.options.keyspace_name())
    }

    /// Writes a batch atomically, unless one of its conditions or operations fails.
    pub(crate) fn commit(
        &mut self,
        mut batch: PendingBatch,
        out: &mut Output,
    ) -> CliResult<BatchEnd> {
        if batch.is_empty() {
            return Ok(BatchEnd::Written(Vec::new()));
        }
        let durability = self.durability;
        let (end, seqno) = self.with_writer(out, |writer, _| match writer {
            Writer::Local(db) => {
                let (end, seqno) = operation::commit(db, batch.take(), durability)?;
                Ok((end, Some(seqno)))
            }
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => Ok((server.commit(&batch)?, None)),
        })?;
        self.seqno = seqno;
        self.has_written |= matches!(end, BatchEnd::Written(_));
        Ok(end)
    }

    /// Runs operations as one transaction in the keyspace of `--in`.
    pub(crate) fn transact(
        &mut self,
        operations: impl IntoIterator<Item = Operation>,
        out: &mut Output,
    ) -> CliResult<Outcome> {
        let mut batch = self.new_batch();
        for (line, operation) in (1..).zip(operations) {
            batch.push(line, operation).map_err(Error::InvalidArgument)?;
        }
        match self.commit(batch, out)? {
            BatchEnd::Written(results) => {
                Ok(Outcome::Written(results.iter().find_map(|it| it.number)))
            }
            BatchEnd::Unmet(_) => Ok(Outcome::Unmet),
            BatchEnd::Refused(_, why) => Err(Error::InvalidArgument(why).into()),
        }
    }

    /// Returns the sequence number for a JSON summary. Without `--json`, it saves the request.
    pub(crate) fn seqno_for_summary(&mut self, out: &mut Output) -> CliResult<Option<SeqNo>> {
        if !out.is_json() {
            return Ok(None);
        }
        self.seqno(out).map(Some)
    }

    /// Returns a sequence number of this directory's own files that covers every write that has been
    /// acknowledged. Returns `None` for a cluster member that cannot catch up with its leader.
    pub(crate) fn local_seqno(&mut self, out: &mut Output) -> CliResult<Option<SeqNo>> {
        // Each member has its own sequence numbers, and the connection for writes leads to the leader.
        #[cfg(all(feature = "server", unix))]
        if let dir = self.session.dir()?
            && crate::cluster::is_of_cluster(dir)
        {
            self.has_used_server = true;
            if super::staleness::wait_for_member(dir, self.session.options.wait).is_err() {
                return Ok(None);
            }
            return self
                .session
                .native()
                .ask_server(out, |member, _| member.last_seqno().map(Some));
        }
        self.seqno(out).map(Some)
    }

    /// Returns a sequence number that covers all batches written so far. Creates the store if it
    /// does not exist yet.
    pub(crate) fn seqno(&mut self, out: &mut Output) -> CliResult<SeqNo> {
        if let Some(seqno) = self.seqno {
            return Ok(seqno);
        }
        self.query(out, |writer, _| match writer {
            Writer::Local(db) => Ok(db.snapshot().seqno()),
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => server.last_seqno(),
        })
    }

    /// Gives a hint if the keyspace of `--in` does not exist.
    pub(crate) fn check_keyspace(&mut self, out: &mut Output) -> CliResult<()> {
        let session = self.session;
        self.query(out, |writer, out| match writer {
            Writer::Local(db) => check_keyspace(session, db, out),
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => super::check_served_keyspace(session, server, out),
        })
    }

    /// Whether the next batch may write to this keyspace. A running server manages one by itself.
    pub(crate) fn may_write_to(
        &mut self,
        keyspace: Option<&str>,
        out: &mut Output,
    ) -> CliResult<bool> {
        if keyspace != Some(SERVER_KEYSPACE) {
            return Ok(true);
        }
        self.with_writer(out, |writer, _| Ok(matches!(writer, Writer::Local(_))))
    }

    /// Whether any request has gone to a server. Other clients may then have written between two of them.
    pub(crate) fn has_used_server(&self) -> bool {
        self.has_used_server
    }

    /// Makes a local store run every merge that is due when it closes. A server does that by itself.
    pub(crate) fn settle_at_close(&self) {
        if let Some(local) = &*self.session.local.borrow() {
            local.db().settle_at_close();
        }
    }

    /// Returns the argument for [`Session::close`].
    pub(crate) fn ending(&self, has_failed: bool, no_sync: bool) -> Ending {
        if has_failed {
            return Ending::Failed { no_sync, has_written: self.has_written };
        }
        Ending::Written { no_sync }
    }

    /// Calls `work` with the server that has the store open, or with the store in this process.
    fn with_writer<T>(
        &mut self,
        out: &mut Output,
        mut work: impl FnMut(Writer<'_>, &mut Output) -> CliResult<T>,
    ) -> CliResult<T> {
        self.session.write(Opening::new(self.if_missing), out, |writer, out| match writer {
            Writer::Local(db) => work(Writer::Local(db), out),
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => {
                self.has_used_server = true;
                self.seqno = None;
                server.select_keyspace()?;
                work(Writer::Served(server), out)
            }
        })
    }

    /// Like [`Executor::with_writer`], for work that only reads. After a write, it reads the files if the
    /// server has stopped or hangs, and never waits for the lock: after status 4, a script would repeat the write.
    fn query<T>(
        &mut self,
        out: &mut Output,
        mut work: impl FnMut(Writer<'_>, &mut Output) -> CliResult<T>,
    ) -> CliResult<T> {
        if !self.has_written {
            return self.with_writer(out, work);
        }
        match self.session.with_chosen_route(out, &mut work) {
            None | Some(Err(CommandError::Disconnected(_) | CommandError::Vacuous(_))) => {
                let dir = self.session.dir()?;
                work(Writer::Local(&waiting::retry_while_moved(|| Db::open_read_only(dir))?), out)
            }
            Some(done) => done,
        }
    }
}
