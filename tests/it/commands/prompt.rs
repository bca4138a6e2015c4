//! `beach --db DIR` without a command: a script on standard input, or a prompt on a terminal.

use std::io::{BufReader, Read as _};
use std::path::Path;
use std::process::Stdio;
use std::sync::mpsc::{self, Receiver};

use rustix::fs::{Mode, OFlags};

use crate::support::process::Command;
use crate::support::skips::{Need, has};
use crate::support::{MINUTE, RunningProcess, TestDir, until};

/// The script has quotes, a comment, a value that spans two lines, and a `get` of an absent key.
/// That `get` does not stop the script, but makes the exit status 1.
#[test]
fn a_script_runs_the_commands_of_the_command_line() {
    let place = TestDir::new();
    let script =
        "put tide low\n\n# comment\nput 'a key' \"two\nlines\"\nget nothing\nscan --keys-only\n";
    place.feed(&[], script).expect(1).prints("a key\ntide\n").stderr_has("not found: nothing");
    place.run(["get", "a key"]).expect(0).prints("two\nlines\n");
    place.feed(&["--json"], "get tide").expect(0).objects();
}

/// The error names the line. Earlier commands keep their effect, and later ones do not run.
#[test]
fn a_script_stops_at_its_first_error() {
    let cases = [
        ("explode", 2, "line 2: unrecognized subcommand 'explode'"),
        ("put k --value-file -", 2, "line 2: standard input is the script itself"),
        ("put k 5;", 2, "line 2: "),
        ("incr a", 2, "line 2: "),
        ("get 'open", 2, "line 2: a quote is not closed"),
        ("load missing", 5, "line 2: could not open missing"),
    ];
    for (line, code, why) in cases {
        let place = TestDir::new();
        place.feed(&[], format!("put a x\n{line}\nput b 2\n")).expect(code).stderr_has(why);
        place.run(["scan"]).expect(0).prints("a\tx\n");
    }
    // Empty input is an error, so that a job whose command got lost does not appear to succeed.
    TestDir::new().feed(&[], "").expect(2).stderr_has("no command");
}

/// A pseudo-terminal, created by `script`, in which `beach` runs. The file `tty` holds its path.
struct Terminal {
    running: RunningProcess,
    output: Receiver<u8>,
}

impl Terminal {
    fn open(place: &TestDir, state: Option<&Path>) -> Terminal {
        let mut command = Command::new("script");
        command
            .args(["-qfec", "tty > tty; exec beach --db db", "/dev/null"])
            .env("HOME", place.root())
            .envs(state.map(|dir| ("XDG_STATE_HOME", dir)));
        command.env("TERM", "xterm").current_dir(place.root());
        command.stdin(Stdio::piped()).stdout(Stdio::piped());
        let mut running = RunningProcess(command.spawn().expect("script, of util-linux"));
        let output = running.child().stdout.take().expect("an open output");
        let (sender, receiver) = mpsc::channel();
        std::thread::spawn(move || {
            BufReader::new(output)
                .bytes()
                .map_while(Result::ok)
                .try_for_each(|byte| sender.send(byte))
        });
        Terminal { running, output: receiver }
    }

    /// Waits until the terminal shows `text`.
    fn wait_for(&mut self, text: &str) {
        let mut seen = Vec::new();
        while !seen.ends_with(text.as_bytes()) {
            let byte = self.output.recv_timeout(MINUTE);
            seen.push(byte.unwrap_or_else(|_| panic!("{}", String::from_utf8_lossy(&seen))));
        }
    }

    fn send_keys(&mut self, keys: &str) {
        self.running.write(keys);
    }

    /// Types a line, and waits until a program has read it from the terminal.
    fn send_line_to_reader(&mut self, place: &TestDir, line: &str) {
        self.send_keys(&format!("{line}\r"));
        // The terminal echoes a line when it adds the line to its input queue.
        self.wait_for(&format!("{line}\r\n"));

        let path = std::fs::read_to_string(place.path("tty")).expect("the terminal's path");
        let flags = OFlags::RDONLY | OFlags::NOCTTY | OFlags::CLOEXEC;
        let device = rustix::fs::open(path.trim(), flags, Mode::empty()).expect("the terminal");
        until("the line is read", || {
            let unread_size = rustix::io::ioctl_fionread(&device).expect("the queue's size");
            (unread_size == 0).then_some(())
        });
    }
}

/// Tab completes commands and keys. Ctrl-C ends a command but not the session. The next session has
/// the previous one's history.
#[test]
fn a_prompt_completes_remembers_and_survives_an_interrupt() {
    if !has(Need::UtilLinux, "script -qec true /dev/null") {
        return;
    }
    let place = TestDir::with(&[("apple", "120"), ("beach", "sand")]);
    let mut terminal = Terminal::open(&place, None);
    terminal.wait_for("db> ");
    terminal.send_keys("ge\tapp\t\r");
    terminal.wait_for("120\r\n");
    terminal.wait_for("db> ");
    terminal.send_keys("put blob --value-file -\r");
    terminal.wait_for("\r\n");
    // Ctrl-C would miss a command that has not started yet.
    terminal.send_line_to_reader(&place, "unfinished");
    terminal.send_keys("\x03");
    terminal.wait_for("db> ");
    terminal.send_keys("exit\r");
    terminal.running.child().wait().expect("its end");
    place.run(["get", "blob"]).expect(1);

    let mut again = Terminal::open(&place, None);
    again.wait_for("db> ");
    again.send_keys("\x10\x10\x10\r"); // Ctrl-P: exit, put, get
    again.wait_for("120\r\n");

    // If `XDG_STATE_HOME` is set, the history is kept there.
    let mut elsewhere = Terminal::open(&place, Some(place.root()));
    elsewhere.wait_for("db> ");
    elsewhere.send_keys("exists apple\r");
    elsewhere.wait_for("db> ");
    let history = std::fs::read_to_string(place.path("beach_history")).expect("the history");
    assert!(history.contains("exists apple") && !history.contains("put blob"), "{history}");
}

#[test]
fn a_prompt_runs_each_line_that_is_pasted_or_typed_ahead() {
    if !has(Need::UtilLinux, "script -qec true /dev/null") {
        return;
    }
    for keys in ["\x1b[200~del old\rget keep\x1b[201~\r", "del old\rget keep\r"] {
        let place = TestDir::with(&[("old", "1"), ("keep", "120")]);
        let mut terminal = Terminal::open(&place, None);
        terminal.wait_for("db> ");
        terminal.send_keys(keys);
        terminal.wait_for("120\r\n");
        place.run(["keys"]).prints("keep\n");
    }
}

/// The store stays open from line to line, but not while a script waits for its next one.
#[test]
fn a_script_holds_its_store_only_while_lines_are_waiting() {
    let place = TestDir::new();
    let lines: String = (0..60).map(|n| format!("incr visits {n}\nget visits\n")).collect();
    assert!(place.feed(&[], lines).expect(0).text().ends_with("\n1770\n1770\n"));
    let mut wal = Command::new("beach-walDump");
    let wal = wal.arg(place.db()).output().expect("the log");
    let closed = String::from_utf8_lossy(&wal.stdout).matches(" close ").count();
    assert!((1..=3).contains(&closed), "the store was closed {closed} times");

    let mut script = place.start(&[]);
    script.write("put tide low\nget tide\n");
    assert_eq!(script.read_line(), "low");
    // The script is now waiting for input and releases the store, so another process can write.
    place.run(["put", "tide", "high"]).expect(0);
    script.write("get tide\n");
    assert_eq!(script.read_line(), "high");
    script.write("put tide low\nput --if-equals low tide turned\nget tide\n");
    assert_eq!(script.read_line(), "turned");
}

/// `use` overrides the keyspace of the command line, and a line's own option overrides `use`.
#[test]
fn a_script_ignores_case_and_can_change_its_keyspace() {
    let place = TestDir::new();
    let script = "SET Key 1\nUSE users\nPut Key 2\nflush\nget Key --in first\nGET Key\n";
    place.feed(&["--in", "first"], script).expect(0).prints("1\n2\n");
    place.feed(&[], "use users\nget Key\nuse default\nexists Key\n").expect(1).prints("2\n");
    place.feed(&[], "use\n").expect(2).stderr_has("line 1: `use` takes one keyspace");
}

#[test]
fn help_in_a_script_is_short_and_writes_nothing() {
    let place = TestDir::new();
    let ran = place.feed(&[], "help\n").expect(0);
    assert!(ran.text().contains("use KEYSPACE") && ran.text().lines().count() <= 24);
    assert!(place.feed(&[], "HELP PUT key\n").expect(0).text().starts_with("Store a value"));
    assert!(!place.db().exists());
}
