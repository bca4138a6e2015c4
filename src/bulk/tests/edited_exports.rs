//! An export with the edits that people make gives the intended records, or a refusal that names the cause.

use super::super::rows::{self, Quotes};
use super::*;
use crate::runtime::random::SplitMix64;

/// The cells of an export, with the header first.
type Table = Vec<Vec<String>>;

fn pairs_with_formulas() -> impl Strategy<Value = Vec<Record>> {
    let text = || "['=+@1a;,\t\n \"-]{1,6}".prop_map(String::into_bytes);
    let formulas =
        prop::collection::vec((text(), text()).prop_map(|(key, value)| pair(&key, &value)), 1..4);
    let others = prop_oneof![Just(Vec::new()), pairs()];
    (formulas, others).prop_map(|(formulas, others)| [formulas, others].concat())
}

fn export(records: &[Record]) -> Table {
    let style = DumpStyle { escapes_formulas: true, ..DumpStyle::default() };
    let input = Box::new(io::Cursor::new(dump_in(style, Format::Csv, records)));
    let mut lines = Lines::open(input, None).unwrap();
    let next_row = || rows::next(&mut lines, b',', Quotes::Strict, false).unwrap();
    let as_text =
        |row: Vec<Vec<u8>>| row.into_iter().map(|it| String::from_utf8(it).unwrap()).collect();
    std::iter::from_fn(next_row).map(as_text).collect()
}

fn shuffle<T>(items: &mut [T], random: &mut SplitMix64) {
    for index in 1..items.len() {
        items.swap(index, random.below(index as u64 + 1) as usize);
    }
}

/// Removes some empty columns, may add one, and changes the order and the spelling of all.
fn edit_columns(table: &mut Table, random: &mut SplitMix64) {
    let is_needed = |at: usize| at < 2 || table[1..].iter().any(|row| !row[at].is_empty());
    let mut order: Vec<usize> =
        (0..8).filter(|at| is_needed(*at) || random.below(2) == 0).collect();
    if random.below(3) == 0 {
        order.push(8);
    }
    shuffle(&mut order, random);

    for (index, row) in table.iter_mut().enumerate() {
        row.push(if index == 0 { "notes" } else { "'=checked" }.to_owned());
        *row = order.iter().map(|at| row[*at].clone()).collect();
    }
    for name in &mut table[0] {
        match random.below(6) {
            0 => name.make_ascii_uppercase(),
            1 => name.push(' '),
            _ => {}
        }
    }
}

fn save(table: &Table, random: &mut SplitMix64) -> String {
    let separator = [",", ";"][random.below(2) as usize];
    let start = ["", "", "Our settings\n", "sep=?\n"][random.below(4) as usize];
    let quote = |cell: &String| format!("\"{}\"", cell.replace('"', "\"\""));
    let line =
        |row: &Vec<String>| row.iter().map(quote).collect::<Vec<_>>().join(separator) + "\r\n";
    start.replace('?', separator) + &table.iter().map(line).collect::<String>()
}

/// Loads a file, and follows the advice of each refusal. Returns the records and the refusals.
fn load_as_advised(table: &mut Table, random: &mut SplitMix64) -> (Vec<Record>, Vec<String>) {
    let mut options = SheetArgs::default();
    let mut refusals = Vec::new();
    loop {
        let text = save(table, random);
        let reader = open_with(text.as_bytes(), options.clone());
        let why = match reader.and_then(|it| it.map(|input| Ok(input?.record)).collect()) {
            Ok(records) => return (records, refusals),
            Err(why) => why.to_string(),
        };
        if why.contains("--key key --value value") && options.key.is_empty() {
            options.key = vec!["key".to_owned()];
            options.value = Some("value".to_owned());
        } else if why.contains("delete the added columns and leave out --key") {
            let added = table[0].iter().position(|name| name.to_lowercase().trim() == "notes");
            for row in table.iter_mut() {
                row.remove(added.expect("only an added column needs --key"));
            }
            options = SheetArgs { escapes: options.escapes, ..SheetArgs::default() };
        } else {
            assert!(why.contains("--escapes=yes") && options.escapes.is_none(), "{why}\n{text}");
            options.escapes = Some(true);
        }
        refusals.push(why);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_tier(300, 20_000)))]

    #[test]
    fn an_edited_export_loads_as_it_was_meant(mut records in pairs_with_formulas(), seed: u64) {
        // Only an export's own reader takes a key of spaces, or a row of dashes.
        records.retain(|it| !it.key.iter().all(|byte| b"-=+ \t\r\n".contains(byte)));
        prop_assume!(!records.is_empty());
        let random = &mut SplitMix64::new(seed);
        shuffle(&mut records, random);
        let mut table = export(&records);
        edit_columns(&mut table, random);
        if random.below(2) == 0 {
            table.pop();
            records.pop();
        }

        let header = table[0].clone();
        let (found, refusals) = load_as_advised(&mut table, random);
        prop_assert_eq!(found, records, "{:?}", table);

        let has = |wanted: &str| header.iter().any(|name| name.trim().eq_ignore_ascii_case(wanted));
        let names = |part: &str| refusals.iter().any(|why| why.to_lowercase().contains(part));
        prop_assert_eq!(names("unknown column \"notes\""), has("notes"));
        prop_assert!(!has("formulas_are_escaped") || !names("apostrophe"));
    }
}

#[test]
fn another_programs_columns_keep_their_meaning() {
    let selected = |key: &str, value: Option<&str>| SheetArgs {
        key: vec![key.to_owned()],
        value: value.map(str::to_owned),
        ..SheetArgs::default()
    };
    for (input, options, value) in [
        ("key,value,tag\na,1,red\n", selected("key", Some("value")), "1"),
        ("key,value,tag\na,1,2024\n", selected("key", Some("value")), "1"),
        ("id,tag,keyspace\na,red,b\n", selected("id", None), r#"{"tag":"red","keyspace":"b"}"#),
        ("id,text\na,'=1\n", selected("id", Some("text")), "'=1"),
        ("key, value, tag\na, 1,\n", SheetArgs::default(), "1"),
        ("key, value, tag\na,\" 1\",\n", SheetArgs::default(), " 1"),
        ("key\tvalue\tformulas_are_escaped\na\t'=1\\n\t\n", SheetArgs::default(), "=1\\n"),
    ] {
        let found = records_of(&mut open_with(input.as_bytes(), options).unwrap());
        assert_eq!(found, [pair(b"a", value.as_bytes())], "{input}");
    }

    let export = b"key,value,formulas_are_escaped\na,'=1,\n";
    let refusal = open_with(export, selected("key", None)).err().unwrap().to_string();
    assert!(refusal.contains("this is an export"), "{refusal}");

    let mut either = open_with(b"key,value,tag\na,1,7\n", selected("key", Some("value"))).unwrap();
    let refusal = either.next().unwrap().unwrap_err().to_string();
    assert!(refusal.contains("may be the tag of an exported record"), "{refusal}");
}
