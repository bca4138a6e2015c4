//! The directory in which a test runs the programs.
//!
//! The module of a subject adds its own helpers in an `impl TestDir` block.

use std::ffi::OsStr;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use tempfile::TempDir;

use super::process::Command;
use super::{RunResult, RunningProcess, until};

/// The path of the program under test. Cargo does not build it for the unit tests.
pub(crate) const BEACH: &str = match option_env!("CARGO_BIN_EXE_beach") {
    Some(path) => path,
    None => "beach",
};

// The names of the dump programs.
pub(crate) const WAL: &str = "beach-walDump";
pub(crate) const SST: &str = "beach-sstDump";
pub(crate) const MANIFEST: &str = "beach-manifest";

/// A test's temporary directory. The store is its subdirectory `db`, unless the test chooses
/// another name.
pub(crate) struct TestDir {
    root: TempDir,
    store_name: &'static str,
    temporary_dir: OnceLock<TempDir>,
}

/// For the path of each file, its content and the seconds and nanoseconds of its modification time.
#[cfg(unix)]
pub(crate) type FileStates = std::collections::BTreeMap<PathBuf, (Vec<u8>, i64, i64)>;

impl TestDir {
    /// Creates an empty directory.
    pub(crate) fn new() -> TestDir {
        TestDir::with_store_name("db")
    }

    /// Creates an empty directory, whose store will have this name.
    pub(crate) fn with_store_name(store_name: &'static str) -> TestDir {
        let root = tempfile::tempdir().expect("a temporary directory");
        TestDir { root, store_name, temporary_dir: OnceLock::new() }
    }

    /// The path of the directory itself.
    pub(crate) fn root(&self) -> &Path {
        self.root.path()
    }

    /// The path of a file next to the store.
    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.root().join(name)
    }

    /// The path of the store.
    pub(crate) fn db(&self) -> PathBuf {
        self.path(self.store_name)
    }

    /// The path of a file in the store.
    pub(crate) fn db_path(&self, name: &str) -> PathBuf {
        self.db().join(name)
    }

    /// The path of a second directory, outside this one, which can be a program's `TMPDIR`.
    pub(crate) fn temporary_dir(&self) -> &Path {
        self.temporary_dir.get_or_init(|| tempfile::tempdir().expect("a directory")).path()
    }

    /// Writes a file next to the store.
    pub(crate) fn file(&self, name: &str, bytes: impl AsRef<[u8]>) -> PathBuf {
        let path = self.path(name);
        fs::write(&path, bytes).expect("a file");
        path
    }

    /// Returns the text of a file next to the store.
    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).expect(name)
    }

    /// Changes the bytes of one of the store's files.
    pub(crate) fn change(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let mut bytes = fs::read(self.db_path(name)).expect("the file");
        change(&mut bytes);
        fs::write(self.db_path(name), bytes).expect("the file");
    }

    /// Returns the sorted names of the store's files that begin or end with `part`.
    pub(crate) fn names(&self, part: &str) -> Vec<String> {
        let listed = fs::read_dir(self.db()).expect("the store");
        let names = listed.map(|entry| entry.expect("a name").file_name().into_string());
        let mut names: Vec<String> = names.map(|name| name.expect("text")).collect();
        names.retain(|name| name.ends_with(part) || name.starts_with(part));
        names.sort();
        names
    }

    /// The command of any program, which runs in this directory.
    pub(crate) fn command(&self, program: &str) -> Command {
        let mut command = Command::new(program);
        command.current_dir(self.root());
        command
    }

    /// Runs any program in this directory, and requires that it exits and prints text.
    #[track_caller]
    pub(crate) fn tool(&self, program: &str, words: &[&str]) -> RunResult {
        let mut ran = RunResult::of_text(self.command(program).args(words));
        if cfg!(windows) {
            // The tests expect Unix paths. JSON doubles a backslash.
            let store = self.store_name;
            for text in [&mut ran.out, &mut ran.err] {
                for separator in [r"\\", r"\"] {
                    *text = text.replace(&format!("{store}{separator}"), &format!("{store}/"));
                }
            }
        }
        ran
    }

    /// The command `beach --db db`, without further arguments.
    pub(crate) fn beach(&self) -> Command {
        let mut command = bare();
        command.arg("--db").arg(self.db());
        command
    }

    /// Runs `beach --db db` with these arguments and empty standard input.
    pub(crate) fn run<W: AsRef<OsStr>>(&self, words: impl IntoIterator<Item = W>) -> RunResult {
        RunResult::of(self.beach().args(words))
    }

    /// Runs `beach --db db` with these arguments and this standard input.
    pub(crate) fn feed(&self, words: &[&str], input: impl AsRef<[u8]>) -> RunResult {
        RunResult::of(self.beach().args(words).write_stdin(input.as_ref()))
    }

    /// Starts a process that runs while the test continues; all its streams are pipes.
    pub(crate) fn start(&self, words: &[&str]) -> RunningProcess {
        RunningProcess::start(self.beach().args(words))
    }

    /// Starts a process that holds the store's lock until its input ends.
    pub(crate) fn hold_lock(&self) -> RunningProcess {
        let mut running = self.start(&["load", "--sorted", "--format", "tsv", "-"]);
        running.write("held\t1\n");
        let is_open =
            |lock: String, pid: u32| lock.split_whitespace().any(|it| it == pid.to_string());
        until("the store is locked", || {
            let lock = fs::read_to_string(self.db().join("LOCK")).ok()?;
            is_open(lock, running.pid()).then_some(())
        });
        running
    }

    /// Creates a store with these pairs, written as one batch.
    pub(crate) fn with(pairs: &[(&str, &str)]) -> TestDir {
        let dir = TestDir::new();
        let lines = pairs.iter().map(|(key, value)| operation(key, value)).collect::<String>();
        dir.feed(&["apply", "--batch", "0"], lines).expect(0);
        dir
    }

    /// Returns the path, content and modification time of every file in the store.
    #[cfg(unix)]
    pub(crate) fn file_states(&self) -> FileStates {
        file_states(&self.db())
    }
}

/// Returns the state of every file in a directory.
#[cfg(unix)]
pub(crate) fn file_states(dir: &Path) -> FileStates {
    use std::os::unix::fs::MetadataExt as _;

    let entries = fs::read_dir(dir).expect("a directory").map(|entry| entry.expect("entry"));
    let state_of = |entry: fs::DirEntry| {
        let meta = entry.metadata().expect("metadata");
        let bytes = fs::read(entry.path()).unwrap_or_default();
        (entry.path(), (bytes, meta.mtime(), meta.mtime_nsec()))
    };
    entries.map(state_of).collect()
}

/// The command `beach`, without `--db`.
pub(crate) fn bare() -> Command {
    Command::new(BEACH)
}

/// Returns a put operation as a line of input for `apply`.
pub(crate) fn operation(key: &str, value: &str) -> String {
    format!("{}\n", serde_json::json!({"op": "put", "key": key, "value": value}))
}
