//! RocksDB's TTL databases. The digests are those of the listings of RocksDB 11.8.1.

use super::leveldb::StoreCopy;
use super::rocksdb::copy;
use crate::inspect::schema::assert_valid;

fn change_options(store: &StoreCopy, old: &str, new: &str) {
    store.change("OPTIONS-000007", |bytes| {
        *bytes = String::from_utf8_lossy(bytes).replace(old, new).into_bytes();
    });
}

#[test]
fn decoded_values_equal_those_of_rocksdb_and_stored_values_get_a_warning() {
    for (name, digest) in [("ttl", (10, 0x4ede_8631)), ("ttl-counters", (9, 0x8864_8770))] {
        let store = copy(name);
        assert_eq!(store.digest(" --decode-ttl"), digest);
        let (status, stored, warning) = store.beach("scan --enc hex");
        assert!(status == 0 && warning.contains("--decode-ttl"), "{warning}");
        let stripped = stored.lines().map(|line| &line[..line.len() - 8]);
        assert!(stripped.eq(store.beach("scan --enc hex --decode-ttl").1.lines()));
        for line in ["get user:00003", "dump", "diff db db"] {
            assert!(store.beach(line).2.contains("--decode-ttl"), "{line}");
        }
    }
}

/// The fixture's keys expire after a day. With a longer TTL, they expire in the year 2090.
#[test]
fn a_migration_keeps_the_expiry_and_counts_expired_keys() {
    for (ttl, count) in [("ttl=1;", 0), ("ttl=2000000000;", 10)] {
        let store = copy("ttl");
        change_options(&store, "ttl=86400;", ttl);
        let (status, dump, said) = store.beach("dump --decode-ttl");
        assert_eq!(
            (status, said.contains("10 keys whose TTL has expired")),
            (0, count == 0),
            "{said}"
        );
        assert_eq!(store.tool("beach", "--db new load --sorted -", &dump).0, 0);
        let loaded = store.beach("--db new scan --ttl").1;
        assert_eq!(loaded.matches("\t2090-").count(), count, "{loaded}");
        assert_eq!(store.beach("diff db new --decode-ttl").0, 0);
        assert_eq!(store.beach("diff db new").0, 1);
        let json = store.beach("scan --decode-ttl --json").1;
        assert_valid("scan", &json);
        assert_eq!(json.matches("expires_ms").count(), 10, "{json}");
    }
}

#[test]
fn a_store_without_a_positive_ttl_has_no_expiry() {
    let filter = "{id=TtlCompactionFilterFactory;user_filter_factory=nullptr;ttl=86400;}";
    for (new, is_unknown) in
        [(&*filter.replace("86400", "0"), false), ("TtlCompactionFilterFactory", true)]
    {
        let store = copy("ttl");
        change_options(&store, filter, new);
        let (_, out, said) = store.beach("scan --decode-ttl --ttl user:00003");
        assert_eq!(
            (&*out, said.contains("does not record")),
            ("user:00003\tv665\t-\n", is_unknown)
        );
    }
}

/// Without its filter in the options, the store's operands have twelve bytes.
#[test]
fn an_operand_of_the_wrong_size_gets_a_warning() {
    let store = copy("ttl-counters");
    assert!(!store.beach("scan").2.contains("eight bytes"));
    change_options(&store, "TtlCompactionFilterFactory", "Other");
    assert!(store.beach("scan").2.contains("does not have eight bytes"));
}
