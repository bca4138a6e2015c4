//! What is in LevelDB's records: a log has batches, a manifest has edits.

use std::collections::BTreeMap;

use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// Why intact bytes cannot be read.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Undecodable {
    /// No engine writes this.
    Malformed,
    /// Another engine may; what it is.
    Unknown(String),
}

use Undecodable::{Malformed, Unknown};

/// An operation: key, sequence number and kind, value.
pub type ForeignOp<'a> = (&'a [u8], Trailer, &'a [u8]);

/// The operations of a batch.
///
/// # Errors
/// If any of them cannot be read: a batch counts whole or not at all.
pub fn batch(record: &[u8]) -> Result<impl Iterator<Item = ForeignOp<'_>>, Undecodable> {
    let mut reader = ByteReader::new(record);
    let (first, count) = reader.u64().zip(reader.u32()).ok_or(Malformed)?;
    let end = first.checked_add(count.into()).filter(|end| *end <= 1 << 56).ok_or(Malformed)?;
    let mut trial = reader.clone();
    (first..end).try_for_each(|seqno| op(&mut trial, seqno).map(drop))?;
    if !trial.is_empty() {
        return Err(op(&mut trial, 0).err().unwrap_or(Malformed));
    }
    Ok((first..end).map_while(move |seqno| op(&mut reader, seqno).ok()))
}

fn op<'a>(reader: &mut ByteReader<'a>, seqno: u64) -> Result<ForeignOp<'a>, Undecodable> {
    let kind = reader.u8().ok_or(Malformed)?;
    if kind > 1 {
        return Err(Unknown(format!("an operation of RocksDB or Pebble (type {kind})")));
    }
    let key = sized(reader)?;
    let value = if kind == 1 { sized(reader)? } else { &[] };
    Ok((key, Trailer(seqno << 8 | u64::from(kind)), value))
}

fn sized<'a>(reader: &mut ByteReader<'a>) -> Result<&'a [u8], Undecodable> {
    reader.sized(usize::MAX).ok_or(Malformed)
}

fn number(reader: &mut ByteReader<'_>) -> Result<u64, Undecodable> {
    reader.varint().ok_or(Malformed)
}

fn level(reader: &mut ByteReader<'_>) -> Result<u8, Undecodable> {
    Ok(number(reader).ok().filter(|level| *level < 100).ok_or(Malformed)? as u8)
}

/// The user key and the trailer of a key in a table or manifest.
#[must_use]
pub fn split_key(key: &[u8]) -> Option<(&[u8], Trailer)> {
    key.split_last_chunk().map(|(user, trailer)| (user, Trailer(u64::from_le_bytes(*trailer))))
}

/// What a manifest says of a table.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NamedTable {
    /// Its size in bytes.
    pub size: u64,
    /// Its first and last user key, in the store's order.
    pub keys: (Vec<u8>, Vec<u8>),
}

/// The sum of a manifest's edits.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ForeignState {
    /// The name of the order of keys.
    pub comparator: Option<String>,
    /// Logs count from this number on.
    pub log: Option<u64>,
    /// One earlier log that counts; 0 for none.
    pub previous_log: u64,
    /// The first file number that was not used.
    pub next_file: Option<u64>,
    /// The last sequence number when the last edit was written.
    pub last_seqno: Option<u64>,
    /// The tables by level and number.
    pub tables: BTreeMap<(u8, u64), NamedTable>,
}

impl ForeignState {
    /// Adds an edit.
    ///
    /// # Errors
    /// If it cannot be read; a part of it may have been applied.
    pub fn apply(&mut self, edit: &[u8]) -> Result<(), Undecodable> {
        let reader = &mut ByteReader::new(edit);
        // An edit may add and remove the same table: removals come first.
        let mut added = Vec::new();
        while !reader.is_empty() {
            match number(reader)? {
                1 => self.comparator = Some(sized(reader)?.escape_ascii().to_string()),
                2 => self.log = Some(number(reader)?),
                3 => self.next_file = Some(number(reader)?),
                4 => self.last_seqno = Some(number(reader)?),
                5 => drop((level(reader)?, sized(reader)?)),
                6 => drop(self.tables.remove(&(level(reader)?, number(reader)?))),
                7 => {
                    let (place, size) = ((level(reader)?, number(reader)?), number(reader)?);
                    let mut key = || Ok(split_key(sized(reader)?).ok_or(Malformed)?.0.to_vec());
                    added.push((place, NamedTable { size, keys: (key()?, key()?) }));
                }
                9 => self.previous_log = number(reader)?,
                tag => return Err(Unknown(format!("an edit of RocksDB or Pebble (tag {tag})"))),
            }
        }
        self.tables.extend(added);
        Ok(())
    }

    /// Whether it has what LevelDB needs to open the store.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.log.is_some() && self.next_file.is_some() && self.last_seqno.is_some()
    }
}
