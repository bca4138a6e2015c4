//! Tells from the writes to a program's standard output whether its lines waited in a buffer.

/// A full buffer holds a multiple of this many bytes, in C, Perl and Go alike.
const BUFFER_UNIT: usize = 4096;

/// Why the check may not have got each confirmation at the moment when the program made it.
pub(crate) const BUFFERED: &str = "the program seems to buffer its output, because several lines \
    arrived in one write, so the test cannot see an early acknowledgment; flush each line (stdbuf -oL, \
    or $| = 1 in Perl), and print lines that acknowledge nothing to standard error";
pub(super) const UNFINISHED_LINE: &str = "the program's last line has no newline, so the check never \
    saw it; end that line with a newline, or print it to standard error";

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct OutputPattern {
    /// The number of writes that have completed a line.
    write_count: u64,
    has_joined_lines: bool,
    has_full_buffer: bool,
    /// Whether a file was changed after the first line.
    has_later_change: bool,
}

impl OutputPattern {
    pub(crate) fn add_write(&mut self, bytes: &[u8]) {
        let line_count = memchr::memchr_iter(b'\n', bytes).count();
        self.write_count += u64::from(line_count > 0);
        self.has_joined_lines |= line_count > 1;
        self.has_full_buffer |= line_count > 1 && bytes.len().is_multiple_of(BUFFER_UNIT);
    }

    pub(crate) fn add_change(&mut self) {
        self.has_later_change |= self.write_count > 0;
    }

    /// Whether a whole buffer was written at once, or all lines arrived together after the last change.
    pub(crate) fn seems_buffered(self) -> bool {
        self.has_full_buffer
            || (self.write_count == 1 && self.has_joined_lines && !self.has_later_change)
    }
}
