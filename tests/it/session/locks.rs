//! Several processes that use one store.

use std::time::{Duration, Instant};

use beachdb::sys::processes::{ProcessSignal, signal_process};
use rustix::process::Signal;

use crate::commands::with_mounts;
use crate::support::skips::{Need, is_linux};
use crate::support::{RunningProcess, TestDir, by_tier, operation};

/// Eight writers run in parallel, with one process per put. None is refused, and every pair is
/// stored.
#[test]
fn eight_parallel_writers_all_succeed() {
    let count = by_tier(3, 25);
    let place = TestDir::with(&[("before", "v")]);
    std::thread::scope(|scope| {
        for writer in 0..8 {
            let place = &place;
            scope.spawn(move || {
                for n in 0..count {
                    let key = format!("{writer}-{n:02}");
                    // Long enough for a machine that is also busy with other things.
                    place.run(["put", "--wait", "60", &key, "v"]).expect(0).prints("").quietly();
                }
            });
        }
    });
    let keys: Vec<String> =
        (0..8).flat_map(|w| (0..count).map(move |n| format!("{w}-{n:02}\n"))).collect();
    place.run(["scan", "--to", "a", "--keys-only"]).expect(0).prints(keys.concat()).quietly();
}

/// Every command that writes waits for the lock as long as `--wait` allows, and then names the
/// process that holds it. Readers do not wait at all, and see the stored data.
#[test]
fn a_held_lock_is_waited_for_and_its_holder_named() {
    let place = TestDir::with(&[("held", "1")]);
    let held = place.hold_lock();
    let pid = format!("process {}", held.pid());
    for words in [
        &["put", "k", "v"][..],
        &["del", "k"],
        &["flush"],
        &["compact"],
        &["apply"],
        &["load", "--format", "tsv", "-"],
    ] {
        let began = Instant::now();
        let ran = place.run(words.iter().copied().chain(["--wait", "0.3s"]));
        ran.expect(4).prints("").stderr_has(&pid).stderr_has("LOCK").stderr_has("--wait SECS");
        assert!(began.elapsed() >= Duration::from_millis(300), "{words:?}");
    }
    // A unit test of `waiting` counts the attempts with this limit.
    place.run(["put", "k", "v", "--wait", "0"]).expect(4).stderr_has(&pid);
    place.run(["get", "held"]).expect(0).prints("1\n");
    place.run(["scan"]).expect(0).prints("held\t1\n").quietly();
    held.wait().expect(0);
    place.run(["put", "k", "v", "--wait", "0"]).expect(0);
}

/// A waiting writer continues when the process that holds the lock exits.
#[test]
fn a_waiting_writer_gets_the_lock_when_it_is_free() {
    let place = TestDir::with(&[("held", "1")]);
    let held = place.hold_lock();
    let mut waiting = place.start(&["put", "--wait", "60", "k", "v"]);
    std::thread::sleep(Duration::from_millis(200));
    assert!(waiting.child().try_wait().expect("its state").is_none(), "it did not wait");
    held.wait().expect(0);
    waiting.wait().expect(0);
    place.run(["scan", "--keys-only"]).expect(0).prints("held\nk\n");
}

/// Starts a writer, and waits until the kernel lists it as a waiter for a lock.
fn start_waiter(place: &TestDir) -> RunningProcess {
    let waiter = place.start(&["incr", "turn", "--wait", "60"]);
    let pid = waiter.pid().to_string();
    crate::server::until("the writer waits", || {
        let locks = std::fs::read_to_string("/proc/locks").ok()?;
        let mut waiting = locks.lines().filter(|line| line.contains("->"));
        waiting.any(|line| line.split_whitespace().any(|word| word == pid)).then_some(())
    });
    waiter
}

/// Each writer prints its turn. With polling, the order would be random.
#[test]
fn waiting_writers_get_the_lock_in_the_order_of_their_arrival() {
    if !is_linux() {
        return;
    }
    let place = TestDir::new();
    let held = place.hold_lock();
    let waiters: Vec<_> = (0..8).map(|_| start_waiter(&place)).collect();
    held.wait().expect(0);

    for (turn, waiter) in (1..).zip(waiters) {
        waiter.wait().expect(0).prints(format!("{turn}\n"));
    }
}

#[test]
fn a_killed_or_suspended_waiter_blocks_no_other_writer() {
    if !is_linux() {
        return;
    }
    let place = TestDir::new();
    let held = place.hold_lock();
    let mut suspended = start_waiter(&place);
    let behind_suspended = start_waiter(&place);
    let mut killed = start_waiter(&place);
    let last = start_waiter(&place);

    signal_process(suspended.pid(), ProcessSignal::Pause);
    killed.signal(Signal::KILL);
    killed.wait();
    held.wait().expect(0);
    behind_suspended.wait().expect(0);
    last.wait().expect(0);

    suspended.signal(Signal::CONT);
    suspended.wait().expect(0).prints("3\n");
}

/// The program that feeds `apply` or `load` may itself need the store.
#[test]
fn the_lock_is_released_while_the_input_pauses() {
    let place = TestDir::new();
    let mut applying = place.start(&["apply", "--ack", "--batch", "1"]);
    for count in ["1", "2"] {
        applying.write(&operation(count, "v"));
        applying.read_line();
        place.run(["incr", "id", "--wait", "30"]).expect(0).prints(format!("{count}\n"));
    }
    applying.wait().expect(0);
    let mut loading = place.start(&["load", "--format", "tsv", "-"]);
    loading.write(&(0..1001).map(|n| format!("k{n}\tv\n")).collect::<String>());
    crate::server::until("a batch is loaded", || {
        (place.run(["get", "k0"]).code == 0).then_some(())
    });
    place.run(["incr", "id", "--wait", "30"]).expect(0).prints("3\n");
    loading.wait().expect(0);
    place.run(["scan", "--count"]).expect(0).prints("1004\n");
}

/// A lock is released when its process ends, however that happens, and everything acknowledged is there.
#[test]
fn a_killed_holder_leaves_the_lock_free() {
    let place = TestDir::with(&[("held", "1")]);
    let mut held = place.hold_lock();
    held.signal(Signal::KILL);
    held.child().wait().expect("its end");
    place.run(["put", "--wait", "0", "k", "v"]).expect(0);
    place.run(["scan", "--keys-only"]).expect(0).prints("held\nk\n");
}

/// Readers run in a loop while a writer puts, flushes and puts again: each sees a prefix of the
/// writes, and none gets an error.
#[test]
fn readers_work_while_another_process_writes() {
    let rounds = by_tier(3, 15);
    let place = TestDir::with(&[("k0000", "v")]);

    std::thread::scope(|scope| {
        let ((has_read, reads), place) = (std::sync::mpsc::sync_channel(0), &place);
        let writer = scope.spawn(move || {
            let value = "x".repeat(20_000);
            for round in 0..rounds {
                reads.recv().expect("a read between two rounds");
                let lines: String =
                    (0..20).map(|n| operation(&format!("k{round:02}{n:02}"), &value)).collect();
                place.feed(&["apply", "--wait", "60"], lines).expect(0);
                place.run(["flush", "--wait", "60"]).expect(0);
            }
        });

        let mut seen = 0;
        while !writer.is_finished() {
            let ran = place.run(["scan", "--count", "-q"]).expect(0).quietly();
            let count: u64 = ran.text().trim().parse().expect("a number");
            assert!(count >= seen, "{count} keys after {seen}");
            seen = count;
            // The send fails while the writer is in the middle of a round.
            let _ = has_read.try_send(());
        }
    });

    place.run(["scan", "--count"]).expect(0).prints(format!("{}\n", 20 * rounds));
}

/// A shell script that simulates two machines. `a` and `b` are mounts of one directory that forward
/// file locks but not directory locks, as NFS and SMB do.
const TWO_MACHINES: &str = r#"
cd "$DIR" && mkdir s a b || exit 77
trap 'umount a b' EXIT
for mount in a b; do bindfs --multithreaded --enable-lock-forwarding s "$mount" || exit 77; done
"$BEACH" -q --db a/db put first 1
mkfifo f; "$BEACH" --db a/db load --sorted --format tsv f & writer=$!
exec 3>f
write() { printf '%s\t1\n' "$1" >&3; }
write a1
until grep -qw "$writer" s/db/LOCK; do sleep .1; done
"$BEACH" --db b/db --wait 0 put b1 1; echo "status $?"
write a2
exec 3>&-
wait "$writer"; echo "status $?"
"$BEACH" --db b/db --wait 0 put b2 1; echo "status $?"
"$BEACH" --db s/db scan --keys-only
"#;

/// On a network file system, the lock keeps out a second machine, just as it keeps out a second
/// local process.
#[test]
fn two_machines_do_not_write_one_store() {
    let place = TestDir::new();
    let Some(ran) = with_mounts(&place, Need::Fuse, TWO_MACHINES) else { return };
    let ran = ran.expect(0);
    assert_eq!(ran.text(), "status 4\nstatus 0\nstatus 0\na1\na2\nb2\nfirst\n", "{}", ran.err);
    ran.stderr_has("locked by ").stderr_has("may be on another machine");
}

/// `put` has read its value and waits for the lock when the holder becomes a server. Its second
/// attempt goes through that server, and must not read standard input again.
#[cfg(all(feature = "server", unix))]
#[test]
#[allow(clippy::disallowed_methods, reason = "the other process needs time to reach the lock")]
fn a_piped_value_is_stored_whole_if_a_server_starts_during_the_wait() {
    use std::io::Write;
    use std::process::Stdio;

    use beachdb::server::{Server, ServerOptions};

    use crate::support::process::Command;

    let dir = tempfile::tempdir().expect("a directory");
    let db = beachdb::Db::open(dir.path()).expect("a store");
    let mut command = Command::new("beach");
    command.arg("--db").arg(dir.path()).args(["put", "--wait", "60", "key", "--value-file", "-"]);
    let mut put = command.stdin(Stdio::piped()).spawn().expect("it starts");
    // The value is larger than the pipe's buffer, so this write ends only when `put` is reading.
    let value = vec![b'v'; 1 << 20];
    put.stdin.take().expect("a pipe").write_all(&value).expect("written");
    std::thread::sleep(Duration::from_millis(300));
    let options = ServerOptions::new(([127, 0, 0, 1], 0).into());
    let server = Server::bind(db.clone(), dir.path(), &options).expect("a server");
    let control = server.control();
    std::thread::scope(|scope| {
        scope.spawn(|| server.run().expect("it runs"));
        let status = put.wait();
        control.stop();
        assert!(status.expect("it ends").success());
    });
    assert_eq!(db.get("key").expect("a read").map(|it| it.len()), Some(value.len()));
}
