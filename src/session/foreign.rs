//! Access to other engines' stores: opens them, and reads their key-value pairs for `get`, `scan`
//! and `dump`.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::rc::Rc;

use crate::cli::args::GlobalOption;
use crate::cli::{
    ByteString, CliResult, Encoding, Output, Status, fields, finding, plural, range, waiting,
};
use crate::foreign::chromium::indexeddb::IndexedDb;
use crate::foreign::store::merge::MergeSettings;
use crate::foreign::store::settings::{ReadSettings, ValueCounts};
use crate::foreign::store::{ForeignStore, ForeignSurvey, INDEXEDDB_COMPARATOR};
use crate::inspect::diff::{LeftOut, VisiblePairs};
use crate::inspect::versions::{DeadReason, VersionQuery, Versions};
use crate::inspect::{Code, Finding};
use crate::session::listed_keys::ListedKeys;
use crate::session::{Catalog, Session};
use crate::vfs::os::OsVfs;
use crate::{Attributes, KeyInterval, Keyspace};

/// The memory limit for buffering pairs in a reverse scan, in bytes.
const REVERSE_BUFFER_SIZE_MAX: usize = 64 << 20;
/// The bytes that each buffered pair counts towards the memory limit in addition to its own size.
const PAIR_OVERHEAD: usize = 100;

/// A hint names at most this many wide columns.
const COLUMN_NAMES_MAX: usize = 8;

/// A value with its expiry.
pub(crate) type ForeignValue = (Vec<u8>, Attributes);

/// The store of another engine, before a command opens it.
#[derive(Clone, Copy)]
pub(crate) struct ForeignFiles<'s> {
    session: &'s Session,
}

impl<'s> ForeignFiles<'s> {
    pub(super) fn new(session: &'s Session) -> ForeignFiles<'s> {
        ForeignFiles { session }
    }

    /// Opens the store, and selects the column family of `--in`.
    pub(crate) fn open(self, out: &mut Output) -> CliResult<PairReader> {
        let mut store = self.open_store()?;
        store.settings = read_settings(self.session)?;
        for hint in &store.hints {
            out.hint(hint);
        }

        let (keyspace, now_ms) = Catalog::of_foreign(&store).select_keyspace(self.session, out)?;
        if let Some(name) = store.other_order(keyspace) {
            out.hint(format_args!(
                "keys are listed in bytewise order, but the store uses the comparator \"{name}\""
            ));
            if name == INDEXEDDB_COMPARATOR && !out.data.decodes_browser_storage() {
                out.hint("this is a browser's IndexedDB; `scan --records` shows its records as the web page sees them");
            }
        }

        if out.data.decodes_browser_storage()
            && self.session.needs.uses(GlobalOption::Decode)
            && let Some(db) = self.read_indexeddb(&store)?
        {
            out.hint("this is a browser's IndexedDB; `scan --records` and `find --records` show its records without indexes and bookkeeping");
            out.data.set_indexeddb(db);
        }
        Ok(PairReader::new(store, keyspace, now_ms))
    }

    /// Opens the records of the store, if it is a browser's IndexedDB.
    pub(crate) fn open_indexeddb(self) -> CliResult<Option<(PairReader, Rc<IndexedDb>)>> {
        let store = self.open_store()?;
        let Some(db) = self.read_indexeddb(&store)? else { return Ok(None) };
        let now_ms = Catalog::of_foreign(&store).now_ms;
        Ok(Some((PairReader::new(store.indexeddb_records(), Keyspace::DEFAULT, now_ms), db)))
    }

    fn open_store(self) -> CliResult<ForeignStore> {
        let dir = self.session.dir()?;
        Ok(waiting::retry_while_moved(|| ForeignStore::open(&OsVfs, dir))?)
    }

    /// Reads the bookkeeping of the store, if it is a browser's IndexedDB.
    fn read_indexeddb(self, store: &ForeignStore) -> CliResult<Option<Rc<IndexedDb>>> {
        // The blobs of `NAME.leveldb` are in `NAME.blob`. A path such as `.` does not show that name.
        let mut dir = self.session.dir()?.to_owned();
        if dir.extension().is_none_or(|it| it != "leveldb") {
            dir = dir.canonicalize().unwrap_or(dir);
        }
        dir.set_extension("blob");
        Ok(IndexedDb::read(store, Box::new(OsVfs), dir)?.map(Rc::new))
    }
}

/// Returns the settings of `--merge-operator`, `--merge-delimiter` and `--trust-comparator`.
pub(crate) fn read_settings(session: &Session) -> CliResult<ReadSettings> {
    let Session { options, common, needs, .. } = session;
    let delimiter = options.merge_delimiter.as_ref();
    let delimiter = delimiter.map(|it| common.decode("--merge-delimiter", it)).transpose()?;
    Ok(ReadSettings {
        merge: MergeSettings { kind: options.merge_operator, delimiter },
        doubts_comparators: !options.trust_comparator && needs.uses(GlobalOption::TrustComparator),
        ..ReadSettings::default()
    })
}

/// Warns about values that the user may not expect. They do not change the exit status.
pub(crate) fn warn_of_values(settings: &ReadSettings, out: &mut Output) {
    let ValueCounts { with_unknown_ttl, expired, with_odd_operand } = *settings.counts.lock();

    for (count, what) in [
        (
            with_unknown_ttl,
            "without an expiry, because the store's OPTIONS file does not record its TTL",
        ),
        (
            expired,
            "whose TTL has expired; RocksDB returns such keys until a compaction, but a BeachDB store does not",
        ),
        (
            with_odd_operand,
            "with a merge operand that does not have eight bytes, which uint64add counts as 0",
        ),
    ] {
        if count > 0 {
            out.warn(format_args!("read {} {what}", plural(count, "key")));
        }
    }
}

/// Reads all of a store, with a progress bar.
pub(crate) fn survey(store: &ForeignStore, out: &Output) -> CliResult<ForeignSurvey> {
    let mut bar = out.bytes_bar("read", None);
    Ok(store.survey(&mut |done, total| bar.reach(done, Some(total)))?)
}

/// Reports corruption on standard error, to keep it separate from the data. Returns the resulting
/// exit status.
pub(crate) fn report_corruption(findings: &[Finding], out: &mut Output) -> CliResult {
    let mut status = Status::Done;
    for found in findings.iter().filter(|found| found.is_corruption()) {
        let line = finding::line(out, found);
        out.error(line);
        status = Status::Corruption;
    }
    Ok(status)
}

/// Warns about keys that the output omits or shows only in part, and returns the resulting exit
/// status.
pub(crate) fn warn_left_out(LeftOut { unmerged, wide }: LeftOut, out: &mut Output) -> CliResult {
    for (count, what) in [
        (unmerged, "merge operands, which only the application that wrote the store can merge"),
        (wide, "wide columns, where only the unnamed default column is used as the value"),
    ] {
        if count > 0 {
            let keys = plural(count, "key");
            out.warn(format_args!("{keys} with {what}; find --values shows them"));
        }
    }
    if unmerged > 0 {
        out.hint("if the application uses a standard operator, give --merge-operator; stringappend also needs --merge-delimiter");
    }
    Ok(if unmerged + wide > 0 { Status::Losses } else { Status::Done })
}

/// Receives a key and its value, and returns whether to continue.
type PairVisitor<'v> = dyn FnMut(&[u8], (&[u8], Attributes), &mut Output) -> CliResult<bool> + 'v;

/// Reads the key-value pairs of a foreign store, and continues after corruption.
#[derive(Debug)]
pub(crate) struct PairReader {
    pub(crate) store: ForeignStore,
    pub(crate) keyspace: Keyspace,
    /// The current time, in milliseconds since 1970.
    pub(crate) now_ms: u64,
    reported: HashSet<Finding>,
    /// Counts the keys with merge operands, which are skipped, and the keys with wide columns,
    /// which are still visited.
    pub(crate) left_out: LeftOut,
    /// Some names of those wide columns.
    column_names: BTreeSet<Vec<u8>>,
}

impl PairReader {
    fn new(store: ForeignStore, keyspace: Keyspace, now_ms: u64) -> PairReader {
        PairReader {
            store,
            keyspace,
            now_ms,
            reported: HashSet::new(),
            left_out: LeftOut::default(),
            column_names: BTreeSet::new(),
        }
    }

    fn versions(&self, range: KeyInterval) -> CliResult<Versions> {
        let range = range::in_keyspace(self.keyspace, range);
        let query = VersionQuery { range, values: true, dead_files: false, now_ms: self.now_ms };
        Ok(self.store.versions(query)?)
    }

    fn report_findings(&mut self, versions: &mut Versions, out: &mut Output) -> CliResult<()> {
        for found in versions.take_findings() {
            let affects_status = finding::status(&found) != Status::Done;
            let deserves_hint = matches!(found.code, Code::Orphan | Code::SeqnosSkipped)
                || finding::recovery_command(&found).is_some();
            if !affects_status && !deserves_hint {
                continue;
            }
            let is_new = self.reported.insert(found.clone());
            if !is_new {
                continue;
            }

            let line = finding::line(out, &found);
            if !affects_status {
                out.hint(line);
            } else if found.is_corruption() {
                out.error(line);
            } else {
                out.warn(line);
            }
        }
        Ok(())
    }

    /// Returns a key's value, and whether the key has merge operands instead of a value.
    pub(crate) fn get(
        &mut self,
        key: &[u8],
        out: &mut Output,
    ) -> CliResult<(Option<ForeignValue>, bool)> {
        let mut pairs = VisiblePairs::new(self.versions(KeyInterval::key(key))?);
        let is_found = pairs.seek()?;
        self.report_findings(&mut pairs.versions, out)?;
        let has_operands = is_found && pairs.pair.is_unmerged;
        let value =
            (is_found && !has_operands).then_some((pairs.pair.value, pairs.pair.attributes));
        Ok((value, has_operands))
    }

    /// Prints a key's merge operands and base value, newest first. Prints nothing with `raw`,
    /// because the output could be mistaken for the value.
    pub(crate) fn print_operands(
        &mut self,
        key: &[u8],
        raw: bool,
        out: &mut Output,
    ) -> CliResult<()> {
        self.left_out.unmerged += 1;
        let mut versions = self.versions(KeyInterval::key(key))?;
        let mut last_seqno = None;
        while let Some(version) = versions.next()? {
            if raw {
                break;
            }
            // Without a manifest, the same version may be found in several files, so print each
            // sequence number only once.
            let seqno = version.seqno;
            let is_live = version.dead.is_none_or(DeadReason::is_read_if_foreign);
            if !is_live || last_seqno == Some(seqno) {
                continue;
            }
            last_seqno = Some(seqno);
            if !version.is_value() {
                break;
            }

            let t = if version.detail.is_operand { "operand" } else { "base" };
            let value = ByteString(version.value);
            let decoded = out.data.decoded(version.value);
            out.report(fields!(t, key: ByteString(key), seqno, value, decoded))?;
            out.line(format!("{t}\t#{seqno}\t{}", out.data.value(version.value)))?;
            if !version.detail.is_operand {
                break;
            }
        }
        self.report_findings(&mut versions, out)
    }

    /// Visits the pairs in a range of user keys.
    pub(crate) fn forwards(
        &mut self,
        range: KeyInterval,
        out: &mut Output,
        visit: &mut PairVisitor<'_>,
    ) -> CliResult<()> {
        let mut pairs = VisiblePairs::new(self.versions(range)?);
        loop {
            let is_found = pairs.seek()?;
            self.report_findings(&mut pairs.versions, out)?;
            self.left_out.wide += u64::from(is_found && pairs.pair.is_wide);
            let room = COLUMN_NAMES_MAX.saturating_sub(self.column_names.len());
            self.column_names.extend(pairs.pair.column_names.drain(..).take(room));

            if !is_found {
                return Ok(());
            }
            if pairs.pair.is_unmerged {
                self.left_out.unmerged += 1;
                continue;
            }
            let (_, key) = Keyspace::split(&pairs.pair.key);
            if !visit(key, (&pairs.pair.value, pairs.pair.attributes), out)? {
                return Ok(());
            }
        }
    }

    /// Visits the pairs in a range of user keys in reverse order.
    pub(crate) fn backwards(
        &mut self,
        range: KeyInterval,
        out: &mut Output,
        visit: &mut PairVisitor<'_>,
    ) -> CliResult<()> {
        let whole_store = self.store.clone();
        let stored_range = range::in_keyspace(self.keyspace, range.clone());
        self.store.read_wals_once(|key| stored_range.contains(key))?;
        let result = self.backwards_in_passes(range, out, visit);
        self.store = whole_store;
        result
    }

    /// Each pass reads the remaining range forwards, and buffers as many of its last pairs as fit in
    /// memory.
    fn backwards_in_passes(
        &mut self,
        mut range: KeyInterval,
        out: &mut Output,
        visit: &mut PairVisitor<'_>,
    ) -> CliResult<()> {
        let weight =
            |(key, (value, _)): &(Vec<u8>, ForeignValue)| key.len() + value.len() + PAIR_OVERHEAD;
        let mut is_partial = true;
        let mut first_counts = None;
        while is_partial {
            is_partial = false;
            let mut last = VecDeque::new();
            let mut size = 0;
            self.forwards(range.clone(), out, &mut |key, (value, attributes), _| {
                while size > REVERSE_BUFFER_SIZE_MAX
                    && let Some(first) = last.pop_front()
                {
                    size -= weight(&first);
                    is_partial = true;
                }
                let pair = (key.to_vec(), (value.to_vec(), attributes));
                size += weight(&pair);
                last.push_back(pair);
                Ok(true)
            })?;

            // Keep the counts from the first pass, because later passes count the same omitted keys
            // again.
            let counts = (self.left_out, *self.store.settings.counts.lock());
            let (left_out, value_counts) = *first_counts.get_or_insert(counts);
            self.left_out = left_out;
            *self.store.settings.counts.lock() = value_counts;

            for (key, (value, attributes)) in last.into_iter().rev() {
                if !visit(&key, (&value, attributes), out)? {
                    return Ok(());
                }
                range.to = Some(key);
            }
        }
        Ok(())
    }

    /// Prepares the lookups of these keys, so that they share one pass over the WALs. In a browser's
    /// storage, a key may also be given in the form that `scan` lists. It is then replaced by the
    /// stored form.
    pub(crate) fn prepare_lookups(
        &mut self,
        keys: &mut [Vec<u8>],
        out: &mut Output,
    ) -> CliResult<()> {
        if !out.data.decodes_browser_storage() {
            let wanted: HashSet<_> = keys.iter().map(|key| self.keyspace.stored(key)).collect();
            return Ok(self.store.read_wals_once(|key| wanted.contains(key))?);
        }

        self.store.read_wals_once(|_| true)?;
        let mut absent = Vec::new();
        for key in keys {
            if self.get(key, out)? == (None, false) {
                absent.push(key);
            }
        }
        if absent.is_empty() {
            return Ok(());
        }

        let mut listed = ListedKeys::new(absent.iter().map(|key| key.to_vec()));
        let mut pairs = VisiblePairs::new(self.versions(KeyInterval::default())?);
        while pairs.seek()? {
            listed.observe(&pairs.pair.key, out);
        }
        for key in absent {
            listed.resolve(key)?;
        }
        Ok(())
    }

    /// Names the wide columns that a listing has left out. That is no loss, because the other
    /// engine's iterator also returns only the default column.
    pub(crate) fn hint_at_columns(&mut self, out: &mut Output) {
        let count = std::mem::take(&mut self.left_out.wide);
        if count == 0 {
            return;
        }
        let names: Vec<_> =
            self.column_names.iter().map(|it| Encoding::Escape.encode(it)).collect();
        out.hint(format_args!(
            "the listing leaves out the wide columns of {} (such as {}); find --values shows them",
            plural(count, "key"),
            names.join(", ")
        ));
    }

    /// Warns if corruption or omitted keys make the output incomplete, and returns the resulting
    /// exit status.
    pub(crate) fn end(self, out: &mut Output) -> CliResult {
        warn_of_values(&self.store.settings, out);
        if self.reported.iter().any(|found| found.is_corruption() && !found.is_bit_corrected()) {
            out.warn("the output has the newest surviving data: keys may be missing, have older values, or reappear after being deleted");
        }
        let status = warn_left_out(self.left_out, out)?;
        Ok(self.reported.iter().map(finding::status).fold(status, Status::combine))
    }
}

/// Points to the old WALs of RocksDB, which no command reads together with their store.
pub(crate) fn hint_at_archive(archive: &std::path::Path, out: &mut Output) {
    let command = crate::shell_command::ShellCommand::new("beach-walDump").path(archive);
    out.hint(format_args!("RocksDB has archived older WALs, which were not read; run: {command}"));
}
