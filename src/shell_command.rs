//! Builds the commands that messages suggest, so that they can be pasted into a shell.
//!
//! shlex cannot do the quoting, because it leaves control characters raw and supports no Windows shell.
#![cfg_attr(not(feature = "cli"), allow(dead_code, reason = "the programs suggest most commands"))]

use std::ffi::OsStr;
use std::fmt;
use std::path::Path;

/// These words end a message and introduce its suggested command, where other code must find that command.
pub(crate) const BEFORE_COMMAND: &str = "; run: ";

/// A command line with the quoting of this platform.
#[derive(Clone, Debug)]
pub(crate) struct ShellCommand(String);

impl ShellCommand {
    /// Starts a command with words that need no quoting.
    pub(crate) fn new(words: &str) -> ShellCommand {
        ShellCommand(words.to_owned())
    }

    /// Starts a `beach` command on the store in `dir`.
    pub(crate) fn beach(dir: &Path) -> ShellCommand {
        ShellCommand::new("beach").option("--db", dir)
    }

    /// Adds words that need no quoting.
    pub(crate) fn words(self, words: impl fmt::Display) -> ShellCommand {
        ShellCommand(format!("{self} {words}"))
    }

    /// Adds one argument.
    pub(crate) fn arg(self, argument: impl AsRef<OsStr>) -> ShellCommand {
        self.words(quote(argument))
    }

    /// Adds a path, in a form that is not mistaken for an option.
    pub(crate) fn path(self, path: &Path) -> ShellCommand {
        if is_like_option(path) { self.arg(Path::new(".").join(path)) } else { self.arg(path) }
    }

    /// Adds an option and its value.
    pub(crate) fn option(self, name: &str, value: impl AsRef<OsStr>) -> ShellCommand {
        // After `=`, a value is never mistaken for an option.
        let separator = if is_like_option(&value) { '=' } else { ' ' };
        self.words(format_args!("{name}{separator}{}", quote(value)))
    }
}

impl fmt::Display for ShellCommand {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Returns the path of a sibling, like `shop-repaired` for `shop/`.
pub(crate) fn with_suffix(path: &Path, suffix: &str) -> std::path::PathBuf {
    // A path like `.` has no name to extend until it is made absolute.
    let named = if path.file_name().is_none()
        && let Ok(absolute) = path.canonicalize()
    {
        absolute
    } else {
        path.components().collect()
    };
    let mut name = named.into_os_string();
    name.push(suffix);
    name.into()
}

/// Whether a character is safe to print. Control characters are not. Neither are invisible
/// characters that affect how a line is read: line and paragraph separators, directional marks, the
/// zero-width space and the byte order mark. Joiners are allowed, since some scripts and emoji need
/// them.
pub(crate) fn is_printable(c: char) -> bool {
    !c.is_control()
        && !matches!(c, '\u{61c}' | '\u{200b}' | '\u{200e}' | '\u{200f}' | '\u{feff}'
            | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{206f}')
}

/// Quotes a word for this platform's shells, if necessary.
pub(crate) fn quote(word: impl AsRef<OsStr>) -> String {
    let word = word.as_ref();
    if cfg!(windows) { quote_for_windows(&word.to_string_lossy()) } else { quote_for_unix(word) }
}

/// A command substitution drops the line feeds at its end. Bash and zsh can add them back with this
/// text, and fish rejects the whole command.
fn quoted_line_feeds(count: usize) -> String {
    if count == 0 { String::new() } else { format!("$'{}'", r"\n".repeat(count)) }
}

fn is_like_option(word: impl AsRef<OsStr>) -> bool {
    word.as_ref().as_encoded_bytes().starts_with(b"-")
}

fn is_plain(word: &str, punctuation: &str) -> bool {
    !word.is_empty() && word.chars().all(|c| c.is_ascii_alphanumeric() || punctuation.contains(c))
}

/// Quotes a word so that no shell runs a part of it. The shells disagree about escapes, so each
/// character gets the kind of quotes in which it means the same to sh, bash, zsh and fish. Elvish and
/// PowerShell agree too, except about some backslashes and unprintable bytes.
fn quote_for_unix(word: &OsStr) -> String {
    let Some(text) = word.to_str().filter(|text| text.chars().all(is_printable)) else {
        return quote_with_printf(word.as_encoded_bytes());
    };
    // In PowerShell, a leading `@` expands a variable.
    if is_plain(text, "+-./:@_") && !text.starts_with('@') {
        return text.to_owned();
    }
    if text.is_empty() {
        return "''".to_owned();
    }
    // PowerShell splits a word that has several quoted parts, so avoid them where that is possible.
    if text.contains(is_single_quote) && !text.contains(is_special_in_double_quotes) {
        return format!("\"{text}\"");
    }

    let mut quoted = String::new();
    let mut open_quote = None;
    let mut chars = text.chars().peekable();
    while let Some(c) = chars.next() {
        // Within single quotes, fish takes a backslash as an escape before a backslash or a quote.
        let is_escape =
            c == '\\' && chars.peek().is_none_or(|next| *next == '\\' || is_single_quote(*next));
        let quote = if is_escape || is_single_quote(c) { '"' } else { '\'' };
        if open_quote != Some(quote) {
            quoted.extend(open_quote);
            quoted.push(quote);
            open_quote = Some(quote);
        }
        if is_escape {
            quoted.push('\\');
        }
        quoted.push(c);
    }
    quoted.extend(open_quote);
    quoted
}

/// Lets `printf` produce a word with bytes that a message cannot contain.
fn quote_with_printf(word: &[u8]) -> String {
    let line_feeds = word.iter().rev().take_while(|byte| **byte == b'\n').count();
    let ending = quoted_line_feeds(line_feeds);

    let mut format = String::new();
    for &byte in &word[..word.len() - line_feeds] {
        if byte.is_ascii_alphanumeric() || b"./_".contains(&byte) {
            format.push(byte.into());
        } else {
            format += &format!("\\{byte:03o}");
        }
    }
    format!("\"$(printf '{format}')\"{ending}")
}

/// PowerShell also takes the typographic forms as quotes.
fn is_single_quote(c: char) -> bool {
    matches!(c, '\'' | '\u{2018}'..='\u{201b}')
}

fn is_typographic_double_quote(c: char) -> bool {
    matches!(c, '\u{201c}'..='\u{201e}')
}

fn is_special_in_double_quotes(c: char) -> bool {
    matches!(c, '"' | '$' | '`' | '\\' | '!') || is_typographic_double_quote(c)
}

/// Uses double quotes, which both `cmd.exe` and PowerShell have. The characters that PowerShell
/// interprets within them get its escape, which `cmd.exe` takes as text.
fn quote_for_windows(word: &str) -> String {
    if is_plain(word, r"+-./:\_") {
        return word.to_owned();
    }

    let mut escaped = String::new();
    for c in word.chars() {
        if matches!(c, '$' | '`') || is_typographic_double_quote(c) {
            escaped.push('`');
        }
        escaped.push(c);
    }

    // A program takes backslashes literally, unless they come before a quote.
    let protect = |part: &str| {
        let backslashes = &part[part.trim_end_matches('\\').len()..];
        format!("\"{part}{backslashes}\"")
    };
    escaped.split('"').map(protect).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn words_are_quoted_for_each_platform() {
        for (word, unix, windows) in [
            ("db/000007.sst", "db/000007.sst", "db/000007.sst"),
            ("", "''", r#""""#),
            ("it's here", r#""it's here""#, r#""it's here""#),
            ("it's $5", r#"'it'"'"'s $5'"#, r#""it's `$5""#),
            (r"C:\new", r"'C:\new'", r"C:\new"),
            (r"C:\my shop\", r#"'C:\my shop'"\\""#, r#""C:\my shop\\""#),
            (r#"a"b"#, r#"'a"b'"#, r#""a""b""#),
            ("#2", "'#2'", r##""#2""##),
        ] {
            assert_eq!(quote_for_unix(OsStr::new(word)), unix);
            assert_eq!(quote_for_windows(word), windows);
        }
        assert_eq!(quote_for_unix(OsStr::new("a'\n\u{1b}")), r#""$(printf 'a\047\012\033')""#);
    }

    #[test]
    #[cfg(unix)]
    fn a_leading_hyphen_does_not_make_an_option() {
        let path = Path::new("-x");
        let command = ShellCommand::beach(path).words("restore").path(path);
        assert_eq!(command.to_string(), "beach --db=-x restore ./-x");
    }
}
