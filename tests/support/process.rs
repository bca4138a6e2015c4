//! Starting child processes. Every test starts its children through [`Command::spawn`].
//!
//! A child therefore does not depend on how the tests were started:
//!
//! - It has default signal dispositions and an empty signal mask, also under `nohup` or `&`.
//! - It gets a known environment, so it cannot see the user's `BEACH_DB`, home directory or proxy.
//! - It inherits none of the standard streams, so it cannot read from the user's terminal.
//! - It has a deadline, at which it is killed. That also ends every read from its pipes and sockets.
//! - It has its own process group, which is killed when the test fails or the test program ends.

mod watchdog;

use std::ffi::OsStr;
use std::io::{self, BufRead as _, BufReader, Write as _};
use std::ops::{Deref, DerefMut};
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Output, Stdio};
use std::time::Duration;
use std::{env, thread};

use watchdog::Watch;

/// How long a child may run, unless its test sets another limit. The limit only ends a hang, so it must be far
/// above what a busy machine needs for the slowest test, and the slow tests run in the quick tier's build too.
const TIMEOUT: Duration = Duration::from_mins(20);

/// The prefixes of the variables that every child inherits. The operating system, emulators and
/// instrumented builds need them.
const INHERITED: &[&str] = &[
    "ASAN_OPTIONS",
    "BEACH_MUTANT",
    "COMSPEC",
    "DYLD_",
    "LD_LIBRARY_PATH",
    "LLVM_PROFILE_FILE",
    "QEMU_",
    "RUST_BACKTRACE",
    "SYSTEMROOT",
    "TEMP",
    "TMP",
    "WINE",
];

/// The prefixes of the variables with which compilers and interpreters find their own files.
const TOOLCHAIN: &[&str] = &[
    "HOME",
    "CARGO_BUILD_",
    "CARGO_HOME",
    "CARGO_INCREMENTAL",
    "CARGO_PROFILE_",
    "CARGO_TARGET_",
    "CLIPPY_",
    "PYENV_",
    "RUSTC",
    "RUSTFLAGS",
    "RUSTUP_",
    "VIRTUAL_ENV",
];

/// Returns the directory of the programs. Cargo does not build them for the unit tests.
pub(crate) fn programs_dir() -> Option<&'static Path> {
    Path::new(option_env!("CARGO_BIN_EXE_beach")?).parent()
}

/// Returns the directories of a child's `PATH`. The programs under test come before installed ones.
pub(crate) fn search_path() -> Vec<PathBuf> {
    let inherited = env::var_os("PATH").unwrap_or_default();
    programs_dir().map(Path::to_owned).into_iter().chain(env::split_paths(&inherited)).collect()
}

/// Finds a program in [`search_path`]. With a bare name and a changed `PATH`, the standard library
/// would fork the whole test program, which is slow.
fn locate(program: &OsStr) -> PathBuf {
    let mut name = program.to_owned();
    name.push(env::consts::EXE_SUFFIX);
    let found = search_path().into_iter().map(|dir| dir.join(&name)).find(|path| path.is_file());
    found.unwrap_or_else(|| program.into())
}

/// A command with the methods of [`std::process::Command`], and the guarantees of this module.
#[derive(Debug)]
pub(crate) struct Command {
    inner: std::process::Command,
    /// The bytes that [`Command::output`] writes to standard input.
    input: Option<Vec<u8>>,
    has_stdout: bool,
    has_stderr: bool,
    timeout: Duration,
}

impl Command {
    /// Returns a command with the known environment. A bare name, such as `beach-walDump`, selects
    /// the program under test.
    pub(crate) fn new(program: impl AsRef<OsStr>) -> Command {
        let mut inner = std::process::Command::new(locate(program.as_ref()));
        inner.env_clear().stdin(Stdio::null());
        inner.env("PATH", env::join_paths(search_path()).expect("a search path"));
        // Nothing can be created below this home directory, not even by root.
        inner.env("HOME", "/dev/null").env("TZ", "UTC");
        #[cfg(unix)]
        std::os::unix::process::CommandExt::process_group(&mut inner, 0);
        let mut command =
            Command { inner, input: None, has_stdout: false, has_stderr: false, timeout: TIMEOUT };
        command.inherit(INHERITED);
        command
    }

    /// Returns the command of a compiler or interpreter, which may be installed in the user's home
    /// directory.
    pub(crate) fn toolchain(program: impl AsRef<OsStr>) -> Command {
        let mut command = Command::new(program);
        command.inherit(TOOLCHAIN);
        command
    }

    /// Passes on the variables of this process whose names start with one of the prefixes.
    pub(crate) fn inherit(&mut self, prefixes: &[&str]) -> &mut Command {
        self.envs(env::vars_os().filter(|(name, _)| {
            let name = name.to_string_lossy().to_ascii_uppercase();
            prefixes.iter().any(|prefix| name.starts_with(prefix))
        }))
    }

    pub(crate) fn arg(&mut self, argument: impl AsRef<OsStr>) -> &mut Command {
        self.inner.arg(argument);
        self
    }

    pub(crate) fn args(&mut self, words: impl IntoIterator<Item: AsRef<OsStr>>) -> &mut Command {
        self.inner.args(words);
        self
    }

    pub(crate) fn env(&mut self, name: &str, value: impl AsRef<OsStr>) -> &mut Command {
        self.inner.env(name, value);
        self
    }

    pub(crate) fn envs<K: AsRef<OsStr>, V: AsRef<OsStr>>(
        &mut self,
        variables: impl IntoIterator<Item = (K, V)>,
    ) -> &mut Command {
        self.inner.envs(variables);
        self
    }

    pub(crate) fn current_dir(&mut self, dir: impl AsRef<Path>) -> &mut Command {
        self.inner.current_dir(dir);
        self
    }

    pub(crate) fn stdin(&mut self, stream: impl Into<Stdio>) -> &mut Command {
        self.inner.stdin(stream);
        self
    }

    pub(crate) fn stdout(&mut self, stream: impl Into<Stdio>) -> &mut Command {
        self.has_stdout = true;
        self.inner.stdout(stream);
        self
    }

    pub(crate) fn stderr(&mut self, stream: impl Into<Stdio>) -> &mut Command {
        self.has_stderr = true;
        self.inner.stderr(stream);
        self
    }

    /// Runs the child with this user id and this group id.
    #[cfg(unix)]
    pub(crate) fn user(&mut self, id: u32) -> &mut Command {
        use std::os::unix::process::CommandExt as _;
        self.inner.uid(id).gid(id);
        self
    }

    /// Sets the bytes that [`Command::output`] writes to the child's standard input.
    pub(crate) fn write_stdin(&mut self, input: impl Into<Vec<u8>>) -> &mut Command {
        self.input = Some(input.into());
        self.stdin(Stdio::piped())
    }

    /// Sets how long the child may run.
    pub(crate) fn timeout(&mut self, timeout: Duration) -> &mut Command {
        self.timeout = timeout;
        self
    }

    /// Starts the child. An output stream that the test has not set goes to the test's captured
    /// output, which is shown only if the test fails.
    pub(crate) fn spawn(&mut self) -> io::Result<Child> {
        let mut child = self.start()?;
        if !self.has_stdout
            && let Some(stdout) = child.stdout.take()
        {
            forward(stdout);
        }
        if !self.has_stderr
            && let Some(stderr) = child.stderr.take()
        {
            forward(stderr);
        }
        Ok(child)
    }

    /// Runs the child, and returns its exit status.
    pub(crate) fn status(&mut self) -> io::Result<ExitStatus> {
        self.spawn()?.wait()
    }

    /// Runs the child, and collects the output streams that the test has not set.
    pub(crate) fn output(&mut self) -> io::Result<Output> {
        let mut child = self.start()?;
        if let Some((input, mut pipe)) = self.input.clone().zip(child.stdin.take()) {
            // The child may exit without reading all of its input.
            thread::spawn(move || pipe.write_all(&input));
        }
        child.wait_with_output()
    }

    /// Runs the child, and returns its output for assertions.
    #[track_caller]
    pub(crate) fn assert(&mut self) -> assert_cmd::assert::Assert {
        let output = self.output().expect("the program starts");
        assert_cmd::assert::Assert::new(output).append_context("command", self.line())
    }

    fn start(&mut self) -> io::Result<Child> {
        if !self.has_stdout {
            self.inner.stdout(Stdio::piped());
        }
        if !self.has_stderr {
            self.inner.stderr(Stdio::piped());
        }
        #[cfg(unix)]
        reset_signals();
        let inner = self.inner.spawn()?;
        let watch = Watch::start(inner.id(), self.timeout, self.line());
        Ok(Child { inner: Some(inner), watch })
    }

    /// Returns the program and its arguments, for messages.
    fn line(&self) -> String {
        let words = [self.inner.get_program()].into_iter().chain(self.inner.get_args());
        words.map(OsStr::to_string_lossy).collect::<Vec<_>>().join(" ")
    }
}

/// Copies a child's stream to the captured output of the calling test.
fn forward(stream: impl io::Read + Send + 'static) {
    let lines = BufReader::new(stream).split(b'\n').map_while(Result::ok);
    thread::spawn(|| {
        for line in lines {
            eprintln!("{}", String::from_utf8_lossy(&line));
        }
    });
}

/// Makes the next child of this thread start with default signal dispositions and an empty mask.
///
/// A child inherits an ignored signal, but not a handler. This function therefore replaces each
/// ignored signal by a handler that does nothing, and the test program still survives that signal.
#[cfg(unix)]
#[expect(unsafe_code, reason = "signal dispositions and masks have no safe wrapper")]
fn reset_signals() {
    use std::ptr::{null, null_mut};

    extern "C" fn do_nothing(_: libc::c_int) {}

    // SAFETY: all zeros are a valid `sigaction` and `sigset_t`, and the handler touches no memory.
    unsafe {
        // The standard library resets SIGPIPE itself.
        for signal in (1..32).filter(|signal| *signal != libc::SIGPIPE) {
            let mut action: libc::sigaction = std::mem::zeroed();
            libc::sigaction(signal, null(), &raw mut action);
            if action.sa_sigaction == libc::SIG_IGN {
                action.sa_sigaction = do_nothing as extern "C" fn(libc::c_int) as usize;
                action.sa_flags = libc::SA_RESTART;
                libc::sigaction(signal, &raw const action, null_mut());
            }
        }
        let mut none: libc::sigset_t = std::mem::zeroed();
        libc::sigemptyset(&raw mut none);
        libc::pthread_sigmask(libc::SIG_SETMASK, &raw const none, null_mut());
    }
}

/// A running child, with the fields and methods of [`std::process::Child`]. Dropping it kills its
/// process group with SIGKILL.
#[derive(Debug)]
pub(crate) struct Child {
    /// This is `None` only inside [`Child::wait_with_output`].
    inner: Option<std::process::Child>,
    watch: Watch,
}

impl Child {
    /// Closes the child's standard input, and waits until it exits.
    ///
    /// # Panics
    /// If the child was killed at its deadline.
    #[track_caller]
    pub(crate) fn wait(&mut self) -> io::Result<ExitStatus> {
        let status = self.deref_mut().wait();
        self.watch.assert_in_time();
        status
    }

    /// The same as [`Child::wait`], but also collects the child's pipes.
    #[track_caller]
    pub(crate) fn wait_with_output(mut self) -> io::Result<Output> {
        let output = self.inner.take().expect("the process").wait_with_output();
        self.watch.assert_in_time();
        output
    }

    /// Sends a signal to the child alone.
    #[cfg(unix)]
    #[track_caller]
    pub(crate) fn signal(&self, signal: rustix::process::Signal) {
        let pid = rustix::process::Pid::from_child(self);
        rustix::process::kill_process(pid, signal).expect("the child is alive");
    }
}

// A panic cannot leave the watchdog's two flags inconsistent.
impl std::panic::RefUnwindSafe for Child {}

impl Deref for Child {
    type Target = std::process::Child;

    fn deref(&self) -> &std::process::Child {
        self.inner.as_ref().expect("the process")
    }
}

impl DerefMut for Child {
    fn deref_mut(&mut self) -> &mut std::process::Child {
        self.inner.as_mut().expect("the process")
    }
}

impl Drop for Child {
    fn drop(&mut self) {
        let Some(mut inner) = self.inner.take() else { return };
        if thread::panicking() {
            self.watch.terminate(|| inner.try_wait().is_ok_and(|status| status.is_some()));
        }
        self.watch.kill();
        let _ = inner.kill();
        let _ = inner.wait();
    }
}
