//! The practice store on a simulated disk. Its events are sent to the page as lines of JSON, before
//! the response to the request that caused them.

use std::collections::BTreeMap;
use std::io::Write;
use std::ops::Bound;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use tokio::sync::broadcast::Receiver;

use super::power_loss::{PowerLoss, SyncPoint, SyncPoints};
use crate::runtime::Runtime;
use crate::runtime::host::{HostRuntime, HostStream};
use crate::text::json::{ByteString, fields, line, object};
use crate::vfs::sim::SimVfs;
use crate::web_ui::live::practice::{
    self, DEMO_PREFIX, DEMO_REFUSED, ENTRIES, InitialContent, Ledger, SHOP, VALUE_SIZE_MAX,
    VALUE_TOO_LARGE, parameter, practice_options,
};
use crate::web_ui::live::{EventFeed, FeedItem, ObserverState, ShownFiles, trace_line};
use crate::{Db, Error, Key, Keyspace, Options, Result};

const KEYS: &str = "/v1/keys/";

/// The most keys in one response to `GET /v1/keys`.
const LISTED_MAX: usize = 1000;

/// The interval at which the page requests new gauge values, in microseconds.
const TICK_US: u64 = 250_000;

/// The practice store, and the state that outlives a simulated crash.
#[derive(Debug)]
pub(super) struct PracticeStore {
    process: SimProcess,
    ledger: Ledger,
    /// The number of practice stores that were created before this store.
    earlier: u64,
    /// Whether anybody but the demo has written to the store.
    has_user_writes: bool,
}

/// The state of a simulated process, from opening the store until the process is killed.
#[derive(Debug)]
struct SimProcess {
    disk: SimVfs,
    files: ShownFiles,
    runtime: HostRuntime,
    db: Db,
    opened_us: u64,
    feed: Arc<EventFeed>,
    events: Receiver<Arc<FeedItem>>,
    observer: ObserverState,
}

fn on(disk: &SimVfs) -> Options {
    // Retained WALs would only use up memory.
    Options::new().vfs(Arc::new(disk.clone())).old_logs_size(0)
}

fn emit(line: &[u8]) {
    // Writing to the web page cannot fail, so the result can be ignored.
    let _ = HostStream(3).write_all(line);
}

fn key_in(address: &str, path: &str) -> Option<Vec<u8>> {
    Some(percent_decode_str(address.split('?').next()?.strip_prefix(path)?).collect())
}

/// Returns the name of the keyspace that `address` selects.
fn keyspace_name(address: &str) -> String {
    percent_decode_str(parameter(address, "in").unwrap_or("default"))
        .decode_utf8_lossy()
        .into_owned()
}

/// Returns the keyspace that `address` selects, without creating it.
fn keyspace_to_read(db: &Db, address: &str) -> Result<Keyspace> {
    db.snapshot().keyspace(&keyspace_name(address))
}

/// Answers `GET /v1/keys` with the keys that have the `prefix` and follow the key `after`. The web
/// UI never asks for their values.
fn list_keys(db: &Db, address: &str) -> Result<Vec<u8>> {
    let bytes =
        |name| parameter(address, name).map(|it| percent_decode_str(it).collect::<Vec<u8>>());
    let prefix = bytes("prefix").unwrap_or_default();
    let after = bytes("after").map(|key| [&key[..], &[0]].concat()).unwrap_or_default();
    let limit = parameter(address, "limit").and_then(|it| it.parse().ok()).unwrap_or(LISTED_MAX);
    let from = keyspace_to_read(db, address)?.key(after.max(prefix.clone()));
    let mut lines = Vec::new();
    for pair in db.range((Bound::Included(from), Bound::Unbounded)).take(LISTED_MAX.min(limit)) {
        let (key, _) = pair?;
        if !key.starts_with(&prefix) {
            break;
        }
        lines.extend(line(&fields!("entry", key: ByteString(&key))));
    }
    lines.extend(line(&fields!("summary", complete: true)));
    Ok(lines)
}

impl SimProcess {
    fn of_new_store(earlier: u64, beginning: InitialContent) -> Result<SimProcess> {
        let disk = SimVfs::new();
        beginning.create(on(&disk), practice::name(earlier).as_ref())?;
        SimProcess::begin(earlier, disk)
    }

    fn begin(earlier: u64, disk: SimVfs) -> Result<SimProcess> {
        let files = ShownFiles { vfs: Arc::new(disk.clone()), dir: practice::name(earlier).into() };
        let runtime = HostRuntime::default();
        let feed = Arc::new(EventFeed::default());
        let options = on(&disk).runtime(Arc::new(runtime.clone())).listener(Arc::clone(&feed) as _);

        let began_us = runtime.monotonic_us();
        let db = practice_options(options).create(false).open(&files.dir)?;
        let opened_us = runtime.monotonic_us() - began_us;

        let events = feed.watch();
        let observer = ObserverState::new(files.clone());
        Ok(SimProcess { disk, files, runtime, db, opened_us, feed, events, observer })
    }

    /// Sends the full state to the page.
    fn emit_state(&mut self) -> Result<()> {
        self.events = self.feed.watch();
        self.observer = ObserverState::new(self.files.clone());
        emit(&self.observer.hello(&self.db, &self.feed)?);
        emit(&ObserverState::opened(&self.db));
        self.tick()
    }

    fn tick(&mut self) -> Result<()> {
        let lines = self.observer.tick(&self.db, &self.feed, self.runtime.monotonic_us())?;
        for line in &lines {
            emit(line);
        }
        Ok(())
    }

    /// Sends up to `count` pending events to the page, oldest first.
    fn emit_events(&mut self, count: usize) {
        for _ in 0..count {
            let Ok(item) = self.events.try_recv() else { break };
            let lines = self.observer.change(&item, &self.db, self.runtime.monotonic_us());
            for line in &lines {
                emit(line);
            }
        }
    }

    /// Runs the background jobs, and sends the events of each step.
    fn run_background_jobs(&mut self) -> Result<()> {
        self.emit_events(usize::MAX);
        if self.db.stats().memtable_entries >= ENTRIES {
            self.db.flush()?;
            self.emit_events(usize::MAX);
        }
        while self.runtime.workers.step_one(0) {
            self.emit_events(usize::MAX);
        }
        Ok(())
    }
}

impl PracticeStore {
    pub(super) fn first() -> Result<PracticeStore> {
        PracticeStore::new(0, SHOP)
    }

    fn new(earlier: u64, beginning: InitialContent) -> Result<PracticeStore> {
        let process = SimProcess::of_new_store(earlier, beginning)?;
        Ok(PracticeStore {
            process,
            ledger: Ledger::of(beginning),
            earlier,
            has_user_writes: false,
        })
    }

    /// Handles a request and returns the response body, or `None` if the requested key or file does
    /// not exist.
    pub(super) fn handle_request(
        &mut self,
        method: &str,
        address: &str,
        body: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let is_demo = address.starts_with(DEMO_PREFIX);
        let address = address.strip_prefix(DEMO_PREFIX).unwrap_or(address);
        let (path, query) = address.split_once('?').unwrap_or((address, ""));
        let param = |name| parameter(address, name);
        if body.len() > VALUE_SIZE_MAX {
            return Err(Error::InvalidArgument(VALUE_TOO_LARGE.to_owned()));
        }

        let db = &self.process.db;
        if let Some(key) = key_in(path, "/v1/explain/") {
            let key = keyspace_to_read(db, address)?.key(key);
            let (trace, value) = db.get_traced(&key);
            return Ok(Some(trace_line(&Key::stored(&key), None, &trace, Some(value?.as_deref()))));
        }
        if let Some(name) = path.strip_prefix("/v1/files/") {
            return self.process.files.explain(name, param("part"), param("at"));
        }

        match (method, key_in(path, KEYS), path) {
            ("GET", Some(key), _) => {
                let value = db.get(keyspace_to_read(db, address)?.key(key))?;
                return Ok(value.map(|value| value.to_vec()));
            }
            ("GET", None, "/v1/keys") => return list_keys(db, address).map(Some),
            ("PUT" | "DELETE", ..) if is_demo && self.has_user_writes => {
                return Err(Error::InvalidArgument(DEMO_REFUSED.to_owned()));
            }
            ("PUT" | "DELETE", Some(key), _) => {
                let key = db.keyspace(&keyspace_name(address))?.key(key);
                let value = (method == "PUT").then(|| body.to_vec());
                match &value {
                    Some(value) => db.put(key, value)?,
                    None => db.delete(key)?,
                };
                self.ledger.acknowledge((address.to_owned(), value));
                self.has_user_writes |= !is_demo;
            }
            ("GET", None, "/v1/events") => self.process.emit_state()?,
            ("GET", None, "/practice/files") => {
                return Ok(Some(super::power_loss::files(&self.process.disk)));
            }
            ("POST", None, "/practice/tick") => {
                self.process.runtime.sleep_us(TICK_US);
                self.process.tick()?;
            }
            ("POST", None, "/practice/begin") => {
                *self = PracticeStore::new(self.earlier + 1, InitialContent::from_query(query))?;
                self.process.emit_state()?;
            }
            ("POST", None, "/practice/kill") => {
                self.recover(self.process.disk.kill(), /* is_power_loss */ false)?
            }
            ("POST", None, "/practice/plug") => {
                let cut = PowerLoss::from_name(
                    param("disk").unwrap_or_default(),
                    self.process.runtime.random_u64(),
                )?;
                let key = format!("{KEYS}{}", param("key").unwrap_or_default());
                let report =
                    self.simulate_power_loss(param("during").unwrap_or_default(), key, body, cut)?;
                self.process.run_background_jobs()?;
                return Ok(Some(report));
            }
            _ => return Err(Error::InvalidArgument(format!("unknown endpoint: {method} {path}"))),
        }

        self.process.run_background_jobs()?;
        Ok(Some(Vec::new()))
    }

    /// Reopens the store on the disk left by a crash, and reports whether every acknowledged write
    /// survived.
    fn recover(&mut self, disk: SimVfs, is_power_loss: bool) -> Result<()> {
        // The page expects the field only after a power loss.
        let power = is_power_loss.then_some(true);
        emit(&object(&fields!("killed", power)));
        self.process = SimProcess::begin(self.earlier, disk)?;

        let db = &self.process.db;
        let mut found = BTreeMap::new();
        for path in self.ledger.keys() {
            let key = key_in(&path, KEYS).unwrap_or_default();
            let value = db.get(keyspace_to_read(db, &path)?.key(key))?;
            found.insert(path, value.map(|value| value.to_vec()));
        }
        let verdict = self.ledger.compare(&found);

        self.process.emit_state()?;
        emit(&object(&fields!("opened", ..verdict, ms: self.process.opened_us as f64 / 1000.0)));
        Ok(())
    }

    /// Simulates a power failure just before an fsync of a put, a flush or a compaction. The
    /// operation runs to completion. Then the disk is reset to its state before that fsync, and
    /// only the events up to that point are sent.
    fn simulate_power_loss(
        &mut self,
        during: &str,
        path: String,
        value: &[u8],
        cut: PowerLoss,
    ) -> Result<Vec<u8>> {
        let key = key_in(&path, KEYS).unwrap_or_default();
        if during == "compaction" {
            self.process.db.flush()?;
            self.process.emit_events(usize::MAX);
        }

        let SimProcess { db, disk, feed, .. } = &self.process;
        let before = db.stats().last_seqno;
        let (points, worked) = SyncPoints::during(disk, feed, || match during {
            "put" => db.put(&key, value).map(drop),
            "flush" => db.flush(),
            _ => db.compact::<&[u8], _>(..),
        });
        worked?;

        let Some(SyncPoint { disk, events }) = points.choose(cut) else {
            let why = if during == "flush" {
                "the memtable is empty"
            } else {
                "there is nothing to compact"
            };
            return Err(Error::InvalidArgument(format!("{why}; put a key first")));
        };
        self.process.emit_events(events);
        if during == "put" {
            self.ledger.record_unknown((path, Some(value.to_vec())));
        }

        let disk_after_cut = cut.apply(&disk);
        // Recovery modifies the disk, so give it a copy.
        self.recover(disk_after_cut.kill(), /* is_power_loss */ true)?;
        let put = (during == "put").then(|| self.process.db.stats().last_seqno > before);
        Ok(super::power_loss::report(
            &disk,
            &disk_after_cut,
            &self.process.disk,
            self.process.db.recovery(),
            put,
        ))
    }
}
