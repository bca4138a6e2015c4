//! The history ends only when the user says so, or when the disk is really full.

use crate::commands::with_mounts;
use crate::support::skips::Need;
use crate::support::{RunResult, TestDir};
use Route::*;

/// Puts a store of 12 MiB on a disk of 64 MiB, and deletes the keys with the prefix `$MISTAKE`. `leave KIB`
/// lets a filler take all other space. A server refuses puts below 16 MiB.
const MISTAKE: &str = r#"
cd "$DIR"; mkdir disk other
mount -t tmpfs -o size=64m none disk && mount -t tmpfs -o size=64m none other || exit 77
export BEACH_DB=disk/s
head -c 9437184 /dev/urandom | base64 -w 65536 | awk '{ printf "a:%03d\t%s\n", NR, $0 }' | beach -q --old-logs 0 load --sorted
beach put a:100 "a compaction must merge this value"
free() { df -k --output=avail ${2:-disk} | tail -n 1; }
leave() { fallocate -l $((($(free "$@") - $1) * 1024)) ${2:-disk}/filler; }
retry() { for _ in $(seq 600); do "$@" > /dev/null 2>&1 && return; sleep 0.1; done; exit 9; }
describes_history() { beach put b 1 2>&1 | grep "history holds about"; }
has_free() { [ $(free) -ge $1 ]; }
if [ $ROUTE != Local ]; then
    beach -q serve --listen 0 > /dev/null & trap "kill $! 2> /dev/null" EXIT
    retry test -S disk/s/SOCKET
fi
if [ $ROUTE = KilledServer ]; then kill -9 $!; wait $!; fi
undo=$(beach del --prefix $MISTAKE 2>&1 | tail -n 1)
"#;

/// Gives the space back, and counts the keys after the undo. The compaction drops the deleted values if
/// their undo has ended.
const UNDO: &str = r#"
rm -rf disk/filler disk/backups other/*; retry beach put b 2; beach -q compact > /dev/null
eval "$undo" 2> /dev/null; beach scan --prefix a: --count
"#;

/// The mistakes, which delete all 192 keys or three of them.
const ALL: &str = "a:";
const FEW: &str = "a:19";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Route {
    Local,
    Served,
    KilledServer,
}

/// The route, the mistake, the free KiB, the command, its status, a part of its messages, and the number of
/// keys after the undo. A part that begins with `!` must be missing.
type Row = (Route, &'static str, u64, &'static str, i32, &'static str, u64);

fn run(route: Route, mistake: &str, script: &str) -> Option<RunResult> {
    if route != Local && !cfg!(feature = "server") {
        return None;
    }
    let script = format!("ROUTE={route:?} MISTAKE={mistake}\n{MISTAKE}\n{script}");
    with_mounts(&TestDir::new(), Need::Mount, &script)
}

fn check(rows: &[Row]) {
    for &(route, mistake, free_kib, command, status, part, key_count) in rows {
        let script = format!("leave {free_kib}; {{ {command}; }} >&2; echo $?; {UNDO}");
        let Some(ran) = run(route, mistake, &script) else { continue };

        let case = format!("{route:?}, {mistake}, {free_kib} KiB, {command}: {}", ran.err);
        assert_eq!(ran.text(), format!("{status}\n{key_count}\n"), "{case}");
        match part.strip_prefix('!') {
            Some(missing) => assert!(!ran.err.contains(missing), "{case}"),
            None => assert!(ran.err.contains(part), "{case}"),
        }
    }
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
#[rustfmt::skip]
fn a_copy_either_fits_or_refuses_and_the_undo_still_works() {
    check(&[
        (Local,        ALL,  8_000, "beach backup disk/backups", 5, "another disk", 192),
        (Local,        ALL, 16_000, "beach backup disk/backups", 0, "", 192),
        (KilledServer, ALL, 16_000, "beach backup disk/backups", 0, "", 192),
        (Served,       ALL, 24_000, "beach backup disk/backups", 5, "another disk", 192),
        (Served,       ALL, 45_000, "beach backup disk/backups", 0, "", 192),
        (Served,       ALL, 24_000, "leave 14000 other; beach backup other/backups", 0, "", 192),
        (Local,        ALL, 45_000, "leave 6000 other; beach backup other/b || ! find other -name '*.sst*' | grep .", 0, "no space left", 192),
        (Local,        ALL,  8_000, "eval \"$undo\"", 5, "--undo-dir", 192),
        (KilledServer, ALL, 30_000, "eval \"$undo\"", 0, "", 192),
        (Served,       ALL, 24_000, "eval \"$undo\"", 5, "--undo-dir", 192),
        (Served,       ALL, 50_000, "eval \"$undo\"", 0, "", 192),
    ]);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
#[rustfmt::skip]
fn a_compaction_either_fits_or_refuses_and_names_only_an_erasure_that_fits() {
    check(&[
        (Local,        ALL,  8_000, "beach compact", 5, "--erase-history", 192),
        (Local,        ALL,  8_000, "beach compact --erase-history", 0, "", 0),
        (Local,        FEW,  8_000, "beach compact", 5, "!--erase-history", 192),
        (Local,        FEW,    300, "beach compact", 5, "the history was kept", 192),
        (Local,        FEW,  8_000, "beach compact --erase-history", 5, "the history was kept", 192),
        (Local,        FEW, 16_000, "beach compact --erase-history", 0, "", 189),
        (KilledServer, ALL, 16_000, "beach compact", 0, "", 192),
        (Served,       ALL, 24_000, "beach compact", 5, "--erase-history", 192),
        (Served,       ALL, 45_000, "beach compact", 0, "", 192),
        (Served,       FEW,  8_000, "beach compact --erase-history", 5, "the history was kept", 192),
        (Served,       ALL,  8_000, "beach compact --erase-history && retry beach put b 1", 0, "", 0),
    ]);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
#[rustfmt::skip]
fn a_delete_ends_the_history_only_on_a_disk_that_is_really_full() {
    check(&[
        (Local,  ALL,   300, "beach del b", 0, "", 192),
        (Local,  ALL,   300, "beach del --prefix a:100", 0, "", 192),
        (Local,  FEW,     0, "beach del --prefix a: && has_free 10000", 0, "!rewind", 0),
        (Served, FEW,     0, "beach del --prefix a: && retry has_free 10000", 0, "!rewind", 0),
        (Served, ALL, 8_000, "retry describes_history; beach del b", 0, "", 192),
        (Served, ALL, 8_000, "retry describes_history; beach put b 1", 5, "within 10 minutes; `beach compact --erase-history`", 192),
        (Served, FEW, 8_000, "retry describes_history; beach put b 1", 5, "!--erase-history", 192),
        (Served, "b", 8_000, "undo=$(beach del --prefix a: 2>&1 | tee /dev/stderr | tail -n 1)", 0, "holds about 12.0 MiB", 192),
    ]);
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_undo_that_a_nearly_full_server_refuses_survives_an_erasure() {
    let command = r#"retry describes_history; saved="$undo --undo-dir other"
        ! eval "$saved" && beach compact --erase-history && rm disk/filler && retry eval "$saved""#;
    check(&[(Served, ALL, 8_000, command, 0, "no longer needs the history", 192)]);
}

/// The check runs beside a server, and must write nothing.
#[test]
#[cfg(feature = "server")]
fn the_health_check_of_the_container_writes_nothing() {
    let file = include_str!("../../../../docs/deploy/Containerfile");
    let line = file.lines().find(|line| line.starts_with("HEALTHCHECK")).expect("a health check");
    let (_, words) = line.split_once(" CMD ").expect("a command");
    let words: Vec<String> = serde_json::from_str(words).expect("a list");

    let script = format!(
        "beach put a 1; beach -q serve --listen 0 > /dev/null & trap 'kill $!; wait' EXIT
        for _ in $(seq 600); do [ -S s/SOCKET ] && break; sleep 0.1; done
        '{}'; beach stats --json",
        words.join("' '")
    );
    let ran = crate::commands::shell(&TestDir::new(), &script).expect(0);
    assert_eq!(ran.objects().last().expect("a summary")["last_seq"], 1);
}

/// A quarter of the disk is reserved for root, and the filler takes all other space.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_room_of_root_includes_the_reserved_blocks_of_ext4() {
    let script = r#"cd "$DIR"; mkdir disk; truncate -s 64M image
        mkfs.ext4 -q -m 25 image && mount -o loop image disk || exit 77
        export BEACH_DB=disk/s
        head -c 1000000 /dev/urandom | beach put a --value-file -
        fallocate -l $(df -B 1 --output=avail disk | tail -n 1) disk/filler
        beach -q backup disk/fits; echo $?
        fallocate -l $((($(stat -f -c '%f * %S' disk)) - 2000000)) disk/second-filler
        beach -q backup disk/does-not-fit; echo $?"#;
    if let Some(ran) = with_mounts(&TestDir::new(), Need::DiskImages, script) {
        assert!(ran.text().ends_with("0\n5\n"), "{}{}", ran.text(), ran.err);
        ran.stderr_has("can spare only");
    }
}

/// The WAL has 4 MiB of equal bytes.
#[test]
fn the_room_for_a_copy_allows_for_compression() {
    let script = r#"cd "$DIR"; mkdir disk; mount -t tmpfs -o size=16m none disk || exit 77
        export BEACH_DB=disk/s
        beach -q serve --listen 0 > /dev/null & for _ in $(seq 600); do [ -S disk/s/SOCKET ] && break; sleep 0.1; done
        head -c 4000000 /dev/zero | beach put a --value-file -; kill -9 $!; wait
        fallocate -l $((($(df -k --output=avail disk | tail -n 1) - 2000) * 1024)) disk/filler
        beach -q checkpoint disk/copy && beach --db disk/copy keys"#;
    if cfg!(feature = "server")
        && let Some(ran) = with_mounts(&TestDir::new(), Need::Mount, script)
    {
        ran.expect(0).prints("a\n");
    }
}
