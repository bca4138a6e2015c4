//! The file `SETTINGS`, which `docs/formats/store.md` specifies.
//!
//! Invariants:
//! - Only the holder of the store's lock writes the file, and replaces it with one rename.
//! - The manifest records the compression, as the store's format version. The file has a line for
//!   it only until the next open has moved that change to the manifest. One rename therefore saves
//!   a change of the compression together with the other settings.

use std::path::Path;

use strum::VariantArray as _;

use super::{Setting, Settings};
use crate::error::{Error, Result};
use crate::format::coding::crc32;
use crate::format::filename::{SETTINGS, SETTINGS_TEMP};
use crate::table::Compression;
use crate::vfs::{self, Vfs, open_if_exists};

/// No valid file has this many bytes.
const SIZE_MAX: u64 = 64 << 10;

/// The last line starts with this text, and has the checksum of all other lines.
const CHECKSUM_PREFIX: &str = "crc32=";

/// The lines for [`Settings::compression`]. They have a name of their own, because a program that knows
/// only the bottom level's compression would refuse another value for it.
const COMPRESSION_LINES: [(&str, Compression); 2] =
    [("block-compression=none", Compression::None), ("block-compression=lz4", Compression::Lz4)];

impl Settings {
    /// Reads the `SETTINGS` of the store in `dir`. A store without that file has no saved settings.
    pub(crate) fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Settings> {
        let path = dir.join(SETTINGS);
        let Some(file) = open_if_exists(vfs, &path)? else { return Ok(Settings::default()) };
        decode(&vfs::read_all(&*file, SIZE_MAX)?).map_err(|why| {
            let detail = format!("{why}; remove the file to return to the default settings");
            Error::corruption(path, None, detail)
        })
    }

    /// Replaces the `SETTINGS` in `dir` atomically and durably. Without settings, it removes the file.
    pub(crate) fn write(&self, vfs: &dyn Vfs, dir: &Path) -> Result<()> {
        let path = dir.join(SETTINGS);
        if *self == Settings::default() {
            remove_if_exists(vfs, &path)?;
            return vfs.sync_dir(dir);
        }

        let temp = dir.join(SETTINGS_TEMP);
        remove_if_exists(vfs, &temp)?;
        let file = vfs.create(&temp)?;
        file.write_at(encode(self).as_bytes(), 0)?;
        // The content must be durable before it gets its name, or a crash could leave an empty file.
        file.sync()?;

        vfs.rename(&temp, &path)?;
        vfs.sync_dir(dir)
    }
}

fn remove_if_exists(vfs: &dyn Vfs, path: &Path) -> Result<()> {
    if vfs.exists(path)? { vfs.remove(path) } else { Ok(()) }
}

fn encode(settings: &Settings) -> String {
    let mut lines = String::new();
    for &setting in Setting::VARIANTS {
        if let Some(value) = (Settings { compression: None, ..*settings }).get(setting) {
            lines += &format!("{setting}={value}\n");
        }
    }
    for (line, compression) in COMPRESSION_LINES {
        if settings.compression == Some(compression) {
            lines += &format!("{line}\n");
        }
    }
    format!("{lines}{}", checksum_line(&lines))
}

fn checksum_line(lines: &str) -> String {
    format!("{CHECKSUM_PREFIX}{:08x}\n", crc32(&[lines.as_bytes()]))
}

fn decode(bytes: &[u8]) -> Result<Settings, String> {
    let text = str::from_utf8(bytes).map_err(|_| "the file is not text")?;
    let end = text.rfind(CHECKSUM_PREFIX).ok_or("the line with the checksum is missing")?;
    let (lines, found) = text.split_at(end);
    let expected = checksum_line(lines);
    if found != expected {
        let found: String = found.chars().take(2 * expected.len()).collect();
        return Err(format!("the file ends with {found:?}, expected {expected:?}"));
    }

    let mut settings = Settings::default();
    for line in lines.lines() {
        let (name, value) = line.split_once('=').ok_or("a line has no value")?;
        // A later version may save more settings.
        if let Ok(setting) = name.parse() {
            settings.set(setting, value)?;
        } else if let Some((_, compression)) = COMPRESSION_LINES.iter().find(|it| it.0 == line) {
            settings.compression = Some(*compression);
        }
    }
    Ok(settings)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::Strategy;

    /// The checksum is from Python's `zlib.crc32`.
    const EXAMPLE: &str = "strategy=leveled\nmemtable=4096\ncrc32=6dfe472b\n";

    fn example() -> Settings {
        Settings {
            strategy: Some(Strategy::Leveled),
            memtable_size: Some(4096),
            ..Settings::default()
        }
    }

    #[test]
    fn the_file_has_the_documented_form() {
        assert_eq!(encode(&example()), EXAMPLE);
        assert_eq!(decode(EXAMPLE.as_bytes()), Ok(example()));
    }

    #[test]
    fn every_cut_and_every_flipped_bit_is_detected() {
        let bytes = EXAMPLE.as_bytes();
        for size in 0..bytes.len() {
            assert!(decode(&bytes[..size]).is_err(), "{size} bytes");
        }
        for bit in 0..8 * bytes.len() {
            let mut flipped = bytes.to_vec();
            flipped[bit / 8] ^= 1 << (bit % 8);
            assert!(decode(&flipped).is_err(), "bit {bit}");
        }
    }

    #[test]
    fn a_setting_of_a_later_version_is_skipped() {
        let lines = "strategy=leveled\nthreads=8\nmemtable=4096\n";
        let file = format!("{lines}{}", checksum_line(lines));
        assert_eq!(decode(file.as_bytes()), Ok(example()));
    }

    proptest::proptest! {
        /// The checksum is right, so that the lines reach the parser.
        #[test]
        fn any_lines_that_are_accepted_can_be_saved_again(
            lines in "((strategy|memtable|table-size|bloom-bits|compression|old-logs|auto-compact|\
                      block-size|block-compression|.?)=?\
                      (default|tiered|zstd|none|off|[0-9]{0,21}[kG]?|.{0,3})\n){0,3}",
        ) {
            let file = format!("{lines}{}", checksum_line(&lines));
            if let Ok(settings) = decode(file.as_bytes()) {
                assert_eq!(decode(encode(&settings).as_bytes()), Ok(settings));
            }
        }
    }
}
