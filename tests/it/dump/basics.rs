//! The dump tools, as people and scripts use them.
#![allow(clippy::disallowed_methods, reason = "these tests prepare files for the tools")]

use std::fs;
use std::io::{BufRead, BufReader};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::sync::Arc;

use beachdb::inspect::frames::FileExpectation;
use beachdb::inspect::live_files::{self, LiveFiles};
use beachdb::inspect::{manifest, table, wal};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::vfs::{Access, Vfs};
use beachdb::{Db, Durability, Error, Options, WriteBatch};
use serde_json::Value;

use crate::stores::history::{DIR, tiny};
use crate::support::process::Command;
use crate::support::{MANIFEST, SST, TestDir, WAL, by_tier};

/// Creates a store on the simulated disk that has the same bytes in every run. It has SSTables, a
/// tombstone, a batch and a live WAL.
fn deterministic_store() -> SimVfs {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(42));
    let options = Options::new().log_size(4096).vfs(Arc::new(vfs.clone()));
    let db = options.runtime(Arc::new(runtime)).open(DIR).expect("open");
    db.put("tide", "low").expect("put");
    db.put("shell", vec![b's'; 40]).expect("put");
    db.delete("tide").expect("delete");
    db.flush().expect("flush");
    let mut batch = WriteBatch::new();
    batch.put("crab", "sideways").put(b"\xff\x00", "bin\tary").delete("shell");
    db.write(batch, Durability::Sync).expect("write");
    db.flush().expect("flush");
    db.put("tide", "high \"spring\"").expect("put");
    db.delete("gull").expect("delete");
    db.close().expect("close");
    vfs
}

/// Copies the contents of a simulated disk to real files.
fn on_disk(vfs: &SimVfs) -> TestDir {
    let beach = TestDir::sand();
    fs::create_dir(beach.db_path("")).expect("the directory");
    for (path, bytes) in vfs.dump() {
        let name = path.file_name().expect("a name");
        fs::write(beach.db_path("").join(name), bytes).expect("a file");
    }
    beach
}

fn golden(name: &str, text: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::create_dir_all(path.parent().expect("a parent")).expect("the directory");
        fs::write(&path, text).expect("the golden file");
    }
    let expected = fs::read_to_string(&path).unwrap_or_default();
    assert_eq!(text, expected, "{name} differs; UPDATE_GOLDEN=1 cargo test dumps makes it anew");
}

/// Golden files hold everything that the tools print about a fixed store, as text and as NDJSON, so
/// that a change of the output shows in review.
#[test]
fn the_dumps_of_a_fixed_store_match_the_golden_files() {
    let beach = on_disk(&deterministic_store());
    for (tool, words, name) in [
        (WAL, &["--ops", "sand"][..], "wal_dump"),
        (SST, &["--entries", "sand"], "sst_dump"),
        (MANIFEST, &["sand"], "manifest"),
    ] {
        let text = beach.tool(tool, words);
        assert_eq!((text.code, text.err.as_str()), (0, ""), "{}", text.out);
        golden(&format!("{name}.txt"), &text.out);
        let json = beach.tool(tool, &[words, &["--json"]].concat());
        assert_eq!(json.code, 0);
        json.objects();
        golden(&format!("{name}.ndjson"), &json.out);
    }
}

/// Compares the counts in each of the three dumps with what was written.
#[test]
fn a_dump_shows_every_record_entry_and_edit() {
    let beach = TestDir::wal_of(300);
    let dump = beach.tool(WAL, &["--ops", "--json", "sand"]);
    assert_eq!((dump.code, dump.err.as_str()), (0, ""));
    let ops = dump.of_kind("op");
    assert_eq!(ops.len(), 300);
    for (n, op) in ops.iter().enumerate() {
        assert_eq!(op["seqno"], n as u64 + 1);
        assert_eq!(op["key"], format!("key{n:05}"));
        assert_eq!(op["value"], format!("value of {n}"));
    }
    assert_eq!(dump.of_kind("summary")[0]["ops"], 300);

    Db::open(beach.db_path("")).expect("open").flush().expect("flush");
    let dump = beach.tool(SST, &["--entries", "--json", "sand"]);
    assert_eq!(dump.code, 0);
    let keys: Vec<_> = dump.of_kind("entry").iter().map(|entry| entry["key"].clone()).collect();
    assert_eq!(keys, (0..300).map(|n| format!("key{n:05}")).collect::<Vec<_>>());
    let entries: u64 = dump.of_kind("block").iter().map(|b| b["entries"].as_u64().unwrap()).sum();
    assert_eq!(entries, 300);

    let dump = beach.tool(MANIFEST, &["--json", "sand"]);
    assert_eq!(dump.code, 0);
    let reasons: Vec<_> = dump.of_kind("edit").iter().map(|edit| edit["reason"].clone()).collect();
    assert_eq!(reasons.first(), Some(&"create".into()));
    assert!(reasons.contains(&"flush".into()), "{reasons:?}");
    let tables = dump.of_kind("table");
    assert_eq!((tables.len(), &tables[0]["entries"]), (1, &300.into()));
    assert_eq!(dump.of_kind("version")[0]["tables"], 1);
}

/// Returns the offset, size and kind of each frame in the dump of a WAL.
fn frames(beach: &TestDir, wal: &str) -> Vec<(u64, u64, String)> {
    let dump = beach.tool(WAL, &["--json", &format!("sand/{wal}")]);
    let part = |frame: &Value| {
        let number = |name: &str| frame[name].as_u64().expect("a number");
        (number("offset"), number("size"), frame["kind"].as_str().expect("a kind").to_owned())
    };
    dump.of_kind("frame").iter().map(part).collect()
}

/// Overwrites one byte in a WAL of 3,000 records, at several places in turn. The dump shows all
/// other records, reports a hole at that byte, and gives the number of missing operations.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn one_corrupt_byte_loses_one_record_and_is_reported() {
    let beach = TestDir::wal_of(3000);
    let wal = beach.names(".wal").remove(0);
    let batches: Vec<_> =
        frames(&beach, &wal).into_iter().filter(|frame| frame.2 == "batch").collect();
    assert_eq!(batches.len(), 3000);

    for (index, at, byte) in [(0, 0, 0u8), (1500, 20, 0x55), (2000, 30, 0xff), (2998, 45, 0)] {
        let (offset, size, _) = batches[index];
        beach.change(&wal, |bytes| bytes[offset as usize + at] ^= byte | 3);
        let dump = beach.tool(WAL, &["--ops", "--json", "sand"]);
        beach.change(&wal, |bytes| bytes[offset as usize + at] ^= byte | 3);

        assert_eq!(dump.code, 3, "{}", dump.err);
        assert!(dump.err.contains("corrupt place"), "{}", dump.err);
        assert_eq!(dump.of_kind("op").len(), 2999);

        let holes = dump.of_kind("hole");
        assert_eq!(holes.len(), 1);
        assert_eq!((&holes[0]["offset"], &holes[0]["size"]), (&offset.into(), &size.into()));
        assert_eq!(holes[0]["damaged"], true);
        if index > 0 {
            assert_eq!(
                (&holes[0]["ops_missing"], &holes[0]["seqno_before"]),
                (&1.into(), &index.into())
            );
        }
    }

    assert_eq!(beach.tool(WAL, &["sand"]).code, 0);
}

/// Creates each class of hole, and checks its name.
#[test]
fn holes_are_classified() {
    /// The offset and size of a frame.
    type Place = (usize, usize);
    let class = |corruption: &dyn Fn(&mut Vec<u8>, Place, Place)| {
        let beach = TestDir::wal_of(50);
        let wal = beach.names(".wal").remove(0);
        let batches: Vec<_> = frames(&beach, &wal)
            .into_iter()
            .filter(|frame| frame.2 == "batch")
            .map(|frame| (frame.0 as usize, frame.1 as usize))
            .collect();

        beach.change(&wal, |bytes| corruption(bytes, batches[20], batches[30]));
        let dump = beach.tool(WAL, &["--json", "sand"]);
        assert_eq!(dump.code, 3);
        dump.of_kind("hole").remove(0)["class"].as_str().expect("a class").to_owned()
    };

    assert_eq!(class(&|bytes, (at, _), _| bytes[at + 40] ^= 8), "flipped_bit");
    assert_eq!(class(&|bytes, (at, size), _| bytes[at..at + size].fill(0)), "zero_filled");
    assert_eq!(class(&|bytes, (at, _), _| bytes[at + 30..at + 40].fill(0xee)), "hole");

    let copied = |bytes: &mut Vec<u8>, (to, size): Place, (from, _): Place| {
        bytes.copy_within(from..from + size, to);
    };
    assert_eq!(class(&copied), "misplaced");

    let other = TestDir::wal_of(50);
    let foreign = fs::read(other.db_path(&other.names(".wal")[0])).expect("a log");
    let pasted = |bytes: &mut Vec<u8>, (at, size): Place, _: Place| {
        bytes[at..at + size].copy_from_slice(&foreign[at..at + size]);
    };
    assert_eq!(class(&pasted), "foreign");
}

/// The WAL of a killed writer ends inside a record. The dump shows the torn tail, but does not
/// count it as corruption.
#[test]
fn a_torn_tail_is_shown_and_is_not_corruption() {
    let beach = TestDir::sand();
    let db = Options::new().open(beach.db_path("")).expect("open");
    for n in 0..20 {
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n}"), vec![b'v'; 100]);
        db.write(batch, Durability::Buffered).expect("write");
    }

    let wal = beach.names(".wal").remove(0);
    let copy = TestDir::sand();
    fs::create_dir(copy.db_path("")).expect("the directory");
    fs::copy(beach.db_path(&wal), copy.db_path(&wal)).expect("a copy");
    drop(db);

    let (offset, size, _) = frames(&copy, &wal).pop().expect("a frame");
    copy.change(&wal, |bytes| bytes[(offset + size / 2) as usize..].fill(0));

    let file = format!("sand/{wal}");
    let dump = copy.tool(WAL, &["--json", "--ops", &file]);
    assert_eq!((dump.code, dump.err.as_str()), (0, ""));
    let holes = dump.of_kind("hole");
    assert_eq!(holes.len(), 1);
    assert_eq!((&holes[0]["class"], &holes[0]["damaged"]), (&"torn_tail".into(), &false.into()));
    assert_eq!(dump.of_kind("summary")[0]["torn"], 1);

    let text = copy.tool(WAL, &[&file]);
    assert!(text.out.contains("a crash can explain this"), "{}", text.out);
}

/// The dump shows every record of a WAL whose header is wiped.
#[test]
fn a_wal_without_its_header_is_still_dumped() {
    let beach = TestDir::wal_of(30);
    let wal = beach.names(".wal").remove(0);
    for fill in [0, 0x5a] {
        beach.change(&wal, |bytes| bytes[..64].fill(fill));
        let dump = beach.tool(WAL, &["--ops", "--json", &format!("sand/{wal}")]);
        assert_eq!(dump.code, 3, "{}", dump.err);
        assert!(dump.of_kind("header")[0]["damage"].is_string());
        assert_eq!(dump.of_kind("op").len(), 30);
    }
}

/// Corrupts a block, the index and the footer in turn. Each time, the dump shows every readable
/// entry and exits with status 3.
#[test]
fn a_corrupt_table_is_dumped_as_far_as_possible() {
    let beach = TestDir::wal_of(3000);
    Db::open(beach.db_path("")).expect("open").flush().expect("flush");
    let name = beach.names(".sst").remove(0);
    let dump = || beach.tool(SST, &["--entries", "--json", "sand"]);
    let sound = dump();
    assert_eq!((sound.code, sound.of_kind("entry").len()), (0, 3000));
    let block = sound.of_kind("block")[1].clone();
    let at = block["offset"].as_u64().expect("an offset") as usize;
    let index = sound.of_kind("index")[0]["offset"].as_u64().expect("an offset") as usize;

    beach.change(&name, |bytes| bytes[at + 9] ^= 1);
    let bad = dump();
    assert_eq!(bad.code, 3);
    let lost = block["entries"].as_u64().expect("a count") as usize;
    assert_eq!(bad.of_kind("entry").len(), 3000 - lost);
    assert!(bad.of_kind("block")[1]["damage"].as_str().expect("damage").contains("checksum"));
    beach.change(&name, |bytes| bytes[at + 9] ^= 1);

    beach.change(&name, |bytes| bytes[index + 9] ^= 1);
    let bad = dump();
    assert_eq!((bad.code, bad.of_kind("entry").len()), (3, 3000));
    assert!(bad.of_kind("damage")[0]["detail"].as_str().expect("text").contains("index"));
    beach.change(&name, |bytes| bytes[index + 9] ^= 1);

    let footer = |bytes: &mut Vec<u8>| {
        let at = bytes.len() - 30;
        bytes[at] ^= 4;
    };
    beach.change(&name, footer);
    let bad = dump();
    assert_eq!((bad.code, bad.of_kind("entry").len()), (3, 3000));
    beach.change(&name, footer);
    assert_eq!(dump().code, 0);
}

/// Runs each tool on the other tools' kinds of files, and on a foreign file.
#[test]
fn the_wrong_kind_of_file_names_the_tool_for_it() {
    let beach = on_disk(&deterministic_store());
    let path = |end: &str| format!("sand/{}", beach.names(end)[0]);
    let (wal, table, manifest) = (path(".wal"), path(".sst"), path("MANIFEST-"));
    fs::write(beach.db_path("photo.jpg"), [&b"\xff\xd8\xff\xe0"[..], &[7; 300]].concat())
        .expect("a file");

    for (tool, file, says) in [
        (WAL, table.as_str(), SST),
        (WAL, &manifest, MANIFEST),
        (SST, &wal, WAL),
        (SST, &manifest, MANIFEST),
        (MANIFEST, &wal, WAL),
        (MANIFEST, &table, SST),
        (WAL, "sand/photo.jpg", "begins with"),
        (SST, "sand/photo.jpg", "begins with"),
        (MANIFEST, "sand/photo.jpg", "begins with"),
        (WAL, "sand/CURRENT", "CURRENT"),
        (WAL, "sand/nowhere", if cfg!(windows) { "could not open" } else { "no such file" }),
    ] {
        let dump = beach.tool(tool, &[file]);
        assert_eq!((dump.code, dump.out.as_str()), (5, ""), "{tool} {file}: {}", dump.err);
        assert!(dump.err.contains(says), "{tool} {file}: {}", dump.err);
    }

    fs::create_dir(beach.path("empty")).expect("a directory");
    assert_eq!(beach.tool(WAL, &["empty"]).code, 5);
    assert_eq!(beach.tool(WAL, &[]).code, 2);
}

/// If `CURRENT` or the manifest is corrupt, files are found by name, and the exit status reports
/// the corruption.
#[test]
fn a_store_without_its_manifest_is_still_dumped() {
    let beach = on_disk(&deterministic_store());
    let whole = beach.tool(WAL, &["sand"]).out;
    beach.change("CURRENT", |bytes| bytes[3] ^= 1);
    let dump = beach.tool(WAL, &["sand"]);
    assert_eq!((dump.code, dump.out.as_str()), (3, whole.as_str()));
    assert!(dump.err.contains("CURRENT") && dump.err.contains("the WALs show"), "{}", dump.err);
    assert_eq!(beach.tool(MANIFEST, &["sand"]).code, 3);

    let beach = on_disk(&deterministic_store());
    let name = beach.names("MANIFEST-").remove(0);
    beach.change(&name, |bytes| bytes[100] ^= 1);
    assert_eq!(beach.tool(SST, &["sand"]).code, 3);
    let dump = beach.tool(MANIFEST, &["--json", "sand"]);
    assert_eq!(dump.code, 3);
    assert_eq!(dump.of_kind("hole").len(), 1);
    assert!(dump.of_kind("edit").len() > 2);
    assert_eq!(dump.of_kind("version")[0]["partial"], true);
}

/// The reader closes the pipe after one line of a long dump: the tool ends quietly, with status 0.
#[test]
fn a_closed_pipe_ends_a_dump_quietly() {
    let beach = TestDir::wal_of(3000);
    let mut child = Command::new("beach-walDump")
        .args(["--ops", "sand"])
        .current_dir(beach.root())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("it runs");
    let mut line = String::new();
    let mut reader = BufReader::with_capacity(16, child.stdout.take().expect("its output"));
    reader.read_line(&mut line).expect("a line");
    drop(reader);
    let output = child.wait_with_output().expect("it ends");
    assert_eq!((output.status.code(), output.stderr.as_slice()), (Some(0), &b""[..]));
}

/// Returns the number of corrupt places in the live files of a store on a simulated disk.
fn count_corruptions(vfs: &SimVfs) -> Result<u64, Error> {
    let LiveFiles { manifest: path, manifest_expect, wals, tables, findings, .. } =
        live_files::live(vfs, Path::new(DIR))?;
    let mut count = findings.iter().filter(|found| found.is_corruption()).count() as u64;
    let open = |path: &Path| vfs.open(path, Access::Read);
    if let Some(path) = path {
        let read =
            manifest::read_manifest(&*open(&path)?, &manifest_expect, &mut |_| Ok::<(), Error>(()));
        count += read?.corrupt;
    }
    for (path, expect) in wals {
        count += wal::read_wal(&*open(&path)?, &expect, &mut |_| Ok::<(), Error>(()))?.corrupt;
    }
    for (path, _) in tables {
        count += table::read_table(&*open(&path)?, true, &mut |_| Ok::<(), Error>(()))?.corrupt;
    }
    Ok(count)
}

/// Crashes a store after every write, under every crash plan. The tools must report no corruption
/// in any image that the engine opens. Some of the images must have torn tails.
#[test]
fn the_state_after_a_crash_is_not_reported_as_corruption() {
    let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(3));
    let db = tiny(vfs.clone(), &runtime).open(Path::new(DIR)).expect("open");
    let (mut images, mut torn) = (0, 0);
    for n in 0..12u32 {
        let durability = if n % 3 == 0 { Durability::Sync } else { Durability::Buffered };
        let mut batch = WriteBatch::new();
        batch.put(format!("key{n}"), vec![n as u8; 100 * n as usize]).delete("key0");
        db.write(batch, durability).expect("write");
        for plan in CrashPlan::all(u64::from(n)).step_by(by_tier(5, 1)) {
            let image = vfs.crash(&plan);
            assert_eq!(count_corruptions(&image).expect("a reading"), 0, "after {n}: {plan:?}");
            torn += torn_tails(&image);
            images += 1;
        }
        runtime.run_until_idle();
    }
    assert!(
        images > by_tier(60, 300) && torn > by_tier(0, 10),
        "{images} images, {torn} torn tails"
    );
}

fn torn_tails(vfs: &SimVfs) -> u64 {
    let live = live_files::live(vfs, Path::new(DIR)).expect("a store");
    let count = |(path, expect): &(PathBuf, FileExpectation)| {
        let file = vfs.open(path, Access::Read).expect("a log");
        wal::read_wal(&*file, expect, &mut |_| Ok::<(), Error>(())).expect("a reading").torn
    };
    live.wals.iter().map(count).sum()
}

/// Flips bits all over every live file of a closed store: each flip is noticed.
#[test]
fn no_flipped_bit_of_any_file_goes_unnoticed() {
    let vfs = deterministic_store();
    assert_eq!(count_corruptions(&vfs).expect("a reading"), 0);
    let mut flips = 0;
    for (path, bytes) in beachdb::lab::model::runner::store_files(&vfs) {
        for bit in (0..bytes.len() * 8)
            .step_by(if bytes.len() > 2000 { 13 } else { 3 })
            .step_by(by_tier(17, 1))
        {
            let image = vfs.kill();
            image.corrupt(&path, |bytes| bytes[bit / 8] ^= 1 << (bit % 8)).expect("a file");
            let found = count_corruptions(&image);
            let noticed = !matches!(found, Ok(0));
            assert!(noticed, "{}: bit {bit} of {}", path.display(), bytes.len() * 8);
            flips += 1;
        }
    }
    assert!(flips > by_tier(170, 3000), "{flips} flips");
}

/// Truncates every live file in many places, and the manifest also where an edit ends.
#[test]
fn no_truncation_of_any_file_goes_unnoticed() {
    let vfs = deterministic_store();
    for (path, bytes) in beachdb::lab::model::runner::store_files(&vfs) {
        for size in (0..bytes.len()).step_by(8) {
            let image = vfs.kill();
            image.corrupt(&path, |bytes| bytes.truncate(size)).expect("a file");
            let noticed = !matches!(count_corruptions(&image), Ok(0));
            assert!(noticed, "{} of {} bytes of {}", size, bytes.len(), path.display());
        }
    }
}
