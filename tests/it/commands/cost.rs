//! The work that commands cause, counted in fsyncs, SSTables and bytes rather than in time.

#[cfg(target_os = "linux")]
use crate::support::by_tier;
use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{BEACH, RunResult, TestDir, operation};

fn bytes(place: &TestDir) -> usize {
    place.file_states().values().map(|(bytes, ..)| bytes.len()).sum()
}

fn tables(place: &TestDir) -> usize {
    let is_table = |path: &&std::path::PathBuf| path.extension().is_some_and(|it| it == "sst");
    place.file_states().keys().filter(is_table).count()
}

/// Runs one process per put, as a shell loop would. All of them append to the same WAL, and the
/// store stays small.
#[test]
fn a_loop_of_puts_makes_no_table_and_stays_small() {
    let place = TestDir::new();
    let count = by_tier(30, 300);
    for n in 0..count {
        place.run(["put", &format!("key{n:04}"), &"v".repeat(800)]).expect(0);
        assert_eq!(tables(&place), 0, "after {n} puts");
    }
    assert!(bytes(&place) < 1 << 20, "{} bytes", bytes(&place));
    place.run(["scan", "--count"]).expect(0).prints(format!("{count}\n"));
    let stats = place.run(["stats", "--json"]).expect(0).objects();
    assert_eq!((&stats[0]["logs"], &stats[0]["tables"]), (&1.into(), &0.into()));
}

/// Even with `--no-sync`, the WAL is flushed to an SSTable before the next process would have much
/// to replay.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_loop_of_unsynced_puts_does_not_grow_the_wal_forever() {
    let place = TestDir::new();
    for n in 0..30 {
        place.run(["put", "--no-sync", &format!("key{n}"), &"v".repeat(100_000)]).expect(0);
    }
    assert!(tables(&place) > 0);
    place.run(["scan", "--count"]).expect(0).prints("30\n");
}

/// A short read needs little memory, so it does not look up the limit of its control group.
#[test]
fn a_short_read_opens_no_file_of_the_control_group() {
    if !has(Need::Strace, "strace -f -o /dev/null true") {
        return;
    }
    let place = TestDir::with(&[("a", "1")]);
    for words in ["get a", "exists a", "ttl a", "scan --limit 20"] {
        let mut command = Command::new("strace");
        command.args(["-f", "-e", "trace=openat", BEACH, "--db"]).arg(place.db());
        let trace = RunResult::of(command.args(words.split(' '))).expect(0).err;
        assert!(trace.contains("CURRENT") && !trace.contains("cgroup"), "{words}: {trace}");
    }
}

/// Counts system calls with `strace`. A put to an existing store makes one fsync, or none with
/// `--no-sync`. A reader neither syncs nor writes.
#[test]
fn a_put_is_one_sync() {
    if !has(Need::Strace, "strace -f -o /dev/null true") {
        return;
    }
    let place = TestDir::with(&[("a", "1")]);
    let traced = |calls: &str, words: &[&str]| {
        let trace = place.path("trace");
        let mut command = Command::new("strace");
        command.args(["-f", "-e", &format!("trace={calls}"), "-o"]).arg(&trace);
        command.arg(BEACH).arg("--db").arg(place.db()).args(words);
        let output = command.output().expect("strace runs");
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
        let text = std::fs::read_to_string(&trace).expect("the trace");
        text.lines().filter(|line| line.contains('(') && !line.contains("resumed")).count()
    };
    let syncs = "fsync,fdatasync,sync_file_range,msync,syncfs";
    assert_eq!(traced(syncs, &["put", "b", "2"]), 1);
    assert_eq!(traced(syncs, &["del", "b"]), 1);
    assert_eq!(traced(syncs, &["put", "--no-sync", "b", "2"]), 0);
    let changes =
        "fsync,fdatasync,pwrite64,rename,renameat2,unlink,mkdir,fallocate,ftruncate,flock";
    assert_eq!(traced(changes, &["get", "b"]), 0);
    assert_eq!(traced(changes, &["scan"]), 0);
}

/// A get asks for the size of each SSTable once, and for the limit on open files a fixed number of
/// times. It needs no handler for the signals that end it.
#[test]
#[cfg(target_os = "linux")]
fn a_get_does_not_repeat_its_system_calls() {
    if !has(Need::Strace, "strace -f -o /dev/null true") {
        return;
    }
    let place = TestDir::new();
    for [first, last] in [["a", "x"], ["b", "y"], ["c", "z"]] {
        place.feed(&[], format!("put {first} 1\nput {last} 1\nflush\n")).expect(0);
    }

    let mut command = Command::new("strace");
    command.args(["-y", BEACH, "--db"]).arg(place.db()).args(["get", "m"]);
    let trace = RunResult::of(&mut command).expect(1).err;

    let count = |call: &str, argument: &str| {
        trace.lines().filter(|line| line.starts_with(call) && line.contains(argument)).count()
    };
    assert_eq!(count("statx(", ".sst>"), tables(&place), "{trace}");
    assert_eq!(count("statx(", "/MANIFEST-"), 1, "{trace}");
    assert!(count("prlimit64(", "RLIMIT_NOFILE, NULL") <= 2, "{trace}");
    assert_eq!(count("rt_sigaction(", "SIGTERM"), 0, "{trace}");
}

#[test]
#[cfg(target_os = "linux")]
fn a_get_opens_only_the_sstables_that_may_hold_its_key() {
    if !has(Need::Strace, "strace -o /dev/null true") {
        return;
    }
    let place = TestDir::new();
    place.feed(&[], "put a 1\nflush\nput b 2\nflush\nput c 3\nflush\n").expect(0);
    assert_eq!(tables(&place), 3);

    let mut command = Command::new("strace");
    command.args(["-e", "trace=openat", BEACH, "--db"]).arg(place.db()).args(["get", "b"]);
    let trace = RunResult::of(&mut command).expect(0).err;
    assert_eq!(trace.matches(".sst\"").count(), 1, "{trace}");
}

fn large_rows(count: usize) -> String {
    (0..count).map(|number| format!("key{number:03}\t{}\n", "v".repeat(50_000))).collect()
}

#[test]
fn an_import_leaves_nothing_to_replay_and_the_wal_dump_says_where_it_went() {
    let place = TestDir::new();
    place.feed(&["load", "--format", "tsv", "-"], large_rows(10)).expect(0);
    let db = beachdb::Db::open_read_only(place.db()).expect("a store");
    assert!(db.recovery().replayed_bytes < 1024);
    place.run(["wal", "--ops"]).expect(0).stderr_has("--old shows the retained WALs");
    assert!(place.run(["wal", "--ops", "--old"]).expect(0).text().contains("key009"));
}

/// `--no-sync` leaves a long WAL behind, as a crash does. The rows come from a file, because `load`
/// closes and flushes the store when a pipe pauses.
#[test]
fn a_slow_replay_changes_nothing_and_suggests_a_flush() {
    let place = TestDir::new();
    let rows = place.file("rows", large_rows(90));
    place.run(["load", "--no-sync", "--format", "tsv", rows.to_str().expect("UTF-8")]).expect(0);
    let before = place.file_states();
    for words in [&["exists", "key042"][..], &["scan", "--from", "key042", "--limit", "1"]] {
        let ran = place.run(words).expect(0);
        assert!(ran.err.lines().count() == 1 && ran.err.ends_with(" flush\n"), "{}", ran.err);
    }
    assert!(place.file_states() == before);
    place.run(["flush"]).expect(0);
    place.run(["exists", "key042"]).expect(0).quietly();
}

/// Each time that the store is released, the WAL gets a pair of close frames.
#[test]
#[cfg(target_os = "linux")]
fn a_producer_that_pauses_often_does_not_reopen_the_store_each_time() {
    let place = TestDir::new();
    let mut applying = place.start(&["apply", "--ack", "--batch", "1"]);
    let mut apply = |count| {
        for number in 0..count {
            applying.write(&operation(&format!("key{number}"), "v"));
            applying.read_line();
            std::thread::sleep(std::time::Duration::from_millis(15));
        }
    };
    apply(40);
    let frames = place.run(["wal", "--json"]).expect(0).objects();
    let closes = frames.iter().filter(|it| it["kind"] == "close").count();
    assert!((2..=24).contains(&closes), "{closes} close frames");
    // The pauses stay too short for a release, so only the other writer's attempt can cause one.
    std::thread::scope(|scope| {
        let other = scope.spawn(|| place.run(["put", "other", "v", "--wait", "30"]).expect(0));
        while !other.is_finished() {
            apply(1);
        }
    });
    applying.wait().expect(0);
}

fn noise(number: u64) -> String {
    format!("{:016x}", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}

/// Returns a value of 1 KiB that LZ4 cannot compress.
fn noisy_value(number: u64) -> String {
    (0..64).map(|part| noise(number * 64 + part)).collect()
}

fn noisy_lines(numbers: std::ops::Range<u64>) -> String {
    numbers.map(|number| format!("{}\t{}\n", noise(number), noisy_value(number))).collect()
}

/// Each pause closes the store, which adds an SSTable and interrupts the compactions.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_large_load_finishes_its_compactions_although_its_input_paused() -> beachdb::Result<()> {
    let place = TestDir::new();
    let mut loading = place.start(&["load", "--format", "tsv", "--wait", "60", "-"]);
    for part in 0..12 {
        loading.write(&noisy_lines(part * 6000..(part + 1) * 6000));
        // This command gets the lock only after the load has closed the store.
        place.run(["incr", "pauses", "--wait", "60"]).expect(0);
    }
    loading.wait().expect(0);

    let stats = beachdb::Db::open_read_only(place.db())?.stats();
    assert_eq!(stats.debt_bytes, 0, "{stats:?}");
    Ok(())
}

/// Creates a store with more compaction debt than closing works off.
fn store_in_debt() -> beachdb::Result<TestDir> {
    let place = TestDir::new();
    let never_compacts = beachdb::Strategy::Fifo { size_max: u64::MAX };
    let db = beachdb::Options::new().strategy(never_compacts).open(place.db())?;
    for table in 0..8 {
        let mut batch = beachdb::WriteBatch::new();
        for number in (0..6000).map(|it| it * 8 + table) {
            batch.put(noise(number), noisy_value(number));
        }
        db.write(batch, beachdb::Durability::Buffered)?;
        db.flush()?;
    }
    db.close()?;
    Ok(place)
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn stats_and_lsm_report_the_compaction_debt_of_the_library() -> beachdb::Result<()> {
    let place = store_in_debt()?;
    let debt = beachdb::Db::open_read_only(place.db())?.stats().debt_bytes;
    assert!(debt > 0);

    for command in ["stats", "lsm"] {
        let summary = place.run([command, "--json"]).expect(0).objects().pop().expect("a summary");
        assert_eq!(summary["debt_bytes"], debt, "{command}");
    }
    Ok(())
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_large_load_leaves_few_sstables_for_a_read_to_search() -> beachdb::Result<()> {
    let place = store_in_debt()?;
    // Unlike a pipe, a file never pauses, so the number of SSTables does not depend on the scheduler.
    let input = place.path("input.tsv");
    std::fs::write(&input, noisy_lines(0..24_000)).expect("the input is written");
    place.run(["load", "--format", "tsv", input.to_str().expect("a path")]).expect(0);
    let stats = beachdb::Db::open_read_only(place.db())?.stats();
    assert!(stats.debt_bytes == 0 && stats.read_amplification <= 3, "{stats:?}");
    Ok(())
}

/// Counts the bytes that each command reads from the manifests of an old store.
#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_command_reads_the_manifest_history_at_most_three_times() {
    use crate::commands::rescue::accidents::age;
    use crate::commands::{prepared, shell};

    if !has(Need::Strace, "strace -f -o /dev/null true") {
        return;
    }
    let place = prepared("beach load --sorted rows; beach backup b");
    age(&place.path("s"), 40, 16 << 10);
    // The WALs of these flushes are retained, so the dump needs their manifests too.
    shell(&place, r#"seq -f 'put %01000g 1' 150 | awk '{ print; print "flush" }' | beach -q"#)
        .expect(0);
    let size = shell(&place, "beach backup b >&2; cat s/MANIFEST-*").expect(0).bytes.len();

    let lines = "wal; wal --last 2; wal --old; wal --since 1h; check; find order:00001; repair; \
        rewind --prefix o --to-seq 1; rewind --prefix o --to-seq 2 --with b; \
        manifest --last 3; manifest lsm; manifest check; manifest summarize";
    for line in lines.split("; ") {
        let strace = "strace -ff -y -s 0 -e trace=read,pread64 -o trace";
        shell(&place, &format!("rm -f trace.*; {strace} beach {line}")).expect(0);
        let reads = shell(&place, "grep -h /s/MANIFEST- trace.*").expect(0);
        let result = |read: &str| read.rsplit(' ').next()?.parse::<usize>().ok();
        let read: usize = reads.text().lines().filter_map(result).sum();
        assert!(read <= 3 * size, "{line}: read {read} bytes of {size}");
    }
}
