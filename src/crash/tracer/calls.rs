//! Decodes the numbers and arguments of system calls.

use std::ffi::c_long;

use super::tracee::Tracee;

/// The kernel's `AUDIT_ARCH_*` value for this build. It is `None` on an architecture where the
/// tracer can find kill points, but cannot make a call fail or recognise a foreign call.
pub(crate) const NATIVE_ARCHITECTURE: Option<u32> = if cfg!(target_arch = "x86_64") {
    Some(0xc000_003e)
} else if cfg!(target_arch = "aarch64") {
    Some(0xc000_00b7)
} else {
    None
};
const I386: u32 = 0x4000_0003;
const ARM: u32 = 0x4000_0028;

/// The x32 ABI has the architecture of x86-64, and sets this bit in the number of each call.
pub(super) const X32_BIT: u64 = 1 << 30;

/// The `ioctl` requests `FICLONE` and `FICLONERANGE`.
const REFLINK_REQUESTS: [i32; 2] = [0x4004_9409, 0x4020_940d];

/// All three flags of `sync_file_range`.
const WRITE_AND_WAIT: i32 = 7;

/// The verb of a call that sets or removes an extended attribute with a program's own data.
pub(crate) const SET_EXTENDED_ATTRIBUTE: &str = "setxattr";

type CallTable = &'static [(c_long, &'static str)];

/// The system calls that change a file or a directory, or send output. Crash tests kill a process
/// only at these calls. Stores to a memory-mapped file are visible too, but involve no system call.
const CHANGING_CALLS: CallTable = &[
    (libc::SYS_write, "write"),
    (libc::SYS_writev, "writev"),
    (libc::SYS_pwrite64, "pwrite64"),
    (libc::SYS_pwritev, "pwritev"),
    (libc::SYS_pwritev2, "pwritev2"),
    (libc::SYS_sendto, "sendto"),
    (libc::SYS_sendmsg, "sendmsg"),
    (libc::SYS_sendmmsg, "sendmmsg"),
    (libc::SYS_sendfile, "sendfile"),
    (libc::SYS_splice, "splice"),
    (libc::SYS_vmsplice, "vmsplice"),
    (libc::SYS_tee, "tee"),
    (libc::SYS_fsync, "fsync"),
    (libc::SYS_fdatasync, "fdatasync"),
    (libc::SYS_sync, "sync"),
    (libc::SYS_syncfs, "syncfs"),
    (libc::SYS_fallocate, "fallocate"),
    (libc::SYS_truncate, "truncate"),
    (libc::SYS_ftruncate, "ftruncate"),
    (libc::SYS_copy_file_range, "copy_file_range"),
    (libc::SYS_msync, "msync"),
    (libc::SYS_io_submit, "io_submit"),
    (libc::SYS_openat, "openat"),
    (libc::SYS_openat2, "openat2"),
    (libc::SYS_mkdirat, "mkdirat"),
    (libc::SYS_mknodat, "mknodat"),
    (libc::SYS_linkat, "linkat"),
    (libc::SYS_symlinkat, "symlinkat"),
    (libc::SYS_unlinkat, "unlinkat"),
    (libc::SYS_renameat2, "renameat2"),
];

/// The changing calls that only some architectures have.
#[cfg(target_arch = "x86_64")]
const ARCHITECTURE_CALLS: CallTable = &[
    (libc::SYS_renameat, "renameat"),
    (libc::SYS_sync_file_range, "sync_file_range"),
    (libc::SYS_open, "open"),
    (libc::SYS_creat, "creat"),
    (libc::SYS_mkdir, "mkdir"),
    (libc::SYS_mknod, "mknod"),
    (libc::SYS_link, "link"),
    (libc::SYS_symlink, "symlink"),
    (libc::SYS_unlink, "unlink"),
    (libc::SYS_rmdir, "rmdir"),
    (libc::SYS_rename, "rename"),
];
// The `libc` crate does not define these two numbers for every C library.
#[cfg(target_arch = "aarch64")]
const ARCHITECTURE_CALLS: CallTable = &[(38, "renameat"), (84, "sync_file_range")];
#[cfg(not(any(target_arch = "x86_64", target_arch = "aarch64")))]
const ARCHITECTURE_CALLS: CallTable = &[];

/// The changing calls that set the permissions, the owner, the times or an extended attribute.
const ATTRIBUTE_CALLS: CallTable = &[
    (libc::SYS_fchmod, "fchmod"),
    (libc::SYS_fchmodat, "fchmodat"),
    // New calls have the same number on every architecture.
    (452, "fchmodat2"),
    (463, "setxattrat"),
    (466, "removexattrat"),
    (libc::SYS_fchown, "fchown"),
    (libc::SYS_fchownat, "fchownat"),
    (libc::SYS_utimensat, "utimensat"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chmod, "chmod"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_chown, "chown"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_lchown, "lchown"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utime, "utime"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_utimes, "utimes"),
    #[cfg(target_arch = "x86_64")]
    (libc::SYS_futimesat, "futimesat"),
    (libc::SYS_setxattr, "setxattr"),
    (libc::SYS_lsetxattr, "lsetxattr"),
    (libc::SYS_fsetxattr, "fsetxattr"),
    (libc::SYS_removexattr, "removexattr"),
    (libc::SYS_lremovexattr, "lremovexattr"),
    (libc::SYS_fremovexattr, "fremovexattr"),
];

/// The calls that are no kill points, but that a record of the changes must take into account.
const PREPARING_CALLS: CallTable = &[
    #[cfg(target_pointer_width = "64")]
    (libc::SYS_mmap, "mmap"),
    (libc::SYS_mprotect, "mprotect"),
    #[cfg(any(target_arch = "x86_64", target_arch = "aarch64"))]
    (libc::SYS_pkey_mprotect, "pkey_mprotect"),
    (libc::SYS_madvise, "madvise"),
    (libc::SYS_ioctl, "ioctl"),
    (libc::SYS_io_uring_setup, "io_uring_setup"),
];

const NATIVE_TABLES: [CallTable; 4] =
    [CHANGING_CALLS, ARCHITECTURE_CALLS, ATTRIBUTE_CALLS, PREPARING_CALLS];

/// The kill points of 32-bit programs on a 64-bit system. These calls have the same numbers on x86
/// and on Arm.
const CALLS_32_BIT: CallTable = &[
    (4, "write"),
    (5, "open"),
    (8, "creat"),
    (9, "link"),
    (10, "unlink"),
    (38, "rename"),
    (39, "mkdir"),
    (40, "rmdir"),
    (83, "symlink"),
    (93, "ftruncate"),
    (118, "fsync"),
    (146, "writev"),
    (148, "fdatasync"),
    (181, "pwrite64"),
    (194, "ftruncate"),
];

/// A system call at its entry, as the kernel reports it.
#[derive(Clone, Debug)]
pub(crate) struct RawCall {
    pub(crate) thread: Tracee,
    pub(super) architecture: u32,
    pub(super) number: u64,
    pub(super) arguments: [u64; 6],
}

/// A path in a thread's memory, and the descriptor of the directory that it is relative to.
#[derive(Clone, Copy, Debug)]
pub(crate) struct PathArgument {
    pub(super) directory: i32,
    pub(super) address: u64,
    /// Whether the directory also stands for the root, as with `RESOLVE_IN_ROOT`.
    pub(super) is_in_root: bool,
}

/// What a system call asks for. An `i32` without a name is a file descriptor.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Operation {
    Write(WriteRequest),
    /// Writes to a socket or a pipe, and never to a file.
    Send(i32),
    /// Opens a file with `O_CREAT` or `O_TRUNC`.
    Open {
        path: PathArgument,
        truncates: bool,
    },
    /// Creates one name.
    CreateName(PathArgument),
    RemoveName {
        path: PathArgument,
        is_directory: bool,
    },
    /// Changes the permissions, the owner or the times of a file. The verb is `chmod`, `chown`,
    /// `utime` or [`SET_EXTENDED_ATTRIBUTE`]. A path at address 0, or an empty one, stands for its directory descriptor.
    SetAttributes {
        verb: &'static str,
        path: PathArgument,
        follows_link: bool,
    },
    Link {
        from: PathArgument,
        to: PathArgument,
        follows_link: bool,
    },
    Rename {
        from: PathArgument,
        to: PathArgument,
        /// The `RENAME_*` flags.
        flags: u32,
    },
    TruncatePath(PathArgument),
    Truncate(i32),
    Allocate {
        descriptor: i32,
        mode: i32,
        offset: u64,
        size: u64,
    },
    SyncFile(i32),
    /// Syncs the file system of a descriptor, or all file systems.
    SyncFileSystem(Option<i32>),
    /// `msync`, which promises something only if it waits.
    SyncMemory {
        address: u64,
        size: u64,
        waits: bool,
    },
    /// `sync_file_range`. A size of 0 means the rest of the file.
    StartWriteback {
        descriptor: i32,
        offset: u64,
        size: u64,
        /// Whether the call returns only when every dirty page of the range has been written.
        waits: bool,
    },
    /// Submits `count` requests for Linux AIO. `address` points to an array of their addresses.
    SubmitAio {
        count: u64,
        address: u64,
    },
    SetUpIoUring,
    /// Creates a shared mapping of a file.
    MapShared(i32),
    /// Makes mapped memory writable.
    AllowStores,
    /// Punches a hole into the files that are mapped in this memory (`MADV_REMOVE`).
    RemoveMemory {
        address: u64,
        size: u64,
    },
    /// Makes the file share the blocks of another.
    Reflink(i32),
}

/// A call that writes to a descriptor, which may be a file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct WriteRequest {
    pub(crate) descriptor: i32,
    /// The offset to write at, or `None` for the position of the descriptor.
    pub(crate) offset: Option<u64>,
    /// The `RWF_*` flags.
    pub(crate) flags: i32,
    pub(crate) source: WriteSource,
}

/// Where the bytes of a write come from.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteSource {
    /// A buffer of this size, which is the third argument.
    Buffer(u64),
    /// An array of `iovec` at the address in the second argument. The third argument is the count.
    Vectors { address: u64, count: u64 },
    /// Another descriptor, at `offset` or at its position. `size` is the argument at `size_index`.
    Descriptor { descriptor: i32, offset: Option<u64>, size: u64, size_index: usize },
}

/// The size of an `iovec`, which holds an address and then a size.
pub(super) const VECTOR_SIZE: u64 = 16;

/// The names of the calls that can be kill points.
pub(super) fn names() -> impl Iterator<Item = &'static str> {
    [CHANGING_CALLS, ARCHITECTURE_CALLS, ATTRIBUTE_CALLS]
        .into_iter()
        .flatten()
        .map(|(_, name)| *name)
}

/// The arguments without which a call cannot affect a file.
#[derive(Clone, Copy)]
pub(super) enum Condition {
    Always,
    /// The argument at `index` has one of these bits.
    AnyBit {
        index: u32,
        bits: i32,
    },
    OneOf {
        index: u32,
        values: &'static [i32],
    },
}

/// Returns the number of each native call that [`RawCall::decode`] knows, and when it can have an effect.
pub(super) fn native_calls() -> impl Iterator<Item = (c_long, Condition)> {
    NATIVE_TABLES.into_iter().flatten().map(|&(number, name)| {
        let condition = match name {
            "open" => Condition::AnyBit { index: 1, bits: libc::O_CREAT | libc::O_TRUNC },
            "openat" => Condition::AnyBit { index: 2, bits: libc::O_CREAT | libc::O_TRUNC },
            "mmap" => Condition::AnyBit { index: 3, bits: libc::MAP_SHARED },
            "mprotect" | "pkey_mprotect" => Condition::AnyBit { index: 2, bits: libc::PROT_WRITE },
            "madvise" => Condition::OneOf { index: 2, values: &[libc::MADV_REMOVE] },
            "ioctl" => Condition::OneOf { index: 1, values: &REFLINK_REQUESTS },
            _ => Condition::Always,
        };
        (number, condition)
    })
}

impl RawCall {
    /// Whether the call uses the conventions of another architecture, such as 32-bit x86.
    pub(crate) fn is_foreign(&self) -> bool {
        NATIVE_ARCHITECTURE.is_some_and(|native| {
            self.architecture != native || (X32_BIT..2 * X32_BIT).contains(&self.number)
        })
    }

    /// Returns the kernel's name for the call and its meaning, or `None` if the call cannot affect
    /// any file. For a foreign call, only descriptors and paths are reliable.
    pub(crate) fn decode(&self) -> Option<(&'static str, Operation)> {
        let name = self.name()?;
        Some((name, self.operation(name)?))
    }

    fn name(&self) -> Option<&'static str> {
        let tables: &[CallTable] = match self.architecture {
            _ if !self.is_foreign() => &NATIVE_TABLES,
            I386 | ARM => &[CALLS_32_BIT],
            _ => return (self.number == X32_BIT + 1).then_some("write"),
        };
        let mut calls = tables.iter().copied().flatten();
        calls.find(|(number, _)| *number as u64 == self.number).map(|(_, name)| *name)
    }

    fn operation(&self, name: &str) -> Option<Operation> {
        let arguments = &self.arguments;

        // These helpers interpret the argument at an index.
        let int = |index: usize| arguments[index] as i32;
        let relative_to =
            |directory, address| PathArgument { directory, address, is_in_root: false };
        let path = |index: usize| relative_to(libc::AT_FDCWD, arguments[index]);
        let path_at = |index: usize| relative_to(int(index), arguments[index + 1]);
        let pointed_to = |index: usize| match arguments[index] {
            0 => None,
            address => self.thread.read_bytes(address).map(u64::from_ne_bytes),
        };

        // These helpers build the operations that several calls share.
        let write = |descriptor: i32, offset: Option<u64>, flags: i32, source: WriteSource| {
            Operation::Write(WriteRequest { descriptor, offset, flags, source })
        };
        let buffer = WriteSource::Buffer(arguments[2]);
        let vectors = WriteSource::Vectors { address: arguments[1], count: arguments[2] };
        let copy = |descriptor: i32, offset: Option<u64>, size_index: usize| {
            WriteSource::Descriptor { descriptor, offset, size: arguments[size_index], size_index }
        };
        let set_attributes =
            |verb: &'static str, path: PathArgument, flags: i32| Operation::SetAttributes {
                verb,
                path,
                follows_link: flags & libc::AT_SYMLINK_NOFOLLOW == 0,
            };
        let own_file = relative_to(int(0), 0);
        // `sed -i` and `cp -p` set a file's permissions through its access control list.
        let set_extended = |path: PathArgument, flags: i32, name_index: usize| {
            let name = self.thread.read_path(relative_to(0, arguments[name_index]))?;
            let name = name.to_string_lossy();
            let is_permission = name.starts_with("system.") || name == "security.selinux";
            let verb = if is_permission { "chmod" } else { SET_EXTENDED_ATTRIBUTE };
            Some(set_attributes(verb, path, flags))
        };
        let open = |path: PathArgument, flags: i32| {
            let truncates = flags & (libc::O_TRUNC | libc::O_EXCL) == libc::O_TRUNC;
            (flags & (libc::O_CREAT | libc::O_TRUNC) != 0)
                .then_some(Operation::Open { path, truncates })
        };

        Some(match name {
            "write" => write(int(0), None, 0, buffer),
            "writev" => write(int(0), None, 0, vectors),
            "pwrite64" => write(int(0), Some(arguments[3]), 0, buffer),
            "pwritev" => write(int(0), Some(arguments[3]), 0, vectors),
            "pwritev2" => {
                // An offset of -1 stands for the position of the descriptor.
                let offset = (arguments[3] != u64::MAX).then_some(arguments[3]);
                write(int(0), offset, int(5), vectors)
            }
            "sendfile" => write(int(0), None, 0, copy(int(1), pointed_to(2), 3)),
            "splice" | "copy_file_range" => {
                write(int(2), pointed_to(3), 0, copy(int(0), pointed_to(1), 4))
            }
            "sendto" | "sendmsg" | "sendmmsg" | "vmsplice" => Operation::Send(int(0)),
            "tee" => Operation::Send(int(1)),
            "creat" => open(path(0), libc::O_CREAT | libc::O_TRUNC)?,
            "open" => open(path(0), int(1))?,
            "openat" => open(path_at(0), int(2))?,
            // `struct open_how` has three fields of 8 bytes: the flags, the mode and `resolve`.
            "openat2" => {
                let resolve = self.thread.read_bytes(arguments[2].checked_add(16)?)?;
                let is_in_root = u64::from_ne_bytes(resolve) & libc::RESOLVE_IN_ROOT != 0;
                open(PathArgument { is_in_root, ..path_at(0) }, pointed_to(2)? as i32)?
            }
            "mkdir" | "mknod" => Operation::CreateName(path(0)),
            "mkdirat" | "mknodat" => Operation::CreateName(path_at(0)),
            "symlink" => Operation::CreateName(path(1)),
            "symlinkat" => Operation::CreateName(path_at(1)),
            "unlink" => Operation::RemoveName { path: path(0), is_directory: false },
            "rmdir" => Operation::RemoveName { path: path(0), is_directory: true },
            "unlinkat" => Operation::RemoveName {
                path: path_at(0),
                is_directory: int(2) & libc::AT_REMOVEDIR != 0,
            },
            "link" => Operation::Link { from: path(0), to: path(1), follows_link: false },
            "linkat" => Operation::Link {
                from: path_at(0),
                to: path_at(2),
                follows_link: int(4) & libc::AT_SYMLINK_FOLLOW != 0,
            },
            "rename" => Operation::Rename { from: path(0), to: path(1), flags: 0 },
            "renameat" => Operation::Rename { from: path_at(0), to: path_at(2), flags: 0 },
            "renameat2" => {
                Operation::Rename { from: path_at(0), to: path_at(2), flags: arguments[4] as u32 }
            }
            "chmod" => set_attributes("chmod", path(0), 0),
            "fchmod" => set_attributes("chmod", own_file, 0),
            "fchmodat" => set_attributes("chmod", path_at(0), 0),
            "fchmodat2" => set_attributes("chmod", path_at(0), int(3)),
            "chown" => set_attributes("chown", path(0), 0),
            "lchown" => set_attributes("chown", path(0), libc::AT_SYMLINK_NOFOLLOW),
            "fchown" => set_attributes("chown", own_file, 0),
            "fchownat" => set_attributes("chown", path_at(0), int(4)),
            "utime" | "utimes" => set_attributes("utime", path(0), 0),
            "futimesat" => set_attributes("utime", path_at(0), 0),
            "utimensat" => set_attributes("utime", path_at(0), int(3)),
            "setxattr" | "removexattr" => set_extended(path(0), 0, 1)?,
            "lsetxattr" | "lremovexattr" => set_extended(path(0), libc::AT_SYMLINK_NOFOLLOW, 1)?,
            "fsetxattr" | "fremovexattr" => set_extended(own_file, 0, 1)?,
            "setxattrat" | "removexattrat" => set_extended(path_at(0), int(2), 3)?,
            "truncate" => Operation::TruncatePath(path(0)),
            "ftruncate" => Operation::Truncate(int(0)),
            "fallocate" => Operation::Allocate {
                descriptor: int(0),
                mode: int(1),
                offset: arguments[2],
                size: arguments[3],
            },
            "fsync" | "fdatasync" => Operation::SyncFile(int(0)),
            "sync" => Operation::SyncFileSystem(None),
            "syncfs" => Operation::SyncFileSystem(Some(int(0))),
            "msync" => Operation::SyncMemory {
                address: arguments[0],
                size: arguments[1],
                waits: int(2) & libc::MS_SYNC != 0,
            },
            "sync_file_range" => Operation::StartWriteback {
                descriptor: int(0),
                offset: arguments[1],
                size: arguments[2],
                waits: int(3) == WRITE_AND_WAIT,
            },
            "io_submit" => Operation::SubmitAio { count: arguments[1], address: arguments[2] },
            "io_uring_setup" => Operation::SetUpIoUring,
            "mmap" if int(3) & (libc::MAP_SHARED | libc::MAP_ANONYMOUS) == libc::MAP_SHARED => {
                Operation::MapShared(int(4))
            }
            "mprotect" | "pkey_mprotect" if int(2) & libc::PROT_WRITE != 0 => {
                Operation::AllowStores
            }
            "madvise" if int(2) == libc::MADV_REMOVE => {
                Operation::RemoveMemory { address: arguments[0], size: arguments[1] }
            }
            "ioctl" if REFLINK_REQUESTS.contains(&int(1)) => Operation::Reflink(int(0)),
            _ => return None,
        })
    }
}

#[cfg(all(test, target_arch = "x86_64"))]
mod tests {
    use super::*;

    /// On 32-bit x86, call 1 is `exit` and call 4 is `write`. On x86-64 they are `write` and `stat`.
    #[test]
    fn a_call_is_named_by_the_table_of_its_own_architecture() {
        let native = NATIVE_ARCHITECTURE.unwrap();
        for (architecture, number, name, is_foreign) in [
            (native, 1, Some("write"), false),
            (native, 4, None, false),
            (I386, 1, None, true),
            (I386, 4, Some("write"), true),
            (native, X32_BIT + 1, Some("write"), true),
            (native, u64::MAX, None, false),
        ] {
            let call = RawCall { thread: Tracee(0), architecture, number, arguments: [0; 6] };
            assert_eq!((call.name(), call.is_foreign()), (name, is_foreign), "{call:?}");
        }
    }
}
