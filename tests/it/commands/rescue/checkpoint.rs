//! `checkpoint`: copies a store into a new, independent store while other processes use the
//! original.

use crate::commands::{prepared, shell};
use crate::support::{RunResult, TestDir, bare, file_states};

fn copy(place: &TestDir, words: &[&str]) -> RunResult {
    RunResult::of(bare().arg("--db").arg(place.path("copy")).args(words))
}

/// The store has an SSTable and a WAL, and another process holds its lock. The copy has the same
/// content, the original is unchanged byte for byte, and both can then be written independently.
#[test]
fn a_checkpoint_is_made_beside_a_writer_and_is_a_store() {
    let place = TestDir::with(&[("a", "1"), ("b", "2")]);
    place.run(["flush"]).expect(0);
    let writer = beachdb::Db::open(place.db()).expect("the store");
    writer.put("c", "3").expect("a write");
    let before = place.file_states();
    let out = place.path("copy");
    let ran = place.run(["checkpoint", out.to_str().expect("text"), "--json"]).expect(0);
    let made = &ran.objects()[0];
    assert_eq!((&made["seq"], &made["tables"], &made["linked"]), (&3.into(), &2.into(), &1.into()));
    assert_eq!(place.file_states(), before);
    copy(&place, &["scan"]).expect(0).prints("a\t1\nb\t2\nc\t3\n").quietly();
    copy(&place, &["del", "a"]).expect(0).quietly();
    writer.put("d", "4").expect("a write");
    writer.close().expect("a closed store");
    place.run(["scan", "--keys-only"]).expect(0).prints("a\nb\nc\nd\n");
    copy(&place, &["scan", "--keys-only"]).expect(0).prints("b\nc\n");
}

/// If the destination is occupied or cannot be created, the error is reported and nothing changes.
#[test]
fn a_checkpoint_refuses_an_occupied_destination() {
    let place = TestDir::with(&[("a", "1")]);
    let strangers = place.path("strangers");
    std::fs::create_dir(&strangers).expect("a directory");
    std::fs::write(strangers.join("letter"), "private").expect("a file");
    let before = file_states(&strangers);
    let run = |out: &std::path::Path| place.run(["checkpoint", out.to_str().expect("text")]);
    run(&strangers).expect(2).prints("").stderr_has("it holds letter");
    run(&place.db()).expect(2).prints("").stderr_has("it holds a store");
    run(&strangers.join("letter")).expect(5).prints("");
    assert_eq!(file_states(&strangers), before);
    run(&place.path("copy")).expect(0).prints("").stderr_has("1 SSTable of");
    run(&place.path("copy")).expect(2).stderr_has("it holds a store");
}

#[test]
fn a_checkpoint_of_the_past_has_all_keyspaces_as_they_were() {
    let script = "beach put a 1; beach --in carts put b 2; beach put c 3; beach dump > then; beach keyspaces > names
        seq=$(beach put d 4 --json | sed 's/.*\"seq\":\\([0-9]*\\).*/\\1/')
        beach put a wrong; beach keyspaces --drop carts; beach --in later put e 5; beach flush; beach del c
        beach checkpoint past --to-seq $((seq - 1))
        beach --db past dump | cmp then -; beach --db past keyspaces | cmp names -
        beach --db past check; beach --db past put f 6";
    shell(&TestDir::new(), script).expect(0).stderr_has("as it was at seqno");
}

#[test]
fn a_checkpoint_of_the_past_leaves_unknown_keys_out_unless_a_backup_has_them() {
    let place = prepared(
        "beach put a 1; beach put b 2; beach backup backups; beach put a wrong; beach compact --erase-history",
    );
    let objects = shell(&place, "beach checkpoint past --to-seq 2 --json").expect(6);
    assert_eq!(objects.of_kind("unknown")[0]["key"], "a");
    shell(&place, "beach --db past get a").expect(1);
    shell(&place, "beach checkpoint other --to-seq 2").expect(6).stderr_has("add --with DIR");

    let script = "beach -q checkpoint whole --to-seq 2 --with backups; beach --db whole scan";
    shell(&place, script).expect(0).prints("a\t1\nb\t2\n");

    shell(&place, "beach checkpoint future --to-seq 4").expect(2).stderr_has("does not exist yet");
    assert!(!place.path("future").exists());
    shell(&place, "beach checkpoint present --with backups").expect(2);
}

/// A read of the whole store would report the corrupt block, which lies between the two changed keys.
#[test]
fn a_checkpoint_of_the_past_reads_only_the_blocks_of_changed_keys() {
    let place = prepared(
        "beach load rows; beach compact; beach put order:00000 wrong; beach del order:02999
        printf sandsand | dd of=$(ls s/*.sst) bs=1 seek=30000 conv=notrunc",
    );
    shell(&place, "beach check").expect(3);
    let script = "beach checkpoint past --to-seq 3000
        for key in order:00000 order:02999; do printf '%s\\t' $key; beach --db past get $key | grep .; done > found
        sed -n '1p;$p' rows | cmp found -";
    shell(&place, script).expect(0);
}

/// Sorting all operations of these retained WALs would take several passes over them.
#[test]
#[cfg(target_os = "linux")]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_checkpoint_of_the_past_does_not_sort_the_earlier_history() {
    let script = r#"seq -f '%07.0f	v' 1000000 | beach load; beach flush; beach put 0000007 wrong
        cat s/*.wal.old | wc -c
        sh -ec 'beach checkpoint past --to-seq 1000000; sed -n "s/^rchar: //p" /proc/$$/io'
        test "$(beach --db past get 0000007)" = v"#;
    let ran = shell(&TestDir::new(), script).expect(0);

    let sizes: Vec<u64> = ran.text().lines().map(|it| it.trim().parse().expect(it)).collect();
    let [history_size, read_size] = sizes[..] else { panic!("{sizes:?}") };
    assert!(history_size > 8 << 20 && read_size < 5 * history_size, "{sizes:?}");
}

/// The directory is as a killed command leaves it: SSTables and the marker, but no CURRENT.
#[test]
fn an_unfinished_copy_is_neither_corrupt_nor_repaired() {
    let place = prepared(
        "beach load rows; beach flush; mkdir half; cp s/*.sst half; : > half/CHECKPOINT.tmp",
    );
    for command in ["check", "repair", "repair -o new", "find a", "get a", "put a 1", "lsm"] {
        let ran = shell(&place, &format!("beach --db half {command}")).expect(5);
        ran.stderr_has("repeat the command that began it");
    }
    assert!(!place.path("new").exists());
    shell(&place, "beach checkpoint half; beach check half").expect(0);
}
