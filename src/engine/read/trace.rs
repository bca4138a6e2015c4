//! Read tracing: records every memtable and SSTable that a get searches or skips, and why.
//!
//! A traced read runs the same code as any other read, compiled with an observer that records each
//! step. For ordinary reads the observer does nothing.

use std::cell::Cell;
use std::path::PathBuf;

use serde::{Deserialize, Serialize};

use super::get::{PinnedValue, ReadObserver};
use super::reader::StoreReader;
use super::trace_fields::{StepFields, microseconds};
use super::value::Value;
use crate::engine::memtable::MemValue;
use crate::engine::tree::superversion::SuperVersion;
use crate::engine::tree::table_cache::TableFile;
use crate::error::Result;
use crate::format::attributes::ATTRIBUTES_SIZE;
use crate::format::key::Trailer;
use crate::format::table::FOOTER_SIZE;
use crate::runtime::Runtime;
use crate::table::{BlockEntry, Leaf, TableObserver};
use crate::types::{FileNumber, Level, SeqNo, ValueKind};

/// The steps of a get, in order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Trace {
    /// The last sequence number that the read sees.
    pub seqno: SeqNo,
    /// The memtables and SSTables that the read searched or skipped. If a range tombstone hides the
    /// version that was found, one more step names the place of that tombstone.
    pub steps: Vec<TraceStep>,
    /// The sequence number of the range tombstone that hides the version found.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub deleted_by: Option<SeqNo>,
    /// Total time in nanoseconds.
    #[serde(rename = "us", with = "microseconds")]
    pub ns: u64,
}

/// One memtable or SSTable that a get searched or skipped.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "StepFields", from = "StepFields")]
#[non_exhaustive]
pub struct TraceStep {
    /// The memtable or SSTable.
    pub place: TracePlace,
    /// The outcome.
    pub outcome: TraceOutcome,
    /// The data block that was searched, if any.
    pub block: Option<TraceBlock>,
    /// Bytes read from the file: the block, plus the bytes needed to open the SSTable if it was
    /// closed.
    pub bytes_read: u64,
    /// Whether the SSTable had to be opened: footer, Bloom filter and index were read.
    pub was_opened: bool,
    /// Time in nanoseconds; 0 for SSTables skipped by their key range.
    pub ns: u64,
}

/// The memtable, SSTable or level that a step refers to.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TracePlace {
    /// The active memtable.
    Memtable,
    /// An immutable memtable; 0 is the newest.
    Immutable(usize),
    /// An SSTable.
    Table {
        /// Its level.
        level: Level,
        /// Its file number.
        number: FileNumber,
        /// Its path.
        path: PathBuf,
    },
    /// A level below L0 in which no SSTable can hold the key, and its number of SSTables.
    Level(Level, usize),
}

/// The outcome of a step.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(tag = "outcome", rename_all = "snake_case")]
#[non_exhaustive]
pub enum TraceOutcome {
    /// The key is outside the SSTable's key range; nothing was read.
    OutOfRange,
    /// All entries in the SSTable are newer than the read.
    TooNew,
    /// The Bloom filter ruled the key out.
    FilterNegative,
    /// The Bloom filter matched, but the key is not in the SSTable.
    FalsePositive,
    /// The search found no version of the key that is visible to the read.
    Absent,
    /// A version was found, and the search ended.
    Found {
        /// Its sequence number.
        seqno: SeqNo,
        /// A value or a tombstone; `None` for an unknown kind.
        #[serde(serialize_with = "crate::types::kind")]
        kind: Option<ValueKind>,
        /// Size of the value in bytes.
        value_size: u64,
    },
    /// The SSTable could not be read, and the get ended with an error.
    Failed,
}

/// A data block.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct TraceBlock {
    /// The block's ordinal in the index.
    #[serde(rename = "block")]
    pub position: usize,
    /// Its offset in the file.
    pub offset: u64,
    /// Its size in the file.
    pub size: u64,
    /// Whether it was in the block cache.
    pub cached: bool,
}

thread_local! {
    /// The buffer of the last read's steps, reused by this thread's next read.
    static SPARE: Cell<Steps> = const { Cell::new(Vec::new()) };
}

/// The steps of a read. A step in an SSTable comes with the file number.
type Steps = Vec<(Option<FileNumber>, TraceStep)>;

/// Records the steps of a read. They become a trace only if `wants_trace` returns true for the
/// read's duration in nanoseconds.
struct Tracer<'r, W> {
    runtime: &'r dyn Runtime,
    began: u64,
    /// When the previous step ended.
    last: u64,
    memtables: usize,
    /// The steps so far. For an SSTable step, the level and path (`place`) are filled in at the end
    /// of the read, and only if a trace is wanted.
    steps: Steps,
    has_filter: bool,
    /// Whether to time every step, including the fast ones. Reading the clock is most of the cost
    /// of tracing.
    is_exact: bool,
    wants_trace: W,
    trace: Option<Trace>,
}

impl StoreReader {
    /// Like [`StoreReader::get`], but also returns a trace if `wants_trace` returns true for the
    /// read's duration in nanoseconds.
    pub(crate) fn get_traced(
        &self,
        key: &[u8],
        is_exact: bool,
        wants_trace: impl Fn(u64) -> bool,
    ) -> (Option<Trace>, Result<Option<Value>>) {
        let runtime = &*self.options.runtime;
        let began = runtime.monotonic_ns();
        let mut tracer = Tracer {
            runtime,
            began,
            last: began,
            memtables: 0,
            steps: SPARE.take(),
            has_filter: false,
            is_exact,
            wants_trace,
            trace: None,
        };

        let found = self.get(key, None, &mut tracer);
        tracer.steps.clear();
        SPARE.set(tracer.steps);
        (tracer.trace, found.map(|found| found.map(PinnedValue::into_value)))
    }
}

impl<W> Tracer<'_, W> {
    fn lap(&mut self, is_long: bool) -> u64 {
        if !self.is_exact && !is_long {
            return 0;
        }
        let now = self.runtime.monotonic_ns();
        let lap = now.saturating_sub(self.last);
        self.last = now;
        lap
    }

    /// Ends the current step.
    fn end_table_step(&mut self, outcome: TraceOutcome) {
        let has_read = self.steps.last().is_some_and(|(_, step)| step.bytes_read > 0);
        let ns = self.lap(has_read);
        if let Some((_, step)) = self.steps.last_mut() {
            step.outcome = outcome;
            step.ns = ns;
        }
    }

    /// Returns all steps, including those for the SSTables that were skipped.
    fn all_steps(&mut self, superversion: &SuperVersion) -> Vec<TraceStep> {
        let is_over = self.steps.last().is_some_and(|(_, step)| {
            matches!(step.outcome, TraceOutcome::Found { .. } | TraceOutcome::Failed)
        });

        // The steps in memtables come first. They have no file number.
        let mut steps = Vec::new();
        let mut recorded_steps = self.steps.drain(..).peekable();
        while let Some((_, step)) = recorded_steps.next_if(|(number, _)| number.is_none()) {
            steps.push(step);
        }

        // Each SSTable of L0 gets one step, and so does each deeper level that is not empty.
        let top = superversion.version.levels[0].iter().map(std::slice::from_ref);
        let below = superversion.version.levels[1..].iter().map(AsRef::as_ref);
        let levels = std::iter::repeat_n(0, superversion.version.levels[0].len()).chain(1u8..);
        for (level, tables) in levels.zip(top.chain(below)) {
            if is_over && recorded_steps.peek().is_none() {
                break;
            }
            let level = Level(level);
            let next = recorded_steps.peek().and_then(|(number, _)| *number);
            let searched = tables.iter().find(|table| Some(table.meta.number) == next);
            if let Some(table) = searched
                && let Some((_, step)) = recorded_steps.next()
            {
                steps.push(TraceStep { place: table_place(level, table), ..step });
                continue;
            }
            match tables {
                [] => {}
                [table] => steps.push(skipped_step(table_place(level, table))),
                _ => steps.push(skipped_step(TracePlace::Level(level, tables.len()))),
            }
        }
        steps
    }
}

fn skipped_step(place: TracePlace) -> TraceStep {
    let outcome = TraceOutcome::OutOfRange;
    TraceStep { place, outcome, block: None, bytes_read: 0, was_opened: false, ns: 0 }
}

/// Returns the step for the range tombstone at `seqno` that covers `key`. The store keeps all range
/// tombstones in memory, so this step reads nothing.
fn range_tombstone_step(
    superversion: &SuperVersion,
    key: &[u8],
    seqno: SeqNo,
) -> Option<TraceStep> {
    let mut memtables = superversion.memtables();
    let memtable = memtables.position(|it| it.range_delete_of(key, seqno) == Some(seqno));
    let holds_it = |file: &TableFile| {
        file.meta.ranges.tombstones.iter().any(|it| it.seqno == seqno && it.touches(key, key))
    };
    let place = memtable.map(memtable_place).or_else(|| {
        let mut levels = (0u8..).map(Level).zip(&superversion.version.levels);
        levels.find_map(|(level, files)| {
            Some(table_place(level, files.iter().find(|it| holds_it(it))?))
        })
    })?;

    let outcome = found(Trailer::new(seqno, ValueKind::DeleteRange), 0);
    Some(TraceStep { outcome, ..skipped_step(place) })
}

/// Returns the place of a memtable. The active memtable has the number 0.
fn memtable_place(number: usize) -> TracePlace {
    number.checked_sub(1).map_or(TracePlace::Memtable, TracePlace::Immutable)
}

fn table_place(level: Level, file: &TableFile) -> TracePlace {
    TracePlace::Table { level, number: file.meta.number, path: file.path() }
}

fn found(trailer: Trailer, stored_size: usize) -> TraceOutcome {
    let kind = trailer.kind();
    let attributes_size = if kind == Some(ValueKind::PutWith) { ATTRIBUTES_SIZE } else { 0 };
    let value_size = stored_size.saturating_sub(attributes_size) as u64;
    TraceOutcome::Found { seqno: trailer.seqno(), kind, value_size }
}

impl<W: Fn(u64) -> bool> ReadObserver for Tracer<'_, W> {
    fn memtable(&mut self, hit: Option<&(Trailer, MemValue)>) {
        let outcome = match hit {
            Some((trailer, value)) => found(*trailer, value.len()),
            None => TraceOutcome::Absent,
        };
        let place = memtable_place(self.memtables);
        self.memtables += 1;
        let ns = self.lap(false);
        self.steps.push((None, TraceStep { outcome, ns, ..skipped_step(place) }));
    }

    fn table(&mut self, file: &TableFile, is_too_new: bool) {
        // Errors are not reported to the observer, so assume `Failed` until a later call sets the
        // outcome.
        let outcome = if is_too_new { TraceOutcome::TooNew } else { TraceOutcome::Failed };
        let was_opened = !is_too_new && !file.is_open();
        let root = file.meta.root().unwrap_or(file.meta.index);
        let size = FOOTER_SIZE as u64 + u64::from(root.size);
        let bytes_read = if was_opened { size } else { 0 };

        // The place is a placeholder, which `all_steps` replaces.
        let step = skipped_step(TracePlace::Level(Level(0), 1));
        let step = TraceStep { outcome, bytes_read, was_opened, ..step };
        self.steps.push((Some(file.meta.number), step));
    }

    fn end(&mut self, superversion: &SuperVersion, key: &[u8], seqno: SeqNo) {
        let ns = self.last.saturating_sub(self.began);
        if !(self.wants_trace)(ns) {
            return;
        }

        let mut steps = self.all_steps(superversion);
        let newest = superversion.covering_tombstone(key, seqno, |covered| covered.seqno);
        let deleted_by = match steps.last().map(|step| step.outcome) {
            Some(TraceOutcome::Found { seqno: version, .. }) => {
                newest.filter(|newest| *newest > version)
            }
            _ => None,
        };
        steps.extend(deleted_by.and_then(|seqno| range_tombstone_step(superversion, key, seqno)));
        self.trace = Some(Trace { seqno, steps, deleted_by, ns });
    }
}

impl<W> TableObserver for Tracer<'_, W> {
    fn read(&mut self, bytes: u64) {
        if let Some((_, step)) = self.steps.last_mut() {
            step.bytes_read += bytes;
        }
    }

    fn filter(&mut self, exists: bool, may_contain: bool) {
        self.has_filter = exists;
        if !may_contain {
            self.end_table_step(TraceOutcome::FilterNegative);
        }
    }

    fn block(&mut self, leaf: &Leaf, position: usize, cached: bool) {
        let Some((_, step)) = self.steps.last_mut() else { return };
        let handle = leaf.handle(position);
        let size = u64::from(handle.size);
        step.block = Some(TraceBlock { position, offset: handle.offset, size, cached });
        if !cached {
            step.bytes_read += size;
        }
    }

    fn found(&mut self, trailer: Trailer, entry: &BlockEntry) {
        self.end_table_step(found(trailer, entry.value().len()));
    }

    fn absent(&mut self, false_positive: bool) {
        let outcome = if false_positive && self.has_filter {
            TraceOutcome::FalsePositive
        } else {
            TraceOutcome::Absent
        };
        self.end_table_step(outcome);
    }
}
