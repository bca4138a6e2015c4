//! Lua scripts: resource limits, permissions, and atomicity across a crash.

use std::time::Duration;

use rustix::process::Signal;

use super::permissions::{log_in, user};
use super::{Connection, ServerProcess, request, served, until};

fn eval(client: &mut Connection, script: &str) -> String {
    client.call(&["EVAL", script, "0"])
}

fn reply(client: &mut Connection) -> String {
    String::from_utf8_lossy(&client.read_reply()).into_owned()
}

/// Scripts that never finish. Most of them try to catch the error that aborts them.
const ENDLESS: &[&str] = &[
    "while true do end",
    "while true do pcall(function() while true do end end) end",
    "xpcall(function() while true do end end, function() while true do end end)",
    "xpcall(error, function() while true do end end)",
    "while true do coroutine.resume(coroutine.create(function() while true do end end)) end",
    "local function f(n) if n > 0 then coroutine.wrap(f)(n - 1) coroutine.wrap(f)(n - 1) end end f(50)",
    "while true do load(function() while true do end end) end",
    "error(setmetatable({}, {__tostring = function() while true do end end}))",
    "while true do redis.pcall('get', 'kept') end",
    "pcall(string.find, ('a'):rep(100), ('a-'):rep(20) .. 'b') return 1",
    "pcall(string.gsub, ('a'):rep(100), ('a-'):rep(20) .. 'b', '') return 1",
    "table.sort({1, 2, 3}, function() while true do end end)",
    "loadstring('local a return ' .. ('a or '):rep(500000) .. 'a') return 1",
];

/// Scripts that try to use unbounded memory.
const GREEDY: &[&str] = &[
    "local s = 'x' while true do s = s .. s end",
    "pcall(function() local s = 'x' while true do s = s .. s end end) return 1",
    "xpcall(function() local s = 'x' while true do s = s .. s end end, tostring) return 1",
    "pcall(coroutine.wrap(function() local s = 'x' while true do s = s .. s end end)) return 1",
    "pcall(string.gsub, 'a', 'a', function() local s = 'x' while true do s = s .. s end end) return 1",
    "pcall(string.rep, ('x'):rep(1000), 1e6) return 1",
    "local t = {('x'):rep(1e5)} for i = 1, 40 do t = {t, t} end return t",
    "local t = {} for i = 1, 1000 do t[i] = t[1] or ('x'):rep(1e6) end redis.pcall('del', unpack(t)) return 1",
    "redis.call('setrange', 'wide', 1e7, 'x') local t = {} for i = 1, 9 do t[i] = redis.pcall('getrange', 'wide', i, -1) end",
];

/// Each script first writes to several databases. Afterwards no key or keyspace has changed, and no
/// `WATCH` was triggered.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_script_that_exceeds_a_limit_is_undone() {
    let (_home, server) = served(&[]);
    let (mut client, mut watcher) = (server.connect(), server.connect());
    client.call(&["SET", "kept", "1"]);
    watcher.call(&["WATCH", "kept", "new"]);

    let writes =
        "redis.call('incr', 'kept') redis.call('set', 'new', 1) redis.call('move', 'new', 20)
        redis.call('select', 3) redis.call('set', 'far', 1) redis.call('flushall') ";
    let much = ["local s = ('x'):rep(1e6) for i = 1, 1000 do redis.pcall('set', i, s) end"];
    let kinds = [
        ("50", ENDLESS, "ran for more than 50 ms"),
        ("60000", GREEDY, "64 MiB"),
        ("60000", &much, "write size limit"),
    ];

    for (time, scripts, why) in kinds {
        assert_eq!(client.call(&["CONFIG", "SET", "lua-time-limit", time]), "+OK\r\n");
        for script in scripts {
            let said = eval(&mut client, &format!("{writes}{script}"));
            assert!(said.starts_with("-ERR") && said.contains(why), "{script}: {said:.200}");
            assert_eq!(
                eval(&mut client, "return redis.call('get', 'kept')"),
                "$1\r\n1\r\n",
                "{script}"
            );
        }
    }

    assert_eq!(client.call(&["KEYSPACES"]), "*1\r\n$7\r\ndefault\r\n");
    watcher.call(&["MULTI"]);
    watcher.call(&["DBSIZE"]);
    assert_eq!(watcher.call(&["EXEC"]), "*1\r\n:1\r\n");
}

/// As in Redis, a script error keeps the script's earlier writes, unless the transaction is
/// `ATOMIC`. A script that is restarted on another thread takes effect once.
#[test]
fn scripts_within_a_transaction_fail_alone() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let scripts = ["error('no')", "for i = 1, 2e6 do end return redis.call('get', 'n')"];
    client.call(&["MULTI"]);
    for script in scripts {
        assert_eq!(eval(&mut client, &format!("redis.call('incr', 'n') {script}")), "+QUEUED\r\n");
    }
    let said = client.call(&["EXEC"]);
    assert!(said.starts_with("*2\r\n-ERR user_script:1: no script: "), "{said}");
    assert!(said.ends_with("\r\n$1\r\n2\r\n"), "{said}");
    client.call(&["MULTI"]);
    client.call(&["ATOMIC"]);
    eval(&mut client, "redis.call('incr', 'n') error('no')");
    assert!(client.call(&["EXEC"]).starts_with("-EXECABORT"));
    assert_eq!(client.call(&["GET", "n"]), "$1\r\n2\r\n");
}

/// The time limit is an hour. While the script hangs, other clients can read. `SCRIPT KILL` undoes
/// the script and unblocks the writers, and SIGTERM stops the server.
#[test]
fn a_script_that_hangs_can_be_stopped() {
    let (home, mut server) = served(&[]);
    let [mut client, mut reader, mut writer] = [(); 3].map(|()| server.connect());
    client.call(&["CONFIG", "SET", "lua-time-limit", "3600000"]);
    let hangs = |client: &mut Connection, name: &str, first: &str, how: usize| {
        client.send(&request(&[name, &format!("{first} {}", ENDLESS[how]), "0"]));
    };
    let is_running = |reader: &mut Connection| {
        until("it runs", || {
            reader.call(&["INFO", "clients"]).contains("running_scripts:1").then_some(())
        });
    };
    for how in [1, 9] {
        hangs(&mut client, "EVAL", "redis.call('set', 'half', 1)", how);
        is_running(&mut reader);
        writer.send(&request(&["SET", "whole", "1"]));
        assert_eq!(reader.call(&["GET", "half"]), "$-1\r\n");
        assert_eq!(reader.call(&["EVAL_RO", "return redis.call('exists', 'half')", "0"]), ":0\r\n");
        assert!(
            reader.call(&["INFO"]).contains("redis_version")
                && reader.call(&["METRICS"]).len() > 99
        );
        assert_eq!(reader.call(&["SCRIPT", "KILL"]), "+OK\r\n");
        assert!(reply(&mut client).starts_with("-ERR Script killed by user"));
        assert_eq!(reply(&mut writer), "+OK\r\n");
    }
    // A read-only script does not block writers.
    hangs(&mut client, "EVAL_RO", "", 0);
    is_running(&mut reader);
    assert_eq!(writer.call(&["INCR", "whole"]), ":2\r\n");
    assert_eq!(reader.call(&["SCRIPT", "KILL"]), "+OK\r\n");
    assert!(reply(&mut client).starts_with("-ERR Script killed by user"));
    assert!(reader.call(&["SCRIPT", "KILL"]).starts_with("-NOTBUSY"));

    hangs(&mut client, "EVAL", "redis.call('set', 'half', 1)", 10);
    is_running(&mut reader);
    server.process.signal(Signal::TERM);
    assert!(reply(&mut client).contains("the server is stopping"));
    assert!(until("it ends", || server.process.try_wait().expect("a status")).success());
    let server = ServerProcess::start(&home.path().join("sand"), &[]);
    assert_eq!(server.connect().call(&["MGET", "half", "whole"]), "*2\r\n$-1\r\n$1\r\n2\r\n");
}

/// Every call in a script is checked, whichever keys the request declares. Only an administrator
/// without prefixes can flush or kill another user's scripts, and other users cannot find or alter them.
#[test]
fn a_script_has_the_permissions_of_its_user() {
    let home = tempfile::tempdir().expect("a directory");
    let users = home.path().join("users.txt");
    let all = [
        &["root", "--role", "admin"][..],
        &["shop", "--role", "write", "--prefix", "shop:"],
        &["reader", "--role", "read"],
        &["tenant", "--role", "admin", "--prefix", "tenant:"],
    ];
    let passwords = all.map(|words| (words[0], user(&users, words)));
    let server =
        ServerProcess::start(&home.path().join("sand"), &["--users", &users.display().to_string()]);
    let [mut root, mut shop, mut reader, mut tenant] =
        passwords.map(|(name, word)| log_in(&server, name, &word));
    assert!(eval(&mut server.connect(), "return 1").starts_with("-NOAUTH"));
    root.call(&["SET", "secret", "gold"]);
    for name in ["EVAL", "EVAL_RO"] {
        for call in ["'get', 'secret'", "'keys', '*'", "'range', '', ''", "'slowlog', 'get'"] {
            let said = shop.call(&[name, &format!("return redis.call({call})"), "1", "shop:1"]);
            assert!(said.starts_with("-NOPERM"), "{call}: {said}");
        }
    }
    assert_eq!(eval(&mut shop, "return redis.call('incr', 'shop:1')"), ":1\r\n");
    assert_eq!(shop.call(&["EVAL_RO", "return redis.call('get', 'shop:1')", "0"]), "$1\r\n1\r\n");
    assert!(eval(&mut reader, "return redis.call('del', 'secret')").starts_with("-NOPERM"));
    let may = "return {redis.acl_check_cmd('get', 'secret'), redis.acl_check_cmd('del', 'shop:1')}";
    assert_eq!(eval(&mut shop, may), "*2\r\n$-1\r\n:1\r\n");
    assert_eq!(eval(&mut reader, may), "*2\r\n:1\r\n$-1\r\n");

    let loaded = shop.call(&["SCRIPT", "LOAD", "return redis[1] or 0"]);
    let name = loaded.lines().nth(1).expect("a name");
    assert_eq!(reader.call(&["SCRIPT", "EXISTS", name]), "*1\r\n:0\r\n");
    assert!(eval(&mut reader, "table.insert(redis, 7)").contains("readonly"));
    assert_eq!(reader.call(&["SCRIPT", "FLUSH"]), "+OK\r\n");
    assert_eq!(tenant.call(&["SCRIPT", "FLUSH"]), "+OK\r\n");
    assert_eq!(shop.call(&["EVALSHA", name, "0"]), ":0\r\n");
    root.call(&["CONFIG", "SET", "lua-time-limit", "3600000"]);
    shop.send(&request(&["EVAL", ENDLESS[0], "0"]));
    until("it runs", || {
        root.call(&["INFO", "clients"]).contains("running_scripts:1").then_some(())
    });
    assert!(reader.call(&["SCRIPT", "KILL"]).starts_with("-NOTBUSY"));
    assert!(tenant.call(&["SCRIPT", "KILL"]).starts_with("-NOTBUSY"));
    assert_eq!(root.call(&["SCRIPT", "KILL"]) + &root.call(&["SCRIPT", "FLUSH"]), "+OK\r\n+OK\r\n");
    assert!(reply(&mut shop).contains("killed"));
    assert!(shop.call(&["EVALSHA", name, "0"]).starts_with("-NOSCRIPT"));
}

/// A script cannot escape the sandbox, modify it, or crash the server.
#[test]
fn a_script_stays_in_its_sandbox() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();

    let absent =
        ["io", "require", "dofile", "loadfile", "debug", "getfenv", "setfenv", "newproxy", "print"];
    for name in absent {
        for script in [format!("return {name}"), format!("return loadstring('return {name}')()")] {
            assert!(eval(&mut client, &script).contains("nonexistent global variable"), "{script}");
        }
    }

    for (script, wanted) in [
        ("return os.execute", "$-1"),
        (
            "return {loadstring(string.dump(function() end))} and select(2, loadstring('\\27Lua'))",
            "binary",
        ),
        (
            "local b = string.dump(function() end) return select(2, load(function() local r = b b = nil return r end))",
            "binary",
        ),
        ("\x1bLua", "binary"),
        ("x = 1", "readonly"),
        ("rawset(_G, 'x', 1)", "readonly"),
        ("getmetatable('').__index.rep = 1", "readonly"),
        ("setmetatable(redis, nil)", "protected"),
        ("error({})", "-ERR table"),
        ("local t = {} t[1] = t return t", "stack limit"),
        ("local function f() string.gsub('a', '.', f) end f()", "stack overflow"),
        ("local function f() assert(pcall(f)) end f()", "stack overflow"),
        (
            "local t = {} for i = 1, 7900 do t[i] = 'k' .. i end return redis.call('del', unpack(t))",
            ":0",
        ),
        ("return redis.call('config', 'set', 'requirepass', 'x')", "not allowed from script"),
    ] {
        let said = eval(&mut client, script);
        assert!(said.contains(wanted), "{script}: {said:.300}");
    }

    // The expiry clock is frozen while a script runs.
    let waits = "redis.call('set', 'brief', 1, 'px', 1) local began = os.clock()
        repeat until os.clock() > began + 0.01 return redis.call('pttl', 'brief')";
    assert_eq!(eval(&mut client, waits), ":1\r\n");
}

/// The scripts of one client run in the same interpreter, and each script looks for a change that
/// the script before it tried to make.
#[test]
fn no_state_survives_a_script() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let views = "local views = {_G, getmetatable(_G), getmetatable(''), getmetatable('').__index,
        bit, cjson, cmsgpack, coroutine, math, os, redis, string, struct, table}";
    for write in ["table.insert, it, 1", "table.insert, it, 1, 1", "rawset, it, 1, 1"] {
        let script = format!(
            "{views} for _, it in ipairs(views) do
                assert(select(2, pcall({write})) == 'Attempt to modify a readonly table')
                table.remove(it) table.sort(it) assert(not pcall(setmetatable, it, {{}}))
            end return #views"
        );
        assert_eq!(eval(&mut client, &script), ":14\r\n", "{write}");
    }
    let are_empty = format!("{views} for _, it in ipairs(views) do assert(not next(it)) end");
    let seeded = "local first = math.random() math.randomseed(7) assert(first ~= math.random())";
    let changes = "cjson.encode_number_precision(2) cjson.decode_max_depth(1) math.randomseed(7)";
    let defaults = "assert(cjson.encode(cjson.decode('[[1.125]]')) == '[[1.125]]')";
    // Lua's own `setpause` returns the previous value, which is not 0.
    let collector = "assert(collectgarbage('setpause\\0', 1000) == 0)";
    for script in [&*are_empty, changes, seeded, changes, defaults, collector] {
        assert_eq!(eval(&mut client, script), "$-1\r\n", "{script}");
    }
}

#[test]
fn a_script_may_raise_and_catch_the_message_of_a_memory_error() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let fail = "local function fail() error('not enough memory', 0) end";
    for catch in [
        "pcall(error, 'not enough memory')",
        "xpcall(fail, tostring)",
        "coroutine.resume(coroutine.create(fail))",
        "pcall(string.gsub, 'a', 'a', fail)",
        "load(fail)",
    ] {
        let said = eval(&mut client, &format!("{fail} return (select(2, {catch}))"));
        assert_eq!(said, "$17\r\nnot enough memory\r\n", "{catch}");
    }
    let said = eval(&mut client, &format!("{fail} redis.call('set', 'kept', 1) fail()"));
    assert!(said.starts_with("-ERR not enough memory script: "), "{said}");
    assert_eq!(client.call(&["GET", "kept"]), "$1\r\n1\r\n");
}

#[test]
fn the_error_for_an_unknown_command_names_it() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    for (words, name) in [("'lpush', 'list', 1", "lpush"), ("'config', 'no', 1", "config no")] {
        assert_eq!(
            eval(&mut client, &format!("return redis.pcall({words})")),
            format!("-ERR Unknown Redis command called from script: '{name}'\r\n")
        );
    }
}

/// Lua gives all these strings the same hash, so creating them takes 200 million comparisons. The
/// scripts themselves run only a few instructions.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_time_limit_covers_converting_arguments_and_replies() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let padding = "x".repeat(250);
    let similar: Vec<String> = (0..20_000).map(|number| format!("{number:06}{padding}")).collect();
    let mut fill = vec!["MSET"];
    fill.extend(similar.iter().flat_map(|key| [key.as_str(), "1"]));
    assert_eq!(client.call(&fill), "+OK\r\n");
    client.call(&["CONFIG", "SET", "lua-time-limit", "20"]);
    for key_count in ["0", "20000"] {
        let mut words = vec!["EVAL", "return 1", key_count];
        words.extend(similar.iter().map(String::as_str));
        let said = client.call(&words);
        assert!(said.contains("ran for more than 20 ms"), "{key_count}: {said}");
    }
    let said = eval(&mut client, "return #redis.call('keys', '*')");
    assert!(said.contains("ran for more than 20 ms"), "{said}");
}

/// A client that embeds its data in the text of its scripts cannot fill the memory, and does not
/// evict scripts added by `SCRIPT LOAD`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_script_cache_is_bounded() {
    let (_home, server) = served(&[]);
    let mut client = server.connect();
    let loaded = client.call(&["SCRIPT", "LOAD", "return 7"]);
    let data = "x".repeat(1 << 20);
    for number in 0..24 {
        assert_eq!(
            eval(&mut client, &format!("return #'{data}' * 0 + {number}")),
            format!(":{number}\r\n")
        );
    }
    let info = client.call(&["INFO", "memory"]);
    let size =
        info.lines().find_map(|line| line.strip_prefix("used_memory_scripts:")?.parse().ok());
    assert!(size.is_some_and(|size: u32| (8 << 20..18 << 20).contains(&size)), "{info}");
    assert_eq!(client.call(&["EVALSHA", loaded.lines().nth(1).expect("a name"), "0"]), ":7\r\n");
    assert!(eval(&mut client, &data.repeat(5)).contains("the limit of 4 MiB"));
}

/// `MONITOR` shows a script and then its commands exactly once, even though the script is
/// restarted.
#[test]
fn monitors_see_the_commands_of_a_script() {
    let (_home, server) = served(&[]);
    let (mut client, mut monitor) = (server.connect(), server.connect());
    monitor.call(&["MONITOR"]);
    eval(&mut client, "redis.call('incr', 'n') redis.call('dbsize')");
    client.call(&["PING"]);
    for wanted in ["] \"EVAL\"", "[0 lua] \"incr\" \"n\"", "[0 lua] \"dbsize\"", "] \"PING\""] {
        let line = reply(&mut monitor);
        assert!(line.contains(wanted), "{line}");
    }
}

/// Scripts decrement one key and increment another, while the server is killed repeatedly. Every
/// acknowledged increment survives, and the two keys always add up to 0.
#[test]
fn a_script_is_atomic_and_durable_across_kills() {
    const MOVE: &str =
        "redis.call('decr', 'from') for i = 1, ARGV[1] do end return redis.call('incr', 'to')";

    let (home, mut server) = served(&[]);
    for round in 0..4 {
        let (clients, mut looker) =
            (["0", "0", "1000000"].map(|work| (server.connect(), work)), server.connect());
        let number =
            |said: String| said.lines().last()?.trim_start_matches(':').parse::<i64>().ok();

        let answered = std::thread::scope(|scope| {
            let threads = clients.map(|(mut client, work)| {
                scope.spawn(move || {
                    std::iter::from_fn(|| number(client.try_call(&["EVAL", MOVE, "0", work]))).max()
                })
            });

            let first = number(looker.call(&["INCRBY", "to", "0"]));
            until("they work", || {
                (number(looker.call(&["GET", "to"])) > first.map(|it| it + 20)).then_some(())
            });
            std::thread::sleep(Duration::from_micros(round * 700));
            drop(server);
            threads.map(|thread| thread.join().expect("no panic")).into_iter().max().flatten()
        });

        server = ServerProcess::start(&home.path().join("sand"), &[]);
        let [from, to] = ["from", "to"].map(|key| number(server.connect().call(&["GET", key])));
        assert!(to >= answered && from == to.map(|it| -it), "{from:?} {to:?} {answered:?}");
    }
}
