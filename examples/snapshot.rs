//! A snapshot, unaffected by later writes.
//!
//! ```text
//! cargo run --example snapshot
//! ```

use beachdb::Db;

fn main() -> beachdb::Result<()> {
    let dir = std::env::temp_dir().join(format!("beachdb-snapshot-{}", std::process::id()));
    let db = Db::open(&dir)?;
    let shore = db.open_keyspace("shore")?;
    for (key, value) in [("castle", "standing"), ("moat", "dry"), ("tide", "low")] {
        shore.put(key, value)?;
    }

    let before = db.snapshot();
    shore.delete("castle")?;
    shore.put("moat", "full")?;
    shore.put("tide", "high")?;
    db.flush()?;

    println!("then, as of operation {}:", before.seqno());
    for item in shore.at(&before).iter() {
        let (key, value) = item?;
        println!("  {} = {}", key.escape_ascii(), value.escape_ascii());
    }
    println!("now:");
    for item in shore.iter().rev() {
        let (key, value) = item?;
        println!("  {} = {}", key.escape_ascii(), value.escape_ascii());
    }

    drop(before);
    db.close()?;
    let _ = std::fs::remove_dir_all(&dir);
    Ok(())
}
