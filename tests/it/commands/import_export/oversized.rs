//! Oversized input gets a short message, within 1.5 GB of address space.

use crate::support::process::Command;
use crate::support::{BEACH, RunResult, TestDir};

/// Pipes the output of the shell command `input` into `beach`, and checks that it is refused. In
/// `input`, `repeat COUNT CHARACTER` prints a character many times.
fn refused(input: &str, words: &str) -> RunResult {
    let place = TestDir::new();
    let script = format!(
        r#"repeat() {{ head -c "$1" /dev/zero | tr '\0' "$2"; }}
        {{ {input}; }} | (ulimit -c 0; ulimit -v 1500000; exec "$0" --db "$1" {words})"#
    );
    let output = Command::new("sh").args(["-c", &script, BEACH]).arg(place.db()).output();
    let ran = RunResult::from(output.expect("a shell"));
    assert!(matches!(ran.code, 2 | 5), "{words}: status {}: {}", ran.code, ran.err);
    assert!(ran.err.len() < 1500, "{words}: a message of {} bytes", ran.err.len());
    assert!(!place.db().exists());
    ran
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn an_endless_line_is_refused() {
    refused("repeat 2200000000 a", "load -").stderr_has("longer than 384 MiB");
    refused("repeat 2200000000 a", "apply").stderr_has("longer than 384 MiB");
    refused("repeat 2200000000 a", "").stderr_has("64 MiB");
    refused("echo id,name; repeat 2200000000 a", "load --key id -")
        .stderr_has("longer than 384 MiB");
    refused("printf '[{\"id\":\"'; repeat 2200000000 a", "load --key id -").stderr_has("384 MiB");
}

/// Under one of these limits, the line fits once but not twice.
#[cfg(target_os = "linux")]
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_long_line_under_a_memory_limit_is_refused_in_every_format() {
    let place = TestDir::new();
    let value = "x".repeat(40_000_000);
    for (text, options) in [
        (format!("key\t{value}\n"), ""),
        (format!("id,name\nkey,{value}\n"), "--key id"),
        (format!(r#"{{"key":"key","value":"{value}"}}"#), ""),
        (format!(r#"[{{"id":"key","name":"{value}"}}]"#), "--key id"),
    ] {
        let input = place.file("input", text);
        for limit_mib in [80, 100, 130] {
            let script =
                format!(r#"ulimit -c 0; ulimit -d {}; exec "$@" {options}"#, limit_mib << 10);
            let mut command = Command::new("sh");
            command
                .args(["-c", &script, "sh", BEACH, "--db"])
                .arg(place.db())
                .arg("load")
                .arg(&input);
            let ran = RunResult::of(&mut command);
            assert!(
                matches!(ran.code, 2 | 5) && ran.err.contains("fit into memory"),
                "{limit_mib} MiB: {ran:?}"
            );
        }
    }
}

#[test]
fn a_row_with_too_many_columns_is_refused() {
    refused("echo id,name; repeat 5000000 ,; echo x", "load --key id -")
        .stderr_has("1,048,576 columns");
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_message_quotes_only_an_excerpt() {
    refused("repeat 300000 a", "load --key id -");
    refused("seq -s , 50000", "load --key id -").stderr_has("more");
    refused("repeat 300000 a", "");
    refused("printf '{\"op\":\"'; repeat 300000 a; echo '\"}'", "apply");
    refused(
        "printf '{\"op\":\"put\",\"key\":\"\",\"value\":\"\",\"ttl\":\"'; repeat 300000 a; echo '\"}'",
        "apply",
    );
    refused("printf '#beach-dump version='; repeat 300000 9", "load -");
}
