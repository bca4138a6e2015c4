//! The keys of IndexedDB records, and their order.

use super::{RECORDS, RowKey, RowPrefix, sized_string};
use crate::format::coding::ByteReader;

/// The deepest nesting of arrays that is decoded.
const DEPTH_MAX: usize = 100;

/// The key of a record or index entry. The variants are in IndexedDB's order.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum RecordKey<'a> {
    Number(f64),
    /// Milliseconds since 1970.
    Date(f64),
    /// Big-endian UTF-16.
    String(&'a [u8]),
    Binary(&'a [u8]),
    Array(Vec<RecordKey<'a>>),
}

impl<'a> RecordKey<'a> {
    /// Parses a key that fills all of `bytes`.
    pub(crate) fn parse(bytes: &'a [u8]) -> Option<RecordKey<'a>> {
        let mut reader = ByteReader::new(bytes);
        let key = RecordKey::read(&mut reader, 0)?;
        reader.is_empty().then_some(key)
    }

    pub(super) fn read(reader: &mut ByteReader<'a>, depth: usize) -> Option<RecordKey<'a>> {
        Some(match reader.u8()? {
            1 => RecordKey::String(sized_string(reader)?),
            2 => RecordKey::Date(f64::from_bits(reader.u64()?)),
            3 => RecordKey::Number(f64::from_bits(reader.u64()?)),
            4 if depth < DEPTH_MAX => {
                let elements = (0..reader.varint()?).map(|_| RecordKey::read(reader, depth + 1));
                RecordKey::Array(elements.collect::<Option<_>>()?)
            }
            6 => RecordKey::Binary(reader.sized(usize::MAX)?),
            _ => return None,
        })
    }

    /// Appends bytes whose bytewise order is IndexedDB's order of the keys.
    fn put_sortable(&self, out: &mut Vec<u8>) {
        out.push(match self {
            RecordKey::Number(_) => 1,
            RecordKey::Date(_) => 2,
            RecordKey::String(_) => 3,
            RecordKey::Binary(_) => 4,
            RecordKey::Array(_) => 5,
        });
        match self {
            RecordKey::Number(number) | RecordKey::Date(number) => {
                let flipped = if number.is_sign_negative() { u64::MAX } else { 1 << 63 };
                out.extend((number.to_bits() ^ flipped).to_be_bytes());
            }
            RecordKey::String(bytes) | RecordKey::Binary(bytes) => {
                out.extend(bytes.iter().flat_map(|byte| [1, *byte]));
            }
            RecordKey::Array(elements) => {
                for element in elements {
                    element.put_sortable(out);
                }
            }
        }
        out.push(0);
    }
}

impl<'a> RowKey<'a> {
    /// Returns a record's *sort key*, or `None` for any other row.
    ///
    /// In bytewise order, sort keys list the records by database, object store and key. A sort key
    /// ends with the row's suffix and the offset of that suffix.
    pub(crate) fn sort_key(self) -> Option<Vec<u8>> {
        if !self.is_record() {
            return None;
        }
        let mut out = [self.prefix.database, self.prefix.store].map(u64::to_be_bytes).concat();
        if let Some(key) = RecordKey::parse(self.suffix) {
            key.put_sortable(&mut out);
        }
        let offset = out.len();
        out.extend(self.suffix);
        out.extend(offset.to_be_bytes());
        Some(out)
    }

    /// Reverses [`RowKey::sort_key`].
    pub(crate) fn from_sort_key(sort_key: &'a [u8]) -> Option<RowKey<'a>> {
        let (rest, offset) = sort_key.split_last_chunk()?;
        let [database, store] = rest.as_chunks().0.first_chunk()?.map(u64::from_be_bytes);
        let suffix = rest.get(usize::from_be_bytes(*offset)..)?;
        Some(RowKey { prefix: RowPrefix { database, store, index: RECORDS }, suffix })
    }
}
