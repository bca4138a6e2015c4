//! Sample stores for the tools.

use beachdb::{Db, Durability, Options, WriteBatch};

use crate::support::TestDir;

impl TestDir {
    /// Creates an empty directory whose store will be `sand`, as in the golden files.
    pub(crate) fn sand() -> TestDir {
        TestDir::with_store_name("sand")
    }

    /// Creates a closed store of about 40 KiB, with a live WAL, several levels and a manifest of
    /// many edits.
    pub(crate) fn busy() -> TestDir {
        let beach = TestDir::sand();
        let options = Options::new().memtable_size(4 << 10).log_size(4 << 10).table_size(4 << 10);
        let db = options.open(beach.db()).expect("open");

        for round in 0..6 {
            for n in 0..40 {
                let key = format!("key{:03}", (n * 7 + round) % 100);
                db.write(
                    put(&key, &format!("{round:02} {}", "sand".repeat(n % 9))),
                    Durability::Buffered,
                )
                .expect("write");
            }

            db.delete(format!("key{:03}", round * 11)).expect("delete");
            db.flush().expect("flush");
            if round == 2 {
                // An unbounded compaction would remove the older manifests, because they mention
                // deleted keys.
                db.compact("key"..).expect("compact");
            }
        }

        db.wait_for_compactions().expect("wait");
        let mut batch = WriteBatch::new();
        batch.put("tide", "high").put(b"\xff\x00", "bin\tary").delete("key005");
        db.write(batch, Durability::Sync).expect("write");
        db.put("tide", "low").expect("put");
        db.close().expect("close");
        beach
    }

    /// Creates a closed store whose WAL has `count` records of one put each.
    pub(crate) fn wal_of(count: u32) -> TestDir {
        let beach = TestDir::sand();
        let db = Db::open(beach.db()).expect("open");
        for n in 0..count {
            db.write(put(&format!("key{n:05}"), &format!("value of {n}")), Durability::Buffered)
                .expect("write");
        }
        db.close().expect("close");
        beach
    }
}

fn put(key: &str, value: &str) -> WriteBatch {
    let mut batch = WriteBatch::new();
    batch.put(key, value);
    batch
}
