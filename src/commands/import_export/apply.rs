//! `apply`: runs operations from an NDJSON file in atomic batches.

use crate::bulk::{InputError, Lines, Operation, parse_operation};
use crate::cli::{ByteString, CliResult, CommandError, Output, Status, fields, plural};
use crate::commands::args::ApplyArgs;
use crate::commands::input::{self, to_command_error};
use crate::operation::{BatchEnd, Conditions, PendingBatch};
use crate::session::executor::Executor;
use crate::session::{self, Session};
use crate::text::charset::Input;
use crate::{KeyInterval, SeqNo};

/// Runs operations in atomic batches.
pub(crate) fn apply(options: &ApplyArgs, session: &Session, out: &mut Output) -> CliResult {
    let totals = apply_file(options, Purpose::Apply, session, out)?;
    let status = if totals.unmet > 0 { Status::Negative } else { Status::Done };
    out.end(status, totals)
}

/// The summary of `apply`.
#[derive(serde::Serialize)]
pub(crate) struct ApplyTotals {
    operations: u64,
    batches: u64,
    seq: SeqNo,
    unmet: u64,
}

/// The command for which a file is applied.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Purpose {
    Apply,
    /// `rewind` prints no results. With `needs_undo_point`, the store keeps the earlier values as it does
    /// after a range delete.
    Rewind {
        needs_undo_point: bool,
    },
}

/// Like [`apply`], but returns the summary instead of printing it.
pub(crate) fn apply_file(
    options: &ApplyArgs,
    purpose: Purpose,
    session: &Session,
    out: &mut Output,
) -> CliResult<ApplyTotals> {
    let (input, _) = input::open(&options.file, session)?;
    let writer = Executor::new(session, session::durability(options.no_sync));
    let batch = writer.new_batch();
    let conditions = Conditions::default();
    let needs_undo_point = purpose == Purpose::Rewind { needs_undo_point: true };
    let mut applier = Applier {
        options,
        purpose,
        writer,
        batch,
        conditions,
        needs_commit: options.require_commit,
        needs_undo_point,
        operations: 0,
        batches: 0,
        unmet: 0,
        kept: 0,
    };

    let applied = applier.run(input, session, out);
    let has_undo_point = needs_undo_point && !applier.needs_undo_point;
    let Applier { writer, operations, batches, unmet, kept, .. } = applier;
    let closed = session.close(writer.ending(applied.is_err(), options.no_sync));
    let seq = applied?;
    closed?;

    let operations = operations - u64::from(has_undo_point);
    let done = plural(operations, "operation");
    let together = plural(batches, "batch");
    out.hint(format_args!("applied {done} in {together}"));
    if kept > 0 && !options.ack && !out.is_json() {
        let kept = plural(kept, "existing key");
        out.hint(format_args!("put_if_absent kept {kept}; --json gives the result of each line"));
    }
    Ok(ApplyTotals { operations, batches, seq, unmet })
}

struct Applier<'a> {
    options: &'a ApplyArgs,
    purpose: Purpose,
    writer: Executor<'a>,
    /// The operations that are not committed yet.
    batch: PendingBatch,
    /// The conditions read since the last `commit` line, which must hold for the batch to be
    /// written.
    conditions: Conditions,
    /// Whether only a `commit` ends a batch.
    needs_commit: bool,
    needs_undo_point: bool,
    operations: u64,
    batches: u64,
    /// The number of batches that were not written because a condition failed.
    unmet: u64,
    /// The number of `put_if_absent` operations that found their key.
    kept: u64,
}

impl Applier<'_> {
    /// Applies the whole input, and returns the store's last sequence number.
    fn run(&mut self, input: Input<'_>, session: &Session, out: &mut Output) -> CliResult<SeqNo> {
        let options = self.options;
        let input_error = |why| to_command_error(&options.file, why);
        let mut lines = Lines::open(input, None).map_err(input_error)?;
        lines.expect_text("list of operations in NDJSON").map_err(input_error)?;

        let mut is_partial = false;
        while let Some(operation) = lines.next_parsed(parse_operation) {
            let operation = operation.map_err(input_error)?;
            let line = lines.number();
            let is_commit = matches!(operation, Operation::Commit(_));
            if let Operation::Commit(commit) = &operation {
                self.needs_commit = true;
                is_partial = commit.is_partial;
            }

            if let Err(why) = self.conditions.record(line, &operation) {
                let why = format!("{why}: put it first, or right after {{\"op\":\"commit\"}}");
                return Err(input_error(lines.error(why)));
            }
            session::check_named_keyspace(session, operation.keyspace())
                .map_err(|why| self.line_error(line, &why))?;
            if let Operation::Append(record, _) = &operation
                && !options.ack
                && !out.is_json()
            {
                // The new key is printed after the commit, when it is too late to fail.
                out.check_key_fits_a_line(&record.key)?;
            }
            if self.needs_undo_point
                && let Some(tombstone) = undo_point_for(&operation)
            {
                self.batch.push(line, tombstone).map_err(|why| self.line_error(line, &why))?;
                self.needs_undo_point = false;
            }
            self.batch.push(line, operation).map_err(|why| self.line_error(line, &why))?;

            // Conditions guard all operations up to the next commit, so such a batch must not be
            // split.
            let may_split = self.conditions.is_empty() && !self.needs_commit;
            let is_full = options.batch.is_some_and(|max| max > 0 && self.batch.count() >= max);
            if is_commit || (may_split && is_full) {
                self.commit(line, out)?;
            }
            if is_commit {
                self.conditions = Conditions::default();
            }
        }

        let truncated = |why: String| Err(input_error(InputError::Corrupt(why)));
        match self.batch.count() {
            0 if is_partial => {
                let why = "the change feed is truncated within an initial copy or a sorted load, so the store has only part of that data";
                return truncated(why.to_owned());
            }
            0 => {}
            count if self.needs_commit => {
                let count = plural(count, "operation");
                let line = lines.number();
                return truncated(format!(
                    "the input ends in line {line} without a commit; the unfinished batch of {count} was not written"
                ));
            }
            _ => self.commit(lines.number(), out)?,
        }
        self.writer.seqno(out)
    }

    /// Writes the batch and reports the result. An empty batch is acknowledged too, since a client may wait for that.
    fn commit(&mut self, line: u64, out: &mut Output) -> CliResult<()> {
        let count = self.batch.count();
        let ack = self.options.ack;
        let is_json = ack || out.is_json();
        match self.writer.commit(self.batch.take(), out)? {
            BatchEnd::Written(mut results) => {
                if self.purpose != Purpose::Apply {
                    results.clear();
                }
                self.kept += results.iter().filter(|result| result.has_kept_key()).count() as u64;
                self.operations += count;
                self.batches += u64::from(count > 0);
                for result in &results {
                    match (&result.key, result.number) {
                        _ if is_json => out.ndjson(result.fields())?,
                        (Some(key), _) => out.key_line(key)?,
                        (_, Some(number)) => out.line(number)?,
                        // Scripts expect one line for each `incr` and `append`, and no other.
                        (None, None) => {}
                    }
                }

                if ack {
                    let seq = self.writer.seqno(out)?;
                    out.ndjson(fields!("ack", line, seq))?;
                } else if results.is_empty() {
                    return Ok(());
                }
            }
            BatchEnd::Unmet(line) => {
                self.unmet += 1;
                let key = self.conditions.key(line);
                if is_json {
                    out.ndjson(fields!("unmet", line, key: ByteString(key)))?;
                } else {
                    let what = "does not meet the condition; nothing of its batch was written";
                    out.hint(format_args!("line {line}: {} {what}", out.data.user_key(key)));
                }
            }
            BatchEnd::Refused(line, why) => return Err(self.line_error(line, &why)),
        }
        out.flush_stdout()
    }

    fn line_error(&self, line: u64, why: &str) -> CommandError {
        let mut text = format!("line {line}: {why}; nothing of its batch was written");
        if self.options.batch.is_none() && !self.needs_commit && line > 1 {
            text += "; without --batch N, that batch has all lines before the first commit";
        }
        CommandError::Usage(text)
    }
}

/// Returns a range delete of just the key that the operation replaces anyway. In the same batch, it
/// changes no result, but gives the batch an undo point.
fn undo_point_for(operation: &Operation) -> Option<Operation> {
    let key = match operation {
        Operation::Put(record, _) => &record.key,
        Operation::Delete(_, key) => key,
        _ => return None,
    };
    // The range's end is one byte longer than the key, which a server would refuse.
    #[cfg(all(feature = "server", unix))]
    if key.len() == crate::server::limits::NAME_SIZE_MAX {
        return None;
    }
    let keyspace = operation.keyspace().map(str::to_owned);
    Some(Operation::DeleteRange(keyspace, KeyInterval::key(key)))
}
