//! `load`, `dump`.

use std::collections::HashMap;
use std::path::Path;

use super::batches::stored_name;
use super::foreign::PairReader;
use super::session;
use crate::cli::args::LoadArgs;
use crate::cli::bulk::{DumpReader, DumpWriter, Format, Problem, Record, check_sizes};
use crate::cli::{Args, CommandError, Outcome, Output, ProgressBar, Status, fields, plural};
use crate::inspect::versions::KeyRange;
use crate::text::deadlines;
use crate::{Attributes, Db, Durability, Error, Key, Keyspace, StoredKey, WriteBatch};

/// `load` writes a batch when it has this many records …
const BATCH_COUNT: usize = 1000;
/// … or this many bytes.
const BATCH_SIZE: usize = 4 << 20;
/// The number of bad lines to report one by one; the others are only counted.
const TOLD_MAX: u64 = 10;

/// Reads a dump into the store.
pub(super) fn load(args: &Args, wanted: &LoadArgs, out: &mut Output) -> Outcome {
    let (input, size) = session::open_input(&wanted.file)?;
    let reader = DumpReader::open(input, wanted.format, wanted.table.clone())
        .map_err(|why| refuse(&wanted.file, why))?;
    let progress = out.bytes_bar("load", size);
    let was_there = args.store.dir()?.exists();
    let db = session::open_writer(args, true, out)?;
    let keyspaces = Keyspaces::new(args, &db)?;
    let mut loader = Loader { wanted, reader, progress, keyspaces, loaded: 0, skipped: 0 };
    let ended = match wanted.sorted {
        true => loader.sorted(&db),
        false => loader.batches(&db, out),
    };
    // Records loaded before an error are kept and made durable.
    let Loader { loaded: records, skipped, reader, progress, .. } = loader;
    drop(progress);
    let closed = match ended.is_err() && records == 0 && db.recovery().created {
        true => session::unmake(args, db, was_there, out),
        false => session::close(db, wanted.no_sync),
    };
    let status = ended.map_err(|failure| followed(failure, records))?;
    closed?;
    let (loaded, bad) = (plural(records, "record"), plural(skipped, "line"));
    out.hint(format_args!("loaded {loaded}, skipped {bad}"));
    if let Some(doubt) = reader.doubt() {
        out.hint(doubt);
    }
    out.end(status, fields!(records, skipped))
}

/// Adds to an input error what happened to the records before it.
fn followed(failure: CommandError, stored: u64) -> CommandError {
    let end = match stored {
        0 => "nothing was stored".to_owned(),
        _ => format!("the {stored} records of earlier batches were stored"),
    };
    match failure {
        CommandError::Usage(text) => CommandError::Usage(format!("{text}; {end}")),
        CommandError::Damaged(text) => CommandError::Damaged(format!("{text}; {end}")),
        other => other,
    }
}

/// Maps a problem with an input to an error of the command.
pub(super) fn refuse(file: &Path, problem: Problem) -> CommandError {
    let name = match file == Path::new("-") {
        true => "standard input".to_owned(),
        false => file.display().to_string(),
    };
    let text = format!("{name}: {problem}");
    match problem {
        Problem::Io(error) => CommandError::Stream(format!("could not read {name}"), error),
        Problem::Line { .. } => CommandError::Usage(text),
        Problem::Foreign { expected, detail } => {
            Error::NotOurs { path: name.into(), expected, detail }.into()
        }
        Problem::Damaged(_) => CommandError::Damaged(text),
    }
}

/// The keyspaces that records name.
pub(super) struct Keyspaces {
    /// The keyspace of records that name none.
    here: Keyspace,
    known: HashMap<String, Keyspace>,
}

impl Keyspaces {
    pub(super) fn new(args: &Args, db: &Db) -> Result<Keyspaces, Error> {
        Ok(Keyspaces { here: session::keyspace(args, db)?, known: HashMap::new() })
    }

    pub(super) fn of(&mut self, db: &Db, name: Option<String>) -> Result<Keyspace, Error> {
        let Some(name) = name else { return Ok(self.here) };
        if let Some(keyspace) = self.known.get(&name) {
            return Ok(*keyspace);
        }
        let keyspace = db.keyspace(&stored_name(&name))?;
        self.known.insert(name, keyspace);
        Ok(keyspace)
    }

    /// The stored key; fails if it is too long together with its keyspace.
    fn key(&mut self, db: &Db, name: Option<String>, key: &[u8]) -> Result<StoredKey, Error> {
        let key = self.of(db, name)?.key(key);
        check_sizes(&key.stored(), &[]).map_err(Error::InvalidArgument)?;
        Ok(key)
    }
}

struct Loader<'a> {
    wanted: &'a LoadArgs,
    reader: DumpReader,
    progress: ProgressBar,
    keyspaces: Keyspaces,
    loaded: u64,
    skipped: u64,
}

impl Loader<'_> {
    /// Writes the records to tables, which are added to the store at the end, all or none.
    fn sorted(&mut self, db: &Db) -> Outcome {
        let mut writer = db.ingest_writer()?;
        let mut records = 0;
        while let Some(item) = self.reader.next() {
            let Record { keyspace, key, value, attributes } =
                item.map_err(|why| refuse(&self.wanted.file, why))?;
            let key = self.keyspaces.key(db, keyspace, &key);
            let attributes = deadlines::stored(attributes, db.ahead_ms());
            let put = key.and_then(|key| writer.put_with(&key, &value, attributes));
            put.map_err(|error| match error {
                Error::InvalidArgument(why) => {
                    let why =
                        format!("{why}; sort the lines with LC_ALL=C sort, or leave out --sorted");
                    refuse(&self.wanted.file, self.reader.lines.problem(why))
                }
                other => other.into(),
            })?;
            records += 1;
            if records % BATCH_COUNT as u64 == 0 {
                self.progress.set(self.reader.lines.position());
            }
        }
        writer.commit()?;
        self.loaded = records;
        Ok(Status::Done)
    }

    fn batches(&mut self, db: &Db, out: &mut Output) -> Outcome {
        let (mut batch, mut status) = (WriteBatch::new(), Status::Done);
        while let Some(item) = self.reader.next() {
            match item {
                Ok(Record { keyspace, key, value, attributes }) => {
                    let attributes = deadlines::stored(attributes, db.ahead_ms());
                    match self.keyspaces.key(db, keyspace, &key) {
                        Ok(key) => drop(batch.put_with(&key, &value, attributes)),
                        Err(Error::InvalidArgument(why)) => {
                            let problem = self.reader.lines.problem(why);
                            status = status.combine(self.tolerate(problem, out)?);
                        }
                        Err(other) => return Err(other.into()),
                    }
                }
                Err(problem) => {
                    // All records have been read; only the count or checksum is wrong.
                    if matches!(problem, Problem::Damaged(_)) {
                        self.commit(db, &mut batch)?;
                    }
                    status = status.combine(self.tolerate(problem, out)?);
                }
            }
            if batch.len() >= BATCH_COUNT || batch.size_bytes() >= BATCH_SIZE {
                self.commit(db, &mut batch)?;
            }
        }
        self.commit(db, &mut batch)?;
        if self.skipped > TOLD_MAX && !out.is_json() {
            out.warn(format_args!("{} more bad lines", self.skipped - TOLD_MAX));
        }
        Ok(status)
    }

    /// With `--lenient`, reports and skips a bad line or a bad end line; fails otherwise.
    fn tolerate(&mut self, problem: Problem, out: &mut Output) -> Outcome {
        let number = match &problem {
            Problem::Line { number, .. } if self.wanted.lenient => Some(*number),
            Problem::Damaged(_) if self.wanted.lenient => None,
            Problem::Line { .. } if self.wanted.table.key.is_some() => {
                let text = refuse(&self.wanted.file, problem);
                return Err(CommandError::Usage(format!("{text} (--lenient skips such rows)")));
            }
            _ => return Err(refuse(&self.wanted.file, problem)),
        };
        self.skipped += u64::from(number.is_some());
        if out.is_json() {
            out.report(fields!("skipped", why: problem.to_string(), line: number))?;
        } else if number.is_none() || self.skipped <= TOLD_MAX {
            out.warn(&problem);
        }
        Ok(Status::Losses)
    }

    /// Writes without a sync: closing the store at the end syncs all batches at once.
    fn commit(&mut self, db: &Db, batch: &mut WriteBatch) -> Outcome<()> {
        if !batch.is_empty() {
            let batch = std::mem::take(batch);
            let count = batch.len() as u64;
            db.write(batch, Durability::Buffered)?;
            self.loaded += count;
            self.progress.set(self.reader.lines.position());
        }
        Ok(())
    }
}

/// Writes the whole store as text.
pub(super) fn dump(args: &Args, format: Format, has_bom: bool, out: &mut Output) -> Outcome {
    if args.common.json && format != Format::Ndjson {
        return Err(CommandError::Usage("--json works only with --format ndjson".to_owned()));
    }
    if let Some(reader) = PairReader::open(args, out)? {
        return dump_foreign(args, reader, format, has_bom, out);
    }
    let db = session::open_reader(args, out)?;
    let (snapshot, ahead_ms) = (db.snapshot(), db.ahead_ms());
    let keyspaces = match &args.store.keyspace {
        // Records without a keyspace can be loaded into any keyspace.
        Some(name) => vec![(None, snapshot.keyspace(name)?)],
        None => (snapshot.keyspaces()?.into_iter())
            .map(|(name, it)| (Some(name).filter(|_| it != Keyspace::DEFAULT), it))
            .collect(),
    };
    let mut progress = out.count_bar("dump", None);
    if has_bom {
        out.bytes("\u{feff}".as_bytes())?;
    }
    let mut writer = DumpWriter::new(format, &mut *out).map_err(CommandError::output)?;
    let mut count = 0;
    for (name, keyspace) in keyspaces {
        for pair in snapshot.prefix(keyspace) {
            let (key, value) = pair?;
            let attributes = deadlines::told(value.attributes(), ahead_ms);
            let record = Record { keyspace: name.clone(), key, value: value.to_vec(), attributes };
            writer.record(&record).map_err(CommandError::output)?;
            count += 1;
            if count % BATCH_COUNT as u64 == 0 {
                progress.set(count);
            }
        }
    }
    let total = writer.finish().map_err(CommandError::output)?;
    out.finish()?;
    drop(progress);
    out.hint(total);
    Ok(Status::Done)
}

/// Writes what is left of another engine's store. The dump is complete in itself, so that it can be loaded.
fn dump_foreign(
    args: &Args,
    mut reader: PairReader,
    format: Format,
    has_bom: bool,
    out: &mut Output,
) -> Outcome {
    let mut progress = out.count_bar("dump", None);
    // The reader needs the output too, to tell of damage.
    let mut writer = DumpWriter::new(format, Vec::new()).map_err(CommandError::output)?;
    if has_bom {
        out.bytes("\u{feff}".as_bytes())?;
    }
    let mut count = 0;
    let keyspaces = match args.store.keyspace {
        Some(_) => vec![(String::new(), reader.keyspace)],
        None => reader.store.keyspaces(),
    };
    for (name, keyspace) in keyspaces {
        let name = (args.store.keyspace.is_none() && keyspace != Keyspace::DEFAULT).then_some(name);
        reader.keyspace = keyspace;
        reader.forwards(KeyRange::default(), out, &mut |key, value, out| {
            let (key, value, attributes) = (key.to_vec(), value.to_vec(), Attributes::default());
            let record = Record { keyspace: name.clone(), key, value, attributes };
            writer.record(&record).map_err(CommandError::output)?;
            count += 1;
            if count % BATCH_COUNT as u64 == 0 {
                progress.set(count);
            }
            out.bytes(writer.out.drain(..).as_slice()).map(|()| true)
        })?;
    }
    let total = writer.finish().map_err(CommandError::output)?;
    out.bytes(&writer.out)?;
    out.finish()?;
    drop(progress);
    out.hint(total);
    reader.end(out)
}
