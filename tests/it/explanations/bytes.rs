//! Everything that the dump programs say about the bytes of a file is true.
//!
//! Each seed runs a history of the model test, and keeps the files that the store had on the way. The
//! tests read the programs' output as a user does, and compare it with the bytes of those files, with
//! the decoded entries and edits, and with `docs/formats`. `BEACH_BYTES_SEEDS=100..200` runs other seeds.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::path::Path;
use std::sync::{Arc, LazyLock, OnceLock};

use beachdb::inspect::utc;
use beachdb::lab::model::runner::live_tables;
use beachdb::vfs::sim::SimVfs;
use beachdb::{Attributes, BottomCompression, Compression, Keyspace, Options, Result};
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use crate::stores::history::{
    DIR, Dice, HistoryRunner, HistoryStep, STRATEGIES, TestCase, run_step,
};
use crate::stores::random::bytes;
use crate::support::{MANIFEST, RunResult, SST, TestDir, WAL, by_tier, chosen_seeds, noise};

/// The most SSTables to keep from before a store's last state.
const EARLIER_TABLES_MAX: usize = 12;

/// Files by name.
type Files = BTreeMap<String, Vec<u8>>;

/// The files of one random store.
struct Sample {
    seed: u64,
    /// The files of the closed store.
    last: Files,
    /// Those files, and earlier ones that the store has removed.
    all: Files,
    /// The output of each dump program for all its files, which several tests read.
    dumps: BTreeMap<&'static str, Dumps>,
}

#[derive(Default)]
struct Dumps {
    fields: OnceLock<BTreeMap<String, Vec<Field>>>,
    objects: OnceLock<BTreeMap<String, Vec<Value>>>,
}

static SAMPLES: LazyLock<Vec<Sample>> = LazyLock::new(|| {
    let seeds = chosen_seeds("BEACH_BYTES_SEEDS", 0..by_tier(6, 100));
    seeds.into_iter().map(Sample::of).collect()
});

impl Sample {
    fn of(seed: u64) -> Sample {
        let mut case = TestCase::mixed(seed);
        case.shape.strategy = (seed % 4) as u8;
        // Threads would make the files depend on the schedule, and the other two steps change no file.
        case.steps.retain(|step| {
            !matches!(
                step,
                HistoryStep::Together { .. } | HistoryStep::Inspect | HistoryStep::Checkpoint
            )
        });

        let mut runner = HistoryRunner::new(&case);
        runner.open().expect("open");
        let mut all = Files::new();
        for step in &case.steps {
            run_step(&mut runner, step);
            let live = live_tables(runner.db().expect("an open store"));
            let mut files = files_of(&runner.vfs);
            // Another SSTable may be the unfinished output of a job.
            files.retain(|name, _| table_number(name).is_none_or(|number| live.contains(&number)));
            all.extend(files);
        }
        let vfs = runner.vfs.clone();
        let runtime = runner.runtime.clone();
        runner.finish().expect("close");

        let tables = all.keys().filter_map(|name| table_number(name)).collect::<Vec<_>>();
        let stride = tables.len().div_ceil(EARLIER_TABLES_MAX).max(1);
        let kept: BTreeSet<u64> = tables.into_iter().step_by(stride).collect();
        all.retain(|name, _| table_number(name).is_none_or(|number| kept.contains(&number)));

        let options = Options::new().vfs(Arc::new(vfs.clone())).runtime(Arc::new(runtime));
        write_the_rest(options, seed).expect("the last writes");
        let last = files_of(&vfs);
        all.extend(last.clone());
        let dumps = [WAL, SST, MANIFEST].map(|program| (program, Dumps::default())).into();
        Sample { seed, last, all, dumps }
    }

    /// Returns a directory with the closed store, and with all files beside it.
    fn on_disk(&self) -> TestDir {
        let dir = TestDir::new();
        fs::create_dir(dir.db()).expect("a directory");
        for (name, content) in &self.last {
            fs::write(dir.db_path(name), content).expect("a file");
        }
        for program in [WAL, SST, MANIFEST] {
            for name in self.names(program) {
                dir.file(name, &self.all[name]);
            }
        }
        dir
    }

    /// Returns the names of the files that a dump program reads.
    fn names(&self, program: &str) -> Vec<&str> {
        let part = match program {
            WAL => ".wal",
            SST => ".sst",
            _ => "MANIFEST-",
        };
        self.all.keys().map(String::as_str).filter(|name| name.contains(part)).collect()
    }

    /// Runs a dump program on all its files.
    fn dump(&self, program: &str, options: &[&str]) -> RunResult {
        let ran = self.on_disk().tool(program, &[options, &self.names(program)].concat());
        assert_eq!(ran.code, 0, "seed {}: {program} {options:?}: {}", self.seed, ran.err);
        ran
    }

    /// Returns the fields that `--hex` prints for each file.
    fn fields(&self, program: &str) -> &BTreeMap<String, Vec<Field>> {
        self.dumps[program].fields.get_or_init(|| parse_hex(self.dump(program, &["--hex"]).text()))
    }

    /// Returns the objects that `--json` prints for each file.
    fn objects(&self, program: &str) -> &BTreeMap<String, Vec<Value>> {
        let options: &[&str] = if program == WAL { &["--json", "--ops"] } else { &["--json"] };
        self.dumps[program].objects.get_or_init(|| by_file(&self.dump(program, options)))
    }
}

/// Groups the JSON objects of a dump by the path in their file's header.
fn by_file(ran: &RunResult) -> BTreeMap<String, Vec<Value>> {
    let mut files = BTreeMap::<String, Vec<Value>>::new();
    let mut path = String::new();
    for object in ran.objects() {
        if object["t"] == "header" {
            path = text(&object["path"]);
        }
        files.entry(path.clone()).or_default().push(object);
    }
    files
}

fn files_of(vfs: &SimVfs) -> Files {
    let in_store = vfs.dump().into_iter().filter(|(path, _)| path.parent() == Some(Path::new(DIR)));
    let name = |path: &Path| path.file_name().expect("a name").to_string_lossy().into_owned();
    in_store.map(|(path, content)| (name(&path), content)).collect()
}

fn table_number(name: &str) -> Option<u64> {
    name.split_once(".sst")?.0.parse().ok()
}

/// Adds what the model's histories lack: tags, every saved setting, a large block, and range deletes
/// without an end. The undo of those deletes stays open.
fn write_the_rest(options: Options, seed: u64) -> Result<()> {
    let pick = |count: u64| (seed % count) as usize;
    let db = options.clone().open(DIR)?;
    db.save_settings(|settings| {
        settings.bloom_bits = [None, Some(1), Some(0), Some(2), Some(32)][pick(5)];
        settings.block_size = [None, Some(1), Some(200)][pick(3)];
        settings.compression = [Some(Compression::None), None][pick(2)];
        settings.bottom_compression = (pick(4) == 3).then_some(BottomCompression::Zstd);
        settings.strategy = Some(STRATEGIES[pick(3)]);
        settings.memtable_size = Some(1 << 20);
        settings.table_size = Some(1 << 20);
        settings.old_logs_size = Some(1 << 20);
        settings.auto_compact = Some(false);
    })?;
    db.close()?;

    let db = options.open(DIR)?;
    let mut rng = Dice::new(seed, 1);
    let users = db.keyspace("users")?;
    let mut attributes = || Attributes {
        expires_ms: rng.one_of(&[None, Some(db.now_ms() + 3_600_000)]),
        tag: rng.one_of(&[0, 7, 255]),
    };
    let mut ingest = db.ingest_writer()?;
    for number in 0..150 {
        ingest.put_with(format!("order:{:04}:paid", number * 20), "by card", attributes())?;
    }
    ingest.put("photo", noise(seed, 17 << 10))?;
    ingest.put("photo:small", "none")?;
    ingest.commit()?;
    if pick(4) == 3 {
        db.erase_history()?;
    }

    for name in ["ada", "bob", "eve"] {
        db.put_with(users.key(name), name, attributes())?;
    }
    db.delete_prefix("k")?;
    db.flush()?;
    db.delete_range(users.key("b")..)?;
    db.flush()?;
    db.delete_prefix("order:1")?;
    db.flush()?;
    db.put_with("tide", "", Attributes { tag: 9, ..attributes() })?;
    db.close()
}

/// A field of an annotated hex dump.
#[derive(Debug)]
struct Field {
    part: String,
    place: Range<usize>,
    /// The printed bytes. Unused space has none.
    bytes: Vec<u8>,
    name: String,
    value: String,
}

/// Parses the output of `--hex` in a pipe.
fn parse_hex(output: &str) -> BTreeMap<String, Vec<Field>> {
    const DIGITS_WIDTH: usize = 16 * 3;
    let mut files = BTreeMap::<String, Vec<Field>>::new();
    let mut path = "";
    let mut part = "";
    for line in output.lines() {
        let Some((offset, rest)) = line.strip_prefix(" 0x").and_then(|it| it.split_once("  "))
        else {
            match line.split_once(": ") {
                Some((file, _)) => path = file,
                None => part = line,
            }
            continue;
        };

        let fields = files.entry(path.to_owned()).or_default();
        let offset = usize::from_str_radix(offset, 16).expect(line);
        let (digits, label) = rest.split_at_checked(DIGITS_WIDTH).unwrap_or((rest, ""));
        let (bytes, size, label) = if part == "unused" {
            let size = digits.strip_suffix(" bytes").and_then(|it| it.parse().ok()).expect(line);
            (Vec::new(), size, part)
        } else {
            let bytes = hex::decode(digits.replace(' ', "")).expect(line);
            let size = bytes.len();
            (bytes, size, label.trim_start())
        };

        if label.is_empty() {
            let field = fields.last_mut().expect("a field that continues");
            assert_eq!(field.place.end, offset, "{path}: {line}");
            field.place.end += size;
            field.bytes.extend(bytes);
            continue;
        }
        let (name, value) = label.split_once(": ").unwrap_or((label, ""));
        fields.push(Field {
            part: part.to_owned(),
            place: offset..offset + size,
            bytes,
            name: name.to_owned(),
            value: value.to_owned(),
        });
    }
    files
}

fn text(value: &Value) -> String {
    value.as_str().map_or_else(|| value.to_string(), str::to_owned)
}

fn number(value: &Value) -> u64 {
    value.as_u64().unwrap_or_else(|| panic!("{value} is not a number"))
}

fn of_kind<'a>(objects: &'a [Value], kind: &'a str) -> impl Iterator<Item = &'a Value> {
    objects.iter().filter(move |object| object["t"] == kind)
}

/// Requires that a label says what its bytes are. A name such as `field 7` does not.
fn assert_named(place: &str, name: &str, value: &str) {
    let is_vague = ["unknown", "malformed", "corrupt", "unreadable"]
        .iter()
        .any(|word| name.contains(word) || value.contains(word));
    assert!(!is_vague && !name.contains("field"), "{place}: {name}: {value}");
}

/// Requires that the printed fields are the bytes of each file, in order, and that each has a name.
/// Returns the tags of the tagged fields.
fn assert_every_byte_is_named(program: &str) -> BTreeSet<u8> {
    let mut tags = BTreeSet::new();
    for sample in &*SAMPLES {
        let files = sample.fields(program);
        assert_eq!(files.keys().collect::<Vec<_>>(), sample.names(program));
        for (name, fields) in files {
            let place = format!("seed {}, {name}", sample.seed);
            let content = &sample.all[name];
            let mut end = 0;
            for field in fields {
                assert_eq!(field.place.start, end, "{place}: {field:?}");
                end = field.place.end;
                assert_named(&place, &field.name, &field.value);
                let stored = &content[field.place.clone()];
                assert!(field.part == "unused" || field.bytes == stored, "{place}: {field:?}");
                let has_tags = field.part.starts_with("properties") || program == MANIFEST;
                if has_tags
                    && let Some(tagged) = field.name.strip_prefix("tag of ")
                    && !tagged.ends_with(" of added SSTable")
                {
                    tags.insert(stored[0]);
                }
            }
            assert_eq!(end, content.len(), "{place}");
        }
    }
    tags
}

#[test]
fn every_byte_of_a_wal_is_in_one_named_field() {
    assert_every_byte_is_named(WAL);
}

/// The samples must have every property that `docs/formats/sstable.md` specifies.
#[test]
fn every_byte_of_an_sstable_is_in_one_named_field() {
    assert_eq!(assert_every_byte_is_named(SST), (1..=27).collect());
}

/// The samples must have every field that `docs/formats/manifest.md` specifies, except the one that
/// needs a full disk. A unit test of `inspect::tagged` has that one.
#[test]
fn every_byte_of_a_manifest_is_in_one_named_field() {
    let specified = (1..=16).chain(128..=134).filter(|tag| *tag != 132);
    assert_eq!(assert_every_byte_is_named(MANIFEST), specified.collect());
}

/// `--hex` shows a compressed block as one field, and `--layout` adds the fields of its content.
#[test]
fn every_byte_of_a_decompressed_block_is_in_one_named_field() {
    let mut codecs = BTreeSet::new();
    for sample in &*SAMPLES {
        for (name, objects) in by_file(&sample.dump(SST, &["--layout", "--json"])) {
            let place = format!("seed {}, {name}", sample.seed);
            let mut unpacked = 0;
            for region in of_kind(&objects, "region") {
                assert_named(&place, &text(&region["name"]), &text(&region["value"]));
                if region["packed"] == true {
                    assert_eq!(region["offset"], unpacked, "{place}: {region}");
                    unpacked += number(&region["size"]);
                } else if region["name"] == "LZ4 bytes" || region["name"] == "Zstandard frame" {
                    codecs.insert(text(&region["name"]));
                } else if region["name"] == "content size" && unpacked > 0 {
                    assert_eq!(text(&region["value"]), unpacked.to_string(), "{place}");
                    unpacked = 0;
                }
            }
        }
    }
    assert_eq!(codecs.len(), 2, "{codecs:?}");
}

/// Requires that the fields which end with `suffix` show a put's tag, expiry time and value.
/// Returns whether the put has attributes.
fn assert_put(place: &str, put: &Value, fields: &[&Field], suffix: &str) -> bool {
    let field = |name: &str| {
        let name = format!("{name} of {suffix}");
        fields.iter().find(|field| field.name == name)
    };
    let value = field("value").map_or(&[][..], |field| &field.bytes);
    assert!(value == bytes(put, "value"), "{place}: the value of {suffix} is not that of {put}");

    let tag = put["tag"].as_u64();
    let expires_ms = put["expires_ms"].as_u64();
    if tag.is_none() && expires_ms.is_none() {
        return false;
    }
    let shown = field("tag").expect("a tag");
    assert_eq!(shown.bytes, [tag.unwrap_or(0) as u8], "{place}: {put}");
    assert_eq!(shown.value, tag.map_or("0 (none)".to_owned(), |tag| tag.to_string()));
    let shown = field("expiry time").expect("an expiry time");
    assert_eq!(shown.bytes, expires_ms.unwrap_or(u64::MAX).to_le_bytes(), "{place}: {put}");
    assert_eq!(shown.value, expires_ms.map_or("never".to_owned(), utc));
    true
}

/// Compares the fields of each put with the decoded operation.
#[test]
fn the_attributes_of_a_put_in_a_wal_are_no_part_of_its_value() {
    let mut with_attributes = 0;
    for sample in &*SAMPLES {
        let files = sample.fields(WAL);
        for (name, objects) in sample.objects(WAL) {
            let place = format!("seed {}, {name}", sample.seed);
            let fields: Vec<_> = files[name].iter().collect();
            for put in of_kind(objects, "op").filter(|op| text(&op["kind"]).starts_with("put")) {
                let suffix = format!("#{}", put["seqno"]);
                with_attributes += u64::from(assert_put(&place, put, &fields, &suffix));
            }
        }
    }
    assert!(with_attributes > 0);
}

/// Compares the fields of each put in an uncompressed block with the decoded entry.
#[test]
fn the_attributes_of_a_put_in_an_sstable_are_no_part_of_its_value() {
    let mut with_attributes = 0;
    for sample in &*SAMPLES {
        let files = sample.fields(SST);
        for (name, objects) in sample.objects(SST) {
            let place = format!("seed {}, {name}", sample.seed);
            for block in objects.chunk_by(|_, next| next["t"] == "entry") {
                if block[0]["compression"] != "none" {
                    continue;
                }
                let part = format!("data block {}", block[0]["block"]);
                let fields: Vec<_> = files[name].iter().filter(|it| it.part == part).collect();
                for (index, entry) in block[1..].iter().enumerate() {
                    if text(&entry["kind"]).starts_with("put") {
                        let suffix = format!("entry {index}");
                        with_attributes += u64::from(assert_put(&place, entry, &fields, &suffix));
                    }
                }
            }
        }
    }
    assert!(with_attributes > 0);
}

/// The trailer 0 has the bits of a delete, and a block's last key may be a real delete.
#[test]
fn no_key_of_an_index_is_labelled_like_a_delete() {
    let mut shortened = 0;
    for sample in &*SAMPLES {
        for (name, fields) in sample.fields(SST) {
            for field in fields {
                if field.part.starts_with("index") || field.part.starts_with("root") {
                    assert!(
                        !field.value.contains("DEL"),
                        "seed {}, {name}: {field:?}",
                        sample.seed
                    );
                    shortened +=
                        u64::from(field.name.starts_with("trailer") && field.bytes == [0; 8]);
                }
            }
        }
    }
    assert!(shortened > 0);
}

/// Each row has the name of a field, and the place of the same value in the decoded object. `*`
/// stands for each element of a list.
const PROPERTY_NAMES: &[(&str, &str)] = &[
    ("store id", "store"),
    ("file number", "number"),
    ("job", "job"),
    ("creation time", "created"),
    ("entries", "entries"),
    ("tombstones", "tombstones"),
    ("distinct keys", "distinct_keys"),
    ("bytes of keys", "raw_key_bytes"),
    ("bytes of values", "raw_value_bytes"),
    ("lowest sequence number", "min_seqno"),
    ("highest sequence number", "max_seqno"),
    ("data blocks", "data_blocks"),
    ("bytes of data blocks", "data_bytes"),
    ("earliest of write times", "written/from"),
    ("latest of write times", "written/to"),
];

const EDIT_NAMES: &[(&str, &str)] = &[
    ("time", "time"),
    ("job", "job"),
    ("id of store", "store/id"),
    ("format version of store", "store/format_version"),
    ("next file", "next_file"),
    ("last sequence number", "last_seqno"),
    ("file number of added WAL", "logs_added/*/number"),
    ("file id of added WAL", "logs_added/*/id"),
    ("size of added WAL", "logs_added/*/size"),
    ("file number of grown WAL", "logs_grown/*/number"),
    ("size of grown WAL", "logs_grown/*/size"),
    ("file number of ended WAL", "logs_ended/*/number"),
    ("dropped WAL", "logs_dropped/*"),
    ("WALs dropped up to", "logs_dropped_upto"),
    ("file number of synced WAL", "log_synced/number"),
    ("level of added SSTable", "tables_added/*/level"),
    ("file number of added SSTable", "tables_added/*/number"),
    ("file id of added SSTable", "tables_added/*/id"),
    ("file size of added SSTable", "tables_added/*/size"),
    ("lowest sequence number of added SSTable", "tables_added/*/min_seqno"),
    ("highest sequence number of added SSTable", "tables_added/*/max_seqno"),
    ("entries of added SSTable", "tables_added/*/entries"),
    ("tombstones of added SSTable", "tables_added/*/tombstones"),
    ("bytes of keys and values of added SSTable", "tables_added/*/raw_bytes"),
    ("level of removed SSTable", "tables_removed/*/level"),
    ("file number of removed SSTable", "tables_removed/*/number"),
    ("previous manifest of lineage", "lineage/previous"),
    ("earlier edits of lineage", "lineage/edits"),
    ("earlier manifests of lineage", "lineage/rollovers"),
    ("flushes of counters", "counters/flushes"),
    ("compactions of counters", "counters/compactions"),
    ("flushed bytes of counters", "counters/flushed_bytes"),
    ("compaction input bytes of counters", "counters/compacted_bytes_in"),
    ("compaction output bytes of counters", "counters/compacted_bytes_out"),
    ("user bytes of counters", "counters/user_bytes"),
];

fn assert_values(place: &str, names: &[(&str, &str)], fields: &[Field], object: &Value) {
    let start = number(&object["offset"]) as usize;
    let extent = start..start + number(&object["size"]) as usize;
    let fields: Vec<_> = fields.iter().filter(|it| extent.contains(&it.place.start)).collect();
    for (name, path) in names {
        let mut decoded = vec![object];
        for step in path.split('/') {
            decoded = match step {
                "*" => decoded.iter().filter_map(|it| it.as_array()).flatten().collect(),
                _ => decoded.iter().filter_map(|it| it.get(step)).collect(),
            };
        }
        let decoded: Vec<_> = decoded.into_iter().map(text).collect();
        let shown = fields.iter().filter(|field| field.name == *name);
        let shown: Vec<_> = shown.map(|field| field.value.as_str()).collect();
        assert_eq!(shown, decoded, "{place}: {name} at {start:#x}");
    }
}

/// A name on the wrong bytes would show another value than the engine's decoder finds.
#[test]
fn a_tagged_field_shows_the_value_that_the_engine_decodes() {
    for sample in &*SAMPLES {
        for (program, kind, names) in
            [(SST, "properties", PROPERTY_NAMES), (MANIFEST, "edit", EDIT_NAMES)]
        {
            let files = sample.fields(program);
            for (name, objects) in sample.objects(program) {
                let place = format!("seed {}, {name}", sample.seed);
                for object in of_kind(objects, kind) {
                    assert_values(&place, names, &files[name], object);
                }
            }
        }
    }
}

/// `--hex --json` has the fields of the text, and `at` finds the field of a random byte.
#[test]
fn json_and_at_agree_with_the_hex_dump() {
    for sample in SAMPLES.iter().step_by(4) {
        let dir = sample.on_disk();
        let mut rng = Dice::new(sample.seed, 2);
        for program in [WAL, MANIFEST] {
            let name = *sample.names(program).last().expect("a file");
            let fields = parse_hex(dir.tool(program, &["--hex", name]).text()).remove(name);
            let fields = fields.expect("the file's fields");
            let ran = dir.tool(program, &["--hex", "--json", name]).expect(0);
            ran.assert_valid("hex");
            let regions = ran.of_kind("region");
            assert_eq!(regions.len(), fields.len());
            for (region, field) in regions.iter().zip(&fields).filter(|(_, it)| it.part != "unused")
            {
                let expected = json!([field.place.start, field.name, hex::encode(&field.bytes)]);
                assert_eq!(json!([region["offset"], region["name"], region["hex"]]), expected);
            }

            for _ in 0..4 {
                let index = rng.below(fields.len() as u64) as usize;
                let place = &fields[index].place;
                let offset = (place.start as u64 + rng.below(place.len() as u64)).to_string();
                let ran = dir.tool(program, &["at", name, &offset, "--json"]).expect(0);
                ran.assert_valid("at");
                let found = ran.of_kind("region").remove(0);
                for key in ["offset", "size", "part", "name", "value"] {
                    assert_eq!(found[key], regions[index][key], "seed {}", sample.seed);
                }
            }
        }
    }
}

/// A Bloom filter, read from an SSTable's bytes as `docs/formats/sstable.md` specifies it.
struct SpecifiedFilter<'a> {
    probes: u8,
    lines: Vec<&'a [u8]>,
}

/// The line that a key selects, and each probed bit with its value.
struct Probes {
    line: usize,
    bits: Vec<(usize, bool)>,
}

impl SpecifiedFilter<'_> {
    fn of(table: &[u8]) -> SpecifiedFilter<'_> {
        let int = |at: usize, size: usize| {
            table[at..at + size].iter().rfold(0, |sum, byte| sum << 8 | usize::from(*byte))
        };
        let block = int(table.len() - 64 + 8, 8);
        let lines = table[block + 8..].chunks(64).take(int(block + 4, 4)).collect();
        SpecifiedFilter { probes: table[block], lines }
    }

    fn probe(&self, key: &[u8]) -> Probes {
        let hash = xxh3_64(key);
        let line = (((hash >> 32) * self.lines.len() as u64) >> 32) as usize;
        let mut state = hash & 0xffff_ffff;
        let mut bits = Vec::new();
        for _ in 0..self.probes {
            let bit = (state >> 23) as usize;
            bits.push((bit, self.lines[line][bit / 8] >> (bit % 8) & 1 == 1));
            state = state * 0x9e37_79b9 % (1 << 32);
        }
        Probes { line, bits }
    }

    fn passes(&self, key: &[u8]) -> bool {
        self.probe(key).bits.iter().all(|(_, is_set)| *is_set)
    }
}

/// Looks up a present key, a rejected key and a false positive in the SSTable with the ingested
/// orders, and recomputes the bits from the specification.
#[test]
fn get_shows_the_bits_that_the_specification_probes() {
    let mut outcomes = BTreeSet::new();
    for sample in &*SAMPLES {
        let dir = sample.on_disk();
        let present = "order:0000:paid";
        let files = sample.objects(SST);
        let has_it = |objects: &[Value]| of_kind(objects, "entry").any(|it| it["key"] == present);
        let (name, _) = files.iter().find(|(_, objects)| has_it(objects)).expect("the orders");
        let filter = SpecifiedFilter::of(&sample.all[name]);

        let absent = |passes: bool| {
            let mut keys = (0..5000).map(|number| format!("absent:{number}"));
            keys.find(|key| filter.passes(key.as_bytes()) == passes)
        };
        for key in [Some(present.to_owned()), absent(false), absent(true)].into_iter().flatten() {
            let place = format!("seed {}, {name}, {key}", sample.seed);
            let ran = dir.tool(SST, &["get", name, &key, "--json"]);
            ran.assert_valid("sstDump-get");
            let shown = ran.of_kind("filter").remove(0);
            let is_false_positive = ran.of_kind("summary")[0]["false_positive"] == true;
            outcomes.insert((text(&shown["answer"]), is_false_positive));
            if filter.lines.is_empty() {
                assert_eq!(shown, json!({"t": "filter", "answer": "none"}), "{place}");
                continue;
            }

            let Probes { line, bits } = filter.probe(key.as_bytes());
            let passes = filter.passes(key.as_bytes());
            let answer = if passes { "passes" } else { "negative" };
            let list: Vec<_> =
                bits.iter().map(|(bit, set)| json!({"bit": bit, "set": set})).collect();
            let expected = json!({"t": "filter", "answer": answer, "line": line, "bits": list});
            assert_eq!(shown, expected, "{place}");
            assert_eq!(is_false_positive, passes && key != present, "{place}");

            let printed = one_line(&dir.tool(SST, &["get", name, &key]).out);
            let positions: String = bits.iter().map(|(bit, _)| format!(" {bit}")).collect();
            let values: String =
                bits.iter().map(|(_, set)| format!(" {}", u8::from(*set))).collect();
            let expected = format!("probed bits of line {line}{positions} their values{values} ");
            assert!(printed.contains(&expected), "{place}: {expected:?} is not in {printed:?}");
        }
    }
    assert_eq!(outcomes.len(), 4, "no filter, negative, and a true and a false positive");
}

/// Replaces each run of spaces and line ends by one space.
fn one_line(output: &str) -> String {
    output.split_whitespace().flat_map(|word| [word, " "]).collect()
}

/// A range tombstone, with stored keys.
#[derive(Debug, PartialEq)]
struct DeletedRange {
    from: Vec<u8>,
    to: Vec<u8>,
    seqno: u64,
}

/// Returns the range tombstones among the entries of an SSTable.
fn ranges_in_entries(objects: &[Value]) -> Vec<DeletedRange> {
    let range = |entry: &Value| {
        let keyspace = entry["keyspace"].as_str().map(|it| it.parse().expect("a keyspace"));
        let keyspace: Keyspace = keyspace.unwrap_or(Keyspace::DEFAULT);
        let stored = |name: &str| keyspace.key(bytes(entry, name)).into_stored();
        let has_end = entry.get("to").or(entry.get("to_b64")).is_some();
        let to = if has_end { stored("to") } else { keyspace.end() };
        DeletedRange { from: stored("key"), to, seqno: number(&entry["seqno"]) }
    };
    of_kind(objects, "entry").filter(|entry| entry["kind"] == "del_range").map(range).collect()
}

/// Returns the range tombstones in a description of an SSTable.
fn ranges_in_description(table: &Value) -> Vec<DeletedRange> {
    let range = |it: &Value| DeletedRange {
        from: bytes(it, "from"),
        to: bytes(it, "to"),
        seqno: number(&it["seqno"]),
    };
    table["range_tombstones"].as_array().into_iter().flatten().map(range).collect()
}

/// Returns the text that states the reach of these tombstones. `show` formats a key of a keyspace.
fn reach_text(ranges: &[DeletedRange], show: fn(Keyspace, &str) -> String) -> Option<String> {
    let from = ranges.iter().map(|range| &range.from).min()?;
    let farthest = ranges.iter().max_by_key(|range| &range.to)?;
    let key = |stored: &[u8]| {
        let (keyspace, key) = Keyspace::split(stored);
        show(keyspace, str::from_utf8(key).expect("a text key"))
    };
    let end = if farthest.to == Keyspace::split(&farthest.from).0.end() {
        "to the end of the keyspace".to_owned()
    } else {
        format!("up to {}", key(&farthest.to))
    };
    let plural = if ranges.len() == 1 { "" } else { "s" };
    Some(format!("{} range tombstone{plural}, from {} {end} ", ranges.len(), key(from)))
}

fn physical_key(keyspace: Keyspace, key: &str) -> String {
    if keyspace == Keyspace::DEFAULT { format!("{key:?}") } else { format!("{keyspace}{key:?}") }
}

/// The samples delete ranges in no named keyspace but `users`.
fn terminal_key(keyspace: Keyspace, key: &str) -> String {
    if keyspace == Keyspace::DEFAULT { key.to_owned() } else { format!("[users] {key}") }
}

/// Compares the properties and the manifest's edits with the entries of each SSTable.
#[test]
fn json_lists_the_range_tombstones_of_each_sstable() {
    for sample in &*SAMPLES {
        let dir = sample.on_disk();
        let tables = sample.objects(SST);
        for (name, objects) in tables {
            let properties = of_kind(objects, "properties").next().expect("properties");
            let shown = ranges_in_description(properties);
            assert_eq!(shown, ranges_in_entries(objects), "seed {}, {name}", sample.seed);
            crate::cli::schema::assert_valid("sstDump", &properties.to_string());
        }

        let objects = sample.objects(MANIFEST).values().flatten();
        let edits: Vec<_> = objects.filter(|object| object["t"] == "edit").collect();
        let mut described: Vec<Value> = Vec::new();
        described
            .extend(edits.iter().filter_map(|it| it["tables_added"].as_array()).flatten().cloned());
        let last = number(&edits.last().expect("an edit")["edit"]);
        let [before, last] = [last - 2, last].map(|edit| edit.to_string());
        let newest = sample.last.keys().filter_map(|name| table_number(name)).max();
        let newest = newest.expect("an SSTable").to_string();
        for (words, schema) in [
            (&["db"][..], "manifest"),
            (&["lsm", "db"], "manifest-lsm"),
            (&["file", &newest, "db"], "manifest-file"),
            (&["diff", &before, &last, "db"], "manifest-diff"),
        ] {
            let ran = dir.tool(MANIFEST, &[words, &["--json"]].concat());
            ran.assert_valid(schema);
            let found: Vec<_> = ran
                .objects()
                .into_iter()
                .filter(|it| it["id"].is_string() && it["entries"].is_u64())
                .collect();
            assert!(!found.is_empty(), "seed {}, {words:?}: {}", sample.seed, ran.err);
            described.extend(found);
        }
        for table in &described {
            if let Some(objects) = tables.get(&format!("{:06}.sst", number(&table["number"]))) {
                let shown = ranges_in_description(table);
                assert_eq!(shown, ranges_in_entries(objects), "seed {}: {table}", sample.seed);
            }
        }
    }
}

/// Every view that prints the first and the last key of an SSTable also prints its reach.
#[test]
fn text_shows_how_far_range_tombstones_reach() {
    for sample in &*SAMPLES {
        let dir = sample.on_disk();
        let tables = sample.objects(SST);
        let assert_shows = |program: &str, words: &[&str], expected: &str| {
            let ran = dir.tool(program, words);
            let printed = one_line(&ran.out);
            let place = format!("seed {}: {program} {words:?}", sample.seed);
            assert!(printed.contains(expected), "{place}: {expected:?} is not in {ran:?}");
        };

        let physical = one_line(&sample.dump(SST, &[]).out);
        for (name, objects) in tables {
            if let Some(expected) = reach_text(&ranges_in_entries(objects), physical_key) {
                assert!(physical.contains(&expected), "seed {}, {name}: {expected}", sample.seed);
            }
        }

        // The last three flushes each had a range delete. The seeds take turns among them.
        let names: Vec<_> = sample.last.keys().filter(|name| name.ends_with(".sst")).collect();
        let name = names[names.len() - 1 - (sample.seed % 3) as usize];
        let ranges = ranges_in_entries(&tables[name]);
        let physical = reach_text(&ranges, physical_key).expect("a range tombstone");
        let terminal = reach_text(&ranges, terminal_key).expect("a range tombstone");
        assert_shows(SST, &["--pretty", "db"], &terminal);
        assert_shows(SST, &["--pretty", &format!("db/{name}")], &terminal);
        assert_shows(MANIFEST, &["--pretty", "db"], &terminal);
        assert_shows(MANIFEST, &["db"], &physical);
        assert_shows(MANIFEST, &["lsm", "db"], &physical);
        assert_shows(MANIFEST, &["file", name, "db"], &physical);
    }
}

/// The smallest case, as the course builds it. The first and the last key of the SSTable are both `k`.
#[test]
fn the_delete_of_a_prefix_reaches_the_next_prefix() {
    let dir = TestDir::with(&[("k1", "1")]);
    for line in ["flush", "del --prefix k", "flush"] {
        dir.run(line.split(' ')).expect(0);
    }
    let edits = dir.tool(MANIFEST, &["db", "--json"]).of_kind("edit").len().to_string();
    for (program, words, expected) in [
        (SST, &["--pretty", "db"][..], "1 range tombstone, from k up to l"),
        (MANIFEST, &["--pretty", "db"], "1 range tombstone, from k up to l"),
        (MANIFEST, &["diff", "1", &edits, "db"], r#"1 range tombstone, from "k" up to "l""#),
    ] {
        let ran = dir.tool(program, words);
        assert!(ran.out.contains(expected), "{program} {words:?}: {}", ran.out);
    }
}
