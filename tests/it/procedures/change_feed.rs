//! Keeping a copy of a store up to date, as `docs/server/change-feed.md` describes.

use super::Shop;

const COPY: &str =
    "beach --db shop changes | tee feed.ndjson | beach -q --db copy apply --require-commit";

const RESUME: &str = r#"position=$(tail -n 1 feed.ndjson | sed 's/.*"position":"\(.*\)".*/\1/')
    beach --db shop changes --after $position > feed.ndjson
    beach -q --db copy apply --require-commit feed.ndjson"#;

#[test]
fn a_copy_follows_writes_and_new_and_dropped_keyspaces() {
    let mut shop = Shop::new();
    shop.run(COPY);
    shop.assert_holds_all("copy");
    shop.write_more();
    shop.run("beach --db shop flush; beach --db shop keyspaces --drop logins");
    shop.expected.remove("logins", "");
    shop.run(RESUME);
    shop.assert_holds_all("copy");
    shop.write_more();
    shop.run("beach --db shop --keyspace new put tide low");
    shop.expected.put("new", "tide", "low", beachdb::Attributes::default());
    shop.run(RESUME);
    shop.assert_holds_all("copy");
}

#[test]
fn a_copy_is_exact_after_the_resync_that_a_restore_requires() {
    let mut shop = Shop::new();
    shop.run(COPY);
    shop.run("beach --db shop backup backups; mv shop shop-old; beach --db shop restore backups");
    shop.write_more();
    shop.run_with_status(RESUME, 4);
    shop.run(&format!("rm -r copy; {COPY}"));
    shop.assert_holds_all("copy");
}
