//! Tests changes to the environment of an open store: the process changes directory or forks, or a
//! user moves, deletes or restores files.
#![allow(clippy::disallowed_methods, reason = "these tests do to a store's files what people do")]
#![expect(unsafe_code, reason = "fork and _exit, as a daemon calls them")]

use std::fs;
#[cfg(target_os = "linux")]
use std::io::{ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::vfs::os::OsVfs;
use beachdb::{Db, Durability, Error, Options, Result, WriteBatch};
use tempfile::TempDir;

use super::disguised_vfs::DisguisedVfs;
#[cfg(target_os = "linux")]
use crate::support::process::Command;
#[cfg(target_os = "linux")]
use crate::support::skips::{Need, require};
use crate::support::{child, copy_dir};

fn scratch() -> TempDir {
    tempfile::tempdir().expect("a directory")
}

/// Runs `body` in a forked child, and returns its result through the exit status.
fn in_child(body: impl FnOnce() -> bool) -> bool {
    // SAFETY: the test's thread is the only one running, and the child exits without running the
    // parent's destructors.
    match unsafe { libc::fork() } {
        0 => {
            let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(body));
            // SAFETY: `_exit` does not return.
            unsafe { libc::_exit(i32::from(!ended.unwrap_or(false))) }
        }
        child => {
            assert!(child > 0, "no fork");
            let mut status = 0;
            // SAFETY: `status` outlives the call.
            unsafe { libc::waitpid(child, &mut status, 0) };
            libc::WIFEXITED(status) && libc::WEXITSTATUS(status) == 0
        }
    }
}

fn count(dir: &Path) -> usize {
    let pairs: Result<Vec<_>> = Db::open_read_only(dir).expect("it opens").iter().collect();
    pairs.expect("readable").len()
}

fn buffered(db: &Db, key: String, value: &[u8]) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.put(key, value);
    db.write(batch, Durability::Buffered).map(drop)
}

fn file_contents(dir: &Path) -> Vec<(PathBuf, Vec<u8>)> {
    let entries =
        fs::read_dir(dir).expect("a listing").map(|entry| entry.expect("an entry").path());
    let mut files: Vec<_> =
        entries.map(|path| (path.clone(), fs::read(path).expect("a file"))).collect();
    files.sort();
    files
}

/// Two directories each have a store named `data`. The process opens one by its relative path,
/// changes to the other directory as a daemon does, and then creates, reads and deletes files. All
/// of this happens in the first store, and the other store stays unchanged.
#[test]
fn changing_the_working_directory_does_not_affect_an_open_store() {
    child::run_ok(|top| {
        let (home, other) = (top.join("home"), top.join("other"));
        for dir in [&home, &other] {
            let db = Db::open(dir.join("data")).expect("made");
            db.put("mine", dir.to_str().expect("text")).expect("put");
            db.flush().expect("flushed");
            db.close().expect("closed");
        }
        let before = file_contents(&other.join("data"));

        std::env::set_current_dir(&home).expect("moved");
        let db = Options::new().memtable_size(10_000).open("data").expect("opened");
        let reader = Db::open_read_only("data").expect("opened");

        std::env::set_current_dir(&other).expect("moved");
        for n in 0..2000 {
            buffered(&db, format!("key{n}"), b"some value").expect("put");
        }
        db.compact::<&str, _>(..).expect("compacted");
        db.checkpoint("copy").expect("a checkpoint where the process is");

        reader.refresh().expect("the same store");
        assert_eq!(reader.iter().count(), 2001);
        db.close().expect("closed");

        assert_eq!(file_contents(&other.join("data")), before);
        assert_eq!((count(&home.join("data")), count(&other.join("copy"))), (2001, 2001));
    });
}

/// The directory of an open store is renamed, and another store is created at the old path. Neither
/// store affects the other.
#[test]
fn a_renamed_directory_is_the_same_store() -> Result<()> {
    let dir = scratch();
    let (sand, moved) = (dir.path().join("sand"), dir.path().join("moved"));
    let db = Db::open(&sand)?;
    db.put("a", "1")?;
    fs::rename(&sand, &moved).expect("renamed");
    Db::open(&sand)?.put("other", "store")?;
    db.put("b", "2")?;
    db.flush()?;
    db.compact::<&str, _>(..)?;
    db.put("c", "3")?;
    db.close()?;
    assert_eq!((count(&moved), count(&sand)), (3, 1));
    Ok(())
}

/// In a forked child, reads, writes and `close` are rejected, and dropping the handle changes
/// nothing. The parent keeps its lock, continues its WAL at the same position, and loses no writes.
#[test]
fn in_a_forked_child_a_handle_does_nothing() {
    child::run_ok(|top| {
        let sand = top.join("sand");
        let db = Db::open(&sand).expect("opened");
        db.put("before", "1").expect("put");
        db.flush().expect("flushed");

        // The flush deletes its WAL in the background. Reopen, so that this is not mistaken for a
        // change by the child.
        db.close().expect("closed");
        let db = Db::open(&sand).expect("opened");
        db.put("between", "1").expect("put");
        let mut ingest = db.ingest_writer().expect("a writer");
        ingest.put("k", "v").expect("put");
        let mut ingest = Some(ingest);

        let before = file_contents(&sand);
        let refused = in_child(|| {
            let refused = |result: Result<()>| matches!(result, Err(Error::Poisoned(_)));
            refused(db.get("before").map(drop))
                && refused(db.put("child", "1").map(drop))
                && refused(db.flush())
                && refused(db.iter().next().map_or(Ok(()), |pair| pair.map(drop)))
                && refused(db.checkpoint(top.join("copy")).map(drop))
        });
        assert!(refused, "the child could do something");

        assert!(in_child(|| ingest.take().map(drop).is_some()));
        assert_eq!(file_contents(&sand), before, "the child took an ingest back");
        drop(ingest);

        let before = file_contents(&sand);
        let mut db = Some(db);
        assert!(in_child(|| db.take().is_some_and(|db| db.close().is_err())));
        assert!(in_child(|| db.take().map(drop).is_some()));
        assert_eq!(file_contents(&sand), before, "the child changed something");
        assert!(matches!(Db::open(&sand), Err(Error::Locked { .. })), "the lock is gone");

        let db = db.expect("the parent's");
        for n in 0..100 {
            db.put(format!("after{n}"), "1").expect("put");
        }
        db.close().expect("closed");
        assert!(Db::open(&sand).expect("opened").recovery().clean);
        assert_eq!(count(&sand), 102);
    });
}

/// Forks hundreds of children while other threads take and drop snapshots. These threads do not
/// exist in a child, so a lock that they held is never released there. No child may wait for such a
/// lock, whatever it calls or drops.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_forked_child_never_waits_for_an_inherited_lock() {
    child::run_ok(|top| {
        let db = Arc::new(Db::open(top.join("sand")).expect("opened"));
        db.delete_prefix("gone").expect("deleted");

        let busy = [false, true].map(|writes| {
            let db = Arc::clone(&db);
            std::thread::spawn(move || {
                loop {
                    drop((db.snapshot(), db.stats()));
                    if writes {
                        buffered(&db, "a".to_owned(), b"1").expect("put");
                    }
                }
            })
        });

        for _ in 0..300 {
            let (mut held, mut iter) = (Some(db.snapshot()), Some(db.iter()));
            let ended = in_child(|| {
                // SAFETY: the alarm only kills the child if it is still running after ten seconds.
                unsafe { libc::alarm(10) };
                drop((held.take(), iter.take(), db.snapshot(), db.stats()));
                db.iter().next().is_some_and(|pair| pair.is_err())
            });
            assert!(ended, "a child hung");
        }

        assert!(busy.iter().all(|thread| !thread.is_finished()), "a thread has panicked");
        // SAFETY: the other threads need not end first.
        unsafe { libc::_exit(0) }
    });
}

/// A process opens the store, forks a child that keeps running, and is killed: the store can be opened at once.
#[test]
fn a_child_does_not_keep_the_store_of_its_killed_parent_locked() -> Result<()> {
    let ran = child::run(|top| {
        let db = Db::open(top.join("sand")).expect("opened");
        db.put("a", "1").expect("put");

        // SAFETY: this is the only running thread, and neither process returns.
        unsafe {
            match libc::fork() {
                0 => {
                    fs::write(top.join("new"), libc::getpid().to_string()).expect("written");
                    fs::rename(top.join("new"), top.join("child")).expect("renamed");
                    libc::sleep(60);
                    libc::_exit(0);
                }
                _ => {
                    while !top.join("child").exists() {
                        libc::usleep(1000);
                    }
                    libc::kill(libc::getpid(), libc::SIGKILL);
                }
            }
        }
    });

    let Some((dir, _)) = ran else { return Ok(()) };
    let child: i32 =
        fs::read_to_string(dir.path().join("child")).expect("forked").parse().expect("a pid");
    // SAFETY: signal 0 checks whether the process exists; it belongs to this test.
    assert_eq!(unsafe { libc::kill(child, 0) }, 0, "the child has ended: nothing is shown");

    let opened =
        Db::open(dir.path().join("sand")).map(|db| db.get("a").is_ok_and(|it| it.is_some()));
    // SAFETY: the process belongs to this test.
    unsafe { libc::kill(child, libc::SIGKILL) };
    assert!(opened?);
    Ok(())
}

/// People remove `LOCK` when a store is reported as locked: that must not admit a second writer.
#[test]
fn removing_the_lock_file_admits_no_second_writer() -> Result<()> {
    let dir = scratch();
    let db = Db::open(dir.path().join("sand"))?;
    for _ in 0..2 {
        fs::remove_file(dir.path().join("sand/LOCK")).expect("removed");
        let second = Db::open(dir.path().join("sand"));
        assert!(matches!(&second, Err(Error::Locked { pid: None, .. })), "{second:?}");
        fs::write(dir.path().join("sand/LOCK"), "").expect("written");
    }
    db.put("a", "1")?;
    db.close()?;
    Db::open(dir.path().join("sand"))?.put("b", "2")?;
    assert_eq!(count(&dir.path().join("sand")), 2);
    Ok(())
}

/// The WAL or the manifest is moved away or replaced by a copy, or the whole directory is replaced
/// by a backup. The next durable write or flush fails with the reason, and all later writes fail
/// too. The restored files stay unchanged.
#[test]
fn no_write_is_acknowledged_after_its_file_was_replaced() -> Result<()> {
    let replaced = |path: &Path| {
        let bytes = fs::read(path).expect("read");
        fs::remove_file(path).expect("removed");
        fs::write(path, bytes).expect("written");
    };
    let moved = |path: &Path| fs::rename(path, path.with_extension("old")).expect("moved");

    let restored = |path: &Path| {
        let (sand, backup) = (
            path.parent().expect("a store"),
            path.parent().expect("a store").with_extension("backup"),
        );
        copy_dir(sand, &backup);
        fs::remove_dir_all(sand).expect("removed");
        fs::rename(backup, sand).expect("restored");
    };

    for (what, harm) in
        [("replaced", &replaced as &dyn Fn(&Path)), ("moved", &moved), ("restored", &restored)]
    {
        for harmed in ["wal", "MANIFEST"] {
            let dir = scratch();
            let sand = dir.path().join("sand");
            let db = Db::open(&sand)?;
            db.put("before", "1")?;

            let file = file_contents(&sand).into_iter().map(|(path, _)| path);
            let file = file
                .into_iter()
                .find(|path| path.to_string_lossy().contains(harmed))
                .expect("a file");
            harm(&file);
            let after = file_contents(&sand);

            let write = if harmed == "wal" { db.put("after", "1").map(drop) } else { db.flush() };
            let error = write.expect_err(what).to_string();
            assert!(error.contains("removed or replaced") || what == "restored", "{what}: {error}");
            assert!(db.put("later", "1").is_err(), "{what} {harmed}");
            assert!(matches!(db.put("later", "1"), Err(Error::Poisoned(_))), "{what} {harmed}");
            assert_eq!(&*db.get("before")?.expect("reads go on"), b"1");

            drop(db);
            if what == "restored" {
                assert_eq!(file_contents(&sand), after);
                assert_eq!(count(&sand), 1);
            }
        }
    }
    Ok(())
}

/// A backup is copied over the files of an open store, which keep their names and inodes. If the
/// live WAL was overwritten, the next durable write fails. If only the manifest was, the next flush
/// fails.
#[test]
fn a_store_overwritten_in_place_stops_accepting_writes() -> Result<()> {
    for with_flushes in [false, true] {
        let dir = scratch();
        let sand = dir.path().join("sand");
        let db = Db::open(&sand)?;
        // A compaction might detect the overwrite before the write does.
        db.stop_compactions();
        db.put("before", "1")?;
        let backup = file_contents(&sand);

        for n in 0..5 {
            db.put(format!("later{n}"), "1")?;
            if with_flushes {
                db.flush()?;
            }
        }

        for (path, bytes) in backup {
            fs::write(path, bytes).expect("overwritten");
        }

        let write = db.put("after", "1");
        assert_eq!(write.is_ok(), with_flushes);
        let error = write.and_then(|_| db.flush()).expect_err("overwritten").to_string();
        assert!(error.contains("removed or replaced"), "{error}");
        assert!(matches!(db.put("after", "1"), Err(Error::Poisoned(_))));
    }
    Ok(())
}

/// Without syncs, the engine checks the WAL periodically, and accepts at most 64 KiB more after its
/// removal.
#[test]
fn a_removed_wal_is_noticed_without_syncs_too() -> Result<()> {
    let dir = scratch();
    let sand = dir.path().join("sand");
    let db = Db::open(&sand)?;
    buffered(&db, "a".to_owned(), b"1")?;
    for (path, _) in file_contents(&sand) {
        if path.extension().is_some_and(|end| end == "wal") {
            fs::remove_file(path).expect("removed");
        }
    }
    let taken = (0..1000).take_while(|n| buffered(&db, format!("key{n}"), &[b'v'; 1000]).is_ok());
    assert!(taken.count() < 66);
    Ok(())
}

/// Writes into a file until its file system has no space left.
#[cfg(target_os = "linux")]
fn fill(path: &Path) {
    let mut file = fs::File::create(path).expect("a file");
    for size in [1 << 20, 4096, 4096] {
        while file.write_all(&vec![1; size]).is_ok() {}
        // Some file systems update their free space only at a sync.
        let _ = file.sync_all();
    }
}

/// To overwrite the preallocated part of a WAL, Btrfs always needs new space, XFS does after a copy
/// that shares the blocks, and ext4 never does. On all three, a full disk rejects writes and has no
/// other effect. Once there is space, the same handle accepts writes again. Needs permission to
/// mount.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_full_disk_only_refuses_writes() -> Result<()> {
    for make in ["mkfs.btrfs", "mkfs.xfs", "mkfs.ext4"] {
        let dir = scratch();
        let (image, top) = (dir.path().join("image"), dir.path().join("top"));
        fs::create_dir(&top).expect("a directory");
        fs::File::create(&image).and_then(|file| file.set_len(320 << 20)).expect("a file");

        let ran = |command: &mut Command| command.output().is_ok_and(|ran| ran.status.success());
        let is_mounted = ran(Command::new(make).arg("-q").arg(&image))
            && ran(Command::new("mount").args(["-o", "loop"]).args([&image, &top]));
        if !require(Need::DiskImages, is_mounted) {
            continue;
        }

        let worked = (|| {
            let sand = top.join("sand");
            let db = Db::open(&sand)?;
            db.put("early", "1")?;
            assert!(ran(Command::new("cp").arg("-r").args([&sand, &top.join("copy")])));
            fill(&top.join("filler"));

            let mut written = 0;
            let refused = loop {
                match db.put(format!("key{written}"), [b'v'; 100]) {
                    Ok(_) => written += 1,
                    Err(error) => break error,
                }
            };

            println!("{make}: {written} written, then: {refused}");
            assert_eq!(refused.io_kind(), Some(ErrorKind::StorageFull), "{make}: {refused}");
            assert!(db.get("early")?.is_some());
            db.sync()?;

            fs::remove_file(top.join("filler")).expect("removed");
            assert!(ran(Command::new("sync").arg("-f").arg(&top)));
            db.put("late", "1")?;
            db.close()?;
            assert_eq!(count(&sand), written + 2, "{make}");
            Ok(())
        })();

        assert!(ran(Command::new("umount").arg("-l").arg(&top)));
        worked?;
    }
    Ok(())
}

/// On a network file system the store opens, and `recovery().network` names the file system. On a
/// local file system, that field is `None`.
#[test]
fn a_network_file_system_is_reported() -> Result<()> {
    let dir = scratch();
    let nfs = DisguisedVfs { inner: Arc::new(OsVfs), free_size: None, network_name: Some("nfs") };
    let remote = Options::new().vfs(Arc::new(nfs)).open(dir.path().join("far"))?;
    assert_eq!(remote.recovery().network, Some("nfs"));
    let local = Db::open(dir.path().join("near"))?;
    assert_eq!(local.recovery().network, None);
    Ok(())
}

/// The store is in the lower layer of an overlay file system, as in a container image. The first
/// open for writing copies up the files that it modifies, and everything works as usual. Needs
/// permission to mount.
#[cfg(target_os = "linux")]
#[test]
fn a_store_on_an_overlay_works_as_elsewhere() -> Result<()> {
    let dir = scratch();
    let at = |name: &str| dir.path().join(name);

    let db = Db::open(at("lower/sand"))?;
    db.put("below", "1")?;
    db.flush()?;
    db.put("below too", "1")?;
    db.close()?;

    for name in ["upper", "work", "merged"] {
        fs::create_dir(at(name)).expect("a directory");
    }

    let text = |name: &str| at(name).to_string_lossy().into_owned();
    let layers =
        format!("lowerdir={},upperdir={},workdir={}", text("lower"), text("upper"), text("work"));
    let mount = Command::new("mount")
        .args(["-t", "overlay", "overlay", "-o", &layers])
        .arg(at("merged"))
        .output();
    if !require(Need::Mount, mount.is_ok_and(|ran| ran.status.success())) {
        return Ok(());
    }

    let sand = at("merged/sand");
    let worked = (|| {
        let before = file_contents(&at("lower/sand"));
        let reader = Db::open_read_only(&sand)?;
        let db = Db::open(&sand)?;
        assert!(matches!(Db::open(&sand), Err(Error::Locked { .. })));

        for n in 0..500 {
            db.put(format!("key{n}"), "v")?;
        }
        db.compact::<&str, _>(..)?;
        reader.refresh()?;
        assert_eq!(reader.iter().count(), 502);

        db.close()?;
        assert_eq!(count(&sand), 502);
        assert_eq!(file_contents(&at("lower/sand")), before);
        Ok(())
    })();

    let unmounted = Command::new("umount").arg("-l").arg(at("merged")).status();
    assert!(unmounted.is_ok_and(|status| status.success()));
    worked
}
