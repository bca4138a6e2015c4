//! The dump programs give true answers, and their messages lead somewhere.

use crate::cli::terminal;
use crate::commands::rescue::accidents::age;
use crate::commands::{prepared, shell};
use crate::support::process::Command;

/// Both streams go to one pipe, as they go to one terminal.
#[test]
fn a_message_never_overtakes_the_output_before_it() {
    let place = prepared("beach put a 1; beach put b 2");
    shell(&place, "beach get a missing b 2>&1").expect(1).prints("1\nnot found: missing\n2\n");
}

#[test]
fn messages_and_terminals_say_corrupt_and_pipes_keep_their_words() {
    let place = prepared(
        "beach load rows; beach flush; printf sand | dd of=$(ls s/*.sst) bs=1 seek=20000 conv=notrunc",
    );
    assert!(shell(&place, "beach check").expect(3).text().contains("BT005 corruption "));
    let ran = shell(&place, "beach find --prefix order").expect(3).stderr_has("BT005 corruption ");
    assert!(!ran.err.contains("damage"), "{}", ran.err);

    if !terminal::is_available() {
        return;
    }
    for line in ["check", "repair", "sst", "manifest check"] {
        let mut command = Command::new("beach");
        command.current_dir(place.path("")).args(["--db", "s"]).args(line.split(' '));
        let (_, shown) = terminal::run(command);
        assert!(shown.contains("corrupt") && !shown.contains("damage"), "{line}: {shown}");
    }
}

/// In the chosen time zone, it is now between noon and one o'clock, or just after.
#[test]
fn a_clock_time_of_until_follows_since_and_yesterday_gets_a_hint() {
    let place = prepared("beach put apple 1; beach flush");
    let at_noon = "hour=$(date -u +%H); export TZ=ZONE$((${hour#0} - 12))";
    for (program, word) in [("beach-walDump", "apple"), ("beach-manifest", "flush")] {
        let dump = |period| shell(&place, &format!("{at_noon}; {program} {period}")).expect(0);

        assert!(dump("--since 11:00 --until 15:00").quietly().text().contains(word));
        assert!(
            dump("--since 20:00").stderr_has("--since means yesterday, ").text().contains(word)
        );
        assert!(
            !dump("--until 15:00").stderr_has("--until means yesterday, ").text().contains(word)
        );
        assert!(!dump("--since 20:00 --until 22:00").text().contains(word));
        let swapped = shell(&place, &format!("{program} --since 1m --until 5m"));
        swapped.expect(2).stderr_has("the period is empty");
    }
}

#[test]
fn the_manifest_view_names_only_the_files_that_it_shows_and_ends_with_one_summary() {
    let place = prepared("beach put a 1");
    age(&place.path("s"), 10, 1000);
    let last_edit = |status| shell(&place, "beach-manifest --pretty --last 1").expect(status);
    let ran = last_edit(0);
    let lines: Vec<&str> = ran.text().lines().collect();
    assert_eq!(lines.len(), 6, "{lines:#?}");
    assert!(lines[5].starts_with("1 of ") && lines[5].ends_with(" manifests, no corruption"));

    shell(&place, "printf sand | dd of=s/MANIFEST-000002 bs=1 seek=300 conv=notrunc").expect(0);
    let ran = last_edit(3).stderr_has("s/MANIFEST-000002 has 1 corrupt place");
    assert_eq!(ran.text().matches(": manifest of BeachDB").count(), 2, "{}", ran.text());
    assert!(ran.text().ends_with(" manifests, 1 corrupt place\n"), "{}", ran.text());

    let ran = shell(&place, "rm s/MANIFEST-000002 s/CURRENT; beach-manifest --pretty").expect(3);
    assert!(ran.text().ends_with(", corruption elsewhere in the store\n"), "{}", ran.text());
}

#[test]
fn a_directory_of_foreign_wals_is_dumped_as_its_files_are() {
    for store in ["rocksdb/base", "pebble"] {
        let fixture = format!("{}/fixtures/{store}", env!("CARGO_MANIFEST_DIR"));
        let place = prepared(&format!(
            "mkdir wals; cp $(find '{fixture}' -name '*.log' | sort | tail -n 1) wals"
        ));
        for view in ["", "--pretty", "--json --ops", "--last 1"] {
            let files = shell(&place, &format!("beach-walDump {view} wals/*.log")).expect(0);
            shell(&place, &format!("beach-walDump {view} wals")).expect(0).prints(&files.bytes);
        }
    }
}

#[test]
fn find_and_old_point_to_an_archive_that_has_wals() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/base");
    let place = prepared(&format!("cp -R '{fixture}' s; chmod u+w s; mkdir s/archive"));
    let commands = ["beach find absent || true", "beach-walDump --old"];
    for command in commands {
        assert!(!shell(&place, command).expect(0).err.contains("archive"), "{command}");
    }

    shell(&place, "cp s/000014.log s/archive/000004.log").expect(0);
    for command in commands {
        shell(&place, command).expect(0).stderr_has("run: beach-walDump s/archive\n");
    }
    shell(&place, "beach-walDump s/archive").expect(0);
}

/// The WAL is cut at many places, also inside the frames that no later frame marks as fsynced.
#[test]
fn no_cut_of_a_live_wal_is_called_a_crash() {
    let place = prepared("for n in 1 2 3; do beach put k$n v$n; done");
    let wal = place.path("s/000001.wal");
    let bytes = std::fs::read(&wal).expect("the WAL");
    for size in (70..800).step_by(53) {
        std::fs::write(&wal, &bytes[..size]).expect("the WAL");
        let ran = shell(&place, "beach-walDump --pretty").expect(3);
        let text = ran.text().to_lowercase();
        assert!(!text.contains("can explain") && !text.contains("torn tail"), "{size}: {text}");
    }
}

#[test]
fn a_wrong_guess_gets_no_advice_that_cannot_work() {
    let place = prepared("beach put apple 1; beach flush");
    for line in ["beach-walDump s --tail 5", "beach-walDump --tail 5", "beach wal --tail 5"] {
        let ran = shell(&place, line).expect(2).stderr_has("--last N");
        assert!(!ran.err.contains("--follow"), "{line}: {}", ran.err);
    }
    for line in [
        "beach-walDump -f s",
        "beach sst -n 5",
        "beach-manifest -n 5",
        "beach-crash run --iterations 1",
    ] {
        let ran = shell(&place, line).expect(2);
        assert!(!ran.err.contains("as a value"), "{line}: {}", ran.err);
    }
    shell(&place, "beach-sstDump get s -x").expect(2).stderr_has("use '-- -x'");
}

#[test]
fn a_column_family_without_a_name_is_shown_as_it_is_selected() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/rocksdb/families");
    let place = prepared(&format!("cp -R '{fixture}' r; rm -f r/MANIFEST-* r/*.sst"));
    let ran = shell(&place, "beach --db r keyspaces; true");
    assert!(
        ran.text().contains('#') && ran.err.contains("--in '#") && !ran.err.contains("--set-name"),
        "{}",
        ran.err
    );

    let shown = shell(&place, "beach-walDump --pretty r/*.log --in '#2'").expect(0);
    assert!(
        shown.text().contains(" #2 ") && !shown.text().contains("family 1"),
        "{}",
        shown.text()
    );
}
