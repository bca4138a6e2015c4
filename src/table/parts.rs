//! Reads individual parts of an SSTable file. Shared by open SSTables and the tools.

use super::nonblocking::{check_inline_size, may_hold, read_at};
use crate::error::{Error, Result};
use crate::format::block::{self, BlockKind};
use crate::format::table::{COMPARATOR, FOOTER_SIZE, Footer, Handle, Properties};
use crate::format::{coding, is_known_table_version};
use crate::types::FileId;
use crate::vfs::File;

/// Reads the footer of an SSTable, and checks that the blocks it points to fill the end of the
/// file. Returns the footer and its offset.
///
/// # Errors
/// [`Error::NotOurs`] if the file does not end like an SSTable; [`Error::Corruption`] if it does
/// but the footer is corrupt; [`Error::Unsupported`] for a later format version; [`Error::Io`].
pub fn read_footer(file: &dyn File) -> Result<(Footer, u64)> {
    read_footer_before(file, file.size()?)
}

/// Like [`read_footer`], for a file that is known to have `size` bytes.
pub(super) fn read_footer_before(file: &dyn File, size: u64) -> Result<(Footer, u64)> {
    let not_ours = |detail| {
        let path = file.path().to_owned();
        Err(Error::NotOurs { path, expected: "table", detail })
    };
    let Some(offset) = size.checked_sub(FOOTER_SIZE as u64) else {
        return not_ours(format!("it has {size} bytes, too few for an SSTable footer"));
    };

    let corrupt = |reason| Error::corruption(file.path(), offset, reason);
    let mut bytes = [0; FOOTER_SIZE];
    if file.read_at(&mut bytes, offset)? < FOOTER_SIZE {
        return Err(corrupt("footer: the file ends within it".to_owned()));
    }
    if !Footer::has_magic(&bytes) && !Footer::is_intact_but_for_magic(&bytes, offset) {
        let (_, end) = bytes.split_at(FOOTER_SIZE - 8);
        return not_ours(format!("it ends in \"{}\" instead of \"BEACHSST\"", end.escape_ascii()));
    }

    let footer = Footer::decode(&bytes, offset).map_err(corrupt)?;
    if !is_known_table_version(footer.version) {
        let what = format!("format version {}", footer.version);
        return Err(Error::Unsupported { path: file.path().to_owned(), what });
    }
    footer.check_places(size).map_err(|reason| corrupt(format!("footer: {reason}")))?;
    Ok((footer, offset))
}

/// Reads the block at `handle` in the file `id` and returns its content, verified and decompressed.
///
/// The handle's size is trusted: check it against the file first.
///
/// # Errors
/// [`Error::Corruption`] if the block is corrupt or of another kind; [`Error::Io`].
pub fn read_block(file: &dyn File, id: FileId, kind: BlockKind, handle: Handle) -> Result<Vec<u8>> {
    let may_hold = |size: u32| if kind == BlockKind::Data { may_hold(size.into()) } else { Ok(()) };
    may_hold(handle.size)?;
    let bytes = read_bytes(file, kind, handle)?;
    may_hold(block::stated_size(&bytes))?;
    let content = block::unseal(kind, bytes, id, handle.offset);
    content.map_err(|reason| Error::corruption(file.path(), handle.offset, reason))
}

pub(super) fn read_bytes(file: &dyn File, kind: BlockKind, handle: Handle) -> Result<Vec<u8>> {
    check_inline_size(handle.size.into())?;
    let mut bytes = vec![0; handle.size as usize];
    read_into(file, kind, handle, &mut bytes)?;
    Ok(bytes)
}

/// Fills `bytes`, which must have the size of `handle`.
pub(super) fn read_into(
    file: &dyn File,
    kind: BlockKind,
    handle: Handle,
    bytes: &mut [u8],
) -> Result<()> {
    let read = read_at(file, bytes, handle.offset, handle.size as usize)?;
    if read < bytes.len() {
        let reason = format!("the file ends after {read} of {} bytes", handle.size);
        return Err(corrupt(file, kind, handle)(reason));
    }
    Ok(())
}

/// Returns a function that turns a reason into the corruption error for this block.
pub(super) fn corrupt(
    file: &dyn File,
    kind: BlockKind,
    handle: Handle,
) -> impl Fn(String) -> Error {
    move |reason| Error::corruption(file.path(), handle.offset, format!("{kind} block: {reason}"))
}

/// Reads one partition of a Bloom filter or index block, and verifies it against its `checksum`
/// from the root block.
///
/// # Errors
/// As [`read_block`].
pub(super) fn read_partition(
    file: &dyn File,
    id: FileId,
    kind: BlockKind,
    handle: Handle,
    checksum: u32,
) -> Result<Vec<u8>> {
    let bytes = read_bytes(file, kind, handle)?;
    let found = coding::crc32(&[&bytes]) ^ coding::mix(id, handle.offset);
    if found == checksum {
        return Ok(bytes);
    }
    let size = handle.size;
    let reason =
        format!("checksum mismatch in {size} bytes (stored {checksum:08x}, computed {found:08x})");
    Err(corrupt(file, kind, handle)(reason))
}

/// Reads the properties of the SSTable `id`.
///
/// # Errors
/// As [`read_block`]; [`Error::Unsupported`] for an unknown comparator.
pub(crate) fn read_properties(file: &dyn File, id: FileId, handle: Handle) -> Result<Properties> {
    let content = read_block(file, id, BlockKind::Properties, handle)?;
    let corrupt = corrupt(file, BlockKind::Properties, handle);
    let properties = Properties::decode(&content).map_err(&corrupt)?;
    if properties.id != id {
        return Err(corrupt(format!("file id is {}, the footer records {id}", properties.id)));
    }
    if properties.comparator != COMPARATOR {
        let what = format!("the comparator \"{}\"", properties.comparator.escape_debug());
        return Err(Error::Unsupported { path: file.path().to_owned(), what });
    }
    Ok(properties)
}
