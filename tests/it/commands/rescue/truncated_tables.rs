//! Truncated SSTables: `repair` saves every entry that the dump shows.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::inspect::repair;
use beachdb::inspect::table::{TableItem, read_table};
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::vfs::{Access, Vfs};
use beachdb::{Error, Options};

use crate::stores::history::{DIR, content_of};
use crate::stores::random::Pairs;
use crate::support::{BEACH, SST, TestDir, by_tier};

/// The directory for the repaired store.
const NEW: &str = "/beach/new";

/// Returns the pairs that the dump of an SSTable shows.
fn dumped_pairs(vfs: &SimVfs, table: &Path) -> Pairs {
    let mut pairs = Pairs::new();
    let file = vfs.open(table, Access::Read).expect("the table");
    let read = read_table::<Error>(&*file, true, &mut |item| {
        if let TableItem::Entry(entry) = item {
            pairs.insert(entry.key.to_vec(), entry.value.to_vec());
        }
        Ok(())
    });
    match read {
        Ok(_) => pairs,
        Err(Error::NotOurs { .. }) => Pairs::new(),
        Err(error) => panic!("{error}"),
    }
}

/// Truncates an SSTable at many lengths, mostly near its end, with and without a manifest. The
/// repaired store has exactly the pairs that the dump shows, and the loss is reported. The
/// exception is a single surviving block, which cannot be verified without a manifest.
#[test]
fn repair_saves_all_that_the_dump_shows_of_a_truncated_table() {
    let vfs = SimVfs::new();
    let db = Options::new().vfs(Arc::new(vfs.clone())).open(DIR).expect("open");
    for n in 0..600 {
        db.put(format!("key{n:04}"), format!("{n} {}", "sand".repeat(n % 9))).expect("put");
    }
    db.flush().expect("flush");
    let all = content_of(&db);
    db.close().expect("close");

    let is_table = |path: &PathBuf| path.extension().is_some_and(|it| it == "sst");
    let table = vfs.dump().into_keys().find(is_table).expect("a table");
    let size = vfs.read_file(&table).expect("the table").len();

    let (mut parts, mut none, mut in_first_block) = (0, 0, 0);
    for left in
        (0..size).step_by(by_tier(1999, 499)).chain((size - 200..size).step_by(by_tier(67, 7)))
    {
        for has_manifest in [true, false] {
            let disk = vfs.kill();
            disk.corrupt(&table, |bytes| bytes.truncate(left)).expect("the table");
            for path in
                disk.dump().into_keys().filter(|it| !has_manifest && it.extension().is_none())
            {
                disk.remove(&path).expect("gone");
            }

            let plan = repair::plan(&disk, Path::new(DIR), &mut |_| {}).expect("a plan");
            plan.apply(&disk, Path::new(NEW), &InlineRuntime::new(1)).expect("a repair");
            let options = Options::new().vfs(Arc::new(disk.clone())).create(false);
            let saved = content_of(&options.open(NEW).expect("what was made"));

            let case = format!("{left} of {size} bytes, manifest: {has_manifest}");
            let mut expected = dumped_pairs(&disk, &table);
            if in_first_block == 0 {
                in_first_block = expected.len();
            }
            if !has_manifest && expected.len() == in_first_block {
                expected.clear();
            }

            assert_eq!(saved, expected, "{case}");
            assert!(saved == all || !plan.losses.is_empty(), "{case}");
            parts += usize::from(!saved.is_empty() && saved != all);
            none += usize::from(saved.is_empty());
        }
    }

    assert!(none > 0 && parts > none, "{parts} {none}");
}

/// On the command line, `repair` reports the truncated part as the only loss, with its key range.
/// `find` reads as many entries as the dump does.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn only_the_truncated_part_is_lost() {
    let beach = TestDir::wal_of(3000);
    let db = Options::new().old_logs_size(0).open(beach.db()).expect("open");
    db.flush().and(db.close()).expect("flush");
    let name = beach.names(".sst").remove(0);
    beach.change(&name, |bytes| bytes.truncate(bytes.len() / 2));
    let dump = beach.tool(SST, &["--json", "--entries", &format!("sand/{name}")]);
    let entries = dump.of_kind("entry");
    let last = entries.last().expect("an entry")["key"].as_str().expect("a key").to_owned();
    let ran = beach.tool(BEACH, &["--db", "sand", "repair", "-o", "new", "--json"]);
    ran.assert_valid("repair");
    let losses = ran.of_kind("loss");
    assert_eq!((ran.code, losses.len()), (6, 1), "{}", ran.out);
    assert_eq!((&losses[0]["first"], &losses[0]["last"]), (&last.into(), &"key02999".into()));
    assert_eq!(losses[0]["ops"], 3000 - entries.len());
    for store in ["sand", "new"] {
        let found = beach.tool(BEACH, &["--db", store, "--json", "find", "--prefix", "key"]);
        let in_tables = found.of_kind("found").into_iter().filter(|it| it["dead"] != "old_log");
        assert_eq!(in_tables.count(), entries.len(), "{store}: {}", found.err);
    }
}
