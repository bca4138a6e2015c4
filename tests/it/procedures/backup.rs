//! The backups, restores and checkpoints of `docs/backup.md`.

use super::Shop;

#[test]
fn a_restore_returns_the_data_of_the_newest_or_of_the_named_backup() {
    let mut shop = Shop::new();
    let (older, earlier) = (shop.run("beach --db shop backup backups"), shop.expected.clone());
    shop.write_more();
    let newest = shop.run("beach --db shop backup backups");
    shop.assert_holds_all(&newest);
    shop.run(&format!("beach check {newest}; beach --db earlier restore {older}"));
    earlier.assert_in(&shop.dir.path("earlier"));
    shop.run("mv shop shop-old; beach --db shop restore backups; rm -r shop-old backups");
    shop.write_more();
    shop.assert_holds_all("shop");
}

/// The remaining backups share SSTables with the one that is removed.
#[test]
fn the_backups_that_keep_leaves_are_complete() {
    let mut shop = Shop::new();
    let mut backups = Vec::new();
    for _ in 0..3 {
        shop.write_more();
        backups.push((shop.run("beach --db shop backup backups --keep 2"), shop.expected.clone()));
    }
    shop.run("rm -r shop");
    assert_eq!(shop.run("ls -d backups/2*").lines().count(), 2);
    for (name, contents) in &backups[1..] {
        contents.assert_in(&shop.dir.path(name));
    }
}

#[test]
fn a_checkpoint_keeps_its_data_while_the_store_changes() {
    let mut shop = Shop::new();
    let before = shop.expected.clone();
    shop.run("beach --db shop checkpoint shop-before");
    shop.write_more();
    shop.run("beach --db shop compact");
    before.assert_in(&shop.dir.path("shop-before"));
    shop.assert_holds_all("shop");
}

/// A directory stands for the new machine. Without `rsync`, a complete copy takes its place.
#[test]
fn a_store_that_is_moved_in_two_transfers_has_its_last_writes() {
    let transfer = "beach --db shop backup backups; mkdir -p new-machine
        if command -v rsync; then rsync -aH backups/ new-machine/backups/
        else rm -rf new-machine/backups; cp -a backups new-machine; fi";
    let mut shop = Shop::new();
    shop.run(transfer);
    shop.write_more();
    shop.run(transfer);
    shop.run("rm -r shop backups; cd new-machine; beach --db shop restore backups");
    shop.assert_holds_all("new-machine/shop");
}
