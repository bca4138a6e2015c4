//! The guarantees of `support::process`, on which all tests with child processes rely.
#![allow(clippy::disallowed_methods, reason = "these tests look at processes, not at a store")]

use std::io::{BufRead as _, BufReader, Read as _};
use std::os::unix::process::ExitStatusExt as _;
use std::panic::catch_unwind;
use std::process::{ChildStdout, Stdio};
use std::time::{Duration, Instant};

use rustix::process::Signal;

use crate::support::child;
use crate::support::process::{Child, Command};

/// Starts a shell with a grandchild, and returns the pipe that both hold for two minutes.
fn start_family(timeout: Duration) -> (Child, BufReader<ChildStdout>) {
    let mut command = Command::new("sh");
    command.args(["-c", "sleep 120 & echo started; wait"]).timeout(timeout);
    let mut shell = command.stdout(Stdio::piped()).spawn().expect("a shell");
    let mut pipe = BufReader::new(shell.stdout.take().expect("a pipe"));
    pipe.read_line(&mut String::new()).expect("a line");
    (shell, pipe)
}

/// Requires that all processes which hold the pipe end long before their sleep does.
fn assert_closes(mut pipe: impl std::io::Read) {
    let start = Instant::now();
    pipe.read_to_end(&mut Vec::new()).expect("the end of the pipe");
    assert!(start.elapsed() < Duration::from_secs(60), "a process was left behind");
}

/// The test runs again with ignored and blocked signals, and with the variables of a user.
#[test]
#[expect(unsafe_code, reason = "signal dispositions and masks have no safe wrapper")]
fn a_child_inherits_neither_signal_settings_nor_variables() {
    if child::argument().is_none() {
        let mut again = child::command("");
        again.envs([("BEACH_DB", "shop"), ("http_proxy", "proxy"), ("TZ", "Asia/Kolkata")]);
        return assert!(again.status().expect("it runs").success());
    }
    // SAFETY: all zeros are a valid `sigset_t`, and ignoring a signal runs no code.
    unsafe {
        libc::signal(libc::SIGINT, libc::SIG_IGN);
        libc::signal(libc::SIGHUP, libc::SIG_IGN);
        let mut blocked: libc::sigset_t = std::mem::zeroed();
        libc::sigaddset(&raw mut blocked, libc::SIGTERM);
        libc::pthread_sigmask(libc::SIG_BLOCK, &raw const blocked, std::ptr::null_mut());
    }
    for signal in [Signal::TERM, Signal::INT, Signal::HUP] {
        let mut sleep = Command::new("sleep").arg("20").spawn().expect("it starts");
        sleep.signal(signal);
        assert_eq!(sleep.wait().expect("its end").signal(), Some(signal.as_raw()));
    }
    let script = r#"echo "[$BEACH_DB$http_proxy] $TZ $HOME""#;
    Command::new("sh").args(["-c", script]).assert().stdout("[] UTC /dev/null\n");
}

#[test]
fn a_child_and_its_descendants_are_killed_at_the_deadline() {
    let (mut shell, pipe) = start_family(Duration::from_millis(300));
    assert_closes(pipe);
    let failure = catch_unwind(std::panic::AssertUnwindSafe(|| shell.wait()));
    let message = failure.expect_err("the wait fails the test").downcast::<String>();
    assert!(message.expect("a message").starts_with("killed after 300ms: "));
}

#[test]
fn a_dropped_child_takes_its_descendants_with_it() {
    let (shell, pipe) = start_family(Duration::MAX);
    drop(shell);
    assert_closes(pipe);
}

/// The test runs again and kills itself. Its child holds a named pipe, which must then close.
#[test]
fn children_end_with_a_killed_test_program() {
    if let Some(pipe) = child::argument() {
        let mut command = Command::new("sh");
        command.args(["-c", r#"exec 3> "$0"; echo started; exec sleep 120"#]).arg(pipe);
        let mut shell = command.stdout(Stdio::piped()).spawn().expect("a shell");
        shell.stdout.as_mut().expect("a pipe").read_exact(&mut [0]).expect("it has started");
        rustix::process::kill_process(rustix::process::getpid(), Signal::KILL).expect("a signal");
    }
    let dir = tempfile::tempdir().expect("a directory");
    let path = dir.path().join("pipe");
    Command::new("mkfifo").arg(&path).assert().success();
    let mut reader = Command::new("cat").arg(&path).stdout(Stdio::piped()).spawn().expect("cat");
    let status = child::command(&path).status().expect("it runs");
    assert_eq!(status.signal(), Some(Signal::KILL.as_raw()));
    assert_closes(reader.stdout.take().expect("a pipe"));
}
