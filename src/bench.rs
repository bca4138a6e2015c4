//! The benchmark suite: five fixed workloads, and common workloads under their `db_bench` names.
//!
//! A workload is a stream of operations that depends only on the seed ([`stream`]). One or more
//! threads run it on an open store (`work`), another thread monitors them (`runner`), and the
//! result is a [`WorkloadReport`].
//!
//! Measurement overhead is kept low. Throughput is computed from the time between the first and the
//! last operation. The clock is read only around every n-th operation
//! ([`Workload::sampled_every`]). Generating a key or value costs a few nanoseconds.
//!
//! Results are also checked for correctness: reads report how many keys they found, and
//! [`Bench::verify`] compares the store with the keys that the streams wrote.

#[cfg(all(feature = "server", unix))]
mod load;
mod metrics;
mod runner;
mod settings;
pub(crate) mod stream;
mod verify;
mod work;
mod workload;

#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::time::Duration;

#[cfg(all(feature = "server", unix))]
pub(crate) use load::{LoadSettings, load};
pub(crate) use metrics::{Percentiles, StatsChange, stall_count, stall_us};
pub(crate) use runner::{Second, WorkloadObserver};
pub(crate) use settings::{CompressionName, Settings};
pub(crate) use verify::Verification;
pub(crate) use workload::{Workload, WorkloadKind};

use crate::runtime::Runtime;
use crate::runtime::usage::{self, Usage};
use crate::{Db, Durability, Error, Result};
use settings::{BACKGROUND_LANE, LANES_PER_WORKLOAD};
use stream::{Stream, ThreadShare, Values};
use work::{ThreadCounts, ThreadJob};

/// The result of a workload.
#[derive(Clone, Debug)]
pub(crate) struct WorkloadReport {
    /// The workload.
    pub workload: Workload,
    /// The number of operations. A scan counts each pair. A seek workload counts a seek and the
    /// reads after it as one operation.
    pub ops: u64,
    /// Seconds from the first operation to the last.
    pub seconds: f64,
    /// The number of requested keys that were found.
    pub found: Option<u64>,
    /// How many operations requested a key.
    pub gets: u64,
    /// Size of the keys and values written and read.
    pub bytes: u64,
    /// The durability of the workload's writes; `None` if it does not write.
    pub durability: Option<Durability>,
    /// One in this many operations was timed; 0 for none.
    pub sampled_every: u64,
    /// Latencies, if any operation was timed.
    pub latency: Option<Percentiles>,
    /// The lowest throughput of any full second, in operations per second. `None` if the workload
    /// ran for less than two full seconds.
    pub worst_second: Option<f64>,
    /// The number of writes by the background thread, if there was one. They are not part of the
    /// other measurements.
    pub background_ops: Option<u64>,
    /// The change in the store's statistics during the workload.
    pub stats: StatsChange,
    /// The process's resource usage during the workload.
    pub usage: Usage,
}

/// A function that opens the store. If its argument is `true`, it replaces the store that this run
/// has written so far with an empty store.
pub(crate) type Opener = Box<dyn FnMut(bool) -> Result<Db>>;

/// A benchmark run: one store at a time, one workload after another.
pub(crate) struct Bench {
    settings: Settings,
    runtime: Arc<dyn Runtime>,
    opener: Opener,
    db: Option<Arc<Db>>,
    /// How many workloads have run, so that each gets its own seed.
    run_count: u64,
    /// The workloads that have written since the store was empty. `None` if the store was not empty
    /// at the start.
    written: Option<Vec<Written>>,
}

/// A finished workload that wrote keys. Verification replays its streams.
struct Written {
    workload: Workload,
    /// The streams, and how many operations each has run.
    streams: Vec<(Stream, u64)>,
    value_size: usize,
}

impl Bench {
    /// Creates a run without opening its store.
    pub(crate) fn new(
        settings: Settings,
        runtime: Arc<dyn Runtime>,
        opener: Opener,
    ) -> Result<Bench> {
        settings.check()?;
        Ok(Bench { settings, runtime, opener, db: None, run_count: 0, written: None })
    }

    /// Returns the fill workload that must run before `workload`, if any.
    ///
    /// All keys must be loaded first if the workload would read an empty store. A fixed workload
    /// also needs a load if the store has the wrong keys or the wrong value size.
    pub(crate) fn prepare(&mut self, workload: Workload) -> Result<Option<Workload>> {
        if self.settings.use_existing || !workload.needs_data() {
            return Ok(None);
        }
        let is_empty = self.open()?.stats().last_seqno.0 == 0;
        let needed_size = self.value_size(workload);
        let has_wrong_data = |all: &Vec<Written>| {
            let loaded = |one: &Written| one.workload.fills_all() && one.value_size == needed_size;
            let deletes = |one: &Written| one.workload == Workload::DeleteRandom;
            !all.first().is_some_and(loaded) || all.iter().any(deletes)
        };
        let wrong = workload.is_fixed() && self.written.as_ref().is_some_and(has_wrong_data);
        Ok((is_empty || wrong).then_some(Workload::FillUniqueRandom))
    }

    /// Runs a workload, or a fill workload that `prepare` requested. A fill uses the value size of
    /// `like`, the workload that needs the data.
    pub(crate) fn run(
        &mut self,
        workload: Workload,
        like: Option<Workload>,
        observer: &mut dyn WorkloadObserver,
    ) -> Result<WorkloadReport> {
        let is_fresh = workload.is_fresh() && !self.settings.use_existing;
        let db = if is_fresh { self.begin_empty()? } else { self.open()? };

        usage::begin_peak();
        let before = db.stats();
        let usage = Usage::now();
        self.run_count += 1;
        let value_size = self.value_size(like.unwrap_or(workload));
        let results = match workload.kind() {
            WorkloadKind::Ops | WorkloadKind::Scan => {
                self.run_threads(&db, workload, value_size, observer)?
            }
            WorkloadKind::Maintenance => self.run_maintenance(&db, workload, observer)?,
        };

        if workload.settles() {
            db.flush()?;
            db.wait_for_compactions()?;
        }

        let tally = ThreadCounts::sum(&results.tallies);
        let does_lookups = workload.does_lookups();
        Ok(WorkloadReport {
            workload,
            ops: tally.ops,
            seconds: tally.seconds(),
            found: does_lookups.then_some(tally.found),
            gets: tally.gets,
            bytes: tally.bytes,
            durability: workload.writes().then(|| self.settings.durability(workload)),
            sampled_every: self.settings.sample_every(workload),
            latency: tally.latency.percentiles(),
            worst_second: results.worst_second,
            background_ops: results.background.map(|tally| tally.ops),
            stats: StatsChange { before, after: db.stats() },
            usage: Usage::now().since(&usage),
        })
    }

    /// Checks that the store holds exactly the keys that were written, and that a sample of gets
    /// returns the same values as a scan.
    pub(crate) fn verify(&mut self) -> Result<Verification> {
        let db = self.open()?;
        let expected = self.written.as_deref().map(|all| verify::expected(self.settings.num, all));
        verify::verify(&db, self.settings.key_size, expected.as_deref())
    }

    /// Returns the store, opening it if necessary.
    pub(crate) fn open(&mut self) -> Result<Arc<Db>> {
        if let Some(db) = &self.db {
            return Ok(Arc::clone(db));
        }
        let db = Arc::new((self.opener)(false)?);
        self.written = (db.stats().last_seqno.0 == 0).then(Vec::new);
        self.db = Some(Arc::clone(&db));
        Ok(db)
    }

    /// Closes the store.
    pub(crate) fn close(&mut self) -> Result<()> {
        // If another reference still exists, the store is closed when that reference is dropped.
        match self.db.take().and_then(Arc::into_inner) {
            Some(db) => db.close(),
            None => Ok(()),
        }
    }

    /// Returns an empty store. If this run has written to the current store, replaces it with a new
    /// one.
    fn begin_empty(&mut self) -> Result<Arc<Db>> {
        let db = self.open()?;
        if db.stats().last_seqno.0 == 0 {
            return Ok(db);
        }
        if self.written.is_none() {
            return Err(Error::InvalidArgument("the store is not empty".to_owned()));
        }
        drop(db);
        self.close()?;
        let db = Arc::new((self.opener)(true)?);
        self.db = Some(Arc::clone(&db));
        self.written = Some(Vec::new());
        Ok(db)
    }

    /// Runs a workload that is a single call to the store, and times it.
    fn run_maintenance(
        &self,
        db: &Db,
        workload: Workload,
        observer: &mut dyn WorkloadObserver,
    ) -> Result<runner::JobResults> {
        observer.tick(0, Some(1));
        let began_ns = self.runtime.monotonic_ns();
        match workload {
            Workload::Flush => db.flush()?,
            Workload::Compact => db.compact::<&[u8], _>(..)?,
            // Ends when no flush or compaction is due; the memtable stays as it is.
            Workload::WaitCompact => db.wait_for_compactions()?,
            _ => {}
        }
        let ended_ns = self.runtime.monotonic_ns();
        let tally = ThreadCounts { ops: 1, began_ns, ended_ns, ..ThreadCounts::new() };
        Ok(runner::JobResults { tallies: vec![tally], background: None, worst_second: None })
    }

    fn value_size(&self, workload: Workload) -> usize {
        self.settings.value_size.unwrap_or(workload.value_size())
    }

    /// Runs a workload on benchmark threads, and records its writes for verification.
    fn run_threads(
        &mut self,
        db: &Arc<Db>,
        workload: Workload,
        value_size: usize,
        observer: &mut dyn WorkloadObserver,
    ) -> Result<runner::JobResults> {
        let jobs = self.jobs(db, workload, &Values::new(value_size));
        let all = jobs.front.iter().chain(&jobs.back);
        let streams: Vec<Stream> = all.map(|job| job.stream.clone()).collect();
        let results = runner::run_jobs(jobs, &self.runtime, observer)?;
        if let Some(written) = &mut self.written
            && (workload.writes() || results.background.is_some())
        {
            let taken_counts =
                results.tallies.iter().chain(&results.background).map(|tally| tally.taken);
            let streams = streams.into_iter().zip(taken_counts).collect();
            written.push(Written { workload, streams, value_size });
        }
        Ok(results)
    }

    fn jobs(&self, db: &Arc<Db>, workload: Workload, values: &Values) -> runner::Jobs {
        let settings = &self.settings;
        let total = settings.ops(workload);
        let space = settings.key_count(workload);
        let first = self.run_count * LANES_PER_WORKLOAD;
        let job = |does: Workload, lane: u64, share: ThreadShare, sample_every: u64| ThreadJob {
            db: Arc::clone(db),
            stream: Stream::new(does, settings.seed, first + lane, share),
            key_size: settings.key_size,
            values: values.clone(),
            batch: settings.batch,
            durability: settings.durability(workload),
            sample_every,
            clock: Arc::clone(&self.runtime),
        };

        let is_scan = workload.kind() == WorkloadKind::Scan;
        // A scan is a single pass, whatever the number of threads.
        let threads = if is_scan { 1 } else { settings.threads };
        let every = settings.sample_every(workload);
        let front = (0..threads)
            .map(|thread| {
                job(workload, thread, ThreadShare::of(thread, threads, total, space), every)
            })
            .collect();
        let back = (workload == Workload::ReadWhileWriting).then(|| {
            let share = ThreadShare::of(0, 1, u64::MAX, space);
            job(Workload::Overwrite, BACKGROUND_LANE, share, 0)
        });

        let us = |length: Duration| u64::try_from(length.as_micros()).unwrap_or(u64::MAX);
        let total = (total != u64::MAX && !is_scan).then_some(total);
        runner::Jobs { front, back, total, duration_us: settings.duration.map(us) }
    }
}
