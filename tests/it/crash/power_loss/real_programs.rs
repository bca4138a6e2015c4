//! SQLite, gzip and BeachDB get the verdicts that their manuals imply.

use super::{JsonReport, Trial, can_trace};
use crate::support::skips::{Need, has};

/// Creates a store that has one key in an SSTable and one in its WAL.
const CREATE_STORE: &str =
    "beach --db shop put a 1; beach --db shop flush; beach --db shop put b 2";

const PUT: &str = r#"echo '{"op":"put","key":"a","value":"3"}'; beach put a 3; echo ok"#;

/// Tests a program that prints its operations on the store `shop`.
#[track_caller]
fn test_store(setup: &str, program: &str, code: i32) -> JsonReport {
    let line =
        "beach-crash power --json --dir scratch --setup 'sh setup.sh' --db shop -- sh run.sh";
    JsonReport::parse(&Trial::new(setup, program, "").run(line, code).0)
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn sqlite_passes_with_synchronous_extra_and_fails_with_synchronous_off() {
    if !can_trace() || !has(Need::Sqlite, "sqlite3 --version") {
        return;
    }
    let trial = |setting: &str| {
        let program = format!(
            "for n in 1 2; do
               sqlite3 shop.db \"pragma synchronous = {setting}; insert into orders values ($n)\"
               echo saved $n
             done"
        );
        let check = r#"set -- $(sqlite3 shop.db 'pragma integrity_check; select count(*) from orders')
            [ "$1" = ok ] && [ "$2" -ge "$(wc -l < "$BEACH_PRINTED")" ]"#;
        Trial::new("sqlite3 shop.db 'create table orders (n integer unique)'", &program, check)
    };
    trial("extra").json("", 0).assert_passes();
    let causes = trial("off").json("", 7).causes();
    assert!(causes.iter().any(|cause| cause == "ext4 missing_sync shop.db"), "{causes:?}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn gzip_can_lose_both_copies_unless_it_is_synchronous() {
    if !can_trace() {
        return;
    }
    let check = "[ -e data ] || gzip --test data.gz";
    let trial = |program| Trial::new("seq 3000 > data", program, check);
    let causes = trial("gzip data").json("", 7).causes();
    assert_eq!(causes, ["ext4 missing_sync data.gz", "posix missing_sync ."]);
    trial("gzip --synchronous data").json("", 0).assert_passes();
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_put_passes_and_fails_with_no_sync() {
    if !can_trace() {
        return;
    }
    // Without a setup, the creation of the store is tested too.
    test_store("", PUT, 0).assert_passes();
    let report = test_store(CREATE_STORE, &PUT.replace("beach put", "beach put --no-sync"), 7);
    let cause = report.of_kind("cause")[0];
    assert!(cause["sync"].as_str().is_some_and(|path| path.ends_with(".wal")), "{cause}");
    assert!(cause["complaint"].as_str().is_some_and(|it| it.starts_with("lost \"a\"")), "{cause}");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_apply_and_beach_compact_pass() {
    if !can_trace() {
        return;
    }
    let program = r#"
        batch='{"op":"put","key":"c","value":"3"}
        {"op":"del","key":"a"}
        {"op":"commit"}'
        echo "$batch"; echo "$batch" | beach apply --require-commit >&2; echo ok
        beach compact >&2"#;
    test_store(CREATE_STORE, program, 0).assert_passes();
}

/// `beach backup` confirms a backup by printing its path.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn beach_backup_and_beach_restore_pass() {
    if !can_trace() {
        return;
    }
    let check = r#"while read -r store; do
          [ "$(beach --db "$store" scan)" = "$(printf 'a\t1\nb\t2')" ] || exit 1
        done < "$BEACH_PRINTED""#;
    let backup = "beach --db shop backup backups";
    Trial::new(CREATE_STORE, backup, check).json("", 0).assert_passes();
    let restore = "beach --db restored restore backups >&2; echo restored";
    Trial::new(&format!("{CREATE_STORE}; {backup}"), restore, check).json("", 0).assert_passes();
}
