//! Reads numbered lines from an input, and can peek at the first one.
//!
//! A line ends with LF, CR LF or CR alone. The exception is an input whose first row ends with LF or
//! CR LF: a CR alone is then a byte of its line. A line ending within a quoted cell ends no row, so it
//! decides nothing.

use std::io::{self, BufRead, Cursor, Read};

use super::InputError;
use crate::inspect::recognise;
use crate::operation::can_allocate;
use crate::text::charset::{self, BOM, Charset, Input};

/// The maximum size of a line or row, in bytes. The largest value fits even in Base64.
pub(super) const LINE_SIZE_MAX: usize = 384 << 20;

/// The hard limit on the raw size of a line, in bytes. [`LINE_SIZE_MAX`] counts each escape
/// sequence as one byte, whereas this limit counts every byte. The largest value fits even if each
/// of its bytes is written as `\u0000`.
const ESCAPED_SIZE_MAX: usize = 2_000_000_000;

/// The format of an input is detected from at most this many bytes of its first line.
const HEAD_SIZE: usize = 256 << 10;

/// The line endings, longest first. Python's csv module writes CR CR LF on Windows, unless the file
/// was opened with `newline=""`.
const ENDINGS: [&[u8]; 4] = [b"\r\r\n", b"\r\n", b"\n", b"\r"];

const DOES_NOT_FIT: &str = "does not fit into memory";

const UTF_32: &str = "the input looks like UTF-32 text; convert it with: iconv -f UTF-32 -t UTF-8";

const UTF_16_WITHOUT_BOM: &str =
    "UTF-16 text without a byte order mark; `load` reads it with --charset utf-16le or utf-16be";

/// Refuses a text whose copies do not fit into memory, because a parser would abort the process.
fn if_parser_has_memory(found: Result<bool, String>, text: &[u8]) -> Result<bool, String> {
    /// A parser holds a cell or a string, and the value that it makes of that.
    const COPIES: usize = 2;

    let found = found?;
    if can_allocate(COPIES * text.len()) { Ok(found) } else { Err(DOES_NOT_FIT.to_owned()) }
}

/// Reads lines and counts them; skips blank ones.
pub(crate) struct Lines<'i> {
    input: Input<'i>,
    /// Text that was read and then pushed back. It is read again before the rest of the input.
    pushed_back: Cursor<Vec<u8>>,
    line: Vec<u8>,
    /// The ending of the last line read.
    ending: &'static [u8],
    /// The ending of the first row, once a second row has begun.
    first_row_ending: &'static [u8],
    peeked: bool,
    /// Whether the rest of an overlong line has yet to be skipped.
    is_in_overlong_line: bool,
    /// Whether the input ended in the middle of the current line or row.
    is_unterminated: bool,
    number: u64,
    /// The line in which the current row starts.
    pub(super) row_first_line: u64,
    /// Lines below this number are being read for the second time. They were first read as part of
    /// a quoted cell, but the cell's opening quote turned out to be a stray character.
    reread_below: u64,
    position: u64,
}

impl<'i> Lines<'i> {
    /// Starts reading the input and converts it to UTF-8 if necessary. Blocks until the first line
    /// has arrived.
    pub(crate) fn open(
        input: Input<'i>,
        charset: Option<Charset>,
    ) -> Result<Lines<'i>, InputError> {
        let mut input = charset::read_past_mark(input).map_err(InputError::Io)?;
        if let [0xff, 0xfe, 0, 0, ..] | [0, 0, 0xfe, 0xff, ..] =
            input.fill_buf().map_err(InputError::Io)?
        {
            return Err(InputError::in_line(1, UTF_32));
        }

        let input = charset::utf8(input, charset).map_err(InputError::Io)?;
        let has_first_line = |head: &[u8]| {
            head.len() >= HEAD_SIZE || find_line_ending(head.trim_ascii_start()).is_some()
        };
        Ok(Lines {
            input: charset::read_ahead(input, has_first_line).map_err(InputError::Io)?,
            pushed_back: Cursor::default(),
            line: Vec::new(),
            ending: b"",
            first_row_ending: b"",
            peeked: false,
            is_in_overlong_line: false,
            is_unterminated: false,
            number: 0,
            row_first_line: 0,
            reread_below: 0,
            position: 0,
        })
    }

    /// The number of the last line read, starting at 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// The number of lines before the next one that [`Lines::next_line`] reads or has peeked at.
    pub(super) fn passed_count(&self) -> u64 {
        self.number - u64::from(self.peeked)
    }

    /// Bytes read so far.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Whether the input ended in the middle of the last line or row.
    pub(super) fn is_unterminated(&self) -> bool {
        self.is_unterminated
    }

    /// Whether the current row starts in a line that was first read as part of a quoted cell.
    pub(super) fn is_rereading(&self) -> bool {
        self.row_first_line < self.reread_below
    }

    /// Returns an error located at the last line read, or at the row that ends on that line.
    pub(crate) fn error(&self, why: impl Into<String>) -> InputError {
        self.error_since(self.row_first_line, why)
    }

    /// Returns an error that covers the lines from `number` to the last line read.
    pub(super) fn error_since(&self, number: u64, why: impl Into<String>) -> InputError {
        let lines = Some(self.number.saturating_sub(number) + 1);
        InputError::Line { number, lines, why: why.into() }
    }

    /// Fails if the first bytes are recognizably not text.
    pub(crate) fn expect_text(&mut self, expected: &'static str) -> Result<(), InputError> {
        // An I/O error shows up again when the first line is read.
        let head = self.input.fill_buf().unwrap_or_default();
        // In English UTF-16 text, every second byte is zero.
        let zeros: Vec<bool> = head.iter().take(6).map(|byte| *byte == 0).collect();
        let is_utf16 = zeros.len() == 6 && zeros.windows(2).all(|pair| pair[0] != pair[1]);
        let what = match recognise(head) {
            Some(what) => what,
            None if is_utf16 => UTF_16_WITHOUT_BOM,
            None => return Ok(()),
        };
        Err(InputError::WrongFileType { expected, detail: format!("it looks like {what}") })
    }

    /// Returns the buffered bytes that have not been consumed yet.
    pub(super) fn buffered(&mut self) -> Result<&[u8], InputError> {
        self.input.fill_buf().map_err(InputError::Io)
    }

    /// The first line that is not blank, or its start if it is very long.
    pub(super) fn head(&mut self) -> Result<&[u8], InputError> {
        let mut lines = self.buffered()?.split(|byte| matches!(byte, b'\r' | b'\n'));
        let line = lines.find(|line| line.iter().any(|byte| *byte != b' ')).unwrap_or_default();
        Ok(&line[..line.len().min(HEAD_SIZE)])
    }

    /// Skips the first `count` lines, including blank lines.
    pub(super) fn skip(&mut self, count: u64) -> Result<(), InputError> {
        self.peeked &= self.number > count;
        while self.number < count {
            if !self.start_row()? {
                break;
            }
        }
        Ok(())
    }

    /// Pushes back the line that was just read.
    pub(super) fn unread_line(&mut self) {
        let line = std::mem::take(&mut self.line);
        self.push_back(line, self.number - 1);
    }

    /// Rewinds to the second line of a row whose opening quote turned out to be stray.
    /// `continuations` is the concatenated output of all [`Lines::continue_line`] calls for that
    /// row.
    pub(super) fn reread_row(&mut self, mut continuations: Vec<u8>) {
        let Some(first_ending) = ENDINGS.iter().find(|it| continuations.starts_with(it)) else {
            return;
        };
        continuations.drain(..first_ending.len());
        // The last line read does not count as reread, because its quote may open a valid cell. The
        // exception is an input that ended before another quote was found.
        self.reread_below = self.number + u64::from(self.is_unterminated);
        self.push_back(continuations, self.row_first_line);
    }

    /// Pushes back `text`, which holds the lines after line `number` without the final line ending.
    fn push_back(&mut self, mut text: Vec<u8>, number: u64) {
        text.extend_from_slice(self.ending);
        self.unread(text);
        self.number = number;
        self.peeked = false;
        self.is_unterminated = false;
    }

    /// Makes `text` the next bytes of the input.
    fn unread(&mut self, mut text: Vec<u8>) {
        self.position -= text.len() as u64;
        // Reading from memory does not fail.
        let _ = self.pushed_back.read_to_end(&mut text);
        self.pushed_back = Cursor::new(text);
    }

    /// Appends input to `text`, up to and including the first byte for which `is_last` is true.
    /// Returns false if the input ends first.
    pub(super) fn read_through(
        &mut self,
        text: &mut Vec<u8>,
        mut is_last: impl FnMut(u8) -> bool,
    ) -> Result<bool, InputError> {
        // Unlike in `next_line`, `number` here is the line being read, not the last complete line.
        self.number = self.number.max(1);
        let start = text.len();
        let first = self.number;
        let found = self.read_until(text, |bytes| bytes.iter().position(|byte| is_last(*byte)));
        let found = found.map(|found| if_parser_has_memory(found, text));
        self.number += count_line_endings(&text[start..]);
        match found.map_err(InputError::Io)? {
            Ok(is_found) => Ok(is_found),
            // The start of the next object cannot be found, so reading cannot continue.
            Err(why) => {
                let why = format!("the object in line {first} {why}");
                Err(InputError::Io(io::Error::new(io::ErrorKind::InvalidData, why)))
            }
        }
    }

    /// Returns the next line that is not blank without consuming it.
    pub(crate) fn peek(&mut self) -> Result<Option<&[u8]>, InputError> {
        let found = self.next_line()?.is_some();
        self.peeked = found;
        Ok(found.then_some(&self.line[..]))
    }

    /// The next line that is not blank, without its line ending.
    pub(crate) fn next_line(&mut self) -> Result<Option<&[u8]>, InputError> {
        if std::mem::take(&mut self.peeked) {
            return Ok(Some(&self.line));
        }
        loop {
            if !self.start_row()? {
                return Ok(None);
            }
            if self.line.iter().any(|byte| *byte != b' ') {
                return Ok(Some(&self.line));
            }
        }
    }

    /// Parses the next line that is not blank; `None` at the end of the input.
    pub(crate) fn next_parsed<T>(
        &mut self,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Option<Result<T, InputError>> {
        let parsed = match self.next_line() {
            Ok(Some(line)) => parse(line),
            Ok(None) => return None,
            Err(problem) => return Some(Err(problem)),
        };
        Some(parsed.map_err(|why| self.error(why)))
    }

    /// Reads the next line of a quoted cell that spans lines, even if it is blank. The result
    /// starts with the previous line's ending. Returns `None` at the end of the input.
    pub(super) fn continue_line(&mut self) -> Result<Option<&[u8]>, InputError> {
        self.line.clear();
        self.line.extend_from_slice(self.ending);
        let found = self.append_line()?;
        Ok(found.then_some(&self.line[..]))
    }

    /// Discards the rest of the line in which [`Lines::read_through`] has stopped.
    pub(super) fn skip_rest_of_line(&mut self) -> Result<(), InputError> {
        self.line.clear();
        self.append_line().map(drop)
    }

    /// Reads a line that does not continue a quoted cell. Returns false at the end of the input.
    fn start_row(&mut self) -> Result<bool, InputError> {
        if self.first_row_ending.is_empty() {
            self.first_row_ending = self.ending;
        }
        self.line.clear();
        self.row_first_line = self.number + 1;
        let has_line = self.append_line()?;

        // Each of several joined files may have a byte order mark.
        if self.line.starts_with(BOM.as_bytes()) {
            self.line.drain(..BOM.len());
        }
        Ok(has_line)
    }

    /// Appends the next line to `line`, and sets `ending`. Returns false at the end of the input.
    fn append_line(&mut self) -> Result<bool, InputError> {
        let only_line_feeds = self.first_row_ending.ends_with(b"\n");
        let line_end = |bytes: &[u8]| {
            if only_line_feeds { memchr::memchr(b'\n', bytes) } else { find_line_ending(bytes) }
        };
        while self.is_in_overlong_line {
            let bytes = self.source().fill_buf().map_err(InputError::Io)?;
            let end = line_end(bytes);
            let size = end.map_or(bytes.len(), |end| end + 1);
            self.source().consume(size);
            self.position += size as u64;
            self.is_in_overlong_line = end.is_none() && size > 0;
        }

        let mut line = std::mem::take(&mut self.line);
        let line_start = line.len();
        let start = self.position;
        let found = self.read_until(&mut line, line_end).map_err(InputError::Io)?;
        if found == Ok(true) && line.ends_with(b"\r") {
            self.read_rest_of_ending(&mut line).map_err(InputError::Io)?;
        }
        let ending = ENDINGS.into_iter().find(|it| line[line_start..].ends_with(it));
        self.ending = ending.unwrap_or_default();
        line.truncate(line.len() - self.ending.len());
        self.line = line;

        self.is_unterminated = found == Ok(false);
        self.is_in_overlong_line = found.is_err();
        let found = if_parser_has_memory(found, &self.line);
        let has_line = self.position > start || found.is_err();
        self.number += u64::from(has_line);
        found.map(|_| has_line).map_err(|why| self.error(format!("the line {why}")))
    }

    /// Appends the LF or CR LF that follows the CR at the end of `line`, if there is one.
    fn read_rest_of_ending(&mut self, line: &mut Vec<u8>) -> io::Result<()> {
        let has_second_return = self.accept(b'\r')?;
        if self.accept(b'\n')? {
            line.extend_from_slice(if has_second_return { b"\r\n" } else { b"\n" });
        } else if has_second_return {
            self.unread(vec![b'\r']);
        }
        Ok(())
    }

    /// Consumes the next byte if it is `expected`.
    fn accept(&mut self, expected: u8) -> io::Result<bool> {
        let is_next = self.source().fill_buf()?.first() == Some(&expected);
        if is_next {
            self.source().consume(1);
            self.position += 1;
        }
        Ok(is_next)
    }

    /// Appends input to `text`, up to and including the byte at the index that `find` returns.
    /// Returns false if the input ends first. If the text is too long, the inner error holds a
    /// phrase for the caller's error message, such as "does not fit into memory".
    fn read_until(
        &mut self,
        text: &mut Vec<u8>,
        mut find: impl FnMut(&[u8]) -> Option<usize>,
    ) -> io::Result<Result<bool, String>> {
        let mut size_max = LINE_SIZE_MAX;
        // `size_max` includes the overhead of the escapes in this many bytes of `text`.
        let mut counted = 0;
        loop {
            let source = self.source();
            let bytes = source.fill_buf()?;
            if bytes.is_empty() {
                return Ok(Ok(false));
            }
            let end = find(bytes);
            let size = end.map_or(bytes.len(), |end| end + 1);

            if text.len() + size > size_max {
                size_max = ESCAPED_SIZE_MAX.min(size_max + escape_overhead(&text[counted..]));
                counted = text.len();
            }
            if text.len() + size > size_max {
                return Ok(Err(format!("is longer than {} MiB", LINE_SIZE_MAX >> 20)));
            }
            if text.try_reserve(size).is_err() {
                return Ok(Err(DOES_NOT_FIT.to_owned()));
            }

            text.extend_from_slice(&bytes[..size]);
            source.consume(size);
            self.position += size as u64;
            if end.is_some() {
                return Ok(Ok(true));
            }
        }
    }

    fn source(&mut self) -> &mut dyn BufRead {
        let has_pushed_back = self.pushed_back.position() < self.pushed_back.get_ref().len() as u64;
        if has_pushed_back { &mut self.pushed_back } else { &mut self.input }
    }
}

/// Returns an upper bound on the bytes that escaping has added to this text, in any dump format.
fn escape_overhead(text: &[u8]) -> usize {
    let count = |needle: u8| text.iter().filter(|byte| **byte == needle).count();
    // JSON writes a control character as `\u0000`, and CSV doubles a quote.
    5 * count(b'\\') + count(b'"') / 2
}

fn find_line_ending(bytes: &[u8]) -> Option<usize> {
    memchr::memchr2(b'\r', b'\n', bytes)
}

/// Counts the LFs in a text, or its CRs if it has no LF.
fn count_line_endings(text: &[u8]) -> u64 {
    let ending = if text.contains(&b'\n') { b'\n' } else { b'\r' };
    memchr::memchr_iter(ending, text).count() as u64
}
