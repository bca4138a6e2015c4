//! Recognizes the files that people mistake for a store or a dump, and says what to do with them.

use crate::format::signatures::{database, find};

const REDIS_LOG: &str =
    "Redis commands; to load them, run beach serve, then redis-cli -p 7379 --pipe < FILE";
const OFFICE: &str = "an Office file; save its sheet as CSV";

const ZIP: &[u8] = b"PK\x03\x04";

/// Signatures of Office files, which are ZIP archives. The name of the first file in the archive
/// distinguishes them from other ZIP archives.
const ZIPPED: [(usize, &[u8], &str); 5] = [
    (30, b"[Content_Types].xml", OFFICE),
    (30, b"_rels/", OFFICE),
    (30, b"docProps/", OFFICE),
    (30, b"xl/", OFFICE),
    (30, b"mimetypeapplication/vnd.oasis", OFFICE),
];

/// Signatures of other files that might be mistaken for a dump. The first match wins.
const OTHERS: [(usize, &[u8], &str); 12] = [
    (
        0,
        b"REDIS0",
        "a Redis dump; let Redis write commands instead (config set aof-use-rdb-preamble no, then bgrewriteaof), and pipe those into beach serve with redis-cli --pipe",
    ),
    (0, b"*2\r\n$6\r\nSELECT\r\n", REDIS_LOG),
    (0, b"*3\r\n$3\r\nSET\r\n", REDIS_LOG),
    (0, b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1", OFFICE),
    (0, &[0; 16], "zeros"),
    (0, b"\x1f\x8b", "gzip data; decompress it first"),
    (0, b"\x28\xb5\x2f\xfd", "Zstandard data; decompress it first"),
    (0, b"\xfd7zXZ\0", "xz data; decompress it first"),
    (0, b"BZh91AY&SY", "bzip2 data; decompress it first"),
    (0, ZIP, "a ZIP archive; extract it first"),
    (0, b"\xff\xfe", "UTF-16 text; convert it to UTF-8 first"),
    (0, b"\xfe\xff", "UTF-16 text; convert it to UTF-8 first"),
];

/// The type of a file with these first bytes, if it is neither a BeachDB file nor plain text.
#[must_use]
pub fn recognise(head: &[u8]) -> Option<&'static str> {
    let zipped = if head.starts_with(ZIP) { find(&ZIPPED, head) } else { None };
    database(head).or(zipped).or_else(|| find(&OTHERS, head))
}
