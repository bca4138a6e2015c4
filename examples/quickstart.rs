//! Write, read and scan. Afterwards, `beach --db sand --in shore scan` shows the stored pairs.
//!
//! ```text
//! cargo run --example quickstart
//! ```

use beachdb::{Db, Durability, WriteBatch};

fn main() -> beachdb::Result<()> {
    let db = Db::open("sand")?;
    let shore = db.open_keyspace("shore")?;
    shore.put("tide", "low")?; // on stable storage when it returns
    println!("tide is {:?}", shore.get("tide")?);

    let mut batch = WriteBatch::new();
    shore.within(&mut batch).put("castle", "standing").put("crab", "walks sideways").delete("tide");
    db.write(batch, Durability::Buffered)?; // atomic, without an fsync

    for pair in shore.range("a".."n").rev() {
        let (key, value) = pair?;
        println!("{} = {}", key.escape_ascii(), value.escape_ascii());
    }
    db.close()
}
