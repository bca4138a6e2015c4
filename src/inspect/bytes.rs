//! Categories of disk usage in a store's directory, and byte counts for each.

use std::fmt;

use serde::Serialize;

/// Declares the usage categories, each with its variant name and its label in the report.
macro_rules! byte_uses {
    ($($(#[$attribute:meta])? $name:ident = $line:literal;)*) => {
        /// A category of disk usage.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize)]
        #[serde(rename_all = "snake_case")]
        #[repr(u8)]
        pub enum ByteUse {
            $(#[doc = $line] $(#[$attribute])? $name,)*
        }

        impl ByteUse {
            /// All categories.
            pub const ALL: &[ByteUse] = &[$(ByteUse::$name),*];
        }

        impl fmt::Display for ByteUse {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                f.write_str(match self { $(ByteUse::$name => $line),* })
            }
        }
    };
}

byte_uses! {
    Live = "SSTables: values that a read returns";
    Shadowed = "SSTables: overwritten, deleted or expired values";
    Tombstones = "SSTables: tombstones";
    Index = "SSTables: indexes";
    Filter = "SSTables: Bloom filters";
    Properties = "SSTables: properties";
    Trailers = "SSTables: footers and block trailers";
    #[serde(rename = "log_live")]
    WalLive = "WALs: values that a read returns";
    #[serde(rename = "log_shadowed")]
    WalShadowed = "WALs: overwritten, deleted or expired values";
    #[serde(rename = "log_tombstones")]
    WalTombstones = "WALs: tombstones";
    #[serde(rename = "log_overhead")]
    WalOverhead = "WALs: headers, frames, marks";
    #[serde(rename = "log_unused")]
    WalUnused = "WALs: allocated, not used yet";
    #[serde(rename = "log_dead")]
    WalDead = "WALs: left out by recovery";
    OldLogs = "retained WALs";
    Manifest = "the manifest";
    History = "manifests before it";
    Names = "CURRENT, LOCK and SETTINGS";
    Orphans = "orphans and leftovers";
    #[serde(rename = "damaged")]
    Corrupt = "corrupt";
    Unknown = "files of others";
}

/// A byte count, and the number of key versions or files that occupy those bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Sum {
    /// Bytes.
    pub bytes: u64,
    /// The number of key versions or files; 0 for categories that count only bytes.
    pub count: u64,
}

impl Sum {
    pub(crate) fn add(&mut self, bytes: u64, count: u64) {
        self.bytes += bytes;
        self.count += count;
    }
}

/// Byte counts by usage category.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ByteSums([Sum; ByteUse::ALL.len()]);

impl ByteSums {
    /// Returns the sum for one category.
    #[must_use]
    pub fn of(&self, what: ByteUse) -> Sum {
        self.0[what as usize]
    }

    /// The sum of all bytes.
    #[must_use]
    pub fn total(&self) -> u64 {
        self.0.iter().map(|sum| sum.bytes).sum()
    }

    /// Estimates how many bytes erasing the history would free: obsolete entries, their share of the
    /// indexes and Bloom filters, and the retained WALs.
    #[must_use]
    pub fn compaction_frees(&self) -> u64 {
        let sum = |uses: &[ByteUse]| uses.iter().map(|it| self.of(*it).bytes).sum::<u64>();
        let obsolete = sum(&[ByteUse::Shadowed, ByteUse::Tombstones]);
        let entries = (obsolete + self.of(ByteUse::Live).bytes).max(1);
        let metadata = sum(&[ByteUse::Index, ByteUse::Filter, ByteUse::Trailers]);
        self.of(ByteUse::OldLogs).bytes
            + obsolete
            + (metadata as f64 * obsolete as f64 / entries as f64) as u64
    }

    pub(crate) fn add(&mut self, what: ByteUse, bytes: u64, count: u64) {
        self.0[what as usize].add(bytes, count);
    }

    pub(super) fn add_all(&mut self, other: &ByteSums) {
        for (sum, more) in self.0.iter_mut().zip(other.0) {
            sum.add(more.bytes, more.count);
        }
    }
}
