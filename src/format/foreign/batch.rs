//! What is in a log's record: a batch of operations, and of markers of RocksDB's transactions.

use super::content::Undecodable::{self, Malformed, Unknown};
use super::content::{family, sized};
use super::dialect::Dialect::{self, LevelDb, Pebble, RocksDb};
use super::dialect::ForeignKind;
use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// RocksDB's types with a family, and those of the same operations without one.
const WITH_FAMILY: [(u8, u8); 8] =
    [(4, 0), (5, 1), (6, 2), (8, 7), (14, 15), (16, 17), (23, 22), (25, 24)];

const SEQNO_END: u64 = 1 << 56;

/// An operation of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignOp<'a> {
    /// Its column family.
    pub family: u32,
    /// The user key.
    pub key: &'a [u8],
    /// Sequence number and type, as a table would have them.
    pub trailer: Trailer,
    /// What the type means.
    pub kind: ForeignKind,
    /// Empty for a deletion.
    pub value: &'a [u8],
    /// It is between [`BatchItem::Begin`] and [`BatchItem::Prepared`], and its real number comes with the commit.
    pub is_prepared: bool,
}

/// What a batch is made of.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchItem<'a> {
    /// An operation.
    Op(ForeignOp<'a>),
    /// Bytes that the program wants in the log, and nowhere else.
    Note(&'a [u8]),
    /// The operations of a transaction follow.
    Begin {
        /// It writes before its commit. Such a store gives one number to a whole batch, so all numbers in its logs are uncertain.
        is_early: bool,
    },
    /// The end of these operations, and the name of their transaction.
    Prepared(&'a [u8]),
    /// The transaction of this name counts: see [`ForeignBatch::commit`]. With the time for its keys, if they have one.
    Commit(&'a [u8], Option<&'a [u8]>),
    /// The transaction of this name is given up.
    Rollback(&'a [u8]),
}

/// The items of a batch, which are all known to be readable.
#[derive(Clone, Debug)]
pub struct ForeignBatch<'a> {
    /// The sequence number that it begins with.
    pub first: u64,
    /// The number of its operations, prepared ones included.
    pub count: u32,
    dialect: Dialect,
    reader: ByteReader<'a>,
    next: u64,
    is_prepared: bool,
}

impl<'a> ForeignBatch<'a> {
    /// The batch in a record.
    ///
    /// # Errors
    /// If any item cannot be read: a batch counts whole or not at all.
    pub fn decode(dialect: Dialect, record: &'a [u8]) -> Result<ForeignBatch<'a>, Undecodable> {
        let mut reader = ByteReader::new(record);
        let (first, count) = reader.u64().zip(reader.u32()).ok_or(Malformed)?;
        first.checked_add(count.into()).filter(|end| *end <= SEQNO_END).ok_or(Malformed)?;
        let batch = ForeignBatch { first, count, dialect, reader, next: first, is_prepared: false };
        let (mut trial, mut found) = (batch.clone(), 0);
        while let Some(item) = trial.item()? {
            found += u64::from(matches!(item, BatchItem::Op(_)));
        }
        if found == u64::from(count) && !trial.is_prepared { Ok(batch) } else { Err(Malformed) }
    }

    /// After a [`BatchItem::Commit`]: gives the next numbers to the transaction's operations, and returns the first of them.
    pub fn commit(&mut self, count: u64) -> u64 {
        let first = self.next;
        self.next = first.saturating_add(count).min(SEQNO_END - 1);
        first
    }

    /// Only the operations. If there is a commit among them, those after it have numbers that are too low.
    pub fn ops(self) -> impl Iterator<Item = ForeignOp<'a>> {
        self.filter_map(|item| if let BatchItem::Op(op) = item { Some(op) } else { None })
    }

    fn item(&mut self) -> Result<Option<BatchItem<'a>>, Undecodable> {
        let reader = &mut self.reader;
        let is_nothing = |byte: &u8| (self.dialect, *byte) == (RocksDb, 13);
        let Some(byte) = std::iter::from_fn(|| reader.u8()).find(|it| !is_nothing(it)) else {
            return Ok(None);
        };
        Ok(Some(match (self.dialect, byte) {
            (RocksDb | Pebble, 3) => BatchItem::Note(sized(reader)?),
            (RocksDb, 9 | 18 | 19) => {
                self.is_prepared = true;
                BatchItem::Begin { is_early: byte != 9 }
            }
            (RocksDb, 10) if std::mem::take(&mut self.is_prepared) => {
                BatchItem::Prepared(sized(reader)?)
            }
            (RocksDb, 10) => return Err(Malformed),
            (RocksDb, 11 | 21) => {
                let time = (byte == 21).then(|| sized(reader)).transpose()?;
                BatchItem::Commit(sized(reader)?, time)
            }
            (RocksDb, 12) => BatchItem::Rollback(sized(reader)?),
            _ => BatchItem::Op(self.op(byte)?),
        }))
    }

    fn op(&mut self, byte: u8) -> Result<ForeignOp<'a>, Undecodable> {
        let ForeignBatch { dialect, reader, is_prepared, .. } = self;
        let (family, byte) = match WITH_FAMILY.iter().find(|it| (*dialect, byte) == (RocksDb, it.0))
        {
            Some((_, plain)) => (family(reader)?, *plain),
            None => (0, byte),
        };
        let kind = match (*dialect, byte, dialect.kind(byte)) {
            (LevelDb, 2.., _) => {
                Err(Unknown(format!("an operation of RocksDB or Pebble (type {byte})")))
            }
            (Pebble, 22 | 26, _) => {
                Err(Unknown("a table that Pebble ingested through its log".into()))
            }
            (Pebble, 24, _) => Err(Unknown("a range that Pebble cut out of its tables".into())),
            (_, _, Err(Malformed)) => Err(Unknown(format!("an operation of type {byte}"))),
            (_, _, kind) => kind,
        }?;
        let key = sized(reader)?;
        let value = if matches!(byte, 0 | 7 | 20) { &[] } else { sized(reader)? };
        // Pebble's type 23 has the size of what it deletes.
        let value = if kind == ForeignKind::Deletion { &[] } else { value };
        let trailer = Trailer(self.next << 8 | u64::from(byte));
        self.next += u64::from(!*is_prepared);
        Ok(ForeignOp { family, key, trailer, kind, value, is_prepared: *is_prepared })
    }
}

impl<'a> Iterator for ForeignBatch<'a> {
    type Item = BatchItem<'a>;

    fn next(&mut self) -> Option<BatchItem<'a>> {
        self.item().ok()?
    }
}
