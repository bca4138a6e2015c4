//! Rare calls are recorded, or the output says that the test cannot see them.
//!
//! The final contents are right in each of these programs, so only the record can show their bugs.

use super::{NOT_GARBLED, SCRIPTS, can_trace, can_trace_python, python};
use crate::support::skips::{Need, has};
use crate::support::{RunResult, TestDir};

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_truncation_by_openat2_inside_a_root_is_recorded() {
    if !can_trace_python() {
        return;
    }
    for path in ["/data", "../../data", "link"] {
        let program = python(&format!(
            "import ctypes, os, struct
how = struct.pack('3Q', os.O_WRONLY | os.O_TRUNC, 0, 0x10)
file = ctypes.CDLL(None).syscall(437, os.open('.', os.O_RDONLY), b'{path}', how, 24)
os.write(file, b'new')"
        ));
        let trial =
            TestDir::with_scripts("echo old > data; ln -s /data link", &program, "test -s data");
        let out = trial.power_test("", 7).out;
        assert!(out.contains("1  truncate data to 0 bytes"), "{path}: {out}");
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_hole_of_madvise_is_recorded() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        "import mmap, os
memory = mmap.mmap(os.open('data', os.O_RDWR), 4096)
memory.madvise(mmap.MADV_REMOVE)
memory[:] = b'1' * 4096",
    );
    let trial = TestDir::with_scripts("printf %04096d 0 > data", &program, "grep -aq '[01]' data");
    let out = trial.power_test("", 7).out;
    assert!(out.contains("1  madvise data, 4096 bytes at offset 0"), "{out}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn msync_makes_a_file_durable_before_it_has_a_name() {
    if !can_trace_python() {
        return;
    }
    for (synced_size, status) in [(8192, 0), (4096, 7)] {
        let program = python(&format!(
            "import ctypes, mmap, os
file = os.open('.', os.O_TMPFILE | os.O_RDWR)
os.ftruncate(file, 8192)
memory = mmap.mmap(file, 8192)
memory[:] = b'N' * 8192
memory.flush(0, {synced_size})
assert ctypes.CDLL(None).linkat(-100, b'/proc/self/fd/%d' % file, -100, b'data', 0x400) == 0"
        ));
        let check = r#"[ ! -e data ] || [ "$(tr -cd N < data | wc -c)" = 8192 ]"#;
        TestDir::with_scripts("", &program, check).power_test("", status);
    }
}

/// Root can examine such a process, so root runs the test without that capability.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_process_that_cannot_be_examined_gives_no_verdict() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        "import ctypes, os
os.write(os.open('data', os.O_WRONLY), b'N')
ctypes.CDLL(None).prctl(4, 0, 0, 0, 0)
print('saved')",
    );
    let trial = TestDir::with_scripts(
        "echo O > data",
        &program,
        r#"! grep -q saved "$BEACH_PRINTED" || grep -q N data"#,
    );
    let without_capability = r#"[ "$(id -u)" != 0 ] || set -- setpriv --bounding-set -sys_ptrace"#;
    let RunResult { err, .. } =
        trial.sh(&format!(r#"{without_capability}; "$@" beach-crash power {SCRIPTS}"#), 4);
    assert!(
        err.contains("has made itself non-dumpable") && err.contains("CAP_SYS_PTRACE"),
        "{err}"
    );
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_reply_between_a_write_and_its_sync_gives_no_verdict() {
    if !can_trace_python() {
        return;
    }
    for (steps, is_early) in [
        ("server.send(b'+'); os.fsync(log)", true),
        ("os.fsync(log); server.send(b'+')", false),
        ("os.fsync(wal); server.send(b'+'); os.fsync(log)", false),
        ("server.send(b'+'); os.fsync(wal); os.fsync(log)", false),
        ("os.write(wal, b'tide'); server.send(b'+'); os.fsync(log)", false),
    ] {
        let program = python(&format!(
            "import os, socket
server, client = socket.socketpair()
log = os.open('log', os.O_WRONLY)
wal = os.open('wal', os.O_WRONLY | os.O_DSYNC)
os.write(log, b'tide')
{steps}
os.fsync(log)
print('saved')"
        ));
        let check = r#"! grep -q saved "$BEACH_PRINTED" || grep -q tide log"#;
        let err = TestDir::with_scripts(": > log; : > wal", &program, check)
            .power_test("", if is_early { 4 } else { 0 })
            .err;
        let reason = "a reply was sent after call 1 (write log) and before call 2 (fsync log)";
        assert_eq!(err.contains("a reply was sent"), is_early, "{steps}: {err}");
        assert_eq!(err.contains(reason), is_early, "{err}");
    }
}

#[test]
fn list_and_replay_explain_a_directory_of_kept_states() {
    if !can_trace() {
        return;
    }
    let trial = TestDir::with_scripts("echo 0 > data", "echo 1 > data", "test -s data");
    trial.power_test("", 7);
    assert!(
        trial.sh("beach-crash list scratch.failed", 0).out.contains("scratch.failed/beach-crash-")
    );
    for path in ["scratch.failed", "scratch.failed/1"] {
        let err = trial.sh(&format!("beach-crash replay {path}"), 2).err;
        assert!(err.contains("run: beach-crash list scratch.failed"), "{path}: {err}");
    }
}

/// `sed -i` sets the permissions of its new file through an extended attribute.
#[test]
fn only_an_extended_attribute_with_data_gives_no_verdict() {
    let probe = "python3 -S -c 'import os, tempfile; f = tempfile.TemporaryFile(); os.setxattr(f.fileno(), \"user.a\", b\"1\")'";
    if !can_trace_python() || !has(Need::FileSystem, probe) {
        return;
    }
    TestDir::with_scripts("echo a > data", "sed -i s/a/b/ data", NOT_GARBLED).power_test("", 0);
    let program = python("import os; os.setxattr('data', 'user.sum', b'1')");
    let trial = TestDir::with_scripts("echo a > data", &program, NOT_GARBLED);
    let err = trial.power_test("", 4).err;
    assert!(err.contains("extended attribute of data"), "{err}");

    // The kill test does without a record.
    trial.file("run.sh", format!("echo b >> data; {program}"));
    let out = trial.sh(&format!("beach-crash run --seed 1 --cycles 6 {SCRIPTS}"), 0).out;
    assert!(out.contains("not on a record, because the program changes an extended"), "{out}");
}

#[test]
fn the_setup_of_an_io_uring_fails_and_the_summary_says_so() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        "import ctypes, errno, os
libc = ctypes.CDLL(None, use_errno=True)
assert libc.syscall(425, 1, ctypes.create_string_buffer(120)) == -1
assert ctypes.get_errno() == errno.ENOSYS
log = os.open('log', os.O_WRONLY | os.O_CREAT)
os.write(log, b'record')
os.fsync(log)",
    );
    for test in ["run --cycles 1", "power", "disk-full", "fsync-fails"] {
        let out = TestDir::with_scripts("", &program, NOT_GARBLED)
            .sh(&format!("beach-crash {test} {SCRIPTS}"), 0)
            .out;
        assert!(out.contains("tested without io_uring"), "{test}: {out}");
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_stores_to_a_large_mapped_file_are_recorded_before_each_call() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        "import mmap, os
table = mmap.mmap(os.open('table', os.O_RDWR), 0)
table.flush()
table[0:1] = b'!'; os.mkdir('other'); table[0:1] = b'y'",
    );
    TestDir::with_scripts("yes | head -c 70M > table", &program, "head -c 1 table | grep -q y")
        .power_test("", 7);
}

/// On an overlay of two file systems, a file has another device number than its directory.
#[test]
fn syncfs_of_a_file_on_an_overlay_is_recorded() {
    let mount = "mkdir lower upper work merged && mount -t tmpfs none lower &&
        mount -t overlay overlay -o lowerdir=lower,upperdir=upper,workdir=work,xino=off merged";
    let trial = TestDir::with_scripts(
        ": > log",
        "echo 1 >> log; sync -f log; echo saved",
        r#"! grep -q saved "$BEACH_PRINTED" || test -s log"#,
    );
    let is_on_ext4 = "[ $(stat -f -c %T \"${TMPDIR:-/tmp}\") = ext2/ext3 ]";
    if !can_trace()
        || !has(Need::Mount, "unshare --mount true")
        || !has(Need::FileSystem, is_on_ext4)
    {
        return;
    }
    let test = format!("beach-crash power {}", SCRIPTS.replace("scratch", "merged/scratch"));
    trial.file("inside.sh", format!("{mount} && {test}"));
    trial.sh("unshare --mount --propagation private sh inside.sh", 0);
}

/// A real kill falls before a store to mapped memory only by chance.
#[test]
fn a_gap_before_a_store_is_not_said_to_be_visible_to_kills() {
    if !can_trace_python() {
        return;
    }
    let program = python(
        "import mmap, os
memory = mmap.mmap(os.open('data', os.O_RDWR), 0)
os.mkdir('marker')
memory[:3] = b'new'",
    );
    let check = "[ ! -e marker ] || grep -q new data";
    let out = TestDir::with_scripts("echo old > data", &program, check).power_test("", 7).out;
    assert!(out.contains("A crash between two calls") && !out.contains("kill -9"), "{out}");
}
