//! `load`: imports a dump, or another program's CSV, TSV or JSON file.

use std::collections::HashMap;

use crate::cli::args::LoadArgs;
use crate::cli::bulk::{
    DumpReader, InputError, Operation, Record, RepeatFinder, Repeats, check_sizes,
};
use crate::cli::input;
use crate::cli::input::to_command_error;
use crate::cli::store;
use crate::cli::store::executor::Executor;
use crate::cli::{
    Args, CliResult, CommandError, Output, ProgressBar, Session, ShutdownGuard, Status, fields,
    plural,
};
use crate::operation::{BatchEnd, PendingBatch, stored_name};
use crate::text::changes::SERVER_KEYSPACE;
use crate::text::expiry;
use crate::{Db, Durability, Error, KEY_SIZE_MAX, Key, Keyspace, StoredKey};

/// A batch is written when it has this many records.
const BATCH_COUNT: u64 = 1000;
/// A batch is also written when it reaches this size in bytes.
const BATCH_SIZE: usize = 4 << 20;

/// A store may reject a key above this size, depending on its keyspace and on whether a server is
/// running.
const SAFE_KEY_SIZE: usize = KEY_SIZE_MAX - 16;

/// The number of bad lines to report one by one; the others are only counted.
const REPORTED_MAX: u64 = 10;

/// Reads a dump, or another program's file, into the store.
pub(super) fn load(
    args: &Args,
    options: &LoadArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let (input, size) = input::open(&options.file, session)?;
    let reader = DumpReader::open(input, options.format, options.table.clone())
        .map_err(|why| to_command_error(&options.file, why))?;
    let mut loader = Loader {
        options,
        args,
        reader,
        progress: out.bytes_bar("load", size),
        signals: ShutdownGuard::begin(),
        repeats: RepeatFinder::new(args.store.dir()?),
        loaded: 0,
        skipped: Skipped::default(),
    };

    let (ended, closed) = if options.sorted {
        let had_directory = args.store.dir()?.exists();
        let db = session.open(args, /* create */ true, out)?;
        let ended = loader.ingest(&db);
        let closed = if ended.is_err() && db.recovery().created {
            store::remove_new_store(args, session, db, had_directory, out)
        } else {
            session.close_after_writes(db, /* no_sync */ false, out)
        };
        (ended, closed)
    } else {
        // Write without fsync: closing the store syncs all batches at once, even after an error.
        let mut writer = Executor::new(args, session, Durability::Buffered)?;
        let ended = loader.write_batches(&mut writer, out);
        let closed = writer.close(ended.is_err(), options.no_sync, out);
        (ended, closed)
    };

    let Loader { loaded: records, skipped, repeats, progress, signals, .. } = loader;
    drop(progress);
    let ended = signals.check().and(ended);
    let mut status = ended.map_err(|failure| with_stored_count(failure, records, out))?;
    closed?;

    out.hint(format_args!("loaded {}, skipped {skipped}", plural(records, "record")));
    let repeats = repeats.finish()?;
    if let Some(Repeats { count, first_line, replaced_line }) = repeats {
        out.warn(format_args!(
            "{} replaced an earlier row with the same key; the first is in line {first_line}, and replaced the row in line {replaced_line}",
            plural(count, "row")
        ));
        status = status.combine(Status::Losses);
    }
    let replaced = repeats.map(|it| it.count);
    out.end(status, fields!(records, skipped: skipped.lines + skipped.objects, replaced))
}

/// Appends to an error message the number of records that were stored before the error.
fn with_stored_count(failure: CommandError, stored: u64, out: &mut Output) -> CommandError {
    let end = match stored {
        0 => "nothing was stored".to_owned(),
        1 => "1 record was stored".to_owned(),
        _ => format!("{stored} records were stored"),
    };
    match failure {
        CommandError::Usage(text) => CommandError::Usage(format!("{text}; {end}")),
        CommandError::Damaged(text) => CommandError::Damaged(format!("{text}; {end}")),
        other => {
            if stored > 0 || matches!(other, CommandError::Signal(_)) {
                out.warn(format_args!("the load was stopped; {end}"));
            }
            other
        }
    }
}

/// The input that `--lenient` has skipped.
#[derive(Debug, Default)]
struct Skipped {
    lines: u64,
    /// The number of skipped objects, for JSON that does not have one object per line.
    objects: u64,
    /// The number of errors that caused input to be skipped.
    problems: u64,
}

impl std::fmt::Display for Skipped {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let lines = plural(self.lines, "line");
        let objects = plural(self.objects, "object");
        match (self.lines, self.objects) {
            (_, 0) => f.write_str(&lines),
            (0, _) => f.write_str(&objects),
            _ => write!(f, "{objects} and {lines}"),
        }
    }
}

struct Loader<'a> {
    options: &'a LoadArgs,
    args: &'a Args,
    reader: DumpReader,
    progress: ProgressBar,
    /// Defers signals, so that an interrupted command can still report how much it has stored.
    signals: ShutdownGuard,
    repeats: RepeatFinder,
    loaded: u64,
    skipped: Skipped,
}

impl Loader<'_> {
    /// Writes the records to SSTables, which are added to the store at the end, all or none.
    fn ingest(&mut self, db: &Db) -> CliResult {
        let mut keyspaces = HashMap::from([(None, store::keyspace(self.args, db)?)]);
        let mut writer = db.ingest_writer()?;
        let mut records = 0;
        while let Some(item) = self.reader.next() {
            self.signals.check()?;
            let Record { keyspace, key, value, attributes } =
                item.map_err(|why| to_command_error(&self.options.file, why))?;
            store::check_named_keyspace(self.args, keyspace.as_deref())
                .map_err(|why| to_command_error(&self.options.file, self.reader.error(why)))?;

            let refused = |error, advice| match error {
                Error::InvalidArgument(why) => to_command_error(
                    &self.options.file,
                    self.reader.error(format!("{why}{advice}")),
                ),
                other => other.into(),
            };
            let key =
                stored_key(db, &mut keyspaces, keyspace, &key).map_err(|it| refused(it, ""))?;
            let advice = "; sort the lines with LC_ALL=C sort, or leave out --sorted";
            let put =
                writer.put_with(&key, &value, expiry::to_store_clock(attributes, db.ahead_ms()));
            put.map_err(|error| refused(error, advice))?;

            records += 1;
            if records % BATCH_COUNT == 0 {
                self.progress.set(self.reader.lines.position());
            }
        }

        self.signals.check()?;
        writer.commit()?;
        self.loaded = records;
        Ok(Status::Done)
    }

    fn write_batches(&mut self, writer: &mut Executor<'_>, out: &mut Output) -> CliResult {
        let mut batch = writer.new_batch();
        let mut status = Status::Done;
        while let Some(item) = self.reader.next() {
            // Check for a signal before using the item: Ctrl-C also ends the program that feeds
            // this one, which may truncate the last line.
            self.signals.check()?;
            let problem = match item {
                Ok(record) => self.add(record, &mut batch, writer, out)?,
                Err(problem) => Some(problem),
            };
            if let Some(problem) = problem {
                // If the dump turns out to be truncated or modified, commit the records read so
                // far, because each of them is complete.
                if matches!(problem, InputError::Damaged(_)) {
                    self.commit_or_fail(&mut batch, writer, out)?;
                }
                status = status.combine(self.tolerate(problem, out)?);
            }
        }

        self.commit_or_fail(&mut batch, writer, out)?;
        // Ask for the sequence number, because that creates the store even if the input had no
        // records.
        writer.seqno(out)?;
        if self.skipped.problems > REPORTED_MAX && !out.is_json() {
            out.warn(format_args!("{} more bad lines", self.skipped.problems - REPORTED_MAX));
        }
        Ok(status)
    }

    /// Adds a record to the batch, and commits the batch if it is full. Returns the input error if
    /// only this record is rejected.
    fn add(
        &mut self,
        record: Record,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<Option<InputError>> {
        if record.keyspace.as_deref() == Some(SERVER_KEYSPACE) && writer.is_served(out)? {
            let key = out.data.user_key(&record.key);
            out.hint(format_args!(
                "left out {key} of \"{SERVER_KEYSPACE}\", which the running server manages"
            ));
            return Ok(None);
        }
        if let Err(why) = store::check_named_keyspace(self.args, record.keyspace.as_deref()) {
            return Ok(Some(self.reader.error(why)));
        }
        if !self.reader.is_dump() {
            self.repeats.add(&record, self.reader.record_line())?;
        }

        // A record that may be rejected for its size gets its own batch, so that `--lenient` skips
        // only that record.
        let is_large = record.key.len() > SAFE_KEY_SIZE || record.value.len() > BATCH_SIZE;
        if is_large {
            self.commit_or_fail(batch, writer, out)?;
        }
        if let Err(why) = batch.push(self.reader.lines.number(), Operation::Put(record, None)) {
            return Ok(Some(self.reader.error(why)));
        }
        if is_large {
            return Ok(self.commit(batch, writer, out)?.map(|(_, why)| self.reader.error(why)));
        }
        if batch.count() >= BATCH_COUNT || batch.size_bytes() >= BATCH_SIZE {
            self.commit_or_fail(batch, writer, out)?;
        }
        Ok(None)
    }

    /// Commits the batch. If the store rejects it, returns the line number and the reason.
    fn commit(
        &mut self,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<Option<(u64, String)>> {
        let count = batch.count();
        if let BatchEnd::Refused(line, why) = writer.commit(batch.take(), out)? {
            return Ok(Some((line, why)));
        }
        self.loaded += count;
        self.progress.set(self.reader.lines.position());
        Ok(None)
    }

    /// Commits the batch, and fails if the store rejects it.
    fn commit_or_fail(
        &mut self,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<()> {
        match self.commit(batch, writer, out)? {
            Some((line, why)) => {
                Err(to_command_error(&self.options.file, InputError::in_line(line, why)))
            }
            None => Ok(()),
        }
    }

    /// With `--lenient`, reports and skips a bad line or a bad end line; fails otherwise.
    fn tolerate(&mut self, problem: InputError, out: &mut Output) -> CliResult {
        let number = match problem {
            InputError::Line { number, lines, .. } if self.options.lenient => {
                self.skipped.problems += 1;
                self.skipped.lines += lines.unwrap_or(0);
                self.skipped.objects += u64::from(lines.is_none());
                Some(number)
            }
            InputError::Damaged(_) if self.options.lenient => None,
            InputError::Line { .. } if self.options.table.key.is_some() => {
                let text = to_command_error(&self.options.file, problem);
                return Err(CommandError::Usage(format!("{text} (--lenient skips such rows)")));
            }
            _ => return Err(to_command_error(&self.options.file, problem)),
        };

        if out.is_json() {
            out.report(fields!("skipped", why: problem.to_string(), line: number))?;
        } else if number.is_none() || self.skipped.problems <= REPORTED_MAX {
            out.warn(&problem);
        }
        Ok(Status::Losses)
    }
}

/// Returns the stored key of a record, creating its keyspace if necessary. The keyspace prefix
/// counts towards the key size limit.
fn stored_key(
    db: &Db,
    keyspaces: &mut HashMap<Option<String>, Keyspace>,
    name: Option<String>,
    key: &[u8],
) -> Result<StoredKey, Error> {
    let keyspace = match keyspaces.get(&name) {
        Some(keyspace) => *keyspace,
        None => {
            let stored = stored_name(name.as_deref().unwrap_or_default());
            let keyspace = db.keyspace(&stored.map_err(Error::InvalidArgument)?)?;
            *keyspaces.entry(name).or_insert(keyspace)
        }
    };
    let key = keyspace.key(key);
    check_sizes(&key.stored(), &[]).map_err(Error::InvalidArgument)?;
    Ok(key)
}
