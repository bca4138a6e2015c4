//! Extends a file with allocated space, by preallocation or by writing zeros.

use std::os::unix::fs::FileExt;
use std::{fs, io};

use rustix::io::retry_on_intr;

use super::is_unsupported;

/// The size and alignment of each write that fills a file with zeros.
///
/// Larger writes would leave large folios in the page cache, which slow down later small writes.
const ZEROS_SIZE: u64 = 4096;

/// Extends a file of `from` bytes to `to` bytes. Falls back to writing zeros if the file system
/// cannot preallocate.
pub(super) fn reserve(file: &fs::File, from: u64, to: u64) -> io::Result<()> {
    reserve_with(preallocate, file, from, to)
}

/// Writes zeros to `from..to`, each write up to the next multiple of [`ZEROS_SIZE`].
pub(super) fn write_zeros(file: &fs::File, from: u64, to: u64) -> io::Result<()> {
    let zeros = [0; ZEROS_SIZE as usize];
    let mut offset = from;
    while offset < to {
        let end = (offset / ZEROS_SIZE + 1).saturating_mul(ZEROS_SIZE).min(to);
        file.write_all_at(&zeros[..(end - offset) as usize], offset)?;
        offset = end;
    }
    Ok(())
}

/// Like [`reserve`], with the system call as a parameter so that a test can make it fail.
fn reserve_with(
    preallocate: impl Fn(&fs::File, u64, u64) -> rustix::io::Result<()>,
    file: &fs::File,
    from: u64,
    to: u64,
) -> io::Result<()> {
    match retry_on_intr(|| preallocate(file, from, to)) {
        Err(errno) if is_unsupported(errno) => write_zeros(file, from, to),
        reserved => reserved.map_err(io::Error::from),
    }
}

#[cfg(any(target_os = "linux", target_os = "android"))]
fn preallocate(file: &fs::File, from: u64, to: u64) -> rustix::io::Result<()> {
    rustix::fs::fallocate(file, rustix::fs::FallocateFlags::empty(), from, to - from)
}

/// `F_PREALLOCATE` adds space after the file's last block. `rustix::fs::fallocate` requests the
/// whole new size there, which would reserve the existing part of the file a second time.
#[cfg(target_vendor = "apple")]
#[expect(unsafe_code, reason = "rustix cannot call `F_PREALLOCATE` with an exact size")]
fn preallocate(file: &fs::File, from: u64, to: u64) -> rustix::io::Result<()> {
    use rustix::io::Errno;
    use std::os::fd::AsRawFd;

    let mut request = libc::fstore_t {
        fst_flags: libc::F_ALLOCATEALL,
        fst_posmode: libc::F_PEOFPOSMODE,
        fst_offset: 0,
        fst_length: i64::try_from(to - from).map_err(|_| Errno::FBIG)?,
        fst_bytesalloc: 0,
    };
    // SAFETY: the descriptor is open, and `F_PREALLOCATE` accesses one `fstore_t`, only during the
    // call.
    if unsafe { libc::fcntl(file.as_raw_fd(), libc::F_PREALLOCATE, &raw mut request) } == -1 {
        return Err(match Errno::from_io_error(&io::Error::last_os_error()) {
            // Some versions of APFS reject valid requests with `EINVAL`.
            Some(Errno::INVAL) | None => Errno::NOTSUP,
            Some(errno) => errno,
        });
    }
    // `F_PREALLOCATE` does not change the file's size.
    rustix::fs::ftruncate(file, to)
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
fn preallocate(_file: &fs::File, _from: u64, _to: u64) -> rustix::io::Result<()> {
    Err(rustix::io::Errno::NOTSUP)
}

#[cfg(test)]
mod tests {
    use rustix::io::Errno;

    use super::*;

    /// The replacement for the system call never extends the file, so any growth is written zeros.
    #[test]
    fn zeros_are_written_only_if_the_file_system_cannot_preallocate() -> io::Result<()> {
        for (answer, is_ok, size) in [
            (Ok(()), true, 4),
            (Err(Errno::NOTSUP), true, 10_000),
            (Err(Errno::OPNOTSUPP), true, 10_000),
            (Err(Errno::NOSYS), true, 10_000),
            (Err(Errno::NOSPC), false, 4),
        ] {
            let file = tempfile::NamedTempFile::new()?;
            file.as_file().write_all_at(b"head", 0)?;
            let reserved = reserve_with(|_, _, _| answer, file.as_file(), 4, 10_000);
            assert_eq!(reserved.is_ok(), is_ok, "{answer:?}");
            let mut expected = b"head".to_vec();
            expected.resize(size, 0);
            assert_eq!(fs::read(file.path())?, expected, "{answer:?}");
        }
        Ok(())
    }
}
