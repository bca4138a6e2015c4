//! `apply`.

use std::io::BufRead;
use std::ops::Bound;

use super::batches::BatchTarget;
use super::bulk::{Keyspaces, refuse};
#[cfg(feature = "server")]
use super::served::{ServedBatches, ServedStore};
use super::session;
use crate::cli::args::ApplyArgs;
use crate::cli::bulk::{Lines, Operation, Record, parse_operation};
use crate::cli::{Args, ByteString, CommandError, Outcome, Output, Status, fields, plural};
use crate::inspect::versions::KeyRange;
use crate::text::deadlines;
use crate::text::operation::{BatchEnd, Conditions, OperationResult};
use crate::{Attributes, Db, Durability, Error, SeqNo, StoredKey, Transaction, WriteBatch};

/// Runs operations in atomic batches.
pub(super) fn apply(args: &Args, wanted: &ApplyArgs, out: &mut Output) -> Outcome {
    let (input, _) = session::open_input(&wanted.file)?;
    #[cfg(feature = "server")]
    if let Some(server) = ServedStore::of(args)? {
        let applied = Applied::all(&mut ServedBatches::new(server, args), input, wanted, out)?;
        return applied.end(out);
    }
    let db = session::open_writer(args, true, out)?;
    let keyspaces = Keyspaces::new(args, &db)?;
    let (batch, durability) = (WriteBatch::new(), session::durability(wanted.no_sync));
    let (steps, seqno) = (Vec::new(), SeqNo::ZERO);
    let mut target = OwnBatches { db: &db, keyspaces, steps, batch, count: 0, durability, seqno };
    let applied = Applied::all(&mut target, input, wanted, out);
    let closed = session::close(db, wanted.no_sync);
    applied.and_then(|applied| closed.and_then(|()| applied.end(out)))
}

/// The batches for a store that this process has open.
struct OwnBatches<'a> {
    db: &'a Db,
    keyspaces: Keyspaces,
    /// The operations that read, each with the plain writes before it and its line; and the writes after the last of them.
    steps: Vec<(WriteBatch, u64, ReadingStep)>,
    batch: WriteBatch,
    count: u64,
    durability: Durability,
    seqno: SeqNo,
}

/// An operation that takes a transaction.
enum ReadingStep {
    Expect(StoredKey, Option<Vec<u8>>),
    Append(StoredKey, Vec<u8>, Attributes),
    Increment(StoredKey, i64),
}

/// Runs the steps of a batch. Conditions come first, so nothing is written yet if one does not hold.
fn run_steps(tx: &mut Transaction, steps: &[(WriteBatch, u64, ReadingStep)]) -> Outcome<BatchEnd> {
    let mut results = Vec::new();
    for &(ref before, line, ref step) in steps {
        tx.write_all(before)?;
        let done = match step {
            ReadingStep::Expect(key, value) if tx.get(key)?.as_deref() == value.as_deref() => {
                continue;
            }
            ReadingStep::Expect(..) => return Ok(BatchEnd::Unmet(line)),
            ReadingStep::Append(prefix, value, attributes) => {
                tx.append(prefix, value, *attributes).map(|key| (Some(key), None))
            }
            ReadingStep::Increment(key, by) => tx.increment(key, *by).map(|sum| (None, Some(sum))),
        };
        let (key, sum) = done.map_err(|error| match error {
            Error::InvalidArgument(why) => wrong_line(line, &why),
            other => other.into(),
        })?;
        results.push(OperationResult { line, key, sum });
    }
    Ok(BatchEnd::Written(results))
}

fn wrong_line(line: u64, why: &str) -> CommandError {
    CommandError::Usage(format!("line {line}: {why}; nothing of its batch was written"))
}

impl BatchTarget for OwnBatches<'_> {
    fn add(&mut self, line: u64, operation: Operation) -> Outcome<()> {
        let OwnBatches { db, keyspaces, batch, .. } = self;
        let lasting = |told: Attributes, ttl: Option<_>| match ttl {
            Some(ttl) => Attributes { tag: told.tag, ..db.expiring_in(ttl) },
            None => deadlines::stored(told, db.ahead_ms()),
        };
        self.count += 1;
        let step = match operation {
            Operation::Put(Record { keyspace, key, value, attributes }, ttl) => {
                let key = keyspaces.of(db, keyspace)?.key(key);
                batch.put_with(&key, &value, lasting(attributes, ttl));
                None
            }
            Operation::Delete(keyspace, key) => {
                batch.delete(keyspaces.of(db, keyspace)?.key(key));
                None
            }
            Operation::DeleteRange(keyspace, KeyRange { from, to }) => {
                let keyspace = keyspaces.of(db, keyspace)?;
                let from = keyspace.key(from.unwrap_or_default());
                let to = to.map_or(Bound::Unbounded, |to| Bound::Excluded(keyspace.key(to)));
                batch.delete_range((Bound::Included(from), to));
                None
            }
            Operation::Append(Record { keyspace, key, value, attributes }, ttl) => {
                let prefix = keyspaces.of(db, keyspace)?.key(key);
                Some(ReadingStep::Append(prefix, value, lasting(attributes, ttl)))
            }
            Operation::Increment(keyspace, key, by) => {
                Some(ReadingStep::Increment(keyspaces.of(db, keyspace)?.key(key), by))
            }
            Operation::Expect(keyspace, key, value) => {
                Some(ReadingStep::Expect(keyspaces.of(db, keyspace)?.key(key), value))
            }
            Operation::Commit => None,
        };
        self.steps.extend(step.map(|step| (std::mem::take(batch), line, step)));
        Ok(())
    }

    fn count(&self) -> u64 {
        self.count
    }

    fn commit(&mut self) -> Outcome<BatchEnd> {
        let (steps, batch) = (std::mem::take(&mut self.steps), std::mem::take(&mut self.batch));
        self.count = 0;
        if steps.is_empty() {
            self.seqno = self.db.write(batch, self.durability)?;
            return Ok(BatchEnd::Written(Vec::new()));
        }
        let end = self.db.transact_with(self.durability, move |tx| {
            // Nobody else writes.
            let end = tx.without_giving_way(|tx| run_steps(tx, &steps))?;
            if let BatchEnd::Written(_) = end {
                tx.write_all(&batch)?;
            }
            Outcome::Ok((end, tx.last_seqno()))
        });
        end.map(|(end, seqno)| {
            self.seqno = seqno;
            end
        })
    }

    fn seqno(&mut self) -> Outcome<SeqNo> {
        Ok(self.seqno)
    }
}

#[derive(Default)]
struct Applied {
    operations: u64,
    batches: u64,
    /// Batches that a condition has stopped.
    unmet: u64,
    seqno: SeqNo,
}

impl Applied {
    fn all(
        target: &mut dyn BatchTarget,
        input: Box<dyn BufRead>,
        wanted: &ApplyArgs,
        out: &mut Output,
    ) -> Outcome<Applied> {
        let refused = |why| refuse(&wanted.file, why);
        let mut lines = Lines::open(input, None).map_err(refused)?;
        lines.expect("list of operations in NDJSON").map_err(refused)?;
        let (mut applied, mut conditions) = (Applied::default(), Conditions::default());
        loop {
            let operation = lines.next_parsed(parse_operation).transpose().map_err(refused)?;
            let (line, is_over) = (lines.number(), operation.is_none());
            let is_commit = operation == Some(Operation::Commit);
            if let Some(operation) = operation.filter(|_| !is_commit) {
                let misplaced = |why| {
                    refused(lines.problem(format!("{why}: first, or after {{\"op\":\"commit\"}}")))
                };
                conditions.note(line, &operation).map_err(misplaced)?;
                target.add(line, operation)?;
            }
            // Conditions hold for everything up to the next commit.
            let is_full = conditions.is_empty() && (1..=target.count()).contains(&wanted.batch);
            if is_commit || is_full || is_over && target.count() > 0 {
                applied.commit(target, line, &conditions, wanted.ack, out)?;
            }
            if is_commit {
                conditions = Conditions::default();
            }
            if is_over {
                return Ok(Applied { seqno: target.seqno()?, ..applied });
            }
        }
    }

    /// Writes a batch, and says what became of it. An empty one is acknowledged too, since a client may wait for that.
    fn commit(
        &mut self,
        target: &mut dyn BatchTarget,
        line: u64,
        conditions: &Conditions,
        ack: bool,
        out: &mut Output,
    ) -> Outcome<()> {
        let (count, is_json) = (target.count(), ack || out.is_json());
        let end = if count > 0 { target.commit() } else { Ok(BatchEnd::Written(Vec::new())) };
        match end {
            Ok(BatchEnd::Written(results)) => {
                self.operations += count;
                self.batches += u64::from(count > 0);
                for result in &results {
                    match &result.key {
                        _ if is_json => out.ndjson(result.fields())?,
                        Some(key) => out.line(out.user_key(key))?,
                        None => out.line(result.sum.unwrap_or_default())?,
                    }
                }
                match ack {
                    true => out.ndjson(fields!("ack", line, seq: target.seqno()?))?,
                    false if results.is_empty() => return Ok(()),
                    false => {}
                }
            }
            Ok(BatchEnd::Unmet(line)) => {
                self.unmet += 1;
                let key = conditions.key(line);
                if is_json {
                    out.ndjson(fields!("unmet", line, key: ByteString(key)))?;
                } else {
                    let what = "is not as expected; nothing of its batch was written";
                    out.hint(format_args!("line {line}: {} {what}", out.user_key(key)));
                }
            }
            Ok(BatchEnd::Refused(line, why)) => return Err(wrong_line(line, &why)),
            Err(CommandError::Engine(Error::InvalidArgument(why))) => {
                let what = format!("the batch that ends at line {line}: {why}");
                return Err(CommandError::Usage(what));
            }
            Err(other) => return Err(other),
        }
        out.finish()
    }

    fn end(self, out: &mut Output) -> Outcome {
        let Applied { operations, batches, unmet, seqno } = self;
        let (done, together) = (plural(operations, "operation"), plural(batches, "batch"));
        out.hint(format_args!("applied {done} in {together}"));
        let status = if unmet > 0 { Status::Negative } else { Status::Done };
        out.end(status, fields!(operations, batches, seq: seqno, unmet))
    }
}
