//! Runs the examples of every `--help` in bash on a terminal, in an empty directory.
//!
//! The comment beside or above an example states what to expect. `exit N` means exit status N instead of 0.
//! `Ctrl-C` or `Ctrl-D` means that the command keeps running, and is stopped with that key once its
//! output shows that it works. Ports in addresses are replaced with free ones.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{Read as _, Write as _};
use std::process::Stdio;
use std::sync::Mutex;
use std::sync::mpsc::{Receiver, channel};
use std::time::Instant;

use rustix::process::{Pid, Signal, kill_process_group};

use super::{help, terminal};
use crate::server::free_port;
use crate::support::process::{Child, Command, search_path};
use crate::support::skips::{Need, has};
use crate::support::{MINUTE, TestDir};

/// Pairs of a substring of a long-running command line and the output that shows that the command
/// has started. The first match is used.
const SIGNS_OF_LIFE: &[(&str, &str)] = &[
    (" serve ", "listening on"),
    (" play", "Ctrl-C to stop"),
    (" demo", "Ctrl-C to stop"),
    (" tour", "Enter"),
    (" --follow", "apple"),
    (" --watch", "writes/s"),
    ("Ctrl-D", "shop> "),
    // The heading of the rows of kills.
    ("beach-crash run ", "verdict"),
    ("beach-crash bank ", "verdict"),
    // A progress bar.
    ("beach-crash ", "\x1b[2K"),
];

/// Printed before and after a line's exit status. No program prints this character.
const MARK: char = '\x1e';

/// The number of example blocks that run in parallel. Many blocks spend most of their time waiting.
const SHELLS: usize = 4;

/// Returns the example blocks of a command and all its subcommands. The help is printed for a
/// narrow terminal, where clap wraps as much as it can.
fn blocks(words: &[&str]) -> Vec<(String, Vec<String>)> {
    let long = help::output(&[words, &["--help"]].concat(), "60");
    let lines = long.lines().skip_while(|line| *line != "Examples:").skip(1);
    let examples = commands(lines.take_while(|line| !line.is_empty()));
    assert!(!examples.is_empty(), "{words:?} has no examples");
    let mut found = vec![(words.join(" "), examples)];
    // These commands show the help of another command or program.
    let forwards = ["help", "wal", "sst", "manifest"];
    // The help of `beach-crash` lists `run` under two headings.
    let mut seen = BTreeSet::new();
    for name in help::listed_commands(&long) {
        if !forwards.contains(&name) && seen.insert(name) {
            found.extend(blocks(&[words, &[name]].concat()));
        }
    }
    found
}

/// Joins the lines of each example, as they would be pasted. A comment above it moves to its end.
fn commands<'a>(lines: impl Iterator<Item = &'a str>) -> Vec<String> {
    let mut commands = Vec::new();
    let mut command = String::new();
    let mut comment = "";
    for line in lines {
        if line.starts_with("  # ") {
            comment = line;
        } else if line.ends_with(['\\', '|']) {
            command += &format!("{line}\n");
        } else {
            commands.push(std::mem::take(&mut command) + line + std::mem::take(&mut comment));
        }
    }
    commands
}

/// A bash process whose commands run on a terminal. Dropping it kills every process that it has
/// started.
struct Shell {
    bash: Child,
    keyboard: File,
    screen: Receiver<Vec<u8>>,
    /// What the terminal has shown since the current line began.
    shown: String,
    /// The free port for each port in the examples.
    ports: BTreeMap<String, u16>,
    _place: TestDir,
}

impl Shell {
    fn start() -> Shell {
        let place = TestDir::new();
        for dir in ["empty", "home", "tmp", "bin"] {
            fs::create_dir(place.path(dir)).expect("a directory");
        }

        // Stub out `open`, which would start a browser on macOS.
        std::os::unix::fs::symlink("/usr/bin/true", place.path("bin/open")).expect("a link");
        let path = std::env::join_paths([vec![place.path("bin")], search_path()].concat());
        let path = path.expect("a search path");

        let (keyboard, terminal) = terminal::open();
        let mut command = Command::new("bash");
        command.current_dir(place.path("empty")).env("PATH", path);
        command.env("HOME", place.path("home")).env("TMPDIR", place.path("tmp"));
        command.envs([("TERM", "xterm"), ("CLICOLOR", "0"), ("MANPAGER", "cat")]);
        command.env("BEACH_LISTEN", "127.0.0.1:0").stdin(Stdio::piped());
        command.stdout(terminal.try_clone().expect("a descriptor")).stderr(terminal);
        let bash = command.spawn().expect("bash");

        let (sender, screen) = channel();
        let mut output = keyboard.try_clone().expect("a descriptor");
        std::thread::spawn(move || {
            let mut bytes = [0; 4096];
            while let Ok(size @ 1..) = output.read(&mut bytes)
                && sender.send(bytes[..size].to_vec()).is_ok()
            {}
        });

        let (shown, ports) = (String::new(), BTreeMap::new());
        let mut shell = Shell { bash, keyboard, screen, shown, ports, _place: place };
        // A line fails if any of its commands fails, not only the last one.
        shell.send("set -o pipefail; trap 'status=$?' ERR; trap : INT");
        shell
    }

    fn send(&mut self, text: &str) {
        writeln!(self.bash.stdin.as_mut().expect("a pipe"), "{text}").expect("bash reads");
    }

    fn signal(&self, signal: Signal) -> rustix::io::Result<()> {
        kill_process_group(Pid::from_child(&self.bash), signal)
    }

    /// Reads the terminal's output until it satisfies the predicate, for at most two minutes.
    fn read_until(&mut self, is_enough: impl Fn(&str) -> bool) -> Result<(), String> {
        let end = Instant::now() + 2 * MINUTE;
        while !is_enough(&self.shown) {
            let bytes = self.screen.recv_timeout(end.saturating_duration_since(Instant::now()));
            self.shown += &String::from_utf8_lossy(&bytes.map_err(|error| error.to_string())?);
        }
        Ok(())
    }

    /// Replaces the ports in a line with free ones. A server without `--listen` gets its address
    /// from `BEACH_LISTEN`.
    fn with_free_ports(&mut self, line: &str) -> String {
        let words = line.split(' ').map(|word| match word.strip_prefix("127.0.0.1:") {
            Some(port) if port != "0" => {
                format!("127.0.0.1:{}", self.ports.entry(port.to_owned()).or_insert_with(free_port))
            }
            _ if word == "play" || word == "demo" => format!("{word} --http 127.0.0.1:0"),
            _ => word.to_owned(),
        });
        words.collect::<Vec<_>>().join(" ")
    }

    /// Runs an example line as a user would, and checks its exit status.
    fn run(&mut self, line: &str) -> Result<(), String> {
        let comment = line.split_once("  # ").map_or("", |(_, comment)| comment);
        let wanted = comment.split_once("exit ").map_or("0", |(_, rest)| &rest[..1]);
        let typed = self.with_free_ports(line);
        self.shown.clear();
        self.send(&format!("status=0; {{ {typed}\n}} <&2; printf '{MARK}%d{MARK}' $status"));

        let has_ended = |shown: &str| shown.matches(MARK).count() == 2;
        let is_in_background = line.contains(" & ");
        if is_in_background || comment.contains("Ctrl-") {
            let sign = SIGNS_OF_LIFE.iter().find(|(part, _)| line.contains(part));
            let (_, sign) = sign.ok_or("no sign of life is known for it")?;
            self.read_until(|shown| {
                if is_in_background {
                    shown.contains(sign) || shown.contains("error:")
                } else {
                    shown.contains(sign) || has_ended(shown)
                }
            })?;
            if self.shown.contains("error:") {
                return Err("it did not start".to_owned());
            }
        }

        if comment.contains("Ctrl-D") {
            self.keyboard.write_all(b"\x04").expect("a key");
        } else if comment.contains("Ctrl-C") {
            self.signal(Signal::INT).expect("bash is alive");
        }

        self.read_until(has_ended)?;
        match self.shown.split(MARK).nth(1).unwrap_or_default() {
            status if status == wanted || status == "130" && comment.contains("Ctrl-C") => Ok(()),
            status => Err(format!("status {status}, expected {wanted}")),
        }
    }
}

/// Runs a block of examples. Afterwards none of its servers may be running, and `~` may hold only
/// the prompt's history.
fn run_block(lines: &[String]) -> Result<(), String> {
    let mut shell = Shell::start();
    let lines = lines.iter().map(|line| line.trim_start());
    for line in lines.chain(["wait", r#"! find ~ -type f | grep -v history || false"#]) {
        if let Err(why) = shell.run(line) {
            let start = shell.shown.floor_char_boundary(shell.shown.len().saturating_sub(1000));
            return Err(format!("$ {line}\n{}\n{why}", &shell.shown[start..]));
        }
    }
    Ok(())
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_example_in_the_help_works_in_an_empty_directory() {
    if !has(Need::Bash, "bash --version") || !terminal::is_available() {
        return;
    }

    let all = ["beach", "beach-walDump", "beach-sstDump", "beach-manifest", "beach-crash"];
    let mut blocks: Vec<_> = all.iter().flat_map(|program| blocks(&[program])).collect();
    let written = include_str!("../../../src/cli/examples.txt");
    assert_eq!(blocks.len(), written.lines().filter(|line| line.starts_with("# ")).count());

    if !has(Need::Man, "man -w") {
        for (_, lines) in &mut blocks {
            lines.retain(|line| !line.trim_start().starts_with("man "));
        }
    }
    if !has(Need::Strace, "strace -f -o /dev/null true") {
        blocks.retain(|(name, _)| !name.ends_with("disk-full") && !name.ends_with("fsync-fails"));
        for (_, lines) in &mut blocks {
            lines.retain(|line| !(line.contains("beach-crash power ") && line.contains(" -- ")));
        }
    }

    // Blocks are taken from the end of the list, where the slow ones are.
    let (blocks, failures) = (Mutex::new(blocks), Mutex::new(Vec::new()));
    let next = || blocks.lock().expect("no panic").pop();
    let work = || {
        while let Some((name, lines)) = next() {
            if let Err(why) = run_block(&lines) {
                failures.lock().expect("no panic").push(format!("{name} --help:\n{why}"));
            }
        }
    };

    std::thread::scope(|scope| {
        for _ in 0..SHELLS {
            scope.spawn(work);
        }
    });
    let failures = failures.into_inner().expect("no panic");
    assert!(failures.is_empty(), "\n{}", failures.join("\n\n"));
}

/// Tests the harness itself. It also detects a failure in the middle of a line or a pipeline, and a
/// server that does not start.
#[test]
fn a_broken_example_is_detected() {
    if !has(Need::Bash, "bash --version") || !terminal::is_available() {
        return;
    }
    for (line, why) in [
        ("beach --db shop get apple", "status 5, expected 0"),
        ("beach --db shop scan | cat; true", "status 5, expected 0"),
        ("beach --db shop put apple 120  # exit 1", "status 0, expected 1"),
        ("beach --db shop serve --users nobody.txt  # until Ctrl-C", "it did not start"),
        ("touch ~/.bashrc", "status 1, expected 0"),
    ] {
        let found = run_block(&[line.to_owned()]).expect_err(line);
        assert!(found.ends_with(why), "{found}");
    }
}
