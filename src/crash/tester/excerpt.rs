//! Chooses the lines that a report quotes from a command's output or a server's log.
//!
//! The rule: quote the last lines, and before them the line that names the error. That line is needed
//! because most languages print a long stack trace after it.

/// An excerpt has at most this many lines and bytes from the end of the output.
const LAST_LINES_MAX: usize = 10;
const TAIL_SIZE: usize = 2000;

/// Only this many bytes of a line are searched and quoted.
const LINE_SIZE_MAX: usize = 500;

/// The error is named by the first line with one of these marks, in upper or lower case. An earlier
/// mark takes precedence. For example, PostgreSQL logs "FATAL" for each client that it turns away
/// before its "PANIC:". Indented lines do not count, because they are frames of a stack trace.
const ERROR_MARKS: [&str; 6] = ["panic:", "panicked", "fatal", "error:", "exception", "error"];

/// Reads output of any size in constant memory.
#[derive(Clone, Default)]
pub(super) struct Excerpt {
    tail: Vec<u8>,
    /// The start of the line that has not ended yet.
    line: Vec<u8>,
    error: Option<ErrorLine>,
}

#[derive(Clone)]
struct ErrorLine {
    /// The index of its mark in [`ERROR_MARKS`].
    rank: usize,
    text: String,
    /// Whether the line ends with a colon, so that its message follows on the next line, as in Rust.
    awaits_message: bool,
}

impl Excerpt {
    pub(super) fn push(&mut self, bytes: &[u8]) {
        self.tail.extend_from_slice(bytes);
        self.tail.drain(..self.tail.len().saturating_sub(TAIL_SIZE));

        for part in bytes.split_inclusive(|byte| *byte == b'\n') {
            let room = LINE_SIZE_MAX - self.line.len();
            self.line.extend_from_slice(&part[..part.len().min(room)]);
            if part.ends_with(b"\n") {
                self.end_line();
            }
        }
    }

    /// Returns the last lines that are not empty.
    pub(super) fn last_lines(&self) -> String {
        let tail = String::from_utf8_lossy(&self.tail);
        let lines: Vec<&str> = tail.lines().filter(|line| !line.trim().is_empty()).collect();
        lines[lines.len().saturating_sub(LAST_LINES_MAX)..].join("\n").trim().to_owned()
    }

    /// Returns the line that names the error, unless the last lines include it.
    pub(super) fn earlier_error(&self) -> Option<String> {
        let mut whole = self.clone();
        whole.end_line();
        whole.error.map(|error| error.text).filter(|text| !self.last_lines().contains(text))
    }

    /// Returns all quoted lines.
    pub(super) fn text(&self) -> String {
        match self.earlier_error() {
            Some(error) => format!("{error}\n...\n{}", self.last_lines()),
            None => self.last_lines(),
        }
    }

    fn end_line(&mut self) {
        let line = String::from_utf8_lossy(&self.line).trim_end().to_owned();
        self.line.clear();
        if let Some(error) = &mut self.error
            && error.awaits_message
            && !line.is_empty()
        {
            error.text = format!("{}\n{line}", error.text);
            error.awaits_message = false;
        }
        if line.starts_with(char::is_whitespace) {
            return;
        }

        let lower_case = line.to_ascii_lowercase();
        let Some(rank) = ERROR_MARKS.iter().position(|mark| lower_case.contains(mark)) else {
            return;
        };
        if self.error.as_ref().is_none_or(|error| rank < error.rank) {
            self.error = Some(ErrorLine { rank, awaits_message: line.ends_with(':'), text: line });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::lab::SeededRng;

    /// Each row has the text before the error, the error, and a frame of the stack trace after it.
    #[test]
    fn the_error_is_quoted_before_the_stack_trace_of_any_language() {
        for (before, error, frame) in [
            (
                "check.js:1\nthrow new Error('cut')\n^\n\n",
                "Error: cut",
                "    at Module._compile (node:errors:1:2)",
            ),
            ("", "SyntaxError: Unexpected end of JSON input", "    at JSON.parse (<anonymous>)"),
            (
                "unexpected fault address\n",
                "fatal error: fault",
                "runtime.sigpanic()\n\t/go/runtime/panic.go:774",
            ),
            ("", "panic: bad page", "runtime.fatalpanic(0x0)\n\t/go/runtime/panic.go:1"),
            (
                "",
                "Exception in thread \"main\" java.io.EOFException",
                "\tat Shop.onError(Shop.java:3)",
            ),
            (
                "",
                "thread 'main' panicked at main.rs:2:5:\nthe file is cut",
                "   0: core::panicking::panic",
            ),
            (
                "FATAL:  the database system is starting up\n",
                "PANIC:  no checkpoint",
                "LOG:  aborting",
            ),
            ("  raise KeyError(key)\n", "KeyError: 'a'", "cleaning up"),
        ] {
            let output = format!("{before}{error}\n{}end", format!("{frame}\n").repeat(200));
            for chunk_size in [1, 7, output.len()] {
                let mut excerpt = Excerpt::default();
                for chunk in output.as_bytes().chunks(chunk_size) {
                    excerpt.push(chunk);
                }
                assert_eq!(excerpt.earlier_error().as_deref(), Some(error));
                assert_eq!(excerpt.last_lines().lines().count(), LAST_LINES_MAX);
            }

            let mut short = Excerpt::default();
            short.push(error.as_bytes());
            assert_eq!(short.text(), error);
        }
    }

    /// Returns output with weaker marks, long lines, Windows line ends and bytes that are not UTF-8.
    fn noise(rng: &mut SeededRng) -> Vec<u8> {
        let long_word = [b'x'; LINE_SIZE_MAX - 1];
        let pieces: [&[u8]; 10] = [
            b"\n",
            b"\r\n",
            b" ",
            b":",
            b"FATAL",
            b"error",
            b"\0",
            b"\xff",
            b"\xc3\xa9",
            &long_word,
        ];

        let mut output = Vec::new();
        for _ in 0..rng.below(200) {
            output.extend(rng.one_of(&pieces));
        }
        output
    }

    /// The error is placed between two stretches of noise, and the output arrives in random chunks.
    #[test]
    fn any_output_is_quoted_with_its_error_and_in_constant_memory() {
        let error = "panic: bad page";
        for seed in 0..500 {
            let mut rng = SeededRng::new(seed, 0);
            let mut output = noise(&mut rng);
            output.extend(format!("\n{error}\n").bytes());
            output.extend(noise(&mut rng));

            let mut chunked = Excerpt::default();
            for chunk in output.chunks(1 + rng.below(700) as usize) {
                chunked.push(chunk);
                assert!(chunked.tail.len() <= TAIL_SIZE, "seed {seed}");
                assert!(chunked.line.len() <= LINE_SIZE_MAX, "seed {seed}");
            }
            let mut whole = Excerpt::default();
            whole.push(&output);

            let text = chunked.text();
            assert_eq!(text, whole.text(), "seed {seed}");
            assert_eq!(text.matches(error).count(), 1, "seed {seed}: {text}");
            assert!(text.lines().count() <= LAST_LINES_MAX + 2, "seed {seed}: {text}");
        }
    }
}
