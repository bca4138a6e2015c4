//! The footer of an SSTable: its last 64 bytes, which locate everything else.

use serde::Serialize;

use crate::format::block::{CONTENT_SIZE_MAX, TRAILER_SIZE};
use crate::format::coding::{self, ByteReader};
use crate::format::is_known_table_version;
use crate::types::FileId;

/// Size of the footer, in bytes.
pub const FOOTER_SIZE: usize = 64;

/// The last eight bytes of every SSTable.
pub const MAGIC: [u8; 8] = *b"BEACHSST";

/// Number of bytes of the footer that its checksum covers.
const CHECKED_SIZE: usize = 52;

/// The location of a block in its file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
pub struct Handle {
    /// The offset of the block's first byte.
    pub offset: u64,
    /// The block's size in bytes, including the trailer.
    pub size: u32,
}

impl Handle {
    /// Size of an encoded handle, in bytes.
    pub const SIZE: usize = 12;

    /// Appends offset and size, little-endian.
    pub fn encode(self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.offset.to_le_bytes());
        out.extend_from_slice(&self.size.to_le_bytes());
    }

    /// Decodes a handle from exactly [`Handle::SIZE`] bytes.
    #[must_use]
    pub fn decode(bytes: &[u8]) -> Option<Handle> {
        let mut cursor = ByteReader::new(bytes);
        let handle = Handle { offset: cursor.u64()?, size: cursor.u32()? };
        cursor.is_empty().then_some(handle)
    }

    /// The offset after the block, or `None` if it overflows.
    #[must_use]
    pub fn end(self) -> Option<u64> {
        self.offset.checked_add(u64::from(self.size))
    }

    /// Checks that the handle's size is valid for a block.
    ///
    /// # Errors
    /// If the size is too small or too large.
    pub fn check_size(self) -> Result<(), String> {
        let sizes = TRAILER_SIZE as u32 + 1..=CONTENT_SIZE_MAX + TRAILER_SIZE as u32;
        if sizes.contains(&self.size) {
            return Ok(());
        }
        Err(format!("the block at {:#x} has an invalid size of {} bytes", self.offset, self.size))
    }
}

/// The footer of an SSTable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Footer {
    /// The file's id, mixed into each checksum.
    pub id: FileId,
    /// The location of the Bloom filter block, which directly follows the data blocks.
    pub filter: Handle,
    /// The properties block.
    pub properties: Handle,
    /// The index block.
    pub index: Handle,
    /// The format version. [`Footer::decode`] accepts versions newer than this release supports, so
    /// the caller must reject them.
    pub version: u16,
}

impl Footer {
    /// Appends the encoded footer. `offset` is where the footer will begin in the file, and is
    /// mixed into its checksum.
    pub fn encode(&self, out: &mut Vec<u8>, offset: u64) {
        let start = out.len();
        out.extend_from_slice(&self.id.0.to_le_bytes());
        self.filter.encode(out);
        self.properties.encode(out);
        self.index.encode(out);
        out.extend_from_slice(&self.version.to_le_bytes());
        out.extend_from_slice(&[0; 6]);
        let crc = self.checksum_of(&out[start..], offset);
        out.extend_from_slice(&crc.to_le_bytes());
        out.extend_from_slice(&MAGIC);
    }

    /// Whether the bytes end with the SSTable magic. The rest of the footer is not checked.
    #[must_use]
    pub fn has_magic(bytes: &[u8]) -> bool {
        bytes.ends_with(&MAGIC)
    }

    /// Decodes a footer from the last [`FOOTER_SIZE`] bytes of a file, which begin at `offset`.
    ///
    /// An unknown version is not an error here. In such a footer only the id
    /// and the version are meaningful; they are at the same place in all versions.
    ///
    /// # Errors
    /// The footer has the wrong size, magic or checksum, or an invalid field.
    pub fn decode(bytes: &[u8], offset: u64) -> Result<Footer, String> {
        let Ok(bytes) = <&[u8; FOOTER_SIZE]>::try_from(bytes) else {
            return Err(format!("footer: {} bytes instead of {FOOTER_SIZE}", bytes.len()));
        };
        let Some((footer, reserved, crc)) = Footer::read(bytes) else {
            return Err("footer: too short".to_owned());
        };

        let computed = footer.checksum_of(bytes, offset);
        if !Footer::has_magic(bytes) {
            let magic = bytes[FOOTER_SIZE - MAGIC.len()..].escape_ascii();
            return Err(format!("footer: magic is \"{magic}\", expected \"BEACHSST\""));
        }
        if crc != computed {
            return Err(format!(
                "footer: checksum mismatch (stored {crc:08x}, computed {computed:08x})"
            ));
        }

        if footer.version == 0 {
            return Err("footer: invalid format version 0".to_owned());
        }
        if is_known_table_version(footer.version) && reserved != [0; 6] {
            return Err("footer: reserved bytes are not zero".to_owned());
        }
        Ok(footer)
    }

    /// Reads the footer without validating it. Also returns the reserved bytes and the stored
    /// checksum.
    pub(crate) fn read(bytes: &[u8]) -> Option<(Footer, [u8; 6], u32)> {
        let mut cursor = ByteReader::new(bytes);
        let id = FileId(cursor.u64()?);
        let mut handle = || Handle::decode(cursor.take(Handle::SIZE)?);
        let filter = handle()?;
        let properties = handle()?;
        let index = handle()?;
        let version = cursor.u16()?;
        let reserved = cursor.array()?;
        let checksum = cursor.u32()?;
        Some((Footer { id, filter, properties, index, version }, reserved, checksum))
    }

    /// Computes the checksum of this footer's encoding, which is at `offset` in its file.
    fn checksum_of(&self, bytes: &[u8], offset: u64) -> u32 {
        coding::crc32(&[&bytes[..CHECKED_SIZE]]) ^ coding::mix(self.id, offset)
    }

    /// Whether `bytes` are a footer with its magic number, and with the right checksum for `offset`.
    pub(crate) fn has_valid_checksum(bytes: &[u8], offset: u64) -> bool {
        Footer::has_magic(bytes)
            && Footer::read(bytes)
                .is_some_and(|(footer, _, stored)| stored == footer.checksum_of(bytes, offset))
    }

    /// Whether the footer is valid apart from its magic number. If so, a wrong magic number means
    /// that the file is a corrupt SSTable rather than another kind of file.
    #[must_use]
    pub fn is_intact_but_for_magic(bytes: &[u8], offset: u64) -> bool {
        let mut repaired = bytes.to_vec();
        repaired.truncate(bytes.len().saturating_sub(MAGIC.len()));
        repaired.extend_from_slice(&MAGIC);
        Footer::decode(&repaired, offset).is_ok()
    }

    /// Checks that the filter, properties, index and root blocks and the footer follow each other
    /// without gaps, and end exactly at `file_size`.
    ///
    /// # Errors
    /// The message names the block that does not end where the next part begins.
    pub fn check_places(&self, file_size: u64) -> Result<(), String> {
        let root = root_between(self.index, file_size);
        if self.version > 1 && root.is_none() {
            return Err("there is no root block".to_owned());
        }
        check_places(self.filter, self.properties, self.index, root, file_size)?;
        if self.version == 1 && root.is_some() {
            return Err("the index block does not end where the next part begins".to_owned());
        }
        Ok(())
    }

    /// The location of the root block in a file of `file_size` bytes. `None` in format version 1,
    /// which has no root block.
    #[must_use]
    pub fn root(&self, file_size: u64) -> Option<Handle> {
        if self.version <= 1 {
            return None;
        }
        root_between(self.index, file_size)
    }
}

/// Returns the region between the index and the footer, which is the root block, or `None` if it is
/// empty.
pub(super) fn root_between(index: Handle, file_size: u64) -> Option<Handle> {
    let offset = index.end()?;
    let size = file_size.checked_sub(FOOTER_SIZE as u64)?.checked_sub(offset)?;
    let size = u32::try_from(size).ok().filter(|size| *size > 0)?;
    Some(Handle { offset, size })
}

/// Like [`Footer::check_places`], for handles that do not come from a footer.
pub(super) fn check_places(
    filter: Handle,
    properties: Handle,
    index: Handle,
    root: Option<Handle>,
    file_size: u64,
) -> Result<(), String> {
    let footer_offset = file_size.checked_sub(FOOTER_SIZE as u64);
    let index_end = root.map(|root| root.offset).or(footer_offset);
    let places = [
        (filter, Some(properties.offset), "filter"),
        (properties, Some(index.offset), "properties"),
        (index, index_end, "index"),
        (root.unwrap_or(index), footer_offset, "root"),
    ];
    for (handle, next, name) in places {
        handle.check_size().map_err(|reason| format!("{name}: {reason}"))?;
        if handle.end().is_none() || handle.end() != next {
            return Err(format!("the {name} block does not end where the next part begins"));
        }
    }
    Ok(())
}
