//! Generates and runs histories whose keys and bounds are empty, have about the largest size, or
//! consist of the bytes `00` or `ff`.

use std::sync::Arc;

use beachdb::runtime::inline::InlineRuntime;
use beachdb::vfs::sim::SimVfs;
use beachdb::{ChangePosition, Db, Durability, Error, KEY_SIZE_MAX, StoredKey};

use crate::stores::history::{
    Content, DIR, Dice, HistoryRunner, HistoryStep, KeyChange, TINY, TestCase, Thresholds,
    content_of, key_bytes, open_monitored, tiny,
};
use crate::support::{by_tier, chosen_seeds};

/// In the notation of histories, these texts select the default keyspace and the first named one.
const KEYSPACES: [&str; 2] = ["", "\u{100}"];

/// Returns a few bounds in one keyspace, in ascending order. Some are too long for a key.
fn bounds(dice: &mut Dice, keyspace: &str) -> Vec<String> {
    let mut bounds = vec![keyspace.to_owned(), format!("{keyspace}\0"), format!("{keyspace}k")];
    for _ in 0..2 {
        // The stored form of a key may have a prefix, which counts towards the limit.
        let first = dice.one_of(&["\0\0", "kk", "k\u{ff}", "\u{ff}\u{fe}", "\u{ff}\u{ff}"]);
        let start = format!("{keyspace}{first}");
        let room = KEY_SIZE_MAX - key_bytes(&start).len();
        let filler = dice.one_of(&["\0", "k", "\u{ff}"]);

        let longest = format!("{start}{}", filler.repeat(room));
        bounds.push(format!("{start}{}", filler.repeat(room - 1)));
        bounds.push(format!("{longest}\0"));
        bounds.push(format!("{longest}{}", filler.repeat(dice.one_of(&[1, 5000]))));
        bounds.push(longest);
    }
    bounds.push(format!("{keyspace}\u{ff}\u{ff}"));
    bounds.sort_by_key(|bound| key_bytes(bound));
    bounds.dedup();
    bounds
}

fn is_key(bound: &str) -> bool {
    key_bytes(bound).len() <= KEY_SIZE_MAX
}

fn change(dice: &mut Dice, bounds: &[String]) -> KeyChange {
    let keys: Vec<usize> = (0..bounds.len()).filter(|index| is_key(&bounds[*index])).collect();
    let index = dice.one_of(&keys);
    let later = &bounds[index + 1..];
    match dice.below(8) {
        0 => KeyChange::new(&bounds[index], None),
        1..4 if !later.is_empty() => {
            let end = &later[dice.below(later.len() as u64) as usize];
            KeyChange::delete_range(&bounds[index], end)
        }
        _ => KeyChange::new(&bounds[index], Some(dice.one_of(&[0, 40]))),
    }
}

fn step(dice: &mut Dice, bounds: &[String]) -> HistoryStep {
    let bound = |dice: &mut Dice| bounds[dice.below(bounds.len() as u64) as usize].clone();
    match dice.below(24) {
        0..3 => HistoryStep::Flush,
        3 => HistoryStep::Background,
        4 => HistoryStep::Compact { from: Some(bound(dice)), to: Some(bound(dice)) },
        5 => HistoryStep::Snapshot,
        6 => HistoryStep::Release,
        7 => dice.one_of(&[HistoryStep::Reopen, HistoryStep::Drop, HistoryStep::Kill]),
        8 => dice.one_of(&[HistoryStep::Checkpoint, HistoryStep::Inspect, HistoryStep::Refresh]),
        9 => HistoryStep::Ingest { changes: vec![change(dice, bounds)], meanwhile: Vec::new() },
        _ => {
            let changes = (0..1 + dice.below(3)).map(|_| change(dice, bounds)).collect();
            HistoryStep::Write { changes, sync: true }
        }
    }
}

/// A copy of the store that only the change feed writes to.
struct Replica {
    db: Db,
    position: Option<ChangePosition>,
}

impl Replica {
    fn empty() -> Replica {
        let db = tiny(SimVfs::new(), &InlineRuntime::new(1)).memtable_size(1 << 30).open(DIR);
        Replica { db: db.expect("a store"), position: None }
    }

    /// Applies the new changes. A consumer that has to resync begins again with an empty store.
    fn catch_up(&mut self, source: &Db) {
        match self.apply_changes(source) {
            Err(Error::BeginAgain { .. }) => {
                *self = Replica::empty();
                self.apply_changes(source).expect("a resync");
            }
            result => result.expect("the changes"),
        }
    }

    fn apply_changes(&mut self, source: &Db) -> beachdb::Result<()> {
        let mut changes = match self.position {
            Some(position) => source.changes_since(position)?,
            None => source.changes()?,
        };
        for change in &mut changes {
            self.db.write(change?.batch, Durability::Buffered)?;
        }
        self.position = changes.reached();
        Ok(())
    }
}

/// The disk with the store of a finished history, and the content of that store.
pub(crate) struct ExtremeStore {
    pub(crate) disk: SimVfs,
    pub(crate) content: Content,
}

/// A write that begins with a bound that is too long must fail, and leave nothing behind.
fn assert_refusals(player: &HistoryRunner, bounds: &[String]) {
    let db = player.db().expect("open");
    for bound in bounds.iter().filter(|bound| !is_key(bound)) {
        let key = StoredKey::from_stored(key_bytes(bound));
        for result in
            [db.put(&key, "value"), db.delete(&key), db.delete_range(key.clone()..=key.clone())]
        {
            let is_refused = matches!(result, Err(Error::InvalidArgument(_)));
            // A range of bounds that are both too long may also count as empty.
            assert!(is_refused || result.is_ok_and(|seqno| seqno == db.snapshot().seqno()));
        }
    }
}

/// A generated history, and the bounds that it chooses from.
pub(crate) struct ExtremeHistory {
    pub(crate) case: TestCase,
    bounds: Vec<String>,
}

pub(crate) fn generate(seed: u64) -> ExtremeHistory {
    let dice = &mut Dice::new(seed, 0);
    let bounds = KEYSPACES.map(|keyspace| bounds(dice, keyspace));
    let memtable_size = dice.one_of(&[200 << 10, 8 << 20]);
    let table_size = dice.one_of(&[1, 32 << 20]);
    let strategy = dice.below(3) as u8;
    let shape = Thresholds { strategy, memtable_size, table_size, manifest_size: 1 << 20, ..TINY };

    let mut steps = Vec::new();
    for _ in 0..40 {
        let keyspace = dice.below(2) as usize;
        steps.push(step(dice, &bounds[keyspace]));
    }
    ExtremeHistory { case: TestCase { seed, shape, steps }, bounds: bounds.concat() }
}

/// Runs a history beside a consumer of the change feed, and compares both stores with the model.
pub(crate) fn run_history(seed: u64) -> ExtremeStore {
    let ExtremeHistory { case, bounds } = generate(seed);
    let (mut player, _) = open_monitored(&case);
    let mut replica = Replica::empty();

    for (index, step) in case.steps.iter().enumerate() {
        let result = player.step(step).and_then(|()| player.check(&mut |_, _| ()));
        if let Err(broken) = result {
            panic!("seed {seed}, step {index}: {:.300} / {:.300}", broken.expected, broken.found);
        }
        replica.catch_up(player.db().expect("open"));
    }
    assert_refusals(&player, &bounds);

    let db = player.db().expect("open");
    replica.db.flush().expect("a flush of the replica");
    assert!(content_of(&replica.db) == content_of(db), "seed {seed}: the replica differs");
    ExtremeStore { disk: player.vfs.kill(), content: content_of(db) }
}
