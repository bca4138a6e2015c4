//! A command that does not fit on the disk leaves the history as it was.

use crate::commands::with_mounts;
use crate::support::skips::Need;
use crate::support::{RunResult, TestDir};

/// Fills a disk of 64 MiB with a store of 12 MiB, and deletes its keys by mistake. `leave MIB` lets a filler
/// take all other space. A server refuses puts below 16 MiB.
const MISTAKE: &str = r#"
cd "$DIR"; mkdir disk other; mount -t tmpfs -o size=64m none disk || exit 77
export BEACH_DB=disk/s
head -c 9437184 /dev/urandom | base64 -w 65536 | awk '{ printf "a:%03d\t%s\n", NR, $0 }' | beach -q load --sorted
beach put a:100 "a compaction must merge this value"
leave() { head -c $((($(df -k --output=avail disk | tail -n 1) - $1 * 1024) * 1024)) /dev/zero >> disk/filler; }
retry() { for _ in $(seq 600); do "$@" > /dev/null 2>&1 && return; sleep 0.1; done; exit 9; }
fails() { ! "$@"; }
if $IS_SERVED; then
    beach -q serve --listen 0 > /dev/null & trap "kill $!" EXIT
    retry test -S disk/s/SOCKET
fi
undo=$(beach del --prefix a: 2>&1 | tail -n 1)
"#;

fn run(is_served: bool, script: &str) -> Option<RunResult> {
    let script = format!("IS_SERVED={is_served}\n{MISTAKE}\n{script}");
    with_mounts(&TestDir::new(), Need::Mount, &script)
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_command_either_fits_or_refuses_and_the_undo_still_works() {
    // Each command needs about 12 MiB, and the undo then needs as much again.
    let commands = [
        ("beach backup disk/backups", "another disk"),
        ("beach compact", "--erase-history"),
        ("eval \"$undo\"", "--undo-dir"),
    ];
    let disks = [(false, 8, false), (false, 45, true), (true, 24, false), (true, 45, true)];
    for (is_served, free_mib, fits) in disks {
        for (command, remedy) in commands {
            if is_served && !cfg!(feature = "server") {
                continue;
            }
            let script = format!(
                "leave {free_mib}; {command} > /dev/null; echo $?
                rm -rf disk/filler disk/backups; retry eval \"$undo --undo-dir other\"; beach scan --count"
            );
            let Some(ran) = run(is_served, &script) else { return };

            let case = format!("{command}, {free_mib} MiB, served: {is_served}: {}", ran.err);
            assert_eq!(ran.text(), if fits { "0\n192\n" } else { "5\n192\n" }, "{case}");
            assert!(fits || ran.err.contains(remedy), "{case}");
        }
    }
}

#[test]
#[cfg(feature = "server")]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_nearly_full_disk_ends_an_undo_only_after_a_further_delete() {
    let fill = "beach put b 1; leave 10; retry fails beach put b 2";

    // The compaction would drop the values if the undo had ended.
    let waits = "rm disk/filler; retry beach put b 3; beach -q compact > /dev/null
        eval \"$undo\"; beach scan --count";
    let Some(ran) = run(true, &format!("{fill}; {waits}")) else { return };
    assert_eq!(ran.text(), "193\n", "{}", ran.err);

    for delete in ["beach del b", "beach del --prefix b"] {
        let script = format!("{fill}; {delete}; retry beach put c 1; beach keys");
        let Some(ran) = run(true, &script) else { return };
        assert_eq!(ran.text(), "c\n", "{}", ran.err);
    }
}
