//! Rearranges the columns of a data block so that they compress better.
//!
//! End offsets grow from entry to entry, and trailers differ in one or two bytes out of eight, so
//! LZ4 cannot compress either. Therefore end offsets are replaced by sizes, and the trailers are
//! transposed: the first byte of every trailer, then the second byte of every trailer, and so on.

use std::ops::Range;

use super::{FLAG_WIDE, HEADER_SIZE};

/// Size of a trailer, in bytes.
const ROW: usize = 8;

/// The number of trailers that [`restore`] can hold without allocating.
const ROWS_ON_STACK: usize = 48;

/// The byte ranges of a block's columns.
pub(super) struct Columns {
    count: usize,
    trailers: Range<usize>,
    /// The end offsets of the keys, followed by the end offsets of the values.
    pub(super) ends: Range<usize>,
    pub(super) wide: bool,
}

impl Columns {
    /// Locates the columns. Returns `None` if the header states no entries, or more entries than
    /// `content` can hold.
    pub(super) fn of(content: &[u8]) -> Option<Columns> {
        let &[c0, c1, c2, c3, flags, _, p0, p1] = content.first_chunk::<HEADER_SIZE>()?;
        let count = u32::from_le_bytes([c0, c1, c2, c3]) as usize;
        let wide = flags & FLAG_WIDE != 0;
        let start = HEADER_SIZE + usize::from(u16::from_le_bytes([p0, p1]));
        let middle = count.checked_mul(ROW)?.checked_add(start)?;
        let end = count.checked_mul(if wide { 8 } else { 4 })?.checked_add(middle)?;
        let is_whole = count > 0 && end <= content.len();
        is_whole.then_some(Columns { count, trailers: start..middle, ends: middle..end, wide })
    }
}

/// Rearranges the columns for compression. Returns `false` if the bytes are not a block.
pub(super) fn arrange(content: &mut [u8]) -> bool {
    let Some(Columns { count, trailers, ends, wide }) = Columns::of(content) else { return false };
    let rows = content[trailers.clone()].to_vec();
    let columns = &mut content[trailers];
    for (row, bytes) in rows.as_chunks::<ROW>().0.iter().enumerate() {
        for (column, &byte) in bytes.iter().enumerate() {
            columns[column * count + row] = byte;
        }
    }

    let size = |end: u32, before: u32| (end.wrapping_sub(before), end);
    if wide {
        replace::<4>(&mut content[ends], size);
    } else {
        replace::<2>(&mut content[ends], size);
    }
    true
}

/// Undoes [`arrange`].
pub(super) fn restore(content: &mut [u8]) -> bool {
    let Some(Columns { count, trailers, ends, wide }) = Columns::of(content) else { return false };

    // Most blocks have few entries, and need no allocation.
    let mut few = [0; ROWS_ON_STACK];
    let mut many = Vec::new();
    let rows = if count <= ROWS_ON_STACK {
        &mut few[..count]
    } else {
        many.resize(count, 0);
        &mut many[..]
    };
    for (shift, column) in content[trailers.clone()].chunks_exact(count).enumerate() {
        for (row, &byte) in rows.iter_mut().zip(column) {
            *row |= u64::from(byte) << (8 * shift);
        }
    }
    for (bytes, row) in content[trailers].as_chunks_mut().0.iter_mut().zip(rows) {
        *bytes = row.to_le_bytes();
    }

    let end = |size: u32, before: u32| (size.wrapping_add(before), size.wrapping_add(before));
    if wide {
        replace::<4>(&mut content[ends], end);
    } else {
        replace::<2>(&mut content[ends], end);
    }
    true
}

/// Rewrites each `N`-byte number in both halves of `numbers`. `by` takes a number and an
/// accumulator, and returns the new number and the next accumulator. The accumulator starts at 0 in
/// each half.
fn replace<const N: usize>(numbers: &mut [u8], by: impl Fn(u32, u32) -> (u32, u32)) {
    let (keys, values) = numbers.split_at_mut(numbers.len() / 2);
    for half in [keys, values] {
        let mut before = 0;
        for bytes in half.as_chunks_mut::<N>().0 {
            let mut number = [0; 4];
            number[..N].copy_from_slice(bytes);
            let (new, next) = by(u32::from_le_bytes(number), before);
            bytes.copy_from_slice(&new.to_le_bytes()[..N]);
            before = next;
        }
    }
}

/// Maps the offset `at` in the rearranged content to the offset of the same byte in the original
/// content.
#[must_use]
pub fn origin(content: &[u8], at: u64) -> u64 {
    let Some(Columns { count, trailers, .. }) = Columns::of(content) else { return at };
    match usize::try_from(at) {
        Ok(at) if trailers.contains(&at) => {
            let column = (at - trailers.start) / count;
            let row = (at - trailers.start) % count;
            (trailers.start + row * ROW + column) as u64
        }
        _ => at,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::format::block::Builder;
    use crate::format::key::Trailer;

    /// Blocks with narrow and with wide end offsets round-trip, and `origin` maps each byte back to
    /// its original offset.
    #[test]
    fn rearranged_columns_round_trip() {
        for value_size in [0, 3, 5_000] {
            let mut builder = Builder::new();
            for entry in 0..40u64 {
                let trailer = Trailer((entry * 0x0102_0304_0506) << 8 | 1);
                builder.add(format!("key{entry:03}").as_bytes(), trailer, &vec![7; value_size]);
            }
            let mut content = Vec::new();
            builder.finish(&mut content);

            let mut arranged = content.clone();
            assert!(arrange(&mut arranged) && arranged != content);
            let Columns { ends, .. } = Columns::of(&content).unwrap();
            for at in (0..content.len()).filter(|at| !ends.contains(at)) {
                assert_eq!(arranged[at], content[origin(&content, at as u64) as usize]);
            }
            assert!(restore(&mut arranged));
            assert_eq!(arranged, content);
        }
    }

    /// Bytes that are not a block are left unchanged.
    #[test]
    fn other_bytes_are_refused() {
        for mut bytes in [vec![], vec![0; 8], vec![0xff; 8], vec![1; 30], vec![0; 100]] {
            let before = bytes.clone();
            assert!(!arrange(&mut bytes) && !restore(&mut bytes));
            assert_eq!(bytes, before);
        }
    }
}
