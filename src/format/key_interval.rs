//! A range of stored keys, which owns its bounds.

use super::key::key_successor;
use super::range_tombstone;

/// A range of keys with an inclusive start and an exclusive end. The default contains all keys.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct KeyInterval {
    /// The first key; none means no lower bound.
    pub from: Option<Vec<u8>>,
    /// The first key after the range; none means no upper bound.
    pub to: Option<Vec<u8>>,
}

impl KeyInterval {
    /// A single key.
    #[must_use]
    pub fn key(key: &[u8]) -> KeyInterval {
        KeyInterval { from: Some(key.to_vec()), to: Some(key_successor(key)) }
    }

    /// All keys with this prefix.
    #[must_use]
    pub fn prefix(prefix: &[u8]) -> KeyInterval {
        KeyInterval { from: Some(prefix.to_vec()), to: range_tombstone::after_prefix(prefix) }
    }

    /// Whether it contains `key`.
    #[must_use]
    pub fn contains(&self, key: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| from <= key) && !self.is_passed(key)
    }

    pub(crate) fn is_passed(&self, key: &[u8]) -> bool {
        self.to.as_deref().is_some_and(|to| to <= key)
    }

    /// Whether this range overlaps the keys from `smallest` to `largest`, both inclusive. The range
    /// must not be empty.
    pub(crate) fn overlaps(&self, smallest: &[u8], largest: &[u8]) -> bool {
        self.from.as_deref().is_none_or(|from| from <= largest) && !self.is_passed(smallest)
    }
}
