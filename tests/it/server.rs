//! Tests the server as its clients see it: it runs as a separate process and is reached over a
//! socket.
#![allow(clippy::disallowed_methods, reason = "these tests start servers and talk to them")]

pub(crate) mod append_logs;
mod backup;
mod batches;
mod browser_demo;
pub(crate) mod changes;
mod clients;
mod cluster;
mod command_line;
mod conditions;
mod config;
mod databases;
mod demo;
pub(crate) mod events;
mod failures;
mod hanging_fsync;
mod hostile;
pub(crate) mod http;
mod key_counts;
mod large;
mod many_clients;
#[cfg(target_os = "linux")]
mod memory_limit;
mod metrics;
mod own_program;
mod permissions;
mod privacy;
mod ranges;
mod reopening;
mod rotation;
mod sameness;
mod scripts;
mod service;
mod silence;
mod slow_clients;
#[cfg(target_os = "linux")]
mod transaction_limits;
pub(crate) mod web_ui;
mod web_ui_rules;

use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Stdio;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use crate::support::process::{Child, Command};
use crate::support::skips::{Need, probe, require, skip};
pub(crate) use crate::support::until;
use crate::support::{RunResult, bare};

/// Runs `beach` on the store in `dir`.
#[track_caller]
fn beach(dir: &Path, words: &[&str]) -> RunResult {
    RunResult::of_text(bare().arg("--db").arg(dir).args(words))
}

/// A server in its own process, which is killed when the test ends.
pub(crate) struct ServerProcess {
    pub(crate) process: Child,
    pub(crate) port: u16,
    /// The HTTP port, if the server listens for HTTP.
    pub(crate) http: Option<u16>,
}

impl ServerProcess {
    /// Serves the store in `dir`.
    pub(crate) fn start(dir: &Path, options: &[&str]) -> ServerProcess {
        let mut command = Command::new("beach");
        command.arg("--db").arg(dir).args(["serve", "--listen", "127.0.0.1:0", "-q"]).args(options);
        ServerProcess::run(command, options.contains(&"--http"))
    }

    /// Runs a command that starts a server, and waits until it is ready.
    pub(crate) fn run(
        mut command: impl std::borrow::BorrowMut<Command>,
        has_http: bool,
    ) -> ServerProcess {
        let mut process = command.borrow_mut().stdout(Stdio::piped()).spawn().expect("it starts");
        let mut output = BufReader::new(process.stdout.as_mut().expect("its output"));
        let mut port = || {
            let mut line = String::new();
            output.read_line(&mut line).expect("a line");
            let port = line.trim().rsplit_once(':').and_then(|(_, port)| port.parse().ok());
            port.unwrap_or_else(|| panic!("no address in {line:?}"))
        };
        let first = port();
        let http = has_http.then(port);
        ServerProcess { process, port: first, http }
    }

    pub(crate) fn connect(&self) -> Connection {
        Connection::to(self.port)
    }
}

/// Starts a server on a new store, named `sand` in the returned temporary directory.
fn served(options: &[&str]) -> (tempfile::TempDir, ServerProcess) {
    let home = tempfile::tempdir().expect("a directory");
    let server = ServerProcess::start(&home.path().join("sand"), options);
    (home, server)
}

/// Makes the store in `dir` server 1 of a new cluster.
pub(crate) fn init_cluster(dir: &Path) {
    let ran = Command::new("beach").args(["cluster", "init"]).arg(dir).output().expect("it runs");
    assert!(ran.status.success(), "{}", String::from_utf8_lossy(&ran.stderr));
}

/// Like [`served`], for the first server of a new cluster.
fn served_in_cluster(options: &[&str]) -> (tempfile::TempDir, ServerProcess) {
    let home = tempfile::tempdir().expect("a directory");
    init_cluster(&home.path().join("sand"));
    let server = ServerProcess::start(&home.path().join("sand"), options);
    (home, server)
}

/// Returns an unused port that no other test is given. It lies below the ephemeral port range.
pub(crate) fn free_port() -> u16 {
    static TAKEN: AtomicU32 = AtomicU32::new(0);
    let next =
        || 10_000 + (std::process::id() * 211 + TAKEN.fetch_add(1, Ordering::Relaxed)) % 10_000;
    let mut ports = std::iter::repeat_with(|| next() as u16).take(10_000);
    // Probe by connecting, not by binding: a process that another test spawns at that moment would
    // inherit the socket and briefly keep the port.
    ports.find(|port| TcpStream::connect(("127.0.0.1", *port)).is_err()).expect("a port")
}

/// Starts another program, and waits until it listens on `port`. Returns `None` if the program is
/// not installed.
fn start_listener(need: Need, command: &mut Command, port: u16) -> Option<Child> {
    let started = command.stdout(Stdio::null()).stderr(Stdio::null()).spawn();
    let process = started.inspect_err(|_| skip(need)).ok()?;
    until("it listens", || TcpStream::connect(("127.0.0.1", port)).ok());
    Some(process)
}

/// The user and group id of the unprivileged user `nobody`.
const NOBODY: u32 = 65534;

/// Gives a directory and its content to `nobody`, with copies of `beach` and its server, because the build may be
/// in a private directory. Records a skip and returns false unless that user can run the copy.
fn chown_to_nobody(dir: &Path) -> bool {
    // Another process makes the copy. A child of another test could otherwise inherit the open
    // file, and the system refuses to run a file that is open for writing.
    let script = format!(r#"cp "$0" "$0-server" . && chown -R {NOBODY}:{NOBODY} ."#);
    let mut shell = Command::new("sh");
    shell.args(["-c", &script, env!("CARGO_BIN_EXE_beach")]).current_dir(dir);
    require(Need::Root, rustix::process::geteuid().is_root())
        && probe(Need::Root, &mut shell)
        && probe(Need::Root, beach_as_nobody(dir).arg("--version"))
}

/// Returns the command that runs `beach` as `nobody`, in a directory of [`chown_to_nobody`].
fn beach_as_nobody(dir: &Path) -> Command {
    let mut command = Command::new(dir.join("beach"));
    command.user(NOBODY).current_dir(dir);
    command
}

/// A minimal RESP client that returns replies as raw bytes.
pub(crate) struct Connection {
    stream: BufReader<TcpStream>,
}

impl Connection {
    pub(crate) fn to(port: u16) -> Connection {
        let stream = TcpStream::connect(("127.0.0.1", port)).expect("a connection");
        stream.set_nodelay(true).expect("an option");
        stream.set_read_timeout(Some(Duration::from_secs(60))).expect("an option");
        Connection { stream: BufReader::new(stream) }
    }

    pub(crate) fn send(&mut self, bytes: &[u8]) {
        self.stream.get_mut().write_all(bytes).expect("sent");
    }

    /// Sends a command and returns its reply, or an empty string if the server has closed the
    /// connection.
    pub(crate) fn try_call(&mut self, words: &[&str]) -> String {
        match self.stream.get_mut().write_all(&request(words)) {
            Ok(()) => String::from_utf8_lossy(&self.read_reply()).into_owned(),
            Err(_) => String::new(),
        }
    }

    /// Reads the next raw reply. It is empty if the connection is closed.
    pub(crate) fn read_reply(&mut self) -> Vec<u8> {
        read_reply(&mut self.stream)
    }

    /// Sends a command and returns its reply as text.
    pub(crate) fn call(&mut self, words: &[&str]) -> String {
        self.send(&request(words));
        String::from_utf8_lossy(&self.read_reply()).into_owned()
    }
}

/// Reads one complete RESP reply. It is empty at the end of the stream.
fn read_reply(stream: &mut impl BufRead) -> Vec<u8> {
    let (mut answer, mut left) = (Vec::new(), 1);
    while left > 0 {
        left -= 1;
        let begin = answer.len();
        if stream.read_until(b'\n', &mut answer).unwrap_or(0) == 0 {
            return Vec::new();
        }

        let count = || {
            let digits = answer[begin + 1..].trim_ascii_end();
            str::from_utf8(digits).expect("digits").parse::<i64>().expect("a number")
        };
        match answer[begin] {
            b'$' | b'=' if count() >= 0 => {
                let mut bytes = vec![0; count() as usize + 2];
                stream.read_exact(&mut bytes).expect("what was promised");
                answer.extend(bytes);
            }
            b'*' | b'~' => left += count().max(0),
            b'%' => left += 2 * count(),
            _ => {}
        }
    }

    answer
}

/// Encodes a command as a RESP array of bulk strings.
pub(crate) fn request<W: AsRef<[u8]>>(words: &[W]) -> Vec<u8> {
    let mut bytes = format!("*{}\r\n", words.len()).into_bytes();
    for word in words {
        bytes.extend(format!("${}\r\n", word.as_ref().len()).bytes());
        bytes.extend([word.as_ref(), b"\r\n"].concat());
    }
    bytes
}
