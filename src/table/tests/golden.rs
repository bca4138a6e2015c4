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

/// The writer produces exactly the golden SSTable of version 2, which the fixture's comments
/// explain byte by byte. A new release of the LZ4 library may compress the second block
/// differently. In that case the golden bytes must still be readable, and only this test may
/// change.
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
    assert_eq!(hex::encode(&*file.bytes.lock()), hex::encode(golden_bytes(2)));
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
