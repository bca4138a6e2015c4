//! RocksDB's wide columns, also in blob files. The digest is that of RocksDB 11.8.1's listing.

use super::rocksdb::copy;

#[test]
fn columns_in_blob_files_are_read_and_named() {
    let store = copy("columns-in-blobs");
    assert_eq!(store.digest(""), (11, 0x0394_f825));
    assert!(store.beach_line("scan").err.contains("8 keys (such as bio, name)"));
    let found = store.beach_line("find --values user:00005").out;
    assert!(found.contains("column bio: v4") && found.contains("column name: v937"), "{found}");
    assert_eq!(store.beach_line("check").code, 0);
    store.change("000013.blob", |bytes| bytes[0x50] ^= 1);
    assert_eq!(store.beach_line("check").code, 3);
}

#[test]
fn the_terminal_views_decode_columns_and_blob_references() {
    let store = copy("columns-in-blobs");
    let table = store.tool_line("beach-sstDump", "--pretty --entries db/000014.sst", "").out;
    for text in [
        "(default)=v43, bio=v606, name=v703",
        "bio=(280 bytes in 000013.blob at 0x48)",
        "(160 bytes in 000013.blob at 0x3e8)",
    ] {
        assert!(table.contains(text), "{text}: {table}");
    }
    let wal = store.tool_line("beach-walDump", "--pretty db/000018.log", "").out;
    assert!(wal.contains("bio=v116, name=v392"), "{wal}");
}
