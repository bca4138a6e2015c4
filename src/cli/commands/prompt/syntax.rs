//! Divides a script into commands, and a command into words, as a shell does.

use std::ffi::OsString;
use std::io::{self, BufRead};

use crate::cli::{CliResult, CommandError};
use crate::text::charset::BOM;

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

                if self.scanner.text.len() > COMMAND_SIZE_MAX {
                    let limit = COMMAND_SIZE_MAX >> 20;
                    return Err(refuse(&format!(
                        "the command is longer than {limit} MiB; close its quote, or use --value-file"
                    )));
                }
            }

            let text = std::mem::take(&mut self.scanner.text);
            if cfg!(windows) && str::from_utf8(&text).is_err() {
                let why = "a script must be UTF-8 on Windows; give other bytes with --enc hex";
                return Err(refuse(why));
            }
            if std::mem::take(&mut self.scanner.has_semicolon) {
                return Err(refuse(
                    "a command ends with its line, not with a semicolon; quote a semicolon that is part of a key or value",
                ));
            }
            let unfinished = "a quote is not closed, or the last line ends with a backslash";
            if self.scanner.is_continued {
                return Err(refuse(unfinished));
            }
            let words = split(&text).ok_or_else(|| refuse(unfinished))?;
            if !words.is_empty() {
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

/// Follows the quotes of a script, to find the end of each command.
#[derive(Default)]
struct Scanner {
    /// The current command, without its comment and its escaped line endings.
    text: Vec<u8>,
    place: Place,
    ended_lines: u64,
    /// Whether the last byte was a CR, which may be the start of a longer line ending.
    follows_return: bool,
    /// Whether the last byte was a backslash that escapes the next byte.
    is_escaped: bool,
    /// Whether a backslash has joined the next line, which has not begun yet.
    is_continued: bool,
    /// Whether the command has an unquoted semicolon, which may be meant as data or as its end.
    has_semicolon: bool,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Place {
    #[default]
    BetweenWords,
    Word,
    Comment,
    /// Within quotes of this kind.
    Quotes(u8),
}

impl Scanner {
    /// Takes the next byte of the script, and returns whether it ends the command.
    fn add(&mut self, byte: u8) -> bool {
        let is_line_end = matches!(byte, b'\r' | b'\n');
        let follows_return = std::mem::replace(&mut self.follows_return, byte == b'\r');
        self.ended_lines += u64::from(byte == b'\r' || (byte == b'\n' && !follows_return));

        // CR LF is one line ending. Within quotes it stands for LF, so that a script has the same
        // values when it is saved on Windows.
        if is_line_end && follows_return {
            if self.is_continued || !self.text.ends_with(b"\r") {
                return self.text.is_empty() && !self.is_continued;
            }
            if byte == b'\n' {
                self.text.pop();
            }
        }

        let is_escaped = std::mem::take(&mut self.is_escaped);
        self.is_continued = is_escaped && is_line_end;
        if self.is_continued {
            self.text.pop();
            return false;
        }

        match (self.place, byte) {
            (Place::BetweenWords, _) if is_escaped => self.place = Place::Word,
            _ if is_escaped => {}
            (Place::Quotes(b'"'), b'\\') => self.is_escaped = true,
            (Place::Quotes(quote), _) if byte == quote => self.place = Place::Word,
            (Place::Quotes(_), _) => {}
            (_, b'\r' | b'\n') => {
                self.place = Place::BetweenWords;
                return true;
            }
            (Place::Comment, _) | (Place::BetweenWords, b'#') => {
                self.place = Place::Comment;
                return false;
            }
            (_, b'\\') => self.is_escaped = true,
            (_, b'\'' | b'"') => self.place = Place::Quotes(byte),
            (_, b';') => self.has_semicolon = true,
            (_, b' ' | b'\t') => self.place = Place::BetweenWords,
            _ => self.place = Place::Word,
        }
        self.text.push(byte);

        // Each of several joined scripts may have a byte order mark.
        if self.text == BOM.as_bytes() {
            self.text.clear();
            self.place = Place::BetweenWords;
        }
        false
    }
}

/// Converts an error from reading the script. The reader releases the store while it waits for
/// input, so the I/O error may wrap an error from closing the store.
pub(super) fn script_read_error(error: io::Error) -> CommandError {
    error.downcast().unwrap_or_else(CommandError::trying("read standard input"))
}

/// Converts a word of a script. On Windows, the reader has checked that the word is UTF-8.
fn to_argument(word: Vec<u8>) -> OsString {
    cfg_select! {
        unix => std::os::unix::ffi::OsStringExt::from_vec(word),
        _ => String::from_utf8_lossy(&word).into_owned().into(),
    }
}

/// Splits a line into words like a shell; `None` if a quote is still open.
pub(super) fn split(line: &[u8]) -> Option<Vec<OsString>> {
    if cfg!(windows) { split_posix(&protect_path_separators(line)) } else { split_posix(line) }
}

fn split_posix(line: &[u8]) -> Option<Vec<OsString>> {
    let mut words = shlex::bytes::Shlex::new(line);
    let found = words.by_ref().map(to_argument).collect();
    (!words.had_error).then_some(found)
}

/// Doubles each unquoted backslash before an ordinary character, so that a Windows path such as
/// `D:\backups` keeps it. A backslash still escapes white space, a quote, `#`, `;` or another backslash.
fn protect_path_separators(line: &[u8]) -> Vec<u8> {
    let mut protected = Vec::with_capacity(line.len());
    let mut quote = None;
    let mut bytes = line.iter().copied();
    while let Some(byte) = bytes.next() {
        protected.push(byte);
        match (quote, byte) {
            (None, b'\'' | b'"') => quote = Some(byte),
            (Some(open), _) if byte == open => quote = None,
            (None | Some(b'"'), b'\\') => {
                let Some(next) = bytes.next() else { break };
                if quote.is_none() && !next.is_ascii_whitespace() && !b"\\'\"#;".contains(&next) {
                    protected.push(b'\\');
                }
                protected.push(next);
            }
            _ => {}
        }
    }
    protected
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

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

    proptest! {
        /// The scanner and shlex must agree on what is quoted, or a command would end too early.
        #[test]
        fn a_line_has_the_words_that_shlex_finds(line in r#"[ab '"\\#]{0,12}"#) {
            let mut reader = CommandReader::new(line.as_bytes());
            let words = reader.next().ok().map(|it| it.map(|it| it.words).unwrap_or_default());
            prop_assert_eq!(words, split(line.as_bytes()));
        }
    }

    #[test]
    fn a_windows_path_keeps_its_backslashes_and_escapes_still_work() {
        for (line, expected) in [
            (r"backup D:\backups\shop", &["backup", r"D:\backups\shop"][..]),
            (r"put a\ b C:\\temp\new", &["put", "a b", r"C:\temp\new"]),
            (
                r#"'\\host\share' "C:\a \"b\" \c" \'d\e"#,
                &[r"\\host\share", r#"C:\a "b" \c"#, r"'d\e"],
            ),
            ("put \\\nk \\#v", &["put", "k", "#v"]),
        ] {
            let words = split_posix(&protect_path_separators(line.as_bytes()));
            assert_eq!(words.expect(line), expected);
        }
    }
}
