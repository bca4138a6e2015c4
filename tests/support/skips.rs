//! Skipping a test, or a part of one, because the machine lacks something that it needs.
//!
//! Every skip goes through [`skip`]. `tests/skipped.rs` prints the list at the end of the run.

use std::fs::File;
use std::io::Write as _;

use super::process::Command;
use super::{skip_log, test_name};

/// If this variable is set, it lists the names of the needs that may be missing, and any other skip fails its test.
pub(super) const ALLOWED_SKIPS: &str = "BEACH_ALLOWED_SKIPS";

/// Something that a test needs besides Rust and a C compiler.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, strum::EnumString)]
#[strum(serialize_all = "kebab-case")]
pub(crate) enum Need {
    Bash,
    Book,
    Browser,
    Curl,
    DiskImages,
    FileSystem,
    Firefox,
    Fuse,
    GoClients,
    Linux,
    Man,
    Mount,
    NodeClients,
    OpenFiles,
    OrdinaryUser,
    OtherEngines,
    OtherRedisVersions,
    Prometheus,
    Python,
    PythonClients,
    Redis,
    Root,
    Sanitizer,
    SecondFileSystem,
    Shells,
    OpenSsl,
    Sqlite,
    Strace,
    Systemd,
    Terminal,
    UtilLinux,
    Wasm,
}

impl Need {
    /// Returns the instructions for providing this need.
    fn remedy(self) -> &'static str {
        match self {
            Need::Bash => "apt-get install bash",
            Need::Book => "build the site with .ci/book DIR DEMO, and set BEACH_BOOK=DIR",
            Need::Browser => "apt-get install chromium npm; npm install --prefix tests/clients",
            Need::Curl => "apt-get install curl",
            Need::DiskImages => "apt-get install btrfs-progs e2fsprogs xfsprogs, and run as root",
            Need::FileSystem => "set TMPDIR to a directory on ext4",
            Need::Firefox => "apt-get install firefox-esr npm; npm install --prefix tests/clients",
            Need::Fuse => "apt-get install bindfs, and run as root",
            Need::GoClients => "apt-get install golang-go golang-github-gomodule-redigo-dev",
            Need::Linux => "run on Linux, with /proc and /dev/full",
            Need::Man => "apt-get install man-db",
            Need::Mount => "run as root, on a machine that allows unshare and mount",
            Need::NodeClients => "apt-get install npm; npm install --prefix tests/clients",
            Need::OpenFiles => "raise the hard limit on open files to 4096, with ulimit -Hn",
            Need::OrdinaryUser => "run as a user other than root",
            Need::OtherEngines => "apt-get install python3 libleveldb-dev librocksdb-dev",
            Need::OtherRedisVersions => "set BEACH_MODELS=DIR/redis-server:DIR/valkey-server",
            Need::Prometheus => "apt-get install prometheus prometheus-redis-exporter",
            Need::Python => "apt-get install python3",
            Need::PythonClients => "pip install -r tests/clients/requirements.txt",
            Need::Redis => "apt-get install redis-server",
            Need::Root => "run as root, with its capabilities",
            Need::Sanitizer => "apt-get install gcc",
            Need::SecondFileSystem => {
                "put TMPDIR on another file system than /dev/shm or the build"
            }
            Need::Shells => "apt-get install elvish fish zsh, and install PowerShell as pwsh",
            Need::OpenSsl => "apt-get install openssl",
            Need::Sqlite => "apt-get install sqlite3 python3",
            Need::Strace => "apt-get install strace, and allow ptrace",
            Need::Systemd => "apt-get install systemd",
            Need::Terminal => "allow pseudo-terminals, with /dev/ptmx",
            Need::UtilLinux => "apt-get install util-linux bsdutils",
            Need::Wasm => {
                "rustup target add wasm32-unknown-unknown; run cargo test-full, or set BEACH_SITE"
            }
        }
    }
}

/// Records that the running test skips the checks that require `need`. Call it on the test's own
/// thread.
///
/// # Panics
/// If `BEACH_ALLOWED_SKIPS` is set and does not list the need.
#[track_caller]
pub(crate) fn skip(need: Need) {
    let (test, missing) = (test_name(), format!("{need}: {}", need.remedy()));
    if let Ok(allowed) = std::env::var(ALLOWED_SKIPS) {
        let is_allowed = allowed.split(',').any(|name| name.parse() == Ok(need));
        assert!(is_allowed, "{ALLOWED_SKIPS} does not allow {test} to skip. It needs {missing}");
    }
    // The test harness would discard the output of `eprintln!`.
    let notice = format!("skipped: {test} needs {missing}\n");
    std::io::stderr().write_all(notice.as_bytes()).expect("standard error is writable");
    let log = File::options().create(true).append(true).open(skip_log::path());
    let line = format!("{missing}\t{test}\n");
    // The write can fail for lack of permission only in a run without Cargo, and such a run prints
    // no list.
    let _ = log.and_then(|mut log| log.write_all(line.as_bytes()));
}

/// Returns whether the need is met, and records a skip if it is not.
#[must_use]
#[track_caller]
pub(crate) fn require(need: Need, is_met: bool) -> bool {
    if !is_met {
        skip(need);
    }
    is_met
}

/// Returns whether a command that probes for the need succeeds, and records a skip if it does not.
#[must_use]
#[track_caller]
pub(crate) fn probe(need: Need, command: &mut Command) -> bool {
    require(need, command.output().is_ok_and(|it| it.status.success()))
}

/// The same as [`probe`], for a line of `sh`.
#[must_use]
#[track_caller]
pub(crate) fn has(need: Need, line: &str) -> bool {
    probe(need, Command::new("sh").args(["-c", line]))
}

/// Returns whether this is Linux, and records a skip if it is not.
#[must_use]
#[track_caller]
pub(crate) fn is_linux() -> bool {
    require(Need::Linux, cfg!(target_os = "linux"))
}

/// Raises this process's limit on open files, and returns whether it allows `count` files. Records
/// a skip if it does not.
#[cfg(unix)]
#[must_use]
#[track_caller]
pub(crate) fn can_open_files(count: u64) -> bool {
    use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};

    let limit = getrlimit(Resource::Nofile);
    let raise = || setrlimit(Resource::Nofile, Rlimit { current: Some(count), ..limit }).is_ok();
    require(Need::OpenFiles, limit.current.is_none_or(|current| current >= count) || raise())
}
