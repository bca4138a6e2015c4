//! A command reads the WALs of another engine's store once, however many queries it makes.

use super::rocksdb::{batch_record, copy};
use crate::support::TestDir;
use crate::support::process::Command;
use crate::support::skips::{Need, has};

const BLOCK_SIZE: usize = 32 << 10;

/// Returns a store with two column families and a WAL of this many blocks. Each block has one put.
fn store_with_large_wal(block_count: usize) -> TestDir {
    let put = |number: usize, size| {
        let key_number = number * 7919 % block_count;
        batch_record(401 + number as u64, 1, &format!("1 z{key_number:05} {}", "v".repeat(size)))
    };
    let overhead = put(0, BLOCK_SIZE).len() - BLOCK_SIZE;

    let store = copy("two-wals");
    let blocks: Vec<_> =
        (0..block_count).map(|number| put(number, BLOCK_SIZE - overhead)).collect();
    store.change("000010.log", |bytes| *bytes = blocks.concat());
    store
}

/// Returns the number of bytes that a successful command reads.
fn bytes_read(store: &TestDir, line: &str) -> usize {
    let script = format!("beach {line} > /dev/null && sed -n 's/^rchar: //p' /proc/$$/io");
    let mut command = Command::new("sh");
    command.args(["-c", &script]).current_dir(store.root()).env("BEACH_DB", "db");
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{line}: {output:?}");
    String::from_utf8_lossy(&output.stdout).trim().parse().expect("a number")
}

#[test]
fn many_keys_and_many_column_families_share_one_pass() {
    if !has(Need::Linux, "grep -q rchar /proc/self/io") {
        return;
    }
    let store = store_with_large_wal(100);
    for line in ["get z00001 z00050 z00099", "get --decode chromium --default none a b c", "dump"] {
        assert_eq!(bytes_read(&store, line) / (100 * BLOCK_SIZE), 1, "{line}");
    }
}

/// The second pass reads the temporary file.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn a_wal_that_exceeds_the_memory_for_sorting_is_read_once() {
    if !has(Need::Linux, "grep -q rchar /proc/self/io") {
        return;
    }
    let store = store_with_large_wal(6400);
    assert!(bytes_read(&store, "scan") / (6400 * BLOCK_SIZE) <= 2);

    let keys: String = (0..6400).map(|number| format!("z{number:05}\n")).collect();
    assert!(store.beach_line("scan --keys-only --prefix z").out == keys);
}
