//! Prints the tour's steps, and runs the commands that they show.

use std::fs::File;
use std::io::Read as _;
use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Duration;

use crate::cli::terminal_table::wrapping;
use crate::cli::{CliResult, CommandError, Output, ShutdownGuard, fields};
use crate::sys::processes::own_executable;
use crate::sys::streams::is_ready;

/// The tour fits this many columns, even on a wider terminal and in a pipe.
const WIDTH_MAX: usize = 80;

/// Everything below the title of a step begins with this.
const INDENT: &str = "  ";

/// The dump programs, and the commands of `beach` that do the same.
const DUMP_PROGRAMS: [(&str, &str); 3] =
    [("beach-walDump", "wal"), ("beach-sstDump", "sst"), ("beach-manifest", "manifest")];

/// Presents the tour as text or as JSON.
pub(super) struct Guide<'a> {
    pub(super) out: &'a mut Output,
    pub(super) shutdown: ShutdownGuard,
    /// The working directory of the commands.
    pub(super) work_dir: &'a Path,
    /// The value of `BEACH_DB`, which is absolute or relative to `work_dir`.
    pub(super) store: &'a Path,
    /// The number of the current step, or 0 before the first.
    pub(super) step: u64,
    /// Unbuffered standard input. `None` without `--pause`, or after the input has ended.
    pub(super) keyboard: Option<File>,
    /// Whether the last text was a command or its output.
    pub(super) is_in_session: bool,
}

impl Guide<'_> {
    /// Begins the next step.
    pub(super) fn title(&mut self, text: &str) -> CliResult<()> {
        self.shutdown.check()?;
        if self.step > 0 {
            self.pause()?;
        }

        self.step += 1;
        self.is_in_session = false;
        let gap = if self.step == 1 { "" } else { "\n" };
        self.out.lines(format_args!("{gap}{}. {text}", self.step))?;
        self.out.report(fields!("step", step: self.step, text))?;
        self.out.flush_stdout()
    }

    /// Prints a paragraph.
    pub(super) fn say(&mut self, text: &str) -> CliResult<()> {
        self.out.report(fields!("note", step: self.step, text))?;
        self.separate(/* is_session */ false)?;
        self.print_wrapped(text)
    }

    /// Prints a command, and the output that it had.
    pub(super) fn show(&mut self, command: &str, text: &str) -> CliResult<()> {
        self.out.report(fields!("output", step: self.step, command, text))?;
        self.separate(/* is_session */ true)?;
        // A wrapped command could not be pasted.
        self.out.line(format_args!("{INDENT}$ {command}"))?;
        for line in text.lines() {
            self.print_wrapped(line)?;
        }
        self.out.flush_stdout()
    }

    /// Runs a command that must succeed, and shows it with its output.
    pub(super) fn run(&mut self, command: &str) -> CliResult<()> {
        match self.run_for_status(command)? {
            Some(0) => Ok(()),
            _ => Err(CommandError::trying(format!("run {command}"))(std::io::Error::other(
                "it did not exit with 0",
            ))),
        }
    }

    /// Runs a command, shows it with its output, and returns its exit status. The command's words
    /// contain no spaces or quotes.
    pub(super) fn run_for_status(&mut self, command: &str) -> CliResult<Option<i32>> {
        let failed = CommandError::trying(format!("run {command}"));
        let mut child = Command::new(own_executable().map_err(&failed)?);
        let mut words = command.split(' ');
        let program = words.next().unwrap_or_default();
        if let Some((_, verb)) = DUMP_PROGRAMS.iter().find(|(name, _)| *name == program) {
            // The output goes into a pipe, but must look as it does on a terminal.
            child.args([verb, "--pretty"]);
        }
        child.args(words).arg("--color=never").current_dir(self.work_dir).stdin(Stdio::null());
        child.env("BEACH_DB", self.store).env("COLUMNS", self.text_width().to_string());

        let output = child.output().map_err(&failed)?;
        self.shutdown.check()?;
        let text = [output.stderr, output.stdout].concat();
        self.show(command, String::from_utf8_lossy(&text).trim_end())?;
        Ok(output.status.code())
    }

    /// Leaves an empty line between a paragraph and a run of commands.
    fn separate(&mut self, is_session: bool) -> CliResult<()> {
        if self.is_in_session != is_session {
            self.out.line("")?;
        }
        self.is_in_session = is_session;
        Ok(())
    }

    fn text_width(&self) -> usize {
        let width = self.out.width().unwrap_or(WIDTH_MAX).min(WIDTH_MAX);
        width.saturating_sub(INDENT.len())
    }

    fn print_wrapped(&mut self, text: &str) -> CliResult<()> {
        for line in textwrap::wrap(text, wrapping(self.text_width())) {
            self.out.line(format!("{INDENT}{line}").trim_end())?;
        }
        Ok(())
    }

    /// With `--pause`, waits for Enter. Once the input has ended, the tour continues without
    /// pauses.
    fn pause(&mut self) -> CliResult<()> {
        if self.keyboard.is_some() {
            self.out.hint("  [press Enter to continue]");
        }
        let mut byte = [0];
        while byte != *b"\n"
            && let Some(keyboard) = &mut self.keyboard
        {
            // A read that blocks would not notice Ctrl-C.
            self.shutdown.check()?;
            if !is_ready(keyboard) {
                self.out.pause(Duration::from_millis(20))?;
            } else if keyboard.read_exact(&mut byte).is_err() {
                self.keyboard = None;
            }
        }
        Ok(())
    }
}
