//! A record of the writes that the store has acknowledged. It is kept outside the store, so that it
//! survives a kill.

use std::collections::{BTreeMap, BTreeSet};

use percent_encoding::{NON_ALPHANUMERIC, percent_decode_str, percent_encode};
use serde::Serialize;

use super::{InitialContent, seed_data};

/// A write: the address of its request, and the value or `None` for a delete.
pub(crate) type LedgerWrite = (String, Option<Vec<u8>>);

/// Acknowledged writes, and writes with an unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    acked: u64,
    /// The last value of each key, by the address that [`read_address`] returns.
    last: BTreeMap<String, Option<Vec<u8>>>,
    /// The keys whose last value has a TTL, so that their absence is no loss.
    expiring: BTreeSet<String>,
    unsure: Vec<LedgerWrite>,
}

/// The result of comparing the ledger with the store after a kill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub(crate) struct Verdict {
    /// Acknowledged writes.
    pub(crate) acked: u64,
    /// Acknowledged writes that survived.
    pub(crate) there: u64,
    /// Unacknowledged writes that survived.
    pub(crate) more: u64,
}

impl Ledger {
    /// The ledger of a new store with this content.
    pub(crate) fn of(beginning: InitialContent) -> Ledger {
        let mut ledger = Ledger::default();
        let InitialContent::Shop(tables) = beginning else { return ledger };
        for (key, value) in seed_data::writes(tables) {
            ledger.acknowledge((format!("/v1/keys/{key}"), value.map(Vec::from)));
        }
        ledger
    }

    /// Records an acknowledged write.
    pub(crate) fn acknowledge(&mut self, (address, value): LedgerWrite) {
        let key = read_address(&address);
        self.acked += 1;
        self.expiring.remove(&key);
        if parameter(&address, "ttl").is_some() {
            self.expiring.insert(key.clone());
        }
        self.last.insert(key, value);
    }

    /// Records a write whose outcome is unknown, because the store was killed before it replied.
    pub(crate) fn record_unknown(&mut self, written: LedgerWrite) {
        self.unsure.push(written);
    }

    /// Returns the address from which each key is read.
    pub(crate) fn keys(&self) -> Vec<String> {
        let unsure = self.unsure.iter().map(|(address, _)| read_address(address));
        self.last.keys().cloned().chain(unsure).collect()
    }

    /// Compares the ledger with `found`, the store's current values for the same keys. If a write
    /// had an unknown outcome and is found in the store, it counts as acknowledged from then on.
    pub(crate) fn compare(&mut self, found: &BTreeMap<String, Option<Vec<u8>>>) -> Verdict {
        let mut verdict = Verdict { acked: self.acked, there: self.acked, more: 0 };
        for (address, value) in std::mem::take(&mut self.unsure) {
            let key = read_address(&address);
            if found.get(&key) == Some(&value) && self.last.get(&key) != Some(&value) {
                verdict.more += 1;
                self.acknowledge((address, value));
            }
        }

        for (key, value) in &self.last {
            let has_expired = self.expiring.contains(key) && found.get(key) == Some(&None);
            if found.get(key) != Some(value) && !has_expired {
                verdict.there -= 1;
            }
        }
        verdict
    }
}

/// Returns a query parameter of `address`, still percent-encoded.
pub(crate) fn parameter<'a>(address: &'a str, name: &str) -> Option<&'a str> {
    address.split_once('?')?.1.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='))
}

/// Returns the one address that stands for the key of a request, however the request spells it.
fn read_address(address: &str) -> String {
    let respelt = |text: &str| {
        let bytes: Vec<u8> = percent_decode_str(text).collect();
        percent_encode(&bytes, NON_ALPHANUMERIC).to_string()
    };
    let path = address.split('?').next().unwrap_or_default();
    let key = respelt(path.strip_prefix("/v1/keys/").unwrap_or(path));
    let keyspace = respelt(&parameter(address, "in").unwrap_or("default").replace('+', " "));
    format!("/v1/keys/{key}?in={keyspace}")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lost_and_unacknowledged_writes_are_counted() {
        let written = |key: &str, value: &'static str| (key.to_owned(), Some(Vec::from(value)));
        let mut ledger = Ledger::default();
        for one in [written("a", "1"), written("a", "2"), written("b", "3")] {
            ledger.acknowledge(one);
        }
        ledger.acknowledge(("c".to_owned(), None));
        ledger.record_unknown(written("b", "4"));
        ledger.record_unknown(written("d", "5"));
        let found = [written("a", "2"), written("b", "4"), ("c".to_owned(), None)];
        let mut found = BTreeMap::from(found.map(|(key, value)| (read_address(&key), value)));
        assert_eq!(ledger.compare(&found), Verdict { acked: 4, there: 4, more: 1 });
        found.insert(read_address("a"), Some(Vec::from("1")));
        assert_eq!(ledger.compare(&found), Verdict { acked: 5, there: 4, more: 0 });
    }
}
