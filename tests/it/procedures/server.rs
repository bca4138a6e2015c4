//! The procedures that involve a single server.

use std::fs;

use beachdb::Attributes;

use super::Shop;
use super::store::{Contents, ORDERS};
use crate::server::{ServerProcess, request, until};
use crate::support::skips::{Need, has};

/// Stops a server as a service manager does.
fn stop(mut server: ServerProcess) {
    server.process.signal(rustix::process::Signal::TERM);
    assert!(server.process.wait().expect("its end").success());
}

fn serve(shop: &Shop, options: &[&str]) -> ServerProcess {
    let mut command = shop.command("beach");
    command.args(["-q", "--db", "shop", "serve", "--listen", "127.0.0.1:0"]).args(options);
    ServerProcess::run(command, false)
}

#[test]
fn backups_of_a_running_server_restore_all_its_data() {
    let mut shop = Shop::new();
    let server = serve(&shop, &["--backup-dir", "backups"]);
    shop.write_more();
    let reply = server.connect().call(&["BACKUP"]);
    shop.assert_holds_all(reply.lines().nth(1).expect(&reply));
    shop.write_more();
    shop.run("beach --db shop backup backups");
    stop(server);
    shop.run("mv shop shop-old; beach --db shop restore backups");
    shop.assert_holds_all("shop");
}

#[test]
fn a_flushed_database_is_recovered_while_the_server_runs() {
    let shop = Shop::new();
    let seqno = super::rewind::last_seqno(&shop);
    let server = serve(&shop, &[]);
    let mut client = server.connect();
    assert_eq!([client.call(&["SELECT", "3"]), client.call(&["FLUSHDB"])], ["+OK\r\n"; 2]);
    shop.run(&format!(
        "beach --db shop rewind --keyspace 3 --to-seq {seqno} > undo.ndjson
        beach --db shop apply --batch 1000 undo.ndjson"
    ));
    shop.assert_holds_all("shop");
}

/// Redis gets the realistic contents, with a database for each keyspace and without the tags.
#[test]
fn a_migration_from_redis_keeps_databases_and_expiry_times() {
    if !has(Need::Redis, "redis-server --version && redis-cli --version") {
        return;
    }

    let (mut shop, mut source, mut commands) = (Shop::empty(), Contents::default(), Vec::new());
    source.next_round();
    for ((keyspace, key), (value, attributes)) in source.entries {
        let (number, name) = match &*keyspace {
            "default" => ("0", "default"),
            "logins" => ("1", "1"),
            "3" => ("3", "3"),
            _ => ("15", "15"),
        };

        commands.extend(request(&["SELECT", number]));
        commands.extend(request(&[b"SET".as_slice(), &key, &value]));
        if let Some(at_ms) = attributes.expires_ms {
            commands.extend(request(&[
                b"PEXPIREAT".as_slice(),
                &key,
                at_ms.to_string().as_bytes(),
            ]));
        }
        shop.expected.put(name, key, value, Attributes { tag: 0, ..attributes });
    }

    fs::write(shop.dir.path("commands"), commands).expect("a file");
    let mut redis = shop.command("redis-server");
    redis.args(["--port", "0", "--unixsocket", "redis.sock", "--save", "", "--logfile", "log"]);
    let _redis = redis.spawn().expect("it starts");
    let server = serve(&shop, &[]);

    shop.run(
        "until redis-cli -s redis.sock ping && [ -S shop/SOCKET ]; do sleep 0.1; done
        redis-cli -s redis.sock --pipe < commands
        redis-cli -s redis.sock config set aof-use-rdb-preamble no
        redis-cli -s redis.sock config set appendonly yes
        while redis-cli -s redis.sock info | grep -Eq 'aof_rewrite_(in_progress|scheduled):1'
        do sleep 0.1; done
        cat appendonlydir/*.base.aof | redis-cli -s shop/SOCKET --pipe",
    );

    stop(server);
    shop.assert_holds_all("shop");
}

#[test]
fn new_passwords_replace_lost_ones_and_the_data_stays() {
    if !has(Need::Redis, "redis-cli --version") {
        return;
    }
    let shop = Shop::new();
    shop.run("echo lost | beach user users.txt alice --password-file -; echo lost > password");
    let server = serve(&shop, &["--users", "users.txt", "--password-file", "password"]);
    shop.run(
        "echo 'open barley' | beach user users.txt alice --password-file -
        kill -HUP $(cat shop/LOCK)
        redis-cli -s shop/SOCKET CONFIG SET requirepass 'open wheat'",
    );
    for (user, password) in [("alice", "open barley"), ("default", "open wheat")] {
        let mut client = until("the new password is accepted", || {
            let mut client = server.connect();
            (client.try_call(&["AUTH", user, password]) == "+OK\r\n").then_some(client)
        });
        assert_eq!(client.call(&["KEYSPACE", "site settings"]), "+OK\r\n");
        assert_eq!(client.call(&["GET", "round:2"]), "$4\r\ndone\r\n");
        assert!(server.connect().call(&["AUTH", user, "lost"]).starts_with("-WRONGPASS"));
    }
    stop(server);
    shop.assert_holds_all("shop");
}

/// Fills a 64 MiB file system under a server, and applies the three remedies. The file system
/// exists only in the script's namespace, so the script copies the store out at the end.
const FULL_DISK: &str = r#"
mkdir disk; mount -t tmpfs -o size=64m none disk; mv shop disk; cd disk
beach --db shop serve --port 0 > ../server.txt 2>&1 &
until redis-cli -s shop/SOCKET ping; do sleep 0.1; done
redis-cli -s shop/SOCKET save | grep OK
head -c 52M /dev/zero > filler
until redis-cli -s shop/SOCKET set tide low | grep 'MISCONF the disk is nearly full'
do sleep 0.1; done
redis-cli -s shop/SOCKET set refused 1 | grep MISCONF
redis-cli -s shop/SOCKET delrange '' '' prefix "$UNNEEDED" | grep OK
rm -r filler shop.checkpoint
until redis-cli -s shop/SOCKET set tide high | grep OK; do sleep 0.1; done
redis-cli -s shop/SOCKET shutdown; wait $!
cp -R shop ..
"#;

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_full_disk_costs_only_the_keys_that_were_deleted_to_free_it() {
    if !has(Need::Redis, "redis-cli --version")
        || !has(Need::Mount, "unshare --mount --pid --fork mount -t tmpfs none /mnt")
    {
        return;
    }
    let (mut shop, unneeded) = (Shop::new(), format!("{ORDERS}000007"));
    let mut command = shop.command("unshare");
    command.args(["--mount", "--pid", "--fork", "--kill-child", "sh", "-ec", FULL_DISK]);
    command.env("UNNEEDED", &unneeded).assert().success();
    shop.expected.remove("default", &unneeded);
    shop.expected.put("default", "tide", "high", Attributes::default());
    shop.assert_holds_all("shop");
}

/// `strace` adds 50 milliseconds to every fsync of the server.
#[test]
fn a_slow_disk_is_reported_as_slow_commits_and_the_stopgap_keeps_all_writes() {
    let delay = "-f -qq -o /dev/null -e trace=fdatasync -e inject=fdatasync:delay_exit=50000";
    if !has(Need::Strace, &format!("strace {delay} true")) {
        return;
    }
    let mut shop = Shop::new();
    let mut command = shop.command("strace");
    command.args(delay.split(' '));
    command.args(["beach", "-q", "--db", "shop", "serve", "--listen", "127.0.0.1:0"]);
    let mut server = ServerProcess::run(command, false);
    let mut client = server.connect();
    assert_eq!(client.call(&["CONFIG", "SET", "latency-monitor-threshold", "20"]), "+OK\r\n");
    assert_eq!(client.call(&["SET", "tide", "low"]), "+OK\r\n");
    shop.expected.put("default", "tide", "low", Attributes::default());
    until("the commit is listed", || {
        client.call(&["LATENCY", "LATEST"]).contains("\r\ncommit\r\n").then_some(())
    });
    assert_eq!(client.call(&["CONFIG", "SET", "appendfsync", "everysec"]), "+OK\r\n");
    shop.write_more();
    client.try_call(&["SHUTDOWN"]);
    assert!(server.process.wait().expect("its end").success());
    shop.assert_holds_all("shop");
}
