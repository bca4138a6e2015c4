//! Reading a WAL while its engine overwrites the file in place. The visitor plays the engine, so the
//! file changes exactly between the reads of the first and the second block.

use std::path::Path;

use beachdb::foreign::format::dialect::Dialect;
use beachdb::foreign::store::records::{ForeignPart, RecordFile};
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Error, Result};

use super::wals::{NUMBERED, PLAIN, SYNCED, encode_wal};

fn records(count: u8, size: usize) -> Vec<Vec<u8>> {
    (0..count).map(|index| vec![0x80 + index; size]).collect()
}

/// Reads `before` as WAL 9. After the first record, optionally renames the file, and overwrites its
/// start with `after`. Returns the records and the number of corrupt regions.
fn read_during_write(before: &[u8], after: &[u8], renames: bool) -> Result<(Vec<Vec<u8>>, usize)> {
    let (vfs, path) = (SimVfs::new(), Path::new("/db/000009.log"));
    vfs.install(path, before)?;
    let file = vfs.open(path, Access::ReadWrite)?;
    let (mut found, mut corrupt) = (Vec::new(), 0);
    let wal = RecordFile { dialect: Dialect::Pebble, is_wal: true, number: Some(9) };
    wal.walk::<Error>(&*file, before.len() as u64, &mut |part| {
        if found.is_empty() {
            if renames {
                vfs.rename(path, Path::new("/db/000012.log"))?;
            }
            file.write_at(after, 0)?;
        }
        match part {
            ForeignPart::Record(record) => found.push(record.bytes.to_vec()),
            ForeignPart::Hole(hole) => corrupt += usize::from(hole.is_corruption()),
            _ => {}
        }
        Ok(())
    })?;
    Ok((found, corrupt))
}

/// The first block is read when the writer is at the end of a record or inside the next one. The
/// rest of the file is an older WAL or preallocated zeros. If the first block keeps those bytes, the
/// same sequence of reads is real corruption.
#[test]
fn a_writer_that_overtakes_the_reader_is_not_corruption() -> Result<()> {
    let (older, zeros) = (encode_wal(NUMBERED, 4, &records(70, 1000)), vec![0; 70_000]);
    for (layout, old) in [(NUMBERED, &older), (SYNCED, &older), (PLAIN, &zeros)] {
        for (count, extra) in [(8, 0), (8, 3), (8, 500), (7, 0)] {
            let after = encode_wal(layout, 9, &records(count, 5000));
            let written = 2 * (5000 + layout.1) + extra;
            let before = [&after[..written], &old[written..]].concat();
            let (found, corrupt) = read_during_write(&before, &after, false)?;
            assert!(corrupt == 0 && found == records(2, 5000), "{layout:?} {count} {extra}");
            let corrupt = [&before[..32 << 10], &after[32 << 10..]].concat();
            assert_eq!(read_during_write(&before, &corrupt, false)?.1, 1);
        }
    }
    Ok(())
}

/// The newer WAL overwrites a part of the records, or all of them. A rename alone is harmless.
#[test]
fn a_wal_that_is_recycled_while_it_is_read_counts_as_moved() -> Result<()> {
    let own = encode_wal(NUMBERED, 9, &records(14, 5000));
    for count in [40, 80] {
        let newer = encode_wal(NUMBERED, 12, &records(count, 1000));
        let read = read_during_write(&own, &newer, true).map(|it| (it.0.len(), it.1));
        assert!(matches!(read, Err(Error::Moved { .. })), "{count}: {read:?}");
    }
    assert!(read_during_write(&own, &own, true)? == (records(14, 5000), 0));
    Ok(())
}
