//! Decides whether the word after `--decode` is its optional KIND or the next argument.

use std::ffi::OsString;
use std::path::Path;

use clap::ValueEnum as _;
use clap::error::ErrorKind;

use crate::cli::Decoder;
use crate::vfs::Vfs as _;
use crate::vfs::os::OsVfs;

/// Gives `--decode` its default KIND if the next word is a path, a command or a required argument.
/// Any other word is probably a misspelled KIND, and remains a usage error.
pub(super) fn with_default_kind(
    define: fn() -> clap::Command,
    mut words: Vec<OsString>,
) -> Vec<OsString> {
    let lacks_kind = |[option, next]: &[OsString; 2]| {
        option == "--decode"
            && !next.as_encoded_bytes().starts_with(b"-")
            && Decoder::from_str(&next.to_string_lossy(), false).is_err()
    };
    let error = |words: &[OsString]| define().try_get_matches_from(words).err().map(|it| it.kind());
    let Some(index) = words.array_windows().position(lacks_kind) else { return words };
    if error(&words).is_none() {
        return words;
    }

    let mut without_next = words.clone();
    without_next[index] = "--decode=chromium".into();
    let next = without_next.remove(index + 1);
    if next.to_string_lossy().contains(['.', '/', std::path::MAIN_SEPARATOR])
        || OsVfs.exists(Path::new(&next)).unwrap_or(false)
        || define().find_subcommand(&next).is_some()
        || error(&without_next) == Some(ErrorKind::MissingRequiredArgument)
    {
        words[index] = without_next[index].clone();
    }
    words
}
