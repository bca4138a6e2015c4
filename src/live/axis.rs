//! Maps keys to positions between 0 and 1, so that equal widths hold equal amounts of data.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use serde::Serialize;

use crate::format::table::TableMeta;
use crate::text::json::ByteString;
use crate::{Keyspace, Level};

/// The key axis, defined by the SSTables of the largest level in key order.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyAxis {
    /// For each SSTable: its first key, its last key, and the total size of the SSTables before it.
    tables: Vec<(Vec<u8>, Vec<u8>, u64)>,
    pub(super) total: u64,
}

/// An SSTable as the web UI draws it: its metadata, and its extent on the key axis.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DrawnTable<'a> {
    n: u64,
    size: u64,
    entries: u64,
    tombstones: u64,
    first: ByteString<'a>,
    last: ByteString<'a>,
    /// The keyspace of `first`; `None` for the default keyspace.
    first_in: Option<String>,
    /// The keyspace of `last`; `None` for the default keyspace.
    last_in: Option<String>,
    lo: f64,
    hi: f64,
    /// The SSTable's bytes per unit of width, relative to the level that defines the axis.
    thick: f64,
}

impl KeyAxis {
    /// Builds the axis from the largest level or, if only L0 has data, from the largest SSTable in
    /// L0.
    pub(crate) fn of(tables: &[(Level, &TableMeta)]) -> KeyAxis {
        let of =
            |level: u8| tables.iter().filter(move |(it, _)| it.0 == level).map(|(_, table)| *table);
        let levels =
            (1..Level::COUNT as u8).map(|level| (of(level).map(|it| it.size).sum::<u64>(), level));
        match levels.max() {
            Some((1.., level)) => KeyAxis::new(of(level)),
            _ => KeyAxis::new(of(0).max_by_key(|table| table.size).into_iter()),
        }
    }

    pub(crate) fn table<'t>(&self, table: &'t TableMeta) -> DrawnTable<'t> {
        let (first, last) = (&table.smallest.user, &table.largest.user);
        let (lo, hi) = (self.position(first), self.position(last));
        let even = (hi - lo).max(1e-6) * self.total.max(1) as f64;
        DrawnTable {
            n: table.number.0,
            size: table.size,
            entries: table.entries,
            tombstones: table.tombstones,
            first: ByteString(Keyspace::split(first).1),
            last: ByteString(Keyspace::split(last).1),
            first_in: keyspace_of(first),
            last_in: keyspace_of(last),
            lo,
            hi,
            thick: (table.size as f64 / even).min(1.0),
        }
    }

    /// Builds the axis from SSTables that are sorted and do not overlap.
    fn new<'t>(tables: impl Iterator<Item = &'t TableMeta>) -> KeyAxis {
        let mut axis = KeyAxis::default();
        for table in tables {
            let (from, to) = (table.smallest.user.clone(), table.largest.user.clone());
            axis.tables.push((from, to, axis.total));
            axis.total += table.size;
        }
        axis
    }

    /// Returns a key's position on the axis, from 0 to 1.
    pub(super) fn position(&self, key: &[u8]) -> f64 {
        let index = self.tables.partition_point(|(_, to, _)| to.as_slice() < key);
        let Some((from, to, before)) = self.tables.get(index) else { return 1.0 };
        let end = self.tables.get(index + 1).map_or(self.total, |(_, _, before)| *before);
        let within = if key <= from.as_slice() { 0.0 } else { fraction(from, to, key) };
        (*before as f64 + within * (end - before) as f64) / self.total as f64
    }
}

/// The name of a stored key's keyspace; none for the default one.
pub(super) fn keyspace_of(stored: &[u8]) -> Option<String> {
    let keyspace = Keyspace::split(stored).0;
    (keyspace != Keyspace::DEFAULT).then(|| keyspace.to_string())
}

/// Returns how far `key` lies between `from` and `to`, from 0 to 1. Each key is converted to a
/// number, whose digits are the first bytes after the common prefix of `from` and `to`. The base is
/// the number of byte values between the smallest and largest digit of these two keys, so that
/// decimal keys are spaced evenly.
fn fraction(from: &[u8], to: &[u8], key: &[u8]) -> f64 {
    let same = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    let both = || from.iter().skip(same).take(8).chain(to.iter().skip(same).take(8));
    let (least, most) = (*both().min().unwrap_or(&0), *both().max().unwrap_or(&0));
    let number = |key: &[u8]| {
        let digits = key.iter().skip(same).map(|digit| digit.clamp(&least, &most) - least);
        let eight = digits.chain(std::iter::repeat(0)).take(8);
        eight.fold(0.0, |number, digit| number * (f64::from(most - least) + 1.0) + f64::from(digit))
    };
    let (from, to, key) = (number(from), number(to), number(key));
    if to > from { ((key - from) / (to - from)).clamp(0.0, 1.0) } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_positions_follow_the_distribution_of_data() {
        let table = |from: &str, to: &str, before| (from.into(), to.into(), before);
        let tables = vec![table("a0", "a8", 0), table("m", "q", 300)];
        let axis = KeyAxis { tables, total: 400 };
        let places = ["", "a0", "a4", "a8", "b", "m", "o", "q", "z"]
            .map(|key| axis.position(key.as_bytes()));
        assert_eq!(places, [0.0, 0.0, 0.375, 0.75, 0.75, 0.75, 0.875, 1.0, 1.0]);
        assert_eq!(KeyAxis::default().position(b"a"), 1.0);
        let place = fraction(b"key:0995393", b"key:1499910", b"key:1335454");
        assert!((place - 0.674).abs() < 0.001, "{place}");
    }
}
