//! Encodes a store's state and events as the lines of JSON that an observer receives.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use serde::Serialize;

use super::axis::{DrawnTable, KeyAxis};
use super::bytes::ShownFiles;
use super::entries::{CorruptPart, EntryFields, Listing, key_fields, value_preview};
use super::feed::{EventFeed, FeedItem, WRITES_SHOWN};
use super::keyspaces::ReportedKeyspaces;
use super::new_tables::ListedTable;
use super::write_rate::WriteRate;
use crate::format::batch::Op;
use crate::format::filename;
use crate::format::table::TableMeta;
use crate::inspect::inventory::StoreView;
use crate::inspect::versions::{VersionQuery, Versions};
use crate::text::json::{ByteString, Nullable, fields, object};
use crate::{
    Attributes, Db, Event, FileNumber, Keyspace, Level, Result, Trace, TraceOutcome, ValueKind,
};

/// A new SSTable's entries are listed individually only if there are at most this many. For a whole
/// store, the limit is four times as high.
pub(super) const LISTED_MAX: u64 = 64;

/// The maximum size in bytes of a store or SSTable whose entries are listed, since listing reads
/// all of it.
pub(super) const LISTED_SIZE_MAX: u64 = 1 << 20;

/// Microseconds between progress reports of a compaction.
const MERGED_US: u64 = 100_000;

/// Tracks the state that an observer has been sent, and turns further changes into lines of JSON.
#[derive(Debug, Default)]
pub(crate) struct ObserverState {
    files: ShownFiles,
    axis: KeyAxis,
    keyspaces: ReportedKeyspaces,
    /// The jobs that were running when the full state was last sent.
    running: BTreeSet<u64>,
    /// The jobs that had recently finished when the full state was last sent.
    ended: BTreeSet<u64>,
    /// The sequence number of the last operation reported.
    seqno: u64,
    /// The store's write count at the last tick (periodic status update).
    writes: u64,
    /// The time of the last tick, in microseconds.
    ticked_us: u64,
    /// When a compaction's progress was last reported.
    merged_us: Option<u64>,
    /// The feed's count of writes that were not shown individually, as of the last tick.
    skipped_writes: u64,
    /// Whether a batch since the last tick was too large to show.
    was_large: bool,
    /// The number of events lost because the observer was too slow. The next full state reports it.
    pub(crate) missed: u64,
    is_behind: bool,
    /// The number of block reads at the last tick.
    blocks_read: u64,
    /// The number of finished jobs at the last tick.
    jobs_done: u64,
    write_rate: WriteRate,
}

/// An SSTable, with its entries if there are only a few.
#[derive(Clone, Debug, Serialize)]
struct TableFields<'a> {
    #[serde(flatten)]
    table: DrawnTable<'a>,
    from: Option<String>,
    list: Option<Vec<EntryFields>>,
    /// The parts that the list lacks, because they cannot be read.
    corrupt: Option<Vec<CorruptPart>>,
}

fn numbers(numbers: &[FileNumber]) -> Vec<u64> {
    numbers.iter().map(|number| number.0).collect()
}

/// The memtables, newest first, each with a few of its keys.
fn memtables(db: &Db) -> Vec<impl Serialize + use<>> {
    let outlines = db.memtable_summaries().into_iter();
    outlines
        .map(|it| {
            let keys: Vec<_> = it.keys.into_iter().map(StoredKeyFields).collect();
            fields!(entries: it.entries, bytes: it.bytes, keys: keys)
        })
        .collect()
}

/// A stored key, written as its keyspace and its bytes.
struct StoredKeyFields(Vec<u8>);

impl Serialize for StoredKeyFields {
    fn serialize<S: serde::Serializer>(&self, out: S) -> std::result::Result<S::Ok, S::Error> {
        key_fields(&self.0).serialize(out)
    }
}

impl ObserverState {
    /// Creates the state of a new observer.
    pub(crate) fn new(files: ShownFiles) -> ObserverState {
        ObserverState { files, ..ObserverState::default() }
    }

    /// Returns the full current state. Afterwards only changes need to be sent.
    ///
    /// # Errors
    /// As [`StoreView::take`].
    pub(crate) fn hello(&mut self, db: &Db, feed: &EventFeed) -> Result<Vec<u8>> {
        self.skipped_writes = feed.skipped_writes();
        self.is_behind = false;
        feed.set_files(self.files.clone());

        // Read the jobs and statistics before the view, so that the view includes the SSTables of
        // the finished jobs and all writes up to `last_seqno`.
        let (running, ended) = feed.jobs();
        let stats = db.stats();
        let view = StoreView::take(&*self.files.vfs, &self.files.dir)?;
        let tables: Vec<(Level, &TableMeta)> =
            view.tables.iter().filter_map(|table| table.level.zip(table.meta.as_ref())).collect();
        self.axis = KeyAxis::sampled(&view);
        self.running = running.iter().filter_map(job_of).collect();
        self.ended = ended.iter().filter_map(job_of).collect();
        self.seqno = stats.last_seqno.0;

        // Only a small store is sent with the entries of its files.
        let count = tables.iter().map(|(_, table)| table.entries).sum::<u64>();
        let bytes = tables.iter().map(|(_, table)| table.size).sum::<u64>() + stats.memtable_bytes;
        let is_small = count + stats.memtable_entries <= LISTED_MAX * 4 && bytes <= LISTED_SIZE_MAX;
        let mut listing = None;
        if is_small {
            let query = VersionQuery { values: true, ..VersionQuery::default() };
            let read =
                Listing::read(Versions::of_store(&*self.files.vfs, &view, query)?, u64::MAX)?;
            // An SSTable has a key range that bounds its corruption. Any other corruption could hide any key.
            let is_table = |path| view.tables.iter().any(|table| table.file.path() == path);
            if read.corruption.iter().all(|finding| is_table(&finding.path)) {
                listing = Some(read);
            }
        }
        // Later writes are reported as events.
        let list = |path: &Path| Some(listing.as_ref()?.entries_up_to(path, self.seqno));

        let mut wals = Vec::new();
        for wal in &view.wals {
            wals.push(
                fields!(n: wal.number.0, size: wal.file.size()?, list: list(wal.file.path())),
            );
        }
        let mut levels = vec![Vec::new(); Level::COUNT];
        for (level, table) in &tables {
            let path = self.files.dir.join(filename::table(table.number));
            let corrupt = listing.as_ref().map(|listing| listing.corrupt_parts(&path, Some(table)));
            levels[usize::from(level.0)].push(TableFields {
                list: list(&path),
                corrupt: corrupt.filter(|parts| !parts.is_empty()),
                ..self.table(table, None)
            });
        }

        let jobs: Vec<_> = running.iter().filter_map(|it| self.job_begun(it)).collect();
        let jobs = jobs.iter().filter_map(|it| serde_json::from_slice(it).ok());
        let jobs: Vec<Box<serde_json::value::RawValue>> = jobs.collect();
        let edits: Vec<_> = ended.iter().filter_map(ended_job).collect();

        let memtable = fields!(
            entries: stats.memtable_entries,
            bytes: stats.memtable_bytes,
            full: stats.memory.memtable_size,
        );
        let name = self.files.dir.file_name().map(|name| name.to_string_lossy().into_owned());
        let state = fields!(
            name,
            seq: self.seqno,
            now_ms: db.now_ms(),
            auto_compact: db.auto_compacts(),
            memtable: memtable,
            memtables: memtables(db),
            immutable: stats.immutable_memtables,
            logs: wals,
            levels: levels,
            jobs: jobs,
            edits: edits,
            keyspaces: self.keyspaces.all(db),
            axis: (!is_small).then(|| self.axis.samples()),
        );
        let missed = Some(std::mem::take(&mut self.missed)).filter(|missed| *missed > 0);
        Ok(object(&fields!("hello", missed, state)))
    }

    /// Returns a line that describes the store's recovery.
    pub(crate) fn opened(db: &Db) -> Vec<u8> {
        let found = db.recovery();
        object(&fields!(
            "opened",
            clean: found.clean,
            logs: found.logs,
            replayed: found.replayed_bytes,
            dropped: found.dropped.len(),
        ))
    }

    /// Returns the lines for an event. There are none if the event was already reported or has
    /// nothing to show.
    pub(crate) fn change(&mut self, item: &FeedItem, db: &Db, now_us: u64) -> Vec<Vec<u8>> {
        let (event, listed) = match item {
            FeedItem::Read(key, trace) => {
                return vec![trace_line(key, Some(self.axis.position(key)), trace, None)];
            }
            FeedItem::Store(event, listed) => (event, listed),
        };
        let is_reported =
            |job| self.ended.contains(&job) || (is_begun(event) && self.running.contains(&job));
        if job_of(event).is_some_and(is_reported) {
            return Vec::new();
        }

        match event {
            Event::JobFailed { error } => vec![object(&fields!("failed", error))],
            Event::Logged { log: wal, offset, size, first, operations, excerpt } => {
                if first.0 <= self.seqno {
                    return Vec::new();
                }
                self.seqno = first.0 + operations - 1;
                if *operations > u64::from(WRITES_SHOWN) {
                    self.was_large = true;
                    return Vec::new();
                }

                let names = excerpt.ops().filter_map(Db::keyspace_named).collect();
                let mut lines = Vec::from_iter(self.keyspaces.add(names));
                for (seq, op) in (first.0..).zip(excerpt.ops()) {
                    lines.push(write_line(seq, op, wal.0, *offset, *size));
                }
                lines
            }
            Event::Synced { log: wal, upto, seqno, us } => {
                vec![object(&fields!("synced", log: wal.0, upto, seq: seqno.0, us))]
            }
            Event::Rotated { log: wal, .. } => vec![object(&fields!("rotated", log: wal.0))],
            Event::FlushBegun { .. } | Event::CompactionBegun { .. } => {
                self.job_begun(event).into_iter().collect()
            }
            Event::Merging { .. }
                if self.merged_us.is_some_and(|reported_us| now_us < reported_us + MERGED_US) =>
            {
                Vec::new()
            }
            Event::Merging { job, key, dropped_shadowed, dropped_tombstones } => {
                self.merged_us = Some(now_us);
                let p = self.axis.position(key);
                let key = key_fields(key);
                let older = dropped_shadowed;
                let tombstones = dropped_tombstones;
                vec![object(&fields!("merged", job, ..key, p, older, tombstones))]
            }
            Event::FlushSplit { job, tables } => {
                let metas = metas(db, listed, tables);
                let from = format!("flush, job {job}");
                let new: Vec<_> =
                    metas.iter().map(|it| self.new_table(it, listed, &from)).collect();
                vec![object(&fields!("flush_split", job, tables: new))]
            }
            Event::FlushEnded { job, table, us } => {
                let numbers: Vec<_> = table.iter().map(|(number, _)| *number).collect();
                let metas = metas(db, listed, &numbers);
                let from = format!("flush, job {job}");
                let table = metas.first().map(|table| self.new_table(table, listed, &from));
                // A compaction may have removed a large SSTable already, but its number is still known.
                let n = numbers.first().map(|number| number.0);
                vec![object(&fields!("flush_ended", job, table, n, us))]
            }
            Event::CompactionEnded {
                job,
                inputs,
                tables,
                output,
                dropped_shadowed,
                dropped_tombstones,
                us,
                ..
            } => {
                let metas = metas(db, listed, tables);
                let from = format!("compaction, job {job}");
                let new: Vec<_> =
                    metas.iter().map(|it| self.new_table(it, listed, &from)).collect();
                vec![object(&fields!(
                    "compaction_ended",
                    job,
                    gone: numbers(inputs),
                    output: output.0,
                    tables: new,
                    older: dropped_shadowed,
                    tombstones: dropped_tombstones,
                    us,
                ))]
            }
            _ => Vec::new(),
        }
    }

    /// Returns a periodic status update (a tick) with the store's current statistics, if they have
    /// changed since the last tick or the observer is new. If the store has grown so much that the
    /// key axis is outdated, the full state precedes the update.
    ///
    /// # Errors
    /// As [`ObserverState::hello`].
    pub(crate) fn tick(&mut self, db: &Db, feed: &EventFeed, now_us: u64) -> Result<Vec<Vec<u8>>> {
        let stats = db.stats();
        let writes = stats.writes.saturating_sub(self.writes);
        let passed_us = now_us.saturating_sub(self.ticked_us);
        let is_first = std::mem::replace(&mut self.ticked_us, now_us) == 0;
        self.writes = stats.writes;
        feed.ticked(if is_first { 0 } else { writes });
        let earlier_rate = self.write_rate.per_second();
        if !is_first {
            self.write_rate.add(writes, passed_us);
        }
        let rate = self.write_rate.per_second();

        let blocks = stats.reads.cache_hits + stats.reads.cache_misses;
        let jobs_done = stats.flushes + stats.compactions + stats.moves;
        let has_changed = blocks != self.blocks_read || jobs_done != self.jobs_done;
        self.blocks_read = blocks;
        self.jobs_done = jobs_done;

        // `untold` is whether any write since the last tick was not shown individually.
        let skipped_writes = feed.skipped_writes();
        let has_skipped = skipped_writes != self.skipped_writes;
        self.skipped_writes = skipped_writes;
        let was_large = std::mem::take(&mut self.was_large);
        let untold = has_skipped || was_large;
        self.is_behind |= untold;

        let is_quiet = writes == 0 && !untold && !has_changed && !is_first;
        // A burst of writes has ended. If some of them were not shown, resend the full state,
        // provided that the memtable is small.
        let catches_up = is_quiet && self.is_behind && stats.memtable_entries <= LISTED_MAX;
        if is_quiet && !catches_up && rate == earlier_rate {
            return Ok(Vec::new());
        }

        let fullest = stats.levels.iter().skip(1).map(|it| it.bytes).max().unwrap_or(0);
        let has_no_axis =
            self.axis.total == 0 && stats.levels.iter().any(|it| it.entries > LISTED_MAX);
        let is_stale =
            has_no_axis || fullest > self.axis.total.saturating_mul(2).max(LISTED_SIZE_MAX);
        let mut lines = Vec::new();
        if is_stale || catches_up {
            lines.push(self.hello(db, feed)?);
        }
        if untold {
            // One of the writes that were not shown may have created a keyspace.
            lines.extend(self.keyspaces.refresh(db));
        }

        let sync_ms = feed.sync_ms();
        lines.push(object(&fields!(
            "tick",
            seq: stats.last_seqno.0,
            untold,
            mem: stats.memtable_bytes,
            imm: stats.immutable_memtables,
            memtables: memtables(db),
            writes: rate,
            p50: sync_ms.map(|(p50, _)| p50),
            p99: sync_ms.map(|(_, p99)| p99),
            wa: stats.write_amplification(),
            user_bytes: stats.lifetime.user_bytes,
            flushed_bytes: stats.lifetime.flushed_bytes,
            compacted_bytes: stats.lifetime.compacted_bytes_out,
            ra: stats.read_amplification,
            sa: stats.space_amplification,
            debt: stats.debt_bytes,
            hits: (blocks > 0).then(|| stats.reads.cache_hits as f64 * 100.0 / blocks as f64),
        )));
        Ok(lines)
    }

    fn job_begun(&self, event: &Event) -> Option<Vec<u8>> {
        Some(match event {
            Event::FlushBegun { job, entries } => object(&fields!("flush_begun", job, entries)),
            Event::CompactionBegun { job, cause, action, inputs, output, .. } => object(&fields!(
                "compaction_begun",
                job,
                cause: cause.to_string(),
                action,
                inputs: numbers(inputs),
                output: output.0,
            )),
            _ => return None,
        })
    }

    fn table<'t>(&self, table: &'t TableMeta, from: Option<String>) -> TableFields<'t> {
        TableFields { table: self.axis.table(table), from, list: None, corrupt: None }
    }

    /// Describes a new SSTable, with its entries if it is among the `listed` ones.
    fn new_table<'t>(
        &self,
        table: &'t TableMeta,
        listed: &[ListedTable],
        from: &str,
    ) -> TableFields<'t> {
        let found = listed.iter().find(|it| it.meta.number == table.number);
        let list = found.map(|it| it.entries.clone());
        TableFields { list, ..self.table(table, Some(from.to_owned())) }
    }
}

/// Encodes the trace of a get as JSON. `answer` is the result of the get, if the observer may see
/// it.
pub(crate) fn trace_line(
    key: &[u8],
    place: Option<f64>,
    trace: &Trace,
    answer: Option<Option<&[u8]>>,
) -> Vec<u8> {
    let last = trace.steps.last().map(|step| step.outcome);
    let is_found = matches!(last, Some(TraceOutcome::Found { kind, .. }) if !kind.is_some_and(ValueKind::is_tombstone));
    let is_expired = is_found && trace.deleted_by.is_none() && answer == Some(None);
    let key = key_fields(key);
    object(&fields!(
        "get",
        ..key,
        p: place,
        value: answer.flatten().map(value_preview),
        value_size: answer.flatten().map(<[u8]>::len),
        expired: is_expired.then_some(true),
        ..trace
    ))
}

/// Encodes a write whose record has `size` bytes at the offset `at` of the WAL with number `log`.
fn write_line(seq: u64, op: Op<'_>, wal: u64, at: u64, size: u64) -> Vec<u8> {
    let (Attributes { expires_ms, .. }, value) = Attributes::of(op.kind(), op.value());
    let value = Nullable((!op.kind().is_tombstone()).then(|| value_preview(value)));
    let to = match op {
        Op::DeleteRange { from, to } => Some(Keyspace::split_end(from, to).unwrap_or_default()),
        _ => None,
    };
    let key = key_fields(op.key());
    let to = to.map(ByteString);
    object(&fields!("write", seq, ..key, value, expires_ms, to, log: wal, at, size))
}

/// A summary of a finished job.
fn ended_job(event: &Event) -> Option<impl Serialize> {
    let (job, t, gone, tables) = match event {
        Event::FlushEnded { job, table, .. } => {
            (job, "flush", Vec::new(), table.iter().map(|(number, _)| number.0).collect())
        }
        Event::CompactionEnded { job, inputs, tables, .. } => {
            (job, "compaction", numbers(inputs), numbers(tables))
        }
        _ => return None,
    };
    Some(fields!(job, t, gone, tables))
}

/// The job that an event belongs to.
fn job_of(event: &Event) -> Option<u64> {
    match event {
        Event::FlushBegun { job, .. }
        | Event::FlushSplit { job, .. }
        | Event::FlushEnded { job, .. }
        | Event::CompactionBegun { job, .. }
        | Event::CompactionEnded { job, .. } => Some(*job),
        _ => None,
    }
}

fn is_begun(event: &Event) -> bool {
    matches!(event, Event::FlushBegun { .. } | Event::CompactionBegun { .. })
}

/// Returns the metadata of the given SSTables, omitting any that are neither listed nor live.
fn metas(db: &Db, listed: &[ListedTable], numbers: &[FileNumber]) -> Vec<TableMeta> {
    let live = db.tables().into_iter().map(|(_, table)| table);
    let known = listed.iter().map(|it| it.meta.clone()).chain(live);
    let mut known: BTreeMap<_, _> = known.map(|table| (table.number, table)).collect();
    numbers.iter().filter_map(|number| known.remove(number)).collect()
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use super::*;
    use crate::Options;
    use crate::vfs::sim::SimVfs;

    /// Ticks four times a second, and returns what the gauge shows after each tick.
    fn gauge_readings(writes_per_tick: impl Iterator<Item = u64>) -> Result<Vec<f64>> {
        let db = Options::new().vfs(Arc::new(SimVfs::new())).open("shop")?;
        let feed = EventFeed::default();
        let mut observer = ObserverState::default();
        observer.tick(&db, &feed, 1)?;

        let mut shown = 0.0;
        let mut readings = Vec::new();
        for (tick, writes) in (1..).zip(writes_per_tick) {
            for _ in 0..writes {
                db.put("tide", "low")?;
            }
            for line in observer.tick(&db, &feed, 1 + tick * 250_000)? {
                let event: serde_json::Value = serde_json::from_slice(&line).expect("JSON");
                shown = event["writes"].as_f64().expect("a rate");
            }
            readings.push(shown);
        }
        Ok(readings)
    }

    #[test]
    fn the_gauge_shows_a_low_rate_steadily_and_returns_to_zero() -> Result<()> {
        for (second, rate) in [([1, 0, 0, 0], 1.0), ([2, 3, 2, 3], 10.0)] {
            let readings = gauge_readings(second.repeat(6).into_iter().chain([0; 8]))?;
            assert_eq!(readings[7..24], [rate; 17]);
            assert_eq!(readings.last(), Some(&0.0));
        }
        Ok(())
    }
}
