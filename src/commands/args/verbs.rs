//! The subcommands of `beach` and their arguments.

use std::ffi::OsString;
use std::num::NonZeroUsize;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use std::time::Duration;

use super::data::{
    ApplyArgs, DelArgs, DumpArgs, ExistsArgs, ExpireArgs, GetArgs, IncrArgs, LoadArgs, PutArgs,
    RenameArgs, ScanArgs, TtlArgs,
};
use super::dump_programs::ForwardedArgs;
use crate::SeqNo;
use crate::cli::args::RangeArgs;
use crate::text::datetime::{self, GivenTime};
use crate::text::parse_duration;

/// The subcommands of `beach`. The browser build has only the read-only subcommands, except those
/// that prepare writes.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum Verb {
    /// Store a value under a key
    #[cfg_attr(not(target_family = "wasm"), command(visible_alias = "set"))]
    #[cfg_attr(target_family = "wasm", command(skip))]
    Put(PutArgs),
    /// Add to the integer under a key and print the sum
    #[cfg_attr(target_family = "wasm", command(skip))]
    Incr(IncrArgs),
    /// Print the values of keys; exit with 1 if any is absent
    Get(GetArgs),
    /// Check whether all these keys exist; exit with 1 if any is absent
    Exists(ExistsArgs),
    /// Print how long until a key expires; exit with 1 if it is absent
    Ttl(TtlArgs),
    /// Set or remove the TTL of a key; exit with 1 if it is absent
    #[cfg_attr(target_family = "wasm", command(skip))]
    Expire(ExpireArgs),
    /// Rename a key atomically; exit with 1 if it is absent
    ///
    /// The key keeps its value, its TTL and any tag that was set through the Rust library. If NEW
    /// exists, it is overwritten, unless you give --if-absent.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Rename(RenameArgs),
    /// Delete keys; absent keys are not an error
    ///
    /// After deleting a prefix, a range or a pattern, `del` prints an undo command on standard error.
    /// That command leaves later writes alone. The store keeps the deleted values for ten minutes.
    #[cfg_attr(not(target_family = "wasm"), command(visible_aliases = ["rm", "delete", "remove"]))]
    #[cfg_attr(target_family = "wasm", command(skip))]
    Del(DelArgs),
    /// List keys and values in key order
    #[command(visible_aliases = ["ls", "list"])]
    Scan(ScanArgs),
    /// List the keys that match a pattern
    #[command(mut_arg("selector", |it| it.value_name("PATTERN").help("The same as --match PATTERN")))]
    Keys(ScanArgs),
    /// Apply puts, deletes, increments and conditions from a file, in atomic batches
    #[cfg_attr(target_family = "wasm", command(skip))]
    Apply(ApplyArgs),
    /// Import a dump, or a CSV, TSV or JSON file, into the store
    #[cfg_attr(not(target_family = "wasm"), command(visible_alias = "import"))]
    #[cfg_attr(target_family = "wasm", command(skip))]
    Load(LoadArgs),
    /// Export the store or one keyspace as NDJSON, TSV or CSV
    #[command(visible_alias = "export")]
    Dump(DumpArgs),
    /// Print the change feed, to update replicas, caches and search indexes
    ///
    /// Prints every durable write to any keyspace, in order, as operations that `beach apply` can
    /// read. It also works while a server or another writer has the store open. Each batch ends
    /// with a `commit` line that contains the position after the batch. Save the last position, and
    /// pass it to --after to resume. Without --after, the output starts with the full contents of
    /// the store.
    ///
    /// Changes are read from the WALs, which are retained according to the writer's --old-logs
    /// option. The exit status is 4 if the required WALs have been deleted, or if the position
    /// comes from another store or from before a restore. In that case, resync: discard the data
    /// that you built from the feed, and start again without --after.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Changes {
        /// Start after this position; `now` prints only future changes
        #[arg(long = "after", visible_alias = "since", value_name = "POSITION")]
        since: Option<String>,
        /// Keep waiting for new changes until interrupted
        #[arg(long, short)]
        follow: bool,
    },
    /// List the keyspaces that have keys
    Keyspaces {
        /// Atomically delete this keyspace and all its keys, instead of listing keyspaces
        #[arg(long, value_name = "KEYSPACE")]
        drop: Option<String>,
        /// Give a name to a keyspace that has lost its name, and is listed as a number like #2
        #[arg(long, num_args = 2, value_names = ["NUMBER", "NAME"], conflicts_with = "drop")]
        set_name: Option<Vec<String>>,
    },
    /// Show or change the settings that the store has saved
    ///
    /// Every program that opens the store uses them, unless an option overrides that setting.
    /// NAME=default removes a setting. A running server uses a change after its next start.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Config {
        /// The settings to save: strategy (hybrid, leveled or tiered), auto-compact (on or off),
        /// memtable, table-size and block-size (sizes), bloom-bits (0 to 32), compression (none, lz4 or
        /// zstd) and old-logs (a size)
        #[arg(value_name = "NAME=VALUE")]
        changes: Vec<String>,
    },
    /// Flush the data that is only in the WAL to an SSTable
    #[cfg_attr(target_family = "wasm", command(skip))]
    Flush,
    /// Write a snapshot of the store to a new directory, hard-linking SSTables where possible
    ///
    /// With --to-seq or --to-time, the copy has the whole store as it was then. A key whose earlier
    /// value is unknown is left out and listed, and the exit status is then 6.
    #[cfg_attr(target_family = "wasm", command(skip))]
    #[cfg_attr(not(target_family = "wasm"), command(mut_arg("dir", |it| it.help("The new store's directory; it must be absent or empty"))))]
    Checkpoint(CheckpointArgs),
    /// Back up the store into a directory of backups and print the backup's path
    ///
    /// Each backup is a complete store, named after the time it was made. Backups are incremental:
    /// only files that are not in the previous backup take up additional space. The whole backup is
    /// read and verified, and a corrupt file of the previous backup is copied again. Writers are not blocked.
    ///
    /// A backup shares no file with the store, and refuses writes. Verify an older backup with:
    /// beach --db BACKUP check
    #[cfg_attr(target_family = "wasm", command(skip))]
    #[cfg_attr(not(target_family = "wasm"), command(mut_arg("dir", |it| it.help("The directory for this store's backups"))))]
    Backup(BackupArgs),
    /// Create a store from a backup
    ///
    /// The backup is verified first. The store must not exist yet. The restored store shares no
    /// files with the backup.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Restore {
        /// A backup, or a directory of backups; from a directory, the newest backup is restored
        ///
        /// If that backup is incomplete, or if another store has replaced the one that was backed up, you
        /// must name a backup.
        backup: PathBuf,
    },
    /// Compact SSTables into one sorted run and drop obsolete data
    ///
    /// The WAL is flushed first. Older versions and tombstones that no reader can see are dropped,
    /// and afterwards a get reads only one SSTable. Compaction also runs automatically as a store
    /// is written; this command runs it now, for the whole store or a key range. It temporarily
    /// needs as much free space as its input SSTables take up. Interrupting it loses no data, and
    /// completed compactions are kept. If a server has the store open, the server runs the
    /// compaction, and continues even if this command is interrupted.
    ///
    /// The store keeps its history: the retained WALs and bulk loads, the old manifests, and the values
    /// that the undo of a recent delete needs. `find`, `rewind`, `repair` and the dumps read that history.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Compact {
        #[command(flatten)]
        range: RangeArgs,
        #[command(flatten)]
        compression: super::CompressionArgs,
        /// Also erase the history of the whole store, with the deleted data in it
        ///
        /// Earlier writes can then no longer be undone. If an SSTable is corrupt, the history is kept, and
        /// the exit status is 3.
        #[arg(long, conflicts_with_all = ["from", "to"])]
        erase_history: bool,
        #[command(flatten)]
        job: super::SingleJobArgs,
    },
    /// Show the LSM tree, level by level
    ///
    /// Prints a row for each level, then a row for each SSTable. With --from or --to, lists only
    /// the SSTables that overlap the key range, and estimates the size of the data in that range.
    /// The column `of raw` is the file size divided by the size of its keys and values. A ratio
    /// well below 1 means that the data compresses well.
    Lsm(RangeArgs),
    /// Show the store's statistics; with --watch, monitor it like `top`
    #[command(visible_alias = "info")]
    Stats(StatsArgs),
    /// Verify all checksums and invariants of the store and report every problem
    ///
    /// To see which keys were lost to corruption, run `beach repair`. Without -o, that command
    /// writes nothing.
    #[command(visible_alias = "verify")]
    Check {
        /// Also verify that every byte of every file belongs to a known part of the file format
        #[arg(long)]
        coverage: bool,
    },
    /// Show every surviving version of a key, when it was written and where it is stored
    Find(FindArgs),
    /// Print operations that restore keys to an earlier point in time
    ///
    /// This is point-in-time recovery. The command changes the store only with --apply, which also
    /// works while a server is running. With --to-time or --to-seq, the operations undo all writes to
    /// the selected keys since then, and delete the keys that were created since then.
    /// Restored keys keep their original expiry times.
    ///
    /// A key is restored only if its earlier state can be determined for certain from the WALs, the
    /// SSTables and any copies named by --with. A compaction may have dropped a key's old value, or
    /// whole keys in a range. Such keys and ranges are reported as unknown, with exit status 6.
    /// Act quickly, because only the most recent WALs are retained.
    #[cfg_attr(not(target_family = "wasm"), command(visible_alias = "undo"))]
    #[cfg_attr(target_family = "wasm", command(skip))]
    Rewind(RewindArgs),
    /// Trace a get, or explain an error code such as BW002
    Explain(ExplainArgs),
    /// Show the store's disk usage, by category or by key prefix
    Du(DuArgs),
    /// Compare two stores, SSTables or files of records; exit with 1 if they differ
    ///
    /// A file stands for the store that `load` would make of it, so `diff STORE FILE` previews a load.
    /// Keyspaces are matched by name. If names are not available, as in an SSTable, keyspaces are
    /// matched by number.
    Diff(DiffArgs),
    /// Show which keys a corrupt store has lost and how to repair it; with -o, write a repaired
    /// copy
    ///
    /// A `lost` line shows the key range of a corrupt region. Keys in that range that also appear
    /// in other SSTables or WALs are listed by name: as `older` if an older value survived, and as
    /// `missing` if no value survived. The copy gets the lost data that the retained WALs still have.
    ///
    /// With -o, the command fails if a writer has the store open, because the copy would lack its
    /// later writes.
    #[cfg_attr(target_family = "wasm", command(skip))]
    Repair(RepairArgs),
    /// Show the operations in the write-ahead log (WAL)
    #[command(disable_help_flag = true)]
    Wal(ForwardedArgs),
    /// Show the SSTables of a store, or the contents of one SSTable
    #[command(disable_help_flag = true)]
    Sst(ForwardedArgs),
    /// Show the manifest: the history of flushes and compactions
    #[command(disable_help_flag = true)]
    Manifest(ForwardedArgs),
    /// Benchmark a store or a server: throughput, latency and resource use
    ///
    /// The benchmark runs in a temporary directory, or in the directory given by --db. It ignores
    /// $BEACH_DB, unless you give --use-existing.
    #[cfg(not(target_family = "wasm"))]
    #[cfg_attr(
        all(feature = "server", unix),
        command(mut_arg("server", |it| it.value_parser(super::parse_address)))
    )]
    Bench(Box<BenchArgs>),
    /// Serve the store to Redis clients until interrupted
    #[cfg(all(feature = "server", unix))]
    Serve(Box<super::ServeArgs>),
    /// Show and change the members of a cluster of servers
    #[cfg(all(feature = "server", unix))]
    Cluster(super::ClusterArgs),
    /// Open a practice store in the browser
    #[cfg(all(feature = "server", unix))]
    Play(super::PlayArgs),
    /// Manage a server's users and their permissions
    #[cfg(all(feature = "server", unix))]
    User(super::UserArgs),
    /// Create a self-signed certificate for trying out TLS
    #[cfg(all(feature = "server", unix))]
    Cert(super::CertArgs),
    /// Follow two keys through a store, break it, and explain what happens
    #[cfg_attr(target_family = "wasm", command(skip))]
    Tour {
        /// Build the store here and keep it [default: a temporary directory]
        #[arg(long)]
        dir: Option<PathBuf>,
        /// Wait for Enter between steps, so that you can discuss them or inspect the store in --dir
        #[arg(long)]
        pause: bool,
    },
    /// Print a completion script for a shell
    #[cfg(not(target_family = "wasm"))]
    Completions {
        /// The shell
        shell: clap_complete::Shell,
    },
    /// Print the manual page
    #[cfg_attr(target_family = "wasm", command(skip))]
    Man {
        /// Print the page of this command
        command: Option<String>,
        /// Write the pages of all programs and commands into this directory instead
        #[arg(long, value_name = "DIR", conflicts_with = "command")]
        dir: Option<PathBuf>,
    },
}

/// `bench`.
#[cfg(not(target_family = "wasm"))]
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BenchArgs {
    #[command(flatten)]
    pub settings: crate::bench::Settings,
    #[cfg(all(feature = "server", unix))]
    #[command(flatten)]
    pub load: crate::bench::LoadSettings,
}

/// `find`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct FindArgs {
    /// The key
    #[arg(allow_negative_numbers = true)]
    pub key: OsString,
    /// Find all keys that start with KEY; --prefix=KEY works too
    #[arg(long)]
    pub prefix: bool,
    /// Treat KEY as a pattern: `*` matches any bytes, `?` one byte, and `[a-z]` one byte in a set
    #[arg(long = "match", conflicts_with = "prefix")]
    pub is_pattern: bool,
    /// Show only the first N versions; the newest version of a key comes first
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub limit: Option<u64>,
    /// Print the values instead of their sizes; use `beach rewind` to restore old values
    #[arg(long)]
    pub values: bool,
    /// Find records of a browser's IndexedDB by their decoded keys, and print their values
    ///
    /// On a terminal, --decode chromium selects this view too.
    #[arg(long, help_heading = crate::cli::args::help::FOREIGN_HEADING)]
    pub records: bool,
    #[command(flatten)]
    pub view: crate::cli::args::ViewArgs,
}

/// `rewind`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("moment").required(true))]
#[command(override_usage = "beach rewind [OPTIONS] <--to-time <TIME>|--to-seq <N>> [KEY]
       beach rewind [OPTIONS] --undo-delete <FIRST[..LAST]> [KEY]")]
pub(crate) struct RewindArgs {
    /// The key to rewind; for a whole keyspace, give only --in NAME
    #[arg(allow_negative_numbers = true)]
    pub key: Option<OsString>,
    /// Rewind all keys with this prefix
    #[arg(long, allow_hyphen_values = true, conflicts_with = "key")]
    pub prefix: Option<OsString>,
    /// Rewind the range of keys that starts at this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, conflicts_with = "key")]
    pub from: Option<OsString>,
    /// Rewind the range of keys that ends before this key
    #[arg(long, value_name = "KEY", allow_hyphen_values = true, conflicts_with = "key")]
    pub to_key: Option<OsString>,
    /// Rewind only the keys that match a pattern like 'a*'
    #[arg(
        long = "match",
        value_name = "PATTERN",
        allow_hyphen_values = true,
        conflicts_with = "key"
    )]
    pub pattern: Option<OsString>,
    /// Rewind to this time: 90m (ago), 14:30, '2026-03-01 14:30:05' (local time),
    /// 2026-03-01T13:30:05Z
    #[arg(long = "to-time", visible_alias = "to", value_name = "TIME", group = "moment")]
    #[arg(value_parser = datetime::parse)]
    pub to: Option<GivenTime>,
    /// Rewind to just after sequence number N; to undo a write, subtract 1 from the number that
    /// `beach find` shows for it
    #[arg(long, value_name = "N", group = "moment")]
    pub to_seq: Option<u64>,
    /// Undo only the delete with this sequence number, or with those from FIRST to LAST, as `del`
    /// prints them
    ///
    /// A key that has been written since the delete is left alone, and no key is deleted.
    #[arg(long, value_name = "FIRST[..LAST]", group = "moment", value_parser = parse_seqnos)]
    pub undo_delete: Option<RangeInclusive<SeqNo>>,
    /// Also read this checkpoint, backup, or directory of backups; may be repeated
    #[arg(long, value_name = "DIR")]
    pub with: Vec<PathBuf>,
    /// If a key's value at the target time is unknown, restore its last known earlier value. This
    /// option never deletes a key
    #[arg(long)]
    pub guess: bool,
    /// Apply the operations instead of printing them
    ///
    /// They are first saved in a private undo file in the store's directory, which is removed at the
    /// end. After an interruption or a failure, the same command finishes the work from that file.
    /// With an age as --to-time, it refuses, and says how to finish.
    #[arg(long)]
    pub apply: bool,
    /// With --apply, keep the undo file in this directory, for example on another disk
    #[arg(long, value_name = "DIR", requires = "apply")]
    pub undo_dir: Option<PathBuf>,
}

fn parse_seqnos(text: &str) -> Result<RangeInclusive<SeqNo>, String> {
    let (first, last) = text.split_once("..").unwrap_or((text, text));
    match (first.parse(), last.parse()) {
        (Ok(first @ 1..), Ok(last)) if first <= last => Ok(SeqNo(first)..=SeqNo(last)),
        _ => Err("expected a sequence number like 7, or an ascending range like 7..12".to_owned()),
    }
}

/// `explain`.
#[derive(Clone, Debug, clap::Args)]
#[command(args_conflicts_with_subcommands = true)]
pub(crate) struct ExplainArgs {
    /// The code to explain, like BW002; if it is omitted, all codes are listed
    pub code: Option<String>,
    #[command(subcommand)]
    pub verb: Option<ExplainVerb>,
}

/// The operation to explain as it runs.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum ExplainVerb {
    /// Run a get and show every SSTable, Bloom filter and block it checks
    ///
    /// If a server has the store open, the get runs in the server and uses the server's cache. In a
    /// cluster, it runs on the leader. Otherwise it runs in this process, with an empty cache. To
    /// see the latency of a server's clients, use `beach stats --watch`.
    Get {
        /// The key
        key: OsString,
    },
}

/// `stats`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct StatsArgs {
    /// Every SECS seconds, show the write and read rates, the pending compaction work (debt), and
    /// write stalls [default: 1]
    ///
    /// The statistics come from the server that has the store open. Without a server they come from
    /// the store's files, so reads and stalls are not available. On a terminal, each update redraws
    /// the screen; otherwise each update prints a line.
    #[arg(long, value_name = "SECS", num_args = 0..=1, default_missing_value = "1", value_parser = parse_interval)]
    pub watch: Option<Duration>,
    /// With --watch, exit after N updates
    #[arg(long = "limit", visible_alias = "count", value_name = "N", requires = "watch")]
    pub count: Option<u64>,
}

fn parse_interval(text: &str) -> Result<Duration, String> {
    let interval = parse_duration(text)?;
    if interval.as_millis() < 10 {
        return Err("the interval must be at least 0.01 seconds".to_owned());
    }
    Ok(interval)
}

/// `du`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DuArgs {
    /// Group keys by their prefix up to a separator like `:`, or by their first N bytes
    ///
    /// With a separator, the largest group is listed first. With N, every prefix is listed in key
    /// order, and the numbers are not formatted. If N is 0, keys are grouped by keyspace.
    #[arg(long, value_name = "SEPARATOR|N")]
    pub by_prefix: Option<OsString>,
    /// End the prefix at the Nth separator instead of the first
    #[arg(long, value_name = "N", requires = "by_prefix")]
    pub depth: Option<NonZeroUsize>,
    /// Show the N largest prefixes, and sum up the rest in one row [default with a separator: 20]
    #[arg(long, value_name = "N", requires = "by_prefix")]
    pub limit: Option<usize>,
}

/// `diff`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DiffArgs {
    /// A store's directory, an SSTable, or a file that `load` reads; `-` is standard input
    pub a: PathBuf,
    /// The store, SSTable or file to compare A with
    pub b: PathBuf,
    /// Print the operations that turn A into B, for `beach apply`
    #[arg(long)]
    pub as_ops: bool,
    /// Compare only keys with this prefix; like --from and --to, this applies to every keyspace,
    /// unless --keyspace selects one
    #[arg(long, allow_hyphen_values = true)]
    pub prefix: Option<OsString>,
    #[command(flatten)]
    pub range: RangeArgs,
    #[command(flatten)]
    pub input: crate::bulk::args::FileArgs,
}

/// The directory that `checkpoint` or `backup` writes to.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct Destination {
    #[arg(required_unless_present = "out")]
    dir: Option<PathBuf>,
    /// The same as the DIR argument
    #[arg(short, long, value_name = "DIR", conflicts_with = "dir")]
    out: Option<PathBuf>,
}

impl Destination {
    /// Returns the directory. Clap requires exactly one of the two spellings.
    pub(crate) fn path(&self) -> &Path {
        self.dir.as_deref().or(self.out.as_deref()).unwrap_or(Path::new(""))
    }
}

/// `checkpoint`.
#[derive(Clone, Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("moment"))]
pub(crate) struct CheckpointArgs {
    #[command(flatten)]
    pub destination: Destination,
    /// Copy the store as it was at this time: 90m (ago), 14:30, '2026-03-01 14:30:05' (local time),
    /// 2026-03-01T13:30:05Z
    #[arg(long, value_name = "TIME", group = "moment", value_parser = datetime::parse)]
    pub to_time: Option<GivenTime>,
    /// Copy the store as it was just after sequence number N
    #[arg(long, value_name = "N", group = "moment")]
    pub to_seq: Option<u64>,
    /// Also read this checkpoint, backup, or directory of backups; may be repeated
    #[arg(long, value_name = "DIR", requires = "moment")]
    pub with: Vec<PathBuf>,
}

/// `backup`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct BackupArgs {
    #[command(flatten)]
    pub destination: Destination,
    /// After the backup, remove all but the newest N backups
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    pub keep: Option<u32>,
    /// Do not read and verify the backup; it may then inherit a corrupt file
    #[arg(long)]
    pub no_verify: bool,
}

/// `repair`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct RepairArgs {
    /// Write the repaired store into this new directory
    #[arg(short, long, value_name = "DIR")]
    pub out: Option<PathBuf>,
    /// Fill in lost data from the backups in DIR too; may be repeated
    ///
    /// DIR is a backup, a checkpoint or a directory of backups. Keys keep their keyspaces and TTLs.
    /// A value that may have been changed or deleted later is listed as `older`.
    #[arg(long, value_name = "DIR")]
    pub with: Vec<PathBuf>,
    /// Only print the plan, even with -o
    #[arg(long)]
    pub dry_run: bool,
    /// Omit the keys that are listed as `older`. By default they are kept, because the surviving
    /// value is usually still the latest
    #[arg(long)]
    pub leave_out_older: bool,
    #[command(flatten)]
    pub view: crate::cli::args::ViewArgs,
}
