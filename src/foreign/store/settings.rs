//! The settings for reading another engine's values, and the counts of values that need a warning.

use std::sync::Arc;

use parking_lot::Mutex;

use super::merge::MergeSettings;

#[derive(Clone, Debug, Default)]
pub(crate) struct ReadSettings {
    /// These settings take precedence over the OPTIONS file.
    pub(crate) merge: MergeSettings,
    /// Whether a column family with an unknown comparator gives a finding.
    pub(crate) doubts_comparators: bool,
    /// Whether expired values of a TTL database are absent. RocksDB returns them until a compaction.
    pub(crate) hides_expired: bool,
    /// Clones of the settings share these counts.
    pub(crate) counts: Arc<Mutex<ValueCounts>>,
}

/// The numbers of keys whose values call for a warning.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ValueCounts {
    pub(crate) with_unknown_ttl: u64,
    pub(crate) expired: u64,
    /// Values with an operand whose size does not suit the merge operator.
    pub(crate) with_odd_operand: u64,
}
