//! Reads that need the disk prefetch all their blocks before they wait for any, and large values
//! are not copied or compressed twice.

use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};

use beachdb::runtime::inline::InlineRuntime;
use beachdb::runtime::random::SplitMix64;
use beachdb::vfs::fault::FaultVfs;
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::{Access, Advice, File, Fill, Lock, Vfs};
use beachdb::{Attributes, Strategy};
use parking_lot::Mutex;

use super::*;
use crate::support::skips::{Need, require};

/// Wraps a real file system or file, and simulates a page cache that is empty until the first
/// blocking read. Records one character for each call:
/// - `?`: a non-blocking read missed.
/// - `+`: a non-blocking read succeeded.
/// - `!`: a blocking read.
/// - `-`: a chunk of a removed file was freed.
#[derive(Debug)]
pub(super) struct Recording<T>(pub(super) T, pub(super) Arc<Mutex<String>>);

#[rustfmt::skip]
impl Vfs for Recording<OsVfs> {
    fn hold_dir(&self, _: &Path) -> Result<Arc<dyn Vfs>> { Ok(Arc::new(Recording(OsVfs, self.1.clone()))) }
    fn open(&self, path: &Path, how: Access) -> Result<Arc<dyn File>> { Ok(Arc::new(Recording(self.0.open(path, how)?, self.1.clone()))) }
    fn create(&self, path: &Path) -> Result<Arc<dyn File>> { self.0.create(path) }
    fn exists(&self, path: &Path) -> Result<bool> { self.0.exists(path) }
    fn list(&self, dir: &Path) -> Result<Vec<String>> { self.0.list(dir) }
    fn rename(&self, from: &Path, to: &Path) -> Result<()> { self.0.rename(from, to) }
    fn link(&self, from: &Path, to: &Path) -> Result<()> { self.0.link(from, to) }
    fn remove(&self, path: &Path) -> Result<()> { self.0.remove(path) }
    fn remove_open(&self, path: &Path) -> Result<Option<Arc<dyn File>>> { Ok(self.0.remove_open(path)?.map(|file| Arc::new(Recording(file, self.1.clone())) as _)) }
    fn create_dir_all(&self, path: &Path) -> Result<bool> { self.0.create_dir_all(path) }
    fn sync_dir(&self, path: &Path) -> Result<()> { self.0.sync_dir(path) }
    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> { self.0.lock(path, content) }
}

#[rustfmt::skip]
impl File for Recording<Arc<dyn File>> {
    fn read_at_once(&self, buffer: &mut [u8], at: u64) -> usize {
        let is_cached = self.1.lock().contains('!');
        self.1.lock().push(if is_cached { '+' } else { '?' });
        if is_cached { self.0.read_at(buffer, at).expect("a read") } else { 0 }
    }
    fn read_at(&self, buffer: &mut [u8], at: u64) -> Result<usize> { self.1.lock().push('!'); self.0.read_at(buffer, at) }
    fn path(&self) -> &Path { self.0.path() }
    fn write_at(&self, bytes: &[u8], at: u64) -> Result<()> { self.0.write_at(bytes, at) }
    fn allocate(&self, size: u64, fill: Fill) -> Result<()> { self.0.allocate(size, fill) }
    fn sync(&self) -> Result<()> { self.0.sync() }
    fn shrink_removed(&self, size: u64) -> Result<u64> { self.1.lock().push('-'); self.0.shrink_removed(size) }
    fn size(&self) -> Result<u64> { self.0.size() }
}

fn key(number: u32) -> String {
    format!("key{number:05}")
}

/// Creates three sorted runs of 3,000 keys each, and loads their Bloom filters and indexes into
/// memory.
fn three_runs(options: Options, dir: &Path) -> Result<Db> {
    let db = options.strategy(Strategy::Fifo { size_max: 1 << 40 }).open(dir)?;
    for run in 0..3 {
        let mut batch = WriteBatch::new();
        for number in (run..9000).step_by(3) {
            batch.put(key(number), format!("{number:100}"));
        }
        db.write(batch, Durability::Buffered)?;
        db.flush()?;
    }
    (0..3).try_for_each(|number| db.get(key(number)).map(drop))?;
    Ok(db)
}

#[test]
fn all_blocks_are_prefetched_before_the_first_blocking_read() -> Result<()> {
    let ((_dir, sand), calls) = (sand(), Arc::<Mutex<String>>::default());
    // With real threads, a background worker could read a file in the middle of the reads that are compared.
    let options = Options::new().runtime(Arc::new(InlineRuntime::new(1)));
    let db = three_runs(options.vfs(Arc::new(Recording(OsVfs, calls.clone()))), &sand)?;
    let take_calls = || std::mem::take(&mut *calls.lock());
    take_calls();
    // These 105 pairs are more than one block of each run, but less than two.
    assert_eq!(db.range(key(1000)..).take(105).filter(Result::is_ok).count(), 105);
    assert_eq!(take_calls(), "???!+!+!+");

    let numbers = || (2000..9000).step_by(500);
    let values = db.multi_get(numbers().chain([1, 9000]).map(key))?;
    assert_eq!(take_calls(), "?".repeat(14) + &"!".repeat(14));
    let values = values.iter().map(|it| it.as_ref().map(|it| it.escape_ascii().to_string()));
    let expected = numbers().chain([1]).map(|number| Some(format!("{number:100}")));
    assert!(values.eq(expected.chain([None])));

    // Read more keys than are prefetched at a time, with none of their blocks cached.
    db.close()?;
    let nothing_at_once = Arc::new(FaultVfs::new(Arc::new(OsVfs)));
    let db = Options::new().cache_size(0).vfs(nothing_at_once).open(&sand)?;
    let values = db.multi_get((0..9000).step_by(7).map(key))?.into_iter().flatten();
    assert!(
        values
            .map(|it| it.to_vec())
            .eq((0..9000).step_by(7).map(|it| format!("{it:100}").into_bytes()))
    );
    Ok(())
}

/// Whether the file system supports reads that fail instead of waiting for the disk.
#[allow(clippy::disallowed_methods, reason = "the probe must not depend on the code under test")]
fn can_read_without_waiting(path: &Path) -> bool {
    let file = std::fs::File::open(path).expect("a file");
    #[cfg(target_os = "linux")]
    {
        use rustix::io::{Errno, ReadWriteFlags, preadv2};
        let mut byte = [0];
        let buffers = &mut [std::io::IoSliceMut::new(&mut byte)];
        matches!(preadv2(&file, buffers, 0, ReadWriteFlags::NOWAIT), Ok(_) | Err(Errno::AGAIN))
    }
    #[cfg(not(target_os = "linux"))]
    {
        drop(file);
        false
    }
}

/// No read blocks on the disk here. The values still arrive, because a miss starts a read in the
/// background.
#[test]
#[allow(clippy::disallowed_methods, reason = "it waits for a real disk")]
fn a_nonblocking_read_uses_the_page_cache_and_prefetches_on_a_miss() -> Result<()> {
    let (_dir, sand) = sand();
    let db = three_runs(Options::new(), &sand)?;
    let names = OsVfs.list(&sand)?.into_iter().filter(|name| name.ends_with(".sst"));
    let tables = names.map(|name| OsVfs.open(&sand.join(name), Access::Read));
    let tables = tables.collect::<Result<Vec<_>>>()?;
    if !require(Need::FileSystem, can_read_without_waiting(&sand.join("CURRENT"))) {
        return Ok(());
    }
    for table in &tables {
        table.advise(Advice::Done);
    }
    let began = Instant::now();
    for number in (1000..9000).step_by(1000) {
        while let Err(error) = db.get_in_memory(key(number)) {
            assert!(
                matches!(error, Error::NotInMemory) && began.elapsed().as_secs() < 60,
                "{error}"
            );
            std::thread::sleep(Duration::from_millis(1));
        }
    }
    Ok(())
}

/// Uses small, large and huge values, each of which compresses to about half its size.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn large_values_are_compressed_by_a_flush_and_copied_by_a_compaction() -> Result<()> {
    for (size, count) in [(100, 400), (4096, 40), (5 << 20, 4)] {
        let ((_dir, sand), mut rng) = (sand(), SplitMix64::new(1));
        let half: Vec<u8> = (0..size / 2).map(|_| rng.next_u64() as u8).collect();
        let value = half.chunks(50).flat_map(|piece| piece.repeat(2)).collect::<Vec<_>>();

        let db = Db::open(&sand)?;
        for run in 0..2 {
            for number in (run..count).step_by(2) {
                db.put_with(key(number), &value, Attributes { expires_ms: None, tag: 7 })?;
            }
            assert!(db.get(key(run))?.is_some_and(|it| *it == *value && it.attributes().tag == 7));
            db.flush()?;
        }

        let is_packed = |(_, it): &(_, beachdb::table::TableMeta)| it.size < it.raw_bytes / 4 * 3;
        assert_eq!(db.tables().iter().all(is_packed), size > 100, "{size}");

        db.compact_all()?;
        assert!(db.tables().iter().all(is_packed));
        // Each large value has its own block, which the compaction copies without decompressing it.
        assert!(
            size == 100 || db.stats().blocks_copied >= u64::from(count) - 2,
            "{size}: {:?}",
            db.stats()
        );
        assert_eq!(db.iter().flatten().filter(|it| *it.1 == *value).count(), count as usize);
    }
    Ok(())
}

#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_huge_value_is_copied_once() -> Result<()> {
    let write = |dir: &Path| write_a_huge_value(&dir.join("sand")).expect("the value is written");
    let Some(dir) = crate::support::child::run_ok(write) else { return Ok(()) };
    let sand = dir.path().join("sand");
    assert!(Db::open(&sand)?.get("huge")?.is_some_and(|it| *it == *vec![7; 100 << 20]));
    Ok(())
}

/// Runs in a process of its own, whose peak memory it checks.
#[cfg(target_os = "linux")]
#[allow(clippy::disallowed_methods, reason = "it looks at its own process")]
fn write_a_huge_value(sand: &Path) -> Result<()> {
    let (db, value) = (Db::open(sand)?, vec![7; 100 << 20]);
    db.put_with("huge", &value, Attributes::expiring(1 << 50))?;
    let status = std::fs::read_to_string("/proc/self/status").expect("its state");
    let peak = status.lines().find_map(|line| line.strip_prefix("VmHWM:")?.strip_suffix("kB"));
    let peak_mib = peak.and_then(|it| it.trim().parse::<u64>().ok()).expect("a figure") >> 10;
    assert!(peak_mib < 250, "{peak_mib} MiB");
    // Exit without a flush. The value is in the WAL.
    std::process::exit(0)
}

/// Without readahead, each of the 250 blocks would need its own read.
#[test]
fn a_backward_scan_reads_many_blocks_at_once() -> Result<()> {
    let ((_dir, sand), calls) = (sand(), Arc::<Mutex<String>>::default());
    let options = Options::new().runtime(Arc::new(InlineRuntime::new(1)));
    let db = three_runs(options.vfs(Arc::new(Recording(OsVfs, calls.clone()))), &sand)?;
    calls.lock().clear();
    let keys = db.iter().rev().map(|pair| pair.expect("a pair").0);
    assert!(keys.eq((0..9000).rev().map(|number| key(number).into_bytes())));
    let calls = calls.lock().clone();
    assert!(calls.len() < 50, "{calls}");
    Ok(())
}

/// The cache holds a third of the blocks, and the gets are spread over all of them.
#[test]
fn a_full_cache_declines_most_blocks_of_the_page_cache_but_admits_a_hot_block() -> Result<()> {
    let (_dir, sand) = sand();
    let options = Options::new().runtime(Arc::new(InlineRuntime::new(1))).cache_size(350 << 10);
    let db = three_runs(options.vfs(Arc::new(Recording(OsVfs, Arc::default()))), &sand)?;
    (0..3000).try_for_each(|number| db.get(key(number * 1237 % 8000)).map(drop))?;
    let before = db.stats().reads;
    assert!(before.cache_inserted < before.cache_misses / 4, "{before:?}");
    (0..100).try_for_each(|_| db.get(key(8999)).map(drop))?;
    assert!(db.stats().reads.cache_hits >= before.cache_hits + 90);
    Ok(())
}
