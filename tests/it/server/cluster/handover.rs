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
        assert!(transfers.iter().all(|ran| ran.0 == 0) && status == Some(0), "{transfers:?}");
    });
    assert_eq!(queued.call(&["EXEC"]), "*1\r\n:1\r\n");
}

/// The next leader cannot know whether a watched key has changed.
#[test]
fn a_client_that_watches_a_key_is_disconnected_by_a_handover() {
    let servers = TestCluster::stable(2);
    let mut client = servers.connect(2);
    assert_eq!(client.call(&["WATCH", "tide"]), "+OK\r\n");
    assert_eq!(servers.beach(1, &["cluster", "transfer", "2"]).0, 0);
    assert_eq!(client.try_call(&["MULTI"]), "");
}
