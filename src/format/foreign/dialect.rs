//! Which engine wrote a file: the same number means different things to each.

use super::content::Undecodable;

/// An engine, with its ports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Google's, Chromium's, Mojang's, goleveldb, the Java port.
    LevelDb,
    /// From version 2 on.
    RocksDb,
    /// With tables in rows.
    Pebble,
}

/// What a version of a key is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ForeignKind {
    /// A value as it is.
    Value,
    /// A deletion of any kind.
    Deletion,
    /// An operand for the program's merge operator.
    Merge,
    /// A deletion of the keys from this one to the value, which is not included.
    RangeDeletion,
    /// Where the value is in a blob file.
    Blob,
    /// Named columns.
    Columns,
    /// A value, followed by eight bytes of time.
    TimedValue,
}

impl ForeignKind {
    /// Its name in JSON; dumps print it in capitals.
    #[must_use]
    pub fn id(self) -> &'static str {
        match self {
            ForeignKind::Value => "put",
            ForeignKind::Deletion => "del",
            ForeignKind::Merge => "merge",
            ForeignKind::RangeDeletion => "del_range",
            ForeignKind::Blob => "blob",
            ForeignKind::Columns => "columns",
            ForeignKind::TimedValue => "put_timed",
        }
    }
}

impl Dialect {
    /// Its name for people.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Dialect::LevelDb => "LevelDB",
            Dialect::RocksDb => "RocksDB",
            Dialect::Pebble => "Pebble",
        }
    }

    /// Its name in JSON.
    #[must_use]
    pub fn id(self) -> &'static str {
        match self {
            Dialect::LevelDb => "leveldb",
            Dialect::RocksDb => "rocksdb",
            Dialect::Pebble => "pebble",
        }
    }

    /// What the last byte of a trailer means.
    ///
    /// # Errors
    /// If this engine has no such kind, or it is not read.
    pub fn kind(self, byte: u8) -> Result<ForeignKind, Undecodable> {
        use Dialect::{LevelDb, Pebble, RocksDb};
        Ok(match (self, byte) {
            (_, 1) | (Pebble, 18) => ForeignKind::Value,
            (_, 0) | (RocksDb | Pebble, 7) | (RocksDb, 20) | (Pebble, 23) => ForeignKind::Deletion,
            (LevelDb, _) => return Err(Undecodable::Malformed),
            (_, 2) => ForeignKind::Merge,
            (_, 15) => ForeignKind::RangeDeletion,
            (RocksDb, 17) => ForeignKind::Blob,
            (RocksDb, 22) => ForeignKind::Columns,
            (RocksDb, 24) => ForeignKind::TimedValue,
            (Pebble, 19..=21) => return Err(Undecodable::Unknown("a range key of Pebble".into())),
            _ => return Err(Undecodable::Malformed),
        })
    }
}
