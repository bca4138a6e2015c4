//! `checkpoint`: copies a store into a new, independent store while other processes use the
//! original.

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
