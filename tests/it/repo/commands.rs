//! Generates the manual's reference of all commands from the programs' help.
#![allow(clippy::disallowed_methods, reason = "this test writes a page, not a store")]

use std::fs;

use crate::support::process::Command;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

const INTRODUCTION: &str = "# All commands

<!-- `UPDATE_GOLDEN=1 cargo test --test it repo::commands` writes this page. -->

This page has what each command prints for `--help`, without the lines about `--help` itself and the global options.
[`beach`](#beach) lists those options, and the help of a command names the ones that it accepts.
The [tutorial](../tutorial.md) is a better place to begin. The campaigns with which `beach-crash` tests BeachDB's own engine have
[their own page](../internals/campaigns.md).
";

const CAMPAIGNS_INTRODUCTION: &str = "# Commands of the campaigns

<!-- `UPDATE_GOLDEN=1 cargo test --test it repo::commands` writes this page. -->

These commands of `beach-crash` test BeachDB's own engine, server and cluster. [Testing](testing.md#test-methods) says what each
one checks, and [All commands](../reference/commands.md#beach-crash) has the tests for your own program.
";

/// The commands of `beach-crash` that are no campaigns.
const USER_TESTS: [&str; 4] = ["run", "power", "disk-full", "fsync-fails"];

struct Pages {
    commands: String,
    campaigns: String,
}

/// The dump programs already have the help of these commands.
const ALIASES: [&str; 3] = ["beach wal", "beach sst", "beach manifest"];

/// Returns the names in the rows that consist of a word and a description.
fn subcommands(help: &str) -> impl Iterator<Item = &str> {
    let rows = help.lines().filter_map(|line| line.strip_prefix("  ")?.split_once("  "));
    rows.map(|(name, _)| name).filter(|name| {
        let is_word = name.starts_with(char::is_lowercase) && !name.contains(' ');
        is_word && !name.starts_with("beach") && *name != "help"
    })
}

/// Leaves out the lines that nearly every command has.
fn without_repeated_lines(help: &str) -> String {
    let mut paragraphs = Vec::new();
    for paragraph in help.split("\n\n").filter(|it| !it.starts_with("Global options: ")) {
        let is_own = |line: &&str| !line.contains("-h, --help") && !line.contains("  Print help");
        let own = paragraph.lines().filter(is_own).collect::<Vec<_>>().join("\n");
        if !own.is_empty() && own != "Options:" {
            paragraphs.push(own);
        }
    }
    paragraphs.join("\n\n")
}

/// Appends the sections of a command and of its subcommands.
fn describe(pages: &mut Pages, words: &[&str]) {
    let name = words.join(" ");
    if ALIASES.contains(&name.as_str()) {
        return;
    }

    let mut command = Command::new(words[0]);
    command.args(&words[1..]).arg("--help").env("COLUMNS", "80");
    let output = command.output().expect("the program");
    assert!(output.status.success(), "{name}");
    let help = String::from_utf8(output.stdout).expect("text");

    let is_campaign = matches!(words, ["beach-crash", name] if !USER_TESTS.contains(name));
    let page = if is_campaign { &mut pages.campaigns } else { &mut pages.commands };
    let level = if words.len() == 1 || is_campaign { "##" } else { "###" };
    let own_help = without_repeated_lines(&help);
    let lines: Vec<&str> = own_help.lines().map(str::trim_end).collect();
    page.push_str(&format!("\n{level} {name}\n\n```text\n{}\n```\n", lines.join("\n")));

    let usage = help.split("\n\n").find(|part| part.starts_with("Usage:")).expect("a usage");
    if usage.lines().any(|line| line.ends_with("[COMMAND]") || line.ends_with("<COMMAND>")) {
        for subcommand in subcommands(&help) {
            describe(pages, &[words, &[subcommand]].concat());
        }
    }
}

#[test]
fn the_reference_has_the_help_of_every_command() {
    let mut pages =
        Pages { commands: INTRODUCTION.to_owned(), campaigns: CAMPAIGNS_INTRODUCTION.to_owned() };
    for program in ["beach", "beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"] {
        describe(&mut pages, &[program]);
    }

    for (name, page) in
        [("reference/commands.md", pages.commands), ("internals/campaigns.md", pages.campaigns)]
    {
        let path = format!("{DOCS}/{name}");
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            fs::write(&path, &page).expect("the page");
        }
        let is_current = fs::read_to_string(&path).is_ok_and(|text| text == page);
        assert!(is_current, "{path} is out of date; UPDATE_GOLDEN=1 rewrites it");
    }
}
