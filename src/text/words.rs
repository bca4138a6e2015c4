//! Divides text into commands and words, with the quoting of bash.
//!
//! Scripts, the prompt and the server's configuration all use this scanner. It knows `'…'`, `"…"`,
//! `$'…'`, the backslash and comments. It expands nothing.

use std::mem;

use crate::text::charset::BOM;

/// The reason why a command has no words.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub(crate) enum WordError {
    #[error("a quote is not closed, or the last line ends with a backslash")]
    Unfinished,
    /// Bash would drop the rest of the quoted text.
    #[error("$'…' cannot hold a NUL byte; give such a key or value with --enc escape")]
    Nul,
    #[error("an escape in $'…' is not the number of a Unicode character")]
    NoCharacter,
}

/// Returns the words of a whole text.
pub(crate) fn split(text: &str) -> Result<Vec<Vec<u8>>, WordError> {
    let mut scanner = Scanner::default();
    for byte in text.bytes() {
        scanner.add(byte);
    }
    scanner.take_words()
}

/// Collects the words of a command, one byte at a time.
pub(crate) struct Scanner {
    words: Vec<Vec<u8>>,
    word: Vec<u8>,
    place: Place,
    /// The first error in the current command.
    error: Option<WordError>,
    /// The number of bytes that the current command has taken.
    pub(crate) size: usize,
    pub(crate) ended_lines: u64,
    /// Whether there was an unquoted semicolon, which may be meant as data or as the end of a command.
    pub(crate) has_semicolon: bool,
    previous: Previous,
    /// Whether the last byte was a CR, which may be the start of a longer line ending.
    follows_return: bool,
    /// Whether an unquoted backslash before an ordinary character is data, as in `D:\backups`.
    keeps_path_separators: bool,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Place {
    BetweenWords,
    Word,
    Comment,
    SingleQuotes,
    DoubleQuotes,
    /// Within `$'…'`, whose text begins at this index of the word.
    DollarQuotes(usize),
}

/// The last byte, if it changes the meaning of the next one.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Previous {
    Ordinary,
    Backslash,
    UnquotedDollar,
    /// A line ending after a backslash, so the command needs another line.
    JoinedLine,
}

impl Default for Scanner {
    fn default() -> Scanner {
        Scanner {
            words: Vec::new(),
            word: Vec::new(),
            place: Place::BetweenWords,
            error: None,
            size: 0,
            ended_lines: 0,
            has_semicolon: false,
            previous: Previous::Ordinary,
            follows_return: false,
            keeps_path_separators: cfg!(windows),
        }
    }
}

impl Scanner {
    /// Takes the next byte, and returns whether it ends the command.
    pub(crate) fn add(&mut self, byte: u8) -> bool {
        let follows_return = mem::replace(&mut self.follows_return, byte == b'\r');
        self.ended_lines += u64::from(byte == b'\r' || (byte == b'\n' && !follows_return));
        self.size += 1;

        // CR LF is one line ending. Within quotes it stands for LF, so that a script has the same
        // values when it is saved on Windows.
        if follows_return && matches!(byte, b'\r' | b'\n') {
            if self.previous == Previous::JoinedLine {
                return false;
            }
            if byte == b'\n' && self.is_quoted() {
                self.word.pop();
            }
        }

        let previous = mem::replace(&mut self.previous, Previous::Ordinary);
        if previous == Previous::Backslash {
            self.add_escaped(byte);
            return false;
        }

        match (self.place, byte) {
            (Place::SingleQuotes, b'\'') | (Place::DoubleQuotes, b'"') => self.place = Place::Word,
            (Place::DollarQuotes(start), b'\'') => {
                let quoted = self.word.split_off(start);
                self.error = self.error.or(decode_escapes(&quoted, &mut self.word).err());
                self.place = Place::Word;
            }
            (Place::DoubleQuotes | Place::DollarQuotes(_), b'\\') => {
                self.previous = Previous::Backslash;
            }
            _ if self.is_quoted() => self.word.push(byte),

            (_, b'\r' | b'\n') => {
                self.end_word();
                return true;
            }
            (Place::Comment, _) | (Place::BetweenWords, b'#') => self.place = Place::Comment,
            (_, b' ' | b'\t') => self.end_word(),
            (_, b'\\') => self.previous = Previous::Backslash,
            (_, b'\'') if previous == Previous::UnquotedDollar => {
                self.word.pop();
                self.place = Place::DollarQuotes(self.word.len());
            }
            (_, b'\'') => self.place = Place::SingleQuotes,
            (_, b'"') => self.place = Place::DoubleQuotes,
            _ => self.add_unquoted(byte),
        }
        false
    }

    /// Returns the words so far, and begins a new command.
    pub(crate) fn take_words(&mut self) -> Result<Vec<Vec<u8>>, WordError> {
        if self.is_quoted() || matches!(self.previous, Previous::Backslash | Previous::JoinedLine) {
            return Err(WordError::Unfinished);
        }
        self.end_word();
        self.size = 0;
        let words = mem::take(&mut self.words);
        self.error.take().map_or(Ok(words), Err)
    }

    fn is_quoted(&self) -> bool {
        matches!(self.place, Place::SingleQuotes | Place::DoubleQuotes | Place::DollarQuotes(_))
    }

    fn add_unquoted(&mut self, byte: u8) {
        self.word.push(byte);
        self.place = Place::Word;
        self.has_semicolon |= byte == b';';
        if byte == b'$' {
            self.previous = Previous::UnquotedDollar;
        }

        // Each of several joined scripts may have a byte order mark.
        if self.size == BOM.len() && self.word == BOM.as_bytes() {
            self.word.clear();
            self.place = Place::BetweenWords;
        }
    }

    /// Takes the byte after a backslash.
    fn add_escaped(&mut self, byte: u8) {
        let keeps_backslash = match (self.place, byte) {
            (Place::DollarQuotes(_), _) => true,
            (_, b'\r' | b'\n') => {
                self.previous = Previous::JoinedLine;
                return;
            }
            (Place::DoubleQuotes, _) => !b"$`\"\\".contains(&byte),
            _ => {
                self.place = Place::Word;
                self.keeps_path_separators && !b" \t\\'\"#;".contains(&byte)
            }
        };
        if keeps_backslash {
            self.word.push(b'\\');
        }
        self.word.push(byte);
    }

    fn end_word(&mut self) {
        if self.place == Place::Word {
            self.words.push(mem::take(&mut self.word));
        }
        self.place = Place::BetweenWords;
    }
}

/// Appends the bytes for which the text of `$'…'` stands.
fn decode_escapes(mut text: &[u8], word: &mut Vec<u8>) -> Result<(), WordError> {
    let start = word.len();
    while let Some((&byte, rest)) = text.split_first() {
        text = rest;
        if byte != b'\\' {
            word.push(byte);
            continue;
        }

        if let Some(number) = take_number(&mut text, b"", 8, 3) {
            word.push(number as u8);
        } else if let Some(number) = take_number(&mut text, b"x", 16, 2) {
            word.push(number as u8);
        } else if let Some(number) =
            take_number(&mut text, b"u", 16, 4).or_else(|| take_number(&mut text, b"U", 16, 8))
        {
            let character = char::from_u32(number).ok_or(WordError::NoCharacter)?;
            word.extend_from_slice(character.encode_utf8(&mut [0; 4]).as_bytes());
        } else {
            let (byte, rest) = match text {
                [b'a', rest @ ..] => (0x07, rest),
                [b'b', rest @ ..] => (0x08, rest),
                [b'e' | b'E', rest @ ..] => (0x1b, rest),
                [b'f', rest @ ..] => (0x0c, rest),
                [b'n', rest @ ..] => (b'\n', rest),
                [b'r', rest @ ..] => (b'\r', rest),
                [b't', rest @ ..] => (b'\t', rest),
                [b'v', rest @ ..] => (0x0b, rest),
                [byte @ (b'\\' | b'\'' | b'"' | b'?'), rest @ ..] => (*byte, rest),
                // `\cX` is the control character Ctrl-X.
                [b'c', b'?', rest @ ..] => (0x7f, rest),
                [b'c', b'\\', b'\\', rest @ ..] => (b'\\' & 0x1f, rest),
                [b'c', letter, rest @ ..] => (letter & 0x1f, rest),
                rest => (b'\\', rest),
            };
            word.push(byte);
            text = rest;
        }
    }
    if word[start..].contains(&0) { Err(WordError::Nul) } else { Ok(()) }
}

/// Removes `prefix` and up to `digits_max` digits from the start of a text, if it has a digit there.
fn take_number(text: &mut &[u8], prefix: &[u8], radix: u32, digits_max: usize) -> Option<u32> {
    let rest = text.strip_prefix(prefix)?;
    let digits = rest.iter().take(digits_max).take_while(|it| char::from(**it).is_digit(radix));
    let (digits, rest) = rest.split_at(digits.count());
    let number = u32::from_str_radix(str::from_utf8(digits).ok()?, radix).ok()?;
    *text = rest;
    Some(number)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn dollar_quotes_have_the_escapes_of_bash() {
        for (text, word) in [
            (r"$'two\nlines'", &b"two\nlines"[..]),
            (r"a$'\t'b$'\''", b"a\tb'"),
            (r"$'caf\303\251\1234'", b"caf\xc3\xa9S4"),
            (r"$'\xff\x4g\x'", b"\xff\x04g\\x"),
            (r"$'\u00e9\U0001F3D6'", "é🏖".as_bytes()),
            (r"$'\e\cA\q\\'", b"\x1b\x01\\q\\"),
            (r#""$"'\n'"#, br"$\n"),
            (r"'$''\n'", br"$\n"),
            ("$''", b""),
        ] {
            assert_eq!(split(text).unwrap(), [word], "{text}");
        }
        assert_eq!(split(r"$'a\0b'"), Err(WordError::Nul));
        assert_eq!(split(r"$'\ud800'"), Err(WordError::NoCharacter));
        assert_eq!(split(r"$'a\'"), Err(WordError::Unfinished));
    }

    proptest! {
        #[test]
        #[cfg(not(windows))]
        fn a_line_without_dollar_quotes_has_the_words_that_shlex_finds(line in r#"[ab '"\\#]{0,12}"#) {
            let expected = shlex::bytes::split(line.as_bytes());
            prop_assert_eq!(split(&line).ok(), expected);
        }

        #[test]
        fn no_text_makes_the_scanner_panic(text in r#"([$'"\\cuUx0-9af #;é\r\n]|\$'){0,24}"#) {
            let size = split(&text).unwrap_or_default().concat().len();
            prop_assert!(size <= text.len());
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
            let mut scanner = Scanner { keeps_path_separators: true, ..Scanner::default() };
            assert!(!line.bytes().any(|byte| scanner.add(byte)));
            let expected: Vec<_> = expected.iter().map(|word| word.as_bytes()).collect();
            assert_eq!(scanner.take_words().expect(line), expected);
        }
    }
}
