//! Encodes bytes as text without loss, and decodes them again.
//!
//! Invariant: `decode(encode(bytes)) == bytes` for all bytes and encodings, and the output of
//! `encode` has no control characters, line ends or tabs, so that it is safe in a line, a column or
//! a terminal.

use std::borrow::Cow;
use std::str;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::shell_command::is_printable;

/// The number of bytes that are escaped together.
const GROUP_SIZE: usize = 16;

/// The size of the longest escape, `\xNN`.
const ESCAPE_SIZE_MAX: usize = 4;

/// The escaped form of each byte that is not part of a multi-byte character, and the size of that form.
static ESCAPES: [([u8; ESCAPE_SIZE_MAX], u8); 256] = {
    let mut table = [([0; ESCAPE_SIZE_MAX], 0); 256];
    let mut index = 0;
    while index < table.len() {
        let [high, low] = hex_digits(index as u8);
        table[index] = match index as u8 {
            b'\\' => (*br"\\  ", 2),
            b'\t' => (*br"\t  ", 2),
            b'\n' => (*br"\n  ", 2),
            byte @ b' '..=b'~' => ([byte; ESCAPE_SIZE_MAX], 1),
            _ => ([b'\\', b'x', high, low], 4),
        };
        index += 1;
    }
    table
};

/// How byte strings are written on the command line and in text output.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Encoding {
    /// Printable UTF-8 is unchanged. A tab is `\t`, a line feed is `\n`, a backslash is `\\`, and
    /// any other byte is `\xNN`.
    #[default]
    Escape,
    /// Two hexadecimal digits per byte.
    Hex,
    /// RFC 4648 base64 with padding.
    Base64,
}

impl Encoding {
    /// Encodes bytes as text.
    #[must_use]
    pub fn encode(self, bytes: &[u8]) -> String {
        match self {
            Encoding::Escape => escape(bytes),
            Encoding::Hex => hex::encode(bytes),
            Encoding::Base64 => STANDARD.encode(bytes),
        }
    }

    /// Like [`Encoding::encode`], but appends to `out`.
    pub fn encode_into(self, out: &mut Vec<u8>, bytes: &[u8]) {
        match self {
            Encoding::Escape => escape_into(out, bytes),
            Encoding::Hex => out.extend(bytes.iter().flat_map(|byte| hex_digits(*byte))),
            Encoding::Base64 => {
                let start = out.len();
                out.resize(start + bytes.len().div_ceil(3) * 4, 0);
                // The slice has exactly the size of the result.
                let _ = STANDARD.encode_slice(bytes, &mut out[start..]);
            }
        }
    }

    /// Decodes text to bytes.
    ///
    /// # Errors
    /// The message describes the problem and gives its byte offset in the text, starting at 0.
    pub fn decode(self, text: &[u8]) -> Result<Vec<u8>, String> {
        match self {
            Encoding::Escape => unescape(text),
            Encoding::Hex => decode_hex(text),
            Encoding::Base64 => decode_base64(text),
        }
    }
}

/// Whether the bytes are UTF-8 that a terminal prints unchanged; line ends and tabs are allowed.
#[must_use]
pub fn is_text(bytes: &[u8]) -> bool {
    let is_readable = |c| matches!(c, '\n' | '\t') || is_printable(c);
    str::from_utf8(bytes).is_ok_and(|text| text.chars().all(is_readable))
}

/// Escapes the characters that a terminal would interpret instead of printing. Unlike
/// [`Encoding::Escape`], this keeps tabs and backslashes, so it can be applied to a line whose
/// parts are already encoded.
pub(crate) fn printable(line: &str) -> Cow<'_, str> {
    let is_kept = |c: char| c == '\t' || is_printable(c);
    // Unlike `all`, a fold has no branch for each byte, so it checks many bytes at a time.
    let is_plain = line.bytes().fold(true, |all, byte| all & matches!(byte, b' '..=b'~' | b'\t'));
    if is_plain || line.chars().all(is_kept) {
        return Cow::Borrowed(line);
    }
    let escape_char =
        |c: char| if is_kept(c) { c.to_string() } else { escape(c.to_string().as_bytes()) };
    Cow::Owned(line.chars().map(escape_char).collect())
}

/// The escaped start of some input, short enough to quote in a message.
pub(crate) fn excerpt(input: impl AsRef<[u8]>) -> String {
    const SIZE_MAX: usize = 60;
    let input = input.as_ref();
    if input.len() <= SIZE_MAX {
        return escape(input);
    }
    escape(cut(input, SIZE_MAX)) + "..."
}

/// Returns at most `size_max` bytes from the start of a longer input, without splitting a UTF-8 character.
pub(crate) fn cut(input: &[u8], size_max: usize) -> &[u8] {
    let begins_character = |at: &usize| input[*at] & 0xc0 != 0x80;
    let end = (size_max.saturating_sub(3)..=size_max).rfind(begins_character);
    &input[..end.unwrap_or(size_max)]
}

/// Decodes standard base64.
///
/// # Errors
/// The message describes the problem and gives its position.
pub fn decode_base64(text: &[u8]) -> Result<Vec<u8>, String> {
    STANDARD.decode(text).map_err(|error| match error {
        base64::DecodeError::InvalidByte(at, byte) => {
            format!("bad base64: byte {} at {at} is not a base64 digit", escape(&[byte]))
        }
        other => format!("bad base64: {}", other.to_string().to_lowercase()),
    })
}

fn decode_hex(text: &[u8]) -> Result<Vec<u8>, String> {
    hex::decode(text).map_err(|error| match error {
        hex::FromHexError::InvalidHexCharacter { index, .. } => {
            let bad_byte = escape(&text[index..=index]);
            format!("bad hex: byte {bad_byte} at {index} is not a hexadecimal digit")
        }
        _ => format!("bad hex: {} digits, an even number is needed", text.len()),
    })
}

fn escape(bytes: &[u8]) -> String {
    let mut out = Vec::with_capacity(bytes.len());
    escape_into(&mut out, bytes);
    String::from_utf8(out).unwrap_or_default()
}

/// Copies groups of plain ASCII, the usual case, and escapes the other groups byte by byte.
fn escape_into(out: &mut Vec<u8>, mut bytes: &[u8]) {
    // The compiler checks many bytes at a time only if this closure has no branches.
    let are_plain = |group: &[u8]| {
        group.iter().fold(true, |all, byte| all & (b' '..=b'~').contains(byte) & (*byte != b'\\'))
    };
    while !bytes.is_empty() {
        let groups = bytes.as_chunks::<GROUP_SIZE>().0;
        let size = GROUP_SIZE * groups.iter().take_while(|group| are_plain(*group)).count();
        let (plain, rest) = bytes.split_at(size);
        let last = bytes.last_chunk::<GROUP_SIZE>();
        if rest.len() < GROUP_SIZE && last.map_or_else(|| are_plain(rest), |it| are_plain(it)) {
            return out.extend_from_slice(bytes);
        }
        if size > 0 {
            out.extend_from_slice(plain);
        }
        bytes = escape_group(out, rest);
    }
}

/// Escapes the characters that begin in the first group of `bytes`, and returns the other bytes.
///
/// Binary data would mispredict a branch on each byte, so every byte is looked up in a table. Only the
/// start of a multi-byte character takes another path.
fn escape_group<'b>(out: &mut Vec<u8>, bytes: &'b [u8]) -> &'b [u8] {
    let mut text = [0; ESCAPE_SIZE_MAX * GROUP_SIZE];
    let mut size = 0;
    let mut at = 0;
    while at < bytes.len().min(GROUP_SIZE) {
        let next = bytes.get(at + 1).copied().unwrap_or_default();
        let may_be_character = (bytes[at] >= 0xc2) & (next & 0xc0 == 0x80);
        if may_be_character
            && let Some(c) = first_char(&bytes[at..])
            && is_printable(c)
        {
            size += c.encode_utf8(&mut text[size..]).len();
            at += c.len_utf8();
        } else {
            let (escape, escape_size) = ESCAPES[usize::from(bytes[at])];
            text[size..size + ESCAPE_SIZE_MAX].copy_from_slice(&escape);
            size += usize::from(escape_size);
            at += 1;
        }
    }
    out.extend_from_slice(&text[..size]);
    &bytes[at..]
}

/// Returns the character at the start of `bytes`, if there is a valid one.
pub(crate) fn first_char(bytes: &[u8]) -> Option<char> {
    let size = bytes.first()?.leading_ones().max(1) as usize;
    str::from_utf8(bytes.get(..size)?).ok()?.chars().next()
}

const fn hex_digits(byte: u8) -> [u8; 2] {
    const DIGITS: &[u8; 16] = b"0123456789abcdef";
    [DIGITS[byte as usize >> 4], DIGITS[byte as usize & 15]]
}

fn unescape(text: &[u8]) -> Result<Vec<u8>, String> {
    if !text.contains(&b'\\') {
        return Ok(text.to_vec());
    }

    let mut out = Vec::with_capacity(text.len());
    let mut at = 0;
    while let Some(&byte) = text.get(at) {
        if byte != b'\\' {
            out.push(byte);
            at += 1;
            continue;
        }

        let (decoded, size) = match text.get(at + 1) {
            Some(b'\\') => (b'\\', 2),
            Some(b't') => (b'\t', 2),
            Some(b'n') => (b'\n', 2),
            Some(b'r') => (b'\r', 2),
            Some(b'0') => (0, 2),
            Some(b'x') => (decode_hex_escape(text, at)?, 4),
            Some(other) => {
                let bad_byte = escape(&[*other]);
                return Err(format!(
                    "bad escape at {at}: \\{bad_byte} is not one of \\\\ \\t \\n \\r \\0 \\xNN"
                ));
            }
            None => return Err(format!("bad escape at {at}: nothing follows the backslash")),
        };
        out.push(decoded);
        at += size;
    }
    Ok(out)
}

/// Decodes the `\xNN` at `at`.
fn decode_hex_escape(text: &[u8], at: usize) -> Result<u8, String> {
    let digits = text.get(at + 2..at + 4).ok_or_else(|| {
        format!("bad escape at {at}: \\x needs two hexadecimal digits, but the text ends")
    })?;
    let mut byte = [0];
    hex::decode_to_slice(digits, &mut byte)
        .map_err(|_| format!("bad escape at {at}: \\x needs two hexadecimal digits"))?;
    Ok(byte[0])
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    const ALL: [Encoding; 3] = [Encoding::Escape, Encoding::Hex, Encoding::Base64];

    /// Known pairs of bytes and text, covering each special case of the escape format.
    #[test]
    fn printable_text_is_kept_and_the_rest_is_escaped() {
        for (bytes, text) in [
            (&b"plain text"[..], "plain text"),
            ("Grüße 🏖️ 👨‍👩‍👧".as_bytes(), "Grüße 🏖️ 👨‍👩‍👧"),
            (b"a\tb\nc\\d", r"a\tb\nc\\d"),
            (b"\x00\x1b[31m\x7f\r", r"\x00\x1b[31m\x7f\x0d"),
            (b"\xff\xfe ok", r"\xff\xfe ok"),
            (b"cut \xe2\x82", r"cut \xe2\x82"),
            ("\u{85}\u{202e}\u{feff}".as_bytes(), r"\xc2\x85\xe2\x80\xae\xef\xbb\xbf"),
        ] {
            assert_eq!(Encoding::Escape.encode(bytes), text);
            assert_eq!(Encoding::Escape.decode(text.as_bytes()).unwrap(), bytes);
        }
    }

    proptest! {
        /// Round-trips arbitrary bytes through every encoding. Arbitrary strings are tried too,
        /// because they contain more escapes and invisible characters.
        #[test]
        fn every_encoding_gives_back_what_it_was_given(
            bytes: Vec<u8>, text in any::<String>(),
        ) {
            for given in [&bytes[..], text.as_bytes()] {
                for encoding in ALL {
                    let shown = encoding.encode(given);
                    prop_assert_eq!(encoding.decode(shown.as_bytes()).unwrap(), given);
                    let mut appended = b"x".to_vec();
                    encoding.encode_into(&mut appended, given);
                    prop_assert_eq!(&appended[1..], shown.as_bytes());
                    prop_assert!(is_text(shown.as_bytes()) && !shown.contains(['\n', '\t']));
                }
            }
        }
    }

    proptest! {
        /// The model escapes one character at a time. Pieces of text and of binary data are mixed, so
        /// that characters cross the ends of groups.
        #[test]
        fn escaping_in_groups_equals_escaping_each_character(
            pieces in prop::collection::vec(("[ -~]{0,40}", any::<String>(), any::<[u8; 3]>()), 0..4),
        ) {
            let mut bytes = Vec::new();
            for (plain, text, binary) in pieces {
                bytes.extend([plain.as_bytes(), text.as_bytes(), &binary].concat());
            }

            let hex = |bytes: &[u8]| bytes.iter().map(|it| format!("\\x{it:02x}")).collect::<String>();
            let mut expected = String::new();
            for chunk in bytes.utf8_chunks() {
                for c in chunk.valid().chars() {
                    match c {
                        '\\' | '\t' | '\n' => expected.extend(c.escape_default()),
                        _ if is_printable(c) => expected.push(c),
                        _ => expected += &hex(c.to_string().as_bytes()),
                    }
                }
                expected += &hex(chunk.invalid());
            }
            prop_assert_eq!(escape(&bytes), expected);
        }
    }

    /// Each error names the position of the bad byte.
    #[test]
    fn a_bad_text_is_refused_with_its_position() {
        let refused = |encoding: Encoding, text: &[u8]| encoding.decode(text).unwrap_err();
        assert!(refused(Encoding::Escape, br"ab\q").starts_with("bad escape at 2: \\q"));
        assert!(refused(Encoding::Escape, br"ab\xg0").starts_with("bad escape at 2"));
        assert!(refused(Encoding::Escape, br"ab\x+f").starts_with("bad escape at 2"));
        assert!(refused(Encoding::Escape, br"\x0").starts_with("bad escape at 0"));
        assert!(refused(Encoding::Escape, br"ab\").starts_with("bad escape at 2: nothing"));
        assert_eq!(
            refused(Encoding::Hex, b"00zz"),
            "bad hex: byte z at 2 is not a hexadecimal digit"
        );
        assert_eq!(refused(Encoding::Hex, b"000"), "bad hex: 3 digits, an even number is needed");
        assert!(refused(Encoding::Base64, b"AA*A").contains("byte * at 2"));
        assert!(refused(Encoding::Base64, b"AAA").starts_with("bad base64"));
    }

    /// Text may contain line ends. An escape sequence or invalid UTF-8 makes the bytes binary.
    #[test]
    fn text_is_distinguished_from_binary() {
        assert!(is_text("zwei\n\tZeilen ü".as_bytes()));
        assert!(!is_text(b"\x1b[2J"));
        assert!(!is_text(b"\xff"));
    }
}
