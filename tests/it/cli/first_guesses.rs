//! A first guess gets a right tip or none, and a row of a dump can be read on its own.

use crate::commands::{prepared, shell};

#[test]
fn a_first_guess_gets_a_right_tip_or_none() {
    let place = prepared("beach put a 1");
    for (command, tip) in [
        ("beach put k v --sync", None),
        ("beach --sync put k v", None),
        ("beach-crash bank --store s", None),
        ("beach scan --prefx a", Some("--prefix")),
        ("beach restore b --force", None),
        ("beach scan --raw", None),
        ("beach get a -o file", None),
        ("beach del --all", None),
        ("beach get -x", Some("'-- -x'")),
        ("beach sacn", Some("scan")),
        ("beach GET a", Some("`get`")),
        ("beach get --dir s a", Some("--db")),
        ("beach --store=s get a", Some("--db")),
        ("beach --database s get a", Some("--db")),
        ("beach-sstDump --path s", Some("--db")),
        ("beach-crash run --store s", Some("--db")),
        ("beach-manifest --key_hex s", Some("--enc hex")),
        ("beach-walDump --key_hex s", Some("--enc hex")),
        ("beach get --ks users a", Some("--keyspace")),
        ("beach backup --skip-verify b", Some("--no-verify")),
        ("beach rewind --to-date 2020-01-01", Some("--to-time")),
        ("beach recover", Some("beach repair")),
        ("echo v | beach put k", Some("put KEY --value-file -")),
        ("beach-crash verify s", Some("goes after `run --`")),
    ] {
        let result = shell(&place, &format!("{command} 2>&1")).expect(2);
        let text = result.text();
        // A list of the command's options is no guess.
        let mut tips = text.lines().filter(|line| line.contains("tip:"));
        let line = tips.find(|line| !line.contains("tip: the options of"));
        assert_eq!(line.is_some(), tip.is_some(), "{command}: {text}");
        assert!(line.unwrap_or_default().contains(tip.unwrap_or_default()), "{command}: {text}");
        assert!(!text.contains("--db verify"), "{text}");
    }
}

#[test]
fn an_export_that_takes_its_file_for_the_store_names_the_option() {
    let ran = shell(&prepared("beach put a 1"), "beach export out.csv").expect(5);
    assert!(ran.err.contains("-o FILE") && !ran.err.contains("put KEY"), "{}", ran.err);
}

#[test]
fn the_extension_of_a_dump_selects_its_default_format() {
    let place = prepared("beach put a 1");
    for format in ["csv", "tsv", "ndjson"] {
        let script =
            format!("beach dump -o k.{format}; beach dump --format {format} | cmp - k.{format}");
        shell(&place, &script).expect(0);
    }
    shell(&place, "beach dump -o l.csv --format ndjson; cmp l.csv k.ndjson").expect(0);
}

#[test]
fn the_dump_of_a_file_names_only_the_keyspaces_that_it_prints() {
    let place = prepared("beach --in users put ada 1; beach --in jobs put wash 1; beach flush");
    for dump in ["beach-sstDump --key ada s/*.sst", "beach-walDump --key ada s/*.old"] {
        shell(&place, &format!("{dump} | grep ^keyspace")).prints("keyspace #2 is users\n");
        shell(&place, &format!(r#"{dump} --json | grep '"keyspace_name":"users"'"#)).expect(0);
    }
    shell(&place, r#"beach-sstDump get s ada --in users --json | grep '"keyspace_name":"users"'"#)
        .expect(0);

    let stranger = "beach --db t --in other put a 1; cp t/*.wal s/t.wal; beach-walDump s/t.wal";
    assert!(!shell(&place, stranger).expect(0).text().contains("users"));
}

#[test]
fn a_row_of_the_unabridged_wal_view_has_its_date() {
    let script = "unset COLUMNS; beach-walDump --pretty | grep '[0-9]-[0-9][0-9]-[0-9].*release'";
    shell(&prepared("beach put release v1"), script).expect(0);
}

#[test]
fn a_layout_that_has_shown_corruption_keeps_its_status_in_a_closed_pipe() {
    let place = prepared(
        "beach load --sorted rows; printf XYZ | dd of=$(ls s/*.sst) bs=1 seek=99 conv=notrunc",
    );
    shell(&place, "(beach-sstDump --layout s || echo $? > status) | head -n 3 > first; cat status")
        .prints("3\n");
}
