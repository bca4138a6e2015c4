use std::thread;
use std::time::Duration;

use super::*;
use crate::vfs::{Fill, read_all};

fn content(path: &Path) -> Result<Vec<u8>> {
    read_all(&*OsVfs.open(path, Access::Read)?, u64::MAX)
}

#[test]
fn a_removed_file_stays_readable_and_its_name_is_free_at_once() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("000007.sst");
    OsVfs.create(&path)?.write_at(b"old", 0)?;
    let reader = OsVfs.open(&path, Access::Read)?;
    reader.sync()?;
    assert!(reader.is_in_place()?);
    OsVfs.remove(&path)?;
    assert!(OsVfs.list(dir.path())?.is_empty() && !reader.is_in_place()?);
    OsVfs.create(&path)?.write_at(b"new", 0)?;
    assert_eq!((read_all(&*reader, 9)?, content(&path)?), (b"old".into(), b"new".into()));
    assert!(!reader.is_in_place()?);
    drop(reader);
    OsVfs.remove(&path)?;
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    Ok(())
}

/// The other handle shares nothing, as a virus scanner's handle may.
#[test]
fn calls_wait_for_a_program_that_briefly_holds_the_file() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let [current, next] = ["CURRENT", "CURRENT.tmp"].map(|name| dir.path().join(name));
    let scan_current = || {
        let held = OpenOptions::new().read(true).share_mode(0).open(&current).unwrap();
        thread::spawn(move || {
            thread::sleep(Duration::from_millis(100));
            drop(held);
        });
    };
    drop(OsVfs.create(&current)?);
    OsVfs.create(&next)?.write_at(b"next", 0)?;
    scan_current();
    OsVfs.rename(&next, &current)?;
    scan_current();
    assert_eq!(content(&current)?, b"next");
    scan_current();
    OsVfs.remove(&current)?;
    assert!(!OsVfs.exists(&current)?);
    Ok(())
}

#[test]
fn a_lock_names_its_holder_and_its_file_cannot_be_removed() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("LOCK");
    let left = dir.path().join(".beachdb-removed-1");
    fs::write(&left, "left by a killed process").unwrap();
    let lock = OsVfs.lock(&path, b"4711\n")?;
    assert!(matches!(OsVfs.lock(&path, b"1\n"), Err(Error::Locked { pid: Some(4711), .. })));
    assert!(fs::remove_file(&path).is_err() && !left.exists());
    drop(lock);
    let _lock = OsVfs.lock(&path, b"1\n")?;
    assert_eq!(content(&path)?, b"1\n");
    Ok(())
}

#[test]
fn both_kinds_of_allocation_add_zeros_and_links_share_an_identity() -> Result<()> {
    let dir = tempfile::tempdir().unwrap();
    let [path, link, other] = ["größe", "link", "other"].map(|name| dir.path().join(name));
    let file = OsVfs.create(&path)?;
    file.write_at(b"head", 0)?;
    file.allocate(70_000, Fill::Zeros)?;
    file.allocate(80_000, Fill::Reserve)?;
    OsVfs.link(&path, &link)?;
    OsVfs.sync_dir(dir.path())?;
    assert_eq!(content(&link)?, [&b"head"[..], &[0; 79_996]].concat());
    drop(OsVfs.create(&other)?);
    assert_eq!(OsVfs::identity_of(&path), OsVfs::identity_of(&link));
    assert_ne!(OsVfs::identity_of(&path), OsVfs::identity_of(&other));
    assert!(OsVfs.space(dir.path()).is_some_and(|(free, total)| 0 < free && free <= total));
    assert_eq!(OsVfs.list(&path).unwrap_err().io_kind(), Some(ErrorKind::NotADirectory));
    Ok(())
}
