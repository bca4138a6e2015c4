//! Conditional batches, and their main use: exactly-once counting.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use super::clients::{GO, clients_of};
use super::http::{HTTP, http_call};
use super::served;
use crate::cli::schema::assert_valid;
use crate::server::beach;
use crate::support::RunResult;
use crate::support::process::Command;
use crate::support::skips::require;

/// Expands a short notation such as `put key=a value=1; commit` into JSON lines.
fn operations(short: &str) -> String {
    let field = |(name, value): (&str, &str)| match name {
        "by" | "absent" => format!(",\"{name}\":{value}"),
        _ => format!(",\"{name}\":\"{value}\""),
    };
    let line = |words: &str| {
        let fields: String =
            words.split(' ').filter_map(|it| it.split_once('=')).map(field).collect();
        format!("{{\"op\":\"{}\"{fields}}}\n", words.split(' ').next().unwrap_or_default())
    };
    short.split("; ").map(line).collect()
}

/// Runs `beach apply` with and without a server, and checks the exit status, the output and the
/// store's final contents.
#[test]
fn conditional_batches_behave_the_same_with_and_without_a_server() {
    let (home, _server) = served(&[]);
    let file = home.path().join("operations");
    let first = "expect key=at absent=true; put key=at value=1; incr key=n by=5";
    for dir in ["sand", "own"].map(|name| home.path().join(name)) {
        let apply = |short: &str, words: &[&str]| {
            std::fs::write(&file, operations(short)).expect("a file");
            beach(&dir, &[&["apply", file.to_str().expect("text")], words].concat())
        };

        for (short, status, printed, told) in [
            (first, 0, "5\n", "3 operations in 1 batch"),
            (first, 1, "", "line 1: at does not meet the condition"),
            // An absent key does not match an empty value. Later batches still run, and do not
            // inherit the failed batch's keyspace.
            (
                "expect key=at value=1; expect keyspace=side key=e value=; del key=at; del key=n; commit; incr key=n; commit",
                1,
                "6\n",
                "line 2: e does not meet",
            ),
            // An operation sees the earlier operations of its batch. If it fails, they are
            // discarded too.
            ("expect key=n value=6; put key=n value=10; incr key=n by=-3; del key=x", 0, "7\n", ""),
            (
                "expect key=n value=7; append prefix=l value=lost; put key=x value=w; incr key=x",
                2,
                "",
                "line 4: ",
            ),
            ("append prefix=l value=kept", 0, "l00000000000000000001\n", ""),
            (
                "del key=x; expect key=at value=2; del key=at",
                2,
                "",
                "line 2: a condition must come",
            ),
            ("expect key=at valeu=1; del key=at", 2, "", "its fields are key, value, absent"),
            ("expect key=at; del key=at", 2, "", "exactly one of"),
            ("expect key=at value=1 absent=true; del key=at", 2, "", "exactly one of"),
            ("incr key=n ttl=soon", 2, "", "\"ttl\": "),
            ("put key=t value= ttl=soon", 2, "", "\"ttl\": "),
        ] {
            let RunResult { code: ended, out, err: errors, .. } = apply(short, &[]);
            assert_eq!((ended, &*out), (status, printed), "{dir:?}: {short}: {errors}");
            assert!(errors.contains(told), "{dir:?}: {short}: {errors}");
        }
        assert_eq!(beach(&dir, &["scan"]).out, "at\t1\nl00000000000000000001\tkept\nn\t7\n");

        let short = "expect key=at value=0; del key=at; commit; incr key=n; put key=t value= ttl=2h; commit";
        let out = apply(short, &["--ack", "--json", "--batch", "1"]).out;
        assert_valid("apply", &out);
        let begin = r#"{"t":"unmet","line":1,"key":"at"} {"t":"result","line":4,"value":8} {"t":"ack","line":6,"#;
        assert!(out.replace('\n', " ").starts_with(begin) && out.contains("\"unmet\":1"), "{out}");
        assert!(["71", "7200"].iter().any(|it| beach(&dir, &["ttl", "t"]).out.starts_with(it)));
    }
}

/// Checks the error over HTTP, with keys that are only on disk, and then over RESP.
#[test]
fn a_batch_reports_which_condition_failed() {
    let (home, server) = served(HTTP);
    let post = |short: &str| http_call(&server, "POST /v1/batch", &operations(short));
    assert_eq!(post("del_range from=a range_end=b").status, 400);
    assert_eq!(post("put key=a value=1 ttl=1h; put keyspace=side key=b value=2").status, 200);
    assert_eq!(beach(&home.path().join("sand"), &["compact"]).code, 0);
    let writes = "del key=a; append prefix=l value=v; incr keyspace=side key=b";
    let unmet =
        post(&format!("expect key=a value=1; expect keyspace=side key=b absent=true; {writes}"));
    assert!(unmet.status == 412 && unmet.body.contains(r#""line":2,"key":"b""#), "{}", unmet.body);
    let wrong = post(&format!("{writes}; incr key=l00000000000000000001"));
    assert!(wrong.status == 400 && wrong.body.contains("line 4: "), "{}", wrong.body);
    assert_eq!(post("del key=a; expect key=a value=1").status, 400);
    assert!(!http_call(&server, "GET /v1/keys/a", "").header("beach-expires-ms").is_empty());
    let results = r#"[{"t":"result","line":3,"key":"l00000000000000000001"},{"t":"result","line":4,"value":3}]"#;
    assert!(post(&format!("expect key=a value=1; {writes}")).body.contains(results));

    let mut client = server.connect();
    let mut run = |commands: &str| {
        let each = commands.split("; ").map(|it| client.call(&it.split(' ').collect::<Vec<_>>()));
        each.last().expect("a command")
    };
    assert!(run("MULTI; SET c 1; EXPECT a 1; EXEC").starts_with("-EXECABORT"));
    assert!(run("MULTI; ATOMIC; SET c x; INCR c; EXEC").contains("command 3: ERR"));
    assert_eq!(run("MULTI; EXPECT c; SET c 1; EXEC"), "*2\r\n+OK\r\n+OK\r\n");
}

/// Eight clients race for each increment of a counter, and their batches share group commits.
#[test]
fn only_one_of_several_batches_with_the_same_condition_is_written() {
    let (_home, server) = served(HTTP);
    server.connect().call(&["SET", "at", "0"]);
    let race = || {
        let step = |at| operations(&format!("expect key=at value={at}; incr key=at"));
        (0..40).filter(|at| http_call(&server, "POST /v1/batch", &step(*at)).status == 200).count()
    };
    let won: usize = std::thread::scope(|scope| {
        [(); 8].map(|()| scope.spawn(race)).into_iter().map(|it| it.join().unwrap()).sum()
    });
    assert_eq!((won, &*http_call(&server, "GET /v1/keys/at", "").body), (40, "40"));
}

/// Starts a proxy to `port` and returns the proxy's port. Every fourth committing request reaches
/// the server, but the proxy drops its reply and closes the connection.
fn start_lossy_proxy(port: u16, commits: &Arc<AtomicUsize>) -> u16 {
    let listener = TcpListener::bind("127.0.0.1:0").expect("a port");
    let (own, commits) = (listener.local_addr().expect("a port").port(), Arc::clone(commits));

    let pass = move |client: TcpStream, commits: &AtomicUsize| {
        let server = TcpStream::connect(("127.0.0.1", port))?;
        client.set_nodelay(true).and(server.set_nodelay(true))?;
        let is_lost = AtomicBool::new(false);

        std::thread::scope(|scope| {
            scope.spawn(|| {
                let mut bytes = [0; 1 << 16];
                while let Ok(size @ 1..) = (&server).read(&mut bytes) {
                    if !is_lost.load(Ordering::SeqCst) {
                        let _ = (&client).write_all(&bytes[..size]);
                    }
                }
                client.shutdown(Shutdown::Both)
            });

            let mut bytes = [0; 1 << 16];
            while !is_lost.load(Ordering::SeqCst)
                && let Ok(size @ 1..) = (&client).read(&mut bytes)
            {
                let text = String::from_utf8_lossy(&bytes[..size]).to_lowercase();
                if ["\nexec\r", "\neval", "\"op\""].iter().any(|word| text.contains(word)) {
                    is_lost
                        .store(commits.fetch_add(1, Ordering::SeqCst) % 4 == 3, Ordering::SeqCst);
                }
                let _ = (&server).write_all(&bytes[..size]);
            }

            // The server processes the requests it has received before it closes the connection.
            server.shutdown(Shutdown::Write)
        })
    };

    std::thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let commits = Arc::clone(&commits);
            std::thread::spawn(move || pass(client, &commits));
        }
    });
    own
}

/// Each client library adds up the numbers from 1 to 12, with its default retries, once for each
/// technique that it supports. The Python techniques are those in the manual. Without a condition,
/// the same lost replies make the sum too large.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn nothing_is_counted_twice_when_replies_are_lost() {
    let (_home, server) = served(HTTP);
    let commits = Arc::new(AtomicUsize::new(0));
    let ports = [server.port, server.http.expect("HTTP")]
        .map(|port| start_lossy_proxy(port, &commits).to_string());

    let dir = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients");
    let node = ["--input-type=module", "-e", "import 'ioredis'; import 'redis'"];
    for (interpreter, probe, script, exact, too_much) in [
        (
            "python3",
            &["-c", "import redis"][..],
            "counting.py",
            "with_script with_expect with_watch over_http",
            "plainly",
        ),
        (
            "node",
            &node,
            "counting.mjs",
            "ioredisScript ioredisExpect nodeRedisScript nodeRedisExpect overHttp",
            "ioredisWatch",
        ),
        ("go", &["list", "github.com/gomodule/redigo/redis"], "run counting.go", "expect", ""),
    ] {
        let run = |args: &[&str]| {
            Command::toolchain(interpreter).args(args).envs(GO).current_dir(dir).output()
        };
        if !require(clients_of(interpreter), run(probe).is_ok_and(|output| output.status.success()))
        {
            continue;
        }

        for way in exact.split(' ').chain(too_much.split_whitespace()) {
            server.connect().call(&["MSET", "offset", "0", "total", "0"]);
            commits.store(0, Ordering::SeqCst);
            let words: Vec<_> = script.split(' ').chain([way, &ports[0], &ports[1]]).collect();
            let output = run(&words).expect("it runs");
            assert!(output.status.success(), "{way}: {}", String::from_utf8_lossy(&output.stderr));

            let total: u64 =
                http_call(&server, "GET /v1/keys/total", "").body.parse().expect("a number");
            assert!(commits.load(Ordering::SeqCst) >= 12, "{way}: no answer was lost");
            assert!(if way == too_much { total > 78 } else { total == 78 }, "{way}: {total}");
        }
    }
}
