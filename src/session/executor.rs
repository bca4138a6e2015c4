//! Runs the operations of every data command, in this process or through the server that has the
//! store open.
//!
//! The store is opened when the first batch is complete. It stays open while input keeps coming,
//! and may be released when the input pauses (see `input`). A server may start during such a pause,
//! so each batch checks for one.

use super::reading::{read_planned, single_pass_options};
#[cfg(all(feature = "server", unix))]
use super::remote::RemoteStore;
use super::{Reader, Writer};
use crate::cli::{Args, CliResult, Output};
use crate::operation::{self, BatchEnd, Lookup, Operation, PendingBatch};
use crate::session::{self, Session};
use crate::{Durability, Error, Options, ReadPlan, SeqNo};

/// With at most this many keys, loading the Bloom filters costs more time than it saves. So does
/// opening every SSTable in advance, because the reads are quickly repeated if a writer removes one.
const FEW_KEYS: usize = 20;

/// Reads keys of a BeachDB store from one snapshot of the keyspace of `--in`.
pub(crate) fn look_up(
    args: &Args,
    session: &Session,
    reader: Reader,
    keys: &[Vec<u8>],
    out: &mut Output,
) -> CliResult<Lookup> {
    let keys: Vec<&[u8]> = keys.iter().map(Vec::as_slice).collect();
    match reader {
        #[cfg(all(feature = "server", unix))]
        Reader::Served(mut server) => {
            if let Some(found) = server.look_up(args, &keys, out)? {
                return Ok(found);
            }
        }
        Reader::Local => {}
        Reader::Foreign(_) => unreachable!("the caller reads another engine's files itself"),
    }

    session::catch_up(args, args.store.dir()?, out)?;
    let mut options = Options::new();
    if keys.len() <= FEW_KEYS {
        options = single_pass_options();
        options.pins_tables = false;
    }
    let mut sorted = keys.clone();
    sorted.sort_unstable();
    let plan = ReadPlan { keys: &sorted, listing: None };
    read_planned(args, session, out, &options, plan, |store| {
        operation::look_up(&store, store.keyspace()?, &keys)
    })
}

/// Whether a command creates its store if there is none.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum IfMissing {
    Create,
    Fail,
}

/// The result of a command's single transaction.
pub(crate) enum Outcome {
    /// The operations were written. Holds the first result that is a number.
    Written(Option<i64>),
    /// Nothing was written, because a condition does not hold.
    Unmet,
}

/// Runs `work` with an executor, and closes the store afterwards, even after an error.
pub(crate) fn with_executor<T>(
    args: &Args,
    session: &Session,
    if_missing: IfMissing,
    no_sync: bool,
    out: &mut Output,
    work: impl FnOnce(&mut Executor<'_>, &mut Output) -> CliResult<T>,
) -> CliResult<T> {
    let mut executor =
        Executor { if_missing, ..Executor::new(args, session, session::durability(no_sync))? };
    let done = work(&mut executor, out);
    let closed = executor.close(done.is_err(), no_sync, out);
    let done = done?;
    closed?;
    Ok(done)
}

/// Writes batches to the store named on the command line.
pub(crate) struct Executor<'a> {
    if_missing: IfMissing,
    args: &'a Args,
    session: &'a Session,
    durability: Durability,
    /// The connection to the server, once there is one. A local store belongs to the session instead,
    /// which may release it between two batches.
    served: Option<Writer>,
    /// The sequence number of the last batch, if this process has written it to the store itself.
    seqno: Option<SeqNo>,
    had_directory: bool,
    has_written: bool,
}

impl<'a> Executor<'a> {
    pub(crate) fn new(
        args: &'a Args,
        session: &'a Session,
        durability: Durability,
    ) -> CliResult<Executor<'a>> {
        Ok(Executor {
            if_missing: IfMissing::Create,
            args,
            session,
            durability,
            served: None,
            seqno: None,
            had_directory: args.store.dir()?.exists(),
            has_written: false,
        })
    }

    /// An empty batch for the keyspace of `--in`.
    pub(crate) fn new_batch(&self) -> PendingBatch {
        PendingBatch::new(self.args.store.keyspace_name())
    }

    /// Writes a batch atomically, unless one of its conditions or operations fails.
    pub(crate) fn commit(&mut self, batch: PendingBatch, out: &mut Output) -> CliResult<BatchEnd> {
        if batch.is_empty() {
            return Ok(BatchEnd::Written(Vec::new()));
        }
        let durability = self.durability;
        let (end, seqno) = self.with_writer(out, |writer, _| match writer {
            Writer::Local(db) => {
                let (end, seqno) = operation::commit(db, batch, durability)?;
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
        if let dir = self.args.store.dir()?
            && crate::cluster::is_of_cluster(dir)
        {
            let is_current = super::staleness::wait_for_member(dir, self.args.store.wait).is_ok();
            if is_current && let Some(mut member) = RemoteStore::connect(self.args)? {
                return Ok(Some(SeqNo(member.last_seqno()?)));
            }
            return Ok(None);
        }
        self.seqno(out).map(Some)
    }

    /// Checks that the keyspace of `--in` exists; see [`session::check_keyspace_among`].
    pub(crate) fn check_keyspace(&mut self, out: &mut Output) -> CliResult<()> {
        let args = self.args;
        self.with_writer(out, |writer, out| match writer {
            Writer::Local(db) => session::check_keyspace(args, db, out),
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => server.check_keyspace(args, out),
        })
    }

    /// Returns a sequence number that covers all batches written so far. Creates the store if it
    /// does not exist yet.
    pub(crate) fn seqno(&mut self, out: &mut Output) -> CliResult<SeqNo> {
        if let Some(seqno) = self.seqno {
            return Ok(seqno);
        }
        self.with_writer(out, |writer, _| match writer {
            Writer::Local(db) => Ok(db.snapshot().seqno()),
            #[cfg(all(feature = "server", unix))]
            Writer::Served(server) => server.last_seqno().map(SeqNo),
        })
    }

    /// Whether the next batch goes through a server.
    pub(crate) fn is_served(&mut self, out: &mut Output) -> CliResult<bool> {
        self.with_writer(out, |writer, _| Ok(!matches!(writer, Writer::Local(_))))
    }

    /// Makes a local store run every merge that is due when it closes. A server does that by itself.
    pub(crate) fn settle_at_close(&self) -> CliResult<()> {
        if let Some(db) = self.session.open_store(self.args.store.dir()?) {
            db.settle_at_close();
        }
        Ok(())
    }

    /// Closes the store. If the command failed after creating the store and never wrote to it,
    /// removes the store.
    pub(crate) fn close(self, has_failed: bool, no_sync: bool, out: &mut Output) -> CliResult<()> {
        let Executor { args, session, .. } = self;
        match session.open_store(args.store.dir()?) {
            Some(db) if has_failed && !self.has_written && db.recovery().created => {
                session::remove_new_store(args, session, db, self.had_directory, out)
            }
            Some(db) if has_failed => session.close(db, no_sync, out),
            Some(db) => session.close_after_writes(db, no_sync, out),
            None => Ok(()),
        }
    }

    /// Calls `work` with the server that has the store open, or with the store in this process.
    fn with_writer<T>(
        &mut self,
        out: &mut Output,
        work: impl FnOnce(&mut Writer, &mut Output) -> CliResult<T>,
    ) -> CliResult<T> {
        let mut writer = match self.served.take() {
            Some(writer) => writer,
            None => self.session.writer(self.args, self.if_missing == IfMissing::Create, out)?,
        };
        let done = work(&mut writer, out);
        if !matches!(writer, Writer::Local(_)) {
            self.served = Some(writer);
            self.seqno = None;
        }
        done
    }
}
