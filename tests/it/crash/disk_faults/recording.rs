//! The recorder sees each way of writing and syncing a file.
//!
//! Each program runs twice. It must pass as it is written, and it must fail without one of its syncs.
//! The first run shows that the sync is recorded, and the second that the write is recorded.

use super::{can_trace, can_trace_python, python};
use crate::support::TestDir;

/// Requires the text `record N;` in the file `log` for each printed line `saved N`.
const CHECK_RECORDS: &str = r#"while read -r _ n; do
  grep -aq "record $n;" log || { echo "record $n is gone"; exit 1; }
done < "$BEACH_PRINTED""#;

/// Asserts that the trial passes. Then replaces `sync` with `weaker` in its program, and asserts that
/// the only cause is a missing sync of `target`.
#[track_caller]
fn assert_sync_is_needed(trial: &TestDir, sync: &str, weaker: &str, target: &str) {
    trial.power_report("", 0).assert_passes();
    trial.file("run.sh", trial.read("run.sh").replace(sync, weaker));
    assert_eq!(trial.power_report("", 7).causes(), [format!("ext4 missing_sync {target}")]);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_write_with_o_dsync_by_a_child_process_is_durable() {
    if !can_trace() {
        return;
    }
    let program = r#"for n in 1 2 3; do
      echo "record $n;" | dd of=log oflag=append,dsync conv=notrunc
      echo "saved $n"
    done"#;
    assert_sync_is_needed(
        &TestDir::with_scripts(": > log", program, CHECK_RECORDS),
        ",dsync",
        "",
        "log",
    );
}

/// The faulty version calls `msync` for the first page, which holds no record.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn msync_makes_only_its_range_of_a_shared_mapping_durable() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        r#"
import mmap, os
log, page = mmap.mmap(os.open("log", os.O_RDWR), 0), mmap.PAGESIZE
for n in 1, 2, 3:
    log[n * page:n * page + 9] = b"record %d;" % n
    log.flush(n * page, page)
    print("saved", n)"#,
    );
    let trial = TestDir::with_scripts(
        "truncate -s $((4 * $(getconf PAGESIZE))) log",
        &program,
        CHECK_RECORDS,
    );
    assert_sync_is_needed(&trial, "flush(n * page,", "flush(0,", "log");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_bytes_that_sendfile_copies_are_recorded() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        r#"
import os
copy = os.open("copy", os.O_WRONLY | os.O_CREAT, 0o644)
os.sendfile(copy, os.open("original", os.O_RDONLY), 0, os.path.getsize("original"))
os.fsync(copy)
os.fsync(os.open(".", os.O_RDONLY))
os.unlink("original")"#,
    );
    let check = "[ -e original ] || seq 3000 | cmp - copy";
    let trial = TestDir::with_scripts("seq 3000 > original", &program, check);
    assert_sync_is_needed(&trial, "os.fsync(copy)", "", "copy");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_open_file_is_followed_when_its_directory_is_renamed() {
    if !can_trace() {
        return;
    }
    let program = "mkdir draft
        exec 3> draft/log
        sync draft
        mv draft final
        sync .
        echo 'record 1;' >&3
        sync final/log
        echo saved 1";
    let trial = TestDir::with_scripts("", program, &CHECK_RECORDS.replace(" log ", " final/log "));
    assert_sync_is_needed(&trial, "sync final/log", "", "final/log");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_writes_and_syncs_of_concurrent_threads_are_recorded() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        r#"
import os, threading
log = os.open("log", os.O_WRONLY | os.O_APPEND)
def save(first):
    for n in first, first + 1:
        os.write(log, b"record %d;" % n)
        os.fdatasync(log)
        os.write(1, b"saved %d\n" % n)
for first in 10, 20, 30:
    threading.Thread(target=save, args=[first]).start()"#,
    );
    let trial = TestDir::with_scripts(": > log", &program, CHECK_RECORDS);
    assert_sync_is_needed(&trial, "os.fdatasync(log)", "", "log");
}

/// This is the order of calls of Git with `core.fsyncMethod=batch`.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_writeback_that_waits_and_the_fsync_of_a_new_file_suffice_on_ext4() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        r#"
import ctypes, os
log = os.open("log", os.O_WRONLY)
os.write(log, b"record 1;")
assert ctypes.CDLL(None).sync_file_range(log, ctypes.c_long(0), ctypes.c_long(0), 7) == 0
os.fsync(os.open("barrier", os.O_WRONLY | os.O_CREAT))
print("saved 1")"#,
    );
    let causes = |program: &str, code| {
        TestDir::with_scripts(": > log", program, CHECK_RECORDS).power_report("", code).causes()
    };
    assert_eq!(causes(&program, 0), ["posix missing_sync log"]);
    assert_eq!(causes(&program.replace(", 7)", ", 2)"), 7), ["ext4 missing_sync log"]);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_ignored_file_that_was_synced_gets_its_new_name_durably() {
    if !can_trace() {
        return;
    }
    let write = "echo 'record 1;' | dd of=part";
    for (sync, weaker) in [
        (" oflag=sync", ""),
        ("; sync -f .", ""),
        ("; sync part; touch -d 2020-01-01 part", "; touch part"),
    ] {
        let trial = |sync| {
            TestDir::with_scripts(
                "",
                &format!("{write}{sync}\nmv part log\nsync .\necho saved 1"),
                CHECK_RECORDS,
            )
        };
        trial(sync).power_report("--ignore part", 0).assert_passes();
        assert_eq!(
            trial(weaker).power_report("--ignore part", 7).causes(),
            ["ext4 missing_sync log"]
        );
    }
}
