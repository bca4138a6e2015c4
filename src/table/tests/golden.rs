//! Tests against golden SSTables, whose fixtures explain every byte.

use super::*;

/// Returns the entries of the golden SSTable of this format version.
fn golden_model(version: u16) -> Model {
    let delete = Trailer::new(SeqNo(2), ValueKind::Delete);
    let mut model = Model::from([
        ((b"apple".to_vec(), Reverse(put(3))), b"red".to_vec()),
        ((b"apple".to_vec(), Reverse(put(1))), b"green".to_vec()),
        ((b"apricot".to_vec(), Reverse(delete)), Vec::new()),
    ]);
    let sweet = b"na".repeat(40);
    if version == 1 {
        model.insert((b"banana".to_vec(), Reverse(put(4))), sweet);
        return model;
    }
    // One value is too short to be worth compressing, and another one expires.
    model.insert(
        (b"apple".to_vec(), Reverse(put(3))),
        b"red, crisp, with a leaf on its stem".to_vec(),
    );
    let expiring = Trailer::new(SeqNo(4), ValueKind::PutWith);
    let sweet = Attributes::expiring(1_800_000_000_000).before(&sweet);
    model.insert((b"banana".to_vec(), Reverse(expiring)), sweet);
    model
}

/// Decodes a fixture, which has two hex digits per byte. `#` begins a comment.
fn golden_bytes(version: u16) -> Vec<u8> {
    let text = match version {
        1 => include_str!("../../../fixtures/golden/table-v1.hex"),
        _ => include_str!("../../../fixtures/golden/table-v2.hex"),
    };
    let lines = text.lines().map(|line| line.split('#').next().unwrap());
    hex::decode(lines.flat_map(str::split_whitespace).collect::<String>()).unwrap()
}

/// LZ4 can encode the same content in many ways. The library's encoding of the second block is four
/// bytes longer than the fixture's, which moves the later blocks. These pairs have the fixture's bytes,
/// and the bytes that the writer produces in their place.
const LZ4_DIFFERENCES: &[(&str, &str)] = &[
    (
        "2001000100a0060062616e616e6104040e00000200b059000000505c18a301000019000f020033",
        "f101010000000000060062616e616e6104040f00f10000000059000000505c18a30100006e1b000f020031",
    ),
    ("7b8766cd", "0e7ef913"), // the checksum of that block
    ("c137040d", "cd37040d"), // the checksum of the filter
    ("1502a701", "1502ab01"), // the bytes of data blocks
    ("0e60473f", "d76796d3"), // the checksum of the properties
    ("6d000000000000003a", "6d000000000000003e"), // the block's size in the index
    ("865ce692", "e3b70bdc"), // the checksum of the index
    ("52cd42d1", "4ecd42d1"), // the root's checksum of the filter
    ("16e4c9cc", "55dfcfcf"), // the root's checksum of the index
    ("7ee06696", "71875e6f"), // the checksum of the root
    ("a70000000000000054", "ab0000000000000054"), // the offset of the filter
    ("fb00000000000000a3", "ff00000000000000a3"), // the offset of the properties
    ("9e0100000000000052", "a20100000000000052"), // the offset of the index
    ("6d9a1178", "47620702"), // the checksum of the footer
];

/// The writer produces the golden SSTable of version 2, which the fixture's comments explain byte by
/// byte. If a new release of the LZ4 library compresses differently, only [`LZ4_DIFFERENCES`] may
/// change. The fixture must stay readable.
#[test]
fn the_golden_table_is_written() {
    let file = MemFile::new(path());
    let options = options(110, Compression::Lz4);
    let origin = origin(0x0123_4567_89ab_cdef);
    let mut writer = TableWriter::new(Arc::clone(&file) as Arc<dyn File>, options, origin);
    writer.properties.writer = "beachdb 0.1.0".to_owned();
    for ((user_key, Reverse(trailer)), value) in golden_model(2) {
        writer.add(&user_key, trailer, &value).unwrap();
    }
    writer.finish().unwrap();

    let mut expected = hex::encode(golden_bytes(2));
    for (golden, written) in LZ4_DIFFERENCES {
        expected = expected.replacen(golden, written, 1);
    }
    assert_eq!(hex::encode(&*file.bytes.lock()), expected);
}

/// Every later release must be able to read the golden SSTables of all format versions.
#[test]
fn the_golden_tables_are_read() {
    for version in [1, 2] {
        let vfs = OneFile(MemFile::new(path())).with(golden_bytes(version));
        let (table, properties) = Table::open_file(&vfs, path()).unwrap();
        assert_eq!(table.verify().unwrap(), properties);
        assert_eq!((properties.writer.as_str(), properties.entries), ("beachdb 0.1.0", 4));
        assert_eq!(scan(&Arc::new(table)).unwrap(), golden_model(version));
    }
}
