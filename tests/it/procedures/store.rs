//! A small store that looks as if an application had used it, and a model of its contents.
//!
//! The model is a map that receives the same writes as the store. It never learns anything from
//! the programs under test.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use beachdb::{Attributes, Db};
use serde_json::{Value, json};

use super::{Shop, files, offset_of};
use crate::support::process::Command;

/// The common prefix of the keys in the default keyspace.
pub(super) const ORDERS: &str = "tenant/acme-industries/orders/2026/";

/// The start of the year 2100, so that no key expires during a test.
const FAR_FUTURE_MS: u64 = 4_102_444_800_000;

/// The name of a keyspace, and a key in it.
type Place = (String, Vec<u8>);

/// The contents that a store should have.
#[derive(Clone, Default)]
pub(crate) struct Contents {
    pub(super) entries: BTreeMap<Place, (Vec<u8>, Attributes)>,
    rounds: u64,
}

impl Contents {
    /// Creates a store with two flushed rounds of writes, and a third that is only in the WAL.
    pub(crate) fn build(dir: &Path) -> Contents {
        let mut contents = Contents::default();
        for _ in 0..2 {
            apply(dir, contents.next_round());
            Command::new("beach").arg("--db").arg(dir).arg("flush").assert().success();
        }
        apply(dir, contents.next_round());
        contents
    }

    /// Reads the contents from the stored dump of a fixture.
    pub(super) fn of_dump(dump: &str) -> Contents {
        // The later rounds are the small ones.
        let mut contents = Contents { rounds: 2, ..Contents::default() };
        let lines = dump.lines().map(|it| serde_json::from_str::<Value>(it).expect("JSON"));
        for line in lines.filter(|it| it["t"] == "entry") {
            let bytes = |field: &str| match line[format!("{field}_b64")].as_str() {
                Some(encoded) => STANDARD.decode(encoded).expect("base64"),
                None => line[field].as_str().expect("text").into(),
            };
            let keyspace = line["keyspace"].as_str().unwrap_or("default").to_owned();
            let tag = line["tag"].as_u64().unwrap_or(0) as u8;
            let attributes = Attributes { expires_ms: line["expires_ms"].as_u64(), tag };
            contents.entries.insert((keyspace, bytes("key")), (bytes("value"), attributes));
        }
        contents
    }

    /// Reads every entry of a store through the library.
    pub(super) fn read(dir: &Path) -> Contents {
        let db = Db::open_read_only(dir).expect("a store");
        let mut contents = Contents::default();
        for (name, keyspace) in db.keyspaces().expect("keyspaces") {
            for pair in db.prefix(keyspace) {
                let (key, value) = pair.expect("an entry");
                let entry = (value.to_vec(), value.attributes());
                contents.entries.insert((name.clone(), key.to_vec()), entry);
            }
        }
        contents
    }

    /// Adds a round of writes to the model, and returns them as input for `beach apply`.
    ///
    /// Each round overwrites and deletes keys of earlier rounds, deletes a range, and adds, changes
    /// and removes TTLs. It also drains a queue, whose keyspace is therefore always empty.
    pub(crate) fn next_round(&mut self) -> String {
        let round = self.rounds;
        self.rounds += 1;
        let step = [1, 3].get(round as usize).copied().unwrap_or(23);
        let plain = Attributes::default();
        let mut lines = Vec::new();

        for n in (round..1500).step_by(step) {
            let order = format!("{ORDERS}{n:08}/document");
            let expiring = Attributes::expiring(FAR_FUTURE_MS + n * 1009 + round);
            let note = json!({"round": round, "total": n * 37, "to": "Zürich, \"C:\\new\"\n"});
            lines.push(match (n + round) % 11 {
                0 => self.delete("default", &order),
                1 => self.put("default", order, note.to_string(), expiring),
                _ => self.put("default", order, note.to_string(), plain),
            });

            if n % 3 == 1 {
                let login = format!("login:{:016x}", n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
                let attributes = match (n + round) % 7 {
                    0 => Attributes::expiring(1),
                    1 => plain,
                    2 => Attributes { tag: 7, ..expiring },
                    _ => expiring,
                };
                lines.push(self.put("logins", login, format!("user:{n}:{round}"), attributes));
            }

            if n % 20 == 2 {
                let reading = (n * 255 + round).to_le_bytes();
                lines.push(self.put("3", n.to_be_bytes(), reading, expiring));
                lines.push(self.put("jobs", format!("job:{n}"), "send the invoice", plain));
                lines.push(self.delete("jobs", &format!("job:{n}")));
            }
        }

        for (key, value) in [("city:東京", "=1+1"), ("tab\there", "'quoted"), ("-empty", "")] {
            lines.push(self.put("site settings", key, value, plain));
        }
        lines.push(self.put("site settings", format!("round:{round}"), "done", plain));
        if round == 0 {
            let scan: Vec<u8> = (0..20_000u32).map(|n| (n * n / 7) as u8).collect();
            lines.push(self.put("files", "scan.pdf", scan, plain));
        }

        let prefix = format!("{ORDERS}{:07}", 40 + round);
        self.remove("default", &prefix);
        lines.push(json!({"op": "del_range", "from": prefix, "to": format!("{prefix}~")}));

        lines.iter().map(|line| format!("{line}\n")).collect()
    }

    /// Adds a put to the model, and returns it as an operation.
    pub(super) fn put(
        &mut self,
        keyspace: &str,
        key: impl Into<Vec<u8>>,
        value: impl Into<Vec<u8>>,
        attributes: Attributes,
    ) -> Value {
        let (key, value) = (key.into(), value.into());
        let mut line = json!({"op": "put", "keyspace": keyspace});
        line["key_b64"] = STANDARD.encode(&key).into();
        line["value_b64"] = STANDARD.encode(&value).into();
        if let Some(at_ms) = attributes.expires_ms {
            line["expires_ms"] = at_ms.into();
        }
        if attributes.tag > 0 {
            line["tag"] = attributes.tag.into();
        }
        if attributes.expires_ms.is_some_and(|at_ms| at_ms < FAR_FUTURE_MS) {
            self.entries.remove(&(keyspace.to_owned(), key));
        } else {
            self.entries.insert((keyspace.to_owned(), key), (value, attributes));
        }
        line
    }

    /// Removes the keys with this prefix from the model.
    pub(super) fn remove(&mut self, keyspace: &str, prefix: &str) {
        self.entries
            .retain(|(name, key), _| name != keyspace || !key.starts_with(prefix.as_bytes()));
    }

    /// Requires that a store has exactly these keyspace names, keys, values, expiry times and tags.
    #[track_caller]
    pub(crate) fn assert_in(&self, dir: &Path) {
        let differences = self.differences(dir);
        let (count, first) = (differences.len(), &differences[..differences.len().min(5)]);
        assert!(count == 0, "{} differs in {count} keys:\n{}", dir.display(), first.join("\n"));
    }

    fn delete(&mut self, keyspace: &str, key: &str) -> Value {
        self.entries.remove(&(keyspace.to_owned(), key.into()));
        json!({"op": "del", "keyspace": keyspace, "key": key})
    }

    /// Describes each key in which a store differs from the model.
    fn differences(&self, dir: &Path) -> Vec<String> {
        let found = Contents::read(dir);
        let places: BTreeSet<_> = self.entries.keys().chain(found.entries.keys()).collect();
        let describe = |place: &Place| {
            let [wanted, stored] = [self, &found].map(|contents| {
                let entry = contents.entries.get(place);
                entry.map(|(value, attributes)| (value.escape_ascii().to_string(), *attributes))
            });
            format!("[{}] {}: {stored:?}, not {wanted:?}", place.0, place.1.escape_ascii())
        };
        let differs = |place: &&_| self.entries.get(*place) != found.entries.get(*place);
        places.into_iter().filter(differs).map(describe).collect()
    }
}

/// Writes operations to a store with `beach apply`.
#[track_caller]
pub(super) fn apply(dir: &Path, operations: String) {
    let mut command = Command::new("beach");
    command.arg("--db").arg(dir).args(["apply", "--batch", "1000"]);
    command.write_stdin(operations).assert().success();
}

#[test]
fn the_store_has_several_keyspaces_ttls_sstables_and_unflushed_writes() {
    let shop = Shop::new();
    shop.assert_holds_all("shop");
    let names = shop.run("beach --db shop keyspaces | LC_ALL=C sort");
    assert_eq!(names, "3\ndefault\nfiles\nlogins\nsite settings");
    let expiring = shop.expected.entries.values().filter(|it| it.1.expires_ms.is_some());
    assert!(expiring.count() > 400 && shop.expected.entries.len() > 1500);
    assert!(files(&shop.dir.db(), ".sst").len() >= 2);
    assert!(files(&shop.dir.db(), ".wal").iter().any(|it| offset_of("round:2", it).is_some()));
}

/// Each copy differs from the store in one detail of a dump, and has all of its keys and values.
#[test]
fn the_comparison_notices_a_lost_ttl_and_a_changed_keyspace_name() {
    let shop = Shop::new();
    shop.run(
        r#"beach --db shop dump | grep '"t":"entry"' > entries
        awk '!done && sub(/,"expires_ms":[0-9]*/, "") { done = 1 } 1' entries | beach --db ttl load
        sed 's/"keyspace":"files"/"keyspace":"other"/' entries | beach --db name load"#,
    );
    assert_eq!(shop.expected.differences(&shop.dir.path("ttl")).len(), 1);
    assert_eq!(shop.expected.differences(&shop.dir.path("name")).len(), 2);
}
