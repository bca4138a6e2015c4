//! Converts text files from other programs to UTF-8.
//!
//! Notepad and `PowerShell` begin a file with a byte order mark or write UTF-16, and spreadsheets use
//! the character set of their locale. An input without a mark or a named character set keeps its bytes.

use std::io::{self, BufRead, Cursor, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8};

/// The byte order mark, as a character.
pub(crate) const BOM: &str = "\u{feff}";

/// Text is decoded in chunks of this many bytes.
const CHUNK_SIZE: usize = 64 << 10;

/// A character set, selected by a name that browsers accept, such as `windows-1252`, `latin1` or
/// `utf-16le`.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Charset(&'static Encoding);

impl Charset {
    /// Looks up a character set by name.
    pub(crate) fn named(name: &str) -> Result<Charset, String> {
        let known = Encoding::for_label(name.as_bytes()).map(Charset);
        known.ok_or_else(|| "unknown character set; try windows-1252 or utf-16le".to_owned())
    }
}

/// A file or a pipe that a command reads.
pub(crate) type Input<'i> = Box<dyn BufRead + 'i>;

/// Returns a reader that converts `input` from `charset` (UTF-8 by default) to UTF-8. A byte order
/// mark overrides `charset`.
pub(crate) fn utf8(input: Input<'_>, charset: Option<Charset>) -> io::Result<Input<'_>> {
    let mut input = read_past_mark(input)?;
    let mut encoding = charset.map_or(UTF_8, |charset| charset.0);
    if let Some((marked, mark_size)) = Encoding::for_bom(input.fill_buf()?) {
        encoding = marked;
        input.consume(mark_size);
    }
    if encoding == UTF_8 {
        return Ok(input);
    }

    let decoder = encoding.new_decoder_without_bom_handling();
    Ok(Box::new(Transcoded { input, decoder, text: Vec::new(), at: 0, is_over: false }))
}

/// Reads all of `input` and converts it to UTF-8.
#[cfg(all(feature = "server", unix))]
pub(crate) fn read(input: impl Read) -> io::Result<String> {
    io::read_to_string(utf8(Box::new(io::BufReader::new(input)), None)?)
}

/// Returns the same input, whose buffer now holds the whole byte order mark if there is one.
pub(crate) fn read_past_mark(input: Input<'_>) -> io::Result<Input<'_>> {
    // The longest mark has four bytes, and no mark contains a line feed.
    read_ahead(input, |head| head.len() >= 4 || head.contains(&b'\n'))
}

/// Returns the same input, whose buffer now satisfies `is_enough` or holds the rest of the input. A
/// decision about the first bytes then does not depend on the sizes of the reads.
pub(crate) fn read_ahead(
    mut input: Input<'_>,
    is_enough: impl Fn(&[u8]) -> bool,
) -> io::Result<Input<'_>> {
    if is_enough(input.fill_buf()?) {
        return Ok(input);
    }

    let mut head = Vec::new();
    while !is_enough(&head) {
        let bytes = input.fill_buf()?;
        let size = bytes.len();
        if size == 0 {
            return Ok(Box::new(Cursor::new(head)));
        }
        head.extend_from_slice(bytes);
        input.consume(size);
    }
    Ok(Box::new(Cursor::new(head).chain(input)))
}

/// A reader that converts to UTF-8, and fails on input that is invalid in its character set. The
/// crate `encoding_rs_io` would silently replace such input with U+FFFD.
struct Transcoded<'i> {
    input: Input<'i>,
    decoder: Decoder,
    text: Vec<u8>,
    /// The number of bytes of `text` that have been consumed.
    at: usize,
    is_over: bool,
}

impl BufRead for Transcoded<'_> {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.at == self.text.len() && !self.is_over {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            self.text.resize(CHUNK_SIZE, 0);
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, is_last);
            self.input.consume(read);
            self.text.truncate(written);
            self.at = 0;

            if matches!(result, DecoderResult::Malformed(..)) {
                let what = format!("it is not {}", self.decoder.encoding().name());
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            self.is_over = is_last && result == DecoderResult::InputEmpty;
        }
        Ok(&self.text[self.at..])
    }

    fn consume(&mut self, size: usize) {
        self.at += size;
    }
}

impl Read for Transcoded<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let size = self.fill_buf()?.read(out)?;
        self.consume(size);
        Ok(size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8], charset: Option<&str>) -> Result<String, String> {
        let charset = charset.map(Charset::named).transpose()?;
        let decode = |read_size| {
            let input = io::BufReader::with_capacity(read_size, Cursor::new(bytes.to_vec()));
            let text = utf8(Box::new(input), charset).and_then(io::read_to_string);
            text.map_err(|error| error.to_string())
        };
        let text = decode(CHUNK_SIZE);
        assert!(decode(1) == text, "the size of the reads changed the text");
        text
    }

    /// Decodes `Grüße` and a clef, which is outside the Basic Multilingual Plane, from the
    /// encodings that other programs write.
    #[test]
    fn every_encoding_decodes_to_the_same_text() {
        let text = "Grüße 𝄞\r\nx\r\n";
        let units: Vec<u16> = text.encode_utf16().collect();
        let little: Vec<u8> = units.iter().flat_map(|unit| unit.to_le_bytes()).collect();
        let big: Vec<u8> = units.iter().flat_map(|unit| unit.to_be_bytes()).collect();
        for (bytes, charset) in [
            (text.as_bytes().to_vec(), None),
            ([b"\xef\xbb\xbf", text.as_bytes()].concat(), None),
            ([b"\xff\xfe", &little[..]].concat(), None),
            ([b"\xfe\xff", &big[..]].concat(), Some("latin1")),
            (little, Some("utf-16")),
            (big, Some("utf-16be")),
        ] {
            assert_eq!(decoded(&bytes, charset).as_deref(), Ok(text), "{bytes:x?}");
        }
        assert_eq!(decoded(b"5 \x80 f\xfcr", Some("windows-1252")).as_deref(), Ok("5 € für"));
        assert_eq!(decoded(b"a\rb\r\r\n", None).as_deref(), Ok("a\rb\r\r\n"));
        assert_eq!(decoded(b"", Some("utf-16")).as_deref(), Ok(""));
    }

    /// Invalid input is an error, because a replacement character would silently change the text.
    #[test]
    fn what_is_not_of_its_character_set_is_refused() {
        assert_eq!(decoded(b"\xff\xfea\0b", None), Err("it is not UTF-16LE".to_owned()));
        assert_eq!(decoded(b"\xff\xfe\0\xd8a\0", None), Err("it is not UTF-16LE".to_owned()));
        assert_eq!(decoded(b"\xff\xfe\x19\x20\x2a\n", None).as_deref(), Ok("’ਪ"));
        assert!(Charset::named("klingon").is_err());
    }

    /// The text is longer than every internal buffer.
    #[test]
    fn a_long_text_is_decoded_piece_by_piece() {
        let text = "ä€𝄞x".repeat(20_000);
        let bytes: Vec<u8> = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        assert!(decoded(&bytes, Some("utf-16le")) == Ok(text));
    }
}
