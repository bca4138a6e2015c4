//! Full disks, for standard output and for the store, and file systems with missing features.

use crate::commands::with_mounts;
use crate::support::process::Command;
use crate::support::skips::{Need, probe, require, skip};
use crate::support::{BEACH, RunResult, TestDir, bare, file_states};

/// With standard output redirected to `/dev/full`, each command fails with a message.
#[test]
fn unwritable_output_is_an_error() {
    if !require(Need::Linux, std::path::Path::new("/dev/full").exists()) {
        return;
    }

    let place = TestDir::with(&[("a", "1"), ("b", "2")]);
    for words in [
        &["get", "a"][..],
        &["get", "--raw", "a"],
        &["get", "a", "--json"],
        &["scan"],
        &["scan", "--count"],
        &["dump"],
        &["lsm"],
        &["stats"],
        &["man"],
        &["completions", "bash"],
        &["put", "a", "2", "--json"],
    ] {
        let full = std::fs::OpenOptions::new().write(true).open("/dev/full").expect("the device");
        let mut command = Command::new(BEACH);
        command.arg("--db").arg(place.db()).args(words).stdout(full);
        let ran = RunResult::from(command.output().expect("the program runs"));
        ran.expect(5).stderr_has("could not write to standard output: no space left on device");
    }
}

/// A shell script that fills a disk, and prints the exit status of each command. The store is on a
/// 3 MiB file system, mounted in the script's own namespace so that nothing is left behind.
const FULL_DISK: &str = r#"
mount -t tmpfs -o size=3m none "$DIR" || exit 77
run() { "$BEACH" --db "$DIR/db" "$@" </dev/null; echo "$? $1 $2"; }
run put early 1
run put second 2
cat /dev/zero >"$DIR/filler" 2>/dev/null
head -c 600000 /dev/zero | "$BEACH" --db "$DIR/db" put large --value-file - ; echo "$? large"
run get early
run get second
run get large
run scan --count
rm "$DIR/filler"
head -c 300000 /dev/zero | "$BEACH" --db "$DIR/db" put large --value-file - ; echo "$? again"
run put late 3
run scan --keys-only
"#;

/// The disk fills up, a put that needs more space fails with a clear message, and existing data can
/// be read; once there is space, writes work again.
#[test]
fn a_full_disk_refuses_a_write_and_harms_nothing() {
    let place = TestDir::new();
    let Some(ran) = with_mounts(&place, Need::Mount, FULL_DISK) else { return };
    let ran = ran.expect(0);
    let expected = "0 put early\n0 put second\n5 large\n1\n0 get early\n2\n0 get second\n\
                    1 get large\n2\n0 scan --count\n0 again\n0 put late\n\
                    early\nlarge\nlate\nsecond\n0 scan --keys-only\n";
    assert_eq!(ran.text(), expected, "{}", ran.err);
    ran.stderr_has("error: could not extend").stderr_has(".wal: no space left on device");
}

/// On XFS, a reflink copy shares the WAL's blocks, so rewriting a page of the WAL needs a new
/// block.
const SHARED_BLOCKS: &str = r#"
truncate -s 400M "$DIR/disk" && mkfs.xfs -q "$DIR/disk" && mkdir "$DIR/m" &&
mount -o loop "$DIR/disk" "$DIR/m" && mkfifo "$DIR/f" || exit 77
cd "$DIR/m" || exit 77
"$BEACH" --db db apply --batch 1 --no-sync "$DIR/f" & writer=$!
exec 3>"$DIR/f"
lines() { seq -f '{"op":"put","key":"k%.0f","value":"0123456789"}' "$1" "$2" >&3; }
lines 1001 2000
until [ "$("$BEACH" --db db scan --count 2>/dev/null)" = 1000 ]; do sleep .1; done
cp -r --reflink=always db copy || exit 77
dd if=/dev/zero of=filler bs=64k 2>/dev/null
dd if=/dev/zero of=filler2 bs=512 2>/dev/null
sync
lines 2001 5000 2>/dev/null
exec 3>&-
wait "$writer"; echo "status $?"
rm filler
"$BEACH" --db db scan --to k2001 --count
"$BEACH" --db db put late 1; echo "status $?"
"#;

/// Small buffered writes go through a memory mapping of the WAL where that is safe. With shared
/// blocks it is not safe: the kernel kills a process that writes to a mapped page for which no disk
/// block can be allocated.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_full_disk_does_not_kill_a_writer_whose_wal_shares_blocks() {
    let place = TestDir::new();
    let Some(ran) = with_mounts(&place, Need::DiskImages, SHARED_BLOCKS) else { return };
    let ran = ran.expect(0);
    assert_eq!(ran.text(), "status 5\n1000\nstatus 0\n", "{}", ran.err);
    ran.stderr_has("no space left on device");
}

/// Runs `beach` under `strace`, which makes the system call `call` fail with `error`. Returns
/// `None` if `strace` cannot do that here.
fn run_with_failing_syscall(
    place: &TestDir,
    call: &str,
    error: &str,
    words: &[&str],
) -> Option<RunResult> {
    let (traced, failing) = (format!("trace={call}"), format!("inject={call}:error={error}"));
    let strace = ["-f", "-qq", "-o", "/dev/null", "-e", &traced, "-e", &failing];
    if !probe(Need::Strace, Command::new("strace").args(strace).arg("true")) {
        return None;
    }
    let mut command = Command::new("strace");
    command.args(strace).args([BEACH, "--db"]).arg(place.db()).args(words);
    Some(RunResult::from(command.output().expect("the tracer runs")))
}

/// Linux before 4.11 has no `statx`, and some containers do not allow it.
#[test]
fn a_store_works_without_statx() {
    for error in ["ENOSYS", "EPERM"] {
        let place = TestDir::new();
        let Some(ran) = run_with_failing_syscall(&place, "statx", error, &["put", "a", "1"]) else {
            return;
        };
        ran.expect(0);
        place.run(["get", "a"]).expect(0).prints("1\n");
    }
}

/// Some shared folders cannot fsync directories. The store is still created, with a warning.
#[test]
fn a_store_is_made_where_directories_cannot_be_synced() {
    let place = TestDir::new();
    let Some(ran) = run_with_failing_syscall(&place, "fsync", "EINVAL", &["put", "a", "1"]) else {
        return;
    };
    ran.expect(0)
        .stderr_has("no directory fsync")
        .stderr_has("locks and fsync may be unreliable there");
    place.run(["get", "a"]).expect(0).prints("1\n");
}

/// Root checkpoints, restores and repairs a service's store into a directory that root owns. The
/// new stores belong to the service's user.
#[test]
fn copies_made_by_root_belong_to_the_owner_of_the_store() {
    use std::os::unix::fs::{MetadataExt, chown};

    let place = TestDir::with(&[("a", "1")]);
    if chown(place.db(), Some(1234), Some(5678)).is_err() {
        return skip(Need::Root);
    }
    let path = |name| place.path(name).display().to_string();
    let [copy, restored, repaired] = ["copy", "restored", "repaired"].map(path);
    place.run(["checkpoint", &copy]).expect(0);
    RunResult::of(bare().args(["--db", &restored, "restore", &copy])).expect(0);
    place.file("db/CURRENT", "");
    place.run(["repair", "-o", &repaired]).expect(0);
    for dir in [copy, restored, repaired] {
        let files = file_states(dir.as_ref()).into_keys();
        for path in files.chain([dir.into()]) {
            let found = path.metadata().expect("it is there");
            assert_eq!((found.uid(), found.gid()), (1234, 5678), "{}", path.display());
        }
    }
}

/// A container sees the files of a Windows drive with the mode 777.
#[test]
#[cfg(feature = "server")]
fn a_password_on_a_read_only_mount_is_accepted_whatever_its_mode() {
    let script = r#"cd "$DIR"; echo sesame > password; chmod 777 password; touch mounted
        mount --bind -o ro password mounted || exit 77
        for file in password mounted; do
            "$BEACH" --db s serve --password-file $file --check-config > /dev/null; echo $?
        done"#;
    let Some(ran) = with_mounts(&TestDir::new(), Need::Mount, script) else { return };
    ran.prints("2\n0\n");
}
