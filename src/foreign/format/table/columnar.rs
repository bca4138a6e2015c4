//! Pebble's columnar blocks, of table formats 5 to 7 and of blob files.
//!
//! A block has a preamble, a header that lists its columns, and the columns. This module converts
//! each kind of block to the row format of the other engines, so that one reader serves both.

use std::ops::Range;

use super::SIZE_MAX;
use crate::format::coding::{ByteReader, put_varint};

/// The version of the block format, which is the first byte of the header.
const VERSION: u8 = 1;

const BITS: u8 = 1;
const INTEGERS: u8 = 2;
const STRINGS: u8 = 3;
const SORTED_STRINGS: u8 = 4;

/// The columns that follow the key's columns in a data block: trailer, "the prefix has changed",
/// value, "the value is external" and "the entry is obsolete".
const ENTRY_COLUMNS: [u8; 5] = [INTEGERS, BITS, STRINGS, BITS, BITS];

/// The kind byte of a range deletion.
const RANGE_DELETION: u64 = 15;

/// How a data block divides a key into columns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum KeySchema {
    /// A prefix and a suffix.
    Default,
    /// CockroachDB's: a key, a wall time, a logical time, and a version of another kind.
    Cockroach,
}

/// Whether a key schema with this name is supported.
pub(crate) fn is_known_schema(name: &[u8]) -> bool {
    name.starts_with(b"DefaultKeySchema(") || name == b"crdb1"
}

/// Whether a block of named values or an index block is columnar. A row block starts with 0.
pub(crate) fn is_columnar(block: &[u8]) -> bool {
    block.first() == Some(&VERSION)
}

/// A block's bytes, and the offsets of its columns.
struct Columns<'a> {
    bytes: &'a [u8],
    row_count: usize,
    offsets: Vec<usize>,
}

impl<'a> Columns<'a> {
    /// Reads the header after a preamble. Returns `None` unless the columns have these types.
    fn read(bytes: &'a [u8], preamble_size: usize, types: &[u8]) -> Option<Columns<'a>> {
        let mut reader = ByteReader::new(bytes.get(preamble_size..)?);
        let version = reader.u8()?;
        let count = reader.u16()?;
        // A column of equal values takes no space, but distinct rows need a byte each.
        let row_count = usize::try_from(reader.u32()?).ok().filter(|it| *it <= bytes.len())?;
        if version != VERSION || usize::from(count) != types.len() {
            return None;
        }

        let mut offsets = Vec::with_capacity(types.len());
        for &kind in types {
            if reader.u8()? != kind {
                return None;
            }
            let offset = usize::try_from(reader.u32()?).ok().filter(|it| *it <= bytes.len())?;
            offsets.push(offset);
        }
        Some(Columns { bytes, row_count, offsets })
    }

    fn integers(&self, column: usize, count: usize) -> Option<Integers<'a>> {
        Some(Integers::read(self.bytes, self.offsets[column], count)?.0)
    }

    fn strings(&self, column: usize, count: usize) -> Option<Strings<'a>> {
        Strings::read(self.bytes, self.offsets[column], if count == 0 { 0 } else { count + 1 })
    }

    /// Returns a column's bits, or no bytes if all are clear.
    fn bits(&self, column: usize) -> Option<&'a [u8]> {
        let start = self.offsets[column];
        match self.bytes.get(start)? {
            0 => {
                self.bytes.get((start + 1).next_multiple_of(8)..)?.get(..self.row_count.div_ceil(8))
            }
            1 => Some(&[]),
            _ => None,
        }
    }
}

/// A column of integers of one width, to each of which a base is added.
#[derive(Clone, Copy, Default)]
struct Integers<'a> {
    base: u64,
    width: usize,
    bytes: &'a [u8],
}

impl<'a> Integers<'a> {
    /// Reads `count` integers at an offset of a block, and returns them with their end offset.
    fn read(block: &'a [u8], start: usize, count: usize) -> Option<(Integers<'a>, usize)> {
        if count == 0 {
            return Some((Integers::default(), start));
        }
        let mut reader = ByteReader::new(block.get(start..)?);
        let encoding = reader.u8()?;
        let width = usize::from(encoding & 0x7f);
        if ![0, 1, 2, 4, 8].contains(&width) {
            return None;
        }
        let base = if encoding & 0x80 == 0 { 0 } else { reader.u64()? };
        let first = (start + reader.position()).next_multiple_of(width.max(1));
        let bytes = block.get(first..)?.get(..count.checked_mul(width)?)?;
        Some((Integers { base, width, bytes }, first + bytes.len()))
    }

    fn get(self, row: usize) -> Option<u64> {
        let bytes = self.bytes.get(row.checked_mul(self.width)?..)?.get(..self.width)?;
        Some(self.base.wrapping_add(bytes.iter().rfold(0, |sum, it| sum << 8 | u64::from(*it))))
    }

    fn index(self, row: usize) -> Option<usize> {
        usize::try_from(self.get(row)?).ok()
    }
}

/// Offsets, and the bytes that they refer to.
#[derive(Clone, Copy)]
struct Strings<'a> {
    offsets: Integers<'a>,
    bytes: &'a [u8],
}

impl<'a> Strings<'a> {
    fn read(block: &'a [u8], start: usize, offset_count: usize) -> Option<Strings<'a>> {
        let (offsets, end) = Integers::read(block, start, offset_count)?;
        Some(Strings { offsets, bytes: block.get(end..)? })
    }

    /// Returns the bytes between the offset at `row` and the next.
    fn get(self, row: usize) -> Option<&'a [u8]> {
        self.bytes.get(self.offsets.index(row)?..self.offsets.index(row + 1)?)
    }
}

/// Sorted strings. Each consists of a piece that all share, a piece that its group shares, and its own.
struct SortedStrings<'a> {
    pieces: Strings<'a>,
    /// A group has two to the power of this number of rows.
    group_shift: u32,
    /// The own piece of the previous row.
    previous: &'a [u8],
}

impl<'a> SortedStrings<'a> {
    fn read(columns: &Columns<'a>, column: usize) -> Option<SortedStrings<'a>> {
        let start = columns.offsets[column];
        let group_shift = u32::from(*columns.bytes.get(start).filter(|it| **it < 32)?);
        let count = 1 + columns.row_count.div_ceil(1 << group_shift) + columns.row_count;
        let pieces = Strings::read(columns.bytes, start + 1, count)?;
        Some(SortedStrings { pieces, group_shift, previous: &[] })
    }

    /// Appends a row to `key`. The rows must be read in order.
    fn append(&mut self, row: usize, key: &mut Vec<u8>) -> Option<()> {
        let group = row >> self.group_shift;
        let first_row = group << self.group_shift;
        let own = self.pieces.get(1 + group + row)?;
        // An empty piece repeats the previous row.
        if row == first_row || !own.is_empty() {
            self.previous = own;
        }
        key.extend_from_slice(self.pieces.bytes.get(..self.pieces.offsets.index(0)?)?);
        key.extend_from_slice(self.pieces.get(group + first_row)?);
        key.extend_from_slice(self.previous);
        Some(())
    }
}

/// Builds a row block with one restart point.
#[derive(Default)]
struct RowBlock {
    bytes: Vec<u8>,
    key: Vec<u8>,
    /// The size of all keys and values. It is limited, because rows can share their bytes.
    size: usize,
}

impl RowBlock {
    fn add(&mut self, key: &[u8], value: &[&[u8]]) -> Option<()> {
        let value_size: usize = value.iter().map(|it| it.len()).sum();
        let size = self.size + key.len() + value_size;
        if size > SIZE_MAX {
            return None;
        }
        self.size = size;

        let shared = key.iter().zip(&self.key).take_while(|(a, b)| a == b).count();
        for number in [shared, key.len() - shared, value_size] {
            put_varint(&mut self.bytes, number as u64);
        }
        self.bytes.extend_from_slice(&key[shared..]);
        for part in value {
            self.bytes.extend_from_slice(part);
        }
        key.clone_into(&mut self.key);
        Some(())
    }

    fn finish(mut self) -> Vec<u8> {
        self.bytes.extend([0u32, 1].map(u32::to_le_bytes).as_flattened());
        self.bytes
    }
}

/// Converts a data block of either key schema. Every value of the result starts with a byte that says
/// where the value is stored, which is 0 for the block itself.
pub(crate) fn data_rows(block: &[u8]) -> Option<Vec<u8>> {
    let header = |schema, preamble_size, key_columns: &[u8]| {
        let columns = Columns::read(block, preamble_size, &[key_columns, &ENTRY_COLUMNS].concat())?;
        Some((schema, columns, key_columns.len()))
    };
    let (schema, columns, first) = header(KeySchema::Default, 4, &[SORTED_STRINGS, STRINGS])
        .or_else(|| {
            header(KeySchema::Cockroach, 5, &[SORTED_STRINGS, INTEGERS, INTEGERS, STRINGS])
        })?;
    let count = columns.row_count;
    let mut rows = RowBlock::default();
    if count == 0 {
        return Some(rows.finish());
    }

    // `first` is the first column after those of the key.
    let mut prefixes = SortedStrings::read(&columns, 0)?;
    let suffixes = columns.strings(first - 1, count)?;
    let times = match schema {
        KeySchema::Default => None,
        KeySchema::Cockroach => Some((columns.integers(1, count)?, columns.integers(2, count)?)),
    };
    let trailers = columns.integers(first, count)?;
    let values = columns.strings(first + 2, count)?;
    let external = columns.bits(first + 3)?;

    let mut key = Vec::new();
    for row in 0..count {
        key.clear();
        prefixes.append(row, &mut key)?;
        match times {
            None => key.extend_from_slice(suffixes.get(row)?),
            Some((wall, logical)) => {
                append_version(&mut key, wall.get(row)?, logical.get(row)?, suffixes.get(row)?)?;
            }
        }
        key.extend(trailers.get(row)?.to_le_bytes());
        let is_external = external.get(row / 8).is_some_and(|bits| bits >> (row % 8) & 1 == 1);
        rows.add(&key, &[if is_external { &[] } else { &[0] }, values.get(row)?])?;
    }
    Some(rows.finish())
}

/// Appends the end of a key of CockroachDB: a zero, and the version with its size if there is one.
fn append_version(key: &mut Vec<u8>, wall: u64, logical: u64, other: &[u8]) -> Option<()> {
    key.push(0);
    let start = key.len();
    match (wall, logical) {
        (0, 0) => key.extend_from_slice(other),
        _ => key.extend(wall.to_be_bytes()),
    }
    if logical != 0 {
        key.extend(u32::try_from(logical).ok()?.to_be_bytes());
    }
    if key.len() > start {
        key.push(u8::try_from(key.len() - start + 1).ok()?);
    }
    Some(())
}

/// Converts the meta index or the properties.
pub(crate) fn named_rows(block: &[u8]) -> Option<Vec<u8>> {
    let columns = Columns::read(block, 0, &[STRINGS; 2])?;
    let count = columns.row_count;
    let names = columns.strings(0, count)?;
    let values = columns.strings(1, count)?;

    let mut rows = RowBlock::default();
    for row in 0..count {
        rows.add(names.get(row)?, &[values.get(row)?])?;
    }
    Some(rows.finish())
}

/// Converts an index block. The keys of the result are user keys.
pub(crate) fn index_rows(block: &[u8]) -> Option<Vec<u8>> {
    let columns = Columns::read(block, 0, &[STRINGS, INTEGERS, INTEGERS, STRINGS])?;
    let count = columns.row_count;
    let separators = columns.strings(0, count)?;
    let offsets = columns.integers(1, count)?;
    let sizes = columns.integers(2, count)?;

    let mut rows = RowBlock::default();
    for row in 0..count {
        let mut handle = Vec::new();
        put_varint(&mut handle, offsets.get(row)?);
        put_varint(&mut handle, sizes.get(row)?);
        rows.add(separators.get(row)?, &[&handle])?;
    }
    Some(rows.finish())
}

/// Converts a block of range deletions, each of which spans two neighbouring boundaries.
pub(crate) fn range_deletion_rows(block: &[u8]) -> Option<Vec<u8>> {
    let columns = Columns::read(block, 4, &[STRINGS, INTEGERS, INTEGERS, STRINGS, STRINGS])?;
    let count =
        usize::try_from(ByteReader::new(block).u32()?).ok().filter(|it| *it <= block.len())?;
    let boundaries = columns.strings(0, count)?;
    let first_rows = columns.integers(1, count)?;
    let trailers = columns.integers(2, columns.row_count)?;

    let mut rows = RowBlock::default();
    for end in 1..count {
        let from = first_rows.index(end - 1)?;
        let to = first_rows.index(end)?;
        if from > to || to > columns.row_count {
            return None;
        }
        for row in from..to {
            let trailer = trailers.get(row).filter(|it| it & 0xff == RANGE_DELETION)?;
            let key = [boundaries.get(end - 1)?, &trailer.to_le_bytes()].concat();
            rows.add(&key, &[boundaries.get(end)?])?;
        }
    }
    Some(rows.finish())
}

/// Returns the byte range of a value in a block of a blob file.
pub(crate) fn blob_value(block: &[u8], row: usize) -> Option<Range<usize>> {
    let columns = Columns::read(block, 0, &[STRINGS]).filter(|it| row < it.row_count)?;
    let values = columns.strings(0, columns.row_count)?;
    let start = block.len() - values.bytes.len()
        + values.offsets.index(row).filter(|it| *it <= block.len())?;
    Some(start..start + values.get(row)?.len())
}

/// Looks a value up in the index of a blob file. Returns the byte range of its block, with the
/// trailer, and the value's row there.
pub(crate) fn blob_block(
    index: &[u8],
    block_id: u64,
    value_id: u64,
) -> Option<(Range<u64>, usize)> {
    let columns = Columns::read(index, 4, &[INTEGERS; 2])?;
    let mut block = usize::try_from(block_id).ok()?;
    let mut row = value_id;

    // A rewritten file maps the blocks of the original file to its own.
    if let count @ 1.. = usize::try_from(ByteReader::new(index).u32()?).ok()? {
        if block >= count {
            return None;
        }
        let mapping = columns.integers(0, count)?.get(block)?;
        block = mapping as u32 as usize;
        row = row.checked_add(mapping >> 32)?;
    }

    if block >= columns.row_count {
        return None;
    }
    let offsets = columns.integers(1, columns.row_count + 1)?;
    Some((offsets.get(block)?..offsets.get(block + 1)?, usize::try_from(row).ok()?))
}

#[cfg(test)]
mod tests;
