//! Flips every bit of every file, and truncates, overwrites, empties, deletes and replaces every
//! file. The store must either report the corruption and name the file, or return exactly the data
//! that was written.

mod exchanged;
mod tails;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use beachdb::format::header::FileKind;
use beachdb::lab::model::runner::store_files;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::vfs::{Access, Vfs};
use beachdb::{Db, Durability, Error, Options, WriteBatch, record};

use crate::stores::history::{Content, DIR, content_of, errors_of, tiny};
use crate::support::by_tier;

/// The quick tier tries one in this many of the places that the full tier corrupts.
const STRIDE: usize = by_tier(97, 1);

/// Returns options with small WALs, so that every byte can be tried. Flushes happen only on
/// request.
fn options(vfs: &SimVfs, seed: u64) -> Options {
    let runtime = InlineRuntime::new(seed);
    tiny(vfs.clone(), &runtime).memtable_size(1 << 20).manifest_size(1 << 20)
}

/// Creates a store with two overlapping SSTables, overwritten and deleted keys, and a WAL with
/// synced and buffered batches.
fn write_store(vfs: &SimVfs, seed: u64) -> Db {
    let db = options(vfs, seed).open(DIR).expect("a store");
    for n in 0..12 {
        db.put(format!("key{n:02}"), format!("{seed} in the first table")).expect("put");
    }
    db.flush().expect("flush");
    for n in (0..12).step_by(3) {
        db.put(format!("key{n:02}"), format!("{seed} in the second table")).expect("put");
    }
    db.delete("key01").expect("delete");
    db.flush().expect("flush");
    db.put("key02", format!("{seed} in the log")).expect("put");
    let mut batch = WriteBatch::new();
    batch.delete("key03").put("new", "x".repeat(60)).put("key04", "");
    db.write(batch, Durability::Buffered).expect("a batch");
    db.delete("key05").expect("delete");
    db
}

/// Returns a cleanly closed store and its content.
fn closed_store(seed: u64) -> (SimVfs, Content) {
    let vfs = SimVfs::new();
    let db = write_store(&vfs, seed);
    let content = content_of(&db);
    db.close().expect("close");
    // Open and close once more, so that there is a pair of close frames in the middle of the WAL.
    let db = options(&vfs, seed + 100).open(DIR).expect("open");
    db.put("last", "one").expect("put");
    let content = content_of(&db).into_iter().chain(content).collect();
    db.close().expect("close");
    (vfs.crash(&CrashPlan::KEEP_ALL), content)
}

/// Returns a store that was killed right after a durable write, and its content.
fn killed_store(seed: u64) -> (SimVfs, Content) {
    let vfs = SimVfs::new();
    let db = write_store(&vfs, seed);
    let content = content_of(&db);
    (vfs.kill().crash(&CrashPlan::KEEP_ALL), content)
}

/// Returns a store that was recovered once and then closed, and its content. It has two WALs, and
/// recovery has fixed the end of the older one.
fn recovered_store(seed: u64) -> (SimVfs, Content) {
    let (vfs, content) = killed_store(seed);
    let db = options(&vfs, seed + 100).open(DIR).expect("open");
    assert!(!db.recovery().clean);
    db.put("last", "one").expect("put");
    db.close().expect("close");
    let last = (b"last".to_vec(), b"one".to_vec());
    (vfs.crash(&CrashPlan::KEEP_ALL), content.into_iter().chain([last]).collect())
}

fn is_table(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "sst")
}

fn is_wal(path: &Path) -> bool {
    path.extension().is_some_and(|extension| extension == "wal")
}

/// Where corruption was detected.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Detected {
    AtOpen,
    OnRead,
    /// Recovery dropped the corrupt bytes as a torn tail and reported that. All data was correct.
    AsTail,
    /// The corruption was not detected, and all data was correct.
    Nowhere,
}

/// How often each outcome occurred, by file name.
type Tally = BTreeMap<(String, Detected), u64>;

fn count(tally: &Tally, found: Detected, of: impl Fn(&str) -> bool) -> u64 {
    let matching = tally.iter().filter(|((name, how), _)| *how == found && of(name));
    matching.map(|(_, count)| count).sum()
}

/// Returns the file that an error names. Panics if the error is not about corruption.
fn corrupt_file(error: &Error, what: &str) -> PathBuf {
    match error {
        Error::Corruption(found) => found.path.clone(),
        Error::NotOurs { path, .. } | Error::Unsupported { path, .. } => path.clone(),
        other => panic!("{what}: {other}"),
    }
}

/// Reads all data with gets and scans, and returns the errors. Panics on wrong data.
fn read_errors(db: &Db, expected: &Content, what: &str) -> Vec<Error> {
    let others = [&b"key01"[..], b"key03", b"key05", b"absent", b"zz"].map(<[u8]>::to_vec);
    errors_of(db, expected, &others).unwrap_or_else(|broken| panic!("{what}: {broken:?}"))
}

/// Opens a corrupt store, for writing and read-only, and reads everything. Every error must name
/// one of the `culprits`, unless that list is empty.
fn examine(image: &SimVfs, culprits: &[&Path], expected: &Content, what: &str) -> Detected {
    let check = |error: &Error| {
        let path = corrupt_file(error, what);
        assert!(culprits.is_empty() || culprits.contains(&path.as_path()), "{what}: {error}");
    };

    let reader = options(image, 7).open_read_only(DIR);
    let writer = options(image, 7).open(DIR);
    match (reader, writer) {
        (Err(read), Err(written)) => {
            check(&read);
            check(&written);
            Detected::AtOpen
        }
        (Ok(reader), Ok(writer)) => {
            let errors = read_errors(&writer, expected, what);
            for error in &errors {
                check(error);
            }
            let by_reader = read_errors(&reader, expected, what);
            assert_eq!(by_reader.is_empty(), errors.is_empty(), "{what}");

            match (errors.is_empty(), writer.recovery().dropped.is_empty()) {
                (false, _) => Detected::OnRead,
                (true, false) => Detected::AsTail,
                (true, true) => Detected::Nowhere,
            }
        }
        (reader, writer) => panic!("{what}: a reader finds {reader:?}, a writer {writer:?}"),
    }
}

/// Corrupts one file in a copy of the store, and returns where the corruption is detected.
fn corruption(
    (vfs, expected): &(SimVfs, Content),
    path: &Path,
    what: &str,
    change: impl FnOnce(&mut Vec<u8>),
) -> Detected {
    let image = vfs.crash(&CrashPlan::KEEP_ALL);
    image.corrupt(path, change).expect("a file");
    let what = format!("{} {what}", path.display());
    examine(&image, &[path], expected, &what)
}

fn add_to_tally(tally: &mut Tally, path: &Path, found: Detected) {
    let name = path.file_name().expect("a name").to_string_lossy().into_owned();
    *tally.entry((name, found)).or_default() += 1;
}

/// Returns the offset up to which a WAL or manifest is synced, according to the promises in its own
/// frames.
fn promised(vfs: &SimVfs, path: &Path) -> u64 {
    let kind = if is_wal(path) { FileKind::Wal } else { FileKind::Manifest };
    let file = vfs.open(path, Access::Read).expect("a file");
    let header = record::read_header(&*file, kind).expect("a header");
    let scan = record::scan_log(&*file, &header, None, &mut |_, _, _| Ok(())).expect("a scan");
    assert_eq!(scan.first_bad, None);
    scan.promised
}

/// Flips every bit of the selected files in turn. In the unused zeros of a WAL, flips only one bit
/// per byte.
fn flip_every_bit(store: &(SimVfs, Content), which: impl Fn(&Path) -> bool) -> Tally {
    let mut tally = Tally::new();
    for (path, bytes) in store_files(&store.0).into_iter().filter(|(path, _)| which(path)) {
        let used = bytes.iter().rposition(|&byte| byte != 0).map_or(0, |last| last + 64);
        for index in (0..bytes.len()).step_by(STRIDE) {
            for bit in (0..8).filter(|bit| index < used || index % 8 == *bit) {
                let what = format!("bit {bit} of byte {index:#x}");
                add_to_tally(
                    &mut tally,
                    &path,
                    corruption(store, &path, &what, |bytes| bytes[index] ^= 1 << bit),
                );
            }
        }
    }
    tally
}

/// Opening a closed store detects every flipped bit in `CURRENT`, the manifest and the WAL,
/// including the WAL's unused zeros. A flipped bit in an SSTable is detected by a read, or has no
/// effect (only tools use the properties). It never causes wrong data.
#[test]
fn every_flipped_bit_of_a_closed_store_is_found() {
    let tally = flip_every_bit(&closed_store(1), |_| true);
    println!("{tally:#?}");
    let is_table = |name: &str| name.ends_with(".sst");
    assert!(
        count(&tally, Detected::AtOpen, |name| !is_table(name))
            > (8 * (500 + 31) + 3000) / STRIDE as u64
    );
    assert_eq!(count(&tally, Detected::OnRead, |name| !is_table(name)), 0);
    assert_eq!(count(&tally, Detected::Nowhere, |name| !is_table(name)), 0);
    let (read, nowhere) =
        (count(&tally, Detected::OnRead, is_table), count(&tally, Detected::Nowhere, is_table));
    assert!(
        read > 8 * 500 / STRIDE as u64 && read > nowhere,
        "{read} on reading, {nowhere} nowhere"
    );
}

/// Flips every bit of a store that was killed right after a durable write. Only the sync marks
/// record where its WAL ends, and still no flipped bit is missed. Far beyond that end, a lone bit
/// may be all that a crash left of a write, so it is dropped and reported as a torn tail.
#[test]
fn every_flipped_bit_of_an_unclosed_store_is_found() {
    let tally = flip_every_bit(&killed_store(2), |path| !is_table(path));
    println!("{tally:#?}");
    assert_eq!(count(&tally, Detected::OnRead, |_| true), 0);
    assert_eq!(count(&tally, Detected::Nowhere, |_| true), 0);
    assert_eq!(count(&tally, Detected::AsTail, |name| !is_wal(Path::new(name))), 0);
    assert!(
        count(&tally, Detected::AtOpen, |name| is_wal(Path::new(name))) > 8 * 500 / STRIDE as u64
    );
}

/// Flips every bit of a store that was recovered once. In the older WAL, the last sync mark and the
/// bytes after the recovered end no longer matter, so a flip there has no effect.
#[test]
fn every_flipped_bit_of_a_recovered_store_is_found() {
    let store = recovered_store(3);
    let wals: Vec<_> = store_files(&store.0).into_keys().filter(|path| is_wal(path)).collect();
    assert_eq!(wals.len(), 2);
    let used = store_files(&store.0)[&wals[0]].iter().rposition(|&byte| byte != 0).expect("frames");
    let tally = flip_every_bit(&store, |path| !is_table(path));
    println!("{tally:#?}");
    let unused = (4096 - 1 - used as u64) * 8;
    let nowhere = count(&tally, Detected::Nowhere, |_| true);
    assert!(nowhere <= unused + 8 * 64, "{nowhere} without effect, {unused} bits are unused");
    let older = wals[0].to_string_lossy().into_owned();
    assert_eq!(count(&tally, Detected::Nowhere, |name| !older.ends_with(name)), 0);
}

/// A killed process leaves a mark after its last sync. So a promise covers the last durable record,
/// and also the manifest edits for its SSTables.
#[test]
fn the_last_durable_write_is_promised() {
    let (store, _) = killed_store(9);
    assert!(store_files(&store).into_iter().any(|(path, _)| is_wal(&path)), "there is no WAL");
    for (path, bytes) in store_files(&store) {
        if is_wal(&path) {
            let used = bytes.iter().rposition(|&byte| byte != 0).expect("frames") as u64 + 1;
            let promised = promised(&store, &path);
            assert!(used - promised <= 64, "{promised:#x} of {used:#x}: more than a mark");
            let hurt = promised as usize - 30..promised as usize - 10;
            let found =
                corruption(&(store.clone(), Content::new()), &path, "its last record", |bytes| {
                    bytes[hurt].fill(0x33);
                });
            assert_eq!(found, Detected::AtOpen);
        }
    }
}

/// Overwrites up to 64 bytes with zeros, ones or a bit pattern. If this touches `CURRENT` or data
/// that a promise covers, the store refuses to open, whether it was closed or killed.
#[test]
fn every_overwrite_of_synced_bytes_is_found() {
    for store in [closed_store(4), killed_store(5), recovered_store(6)] {
        let mut refused = 0;
        for (path, bytes) in store_files(&store.0).into_iter().filter(|(path, _)| !is_table(path)) {
            let synced = if path.ends_with("CURRENT") {
                bytes.len()
            } else {
                promised(&store.0, &path).max(64) as usize
            };

            for start in (0..synced).step_by(5 * STRIDE) {
                for size in [2, 13, 64] {
                    let end = (start + size).min(synced);
                    for fill in [0x00, 0xff, 0x5a] {
                        if bytes[start..end].iter().all(|&byte| byte == fill) {
                            continue;
                        }

                        let what = format!("{start:#x}..{end:#x} filled with {fill:02x}");
                        let found =
                            corruption(&store, &path, &what, |bytes| bytes[start..end].fill(fill));
                        assert_eq!(found, Detected::AtOpen, "{} {what}", path.display());
                        refused += 1;
                    }
                }
            }
        }

        println!("{refused} patches refused");
        assert!(refused > 1000 / STRIDE);
    }
}

/// Overwrites runs of bytes in SSTables. Each overwrite is detected by a read or lies outside the
/// data. It never causes wrong data.
#[test]
fn every_overwrite_in_a_table_is_found_or_harmless() {
    let store = closed_store(7);
    let mut tally = Tally::new();
    for (path, bytes) in store_files(&store.0).into_iter().filter(|(path, _)| is_table(path)) {
        for start in (0..bytes.len()).step_by(3 * STRIDE) {
            for (size, fill) in [(2, 0x00), (9, 0xff), (64, 0x00), (200, 0x5a)] {
                let end = (start + size).min(bytes.len());
                let what = format!("{start:#x}..{end:#x} filled with {fill:02x}");
                add_to_tally(
                    &mut tally,
                    &path,
                    corruption(&store, &path, &what, |bytes| bytes[start..end].fill(fill)),
                );
            }
        }
    }
    println!("{tally:?}");
    assert!(count(&tally, Detected::OnRead, |_| true) > 500 / STRIDE as u64);
}
