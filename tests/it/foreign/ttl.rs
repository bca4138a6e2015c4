//! RocksDB's TTL databases. The digests are those of the listings of RocksDB 11.8.1.

use super::rocksdb::copy;
use crate::cli::schema::assert_valid;
use crate::support::{RunResult, TestDir};

fn change_options(store: &TestDir, old: &str, new: &str) {
    store.change("OPTIONS-000007", |bytes| {
        *bytes = String::from_utf8_lossy(bytes).replace(old, new).into_bytes();
    });
}

#[test]
fn values_in_a_pipe_equal_those_of_rocksdb() {
    for (name, digest) in [("ttl", (10, 0x4ede_8631)), ("ttl-counters", (9, 0x8864_8770))] {
        assert_eq!(copy(name).digest(""), digest);
    }
    assert_eq!(copy("ttl").beach_line("get --raw user:00003").out, "v665");
}

/// The fixture's keys expire after a day. With a longer TTL, they expire in the year 2090.
#[test]
fn a_migration_keeps_the_expiry_and_counts_expired_keys() {
    for (ttl, count) in [("ttl=1;", 0), ("ttl=2000000000;", 10)] {
        let store = copy("ttl");
        change_options(&store, "ttl=86400;", ttl);
        let RunResult { code: status, out: dump, err: said, .. } = store.beach_line("dump");
        assert_eq!(
            (status, said.contains("10 keys whose TTL has expired")),
            (0, count == 0),
            "{said}"
        );
        assert_eq!(store.tool_line("beach", "--db new load --sorted -", &dump).code, 0);
        let loaded = store.beach_line("--db new scan --ttl").out;
        assert_eq!(loaded.matches("\t2090-").count(), count, "{loaded}");
        assert_eq!(store.beach_line("diff db new").code, 0);
        let json = store.beach_line("scan --json").out;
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
        let RunResult { out, err: said, .. } = store.beach_line("scan --ttl user:00003");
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
    assert!(!store.beach_line("scan").err.contains("eight bytes"));
    change_options(&store, "TtlCompactionFilterFactory", "Other");
    assert!(store.beach_line("scan").err.contains("does not have eight bytes"));
}
