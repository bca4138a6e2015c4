//! An atomic batch of changes, and one sync for many writes.
//!
//! ```text
//! cargo run --example batch
//! ```

use beachdb::{Db, Durability, WriteBatch};

fn main() -> beachdb::Result<()> {
    let dir = std::env::temp_dir().join(format!("beachdb-batch-{}", std::process::id()));
    let db = Db::open(&dir)?;
    let shore = db.open_keyspace("shore")?;
    shore.put("pebbles/ann", "10")?;

    // The batch is atomic: even after a crash, a reader finds the pebbles under exactly one key.
    let mut batch = WriteBatch::new();
    shore.within(&mut batch).delete("pebbles/ann").put("pebbles/ben", "10");
    db.write(batch, Durability::Sync)?;

    // Each buffered write survives a crash of this process as soon as it returns. After the sync,
    // all of them also survive a power loss.
    for n in 0..1000 {
        shore.put_buffered(format!("shell/{n:04}"), "white")?;
    }
    db.sync()?;

    let stats = db.stats();
    println!("{} operations, {} log syncs", stats.writes, stats.syncs);
    for item in shore.prefix("pebbles/") {
        let (key, value) = item?;
        println!("{} = {}", key.escape_ascii(), value.escape_ascii());
    }
    db.close()?;
    let _ = std::fs::remove_dir_all(&dir);
    Ok(())
}
