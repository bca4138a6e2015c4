//! The workload: streams of operations, each a pure function of a seed, the stream, and a number.
//!
//! Each *writer* has its own stream and its own keys, spread over the whole key space. Each
//! operation also writes its number under the writer's [`counter_key`]. So a writer's operations
//! are totally ordered, and the store's content shows how many of them it holds. An additional
//! *maintenance* stream writes no keys: it flushes, compacts, syncs, and creates checkpoints.

use super::bank;
use super::store_origin::StoreOrigin;
use crate::lab::model::history::{KeyChange, key_bytes};
use crate::lab::model::oracle::Pairs;
use crate::lab::model::rng::SeededRng;
use crate::{Attributes, Keyspace, StoredKey, WriteBatch};

/// Number of writing streams.
pub(crate) const WRITERS: u64 = 4;

/// The number of the maintenance stream.
pub(crate) const MAINTENANCE_STREAM: u64 = WRITERS;

/// The number of keys per writer and key prefix.
const KEYS: u64 = 50;

/// The first characters of keys. Every writer uses all of them. The last prefix, U+0100, puts the
/// key in a non-default keyspace.
const KEY_PREFIXES: [char; 4] = ['a', 'h', 'p', '\u{100}'];

/// How an operation gets into the store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WriteVia {
    /// A batch that has reached the kernel when the write returns.
    Buffered,
    /// A batch that is durable when the write returns.
    Synced,
    /// An ingest of SSTables, which bypasses the WAL.
    Ingest,
}

/// An operation of the maintenance stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Maintenance {
    /// Flush the memtable.
    Flush,
    /// Make buffered writes durable.
    Sync,
    /// Compact from the first key up to the second, or to the end if the second is `None`.
    Compact(String, Option<String>),
    /// Run the next compaction job that is due.
    CompactStep,
    /// Merge this level into the next one.
    CompactLevel(u8),
    /// Make a checkpoint.
    Checkpoint,
    /// Sleep for this many microseconds.
    Sleep(u64),
}

/// The work of an operation.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Task {
    /// Changes that are written atomically, together with the writer's counter.
    Write {
        /// The changes in order. For an ingest, they are sorted by key.
        changes: Vec<KeyChange>,
        /// Whether the writer then checks a snapshot.
        check_snapshot: bool,
    },
    /// A transfer between two accounts of the bank.
    Transfer {
        /// The source account.
        from: u64,
        /// The destination account.
        to: u64,
        /// The amount of money.
        amount: u64,
    },
    /// A maintenance operation.
    Maintain(Maintenance),
}

/// A key and its new value, or `None` if the key is deleted.
pub(crate) type NewValue = (Vec<u8>, Option<Vec<u8>>);

/// One operation of a stream.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamOp {
    /// The operation's stream.
    pub(crate) stream: u64,
    /// The operation's number in its stream, from 1.
    pub(crate) n: u64,
    /// How the operation is written.
    pub(super) via: WriteVia,
    /// What the operation does.
    pub(crate) task: Task,
    pub(super) origin: StoreOrigin,
}

/// The key of a writer's counter, which holds the number of its last operation.
#[must_use]
pub(super) fn counter_key(stream: u64) -> Vec<u8> {
    format!("~{stream}").into_bytes()
}

/// The number in a counter's value.
#[must_use]
pub(super) fn parse_counter(value: &[u8]) -> Option<u64> {
    std::str::from_utf8(value).ok()?.parse().ok()
}

/// Returns the value for change `index` of operation `n` of a stream: these three numbers, followed
/// by padding.
#[must_use]
pub(crate) fn value(stream: u64, n: u64, index: u64, size: u64) -> Vec<u8> {
    let mut value = format!("{stream}.{n}.{index};").into_bytes();
    let mut rng = SeededRng::new(n, stream << 32 | index);
    // Half of the values are compressible text, the others are noise.
    let noise = rng.below(2) == 0;
    while (value.len() as u64) < size {
        value.push(if noise { rng.below(256) as u8 } else { b'a' + (value.len() % 26) as u8 });
    }
    value
}

/// Returns the stream and the operation number that are encoded in a value.
#[must_use]
pub(super) fn origin(value: &[u8]) -> Option<(u64, u64)> {
    let stamp = value.split(|byte| *byte == b';').next()?;
    let mut parts = std::str::from_utf8(stamp).ok()?.split('.');
    let stream = parts.next()?.parse().ok()?;
    let n = parts.next()?.parse().ok()?;
    Some((stream, n))
}

/// Returns the writer that owns a key, or `None` for a counter key.
#[must_use]
pub(super) fn owner(key: &[u8]) -> Option<u64> {
    let (_, stream) = std::str::from_utf8(Keyspace::split(key).1).ok()?.split_once('-')?;
    stream.parse().ok()
}

impl StreamOp {
    /// Returns the changes that this operation makes to a store whose content is `before`. The last
    /// change updates the writer's counter.
    #[must_use]
    pub(crate) fn effects(&self, before: &Pairs) -> Vec<NewValue> {
        let mut effects = match &self.task {
            Task::Write { changes, .. } => (0..)
                .zip(changes)
                .map(|(index, change)| {
                    let value = change.size.map(|size| value(self.stream, self.n, index, size));
                    (key_bytes(&change.key), value)
                })
                .collect(),
            Task::Transfer { from, to, amount } => {
                bank::balances_after_transfer(before, *from, *to, *amount)
            }
            Task::Maintain(_) => return Vec::new(),
        };
        effects.push((counter_key(self.stream), Some(self.n.to_string().into_bytes())));
        effects
    }

    /// Applies this operation's changes to `content`, and returns how many there are.
    pub(crate) fn apply(&self, content: &mut Pairs) -> u64 {
        let effects = self.effects(content);
        let count = effects.len() as u64;
        for (key, value) in effects {
            match value {
                Some(value) => content.insert(key, value),
                None => content.remove(&key),
            };
        }
        count
    }

    /// The effects as a write batch.
    #[must_use]
    pub(crate) fn batch(&self, before: &Pairs) -> WriteBatch {
        let mut batch = WriteBatch::new();
        for (key, value) in self.effects(before) {
            let key = self.origin.key(key);
            match (value, self.n % 4) {
                (Some(value), _) => batch.put(key, value),
                // A range delete of exactly this key, so that it cannot affect another writer's
                // keys.
                (None, 0) => batch.delete_range::<StoredKey, _>(&key..=&key),
                // An expired value counts as absent.
                (None, 1) => batch.put_with(key, "expired", Attributes::expiring(0)),
                (None, _) => batch.delete(key),
            };
        }
        batch
    }

    /// Whether this operation syncs. If so, all writes up to the sequence number that it returns
    /// are durable afterwards.
    #[must_use]
    pub(crate) fn is_durable(&self) -> bool {
        match &self.task {
            Task::Write { .. } | Task::Transfer { .. } => self.via != WriteVia::Buffered,
            Task::Maintain(Maintenance::Flush | Maintenance::Sync | Maintenance::Compact(..)) => {
                true
            }
            Task::Maintain(_) => false,
        }
    }
}

/// The kind of workload.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StreamKind {
    /// Puts, deletes, batches, ingests; flushes, compactions, checkpoints.
    Workload,
    /// Transfers between accounts.
    Bank,
    /// Small batches, most of them durable, so that writers wait for each other.
    Crowd,
}

impl StreamKind {
    /// The name of the campaign that uses this workload: `run`, `bank` or `crowd`.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            StreamKind::Workload => "run",
            StreamKind::Bank => "bank",
            StreamKind::Crowd => "crowd",
        }
    }
}

/// All streams for one store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Streams {
    pub(crate) kind: StreamKind,
    pub(super) origin: StoreOrigin,
    seed: u64,
    /// The percentage of synced writes. It varies between stores, so that some kills leave much
    /// unsynced data and others leave little.
    synced: u64,
}

impl Streams {
    /// The streams for the `epoch`th store of a run.
    #[must_use]
    pub(crate) fn new(kind: StreamKind, seed: u64, epoch: u64) -> Streams {
        let mut rng = SeededRng::new(seed, epoch.wrapping_add(1 << 40));
        let (synced, seed) = match kind {
            StreamKind::Workload => (rng.one_of(&[0, 1, 22]), rng.0.next_u64()),
            StreamKind::Bank => (10, SeededRng::new(seed, epoch).below(u64::MAX)),
            StreamKind::Crowd => (80, rng.0.next_u64()),
        };
        Streams { kind, origin: StoreOrigin::New, seed, synced }
    }

    #[must_use]
    pub(super) fn with_origin(self, origin: StoreOrigin) -> Streams {
        Streams { origin, ..self }
    }

    /// Generates operation number `n` of a stream. Operations are numbered from 1.
    #[must_use]
    pub(crate) fn op(self, stream: u64, n: u64) -> StreamOp {
        let mut rng = SeededRng::new(self.seed, stream << 48 | n);
        let (via, task) = match self.kind {
            _ if stream == MAINTENANCE_STREAM => {
                (WriteVia::Buffered, Task::Maintain(random_maintenance(&mut rng)))
            }
            StreamKind::Bank => bank::transfer(&mut rng),
            StreamKind::Workload | StreamKind::Crowd => self.write(&mut rng, stream),
        };
        StreamOp { stream, n, via, task, origin: self.origin }
    }

    fn write(self, rng: &mut SeededRng, stream: u64) -> (WriteVia, Task) {
        // Writer 0 writes single keys, writer 1 small batches, and writer 3 large batches. Writer 2
        // sometimes ingests.
        let count = match stream {
            _ if self.kind == StreamKind::Crowd => 1 + rng.below(2),
            0 => 1,
            1 => 1 + rng.below(8),
            2 => 1 + rng.below(4),
            _ => 1 + rng.below(30),
        };
        let mut changes: Vec<KeyChange> = (0..count).map(|_| self.change(rng, stream)).collect();

        let via = match rng.below(100) {
            0..3 if stream == 2 && self.kind == StreamKind::Workload => WriteVia::Ingest,
            roll if (3..3 + self.synced).contains(&roll) => WriteVia::Synced,
            _ => WriteVia::Buffered,
        };
        if via == WriteVia::Ingest {
            changes.sort_by_key(|change| key_bytes(&change.key));
            changes.dedup_by(|one, other| one.key == other.key);
        }
        let check_snapshot = rng.below(if self.kind == StreamKind::Crowd { 8 } else { 40 }) == 0;
        (via, Task::Write { changes, check_snapshot })
    }

    fn change(self, rng: &mut SeededRng, stream: u64) -> KeyChange {
        let space = rng.one_of(&KEY_PREFIXES);
        let key = format!("{space}{:03}-{stream}", rng.below(KEYS));
        let is_gone = rng.below(4) == 0;
        let sizes =
            if self.kind == StreamKind::Crowd { [0, 10, 20, 100] } else { [0, 10, 100, 700] };
        let size = rng.one_of(&sizes) + rng.below(50);
        KeyChange::new(key, (!is_gone).then_some(size))
    }
}

fn random_maintenance(rng: &mut SeededRng) -> Maintenance {
    let sleep_us = 500 + rng.below(6_000);
    match rng.below(20) {
        0 => Maintenance::Flush,
        1 => Maintenance::Sync,
        2 => Maintenance::Compact(String::new(), None),
        3 => {
            let space = rng.below(3) as usize;
            let letter = |index: usize| KEY_PREFIXES[index].to_string();
            Maintenance::Compact(letter(space), Some(letter(space + 1)))
        }
        4..7 => Maintenance::Checkpoint,
        7 => Maintenance::CompactStep,
        8 => Maintenance::CompactLevel(rng.one_of(&[0, 0, 1, 1, 2, 3, 4, 5])),
        _ => Maintenance::Sleep(sleep_us),
    }
}

/// What the store must hold after a given number of operations of each writer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct StreamModel {
    streams: Streams,
    /// Every pair.
    pub(crate) content: Pairs,
    /// The last operation included for each writer.
    pub(crate) done: [u64; WRITERS as usize],
    /// How many sequence numbers the applied operations used. An ingest counts as one, although it
    /// may also have skipped some.
    pub(crate) seqnos: u64,
    /// Number of ingests.
    pub(crate) ingests: u64,
}

impl StreamModel {
    /// Creates the model of a new store, which holds only the initial accounts if it is a bank.
    #[must_use]
    pub(crate) fn new(streams: Streams) -> StreamModel {
        let is_bank = streams.kind == StreamKind::Bank;
        let content = if is_bank { bank::deposits().collect() } else { Pairs::new() };
        let seqnos = content.len() as u64;
        StreamModel { streams, content, done: [0; WRITERS as usize], seqnos, ingests: 0 }
    }

    /// Applies the operations of each writer up to the number in `upto`.
    pub(crate) fn advance(&mut self, upto: &[u64; WRITERS as usize]) {
        for (writer, upto) in (0..).zip(upto) {
            let done = &mut self.done[writer as usize];
            for n in *done + 1..=*upto {
                let op = self.streams.op(writer, n);
                let is_ingest = op.via == WriteVia::Ingest;
                let count = op.apply(&mut self.content);
                self.ingests += u64::from(is_ingest);
                self.seqnos += if is_ingest { 1 } else { count };
                *done = n;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The same seed gives the same operations. Another seed or another epoch gives different
    /// operations.
    #[test]
    fn a_seed_gives_one_workload() {
        for kind in [StreamKind::Workload, StreamKind::Bank, StreamKind::Crowd] {
            for stream in 0..=MAINTENANCE_STREAM {
                let ops = |seed, epoch| {
                    let streams = Streams::new(kind, seed, epoch);
                    (1..50).map(|n| streams.op(stream, n)).collect::<Vec<_>>()
                };
                assert_eq!(ops(7, 0), ops(7, 0));
                assert_ne!(ops(7, 0), ops(8, 0));
                assert_ne!(ops(7, 0), ops(7, 1));
            }
        }
    }

    /// Buffered and synced writes, ingests, deletes, snapshot checks, flushes, checkpoints and
    /// range compactions all occur within a few hundred operations.
    #[test]
    fn a_workload_covers_writes_ingests_and_maintenance() {
        let lives = (0..4).map(|epoch| Streams::new(StreamKind::Workload, 1, epoch));
        let all: Vec<StreamOp> = lives
            .flat_map(|life| {
                (0..=MAINTENANCE_STREAM).flat_map(move |s| (1..200).map(move |n| life.op(s, n)))
            })
            .collect();
        let count = |what: &dyn Fn(&Task) -> bool| all.iter().filter(|op| what(&op.task)).count();
        for via in [WriteVia::Buffered, WriteVia::Synced, WriteVia::Ingest] {
            assert!(all.iter().filter(|op| op.via == via).count() > 5);
        }

        let keeps = |kept: fn(&Maintenance) -> bool| {
            count(&|task| matches!(task, Task::Maintain(upkeep) if kept(upkeep)))
        };
        assert!(
            keeps(|it| *it == Maintenance::Flush) > 5
                && keeps(|it| *it == Maintenance::Checkpoint) > 5
        );
        assert!(keeps(|it| matches!(it, Maintenance::Compact(_, Some(_)))) > 5);

        assert!(count(&|task| matches!(task, Task::Write { check_snapshot: true, .. })) > 5);
        let deletes = |change: &KeyChange| change.size.is_none();
        assert!(
            count(
                &|task| matches!(task, Task::Write { changes, .. } if changes.iter().any(deletes))
            ) > 100
        );
        assert!(all.iter().all(|op| op.batch(&Pairs::new()).check().is_ok()));
    }

    /// Advancing the model in several steps gives the same result as advancing it in one.
    #[test]
    fn a_model_advances_incrementally() {
        for kind in [StreamKind::Workload, StreamKind::Bank] {
            let mut one = StreamModel::new(Streams::new(kind, 3, 0));
            let mut two = one.clone();
            one.advance(&[40, 0, 70, 0]);
            two.advance(&[0, 0, 11, 0]);
            two.advance(&[40, 0, 11, 0]);
            two.advance(&[40, 0, 70, 0]);
            assert_eq!(one, two);
            assert_eq!(one.content[&counter_key(2)], b"70");
        }
    }

    /// A value identifies the operation that wrote it, and a key identifies its writer.
    #[test]
    fn keys_and_values_identify_their_writer() {
        let op = Streams::new(StreamKind::Workload, 5, 0).op(3, 17);
        let effects = op.effects(&Pairs::new());
        let (key, written) = effects.into_iter().find(|(_, value)| value.is_some()).unwrap();
        assert_eq!((owner(&key), origin(&written.unwrap())), (Some(3), Some((3, 17))));
        assert_eq!(owner(&counter_key(3)), None);
        assert_eq!(value(1, 2, 3, 100).len(), 100);
        assert_eq!(value(1, 2, 3, 0), b"1.2.3;");
    }
}
