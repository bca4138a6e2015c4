//! Parses command syntax in the notation of the Redis manual: `key value [NX | XX] [EX seconds]`.

/// The kind of a syntax element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SyntaxKind {
    /// A literal word.
    Word,
    /// A key, or another value.
    Argument,
    /// These, in order.
    Block(Vec<SyntaxPart>),
    /// One of these.
    OneOf(Vec<SyntaxPart>),
}

/// A part of a command's syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SyntaxPart {
    pub(crate) name: String,
    pub(crate) kind: SyntaxKind,
    pub(crate) is_optional: bool,
    /// It may be repeated.
    pub(crate) is_repeated: bool,
}

/// Parses a syntax string.
pub(crate) fn parts(syntax: &str) -> Vec<SyntaxPart> {
    let spaced = syntax.replace('[', " [ ").replace(']', " ] ");
    alternatives(&mut spaced.split_whitespace())
}

fn alternatives<'a>(words: &mut impl Iterator<Item = &'a str>) -> Vec<SyntaxPart> {
    let (mut all, mut parts) = (Vec::new(), Vec::<SyntaxPart>::new());
    let part = |name: &str, kind, is_optional| SyntaxPart {
        name: name.to_lowercase(),
        kind,
        is_optional,
        is_repeated: false,
    };
    while let Some(word) = words.next() {
        match word {
            "]" => break,
            "|" => all.push(std::mem::take(&mut parts)),
            "..." => {
                if let Some(last) = parts.last_mut() {
                    last.is_repeated = true;
                }
            }
            "[" => {
                let mut inner = alternatives(words);
                // `key [key ...]` is one repeatable argument.
                let again = inner.last().is_some_and(|it| it.is_repeated);
                let before = parts.len().saturating_sub(inner.len());
                let names = parts[before..].iter().map(|it| &it.name);
                let same = again && names.eq(inner.iter().map(|it| &it.name));
                if same {
                    let mut repeated = parts.split_off(before);
                    let whole = match repeated.len() {
                        1 => repeated.remove(0),
                        _ => part("data", SyntaxKind::Block(repeated), false),
                    };
                    parts.push(SyntaxPart { is_repeated: true, ..whole });
                } else if inner.len() == 1 {
                    parts.push(SyntaxPart { is_optional: true, ..inner.remove(0) });
                } else {
                    let name = inner.first().map_or(String::new(), |it| it.name.clone());
                    parts.push(part(&name, SyntaxKind::Block(inner), true));
                }
            }
            _ => {
                let is_word = word.bytes().all(|byte| !byte.is_ascii_lowercase());
                let kind = if is_word { SyntaxKind::Word } else { SyntaxKind::Argument };
                parts.push(part(word, kind, false));
            }
        }
    }
    if all.is_empty() {
        return parts;
    }
    all.push(parts);
    let choice = all.into_iter().map(|mut parts| match parts.len() {
        1 => parts.remove(0),
        _ => part(&parts[0].name.clone(), SyntaxKind::Block(parts), false),
    });
    vec![part("choice", SyntaxKind::OneOf(choice.collect()), false)]
}

/// The number of arguments, with `words` for the command's name; negative if there may be more.
pub(crate) fn arity(syntax: &str, words: i64) -> i64 {
    fn least(parts: &[SyntaxPart]) -> (i64, bool) {
        let mut sum = (0, false);
        for part in parts {
            let (size, is_open) = match &part.kind {
                SyntaxKind::Word | SyntaxKind::Argument => (1, false),
                SyntaxKind::Block(parts) => least(parts),
                SyntaxKind::OneOf(parts) => {
                    let sizes = parts.iter().map(|part| least(std::slice::from_ref(part)));
                    let (min, max) = sizes.fold((i64::MAX, 0), |(min, max), (size, is_open)| {
                        (min.min(size), max.max(if is_open { i64::MAX } else { size }))
                    });
                    (min, min != max)
                }
            };
            sum.0 += if part.is_optional { 0 } else { size };
            sum.1 |= part.is_optional || part.is_repeated || is_open;
        }
        sum
    }
    let (size, is_open) = least(&parts(syntax));
    if is_open { -(size + words) } else { size + words }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_number_of_arguments_follows_from_the_syntax() {
        for (syntax, wanted) in [
            ("", 1),
            ("key", 2),
            ("[message]", -1),
            ("key [key ...]", -2),
            ("key value [key value ...]", -3),
            ("key value [NX | XX] [GET] [EX seconds | PX milliseconds | KEEPTTL]", -3),
            ("ON | OFF", 2),
        ] {
            assert_eq!(arity(syntax, 1), wanted, "{syntax}");
        }
    }

    #[test]
    fn a_syntax_has_parts() {
        let parts = parts("key value [key value ...] [EX seconds | KEEPTTL]");
        assert_eq!((parts[0].name.as_str(), parts[0].is_repeated, parts.len()), ("data", true, 2));
        let SyntaxKind::OneOf(choice) = &parts[1].kind else { panic!("{parts:?}") };
        assert!(parts[1].is_optional && matches!(choice[0].kind, SyntaxKind::Block(_)));
        assert_eq!(choice[1].kind, SyntaxKind::Word);
    }
}
