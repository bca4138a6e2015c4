//! Opening a store while another process creates it and removes it again, as a refused `beach load` does.
#![allow(clippy::disallowed_methods, reason = "the other process removes files")]

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::vfs::fault::FaultVfs;
use beachdb::vfs::os::OsVfs;
use beachdb::{Db, Error, Options};
use parking_lot::Mutex;

use super::directories::files;
use super::sand;

/// Exceeds the number of file system calls that an open makes before it has the lock or has read
/// CURRENT.
const CALLS_MAX: usize = 9;

/// When the other process acts. Time is measured in file system calls made by the open under test.
#[derive(Clone, Copy, Debug)]
struct Schedule {
    creates_at: usize,
    removes_from: usize,
    removals_per_call: usize,
}

impl Schedule {
    fn all() -> impl Iterator<Item = Schedule> {
        (0..CALLS_MAX / 2).flat_map(|creates_at| {
            (creates_at + 1..=CALLS_MAX).flat_map(move |removes_from| {
                [1, 10].map(|removals_per_call| Schedule {
                    creates_at,
                    removes_from,
                    removals_per_call,
                })
            })
        })
    }
}

/// The other process. It holds the lock of its store until the directory is gone.
struct Remover {
    dir: PathBuf,
    schedule: Schedule,
    calls: usize,
    db: Option<Db>,
    has_removed: bool,
}

impl Remover {
    /// Returns options with which every call to the file system first lets the other process act.
    fn start(dir: &Path, schedule: Schedule) -> (Options, Arc<Mutex<Remover>>) {
        let remover =
            Remover { dir: dir.to_owned(), schedule, calls: 0, db: None, has_removed: false };
        let remover = Arc::new(Mutex::new(remover));
        let shared = Arc::clone(&remover);
        let vfs = FaultVfs::watched(Arc::new(OsVfs), move |_, _, _| {
            shared.lock().step();
            Ok(())
        });
        (Options::new().vfs(Arc::new(vfs)), remover)
    }

    fn step(&mut self) {
        if self.calls == self.schedule.creates_at {
            self.db = Some(Db::open(&self.dir).expect("the other process creates the store"));
        }
        if self.calls >= self.schedule.removes_from {
            for _ in 0..self.schedule.removals_per_call {
                self.remove_one();
            }
        }
        self.calls += 1;
    }

    /// Removes the first file by name, which puts the WAL before CURRENT, or else the directory.
    fn remove_one(&mut self) {
        if self.db.is_none() {
            return;
        }
        if let Some(name) = files(&self.dir).into_keys().next() {
            return fs::remove_file(self.dir.join(name)).expect("the file is removed");
        }
        fs::remove_dir(&self.dir).expect("the directory is removed");
        (self.db, self.has_removed) = (None, true);
    }
}

/// The store appears and disappears between any two calls of the writer, which sees no error but `Locked`.
#[test]
fn a_writer_creates_the_store_that_another_process_has_removed() {
    for schedule in Schedule::all() {
        let (_dir, sand) = sand();
        let (options, remover) = Remover::start(&sand, schedule);
        let db = loop {
            match options.clone().open(&sand) {
                Err(Error::Locked { .. }) => {}
                opened => break opened.unwrap_or_else(|error| panic!("{schedule:?}: {error}")),
            }
        };
        assert!(remover.lock().has_removed && db.recovery().created, "{schedule:?}");
        db.put("tide", "low").expect("a write");
        db.close().expect("the store closes");
        let reader = Db::open_read_only(&sand).expect("the store opens");
        assert_eq!(reader.get("tide").expect("a read").as_deref(), Some(&b"low"[..]));
    }
}

/// An open that may not create the store reports neither corruption nor an I/O error.
#[test]
fn a_removed_store_is_reported_as_no_store() {
    let mut missing = [0, 0];
    for schedule in Schedule::all() {
        for is_writer in [false, true] {
            let (_dir, sand) = sand();
            let (options, _) = Remover::start(&sand, schedule);
            let opened = if is_writer {
                options.create(false).open(&sand)
            } else {
                options.open_read_only(&sand)
            };
            match opened {
                Ok(_) | Err(Error::Locked { .. }) => {}
                Err(Error::NoStore { .. }) => missing[usize::from(is_writer)] += 1,
                Err(error) => panic!("{schedule:?}, writer: {is_writer}: {error}"),
            }
        }
    }
    assert!(missing.iter().all(|count| *count > 10), "{missing:?}");
}
