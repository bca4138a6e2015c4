//! Finds the keys whose newest version may be lost, while an older one is left: it may have been overwritten or
//! deleted since, and shows again.

use std::collections::BTreeMap;

use super::RepairPlan;
use crate::error::{Error, Result};
use crate::format::keyspace::Keyspace;
use crate::format::state::State;
use crate::inspect::store::number_of;
use crate::inspect::versions::{KeyRange, KeyVersion, LastKey, Versions};
use crate::inspect::view::StoreTable;
use crate::types::{Level, SeqNo};

/// Keys of which a table may have lost versions.
#[derive(Debug)]
pub(super) struct LostKeys {
    /// The first and the last of them.
    first: Vec<u8>,
    last: Vec<u8>,
    /// No lost version is newer.
    newest: SeqNo,
    /// The level it was in: versions above are newer.
    level: Level,
}

impl LostKeys {
    /// Whether a newer version than this one may be lost.
    fn may_hide(&self, version: &KeyVersion<'_>) -> bool {
        let is_above = version.place.level() < Some(self.level);
        !is_above && version.seqno < self.newest
    }
}

impl RepairPlan {
    /// The keys that tables lost, as far as they are known, by their first key.
    pub(super) fn lost_keys(&self, state: Option<&State>) -> Vec<LostKeys> {
        let units = self.recipe.units.iter();
        let left = units.flat_map(|unit| unit.tables.iter().map(|it| (unit.level, &it.meta)));
        let tables = state.into_iter().flat_map(State::tables).chain(left);
        let tables: BTreeMap<_, _> = tables.map(|(level, it)| (it.number, (level, it))).collect();
        let mut lost = Vec::new();
        for loss in &self.losses {
            let table = tables.get(&number_of(&loss.path));
            let (Some((level, meta)), Some((first, last))) = (table, &loss.keys) else { continue };
            let first = match (first, loss.offset) {
                // The key itself is in the block before.
                (Some(first), Some(_)) => [first, &[0][..]].concat(),
                (Some(first), None) => first.clone(),
                (None, _) => meta.smallest.user.clone(),
            };
            let (last, newest, level) = (last.clone(), meta.max_seqno, *level);
            lost.push(LostKeys { first, last, newest, level });
        }
        lost.sort_by(|a, b| a.first.cmp(&b.first));
        lost
    }
}

/// Visits the value of each key in these tables that may have had a newer version in what is lost.
pub(super) fn find<E: From<Error>>(
    tables: Vec<StoreTable>,
    lost: &[LostKeys],
    visit: &mut dyn FnMut(&KeyVersion<'_>) -> Result<(), E>,
) -> Result<(), E> {
    let Some(first) = lost.first() else { return Ok(()) };
    let last = lost.iter().map(|lost| &lost.last).max();
    let to = last.map(|last| [last, &[0][..]].concat());
    let range = KeyRange { from: Some(first.first.clone()), to };
    let mut versions = Versions::of_tables(tables, range)?;
    let mut later = lost.iter().peekable();
    let mut around: Vec<&LostKeys> = Vec::new();
    let mut key = LastKey::default();
    while let Some(version) = versions.next()? {
        if !key.move_to(version.key) {
            continue;
        }
        while let Some(begun) = later.next_if(|lost| *lost.first <= *version.key) {
            around.push(begun);
        }
        around.retain(|lost| *version.key <= *lost.last);
        let is_users = Keyspace::split(version.key).0 != Keyspace::SYSTEM;
        if is_users && version.is_value() && around.iter().any(|lost| lost.may_hide(&version)) {
            visit(&version)?;
        }
    }
    Ok(())
}
