//! The upgrades and rollbacks of `docs/upgrading.md`.

use super::Shop;
use super::store::Contents;

/// Returns a directory whose store is a copy of a fixture.
fn from_fixture(name: &str) -> Shop {
    let mut shop = Shop::empty();
    shop.run(&format!(r#"cp -R "$REPO/fixtures/{name}" shop"#));
    shop.expected = Contents::of_dump(&shop.run(&format!(r#"cat "$REPO/fixtures/{name}.ndjson""#)));
    shop
}

fn format_of(shop: &Shop, store: &str) -> String {
    shop.run(&format!("beach-manifest {store} | head -n 1 | grep -o 'format [0-9]*'"))
}

/// The fixtures have three keyspaces with TTLs. No old binary is at hand, so a copy of the closed
/// store stands for its backup, and the current binary restores it.
#[test]
fn an_upgrade_keeps_all_data_and_a_rollback_returns_the_data_of_the_backup() {
    for version in [1, 2] {
        let mut shop = from_fixture(&format!("v{version}/keyspaces"));
        let before = shop.expected.clone();
        shop.run("cp -R shop backup");
        assert_eq!(format_of(&shop, "shop"), format!("format {version}"));
        shop.write_more();
        assert_eq!(format_of(&shop, "shop"), "format 3");
        shop.assert_holds_all("shop");
        shop.run("beach --db shop compact");
        shop.assert_holds_all("shop");
        shop.run("mv shop shop-new; beach --db shop restore backup");
        before.assert_in(&shop.dir.db());
    }
}

/// Most of the data is only in the Raft log, so the recovery has to decode its entries.
#[test]
#[cfg(feature = "server")]
fn the_raft_log_of_an_earlier_build_yields_all_its_writes() {
    let mut shop = from_fixture("raft/member");
    assert_eq!(shop.run("beach --db shop scan --allow-stale --values-only --prefix tide"), "low");
    shop.run("beach --db shop cluster recover");
    shop.assert_holds_all("shop");
    shop.write_more();
    shop.assert_holds_all("shop");
}

#[test]
#[cfg(feature = "zstd")]
fn a_store_returns_from_format_4_to_format_3_with_all_its_data() {
    let mut shop = Shop::new();
    shop.run("beach --db shop compact --compression zstd");
    shop.write_more();
    assert_eq!(format_of(&shop, "shop"), "format 4");
    shop.run("beach --db shop compact --compression lz4");
    let backup = shop.run("beach --db shop backup backups");
    assert_eq!(format_of(&shop, &backup), "format 3");
    for table in super::files(&shop.dir.path(&backup), ".sst") {
        let bytes = std::fs::read(table).expect("an SSTable");
        assert!(bytes[bytes.len() - 20] < 4, "the version in the footer");
    }
    shop.assert_holds_all(&backup);
}

/// Such a store cannot have keyspaces, so they are added after the conversion. They must not
/// collide with the old keys that begin with `ff ff`.
#[test]
fn a_converted_store_keeps_its_reserved_keys_beside_new_keyspaces() {
    let mut shop = from_fixture("v1/reserved");
    shop.run("mv shop old; beach -q --db old dump | beach -q --db shop load -");
    shop.assert_holds_all("shop");
    shop.write_more();
    shop.assert_holds_all("shop");
}
