//! The procedures of `docs/repair.md`.

use std::fs;
use std::path::Path;

use beachdb::Attributes;

use super::{Shop, files, offset_of};

/// Inverts some bits of a file in place, as a failing disk does.
fn corrupt(file: &Path, offset: usize, mask: &[u8]) {
    let mut bytes = fs::read(file).expect("a file");
    for (byte, bits) in bytes[offset..].iter_mut().zip(mask) {
        *byte ^= bits;
    }
    fs::write(file, bytes).expect("a file");
}

/// Follows the three steps of a repair. The repaired store must also accept further writes.
fn repair_and_replace(shop: &mut Shop, with: &str) {
    shop.run_with_status("beach check shop", 3);
    shop.run(&format!("beach repair shop -o saved {with}"));
    shop.run("beach check saved; mv shop shop-corrupt && mv saved shop");
    shop.assert_holds_all("shop");
    shop.write_more();
    shop.assert_holds_all("shop");
}

/// No retained WAL can help here, and the store has writes that are newer than the backup.
#[test]
fn a_repair_with_a_backup_loses_nothing() {
    let mut shop = Shop::new();
    shop.run("beach --db shop compact --erase-history; beach --db shop backup backups");
    shop.write_more();
    corrupt(&files(&shop.dir.db(), ".sst")[0], 100, b"sand");
    shop.run_with_status("beach repair shop", 6);
    repair_and_replace(&mut shop, "--with backups");
}

/// Every SSTable loses its first block, and with it keys, TTLs and possibly names of keyspaces.
#[test]
fn a_repair_with_the_retained_wals_loses_nothing() {
    let mut shop = Shop::new();
    for table in &files(&shop.dir.db(), ".sst") {
        corrupt(table, 20, b"sand");
    }
    repair_and_replace(&mut shop, "");
}

#[test]
fn a_store_has_all_its_data_after_an_sstable_is_fixed() {
    let shop = Shop::new();
    let table = &files(&shop.dir.db(), ".sst")[0];
    corrupt(table, 100, &[2]);
    shop.run_with_status("beach check shop", 3);
    shop.run(&format!(
        "beach-sstDump doctor '{0}' --write-fixed fixed.sst; mv fixed.sst '{0}'; beach check shop",
        table.display()
    ));
    shop.assert_holds_all("shop");
}

/// The corrupt record holds one put, and lies between two rounds of writes.
#[test]
fn salvaging_a_wal_loses_only_the_corrupt_record() {
    let mut shop = Shop::new();
    shop.run("beach --db shop put birch 1");
    shop.write_more();
    shop.run("beach --db shop put cedar 1");
    shop.expected.put("default", "cedar", "1", Attributes::default());
    let mut wals = files(&shop.dir.db(), ".wal").into_iter();
    let (offset, wal) = wals.find_map(|it| Some((offset_of("birch", &it)?, it))).expect("a WAL");
    // Each WAL is read outside the store, so that both dumps name the keyspaces in the same way.
    let operations =
        |file: &str| shop.run(&format!(r#"beach-walDump --ops --json {file} | grep '"t":"op"'"#));
    fs::copy(&wal, shop.dir.path("intact.wal")).expect("a copy");
    let intact = operations("intact.wal");
    assert!(intact.contains("expires_ms"));
    corrupt(&wal, offset, b"sand");
    shop.run_with_status(&format!("beach-walDump salvage '{}' -o salvaged.wal", wal.display()), 6);
    assert!(
        operations("salvaged.wal").lines().eq(intact.lines().filter(|it| !it.contains("birch")))
    );
    shop.run_with_status("beach repair shop -o saved", 6);
    shop.assert_holds_all("saved");
}
