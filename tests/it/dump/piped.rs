//! What the dumps show in a pipe, and the selectors that they share with other commands.

use beachdb::{Db, Result};

use super::selection::{objects, run, seqnos, text};
use crate::cli::schema::assert_valid;
use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

fn key(number: u32) -> String {
    format!("tenant/acme-industries/orders/2026/{number:08}/{}", "document".repeat(9))
}

fn value(number: u32) -> String {
    format!("{}end{number}", "paid ".repeat(200))
}

/// Creates `shop`, whose keyspace `users` has 30 keys in an SSTable and a newer version in the WAL.
fn shop() -> Result<TestDir> {
    let place = TestDir::new();
    let db = Db::open(place.path("shop"))?;
    let users = db.keyspace("users")?;
    for number in 0..30 {
        db.put(users.key(key(number)), value(number))?;
    }
    db.flush()?;
    db.put(users.key(key(17)), value(99))?;
    db.close()?;
    Ok(place)
}

/// Runs a command line without `COLUMNS`.
fn piped(place: &TestDir, line: &str) -> RunResult {
    let mut words = line.split(' ');
    let mut command = Command::new(words.next().expect("a program"));
    RunResult::of(command.args(words).current_dir(place.path(""))).expect(0)
}

#[test]
fn grep_finds_a_whole_key_and_value() -> Result<()> {
    let place = shop()?;
    let has_pair = |ran: &RunResult| {
        ran.text().lines().any(|line| line.contains(&key(17)) && line.contains(&value(17)))
    };
    for line in [
        "beach-sstDump shop",
        "beach-sstDump shop/000004.sst",
        "beach-sstDump --physical shop/000004.sst",
        "beach-sstDump --pretty shop/000004.sst",
        "beach-sstDump --pretty --entries shop",
        "beach-walDump --pretty --old shop",
        "beach --db shop --in users find --pretty --values --prefix tenant",
    ] {
        assert!(has_pair(&piped(&place, line).quietly()), "{line}");
        assert_eq!(has_pair(&run(&place.path(""), line)), !line.contains("--pretty"), "{line}");
    }
    Ok(())
}

#[test]
fn the_dump_of_a_store_names_its_keyspaces() -> Result<()> {
    let place = shop()?;
    for line in ["beach-walDump --old shop", "beach-sstDump shop", "beach-manifest shop"] {
        assert_eq!(piped(&place, line).text().matches("\nkeyspace #2 is users\n").count(), 1);
        assert_eq!(objects(&place.path(""), line, "header")[0]["keyspace_names"]["#2"], "users");
    }

    for (line, kind, schema) in [
        ("beach-walDump --ops shop", "op", "wal"),
        ("beach-sstDump --entries shop", "entry", "sstDump"),
    ] {
        let row = objects(&place.path(""), line, kind).pop().expect("a row");
        assert_eq!((text(&row, "keyspace"), text(&row, "keyspace_name")), ("#2", "users"));
        assert_valid(schema, piped(&place, &format!("{line} --json")).text());
    }
    Ok(())
}

#[test]
fn every_selector_lists_its_rows_in_json() -> Result<()> {
    let place = shop()?;
    let dir = &place.path("");
    let of_key = format!("--key {}", key(17));
    for selector in [&*of_key, "--since 1h", "--until 0s", "--from-seq 1", "--to-seq 99"] {
        let ops = objects(dir, &format!("beach-walDump {selector} shop"), "op");
        assert_eq!(text(ops.last().expect(selector), "value"), value(99));
    }

    let entries = objects(dir, &format!("beach-sstDump {of_key} shop"), "entry");
    assert_eq!(entries.iter().map(|it| text(it, "value")).collect::<Vec<_>>(), [value(17)]);
    assert!(objects(dir, "beach-sstDump --key tenant shop", "entry").is_empty());
    Ok(())
}

#[test]
fn edits_are_selected_by_time_and_position() -> Result<()> {
    let place = shop()?;
    let edits =
        |more: &str| objects(&place.path(""), &format!("beach-manifest shop{more}"), "edit");
    let all = edits("");
    assert!(all.len() > 2);
    assert_eq!(edits(" --last 2"), all[all.len() - 2..]);
    assert_eq!(edits(" --last 99 --since 1h --until 0s"), all);
    assert_eq!(edits(" --last 1 --prefix tenant").first(), edits(" --prefix tenant").last());
    assert!(edits(" --until 1h").is_empty());
    assert!(edits(" --since 2200-01-01T00:00:00Z").is_empty());
    Ok(())
}

#[test]
fn find_takes_a_limit_and_dump_takes_a_pattern() -> Result<()> {
    let place = shop()?;
    let dir = &place.path("");
    let find = "beach --db shop --in users find --prefix tenant";
    let first = seqnos(&objects(dir, &format!("{find} --limit 18"), "found"));
    assert_eq!(first, seqnos(&objects(dir, find, "found"))[..18]);

    let dump = piped(&place, "beach --db shop --in users dump --match *7/doc*").objects();
    let keys: Vec<_> = dump.iter().filter_map(|it| it["key"].as_str()).collect();
    assert_eq!(keys, [7, 17, 27].map(key));
    Ok(())
}

#[test]
fn the_lists_of_sstables_have_one_layout() -> Result<()> {
    let place = shop()?;
    let list = |line: &str| -> Vec<String> {
        let ran = piped(&place, line);
        let lines = ran.text().lines().skip_while(|line| !line.starts_with("level"));
        lines.take(2).map(str::to_owned).collect()
    };
    let of_manifest = list("beach-manifest --pretty shop");
    assert!(of_manifest[1].ends_with(&key(29)), "{of_manifest:?}");
    assert_eq!(list("beach-sstDump --pretty shop"), of_manifest);
    Ok(())
}
