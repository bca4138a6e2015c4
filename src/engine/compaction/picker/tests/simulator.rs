//! Simulates a tree at the granularity of SSTables. The key space is divided into cells, and an
//! SSTable is described by its share of the keys in each cell. A merge combines the shares.
//!
//! Keys are written at random and independently, some classes more often than others. The shares
//! are expected values, so the simulation is deterministic.

use std::ops::RangeInclusive;
use std::rc::Rc;

use super::rules;
use crate::engine::compaction::picker::{self, small_tables};
use crate::engine::compaction::{Action, Cause, Job, PickerInputs, Strategy, TreeShape};
use crate::format::key::{InternalKey, Trailer};
use crate::format::table::{Handle, TableMeta};
use crate::types::{FileId, FileNumber, Level, SeqNo, ValueKind};

/// Number of cells of the key space.
const CELLS: usize = 1 << 13;
/// Size of a key-value pair, in bytes.
const PAIR: f64 = 116.0;
/// File bytes for each byte of key-value pairs, before compression.
const OVERHEAD: f64 = 1.06;
/// Compression ratio.
const LZ4: f64 = 0.55;
/// Number of pairs in a memtable of 64 MiB.
const FLUSH: f64 = 46e6 / PAIR;
/// Bytes of pairs that a merge reads per second.
const MERGE_SPEED: f64 = 250e6;

/// A class of keys that are written equally often.
#[derive(Clone, Copy, Debug)]
pub(super) struct Class {
    /// The share of all keys.
    pub(super) keys: f64,
    /// The share of all writes.
    pub(super) writes: f64,
}

/// The write workload.
#[derive(Clone, Debug)]
pub(super) struct Load {
    pub(super) keys: f64,
    pub(super) classes: Vec<Class>,
    /// Whether each key is written once, in ascending order.
    pub(super) sequential: bool,
    /// Replaces the random keys with series, beside one key that is rewritten all the time.
    pub(super) series: Option<SeriesLoad>,
    /// Pairs written per second without throttling.
    pub(super) speed: f64,
}

/// Series of equal speed, and the jobs that end their SSTables where those series grow.
#[derive(Clone, Copy, Debug)]
pub(super) struct SeriesLoad {
    pub(super) count: usize,
    pub(super) splits_flushes: bool,
    pub(super) splits_compactions: bool,
}

impl Load {
    pub(super) fn uniform(keys: f64, speed: f64) -> Load {
        Load {
            keys,
            classes: vec![Class { keys: 1.0, writes: 1.0 }],
            sequential: false,
            series: None,
            speed,
        }
    }
}

/// A simulated SSTable. For each class of keys and each cell (part of the key space), it records
/// the fraction of the keys that it contains.
#[derive(Debug)]
struct Run {
    meta: TableMeta,
    first: usize,
    shares: Vec<Vec<f32>>,
}

/// Counters of one simulation.
#[derive(Clone, Debug, Default)]
pub(super) struct Metrics {
    pub(super) user: f64,
    pub(super) written: f64,
    pub(super) merged_raw: f64,
    pub(super) jobs: u64,
    pub(super) moves: u64,
    pub(super) job_max: f64,
    pub(super) job_sum: f64,
    pub(super) causes: std::collections::BTreeMap<String, CauseMetrics>,
    pub(super) runs: Vec<usize>,
    pub(super) space_max: f64,
    pub(super) seconds: f64,
}

/// Counters of the merges that have the same cause and output level.
#[derive(Clone, Debug, Default)]
pub(super) struct CauseMetrics {
    pub(super) jobs: u64,
    /// Bytes read from the levels above the output level.
    pub(super) above: f64,
    /// Bytes read from the output level.
    pub(super) below: f64,
    pub(super) written: f64,
}

impl Metrics {
    pub(super) fn amplification(&self) -> f64 {
        self.written / self.user
    }

    pub(super) fn runs_at(&self, share: f64) -> usize {
        let mut runs = self.runs.clone();
        runs.sort_unstable();
        runs[((runs.len() - 1) as f64 * share) as usize]
    }
}

pub(super) struct Simulator {
    strategy: Strategy,
    load: Load,
    limits: PickerInputs,
    levels: [Vec<Rc<Run>>; Level::COUNT],
    running: Option<(Job, f64)>,
    seqno: u64,
    number: u64,
    place: usize,
    /// The first unwritten cell of each series.
    growing_ends: Vec<usize>,
    now: f64,
    pub(super) metrics: Metrics,
}

impl Simulator {
    pub(super) fn new(strategy: Strategy, load: Load, is_awaited: bool) -> Simulator {
        let limits = PickerInputs {
            memtable_size: 64 << 20,
            table_size: 32 << 20,
            oldest_snapshot: SeqNo::MAX,
            is_awaited,
        };
        Simulator {
            strategy,
            load,
            limits,
            levels: Default::default(),
            running: None,
            seqno: 0,
            number: 0,
            place: 0,
            growing_ends: Vec::new(),
            now: 0.0,
            metrics: Metrics::default(),
        }
    }

    /// Fills the bottom level with all keys.
    pub(super) fn filled(mut self) -> Simulator {
        let shares = vec![vec![1.0; CELLS]; self.load.classes.len()];
        self.seqno = self.load.keys as u64;
        let seqnos = SeqNo(1)..=SeqNo(self.seqno);
        self.levels[Level::COUNT - 1] = self.split(0, &shares, &seqnos, Level::COUNT - 1);
        self
    }

    /// Writes this many bytes of pairs, with jobs running concurrently.
    pub(super) fn write(&mut self, bytes: f64) {
        let count = (bytes / (FLUSH * PAIR)).ceil() as usize;
        for _ in 0..count {
            let slow = self.slowdown();
            self.now += FLUSH / (self.load.speed * slow);
            self.catch_up();
            self.flush();
            self.start();
            self.sample();
        }
        self.metrics.seconds = self.now;
    }

    /// Lets jobs run until none is due.
    pub(super) fn settle(&mut self) {
        self.limits.is_awaited = true;
        let mut left = 100_000;
        while self.running.is_some() || self.start() {
            self.now = self.running.as_ref().map_or(self.now, |(_, end)| *end);
            self.catch_up();
            left -= 1;
            assert!(left > 0, "the picks do not end");
        }
    }

    fn slowdown(&self) -> f64 {
        let debt = self.with_shape(|shape| picker::debt(self.strategy, shape, &self.limits));
        let over = debt.bytes as f64 / (debt.limit as f64).max(1.0);
        (1.0 - (over - 0.5).max(0.0) / 0.5).max(0.02)
    }

    fn with_shape<T>(&self, read: impl FnOnce(&TreeShape<'_>) -> T) -> T {
        let key = |cell: &usize| (*cell as u32).to_be_bytes().to_vec();
        let growing_ends: Vec<_> = self.growing_ends.iter().map(key).collect();
        let mut shape = TreeShape { growing_ends: &growing_ends, ..TreeShape::default() };
        for (level, runs) in self.levels.iter().enumerate() {
            shape.levels[level] = runs.iter().map(|run| &run.meta).collect();
        }
        read(&shape)
    }

    fn catch_up(&mut self) {
        while let Some((job, end)) = self.running.take() {
            if end > self.now {
                self.running = Some((job, end));
                return;
            }
            self.apply(&job);
            self.start_at(end);
        }
    }

    fn start(&mut self) -> bool {
        self.running.is_none() && self.start_at(self.now)
    }

    fn start_at(&mut self, now: f64) -> bool {
        loop {
            let job = self.with_shape(|shape| {
                let joined =
                    || small_tables::pick(shape, &self.limits, small_tables::GROWTH, |_| true);
                let job = picker::pick(self.strategy, shape, &self.limits).or_else(joined)?;
                assert_eq!(rules::violation(shape, &job), None, "{job:?}");
                Some(job)
            });
            let Some(job) = job else { return false };
            if job.action != Action::Merge {
                self.apply(&job);
                continue;
            }
            let inputs = self.inputs(&job);
            let raw: f64 = inputs.iter().map(|run| run.meta.raw_bytes as f64).sum();
            self.running = Some((job, now + raw / MERGE_SPEED));
            return true;
        }
    }

    fn inputs(&self, job: &Job) -> Vec<Rc<Run>> {
        let find = |(level, number): &(Level, FileNumber)| {
            let mut runs = self.levels[usize::from(level.0)].iter();
            Rc::clone(runs.find(|run| run.meta.number == *number).expect("an input"))
        };
        job.inputs.iter().map(find).collect()
    }

    fn apply(&mut self, job: &Job) {
        let inputs = self.inputs(job);
        for runs in &mut self.levels {
            runs.retain(|run| !job.inputs.iter().any(|(_, number)| *number == run.meta.number));
        }

        let output = usize::from(job.output.0);
        match job.action {
            Action::Drop => {}
            Action::Move => {
                self.metrics.moves += inputs.len() as u64;
                self.levels[output].extend(inputs);
            }
            Action::Merge => {
                // Small SSTables are merged into a single SSTable. Pass level 0, where output is
                // never split.
                let is_one = job.cause == Cause::SmallTables;
                let merged = self.merge(&inputs, if is_one { 0 } else { output });
                self.count_merge(job, &inputs, &merged);
                self.levels[output].extend(merged);
            }
        }

        if output == 0 {
            self.levels[0].sort_by_key(|run| std::cmp::Reverse(run.meta.max_seqno));
        } else {
            self.levels[output].sort_by(|a, b| a.meta.smallest.user.cmp(&b.meta.smallest.user));
        }
    }

    fn count_merge(&mut self, job: &Job, inputs: &[Rc<Run>], outputs: &[Rc<Run>]) {
        let size: f64 = inputs.iter().map(|run| run.meta.size as f64).sum();
        let raw: f64 = inputs.iter().map(|run| run.meta.raw_bytes as f64).sum();
        let written: f64 = outputs.iter().map(|run| run.meta.size as f64).sum();
        let mut below = 0.0;
        for ((level, _), run) in job.inputs.iter().zip(inputs) {
            if *level == job.output {
                below += run.meta.size as f64;
            }
        }

        self.metrics.jobs += 1;
        self.metrics.job_sum += size;
        self.metrics.job_max = self.metrics.job_max.max(size);
        self.metrics.merged_raw += raw;
        self.metrics.written += written;

        let cause = self.metrics.causes.entry(format!("{}>{}", job.cause, job.output)).or_default();
        cause.jobs += 1;
        cause.above += size - below;
        cause.below += below;
        cause.written += written;
    }

    fn merge(&mut self, inputs: &[Rc<Run>], output: usize) -> Vec<Rc<Run>> {
        let first = inputs.iter().map(|run| run.first).min().unwrap_or(0);
        let end = inputs.iter().map(|run| run.first + run.shares[0].len()).max().unwrap_or(0);
        let mut shares = vec![vec![0.0f32; end - first]; self.load.classes.len()];
        for run in inputs {
            for (all, one) in shares.iter_mut().zip(&run.shares) {
                for (cell, share) in all[run.first - first..].iter_mut().zip(one) {
                    *cell = 1.0 - (1.0 - *cell) * (1.0 - share);
                }
            }
        }
        let min = inputs.iter().map(|run| run.meta.min_seqno).min().unwrap_or_default();
        let max = inputs.iter().map(|run| run.meta.max_seqno).max().unwrap_or_default();
        self.split(first, &shares, &(min..=max), output)
    }

    /// Splits the output into SSTables. Once an output has half its target size, it ends at the
    /// next SSTable boundary of the bottom level. It ends at the latest at 1.5 times the target
    /// size, or when it overlaps ten SSTables.
    fn split(
        &mut self,
        first: usize,
        shares: &[Vec<f32>],
        seqnos: &RangeInclusive<SeqNo>,
        output: usize,
    ) -> Vec<Rc<Run>> {
        let size = self.limits.table_size as f64;
        let below: Vec<(usize, f64)> = match output {
            0 | 6 => Vec::new(),
            _ => self.levels[6]
                .iter()
                .map(|run| (run.first + run.shares[0].len(), run.meta.size as f64))
                .collect(),
        };
        let mut below = below.into_iter().skip_while(|(end, _)| *end <= first).peekable();

        let mut out = Vec::new();
        // The current output's first cell, its size, and the bytes of the bottom level under it.
        let mut start = 0;
        let mut had = 0.0;
        let mut under = 0.0;
        for at in 0..shares[0].len() {
            had += self.bytes(shares, at..at + 1);
            let mut boundary = false;
            while let Some((_, size)) = below.next_if(|(end, _)| *end <= first + at + 1) {
                boundary = true;
                under += size;
            }

            let full = if boundary {
                had >= size / 2.0 || under >= 10.0 * size
            } else if below.peek().is_some() {
                had >= size * 1.5
            } else {
                had >= size
            };
            let ends_series = self.growing_ends.contains(&(first + at + 1));
            if ((full || ends_series) && output > 0) || at + 1 == shares[0].len() {
                let is_used = |cell: &usize| self.bytes(shares, *cell..*cell + 1) > 0.0;
                if let Some(from) = (start..=at).find(is_used)
                    && let Some(to) = (start..=at).rfind(is_used)
                {
                    let part = shares.iter().map(|all| all[from..=to].to_vec()).collect();
                    out.push(self.run(first + from, part, seqnos));
                }
                start = at + 1;
                had = 0.0;
                under = 0.0;
            }
        }
        out
    }

    fn entries(&self, shares: &[Vec<f32>], cells: std::ops::Range<usize>) -> f64 {
        let of = |(all, class): (&Vec<f32>, &Class)| {
            let keys = self.load.keys * class.keys / CELLS as f64;
            all[cells.clone()].iter().map(|share| f64::from(*share) * keys).sum::<f64>()
        };
        shares.iter().zip(&self.load.classes).map(of).sum()
    }

    fn bytes(&self, shares: &[Vec<f32>], cells: std::ops::Range<usize>) -> f64 {
        self.entries(shares, cells) * PAIR * OVERHEAD * LZ4
    }

    fn run(
        &mut self,
        first: usize,
        shares: Vec<Vec<f32>>,
        seqnos: &RangeInclusive<SeqNo>,
    ) -> Rc<Run> {
        self.number += 1;
        let count = shares[0].len();
        let key = |cell: usize, low: u8, seqno| InternalKey {
            user: [(cell as u32).to_be_bytes().as_slice(), &[low]].concat(),
            trailer: Trailer::new(seqno, ValueKind::Put),
        };
        let nowhere = Handle { offset: 0, size: 0 };
        let entries = self.entries(&shares, 0..count);

        let meta = TableMeta {
            number: FileNumber(self.number),
            id: FileId(self.number),
            size: self.bytes(&shares, 0..count) as u64,
            smallest: key(first, 0, *seqnos.end()),
            largest: key(first + count - 1, 255, *seqnos.start()),
            min_seqno: *seqnos.start(),
            max_seqno: *seqnos.end(),
            entries: (entries as u64).max(1),
            tombstones: 0,
            raw_bytes: (entries * PAIR) as u64,
            filter: nowhere,
            properties: nowhere,
            index: nowhere,
            ranges: Default::default(),
            expiry: Default::default(),
        };
        Rc::new(Run { meta, first, shares })
    }

    fn flush(&mut self) {
        let seqnos = SeqNo(self.seqno + 1)..=SeqNo(self.seqno + FLUSH as u64);
        self.seqno = seqnos.end().0;
        if let Some(series) = self.load.series {
            return self.flush_series(series, &seqnos);
        }

        let mut run = if self.load.sequential {
            let cells = (FLUSH / self.load.keys * CELLS as f64).round() as usize;
            let first = self.place;
            self.place += cells;
            self.run(first, vec![vec![1.0; cells]], &seqnos)
        } else {
            let share = |class: &Class| {
                let share = 1.0 - (-FLUSH * class.writes / (self.load.keys * class.keys)).exp();
                vec![share as f32; CELLS]
            };
            let shares = self.load.classes.iter().map(share).collect();
            self.run(0, shares, &seqnos)
        };

        let compresses = self.with_shape(|shape| {
            picker::flush_compresses(
                self.strategy,
                shape,
                &run.meta.smallest.user,
                &run.meta.largest.user,
            )
        });
        if !compresses && let Some(run) = Rc::get_mut(&mut run) {
            run.meta.size = (run.meta.size as f64 / LZ4) as u64;
        }

        self.metrics.user += FLUSH * PAIR;
        self.metrics.written += run.meta.size as f64;
        self.levels[0].insert(0, run);
    }

    /// Flushes the next cells of each series, and the rewritten key in the first cell.
    fn flush_series(&mut self, series: SeriesLoad, seqnos: &RangeInclusive<SeqNo>) {
        let cells = (FLUSH / self.load.keys * CELLS as f64).round() as usize / series.count;
        let mut runs = vec![self.run(0, vec![vec![0.001]], seqnos)];
        self.growing_ends.clear();
        for index in 0..series.count {
            let first = 1 + index * CELLS / series.count + self.place;
            runs.push(self.run(first, vec![vec![1.0; cells]], seqnos));
            if series.splits_compactions {
                self.growing_ends.push(first + cells);
            }
        }
        self.place += cells;
        if !series.splits_flushes {
            runs = self.merge(&runs, 0);
        }

        self.metrics.user += FLUSH * PAIR;
        for run in runs {
            self.metrics.written += run.meta.size as f64;
            self.levels[0].insert(0, run);
        }
    }

    /// Number of sorted runs that a read may have to search.
    pub(super) fn runs(&self) -> usize {
        self.levels[0].len() + self.levels[1..].iter().filter(|runs| !runs.is_empty()).count()
    }

    /// Bytes of each level.
    pub(super) fn sizes(&self) -> [u64; Level::COUNT] {
        std::array::from_fn(|level| self.levels[level].iter().map(|run| run.meta.size).sum())
    }

    /// Space amplification: size of the tree relative to its live pairs in a single run.
    pub(super) fn space(&self) -> f64 {
        let mut left = vec![vec![1.0f32; CELLS + CELLS / 8]; self.load.classes.len()];
        for run in self.levels.iter().flatten() {
            for (all, one) in left.iter_mut().zip(&run.shares) {
                for (cell, share) in all[run.first..].iter_mut().zip(one) {
                    *cell *= 1.0 - share;
                }
            }
        }
        let live: Vec<Vec<f32>> =
            left.iter().map(|all| all.iter().map(|cell| 1.0 - cell).collect()).collect();
        let live = self.bytes(&live, 0..live[0].len());
        self.sizes().iter().sum::<u64>() as f64 / live
    }

    fn sample(&mut self) {
        let runs = self.runs();
        self.metrics.runs.push(runs);
        if self.metrics.runs.len().is_multiple_of(8) {
            self.metrics.space_max = self.metrics.space_max.max(self.space());
        }
    }
}
