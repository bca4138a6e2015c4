//! Checks that tokens form exactly one value, and finds the end of each value of an unknown type.
//!
//! The format does not record the size of a value, but every container ends with a count of its
//! members. The search therefore tries each size for an unknown value, and accepts a size if all
//! remaining tokens and counts then fit.

use super::token::{Container, HOST_TAG, Primitive, Token, Tokens};

/// The deepest valid nesting. V8 runs out of stack before it writes such a value.
const NESTING_MAX: usize = 50_000;

/// The number of unknown values that the search can skip, which bounds its recursion.
const GAP_COUNT_MAX: usize = 100;

/// The search may read this many bytes, plus [`WORK_PER_BYTE`] for each byte of input.
const WORK_MIN: usize = 4096;
const WORK_PER_BYTE: usize = 32;

/// Returns the number of bytes to skip after each unknown tag, or `None` for malformed input.
///
/// If the search finds no reading or several readings, the first gap covers the rest of the input.
pub(super) fn validate(mut tokens: Tokens<'_>) -> Option<Vec<usize>> {
    let mut nesting = Nesting::default();
    let Stop::Unknown(first_tag) = nesting.advance(&mut tokens)? else { return Some(Vec::new()) };
    let work_left = tokens.rest.len().saturating_mul(WORK_PER_BYTE).saturating_add(WORK_MIN);
    let mut search = Search { first_tag, work_left, gaps: Vec::new(), readings: Vec::new() };
    search.skip_unknown(tokens, &nesting);
    match search.readings.len() {
        1 => search.readings.pop(),
        _ => Some(vec![tokens.rest.len()]),
    }
}

enum Stop<'a> {
    End,
    Unknown(&'a [u8]),
}

#[derive(Clone, Default)]
struct Nesting {
    /// The open containers, each with the number of values that it has so far.
    open: Vec<(Container, u64)>,
    has_root: bool,
}

impl Nesting {
    /// Reads up to the end of the input or an unknown tag. Returns `None` if a token does not fit.
    fn advance<'a>(&mut self, tokens: &mut Tokens<'a>) -> Option<Stop<'a>> {
        while !self.has_root || !self.open.is_empty() {
            let token = tokens.next()?;
            if !self.accept(&token) || self.open.len() > NESTING_MAX {
                return None;
            }
            match token {
                Token::Begin(container) => self.open.push((container, 0)),
                Token::Error { .. } => self.open.push((Container::Error, 0)),
                Token::Unknown(tag) => return Some(Stop::Unknown(tag)),
                _ => {}
            }
        }
        tokens.rest.is_empty().then_some(Stop::End)
    }

    /// Applies the token to the innermost container, and returns whether it is allowed there.
    fn accept(&mut self, token: &Token<'_>) -> bool {
        if let Token::End(ended, expected) = *token {
            return self.open.pop().is_some_and(|(container, count)| {
                container == ended && (count == expected || ended == Container::Error)
            });
        }
        self.has_root = true;
        let Some((container, count)) = self.open.last_mut() else { return true };
        let index = *count;
        *count += 1;
        let is_name = matches!(token, Token::Primitive(Primitive::Text(_) | Primitive::Number(_)));
        match *container {
            Container::Object | Container::SparseArray(_) => is_name || index % 2 == 1,
            Container::DenseArray(length) => is_name || index < length || (index - length) % 2 == 1,
            Container::Map | Container::Set => true,
            Container::Error => {
                matches!((index, token), (0, _) | (1, Token::Boxed(Primitive::Text(_))))
            }
        }
    }
}

struct Search<'a> {
    first_tag: &'a [u8],
    work_left: usize,
    /// The sizes that are being tried for the unknown values so far.
    gaps: Vec<usize>,
    /// The lists of sizes with which the whole input fits.
    readings: Vec<Vec<usize>>,
}

impl Search<'_> {
    /// Tries each size for the unknown value whose content begins at `start`.
    fn skip_unknown(&mut self, start: Tokens<'_>, nesting: &Nesting) {
        for gap in 0..=start.rest.len() {
            if self.work_left == 0 || self.readings.len() > 1 || self.gaps.len() == GAP_COUNT_MAX {
                return;
            }
            let (mut tokens, mut attempt) = (start, nesting.clone());
            tokens.rest = &start.rest[gap..];
            // Padding counts as part of the gap. Otherwise each zero byte would add a reading.
            let stop =
                if tokens.rest.starts_with(&[0]) { None } else { attempt.advance(&mut tokens) };
            let work = 1 + nesting.open.len() + (start.rest.len() - gap - tokens.rest.len());
            self.work_left = self.work_left.saturating_sub(work);
            self.gaps.push(gap);
            match stop {
                Some(Stop::End) => self.readings.push(self.gaps.clone()),
                // Any other unknown tag is more likely a byte of the content that is being skipped.
                Some(Stop::Unknown(tag))
                    if tag == self.first_tag || tag.starts_with(&[HOST_TAG]) =>
                {
                    self.skip_unknown(tokens, &attempt);
                }
                _ => {}
            }
            self.gaps.pop();
        }
    }
}
