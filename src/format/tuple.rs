#![doc = include_str!("../../docs/formats/typed-keys.md")]

const BYTES: u8 = 0x01;
const STRING: u8 = 0x02;
const NESTED: u8 = 0x05;
/// The type code of a negative integer with more than [`SHORT_SIZE_MAX`] bytes.
const LONG_NEGATIVE: u8 = 0x0b;
/// The type code of 0. The code of another short integer differs from it by the number of bytes.
const ZERO: u8 = 0x14;
/// The type code of a positive integer with more than [`SHORT_SIZE_MAX`] bytes.
const LONG_POSITIVE: u8 = 0x1d;
const SHORT_SIZE_MAX: u8 = 8;

/// Ends a string, a byte string or a nested tuple.
const END: u8 = 0x00;

/// Follows a zero byte that belongs to a string. It is greater than every type code, so a prefix
/// followed by this byte is also the exclusive end of the keys that begin with those elements.
pub(crate) const ESCAPE: u8 = 0xff;

/// The maximum nesting depth that [`elements`] decodes.
const DEPTH_MAX: usize = 32;

/// Collects the encoding of a typed key; see [`EncodeKey`](crate::EncodeKey).
#[derive(Debug, Default)]
pub struct KeyWriter {
    bytes: Vec<u8>,
    is_in_tuple: bool,
}

impl KeyWriter {
    pub(crate) fn into_bytes(self) -> Vec<u8> {
        self.bytes
    }

    pub(crate) fn integer(&mut self, is_negative: bool, magnitude: u128) {
        let size = 16 - (magnitude.leading_zeros() / 8) as u8;
        match (is_negative, size <= SHORT_SIZE_MAX) {
            (false, true) => self.bytes.push(ZERO + size),
            (true, true) => self.bytes.push(ZERO - size),
            (false, false) => self.bytes.extend([LONG_POSITIVE, size]),
            (true, false) => self.bytes.extend([LONG_NEGATIVE, !size]),
        }
        let digits = if is_negative { !magnitude } else { magnitude }.to_be_bytes();
        self.bytes.extend_from_slice(&digits[16 - usize::from(size)..]);
    }

    pub(crate) fn string(&mut self, text: &str) {
        self.escaped(STRING, text.as_bytes());
    }

    pub(crate) fn bytes(&mut self, bytes: &[u8]) {
        self.escaped(BYTES, bytes);
    }

    fn escaped(&mut self, code: u8, bytes: &[u8]) {
        // The extra room is for a following integer, which is the most common second element.
        self.bytes.reserve(bytes.len() + 16);
        self.bytes.push(code);
        for part in bytes.split_inclusive(|byte| *byte == END) {
            self.bytes.extend_from_slice(part);
            if part.ends_with(&[END]) {
                self.bytes.push(ESCAPE);
            }
        }
        self.bytes.push(END);
    }

    /// Writes a tuple whose elements `write` adds. Only a tuple inside another one has delimiters.
    pub(crate) fn tuple(&mut self, write: impl FnOnce(&mut KeyWriter)) {
        let is_nested = std::mem::replace(&mut self.is_in_tuple, true);
        if is_nested {
            self.bytes.push(NESTED);
        }
        write(self);
        if is_nested {
            self.bytes.push(END);
        }
        self.is_in_tuple = is_nested;
    }
}

/// Reads the encoding of a typed key; see [`TypedKey`](crate::TypedKey).
#[derive(Debug)]
pub struct KeyReader<'k> {
    rest: &'k [u8],
    is_in_tuple: bool,
}

impl<'k> KeyReader<'k> {
    /// Decodes `key` with `read`, which must consume all of it.
    pub(crate) fn read_all<T>(
        key: &'k [u8],
        read: impl FnOnce(&mut KeyReader<'k>) -> Option<T>,
    ) -> Option<T> {
        let mut reader = KeyReader { rest: key, is_in_tuple: false };
        let value = read(&mut reader)?;
        reader.rest.is_empty().then_some(value)
    }

    /// Returns whether the integer is negative, and its magnitude.
    pub(crate) fn integer(&mut self) -> Option<(bool, u128)> {
        let code = *self.rest.split_off_first()?;
        let (size, is_long) = match code {
            LONG_POSITIVE => (*self.rest.split_off_first()?, true),
            LONG_NEGATIVE => (!*self.rest.split_off_first()?, true),
            _ => (code.abs_diff(ZERO), false),
        };
        if size > 16 || is_long != (size > SHORT_SIZE_MAX) {
            return None;
        }

        let flip = if code < ZERO { 0xff } else { 0 };
        let digits = self.rest.split_off(..usize::from(size))?;
        // A leading zero would give one number two encodings.
        let is_shortest = digits.first() != Some(&flip);
        let magnitude = digits.iter().fold(0, |sum, digit| sum << 8 | u128::from(digit ^ flip));
        is_shortest.then_some((code < ZERO, magnitude))
    }

    pub(crate) fn string(&mut self) -> Option<String> {
        String::from_utf8(self.escaped(STRING)?).ok()
    }

    pub(crate) fn bytes(&mut self) -> Option<Vec<u8>> {
        self.escaped(BYTES)
    }

    fn escaped(&mut self, code: u8) -> Option<Vec<u8>> {
        self.skip(code)?;
        let mut bytes = Vec::new();
        loop {
            let size = self.rest.iter().position(|byte| *byte == END)?;
            bytes.extend_from_slice(&self.rest.split_off(..=size)?[..size]);
            if self.skip(ESCAPE).is_none() {
                return Some(bytes);
            }
            bytes.push(END);
        }
    }

    /// Reads a tuple whose elements `read` consumes.
    pub(crate) fn tuple<T>(&mut self, read: impl FnOnce(&mut Self) -> Option<T>) -> Option<T> {
        let is_nested = std::mem::replace(&mut self.is_in_tuple, true);
        if is_nested {
            self.skip(NESTED)?;
        }
        let tuple = read(self)?;
        if is_nested {
            self.skip(END)?;
        }
        self.is_in_tuple = is_nested;
        Some(tuple)
    }

    /// Consumes the next byte if it is `byte`.
    fn skip(&mut self, byte: u8) -> Option<()> {
        self.rest = self.rest.strip_prefix(&[byte])?;
        Some(())
    }

    fn elements(&mut self, depth: usize) -> Option<Vec<Element>> {
        let mut elements = Vec::new();
        while let Some(&code) = self.rest.first().filter(|code| **code != END) {
            elements.push(match code {
                BYTES => Element::Bytes(self.bytes()?),
                STRING => Element::String(self.string()?),
                NESTED if depth < DEPTH_MAX => {
                    Element::Tuple(self.tuple(|reader| reader.elements(depth + 1))?)
                }
                _ => {
                    let (is_negative, magnitude) = self.integer()?;
                    Element::Integer { is_negative, magnitude }
                }
            });
        }
        (!elements.is_empty()).then_some(elements)
    }
}

/// One element of a typed key, decoded without knowing the key's Rust type.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Element {
    /// An integer of any width.
    Integer {
        /// Whether the integer is below 0.
        is_negative: bool,
        /// The absolute value.
        magnitude: u128,
    },
    /// A string.
    String(String),
    /// A byte string.
    Bytes(Vec<u8>),
    /// A tuple inside another tuple.
    Tuple(Vec<Element>),
}

/// Decodes any typed key into its elements. Returns `None` if the bytes are not a typed key.
#[must_use]
pub fn elements(key: &[u8]) -> Option<Vec<Element>> {
    KeyReader::read_all(key, |reader| reader.tuple(|reader| reader.elements(0)))
}
