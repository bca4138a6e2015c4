//! Types into an interactive bash that has loaded the completions.

use std::io::{Read, Write};
use std::process::Stdio;

use super::terminal;
use crate::support::TestDir;
use crate::support::process::Command;
use crate::support::skips::{Need, has};

/// Each line is typed and completed with Tab. Ctrl-A then goes to its start, to print its words.
#[test]
fn bash_completes_options_after_subcommands_and_paths_as_it_does_itself() {
    if !has(Need::Bash, "bash --version") || !terminal::is_available() {
        return;
    }
    let cases = [
        ("beach-manifest lsm --a", "--at"),
        ("beach-sstDump histogram --pre", "--prefix"),
        ("beach-walDump salvage --dry", "--dry-run"),
        ("beach-crash run --hel", "--help"),
        ("beach wal --fol", "--follow"),
        ("beach manifest html --ou", "--out"),
        ("beach --db my", "my store/"),
        ("beach restore -o stor", "stores/"),
    ];
    let place = TestDir::new();
    for dir in ["my store", "stores"] {
        std::fs::create_dir(place.path(dir)).expect("a directory");
    }
    let startup =
        "eval \"$(beach completions bash)\"; last() { echo \"${!#}\" >> words; }; PS1=ready";
    let startup = place.file("rc", startup);

    let (mut main, terminal) = terminal::open();
    let stream = || Stdio::from(terminal.try_clone().expect("a descriptor"));
    let mut command = Command::new("bash");
    command.arg("--rcfile").arg(startup).arg("-i").current_dir(place.path(""));
    command
        .env("HISTFILE", "")
        .env("TERM", "dumb")
        .stdin(stream())
        .stdout(stream())
        .stderr(stream());
    let mut bash = command.spawn().expect("bash");
    drop((command, terminal));

    // The terminal itself would take keys that arrive before the prompt.
    let lines = cases.iter().map(|(typed, _)| format!("{typed}\t\x01last \n"));
    for line in lines.chain(["exit\n".to_owned()]) {
        let mut shown = Vec::new();
        while !shown.ends_with(b"ready") {
            let mut byte = [0];
            main.read_exact(&mut byte).expect("a prompt");
            shown.extend(byte);
        }
        main.write_all(line.as_bytes()).expect("typed");
    }
    bash.wait().expect("its end");

    let words = std::fs::read_to_string(place.path("words")).expect("the words");
    assert_eq!(words.lines().collect::<Vec<_>>(), cases.map(|(_, word)| word));
}
