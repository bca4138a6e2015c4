//! The result of a finished program, and the assertions about it.

use std::process::Output;

use serde_json::Value;

use super::process::Command;

/// The exit status and output of a finished process.
#[derive(PartialEq, Eq)]
pub(crate) struct RunResult {
    /// The exit status. If a signal ended the process, this is 128 + the signal, as in a shell.
    pub(crate) code: i32,
    /// The signal that ended the process.
    pub(crate) signal: Option<i32>,
    /// Standard output as text, in which U+FFFD replaces invalid UTF-8.
    pub(crate) out: String,
    /// The exact bytes of standard output.
    pub(crate) bytes: Vec<u8>,
    /// Standard error, which is always UTF-8.
    pub(crate) err: String,
}

impl RunResult {
    /// Runs a command to its end.
    #[track_caller]
    pub(crate) fn of(command: &mut Command) -> RunResult {
        RunResult::from(command.output().expect("the program runs"))
    }

    /// Runs a command to its end. Requires that it exits by itself, and that it prints only UTF-8.
    #[track_caller]
    pub(crate) fn of_text(command: &mut Command) -> RunResult {
        let ran = RunResult::of(command).without_signal();
        ran.assert_is_text();
        ran
    }

    /// Requires this exit status.
    #[track_caller]
    pub(crate) fn expect(self, code: i32) -> RunResult {
        assert_eq!(self.code, code, "{}", self.err);
        self
    }

    /// Requires that no signal ended the process.
    #[track_caller]
    pub(crate) fn without_signal(self) -> RunResult {
        assert_eq!(self.signal, None, "{}", self.err);
        self
    }

    /// Requires exactly this standard output.
    #[track_caller]
    pub(crate) fn prints(self, out: impl AsRef<[u8]>) -> RunResult {
        assert!(self.bytes == out.as_ref(), "{:?}, {}", self.out, self.err);
        self
    }

    /// Requires this text in standard error.
    #[track_caller]
    pub(crate) fn stderr_has(self, text: &str) -> RunResult {
        assert!(self.err.contains(text), "{:?} is not in {:?}", text, self.err);
        self
    }

    /// Requires empty standard error.
    #[track_caller]
    pub(crate) fn quietly(self) -> RunResult {
        assert_eq!(self.err, "");
        self
    }

    /// Returns standard output, and requires that it is UTF-8.
    #[track_caller]
    pub(crate) fn text(&self) -> &str {
        self.assert_is_text();
        &self.out
    }

    /// Returns standard output, followed by standard error.
    pub(crate) fn all_output(&self) -> String {
        format!("{}{}", self.out, self.err)
    }

    /// Parses standard output as NDJSON. Requires that each object has a kind, and that only the
    /// last is a summary, marked as complete.
    #[track_caller]
    pub(crate) fn objects(&self) -> Vec<Value> {
        assert!(self.text().ends_with('\n'), "{}", self.err);
        let objects: Vec<Value> =
            self.text().lines().map(|line| serde_json::from_str(line).expect(line)).collect();
        assert!(objects.iter().all(|object| object["t"].is_string()), "{objects:?}");
        let (last, before) = objects.split_last().expect("a summary");
        assert_eq!((&last["t"], &last["complete"]), (&"summary".into(), &true.into()), "{last}");
        assert!(before.iter().all(|object| object["t"] != "summary"));
        objects
    }

    /// Returns the [`objects`](RunResult::objects) of one kind.
    #[track_caller]
    pub(crate) fn of_kind(&self, kind: &str) -> Vec<Value> {
        self.objects().into_iter().filter(|object| object["t"] == kind).collect()
    }

    #[track_caller]
    fn assert_is_text(&self) {
        assert!(str::from_utf8(&self.bytes).is_ok(), "the output is not UTF-8: {}", self.out);
    }
}

impl From<Output> for RunResult {
    fn from(output: Output) -> RunResult {
        let signal = cfg_select! {
            unix => std::os::unix::process::ExitStatusExt::signal(&output.status),
            _ => None::<i32>,
        };
        RunResult {
            code: output.status.code().or(signal.map(|signal| 128 + signal)).unwrap_or(-1),
            signal,
            out: String::from_utf8_lossy(&output.stdout).into_owned(),
            bytes: output.stdout,
            err: String::from_utf8(output.stderr).expect("messages are text"),
        }
    }
}

impl std::fmt::Debug for RunResult {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(formatter, "status {}, output {:?}, errors {:?}", self.code, self.out, self.err)
    }
}
