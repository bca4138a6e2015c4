//! Checks the reads of keyspace handles and of [`Readable`] against a snapshot's known content.

use super::oracle::{Pairs, Violation, ensure, expect_ok};
use super::write_routes::open_handle;
use crate::{Db, Keyspace, Snapshot, Value};

type Pair = (Vec<u8>, Vec<u8>);

/// Reads one keyspace of `snapshot`, which belongs to `db` and holds `content`. To keep the check
/// cheap, `route` selects the keyspace and a single kind of scan.
pub(super) fn check(
    db: &Db,
    snapshot: &Snapshot,
    content: &Pairs,
    route: u64,
) -> Result<(), Violation> {
    let chosen = content.keys().nth((route >> 8) as usize % content.len().max(1));
    let keyspace = chosen.map_or(Keyspace::DEFAULT, |key| Keyspace::split(key).0);
    let Some(handle) = expect_ok("opening a keyspace", open_handle(db, keyspace))? else {
        return Ok(());
    };

    let due = content.iter().filter_map(|(key, value)| {
        let (owner, key) = Keyspace::split(key);
        (owner == keyspace).then(|| (key.to_vec(), value.clone()))
    });
    let due: Vec<Pair> = due.collect();
    let (lower, upper) = due.split_at(due.len() / 2);
    let view = handle.at(snapshot);

    same_pair("a handle's `first`", view.first(), due.first())?;
    same_pair("a handle's `last`", view.last(), due.last())?;
    same_pair("`Iter::last`", snapshot.prefix(keyspace).last().transpose(), due.last())?;

    let Some((middle, value)) = upper.first() else {
        return same("a handle's `is_empty`", view.is_empty(), true);
    };
    let found = view.get(middle).map(|found| found.as_deref() == Some(&value[..]));
    same("a handle's `get`", found, true)?;
    match route % 5 {
        0 => same("a handle's `len`", view.len(), due.len()),
        1 => same("`Iter::try_count`", snapshot.prefix(keyspace).try_count(), due.len()),
        2 => {
            let keys = view.keys().map(|key| key.map(Vec::<u8>::from)).collect();
            let due_keys: Vec<Vec<u8>> = due.iter().map(|(key, _)| key.clone()).collect();
            same("a handle's `keys`", keys, due_keys)
        }
        3 => {
            let pairs = view.range(..middle).map(|pair| pair.map(copied)).collect();
            same("a handle's `range` with an end", pairs, lower.to_vec())
        }
        _ => {
            let pairs = view.range(middle..).map(|pair| pair.map(copied)).collect();
            same("a handle's `range` with a start", pairs, upper.to_vec())
        }
    }
}

fn copied<K: Into<Vec<u8>>>((key, value): (K, Value)) -> Pair {
    (key.into(), value.to_vec())
}

fn same_pair<K: Into<Vec<u8>>>(
    what: &str,
    found: crate::Result<Option<(K, Value)>>,
    due: Option<&Pair>,
) -> Result<(), Violation> {
    same(what, found.map(|pair| pair.map(copied)), due.cloned())
}

fn same<T: PartialEq>(what: &str, found: crate::Result<T>, due: T) -> Result<(), Violation> {
    let is_same = expect_ok(what, found)? == due;
    ensure(is_same, format_args!("{what} to agree with the model"), "a different result")
}
