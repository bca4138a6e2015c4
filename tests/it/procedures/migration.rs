//! The migration from RocksDB in `docs/other-databases.md`.
//!
//! `foreign::ttl` migrates a TTL database, and `procedures::server` migrates from Redis.

use super::Shop;
use super::store::Contents;

/// The digest is that of RocksDB's own listing of the fixture, as in `foreign::rocksdb`.
#[test]
fn column_families_become_keyspaces_with_the_data_that_rocksdb_lists() {
    let shop = Shop::empty();
    shop.run(r#"cp -r "$REPO/fixtures/rocksdb/families" rocks"#);
    shop.run_with_status("beach --db rocks dump --trust-comparator > rocks.ndjson", 6);
    shop.run_with_status("beach -q --db shore load --lenient rocks.ndjson", 6);
    let mut lines = Vec::new();
    for ((keyspace, key), (value, attributes)) in Contents::read(&shop.dir.path("shore")).entries {
        assert_eq!(attributes.expires_ms, None);
        lines.push(format!("{keyspace} {} {:08x}\n", hex::encode(key), crc32fast::hash(&value)));
    }
    lines.sort();
    assert_eq!((lines.len(), crc32fast::hash(lines.concat().as_bytes())), (1146, 0x574e_b475));
}
