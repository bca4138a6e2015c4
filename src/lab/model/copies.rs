//! Tests copies of a store when time goes backwards: checkpoints, restores, directories replaced by
//! an older copy, and a system clock that is set back.
//!
//! Two consumers of the change feed each maintain a copy. After every poll the copy must equal the
//! store, unless the feed required a resync. The feed may require a resync only for a reason that
//! the guarantees list, and must give the true one. A key that a read has found expired must stay expired in every checkpoint.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use super::oracle::Violation;
use crate::error::FOREIGN_POSITION;
use crate::runtime::inline::InlineRuntime;
use crate::runtime::random::SplitMix64;
use crate::runtime::{Priority, Runtime, StepFn, Worker};
use crate::vfs::Vfs;
use crate::vfs::sim::SimVfs;
use crate::{ChangePosition, Changes, Db, Durability, Error, Options, Result, WriteBatch};

const STORE: &str = "store";
const KEYSPACES: [&str; 3] = ["default", "users", "orders"];

/// The prefix of keys with a TTL. Comparisons skip these keys, because each copy has its own clock.
const TOKEN: &str = "token";

/// The names and contents of a directory's files.
type Files = BTreeMap<String, Vec<u8>>;

/// A simulated runtime whose system clock can be set back.
#[derive(Debug)]
struct SettableClock {
    inner: InlineRuntime,
    set_back_ms: AtomicU64,
}

impl Runtime for SettableClock {
    fn now_ms(&self) -> u64 {
        self.inner.now_ms() - self.set_back_ms.load(Ordering::Relaxed)
    }

    fn monotonic_us(&self) -> u64 {
        self.inner.monotonic_us()
    }

    fn random_u64(&self) -> u64 {
        self.inner.random_u64()
    }

    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        self.inner.spawn(name, priority, step)
    }

    fn sleep_us(&self, us: u64) {
        self.inner.sleep_us(us);
    }
}

/// A consumer of the change feed, as if in another process.
#[derive(Default)]
struct Consumer {
    copy: Option<Db>,
    position: Option<ChangePosition>,
    /// The feed, if this consumer keeps it open between polls.
    feed: Option<Changes>,
    /// Whether the store's directory was replaced since the last poll. This justifies a resync.
    was_replaced: bool,
    /// Whether WALs that this consumer still needs may have been deleted since the last poll. This
    /// justifies a resync.
    has_lost_wals: bool,
    /// Whether the copy has a keyspace that the consumer created itself. This justifies a resync.
    has_own_keyspace: bool,
}

struct World {
    vfs: Arc<SimVfs>,
    clock: Arc<SettableClock>,
    random: SplitMix64,
    retains_wals: bool,
    /// Whether the process is sometimes killed, and memtables and manifests are small.
    is_restless: bool,
    /// The first consumer keeps its feed open. The second resumes from its saved position at each
    /// poll.
    consumers: [Consumer; 2],
    saved: Option<Files>,
    expired: BTreeSet<String>,
    /// The keys with a TTL that no read has found expired yet.
    tokens: Vec<String>,
    /// A counter for unique names.
    made: u64,
}

/// Runs a history of `steps` steps, which depends only on the seed.
pub(crate) fn run(seed: u64, steps: usize) -> Result<(), Violation> {
    let mut random = SplitMix64::new(seed);
    let mut world = World {
        vfs: Arc::new(SimVfs::new()),
        clock: Arc::new(SettableClock {
            inner: InlineRuntime::new(seed),
            set_back_ms: AtomicU64::new(0),
        }),
        retains_wals: random.below(4) > 0,
        is_restless: seed.is_multiple_of(3),
        random,
        consumers: Default::default(),
        saved: None,
        expired: BTreeSet::new(),
        tokens: Vec::new(),
        made: 0,
    };

    let mut db = world
        .open(STORE)
        .map_err(|error| Violation::new("creating the store to succeed", error.to_string()))?;
    for step in 1..=steps {
        db = world.step(db).map_err(|failure| {
            let (expected, found) = match failure {
                StepError::Violation(expected, found) => (expected, found),
                StepError::Engine(error) => ("no error", error.to_string()),
            };
            Violation::new(expected, format!("{found} (step {step} of the `copies` test)"))
        })?;
    }
    Ok(())
}

enum StepError {
    /// What was expected, and what was found.
    Violation(&'static str, String),
    Engine(Error),
}

impl From<Error> for StepError {
    fn from(error: Error) -> StepError {
        StepError::Engine(error)
    }
}

impl World {
    fn options(&self) -> Options {
        let mut options = Options::new().vfs(self.vfs.clone()).runtime(self.clock.clone());
        if self.is_restless {
            options = options.memtable_size(1200).manifest_size(700).log_size(4096);
        }
        options.old_logs_size(if self.retains_wals { 1 << 30 } else { 0 })
    }

    fn open(&self, dir: &str) -> Result<Db> {
        self.options().open(dir)
    }

    fn new_name(&mut self, start: &str) -> String {
        self.made += 1;
        format!("{start}{:04}", self.made)
    }

    fn step(&mut self, mut db: Db) -> Result<Db, StepError> {
        let mut is_compacted = false;
        match self.random.below(32) {
            8 | 9 | 24 if self.is_restless => db = self.kill(db)?,
            25 if self.is_restless && self.random.below(2) == 0 => {
                drop(db);
                db = self.open(STORE)?;
            }
            0..=9 => self.write(&db)?,
            10..=16 => {
                let index = self.random.below(2) as usize;
                self.poll(&db, index)?;
            }
            17 | 18 => db.flush()?,
            19 => {
                db.erase_history()?;
                is_compacted = true;
            }
            20 => {
                let mut writer = db.ingest_writer()?;
                writer.put(format!("k{}", self.random.below(8)), self.new_name("v"))?;
                writer.commit()?;
            }
            21 => {
                db.close()?;
                db = self.open(STORE)?;
            }
            22 | 23 => {
                db.sync()?;
                self.saved = Some(self.files_of(STORE));
            }
            24 | 25 => {
                if let Some(files) = self.saved.clone() {
                    db = self.replace(db, &files)?;
                }
            }
            26 | 27 => self.pass_time(&db)?,
            28 | 29 => {
                let files = self.checkpoint(&db)?;
                if self.random.below(3) == 0 {
                    db = self.replace(db, &files)?;
                }
            }
            30 => {
                let consumer = &mut self.consumers[self.random.below(2) as usize];
                if let Some(copy) = &consumer.copy {
                    copy.keyspace("orders")?;
                }
                consumer.has_own_keyspace = true;
            }
            _ => self.clock.inner.run_until_idle(),
        }

        let last = db.snapshot().seqno();
        for consumer in &mut self.consumers {
            let reached = consumer.position.map(ChangePosition::seqno);
            let is_behind = reached != Some(last) || consumer.was_replaced;
            if is_behind && (is_compacted || !self.retains_wals) {
                consumer.has_lost_wals = true;
            }
        }
        Ok(db)
    }

    /// Writes a random batch. All generated values have the same size, and some writes repeat
    /// exactly, so that different histories are often hard to distinguish.
    fn write(&mut self, db: &Db) -> Result<()> {
        let keyspace = db.keyspace(KEYSPACES[self.random.below(6).saturating_sub(3) as usize])?;
        let key = format!("k{}", self.random.below(8));
        let mut batch = WriteBatch::new();
        match self.random.below(8) {
            0 => batch.delete(keyspace.key(key)),
            1 => batch.delete_range(keyspace.key(key)..keyspace.key("k9")),
            2 | 3 => batch.put("ok", "ready"),
            _ => batch.put(keyspace.key(key), self.new_name("v")),
        };
        let is_synced = self.random.below(4) > 0;
        db.write(batch, if is_synced { Durability::Sync } else { Durability::Buffered }).map(drop)
    }

    /// Writes a key with a TTL, advances the time, records which keys have expired, and sometimes
    /// sets the clock back.
    fn pass_time(&mut self, db: &Db) -> Result<()> {
        let token = self.new_name(TOKEN);
        db.put_with(&token, "", db.expiring_in(Duration::from_millis(self.random.below(400))))?;
        self.tokens.push(token);
        self.clock.sleep_us(200_000);
        for token in std::mem::take(&mut self.tokens) {
            if db.get(&token)?.is_some() {
                self.tokens.push(token);
            } else {
                self.expired.insert(token);
            }
        }
        self.clock.set_back_ms.fetch_add(self.random.below(2) * 60_000, Ordering::Relaxed);
        Ok(())
    }

    /// Makes and checks a checkpoint, and returns its files.
    fn checkpoint(&mut self, db: &Db) -> Result<Files, StepError> {
        let dir = self.new_name("checkpoint");
        db.checkpoint(&dir)?;
        let copy = self.options().open_read_only(&dir)?;
        compare("a checkpoint that equals the store", &copy, db)?;
        for token in &self.expired {
            if copy.get(token)?.is_some() {
                return Err(StepError::Violation(
                    "an expired key that stays expired",
                    format!("{token} in a checkpoint"),
                ));
            }
        }
        Ok(self.files_of(&dir))
    }

    fn files_of(&self, dir: &str) -> Files {
        let dir = Path::new(dir);
        let mut files = Files::new();
        for name in self.vfs.list(dir).unwrap_or_default() {
            if let Ok(bytes) = self.vfs.read_file(dir.join(&name)) {
                files.insert(name, bytes);
            }
        }
        files
    }

    /// Replaces the store's files with `files`, either as new files or by overwriting files of the
    /// same name in place.
    fn replace(&mut self, db: Db, files: &Files) -> Result<Db> {
        db.close()?;
        let overwrites = self.random.below(2) == 0;
        self.install(files, overwrites)?;
        for consumer in &mut self.consumers {
            consumer.was_replaced = true;
        }
        self.expired.clear();
        self.tokens.clear();
        self.open(STORE)
    }

    /// Reopens the store with its files as a kill would leave them.
    fn kill(&mut self, db: Db) -> Result<Db> {
        let files = self.files_of(STORE);
        drop(db);
        self.install(&files, /* overwrites */ true)?;
        // The store may not have written the time at which it found these keys expired.
        self.expired.clear();
        self.open(STORE)
    }

    fn install(&self, files: &Files, overwrites: bool) -> Result<()> {
        let dir = Path::new(STORE);
        let old = self.vfs.list(dir)?;
        for name in old.iter().filter(|name| !overwrites || !files.contains_key(*name)) {
            self.vfs.remove(&dir.join(name))?;
        }
        for (name, bytes) in files {
            if overwrites && old.contains(name) {
                self.vfs.corrupt(dir.join(name), |content| content.clone_from(bytes))?;
            } else {
                self.vfs.install(dir.join(name), bytes)?;
            }
        }
        Ok(())
    }

    /// Brings a consumer's copy up to date, and checks it.
    fn poll(&mut self, db: &Db, index: usize) -> Result<(), StepError> {
        // Without an fsync, the feed may stop before the latest writes.
        let is_synced = !self.is_restless || self.random.below(2) == 0;
        if is_synced {
            db.sync()?;
        }
        let db = is_synced.then_some(db);

        let mut consumer = std::mem::take(&mut self.consumers[index]);
        let Consumer { was_replaced, has_lost_wals, has_own_keyspace, .. } = consumer;
        let result = self.catch_up(&mut consumer, db);
        let must_resync = match &result {
            Err(StepError::Engine(Error::BeginAgain(reason))) => {
                was_replaced || (has_lost_wals && *reason != FOREIGN_POSITION)
            }
            Err(StepError::Engine(Error::InvalidArgument(_))) => has_own_keyspace,
            // Guarantee S75 allows a wrong copy only if the directory was replaced and WALs were
            // also lost.
            Err(StepError::Violation(..)) => was_replaced && has_lost_wals,
            _ => false,
        };
        if must_resync {
            consumer = Consumer::default();
            self.catch_up(&mut consumer, db)?;
        } else {
            result?;
        }

        // Only the first consumer keeps its feed open.
        if index != 0 {
            consumer.feed = None;
        }
        if is_synced || must_resync {
            consumer.was_replaced = false;
            consumer.has_lost_wals = false;
        }
        self.consumers[index] = consumer;
        Ok(())
    }

    fn catch_up(&mut self, consumer: &mut Consumer, db: Option<&Db>) -> Result<(), StepError> {
        let mut feed = match (consumer.feed.take(), consumer.position) {
            (Some(feed), _) => feed,
            (None, Some(position)) => self
                .options()
                .open_read_only(STORE)?
                .changes_since(position.to_string().parse()?)?,
            (None, None) => self.options().open_read_only(STORE)?.changes()?,
        };
        let copy = match consumer.copy.take() {
            Some(copy) => copy,
            None => {
                let dir = self.new_name("copy");
                self.open(&dir)?
            }
        };

        for change in &mut feed {
            copy.write(change?.batch, Durability::Buffered)?;
        }
        if let Some(db) = db {
            compare("a copy from the change feed that equals the store", &copy, db)?;
        }

        consumer.position = feed.reached();
        consumer.feed = Some(feed);
        consumer.copy = Some(copy);
        Ok(())
    }
}

fn compare(expected: &'static str, copy: &Db, store: &Db) -> Result<(), StepError> {
    let found = contents(copy)?;
    let original = contents(store)?;
    if found == original {
        Ok(())
    } else {
        let what = format!("{} instead of {}", found.join(", "), original.join(", "));
        Err(StepError::Violation(expected, what))
    }
}

fn contents(db: &Db) -> Result<Vec<String>> {
    let snapshot = db.snapshot();
    let mut pairs = Vec::new();
    for name in KEYSPACES {
        let keyspace = snapshot.keyspace(name)?;
        for pair in snapshot.range(keyspace.key("")..keyspace.key(TOKEN)) {
            let (key, value) = pair?;
            pairs.push(format!("[{name}] {}={}", key.escape_ascii(), value.escape_ascii()));
        }
    }
    Ok(pairs)
}

#[cfg(test)]
mod tests {
    use crate::support::by_tier;

    #[test]
    fn a_copy_is_exact_or_its_consumer_is_told_to_resync() {
        let failed = |seed| super::run(seed, 120).err().map(|broken| (seed, broken));
        // Each extra seed covers a way of restoring a directory, or of forgetting a WAL, that the
        // other seeds miss.
        let seeds = (0..by_tier(10, 300)).chain([376, 594, 736, 804, 1388, 1686, 1959]);
        assert_eq!(seeds.filter_map(failed).take(5).collect::<Vec<_>>(), []);
    }
}
