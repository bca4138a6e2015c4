//! Fuzz targets that run every inspection tool on a single file of arbitrary bytes.

use std::path::Path;
use std::sync::Arc;

use super::seal;
use crate::error::{Error, Result};
use crate::format::bloom_filter;
use crate::format::coding::crc32;
use crate::format::header::FileKind;
use crate::format::key::Trailer;
use crate::inspect::follow::Follower;
use crate::inspect::frames::{self, FileExpectation};
use crate::inspect::manifest::file_history::FileHistory;
use crate::inspect::manifest::history::ManifestHistory;
use crate::inspect::manifest::read_manifest;
use crate::inspect::manifest::summary::Summary;
use crate::inspect::table::{self, Histogram, PartName};
use crate::inspect::wal::{WalItem, read_wal};
use crate::inspect::{identify, salvage};
use crate::table::{Table, TableIter};
use crate::types::{FileId, FileNumber, SeqNo};
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, File, Vfs};

/// The path of the fuzzed file on the simulated disk.
const PATH: &str = "/hostile/000003.any";

/// How many of an SSTable's keys are looked up.
const KEYS_MAX: usize = 16;

pub(super) fn wal(bytes: &[u8]) {
    with_raw_and_sealed(bytes, &|_, file| {
        for expect in expectations(bytes.len() as u64) {
            let _ = read_wal(&**file, &expect, &mut |item: WalItem<'_>| {
                let _ = item.extent();
                let _ = item.finding().map(ToString::to_string);
                Ok::<(), Error>(())
            });
            regions(&**file, FileKind::Wal, &expect, offset_for(bytes));
            let _ = salvage::salvage(&**file, &expect, None, &mut |_| Ok::<(), Error>(()));
        }

        let mut follower = Follower::begin(&**file, &FileExpectation::default());
        let mut ignore = |_: WalItem<'_>| Ok::<(), Error>(());
        if follower.poll(&mut ignore).is_ok() {
            let _ = follower.finish(&mut ignore);
        }
    });
}

pub(super) fn manifest(bytes: &[u8]) {
    with_raw_and_sealed(bytes, &|_, file| {
        for expect in expectations(bytes.len() as u64) {
            let _ = read_manifest(&**file, &expect, &mut |item| {
                let _ = item.finding().map(ToString::to_string);
                Ok::<(), Error>(())
            });
            regions(&**file, FileKind::Manifest, &expect, offset_for(bytes));
        }

        let Ok(history) = ManifestHistory::of_file(Arc::clone(file)) else { return };
        let mut file_history = FileHistory::of(FileNumber(1));
        let mut summary = Summary::default();
        let _ = history.read(&mut |event| {
            file_history.add_event(&event);
            summary.add_event(&event);
            Ok::<(), Error>(())
        });
        let _ = summary.width_ms();
        let _ = file_history.is_known();
    });
}

pub(super) fn table(bytes: &[u8]) {
    with_raw_and_sealed(bytes, &|vfs, file| {
        let _ = read_whole(vfs);
        let _ = table_reports(&**file, offset_for(bytes));
    });
}

/// Calls `run` on a file with the raw bytes, and again with corrected checksums. Checks that the
/// file stays unchanged.
fn with_raw_and_sealed(bytes: &[u8], run: &dyn Fn(&SimVfs, &Arc<dyn File>)) {
    for bytes in &seal::raw_and_sealed(bytes, seal::file) {
        let vfs = SimVfs::new();
        let opened =
            vfs.install(PATH, bytes).and_then(|()| vfs.open(Path::new(PATH), Access::Read));
        let Ok(file) = opened else { continue };
        let _ = identify(&*file);
        run(&vfs, &file);
        assert_eq!(
            vfs.read_file(PATH).as_ref().ok(),
            Some(bytes),
            "an inspection tool modified the file"
        );
    }
}

/// Returns two sets of expected facts to check the file against. The first set is empty, and the
/// second probably contradicts the file.
fn expectations(size: u64) -> [FileExpectation; 2] {
    let wrong = FileExpectation {
        id: Some(FileId(1)),
        size: size + 1,
        promised: size / 2,
        end: Some(size * 3 / 4),
        first_seqno: Some(SeqNo(9)),
    };
    [FileExpectation::default(), wrong]
}

fn regions(file: &dyn File, kind: FileKind, expect: &FileExpectation, offset: u64) {
    let _ = frames::layout(file, kind, expect, &mut |_| Ok::<(), Error>(()));
    let _ = frames::region_at(file, kind, expect, offset);
}

/// Returns the offset whose meaning is queried. Each query reads the file again, so an input gets only
/// one, which its checksum selects. That may be any offset in the file, its end, or `u64::MAX`.
fn offset_for(bytes: &[u8]) -> u64 {
    let size = bytes.len() as u64;
    let checksum = u64::from(crc32(&[bytes]));
    match checksum % 16 {
        0 => size,
        1 => u64::MAX,
        _ => checksum / 16 % size.max(1),
    }
}

/// Exercises the engine's SSTable reader.
fn read_whole(vfs: &SimVfs) -> Result<()> {
    let (table, _) = Table::open_file(vfs, Path::new(PATH))?;
    let _ = table.verify();
    let _ = table.properties();

    let table = Arc::new(table);
    let mut iter = TableIter::new(Arc::clone(&table));
    let mut keys = Vec::new();
    iter.first()?;
    while iter.valid() {
        let (user, trailer) = iter.key();
        let _ = iter.value();
        if keys.len() < KEYS_MAX {
            keys.push((user.to_vec(), trailer));
        }
        iter.next()?;
    }

    iter.last()?;
    while iter.valid() {
        iter.prev()?;
    }

    for (user, trailer) in keys {
        iter.seek(&user, trailer)?;
        iter.seek_before(&user, Trailer::LAST)?;
        table.get(&user, trailer.seqno(), bloom_filter::hash(&user))?;
    }
    Ok(())
}

/// Runs every SSTable inspection tool.
fn table_reports(file: &dyn File, offset: u64) -> Result<()> {
    table::read_table(file, /* with_entries */ true, &mut |item| {
        let _ = item.finding().map(ToString::to_string);
        Ok::<(), Error>(())
    })?;
    for unpack in [false, true] {
        table::layout(file, unpack, &mut |_| Ok::<(), Error>(()))?;
    }
    Histogram::default().add(file, 1, &mut |_| Ok::<(), Error>(()))?;
    for key in [b"".as_slice(), b"key005", b"\xff"] {
        table::get(file, key, &mut |_| Ok::<(), Error>(()))?;
    }

    let parts = [PartName::Filter, PartName::Properties, PartName::Index, PartName::Footer];
    for name in parts.into_iter().chain([PartName::Data(0), PartName::Data(u64::MAX)]) {
        table::part(file, name)?;
    }
    table::at(file, offset)?;

    let diagnoses = table::doctor::doctor(file, &[file])?;
    let _ = table::doctor::changes(&diagnoses);
    Ok(())
}
