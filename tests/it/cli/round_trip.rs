//! What comes out of a store can go back in: property tests with seeded keys and values.

use std::collections::BTreeMap;

use super::TestDir;
use crate::engine::history::Dice;
use crate::support::{by_tier, chosen_seeds};

type Pairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// The pieces of text that a shell, a spreadsheet or a dump format gives a meaning.
const PRINTABLE: [&str; 26] = [
    "\\", "\\n", "\\x41", "\"", "'", ",", ";", " ", "=", "+", "-", "@", "#", "#end", "{", "1", "a",
    "key", "value", "entry", "é", "東", "--json", "*", "$", "%",
];

const OTHER: [&[u8]; 8] = [b"\t", b"\n", b"\r", b"\r\n", b"\0", b"\x1b", b"\xff", b"\xef\xbb\xbf"];

fn bytes(dice: &mut Dice, is_printable: bool) -> Vec<u8> {
    let mut bytes = Vec::new();
    for _ in 0..dice.below(5) {
        if is_printable || dice.below(4) > 0 {
            bytes.extend(dice.one_of(&PRINTABLE).bytes());
        } else {
            bytes.extend(dice.one_of(&OTHER));
        }
    }
    bytes
}

fn store_with(pairs: &Pairs) -> TestDir {
    let place = TestDir::new();
    let db = beachdb::Db::open(place.db()).expect("a store");
    let mut batch = beachdb::WriteBatch::new();
    for (key, value) in pairs {
        batch.put(key, value);
    }
    db.write(batch, beachdb::Durability::Sync).expect("a write");
    place
}

#[test]
fn any_pairs_survive_dump_and_load_in_every_format() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 0);
        let pairs = (0..1000).map(|_| (bytes(&mut dice, false), bytes(&mut dice, false))).collect();
        let source = store_with(&pairs);
        let expected = source.run(["scan", "--enc", "hex"]).expect(0);
        assert_eq!(expected.text().lines().count(), pairs.len());

        for format in ["ndjson", "tsv", "csv", "csv --bom", "csv --escapes=no", "tsv --escapes=no"]
        {
            let dump = source.run(format!("dump --format {format}").split(' ')).expect(0);
            let copy = TestDir::new();
            copy.feed(&["load"], dump.out).expect(0);
            let found = copy.run(["scan", "--enc", "hex"]).expect(0);
            assert!(found.out == expected.out, "seed {seed}, {format}");
        }
    }
}

#[test]
fn any_key_without_control_characters_survives_keys_and_get() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 1);
        let pairs = (0..500).map(|n| (bytes(&mut dice, true), format!("{n}\n").into())).collect();
        let place = store_with(&pairs);

        let listed = place.run(["keys"]).expect(0);
        let values: Vec<u8> = pairs.into_values().flatten().collect();
        place.run(["get", "--"].into_iter().chain(listed.text().lines())).expect(0).prints(values);
    }
}
