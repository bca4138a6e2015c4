//! Tests that dumps round-trip byte for byte and that invalid input is rejected.

use super::*;
use crate::{Attributes, KEY_SIZE_MAX};
use proptest::prelude::*;

use crate::support::by_tier;

const ALL: [Format; 3] = [Format::Ndjson, Format::Tsv, Format::Csv];
const VERIFIED: [Format; 2] = [Format::Ndjson, Format::Tsv];

fn pair(key: &[u8], value: &[u8]) -> Record {
    Record { key: key.to_vec(), value: value.to_vec(), ..Record::default() }
}

fn dump(format: Format, records: &[Record]) -> Vec<u8> {
    dump_in(DumpStyle::default(), format, records)
}

fn dump_in(style: DumpStyle, format: Format, records: &[Record]) -> Vec<u8> {
    let mut out = Vec::new();
    let mut writer = DumpWriter::start(format, style, &mut out).unwrap();
    for record in records {
        writer.record(record, &mut out).unwrap();
    }
    writer.finish(true, None, &mut out).unwrap();
    out
}

fn open(input: &[u8], format: Option<Format>) -> Result<DumpReader<'static>, InputError> {
    DumpReader::open(Box::new(io::Cursor::new(input.to_vec())), format, SheetArgs::default())
}

fn open_with(input: &[u8], options: SheetArgs) -> Result<DumpReader<'static>, InputError> {
    DumpReader::open(Box::new(io::Cursor::new(input.to_vec())), None, options)
}

fn records_of(reader: &mut DumpReader<'_>) -> Vec<Record> {
    reader.map(|input| input.unwrap().record).collect()
}

/// Reads the whole input and returns its records and its error messages.
fn read(input: &[u8]) -> (Vec<(String, String)>, Vec<String>) {
    let mut records = Vec::new();
    let mut problems = Vec::new();
    for item in open(input, None).unwrap() {
        match item {
            Ok(InputRecord { record, .. }) => records.push((
                record.key.escape_ascii().to_string(),
                record.value.escape_ascii().to_string(),
            )),
            Err(problem) => problems.push(problem.to_string()),
        }
    }
    (records, problems)
}

fn entries(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// Generates records that often contain raw bytes, or the separators and quotes of all three
/// formats.
fn pairs() -> impl Strategy<Value = Vec<Record>> {
    let key = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..20),
        "[\\{\\}\"',;\\\\#\r\n\t a-c\u{feff}é\\x00]{1,12}".prop_map(String::into_bytes),
    ];
    let value = prop_oneof![
        prop::collection::vec(any::<u8>(), 0..40),
        "[\\{\\}\"',;\\\\#\r\n\t a-c\u{feff}é\\x00]{0,20}".prop_map(String::into_bytes),
    ];
    let keyspace = prop::option::weighted(0.3, "[ =a-c,\"é;#]{1,9}");
    let expires_ms = prop::option::weighted(0.2, any::<u64>());
    let tag = prop_oneof![3 => Just(0u8), 1 => any::<u8>()];
    let record = (keyspace, key, value, expires_ms, tag).prop_map(
        |(keyspace, key, value, expires_ms, tag)| {
            let expires_ms = expires_ms.filter(|at| *at < u64::MAX);
            Record { keyspace, key, value, attributes: Attributes { expires_ms, tag } }
        },
    );
    prop::collection::vec(record, 0..12)
}

proptest! {
    /// The reader must detect the format and verify the end line itself.
    #[test]
    fn every_dump_loads_byte_for_byte(pairs in pairs()) {
        for format in ALL {
            let bytes = dump_in(DumpStyle { escapes_formulas: true, ..DumpStyle::default() }, format, &pairs);
            let mut reader = open(&bytes, None).unwrap();
            let first = bytes.split(|byte| *byte == b'\n').next().unwrap_or_default();
            prop_assert_eq!(detect(first), Some(format));
            let loaded = records_of(&mut reader);
            prop_assert_eq!(&loaded, &pairs);
            prop_assert_eq!(reader.lines.position(), bytes.len() as u64);
        }
    }

    /// A spreadsheet may split at any set of separators, and removes NUL bytes, quotes and spaces.
    #[test]
    fn no_cell_is_a_formula_and_each_loads_byte_for_byte(
        cells in prop::collection::vec("['=+@\"1a\t\n\r\0＝ ;,-]{0,5}", 3),
    ) {
        let keyspace = Some(cells[2].replace(char::is_control, "x") + "x");
        let records = [Record { keyspace, ..pair(cells[0].as_bytes(), cells[1].as_bytes()) }];
        for (format, escapes_formulas) in ALL.into_iter().flat_map(|it| [(it, false), (it, true)]) {
            let bytes = dump_in(DumpStyle { escapes_formulas, ..DumpStyle::default() }, format, &records);
            let options = SheetArgs { escapes: (!escapes_formulas).then_some(false), ..SheetArgs::default() };
            prop_assert_eq!(&records_of(&mut open_with(&bytes, options).unwrap()), &records);
            if !escapes_formulas || format == Format::Ndjson {
                continue;
            }

            // A spreadsheet that splits at commas sees the quotes of a CSV file.
            let mut is_quoted = false;
            let hide_comma = |c: char| {
                is_quoted ^= c == '"' && format == Format::Csv;
                if is_quoted && c == ',' { 'x' } else { c }
            };
            let text: String = str::from_utf8(&bytes).unwrap().chars().map(hide_comma).collect();
            let text = text.replace(['\0', '"', ' '], "");
            for separators in [",", ";", "\t", ",;", ",\t", ";\t", ",;\t"] {
                for cell in text.split(|c| separators.contains(c) || c == '\n' || c == '\r') {
                    let is_formula = cell.starts_with(['=', '+', '-', '@', '＝']);
                    prop_assert!(!is_formula || cell.parse::<i64>().is_ok(), "{:?} in {:?}", cell, text);
                }
            }
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(by_tier(6, 40)))]

    /// Truncates a dump at every byte. Reading continues after each error, as it does with
    /// `--lenient`.
    #[test]
    fn a_truncated_dump_yields_only_whole_records(pairs in pairs()) {
        for format in VERIFIED {
            let bytes = dump(format, &pairs);
            let header = bytes.iter().position(|byte| *byte == b'\n').unwrap();
            for cut in 0..bytes.len() - 1 {
                let items: Vec<_> = open(&bytes[..cut], Some(format)).into_iter().flatten().collect();
                let is_noticed = items.iter().any(|it| matches!(it, Err(InputError::Corrupt(_))));
                prop_assert!(is_noticed || cut < header, "{:?} cut at {}: {:?}", format, cut, items);
                let records: Vec<Record> = items.into_iter().flatten().map(|it| it.record).collect();
                prop_assert!(pairs.starts_with(&records), "{:?} cut at {}: {:?}", format, cut, records);
            }
        }
    }
}

#[test]
fn truncated_json_yields_only_whole_objects() {
    let objects =
        [r#"{"id":"a","n":123}"#, r#"{"id":"b}","n":[4,{"x":56}]}"#, r#"{"n":"\"}","id":789}"#];
    let read = |text: &str| -> Vec<Result<InputRecord, InputError>> {
        let options = SheetArgs { key: vec!["id".to_owned()], ..SheetArgs::default() };
        let input = Box::new(io::Cursor::new(text.as_bytes().to_vec()));
        DumpReader::open(input, None, options).map_or_else(|why| vec![Err(why)], Iterator::collect)
    };

    let array = format!("[{}]", objects.join(","));
    for text in [objects.join("\n"), array.replace(',', ",\n  "), array] {
        let whole: Vec<_> = read(&text).into_iter().collect::<Result<_, _>>().unwrap();
        assert_eq!(whole.len(), 3);
        for part in (1..text.len()).map(|cut| &text[..cut]) {
            let items = read(part);
            let is_between_lines = objects.iter().any(|it| part.trim_end().ends_with(it));
            let may_pass = is_between_lines && !text.starts_with('[');
            assert!(may_pass || items.iter().any(Result::is_err), "{part}");
            assert!(whole.starts_with(&items.into_iter().flatten().collect::<Vec<_>>()), "{part}");
        }
    }
}

/// Checks the exact bytes of each format. The expected checksum is Python's `zlib.crc32` of
/// `b"\1\0\0\0a\1\0\0\x001" b"\2\0\0\0b\xff\3\0\0\0x,y"`.
#[test]
fn the_formats_are_as_documented() {
    let pairs = [pair(b"a", b"1"), pair(b"b\xff", b"x,y")];
    let text = |format| String::from_utf8(dump(format, &pairs)).unwrap();
    assert_eq!(
        text(Format::Ndjson),
        "{\"t\":\"dump\",\"version\":1}\n\
         {\"t\":\"entry\",\"key\":\"a\",\"value\":\"1\"}\n\
         {\"t\":\"entry\",\"key_b64\":\"Yv8=\",\"value\":\"x,y\"}\n\
         {\"t\":\"summary\",\"records\":2,\"crc32\":\"c3565c1b\",\"complete\":true}\n"
    );
    assert_eq!(
        text(Format::Tsv),
        "#beach-dump version=1\na\t1\nb\\xff\tx,y\n#end records=2 crc32=c3565c1b\n"
    );
    assert_eq!(
        text(Format::Csv),
        "key,value,key_b64,value_b64,keyspace,expires_ms,tag\n\
         a,1,,,,,\n\
         ,\"x,y\",Yv8=,,,,\n"
    );
}

#[test]
fn a_csv_dump_with_an_end_row_is_still_verified() {
    let dump = "t,key,value,key_b64,value_b64,keyspace,expires_ms,tag,apostrophe_escapes_formulas\n\
                entry,a,'1,,,,,,\n\
                entry,,\"x,y\",Yv8=,,,,,\n\
                summary,2,c3565c1b,,,,,,\n";
    assert_eq!(read(dump.as_bytes()), (entries(&[("a", "1"), ("b\\xff", "x,y")]), vec![]));

    let cut = &dump[..dump.find("summary").unwrap()];
    let marked = dump.replace("c3565c1b,", "c3565c1b,incomplete");
    for (changed, why) in
        [(&*dump.replace("'1", "2"), "should have"), (cut, "truncated"), (&marked, "incomplete")]
    {
        assert!(read(changed.as_bytes()).1[0].contains(why), "{changed}");
    }
}

/// The count or the checksum detects an extra record, a missing record, swapped records and a
/// changed byte.
#[test]
fn a_dump_that_was_changed_is_noticed() {
    let pairs = [pair(b"a", b"1"), pair(b"b", b"zz")];
    for format in VERIFIED {
        let text = String::from_utf8(dump(format, &pairs)).unwrap();
        let lines: Vec<&str> = text.lines().collect();
        let fewer = [lines[0], lines[1], lines[3]].join("\n");
        let more = [lines[0], lines[1], lines[1], lines[2], lines[3]].join("\n");
        let swapped = [lines[0], lines[2], lines[1], lines[3]].join("\n");
        for changed in [fewer, more, swapped, text.replace("zz", "zy")] {
            let last = open(changed.as_bytes(), None).unwrap().last().unwrap();
            assert!(matches!(last, Err(InputError::Corrupt(_))), "{changed}");
        }
        let (_, problems) = read([text.as_str(), &text].concat().as_bytes());
        assert!(problems[0].contains("after the dump's end line"), "{problems:?}");
    }
}

/// Typical user files: no header, no end line, Windows line endings, a byte order mark, blank
/// lines.
#[test]
fn files_from_other_programs_are_detected_and_read() {
    let two = entries(&[("a", "1"), ("b", "2")]);
    for input in [
        "{\"key\":\"a\",\"value\":\"1\"}\r\n\r\n{\"value\":\"2\",\"key\":\"b\"}",
        "{\"t\":\"entry\",\"key_b64\":\"YQ==\",\"value\":\"1\"}\n{\"key\":\"b\",\"value\":\"2\"}\n",
        "a\t1\r\nb\t2\r\n",
        "\u{feff}a\t1\n\nb\t2",
        "key,value\na,1\nb,2\n",
        "\u{feff}\"value\",\"key\"\r\n\"1\",a\r\n2,\"b\"\r\n",
        "key_b64,value\nYQ==,1\nYg==,2",
    ] {
        assert_eq!(read(input.as_bytes()), (two.clone(), vec![]), "{input}");
    }

    assert_eq!(read(b"{a}\t1\n"), (entries(&[("{a}", "1")]), vec![]));
    assert_eq!(read(b"#a\t\n"), (entries(&[("#a", "")]), vec![]));
    assert_eq!(read(b"key,value\na,\"1\r\n2\n\"\"3\"\n").0, entries(&[("a", "1\\r\\n2\\n\\\"3")]));

    for no_dump in [&b""[..], b"\r\n", b"just words\n", b"id,name\n1,x\n", b"a\0\t\0b\0\n\0"] {
        assert!(
            matches!(open(no_dump, None), Err(InputError::WrongFileType { .. })),
            "{no_dump:?}"
        );
    }
    assert!(open(b"", Some(Format::Tsv)).unwrap().next().is_none());
}

/// Each invalid line is reported with its number, and the valid line after it is still read.
#[test]
fn a_bad_line_has_a_number_and_reading_goes_on() {
    for (input, why) in [
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "bad JSON at column 10",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "missing field \"value\"",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":[],\"value\":\"\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "\"key\" is not a string",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n[]\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "not a JSON object",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"key_b64\":\"\",\"value\":\"\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "cannot be used together",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"op\":\"del\",\"key\":\"b\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "beach apply",
        ),
        (
            "{\"key\":\"a\",\"value\":\"1\"}\n{\"key\":\"b\",\"value_b64\":\"*\"}\n{\"key\":\"c\",\"value\":\"3\"}\n",
            "bad base64",
        ),
        ("a\t1\nb\nc\t3\n", "no tab"),
        ("a\t1\nb\t2\t\nc\t3\n", "more than one tab"),
        ("a\t1\nb\t\\q\nc\t3\n", "--escapes=no"),
        ("a\t1\n#beach-dump version=9\nc\t3\n", "version=9"),
        ("key,value\na,1\nb\nc,3\n", "1 cell, but the header has 2 columns"),
        ("key,value\na,1\nb,x\"y\nc,3\n", "a quote within"),
        ("key,value\na,1\nb,\"x\"y\nc,3\n", "a closing quote must"),
        ("key,value,key_b64\na,1,\nb,2,Yg==\nc,3,\n", "both filled"),
    ] {
        let number = if input.starts_with("key,") { 3 } else { 2 };
        let (found, problems) = read(input.as_bytes());
        assert_eq!(found, entries(&[("a", "1"), ("c", "3")]), "{input}");
        assert_eq!(problems.len(), 1, "{problems:?}");
        assert!(problems[0].starts_with(&format!("line {number}: ")), "{problems:?}");
        assert!(problems[0].contains(why), "{problems:?} does not say {why}");
    }
}

/// Without strict quoting, an unclosed quote would turn the rest of the file into one value.
#[test]
fn an_unclosed_quote_is_reported_where_it_opens() {
    let (found, problems) = read(b"key,value\na,\"1\nb,2\nc,3\n");
    assert_eq!(found, entries(&[("b", "2"), ("c", "3")]));
    assert_eq!(problems, ["line 2: a quote that opens here is never closed"]);
}

/// Parses valid `apply` operations and rejects slightly invalid ones.
#[test]
fn operations_are_parsed_strictly() {
    let parse = |line: &str| parse_operation(line.as_bytes());
    let record = pair(b"a", &[0xff]);
    assert_eq!(
        parse(r#"{"op":"put","key":"a","value_b64":"/w=="}"#),
        Ok(Operation::Put(record, None))
    );
    assert_eq!(parse(r#"{"op":"del","key":"a"}"#), Ok(Operation::Delete(None, b"a".to_vec())));
    assert_eq!(parse(r#"{"op":"commit"}"#), Ok(Operation::Commit(Default::default())));

    // Python writes a time as a float, and many programs write a missing time as `null`.
    let ending =
        |at: &str| parse(&format!(r#"{{"op":"put","key":"a","value":"","expires_ms":{at}}}"#));
    for (at, expires_ms) in [("1797542400000.0", Some(1_797_542_400_000)), ("null", None)] {
        let record = Record { attributes: Attributes { expires_ms, tag: 0 }, ..pair(b"a", b"") };
        assert_eq!(ending(at), Ok(Operation::Put(record, None)));
    }
    assert!(ending("1.5").is_err());

    for (line, why) in [
        (r#"{"op":"put","key":"a"}"#, "missing field \"value\""),
        (r#"{"op":"del"}"#, "missing field \"key\""),
        (r#"{"op":"del_range","keyspace":"users"}"#, "needs \"from\", \"to\" or both"),
        (r#"{"op":"put","key":"a","value":"","tag":256}"#, "\"tag\" must be at most 255"),
        (r#"{"op":"delete","key":"a"}"#, "unknown operation \"delete\""),
        (r#"{"key":"a","value":"1"}"#, "beach load"),
        (r#"{"op":"put","key":"\ud800","value":""}"#, "bad JSON"),
    ] {
        let refused = parse(line).unwrap_err();
        assert!(refused.contains(why), "{refused} does not say {why}");
    }
}

/// A key that is one byte too long is reported with its line number, rather than later when the
/// batch is written.
#[test]
fn sizes_are_checked_with_the_line() {
    let longest = "k".repeat(KEY_SIZE_MAX);
    let (found, problems) = read(format!("{longest}\t1\n{longest}k\t2\n").as_bytes());
    assert_eq!(found.len(), 1);
    assert_eq!(problems, ["line 2: the key has 65536 bytes, limit is 65535"]);
}

/// Returns the records and the errors of an input that arrives in reads of `read_size` bytes.
fn read_in_pieces(input: &[u8], key: Option<&str>, read_size: usize) -> Vec<String> {
    let input = io::BufReader::with_capacity(read_size, io::Cursor::new(input.to_vec()));
    let options =
        SheetArgs { key: key.map(str::to_owned).into_iter().collect(), ..SheetArgs::default() };
    match DumpReader::open(Box::new(input), None, options) {
        Ok(reader) => reader.map(|item| format!("{item:?}")).collect(),
        Err(error) => vec![error.to_string()],
    }
}

proptest! {
    #[test]
    fn the_sizes_of_the_reads_do_not_change_the_result(
        mark in prop::sample::select(vec!["", "\u{feff}"]),
        header in prop::sample::select(vec!["key,value", "key\tb", "[a]\tb", r#"[{"key":"a"}"#]),
        rest in "[\r\n]{1,3}[a,\t\"\r\n]{0,24}",
        is_wide: bool,
        key in prop::option::of(Just("key")),
        read_size in 1..4_usize,
    ) {
        let text = format!("{mark}{header}{rest}");
        let wide = text.encode_utf16().flat_map(u16::to_le_bytes).collect();
        let input = if is_wide { wide } else { text.into_bytes() };
        prop_assert_eq!(read_in_pieces(&input, key, read_size), read_in_pieces(&input, key, 4096));
    }
}

mod edited_exports;
