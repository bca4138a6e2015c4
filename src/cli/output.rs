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

mod browser_storage;
pub(crate) mod terminal;

use std::collections::BTreeMap;
use std::fmt;
use std::io::{self, BufWriter, IsTerminal, Write};
use std::time::Duration;

use anstream::ColorChoice;
use serde::Serialize;
use serde_json::value::RawValue;

use crate::cli::{
    ByteString, CliResult, CommandError, Common, Decoder, Encoding, KeyFields, Status, TextTable,
    ValueDecoder, fields, size, waiting,
};
use crate::inspect::Op;
use crate::runtime::streams::{self, is_deserted};
use crate::text::encode::printable;
use crate::text::json;
use crate::{Attributes, Keyspace, Level, LevelStats};
use browser_storage::RowDecoding;
use terminal::{has_unicode, preferred_width, stderr_width};

// The ANSI codes of the styles that `Output::colored_line` and `Output::spans` take.
pub(crate) const PLAIN: &str = "";
pub(crate) const BOLD: &str = "1";
pub(crate) const DIM: &str = "2";
pub(crate) const RED: &str = "31";
pub(crate) const GREEN: &str = "32";
pub(crate) const YELLOW: &str = "33";
pub(crate) const BLUE: &str = "34";
pub(crate) const MAGENTA: &str = "35";
pub(crate) const CYAN: &str = "36";

/// Text is wrapped at this width, even on wider terminals.
const PAGE_WIDTH: usize = 100;

/// The maximum size of a message, in bytes. The middle of a longer message is removed.
const MESSAGE_SIZE_MAX: usize = 4000;

/// When to use colors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Color {
    /// Use colors on a terminal that supports them, unless `NO_COLOR` is set or `CLICOLOR=0`.
    #[default]
    Auto,
    /// Always use colors, even when writing to a pipe.
    Always,
    /// Never use colors.
    Never,
}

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
    stdout: Box<dyn Write>,
    stderr: Box<dyn Write>,
    options: Common,
    stdout_color: bool,
    stderr_color: bool,
    is_terminal: bool,
    /// A buffer that is reused for each line, because there may be millions of lines.
    pub(crate) line_buffer: Vec<u8>,
    /// The names of keyspaces, if the command has looked them up.
    pub(crate) keyspaces: BTreeMap<Keyspace, String>,
    /// The engine that wrote the store being read, or `None` for BeachDB.
    pub(crate) engine: Option<&'static str>,
    rows: RowDecoding,
}

impl Output {
    /// Creates an output that writes to the process's standard output and standard error.
    pub(crate) fn standard(common: &Common) -> Output {
        let (stdout, stderr) = (streams::stdout(), streams::stderr());
        common.color.apply();
        Output {
            options: common.clone(),
            stdout_color: terminal::has_color(&io::stdout()),
            stderr_color: terminal::has_color(&io::stderr()),
            is_terminal: io::stdout().is_terminal(),
            line_buffer: Vec::new(),
            keyspaces: BTreeMap::new(),
            engine: None,
            rows: RowDecoding::default(),
            stdout: Box::new(BufWriter::with_capacity(32 << 10, stdout)),
            stderr: Box::new(stderr),
        }
    }

    /// Creates an output for tests, which writes to the given streams and is not a terminal.
    #[cfg(test)]
    pub(crate) fn into(
        stdout: Box<dyn Write>,
        stderr: Box<dyn Write>,
        json: bool,
        quiet: bool,
    ) -> Output {
        let [stdout_color, stderr_color, is_terminal] = [false; 3];
        let options = Common { json, quiet, ..Common::default() };
        let (line_buffer, keyspaces) = (Vec::new(), BTreeMap::new());
        Output {
            stdout,
            stderr,
            options,
            stdout_color,
            stderr_color,
            is_terminal,
            line_buffer,
            keyspaces,
            engine: None,
            rows: RowDecoding::default(),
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

    /// Returns the terminal's width in columns, if standard output is a terminal. `COLUMNS`
    /// overrides the detected width.
    pub(crate) fn width(&self) -> Option<usize> {
        let width = || preferred_width().or_else(|| comfy_table::Table::new().width());
        self.is_terminal.then(width)?.filter(|width| *width > 0).map(usize::from)
    }

    /// Returns the width for a terminal view. In a pipe, that is the width of the terminal on
    /// standard error, where a pager will show the view, or else 80 columns.
    pub(crate) fn view_width(&self) -> usize {
        let piped = || preferred_width().or_else(stderr_width).filter(|width| *width > 0);
        self.width().or_else(|| piped().map(usize::from)).unwrap_or(80)
    }

    /// Replaces the symbols and bar characters in `text` with ASCII if the output is a terminal
    /// whose locale is not UTF-8. Do not use this for keys and values.
    pub(crate) fn ascii_fallback(&self, text: &str) -> String {
        if !self.is_terminal || has_unicode() {
            return text.to_owned();
        }
        let ascii = |c| match c {
            'µ' => 'u',
            '…' => '.',
            '·' => '-',
            '→' => '>',
            c if c.is_ascii() => c,
            _ => '#',
        };
        text.chars().map(ascii).collect()
    }

    /// Sleeps for `length`. Fails instead if the reader has closed standard output.
    pub(crate) fn pause(&self, length: Duration) -> CliResult<()> {
        if is_deserted(&io::stdout()) {
            return Err(CommandError::ClosedPipe);
        }
        waiting::pause(length);
        Ok(())
    }

    /// The encoding of keys and values in text output.
    pub(crate) fn encoding(&self) -> Encoding {
        self.options.enc.unwrap_or_default()
    }

    /// Colors text for standard output, if colors are on.
    fn painted(&self, color: &str, text: impl fmt::Display) -> String {
        match self.stdout_color && color != PLAIN {
            true => format!("\x1b[{color}m{text}\x1b[0m"),
            false => text.to_string(),
        }
    }

    /// Writes a page of Markdown: unchanged to a file or pipe, formatted on a terminal.
    pub(crate) fn page(&mut self, markdown: &str) -> CliResult<()> {
        let Some(width) = self.width() else { return self.lines(markdown) };
        // After splitting at the delimiter, the parts with an odd index are inside a pair of
        // delimiters, so color those parts.
        let styled = |text: String, mark: &str, color: &str| -> String {
            let paint = |(at, part): (usize, &str)| match at % 2 {
                1 => self.painted(color, part),
                _ => part.to_owned(),
            };
            text.split(mark).enumerate().map(paint).collect()
        };
        let text = styled(styled(markdown.to_owned(), "**", BOLD), "`", CYAN);
        self.styled_line(&textwrap::fill(&text, width.min(PAGE_WIDTH)))
    }

    /// Encodes bytes for text output.
    pub(crate) fn encode(&self, bytes: &[u8]) -> String {
        self.encoding().encode(bytes)
    }

    /// Formats a value for text output: decoded if `--decode` applies, and otherwise in the output
    /// encoding.
    pub(crate) fn value(&self, bytes: &[u8]) -> String {
        let decoded = self.options.decode.and_then(|it| it.show(bytes));
        decoded.unwrap_or_else(|| self.encode(bytes))
    }

    /// Formats a user key for text output: decoded if a key decoder applies, and otherwise in the
    /// output encoding.
    pub(crate) fn user_key(&self, bytes: &[u8]) -> String {
        let decoded = self.key_decoder().and_then(|it| it.show(bytes));
        decoded.unwrap_or_else(|| self.encode(bytes))
    }

    /// Appends the result of [`Output::value`] to `line`. Allocates only if a decoder is set.
    pub(crate) fn value_into(&self, line: &mut Vec<u8>, value: &[u8]) {
        match self.options.decode {
            None => self.encoding().encode_into(line, value),
            Some(_) => line.extend_from_slice(self.value(value).as_bytes()),
        }
    }

    /// Appends the result of [`Output::user_key`] to `line`.
    pub(crate) fn user_key_into(&self, line: &mut Vec<u8>, key: &[u8]) {
        match self.key_decoder() {
            None => self.encoding().encode_into(line, key),
            Some(_) => line.extend_from_slice(self.user_key(key).as_bytes()),
        }
    }

    /// The decoded value for JSON output, if `--decode` was given and applies.
    pub(crate) fn decoded(&self, value: &[u8]) -> Option<Box<RawValue>> {
        self.options.decode?.decode(value)
    }

    /// Returns the decoded user key for JSON output, if a key decoder is set and applies.
    pub(crate) fn decoded_key(&self, key: &[u8]) -> Option<Box<RawValue>> {
        self.key_decoder()?.decode(key)
    }

    pub(crate) fn key_decoder(&self) -> Option<Decoder> {
        let chromium = Decoder::Value(ValueDecoder::Chromium);
        let given =
            self.options.decode_keys.or(self.options.decode.filter(|it| *it == chromium))?;
        Some(if given == chromium { Decoder::BrowserKey } else { given })
    }

    /// Splits a stored key into its user key and its keyspace name, in the form that `--in`
    /// accepts. The default keyspace is omitted.
    pub(crate) fn key_fields<'a>(&self, stored: &'a [u8]) -> KeyFields<'a> {
        let (keyspace, key) = Keyspace::split(stored);
        let name = || self.keyspaces.get(&keyspace).cloned();
        let name =
            (keyspace != Keyspace::DEFAULT).then(|| name().unwrap_or_else(|| keyspace.to_string()));
        KeyFields { keyspace: name, key: ByteString(key) }
    }

    /// An operation of a batch, for JSON output.
    pub(crate) fn op_fields<'a>(&self, op: Op<'a>) -> impl Serialize + use<'a> {
        let (attributes, value) = Attributes::of(op.kind(), op.value());
        let (value, to) = match op {
            Op::Put { .. } | Op::PutWith { .. } => (Some(ByteString(value)), None),
            Op::Delete { .. } => (None, None),
            Op::DeleteRange { from, to } => (None, Keyspace::split_end(from, to).map(ByteString)),
        };
        let (kind, key) = (op.kind(), self.key_fields(op.key()));
        fields!(kind, ..key, value, ..attributes, to)
    }

    /// Formats a stored key for text output: `[users] ada`, or `ada` in the default keyspace.
    /// Brackets in the key or keyspace name are escaped where they would be ambiguous.
    pub(crate) fn key(&self, stored: &[u8]) -> String {
        let KeyFields { keyspace, key } = self.key_fields(stored);
        let key = self.user_key(key.0);
        match (keyspace, key.strip_prefix('[')) {
            (Some(name), _) => {
                format!("[{}] {key}", name.replace('\\', r"\\").replace(']', r"\x5d"))
            }
            (None, Some(rest)) if rest.contains("] ") => format!(r"\x5b{rest}"),
            (None, _) => key,
        }
    }

    /// Writes bytes unchanged.
    pub(crate) fn bytes(&mut self, bytes: &[u8]) -> CliResult<()> {
        self.stdout.write_all(bytes).map_err(CommandError::output)
    }

    /// Writes a line of text, unless output is JSON. Escapes all control characters except tabs,
    /// including line feeds.
    pub(crate) fn line(&mut self, line: impl fmt::Display) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        self.styled_line(&printable(&line.to_string()))
    }

    /// Writes each line of a text like [`Output::line`].
    pub(crate) fn lines(&mut self, text: impl fmt::Display) -> CliResult<()> {
        text.to_string().split('\n').try_for_each(|line| self.line(line))
    }

    /// Like [`Output::line`], for a line that was built in a buffer.
    pub(crate) fn buffered_line(&mut self, line: &[u8]) -> CliResult<()> {
        self.styled_line(&printable(&String::from_utf8_lossy(line)))
    }

    /// Like [`Output::line`], with the start of the line in a color.
    pub(crate) fn colored_line(&mut self, color: &str, start: &str, rest: &str) -> CliResult<()> {
        self.spans(&[(color, start), (PLAIN, rest)])
    }

    /// Like [`Output::line`], for a line whose parts each have a color.
    pub(crate) fn spans(&mut self, spans: &[(&str, &str)]) -> CliResult<()> {
        let painted = spans.iter().map(|(color, text)| self.painted(color, printable(text)));
        self.styled_line(&painted.collect::<String>())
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

    /// Writes a text table, unless output is JSON.
    pub(crate) fn table(&mut self, table: &TextTable) -> CliResult<()> {
        if self.options.json {
            return Ok(());
        }
        let (text, hidden) = table.render(self.stdout_color, self.width());
        self.styled_line(&text)?;
        if !hidden.is_empty() {
            self.flush_stdout()?;
            self.hint(format_args!("columns hidden to fit the terminal: {}", hidden.join(", ")));
        }
        Ok(())
    }

    /// Writes a row for each level that has SSTables. `bytes` is the heading of the size column.
    pub(crate) fn levels(
        &mut self,
        bytes: &str,
        levels: impl IntoIterator<Item = (Level, LevelStats)>,
    ) -> CliResult<()> {
        let mut rows = TextTable::new(&format!("level\ttables\t{bytes}\tentries\ttombstones"));
        for (level, sums) in levels.into_iter().filter(|(_, sums)| sums.tables > 0) {
            let LevelStats { tables, bytes, entries, tombstones, .. } = sums;
            self.report(fields!("level", level, tables, bytes, entries, tombstones))?;
            rows.row(format_args!("{level}\t{tables}\t{}\t{entries}\t{tombstones}", size(bytes)));
        }
        self.table(&rows)
    }

    /// Writes a JSON object, whose first field `t` is its kind, if output is JSON.
    pub(crate) fn report(&mut self, report: impl Serialize) -> CliResult<()> {
        if self.options.json { self.ndjson(report) } else { Ok(()) }
    }

    /// Writes the summary object that ends JSON output.
    pub(crate) fn summary(&mut self, sums: impl Serialize) -> CliResult<()> {
        self.report(fields!("summary", ..sums, engine: self.engine, complete: true))
    }

    /// Ends a command: writes the summary and returns the status.
    pub(crate) fn end(&mut self, status: Status, sums: impl Serialize) -> CliResult {
        self.summary(sums).map(|()| status)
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

    /// Writes a hint to standard error, unless `-q`.
    pub(crate) fn hint(&mut self, text: impl fmt::Display) {
        if !self.options.quiet {
            self.write_message("2", "", text);
        }
    }

    /// Writes a warning to standard error, even with `-q`.
    pub(crate) fn warn(&mut self, text: impl fmt::Display) {
        self.write_message("33", "warning: ", text);
    }

    /// Writes to standard error why the command failed.
    pub(crate) fn error(&mut self, text: impl fmt::Display) {
        self.write_message("31", "error: ", text);
    }

    /// Writes a message with a single call, so that the messages of parallel jobs do not mix within a line.
    fn write_message(&mut self, style: &str, label: &str, text: impl fmt::Display) {
        let text = shortened(text.to_string());
        // Escape every line feed that is not followed by an indent, so that a file name cannot
        // forge a second message.
        let text = text.split("\n  ").map(printable).collect::<Vec<_>>().join("\n  ");
        let message = match (self.stderr_color, label) {
            (false, _) => format!("{label}{text}\n"),
            (true, "") => format!("\x1b[{style}m{text}\x1b[0m\n"),
            (true, _) => format!("\x1b[1;{style}m{label}\x1b[0m{text}\n"),
        };
        // Ignore a write error: if standard error is closed, it cannot be reported.
        let _ = self.stderr.write_all(message.as_bytes());
    }
}

/// Standard output as a plain writer; map its errors with [`CommandError::output`].
impl Write for Output {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.stdout.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.stdout.flush()
    }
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
pub(super) fn print_help(help: &clap::Error) -> io::Result<()> {
    if !help.use_stderr() {
        return match cfg!(not(target_family = "wasm")) {
            true => help.print().and_then(|()| io::stdout().flush()),
            false => write!(streams::stdout(), "{help}"),
        };
    }
    // Use clap's plain text, because its color codes cannot be distinguished from escape sequences
    // in a quoted argument.
    let plain = help.to_string();
    let lines = plain.split('\n').map(|line| printable(&shortened(line.to_owned())).into_owned());
    let mut text = lines.collect::<Vec<_>>().join("\n");
    if terminal::has_color(&io::stderr())
        && let Some(rest) = text.strip_prefix("error:")
    {
        text = format!("\x1b[1;{RED}merror:\x1b[0m{rest}");
    }
    if cfg!(target_family = "wasm") && help.kind() == clap::error::ErrorKind::InvalidSubcommand {
        text += "Commands that write or repair need the installed program.\n";
    }
    streams::stderr().write_all(text.as_bytes())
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

    /// A closed pipe ends quietly with 0, a full disk is reported with 5.
    #[test]
    fn a_closed_pipe_is_quiet_and_a_full_disk_is_not() {
        let fail = |kind| {
            let mut out =
                Output::into(Box::new(FailingWriter(kind)), Box::new(io::sink()), false, false);
            out.line("x").unwrap_err()
        };
        let closed = fail(io::ErrorKind::BrokenPipe);
        assert!(closed.is_quiet() && closed.code() == 0);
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
