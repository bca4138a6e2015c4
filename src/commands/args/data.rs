//! The arguments of the commands that read, write, import and export data.

use std::ffi::OsString;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::BoolishValueParser;

use crate::bulk::args::{FileArgs, Format};
use crate::cli::args::help::FOREIGN_HEADING;
use crate::cli::args::{KeyFilterArgs, RangeArgs};
use crate::text::parse_duration;

/// `put`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct PutArgs {
    /// The key, at most 65,535 bytes
    ///
    /// The limit is slightly lower with --keyspace, and 65,519 bytes through a server.
    #[arg(allow_negative_numbers = true)]
    pub key: OsString,
    /// The value; if it is `-` or has the form of an option, write `--` before the key
    #[arg(allow_hyphen_values = true, required_unless_present = "value_file")]
    pub value: Option<OsString>,
    /// Read the value's exact bytes from a file; `-` is standard input
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub value_file: Option<PathBuf>,
    /// Write only if the key is absent, or else exit with 1
    #[arg(long, conflicts_with_all = ["if_equals", "if_equals_file"])]
    pub if_absent: bool,
    /// Write only if the value is OLD, or else exit with 1
    #[arg(long, value_name = "OLD", allow_hyphen_values = true)]
    pub if_equals: Option<OsString>,
    /// Like --if-equals, with the exact bytes of a file; `-` is standard input
    #[arg(long, value_name = "FILE", hide_short_help = true, conflicts_with = "if_equals")]
    pub if_equals_file: Option<PathBuf>,
    /// Expire the key after TIME, like 90s, 1h30m or 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// Skip fsync; a power loss may lose the write
    ///
    /// The write still survives a crash of the process.
    #[arg(long)]
    pub no_sync: bool,
}

/// `incr`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct IncrArgs {
    /// The key; an absent key counts as 0
    #[arg(allow_negative_numbers = true)]
    pub key: OsString,
    /// The amount to add; may be negative
    #[arg(default_value = "1", allow_negative_numbers = true)]
    pub by: i64,
    /// Expire a new counter after TIME, like 90s or 1h30m
    ///
    /// An existing counter keeps its own expiry time, even if it never expires.
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// Skip fsync; a power loss may lose the write
    ///
    /// The write still survives a crash of the process.
    #[arg(long)]
    pub no_sync: bool,
}

/// `expire`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExpireArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    pub key: OsString,
    /// The new TTL, like 90s or 1h30m. `never` removes the TTL, and 0 deletes the key
    #[arg(value_name = "TIME", value_parser = parse_ttl)]
    pub ttl: NewTtl,
}

/// The TTL that `expire` sets. `None` means that the key never expires.
#[derive(Clone, Copy, Debug)]
pub(crate) struct NewTtl(pub Option<Duration>);

fn parse_ttl(text: &str) -> Result<NewTtl, String> {
    if text == "never" {
        return Ok(NewTtl(None));
    }
    let ttl = parse_duration(text).map_err(|why| format!("{why}; `never` removes the TTL"))?;
    Ok(NewTtl(Some(ttl)))
}

/// `rename`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct RenameArgs {
    /// The current key
    #[arg(allow_negative_numbers = true)]
    pub old: OsString,
    /// The new key
    #[arg(allow_negative_numbers = true)]
    pub new: OsString,
    /// Rename only if NEW is absent; otherwise exit with 1
    #[arg(long)]
    pub if_absent: bool,
}

/// `get`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct GetArgs {
    /// The keys
    #[arg(required = true, value_name = "KEY", allow_negative_numbers = true)]
    pub keys: Vec<OsString>,
    /// Print the exact bytes, without escaping or a newline
    #[arg(long)]
    pub raw: bool,
    /// Print VALUE for each absent key and exit with 0, even if the store does not exist yet
    ///
    /// The store is not created. The command still fails if the store is corrupt, or if the path is
    /// not a store. With --no-create, a missing store is an error too.
    #[arg(long, value_name = "VALUE", allow_hyphen_values = true)]
    pub default: Option<OsString>,
}

/// `exists`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ExistsArgs {
    /// The keys
    #[arg(required = true, value_name = "KEY", allow_negative_numbers = true)]
    pub keys: Vec<OsString>,
}

/// `ttl`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct TtlArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    pub key: OsString,
}

/// `del`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DelArgs {
    /// The keys; they are deleted atomically
    #[arg(value_name = "KEY", required_unless_present_any = ["prefix", "from", "to", "pattern"])]
    #[arg(allow_negative_numbers = true, conflicts_with_all = ["prefix", "from", "to"])]
    pub keys: Vec<OsString>,
    /// Delete only if the value is OLD, or else exit with 1
    ///
    /// This takes a single KEY. Use it, for example, to release a lock.
    #[arg(long, value_name = "OLD", allow_hyphen_values = true, conflicts_with_all = ["prefix", "from", "to"])]
    pub if_equals: Option<OsString>,
    /// Like --if-equals, with the exact bytes of a file; `-` is standard input
    #[arg(long, value_name = "FILE", hide_short_help = true, conflicts_with_all = ["if_equals", "prefix", "from", "to", "pattern"])]
    pub if_equals_file: Option<PathBuf>,
    /// Delete all keys with this prefix
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub range: RangeArgs,
    /// Delete the keys that `scan --match PATTERN` lists
    ///
    /// `*` matches any bytes, `?` one byte, and `[a-z]` one byte in a set. `[^a-z]` negates
    /// the set. A set that a shell would read differently, such as `[!a]`, is refused. The keys are
    /// deleted atomically in one batch, which holds a few million keys. --prefix has no such limit.
    #[arg(long = "match", value_name = "PATTERN", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["keys", "if_equals", "prefix", "from", "to"])]
    pub pattern: Option<OsString>,
    /// List the keys that would be deleted, and delete nothing
    #[arg(long)]
    pub dry_run: bool,
    /// Skip fsync; a power loss may lose the write
    ///
    /// The write still survives a crash of the process.
    #[arg(long)]
    pub no_sync: bool,
}

/// `scan`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ScanArgs {
    /// The same as --prefix PREFIX
    #[arg(value_name = "PREFIX", conflicts_with_all = ["prefix", "pattern"])]
    pub selector: Option<OsString>,
    #[command(flatten)]
    pub keys: KeyFilterArgs,
    /// List one level of path-like keys
    ///
    /// A key that has TEXT after the selected prefix is cut after that TEXT. Each such folder is listed
    /// once, without a value. --limit and --count apply to the listed keys and folders.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true, hide_short_help = true, conflicts_with_all = ["values_only", "records"])]
    pub delimiter: Option<OsString>,
    /// List at most N keys
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// List keys in descending order
    #[arg(long)]
    pub reverse: bool,
    /// Also print when each key expires, or a dash if it has no TTL
    #[arg(long, hide_short_help = true, conflicts_with_all = ["count", "null"])]
    pub ttl: bool,
    /// Print keys without values
    #[arg(long)]
    pub keys_only: bool,
    /// Print values without keys, as `get` does
    #[arg(long, conflicts_with_all = ["keys_only", "count"])]
    pub values_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "null"])]
    pub count: bool,
    /// End each record with a NUL byte instead of a newline, and do not escape
    ///
    /// Use this with `xargs -0` and similar tools. The scan fails if a key or value contains a
    /// separator; add --enc to print such keys and values.
    #[arg(short = '0', long, hide_short_help = true)]
    pub null: bool,
    /// List the records of a browser's IndexedDB: database, object store, key and value
    ///
    /// Indexes, bookkeeping and uncommitted changes are left out. --prefix and --match apply to the
    /// decoded key. On a terminal, --decode chromium selects this view too.
    #[arg(long, help_heading = FOREIGN_HEADING, conflicts_with_all = ["from", "to", "ttl"])]
    pub records: bool,
}

/// `apply`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("batching").args(["batch", "require_commit"]).multiple(true))]
pub(crate) struct ApplyArgs {
    /// A file of NDJSON operations; `-` is standard input
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Commit every N operations as one batch, until the input's first `commit`
    ///
    /// By default, and with 0, a batch ends only at a `commit`, and an input without any `commit` is
    /// one batch. If operations follow the last `commit`, they are discarded, and the exit status is 3.
    #[arg(long, value_name = "N")]
    pub batch: Option<u64>,
    /// Commit only at `commit` operations, even if the input has none
    ///
    /// Use this if the program that writes the input may die before its first `commit`. It overrides
    /// --batch.
    #[arg(long)]
    pub require_commit: bool,
    /// Print a line for each batch once it is durable; with --no-sync, once it is written
    ///
    /// This needs --batch or --require-commit, because a client could otherwise wait for ever.
    #[arg(long, requires = "batching")]
    pub ack: bool,
    /// Skip fsync; a power loss may lose the write
    ///
    /// The write still survives a crash of the process.
    #[arg(long)]
    pub no_sync: bool,
}

/// `load`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LoadArgs {
    /// The file to import; `-` is standard input
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Keep the keys that exist already, and count them
    #[arg(long, conflicts_with = "sorted")]
    pub if_absent: bool,
    /// Write the input directly to SSTables, atomically and bypassing the WAL; keys must be in
    /// ascending order
    #[arg(long, conflicts_with_all = ["lenient", "no_sync"])]
    pub sorted: bool,
    /// Skip bad lines instead of stopping; exit with 6 if there were any
    ///
    /// Without this option, a file with a bad line stores nothing, and a pipe stores the lines before it.
    #[arg(long)]
    pub lenient: bool,
    /// Skip fsync; a power loss may lose the write
    ///
    /// The write still survives a crash of the process.
    #[arg(long)]
    pub no_sync: bool,
    #[command(flatten)]
    pub input: FileArgs,
}

/// `dump`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DumpArgs {
    /// The format: ndjson, tsv or csv
    ///
    /// The default is csv or tsv for a FILE with that extension, and otherwise ndjson.
    #[arg(long, hide_possible_values = true)]
    pub format: Option<Format>,
    /// Write to this file, not to standard output
    ///
    /// The file is created or replaced only after the whole dump has been written and fsynced.
    #[arg(short, long, value_name = "FILE", alias = "output")]
    pub out: Option<PathBuf>,
    /// Escape spreadsheet formulas [default: yes]
    ///
    /// In CSV, a text that a spreadsheet would run is escaped with an apostrophe, and in TSV
    /// with a backslash. `beach load` removes these escapes.
    #[arg(
        long,
        value_name = "yes|no",
        num_args = 0..=1,
        require_equals = true,
        default_missing_value = "yes",
        hide_possible_values = true,
        value_parser = BoolishValueParser::new()
    )]
    pub escapes: Option<bool>,
    /// Begin with a byte order mark, for spreadsheets
    ///
    /// A spreadsheet then reads the dump as UTF-8.
    #[arg(long)]
    pub bom: bool,
    #[command(flatten)]
    pub keys: KeyFilterArgs,
}
