//! The commands that `beach` prints, pasted into each shell for which it has completions.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::ffi::OsStrExt as _;

use crate::stores::history::Dice;
use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{RunResult, TestDir, bare};

/// The parts of the names. One of them tries to create a file if it escapes from its quotes.
const PARTS: [&[u8]; 30] = [
    b"a",
    b" ",
    b"'",
    b"'",
    b"\\",
    b"\\",
    b"\"",
    b"$x",
    b"`",
    b"!",
    b"#",
    b"~",
    b"*",
    b"%s",
    b"-",
    b"@x",
    b"{a,b}",
    b"\t",
    b"\nb",
    b"\x1b",
    b"\xff",
    "é".as_bytes(),
    "\u{2019}".as_bytes(),
    "\u{201d}".as_bytes(),
    b"; touch ran; ",
    b"; touch ran #",
    b"$(touch ran)",
    b"(touch ran)",
    b"`touch ran`",
    b"&touch ran&",
];

/// A name, and the command that `beach` has suggested for a store with that name.
struct Suggestion {
    name: Vec<u8>,
    command: String,
}

/// Returns seeded names, after those that have once been quoted wrongly.
fn names() -> Vec<Vec<u8>> {
    let known = [r"C:\docs", r"\\nas", r"a\'; touch ran #", "a\u{2019}; touch ran #", "it's"];
    let mut names: Vec<Vec<u8>> = known.iter().map(|name| name.as_bytes().to_vec()).collect();
    let mut dice = Dice::new(1, 0);
    for _ in 0..120 {
        names.push((0..=dice.below(4)).flat_map(|_| dice.one_of(&PARTS)).copied().collect());
    }
    names
}

/// Asks for a key of a missing store. The error ends with the command that creates the store.
fn suggestion(place: &TestDir, name: Vec<u8>) -> Suggestion {
    let mut command = bare();
    command.current_dir(place.path("")).env("BEACH_DB", OsStr::from_bytes(&name));
    let ran = RunResult::of(command.args(["get", "k"])).expect(5);
    let (_, command) = ran.err.split_once("to create one, run: ").expect("a suggestion");
    Suggestion { name, command: command.trim_end().to_owned() }
}

/// Runs the commands in one shell, with a `beach` that records the store's name. Asserts that no part
/// of a name ran, and returns the names that `beach` received.
fn names_received(shell: &[&str], suggestions: &[Suggestion]) -> Vec<Vec<u8>> {
    let place = TestDir::new();
    let recorder = r#"case $1 in --db=*) name=${1#--db=};; *) name=$2;; esac
        printf '%s\0' "$name" >> received"#;
    place.file("recorder", recorder);
    let lines = suggestions.iter().map(|it| it.command.replacen("beach", "sh recorder", 1) + "\n");
    place.file("script.ps1", lines.collect::<String>());

    let mut command = Command::new(shell[0]);
    command.args(&shell[1..]).arg("script.ps1").current_dir(place.path(""));
    command.env("HOME", place.path("")).env("LC_ALL", "C.UTF-8");
    command.env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
    command.env("POWERSHELL_TELEMETRY_OPTOUT", "1").env("POWERSHELL_UPDATECHECK", "Off");
    let output = command.output().expect("the shell runs");
    let errors = String::from_utf8_lossy(&output.stderr);

    assert!(!place.path("ran").exists(), "{} ran a part of a name", shell[0]);
    let received = fs::read(place.path("received")).unwrap_or_else(|_| panic!("{errors}"));
    let mut names: Vec<Vec<u8>> = received.split(|byte| *byte == 0).map(<[u8]>::to_vec).collect();
    names.pop();
    assert_eq!(names.len(), suggestions.len(), "{}: {errors}", shell[0]);
    names
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_printed_command_keeps_every_name_as_text() {
    let place = TestDir::new();
    let suggestions: Vec<_> = names().into_iter().map(|name| suggestion(&place, name)).collect();
    let is_installed = |shell: &[&str]| has(Need::Shells, &format!("command -v {}", shell[0]));

    for shell in [&["sh"][..], &["bash"], &["zsh", "-f"], &["fish", "--no-config"]] {
        if !is_installed(shell) {
            continue;
        }
        for (received, sent) in names_received(shell, &suggestions).iter().zip(&suggestions) {
            assert!(*received == sent.name, "{} changed the name in {}", shell[0], sent.command);
        }
    }

    // These shells share no way of writing some bytes with the others, so a name may arrive changed.
    for shell in [&["elvish"][..], &["pwsh", "-NoProfile", "-File"]] {
        if is_installed(shell) {
            let received = names_received(shell, &suggestions);
            assert_eq!(received[0], br"C:\docs");
            assert_eq!(received[4], b"it's");
        }
    }
}
