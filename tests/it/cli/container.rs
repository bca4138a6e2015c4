//! The programs in a container: as process 1, and under a memory limit.

use crate::commands::with_mounts;
use crate::support::TestDir;
use crate::support::skips::Need;

/// Sends SIGTERM to two commands that run as process 1. `stats` ends inside the signal handler, and
/// `tour` cleans up first.
const PROCESS_ONE: &str = r#"
cd "$DIR" && mkfifo input && unshare --pid --fork true || exit 77
exec 3<> input
for words in "stats --watch 0.05" "tour --pause"; do
    rm -f out
    TMPDIR=$DIR unshare --pid --fork --kill-child beach --db db $words < input > out 2>&1 &
    until [ -s out ]; do sleep 0.05; done
    read -r child _ < "/proc/$!/task/$!/children" || [ -n "$child" ] || exit 77
    kill -TERM "$child"
    wait $!; echo $?
done
"#;

#[test]
fn process_one_exits_with_128_plus_the_signal() {
    let place = TestDir::with(&[("a", "1")]);
    let Some(ran) = with_mounts(&place, Need::Mount, PROCESS_ONE) else { return };
    ran.expect(0).prints("143\n143\n");
}

/// Covers the control groups with files that state a limit, in both versions of the interface.
#[cfg(feature = "server")]
const MEMORY_LIMITS: &str = r#"
mount -t tmpfs -o size=1m none /sys/fs/cgroup && mkdir /sys/fs/cgroup/memory || exit 77
for limit in max 4294967296 209715200 1000000; do
    echo $limit | tee /sys/fs/cgroup/memory.max > /sys/fs/cgroup/memory/memory.limit_in_bytes
    beach --db "$DIR/db" serve --check-config | grep '^memory'
done
beach --db "$DIR/db" serve --check-config --memory 1G | grep '^memory'
# A memtable now holds 1 MiB, so these 4 MB are flushed. All their WALs must be retained.
seq -f "key%g	$(printf %01000d 0)" 4000 | beach -q --db "$DIR/db" load - --no-sync
ls "$DIR/db" | grep -q 'sst$' && ls "$DIR/db" | grep '^000001.wal'
"#;

#[cfg(feature = "server")]
#[test]
fn the_default_memory_budget_fits_the_limit_of_a_container() {
    let place = TestDir::new();
    let Some(ran) = with_mounts(&place, Need::Mount, MEMORY_LIMITS) else { return };
    ran.prints("memory 256M\nmemory 256M\nmemory 50M\nmemory 4M\nmemory 1G\n000001.wal.old\n");
}
