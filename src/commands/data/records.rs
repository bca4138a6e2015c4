//! The record view of `scan` and `find`, which shows a browser's IndexedDB as a web page sees it.

use std::ffi::OsString;
use std::path::Path;
use std::rc::Rc;

use serde::Serialize;
use serde_json::value::RawValue;

use crate::cli::output::{BOLD, DIM, PLAIN};
use crate::cli::terminal_table::{long_place, short_place};
use crate::cli::{ByteString, CliResult, CommandError, Encoding, Output, Status, fields, plural};
use crate::commands::args::{Args, FindArgs, ScanArgs};
use crate::commands::inspection::progress::Inspection;
use crate::foreign::chromium::browser_storage::{self, DecodedJson};
use crate::foreign::chromium::indexeddb::{IndexedDb, RecordAge, RecordHistory, RowKey};
use crate::inspect::find::{FindItem, FindTotals, KeyQuery, VersionFate, find_first};
use crate::inspect::versions::KeyVersion;
use crate::session::foreign::{ForeignFiles, PairReader};
use crate::session::native::NativeStore;
use crate::session::nearest;
use crate::text::{glob, json};
use crate::{KeyInterval, Keyspace};

/// A store that is read as IndexedDB records.
pub(crate) struct RecordView {
    reader: PairReader,
    db: Rc<IndexedDb>,
    /// The name that `--in` gives.
    object_store: Option<String>,
}

impl RecordView {
    /// Opens the view if `--records` requests it, or if it is the default. It is the default of
    /// `--decode chromium` on a terminal, unless another option refers to the stored rows.
    pub(crate) fn open(
        args: &Args,
        files: ForeignFiles<'_>,
        is_requested: bool,
        needs_rows: bool,
        out: &mut Output,
    ) -> CliResult<Option<RecordView>> {
        let needs_rows =
            needs_rows || args.common.enc.is_some() || args.common.decode_keys.is_some();
        let is_default = out.data.decodes_browser_storage()
            && out.is_terminal()
            && !out.is_json()
            && !needs_rows;

        if (is_requested || is_default)
            && let Some((reader, db)) = files.open_indexeddb()?
        {
            let object_store = args.store.keyspace.clone();
            check_object_store(&db, object_store.as_deref())?;
            return Ok(Some(RecordView { reader, db, object_store }));
        }

        if is_requested {
            files.open(out)?;
            return Err(no_indexeddb_error(args.store.dir()?));
        }
        Ok(None)
    }

    /// Fails if `--records` is given for a BeachDB store.
    pub(crate) fn refuse(
        args: &Args,
        store: NativeStore<'_>,
        is_requested: bool,
        out: &mut Output,
    ) -> CliResult<()> {
        if !is_requested {
            return Ok(());
        }
        // The error for a path that is no store at all is more helpful.
        store.pairs(out)?;
        Err(no_indexeddb_error(args.store.dir()?))
    }

    /// Lists the committed records.
    pub(crate) fn scan(mut self, args: &Args, options: &ScanArgs, out: &mut Output) -> CliResult {
        let decode = |name, given: &Option<OsString>| {
            given.as_ref().map(|it| args.common.decode(name, it)).transpose()
        };
        let prefix = decode("--prefix", &options.keys.prefix)?;
        let pattern = decode("--match", &options.keys.pattern)?;
        let db = Rc::clone(&self.db);
        let object_store = self.object_store.clone();
        let limit = options.limit.unwrap_or(u64::MAX);
        let mut count = 0;

        self.for_each_committed(options.reverse, out, &mut |row, value, out| {
            if count < limit
                && is_in(&db, row, object_store.as_deref())
                && prefix.as_ref().is_none_or(|it| key_matches(row, &|key| key.starts_with(it)))
                && pattern.as_ref().is_none_or(|it| key_matches(row, &|key| glob::matches(it, key)))
            {
                count += 1;
                if !options.count {
                    let value = (!options.keys_only).then_some((value, RecordAge::Committed));
                    Record::decode(&db, row, value, out).print(options, out)?;
                }
            }
            Ok(count < limit)
        })?;

        if options.count {
            out.line(count)?;
        }
        let status = self.end("are left out; `find --records` shows them", out)?;
        out.end(status, fields!(records: count, undecoded: out.data.undecoded_count()))
    }

    /// Visits the stored records, merged with the values that the undo log restores.
    fn for_each_committed(
        &mut self,
        is_reverse: bool,
        out: &mut Output,
        visit: &mut RecordVisitor<'_>,
    ) -> CliResult<()> {
        let recovery = &self.db.recovery;
        let mut wants_more = true;
        let mut offer =
            |sort_key: &[u8], value: Option<&[u8]>, out: &mut Output| -> CliResult<bool> {
                let row = RowKey::from_sort_key(sort_key).filter(|row| !recovery.deletes(*row));
                if wants_more
                    && let Some(row) = row
                    && let Some(value) = value
                {
                    wants_more = visit(row, value, out)?;
                }
                Ok(wants_more)
            };

        let mut restored = recovery.records.iter();
        let next = || if is_reverse { restored.next_back() } else { restored.next() };
        let mut restored = std::iter::from_fn(next).peekable();
        let read = if is_reverse { PairReader::backwards } else { PairReader::forwards };
        read(&mut self.reader, KeyInterval::default(), out, &mut |key, (value, _), out| {
            let is_due = |other: &[u8]| if is_reverse { other >= key } else { other <= key };
            while let Some((key, value)) = restored.next_if(|(other, _)| is_due(other)) {
                offer(key, value.as_deref(), out)?;
            }
            offer(key, (!recovery.records.contains_key(key)).then_some(value), out)
        })?;
        for (key, value) in restored {
            offer(key, value.as_deref(), out)?;
        }
        Ok(())
    }

    /// Lists every version of the matching records, with its value.
    pub(crate) fn find(self, given: &[u8], options: &FindArgs, out: &mut Output) -> CliResult {
        let is_match = |key: &[u8]| match (options.is_pattern, options.prefix) {
            (true, _) => glob::matches(given, key),
            (_, true) => key.starts_with(given),
            _ => key == given,
        };
        let fits = |stored: &[u8]| {
            let row =
                row_of(stored).filter(|row| is_in(&self.db, *row, self.object_store.as_deref()));
            row.is_some_and(|row| key_matches(row, &is_match))
        };
        let start = self.reader.keyspace.key(b"").into_stored();
        let all = KeyQuery::Prefix(&start);
        let versions = self.reader.store.versions(all.query(0, /* values */ true))?;

        let mut inspection = Inspection::begin("find", /* streams */ true, out);
        let mut history = RecordHistory::default();
        let mut returned = 0;
        let totals = find_first(options.limit, versions, all, fits, &mut |item, _| match item {
            FindItem::Progress(progress) => inspection.progress(progress),
            FindItem::Finding(finding) => inspection.finding(finding, out),
            FindItem::Version(version, fate, _) => {
                let Some(row) = row_of(version.key) else { return Ok(()) };
                let (age, fate) = history.classify(&self.db.recovery, row, version, fate);
                returned += u64::from(fate == VersionFate::Returned);
                let value = (!version.kind.is_tombstone()).then_some((version.value, age));
                Record::decode(&self.db, row, value, out).print_version(version, fate, options, out)
            }
        })?;

        let mut status = inspection.end().combine(self.end("are marked as pending", out)?);
        if totals.versions == 0 {
            status = status.combine(Status::Negative);
            if !out.is_json() {
                out.hint("no record in any file has such a key; --match '*' lists all records");
            }
        }
        let totals = FindTotals { returned: totals.returned.and(Some(returned)), ..totals };
        out.end(status, fields!(..totals, undecoded: out.data.undecoded_count()))
    }

    /// Warns about transactions and corruption. `treatment` describes the uncommitted changes.
    fn end(self, treatment: &str, out: &mut Output) -> CliResult {
        let status = self.reader.end(out)?;
        let recovery = &self.db.recovery;
        if recovery.open_count() > 0 {
            let transactions = plural(recovery.open_count(), "uncommitted transaction");
            out.warn(format_args!("the changes of {transactions} {treatment}"));
        }
        if recovery.unreadable_count == 0 {
            return Ok(status);
        }
        let rows = plural(recovery.unreadable_count, "row");
        out.warn(format_args!(
            "could not read {rows} of the transaction logs, so the output may include uncommitted or deleted records"
        ));
        Ok(status.combine(Status::Losses))
    }
}

/// Receives a record's row, and returns whether to continue.
type RecordVisitor<'v> = dyn FnMut(RowKey<'_>, &[u8], &mut Output) -> CliResult<bool> + 'v;

fn no_indexeddb_error(dir: &Path) -> CommandError {
    CommandError::Usage(format!(
        "--records needs a browser's IndexedDB, but {} is not one; for local storage and session storage, use --decode chromium",
        dir.display()
    ))
}

/// Fails if no database has an object store of this name. A name like `#2` stands for a lost one.
fn check_object_store(db: &IndexedDb, name: Option<&str>) -> CliResult<()> {
    let Some(name) = name.filter(|name| !name.starts_with('#')) else { return Ok(()) };
    let advice = match nearest(name, db.store_names()) {
        Some(nearest) if nearest == name => return Ok(()),
        Some(nearest) => format!("; the nearest name is {nearest}"),
        None => String::new(),
    };
    Err(CommandError::Usage(format!("the IndexedDB has no object store {name}{advice}")))
}

/// Whether a record belongs to the selected object store, if there is one.
fn is_in(db: &IndexedDb, row: RowKey<'_>, object_store: Option<&str>) -> bool {
    object_store.is_none_or(|name| db.names(row)[1] == name)
}

fn row_of(stored: &[u8]) -> Option<RowKey<'_>> {
    RowKey::from_sort_key(Keyspace::split(stored).1)
}

/// Tests a record's key as JSON. A string is also tested without its quotes and escapes.
fn key_matches(row: RowKey<'_>, test: &dyn Fn(&[u8]) -> bool) -> bool {
    let key = browser_storage::record_key(row).json;
    test(json::shown(&key).as_bytes())
        || json::as_string(&key).is_some_and(|it| test(it.as_bytes()))
}

/// A decoded record.
#[derive(Serialize)]
struct Record {
    database: String,
    store: String,
    key: Option<Box<RawValue>>,
    value: Option<Box<RawValue>>,
    /// True if the key or value contains a placeholder.
    undecoded: Option<bool>,
}

impl Record {
    fn decode(
        db: &IndexedDb,
        row: RowKey<'_>,
        value: Option<(&[u8], RecordAge)>,
        out: &Output,
    ) -> Record {
        let [database, store] = db.names(row);
        let DecodedJson { json: key, is_complete } = browser_storage::record_key(row);
        let value =
            value.map(|(value, age)| browser_storage::record_value(Some(db), row, value, age));
        let is_complete = is_complete && value.as_ref().is_none_or(|it| it.is_complete);
        out.data.count_record(is_complete);
        Record {
            database,
            store,
            key: Some(key),
            value: value.map(|it| it.json),
            undecoded: (!is_complete).then_some(true),
        }
    }

    /// Joins the database, the object store and the key.
    fn label(&self, separator: &str) -> String {
        let [database, store] =
            [&self.database, &self.store].map(|it| Encoding::Escape.encode(it.as_bytes()));
        [database, store, self.key.as_deref().map(json::shown).unwrap_or_default()].join(separator)
    }

    fn print(mut self, options: &ScanArgs, out: &mut Output) -> CliResult<()> {
        if out.is_json() {
            if options.values_only {
                self.key = None;
            }
            return out.report(fields!("record", ..record: self));
        }

        let mut columns = Vec::new();
        if !options.values_only {
            columns.push(self.label("\t"));
        }
        if let Some(value) = &self.value {
            columns.push(json::shown(value));
        }
        out.bytes(columns.join("\t").as_bytes())?;
        out.bytes(if options.null { b"\0" } else { b"\n" })
    }

    fn print_version(
        self,
        version: &KeyVersion<'_>,
        fate: VersionFate,
        options: &FindArgs,
        out: &mut Output,
    ) -> CliResult<()> {
        let KeyVersion { seqno, kind, place, .. } = version;
        if out.is_json() {
            let place = fields!(path: ByteString::of(place.path), level: place.level(), offset: place.offset);
            return out.report(fields!("record", ..record: self, seqno, kind, ..fate, ..place));
        }
        let value = self.value.as_deref().map(json::shown);
        if options.view.is_pretty(out) {
            let state = format!("  #{seqno}  {fate}  ");
            out.spans(&[(BOLD, &self.label("  ")), (PLAIN, &state), (DIM, &short_place(place))])?;
            return out.line(format_args!("    {}", value.as_deref().unwrap_or("(deleted)")));
        }
        let label = self.label("\t");
        let value = value.unwrap_or_default();
        let place = long_place(place);
        out.line(format_args!("{label}\t#{seqno}\t{kind}\t{value}\t{fate}\t{place}"))
    }
}
