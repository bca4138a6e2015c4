//! Tests the static web UI, which needs no server, in a browser. `BEACH_SITE` may name a folder
//! that `cargo site` has built.

use std::path::PathBuf;
use std::sync::LazyLock;

use beachdb::Db;
use serde_json::{Value, json};

use crate::server::web_ui;
use crate::support::process::Command;
use crate::support::skips::{Need, skip};

/// The folder with the built site. `None` if `BEACH_SITE` is not set and the site cannot be built
/// here.
static SITE: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
    if let Some(built) = std::env::var_os("BEACH_SITE") {
        return Some(std::path::absolute(built).expect("a path"));
    }
    // Building the pages takes minutes, which only the full tier can afford.
    if !cfg!(feature = "full-tests") {
        return None;
    }
    let mut rustc = Command::toolchain("rustc");
    let library = rustc
        .args(["--print", "target-libdir", "--target", "wasm32-unknown-unknown"])
        .output()
        .ok()?;
    PathBuf::from(String::from_utf8_lossy(&library.stdout).trim()).is_dir().then(|| {
        let dir = PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join("site");
        let mut cargo = Command::toolchain(env!("CARGO"));
        let built = cargo
            .arg("site")
            .arg(&dir)
            .current_dir(env!("CARGO_MANIFEST_DIR"))
            .output()
            .expect("cargo");
        assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
        dir
    })
});

fn site() -> Option<&'static PathBuf> {
    if SITE.is_none() {
        skip(Need::Wasm);
    }
    SITE.as_ref()
}

/// Opens the site from local files, runs the browser scenario `what`, and returns its report.
/// `prepare` first fills the scenario's working directory.
fn visit_with(what: &str, prepare: impl FnOnce(&std::path::Path)) -> Option<Value> {
    let address = format!("file://{}/index.html", site()?.display());
    let home = tempfile::tempdir().expect("a directory");
    prepare(home.path());
    let report = web_ui::visit(what, &address, home.path());
    eprintln!("{what}: {}", report.as_ref()?);
    report
}

fn visit(what: &str) -> Option<Value> {
    visit_with(what, |_| {})
}

/// The limit applies to the decoded WebAssembly module. It is stored in base64, so an uncompressed
/// download is a third larger.
#[test]
fn the_module_has_at_most_1400_kilobytes() {
    let Some(site) = site() else { return };
    let script = std::fs::read_to_string(site.join("module.js")).expect("the module");
    let size = script.rsplit_once("module: ").expect("its bytes").1.len() / 4 * 3;
    assert!((100_000..=1_400_000).contains(&size), "{size} bytes");
}

/// Runs the same browser scenario as the test of `beach play`.
#[test]
fn the_practice_store_works_without_a_server() {
    let Some(report) = visit("practice") else { return };
    let recovered = report["recovered"].as_str().expect("a sentence");
    assert!(recovered.ends_with("writes were acknowledged, and all are there."), "{recovered}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_lesson_reaches_its_end_without_a_server() {
    visit("randomLessons");
}

/// The frames have the sizes that the manual gives them on a laptop and on a phone.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_embedded_lesson_fits_its_frame_and_does_not_disturb_its_chapter() {
    visit("embedded");
}

/// `BEACH_BOOK` names a folder that `.ci/book` has built, with the browser demo.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_book_has_search_and_runs_the_lessons_in_their_chapters() {
    let Some(book) = std::env::var_os("BEACH_BOOK") else { return skip(Need::Book) };
    let index = std::path::absolute(book).expect("a path").join("index.html");
    let home = tempfile::tempdir().expect("a directory");
    web_ui::visit("book", &format!("file://{}", index.display()), home.path());
}

#[test]
fn keys_and_values_are_not_changed_without_a_server() {
    visit("bytes");
}

#[test]
fn a_learners_keys_stay_without_a_server() {
    visit("learner");
}

#[test]
fn a_put_creates_a_keyspace_without_a_server() {
    visit("newKeyspace");
}

#[test]
fn a_power_loss_shows_the_surviving_bytes_and_loses_no_acknowledged_write() {
    visit("plug");
}

/// Compares keys, versions, SSTables, findings, listings and dumps, with their notes and exit
/// statuses.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_web_ui_matches_the_command_line_for_every_fixture() {
    let Some(report) = visit("fixtures") else { return };
    for (what, least) in [("stores", 35), ("files", 80), ("keys", 5000), ("findings", 5)] {
        assert!(report[what].as_u64() >= Some(least), "{report}");
    }
}

/// The page is loaded from a server that then stops. Folders and single files, with markup in their
/// data, are opened by drag and drop and with the file picker.
#[test]
fn deleted_data_is_found_and_nothing_is_uploaded() {
    visit("examine");
}

/// The folder is dropped on a page that is a local file, which Chromium treats differently.
#[test]
fn a_search_recovers_a_value_from_a_browser_profile() {
    visit("profile");
}

/// `BEACH_SITE_MB` sets the size of the store in megabytes.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_large_store_is_inspected_with_little_memory() {
    let megabytes: u64 =
        std::env::var("BEACH_SITE_MB").map_or(300, |it| it.parse().expect("a number"));
    let report = visit_with("large", |home| {
        let db = Db::open(home.join("large")).expect("a store");
        let mut writer = db.ingest_writer().expect("a writer");
        for (seed, number) in (0..).zip(0..megabytes * 1000) {
            let value = hex::encode(crate::support::noise(seed, 496));
            writer.put(format!("{number:010}"), value).expect("it is written");
        }
        writer.put("last", "The Needle").expect("it is written");
        writer.commit().expect("they are in");
        db.close().expect("it closes");
    });

    let Some(report) = report else { return };
    let verdict = report["verdict"].as_str().expect("a verdict").replace(',', "");
    assert!(
        verdict.starts_with("Sound")
            && verdict.contains(&format!(" {} entries", megabytes * 1000 + 1))
    );

    assert_eq!(report["found"], json!([["last", "The Needle"]]));
    let end = report["written"]["end"].as_str().expect("its end");
    assert!(end.contains(&format!("\"records\":{}", megabytes * 1000 + 1)), "{end}");

    for step in ["open", "check", "search", "dump"] {
        assert!(report[step]["more_mib"].as_u64() < Some(190), "{report}");
    }
}
