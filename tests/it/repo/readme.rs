//! Runs the commands on each documentation page in a shell, from top to bottom, and checks that
//! they print the output that the page shows.
//!
//! Each page with `console` blocks is one session in an empty directory, and the comment
//! `<!-- new session -->` starts another one. A line that begins with `$ ` is a command, and the lines
//! after it are its output. A session names each special requirement in a comment,
//! `<!-- needs NEED: COMMAND -->`, and is skipped if one of these commands fails. In a session with
//! the comment `<!-- numbers vary -->`, any number in the output may differ from the page.
//!
//! The quick tier checks only the README. `UPDATE_GOLDEN=1` rewrites the pages.
#![allow(clippy::disallowed_methods, reason = "these tests read pages, not a store")]

use std::path::Path;

use super::tidy::Tree;
use crate::support::process::Command;
use crate::support::skips::probe;

/// Random or time-dependent output, with `#` for a digit, decimal or hexadecimal.
///
/// Checksums are included, since they cover the random id of their file. So is the size of a store,
/// since its manifest contains timestamps.
const VARYING: &[&str] = &[
    "####-##-##T##:##:##.###Z",
    "####-##-##T##:##:##Z",
    "####-##-##T##-##-##Z",
    "####-##-## ##:##:##",
    "####-##-##",
    "##:##:##",
    " files, ###.# KiB",
    " of ###.# KiB, last",
    " id ################",
    " store ################",
    "checksum is ########, expected ########",
    "(stored ########, computed ########)",
];

/// Separates the sessions of a page.
const NEW_SESSION: &str = "<!-- new session -->\n";

/// Marks a session whose numbers depend on chance, as those of a crash test do.
const NUMBERS_VARY: &str = "<!-- numbers vary -->";

/// Marks the end of a command's output; no tool prints it.
const END: char = '\x1e';

/// A command of a page, the text since the previous command, and the output shown after it.
#[derive(Default)]
struct Exchange {
    command: String,
    page: String,
    shown: String,
}

/// Splits a page after each command's output. The rest of the page becomes a final exchange without
/// a command.
fn exchanges(page: &str) -> Vec<Exchange> {
    let mut done = Vec::new();
    let mut current = Exchange::default();
    let mut console = false;
    for line in page.split_inclusive('\n') {
        let fence = line.starts_with("```");
        let command = line.strip_prefix("$ ").filter(|_| console);
        if !current.command.is_empty() && (fence || command.is_some()) {
            done.push(std::mem::take(&mut current));
        }
        if fence {
            console = line.trim_end() == "```console";
        }
        if current.command.is_empty() {
            current.command.push_str(command.unwrap_or_default());
            current.page.push_str(line);
        } else {
            current.shown.push_str(line);
        }
    }
    done.push(current);
    done
}

/// Runs all commands in one shell in an empty directory, and returns the output of each.
fn printed(exchanges: &[Exchange]) -> Vec<String> {
    let place = tempfile::tempdir().expect("a directory");
    let empty = place.path().join("empty");
    std::fs::create_dir(&empty).expect("a directory");
    let commands = exchanges.iter().map(|exchange| format!("{}printf '\\036'\n", exchange.command));
    let script = place.path().join("script");
    std::fs::write(&script, format!("exec 2>&1\n{}", commands.collect::<String>()))
        .expect("a file");

    let mut shell = Command::new("sh");
    shell.arg(&script).current_dir(&empty);
    // The sessions show what a terminal of this width displays.
    shell.env("COLUMNS", "80");
    shell.env("TMPDIR", place.path()).env("REPO", env!("CARGO_MANIFEST_DIR"));
    let output = shell.output().expect("a shell");
    let text = String::from_utf8(output.stdout).expect("text");
    text.split_terminator(END).map(str::to_owned).collect()
}

/// Whether the machine has everything that a session needs. Each probe runs in an empty directory.
fn can_run(page: &str) -> bool {
    let comments =
        page.lines().filter_map(|line| line.strip_prefix("<!-- needs ")?.strip_suffix(" -->"));
    let is_met = |comment: &str| {
        let (need, line) = comment.split_once(": ").expect("a need and a command");
        let dir = tempfile::tempdir().expect("a directory");
        probe(need.parse().expect(need), Command::new("sh").args(["-c", line]).current_dir(&dir))
    };
    comments.filter(|comment| !is_met(comment)).count() == 0
}

/// The text with its variable parts masked.
fn mask_varying(text: &str) -> String {
    let mut text = VARYING.iter().fold(text.to_owned(), |text, shape| masked(&text, shape));
    if text.contains("µs") {
        text = text.lines().map(|line| without_time(line).to_owned() + "\n").collect();
    }
    text
}

/// Replaces every match of the pattern `shape` in `text` with the pattern itself.
fn masked(text: &str, shape: &str) -> String {
    let fits = |found: &[u8]| {
        found.len() == shape.len()
            && found.iter().zip(shape.bytes()).all(|(&byte, wanted)| match wanted {
                b'#' => byte.is_ascii_hexdigit(),
                _ => byte == wanted,
            })
    };
    let mut masked = String::new();
    let mut rest = text;
    while let Some(first) = rest.chars().next() {
        let found = fits(&rest.as_bytes()[..shape.len().min(rest.len())]);
        masked.push_str(if found { shape } else { &rest[..first.len_utf8()] });
        rest = &rest[if found { shape.len() } else { first.len_utf8() }..];
    }
    masked
}

/// Replaces each number with a single `#`.
fn mask_numbers(text: &str) -> String {
    let mut masked = String::new();
    for character in text.chars() {
        if !character.is_ascii_digit() {
            masked.push(character);
        } else if !masked.ends_with('#') {
            masked.push('#');
        }
    }
    masked
}

/// Removes the last column, a time in microseconds, from a line of a table.
fn without_time(line: &str) -> &str {
    let line = line.trim_end_matches("µs").trim_end();
    line.trim_end_matches(|c: char| c.is_ascii_digit() || c == '.').trim_end()
}

/// The commands whose output differs from what the page shows, and the corrected page.
fn compare(name: &str, page: &str) -> (Vec<String>, String) {
    let mask = if page.contains(NUMBERS_VARY) { mask_numbers } else { mask_varying };
    let exchanges = exchanges(page);
    let (after, exchanges) = exchanges.split_last().expect("the end of the page");
    let printed = printed(exchanges);
    assert_eq!(printed.len(), exchanges.len(), "{name}: the shell ended early: {printed:?}");
    let mut wrong = Vec::new();
    let mut anew = String::new();
    for (Exchange { command, page, shown }, printed) in exchanges.iter().zip(&printed) {
        let same = mask(shown) == mask(printed);
        if !same {
            wrong.push(format!("{name}: $ {command}{printed}--- but the page shows\n{shown}"));
        }
        anew.extend([page, if same { shown } else { printed }].map(String::as_str));
    }
    (wrong, anew + &after.page)
}

#[test]
fn every_page_shows_what_its_commands_print() {
    let tree = Tree::repository();
    let pages = tree.under("").filter(|(name, page)| {
        name.ends_with(".md") && page.lines().any(|line| line == "```console")
    });
    let pages: Vec<_> = pages.collect();
    assert!(pages.iter().any(|(name, _)| *name == "README.md"), "the README has no commands");
    let mut wrong = Vec::new();
    let is_in_tier = |name: &str| name == "README.md" || cfg!(feature = "full-tests");
    for (name, page) in pages.into_iter().filter(|(name, _)| is_in_tier(name)) {
        let check = |session: &str| {
            if can_run(session) { compare(name, session) } else { (Vec::new(), session.to_owned()) }
        };
        let (found, sessions): (Vec<_>, Vec<_>) = page.split(NEW_SESSION).map(check).unzip();
        let anew = sessions.join(NEW_SESSION);
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(Path::new(env!("CARGO_MANIFEST_DIR")).join(name), anew)
                .expect("written");
        } else {
            wrong.extend(found.concat());
        }
    }
    let remedy = "UPDATE_GOLDEN=1 cargo test-full --test it readme:: writes the pages anew";
    assert!(wrong.is_empty(), "\n{}\n{remedy}", wrong.join("\n"));
}

/// A wrong letter and a missing line are found; times, ids and durations may differ.
#[test]
fn a_page_with_wrong_output_is_detected() {
    let page = "```console\n$ x=1; printf 'a\\nb\\n'\na\nB\n$ echo $x\n1\n```\n$ prose\n\
                ```console\n$ echo 2026-01-02T03:04:05.678Z\n1999-12-31T23:59:59.999Z\n\
                $ printf '  µs\\n 17.5\\n'\n µs\n2.5\n$ echo 2 >&2\n```\nend\n";
    let (wrong, anew) = compare("page", page);
    assert_eq!(wrong.len(), 2, "{wrong:?}");
    assert!(wrong[0].contains("a\nb\n--- but the page shows\na\nB\n"), "{wrong:?}");
    assert!(wrong[1].starts_with("page: $ echo 2 >&2\n2\n"), "{wrong:?}");
    assert_eq!(anew, page.replace("\nB\n", "\nb\n").replace(">&2\n", ">&2\n2\n"));
    assert_eq!(compare("page", &anew).0, [""; 0]);
}

#[test]
fn only_a_session_with_the_comment_may_print_other_numbers() {
    let page = "```console\n$ echo 104 kills\n9 kills\n$ echo 1 lost\n1 kept\n```\n";
    assert_eq!(compare("page", page).0.len(), 2);

    let (wrong, _) = compare("page", &format!("{NUMBERS_VARY}\n{page}"));
    assert!(wrong.len() == 1 && wrong[0].contains("1 lost"), "{wrong:?}");
}

/// The first column of the guide's tables must equal the public methods of all `impl Options`
/// blocks, so a new option needs a row, and a row cannot outlive its option.
#[test]
fn the_library_guide_lists_every_method_of_options() {
    let tree = Tree::repository();
    let blocks = tree.under("src/").flat_map(|(_, text)| text.split("\nimpl Options {").skip(1));
    let mut methods: Vec<&str> = blocks
        .flat_map(|block| block.lines().take_while(|line| *line != "}"))
        .filter_map(|line| line.strip_prefix("    pub ")?.split_once("fn "))
        .filter_map(|(_, signature)| signature.split(['(', '<']).next())
        .collect();
    let guide = include_str!("../../../docs/library.md");
    let section = guide.split("\n## ").find(|it| it.starts_with("Options\n")).expect("a section");
    let mut rows: Vec<&str> =
        section.lines().filter_map(|line| line.strip_prefix("| `")?.split('`').next()).collect();
    methods.sort_unstable();
    rows.sort_unstable();
    assert_eq!(rows, methods);
}
