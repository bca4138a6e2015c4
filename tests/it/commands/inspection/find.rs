//! `beach find`.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use beachdb::format::block::{BlockKind, Compression, Sealer};
use beachdb::inspect::table::{TableItem, read_table};
use beachdb::inspect::wal::{WalItem, read_wal};
use beachdb::table::read_footer;
use beachdb::vfs::os::OsVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Db, Durability, Error, Options, SeqNo, WriteBatch};
use serde_json::Value;

use crate::stores::random::{History, KEYS, bytes, key};
use crate::support::{BEACH, TestDir, by_tier};

/// Reads each file of the store separately, and returns every version as its key, sequence number
/// and file name. A version in a WAL is included only if no SSTable has it.
fn versions_in_files(beach: &TestDir) -> BTreeSet<(Vec<u8>, u64, String)> {
    let mut versions = BTreeSet::new();
    let open = |name: &str| OsVfs.open(&beach.db_path(name), Access::Read).expect("open");
    for name in beach.names(".sst") {
        read_table::<Error>(&*open(&name), true, &mut |item| {
            if let TableItem::Entry(entry) = item {
                versions.insert((entry.key.to_vec(), entry.trailer.seqno().0, name.clone()));
            }
            Ok(())
        })
        .expect("the table");
    }

    let in_tables: BTreeSet<_> = versions.iter().map(|(_, seqno, _)| *seqno).collect();
    for name in [beach.names(".wal"), beach.names(".wal.old")].concat() {
        read_wal::<Error>(&*open(&name), &Default::default(), &mut |item| {
            if let WalItem::Frame(frame) = item {
                for (seqno, op) in frame.content.ops().filter(|it| !in_tables.contains(&it.0.0)) {
                    versions.insert((op.key().to_vec(), seqno.0, name.clone()));
                }
            }
            Ok(())
        })
        .expect("the log");
    }

    versions
}

fn file_name(found: &Value) -> String {
    let path = found["path"].as_str().expect("a path");
    path.rsplit('/').next().expect("a name").to_owned()
}

/// For random histories, `find` gives the same result as reading each file separately. Each version
/// matches an operation of the history, and the versions marked as returned are the pairs of the
/// model.
#[test]
fn every_version_is_found_in_its_file() {
    let mut shadowed = 0;
    for seed in 0..by_tier(2, 6) {
        let history = History::of(seed);
        let ran = history.beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", ""]);
        assert_eq!(ran.code, 0, "{}", ran.err);
        ran.assert_valid("find");

        let found = ran.of_kind("found");
        let mut returned = std::collections::BTreeMap::new();
        let mut places = BTreeSet::new();
        let mut last: Option<(Vec<u8>, std::cmp::Reverse<u64>)> = None;
        for version in &found {
            let (key, seqno) = (bytes(version, "key"), version["seqno"].as_u64().expect("seqno"));
            let (made, value) = &history.ops[&SeqNo(seqno)];
            assert_eq!(*made, key, "{version}");
            assert_eq!(version["kind"], if value.is_some() { "put" } else { "del" });
            let size = value.as_ref().map_or(0, Vec::len) as u64;
            assert_eq!(version["value_size"], size, "{version}");

            if version["fate"] == "returned" {
                assert!(returned.insert(key.clone(), value.clone().expect("a value")).is_none());
            }

            places.insert((key.clone(), seqno, file_name(version)));
            let place = (key, std::cmp::Reverse(seqno));
            assert!(last.is_none_or(|last| last <= place), "out of order: {version}");
            last = Some(place);
        }

        assert_eq!(returned, history.pairs, "seed {seed}");
        assert_eq!(places, versions_in_files(&history.beach), "seed {seed}");
        assert_eq!(places.len(), found.len());
        shadowed += found.iter().filter(|version| version["fate"] == "shadowed").count();
    }

    // In a single history, compactions may have dropped all shadowed versions.
    assert!(shadowed > 0);
}

/// Searching for one key gives the same versions as searching for all keys, also if the key is a
/// prefix of others. A key that never existed is not found.
#[test]
fn a_search_for_one_key_agrees_with_a_search_for_all() {
    let history = History::of(11);
    let run = |words: &[&str]| {
        history
            .beach
            .tool(BEACH, &[&["--db", "sand", "--json", "--enc", "hex", "find"], words].concat())
    };
    let all = run(&["--prefix", ""]).of_kind("found");
    for n in (0..KEYS).step_by(7) {
        let key = key(n);
        let ran = run(&[&hex::encode(&key)]);
        let expected: Vec<&Value> = all.iter().filter(|it| bytes(it, "key") == key).collect();
        assert_eq!(ran.code, i32::from(expected.is_empty()), "{}", ran.err);
        assert_eq!(ran.of_kind("found").iter().collect::<Vec<_>>(), expected);
    }
    let prefix = run(&["--prefix", &hex::encode("beach0")]).of_kind("found");
    let expected = all.iter().filter(|it| bytes(it, "key").starts_with(b"beach0")).count();
    assert!(expected > 0 && prefix.len() == expected);
    assert_eq!(run(&["00"]).code, 1);
    assert_eq!(history.beach.tool(BEACH, &["--db", "sand", "find", ""]).code, 1);
}

/// The text output has one line per version, with its kind, size, status and location.
#[test]
fn each_line_has_the_location_of_its_version() {
    let beach = TestDir::busy();
    let ran = beach.tool(BEACH, &["--db", "sand", "find", "tide"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    let lines: Vec<&str> = ran.out.lines().collect();
    assert_eq!(lines.len(), 2, "{}", ran.out);
    assert!(
        lines[0].starts_with("tide\t#") && lines[0].contains("\tPUT\t3 bytes\treturned\tsand/")
    );
    assert!(
        lines[1].contains("\tshadowed\t") && lines[1].contains(" operation 0\twritten 20"),
        "{}",
        lines[1]
    );
    let old = beach.tool(BEACH, &["--db", "sand", "find", "key005"]);
    assert!(old.out.contains("\tDEL\t") && old.out.contains(".sst L"), "{}", old.out);
    assert!(old.out.contains("compaction, job ") || old.out.contains("flush, job "), "{}", old.out);
}

/// A data block has a flipped bit. The finding has the block's key range, and all other versions
/// are found.
#[test]
fn a_corrupt_block_is_reported_and_the_rest_is_found() {
    let history = History::of(0);
    let beach = &history.beach;
    let table = beach.names(".sst").pop().expect("a table");
    let whole = beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", ""]);

    beach.change(&table, |bytes| bytes[20] ^= 4);
    let ran = beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", ""]);
    assert_eq!(ran.code, 3, "{}", ran.err);
    ran.assert_valid("find");

    let findings = ran.of_kind("finding");
    assert_eq!(findings.len(), 1);
    assert_eq!((&findings[0]["code"], &findings[0]["offset"]), (&"BT005".into(), &0.into()));

    let (first, last) = (bytes(&findings[0], "first"), bytes(&findings[0], "last"));
    let (found, all) = (ran.of_kind("found"), whole.of_kind("found"));
    // A retained WAL may still have the versions of the corrupt block.
    let counted =
        |all: &[Value]| all.iter().filter(|it| !file_name(it).ends_with(".wal.old")).count();
    assert!(counted(&found) < counted(&all) && !found.is_empty());
    for version in all.iter().filter(|version| !locations(&found).contains(&location(version))) {
        let key = bytes(version, "key");
        assert!(file_name(version) == table && first <= key && key <= last, "{version}");
    }

    let text = beach.tool(BEACH, &["--db", "sand", "find", "--prefix", ""]);
    assert_eq!((text.code, text.out.lines().count()), (3, found.len()));
    assert!(text.err.contains("BT005"), "{}", text.err);
}

fn location(version: &Value) -> (String, u64, u64) {
    let number = |name: &str| version[name].as_u64().expect("a number");
    (file_name(version), number("offset"), number("seqno"))
}

fn locations(found: &[Value]) -> BTreeSet<(String, u64, u64)> {
    found.iter().map(location).collect()
}

/// Creates a store with one SSTable, and returns it with the SSTable's name.
fn one_table() -> (TestDir, String) {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    for n in 0..50 {
        db.put(format!("key{n:02}"), "sand").expect("put");
    }
    db.flush().expect("flush");
    db.close().expect("close");
    let table = beach.names(".sst").pop().expect("a table");
    (beach, table)
}

/// Overwrites the bits of the Bloom filter with zeros. Corrects its checksum if `sealed` is set.
fn empty_filter(beach: &TestDir, table: &str, sealed: bool) {
    let file = OsVfs.open(&beach.db_path(table), Access::Read).expect("open");
    let (footer, _) = read_footer(&*file).expect("a footer");
    beach.change(table, |bytes| {
        let (start, size) = (footer.filter.offset as usize, footer.filter.size as usize);
        let mut content = bytes[start..start + size - 12].to_vec();
        content[8..].fill(0);
        let mut block = Vec::new();
        let mut sealer = Sealer::new(footer.id, Compression::None);
        sealer.seal(&mut block, BlockKind::Filter, &content, footer.filter.offset);
        let end = if sealed { size } else { size - 12 };
        bytes[start..start + end].copy_from_slice(&block[..end]);
    });
}

/// A version is found even if the Bloom filter is corrupt, or intact but wrong. In the second case
/// the version is marked as hidden. `get` confirms that when it uses the filters, which it does for
/// more than 20 keys.
#[test]
fn find_does_not_trust_the_bloom_filter() {
    let (beach, table) = one_table();
    empty_filter(&beach, &table, false);
    let ran = beach.tool(BEACH, &["--db", "sand", "--json", "find", "key07"]);
    assert_eq!((ran.code, &ran.of_kind("finding")[0]["code"]), (3, &"BT003".into()), "{}", ran.err);
    assert_eq!(ran.of_kind("found").len(), 1);
    let (beach, table) = one_table();
    empty_filter(&beach, &table, true);
    let ran = beach.tool(BEACH, &["--db", "sand", "--json", "find", "key07"]);
    ran.assert_valid("find");
    assert_eq!((ran.code, &ran.of_kind("finding")[0]["code"]), (3, &"BT009".into()), "{}", ran.err);
    assert_eq!(ran.of_kind("found")[0]["fate"], "hidden");
    let get = |keys: &[&str]| beach.tool(BEACH, &[&["--db", "sand", "get"], keys].concat()).code;
    assert_eq!((get(&["key07"; 21]), get(&["key07"; 20])), (1, 0));
}

/// If the footer is corrupt, the SSTable is read with its metadata from the manifest.
#[test]
fn a_corrupt_footer_hides_nothing() {
    let (beach, table) = one_table();
    beach.change(&table, |bytes| {
        let end = bytes.len();
        bytes[end - 30..end].fill(0xaa);
    });
    let ran = beach.tool(BEACH, &["--db", "sand", "--json", "find", "--prefix", "key"]);
    assert_eq!((ran.code, &ran.of_kind("finding")[0]["code"]), (3, &"BT001".into()), "{}", ran.err);
    assert_eq!(ran.of_kind("found").len(), 50);
}

/// The versions of an SSTable that is not in the manifest are shown, but marked as dead.
#[test]
fn orphans_are_shown_as_dead() {
    let (beach, table) = one_table();
    fs::copy(beach.db_path(&table), beach.db_path("000099.sst")).expect("copy");
    let ran = beach.tool(BEACH, &["--db", "sand", "--json", "find", "key07"]);
    assert_eq!(ran.code, 0, "{}", ran.err);
    ran.assert_valid("find");
    let found = ran.of_kind("found");
    let fates: Vec<(String, &Value)> =
        found.iter().map(|it| (file_name(it), &it["fate"])).collect();
    assert!(fates.contains(&(table, &"returned".into())), "{fates:?}");
    assert!(fates.contains(&("000099.sst".to_owned(), &"dead".into())), "{fates:?}");
    assert!(found.iter().any(|it| it["dead"] == "orphan"));
}

/// A record that no sync promise covers is overwritten with zeros, as a crash may do. All later
/// records are shown as dead, and recovery ignores them too.
#[test]
fn records_after_a_torn_tail_are_dead() {
    let beach = TestDir::sand();
    let db = Db::open(beach.db()).expect("open");
    for n in 0..6 {
        let mut batch = WriteBatch::new();
        batch.put("tide", format!("height {n}").repeat(300));
        db.write(batch, Durability::Buffered).expect("write");
    }
    drop(db);

    let wal = beach.names(".wal").pop().expect("a log");
    let find = || beach.tool(BEACH, &["--db", "sand", "--json", "find", "tide"]);
    let whole = find().of_kind("found");
    assert!(whole.len() == 6 && whole[0]["fate"] == "returned");

    let hole = &whole[2];
    let number = |name: &str| hole[name].as_u64().expect("a number") as usize;
    let (start, size) = (number("offset"), number("size"));
    beach.change(&wal, |bytes| bytes[start..start + size].fill(0));

    let ran = find();
    ran.assert_valid("find");
    let findings = ran.of_kind("finding");
    assert_eq!((ran.code, &findings[0]["severity"]), (0, &"notice".into()), "{}", ran.err);
    let fates: Vec<Value> = ran.of_kind("found").iter().map(|it| it["fate"].clone()).collect();
    assert_eq!(fates, ["dead", "dead", "returned", "shadowed", "shadowed"]);
    assert_eq!(ran.of_kind("found")[0]["dead"], "behind_tail");

    let value = Db::open_read_only(beach.db()).expect("open").get("tide").expect("get");
    assert_eq!(value.as_deref(), Some("height 2".repeat(300).as_bytes()));
}

/// While a writer flushes and compacts continuously, the tools report no corruption, and always
/// find an existing key.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_concurrent_writer_does_not_disturb_the_tools() {
    let beach = TestDir::sand();
    let options = Options::new().memtable_size(8 << 10).log_size(4 << 10).table_size(4 << 10);
    let db = options.open(beach.db()).expect("open");
    db.put("anchor", "0").expect("put");

    // The writer's work beside each command is limited. A slow command would otherwise give the next
    // one more files and a longer history to read, and so on.
    let write_until = |is_done: &AtomicBool| {
        for n in (0..1000).take_while(|_| !is_done.load(Ordering::Relaxed)) {
            let mut batch = WriteBatch::new();
            batch.put(format!("key{:03}", n * 7 % 500), "sand".repeat(20)).put("anchor", "1");
            db.write(batch, Durability::Buffered).expect("write");
        }
        db.wait_for_compactions().expect("the compactions");
    };
    write_until(&AtomicBool::new(false));

    for _ in 0..8 {
        for (words, codes) in [
            (&["find", "anchor"][..], &[0][..]),
            (&["find", "--prefix", "key"], &[0]),
            (&["du"], &[0]),
            (&["explain", "get", "anchor"], &[0]),
            (&["diff", "sand", "sand"], &[0, 1]),
        ] {
            let is_done = AtomicBool::new(false);
            let ran = std::thread::scope(|scope| {
                scope.spawn(|| write_until(&is_done));
                let ran = beach.tool(BEACH, &[&["--db", "sand", "--json"], words].concat());
                is_done.store(true, Ordering::Relaxed);
                ran
            });
            assert!(codes.contains(&ran.code), "{words:?} {}: {}", ran.code, ran.err);
            assert_eq!(ran.of_kind("summary").len(), 1);
            let corruption =
                ran.of_kind("finding").into_iter().find(|it| it["severity"] == "damage");
            assert_eq!(corruption, None, "{words:?}");
        }
    }
}

/// For an unknown keyspace, `find` prints an error with the nearest existing name. The store's
/// internal keys are not among the prefixes that `du` lists.
#[test]
fn a_missing_keyspace_is_reported() {
    let beach = TestDir::sand();
    for keyspace in ["audit", "prices"] {
        assert_eq!(beach.tool(BEACH, &["--db", "sand", "--in", keyspace, "put", "a", "1"]).code, 0);
    }
    let ran = beach.tool(BEACH, &["--db", "sand", "--in", "audti", "find", "a"]);
    assert_eq!((ran.code, ran.out.as_str()), (2, ""));
    assert_eq!(ran.err, "error: the store has no keyspace audti; the nearest name is audit\n");
    let ran = beach.tool(BEACH, &["--db", "sand", "du", "--by-prefix", "5"]);
    let rows = ran.out.lines().skip(1).filter_map(|line| line.split('\t').next_back());
    assert_eq!(rows.collect::<Vec<_>>(), ["[audit] a", "[prices] a"], "{}", ran.out);
}
