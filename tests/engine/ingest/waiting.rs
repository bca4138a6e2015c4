//! An ingest while another thread waits for the compactor.

use std::fmt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, mpsc};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

use beachdb::runtime::threads::ThreadRuntime;
use beachdb::runtime::{Priority, Runtime, StepFn, Worker};
use beachdb::vfs::fault::{FaultVfs, OpKind};
use beachdb::vfs::sim::SimVfs;
use beachdb::{Options, Result};

use super::{ingest, value};
use crate::stores::history::DIR;
use crate::support::until;

/// A thread counts as hanging after this time.
const HANG_TIMEOUT: Duration = Duration::from_secs(60);

/// Called when a thread that waits for a worker offers to help.
type Hook = Arc<dyn Fn() + Send + Sync>;

/// A threaded runtime that calls a hook whenever a caller starts to wait for a worker, so that the
/// test can delay that caller.
pub(crate) struct Held {
    pub(crate) inner: ThreadRuntime,
    pub(crate) hook: Hook,
}

struct HeldWorker {
    inner: Arc<dyn Worker>,
    hook: Hook,
}

impl fmt::Debug for Held {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Held")
    }
}

impl fmt::Debug for HeldWorker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("HeldWorker")
    }
}

impl Runtime for Held {
    fn now_ms(&self) -> u64 {
        self.inner.now_ms()
    }
    fn monotonic_us(&self) -> u64 {
        self.inner.monotonic_us()
    }
    fn random_u64(&self) -> u64 {
        self.inner.random_u64()
    }
    fn spawn(&self, name: &str, priority: Priority, step: StepFn) -> Arc<dyn Worker> {
        let inner = self.inner.spawn(name, priority, step);
        Arc::new(HeldWorker { inner, hook: Arc::clone(&self.hook) })
    }
    fn sleep_us(&self, us: u64) {
        self.inner.sleep_us(us);
    }
}

impl Worker for HeldWorker {
    fn wake(&self) {
        self.inner.wake();
    }
    fn help(&self) -> bool {
        (self.hook)();
        self.inner.help()
    }
    fn stop(&self) {
        self.inner.stop();
    }
}

/// A caller has just seen that the compactor is busy and is about to wait for it. At that moment an
/// ingest is in the middle of a slow manifest edit. They do not deadlock, and both finish.
#[test]
fn an_ingest_and_a_wait_for_the_compactor_do_not_wait_for_each_other() -> Result<()> {
    let armed = Arc::new(AtomicBool::new(false));
    let (begin, begun) = mpsc::channel::<()>();
    let (publish, published) = mpsc::channel::<()>();
    let published = Mutex::new(published);
    let (arm, disarm) = (Arc::clone(&armed), Arc::clone(&armed));

    let vfs = FaultVfs::watched(Arc::new(SimVfs::new()), move |call, path, _| {
        let is_edit = call == OpKind::Sync && path.to_string_lossy().contains("MANIFEST");
        if is_edit && arm.load(Ordering::Acquire) {
            let _ = publish.send(());
            until("the waiter continues", || (!arm.load(Ordering::Acquire)).then_some(()));
            // This pause lets the waiter run into a deadlock, if there is one. A correct store passes
            // with a pause of any length.
            thread::park_timeout(Duration::from_millis(200));
        }
        Ok(())
    });

    let hook = move || {
        let is_waiter = thread::current().name() == Some("waiter");
        if is_waiter && disarm.load(Ordering::Acquire) && begin.send(()).is_ok() {
            published.lock().recv_timeout(HANG_TIMEOUT).expect("the ingest edits the manifest");
            // The work that the caller waited for is done. The ingest stays blocked a little
            // longer.
            disarm.store(false, Ordering::Release);
        }
    };

    let runtime = Held { inner: ThreadRuntime::default(), hook: Arc::new(hook) };
    let options = Options::new().vfs(Arc::new(vfs)).runtime(Arc::new(runtime));
    let db = Arc::new(options.open(Path::new(DIR))?);
    db.put("a", "old")?;
    db.flush()?;
    db.wait_for_compactions()?;

    let (done, ended) = mpsc::channel();
    armed.store(true, Ordering::Release);
    let (waiter, told) = (Arc::clone(&db), done.clone());
    let waits = thread::Builder::new()
        .name("waiter".to_owned())
        .spawn(move || told.send(waiter.wait_for_compactions()));
    let ingester = Arc::clone(&db);
    let ingests = thread::Builder::new().spawn(move || {
        begun.recv_timeout(HANG_TIMEOUT).expect("somebody waits");
        done.send(ingest(&ingester, &["m"], "taken in").map(drop))
    });
    assert!(waits.is_ok() && ingests.is_ok());

    for _ in 0..2 {
        ended.recv_timeout(HANG_TIMEOUT).expect("they wait for each other")?;
    }
    assert!(!armed.load(Ordering::Acquire), "they met");
    assert_eq!(value(&db, "m").as_deref(), Some("taken in"));
    Ok(())
}
