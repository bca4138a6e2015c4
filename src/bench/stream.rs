//! The operations of a workload: a pure function of the workload, the seed, the thread, and the number of keys.
//!
//! A key is a number in eight big-endian bytes, padded with ASCII `0` to the key size. Keys
//! therefore sort in numeric order, and are the same as in `db_bench`. The absent key for a number
//! is its key with one more `0`, which sorts between that key and the next.

use std::sync::Arc;

use super::workload::Workload;
use crate::runtime::random::SplitMix64;

/// The minimum key size: the eight bytes of the key's number.
pub(crate) const KEY_SIZE_MIN: usize = 8;

/// The padding after the number in a key.
const PADDING: u8 = b'0';

/// One in this many puts of the write-heavy workload overwrites an earlier key.
const OVERWRITE_ONE_IN: u64 = 5;

/// Each thread of the time series workload appends to this many series.
const SERIES_COUNT: u64 = 16;

/// The time series workload rewrites its checkpoint key after this many other puts.
const CHECKPOINT_INTERVAL: u64 = 100;

/// The queue's backlog is its number of operations divided by this number.
const BACKLOG_DIVISOR: u64 = 16;

/// An operation on the key with the given number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum KeyOp {
    /// Writes the key.
    Put(u64),
    /// Reads the key.
    Get(u64),
    /// Reads the absent key that sorts right after the key.
    GetAbsent(u64),
    /// Deletes the key.
    Delete(u64),
    /// Seeks to the key, and reads the pairs that follow.
    Seek(u64),
}

/// Builds keys in a reused buffer, in which only the number changes.
#[derive(Clone, Debug)]
pub(crate) struct KeyBuilder {
    bytes: Vec<u8>,
}

impl KeyBuilder {
    /// Creates a builder for keys of `size` bytes, which must be at least [`KEY_SIZE_MIN`].
    pub(crate) fn new(size: usize) -> KeyBuilder {
        KeyBuilder { bytes: vec![PADDING; size + 1] }
    }

    /// The key for a number.
    pub(crate) fn key(&mut self, number: u64) -> &[u8] {
        self.bytes[..KEY_SIZE_MIN].copy_from_slice(&number.to_be_bytes());
        &self.bytes[..self.bytes.len() - 1]
    }

    /// Returns the absent key that sorts right after the key for `number`.
    pub(crate) fn absent(&mut self, number: u64) -> &[u8] {
        self.bytes[..KEY_SIZE_MIN].copy_from_slice(&number.to_be_bytes());
        &self.bytes
    }

    /// Returns the number of a key, or `None` if it is not a benchmark key.
    pub(crate) fn number(&self, key: &[u8]) -> Option<u64> {
        let (number, padding) = key.split_first_chunk::<KEY_SIZE_MIN>()?;
        let is_ours =
            key.len() == self.bytes.len() - 1 && padding.iter().all(|byte| *byte == PADDING);
        is_ours.then(|| u64::from_be_bytes(*number))
    }
}

/// Returns the random number generator for a lane (an independent random stream). Adjacent lanes
/// are uncorrelated.
pub(super) fn lane_rng(seed: u64, lane: u64) -> SplitMix64 {
    let mixed = SplitMix64::new(seed.wrapping_mul(0xd134_2543_de82_ef95) ^ lane).next_u64();
    SplitMix64::new(mixed)
}

/// One thread's share of a workload's operations and keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ThreadShare {
    /// Number of operations.
    pub ops: u64,
    /// Number of keys.
    pub space: u64,
    /// The first key that this thread writes, if keys are divided among threads.
    pub first: u64,
    /// The exclusive end of this thread's key range.
    pub end: u64,
}

impl ThreadShare {
    /// Returns the share of thread number `thread` out of `threads`. The shares add up to `ops`
    /// operations. If `ops` is `u64::MAX`, each thread continues until it is stopped.
    pub(crate) fn of(thread: u64, threads: u64, ops: u64, space: u64) -> ThreadShare {
        let bound = |whole: u64, index: u64| {
            (u128::from(whole) * u128::from(index) / u128::from(threads)) as u64
        };
        let ops = match ops {
            u64::MAX => u64::MAX,
            ops => bound(ops, thread + 1) - bound(ops, thread),
        };
        ThreadShare { ops, space, first: bound(space, thread), end: bound(space, thread + 1) }
    }
}

/// One thread's operations, in order.
#[derive(Clone, Debug)]
pub(crate) struct Stream {
    pub(super) workload: Workload,
    rng: SplitMix64,
    share: ThreadShare,
    shuffle: Shuffle,
    /// The number of operations generated so far.
    taken: u64,
    /// The next key in this thread's range that has not been written yet.
    next: u64,
}

impl Stream {
    /// Creates one thread's stream. `lane` selects an independent random sequence; each workload
    /// and thread of a run has its own.
    pub(crate) fn new(workload: Workload, seed: u64, lane: u64, share: ThreadShare) -> Stream {
        Stream {
            workload,
            rng: lane_rng(seed, lane),
            // All threads must use the same permutation, so its seed does not include the thread's
            // `lane`.
            shuffle: Shuffle::new(share.space, seed),
            share,
            taken: 0,
            next: share.first,
        }
    }

    fn random(&mut self) -> u64 {
        self.rng.below(self.share.space)
    }

    /// Returns the next unwritten key in this thread's range, or a random key in the range once all
    /// have been written.
    fn sequential(&mut self) -> u64 {
        if self.next == self.share.end {
            return self.earlier();
        }
        self.next += 1;
        self.next - 1
    }

    /// Returns a random key in this thread's range that has already been written.
    fn earlier(&mut self) -> u64 {
        self.share.first + self.rng.below(self.next - self.share.first)
    }

    /// Returns operation `index` of the time series. Each series has an equal part of this thread's
    /// keys, and the first key is the checkpoint.
    fn time_series(&self, index: u64) -> KeyOp {
        if index.is_multiple_of(CHECKPOINT_INTERVAL + 1) {
            return KeyOp::Put(self.share.first);
        }
        let key_count = self.share.end - self.share.first;
        let series = index % SERIES_COUNT;
        let start = series * (key_count / SERIES_COUNT) + series.min(key_count % SERIES_COUNT);
        KeyOp::Put(self.share.first + start + index / SERIES_COUNT)
    }

    /// Returns operation `index` of the queue.
    fn queue(&mut self, index: u64) -> KeyOp {
        let backlog = (self.share.end - self.share.first) / BACKLOG_DIVISOR;
        let Some(index) = index.checked_sub(backlog) else { return KeyOp::Put(self.sequential()) };
        let oldest = self.share.first + index / 3;
        match index % 3 {
            0 => KeyOp::Put(self.sequential()),
            1 => KeyOp::Get(oldest),
            _ => KeyOp::Delete(oldest),
        }
    }

    fn write_heavy(&mut self) -> KeyOp {
        let draw = self.rng.below(100);
        if self.next == self.share.first {
            return KeyOp::Put(self.sequential());
        }
        match draw {
            0..5 => KeyOp::Get(self.earlier()),
            _ if self.rng.below(OVERWRITE_ONE_IN) == 0 => KeyOp::Put(self.earlier()),
            _ => KeyOp::Put(self.sequential()),
        }
    }
}

impl Iterator for Stream {
    type Item = KeyOp;

    fn next(&mut self) -> Option<KeyOp> {
        let walked = self.workload.is_full_pass() && self.next == self.share.end;
        let empty = self.share.first == self.share.end;
        if self.taken >= self.share.ops || walked || empty {
            return None;
        }
        let index = self.taken;
        self.taken += 1;

        use Workload::*;
        Some(match self.workload {
            A => self.write_heavy(),
            B => match self.rng.below(100) {
                0..95 => KeyOp::Get(self.random()),
                _ => KeyOp::Put(self.random()),
            },
            C => match self.rng.below(100) {
                0..99 => KeyOp::GetAbsent(self.random()),
                _ => KeyOp::Get(self.random()),
            },
            Series => self.time_series(index),
            Queue => self.queue(index),
            FillSeq => KeyOp::Put(self.sequential()),
            FillUniqueRandom => {
                let number = self.sequential();
                KeyOp::Put(self.shuffle.at(number))
            }
            FillRandom | FillSync | Overwrite => KeyOp::Put(self.random()),
            ReadRandom | ReadWhileWriting => KeyOp::Get(self.random()),
            ReadMissing => KeyOp::GetAbsent(self.random()),
            SeekRandom => KeyOp::Seek(self.random()),
            DeleteRandom => KeyOp::Delete(self.random()),
            ReadSeq | ReadReverse | Flush | Compact | WaitCompact | Stats => return None,
        })
    }
}

/// A permutation of the numbers below `space`, without a table in memory.
///
/// Invertible steps permute the numbers below the next power of two; results outside `space` are
/// permuted again until they are inside.
#[derive(Clone, Copy, Debug)]
struct Shuffle {
    space: u64,
    bits: u32,
    offset: u64,
}

impl Shuffle {
    fn new(space: u64, seed: u64) -> Shuffle {
        let bits = (64 - space.saturating_sub(1).leading_zeros()).max(1);
        Shuffle { space, bits, offset: lane_rng(seed, u64::MAX).next_u64() }
    }

    fn at(&self, number: u64) -> u64 {
        let mut mixed = number;
        loop {
            mixed = self.mix(mixed);
            if mixed < self.space {
                return mixed;
            }
        }
    }

    fn mix(&self, number: u64) -> u64 {
        let mask = u64::MAX >> (64 - self.bits);
        let half = (self.bits / 2).max(1);
        let mut mixed = number.wrapping_add(self.offset) & mask;
        for odd in [0xbf58_476d_1ce4_e5b9_u64, 0x94d0_49bb_1331_11eb, 0xd134_2543_de82_ef95] {
            mixed = mixed.wrapping_mul(odd) & mask;
            mixed ^= mixed >> half;
        }
        mixed
    }
}

/// The minimum size of the pool that values are sliced from.
const POOL_SIZE: usize = 1 << 20;

/// The size of a chunk of the pool. A chunk is random printable bytes, followed by a copy of them.
const CHUNK_SIZE: usize = 100;

/// Generates values of one size as consecutive slices of a pool that is much larger than a block.
///
/// The pool is built like that of `db_bench` with `--compression_ratio=0.5`, so that both engines
/// compress similar data.
#[derive(Clone, Debug)]
pub(crate) struct Values {
    pool: Arc<[u8]>,
    size: usize,
    position: usize,
}

impl Values {
    /// Creates a deterministic generator of values of `size` bytes.
    pub(crate) fn new(size: usize) -> Values {
        let mut rng = lane_rng(301, 0);
        let mut pool = Vec::new();
        while pool.len() < POOL_SIZE.max(size) {
            let half: Vec<u8> = (0..CHUNK_SIZE / 2).map(|_| b' ' + rng.below(95) as u8).collect();
            pool.extend_from_slice(&half);
            pool.extend_from_slice(&half);
        }
        Values { pool: pool.into(), size, position: 0 }
    }

    /// The next value.
    pub(crate) fn take(&mut self) -> &[u8] {
        if self.position + self.size > self.pool.len() {
            self.position = 0;
        }
        let start = self.position;
        self.position += self.size;
        &self.pool[start..start + self.size]
    }
}

#[cfg(test)]
mod tests {
    use std::collections::HashSet;

    use super::*;

    fn stream(workload: Workload, seed: u64, thread: u64, threads: u64, n: u64) -> Vec<KeyOp> {
        let share = ThreadShare::of(thread, threads, n, n);
        Stream::new(workload, seed, thread, share).collect()
    }

    /// Runs each workload that has a stream twice with one seed, and once with another.
    #[test]
    fn a_seed_gives_one_stream_of_operations() {
        for &workload in <Workload as clap::ValueEnum>::value_variants() {
            let one = stream(workload, 7, 0, 1, 1000);
            assert_eq!(one, stream(workload, 7, 0, 1, 1000));
            let is_fixed_order =
                matches!(workload, Workload::FillSeq | Workload::Series | Workload::Queue)
                    || one.is_empty();
            assert_eq!(one == stream(workload, 8, 0, 1, 1000), is_fixed_order, "{workload}");
            assert_eq!(one.len(), if one.is_empty() { 0 } else { 1000 }, "{workload}");
        }
    }

    /// Tests key spaces of many sizes around powers of two, with one thread and with three.
    #[test]
    fn a_fill_writes_every_key_once_with_any_thread_count() {
        for space in (1..70).chain([1000, 1023, 1024, 1025]) {
            for workload in [Workload::FillSeq, Workload::FillUniqueRandom] {
                for threads in [1, 3] {
                    let all = (0..threads).flat_map(|t| stream(workload, 3, t, threads, space));
                    let all: Vec<KeyOp> = all.collect();
                    let different: HashSet<KeyOp> = all.iter().copied().collect();
                    assert_eq!((all.len(), different.len()), (space as usize, space as usize));
                    assert!(all.iter().all(|op| matches!(op, KeyOp::Put(key) if *key < space)));
                }
            }
        }

        let shuffled = stream(Workload::FillUniqueRandom, 3, 0, 1, 1000);
        let steps = shuffled
            .windows(2)
            .filter(|two| matches!(two, [KeyOp::Put(a), KeyOp::Put(b)] if a + 1 == *b));
        assert!(steps.count() < 20);
    }

    /// Counts the operations in the fixed workloads.
    #[test]
    fn the_fixed_workloads_have_the_documented_mix() {
        let share = |ops: &[KeyOp], predicate: fn(&KeyOp) -> bool| {
            ops.iter().filter(|op| predicate(op)).count() as f64 / ops.len() as f64
        };
        let near = |share: f64, expected: f64| (share - expected).abs() < 0.01;

        let a = stream(Workload::A, 1, 0, 1, 100_000);
        assert!(near(share(&a, |op| matches!(op, KeyOp::Put(_))), 0.95));
        let puts: Vec<KeyOp> = a.iter().copied().filter(|op| matches!(op, KeyOp::Put(_))).collect();
        let new = puts.iter().collect::<HashSet<_>>().len() as f64 / puts.len() as f64;
        assert!(near(new, 0.8), "{new}");
        let written: HashSet<u64> = puts
            .iter()
            .filter_map(|op| if let KeyOp::Put(key) = op { Some(*key) } else { None })
            .collect();
        assert!(a.iter().all(|op| !matches!(op, KeyOp::Get(key) if !written.contains(key))));

        let b = stream(Workload::B, 1, 0, 1, 100_000);
        assert!(near(share(&b, |op| matches!(op, KeyOp::Get(_))), 0.95));
        let c = stream(Workload::C, 1, 0, 1, 100_000);
        assert!(near(share(&c, |op| matches!(op, KeyOp::GetAbsent(_))), 0.99));
    }

    /// Draws are uniform: each quarter of the keys gets its share, within a percent.
    #[test]
    fn random_keys_are_uniform() {
        let ops = stream(Workload::ReadRandom, 5, 0, 1, 100_000);
        let mut quarters = [0; 4];
        for op in ops {
            let KeyOp::Get(key) = op else { panic!("{op:?}") };
            quarters[(key / 25_000) as usize] += 1;
        }
        assert!(quarters.iter().all(|count| (24_000..26_000).contains(count)), "{quarters:?}");
    }

    /// Threads draw different keys.
    #[test]
    fn threads_have_independent_streams() {
        let [one, two] = [0, 1].map(|t| stream(Workload::Overwrite, 5, t, 2, 1000));
        assert_ne!(one, two);
    }

    /// Keys sort like their numbers and can be parsed. An absent key sorts between two adjacent
    /// keys.
    #[test]
    fn keys_sort_in_numeric_order() {
        let mut keys = KeyBuilder::new(16);
        let spelled: Vec<Vec<u8>> =
            [0, 1, 255, 256, 1 << 40, u64::MAX].map(|n| keys.key(n).to_vec()).to_vec();
        assert!(spelled.is_sorted());
        assert_eq!(spelled[1], b"\0\0\0\0\0\0\0\x0100000000");
        let absent = keys.absent(255).to_vec();
        assert!(spelled[2] < absent && absent < spelled[3]);
        assert_eq!(keys.number(&spelled[4]), Some(1 << 40));
        for other in [&absent[..], b"0000000", b"", b"\0\0\0\0\0\0\0\x0100000001"] {
            assert_eq!(keys.number(other), None);
        }
    }

    /// The halves of a chunk are equal, and chunks differ. The pool wraps around at its end, and
    /// grows for a value that is larger than the default pool.
    #[test]
    fn values_are_half_compressible() {
        let mut values = Values::new(100);
        let first = values.take().to_vec();
        assert_eq!(first[..50], first[50..]);
        assert_ne!(values.take(), first);
        let again = (2..).position(|_| values.take() == first).expect("the pool is finite");
        assert!(again > 10_000);
        assert_eq!(Values::new(3 << 20).take().len(), 3 << 20);
        assert_eq!(Values::new(0).take(), b"");
    }
}
