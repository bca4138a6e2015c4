//! Typed reports about the files of a store: what the dump tools print.
//!
//! Invariants:
//! - An inspected store is never written to or locked, and the engine is not used: files that it
//!   refuses to open can be read here, and reading continues after damage. Salvage and repair write
//!   only new files, which the caller names.
//! - Reports stream: a reader calls its visitor with the parts of a file, in order, and holds one
//!   frame or block at a time.
//! - Files are identified by their content. For a file of another kind, the error names the right tool.
//! - What a crash can leave (a tail that no promise covers) is shown but is not damage; what no
//!   crash explains is damage.
//!
//! # Errors
//! Every reader returns those of its visitor; [`Error::NotOurs`] for a file of another kind, with a
//! text that names the tool for it; [`Error::Unsupported`] for a later format version;
//! [`Error::Io`]. Functions document only what they return besides.

pub mod bytes;
pub mod check;
pub mod coverage;
pub mod diff;
pub mod directory;
pub mod du;
pub mod find;
pub mod finding;
pub mod follow;
#[cfg(feature = "cli")]
pub mod foreign;
pub mod frames;
pub mod manifest;
pub mod past;
pub mod region;
mod reopened;
pub mod repair;
pub mod rewind;
pub mod salvage;
pub mod store;
pub mod table;
pub mod versions;
pub mod view;
pub mod wal;

use crate::error::{Error, Result};
use crate::format::foreign::HEAD_SIZE;
use crate::vfs::{self, File};

pub use crate::format::batch::Op;
pub use crate::format::block::Compression;
pub use crate::format::edit::{Counters, Edit, Lineage, LogMeta, Reason, StoreInfo};
pub use crate::format::filter::Filter;
pub use crate::format::foreign::recognise;
pub use crate::format::frame::{ClosePayload, EndPayload, FrameKind, GapPayload, MarkPayload};
pub use crate::format::header::{FileKind, Header};
pub use crate::format::key::{InternalKey, Trailer};
pub use crate::format::state::State;
pub use crate::format::table::{Handle, Properties, TableMeta};
pub use crate::format::timeline::{Period, Timeline};
pub use crate::record::{FileType, identify};
pub use crate::types::utc;
pub use finding::{Code, Finding, Severity};

/// Why reading stopped early.
enum Halt<E> {
    File(Error),
    /// The visitor returned an error.
    Visitor(E),
}

impl<E> From<Error> for Halt<E> {
    fn from(error: Error) -> Halt<E> {
        Halt::File(error)
    }
}

/// The first result of `decode` after flipping one bit of these bytes, and that bit: (byte, bit).
fn with_a_bit_flipped<T>(
    bytes: &[u8],
    decode: impl Fn(&[u8]) -> Option<T>,
) -> Option<(T, (usize, u8))> {
    let mut bytes = bytes.to_vec();
    (0..bytes.len() * 8).find_map(|at| {
        let (byte, bit) = (at / 8, (at % 8) as u8);
        bytes[byte] ^= 1 << bit;
        let found = decode(&bytes);
        bytes[byte] ^= 1 << bit;
        Some((found?, (byte, bit)))
    })
}

/// The byte that restores a flipped bit of a file.
fn flipped_back(file: &dyn File, (offset, bit): (u64, u8)) -> Result<Vec<u8>> {
    let mut byte = [0];
    file.read_at(&mut byte, offset)?;
    Ok(vec![byte[0] ^ 1 << bit])
}

/// The error for a file of the wrong kind: names its kind and the tool for it.
fn wrong_kind(file: &dyn File, expected: &'static str) -> Result<Error> {
    let found = identify(file)?;
    let path = file.path().to_owned();
    let detail = match found.tool() {
        Some(tool) => format!("it is {found}; run: {tool} {}", path.display()),
        None if found == FileType::Unknown => {
            let head = vfs::read_all(file, HEAD_SIZE)?;
            match recognise(&head) {
                Some(what) => format!("it looks like {what}"),
                None if head.is_empty() => "it is empty".to_owned(),
                None => format!("it begins with \"{}\"", head[..8.min(head.len())].escape_ascii()),
            }
        }
        None => format!("it is {found}"),
    };
    Ok(Error::NotOurs { path, expected, detail })
}
