//! Whole benchmark runs on a simulated disk and clock.

use std::sync::atomic::{AtomicU64, Ordering};

use super::*;
use crate::Options;
use crate::runtime::inline::InlineRuntime;
use crate::runtime::threads::ThreadRuntime;
use crate::runtime::{Priority, StepFn, Worker};
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;

/// An observer that never stops a workload.
#[derive(Default)]
struct Silent {
    seconds: Vec<Second>,
}

impl WorkloadObserver for Silent {
    fn tick(&mut self, _: u64, _: Option<u64>) -> bool {
        true
    }

    fn second(&mut self, second: &Second) {
        self.seconds.push(second.clone());
    }
}

fn bench(settings: Settings) -> Bench {
    bench_on(Arc::new(InlineRuntime::new(1)), settings)
}

fn bench_on(runtime: Arc<dyn Runtime>, settings: Settings) -> Bench {
    let of_store = Arc::clone(&runtime);
    let mut stores = 0;
    let opener = move |fresh: bool| {
        stores += u64::from(fresh);
        let vfs: Arc<dyn Vfs> = Arc::new(SimVfs::new());
        // A small memtable, so that reads reach SSTables.
        let options = Options::new().memtable_size(64 << 10).vfs(vfs);
        options.runtime(Arc::clone(&of_store)).open(format!("/store-{stores}"))
    };
    Bench::new(settings, runtime, Box::new(opener)).expect("settings that make sense")
}

fn small(num: u64) -> Settings {
    Settings { num, key_size: 16, threads: 1, batch: 1, seed: 1, ..Settings::default() }
}

#[track_caller]
fn run(bench: &mut Bench, workload: Workload) -> WorkloadReport {
    let mut observer = Silent::default();
    if let Some(load) = bench.prepare(workload).expect("a store") {
        bench.run(load, Some(workload), &mut observer).expect("a load");
    }
    let report = bench.run(workload, None, &mut observer).expect("a workload");
    let reported: u64 = observer.seconds.iter().map(|second| second.ops).sum();
    assert!(reported >= report.ops, "{workload}: the seconds have {reported} of {}", report.ops);
    report
}

/// Checks what each workload writes and finds, starting from a store with all keys.
#[test]
fn workloads_write_and_find_the_expected_keys() {
    let mut bench = bench(small(2000));
    let fill = run(&mut bench, Workload::FillSeq);
    assert_eq!((fill.ops, fill.bytes, fill.found), (2000, 2000 * 116, None));
    assert!(fill.stats.after.flushes > 0 && fill.stats.delta(|it| it.wal_bytes) > 2000 * 116);

    let read = run(&mut bench, Workload::ReadRandom);
    assert_eq!((read.ops, read.gets, read.found), (2000, 2000, Some(2000)));
    assert_eq!(run(&mut bench, Workload::ReadMissing).found, Some(0));
    let scan = run(&mut bench, Workload::ReadSeq);
    assert_eq!((scan.ops, scan.bytes), (2000, 2000 * 116));
    assert_eq!(run(&mut bench, Workload::ReadReverse).ops, 2000);
    let seek = run(&mut bench, Workload::SeekRandom);
    assert_eq!((seek.ops, seek.found), (2000, Some(2000)));
    assert!(seek.bytes > 1900 * 50 * 116 && seek.bytes <= 2000 * 50 * 116);

    assert_eq!(run(&mut bench, Workload::Overwrite).ops, 2000);
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 2000 });

    assert_eq!(run(&mut bench, Workload::DeleteRandom).ops, 2000);
    let left = run(&mut bench, Workload::ReadSeq).ops;
    // After 2000 random deletes among 2000 keys, each key survives with a probability of 1/e.
    assert!((650..820).contains(&left), "{left}");
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: left });
    bench.close().expect("a good end");
}

/// Both workloads end with all their data in SSTables, so that their costs are complete.
#[test]
fn the_time_series_and_the_queue_report_their_writes_and_size() {
    let mut bench = bench(Settings { threads: 2, ..small(2020) });
    let series = run(&mut bench, Workload::Series);
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 2000 + 2 });
    assert_eq!(series.stats.after.memtable_entries, 0);
    assert!(series.stats.table_bytes() > series.bytes / 3);
    assert!(series.stats.written_bytes() > series.bytes + series.stats.table_bytes());

    let queue = run(&mut bench, Workload::Queue);
    assert_eq!((queue.ops, queue.gets, queue.found), (2020, 632, Some(632)));
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 128 });
}

/// A random fill skips each key with a probability of 1/e. The skipped keys must be absent
/// afterwards, even though an earlier fill wrote them.
#[test]
fn a_fill_begins_with_an_empty_store() {
    let mut bench = bench(small(2000));
    run(&mut bench, Workload::FillSeq);
    run(&mut bench, Workload::FillRandom);
    let there = run(&mut bench, Workload::ReadSeq).ops;
    assert!((1180..1350).contains(&there), "{there}");
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: there });
    let sync = run(&mut bench, Workload::FillSync);
    assert_eq!((sync.ops, sync.durability), (2, Some(Durability::Sync)));
    assert!(sync.stats.delta(|it| it.syncs) >= 2);
}

/// Workloads B and C get a store with all keys and the right value size, whatever it held before.
/// Workload A finds every key that it requests.
#[test]
fn the_fixed_workloads_have_the_store_they_need() {
    let mut bench = bench(small(2000));
    let a = run(&mut bench, Workload::A);
    assert_eq!(a.found, Some(a.gets));
    assert!((70..130).contains(&a.gets), "{}", a.gets);

    let b = run(&mut bench, Workload::B);
    assert_eq!((b.ops, b.found), (2000, Some(b.gets)));
    assert!(b.bytes > 1900 * (16 + 256));

    assert_eq!(bench.prepare(Workload::C).expect("a store"), None);
    let c = run(&mut bench, Workload::C);
    let found = c.found.expect("it asks");
    assert_eq!((c.ops, c.gets), (2000, 2000));
    assert!((5..50).contains(&found), "{found}");
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 2000 });

    run(&mut bench, Workload::DeleteRandom);
    assert_eq!(bench.prepare(Workload::C).expect("a store"), Some(Workload::FillUniqueRandom));
}

/// Threads share the operations; batches are committed completely, including the last one.
#[test]
fn threads_and_batches_change_nothing_about_what_is_written() {
    let mut bench = bench(Settings { threads: 3, batch: 7, ..small(1000) });
    let fill = run(&mut bench, Workload::FillUniqueRandom);
    assert_eq!(fill.ops, 1000);
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 1000 });
    let read = run(&mut bench, Workload::ReadWhileWriting);
    assert_eq!((read.ops, read.found), (1000, Some(1000)));
    assert!(read.background_ops.is_some());
    assert_eq!(bench.verify().expect("a scan"), Verification::Correct { keys: 1000 });
}

/// `--ops` limits random reads to a quarter of the keys, but does not limit fills and scans.
#[test]
fn the_operation_limit_does_not_apply_to_full_passes() {
    let mut bench = bench(Settings { ops: Some(500), ..small(2000) });
    assert_eq!(run(&mut bench, Workload::FillSeq).ops, 2000);
    assert_eq!(run(&mut bench, Workload::ReadRandom).ops, 500);
    assert_eq!(run(&mut bench, Workload::ReadSeq).ops, 2000);
}

/// Tests a missing key, an extra key, and a key that is not in the benchmark's format.
#[test]
fn verification_finds_a_wrong_store() {
    let verdict = |spoil: fn(&Db)| {
        let mut bench = bench(small(100));
        run(&mut bench, Workload::FillSeq);
        spoil(&bench.open().expect("open"));
        let Verification::Mismatch(text) = bench.verify().expect("a scan") else {
            panic!("not found")
        };
        text
    };

    let key = |number| stream::KeyBuilder::new(16).key(number).to_vec();
    assert!(key(1) < key(2));
    let text = verdict(|db| drop(db.delete(stream::KeyBuilder::new(16).key(7))));
    assert_eq!(text, "expected 100 keys, found 99");
    let text = verdict(|db| drop(db.put(stream::KeyBuilder::new(16).key(100), "x")));
    assert!(text.starts_with("the store contains the unexpected key"), "{text}");
    let text = verdict(|db| drop(db.put("zebra", "x")));
    assert!(text.contains("zebra"), "{text}");
}

/// Every n-th operation is timed, starting with the first. A sampling interval of 0 disables
/// timing.
#[test]
fn latency_is_sampled_at_the_configured_interval() {
    for (every, samples) in [(Some(1), Some(160)), (Some(16), Some(10)), (Some(0), None)] {
        let mut bench = bench(Settings { sample: every, ..small(160) });
        let report = run(&mut bench, Workload::FillRandom);
        assert_eq!(report.latency.map(|latency| latency.samples), samples, "{every:?}");
    }
    let mut bench = bench(small(160));
    let fill = run(&mut bench, Workload::FillRandom);
    assert_eq!((fill.sampled_every, fill.latency.map(|it| it.samples)), (16, Some(10)));
    let mut bench = self::bench(Settings { sync: true, ..small(160) });
    assert_eq!(run(&mut bench, Workload::FillRandom).sampled_every, 1);
}

/// Invalid settings are rejected before anything is opened.
#[test]
fn invalid_settings_are_rejected() {
    for settings in [
        small(0),
        Settings { threads: 0, ..small(1) },
        Settings { batch: 0, ..small(1) },
        Settings { key_size: 7, ..small(1) },
        Settings { key_size: 65_535, ..small(1) },
        Settings { threads: 512, ..small(1) },
    ] {
        assert!(matches!(settings.check(), Err(Error::InvalidArgument(_))), "{settings:?}");
    }
    assert!(Settings { key_size: 8, threads: 511, ..small(1) }.check().is_ok());
}

/// Every workload name parses, and the error for an unknown name lists the valid names.
#[test]
fn workload_names_parse() {
    for workload in <Workload as clap::ValueEnum>::value_variants() {
        assert_eq!(clap::ValueEnum::from_str(workload.name(), false), Ok(*workload));
    }
    let line = clap::Command::new("bench").arg(clap::Arg::new("server").long("server"));
    let line = <Settings as clap::Args>::augment_args(line);
    let refused = line.try_get_matches_from(["bench", "fillsequence"]);
    let error = refused.expect_err("no such workload").to_string();
    assert!(error.contains("fillsequence") && error.contains("fillseq, fillrandom"), "{error}");
}

/// A store that was not empty at the start is never replaced.
#[test]
fn an_existing_store_is_not_emptied() {
    let vfs: Arc<dyn Vfs> = Arc::new(SimVfs::new());
    let runtime: Arc<dyn Runtime> = Arc::new(InlineRuntime::new(1));
    let options = Options::new().vfs(vfs).runtime(Arc::clone(&runtime));
    let db = options.clone().open("/mine").expect("a store");
    db.put("mine", "1").expect("a put");
    db.close().expect("a good end");

    let opener = move |fresh: bool| {
        assert!(!fresh);
        options.clone().open("/mine")
    };
    let mut bench = Bench::new(small(10), runtime, Box::new(opener)).expect("settings");
    let refused = bench.run(Workload::FillSeq, None, &mut Silent::default());
    assert!(matches!(refused, Err(Error::InvalidArgument(_))));
    let read = bench.run(Workload::ReadRandom, None, &mut Silent::default()).expect("a run");
    assert_eq!(read.found, Some(0));
    assert_eq!(bench.verify().expect("a scan"), Verification::Readable { keys: 1 });
}

/// Real threads with a clock that only the test advances. A workload with a duration needs its own thread, because
/// the calling thread has to stop it.
#[derive(Debug, Default)]
struct ThreadsWithClock {
    threads: ThreadRuntime,
    now_us: AtomicU64,
}

impl Runtime for ThreadsWithClock {
    fn now_ms(&self) -> u64 {
        self.threads.now_ms()
    }
    fn monotonic_us(&self) -> u64 {
        self.now_us.load(Ordering::Relaxed)
    }
    fn random_u64(&self) -> u64 {
        self.threads.random_u64()
    }
    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.threads.spawn(name, priority, step)
    }
    fn sleep_us(&self, us: u64) {
        self.threads.sleep_us(us);
    }
}

/// An observer that advances the clock by one step at each tick, and then leaves it alone.
struct ClockDriver {
    clock: Arc<ThreadsWithClock>,
    steps_us: std::vec::IntoIter<u64>,
    /// The test fails when this reaches zero. It only ends a hang.
    ticks_left: u64,
    seconds: Vec<Second>,
}

impl WorkloadObserver for ClockDriver {
    fn tick(&mut self, _: u64, _: Option<u64>) -> bool {
        if let Some(step_us) = self.steps_us.next() {
            self.clock.now_us.fetch_add(step_us, Ordering::Relaxed);
        }
        self.ticks_left = self.ticks_left.saturating_sub(1);
        self.ticks_left > 0
    }

    fn second(&mut self, second: &Second) {
        self.seconds.push(second.clone());
    }
}

/// The clock stops at 1.3 seconds, so a workload that needed more time would never end.
#[test]
fn a_workload_ends_when_its_duration_has_passed() -> Result<()> {
    let clock = Arc::new(ThreadsWithClock::default());
    let settings = Settings { duration: Some(Duration::from_millis(1300)), ..small(100) };
    let mut bench = bench_on(Arc::<ThreadsWithClock>::clone(&clock), settings);
    run(&mut bench, Workload::FillSeq);

    let steps_us = vec![1_000_000, 100_000, 100_000, 100_000].into_iter();
    let mut driver = ClockDriver { clock, steps_us, ticks_left: 1000, seconds: Vec::new() };
    let report = bench.run(Workload::ReadRandom, None, &mut driver)?;

    assert!(driver.ticks_left > 0, "the workload did not end");
    let ends: Vec<f64> = driver.seconds.iter().map(|second| second.at).collect();
    assert_eq!(ends, [1.0, 1.3]);
    assert_eq!(driver.seconds.iter().map(|second| second.ops).sum::<u64>(), report.ops);
    Ok(())
}
