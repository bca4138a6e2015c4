//! A file system that injects faults.
//!
//! It passes every call on to another file system, unless a [`Fault`] matches it. It counts calls
//! by kind, so that a test can first count the calls of a run and then fail each of them in turn.
//!
//! An injected failure changes nothing on disk, and a failed sync makes nothing durable. The
//! exception is a short write or allocation, which completes its first half.

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::sync::Arc;

use super::Errno;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use strum::VariantArray;

use crate::error::{Error, Result};
use crate::vfs::sim::SimVfs;
use crate::vfs::{Access, File, Fill, Lock, Vfs};

/// A kind of call, for matching and counting.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, VariantArray, Serialize, Deserialize,
)]
pub enum OpKind {
    /// [`Vfs::create`] and [`Vfs::create_dir_all`].
    Create,
    /// [`Vfs::hold_dir`], [`Vfs::open`] and [`Vfs::exists`].
    Open,
    /// [`File::read_at`] and [`File::size`].
    Read,
    /// [`File::write_at`].
    Write,
    /// [`File::allocate`].
    Allocate,
    /// [`File::sync`].
    Sync,
    /// [`Vfs::sync_dir`].
    SyncDir,
    /// [`Vfs::rename`].
    Rename,
    /// [`Vfs::link`].
    Link,
    /// [`Vfs::remove`].
    Remove,
    /// [`Vfs::list`].
    List,
    /// [`Vfs::lock`].
    Lock,
}

impl OpKind {
    /// Every kind.
    pub const ALL: &[OpKind] = <OpKind as strum::VariantArray>::VARIANTS;

    /// The verb for this kind of call in error messages.
    fn verb(self) -> &'static str {
        match self {
            OpKind::Create => "create",
            OpKind::Open => "open",
            OpKind::Read => "read",
            OpKind::Write => "write",
            OpKind::Allocate => "extend",
            OpKind::Sync | OpKind::SyncDir => "sync",
            OpKind::Rename => "rename",
            OpKind::Link => "link",
            OpKind::Remove => "remove",
            OpKind::List => "list",
            OpKind::Lock => "lock",
        }
    }
}

/// How often a [`Fault`] applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Times {
    /// Once, then never again.
    Once,
    /// At every matching call from then on.
    Always,
}

/// How a call fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum FaultError {
    /// An I/O error.
    Eio,
    /// No space left on device.
    Enospc,
    /// Half of a write or an allocation is done, then there is no space left. A read fails with an
    /// I/O error, since a short read would mean the end of the file. Any other call fails as with
    /// [`FaultError::Enospc`].
    Short,
}

impl FaultError {
    fn at(self, op: OpKind, path: &Path) -> Error {
        let error = match (self, op) {
            (FaultError::Eio, _) | (FaultError::Short, OpKind::Read) => Errno::IO.into(),
            (FaultError::Short, OpKind::Write) => super::partial_write_error(Errno::NOSPC.into()),
            (FaultError::Enospc | FaultError::Short, _) => Errno::NOSPC.into(),
        };
        Error::io(op.verb(), path, error)
    }
}

/// A rule: which calls fail, and how.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Fault {
    /// The kind of call.
    pub op: OpKind,
    /// A substring of the path; empty matches every path. For a rename or a link, either path may match.
    pub path_contains: String,
    /// The number of matching calls that succeed before the first failure, counted from
    /// [`FaultVfs::add`].
    pub after: u64,
    /// Whether the calls after the first failed one fail too.
    pub times: Times,
    /// The error that the failing calls return.
    pub error: FaultError,
}

/// A callback that runs before each file system call. It receives the call's kind, its path (the
/// new path for a rename or a link) and the number of bytes to read or write. If it returns an
/// error, the call fails with that error.
type CallWatcher = dyn Fn(OpKind, &Path, usize) -> Result<()> + Send + Sync;

/// A [`Vfs`] that injects faults into another. Clones share their state.
#[derive(Clone)]
pub struct FaultVfs {
    inner: Arc<dyn Vfs>,
    watcher: Option<Arc<CallWatcher>>,
    /// The underlying file system, if it is a simulated disk. Kept so that a failed sync can drop
    /// the file's dirty pages.
    sim: Option<SimVfs>,
    rules: Arc<Mutex<Rules>>,
    /// While this returns true, the disk reports that it has almost no free space.
    is_nearly_full: Option<Arc<dyn Fn() -> bool + Send + Sync>>,
}

#[derive(Debug, Default)]
struct Rules {
    /// The fault rules. Each rule's `after` field counts down the calls that may still succeed.
    faults: Vec<Fault>,
    injected: u64,
    calls: BTreeMap<OpKind, u64>,
}

impl Rules {
    /// Counts the call and returns the error to inject, if any. Each matching rule counts the call,
    /// even if another rule makes the call fail.
    fn fault_for(&mut self, op: OpKind, paths: &[&Path]) -> Option<FaultError> {
        *self.calls.entry(op).or_default() += 1;
        let mut failure = None;
        self.faults.retain_mut(|fault| {
            if !fault.matches(op, paths) {
                return true;
            }
            if fault.after > 0 {
                fault.after -= 1;
                return true;
            }
            failure = failure.or(Some(fault.error));
            fault.times == Times::Always
        });
        self.injected += u64::from(failure.is_some());
        failure
    }
}

impl Fault {
    fn matches(&self, op: OpKind, paths: &[&Path]) -> bool {
        let is_named = |path: &&Path| path.to_string_lossy().contains(&self.path_contains);
        self.op == op && paths.iter().any(is_named)
    }
}

impl FaultVfs {
    /// Wraps any file system. A failed sync leaves its file unsynced; a later one may succeed.
    #[must_use]
    pub fn new(inner: Arc<dyn Vfs>) -> FaultVfs {
        FaultVfs { inner, watcher: None, sim: None, rules: Arc::default(), is_nearly_full: None }
    }

    /// Wraps any file system, and runs `watcher` before each call. The watcher receives the call's
    /// kind, its path (the new path for a rename or a link) and the number of bytes to read or
    /// write. It may end the process, do other work before the call, or make the call fail.
    #[must_use]
    pub fn watched(
        inner: Arc<dyn Vfs>,
        watcher: impl Fn(OpKind, &Path, usize) -> Result<()> + Send + Sync + 'static,
    ) -> FaultVfs {
        FaultVfs { watcher: Some(Arc::new(watcher)), ..FaultVfs::new(inner) }
    }

    /// Wraps a simulated disk. A failed sync drops the dirty pages, as on a real system: what was
    /// written since the last sync can still be read, but never becomes durable.
    #[must_use]
    pub fn over_sim(sim: SimVfs) -> FaultVfs {
        FaultVfs { sim: Some(sim.clone()), ..FaultVfs::new(Arc::new(sim)) }
    }

    /// Makes the disk report almost no free space while `is_nearly_full` returns true. Writes still
    /// succeed.
    #[cfg(all(feature = "server", unix))]
    pub(crate) fn nearly_full_while(
        self,
        is_nearly_full: impl Fn() -> bool + Send + Sync + 'static,
    ) -> FaultVfs {
        FaultVfs { is_nearly_full: Some(Arc::new(is_nearly_full)), ..self }
    }

    /// Adds a rule. If several match a call, the first one added decides how it fails.
    pub fn add(&self, fault: Fault) {
        self.rules.lock().faults.push(fault);
    }

    /// Removes all rules; the counts stay.
    pub fn clear(&self) {
        self.rules.lock().faults.clear();
    }

    /// Number of calls that were made to fail.
    #[must_use]
    pub fn injected(&self) -> u64 {
        self.rules.lock().injected
    }

    /// Number of calls of each kind, including failed ones.
    #[must_use]
    pub fn op_log(&self) -> BTreeMap<OpKind, u64> {
        self.rules.lock().calls.clone()
    }

    /// Returns the fault to inject into a call, if any. For a rename or a link, `paths` has both
    /// paths.
    fn fault_for(&self, op: OpKind, paths: &[&Path], size: usize) -> Result<Option<FaultError>> {
        if let Some(watcher) = &self.watcher
            && let Some(path) = paths.last()
        {
            watcher(op, path, size)?;
        }
        Ok(self.rules.lock().fault_for(op, paths))
    }

    fn check(&self, op: OpKind, paths: &[&Path], size: usize) -> Result<()> {
        match self.fault_for(op, paths, size)? {
            Some(fault) => Err(fault.at(op, paths[0])),
            None => Ok(()),
        }
    }

    fn wrap(&self, file: Arc<dyn File>) -> Arc<dyn File> {
        Arc::new(FaultFile { file, vfs: self.clone() })
    }
}

impl fmt::Debug for FaultVfs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FaultVfs").field("inner", &self.inner).finish_non_exhaustive()
    }
}

impl Vfs for FaultVfs {
    fn hold_dir(&self, dir: &Path) -> Result<Arc<dyn Vfs>> {
        self.check(OpKind::Open, &[dir], 0)?;
        Ok(Arc::new(FaultVfs { inner: self.inner.hold_dir(dir)?, ..self.clone() }))
    }

    fn create(&self, path: &Path) -> Result<Arc<dyn File>> {
        self.check(OpKind::Create, &[path], 0)?;
        Ok(self.wrap(self.inner.create(path)?))
    }

    fn open(&self, path: &Path, access: Access) -> Result<Arc<dyn File>> {
        self.check(OpKind::Open, &[path], 0)?;
        Ok(self.wrap(self.inner.open(path, access)?))
    }

    fn exists(&self, path: &Path) -> Result<bool> {
        self.check(OpKind::Open, &[path], 0)?;
        self.inner.exists(path)
    }

    fn list(&self, dir: &Path) -> Result<Vec<String>> {
        self.check(OpKind::List, &[dir], 0)?;
        self.inner.list(dir)
    }

    fn rename(&self, from: &Path, to: &Path) -> Result<()> {
        self.check(OpKind::Rename, &[from, to], 0)?;
        self.inner.rename(from, to)
    }

    fn link(&self, from: &Path, to: &Path) -> Result<()> {
        self.check(OpKind::Link, &[from, to], 0)?;
        self.inner.link(from, to)
    }

    fn remove(&self, path: &Path) -> Result<()> {
        self.check(OpKind::Remove, &[path], 0)?;
        self.inner.remove(path)
    }

    fn remove_open(&self, path: &Path) -> Result<Option<Arc<dyn File>>> {
        self.check(OpKind::Remove, &[path], 0)?;
        self.inner.remove_open(path)
    }

    fn create_dir_all(&self, path: &Path) -> Result<bool> {
        self.check(OpKind::Create, &[path], 0)?;
        self.inner.create_dir_all(path)
    }

    fn sync_dir(&self, path: &Path) -> Result<()> {
        self.check(OpKind::SyncDir, &[path], 0)?;
        self.inner.sync_dir(path)
    }

    fn network_name(&self, dir: &Path) -> Option<&'static str> {
        self.inner.network_name(dir)
    }

    fn space(&self, dir: &Path) -> Option<(u64, u64)> {
        match &self.is_nearly_full {
            Some(is_nearly_full) if is_nearly_full() => Some((16 << 20, 1 << 30)),
            _ => self.inner.space(dir),
        }
    }

    fn lock(&self, path: &Path, content: &[u8]) -> Result<Box<dyn Lock>> {
        self.check(OpKind::Lock, &[path], 0)?;
        self.inner.lock(path, content)
    }
}

#[derive(Debug)]
struct FaultFile {
    file: Arc<dyn File>,
    vfs: FaultVfs,
}

impl File for FaultFile {
    fn has_descriptor(&self) -> bool {
        self.file.has_descriptor()
    }

    fn path(&self) -> &Path {
        self.file.path()
    }

    fn read_at(&self, buffer: &mut [u8], offset: u64) -> Result<usize> {
        self.vfs.check(OpKind::Read, &[self.path()], buffer.len())?;
        self.file.read_at(buffer, offset)
    }

    fn write_at(&self, bytes: &[u8], offset: u64) -> Result<()> {
        let Some(fault) = self.vfs.fault_for(OpKind::Write, &[self.path()], bytes.len())? else {
            return self.file.write_at(bytes, offset);
        };
        if fault == FaultError::Short && bytes.len() > 1 {
            self.file.write_at(&bytes[..bytes.len() / 2], offset)?;
        }
        Err(fault.at(OpKind::Write, self.path()))
    }

    fn allocate(&self, size: u64, fill: Fill) -> Result<()> {
        let Some(fault) = self.vfs.fault_for(OpKind::Allocate, &[self.path()], 0)? else {
            return self.file.allocate(size, fill);
        };
        if fault == FaultError::Short {
            self.file.allocate(self.file.size()?.midpoint(size), fill)?;
        }
        Err(fault.at(OpKind::Allocate, self.path()))
    }

    fn sync(&self) -> Result<()> {
        let Some(fault) = self.vfs.fault_for(OpKind::Sync, &[self.path()], 0)? else {
            return self.file.sync();
        };
        if let Some(sim) = &self.vfs.sim {
            // This fails only if the file was removed in the meantime, and then none of its data is
            // durable anyway.
            let _ = sim.lose_pending(self.path());
        }
        Err(fault.at(OpKind::Sync, self.path()))
    }

    fn size(&self) -> Result<u64> {
        self.vfs.check(OpKind::Read, &[self.path()], 0)?;
        self.file.size()
    }

    /// No faults are injected here, since this is only a query.
    fn is_in_place(&self) -> Result<bool> {
        self.file.is_in_place()
    }

    fn has_other_links(&self) -> Result<bool> {
        self.file.has_other_links()
    }
}

#[cfg(test)]
mod tests {
    use std::io::ErrorKind;

    use super::*;
    use crate::vfs::sim::CrashPlan;

    const F: &str = "/db/f.wal";

    /// Returns a fault-injecting file system over a simulated disk with one durable file, which
    /// contains `old`.
    fn faulty() -> (SimVfs, FaultVfs, Arc<dyn File>) {
        let sim = SimVfs::new();
        sim.install(F, b"old").expect("an installed file");
        let vfs = FaultVfs::over_sim(sim.clone());
        let file = vfs.open(Path::new(F), Access::ReadWrite).expect("the installed file");
        (sim, vfs, file)
    }

    fn fault(op: OpKind, after: u64, times: Times, error: FaultError) -> Fault {
        Fault { op, path_contains: ".wal".to_owned(), after, times, error }
    }

    /// Makes five writes under each rule, and checks which of them fail.
    #[test]
    fn a_fault_strikes_after_its_count_once_or_always() {
        for (after, times, expected) in [
            (0, Times::Once, &[0][..]),
            (2, Times::Once, &[2]),
            (3, Times::Always, &[3, 4]),
            (5, Times::Always, &[]),
        ] {
            let (_, vfs, file) = faulty();
            vfs.add(fault(OpKind::Write, after, times, FaultError::Eio));
            let mut failed: Vec<u64> = Vec::new();
            for index in 0..5 {
                if file.write_at(b"x", 0).is_err() {
                    failed.push(index);
                }
            }
            assert_eq!(failed, expected);
            assert_eq!(vfs.injected(), expected.len() as u64);
            assert_eq!(vfs.op_log().get(&OpKind::Write), Some(&5));
        }
    }

    /// Each kind of call fails under a fault rule for that kind, and the error message names the
    /// operation. The call succeeds if the rule is for another kind or another path.
    #[test]
    fn each_kind_of_call_fails_by_its_own_rule() {
        for &op in OpKind::ALL {
            let (_, vfs, file) = faulty();
            let path = Path::new(F);
            let new = Path::new("/db/new.wal");
            let dir = Path::new("/db/dir.wal");
            let call = || match op {
                OpKind::Create => vfs.create(new).map(drop),
                OpKind::Open => vfs.open(path, Access::Read).map(drop),
                OpKind::Read => file.read_at(&mut [0; 4], 0).map(drop),
                OpKind::Write => file.write_at(b"x", 0),
                OpKind::Allocate => file.allocate(100, Fill::Zeros),
                OpKind::Sync => file.sync(),
                OpKind::SyncDir => vfs.sync_dir(dir),
                OpKind::Rename => vfs.rename(path, Path::new("/db/to")),
                OpKind::Link => vfs.link(path, Path::new("/db/to")),
                OpKind::Remove => vfs.remove(path),
                OpKind::List => vfs.list(dir).map(drop),
                OpKind::Lock => vfs.lock(path, b"1\n").map(drop),
            };
            vfs.create_dir_all(dir).expect("a directory");
            vfs.add(fault(op, 0, Times::Once, FaultError::Eio));
            let error = call().expect_err("failed by the rule").to_string();
            assert!(error.starts_with(&format!("could not {} /db/", op.verb())), "{error}");

            for other in OpKind::ALL.iter().copied().filter(|other| *other != op) {
                vfs.add(fault(other, 0, Times::Always, FaultError::Eio));
            }
            let elsewhere = Fault {
                path_contains: ".sst".to_owned(),
                ..fault(op, 0, Times::Always, FaultError::Eio)
            };
            vfs.add(elsewhere);
            call().unwrap_or_else(|error| panic!("{op:?}: {error}"));
            assert_eq!(vfs.injected(), 1);
        }
    }

    /// `create_dir_all`, `exists` and `size` have no `OpKind` of their own. They fail under rules
    /// for `Create`, `Open` and `Read`.
    #[test]
    fn lookups_and_directories_fail_too() {
        let (_, vfs, file) = faulty();
        for op in [OpKind::Create, OpKind::Open, OpKind::Read] {
            vfs.add(fault(op, 0, Times::Always, FaultError::Enospc));
        }
        assert!(vfs.create_dir_all(Path::new("/x.wal")).is_err());
        assert!(vfs.exists(Path::new(F)).is_err());
        assert!(file.size().is_err());
        vfs.clear();
        assert_eq!(file.size().expect("no rules left"), 3);
        assert_eq!(vfs.injected(), 3);
    }

    /// A rename and a link are matched by their target as well as by their source.
    #[test]
    fn a_rename_or_link_matches_by_either_path() {
        let (_, vfs, _) = faulty();
        for op in [OpKind::Rename, OpKind::Link] {
            let path_contains = "CURRENT".to_owned();
            vfs.add(Fault { path_contains, ..fault(op, 0, Times::Once, FaultError::Eio) });
        }
        let current = Path::new("/db/CURRENT");
        assert!(vfs.rename(Path::new(F), current).is_err());
        assert!(vfs.link(Path::new(F), current).is_err());
        assert!(vfs.exists(Path::new(F)).expect("exists"));
        assert!(!vfs.exists(current).expect("exists"));
    }

    /// Under a `Short` fault, a write or an allocation completes its first half and then fails. A
    /// read fails instead of returning fewer bytes.
    #[test]
    fn short_calls_do_half_and_fail() -> Result<()> {
        let (sim, vfs, file) = faulty();
        for op in [OpKind::Write, OpKind::Allocate, OpKind::Read] {
            vfs.add(fault(op, 0, Times::Once, FaultError::Short));
        }
        let kind = |result: Result<()>| result.expect_err("failed by the rule").io_kind();
        assert_eq!(kind(file.write_at(b"abcd", 3)), Some(ErrorKind::WriteZero));
        assert_eq!(sim.read_file(F)?, b"oldab");
        assert_eq!(kind(file.allocate(15, Fill::Reserve)), Some(ErrorKind::StorageFull));
        assert_eq!(sim.read_file(F)?, b"oldab\0\0\0\0\0");
        let error = file.read_at(&mut [0; 2], 0).expect_err("failed by the rule");
        assert!(error.to_string().ends_with("input/output error"), "{error}");
        Ok(())
    }

    /// After a failed sync and a successful one, the data written before the failure is still not
    /// durable. This catches callers that retry a sync.
    #[test]
    fn a_failed_sync_drops_the_pages() -> Result<()> {
        let (sim, vfs, file) = faulty();
        vfs.add(fault(OpKind::Sync, 0, Times::Once, FaultError::Eio));
        file.write_at(b"new", 0)?;
        assert!(file.sync().is_err());
        assert_eq!(sim.sync_count(), 0, "the disk was not asked");
        file.sync()?;
        assert_eq!(sim.read_file(F)?, b"new");
        assert_eq!(sim.crash(&CrashPlan::KEEP_ALL).read_file(F)?, b"old");
        Ok(())
    }

    /// With `FaultVfs::new`, a failed sync is simply not forwarded to the inner file system, so a
    /// later sync still makes the data durable.
    #[test]
    fn a_failed_sync_is_not_passed_on() -> Result<()> {
        let (sim, _, _) = faulty();
        let vfs = FaultVfs::new(Arc::new(sim.clone()));
        vfs.add(fault(OpKind::Sync, 0, Times::Once, FaultError::Eio));
        let file = vfs.open(Path::new(F), Access::ReadWrite)?;
        file.write_at(b"new", 0)?;
        assert!(file.sync().is_err());
        assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file(F)?, b"old");
        file.sync()?;
        assert_eq!(sim.crash(&CrashPlan::LOSE_ALL).read_file(F)?, b"new");
        Ok(())
    }
}
