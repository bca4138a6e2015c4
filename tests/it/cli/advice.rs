//! The programs' advice leads somewhere, and they read an ambiguous input as its author meant it.

use super::terminal;
use crate::commands::{prepared, shell};
use crate::support::TestDir;
use crate::support::process::Command;

#[test]
fn a_corrupt_wal_leads_to_check_and_repair_and_only_a_loose_one_to_a_salvage() {
    let place = prepared(
        "beach put ash 1; beach put birch 1; beach put cedar 1
        printf sandsand | dd of=s/000001.wal bs=1 seek=100 conv=notrunc; cp s/000001.wal .",
    );
    shell(&place, "beach get ash").expect(3).stderr_has("run: beach --db s check");

    let advice = shell(&place, "beach check 2>&1").expect(3);
    assert!(advice.text().contains("repair") && !advice.text().contains("salvage"));
    let loose = beachdb::inspect::Finding::new(
        beachdb::inspect::Code::WalHole,
        place.path("000001.wal"),
        "x",
    );
    assert!(loose.next_step().expect("a step").contains("salvage"));
}

#[test]
fn get_adds_a_newline_only_to_text_that_lacks_one() {
    let place = TestDir::new();
    for (value, printed) in
        [(&b"\xff\0"[..], &b"\xff\0"[..]), (b"a\n", b"a\n"), (b"a\r\nb", b"a\r\nb\n")]
    {
        place.feed(&["put", "k", "--value-file", "-"], value).expect(0);
        place.run(["get", "k"]).expect(0).prints(printed).quietly();
    }
}

#[test]
fn on_a_terminal_the_entries_of_an_sstable_stay_a_table() {
    if !terminal::is_available() {
        return;
    }
    let place = prepared("beach put tide low; beach flush");
    let shown = |options: &[&str]| {
        let mut command = Command::new("beach-sstDump");
        command.arg("--entries").args(options).arg(place.path("s"));
        terminal::run(command).1
    };
    assert_eq!(shown(&[]), shown(&["--pretty"]));
    assert_ne!(shown(&[]), shown(&["--physical"]));
}

#[test]
fn a_dump_gives_no_tip_about_another_command_and_names_a_range_as_keys() {
    let place = prepared("beach put job ok");
    for words in ["--to-date 2026-03-01", "--skip-verify", "--hex --last 1"] {
        let ran = shell(&place, &format!("beach-walDump {words}")).expect(2);
        assert!(!ran.err.contains("`beach ") && !ran.err.contains("--enc"), "{}", ran.err);
    }

    let ran = shell(&place, "beach-walDump --pretty --from 00:00 --to 23:59").expect(0);
    assert!(ran.text().contains("select keys"), "{}", ran.text());
    shell(&place, "beach-walDump --since 14:00-15:00").expect(2);
}

#[test]
fn a_local_time_that_occurs_twice_is_refused_with_its_offsets() {
    let rewind = "TZ=CET-1CEST,M3.5.0,M10.5.0/3 beach rewind a --to-time '2025-10-26 02:30'";
    shell(&prepared("beach put a 1"), rewind).expect(2).stderr_has("02:30:00+02:00");
}

#[test]
fn an_sstable_of_another_store_does_not_get_the_keyspace_names_beside_it() {
    let place = prepared(
        "beach --in users put a 1; beach --db t --in orders put b 1; beach --db t flush
        cp t/*.sst s/copy.sst",
    );
    for view in ["", "--pretty", "--pretty --entries", "--json --entries"] {
        let ran = shell(&place, &format!("beach-sstDump {view} s/copy.sst")).expect(0);
        assert!(!ran.text().contains("users"), "{}", ran.text());
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_stray_quote_in_a_file_that_exceeds_the_memory_gets_an_error() {
    let rows = r#"{ echo key,value; echo 'a,"open'; yes b,$(printf %0999d 0) | head -n 100000; }"#;
    let script = format!("{rows} | (ulimit -d 65536; beach load --format csv)");
    let ran = shell(&TestDir::new(), &script).stderr_has("is its quote closed");
    // The status depends on which of two buffers meets the limit first.
    assert!([2, 5].contains(&ran.code), "{}", ran.code);
}
