//! Attributes of a value: an expiry time, and a tag byte for the caller's own use.
//!
//! An entry with attributes has the kind [`ValueKind::PutWith`]. Its stored value begins with the
//! tag (1 byte) and the expiry time (8 bytes, little-endian; all ones if there is none).

use std::borrow::Cow;

use serde::Serialize;

use super::coding::ByteReader;
use crate::types::ValueKind;

/// Size of the encoded attributes, in bytes.
pub const ATTRIBUTES_SIZE: usize = 9;

/// A value's expiry time and tag. By default it has neither.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize)]
#[doc(alias("ttl", "expiry"))]
pub struct Attributes {
    /// The expiry time, in milliseconds since 1970. From then on the key is absent.
    pub expires_ms: Option<u64>,
    /// A byte for the caller's own use; 0 means none.
    #[serde(serialize_with = "no_zero")]
    pub tag: u8,
}

fn no_zero<S: serde::Serializer>(tag: &u8, serializer: S) -> Result<S::Ok, S::Error> {
    (*tag > 0).then_some(tag).serialize(serializer)
}

impl Attributes {
    /// Returns the attributes of a value that expires at `at_ms`, in milliseconds since 1970 by the
    /// store's clock. To set a TTL instead, see [`Db::expiring_in`](crate::Db::expiring_in).
    #[must_use]
    pub fn expiring(at_ms: u64) -> Attributes {
        Attributes { expires_ms: Some(at_ms), tag: 0 }
    }

    pub(crate) fn expiring_after(now_ms: u64, lifetime_ms: u128) -> Attributes {
        let lifetime_ms = u64::try_from(lifetime_ms).unwrap_or(u64::MAX);
        Attributes::expiring(now_ms.saturating_add(lifetime_ms))
    }

    /// Whether the value has expired at the time `at_ms`.
    #[must_use]
    #[inline]
    pub fn is_expired(self, at_ms: u64) -> bool {
        self.expires_ms.is_some_and(|expires| expires <= at_ms)
    }

    /// The entry kind and the stored value for a value with these attributes.
    #[must_use]
    #[doc(hidden)]
    pub fn stored(self, value: &[u8]) -> (ValueKind, Cow<'_, [u8]>) {
        if self == Attributes::default() {
            return (ValueKind::Put, Cow::Borrowed(value));
        }
        (ValueKind::PutWith, Cow::Owned(self.before(value)))
    }

    /// The stored value with these attributes in front, even if they are the defaults.
    #[must_use]
    #[doc(hidden)]
    pub fn before(self, value: &[u8]) -> Vec<u8> {
        let expiry = self.expires_ms.unwrap_or(u64::MAX).to_le_bytes();
        [&[self.tag], &expiry[..], value].concat()
    }

    /// Splits a stored value into attributes and value; `None` if it is too short for its kind.
    #[must_use]
    #[inline]
    pub fn split(kind: ValueKind, stored: &[u8]) -> Option<(Attributes, &[u8])> {
        match kind {
            ValueKind::PutWith => {
                let mut reader = ByteReader::new(stored);
                let tag = reader.u8()?;
                let expiry = reader.u64()?;
                let expires_ms = (expiry < u64::MAX).then_some(expiry);
                Some((Attributes { expires_ms, tag }, &stored[ATTRIBUTES_SIZE..]))
            }
            ValueKind::Put | ValueKind::Delete | ValueKind::DeleteRange => {
                Some((Attributes::default(), stored))
            }
        }
    }

    /// Like [`Attributes::split`], for a stored value that is known to be valid.
    #[must_use]
    #[inline]
    #[doc(hidden)]
    pub fn of(kind: ValueKind, stored: &[u8]) -> (Attributes, &[u8]) {
        Attributes::split(kind, stored).unwrap_or((Attributes::default(), stored))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn attributes_round_trip_and_a_plain_value_stays_as_it_is() {
        for (expires_ms, tag) in [(Some(0), 0), (Some(1 << 40), 7), (None, 255)] {
            let attributes = Attributes { expires_ms, tag };
            let (kind, stored) = attributes.stored(b"low");
            assert_eq!(Attributes::split(kind, &stored), Some((attributes, &b"low"[..])));
            assert_eq!((kind, stored.len()), (ValueKind::PutWith, ATTRIBUTES_SIZE + 3));
            assert_eq!(Attributes::split(kind, &stored[..8]), None);
        }
        let plain = Attributes::default().stored(b"low");
        assert_eq!(plain, (ValueKind::Put, Cow::Borrowed(&b"low"[..])));
        let at = Attributes::expiring(10);
        assert!(
            !at.is_expired(9) && at.is_expired(10) && !Attributes::default().is_expired(u64::MAX)
        );
    }
}
