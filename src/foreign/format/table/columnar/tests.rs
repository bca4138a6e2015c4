//! Blocks built by hand, for the parts of the format that the stores in `fixtures` lack.

use super::*;
use crate::foreign::format::table::entries::ForeignEntries;

/// Builds a block from its preamble, its row count, and each column's type and bytes.
fn block(preamble: &[u8], row_count: u32, columns: &[(u8, Vec<u8>)]) -> Vec<u8> {
    let mut bytes =
        [preamble, &[VERSION, columns.len() as u8, 0], &row_count.to_le_bytes()].concat();
    let mut offset = bytes.len() + 5 * columns.len();
    for (kind, column) in columns {
        bytes.push(*kind);
        bytes.extend((offset as u32).to_le_bytes());
        offset += column.len();
    }
    bytes.extend(columns.iter().flat_map(|(_, column)| column).chain(&[0]));
    bytes
}

/// A column of integers that are at most 255 above `base`.
fn integers(base: u64, above: &[u8]) -> (u8, Vec<u8>) {
    (INTEGERS, [&[0x81][..], &base.to_le_bytes(), above].concat())
}

fn strings(all: &[&str]) -> (u8, Vec<u8>) {
    let ends = (0..=all.len()).map(|count| all[..count].concat().len() as u8);
    (STRINGS, [1].into_iter().chain(ends).chain(all.concat().bytes()).collect())
}

fn no_bits() -> (u8, Vec<u8>) {
    (BITS, vec![1])
}

fn entries(rows: Option<Vec<u8>>) -> Vec<(Vec<u8>, Vec<u8>)> {
    let mut entries = ForeignEntries::new(rows.unwrap()).unwrap();
    std::iter::from_fn(|| entries.advance().map(|(key, value)| (key.to_vec(), value.to_vec())))
        .collect()
}

fn entry(key: &[u8], trailer: u64, value: &[u8]) -> (Vec<u8>, Vec<u8>) {
    ([key, &trailer.to_le_bytes()].concat(), value.to_vec())
}

/// The keys form groups of two. The second row repeats the first row's key.
#[test]
fn keys_of_cockroachdb_get_their_versions() {
    let keys = (SORTED_STRINGS, [&[1, 1, 1, 2, 4, 4, 5, 7][..], b"tideowe"].concat());
    let columns = [
        keys,
        integers(0, &[9, 8, 0]),
        integers(0, &[0, 3, 0]),
        strings(&["", "", "lock"]),
        integers(0x701, &[0; 3]),
        no_bits(),
        strings(&["new", "old", ""]),
        no_bits(),
        no_bits(),
    ];
    assert_eq!(
        entries(data_rows(&block(&[0; 5], 3, &columns))),
        [
            entry(b"tide\0\0\0\0\0\0\0\0\x09\x09", 0x701, b"\0new"),
            entry(b"tide\0\0\0\0\0\0\0\0\x08\0\0\0\x03\x0d", 0x701, b"\0old"),
            entry(b"towe\0lock\x05", 0x701, b"\0"),
        ]
    );
}

/// No deletion covers the keys from `c` to `m`.
#[test]
fn range_deletions_span_their_boundaries() {
    let columns = [
        strings(&["a", "c", "m", "z"]),
        integers(0, &[0, 2, 2, 3]),
        integers(0x50f, &[0; 3]),
        strings(&[""; 3]),
        strings(&[""; 3]),
    ];
    assert_eq!(
        entries(range_deletion_rows(&block(&[4, 0, 0, 0], 3, &columns))),
        [entry(b"a", 0x50f, b"c"), entry(b"a", 0x50f, b"c"), entry(b"m", 0x50f, b"z")]
    );
}

#[test]
fn a_rewritten_blob_file_maps_the_original_blocks() {
    let index = block(&[2, 0, 0, 0], 2, &[integers(7 << 32, &[0, 1]), integers(0, &[0, 50, 90])]);
    assert_eq!(blob_block(&index, 1, 3), Some((50..90, 10)));
    assert_eq!(blob_block(&index, 2, 0), None);
}

#[test]
fn rows_that_take_no_space_are_limited() {
    let columns = [(STRINGS, vec![0]), (STRINGS, vec![0])];
    assert!(named_rows(&block(&[], 3, &columns)).is_some());
    assert_eq!(named_rows(&block(&[], u32::MAX, &columns)), None);
}
