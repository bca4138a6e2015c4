//! Fuzz targets for the readers of LevelDB, RocksDB and Pebble files.

use std::path::Path;

use super::plan::{self, FuzzFiles};
use super::{DIR, install_files};
use crate::KeyInterval;
use crate::foreign::format::batch::ForeignBatch;
use crate::foreign::format::dialect::Dialect;
use crate::foreign::format::edit::{ForeignEdit, ForeignState};
use crate::foreign::format::partial;
use crate::foreign::format::pebble_blob::{BlobHandle, blob_footer};
use crate::foreign::format::record::{self, masked};
use crate::foreign::format::table::checksum::{BlockChecksum, ChecksumKind};
use crate::foreign::format::table::columnar;
use crate::foreign::format::table::entries::{ForeignEntries, IndexEncoding};
use crate::foreign::format::table::properties::ForeignProperties;
use crate::foreign::format::table::unpack::Unpacker;
use crate::foreign::format::table::{ForeignFooter, ForeignFormat, ForeignHandle};
use crate::foreign::format::value::{self, BLOB_HEADER_SIZE};
use crate::foreign::store::journal::ForeignJournals;
use crate::foreign::store::parts::{is_foreign_table, read_foreign_table};
use crate::foreign::store::{ForeignStore, doctor};
use crate::format::coding::ByteReader;
use crate::inspect::versions::VersionQuery;
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, Vfs};
use crate::{Error, Result};

const DIALECTS: [Dialect; 3] = [Dialect::LevelDb, Dialect::RocksDb, Dialect::Pebble];

const TABLE: &str = "000005.sst";

/// The maximum number of blocks per index whose checksums are corrected.
const SEALED_MAX: usize = 64;

/// Decodes the bytes as a log record fragment, a batch, an edit, a footer, a value, and a block in
/// each compression format.
pub(super) fn content(bytes: &[u8]) {
    let _ = record::any_piece(bytes);
    let _ = record::repair_bit_flip(&mut bytes.to_vec());
    let _ = value::blob_reference(bytes);
    let _ = value::columns(bytes);
    let _ = value::blob(bytes, b"");
    let _ = value::stored_columns(bytes);
    let _ = BlobHandle::decode(bytes);
    let _ = blob_footer(bytes);

    for convert in [
        columnar::data_rows,
        columnar::named_rows,
        columnar::index_rows,
        columnar::range_deletion_rows,
    ] {
        // Every converted block must be a valid row block.
        let mut entries = convert(bytes)
            .map(|rows| ForeignEntries::new(rows).expect("a row block"))
            .unwrap_or_default();
        while !entries.is_done() {
            assert!(entries.advance().is_some());
        }
    }
    for row in 0..3 {
        let _ = columnar::blob_value(bytes, row).map(|it| &bytes[it]);
        let _ = columnar::blob_block(bytes, row as u64, 1);
    }

    let _ = ForeignFooter::decode(bytes, 1 << 20);
    let _ = partial::block_content(bytes);
    let _ = partial::batch_ops(bytes).count();

    for dialect in DIALECTS {
        if let Ok(edit) = ForeignEdit::decode(dialect, bytes) {
            let _ = ForeignState::default().apply(edit);
        }
        if let Ok(batch) = ForeignBatch::decode(dialect, bytes) {
            let size: usize = batch.ops().map(|op| op.key.len() + op.value.len()).sum();
            assert!(size < bytes.len());
        }
    }

    // Also use the input as the compression dictionary.
    for mut unpacker in [Unpacker::default(), Unpacker::with_dictionary(bytes.to_vec())] {
        for (dialect, version) in DIALECTS.into_iter().zip(0..) {
            let format = ForeignFormat { dialect, version, ..ForeignFormat::LEVELDB };
            for compression in [1, 2, 4, 7, 8] {
                let sealed = [bytes, &[compression; 5]].concat();
                let _ = unpacker.unpack(format, &sealed, &mut Vec::new());
            }
        }
    }

    if let Some(properties) = ForeignProperties::decode(bytes.to_vec()) {
        let _ = properties.index_encoding();
        let _ = properties.family();
    }
    for (is_delta, has_first_key) in [(false, false), (true, false), (true, true)] {
        let encoding = IndexEncoding { is_delta, has_first_key, ..IndexEncoding::default() };
        let mut entries = ForeignEntries::new(bytes.to_vec()).unwrap_or_default();
        while entries.advance_index(encoding).is_some() {}
    }
}

/// Reads the bytes as a single SSTable, and as the only WAL of a store.
pub(super) fn file(bytes: &[u8]) {
    let Some((first, bytes)) = bytes.split_first() else { return };
    let only = |name: &str| FuzzFiles::from([(name.to_owned(), bytes.to_vec())]);
    let _ = read_table(&install_files(&prepare_files(only(TABLE), *first)));
    read(&prepare_files(only("000004.log"), *first));
}

/// Reads a store whose files are unpacked from the bytes.
pub(super) fn store(bytes: &[u8]) {
    let Some((first, bytes)) = bytes.split_first() else { return };
    let name = |kind, number| match kind % 5 {
        0 => "CURRENT".to_owned(),
        1 => format!("MANIFEST-{number:06}"),
        2 => format!("{number:06}.log"),
        3 => format!("{number:06}.sst"),
        _ => format!("{number:06}.blob"),
    };
    read(&prepare_files(plan::parse_files(bytes, name), *first));
}

/// Adds the marker file that identifies the store as LevelDB, RocksDB or Pebble, chosen by the
/// first input byte. If that byte is below 128, also corrects the checksums.
fn prepare_files(mut files: FuzzFiles, first: u8) -> FuzzFiles {
    if first < 128 {
        for (name, bytes) in &mut files {
            let _ = match name.rsplit_once('.').map(|(_, extension)| extension) {
                Some("sst") => seal_table(bytes),
                Some("blob") => seal_blobs(bytes),
                _ => seal_fragments(bytes),
            };
        }
    }

    let marker = ["LOCK", "IDENTITY", "marker.format-version.000001.002"][usize::from(first) % 3];
    files.insert(marker.to_owned(), Vec::new());
    files
}

fn read(files: &FuzzFiles) {
    let vfs = install_files(files);
    for name in files.keys() {
        let _ = read_records(&vfs, &Path::new(DIR).join(name));
    }
    if let Ok(counted) = read_store(&vfs) {
        let size: usize = files.values().map(Vec::len).sum();
        assert_eq!(counted, size as u64, "`du` must count every byte exactly once");
    }
}

fn read_table(vfs: &SimVfs) -> Result<()> {
    let file = vfs.open(&Path::new(DIR).join(TABLE), Access::Read)?;
    let _ = is_foreign_table(&file);
    let _ = read_foreign_table::<Error>(&file, (Some(b"key/00100"), false), &mut |_| Ok(()));
    doctor(file).map(drop)
}

fn read_records(vfs: &SimVfs, path: &Path) -> Result<()> {
    for journal in ForeignJournals::of(vfs, path)?.unwrap_or_default().files {
        journal.source.walk::<Error>(&*journal.file, journal.file.size()?, &mut |_| Ok(()))?;
    }
    Ok(())
}

/// Reads all versions of all keys, then rereads the versions of the last key. Returns the total
/// size that `du` reports.
fn read_store(vfs: &SimVfs) -> Result<u64> {
    let store = ForeignStore::open(vfs, Path::new(DIR))?;
    let _ = store.keyspaces();
    let _ = store.survey(&mut |_, _| {});

    let mut range = KeyInterval::default();
    for _ in 0..2 {
        let query = VersionQuery { range: range.clone(), values: true, ..VersionQuery::default() };
        let mut versions = store.versions(query)?;
        while let Some(version) = versions.next()? {
            range = KeyInterval::key(version.key);
        }
    }
    Ok(store.du::<Error>(None, &mut |_| Ok(()))?.sums.total())
}

fn crc(bytes: &[u8]) -> [u8; 4] {
    masked(crc32c::crc32c(bytes)).to_le_bytes()
}

/// Corrects the checksums of the record fragments in a WAL or manifest, up to the first padding.
fn seal_fragments(mut bytes: &mut [u8]) -> Option<()> {
    loop {
        let [.., low, high, kind] = *bytes.first_chunk::<{ record::HEADER_SIZE }>()?;
        let header = match kind {
            0 => return None,
            5..=8 | 11 | 131 => record::HEADER_SIZE + 4,
            12 => record::SYNCED_SIZE,
            _ => record::HEADER_SIZE,
        };
        let size = header + usize::from(u16::from_le_bytes([low, high]));
        let (fragment, rest) = bytes.split_at_mut_checked(size)?;
        let sum = crc(&fragment[6..]);
        fragment[..4].copy_from_slice(&sum);
        bytes = rest;
    }
}

/// Corrects the checksums of the records after a blob file's 30-byte header.
fn seal_blobs(bytes: &mut [u8]) -> Option<()> {
    let mut bytes = bytes.get_mut(30..)?;
    loop {
        let (header, rest) = bytes.split_at_mut_checked(BLOB_HEADER_SIZE)?;
        let mut sizes = ByteReader::new(header);
        let size = usize::try_from(sizes.u64()?.checked_add(sizes.u64()?)?).ok()?;
        let (pair, rest) = rest.split_at_mut_checked(size)?;
        let sums = [crc(&header[..24]), crc(pair)];
        header[24..].copy_from_slice(sums.as_flattened());
        bytes = rest;
    }
}

/// Corrects the checksums of an SSTable's footer, and of the blocks reachable from it.
fn seal_table(bytes: &mut [u8]) -> Option<()> {
    let size = bytes.len() as u64;
    if let Some(footer) = bytes.last_chunk_mut::<53>().filter(|it| it[41] >= 6 && it[2] == 0) {
        let kind = ChecksumKind::from_repr(footer[0])?;
        let context = ByteReader::new(&footer[9..]).u32()?;
        footer[5..9].fill(0);
        let sum = BlockChecksum { kind, context }.of(footer, size - 53);
        footer[5..9].copy_from_slice(&sum.to_le_bytes());
    }

    let ForeignFooter { format, meta, index, .. } = ForeignFooter::decode(bytes, size).ok()?;
    let mut seal = |handle: ForeignHandle| {
        let sealed = bytes.get_mut(handle.offset as usize..handle.end() as usize)?;
        let (block, sum) = sealed.split_last_chunk_mut()?;
        *sum = format.checksum.of(block, handle.offset).to_le_bytes();
        let mut content = Vec::new();
        Unpacker::default().unpack(format, sealed, &mut content).ok().map(|_| content)
    };

    // Seal the meta blocks. The properties block declares the encoding of the index.
    let meta = ForeignProperties::decode(seal(meta)?)?;
    let mut encoding = IndexEncoding::default();
    for name in meta.0.keys().take(SEALED_MAX) {
        let block = meta.handle(name).and_then(&mut seal);
        if name == "rocksdb.properties"
            && let Some(properties) = block.and_then(ForeignProperties::decode)
            && let Ok(declared) = properties.index_encoding()
        {
            encoding = declared;
        }
    }

    // Seal the index, and then the blocks that each of its levels points to.
    let mut blocks = vec![seal(index.or(meta.handle("rocksdb.index"))?)?];
    for _ in 0..=u8::from(encoding.has_two_levels) {
        for mut index in
            std::mem::take(&mut blocks).into_iter().filter_map(ForeignEntries::of_index)
        {
            let handles = std::iter::from_fn(|| Some(index.advance_index(encoding)?.1));
            blocks.extend(handles.take(SEALED_MAX).filter_map(&mut seal));
        }
    }
    Some(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Changes one checksum byte in each fixture. Recomputing the checksums must restore that byte
    /// and change nothing else.
    #[test]
    fn sealing_restores_the_checksums_that_the_engines_wrote() {
        macro_rules! fixture {
            ($path:literal) => {
                &include_bytes!(concat!("../../../fixtures/", $path))[..]
            };
        }
        type Seal = fn(&mut [u8]) -> Option<()>;
        let files: [(&[u8], Seal, usize); 5] = [
            (fixture!("leveldb/small/000005.ldb"), seal_table, 0x67b - 2),
            (fixture!("rocksdb/10.5-v7/000026.sst"), seal_table, 1893 - 48),
            (fixture!("rocksdb/base/000013.blob"), seal_blobs, 30 + 29),
            (fixture!("rocksdb/base/000014.log"), seal_fragments, 1),
            (fixture!("rocksdb/recycled-log/000014.log"), seal_fragments, 1),
        ];

        for (intact, seal, at) in files {
            let mut bytes = intact.to_vec();
            bytes[at] ^= 0x55;
            seal(&mut bytes);
            assert!(bytes.iter().zip(intact).take(8000).all(|(a, b)| a == b), "{at}");
        }
    }
}
