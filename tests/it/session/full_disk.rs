//! The commands and the server on a store that has filled a real file system.

use std::path::Path;

use beachdb::{Attributes, Compression, Options, Result};

use crate::stores::small_disk::{SmallDisk, eventually, fill};
use crate::support::process::Command;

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

/// Fills the store with `beach put`, deletes everything, and writes half as much again. With
/// `SERVE`, a server holds the store. It stops before the disk is really full, so the delete keeps its undo.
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
[ "$SERVE" = no ] || beach compact --erase-history > /dev/null || exit 12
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
