//! What comes out of a store can go back in: property tests with seeded keys and values.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::os::unix::ffi::OsStrExt as _;

use crate::stores::history::Dice;
use crate::support::process::Command;
use crate::support::{TestDir, by_tier, chosen_seeds};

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
fn any_pairs_survive_every_export_and_load() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 0);
        let pairs = (0..1000).map(|_| (bytes(&mut dice, false), bytes(&mut dice, false))).collect();
        let source = store_with(&pairs);
        let expected = source.run(["scan", "--enc", "hex"]).expect(0);
        assert_eq!(expected.text().lines().count(), pairs.len());

        let formats = ["ndjson", "tsv", "csv", "csv --bom", "tsv --escapes=no"];
        let dumps = formats.map(|format| (format!("dump --format {format}"), "load"));
        let others = [
            ("dump --format csv", "load --key key --value value"),
            ("dump --format csv --escapes=no", "load --escapes=no"),
            ("scan --json", "load"),
            ("scan", "load --escapes=yes"),
        ];
        for (export, import) in dumps.into_iter().chain(others.map(|(it, load)| (it.into(), load)))
        {
            let exported = source.run(export.split(' ')).expect(0);
            let copy = TestDir::new();
            copy.feed(&import.split(' ').collect::<Vec<_>>(), exported.bytes).expect(0);
            let found = copy.run(["scan", "--enc", "hex"]).expect(0);
            assert!(found.bytes == expected.bytes, "seed {seed}, {export} | {import}");
        }
    }
}

/// The rows are sorted as text, one is removed, and a short one is added by hand.
#[test]
fn any_csv_export_survives_editing() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 2);
        let mut pairs: Pairs =
            (0..300).map(|_| (bytes(&mut dice, true), bytes(&mut dice, true))).collect();
        let export = store_with(&pairs).run(["dump", "--format", "csv"]).expect(0);
        let mut lines: Vec<_> = export.text().split_inclusive('\n').collect();
        lines.pop();
        pairs.pop_last();
        lines.push("added,'tis new\n");
        pairs.insert("added".into(), "'tis new".into());
        lines[1..].sort_unstable_by(|a, b| b.cmp(a));

        let copy = TestDir::new();
        copy.feed(&["load"], lines.concat()).expect(0);
        copy.run(["scan"]).expect(0).prints(store_with(&pairs).run(["scan"]).bytes);
    }
}

#[test]
fn any_key_without_a_line_break_survives_keys_and_get() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 1);
        let mut pairs: Pairs =
            (0..500).map(|_| (bytes(&mut dice, false), bytes(&mut dice, false))).collect();
        store_with(&pairs).run(["keys"]).expect(2).stderr_has("-0");

        // An argument cannot have a NUL byte.
        pairs.retain(|key, _| !key.iter().any(|byte| b"\n\r\0".contains(byte)));
        let place = store_with(&pairs);
        let listed = place.run(["keys"]).expect(0).bytes;
        let keys = listed.split_inclusive(|byte| *byte == b'\n');
        let keys = keys.map(|line| OsStr::from_bytes(&line[..line.len() - 1]));
        let values = place.run(["get", "--"].map(OsStr::new).into_iter().chain(keys)).expect(0);
        place.run(["scan", "--values-only"]).expect(0).prints(values.bytes);
    }
}

/// In the C locale, `printf %q` writes `$'…'` for control characters and for all other non-ASCII bytes.
#[test]
fn any_words_survive_the_quoting_of_bash() {
    for seed in chosen_seeds("BEACH_ROUND_TRIP", 0..by_tier(2, 30)) {
        let mut dice = Dice::new(seed, 3);
        let mut pairs: Pairs =
            (0..200).map(|_| (bytes(&mut dice, false), bytes(&mut dice, false))).collect();
        pairs.retain(|key, value| !key.contains(&0) && !value.contains(&0));
        let mut bash = Command::new("bash");
        bash.env("LC_ALL", "C").args(["-c", r#"printf 'put --no-sync -- %q %q\n' "$@""#, "bash"]);
        bash.args(
            pairs.iter().flat_map(|(key, value)| [key, value]).map(|it| OsStr::from_bytes(it)),
        );

        let place = TestDir::new();
        place.feed(&[], bash.output().expect("bash runs").stdout).expect(0);
        place.run(["scan"]).expect(0).prints(store_with(&pairs).run(["scan"]).bytes);
    }
}
