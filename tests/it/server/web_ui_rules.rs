//! The four rules of the web UI, each tested in a browser: bytes are not lost, a read is explained
//! as it happens, a learner's keys stay, and the words describe the present.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;

use beachdb::{Attributes, Db, Durability, WriteBatch};
use serde_json::Value;

use super::http::{HttpResponse, http_call, http_call_port};
use super::web_ui::{WebUiProcess, visit, visit_practice_store};
use super::{ServerProcess, served};
use crate::support::noise;
use crate::support::process::Command;
use crate::support::skips::{Need, probe};

fn address_of(server: &ServerProcess) -> String {
    format!("http://127.0.0.1:{}/", server.http.expect("HTTP"))
}

#[test]
fn the_captions_panels_and_labels_pass_their_tests_without_a_browser() {
    if !probe(Need::NodeClients, Command::toolchain("node").arg("--version")) {
        return;
    }
    let tests = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/clients/page-logic.mjs");
    let output = Command::toolchain("node").args(["--test", tests]).output().expect("it runs");
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
}

#[test]
fn keys_and_values_reach_the_web_ui_and_come_back_without_loss() {
    let (home, server) = served(&["--http", "127.0.0.1:0", "--page", "write"]);
    visit("bytes", &address_of(&server), home.path());
}

/// Writes every kind of entry to 16 keys, in SSTables and the memtable. The newest SSTable has only
/// the key `last`, and hides an older version of it.
fn write_mixture(dir: &Path, seed: u64) {
    let db = Db::open(dir).expect("open");
    for (round, choices) in noise(seed, 27).chunks(9).enumerate() {
        for (step, choice) in choices.iter().enumerate() {
            let number = choice % 16;
            let key = format!("k{number:02}");
            let mut batch = WriteBatch::new();
            match (step + round * 3) % 9 {
                0 => batch.put(key, ""),
                1 => batch.put(key, b"\xff\x01"),
                2 => batch.delete(key),
                3 => batch.delete_range(key..format!("k{:02}", number + 2)),
                4 => batch.put_with(key, "old", Attributes::expiring(1)),
                _ => batch.put(key, format!("v{round}{step}")),
            };
            db.write(batch, Durability::Buffered).expect("written");
        }
        if round < 2 {
            db.put("last", "old").expect("put");
            db.flush().expect("flushed");
            // No job may be left that could change the picture during the visit.
            db.wait_for_compactions().expect("settled");
        }
        if round == 1 {
            db.put("last", "new").expect("put");
            db.flush().expect("flushed");
        }
    }
    db.close().expect("closed");
}

/// Overwrites a byte of the first data block in the newest SSTable, and returns the file's name.
fn corrupt_newest_table(dir: &Path) -> String {
    let paths = fs::read_dir(dir).expect("the store").map(|it| it.expect("a file").path());
    let path = paths.filter(|it| it.extension().is_some_and(|it| it == "sst")).max();
    let path = path.expect("an SSTable");
    let mut bytes = fs::read(&path).expect("its bytes");
    bytes[8] ^= 0xff;
    fs::write(&path, bytes).expect("written");
    path.file_name().expect("a name").to_string_lossy().into_owned()
}

#[test]
fn the_web_ui_answers_and_explains_each_read_as_beach_get_does() {
    let mut kinds = BTreeSet::new();
    for (seed, is_corrupt) in [(1, false), (2, false), (3, true)] {
        let home = tempfile::tempdir().expect("a directory");
        let dir = home.path().join("shop");
        write_mixture(&dir, seed);
        if is_corrupt {
            corrupt_newest_table(&dir);
        }
        let server = ServerProcess::start(&dir, &["--http", "127.0.0.1:0"]);
        let Some(report) = visit("reads", &address_of(&server), home.path()) else { return };
        kinds.extend(report["kinds"].as_array().expect("kinds").iter().map(Value::to_string));
        if seed == 1 {
            visit("expiry", &address_of(&server), home.path());
        }
    }
    for kind in ["live", "empty", "deleted", "range-deleted", "expired", "corrupt"] {
        assert!(kinds.contains(&format!("{kind:?}")), "no key was {kind}: {kinds:?}");
    }
}

#[test]
fn the_entries_of_a_corrupt_sstable_are_not_called_complete() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("shop");
    write_mixture(&dir, 1);
    let name = corrupt_newest_table(&dir);
    let server = ServerProcess::start(&dir, &["--http", "127.0.0.1:0"]);
    let head = format!("GET /v1/files/{name}?part=entries");
    let body = http_call_port(server.http.expect("HTTP"), &head, "").expect("a response").body;
    assert!(body.contains(r#"{"t":"corrupt","offset":0,"#), "{body}");
    assert!(body.contains(r#""complete":false"#), "{body}");
}

/// Tiny entries give a block the most fields. The WAL's record has more fields than a response may have.
#[test]
fn a_block_is_shown_whole_and_a_larger_record_is_not_called_complete() {
    let home = tempfile::tempdir().expect("a directory");
    let dir = home.path().join("shop");
    let db = Db::open(&dir).expect("open");
    let mut batch = WriteBatch::new();
    for number in 0..20_000 {
        batch.put(format!("{number:06}"), "1");
    }
    db.write(batch, Durability::Buffered).expect("written");
    db.flush().expect("flushed");
    db.close().expect("closed");
    let server = ServerProcess::start(&dir, &["--http", "127.0.0.1:0"]);
    visit("blocks", &address_of(&server), home.path());

    let get =
        |head: String| http_call_port(server.http.expect("HTTP"), &head, "").expect("a response");
    let newest = |extension: &str| {
        let names =
            fs::read_dir(&dir).expect("the store").map(|it| it.expect("a file").file_name());
        let names = names.map(|name| name.to_string_lossy().into_owned());
        names.filter(|name| name.ends_with(extension)).max().expect("a file")
    };
    let block = get(format!("GET /v1/files/{}?part=0", newest(".sst"))).body;
    assert!(block.ends_with("\"complete\":true}\n"), "{:?}", block.lines().last());

    let pairs = (0..6000).flat_map(|number| [format!("key{number}"), "value".to_owned()]);
    let words: Vec<_> = ["MSET".to_owned()].into_iter().chain(pairs).collect();
    server.connect().call(&words.iter().map(String::as_str).collect::<Vec<_>>());
    let record = get(format!("GET /v1/files/{}?at=10000", newest(".wal"))).body;
    assert_eq!(record.lines().last(), Some(r#"{"t":"summary","regions":5000,"complete":false}"#));
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn an_open_list_and_an_open_value_follow_writes_and_expiries() {
    visit_practice_store("following");
}

#[test]
fn the_captions_return_after_a_notice_and_a_long_key_hides_nothing() {
    visit_practice_store("noticesAndLongKeys");
}

#[test]
fn no_navigation_reload_or_second_tab_changes_a_learners_keys() {
    visit_practice_store("learner");
}

#[test]
fn a_practice_store_that_is_ended_from_outside_is_restarted_up_to_a_limit() {
    visit_practice_store("restarts");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn no_step_of_a_lesson_contradicts_its_picture() {
    visit_practice_store("lessonWords");
}

#[test]
fn every_frame_of_every_lesson_explains_each_key_as_a_model_does() {
    visit_practice_store("lessonModel");
}

#[test]
fn a_practice_store_reports_no_false_loss_and_links_to_its_own_jobs() {
    visit_practice_store("practiceTruth");
}

#[test]
fn a_value_follows_the_store_an_error_stays_and_nine_tabs_work() {
    let (home, server) = served(&["--http", "127.0.0.1:0", "--page", "write"]);
    visit("present", &address_of(&server), home.path());
}

/// Starts a server whose page may write, and whose only user is `ann`, with the password `secret`.
fn serve_to_ann(home: &Path, role: &str) -> ServerProcess {
    let users = home.join("users.txt");
    let password = home.join("password");
    fs::write(&password, "secret").expect("written");
    let mut user = Command::new("beach");
    user.arg("user").arg(&users).args(["ann", "--role", role, "--password-file"]).arg(&password);
    assert!(user.output().expect("it runs").status.success());

    let users = users.to_str().expect("a path");
    let options = ["--http", "127.0.0.1:0", "--page", "write", "--users", users];
    ServerProcess::start(&home.join("shop"), &options)
}

/// Requests the front page as a browser does.
fn front_page(server: &ServerProcess, login: &str) -> HttpResponse {
    http_call(server, &format!("GET /\nAccept: text/html\nAuthorization: Bearer {login}"), "")
}

#[test]
fn the_web_ui_tells_a_refusal_from_a_lost_connection() {
    let home = tempfile::tempdir().expect("a directory");
    let server = serve_to_ann(home.path(), "write");
    assert!(
        front_page(&server, "ann:secret").body.contains("<html lang=\"en\" data-mode=\"write\"")
    );
    visit("refusals", &address_of(&server), home.path());
}

#[test]
fn a_reader_is_offered_no_writes_and_a_failed_login_gets_a_sentence() {
    let home = tempfile::tempdir().expect("a directory");
    let server = serve_to_ann(home.path(), "read");
    assert!(front_page(&server, "ann:secret").body.contains("Read-only for this user"));

    let refused = front_page(&server, "ann:wrong");
    assert_eq!(refused.status, 401);
    assert_eq!(refused.header("www-authenticate"), "Basic realm=\"BeachDB\"");
    assert!(refused.body.starts_with("The web UI needs a valid user name"), "{}", refused.body);
    visit("reader", &address_of(&server), home.path());
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn the_page_of_an_ended_cluster_demo_claims_nothing() {
    let home = tempfile::tempdir().expect("a directory");
    let demo = WebUiProcess::start(&["cluster", "demo"], home.path());
    fs::write(home.path().join("pid"), demo.process.id().to_string()).expect("written");
    visit("endedCluster", &demo.address, home.path());
}
