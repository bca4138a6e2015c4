//! The arguments of `beach-manifest`.

use std::path::PathBuf;

use crate::FileNumber;
use crate::cli::args::{Common, TimeArgs, ViewArgs};
use crate::dump::args::shared::{SelectArgs, StoreOption, parse_offset};

/// Show a manifest's edits and the resulting LSM tree
///
/// On a terminal, each edit is one row, and the resulting tree follows. In a pipe, every field of
/// every edit is printed. With --prefix or another selection of keys, only the edits are shown that
/// added or removed an SSTable that may hold such a key.
///
/// For a store directory, the current manifest is shown. Edits are numbered over the store's whole
/// lifetime, so the subcommands also read any older manifests that still exist. DIR|FILE defaults
/// to $BEACH_DB. The exit status is 3 if anything is corrupt. A torn tail, which a crash may leave,
/// is shown but does not count as corruption.
///
/// Manifests and directories of LevelDB, RocksDB and Pebble are also supported, whatever their
/// names. The only subcommand that accepts them is lsm. --hex works only on BeachDB's manifests.
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "beach-manifest", subcommand_precedence_over_arg = true)]
// Clap's own usage line puts the paths before the command, which is an error.
#[command(override_usage = "beach-manifest [OPTIONS] [DIR|FILE]...
       beach-manifest <COMMAND>")]
#[command(mut_arg("db", |arg| arg.global(true)))]
pub(crate) struct ManifestArgs {
    /// Manifests or store directories. If a path has the name of a subcommand, write it like ./lsm
    #[arg(value_name = "DIR|FILE")]
    pub paths: Vec<PathBuf>,
    /// Show the edits up to edit N and the resulting LSM tree; older manifests are read too
    #[arg(long, value_name = "N")]
    pub at: Option<u64>,
    /// Show the older manifests too. Implied by a selection of keys or times, and by --last
    #[arg(long)]
    pub history: bool,
    #[command(flatten)]
    pub select: SelectArgs,
    #[command(flatten)]
    pub times: TimeArgs,
    /// Show only the last N of the selected edits
    #[arg(long, value_name = "N", conflicts_with = "limit")]
    pub last: Option<u64>,
    /// Show an annotated hex dump, including the bytes of corrupt frames. For keys in hexadecimal,
    /// see --enc
    #[arg(long, conflicts_with_all = ["at", "history", "since", "until", "last"])]
    pub hex: bool,
    #[command(flatten)]
    pub store: StoreOption,
    #[command(flatten)]
    pub view: ViewArgs,
    #[command(subcommand)]
    pub verb: Option<ManifestVerb>,
    #[command(flatten)]
    pub common: Common,
}

/// The subcommands of `beach-manifest`.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum ManifestVerb {
    /// Show the LSM tree level by level, as of the last or an earlier edit
    Lsm {
        /// Show the tree as of edit N [default: the last]
        #[arg(long, value_name = "N")]
        at: Option<u64>,
        #[command(flatten)]
        target: HistoryArgs,
    },
    /// Show how a file was created and why it was removed; exit 1 if the file is unknown
    File {
        /// The number or name of the file
        #[arg(value_parser = file_number)]
        number: FileNumber,
        #[command(flatten)]
        target: HistoryArgs,
    },
    /// Show how the LSM tree changed between two edits; exit 1 if it changed
    Diff {
        /// The earlier edit
        from: u64,
        /// The later edit
        to: u64,
        #[command(flatten)]
        target: HistoryArgs,
    },
    /// Summarize the bytes read and written, by cause (such as flush or compaction) and by time
    Summarize {
        #[command(flatten)]
        target: HistoryArgs,
    },
    /// Verify all manifests, and compare the directory with the current manifest; exit 3 on
    /// corruption
    Check {
        #[command(flatten)]
        target: HistoryArgs,
    },
    /// Show the part, field and value that a byte belongs to
    ///
    /// The exit status is 3 if the byte cannot be explained, and 1 if the offset is past the end of
    /// the file. For the tree after an earlier edit, see `lsm --at`.
    At {
        /// The manifest
        file: PathBuf,
        /// The offset of the byte, in decimal or hexadecimal (0x62)
        #[arg(value_parser = parse_offset)]
        offset: u64,
    },
    /// Write a self-contained HTML page that animates the LSM tree's history
    #[cfg_attr(target_family = "wasm", command(skip))]
    Html {
        /// The file to write [default: standard output]
        #[arg(short, long, value_name = "FILE")]
        out: Option<PathBuf>,
        #[command(flatten)]
        target: HistoryArgs,
    },
}

/// A store or one manifest.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct HistoryArgs {
    /// A store directory or a manifest [default: --db, or else $BEACH_DB]
    #[arg(value_name = "DIR|FILE")]
    pub path: Option<PathBuf>,
}

/// Parses a file number or name: `7`, `000007` or `000007.sst`.
fn file_number(text: &str) -> Result<FileNumber, String> {
    let name = text.rsplit(std::path::is_separator).next().unwrap_or(text);
    let name = name.strip_prefix("MANIFEST-").unwrap_or(name);
    let digits = name.strip_suffix(".sst").or(name.strip_suffix(".wal")).unwrap_or(name);
    digits.parse().map(FileNumber).map_err(|_| "not a file number or file name".to_owned())
}

#[cfg(test)]
mod tests {
    use super::*;
    use clap::Parser;

    fn parsed(line: &[&str]) -> Result<ManifestArgs, clap::Error> {
        ManifestArgs::try_parse_from(std::iter::once(&"beach-manifest").chain(line))
    }

    /// Global options work before and after the command; a file can be given by its number or any of
    /// its names.
    #[test]
    fn commands_are_distinguished_from_paths() {
        for line in [&["--json", "file", "7", "shop"][..], &["file", "7", "shop", "--json"]] {
            let args = parsed(line).expect("it parses");
            assert!(args.common.json && args.paths.is_empty());
            let Some(ManifestVerb::File { number, target }) = args.verb else { panic!("{line:?}") };
            assert_eq!((number, target.path), (FileNumber(7), Some("shop".into())));
        }
        assert_eq!(parsed(&["./lsm", "a"]).expect("paths").paths.len(), 2);
        for name in ["7", "000007", "000007.sst", "shop/000007.wal", "MANIFEST-000007"] {
            assert_eq!(file_number(name), Ok(FileNumber(7)));
        }
        assert!(parsed(&["file", "seven", "shop"]).is_err());
        assert!(parsed(&["diff", "7"]).is_err());
    }
}
