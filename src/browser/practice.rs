//! The practice store on a simulated disk. Its events are sent to the page as lines of JSON, before
//! the response to the request that caused them.

use std::io::Write;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use tokio::sync::broadcast::Receiver;

use super::plug::{Cut, SyncMoment, SyncMoments};
use crate::live::practice::{self, Beginning, ENTRIES, Ledger, SHOP, VALUE_SIZE_MAX, shaped};
use crate::live::{EventFeed, FeedItem, Picture, ShownFiles, traced};
use crate::runtime::Runtime;
use crate::runtime::host::{HostRuntime, HostStream};
use crate::text::json::{fields, object};
use crate::vfs::sim::SimVfs;
use crate::{Db, Error, Options, Result};

const KEYS: &str = "/v1/keys/";

/// How often the page asks for gauges.
const TICK_US: u64 = 250_000;

/// The practice store, and the state that outlives a simulated crash.
#[derive(Debug)]
pub(super) struct Rehearsal {
    life: Life,
    ledger: Ledger,
    /// The number of practice stores that were created before this store.
    earlier: u64,
}

/// The state of a simulated process, from opening the store until the process is killed.
#[derive(Debug)]
struct Life {
    disk: SimVfs,
    files: ShownFiles,
    runtime: HostRuntime,
    db: Db,
    opened_us: u64,
    feed: Arc<EventFeed>,
    events: Receiver<Arc<FeedItem>>,
    picture: Picture,
}

fn on(disk: &SimVfs) -> Options {
    // Retained WALs would only use up memory.
    Options::new().vfs(Arc::new(disk.clone())).old_logs_size(0)
}

fn tell(line: &[u8]) {
    // The page accepts all output, so the result can be ignored.
    let _ = HostStream(3).write_all(line);
}

fn key_in(address: &str, path: &str) -> Option<Vec<u8>> {
    Some(percent_decode_str(address.strip_prefix(path)?).collect())
}

impl Life {
    fn of_new_store(earlier: u64, beginning: Beginning) -> Result<Life> {
        let disk = SimVfs::new();
        beginning.create(on(&disk), practice::name(earlier).as_ref())?;
        Life::begin(earlier, disk)
    }

    fn begin(earlier: u64, disk: SimVfs) -> Result<Life> {
        let files = ShownFiles { vfs: Arc::new(disk.clone()), dir: practice::name(earlier).into() };
        let (runtime, feed) = (HostRuntime::default(), Arc::new(EventFeed::default()));
        let options = on(&disk).runtime(Arc::new(runtime.clone())).listener(Arc::clone(&feed) as _);
        let began_us = runtime.monotonic_us();
        let db = shaped(options).create(false).open(&files.dir)?;
        let opened_us = runtime.monotonic_us() - began_us;
        let (events, picture) = (feed.watch(), Picture::new(files.clone()));
        Ok(Life { disk, files, runtime, db, opened_us, feed, events, picture })
    }

    /// Sends the full state to the page.
    fn greet(&mut self) -> Result<()> {
        (self.events, self.picture) = (self.feed.watch(), Picture::new(self.files.clone()));
        tell(&self.picture.hello(&self.db, &self.feed)?);
        tell(&Picture::opened(&self.db));
        self.tick()
    }

    fn tick(&mut self) -> Result<()> {
        let lines = self.picture.tick(&self.db, &self.feed, self.runtime.monotonic_us())?;
        lines.iter().for_each(|line| tell(line));
        Ok(())
    }

    /// Sends up to `count` pending events to the page, oldest first.
    fn tell_events(&mut self, count: usize) {
        for item in std::iter::from_fn(|| self.events.try_recv().ok()).take(count) {
            let lines = self.picture.change(&item, &self.db, self.runtime.monotonic_us());
            lines.iter().for_each(|line| tell(line));
        }
    }

    /// Runs the background jobs. The events of each step are sent before the next step can delete
    /// the SSTables that they refer to.
    fn work(&mut self) -> Result<()> {
        self.tell_events(usize::MAX);
        if self.db.stats().memtable_entries >= ENTRIES {
            self.db.flush()?;
            self.tell_events(usize::MAX);
        }
        while self.runtime.workers.step_one(0) {
            self.tell_events(usize::MAX);
        }
        Ok(())
    }
}

impl Rehearsal {
    pub(super) fn first() -> Result<Rehearsal> {
        Rehearsal::new(0, SHOP)
    }

    fn new(earlier: u64, beginning: Beginning) -> Result<Rehearsal> {
        let life = Life::of_new_store(earlier, beginning)?;
        Ok(Rehearsal { life, ledger: Ledger::of(beginning), earlier })
    }

    /// Handles a request and returns the response body, or `None` if the requested key does not
    /// exist.
    pub(super) fn answer(
        &mut self,
        method: &str,
        address: &str,
        body: &[u8],
    ) -> Result<Option<Vec<u8>>> {
        let (path, query) = address.split_once('?').unwrap_or((address, ""));
        let said = |name| query.split('&').find_map(|it| it.strip_prefix(name)?.strip_prefix('='));
        if body.len() > VALUE_SIZE_MAX {
            return Err(Error::InvalidArgument(format!(
                "a value has at most {VALUE_SIZE_MAX} bytes here"
            )));
        }
        let db = &self.life.db;
        if let Some(key) = key_in(path, "/v1/explain/") {
            let (trace, value) = db.get_traced(&key);
            return Ok(Some(traced(
                &crate::Key::stored(&key),
                None,
                &trace,
                Some(value?.as_deref()),
            )));
        }
        if let Some(name) = path.strip_prefix("/v1/files/") {
            return self.life.files.explained(name, said("part"), said("at")).map(Some);
        }
        match (method, key_in(path, KEYS), path) {
            ("GET", Some(key), _) => return Ok(db.get(key)?.map(|value| value.to_vec())),
            ("PUT" | "DELETE", Some(key), _) => {
                let value = (method == "PUT").then(|| body.to_vec());
                match &value {
                    Some(value) => db.put(key, value)?,
                    None => db.delete(key)?,
                };
                self.ledger.acknowledge((path.to_owned(), value));
            }
            ("GET", None, "/v1/events") => self.life.greet()?,
            ("GET", None, "/practice/files") => {
                return Ok(Some(super::plug::files(&self.life.disk)));
            }
            ("POST", None, "/practice/tick") => {
                self.life.runtime.sleep_us(TICK_US);
                self.life.tick()?;
            }
            ("POST", None, "/practice/begin") => {
                *self = Rehearsal::new(self.earlier + 1, Beginning::asked(query))?;
                self.life.greet()?;
            }
            ("POST", None, "/practice/kill") => self.recover(self.life.disk.kill(), None)?,
            ("POST", None, "/practice/plug") => {
                let cut =
                    Cut::asked(said("disk").unwrap_or_default(), self.life.runtime.random_u64())?;
                let key = format!("{KEYS}{}", said("key").unwrap_or_default());
                let report =
                    self.pull_the_plug(said("during").unwrap_or_default(), (key, body), cut)?;
                self.life.work()?;
                return Ok(Some(report));
            }
            _ => return Err(Error::InvalidArgument(format!("there is no {method} {path}"))),
        }
        self.life.work().map(|()| Some(Vec::new()))
    }

    /// Reopens the store on the disk left by a crash, and reports whether every acknowledged write
    /// survived.
    fn recover(&mut self, disk: SimVfs, power: Option<bool>) -> Result<()> {
        tell(&object(&fields!("killed", acked: self.ledger.acked(), power)));
        self.life = Life::begin(self.earlier, disk)?;
        let found = self.ledger.keys().into_iter().map(|path| {
            let value = self.life.db.get(key_in(&path, KEYS).unwrap_or_default())?;
            Ok((path, value.map(|value| value.to_vec())))
        });
        let verdict = self.ledger.compare(&found.collect::<Result<_>>()?);
        self.life.greet()?;
        tell(&object(&fields!("opened", ..verdict, ms: self.life.opened_us as f64 / 1000.0)));
        Ok(())
    }

    /// Simulates a power failure just before an fsync of a put, a flush or a compaction. The
    /// operation runs to completion. Then the disk is reset to its state before that fsync, and
    /// only the events up to that point are sent.
    fn pull_the_plug(
        &mut self,
        during: &str,
        (path, value): (String, &[u8]),
        cut: Cut,
    ) -> Result<Vec<u8>> {
        let (key, db) = (key_in(&path, KEYS).unwrap_or_default(), &self.life.db);
        if during == "compaction" {
            db.flush()?;
            self.life.tell_events(usize::MAX);
        }
        let Life { db, disk, feed, .. } = &self.life;
        let before = db.stats().last_seqno;
        let (moments, worked) = SyncMoments::during(disk, feed, || match during {
            "put" => db.put(&key, value).map(drop),
            "flush" => db.flush(),
            _ => db.compact::<&[u8], _>(..),
        });
        worked?;
        let Some(SyncMoment { disk, events }) = moments.choose(cut) else {
            let why = if during == "flush" {
                "the memtable is empty"
            } else {
                "there is nothing to merge"
            };
            return Err(Error::InvalidArgument(format!("{why}; put something first")));
        };
        self.life.tell_events(events);
        if during == "put" {
            self.ledger.doubt((path, Some(value.to_vec())));
        }
        let kept = cut.of(&disk);
        // Recovery modifies the disk, so give it a copy.
        self.recover(kept.kill(), Some(true))?;
        let put = (during == "put").then(|| self.life.db.stats().last_seqno > before);
        Ok(super::plug::report(&disk, &kept, (&self.life.disk, self.life.db.recovery()), put))
    }
}
