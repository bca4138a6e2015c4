//! `repair --with` fills the losses of a corrupt store from backups and retained WALs.

use std::fs;
use std::path::PathBuf;

use crate::cli::schema::assert_valid;
use crate::commands::{prepared, shell};
use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare, operation};

impl TestDir {
    fn run_script(&self, options: &[&str], lines: &str) {
        self.feed(options, lines).expect(0);
    }

    /// Copies a new backup to another directory, which shares no files with the store.
    fn back_up_elsewhere(&self) {
        RunResult::of(self.beach().arg("backup").arg(self.path("near"))).expect(0);
        let mut copy = Command::new("cp");
        RunResult::of(copy.arg("-R").arg(self.path("near")).arg(self.path("far"))).expect(0);
    }

    fn newest(&self, extension: &str) -> PathBuf {
        let files = self.file_states().into_keys();
        files
            .filter(|path| path.extension().is_some_and(|it| it == extension))
            .max()
            .expect("a file")
    }

    fn overwrite(&self, extension: &str, find: impl Fn(&[u8]) -> usize) {
        let path = self.newest(extension);
        let mut bytes = fs::read(&path).expect("a file");
        let at = find(&bytes);
        bytes[at..at + 4].copy_from_slice(b"sand");
        fs::write(path, bytes).expect("a file");
    }

    /// Repairs the store into `name`. Returns the report, and the dump of the copy.
    fn repair_into(&self, name: &str, words: &[&str]) -> (RunResult, String) {
        let mut command = self.beach();
        command.current_dir(self.path("")).args(["repair", "--json", "-o", name]).args(words);
        let report = RunResult::of(&mut command);
        assert_valid("repair", report.text());
        let dump = RunResult::of(bare().arg("dump").arg(self.path(name))).expect(0);
        (report, dump.text().to_owned())
    }
}

const ORDERS: &str = "use orders\nput a 1 --ttl 1h\nput b 2\nput c 3\nuse users\nput ada admin\n";

fn keys_of(report: &RunResult, kind: &str) -> Vec<String> {
    let objects = report.objects().into_iter().filter(|it| it["t"] == kind);
    objects.map(|it| it["key"].as_str().expect("a key").to_owned()).collect()
}

/// The lost block holds the keyspace names too. No WAL is retained, and writes follow the backup.
#[test]
fn an_sstable_that_a_backup_has_intact_is_recovered_exactly() {
    for is_missing in [false, true] {
        let place = TestDir::new();
        place.run_script(&["--old-logs", "0"], &format!("{ORDERS}use default\ncompact\n"));
        place.back_up_elsewhere();
        place.run_script(&["--old-logs", "0"], "use orders\ndel b\nput d 4\n");
        let expected = place.run(["dump"]);
        if is_missing {
            fs::remove_file(place.newest("sst")).expect("an SSTable");
        } else {
            place.overwrite("sst", |_| 8);
        }
        let (report, dump) = place.repair_into("saved", &["--with", "far"]);
        report.expect(0);
        assert_eq!(dump, expected.text());
    }
}

/// The SSTable is newer than the backup, and the retained WAL has the writes in between.
#[test]
fn a_backup_and_the_retained_wals_together_recover_a_newer_sstable() {
    let place = TestDir::new();
    place.run_script(&[], &format!("{ORDERS}use default\ncompact\n"));
    place.back_up_elsewhere();
    place.run_script(&[], "use orders\ndel b\nput c 30\nput d 4\ncompact\n");
    let expected = place.run(["dump"]);
    place.overwrite("sst", |_| 8);
    let (report, dump) = place.repair_into("saved", &["--with", "far"]);
    assert_eq!(dump, expected.text());
    let report = report.expect(0);
    assert!(report.text().contains(r#""t":"recovered""#));
    assert!(!report.text().contains("may reappear"), "{}", report.text());
}

/// The delete of `b` survives nowhere. The repair cannot know about it, so it must list the key.
#[test]
fn a_value_that_may_have_been_deleted_is_listed_or_left_out() {
    let place = TestDir::new();
    place.run_script(&["--old-logs", "0"], &format!("{ORDERS}flush\n"));
    place.back_up_elsewhere();
    place.run_script(&["--old-logs", "0"], "use orders\ndel b\nuse default\ncompact\n");
    fs::remove_file(place.newest("sst")).expect("an SSTable");
    let (report, dump) = place.repair_into("saved", &["--with", "far"]);
    assert_eq!(keys_of(&report.expect(6), "older"), ["a", "b", "c", "ada"]);
    assert!(dump.contains(r#""keyspace":"orders","key":"a","value":"1","expires_ms""#), "{dump}");
    let (report, dump) = place.repair_into("strict", &["--leave-out-older", "--with", "far"]);
    assert_eq!(keys_of(&report.expect(6), "older").len(), 4);
    assert!(!dump.contains("entry"), "{dump}");
}

/// The lost record has a put and a delete, and the backup was made after it.
#[test]
fn a_lost_wal_record_is_recovered_from_a_later_backup() {
    let place = TestDir::with(&[("gone", "1"), ("kept", "1")]);
    let batch = operation("birch", "2") + r#"{"op":"del","key":"gone"}"#;
    place.feed(&["apply", "--batch", "0"], batch).expect(0);
    place.run_script(&[], "put cedar 3\n");
    place.back_up_elsewhere();
    place.run_script(&[], "put kept 2\ndel cedar\n");
    let expected = place.run(["dump"]);
    place.overwrite("wal", |bytes| bytes.windows(5).position(|it| it == b"birch").expect("a key"));
    let (report, dump) = place.repair_into("saved", &["--with", "far"]);
    assert_eq!(dump, expected.text());
    let summary = report.expect(0).objects().pop().expect("a summary");
    assert_eq!([&summary["restored"], &summary["deleted"], &summary["recovered"]], [1, 1, 1]);
}

/// The retained WAL has the keys of the corrupt block, until the test removes it.
#[test]
fn a_rescue_says_what_a_backup_and_the_original_can_still_do() {
    let corrupt = "printf sandsand | dd of=$(ls s/*.sst) bs=1 seek=100 conv=notrunc";
    let place = prepared(&format!("beach load rows; beach flush; {corrupt}"));
    let found = shell(&place, "beach find order:00001 --json").expect(3);
    assert_eq!(found.of_kind("found")[0]["fate"], "unknown");

    let plan = shell(&place, "beach repair").expect(0);
    assert!(!plan.text().contains("--with"), "{}", plan.text());
    let plan = shell(&place, "rm s/*.old; beach repair").expect(6);
    assert!(plan.text().contains("could reduce the losses; add --with DIR"), "{}", plan.text());

    shell(&place, "beach repair --with").expect(2);
    let copied = shell(&place, "beach repair -o new").expect(6);
    copied.stderr_has("beach --db s rewind KEY --to-seq N | beach --db new apply");
}
