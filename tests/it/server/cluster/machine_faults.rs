//! Members whose clock is two hours ahead, or whose disk is nearly full.

use super::*;

impl TestCluster {
    /// Starts a member of `beach-crash cluster`, which reads its fault from a file.
    fn start_with_fault(&mut self, number: usize, fault: &str) {
        self.kill(number);
        self.set_fault(number, fault);
        let mut command = Command::new("beach-server");
        command.args(["member", "--node", &number.to_string(), "--dir"]).arg(self.dir(number));
        command.args(["--listen", "127.0.0.1:0"]).stdin(std::process::Stdio::piped());
        command.args(["--peer-listen", &format!("127.0.0.1:{}", self.peer_ports[number - 1])]);
        self.running[number - 1] = Some(ServerProcess::run(command, /* has_http */ false));
    }

    fn ttl_s(&self, number: usize, key: &str) -> i64 {
        until("a TTL", || self.call(number, &["TTL", key]).strip_prefix(':')?.trim().parse().ok())
    }
}

/// Neither member can tell whether the later clock is fast, or the earlier one slow.
#[test]
fn two_members_with_different_clocks_serve_and_expire_nothing_early() {
    let mut servers = TestCluster::new(3);
    servers.call(1, &["SET", "old", "1", "EX", "1800"]);
    for number in 1..=3 {
        servers.kill(number);
    }
    servers.start_with_fault(3, "SkewedClock");
    servers.start_with_fault(2, "");

    assert!((1..=1800).contains(&servers.ttl_s(3, "old")));
    servers.call(2, &["SET", "new", "1", "EX", "1800"]);
    servers.call(2, &["APPLY", "PUT", "applied", "1", "PX", "1800000"]);
    assert!(servers.ttl_s(2, "new") > 7200 && servers.ttl_s(2, "applied") > 7200);
    servers.call(2, &["EXPIRE", "new", "0"]);
    assert_eq!(servers.ttl_s(2, "new"), -2);

    servers.start_with_fault(1, "");
    until("TTLs are exact again", || {
        servers.call(1, &["SET", "new", "1", "EX", "1800"]);
        (1..=1800).contains(&servers.ttl_s(1, "new")).then_some(())
    });
    assert!(servers.ttl_s(1, "old") > 0);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_failover_does_not_restart_a_ttl_after_the_clocks_were_set_back() {
    let mut servers = TestCluster::new(3);
    for fault in ["SkewedClock", ""] {
        for number in 1..=3 {
            servers.kill(number);
        }
        for number in 1..=3 {
            servers.start_with_fault(number, fault);
        }
        assert_eq!(servers.call(1, &["SET", "lease", "1", "EX", "600"]), "+OK\r\n");
    }

    std::thread::sleep(Duration::from_secs(6));
    let leader = servers.leader();
    let before = servers.ttl_s(leader, "lease");
    servers.kill(leader);
    assert!(servers.ttl_s(leader % 3 + 1, "lease") <= before + 2);
}

#[test]
fn a_nearly_full_follower_forwards_a_write() {
    let mut servers = TestCluster::stable(3);
    servers.start_with_fault(3, "NearlyFullDisk");
    until("the disk is nearly full", || {
        servers.call(3, &["INFO", "persistence"]).contains("disk_nearly_full:1").then_some(())
    });
    assert_eq!(servers.call(3, &["SET", "tide", "low"]), "+OK\r\n");
}
