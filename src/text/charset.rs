//! Converts text files from other programs to UTF-8 with lines that end in a line feed.
//!
//! Notepad and `PowerShell` begin a file with a byte order mark or write UTF-16. Spreadsheets use
//! the character set of their locale, and some end lines with a carriage return alone. All other
//! bytes pass through unchanged.

use std::io::{self, BufRead, BufReader, Read};

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16LE};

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

/// Returns a reader that converts `input` from `charset` (UTF-8 by default) to UTF-8. A byte order
/// mark overrides `charset`.
pub(crate) fn utf8(
    mut input: Box<dyn BufRead>,
    charset: Option<Charset>,
) -> io::Result<Box<dyn BufRead>> {
    let mut encoding = charset.map_or(UTF_8, |charset| charset.0);
    if let Some((marked, mark_size)) = Encoding::for_bom(input.fill_buf()?) {
        encoding = marked;
        input.consume(mark_size);
    }
    if encoding != UTF_8 {
        let decoder = encoding.new_decoder_without_bom_handling();
        input = Box::new(Transcoded {
            input,
            encoding,
            decoder,
            text: Vec::new(),
            at: 0,
            is_over: false,
            last: [0; 4],
        });
    }

    // The first line end shows which convention the file uses.
    let head = input.fill_buf()?;
    let first_end = head.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
    Ok(match first_end.map(|end| &head[end..]).unwrap_or_default() {
        // Python's csv module ends lines with CR CR LF on Windows, unless the file was opened with
        // `newline=""`.
        [b'\r', b'\r', b'\n', ..] => Box::new(BufReader::new(WithoutReturns(input))),
        [b'\r', next, ..] if *next != b'\n' => Box::new(BufReader::new(LineFeeds(input))),
        _ => input,
    })
}

/// Reads all of `input` and converts it to UTF-8.
#[cfg(all(feature = "server", unix))]
pub(crate) fn read(input: impl Read + 'static) -> io::Result<String> {
    io::read_to_string(utf8(Box::new(BufReader::new(input)), None)?)
}

/// A reader that converts to UTF-8, and fails on input that is invalid in its character set.
struct Transcoded {
    input: Box<dyn BufRead>,
    encoding: &'static Encoding,
    decoder: Decoder,
    text: Vec<u8>,
    /// The number of bytes of `text` that have been consumed.
    at: usize,
    is_over: bool,
    /// The last bytes of the input so far.
    last: [u8; 4],
}

impl BufRead for Transcoded {
    fn fill_buf(&mut self) -> io::Result<&[u8]> {
        while self.at == self.text.len() && !self.is_over {
            let bytes = self.input.fill_buf()?;
            let is_last = bytes.is_empty();
            self.text.resize(CHUNK_SIZE, 0);
            let (result, read, written) =
                self.decoder.decode_to_utf8_without_replacement(bytes, &mut self.text, is_last);
            for byte in &bytes[read.saturating_sub(self.last.len())..read] {
                self.last.rotate_left(1);
                self.last[3] = *byte;
            }
            self.input.consume(read);
            self.text.truncate(written);
            self.at = 0;

            if matches!(result, DecoderResult::Malformed(..)) {
                let what = format!("it is not {}", self.encoding.name());
                return Err(io::Error::new(io::ErrorKind::InvalidData, what));
            }
            // Detect a UTF-8 line appended to a UTF-16 file, which would decode to Chinese
            // characters. Such a line ends in the byte 0x0a. Real UTF-16LE text ends in this byte
            // only if its last character is Gurmukhi. To allow such text, report no error if the
            // character before the last is Gurmukhi or Latin-1.
            if is_last
                && self.encoding == UTF_16LE
                && matches!(self.last, [_, 1..=9 | 11.., _, b'\n'])
            {
                let what = "it ends with UTF-8 text that was appended to UTF-16";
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

impl Read for Transcoded {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let size = self.fill_buf()?.read(out)?;
        self.consume(size);
        Ok(size)
    }
}

/// Turns carriage returns into line feeds.
struct LineFeeds(Box<dyn BufRead>);

impl Read for LineFeeds {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        let size = self.0.read(out)?;
        for byte in &mut out[..size] {
            if *byte == b'\r' {
                *byte = b'\n';
            }
        }
        Ok(size)
    }
}

/// Leaves out all carriage returns.
struct WithoutReturns(Box<dyn BufRead>);

impl Read for WithoutReturns {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        while self.0.fill_buf()?.starts_with(b"\r") {
            self.0.consume(1);
        }
        let bytes = self.0.fill_buf()?;
        let wanted = &bytes[..bytes.len().min(out.len())];
        let mut before = wanted.split(|byte| *byte == b'\r').next().unwrap_or_default();
        let size = before.read(out)?;
        self.0.consume(size);
        Ok(size)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn decoded(bytes: &[u8], charset: Option<&str>) -> Result<String, String> {
        let charset = charset.map(Charset::named).transpose()?;
        let input = Box::new(io::Cursor::new(bytes.to_vec()));
        utf8(input, charset).and_then(io::read_to_string).map_err(|error| error.to_string())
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
        assert_eq!(decoded(b"a\rb\r", None).as_deref(), Ok("a\nb\n"));
        assert_eq!(decoded(b"a\nb\rc\n", None).as_deref(), Ok("a\nb\rc\n"));
        assert_eq!(decoded(b"a\r\r\n\"b\r\nc\"\r\r\n", None).as_deref(), Ok("a\n\"b\nc\"\n"));
        assert_eq!(decoded(b"", Some("utf-16")).as_deref(), Ok(""));
    }

    /// Invalid input is an error, because a replacement character would silently change the text.
    #[test]
    fn what_is_not_of_its_character_set_is_refused() {
        assert_eq!(decoded(b"\xff\xfea\0b", None), Err("it is not UTF-16LE".to_owned()));
        assert_eq!(decoded(b"\xff\xfe\0\xd8a\0", None), Err("it is not UTF-16LE".to_owned()));
        assert!(
            decoded(b"\xff\xfea\0\n\x002,Bob\n", None).is_err_and(|why| why.contains("appended"))
        );
        assert_eq!(decoded(b"\xff\xfe,\0\x2a\n\x70\n", None).as_deref(), Ok(",ਪੰ"));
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
