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
    let (expires, mut place) = ((kind != 1).then(&mut number).transpose()?, None);
    if kind != 0 {
        let (file, offset, size) = (number()?, number()?, number()?);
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
    let owned = |it: StoredColumn<'_>| match it.is_blob {
        true => Err(Unknown("a wide column in a blob file".into())),
        false => Ok((it.name.to_vec(), it.value.to_vec())),
    };
    stored_columns(bytes)?.into_iter().map(owned).collect()
}

/// Decodes wide columns, without following their references to blobs.
pub(crate) fn stored_columns(bytes: &[u8]) -> Result<Vec<StoredColumn<'_>>, ForeignDecodeError> {
    let mut reader = ByteReader::new(bytes);
    let heads = match reader.varint().ok_or(Malformed)? {
        0 | 1 => interleaved_heads(&mut reader),
        2 => separate_heads(&mut reader),
        version => return Err(Unknown(format!("wide columns of version {version}"))),
    };
    let column =
        |(name, size, is_blob)| Some(StoredColumn { name, value: reader.take(size)?, is_blob });
    heads.and_then(|heads| heads.into_iter().map(column).collect()).ok_or(Malformed)
}

/// A column's name, the size of its value, and whether that is a reference to a blob.
type ColumnHead<'a> = (&'a [u8], usize, bool);

fn size(reader: &mut ByteReader<'_>) -> Option<usize> {
    usize::try_from(reader.varint()?).ok()
}

/// Reads the heads of version 1: each name is followed by the size of its value.
fn interleaved_heads<'a>(reader: &mut ByteReader<'a>) -> Option<Vec<ColumnHead<'a>>> {
    (0..reader.varint()?).map(|_| Some((reader.sized(usize::MAX)?, size(reader)?, false))).collect()
}

/// Reads the heads of version 2. The sizes of the last three of these sections come first: the
/// columns' kinds, the sizes of their names, the sizes of their values, and their names.
fn separate_heads<'a>(reader: &mut ByteReader<'a>) -> Option<Vec<ColumnHead<'a>>> {
    let [kinds, name_sizes, value_sizes, names] = [(); 4].map(|()| size(reader));
    let [kinds, name_sizes, value_sizes, names] =
        [kinds?, name_sizes?, value_sizes?, names?].map(|size| reader.take(size));
    let [mut name_sizes, mut value_sizes, mut names] =
        [name_sizes?, value_sizes?, names?].map(ByteReader::new);
    let head = |kind: &u8| {
        let kind = Dialect::RocksDb
            .kind(*kind)
            .ok()
            .filter(|it| matches!(it, ForeignKind::Value | ForeignKind::Blob))?;
        Some((
            names.take(size(&mut name_sizes)?)?,
            size(&mut value_sizes)?,
            kind == ForeignKind::Blob,
        ))
    };
    kinds?.iter().map(head).collect()
}
