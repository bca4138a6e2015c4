//! A record of the writes that the store has acknowledged. It is kept outside the store, so that it
//! survives a kill.

use std::collections::BTreeMap;

use serde::Serialize;

use super::{InitialContent, seed_data};

/// A write: the key's URL path, and the value or `None` for a delete.
pub(crate) type LedgerWrite = (String, Option<Vec<u8>>);

/// Acknowledged writes, and writes with an unknown outcome.
#[derive(Debug, Default)]
pub(crate) struct Ledger {
    acked: u64,
    last: BTreeMap<String, Option<Vec<u8>>>,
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
    pub(crate) fn acknowledge(&mut self, (key, value): LedgerWrite) {
        self.acked += 1;
        self.last.insert(key, value);
    }

    /// Records a write whose outcome is unknown, because the store was killed before it replied.
    pub(crate) fn record_unknown(&mut self, written: LedgerWrite) {
        self.unsure.push(written);
    }

    pub(crate) fn keys(&self) -> Vec<String> {
        self.last.keys().chain(self.unsure.iter().map(|(key, _)| key)).cloned().collect()
    }

    /// Compares the ledger with `found`, the store's current values for the same keys. If a write
    /// had an unknown outcome and is found in the store, it counts as acknowledged from then on.
    pub(crate) fn compare(&mut self, found: &BTreeMap<String, Option<Vec<u8>>>) -> Verdict {
        let mut verdict = Verdict { acked: self.acked, there: self.acked, more: 0 };
        for (key, value) in std::mem::take(&mut self.unsure) {
            if found.get(&key) == Some(&value) && self.last.get(&key) != Some(&value) {
                verdict.more += 1;
                self.acked += 1;
                self.last.insert(key, value);
            }
        }
        let lost = self.last.iter().filter(|(key, value)| found.get(*key) != Some(*value)).count();
        verdict.there -= lost as u64;
        verdict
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
        let mut found =
            BTreeMap::from([written("a", "2"), written("b", "4"), ("c".to_owned(), None)]);
        assert_eq!(ledger.compare(&found), Verdict { acked: 4, there: 4, more: 1 });
        found.insert("a".to_owned(), Some(Vec::from("1")));
        assert_eq!(ledger.compare(&found), Verdict { acked: 5, there: 4, more: 0 });
    }
}
