//! Readings by sensor and time: the latest readings, a window, the value at a moment, and retention.
//!
//! ```text
//! cargo run --example time_series
//! ```

use beachdb::{Db, Durability, Result, WriteBatch};

fn main() -> Result<()> {
    let db = Db::in_memory()?;
    let series = db.open_keyspace("series")?.typed::<(String, i64), f64>();
    for sensor in ["tide", "tide2"] {
        let mut batch = WriteBatch::new();
        for ms in (-5000..5000_i64).step_by(2) {
            series.within(&mut batch).put((sensor, ms), &(ms as f64 / 10.0))?;
        }
        db.write(batch, Durability::Buffered)?;
    }
    db.flush()?;

    // A prefix matches whole elements of the key, so it leaves out the sensor "tide2".
    let latest: Vec<_> = series.prefix(("tide",)).rev().take(2).collect::<Result<_>>()?;
    println!("latest: {latest:?}");

    for reading in series.range(("tide", -4)..=("tide", 2)).rev() {
        let ((_, ms), level) = reading?;
        println!("{ms} ms: {level}");
    }

    let current = series.range(("tide", i64::MIN)..=("tide", 7)).next_back().transpose()?;
    println!("at 7 ms: {current:?}");

    series.delete_range(("tide", i64::MIN)..("tide", 0))?;
    println!("{} readings kept", series.prefix(("tide",)).count()?);
    db.close()
}
