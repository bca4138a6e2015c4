//! [`Origin`], which ties the keys of a keyspace handle to the store that they came from.

use std::sync::atomic::{AtomicU64, Ordering};

/// Identifies one opening of a store within this process. It is never written to disk.
///
/// Each store numbers its keyspaces by itself, so a number from another store would select an
/// unrelated keyspace. The store's ID cannot serve here, because a copied directory has the same
/// ID and may assign different numbers later.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Origin(u64);

impl Origin {
    /// The origin of a key that is valid in any store.
    pub(crate) const ANY: Origin = Origin(0);
    /// The origin of a range or a batch with keys from several stores. No store accepts it.
    const MIXED: Origin = Origin(u64::MAX);
    /// Replaces the origin of a key that is read directly from the store during a transaction. No
    /// store accepts it.
    pub(crate) const BYPASSES_TRANSACTION: Origin = Origin(u64::MAX - 1);

    /// Returns an origin that no other store of this process has.
    pub(crate) fn unique() -> Origin {
        static NEXT: AtomicU64 = AtomicU64::new(1);
        Origin(NEXT.fetch_add(1, Ordering::Relaxed))
    }

    /// Returns the origin of a range or a batch that contains keys of both origins.
    #[inline]
    pub(crate) fn and(self, other: Origin) -> Origin {
        match (self, other) {
            (only, Origin::ANY) | (Origin::ANY, only) => only,
            _ if self == other => self,
            _ => Origin::MIXED,
        }
    }

    /// Checks that keys of this origin may be used in `store`, and returns the reason if not.
    #[inline]
    pub(crate) fn check(self, store: Origin) -> Result<(), &'static str> {
        match self {
            _ if self == Origin::ANY || self == store => Ok(()),
            Origin::BYPASSES_TRANSACTION => Err(
                "cannot read directly from the store inside a transaction: use tx.get or handle.within(tx)",
            ),
            _ => Err("the keyspace handle belongs to another store: call open_keyspace on this Db"),
        }
    }
}
