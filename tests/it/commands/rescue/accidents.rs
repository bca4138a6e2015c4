//! What the recovery tools say after accidents to a store.

use std::fs;
use std::path::Path;

use crate::commands::{prepared, shell, with_mounts};
use crate::support::TestDir;
use crate::support::skips::Need;

/// Zeroes the first page of a file, or else the last page that is in use.
fn zero_page(place: &TestDir, name: &str, is_first: bool) {
    let mut bytes = fs::read(place.path(name)).expect(name);
    let last_used = bytes.iter().rposition(|byte| *byte != 0).unwrap_or(0);
    let page = if is_first { 0 } else { last_used / 4096 };
    bytes.chunks_mut(4096).nth(page).expect("a page").fill(0);
    fs::write(place.path(name), bytes).expect(name);
}

const OLD_AND_NEW: &str = "beach put keep 1; beach put gone 1; beach flush; cp -R s monday
    beach del gone; beach put new 1; beach compact --erase-history";

#[test]
fn a_zeroed_wal_is_a_loss_that_a_backup_fills() {
    let place =
        prepared("beach put gone 1; beach flush; beach del gone; beach put new 1; beach backup b");
    zero_page(&place, "s/000003.wal", /* is_first */ true);
    assert!(shell(&place, "beach repair").expect(6).text().contains("may reappear"));
    shell(&place, "beach repair -o saved --with b").expect(6);
    shell(&place, "beach --db saved scan").prints("new\t1\n");
}

#[test]
fn a_later_backup_reveals_a_zeroed_last_page() {
    let place = prepared("seq -f 'put key%g v' 60 | beach; beach backup b");
    zero_page(&place, "s/000001.wal", /* is_first */ false);
    shell(&place, "beach check").expect(0);
    assert!(!shell(&place, "beach scan").err.contains("acknowledged"));
    shell(&place, "beach repair -o saved --with b").expect(6);
    shell(&place, "beach --db saved scan --count").prints("60\n");
}

#[test]
fn a_later_backup_of_another_history_is_only_named() {
    let place = prepared("beach put a 1; beach --db other load rows; beach --db other backup b");
    zero_page(&place, "s/000001.wal", /* is_first */ true);
    let ran = shell(&place, "beach repair -o saved --with b").expect(6).stderr_has("is ignored");
    shell(&place, "beach --db saved scan").expect(0).prints("");

    let (_, command) = ran.err.split_once("instead, run: ").expect("a command");
    shell(&place, command.lines().next().expect("a line")).expect(0);
    shell(&place, "beach diff other s-restored").expect(0);
}

#[test]
fn every_tool_uses_the_newer_manifest_under_an_older_copy() {
    let place = prepared(&format!("{OLD_AND_NEW}; cp -R monday/. s"));
    assert!(shell(&place, "beach check").expect(3).text().contains("BM014"));
    assert!(shell(&place, "beach find new").expect(3).text().contains("returned"));
    assert!(!shell(&place, "beach sst --entries").expect(3).text().contains("gone"));
    shell(&place, "beach repair -o saved").expect(0);
    shell(&place, "beach --db saved scan --keys-only").prints("keep\nnew\n");
}

#[test]
fn the_leftovers_of_a_mirror_are_no_loss() {
    let place = prepared(&format!("{OLD_AND_NEW}; cp -R s/. monday"));
    shell(&place, "beach check monday; beach repair monday").expect(0);
}

#[test]
fn the_programs_agree_about_a_zeroed_page() {
    let place = prepared(
        "beach put a 1; beach flush; beach load --sorted rows; beach put b 2; mv s intact",
    );

    let mut count = 0;
    for file in fs::read_dir(place.path("intact")).expect("a store") {
        let name = format!("s/{}", file.expect("a file").file_name().display());
        let dumps: &[&str] = match name.rsplit('.').next() {
            Some("wal") => &["beach-walDump", "beach-walDump --old"],
            Some("sst") => &["beach-sstDump", "beach-sstDump --pretty"],
            _ if name.contains("MANIFEST") || name.contains("CURRENT") => &["beach-manifest"],
            _ => continue,
        };

        for is_first in [true, false] {
            shell(&place, "rm -rf s; cp -R intact s").expect(0);
            zero_page(&place, &name, is_first);
            for line in dumps.iter().chain(&["beach check", "beach scan"]) {
                assert_eq!(shell(&place, line).code, 3, "{line}, for {name}");
            }
            assert!(shell(&place, "beach repair").text().contains("This is a plan"), "{name}");
        }
        count += 1;
    }

    assert_eq!(count, 5);
}

#[test]
fn rewind_and_find_read_a_retained_ingest() {
    let place = prepared(
        "beach load --sorted rows; beach checkpoint before; beach del --prefix order:
        seq -f 'del --prefix x%g' 100 | beach -q
        beach compact --from a; test ! -e s/000003.sst",
    );
    assert!(shell(&place, "beach find order:00005").expect(0).text().contains("ingest.old"));
    shell(&place, "cp -R s bad; beach rewind --prefix order: --to-seq 1 > undo").expect(0);
    shell(&place, "beach apply --batch 1000 undo; beach diff before s").expect(0);

    zero_page(&place, "bad/000003.ingest.old", /* is_first */ true);
    shell(&place, "beach --db bad rewind --prefix order: --to-seq 1").expect(6);
}

#[test]
fn a_keyspace_keeps_its_name_when_the_store_does_not_open() {
    let place = prepared(
        "beach --in users put ada 1; beach compact --erase-history; beach --in users put ada 2; beach flush
        rm $(ls s/*.sst | tail -n 1) s/*.wal.old",
    );
    assert!(shell(&place, "beach repair").expect(6).text().contains("older     [users] ada"));
    assert!(shell(&place, "beach --in users find ada").expect(3).text().contains("[users] ada"));
}

#[test]
fn a_failed_repair_can_be_repeated() {
    let place = prepared("beach load rows; beach flush; rm s/CURRENT");
    shell(&place, "trap '' XFSZ; ulimit -f 20; beach repair -o saved").expect(5);
    shell(&place, "beach repair -o saved").expect(0);
}

#[test]
fn an_increment_succeeds_although_the_compaction_after_it_fails() {
    let place = prepared(
        "beach config memtable=1K table-size=8K; head -n 50 rows | beach load; beach compact --erase-history
        printf sand | dd of=$(ls s/*.sst) bs=1 seek=100 conv=notrunc",
    );
    let mut has_warned = false;
    for count in 1..=30 {
        let put = format!("head -c 1500 rows | beach put order:00001.{count} --value-file -");
        let ran = shell(&place, &format!("{put}; beach incr z"));
        has_warned |= ran.expect(0).prints(format!("{count}\n")).err.contains("are durable");
    }
    assert!(has_warned);
}

/// Runs every command with a limit of 128 open files. The store has the rows of [`prepared`].
fn assert_every_command_works_with_few_descriptors(place: &TestDir) {
    let lines = "put a 1; get a; exists a; ttl a; expire a 1h; rename a b; incr b; del b; scan; \
        keys 'o*'; keyspaces; dump; changes; stats; lsm; du; find --prefix o; explain get order:00001; \
        wal --old; wal --last 1; sst; sst --pretty; sst histogram; sst doctor; sst get s order:00001; \
        manifest; manifest --history; manifest --last 1; manifest lsm; manifest summarize; manifest html; \
        manifest check; check; check --coverage; backup b; backup b; backup b; backup b; \
        restore b -o restored; checkpoint copy; diff s copy; rewind --prefix o --to-seq $SEQNO --with b; \
        repair; config; apply < /dev/null; flush; load rows; compact --from a; \
        find --prefix o; rewind --prefix o --to-seq $SEQNO --with b";
    let seqno = beachdb::Db::open_read_only(place.path("s")).expect("a store").stats().last_seqno;
    for line in lines.split("; ") {
        let ran = shell(place, &format!("ulimit -n 128; SEQNO={seqno}; beach {line}"));
        // An old store no longer has the WALs of its first writes.
        let mut warnings = ran.err.lines().filter(|line| line.contains("warning"));
        let is_quiet = warnings.all(|line| line.contains("cover only the writes after"));
        assert!(ran.code == 0 && is_quiet, "{line}: {}", ran.err);
    }

    let repair = "rm $(ls copy/*.sst | head -n 1); beach repair copy -o saved --with b";
    shell(place, &format!("ulimit -n 128; {repair}; beach diff s saved")).expect(0);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_command_works_with_more_sstables_than_file_descriptors() {
    let place = prepared(
        "beach config table-size=512; beach load --sorted rows; test $(ls s/*.sst | wc -l) -gt 128",
    );
    assert_every_command_works_with_few_descriptors(&place);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_command_works_with_more_manifests_than_file_descriptors() {
    let place = prepared("beach load --sorted rows");
    age(&place.path("s"), 140, 1000);

    let history = "beach-manifest --history --json; beach-walDump --old --json";
    let unlimited = shell(&place, history).expect(0);
    shell(&place, &format!("ulimit -n 128; {history}")).expect(0).prints(&unlimited.bytes);
    assert_every_command_works_with_few_descriptors(&place);
}

/// Flushes a store until it has `manifest_count` manifests, of about `manifest_size` bytes each.
pub(crate) fn age(dir: &Path, manifest_count: usize, manifest_size: u64) {
    let db = beachdb::Options::new().manifest_size(manifest_size).open(dir).expect("a store");
    let is_manifest =
        |entry: &fs::DirEntry| entry.file_name().to_string_lossy().contains("MANIFEST");
    let count = || fs::read_dir(dir).expect("the store").flatten().filter(is_manifest).count();
    while count() < manifest_count {
        db.put_buffered("aging".repeat(20), "1").expect("put");
        db.flush().expect("flush");
    }
    db.close().expect("close");
}

/// goleveldb replaces an empty WAL without a manifest edit.
#[test]
fn a_leveldb_wal_may_have_a_later_number_than_its_manifest_records() {
    let fixture = concat!(env!("CARGO_MANIFEST_DIR"), "/fixtures/leveldb/minecraft");
    let place =
        prepared(&format!("cp -R '{fixture}' s; chmod u+w s; mv s/000004.log s/000009.log"));
    shell(&place, "beach check").expect(0);
    shell(&place, "rm -f s/000009.log; beach check").expect(3);
}

#[test]
fn compact_erases_the_history_only_on_request_and_never_after_corruption() {
    for is_served in [false, cfg!(feature = "server")] {
        let place = prepared(
            "beach load rows; beach compact --erase-history; beach put secret 1; beach flush; beach del secret",
        );
        let _server = is_served.then(|| crate::server::ServerProcess::start(&place.path("s"), &[]));
        let has_history =
            "ls s/*.wal.old; beach-manifest | grep 'compaction, job'; grep -l secret s/MAN*";
        shell(&place, &format!("beach compact; {has_history}")).expect(0).quietly();

        shell(
            &place,
            "cp s/*.sst intact; printf sand | dd of=$(ls s/*.sst) bs=1 seek=20000 conv=notrunc",
        )
        .expect(0);
        shell(&place, "beach compact --from a").expect(0);
        shell(&place, "beach compact --erase-history").expect(3).stderr_has("the history was kept");
        shell(&place, has_history).expect(0);

        shell(&place, "dd if=intact of=$(ls s/*.sst) conv=notrunc; beach compact --erase-history")
            .expect(0);
        shell(&place, "! grep -l secret s/0* s/MAN*").expect(0);
    }
}

#[test]
fn a_backup_copies_only_the_corrupt_inherited_sstable_again() {
    let place = prepared("beach load rows --sorted; beach load rows --sorted --in other; mkdir b");
    let script = "cd $DIR; mount -t tmpfs none b || exit 77
        set -e; export BEACH_DB=s; first=$(beach -q backup b)
        printf sand | dd of=$(ls -S $first/*.sst | head -n 1) bs=1 seek=20000 conv=notrunc
        beach backup b --keep 1; beach --db new restore b; beach diff s new";
    let Some(ran) = with_mounts(&place, Need::Mount, script) else { return };
    ran.expect(0).stderr_has("fresh copy").stderr_has(", 1 of them new");
}

#[test]
fn restore_does_not_choose_between_the_backups_of_two_stores() {
    let place = prepared("beach put old 1; beach backup b; beach put old 2; beach backup b");
    shell(&place, "beach --db same restore b").expect(0).quietly();
    shell(&place, "rm -r s; beach put new 1; beach backup b; rm -r s").expect(0);

    let refused = shell(&place, "beach restore b").expect(2);
    assert!(!place.path("s").exists());
    let mut restored = Vec::new();
    for command in refused.err.lines().skip(1) {
        let ran = shell(&place, &format!("{command} > /dev/null; beach scan; rm -r s")).expect(0);
        restored.push(ran.text().to_owned());
    }
    restored.sort();
    assert_eq!(restored, ["new\t1\n", "old\t2\n"]);
}

#[test]
fn restore_takes_the_newest_backup_of_a_store_that_was_restored_before() {
    let place = prepared(
        "beach put old 1; beach backup b; rm -r s; beach restore b
        beach put new 1; beach backup b; beach compact; beach backup b; rm -r s",
    );
    shell(&place, "beach restore b > /dev/null; beach scan").expect(0).prints("new\t1\nold\t1\n");
}

#[test]
fn a_backup_is_read_only_until_it_is_moved_out_of_its_directory() {
    let place = prepared("beach put a 1; beach backup b; cp -R b before");
    for command in ["put a 2", "del a", "compact", "config memtable=1M"] {
        shell(&place, &format!("beach --db b/2* {command}")).expect(2).stderr_has("restore");
    }
    let entries = fs::read_dir(place.path("b")).expect("backups");
    let backup = entries.map(|it| it.expect("an entry").path()).find(|it| it.is_dir());
    let opened = beachdb::Db::open(backup.expect("a backup"));
    assert!(matches!(opened, Err(beachdb::Error::Backup { .. })));
    shell(&place, "diff -r b before; beach --db b/2* get a").expect(0).prints("1\n");

    shell(&place, "mv b/2* moved; beach --db moved incr a").expect(0).prints("2\n");
}

#[test]
fn a_corrupt_block_of_the_store_does_not_reach_its_backup() {
    let place = prepared(
        "beach load rows; beach flush; beach backup b
        printf sand | dd of=$(ls s/*.sst) bs=1 seek=5000 conv=notrunc",
    );
    shell(&place, "beach --db new restore b; beach --db new scan | cmp - rows").expect(0);
}

#[test]
fn repair_makes_no_copy_beside_a_writer() {
    let place = prepared(
        "beach load rows; beach flush; printf sand | dd of=$(ls s/*.sst) bs=1 seek=5000 conv=notrunc",
    );
    let writer = beachdb::Db::open(place.path("s")).expect("a store");
    shell(&place, "beach repair -o saved --wait 0").expect(4);
    assert!(!place.path("saved").exists());

    drop(writer);
    shell(&place, "beach repair -o saved; beach --db saved scan | cmp - rows").expect(0);
}

#[test]
fn a_store_on_ramfs_keeps_its_history() {
    let script = "cd $DIR; mkdir ram; mount -t ramfs none ram || exit 77; export BEACH_DB=ram/s
        beach put stock 40; beach put stock 0; beach flush
        beach rewind stock --to-seq 1 --apply; beach get stock";
    let Some(ran) = with_mounts(&TestDir::new(), Need::Mount, script) else { return };
    ran.prints("40\n");
}

#[test]
fn a_repair_without_a_manifest_says_that_its_backup_added_nothing() {
    let place = prepared(
        "beach load rows; beach compact --erase-history; beach put a 1; beach backup b; rm s/MAN* s/*.sst",
    );
    let ran = shell(&place, "beach repair -o saved --with b").expect(6).stderr_has("added nothing");
    let (_, command) = ran.err.split_once("instead, run: ").expect("a command");
    shell(&place, command.lines().next().expect("a line")).expect(0);
    shell(&place, "beach --db s-restored scan --count").prints("3001\n");
}

#[test]
fn a_backup_with_later_writes_makes_a_repair_report_a_possible_loss() {
    let place = prepared(
        "beach put state 1; cp -R s monday; beach put state 2; beach backup backups
        rm -r s; mv monday s",
    );
    shell(&place, "beach repair --with backups").expect(6).stderr_has("restore backups/");
    shell(&place, "beach repair --with backups -o saved").expect(6);
    shell(&place, "beach --db saved get state").prints("1\n");
}

#[test]
fn a_repair_replaces_its_unfinished_copy_but_never_its_source() {
    let place = prepared(
        "beach load rows; beach flush; cp -R s saved; rm saved/CURRENT saved/*.old; touch saved/CHECKPOINT.tmp
        beach put later 1",
    );
    shell(&place, "beach repair s -o s/.").expect(2).stderr_has("the store itself");
    shell(&place, "beach repair saved -o saved/.").expect(5).stderr_has("repeat the command");
    shell(&place, "ls saved/*.sst; beach repair -o saved; beach diff s saved").expect(0);
}

#[test]
#[cfg(feature = "server")]
fn a_copy_with_hard_links_does_not_reach_the_server_of_its_original() {
    let place = prepared("beach put order paid");
    let _server = crate::server::ServerProcess::start(&place.path("s"), &[]);
    shell(&place, "mkdir copy; ln s/* copy; beach --db copy --wait 0 del order").expect(4);
    shell(&place, "beach put other 1; beach get order").prints("paid\n");
}

/// The lock on the directory of backups stands for another backup that is still running.
#[test]
fn a_backup_takes_its_lock_before_it_reads_the_store() {
    let place = prepared("beach put state 1; beach backup backups");
    let other = beachdb::backup::BackupDir::open(&place.path("backups"), &place.path("s"));
    // A backup that reads the store first would report the corrupt CURRENT instead.
    shell(&place, "mv s/CURRENT .; echo sand > s/CURRENT; beach --wait 0 backup backups").expect(4);
    drop(other.expect("a lock"));
    shell(&place, "mv CURRENT s; beach backup backups").expect(0);
}
