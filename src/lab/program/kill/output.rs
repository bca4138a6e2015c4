//! The standard output of one execution.

use crate::lab::error::{TestError, TestResult};
use crate::lab::program::output_pattern::OutputPattern;
use crate::lab::program::transcript::Transcript;

/// The most output of one execution that is kept.
const TEXT_SIZE_MAX: usize = 256 << 20;

#[derive(Debug, Default)]
pub(crate) struct ProgramOutput {
    text: Vec<u8>,
    /// The operations and `ok` lines. It is `None` with `--check`, where every whole line counts as an `ok`.
    pub(super) transcript: Option<Transcript>,
    pub(super) pattern: OutputPattern,
    pub(super) oks: u64,
}

impl ProgramOutput {
    pub(super) fn new(transcript: Option<Transcript>) -> ProgramOutput {
        ProgramOutput { transcript, ..ProgramOutput::default() }
    }

    /// Adds the bytes of one read. Fails on an invalid operation, and on more lines than a check can get.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> TestResult {
        self.pattern.add_write(bytes);
        let has_room = self.text.len() < TEXT_SIZE_MAX;
        if has_room {
            self.text.extend_from_slice(bytes);
        }

        match &mut self.transcript {
            Some(transcript) => {
                transcript.feed(bytes).map_err(TestError::Usage)?;
                self.oks = transcript.oks;
            }
            None if has_room => self.oks += memchr::memchr_iter(b'\n', bytes).count() as u64,
            None => {
                let why = "the program printed more than 256 MiB in one run; let it print only its confirmations, or lower --wait";
                return Err(TestError::NoVerdict(why.to_owned()));
            }
        }
        Ok(())
    }

    /// Returns the output without an unfinished last line.
    pub(super) fn whole_lines(&self) -> &[u8] {
        &self.text[..memchr::memrchr(b'\n', &self.text).map_or(0, |last| last + 1)]
    }

    pub(super) fn unfinished_line(&self) -> &[u8] {
        &self.text[self.whole_lines().len()..]
    }

    /// Whether the program has printed no operation yet, or with `--check`, no line.
    pub(super) fn is_blank(&self) -> bool {
        self.transcript.as_ref().map_or(self.oks, Transcript::printed) == 0
    }

    /// The number of operations that the program confirmed.
    pub(super) fn confirmed(&self) -> u64 {
        self.transcript.as_ref().map_or(0, |transcript| transcript.confirmed)
    }

    /// The number of operations that the program printed but did not confirm, if it prints any.
    pub(super) fn in_flight(&self) -> Option<u64> {
        self.transcript.as_ref().map(|transcript| transcript.printed() - transcript.confirmed)
    }
}
