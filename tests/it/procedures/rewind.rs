//! The point-in-time recovery of `docs/undo.md`, and the removal of data from the history.

use beachdb::{Attributes, Db};

use super::store::ORDERS;
use super::{Shop, files, offset_of};

pub(super) fn last_seqno(shop: &Shop) -> String {
    let db = Db::open_read_only(shop.dir.db()).expect("a store");
    db.snapshot().seqno().to_string()
}

/// Makes a correct write after the mistake, which the recovery must not undo.
fn write_elsewhere(shop: &mut Shop) {
    shop.run("beach --db shop --keyspace files put later kept");
    shop.expected.put("files", "later", "kept", Attributes::default());
}

#[test]
fn the_command_that_a_range_delete_prints_restores_values_and_ttls() {
    let mut shop = Shop::new();
    for selection in
        [format!("--prefix {ORDERS}000001"), "--keyspace logins --prefix login:a".into()]
    {
        let said = shop.run(&format!("beach --db shop del {selection} 2>&1"));
        write_elsewhere(&mut shop);
        shop.run(said.lines().find(|it| it.contains(" rewind ")).expect("a command"));
        shop.assert_holds_all("shop");
    }
}

/// The mistake is a whole round of writes, which is undone in one keyspace only.
#[test]
fn an_undo_file_reverts_overwrites_deletes_and_ttls_in_its_keyspace() {
    let mut shop = Shop::new();
    let (seqno, before) = (last_seqno(&shop), shop.expected.clone());
    shop.write_more();
    shop.run(&format!(
        "beach --db shop rewind --prefix {ORDERS} --to-seq {seqno} > undo.ndjson
        beach --db shop apply --batch 1000 undo.ndjson"
    ));
    shop.expected.remove("default", ORDERS);
    shop.expected.entries.extend(before.entries.into_iter().filter(|it| it.0.0 == "default"));
    shop.assert_holds_all("shop");
}

#[test]
fn a_dropped_keyspace_returns_with_its_name_and_ttls() {
    let mut shop = Shop::new();
    let seqno = last_seqno(&shop);
    shop.run("beach --db shop keyspaces --drop logins");
    write_elsewhere(&mut shop);
    shop.run(&format!(
        "beach --db shop rewind --keyspace logins --to-seq {seqno} > undo.ndjson
        beach --db shop apply --batch 1000 undo.ndjson"
    ));
    shop.assert_holds_all("shop");
}

#[test]
fn a_backup_supplies_the_values_and_ttls_that_a_compaction_removed() {
    let mut shop = Shop::new();
    let rewind = format!("beach --db shop rewind --keyspace logins --to-seq {}", last_seqno(&shop));
    shop.run("beach --db shop backup backups; beach --db shop keyspaces --drop logins");
    write_elsewhere(&mut shop);
    shop.run("beach --db shop compact --erase-history");
    shop.run_with_status(&rewind, 6);
    shop.run(&format!(
        "{rewind} --with backups > undo.ndjson; beach --db shop apply --batch 1000 undo.ndjson"
    ));
    shop.assert_holds_all("shop");
}

/// The deleted key is the only key of an SSTable, so the manifest records it too.
#[test]
fn compacting_the_store_erases_deleted_data_and_keeps_the_rest() {
    let shop = Shop::new();
    shop.run(
        "beach --db shop flush
        beach --db shop --keyspace logins put private-key private-value --ttl 1d
        beach --db shop flush
        beach --db shop --keyspace logins del private-key",
    );
    let is_in =
        |suffix| files(&shop.dir.db(), suffix).iter().any(|it| offset_of("private-", it).is_some());
    assert!(is_in(".wal.old") && is_in(".sst"));
    shop.run("grep -q private-key shop/MANIFEST-*; beach --db shop compact --erase-history");
    assert!(!is_in(""));
    // The blocks of an SSTable are compressed, so a search of the bytes is not enough.
    shop.run_with_status("beach --db shop --keyspace logins find private-key", 1);
    shop.assert_holds_all("shop");
}
