//! A record of the writes that the store has acknowledged. It is kept outside the store, so that it
//! survives a kill.

use std::collections::BTreeMap;

use percent_encoding::percent_decode_str;
use serde::Serialize;

use super::{InitialContent, seed_data};

/// A write: the address of its request, and the value or `None` for a delete.
pub(crate) type LedgerWrite = (String, Option<Vec<u8>>);

/// Acknowledged writes, and writes with an unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    acked: u64,
    /// The last write of each key.
    last: BTreeMap<LedgerKey, LedgerWrite>,
    unsure: Vec<LedgerWrite>,
}

/// The key of a request, however its address spells it.
#[derive(Debug, PartialEq, Eq, PartialOrd, Ord)]
struct LedgerKey {
    keyspace: Vec<u8>,
    path: Vec<u8>,
}

impl LedgerKey {
    fn of(address: &str) -> LedgerKey {
        let keyspace = parameter(address, "in").unwrap_or("default").replace('+', " ");
        LedgerKey {
            keyspace: percent_decode_str(&keyspace).collect(),
            path: percent_decode_str(path_of(address)).collect(),
        }
    }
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
        self.acked += 1;
        self.last.insert(LedgerKey::of(&address), (address, value));
    }

    /// Records a write whose outcome is unknown, because the store was killed before it replied.
    pub(crate) fn record_unknown(&mut self, written: LedgerWrite) {
        self.unsure.push(written);
    }

    /// Returns the address from which each key is read.
    pub(crate) fn keys(&self) -> Vec<String> {
        self.last.values().chain(&self.unsure).map(|(address, _)| read_address(address)).collect()
    }

    /// Compares the ledger with `found`, the store's current values for the same keys. If a write
    /// had an unknown outcome and is found in the store, it counts as acknowledged from then on.
    pub(crate) fn compare(&mut self, found: &BTreeMap<String, Option<Vec<u8>>>) -> Verdict {
        let mut verdict = Verdict { acked: self.acked, there: self.acked, more: 0 };
        for (address, value) in std::mem::take(&mut self.unsure) {
            let last = self.last.get(&LedgerKey::of(&address)).map(|(_, value)| value);
            if found.get(&read_address(&address)) == Some(&value) && last != Some(&value) {
                verdict.more += 1;
                self.acknowledge((address, value));
            }
        }

        for (address, value) in self.last.values() {
            let found = found.get(&read_address(address));
            // The absence of a key with a TTL is no loss.
            let has_expired = parameter(address, "ttl").is_some() && found == Some(&None);
            if found != Some(value) && !has_expired {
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

fn path_of(address: &str) -> &str {
    address.split_once('?').map_or(address, |(path, _)| path)
}

/// Returns the address that reads the key of a write. It keeps the write's spelling, because another
/// spelling could be too long for a URL.
fn read_address(address: &str) -> String {
    let path = path_of(address);
    match parameter(address, "in") {
        Some(keyspace) => format!("{path}?in={keyspace}"),
        None => path.to_owned(),
    }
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

    #[test]
    fn a_key_is_read_once_and_as_its_last_write_spelt_it() {
        let mut ledger = Ledger::default();
        for address in ["/v1/keys/%2D%21?in=my%20shop", "/v1/keys/-!?ttl=1h&in=my+shop"] {
            ledger.acknowledge((address.to_owned(), None));
        }
        assert_eq!(ledger.keys(), ["/v1/keys/-!?in=my+shop"]);
    }
}
