//! The store in a tokio service: no task ever blocks on the disk.
//!
//! ```text
//! cargo run --example service
//! ```

use std::time::Duration;

use beachdb::{
    Changes, Db, Durability, Error, Keyspace, KeyspaceHandle, Op, Result, Value, WriteBatch,
};
use tokio::task::{JoinSet, spawn_blocking};

/// Runs a call that may wait for the disk on tokio's blocking thread pool.
async fn blocking<T: Send + 'static>(call: impl FnOnce() -> T + Send + 'static) -> T {
    spawn_blocking(call).await.expect("it does not panic")
}

/// Reads directly if the data is in memory, and on the blocking pool otherwise.
async fn get(sessions: &KeyspaceHandle, key: &str) -> Result<Option<Value>> {
    match sessions.get_in_memory(key) {
        Err(Error::NotInMemory) => {
            let sessions = sessions.clone();
            let key = key.to_owned();
            blocking(move || sessions.get(key)).await
        }
        found => found,
    }
}

/// Writes durably without blocking a thread. Concurrent writes share one fsync.
async fn put(sessions: &KeyspaceHandle, key: &str, value: &str, lifetime: Duration) -> Result<()> {
    let mut batch = WriteBatch::new();
    sessions.within(&mut batch).put_with(key, value, sessions.expiring_in(lifetime));
    sessions.db().write_async(batch, Durability::Sync).await?;
    Ok(())
}

/// Counts new sessions in the change feed until the store is closed.
async fn count_sessions(db: Db, mut changes: Changes) -> Result<usize> {
    let is_session = |op: &Op<'_>| Keyspace::split(op.key()).1.starts_with(b"session ");
    let mut count = 0;
    loop {
        // Register for the next write before reading the feed, so that no write is missed.
        let next = db.next_write();
        let read;
        (read, changes) =
            blocking(|| (changes.by_ref().take(1000).collect::<Vec<_>>(), changes)).await;
        match next {
            _ if !read.is_empty() => {}
            Ok(next) => next.await,
            Err(Error::Closed) => return Ok(count),
            Err(error) => return Err(error),
        }
        for change in read {
            count += change?.batch.ops().filter(is_session).count();
        }
    }
}

/// Opens 100 sessions, and returns how many of them the change feed's consumer counted.
pub(crate) async fn serve(dir: std::path::PathBuf) -> Result<usize> {
    let (sessions, changes) = blocking(|| {
        let db = Db::open(dir)?;
        let sessions = db.open_keyspace("sessions")?;
        db.changes_since(db.position()?).map(|changes| (sessions, changes))
    })
    .await?;
    let db = sessions.db().clone();
    let counter = tokio::spawn(count_sessions(db.clone(), changes));

    let mut requests = JoinSet::new();
    for user in 0..100 {
        let sessions = sessions.clone();
        requests.spawn(async move {
            let key = format!("session {user}");
            put(&sessions, &key, "open", Duration::from_secs(3600)).await?;
            get(&sessions, &key).await
        });
    }
    for found in requests.join_all().await {
        assert!(found?.is_some_and(|session| session == "open"));
    }

    blocking(|| db.close()).await?; // closes all clones
    counter.await.expect("it does not panic")
}

#[tokio::main]
async fn main() -> Result<()> {
    let dir = std::env::temp_dir().join(format!("beachdb-service-{}", std::process::id()));
    println!("{} sessions", serve(dir.clone()).await?);
    let _ = std::fs::remove_dir_all(&dir);
    Ok(())
}
