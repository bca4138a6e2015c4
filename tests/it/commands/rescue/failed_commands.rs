//! What could be recovered before a command can still be recovered after that command has failed.
//!
//! `beach-crash` stops each command with a kill and with a full disk, at every kind of system call.
//! Each command also meets corruption at several places in every SSTable.

use std::fs;

use crate::commands::{prepared, shell};
use crate::support::skips::{Need, has};
use crate::support::{TestDir, by_tier};

/// A command that handles the means of recovery. All fields are shell scripts.
struct Case {
    setup: &'static str,
    /// The command, which can be repeated.
    command: &'static str,
    /// Prints a line for each fact that can be recovered. It runs on a copy of the directory.
    recover: &'static str,
    /// Succeeds if a kill or a full disk may have removed the way back.
    exception: &'static str,
    /// Succeeds if the command was right to exit with 0. Otherwise it counts as failed.
    is_done: &'static str,
}

/// `saved STORE` prints the pairs of a store, after a repair if it needs one.
const PRELUDE: &str = r#"export BEACH_DB=s LC_ALL=C
saved() {
    beach repair "$1" -o saved > /dev/null
    if [ -d saved ]; then beach --db saved scan; else beach --db "$1" scan; fi
    rm -rf saved
}"#;

/// The compaction merges the newer SSTables, and leaves the one with `order:` unread.
const COMPACT: Case = Case {
    setup: "head -n 600 ../rows | beach load; beach compact --from a
        beach put secret 1; beach put tide high; beach put tide low; beach flush
        beach del secret; beach flush",
    command: "beach compact --erase-history",
    is_done: "beach check s",
    recover: "saved s; beach rewind --from secret --to-seq 602
        beach-manifest --history | grep -o 'flush, job [0-9]*'",
    // A full disk takes the history, and a finished compaction is meant to erase it.
    exception: r#"[ "$(beach scan --count)" = 601 ] &&
        { [ -n "$BEACH_STATUS" ] || ! beach-sstDump --entries | grep -q secret; }"#,
};

/// The limits are so low that the undo's first batch ends its ten minutes.
const UNDO: Case = Case {
    setup: "head -n 1100 ../rows | beach load; beach compact --erase-history; beach config old-logs=8K memtable=16K
        beach del --prefix order: 2>&1 | tail -n 1 > undo.sh",
    // After a finished undo, the store may be unable to prove that nothing is left to do.
    command: "sh undo.sh || { [ $? = 6 ] && [ $(beach scan --count) = 1100 ]; }",
    is_done: "[ $(beach scan --count) = 1100 ]",
    // Once keys are back, the store's own upkeep may drop the deleted values at any time.
    recover: "beach exists order:00000 > /dev/null && beach compact --erase-history > /dev/null
        sh undo.sh; saved s",
    exception: "false",
};

const BACKUP: Case = Case {
    setup: "head -n 600 ../rows | beach load; beach compact --erase-history; beach backup b
        rm b/LOCK; beach backup b; rm b/LOCK; beach put tide low",
    command: "beach backup b --keep 1",
    is_done: "beach --db ../restored$$ restore b",
    recover: "for it in b/2*; do beach --db new restore $it > /dev/null && beach --db new scan; rm -rf new; done",
    exception: "false",
};

const RESTORE: Case = Case {
    setup: "head -n 600 ../rows | beach load; beach backup b; rm -r s",
    // A restore is not repeated once the store exists, so the put gives each restart some work.
    command: "[ -e s/CURRENT ] || beach restore b && beach put tide low",
    is_done: "beach check s",
    recover: "beach restore b > /dev/null; beach scan; saved b/2* | sed 's/^/backup /'",
    exception: "false",
};

const REPAIR: Case = Case {
    setup: "head -n 600 ../rows | beach load; beach flush
        printf sand | dd of=$(ls s/*.sst) bs=1 seek=100 conv=notrunc",
    command: "rm -f new/CURRENT; rm -rf new; beach repair -o new",
    is_done: "beach check new",
    recover: "saved s",
    exception: "false",
};

impl Case {
    /// Writes the scripts, and builds the starting contents in the directory `start`.
    fn prepare(&self) -> TestDir {
        let place = prepared(&format!("mkdir start; cd start; {}", self.setup));
        place.file("command.sh", format!("export BEACH_DB=s; {{ {}\n}} >&2", self.command));
        let copy = "rm -rf ../copy; cp -a . ../copy; cd ../copy || exit";
        let recover = format!("{PRELUDE}\n{copy}\n{{ {}\n}} 2> /dev/null | sort -u", self.recover);
        place.file("recover.sh", recover);
        place.file("kept.sh", "! sh ../recover.sh | LC_ALL=C comm -23 ../before - | grep .");
        let repaired = "[ ! -e new/CURRENT ] || beach check new || exit";
        let check = format!("{PRELUDE}\n{repaired}\nsh ../kept.sh || {{ {}\n}}", self.exception);
        place.file("check.sh", check);
        shell(&place, "cd start; sh ../recover.sh > ../before; [ $(wc -l < ../before) -ge 600 ]")
            .expect(0);
        place
    }

    fn survives(&self, crash_test: &str) {
        if !has(Need::Strace, "strace -f -o /dev/null true") {
            return;
        }
        let scripts = "--setup 'cp -a ../start/. .' --check 'sh ../check.sh' -- sh ../command.sh";
        let line = format!("beach-crash {crash_test} --dir work {scripts} >&2");
        shell(&self.prepare(), &line).expect(0);
    }

    fn survives_corruption(&self) {
        let place = self.prepare();
        let tables = shell(&place, "cd start; find . -name '*.sst'").expect(0);
        assert!(!tables.text().is_empty());
        let place_count = by_tier(2, 16);

        for table in tables.text().lines() {
            for index in 0..place_count {
                shell(&place, "rm -rf work; cp -a start work").expect(0);
                let path = place.path("work").join(table);
                let mut bytes = fs::read(&path).expect("an SSTable");
                let offset = 8 + (bytes.len() - 12) * index / place_count;
                bytes[offset..offset + 4].copy_from_slice(b"dune");
                fs::write(&path, bytes).expect("an SSTable");

                shell(&place, "cd work; sh ../recover.sh > ../before").expect(0);
                let script =
                    format!("cd work; sh ../command.sh && {} || sh ../kept.sh", self.is_done);
                let ran = shell(&place, &script);
                assert_eq!(ran.code, 0, "{table}@{offset}: lost {:.200}\n{}", ran.text(), ran.err);
            }
        }
    }
}

macro_rules! cases {
    ($($name:ident: $case:expr),*) => {$(
        mod $name {
            use super::*;

            #[test]
            #[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
            fn a_kill_leaves_the_way_back() {
                $case.survives("run --cycles 1");
            }

            #[test]
            #[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
            fn a_full_disk_leaves_the_way_back() {
                $case.survives("disk-full");
            }

            #[test]
            fn a_corrupt_block_leaves_the_way_back() {
                $case.survives_corruption();
            }
        }
    )*};
}

cases!(compact: COMPACT, undo: UNDO, backup: BACKUP, restore: RESTORE, repair: REPAIR);

/// A kill before the file's truncation would leave the end of the old text after the store's path.
#[test]
fn a_backup_never_shortens_the_lock_file_of_its_directory() {
    let place = TestDir::with(&[("tide", "low")]);
    let store = place.db().canonicalize().expect("a path");
    fs::create_dir(place.path("b")).expect("a directory");
    let longest = format!("{}\n{}", u32::MAX, store.display());
    let lock = place.file("b/LOCK", &longest);

    place.run(["backup".as_ref(), place.path("b").as_os_str()]).expect(0);
    assert_eq!(fs::read(lock).expect("the file").len(), longest.len());
}
