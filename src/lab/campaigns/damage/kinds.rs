//! Ways to corrupt a file.

use std::fmt;
use std::path::PathBuf;

use super::used_len;
use crate::format::header::HEADER_SIZE;
use crate::lab::model::oracle::{Violation, expect_ok};
use crate::lab::model::rng::SeededRng;
use crate::lab::model::runner::StoreFiles;
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;

/// The size of a disk sector, in bytes.
const SECTOR_SIZE: usize = 512;

/// One way to corrupt a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum CorruptionKind {
    Missing,
    Cut(usize),
    Flip {
        at: usize,
        bit: u8,
    },
    Fill {
        at: usize,
        size: usize,
        byte: u8,
    },
    /// Overwrites a range with the same range of the corresponding file in another store (the
    /// twin).
    Twin {
        at: usize,
        size: usize,
    },
    /// Overwrites a range with bytes from another offset of the same file.
    Moved {
        from: usize,
        to: usize,
        size: usize,
    },
    /// Replaces the file with its content after the given earlier step.
    Older(usize),
}

/// A file, and the corruption to apply to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct CorruptFile {
    pub(crate) path: PathBuf,
    pub(crate) kind: CorruptionKind,
}

impl fmt::Display for CorruptFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        match self.kind {
            CorruptionKind::Missing => write!(f, "{name} is missing"),
            CorruptionKind::Cut(size) => write!(f, "{name} is cut to {size} bytes"),
            CorruptionKind::Flip { at, bit } => {
                write!(f, "{name} has bit {bit} of byte {at} flipped")
            }
            CorruptionKind::Fill { at, size, byte } => {
                write!(f, "{name} has {size} bytes of {byte:#04x} at offset {at}")
            }
            CorruptionKind::Twin { at, size } => {
                write!(f, "{name} has {size} bytes of another store at offset {at}")
            }
            CorruptionKind::Moved { from, to, size } => {
                write!(f, "{name} has {size} bytes of offset {from} at offset {to}")
            }
            CorruptionKind::Older(step) => write!(f, "{name} has its content of step {step}"),
        }
    }
}

/// Returns a sample of corruptions of each kind for a file, plus one for each distinct older copy
/// in `older`.
pub(crate) fn sample_kinds(
    path: &PathBuf,
    bytes: &[u8],
    older: &[StoreFiles],
    rng: &mut SeededRng,
) -> Vec<CorruptionKind> {
    let mut kinds =
        vec![CorruptionKind::Missing, CorruptionKind::Cut(0), CorruptionKind::Cut(bytes.len() / 2)];
    // Put most corruptions in the used part of the file, and only a few in the trailing zeros.
    let used = used_len(bytes);
    let mut within = |size: usize| rng.below(size.max(1) as u64) as usize;
    kinds.push(CorruptionKind::Cut(bytes.len().saturating_sub(1)));
    kinds.extend((0..4).map(|_| CorruptionKind::Cut(within(used))));
    for _ in 0..40 {
        kinds.push(CorruptionKind::Flip { at: within(used), bit: within(8) as u8 });
    }
    kinds.extend((0..4).map(|_| CorruptionKind::Flip { at: within(bytes.len()), bit: 3 }));

    for _ in 0..24 {
        let size = [2, 13, 64, SECTOR_SIZE][within(4)];
        let byte = [0x00, 0xff, 0x5a][within(3)];
        kinds.push(CorruptionKind::Fill { at: within(used), size, byte });
    }

    kinds.push(CorruptionKind::Twin { at: 0, size: bytes.len() });
    kinds.push(CorruptionKind::Twin { at: HEADER_SIZE, size: bytes.len() });
    for _ in 0..4 {
        let at = within(used) / SECTOR_SIZE * SECTOR_SIZE;
        kinds.push(CorruptionKind::Twin { at, size: SECTOR_SIZE });
    }
    for _ in 0..4 {
        let from = within(used) / 8 * 8;
        let to = within(used) / 8 * 8;
        kinds.push(CorruptionKind::Moved { from, to, size: 8 * (1 + within(30)) });
    }

    let mut last: Option<&Vec<u8>> = None;
    for (step, files) in older.iter().enumerate() {
        let Some(copy) = files.get(path).filter(|copy| *copy != bytes) else { continue };
        if last != Some(copy) {
            kinds.push(CorruptionKind::Older(step));
        }
        last = Some(copy);
    }
    kinds
}

/// Corrupts a file on the disk. Replacement bytes come from `older` (earlier copies of the store's
/// files) or `twin` (the files of another store).
pub(crate) fn corruption(
    disk: &SimVfs,
    case: &CorruptFile,
    older: &[StoreFiles],
    twin: &StoreFiles,
) -> Result<(), Violation> {
    let path = &case.path;
    let harmed = match case.kind {
        CorruptionKind::Missing => disk.remove(path),
        CorruptionKind::Older(step) => match older.get(step).and_then(|files| files.get(path)) {
            Some(copy) => disk.install(path, copy),
            None => Ok(()),
        },
        _ => disk.corrupt(path, |bytes| apply(&case.kind, bytes, twin.get(path))),
    };
    expect_ok("injecting the corruption", harmed)
}

/// Corrupts a file's bytes in place. `twin` is the content of the corresponding file in another
/// store. The caller handles deleting and replacing the file.
fn apply(kind: &CorruptionKind, bytes: &mut Vec<u8>, twin: Option<&Vec<u8>>) {
    let within = |at: usize, size: usize, all: usize| at.min(all)..(at + size).min(all);
    match *kind {
        CorruptionKind::Cut(size) => bytes.truncate(size),
        CorruptionKind::Flip { at, bit } => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << bit;
            }
        }
        CorruptionKind::Fill { at, size, byte } => {
            let range = within(at, size, bytes.len());
            bytes[range].fill(byte);
        }
        CorruptionKind::Twin { at, size } => {
            let Some(twin) = twin else { return };
            let range = within(at, size, bytes.len().min(twin.len()));
            bytes[range.clone()].copy_from_slice(&twin[range]);
        }
        CorruptionKind::Moved { from, to, size } => {
            let chunk = bytes[within(from, size, bytes.len())].to_vec();
            // Clamp the range, because an earlier corruption may have truncated the file through
            // another hard link.
            let range = within(to, chunk.len(), bytes.len());
            bytes[range.clone()].copy_from_slice(&chunk[..range.len()]);
        }
        CorruptionKind::Missing | CorruptionKind::Older(_) => {}
    }
}
