//! Ways to corrupt a file.

use std::fmt;
use std::path::PathBuf;

use super::used;
use crate::format::header::HEADER_SIZE;
use crate::lab::dice::SeededDice;
use crate::lab::oracle::{Broken, failing};
use crate::lab::player::StoreFiles;
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;

/// The unit in which a disk writes.
const SECTOR_SIZE: usize = 512;

/// One way to corrupt a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::lab) enum Harm {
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
    /// Overwrites a range with the same range of the twin store's file.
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
pub(in crate::lab) struct DamagedFile {
    pub(in crate::lab) path: PathBuf,
    pub(in crate::lab) harm: Harm,
}

impl fmt::Display for DamagedFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let name = self.path.file_name().unwrap_or_default().to_string_lossy();
        write!(f, "{name}: {:?}", self.harm)
    }
}

/// Returns a sample of corruptions of each kind for a file, plus one for each distinct older copy
/// in `older`.
pub(in crate::lab) fn harms(
    path: &PathBuf,
    bytes: &[u8],
    older: &[StoreFiles],
    dice: &mut SeededDice,
) -> Vec<Harm> {
    let mut harms = vec![Harm::Missing, Harm::Cut(0), Harm::Cut(bytes.len() / 2)];
    // Put most corruptions in the used part of the file, and only a few in the trailing zeros.
    let used = used(bytes);
    let mut within = |size: usize| dice.below(size.max(1) as u64) as usize;
    harms.push(Harm::Cut(bytes.len().saturating_sub(1)));
    harms.extend((0..4).map(|_| Harm::Cut(within(used))));
    for _ in 0..40 {
        harms.push(Harm::Flip { at: within(used), bit: within(8) as u8 });
    }
    harms.extend((0..4).map(|_| Harm::Flip { at: within(bytes.len()), bit: 3 }));
    for _ in 0..24 {
        let size = [2, 13, 64, SECTOR_SIZE][within(4)];
        let byte = [0x00, 0xff, 0x5a][within(3)];
        harms.push(Harm::Fill { at: within(used), size, byte });
    }
    harms.push(Harm::Twin { at: 0, size: bytes.len() });
    harms.push(Harm::Twin { at: HEADER_SIZE, size: bytes.len() });
    for _ in 0..4 {
        let at = within(used) / SECTOR_SIZE * SECTOR_SIZE;
        harms.push(Harm::Twin { at, size: SECTOR_SIZE });
    }
    for _ in 0..4 {
        let [from, to] = [within(used), within(used)].map(|at| at / 8 * 8);
        harms.push(Harm::Moved { from, to, size: 8 * (1 + within(30)) });
    }
    let mut last: Option<&Vec<u8>> = None;
    for (moment, files) in older.iter().enumerate() {
        let Some(copy) = files.get(path).filter(|copy| *copy != bytes) else { continue };
        if last != Some(copy) {
            harms.push(Harm::Older(moment));
        }
        last = Some(copy);
    }
    harms
}

/// Corrupts a file on the disk. `older` and `twin` supply the replacement bytes.
pub(in crate::lab) fn damage(
    disk: &SimVfs,
    case: &DamagedFile,
    older: &[StoreFiles],
    twin: &StoreFiles,
) -> Result<(), Broken> {
    let path = &case.path;
    let harmed = match case.harm {
        Harm::Missing => disk.remove(path),
        Harm::Older(moment) => match older.get(moment).and_then(|files| files.get(path)) {
            Some(copy) => disk.install(path, copy),
            None => Ok(()),
        },
        _ => disk.corrupt(path, |bytes| apply(&case.harm, bytes, twin.get(path))),
    };
    failing("a damage", harmed)
}

/// Corrupts a file's bytes in place. `twin` is the content of the twin's file. The caller handles
/// deleting and replacing the file.
fn apply(harm: &Harm, bytes: &mut Vec<u8>, twin: Option<&Vec<u8>>) {
    let within = |at: usize, size: usize, all: usize| at.min(all)..(at + size).min(all);
    match *harm {
        Harm::Cut(size) => bytes.truncate(size),
        Harm::Flip { at, bit } => {
            if let Some(byte) = bytes.get_mut(at) {
                *byte ^= 1 << bit;
            }
        }
        Harm::Fill { at, size, byte } => {
            let range = within(at, size, bytes.len());
            bytes[range].fill(byte);
        }
        Harm::Twin { at, size } => {
            let Some(twin) = twin else { return };
            let range = within(at, size, bytes.len().min(twin.len()));
            bytes[range.clone()].copy_from_slice(&twin[range]);
        }
        Harm::Moved { from, to, size } => {
            let piece = bytes[within(from, size, bytes.len())].to_vec();
            // The file may already have been truncated through another hard link.
            let range = within(to, piece.len(), bytes.len());
            bytes[range.clone()].copy_from_slice(&piece[..range.len()]);
        }
        Harm::Missing | Harm::Older(_) => {}
    }
}
