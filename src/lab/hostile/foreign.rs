//! Hostile bytes for the readers of LevelDB's files.

use std::path::Path;

use super::DIR;
use crate::Result;
use crate::format::foreign::batch::ForeignBatch;
use crate::format::foreign::dialect::Dialect;
use crate::format::foreign::edit::{ForeignEdit, ForeignState};
use crate::format::foreign::record::{self, masked};
use crate::format::foreign::table::entries::ForeignEntries;
use crate::format::foreign::table::unpack::Unpacker;
use crate::format::foreign::table::{ForeignFooter, ForeignFormat};
use crate::inspect::du::du_foreign;
use crate::inspect::foreign::ForeignStore;
use crate::vfs::sim::SimVfs;

/// The bytes as a piece, a batch, an edit, a footer, and a block in each compression.
pub(super) fn content(bytes: &[u8]) {
    let _ = (record::any_piece(bytes), record::mend(&mut bytes.to_vec()), ForeignFooter::decode(bytes, 1 << 20));
    for dialect in [Dialect::LevelDb, Dialect::RocksDb, Dialect::Pebble] {
        let _ = ForeignEdit::decode(dialect, bytes).map(|edit| ForeignState::default().apply(edit));
        if let Ok(batch) = ForeignBatch::decode(dialect, bytes) {
            assert!(batch.ops().map(|op| op.key.len() + op.value.len()).sum::<usize>() < bytes.len());
        }
    }
    for compression in 0..=4 {
        let (sealed, mut content) = (block(bytes, compression), Vec::new());
        let _ = Unpacker::default().unpack(ForeignFormat::LEVELDB, &sealed, &mut content);
        let mut entries = ForeignEntries::new(content).unwrap_or_default();
        while entries.advance().is_some() {}
    }
}

/// The bytes as a log, a table and a manifest, also with a checksum around them. Every byte of the store has one use.
pub(super) fn file(bytes: &[u8]) {
    let (record, block) = (record(bytes), block(bytes, 0));
    let current = ("CURRENT", &b"MANIFEST-000002\n"[..]);
    for files in [
        &[("000003.log", bytes)][..],
        &[("000003.log", &record)],
        &[("000005.ldb", bytes)],
        &[("000005.ldb", &block)],
        &[current, ("MANIFEST-000002", bytes)],
        &[current, ("MANIFEST-000002", &record), ("000005.ldb", &block)],
    ] {
        let vfs = SimVfs::new();
        for (name, bytes) in files {
            let installed = vfs.install(Path::new(DIR).join(name), bytes);
            installed.unwrap_or_else(|error| panic!("cannot install {name}: {error}"));
        }
        let read = || -> Result<u64> {
            let store = ForeignStore::open(&vfs, Path::new(DIR))?;
            store.survey(&mut |_, _| {})?;
            Ok(du_foreign::<crate::Error>(&store, None, &mut |_| Ok(()))?.sums.total())
        };
        if let Ok(counted) = read() {
            assert_eq!(counted, files.iter().map(|(_, bytes)| bytes.len() as u64).sum::<u64>());
        }
    }
}

fn block(bytes: &[u8], compression: u8) -> Vec<u8> {
    let block = [bytes, &[compression]].concat();
    [&block[..], &masked(crc32c::crc32c(&block)).to_le_bytes()].concat()
}

fn record(bytes: &[u8]) -> Vec<u8> {
    let summed = [&[1], bytes].concat();
    let sum = masked(crc32c::crc32c(&summed)).to_le_bytes();
    [&sum[..], &(bytes.len() as u16).to_le_bytes(), &summed].concat()
}
