//! Reads the memory, descriptors and mappings of a traced thread through `/proc`.

use std::ffi::OsStr;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};
use std::{fs, io};

use rustix::process::{getegid, geteuid};

use super::calls::{PathArgument, VECTOR_SIZE};
use super::ptrace;
use crate::crash::command_line::CommandLine;

/// Paths whose meaning depends on the process that uses them, each with its place in `/proc/ID`.
const OWN_PATHS: [(&str, &str); 7] = [
    ("/proc/self", "."),
    ("/proc/thread-self", "."),
    ("/dev/fd", "fd"),
    ("/dev/stdin", "fd/0"),
    ("/dev/stdout", "fd/1"),
    ("/dev/stderr", "fd/2"),
    ("/", "root"),
];

/// The most symbolic links that Linux follows in one path.
const SYMLINK_COUNT_MAX: usize = 40;

/// The AIO commands `PWRITE`, `FSYNC`, `FDSYNC` and `PWRITEV`.
const AIO_WRITE_COMMANDS: [u16; 4] = [1, 2, 3, 8];

/// Why a test has no verdict if [`Tracee::is_hidden`] holds.
pub(crate) const HIDDEN_PROCESS: &str = "a process of the program has changed its user or has made \
    itself non-dumpable, so its calls cannot be examined; run the whole test as that user, or with the \
    capability CAP_SYS_PTRACE, which root has outside a container, or leave out that step";

/// The id of a traced thread.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Tracee(pub(crate) i32);

/// The position, the `O_*` flags and the mount of an open file.
#[derive(Clone, Copy, Debug)]
pub(crate) struct DescriptorState {
    pub(crate) position: u64,
    pub(crate) flags: i32,
    pub(crate) mount_id: u64,
}

/// A shared mapping in a process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SharedMapping {
    pub(crate) addresses: Range<u64>,
    /// The offset in the file of the first address.
    pub(crate) offset: u64,
    pub(crate) is_writable: bool,
    /// The device and inode of the file. On some file systems they differ from those of `stat`.
    pub(crate) file: String,
}

/// The result of [`Tracee::resolve_or_descriptor`].
pub(crate) struct ResolvedPath {
    pub(crate) path: PathBuf,
    /// Whether `path` is the link of a descriptor in `/proc`, which must be followed.
    pub(crate) is_descriptor: bool,
}

impl Tracee {
    /// Returns the path of the program that the thread runs.
    pub(crate) fn program(self) -> io::Result<PathBuf> {
        fs::read_link(self.proc_path("exe"))
    }

    /// Returns the beginning of the words with which the thread's program was started.
    pub(crate) fn command_line(self) -> CommandLine {
        let mut bytes = [0; 128];
        let size =
            fs::File::open(self.proc_path("cmdline")).and_then(|it| it.read_at(&mut bytes, 0));
        CommandLine::new(&bytes[..size.unwrap_or(0)])
    }

    /// Returns the thread's program if that is set-user-ID or set-group-ID, and runs without those
    /// privileges because it is traced.
    pub(super) fn program_without_its_privileges(self) -> Option<PathBuf> {
        let file = fs::metadata(self.proc_path("exe")).ok()?;
        let changes_user = file.mode() & libc::S_ISUID != 0 && file.uid() != geteuid().as_raw();
        let changes_group = file.mode() & libc::S_ISGID != 0 && file.gid() != getegid().as_raw();
        if (changes_user || changes_group) && !ptrace::preserves_privileges() {
            return self.program().ok();
        }
        None
    }

    /// Whether the system hides the thread's files from this process, as it does after
    /// `PR_SET_DUMPABLE` with 0.
    pub(crate) fn is_hidden(self) -> bool {
        let current_dir = fs::read_link(self.proc_path("cwd"));
        current_dir.is_err_and(|error| error.kind() == io::ErrorKind::PermissionDenied)
    }

    /// Returns the link of a descriptor whose file is the one in a mapping, if one is open.
    pub(crate) fn descriptor_of(self, mapping: &SharedMapping) -> Option<PathBuf> {
        let inode: u64 = mapping.file.split_once(' ')?.1.parse().ok()?;
        let mut links =
            fs::read_dir(self.proc_path("fd")).ok()?.flatten().map(|entry| entry.path());
        links
            .find(|link| fs::metadata(link).is_ok_and(|file| file.is_file() && file.ino() == inode))
    }

    /// Returns a symbolic link that leads to the file of a descriptor, even if it has no name.
    pub(crate) fn descriptor_link(self, descriptor: i32) -> PathBuf {
        self.proc_path(&format!("fd/{descriptor}"))
    }

    pub(crate) fn descriptor_state(self, descriptor: i32) -> Option<DescriptorState> {
        let text = fs::read_to_string(self.proc_path(&format!("fdinfo/{descriptor}"))).ok()?;
        let field = |name: &str| text.lines().find_map(|line| line.strip_prefix(name));
        Some(DescriptorState {
            position: field("pos:")?.trim().parse().ok()?,
            flags: i32::from_str_radix(field("flags:")?.trim(), 8).ok()?,
            mount_id: field("mnt_id:")?.trim().parse().ok()?,
        })
    }

    pub(crate) fn read_bytes<const SIZE: usize>(self, address: u64) -> Option<[u8; SIZE]> {
        let mut bytes = [0; SIZE];
        fs::File::open(self.proc_path("mem")).ok()?.read_exact_at(&mut bytes, address).ok()?;
        Some(bytes)
    }

    /// Overwrites bytes of the thread's memory, even if it is read-only.
    pub(super) fn write_bytes(self, address: u64, bytes: &[u8]) -> io::Result<()> {
        fs::File::options().write(true).open(self.proc_path("mem"))?.write_all_at(bytes, address)
    }

    /// Returns the sizes in an array of `iovec`, or `None` if the kernel would reject the array.
    pub(crate) fn vector_sizes(self, address: u64, count: u64) -> Option<Vec<u64>> {
        if count > libc::UIO_MAXIOV as u64 {
            return None;
        }

        let mut bytes = vec![0; (count * VECTOR_SIZE) as usize];
        fs::File::open(self.proc_path("mem")).ok()?.read_exact_at(&mut bytes, address).ok()?;
        let (words, _) = bytes.as_chunks();
        Some(words.iter().skip(1).step_by(2).copied().map(u64::from_ne_bytes).collect())
    }

    /// Returns the descriptors that these AIO requests write or sync. `address` points to an array of
    /// the requests' addresses.
    pub(crate) fn aio_descriptors(self, count: u64, address: u64) -> Option<Vec<i32>> {
        let mut descriptors = Vec::new();
        for index in 0..count {
            let pointer = self.read_bytes(address.checked_add(index * 8)?)?;
            // These are the fields `aio_lio_opcode` and `aio_fildes` of `struct iocb`.
            let field = |offset: u64| u64::from_ne_bytes(pointer).saturating_add(offset);
            if AIO_WRITE_COMMANDS.contains(&u16::from_ne_bytes(self.read_bytes(field(16))?)) {
                descriptors.push(i32::from_ne_bytes(self.read_bytes(field(20))?));
            }
        }
        Some(descriptors)
    }

    /// Follows the symbolic links in the last component of a resolved path. The result need not exist.
    pub(crate) fn follow_links(self, mut path: PathBuf) -> Option<PathBuf> {
        for _ in 0..SYMLINK_COUNT_MAX {
            let Ok(target) = fs::read_link(&path) else { break };
            path = self.resolve_from(path.parent()?, &target);
        }
        Some(path)
    }

    /// Like [`Tracee::resolve`], but a missing or empty path stands for its directory descriptor.
    pub(crate) fn resolve_or_descriptor(self, path: PathArgument) -> Option<ResolvedPath> {
        if path.address == 0 || self.read_path(path)?.as_os_str().is_empty() {
            let link = self.descriptor_link(path.directory);
            return Some(ResolvedPath { path: link, is_descriptor: true });
        }
        Some(ResolvedPath { path: self.resolve(path)?, is_descriptor: false })
    }

    /// Returns a path as the thread has spelled it.
    pub(crate) fn read_path(self, path: PathArgument) -> Option<PathBuf> {
        let mut bytes = [0; libc::PATH_MAX as usize];
        fs::File::open(self.proc_path("mem")).ok()?.read_at(&mut bytes, path.address).ok()?;
        bytes.split(|byte| *byte == 0).next().map(|path| OsStr::from_bytes(path).into())
    }

    /// Returns a path that means to this process what the argument means to the thread.
    pub(crate) fn resolve(self, path: PathArgument) -> Option<PathBuf> {
        let directory = match path.directory {
            libc::AT_FDCWD => self.proc_path("cwd"),
            descriptor => self.descriptor_link(descriptor),
        };
        let spelled = self.read_path(path)?;
        if path.is_in_root {
            return resolve_in_root(&directory, spelled);
        }
        Some(self.resolve_from(&directory, &spelled))
    }

    /// Like [`Tracee::resolve`], for a path that is absolute or relative to `directory`.
    fn resolve_from(self, directory: &Path, path: &Path) -> PathBuf {
        for (prefix, place) in OWN_PATHS {
            if let Ok(rest) = path.strip_prefix(prefix) {
                let mut resolved = self.proc_path(place);
                resolved.extend(rest);
                return resolved;
            }
        }
        directory.join(path)
    }

    /// Lists the shared mappings of the thread's process. A dead thread has none.
    pub(crate) fn shared_mappings(self) -> Vec<SharedMapping> {
        let bytes = fs::read(self.proc_path("maps")).unwrap_or_default();
        String::from_utf8_lossy(&bytes).lines().filter_map(parse_shared_mapping).collect()
    }

    fn proc_path(self, name: &str) -> PathBuf {
        format!("/proc/{}/{name}", self.0).into()
    }
}

/// Follows a path for which `root` is the root directory, so that neither `..` nor a symbolic link
/// can leave it. Returns `None` if the path has too many links.
fn resolve_in_root(root: &Path, mut path: PathBuf) -> Option<PathBuf> {
    'path: for _ in 0..=SYMLINK_COUNT_MAX {
        let mut inside = PathBuf::new();
        let mut components = path.components();
        while let Some(component) = components.next() {
            if component == Component::ParentDir {
                inside.pop();
            } else if let Component::Normal(name) = component {
                if let Ok(target) = fs::read_link(root.join(&inside).join(name)) {
                    let mut followed = inside.join(target);
                    followed.extend(components);
                    path = followed;
                    continue 'path;
                }
                inside.push(name);
            }
        }
        return Some(root.join(inside));
    }
    None
}

/// Parses a line such as `7f00-7f80 rw-s 00001000 fd:01 1234 /a/file`.
fn parse_shared_mapping(line: &str) -> Option<SharedMapping> {
    let hexadecimal = |text: &str| u64::from_str_radix(text, 16).ok();
    let mut fields = line.split_ascii_whitespace();
    let (start, end) = fields.next()?.split_once('-')?;
    let permissions = fields.next().filter(|permissions| permissions.ends_with('s'))?;
    let offset = fields.next()?;
    let device = fields.next()?;
    let inode = fields.next()?;

    Some(SharedMapping {
        addresses: hexadecimal(start)?..hexadecimal(end)?,
        offset: hexadecimal(offset)?,
        is_writable: permissions.contains('w'),
        file: format!("{device} {inode}"),
    })
}
