//! Safe wrappers for the file system calls that the standard library does not offer.
#![expect(unsafe_code, reason = "these calls have no safe wrappers")]

use std::os::windows::ffi::OsStrExt;
use std::os::windows::io::{AsRawHandle, FromRawHandle};
use std::path::Path;
use std::{fs, io, ptr};

use windows_sys::Win32::Foundation::{GENERIC_WRITE, INVALID_HANDLE_VALUE};
use windows_sys::Win32::Storage::FileSystem::{
    BY_HANDLE_FILE_INFORMATION, FILE_ID_INFO, FILE_SHARE_DELETE, FILE_SHARE_READ, FILE_SHARE_WRITE,
    FileIdInfo, GetDiskFreeSpaceExW, GetDriveTypeW, GetFileInformationByHandle,
    GetFileInformationByHandleEx, GetVolumePathNameW, LockFile, ReOpenFile, UnlockFile,
};
use windows_sys::Win32::System::WindowsProgramming::DRIVE_REMOTE;

fn check(result: i32) -> io::Result<()> {
    if result == 0 { Err(io::Error::last_os_error()) } else { Ok(()) }
}

/// Returns a directory's path as these calls need it: in UTF-16, with a final backslash and a zero.
fn wide(dir: &Path) -> Vec<u16> {
    dir.join("").as_os_str().encode_wide().chain([0]).collect()
}

/// Locks one byte exclusively, without waiting.
pub(super) fn lock_byte(file: &fs::File, offset: u32) -> io::Result<()> {
    // SAFETY: the handle is open, and the other arguments are numbers.
    check(unsafe { LockFile(file.as_raw_handle(), offset, 0, 1, 0) })
}

pub(super) fn unlock_byte(file: &fs::File, offset: u32) {
    // SAFETY: as in `lock_byte`.
    unsafe { UnlockFile(file.as_raw_handle(), offset, 0, 1, 0) };
}

/// Opens the same file again with write access, even if it has been renamed.
pub(super) fn reopen_for_writing(file: &fs::File) -> io::Result<fs::File> {
    let share = FILE_SHARE_READ | FILE_SHARE_WRITE | FILE_SHARE_DELETE;
    // SAFETY: the handle is open, and nothing else owns the new handle.
    unsafe {
        match ReOpenFile(file.as_raw_handle(), GENERIC_WRITE, share, 0) {
            INVALID_HANDLE_VALUE => Err(io::Error::last_os_error()),
            handle => Ok(fs::File::from_raw_handle(handle)),
        }
    }
}

/// Returns the serial number of a file's volume, and the file's id on that volume.
pub(super) fn identity(file: &fs::File) -> io::Result<(u64, u128)> {
    let handle = file.as_raw_handle();

    // ReFS needs the 128-bit id, but FAT offers only the older 64-bit id.
    let mut long = FILE_ID_INFO::default();
    let size = size_of::<FILE_ID_INFO>() as u32;
    // SAFETY: the handle is open, and the call writes at most `size` bytes.
    if unsafe { GetFileInformationByHandleEx(handle, FileIdInfo, (&raw mut long).cast(), size) }
        != 0
    {
        return Ok((long.VolumeSerialNumber, u128::from_le_bytes(long.FileId.Identifier)));
    }

    let short = information(file)?;
    let id = u128::from(short.nFileIndexHigh) << 32 | u128::from(short.nFileIndexLow);
    Ok((short.dwVolumeSerialNumber.into(), id))
}

/// Returns a file's basic metadata, such as the number of its hard links.
pub(super) fn information(file: &fs::File) -> io::Result<BY_HANDLE_FILE_INFORMATION> {
    let mut found = BY_HANDLE_FILE_INFORMATION::default();
    // SAFETY: the handle is open, and the call fills exactly this structure.
    check(unsafe { GetFileInformationByHandle(file.as_raw_handle(), &raw mut found) })?;
    Ok(found)
}

/// Returns the space that this user may still use, and the total space, in bytes.
pub(super) fn space(dir: &Path) -> Option<(u64, u64)> {
    let dir = wide(dir);
    let mut free = 0;
    let mut total = 0;
    // SAFETY: the path ends with a zero, and the last pointer may be null.
    let result = unsafe {
        GetDiskFreeSpaceExW(dir.as_ptr(), &raw mut free, &raw mut total, ptr::null_mut())
    };
    check(result).ok().map(|()| (free, total))
}

/// Whether an absolute path is on a network drive.
pub(super) fn is_remote(path: &Path) -> bool {
    let path = wide(path);
    let mut root = vec![0; path.len() + 1];
    // SAFETY: both strings end with a zero, and `root` has the stated size.
    unsafe {
        GetVolumePathNameW(path.as_ptr(), root.as_mut_ptr(), root.len() as u32) != 0
            && GetDriveTypeW(root.as_ptr()) == DRIVE_REMOTE
    }
}
