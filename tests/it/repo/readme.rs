//! Runs the commands on each documentation page in a shell, from top to bottom, and checks that
//! they print the output that the page shows.
//!
//! Each page with `console` blocks is one session in an empty directory, and the comment
//! `<!-- new session -->` starts another one. A line that begins with `$ ` is a command, and the lines
//! after it are its output. A session names each special requirement in a comment,
//! `<!-- needs NEED: COMMAND -->`, and is skipped if one of these commands fails. In a session with
//! the comment `<!-- numbers vary -->`, any number in the output may differ from the page.
//!
//! A page starts a server as a user would, with `beach -q … serve … &` and the default ports. The test gives that
//! server free ports instead, and waits for it. Two pages run at a time, so a page must use no other fixed port, and
//! no fixed path outside its directory.
//!
//! A page can abridge an output. A line that is only `…` stands for any number of lines, and `…`
//! within a line stands for any text. The programs print `…` too, where they shorten a key. Within a
//! line, the page must show each such `…` in its place.
//!
//! After a session, `beach check` must find every BeachDB store in its directory intact. The comment
//! `<!-- corrupts PATH... -->` names the stores that the session corrupts on purpose, and the check
//! must report corruption in each of them.
//!
//! The quick tier checks only the README, unless `BEACH_MANUAL` is set. `BEACH_PAGE=docs/dumps.md` checks that
//! page alone. `UPDATE_GOLDEN=1` rewrites each wrong output, but an abridged output has to be corrected by hand.
#![allow(clippy::disallowed_methods, reason = "these tests read pages, not a store")]

use std::fs;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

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

/// How many pages run at the same time.
const CONCURRENT_PAGES: usize = 2;

/// Separates the sessions of a page.
const NEW_SESSION: &str = "<!-- new session -->\n";

/// Marks a session whose numbers depend on chance, as those of a crash test do.
const NUMBERS_VARY: &str = "<!-- numbers vary -->";

/// Marks the end of a command's output; no tool prints it.
const END: char = '\x1e';

/// Stands for output that a page leaves out.
const ELLIPSIS: char = '…';

/// The exit status of `beach check` for a corrupt store.
const CORRUPT: i32 = 3;

/// A command of a page, the text since the previous command, and the output shown after it.
#[derive(Default)]
struct Exchange {
    command: String,
    page: String,
    shown: String,
}

/// The result of running a session.
#[derive(Default)]
struct Outcome {
    /// The wrong outputs that `corrected` replaces.
    outdated: Vec<String>,
    /// The failures that rewriting the page does not fix.
    failures: Vec<String>,
    corrected: String,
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

/// Returns the shell code for a command, with free ports in place of the server's default ports.
fn with_free_ports(command: &str) -> String {
    let in_background = command.strip_suffix(" &\n");
    let Some(server) = in_background.filter(|it| it.starts_with("beach") && it.contains(" serve"))
    else {
        return command.replace("-p 7379", "-p $port").replace(":7380/", ":$http_port/");
    };

    let address_count = if server.contains(" --http") { 2 } else { 1 };
    let server = server.replace(" --http", " --http 0");
    format!(
        r#"addresses=$(mktemp)
{server} --listen 0 > "$addresses" &
until [ "$(wc -l < "$addresses")" -ge {address_count} ]; do sleep 0.1; done
port=$(sed -n '1s/.*://p' "$addresses")
http_port=$(sed -n '2s/.*://p' "$addresses")
sed '1s/[0-9]*$/7379/; 2s/[0-9]*$/7380/' "$addresses"
"#
    )
}

/// Runs all commands in one shell in `dir`, and returns the output of each. The shell's temporary
/// files go to `scratch`.
fn printed(exchanges: &[Exchange], dir: &Path, scratch: &Path) -> Vec<String> {
    let commands = exchanges
        .iter()
        .map(|exchange| format!("{}printf '\\036'\n", with_free_ports(&exchange.command)));
    let script = scratch.join("script");
    fs::write(&script, format!("exec 2>&1\n{}", commands.collect::<String>())).expect("a file");

    let mut shell = Command::new("sh");
    if exchanges.iter().any(|exchange| exchange.command.starts_with("cargo build")) {
        shell = Command::toolchain("sh");
        shell.timeout(Duration::from_mins(20));
    }
    shell.arg(&script).current_dir(dir);
    // The sessions show what a terminal of this width displays.
    shell.env("COLUMNS", "80").env("no_proxy", "127.0.0.1");
    shell.env("TMPDIR", scratch).env("REPO", env!("CARGO_MANIFEST_DIR"));
    let output = shell.output().expect("a shell");
    let text = String::from_utf8(output.stdout).expect("text");
    text.split_terminator(END).map(str::to_owned).collect()
}

/// The text of each comment `<!-- KEYWORD TEXT -->` in a session.
fn comments<'a>(session: &'a str, keyword: &str) -> Vec<&'a str> {
    let start = format!("<!-- {keyword} ");
    session.lines().filter_map(|line| line.strip_prefix(&start)?.strip_suffix(" -->")).collect()
}

/// Whether the machine has everything that a session needs. Each probe runs in an empty directory.
fn can_run(page: &str) -> bool {
    let is_met = |comment: &str| {
        let (need, line) = comment.split_once(": ").expect("a need and a command");
        let dir = tempfile::tempdir().expect("a directory");
        probe(need.parse().expect(need), Command::new("sh").args(["-c", line]).current_dir(&dir))
    };
    comments(page, "needs").into_iter().filter(|comment| !is_met(comment)).count() == 0
}

/// The text with its variable parts masked. With `has_times`, each line may end in a duration.
fn mask_varying(text: &str, has_times: bool) -> String {
    let mut text = VARYING.iter().fold(text.to_owned(), |text, shape| masked(&text, shape));
    if has_times {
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

/// Replaces each number with a single `#`. The padding of a right-aligned number depends on its digits,
/// so it becomes two spaces.
fn mask_numbers(text: &str) -> String {
    let mut masked = String::new();
    for character in text.chars() {
        if !character.is_ascii_digit() {
            masked.push(character);
        } else if !masked.ends_with('#') {
            while masked.ends_with("   ") {
                masked.pop();
            }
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

/// Whether a page shows the printed output, apart from its variable parts and the abridged parts.
fn shows(shown: &str, printed: &str, numbers_vary: bool) -> bool {
    let mask = |text: &str| {
        if numbers_vary { mask_numbers(text) } else { mask_varying(text, printed.contains("µs")) }
    };
    let shown = mask(shown);
    let printed = mask(printed);
    let shown: Vec<&str> = shown.split_inclusive('\n').collect();
    let printed: Vec<&str> = printed.split_inclusive('\n').collect();
    lines_match(&shown, &printed)
}

fn lines_match(shown: &[&str], printed: &[&str]) -> bool {
    let Some((first, rest)) = shown.split_first() else { return printed.is_empty() };
    if is_ellipsis(first) {
        return (0..=printed.len()).any(|skipped| lines_match(rest, &printed[skipped..]));
    }
    let Some((line, later)) = printed.split_first() else { return false };
    line_matches(first, line) && lines_match(rest, later)
}

/// An ellipsis matches a printed ellipsis, or any text without one. A key that a program shortens
/// is therefore compared exactly.
fn line_matches(shown: &str, printed: &str) -> bool {
    let Some((start, rest)) = shown.split_once(ELLIPSIS) else { return shown == printed };
    let Some(printed) = printed.strip_prefix(start) else { return false };
    if printed.strip_prefix(ELLIPSIS).is_some_and(|after| line_matches(rest, after)) {
        return true;
    }
    let skipped_max = printed.find(ELLIPSIS).unwrap_or(printed.len());
    let mut tails = (0..=skipped_max).filter_map(|skipped| printed.get(skipped..));
    tails.any(|tail| line_matches(rest, tail))
}

fn is_ellipsis(line: &str) -> bool {
    line.strip_prefix(ELLIPSIS) == Some("\n")
}

/// Whether the page's author has left out a part of the output.
fn is_abridged(shown: &str, printed: &str) -> bool {
    shown.split_inclusive('\n').any(is_ellipsis)
        || (shown.contains(ELLIPSIS) && !printed.contains(ELLIPSIS))
}

/// The BeachDB stores in `dir` and below it. The magic of its manifest distinguishes such a store
/// from the store of another engine.
fn stores(dir: &Path) -> Vec<PathBuf> {
    let mut found = Vec::new();
    let mut is_store = false;
    for entry in fs::read_dir(dir).expect("a listing") {
        let entry = entry.expect("an entry");
        if entry.file_type().expect("a file type").is_dir() {
            found.extend(stores(&entry.path()));
        } else if entry.file_name().to_string_lossy().starts_with("MANIFEST-") {
            is_store |= fs::read(entry.path()).expect("a manifest").starts_with(b"BEACHMAN");
        }
    }
    if is_store {
        found.push(dir.to_owned());
    }
    found.sort();
    found
}

/// Runs `beach check` on each store that a session left in `dir`, and returns the failures.
fn check_stores(name: &str, session: &str, dir: &Path) -> Vec<String> {
    let named = comments(session, "corrupts").into_iter().flat_map(str::split_whitespace);
    let corrupted: Vec<PathBuf> = named.map(|path| dir.join(path)).collect();
    let stores = stores(dir);
    let relative = |store: &Path| store.strip_prefix(dir).unwrap_or(store).display().to_string();

    let mut failures = Vec::new();
    for missing in corrupted.iter().filter(|store| !stores.contains(store)) {
        failures.push(format!("{name}: the session left no store {}", relative(missing)));
    }
    for store in &stores {
        let expected = if corrupted.contains(store) { CORRUPT } else { 0 };
        let output = Command::new("beach").arg("check").arg(store).output().expect("the program");
        if output.status.code() != Some(expected) {
            failures.push(format!(
                "{name}: beach check {} ended with {}, expected {expected}\n{}{}",
                relative(store),
                output.status,
                String::from_utf8_lossy(&output.stdout),
                String::from_utf8_lossy(&output.stderr),
            ));
        }
    }
    failures
}

/// Runs a session in an empty directory, compares its output with the page, and checks its stores.
fn run_session(name: &str, session: &str) -> Outcome {
    let scratch = tempfile::tempdir().expect("a directory");
    let dir = scratch.path().join("empty");
    fs::create_dir(&dir).expect("a directory");
    let exchanges = exchanges(session);
    let (after, exchanges) = exchanges.split_last().expect("the end of the page");
    let printed = printed(exchanges, &dir, scratch.path());
    assert_eq!(printed.len(), exchanges.len(), "{name}: the shell ended early: {printed:?}");

    let mut outcome = Outcome::default();
    for (Exchange { command, page, shown }, printed) in exchanges.iter().zip(&printed) {
        let mut output = shown;
        if !shows(shown, printed, session.contains(NUMBERS_VARY)) {
            let message = format!("{name}: $ {command}{printed}--- but the page shows\n{shown}");
            if is_abridged(shown, printed) {
                outcome.failures.push(message);
            } else {
                outcome.outdated.push(message);
                output = printed;
            }
        }
        outcome.corrected.extend([page.as_str(), output]);
    }
    outcome.corrected.push_str(&after.page);
    outcome.failures.extend(check_stores(name, session, &dir));
    outcome
}

/// Runs the sessions of a page in order, and returns their failures. With `is_updating`, it rewrites
/// the outdated outputs instead of reporting them.
fn check_page(name: &str, page: &str, is_updating: bool) -> Vec<String> {
    let mut wrong = Vec::new();
    let mut sessions = Vec::new();
    for session in page.split(NEW_SESSION) {
        if !can_run(session) {
            sessions.push(session.to_owned());
            continue;
        }
        let Outcome { outdated, failures, corrected } = run_session(name, session);
        if !is_updating {
            wrong.extend(outdated);
        }
        wrong.extend(failures);
        sessions.push(corrected);
    }

    let corrected = sessions.join(NEW_SESSION);
    if is_updating && corrected != page {
        let path = Path::new(env!("CARGO_MANIFEST_DIR")).join(name);
        fs::write(path, corrected).expect("written");
    }
    wrong
}

#[test]
fn every_page_shows_what_its_commands_print() {
    let tree = Tree::repository();
    let pages = tree.under("").filter(|(name, page)| {
        name.ends_with(".md") && page.lines().any(|line| line == "```console")
    });
    let pages: Vec<_> = pages.collect();
    let chosen = std::env::var("BEACH_PAGE").ok();
    let is_thorough = cfg!(feature = "full-tests") || std::env::var_os("BEACH_MANUAL").is_some();
    let runs_all = is_thorough && chosen.is_none();
    let chosen = chosen.as_deref().unwrap_or("README.md");
    assert!(pages.iter().any(|(name, _)| *name == chosen), "{chosen} has no commands");
    let is_updating = std::env::var_os("UPDATE_GOLDEN").is_some();

    let chosen = pages.into_iter().filter(|(name, _)| runs_all || *name == chosen);
    let queue = Mutex::new(chosen);
    let wrong = Mutex::new(Vec::new());
    let work = || {
        loop {
            let Some((name, page)) = queue.lock().next() else { return };
            let found = check_page(name, page, is_updating);
            wrong.lock().extend(found);
        }
    };

    // A skip is recorded under the name of its thread, so each worker gets the name of this test.
    let test_name = thread::current().name().expect("the name of this test").to_owned();
    thread::scope(|scope| {
        for _ in 0..CONCURRENT_PAGES {
            let worker = thread::Builder::new().name(test_name.clone());
            worker.spawn_scoped(scope, work).expect("a thread");
        }
    });

    let wrong = wrong.into_inner();
    let remedy = "UPDATE_GOLDEN=1 cargo test-full --test it readme:: rewrites the outputs that are \
                  not abridged";
    assert!(wrong.is_empty(), "\n{}\n{remedy}", wrong.join("\n"));
}

/// A wrong letter and a missing line are found; times, ids and durations may differ.
#[test]
fn a_page_with_wrong_output_is_detected() {
    let page = "```console\n$ x=1; printf 'a\\nb\\n'\na\nB\n$ echo $x\n1\n```\n$ prose\n\
                ```console\n$ echo 2026-01-02T03:04:05.678Z\n1999-12-31T23:59:59.999Z\n\
                $ printf '  µs\\n 17.5\\n'\n µs\n2.5\n$ echo 2 >&2\n```\nend\n";
    let Outcome { outdated, corrected, .. } = run_session("page", page);
    assert_eq!(outdated.len(), 2, "{outdated:?}");
    assert!(outdated[0].contains("a\nb\n--- but the page shows\na\nB\n"), "{outdated:?}");
    assert!(outdated[1].starts_with("page: $ echo 2 >&2\n2\n"), "{outdated:?}");
    assert_eq!(corrected, page.replace("\nB\n", "\nb\n").replace(">&2\n", ">&2\n2\n"));
    assert_eq!(run_session("page", &corrected).outdated, [""; 0]);
}

#[test]
fn only_a_session_with_the_comment_may_print_other_numbers() {
    let page = "```console\n$ echo 104 kills\n9 kills\n$ echo 1 lost\n1 kept\n```\n";
    assert_eq!(run_session("page", page).outdated.len(), 2);

    let outdated = run_session("page", &format!("{NUMBERS_VARY}\n{page}")).outdated;
    assert!(outdated.len() == 1 && outdated[0].contains("1 lost"), "{outdated:?}");
}

/// Everything around an ellipsis must still match, in order and up to the end of the output.
#[test]
fn an_ellipsis_stands_only_for_the_output_that_it_replaces() {
    let printed = "one crab\ntwo gulls\nthree tides\n";
    for shown in [
        "…\n",
        "…\nthree tides\n",
        "one crab\n…\nthree tides\n",
        "…\none crab\n…\n",
        "one …\n…w… gulls\n… tides\n",
    ] {
        assert!(shows(shown, printed, false), "{shown}");
    }
    for shown in [
        "…\nfour tides\n",
        "…\ntwo gulls\n",
        "two gulls\n…\n",
        "…\nthree tides\n…\none crab\n",
        "one …\nthree tides\n",
        "one … gull\n…\n",
        "…\nthree tides\nfour …\n",
    ] {
        assert!(!shows(shown, printed, false), "{shown}");
    }
}

#[test]
fn an_ellipsis_that_a_program_prints_is_compared_exactly() {
    assert!(shows("tenant/…/17 …\n", "tenant/…/17 paid\n", false));
    assert!(!shows("tenant/…/17 paid\n", "tenant/acme…/17 paid\n", false));
    assert!(!shows("tenant/…/17 paid\n", "tenant/…/0/17 paid\n", false));
}

/// The first output is right, and the next two are abridged and wrong. Only the last output, whose
/// ellipsis comes from the program, is rewritten.
#[test]
fn a_wrong_abridged_output_fails_and_is_not_rewritten() {
    let page = "```console\n$ seq 3\n…\n3\n$ seq 4\n…\n5\n$ echo low tide\nhigh …\n\
                $ echo key…1\nkey…2\n```\n";
    let Outcome { outdated, failures, corrected } = run_session("page", page);
    assert_eq!(failures.len(), 2, "{failures:?}");
    assert!(failures[0].contains("seq 4") && failures[1].contains("low tide"), "{failures:?}");
    assert_eq!(outdated.len(), 1, "{outdated:?}");
    assert_eq!(corrected, page.replace("key…2", "key…1"));
}

/// The session leaves an intact store, a nested corrupt store and a corrupt LevelDB store.
#[test]
fn a_session_leaves_only_the_corrupt_stores_that_it_names() {
    let page = "```console\n$ beach -q --db good put tide low; beach --db good flush\n\
                $ mkdir old; cp -R good old/bad; rm old/bad/*.sst\n\
                $ cp -R \"$REPO/fixtures/leveldb/small\" foreign; rm foreign/*.ldb\n```\n";
    let failures = |comment: &str| {
        let outcome = run_session("page", &format!("{comment}\n{page}"));
        assert_eq!(outcome.outdated, [""; 0]);
        outcome.failures
    };
    assert_eq!(failures("<!-- corrupts old/bad -->"), [""; 0]);

    let unnamed = failures("");
    assert!(unnamed.len() == 1 && unnamed[0].contains("check old/bad ended"), "{unnamed:?}");

    let wrong = failures("<!-- corrupts good old/bad absent -->");
    assert_eq!(wrong.len(), 2, "{wrong:?}");
    assert!(wrong[0].contains("no store absent"), "{wrong:?}");
    assert!(wrong[1].contains("check good ended"), "{wrong:?}");
}

/// The guide's table of methods and the table of settings must together name the public methods of
/// all `impl Options` blocks, so a new option needs a row, and a row cannot outlive its option.
#[test]
fn the_manual_lists_every_method_of_options() {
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

    let tuning = include_str!("../../../docs/reference/tuning.md");
    let (_, settings) = tuning.split_once("| In `Options` |").expect("the table of settings");
    let settings = settings.lines().skip(1).take_while(|line| line.starts_with('|'));
    let cells = settings.filter_map(|row| row.split('|').nth(2));
    let names = cells.flat_map(|cell| cell.split('`').skip(1).step_by(2));
    rows.extend(names.filter(|name| name.starts_with(char::is_lowercase)));

    methods.sort_unstable();
    rows.sort_unstable();
    assert_eq!(rows, methods);
}
