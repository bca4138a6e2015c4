//! Builds the SSTables for these tests. They are small, have several blocks, and are identical in
//! every run.

use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};

use beachdb::format::key::Trailer;
use beachdb::format::table::Origin;
use beachdb::inspect::table::{TableItem, read_table};
use beachdb::inspect::{Compression, Finding};
use beachdb::table::{TableOrigin, TableWriter, WriterOptions};
use beachdb::vfs::{File, Fill};
use beachdb::{Error, FileId, FileNumber, Level, Result, SeqNo, StoreId, ValueKind};

/// A file in memory.
#[derive(Debug)]
pub(crate) struct MemoryFile {
    path: PathBuf,
    bytes: Mutex<Vec<u8>>,
}

impl MemoryFile {
    pub(crate) fn of(bytes: Vec<u8>) -> MemoryFile {
        MemoryFile::named("t.sst", bytes)
    }

    pub(crate) fn named(path: &str, bytes: Vec<u8>) -> MemoryFile {
        MemoryFile { path: PathBuf::from(path), bytes: Mutex::new(bytes) }
    }
}

impl File for MemoryFile {
    fn path(&self) -> &Path {
        &self.path
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        let bytes = self.bytes.lock().expect("a lock");
        let rest = bytes.get(offset as usize..).unwrap_or_default();
        let size = rest.len().min(buffer.len());
        buffer[..size].copy_from_slice(&rest[..size]);
        Ok(size)
    }

    fn write_at(&self, new: &[u8], offset: u64) -> Result<()> {
        let mut bytes = self.bytes.lock().expect("a lock");
        let end = offset as usize + new.len();
        if bytes.len() < end {
            bytes.resize(end, 0);
        }
        bytes[offset as usize..end].copy_from_slice(new);
        Ok(())
    }

    fn allocate(&self, _: u64, _: Fill) -> Result<()> {
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        Ok(())
    }

    fn size(&self) -> Result<u64> {
        Ok(self.bytes.lock().expect("a lock").len() as u64)
    }
}

/// The bytes of a table with these entries.
pub(crate) fn table(
    id: u64,
    block_size: usize,
    compression: Compression,
    entries: impl IntoIterator<Item = (Vec<u8>, u64, Option<Vec<u8>>)>,
) -> Vec<u8> {
    let file = Arc::new(MemoryFile::of(Vec::new()));
    let options = WriterOptions { block_size, compression, ..WriterOptions::default() };
    let origin = TableOrigin {
        store: StoreId(0x57),
        number: FileNumber(7),
        id: FileId(id),
        level: Level(1),
        origin: Origin::Compaction,
        job: 3,
        inputs: vec![FileNumber(4), FileNumber(5)],
        created_ms: 1_700_000_000_000,
    };

    let mut writer = TableWriter::new(file.clone(), options, origin);
    for (user, seqno, value) in entries {
        let kind = if value.is_some() { ValueKind::Put } else { ValueKind::Delete };
        let trailer = Trailer::new(SeqNo(seqno), kind);
        writer.add(&user, trailer, &value.unwrap_or_default()).expect("an entry");
    }

    writer.finish().expect("a table");
    file.bytes.lock().expect("a lock").clone()
}

/// Builds an SSTable of 28 entries in several blocks. It has keys with two versions, tombstones,
/// binary data, and both compressible and incompressible values.
pub(crate) fn small(compression: Compression) -> Vec<u8> {
    let entries = (0..24u64).flat_map(|n| {
        let user = format!("shore:{n:03}").into_bytes();
        let value = match n % 4 {
            0 => vec![b's'; 40],
            1 => (0..30).map(|at| (at * 37 + n * 11) as u8).collect(),
            _ => format!("sand {n}").into_bytes(),
        };
        let newest = (user.clone(), 100 + n, (n % 5 != 4).then_some(value));
        let older = (n % 6 == 3).then(|| (user, n + 1, Some(b"older".to_vec())));
        std::iter::once(newest).chain(older)
    });
    table(0x0123_4567_89ab_cdef, 160, compression, entries)
}

/// The name and the byte range of one part of an SSTable, as the report gives them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Part {
    pub(crate) name: String,
    pub(crate) offset: u64,
    pub(crate) end: u64,
}

/// The result of reading a table.
#[derive(Debug, Default)]
pub(crate) struct TableReport {
    pub(crate) findings: Vec<Finding>,
    /// Each entry as the offset of its block, its key, its trailer and its value.
    pub(crate) entries: Vec<(u64, Vec<u8>, u64, Vec<u8>)>,
    pub(crate) parts: Vec<Part>,
    pub(crate) corrupt: u64,
}

pub(crate) fn read(bytes: &[u8]) -> Result<TableReport> {
    let (mut read, mut block) = (TableReport::default(), 0);
    let file = MemoryFile::of(bytes.to_vec());
    let totals = read_table(&file, true, &mut |item| {
        read.findings.extend(item.finding().cloned());
        let mut part = |name: &str, offset: u64, size: u64| {
            read.parts.push(Part { name: name.to_owned(), offset, end: offset + size });
        };

        match item {
            TableItem::Footer(report) => part("footer", report.offset, report.size - report.offset),
            TableItem::Properties(handle, _) => {
                part("properties", handle.offset, handle.size.into());
            }
            TableItem::Filter(handle, _) => part("filter", handle.offset, handle.size.into()),
            TableItem::Index(handle, _) => part("index", handle.offset, handle.size.into()),
            TableItem::Root(handle, _) => part("root", handle.offset, handle.size.into()),
            TableItem::Block(report) => {
                block = report.handle.offset;
                part(&format!("data block {}", report.position), block, report.handle.size.into());
            }
            TableItem::Entry(entry) => {
                let (key, value) = (entry.key.to_vec(), entry.value.to_vec());
                read.entries.push((block, key, entry.trailer.0, value));
            }
            TableItem::Corruption(_) => {}
        }
        Ok::<(), Error>(())
    })?;

    read.corrupt = totals.corrupt;
    assert_eq!(read.findings.len() as u64, totals.corrupt);
    read.parts.sort_by_key(|part| part.offset);
    Ok(read)
}
