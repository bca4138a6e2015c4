//! The standard output of one start.

use crate::crash::tester::output_pattern::OutputPattern;
use crate::crash::tester::transcript::Transcript;
use crate::lab::error::{TestError, TestResult};

/// The most output of one start.
const TEXT_SIZE_MAX: usize = 256 << 20;

#[derive(Debug, Default)]
pub(super) struct ProgramOutput {
    pub(super) text: Vec<u8>,
    /// The operations and `ok` lines. It is `None` with `--check`.
    pub(super) transcript: Option<Transcript>,
    pub(super) pattern: OutputPattern,
    pub(super) counts: LineCounts,
}

#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct LineCounts {
    /// The number of `ok` lines. With `--check`, every whole line counts as an `ok`.
    pub(crate) oks: u64,
    /// The number of operations that the program has acknowledged.
    pub(crate) acknowledged: u64,
    /// The number of operations that it has only printed. It is `None` with `--check`.
    pub(crate) in_flight: Option<u64>,
}

impl ProgramOutput {
    pub(super) fn new(compares_keys: bool) -> ProgramOutput {
        ProgramOutput {
            transcript: compares_keys.then(Transcript::default),
            counts: LineCounts { in_flight: compares_keys.then_some(0), ..LineCounts::default() },
            ..ProgramOutput::default()
        }
    }

    /// Adds the bytes of one write. Fails on an invalid operation, and on too much output.
    pub(super) fn feed(&mut self, bytes: &[u8]) -> TestResult {
        if self.text.len() >= TEXT_SIZE_MAX {
            let why = "the program printed more than 256 MiB in one run; let it print only its acknowledgments, or lower --wait";
            return Err(TestError::NoVerdict(why.to_owned()));
        }
        self.pattern.add_write(bytes);
        self.text.extend_from_slice(bytes);

        let Some(transcript) = &mut self.transcript else {
            self.counts.oks += memchr::memchr_iter(b'\n', bytes).count() as u64;
            return Ok(());
        };
        transcript.feed(bytes).map_err(TestError::Usage)?;
        self.counts = LineCounts {
            oks: transcript.oks,
            acknowledged: transcript.confirmed,
            in_flight: Some(transcript.printed() - transcript.confirmed),
        };
        Ok(())
    }

    /// Returns the output without an unfinished last line.
    pub(super) fn whole_lines(&self) -> &[u8] {
        &self.text[..memchr::memrchr(b'\n', &self.text).map_or(0, |last| last + 1)]
    }
}
