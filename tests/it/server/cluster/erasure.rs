//! Erasing the history of a member erases it in the member's Raft log too.

use super::*;

const SECRET: &str = "4111-1111-2718-2818";

/// Returns the files below a directory that contain the text.
fn files_with(dir: &Path, text: &str) -> Vec<PathBuf> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir).expect("a directory") {
        let path = entry.expect("an entry").path();
        if path.is_dir() {
            found.extend(files_with(&path, text));
        } else if fs::read(&path).is_ok_and(|it| String::from_utf8_lossy(&it).contains(text)) {
            found.push(path);
        }
    }
    found
}

#[test]
fn no_file_of_a_member_keeps_an_erased_value() {
    let mut servers = TestCluster::stable(3);
    assert_eq!(servers.beach(1, &["put", "card", SECRET]).code, 0);
    assert_eq!(servers.beach(1, &["del", "card"]).code, 0);

    for number in [2, 1, 3] {
        assert_eq!(servers.beach(number, &["scan"]).code, 0);
        assert_ne!(files_with(&servers.dir(number).join("raft"), SECRET), [] as [PathBuf; 0]);
        let RunResult { code: status, err: why, .. } =
            servers.beach(number, &["compact", "--erase-history"]);
        assert_eq!(status, 0, "{why}");
        assert_eq!(files_with(&servers.dir(number), SECRET), [] as [PathBuf; 0]);
        assert_eq!(servers.beach(number, &["find", "card"]).code, 1);
    }

    servers.kill(3);
    assert_eq!(servers.beach(2, &["put", "tide", "low"]).code, 0);
    servers.start(3, &PATIENT);
    until("the member has caught up", || {
        (servers.beach(3, &["scan"]).out == "tide\tlow\n").then_some(())
    });
}

/// The directory stands for a snapshot that is still arriving.
#[test]
fn an_erasure_during_a_snapshot_is_refused_before_it_compacts() {
    let servers = TestCluster::stable(1);
    assert_eq!(servers.beach(1, &["put", "card", SECRET]).code, 0);
    assert_eq!(servers.beach(1, &["del", "card"]).code, 0);
    fs::create_dir(servers.dir(1).join("raft.incoming")).expect("a directory");

    let RunResult { code: status, err: why, .. } =
        servers.beach(1, &["compact", "--erase-history"]);
    assert!(status != 0 && why.contains("receiving a snapshot"), "{status}: {why}");
    assert!(servers.beach(1, &["find", "card", "--values"]).out.contains(SECRET));
}

#[test]
fn find_does_not_confirm_an_erasure_that_has_missed_the_raft_log() {
    let mut servers = TestCluster::stable(1);
    assert_eq!(servers.beach(1, &["put", "card", SECRET]).code, 0);
    assert_eq!(servers.beach(1, &["del", "card"]).code, 0);
    servers.kill(1);
    let options = beachdb::Options::new().clock(beachdb::Clock::Written);
    options.open(servers.dir(1)).and_then(|db| db.erase_history()).expect("an erasure");

    let RunResult { code: status, out, .. } = servers.beach(1, &["find", "card", "--json"]);
    assert_valid("find", &out);
    assert!(status == 0 && out.contains(r#""raft_entries":2"#), "{status}: {out}");
    assert_eq!(servers.beach(1, &["find", "car"]).code, 1);
}
