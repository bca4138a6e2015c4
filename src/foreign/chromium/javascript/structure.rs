//! Checks that tokens form exactly one value, and finds the end of each value of an unknown type.
//!
//! The format does not record the size of a value, but every container ends with a count of its
//! members. The search therefore tries each size for an unknown value, and accepts a size if all
//! remaining tokens and counts then fit.

use super::token::{Container, HOST_TAG, Primitive, Text, Token, Tokens};

/// The deepest valid nesting. V8 runs out of stack before it writes such a value.
const NESTING_MAX: usize = 50_000;

/// The number of unknown values that the search can skip, which bounds its recursion.
const GAP_COUNT_MAX: usize = 100;

/// The search may read this many bytes, plus [`WORK_PER_BYTE`] for each byte of input.
const WORK_MIN: usize = 16 << 10;
const WORK_PER_BYTE: usize = 32;

/// Returns the number of bytes to skip after each unknown tag, or `None` for malformed input.
///
/// Unless the search finishes with exactly one reading, the first gap covers the rest of the input.
pub(super) fn validate(mut tokens: Tokens<'_>) -> Option<Vec<usize>> {
    let mut nesting = Nesting::default();
    let Stop::Unknown(first_tag) = nesting.advance(&mut tokens)? else { return Some(Vec::new()) };

    let work_left = tokens.rest.len().saturating_mul(WORK_PER_BYTE).saturating_add(WORK_MIN);
    let mut search = Search { first_tag, work_left, gaps: Vec::new(), readings: Vec::new() };
    search.skip_unknown(tokens, &nesting);
    match search.readings.len() {
        1 if search.work_left > 0 => search.readings.pop(),
        _ => Some(vec![tokens.rest.len()]),
    }
}

enum Stop<'a> {
    End,
    Unknown(&'a [u8]),
}

#[derive(Clone, Copy)]
struct OpenContainer<'a> {
    container: Container,
    /// The number of values so far, including property names.
    count: u64,
    /// The name of the first property whose value is unknown.
    unknown_name: Option<Text<'a>>,
}

#[derive(Clone, Default)]
struct Nesting<'a> {
    open: Vec<OpenContainer<'a>>,
    /// The previous token, if it was a string.
    previous_text: Option<Text<'a>>,
    has_root: bool,
}

impl<'a> Nesting<'a> {
    /// Reads up to the end of the input or an unknown tag. Returns `None` if a token does not fit.
    fn advance(&mut self, tokens: &mut Tokens<'a>) -> Option<Stop<'a>> {
        let empty = |container| OpenContainer { container, count: 0, unknown_name: None };
        while !self.has_root || !self.open.is_empty() {
            let token = tokens.next()?;
            if !self.accept(&token) || self.open.len() > NESTING_MAX {
                return None;
            }
            self.previous_text = None;
            match token {
                Token::Primitive(Primitive::Text(text)) => self.previous_text = Some(text),
                Token::Begin(container) => self.open.push(empty(container)),
                Token::Error { .. } => self.open.push(empty(Container::Error)),
                Token::Unknown(tag) => return Some(Stop::Unknown(tag)),
                _ => {}
            }
        }
        tokens.rest.is_empty().then_some(Stop::End)
    }

    /// Applies the token to the innermost container, and returns whether it is allowed there.
    fn accept(&mut self, token: &Token<'_>) -> bool {
        if let Token::End(ended, expected) = *token {
            return self.open.pop().is_some_and(|OpenContainer { container, count, .. }| {
                container == ended && (count == expected || ended == Container::Error)
            });
        }

        self.has_root = true;
        let Some(OpenContainer { container, count, unknown_name }) = self.open.last_mut() else {
            return true;
        };

        if *container == Container::Object && matches!(token, Token::Unknown(_)) {
            // A repeated name means that a gap has joined two objects of a list.
            if unknown_name.is_some() && *unknown_name == self.previous_text {
                return false;
            }
            *unknown_name = unknown_name.or(self.previous_text);
        }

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

impl<'a> Search<'a> {
    /// Tries each size for the unknown value whose content begins at `start`.
    fn skip_unknown(&mut self, start: Tokens<'a>, nesting: &Nesting<'a>) {
        if self.gaps.len() == GAP_COUNT_MAX {
            self.work_left = 0;
        }
        for gap in 0..=start.rest.len() {
            // A two-byte tag rarely occurs by chance, so it begins the next value of this type.
            let spans_next =
                self.first_tag.len() == 2 && start.rest[..gap].ends_with(self.first_tag);
            if self.work_left == 0 || self.readings.len() > 1 || spans_next {
                return;
            }

            let mut attempt = nesting.clone();
            let mut tokens = start;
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
