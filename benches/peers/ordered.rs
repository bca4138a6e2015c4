//! The workloads that write their keys in order: time series and a queue.

use crate::data::Key;
use crate::{Engine, Seen};

/// The time series rewrite their checkpoint key after this many readings.
const CHECKPOINT_INTERVAL: u64 = 100;

/// The workloads use this many different values. It is a prime, so that no device repeats a value soon.
pub const DISTINCT_VALUES: usize = 19_997;

/// Writes one reading for each value. The devices take turns.
pub fn write_series<'a>(store: &dyn Engine, devices: u64, values: impl Iterator<Item = &'a [u8]>) {
    let checkpoint = Key::formatted(format_args!("checkpoint"));
    for (number, value) in (0..).zip(values) {
        let device = number % devices;
        let time = number / devices;
        store.put(&Key::formatted(format_args!("reading:{device:04}:{time:012}")), value, false);
        if (number + 1) % CHECKPOINT_INTERVAL == 0 {
            store.put(&checkpoint, number.to_string().as_bytes(), false);
        }
    }
}

/// Adds one job for each value. Once `backlog` jobs are waiting, also gets and deletes the oldest.
pub fn run_queue<'a>(
    store: &dyn Engine,
    backlog: u64,
    values: impl Iterator<Item = &'a [u8]>,
    seen: &mut Seen,
) {
    let job = |number: u64| Key::formatted(format_args!("job:{number:012}"));
    for (number, value) in (0..).zip(values) {
        store.put(&job(number), value, false);
        if number >= backlog {
            let oldest = job(number - backlog);
            store.get(&oldest, seen);
            store.delete(&oldest);
        }
    }
}
