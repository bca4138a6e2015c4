//! Keyspaces: separate sets of keys in one tree.
//!
//! A stored key is a prefix followed by the user key. The prefix is `ff ff` and the keyspace's
//! number. Keys in the default keyspace, number 0, have no prefix unless they begin with `ff ff`
//! themselves. So stored keys sort by keyspace, then by user key.

use std::borrow::Cow;
use std::fmt;
use std::ops::{Bound, RangeBounds};
use std::str::FromStr;

use super::origin::Origin;
use super::range_tombstone::after_prefix;

/// The first two bytes of every keyspace prefix.
const LEAD: [u8; 2] = [0xff; 2];

/// Keyspace numbers from this value on are encoded in four bytes, with the highest bit set. Smaller
/// numbers take one byte.
const WIDE_FROM: u32 = 0x80;
const WIDE: u32 = 1 << 31;

/// The comparator name in the manifest of a store that supports keyspaces. The manifest of an older
/// store records `bytewise` instead. SSTables always record `bytewise`.
pub const STORE_ORDER: &str = "bytewise in keyspaces";

/// The number of a keyspace, which is a named set of keys in a store.
///
/// A number identifies a keyspace in listings and in the change feed. To read and write, use the
/// handle that [`Db::open_keyspace`](crate::Db::open_keyspace) returns.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Keyspace(pub(crate) u32);

impl Keyspace {
    /// The keyspace of keys that are given without a keyspace.
    pub const DEFAULT: Keyspace = Keyspace(0);
    /// The internal keyspace, which holds the store's own metadata.
    pub(crate) const SYSTEM: Keyspace = Keyspace(1);
    /// A placeholder for keyspaces that do not exist. Its number is never assigned.
    pub(crate) const NONEXISTENT: Keyspace = Keyspace(WIDE - 2);

    /// A key in this keyspace.
    #[must_use]
    #[doc(hidden)]
    pub fn key(self, key: impl AsRef<[u8]>) -> StoredKey {
        StoredKey(self.stored(key.as_ref()).into_owned())
    }

    /// Like [`Keyspace::key`], but borrows the key and copies it only if necessary.
    #[must_use]
    #[doc(hidden)]
    pub fn key_ref(self, key: &[u8]) -> KeyRef<'_> {
        KeyRef(self, key)
    }

    /// Checks that `name` is a valid keyspace name. A name like `#7` refers to the keyspace with
    /// that number, if it has lost its name.
    ///
    /// # Errors
    /// Why the name is invalid.
    #[doc(hidden)]
    pub fn check_name(name: &str) -> Result<(), String> {
        if name.starts_with('#') {
            return name.parse::<Keyspace>().map(drop);
        }
        if name.is_empty() || name.len() > NAME_SIZE_MAX || name.contains(char::is_control) {
            let limits = "1 to 255 bytes and no control characters";
            return Err(format!("invalid keyspace name {name:?}: a name must have {limits}"));
        }
        Ok(())
    }

    /// Returns the error for a name like `#7` that selects no keyspace. It is the same whether or not the
    /// number is in use.
    pub(crate) fn number_refusal(name: &str) -> String {
        format!(
            "no keyspace is listed as {name}: a number selects only a keyspace that has lost its name"
        )
    }

    /// Checks that the key's keyspace exists, so that a value may be stored under the key. All
    /// unknown keyspace names map to one placeholder keyspace, which must stay empty.
    #[inline]
    pub(crate) fn check_exists(stored: &[u8]) -> Result<(), &'static str> {
        match Keyspace::split(stored).0 {
            Keyspace::NONEXISTENT => {
                Err("the keyspace does not exist: create it with Db::open_keyspace")
            }
            _ => Ok(()),
        }
    }

    /// Splits a stored key into its keyspace and the user key.
    #[must_use]
    #[inline]
    pub fn split(stored: &[u8]) -> (Keyspace, &[u8]) {
        Keyspace::parse(stored).unwrap_or((Keyspace::DEFAULT, stored))
    }

    /// Like [`Keyspace::split`]; `None` for bytes that [`Keyspace::key`] never produces.
    #[inline]
    pub(crate) fn parse(stored: &[u8]) -> Option<(Keyspace, &[u8])> {
        match stored.strip_prefix(&LEAD) {
            None => Some((Keyspace::DEFAULT, stored)),
            Some([0, key @ ..]) => key.starts_with(&LEAD).then_some((Keyspace::DEFAULT, key)),
            Some([number @ ..0x80, key @ ..]) => Some((Keyspace(u32::from(*number)), key)),
            Some([a, b, c, d, key @ ..]) => {
                let number = u32::from_be_bytes([*a, *b, *c, *d]) & !WIDE;
                (number >= WIDE_FROM).then_some((Keyspace(number), key))
            }
            Some(_) => None,
        }
    }

    /// Shortens a stored key to its keyspace prefix and at most `size` bytes of the user key.
    #[must_use]
    #[doc(hidden)]
    pub fn first_bytes(stored: &[u8], size: usize) -> &[u8] {
        let prefix_size = stored.len() - Keyspace::split(stored).1.len();
        &stored[..prefix_size.saturating_add(size).min(stored.len())]
    }

    /// Converts `to`, the stored end key of a range delete, to a user key. Returns `None` if the
    /// range extends to the end of its keyspace.
    #[must_use]
    #[doc(hidden)]
    pub fn split_end<'k>(from: &[u8], to: &'k [u8]) -> Option<&'k [u8]> {
        let is_open = to.is_empty() || to >= Keyspace::split(from).0.end().as_slice();
        (!is_open).then(|| Keyspace::split(to).1)
    }

    /// Whether this stored key has a keyspace prefix. If so, every greater key also has one.
    #[must_use]
    #[doc(hidden)]
    pub fn has_prefix(stored: &[u8]) -> bool {
        stored >= &LEAD[..]
    }

    fn prefix(self) -> Vec<u8> {
        self.prefixed(&[])
    }

    fn prefixed(self, key: &[u8]) -> Vec<u8> {
        let mut stored = Vec::with_capacity(LEAD.len() + size_of::<u32>() + key.len());
        stored.extend_from_slice(&LEAD);
        match self.0 {
            small @ ..WIDE_FROM => stored.push(small as u8),
            wide => stored.extend_from_slice(&(wide | WIDE).to_be_bytes()),
        }
        stored.extend_from_slice(key);
        stored
    }

    /// The first stored key after this keyspace.
    #[must_use]
    #[doc(hidden)]
    pub fn end(self) -> Vec<u8> {
        after_prefix(&self.prefix()).unwrap_or_default()
    }

    #[inline]
    pub(crate) fn stored(self, key: &[u8]) -> Cow<'_, [u8]> {
        match self {
            Keyspace::DEFAULT if !key.starts_with(&LEAD) => Cow::Borrowed(key),
            _ => Cow::Owned(self.prefixed(key)),
        }
    }
}

/// The name of the default keyspace.
pub const DEFAULT_NAME: &str = "default";

/// The name of the keyspace for a server's own keys.
#[cfg(feature = "cli")]
pub(crate) const SERVER_KEYSPACE: &str = "beach server";

/// The maximum length of a keyspace name, in bytes.
const NAME_SIZE_MAX: usize = 255;

/// Parses `default`, or `#7` for the keyspace with that number. Other names can only be resolved by
/// a store.
impl FromStr for Keyspace {
    type Err = String;

    fn from_str(name: &str) -> Result<Keyspace, String> {
        let number = match name.strip_prefix('#') {
            Some(number) => number.parse().ok(),
            None => (name == DEFAULT_NAME).then_some(0),
        };
        let keyspace = number.map(Keyspace).filter(|it| *it < Keyspace::NONEXISTENT);
        match keyspace {
            Some(Keyspace::SYSTEM) => {
                Err(format!("keyspace {name} is reserved for the store's own metadata"))
            }
            Some(keyspace) => Ok(keyspace),
            None => Err(format!("{name:?} is not a valid keyspace number")),
        }
    }
}

/// Formats the keyspace as its number, such as `#7`. The number still identifies the keyspace if
/// its name is lost.
impl fmt::Display for Keyspace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "#{}", self.0)
    }
}

/// Calls [`Key::prepare_write`] for the bounds of a range.
pub(crate) fn prepare_range_write<K: Key>(range: &impl RangeBounds<K>) {
    for bound in [range.start_bound(), range.end_bound()] {
        if let Bound::Included(key) | Bound::Excluded(key) = bound {
            key.prepare_write();
        }
    }
}

/// A key with its keyspace, in the stored form that the change feed and
/// [`Db::everything`](crate::Db::everything) yield.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StoredKey(Vec<u8>);

impl StoredKey {
    /// Wraps the stored form of a key.
    #[must_use]
    pub fn from_stored(bytes: impl Into<Vec<u8>>) -> StoredKey {
        StoredKey(bytes.into())
    }

    /// Returns the key's stored form.
    #[must_use]
    pub fn into_stored(self) -> Vec<u8> {
        self.0
    }
}

/// Anything that identifies a key: plain bytes for the default keyspace, or a
/// [`HandleKey`](crate::HandleKey) for any keyspace.
pub trait Key {
    /// The key in its stored form.
    fn stored(&self) -> Cow<'_, [u8]>;

    /// The store that this key is limited to, if the key came from a keyspace handle.
    #[doc(hidden)]
    #[inline]
    fn origin(&self) -> Origin {
        Origin::ANY
    }

    /// Gives the key's keyspace a number if it has none. Every write calls this before `stored`.
    #[doc(hidden)]
    #[inline]
    fn prepare_write(&self) {}
}

impl<T: AsRef<[u8]> + ?Sized> Key for T {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        Keyspace::DEFAULT.stored(self.as_ref())
    }
}

impl Key for StoredKey {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        Cow::Borrowed(&self.0)
    }
}

impl Key for &StoredKey {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        Cow::Borrowed(&self.0)
    }
}

/// A borrowed key with its keyspace. Created by [`Keyspace::key_ref`].
#[derive(Clone, Copy, Debug)]
pub struct KeyRef<'k>(Keyspace, &'k [u8]);

impl Key for KeyRef<'_> {
    #[inline]
    fn stored(&self) -> Cow<'_, [u8]> {
        self.0.stored(self.1)
    }
}

/// As a key, a keyspace means its empty key, which is a prefix of all its other keys.
impl Key for Keyspace {
    fn stored(&self) -> Cow<'_, [u8]> {
        Keyspace::stored(*self, &[])
    }
}

/// A range of stored keys within one keyspace.
#[derive(Clone, Debug)]
pub struct KeyBounds {
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    keyspace: Keyspace,
    /// Whether the reader uses stored keys as they are, without adding or stripping a keyspace
    /// prefix.
    is_plain: bool,
    pub(crate) origin: Origin,
}

impl KeyBounds {
    /// All of the default keyspace.
    #[must_use]
    pub fn all() -> KeyBounds {
        KeyBounds::within(Keyspace::DEFAULT, Bound::Unbounded, Bound::Unbounded)
    }

    /// The whole store, across all keyspaces. Keys are read in their stored form.
    #[must_use]
    pub fn everything() -> KeyBounds {
        KeyBounds {
            from: Bound::Unbounded,
            to: Bound::Unbounded,
            keyspace: Keyspace::DEFAULT,
            is_plain: true,
            origin: Origin::ANY,
        }
    }

    /// The keys in a range, limited to the keyspace of the range's first bound. `..` is the whole
    /// default keyspace.
    pub fn range<K: Key, R: RangeBounds<K>>(range: R) -> KeyBounds {
        let owned = |bound: Bound<&K>| bound.map(|key| key.stored().into_owned());
        let from = owned(range.start_bound());
        let to = owned(range.end_bound());
        let keyspace = edge(&from).or(edge(&to)).map(|(key, _)| Keyspace::split(key).0);

        let origin = |bound: Bound<&K>| match bound {
            Bound::Included(key) | Bound::Excluded(key) => key.origin(),
            Bound::Unbounded => Origin::ANY,
        };
        let origin = origin(range.start_bound()).and(origin(range.end_bound()));
        KeyBounds { origin, ..KeyBounds::within(keyspace.unwrap_or_default(), from, to) }
    }

    /// Like [`KeyBounds::range`], except that `..` is the whole store.
    pub fn range_or_everything<K: Key, R: RangeBounds<K>>(range: R) -> KeyBounds {
        match (range.start_bound(), range.end_bound()) {
            (Bound::Unbounded, Bound::Unbounded) => KeyBounds::everything(),
            _ => KeyBounds::range(range),
        }
    }

    /// The keys that begin with `prefix`.
    pub fn prefix(prefix: impl Key) -> KeyBounds {
        let origin = prefix.origin();
        let prefix = prefix.stored();
        let to = after_prefix(&prefix).map_or(Bound::Unbounded, Bound::Excluded);
        let from = Bound::Included(prefix.to_vec());
        KeyBounds { origin, ..KeyBounds::within(Keyspace::split(&prefix).0, from, to) }
    }

    fn within(keyspace: Keyspace, from: Bound<Vec<u8>>, to: Bound<Vec<u8>>) -> KeyBounds {
        let from = match from {
            Bound::Unbounded if keyspace != Keyspace::DEFAULT => Bound::Included(keyspace.prefix()),
            from => from,
        };
        let end = keyspace.end();
        // Rule 18: clamp the upper bound, so that the range never extends into the next keyspace.
        let is_inside = edge(&to).is_some_and(|(to, _)| to < end.as_slice());
        let to = if is_inside { to } else { Bound::Excluded(end) };
        KeyBounds { from, to, keyspace, is_plain: false, origin: Origin::ANY }
    }

    /// Converts the range for a store whose format predates keyspaces.
    #[must_use]
    pub fn plain(self) -> KeyBounds {
        if self.keyspace != Keyspace::DEFAULT {
            // Such a store has only the default keyspace, so the range is empty.
            return KeyBounds { to: Bound::Excluded(Vec::new()), is_plain: true, ..self };
        }
        let plain = |bound: Bound<Vec<u8>>| bound.map(|key| Keyspace::split(&key).1.to_vec());
        let to = match self.to {
            Bound::Excluded(end) if end == self.keyspace.end() => Bound::Unbounded,
            to => plain(to),
        };
        KeyBounds { from: plain(self.from), to, is_plain: true, ..self }
    }

    /// The stored form of a key in this keyspace.
    #[inline]
    pub(crate) fn stored<'k>(&self, key: &'k [u8]) -> Cow<'k, [u8]> {
        if self.is_plain { Cow::Borrowed(key) } else { self.keyspace.stored(key) }
    }

    /// Size of the prefix before the user key.
    #[inline]
    pub(crate) fn prefix_size(&self, stored: &[u8]) -> usize {
        if self.is_plain { 0 } else { stored.len() - Keyspace::split(stored).1.len() }
    }

    /// Converts the range to an inclusive lower bound and an exclusive upper bound. The result may
    /// be slightly wider, because an excluded start key becomes included.
    #[must_use]
    pub fn outer(self) -> (Option<Vec<u8>>, Option<Vec<u8>>) {
        let from = match self.from {
            Bound::Included(key) | Bound::Excluded(key) => Some(key),
            Bound::Unbounded => None,
        };
        let to = match self.to {
            Bound::Included(mut key) => {
                key.push(0);
                Some(key)
            }
            Bound::Excluded(key) => Some(key),
            Bound::Unbounded => None,
        };
        (from, to)
    }

    /// Converts a stored key into a seek target for an iterator over this range. Fails unless the
    /// key is in this range's keyspace or in the default keyspace.
    pub(crate) fn user_key<'k>(&self, stored: &'k [u8]) -> Result<&'k [u8], String> {
        match Keyspace::split(stored) {
            (Keyspace::DEFAULT, key) => Ok(key),
            _ if self.is_plain => Ok(stored),
            (keyspace, key) if keyspace == self.keyspace => Ok(key),
            (keyspace, _) => {
                Err(format!("the key is in keyspace {keyspace}, not in {}", self.keyspace))
            }
        }
    }

    /// Whether the range begins at or before this stored key.
    #[must_use]
    pub fn begins_before(&self, key: &[u8]) -> bool {
        match &self.from {
            Bound::Included(from) => from.as_slice() <= key,
            Bound::Excluded(from) => from.as_slice() < key,
            Bound::Unbounded => true,
        }
    }

    /// Whether the range ends at or after this stored key.
    #[must_use]
    #[inline]
    pub fn ends_after(&self, key: &[u8]) -> bool {
        match &self.to {
            Bound::Included(to) => key <= to.as_slice(),
            // For most keys the first byte decides.
            Bound::Excluded(to) => key.first() < to.first() || key < to.as_slice(),
            Bound::Unbounded => true,
        }
    }

    /// Returns a threshold for a fast check during scans. A key whose first byte is below the
    /// threshold has no keyspace prefix, and is not past the end of the range.
    #[must_use]
    pub fn plain_below(&self) -> u8 {
        self.to().map_or(0xff, |(to, _)| to.first().copied().unwrap_or_default())
    }

    /// The lower bound, if any, and whether it is inclusive.
    #[must_use]
    pub fn from(&self) -> Option<(&[u8], bool)> {
        edge(&self.from)
    }

    /// The upper bound, if any, and whether it is inclusive.
    #[must_use]
    pub fn to(&self) -> Option<(&[u8], bool)> {
        edge(&self.to)
    }
}

fn edge(bound: &Bound<Vec<u8>>) -> Option<(&[u8], bool)> {
    match bound {
        Bound::Included(key) => Some((key, true)),
        Bound::Excluded(key) => Some((key, false)),
        Bound::Unbounded => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns short keys made of edge-case bytes, in keyspaces whose numbers cover both the
    /// one-byte and the four-byte encoding.
    fn all() -> Vec<(Keyspace, Vec<u8>)> {
        let bytes = [0, 1, 0x7f, 0x80, 0xfe, 0xff];
        let mut keys = vec![Vec::new()];
        for _ in 0..3 {
            let longer = |key: &Vec<u8>| bytes.map(|byte| [&key[..], &[byte]].concat());
            keys = keys.iter().flat_map(longer).chain([Vec::new()]).collect();
        }
        let numbers = [0, 1, 2, 0x7f, 0x80, 0x81, 0x100, 0xffff, Keyspace::NONEXISTENT.0];
        let spaces = numbers.into_iter().map(Keyspace);
        let mut all: Vec<_> =
            spaces.flat_map(|it| keys.iter().map(move |key| (it, key.clone()))).collect();
        all.sort();
        all.dedup();
        all
    }

    /// Stored keys round-trip, and sort by keyspace, then by key.
    #[test]
    fn stored_keys_keep_their_order_and_their_keyspace() {
        let stored: Vec<_> = all().into_iter().map(|(it, key)| (it.key(&key).0, it, key)).collect();
        assert!(stored.is_sorted_by(|a, b| a.0 < b.0));
        for (stored, keyspace, key) in &stored {
            assert_eq!(Keyspace::split(stored), (*keyspace, &key[..]));
            assert!(*stored < keyspace.end());
        }
        assert_eq!(Keyspace(2).key("ada").0, b"\xff\xff\x02ada");
        assert_eq!(Keyspace(300).key("ada").0, b"\xff\xff\x80\x00\x01\x2cada");
        assert_eq!("ada".stored(), Cow::Borrowed(b"ada"));
        assert_eq!([0xff, 0xff, 7].stored(), Cow::Borrowed(b"\xff\xff\x00\xff\xff\x07"));
        for strange in
            [&b"\xff\xff"[..], b"\xff\xff\x00a", b"\xff\xff\x80", b"\xff\xff\x80\0\0\x05"]
        {
            assert_eq!(Keyspace::parse(strange), None, "{strange:?}");
        }
    }

    /// Checks ranges and prefixes against every key: a range contains exactly the keys of its own
    /// keyspace that lie between its bounds.
    #[test]
    fn a_range_stays_in_its_keyspace() {
        let all = all();
        let holds = |bounds: &KeyBounds, (keyspace, key): &(Keyspace, Vec<u8>)| {
            let stored = keyspace.key(key).0;
            bounds.begins_before(&stored) && bounds.ends_after(&stored)
        };
        for (keyspace, key) in all.iter().step_by(7) {
            let prefix = KeyBounds::prefix(keyspace.key(key));
            let from = KeyBounds::range(keyspace.key(key)..);
            let to = KeyBounds::range(..=keyspace.key(key));
            for other in &all {
                let is_here = other.0 == *keyspace;
                assert_eq!(holds(&prefix, other), is_here && other.1.starts_with(key), "{other:?}");
                assert_eq!(holds(&from, other), is_here && other.1 >= *key, "{other:?} {key:?}");
                assert_eq!(holds(&to, other), is_here && other.1 <= *key, "{other:?} {key:?}");
            }
        }
        assert!(all.iter().all(|it| holds(&KeyBounds::all(), it) == (it.0 == Keyspace::DEFAULT)));
        assert!(all.iter().all(|it| holds(&KeyBounds::everything(), it)));
        assert!(all.iter().all(|it| holds(&KeyBounds::prefix(it.0), it)));
    }
}
