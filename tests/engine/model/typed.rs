//! Compares a typed keyspace and an append log with sorted maps, across power failures.
//!
//! These calls have no step in a history, because the store chooses their stored keys.

use std::collections::BTreeMap;
use std::path::Path;
use std::pin::pin;
use std::task::{Context, Poll, Waker};

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::{CrashPlan, SimVfs};
use beachdb::{Db, Durability, KeyspaceHandle, Readable, Result, TypedKeyspace, WriteBatch};

use crate::stores::history::{DIR, Dice, tiny};
use crate::support::by_tier;

type ReadingKey = (String, i64);
type Readings = BTreeMap<ReadingKey, u64>;

/// The content of both keyspaces.
#[derive(Clone, Debug, Default, PartialEq)]
struct Model {
    readings: Readings,
    wal: BTreeMap<Vec<u8>, Vec<u8>>,
}

struct Store {
    db: Db,
    runtime: InlineRuntime,
    readings: TypedKeyspace<ReadingKey, u64>,
    wal: KeyspaceHandle,
}

/// The names are prefixes of each other, and the numbers have encodings of different sizes.
fn random_key(dice: &mut Dice) -> ReadingKey {
    let name = dice.one_of(&["", "a", "a\0", "ab"]);
    (name.to_owned(), dice.one_of(&[i64::MIN, -256, -1, 0, 255, 256, i64::MAX]))
}

impl Store {
    fn open(disk: &SimVfs, seed: u64) -> Result<Store> {
        let runtime = InlineRuntime::new(seed);
        let db = tiny(disk.clone(), &runtime).open(Path::new(DIR))?;
        let readings = db.open_keyspace("readings")?.typed::<ReadingKey, u64>();
        let wal = db.open_keyspace("log")?;
        Ok(Store { db, runtime, readings, wal })
    }

    fn content(&self) -> Result<Model> {
        let wal = self.wal.iter().map(|pair| pair.map(|(key, it)| (key.to_vec(), it.to_vec())));
        Ok(Model {
            readings: self.readings.iter().collect::<Result<_>>()?,
            wal: wal.collect::<Result<_>>()?,
        })
    }

    /// Makes one random write to the store and to `model`, and returns whether it is durable.
    /// `appended` counts the appends.
    fn write(&self, dice: &mut Dice, model: &mut Model, appended: &mut u64) -> Result<bool> {
        let Store { db, runtime, readings, wal } = self;
        let (key, other, value) = (random_key(dice), random_key(dice), dice.below(1000));
        let map = &mut model.readings;

        match dice.below(16) {
            0..=3 => {
                readings.put_buffered(&key, &value)?;
                map.insert(key, value);
                return Ok(false);
            }
            4 => {
                readings.delete_buffered(&key)?;
                map.remove(&key);
                return Ok(false);
            }
            5 => {
                readings.put(&key, &value)?;
                map.insert(key, value);
            }
            6 => {
                let future = pin!(readings.put_async(&key, &value));
                runtime.run_until_idle();
                let polled = future.poll(&mut Context::from_waker(Waker::noop()));
                assert!(matches!(polled, Poll::Ready(Ok(_))), "{polled:?}");
                map.insert(key, value);
            }
            7 => {
                let mut batch = WriteBatch::new();
                readings.within(&mut batch).delete(&other).put(&key, &value)?;
                db.write(batch, Durability::Sync)?;
                map.remove(&other);
                map.insert(key, value);
            }
            8 => db.transaction(|tx| -> Result<()> {
                let mut within = readings.within(tx);
                assert_eq!(within.pop_first()?, map.pop_first());
                within.put(&key, &value)?;
                map.insert(key, value);
                check_reads(&within, map, &other)
            })?,
            9 | 10 => {
                // Another key's value usually differs, so about half of the swaps fail.
                let old = map.get(dice.one_of(&[&key, &other])).copied();
                let is_old = map.get(&key) == old.as_ref();
                assert_eq!(readings.compare_and_swap(&key, old.as_ref(), Some(&value))?, is_old);
                map.extend(is_old.then_some((key, value)));
            }
            11 => assert_eq!(readings.pop_first()?, map.pop_first()),
            12 if value.is_multiple_of(2) => {
                readings.delete_prefix((key.0.as_str(),))?;
                map.retain(|(name, _), _| *name != key.0);
            }
            12 => {
                let range = key.clone()..=(key.0, i64::MAX);
                readings.delete_range(range.clone())?;
                map.retain(|key, _| !range.contains(key));
            }
            13 => {
                let popped = wal.pop_first()?.map(|(key, it)| (key.to_vec(), it.to_vec()));
                assert_eq!(popped, model.wal.pop_first());
            }
            _ => {
                *appended += 1;
                let key = wal.append("entry:", value.to_string())?.to_vec();
                assert_eq!(key, format!("entry:{appended:020}").into_bytes());
                model.wal.insert(key, value.to_string().into_bytes());
            }
        }
        Ok(true)
    }
}

/// Compares every kind of read with `map`. The reads that need a key use `key`.
fn check_reads<S: Readable>(
    readings: &TypedKeyspace<ReadingKey, u64, S>,
    map: &Readings,
    key: &ReadingKey,
) -> Result<()> {
    let pairs: Vec<(ReadingKey, u64)> = map.clone().into_iter().collect();
    assert_eq!(readings.get(key)?, map.get(key).copied());
    assert_eq!(readings.contains_key(key)?, map.contains_key(key));
    assert_eq!((readings.len()?, readings.is_empty()?), (map.len(), map.is_empty()));
    assert_eq!(readings.first()?.as_ref(), pairs.first());
    assert_eq!(readings.last()?.as_ref(), pairs.last());
    let keys: Vec<ReadingKey> = readings.keys().collect::<Result<_>>()?;
    assert!(keys.iter().eq(map.keys()), "{keys:?} in {map:?}");
    let below: Vec<(ReadingKey, u64)> = readings.range(..key).collect::<Result<_>>()?;
    assert_eq!(below, pairs[..pairs.partition_point(|(other, _)| other < key)]);
    let named: Vec<(ReadingKey, u64)> =
        readings.prefix((key.0.as_str(),)).collect::<Result<_>>()?;
    assert!(named.iter().eq(pairs.iter().filter(|pair| pair.0.0 == key.0)), "{named:?}");
    Ok(())
}

/// Random writes go to the store and to the maps, and reads must agree in the store, at an older
/// snapshot and in a transaction. After a power failure, the store must hold the state after the
/// last durable write or a later state.
#[test]
fn a_typed_keyspace_is_a_sorted_map_across_power_failures() -> Result<()> {
    let dice = &mut Dice::new(55, 0);
    let (mut disk, mut possible, mut appended) = (SimVfs::new(), vec![Model::default()], 0);
    for seed in 0..by_tier(16, 100) {
        let store = Store::open(&disk, seed)?;
        let mut model = store.content()?;
        assert!(possible.contains(&model), "{model:?} is none of {possible:?}");
        possible = vec![model.clone()];
        let (snapshot, at_snapshot) = (store.db.snapshot(), model.readings.clone());
        for _ in 0..1 + dice.below(20) {
            if store.write(dice, &mut model, &mut appended)? {
                possible.clear();
            }
            possible.push(model.clone());
            check_reads(&store.readings, &model.readings, &random_key(dice))?;
        }
        check_reads(&store.readings.at(&snapshot), &at_snapshot, &random_key(dice))?;
        disk = disk.crash(&CrashPlan::LOSE_ALL);
    }
    Ok(())
}
