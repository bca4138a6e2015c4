//! Decodes RocksDB's structured values: blob references and wide columns.

use super::content::ForeignDecodeError::{self, Malformed, Unknown};
use super::dialect::{Dialect, ForeignKind};
use super::record::masked;
use crate::format::coding::ByteReader;

/// Size of the header before each key and value in a blob file, in bytes.
pub const BLOB_HEADER_SIZE: usize = 32;

/// The location of a value in a blob file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobPlace {
    /// The file's number.
    pub file: u64,
    /// The offset of the value itself, which follows the record's header and key.
    pub offset: u64,
    /// The size of the value as stored, after any compression.
    pub size: u64,
    /// The compression type, numbered as in a block trailer.
    pub compression: u8,
}

/// A reference to a blob.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlobReference<'a> {
    /// The expiry time, in seconds since 1970.
    pub expires: Option<u64>,
    /// The location of the value, or `None` if the value is in `inline`.
    pub place: Option<BlobPlace>,
    /// The remaining bytes of the reference. They are the value itself if `place` is `None`.
    pub inline: &'a [u8],
}

/// Decodes a reference to a blob.
///
/// # Errors
/// If the reference is malformed, or the blob is inside the SSTable.
pub fn blob_reference(bytes: &[u8]) -> Result<BlobReference<'_>, ForeignDecodeError> {
    let mut reader = ByteReader::new(bytes);
    let kind = reader.u8().filter(|kind| *kind <= 2).ok_or(Malformed)?;
    let mut number = || reader.varint().ok_or(Malformed);
    let expires = if kind == 1 { None } else { Some(number()?) };
    let mut place = None;
    if kind != 0 {
        let file = number()?;
        let offset = number()?;
        let size = number()?;
        if file == 0 {
            return Err(Unknown("a blob stored inside an SSTable".into()));
        }
        place = Some(BlobPlace { file, offset, size, compression: reader.u8().ok_or(Malformed)? });
    }
    Ok(BlobReference { expires, place, inline: &bytes[reader.position()..] })
}

/// The stored value in a record of a blob file, if the record is intact and has this key.
#[must_use]
pub fn blob<'a>(record: &'a [u8], key: &[u8]) -> Option<&'a [u8]> {
    let (header, pair) = record.split_at_checked(BLOB_HEADER_SIZE)?;
    let value = pair.strip_prefix(key)?;
    let sum = |bytes| masked(crc32c::crc32c(bytes)).to_le_bytes();
    let sizes = [key.len(), value.len()].map(|size| (size as u64).to_le_bytes());
    let is_intact = header[24..28] == sum(&header[..24]) && header[28..] == sum(pair);
    (is_intact && header.starts_with(sizes.as_flattened())).then_some(value)
}

/// The names and values of wide columns. The anonymous default column, if any, comes first.
pub type WideColumns = Vec<(Vec<u8>, Vec<u8>)>;

/// A wide column as it is stored.
#[derive(Clone, Copy, Debug)]
pub(crate) struct StoredColumn<'a> {
    pub(crate) name: &'a [u8],
    pub(crate) value: &'a [u8],
    /// Whether `value` is a reference to a blob.
    pub(crate) is_blob: bool,
}

/// Decodes wide columns.
///
/// # Errors
/// If they are malformed or of a later version, or if a column is in a blob file.
pub fn columns(bytes: &[u8]) -> Result<WideColumns, ForeignDecodeError> {
    let mut columns = Vec::new();
    for column in stored_columns(bytes)? {
        if column.is_blob {
            return Err(Unknown("a wide column in a blob file".into()));
        }
        columns.push((column.name.to_vec(), column.value.to_vec()));
    }
    Ok(columns)
}

/// Decodes wide columns, without following their references to blobs.
pub(crate) fn stored_columns(bytes: &[u8]) -> Result<Vec<StoredColumn<'_>>, ForeignDecodeError> {
    let mut reader = ByteReader::new(bytes);
    let heads = match reader.varint().ok_or(Malformed)? {
        0 | 1 => interleaved_heads(&mut reader),
        2 => separate_heads(&mut reader),
        version => return Err(Unknown(format!("wide columns of version {version}"))),
    };

    let mut columns = Vec::new();
    for ColumnHead { name, value_size, is_blob } in heads.ok_or(Malformed)? {
        let value = reader.take(value_size).ok_or(Malformed)?;
        columns.push(StoredColumn { name, value, is_blob });
    }
    Ok(columns)
}

/// The description of a column, which is stored before all values.
struct ColumnHead<'a> {
    name: &'a [u8],
    value_size: usize,
    /// Whether the value is a reference to a blob.
    is_blob: bool,
}

fn size(reader: &mut ByteReader<'_>) -> Option<usize> {
    usize::try_from(reader.varint()?).ok()
}

/// Reads the heads of version 1: each name is followed by the size of its value.
fn interleaved_heads<'a>(reader: &mut ByteReader<'a>) -> Option<Vec<ColumnHead<'a>>> {
    let mut heads = Vec::new();
    for _ in 0..reader.varint()? {
        heads.push(ColumnHead {
            name: reader.sized(usize::MAX)?,
            value_size: size(reader)?,
            is_blob: false,
        });
    }
    Some(heads)
}

/// Reads the heads of version 2. The sizes of the last three of these sections come first: the
/// columns' kinds, the sizes of their names, the sizes of their values, and their names.
fn separate_heads<'a>(reader: &mut ByteReader<'a>) -> Option<Vec<ColumnHead<'a>>> {
    let column_count = size(reader)?;
    let name_sizes_length = size(reader)?;
    let value_sizes_length = size(reader)?;
    let names_length = size(reader)?;

    let kinds = reader.take(column_count)?;
    let mut name_sizes = ByteReader::new(reader.take(name_sizes_length)?);
    let mut value_sizes = ByteReader::new(reader.take(value_sizes_length)?);
    let mut names = ByteReader::new(reader.take(names_length)?);

    let mut heads = Vec::new();
    for &kind in kinds {
        let is_blob = match Dialect::RocksDb.kind(kind) {
            Ok(ForeignKind::Value) => false,
            Ok(ForeignKind::Blob) => true,
            _ => return None,
        };
        let name = names.take(size(&mut name_sizes)?)?;
        heads.push(ColumnHead { name, value_size: size(&mut value_sizes)?, is_blob });
    }
    Some(heads)
}
