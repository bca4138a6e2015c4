//! A store that has filled a real file system frees its space again, in the library, on the command
//! line and in the server. No file is removed by hand.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::runtime::Runtime;
use beachdb::runtime::threads::ThreadRuntime;
use beachdb::{Attributes, Compression, Db, Durability, Options, Result, Transaction, WriteBatch};
use tempfile::TempDir;

use super::movable_clock::MovableClock;
use crate::support::process::Command;
use crate::support::skips::{Need, require};

/// A mounted tmpfs of 16 MiB.
struct SmallDisk(TempDir);

impl SmallDisk {
    fn mount() -> Option<SmallDisk> {
        let dir = tempfile::tempdir().expect("a directory");
        let mut mount = Command::new("mount");
        mount.args(["-t", "tmpfs", "-o", "size=16m", "none"]).arg(dir.path());
        let is_mounted = mount.output().is_ok_and(|ran| ran.status.success());
        require(Need::Mount, is_mounted).then(|| SmallDisk(dir))
    }

    fn store(&self) -> PathBuf {
        self.0.path().join("sand")
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        let _ = Command::new("umount").arg("-l").arg(self.0.path()).output();
    }
}

/// Puts a value of 20 kB into the keyspace `log`.
fn put(db: &Db, number: u64, attributes: Attributes) -> Result<()> {
    let mut batch = WriteBatch::new();
    let key = db.keyspace("log")?.key(number.to_be_bytes());
    batch.put_with(key, vec![7; 20_000], attributes);
    db.write(batch, Durability::Buffered).map(drop)
}

/// Puts values until the disk stays full, and returns their number.
fn fill(db: &Db, attributes: Attributes) -> u64 {
    let mut written = 0;
    let mut refusals = 0;
    while refusals < 10 {
        match put(db, written, attributes) {
            Ok(()) => written += 1,
            Err(error) => {
                assert!(error.to_string().contains("no space left on device"), "{error}");
                refusals += 1;
                ThreadRuntime::default().sleep_us(10_000);
            }
        }
    }
    written
}

/// Waits up to half a minute for `attempt` to succeed.
fn eventually(what: &str, mut attempt: impl FnMut() -> bool) {
    for _ in 0..600 {
        if attempt() {
            return;
        }
        ThreadRuntime::default().sleep_us(50_000);
    }
    panic!("gave up: {what}");
}

/// With the smallest memtable, SSTables fill the disk. With the middle one, the first flush is stuck.
/// With the largest, the WAL alone fills the disk.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn writes_resume_after_the_data_of_a_full_disk_is_deleted_or_expires() -> Result<()> {
    let settings = [(1 << 20, true), (1 << 20, false), (9 << 20, true), (64 << 20, true)];
    for (memtable_size, auto_compact) in settings {
        for way in ["clear", "reopen and clear", "delete each key", "expire"] {
            let Some(disk) = SmallDisk::mount() else { return Ok(()) };
            let case = format!("{way}, memtable {memtable_size}, auto-compact {auto_compact}");
            let options =
                Options::new().memtable_size(memtable_size).compression(Compression::None);
            let clock = Arc::new(MovableClock::default());
            let options = options.auto_compact(auto_compact).runtime(clock.clone());
            let mut db = options.clone().open(disk.store())?;
            let now_ms = clock.now_ms();
            let in_an_hour = Attributes::expiring(now_ms + 3_600_000);
            db.put("setting", "stays")?;
            let written = fill(&db, in_an_hour);
            assert!(written > 300, "{written} values: {case}");

            if way.starts_with("reopen") {
                drop(db);
                db = options.clone().open(disk.store())?;
                assert_eq!(db.open_keyspace("log")?.len()? as u64, written, "{case}");
            }
            let wal = db.open_keyspace("log")?;
            if way == "expire" {
                clock.set_ahead_ms(7_200_000);
            } else if way == "delete each key" {
                for number in 0..written {
                    wal.delete(number.to_be_bytes())?;
                }
            } else {
                wal.clear()?;
            }
            drop(wal);

            for number in 0..200 {
                eventually(&case, || put(&db, written + number, Attributes::default()).is_ok());
            }
            db.sync()?;
            drop(db);
            let db = options.open(disk.store())?;
            assert_eq!(db.open_keyspace("log")?.len()?, 200, "{case}");
            assert!(db.get("setting")?.is_some(), "{case}");
        }
    }
    Ok(())
}

/// The jobs apply the delete before its flush, and the full disk retains no WAL. If the flush happens
/// to come first, the values may all survive.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_rewind_reports_the_keys_that_were_freed_on_a_full_disk_as_unknown() -> Result<()> {
    for memtable_size in [1 << 20, 9 << 20] {
        let Some(disk) = SmallDisk::mount() else { return Ok(()) };
        let options = Options::new().memtable_size(memtable_size).compression(Compression::None);
        let db = options.open(disk.store())?;
        let written = fill(&db, Attributes::default());
        let before_clear = db.stats().last_seqno;
        db.open_keyspace("log")?.clear()?;
        eventually("a put", || db.put("setting", "new").is_ok());
        drop(db);

        let mut rewind = Command::new("beach");
        rewind.arg("--db").arg(disk.store()).args(["--in", "log", "rewind", "--to-seq"]);
        let ran = rewind.arg(before_clear.to_string()).output().expect("it runs");
        let errors = String::from_utf8_lossy(&ran.stderr);
        let restored = String::from_utf8_lossy(&ran.stdout).lines().count() as u64;
        assert!(ran.status.code() == Some(6) || restored >= written, "{memtable_size}: {errors}");
    }
    Ok(())
}

/// The requests are queued without waiting, so that they would form commit groups.
#[test]
fn a_full_disk_accepts_deletes_beside_puts_and_does_not_fsync_each() -> Result<()> {
    let Some(disk) = SmallDisk::mount() else { return Ok(()) };
    let options = Options::new().memtable_size(1 << 20).compression(Compression::None);
    let db = options.open(disk.store())?;
    fill(&db, Attributes::default());

    let (sender, results) = std::sync::mpsc::channel();
    for number in 0..100 {
        let put = |tx: &mut Transaction| -> Result<()> {
            tx.put("large", vec![7; 100_000]);
            Ok(())
        };
        let delete = move |tx: &mut Transaction| -> Result<()> {
            tx.delete(format!("absent {number}"));
            Ok(())
        };
        let sender = sender.clone();
        db.submit(Durability::Buffered, put, drop)?;
        db.submit(Durability::Buffered, delete, move |it| sender.send(it).expect("a receiver"))?;
    }
    drop(sender);
    results.into_iter().collect::<Result<()>>()?;

    let before = db.stats().syncs;
    for number in 0..1000 {
        db.delete_buffered(format!("absent {number}"))?;
    }
    assert!(db.stats().syncs - before < 500, "{} fsyncs", db.stats().syncs - before);
    Ok(())
}

/// Fills the store with `beach put`, deletes everything, and writes half as much again. With
/// `SERVE`, a server holds the store.
const SCRIPT: &str = r#"
beach() { "$BEACH" -q --db "$STORE" "$@"; }
put() { head -c 400000 /dev/urandom | beach put "$1" --value-file - 2>/dev/null; }
beach put setting stays
if [ "$SERVE" = yes ]; then
    "$BEACH" --db "$STORE" serve --port 0 >/dev/null 2>&1 &
    trap "kill $!; wait" EXIT
    for _ in $(seq 300); do [ -S "$STORE/SOCKET" ] || sleep 0.1; done
fi
count=0
while put "old:$count"; do count=$((count + 1)); done
[ "$count" -ge 15 ] || exit 11
beach del --prefix old: || exit 12
for number in $(seq 12); do
    tries=0
    until put "new:$number"; do
        tries=$((tries + 1))
        [ "$tries" -lt 100 ] || exit 13
        sleep 0.2
    done
done
beach scan --count
"#;

fn run_script(store: &Path, serve: &str) {
    let mut shell = Command::new("sh");
    shell.args(["-c", SCRIPT]).env("BEACH", env!("CARGO_BIN_EXE_beach"));
    let ran = shell.env("STORE", store).env("SERVE", serve).output().expect("the shell runs");
    let errors = String::from_utf8_lossy(&ran.stderr);
    assert_eq!(ran.status.code(), Some(0), "{errors}");
    assert_eq!(ran.stdout, b"13\n", "{errors}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn commands_and_the_server_recover_from_a_full_disk() {
    for serve in ["no", "yes"] {
        let Some(disk) = SmallDisk::mount() else { return };
        run_script(&disk.store(), serve);
    }
}
