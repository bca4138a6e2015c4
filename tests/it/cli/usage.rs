//! `--version`, shell completions, manual pages and usage errors.

use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{RunResult, bare};

fn run(words: &[&str]) -> RunResult {
    RunResult::of(bare().args(words))
}

/// `--version` prints the versions of the program and of the store format.
#[test]
fn the_version_lists_the_formats() {
    let ran = run(&["--version"]).expect(0).quietly();
    let program = env!("CARGO_PKG_VERSION");
    let format = beachdb::FORMAT_VERSION;
    let formats = format!("writes 3, or {format} with Zstandard; reads 1 to {format}");
    ran.prints(format!("beach {program} (store format: {formats})\n"));
}

/// The completions for each shell list the commands, and bash can parse its script.
#[test]
fn completions_and_manual_pages_are_generated() {
    for shell in ["bash", "zsh", "fish"] {
        let ran = run(&["completions", shell]).expect(0).quietly();
        assert!(["put", "scan", "tour"].iter().all(|verb| ran.text().contains(verb)), "{shell}");
    }
    if has(Need::Bash, "bash --version") {
        let script = run(&["completions", "bash"]).bytes;
        let mut shell = Command::new("bash");
        RunResult::of(shell.args(["-n", "/dev/stdin"]).write_stdin(script)).expect(0).quietly();
    }

    // zsh reads only one `#compdef` line per file, so that line must list all five programs.
    let script = run(&["completions", "zsh"]).expect(0);
    assert!(
        script
            .text()
            .starts_with("#compdef beach beach-walDump beach-sstDump beach-manifest beach-crash\n")
    );
    assert_eq!(script.text().matches("#compdef").count(), 1);
    run(&["completions", "dos"]).expect(2);

    for page in [&["man"][..], &["man", "scan"]] {
        let ran = run(page).expect(0).quietly();
        assert!(ran.text().contains(".TH") && ran.text().contains("beach"));
        assert!(ran.text().contains("\n.SH EXAMPLES\n.nf\n") && ran.text().contains("EXIT STATUS"));
    }
    let put = run(&["man", "put"]).expect(0);
    assert!(put.text().contains(".SH SYNOPSIS\nbeach put [OPTIONS] <KEY>"), "{}", put.text());
    run(&["man", "nope"]).expect(2).stderr_has("nope");

    let dir = tempfile::tempdir().expect("a directory");
    let pages = dir.path().join("man1");
    run(&["man", "--dir", pages.to_str().expect("text")]).expect(0).stderr_has("manual pages");
    let alias = std::fs::read_to_string(pages.join("beach-set.1")).expect("a page");
    assert_eq!(alias, ".so man1/beach-put.1\n");
    let manifest = std::fs::read_to_string(pages.join("beach-manifest.1")).expect("a page");
    assert!(manifest.contains("summarize"), "`beach manifest` has replaced the program's page");
    for name in ["beach", "beach-put", "beach-cluster-status", "beach-walDump", "beach-sstDump-at"]
    {
        let page = std::fs::read_to_string(pages.join(name.to_owned() + ".1")).expect(name);
        assert!(page.contains("\n.SH EXAMPLES\n") && page.contains("EXIT STATUS"), "{name}");
    }
}

/// Each usage error exits with status 2, with a hint on standard error and nothing on standard
/// output.
#[test]
fn a_usage_error_exits_with_2_and_prints_no_output() {
    for line in [
        &[][..],
        &["nonsense"],
        &["--db", "x"],
        &["--db", "x", "put", "k"],
        &["--db", "x", "put", "k", "v", "w"],
        &["--db", "x", "get", "--no-such", "k"],
        &["--db", "x", "--wait", "soon", "get", "k"],
        &["--db", "x", "--color", "blue", "get", "k"],
        &["--db", "x", "apply", "--batch", "-1"],
    ] {
        let ran = run(line).expect(2).prints("");
        assert!(!ran.err.is_empty(), "{line:?}");
    }
}
