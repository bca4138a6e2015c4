//! Writes to standard output and standard error.
//!
//! Invariants:
//!
//! - Standard output carries only data, and the same input gives the same bytes. Hints, warnings
//!   and errors go to standard error.
//! - Commands produce both text ([`Output::line`], [`Output::table`]) and JSON ([`Output::report`],
//!   [`Output::summary`]). Only one of the two is printed.
//! - JSON output is one object per line, each with its kind in `"t"`. The last object is a summary
//!   with `"complete":true`. Output without a summary is truncated.
//! - Text never contains raw control characters, even if it quotes a file name or input. Only
//!   [`Output::bytes`] writes exact bytes.
//! - Standard output is buffered, so `flush_stdout` must be called. Errors such as a full disk may
//!   only appear then.

mod closed_pipe;
mod data_format;
mod layout;
mod lists;
mod messages;
pub(crate) mod terminal;
mod write_behind;

use std::cell::Cell;
use std::fmt::{self, Write as _};
use std::io::{self, IsTerminal, Write};
use std::time::Duration;

use anstream::ColorChoice;
use anstyle::AnsiColor;
pub(crate) use anstyle::Style;
use serde::Serialize;

use crate::cli::args::Color;
use crate::cli::{CliResult, CommandError, Common, Status, fields, waiting};
use crate::sys::streams::{self, is_deserted};
use crate::text::encode::printable;
use crate::text::json;
use closed_pipe::Stdout;
use data_format::DataFormat;
use write_behind::WriteBehind;

pub(super) use messages::print_help;

// The styles that `Output::colored_line` and `Output::spans` take.
pub(crate) const PLAIN: Style = Style::new();
pub(crate) const BOLD: Style = Style::new().bold();
pub(crate) const DIM: Style = Style::new().dimmed();
pub(crate) const RED: Style = AnsiColor::Red.on_default();
pub(crate) const GREEN: Style = AnsiColor::Green.on_default();
pub(crate) const YELLOW: Style = AnsiColor::Yellow.on_default();
pub(crate) const BLUE: Style = AnsiColor::Blue.on_default();
pub(crate) const MAGENTA: Style = AnsiColor::Magenta.on_default();
pub(crate) const CYAN: Style = AnsiColor::Cyan.on_default();

pub(crate) use closed_pipe::IfClosed;

/// Most lines of text fit into this many bytes.
const USUAL_LINE_SIZE: usize = 256;

impl Color {
    /// Applies this setting to everything that the process prints, including help and usage errors.
    pub(crate) fn apply(self) {
        let choice = match self {
            Color::Auto => ColorChoice::Auto,
            Color::Always => ColorChoice::Always,
            Color::Never => ColorChoice::Never,
        };
        choice.write_global();
    }
}

/// The standard streams, and the options for what is written to them.
pub(crate) struct Output {
    stdout: WriteBehind<Stdout>,
    stderr: Box<dyn Write>,
    options: Common,
    stdout_color: bool,
    stderr_color: bool,
    is_terminal: bool,
    /// Whether the terminal views show every key and value in full.
    is_unabridged: bool,
    status_so_far: Cell<Status>,
    /// A buffer that is reused for each line, because there may be millions of lines.
    pub(crate) line_buffer: Vec<u8>,
    pub(crate) data: DataFormat,
    pub(crate) source: SourceFields,
}

/// The fields of every summary that describe the store that was read.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct SourceFields {
    /// The engine that wrote the store, or `None` for BeachDB.
    pub(crate) engine: Option<&'static str>,
    /// Set if the store belongs to a cluster member that may lack recent writes.
    pub(crate) stale: Option<bool>,
}

impl Output {
    /// Creates an output that writes to the process's standard output and standard error.
    pub(crate) fn standard(common: &Common) -> Output {
        common.color.apply();
        Output {
            stdout_color: terminal::has_color(&io::stdout()),
            stderr_color: terminal::has_color(&io::stderr()),
            is_terminal: io::stdout().is_terminal(),
            ..Output::new(Box::new(streams::stdout()), Box::new(streams::stderr()), common)
        }
    }

    /// Creates an output that discards everything.
    pub(crate) fn silent() -> Output {
        let options = Common { quiet: true, ..Common::default() };
        Output::new(Box::new(io::sink()), Box::new(io::sink()), &options)
    }

    /// Creates an output for tests, which writes to the given streams and is not a terminal.
    #[cfg(test)]
    pub(crate) fn into(
        stdout: Box<dyn Write + Send>,
        stderr: Box<dyn Write>,
        json: bool,
        quiet: bool,
    ) -> Output {
        Output::new(stdout, stderr, &Common { json, quiet, ..Common::default() })
    }

    fn new(stdout: Box<dyn Write + Send>, stderr: Box<dyn Write>, options: &Common) -> Output {
        Output {
            stdout: WriteBehind::new(Stdout::new(stdout)),
            stderr,
            options: options.clone(),
            stdout_color: false,
            stderr_color: false,
            is_terminal: false,
            is_unabridged: false,
            status_so_far: Cell::default(),
            line_buffer: Vec::new(),
            data: DataFormat::new(options),
            source: SourceFields::default(),
        }
    }

    /// Whether output is NDJSON.
    pub(crate) fn is_json(&self) -> bool {
        self.options.json
    }

    /// Whether hints and progress are suppressed.
    pub(crate) fn is_quiet(&self) -> bool {
        self.options.quiet
    }

    /// Whether standard output is a terminal.
    pub(crate) fn is_terminal(&self) -> bool {
        self.is_terminal
    }

    /// Prepares standard output for many megabytes.
    pub(crate) fn expect_much(&self) {
        #[cfg(target_os = "linux")]
        streams::enlarge_pipe(&io::stdout());
    }

    /// Sleeps for `length`. Fails instead if the reader has closed standard output.
    pub(crate) fn pause(&self, length: Duration) -> CliResult<()> {
        if is_deserted(&io::stdout()) {
            return Err(CommandError::ClosedPipe);
        }
        waiting::pause(length);
        Ok(())
    }

    /// Colors text for standard output, if colors are on.
    fn painted(&self, color: Style, text: impl fmt::Display) -> String {
        if !self.stdout_color {
            return text.to_string();
        }
        format!("{color}{text}{color:#}")
    }

    /// Writes bytes unchanged.
    #[inline]
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> CliResult<()> {
        self.stdout.write_all(bytes).map_err(CommandError::output)
    }

    /// Writes a line of text, unless output is JSON. Escapes all control characters except tabs,
    /// including line feeds.
    pub(crate) fn line(&mut self, line: impl fmt::Display) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        let mut text = String::with_capacity(USUAL_LINE_SIZE);
        // Writing to memory cannot fail.
        let _ = write!(text, "{line}");
        self.styled_line(&printable(&text))
    }

    /// Writes each line of a text like [`Output::line`].
    pub(crate) fn lines(&mut self, text: impl fmt::Display) -> CliResult<()> {
        for line in text.to_string().split('\n') {
            self.line(line)?;
        }
        Ok(())
    }

    /// Writes a line whose keys and values come from [`Output::data`], unless output is JSON. They
    /// are escaped already, so the line is not checked again.
    pub(crate) fn encoded_line(&mut self, line: &[u8]) -> CliResult<()> {
        debug_assert!(str::from_utf8(line).is_ok_and(|text| printable(text) == text));
        if self.options.json {
            return Ok(());
        }
        self.bytes(line)?;
        self.bytes(b"\n")
    }

    /// Like [`Output::encoded_line`], for a line that `write` appends to a reused buffer.
    #[inline]
    pub(crate) fn encoded_line_with(
        &mut self,
        write: impl FnOnce(&mut Vec<u8>, &Output),
    ) -> CliResult<()> {
        let mut line = std::mem::take(&mut self.line_buffer);
        line.clear();
        write(&mut line, self);
        let written = self.encoded_line(&line);
        self.line_buffer = line;
        written
    }

    /// Like [`Output::line`], with the start of the line in a color.
    pub(crate) fn colored_line(&mut self, color: Style, start: &str, rest: &str) -> CliResult<()> {
        self.spans(&[(color, start), (PLAIN, rest)])
    }

    /// Like [`Output::line`], for a line whose parts each have a color.
    pub(crate) fn spans(&mut self, spans: &[(Style, &str)]) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        for (color, text) in spans {
            self.span(*color, &printable(text))?;
        }
        self.bytes(b"\n")
    }

    /// Writes a part of a line in a color. The text must be printable.
    pub(super) fn span(&mut self, color: Style, text: &str) -> CliResult<()> {
        if self.stdout_color {
            return write!(self.stdout, "{color}{text}{color:#}").map_err(CommandError::output);
        }
        self.bytes(text.as_bytes())
    }

    /// Writes a path or name that a script may pass to another command. It is escaped only on a terminal.
    pub(crate) fn name_line(&mut self, name: impl fmt::Display) -> CliResult<()> {
        if self.is_terminal { self.line(name) } else { self.styled_line(&name.to_string()) }
    }

    /// Writes text and a line feed without escaping, unless output is JSON. The text must contain
    /// no control characters from untrusted input.
    fn styled_line(&mut self, text: &str) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        self.bytes(text.as_bytes())?;
        self.bytes(b"\n")
    }

    /// Writes a JSON object, whose first field `t` is its kind, if output is JSON.
    pub(crate) fn report(&mut self, report: impl Serialize) -> CliResult<()> {
        if self.options.json { self.ndjson(report) } else { Ok(()) }
    }

    /// Writes the summary object that ends JSON output.
    pub(crate) fn summary(&mut self, sums: impl Serialize) -> CliResult<()> {
        self.report(fields!("summary", ..sums, ..source: self.source, complete: true))
    }

    /// Ends a command: writes the summary and returns the status.
    pub(crate) fn end(&mut self, status: Status, sums: impl Serialize) -> CliResult {
        self.summary(sums)?;
        Ok(status)
    }

    /// Writes a line of NDJSON, even without `--json`.
    pub(crate) fn ndjson(&mut self, fields: impl Serialize) -> CliResult<()> {
        json::write(&mut self.line_buffer, &fields).map_err(CommandError::output)?;
        self.line_buffer.push(b'\n');
        self.stdout.write_all(&self.line_buffer).map_err(CommandError::output)
    }

    /// Flushes standard output.
    pub(crate) fn flush_stdout(&mut self) -> CliResult<()> {
        self.stdout.flush().map_err(CommandError::output)
    }
}

/// Appends a number in decimal digits. This is several times as fast as `write!`.
pub(crate) fn push_number(line: &mut Vec<u8>, number: u64) {
    line.extend_from_slice(itoa::Buffer::new().format(number).as_bytes());
}

/// Standard output as a plain writer; map its errors with [`CommandError::output`].
impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stdout.write(bytes)
    }

    fn write_all(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.stdout.write_all(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A writer that fails with the given error: a closed pipe or a full disk.
    struct FailingWriter(io::ErrorKind);

    impl Write for FailingWriter {
        fn write(&mut self, _: &[u8]) -> io::Result<usize> {
            Err(self.0.into())
        }

        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// A closed pipe stops a command quietly with 141, and a full disk is reported with 5.
    #[test]
    fn a_closed_pipe_is_quiet_and_a_full_disk_is_not() {
        let fail = |kind| {
            let mut out =
                Output::into(Box::new(FailingWriter(kind)), Box::new(io::sink()), false, false);
            out.line("x").unwrap();
            out.flush_stdout().unwrap_err()
        };
        let closed = fail(io::ErrorKind::BrokenPipe);
        assert!(closed.is_quiet() && closed.code() == 141);
        let full = fail(io::ErrorKind::StorageFull);
        assert!(!full.is_quiet() && full.code() == 5);
        assert!(full.to_string().starts_with("could not write to standard output: "));
    }

    /// JSON is printed only with `--json`, and then text is not.
    #[test]
    fn output_is_either_text_or_json() {
        for (json, expected) in
            [(false, "x\n"), (true, "{\"t\":\"summary\",\"n\":1,\"complete\":true}\n")]
        {
            let file = tempfile::NamedTempFile::new().unwrap();
            let data = Box::new(file.reopen().unwrap());
            let mut out = Output::into(data, Box::new(io::sink()), json, false);
            out.line("x").unwrap();
            out.summary(fields!(n: 1)).unwrap();
            out.flush_stdout().unwrap();
            assert_eq!(io::read_to_string(file.reopen().unwrap()).unwrap(), expected);
        }
    }
}
