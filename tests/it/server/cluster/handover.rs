//! Planned changes of the leader, which clients must not notice.

use super::*;
use crate::server::request;

/// Increments a counter on one connection until `is_over`, and checks each reply. Every third
/// increment is in a transaction, and the connection has a keyspace of its own.
fn count(mut client: Connection, name: &str, progress: &AtomicUsize, is_over: &AtomicBool) {
    assert_eq!(client.call(&["KEYSPACE", name]), "+OK\r\n");
    for expected in (1..).take_while(|_| !is_over.load(Ordering::Acquire)) {
        if expected % 3 == 0 {
            assert_eq!(client.call(&["MULTI"]), "+OK\r\n");
            assert_eq!(client.call(&["INCR", "n"]), "+QUEUED\r\n");
            assert_eq!(client.call(&["EXEC"]), format!("*1\r\n:{expected}\r\n"));
        } else {
            client.send(&[request(&["INCR", "n"]), request(&["EXISTS", "n"])].concat());
            let replies = [client.read_reply(), client.read_reply()].concat();
            assert_eq!(String::from_utf8_lossy(&replies), format!(":{expected}\r\n:1\r\n"));
        }
        progress.fetch_add(1, Ordering::AcqRel);
    }
}

#[test]
fn clients_get_no_error_and_keep_their_connections_during_planned_handovers() {
    let mut servers = TestCluster::stable(3);
    let (progress, is_over) = (AtomicUsize::new(0), AtomicBool::new(false));
    let mut queued = servers.connect(2);
    assert_eq!(queued.call(&["MULTI"]), "+OK\r\n");
    assert_eq!(queued.call(&["INCR", "queued"]), "+QUEUED\r\n");

    std::thread::scope(|scope| {
        let clients = [(1, "a"), (1, "b"), (2, "c"), (2, "d")].map(|(number, name)| {
            let (client, progress, is_over) = (servers.connect(number), &progress, &is_over);
            scope.spawn(move || count(client, name, progress, is_over))
        });

        let wait_for_progress = || {
            let before = progress.load(Ordering::Acquire);
            let has_failed = || clients.iter().any(|it| it.is_finished());
            until("the clients go on", || {
                (progress.load(Ordering::Acquire) > before + 20 || has_failed()).then_some(())
            });
        };

        let transfers = ["2", "1", "3", "2", "3"].map(|leader| {
            wait_for_progress();
            servers.beach(1, &["cluster", "transfer", leader])
        });

        wait_for_progress();
        let leader = &servers.running[2].as_ref().expect("it runs").process;
        kill_process(Pid::from_child(leader), Signal::TERM).expect("a signal");
        let status = servers.wait_for_exit(3);
        wait_for_progress();
        is_over.store(true, Ordering::Release);
        assert!(transfers.iter().all(|ran| ran.code == 0) && status == Some(0), "{transfers:?}");
    });

    assert_eq!(queued.call(&["EXEC"]), "*1\r\n:1\r\n");
}

/// The next leader cannot know whether a watched key has changed.
#[test]
fn a_client_that_watches_a_key_is_disconnected_by_a_handover() {
    let servers = TestCluster::stable(2);
    let mut client = servers.connect(2);
    assert_eq!(client.call(&["WATCH", "tide"]), "+OK\r\n");
    assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).code, 0);
    assert_eq!(client.try_call(&["MULTI"]), "");
}

/// Starts a script on server 1 that holds the store's write lock until it is killed.
pub(super) fn start_endless_script(servers: &TestCluster) -> Connection {
    let mut client = servers.connect(1);
    client.call(&["CONFIG", "SET", "lua-time-limit", "3600000"]);
    client.send(&request(&["EVAL", "redis.call('set', 'x', 1) while true do end", "0"]));
    until("the script runs", || {
        servers.call(1, &["INFO", "clients"]).contains("running_scripts:1").then_some(())
    });
    client
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_write_that_waits_behind_a_script_runs_on_the_next_leader() {
    let servers = TestCluster::stable(3);
    let mut client = servers.connect(3);
    assert_eq!(client.call(&["INCR", "n"]), ":1\r\n");
    let _script = start_endless_script(&servers);

    client.send(&request(&["INCR", "n"]));
    assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).code, 0);
    assert_eq!(client.read_reply(), b":2\r\n");
}

/// The target is suspended until one of the two transfers has been answered.
#[test]
fn a_second_transfer_is_refused() {
    let servers = TestCluster::stable(3);
    let target = Pid::from_child(&servers.running[1].as_ref().expect("it runs").process);
    kill_process(target, Signal::STOP).expect("it pauses");
    let transfer = || {
        let reply = servers.connect(1).call(&["RAFT", "TRANSFER", "2"]);
        kill_process(target, Signal::CONT).expect("it goes on");
        reply
    };

    let mut replies = std::thread::scope(|scope| {
        let other = scope.spawn(transfer);
        [transfer(), other.join().expect("a reply")]
    });
    replies.sort();
    assert_eq!(replies, ["+OK\r\n", "-ERR another leadership transfer is in progress\r\n"]);
}

/// The next leader lacks the script. One transaction is queued before the handover, and one after it.
#[test]
fn a_transaction_with_a_loaded_script_is_never_split() {
    let servers = TestCluster::stable(2);
    let loaded = servers.call(2, &["SCRIPT", "LOAD", "return redis.call('DECR', 'debit')"]);
    let name = loaded.lines().nth(1).expect("a name");
    let queue = || {
        let mut client = servers.connect(2);
        assert_eq!(client.call(&["MULTI"]), "+OK\r\n");
        assert_eq!(client.call(&["INCR", "credit"]), "+QUEUED\r\n");
        assert_eq!(client.call(&["EVALSHA", name, "0"]), "+QUEUED\r\n");
        client
    };

    let mut early = queue();
    assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).code, 0);
    assert_eq!(early.try_call(&["EXEC"]), "");
    let late = queue().call(&["EXEC"]);
    assert!(late.starts_with("-EXECABORT") && late.contains("NOSCRIPT"), "{late}");
    assert_eq!(servers.call(2, &["EXISTS", "credit", "debit"]), ":0\r\n");
}

#[test]
fn the_databases_of_a_store_that_was_swapped_survive_a_handover() {
    let mut servers = TestCluster::empty();
    crate::server::databases::make_swapped_store(&servers.dir(1));
    servers.join_with(&super::PATIENT);
    servers.join_with(&super::PATIENT);
    servers.wait_for_voters(2);

    let mut clients =
        [&["SELECT", "0"], &["KEYSPACE", "default"], &["SELECT", "20"]].map(|select| {
            let mut client = servers.connect(2);
            assert_eq!(client.call(select), "+OK\r\n");
            client
        });
    assert_eq!(clients[2].call(&["SET", "price", "far"]), "+OK\r\n");
    for _ in 0..2 {
        let prices = clients.each_mut().map(|client| client.call(&["GET", "price"]));
        assert_eq!(prices, ["$3\r\nnew\r\n", "$3\r\nold\r\n", "$3\r\nfar\r\n"]);
        assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).code, 0);
    }
}

/// A follower has forwarded these clients to its leader, and a stopping leader forwards them to the next.
#[test]
#[cfg(target_os = "linux")]
fn a_stopping_member_answers_every_request_that_a_local_client_could_send() {
    let mut servers = TestCluster::stable(3);
    let mut count = 0;
    for is_leader in [false, true] {
        let leader = servers.leader();
        let number = if is_leader { leader } else { leader % 3 + 1 };
        let mut server = servers.running[number - 1].take().expect("it runs");
        count +=
            crate::session::server_changes::count_answered_writes(&servers.dir(number), || {
                server.process.signal(Signal::TERM);
                assert!(server.process.wait().expect("a status").success());
            });
        servers.start(number, &PATIENT);
        servers.wait_for_voters(3);
    }
    assert_eq!(servers.call(1, &["INCRBY", "orders", "0"]), format!(":{count}\r\n"));
}
