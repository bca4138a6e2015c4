//! A job queue: append a job, take the oldest job, and wait while the queue is empty.
//!
//! ```text
//! cargo run --example job_queue
//! ```

use std::time::Duration;

use beachdb::{Db, Durability, HandleKey, KeyspaceHandle, Result, Value};

/// Moves the oldest job to `running`, where it survives a crash of its worker. Returns `None` if
/// the queue is empty and nothing is written for 50 ms.
fn take(ready: &KeyspaceHandle, running: &KeyspaceHandle) -> Result<Option<(HandleKey, Value)>> {
    loop {
        // Register for the next write before reading the queue, so that no job is missed.
        let next_write = ready.db().next_write()?;
        let oldest = ready.db().transaction_with(Durability::Buffered, |tx| -> Result<_> {
            let Some((id, job)) = ready.within(tx).pop_first()? else { return Ok(None) };
            running.within(tx).put(&id, &job);
            Ok(Some((id, job)))
        })?;
        if oldest.is_some() || !next_write.wait(Duration::from_millis(50)) {
            return Ok(oldest);
        }
    }
}

fn main() -> Result<()> {
    let db = Db::in_memory()?;
    let (ready, running) = (db.open_keyspace("ready")?, db.open_keyspace("running")?);
    for n in 0..1000 {
        let job = format!("job {n}");
        db.transaction_with(Durability::Buffered, |tx| ready.within(tx).append("", job))?;
    }

    let mut done = 0;
    while let Some((id, job)) = take(&ready, &running)? {
        assert_eq!(job, format!("job {done}"));
        running.delete_buffered(id)?;
        done += 1;
    }
    println!("{done} done, {} ready, {} running", ready.len()?, running.len()?);
    db.close()
}
