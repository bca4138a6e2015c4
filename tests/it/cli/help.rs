//! The layout of the help of all five programs, and the command `help`.

use crate::support::process::Command;
use crate::support::{RunResult, TestDir, bare};

/// Returns the output of a command line, which starts with the program's name, at this width.
pub(crate) fn output(words: &[&str], columns: &str) -> String {
    let ran = RunResult::of(Command::new(words[0]).args(&words[1..]).env("COLUMNS", columns));
    ran.expect(0).quietly().text().to_owned()
}

/// Returns the names of the commands that the output of `--help` lists.
pub(crate) fn listed_commands(help: &str) -> Vec<&str> {
    let ends = ["Arguments:", "Options:", "Other programs:", "Global options:"];
    let lines = help.lines().skip_while(|line| !line.starts_with("Usage:"));
    let lines = lines.take_while(|line| !ends.contains(line));
    // The continuation lines of a description are indented further.
    let names = lines.filter_map(|line| line.strip_prefix("  ")?.split(' ').next());
    names.filter(|name| !name.is_empty()).collect()
}

fn help(line: &str) -> String {
    output(&line.split(' ').collect::<Vec<_>>(), "80")
}

#[track_caller]
fn assert_in_order(text: &str, parts: &[&str]) {
    let mut rest = text;
    for part in parts {
        rest = rest.split_once(part).unwrap_or_else(|| panic!("{part:?} is not next in\n{text}")).1;
    }
}

#[test]
fn every_program_describes_itself_first_and_has_a_help_command() {
    for (name, command, start) in [
        ("beach", "put", "An LSM key-value store"),
        ("beach-walDump", "salvage", "Show the operations"),
        ("beach-sstDump", "doctor", "Show an SSTable"),
        ("beach-manifest", "lsm", "Show a manifest"),
        ("beach-crash", "run", "Crash-test your own program"),
    ] {
        let text = help(&format!("{name} --help"));
        assert!(text.starts_with(start), "{text}");
        assert_in_order(&text, &["\nUsage:", "\nGlobal options:", "\nExamples:", "\nExit status:"]);
        assert_eq!(help(&format!("{name} help")), text);
        let text = help(&format!("{name} {command} --help"));
        assert_eq!(help(&format!("{name} help {command}")), text);
    }
    assert_eq!(help("beach help wal"), help("beach wal --help"));
    assert!(help("beach help sst doctor").contains("Usage: beach sst doctor"));
}

/// The dump programs accept the paths of a command only after its name.
#[test]
fn the_usage_of_a_dump_program_has_no_path_before_the_command() {
    for program in ["beach-walDump", "beach-sstDump", "beach-manifest"] {
        let text = help(&format!("{program} --help"));
        let usage = text.lines().find(|line| line.contains("<COMMAND>")).expect("a usage line");
        assert!(!usage.contains("FILE"), "{usage}");
    }
}

#[test]
fn commands_are_grouped_and_the_other_programs_are_named() {
    let groups = ["\nData:\n  put ", "\nImport and export:", "\nInspect:", "\nBack up and repair:"];
    let programs =
        ["\n  beach-walDump", "\n  beach-sstDump", "\n  beach-manifest", "\n  beach-crash"];
    assert_in_order(
        &help("beach --help"),
        &[&groups[..], &["\nBuild a tree:\n  flush ", "\nLearn:"], &programs].concat(),
    );
    let crash = ["\nTests:\n  run ", "\n  power ", "\nCampaigns that test the engine:\n  faults "];
    assert_in_order(&help("beach-crash --help"), &crash);
    let short = help("beach-crash -h");
    assert_eq!(listed_commands(&short), ["run", "power", "disk-full", "fsync-fails"]);
}

#[test]
fn the_short_help_of_an_everyday_command_fits_one_screen() {
    for name in "put get del scan exists ttl expire rename incr dump check backup".split(' ') {
        let text = help(&format!("beach {name} -h"));
        assert!(text.lines().count() <= 24 && text.contains("\nExamples"), "{text}");
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
    }
}

/// Adds the help pages of a command and its subcommands, with their command lines.
fn collect_pages(command: &str, pages: &mut Vec<(String, String)>) {
    let long = help(&format!("{command} --help"));
    for name in listed_commands(&long).into_iter().filter(|name| *name != "help") {
        collect_pages(&format!("{command} {name}"), pages);
    }
    pages.push((format!("{command} -h"), help(&format!("{command} -h"))));
    pages.push((format!("{command} --help"), long));
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_help_page_fits_80_columns() {
    let mut pages = Vec::new();
    for program in ["beach", "beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"] {
        collect_pages(program, &mut pages);
    }

    let mut wide = Vec::new();
    for (command, page) in &pages {
        let lines = page.lines().filter(|line| line.chars().count() > 80);
        wide.extend(lines.map(|line| format!("{command}: {line}")));
    }
    assert!(wide.is_empty() && pages.len() > 150, "{} pages: {wide:#?}", pages.len());
}

#[test]
fn a_command_names_only_the_global_options_that_apply_but_accepts_all() {
    let (flush, get) = (help("beach flush --help"), help("beach get --help"));
    assert!(flush.contains("--wait") && !flush.contains("--decode"), "{flush}");
    assert!(get.contains("--decode") && !get.contains("--old-logs"), "{get}");
    assert!(!get.contains("Print NDJSON") && help("beach --help").contains("Print NDJSON"));
    TestDir::with(&[("k", "v")]).run(["flush", "--decode-keys", "json", "--enc", "hex"]).expect(0);
}

#[test]
fn a_dump_program_still_reads_a_store_named_help() {
    let place = TestDir::with(&[("tide", "low")]);
    std::fs::rename(place.db(), place.path("help")).expect("renamed");
    let ran = RunResult::of(Command::new("beach-walDump").arg("help").current_dir(place.root()));
    assert!(ran.expect(0).text().contains("tide"));
}

/// An empty `BEACH_DB` names no store either, and options alone are no command.
#[test]
fn beach_without_a_command_or_a_store_prints_one_screen() {
    let ran = RunResult::of(&mut bare()).expect(2).prints("");
    let screen = &ran.err;
    assert!(screen.lines().count() <= 23, "{screen}");
    assert!(screen.lines().all(|line| line.len() <= 80), "{screen}");
    let everyday = [" put ", " get ", " del ", " scan "];
    let programs = ["beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"];
    let rest = ["beach tour", "beach play", "beach --help"];
    assert_in_order(screen, &[&everyday[..], &programs, &rest].concat());

    assert_eq!(RunResult::of(bare().env("BEACH_DB", "")).expect(2).err, *screen);
    assert_eq!(RunResult::of(bare().arg("-q")).expect(2).err, *screen);

    let place = TestDir::with(&[("tide", "low")]);
    let mut script = bare();
    script.env("BEACH_DB", place.db()).write_stdin("get tide\n");
    RunResult::of(&mut script).expect(0).prints("low\n");
}

#[test]
fn only_the_long_help_of_a_reading_command_describes_the_options_for_rocksdb() {
    for option in ["--merge-operator", "--merge-delimiter", "--trust-comparator"] {
        assert_in_order(&help("beach scan --help"), &["for other engines' stores:", option]);
        for line in ["beach --help", "beach -h", "beach scan -h", "beach put --help"] {
            assert!(!help(line).contains(option), "{line}: {option}");
        }
    }
}

#[test]
fn the_guesses_of_a_newcomer_lead_to_the_right_command() {
    RunResult::of(bare().arg("crash")).expect(2).stderr_has("beach-crash run");

    let place = TestDir::with(&[("tide", "low")]);
    let ran = place.run(["explain", "tide"]).expect(2).stderr_has("explain get KEY");
    assert!(!ran.err.contains("has no effect"), "{}", ran.err);

    place.run(["flush"]).expect(0);
    assert!(place.run(["lsm"]).expect(0).text().contains("\nof raw: file bytes per byte"));
}

#[test]
fn the_short_help_of_a_program_fits_thirty_lines() {
    for (program, first_use) in [("beach", "put KEY VALUE"), ("beach-crash", "  run ")] {
        let text = output(&[program, "-h"], "80");
        assert!(text.lines().count() <= 30, "{text}");
        assert!(text.lines().take(8).any(|line| line.contains(first_use)), "{text}");
    }
}

#[test]
fn the_options_for_few_users_stand_last_and_only_in_the_long_help() {
    let mut cases = vec![("scan", "--records"), ("find", "--records"), ("diff", "--allow-stale")];
    if cfg!(feature = "server") {
        cases.push(("serve", "--peer-advertise <"));
    }
    for (command, option) in cases {
        assert!(!help(&format!("beach {command} -h")).contains(option), "{command}");
        let text = help(&format!("beach {command} --help"));
        let (_, last) = text.split_once("\nOptions for ").expect("a heading");
        assert!(last.contains(option) && !last.contains("CSV, TSV and JSON"), "{text}");
    }
}

#[test]
fn a_wrong_guess_gets_the_commands_own_options_and_no_misleading_tip() {
    let place = crate::support::TestDir::new();
    for (line, wanted, unwanted) in [
        ("put a b --nx", "--if-absent", "--db"),
        ("set k v EX 60", "--ttl", "quote"),
        ("scan -n 1", "--limit", "-- -n"),
        ("list -k", "--keys-only", "-- -k"),
        ("flushall", "flushall", "'flush'"),
        ("compaction", "compaction", "completions"),
    ] {
        let err = place.run(line.split(' ')).expect(2).err;
        let tips = err.split("Usage:").next().unwrap_or_default();
        assert!(tips.contains(wanted) && !tips.contains(unwanted), "{err}");
    }
}
