//! A program that runs while its test continues.

use std::io::Write as _;
use std::process::Stdio;
use std::time::Duration;

use super::RunResult;
use super::process::{Child, Command};

/// A timeout that is longer than any step of a test needs on a busy machine.
pub(crate) const MINUTE: Duration = Duration::from_secs(60);

/// A running process whose standard streams are pipes.
pub(crate) struct RunningProcess(pub(crate) Child);

impl RunningProcess {
    pub(crate) fn start(command: &mut Command) -> RunningProcess {
        command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped());
        RunningProcess(command.spawn().expect("the program"))
    }

    pub(crate) fn child(&mut self) -> &mut Child {
        &mut self.0
    }

    pub(crate) fn pid(&self) -> u32 {
        self.0.id()
    }

    pub(crate) fn write(&mut self, text: &str) {
        let input = self.child().stdin.as_mut().expect("an open input");
        input.write_all(text.as_bytes()).expect("it reads");
    }

    /// Reads a line byte by byte, so that nothing after it is consumed. If none arrives within a
    /// minute, the test fails instead of hanging.
    pub(crate) fn read_line(&mut self) -> String {
        let mut output = self.child().stdout.take().expect("an open output");
        let (sender, receiver) = std::sync::mpsc::channel();
        std::thread::spawn(move || {
            let bytes = std::io::Read::bytes(&mut output).map_while(|byte| byte.ok());
            let line: Vec<u8> = bytes.take_while(|byte| *byte != b'\n').collect();
            let _ = sender.send((line, output));
        });
        let (line, output) = receiver.recv_timeout(MINUTE).expect("a line within a minute");
        self.child().stdout = Some(output);
        String::from_utf8(line).expect("text")
    }

    #[cfg(unix)]
    pub(crate) fn signal(&mut self, signal: rustix::process::Signal) {
        self.0.signal(signal);
    }

    /// Closes the process's standard input, and waits until it exits.
    pub(crate) fn wait(self) -> RunResult {
        RunResult::from(self.0.wait_with_output().expect("its end"))
    }
}
