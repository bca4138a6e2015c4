//! [`TypedKeyspace`], which encodes keys and values and passes them to a [`KeyspaceHandle`].

use std::any::type_name;
use std::fmt;
use std::marker::PhantomData;
use std::ops::Bound;
use std::time::Duration;

use super::handle::KeyspaceHandle;
use super::iter::{FromPair, KeyspaceIter};
use super::key::{HandleKey, KeyRange};
use super::typed_key::{EncodeKey, KeyPrefix, TypedKey};
use super::typed_value::TypedValue;
use super::writes::Writable;
use crate::engine::{Db, Readable, Transaction, Value, WriteFuture};
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::types::SeqNo;

/// A keyspace with keys of type `K` and values of type `V`. The keys sort as `K` does.
///
/// **The store does not record the types**, so always open a keyspace with the same ones. A pair
/// that cannot be decoded gives [`Error::Codec`]. A wrong type can still go unnoticed, because the
/// bytes of a number, for example, may also be a valid string.
///
/// Otherwise each method behaves and fails like the method of
/// [`KeyspaceHandle`] with the same name.
///
/// ```
/// # fn main() -> beachdb::Result<()> {
/// let db = beachdb::Db::in_memory()?;
/// let readings = db.open_keyspace("readings")?.typed::<(String, i64), u64>();
/// readings.put(("tide", 10), &21)?;
/// readings.put(("tide", -5), &17)?;
/// readings.put(("wind", 0), &3)?;
///
/// let latest = readings.prefix(("tide",)).next_back().transpose()?;
/// assert_eq!(latest, Some((("tide".to_owned(), 10), 21)));
/// # Ok(()) }
/// ```
#[doc(alias("TableDefinition", "typed table"))]
pub struct TypedKeyspace<K, V, S = Db> {
    raw: KeyspaceHandle<S>,
    /// A function pointer, so that the handle is `Send` and `Sync` whatever `K` and `V` are.
    types: PhantomData<fn() -> (K, V)>,
}

/// # Typed keys and values
impl<S> KeyspaceHandle<S> {
    /// Converts this handle to one with typed keys and values.
    #[must_use]
    pub fn typed<K: TypedKey, V: TypedValue>(self) -> TypedKeyspace<K, V, S> {
        TypedKeyspace { raw: self, types: PhantomData }
    }
}

/// # Snapshots, batches and transactions
impl<K: TypedKey, V: TypedValue, S> TypedKeyspace<K, V, S> {
    /// The same keyspace with keys and values as bytes.
    #[must_use]
    pub fn raw(&self) -> &KeyspaceHandle<S> {
        &self.raw
    }

    /// Returns the encoded key, for the methods that accept bytes.
    #[must_use]
    pub fn key(&self, key: impl EncodeKey<K>) -> HandleKey {
        self.raw.binding.key(key.to_key_bytes())
    }

    /// Returns this keyspace as a snapshot, a transaction or the store sees it.
    pub fn at<'v, R: Readable>(&self, view: &'v R) -> TypedKeyspace<K, V, &'v R> {
        self.raw.at(view).typed()
    }

    /// Returns this keyspace as a part of a transaction or a batch, which receives its writes.
    pub fn within<'w, W: Writable>(&self, writes: &'w mut W) -> TypedKeyspace<K, V, &'w mut W> {
        self.raw.within(writes).typed()
    }
}

/// # Reading
///
/// These reads work in the store, at a snapshot and in a transaction.
impl<K: TypedKey, V: TypedValue, S: Readable> TypedKeyspace<K, V, S> {
    /// Returns the value of `key`, or `None` if the key is absent.
    pub fn get(&self, key: impl EncodeKey<K>) -> Result<Option<V>> {
        let key = key.to_key_bytes();
        let Some(value) = self.raw.get(&key)? else { return Ok(None) };
        decode_value(&key, &value).map(Some)
    }

    /// Returns the expiry time and tag of `key`, or `None` if the key is absent. The value is not
    /// decoded.
    #[doc(alias("ttl", "expiry"))]
    pub fn attributes(&self, key: impl EncodeKey<K>) -> Result<Option<Attributes>> {
        let value = self.raw.get(key.to_key_bytes())?;
        Ok(value.as_ref().map(Value::attributes))
    }

    /// Returns whether `key` has a value.
    pub fn contains_key(&self, key: impl EncodeKey<K>) -> Result<bool> {
        self.raw.contains_key(key.to_key_bytes())
    }

    /// Every pair in key order.
    pub fn iter(&self) -> KeyspaceIter<(K, V)> {
        self.range(..)
    }

    /// The pairs with a key in `range`.
    pub fn range(&self, range: impl KeyRange<Key: EncodeKey<K>>) -> KeyspaceIter<(K, V)> {
        self.raw.range(encode_range(&range)).converted()
    }

    /// The pairs whose key has this prefix. A string matches every key that begins with it. A tuple
    /// matches whole elements, so `("tide",)` does not match a key that begins with `"tide2"`.
    pub fn prefix(&self, prefix: impl KeyPrefix<K>) -> KeyspaceIter<(K, V)> {
        self.raw.range(prefix.to_prefix_range()).converted()
    }

    /// Like `range`, with prefixes as bounds. For keys of type `(u64, String)`, `..=(7,)` selects
    /// every key whose first element is at most 7.
    pub fn prefix_range(&self, range: impl KeyRange<Key: KeyPrefix<K>>) -> KeyspaceIter<(K, V)> {
        self.raw.range(encode_prefix_range(&range)).converted()
    }

    /// Every key in order. The values are not decoded.
    pub fn keys(&self) -> KeyspaceIter<K, true> {
        self.raw.iter().converted()
    }

    /// Returns the pair with the smallest key.
    pub fn first(&self) -> Result<Option<(K, V)>> {
        self.iter().next().transpose()
    }

    /// Returns the pair with the greatest key.
    pub fn last(&self) -> Result<Option<(K, V)>> {
        self.iter().next_back().transpose()
    }

    /// Counts the keys exactly, by reading the whole keyspace.
    pub fn len(&self) -> Result<usize> {
        self.raw.len()
    }

    /// Returns whether the keyspace has no key.
    pub fn is_empty(&self) -> Result<bool> {
        self.raw.is_empty()
    }
}

/// # Special reads and TTLs
impl<K: TypedKey, V: TypedValue> TypedKeyspace<K, V> {
    /// Returns the values of `keys` from one snapshot, in the same order.
    pub fn multi_get<Q: EncodeKey<K>>(
        &self,
        keys: impl IntoIterator<Item = Q>,
    ) -> Result<Vec<Option<V>>> {
        let keys: Vec<_> = keys.into_iter().map(|key| key.to_key_bytes()).collect();
        let mut values = Vec::with_capacity(keys.len());
        for (key, stored) in keys.iter().zip(self.raw.multi_get(&keys)?) {
            match stored {
                Some(stored) => values.push(Some(decode_value(key, &stored)?)),
                None => values.push(None),
            }
        }
        Ok(values)
    }

    /// Returns the attributes for a value with a TTL of `lifetime`.
    #[must_use]
    pub fn expiring_in(&self, lifetime: Duration) -> Attributes {
        self.raw.expiring_in(lifetime)
    }
}

/// # Writing
///
/// These writes go directly to the store. Each is durable when it returns, unless its name says
/// otherwise.
impl<K: TypedKey, V: TypedValue> TypedKeyspace<K, V> {
    /// Stores a key-value pair.
    pub fn put(&self, key: impl EncodeKey<K>, value: &V) -> Result<SeqNo> {
        self.raw.put(key.to_key_bytes(), encode_value(value)?)
    }

    /// Stores a key-value pair with attributes, such as those of [`Db::expiring_in`].
    pub fn put_with(
        &self,
        key: impl EncodeKey<K>,
        value: &V,
        attributes: Attributes,
    ) -> Result<SeqNo> {
        self.raw.put_with(key.to_key_bytes(), encode_value(value)?, attributes)
    }

    /// Stores a key-value pair without an fsync.
    pub fn put_buffered(&self, key: impl EncodeKey<K>, value: &V) -> Result<SeqNo> {
        self.raw.put_buffered(key.to_key_bytes(), encode_value(value)?)
    }

    /// Stores a key-value pair without blocking; see [`crate::KeyspaceHandle::put_async`].
    pub fn put_async(&self, key: impl EncodeKey<K>, value: &V) -> WriteFuture {
        match encode_value(value) {
            Ok(value) => self.raw.put_async(key.to_key_bytes(), value),
            Err(error) => WriteFuture::failed(error),
        }
    }

    /// Deletes a key, whether or not it exists.
    pub fn delete(&self, key: impl EncodeKey<K>) -> Result<SeqNo> {
        self.raw.delete(key.to_key_bytes())
    }

    /// Deletes a key without an fsync.
    pub fn delete_buffered(&self, key: impl EncodeKey<K>) -> Result<SeqNo> {
        self.raw.delete_buffered(key.to_key_bytes())
    }

    /// Deletes all keys in a range with a single operation.
    pub fn delete_range(&self, range: impl KeyRange<Key: EncodeKey<K>>) -> Result<SeqNo> {
        self.raw.delete_range(encode_range(&range))
    }

    /// Deletes all keys that have this prefix, with a single operation.
    pub fn delete_prefix(&self, prefix: impl KeyPrefix<K>) -> Result<SeqNo> {
        self.raw.delete_range(prefix.to_prefix_range())
    }

    /// Deletes all keys of this keyspace with a single operation.
    pub fn clear(&self) -> Result<SeqNo> {
        self.raw.clear()
    }

    /// Sets `key` to `new` if its decoded value equals `old`, and returns whether it did. `None`
    /// means that the key is absent.
    pub fn compare_and_swap(
        &self,
        key: impl EncodeKey<K>,
        old: Option<&V>,
        new: Option<&V>,
    ) -> Result<bool>
    where
        V: PartialEq,
    {
        // Comparing bytes would not do: equal values, such as two hash maps, can differ in bytes.
        self.raw.db().transaction(|tx| {
            let mut keyspace = self.within(tx);
            if keyspace.get(&key)?.as_ref() != old {
                return Ok(false);
            }
            match new {
                Some(new) => keyspace.put(&key, new)?,
                None => keyspace.delete(&key),
            };
            Ok(true)
        })
    }

    /// Atomically removes and returns the pair with the smallest key. A pair that cannot be decoded
    /// stays in the store.
    pub fn pop_first(&self) -> Result<Option<(K, V)>> {
        self.raw.db().transaction(|tx| self.within(tx).pop_first())
    }

    /// Like `pop_first`, for the greatest key.
    pub fn pop_last(&self) -> Result<Option<(K, V)>> {
        self.raw.db().transaction(|tx| self.within(tx).pop_last())
    }

    /// Stores a key-value pair if the key is absent, and returns whether the pair was stored.
    pub fn put_if_absent(&self, key: impl EncodeKey<K>, value: &V) -> Result<bool> {
        self.raw.put_if_absent(key.to_key_bytes(), encode_value(value)?)
    }

    /// Adds `by` to an integer value, and returns the sum; see [`crate::KeyspaceHandle::increment`]. If the sum does
    /// not fit into `V`, the value stays unchanged and the error is [`Error::Codec`]. Even for a wider `V`
    /// such as `u64`, a value or sum outside the range of `i64` is an [`Error::InvalidArgument`].
    pub fn increment(&self, key: impl EncodeKey<K>, by: i64) -> Result<V>
    where
        V: TryFrom<i64>,
    {
        self.increment_with(key, by, Attributes::default())
    }

    /// Like `increment`, but a counter that this call creates gets `attributes`; see
    /// [`crate::KeyspaceHandle::increment_with`].
    pub fn increment_with(
        &self,
        key: impl EncodeKey<K>,
        by: i64,
        attributes: Attributes,
    ) -> Result<V>
    where
        V: TryFrom<i64>,
    {
        self.raw.db().transaction(|tx| self.within(tx).increment_with(key, by, attributes))
    }
}

/// # Writing text
impl<K: TypedKey> TypedKeyspace<K, String> {
    /// Like `put`, for a value that is not a `String` yet.
    pub fn put_str(&self, key: impl EncodeKey<K>, value: &str) -> Result<SeqNo> {
        self.raw.put(key.to_key_bytes(), value)
    }
}

/// # Writing text within a batch or a transaction
impl<K: TypedKey, W: Writable> TypedKeyspace<K, String, &mut W> {
    /// Like `put`, for a value that is not a `String` yet.
    pub fn put_str(&mut self, key: impl EncodeKey<K>, value: &str) -> &mut Self {
        self.raw.put(key.to_key_bytes(), value);
        self
    }
}

/// # Writing within a batch or a transaction
impl<K: TypedKey, V: TypedValue, W: Writable> TypedKeyspace<K, V, &mut W> {
    /// Stores a key-value pair.
    pub fn put(&mut self, key: impl EncodeKey<K>, value: &V) -> Result<&mut Self> {
        self.raw.put(key.to_key_bytes(), encode_value(value)?);
        Ok(self)
    }

    /// Stores a key-value pair with attributes.
    pub fn put_with(
        &mut self,
        key: impl EncodeKey<K>,
        value: &V,
        attributes: Attributes,
    ) -> Result<&mut Self> {
        self.raw.put_with(key.to_key_bytes(), encode_value(value)?, attributes);
        Ok(self)
    }

    /// Deletes a key, whether or not it exists.
    pub fn delete(&mut self, key: impl EncodeKey<K>) -> &mut Self {
        self.raw.delete(key.to_key_bytes());
        self
    }

    /// Deletes all keys in a range.
    pub fn delete_range(&mut self, range: impl KeyRange<Key: EncodeKey<K>>) -> &mut Self {
        self.raw.delete_range(encode_range(&range));
        self
    }

    /// Deletes all keys that have this prefix.
    pub fn delete_prefix(&mut self, prefix: impl KeyPrefix<K>) -> &mut Self {
        self.raw.delete_range(prefix.to_prefix_range());
        self
    }

    /// Deletes all keys of this keyspace.
    pub fn clear(&mut self) -> &mut Self {
        self.raw.clear();
        self
    }
}

/// # Updating within a transaction
impl<K: TypedKey, V: TypedValue> TypedKeyspace<K, V, &mut Transaction> {
    /// Removes and returns the pair with the smallest key. A pair that cannot be decoded is not
    /// removed.
    pub fn pop_first(&mut self) -> Result<Option<(K, V)>> {
        let Some((key, value)) = self.first()? else { return Ok(None) };
        self.delete(&key);
        Ok(Some((key, value)))
    }

    /// Like `pop_first`, for the greatest key.
    pub fn pop_last(&mut self) -> Result<Option<(K, V)>> {
        let Some((key, value)) = self.last()? else { return Ok(None) };
        self.delete(&key);
        Ok(Some((key, value)))
    }

    /// Adds `by` to an integer value, and returns the sum; see [`crate::KeyspaceHandle::increment`]. If the sum does
    /// not fit into `V`, the value stays unchanged and the error is [`Error::Codec`]. Even for a wider `V`
    /// such as `u64`, a value or sum outside the range of `i64` is an [`Error::InvalidArgument`].
    pub fn increment(&mut self, key: impl EncodeKey<K>, by: i64) -> Result<V>
    where
        V: TryFrom<i64>,
    {
        self.increment_with(key, by, Attributes::default())
    }

    /// Like `increment`, but a counter that this call creates gets `attributes`; see
    /// [`crate::KeyspaceHandle::increment_with`].
    pub fn increment_with(
        &mut self,
        key: impl EncodeKey<K>,
        by: i64,
        attributes: Attributes,
    ) -> Result<V>
    where
        V: TryFrom<i64>,
    {
        let key = key.to_key_bytes();
        let before = self.raw.source.inner_mark();
        let sum = self.raw.increment_with(&key, by, attributes)?;
        if let Ok(sum) = V::try_from(sum) {
            return Ok(sum);
        }

        self.raw.source.undo_to(before);
        let key = key.escape_ascii();
        let name = type_name::<V>();
        Err(Error::Codec(format!(
            "cannot increment the key \"{key}\": {sum} does not fit into {name}"
        )))
    }
}

impl<K: TypedKey, V: TypedValue> KeyspaceIter<(K, V)> {
    /// Yields only the keys. The values are not decoded.
    pub fn keys(self) -> KeyspaceIter<K, true> {
        self.converted()
    }
}

impl<K: TypedKey, V: TypedValue, S: Readable> IntoIterator for &TypedKeyspace<K, V, S> {
    type Item = Result<(K, V)>;
    type IntoIter = KeyspaceIter<(K, V)>;

    fn into_iter(self) -> KeyspaceIter<(K, V)> {
        self.iter()
    }
}

impl<K: TypedKey, V: TypedValue> FromPair<false> for (K, V) {
    fn from_pair(key: HandleKey, value: Value) -> Result<(K, V)> {
        Ok((decode_key(&key)?, decode_value(&key, &value)?))
    }
}

impl<K: TypedKey> FromPair<true> for K {
    fn from_pair(key: HandleKey, _: Value) -> Result<K> {
        decode_key(&key)
    }
}

impl<K, V, S: Clone> Clone for TypedKeyspace<K, V, S> {
    fn clone(&self) -> Self {
        TypedKeyspace { raw: self.raw.clone(), types: PhantomData }
    }
}

impl<K, V, S: fmt::Debug> fmt::Debug for TypedKeyspace<K, V, S> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("TypedKeyspace").field(&self.raw).finish()
    }
}

fn encode_range<K>(range: &impl KeyRange<Key: EncodeKey<K>>) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let (from, to) = range.ends();
    (from.map(EncodeKey::to_key_bytes), to.map(EncodeKey::to_key_bytes))
}

/// Converts bounds that are prefixes. An included prefix includes all its keys, and an excluded one
/// excludes them all.
fn encode_prefix_range<K>(
    range: &impl KeyRange<Key: KeyPrefix<K>>,
) -> (Bound<Vec<u8>>, Bound<Vec<u8>>) {
    let (from, to) = range.ends();
    let from = match from.map(KeyPrefix::to_prefix_range) {
        Bound::Included(keys) => Bound::Included(keys.start),
        Bound::Excluded(keys) => Bound::Included(keys.end),
        Bound::Unbounded => Bound::Unbounded,
    };
    let to = match to.map(KeyPrefix::to_prefix_range) {
        Bound::Included(keys) => Bound::Excluded(keys.end),
        Bound::Excluded(keys) => Bound::Excluded(keys.start),
        Bound::Unbounded => Bound::Unbounded,
    };
    (from, to)
}

fn encode_value<V: TypedValue>(value: &V) -> Result<Vec<u8>> {
    value.encode().map_err(|error| {
        Error::Codec(format!("cannot encode a value of type {}: {error}", type_name::<V>()))
    })
}

fn decode_key<K: TypedKey>(key: &[u8]) -> Result<K> {
    K::from_key_bytes(key).ok_or_else(|| {
        let key = key.escape_ascii();
        let name = type_name::<K>();
        Error::Codec(format!("cannot decode the key \"{key}\" as {name}"))
    })
}

fn decode_value<V: TypedValue>(key: &[u8], value: &[u8]) -> Result<V> {
    V::decode(value).map_err(|error| {
        let key = key.escape_ascii();
        let name = type_name::<V>();
        Error::Codec(format!("cannot decode the value of the key \"{key}\" as {name}: {error}"))
    })
}
