//! Identifies the engine that wrote a file. The same type byte or tag means different things in
//! different engines.

use super::content::ForeignDecodeError;

/// A storage engine, including its ports and forks.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// LevelDB: the versions of Google, Chromium and Mojang, goleveldb, and the Java port.
    LevelDb,
    /// RocksDB 2 or later.
    RocksDb,
    /// Pebble.
    Pebble,
}

/// The kind of a foreign entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::VariantArray)]
pub enum ForeignKind {
    /// A plain value.
    Value,
    /// A deletion of any kind.
    Deletion,
    /// An operand for the application's merge operator.
    Merge,
    /// A range deletion. The key is the start, and the value is the exclusive end.
    RangeDeletion,
    /// A reference to a value in a blob file.
    Blob,
    /// A wide-column entity: a set of named columns.
    Columns,
    /// A value followed by an eight-byte time.
    TimedValue,
}

impl ForeignKind {
    /// The kind's name in JSON. Dumps print it in capitals.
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
    /// The engine's display name.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Dialect::LevelDb => "LevelDB",
            Dialect::RocksDb => "RocksDB",
            Dialect::Pebble => "Pebble",
        }
    }

    /// The engine's name in JSON.
    #[must_use]
    pub fn id(self) -> &'static str {
        match self {
            Dialect::LevelDb => "leveldb",
            Dialect::RocksDb => "rocksdb",
            Dialect::Pebble => "pebble",
        }
    }

    /// Decodes the type byte of a trailer.
    ///
    /// # Errors
    /// If this engine has no such kind, or the kind is unsupported.
    pub fn kind(self, byte: u8) -> Result<ForeignKind, ForeignDecodeError> {
        use Dialect::{LevelDb, Pebble, RocksDb};
        Ok(match (self, byte) {
            (_, 1) | (Pebble, 18) => ForeignKind::Value,
            (_, 0) | (RocksDb | Pebble, 7) | (RocksDb, 20) | (Pebble, 23) => ForeignKind::Deletion,
            (LevelDb, _) => return Err(ForeignDecodeError::Malformed),
            (_, 2) => ForeignKind::Merge,
            (_, 15) => ForeignKind::RangeDeletion,
            (RocksDb, 17) => ForeignKind::Blob,
            (RocksDb, 22) => ForeignKind::Columns,
            (RocksDb, 24) => ForeignKind::TimedValue,
            (Pebble, 19..=21) => {
                return Err(ForeignDecodeError::Unknown("a Pebble range key".into()));
            }
            _ => return Err(ForeignDecodeError::Malformed),
        })
    }
}
