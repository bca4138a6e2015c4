//! The default output of the dump programs: golden files hold the terminal views and the output in a pipe.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Db, Durability, Options, Result, WriteBatch};

use crate::cli::terminal;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare};

fn fixture(name: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures").join(name)
}

/// Runs a command line in `dir`, for a terminal of the given width.
fn run(dir: &Path, line: &str, columns: usize) -> RunResult {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    command.args(words).current_dir(dir).env("COLUMNS", columns.to_string());
    RunResult::of(&mut command)
}

/// Creates the store `db` on a simulated disk, whose ids and times are the same in every run, and
/// copies it to a real directory.
fn store(fill: fn(&Db) -> Result<()>) -> Result<TestDir> {
    let vfs = SimVfs::new();
    let options = Options::new().vfs(Arc::new(vfs.clone())).table_size(64 << 10);
    let db = options.runtime(Arc::new(InlineRuntime::new(1))).open("db")?;
    fill(&db)?;
    db.close()?;
    let place = TestDir::new();
    fs::create_dir(place.db()).expect("a directory");
    for (path, bytes) in vfs.dump() {
        fs::write(place.db().join(path.file_name().expect("a name")), bytes).expect("a file");
    }
    Ok(place)
}

fn few_writes(db: &Db) -> Result<()> {
    let users = db.keyspace("users")?;
    db.put("tide", "low at six")?;
    db.put(users.key("ada"), r#"{"name":"Ada Lovelace","city":"London","buckets":2}"#)?;
    let mut batch = WriteBatch::new();
    batch.put_with("seat:14", "ada", db.expiring_in(Duration::from_mins(90)));
    batch.delete("wind").delete_range("cart:1".."cart:5");
    db.write(batch, Durability::Sync).map(drop)
}

fn many_writes(db: &Db) -> Result<()> {
    let orders = db.keyspace("orders")?;
    for number in 0..6000_u64 {
        let mut batch = WriteBatch::new();
        let value = format!(r#"{{"total":{},"state":"paid"}}"#, number.pow(3) % 99_991);
        batch.put(orders.key(format!("order:{:05}", number * 7 % 5003)), value);
        db.write(batch, Durability::Buffered)?;
        match number {
            4999 => drop(
                db.compact("a".."z").and_then(|_| db.compact(orders.key("a")..orders.key("z")))?,
            ),
            1999 | 5999 => db.flush()?,
            _ => {}
        }
    }
    few_writes(db)
}

/// Writes keys as an application does: long ones that differ in the middle, binary ones, and CJK.
fn realistic_writes(db: &Db) -> Result<()> {
    let order = |number: u64| format!("tenant/acme-industries/orders/2026/{number:08}/document");
    let logins = db.keyspace("logins")?;
    let readings = db.keyspace("readings")?;

    for round in 0..2 {
        let mut batch = WriteBatch::new();
        for number in round * 3 + 1..round * 3 + 5 {
            batch.put(
                order(number * 17),
                format!(r#"{{"status":"paid","city":"Zürich","total":{number}}}"#),
            );
            let login = logins
                .key(format!("login:{:032x}", u128::from(number).wrapping_mul(u128::MAX / 7)));
            batch.put_with(
                login,
                format!("user:{number}"),
                db.expiring_in(Duration::from_hours(24)),
            );
            batch.put(readings.key(u128::from(number).to_be_bytes()), "21.5");
        }

        batch.put("city:東京", "open").delete_range(order(30)..order(40));
        db.write(batch, Durability::Sync)?;
        if round == 0 {
            db.flush()?;
        }
    }

    Ok(())
}

/// Returns the name of the store's first file with this extension.
fn first_file(dir: &Path, extension: &str) -> String {
    let names = fs::read_dir(dir).expect("a store").map(|it| it.expect("an entry").file_name());
    let names = names.map(|name| name.into_string().expect("text"));
    names.filter(|name| name.ends_with(extension)).min().expect("such a file")
}

/// Compares the terminal views of the store `name` in `dir` with a golden file.
fn assert_views(golden: &str, dir: &Path, name: &str, more: &[&str]) {
    let mut text = String::new();
    let dumps =
        ["beach-walDump", "beach-sstDump", "beach-manifest"].map(|it| format!("{it} {name}"));
    for columns in [80, 120] {
        for line in dumps.iter().map(String::as_str).chain(more.iter().copied()) {
            let ran = run(dir, &format!("{line} --pretty"), columns);
            for row in ran.text().lines() {
                assert!(row.chars().count() <= columns, "{line}: wider than {columns}: {row}");
            }
            text += &format!("$ {line}  # {columns} columns\n{}exit {}\n\n", ran.text(), ran.code);
        }
    }
    assert_golden(&format!("view-{golden}.txt"), &text);
}

/// Compares a text with a file of `fixtures/golden`.
fn assert_golden(name: &str, text: &str) {
    let path = fixture("golden").join(name);
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, text).expect("the golden file");
    }
    let expected = fs::read_to_string(path).unwrap_or_default();
    assert!(text == expected, "UPDATE_GOLDEN=1 rewrites {name}, which differs from:\n{text}");
}

#[test]
fn the_views_of_a_tiny_store_match_the_golden_file() -> Result<()> {
    let place = store(few_writes)?;
    assert_views("tiny", place.root(), "db", &["beach --db db find tide"]);
    Ok(())
}

#[test]
fn the_views_of_a_large_store_match_the_golden_file() -> Result<()> {
    let place = store(many_writes)?;
    let table = format!("beach-sstDump db/{}", first_file(&place.db(), ".sst"));
    let find = "beach --db db --in orders find order:0000 --prefix";
    assert_views("large", place.root(), "db", &[&table, find]);
    Ok(())
}

#[test]
fn the_views_of_a_realistic_store_match_the_golden_file() -> Result<()> {
    let place = store(realistic_writes)?;
    let table = format!("beach-sstDump db/{}", first_file(&place.db(), ".sst"));
    let more = [
        &table,
        "beach-sstDump --entries db",
        "beach-sstDump --prefix tenant/acme-industries/orders/2026/0000003 db",
        "beach-walDump --op del --old db",
        "beach-walDump --stats --old db",
        "beach-manifest --in logins db",
        "beach --db db find --values --prefix tenant/",
    ];
    assert_views("realistic", place.root(), "db", &more);
    Ok(())
}

#[test]
fn the_tour_and_the_reports_fit_a_terminal_of_80_columns() -> Result<()> {
    if !terminal::is_available() {
        return Ok(());
    }

    let place = store(realistic_writes)?;
    let key = "tenant/acme-industries/orders/2026/00000017/document";

    for line in
        ["tour", "explain", &format!("explain get {key}"), "lsm", "find --values --prefix t"]
    {
        let mut command = if line == "tour" || line == "explain" { bare() } else { place.beach() };
        command.args(line.split(' ')).envs([
            ("COLUMNS", "80"),
            ("NO_COLOR", "1"),
            ("LANG", "C.UTF-8"),
        ]);

        let (_, text) = terminal::run(command);
        let wide: Vec<_> = text.lines().filter(|row| row.trim_end().chars().count() > 80).collect();
        assert!(wide.is_empty() && text.lines().count() > 2, "{line}: {wide:#?}");
        if line == "tour" {
            assert!(text.contains("beach play") && !text.contains("columns are hidden"), "{text}");
        }
    }

    Ok(())
}

/// The store has long keys and values, and the second round adds corruption.
#[test]
fn a_hex_dump_shows_every_byte_of_its_file_within_80_columns() {
    if !terminal::is_available() {
        return;
    }
    let place = TestDir::with(&[(&"tide".repeat(30), &"low water ".repeat(30))]);
    place.run(["flush"]).expect(0);
    place.run(["put", &"crab".repeat(30), "sideways"]).expect(0);

    for status in [0, 3] {
        for (verb, name) in [("sst", "000004.sst"), ("wal", "000003.wal")] {
            let path = place.db().join(name);
            let mut bytes = std::fs::read(&path).expect("a file");
            if status == 3 {
                bytes[if verb == "sst" { 20 } else { 220 }] ^= 0xff;
                std::fs::write(&path, &bytes).expect("a file");
            }

            let mut command = bare();
            command.args([verb, "--hex", name]).current_dir(place.db());
            let piped = RunResult::of(&mut command).expect(status);
            command.envs([("COLUMNS", "80"), ("NO_COLOR", "1")]);
            let (_, shown) = terminal::run(command);

            let is_wide = |line: &&str| line.chars().count() > 80 && !line.starts_with("error");
            assert_eq!(shown.lines().find(is_wide), None);
            for (text, line_size) in [(piped.text(), 16), (&shown, 8)] {
                let dumped = dumped_bytes(text, line_size);
                assert_eq!(dumped, bytes[..dumped.len()], "{text}");
                assert!(bytes[dumped.len()..].iter().all(|byte| *byte == 0), "{text}");
            }
        }
    }
}

/// Returns the bytes of a hex dump, without the preallocated end of a WAL.
fn dumped_bytes(dump: &str, line_size: usize) -> Vec<u8> {
    let lines = dump.lines().filter(|line| line.starts_with(" 0x"));
    let digits =
        lines.map(|line| line.trim_end().chars().skip(13).take(3 * line_size).collect::<String>());
    digits.filter_map(|text| hex::decode(text.replace(' ', "")).ok()).flatten().collect()
}

#[test]
fn the_views_of_a_corrupt_store_match_the_golden_file() -> Result<()> {
    let place = store(many_writes)?;
    let names = [".sst", ".wal"].map(|extension| first_file(&place.db(), extension));
    for (name, offset) in names.iter().zip([100, 200]) {
        let mut bytes = fs::read(place.db().join(name)).expect("a file");
        bytes[offset..offset + 8].fill(0xee);
        fs::write(place.db().join(name), bytes).expect("a file");
    }
    let table = format!("beach-sstDump db/{}", names[0]);
    assert_views("corrupt", place.root(), "db", &[&table, "beach --db db repair"]);
    Ok(())
}

#[test]
fn the_views_of_a_rocksdb_store_match_the_golden_file() {
    let table = format!("beach-sstDump base/{}", first_file(&fixture("rocksdb/base"), ".sst"));
    assert_views("rocksdb", &fixture("rocksdb"), "base", &[&table]);
}

#[test]
fn the_output_in_a_pipe_matches_the_golden_file() {
    let mut text = String::new();
    for line in [
        "beach-walDump v3/crashed",
        "beach-walDump v3/crashed --physical",
        "beach-walDump v3/crashed --ops",
        "beach-walDump v3/fresh --json",
        "beach-walDump leveldb/small",
        "beach-sstDump v3/crashed",
        "beach-sstDump v3/crashed --physical",
        "beach-sstDump v3/crashed/000024.sst --entries",
        "beach-sstDump v3/crashed/000024.sst --layout",
        "beach-sstDump v3/crashed/000024.sst --json",
        "beach-sstDump rocksdb/base",
        "beach-manifest v3/crashed",
        "beach-manifest v3/fresh --json",
        "beach-manifest v3/fresh --hex",
        "beach-manifest rocksdb/base",
        "beach --db v3/crashed find key00 --prefix",
        "beach --db v3/fresh scan",
        "beach --db v3/fresh dump",
        "beach --db v3/crashed repair",
    ] {
        text += &format!("$ {line}\n{}\n", run(&fixture(""), line, 80).expect(0).text());
    }
    assert_golden("piped.txt", &text);
}
