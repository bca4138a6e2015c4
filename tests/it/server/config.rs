//! Server administration: options from a file and the environment, logging, and the systemd
//! integration.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::os::unix::fs::chown;
use std::path::Path;
#[cfg(target_os = "linux")]
use std::time::Duration;

use rustix::process::Signal;
use serde_json::Value;

use super::{ServerProcess, beach_as_nobody, chown_to_nobody, request, served};
use crate::support::process::Command;
use crate::support::skips::{Need, skip};
use crate::support::{RunResult, until};

fn beach(words: &[&str], dir: &Path) -> Command {
    let mut command = Command::new("beach");
    command.args(words).current_dir(dir);
    command
}

const CHECK: &[&str] = &["serve", "--config", "beach.conf", "--check-config"];

/// One option is set only in the file, the next also in the environment, and the third also on the
/// command line.
#[test]
fn the_command_line_overrides_the_environment_which_overrides_the_file() {
    let home = tempfile::tempdir().expect("a directory");
    let text = "# Ours\n\ndb sand\n  memory  64M \ndurability second\nlisten 127.0.0.1:1\nhttp\n";
    fs::write(home.path().join("beach.conf"), text).expect("written");
    let mut check = beach(CHECK, home.path());
    check.env("BEACH_LISTEN", "127.0.0.1:2").env("BEACH_DURABILITY", "none");
    let RunResult { code, out, err, .. } = RunResult::of_text(check.args(["--durability", "sync"]));
    assert_eq!((code, &*err), (0, ""));
    let expected = "# config is good\nlisten 127.0.0.1:2\ndurability sync\nmemory 64M\n\
                    http 127.0.0.1:7380\npage watch\ndb sand\n";
    assert_eq!(out, expected);
    assert!(!home.path().join("sand").exists());
    // The output of `--check-config` is itself a valid config file.
    fs::write(home.path().join("beach.conf"), &out).expect("written");
    assert_eq!(RunResult::of_text(&mut beach(CHECK, home.path())).out, out);
}

/// The error names the file, the line and the problem.
#[test]
fn an_error_in_the_config_file_is_reported_with_its_line() {
    let home = tempfile::tempdir().expect("a directory");
    for (line, what) in [
        ("lisen 127.0.0.1:1", "unknown option lisen; valid: listen, "),
        ("config other.conf", "unknown option config"),
        ("listen here", "invalid value 'here' for '--listen <ADDRESS>': expected an address"),
        ("listen", "a value is required for '--listen <ADDRESS>'"),
        ("durability soon", "[possible values: sync, second, none]"),
        ("memory 64M", "\"memory 64M\" repeats an option from an earlier line"),
    ] {
        let text = format!("db sand\nmemory 32M\n\n{line}\n");
        fs::write(home.path().join("beach.conf"), text).expect("written");
        // The error is reported even if the command line overrides the option.
        for words in [&[][..], &["--listen", "127.0.0.1:0"]] {
            let RunResult { code, out, err, .. } =
                RunResult::of_text(beach(CHECK, home.path()).args(words));
            assert_eq!((code, &*out), (2, ""), "{line}: {err}");
            assert!(err.starts_with("error: beach.conf:4: ") && err.contains(what), "{err}");
        }
    }
    fs::remove_file(home.path().join("beach.conf")).expect("removed");
    let RunResult { code, err, .. } = RunResult::of_text(&mut beach(CHECK, home.path()));
    assert!(code == 2 && err.starts_with("error: beach.conf: "), "{err}");
}

/// `--check-config` works while a server has the store open. A problem that would keep a server
/// from starting gives the same exit status as the failed start.
#[test]
fn a_configuration_is_checked_without_a_server() {
    let (home, _server) = served(&[]);
    let home = home.path();
    fs::write(home.join("users.txt"), "alice write hash\n").expect("written");
    fs::write(home.join("note.txt"), "").expect("written");
    fs::create_dir_all(home.join("member/raft")).expect("a directory");

    let check = |words: &[&str]| {
        RunResult::of_text(beach(&["serve", "--check-config", "--db"], home).args(words))
    };
    assert_eq!(check(&["sand"]).code, 0);
    assert_eq!(RunResult::of_text(&mut beach(&["--db", "sand", "put", "a", "1"], home)).code, 0);

    for (words, status, what) in [
        (
            &["sand", "--users", "users.txt"][..],
            2,
            "users.txt: line 1: invalid password hash for user alice",
        ),
        (&["sand", "--users", "none.txt"], 5, "none.txt"),
        (&["sand", "--password-file", "note.txt"], 2, "note.txt has no password"),
        (&["sand", "--tls-cert", "note.txt", "--tls-key", "note.txt"], 2, "note.txt"),
        (&["sand", "--tls-cert", "note.txt"], 2, "--tls-key"),
        (&["sand", "--listen", "0.0.0.0:0"], 2, "give --password-file or --users"),
        (&["sand", "--http", "0.0.0.0:0"], 2, "give --password-file or --users"),
        (&["sand", "--peer-listen", "127.0.0.1:0"], 2, "sand does not belong to a cluster yet"),
        (&["new", "--peer-listen", "127.0.0.1:0", "--join", "h:1"], 2, "give --node"),
        (&["new", "--no-create"], 5, "not a store"),
        (&["member"], 2, "member belongs to a cluster; give --peer-listen"),
        (
            &["sand", "--peer-listen", "127.0.0.1:0", "--join", "h:1", "--node", "2"],
            2,
            "already contains keys",
        ),
        (&["."], 5, "not a store"),
        (&["note.txt/sand"], 5, "note.txt"),
    ] {
        let RunResult { code, out, err, .. } = check(words);
        assert_eq!((code, &*out), (status, ""), "{words:?}: {err}");
        assert!(err.contains(what), "{words:?}: {err}");
    }
}

/// `--check-config` fails with the same error as a real start, in two cases: root owns the
/// service's WAL, or the store would be in the root directory of a volume.
#[test]
fn check_config_fails_if_the_server_would_not_start() {
    let home = tempfile::tempdir().expect("a directory");
    let home = home.path();
    assert_eq!(RunResult::of_text(&mut beach(&["--db", "sand", "put", "a", "1"], home)).code, 0);
    fs::create_dir_all(home.join("volume/lost+found")).expect("a directory");
    if !chown_to_nobody(home) {
        return;
    }
    chown(home.join("sand/000001.wal"), Some(0), Some(0)).expect("root's again");
    for (store, what) in [("sand", "000001.wal: permission denied"), ("volume", "lost+found")] {
        let serve = |options: &[&str]| {
            let words = ["--db", store, "serve", "--listen", "127.0.0.1:0"];
            RunResult::of_text(beach_as_nobody(home).args(words).args(options))
        };
        let (checked, started) = (serve(&["--check-config"]), serve(&[]));
        assert!(started.code == 5 && started.err.contains(what), "{started:?}");
        assert_eq!(checked, started);
    }
}

/// No user can create a directory below a file.
#[test]
fn a_server_warns_at_its_start_if_it_cannot_write_backups() {
    let home = tempfile::tempdir().expect("a directory");
    fs::write(home.path().join("file"), "").expect("written");
    for (backups, warns) in [("file/backups", true), ("new/backups", true), ("backups", false)] {
        let log = home.path().join("log");
        let words = ["--db", "sand", "serve", "--listen", "127.0.0.1:0", "--log", "text"];
        let mut command = beach(&words, home.path());
        command.args(["--backup-dir", backups]).stderr(fs::File::create(&log).expect("a file"));
        let mut server = ServerProcess::run(command, false);
        server.process.signal(Signal::TERM);
        assert!(server.process.wait().expect("an end").success());
        let log = fs::read_to_string(log).expect("a log");
        assert_eq!(log.contains("WARN BACKUP will fail"), warns, "{log}");
    }
}

/// A store with keys cannot join a cluster, and stays an ordinary store after the attempt.
#[test]
fn a_refused_join_leaves_the_store_standalone() {
    let home = tempfile::tempdir().expect("a directory");
    let put =
        |key| RunResult::of_text(&mut beach(&["--db", "sand", "put", key, "1"], home.path())).code;
    assert_eq!(put("a"), 0);
    let place = ["--listen", "127.0.0.1:0", "--peer-listen", "127.0.0.1:0", "--node", "2"];
    let mut joining = beach(&["--db", "sand", "serve", "--join", "127.0.0.1:1"], home.path());
    let RunResult { code, err, .. } = RunResult::of_text(joining.args(place));
    assert!(code == 2 && err.contains("already contains keys"), "{err}");
    assert_eq!(put("b"), 0);
}

/// Makes many logins with a wrong password, then a slow command. Only some refused logins are
/// logged individually; those lines and the logged count of omitted ones add up to the total.
#[test]
fn refused_logins_and_slow_commands_are_logged_with_their_reasons() {
    let home = tempfile::tempdir().expect("a directory");
    fs::write(home.path().join("secret.txt"), "sesame 7\n").expect("written");
    let words = ["serve", "--db", "sand", "--listen", "127.0.0.1:0", "--log", "json"];
    let mut command = beach(&words, home.path());
    command.args(["--password-file", "secret.txt", "--durability", "none"]);
    command.stderr(File::create(home.path().join("log")).expect("a file"));
    let mut server = ServerProcess::run(command, false);
    let mut client = server.connect();

    for _ in 0..200 {
        assert!(client.call(&["AUTH", "eve\n", "sesame 8"]).starts_with("-WRONGPASS"));
    }
    assert_eq!(client.call(&["AUTH", "sesame 7"]), "+OK\r\n");

    client.call(&["CONFIG", "SET", "slowlog-log-slower-than", "-1"]);
    let set = |number: usize| request(&["SET", &number.to_string(), "v"]);
    client.send(&(0..50_000).flat_map(set).collect::<Vec<u8>>());
    for _ in 0..50_000 {
        assert_eq!(client.read_reply(), b"+OK\r\n");
    }

    client.call(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    // On a busy machine, a reply can wait longer for a processor than its scan takes.
    until("a slow reply whose reason is its scan", || {
        client.call(&["KEYS", "*"]);
        let log = fs::read_to_string(home.path().join("log")).expect("a log");
        log.contains(r#""why":"scan""#).then_some(())
    });
    client.call(&["SHUTDOWN"]);
    assert_eq!(server.process.wait().expect("an end").code(), Some(0));

    let log = fs::read_to_string(home.path().join("log")).expect("a log");
    assert!(!log.contains("sesame"), "{log}");
    let parse = |line: &str| serde_json::from_str::<Value>(line).expect("an object");
    let mut lines: BTreeMap<String, Vec<Value>> = BTreeMap::new();
    for line in log.lines().map(parse) {
        let time = line["timestamp"].as_str().expect("a time");
        assert!(time.starts_with("20") && time.ends_with('Z'), "{line}");
        lines.entry(line["message"].as_str().expect("a text").to_owned()).or_default().push(line);
    }

    let of = |message: &str| lines.get(message).cloned().unwrap_or_default();
    assert_eq!(of("listening")[0]["address"], format!("127.0.0.1:{}", server.port));
    assert_eq!(of("created a new store")[0]["store"], "sand");
    assert_eq!(of("ended").len(), 1);

    let refused = of("refused a login");
    assert_eq!((&refused[0]["user"], &refused[0]["level"]), (&"eve\n".into(), &"WARN".into()));
    assert!(refused[0]["address"].as_str().is_some_and(|it| it.starts_with("127.0.0.1:")));
    let more = of("more logins were refused; their log lines were suppressed");
    let left_out: u64 = more.iter().filter_map(|line| line["count"].as_u64()).sum();
    assert_eq!(refused.len() as u64 + left_out, 200);
    assert!(refused.len() < 200);

    let slow = of("slow");
    assert!(slow.iter().any(|line| line["command"] == "keys" && line["why"] == "scan"), "{log}");
    for line in slow {
        if line["why"] != "others" {
            assert_eq!(line["why"] == "scan", line["command"] == "keys", "{line}");
        }
        assert!(line["wait_us"].as_u64() <= line["took_us"].as_u64(), "{line}");
    }
}

/// The server keeps running after the pipe that it logs to is closed.
#[test]
fn a_server_outlives_the_reader_of_its_log() {
    let home = tempfile::tempdir().expect("a directory");
    let words = ["serve", "--db", "sand", "--listen", "127.0.0.1:0", "-q", "--log", "text"];
    let mut command = beach(&words, home.path());
    let (reader, writer) = std::io::pipe().expect("a pipe");
    command.stderr(writer);
    let server = ServerProcess::run(command, false);
    let mut line = String::new();
    BufReader::new(reader).read_line(&mut line).expect("a line");
    assert!(
        line.ends_with("Z  INFO opened the store clean=true replayed_bytes=0 dropped_tails=0\n")
    );
    let mut client = server.connect();
    client.call(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    assert_eq!(client.call(&["SET", "k", "v"]), "+OK\r\n");
    assert_eq!(client.call(&["GET", "k"]), "$1\r\nv\r\n");
}

/// The server logs to a pipe that is full from the start and is never read.
#[test]
fn a_full_log_pipe_does_not_block_the_server() {
    let home = tempfile::tempdir().expect("a directory");
    let words = ["serve", "--db", "sand", "--listen", "127.0.0.1:0", "-q", "--log", "text"];
    let mut command = beach(&words, home.path());
    let (_reader, mut writer) = std::io::pipe().expect("a pipe");
    writer.write_all(&[b'\n'; 1 << 16]).expect("all that fits");
    command.stderr(writer);
    let mut server = ServerProcess::run(command, false);
    let mut client = server.connect();
    client.call(&["CONFIG", "SET", "slowlog-log-slower-than", "0"]);
    for _ in 0..100 {
        assert_eq!(client.call(&["SET", "k", "v"]), "+OK\r\n");
    }
    client.call(&["SHUTDOWN"]);
    assert_eq!(server.process.wait().expect("an end").code(), Some(0));
}

/// Acts as systemd's notification socket, once with a path and once with an abstract name.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn systemd_is_notified_of_readiness_liveness_reload_and_shutdown() {
    use std::os::linux::net::SocketAddrExt;
    use std::os::unix::net::{SocketAddr, UnixDatagram};

    let home = tempfile::tempdir().expect("a directory");
    let path = home.path().join("notify");
    let name = format!("beachdb test {}", std::process::id());
    let abstract_name = SocketAddr::from_abstract_name(&name).expect("an address");
    for (socket, place) in [
        (UnixDatagram::bind(&path), path.display().to_string()),
        (UnixDatagram::bind_addr(&abstract_name), format!("@{name}")),
    ] {
        let socket = socket.expect("a socket");
        socket.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
        let told = || {
            let mut bytes = [0; 200];
            let size = socket.recv(&mut bytes).expect("a message");
            String::from_utf8_lossy(&bytes[..size]).into_owned()
        };
        let not_alive = || std::iter::repeat_with(told).find(|it| it != "WATCHDOG=1");
        let words = ["serve", "--db", "sand", "--listen", "127.0.0.1:0", "-q"];
        let mut command = beach(&words, home.path());
        command.env("NOTIFY_SOCKET", place).env("WATCHDOG_USEC", "60000000");
        let mut server = ServerProcess::run(command, false);
        assert_eq!(told(), "READY=1");
        assert_eq!([told(), told()], ["WATCHDOG=1"; 2]);
        server.process.signal(Signal::HUP);
        let reloading = not_alive().expect("a message");
        let since = reloading.strip_prefix("RELOADING=1\nMONOTONIC_USEC=").expect("a time");
        assert!(since.parse::<u64>().is_ok_and(|us| us > 0), "{reloading}");
        let reloaded = "READY=1\nSTATUS=reloaded users, certificate and key";
        assert_eq!(not_alive().as_deref(), Some(reloaded));
        // A hung event loop sends no watchdog messages.
        server.process.signal(Signal::STOP);
        socket.set_read_timeout(Some(Duration::from_millis(2500))).expect("an option");
        let mut bytes = [0; 200];
        let silent = (0..3).any(|_| socket.recv(&mut bytes).is_err());
        assert!(silent);
        socket.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
        server.process.signal(Signal::CONT);
        server.process.signal(Signal::TERM);
        assert_eq!(not_alive().as_deref(), Some("STOPPING=1"));
        assert_eq!(server.process.wait().expect("an end").code(), Some(0));
    }
}

/// systemd accepts the unit without warnings, and its options file is valid.
#[test]
fn the_systemd_unit_is_valid() {
    let home = tempfile::tempdir().expect("a directory");
    let conf =
        include_str!("../../../docs/deploy/beachdb.conf").replace("/var/lib/beachdb", "sand");
    fs::write(home.path().join("beach.conf"), &conf).expect("written");
    // The unit's `StateDirectory` makes systemd create this directory.
    fs::create_dir(home.path().join("sand")).expect("a directory");
    assert_eq!(RunResult::of_text(&mut beach(CHECK, home.path())).code, 0);
    let unit = include_str!("../../../docs/deploy/beachdb.service");
    let installed =
        unit.replace("ExecStart=beach", &format!("ExecStart='{}'", env!("CARGO_BIN_EXE_beach")));
    assert_ne!(unit, installed);
    let file = home.path().join("beachdb.service");
    fs::write(&file, installed).expect("written");
    let Ok(verified) = Command::new("systemd-analyze").arg("verify").arg(&file).output() else {
        return skip(Need::Systemd);
    };
    assert_eq!(String::from_utf8_lossy(&verified.stderr), "");
    assert!(verified.status.success());
}

#[test]
fn a_line_of_the_config_file_is_split_as_in_a_shell() {
    let home = tempfile::tempdir().expect("a directory");
    for (line, status) in [("db \"my shop\" # live", 0), ("db my shop", 2), ("db = shop", 2)] {
        fs::write(home.path().join("beach.conf"), format!("{line}\n")).expect("written");
        let RunResult { code: ended, out: shown, .. } =
            RunResult::of_text(&mut beach(CHECK, home.path()));
        assert_eq!(ended, status, "{line}");
        assert_eq!(shown.contains("db 'my shop'\n"), status == 0, "{shown}");
    }
}

#[test]
fn a_server_refuses_two_different_stores_from_the_environment_and_the_file() {
    let home = tempfile::tempdir().expect("a directory");
    fs::write(home.path().join("beach.conf"), "db live\n").expect("written");
    for (store, status) in [("scratch", 2), ("live", 0)] {
        let ended = RunResult::of_text(beach(CHECK, home.path()).env("BEACH_DB", store)).code;
        assert_eq!(ended, status, "{store}");
    }
}

#[test]
fn a_user_keeps_whatever_the_options_do_not_name() {
    let home = tempfile::tempdir().expect("a directory");
    let change = |options: &[&str]| {
        let words = [&["user", "users", "alice"], options].concat();
        let status = RunResult::of_text(&mut beach(&words, home.path())).code;
        (status, fs::read_to_string(home.path().join("users")).expect("the users"))
    };

    let (_, before) = change(&["--role", "write", "--prefix", "tenant:"]);
    let after = before.replace("alice write", "alice read");
    assert_ne!(before, after);
    assert_eq!(change(&["--role", "read"]), (0, after.clone()));
    assert_eq!(change(&["--prefix", ""]), (2, after));
    assert!(!change(&["--all-keys"]).1.contains("tenant:"));
}
