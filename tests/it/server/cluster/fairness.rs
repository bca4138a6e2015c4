//! A cluster serves its clients in turn, even if some of them fill every commit.

use super::*;
use crate::server::request;

const BULK_WRITERS: usize = 4;

/// Served in turn, a client waits for one commit of each bulk writer. The rest is a margin for the
/// commits that pass before its request arrives, and before the test reads the count.
const COMMITS_MAX: u64 = 20;

fn commit_count(observer: &mut Connection) -> u64 {
    commit_count_in(&observer.call(&["INFO", "everything"]))
}

fn commit_count_in(info: &str) -> u64 {
    let count = info.lines().find_map(|line| line.strip_prefix("commits:"));
    count.expect("a count of commits").parse().expect("a number")
}

/// Returns how many commits pass during `action`, while each bulk writer repeats a write that fills a
/// commit. The writers stop by themselves, so that a starved client is served in the end.
fn commits_during(action: impl FnOnce(&ServerProcess)) -> u64 {
    let servers = TestCluster::stable(1);
    assert_eq!(servers.call(1, &["SET", "first", "1"]), "+OK\r\n");
    let server = servers.running[0].as_ref().expect("it runs");
    let value = "x".repeat(50_000);
    let bulk = request(&[&["MSET"][..], &["bulk", &value].repeat(90)].concat());
    let is_done = AtomicBool::new(false);
    let replies = AtomicUsize::new(0);

    let write_in_bulk = || {
        let mut writer = server.connect();
        while !is_done.load(Ordering::Relaxed)
            && replies.load(Ordering::Relaxed) < 3 * COMMITS_MAX as usize
        {
            writer.send(&bulk);
            assert_eq!(writer.read_reply(), b"+OK\r\n");
            replies.fetch_add(1, Ordering::Relaxed);
        }
    };
    std::thread::scope(|scope| {
        for _ in 0..BULK_WRITERS {
            scope.spawn(write_in_bulk);
        }
        until("the writers run", || {
            (replies.load(Ordering::Relaxed) >= BULK_WRITERS).then_some(())
        });

        let mut observer = server.connect();
        let before = commit_count(&mut observer);
        action(server);
        let after = commit_count(&mut observer);
        is_done.store(true, Ordering::Relaxed);
        after - before
    })
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn bulk_writers_do_not_starve_a_small_set() {
    let commits = commits_during(|server| {
        assert_eq!(server.connect().call(&["SET", "small", "1"]), "+OK\r\n");
    });
    assert!(commits <= COMMITS_MAX, "{commits}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn bulk_writers_do_not_starve_a_small_http_put() {
    let commits = commits_during(|server| {
        let response = http_call(server, "PUT /v1/keys/small", "1");
        assert!(response.status < 300, "{}", response.body);
    });
    assert!(commits <= COMMITS_MAX, "{commits}");
}

/// Sends a write, disconnects, and waits until the server has released the client. Returns whether
/// a commit skipped that client.
fn write_and_disconnect(server: &ServerProcess) -> bool {
    let mut observer = server.connect();
    let mut leaver = server.connect();
    let id = leaver.call(&["CLIENT", "ID"]);
    let row = format!("id={} ", id.trim_start_matches(':').trim_end());
    let mut is_listed = || observer.call(&["CLIENT", "LIST"]).contains(&row);
    assert!(is_listed());

    // The first request runs when the pipeline arrives, and the second in the client's commit.
    let info = request(&["INFO", "everything"]);
    let script = "redis.call('SET', 'small', redis.call('INFO', 'everything'))";
    leaver.send(&[info, request(&["EVAL", script, "0"])].concat());
    let at_arrival = commit_count_in(&String::from_utf8_lossy(&leaver.read_reply()));
    drop(leaver);
    until("the client is released", || (!is_listed()).then_some(()));

    // Without a skip, only the commit that was already running ends in between.
    let at_turn = commit_count_in(&observer.call(&["GET", "small"]));
    at_turn > at_arrival + 1
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_skipped_client_that_disconnects_is_released() {
    until("a commit skips the client", || {
        let mut was_skipped = false;
        let commits = commits_during(|server| was_skipped = write_and_disconnect(server));
        assert!(commits <= COMMITS_MAX, "{commits}");
        was_skipped.then_some(())
    });
}
