//! A selection of keys, and the parts of a store that may hold them.

use crate::KeyInterval;
use crate::format::keyspace::Keyspace;
use crate::format::table::TableMeta;

/// A range of user keys, in one keyspace or in every keyspace.
#[derive(Clone, Copy, Debug)]
pub(crate) struct KeySelection<'a> {
    pub(crate) keyspace: Option<Keyspace>,
    pub(crate) range: &'a KeyInterval,
}

impl KeySelection<'_> {
    pub(crate) fn has_keyspace(self, keyspace: Keyspace) -> bool {
        self.keyspace.is_none_or(|selected| selected == keyspace)
    }

    /// Whether a selected key may lie between two stored keys, both inclusive. These may be the
    /// separators of an index instead of real keys.
    pub(crate) fn may_hold(self, smallest: &[u8], largest: &[u8]) -> bool {
        let keyspace_of = |key: &[u8]| Keyspace::parse(key).map(|(keyspace, _)| keyspace);
        let first = keyspace_of(smallest);
        let common = if first == keyspace_of(largest) { first } else { None };
        let Some(keyspace) = self.keyspace.or(common) else { return true };

        let from = keyspace.stored(self.range.from.as_deref().unwrap_or_default());
        let to =
            self.range.to.as_ref().map_or_else(|| keyspace.end().into(), |to| keyspace.stored(to));
        from < to && *from <= *largest && *smallest < *to
    }

    /// Whether the range tombstone with these stored ends covers a selected key.
    pub(crate) fn is_covered_by(self, from: &[u8], to: &[u8]) -> bool {
        let (keyspace, first) = Keyspace::split(from);
        self.has_keyspace(keyspace) && self.overlaps(first, Keyspace::split_end(from, to))
    }

    /// Whether the range overlaps the user keys from `first` to just before `end`.
    pub(crate) fn overlaps(self, first: &[u8], end: Option<&[u8]>) -> bool {
        let start = first.max(self.range.from.as_deref().unwrap_or_default());
        self.range.contains(start) && end.is_none_or(|end| start < end)
    }

    /// Whether an SSTable may hold a selected key, or has a range tombstone that covers one.
    pub(crate) fn touches(self, table: &TableMeta) -> bool {
        self.may_hold(&table.smallest.user, &table.largest.user)
            || table.ranges.tombstones.iter().any(|it| self.is_covered_by(&it.from, &it.to))
    }
}
