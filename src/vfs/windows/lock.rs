//! The lock of a store: a byte-range lock on the file `LOCK`.
//!
//! Windows enforces such locks on every read, so the locked byte lies far behind the owner's
//! process id. Windows cannot lock a directory. Instead, the file is opened without
//! `FILE_SHARE_DELETE`, so that it cannot be removed or replaced while it is locked.

use std::fs::{self, OpenOptions};
use std::io;
use std::os::windows::fs::{FileExt, OpenOptionsExt};
use std::path::Path;

use windows_sys::Win32::Foundation::ERROR_LOCK_VIOLATION;
use windows_sys::Win32::Storage::FileSystem::{FILE_SHARE_READ, FILE_SHARE_WRITE};

use super::{calls, has_code, removal, retry};
use crate::vfs::{Lock, pid_in};

/// The offset of the locked byte.
const LOCKED_OFFSET: u32 = 1 << 30;

/// The lock of a store. It is released when dropped, or when the process ends.
#[derive(Debug)]
pub(super) struct OsLock(fs::File);

/// Locks `path` and writes `content` into it. If another handle holds the lock, the inner error is
/// the process id in the file.
pub(super) fn take(path: &Path, content: &[u8]) -> io::Result<Result<OsLock, Option<u32>>> {
    let mut options = OpenOptions::new();
    options
        .read(true)
        .write(true)
        .create(true)
        .truncate(false)
        .share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
    let file = retry(|| options.open(path))?;
    let lock = match lock_file(file)? {
        Ok(lock) => lock,
        Err(pid) => return Ok(Err(pid)),
    };
    let OsLock(file) = &lock;

    // The process id is only informational, and a store on a full disk must still open.
    let _ = file.seek_write(content, 0).and_then(|size| file.set_len(size as u64));
    if let Some(dir) = path.parent() {
        removal::sweep(dir);
    }
    Ok(Ok(lock))
}

/// Locks an open file. If another handle holds the lock, the inner error is the process id in the file.
pub(super) fn lock_file(file: fs::File) -> io::Result<Result<OsLock, Option<u32>>> {
    if let Err(error) = calls::lock_byte(&file, LOCKED_OFFSET) {
        let mut text = [0; 32];
        let pid = file.seek_read(&mut text, 0).ok().and_then(|size| pid_in(&text[..size]));
        return if has_code(&error, &[ERROR_LOCK_VIOLATION]) { Ok(Err(pid)) } else { Err(error) };
    }
    Ok(Ok(OsLock(file)))
}

impl Lock for OsLock {}

impl Drop for OsLock {
    fn drop(&mut self) {
        // Windows may take a while to release the locks of a handle that is only closed.
        calls::unlock_byte(&self.0, LOCKED_OFFSET);
    }
}
