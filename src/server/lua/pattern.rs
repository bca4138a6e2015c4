//! Lua 5.1 patterns, matched by interruptible, non-recursive backtracking.
//!
//! As in Lua, a pattern ends at a zero byte, and a malformed pattern is an error only once matching
//! reaches the malformed part.

use std::ops::Range;

use super::{NativeError, ScriptBudget};

const CAPTURES_MAX: usize = 32;

/// The maximum number of pending backtrack points, one for each repetition that may be retried with
/// another length.
const CHOICES_MAX: usize = 10_000;

/// The result of one capture group.
#[derive(Clone, Debug)]
pub(super) enum Captured {
    Text(Range<usize>),
    /// `()`: an offset in the subject.
    Position(usize),
}

/// The state of a match attempt. Patterns have no alternation, so restoring this state is enough to
/// undo captures.
#[derive(Clone, Copy, Default)]
struct MatchPoint {
    subject: usize,
    pattern: usize,
    capture_count: usize,
    /// One bit for each capture that is still open.
    open: u32,
}

/// How a repetition is retried when backtracking.
enum Repetition {
    /// Retry with one byte fewer. The repetition must not end before this offset in the subject.
    Shorter(usize),
    /// Retry with one more byte, which must belong to the character class. The range locates that
    /// class in the pattern.
    Longer(Range<usize>),
}

pub(super) struct PatternMatcher<'a> {
    subject: &'a [u8],
    pattern: &'a [u8],
    budget: &'a ScriptBudget,
    /// Whether the pattern matches only where the search begins.
    pub(super) is_anchored: bool,
    at: MatchPoint,
    captures: Vec<Captured>,
    choices: Vec<(MatchPoint, Repetition)>,
}

impl<'a> PatternMatcher<'a> {
    /// With `may_anchor`, a `^` at the beginning is an anchor.
    pub(super) fn new(
        subject: &'a [u8],
        pattern: &'a [u8],
        may_anchor: bool,
        budget: &'a ScriptBudget,
    ) -> Result<PatternMatcher<'a>, NativeError> {
        budget.spend(pattern.len())?;
        let is_anchored = may_anchor && pattern.starts_with(b"^");
        let pattern = &before_nul(pattern)[usize::from(is_anchored)..];
        Ok(PatternMatcher {
            subject,
            pattern,
            budget,
            is_anchored,
            at: MatchPoint::default(),
            captures: Vec::new(),
            choices: Vec::new(),
        })
    }

    /// The first match that begins at `from` or later.
    pub(super) fn find(&mut self, from: usize) -> Result<Option<Range<usize>>, NativeError> {
        let last = if self.is_anchored { from } else { usize::MAX };
        'starts: for start in from..=last.min(self.subject.len()) {
            self.at = MatchPoint { subject: start, ..MatchPoint::default() };
            self.choices.clear();
            while self.at.pattern < self.pattern.len() {
                if !self.advance()? && !self.backtrack()? {
                    continue 'starts;
                }
            }
            return Ok(Some(start..self.at.subject));
        }
        Ok(None)
    }

    /// How many captures the last match has.
    pub(super) fn capture_count(&self) -> usize {
        self.at.capture_count
    }

    /// Returns a capture of the last match, whose range is `whole`. If the pattern has no captures,
    /// index 0 is the whole match.
    pub(super) fn capture(
        &self,
        index: usize,
        whole: &Range<usize>,
    ) -> Result<Captured, NativeError> {
        match self.captures[..self.at.capture_count].get(index) {
            Some(_) if self.at.open >> index & 1 == 1 => Err("unfinished capture".into()),
            Some(captured) => Ok(captured.clone()),
            None if index == 0 => Ok(Captured::Text(whole.clone())),
            None => Err("invalid capture index".into()),
        }
    }

    /// Matches the next item of the pattern, if it can.
    fn advance(&mut self) -> Result<bool, NativeError> {
        self.budget.spend(4)?;
        let here = self.at.subject;
        let rest = &self.subject[here..];

        // `size` is the number of bytes that the item matches in the subject, if it matches.
        let (item_size, size) = match self.pattern[self.at.pattern..] {
            [b'(', b')', ..] => (2, self.begin(Captured::Position(here))?),
            [b'(', ..] => (1, self.begin(Captured::Text(here..here))?),
            [b')', ..] => {
                let index = self.at.open.checked_ilog2().ok_or("invalid pattern capture")?;
                self.at.open ^= 1 << index;
                if let Captured::Text(range) = &mut self.captures[index as usize] {
                    range.end = here;
                }
                (1, Some(0))
            }
            [b'$'] => (1, rest.is_empty().then_some(0)),
            [b'%', b'b', open, close, ..] => (4, self.balanced(rest, open, close)?),
            [b'%', b'b', ..] => return Err("unbalanced pattern".into()),
            [b'%', b'f', b'[', ..] => {
                let set = self.class_at(self.at.pattern + 2)?;
                let before = self.subject[..here].last().copied().unwrap_or(0);
                let after = rest.first().copied().unwrap_or(0);
                (2 + set.len(), (!is_in(set, before) && is_in(set, after)).then_some(0))
            }
            [b'%', b'f', ..] => return Err("missing '[' after '%f' in pattern".into()),
            [b'%', digit @ b'0'..=b'9', ..] => {
                let index = usize::from(digit.wrapping_sub(b'1'));
                let captured = self.captures[..self.at.capture_count].get(index);
                match captured {
                    Some(_) if self.at.open >> index & 1 == 1 => {
                        return Err("invalid capture index".into());
                    }
                    Some(Captured::Text(range)) => {
                        self.budget.spend(range.len())?;
                        (2, rest.starts_with(&self.subject[range.clone()]).then_some(range.len()))
                    }
                    Some(Captured::Position(_)) => (2, None),
                    None => return Err("invalid capture index".into()),
                }
            }
            _ => return self.repeat(),
        };

        self.at.pattern += item_size;
        self.at.subject += size.unwrap_or(0);
        Ok(size.is_some())
    }

    /// Matches a character class with its optional quantifier.
    fn repeat(&mut self) -> Result<bool, NativeError> {
        let begin = self.at.pattern;
        let start = self.at.subject;
        let class = self.class_at(begin)?;
        let sign = self.pattern.get(begin + class.len());
        let (least, most, sign_size) = match sign {
            Some(b'*') => (0, usize::MAX, 1),
            Some(b'+') => (1, usize::MAX, 1),
            Some(b'?') => (0, 1, 1),
            Some(b'-') => (0, 0, 1),
            _ => (1, 1, 0),
        };

        let mut count = 0;
        while count < most && self.has(class, start + count)? {
            count += 1;
        }
        self.at.pattern += class.len() + sign_size;
        self.at.subject += count;

        if count > least {
            self.choices.push((self.at, Repetition::Shorter(start + least)));
        } else if most == 0 {
            self.choices.push((self.at, Repetition::Longer(begin..begin + class.len())));
        }
        if self.choices.len() > CHOICES_MAX {
            return Err("pattern too complex".into());
        }
        Ok(count >= least)
    }

    /// Backtracks to the latest repetition that can match differently. Returns `false` if there is
    /// none.
    fn backtrack(&mut self) -> Result<bool, NativeError> {
        while let Some((mut at, repetition)) = self.choices.pop() {
            match &repetition {
                Repetition::Shorter(least) if at.subject > *least => at.subject -= 1,
                Repetition::Longer(class)
                    if self.has(&self.pattern[class.clone()], at.subject)? =>
                {
                    at.subject += 1;
                }
                _ => continue,
            }
            self.at = at;
            self.choices.push((at, repetition));
            return Ok(true);
        }
        Ok(false)
    }

    /// Opens a capture. Returns `Some(0)`, because this consumes no bytes of the subject.
    fn begin(&mut self, captured: Captured) -> Result<Option<usize>, NativeError> {
        let index = self.at.capture_count;
        if index == CAPTURES_MAX {
            return Err("too many captures".into());
        }
        self.at.open |= u32::from(matches!(captured, Captured::Text(_))) << index;
        self.at.capture_count += 1;
        self.captures.truncate(index);
        self.captures.push(captured);
        Ok(Some(0))
    }

    /// `%b`: returns the length of the prefix of `text` from `open` to the matching `close`.
    fn balanced(&self, text: &[u8], open: u8, close: u8) -> Result<Option<usize>, NativeError> {
        let Some(inner) = text.strip_prefix(&[open]) else { return Ok(None) };
        let mut depth = 1;
        let end = inner.iter().position(|byte| {
            depth += if *byte == close { -1 } else { i64::from(*byte == open) };
            depth == 0
        });
        self.budget.spend(end.unwrap_or(inner.len()))?;
        Ok(end.map(|end| end + 2))
    }

    /// Returns the character class that starts at offset `begin` of the pattern: `x`, `%x` or
    /// `[…]`.
    fn class_at(&self, begin: usize) -> Result<&'a [u8], NativeError> {
        let rest = &self.pattern[begin..];
        let mut end = match rest {
            [b'%'] => return Err("malformed pattern (ends with '%')".into()),
            [b'%', ..] => return Ok(&rest[..2]),
            [b'[', b'^', ..] => 2,
            [b'[', ..] => 1,
            _ => return Ok(&rest[..1]),
        };
        // The first member may be a `]`.
        loop {
            let member = rest.get(end).ok_or("malformed pattern (missing ']')")?;
            end += if *member == b'%' { 2 } else { 1 };
            if rest.get(end) == Some(&b']') {
                self.budget.spend(end)?;
                return Ok(&rest[..=end]);
            }
        }
    }

    /// Whether the subject has a byte of this class at this offset.
    fn has(&self, class: &[u8], offset: usize) -> Result<bool, NativeError> {
        self.budget.spend(class.len())?;
        Ok(self.subject.get(offset).is_some_and(|byte| is_in(class, *byte)))
    }
}

/// Returns the bytes before the first NUL, as in a C string.
pub(super) fn before_nul(bytes: &[u8]) -> &[u8] {
    &bytes[..memchr::memchr(0, bytes).unwrap_or(bytes.len())]
}

fn is_in(class: &[u8], byte: u8) -> bool {
    match class {
        [b'.'] => true,
        [b'%', letter] => is_named(*letter, byte),
        [b'[', b'^', members @ ..] => !is_member(members, byte),
        [b'[', members @ ..] => is_member(members, byte),
        _ => class == [byte],
    }
}

/// Whether the set contains the byte. `members` includes the closing bracket.
fn is_member(mut members: &[u8], byte: u8) -> bool {
    loop {
        let (is_found, size) = match *members {
            [] | [_] => return false,
            [b'%', letter, ..] => (is_named(letter, byte), 2),
            [first, b'-', last, _, ..] => ((first..=last).contains(&byte), 3),
            [only, ..] => (only == byte, 1),
        };
        if is_found {
            return true;
        }
        members = &members[size..];
    }
}

/// Whether the class `%letter` contains the byte.
fn is_named(letter: u8, byte: u8) -> bool {
    let is_in_class = match letter.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b' ' | b'\t'..=b'\r'),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return letter == byte,
    };
    is_in_class == letter.is_ascii_lowercase()
}
