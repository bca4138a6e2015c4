//! Every byte of a WAL or manifest belongs to exactly one region, even in a corrupt file.

use std::path::Path;

use beachdb::inspect::FileKind;
use beachdb::inspect::frames::{self, FileExpectation};
use beachdb::inspect::region::{Purpose, Region};
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Error, Result};

use crate::support::{TestDir, by_tier};

fn regions(path: &Path, kind: FileKind) -> Result<Vec<Region>> {
    let file = OsVfs.open(path, Access::Read)?;
    let mut regions: Vec<Region> = Vec::new();
    frames::layout(&*file, kind, &FileExpectation::default(), &mut |region| {
        regions.push(region);
        Ok::<(), Error>(())
    })?;
    let mut at = 0;
    for region in &regions {
        assert_eq!(region.offset, at, "{region:?}");
        assert!(region.size > 0 && !region.part.is_empty() && !region.name.is_empty());
        at += region.size;
    }
    assert_eq!(at, file.size()?, "{}", path.display());
    Ok(regions)
}

fn bytes_of(regions: &[Region], purpose: Purpose) -> u64 {
    regions.iter().filter(|region| region.purpose == purpose).map(|region| region.size).sum()
}

/// The regions cover the file without gaps, and nothing in an intact file is unexplained.
#[test]
fn every_byte_of_an_intact_file_is_explained() -> Result<()> {
    let beach = TestDir::busy();
    let wals = beach.names(".wal");
    let manifests = beach.names("MANIFEST-");
    let kinds = [(wals, FileKind::Wal), (manifests, FileKind::Manifest)];
    for (names, kind) in kinds {
        assert!(!names.is_empty());
        for name in names {
            let regions = regions(&beach.db_path(&name), kind)?;
            let unexplained: Vec<_> =
                regions.iter().filter(|region| region.purpose > Purpose::Preallocated).collect();
            assert!(unexplained.is_empty(), "{name}: {unexplained:?}");
            assert!(regions.len() > 30, "{name}");
        }
    }
    Ok(())
}

/// Overwrites each byte of a small WAL in turn. The regions still have no gaps. The byte is in a
/// small unexplained or torn region, and the rest of the file stays explained.
#[test]
fn every_corrupt_byte_leaves_the_rest_explained() -> Result<()> {
    let beach = TestDir::wal_of(6);
    let wal = beach.names(".wal").remove(0);
    let sound = regions(&beach.db_path(&wal), FileKind::Wal)?;
    let used = sound.iter().filter(|region| region.part != "unused");
    let end = used.map(|region| region.offset + region.size).max().expect("frames");
    for at in (0..end).step_by(by_tier(13, 1)) {
        beach.change(&wal, |bytes| bytes[at as usize] ^= 0x11);
        let corrupt = regions(&beach.db_path(&wal), FileKind::Wal)?;
        let lost = bytes_of(&corrupt, Purpose::Unexplained) + bytes_of(&corrupt, Purpose::Torn);
        assert!(lost > 0 && lost <= 64, "byte {at:#x}: {lost} bytes");
        let file = OsVfs.open(&beach.db_path(&wal), Access::Read)?;
        let there = frames::region_at(&*file, FileKind::Wal, &FileExpectation::default(), at)?;
        let there = there.unwrap_or_else(|| panic!("byte {at:#x} is nowhere"));
        assert!(there.purpose >= Purpose::Torn, "byte {at:#x}: {there:?}");
        beach.change(&wal, |bytes| bytes[at as usize] ^= 0x11);
    }
    Ok(())
}

/// `region_at` finds every region by its first and last byte, and a value's region has its content.
#[test]
fn a_region_is_found_by_its_offset() -> Result<()> {
    let beach = TestDir::wal_of(3);
    let path = beach.db_path(&beach.names(".wal").remove(0));
    let all = regions(&path, FileKind::Wal)?;
    let file = OsVfs.open(&path, Access::Read)?;
    for region in &all {
        for offset in [region.offset, region.offset + region.size - 1] {
            let found =
                frames::region_at(&*file, FileKind::Wal, &FileExpectation::default(), offset)?;
            assert_eq!(found.as_ref(), Some(region));
        }
    }
    let end = file.size()?;
    assert_eq!(frames::region_at(&*file, FileKind::Wal, &FileExpectation::default(), end)?, None);
    let value = all.iter().find(|region| region.name == "value of #2").expect("a value");
    assert_eq!((value.value.as_str(), value.size), ("\"value of 1\"", 10));
    Ok(())
}
