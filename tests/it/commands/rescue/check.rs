//! `beach check`. The tests of the library function behind it are in `inspect::check`.

use crate::support::{BEACH, TestDir};

/// A healthy store has no findings, in text and in JSON, and the counts cover all its files.
#[test]
fn an_intact_store_has_no_findings() {
    let beach = TestDir::busy();
    let ran = beach.tool(BEACH, &["--db", "sand", "check"]);
    assert_eq!((ran.code, ran.err.as_str()), (0, ""), "{}", ran.out);
    assert!(ran.out.starts_with("no corruption: ") && ran.out.lines().count() == 1, "{}", ran.out);
    let ran = beach.tool(BEACH, &["--db", "sand", "check", "--json"]);
    ran.assert_valid("check");
    let summary = &ran.objects()[0];
    let files = beach.names("").len() as u64;
    assert_eq!(summary["files"], files - 1, "all but LOCK: {summary}");
    assert_eq!((&summary["damaged"], &summary["notices"]), (&0.into(), &0.into()));
}
