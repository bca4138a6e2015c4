//! Generates the manual's reference of all commands from the programs' help.
#![allow(clippy::disallowed_methods, reason = "this test writes a page, not a store")]

use std::collections::BTreeMap;
use std::fs;

use crate::support::process::Command;

const DOCS: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/docs");

const INTRODUCTION: &str = "# All commands

<!-- `UPDATE_GOLDEN=1 cargo test --test it repo::command_reference` writes this page. -->

This page has what each command prints for `--help`, without the lines about `--help` itself and the global options, which
[`beach`](#beach) lists. An option that several commands share is described once. The [tutorial](../tutorial.md) is a better place
to begin. [Testing](../internals/testing.md#test-methods) describes the campaigns with which `beach-crash` tests BeachDB's own engine.
";

/// The commands of `beach-crash` that are no campaigns.
const USER_TESTS: [&str; 4] = ["run", "power", "disk-full", "fsync-fails"];

struct Page {
    text: String,
    /// The help of each option so far, with the first command that has it.
    options: BTreeMap<String, String>,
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

/// Splits a help text into its options and its other lines. An option includes the indented lines after it.
fn items(help: &str) -> Vec<String> {
    let mut items = Vec::<String>::new();
    for line in help.lines().map(str::trim_end) {
        match items.last_mut() {
            Some(last) if is_option(last) && line.is_empty() => {}
            Some(last) if is_option(last) && line.starts_with("        ") => {
                *last += &format!("\n{line}");
            }
            Some(last) if is_option(last) && !is_option(line) => {
                items.extend([String::new(), line.to_owned()]);
            }
            _ => items.push(line.to_owned()),
        }
    }
    items
}

fn is_option(item: &str) -> bool {
    item.starts_with("  -") || item.starts_with("      --")
}

/// Appends the help of a command. The options that an earlier command has described get only a link.
fn append_help(page: &mut Page, name: &str, help: &str) {
    let mut own = Vec::new();
    let mut shared = BTreeMap::<String, Vec<String>>::new();
    for item in items(help) {
        let long_name = item.split_whitespace().find(|word| word.starts_with("--"));
        if let (Some(first), Some(long_name)) = (page.options.get(&item), long_name) {
            shared.entry(first.clone()).or_default().push(format!("`{long_name}`"));
            continue;
        }
        if is_option(&item) {
            page.options.insert(item.clone(), name.to_owned());
        }
        own.push(item);
    }

    let own = own.join("\n");
    let is_bare_heading = |paragraph: &&str| !paragraph.contains('\n') && paragraph.ends_with(':');
    let paragraphs: Vec<_> =
        own.trim_end().split("\n\n").filter(|it| !is_bare_heading(it)).collect();
    page.text += &format!("```text\n{}\n```\n", paragraphs.join("\n\n"));
    if !shared.is_empty() {
        page.text.push('\n');
    }
    for (first, options) in shared {
        let anchor = first.to_lowercase().replace(' ', "-");
        page.text +=
            &format!("It also takes {}, as [`{first}`](#{anchor}) does.\n", options.join(", "));
    }
}

/// Appends the sections of a command and of its subcommands.
fn describe(page: &mut Page, words: &[&str]) {
    let name = words.join(" ");
    let is_campaign = matches!(words, ["beach-crash", name] if !USER_TESTS.contains(name));
    if is_campaign || ALIASES.contains(&name.as_str()) {
        return;
    }

    let mut command = Command::new(words[0]);
    command.args(&words[1..]).arg("--help").env("COLUMNS", "80");
    let output = command.output().expect("the program");
    assert!(output.status.success(), "{name}");
    let help = String::from_utf8(output.stdout).expect("text");

    let level = if words.len() == 1 { "##" } else { "###" };
    page.text += &format!("\n{level} {name}\n\n");
    append_help(page, &name, &without_repeated_lines(&help));

    let usage = help.split("\n\n").find(|part| part.starts_with("Usage:")).expect("a usage");
    if usage.lines().any(|line| line.ends_with("[COMMAND]") || line.ends_with("<COMMAND>")) {
        for subcommand in subcommands(&help) {
            describe(page, &[words, &[subcommand]].concat());
        }
    }
}

#[test]
fn the_reference_has_the_help_of_every_command() {
    let mut page = Page { text: INTRODUCTION.to_owned(), options: BTreeMap::new() };
    for program in ["beach", "beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"] {
        describe(&mut page, &[program]);
    }

    let path = format!("{DOCS}/reference/commands.md");
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&path, &page.text).expect("the page");
    }
    let is_current = fs::read_to_string(&path).is_ok_and(|text| text == page.text);
    assert!(is_current, "{path} is out of date; UPDATE_GOLDEN=1 rewrites it");
}
