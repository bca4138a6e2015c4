//! Runs the tools on stores that LevelDB and its ports wrote: `fixtures/leveldb`.
#![allow(clippy::disallowed_methods, reason = "these tests copy and damage other programs' files")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use beachdb::foreign::store::ForeignStore;
use beachdb::inspect::versions::VersionQuery;
use beachdb::vfs::sim::SimVfs;

use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir, by_tier};

/// For each fixture, the number of pairs that its own engine lists, and their [`digest`].
const LISTED: [(&str, usize, u32); 9] = [
    ("history", 1912, 0xd8ee_f376),
    ("reverse", 700, 0xfd42_d4c7),
    ("pieces", 6, 0x0b15_67dd),
    ("minecraft", 718, 0x079f_6347),
    ("chromium", 84, 0x397d_6e81),
    ("small", 291, 0xa4c9_0bd2),
    ("go", 120, 0x47e9_5660),
    ("java", 120, 0x47e9_5660),
    ("repacked", 100, 0x1112_6ca9),
];

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/leveldb").join(name)
}

fn files(dir: &Path) -> impl Iterator<Item = PathBuf> + use<> {
    fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("an entry").path())
}

impl TestDir {
    /// Creates a directory whose store is a copy of a fixture.
    pub(super) fn copy_of(name: &str) -> TestDir {
        let copy = TestDir::new();
        fs::create_dir(copy.db()).expect("a directory");
        for file in files(&fixture(name)) {
            fs::copy(&file, copy.db().join(file.file_name().expect("a name"))).expect("a copy");
        }
        copy
    }

    pub(super) fn db_files(&self) -> impl Iterator<Item = PathBuf> + use<> {
        files(&self.db())
    }

    /// Runs a tool on the store, with arguments that single spaces separate.
    pub(super) fn tool_line(&self, tool: &str, line: &str, input: &str) -> RunResult {
        let mut command = self.command(tool);
        command.env("BEACH_DB", "db").args(line.split(' ')).write_stdin(input);
        RunResult::of(&mut command).without_signal()
    }

    pub(super) fn beach_line(&self, line: &str) -> RunResult {
        self.tool_line("beach", line, "")
    }

    /// Runs a scan, and returns the number of pairs and the CRC-32 of a line for each: the key and
    /// the value's CRC-32, both in hexadecimal.
    pub(super) fn digest(&self, options: &str) -> (usize, u32) {
        let RunResult { code: status, out, err, .. } =
            self.beach_line(&format!("scan --enc hex{options}"));
        assert_eq!(status, 0, "{err}");
        let line = |pair: &str| {
            let (key, value) = pair.split_once('\t').expect("a pair");
            format!("{key}\t{:08x}\n", crc32fast::hash(&hex::decode(value).expect("hex")))
        };
        (out.lines().count(), crc32fast::hash(out.lines().map(line).collect::<String>().as_bytes()))
    }
}

/// Returns the CRC-32 of a listing with one line per pair. A line has the key in hexadecimal and
/// the CRC-32 of the value.
fn digest(scanned: &str) -> u32 {
    let line = |pair: &str| {
        let (key, value) = pair.split_once('\t').expect("a pair");
        format!("{key} {:08x}\n", crc32fast::hash(&hex::decode(value).expect("hexadecimal")))
    };
    crc32fast::hash(scanned.lines().map(line).collect::<String>().as_bytes())
}

/// The listing matches with and without CURRENT, forwards and backwards, and after a dump is loaded
/// into a new store.
#[test]
fn every_dialect_is_listed_as_its_engine_lists_it() {
    for (name, count, listed) in LISTED.into_iter().step_by(by_tier(4, 1)) {
        let store = TestDir::copy_of(name);
        let has_current = store.db_path("CURRENT").exists();
        let RunResult { code: status, out: pairs, err: said, .. } =
            store.beach_line("--enc hex scan --trust-comparator");
        let expected = if has_current { 0 } else { 3 };
        assert_eq!(
            (status, pairs.lines().count(), digest(&pairs)),
            (expected, count, listed),
            "{name}: {said}"
        );
        assert_eq!(said.contains("uses the comparator"), name == "reverse", "{name}: {said}");

        assert_eq!(store.beach_line("check").code, expected, "{name}");
        assert!(
            store.beach_line("--enc hex scan --reverse").out.lines().rev().eq(pairs.lines()),
            "{name}"
        );

        let dump = store.beach_line("dump --trust-comparator").out;
        let loaded = store.tool_line("beach", "--db new load --no-sync --lenient -", &dump).code;
        assert_eq!(loaded, if has_current { 0 } else { 6 }, "{name}");
        let RunResult { code: status, out: differences, .. } =
            store.beach_line("diff db new --trust-comparator");
        assert_eq!((status, &*differences), (expected, ""), "{name}");

        if has_current {
            fs::remove_file(store.db_path("CURRENT")).expect("removed");
            let RunResult { code: status, out: again, .. } = store.beach_line("--enc hex scan");
            assert!(status == 3 && again == pairs, "{name} without CURRENT");
        }
    }
}

/// Gets and range scans agree with the full listing. The keys come from all over each store, and
/// include keys that begin with `ff ff`.
#[test]
fn single_keys_and_ranges_agree_with_the_list() {
    for name in ["history", "reverse", "minecraft"] {
        let store = TestDir::copy_of(name);
        let listed = store.beach_line("--enc hex scan").out;
        let all: Vec<_> = listed.lines().filter_map(|line| line.split_once('\t')).collect();
        let (keys, values): (Vec<_>, Vec<_>) = all.iter().rev().step_by(97).copied().unzip();
        assert!(name != "minecraft" || keys[0].starts_with("ffff"));
        let RunResult { code: status, out: got, .. } =
            store.beach_line(&format!("--enc hex --trust-comparator get {}", keys.join(" ")));
        assert_eq!((status, got.lines().collect()), (0, values), "{name}");
        assert_eq!(
            store.beach_line(&format!("--enc hex --trust-comparator exists {}00", keys[1])).code,
            1
        );
        let range =
            store.beach_line(&format!("--enc hex scan --from {} --to {}", keys[2], keys[0])).out;
        assert!(range.lines().eq(listed.lines().skip(all.len() - 195).take(194)), "{name}");
        assert_eq!(store.beach_line("--in other scan --count").code, 2);
    }
}

#[test]
fn no_command_changes_the_store_and_writes_suggest_a_migration() {
    assert_no_command_changes("small", "MANIFEST-000008");
}

/// Asserts that no command changes the bytes or the three timestamps of any file, or the entries or
/// the change time of the directory.
pub(super) fn assert_no_command_changes(name: &str, manifest: &str) {
    for lost in [&[][..], &["CURRENT", manifest]] {
        let store = TestDir::copy_of(name);
        for name in lost {
            fs::remove_file(store.db_path(name)).expect("removed");
        }

        let content = || -> BTreeMap<_, _> {
            files(&store.db()).map(|it| (it.clone(), fs::read(it).expect("a file"))).collect()
        };
        let before = content();

        let long_ago = fs::FileTimes::new().set_accessed(std::time::UNIX_EPOCH);
        for path in before.keys() {
            fs::File::open(path).and_then(|file| file.set_times(long_ago)).expect("times");
        }
        let times = || -> Vec<_> {
            let of = |path: &PathBuf| {
                let it = fs::metadata(path).expect("a file");
                (it.is_file().then(|| it.atime()), it.modified().ok(), it.ctime(), it.ctime_nsec())
            };
            before.keys().chain([&store.db()]).map(of).collect()
        };
        let old_times = times();

        for line in [
            "scan",
            "get k00003",
            "exists k00003",
            "find k00003",
            "dump",
            "diff db db",
            "du",
            "check",
            "lsm",
            "stats",
            "keyspaces",
        ] {
            let RunResult { code: status, out: printed, err: said, .. } =
                store.beach_line(&format!("--json {line}"));
            assert_eq!(status, if lost.is_empty() { 0 } else { 3 }, "{line}: {said}");
            assert!(status != 0 || !printed.is_empty(), "{line} printed nothing");
            assert_valid(line.split(' ').next().expect("a command"), &printed);
            assert!(!(printed + &said).contains("repair"), "{line}: {said}");
        }

        for line in [
            "put a b",
            "del x",
            "incr n",
            "load -",
            "apply -",
            "flush",
            "compact",
            "repair",
            "repair -o new",
            "checkpoint new",
            "keyspaces --drop default",
            "ttl x",
            "explain get x",
            "check --coverage",
            "stats --watch",
        ] {
            let RunResult { code: status, out: printed, err: said, .. } = store.beach_line(line);
            assert_eq!((status, &*printed), (5, ""), "{line}: {said}");
            assert!(said.contains("beach --db db dump | beach --db NEW load -"), "{line}: {said}");
        }

        if cfg!(target_os = "linux") {
            assert_eq!(times(), old_times);
        }
        assert_eq!(content(), before);
    }
}

/// Each case has a file, its corruption, and the expected exit status, number of surviving pairs
/// and finding.
#[test]
fn corruption_is_reported_and_the_rest_is_read() {
    type Corrupt = fn(&mut Vec<u8>);
    let cases: [(&str, Corrupt, i32, usize, &str); 9] = [
        (
            "000005.ldb",
            |it| it[2048..2560].fill(0),
            3,
            263,
            "BT005 corruption L2 db/000005.ldb@0x67b+539",
        ),
        ("000005.ldb", |it| it.truncate(6802), 3, 291, "BT011"),
        ("000005.ldb", |it| it[7300..7400].fill(7), 3, 291, "BT004"),
        ("000009.ldb", Vec::clear, 3, 301, "BT011"),
        ("000010.log", |it| it[200] ^= 4, 3, 291, "BW002 corruption db/000010.log@0xbe+38"),
        ("000010.log", |it| it.truncate(601), 0, 290, "BW011"),
        ("000010.log", |it| it.extend([0; 40_000]), 0, 291, "no corruption"),
        ("MANIFEST-000008", |it| it[20] ^= 5, 3, 291, "BM004"),
        ("MANIFEST-000008", |it| it.truncate(112), 3, 291, "BM007"),
    ];

    for (name, corrupt, status, left, finding) in cases {
        let store = TestDir::copy_of("small");
        store.change(name, corrupt);
        let (scanned, checked) = (store.beach_line("scan --count"), store.beach_line("check"));
        assert_eq!(
            (scanned.code, scanned.out, checked.code),
            (status, format!("{left}\n"), status),
            "{finding}"
        );
        assert!(checked.out.contains(finding), "{finding}: {}", checked.out);
    }

    for (name, finding) in [("000005.ldb", "BT013"), ("000010.log", "BW013")] {
        let store = TestDir::copy_of("small");
        fs::remove_file(store.db_path(name)).expect("removed");
        let RunResult { code: status, err: said, .. } = store.beach_line("get k00003");
        assert!(status == 3 && said.contains(finding), "{said}");
    }
}

/// Key, sequence number and value.
type ListedVersion = (Vec<u8>, String, Vec<u8>);

/// Returns all versions in the store, and whether any finding was reported.
fn versions(files: &BTreeMap<PathBuf, Vec<u8>>) -> (BTreeSet<ListedVersion>, bool) {
    let vfs = SimVfs::new();
    for (path, bytes) in files {
        vfs.install(path, bytes).expect("a file");
    }
    let store = ForeignStore::open(&vfs, &fixture("small")).expect("a store");
    let wanted = VersionQuery { values: true, ..VersionQuery::default() };
    let (mut versions, mut all) = (store.versions(wanted).expect("versions"), BTreeSet::new());
    while let Some(it) = versions.next().expect("a version") {
        all.insert((it.key.to_vec(), it.seqno.to_string(), it.value.to_vec()));
    }
    (all, !versions.take_findings().is_empty())
}

/// Corrupts positions all over every file. A flipped bit loses nothing. Eight garbled bytes lose at
/// most two blocks, even in an SSTable without a footer. No version is invented, and every loss is
/// reported.
#[test]
fn no_corruption_invents_a_version_or_loses_one_silently() {
    let sound: BTreeMap<_, _> =
        files(&fixture("small")).map(|it| (it.clone(), fs::read(it).expect("a file"))).collect();
    let (all, _) = versions(&sound);

    for (path, bytes) in &sound {
        for (at, how) in
            (0..bytes.len()).step_by(bytes.len() / by_tier(7, 90) + 1).zip((0..3).cycle())
        {
            let mut bytes = bytes.clone();
            match how {
                0 => bytes[at] ^= 1 << (at % 8),
                _ => {
                    for byte in bytes.iter_mut().skip(at).take(8) {
                        *byte ^= 0xa5;
                    }
                }
            }
            bytes.truncate(bytes.len() - usize::from(how == 2));

            let mut files = sound.clone();
            files.insert(path.clone(), bytes);

            let (found, is_reported) = versions(&files);
            let lost_max = if how == 0 { 0 } else { 80 };
            let place = format!("{}@{at}, {how}: {} left", path.display(), found.len());
            assert!(found.is_subset(&all) && found.len() + lost_max >= all.len(), "{place}");
            assert!(is_reported || found == all, "{place}");
        }
    }
}

/// The flipped bits are in a data block, its checksum, the Bloom filter and the index.
#[test]
fn a_flipped_bit_is_repaired_in_a_copy() {
    let store = TestDir::copy_of("small");
    store.change("000005.ldb", |it| {
        for at in [1928, 0x67b - 2, 6900, 7330] {
            it[at] ^= 4;
        }
    });
    let RunResult { code: status, out: printed, .. } =
        store.tool_line("beach-sstDump", "--json doctor db/000005.ldb --write-fixed fixed", "");
    assert_valid("sstDump-doctor", &printed);
    assert_eq!((status, printed.matches("flipped_bit").count()), (0, 4), "{printed}");
    assert_eq!(
        fs::read(store.root().join("fixed")).ok(),
        fs::read(fixture("small/000005.ldb")).ok()
    );
}

/// `--decode` shows all 81 items of Chromium's local storage as text. The JSON output also has the
/// raw bytes.
#[test]
fn local_storage_is_decoded() {
    let store = TestDir::copy_of("chromium");
    let listed = store.beach_line("scan --prefix _ --decode chromium").out;
    let is_text = |it: &&str| it.starts_with("http://127.0.0.1:8571 ") && !it.contains(r"\x0");
    assert_eq!(listed.lines().filter(is_text).count(), 81, "{listed}");
    let key = r"_http://127.0.0.1:8571\x00\x01note1";
    let decoded = r#""decoded_key":"http://127.0.0.1:8571 note1","decoded":"Ebbe und Flut 1""#;
    for (command, flag) in [("get", "-q"), ("scan", "--prefix"), ("find", "--values")] {
        let printed = store
            .beach_line(&format!("--json --enc escape {command} {flag} {key} --decode chromium"))
            .out;
        assert_valid(command, &printed);
        assert!(printed.contains(decoded) && printed.contains(r"\u0000\u0001note1"), "{printed}");
    }
}

#[test]
fn keys_reads_a_leveldb_store_and_is_named_among_the_commands_that_do() {
    let store = TestDir::copy_of("small");
    let RunResult { code: status, out: printed, err: said, .. } =
        store.beach_line("keys k0000* --count");
    assert_eq!((status, &*printed), (0, "8\n"), "{said}");
    assert!(store.beach_line("ttl x").err.contains("with get, scan, keys"));
}
