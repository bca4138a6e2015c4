//! Checks the reads that replay only part of the WAL against a store's known content.

use std::path::Path;

use super::oracle::{Pairs, Violation, ensure, expect_ok};
use crate::{Keyspace, Listing, Options, ReadPlan};

/// Opens the store in `dir` for a get and for short listings in each keyspace, and compares the
/// results with `content`. `route` selects the keys and the lengths.
pub(super) fn check(
    options: &Options,
    dir: &Path,
    content: &Pairs,
    route: u64,
) -> Result<(), Violation> {
    let read = expect_ok("opening for no read", options.open_for(dir, "", ReadPlan::default()))?;
    let names = expect_ok("listing the names of keyspaces", read.keyspace_names())?;
    for (keyspace, name) in &names {
        check_keyspace(options, dir, name, *keyspace, content, route)?;
    }
    Ok(())
}

fn check_keyspace(
    options: &Options,
    dir: &Path,
    name: &str,
    keyspace: Keyspace,
    content: &Pairs,
    route: u64,
) -> Result<(), Violation> {
    let mut pairs: Vec<(&[u8], &[u8])> = Vec::new();
    for (stored, value) in content {
        let (owner, key) = Keyspace::split(stored);
        if owner == keyspace {
            pairs.push((key, value));
        }
    }

    let (lower, upper) = pairs.split_at((route >> 8) as usize % pairs.len().max(1));
    let Some(&(middle, value)) = upper.first() else { return Ok(()) };
    let count = 1 + route as usize % 3;
    let listings = [
        (Listing { from: middle, to: None, count, is_reverse: false }, upper.to_vec()),
        (
            Listing { from: b"", to: Some(middle), count, is_reverse: true },
            lower.iter().rev().copied().collect(),
        ),
    ];

    for (listing, due) in listings {
        let plan = ReadPlan { keys: &[middle], listing: Some(listing) };
        let read = expect_ok("opening for a listing", options.open_for(dir, name, plan))?;
        let found = expect_ok("a planned get", read.get(keyspace, middle))?;
        ensure(
            found.as_deref() == Some(value),
            "a planned get to agree with the model",
            "another value",
        )?;

        let mut found = Vec::new();
        let listed = read.list(|pair| {
            found.push((pair.key().to_vec(), pair.value().to_vec()));
            Ok(true)
        });
        expect_ok("a planned listing", listed)?;
        let is_same =
            found.iter().map(|(key, value)| (&key[..], &value[..])).eq(due.into_iter().take(count));
        let side = if listing.is_reverse { "before" } else { "from" };
        let key = middle.escape_ascii();
        let expected = format_args!("the model's {count} pairs {side} {key} in a planned listing");
        ensure(is_same, expected, "other pairs")?;
    }
    Ok(())
}
