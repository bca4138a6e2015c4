//! The settings of a benchmark run.

use std::path::PathBuf;
use std::time::Duration;

use super::stream::KEY_SIZE_MIN;
use super::workload::Workload;
use crate::text::{parse_duration, parse_size};
use crate::{Compression, Durability, Error, Options, Result, Strategy};

/// The number of random streams (lanes) reserved for each workload, so that each thread has its
/// own.
pub(super) const LANES_PER_WORKLOAD: u64 = 1024;

/// The lane of a workload's background writer. The other threads use the lanes below it.
pub(super) const BACKGROUND_LANE: u64 = LANES_PER_WORKLOAD / 2;

/// The settings of a run: the arguments of `beach bench`.
#[derive(Clone, Debug, Default, clap::Args)]
pub(crate) struct Settings {
    /// The workloads to run in order on the same store, separated by spaces or commas
    #[cfg_attr(all(feature = "server", unix), arg(required_unless_present = "server"))]
    #[cfg_attr(not(all(feature = "server", unix)), arg(required = true))]
    #[arg(value_name = "WORKLOAD", value_delimiter = ',')]
    pub workloads: Vec<Workload>,
    /// Number of keys, which is also the number of operations per workload
    #[arg(long, value_name = "N", default_value = "1000000")]
    pub num: u64,
    /// Number of operations per workload; ignored by series, queue and the workloads that visit
    /// every key once [default: --num]
    #[arg(long, value_name = "N")]
    pub ops: Option<u64>,
    /// End each workload after this many seconds
    #[arg(long, value_name = "SECS", value_parser = parse_duration, conflicts_with = "ops")]
    pub duration: Option<Duration>,
    /// Key size in bytes; a key is an 8-byte big-endian number, padded with ASCII zeros
    #[arg(long, value_name = "BYTES", default_value = "16")]
    pub key_size: usize,
    /// Value size in bytes; values are 50% compressible [default: 256 for A, B, C, series and
    /// queue, otherwise 100]
    #[arg(long, value_name = "BYTES")]
    pub value_size: Option<usize>,
    /// Number of threads; the operations are divided among them
    #[arg(long, value_name = "T", default_value = "1")]
    pub threads: u64,
    /// Writes per batch
    #[arg(long, value_name = "N", default_value = "1")]
    pub batch: u64,
    /// Fsync every batch, so that it survives a power loss as well as a process crash
    #[arg(long)]
    pub sync: bool,
    /// Maximum size of the block cache, like 256MiB [default: the unused part of --memory]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub cache: Option<u64>,
    /// Memtable size that triggers a flush, like 64MiB [default: the library's default]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub memtable: Option<u64>,
    /// Total memory for memtables, Bloom filters, indexes and block cache, like 1GiB [default: the
    /// library's default]
    #[arg(long, value_name = "BYTES", value_parser = parse_size)]
    pub memory: Option<u64>,
    /// Compaction strategy [default: the store's saved setting, or hybrid]
    #[arg(long)]
    pub strategy: Option<StrategyName>,
    /// Block compression
    #[arg(long, default_value = "lz4")]
    pub compression: CompressionName,
    /// Seed for the random keys and their order
    #[arg(long, value_name = "N", default_value = "1")]
    pub seed: u64,
    /// Measure the latency of every Nth operation; 0 disables this [default: 16; 1 for seeks and
    /// synced writes; 1024 for scans]
    #[arg(long, value_name = "N")]
    pub sample: Option<u64>,
    /// Use a store or a server that has keys, which the benchmark may overwrite; nothing is emptied or loaded automatically
    #[arg(long)]
    pub use_existing: bool,
    /// Skip the final check that the store holds the keys that were written
    #[arg(long)]
    pub no_verify: bool,
    /// Compare the results with the --json output of an earlier run, saved in FILE
    #[arg(long, value_name = "FILE")]
    pub compare: Option<PathBuf>,
    /// Write the measurements for each second to a CSV file
    #[arg(long, value_name = "FILE")]
    pub trace: Option<PathBuf>,
}

/// A compaction strategy, as named on the command line.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum StrategyName {
    /// Most data in the bottom level; the upper levels collect newer runs, which are merged down together
    Hybrid,
    /// Levels of growing size, each of which is merged into the next
    Leveled,
    /// Several sorted runs of similar size, which are compacted together
    Tiered,
}

impl StrategyName {
    pub(crate) fn strategy(self) -> Strategy {
        match self {
            StrategyName::Hybrid => Strategy::Hybrid,
            StrategyName::Leveled => Strategy::Leveled,
            StrategyName::Tiered => Strategy::SizeTiered,
        }
    }
}

/// A compression algorithm, as named on the command line.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum CompressionName {
    /// LZ4
    #[default]
    Lz4,
    /// Zstandard in the bottom level, and LZ4 above it
    Zstd,
    /// No compression
    None,
}

impl Settings {
    /// Rejects invalid settings.
    pub(crate) fn check(&self) -> Result<()> {
        let refuse = |why: &str| Err(Error::InvalidArgument(why.to_owned()));
        if self.num == 0 || self.threads == 0 || self.batch == 0 {
            return refuse("--num, --threads and --batch must be at least 1");
        }
        if self.ops == Some(0) || self.duration == Some(Duration::ZERO) {
            return refuse("--ops and --duration must be greater than 0");
        }
        if self.key_size < KEY_SIZE_MIN || self.key_size >= crate::KEY_SIZE_MAX {
            return refuse("--key-size must be between 8 and 65534 bytes");
        }
        if self.value_size.is_some_and(|size| size > crate::VALUE_SIZE_MAX) {
            return refuse("--value-size must be at most 256 MiB");
        }
        if self.threads >= BACKGROUND_LANE {
            return refuse("--threads must be at most 511");
        }
        Ok(())
    }

    pub(super) fn durability(&self, workload: Workload) -> Durability {
        let synced = self.sync || workload == Workload::FillSync;
        if synced { Durability::Sync } else { Durability::Buffered }
    }

    /// The number of keys that the workload draws from.
    pub(super) fn key_count(&self, workload: Workload) -> u64 {
        // As in other benchmarks, `fillsync` uses only a thousandth of the keys, because synced
        // writes are slow.
        if workload == Workload::FillSync { (self.num / 1000).max(1) } else { self.num }
    }

    pub(super) fn ops(&self, workload: Workload) -> u64 {
        if workload.is_full_pass() {
            return self.key_count(workload);
        }
        match (self.ops, self.duration) {
            (Some(ops), _) => ops,
            (None, Some(_)) => u64::MAX,
            (None, None) => self.key_count(workload),
        }
    }

    pub(super) fn sample_every(&self, workload: Workload) -> u64 {
        let slow = self.durability(workload) == Durability::Sync && workload.writes();
        self.sample.unwrap_or(if slow { 1 } else { workload.sampled_every() })
    }

    /// The options for the store.
    pub(crate) fn options(&self) -> Options {
        let mut options = Options::new().create(!self.use_existing);
        if let Some(bytes) = self.cache {
            options = options.cache_size(bytes);
        }
        if let Some(bytes) = self.memtable {
            options = options.memtable_size(bytes);
        }
        if let Some(bytes) = self.memory {
            options = options.memory_size(bytes);
        }
        if self.compression == CompressionName::Zstd {
            options = options.bottom_compression(crate::BottomCompression::Zstd);
        }

        if let Some(name) = self.strategy {
            options = options.strategy(name.strategy());
        }

        let compression = match self.compression {
            CompressionName::Lz4 | CompressionName::Zstd => Compression::Lz4,
            CompressionName::None => Compression::None,
        };
        options.compression(compression)
    }
}
