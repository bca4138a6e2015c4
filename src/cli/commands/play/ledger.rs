//! The writes that the store has acknowledged, recorded in a process that survives a kill of the store.

use std::collections::BTreeMap;

use hyper::body::Bytes;

use super::shop;
use super::store::Beginning;

/// A key's URL path, and its value; `None` if it was deleted.
pub(super) type AnsweredWrite = (String, Option<Bytes>);

/// Acknowledged writes, and writes with an unknown outcome.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    acked: u64,
    last: BTreeMap<String, Option<Bytes>>,
    unsure: Vec<AnsweredWrite>,
}

/// What was found of the writes after a kill.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Verdict {
    /// Acknowledged writes.
    pub(super) acked: u64,
    /// Acknowledged writes that were there afterwards.
    pub(super) there: u64,
    /// Other writes that were there although they had not been acknowledged.
    pub(super) more: u64,
}

impl Ledger {
    /// The ledger of a new store with this content.
    pub(super) fn of(beginning: Beginning) -> Ledger {
        let mut ledger = Ledger::default();
        let Beginning::Shop(tables) = beginning else { return ledger };
        for (key, value) in shop::writes(tables) {
            ledger.acknowledge((format!("/v1/keys/{key}"), value.map(Bytes::from)));
        }
        ledger
    }

    /// Records an acknowledged write.
    pub(super) fn acknowledge(&mut self, (key, value): AnsweredWrite) {
        self.acked += 1;
        self.last.insert(key, value);
    }

    /// Records a write whose outcome is unknown, because the store was gone before it answered.
    pub(super) fn doubt(&mut self, written: AnsweredWrite) {
        self.unsure.push(written);
    }

    pub(super) fn acked(&self) -> u64 {
        self.acked
    }

    pub(super) fn keys(&self) -> Vec<String> {
        self.last.keys().chain(self.unsure.iter().map(|(key, _)| key)).cloned().collect()
    }

    /// Compares the ledger with the store's current values for the same keys. This settles the unknown outcomes.
    pub(super) fn compare(&mut self, found: &BTreeMap<String, Option<Bytes>>) -> Verdict {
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
    fn what_is_missing_is_counted() {
        let written = |key: &str, value: &'static str| (key.to_owned(), Some(Bytes::from(value)));
        let mut ledger = Ledger::default();
        for one in [written("a", "1"), written("a", "2"), written("b", "3")] {
            ledger.acknowledge(one);
        }
        ledger.acknowledge(("c".to_owned(), None));
        ledger.doubt(written("b", "4"));
        ledger.doubt(written("d", "5"));
        let mut found =
            BTreeMap::from([written("a", "2"), written("b", "4"), ("c".to_owned(), None)]);
        assert_eq!(ledger.compare(&found), Verdict { acked: 4, there: 4, more: 1 });
        found.insert("a".to_owned(), Some(Bytes::from("1")));
        assert_eq!(ledger.compare(&found), Verdict { acked: 5, there: 4, more: 0 });
    }
}
