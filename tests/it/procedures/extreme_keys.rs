//! Every way of copying a store keeps its extreme keys and bounds.

use std::fs;

use beachdb::Db;

use super::Shop;
use crate::stores::extreme_keys::{ExtremeStore, run_history};
use crate::stores::history::{Content, DIR, content_of};
use crate::support::{by_tier, chosen_seeds};

/// Each line makes the store `copy`. Only the last line changes `shop`. Its repair may be unable to
/// prove that nothing is lost, which is status 6, but its copy must be exact all the same.
const COPIES: [&str; 6] = [
    "beach --db shop checkpoint copy",
    "beach --db shop backup backups; beach --db copy restore backups",
    "beach --db shop changes > feed; beach --db copy apply --require-commit feed",
    "beach --db shop dump -o shop.ndjson; beach --db copy load shop.ndjson",
    "beach --db shop dump --format tsv -o shop.tsv; beach --db copy load --sorted shop.tsv",
    "rm shop/CURRENT; beach repair shop -o copy || [ $? = 6 ]",
];

/// Describes the keys briefly enough for a failure's message.
fn outline(content: &Content) -> Vec<String> {
    let describe = |key: &Vec<u8>| format!("{:.40}: {}", key.escape_ascii().to_string(), key.len());
    content.keys().map(describe).collect()
}

#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn every_copy_of_a_store_with_extreme_keys_is_exact_and_can_be_compacted() {
    for seed in chosen_seeds("BEACH_EXTREME_KEYS", 40..by_tier(41, 48)) {
        let ExtremeStore { disk, mut content } = run_history(seed);
        let shop = Shop::empty();
        fs::create_dir(shop.dir.db()).expect("a directory");
        for (path, bytes) in disk.dump() {
            if let Ok(name) = path.strip_prefix(DIR) {
                fs::write(shop.dir.db().join(name), bytes).expect("a file");
            }
        }

        // A copy would invent a name for a keyspace that has none.
        if content.keys().any(|key| key.starts_with(b"\xff\xff\x02")) {
            shop.run("beach --db shop keyspaces --set-name '#2' events");
            content.insert(b"\xff\xff\x01keyspace events".to_vec(), b"2".to_vec());
        }

        for line in COPIES {
            shop.run(&format!("rm -rf copy; {line}; beach --db copy compact; beach check copy"));
            let copy = Db::open_read_only(shop.dir.path("copy")).expect("the copy");
            let mut found = content_of(&copy);
            if line.contains("changes") {
                // The change feed also names a keyspace whose keys have all been deleted.
                found.remove(b"\xff\xff\x01keyspace lost 2".as_slice());
            }
            assert_eq!(outline(&found), outline(&content), "seed {seed}: {line}");
            assert!(found == content, "seed {seed}: {line}");
        }
    }
}
