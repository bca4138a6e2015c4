//! Members with corrupt stores or stalled disks, Raft logs that follow the data, and refused joins.

use super::*;

/// Returns hexadecimal digits that compress badly.
fn random_text(size: usize) -> String {
    let mut rng = beachdb::crash::SeededRng::new(1, 0);
    (0..size / 8).map(|_| format!("{:08x}", rng.below(1 << 32))).collect()
}

/// Each value fills a block. A bit in the middle one is flipped, and that server then leads.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_corrupt_leader_hands_over_and_can_be_replaced() {
    let mut servers = TestCluster::with_logs("2s");
    let value = random_text(40_000);
    for key in ["crab", "tide", "wave"] {
        assert_eq!(servers.call(1, &["SET", key, &value]), "+OK\r\n");
    }
    assert!(servers.call(1, &["COMPACT"]).contains("written_bytes"));
    servers.kill(1);
    let mut files =
        fs::read_dir(servers.dir(1)).expect("a store").map(|it| it.expect("a file").path());
    let table =
        files.find(|path| path.extension().is_some_and(|it| it == "sst")).expect("an SSTable");
    let mut bytes = fs::read(&table).expect("an SSTable");
    let middle = bytes.len() / 2;
    bytes[middle] ^= 1;
    fs::write(&table, bytes).expect("an SSTable");
    servers.start_with_log(1, "2s", &[]);
    until("server 1 leads", || {
        (servers.beach(1, &["cluster", "transfer", "1"]).0 == 0).then_some(())
    });

    // The first read finds the corruption. It either fails, or is retried on the next leader.
    until("another server answers", || {
        servers.call(2, &["GET", "tide"]).contains(&value).then_some(())
    });
    servers.wait_for_log(1, "this server is unfit to lead");
    servers.wait_for_metric(1, "beachdb_raft_unfit{reason=\"corruption\"} 1");
    until("the others know", || {
        let (status, out, _) = servers.beach(2, &["cluster", "status", "--caught-up"]);
        (status == 1 && out.contains("server 1 is unfit to lead")).then_some(())
    });
    assert!(servers.beach(2, &["cluster", "transfer", "1"]).2.contains("node 1 is unfit"));

    assert_eq!(servers.beach(2, &["cluster", "remove", "1"]).0, 0);
    servers.peer_ports.push(free_port());
    servers.running.push(None);
    servers.start_with_log(4, "2s", &["--join", &format!("127.0.0.1:{}", servers.peer_ports[1])]);
    until("the new server has the data", || {
        (servers.beach(4, &["scan"]).1.matches(&value).count() == 3).then_some(())
    });
}

/// Starts three servers of the crash lab, each of which injects the fault named in a file.
fn lab_cluster() -> TestCluster {
    let mut servers = TestCluster::empty();
    servers.peer_ports = (0..3).map(|_| free_port()).collect();
    let peer = |number: usize| format!("127.0.0.1:{}", servers.peer_ports[number - 1]);
    let start = |number: usize| {
        let mut command = Command::new("beach-crash");
        command.args(["member", "--listen", "127.0.0.1:0", "--node", &number.to_string()]);
        command.args(["--peer-listen", &peer(number), "--dir"]).arg(servers.dir(number));
        match number {
            1 => command.arg("--bootstrap"),
            _ => command.args(["--join", &peer(1)]),
        };
        // Such a server stops when its standard input ends.
        command.stdin(std::process::Stdio::piped());
        Some(ServerProcess::run(command, false))
    };
    servers.running = (1..=3).map(start).collect();
    servers.wait_for_voters(3);
    servers
}

/// The leader's store waits for an fsync when the disk stalls, so its Raft log has no waiting write.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_leader_whose_store_waits_for_a_stalled_disk_hands_over() {
    let servers = lab_cluster();
    let leader = servers.leader();
    let follower = leader % 3 + 1;
    let set_fault = |fault: &str| {
        let next = servers.home.path().join("next-fault");
        fs::write(&next, fault).expect("a control file");
        fs::rename(next, servers.dir(leader).with_extension("fault")).expect("a control file");
    };
    // This value fills the memtable, so the next request has to wait for the fsync of a new WAL.
    assert_eq!(servers.call(leader, &["SET", "tide", &random_text(50_000)]), "+OK\r\n");
    set_fault("StalledStore");
    let mut client = servers.connect(leader);
    client.send(&crate::server::request(&["SET", "tide", "low"]));
    std::thread::sleep(Duration::from_millis(500));

    set_fault("StalledDisk");
    until("another server leads", || {
        servers.status(follower)["leader"].as_u64().filter(|it| *it != leader as u64)
    });
    // The stalled server cannot answer commands, but the others must report it.
    let report = format!("server {leader} is unfit to lead: an fsync of its Raft log");
    until(&report, || {
        servers.beach(follower, &["cluster", "status"]).1.contains(&report).then_some(())
    });
    assert_eq!(servers.call(follower, &["SET", "crab", "hides"]), "+OK\r\n");

    set_fault("");
    servers.wait_for_metric(leader, "beachdb_raft_unfit{reason=\"stalled_disk\"} 0");
    assert_eq!(servers.call(leader, &["GET", "crab"]), "$5\r\nhides\r\n");
}

/// The writes total 200 MB, but they all overwrite one key.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_raft_log_shrinks_once_every_member_has_its_entries() {
    let servers = TestCluster::stable(2);
    let value = random_text(1_000_000);
    for _ in 0..200 {
        assert_eq!(servers.call(1, &["SET", "tide", &value]), "+OK\r\n");
    }
    for number in [1, 2] {
        until("the Raft log is small", || {
            let du = servers.beach(number, &["du", "--json"]).1;
            let summary: Value = serde_json::from_str(du.lines().last()?).ok()?;
            let sizes = [
                summary["raft_log_bytes"].as_u64()?,
                servers.status(number)["log_bytes"].as_u64()?,
            ];
            sizes.iter().all(|size| (1..130 << 20).contains(size)).then_some(())
        });
    }
}

#[test]
fn a_refused_join_leaves_the_directory_usable() {
    let mut servers = TestCluster::stable(1);
    let first = format!("127.0.0.1:{}", servers.peer_ports[0]);
    let words = [
        "serve",
        "--listen",
        "127.0.0.1:0",
        "--peer-listen",
        "127.0.0.1:0",
        "--node",
        "1",
        "--join",
        &first,
    ];
    let (status, _, err) = servers.beach(2, &words);
    assert!(status == 2 && err.contains("choose a number that was never used"), "{err}");
    assert!(!servers.dir(2).join("raft").exists());
    servers.join_with(&PATIENT);
    servers.wait_for_voters(2);
}
