//! Loads files as people, spreadsheets and other programs save them. Either the right rows are
//! loaded, or the error names the option that resolves the ambiguity.

use crate::support::{RunResult, TestDir, bare};

/// Loads the input with these options and returns what the store then holds.
fn loaded(options: &[&str], input: impl AsRef<[u8]>) -> String {
    let place = TestDir::new();
    place.feed(&[&["load", "-"], options].concat(), input).expect(0);
    place.run(["scan", "--decode", "json"]).expect(0).text().to_owned()
}

fn load_file(place: &TestDir, options: &[&str], input: impl AsRef<[u8]>) -> RunResult {
    RunResult::of(place.beach().arg("load").arg(place.file("input", input)).args(options))
}

fn utf16(text: &str, bytes: impl Fn(u16) -> [u8; 2]) -> Vec<u8> {
    text.encode_utf16().flat_map(bytes).collect()
}

/// Loads the same two rows in each form that Excel, LibreOffice, pandas, `jq` or a person might
/// write.
#[test]
fn the_same_rows_are_loaded_from_every_csv_dialect() {
    let rows = "A1\t{\"name\":\"Spade, rød\",\"price\":\"12,50\"}\nB2\t{\"name\":\"5'9\\\" tall\",\"price\":\"\"}\n";
    let csv = "sku,name,price\nA1,\"Spade, rød\",\"12,50\"\nB2,\"5'9\"\" tall\",\n";
    let semicolons = "sku;name;price\r\nA1;Spade, rød;12,50\r\nB2;\"5'9\"\" tall\";\r\n";
    let tabs = "sku\tname\tprice\nA1\t\"Spade, rød\"\t12,50\nB2\t5'9\" tall\t\n";
    let returns = semicolons.replace("\r\n", "\r");
    let marked = format!("\u{feff}{semicolons}");
    let latin: Vec<u8> = semicolons.chars().map(|c| c as u8).collect();
    let short = csv.replace("tall\",\n", "tall\"\n \t \n");
    let empty = "sku;name;price;;\n;;;;\nA1;Spade, rød;12,50;;\nB2;\"5'9\"\" tall\";;;\n;;;;\n";
    let title = format!("Stock on Monday;;\r\n\r\n{semicolons}");

    for input in [
        csv,
        semicolons,
        tabs,
        &returns,
        &marked,
        &short,
        empty,
        &title,
        "sku; name; price\nA1; Spade, rød; 12,50\nB2; 5'9\" tall; \n",
        &format!("sep=;\r\n{semicolons}"),
        &csv.replace(',', "|").replace("Spade| rød", "Spade, rød").replace("12|50", "12,50"),
    ] {
        assert_eq!(loaded(&["--key", "sku"], input), rows, "{input}");
        let text = input.trim_start_matches('\u{feff}');
        let wide = utf16(&format!("\u{feff}{text}"), u16::to_le_bytes);
        assert_eq!(loaded(&["--key", "sku"], wide), rows, "in UTF-16: {input}");
    }

    assert_eq!(loaded(&["--key", "sku", "--charset", "windows-1252"], latin), rows);
    let bare = utf16(semicolons, u16::to_be_bytes);
    assert_eq!(loaded(&["--key", "sku", "--charset", "utf-16be"], bare), rows);
}

/// A line break in a column's name must not decide how the other lines end.
#[test]
fn the_bytes_of_a_quoted_cell_stay_whatever_ends_the_rows() {
    let breaks = ["\n", "\r", "\r\n", "\r\r\n", "\r\r"];
    for ending in ["\n", "\r", "\r\n", "\r\r\n"] {
        for in_name in breaks {
            let mut input = format!("id,\"unit{in_name}price\",note{ending}");
            let mut expected = String::new();
            for (id, in_cell) in breaks.iter().enumerate() {
                input += &format!("{id},5,\"x{in_cell}y\"{ending}");
                let escaped = in_cell.replace('\r', r"\x0d").replace('\n', r"\n");
                expected += &format!("{id}\tx{escaped}y\n");
            }
            assert_eq!(loaded(&["--key", "id", "--value", "note"], &input), expected, "{input:?}");
        }
    }
}

#[test]
fn duplicate_keys_and_a_missing_key_option_are_reported() {
    let (place, rows) = (TestDir::new(), "id\tname\tfee\n1\ta\t5\n2\tb\t5\n2\tc\t5\n1\td\t5\n");
    place.feed(&["load", "-"], rows).expect(2).stderr_has("--key COLUMN");
    let said = "2 rows replaced a different row with the same key; the first is in line 4";
    place.feed(&["load", "--key", "id", "-"], rows).expect(6).stderr_has(said);
}

/// The objects may be one per line, indented, or in an array on one or several lines. Numbers keep
/// every digit.
#[test]
fn json_is_loaded_by_a_field() {
    let lines = "{\"id\":1,\"name\":\"Ada\",\"at\":1.50}\n{\"name\":\"Bob\",\"id\":20,\"at\":12345678901234567890123}\n";
    let indented = "{\n  \"id\": 1,\n  \"name\": \"Ada\",\n  \"at\": 1.50\n}\n{\n  \"name\": \"Bob\",\n  \"id\": 20,\n  \"at\": 12345678901234567890123\n}\n";
    let array = format!("[{}]", lines.trim_end().replace('\n', ", "));
    let long = format!("[\n{}\n]\n", indented.trim_end().replace("}\n{", "},\n{"));
    let rows = "1\t{\"name\":\"Ada\",\"at\":1.50}\n20\t{\"name\":\"Bob\",\"at\":12345678901234567890123}\n";
    let late = format!("\r\n{long}");

    for input in [lines, indented, &array, &long, &late, &lines.replace('\n', "\r\n")] {
        assert_eq!(loaded(&["--key", "id"], input), rows, "{input}");
        let names = loaded(&["--key", "name", "--value", "id"], input);
        assert_eq!(names, "Ada\t1\nBob\t20\n", "{input}");
    }

    let own = "[{\"key\":\"a\",\"value\":\"1\"},\n{\"key\":\"b\",\"value_b64\":\"Mg==\"}]";
    assert_eq!(loaded(&[], own), "a\t1\nb\t2\n");

    let refused = |options: &[&str], input: &str| {
        let place = TestDir::new();
        let ran = load_file(&place, options, input).expect(2);
        assert!(!place.db().exists(), "a store for nothing");
        ran
    };
    refused(&["--key", "id"], &array[..array.len() - 1]).stderr_has("is truncated");
    refused(&["--key", "id"], "[1,\n2]").stderr_has("jq -c '.[]'");
    refused(&["--key", "at"], "{\"id\":1}\n").stderr_has("no field \"at\"");
    refused(&["--key", "id"], "{\"id\":null}\n").stderr_has("no key");
}

/// `scan` escapes backslashes, so the help of `--key` names the option that prints rows as JSON.
#[test]
fn the_help_says_how_to_scan_rows_as_json() {
    let help = RunResult::of(bare().env("COLUMNS", "500").args(["load", "--help"])).expect(0);
    assert!(help.text().contains("scan --values-only"));
    let rows = loaded(&["--key", "sku"], "sku,name\nA1,\"6\"\" net\nlarge\"\n");
    let row: serde_json::Value = serde_json::from_str(&rows["A1\t".len()..]).expect("JSON");
    assert_eq!(row["name"], "6\" net\nlarge");
}

/// Backslashes in a TSV file may be literal or may start escapes. `--escapes` overrides the
/// default.
#[test]
fn the_escapes_option_controls_backslashes_in_tsv() {
    let columns = ["load", "--key", "id", "--value", "text"];
    for (words, input) in
        [(&columns[..], "id\ttext\nx\tC:\\new\\table\n"), (&["load"], "x\tC:\\new\\table\n")]
    {
        let place = TestDir::new();
        place.feed(words, input).expect(2).stderr_has("--escapes=no");
        for (option, value) in [("--escapes=no", "C:\\new\\table"), ("--escapes", "C:\new\table")] {
            place.feed(&[words, &[option]].concat(), input).expect(0);
            place.run(["get", "--raw", "x"]).expect(0).prints(value);
        }
    }

    // A dump declares its escapes with its header.
    let dump = "#beach-dump version=1\nx\t\\n\n#end records=1 crc32=368c4c4a\n";
    TestDir::new().feed(&["load"], dump).expect(0);
}

#[test]
fn the_header_and_the_quotes_of_a_spreadsheet_are_not_stored_as_data() {
    for input in ["key\tvalue\nx\t1\n", "x\t\"size \"\"XL\"\"\"\n"] {
        TestDir::new().feed(&["load"], input).expect(2).stderr_has("--key");
    }
}

#[test]
fn a_repeated_key_is_found_in_every_format() {
    let json = "{\"key\":\"x\",\"value\":1}\n{\"key\":\"x\",\"value\":1,\"ttl\":9}\n";
    for input in ["x\t1\nx\t2\n", "key,value\nx,1\ny,1\nx,2\n", json] {
        let ran = TestDir::new().feed(&["load", "--json"], input).expect(6);
        assert_eq!(ran.objects()[0]["replaced"], 1, "{input}");
    }
    TestDir::new().feed(&["load"], "x\t1\ny\t2\nx\t1\n").expect(0);
}

#[test]
fn a_short_row_is_padded_unless_it_ends_the_input_without_a_line_ending() {
    let cut = "sku,name,price,,\nA1,Spade\nB2,Buc";
    let place = TestDir::new();
    load_file(&place, &["--key", "sku"], cut)
        .expect(3)
        .stderr_has("line 3: the input is truncated");
    assert!(!place.db().exists());

    let options = ["--key", "sku", "--value", "price"];
    assert_eq!(loaded(&options, format!("{cut}\n")), "A1\t\nB2\t\n");
    assert_eq!(loaded(&options, format!("{cut},5")), "A1\t\nB2\t5\n");
    assert_eq!(loaded(&["--key", "sku"], "sku,\nA1\nB2"), "A1\t{}\nB2\t{}\n");
}

#[test]
fn a_record_is_read_like_a_put() {
    for mode in [&[][..], &["--sorted"]] {
        let place = TestDir::new();
        let input = r#"{"key":8080,"value":true,"ttl":"10h"}"#;
        load_file(&place, mode, input).expect(0);
        place.run(["get", "8080"]).expect(0).prints("true\n");
        let left_ms = &place.run(["ttl", "--json", "8080"]).expect(0).objects()[0]["left_ms"];
        assert!((30_000_000..=36_000_000).contains(&left_ms.as_u64().expect("a TTL")));

        let ran = load_file(&place, mode, input.replace("ttl", "in")).expect(2);
        ran.stderr_has(
            "no field \"in\"; its fields are key, value, ttl, expires_ms, tag, keyspace",
        );
    }
}

#[test]
fn several_columns_are_joined_into_a_key() {
    let keys = ["--key", "town", "--key", "time"];
    let rows = "Hull:\t{\"tide\":\"high\"}\nHull:10:00\t{\"tide\":\"low\"}\n";
    let json =
        r#"[{"time":"10:00","town":"Hull","tide":"low"},{"time":"","town":"Hull","tide":"high"}]"#;
    assert_eq!(loaded(&keys, "time,town,tide\n10:00,Hull,low\n,Hull,high\n"), rows);
    assert_eq!(loaded(&keys, json), rows);

    // These rows differ only in the columns of the key.
    let ambiguous = "town,time\na:b,c\na,b:c\n";
    load_file(&TestDir::new(), &keys, ambiguous).expect(6).stderr_has("a different row");
    let separated = loaded(&[&keys[..], &["--key-separator", "/"]].concat(), ambiguous);
    assert_eq!(separated, "a/b:c\t{}\na:b/c\t{}\n");

    assert_eq!(loaded(&["--key", "town,time"], json), rows);
    assert_eq!(loaded(&["--key", "a,b"], "a,b\n1,2\n"), "1:2\t{}\n");
    assert_eq!(loaded(&["--key", "a,b"], "a;b;a,b\n1;2;3\n"), "3\t{\"a\":\"1\",\"b\":\"2\"}\n");
}

#[test]
fn a_file_without_a_header_gets_its_names_from_an_option() {
    let options = ["--columns", "sku,name", "--key", "sku", "--value", "name"];
    for input in ["[1],a;b;c\n2,d\n", "\u{feff}[1]\ta;b;c\r\n2\td", "[1];\"a;b;c\"\n2;d\n"] {
        assert_eq!(loaded(&options, input), "2\td\n[1]\ta;b;c\n", "{input}");
    }
    assert_eq!(loaded(&options, "1,\"a\nb\"\n"), "1\ta\\nb\n");
    assert_eq!(loaded(&[&options[..], &["--skip", "1"]].concat(), "old,names\n1,a\n"), "1\ta\n");

    for (input, why) in
        [("1;2,5\n", "--separator"), ("1,2,3\n", "--separator"), ("sku,name\n", "repeats")]
    {
        load_file(&TestDir::new(), &options, input).expect(2).stderr_has(why);
    }
}

#[test]
fn joined_files_get_no_wrong_key_where_they_meet() {
    for input in ["\u{feff}a\t1\r\n\u{feff}b\t2\r\n", "key,value\na,1\nkey,value\nb,2\n"] {
        let place = TestDir::new();
        let ran = place.feed(&["load"], input);
        let is_read = ran.code == 0 && place.run(["keys"]).text() == "a\nb\n";
        assert!(is_read || ran.code == 2 && ran.err.contains("line "), "{ran:?}");
    }
}

/// Ambiguous input is refused, and nothing is stored. The error names the problem or the option
/// that resolves it.
#[test]
fn ambiguous_input_is_refused_with_a_hint() {
    let key = &["--key", "sku"][..];
    for (options, input, why) in [
        (key, &b"sku,name\nA1,caf\xe9\n"[..], "--charset windows-1252"),
        (key, b"caf\xe9,sku\n", "--charset windows-1252"),
        (key, b"s\0k\0u\0\n\0", "--charset utf-16le"),
        (key, b"| sku | name |\n|---|:--|\n| A1 | x |\n", "a separator line"),
        (key, b"```csv\nsku,name\nA1,x\n```\n", "a separator line"),
        (key, b"sku,n\n---,-\nA1,x\n", "a separator line"),
        (key, b"| sku | name |\n|:-|:-|\n| A1 | x |\n", "a separator line"),
        (key, b"sku,name\nA1,x\nsku,name\nB2,y\n", "repeats the header"),
        (key, b"sku,name\nA1,x\n\xef\xbb\xbf\"sku\",name\n", "repeats the header"),
        (key, b"Stock\nsku,name\rA1,x\r", "contains a carriage return"),
        (key, b"sku|name\nA1|x\n(1 row)\n", "not a row"),
        (key, b"sku,name\nA1,x\nSource: the shop\n", "1 cell, but the header has 2 columns"),
        (key, b"sku,name\n,Bob\n", "no key"),
        (key, b"sku,name\nA1,x,y\n", "3 cells, but the header has 2 columns"),
        (key, b"sku\tname\nA1\t\"Big\" Bob\n", "--no-quotes"),
        (key, b"sku,name\nA1, \"Smith, John\"\n", "--no-quotes"),
        (key, b"sku,name\nA1,\"Smith\nB2,x\n", "never closed"),
        (key, b"from,to\nMonday,Friday\nsku,name\n", "if line 3 names the columns, add --skip 2"),
        (key, b"id\nsku\n", "no column \"sku\"; the columns are: id"),
        (key, b"sku,a,a\n1,2,3\n", "two columns are called \"a\""),
        (key, b"sku,,\n1,2,3\n", "columns without a name"),
        (&[], b"b\t1\n\t\n", "neither key nor value"),
        (&[], b"\tBob\n\tCy\n", "a second line has an empty key"),
        (&[], b"key,value\n,1\n", "the key is empty"),
        (&[], b"a\tcaf\xe9\r\n", "--charset windows-1252"),
        (&[], b"key,value\r\na,caf\xe9\r\n", "--charset windows-1252"),
    ] {
        let place = TestDir::new();
        let ran = load_file(&place, options, input);
        assert!(matches!(ran.code, 2 | 5), "{}: {}", input.escape_ascii(), ran.err);
        ran.stderr_has(why);
        assert!(!place.db().exists(), "a store for nothing");
    }

    let bob = "A1\t{\"name\":\"\\\"Big\\\" Bob\"}\n";
    assert_eq!(loaded(&["--key", "sku", "--no-quotes"], "sku\tname\nA1\t\"Big\" Bob\n"), bob);
    let skipped = "from,to\nMonday,Friday\nsku,name\nA1,x\n";
    assert_eq!(loaded(&["--key", "sku", "--skip", "2"], skipped), "A1\t{\"name\":\"x\"}\n");
    assert_eq!(loaded(&["--key", "a", "--separator", ":"], "a:b\n1:2\n"), "1\t{\"b\":\"2\"}\n");
    assert_eq!(loaded(&["--key", "sku"], ",sku\n0,A1\n,B2\n"), "A1\t{\"\":\"0\"}\nB2\t{}\n");
    assert_eq!(loaded(&[], "key,value\na,1\n,\n"), "a\t1\n");

    // This is how `scan` prints an empty key with an empty value.
    assert_eq!(loaded(&[], "\t\nb\t1\n"), "\t\nb\t1\n");
    // These must not be mistaken for a JSON array, or for an Office file, which has `xl/` at byte
    // 30.
    for printed in ["\t[1,2]\nb\t1\n", "img:1\thttps://example.com/img/xl/1.png\n"] {
        assert_eq!(loaded(&[], printed), printed);
    }
}

/// A refused load removes the store that it has created, but never a store that holds data.
#[test]
fn a_refused_load_removes_nothing_that_was_stored() {
    let place = TestDir::new();
    let bad = place.file("bad.tsv", "a\t1\nnonsense\n");
    let script = format!("put tide low\nload '{}'\n", bad.display());
    place.feed(&[], script).expect(2).stderr_has("nothing was stored");
    place.run(["scan"]).expect(0).prints("tide\tlow\n");

    let new = TestDir::new();
    let script = format!("load --sorted '{}'\n", bad.display());
    new.feed(&[], script).expect(2).stderr_has("removed the new store");
    assert!(!new.db().exists());

    // An empty directory that already existed, for example for a service, is kept.
    let made = TestDir::new();
    std::fs::create_dir(made.db()).expect("a directory");
    load_file(&made, &["--sorted"], "a\t1\nnonsense\n").expect(2).stderr_has("nothing was stored");
    assert_eq!(std::fs::read_dir(made.db()).expect("it is still there").count(), 0);

    // Another process writes to the same new store concurrently.
    for _ in 0..20 {
        let new = TestDir::new();
        let waiting = new.start(&["put", "tide", "low"]);
        let loading = new.start(&["load", "--sorted", bad.to_str().expect("a plain path")]);
        let (put, load) = (waiting.wait(), loading.wait());
        load.expect(2);
        assert!(put.code == 0, "{}", put.err);
        new.run(["scan"]).expect(0).prints("tide\tlow\n");
    }
}

/// The error identifies the file types of programs that users are likely to migrate from.
#[test]
fn known_file_types_are_named_in_the_error() {
    let zip = |name: &str| [b"PK\x03\x04", &[0; 26][..], name.as_bytes()].concat();
    for (input, what) in [
        (b"REDIS0011\xfa\tredis-ver\x057.2.4".to_vec(), "a Redis dump"),
        (b"*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n".to_vec(), "redis-cli -p 7379 --pipe"),
        (zip("[Content_Types].xml"), "save its sheet as CSV"),
        (zip("notes.txt"), "a ZIP archive"),
        (b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1\0\0".to_vec(), "an Office file"),
    ] {
        let place = TestDir::new();
        place.feed(&["load", "-"], &input).expect(5).stderr_has(what);
        place.feed(&["load", "-", "--key", "sku"], &input).expect(5).stderr_has(what);
        assert!(!place.db().exists());
    }
}

/// Scripts and config files work with CRLF or CR line endings, with a byte order mark, and in
/// UTF-16.
#[test]
fn commands_and_options_saved_on_windows_mean_the_same() {
    let script = "put tide low\r\nput crab \\\r\n  \"walks\r\nsideways\"\r\n\r\nscan\r\n";
    let rows = "crab\twalks\\nsideways\ntide\tlow\n";
    for bytes in [
        script.as_bytes().to_vec(),
        format!("\u{feff}{script}").into_bytes(),
        script.replace("\r\n", "\r").replace("walks\r", "walks\n").into_bytes(),
        utf16(&format!("\u{feff}{script}"), u16::to_le_bytes),
    ] {
        TestDir::new().feed(&[], bytes).expect(0).prints(rows);
    }
    let place = TestDir::new();
    let options = "db shop\r\ndurability second\r\n";
    for (name, bytes) in [
        ("marked", format!("\u{feff}{options}").into_bytes()),
        ("returns", options.replace("\r\n", "\r").into_bytes()),
        ("wide", utf16(&format!("\u{feff}{options}"), u16::to_le_bytes)),
    ] {
        let file = place.file(name, bytes);
        let file = file.to_str().expect("a plain path");
        let ran = place.run(["serve", "--config", file, "--check-config"]).expect(0);
        assert!(ran.text().contains("durability second\n"), "{name}: {}", ran.text());
    }
}

/// Excel reads a CSV file as UTF-8 only if it begins with a byte order mark.
#[test]
fn a_dump_for_excel_has_a_byte_order_mark_and_loads_again() {
    let place = TestDir::with(&[("a", "rød")]);
    let marked = place.run(["dump", "--format", "csv", "--bom"]).expect(0);
    assert!(marked.text().starts_with("\u{feff}key,value,"));
    assert_eq!(loaded(&[], marked.text()), "a\trød\n");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_repeated_key_is_found_in_a_long_input_without_a_temporary_directory() {
    let place = TestDir::new();
    let rows: String = (0..300_000).map(|number| format!("{number}\t\n")).collect();
    let rows = rows + "7\tother\n";
    let mut load = place.beach();
    load.arg("load").env("TMPDIR", place.path("absent")).write_stdin(rows);
    RunResult::of(&mut load).expect(6).stderr_has("line 300001, and replaced the row in line 8");
}
