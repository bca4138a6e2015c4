//! Writes hints, warnings and errors to standard error.
//!
//! Invariant: a message never overtakes the output before it, because standard output is flushed first.
//! If that flush fails, the command's next flush reports the failure.

use std::fmt;
use std::io::{self, Write};

use super::{DIM, Output, RED, Style, YELLOW, terminal};
use crate::sys::streams;
use crate::text::encode::printable;

/// The maximum size of a message, in bytes. The middle of a longer message is removed.
const MESSAGE_SIZE_MAX: usize = 4000;

impl Output {
    /// Writes a hint to standard error, unless `-q` is given or the reader of the output has left.
    pub(crate) fn hint(&mut self, text: impl fmt::Display) {
        if !self.options.quiet && self.flush_stdout().is_ok() {
            self.write_message(DIM, "", text);
        }
    }

    /// Writes a warning to standard error, even with `-q`.
    pub(crate) fn warn(&mut self, text: impl fmt::Display) {
        self.write_message(YELLOW.bold(), "warning: ", text);
    }

    /// Writes to standard error why the command failed.
    pub(crate) fn error(&mut self, text: impl fmt::Display) {
        self.write_message(RED.bold(), "error: ", text);
    }

    /// Writes a command below the error that has introduced it. Unlike a message, it is never shortened.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn command_after_error(&mut self, command: &str) {
        // Ignore a write error: if standard error is closed, it cannot be reported.
        let _ = self.stderr.write_all(format!("  {}\n", escaped(command)).as_bytes());
    }

    /// Writes a fixed text of several lines to standard error, even with `-q`.
    #[cfg(not(target_family = "wasm"))]
    pub(crate) fn usage(&mut self, text: &'static str) {
        // Ignore a write error: if standard error is closed, it cannot be reported.
        let _ = self.stderr.write_all(text.as_bytes());
    }

    /// Writes a message with a single call, so that the messages of parallel jobs do not mix within a line.
    fn write_message(&mut self, style: Style, label: &str, text: impl fmt::Display) {
        let _ = self.flush_stdout();

        let text = escaped(&shortened(text.to_string()));
        let message = match (self.stderr_color, label) {
            (false, _) => format!("{label}{text}\n"),
            (true, "") => format!("{style}{text}{style:#}\n"),
            (true, _) => format!("{style}{label}{style:#}{text}\n"),
        };
        // Ignore a write error: if standard error is closed, it cannot be reported.
        let _ = self.stderr.write_all(message.as_bytes());
    }
}

/// Escapes every control character, except a line feed that is followed by an indent. A file name
/// therefore cannot forge a second message.
fn escaped(text: &str) -> String {
    text.split("\n  ").map(printable).collect::<Vec<_>>().join("\n  ")
}

/// Removes the middle of a message that quotes a huge input. This keeps the location at the start
/// and the advice at the end.
fn shortened(mut message: String) -> String {
    if message.len() > MESSAGE_SIZE_MAX {
        let start = message.floor_char_boundary(MESSAGE_SIZE_MAX / 8);
        let end = message.floor_char_boundary(message.len() - MESSAGE_SIZE_MAX / 8);
        message.replace_range(start..end, "...");
    }
    message
}

/// Prints the help, the version, or what is wrong with a command line.
pub(crate) fn print_help(help: &clap::Error) -> io::Result<()> {
    if !help.use_stderr() {
        if cfg!(target_family = "wasm") {
            return write!(streams::stdout(), "{help}");
        }
        help.print()?;
        return io::stdout().flush();
    }

    // Use clap's plain text, because its color codes cannot be distinguished from escape sequences
    // in a quoted argument.
    let plain = help.to_string();
    let lines = plain.split('\n').map(|line| printable(&shortened(line.to_owned())).into_owned());
    let mut text = lines.collect::<Vec<_>>().join("\n");
    if terminal::has_color(&io::stderr())
        && let Some(rest) = text.strip_prefix("error:")
    {
        let style = RED.bold();
        text = format!("{style}error:{style:#}{rest}");
    }
    if cfg!(target_family = "wasm") && help.kind() == clap::error::ErrorKind::InvalidSubcommand {
        text += "Commands that write or repair need the installed program.\n";
    }
    streams::stderr().write_all(text.as_bytes())
}
