//! `beach-walDump salvage`.

use crate::support::{BEACH, RunResult, TestDir, WAL, by_tier};

/// Returns the name of the store's only WAL.
fn wal(beach: &TestDir) -> String {
    beach.names(".wal").remove(0)
}

/// Salvages the store's WAL into the temporary file `good.wal`. Returns the output of the salvage,
/// and the dump of that file.
fn run_salvage(beach: &TestDir) -> (RunResult, RunResult) {
    let bad = format!("sand/{}", wal(beach));
    let ran = beach.tool(WAL, &["salvage", &bad, "-o", "good.wal", "--json"]);
    ran.assert_valid("salvage");
    let dump = beach.tool(WAL, &["--ops", "--json", "good.wal"]);
    std::fs::remove_file(beach.path("good.wal")).expect("the new log");
    (ran, dump)
}

/// Overwrites one byte in a WAL of 3,000 records: in the file header, or in any field of frames all
/// over the file. At most one record is lost. The offset and the number of missing operations are
/// reported, and the new WAL is intact.
#[test]
fn one_bad_byte_costs_at_most_one_record() {
    let beach = TestDir::wal_of(3000);
    let wal = wal(&beach);
    let sound = beach.tool(WAL, &["--json", &format!("sand/{wal}")]);
    let frames: Vec<u64> = sound
        .of_kind("frame")
        .iter()
        .filter(|frame| frame["kind"] == "batch")
        .map(|frame| frame["offset"].as_u64().expect("an offset"))
        .collect();
    assert_eq!(frames.len(), 3000);
    let mut places: Vec<(u64, Option<usize>)> =
        [0, 5, 9, 12, 17, 30, 41, 50, 63].map(|at| (at, None)).to_vec();
    let regions = [0, 2, 3, 5, 9, 17, 22, 24, 30, 33, 37, 45, 55, 63];
    for (turn, index) in [0, 1, 7, 500, 1111, 1500, 2222, 2600, 2998, 2999].into_iter().enumerate()
    {
        for region in regions.iter().skip(turn % 3).step_by(3) {
            places.push((frames[index] + region, Some(index)));
        }
    }
    for (at, index) in places.into_iter().skip(by_tier(30, 0)).take(by_tier(1, usize::MAX)) {
        let flip = |bytes: &mut Vec<u8>| bytes[at as usize] ^= 0xa5;
        beach.change(&wal, flip);
        let (ran, dump) = run_salvage(&beach);
        let shown = beach.tool(WAL, &["--json", "--ops", &format!("sand/{wal}")]);
        beach.change(&wal, flip);

        let kept = if index.is_some() { 2999 } else { 3000 };
        assert_eq!(shown.code, 3, "{at:#x}");
        assert_eq!(shown.of_kind("op").len(), kept, "{at:#x}");
        assert_eq!((ran.code, dump.code), (6, 0), "{at:#x}: {}", dump.out);
        assert_eq!(dump.of_kind("op").len(), kept, "{at:#x}");
        assert_eq!(ran.of_kind("summary")[0]["ops_kept"], kept);
        let header = dump.of_kind("header").remove(0);
        let Some(index) = index else { continue };
        assert_eq!(header["id"], sound.of_kind("header")[0]["id"]);
        let hole = ran.of_kind("hole").remove(0);
        assert_eq!(hole["offset"], frames[index], "{hole}");
        let gap = dump.of_kind("frame").into_iter().find(|frame| frame["kind"] == "gap");
        let gap = gap.expect("a gap");
        assert_eq!((&gap["gap_offset"], &gap["gap_size"]), (&hole["offset"], &hole["size"]));
        for place in [&hole, &gap] {
            let (before, after) = (&place["seqno_before"], &place["seqno_after"]);
            assert!(index == 0 || *before == index, "{place}");
            assert!(index == 2999 || *after == index + 2, "{place}");
            assert!([0, 2999].contains(&index) || place["ops_missing"] == 1, "{place}");
        }
        assert_eq!(dump.of_kind("finding")[0]["code"], "BW012");
    }
}

/// A lost batch can be counted only between two intact ones. A second salvage meets gap frames in
/// place of the corruption, and must say the same.
#[test]
fn the_summary_admits_a_loss_that_it_cannot_count() {
    let cases: [(&[usize], &str); 5] = [
        (&[], "0 operations"),
        (&[2], "1 operation"),
        (&[0], "an unknown number of operations"),
        (&[4], "an unknown number of operations"),
        (&[0, 2], "at least 1 operation"),
    ];
    for (corrupt_batches, missing) in cases {
        let beach = TestDir::wal_of(5);
        let wal = wal(&beach);
        let path = format!("sand/{wal}");
        let mut batches = beach.tool(WAL, &["--json", &path]).of_kind("frame");
        batches.retain(|frame| frame["kind"] == "batch");
        for &index in corrupt_batches {
            let offset = batches[index]["offset"].as_u64().expect("an offset");
            beach.change(&wal, |bytes| bytes[offset as usize] ^= 0xa5);
        }

        let expected = format!("left out, {missing} missing\n");
        for (input, output) in [(path.as_str(), "first.wal"), ("first.wal", "second.wal")] {
            let salvage = beach.tool(WAL, &["salvage", input, "-o", output]);
            assert!(salvage.out.contains(&expected), "{corrupt_batches:?}: {}", salvage.out);
        }
    }
}

/// Frames move when an earlier part is replaced by one of a different size. Every checksum in the
/// new WAL is right for its new offset, and any later change to the file is reported as corruption,
/// not as a torn tail.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn corruption_of_a_salvaged_wal_is_detected() {
    let beach = TestDir::wal_of(20);
    beach.change(&wal(&beach), |bytes| bytes[64 + 100..64 + 250].fill(0x33));
    let bad = format!("sand/{}", wal(&beach));
    assert_eq!(beach.tool(WAL, &["salvage", &bad, "-o", "good.wal"]).code, 6);

    let sound = beach.tool(WAL, &["--json", "--ops", "good.wal"]);
    assert_eq!((sound.code, sound.err.as_str()), (0, ""));
    let frames = sound.of_kind("frame");
    assert!(sound.of_kind("hole").is_empty() && sound.of_kind("unused").is_empty());

    let path = beach.path("good.wal");
    let bytes = std::fs::read(&path).expect("the new log");
    let last = frames.last().expect("frames")["offset"].as_u64().expect("an offset") as usize;
    for at in (64..last).step_by(7) {
        let mut corrupt = bytes.clone();
        corrupt[at] ^= 0xa5;
        std::fs::write(&path, corrupt).expect("the new log");
        assert_eq!(beach.tool(WAL, &["good.wal"]).code, 3, "{at:#x}");
    }

    // Salvaging a salvaged WAL loses nothing more.
    std::fs::write(&path, bytes).expect("the new log");
    let again = beach.tool(WAL, &["salvage", "good.wal", "-o", "better.wal", "--json"]);
    assert_eq!(again.of_kind("summary")[0]["lost_bytes"], 0);
    let better = std::fs::read(beach.path("better.wal")).expect("the newest log");
    assert_eq!(std::fs::read(&path).expect("the new log"), better);
}

/// If the WAL is intact or only has a torn tail, the exit status is 0, and every complete record is
/// kept.
#[test]
fn a_torn_tail_is_dropped_and_no_loss() {
    let beach = TestDir::wal_of(30);
    let (ran, dump) = run_salvage(&beach);
    assert_eq!((ran.code, dump.of_kind("op").len()), (0, 30));
    let name = wal(&beach);
    let frames: Vec<_> =
        dump.of_kind("frame").into_iter().filter(|frame| frame["kind"] == "batch").collect();
    let offset = frames[29]["offset"].as_u64().expect("an offset") as usize;
    // Without the sync promises of a close frame, a partial last record is a torn tail.
    beach.change(&name, |bytes| {
        bytes[offset + 20..].fill(0);
        // This byte belongs to a random checksum. If it were zero, it would count as unused space.
        bytes[offset + 19] |= 1;
    });
    let (ran, dump) = run_salvage(&beach);
    let summary = ran.of_kind("summary").remove(0);
    assert_eq!((ran.code, &summary["torn_bytes"]), (0, &20.into()), "{summary}");
    assert_eq!((dump.code, dump.of_kind("op").len()), (0, 29));
    assert!(dump.of_kind("finding").is_empty());
}

/// Existing files are never replaced, a dry run creates nothing, and errors leave nothing behind.
#[test]
fn a_salvage_replaces_nothing() {
    let beach = TestDir::wal_of(5);
    let bad = format!("sand/{}", wal(&beach));
    let bytes = std::fs::read(beach.root().join(&bad)).expect("the log");
    let names = || {
        let entries = std::fs::read_dir(beach.root()).expect("a directory");
        entries.map(|entry| entry.expect("a name").file_name()).collect::<Vec<_>>()
    };
    let dry = beach.tool(WAL, &["salvage", &bad, "--dry-run"]);
    assert_eq!(dry.code, 0, "{}", dry.err);
    assert!(dry.out.contains("kept 5 batches with 5 operations"), "{}", dry.out);
    assert_eq!(beach.tool(WAL, &["salvage", &bad, "--dry-run", "-o", "x.wal"]).code, 0);
    let same = beach.tool(WAL, &["salvage", &bad, "-o", &bad]);
    assert_eq!(same.code, 2, "{}", same.err);
    assert!(same.err.contains("exists"), "{}", same.err);
    assert_eq!(beach.tool(WAL, &["salvage", &bad]).code, 2);
    assert_eq!(beach.tool(WAL, &["salvage", "sand/absent.wal", "-o", "x.wal"]).code, 5);
    assert_eq!(beach.tool(WAL, &["salvage", "sand/CURRENT", "-o", "x.wal"]).code, 5);
    assert_eq!(beach.tool(WAL, &["salvage", &bad, "-o", "absent/x.wal"]).code, 5);
    assert_eq!(names(), ["sand"]);
    assert_eq!(std::fs::read(beach.root().join(&bad)).expect("the log"), bytes);
}

/// The engine does not accept a salvaged WAL with a gap as complete.
#[test]
fn a_store_does_not_open_with_a_gap() {
    let beach = TestDir::wal_of(40);
    let name = wal(&beach);
    beach.change(&name, |bytes| bytes[64 + 200] ^= 0xa5);
    let bad = format!("sand/{name}");
    assert_eq!(beach.tool(WAL, &["salvage", &bad, "-o", "good.wal"]).code, 6);
    let size = std::fs::metadata(beach.db_path(&name)).expect("the log").len();
    let mut good = std::fs::read(beach.path("good.wal")).expect("the new log");
    // Pad the file to the size in the manifest, or it would be rejected before it is read.
    good.resize(good.len().max(size as usize), 0);
    std::fs::write(beach.db_path(&name), good).expect("the log");
    for words in [&["--db", "sand", "scan"][..], &["--db", "sand", "put", "a", "b"]] {
        let ran = beach.tool(BEACH, words);
        assert_eq!((ran.code, ran.out.as_str()), (3, ""), "{}", ran.err);
        assert!(ran.err.contains("gap"), "{}", ran.err);
    }
}

/// Only the header and the manifest have the id that verifies the frames, and a loose WAL has lost both.
#[test]
fn a_loose_wal_without_its_first_sector_keeps_the_later_writes() {
    let beach = TestDir::wal_of(200);
    let mut bytes = std::fs::read(beach.db_path(&wal(&beach))).expect("the WAL");
    bytes[..512].fill(0);
    std::fs::write(beach.path("loose.wal"), bytes).expect("a copy");
    let whole = beach.tool(WAL, &["--json", &format!("sand/{}", wal(&beach))]).of_kind("frame");
    let is_kept = |frame: &&serde_json::Value| {
        frame["kind"] == "batch" && frame["offset"].as_u64() >= Some(512)
    };

    let ran = beach.tool(WAL, &["salvage", "loose.wal", "-o", "good.wal"]);
    assert_eq!(ran.code, 6, "{}{}", ran.out, ran.err);
    let kept = beach.tool(WAL, &["--json", "good.wal"]).of_kind("op");
    assert_eq!(kept.len(), whole.iter().filter(is_kept).count());
    assert!(kept.len() > 190);
}
