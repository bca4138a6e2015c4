//! The dumps of a Raft log show the history of its member.

use super::*;

fn dump(dir: &Path, options: &[&str]) -> String {
    let output = Command::new("beach-walDump").args(options).arg(dir).env("COLUMNS", "80").output();
    String::from_utf8(output.expect("a dump").stdout).expect("text")
}

/// The test adds a truncation and a corrupt entry itself. Chapter 7 of the course causes a real truncation.
#[test]
fn every_view_of_a_raft_log_names_its_events() -> beachdb::Result<()> {
    let mut servers = TestCluster::stable(2);
    assert_eq!(servers.call(1, &["MSET", "tide", "low", "long", &"x".repeat(200)]), "+OK\r\n");
    servers.kill(1);
    let dir = servers.dir(1).join("raft");
    let log = beachdb::Options::new().clock(beachdb::Clock::Written).open(&dir)?;
    log.delete_range(format!("{:020}", 70)..=u64::MAX.to_string())?;
    log.put(format!("{:020}", 70), "nonsense")?;

    // The first election may need two terms.
    let vote: Value = serde_json::from_slice(&log.get("vote")?.expect("a vote")).expect("JSON");
    let term = &vote["term"];

    let shown = dump(&dir, &["--pretty"]);
    let words = shown.split_whitespace().collect::<Vec<_>>().join(" ");
    for row in [
        " 1 vote for member 1 ",
        &format!(" {term} leader member 1 is accepted "),
        &format!(" {term} first entry of leader 1 "),
        " members voter 1; learner 2 ",
        " members voters 1, 2 ",
        " write put tide = low ",
        " purge removes the entries 0 to 0 ",
        " truncation removes the entries from 70 on ",
        " 70 bytes nonsense ",
    ] {
        assert!(words.contains(row), "{row}: {shown}");
    }
    assert!(shown.lines().all(|row| row.chars().count() <= 80 || row.contains(".wal")), "{shown}");

    for piped in [dump(&dir, &[]), beach(&dir, &["scan"]).out] {
        assert!(piped.contains(", by 1: about the cluster: voter 1; learner 2\n"), "{piped}");
    }
    for (schema, json) in
        [("wal", dump(&dir, &["--json", "--ops"])), ("scan", beach(&dir, &["scan", "--json"]).out)]
    {
        assert_valid(schema, &json);
        assert!(
            json.contains(r#""raft":{"event":"members","voters":[[1]],"learners":[2],"#),
            "{json}"
        );
        assert!(json.contains(&format!(r#""event":"leader","term":{term},"member":1"#)), "{json}");
    }
    Ok(())
}

#[test]
fn a_users_key_that_looks_like_a_vote_stays_text() {
    let home = tempfile::tempdir().expect("a directory");
    beach(home.path(), &["put", "vote", r#"{"term":3,"node":3,"committed":true}"#]);

    assert!(dump(home.path(), &["--pretty"]).contains(r#"{"term":3,"#));
    assert!(!dump(home.path(), &["--json", "--ops"]).contains(r#""raft""#));
}

#[test]
fn the_dump_of_a_raft_log_shows_range_ends_and_expiry_times() {
    let servers = TestCluster::stable(1);
    for command in [
        "SET lease me EXAT 4102444800",
        "SET apple 1",
        "DELRANGE apple melon",
        "SET pear 1",
        "FLUSHDB",
    ] {
        assert_eq!(servers.call(1, &command.split(' ').collect::<Vec<_>>()), "+OK\r\n");
    }

    let dir = servers.dir(1).join("raft");
    for shown in [dump(&dir, &["--pretty"]), dump(&dir, &[]), beach(&dir, &["scan"]).out] {
        for part in
            ["put lease until 2100-01-01", "del apple up to melon", "del from the start to the end"]
        {
            assert!(shown.contains(part), "{part}: {shown}");
        }
    }
}

/// A server ignores the saved setting `old-logs` of its Raft log.
#[test]
fn the_dump_of_a_flushed_raft_log_recommends_no_setting() -> beachdb::Result<()> {
    let mut servers = TestCluster::stable(1);
    servers.kill(1);
    let dir = servers.dir(1).join("raft");
    beachdb::Options::new().clock(beachdb::Clock::Written).old_logs_size(0).open(&dir)?.flush()?;

    let output = Command::new("beach-walDump").arg("--old").arg(&dir).output().expect("a dump");
    let warning = String::from_utf8_lossy(&output.stderr);
    assert!(warning.contains("cover only") && !warning.contains("old-logs"), "{warning}");
    Ok(())
}

#[test]
fn the_library_writes_neither_to_a_members_store_nor_to_its_raft_log() {
    let mut servers = TestCluster::stable(1);
    servers.kill(1);
    for dir in [servers.dir(1), servers.dir(1).join("raft")] {
        let error = Db::open(&dir).expect_err("a refusal");
        assert!(error.to_string().contains("belongs to a cluster"), "{error}");
        Db::open_read_only(&dir).expect("a reader");
    }
}

#[test]
fn the_printed_undo_leaves_later_writes_alone_in_a_cluster() {
    let servers = TestCluster::stable(2);
    for selector in [["--prefix", "cart:"], ["--match", "cart:*"]] {
        servers.call(1, &["MSET", "cart:1", "paid", "cart:2", "sent", "cart:4", "paid"]);
        let said = beach(&servers.dir(1), &[&["del"], &selector[..]].concat()).err;
        servers.call(1, &["MSET", "cart:1", "refunded", "cart:3", "new", "cart:4", "again"]);
        servers.call(1, &["DEL", "cart:4"]);

        let undo = said.lines().last().expect("a command");
        Command::new("sh").args(["-c", undo]).assert().success();
        let scanned = beach(&servers.dir(1), &["scan"]).out;
        assert_eq!(scanned, "cart:1\trefunded\ncart:2\tsent\ncart:3\tnew\n");
    }
}
