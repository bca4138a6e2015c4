//! Recognizes the files of other programs by their first bytes, so that an error can name them.

/// Number of bytes of a file that are examined.
pub(crate) const HEAD_SIZE: u64 = 64;

/// Signatures of database files: offset, bytes, and the name of the database.
const DATABASES: [(usize, &[u8], &str); 12] = [
    (0, b"# This is a RocksDB option file", "a RocksDB database"),
    (0, b"[Version]\n  pebble_version", "a Pebble database"),
    (0, b"Bdgr\0\0", "a Badger database"),
    (0, b"SQLite format 3\0", "an SQLite database"),
    (0, b"redb\x1a\n\xa9\r\n", "a redb database"),
    (0, b"FJL\x01", "a fjall database"),
    (0, b"FJL\x02", "a fjall database"),
    (0, b"FJL\x03", "a fjall database"),
    (0, b"segment_size: ", "a sled database"),
    (0, b"WiredTiger\n", "a WiredTiger database"),
    (16, b"\xde\xc0\xef\xbe", "an LMDB database"),
    (16, b"\xed\xda\x0c\xed", "a bbolt database"),
];

/// The last bytes of a blob file of Pebble, in its formats 1 and 2.
pub(crate) const PEBBLE_BLOB_MAGIC: [&[u8]; 2] =
    [b"\xf0\x9f\xaa\xb3\xf0\x9f\xa6\x80", b"\xf0\x9f\xaa\xb3\xf0\x9f\xa6\x82"];

/// The first bytes of a blob file of RocksDB: its magic number and its version.
pub(crate) const ROCKSDB_BLOB_MAGIC: &[u8] = b"\x37\x8f\x24\0\x01\0\0\0";

/// Returns the name of the first signature that these first bytes of a file have.
pub(crate) fn find(known: &[(usize, &[u8], &'static str)], head: &[u8]) -> Option<&'static str> {
    for &(offset, magic, name) in known {
        if head.get(offset..).is_some_and(|rest| rest.starts_with(magic)) {
            return Some(name);
        }
    }
    None
}

/// The database that a file with these first bytes belongs to.
#[must_use]
pub(crate) fn database(head: &[u8]) -> Option<&'static str> {
    find(&DATABASES, head).or_else(|| is_plain_current(head).then_some("a LevelDB database"))
}

/// Whether `bytes` is the `CURRENT` file of LevelDB or one of its relatives. BeachDB's `CURRENT`
/// has a checksum.
pub(crate) fn is_plain_current(bytes: &[u8]) -> bool {
    let number = bytes.strip_prefix(b"MANIFEST-").and_then(|rest| rest.strip_suffix(b"\n"));
    number.is_some_and(|digits| digits.len() >= 6 && digits.iter().all(u8::is_ascii_digit))
}

/// Whether a file with this name may identify the database in a directory. No other files are
/// opened, since a directory may contain pipes and devices.
#[must_use]
pub(crate) fn may_identify_database(name: &str) -> bool {
    let begins = ["CURRENT", "MANIFEST", "OPTIONS-", "WiredTiger", "version", ".fjall", "conf"];
    let ends = [".sqlite", ".sqlite3", ".db", ".mdb", ".redb"];
    begins.iter().any(|begin| name.starts_with(begin)) || ends.iter().any(|end| name.ends_with(end))
}
