//! Commands that listen on a port: their default ports do not collide, and they suggest a fix if an
//! address is in use.

use std::net::TcpListener;
use std::process::Stdio;

use rustix::process::Signal;

use crate::support::process::Command;
use crate::support::{BEACH, RunResult, RunningProcess, TestDir, bare};

/// Starts three web UIs at once, none of them with an explicit address.
#[test]
fn web_uis_avoid_the_ports_of_a_server_and_of_each_other() {
    let place = TestDir::new();
    let mut ports = vec!["7379".to_owned(), "7380".to_owned()];
    let pages = [&["play"][..], &["cluster", "demo"], &["play"]].map(|words| {
        let mut command = Command::new(BEACH);
        command.args(words).arg("--no-browser").env("TMPDIR", place.root());
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut page = RunningProcess(command.spawn().expect("the program"));
        let line = page.read_line();
        let port = line.strip_prefix("http://127.0.0.1:").and_then(|it| it.split_once('/'));
        let port = port.expect("an address").0.to_owned();
        assert!(!ports.contains(&port), "{line}");
        ports.push(port);
        page
    });
    for mut page in pages {
        page.signal(Signal::TERM);
        page.wait().expect(0);
    }
}

#[test]
fn an_address_in_use_is_reported_with_the_option_that_changes_it() {
    let other = TcpListener::bind("127.0.0.1:0").expect("a port");
    let taken = other.local_addr().expect("its address").to_string();
    let serve = ["serve", "--listen", "127.0.0.1:0"];
    for (words, option) in [
        (&["serve"][..], "--listen"),
        (&serve, "--http"),
        (&[&serve[..], &["--node", "2", "--join", "127.0.0.1:0"]].concat(), "--peer-listen"),
        (&["play", "--no-browser"], "--http"),
        (&["cluster", "demo", "--no-browser"], "--http"),
    ] {
        let place = TestDir::new();
        RunResult::of(bare().env("BEACH_DB", place.db()).args(words).args([option, &taken]))
            .expect(5)
            .stderr_has(&format!("could not listen on {taken}: address already in use"))
            .stderr_has(&format!("give another port, like {option} 127.0.0.1:"));
    }
}

/// With port 0, a script can read the port from the first line of output, even with `2>&1`.
#[test]
fn a_server_prints_its_address_before_its_hint() {
    let place = TestDir::with(&[("tide", "low")]);
    let mut command = Command::new("sh");
    command.args(["-c", r#"exec "$0" --db "$1" serve --listen 127.0.0.1:0 2>&1"#, BEACH]);
    let server = command.arg(place.db()).stdout(Stdio::piped()).spawn();
    let mut server = RunningProcess(server.expect("the program"));
    let lines = [server.read_line(), server.read_line()];
    assert!(lines[0].starts_with("listening on ") && lines[1].starts_with("try: "), "{lines:?}");
}
