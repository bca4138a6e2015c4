//! Compares `beach rewind` (point-in-time recovery) with a model that keeps every past state.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use beachdb::inspect::inventory::StoreView;
use beachdb::inspect::rewind::{PinnedStore, RewindItem, RewindQuery, RewindTotals, rewind};
use beachdb::inspect::wal_history::WalHistory;
use beachdb::runtime::Runtime;
use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::Vfs;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{
    Attributes, Db, Durability, Error, KeyInterval, Options, SeqNo, Snapshot, Strategy, WriteBatch,
};

use crate::stores::history::{Dice, STRATEGIES, tiny};
use crate::support::{by_tier, chosen_seeds};

const KEYS: u64 = 40;

type Values = BTreeMap<Vec<u8>, (Vec<u8>, Attributes)>;

fn key(number: u64) -> Vec<u8> {
    format!("k{number:02}").into_bytes()
}

/// A store on a simulated disk, and its content after each operation.
struct ModelledStore {
    rng: Dice,
    vfs: SimVfs,
    runtime: InlineRuntime,
    options: Options,
    dir: PathBuf,
    db: Option<Db>,
    snapshots: Vec<Snapshot>,
    states: BTreeMap<SeqNo, Values>,
    /// The seqnos at which a rewind may go back one more write. A real range delete of one key looks
    /// like an undo marker if the next write has the same key.
    lookalikes: BTreeSet<SeqNo>,
    /// The key and the seqno of the last write, if that was a range delete of one key.
    last_narrow_delete: Option<(Vec<u8>, SeqNo)>,
    /// All checkpoints, including those of histories that a restore abandoned.
    copies: Vec<PathBuf>,
}

/// The output of a rewind.
#[derive(Default)]
struct RewindOutput {
    changes: BTreeMap<Vec<u8>, Option<(Vec<u8>, Attributes)>>,
    unknown: BTreeSet<Vec<u8>>,
    ranges: Vec<(Vec<u8>, Vec<u8>)>,
    totals: RewindTotals,
}

impl ModelledStore {
    fn new(seed: u64, strategy: Strategy, old_logs_size: u64) -> ModelledStore {
        let (vfs, runtime) = (SimVfs::new(), InlineRuntime::new(seed));
        let options = tiny(vfs.clone(), &runtime).strategy(strategy).old_logs_size(old_logs_size);
        let options = options.memtable_size(4 << 10).table_size(300);
        let db = Some(options.clone().open("sand").expect("open"));
        let (rng, states) = (Dice::new(seed, 0), [(SeqNo::ZERO, Values::new())].into());
        let (dir, snapshots, copies) = ("sand".into(), Vec::new(), Vec::new());
        ModelledStore {
            rng,
            vfs,
            runtime,
            options,
            dir,
            db,
            snapshots,
            states,
            copies,
            lookalikes: BTreeSet::new(),
            last_narrow_delete: None,
        }
    }

    fn db(&self) -> &Db {
        self.db.as_ref().expect("open")
    }

    fn last(&self) -> (SeqNo, Values) {
        self.states.last_key_value().map(|(seqno, it)| (*seqno, it.clone())).expect("a state")
    }

    fn write(&mut self, change: impl FnOnce(&mut WriteBatch, &mut Values)) {
        let (mut batch, mut values) = (WriteBatch::new(), self.last().1);
        change(&mut batch, &mut values);
        if let Some(op) = batch.ops().next() {
            self.note_write(op.key());
        }
        let seqno = self.db().write(batch, Durability::Buffered).expect("write");
        self.states.insert(seqno, values);
    }

    fn note_write(&mut self, key: &[u8]) {
        if let Some((deleted, seqno)) = &self.last_narrow_delete
            && (key, self.last().0) == (deleted, *seqno)
        {
            self.lookalikes.insert(*seqno);
        }
    }

    /// Deletes one key with a range delete that is no undo marker. It may cut a piece of one key out
    /// of an earlier range delete.
    fn delete_narrow_range(&mut self, number: u64) {
        self.write(|batch, values| {
            batch.delete_range(key(number)..=key(number));
            values.remove(&key(number));
        });
        self.last_narrow_delete = Some((key(number), self.last().0));
    }

    fn put(&mut self, number: u64, attributes: Attributes) {
        let value = self.rng.below(1 << 40).to_string().into_bytes();
        self.write(|batch, values| {
            batch.put_with(key(number), &value, attributes);
            values.insert(key(number), (value, attributes));
        });
    }

    fn delete_range(&mut self, from: u64, to: u64) {
        self.write(|batch, values| {
            batch.delete_range(key(from)..key(to));
            values.retain(|it, _| !(key(from)..key(to)).contains(it));
        });
    }

    /// Writes a key after the range delete that marks an undo point, as `del --match` and
    /// `rewind --apply` do. Returns the marker's seqno, to which the guide's method rewinds.
    fn write_after_marker(&mut self, number: u64, is_put: bool) -> SeqNo {
        self.write(|batch, values| {
            batch.delete_range(key(number)..=key(number));
            if is_put {
                batch.put(key(number), "marked");
                values.insert(key(number), (b"marked".to_vec(), Attributes::default()));
            } else {
                batch.delete(key(number));
                values.remove(&key(number));
            }
        });
        SeqNo(self.last().0.0 - 1)
    }

    fn ingest(&mut self, from: u64) {
        self.note_write(&key(from));
        self.note_write(&key(from + 2));
        let mut values = self.last().1;
        let mut writer = self.db().ingest_writer().expect("an ingest");
        let value = format!("after {}", self.runtime.now_ms()).into_bytes();
        writer.put(key(from), &value).expect("put");
        writer.delete(key(from + 2)).expect("delete");
        values.insert(key(from), (value, Attributes::default()));
        values.remove(&key(from + 2));
        let seqno = writer.commit().expect("commit");
        self.states.insert(seqno, values);
    }

    /// Reopens the store after a power loss or, if `restores` is set, from a copy of the second
    /// newest checkpoint.
    fn restart(&mut self, restores: bool) {
        self.snapshots.clear();
        self.vfs =
            self.vfs.crash(if restores { &CrashPlan::KEEP_ALL } else { &CrashPlan::LOSE_ALL });
        self.db = None;
        self.runtime.sleep_us(5_000_000);
        self.options = self.options.clone().vfs(Arc::new(self.vfs.clone()));
        if restores {
            self.dir = self.dir.with_added_extension("restored");
            let backup = &self.copies[self.copies.len() - 2];
            let backup = self.options.clone().open_read_only(backup).expect("open");
            backup.checkpoint(&self.dir).expect("restore");
        }
        self.db = Some(self.options.clone().open(&self.dir).expect("open"));
        let last = self.db().stats().last_seqno;
        self.states.retain(|seqno, _| *seqno <= last);
    }

    fn checkpoint(&mut self) {
        self.copies.push(format!("copy{}", self.copies.len()).into());
        self.db().checkpoint(&self.copies[self.copies.len() - 1]).expect("checkpoint");
    }

    /// Runs one random operation. `may_restore` must be set only while all checkpoints belong to
    /// the model's history.
    fn step(&mut self, may_restore: &mut bool) {
        self.runtime.sleep_us(100_000);
        let (number, more) = (self.rng.below(KEYS), 1 + self.rng.below(8));
        match self.rng.below(200) {
            0..6 => self.db().flush().expect("flush"),
            6 => self.db().compact(key(number)..key(number + 3 * more)).expect("compact"),
            7..10 => self.runtime.run_until_idle(),
            // This also reclaims garbage, as an idle store does.
            10..12 => self.db().wait_for_compactions().expect("compactions"),
            12..14 => self.checkpoint(),
            14..16 => self.ingest(number),
            16..19 => self.snapshots.push(self.db().snapshot()),
            19..21 => self.snapshots.clear(),
            21 => self.restart(std::mem::take(may_restore) && self.copies.len() > 1),
            22..32 => self.delete_range(number, number + more),
            32..38 => self.put(number, Attributes::expiring(self.runtime.now_ms() + 3000 * more)),
            38..65 => self.write(|batch, values| {
                batch.delete(key(number));
                values.remove(&key(number));
            }),
            65..70 => self.delete_narrow_range(number),
            70..75 => {
                self.write_after_marker(number, more % 2 == 0);
            }
            _ => self.put(number, Attributes::default()),
        }
    }

    fn rewind(&self, range: KeyInterval, upto: (SeqNo, SeqNo), copies: &[PathBuf]) -> RewindOutput {
        self.run(
            &RewindQuery {
                range,
                upto,
                delete_end: None,
                now_ms: self.db().now_ms(),
                checkpoint: None,
            },
            copies,
        )
    }

    fn run(&self, query: &RewindQuery, copies: &[PathBuf]) -> RewindOutput {
        let take = |dir: &PathBuf| StoreView::take(&self.vfs, dir).expect("a view");
        let (view, copies) = (take(&self.dir), copies.iter().map(take).collect::<Vec<_>>());
        let past = WalHistory::of(&self.vfs, &view).expect("the past");
        let mut output = RewindOutput::default();
        let rewound =
            rewind::<Error>(&self.vfs, (&view, &past), &copies, query, &|_| true, &mut |item| {
                match item {
                    RewindItem::Change(key, value) => {
                        output.changes.insert(key.to_vec(), value.map(|it| (it.0.to_vec(), it.1)));
                    }
                    RewindItem::UnknownKey(key, ..) => drop(output.unknown.insert(key.to_vec())),
                    RewindItem::UnknownRange(from, to, _) => {
                        output.ranges.push((from.into(), to.into()))
                    }
                    _ => {}
                }
                Ok(())
            });
        RewindOutput { totals: rewound.expect("a rewind").totals, ..output }
    }

    /// Checks a rewind against every state in the interval `upto`. Returns how many keys differ
    /// between the start of the interval and now, and how many of those the rewind recovered.
    fn check(&self, range: &KeyInterval, upto: (SeqNo, SeqNo), copies: &[PathBuf]) -> [usize; 2] {
        let output = self.rewind(range.clone(), upto, copies);
        let went_back = self.lookalikes.contains(&upto.0) && output.totals.seq_max < upto.0;
        let upto = if went_back { (output.totals.seq, output.totals.seq_max) } else { upto };
        let now_ms = self.db().now_ms();
        let read = |value: Option<&(Vec<u8>, Attributes)>| {
            value.filter(|(_, attributes)| !attributes.is_expired(now_ms)).cloned()
        };

        let first = *self.states.range(..=upto.0).next_back().expect("a state").0;
        let mut counts = [0, 0];
        for key in (0..KEYS + 2).map(key).filter(|key| range.contains(key)) {
            let now = self.db().get(&key).map(|it| it.map(|it| (it.to_vec(), it.attributes())));
            let change = output.changes.get(&key);
            let after =
                change.map_or_else(|| now.as_ref().ok().cloned(), |it| Some(read(it.as_ref())));

            let is_in =
                |(from, to): &(Vec<u8>, Vec<u8>)| *from <= key && (to.is_empty() || key < *to);
            let may_be_gone = !matches!(now, Ok(Some(_))) && output.ranges.iter().any(is_in);
            let is_excused = output.unknown.contains(&key) || change.is_none() && may_be_gone;

            for (seqno, values) in self.states.range(first..=upto.1) {
                let then = Some(read(values.get(&key)));
                let name = key.escape_ascii();
                assert!(
                    is_excused || after == then,
                    "{name} at {seqno} of {upto:?}: {after:?} {then:?}"
                );
            }

            let differs = now.ok() != Some(read(self.states[&first].get(&key)));
            counts[0] += usize::from(differs);
            counts[1] += usize::from(differs && !is_excused);
        }
        counts
    }

    /// Writes a checkpoint of the state at `at`, and compares it with that state. Returns the number of keys
    /// that have changed since, and that the copy has right.
    fn check_past_copy(&self, at: SeqNo, target: &Path, copies: &[PathBuf]) -> usize {
        let take = |dir: &PathBuf| StoreView::take(&self.vfs, dir).expect("a view");
        let copies: Vec<_> = copies.iter().map(take).collect();
        let store = PinnedStore::open(&self.options, &self.dir).expect("a store");
        let mut unknown = Vec::new();
        let made = store.checkpoint_at::<Error>(target, (at, at), &copies, &mut |item| {
            match item {
                RewindItem::UnknownKey(key, ..) => unknown.push(KeyInterval::key(key)),
                RewindItem::UnknownRange(from, to, _) => {
                    let to = (!to.is_empty()).then(|| to.to_vec());
                    unknown.push(KeyInterval { from: Some(from.to_vec()), to });
                }
                _ => {}
            }
            Ok(())
        });
        let (_, totals) = made.expect("a checkpoint");
        let went_back = self.lookalikes.contains(&at) && totals.seq_max < at;
        let at = if went_back { totals.seq } else { at };
        assert!((totals.seq..=totals.seq_max).contains(&at), "{at}: {totals:?}");

        let copy = self.options.clone().open_read_only(target).expect("a copy");
        let (_, then) = self.states.range(..=at).next_back().expect("a state");
        let (_, now) = self.last();
        let mut count = 0;
        for key in (0..KEYS + 2).map(key) {
            let found = copy.get(&key).expect("a read").map(|it| (it.to_vec(), it.attributes()));
            let expected = then.get(&key).filter(|it| !it.1.is_expired(copy.now_ms()));
            let is_listed = unknown.iter().any(|it| it.contains(&key));
            let is_right = found.as_ref() == expected;
            let name = key.escape_ascii();
            assert!(is_right || (found.is_none() && is_listed), "{name} at {at}: {found:?}");
            count += usize::from(is_right && !is_listed && then.get(&key) != now.get(&key));
        }
        count
    }

    fn names(&self, end: &str) -> Vec<PathBuf> {
        let names = self.vfs.list(&self.dir).expect("names").into_iter();
        names.filter(|name| name.ends_with(end)).map(|name| Path::join(&self.dir, name)).collect()
    }
}

fn all_keys() -> KeyInterval {
    KeyInterval::prefix(b"k")
}

/// Runs random histories with everything that drops versions or makes them ambiguous: snapshots,
/// expiry, ingests, power losses, restores, and checkpoints of abandoned histories. The rewind
/// never reports a wrong value. With more retained WALs and checkpoints, it recovers more keys.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "full tier")]
fn every_key_is_rewound_correctly_or_listed_as_unknown() {
    let seeds = std::env::var("REWIND_SEEDS").map_or(18, |it| it.parse().expect("a number"));
    // Indexed by the retained WALs (none, a few, all), and then by the use of checkpoints (without,
    // with).
    let mut counts = [[[0, 0]; 2]; 3];

    for seed in 0..seeds {
        println!("seed {seed}");
        let (kept, strategy) = (seed as usize % 3, STRATEGIES[seed as usize / 3 % 3]);
        let mut store = ModelledStore::new(seed, strategy, [0, 10 << 10, 1 << 20][kept]);
        let mut may_restore = true;
        for _ in 0..4 {
            for _ in 0..90 {
                store.step(&mut may_restore);
            }

            let last = store.last().0.0;
            for round in 0..6 {
                let at = last - store.rng.below(last.min([20, 80, 400][round % 3]) + 1);
                let unsure = if round == 4 { store.rng.below(9) } else { 0 };
                let range = if round == 3 { KeyInterval::prefix(b"k1") } else { all_keys() };
                for (with, copies) in [&[][..], &store.copies].into_iter().enumerate() {
                    let found = store.check(&range, (SeqNo(at), SeqNo(at + unsure)), copies);
                    for (count, more) in counts[kept][with].iter_mut().zip(found) {
                        *count += more;
                    }
                }
            }
        }
    }

    let percent = counts.map(|it| it.map(|[differ, known]| known * 100 / differ));
    println!("{percent:?}");
    assert!(percent[0][0] >= 25 && percent[1][0] >= 35 && percent[2][0] >= 50, "{percent:?}");
    assert!(percent[0][1] > percent[0][0], "{percent:?}");
}

/// The copies of the past join the checkpoints, so none of them may pass for a true state of the store.
#[test]
fn a_checkpoint_of_the_past_has_that_state_or_lists_the_keys_that_it_lacks() {
    let mut restored_count = 0;
    for seed in chosen_seeds("BEACH_PAST", 0..by_tier(3, 90)) {
        println!("seed {seed}");
        let old_logs_size = [0, 10 << 10, 1 << 20][seed as usize % 3];
        let mut store = ModelledStore::new(seed, STRATEGIES[seed as usize / 3 % 3], old_logs_size);
        let mut past_copies = Vec::new();
        for round in 0..12 {
            for _ in 0..25 {
                store.step(&mut false);
            }
            store.db().sync().expect("sync");

            let earlier = store.states.keys().rev().take([10, 40, 400][round % 3]);
            let earlier: Vec<SeqNo> = earlier.copied().collect();
            let at = earlier[store.rng.below(earlier.len() as u64) as usize];
            let copies = [&store.copies[..], &past_copies].concat();
            let copies = if round % 2 == 0 { &[][..] } else { &copies };
            let target = PathBuf::from(format!("past{round}"));
            restored_count += store.check_past_copy(at, &target, copies);
            past_copies.push(target);
        }
    }
    assert!(restored_count >= 50, "{restored_count}");
}

/// Further writes, flushes and compactions follow each range delete. Its undo restores exactly the
/// deleted keys that have got no version of their own since. A later range delete gives them none.
#[test]
fn undoing_a_delete_leaves_later_writes_alone() {
    let mut restored_count = 0;
    for seed in chosen_seeds("BEACH_UNDO", 0..by_tier(12, 120)) {
        let mut store = ModelledStore::new(seed, STRATEGIES[seed as usize % 3], 1 << 20);
        for _ in 0..100 {
            store.step(&mut false);
        }
        let (before, mut expected) = store.last();
        store.delete_range(0, KEYS + 2);
        let delete_end = Some(store.last().0);

        for _ in 0..20 {
            let number = store.rng.below(KEYS);
            match store.rng.below(8) {
                0..3 => store.put(number, Attributes::default()),
                3 => store.write(|batch, values| {
                    batch.delete(key(number));
                    values.remove(&key(number));
                }),
                4 => {
                    store.delete_range(number, number + 3);
                    continue;
                }
                5 => {
                    store.db().compact_all().expect("compact");
                    continue;
                }
                _ => {
                    store.db().flush().expect("flush");
                    continue;
                }
            }
            expected.remove(&key(number));
        }

        store.db().sync().expect("sync");
        let now_ms = store.db().now_ms();
        expected.retain(|_, (_, attributes)| !attributes.is_expired(now_ms));
        let query = RewindQuery {
            range: all_keys(),
            upto: (before, before),
            delete_end,
            now_ms,
            checkpoint: None,
        };
        let output = store.run(&query, &[]);
        restored_count += expected.len();
        let expected = expected.into_iter().map(|(key, value)| (key, Some(value))).collect();
        assert_eq!(output.changes, expected, "seed {seed}");
        assert!(output.unknown.is_empty() && output.ranges.is_empty(), "seed {seed}");
    }
    assert!(restored_count > 0);
}

/// Random operations follow each marked write, and may flush or compact it, or drop its WAL.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_rewind_to_a_marker_gives_the_state_before_its_batch() {
    let mut recovered_count = 0;
    for seed in chosen_seeds("BEACH_MARKERS", 0..by_tier(6, 200)) {
        println!("seed {seed}");
        let mut store = ModelledStore::new(seed, STRATEGIES[seed as usize % 3], (seed % 2) << 20);
        for round in 0..10 {
            let number = store.rng.below(KEYS);
            store.put(number, Attributes::default());
            let marker = store.write_after_marker(number, round % 2 == 0);
            store.db().sync().expect("sync");
            for _ in 0..store.rng.below(40) {
                store.step(&mut false);
            }

            let first_key = KeyInterval::key(&key(number));
            recovered_count += store.check(&first_key, (marker, marker), &[])[1];
            store.check(&all_keys(), (marker, marker), &store.copies);
        }
    }
    assert!(recovered_count >= 40, "{recovered_count}");
}

/// A delete of one key follows each wide delete, and a snapshot between them makes the flush keep the
/// piece that it cuts out. Random operations then drop the other pieces, or the WAL.
#[test]
#[cfg_attr(not(feature = "full-tests"), ignore = "slow")]
fn a_rewind_to_a_real_range_delete_gives_the_state_after_it() {
    let mut recovered_count = 0;
    for seed in chosen_seeds("BEACH_MARKERS", 0..by_tier(4, 100)) {
        println!("seed {seed}");
        let mut store = ModelledStore::new(seed, STRATEGIES[seed as usize % 3], (seed % 2) << 20);
        for _ in 0..8 {
            let number = 1 + store.rng.below(KEYS - 2);
            store.put(number, Attributes::default());
            store.delete_range(number - 1, number + 2);
            let wide = store.last().0;
            store.snapshots.push(store.db().snapshot());
            store.put(number, Attributes::default());
            store.delete_narrow_range(number);
            let narrow = store.last().0;
            store.put(number + 1, Attributes::default());
            store.db().sync().expect("sync");
            for _ in 0..store.rng.below(60) {
                store.step(&mut false);
            }

            for at in [wide, narrow] {
                store.check(&KeyInterval::key(&key(number)), (at, at), &[]);
                recovered_count += store.check(&all_keys(), (at, at), &store.copies)[1];
            }
        }
    }
    assert!(recovered_count >= 100, "{recovered_count}");
}

/// An SSTable has no end that is longer than a key, so it stores this marker with another end.
#[test]
fn the_marker_of_a_longest_key_is_found_without_its_wal() {
    let mut store = ModelledStore::new(1, Strategy::Hybrid, 0);
    let longest = vec![b'k'; beachdb::KEY_SIZE_MAX];
    store.db().put(&longest, "old").expect("put");
    store.db().flush().expect("flush");
    store.write(|batch, _| {
        batch.delete_range(longest.clone()..=longest.clone()).delete(&longest);
    });
    store.db().flush().expect("flush");

    let output = store.rewind(all_keys(), (SeqNo(2), SeqNo(2)), &[]);
    assert_eq!((output.totals.seq_max, output.totals.puts), (SeqNo(1), 1));
}

/// The retained WALs have every operation, so compactions lose no history.
#[test]
fn with_all_wals_everything_is_known() {
    let mut store = ModelledStore::new(1, Strategy::Hybrid, 1 << 20);
    for round in 0..200 {
        let number = store.rng.below(KEYS);
        match round % 9 {
            0 => store.delete_range(number, number + 9),
            _ => store.put(number, Attributes::default()),
        }
        store.runtime.run_until_idle();
    }
    store.db().compact(key(0)..key(KEYS)).expect("compact");
    for at in (0..200).step_by(7).map(SeqNo) {
        let totals = store.rewind(all_keys(), (at, at), &[]).totals;
        assert_eq!((totals.unknown, totals.unknown_ranges), (0, 0), "{at}");
        assert!(store.check(&all_keys(), (at, at), &[])[1] > 0);
    }
}

/// A flush drops the value of the target time, and its SSTable is compacted with newer ones. The
/// rewind must not return the older value from a deeper level.
#[test]
fn a_dropped_version_stays_unknown_after_its_table_is_compacted() {
    let mut store = ModelledStore::new(1, Strategy::SizeTiered, 0);
    for number in 0..KEYS {
        store.put(number, Attributes::default());
    }
    store.db().erase_history().expect("compact");
    store.put(5, Attributes::default());
    let at = store.last().0;
    for _ in 0..4 {
        store.put(5, Attributes::default());
        store.db().flush().expect("flush");
    }
    store.db().wait_for_compactions().expect("merge");
    let newer = store.db().tables().iter().filter(|(_, table)| table.min_seqno > at).count();
    assert_eq!((newer, store.check(&all_keys(), (at, at), &[])), (1, [1, 0]));
}

/// The job rewrites only the old SSTable, and drops the values that a newer SSTable hides.
#[test]
fn a_version_that_a_reclaiming_job_dropped_is_unknown() {
    let mut store = ModelledStore::new(1, Strategy::Leveled, 0);
    for number in 0..KEYS {
        store.put(number, Attributes::default());
    }
    store.db().erase_history().expect("compact");
    let at = store.last().0;
    for number in (0..KEYS).step_by(2) {
        store.put(number, Attributes::default());
    }
    store.db().flush().expect("flush");
    assert_eq!(store.check(&all_keys(), (at, at), &[]), [20, 20]);

    store.db().wait_for_compactions().expect("compactions");

    let [differing, recovered] = store.check(&all_keys(), (at, at), &[]);
    assert!(recovered < differing, "no version was dropped");
}

/// One byte of an SSTable or a retained WAL is corrupt, in the store and in the checkpoints that
/// share the file.
#[test]
fn corruption_makes_keys_unknown_and_none_wrong() {
    let mut corrupt = 0;
    for seed in 0..by_tier(2, 20) {
        let mut store = ModelledStore::new(seed, Strategy::Hybrid, 20 << 10);
        for _ in 0..150 {
            store.step(&mut false);
        }
        let files = store.names(if seed % 2 == 0 { ".sst" } else { ".wal.old" });
        let (file, place) = (store.rng.one_of(&files), store.rng.below(400) as usize);
        let flip = |bytes: &mut Vec<u8>| {
            let place = place / [6, 1][seed as usize % 2] % bytes.len();
            bytes[place] ^= 0x55;
        };
        store.vfs.corrupt(file, flip).expect("damage");
        for at in (0..store.last().0.0).step_by(13).map(SeqNo) {
            store.check(&all_keys(), (at, at), &store.copies);
            corrupt += store.rewind(all_keys(), (at, at), &[]).totals.corrupt;
        }
    }
    assert!(corrupt > by_tier(0, 50), "{corrupt}");
}

/// FIFO compaction removes values without any operation. The rewind must not conclude that they
/// never existed.
#[test]
fn tables_that_were_dropped_for_their_age_are_not_forgotten() {
    let mut store = ModelledStore::new(1, Strategy::Fifo { size_max: 1000 }, 0);
    for number in 0..KEYS {
        store.put(number, Attributes::default());
        store.db().flush().expect("flush");
        store.runtime.run_until_idle();
    }
    assert_eq!(store.db().get(key(0)).expect("get"), None);
    assert_eq!(
        store.check(&all_keys(), (SeqNo(2), SeqNo(2)), &[])[0],
        2 + store.db().iter().count()
    );
}

/// No WAL is retained. The SSTables suffice until a compaction has applied the range delete. After
/// that, a checkpoint supplies the values, even one that was made after the target time.
#[test]
fn a_deleted_range_comes_back_from_tables_or_from_a_checkpoint() {
    let mut store = ModelledStore::new(1, Strategy::Hybrid, 0);
    for number in 0..2 * KEYS {
        store.put(number % KEYS, Attributes::default());
    }
    store.db().erase_history().expect("compact");
    let at = store.last().0;
    store.put(3, Attributes::default());
    store.put(KEYS, Attributes::default());
    store.checkpoint();
    store.delete_range(10, 30);
    store.db().flush().expect("flush");
    let sums = |store: &ModelledStore, copies: &[PathBuf]| {
        store.check(&all_keys(), (at, at), copies);
        let totals = store.rewind(all_keys(), (at, at), copies).totals;
        [totals.puts, totals.deletes, totals.unchanged, totals.unknown, totals.unknown_ranges]
    };
    assert_eq!(sums(&store, &[]), [21, 1, 19, 0, 0]);
    store.db().erase_history().expect("compact");
    // The manifests that recorded the range delete are gone, but the checkpoint is still
    // recognised.
    assert_eq!(sums(&store, &[]), [0, 0, 19, 2, 1]);
    assert_eq!(sums(&store, &store.copies), [21, 1, 19, 0, 0]);
}
