//! The undo that `del` prints, and the file in which `rewind --apply` saves it.

use crate::cli::schema::assert_valid;
use crate::commands::{prepared, shell, with_mounts};
use crate::support::TestDir;
use crate::support::skips::Need;

const UNDO: &str = "beach rewind --prefix order: --to-seq 3000 --apply";
const DELETED: &str = "beach load rows; beach compact --erase-history; beach del --prefix order:";

/// Runs an undo that saves its file, and then cannot lock the store.
fn interrupt(place: &TestDir, command: &str) {
    let _writer = beachdb::Db::open(place.path("s")).expect("a store");
    shell(place, &format!("{command} --wait 0")).expect(4).stderr_has("repeat this command");
}

#[test]
fn an_interrupted_undo_finishes_from_its_private_file() {
    let place = prepared(DELETED);
    interrupt(&place, UNDO);
    shell(&place, "ls -l s/UNDO-* | cut -c 1-10").prints("-rw-------\n");
    shell(&place, "beach compact --erase-history").expect(6).stderr_has("interrupted undo");
    // Another undo neither uses nor replaces the file.
    shell(&place, "beach rewind --prefix order:0 --to-seq 3000 --apply").expect(6);

    let ran = shell(&place, &format!("{UNDO} --json")).expect(0);
    assert_valid("rewind", ran.text());
    assert_eq!(ran.objects()[0]["puts"], 3000);
    shell(&place, "beach scan | cmp - rows; ! ls s/UNDO-*").expect(0);
    shell(&place, &format!("{UNDO} || true; beach scan | cmp - rows")).expect(0);
}

#[test]
fn the_command_for_a_leftover_undo_file_restores_its_keys() {
    let place = prepared(DELETED);
    interrupt(&place, UNDO);
    shell(
        &place,
        "beach compact --erase-history 2>&1 | sed -n 's/.*run: //p' | sh; beach scan | cmp - rows",
    )
    .expect(0);
}

#[test]
fn a_corrupt_undo_file_is_neither_applied_nor_removed() {
    let place = prepared(DELETED);
    interrupt(&place, UNDO);
    shell(&place, "printf x | dd of=$(ls s/UNDO-*) bs=1 seek=50 conv=notrunc").expect(0);
    shell(&place, UNDO).expect(3).stderr_has("was not applied");
    shell(&place, "beach scan --count; mv s/UNDO-* .").expect(0).prints("0\n");
    shell(&place, &format!("{UNDO}; beach scan | cmp - rows")).expect(0);
}

#[test]
fn a_continued_undo_restores_the_known_keys_and_reports_the_others() {
    let place = prepared(
        "beach put a 1; beach put b 1; beach put a 2; beach compact --erase-history; beach del b",
    );
    let undo = "beach rewind --in default --to-seq 2 --apply --undo-dir .";
    interrupt(&place, undo);
    shell(&place, undo).expect(6).stderr_has("continuing").stderr_has("unknown for 1 key");
    shell(&place, "beach scan; ! ls UNDO-*").expect(0).prints("a\t2\nb\t1\n");
}

#[test]
fn only_the_batches_of_an_undo_end_at_a_size() {
    let place = prepared(
        "for key in a b c; do printf %01500000d 0 | beach put $key --value-file -; done; beach del --to d",
    );
    let copy = "beach rewind --to-key d --to-seq 3 | beach --db copy apply --batch 3";
    shell(&place, copy).expect(0).stderr_has("3 operations in 1 batch");
    shell(&place, "beach rewind --to-key d --to-seq 3 --apply; beach diff s copy")
        .expect(0)
        .stderr_has("3 operations in 2 batches");
}

#[test]
fn an_undo_file_that_does_not_fit_is_removed() {
    let place = prepared(DELETED);
    let script = format!(
        "cd $DIR; mkdir small; mount -t tmpfs -o size=8k none small || exit 77
        export BEACH_DB=s; {UNDO} --undo-dir small; echo $?; ls small; beach scan --count"
    );
    let Some(ran) = with_mounts(&place, Need::Mount, &script) else { return };
    ran.prints("5\n0\n").stderr_has("space");
}

#[test]
fn a_wrong_rewind_can_be_undone_after_later_compactions() {
    for is_served in [false, cfg!(feature = "server")] {
        let place = prepared("beach load rows; beach compact --erase-history");
        let _server = is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));

        shell(&place, "beach rewind --prefix order: --to-seq 0 --apply")
            .expect(0)
            .stderr_has("applied 3000 operations");
        shell(&place, "beach -q compact > /dev/null; beach scan --count").prints("0\n");
        shell(&place, &format!("{UNDO}; beach scan | cmp - rows")).expect(0);
    }
}

/// The guide says to rewind to the seqno before the one that `find` shows for the mistake. For the
/// first key, that seqno is the range delete that marks the undo point.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn the_guides_method_undoes_every_command_that_marks_an_undo_point() {
    let mistakes = [
        "del --match 'cart:*'",
        "rewind --prefix cart: --to-seq 0 --apply",
        "rewind --prefix cart: --to-seq 3 --apply",
    ];
    for is_served in [false, cfg!(feature = "server")] {
        for mistake in mistakes {
            for later in ["", "beach put cart:1 again", "beach flush; rm -f s/*.wal.old"] {
                let place = prepared(
                    r"for value in old new; do printf 'cart:%s\t%s\n' 1 $value 2 $value 3 $value | beach load; done
                    beach scan > before",
                );
                let _server =
                    is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));
                let found = shell(&place, &format!("beach -q {mistake}; beach --json find cart:1"));
                let objects = found.expect(0).objects();
                let newest = objects.iter().find(|it| it["t"] == "found").expect("a version");
                let target = newest["seqno"].as_u64().expect("a seqno") - 1;

                let undo = format!("beach rewind --prefix cart: --to-seq {target} --apply");
                let ran = shell(&place, &format!("{later}\n{undo}; beach scan | diff before -"));
                assert_eq!(ran.code, 0, "{mistake}, {later}, served: {is_served}: {ran:?}");
            }
        }
    }
}

#[test]
fn a_real_range_delete_of_one_key_is_no_marker() {
    let place =
        prepared(r"beach put a 1; beach --enc escape del --from a --to 'a\x00'; beach put a 2");
    shell(&place, "beach rewind a --to-seq 2").expect(0).prints("{\"op\":\"del\",\"key\":\"a\"}\n");
}

#[test]
fn a_rewind_refuses_an_empty_option_as_a_delete_does() {
    let place = prepared("beach put a 1; beach put b 1");
    for option in ["--prefix", "--from", "--to-key"] {
        for command in ["del", "rewind --in default --to-seq 1 --apply"] {
            shell(&place, &format!("beach {command} {option} ''")).expect(2).stderr_has("is empty");
        }
    }
    shell(&place, "beach scan --count").prints("2\n");
}

#[test]
fn a_dump_lists_the_marker_only_for_a_pattern_that_matches_its_key() {
    let place = prepared("beach put cart:ann 1; beach put cart:bob 1; beach del --match '*:ann'");
    for dump in ["beach-walDump --ops", "beach flush; beach-sstDump"] {
        for (pattern, is_listed) in [("*:ann", true), ("*:bob", false)] {
            let ran = shell(&place, &format!("{dump} --json --match '{pattern}'")).expect(0);
            assert_eq!(ran.text().contains("del_range"), is_listed, "{dump} {pattern}");
        }
    }
}

/// A store has only a hundred undo points, and a loop may restore more keys than that.
#[test]
fn only_a_rewind_that_replaces_values_in_a_range_takes_an_undo_point() {
    let place = prepared(
        "beach --in k put a 1; beach --in k put b 1; beach --in k --json put c 1 | tr -dc 0-9 > before
        beach --in k del a; beach --in k put b 2; beach --in k put c 2",
    );
    for (option, key, point_count) in [("--prefix", "a", 0), ("", "b", 0), ("--prefix", "c", 1)] {
        let script = format!(
            "beach --in k rewind {option} {key} --to-seq $(cat before) --apply; beach --in k get {key}
            beach-walDump --json --ops | grep -c del_range"
        );
        shell(&place, &script).prints(format!("1\n{point_count}\n"));
    }
}

#[test]
fn an_age_begins_no_second_undo_of_the_same_keys() {
    let place = prepared("beach put a 1; beach put b 1");
    let undo = "beach rewind a --apply --to-time";
    let writer = beachdb::Db::open(place.path("s")).expect("a store");
    let warning = shell(&place, &format!("{undo} 1h --wait 0")).expect(4).err;
    drop(writer);

    let refused = shell(&place, &format!("mkdir other; {undo} 1h --undo-dir other")).expect(2);
    refused.stderr_has("s/UNDO-").stderr_has("to discard").stderr_has("may overwrite later writes");
    shell(&place, &format!("rmdir other && {undo} 1h")).expect(2);
    shell(&place, "beach rewind b --to-time 1h --apply; beach scan").expect(0).prints("a\t1\n");

    let moment = warning.split(' ').find(|word| word.ends_with('Z')).expect("a moment");
    shell(&place, &format!("{undo} {moment}; ! ls s/UNDO-*")).expect(0).stderr_has("continuing");
}

#[test]
fn an_added_undo_directory_takes_over_the_saved_file() {
    let place = prepared(&format!("{DELETED}; mkdir other"));
    interrupt(&place, UNDO);
    shell(&place, "beach compact --erase-history").expect(6);

    let elsewhere = format!("{UNDO} --undo-dir other");
    interrupt(&place, &elsewhere);
    shell(&place, "ls -l other/UNDO-* | cut -c 1-10; ! ls s/UNDO-*")
        .expect(0)
        .prints("-rw-------\n");
    shell(&place, &format!("{elsewhere}; beach scan | cmp - rows; rmdir other")).expect(0);
}

#[test]
fn a_compaction_keeps_an_open_undo_unless_it_erases_the_history() {
    for is_served in [false, cfg!(feature = "server")] {
        for compact in ["beach compact", "beach compact --from order:"] {
            let place = prepared(DELETED);
            let _server =
                is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));

            let kept = shell(&place, compact).expect(0).quietly();
            assert!(kept.text().contains("the values of recent deletes"), "{}", kept.text());
            shell(&place, &format!("{UNDO}; beach scan | cmp - rows")).expect(0);

            let erased = shell(&place, "beach del --prefix order:; beach compact --erase-history");
            assert!(!erased.expect(0).text().contains("kept:"));
            shell(&place, UNDO).expect(6);
        }
    }
}

#[test]
fn the_wal_records_the_undo_point_of_a_pattern_that_has_matched() {
    let place = prepared("beach load rows; beach compact --erase-history");
    shell(&place, "beach del --match 'none*'; beach del --match '*7' --no-sync")
        .expect(0)
        .stderr_has("deleted 300 keys");
    shell(&place, "beach del --match '*8'; beach-walDump --json --ops | grep -c del_range")
        .prints("2\n");

    shell(&place, "! ls s/*.wal.old").expect(0);
    shell(&place, &format!("beach compact; {UNDO}; beach scan | cmp - rows")).expect(0);
}

#[test]
fn the_undo_of_a_pattern_survives_the_compactions_of_later_commands() {
    let place = prepared(
        "beach load rows; beach compact --erase-history; beach del --match '*[0-8]' 2>&1 | tail -n 1 > undo",
    );
    let write = "beach put order:01009 $(beach get order:01009); beach flush";
    shell(&place, &format!("for n in $(seq 12); do {write}; done")).expect(0);
    shell(&place, "sh undo; beach scan | cmp - rows").expect(0);
}

/// Each flush would take one of the limited number of retained WALs.
#[test]
fn deleting_unflushed_keys_by_a_pattern_flushes_nothing_and_can_be_undone() {
    let place = prepared("beach load rows; beach compact --erase-history");
    let clean_up = "beach put tmp:$n:old $n; beach del --match 'tmp:*:old' 2>&1 | tail -n 1 > undo";
    shell(&place, &format!("for n in 1 2 3; do {clean_up}; done; ! ls s/*.wal.old")).expect(0);

    let write = "beach put tmp:0 1; beach put tmp:9 1; beach flush";
    shell(&place, &format!("for n in $(seq 12); do {write}; done")).expect(0);
    shell(&place, "sh undo; beach scan --match 'tmp:*:old'").expect(0).prints("tmp:3:old\t3\n");
}

#[test]
fn the_printed_undo_leaves_later_writes_alone() {
    for is_served in [false, cfg!(feature = "server")] {
        for selector in ["--prefix cart:", "--match 'cart:*'"] {
            let place = prepared("for n in 0 1 2 3; do beach put cart:$n paid; done");
            let _server =
                is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));

            let script = format!(
                "beach del cart:0; beach del {selector} 2>&1 | tail -n 1 > undo
                beach put cart:1 refunded; beach put cart:3 again; beach del cart:3; beach put cart:4 new
                sh undo; sh undo; beach scan"
            );
            shell(&place, &script)
                .expect(0)
                .prints("cart:1\trefunded\ncart:2\tpaid\ncart:4\tnew\n");
        }
    }
}

#[test]
fn a_clock_time_later_today_is_not_applied_as_yesterday() {
    let place = prepared("beach put a 1");
    let at_noon = "hour=$(date -u +%H); export TZ=ZONE$((${hour#0} - 12))";
    shell(&place, &format!("{at_noon}; beach rewind a --to-time 20:00 --apply")).expect(2);
    shell(&place, "beach get a").prints("1\n");
}

#[test]
fn a_key_beside_a_range_is_refused() {
    let place = prepared("beach put a 1; beach put m 1");
    for range in ["--to x", "--from a", "--prefix a"] {
        shell(&place, &format!("beach del m {range}")).expect(2);
    }
    shell(&place, "beach scan --count").prints("2\n");
}

#[test]
fn an_empty_range_gets_a_hint_and_flushes_nothing() {
    for is_served in [false, cfg!(feature = "server")] {
        let place = prepared("beach put a 1; beach --db other put b 2");
        let _server = is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));

        for range in ["--to ''", "--from z --to b"] {
            for command in ["compact", "diff s other", "dump", "scan"] {
                let ran = shell(&place, &format!("beach {command} {range}")).expect(0);
                assert!(!ran.text().contains("flushed"), "{command}: {}", ran.text());
                ran.stderr_has("the range is empty");
            }
            let ran = shell(&place, &format!("beach --json compact {range}")).expect(0);
            assert_eq!(ran.objects()[0]["entries_flushed"], 0);
        }
        shell(&place, "beach scan --from a --to b").expect(0).quietly();
    }
}
