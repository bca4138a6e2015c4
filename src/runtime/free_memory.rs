//! Tells whether an allocation fits into this process's memory limit, before it is made.
//!
//! The limit is that of the control group, of `ulimit -d` or of `ulimit -v`. The memory in use is measured and not
//! added up, so it includes the store, all clients and all threads. Without a limit, and on other
//! systems than Linux, everything fits and nothing is measured.
//!
//! Freed memory counts as used while the allocator keeps it, and an operator can raise the limit. A
//! request is therefore refused only after a recent [`refresh`].
#![allow(clippy::disallowed_methods, reason = "the files in /proc are on no disk")]

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::{cgroup, heap, limits};

/// A buffer of up to this size grows without a measurement.
const UNMEASURED_SIZE: usize = 128 << 10;
/// A buffer has this much spare capacity, so that a few more bytes do not double it.
const SLACK_SIZE: usize = 16 << 10;
/// The most that a buffer grows beyond its need. Several threads may take such a step at once.
const STEP_SIZE_MAX: usize = 2 << 20;
/// A flood of refused requests causes at most one refresh, and one line in the log, in these times.
const REFRESH_INTERVAL: Duration = Duration::from_millis(100);
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Decides how much memory must stay free, so that bulk work cannot crowd out ordinary requests.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Demand {
    /// One value, or a small buffer.
    Ordinary,
    /// A buffer that collects many values. It leaves room for the store and for other clients.
    Bulk,
    /// Memory for a client that has not logged in.
    Anonymous,
}

#[derive(Clone, Copy)]
struct Limits {
    data: Option<u64>,
    address_space: Option<u64>,
    group: Option<u64>,
}

impl Limits {
    fn read() -> Limits {
        Limits {
            data: limits::data_size_max(),
            address_space: limits::address_space_max(),
            group: cgroup::current_memory_limit(),
        }
    }
}

/// One limit, and the bytes that count towards it.
struct Usage {
    source: &'static str,
    limit: u64,
    used: u64,
}

impl Usage {
    fn room(&self, demand: Demand) -> u64 {
        let margin = match demand {
            Demand::Ordinary => (self.limit / 16).min(32 << 20),
            Demand::Bulk => (self.limit / 5).min(128 << 20),
            Demand::Anonymous => (self.limit / 3).min(256 << 20),
        };
        (self.limit - margin).saturating_sub(self.used)
    }
}

struct Gauge {
    statm: File,
    page_size: u64,
    limits: Mutex<Limits>,
}

static GAUGE: LazyLock<Option<Gauge>> = LazyLock::new(|| {
    let limits = Limits::read();
    limits.data.or(limits.address_space).or(limits.group)?;
    let page_size = rustix::param::page_size() as u64;
    let statm = File::open("/proc/self/statm").ok()?;
    Some(Gauge { page_size, statm, limits: Mutex::new(limits) })
});

/// Returns the usage of the limit that leaves the least room.
fn measure(demand: Demand) -> Option<Usage> {
    let gauge = GAUGE.as_ref()?;
    let mut text = [0; 160];
    let size = gauge.statm.read_at(&mut text, 0).ok()?;
    let fields = str::from_utf8(&text[..size]).ok()?.split_ascii_whitespace();
    let pages: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
    let [mapped, resident, of_files, _, _, data, ..] = pages[..] else { return None };

    // `ulimit` counts untouched pages too, and a control group can drop the pages of files.
    let limits = *gauge.limits.lock();
    let usage = |source, limit, pages: u64| Usage { source, limit, used: pages * gauge.page_size };
    let by_data = limits.data.map(|limit| usage("ulimit -d", limit, data));
    let by_address_space = limits.address_space.map(|limit| usage("ulimit -v", limit, mapped));
    let by_group =
        limits.group.map(|limit| usage("cgroup", limit, resident.saturating_sub(of_files)));
    [by_data, by_address_space, by_group]
        .into_iter()
        .flatten()
        .min_by_key(|usage| usage.room(demand))
}

/// Whether the process had a memory limit when it started.
pub(crate) fn has_limit() -> bool {
    GAUGE.is_some()
}

/// Returns how many more bytes may be allocated.
pub(crate) fn room(demand: Demand) -> usize {
    let measured = measure(demand).and_then(|usage| usize::try_from(usage.room(demand)).ok());
    measured.unwrap_or(usize::MAX)
}

/// Returns the allocator's free pages to the system, and reads the limits again.
pub(crate) fn refresh() {
    let Some(gauge) = GAUGE.as_ref() else { return };
    heap::release_free_pages();

    // The files are unreadable while the process has no free descriptor, which must not lift the limit.
    if File::open("/proc/self/statm").is_ok() {
        let limits = Limits::read();
        *gauge.limits.lock() = limits;
    }
}

/// Logs the limit and the measured use, unless that was done recently.
pub(crate) fn log_refusal() {
    static LAST_LINE: Mutex<Option<Instant>> = Mutex::new(None);
    run_if_due(&LAST_LINE, LOG_INTERVAL, || {
        if let Some(Usage { source, limit, used }) = measure(Demand::Ordinary) {
            tracing::warn!(
                "a request does not fit into the memory limit of {} MiB ({source}), of which {} MiB are in use",
                limit >> 20,
                used >> 20
            );
        }
    });
}

/// Runs `work` unless it has run within the interval. Other callers wait for it, and so see its effect.
fn run_if_due(last_run: &Mutex<Option<Instant>>, interval: Duration, work: impl FnOnce()) {
    let mut last_run = last_run.lock();
    if last_run.is_none_or(|at| at.elapsed() >= interval) {
        work();
        *last_run = Some(Instant::now());
    }
}

/// Whether a request fits, at once or after a refresh.
fn admits(fits: impl Fn() -> bool) -> bool {
    static LAST_REFRESH: Mutex<Option<Instant>> = Mutex::new(None);
    if fits() {
        return true;
    }

    run_if_due(&LAST_REFRESH, REFRESH_INTERVAL, refresh);
    let fits_now = fits();
    if !fits_now {
        log_refusal();
    }
    fits_now
}

/// Whether `size` more bytes may be allocated. If not, the caller must refuse its request.
pub(crate) fn has_room(size: usize, demand: Demand) -> bool {
    admits(|| size <= room(demand))
}

/// Whether a value of this size may be allocated.
#[inline]
pub(crate) fn fits(size: usize) -> bool {
    size <= UNMEASURED_SIZE || has_room(size, Demand::Ordinary)
}

/// Makes room for `size` more bytes in a buffer, and returns whether they fit.
#[inline]
pub(crate) fn reserve(buffer: &mut Vec<u8>, size: usize) -> bool {
    let needed = buffer.len() + size + SLACK_SIZE;
    needed <= buffer.capacity().max(UNMEASURED_SIZE) || grow(buffer, needed)
}

fn grow(buffer: &mut Vec<u8>, needed: usize) -> bool {
    if !has_limit() {
        return buffer.try_reserve(needed - buffer.len()).is_ok();
    }

    let capacity = needed + buffer.len().min(STEP_SIZE_MAX);
    // The allocator may keep what an earlier request has freed, so that no room for bulk work returns.
    // A buffer is therefore still ordinary while it would fit a second time.
    let growth = capacity - buffer.capacity();
    admits(|| capacity <= room(Demand::Ordinary) || growth <= room(Demand::Bulk))
        && buffer.try_reserve_exact(capacity - buffer.len()).is_ok()
}
