//! The diagnosis and the fixes of `beach-sstDump doctor` for each kind of corruption.

use std::path::{Path, PathBuf};

use beachdb::inspect::table::doctor::{CorruptionCause, Diagnosis, changes, doctor, write_fixed};
use beachdb::inspect::{Code, Compression};
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};

use super::builders::{MemoryFile, Part, read, small, table};
use crate::support::{by_tier, noise};

/// Builds an SSTable with pseudo-random values, in blocks of at least 4 KiB.
fn large(id: u64, first: u64) -> Vec<u8> {
    let entries = (first..first + 300)
        .map(|n| (format!("key{n:06}").into_bytes(), n, Some(noise(id << 32 | n, 100))));
    table(id, 4096, Compression::None, entries.collect::<Vec<_>>())
}

fn parts(bytes: &[u8]) -> Vec<Part> {
    read(bytes).expect("a reading").parts
}

fn part(bytes: &[u8], name: &str) -> Part {
    parts(bytes).into_iter().find(|part| part.name == name).expect("the part")
}

/// Returns the SSTable's bytes after the fixes are applied.
fn apply_fixes(bytes: &[u8], diagnoses: &[Diagnosis]) -> Vec<u8> {
    let mut bytes = bytes.to_vec();
    for (offset, cure) in changes(diagnoses) {
        let end = offset as usize + cure.len();
        if cure.is_empty() {
            bytes.truncate(end);
        } else {
            bytes.resize(bytes.len().max(end), 0);
            bytes[offset as usize..end].copy_from_slice(&cure);
        }
    }
    bytes
}

fn diagnose(bytes: &[u8]) -> Vec<Diagnosis> {
    doctor(&MemoryFile::of(bytes.to_vec()), &[]).expect("a diagnosis")
}

/// The index has the whole last key of a large block, instead of a shortened one.
#[test]
fn the_index_of_large_blocks_is_rebuilt() -> beachdb::Result<()> {
    let dir = tempfile::tempdir().expect("a directory");
    let db = beachdb::Options::new().compression(Compression::None).open(dir.path())?;
    for key in ["apple pie", "mango pie", "pear pie"] {
        db.put(key, vec![7; 100_000])?;
    }
    db.flush()?;

    let bytes = std::fs::read(dir.path().join(format!("{}.sst", db.tables()[0].1.number)));
    let bytes = bytes.expect("an SSTable");
    let index = part(&bytes, "index");
    let mut corrupt = bytes.clone();
    corrupt[index.offset as usize..index.end as usize].fill(0);
    assert!(apply_fixes(&corrupt, &diagnose(&corrupt)) == bytes);
    Ok(())
}

/// The Bloom filter, the index or the footer is overwritten, completely or in part. All entries are
/// still shown, and the part that is rebuilt from the others is identical to the original.
#[test]
fn filter_index_and_footer_are_rebuilt_from_the_other_parts() {
    for bytes in [small(Compression::Lz4), large(9, 0)] {
        let entries = read(&bytes).expect("a reading").entries;
        for name in ["filter", "index", "footer"] {
            let Part { offset, end, .. } = part(&bytes, name);
            let (start, end) = (offset as usize, end as usize);
            for (from, upto, fill) in
                [(start, end, 0), (start, end, 0xff), (start + 3, end - 20, 0), (start, end - 5, 7)]
            {
                let mut corrupt = bytes.clone();
                corrupt[from..upto].fill(fill);
                let diagnoses = diagnose(&corrupt);
                assert_eq!(diagnoses.len(), 1, "{name} {from}..{upto}: {diagnoses:?}");
                let seen = read(&corrupt).expect("a reading");
                assert!(seen.entries == entries, "{name} {from}..{upto}");
                assert!(apply_fixes(&corrupt, &diagnoses) == bytes, "{name} {from}..{upto} {fill}");
            }
        }
    }
}

/// Truncates an SSTable at every byte. The truncation is always reported, and all complete blocks
/// are shown. If the properties survive, the SSTable is fully restored.
#[test]
fn a_truncated_table_is_reported_and_its_complete_blocks_are_shown() {
    for bytes in [small(Compression::None), small(Compression::Lz4)] {
        let sound = read(&bytes).expect("a reading");
        let properties = part(&bytes, "properties").end;
        let first = part(&bytes, "data block 0").end;
        for size in (first..bytes.len() as u64).step_by(by_tier(47, 1)) {
            let cut = &bytes[..size as usize];
            let seen = read(cut).expect("a reading");
            assert_eq!(seen.findings[0].code, Code::TableCut, "{size}: {:?}", seen.findings);
            let whole = sound.parts.iter().filter(|part| part.end <= size);
            let whole = whole.filter(|part| part.name.starts_with("data")).map(|part| part.offset);
            let whole: Vec<u64> = whole.collect();
            let kept = sound.entries.iter().filter(|entry| whole.contains(&entry.0));
            assert!(kept.eq(seen.entries.iter()), "{size}: entries are missing or changed");
            let diagnoses = diagnose(cut);
            assert!(diagnoses.iter().any(|d| d.finding.code == Code::TableCut));
            if size >= properties {
                assert!(apply_fixes(cut, &diagnoses) == bytes, "{size}: {diagnoses:?}");
            } else {
                assert!(changes(&diagnoses).is_empty(), "{size}: {diagnoses:?}");
            }
        }
    }
}

/// The index is lost, and one block is corrupt beyond repair. Later blocks are still found, and no
/// entry or fix is invented.
#[test]
fn blocks_after_a_corrupt_one_are_found_without_an_index() {
    for bytes in [small(Compression::Lz4), small(Compression::None), large(9, 0)] {
        let sound = read(&bytes).expect("a reading");
        let index = part(&bytes, "index");
        for name in ["data block 0", "data block 3"] {
            let lost = part(&bytes, name);
            let mut corrupt = bytes.clone();
            corrupt[index.offset as usize..index.end as usize - 3].fill(0xff);
            corrupt[lost.offset as usize + 10] ^= 0x5a;
            corrupt[lost.offset as usize + 20] ^= 0x5a;
            let seen = read(&corrupt).expect("a reading");
            let kept = sound.entries.iter().filter(|entry| entry.0 != lost.offset);
            assert!(kept.eq(seen.entries.iter()), "{name}: {:?}", seen.findings);
            let found: Vec<_> =
                seen.findings.iter().map(|found| (found.code, found.offset)).collect();
            let expected =
                [(Code::IndexCorrupt, Some(index.offset)), (Code::BlockCorrupt, Some(lost.offset))];
            assert_eq!(found, expected, "{name}");
            assert!(changes(&diagnose(&corrupt)).is_empty(), "{name}");
        }
    }
}

/// A Bloom filter has lost its header, and originally had bits that its keys do not produce. The
/// rebuilt filter does not match the stored checksum, so it is not offered as a fix.
#[test]
fn a_fix_that_fails_the_checksum_is_not_offered() {
    let bytes = large(9, 0);
    let filter = part(&bytes, "filter");
    let (start, end) = (filter.offset as usize, filter.end as usize);
    let mut corrupt = bytes.clone();
    // Change some bits and update the checksum, so that it belongs to a filter that these keys do
    // not produce.
    corrupt[start + 8] ^= 0x81;
    let crc = crc32(&corrupt[start..end - 4]) ^ 9 ^ filter.offset as u32;
    corrupt[end - 4..end].copy_from_slice(&crc.to_le_bytes());
    corrupt[start..start + 80].fill(0);
    let diagnoses = diagnose(&corrupt);
    assert_eq!((diagnoses.len(), diagnoses[0].finding.code), (1, Code::FilterCorrupt));
    assert_eq!(diagnoses[0].cure, None);
}

/// Bytes after the footer are reported, nothing else is blamed, and the fix removes them.
#[test]
fn bytes_after_the_footer_are_removed() {
    let bytes = small(Compression::None);
    for appended in [&[0; 1][..], &[0; 4096], b"BEACHSST", &bytes[..100]] {
        let long = [&bytes, appended].concat();
        let seen = read(&long).expect("a reading");
        let [finding] = &seen.findings[..] else { panic!("{:?}", seen.findings) };
        assert_eq!((finding.code, finding.offset), (Code::TableCut, Some(bytes.len() as u64)));
        assert_eq!(seen.entries, read(&bytes).expect("a reading").entries);
        assert_eq!(apply_fixes(&long, &diagnose(&long)), bytes);
    }
}

/// Bytes are missing in the middle. Their number is derived from the footer, and all entries before
/// them are shown.
#[test]
fn bytes_missing_in_the_middle_are_counted() {
    let bytes = large(9, 0);
    let lost = part(&bytes, "data block 3");
    let mut corrupt = bytes.clone();
    corrupt.drain(lost.offset as usize + 10..lost.offset as usize + 110);
    let seen = read(&corrupt).expect("a reading");
    assert_eq!(seen.findings[0].code, Code::TableCut);
    assert!(
        seen.findings[0].why.contains("100 bytes before it are missing"),
        "{:?}",
        seen.findings
    );
    let before = seen.entries.iter().filter(|entry| entry.0 < lost.offset).count();
    let whole = read(&bytes).expect("a reading").entries;
    assert_eq!(before, whole.iter().filter(|entry| entry.0 < lost.offset).count());
    assert!(changes(&diagnose(&corrupt)).is_empty());
}

/// A sector or a page is overwritten with zeros or ones. The range is located exactly, no fix is
/// offered, and no other block is lost.
#[test]
fn overwritten_sectors_are_named() {
    let bytes = large(9, 0);
    let hit = part(&bytes, "data block 2");
    let sector = hit.offset.next_multiple_of(512);

    for fill in [0, 0xff] {
        let mut corrupt = bytes.clone();
        corrupt[sector as usize..sector as usize + 512].fill(fill);

        let diagnoses = diagnose(&corrupt);
        assert_eq!(diagnoses.len(), 1);
        let CorruptionCause::Overwritten { offset, size, byte, sector_size: 512 } =
            diagnoses[0].causes[0]
        else {
            panic!("{diagnoses:?}");
        };
        // A byte next to the sector may be equal by chance, but then the next sector is not.
        assert_eq!((offset, size, byte), (sector, 512, fill));
        assert_eq!((diagnoses[0].finding.offset, &diagnoses[0].cure), (Some(hit.offset), &None));
    }

    let mut corrupt = bytes.clone();
    corrupt[8192..12_288].fill(0);
    let diagnoses = diagnose(&corrupt);
    assert_eq!(diagnoses.len(), 2, "a page lies over two blocks: {diagnoses:?}");
    for diagnosis in diagnoses {
        assert!(
            matches!(
                diagnosis.causes[..],
                [CorruptionCause::Overwritten { byte: 0, sector_size: 4096, .. }]
            ),
            "{diagnosis:?}"
        );
    }
}

fn elsewhere(
    offset: u64,
    size: u64,
    from_path: Option<PathBuf>,
    from_offset: u64,
) -> CorruptionCause {
    CorruptionCause::Elsewhere { offset, size, from_offset, from_path }
}

/// Overwrites data with a block of the same size, with sectors of the same file, with sectors of
/// another SSTable, and with a whole block of an SSTable that is not available.
#[test]
fn bytes_from_elsewhere_are_traced() {
    let (bytes, other) = (large(9, 0), large(10, 600));
    let (a, b) = (part(&bytes, "data block 1"), part(&bytes, "data block 4"));
    let (from, to) = (b.offset as usize, a.offset as usize);
    let size = (b.end - b.offset) as usize;
    assert_eq!(size as u64, a.end - a.offset, "blocks of one size");
    let mut corrupt = bytes.clone();
    corrupt.copy_within(from..from + size, to);
    let causes = &diagnose(&corrupt)[0].causes;
    assert_eq!(*causes, [elsewhere(a.offset, size as u64, None, b.offset)]);

    let mut corrupt = bytes.clone();
    corrupt.copy_within(16_384..17_408, 5_120);
    let causes = &diagnose(&corrupt)[0].causes;
    assert_eq!(*causes, [elsewhere(5_120, 1024, None, 16_384)]);

    let mut corrupt = bytes.clone();
    corrupt[5_120..6_144].copy_from_slice(&other[20_480..21_504]);
    let stranger = MemoryFile::named("other.sst", other.clone());
    let diagnoses = doctor(&MemoryFile::of(corrupt), &[&stranger]).expect("a diagnosis");
    let file = Some(Path::new("other.sst").to_owned());
    assert_eq!(diagnoses[0].causes, [elsewhere(5_120, 1024, file, 20_480)]);

    let mut corrupt = bytes.clone();
    corrupt[to..to + size].copy_from_slice(&other[to..to + size]);
    assert_eq!(diagnose(&corrupt)[0].causes, [CorruptionCause::Foreign]);

    let mut corrupt = bytes;
    corrupt[to + 2000] ^= 0x55;
    assert_eq!(diagnose(&corrupt)[0].causes, [CorruptionCause::Unknown]);
}

/// Overwrites a few bytes of a block, in the common prefix of its keys and at many other offsets.
/// The block is never mistaken for one from another file.
#[test]
fn a_partly_overwritten_block_is_not_diagnosed_as_foreign() {
    let bytes = large(9, 0);
    let hit = part(&bytes, "data block 1");
    let (start, end) = (hit.offset as usize, hit.end as usize);
    for at in (start..start + 24).chain((start + 24..end - 4).step_by(31)) {
        let mut corrupt = bytes.clone();
        corrupt[at..at + 4].copy_from_slice(b"XXXX");
        let diagnoses = diagnose(&corrupt);
        assert!(diagnoses.iter().all(|it| !it.causes.contains(&CorruptionCause::Foreign)), "{at}");
    }
    let one = [(b"a".to_vec(), 1, Some(b"f7Kq9ZxL2m".to_vec()))];
    for (at, bytes) in [(9, b"XXXX"), (8, b"zzzz")] {
        let mut corrupt = table(9, 4096, Compression::None, one.to_vec());
        corrupt[at..at + 4].copy_from_slice(bytes);
        assert_eq!(diagnose(&corrupt)[0].causes, [CorruptionCause::Unknown]);
    }
}

/// A Bloom filter that lacks a key but has a correct checksum was written that way, so no fix is
/// offered.
#[test]
fn a_wrong_filter_with_a_valid_checksum_gets_no_fix() {
    let bytes = large(9, 0);
    let filter = part(&bytes, "filter");
    let mut corrupt = bytes.clone();
    let (start, end) = (filter.offset as usize, filter.end as usize);
    corrupt[start + 8..end - 12].fill(0);
    let crc = crc32(&corrupt[start..end - 4]) ^ 9 ^ filter.offset as u32;
    corrupt[end - 4..end].copy_from_slice(&crc.to_le_bytes());
    let mut diagnoses = diagnose(&corrupt);
    let root = diagnoses.remove(0);
    assert_eq!((root.finding.code, root.cure), (Code::IndexDisagrees, None), "it has its checksum");
    assert!(!diagnoses.is_empty());
    for diagnosis in diagnoses {
        assert_eq!(diagnosis.finding.code, Code::FilterHides);
        assert_eq!((diagnosis.causes, diagnosis.cure), (vec![CorruptionCause::Written], None));
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = !0u32;
    for &byte in bytes {
        crc ^= u32::from(byte);
        for _ in 0..8 {
            crc = crc >> 1 ^ if crc & 1 == 1 { 0xedb8_8320 } else { 0 };
        }
    }
    !crc
}

/// The fixed copy is either complete and durable, or absent. The original SSTable is unchanged, and
/// no file is overwritten.
#[test]
fn a_fixed_copy_is_written_beside_the_table() {
    let bytes = small(Compression::None);
    let vfs = SimVfs::new();
    let (table, copy) = (Path::new("/t.sst"), Path::new("/copy.sst"));
    let mut corrupt = bytes.clone();
    corrupt[100] ^= 4;
    let file = vfs.create(table).expect("a file");
    file.write_at(&corrupt, 0).expect("bytes");
    file.sync().expect("synced");
    vfs.sync_dir(Path::new("/")).expect("synced");

    let cures = changes(&doctor(&*file, &[]).expect("a diagnosis"));
    assert_eq!(write_fixed(&vfs, &*file, &cures, copy).expect("a copy"), 0);

    let content = |vfs: &SimVfs, path: &Path| {
        let file = vfs.open(path, Access::Read).expect("a file");
        let mut bytes = vec![0; file.size().expect("a size") as usize];
        file.read_at(&mut bytes, 0).expect("bytes");
        bytes
    };
    assert_eq!(content(&vfs, copy), bytes);
    assert_eq!(content(&vfs, table), corrupt);

    let crashed = vfs.crash(&beachdb::vfs::sim::CrashPlan::LOSE_ALL);
    assert_eq!(content(&crashed, copy), bytes, "it survives a crash");
    assert_eq!(vfs.list(Path::new("/")).expect("names"), ["copy.sst", "t.sst"]);

    assert!(write_fixed(&vfs, &*file, &cures, copy).is_err(), "it exists");
}
