//! The fuzz targets: they feed arbitrary bytes, files and directories to the code that reads them.
//! The unit tests run them on their corpus.
//!
//! Invariants:
//! - A target accepts any bytes and returns. Its work is bounded by the input size, and by the
//!   small stores in `fixtures/v1` that some targets start from. Any panic, including a target's
//!   own assertion, is a bug in the code under test.
//! - Any value that a decoder accepts must survive encoding and decoding again.
//! - Random bytes almost never pass a checksum, so they would not reach the code behind it. Each
//!   target for checksummed data therefore also runs with corrected checksums, either always or
//!   depending on the first input byte.
//! - Inspection tools, read-only handles and a failed open leave every file unchanged.

#[cfg(feature = "cli")]
mod browser_storage;
mod decoders;
mod files;
#[cfg(feature = "cli")]
mod foreign;
#[cfg(all(feature = "server", unix))]
mod lua;
mod plan;
mod seal;
#[cfg(test)]
#[cfg(feature = "cli")]
mod tests;

use std::path::Path;
use std::sync::Arc;

use super::model::runner::{StoreFiles, store_files};
use crate::inspect::check::{CheckOptions, check};
use crate::inspect::coverage::coverage;
use crate::inspect::du::{PrefixCut, du};
use crate::inspect::find::{KeyQuery, find};
use crate::inspect::frames::FileExpectation;
use crate::inspect::inventory::StoreView;
use crate::inspect::manifest::history::ManifestHistory;
use crate::inspect::table::{self, doctor};
use crate::inspect::versions::VersionQuery;
use crate::inspect::wal::read_wal;
use crate::inspect::{FileType, diff, identify, live_files, repair, salvage};
use crate::runtime::inline::InlineRuntime;
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, Vfs};
use crate::{Db, Error, KeyInterval, Options, Result};

/// The store's directory.
const DIR: &str = "/hostile";

/// The directory in which a repair builds the new store.
const OUT: &str = "/repaired";

/// A target's name, which is also the name of its corpus directory, and its entry point.
pub type FuzzTarget = (&'static str, fn(&[u8]));

/// All fuzz targets: one for each decoder and each kind of file, and targets for whole stores,
/// client requests and the Lua libraries.
pub const TARGETS: &[FuzzTarget] = &[
    ("frame", decoders::frame),
    ("header", decoders::header),
    ("payload", decoders::payload),
    ("batch", decoders::batch),
    ("edit", decoders::edit),
    ("sealed_block", decoders::sealed_block),
    ("block", decoders::block),
    ("index", decoders::index),
    ("filter", decoders::filter),
    ("root", decoders::root),
    ("footer", decoders::footer),
    ("properties", decoders::properties),
    ("table_meta", decoders::table_meta),
    ("names", decoders::names),
    ("log", files::wal),
    ("manifest", files::manifest),
    ("table", files::table),
    ("store", store),
    ("archive", archive),
    #[cfg(feature = "cli")]
    ("browser_storage", browser_storage::rows),
    #[cfg(feature = "cli")]
    ("foreign_content", foreign::content),
    #[cfg(feature = "cli")]
    ("foreign_file", foreign::file),
    #[cfg(feature = "cli")]
    ("foreign_store", foreign::store),
    #[cfg(feature = "cli")]
    ("value", value),
    #[cfg(all(feature = "server", unix))]
    ("request", request),
    #[cfg(all(feature = "server", unix))]
    ("lua", lua::libraries),
];

/// Calls the target with this name.
///
/// # Panics
/// If no target has this name, or if the target finds a bug.
pub fn run(name: &str, bytes: &[u8]) {
    let Some((_, target)) = TARGETS.iter().find(|(own, _)| *own == name) else {
        panic!("unknown fuzz target {name}");
    };
    target(bytes);
}

/// The output of `--decode` never contains a newline or a tab. Every typed key can be shown, both as
/// JSON and as text without control characters.
#[cfg(feature = "cli")]
fn value(bytes: &[u8]) {
    for decoder in <crate::text::Decoder as clap::ValueEnum>::value_variants() {
        let text = decoder.show(bytes).unwrap_or_default();
        assert!(!text.contains(['\n', '\t']), "{decoder:?}: {text}");
    }

    let is_typed_key = crate::format::tuple::elements(bytes).is_some();
    let tuple = crate::text::Decoder::Tuple;
    assert_eq!(tuple.decode(bytes).is_some(), is_typed_key);
    assert_eq!(tuple.show(bytes).is_some_and(|it| !it.contains(char::is_control)), is_typed_key);
    javascript_value(bytes);
}

/// A JavaScript value becomes valid JSON, whose size is linear in the size of the input.
#[cfg(feature = "cli")]
fn javascript_value(bytes: &[u8]) {
    use crate::foreign::chromium::javascript::{BlobInfo, deserialize, value_in};
    let with_header = deserialize(&[b"\xff\x14\xff\x0f", bytes].concat(), &[BlobInfo::default()]);
    for value in [value_in(bytes), with_header].into_iter().flatten() {
        let json = value.json;
        assert!(json.len() <= (1 << 20) + 256 * bytes.len(), "{} bytes of JSON", json.len());
        assert!(serde_json::from_str::<serde::de::IgnoredAny>(&json).is_ok(), "{json}");
    }
}

/// The request parser returns the same requests and errors however the input is split into chunks.
#[cfg(all(feature = "server", unix))]
fn request(bytes: &[u8]) {
    use crate::server::resp::parser::{RequestLimits, read_all};
    let limits =
        RequestLimits { arguments: 1000, argument_size: 1 << 16, is_unauthenticated: false };
    let whole = read_all(bytes, bytes.len().max(1), limits);
    for parts in [2, 3, 7, 50] {
        let chunked = read_all(bytes, bytes.len() / parts + 1, limits);
        assert_eq!(chunked, whole, "in {parts} pieces");
    }
}

/// Fuzzes an intact store after applying the corruptions encoded in the bytes.
fn store(bytes: &[u8]) {
    exercise_store(&plan::corrupt(bytes));
}

/// Fuzzes a store whose files are unpacked from the bytes.
fn archive(bytes: &[u8]) {
    exercise_store(&plan::unpacked(bytes));
}

fn install_files(files: &plan::FuzzFiles) -> SimVfs {
    let vfs = SimVfs::new();
    for (name, bytes) in files {
        if let Err(error) = vfs.install(Path::new(DIR).join(name), bytes) {
            panic!("cannot install {name}: {error}");
        }
    }
    vfs
}

fn exercise_store(files: &plan::FuzzFiles) {
    let vfs = install_files(files);
    let before = contents(&vfs);

    let _ = inspect(&vfs);
    for name in files.keys() {
        let _ = inspect_file(&vfs, &Path::new(DIR).join(name));
    }
    assert!(contents(&vfs) == before, "inspection changed a file");

    if let Ok(db) = options(&vfs).open_read_only(DIR) {
        let _ = read(&db);
    }
    assert!(contents(&vfs) == before, "a reader changed a file");

    let _ = check_repair(&vfs);
    assert!(contents(&vfs) == before, "a repair changed a file of the store");

    match options(&vfs).open(DIR) {
        Ok(db) => {
            let _ = read(&db);
            let _ = write(&db);
            let _ = db.close();
        }
        Err(_) => assert!(contents(&vfs) == before, "a failed open changed a file"),
    }
}

/// Returns the store's files, except for `LOCK` and the output of a repair.
fn contents(vfs: &SimVfs) -> StoreFiles {
    let mut files = store_files(vfs);
    files.retain(|path, _| path.starts_with(DIR));
    files
}

fn options(vfs: &SimVfs) -> Options {
    let runtime = InlineRuntime::new(1);
    let options = Options::new().memtable_size(1 << 20).cache_size(1 << 20);
    options.vfs(Arc::new(vfs.clone())).runtime(Arc::new(runtime))
}

/// Runs the store-wide inspection tools. Their errors are tolerated.
fn inspect(vfs: &SimVfs) -> Result<()> {
    let dir = Path::new(DIR);
    let _ = live_files::live(vfs, dir);
    let _ = check(vfs, dir, &CheckOptions::default(), &mut |found| {
        let _ = found.to_string();
        let _ = found.next_step();
        Ok::<(), Error>(())
    });
    let _ = coverage(vfs, dir, &mut |_, _| Ok::<(), Error>(()));
    if let Ok(history) = ManifestHistory::of_store(vfs, dir) {
        let _ = history.read(&mut |_| Ok::<(), Error>(()));
    }

    let side = || diff::side(vfs, dir, &KeyInterval::default(), 1 << 41);
    if let Ok(a) = side()
        && let Ok(b) = side()
    {
        let mut totals = diff::DiffTotals::default();
        let ended = diff::diff((a, b), false, &mut totals, &mut |_| Ok::<(), Error>(()));
        assert!(ended.is_err() || totals.is_equal(), "a store differs from itself");
    }

    let view = StoreView::take(vfs, dir)?;
    let _ = du(vfs, &view, Some(PrefixCut::Bytes(1)), VersionQuery::default(), &mut |_| {
        Ok::<(), Error>(())
    });
    let _ = find(vfs, &view, KeyQuery::Key(b"key005"), 0, &mut |_| Ok::<(), Error>(()));
    let _ = find(vfs, &view, KeyQuery::Prefix(b""), 1 << 41, &mut |_| Ok::<(), Error>(()));
    Ok(())
}

/// Runs some single-file inspection tools on one file of the store. The single-file targets cover
/// the other tools.
fn inspect_file(vfs: &SimVfs, path: &Path) -> Result<()> {
    let file = vfs.open(path, Access::Read)?;
    match identify(&*file)? {
        FileType::Wal => {
            let expect = FileExpectation::default();
            let read = read_wal(&*file, &expect, &mut |_| Ok::<(), Error>(()))?;
            let salvaged = salvage::salvage(&*file, &expect, None, &mut |_| Ok::<(), Error>(()))?;
            assert_eq!(
                salvaged.found, read,
                "salvage and the WAL dump must report the same totals"
            );
        }
        FileType::Table => {
            let _ = doctor::doctor(&*file, &[]);
            table::read_table(&*file, true, &mut |_| Ok::<(), Error>(()))?;
        }
        FileType::Manifest | FileType::Current | FileType::Unknown => {}
    }
    Ok(())
}

fn read(db: &Db) -> Result<()> {
    for pair in db.iter().rev() {
        pair?;
    }
    for pair in db.iter() {
        let (key, _) = pair?;
        db.get(&key)?;
    }
    let _ = db.approximate_size::<&[u8], _>(..);
    let _ = db.stats();
    let _ = db.recovery();
    Ok(())
}

fn write(db: &Db) -> Result<()> {
    db.put("hostile", "guest")?;
    db.sync()?;
    db.flush()?;
    db.compact::<&[u8], _>(..)
}

/// Plans a repair and, if there is a plan, builds the new store, which must open and be readable.
fn check_repair(vfs: &SimVfs) -> Result<()> {
    let plan = repair::plan(vfs, Path::new(DIR), &mut |_| {})?;
    plan.apply(vfs, Path::new(OUT), &InlineRuntime::new(2))?;
    if let Err(error) = options(vfs).create(false).open_read_only(OUT) {
        panic!("the repaired store cannot be opened: {error}");
    }
    Ok(())
}
