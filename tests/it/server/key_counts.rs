//! An estimated count of keys is within a factor of two, wherever the keys are.

use super::{Connection, served};
use crate::support::process::Command;

/// Makes `count` writes, which cycle through `distinct` keys in a scattered order.
fn fill(client: &mut Connection, prefix: &str, distinct: u64, count: u64) {
    for first in (0..count).step_by(1000) {
        let keys: Vec<String> = (first..first + 1000)
            .map(|it| format!("{prefix}{:08}", it * 7919 % distinct))
            .collect();
        let mut words = vec!["MSET"];
        words.extend(keys.iter().flat_map(|key| [key.as_str(), key]));
        assert_eq!(client.call(&words), "+OK\r\n");
    }
}

#[track_caller]
fn assert_plausible(client: &mut Connection, real: u64) {
    let info = client.call(&["INFO", "keyspace"]);
    let digits = info.split("db0:keys=").nth(1).and_then(|rest| rest.split(',').next());
    let shown: u64 = digits.and_then(|it| it.parse().ok()).expect("a count");
    assert!((real / 2..=real * 2).contains(&shown), "{shown} for {real} keys");
    assert_eq!(client.call(&["DBSIZE"]), format!(":{real}\r\n"));
}

#[test]
fn the_key_count_of_info_is_plausible_throughout_a_stores_life() {
    let (home, server) = served(&["--durability", "none"]);
    let client = &mut server.connect();
    let flush = || {
        let output =
            Command::new("beach").arg("--db").arg(home.path().join("sand")).arg("flush").output();
        assert!(output.expect("a flush").status.success());
    };

    fill(client, "session:", 40_000, 40_000);
    assert_plausible(client, 40_000);
    flush();
    assert_plausible(client, 40_000);

    // The versions of one busy key do not count, and neither does another database.
    fill(client, "counter", 1, 40_000);
    assert_plausible(client, 40_001);
    fill(client, "cache:", 12_000, 12_000);
    assert_plausible(client, 52_001);
    client.call(&["SELECT", "1"]);
    fill(client, "other:", 20_000, 20_000);
    client.call(&["SELECT", "0"]);

    client.call(&["FLUSHDB"]);
    fill(client, "new:", 12_000, 12_000);
    assert_plausible(client, 12_000);
    flush();
    assert_plausible(client, 12_000);
}

/// One SSTable holds many small values, and large ones that take most of its bytes.
#[test]
fn large_values_of_another_database_do_not_lower_the_key_count() {
    for (count, size) in [(3, 2_000_000), (1500, 4000)] {
        let (_home, server) = served(&["--durability", "none"]);
        let client = &mut server.connect();
        fill(client, "session:", 40_000, 40_000);

        client.call(&["SELECT", "1"]);
        let mut state = 1_u64;
        let mut letter = || {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            char::from(b'0' + (state >> 58) as u8)
        };
        for number in 0..count {
            let value: String = (0..size).map(|_| letter()).collect();
            assert_eq!(client.call(&["SET", &format!("file:{number}"), &value]), "+OK\r\n");
        }

        client.call(&["SELECT", "0"]);
        client.call(&["COMPACT"]);
        assert_plausible(client, 40_000);
    }
}

#[test]
fn the_tombstones_of_an_sstable_do_not_raise_the_key_count() {
    let (_home, server) = served(&["--durability", "none"]);
    let client = &mut server.connect();
    fill(client, "job:", 48_000, 48_000);
    for first in (12_000..48_000).step_by(1000) {
        let keys: Vec<String> = (first..first + 1000).map(|it| format!("job:{it:08}")).collect();
        let mut words = vec!["DEL"];
        words.extend(keys.iter().map(String::as_str));
        assert_eq!(client.call(&words), ":1000\r\n");
    }

    client.call(&["COMPACT", "LOG"]);
    assert_plausible(client, 12_000);
}

/// `nc` closes its sending side at the end of its input.
#[test]
fn a_client_that_has_stopped_sending_still_gets_its_count() {
    let (_home, server) = served(&["--durability", "none"]);
    let mut client = server.connect();
    fill(&mut client, "key:", 20_000, 20_000);
    client.send(b"DBSIZE\r\n");
    client.stream.get_ref().shutdown(std::net::Shutdown::Write).expect("a half-close");
    assert_eq!(client.read_reply(), b":20000\r\n");
}
