//! Members whose fsyncs are slow, or do not return.

use super::fitness::random_text;
use super::*;
use crate::server::{changes, request};

/// Starts three servers of the crash lab, each of which injects the fault named in a file.
fn lab_cluster() -> TestCluster {
    let mut servers = TestCluster::empty();
    servers.peer_ports = (0..3).map(|_| free_port()).collect();
    init_cluster(&servers.dir(1));

    let peer = |number: usize| format!("127.0.0.1:{}", servers.peer_ports[number - 1]);
    let start = |number: usize| {
        let mut command = Command::new("beach-server");
        command.args(["member", "--listen", "127.0.0.1:0", "--node", &number.to_string()]);
        command.args(["--peer-listen", &peer(number), "--dir"]).arg(servers.dir(number));
        command.args(["--join", &peer(1)]);
        // Such a server stops when its standard input ends.
        command.stdin(std::process::Stdio::piped());

        let mut server = ServerProcess::run(command, false);
        server.http = Some(until("the HTTP address is known", || {
            let address = fs::read_to_string(servers.dir(number).with_extension("http")).ok()?;
            address.trim().rsplit_once(':')?.1.parse().ok()
        }));
        Some(server)
    };

    servers.running = (1..=3).map(start).collect();
    servers.wait_for_voters(3);
    servers
}

impl TestCluster {
    /// Injects a fault into a server of [`lab_cluster`]. An empty name heals the server.
    pub(super) fn set_fault(&self, number: usize, fault: &str) {
        let next = self.home.path().join("next-fault");
        fs::write(&next, fault).expect("a control file");
        fs::rename(next, self.dir(number).with_extension("fault")).expect("a control file");
    }

    /// Repeats a `SET` until it is acknowledged, because the leader may change meanwhile.
    fn set(&self, number: usize, key: &str, value: &str) {
        until("an acknowledged write", || {
            (self.call(number, &["SET", key, value]) == "+OK\r\n").then_some(())
        });
    }

    /// Stalls a server's store in an fsync, and waits until another server reports that.
    fn stall_store(&self, number: usize) {
        self.set_fault(number, "StalledStore");
        let other = number % 3 + 1;
        let report = format!("server {number} is unfit to lead: an fsync");
        until(&report, || {
            // Such a value fills the memtable, so the store needs a new WAL.
            self.connect(other).try_call(&["SET", "tide", &random_text(50_000)]);
            self.beach(other, &["cluster", "status"]).out.contains(&report).then_some(())
        });
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_leader_whose_store_hangs_says_so_and_hands_over() {
    let servers = lab_cluster();
    let leader = servers.leader();
    servers.stall_store(leader);
    servers.wait_for_metric(leader, "beachdb_raft_unfit{reason=\"stalled_disk\"} 1");
    servers.set(leader % 3 + 1, "crab", "hides");

    servers.set_fault(leader, "");
    servers.wait_for_metric(leader, "beachdb_raft_unfit{reason=\"stalled_disk\"} 0");
    assert_eq!(servers.call(leader, &["GET", "crab"]), "$5\r\nhides\r\n");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_follower_whose_store_hangs_has_not_caught_up_and_cannot_take_over() {
    let servers = lab_cluster();
    let leader = servers.leader();
    let follower = leader % 3 + 1;
    servers.stall_store(follower);

    assert_eq!(servers.beach(leader, &["cluster", "status", "--caught-up"]).code, 1);
    until("the leader knows", || {
        servers.beach(leader, &["cluster", "status"]).out.contains("is unfit").then_some(())
    });
    assert_ne!(servers.beach(leader, &["cluster", "transfer", &follower.to_string()]).code, 0);

    servers.set_fault(follower, "");
    until("the follower catches up", || {
        (servers.beach(leader, &["cluster", "status", "--caught-up"]).code == 0).then_some(())
    });
}

/// The followers commit each write while the leader still waits for its own fsync.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_get_is_never_older_than_the_change_feed() {
    let servers = lab_cluster();
    let leader = servers.leader();
    let follower = leader % 3 + 1;
    let mut feed = changes::follow(servers.running[follower - 1].as_ref().expect("it runs"), "");
    servers.set_fault(leader, "SlowDisk");

    for round in 0..8 {
        let value = format!("new{round}");
        std::thread::scope(|scope| {
            scope.spawn(|| servers.set(leader, "price", &value));
            assert!(feed.any(|line| line.contains(&value)));
            assert_eq!(servers.call(leader, &["GET", "price"]), format!("$4\r\n{value}\r\n"));
        });
    }
}

/// The transaction times out while the followers' disks stall. It usually commits afterwards. It writes
/// a key to an old and to a new database, which must agree on whether it did.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_database_that_is_created_late_is_served() {
    let servers = lab_cluster();
    servers.set(1, "early", "yes");
    let leader = servers.leader();
    let followers = [leader % 3 + 1, (leader + 1) % 3 + 1];
    for follower in followers {
        servers.set_fault(follower, "StalledDisk");
    }

    let mut client = servers.connect(leader);
    let commands: [&[&str]; 5] = [
        &["MULTI"],
        &["SET", "late", "yes"],
        &["SELECT", "20"],
        &["SET", "late", "yes"],
        &["EXEC"],
    ];
    client.send(&commands.map(request).concat());
    for _ in commands {
        client.read_reply();
    }
    for follower in followers {
        servers.set_fault(follower, "");
    }
    until("the cluster has recovered", || {
        (servers.beach(leader, &["cluster", "status", "--caught-up"]).code == 0).then_some(())
    });

    let mut in_new = servers.connect(leader);
    in_new.call(&["SELECT", "20"]);
    assert_eq!(in_new.call(&["EXISTS", "late"]), servers.call(leader, &["EXISTS", "late"]));
    servers.set(leader, "order", "paid");
    assert_eq!(in_new.call(&["EXISTS", "late"]), servers.call(leader, &["EXISTS", "late"]));
}
