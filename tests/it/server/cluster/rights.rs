//! A member gives its clients neither more rights nor older data than its cluster would.

use std::io::{BufReader, Write};

use super::{PATIENT, TestCluster, beach};
use crate::server::http::{http_call, open_tls};
use crate::server::permissions::user;
use crate::server::{read_reply, request};
use crate::support::RunResult;

#[test]
fn a_forwarded_user_has_only_the_rights_that_both_servers_give() {
    let mut servers = TestCluster::empty();
    let home = servers.home.path().to_owned();
    let file = |name: &str| home.join(name).to_str().expect("a name").to_owned();
    assert_eq!(beach(&home, &["cert", &file("peers")]).code, 0);
    let [cert, key] = ["peers.pem", "peers.key"].map(file);
    let tls = ["--tls-cert", &cert, "--tls-key", &key, "--peer-ca", &cert];

    user(&home.join("users1"), &["alice", "--prefix", "shop:", "--prefix", "blog:"]);
    let on_follower = ["alice", "--role", "read", "--prefix", "shop:", "--prefix", "mail:"];
    let password = user(&home.join("users2"), &on_follower);
    for users in ["users1", "users2"] {
        servers.join_with(&[&tls[..], &PATIENT, &["--users", &file(users)]].concat());
    }
    servers.wait_for_voters(2);

    let port = servers.running[1].as_ref().expect("it runs").port;
    let mut client = BufReader::new(open_tls(port, &cert).expect("TLS"));
    let mut call = |words: &[&str]| {
        client.get_mut().write_all(&request(words)).expect("sent");
        String::from_utf8(read_reply(&mut client)).expect("text")
    };
    assert_eq!(call(&["AUTH", "alice", &password]), "+OK\r\n");
    assert_eq!(call(&["GET", "shop:a"]), "$-1\r\n");
    for command in [
        &["SET", "shop:a", "1"][..],
        &["GET", "blog:a"],
        &["GET", "mail:a"],
        &["EVAL", "return redis.call('SET', 'shop:a', 1)", "0"],
    ] {
        assert!(call(command).contains("no permissions"), "{command:?}");
    }
}

#[test]
fn a_member_that_may_lack_writes_is_read_only_with_allow_stale() {
    let mut servers = TestCluster::stable(2);
    assert_eq!(servers.call(1, &["SET", "price", "old"]), "+OK\r\n");
    assert_eq!(servers.beach(2, &["scan"]).out, "price\told\n");
    assert_eq!(servers.call(2, &["SAVE"]), "+OK\r\n");
    assert_eq!(servers.call(2, &["RAFT", "ISOLATE", "ON"]), "+OK\r\n");

    let backups = servers.home.path().join("backups");
    let backups = backups.to_str().expect("a name");
    let member = servers.running[1].as_ref().expect("it runs");
    std::thread::scope(|scope| {
        scope.spawn(|| assert!(member.connect().call(&["SAVE"]).starts_with("-CLUSTERDOWN")));
        scope.spawn(|| assert_eq!(http_call(member, "GET /v1/changes", "").status, 503));
        assert_eq!(servers.beach(2, &["--wait", "1", "backup", backups]).code, 4);
        assert_eq!(
            servers.beach(2, &["--wait", "1", "--allow-stale", "get", "price"]).out,
            "old\n"
        );
    });

    servers.kill(2);
    for words in [&["get", "price"][..], &["scan"], &["dump"], &["changes"], &["backup", backups]] {
        let RunResult { code: status, out, err: why, .. } = servers.beach(2, words);
        assert!(status == 4 && out.is_empty() && why.contains("--allow-stale"), "{words:?}: {why}");
        assert_eq!(servers.beach(2, &[words, &["--allow-stale"]].concat()).code, 0, "{words:?}");
    }
    for words in [&["find", "price"][..], &["check"], &["wal"], &["stats"]] {
        assert_eq!(servers.beach(2, words).code, 0, "{words:?}");
    }
}
