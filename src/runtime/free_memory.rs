//! Tells whether an allocation fits into this process's memory limit, before it is made.
//!
//! The limit is that of the control group or of `ulimit -d`. The memory in use is measured and not
//! added up, so it includes the store, all clients and all threads. Without a limit, and on other
//! systems than Linux, everything fits and nothing is measured.
#![allow(clippy::disallowed_methods, reason = "the files in /proc are on no disk")]

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::sync::LazyLock;

use super::{cgroup, limits};

/// A buffer of up to this size grows without a measurement.
const UNMEASURED_SIZE: usize = 128 << 10;
/// A buffer has this much spare capacity, so that a few more bytes do not double it.
const SLACK_SIZE: usize = 16 << 10;
/// The most that a buffer grows beyond its need. Several threads may take such a step at once.
const STEP_SIZE_MAX: usize = 2 << 20;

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

struct Gauge {
    statm: File,
    page_size: u64,
    data_limit: Option<u64>,
    group_limit: Option<u64>,
}

static GAUGE: LazyLock<Option<Gauge>> = LazyLock::new(|| {
    let data_limit = limits::data_size_max();
    let group_limit = cgroup::memory_limit();
    data_limit.or(group_limit)?;
    let page_size = rustix::param::page_size() as u64;
    Some(Gauge { page_size, statm: File::open("/proc/self/statm").ok()?, data_limit, group_limit })
});

impl Gauge {
    fn room(&self, demand: Demand) -> Option<u64> {
        let mut text = [0; 160];
        let size = self.statm.read_at(&mut text, 0).ok()?;
        let fields = str::from_utf8(&text[..size]).ok()?.split_ascii_whitespace();
        let pages: Vec<u64> = fields.map_while(|field| field.parse().ok()).collect();
        let [_, resident, of_files, _, _, data, ..] = pages[..] else { return None };

        let room_within = |limit: u64, used_pages: u64| {
            let margin = match demand {
                Demand::Ordinary => (limit / 16).min(32 << 20),
                Demand::Bulk => (limit / 5).min(128 << 20),
                Demand::Anonymous => (limit / 3).min(256 << 20),
            };
            (limit - margin).saturating_sub(used_pages * self.page_size)
        };
        // `ulimit -d` counts untouched pages too, and a control group can drop the pages of files.
        let by_data = self.data_limit.map(|limit| room_within(limit, data));
        let by_group =
            self.group_limit.map(|limit| room_within(limit, resident.saturating_sub(of_files)));
        by_data.into_iter().chain(by_group).min()
    }
}

/// Returns how many more bytes may be allocated.
pub(crate) fn room(demand: Demand) -> usize {
    let measured = GAUGE.as_ref().and_then(|gauge| gauge.room(demand));
    measured.and_then(|size| usize::try_from(size).ok()).unwrap_or(usize::MAX)
}

/// Whether a value of this size may be allocated.
#[inline]
pub(crate) fn fits(size: usize) -> bool {
    size <= UNMEASURED_SIZE || size <= room(Demand::Ordinary)
}

/// Makes room for `size` more bytes in a buffer, and returns whether they fit.
#[inline]
pub(crate) fn reserve(buffer: &mut Vec<u8>, size: usize) -> bool {
    let needed = buffer.len() + size + SLACK_SIZE;
    needed <= buffer.capacity().max(UNMEASURED_SIZE) || grow(buffer, needed)
}

fn grow(buffer: &mut Vec<u8>, needed: usize) -> bool {
    if GAUGE.is_none() {
        return buffer.try_reserve(needed - buffer.len()).is_ok();
    }

    let capacity = needed + buffer.len().min(STEP_SIZE_MAX);
    // The allocator may keep what an earlier request has freed, so that no room for bulk work returns.
    // A buffer is therefore still ordinary while it would fit a second time.
    let has_room =
        capacity <= room(Demand::Ordinary) || capacity - buffer.capacity() <= room(Demand::Bulk);
    has_room && buffer.try_reserve_exact(capacity - buffer.len()).is_ok()
}
