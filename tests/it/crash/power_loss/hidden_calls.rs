//! Rare calls are recorded, or the output says that the test cannot see them.
//!
//! The final contents are right in each of these programs, so only the record can show their bugs.

use super::{SCRIPTS, Trial, can_trace, can_trace_python, python};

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
        let trial = Trial::new("echo old > data; ln -s /data link", &program, "test -s data");
        let (out, _) = trial.text("", 7);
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
    let trial = Trial::new("printf %04096d 0 > data", &program, "grep -aq '[01]' data");
    let (out, _) = trial.text("", 7);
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
        Trial::new("", &program, check).text("", status);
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
    let trial = Trial::new(
        "echo O > data",
        &program,
        r#"! grep -q saved "$BEACH_PRINTED" || grep -q N data"#,
    );
    let without_capability = r#"[ "$(id -u)" != 0 ] || set -- setpriv --bounding-set -sys_ptrace"#;
    let (_, err) =
        trial.run(&format!(r#"{without_capability}; "$@" beach-crash power {SCRIPTS}"#), 4);
    assert!(err.contains("has made itself non-dumpable"), "{err}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_reply_between_a_write_and_its_sync_gets_a_warning() {
    if !can_trace_python() {
        return;
    }
    for (steps, is_warned) in [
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
{steps}"
        ));
        let (_, err) = Trial::new(": > log; : > wal", &program, "true").text("", 0);
        let warning = "a reply was sent after call 1 (write log) and before call 2 (fsync log)";
        assert_eq!(err.contains("a reply was sent"), is_warned, "{steps}: {err}");
        assert_eq!(err.contains(warning), is_warned, "{err}");
    }
}

#[test]
fn list_and_replay_explain_a_directory_of_kept_states() {
    if !can_trace() {
        return;
    }
    let trial = Trial::new("echo 0 > data", "echo 1 > data", "test -s data");
    trial.text("", 7);
    for (command, status) in
        [("list scratch.failed", 1), ("replay scratch.failed", 2), ("replay scratch.failed/1", 2)]
    {
        let (_, err) = trial.run(&format!("beach-crash {command}"), status);
        assert!(err.contains("run your check in a copy of a state"), "{command}: {err}");
    }
}

/// `run` has no kill step at a store to mapped memory, so it cannot show this gap.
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
    let (out, _) = Trial::new("echo old > data", &program, check).text("", 7);
    assert!(out.contains("A crash between two calls") && !out.contains("kill -9"), "{out}");
}
