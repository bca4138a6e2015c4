//! `load`: imports a dump, or another program's CSV, TSV or JSON file.
//!
//! A refused input leaves a known state. A regular file is checked in a first pass, so nothing of it is
//! stored. A pipe cannot be read twice, so exactly the records before the bad line are stored.
//!
//! A second thread commits the batches of a checked file. A pipe has none, because a pause in its input
//! closes the store.

use std::collections::{HashMap, VecDeque};

use super::commit_thread::CommitThread;
use crate::bulk::{
    DumpReader, InputError, InputRecord, Operation, Record, RepeatFinder, Repeats, check_sizes,
};
use crate::cli::{
    CliResult, CommandError, Output, ProgressBar, ShutdownGuard, Status, fields, plural,
};
use crate::commands::args::{Args, LoadArgs};
use crate::commands::input::{self, RecordInput, RegularFile, to_command_error};
use crate::operation::{BatchEnd, PendingBatch, stored_name};
use crate::session::executor::Executor;
use crate::session::{self, Ending, IfMissing, Opening, Session};
use crate::text::expiry;
use crate::{
    Attributes, Db, Durability, Error, KEY_SIZE_MAX, Key, Keyspace, SERVER_KEYSPACE, StoredKey,
};

/// A batch is written when it has this many records.
const BATCH_COUNT: u64 = 1000;
/// A batch is also written when it reaches this size in bytes.
const BATCH_SIZE: usize = 4 << 20;

/// The second thread has at most this many batches while the next one is parsed.
const SENT_COUNT_MAX: usize = 2;

/// A store may reject a key above this size, depending on its keyspace and on whether a server is
/// running.
const SAFE_KEY_SIZE: usize = KEY_SIZE_MAX - 16;

/// The number of bad lines to report one by one; the others are only counted.
const REPORTED_MAX: u64 = 10;

/// Reads a dump, or another program's file, into the store.
pub(crate) fn load(
    args: &Args,
    options: &LoadArgs,
    session: &Session,
    out: &mut Output,
) -> CliResult {
    let RecordInput { reader, size, mut file } =
        input::open_records(&options.file, &options.input, session)?;
    // These two modes need no first pass: `--sorted` is atomic, and `--lenient` refuses no line.
    if options.sorted || options.lenient {
        file = None;
    }
    let mut loader = Loader {
        options,
        args,
        session,
        reader,
        progress: out.bytes_bar("load", size),
        signals: ShutdownGuard::begin(),
        repeats: RepeatFinder::new(args.store.dir()?),
        loaded: 0,
        kept: 0,
        unstored_line: None,
        is_checked: false,
        commit_thread: None,
        sent: VecDeque::new(),
        skipped: Skipped::default(),
    };

    let mut repeats = Ok(None);
    let (ended, closed) = if options.sorted {
        let ingest = |db: &Db, _: &mut Output| Ok(loader.ingest(db));
        let ended = session.write_locally(Opening::new(IfMissing::Create), out, ingest)?;
        let ending = match ended {
            Ok(_) => Ending::Written { no_sync: false },
            Err(_) => Ending::Failed { no_sync: false, has_written: false },
        };
        (ended, session.close(ending))
    } else {
        // Write without fsync: closing the store syncs all batches at once, even after an error.
        let mut writer = Executor::new(session, Durability::Buffered);
        let checked = file.map_or(Ok(()), |file| loader.check_file(file, &mut writer, out));
        let ended = checked.and_then(|()| loader.write_batches(&mut writer, out));
        let ended = loader.stop_commit_thread().and(ended);
        if ended.is_ok() {
            // The search for repeated keys runs beside the flush that the close would wait for.
            repeats = loader.repeats.finish();
            writer.settle_at_close();
        }
        let closed = session.close(writer.ending(ended.is_err(), options.no_sync));
        (ended, closed)
    };

    let resume = loader.unstored_line.map(|line| loader.reader.resume_advice(line));
    let Loader { loaded: records, kept, skipped, progress, signals, .. } = loader;
    drop(progress);
    let ended = signals.check().and(ended);
    let mut status = ended.map_err(|failure| with_stored_count(failure, records, resume, out))?;
    closed?;

    let kept = options.if_absent.then_some(kept);
    let kept_text = kept.map(|it| format!(", kept {}", plural(it, "existing key")));
    let loaded = plural(records, "record") + &kept_text.unwrap_or_default();
    out.hint(format_args!("loaded {loaded}, skipped {skipped}"));
    let mut replaced = None;
    if let Some(repeats) = repeats? {
        warn_of_repeats(&repeats, options.if_absent, out);
        status = status.combine(Status::Losses);
        if !options.if_absent {
            replaced = Some(repeats.count);
        }
    }
    out.end(status, fields!(records, kept, skipped: skipped.lines + skipped.objects, replaced))
}

pub(super) fn warn_of_repeats(repeats: &Repeats, keeps_first: bool, out: &mut Output) {
    let Repeats { count, first_line, replaced_line } = repeats;
    let rows = plural(*count, "row");
    if keeps_first {
        out.warn(format_args!(
            "left out {rows} with the key of a different row; the first is in line {first_line}, and follows the row in line {replaced_line}"
        ));
    } else {
        out.warn(format_args!(
            "{rows} replaced a different row with the same key; the first is in line {first_line}, and replaced the row in line {replaced_line}"
        ));
    }
}

/// Appends to an error message how many records were stored, and where the rest of the input begins.
fn with_stored_count(
    failure: CommandError,
    stored: u64,
    resume: Option<String>,
    out: &mut Output,
) -> CommandError {
    let resume = resume.unwrap_or_default();
    let end = match stored {
        0 => "nothing was stored".to_owned(),
        1 => format!("1 record was stored{resume}"),
        _ => format!("{stored} records were stored{resume}"),
    };
    match failure {
        CommandError::Usage(text) => CommandError::Usage(format!("{text}; {end}")),
        CommandError::Corrupt(text) => CommandError::Corrupt(format!("{text}; {end}")),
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
    session: &'a Session,
    reader: DumpReader<'a>,
    progress: ProgressBar,
    /// Defers signals, so that an interrupted command can still report how much it has stored.
    signals: ShutdownGuard,
    repeats: RepeatFinder,
    loaded: u64,
    /// The number of records that `--if-absent` has left out.
    kept: u64,
    /// The line of the first record that was read but is not stored.
    unstored_line: Option<u64>,
    /// Whether a first pass has accepted the whole input.
    is_checked: bool,
    commit_thread: Option<CommitThread>,
    /// The batches that the second thread has not answered yet, oldest first.
    sent: VecDeque<SentBatch>,
    skipped: Skipped,
}

struct SentBatch {
    count: u64,
    first_line: Option<u64>,
}

impl Loader<'_> {
    /// Writes the records to SSTables, which are added to the store at the end, all or none.
    fn ingest(&mut self, db: &Db) -> CliResult {
        let mut converter = RecordConverter::new(db, self.args, self.session, db.ahead_ms())?;
        let mut writer = db.ingest_writer()?;
        let mut records = 0;
        while let Some(item) = self.reader.next() {
            self.signals.check()?;
            let input = item.map_err(|why| to_command_error(&self.options.file, why))?;
            let refused = |error, advice| match error {
                Error::InvalidArgument(why) => to_command_error(
                    &self.options.file,
                    self.reader.error(format!("{why}{advice}")),
                ),
                other => other.into(),
            };
            let (key, attributes) = converter.convert(&input).map_err(|it| refused(it, ""))?;
            let advice = "; sort the lines with LC_ALL=C sort, or leave out --sorted";
            let put = writer.put_with(&key, &input.record.value, attributes);
            put.map_err(|error| refused(error, advice))?;

            records += 1;
            if records % BATCH_COUNT == 0 {
                self.progress.set(self.reader.lines.position());
            }
        }

        self.signals.check()?;
        writer.commit()?;
        db.settle_at_close();
        self.loaded = records;
        Ok(Status::Done)
    }

    /// Reads the whole file without storing it, and then begins to read it again.
    fn check_file(
        &mut self,
        file: RegularFile,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<()> {
        let mut has_tried_keyspace = false;
        while let Some(item) = self.reader.next() {
            self.signals.check()?;
            let record = item.map_err(|why| to_command_error(&self.options.file, why))?.record;
            let name = record.keyspace.as_deref();
            let mut refusal = session::check_named_keyspace(self.session, name).err();
            refusal = refusal.or_else(|| stored_name(name?).err());
            if refusal.is_none() && is_large(&record) {
                has_tried_keyspace |= name.is_some();
                refusal = try_record(record, writer, out)?;
            }
            if let Some(why) = refusal {
                return Err(to_command_error(&self.options.file, self.reader.error(why)));
            }
        }

        // A trial uses up the number of a new keyspace, for as long as the store stays open.
        if has_tried_keyspace {
            self.session.close(Ending::Released)?;
        }
        self.reader =
            input::open_reader(file.read_again(), &self.options.file, &self.options.input)?;
        self.is_checked = true;
        Ok(())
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
                if !self.options.lenient || matches!(problem, InputError::Io(_)) {
                    self.commit_or_fail(&mut batch, writer, out)?;
                    self.unstored_line = self.reader.resume_line(&problem);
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
        input: InputRecord,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<Option<InputError>> {
        let record = &input.record;
        if !writer.may_write_to(record.keyspace.as_deref(), out)? {
            let key = out.data.user_key(&record.key);
            out.hint(format_args!(
                "left out {key} of \"{SERVER_KEYSPACE}\", which the running server manages"
            ));
            return Ok(None);
        }
        if let Err(why) = session::check_named_keyspace(self.session, record.keyspace.as_deref()) {
            return Ok(Some(self.reader.error(why)));
        }
        if !self.reader.is_dump() {
            self.repeats.add(&input, self.reader.record_line())?;
        }

        // A record that may be rejected for its size gets its own batch, so that `--lenient` skips
        // only that record.
        let is_large = is_large(record);
        if is_large {
            self.commit_or_fail(batch, writer, out)?;
        }
        self.unstored_line.get_or_insert(self.reader.record_line());
        let operation =
            if self.options.if_absent { Operation::PutIfAbsent } else { Operation::Put };
        let put = operation(input.record, input.ttl);
        if let Err(why) = batch.push(self.reader.lines.number(), put) {
            return Ok(Some(self.reader.error(why)));
        }
        if is_large {
            return Ok(self.commit(batch, writer, out)?.map(|(_, why)| self.reader.error(why)));
        }
        if batch.count() >= BATCH_COUNT || batch.size_bytes() >= BATCH_SIZE {
            self.send_or_commit(batch, writer, out)?;
        }
        Ok(None)
    }

    /// Gives a full batch to the second thread. The first batch is committed here, because it opens the store.
    fn send_or_commit(
        &mut self,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<()> {
        if let Some(thread) = &self.commit_thread {
            let first_line = self.unstored_line.take();
            self.sent.push_back(SentBatch { count: batch.count(), first_line });
            thread.send(batch.take());
            return self.await_sent(SENT_COUNT_MAX);
        }

        self.commit_or_fail(batch, writer, out)?;
        if self.is_checked
            && let Some(db) = self.session.local_db()
        {
            let thread = CommitThread::start(db);
            self.commit_thread = Some(thread.map_err(CommandError::trying("start a thread"))?);
        }
        Ok(())
    }

    /// Waits until the second thread has at most this many batches left, and fails if one of them fails.
    fn await_sent(&mut self, left_max: usize) -> CliResult<()> {
        while self.sent.len() > left_max
            && let Some(thread) = &self.commit_thread
            && let Some(SentBatch { count, first_line }) = self.sent.pop_front()
        {
            let failure = match thread.receive().map(|end| self.count_stored(end, count)) {
                Ok(None) => continue,
                Ok(Some((line, why))) => {
                    to_command_error(&self.options.file, InputError::in_line(line, why))
                }
                Err(error) => error.into(),
            };
            self.sent.clear();
            self.unstored_line = first_line;
            return Err(failure);
        }
        Ok(())
    }

    /// Counts the batches that the second thread still writes, even if the load has been interrupted.
    fn stop_commit_thread(&mut self) -> CliResult<()> {
        let awaited = self.await_sent(0);
        if let Some(thread) = self.commit_thread.take() {
            thread.stop();
        }
        awaited
    }

    /// Commits the batch. If the store rejects it, returns the line number and the reason.
    fn commit(
        &mut self,
        batch: &mut PendingBatch,
        writer: &mut Executor<'_>,
        out: &mut Output,
    ) -> CliResult<Option<(u64, String)>> {
        self.await_sent(0)?;
        let count = batch.count();
        let refusal = self.count_stored(writer.commit(batch.take(), out)?, count);
        if refusal.is_none() {
            self.unstored_line = None;
        }
        Ok(refusal)
    }

    /// Adds a batch of `count` records to the totals, or returns the line and the reason of its refusal.
    fn count_stored(&mut self, end: BatchEnd, count: u64) -> Option<(u64, String)> {
        let kept = match end {
            BatchEnd::Refused(line, why) => return Some((line, why)),
            BatchEnd::Written(results) => {
                results.iter().filter(|it| it.has_kept_key()).count() as u64
            }
            BatchEnd::Unmet(_) => 0,
        };
        self.loaded += count - kept;
        self.kept += kept;
        self.progress.set(self.reader.lines.position());
        None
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
            InputError::Corrupt(_) if self.options.lenient => None,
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

/// Whether the store may refuse a record for its size.
fn is_large(record: &Record) -> bool {
    record.key.len() > SAFE_KEY_SIZE || record.value.len() > BATCH_SIZE
}

/// Returns the reason why the store would refuse a record, without storing it.
fn try_record(
    record: Record,
    writer: &mut Executor<'_>,
    out: &mut Output,
) -> CliResult<Option<String>> {
    // No key is both absent and empty, so the batch is never written.
    let conditions =
        [None, Some(Vec::new())].map(|value| Operation::Expect(None, b"-".to_vec(), value));
    let mut batch = writer.new_batch();
    for (line, operation) in (1..).zip([Operation::Put(record, None)].into_iter().chain(conditions))
    {
        if let Err(why) = batch.push(line, operation) {
            return Ok(Some(why));
        }
    }
    match writer.commit(batch, out)? {
        BatchEnd::Refused(_, why) => Ok(Some(why)),
        BatchEnd::Written(_) | BatchEnd::Unmet(_) => Ok(None),
    }
}

/// Turns records into the keys and attributes of an open store.
pub(super) struct RecordConverter<'a> {
    db: &'a Db,
    session: &'a Session,
    keyspaces: HashMap<Option<String>, Keyspace>,
    /// How far the store's expiry times are ahead of the system clock, in milliseconds.
    ahead_ms: u64,
}

impl<'a> RecordConverter<'a> {
    pub(super) fn new(
        db: &'a Db,
        args: &Args,
        session: &'a Session,
        ahead_ms: u64,
    ) -> CliResult<RecordConverter<'a>> {
        let keyspaces = HashMap::from([(None, session::keyspace(&args.store, db)?)]);
        Ok(RecordConverter { db, session, keyspaces, ahead_ms })
    }

    /// Creates the record's keyspace if necessary. Its prefix counts towards the key size limit.
    pub(super) fn convert(
        &mut self,
        input: &InputRecord,
    ) -> Result<(StoredKey, Attributes), Error> {
        let Record { keyspace: name, key, attributes, .. } = &input.record;
        session::check_named_keyspace(self.session, name.as_deref())
            .map_err(Error::InvalidArgument)?;
        let keyspace = match self.keyspaces.get(name) {
            Some(keyspace) => *keyspace,
            None => {
                let stored = stored_name(name.as_deref().unwrap_or_default());
                let keyspace = self.db.keyspace(&stored.map_err(Error::InvalidArgument)?)?;
                *self.keyspaces.entry(name.clone()).or_insert(keyspace)
            }
        };
        let key = keyspace.key(key);
        check_sizes(&key.stored(), &[]).map_err(Error::InvalidArgument)?;

        let mut attributes = expiry::to_store_clock(*attributes, self.ahead_ms);
        if let Some(ttl) = input.ttl {
            let now_ms = self.db.now_ms() - self.db.ahead_ms() + self.ahead_ms;
            attributes.expires_ms = Attributes::expiring_after(now_ms, ttl.as_millis()).expires_ms;
        }
        Ok((key, attributes))
    }
}
