//! Reads several keys from one snapshot, for `get`, `exists` and `ttl`.

use crate::text::expiry;
use crate::{Attributes, Value};

/// One keyspace of a snapshot.
pub(crate) trait ReadView {
    type Error;

    fn get_all(&mut self, keys: &[&[u8]]) -> Result<Vec<Option<Value>>, Self::Error>;
    /// The store's time, in milliseconds since 1970.
    fn now_ms(&self) -> u64;
    /// How far the store's time is ahead of the system clock.
    fn ahead_ms(&self) -> u64;
}

/// The values of some keys. All times refer to the system clock.
#[derive(Debug)]
pub(crate) struct Lookup<V = Vec<u8>> {
    /// The value and attributes of each key, or `None` if the key is absent.
    pub values: Vec<Option<(V, Attributes)>>,
    /// The time of the read, in milliseconds since 1970.
    pub now_ms: u64,
}

impl Lookup<Value> {
    /// Copies the values, so that they no longer pin the store's blocks.
    pub(crate) fn into_owned(self) -> Lookup {
        let copy = |(value, attributes): (Value, Attributes)| (value.to_vec(), attributes);
        let values = self.values.into_iter().map(|found| found.map(copy)).collect();
        Lookup { values, now_ms: self.now_ms }
    }
}

/// Reads these keys, whatever the tags of their values.
pub(crate) fn look_up<V: ReadView>(
    view: &mut V,
    keys: &[&[u8]],
) -> Result<Lookup<Value>, V::Error> {
    let values = view.get_all(keys)?;
    let ahead_ms = view.ahead_ms();
    let with_attributes = |value: Value| {
        let attributes = expiry::to_system_clock(value.attributes(), ahead_ms);
        (value, attributes)
    };
    let values = values.into_iter().map(|value| value.map(with_attributes)).collect();
    Ok(Lookup { values, now_ms: view.now_ms().saturating_sub(ahead_ms) })
}
