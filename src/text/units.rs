//! Sizes and counts in words.

pub(crate) use crate::types::size;

/// A count and its noun, which is passed in the singular: `1 entry`, `2 entries`.
pub(crate) fn plural(count: u64, word: &str) -> String {
    if count == 1 {
        return format!("1 {word}");
    }
    if let Some(stem) = word.strip_suffix('y')
        && !stem.ends_with(['a', 'e', 'o', 'u'])
    {
        return format!("{count} {stem}ies");
    }
    let ending = if word.ends_with("ch") || word.ends_with("sh") { "es" } else { "s" };
    format!("{count} {word}{ending}")
}

/// Formats a count with thousands separators, as in `40,000 entries`.
pub(crate) fn counted(count: u64, word: &str) -> String {
    let mut text = plural(count, word);
    for at in (1..count.to_string().len()).rev().skip(2).step_by(3) {
        text.insert(at, ',');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A comma separates every three digits from the right, and never comes first.
    #[test]
    fn large_numbers_are_grouped() {
        for (count, text) in [
            (0, "0 files"),
            (1, "1 file"),
            (999, "999 files"),
            (1000, "1,000 files"),
            (12_345, "12,345 files"),
            (999_999, "999,999 files"),
            (1_234_567, "1,234,567 files"),
        ] {
            assert_eq!(counted(count, "file"), text);
        }
    }

    #[test]
    fn plurals_have_the_right_ending() {
        let words = ["table", "entry", "key", "batch", "flush", "byte"].map(|word| plural(2, word));
        assert_eq!(words, ["2 tables", "2 entries", "2 keys", "2 batches", "2 flushes", "2 bytes"]);
        assert_eq!([plural(1, "entry"), plural(0, "entry")], ["1 entry", "0 entries"]);
    }

    /// Sizes near each change of unit, where rounding could show `1024.0 KiB`.
    #[test]
    fn sizes_are_short() {
        for (bytes, text) in [
            (0, "0 B"),
            (1023, "1023 B"),
            (1024, "1.0 KiB"),
            ((1 << 20) - 1, "1.0 MiB"),
            (64 << 20, "64.0 MiB"),
            (u64::MAX, "16.0 EiB"),
        ] {
            assert_eq!(size(bytes), text);
        }
    }
}
