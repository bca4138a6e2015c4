//! Maps keys to positions between 0 and 1, so that equal widths hold about equal amounts of data.
#![allow(non_camel_case_types, reason = "`json::fields` names the type of each field after it")]

use std::collections::{BTreeMap, BTreeSet};

use serde::Serialize;

use crate::format::table::TableMeta;
use crate::inspect::inventory::StoreView;
use crate::text::json::ByteString;
use crate::{Keyspace, Level};

/// The SSTables of a store are sampled at about this many keys in all.
const SAMPLES: u64 = 256;

/// An SSTable's index is read only if the SSTable is due this many samples. This limits the reads.
const INDEX_SAMPLES_MIN: u64 = 4;

/// The most bytes of a sampled key that are sent to the web UI.
const LABEL_SIZE_MAX: usize = 120;

/// The gaps between the keys of the axis share this fraction of its bytes evenly, in addition to their own bytes.
const GAPS_DIVISOR: u64 = 10;

/// The key axis.
#[derive(Clone, Debug, Default)]
pub(crate) struct KeyAxis {
    /// Keys in ascending order, each with the number of bytes up to that key.
    points: Vec<(Vec<u8>, u64)>,
    /// The bytes that fill the whole width. In a live store, this is the size of the largest level or, if only L0 has
    /// data, of its largest SSTable.
    pub(super) total: u64,
}

/// A sampled key and its position, from which the web UI labels the axis.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct AxisSample<'a> {
    keyspace: Option<String>,
    key: ByteString<'a>,
    p: f64,
}

/// An SSTable as the web UI draws it: its metadata, and its extent on the key axis.
#[derive(Clone, Debug, Serialize)]
pub(crate) struct DrawnTable<'a> {
    n: u64,
    size: u64,
    entries: u64,
    tombstones: u64,
    /// The lowest and the highest sequence number, by which L0 is ordered.
    min_seq: u64,
    max_seq: u64,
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
    /// Builds the axis from the key ranges and sizes of SSTables, which may have existed at different times.
    ///
    /// Each SSTable gets at least the width that its size calls for. The narrow SSTables come first, because they show
    /// best where the data lies. A wider one then spreads only the bytes that its range still lacks.
    pub(crate) fn of(tables: &[&TableMeta]) -> KeyAxis {
        let ends = tables.iter().flat_map(|table| [&table.smallest.user, &table.largest.user]);
        let keys: Vec<_> = ends.collect::<BTreeSet<_>>().into_iter().collect();
        let index_of = |key| keys.partition_point(|other| *other < key);
        let mut spans: Vec<_> = tables
            .iter()
            .map(|table| {
                (index_of(&table.smallest.user), index_of(&table.largest.user), table.size)
            })
            // A single key has no width, and a corrupt manifest can have the two keys in the wrong order.
            .filter(|(first, last, _)| first < last)
            .collect();
        spans.sort_by_key(|(first, last, _)| last - first);

        // Each key has the number of bytes between its predecessor and itself.
        let mut weights = vec![0; keys.len()];
        for (first, last, size) in spans {
            let lacking = size.saturating_sub(weights[first + 1..=last].iter().sum());
            let mut spread = 0;
            for index in first + 1..=last {
                if spread == lacking {
                    break;
                }
                let share = if index == last {
                    1.0
                } else {
                    fraction(keys[first], keys[last], keys[index])
                };
                let reached = (share * lacking as f64) as u64;
                weights[index] += reached - spread;
                spread = reached;
            }
        }
        KeyAxis::of_weights(keys.into_iter().cloned().zip(weights).collect())
    }

    /// Builds the axis from the indexes of a store's SSTables, which show where their data lies.
    pub(super) fn sampled(view: &StoreView) -> KeyAxis {
        let tables =
            || view.tables.iter().filter_map(|it| Some((it, it.level?, it.meta.as_ref()?)));
        let size = tables().map(|(_, _, meta)| meta.size).sum::<u64>();

        let mut weights = Vec::new();
        for (table, _, meta) in tables() {
            let count = meta.size.saturating_mul(SAMPLES) / size.max(1);
            let mut samples =
                if count >= INDEX_SAMPLES_MIN { table.sample_index(count) } else { Vec::new() };
            // The last separator of an index may lie far beyond the last key.
            let last = samples.pop().map_or(meta.size, |(_, bytes)| bytes);
            weights.extend([(meta.smallest.user.clone(), 0), (meta.largest.user.clone(), last)]);
            weights.append(&mut samples);
        }

        let sizes =
            |level| tables().filter(move |(_, it, _)| it.0 == level).map(|(.., meta)| meta.size);
        let largest_level = (1..=Level::MAX.0).map(|level| sizes(level).sum()).max();
        let total = largest_level.filter(|size| *size > 0).or(sizes(0).max()).unwrap_or(0);
        KeyAxis { total, ..KeyAxis::of_weights(weights) }
    }

    /// Returns about [`SAMPLES`] of the keys that define the axis, including the first and the last.
    pub(crate) fn samples(&self) -> Vec<AxisSample<'_>> {
        let step = self.points.len().div_ceil(2 * SAMPLES as usize).max(1);
        let mut samples = Vec::new();
        for (index, (stored, _)) in self.points.iter().enumerate() {
            if index % step == 0 || index + 1 == self.points.len() {
                let (_, key) = Keyspace::split(stored);
                let key = ByteString(&key[..key.len().min(LABEL_SIZE_MAX)]);
                samples.push(AxisSample {
                    keyspace: keyspace_of(stored),
                    key,
                    p: self.position(stored),
                });
            }
        }
        samples
    }

    pub(crate) fn table<'t>(&self, table: &'t TableMeta) -> DrawnTable<'t> {
        let first = &table.smallest.user;
        let last = &table.largest.user;
        let lo = self.position(first);
        let hi = self.position(last);
        let even = (hi - lo).max(1e-6) * self.total.max(1) as f64;
        DrawnTable {
            n: table.number.0,
            size: table.size,
            entries: table.entries,
            tombstones: table.tombstones,
            min_seq: table.min_seqno.0,
            max_seq: table.max_seqno.0,
            first: ByteString(Keyspace::split(first).1),
            last: ByteString(Keyspace::split(last).1),
            first_in: keyspace_of(first),
            last_in: keyspace_of(last),
            lo,
            hi,
            thick: (table.size as f64 / even).min(1.0),
        }
    }

    /// Builds the axis from keys, each with the number of bytes just before it.
    ///
    /// Different keys get different positions even without data between them. Otherwise, an SSTable would seem to
    /// cover a key beyond its range.
    fn of_weights(weights: Vec<(Vec<u8>, u64)>) -> KeyAxis {
        let mut by_key = BTreeMap::<_, u64>::new();
        for (key, bytes) in weights {
            *by_key.entry(key).or_default() += bytes;
        }
        let gaps = by_key.len().saturating_sub(1).max(1) as u64;
        let gap = (by_key.values().sum::<u64>() / GAPS_DIVISOR / gaps).max(1);

        let mut points = Vec::new();
        let mut total = 0;
        for (key, bytes) in by_key {
            total += bytes + if points.is_empty() { 0 } else { gap };
            points.push((key, total));
        }
        KeyAxis { points, total }
    }

    /// Returns a key's position on the axis, from 0 to 1.
    pub(super) fn position(&self, key: &[u8]) -> f64 {
        let index = self.points.partition_point(|(other, _)| other.as_slice() < key);
        let Some((to, end)) = self.points.get(index) else { return 1.0 };
        if index == 0 {
            return 0.0;
        }
        let (from, start) = &self.points[index - 1];
        let (_, all) = &self.points[self.points.len() - 1];
        (*start as f64 + fraction(from, to, key) * (end - start) as f64) / (*all).max(1) as f64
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
/// decimal keys are spaced evenly. A greater key never gets a smaller fraction.
fn fraction(from: &[u8], to: &[u8], key: &[u8]) -> f64 {
    let same = from.iter().zip(to).take_while(|(a, b)| a == b).count();
    let both = || from.iter().skip(same).take(8).chain(to.iter().skip(same).take(8));
    let least = *both().min().unwrap_or(&0);
    let most = *both().max().unwrap_or(&0);
    let number = |key: &[u8]| {
        let mut number = 0_u64;
        // A byte outside the digits' range decides all later digits too. Otherwise, the later bytes
        // could put two keys in the wrong order.
        let mut saturated: Option<u8> = None;
        for index in same..same + 8 {
            let byte = saturated.or(key.get(index).copied()).unwrap_or(least);
            let digit = byte.clamp(least, most);
            if digit != byte {
                saturated = Some(digit);
            }
            number = number * (u64::from(most - least) + 1) + u64::from(digit - least);
        }
        number as f64
    };

    let from = number(from);
    let to = number(to);
    let key = number(key);
    if to > from { ((key - from) / (to - from)).clamp(0.0, 1.0) } else { 0.0 }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn key_positions_follow_the_distribution_of_data() {
        let weights = [("a0", 0), ("a8", 230), ("m", 0), ("q", 70)];
        let axis = KeyAxis::of_weights(weights.map(|(key, bytes)| (key.into(), bytes)).to_vec());
        let places = ["", "a0", "a4", "a8", "b", "m", "o", "q", "z"]
            .map(|key| axis.position(key.as_bytes()));
        // Each of the three gaps has 10 bytes more than its data.
        let bytes = places.map(|place| (place * 330.0).round() as u64);
        assert_eq!(bytes, [0, 0, 120, 240, 241, 250, 290, 330, 330]);
        assert_eq!(KeyAxis::default().position(b"a"), 1.0);
        let place = fraction(b"key:0995393", b"key:1499910", b"key:1335454");
        assert!((place - 0.674).abs() < 0.001, "{place}");
    }

    /// Most of these keys have digits that the keys of the axis lack.
    #[test]
    fn a_greater_key_never_lies_further_left() {
        let weights = [("key072", 0), ("key154", 100), ("key155", 0), ("key863", 100)];
        let axis = KeyAxis::of_weights(weights.map(|(key, bytes)| (key.into(), bytes)).to_vec());
        let mut keys: Vec<_> = (0..1000).map(|number| format!("key{number:03}")).collect();
        keys.extend(["key", "key1", "key1!9", "key1~0", "key2", "z"].map(String::from));
        keys.sort();
        for pair in keys.windows(2) {
            let left = axis.position(pair[0].as_bytes());
            let right = axis.position(pair[1].as_bytes());
            assert!(left <= right, "{pair:?} lie at {left} and {right}");
        }
    }
}
