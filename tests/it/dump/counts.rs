//! A dump leaves nothing out silently, and its counts agree with what it lists.

use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::commands::{prepared, shell};
use crate::support::process::{Child, Command};
use crate::support::{RunResult, TestDir};

const FLUSHED_AND_LIVE: &str =
    "beach put apple flushed; beach put --in users ada named; beach flush; beach put plum live";

fn summary_of(ran: &RunResult) -> serde_json::Value {
    ran.objects().pop().expect("a summary")
}

#[test]
fn every_view_for_programs_lists_the_data_of_a_file_and_of_a_store() {
    let place = prepared(FLUSHED_AND_LIVE);
    for view in ["", "--physical", "--json"] {
        for (dump, value) in [
            ("beach-walDump s", "live"),
            ("beach-walDump s/*.wal", "live"),
            ("beach-sstDump s", "flushed"),
            ("beach-sstDump s/*.sst", "flushed"),
        ] {
            let ran = shell(&place, &format!("{dump} {view}")).expect(0).quietly();
            assert!(ran.text().contains(value), "{dump} {view}: {}", ran.text());
        }
    }
}

#[test]
fn a_selection_reads_the_retained_wals_and_says_where_they_begin() {
    let place = prepared(FLUSHED_AND_LIVE);
    for selection in
        ["--key apple", "--prefix app", "--match '*pp*'", "--to b", "--op put", "--in default"]
    {
        let ran = shell(&place, &format!("beach-walDump {selection}")).expect(0).quietly();
        assert!(ran.text().contains("flushed"), "{selection}: {}", ran.text());
    }
    for option in ["--limit 9", "--stats"] {
        assert!(!shell(&place, &format!("beach-walDump {option}")).text().contains("apple"));
    }

    shell(&place, "rm s/*.old").expect(0);
    for view in ["--pretty", "--physical"] {
        let ran = shell(&place, &format!("beach-walDump {view} --key apple")).expect(0).quietly();
        let last = ran.text().lines().next_back().expect("a line");
        assert!(last.contains("the retained WALs begin after seqno 3"), "{last}");
    }
}

#[test]
fn a_selection_that_can_never_match_is_refused() {
    let place = prepared(&format!("{FLUSHED_AND_LIVE}; mkdir copy; cp s/*.wal copy"));
    for line in [
        "beach-walDump --in users copy/*.wal",
        "beach-sstDump --in usres",
        "beach-manifest --in usres",
        "beach-walDump --from-seq 5 --to-seq 2",
    ] {
        assert!(!shell(&place, &format!("{line} --json")).expect(2).text().contains("summary"));
    }

    let unflushed = prepared("beach put --in users ada 1");
    shell(&unflushed, "beach-sstDump --in users").expect(0);
}

#[test]
fn totals_count_what_was_listed() {
    let place = prepared("printf 'user:%s\\tv\\n' 1 2 3 | beach load; beach del --prefix user:");
    assert_eq!(summary_of(&shell(&place, "beach-walDump --json --op put"))["shown"], 3);
    assert_eq!(summary_of(&shell(&place, "beach find --json --prefix user:"))["keys"], 3);
    let found = shell(&place, "beach find --pretty --prefix user:");
    assert!(found.text().contains("the range goes up to user;"), "{}", found.text());

    shell(&place, "for n in $(seq 40); do printf 'put %03000d v\\nflush\\n' $n; done | beach")
        .expect(0);
    assert_eq!(summary_of(&shell(&place, "beach-manifest --json --at 3"))["files"], 1);
}

#[test]
fn compact_counts_the_entries_of_an_sstable_that_it_drops_whole() {
    let place = prepared("beach load rows; beach flush; beach del --prefix order");
    let text = shell(&place, "beach compact --erase-history").expect(0).text().to_owned();
    assert!(text.contains("dropped: 3000 deleted values, 1 tombstone"), "{text}");
}

#[test]
fn sizes_are_those_of_the_users_keys_and_values() {
    let place = prepared(
        "beach put --in users first 1; beach flush; beach put --in users --ttl 1d abcd 12345678",
    );
    assert!(shell(&place, "beach-walDump --stats").text().contains(" 12 B "));
    let histogram = shell(&place, "beach flush; beach-sstDump histogram $(ls s/*.sst | tail -n 1)");
    for sizes in
        ["key sizes in bytes: 1 counted, 4 to 4", "value sizes in bytes: 1 counted, 8 to 8"]
    {
        assert!(histogram.text().contains(sizes), "{}", histogram.text());
    }
}

/// On 14 November 2023, 23:00 UTC is 19:00 before and 18:00 after the change in the first zone. The second
/// zone skips that hour.
#[test]
fn a_local_time_that_occurs_twice_or_never_is_refused() {
    let place = prepared("beach put a 1");
    for (zone, what) in [("WST5WDT,J60,J318/19", "repeats"), ("WST5WDT,J318/18,J350", "skips")] {
        let ran = shell(&place, &format!("TZ={zone} beach-walDump --since '2023-11-14 18:30'"));
        ran.expect(2).stderr_has(what).stderr_has("18:30:00-04:00").stderr_has("18:30:00-05:00");
    }
}

/// Starts `beach-walDump --follow`, and returns its lines.
fn follow(place: &TestDir) -> (Child, impl Iterator<Item = String> + use<>) {
    let mut command = Command::new("beach-walDump");
    command.args(["--follow", "s"]).current_dir(place.path("")).stdout(Stdio::piped());
    let mut child = command.stderr(Stdio::null()).spawn().expect("the program");
    let lines = BufReader::new(child.stdout.take().expect("its output")).lines();
    (child, lines.map(|line| line.expect("text")))
}

/// The copy of the store is what a kill would have left before the first write's fsync.
#[test]
fn follow_shows_a_write_once_although_a_recovery_has_copied_it() -> beachdb::Result<()> {
    let place = TestDir::new();
    let db = beachdb::Db::open(place.path("running"))?;
    let mut batch = beachdb::WriteBatch::new();
    batch.put("order", "paid");
    db.write(batch, beachdb::Durability::Buffered)?;
    crate::support::copy_dir(&place.path("running"), &place.path("s"));

    let (_before, mut early) = follow(&place);
    assert!(early.any(|line| line.contains("paid")));
    shell(&place, "beach put last 1").expect(0);
    let (_after, late) = follow(&place);
    let count = |lines: &mut dyn Iterator<Item = String>| {
        lines.take_while(|line| !line.contains("last")).filter(|line| line.contains("paid")).count()
    };
    assert_eq!((count(&mut early), count(&mut { late })), (0, 1));
    Ok(())
}

#[test]
fn follow_ends_when_another_store_takes_the_place_of_its_own() {
    let place = prepared("beach put a 1; beach flush; beach put a old; beach --db new put b 2");
    let (mut child, mut lines) = follow(&place);
    assert!(lines.any(|line| line.contains("old\"")));

    child.signal(rustix::process::Signal::STOP);
    shell(&place, "mv s broken; mv new s").expect(0);
    child.signal(rustix::process::Signal::CONT);
    assert_eq!(child.wait().expect("its end").code(), Some(4));
}
