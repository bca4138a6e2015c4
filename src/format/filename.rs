//! The names in a store's directory, and the content of `CURRENT`.
//!
//! Names are parsed strictly: any name that these functions would not produce is
//! [`FileName::Other`], and the file is left alone.

use super::coding::crc32;
use crate::types::FileNumber;

/// The file that names the current manifest.
pub const CURRENT: &str = "CURRENT";

/// Size of `CURRENT` while manifest numbers have six digits.
pub const CURRENT_SIZE: u64 = 31;

/// The temporary name under which a new `CURRENT` is written.
pub const CURRENT_TEMP: &str = "CURRENT.tmp";

/// The marker file in a directory where a checkpoint is being made. If the directory has this file
/// but no `CURRENT`, the checkpoint is unfinished.
pub const CHECKPOINT_TEMP: &str = "CHECKPOINT.tmp";

/// The lock file. It names the process that holds the store's lock.
pub const LOCK: &str = "LOCK";

/// The file that sets disk space aside for the time when the disk is full. It has no content, and
/// parses as [`FileName::Other`].
pub(crate) const RESERVE: &str = "RESERVE";

/// The file with the store's saved settings. It parses as [`FileName::Other`].
pub(crate) const SETTINGS: &str = "SETTINGS";

/// The temporary name under which a new `SETTINGS` is written. It parses as [`FileName::Other`].
pub(crate) const SETTINGS_TEMP: &str = "SETTINGS.tmp";

/// The directory that holds a cluster server's Raft log, which is a separate store.
pub const CLUSTER_LOG: &str = "raft";

/// The Unix socket of the server that has the store open.
#[cfg(all(feature = "server", unix))]
pub(crate) const SOCKET: &str = "SOCKET";

/// The directory into which a cluster server receives a Raft snapshot.
pub const CLUSTER_INCOMING: &str = "raft.incoming";

const MANIFEST_PREFIX: &str = "MANIFEST-";

/// The endings of the names that parse as [`FileName::TableAside`].
const ASIDE_SUFFIXES: [&str; 3] = [".sst.tmp", ".sst.old", ".ingest.old"];

/// A parsed name in a store's directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum FileName {
    /// An SSTable, `000007.sst`.
    Table(FileNumber),
    /// An SSTable that is not live: unfinished ([`table_temp`]), obsolete ([`table_obsolete`]), or
    /// retained ([`table_kept`]).
    TableAside(FileNumber),
    /// A write-ahead log, `000006.wal`.
    Log(FileNumber),
    /// A retained WAL, whose writes are already in SSTables: `000006.wal.old`.
    OldWal(FileNumber),
    /// A manifest, `MANIFEST-000005`.
    Manifest(FileNumber),
    /// [`CURRENT`].
    Current,
    /// [`CURRENT_TEMP`].
    CurrentTemp,
    /// [`CHECKPOINT_TEMP`].
    CheckpointTemp,
    /// [`LOCK`].
    Lock,
    /// Not a BeachDB name.
    Other,
}

/// The name of an SSTable.
#[must_use]
pub fn table(number: FileNumber) -> String {
    format!("{number}.sst")
}

/// The temporary name that an SSTable has until right before an edit adds it.
#[must_use]
pub fn table_temp(number: FileNumber) -> String {
    format!("{number}.sst.tmp")
}

/// The name of an SSTable that an edit has removed but that is still being read.
#[must_use]
pub fn table_obsolete(number: FileNumber) -> String {
    format!("{number}.sst.old")
}

/// The name of the hard link that retains an ingested SSTable, in the same way as flushed WALs are
/// retained.
#[must_use]
pub fn table_kept(number: FileNumber) -> String {
    format!("{number}.ingest.old")
}

/// Whether the path's file name has the form that [`table_kept`] produces.
pub(crate) fn is_table_kept(path: &(impl AsRef<std::path::Path> + ?Sized)) -> bool {
    let name = path.as_ref().file_name().and_then(|name| name.to_str()).unwrap_or_default();
    name.strip_suffix(".ingest.old").and_then(parse_number).is_some()
}

/// Whether the name is [`SETTINGS`] or [`SETTINGS_TEMP`].
pub(crate) fn is_settings(name: &str) -> bool {
    name == SETTINGS || name == SETTINGS_TEMP
}

/// The name of a WAL.
#[must_use]
pub fn log(number: FileNumber) -> String {
    format!("{number}.wal")
}

/// The name of a retained WAL: one that an edit has dropped but that is kept on disk.
#[must_use]
pub fn old_wal(number: FileNumber) -> String {
    format!("{number}.wal.old")
}

/// The name of a manifest.
#[must_use]
pub fn manifest(number: FileNumber) -> String {
    format!("{MANIFEST_PREFIX}{number}")
}

/// Parses a name.
#[must_use]
pub fn parse(name: &str) -> FileName {
    let numbered = |digits: &str, make: fn(FileNumber) -> FileName| {
        parse_number(digits).map_or(FileName::Other, make)
    };
    match name {
        CURRENT => FileName::Current,
        CURRENT_TEMP => FileName::CurrentTemp,
        CHECKPOINT_TEMP => FileName::CheckpointTemp,
        LOCK => FileName::Lock,
        _ => {
            if let Some(digits) = name.strip_prefix(MANIFEST_PREFIX) {
                numbered(digits, FileName::Manifest)
            } else if let Some(digits) = name.strip_suffix(".sst") {
                numbered(digits, FileName::Table)
            } else if let Some(digits) =
                ASIDE_SUFFIXES.iter().find_map(|end| name.strip_suffix(end))
            {
                numbered(digits, FileName::TableAside)
            } else if let Some(digits) = name.strip_suffix(".wal") {
                numbered(digits, FileName::Log)
            } else if let Some(digits) = name.strip_suffix(".wal.old") {
                numbered(digits, FileName::OldWal)
            } else {
                FileName::Other
            }
        }
    }
}

impl FileName {
    /// The number in the name, if it has one.
    #[must_use]
    pub fn number(self) -> Option<FileNumber> {
        match self {
            FileName::Table(number)
            | FileName::TableAside(number)
            | FileName::Log(number)
            | FileName::OldWal(number)
            | FileName::Manifest(number) => Some(number),
            FileName::Current
            | FileName::CurrentTemp
            | FileName::CheckpointTemp
            | FileName::Lock
            | FileName::Other => None,
        }
    }
}

/// Returns the first file number that is greater than every number in these names.
pub(crate) fn number_above(names: &[String]) -> FileNumber {
    let seen = names.iter().filter_map(|name| parse(name).number());
    FileNumber(seen.map(|number| number.0.saturating_add(1)).max().unwrap_or(1))
}

/// Parses a number exactly as [`FileNumber`] displays it: six digits, or more without a leading
/// zero.
fn parse_number(digits: &str) -> Option<FileNumber> {
    let plain = digits.len() >= 6 && digits.bytes().all(|byte| byte.is_ascii_digit());
    if !plain || (digits.len() > 6 && digits.starts_with('0')) {
        return None;
    }
    digits.parse().ok().filter(|&number| number != 0).map(FileNumber)
}

/// The content of `CURRENT`: `MANIFEST-000005 crc32=<8 lower-case hex digits>` and a line feed.
#[must_use]
pub fn encode_current(number: FileNumber) -> String {
    let name = manifest(number);
    let crc = crc32(&[name.as_bytes()]);
    format!("{name} crc32={crc:08x}\n")
}

/// Returns the number of the manifest that `CURRENT` names. The content must match the output of
/// [`encode_current`] byte for byte.
///
/// # Errors
/// What was found and what was expected.
pub fn decode_current(bytes: &[u8]) -> Result<FileNumber, String> {
    let named = bytes
        .split(|&byte| byte == b' ')
        .next()
        .and_then(|name| std::str::from_utf8(name).ok())
        .map(parse);
    let Some(FileName::Manifest(number)) = named else {
        return Err(format!("found {}, expected a manifest's name", quoted(bytes)));
    };
    let expected = encode_current(number);
    if bytes == expected.as_bytes() {
        return Ok(number);
    }
    Err(format!("found {}, expected {}", quoted(bytes), quoted(expected.as_bytes())))
}

/// The first bytes, quoted as in Rust source.
fn quoted(bytes: &[u8]) -> String {
    let cut = &bytes[..bytes.len().min(64)];
    let more = if cut.len() < bytes.len() { "…" } else { "" };
    format!("\"{}{more}\"", cut.escape_ascii())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Every generated name parses back, from the smallest number to the largest.
    #[test]
    fn names_round_trip() {
        for number in [1, 7, 999_999, 1_000_000, u64::MAX] {
            let number = FileNumber(number);
            assert_eq!(parse(&table(number)), FileName::Table(number));
            assert_eq!(parse(&table_temp(number)), FileName::TableAside(number));
            assert_eq!(parse(&table_obsolete(number)), FileName::TableAside(number));
            assert_eq!(parse(&log(number)), FileName::Log(number));
            assert_eq!(parse(&manifest(number)), FileName::Manifest(number));
            assert_eq!(parse(&log(number)).number(), Some(number));
            assert_eq!(decode_current(encode_current(number).as_bytes()), Ok(number));
        }

        assert_eq!(table(FileNumber(7)), "000007.sst");
        assert_eq!(log(FileNumber(6)), "000006.wal");
        assert_eq!(manifest(FileNumber(5)), "MANIFEST-000005");
        assert_eq!(parse("CURRENT"), FileName::Current);
        assert_eq!(parse("CURRENT.tmp"), FileName::CurrentTemp);
        assert_eq!(parse("CHECKPOINT.tmp"), FileName::CheckpointTemp);
        assert_eq!(parse("LOCK"), FileName::Lock);
    }

    /// Names that closely resemble BeachDB's must be rejected, or the store could delete a foreign
    /// file.
    #[test]
    fn near_miss_names_are_not_recognized() {
        for name in [
            "",
            "7.sst",
            "00007.sst",
            "0000007.sst",
            "000000.sst",
            "+00007.sst",
            "000007.SST",
            "000007.sst ",
            "000007.sst.new",
            "7.sst.tmp",
            "000007",
            ".wal",
            "x000006.wal",
            "0000x6.wal",
            "99999999999999999999.wal",
            "MANIFEST-",
            "MANIFEST-5",
            "MANIFEST-000005.tmp",
            "MANIFEST-00000５",
            "manifest-000005",
            "current",
            "CURRENT.bak",
            "LOCKED",
        ] {
            assert_eq!(parse(name), FileName::Other, "{name:?}");
        }
    }

    /// The checksum is python3's `zlib.crc32(b"MANIFEST-000005")`.
    #[test]
    fn current_has_these_bytes() {
        assert_eq!(encode_current(FileNumber(5)), "MANIFEST-000005 crc32=5d689b3a\n");
    }

    /// Any flipped bit, truncation or trailing byte makes `CURRENT` invalid.
    #[test]
    fn current_is_exact_to_the_byte() {
        let content = encode_current(FileNumber(5)).into_bytes();
        for bit in 0..content.len() * 8 {
            let mut flipped = content.clone();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode_current(&flipped).is_err(), "bit {bit}");
        }
        for cut in 0..content.len() {
            assert!(decode_current(&content[..cut]).is_err(), "cut at {cut}");
        }
        assert!(decode_current(&[&content[..], b"\n"].concat()).is_err());
        assert!(decode_current(&[0; 4096]).unwrap_err().len() < 500);
    }
}
