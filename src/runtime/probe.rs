//! Counts how often each optimisation is used, so that a campaign can prove that it exercised them.
//!
//! The counts belong to the current thread. Campaigns run their background work inline, so they see
//! all of it.

use std::cell::Cell;

use strum::{EnumCount, IntoStaticStr, VariantArray};

/// An optimisation or special case that must not change what a read returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq, EnumCount, IntoStaticStr, VariantArray)]
#[strum(serialize_all = "snake_case")]
pub(crate) enum Probe {
    /// A scan skipped a run of deleted keys.
    SkippedRun,
    /// A scan skipped a run that contains expired values.
    SkippedExpiredRun,
    /// A scan could not use a known run, because it reads an earlier state.
    RefusedRun,
    /// A scan skipped SSTable blocks in which everything has expired.
    SkippedExpiredBlocks,
    /// A scan skipped to the end of a range tombstone.
    SkippedDeletedRange,
    /// A scan skipped the versions of one key with a seek.
    SkippedVersions,
    /// A compaction copied a block without decoding it.
    CopiedBlock,
    /// An SSTable was written with a Zstandard dictionary.
    TrainedDictionary,
    /// A scan read several blocks ahead.
    ReadAhead,
    /// A memtable built its hash index.
    BuiltHashIndex,
    /// A call waited for asynchronous writes that were queued before it.
    WaitedForQueue,
    /// A direct read inside a transaction saw the earlier writes of its commit group.
    ReadCommitGroup,
    /// A FIFO compaction kept the store's own records.
    KeptOwnRecords,
    /// A replay for a short listing left out the keys after the first few.
    CutOffReplay,
    /// Such a replay had kept too few live keys, so the whole WAL was replayed after all.
    RepeatedReplay,
    /// A `multi_get` found a key in a cached block with its staged lookup.
    StagedGet,
    /// A compaction replaced a cached block of an input with a block of an output.
    ReplacedCachedBlock,
    /// A block of a new SSTable was loaded into the free part of the block cache.
    WarmedBlock,
    /// A reclaiming job dropped a version that a newer SSTable hides.
    DroppedHiddenVersion,
    /// An SSTable was chosen for its dense garbage, although the whole store had little.
    FoundDenseGarbage,
    /// A dropped handle waited for merges, because it found too many sorted runs.
    MergedAtDrop,
    /// A memtable was flushed early, because it hid much data.
    FlushedForGarbage,
    /// A flush or compaction kept the state before a range delete.
    KeptUndoPoint,
    /// The model test compared the size of an idle store with its own count of the live bytes.
    CheckedSpace,
    /// A store was opened with saved settings.
    UsedSavedSettings,
    /// A flush wrote a series to its own SSTable.
    SplitFlush,
    /// A compaction ended an output SSTable at the growing end of a series.
    SplitAtGrowingEnd,
}

thread_local! {
    static COUNTS: [Cell<u64>; Probe::COUNT] = const { [const { Cell::new(0) }; Probe::COUNT] };
}

impl Probe {
    /// Counts one use.
    #[inline]
    pub(crate) fn hit(self) {
        COUNTS.with(|counts| counts[self as usize].update(|count| count + 1));
    }

    /// Returns the number of uses of each probe on this thread since the last call.
    #[cfg(all(feature = "lab", not(target_family = "wasm")))]
    pub(crate) fn take_counts() -> [u64; Probe::COUNT] {
        COUNTS.with(|counts| counts.each_ref().map(Cell::take))
    }
}
