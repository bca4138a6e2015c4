//! The subcommands of `beach` and their arguments.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use crate::cli::bulk::{Format, SheetArgs};
use crate::text::{datetime, parse_duration};

/// What `beach` can do. A browser has only the verbs that read, and that do not prepare for writing.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Store a value under a key
    #[cfg_attr(unix, command(visible_alias = "set"))]
    #[cfg_attr(not(unix), command(skip))]
    Put(PutArgs),
    /// Add to the integer under a key and print the sum
    #[cfg_attr(not(unix), command(skip))]
    Incr {
        /// The key; if it is absent, it counts as 0
        key: OsString,
        /// The amount to add; may be negative
        #[arg(default_value = "1", allow_negative_numbers = true)]
        by: i64,
    },
    /// Print the values of keys; exit with 1 if any is absent
    Get(GetArgs),
    /// Check whether all these keys exist; exit with 1 if any is absent
    Exists {
        /// The keys
        #[arg(required = true, value_name = "KEY")]
        keys: Vec<OsString>,
    },
    /// Print how long until a key expires; exit with 1 if it is absent
    Ttl {
        /// The key
        key: OsString,
    },
    /// Delete keys; absent keys are not an error
    #[cfg_attr(unix, command(visible_aliases = ["rm", "delete", "remove"]))]
    #[cfg_attr(not(unix), command(skip))]
    Del(DelArgs),
    /// List keys and values in key order
    #[command(visible_aliases = ["ls", "list", "keys"])]
    Scan(ScanArgs),
    /// Run operations from a file, in atomic batches, perhaps with conditions; append to logs
    #[cfg_attr(not(unix), command(skip))]
    Apply(ApplyArgs),
    /// Load a dump, a spreadsheet's CSV or TSV, or JSON, into the store
    #[cfg_attr(not(unix), command(skip))]
    Load(LoadArgs),
    /// Write the whole store as text, or one keyspace with --in, with a checksum at the end
    Dump {
        /// The output format
        #[arg(long, default_value = "ndjson")]
        format: Format,
        /// Write the dump for a spreadsheet: add a byte order mark, and escape cells that would run as formulas
        ///
        /// In CSV such a cell gets a leading apostrophe, and in TSV a backslash escape. `beach load` removes them again.
        #[arg(long)]
        bom: bool,
    },
    /// Print what was written since a position, and follow: for copies, caches and search indexes
    ///
    /// Prints every durable write to any keyspace, in order, as the operations that `beach apply` reads, also beside a server or
    /// another writer. Each batch ends with a `commit` that has the position after it: keep the last one, and go on from
    /// there with --since. Without --since it begins with everything that the store holds.
    ///
    /// Changes come from the logs, which the writer's --old-logs keeps. If they are gone, or the position is from another store
    /// or from before a restore, the exit status is 4: drop what you have built, and begin again without --since.
    #[cfg_attr(not(unix), command(skip))]
    Changes {
        /// Begin after this position; `now` for only what comes next
        #[arg(long, value_name = "POSITION")]
        since: Option<String>,
        /// Wait for more, until interrupted
        #[arg(long, short)]
        follow: bool,
    },
    /// List the keyspaces that have keys
    Keyspaces {
        /// Instead, delete this keyspace with all its keys, atomically
        #[arg(long, value_name = "KEYSPACE")]
        drop: Option<String>,
    },
    /// Flush the data that is only in the log to a table
    #[cfg_attr(not(unix), command(skip))]
    Flush,
    /// Write a snapshot of the store to a new directory, hard-linking tables where possible
    #[cfg_attr(not(unix), command(skip))]
    Checkpoint {
        /// The new store's directory; it must be absent or empty
        out: PathBuf,
    },
    /// Back up the store into a directory of backups and print the backup's path
    ///
    /// Each backup is a complete store, named after the time it was made. It only takes up space for what the previous
    /// backup does not have. Writers are not blocked. What is new is read back and verified.
    ///
    /// On the store's own disk a backup shares files with the store, so it helps after a mistake, not if the disk breaks: make
    /// backups on another disk as well. To read a whole backup, as you should now and then: beach --db BACKUP check
    #[cfg_attr(not(unix), command(skip))]
    Backup(BackupArgs),
    /// Create a store from a backup
    ///
    /// The backup is verified first. The store must not exist yet; it shares no files with the backup.
    #[cfg_attr(not(unix), command(skip))]
    Restore {
        /// A backup, or a directory of backups, whose newest is used
        backup: PathBuf,
    },
    /// Merge tables into one sorted run and drop what no reader can see
    ///
    /// The log is flushed first. Older versions and tombstones are dropped, and a get looks into one table
    /// again. Compaction also happens automatically as a store is written; this command runs it now, for the
    /// whole store or a range. It temporarily needs as much free space as the tables it merges. Interrupting
    /// it loses nothing, and finished merges are kept. If a server has the store open, it does the work, and
    /// goes on with it even if this command is interrupted.
    #[cfg_attr(not(unix), command(skip))]
    Compact(RangeArgs),
    /// Show the LSM tree, level by level
    ///
    /// Prints a row for each level, then one for each table. With --from or --to, only tables that may hold
    /// such keys are listed, with an estimate of the bytes those keys take up. The column `of raw` is the
    /// file size divided by the size of its keys and values: well below 1, they compress well.
    Lsm(RangeArgs),
    /// Show statistics about the store; with --watch, whether it is keeping up, like `top`
    Stats(StatsArgs),
    /// Verify all checksums and invariants of the store and report every problem
    ///
    /// To see which keys the damage has cost, run `beach repair`: without -o it writes nothing.
    Check {
        /// Also account for every byte of every file
        #[arg(long)]
        coverage: bool,
    },
    /// Show every surviving version of a key, when it was written and where it is stored
    Find(FindArgs),
    /// Undo deletes and overwrites: print operations that bring keys back to a time
    ///
    /// Changes nothing itself: `beach apply` runs the operations, also beside a server. Everything that was written to
    /// these keys since is undone, and keys that were created since are deleted. Deadlines stay what they were.
    ///
    /// It prints only what logs, tables and the copies of --with prove. Keys of which a merge may have dropped the value,
    /// and ranges in which keys may have vanished, are named as unknown, and the exit status is 6. Be quick, and do not
    /// run `compact` first: merges remove old values, and only the latest logs are kept.
    #[cfg_attr(unix, command(visible_alias = "undo"))]
    #[cfg_attr(not(unix), command(skip))]
    Rewind(RewindArgs),
    /// Explain how a get runs, or what a finding's code means
    Explain(ExplainArgs),
    /// Show what takes up space in the store, or which prefixes do
    Du(DuArgs),
    /// Show how two stores, checkpoints or tables differ; exit with 1 if they do
    ///
    /// Keyspaces are matched by name, or by number where names are not available, as in tables.
    Diff(DiffArgs),
    /// Show which keys a damaged store has lost and how to repair it; with -o, write a repaired copy
    ///
    /// A `lost` line has the range of keys that a damaged place held. The keys in it that other tables or logs know are
    /// named: `older` if an older value is left, `missing` if none is. Only a backup knows the rest: compare it with the
    /// repaired copy by `beach diff`.
    #[cfg_attr(not(unix), command(skip))]
    Repair(RepairArgs),
    /// Benchmark a store or a server: throughput, latency and resource use
    #[cfg(unix)]
    Bench(Box<BenchArgs>),
    /// Serve the store to Redis clients until interrupted
    #[cfg(feature = "server")]
    Serve(Box<crate::cli::commands::serve::ServeArgs>),
    /// Show and change the members of a cluster of servers
    #[cfg(feature = "server")]
    Cluster(crate::cli::commands::cluster::ClusterArgs),
    /// Open a practice store in the browser
    #[cfg(feature = "server")]
    Play(crate::cli::commands::play::PlayArgs),
    /// Manage a server's users and their permissions
    #[cfg(feature = "server")]
    User(crate::cli::commands::user::UserArgs),
    /// Create a self-signed certificate for trying out TLS
    #[cfg(feature = "server")]
    Cert(crate::cli::commands::cert::CertArgs),
    /// Build a store from real data, break it, and explain what happens
    #[cfg_attr(not(unix), command(skip))]
    Tour {
        /// Build the store here and keep it [default: a temporary directory]
        #[arg(long)]
        dir: Option<PathBuf>,
        /// Wait for Enter between the steps, to talk about them or to look into the store of --dir
        #[arg(long)]
        pause: bool,
    },
    /// Print a completion script for a shell
    #[cfg(unix)]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    #[cfg_attr(not(unix), command(skip))]
    Man {
        /// Print the page of this command
        command: Option<String>,
        /// Write the pages of all programs and commands into this directory instead
        #[arg(long, value_name = "DIR", conflicts_with = "command")]
        dir: Option<PathBuf>,
    },
}

/// `bench`.
#[cfg(unix)]
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    pub settings: crate::bench::Settings,
    #[cfg(feature = "server")]
    #[command(flatten)]
    pub load: crate::bench::LoadSettings,
}

/// `put`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PutArgs {
    /// The key, at most 65,535 bytes; a few less with --in, and 65,519 through a server
    pub key: OsString,
    /// The value; `-` reads its exact bytes from standard input
    #[arg(allow_hyphen_values = true, required_unless_present = "value_file")]
    pub value: Option<OsString>,
    /// Read the value's exact bytes from a file
    #[arg(long, value_name = "FILE", conflicts_with = "value")]
    pub value_file: Option<PathBuf>,
    /// Write only if the key is absent; otherwise exit with 1
    #[arg(long, conflicts_with_all = ["if_equals", "no_sync"])]
    pub if_absent: bool,
    /// Write only if this is the key's current value; otherwise exit with 1
    #[arg(long, value_name = "OLD", allow_hyphen_values = true, conflicts_with = "no_sync")]
    pub if_equals: Option<OsString>,
    /// Expire the key after this time, like 90s, 15m, 12h or 30d
    #[arg(long, value_name = "TIME", value_parser = parse_duration)]
    pub ttl: Option<Duration>,
    /// Do not wait for the disk: writes survive a killed process, not a power failure
    #[arg(long)]
    pub no_sync: bool,
}

/// `get`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct GetArgs {
    /// The keys
    #[arg(required = true, value_name = "KEY")]
    pub keys: Vec<OsString>,
    /// Print the exact bytes, without escaping or a newline
    #[arg(long)]
    pub raw: bool,
}

/// `del`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DelArgs {
    /// The keys; they are deleted atomically
    #[arg(value_name = "KEY", required_unless_present_any = ["prefix", "from", "to"])]
    pub keys: Vec<OsString>,
    /// Delete the one KEY only if this is its current value, as to release a lock; otherwise exit with 1
    #[arg(long, value_name = "OLD", allow_hyphen_values = true, conflicts_with_all = ["prefix", "from", "to", "no_sync"])]
    pub if_equals: Option<OsString>,
    /// Delete all keys with this prefix
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub range: RangeArgs,
    /// Do not wait for the disk: writes survive a killed process, not a power failure
    #[arg(long)]
    pub no_sync: bool,
}

/// `scan`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct ScanArgs {
    #[command(flatten)]
    pub range: RangeArgs,
    /// List only keys with this prefix
    #[arg(long, allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    /// List only keys that match: `*` is any bytes, `?` one byte, `[a-z]` one byte of a set
    #[arg(long = "match", value_name = "PATTERN", allow_hyphen_values = true)]
    pub pattern: Option<OsString>,
    /// List at most N keys
    #[arg(long, value_name = "N")]
    pub limit: Option<u64>,
    /// List from the last key to the first
    #[arg(long)]
    pub reverse: bool,
    /// Also print when each key expires, or a dash
    #[arg(long, conflicts_with_all = ["keys_only", "count", "null"])]
    pub ttl: bool,
    /// Print keys without values
    #[arg(long)]
    pub keys_only: bool,
    /// Print only the number of keys
    #[arg(long, conflicts_with_all = ["keys_only", "null"])]
    pub count: bool,
    /// End each record with a NUL byte instead of a newline, and do not escape
    ///
    /// For `xargs -0` and similar tools. Fails at a key or value that contains a separator; --enc prints
    /// those too.
    #[arg(short = '0', long)]
    pub null: bool,
}

/// `apply`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ApplyArgs {
    /// A file of NDJSON operations; `-` is standard input
    #[arg(default_value = "-")]
    pub file: PathBuf,
    /// Commit every N operations as one batch; with 0, only a `commit` operation or the end of the input ends a batch
    ///
    /// The end of the input commits the last batch, even if the program that wrote the input has died. Use
    /// --require-commit to prevent that.
    #[arg(long, value_name = "N", default_value = "1")]
    pub batch: u64,
    /// Commit only at `commit` operations; if operations follow the last one, drop them and exit with 3
    ///
    /// This overrides --batch. It also takes effect by itself after the first `commit` of a change feed.
    #[arg(long)]
    pub require_commit: bool,
    /// Print a line for each batch once it is durable; with --no-sync, once it is written
    #[arg(long)]
    pub ack: bool,
    /// Do not wait for the disk: writes survive a killed process, not a power failure
    #[arg(long)]
    pub no_sync: bool,
}

/// `load`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct LoadArgs {
    /// The dump; `-` is standard input
    pub file: PathBuf,
    /// The dump's format [default: detected from its first line]
    #[arg(long)]
    pub format: Option<Format>,
    /// Write keys that are in ascending order directly into tables, bypassing the log; all or nothing
    #[arg(long, conflicts_with_all = ["lenient", "no_sync"])]
    pub sorted: bool,
    /// Skip bad lines instead of stopping; exit with 6 if there were any
    #[arg(long)]
    pub lenient: bool,
    /// Do not wait for the disk: writes survive a killed process, not a power failure
    #[arg(long)]
    pub no_sync: bool,
    #[command(flatten)]
    pub table: SheetArgs,
}

/// A range of keys.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct RangeArgs {
    /// Start at this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub from: Option<OsString>,
    /// Stop before this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true)]
    pub to: Option<OsString>,
}

/// `find`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FindArgs {
    /// The key
    pub key: OsString,
    /// Find all keys that start with KEY
    #[arg(long)]
    pub prefix: bool,
    /// Find all keys that match KEY: `*` is any bytes, `?` one byte, `[a-z]` one byte of a set
    #[arg(long = "match", conflicts_with = "prefix")]
    pub is_pattern: bool,
    /// Print the values in place of their sizes; `beach rewind` brings them back
    #[arg(long)]
    pub values: bool,
}

/// `rewind`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("moment").required(true))]
pub(crate) struct RewindArgs {
    /// The key; without it and --prefix, the whole keyspace of --in
    pub key: Option<OsString>,
    /// All keys with this prefix
    #[arg(long, allow_hyphen_values = true, conflicts_with = "key")]
    pub prefix: Option<OsString>,
    /// Back to this time: 90m (ago), 14:30, '2026-03-01 14:30:05' (local time), 2026-03-01T13:30:05Z
    #[arg(long, value_name = "TIME", group = "moment", value_parser = datetime::parse)]
    pub to: Option<u64>,
    /// Back to right after this operation; `beach find` shows the numbers, so one less than the mistake's
    #[arg(long, value_name = "N", group = "moment")]
    pub to_seq: Option<u64>,
    /// Also read this checkpoint, backup, or directory of backups; may be repeated
    #[arg(long, value_name = "DIR")]
    pub with: Vec<PathBuf>,
    /// For unknown keys, put back the last value known before then; never deletes
    #[arg(long)]
    pub guess: bool,
}

/// `explain`.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ExplainArgs {
    /// The code, like BW002; without it, all codes are listed
    pub code: Option<String>,
    #[command(subcommand)]
    pub verb: Option<ExplainVerb>,
}

/// The operation to explain as it runs.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum ExplainVerb {
    /// Run a get and show every table, filter and block that it looks at
    ///
    /// If a server has the store open, the get runs there, with the server's cache; in a cluster, on the leader. Otherwise it
    /// runs in this process, which has nothing cached. How long a server's clients wait is shown by `beach stats --watch`.
    Get {
        /// The key
        key: OsString,
    },
}

/// `stats`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StatsArgs {
    /// Show writes and reads a second, compaction debt and its trend, and stalls, every SECS seconds [default: 1]
    ///
    /// Asks the server that has the store open, or else reads the files, which do not show reads and stalls. On a terminal
    /// the screen is redrawn; otherwise each step is a line.
    #[arg(long, value_name = "SECS", num_args = 0..=1, default_missing_value = "1", value_parser = parse_interval)]
    pub watch: Option<Duration>,
    /// With --watch, end after N steps
    #[arg(long, value_name = "N", requires = "watch")]
    pub count: Option<u64>,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let step = Some(parse_duration(text)?).filter(|step| step.as_millis() >= 10);
    step.ok_or_else(|| "the interval must be at least 0.01 seconds".to_owned())
}

/// `du`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DuArgs {
    /// Group keys by what they have up to a separator, like `:`, the largest first; or by their first N bytes
    ///
    /// With a number, every prefix has a line of plain numbers, in key order; 0 groups by keyspace.
    #[arg(long, value_name = "SEPARATOR|N")]
    pub by_prefix: Option<OsString>,
    /// Cut at the Nth separator instead of the first
    #[arg(long, value_name = "N", requires = "by_prefix")]
    pub depth: Option<NonZeroUsize>,
    /// Show the N largest prefixes, and the others as one [default with a separator: 20]
    #[arg(long, value_name = "N", requires = "by_prefix")]
    pub limit: Option<usize>,
}

/// `diff`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DiffArgs {
    /// A store's directory, or a table
    pub a: PathBuf,
    /// The store or table to compare it with
    pub b: PathBuf,
    /// Print the operations that turn A into B, for `beach apply`
    #[arg(long)]
    pub as_ops: bool,
    /// Compare only keys with this prefix; like --from and --to, in the keyspace of --in
    #[arg(long, allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub range: RangeArgs,
}

/// `backup`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BackupArgs {
    /// The directory for this store's backups
    pub dir: PathBuf,
    /// Then remove all but the newest N backups
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep: Option<u32>,
    /// Do not read back and verify what was written
    #[arg(long)]
    pub no_verify: bool,
}

/// `repair`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct RepairArgs {
    /// Write the repaired store into this new directory
    #[arg(short, long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Only print the plan, even with -o
    #[arg(long)]
    pub dry_run: bool,
    /// Leave out keys of which only an older value is left; by default they stay, since most were never changed later
    #[arg(long)]
    pub leave_out_older: bool,
}
