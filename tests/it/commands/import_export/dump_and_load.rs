//! `dump` and `load`: a round trip loses nothing, and every truncation or change is noticed.

use std::ffi::OsStr;
use std::path::Path;

use crate::commands::data::scan::after_a_wrong_clock;
use crate::support::{TestDir, by_tier};

const FORMATS: [&str; 3] = ["ndjson", "tsv", "csv"];

/// The formats that end with a count and a checksum.
const VERIFIED: [&str; 2] = ["ndjson", "tsv"];

/// Returns the Unicode character database as TSV: the code point, a tab, and the rest of the line.
fn unicode() -> String {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("fixtures/data/UnicodeData.txt");
    let text = std::fs::read_to_string(path).expect("the fixture");
    text.lines().map(|line| line.replacen(';', "\t", 1) + "\n").collect()
}

/// A store with pairs that contain every byte, separators, quotes, or nothing at all.
fn binary() -> TestDir {
    let place = TestDir::new();
    let every: Vec<u8> = (0..=255).collect();
    let values: [&[u8]; 8] = [
        b"",
        b"\0",
        b"\n\r\n",
        b"\t",
        b"\"quoted\", \"\"",
        b"\\x00",
        "é\u{2028}".as_bytes(),
        &every,
    ];
    for (n, value) in values.iter().enumerate() {
        place.feed(&["put", &format!("text{n}"), "--value-file", "-"], value).expect(0);
        let key = hex::encode([&[n as u8, 0xff], *value].concat());
        place.feed(&["put", "--enc", "hex", &key, "--value-file", "-"], value).expect(0);
    }
    place
}

fn dump(place: &TestDir, format: &str) -> String {
    let ran = place.run(["dump", "--format", format]).expect(0);
    ran.text().to_owned()
}

fn path<'a>(place: &TestDir, name: &str, text: &'a str) -> (String, &'a str) {
    (place.file(name, text).to_str().expect("a plain path").to_owned(), text)
}

/// Real data is loaded, dumped in each format, loaded again, and dumped again: the bytes are the
/// same, and a scan of the copy gives the original file.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn real_data_round_trips_exactly_in_every_format() {
    let (source, text) = (TestDir::new(), unicode());
    source
        .feed(&["load", "-"], &text)
        .expect(0)
        .prints("")
        .stderr_has("loaded 34924 records, skipped 0");
    source.run(["get", "1F3D6"]).expect(0).prints("BEACH WITH UMBRELLA;So;0;ON;;;;;N;;;;;\n");
    let mut sorted: Vec<&str> = text.lines().collect();
    sorted.sort_by_key(|line| line.split('\t').next());
    let scanned = source.run(["scan"]).expect(0);
    assert!(scanned.text().lines().eq(sorted));
    for format in FORMATS {
        let copy = TestDir::new();
        let dumped = dump(&source, format);
        copy.feed(&["load", "-"], &dumped).expect(0);
        assert!(dump(&copy, format) == dumped, "{format}");
        copy.run(["scan"]).expect(0).prints(&scanned.bytes);
    }
}

/// Round-trips bytes that each format must encode in its own way, through files. The format is
/// first detected from the content, then given with `--format`.
#[test]
fn arbitrary_bytes_round_trip_in_every_format() {
    let source = binary();
    source.run(["flush"]).expect(0);
    let scanned = source.run(["scan", "--enc", "hex"]).expect(0);
    assert_eq!(scanned.text().lines().count(), 16);
    for format in FORMATS {
        for told in [&["load"][..], &["load", "--format", format]] {
            let copy = TestDir::new();
            let (file, _) = path(&copy, "dump", &dump(&source, format));
            copy.run(told.iter().copied().chain([&file[..]])).expect(0);
            copy.run(["scan", "--enc", "hex"]).expect(0).prints(&scanned.bytes);
        }
    }
    // The dumps agree on the count and the checksum in their end lines.
    let ends = VERIFIED.map(|format| dump(&source, format).lines().last().unwrap_or("").to_owned());
    let crc = ends[1].rsplit('=').next().expect("a checksum");
    assert!(ends[0].contains("\"records\":16") && ends[0].contains(crc));
}

/// Truncates a dump at many offsets. The load always fails, unless only trailing whitespace is
/// missing.
#[test]
fn a_truncated_dump_is_detected_at_any_offset() {
    let source = TestDir::with(&[("a", "1"), ("b", "two\nlines"), ("c", "3")]);
    for format in VERIFIED {
        let whole = dump(&source, format);
        for cut in (1..whole.len()).filter(|at| whole.is_char_boundary(*at)).step_by(by_tier(29, 1))
        {
            // Only the last line end is missing, which loses nothing.
            let lossless = whole[cut..].trim().is_empty();
            let ran = TestDir::new().feed(&["load", "--format", format, "-"], &whole[..cut]);
            if lossless {
                assert_eq!(ran.code, 0);
            } else {
                assert!(matches!(ran.code, 2 | 3), "{format} at {cut}: {}", ran.code);
            }
            assert!(lossless || !ran.err.is_empty());
        }
    }
}

/// A dump with a missing record, a missing end line or a changed value is corrupt (status 3). With
/// `--lenient`, one with a missing line loads and reports data loss (status 6).
#[test]
fn a_modified_dump_is_corrupt_and_lenient_reports_data_loss() {
    let source = TestDir::with(&[("a", "1"), ("b", "2"), ("c", "3")]);
    for format in VERIFIED {
        let whole = dump(&source, format);
        let lines: Vec<&str> = whole.lines().collect();
        let without = |skip: usize| {
            let kept = lines.iter().enumerate().filter(|(index, _)| *index != skip);
            kept.map(|(_, line)| format!("{line}\n")).collect::<String>()
        };
        for (bad, left) in [(without(2), "a\nc\n"), (without(4), "a\nb\nc\n")] {
            TestDir::new().feed(&["load", "-"], &bad).expect(3).prints("");
            let place = TestDir::new();
            place.feed(&["load", "--lenient", "-"], &bad).expect(6);
            place.run(["scan", "--keys-only"]).expect(0).prints(left);
        }
        let place = TestDir::new();
        let changed = ["\"value\":\"2\"", "b\t2"]
            .iter()
            .fold(whole.clone(), |text, pair| text.replace(pair, &pair.replace('2', "7")));
        assert!(changed != whole);
        place.feed(&["load", "-"], changed).expect(3).stderr_has("the dump should have 3 records");
    }
}

/// The number of an invalid line is reported, and nothing of its file is stored. `--lenient` skips
/// the line, reports it, and exits with status 6.
#[test]
fn an_invalid_line_is_reported_by_number_or_skipped_on_request() {
    for (format, text) in [
        ("ndjson", "{\"key\":\"a\",\"value\":\"1\"}\nnonsense\n{\"key\":\"b\",\"value\":\"2\"}\n"),
        ("tsv", "a\t1\nnonsense\nb\t2\n"),
        ("csv", "key,value\na,1\nnonsense\nb,2\n"),
    ] {
        let line = format!("line {}: ", if format == "csv" { 3 } else { 2 });
        let place = TestDir::new();
        let (file, _) = path(&place, "input", text);
        let ran = place.run(["load", "--format", format, &file]).expect(2);
        ran.prints("").stderr_has(&line).stderr_has("nothing was stored");
        assert!(!place.db().exists(), "a new store for nothing");
        let ran = place.feed(&["load", "--lenient", "--format", format, "-"], text).expect(6);
        ran.prints("").stderr_has(&line).stderr_has("skipped 1");
        place.run(["scan"]).expect(0).prints("a\t1\nb\t2\n");
        let ran = place.feed(&["load", "--lenient", "--json", "--format", format, "-"], text);
        let objects = ran.expect(6).objects();
        assert_eq!(objects[0]["t"], "skipped");
        assert_eq!((&objects[1]["records"], &objects[1]["skipped"]), (&2.into(), &1.into()));
    }
}

/// Input that is not a dump is refused, and no store is created. The error describes the input and
/// names the accepted formats. Known file types are refused even with `--format`, but an empty file
/// then loads as zero records.
#[test]
fn input_that_is_not_a_dump_is_refused() {
    let place = TestDir::new();
    let known = [
        (&b"SQLite format 3\0\x10\0\x01\x01\0\x40\x20\x20\0\0\0\t\n"[..], "an SQLite database"),
        (b"\x1f\x8b\x08\0\0\0\0\0\0\x03\t\n", "gzip data; decompress it first"),
        (b"k\0\t\0v\0\n\0", "UTF-16 text"),
        (&[0; 5000], "zeros"),
    ];
    let unknown = [
        (&b""[..], "it is empty"),
        (b"\r\n\n", "it is empty"),
        (b"\x7fELF\x02\0\t\n", "its first line"),
        (b"just a word\n", "its first line"),
    ];

    for (input, why) in known.into_iter().chain(unknown) {
        let ran = place.feed(&["load", "-"], input).expect(5);
        ran.stderr_has("standard input is not a BeachDB dump in NDJSON, TSV or CSV: ")
            .stderr_has(why);
    }
    for (input, why) in known {
        place.feed(&["load", "--format", "tsv", "-"], input).expect(5).stderr_has(why);
    }
    assert!(!place.db().exists());

    for (input, why) in known {
        place.feed(&["apply"], input).expect(5).stderr_has("list of operations").stderr_has(why);
    }

    place.feed(&["load", "--format", "tsv", "-"], "").expect(0).stderr_has("loaded 0 records");
    place.run(["load", "/no/such"]).expect(5).stderr_has("could not open /no/such");
    place.run(["load", "/"]).expect(5).stderr_has("could not read /: is a directory");
    place.run(["dump", "--format", "xml"]).expect(2);
}

/// The dump of an empty store is not an empty file, so that a lost dump is noticed.
#[test]
fn an_empty_store_has_a_dump() {
    let source = TestDir::with(&[("a", "1")]);
    source.run(["del", "a"]).expect(0);
    for format in FORMATS {
        let dumped = dump(&source, format);
        assert_eq!(dumped.lines().count(), if format == "csv" { 1 } else { 2 }, "{dumped}");
        TestDir::new().feed(&["load", "-"], &dumped).expect(0);
    }
}

/// `load --sorted` writes SSTables directly and bypasses the WAL. Loading a dump in each format
/// over existing data gives the same pairs.
#[test]
fn sorted_input_is_loaded_as_tables() {
    let source = binary();
    for format in FORMATS {
        let copy = TestDir::with(&[("text0", "old"), ("zz", "kept")]);
        let dumped = dump(&source, format);
        let ran = copy.feed(&["load", "--sorted", "-"], &dumped).expect(0);
        ran.prints("").stderr_has("loaded 16 records, skipped 0");
        let stats = copy.run(["stats", "--json"]).expect(0).objects();
        assert_eq!((&stats[0]["last_seq"], &stats[0]["memtable_entries"]), (&3.into(), &0.into()));
        copy.run(["get", "zz"]).expect(0).prints("kept\n");
        copy.run(["del", "zz"]).expect(0);
        assert!(dump(&copy, format) == dumped, "{format}");
    }
}

/// Tries a key out of order, a duplicate key, an invalid line and a truncated dump. Each is
/// reported, the first three with the line number. Nothing is stored, however much was read.
#[test]
fn input_that_is_not_sorted_is_refused_as_a_whole() {
    let place = TestDir::with(&[("a", "old")]);
    let good: String = (0..2500).map(|n| format!("k{n:05}\tv\n")).collect();
    let load = |text: String, code| place.feed(&["load", "--sorted", "-"], text).expect(code);

    for (bad, why) in [
        ("j\tv\n", "line 2501: key \"j\" is not greater than the previous key \"k02499\""),
        (
            "k02499\tv\n",
            "line 2501: key \"k02499\" is not greater than the previous key \"k02499\"",
        ),
        ("bad\n", "line 2501: "),
        ("\tv\n", "line 2501: key \"\" is not greater than the previous key \"k02499\""),
    ] {
        let ran = load(format!("{good}{bad}k9\tv\n"), 2);
        ran.prints("").stderr_has(why).stderr_has("nothing was stored");
    }

    load("apple\t1\nBanana\t2\n".to_owned(), 2).stderr_has("LC_ALL=C sort");
    load(format!("#beach-dump version=1\n{good}"), 3)
        .stderr_has("is truncated")
        .stderr_has("nothing was stored");
    place.run(["scan"]).expect(0).prints("a\told\n");
    place.run(["lsm"]).expect(0).prints("no SSTables; everything is in the WAL\n");

    load(good, 0).stderr_has("loaded 2500 records");
    place.run(["scan", "--count"]).expect(0).prints("2501\n");

    for flag in ["--lenient", "--no-sync"] {
        place.run(["load", "--sorted", flag, "-"]).expect(2);
    }
}

/// Loads a CSV file as a spreadsheet saves it, with a byte order mark, CRLF and quotes, and then a
/// TSV file.
#[test]
fn a_file_with_a_header_is_loaded_by_column_names() {
    let place = TestDir::new();
    let csv = "\u{feff}sku,name,price\r\nA1,\"Spade, red\",12.50\r\nB2,\"Bucket \"\"XL\"\"\",\r\n";
    let csv = place.file("products.csv", csv);
    let tsv = place.file("products.tsv", "name\tsku\tprice\nSpade, red\tA1\t12.50\n");
    let load = |file: &Path, words: &[&str]| {
        place.run(
            [
                &["load".as_ref(), file.as_os_str()],
                &*words.iter().map(OsStr::new).collect::<Vec<_>>(),
            ]
            .concat(),
        )
    };
    load(&csv, &["--key", "sku"]).expect(0).stderr_has("loaded 2 records");
    let rows = "A1\t{\"name\":\"Spade, red\",\"price\":\"12.50\"}\nB2\t{\"name\":\"Bucket \\\\\"XL\\\\\"\",\"price\":\"\"}\n";
    place.run(["scan"]).expect(0).prints(rows);
    load(&tsv, &["--key", "sku", "--value", "price"]).expect(0);
    place.run(["get", "A1"]).expect(0).prints("12.50\n");

    load(&csv, &["--key", "id"])
        .expect(2)
        .stderr_has("no column \"id\"; the columns are: sku, name, price");
    load(&csv, &["--value", "price"]).expect(2);
    load(&csv, &[]).expect(5).stderr_has("--key COLUMN");
    let new = TestDir::new();
    new.run([OsStr::new("load"), csv.as_os_str(), OsStr::new("--key"), OsStr::new("id")]).expect(2);
    assert!(!new.db().exists(), "a store for a file that cannot be loaded");
    let bad = place.file("bad.csv", "a,b\n1,2\n3,4,5\n4,5\n");
    load(&bad, &["--key", "a"])
        .expect(2)
        .stderr_has("line 3: the row has 3 cells, but the header has 2 columns");
    load(&bad, &["--key", "a", "--lenient"])
        .expect(6)
        .stderr_has("loaded 2 records, skipped 1 line");
    load(&place.file("twice.csv", "a,b,b\n1,2,3\n"), &["--key", "a"]).expect(2).stderr_has("\"b\"");
}

/// The system clock was a day ahead when the store recorded the time, and was then corrected.
/// Expiry times are still Unix times in milliseconds, in every format, in input and in output.
#[test]
fn expiry_times_round_trip_after_the_clock_was_wrong() {
    let (_, now_ms) = after_a_wrong_clock();
    let soon = now_ms + 3_600_000;
    let pair = format!("{{\"key\":\"session\",\"value\":\"ada\",\"expires_ms\":{soon}}}\n");
    let operation = pair.replacen('{', "{\"op\":\"put\",", 1);
    for command in [&["load", "-"][..], &["load", "--sorted", "-"], &["apply"]] {
        let (place, _) = after_a_wrong_clock();
        let input = if command == ["apply"] { &operation } else { &pair };
        place.feed(command, input).expect(0);
        place.run(["get", "session"]).expect(0).prints("ada\n");
        for format in FORMATS {
            let copy = TestDir::new();
            copy.feed(&["load", "-"], dump(&place, format)).expect(0);
            let pair = &copy.run(["get", "--json", "session"]).expect(0).objects()[0];
            let expires_ms = pair["expires_ms"].as_u64().expect("a deadline");
            assert!(expires_ms.abs_diff(soon) < 60_000, "{command:?}, {format}: {pair}");
        }
    }
}

/// The operations from `diff --as-ops` keep expiry times too, even after the clock was wrong.
#[test]
fn applying_a_diff_keeps_expiry_times() {
    let (place, now_ms) = after_a_wrong_clock();
    place.run(["put", "--ttl", "1h", "session", "ada"]).expect(0);
    let copy = TestDir::with(&[("tide", "low")]);
    let (from, to) = (copy.db(), place.db());
    let words = [OsStr::new("diff"), OsStr::new("--as-ops"), from.as_os_str(), to.as_os_str()];
    copy.feed(&["apply"], &copy.run(words).expect(1).bytes).expect(0);
    let pair = &copy.run(["get", "--json", "session"]).expect(0).objects()[0];
    let expires_ms = pair["expires_ms"].as_u64().expect("a deadline");
    assert!(expires_ms.abs_diff(now_ms + 3_600_000) < 60_000, "{pair}");
}
