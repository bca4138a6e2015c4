//! A file gets the same verdict from `check` and from its dump, whether the file or its store is given.

use std::fs;
use std::io::{BufRead, BufReader};
use std::process::Stdio;

use crate::commands::{prepared, shell};
use crate::stores::history::Dice;
use crate::support::{TestDir, by_tier, copy_dir};

/// Fills `$BEACH_DB` with two retained WALs, two SSTables and a live WAL.
const USE: &str = "for round in 1 2 3; do
    seq -f \"put --in users key$round:%g $BEACH_DB\" 20 | beach -q
    [ $round = 3 ] || beach flush
done";

/// The part of a name that each kind of file has, and the command that dumps such a file.
const KINDS: [(&str, &str); 4] = [
    (".wal", "beach-walDump"),
    (".old", "beach-walDump --old"),
    (".sst", "beach-sstDump"),
    ("MANIFEST", "beach-manifest"),
];

fn files_of_kind(place: &TestDir, dir: &str, kind: &str) -> Vec<String> {
    let entries = fs::read_dir(place.path(dir)).expect("a directory");
    let names = entries.map(|it| it.expect("an entry").file_name().into_string().expect("text"));
    let mut names: Vec<_> = names.filter(|it| it.ends_with(kind) || it.starts_with(kind)).collect();
    names.sort();
    names
}

#[test]
fn the_dumps_and_check_agree_on_a_truncated_removed_or_swapped_file() {
    let place = prepared(&format!("BEACH_DB=used; {USE}; BEACH_DB=another; {USE}"));
    for seed in 0..by_tier(2, 40) {
        let mut dice = Dice::new(seed, 0);
        for ((kind, dump), fault) in
            KINDS.iter().flat_map(|it| ["cut", "remove", "swap"].map(|fault| (it, fault)))
        {
            let _ = fs::remove_dir_all(place.path("s"));
            copy_dir(&place.path("used"), &place.path("s"));
            let names = files_of_kind(&place, "s", kind);
            let name = &names[dice.below(names.len() as u64) as usize];
            let path = place.path("s").join(name);

            let bytes = fs::read(&path).expect("a file");
            let used_size = bytes.iter().rposition(|byte| *byte != 0).expect("content");
            let size = dice.below(used_size as u64 / 2) as usize;
            match fault {
                "cut" => fs::write(&path, &bytes[..size]),
                "remove" => fs::remove_file(&path),
                _ => fs::copy(place.path("another").join(name), &path).map(drop),
            }
            .expect("a change");

            let check = shell(&place, "beach check");
            let is_corrupt = check.code == 3 || check.text().contains("BW015");
            let context = format!("seed {seed}, {fault} {name} at {size}: {}", check.text());
            // The store does not need a retained WAL, so only a truncated one is corrupt.
            assert_eq!(is_corrupt, *kind != ".old" || fault == "cut", "{context}");

            let mut lines = vec![format!("{dump} s"), format!("{dump} --pretty s")];
            if fault != "remove" {
                lines.push(format!("{dump} s/{name}"));
            }
            if *kind != ".old" {
                lines.push("beach-manifest check s".to_owned());
            }
            if *kind == "MANIFEST" {
                lines.extend(["beach-walDump s", "beach-sstDump --pretty s"].map(str::to_owned));
            }
            for line in lines {
                let ran = shell(&place, &line);
                // A pipe gets a verdict for each file, and a terminal gets one for all of them.
                let has_one_verdict = line.contains("--pretty");
                let says_intact =
                    ran.code == 0 || (has_one_verdict && ran.text().contains("no corruption"));
                assert_eq!(!says_intact, is_corrupt, "{line}: {}{}{context}", ran.text(), ran.err);
            }
        }
    }
}

/// The writer is killed at some point after a seeded number of its commands. Long keys make it roll
/// its manifest over.
#[test]
fn no_dump_finds_corruption_after_a_kill() {
    let place = TestDir::new();
    let round = |number| format!("put {number:03000} v\nincr count\nflush\n");
    let script = place.file("script", (0..400).map(round).collect::<String>());
    let mut dice = Dice::new(1, 0);
    for _ in 0..by_tier(4, 60) {
        let mut command = place.beach();
        command.arg("-q").stdin(fs::File::open(&script).expect("a file")).stdout(Stdio::piped());
        let mut writer = command.spawn().expect("the program");
        let output = BufReader::new(writer.stdout.take().expect("its output"));
        let mut counts = output.lines();
        counts.nth(dice.below(12) as usize).expect("a count").expect("text");
        writer.signal(rustix::process::Signal::KILL);
        writer.wait().expect("its end");

        let dumps = format!(
            "cd '{}'; beach --db . check; beach-manifest check .; beach-manifest --history .
            beach-walDump --old .; beach-sstDump .
            beach-walDump *.wal; beach-manifest MANIFEST-*",
            place.db().display()
        );
        shell(&place, &dumps).expect(0);
    }
}

/// Each command leaves a file as a kill does at one step of its creation.
#[test]
fn an_unfinished_wal_or_manifest_is_corrupt_only_if_the_store_uses_it() {
    let starts = [
        ("beach-walDump", "000090.wal", "*.wal", ": >"),
        ("beach-walDump", "000090.wal", "*.wal", "head -c 16384 /dev/zero >"),
        ("beach-manifest", "MANIFEST-000090", "MANIFEST-*", ": >"),
        ("beach-manifest", "MANIFEST-000090", "MANIFEST-*", "head -c 64 manifest >"),
        ("beach-manifest", "MANIFEST-000090", "MANIFEST-*", "head -c 100 manifest >"),
    ];
    for (dump, name, all, write) in starts {
        let place = prepared(&format!("beach put a 1; cp s/MANIFEST-* manifest; {write} s/{name}"));
        for view in ["", "--pretty", "--json"] {
            let ran = shell(&place, &format!("{dump} {view} s/{all}")).expect(0);
            assert!(ran.err.contains(&format!("{name} holds no data")), "{}", ran.err);
        }

        // Outside its store, the file may just as well have lost its content.
        shell(&place, &format!("mkdir copy; mv s/{name} copy; {dump} copy/{name}")).expect(3);
        shell(&place, &format!("{write} $(ls s/{all}); {dump} s/{all}")).expect(3);
    }
}

#[test]
fn an_interrupted_creation_is_no_corruption() {
    let place = prepared("mkdir s; touch s/LOCK s/000001.wal s/MANIFEST-000002");
    for program in ["beach check --db", "beach-walDump", "beach-sstDump", "beach-manifest"] {
        let ran = shell(&place, &format!("{program} s")).expect(5);
        assert!(ran.err.contains("its creation was interrupted"), "{program}: {}", ran.err);
    }
    shell(&place, "beach-walDump s/*.wal; beach-manifest s/MANIFEST-*").expect(0);
}

/// The store has the header of a manifest that a killed writer never made current.
#[test]
fn the_history_leaves_out_the_manifest_of_an_interrupted_rollover() {
    let place = prepared(
        "beach put a 1
        until [ $(ls s/MANIFEST-* | wc -l) = 2 ]; do beach put $(printf %03000d $((n += 1))) v; beach flush; done
        current=$(ls s/MANIFEST-* | tail -n 1)
        head -c 64 $current > s/MANIFEST-$(printf %06d $(expr ${current#*-} - 1))",
    );
    for command in ["check", "--history", "--last 2", "summarize", "lsm"] {
        shell(&place, &format!("beach-manifest {command} s")).expect(0);
    }
    shell(&place, "beach-manifest s/MANIFEST-*").expect(0);

    // The oldest manifest was current once, so the loss of its edits is corruption.
    let truncate = "oldest=$(ls s/MANIFEST-* | head -n 1); : > $oldest; beach-manifest $oldest";
    shell(&place, truncate).expect(3);
}

#[test]
fn without_a_manifest_find_makes_no_claim_about_reads() {
    let place = prepared(
        "beach put apple 1; beach flush; beach put apple 2; beach flush; beach put apple 3
        rm s/CURRENT s/MANIFEST-*",
    );
    let found = shell(&place, "beach find --json apple").expect(3);
    crate::cli::schema::assert_valid("find", found.text());
    assert_eq!(found.text().matches(r#""fate":"unknown""#).count(), 3, "{}", found.text());
    assert!(!found.text().contains("returned"), "{}", found.text());
    assert!(shell(&place, "beach find --pretty apple").text().ends_with("3 versions of 1 key\n"));
    assert!(!shell(&place, "beach du").text().contains("leftovers"));
}
