//! Reads numbered lines from an input, and can peek at the first one.

use std::io::{BufRead, Cursor, Read};

use super::Problem;
use crate::inspect::recognise;
use crate::text::saved::{self, Charset};

/// The longest line, in bytes: the largest value fits, even if each byte is written as `\u0000`.
const LINE_SIZE_MAX: u64 = 2 << 30;

const UNMARKED: &str =
    "UTF-16 text without a byte order mark; `load` reads it with --charset utf-16le or utf-16be";

/// Reads lines and counts them; skips blank ones.
pub(crate) struct Lines {
    input: Box<dyn BufRead>,
    line: Vec<u8>,
    ending: &'static [u8],
    peeked: bool,
    number: u64,
    position: u64,
}

impl Lines {
    /// Starts at the beginning of the input, whatever saved it. Waits for its first bytes.
    pub(crate) fn open(
        input: Box<dyn BufRead>,
        charset: Option<Charset>,
    ) -> Result<Lines, Problem> {
        let input = saved::utf8(input, charset).map_err(Problem::Io)?;
        let line = Vec::new();
        Ok(Lines { input, line, ending: b"", peeked: false, number: 0, position: 0 })
    }

    /// The number of the last line read, starting at 1.
    pub(crate) fn number(&self) -> u64 {
        self.number
    }

    /// Bytes read so far.
    pub(crate) fn position(&self) -> u64 {
        self.position
    }

    /// Whether the last line read ended with a carriage return, as none of ours does.
    pub(super) fn had_return(&self) -> bool {
        self.ending.starts_with(b"\r")
    }

    /// A problem with the last line read.
    pub(crate) fn problem(&self, why: impl Into<String>) -> Problem {
        Problem::Line { number: self.number, why: why.into() }
    }

    /// Fails if the first bytes are recognizably not text.
    pub(crate) fn expect(&mut self, expected: &'static str) -> Result<(), Problem> {
        // An I/O error shows up again when the first line is read.
        let head = self.input.fill_buf().unwrap_or_default();
        // Every second byte of such text is zero, as long as it is English.
        let zeros: Vec<bool> = head.iter().take(6).map(|byte| *byte == 0).collect();
        let is_utf16 = zeros.len() == 6 && zeros.windows(2).all(|pair| pair[0] != pair[1]);
        recognise(head).or(is_utf16.then_some(UNMARKED)).map_or(Ok(()), |what| {
            Err(Problem::Foreign { expected, detail: format!("it looks like {what}") })
        })
    }

    /// The first line that is not blank, or as much of it as has arrived.
    pub(super) fn head(&mut self) -> Result<&[u8], Problem> {
        let head = self.input.fill_buf().map_err(Problem::Io)?;
        let mut lines = head.split(|byte| *byte == b'\n');
        Ok(lines.find(|line| line.iter().any(|byte| !b" \r".contains(byte))).unwrap_or_default())
    }

    /// Skips the first lines, blank ones too.
    pub(super) fn skip(&mut self, count: u64) -> Result<(), Problem> {
        self.peeked &= self.number > count;
        while self.number < count {
            self.line.clear();
            if !self.append_line()? {
                break;
            }
        }
        Ok(())
    }

    /// Goes back to before the line that was just read.
    pub(super) fn step_back(&mut self) {
        let line = [&std::mem::take(&mut self.line), self.ending].concat();
        self.number -= 1;
        self.position -= line.len() as u64;
        self.peeked = false;
        let rest = std::mem::replace(&mut self.input, Box::new(Cursor::new(Vec::new())));
        self.input = Box::new(Cursor::new(line).chain(rest));
    }

    /// Appends to `text` all up to and including the first byte that `is_last`; false if the input ends before it.
    pub(super) fn read_through(
        &mut self,
        text: &mut Vec<u8>,
        mut is_last: impl FnMut(u8) -> bool,
    ) -> Result<bool, Problem> {
        // Here it is the line that is being read.
        self.number = self.number.max(1);
        loop {
            let bytes = self.input.fill_buf().map_err(Problem::Io)?;
            if bytes.is_empty() {
                return Ok(false);
            }
            let end = bytes.iter().position(|byte| is_last(*byte));
            let taken = &bytes[..end.map_or(bytes.len(), |end| end + 1)];
            text.extend_from_slice(taken);
            let size = taken.len();
            self.number += taken.iter().filter(|byte| **byte == b'\n').count() as u64;
            self.position += size as u64;
            self.input.consume(size);
            if end.is_some() {
                return Ok(true);
            }
            if text.len() as u64 > LINE_SIZE_MAX {
                return Err(self.problem("a value is longer than 2 GiB"));
            }
        }
    }

    /// Returns the next line that is not blank without consuming it.
    pub(crate) fn peek(&mut self) -> Result<Option<&[u8]>, Problem> {
        let found = self.next_line()?.is_some();
        self.peeked = found;
        Ok(found.then_some(&self.line[..]))
    }

    /// The next line that is not blank, without its line ending. After a line that is too long, reading
    /// continues in the middle of it.
    pub(crate) fn next_line(&mut self) -> Result<Option<&[u8]>, Problem> {
        if std::mem::take(&mut self.peeked) {
            return Ok(Some(&self.line));
        }
        loop {
            self.line.clear();
            if !self.append_line()? {
                return Ok(None);
            }
            self.ending = split_end(&mut self.line);
            if self.line.iter().any(|byte| *byte != b' ') {
                return Ok(Some(&self.line));
            }
        }
    }

    /// Parses the next line that is not blank; `None` at the end of the input.
    pub(crate) fn next_parsed<T>(
        &mut self,
        parse: impl FnOnce(&[u8]) -> Result<T, String>,
    ) -> Option<Result<T, Problem>> {
        let parsed = match self.next_line() {
            Ok(Some(line)) => parse(line),
            Ok(None) => return None,
            Err(problem) => return Some(Err(problem)),
        };
        Some(parsed.map_err(|why| self.problem(why)))
    }

    /// The next line, blank or not, after the ending of the one before, for a quoted cell that spans lines; `None` at the end
    /// of the input.
    pub(super) fn continue_line(&mut self) -> Result<Option<&[u8]>, Problem> {
        self.line.clear();
        self.line.extend_from_slice(self.ending);
        let found = self.append_line()?;
        self.ending = split_end(&mut self.line);
        Ok(found.then_some(&self.line[..]))
    }

    fn append_line(&mut self) -> Result<bool, Problem> {
        let mut limited = Read::take(&mut self.input, LINE_SIZE_MAX);
        let size = limited.read_until(b'\n', &mut self.line).map_err(Problem::Io)? as u64;
        if size == 0 {
            return Ok(false);
        }
        self.number += 1;
        self.position += size;
        if size == LINE_SIZE_MAX && !self.line.ends_with(b"\n") {
            return Err(self.problem("the line is longer than 2 GiB"));
        }
        Ok(true)
    }
}

/// Removes and returns the line ending.
fn split_end(line: &mut Vec<u8>) -> &'static [u8] {
    let ending: &[u8] = match line.as_slice() {
        [.., b'\r', b'\n'] => b"\r\n",
        [.., b'\n'] => b"\n",
        [.., b'\r'] => b"\r",
        _ => b"",
    };
    line.truncate(line.len() - ending.len());
    ending
}
