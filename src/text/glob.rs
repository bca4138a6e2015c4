//! Glob patterns for keys: `*`, `?`, `[a-z]`, `[^a]`, `\*`.

use super::decoded::Decoder;

/// Whether all of `text` matches `pattern`.
///
/// On a mismatch, the matcher backtracks only to the last `*`, so the time is at most proportional
/// to the product of the two lengths.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let (mut pattern_at, mut text_at) = (0, 0);
    // The position of the last star in the pattern, and the text offset at which its match ends.
    let mut star = None;
    loop {
        match pattern.get(pattern_at) {
            Some(b'*') => {
                star = Some((pattern_at, text_at));
                pattern_at += 1;
                continue;
            }
            None if text_at == text.len() => return true,
            Some(_) if text_at < text.len() => {
                if let Some(size) = matches_one(&pattern[pattern_at..], text[text_at]) {
                    pattern_at += size;
                    text_at += 1;
                    continue;
                }
            }
            _ => {}
        }
        match star {
            Some((at, taken)) if taken < text.len() => {
                star = Some((at, taken + 1));
                (pattern_at, text_at) = (at + 1, taken + 1);
            }
            _ => return false,
        }
    }
}

/// Whether a key matches, either as raw bytes or in its decoded form.
pub(crate) fn matches_key(pattern: &[u8], key: &[u8], decoder: Option<Decoder>) -> bool {
    let shown = || decoder.and_then(|decoder| decoder.show(key));
    matches(pattern, key) || shown().is_some_and(|shown| matches(pattern, shown.as_bytes()))
}

/// A literal prefix that all matches share; not necessarily the longest.
pub(crate) fn literal_prefix(mut pattern: &[u8]) -> Vec<u8> {
    let mut head = Vec::new();
    loop {
        match pattern {
            [] | [b'*' | b'?' | b'[', ..] => return head,
            [b'\\', byte, rest @ ..] | [byte, rest @ ..] => {
                head.push(*byte);
                pattern = rest;
            }
        }
    }
}

/// If the first element of the pattern matches `byte`, returns the element's size.
fn matches_one(pattern: &[u8], byte: u8) -> Option<usize> {
    match pattern {
        [b'?', ..] => Some(1),
        [b'\\', escaped, ..] => (*escaped == byte).then_some(2),
        [b'[', class @ ..] => {
            let (is_in, size) = in_class(class, byte);
            is_in.then_some(size + 1)
        }
        [plain, ..] => (*plain == byte).then_some(1),
        [] => None,
    }
}

/// Returns whether `byte` is in the character class, and the size of the class. An unclosed class
/// extends to the end of the pattern.
fn in_class(class: &[u8], byte: u8) -> (bool, usize) {
    let is_negated = class.first() == Some(&b'^');
    let (mut at, mut found) = (usize::from(is_negated), false);
    loop {
        let size = match &class[at..] {
            [] => break,
            [b']', ..] => {
                at += 1;
                break;
            }
            [b'\\', escaped, ..] => {
                found |= *escaped == byte;
                2
            }
            [from, b'-', to, ..] => {
                found |= (*from.min(to)..=*from.max(to)).contains(&byte);
                3
            }
            [plain, ..] => {
                found |= *plain == byte;
                1
            }
        };
        at += size;
    }
    (found != is_negated, at)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn patterns_match_as_a_shell_would() {
        for (pattern, text, expected) in [
            ("", "", true),
            ("*", "", true),
            ("a*c", "abbc", true),
            ("a*c", "abbcd", false),
            ("h?llo", "hello", true),
            ("h?llo", "hllo", false),
            ("h[ae]llo", "hallo", true),
            ("h[^e]llo", "hello", false),
            ("h[a-c]", "hb", true),
            ("h[c-a]", "hb", true),
            ("h[\\]]", "h]", true),
            ("\\*", "*", true),
            ("\\*", "a", false),
            ("*a*b*", "xxaxxbxx", true),
            ("user:*:name", "user:1:2:name", true),
            ("[", "a", false),
            ("a", "", false),
        ] {
            assert_eq!(matches(pattern.as_bytes(), text.as_bytes()), expected, "{pattern} {text}");
            assert!(!expected || text.as_bytes().starts_with(&literal_prefix(pattern.as_bytes())));
        }
        assert_eq!(literal_prefix(br"\[7\]:\\*a"), br"[7]:\");
    }

    /// Naive matchers take exponential time for patterns like this.
    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "a*".repeat(1000) + "b";
        assert!(!matches(pattern.as_bytes(), &[b'a'; 10_000]));
    }
}
