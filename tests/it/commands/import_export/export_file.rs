//! `dump -o FILE` replaces its file only with a complete dump.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, symlink};

use crate::support::process::Command;
use crate::support::{RunResult, TestDir};

fn shell(place: &TestDir, script: &str) -> RunResult {
    let mut shell = Command::new("sh");
    RunResult::of(shell.args(["-c", script]).current_dir(place.path("")).env("BEACH_DB", "db"))
}

fn names(place: &TestDir) -> String {
    shell(place, "echo $(ls -A)").expect(0).text().trim().to_owned()
}

#[test]
fn a_file_gets_the_same_bytes_as_standard_output() {
    let place = TestDir::with(&[("city", "Zürich"), ("sum", "=1+1")]);
    place.run(["--in", "users", "put", "ada", "1", "--ttl", "1h"]).expect(0);
    for format in ["ndjson", "tsv", "csv --bom"] {
        let piped = shell(&place, &format!("beach dump --format {format}")).expect(0).bytes;
        shell(&place, &format!("beach dump --format {format} -o out")).expect(0).prints("");
        assert_eq!(fs::read(place.path("out")).expect("a file"), piped, "{format}");
        shell(&place, &format!("beach dump --format {format} -o -")).expect(0).prints(piped);
    }
    let summary = shell(&place, "beach --json dump -o out").expect(0);
    crate::cli::schema::assert_valid("dump", summary.text());
    assert_eq!(summary.objects()[0]["records"], 3);
    assert_eq!(names(&place), "db out");
}

/// One dump exceeds the limit on the size of files, and another meets a corrupt block.
#[test]
fn a_failed_dump_leaves_the_earlier_file_and_nothing_else() {
    let place = TestDir::new();
    let rows: String = (0..5000).map(|n| format!("key{n:05}\tvalue {n}\n")).collect();
    place.feed(&["load", "--sorted", "-"], rows).expect(0);
    place.file("out", "earlier");
    shell(&place, "ulimit -f 20; beach dump -o out").expect(5).stderr_has("could not write out: ");
    let corrupt = "for f in db/*.sst; do echo bad | dd of=$f bs=1 seek=9000 conv=notrunc; done";
    shell(&place, corrupt).expect(0);
    shell(&place, "beach dump -o out").expect(3);
    shell(&place, "beach dump -o new").expect(3);
    assert_eq!(fs::read(place.path("out")).expect("a file"), b"earlier");
    assert_eq!(names(&place), "db out");
}

#[test]
fn a_dump_cannot_replace_a_file_of_its_store() {
    let place = TestDir::with(&[("a", "1")]);
    symlink("db/CURRENT", place.path("link")).expect("a link");
    let before = place.file_states();
    for path in ["db/CURRENT", "./db/../db/000009.sst", "link"] {
        let ran = shell(&place, &format!("beach dump -o {path}"));
        ran.expect(2).stderr_has("is in the store's directory");
    }
    assert_eq!(place.file_states(), before);
}

#[test]
fn links_pipes_and_permissions_are_kept() {
    let place = TestDir::with(&[("a", "1")]);
    let dump = place.run(["dump"]).expect(0).bytes;
    let real = place.file("real", "earlier");
    fs::set_permissions(&real, Permissions::from_mode(0o640)).expect("permissions");
    symlink("real", place.path("link")).expect("a link");
    shell(&place, "beach dump -o link && test -L link && cat real").expect(0).prints(&dump);
    assert_eq!(real.metadata().expect("a file").permissions().mode() & 0o777, 0o640);
    let script = "mkfifo pipe; cat pipe & beach dump -o pipe; wait; test -p pipe";
    shell(&place, script).expect(0).prints(&dump);
}
