//! Output on a terminal follows the user's settings for color, width and locale. Also covers closed
//! and unwritable output.

use std::fs::File;
use std::io::{BufRead as _, BufReader, Read as _};
use std::process::Stdio;

use rustix::fs::{Mode, OFlags};
use rustix::pty::{OpenptFlags, grantpt, openpt, ptsname, unlockpt};
use rustix::termios::{Winsize, tcsetwinsize};

use crate::support::process::Command;
use crate::support::skips::{Need, is_linux, require};
use crate::support::{BEACH, TestDir};

/// Whether this machine has pseudo-terminals. Records a skip if it does not.
#[must_use]
pub(crate) fn is_available() -> bool {
    require(Need::Terminal, openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).is_ok())
}

/// Opens a pseudo-terminal of 200 columns. Returns its master side, for the test, and its slave
/// side, for programs.
pub(super) fn open() -> (File, File) {
    let main = openpt(OpenptFlags::RDWR | OpenptFlags::NOCTTY).expect("a terminal");
    grantpt(&main).and_then(|()| unlockpt(&main)).expect("a terminal");
    let name = ptsname(&main, Vec::new()).expect("its name").into_string().expect("plain");
    // Without NOCTTY, it would become the controlling terminal of a test program that leads its own session.
    let flags = OFlags::RDWR | OFlags::NOCTTY | OFlags::CLOEXEC;
    let terminal = File::from(rustix::fs::open(name, flags, Mode::empty()).expect("the terminal"));
    let size = Winsize { ws_row: 50, ws_col: 200, ws_xpixel: 0, ws_ypixel: 0 };
    tcsetwinsize(&terminal, size).expect("a size");
    (File::from(main), terminal)
}

/// Returns what `beach` prints on a terminal with these environment variables.
fn shown(words: &[&str], variables: &[(&str, &str)]) -> String {
    let mut command = Command::new(BEACH);
    command.args(words).env("TERM", "xterm").env("LANG", "C.UTF-8");
    command.envs(variables.iter().copied());
    let (is_success, text) = run(command);
    assert!(is_success);
    text
}

/// Runs a command on a terminal, and returns whether it succeeded and what it showed.
pub(crate) fn run(mut command: Command) -> (bool, String) {
    let (mut main, terminal) = open();
    let stream = || Stdio::from(terminal.try_clone().expect("a descriptor"));
    command.stdin(stream()).stdout(stream()).stderr(stream());
    let mut child = command.spawn().expect("the program");
    drop((command, terminal));
    let mut bytes = Vec::new();
    // Reading from the master side fails once the program has closed the terminal.
    let _ = main.read_to_end(&mut bytes);
    (child.wait().expect("its end").success(), String::from_utf8(bytes).expect("text"))
}

fn store() -> (TestDir, String) {
    let place = TestDir::with(&[("apple", "120"), ("µ", "…")]);
    place.run(["flush"]).expect(0);
    let db = place.db().to_str().expect("a plain path").to_owned();
    (place, db)
}

/// `--help` follows the same color rules as all other output.
#[test]
fn colors_follow_the_terminal_the_environment_and_the_color_option() {
    if !is_available() {
        return;
    }

    let (_place, db) = store();
    for words in [&["--db", &db, "lsm"][..], &["get", "--help"]] {
        for (variables, is_colored) in [
            (&[][..], true),
            (&[("TERM", "dumb")], false),
            (&[("NO_COLOR", "1")], false),
            (&[("CLICOLOR", "0")], false),
        ] {
            let text = shown(words, variables);
            assert_eq!(text.contains("\x1b["), is_colored, "{words:?} {variables:?}: {text}");
        }

        let never = shown(&[&["--color", "never"], words].concat(), &[]);
        assert!(!never.contains("\x1b["), "{never}");
        let last = shown(&[words, &["--color", "never"]].concat(), &[]);
        assert!(!last.contains("\x1b["), "{last}");

        let piped = |color: &str| {
            let output = Command::new(BEACH).arg(color).args(words).output().expect("it runs");
            String::from_utf8(output.stdout).expect("text").contains("\x1b[")
        };
        assert!(piped("--color=always") && !piped("--color=auto"), "{words:?}");
    }
}

/// Each step of `stats --watch` redraws the screen, including the earlier steps, unless the
/// terminal is dumb.
#[test]
fn a_watch_redraws_the_screen() {
    if !is_available() {
        return;
    }
    let (_place, db) = store();
    let words = ["--db", &db, "stats", "--watch", "0.01", "--count", "3"];
    let text = shown(&words, &[]);
    let screens: Vec<&str> = text.split("\x1b[H\x1b[J").skip(1).collect();
    assert_eq!((screens.len(), screens[2].matches(" 0 B ").count()), (3, 3), "{text}");
    assert!(!shown(&words, &[("TERM", "dumb")]).contains('\x1b'));
}

#[test]
fn text_wraps_at_the_width_in_columns() {
    if !is_available() {
        return;
    }
    for (columns, widest) in [("50", 30..=50), ("", 80..=100)] {
        let text = shown(&["explain", "BT005"], &[("COLUMNS", columns), ("TERM", "dumb")]);
        let width = text.lines().map(|line| line.trim_end().chars().count()).max();
        assert!(widest.contains(&width.unwrap_or_default()), "{columns}: {text}");
    }
    let help = shown(&["get", "--help"], &[("COLUMNS", "60"), ("TERM", "dumb")]);
    // Examples are not wrapped, so that they can be copied.
    let mut lines = help.lines().take_while(|line| !line.starts_with("Examples:"));
    assert!(lines.clone().count() > 5, "{help}");
    assert!(lines.all(|line| line.trim_end().chars().count() <= 60), "{help}");
}

/// The block is the answer that a reader of a trace looks for, so its column is hidden last.
#[test]
fn a_narrow_terminal_hides_the_times_of_a_get_first() {
    if !is_available() {
        return;
    }
    let (_place, db) = store();
    for (columns, header) in [
        ("100", "step where outcome block from read µs"),
        ("72", "step where outcome block from read"),
        ("66", "step where outcome block read"),
    ] {
        let variables = [("COLUMNS", columns), ("TERM", "dumb")];
        let text = shown(&["--db", &db, "explain", "get", "apple"], &variables);
        let names: Vec<&str> = text.lines().next().expect("a header").split_whitespace().collect();
        assert_eq!(names.join(" "), header, "{text}");
    }
}

/// Keys are printed as they are, in any locale.
#[test]
fn the_locale_does_not_change_the_output() {
    if !is_available() {
        return;
    }
    let (_place, db) = store();
    let lsm = |locale: &str| shown(&["--db", &db, "lsm"], &[("LC_ALL", locale)]);
    assert!(lsm("C").contains('█'));
    assert_eq!(lsm("C"), lsm("C.UTF-8"));
}

/// This matches the behavior of `tail -f FILE | head -n 1`.
#[test]
fn following_a_wal_ends_when_the_pipe_is_closed() {
    let (place, _) = store();
    let mut command = Command::new("beach-walDump");
    command.arg("--follow").arg(place.db()).stdout(Stdio::piped());
    let mut child = command.spawn().expect("the program");
    let mut output = BufReader::new(child.stdout.take().expect("its output"));
    let mut line = String::new();
    output.read_line(&mut line).expect("a line");
    assert!(line.contains("WAL"), "{line}");
    // The store is idle, so the tool has no output whose failure could reveal the closed pipe.
    drop(output);
    assert!(child.wait().expect("its end").success());
}

/// A failure to write `--help` or `--version` is reported like any other output error.
#[test]
fn help_that_cannot_be_written_is_an_error() {
    if !is_linux() {
        return;
    }
    for words in [&["--help"][..], &["--version"], &["put", "--help"]] {
        let full = File::options().write(true).open("/dev/full").expect("the device");
        let output = Command::new(BEACH).args(words).stdout(full).output().expect("it runs");
        let told = String::from_utf8_lossy(&output.stderr);
        assert_eq!(output.status.code(), Some(5), "{words:?}: {told}");
        assert!(told.contains("no space left"), "{told}");
    }
}
