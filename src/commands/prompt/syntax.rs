//! Reads the commands of a script.

use std::ffi::OsString;
use std::io::{self, BufRead};

use crate::cli::{CliResult, CommandError};
use crate::text::words::Scanner;

/// The longest command in a script, in bytes.
const COMMAND_SIZE_MAX: usize = 64 << 20;

/// A command of a script.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct ScriptCommand {
    /// The line in which the command begins.
    pub(super) line: u64,
    /// At least one word.
    pub(super) words: Vec<OsString>,
}

/// Reads the commands of a script. It never waits for input beyond the end of a command.
pub(super) struct CommandReader<R> {
    input: R,
    scanner: Scanner,
}

impl<R: BufRead> CommandReader<R> {
    pub(super) fn new(input: R) -> CommandReader<R> {
        CommandReader { input, scanner: Scanner::default() }
    }

    /// Returns the next command that is not empty, or `None` at the end of the script.
    pub(super) fn next(&mut self) -> CliResult<Option<ScriptCommand>> {
        loop {
            let line = self.scanner.ended_lines + 1;
            let refuse = |why: &str| CommandError::Usage(format!("line {line}: {why}"));

            let mut has_input = true;
            let mut end = None;
            while has_input && end.is_none() {
                let bytes = self.input.fill_buf().map_err(script_read_error)?;
                end = bytes.iter().position(|byte| self.scanner.add(*byte));
                let size = end.map_or(bytes.len(), |end| end + 1);
                self.input.consume(size);
                has_input = size > 0;

                if self.scanner.size > COMMAND_SIZE_MAX {
                    let limit = COMMAND_SIZE_MAX >> 20;
                    return Err(refuse(&format!(
                        "the command is longer than {limit} MiB; close its quote, or use --value-file"
                    )));
                }
            }

            if std::mem::take(&mut self.scanner.has_semicolon) {
                return Err(refuse(
                    "a command ends with its line, not with a semicolon; quote a semicolon that is part of a key or value",
                ));
            }
            let words = self.scanner.take_words().map_err(|why| refuse(&why.to_string()))?;
            if cfg!(windows) && words.iter().any(|word| str::from_utf8(word).is_err()) {
                let why = "a script must be UTF-8 on Windows; give other bytes with --enc hex";
                return Err(refuse(why));
            }
            if !words.is_empty() {
                let words = words.into_iter().map(to_argument).collect();
                return Ok(Some(ScriptCommand { line, words }));
            }
            if !has_input {
                return Ok(None);
            }
        }
    }
}

/// Returns all commands of a text that was typed or pasted, or the first error in it.
pub(super) fn commands_of(text: &str) -> CliResult<Vec<ScriptCommand>> {
    let mut reader = CommandReader::new(text.as_bytes());
    std::iter::from_fn(|| reader.next().transpose()).collect()
}

/// Converts an error from reading the script. The reader releases the store while it waits for
/// input, so the I/O error may wrap an error from closing the store.
pub(super) fn script_read_error(error: io::Error) -> CommandError {
    error.downcast().unwrap_or_else(CommandError::trying("read standard input"))
}

/// Converts a word of a script. On Windows, the reader has checked that the word is UTF-8.
pub(super) fn to_argument(word: Vec<u8>) -> OsString {
    cfg_select! {
        unix => std::os::unix::ffi::OsStringExt::from_vec(word),
        _ => String::from_utf8_lossy(&word).into_owned().into(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Reads a script one byte at a time, and describes each command as `LINE: WORD|WORD`.
    fn commands(script: &str) -> CliResult<Vec<String>> {
        let mut reader = CommandReader::new(io::BufReader::with_capacity(1, script.as_bytes()));
        let mut found = Vec::new();
        while let Some(ScriptCommand { line, words }) = reader.next()? {
            found.push(format!("{line}: {}", words.join("|".as_ref()).display()));
        }
        Ok(found)
    }

    #[test]
    fn every_line_ending_ends_a_command_unless_it_is_quoted_or_escaped() {
        for ending in ["\n", "\r\n", "\r"] {
            let script = "get a # it's\n\nput \\\n  b#c \"d\\\ne\"\nscan".replace('\n', ending);
            assert_eq!(commands(&script).unwrap(), ["1: get|a", "3: put|b#c|de", "6: scan"]);
            assert!(commands(&format!("del a \\{ending}")).is_err());
        }
        assert_eq!(commands("a\nb\rc\n").unwrap(), ["1: a", "2: b", "3: c"]);
        assert_eq!(commands("a 'b\rc\r\nd'\n").unwrap(), ["1: a|b\rc\nd"]);
        assert!(commands("a 'b\n").is_err());
    }

    #[test]
    fn a_semicolon_is_data_only_if_it_is_quoted() {
        for script in ["put a 5;", "del a; get b", "put a b;c", "get a\n;"] {
            assert!(commands(script).unwrap_err().to_string().contains("semicolon"), "{script}");
        }
        assert_eq!(commands(r#"a ';' "b;" \; # c;"#).unwrap(), ["1: a|;|b;|;"]);
    }
}
