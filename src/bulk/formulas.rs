//! Finds the text that a spreadsheet would run as a formula when it opens a CSV or TSV export.
//!
//! A spreadsheet may split a line at commas, semicolons or tabs, whatever the file's own separator is,
//! and may then ignore the file's quotes. So a cell can begin at the start of a text, and after each
//! of those characters or a line break. This module calls the text at such a place a *part*.
//!
//! A comma in CSV is the exception. Its cell is quoted, and a spreadsheet that splits at commas sees that quote
//! at the start of a cell, so it begins no other cell there.

use std::borrow::Cow;

/// The characters that start a formula. Some spreadsheets accept their full-width forms too.
const STARTS: [char; 8] = ['=', '+', '-', '@', '＝', '＋', '－', '＠'];

const SEPARATORS: [char; 5] = [',', ';', '\t', '\n', '\r'];

/// Splits a text after each separator.
pub(super) fn parts(text: &str) -> impl Iterator<Item = &str> {
    text.split_inclusive(SEPARATORS)
}

/// Whether a part begins a formula. A spreadsheet may first remove spaces and quotes.
pub(super) fn is_formula(part: &str) -> bool {
    part.trim_start_matches(|c: char| c == '"' || c.is_whitespace()).starts_with(STARTS)
}

/// Whether a value is a number such as `-5`, which needs no escape.
///
/// A spreadsheet that begins a cell before a value also ends it after the value. That is not true of
/// a key, which begins its line, so a key is escaped even if it is a number.
pub(super) fn is_signed_number(value: &[u8]) -> bool {
    matches!(value, [b'+' | b'-', b'0'..=b'9', ..])
        && str::from_utf8(value).is_ok_and(|text| text.parse::<f64>().is_ok())
}

/// Whether a text is too plain to have a formula, as most are. This check is much faster than the
/// exact one.
pub(super) fn is_plain(text: &[u8]) -> bool {
    let is_separator = |byte: u8| SEPARATORS.iter().fold(false, |is, it| is | (byte == *it as u8));
    let is_harmless = |byte: u8| byte.is_ascii_digit() | (b'A'..=b'~').contains(&byte);
    // A fold has no early exit, so the compiler vectorises it.
    let pairs = text.iter().zip(text.get(1..).unwrap_or_default());
    text.first().is_none_or(|first| is_harmless(*first))
        && pairs.fold(true, |all, (byte, next)| all & (!is_separator(*byte) | is_harmless(*next)))
}

/// Puts an apostrophe before each formula of a CSV cell. Text that looks like an escaped formula gets one
/// more, so that [`without_apostrophes`] can tell the two apart. No other text changes.
pub(super) fn with_apostrophes(text: &str) -> Cow<'_, str> {
    if is_plain(text.as_bytes()) {
        return text.into();
    }

    let mut escaped = String::with_capacity(text.len() + 1);
    for part in parts(text) {
        if is_escaped(part) || (is_formula(part) && !escaped.ends_with(',')) {
            escaped.push('\'');
        }
        escaped.push_str(part);
    }
    escaped.into()
}

/// Whether [`without_apostrophes`] changes a cell.
pub(super) fn has_apostrophes(cell: &[u8]) -> bool {
    cell.contains(&b'\'') && str::from_utf8(cell).is_ok_and(|text| parts(text).any(is_escaped))
}

/// Reverses [`with_apostrophes`]. The exports of earlier builds also have an escape after a comma.
pub(super) fn without_apostrophes(cell: Vec<u8>) -> Vec<u8> {
    if cell.contains(&b'\'')
        && let Ok(text) = str::from_utf8(&cell)
    {
        let parts = parts(text).map(|part| if is_escaped(part) { &part[1..] } else { part });
        return parts.collect::<String>().into_bytes();
    }
    cell
}

/// Whether a part is a formula after one or more apostrophes.
fn is_escaped(part: &str) -> bool {
    part.starts_with('\'') && is_formula(part.trim_start_matches('\''))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_formulas_get_an_apostrophe() {
        for (text, escaped) in [
            ("=1+1", "'=1+1"),
            ("+49 30 1234", "'+49 30 1234"),
            (" ＝1", "' ＝1"),
            ("x;\"=1,@a\t-2\n+3", "x;'\"=1,@a\t'-2\n'+3"),
            ("[37.77,-122.41]", "[37.77,-122.41]"),
            ("a,'=1", "a,''=1"),
            ("'=1", "''=1"),
            ("'tis,'twas", "'tis,'twas"),
            ("a=1;b=2", "a=1;b=2"),
            ("", ""),
        ] {
            assert_eq!(with_apostrophes(text), escaped);
            assert_eq!(without_apostrophes(escaped.into()), text.as_bytes());
        }
    }

    #[test]
    fn an_earlier_builds_escape_after_a_comma_is_removed() {
        assert_eq!(without_apostrophes(b"[37.77,'-122.41]".to_vec()), b"[37.77,-122.41]");
    }

    #[test]
    fn a_signed_number_is_distinguished_from_a_sum() {
        assert!(["-5", "+3.5", "-1e9"].iter().all(|it| is_signed_number(it.as_bytes())));
        assert!(!["-2+3", "-inf", "+A1", "-"].iter().any(|it| is_signed_number(it.as_bytes())));
    }
}
