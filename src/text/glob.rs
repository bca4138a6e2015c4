//! Glob patterns for keys: `*`, `?`, `[a-z]`, `[^a]`, `\*`.
//!
//! No glob crate fits, because a pattern must match bytes exactly as Redis does, and give a scan its
//! literal prefix.

use super::decoded::Decoder;
use crate::shell_command;

/// Whether all of `text` matches `pattern`.
///
/// On a mismatch, the matcher backtracks only to the last `*`, so the time is at most proportional
/// to the product of the two lengths.
pub(crate) fn matches(pattern: &[u8], text: &[u8]) -> bool {
    let mut pattern_at = 0;
    let mut text_at = 0;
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

        // After a mismatch, the last star takes one more byte.
        match star {
            Some((at, taken)) if taken < text.len() => {
                star = Some((at, taken + 1));
                pattern_at = at + 1;
                text_at = taken + 1;
            }
            _ => return false,
        }
    }
}

/// Whether a key matches, either as raw bytes or in its decoded form.
pub(crate) fn matches_key(pattern: &[u8], key: &[u8], decoder: Option<Decoder>) -> bool {
    let decoded_key = || decoder.and_then(|decoder| decoder.show(key));
    matches(pattern, key) || decoded_key().is_some_and(|text| matches(pattern, text.as_bytes()))
}

/// Returns the pattern that matches only this text or, with `is_prefix`, every text that starts with it.
pub(crate) fn literal(text: &[u8], is_prefix: bool) -> Vec<u8> {
    let escaped = text.iter().flat_map(|byte| [b'\\', *byte]);
    escaped.chain(is_prefix.then_some(b'*')).collect()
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

/// The POSIX classes, with the ranges that match the same ASCII characters.
const POSIX_CLASSES: [(&str, &str); 6] = [
    ("[:alnum:]", "0-9A-Za-z"),
    ("[:alpha:]", "A-Za-z"),
    ("[:digit:]", "0-9"),
    ("[:lower:]", "a-z"),
    ("[:upper:]", "A-Z"),
    ("[:xdigit:]", "0-9A-Fa-f"),
];

/// Explains the first set of a pattern that matches other keys than it would in a shell, and names
/// the right spelling. Returns `None` if there is no such set.
pub(crate) fn ambiguity(pattern: &[u8]) -> Option<String> {
    let mut at = 0;
    loop {
        at += match &pattern[at..] {
            [] => return None,
            [b'\\', _, ..] => 2,
            [b'[', class @ ..] => {
                let (_, size) = in_class(class, 0);
                if let Some(why) = ambiguity_in_class(pattern, at + 1, size) {
                    return Some(why);
                }
                size + 1
            }
            _ => 1,
        };
    }
}

/// Examines the class that has `size` bytes from `start` on, without its opening bracket.
fn ambiguity_in_class(pattern: &[u8], start: usize, size: usize) -> Option<String> {
    let respelt = |at: usize, old_size: usize, new: &str| {
        let new = [&pattern[..at], new.as_bytes(), &pattern[at + old_size..]].concat();
        shell_command::quote(&*String::from_utf8_lossy(&new))
    };

    if pattern[start..].starts_with(b"!") {
        let negated = respelt(start, 1, "^");
        let literal = respelt(start, 0, r"\");
        return Some(format!(
            "`[!` does not negate a set; write {negated} to negate it, or {literal} to match `!`"
        ));
    }

    let class = &pattern[start..start + size];
    let mut characters = class.utf8_chunks().flat_map(|chunk| chunk.valid().chars());
    if let Some(wide) = characters.find(|c| !c.is_ascii()) {
        return Some(format!(
            "a set matches one byte, but {wide} has several; use one pattern for each character, like {}",
            respelt(start - 1, size + 1, &wide.to_string())
        ));
    }

    let mut at = start + usize::from(class.starts_with(b"^"));
    while at < start + size {
        at += match &pattern[at..] {
            [b'\\', _, ..] => 2,
            rest @ [b'[', b':', ..] if rest.windows(2).skip(2).any(|it| it == b":]") => {
                let known =
                    POSIX_CLASSES.iter().find(|(name, _)| rest.starts_with(name.as_bytes()));
                return Some(match known {
                    Some((name, ranges)) => {
                        format!(
                            "a set has no classes like {name}; write {}",
                            respelt(at, name.len(), ranges)
                        )
                    }
                    None => {
                        "a set has no POSIX classes; list its characters, as in [a-z_]".to_owned()
                    }
                });
            }
            [b']', ..] => break,
            [_, b'-', b']', ..] => {
                let literal = respelt(at + 1, 0, r"\");
                return Some(format!(
                    "`-]` makes a range that ends at `]`; write {literal} to match `-`"
                ));
            }
            [_, b'-', _, ..] => 3,
            _ => 1,
        };
    }
    None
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
    let mut at = usize::from(is_negated);
    let mut found = false;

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

    /// Each suggested spelling is free of ambiguity, and matches the key that a shell would match.
    #[test]
    #[cfg(unix)]
    fn an_ambiguous_set_gets_its_right_spelling() {
        for (pattern, right, key) in [
            ("log:202[!6]", "log:202[^6]", "log:2025"),
            ("job:[[:digit:]]", "job:[0-9]", "job:1"),
            ("[a-c][^x[:upper:]]*", "[a-c][^xA-Z]*", "ab"),
            ("city:[東大]*", "city:東*", "city:東京"),
            ("tmp[_-]*", r"tmp[_\-]*", "tmp-1"),
        ] {
            let why = ambiguity(pattern.as_bytes()).expect(pattern);
            assert!(why.contains(&format!("'{right}'")), "{why}");
            assert_eq!(ambiguity(right.as_bytes()), None);
            assert!(matches(right.as_bytes(), key.as_bytes()), "{right}");
        }

        for pattern in [
            &b"[^a-z]"[..],
            br"\[!a]",
            br"[\!a]",
            b"[a!]",
            b"[-a]",
            b"[a-z-]",
            b"[\x80-\xff]",
            b"[",
            b"[a-",
        ] {
            assert_eq!(ambiguity(pattern), None, "{}", pattern.escape_ascii());
        }
    }

    /// Naive matchers take exponential time for patterns like this.
    #[test]
    fn many_stars_do_not_take_exponential_time() {
        let pattern = "a*".repeat(1000) + "b";
        assert!(!matches(pattern.as_bytes(), &[b'a'; 10_000]));
    }
}
