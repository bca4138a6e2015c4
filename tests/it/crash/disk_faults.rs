//! Tests `beach-crash power`, `disk-full` and `fsync-fails` with small programs whose right verdicts
//! are known.
//!
//! The checks are shell scripts, because a test runs its check once for every state.
#![allow(clippy::disallowed_methods, reason = "these tests look at the files of scripts")]

mod attributes;
mod brute_force;
mod causes;
mod disk_full;
mod fsync_fails;
mod hidden_calls;
mod no_verdict;
mod real_programs;
mod recording;
mod servers;
mod workspace;

use std::process::Stdio;
use std::thread::sleep;
use std::time::Duration;

use serde_json::Value;

use crate::cli::schema::assert_valid;
use crate::support::process::Child;
use crate::support::skips::{Need, has};
use crate::support::{RunResult, TestDir};

/// The options that test the scripts of a [`TestDir`].
const SCRIPTS: &str = "--dir scratch --setup 'sh setup.sh' --check 'sh check.sh' -- sh run.sh";

/// A check for the tests that are about something else. It accepts whatever a program writes, and rejects
/// only the garbled files with which `beach-crash` makes sure that it can fail.
const NOT_GARBLED: &str = "! grep -rqs garbled .";

/// Whether this machine allows ptrace. Records a skip if it does not.
fn can_trace() -> bool {
    has(Need::Strace, "strace -f -o /dev/null true")
}

fn can_trace_python() -> bool {
    can_trace() && has(Need::Python, "python3 -S -c 'import mmap, threading'")
}

/// Returns a shell script that runs this Python program.
fn python(program: &str) -> String {
    format!("exec python3 -S -u - <<'END'\n{program}\nEND")
}

impl TestDir {
    /// Creates the scripts `setup.sh`, `run.sh` and `check.sh`.
    fn with_scripts(setup: &str, program: &str, check: &str) -> TestDir {
        let trial = TestDir::new();
        trial.file("setup.sh", format!("set -e\n{setup}\n"));
        trial.file("run.sh", format!("set -e\n{program}\n"));
        trial.file("check.sh", format!("{check}\n"));
        trial
    }

    /// Tests the scripts, with the text report.
    #[track_caller]
    fn power_test(&self, options: &str, code: i32) -> RunResult {
        self.sh(&format!("beach-crash power {options} {SCRIPTS}"), code)
    }

    /// Tests the scripts with `--json`.
    #[track_caller]
    fn power_report(&self, options: &str, code: i32) -> JsonReport {
        JsonReport::parse(&self.power_test(&format!("--json {options}"), code).out)
    }

    /// Starts a test of the scripts, and returns once a script has created the file `ready`.
    fn start_power_test(&self, options: &str) -> Child {
        let mut command = self.shell(&format!("exec beach-crash power {options} {SCRIPTS}"));
        let mut child =
            command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("a shell");
        while !self.path("ready").exists() && child.try_wait().expect("a status").is_none() {
            sleep(Duration::from_millis(5));
        }
        assert!(self.path("ready").exists(), "{:?}", child.wait_with_output());
        child
    }

    /// Asserts that the test has emptied its directory and removed its lock file.
    #[track_caller]
    fn assert_cleaned_up(&self) {
        assert_eq!(self.sh("ls -A scratch", 0).out, "");
        assert!(!self.path("scratch.beach-crash-lock").exists());
    }
}

/// The objects that `--json` printed.
#[derive(Debug)]
struct JsonReport(Vec<Value>);

impl JsonReport {
    /// Parses the output, and checks it against the schema.
    fn parse(out: &str) -> JsonReport {
        assert_valid("crash-power-program", out);
        JsonReport(out.lines().map(|line| serde_json::from_str(line).expect("JSON")).collect())
    }

    fn of_kind(&self, kind: &str) -> Vec<&Value> {
        self.0.iter().filter(|object| object["t"] == kind).collect()
    }

    fn summary(&self) -> &Value {
        self.of_kind("summary").pop().expect("a summary")
    }

    /// Returns the model, the kind and the sync target of each cause, as in `ext4 missing_sync log`.
    fn causes(&self) -> Vec<String> {
        let describe = |cause: &Value| {
            let words = ["model", "kind", "sync"].map(|field| cause[field].as_str());
            words.into_iter().flatten().collect::<Vec<_>>().join(" ")
        };
        self.of_kind("cause").into_iter().map(describe).collect()
    }

    /// Asserts that every selected state of both models was checked and passed, and that the check
    /// could have noticed a lost write.
    #[track_caller]
    fn assert_passes(&self) {
        let summary = self.summary();
        assert!(self.causes().is_empty() && summary["blind_check"] == false, "{self:?}");
        assert!(summary["unchecked"] == 0 && summary["unchecked_other"] == 0, "{summary}");
    }
}
