//! Flips a bit in every byte of every live file. The check must report the file and the offset, and
//! the dump of the file must still show everything else.

use std::path::Path;

use beachdb::Error;
use beachdb::inspect::frames::FileExpectation;
use beachdb::inspect::manifest::{ManifestItem, read_manifest};
use beachdb::inspect::table::{TableItem, read_table};
use beachdb::inspect::wal::{WalItem, read_wal};
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};

use super::{busy_store, corruption, files, is_manifest, is_table, is_wal};
use crate::support::by_tier;

/// The number of items (frames, edits or entries) in the dump of a file, and the location of each
/// frame or block.
struct DumpSummary {
    count: u64,
    /// (offset, size, number of items)
    places: Vec<(u64, u64, u64)>,
}

fn summarize_dump(vfs: &SimVfs, path: &Path) -> DumpSummary {
    let file = vfs.open(path, Access::Read).expect("the file");
    let mut places = Vec::new();
    let ok = Ok::<(), Error>;
    let expect = FileExpectation::default();

    let count = if is_wal(path) {
        let visit = &mut |item: WalItem<'_>| {
            if let WalItem::Frame(frame) = item {
                places.push((frame.offset, frame.size, 1));
            }
            ok(())
        };
        read_wal(&*file, &expect, visit).expect("a log").frames
    } else if is_manifest(path) {
        let visit = &mut |item: ManifestItem<'_>| {
            if let ManifestItem::Frame(edit) = item {
                places.push((edit.offset, edit.size, 1));
            }
            ok(())
        };
        read_manifest(&*file, &expect, visit).expect("a manifest").edits
    } else {
        let visit = &mut |item: TableItem<'_>| {
            if let TableItem::Block(block) = item {
                places.push((block.handle.offset, u64::from(block.handle.size), block.entries));
            }
            ok(())
        };
        read_table(&*file, false, visit).expect("a table").entries
    };

    DumpSummary { count, places }
}

/// Returns the bits to flip in the byte at `offset`: all eight in file headers, footers and frame
/// headers, and otherwise one that depends on the offset.
fn bits_to_flip(path: &Path, size: usize, sound: &DumpSummary, offset: usize) -> Vec<u8> {
    let at = offset as u64;
    let is_head = match path {
        _ if is_table(path) => offset + 64 >= size,
        _ if is_wal(path) || is_manifest(path) => {
            at < 64 || sound.places.iter().any(|(start, ..)| (*start..start + 24).contains(&at))
        }
        _ => true,
    };
    if is_head { (0..8).collect() } else { vec![(offset % 8) as u8] }
}

/// Returns how many items the dump may lack if the byte at `offset` is corrupt.
fn at_most_lost(sound: &DumpSummary, offset: usize) -> u64 {
    let at = offset as u64;
    let of = |(start, size, count): &(u64, u64, u64)| {
        (*start..start + size).contains(&at).then_some(*count)
    };
    let in_data = sound.places.iter().find_map(of);
    in_data.unwrap_or(0)
}

/// Flips one bit at a time. Each flip is reported as corruption in that file only, at the frame,
/// block or header that contains it. That includes the zeros after the close frame of the WAL.
#[test]
fn every_flipped_bit_is_found_where_it_is() {
    const STRIDE: usize = by_tier(997, 1);
    let vfs = busy_store(1, |_| ());
    assert_eq!(corruption(&vfs), []);

    let all = files(&vfs);
    let (mut flips, mut bytes) = (0, 0);
    for (path, content) in &all {
        let is_current = path.ends_with("CURRENT");
        let sound = if is_current {
            DumpSummary { count: 0, places: Vec::new() }
        } else {
            summarize_dump(&vfs, path)
        };

        for offset in (0..content.len()).step_by(STRIDE) {
            bytes += 1;
            for bit in bits_to_flip(path, content.len(), &sound, offset) {
                let flip = |vfs: &SimVfs| {
                    vfs.corrupt(path, |bytes| bytes[offset] ^= 1 << bit).expect("the file");
                };
                let what = || format!("{} bit {bit} at {offset:#x}", path.display());

                flip(&vfs);
                let found = corruption(&vfs);
                assert!(!found.is_empty(), "{}: nothing found", what());
                for finding in &found {
                    assert_eq!(&finding.path, path, "{}: {finding}", what());
                }

                let covers = |start: Option<u64>, size: Option<u64>| {
                    let start = start.unwrap_or(0);
                    (start..start + size.unwrap_or(u64::MAX)).contains(&(offset as u64))
                };
                assert!(
                    found.iter().any(|finding| covers(finding.offset, finding.size)),
                    "{}: {found:?}",
                    what()
                );

                if !is_current {
                    let left = summarize_dump(&vfs, path).count;
                    let lost = at_most_lost(&sound, offset);
                    assert!(left + lost >= sound.count, "{}: {left} shown", what());
                }

                flip(&vfs);
                flips += 1;
            }
        }
    }

    assert_eq!(corruption(&vfs), []);
    assert_eq!(files(&vfs), all);
    println!("{flips} flipped bits in {bytes} bytes of {} files, all found", all.len());
    assert!(bytes > 20_000 / STRIDE && all.len() >= 8, "{bytes} bytes of {} files", all.len());
}
