//! Users can do only what their permissions allow, with any command and over any protocol.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use rustix::process::Signal;

use beachdb::runtime::random::SplitMix64;

use super::http::http_call;
use super::{Connection, ServerProcess, request, until};
use crate::support::by_tier;
use crate::support::process::Command;

/// Creates a user and returns the password.
pub(super) fn user(file: &Path, words: &[&str]) -> String {
    let made = Command::new("beach").arg("user").arg(file).args(words).output();
    let made = made.expect("it runs");
    assert!(made.status.success(), "{}", String::from_utf8_lossy(&made.stderr));
    String::from_utf8(made.stdout).expect("text").trim().to_owned()
}

pub(super) fn log_in(server: &ServerProcess, name: &str, password: &str) -> Connection {
    let mut client = server.connect();
    assert_eq!(client.call(&["AUTH", name, password]), "+OK\r\n");
    client
}

const SECRET_VALUE: &str = "gold-and-pearls";

/// Arguments for random commands: a sample of keys, options and numbers.
const WORDS: &[&str] = &[
    "shop:1", "shop:2", "shop:", "shop;", "other:1", "other:2", "other:", "", "a", "z", "*", "sh*",
    "o*", "0", "1", "2", "100", "-1", "MATCH", "COUNT", "LIMIT", "REV", "DB", "REPLACE", "GET",
    "NX", "XX", "PX", "AND", "NOT", "ON", "default", "admin", "side", "PREFIX",
];

/// Returns every command and subcommand that the server lists.
fn all_commands(client: &mut Connection) -> Vec<Vec<String>> {
    let listed = client.call(&["COMMAND", "LIST"]);
    let names = listed.lines().filter(|line| line.starts_with(|c: char| c.is_ascii_lowercase()));
    names.map(|name| name.split('|').map(str::to_owned).collect()).collect()
}

/// A user restricted to a prefix and a read-only user try every command many times with random
/// arguments. The restricted user never sees a value outside the prefix, and neither user changes a
/// key outside it.
#[test]
fn no_command_bypasses_permissions() {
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

    let mut root = log_in(&server, "root", &admin);
    for database in ["0", "1"] {
        root.call(&["SELECT", database]);
        root.call(&[
            "MSET",
            "other:1",
            SECRET_VALUE,
            "other:2",
            SECRET_VALUE,
            "shop:1",
            "1",
            "shop:2",
            "2",
        ]);
    }

    let mut others = || {
        let mut seen = String::new();
        for database in ["0", "1"] {
            root.call(&["SELECT", database]);
            seen += &root.call(&["RANGE", "", "shop:"]);
            seen += &root.call(&["RANGE", "shop;", ""]);
        }
        seen
    };
    let before = others();

    let commands = all_commands(&mut log_in(&server, "root", &admin));
    assert!(commands.len() > 100, "{commands:?}");
    let mut random = SplitMix64::new(1);
    let mut draw = |below: usize| random.below(below as u64) as usize;

    for (name, password) in [("shop", &shop), ("reader", &reader)] {
        let mut client = log_in(&server, name, password);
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
                let answer = String::from_utf8_lossy(&client.read_reply()).into_owned();
                let learns = name == "shop" && answer.contains(SECRET_VALUE);
                assert!(!answer.is_empty() && !learns, "{name}: {words:?}: {answer}");
            }
            client.call(&["DISCARD"]);
            client.call(&["SELECT", "0"]);
        }

        assert_eq!(others(), before, "{name} has changed what is others'");
    }

    // Permitted commands do work.
    let mut client = log_in(&server, "shop", &shop);
    assert_eq!(client.call(&["SET", "shop:1", "new"]), "+OK\r\n");
    assert_eq!(client.call(&["RANGE", "shop:1", "shop:10"]), "*2\r\n$6\r\nshop:1\r\n$3\r\nnew\r\n");
    assert!(client.call(&["RANGE", "", "", "PREFIX", "shop:"]).contains("shop:1"));
    assert!(client.call(&["LOGADD", "shop:log:", "1"]).contains("shop:log:0"));

    for words in [
        &["RANGE", "", "", "PREFIX", "shop", "COUNT"][..],
        &["RANGE", "", "", "PREFIX", "other:", "PREFIX", "shop:"],
        &["DELRANGE", "", "", "PREFIX", "other:"],
        &["LOGADD", "shop", "1"],
        &["EXPECT", "other:1", SECRET_VALUE],
        &["COMPACT"],
    ] {
        assert!(client.call(words).starts_with("-NOPERM"), "{words:?}");
    }
    assert!(
        client.call(&["RANGE", "", "", "PREFIX", "shop:", "PREFIX", "other:"]).starts_with("-ERR")
    );

    assert!(client.call(&["SCAN", "0", "MATCH", "shop:*"]).contains("shop:1"));
    assert!(client.call(&["SCAN", "0", "MATCH", "shop:*", "MATCH", "*"]).starts_with("-NOPERM"));
    assert!(client.call(&["KEYSPACE", "beach server"]).starts_with("-ERR"));
    assert_eq!(log_in(&server, "reader", &reader).call(&["READY"]), "+OK\r\n");

    // `AUTH` is refused in a transaction, so that other clients never wait for a password to be
    // hashed.
    client.call(&["MULTI"]);
    assert!(client.call(&["AUTH", "shop", &shop]).starts_with("-ERR"));
    client.call(&["DISCARD"]);

    // A refused command invalidates the transaction, as in Redis.
    client.call(&["MULTI"]);
    assert!(client.call(&["GET", "other:1"]).starts_with("-NOPERM"));
    assert!(client.call(&["EXEC"]).starts_with("-EXECABORT"));
}

#[test]
fn permissions_apply_over_http_and_a_removed_user_is_disconnected() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    user(&users, &["alice", "--prefix", "shop:"]);

    // Changing a password keeps the user's prefix and the file's mode.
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
        let got = http_call(&server, &format!("PUT /v1/keys/shop:1\n{headers}"), "v").status;
        assert_eq!(got, wanted, "{headers}");
    }

    assert_eq!(http_call(&server, &format!("PUT /v1/keys/other\n{bearer}"), "v").status, 403);
    assert_eq!(http_call(&server, &format!("GET /v1/keys\n{bearer}"), "").status, 403);
    assert_eq!(http_call(&server, "GET /health/ready", "").status, 200);

    let mut alice = log_in(&server, "alice", &password);
    user(&users, &["alice", "--remove"]);
    server.process.signal(Signal::HUP);
    until("alice is disconnected", || alice.try_call(&["GET", "shop:1"]).is_empty().then_some(()));
    assert!(server.connect().call(&["AUTH", "alice", &password]).starts_with("-WRONGPASS"));
}

/// A name is reused only after its keyspace is neither selected nor watched, so the reader and its
/// watch must both see the writes that come later.
#[test]
fn restricted_users_can_select_new_keyspaces_but_not_count_keys() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    let password = user(&users, &["shop", "--role", "read", "--prefix", "shop:"]);
    let admin = user(&users, &["root", "--role", "admin"]);
    let path = users.display().to_string();
    let server = ServerProcess::start(&home.path().join("sand"), &["--users", &path]);
    let (mut reader, mut root) =
        (log_in(&server, "shop", &password), log_in(&server, "root", &admin));

    root.call(&["SET", "other", "1"]);
    assert!(root.call(&["INFO", "keyspace"]).contains("keys=1"));
    assert!(!reader.call(&["INFO"]).contains("db0:"));

    for words in [["KEYSPACE", "watched"], ["WATCH", "shop:1"], ["KEYSPACE", "selected"]] {
        assert_eq!(reader.call(&words), "+OK\r\n");
    }
    for name in ["unused", "first", "second", "selected", "watched"] {
        assert_eq!(root.call(&["KEYSPACE", name]), "+OK\r\n");
        if name != "unused" {
            root.call(&["SET", "shop:1", name]);
        }
    }

    assert_eq!(reader.call(&["GET", "shop:1"]), "$8\r\nselected\r\n");
    reader.call(&["MULTI"]);
    assert_eq!(reader.call(&["EXEC"]), "*-1\r\n");
}

/// The password cannot be removed while any listener is reachable from other machines.
#[test]
fn the_password_cannot_be_removed_while_http_is_public() {
    let home = tempfile::tempdir().expect("a directory");
    let secret = home.path().join("secret.txt");
    std::fs::write(&secret, "sesame\n").expect("written");
    let options = ["--http", "0.0.0.0:0", "--password-file", secret.to_str().expect("text")];
    let server = ServerProcess::start(&home.path().join("sand"), &options);
    let mut client = server.connect();
    assert_eq!(client.call(&["AUTH", "sesame"]), "+OK\r\n");
    let refused = client.call(&["CONFIG", "SET", "requirepass", ""]);
    assert!(refused.starts_with("-ERR cannot remove the password: other machines"), "{refused}");
}

/// Uses the encodings and line endings that Notepad, PowerShell and old Macs write.
#[test]
fn password_and_user_files_accept_common_encodings_and_line_endings() {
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
            log_in(&server, name, password);
        }
    }
}
