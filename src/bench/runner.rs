//! Runs the threads of a workload, and monitors them.
//!
//! Each worker thread counts its own operations. The monitoring thread wakes up ten times a second,
//! adds up the counts, reports progress, and stops the workload when its time is up. It runs no
//! operations itself.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError};
use std::time::Duration;

use super::metrics::stall_us;
use super::work::{Controls, ThreadCounts, ThreadJob};
use crate::runtime::{Priority, Runtime, Step, Worker, usage};
use crate::{Db, Result, Stats};

/// The interval at which the monitoring thread checks progress, in microseconds.
const TICK_US: u64 = 100_000;

const SECOND_US: u64 = 1_000_000;

/// The measurements for about one second of a workload.
#[derive(Clone, Debug)]
pub(crate) struct Second {
    /// Seconds from the start of the workload to the end of this interval.
    pub at: f64,
    /// The length of the interval in seconds.
    pub length: f64,
    /// Number of operations.
    pub ops: u64,
    /// The store's statistics at the end of the interval.
    pub stats: Stats,
    /// How long writers were stalled, in microseconds.
    pub stall_us: u64,
    /// Memory of the process, if the system reports it.
    pub rss_bytes: Option<u64>,
}

impl Second {
    /// Operations per second.
    pub(crate) fn rate(&self) -> f64 {
        self.ops as f64 / self.length
    }
}

/// An observer of a running workload.
pub(crate) trait WorkloadObserver {
    /// Called about ten times a second, on the thread that called [`super::Bench::run`], with the
    /// number of operations done and the total, if known. Returning `false` stops the workload.
    fn tick(&mut self, done: u64, total: Option<u64>) -> bool;

    /// Called once a second, and once more at the end.
    fn second(&mut self, second: &Second);
}

/// The jobs of a workload.
pub(super) struct Jobs {
    /// The jobs that are measured; at least one.
    pub(super) front: Vec<ThreadJob>,
    /// A job that runs in the background until the measured jobs end.
    pub(super) back: Option<ThreadJob>,
    /// The total number of measured operations, if it is limited.
    pub(super) total: Option<u64>,
    /// How long the measured jobs may run, in microseconds.
    pub(super) duration_us: Option<u64>,
}

/// The results of all jobs of a workload.
pub(super) struct JobResults {
    /// The counts of each measured thread.
    pub(super) tallies: Vec<ThreadCounts>,
    pub(super) background: Option<ThreadCounts>,
    pub(super) worst_second: Option<f64>,
}

/// Runs each job on its own thread, until the measured jobs finish or any job fails.
pub(super) fn run_jobs(
    jobs: Jobs,
    runtime: &Arc<dyn Runtime>,
    observer: &mut dyn WorkloadObserver,
) -> Result<JobResults> {
    let db = Arc::clone(&jobs.front[0].db);
    let front = BenchThreads::start(jobs.front, "bench", runtime);
    let back = BenchThreads::start(jobs.back.into_iter().collect(), "bench-back", runtime);

    let last_stall_us = stall_us(&db.stats());
    let mut seconds =
        IntervalTracker { next_us: SECOND_US, last_stall_us, ..IntervalTracker::default() };
    let mut finished: Vec<FinishedThread> = Vec::new();
    let began_us = runtime.monotonic_us();
    let elapsed = || runtime.monotonic_us() - began_us;
    while finished.len() < front.workers.len() {
        front.help();
        let pause_us = seconds.next_us.saturating_sub(elapsed()).clamp(1000, TICK_US);
        finished.extend(front.wait(pause_us));

        let now_us = elapsed();
        let done = front.done();
        let over = jobs.duration_us.is_some_and(|duration_us| now_us >= duration_us);
        let failed = finished.iter().any(|thread| thread.tally.error.is_some());
        let should_continue = observer.tick(done, jobs.total);
        if over || failed || !should_continue {
            front.stop();
        }
        let is_end = finished.len() == front.workers.len();
        seconds.report_if_due(&db, now_us, done, is_end, observer);
    }

    back.stop();
    back.help();
    let mut background: Vec<FinishedThread> = Vec::new();
    while background.len() < back.workers.len() {
        background.extend(back.wait(TICK_US));
    }

    finished.sort_by_key(|thread| thread.index);
    for thread in finished.iter_mut().chain(&mut background) {
        if let Some(error) = thread.tally.error.take() {
            return Err(error);
        }
    }
    let background = background.pop().map(|thread| thread.tally);
    Ok(JobResults {
        tallies: finished.into_iter().map(|thread| thread.tally).collect(),
        background,
        // The lowest per-second throughput is reported only if the workload ran for at least two
        // whole seconds.
        worst_second: if seconds.whole >= 2 { seconds.worst } else { None },
    })
}

/// The result of one thread.
struct FinishedThread {
    /// The position of the thread's job among the jobs that were started together.
    index: usize,
    tally: ThreadCounts,
}

/// The running threads of a workload. Dropping this joins them, so no thread outlives its workload.
struct BenchThreads {
    workers: Vec<Arc<dyn Worker>>,
    controls: Vec<Arc<Controls>>,
    results: Receiver<FinishedThread>,
}

impl BenchThreads {
    fn start(jobs: Vec<ThreadJob>, name: &str, runtime: &Arc<dyn Runtime>) -> BenchThreads {
        let (sender, results) = mpsc::channel();
        let mut workers = Vec::new();
        let mut controls = Vec::new();
        for (index, job) in jobs.into_iter().enumerate() {
            let control = Arc::new(Controls::default());
            controls.push(Arc::clone(&control));
            let mut left = Some((job, sender.clone()));
            // The worker runs the whole job in its first step; later steps do nothing.
            let step = Box::new(move || {
                if let Some((job, results)) = left.take() {
                    let tally = job.run(&control);
                    // The receiver may be gone if another job has failed.
                    let _ = results.send(FinishedThread { index, tally });
                }
                Step::Idle
            });
            workers.push(runtime.spawn(&format!("{name}-{index}"), Priority::Normal, step));
        }

        for worker in &workers {
            worker.wake();
        }
        BenchThreads { workers, controls, results }
    }

    /// Runs the jobs on the calling thread if the runtime has no threads of its own.
    fn help(&self) {
        for worker in &self.workers {
            worker.help();
        }
    }

    fn wait(&self, pause_us: u64) -> Option<FinishedThread> {
        match self.results.recv_timeout(Duration::from_micros(pause_us)) {
            Ok(result) => Some(result),
            Err(RecvTimeoutError::Timeout) => None,
            Err(RecvTimeoutError::Disconnected) => panic!("a thread of the benchmark panicked"),
        }
    }

    fn done(&self) -> u64 {
        self.controls.iter().map(|control| control.done.load(Relaxed)).sum()
    }

    fn stop(&self) {
        for control in &self.controls {
            control.stop.store(true, Relaxed);
        }
    }
}

impl Drop for BenchThreads {
    fn drop(&mut self) {
        self.stop();
        for worker in &self.workers {
            worker.stop();
        }
    }
}

/// Divides a workload into one-second intervals for reporting.
#[derive(Default)]
struct IntervalTracker {
    next_us: u64,
    last_us: u64,
    last_done: u64,
    last_stall_us: u64,
    reported: u64,
    whole: u64,
    worst: Option<f64>,
}

impl IntervalTracker {
    /// Reports the current interval if it has ended.
    fn report_if_due(
        &mut self,
        db: &Db,
        now_us: u64,
        done: u64,
        is_end: bool,
        observer: &mut dyn WorkloadObserver,
    ) {
        let length_us = now_us - self.last_us;
        let is_whole = now_us >= self.next_us;
        // A very short final interval is not representative. Report it only if it is the only
        // interval.
        let is_last = is_end && (length_us > TICK_US || self.reported == 0);
        if !is_whole && !is_last {
            return;
        }

        let stats = db.stats();
        let total_stall_us = stall_us(&stats);
        let second = Second {
            at: now_us as f64 / SECOND_US as f64,
            length: length_us.max(1) as f64 / SECOND_US as f64,
            ops: done - self.last_done,
            stats,
            stall_us: total_stall_us.saturating_sub(self.last_stall_us),
            rss_bytes: usage::rss_bytes(),
        };

        if is_whole {
            self.whole += 1;
            self.worst = Some(self.worst.map_or(second.rate(), |worst| worst.min(second.rate())));
        }
        self.reported += 1;
        self.last_us = now_us;
        self.last_done = done;
        self.last_stall_us = total_stall_us;
        self.next_us = (now_us / SECOND_US + 1) * SECOND_US;
        observer.second(&second);
    }
}
