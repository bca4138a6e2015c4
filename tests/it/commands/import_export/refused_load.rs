//! A refused `load` stores nothing of a regular file, and exactly the earlier records of a pipe.

use crate::commands::{prepared, shell, with_mounts};
use crate::support::process::Command;
use crate::support::skips::Need;
use crate::support::{RunResult, TestDir};

/// Several batches and a part of another.
fn valid_rows() -> String {
    (0..2500).map(|number| format!("k{number:05}\tv\n")).collect()
}

/// Lines that the reader, the command and the store refuse, in a load into the keyspace `fruit`.
fn bad_lines() -> [String; 3] {
    let longest_key = "k".repeat(beachdb::KEY_SIZE_MAX);
    ["no tab\n".into(), "k\tv\tkeyspace=other\n".into(), format!("{longest_key}\tv\n")]
}

#[test]
fn a_file_with_a_bad_line_stores_nothing() {
    for bad in bad_lines() {
        let place = TestDir::with(&[("tide", "low")]);
        let file = place.file("rows.tsv", valid_rows() + &bad);
        let ran = RunResult::of(place.beach().args(["--in", "fruit", "load"]).arg(file)).expect(2);
        ran.stderr_has("line 2501: ").stderr_has("nothing was stored");
        let dumped = place.run(["dump", "--format", "csv", "--escapes=no"]).expect(0);
        assert_eq!(dumped.text().lines().skip(1).collect::<Vec<_>>(), ["tide,low,,,,,"]);
    }
}

#[test]
fn a_pipe_stores_the_lines_before_the_bad_one() {
    for bad in bad_lines() {
        let place = TestDir::new();
        let ran = place.feed(&["--in", "fruit", "load"], valid_rows() + &bad + "z\tv\n").expect(2);
        ran.stderr_has("2500 records were stored, so resume at line 2501");
        place.run(["--in", "fruit", "scan"]).expect(0).prints(valid_rows());
    }
}

/// The disk fills up while later batches wait for the thread that commits them.
#[test]
fn a_full_disk_leaves_exactly_the_records_that_the_load_reports() {
    let script = r#"cd "$DIR"; mkdir disk; mount -t tmpfs -o size=2m none disk || exit 77
        export BEACH_DB=disk/s
        head -c 3000000 /dev/urandom | base64 -w 100 | awk '{ printf "%05d\t%s\n", NR, $0 }' > rows
        beach load rows
        count=$(beach scan --count); head -n $count rows > stored
        beach scan | cmp - stored && echo $count"#;
    let Some(ran) = with_mounts(&TestDir::new(), Need::Mount, script) else { return };

    let count: u64 = ran.text().trim().parse().expect(&ran.err);
    assert!((5000..40_000).contains(&count), "{count}");
    ran.stderr_has(&format!("{count} records were stored, so resume at line {}", count + 1));
}

/// A shell may have read the first lines itself.
#[test]
fn a_file_on_standard_input_is_checked_from_its_offset() {
    let place = TestDir::new();
    let load = |text: String| {
        let mut shell = Command::new("sh");
        shell.args([
            "-c",
            r#"{ read -r title; "$0" --db "$1" load; } < "$2""#,
            env!("CARGO_BIN_EXE_beach"),
        ]);
        RunResult::of(shell.arg(place.db()).arg(place.file("rows.tsv", text)))
    };

    load(format!("title\n{}bad\n", valid_rows())).expect(2).stderr_has("nothing was stored");
    assert!(!place.db().exists());
    load(format!("title\n{}", valid_rows())).expect(0);
    place.run(["scan"]).expect(0).prints(valid_rows());
}

/// The first pass asks the store whether it would take a large record.
#[test]
fn the_check_of_a_large_record_does_not_store_it() {
    let place = TestDir::new();
    let large = format!("{}\tv\n", "k".repeat(beachdb::KEY_SIZE_MAX));
    let load = |text: &str| RunResult::of(place.beach().arg("load").arg(place.file("rows", text)));
    load(&format!("{large}bad\n")).expect(2).stderr_has("line 2: ");
    assert!(!place.db().exists());
    load(&large).expect(0);
    place.run(["scan"]).expect(0).prints(large);
}

#[test]
fn the_summary_of_a_scan_is_checked_by_its_count() {
    let scanned = TestDir::with(&[("a", "1"), ("b", "2")]).run(["scan", "--json"]).expect(0);
    TestDir::new().feed(&["load"], scanned.text().repeat(2)).expect(0);
    let (_, rest) = scanned.text().split_once('\n').expect("several lines");
    TestDir::new().feed(&["load"], rest).expect(3).stderr_has("counts 2 records");
}

#[test]
fn a_csv_export_that_met_corruption_ends_with_a_row_that_is_refused() {
    let source = TestDir::new();
    let rows: String = (0..20_000_u64).map(|n| format!("k{n:05}\t{}\n", n * n * n)).collect();
    source.feed(&["load", "--sorted"], rows).expect(0);
    source.corrupt_middle_of_table();

    let export = source.run(["dump", "--format", "csv"]).expect(3);
    assert!(export.text().lines().count() > 1000);
    let copy = TestDir::new();
    let file = copy.file("export.csv", &export.bytes);
    RunResult::of(copy.beach().arg("load").arg(&file)).expect(3).stderr_has("is incomplete");
    RunResult::of(copy.beach().args(["load", "--key", "key"]).arg(&file)).expect(2);
    assert!(!copy.db().exists());
}

#[test]
fn the_advised_command_resumes_a_file_with_a_header() {
    let place = TestDir::new();
    let rows = valid_rows().replace('\t', ",");
    place.file("rows.csv", format!("Our prices\n\nid,price\n{rows},no key\nz,v\n"));
    let load = "beach load --key id --value price";
    let failed = shell(&place, &format!("cat rows.csv | {load}")).expect(2);
    let (_, resume) = failed.err.split_once("through: ").expect("a command");

    let script = format!("sed s/^,/y,/ rows.csv | {} | {load}; beach scan --count", resume.trim());
    shell(&place, &script).expect(0).prints("2502\n").stderr_has("loaded 2 records");
}

#[test]
fn the_output_of_a_failed_scan_is_refused_but_a_selection_loads() {
    let place = prepared(
        "beach load --sorted rows
        beach scan --json | head -n 2 | beach --db first load
        printf sandsand | dd of=$(ls s/*.sst) bs=1 seek=30000 conv=notrunc",
    );
    shell(&place, "beach scan --json | beach --db copy load").expect(3).stderr_has("incomplete");
}

#[test]
fn a_keyspace_name_with_a_hash_sign_is_refused_unless_it_is_a_number() {
    let place = TestDir::new();
    let record = |name: &str| format!(r#"{{"keyspace":"{name}","key":"a","value":"1"}}"#);
    place.feed(&["load"], record("#general")).expect(2);
    place.feed(&["load"], record("#7")).expect(0);
    place.run(["--in", "lost 7", "get", "a"]).expect(0);
}
