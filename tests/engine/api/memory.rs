//! A store stays within its memory budget and its limit on open files.

#[cfg(target_os = "linux")]
use std::io::{BufRead, BufReader};
#[cfg(target_os = "linux")]
use std::process::Stdio;

use beachdb::Strategy;
use beachdb::runtime::inline::InlineRuntime;

use super::*;
#[cfg(target_os = "linux")]
use crate::support::child;

fn without_compactions() -> Options {
    Options::new().strategy(Strategy::Fifo { size_max: 1 << 40 })
}

fn key(n: u64) -> Vec<u8> {
    format!("key{n:06}").into_bytes()
}

/// Creates `tables` overlapping SSTables with `pairs` pairs each.
fn fill(db: &Db, tables: u64, pairs: u64, value_size: usize) -> Result<()> {
    for table in 0..tables {
        let mut batch = WriteBatch::new();
        for n in 0..pairs {
            batch.put(key(n * tables + table), vec![table as u8; value_size]);
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;
    }
    Ok(())
}

/// Returns the number of SSTables in `dir` that this process has open.
#[allow(clippy::disallowed_methods)] // Test-only: sleeps, and inspects its own process.
#[cfg(target_os = "linux")]
fn open_files(dir: &std::path::Path) -> usize {
    let dir = &dir.canonicalize().expect("a directory");
    let open = std::fs::read_dir("/proc/self/fd").expect("the process's own files");
    let targets = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
    targets.filter(|path| path.starts_with(dir) && path.extension() == Some("sst".as_ref())).count()
}

/// Retained WALs are unlinked immediately. If writers wait for fsyncs, the space is freed in chunks
/// soon afterwards, while the store is still open.
#[allow(clippy::disallowed_methods)] // Test-only: sleeps, and inspects its own process.
#[test]
#[cfg(target_os = "linux")]
fn the_space_of_a_removed_wal_is_freed_in_chunks() -> Result<()> {
    let (_dir, sand) = sand();
    let notes = std::sync::Arc::<parking_lot::Mutex<String>>::default();
    let vfs = std::sync::Arc::new(cold_reads::Recording(beachdb::vfs::os::OsVfs, notes.clone()));
    let db = without_compactions().memtable_size(3 << 20).vfs(vfs).open(&sand)?;

    let sand = sand.canonicalize().expect("a directory");
    let removed = || {
        let open = std::fs::read_dir("/proc/self/fd").expect("the process's own files");
        let targets = open.filter_map(|entry| std::fs::read_link(entry.ok()?.path()).ok());
        targets
            .filter(|path| path.starts_with(&sand) && path.to_string_lossy().ends_with("(deleted)"))
            .count()
    };

    let start = std::time::Instant::now();
    for n in 0..60 {
        db.put(key(n), vec![1; 500_000])?;
        // Flushes have priority: chunks are freed only when no flush is due.
        while removed() > 0 {
            assert!(start.elapsed().as_secs() < 60, "{} removed files are still open", removed());
            std::thread::sleep(std::time::Duration::from_millis(5));
        }
    }

    assert!(notes.lock().contains("--"), "nothing was freed in pieces");
    Ok(())
}

/// The store has 200 SSTables and may keep 16 open. Repeated gets and scans find every key, and the
/// process never has many more files open than the limit.
#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn files_beyond_the_limit_are_closed_and_opened_again() -> Result<()> {
    let (_dir, sand) = sand();
    let db = without_compactions().open_files_max(16).open(&sand)?;
    fill(&db, 200, 5, 100)?;
    assert_eq!(db.stats().levels[0].tables, 200);
    let mut most = 0;
    for round in 0..2 {
        for n in (0..1000).step_by(3) {
            let value = db.get(key((n * 7 + round) % 1000))?.expect("the key is there");
            assert_eq!(value[99], ((n * 7 + round) % 1000 % 200) as u8);
            most = most.max(open_files(&sand));
        }
        assert!(most <= 17, "{most} files");
        // Bloom filters and indexes stay in memory while their files are closed.
        assert_eq!(db.stats().memory.open_tables, 200, "{:?}", db.stats().memory);
        // A scan reads all overlapping tables at once.
        let scan = db.iter().chain(db.iter().rev());
        assert_eq!(scan.inspect(|_| most = most.max(open_files(&sand))).count(), 2000);
        assert_eq!(db.get(key(1000))?, None);
        assert!(open_files(&sand) <= 17, "{} files", open_files(&sand));
    }
    assert!(most >= 16, "{most} files: the limit was never reached");
    Ok(())
}

/// A read-only store has 400 SSTables in a process that may open 256 files. Scans and gets find
/// every key, and some file descriptors remain for the program. After the writer has replaced all
/// SSTables, the reader can still read the open ones, and returns `Moved` for the others. It never
/// misses a key or reports corruption.
#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_reader_has_more_tables_than_it_may_open_files() -> Result<()> {
    if let Some(sand) = child::argument() {
        return read_with_few_files(&sand);
    }

    let (_dir, sand) = sand();
    let db = without_compactions().open(&sand)?;
    for n in 0..400 {
        db.put(key(n), "v")?;
        db.flush()?;
    }
    db.close()?;

    let mut child = child::command(&sand)
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .expect("a child");
    let mut output = BufReader::new(child.stdout.take().expect("its output")).lines();
    let has_read = output.any(|line| line.expect("a line") == "has read");
    assert!(has_read, "the child ended early");

    let db = Db::open(&sand).expect("a store");
    db.compact::<&str, _>(..).expect("compacted");
    db.delete(key(0)).expect("deleted");

    drop(child.stdin.take());
    let rest: Vec<_> = output.map_while(std::io::Result::ok).collect();
    assert!(child.wait().expect("waited for").success(), "{rest:#?}");
    Ok(())
}

/// Runs in the child process of `a_reader_has_more_tables_than_it_may_open_files`.
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods, reason = "it opens files as any program does")]
fn read_with_few_files(sand: &std::path::Path) -> Result<()> {
    use rustix::process::{Resource, Rlimit, setrlimit};
    setrlimit(Resource::Nofile, Rlimit { current: Some(256), maximum: Some(256) })
        .expect("a lower limit");
    // Without a cache, each read needs the file.
    let reader = Options::new().cache_size(0).open_read_only(sand)?;
    for _ in 0..2 {
        assert_eq!(reader.iter().filter(Result::is_ok).count(), 400);
        for n in 0..400 {
            assert!(reader.get(key(n * 7 % 400)).expect("a read").is_some());
        }
    }
    let others: Vec<_> = (0..20).map(|_| std::fs::File::open("/dev/null")).collect();
    assert!(others.iter().all(std::io::Result::is_ok), "the reader left no files to the program");

    println!("\nhas read");
    std::io::stdin().read_line(&mut String::new()).expect("the end of the input");
    let (mut shown, mut moved) = (0, 0);
    for n in 0..400 {
        match reader.get(key(n)) {
            Ok(Some(_)) => shown += 1,
            Err(Error::Moved { .. }) => moved += 1,
            other => panic!("{n}: {other:?}"),
        }
    }
    assert!(shown >= 128 && moved > 0, "{shown} shown, {moved} moved");
    reader.refresh()?;
    assert_eq!(reader.iter().filter(Result::is_ok).count(), 399);
    Ok(())
}

/// A scan over many non-overlapping SSTables needs only one of them open at a time.
#[test]
#[cfg(target_os = "linux")]
fn a_scan_over_disjoint_tables_needs_few_files() -> Result<()> {
    let (_dir, sand) = sand();
    let db = without_compactions().open_files_max(16).open(&sand)?;
    for table in 0..100 {
        let mut batch = WriteBatch::new();
        for n in 0..5 {
            batch.put(key(table * 5 + n), b"v");
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;
    }
    let mut cursor = db.cursor();
    cursor.first()?;
    let mut seen = 0;
    while cursor.valid() {
        assert_eq!(cursor.key(), key(seen));
        assert!((1..=18).contains(&open_files(&sand)), "{} files", open_files(&sand));
        seen += 1;
        cursor.next()?;
    }
    assert_eq!(seen, 500);
    Ok(())
}

/// Reads and writes far more data than the budget. The reported memory stays within the budget, and
/// the block cache is still used.
#[test]
fn memory_stays_within_its_budget() -> Result<()> {
    let (_dir, sand) = sand();
    let options = without_compactions().memory_size(4 << 20).memtable_size(256 << 10);
    // The statistics are read one by one, so a flush on another thread could change them in between.
    let runtime = InlineRuntime::new(1);
    let db = options.runtime(std::sync::Arc::new(runtime.clone())).open(&sand)?;

    for round in 0..40u64 {
        let mut batch = WriteBatch::new();
        for n in 0..200 {
            batch.put(key(n * 40 + round), vec![round as u8; 1000]);
        }
        db.write(batch, Durability::Buffered)?;
        for n in 0..200 {
            db.get(key(n * 40 + round / 2))?;
        }

        let memory = db.stats().memory;
        let used = memory.memtable_bytes + memory.block_cache_bytes + memory.index_bytes;
        // The second batch takes the active memtable to twice its planned size, plus its hash
        // index. The block cache makes room for that only at the next write or flush.
        let slack = (256 + 64) << 10;
        assert!(used + memory.filter_bytes <= memory.budget + slack, "{memory:?}");
        assert!(memory.block_cache_bytes <= memory.block_cache_capacity, "{memory:?}");
        runtime.run_until_idle();
    }

    db.flush()?;
    assert_eq!(db.iter().count(), 8000);
    assert_eq!(db.iter().count(), 8000);

    let memory = db.stats().memory;
    assert!(memory.block_cache_bytes > 2 << 20, "{memory:?}");
    assert!(memory.index_bytes > 0 && memory.filter_bytes > 0, "{memory:?}");
    assert!(memory.open_tables > 15, "{memory:?}");
    assert_eq!(memory.budget, 4 << 20);
    Ok(())
}

/// If indexes and Bloom filters would take more than half of the budget, SSTables are closed.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn tables_are_closed_for_their_memory_too() -> Result<()> {
    let (_dir, sand) = sand();
    let db = without_compactions().memory_size(96 << 10).memtable_size(16 << 10).open(&sand)?;
    fill(&db, 60, 300, 20)?;
    for n in 0..18_000 {
        assert_eq!(db.get(key(n))?.expect("the key is there")[0], (n % 60) as u8);
    }
    let memory = db.stats().memory;
    let tables = memory.index_bytes + memory.filter_bytes;
    assert!(tables <= 48 << 10, "{memory:?}");
    assert!((2..59).contains(&memory.open_tables), "{memory:?}");
    assert!(memory.block_cache_capacity >= 6 << 10, "{memory:?}");
    Ok(())
}

/// However small the budget, the store works; a cache of size zero holds nothing.
#[test]
fn a_store_without_memory_works() -> Result<()> {
    for options in [without_compactions().memory_size(0), without_compactions().cache_size(0)] {
        let (_dir, sand) = sand();
        let db = options.open(&sand)?;
        fill(&db, 3, 100, 100)?;
        assert_eq!(db.iter().count(), 300);
        assert_eq!(db.get(key(7))?.map(|value| value.len()), Some(100));
        assert_eq!(db.stats().memory.block_cache_bytes, 0);
        assert_eq!(db.stats().reads.cache_hits, 0);
    }
    Ok(())
}

/// Reading the same keys again reads no blocks, and the Bloom filter rejects absent keys.
#[test]
fn reads_are_counted() -> Result<()> {
    let (_dir, sand) = sand();
    let db = without_compactions().open(&sand)?;
    fill(&db, 1, 1000, 100)?;

    // The handle that flushed the SSTable may load its blocks in the background.
    db.close()?;
    let db = without_compactions().open(&sand)?;

    (0..1000).try_for_each(|n| db.get(key(n)).map(drop))?;
    let first = db.stats().reads;
    assert_eq!((first.filter_checked, first.filter_negative), (1000, 0));
    assert_eq!(first.cache_misses, first.blocks_read);
    assert_eq!((first.cache_inserted, first.cache_evicted), (first.blocks_read, 0));
    assert_eq!(first.cache_hits + first.cache_misses, 1000);

    (0..1000).try_for_each(|n| db.get(key(n)).map(drop))?;
    let second = db.stats().reads;
    assert_eq!(second.cache_hits, first.cache_hits + 1000);
    assert_eq!(second.block_bytes_read, first.block_bytes_read);

    for n in 0..1000 {
        assert_eq!(db.get([&key(n)[..], b"x"].concat())?, None);
    }
    let third = db.stats().reads;
    assert_eq!(third.filter_checked, 3000 - absent_keys_past_the_end(&db)?);
    assert_eq!(
        third.filter_negative + third.filter_false_positive,
        1000 - absent_keys_past_the_end(&db)?
    );
    assert!(third.filter_negative > 950, "{third:?}");
    Ok(())
}

/// Returns how many of the absent keys sort after the last key. Their lookups never reach the
/// SSTable.
fn absent_keys_past_the_end(db: &Db) -> Result<u64> {
    let last = db.iter().next_back().transpose()?.expect("there are pairs").0;
    Ok(u64::from(last < [&key(999)[..], b"x"].concat()))
}

/// If the budget is far too small for an SSTable's Bloom filter and index, a get reads one chunk of
/// each and one data block. With enough memory, it soon reads only the data block.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_get_reads_partial_filters_and_indexes_while_memory_is_short() -> Result<()> {
    let (_dir, sand) = sand();
    let db = without_compactions().open(&sand)?;
    fill(&db, 1, 200_000, 20)?;
    let (_, meta) = db.tables().pop().expect("a table");
    assert!(meta.filter.size > 200_000 && meta.index.size > 20_000, "{meta:?}");
    db.close()?;
    for (memory, most) in [(128 << 10, 20_000), (64 << 20, 6_000)] {
        let options = without_compactions().memory_size(memory).memtable_size(16 << 10);
        let db = options.open(&sand)?;
        let mut bytes = 0;
        for n in 0..400 {
            let (trace, value) = db.get_traced(key(n * 499));
            assert_eq!(value?.expect("the key is there")[0], 0);
            bytes = trace.steps.iter().map(|step| step.bytes_read).sum::<u64>();
            assert!(bytes <= most || n < 200, "{bytes} bytes for get {n} in {memory} of memory");
        }
        assert!(bytes > 0, "the block");
    }
    Ok(())
}

/// The reader is a process of its own, so that its heap has served nothing else.
#[cfg(all(target_os = "linux", target_env = "gnu"))]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn cached_blocks_of_mixed_sizes_leave_no_holes_in_the_heap() {
    const BUDGET: u64 = 16 << 20;
    const KEY_COUNT: u64 = 12_000;
    child::run_ok(|home| {
        let dir = &home.join("store");
        let mut rng = beachdb::lab::SeededRng::new(1, 0);
        let db = without_compactions().memory_size(4 << 20).open(dir).expect("a store");
        let mut ingest = db.ingest_writer().expect("an ingest");
        for n in 0..KEY_COUNT {
            let size = rng.one_of(&[100, 100, 500, 3000, 3000, 12_000]) + rng.below(100);
            ingest.put(key(n), crate::support::noise(n, size as usize)).expect("a put");
        }
        ingest.commit().and_then(|_| db.close()).expect("a commit");

        let resident = || beachdb::runtime::usage::rss_bytes().expect("its memory");
        let before = resident();
        let db = Options::new().memory_size(BUDGET).open_read_only(dir).expect("a store");
        for _ in 0..300_000 {
            db.get(key(rng.below(KEY_COUNT))).expect("a get");
        }
        let growth = resident() - before;
        assert!(growth < BUDGET * 13 / 10, "{growth} bytes");
    });
}
