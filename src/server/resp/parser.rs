//! Parses RESP requests: an array of bulk strings (`*2`, `$3`, …), or an inline command.
//!
//! The parser is iterative and resumes where it stopped when more input arrives. It allocates no
//! memory for an announced length before the bytes have arrived. Its error messages for malformed
//! requests match those of Redis.

use std::ops::Index;

use crate::server::limits::{REQUEST_SIZE_MAX, STRING_SIZE_MAX};
use crate::server::number::parse_integer;

/// The maximum size of an inline command or a length line, in bytes.
const LINE_SIZE_MAX: usize = 64 << 10;

/// Limits for a client's requests.
#[derive(Clone, Copy, Debug)]
pub(crate) struct RequestLimits {
    /// The maximum number of arguments, including the command's name.
    pub(crate) arguments: usize,
    /// The maximum size of one argument, in bytes.
    pub(crate) argument_size: usize,
    /// Whether the client has yet to authenticate.
    pub(crate) is_unauthenticated: bool,
}

impl RequestLimits {
    /// For an authenticated client.
    pub(crate) const AUTHENTICATED: RequestLimits = RequestLimits {
        arguments: 1 << 20,
        argument_size: STRING_SIZE_MAX,
        is_unauthenticated: false,
    };
}

/// How many argument positions to keep allocated for the next request.
const SPANS_KEPT_MAX: usize = 256;

/// An incremental parser for one request at a time.
#[derive(Debug, Default)]
pub(crate) struct RequestParser {
    /// The start and end offset of each argument, in the input or in `words`.
    spans: Vec<(usize, usize)>,
    /// The unquoted words of an inline command.
    words: Option<Vec<u8>>,
    /// Arguments still to come.
    missing: usize,
    /// Bytes of the request parsed so far.
    size: usize,
    /// The request's size up to the end of the argument that is being received.
    announced_size: usize,
}

/// A request's arguments, beginning with the command's name.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Arguments<'a> {
    bytes: &'a [u8],
    spans: &'a [(usize, usize)],
}

impl RequestParser {
    /// Continues to parse `input`, which begins with the request; returns its size once it is complete.
    ///
    /// # Errors
    /// A protocol error. The start of the next request is then unknown.
    pub(crate) fn parse(
        &mut self,
        input: &[u8],
        limits: RequestLimits,
    ) -> Result<Option<usize>, String> {
        if self.size == 0 {
            match input.first() {
                None => return Ok(None),
                Some(b'*') => {}
                Some(_) => return self.parse_inline(input),
            }
            let Some(count) = self.length(input, "mbulk")? else { return Ok(None) };
            let count = parse_integer(count).filter(|count| *count <= limits.arguments as i64);
            let count = count.ok_or("invalid multibulk length")?;
            if limits.is_unauthenticated && count > UNAUTHENTICATED_ARGUMENTS_MAX {
                return Err("unauthenticated multibulk length".to_owned());
            }
            self.missing = usize::try_from(count).unwrap_or(0);
        }

        while self.missing > 0 {
            match input.get(self.size) {
                None => return Ok(None),
                Some(b'$') => {}
                Some(other) => return Err(format!("expected '$', got '{}'", char::from(*other))),
            }
            let before = self.size;
            let Some(size) = self.length(input, "bulk")? else { return Ok(None) };
            let size = parse_integer(size).and_then(|size| usize::try_from(size).ok());
            let size = size.filter(|size| *size <= limits.argument_size);
            let size = size.ok_or("invalid bulk length")?;
            if limits.is_unauthenticated && size > UNAUTHENTICATED_ARGUMENT_SIZE_MAX {
                return Err("unauthenticated bulk length".to_owned());
            }

            let begin = self.size;
            if begin + size > REQUEST_SIZE_MAX {
                return Err(format!("the request is larger than {} MiB", REQUEST_SIZE_MAX >> 20));
            }
            if input.len() < begin + size + 2 {
                self.size = before;
                self.announced_size = begin + size + 2;
                return Ok(None);
            }
            self.spans.push((begin, begin + size));
            self.size = begin + size + 2;
            self.missing -= 1;
        }
        Ok(Some(self.size))
    }

    /// Bytes parsed so far: the size of a complete request.
    pub(crate) fn size(&self) -> usize {
        self.size
    }

    /// A lower bound for the final size of an incomplete request.
    pub(crate) fn announced_size(&self) -> usize {
        self.announced_size.max(self.size)
    }

    /// The parser's heap memory, in bytes.
    pub(crate) fn memory_size(&self) -> usize {
        self.spans.capacity() * size_of::<(usize, usize)>()
    }

    /// Resets the parser for the next request.
    pub(crate) fn reset(&mut self) {
        self.spans.clear();
        self.spans.shrink_to(SPANS_KEPT_MAX);
        self.words = None;
        self.missing = 0;
        self.size = 0;
        self.announced_size = 0;
    }

    /// The arguments of a complete request; `input` must not have changed.
    pub(crate) fn arguments<'a>(&'a self, input: &'a [u8]) -> Arguments<'a> {
        Arguments { bytes: self.words.as_deref().unwrap_or(input), spans: &self.spans }
    }

    /// Reads `*12` or `$12` and the line end. Returns the text of the number, or `None` if the line
    /// is incomplete.
    fn length<'a>(&mut self, input: &'a [u8], what: &str) -> Result<Option<&'a [u8]>, String> {
        let line = &input[self.size + 1..];
        match line.iter().take(LINE_SIZE_MAX).position(|byte| *byte == b'\r') {
            Some(end) if line.len() > end + 1 => {
                self.size += end + 3;
                Ok(Some(&line[..end]))
            }
            None if line.len() >= LINE_SIZE_MAX => Err(format!("too big {what} count string")),
            _ => Ok(None),
        }
    }

    fn parse_inline(&mut self, input: &[u8]) -> Result<Option<usize>, String> {
        let Some(end) = input.iter().take(LINE_SIZE_MAX).position(|byte| *byte == b'\n') else {
            let is_long = input.len() >= LINE_SIZE_MAX;
            return if is_long { Err("too big inline request".to_owned()) } else { Ok(None) };
        };
        let line = input[..end].strip_suffix(b"\r").unwrap_or(&input[..end]);
        let words = split_words(line).ok_or("unbalanced quotes in request")?;

        let mut bytes = Vec::new();
        for word in words {
            let begin = bytes.len();
            bytes.extend(word);
            self.spans.push((begin, bytes.len()));
        }
        self.words = Some(bytes);
        self.size = end + 1;
        Ok(Some(self.size))
    }
}

/// The maximum number of arguments in a request from a client that has not authenticated yet.
const UNAUTHENTICATED_ARGUMENTS_MAX: i64 = 10;
/// The maximum size of one argument from a client that has not authenticated yet, in bytes.
const UNAUTHENTICATED_ARGUMENT_SIZE_MAX: usize = 16 << 10;

/// Splits a line into words, which may be quoted. Returns `None` if a quote is not closed.
fn split_words(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let mut words = Vec::new();
    let mut rest = line;
    loop {
        rest = rest.trim_ascii_start();
        let mut word = Vec::new();
        rest = match rest {
            [] => return Some(words),
            [b'"', quoted @ ..] => split_quoted(quoted, b'"', &mut word)?,
            [b'\'', quoted @ ..] => split_quoted(quoted, b'\'', &mut word)?,
            _ => {
                let end = rest
                    .iter()
                    .position(|byte| byte.is_ascii_whitespace() || matches!(byte, b'"' | b'\''));
                let (plain, after) = rest.split_at(end.unwrap_or(rest.len()));
                word.extend_from_slice(plain);
                match after {
                    [quote @ (b'"' | b'\''), quoted @ ..] => {
                        split_quoted(quoted, *quote, &mut word)?
                    }
                    after => after,
                }
            }
        };
        words.push(word);
    }
}

/// Reads up to the closing quote, which must end the word, and returns the rest.
fn split_quoted<'a>(mut rest: &'a [u8], quote: u8, word: &mut Vec<u8>) -> Option<&'a [u8]> {
    loop {
        let (byte, after) = match (quote, rest) {
            (_, [byte, after @ ..]) if *byte == quote => {
                let ends = after.first().is_none_or(u8::is_ascii_whitespace);
                return ends.then_some(after);
            }
            (b'"', [b'\\', b'x', high, low, after @ ..])
                if high.is_ascii_hexdigit() && low.is_ascii_hexdigit() =>
            {
                let digits = [*high, *low];
                (u8::from_str_radix(str::from_utf8(&digits).ok()?, 16).ok()?, after)
            }
            (b'"', [b'\\', escaped, after @ ..]) => {
                let byte = match escaped {
                    b'n' => b'\n',
                    b'r' => b'\r',
                    b't' => b'\t',
                    b'b' => 8,
                    b'a' => 7,
                    other => *other,
                };
                (byte, after)
            }
            (b'\'', [b'\\', b'\'', after @ ..]) => (b'\'', after),
            (_, [byte, after @ ..]) => (*byte, after),
            (_, []) => return None,
        };
        word.push(byte);
        rest = after;
    }
}

impl<'a> Arguments<'a> {
    /// Creates an argument list. `spans` holds the start and end offset of each argument in
    /// `bytes`.
    pub(crate) fn new(bytes: &'a [u8], spans: &'a [(usize, usize)]) -> Arguments<'a> {
        Arguments { bytes, spans }
    }

    /// The number of arguments.
    pub(crate) fn count(self) -> usize {
        self.spans.len()
    }

    /// The argument at an index, if there is one.
    pub(crate) fn get(self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|(begin, end)| &self.bytes[*begin..*end])
    }

    /// The arguments from an index on.
    pub(crate) fn from(
        self,
        index: usize,
    ) -> impl DoubleEndedIterator<Item = &'a [u8]> + ExactSizeIterator {
        self.spans[index.min(self.count())..].iter().map(|(begin, end)| &self.bytes[*begin..*end])
    }

    /// Returns the arguments that remain after skipping the first `count`.
    #[must_use]
    pub(crate) fn skip(self, count: usize) -> Arguments<'a> {
        Arguments { spans: &self.spans[count.min(self.count())..], ..self }
    }

    /// Whether an argument is this word, ignoring case.
    pub(crate) fn is(self, index: usize, word: &str) -> bool {
        self.get(index).is_some_and(|argument| argument.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// Returns the value paired with the keyword at `index`, if the argument is one of `choices`.
    pub(crate) fn choice<T>(
        self,
        index: usize,
        choices: impl IntoIterator<Item = (&'static str, T)>,
    ) -> Option<T> {
        choices.into_iter().find(|(word, _)| self.is(index, word)).map(|(_, meaning)| meaning)
    }
}

impl Index<usize> for Arguments<'_> {
    type Output = [u8];

    fn index(&self, index: usize) -> &[u8] {
        let (begin, end) = self.spans[index];
        &self.bytes[begin..end]
    }
}

/// The arguments of several requests, or a protocol error.
#[cfg(any(test, feature = "fuzz"))]
pub(crate) type ReadRequests = Result<Vec<Vec<Vec<u8>>>, String>;

/// Parses all requests of an input that arrives `step` bytes at a time.
#[cfg(any(test, feature = "fuzz"))]
pub(crate) fn read_all(input: &[u8], step: usize, limits: RequestLimits) -> ReadRequests {
    let mut parser = RequestParser::default();
    let mut requests = Vec::new();
    let mut begin = 0;
    let mut end = 0;
    while end < input.len() {
        end = (end + step).min(input.len());
        while let Some(size) = parser.parse(&input[begin..end], limits)? {
            let arguments = parser.arguments(&input[begin..end]);
            requests.push(arguments.from(0).map(<[u8]>::to_vec).collect());
            parser.reset();
            begin += size;
        }
    }
    Ok(requests)
}

#[cfg(test)]
mod tests {
    use super::*;

    const LIMITS: RequestLimits =
        RequestLimits { arguments: 1000, argument_size: 100_000, is_unauthenticated: false };

    #[test]
    fn requests_are_the_same_however_they_arrive() {
        let input = b"*2\r\n$3\r\nGET\r\n$4\r\na\r\nb\r\nPING\r\n\r\n*0\r\n*-1\r\n set  k \"a b\\x41\\n\" 'it\\'s'\n";
        let expected = read_all(input, input.len(), LIMITS).unwrap();
        let first: &[&[u8]] = &[b"GET", b"a\r\nb"];
        let last: &[&[u8]] = &[b"set", b"k", b"a bA\n", b"it's"];
        assert_eq!(
            (&expected[0][..], &expected[5][..]),
            (
                &first.iter().map(|word| word.to_vec()).collect::<Vec<_>>()[..],
                &last.iter().map(|word| word.to_vec()).collect::<Vec<_>>()[..]
            )
        );
        assert_eq!(expected.iter().map(Vec::len).collect::<Vec<_>>(), [2, 1, 0, 0, 0, 4]);

        for step in 1..input.len() {
            assert_eq!(
                read_all(input, step, LIMITS).as_ref(),
                Ok(&expected),
                "{step} bytes at a time"
            );
        }
    }

    #[test]
    fn malformed_requests_get_the_error_messages_of_redis() {
        let unknown = RequestLimits { is_unauthenticated: true, ..LIMITS };
        let long = [b'*'; LINE_SIZE_MAX + 2];
        for (input, limits, expected) in [
            (&b"*x\r\n"[..], LIMITS, "invalid multibulk length"),
            (b"*1001\r\n", LIMITS, "invalid multibulk length"),
            (b"*11\r\n", unknown, "unauthenticated multibulk length"),
            (b"*1\r\n+a\r\n", LIMITS, "expected '$', got '+'"),
            (b"*1\r\n$-1\r\n", LIMITS, "invalid bulk length"),
            (b"*1\r\n$100001\r\n", LIMITS, "invalid bulk length"),
            (b"*1\r\n$20000\r\n", unknown, "unauthenticated bulk length"),
            (b"set k \"a\r\n", LIMITS, "unbalanced quotes in request"),
            (b"set k 'a'b\r\n", LIMITS, "unbalanced quotes in request"),
            (&long, LIMITS, "too big mbulk count string"),
            (&long[1..], LIMITS, "too big mbulk count string"),
            (&[b'a'; LINE_SIZE_MAX + 1], LIMITS, "too big inline request"),
        ] {
            assert_eq!(read_all(input, input.len(), limits), Err(expected.to_owned()));
        }
    }

    /// An announced length of 500 MB allocates no memory before the bytes arrive.
    #[test]
    fn announced_lengths_allocate_no_memory() {
        let limits = RequestLimits { arguments: 1 << 20, argument_size: 1 << 30, ..LIMITS };
        let mut parser = RequestParser::default();
        assert_eq!(parser.parse(b"*1000000\r\n$500000000\r\nabc", limits), Ok(None));
        assert!(parser.spans.capacity() == 0);
    }
}
