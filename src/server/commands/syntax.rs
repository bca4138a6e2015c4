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

fn part(name: &str, kind: SyntaxKind, is_optional: bool) -> SyntaxPart {
    SyntaxPart { name: name.to_lowercase(), kind, is_optional, is_repeated: false }
}

/// Parses words up to the closing bracket, or up to the end.
fn alternatives<'a>(words: &mut impl Iterator<Item = &'a str>) -> Vec<SyntaxPart> {
    let mut all = Vec::new();
    let mut parts: Vec<SyntaxPart> = Vec::new();
    while let Some(word) = words.next() {
        match word {
            "]" => break,
            "|" => all.push(std::mem::take(&mut parts)),
            "..." => {
                if let Some(last) = parts.last_mut() {
                    last.is_repeated = true;
                }
            }
            "[" => add_bracketed(&mut parts, alternatives(words)),
            _ => {
                let is_word = word.bytes().all(|byte| !byte.is_ascii_lowercase());
                let kind = if is_word { SyntaxKind::Word } else { SyntaxKind::Argument };
                parts.push(part(word, kind, /* is_optional */ false));
            }
        }
    }
    if all.is_empty() {
        return parts;
    }

    all.push(parts);
    let choice = all.into_iter().map(|mut parts| match parts.len() {
        1 => parts.remove(0),
        _ => part(&parts[0].name.clone(), SyntaxKind::Block(parts), /* is_optional */ false),
    });
    vec![part("choice", SyntaxKind::OneOf(choice.collect()), /* is_optional */ false)]
}

/// Appends `inner`, the contents of a pair of brackets, to the parts before it.
fn add_bracketed(parts: &mut Vec<SyntaxPart>, mut inner: Vec<SyntaxPart>) {
    // `key [key ...]` is one repeatable argument.
    let is_repeated = inner.last().is_some_and(|it| it.is_repeated);
    let before = parts.len().saturating_sub(inner.len());
    let names = parts[before..].iter().map(|it| &it.name);
    let repeats_previous = is_repeated && names.eq(inner.iter().map(|it| &it.name));

    if repeats_previous {
        let mut repeated = parts.split_off(before);
        let whole = match repeated.len() {
            1 => repeated.remove(0),
            _ => part("data", SyntaxKind::Block(repeated), /* is_optional */ false),
        };
        parts.push(SyntaxPart { is_repeated: true, ..whole });
    } else if inner.len() == 1 {
        parts.push(SyntaxPart { is_optional: true, ..inner.remove(0) });
    } else {
        let name = inner.first().map_or(String::new(), |it| it.name.clone());
        parts.push(part(&name, SyntaxKind::Block(inner), /* is_optional */ true));
    }
}

/// Computes the arity: the number of arguments, including the one or two words of the command's
/// name. It is negative if more arguments may follow.
pub(crate) const fn arity(name: &str, syntax: &str) -> i64 {
    let mut words = 1;
    let mut rest = name.as_bytes();
    while let [byte, after @ ..] = rest {
        if *byte == b'|' {
            words += 1;
        }
        rest = after;
    }

    // Alternatives outside brackets have the same number of words, so only the first is counted.
    let mut rest = syntax.as_bytes();
    let mut depth = 0;
    let mut is_open = false;
    let mut before = b' ';
    while let [byte, after @ ..] = rest {
        match byte {
            b'[' => {
                depth += 1;
                is_open = true;
            }
            b']' => depth -= 1,
            b'|' if depth == 0 => break,
            _ if depth == 0 && before == b' ' => words += 1,
            _ => {}
        }
        rest = after;
        before = *byte;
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
