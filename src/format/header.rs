//! The header of a WAL or manifest: its first 64 bytes, which identify the file and its store.
//!
//! The layout is documented in [`frame`](super::frame). Unlike a frame's checksum, the header's
//! checksum is not XORed with [`mix`](super::coding::mix), because that value is computed from the
//! file id, which the header itself holds.

use std::fmt;

use serde::Serialize;

use super::FORMAT_VERSION;
use super::coding::{ByteReader, crc32, find_flipped_bit};
use crate::types::{FileId, FileNumber, StoreId};

/// Size of a header, which is also the offset of the first frame.
pub const HEADER_SIZE: usize = 64;

/// The number of bytes that the header's checksum covers: all bytes before the checksum.
const CHECKED_SIZE: usize = HEADER_SIZE - 4;

/// The kinds of file that begin with a [`Header`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, Serialize)]
#[serde(rename_all = "lowercase")]
pub enum FileKind {
    /// A write-ahead log, `000006.wal`.
    Wal,
    /// A manifest, `MANIFEST-000005`.
    Manifest,
}

impl FileKind {
    /// The first eight bytes of a file of this kind.
    #[must_use]
    pub fn magic(self) -> [u8; 8] {
        match self {
            FileKind::Wal => *b"BEACHWAL",
            FileKind::Manifest => *b"BEACHMAN",
        }
    }

    /// The kind's name in error messages and tool output.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            FileKind::Wal => "WAL",
            FileKind::Manifest => "manifest",
        }
    }

    /// The kind of a file that begins with these bytes, judging only by its magic.
    #[must_use]
    pub fn sniff(bytes: &[u8]) -> Option<FileKind> {
        [FileKind::Wal, FileKind::Manifest]
            .into_iter()
            .find(|kind| bytes.starts_with(&kind.magic()))
    }
}

impl fmt::Display for FileKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// The decoded header of a WAL or manifest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Header {
    /// WAL or manifest.
    #[serde(skip)]
    pub kind: FileKind,
    /// The format version of the file; at least 1.
    #[serde(rename = "format_version")]
    pub version: u16,
    /// The number in the file's name when it was created.
    pub number: FileNumber,
    /// The file's id, which is mixed into the checksums of each of its frames.
    pub id: FileId,
    /// The store that the file belongs to.
    pub store: StoreId,
    /// When the file was created, in milliseconds since 1970.
    #[serde(flatten, serialize_with = "crate::types::created")]
    pub created_ms: u64,
}

/// Why bytes are not a [`Header`] of the expected kind.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HeaderError {
    /// There are fewer than 64 bytes.
    TooShort,
    /// The file begins with these bytes, so it is another kind of file or not a BeachDB file.
    NotOurs([u8; 8]),
    /// The header is intact, but has this later format version.
    Newer(u16),
    /// The header is a corrupt BeachDB header, for this reason.
    Corrupt(String),
}

impl Header {
    /// Encodes the header.
    #[must_use]
    pub fn encode(&self) -> [u8; HEADER_SIZE] {
        let mut out = Vec::with_capacity(HEADER_SIZE);
        out.extend_from_slice(&self.kind.magic());
        out.extend_from_slice(&self.version.to_le_bytes());
        out.extend_from_slice(&[0; 6]);
        for number in [self.id.0, self.store.0, self.number.0, self.created_ms] {
            out.extend_from_slice(&number.to_le_bytes());
        }
        out.extend_from_slice(&[0; 12]);
        let crc = crc32(&[&out]);
        out.extend_from_slice(&crc.to_le_bytes());
        let mut bytes = [0; HEADER_SIZE];
        bytes.copy_from_slice(&out);
        bytes
    }

    /// Whether `bytes` begin with a whole header whose checksum matches.
    pub(crate) fn has_valid_checksum(bytes: &[u8]) -> bool {
        let Some(bytes) = bytes.get(..HEADER_SIZE) else { return false };
        let (checked, stored) = bytes.split_at(CHECKED_SIZE);
        stored == crc32(&[checked]).to_le_bytes()
    }

    /// Decodes the header at the start of `bytes`, which should be a file of this kind.
    ///
    /// # Errors
    /// See [`HeaderError`]. A header that is one flipped bit away from a valid header is
    /// [`HeaderError::Corrupt`], so that corruption is not mistaken for a foreign file.
    pub fn decode(bytes: &[u8], kind: FileKind) -> Result<Header, HeaderError> {
        let bytes: &[u8; HEADER_SIZE] = bytes.first_chunk().ok_or(HeaderError::TooShort)?;
        let words = bytes.as_chunks::<8>().0;
        let magic = words[0];
        let version = u16::from_le_bytes([bytes[8], bytes[9]]);
        verify_checksum(bytes, magic, kind)?;
        if magic != kind.magic() {
            return Err(HeaderError::NotOurs(magic));
        }
        if version > FORMAT_VERSION {
            return Err(HeaderError::Newer(version));
        }
        if version == 0 {
            return Err(HeaderError::Corrupt("format version is 0".to_owned()));
        }
        if bytes[10..16].iter().chain(&bytes[48..CHECKED_SIZE]).any(|&byte| byte != 0) {
            return Err(HeaderError::Corrupt("reserved bytes are not zero".to_owned()));
        }

        let word = |index: usize| u64::from_le_bytes(words[index]);
        Ok(Header {
            kind,
            version,
            id: FileId(word(2)),
            store: StoreId(word(3)),
            number: FileNumber(word(4)),
            created_ms: word(5),
        })
    }
}

/// Verifies the checksum, and if it fails, determines whether this was most likely a BeachDB file.
fn verify_checksum(bytes: &[u8], magic: [u8; 8], kind: FileKind) -> Result<(), HeaderError> {
    let (checked, stored) = bytes.split_at(CHECKED_SIZE);
    let stored = ByteReader::new(stored).u32().ok_or(HeaderError::TooShort)?;
    let computed = crc32(&[checked]);
    if stored == computed {
        return Ok(());
    }
    if bytes.iter().all(|&byte| byte == 0) {
        return Err(HeaderError::Corrupt("the header is all zeros".to_owned()));
    }

    let near = (u64::from_le_bytes(magic) ^ u64::from_le_bytes(kind.magic())).count_ones() <= 1;
    if near {
        let flipped = find_flipped_bit(stored, computed, CHECKED_SIZE);
        let why = if flipped.is_some() { "; one flipped bit explains it" } else { "" };
        return Err(HeaderError::Corrupt(format!(
            "header checksum is {stored:08x}, expected {computed:08x}{why}"
        )));
    }
    Err(HeaderError::NotOurs(magic))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn header() -> Header {
        Header {
            kind: FileKind::Wal,
            version: 1,
            id: FileId(0x0123_4567_89ab_cdef),
            store: StoreId(0xfeed_f00d_cafe_babe),
            number: FileNumber(6),
            created_ms: 1_700_000_000_000,
        }
    }

    /// Applies `change` to a header and recomputes the checksum, so that the change is the only
    /// defect.
    fn resealed(change: impl FnOnce(&mut [u8])) -> [u8; HEADER_SIZE] {
        let mut bytes = header().encode();
        change(&mut bytes);
        let crc = crc32(&[&bytes[..CHECKED_SIZE]]);
        bytes[CHECKED_SIZE..].copy_from_slice(&crc.to_le_bytes());
        bytes
    }

    /// The expected bytes are derived from the format's description. The checksum is python3's
    /// `zlib.crc32` of the first 60 bytes.
    #[test]
    fn a_header_has_these_bytes() {
        let golden = hex::decode(
            [
                "42454143 4857414c",          // magic: BEACHWAL
                "0100 0000 00000000",         // version 1, reserved
                "efcdab89 67452301",          // file id
                "bebafeca 0df0edfe",          // store id
                "06000000 00000000",          // number 6
                "0068e5cf 8b010000",          // created: 2023-11-14 22:13:20 UTC
                "00000000 00000000 00000000", // reserved
                "d26f8055",                   // crc32
            ]
            .concat()
            .replace(' ', ""),
        )
        .unwrap();
        assert_eq!(hex::encode(header().encode()), hex::encode(&golden));
        assert_eq!(Header::decode(&golden, FileKind::Wal), Ok(header()));
    }

    /// Flips each bit of a header in turn. Every result is reported as corruption caused by one
    /// flipped bit, never accepted or mistaken for a foreign file.
    #[test]
    fn every_flipped_bit_of_a_header_is_corruption() {
        for bit in 0..HEADER_SIZE * 8 {
            let mut bytes = header().encode();
            bytes[bit / 8] ^= 1 << (bit % 8);
            match Header::decode(&bytes, FileKind::Wal) {
                Err(HeaderError::Corrupt(detail)) => {
                    assert!(detail.contains("one flipped bit"), "bit {bit}: {detail}");
                }
                other => panic!("bit {bit}: {other:?}"),
            }
        }
    }

    /// Each kind of invalid header produces its own error.
    #[test]
    fn each_invalid_header_has_its_own_error() {
        let bytes = header().encode();
        let decode = |bytes: &[u8]| Header::decode(bytes, FileKind::Wal);
        for cut in 0..HEADER_SIZE {
            assert_eq!(decode(&bytes[..cut]), Err(HeaderError::TooShort));
        }

        let elf = *b"\x7fELF\x02\x01\x01\x00";
        let mut foreign = bytes;
        foreign[..8].copy_from_slice(&elf);
        assert_eq!(decode(&foreign), Err(HeaderError::NotOurs(elf)));
        assert_eq!(
            Header::decode(&bytes, FileKind::Manifest),
            Err(HeaderError::NotOurs(*b"BEACHWAL"))
        );

        assert_eq!(decode(&resealed(|bytes| bytes[8] = 5)), Err(HeaderError::Newer(5)));
        for corrupt in [
            resealed(|bytes| bytes[8] = 0),
            resealed(|bytes| bytes[10] = 1),
            resealed(|bytes| bytes[59] = 1),
            [0; HEADER_SIZE],
        ] {
            assert!(matches!(decode(&corrupt), Err(HeaderError::Corrupt(_))));
        }

        assert_eq!(FileKind::sniff(&bytes), Some(FileKind::Wal));
        assert_eq!(FileKind::sniff(&foreign), None);
    }
}
