//! The options that the dump programs share.

use std::ffi::OsString;
use std::path::PathBuf;

use crate::cli::args::{KeyFilterArgs, parse_keyspace};

/// The `--db DIR` option of a dump program.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct StoreOption {
    /// The store's directory, in place of the path argument [default: $BEACH_DB]
    #[arg(long, value_name = "DIR")]
    pub db: Option<PathBuf>,
    /// The store that `beach` selects, if the program runs as one of its commands.
    #[arg(skip)]
    pub fallback: Option<PathBuf>,
}

/// The options that select keys.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct SelectArgs {
    /// Select one key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub key: Option<OsString>,
    #[command(flatten)]
    pub keys: KeyFilterArgs,
    /// Select one keyspace or column family, by its name or by a number like `#2` [default: all]
    #[arg(long, visible_alias = "in", alias = "cf", value_name = "NAME")]
    #[arg(value_parser = parse_keyspace)]
    pub keyspace: Option<String>,
    /// Show only the first N of the selected operations, entries or edits
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
}

/// Parses an offset in decimal, or in hexadecimal with the prefix `0x`.
pub(super) fn parse_offset(text: &str) -> Result<u64, &'static str> {
    let number = match text.strip_prefix("0x").or_else(|| text.strip_prefix("0X")) {
        Some(digits) => u64::from_str_radix(digits, 16).ok(),
        None => text.parse().ok(),
    };
    number.ok_or("not an offset: give it in decimal, or in hexadecimal with 0x")
}
