//! The undo that `del` prints, and the file in which `rewind --apply` saves it.

use super::TestDir;
use super::bad_day::{prepared, shell};
use super::disk::with_mounts;
use crate::inspect::schema::assert_valid;
use crate::support::skips::Need;

const UNDO: &str = "beach rewind --prefix order: --to-seq 3000 --apply";
const DELETED: &str = "beach load rows; beach compact; beach del --prefix order:";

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
    shell(&place, "beach compact").expect(0).stderr_has("interrupted undo");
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
    shell(&place, "beach compact 2>&1 | sed -n 's/.*run: //p' | sh; beach scan | cmp - rows")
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
    let place = prepared("beach put a 1; beach put b 1; beach put a 2; beach compact; beach del b");
    let undo = "beach rewind --in default --to-seq 2 --apply --undo-dir .";
    interrupt(&place, undo);
    shell(&place, undo).expect(6).stderr_has("continuing").stderr_has("unknown for 1 key");
    shell(&place, "beach scan; ! ls UNDO-*").expect(0).prints("a\t2\nb\t1\n");
}

#[test]
fn only_the_batches_of_an_undo_end_at_a_size() {
    let place = prepared(
        "for key in a b c; do printf %01500000d 0 | beach put $key -; done; beach del --to d",
    );
    let copy = "beach rewind --to-key d --to-seq 3 | beach --db copy apply --batch 3";
    shell(&place, copy).expect(0).stderr_has("3 operations in 1 batch");
    shell(&place, "beach rewind --to-key d --to-seq 3 --apply; beach diff s copy")
        .expect(0)
        .stderr_has("3 operations in 2 batches");
}

#[test]
fn an_undo_file_does_not_fill_the_disk() {
    let place = prepared(DELETED);
    let script = format!(
        "cd $DIR; mkdir small; mount -t tmpfs -o size=220k none small || exit 77
        export BEACH_DB=s; {UNDO} --undo-dir small; echo $?; ls small; beach scan --count"
    );
    let Some(ran) = with_mounts(&place, Need::Mount, &script) else { return };
    ran.prints("5\n0\n").stderr_has("too little free space");
}

#[test]
fn del_warns_only_if_its_undo_can_end_an_earlier_one() {
    for is_served in [false, cfg!(feature = "server")] {
        let place = prepared("beach load rows; beach compact; beach config old-logs=16K");
        let _server = is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));
        let selections = [
            ("--prefix order:00", false),
            ("--prefix order:010", false),
            ("--prefix order:00", false),
            ("--match '*77'", false),
            ("--match '*[0-4]'", true),
            ("--prefix order:", true),
        ];
        for (selection, warns) in selections {
            let ran = shell(&place, &format!("beach del {selection}")).expect(0);
            assert_eq!(ran.err.contains("earlier delete"), warns, "{selection}: {}", ran.err);
        }
    }
}

#[test]
fn the_undo_of_a_pattern_survives_the_compactions_of_later_commands() {
    let place = prepared(
        "beach load rows; beach compact; beach del --match '*[0-8]' 2>&1 | tail -n 1 > undo",
    );
    let write = "beach put order:01009 $(beach get order:01009); beach flush";
    shell(&place, &format!("for n in $(seq 12); do {write}; done")).expect(0);
    shell(&place, "sh undo; beach scan | cmp - rows").expect(0);
}

/// Each flush would take one of the limited number of retained WALs.
#[test]
fn deleting_unflushed_keys_by_a_pattern_flushes_nothing_and_can_be_undone() {
    let place = prepared("beach load rows; beach compact");
    let clean_up = "beach put tmp:$n:old $n; beach del --match 'tmp:*:old' 2>&1 | tail -n 1 > undo";
    shell(&place, &format!("for n in 1 2 3; do {clean_up}; done; ! ls s/*.wal.old")).expect(0);

    let write = "beach put tmp:0 1; beach put tmp:9 1; beach flush";
    shell(&place, &format!("for n in $(seq 12); do {write}; done")).expect(0);
    shell(&place, "sh undo; beach scan --match 'tmp:*:old'").expect(0).prints("tmp:3:old\t3\n");
}
