//! Real Redis client libraries. The programs in `tests/clients` connect to a server from Python,
//! Node and Go.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;

use super::{ServerProcess, free_port, served};
use crate::support::process::Command;
use crate::support::skips::{Need, has, require};

/// Makes Go use the libraries that Debian installs.
pub(super) const GO: [(&str, &str); 2] = [("GO111MODULE", "off"), ("GOPATH", "/usr/share/gocode")];

/// A Rust application: typed values, pipelines, and a transaction that is retried until no other client interferes.
#[test]
fn the_rust_redis_client_works() -> redis::RedisResult<()> {
    use redis::TypedCommands;
    let (_home, server) = served(&[]);
    let client = redis::Client::open(format!("redis://127.0.0.1:{}/?protocol=resp3", server.port))?;
    let mut connection = client.get_connection()?;

    connection.set_ex("greeting", "hello", 100)?;
    assert_eq!(connection.get("greeting")?.as_deref(), Some("hello"));
    let answers: (i64, Option<String>) =
        redis::pipe().atomic().incr("count", 2).get("none").query(&mut connection)?;
    assert_eq!(answers, (2, None));

    let add = |client: redis::Client| -> redis::RedisResult<()> {
        let mut connection = client.get_connection()?;
        for _ in 0..50 {
            redis::transaction(&mut connection, &["tickets"], |connection, pipeline| {
                let sold = connection.get_int("tickets")?.unwrap_or(0);
                pipeline.set("tickets", sold + 1).ignore().query::<Option<()>>(connection)
            })?;
        }
        Ok(())
    };

    let threads: Vec<_> = (0..4)
        .map(|_| {
            let client = client.clone();
            std::thread::spawn(move || add(client))
        })
        .collect();
    for thread in threads {
        thread.join().expect("a thread")?;
    }

    assert_eq!(connection.get_int("tickets")?, Some(200));
    let keys: Vec<String> = connection.scan_match("*t*")?.collect::<redis::RedisResult<_>>()?;
    assert_eq!(keys, ["count", "greeting", "tickets"]);
    Ok(())
}

/// Runs the `redis-cli` modes that inspect, fill and measure a server.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_modes_of_redis_cli_work() {
    if !has(Need::Redis, "redis-cli --version") {
        return;
    }
    let (home, server) = served(&[]);
    let port = server.port.to_string();
    let run = |words: &str| {
        let line = format!("timeout 20 redis-cli -p {port} {words}");
        let output = Command::new("sh").args(["-c", &line]).current_dir(home.path()).output();
        String::from_utf8_lossy(&output.expect("it runs").stdout).into_owned()
    };
    let commands: String =
        (1..=2000).map(|n| format!("SET key:{n} {}\r\n", "x".repeat(n))).collect();
    std::fs::write(home.path().join("commands"), commands).expect("a file");
    let piped = run("--pipe < commands");
    assert!(piped.contains("errors: 0, replies: 2000"), "{piped}");
    let largest = run("--bigkeys");
    assert!(largest.contains("\"key:2000\"' has 2000 bytes"), "{largest}");
    assert!(largest.contains("2000 strings with 2001000 bytes"), "{largest}");
    assert!(run("--memkeys").contains("Sampled 2000 keys"));
    assert_eq!(run("--scan --pattern 'key:19*' | wc -l").trim(), "111");
    assert!(run("--stat -i 0.1 | head -n 3").contains("2000"));
    assert!(run("--latency -i 1 --raw").split_whitespace().count() >= 4);
}

/// Each part of a client program prints a line when it has passed. If an interpreter or its
/// packages are missing, the skip is reported with the command that installs them.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn python_node_and_go_clients_work() {
    let (_home, server) = served(&[]);
    let port = server.port.to_string();
    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");

    for (interpreter, probe, script, parts) in [
        ("python3", &["-c", "import redis, django, flask_session"][..], "clients.py", 5),
        (
            "node",
            &["--input-type=module", "-e", "import 'ioredis'; import 'redis'"],
            "clients.mjs",
            4,
        ),
        ("go", &["list", "github.com/gomodule/redigo/redis"], "run clients.go", 1),
    ] {
        let run = |args: &[&str]| {
            Command::toolchain(interpreter).args(args).envs(GO).current_dir(dir).output()
        };
        if !require(clients_of(interpreter), run(probe).is_ok_and(|output| output.status.success()))
        {
            continue;
        }

        let output = run(&script.split(' ').chain([&*port]).collect::<Vec<_>>()).expect("it runs");
        let said = String::from_utf8_lossy(&output.stdout);
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{script}: {said}{errors}");
        assert_eq!(said.matches("ok:").count(), parts, "{said}");
    }
}

/// Uses the unmodified libraries: redis-py's `Lock`, `limits`, Redlock, rate-limit-redis and
/// rate-limiter-flexible. Each script asks this test to kill the server while its workers are busy,
/// and then checks that the lock or the rate limit held.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn locks_and_rate_limits_hold_through_a_kill() {
    let (home, port) = (tempfile::tempdir().expect("a directory"), free_port());
    let start = || {
        let mut command = Command::new("beach");
        command.args(["--db", "sand", "serve", "-q", "--listen", &format!("127.0.0.1:{port}")]);
        ServerProcess::run(command.current_dir(home.path()), false)
    };
    let mut server = start();

    let modules = "import 'redlock'; import 'rate-limit-redis'; import 'rate-limiter-flexible'";
    for (interpreter, probe, script, parts) in [
        ("python3", &["-c", "import redis, limits"][..], "scripts.py", 2),
        ("node", &["--input-type=module", "-e", modules], "scripts.mjs", 3),
    ] {
        let command = |args: &[&str]| {
            let mut command = Command::toolchain(interpreter);
            command.args(args).current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients"));
            command
        };

        if !require(
            clients_of(interpreter),
            command(probe).output().is_ok_and(|it| it.status.success()),
        ) {
            continue;
        }

        let mut job = command(&[script, &port.to_string()]);
        let mut job = job.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().expect("it starts");
        let mut said = String::new();
        for line in BufReader::new(job.stdout.take().expect("its output")).lines() {
            said += &line.expect("a line");
            if said.ends_with("kill") {
                drop(server);
                server = start();
                writeln!(job.stdin.as_mut().expect("its input")).expect("it listens");
            }
        }

        assert!(job.wait().expect("it ends").success(), "{script}: {said}");
        assert_eq!((said.matches("ok:").count(), said.matches("kill").count()), (parts, 3));
    }
}

/// Returns the `Need` for an interpreter together with its client libraries.
pub(super) fn clients_of(interpreter: &str) -> Need {
    match interpreter {
        "python3" => Need::PythonClients,
        "node" => Need::NodeClients,
        "go" => Need::GoClients,
        other => panic!("no clients are written for {other}"),
    }
}
