//! Formats keys and values, according to `--enc`, `--decode` and `--decode-keys`.

mod browser_storage;

use std::collections::BTreeMap;

use serde_json::value::RawValue;

use crate::Keyspace;
use crate::cli::{ByteString, Common, Decoder, Encoding, KeyFields, ValueDecoder};
use crate::text::encode::printable;
use browser_storage::RowDecoding;

/// How a command shows keys and values.
#[derive(Default)]
pub(crate) struct DataFormat {
    options: Common,
    /// The names of keyspaces, if the command has looked them up.
    pub(crate) keyspaces: BTreeMap<Keyspace, String>,
    /// The names of keyspaces in a dump that shows them by number.
    pub(crate) legend: BTreeMap<Keyspace, String>,
    rows: RowDecoding,
}

impl DataFormat {
    pub(super) fn new(options: &Common) -> DataFormat {
        DataFormat { options: options.clone(), ..DataFormat::default() }
    }

    /// The encoding of keys and values in text output.
    pub(crate) fn encoding(&self) -> Encoding {
        self.options.enc.unwrap_or_default()
    }

    /// Encodes bytes for text output.
    pub(crate) fn encode(&self, bytes: &[u8]) -> String {
        self.encoding().encode(bytes)
    }

    /// Formats a value for text output: decoded if `--decode` applies, and otherwise in the output
    /// encoding.
    pub(crate) fn value(&self, bytes: &[u8]) -> String {
        let decoded = self.options.decode.and_then(|it| it.show(bytes));
        decoded.unwrap_or_else(|| self.encode(bytes))
    }

    /// Formats a user key for text output: decoded if a key decoder applies, and otherwise in the
    /// output encoding.
    pub(crate) fn user_key(&self, bytes: &[u8]) -> String {
        let decoded = self.key_decoder().and_then(|it| it.show(bytes));
        decoded.unwrap_or_else(|| self.encode(bytes))
    }

    /// Formats a user key for a terminal view. Without `--enc`, a key that is mostly binary is
    /// written like `x'00ff'`.
    pub(crate) fn compact_user_key(&self, bytes: &[u8]) -> String {
        let decoded = self.key_decoder().and_then(|it| it.show(bytes));
        decoded.unwrap_or_else(|| match self.options.enc {
            Some(encoding) => encoding.encode(bytes),
            None => compact(bytes),
        })
    }

    /// Like [`DataFormat::key`], but for a terminal view.
    pub(crate) fn compact_key(&self, stored: &[u8]) -> String {
        let KeyFields { keyspace, key, .. } = self.key_fields(stored);
        with_keyspace(keyspace, self.compact_user_key(key.0))
    }

    /// Appends the result of [`DataFormat::compact_user_key`] to `line`. A plain text key needs no
    /// allocation.
    pub(crate) fn compact_user_key_into(&self, line: &mut Vec<u8>, key: &[u8]) {
        let is_plain = key.iter().all(|byte| matches!(byte, b' '..=b'[' | b']'..=b'~'));
        if is_plain
            && !key.starts_with(b"x'")
            && self.options.enc.is_none()
            && self.key_decoder().is_none()
        {
            return line.extend_from_slice(key);
        }
        line.extend_from_slice(self.compact_user_key(key).as_bytes());
    }

    /// Appends the result of [`DataFormat::compact_key`] to `line`.
    pub(crate) fn compact_key_into(&self, line: &mut Vec<u8>, keyspace: Keyspace, key: &[u8]) {
        let start = line.len();
        let name = self.keyspaces.get(&keyspace).filter(|name| !name.contains(['\\', ']']));
        if keyspace != Keyspace::DEFAULT
            && let Some(name) = name
        {
            line.push(b'[');
            line.extend_from_slice(name.as_bytes());
            line.extend_from_slice(b"] ");
            return self.compact_user_key_into(line, key);
        }

        self.compact_user_key_into(line, key);
        if keyspace != Keyspace::DEFAULT || line.get(start) == Some(&b'[') {
            line.truncate(start);
            line.extend_from_slice(self.compact_key(&keyspace.stored(key)).as_bytes());
        }
    }

    /// Appends the result of [`DataFormat::value`] to `line`. Allocates only if a decoder is set.
    pub(crate) fn value_into(&self, line: &mut Vec<u8>, value: &[u8]) {
        match self.options.decode {
            None => self.encoding().encode_into(line, value),
            Some(_) => line.extend_from_slice(printable(&self.value(value)).as_bytes()),
        }
    }

    /// Appends the result of [`DataFormat::user_key`] to `line`.
    pub(crate) fn user_key_into(&self, line: &mut Vec<u8>, key: &[u8]) {
        match self.key_decoder() {
            None => self.encoding().encode_into(line, key),
            Some(_) => line.extend_from_slice(printable(&self.user_key(key)).as_bytes()),
        }
    }

    /// The decoded value for JSON output, if `--decode` was given and applies.
    pub(crate) fn decoded(&self, value: &[u8]) -> Option<Box<RawValue>> {
        self.options.decode?.decode(value)
    }

    /// Returns the decoded user key for JSON output, if a key decoder is set and applies.
    pub(crate) fn decoded_key(&self, key: &[u8]) -> Option<Box<RawValue>> {
        self.key_decoder()?.decode(key)
    }

    pub(crate) fn key_decoder(&self) -> Option<Decoder> {
        self.options.key_decoder()
    }

    /// Splits a stored key into its user key and its keyspace name, in the form that `--in`
    /// accepts. The default keyspace is omitted.
    pub(crate) fn key_fields<'a>(&self, stored: &'a [u8]) -> KeyFields<'a> {
        let (keyspace, key) = Keyspace::split(stored);
        self.user_key_fields(keyspace, key)
    }

    /// Like [`DataFormat::key_fields`], for a key that is split already.
    #[inline]
    pub(crate) fn user_key_fields<'a>(&self, keyspace: Keyspace, key: &'a [u8]) -> KeyFields<'a> {
        if keyspace == Keyspace::DEFAULT {
            return KeyFields { keyspace: None, keyspace_name: None, key: ByteString(key) };
        }
        let name = self.keyspaces.get(&keyspace).cloned().unwrap_or_else(|| keyspace.to_string());
        let keyspace_name = self.legend.get(&keyspace).cloned();
        KeyFields { keyspace: Some(name), keyspace_name, key: ByteString(key) }
    }

    /// Formats a stored key for text output: `[users] ada`, or `ada` in the default keyspace.
    /// Brackets in the key or keyspace name are escaped where they would be ambiguous.
    pub(crate) fn key(&self, stored: &[u8]) -> String {
        let KeyFields { keyspace, key, .. } = self.key_fields(stored);
        with_keyspace(keyspace, self.user_key(key.0))
    }
}

impl Common {
    pub(crate) fn key_decoder(&self) -> Option<Decoder> {
        let chromium = Decoder::Value(ValueDecoder::Chromium);
        let given = self.decode_keys.or(self.decode.filter(|it| *it == chromium))?;
        Some(if given == chromium { Decoder::BrowserKey } else { given })
    }

    /// Whether a key on the command line may be the decoded form of a stored key.
    pub(crate) fn takes_listed_keys(&self) -> bool {
        self.key_decoder().is_some() && self.enc.unwrap_or_default() == Encoding::Escape
    }
}

fn with_keyspace(keyspace: Option<String>, key: String) -> String {
    match (keyspace, key.strip_prefix('[')) {
        (Some(name), _) => format!("[{}] {key}", name.replace('\\', r"\\").replace(']', r"\x5d")),
        (None, Some(rest)) if rest.contains("] ") => format!(r"\x5b{rest}"),
        (None, _) => key,
    }
}

/// Returns the escaped or the hexadecimal form of a key, whichever is shorter.
fn compact(bytes: &[u8]) -> String {
    let text = Encoding::Escape.encode(bytes);
    if text.len() > 2 * bytes.len() + "x''".len() {
        return format!("x'{}'", Encoding::Hex.encode(bytes));
    }
    // A text key must not look like the hexadecimal form of another key.
    match text.strip_prefix("x'") {
        Some(rest) if rest.ends_with('\'') => format!(r"\x78'{rest}"),
        _ => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_mostly_binary_key_is_hexadecimal() {
        assert_eq!(compact(&[0, 0, 0, 17]), "x'00000011'");
        assert_eq!(compact(b"user\0ada"), r"user\x00ada");
        assert_eq!(compact("東京".as_bytes()), "東京");
        assert_eq!(compact(b"x'00000011'"), r"\x78'00000011'");
    }
}
