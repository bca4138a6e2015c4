//! Splits V8's serialization format into tokens. A token is a tag byte followed by its content.

use std::borrow::Cow;

use super::blink::{self, HostObject};
use crate::format::coding::ByteReader;

/// The tag that precedes each of Blink's own tags.
pub(super) const HOST_TAG: u8 = b'\\';

/// A value without members, or the beginning or end of a container.
pub(super) enum Token<'a> {
    Primitive(Primitive<'a>),
    /// A primitive in an object, such as `new Number(1)`.
    Boxed(Primitive<'a>),
    Date(f64),
    RegExp {
        source: Text<'a>,
        flags: u64,
    },
    Buffer(&'a [u8], Option<View>),
    /// An earlier object. V8 numbers the objects from 0, in the order in which they begin.
    Reference(u64, Option<View>),
    Host(HostObject<'a>),
    /// The tag bytes of an unknown type. The size of its content is not recorded.
    Unknown(&'a [u8]),
    Begin(Container),
    /// Begins a [`Container::Error`].
    Error {
        name: &'static str,
        message: Option<Text<'a>>,
        stack: Option<Text<'a>>,
    },
    /// Ends a container, and gives the number of values in it, including property names.
    End(Container, u64),
}

#[derive(Clone, Copy)]
pub(super) enum Primitive<'a> {
    Null,
    Boolean(bool),
    Number(f64),
    /// The magnitude is little-endian.
    BigInt {
        is_negative: bool,
        magnitude: &'a [u8],
    },
    Text(Text<'a>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Container {
    /// Alternating names and values.
    Object,
    /// This number of elements, and then alternating names and values.
    DenseArray(u64),
    /// An array of this length that is stored like an object.
    SparseArray(u64),
    Map,
    Set,
    /// An optional cause. Older releases put the stack after it, in the form of a boxed string.
    Error,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Text<'a> {
    Latin1(&'a [u8]),
    Utf8(&'a [u8]),
    Utf16(&'a [u8]),
}

impl<'a> Text<'a> {
    pub(super) fn decode(self) -> Cow<'a, str> {
        match self {
            Text::Latin1(bytes) if !bytes.is_ascii() => {
                bytes.iter().copied().map(char::from).collect()
            }
            Text::Latin1(bytes) | Text::Utf8(bytes) => String::from_utf8_lossy(bytes),
            Text::Utf16(bytes) => {
                let units = bytes.as_chunks().0.iter().map(|unit| u16::from_le_bytes(*unit));
                char::decode_utf16(units)
                    .map(|it| it.unwrap_or(char::REPLACEMENT_CHARACTER))
                    .collect()
            }
        }
    }
}

/// The part of a buffer that a typed array or `DataView` covers.
#[derive(Clone, Copy)]
pub(super) struct View {
    offset: usize,
    /// `None` if the view grows with a resizable buffer.
    size: Option<usize>,
    element_size: usize,
}

impl View {
    pub(super) fn slice(self, buffer: &[u8]) -> Option<&[u8]> {
        let rest = buffer.get(self.offset..)?;
        rest.get(..self.size.unwrap_or(rest.len() - rest.len() % self.element_size))
    }
}

/// A cursor over tokens. It stops at the end of the input or at a malformed token.
#[derive(Clone, Copy)]
pub(super) struct Tokens<'a> {
    pub(super) rest: &'a [u8],
    has_view_flags: bool,
    gaps: &'a [usize],
}

impl<'a> Tokens<'a> {
    pub(super) fn new(bytes: &'a [u8], has_view_flags: bool) -> Tokens<'a> {
        Tokens { rest: without_padding(bytes), has_view_flags, gaps: &[] }
    }

    /// Sets the number of bytes to skip after each unknown tag.
    pub(super) fn with_gaps(self, gaps: &'a [usize]) -> Tokens<'a> {
        Tokens { gaps, ..self }
    }

    fn read(&self, reader: &mut ByteReader<'a>) -> Option<Token<'a>> {
        let pairs = |reader: &mut ByteReader<'_>| reader.varint()?.checked_mul(2);
        let number = |number| Token::Primitive(Primitive::Number(number));

        let tag = reader.u8()?;
        Some(match tag {
            b'_' | b'0' | b'-' => Token::Primitive(Primitive::Null),
            b'T' | b'F' => Token::Primitive(Primitive::Boolean(tag == b'T')),
            b'U' => number(u32::try_from(reader.varint()?).ok()?.into()),
            b'I' => {
                let zigzag = u32::try_from(reader.varint()?).ok()?;
                number(((zigzag >> 1) as i32 ^ -((zigzag & 1) as i32)).into())
            }
            b'N' => number(double(reader)?),
            b'Z' => Token::Primitive(big_int(reader)?),
            b'"' | b'S' | b'c' => Token::Primitive(Primitive::Text(text(tag, reader)?)),
            b'y' | b'x' => Token::Boxed(Primitive::Boolean(tag == b'y')),
            b'n' => Token::Boxed(Primitive::Number(double(reader)?)),
            b'z' => Token::Boxed(big_int(reader)?),
            b's' => Token::Boxed(Primitive::Text(tagged_text(reader)?)),
            b'D' => Token::Date(double(reader)?),
            b'R' => Token::RegExp { source: tagged_text(reader)?, flags: reader.varint()? },
            b'B' | b'C' => Token::Buffer(reader.sized(usize::MAX)?, self.view(reader)?),
            b'~' => {
                let size = size(reader)?;
                let _size_max = reader.varint()?;
                Token::Buffer(reader.take(size)?, self.view(reader)?)
            }
            b'^' => Token::Reference(reader.varint()?, self.view(reader)?),
            b'o' => Token::Begin(Container::Object),
            b'{' => Token::End(Container::Object, pairs(reader)?),
            b'A' => Token::Begin(Container::DenseArray(reader.varint()?)),
            b'$' => {
                let count = pairs(reader)?;
                let length = reader.varint()?;
                Token::End(Container::DenseArray(length), count.checked_add(length)?)
            }
            b'a' => Token::Begin(Container::SparseArray(reader.varint()?)),
            b'@' => {
                let count = pairs(reader)?;
                Token::End(Container::SparseArray(reader.varint()?), count)
            }
            b';' => Token::Begin(Container::Map),
            b':' => Token::End(Container::Map, reader.varint().filter(|count| count % 2 == 0)?),
            b'\'' => Token::Begin(Container::Set),
            b',' => Token::End(Container::Set, reader.varint()?),
            b'r' => self.error(reader)?,
            b'.' => Token::End(Container::Error, 0),
            HOST_TAG => match blink::read(reader)? {
                HostObject::Unknown => Token::Unknown(self.rest.get(..2)?),
                known => Token::Host(known),
            },
            // V8 takes its tags from the printable characters.
            _ if tag.is_ascii_graphic() => Token::Unknown(self.rest.get(..1)?),
            _ => return None,
        })
    }

    /// Reads the view that may follow a buffer. The outer `None` means that the view is malformed.
    fn view(&self, reader: &mut ByteReader<'a>) -> Option<Option<View>> {
        const TRACKS_RESIZABLE_BUFFER: u64 = 0b11;
        if self.rest.get(reader.position()) != Some(&b'V') {
            return Some(None);
        }

        let element_size = match reader.array()? {
            [_, b'w' | b'W' | b'h'] => 2,
            [_, b'd' | b'D' | b'f'] => 4,
            [_, b'q' | b'Q' | b'F'] => 8,
            _ => 1,
        };
        let offset = size(reader)?;
        let size = size(reader)?;
        let flags = if self.has_view_flags { reader.varint()? } else { 0 };
        let size = (size > 0 || flags != TRACKS_RESIZABLE_BUFFER).then_some(size);
        Some(Some(View { offset, size, element_size }))
    }

    /// Reads the fields of an error up to its cause or its end.
    fn error(&self, reader: &mut ByteReader<'a>) -> Option<Token<'a>> {
        let mut name = "Error";
        let mut message = None;
        let mut stack = None;
        while *self.rest.get(reader.position())? != b'.' {
            match reader.u8()? {
                b'E' => name = "EvalError",
                b'R' => name = "RangeError",
                b'F' => name = "ReferenceError",
                b'S' => name = "SyntaxError",
                b'T' => name = "TypeError",
                b'U' => name = "URIError",
                b'm' => message = Some(tagged_text(reader)?),
                b's' => stack = Some(tagged_text(reader)?),
                b'c' => break,
                _ => return Some(Token::Unknown(self.rest.get(..1)?)),
            }
        }
        Some(Token::Error { name, message, stack })
    }
}

impl<'a> Iterator for Tokens<'a> {
    type Item = Token<'a>;

    /// Also advances over the bytes of a malformed token, so that the caller can count the work.
    fn next(&mut self) -> Option<Token<'a>> {
        let mut reader = ByteReader::new(self.rest);
        let token = self.read(&mut reader);
        self.rest = without_padding(self.rest.get(reader.position()..)?);
        if let Some(Token::Unknown(_)) = token
            && let Some(gap) = self.gaps.split_off_first()
        {
            self.rest = self.rest.get(*gap..)?;
        }
        token
    }
}

pub(super) fn double(reader: &mut ByteReader<'_>) -> Option<f64> {
    reader.u64().map(f64::from_bits)
}

/// Skips the zero bytes that align a UTF-16 string or fill the end of a value.
fn without_padding(bytes: &[u8]) -> &[u8] {
    &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..]
}

fn size(reader: &mut ByteReader<'_>) -> Option<usize> {
    reader.varint()?.try_into().ok()
}

fn big_int<'a>(reader: &mut ByteReader<'a>) -> Option<Primitive<'a>> {
    let size_and_sign = size(reader)?;
    let magnitude = reader.take(size_and_sign >> 1)?;
    Some(Primitive::BigInt { is_negative: size_and_sign & 1 == 1, magnitude })
}

fn tagged_text<'a>(reader: &mut ByteReader<'a>) -> Option<Text<'a>> {
    let tag = std::iter::from_fn(|| reader.u8()).find(|tag| *tag != 0)?;
    text(tag, reader)
}

fn text<'a>(tag: u8, reader: &mut ByteReader<'a>) -> Option<Text<'a>> {
    match tag {
        b'"' => reader.sized(usize::MAX).map(Text::Latin1),
        b'S' => reader.sized(usize::MAX).map(Text::Utf8),
        b'c' => reader.sized(usize::MAX).filter(|bytes| bytes.len() % 2 == 0).map(Text::Utf16),
        _ => None,
    }
}
