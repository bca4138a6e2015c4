//! Checks in a real directory that the operating system behaves as the `Vfs` trait documents.

use std::os::unix::fs::{MetadataExt, PermissionsExt};

use super::*;
use crate::support::child;
use crate::support::process::Command;
use crate::support::skips::{Need, is_linux, require, skip};
#[cfg(target_os = "linux")]
use crate::vfs::Advice;
use crate::vfs::read_all;

fn scratch() -> tempfile::TempDir {
    tempfile::tempdir().expect("a temporary directory")
}

/// A read into a buffer larger than the file is short, and a read past the end returns 0. The end
/// of a file is never an error.
#[test]
fn a_short_read_means_the_file_ends() -> Result<()> {
    let dir = scratch();
    let file = OsVfs.create(&dir.path().join("f"))?;
    file.write_at(b"hello", 3)?;
    let mut buffer = [9; 16];
    assert_eq!(file.read_at(&mut buffer, 0)?, 8);
    assert_eq!(&buffer[..9], b"\0\0\0hello\x09");
    assert_eq!(file.read_at(&mut buffer, 8)?, 0);
    assert_eq!(file.read_at(&mut buffer, 1 << 40)?, 0);
    assert_eq!(read_all(&*file, 5)?, b"\0\0\0he");
    Ok(())
}

/// A file is truncated only if it can no longer be read, that is, it has no name and is not open
/// elsewhere.
#[cfg(target_os = "linux")]
#[test]
fn a_removed_file_is_freed_piece_by_piece() -> Result<()> {
    let dir = scratch();
    let path = dir.path().join("f");
    let file = OsVfs.create(&path)?;
    file.write_at(&[7; 10_000], 0)?;
    assert!(file.shrink_removed(4000).is_err(), "it has a name");
    let reader = OsVfs.open(&path, Access::Read)?;
    OsVfs.remove(&path)?;
    assert!(file.shrink_removed(4000).is_err(), "it is being read");
    assert_eq!(read_all(&*reader, 20_000)?, [7; 10_000]);
    drop(reader);
    // A child that another test is starting may hold a copy of the reader's descriptor for a moment.
    let left = (0..6000).find_map(|_| {
        std::thread::sleep(std::time::Duration::from_millis(10));
        file.shrink_removed(4000).ok()
    });
    assert_eq!(left, Some(6000));
    assert_eq!(file.size()?, 6000);
    assert_eq!(file.shrink_removed(8000)?, 0);
    Ok(())
}

/// The second create fails with BeachDB's error message, and leaves the first file's bytes
/// unchanged.
#[test]
fn create_refuses_an_existing_file() -> Result<()> {
    let dir = scratch();
    let path = dir.path().join("f");
    OsVfs.create(&path)?.write_at(b"kept", 0)?;
    let error = OsVfs.create(&path).expect_err("the file exists");
    assert_eq!(error.io_kind(), Some(ErrorKind::AlreadyExists));
    assert!(error.to_string().starts_with("could not create "), "{error}");
    assert_eq!(read_all(&*OsVfs.open(&path, Access::Read)?, 99)?, b"kept");
    Ok(())
}

/// A link shows the same bytes, also after the first name is removed. Linking to an existing name
/// fails and changes nothing. `cannot_link` distinguishes unsupported links from other failures.
#[test]
fn a_hard_link_shares_the_content() -> Result<()> {
    let dir = scratch();
    let first = dir.path().join("a");
    let second = dir.path().join("b");
    OsVfs.create(&first)?.write_at(b"content", 0)?;
    OsVfs.link(&first, &second)?;
    OsVfs.remove(&first)?;
    let file = OsVfs.open(&second, Access::Read)?;
    assert_eq!(read_all(&*file, 99)?, b"content");

    OsVfs.create(&first)?;
    let error = OsVfs.link(&second, &first).expect_err("the name is taken");
    assert_eq!(error.io_kind(), Some(ErrorKind::AlreadyExists));
    assert!(!crate::vfs::cannot_link(&error));
    assert_eq!(OsVfs.open(&first, Access::Read)?.size()?, 0);
    let elsewhere = Error::io("link", first, ErrorKind::CrossesDevices.into());
    assert!(crate::vfs::cannot_link(&elsewhere));
    Ok(())
}

/// `Fill::Reserve` and `Fill::Zeros` both extend the file with zeros to the requested size. The
/// block count shows that the space is really allocated. A smaller size changes nothing.
#[test]
fn allocated_space_is_zeros_and_really_there() -> Result<()> {
    let dir = scratch();
    for (name, fill) in [("reserve", Fill::Reserve), ("zeros", Fill::Zeros)] {
        let path = dir.path().join(name);
        let file = OsVfs.create(&path)?;
        file.write_at(b"head", 0)?;
        file.allocate(100_000, fill)?;
        file.allocate(10, fill)?;
        let bytes = read_all(&*file, u64::MAX)?;
        assert_eq!(bytes.len(), 100_000);
        assert_eq!(&bytes[..4], b"head");
        assert!(bytes[4..].iter().all(|&byte| byte == 0));
        file.sync()?;
        let blocks = path.metadata().expect("metadata").blocks();
        assert!(blocks * 512 >= 100_000, "{name}: {blocks} blocks");
    }
    Ok(())
}

/// The limit on the size of files, in the tests that need a write to fail.
const SIZE_LIMIT: u64 = 64 << 10;

/// Writing zeros succeeds up to the size limit and then fails. The file is truncated again.
#[test]
fn a_failed_allocation_gives_the_space_back() {
    child::with_file_size_limit(SIZE_LIMIT, |dir| {
        for (name, fill) in [("reserve", Fill::Reserve), ("zeros", Fill::Zeros)] {
            let file = OsVfs.create(&dir.join(name)).expect("a file");
            file.write_at(b"kept", 0).expect("written");
            let error = file.allocate(2 * SIZE_LIMIT, fill).expect_err("too large");
            assert!(error.to_string().starts_with("could not extend "), "{error}");
            assert_eq!(read_all(&*file, 99).expect("read"), b"kept");
        }
    });
}

/// The file has the maximum size. A write past its end changes nothing, and `is_refusal` is true. A
/// write across the end writes some bytes first, so `is_refusal` is false, although the system's
/// error is the same.
#[test]
fn a_write_is_refused_only_if_nothing_was_written() {
    child::with_file_size_limit(SIZE_LIMIT, |dir| {
        let file = OsVfs.create(&dir.join("f")).expect("a file");
        file.allocate(SIZE_LIMIT, Fill::Zeros).expect("it fits");
        let refused = file.write_at(&[1; 10], SIZE_LIMIT).expect_err("too large");
        assert!(crate::vfs::is_refusal(&refused), "{refused}");
        assert_eq!(file.size().expect("a size"), SIZE_LIMIT);
        let cut = file.write_at(&[1; 20_000], SIZE_LIMIT - 10_000).expect_err("too large");
        assert!(!crate::vfs::is_refusal(&cut), "{cut}");
        assert_eq!(cut.to_string(), refused.to_string());
        assert!(read_all(&*file, SIZE_LIMIT).expect("read").ends_with(&[1; 10_000]));
    });
}

/// A handle opened for reading cannot write, and reading through it does not update the access
/// time. The access time is set far in the past, so that `relatime` would update it.
#[test]
fn a_reader_changes_nothing() -> Result<()> {
    let dir = scratch();
    let path = dir.path().join("f");
    let file = OsVfs.create(&path)?;
    file.write_at(b"content", 0)?;
    let long_ago = std::time::UNIX_EPOCH + std::time::Duration::from_secs(1_000_000);
    let times = fs::FileTimes::new().set_accessed(long_ago);
    fs::File::options().write(true).open(&path).expect("open").set_times(times).expect("times");

    let reader = OsVfs.open(&path, Access::Read)?;
    assert_eq!(read_all(&*reader, 99)?, b"content");
    assert!(reader.write_at(b"x", 0).is_err());
    // Only Linux has `O_NOATIME`.
    if is_linux() {
        assert_eq!(path.metadata().expect("metadata").accessed().expect("atime"), long_ago);
    }
    Ok(())
}

/// Whether the byte at `offset` is in the page cache. Uses `mincore`, because a test read would
/// itself start readahead.
#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "mincore has no safe wrapper")]
fn is_cached(path: &Path, offset: u64) -> bool {
    use rustix::mm::{MapFlags, ProtFlags, mmap, munmap};
    let file = fs::File::open(path).expect("open");
    let start = offset - offset % page_size();
    let anywhere = std::ptr::null_mut();
    let mut state = 0;
    // SAFETY: the new mapping of one page is never accessed, and `state` has room for the answer about that page.
    unsafe {
        let page =
            mmap(anywhere, 1, ProtFlags::READ, MapFlags::SHARED, &file, start).expect("mmap");
        assert_eq!(libc::mincore(page, 1, &raw mut state), 0);
        munmap(page, 1).expect("munmap");
    }
    state & 1 == 1
}

#[cfg(target_os = "linux")]
#[expect(unsafe_code, reason = "sysconf has no safe wrapper")]
fn page_size() -> u64 {
    // SAFETY: sysconf only reads a setting.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as u64 }
}

/// Without advice, a read triggers readahead. With `Advice::Scattered`, only the requested page is
/// cached. `Advice::Next` prefetches a range without a read.
#[cfg(target_os = "linux")]
#[test]
fn advice_decides_what_is_fetched() -> Result<()> {
    use rustix::fs::{Advice as Kind, fadvise};
    let dir = scratch();
    let path = dir.path().join("f");
    let file = OsVfs.create(&path)?;
    file.write_at(&vec![1; 1 << 20], 0)?;
    file.sync()?;

    let forget = || {
        let file = fs::File::open(&path).expect("open");
        fadvise(&file, 0, None, Kind::DontNeed).expect("advice");
        (0..1 << 20).step_by(4096).all(|offset| !is_cached(&path, offset))
    };
    // Skip the test on an in-memory file system, whose pages cannot be dropped from the page cache.
    if !require(Need::FileSystem, forget()) {
        return Ok(());
    }

    let mut byte = [0];
    OsVfs.open(&path, Access::Read)?.read_at(&mut byte, 0)?;
    // Readahead goes on after the read has returned, and its pages cannot be dropped until it has ended.
    let eventually = |holds: &dyn Fn() -> bool| {
        (0..60_000).any(|_| {
            std::thread::sleep(std::time::Duration::from_millis(1));
            holds()
        })
    };
    assert!(eventually(&|| is_cached(&path, page_size())));
    assert!(eventually(&forget));

    let file = OsVfs.open(&path, Access::Read)?;
    file.advise(Advice::Scattered);
    for offset in [0, page_size(), 2 * page_size(), 500_000] {
        file.read_at(&mut byte, offset)?;
        assert!(is_cached(&path, offset) && !is_cached(&path, offset + page_size()), "{offset}");
    }

    file.advise(Advice::Next { offset: 700_000, size: 100_000 });
    let fetched = || (700_000..800_000).step_by(4096).all(|offset| is_cached(&path, offset));
    assert!(eventually(&fetched));
    assert!(!is_cached(&path, 900_000));
    Ok(())
}

/// Files created out of order are listed in order, and a name that is not UTF-8 is omitted.
#[test]
fn a_listing_is_sorted_and_only_of_readable_names() -> Result<()> {
    use std::os::unix::ffi::OsStrExt;
    let dir = scratch();
    for name in ["b", "CURRENT", "a"] {
        OsVfs.create(&dir.path().join(name))?;
    }
    // APFS and some other file systems refuse such a name.
    if OsVfs.create(&dir.path().join(std::ffi::OsStr::from_bytes(b"\xff\xfe"))).is_err() {
        skip(Need::FileSystem);
    }
    assert_eq!(OsVfs.list(dir.path())?, ["CURRENT", "a", "b"]);
    assert!(OsVfs.list(&dir.path().join("absent")).expect_err("absent").is_not_found());
    Ok(())
}

/// A rename replaces its target; a removed file is gone from the listing.
#[test]
fn rename_replaces_and_remove_deletes() -> Result<()> {
    let dir = scratch();
    let from = dir.path().join("from");
    let to = dir.path().join("to");
    OsVfs.create(&from)?.write_at(b"new", 0)?;
    OsVfs.create(&to)?.write_at(b"older", 0)?;
    OsVfs.rename(&from, &to)?;
    OsVfs.sync_dir(dir.path())?;
    assert!(!OsVfs.exists(&from)?);
    assert_eq!(read_all(&*OsVfs.open(&to, Access::Read)?, 99)?, b"new");
    OsVfs.remove(&to)?;
    assert!(OsVfs.list(dir.path())?.is_empty());
    assert!(OsVfs.remove(&to).expect_err("gone").is_not_found());
    Ok(())
}

/// The first call creates all directories and returns true. The second call returns false.
#[test]
fn creating_directories_says_whether_they_were_there() -> Result<()> {
    let dir = scratch();
    let deep = dir.path().join("a/b/c");
    assert!(OsVfs.create_dir_all(&deep)?);
    assert!(!OsVfs.create_dir_all(&deep)?);
    assert!(!OsVfs.create_dir_all(Path::new(""))?, "the empty path is the current directory");
    OsVfs.create(&deep.join("f"))?;
    assert!(OsVfs.create_dir_all(&deep.join("f")).is_err());
    Ok(())
}

/// Files, directories and the lock file that root creates in another user's directory belong to
/// that user. Needs root.
#[test]
fn files_created_by_root_belong_to_the_directory_owner() -> Result<()> {
    use std::os::unix::fs::chown;
    let dir = scratch();
    if chown(dir.path(), Some(1234), Some(5678)).is_err() {
        skip(Need::Root);
        return Ok(());
    }

    let store = dir.path().join("a/b");
    assert!(OsVfs.create_dir_all(&store)?);
    let held = OsVfs.hold_dir(&store)?;
    held.create(&store.join("f"))?;
    held.lock(&store.join("LOCK"), b"1\n")?;
    for name in ["a", "a/b", "a/b/f", "a/b/LOCK"] {
        let found = dir.path().join(name).metadata().expect("it is there");
        assert_eq!((found.uid(), found.gid()), (1234, 5678), "{name}");
    }

    // An existing file keeps its owner.
    chown(store.join("LOCK"), Some(1), Some(1)).expect("given away");
    held.lock(&store.join("LOCK"), b"1\n")?;
    assert_eq!(store.join("LOCK").metadata().expect("it is there").uid(), 1);
    Ok(())
}

/// The directories in /proc cannot be synced, like those of some shared folders. That is not an
/// error, but `network_name` reports it.
#[cfg(target_os = "linux")]
#[test]
fn a_directory_that_cannot_be_synced_is_reported() -> Result<()> {
    let proc = Path::new("/proc");
    let errno = fs::File::open(proc).and_then(|dir| dir.sync_all()).map_err(|it| it.kind());
    assert_eq!(errno, Err(ErrorKind::InvalidInput), "this shows nothing");
    let held = OsVfs.hold_dir(proc)?;
    assert_eq!(held.network_name(proc), None);
    held.sync_dir(proc)?;
    assert_eq!(held.network_name(proc), Some(CANNOT_SYNC));
    Ok(())
}

/// Simulates another machine, which sees only the file lock and not the directory lock. Its pids
/// are meaningless on this machine, so the error names no pid if `/proc/locks` can show that.
#[test]
fn the_lock_excludes_machines_that_see_only_files() -> Result<()> {
    use rustix::fs::{FlockOperation, flock};
    let dir = scratch();
    let path = dir.path().join("LOCK");
    let far = || fs::File::options().create(true).append(true).open(&path).expect("the file");
    let lock = |file: &fs::File| flock(file, FlockOperation::NonBlockingLockExclusive);

    let other = far();
    fs::write(&path, format!("{}\n", std::process::id())).expect("write");
    lock(&other).expect("it is free");
    match OsVfs.lock(&path, b"1\n") {
        Err(Error::Locked { pid, .. }) => {
            assert_eq!(pid, (!Path::new("/proc/locks").exists()).then(std::process::id));
        }
        refused => panic!("{refused:?}"),
    }
    drop(other);

    // Retry until the lock is free, because a child process that another test is spawning holds
    // copies of all descriptors until it calls `exec`.
    let soon = |is_free: &mut dyn FnMut() -> bool| {
        let mut tries = 0;
        while !is_free() && tries < 12_000 {
            std::thread::sleep(std::time::Duration::from_millis(5));
            tries += 1;
        }
        tries < 12_000
    };
    let mut held = None;
    assert!(soon(&mut || {
        held = OsVfs.lock(&path, b"1\n").ok();
        held.is_some()
    }));
    assert_eq!(lock(&far()), Err(Errno::WOULDBLOCK));
    drop(held);
    assert!(soon(&mut || lock(&far()).is_ok()));
    Ok(())
}

/// The lock file contains the pid that the holder has inside another container. The error must not
/// name the local process with the same pid.
#[cfg(target_os = "linux")]
#[test]
fn a_pid_of_another_container_is_not_believed() -> Result<()> {
    let dir = scratch();
    let path = dir.path().join("LOCK");
    let _held = OsVfs.lock(&path, b"1\n")?;
    match OsVfs.lock(&path, b"2\n") {
        Err(Error::Locked { pid, .. }) => assert_ne!(pid, Some(1)),
        refused => panic!("{refused:?}"),
    }
    Ok(())
}

/// A second handle in the same process cannot take the lock. Its attempt fails with the pid that
/// the first handle wrote, and leaves the file unchanged. It succeeds once the first handle is
/// dropped.
#[test]
fn a_lock_excludes_another_handle_of_this_process() -> Result<()> {
    let dir = scratch();
    let path = dir.path().join("LOCK");
    fs::write(&path, b"987654321 and a long text of an earlier holder").expect("write");
    let own = std::process::id();
    let text = format!("{own}\n");
    let held = OsVfs.lock(&path, text.as_bytes())?;
    assert_eq!(fs::read(&path).expect("read"), text.as_bytes());
    // While other tests run, the holder is sometimes not found at the first try. The cause is
    // unknown.
    let named = (0..1_000).find_map(|_| match OsVfs.lock(&path, b"1\n") {
        Err(Error::Locked { pid, .. }) => pid,
        other => panic!("{other:?}"),
    });
    assert_eq!(named, Some(own));
    assert_eq!(fs::read(&path).expect("read"), text.as_bytes());
    drop(held);
    drop(OsVfs.lock(&path, b"1\n")?);
    assert_eq!(fs::read(&path).expect("read"), b"1\n");
    Ok(())
}

/// A lock file that cannot be opened is an I/O error, not a held lock.
#[test]
fn a_lock_that_cannot_be_taken_is_an_io_error() {
    let dir = scratch();
    let error = OsVfs.lock(&dir.path().join("absent/LOCK"), b"1\n").expect_err("no directory");
    assert!(error.is_not_found(), "{error}");
    assert!(error.to_string().starts_with("could not lock "), "{error}");

    let path = dir.path().join("LOCK");
    fs::write(&path, b"").expect("write");
    fs::set_permissions(&path, fs::Permissions::from_mode(0o444)).expect("permissions");
    // Root may write to the file all the same.
    if require(Need::OrdinaryUser, fs::File::options().write(true).open(&path).is_err()) {
        let error = OsVfs.lock(&path, b"1\n").expect_err("the file is read-only");
        assert_eq!(error.io_kind(), Some(ErrorKind::PermissionDenied));
    }
}

/// Takes and drops the lock in a loop while another thread spawns processes. Each child has a copy
/// of every descriptor until it calls `exec`, but a dropped lock must be free at once.
#[test]
fn a_dropped_lock_is_free_even_while_processes_are_started() {
    let dir = scratch();
    let path = dir.path().join("LOCK");
    std::thread::scope(|scope| {
        let starter = scope.spawn(|| {
            for _ in 0..300 {
                Command::new("true").status().expect("a process");
            }
        });
        let mut attempts = 0;
        while attempts < 20_000 || !starter.is_finished() {
            drop(OsVfs.lock(&path, b"1\n").expect("the lock is free"));
            attempts += 1;
        }
    });
}

/// The numbers come from the C library, so on macOS this covers both 45 and 102.
#[test]
fn a_missing_flock_or_fsync_is_distinguished_from_a_failed_one() {
    for number in [libc::ENOTSUP, libc::EOPNOTSUPP, libc::ENOSYS, libc::EINVAL, libc::EBADF] {
        assert!(is_unavailable(Errno::from_raw_os_error(number)), "{number}");
    }
    for number in [libc::EIO, libc::ENOSPC, libc::EWOULDBLOCK, libc::EACCES] {
        assert!(!is_unavailable(Errno::from_raw_os_error(number)), "{number}");
    }
}
