//! Copies of a store keep its restrictive file permissions, and a full compaction erases deleted
//! keys from the disk.

use std::fs;
use std::os::unix::fs::MetadataExt as _;

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, file_states};

/// Runs a script in the test's directory, with the usual umask.
fn script(place: &TestDir, text: &str) -> RunResult {
    let script = format!("set -e; umask 022; export BEACH_DB=db; {text}");
    let output = Command::new("sh").args(["-c", &script]).current_dir(place.path("")).output();
    RunResult::from(output.expect("a shell")).expect(0)
}

const COPIES: &str = "beach put b 2; beach flush; beach put c 3; mkdir existing
    beach checkpoint copy; beach checkpoint existing; beach backup backups; beach --db restored restore backups
    beach-walDump salvage db/*.wal -o salvaged.wal; beach-manifest html db -o history.html; beach dump -o all.dump
    rm db/CURRENT; beach repair -o repaired || test $? = 6";

#[test]
fn copies_and_new_files_are_as_private_as_the_store() {
    let mode =
        |place: &TestDir, name: &str| fs::metadata(place.path(name)).expect(name).mode() & 0o777;
    for (chmod, of_dirs, of_files) in [
        ("true", 0o755, 0o644),
        ("chmod 700 db", 0o700, 0o600),
        ("chmod 600 db/*", 0o755, 0o600),
        ("chmod 750 db", 0o750, 0o640),
    ] {
        let place = TestDir::new();
        script(&place, &format!("beach put a 1; {chmod}; {COPIES}"));

        for dir in ["copy", "existing", "backups", "restored", "repaired"] {
            assert_eq!(mode(&place, dir), of_dirs, "{chmod}: {dir}");
        }
        for file in [
            "copy/CURRENT",
            "restored/CURRENT",
            "repaired/CURRENT",
            "salvaged.wal",
            "history.html",
            "all.dump",
        ] {
            assert_eq!(mode(&place, file), of_files, "{chmod}: {file}");
        }

        if chmod.ends_with('*') {
            script(&place, "find . -type f -perm -004 ! -path ./backups/LOCK").prints("");
        }
    }
}

#[test]
fn a_full_compaction_leaves_no_deleted_key_in_any_file() {
    for delete in
        ["del token:7f3a", "del --prefix token:7f3a", "del --from token:7f3a --to token:8"]
    {
        for others in ["", "beach put a 1; beach put z 1;"] {
            let place = TestDir::new();
            script(
                &place,
                &format!(
                    "{others} beach put token:7f3a ada; beach flush; beach {delete}; beach compact --erase-history"
                ),
            );
            for (path, (bytes, ..)) in file_states(&place.db()) {
                assert!(!bytes.windows(4).any(|it| it == b"7f3a"), "{delete}: {path:?}");
            }
            script(&place, "beach check; beach-manifest db; beach put b 1");
        }
    }
}

#[test]
fn a_full_compaction_keeps_a_history_without_deleted_keys() {
    let ran = script(
        &TestDir::new(),
        "beach put a 1; beach flush; beach put a 2; beach compact --erase-history; beach-manifest db",
    );
    assert!(ran.text().contains("create"), "{}", ran.text());
}

#[test]
fn du_counts_the_retained_wals_among_what_a_compaction_frees() {
    let fill = "seq -f 'k%05.0f\tsome value' 5000 | beach load -; beach flush; beach du";
    assert!(
        script(&TestDir::new(), fill).text().contains("`beach compact --erase-history` would free")
    );
}
