//! The procedures of `docs/server/cluster.md`, on a cluster with several keyspaces and TTLs.

use super::*;
use crate::procedures::store::Contents;

impl TestCluster {
    /// Starts three servers from a realistic store, and writes to it through the cluster. Some of
    /// the data has therefore travelled in a snapshot, and some in the Raft log.
    pub(super) fn realistic() -> (TestCluster, Contents) {
        let mut servers = TestCluster::empty();
        let mut expected = Contents::build(&servers.dir(1));
        for _ in 0..3 {
            servers.join();
        }
        servers.wait_for_voters(3);
        servers.write_more(2, &mut expected);
        servers.assert_all_hold(&expected);
        (servers, expected)
    }

    /// Sends the next round of writes to a server. A change of leader can interrupt them, but it
    /// is safe to repeat them.
    pub(super) fn write_more(&self, number: usize, expected: &mut Contents) {
        let file = self.home.path().join("writes.ndjson");
        fs::write(&file, expected.next_round()).expect("a file");
        let words = ["apply", "--batch", "1000", file.to_str().expect("a name")];
        until("the writes succeed", || (self.beach(number, &words).code == 0).then_some(()));
    }

    /// Requires that every running server votes, and has exactly these contents in its own files.
    #[track_caller]
    pub(super) fn assert_all_hold(&self, expected: &Contents) {
        for number in (1..=self.running.len()).filter(|it| self.running[it - 1].is_some()) {
            self.wait_until_caught_up(number);
            // A scan waits until the member has applied all committed writes.
            until("the member is up to date", || {
                let RunResult { code: status, out, .. } =
                    self.beach(number, &["scan", "--limit", "1", "--json"]);
                (status == 0 && !out.contains(r#""stale":true"#)).then_some(())
            });
            expected.assert_in(&self.dir(number));
        }
    }

    fn wait_until_caught_up(&self, number: usize) {
        until("all members have caught up", || {
            (self.beach(number, &["cluster", "status", "--caught-up"]).code == 0).then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_member_of_a_restored_cluster_holds_the_data_of_the_backup() {
    let (mut old, mut expected) = TestCluster::realistic();
    let backups = old.home.path().join("backups");
    let backups = backups.to_str().expect("a name");
    assert_eq!(old.beach(3, &["backup", backups]).code, 0);
    // These writes come after the backup, so the new cluster must not have them.
    old.write_more(1, &mut expected.clone());
    for number in 1..=3 {
        old.kill(number);
    }

    let mut servers = TestCluster::empty();
    assert_eq!(servers.beach(1, &["restore", backups]).code, 0);
    for _ in 0..3 {
        servers.join();
    }
    servers.assert_all_hold(&expected);
    servers.write_more(3, &mut expected);
    servers.assert_all_hold(&expected);
}

/// The cluster receives writes while each server is down. The same binary stands for both releases.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_member_holds_all_data_after_a_rolling_restart() {
    let (mut servers, mut expected) = TestCluster::realistic();
    let leader = servers.leader();
    for number in [leader % 3 + 1, (leader + 1) % 3 + 1, leader] {
        servers.wait_until_caught_up(number);
        let mut stopping = servers.running[number - 1].take().expect("it runs");
        stopping.process.signal(Signal::TERM);
        assert!(stopping.process.wait().expect("its end").success());
        servers.write_more(number % 3 + 1, &mut expected);
        servers.start(number, &[]);
    }
    servers.assert_all_hold(&expected);
}
