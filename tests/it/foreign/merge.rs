//! The standard merge operators of RocksDB and Pebble.
#![allow(clippy::disallowed_methods, reason = "these tests change other programs' files")]

use std::fs;

use super::rocksdb::copy;
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

const COMMA: &str = "{id=StringAppendOperator;delimiter=,;}";

/// Returns a store whose default column family has this operator, and whose only data is a batch.
fn store_with(operator: &str, count: u32, items: &str) -> TestDir {
    let store = copy("prepared");
    let options = format!(
        "[CFOptions \"default\"]\n  merge_operator={operator}\n\
         [CFOptions \"other\"]\n  merge_operator=UInt64AddOperator\n"
    );
    fs::write(store.db_path("OPTIONS-000010"), options).expect("a file");
    store.create_wal(4, 1, count, items);
    store
}

/// The operands lie on a value (a), on nothing (b), on a tombstone (c), on a range deletion (d),
/// and below a value (e).
#[test]
fn all_commands_agree_on_merged_values() {
    let items =
        "1 a old 1 a p 2 a q 2 a rs 2 b x 2 c old 0 c 2 c y 2 d old 15 d e 2 d z 2 e old 1 e v";
    let store = store_with(COMMA, 13, items);
    let RunResult { code: status, out: pairs, .. } = store.beach_line("scan");
    assert_eq!((status, &*pairs), (0, "a\tp,q,rs\nb\tx\nc\ty\nd\tz\ne\tv\n"));
    assert_eq!(store.beach_line("get a b c d e").out, "p,q,rs\nx\ny\nz\nv\n");
    assert_eq!(
        store.tool_line("beach", "--db new load --no-sync -", &store.beach_line("dump").out).code,
        0
    );
    assert_eq!(store.beach_line("diff db new").code, 0);
    assert_eq!(store.beach_line("diff db new --merge-delimiter +").out, "~ a\tp+q+rs -> p,q,rs\n");
    let found = store.beach_line("find --values --prefix ").out;
    let rows = found.lines().map(|it| it.split('\t').collect::<Vec<_>>());
    let returned = rows.filter(|it| it[4] == "returned").map(|it| [it[0], it[3]].join("\t"));
    assert!(returned.eq(pairs.lines()), "{found}");
    assert!(store.beach_line("find --values --pretty a").out.contains("result  p,q,rs\n"));
    let json = store.beach_line("--json find --values a").out;
    assert_valid("find", &json);
    assert!(json.contains(r#""value":"p,q,rs""#) && json.contains(r#""returned":1"#), "{json}");
}

/// The recorded operators are spelled as RocksDB 11.8.1 writes them.
#[test]
fn the_operator_comes_from_the_user_or_else_from_the_options() {
    for (recorded, given, merged) in [
        ("{id=StringAppendTESTOperator;delimiter=;;}", "", Some("p;q")),
        (r"{id=StringAppendOperator;delimiter=\: \n;}", "", Some("p: \nq")),
        ("StringAppendOperator", "", None),
        ("StringAppendOperator", " --merge-delimiter=", Some("pq")),
        ("{id=Custom;delimiter=,;}", " --merge-delimiter +", None),
        ("nullptr", " --merge-operator stringappend", None),
        ("nullptr", " --merge-operator stringappend --merge-delimiter +", Some("p+q")),
        (COMMA, " --merge-operator concatenate", Some("pq")),
        (COMMA, " --merge-operator none", None),
    ] {
        let store = store_with(recorded, 2, "2 k p 2 k q");
        let RunResult { code: status, out: value, .. } =
            store.beach_line(&format!("get --raw k{given}"));
        assert_eq!((status, &*value), merged.map_or((6, ""), |it| (0, it)), "{recorded}{given}");
    }
    assert_eq!(copy("../pebble").beach_line("get merged").out, "abcdefghijklmnopqrst\n");
}

/// As in RocksDB, the sum wraps around, and an operand of the wrong size counts as zero.
#[test]
fn each_column_family_has_its_own_operator() {
    let store = store_with(COMMA, 4, "5 1 k pppppppp 6 1 k pppppppp 6 1 k x 6 1 k qppppppp");
    store.append_edit("200 1 201 other 2 4");
    assert_eq!(store.beach_line("--in other --enc hex get 6b").out, "5151515151515151\n");
}

#[test]
fn without_a_manifest_no_operand_is_applied_twice() {
    for (second_copy, merged) in [("2 k q", "p,q"), ("2 k p,q", "")] {
        let store = store_with(COMMA, 2, "2 k p 2 k q");
        store.create_wal(6, 2, 1, second_copy);
        fs::remove_file(store.db_path("CURRENT")).expect("removed");
        assert_eq!(store.beach_line("get --raw k").out, merged);
    }
}
