//! The practice store's initial content: a bottom level, SSTables above it, and a half-full
//! memtable.

use super::ENTRIES;
use crate::{Db, Result};

const BOTTOM: &str = "apple=120 banana=48 cherry=95 date=30 fig=12 grape=64 kiwi=27 mango=18 melon=9 orange=80 \
    papaya=6 peach=33 pear=51 plum=72 quince=4";

/// The writes that follow those in `BOTTOM`, in order. A key without a value is a delete.
const LATER: &str = "banana=45 melon=8 grape=60 peach apple=116 fig=9 orange=77 pear=50 kiwi=31 date plum=70 lemon=25 \
    cherry=91 mango=17";

/// The number of L0 SSTables that the writes in `LATER` fill.
const TABLES: usize = 3;

/// Returns all writes, in order, for a store with this many SSTables above the bottom level.
pub(super) fn writes(tables: usize) -> impl Iterator<Item = (&'static str, Option<&'static str>)> {
    let left_out = TABLES.saturating_sub(tables) * ENTRIES as usize;
    BOTTOM.split(' ').chain(LATER.split(' ').skip(left_out)).map(|word| {
        match word.split_once('=') {
            Some((key, value)) => (key, Some(value)),
            None => (word, None),
        }
    })
}

pub(super) fn populate(db: &Db, tables: usize) -> Result<()> {
    let all: Vec<_> = writes(tables).collect();
    let (bottom, later) = all.split_at(BOTTOM.split(' ').count());
    // Flush two SSTables, because a compaction would move a single SSTable instead of rewriting it.
    for part in 0..2 {
        write(db, bottom.iter().skip(part).step_by(2))?;
        db.flush()?;
    }
    db.compact::<&[u8], _>(..)?;
    for table in later.chunks(ENTRIES as usize) {
        write(db, table.iter())?;
        if table.len() == ENTRIES as usize {
            db.flush()?;
        }
    }
    Ok(())
}

fn write<'w>(
    db: &Db,
    writes: impl Iterator<Item = &'w (&'static str, Option<&'static str>)>,
) -> Result<()> {
    for (key, value) in writes {
        match value {
            Some(value) => db.put(key, value)?,
            None => db.delete(key)?,
        };
    }
    Ok(())
}
