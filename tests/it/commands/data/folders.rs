//! `--delimiter` lists one level of path-like keys.

use std::collections::BTreeSet;

use crate::stores::history::Dice;
use crate::support::{TestDir, by_tier, chosen_seeds};

#[test]
fn a_folder_is_listed_once_and_without_a_value() {
    let place =
        TestDir::with(&[("a", "1"), ("b/", "2"), ("b/c", "3"), ("b/d/e", "4"), ("b0", "5")]);
    for (line, listed) in [
        ("scan --delimiter /", "a\t1\nb/\nb0\t5\n"),
        ("scan b/ --delimiter /", "b/\t2\nb/c\t3\nb/d/\n"),
        ("keys b/* --delimiter /", "b/\nb/c\nb/d/\n"),
        ("keys *e --delimiter /", "b/\n"),
        ("keys --delimiter / -0 --limit 2", "a\0b/\0"),
        ("keys --delimiter / --count", "3\n"),
        ("scan --delimiter / --ttl --limit 2", "a\t1\t-\nb/\n"),
    ] {
        place.run(line.split(' ')).expect(0).prints(listed);
    }
    let objects = place.run(["scan", "--delimiter", "/", "--json"]).expect(0).objects();
    assert_eq!(objects[1], serde_json::json!({"t": "folder", "prefix": "b/"}));
    place.run(["scan", "--delimiter", ""]).expect(2);
}

/// A set of the shortened keys is the model. The byte 0xff has no successor.
#[test]
fn any_level_equals_the_set_of_its_shortened_keys() {
    for seed in chosen_seeds("BEACH_FOLDERS", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 0);
        let mut word = |size_max| -> Vec<u8> {
            (0..=dice.below(size_max)).map(|_| dice.one_of(&[0, b'/', b'a', 0xff])).collect()
        };
        let place = TestDir::new();
        let keys: BTreeSet<_> = (0..300).map(|_| word(6)).collect();
        let rows =
            keys.iter().map(|key| key.iter().map(|it| format!("\\x{it:02x}")).collect::<String>());
        let rows: String = rows.map(|key| key + "\tv\n").collect();
        place.feed(&["--in", "files", "load", "--escapes=yes"], rows).expect(0);

        for size in [0, 0, 1, 1, 2] {
            let prefix = &word(1).repeat(size);
            let delimiter = word(2);
            let shorten = |key: &Vec<u8>| {
                let found = key[size..].windows(delimiter.len()).position(|it| it == delimiter);
                hex::encode(&key[..found.map_or(key.len(), |at| size + at + delimiter.len())])
                    + "\n"
            };
            let level: BTreeSet<_> =
                keys.iter().filter(|it| it.starts_with(prefix)).map(shorten).collect();

            let [prefix, delimiter] = [prefix, &delimiter].map(hex::encode);
            let line =
                format!("--in files keys --enc hex --prefix={prefix} --delimiter {delimiter}");
            place.run(line.split(' ')).expect(0).prints(level.iter().cloned().collect::<String>());
            let reversed: String = level.into_iter().rev().collect();
            place.run(line.split(' ').chain(["--reverse"])).expect(0).prints(reversed);
        }
    }
}

/// A block in the middle of the folder is corrupt, so only a listing that skips it succeeds.
#[test]
fn the_keys_inside_a_folder_are_not_read() {
    let place = TestDir::new();
    let rows: String = (0..20_000_u64).map(|n| format!("b/{n:05}\t{}\n", n * n * n)).collect();
    place.feed(&["load", "--sorted"], format!("a\t1\n{rows}c\t2\n")).expect(0);
    place.corrupt_middle_of_table();

    place.run(["keys"]).expect(3);
    place.run(["keys", "--delimiter", "/"]).expect(0).prints("a\nb/\nc\n");
    place.run(["keys", "--delimiter", "/", "--reverse"]).expect(0).prints("c\nb/\na\n");
}
