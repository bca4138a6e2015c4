//! A store as the dump programs show it, and the semantics of its entries.

use std::collections::BTreeMap;

use serde_json::Value;

use super::number;
use crate::support::TestDir;

/// The number of a keyspace, and a user key. The order is that of the stored keys.
pub(super) type Key = (u8, String);

/// The expiry time of the values that have expired.
pub(super) const PAST_MS: u64 = 1000;

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Value,
    Expired,
    Tombstone,
    /// Deletes the keys up to this one, or up to the end of the keyspace.
    Range(Option<String>),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    pub(super) key: Key,
    pub(super) seqno: u64,
    pub(super) kind: Kind,
}

impl Entry {
    pub(super) fn parse(object: &Value) -> Entry {
        let text = |name: &str| object[name].as_str().map(str::to_owned);
        let keyspace = text("keyspace").map_or(0, |it| it[1..].parse().expect("a number"));
        let kind = match object["kind"].as_str().expect("a kind") {
            "del" => Kind::Tombstone,
            "del_range" => Kind::Range(text("to")),
            _ if object["expires_ms"] == PAST_MS => Kind::Expired,
            _ => Kind::Value,
        };
        Entry {
            key: (keyspace, text("key").expect("a key")),
            seqno: number(&object["seqno"]),
            kind,
        }
    }

    pub(super) fn is_value(&self) -> bool {
        matches!(self.kind, Kind::Value | Kind::Expired)
    }

    pub(super) fn is_range(&self) -> bool {
        matches!(self.kind, Kind::Range(_))
    }

    /// Whether this is a range tombstone whose range has a key from `first` to `last`.
    pub(super) fn touches(&self, first: &Key, last: &Key) -> bool {
        let Kind::Range(to) = &self.kind else { return false };
        let keyspace = self.key.0;
        let end = to.clone().map_or((keyspace + 1, String::new()), |to| (keyspace, to));
        self.key <= *last && *first < end
    }

    /// Whether this is a range tombstone that deletes `other`.
    pub(super) fn deletes(&self, other: &Entry) -> bool {
        self.seqno > other.seqno && !other.is_range() && self.touches(&other.key, &other.key)
    }

    /// Whether this is a newer value or point tombstone of the same key.
    pub(super) fn replaces(&self, other: &Entry) -> bool {
        self.seqno > other.seqno && self.key == other.key && !self.is_range() && !other.is_range()
    }

    /// Whether both come from one write. An expired value may have become a tombstone in between.
    pub(super) fn is_same_write(&self, other: &Entry) -> bool {
        self.seqno == other.seqno && self.key == other.key
    }

    pub(super) fn is_hidden_in(&self, entries: &[Entry]) -> bool {
        entries.iter().any(|other| other.replaces(self) || other.deletes(self))
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Table {
    pub(super) level: u64,
    pub(super) number: u64,
    pub(super) bytes: u64,
    pub(super) entries: Vec<Entry>,
}

impl Table {
    pub(super) fn first(&self) -> &Key {
        &self.entries.first().expect("an entry").key
    }

    pub(super) fn last(&self) -> &Key {
        &self.entries.last().expect("an entry").key
    }

    pub(super) fn covers(&self, key: &Key) -> bool {
        self.first() <= key && key <= self.last()
    }
}

pub(super) struct DumpedStore {
    pub(super) tables: Vec<Table>,
    /// The writes that are only in the WAL.
    pub(super) unflushed: Vec<Entry>,
    /// The edits of the manifest.
    pub(super) edits: Vec<Value>,
}

impl DumpedStore {
    /// Replays the manifest's history, and reads the files that it leaves.
    pub(super) fn read(place: &TestDir) -> DumpedStore {
        let edits = place.run(["manifest", "--json"]).expect(0).of_kind("edit");
        let mut listed = BTreeMap::new();
        for edit in &edits {
            for table in list(edit, "tables_removed") {
                assert!(listed.remove(&number(&table["number"])).is_some(), "{edit}");
            }
            listed.extend(list(edit, "tables_added").iter().map(|it| (number(&it["number"]), it)));
        }

        let mut tables: Vec<Table> = Vec::new();
        let objects = if listed.is_empty() {
            Vec::new()
        } else {
            place.run(["sst", "--json", "--entries"]).expect(0).objects()
        };
        for object in objects {
            if object["t"] == "properties" {
                let file = number(&object["number"]);
                let level = number(&listed[&file]["level"]);
                let path = place.db_path(&format!("{file:06}.sst"));
                let bytes = path.metadata().expect("the file").len();
                tables.push(Table { level, number: file, bytes, entries: Vec::new() });
            } else if object["t"] == "entry" {
                tables.last_mut().expect("its SSTable").entries.push(Entry::parse(&object));
            }
        }

        assert_eq!(tables.len(), listed.len());
        for table in &tables {
            let recorded = listed[&table.number];
            assert_eq!(recorded["size"], table.bytes);
            assert_eq!(recorded["entries"], table.entries.len());
            assert_eq!(recorded["tombstones"], tombstones([table]));
        }

        let flushed = edits.iter().filter_map(|edit| edit["last_seqno"].as_u64()).max();
        let operations = place.run(["wal", "--json"]).expect(0).of_kind("op");
        let unflushed = operations.iter().map(Entry::parse).filter(|it| Some(it.seqno) > flushed);
        DumpedStore { tables, unflushed: unflushed.collect(), edits }
    }

    pub(super) fn level(&self, level: u64) -> Vec<&Table> {
        self.tables.iter().filter(|table| table.level == level).collect()
    }

    pub(super) fn table(&self, object: &Value) -> &Table {
        let found = self.tables.iter().find(|table| object["number"] == table.number);
        found.unwrap_or_else(|| panic!("no SSTable is {object}"))
    }

    pub(super) fn all_entries(&self) -> Vec<Entry> {
        [entries(&self.tables), self.unflushed.clone()].concat()
    }
}

/// Returns the elements of a field that may be missing.
pub(super) fn list<'a>(object: &'a Value, name: &str) -> &'a [Value] {
    object[name].as_array().map_or(&[], Vec::as_slice)
}

pub(super) fn bytes<'a>(tables: impl IntoIterator<Item = &'a Table>) -> u64 {
    tables.into_iter().map(|table| table.bytes).sum()
}

pub(super) fn entries<'a>(tables: impl IntoIterator<Item = &'a Table>) -> Vec<Entry> {
    tables.into_iter().flat_map(|table| table.entries.clone()).collect()
}

pub(super) fn tombstones<'a>(tables: impl IntoIterator<Item = &'a Table>) -> usize {
    entries(tables).iter().filter(|entry| !entry.is_value()).count()
}
