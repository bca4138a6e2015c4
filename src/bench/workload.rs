//! The workloads by name: what each one does, and what it requires.

/// A benchmark workload. The doc comment of each variant is also its help text.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum, strum::Display, strum::IntoStaticStr,
)]
#[strum(serialize_all = "lowercase")]
#[value(rename_all = "lower")]
pub(crate) enum Workload {
    /// write-heavy: 95% puts (sequential, but one in five overwrites a key) and 5% gets, starting
    /// with an empty store
    #[strum(serialize = "A")]
    #[value(name = "A")]
    A,
    /// read-heavy: 95% gets and 5% puts of uniformly random keys
    #[strum(serialize = "B")]
    #[value(name = "B")]
    B,
    /// miss-heavy: gets of uniformly random keys, 99% of which are absent
    #[strum(serialize = "C")]
    #[value(name = "C")]
    C,
    /// time series: append to 16 series in an empty store, and rewrite a checkpoint key after every
    /// 100 puts
    Series,
    /// put a backlog of jobs into an empty store, then put a new job, and get and delete the
    /// oldest, in turns
    Queue,
    /// write all keys in order to an empty store
    FillSeq,
    /// write random keys to an empty store
    FillRandom,
    /// write all keys once, in random order, to an empty store
    FillUniqueRandom,
    /// write random keys to an empty store like fillrandom, but with fsync and a thousandth of the
    /// keys
    FillSync,
    /// overwrite random keys
    Overwrite,
    /// get random keys
    ReadRandom,
    /// get absent keys between the existing ones
    ReadMissing,
    /// scan all pairs forwards
    ReadSeq,
    /// scan all pairs backwards
    ReadReverse,
    /// seek to a random key and read 50 pairs
    SeekRandom,
    /// get random keys while an additional thread overwrites keys
    ReadWhileWriting,
    /// delete random keys
    DeleteRandom,
    /// flush the memtables to SSTables
    Flush,
    /// compact the whole LSM tree
    Compact,
    /// wait until no compaction is pending
    WaitCompact,
    /// show the LSM tree, level by level
    Stats,
}

/// How a workload runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WorkloadKind {
    /// Threads run streams of operations.
    Ops,
    /// One thread scans the whole store.
    Scan,
    /// A single call to the store.
    Maintenance,
}

use Workload::*;

impl Workload {
    /// The workload's name on the command line and in reports.
    pub(crate) fn name(self) -> &'static str {
        self.into()
    }

    /// How the workload runs.
    pub(crate) fn kind(self) -> WorkloadKind {
        match self {
            ReadSeq | ReadReverse => WorkloadKind::Scan,
            Flush | Compact | WaitCompact | Stats => WorkloadKind::Maintenance,
            _ => WorkloadKind::Ops,
        }
    }

    /// Whether this is one of the fixed workloads.
    pub(crate) fn is_fixed(self) -> bool {
        matches!(self, A | B | C | Series | Queue)
    }

    /// Whether the workload's costs include the flush and the compactions that remain at its end.
    pub(super) fn settles(self) -> bool {
        matches!(self, Series | Queue)
    }

    /// Whether the workload starts with an empty store.
    pub(crate) fn is_fresh(self) -> bool {
        matches!(self, A | Series | Queue | FillSeq | FillRandom | FillUniqueRandom | FillSync)
    }

    /// Whether the workload needs a store that already has data.
    pub(crate) fn needs_data(self) -> bool {
        !self.is_fresh() && self.kind() != WorkloadKind::Maintenance
    }

    /// Whether the workload writes to the store.
    pub(crate) fn writes(self) -> bool {
        self.is_fresh() || matches!(self, B | Overwrite | DeleteRandom)
    }

    /// Whether the workload writes every key.
    pub(super) fn fills_all(self) -> bool {
        matches!(self, FillSeq | FillUniqueRandom)
    }

    /// Whether the workload makes one operation for each key and then ends.
    pub(super) fn is_full_pass(self) -> bool {
        self.fills_all() || matches!(self, Series | Queue) || self.kind() == WorkloadKind::Scan
    }

    /// Whether the workload looks up keys, and so reports how many it found.
    pub(super) fn does_lookups(self) -> bool {
        matches!(self, A | B | C | Queue | ReadRandom | ReadMissing | SeekRandom | ReadWhileWriting)
    }

    /// The workload's default value size in bytes.
    pub(crate) fn value_size(self) -> usize {
        if self.is_fixed() { 256 } else { 100 }
    }

    /// One in this many operations is timed.
    ///
    /// Reading the clock twice costs about as much as a get of an absent key. So only every 16th
    /// get or put and every 1024th step of a scan is timed. Seeks and synced writes are always
    /// timed.
    pub(crate) fn sampled_every(self) -> u64 {
        match self {
            SeekRandom => 1,
            _ if self.kind() == WorkloadKind::Scan => 1024,
            _ => 16,
        }
    }
}
