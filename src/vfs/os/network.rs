//! Detects network file systems, on which locks and fsync may be unreliable.

use std::os::fd::AsFd;

/// The magic numbers of file systems that are, or may be, on another machine: see `statfs(2)`.
#[cfg(any(target_os = "linux", target_os = "android"))]
const NETWORKS: [(u32, &str); 13] = [
    (0x0000_6969, "nfs"),
    (0x0000_517b, "smb"),
    (0xff53_4d42, "cifs"),
    (0xfe53_4d42, "smb2"),
    (0x0102_1997, "9p"),
    (0x5346_414f, "afs"),
    (0x6b41_4653, "afs"),
    (0x7375_7245, "coda"),
    (0x00c3_6400, "ceph"),
    (0x0bd0_0bd0, "lustre"),
    (0x4750_4653, "gpfs"),
    (0x786f_4256, "vboxsf"),
    (0x6573_5546, "fuse"),
];

/// The name of the network file system that a file is, or may be, on.
#[cfg(any(target_os = "linux", target_os = "android"))]
pub(super) fn network(file: impl AsFd) -> Option<&'static str> {
    let kind = rustix::fs::fstatfs(file).ok()?.f_type;
    // The magic numbers have 32 bits, although the type of `f_type` varies by platform.
    NETWORKS.iter().find(|(magic, _)| *magic == kind as u32).map(|(_, name)| *name)
}

#[cfg(target_vendor = "apple")]
pub(super) fn network(file: impl AsFd) -> Option<&'static str> {
    let is_local = rustix::fs::fstatfs(file).ok()?.f_flags & libc::MNT_LOCAL as u32 != 0;
    (!is_local).then_some("remote mount")
}

#[cfg(not(any(target_os = "linux", target_os = "android", target_vendor = "apple")))]
pub(super) fn network(_: impl AsFd) -> Option<&'static str> {
    Some("unknown")
}
