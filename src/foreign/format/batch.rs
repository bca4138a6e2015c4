//! Decodes a foreign WAL record: a batch of operations and of RocksDB's transaction markers.

use super::content::ForeignDecodeError::{self, Malformed, Unknown};
use super::content::{family, sized};
use super::dialect::Dialect::{self, LevelDb, Pebble, RocksDb};
use super::dialect::ForeignKind;
use crate::format::coding::ByteReader;
use crate::format::key::Trailer;

/// Maps RocksDB's operation types that carry a column family to the equivalent types without one.
const WITH_FAMILY: [(u8, u8); 8] =
    [(4, 0), (5, 1), (6, 2), (8, 7), (14, 15), (16, 17), (23, 22), (25, 24)];

/// Returns the equivalent type without a column family, if RocksDB's type `byte` carries one.
pub(super) fn without_family(byte: u8) -> Option<u8> {
    WITH_FAMILY.iter().find(|(with_family, _)| *with_family == byte).map(|(_, plain)| *plain)
}

const SEQNO_END: u64 = 1 << 56;

/// An operation of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ForeignOp<'a> {
    /// The operation's column family.
    pub family: u32,
    /// The user key.
    pub key: &'a [u8],
    /// Sequence number and type, as an SSTable would store them.
    pub trailer: Trailer,
    /// The meaning of the type byte.
    pub kind: ForeignKind,
    /// The value; empty for a deletion.
    pub value: &'a [u8],
    /// Whether the operation lies between [`BatchItem::Begin`] and [`BatchItem::Prepared`]. If so,
    /// its real sequence number is assigned at the commit.
    pub is_prepared: bool,
}

/// An element of a batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BatchItem<'a> {
    /// An operation.
    Op(ForeignOp<'a>),
    /// Application data that is written only to the WAL (RocksDB's `PutWalData`).
    Note(&'a [u8]),
    /// The operations of a transaction follow.
    Begin {
        /// Whether the transaction writes its data to the store before it commits. In that mode,
        /// RocksDB gives one sequence number to a whole batch, so all sequence numbers in the
        /// store's WALs are uncertain.
        is_early: bool,
    },
    /// Ends the prepared operations of the named transaction.
    Prepared(&'a [u8]),
    /// Commits the named transaction; see [`ForeignBatch::commit`]. Also holds the commit
    /// timestamp, if the keys have timestamps.
    Commit(&'a [u8], Option<&'a [u8]>),
    /// Rolls back the named transaction.
    Rollback(&'a [u8]),
}

/// An iterator over the items of a batch that has been fully validated.
#[derive(Clone, Debug)]
pub struct ForeignBatch<'a> {
    /// The batch's first sequence number.
    pub first: u64,
    /// The number of operations, including prepared ones.
    pub count: u32,
    dialect: Dialect,
    reader: ByteReader<'a>,
    next: u64,
    is_prepared: bool,
    /// Whether an operation was read since the last transaction boundary.
    has_ops: bool,
    boundary_count: u64,
}

impl<'a> ForeignBatch<'a> {
    /// Decodes the batch in a WAL record.
    ///
    /// # Errors
    /// If any item cannot be decoded. A batch is atomic, so none of it is returned.
    pub fn decode(
        dialect: Dialect,
        record: &'a [u8],
    ) -> Result<ForeignBatch<'a>, ForeignDecodeError> {
        let mut reader = ByteReader::new(record);
        let first = reader.u64().ok_or(Malformed)?;
        let count = reader.u32().ok_or(Malformed)?;
        if first.checked_add(count.into()).is_none_or(|end| end > SEQNO_END) {
            return Err(Malformed);
        }
        let batch = ForeignBatch {
            first,
            count,
            dialect,
            reader,
            next: first,
            is_prepared: false,
            has_ops: false,
            boundary_count: 0,
        };

        // Decode a copy to its end, so that the caller's iteration cannot fail.
        let mut trial = batch.clone();
        let mut found = 0;
        while let Some(item) = trial.item()? {
            found += u64::from(matches!(item, BatchItem::Op(_)));
        }
        if found == u64::from(count) && !trial.is_prepared { Ok(batch) } else { Err(Malformed) }
    }

    /// Assigns the next `count` sequence numbers to a transaction's operations and returns the
    /// first of them. Call this after a [`BatchItem::Commit`].
    pub fn commit(&mut self, count: u64) -> u64 {
        let first = self.next;
        self.next = first.saturating_add(count).min(SEQNO_END - 1);
        first
    }

    /// Returns only the operations. The iterator does not call `commit` for commit markers, so
    /// operations after such a marker get sequence numbers that are too low.
    pub fn ops(self) -> impl Iterator<Item = ForeignOp<'a>> {
        self.filter_map(|item| if let BatchItem::Op(op) = item { Some(op) } else { None })
    }

    /// Returns the number of transaction boundaries that were read so far. A boundary is a prepare,
    /// commit or rollback marker, or a no-op marker after an operation.
    pub(crate) fn boundary_count(&self) -> u64 {
        self.boundary_count
    }

    fn item(&mut self) -> Result<Option<BatchItem<'a>>, ForeignDecodeError> {
        let reader = &mut self.reader;
        let byte = loop {
            let Some(byte) = reader.u8() else { return Ok(None) };
            let is_noop = self.dialect == RocksDb && byte == 13;
            let ends_transaction = matches!(byte, 10..=12 | 21);
            if (is_noop && self.has_ops) || ends_transaction {
                self.has_ops = false;
                self.boundary_count += 1;
            }
            if !is_noop {
                break byte;
            }
        };

        Ok(Some(match (self.dialect, byte) {
            (RocksDb | Pebble, 3) => BatchItem::Note(sized(reader)?),
            (RocksDb, 9 | 18 | 19) => {
                self.is_prepared = true;
                BatchItem::Begin { is_early: byte != 9 }
            }
            (RocksDb, 10) if self.is_prepared => {
                self.is_prepared = false;
                BatchItem::Prepared(sized(reader)?)
            }
            (RocksDb, 10) => return Err(Malformed),
            (RocksDb, 11 | 21) => {
                let time = if byte == 21 { Some(sized(reader)?) } else { None };
                BatchItem::Commit(sized(reader)?, time)
            }
            (RocksDb, 12) => BatchItem::Rollback(sized(reader)?),
            _ => BatchItem::Op(self.op(byte)?),
        }))
    }

    fn op(&mut self, byte: u8) -> Result<ForeignOp<'a>, ForeignDecodeError> {
        self.has_ops = true;
        let ForeignBatch { dialect, reader, is_prepared, .. } = self;
        let (family, byte) = match without_family(byte) {
            Some(plain) if *dialect == RocksDb => (family(reader)?, plain),
            _ => (0, byte),
        };

        let kind = match (*dialect, byte, dialect.kind(byte)) {
            (LevelDb, 2.., _) => {
                Err(Unknown(format!("a RocksDB or Pebble operation (type {byte})")))
            }
            (Pebble, 22 | 26, _) => {
                Err(Unknown("an SSTable that Pebble ingested through its WAL".into()))
            }
            (Pebble, 24, _) => {
                Err(Unknown("a key range that Pebble excised from its SSTables".into()))
            }
            (_, _, Err(Malformed)) => Err(Unknown(format!("an operation of type {byte}"))),
            (_, _, kind) => kind,
        }?;

        let key = sized(reader)?;
        let value = if matches!(byte, 0 | 7 | 20) { &[] } else { sized(reader)? };
        // The value of Pebble's type 23 is only the size of the deleted entry.
        let value = if kind == ForeignKind::Deletion { &[] } else { value };
        let trailer = Trailer(self.next << 8 | u64::from(byte));
        if !*is_prepared {
            self.next += 1;
        }
        Ok(ForeignOp { family, key, trailer, kind, value, is_prepared: *is_prepared })
    }
}

impl<'a> Iterator for ForeignBatch<'a> {
    type Item = BatchItem<'a>;

    fn next(&mut self) -> Option<BatchItem<'a>> {
        self.item().ok()?
    }
}
