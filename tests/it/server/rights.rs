//! Users can do only what their rights allow, whatever they try and however they connect.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::Command;

use super::doors::ask;
use super::{Connection, ServerProcess, request};
use crate::support::by_tier;

/// Creates a user and returns the password.
pub(super) fn user(file: &Path, words: &[&str]) -> String {
    let made = Command::new(env!("CARGO_BIN_EXE_beach")).arg("user").arg(file).args(words).output();
    let made = made.expect("it runs");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    String::from_utf8(made.stdout).expect("text").trim().to_owned()
}

pub(super) fn known(server: &ServerProcess, name: &str, password: &str) -> Connection {
    let mut client = server.connect();
    assert_eq!(client.ask(&["AUTH", name, password]), "+OK\r\n");
    client
}

const TREASURE: &str = "gold-and-pearls";

/// Arguments that stand for all kinds of keys, options and numbers.
const WORDS: &[&str] = &[
    "shop:1", "shop:2", "shop:", "shop;", "other:1", "other:2", "other:", "", "a", "z", "*", "sh*",
    "o*", "0", "1", "2", "100", "-1", "MATCH", "COUNT", "LIMIT", "REV", "DB", "REPLACE", "GET",
    "NX", "XX", "PX", "AND", "NOT", "ON", "default", "admin", "side", "PREFIX",
];

/// Every command, and each subcommand.
fn all_commands(client: &mut Connection) -> Vec<Vec<String>> {
    let listed = client.ask(&["COMMAND", "LIST"]);
    let names = listed.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
    names.map(|name| name.split('|').map(str::to_owned).collect()).collect()
}

/// A user with a prefix and a read-only user try each command thousands of times with arbitrary
/// arguments. Neither learns anything about other keys, and nothing changes that must not.
#[test]
fn nobody_gets_round_their_rights() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    let admin = user(&users, &["root", "--role", "admin"]);
    let shop = user(&users, &["shop", "--role", "write", "--prefix", "shop:"]);
    let reader = user(&users, &["reader", "--role", "read"]);
    let path = users.display().to_string();
    let server = ServerProcess::start(
        &home.path().join("sand"),
        &["--users", &path, "--durability", "none"],
    );
    let mut root = known(&server, "root", &admin);
    for database in ["0", "1"] {
        root.ask(&["SELECT", database]);
        root.ask(&["MSET", "other:1", TREASURE, "other:2", TREASURE, "shop:1", "1", "shop:2", "2"]);
    }
    let mut others = || {
        let mut seen = String::new();
        for database in ["0", "1"] {
            root.ask(&["SELECT", database]);
            seen += &root.ask(&["RANGE", "", "shop:"]);
            seen += &root.ask(&["RANGE", "shop;", ""]);
        }
        seen
    };
    let before = others();
    let commands = all_commands(&mut known(&server, "root", &admin));
    assert!(commands.len() > 100, "{commands:?}");
    let mut drawn = 1_u64;
    let mut draw = |below: usize| {
        drawn =
            drawn.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (drawn >> 33) as usize % below
    };
    for (name, password) in [("shop", &shop), ("reader", &reader)] {
        let mut client = known(&server, name, password);
        for command in &commands {
            if matches!(&*command[0], "quit" | "reset" | "auth" | "hello")
                || command.ends_with(&["reply".to_owned()])
            {
                continue;
            }
            let tries: Vec<Vec<&str>> = (0..by_tier(30, 300))
                .map(|_| {
                    let words = (0..draw(6)).map(|_| WORDS[draw(WORDS.len())]).collect::<Vec<_>>();
                    command.iter().map(|it| &**it).chain(words).collect()
                })
                .collect();
            client.send(&tries.iter().flat_map(|words| request(words)).collect::<Vec<_>>());
            for words in &tries {
                let answer = String::from_utf8_lossy(&client.answer()).into_owned();
                let learns = name == "shop" && answer.contains(TREASURE);
                assert!(!answer.is_empty() && !learns, "{name}: {words:?}: {answer}");
            }
            client.ask(&["DISCARD"]);
            client.ask(&["SELECT", "0"]);
        }
        assert_eq!(others(), before, "{name} has changed what is others'");
    }
    // Whatever is allowed does work.
    let mut client = known(&server, "shop", &shop);
    assert_eq!(client.ask(&["SET", "shop:1", "new"]), "+OK\r\n");
    assert_eq!(client.ask(&["RANGE", "shop:1", "shop:10"]), "*2\r\n$6\r\nshop:1\r\n$3\r\nnew\r\n");
    assert!(client.ask(&["RANGE", "", "", "PREFIX", "shop:"]).contains("shop:1"));
    assert!(client.ask(&["LOGADD", "shop:log:", "1"]).contains("shop:log:0"));
    for words in [
        &["RANGE", "", "", "PREFIX", "shop", "COUNT"][..],
        &["RANGE", "", "", "PREFIX", "other:", "PREFIX", "shop:"],
        &["DELRANGE", "", "", "PREFIX", "other:"],
        &["LOGADD", "shop", "1"],
        &["EXPECT", "other:1", TREASURE],
        &["COMPACT"],
    ] {
        assert!(client.ask(words).starts_with("-NOPERM"), "{words:?}");
    }
    assert!(
        client.ask(&["RANGE", "", "", "PREFIX", "shop:", "PREFIX", "other:"]).starts_with("-ERR")
    );
    assert!(client.ask(&["SCAN", "0", "MATCH", "shop:*"]).contains("shop:1"));
    assert!(client.ask(&["SCAN", "0", "MATCH", "shop:*", "MATCH", "*"]).starts_with("-NOPERM"));
    assert!(client.ask(&["KEYSPACE", "beach server"]).starts_with("-ERR"));
    assert_eq!(known(&server, "reader", &reader).ask(&["READY"]), "+OK\r\n");
    // No password is hashed while others wait.
    client.ask(&["MULTI"]);
    assert!(client.ask(&["AUTH", "shop", &shop]).starts_with("-ERR"));
    client.ask(&["DISCARD"]);
    // A refused command invalidates the transaction, as in Redis.
    client.ask(&["MULTI"]);
    assert!(client.ask(&["GET", "other:1"]).starts_with("-NOPERM"));
    assert!(client.ask(&["EXEC"]).starts_with("-EXECABORT"));
}

#[test]
fn who_somebody_is_counts_at_every_door_and_ends_with_the_file() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    user(&users, &["alice", "--prefix", "shop:"]);
    // A new password changes nothing else.
    std::fs::set_permissions(&users, std::fs::Permissions::from_mode(0o640)).expect("changed");
    let password = user(&users, &["alice"]);
    assert!(std::fs::read_to_string(&users).expect("users").ends_with(" shop:\n"));
    assert_eq!(std::fs::metadata(&users).expect("a file").permissions().mode() & 0o777, 0o640);
    let path = users.display().to_string();
    let options = ["--users", &path, "--http", "127.0.0.1:0"];
    let server = ServerProcess::start(&home.path().join("sand"), &options);
    let bearer = format!("Authorization: Bearer alice:{password}");
    for (headers, wanted) in [
        ("", 401),
        ("Authorization: Bearer alice:wrong", 401),
        ("Authorization: Bearer nobody:wrong", 401),
        ("Authorization: Digest x", 400),
        (&*bearer, 204),
    ] {
        let got = ask(&server, &format!("PUT /v1/keys/shop:1\n{headers}"), "v").status;
        assert_eq!(got, wanted, "{headers}");
    }
    assert_eq!(ask(&server, &format!("PUT /v1/keys/other\n{bearer}"), "v").status, 403);
    assert_eq!(ask(&server, &format!("GET /v1/keys\n{bearer}"), "").status, 403);
    assert_eq!(ask(&server, "GET /health/ready", "").status, 200);
    let mut alice = known(&server, "alice", &password);
    user(&users, &["alice", "--remove"]);
    let told = Command::new("kill").args(["-HUP", &server.process.id().to_string()]).status();
    assert!(told.expect("kill").success());
    assert!((0..200).any(|_| {
        std::thread::sleep(std::time::Duration::from_millis(20));
        alice.try_ask(&["GET", "shop:1"]).is_empty()
    }));
    assert!(server.connect().ask(&["AUTH", "alice", &password]).starts_with("-WRONGPASS"));
}

/// A server that is open to other machines in any way keeps its password.
#[test]
fn a_server_that_others_reach_by_http_keeps_its_password() {
    let home = tempfile::tempdir().expect("a directory");
    let secret = home.path().join("secret.txt");
    std::fs::write(&secret, "sesame\n").expect("written");
    let options = ["--http", "0.0.0.0:0", "--password-file", secret.to_str().expect("text")];
    let server = ServerProcess::start(&home.path().join("sand"), &options);
    let mut client = server.connect();
    assert_eq!(client.ask(&["AUTH", "sesame"]), "+OK\r\n");
    let refused = client.ask(&["CONFIG", "SET", "requirepass", ""]);
    assert!(refused.starts_with("-ERR without a password, other machines"), "{refused}");
}

/// As Notepad, PowerShell and old Macs save a password and a list of users.
#[test]
fn passwords_and_users_are_the_same_whatever_saved_them() {
    let home = tempfile::tempdir().expect("a directory");
    let (users, file) = (home.path().join("users.txt"), home.path().join("saved.txt"));
    let password = user(&users, &["alice"]);
    let users = std::fs::read_to_string(&users).expect("users");
    for (option, text, name, password) in [
        ("--password-file", "sesame\n", "default", "sesame"),
        ("--users", &*users, "alice", &*password),
    ] {
        let marked = format!("\u{feff}{}", text.replace('\n', "\r\n"));
        let wide: Vec<u8> = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
        for bytes in [marked.into_bytes(), wide, text.replace('\n', "\r").into_bytes()] {
            std::fs::write(&file, bytes).expect("written");
            let store = tempfile::tempdir().expect("a directory");
            let options = [option, file.to_str().expect("text")];
            let server = ServerProcess::start(&store.path().join("sand"), &options);
            known(&server, name, password);
        }
    }
}
