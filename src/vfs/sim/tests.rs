//! Tests of the simulated disk. Most run a few operations and list every legal outcome of a crash.
//! One long random test checks the general rule: synced data is never lost under any crash plan.

use super::*;
use crate::runtime::random::SplitMix64;
use crate::support::by_tier;
use crate::vfs::read_all;

const SEEDS: std::ops::Range<u64> = 0..200;

fn sim() -> SimVfs {
    let sim = SimVfs::new();
    sim.create_dir_all(Path::new("/db")).expect("a directory");
    sim.sync_dir(Path::new("/")).expect("a sync");
    sim
}

/// A file with durable content and name.
fn file_with(sim: &SimVfs, name: &str, bytes: &[u8]) -> Arc<dyn File> {
    let path = Path::new("/db").join(name);
    sim.install(&path, bytes).expect("an installed file");
    sim.open(&path, Access::ReadWrite).expect("the installed file")
}

/// Returns the distinct contents of `/db/f` after a crash, over many seeds. `None` means that the
/// file is absent.
fn outcomes(sim: &SimVfs, data: DataPlan) -> BTreeSet<Option<Vec<u8>>> {
    let plan = |seed| CrashPlan { data, dir: DirPlan::KeepAll, seed };
    SEEDS.map(|seed| sim.crash(&plan(seed)).read_file("/db/f").ok()).collect()
}

fn set<const N: usize>(contents: [&[u8]; N]) -> BTreeSet<Option<Vec<u8>>> {
    contents.into_iter().map(|bytes| Some(bytes.to_vec())).collect()
}

/// The distinct listings of `/db` over many seeds.
fn listings(sim: &SimVfs, dir: DirPlan) -> BTreeSet<String> {
    let plan = |seed| CrashPlan { data: DataPlan::KeepAll, dir, seed };
    let list = |seed| sim.crash(&plan(seed)).list(Path::new("/db")).expect("/db is durable");
    SEEDS.map(|seed| list(seed).join(" ")).collect()
}

fn listing_set<const N: usize>(names: [&str; N]) -> BTreeSet<String> {
    names.into_iter().map(str::to_owned).collect()
}

/// A file's content and its directory entry become durable independently. The test first syncs the
/// content and then the directory, as the engine does.
#[test]
fn content_and_name_become_durable_apart() -> Result<()> {
    let sim = sim();
    let path = Path::new("/db/f");
    let file = sim.create(path)?;
    file.write_at(b"content", 0)?;
    file.sync()?;
    assert!(!sim.crash(&CrashPlan::LOSE_ALL).exists(path)?, "the name was not synced");
    sim.sync_dir(Path::new("/db"))?;
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file(path)?, b"content");

    let empty = sim.create(Path::new("/db/g"))?;
    empty.write_at(b"content", 0)?;
    sim.sync_dir(Path::new("/db"))?;
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file("/db/g")?, b"", "the content was not");
    Ok(())
}

/// Makes three appends to a durable file, and runs each plan with two hundred seeds. Exactly the
/// listed contents must occur.
#[test]
fn each_data_plan_leaves_what_it_says() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"D");
    for (index, bytes) in [b"aa", b"bb", b"cc"].into_iter().enumerate() {
        file.write_at(bytes, 1 + 2 * index as u64)?;
    }
    assert_eq!(outcomes(&sim, DataPlan::LoseAll), set([b"D"]));
    assert_eq!(outcomes(&sim, DataPlan::KeepAll), set([b"Daabbcc"]));
    assert_eq!(outcomes(&sim, DataPlan::Prefix), set([b"D", b"Daa", b"Daabb", b"Daabbcc"]));
    assert_eq!(
        outcomes(&sim, DataPlan::DropOne),
        set([b"D\0\0bbcc", b"Daa\0\0cc", b"Daabb"]),
        "what was dropped before a survivor reads as zeros"
    );
    assert_eq!(
        outcomes(&sim, DataPlan::TearLast),
        set([b"D", b"Da", b"Daa", b"Daab", b"Daabb", b"Daabbc", b"Daabbcc"])
    );
    assert_eq!(outcomes(&sim, DataPlan::TearSector), set([b"D", b"Daa", b"Daabb"]));
    assert_eq!(outcomes(&sim, DataPlan::ZeroTail), set([b"Daabb\0\0"]));
    assert_eq!(outcomes(&sim, DataPlan::LastOnly), set([b"D\0\0\0\0cc"]));
    Ok(())
}

/// The garbage is confined to the last write, and begins at the start of the write or of a sector.
#[test]
fn garbage_stays_within_the_last_write() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"D");
    file.write_at(b"aa", 1)?;
    file.write_at(&[b'c'; 1200], 3)?;
    let garbage = outcomes(&sim, DataPlan::GarbageTail);
    assert!(garbage.len() > 100, "only {} kinds of garbage", garbage.len());
    let mut starts = BTreeSet::new();
    for bytes in garbage.into_iter().flatten() {
        assert!(bytes.starts_with(b"Daa") && bytes.len() == 1203);
        // Garbage may by chance begin with a byte that equals the original, but not with eight such
        // bytes.
        let intact = bytes[3..].iter().take_while(|byte| **byte == b'c').count();
        starts.insert(if intact < 8 { 3 } else { (3 + intact) / 512 * 512 });
        assert!(intact < 8 || (3 + intact) % 512 < 8, "garbage begins at {}", 3 + intact);
    }
    assert_eq!(starts, BTreeSet::from([3, 512, 1024]));
    Ok(())
}

/// A write that spans several sectors is torn only at sector boundaries, measured from the start of
/// the file and not of the write.
#[test]
fn a_sector_tear_cuts_between_sectors() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", &[b'D'; 500]);
    file.write_at(&[b'x'; 1200], 500)?;
    let sizes: BTreeSet<usize> =
        outcomes(&sim, DataPlan::TearSector).iter().flatten().map(Vec::len).collect();
    assert_eq!(sizes, BTreeSet::from([500, 512, 1024, 1536]));
    Ok(())
}

/// Makes two writes over three sectors of a durable file. Each sector holds one of its versions in
/// full, and all combinations occur. With 4 KiB pages, a page never mixes versions.
#[test]
fn subsets_choose_a_version_for_each_sector() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", &[b'0'; 1536]);
    file.write_at(&[b'1'; 1536], 0)?;
    file.write_at(&[b'2'; 1024], 512)?;
    let mut combinations = BTreeSet::new();
    for bytes in outcomes(&sim, DataPlan::Subset512).into_iter().flatten() {
        assert_eq!(bytes.len(), 1536);
        for sector in bytes.chunks(512) {
            assert!(sector.iter().all(|byte| *byte == sector[0]), "a sector is torn");
        }
        combinations.insert((bytes[0], bytes[512], bytes[1024]));
    }
    assert_eq!(combinations.len(), 2 * 3 * 3);

    let mut second = vec![b'1'; 1536];
    second[512..].fill(b'2');
    assert_eq!(outcomes(&sim, DataPlan::Subset4096), set([&[b'0'; 1536], &[b'1'; 1536], &second]));
    Ok(())
}

/// If the second sector of an append is lost, the file either ends after the first sector or has
/// its full size with zeros.
#[test]
fn a_subset_may_keep_the_size_without_the_bytes() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"");
    file.write_at(&[b'x'; 1024], 0)?;
    let x = [b'x'; 512];
    let zeros = [0; 512];
    let all = [x, x].concat();
    let first = [x, zeros].concat();
    let second = [zeros, x].concat();
    let none = [zeros, zeros].concat();
    assert_eq!(outcomes(&sim, DataPlan::Subset512), set([b"", &x, &all, &first, &second, &none]));
    Ok(())
}

/// An allocation is pending like a write, and reads as zeros if it survives.
#[test]
fn an_extension_is_lost_or_kept_like_a_write() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"D");
    file.allocate(4, Fill::Reserve)?;
    file.allocate(2, Fill::Zeros)?;
    assert_eq!(file.size()?, 4, "never smaller");
    assert_eq!(outcomes(&sim, DataPlan::Prefix), set([b"D", b"D\0\0\0"]));
    file.write_at(b"x", 2)?;
    assert_eq!(outcomes(&sim, DataPlan::LoseAll), set([b"D"]));
    assert_eq!(outcomes(&sim, DataPlan::LastOnly), set([b"D\0x"]));
    file.sync()?;
    assert_eq!(outcomes(&sim, DataPlan::LoseAll), set([b"D\0x\0"]));
    Ok(())
}

/// Writes alternately to two files. A prefix never contains a later write without an earlier write,
/// even across files.
#[test]
fn a_prefix_is_in_order_over_all_files() -> Result<()> {
    let sim = sim();
    let files = [file_with(&sim, "f", b""), file_with(&sim, "g", b"")];
    for index in 0..6 {
        files[index % 2].write_at(b"x", index as u64 / 2)?;
    }
    let mut seen = BTreeSet::new();
    for seed in SEEDS {
        let plan = CrashPlan { data: DataPlan::Prefix, dir: DirPlan::LoseAll, seed };
        let image = sim.crash(&plan);
        let sizes = ["/db/f", "/db/g"].map(|path| image.read_file(path).map_or(0, |b| b.len()));
        assert!(sizes[0] == sizes[1] || sizes[0] == sizes[1] + 1, "{sizes:?}");
        seen.insert(sizes);
    }
    assert_eq!(seen.len(), 7);
    Ok(())
}

/// Makes a create, a rename over an existing file and a remove, and runs each plan with two hundred
/// seeds. Exactly the listed directory contents must occur.
#[test]
fn each_directory_plan_leaves_what_it_says() -> Result<()> {
    let sim = sim();
    for name in ["old", "target"] {
        file_with(&sim, name, name.as_bytes());
    }
    sim.create(Path::new("/db/new"))?.write_at(b"new", 0)?;
    sim.rename(Path::new("/db/new"), Path::new("/db/target"))?;
    sim.remove(Path::new("/db/old"))?;

    assert_eq!(sim.list(Path::new("/db"))?, ["target"]);
    assert_eq!(listings(&sim, DirPlan::LoseAll), listing_set(["old target"]));
    assert_eq!(listings(&sim, DirPlan::KeepAll), listing_set(["target"]));
    assert_eq!(
        listings(&sim, DirPlan::Prefix),
        listing_set(["old target", "new old target", "target"])
    );
    assert_eq!(
        listings(&sim, DirPlan::Subset),
        listing_set(["old target", "target", "new old target", "new target"])
    );
    assert_eq!(listings(&sim, DirPlan::UndoRemoves), listing_set(["old target"]));
    assert_eq!(listings(&sim, DirPlan::RenameBoth), listing_set(["new target"]));

    let target = |dir| {
        sim.crash(&CrashPlan { data: DataPlan::KeepAll, dir, seed: 0 }).read_file("/db/target")
    };
    assert_eq!(target(DirPlan::LoseAll)?, b"target", "the old name still has the old file");
    assert_eq!(target(DirPlan::KeepAll)?, b"new");
    Ok(())
}

/// Under every subset of directory operations, the renamed file has either its old or its new name.
/// It never loses both.
#[test]
fn a_rename_is_atomic() -> Result<()> {
    let sim = sim();
    file_with(&sim, "f", b"f");
    sim.rename(Path::new("/db/f"), Path::new("/db/g"))?;
    assert_eq!(listings(&sim, DirPlan::Subset), listing_set(["f", "g"]));
    sim.create_dir_all(Path::new("/other"))?;
    sim.sync_dir(Path::new("/"))?;
    sim.sync_dir(Path::new("/db"))?;
    sim.rename(Path::new("/db/g"), Path::new("/other/g"))?;
    for seed in SEEDS {
        let plan = CrashPlan { data: DataPlan::LoseAll, dir: DirPlan::Subset, seed };
        let files: Vec<PathBuf> = sim.crash(&plan).dump().into_keys().collect();
        assert_eq!(files.len(), 1, "{files:?}");
    }
    Ok(())
}

/// Like a created file, a hard link is durable only after its directory is synced. It shows the
/// writes made through the first name, and keeps the content when the first name is removed.
#[test]
fn a_hard_link_has_its_own_durability_and_shares_the_content() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"old");
    let f = Path::new("/db/f");
    let g = Path::new("/db/g");
    sim.link(f, g)?;
    assert_eq!(listings(&sim, DirPlan::LoseAll), listing_set(["f"]));
    assert_eq!(listings(&sim, DirPlan::Subset), listing_set(["f", "f g"]));
    assert_eq!(listings(&sim, DirPlan::UndoRemoves), listing_set(["f g"]));
    let error = sim.link(f, g).expect_err("it exists");
    assert_eq!(error.io_kind(), Some(io::ErrorKind::AlreadyExists));
    sim.link(Path::new("/db/none"), Path::new("/db/h")).expect_err("there is no such file");

    sim.sync_dir(Path::new("/db"))?;
    file.write_at(b"new", 0)?;
    assert_eq!(sim.read_file(g)?, b"new");
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file(g)?, b"old");
    sim.remove(f)?;
    sim.sync_dir(Path::new("/db"))?;
    file.sync()?;
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).dump().into_values().collect::<Vec<_>>(), [b"new"]);
    Ok(())
}

/// The store's directory is an ordinary entry of its parent. If the parent is not synced, the
/// directory is lost with all its files, synced or not.
#[test]
fn an_unsynced_directory_is_lost_with_its_files() -> Result<()> {
    let sim = SimVfs::new();
    assert!(sim.create_dir_all(Path::new("/a/db"))?);
    assert!(!sim.create_dir_all(Path::new("a/db/"))?);
    let file = sim.create(Path::new("/a/db/f"))?;
    file.write_at(b"x", 0)?;
    file.sync()?;
    sim.sync_dir(Path::new("/a/db"))?;
    sim.sync_dir(Path::new("/a"))?;
    let lost = sim.crash(&CrashPlan::LOSE_ALL);
    assert!(!lost.exists(Path::new("/a"))? && lost.dump().is_empty());
    assert!(lost.create(Path::new("/a/db/f")).expect_err("no directory").is_not_found());
    sim.sync_dir(Path::new("/"))?;
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file("/a/db/f")?, b"x");
    Ok(())
}

/// All data is visible after a kill, and a later power loss loses the same data as it would have
/// before the kill.
#[test]
fn unsynced_data_survives_a_kill_but_not_a_later_power_loss() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"durable");
    file.write_at(b"written", 0)?;
    sim.create(Path::new("/db/g"))?;
    let killed = sim.kill();
    assert_eq!(killed.read_file("/db/f")?, b"written");
    assert_eq!(killed.image_hash(), sim.image_hash());
    assert_eq!(killed.pending_count(), sim.pending_count());
    let lost = killed.crash(&CrashPlan::LOSE_ALL);
    assert_eq!(lost.read_file("/db/f")?, b"durable");
    assert!(!lost.exists(Path::new("/db/g"))?);
    assert_eq!(killed.crash(&CrashPlan::KEEP_ALL).pending_count(), 0);
    Ok(())
}

/// Writes to a crash image and to its original do not affect each other.
#[test]
fn an_image_and_its_original_are_independent() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"one");
    let image = sim.crash(&CrashPlan::KEEP_ALL);
    file.write_at(b"two", 0)?;
    image.open(Path::new("/db/f"), Access::ReadWrite)?.write_at(b"six", 0)?;
    assert_eq!(sim.read_file("/db/f")?, b"two");
    assert_eq!(image.read_file("/db/f")?, b"six");
    Ok(())
}

/// A second attempt to lock fails with the holder's pid and changes nothing. Killing the process or
/// dropping the lock releases it.
#[test]
fn a_lock_excludes_and_dies_with_its_holder() -> Result<()> {
    let sim = sim();
    let path = Path::new("/db/LOCK");
    let held = sim.lock(path, b"4711 long\n")?;
    let before = sim.op_count();
    match sim.lock(path, b"1\n") {
        Err(Error::Locked { pid, .. }) => assert_eq!(pid, Some(4711)),
        other => panic!("{other:?}"),
    }
    assert_eq!((sim.op_count(), sim.read_file(path)?), (before, b"4711 long\n".to_vec()));
    drop(sim.kill().lock(path, b"2\n")?);
    assert!(sim.lock(path, b"1\n").is_err(), "the kill made another disk");
    drop(held);
    let _held = sim.lock(path, b"1\n")?;
    assert_eq!(sim.read_file(path)?, b"1\n");
    assert!(sim.lock(Path::new("/absent/LOCK"), b"").expect_err("absent").is_not_found());
    Ok(())
}

/// A removed file exists as long as it is open.
#[test]
fn a_removed_file_lives_as_long_as_its_handles() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"bytes");
    sim.remove(Path::new("/db/f"))?;
    sim.sync_dir(Path::new("/db"))?;
    assert_eq!(read_all(&*file, 9)?, b"bytes");
    drop(file);
    sim.sync_dir(Path::new("/db"))?;
    assert_eq!(sim.shared.state.lock().disk.files.len(), 0);
    Ok(())
}

/// A power loss may bring back a deleted file, so the file's bytes must survive the sync of another
/// directory. This tests two such files. One was replaced by a rename, and only its durable name
/// refers to it. The other was created and removed without a sync, and only pending operations
/// refer to it.
#[test]
fn a_file_is_kept_as_long_as_a_power_loss_may_show_it() -> Result<()> {
    let sim = sim();
    drop(file_with(&sim, "f", b"old"));
    sim.create(Path::new("/db/new"))?.write_at(b"new", 0)?;
    sim.rename(Path::new("/db/new"), Path::new("/db/f"))?;
    sim.create(Path::new("/db/brief"))?.write_at(b"brief", 0)?;
    sim.remove(Path::new("/db/brief"))?;
    sim.sync_dir(Path::new("/"))?;
    for sim in [&sim, &sim.kill()] {
        assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file("/db/f")?, b"old");
        let undone = CrashPlan { dir: DirPlan::UndoRemoves, ..CrashPlan::KEEP_ALL };
        assert_eq!(sim.crash(&undone).read_file("/db/brief")?, b"brief");
    }
    Ok(())
}

/// An operation that fails on a real file system fails here with the same kind of error, and does
/// not count as an operation.
#[test]
fn errors_match_those_of_a_real_disk() -> Result<()> {
    let sim = sim();
    file_with(&sim, "f", b"x");
    let before = sim.op_count();
    let kind = |result: Result<()>| result.expect_err("refused").io_kind();
    let f = Path::new("/db/f");
    let absent = Path::new("/db/absent");
    let db = Path::new("/db");

    assert_eq!(kind(sim.create(f).map(drop)), Some(io::ErrorKind::AlreadyExists));
    assert_eq!(kind(sim.open(absent, Access::Read).map(drop)), Some(io::ErrorKind::NotFound));
    assert_eq!(kind(sim.rename(absent, f)), Some(io::ErrorKind::NotFound));
    assert_eq!(kind(sim.remove(absent)), Some(io::ErrorKind::NotFound));
    assert_eq!(kind(sim.remove(db)), Some(io::ErrorKind::IsADirectory));
    assert_eq!(kind(sim.rename(f, db)), Some(io::ErrorKind::IsADirectory));
    assert_eq!(kind(sim.sync_dir(absent)), Some(io::ErrorKind::NotFound));
    assert_eq!(kind(sim.list(f).map(drop)), Some(io::ErrorKind::NotADirectory));
    assert_eq!(kind(sim.create_dir_all(f).map(drop)), Some(io::ErrorKind::NotADirectory));
    assert!(sim.open(f, Access::Read)?.write_at(b"y", 0).is_err());
    assert_eq!((sim.op_count(), sim.read_file(f)?), (before, b"x".to_vec()));
    Ok(())
}

/// The observer is called with the operation count after every operation, and also before each
/// sync. It can crash the disk each time, and even change it, without a deadlock.
#[test]
fn an_observer_sees_every_operation() -> Result<()> {
    let sim = sim();
    let start = sim.op_count();
    let seen: Arc<Mutex<Vec<(u64, usize)>>> = Arc::default();
    let log = Arc::clone(&seen);
    sim.set_observer(Box::new(move |op, sim| {
        let lost = sim.crash(&CrashPlan::LOSE_ALL);
        assert_eq!(sim.kill().image_hash(), sim.image_hash());
        log.lock().push((op - start, lost.read_file("/db/f").map_or(0, |bytes| bytes.len())));
        if op - start == 5 {
            let path = Path::new("/db/by the observer");
            assert!(sim.create(path).is_ok() && sim.remove(path).is_ok());
        }
    }));

    let path = Path::new("/db/f");
    let file = sim.create(path)?;
    file.write_at(b"abc", 0)?;
    sim.sync_dir(Path::new("/db"))?;
    file.sync()?;
    sim.rename(path, Path::new("/db/g"))?;
    let _lock = sim.lock(Path::new("/db/LOCK"), b"1\n")?;
    assert_eq!(
        *seen.lock(),
        [(1, 0), (2, 0), (2, 0), (3, 0), (3, 0), (4, 3), (5, 3), (8, 3)],
        "syncs are the third and the fourth"
    );
    assert_eq!((sim.op_count() - start, sim.sync_count()), (8, 3));

    sim.clear_observer();
    sim.remove(Path::new("/db/g"))?;
    assert_eq!(seen.lock().len(), 8);
    Ok(())
}

/// After a failed sync, the bytes can be read but never become durable, even if a later sync
/// succeeds. Later writes do become durable.
#[test]
fn writes_lost_by_a_failed_sync_stay_lost() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"..");
    file.write_at(b"ab", 1)?;
    sim.lose_pending("/db/f")?;
    file.write_at(b"c", 4)?;
    file.sync()?;
    assert_eq!(sim.read_file("/db/f")?, b".ab\0c");
    assert_eq!(sim.kill().read_file("/db/f")?, b".ab\0c");
    for plan in CrashPlan::all(1) {
        assert_eq!(sim.crash(&plan).read_file("/db/f")?, b"..\0\0c", "{plan:?}");
    }
    Ok(())
}

/// Corruption of a file is visible through open handles, and durable.
#[test]
fn corruption_is_durable_and_seen_by_open_handles() -> Result<()> {
    let sim = sim();
    let file = file_with(&sim, "f", b"bytes");
    sim.corrupt("/db/f", |bytes| bytes[0] ^= 1)?;
    assert_eq!(read_all(&*file, 9)?, b"cytes");
    assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file("/db/f")?, b"cytes");
    assert!(sim.corrupt("/db/absent", |_| {}).expect_err("absent").is_not_found());
    sim.install("/new/dir/f", b"x")?;
    assert_eq!(sim.pending_count(), 0);
    let dump = sim.crash(&CrashPlan::LOSE_ALL).dump();
    assert_eq!(dump.get(Path::new("/new/dir/f")), Some(&b"x".to_vec()));
    assert_eq!(dump.len(), 2);
    Ok(())
}

/// Equal directory trees have equal hashes, regardless of their history. A different byte, name or
/// directory changes the hash.
#[test]
fn equal_images_have_equal_hashes() -> Result<()> {
    let one = sim();
    let two = sim();
    for (name, bytes) in [("f", b"a"), ("g", b"b")] {
        one.install(Path::new("/db").join(name), bytes)?;
    }
    let file = two.create(Path::new("/db/h"))?;
    file.write_at(b"x", 0)?;
    file.write_at(b"a", 0)?;
    two.create(Path::new("/db/g"))?.write_at(b"b", 0)?;
    two.rename(Path::new("/db/h"), Path::new("/db/f"))?;
    assert_eq!(one.image_hash(), two.image_hash());

    two.rename(Path::new("/db/g"), Path::new("/db/i"))?;
    assert_ne!(one.image_hash(), two.image_hash(), "another name");
    two.rename(Path::new("/db/i"), Path::new("/db/g"))?;
    file.write_at(b"\0", 1)?;
    assert_ne!(one.image_hash(), two.image_hash(), "another size");
    one.create_dir_all(Path::new("/db/sub"))?;
    assert_ne!(one.image_hash(), sim().image_hash());
    Ok(())
}

/// Runs three thousand random operations on four files, and records the data that each sync made
/// durable. Periodically it tries all sixty-six plans and checks that:
/// - synced bytes that were not overwritten since survive;
/// - a file whose name was synced and not changed since survives;
/// - the same plan gives the same image twice.
#[test]
fn synced_data_survives_every_plan() -> Result<()> {
    let sim = sim();
    let names = ["a", "b", "c", "d"];
    let path = |index: usize| Path::new("/db").join(names[index]);
    // For each file, the content that must survive, or `None` if its name is not durable. Only
    // bytes past this content may have changed since the sync.
    let mut promised: [Option<Vec<u8>>; 4] = Default::default();
    let mut tried = 0_u64;
    let mut random = random_below(42);

    for round in 0..by_tier(600, 3000_u64) {
        let index = random(4);
        let path = path(index);
        let live = sim.read_file(&path).ok();
        match (random(10), live) {
            (0..=5, Some(live)) => {
                let file = sim.open(&path, Access::ReadWrite)?;
                // Write only past the synced content, as the engine does.
                let from = promised[index].as_ref().map_or(0, Vec::len);
                let offset = from + random(live.len() - from + 600);
                file.write_at(&vec![round as u8; 1 + random(1500)], offset as u64)?;
            }
            (6, Some(live)) if live.len() < 20_000 => {
                sim.open(&path, Access::ReadWrite)?.sync()?;
                sim.sync_dir(Path::new("/db"))?;
                for (index, promise) in promised.iter_mut().enumerate() {
                    let there = sim.exists(&Path::new("/db").join(names[index]))?;
                    // Syncing the directory makes the names durable. A file that was never synced
                    // may be empty.
                    if there {
                        promise.get_or_insert_default();
                    } else {
                        *promise = None;
                    }
                }
                promised[index] = Some(live);
            }
            (7, Some(live)) if live.len() > by_tier(500, 10_000) => {
                sim.remove(&path)?;
                promised[index] = None;
            }
            (8, None) => {
                sim.create(&path)?;
            }
            _ => continue,
        }

        if round % 10 == 0 {
            for plan in CrashPlan::all(round) {
                let image = sim.crash(&plan);
                assert_eq!(image.image_hash(), sim.crash(&plan).image_hash(), "{plan:?}");
                for (name, promise) in names.iter().zip(&promised) {
                    let Some(promise) = promise else { continue };
                    let found = image.read_file(Path::new("/db").join(name))?;
                    assert!(found.starts_with(promise), "{plan:?} took synced bytes of {name}");
                    tried += u64::from(!promise.is_empty());
                }
            }
        }
    }
    assert!(tried > by_tier(500, 10_000), "hardly anything was promised");
    Ok(())
}

/// Returns a seeded generator. Each call returns a pseudo-random number below its argument.
fn random_below(seed: u64) -> impl FnMut(usize) -> usize {
    let mut random = SplitMix64::new(seed);
    move |bound| random.below(bound as u64) as usize
}
