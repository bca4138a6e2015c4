//! The inspection tools next to an active writer: they raise no false alarms and change no file.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use beachdb::inspect::check::{CheckOptions, check};
use beachdb::inspect::coverage::coverage;
use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::manifest::read_manifest;
use beachdb::inspect::table::read_table;
use beachdb::inspect::wal::read_wal;
use beachdb::inspect::{Finding, live_files};
use beachdb::vfs::os::OsVfs;
use beachdb::{Db, Durability, Error, Options, WriteBatch};

use crate::stores::history::Dice;
use crate::support::{BEACH, MANIFEST, SST, TestDir, WAL, by_tier};

/// How many times to open the store while the writer is active.
fn openings() -> u64 {
    let wanted = std::env::var("BEACH_INSPECT_OPENINGS").ok();
    wanted.map_or(by_tier(60, 1500), |count| count.parse().expect("a number"))
}

/// On a busy machine, compactions fall behind. A view holds only a third of the limit on open files,
/// which is 85 SSTables with a limit of 256. It gives up if the writer removes one of the others.
const TABLES_MAX: usize = 40;

/// Makes every kind of change to a store's files until `over` is set. WALs rotate and grow,
/// memtables are flushed, SSTables are compacted, moved and ingested, and manifests roll over.
/// Sometimes the store is closed and reopened. Returns the numbers of flushes, compactions and
/// opens.
fn write_until(over: &AtomicBool, dir: &Path) -> (u64, u64, u64) {
    let mut rng = Dice::new(5, 0);
    let (mut flushes, mut compactions, mut rounds) = (0, 0, 0);
    while !over.load(Ordering::Acquire) {
        let options = Options::new().memtable_size(12 << 10).log_size(4 << 10);
        let options = options.table_size(8 << 10).manifest_size(3 << 10);
        let db = options.open(dir).expect("open");

        for round in 0..400 {
            for _ in 0..rng.below(20) {
                write_one(&db, &mut rng);
            }

            if round % 97 == 30 {
                ingest(&db, round);
            }
            if round % 40 == 10 {
                trim_history(dir);
            }

            if db.tables().len() > TABLES_MAX {
                db.wait_for_compactions().expect("compactions");
            }
            if over.load(Ordering::Acquire) {
                break;
            }
        }

        let stats = db.stats();
        (flushes, compactions) = (flushes + stats.flushes, compactions + stats.compactions);
        rounds += 1;
        if rng.below(2) == 0 {
            db.close().expect("close");
        }
    }

    (flushes, compactions, rounds)
}

/// Removes old manifests. The engine does that only when they exceed 16 MiB, which is too late
/// here, because each check reads them all.
fn trim_history(dir: &Path) {
    let listed = fs::read_dir(dir).expect("the store").map(|entry| entry.expect("a name").path());
    let is_manifest = |path: &PathBuf| path.to_string_lossy().contains("MANIFEST-");
    let mut manifests: Vec<PathBuf> = listed.filter(is_manifest).collect();
    manifests.sort();
    for path in manifests.iter().rev().skip(8) {
        fs::remove_file(path).expect("removed");
    }
}

fn write_one(db: &Db, rng: &mut Dice) {
    let mut batch = WriteBatch::new();
    for _ in 0..=rng.below(3) {
        let key = format!("key{:03}", rng.below(300));
        match rng.below(5) {
            0 => batch.delete(key),
            size => batch.put(key, "v".repeat(1 + 60 * size as usize)),
        };
    }
    let durability = if rng.below(8) == 0 { Durability::Sync } else { Durability::Buffered };
    db.write(batch, durability).expect("write");
}

fn ingest(db: &Db, round: u64) {
    let mut writer = db.ingest_writer().expect("begin");
    for n in 0..20 {
        writer.put(format!("key{n:03}x"), format!("taken in {round}")).expect("put");
    }
    writer.commit().expect("commit");
}

/// Checks the whole store, and panics on any corruption.
fn check_whole(vfs: &OsVfs, dir: &Path) -> Result<(), Error> {
    let report = check(vfs, dir, &CheckOptions::default(), &mut |found| {
        assert_no_corruption(&found);
        Ok::<(), Error>(())
    })?;
    assert!(report.failed.is_empty(), "{:?}", report.failed);
    Ok(())
}

fn assert_no_corruption(found: &Finding) {
    assert!(!found.is_corruption(), "a false alarm: {} {found}", found.code);
}

/// Reads all WALs, the manifest and all SSTables of a view.
fn read_view(vfs: &OsVfs, dir: &Path) -> Result<(), Error> {
    let view = StoreView::take(vfs, dir)?;
    assert!(view.state.is_some() && view.manifest.is_some());
    for finding in &view.findings {
        assert_no_corruption(finding);
    }

    let check_finding = |found: Option<&Finding>| {
        if let Some(finding) = found {
            assert_no_corruption(finding);
        }
        Ok::<(), Error>(())
    };

    for wal in &view.wals {
        read_wal(&*wal.file, &wal.expect, &mut |item| check_finding(item.finding()))?;
    }

    if let Some(manifest) = &view.manifest {
        read_manifest(&**manifest, &view.manifest_expect, &mut |item| {
            check_finding(item.finding())
        })?;
    }

    for table in &view.tables {
        let totals = read_table(&*table.file, false, &mut |item| check_finding(item.finding()))?;
        assert_eq!(Some(totals.entries), table.meta.as_ref().map(|meta| meta.entries));
    }

    Ok(())
}

/// Accounts for every byte of every file.
fn cover(vfs: &OsVfs, dir: &Path) -> Result<(), Error> {
    coverage(vfs, dir, &mut |_, findings| {
        for finding in &findings {
            assert_no_corruption(finding);
        }
        Ok::<(), Error>(())
    })
    .map(drop)
}

/// Finds the live files, as the dump tools do when they start.
fn find_live_files(vfs: &OsVfs, dir: &Path) -> Result<(), Error> {
    let live = live_files::live(vfs, dir)?;
    for finding in &live.findings {
        assert_no_corruption(finding);
    }
    assert!(live.state.is_some());
    Ok(())
}

/// The programs, each run on the store's directory.
const TOOLS: [(&str, &[&str]); 6] = [
    (BEACH, &["--db", "sand", "check"]),
    (BEACH, &["--db", "sand", "check", "--coverage", "--json"]),
    (WAL, &["sand"]),
    (SST, &["sand"]),
    (MANIFEST, &["sand"]),
    (BEACH, &["--db", "sand", "lsm"]),
];

/// Opens the store thousands of times while a writer makes every kind of change to its files. No
/// tool reports corruption, and none gives up because files changed.
#[test]
fn there_is_no_false_alarm_beside_a_busy_writer() {
    let beach = TestDir::sand();
    let (dir, over) = (beach.db(), AtomicBool::new(false));
    drop(Db::open(&dir).expect("a store"));
    let openings = openings();

    let (flushes, compactions, rounds) = thread::scope(|scope| {
        let writer = scope.spawn(|| write_until(&over, &dir));
        let ended = std::panic::catch_unwind(std::panic::AssertUnwindSafe(|| {
            // An optimised build finishes its openings before the writer has changed many files.
            let needs_more_files = || {
                let jobs = Db::open_read_only(&dir).map(|db| db.stats().lifetime);
                !writer.is_finished() && !jobs.is_ok_and(|it| it.flushes > 20 && it.compactions > 5)
            };

            for n in (0..).take_while(|n| *n < openings || needs_more_files()) {
                let read = match n % 4 {
                    0 => check_whole(&OsVfs, &dir),
                    1 => read_view(&OsVfs, &dir),
                    2 => find_live_files(&OsVfs, &dir),
                    _ => cover(&OsVfs, &dir),
                };
                read.unwrap_or_else(|error| panic!("opening {n}: {error}"));

                if n % 25 == 7 {
                    let (tool, words) = TOOLS[(n / 25) as usize % TOOLS.len()];
                    let ran = beach.tool(tool, words);
                    assert_eq!(ran.code, 0, "{tool} {words:?}: {}{}", ran.out, ran.err);
                }
            }
        }));

        over.store(true, Ordering::Release);
        let written = writer.join().expect("the writer");
        ended.map(|()| written).unwrap_or_else(|panic| std::panic::resume_unwind(panic))
    });

    println!("{openings} openings, {flushes} flushes, {compactions} compactions, {rounds} handles");
    assert!(flushes > 10 && compactions > 2, "{flushes} flushes, {compactions} compactions");
}

/// The commands of `beach` that write, or that do not inspect a store.
const NOT_INSPECTING: [&str; 24] = [
    "config",
    "expire",
    "rename",
    "backup",
    "restore",
    "user",
    "cert",
    "put",
    "incr",
    "del",
    "apply",
    "load",
    "flush",
    "compact",
    "checkpoint",
    "bench",
    "serve",
    "cluster",
    "play",
    "tour",
    "completions",
    "man",
    "help",
    "repair",
];

/// Every command that inspects a store or one of its files, as the tool and its arguments. `TABLE`,
/// `LOG` and `EDITS` stand for files, and `-o` writes outside the store. New commands must be added
/// here, or `every_inspecting_command_is_tested` fails.
const INSPECTING: &[(&str, &str)] = &[
    (BEACH, "--db sand get key001"),
    (BEACH, "--db sand scan"),
    (BEACH, "--db sand keys key*"),
    (BEACH, "wal sand"),
    (BEACH, "sst sand"),
    (BEACH, "manifest sand"),
    (BEACH, "--db sand exists key001"),
    (BEACH, "--db sand ttl key001"),
    (BEACH, "--db sand keyspaces"),
    (BEACH, "--db sand dump"),
    (BEACH, "--db sand changes"),
    (BEACH, "--db sand lsm"),
    (BEACH, "--db sand stats"),
    (BEACH, "--db sand stats --watch 0.01 --count 1"),
    (BEACH, "--db sand check"),
    (BEACH, "--db sand check --coverage"),
    (BEACH, "--db sand find key001"),
    (BEACH, "--db sand rewind key001 --to-seq 0"),
    (BEACH, "--db sand explain get key001"),
    (BEACH, "--db sand du"),
    (BEACH, "--db sand du --by-prefix 4"),
    (BEACH, "diff sand sand"),
    (BEACH, "--db sand repair"),
    (BEACH, "--db sand repair -o repaired --wait 0"),
    (WAL, "sand"),
    (WAL, "--ops sand"),
    (WAL, "--old sand"),
    (WAL, "salvage LOG -o salvaged.wal"),
    (WAL, "at LOG 70"),
    (SST, "sand"),
    (SST, "--entries sand"),
    (SST, "at TABLE 70"),
    (SST, "get TABLE key001"),
    (SST, "histogram TABLE"),
    (SST, "doctor TABLE"),
    (SST, "doctor TABLE --write-fixed fixed.sst"),
    (MANIFEST, "sand"),
    (MANIFEST, "--at 3 sand"),
    (MANIFEST, "lsm sand"),
    (MANIFEST, "file 7 sand"),
    (MANIFEST, "diff 1 3 sand"),
    (MANIFEST, "summarize sand"),
    (MANIFEST, "check sand"),
    (MANIFEST, "at EDITS 70"),
    (MANIFEST, "html sand -o page.html"),
];

/// The commands that a tool's help lists.
fn commands(beach: &TestDir, tool: &str) -> BTreeSet<String> {
    let help = beach.tool(tool, &["--help"]).out;
    crate::cli::help::listed_commands(&help).into_iter().map(str::to_owned).collect()
}

/// Content, size, inode and times of every file, and of the directory.
fn dir_state(dir: &Path) -> BTreeMap<String, (Vec<u8>, [i64; 6])> {
    let of = |path: &Path| {
        let meta = fs::metadata(path).expect("metadata");
        let times = [meta.mtime(), meta.mtime_nsec(), meta.ctime(), meta.ctime_nsec()];
        let bytes = if meta.is_file() { fs::read(path).expect("bytes") } else { Vec::new() };
        (bytes, [meta.ino() as i64, meta.size() as i64, times[0], times[1], times[2], times[3]])
    };
    let mut state = BTreeMap::from([(".".to_owned(), of(dir))]);
    for entry in fs::read_dir(dir).expect("a directory") {
        let entry = entry.expect("an entry");
        state.insert(entry.file_name().into_string().expect("a name"), of(&entry.path()));
    }
    state
}

/// Runs all commands of [`INSPECTING`], and asserts that none changes the store. Returns how many
/// ran.
fn run_inspecting_commands(beach: &TestDir, has_writer: bool) -> usize {
    let file = |part: &str| format!("sand/{}", beach.names(part).first().expect("a file"));
    let before = dir_state(&beach.db());
    let mut ran = 0;
    for (tool, line) in INSPECTING {
        let first = line.split(' ').next().unwrap_or_default();
        let is_command = !first.starts_with("--") && first != "sand";
        if is_command && !commands(beach, tool).contains(first) {
            continue;
        }
        let line = line.replace("LOG", &file(".wal")).replace("TABLE", &file(".sst"));
        let line = line.replace("EDITS", &file("MANIFEST-"));
        let words: Vec<&str> = line.split(' ').collect();
        let run = beach.tool(tool, &words);
        if run.err.contains("not there yet") {
            continue;
        }
        // A repaired copy would lack the writer's later writes.
        let statuses = if has_writer && line.contains("repair -o") { 4..=4 } else { 0..=1 };
        assert!(statuses.contains(&run.code), "{tool} {line}: {} {}", run.code, run.err);
        assert_eq!(dir_state(&beach.db()), before, "{tool} {line} changed something");
        ran += 1;
    }
    ran
}

/// Runs every tool on an idle store that a writer holds open, and then on a closed store in a
/// read-only directory. No tool waits for the lock, or changes the content, size or times of a file
/// or of the directory.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn inspection_changes_nothing_and_needs_no_lock() {
    let beach = TestDir::busy();
    let writer = Db::open(beach.db()).expect("a writer");
    writer.put("key001", "newest").expect("put");
    let ran = run_inspecting_commands(&beach, true);
    assert!(ran >= 20, "only {ran} commands ran");
    writer.close().expect("close");

    let allow = |mode| {
        for name in beach.names("") {
            let file = fs::Permissions::from_mode(mode & 0o666);
            fs::set_permissions(beach.db_path(&name), file).expect("permissions");
        }
        let dir = fs::Permissions::from_mode(mode);
        fs::set_permissions(beach.db(), dir).expect("permissions");
    };
    for name in ["repaired", "salvaged.wal", "fixed.sst", "page.html"] {
        let path = beach.root().join(name);
        let _ = if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) };
    }
    allow(0o555);
    let again = run_inspecting_commands(&beach, false);
    allow(0o755);
    assert_eq!(again, ran);
}

/// Every command in the tools' help is in either `INSPECTING` or `NOT_INSPECTING`.
#[test]
fn every_inspecting_command_is_tested() {
    let beach = TestDir::sand();
    let mut seen = 0;
    for tool in [BEACH, WAL, SST, MANIFEST] {
        let tried: BTreeSet<&str> = INSPECTING
            .iter()
            .filter(|(of, _)| *of == tool)
            .flat_map(|(_, line)| line.split(' '))
            .collect();
        for command in commands(&beach, tool) {
            let known =
                tried.contains(command.as_str()) || NOT_INSPECTING.contains(&command.as_str());
            assert!(known, "{tool} {command} is not in the table of tools that look");
            seen += 1;
        }
    }
    assert!(seen > 20, "{seen}");
}
