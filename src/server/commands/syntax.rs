//! Parses command syntax in the notation of the Redis manual: `key value [NX | XX] [EX seconds]`.

/// The kind of a syntax element.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum SyntaxKind {
    /// A literal word.
    Word,
    /// A key, or another value.
    Argument,
    /// A sequence of parts.
    Block(Vec<SyntaxPart>),
    /// A choice between parts.
    OneOf(Vec<SyntaxPart>),
}

/// A part of a command's syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct SyntaxPart {
    pub(crate) name: String,
    pub(crate) kind: SyntaxKind,
    pub(crate) is_optional: bool,
    /// Whether the part may be repeated.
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

/// Computes the arity: the number of arguments, including the one or two words of the command's
/// name. It is negative if more arguments may follow.
pub(crate) const fn arity(name: &str, syntax: &str) -> i64 {
    let (mut rest, mut words) = (name.as_bytes(), 1);
    while let [byte, after @ ..] = rest {
        (rest, words) = (after, words + (*byte == b'|') as i64);
    }
    // Alternatives outside brackets have the same number of words, so only the first is counted.
    let (mut rest, mut depth, mut is_open, mut before) = (syntax.as_bytes(), 0, false, b' ');
    while let [byte, after @ ..] = rest {
        match byte {
            b'[' => (depth, is_open) = (depth + 1, true),
            b']' => depth -= 1,
            b'|' if depth == 0 => break,
            _ if depth == 0 && before == b' ' => words += 1,
            _ => {}
        }
        (rest, before) = (after, *byte);
    }
    if is_open { -words } else { words }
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
            assert_eq!(arity("name", syntax), wanted, "{syntax}");
        }
        assert_eq!(arity("group|name", "key"), 3);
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
