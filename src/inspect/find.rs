//! Finds every remaining version of a key: where it is, what wrote it, and whether a read sees it.
//!
//! A read takes the first version it finds: in the logs, then in L0 from the newest table on, then
//! level by level. In a sound store that is the newest; if it is not, or if a filter hides it, that
//! is a [`Finding`].

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use serde::Serialize;

use super::finding::{Code, Finding};
use super::past::Past;
use super::versions::{
    Dead, KeyRange, KeyVersion, LastKey, Progress, VersionPlace, VersionQuery, Versions,
};
use super::view::{StoreTable, View};
use crate::error::{Error, Result};
use crate::format::filter;
use crate::format::keyspace::Keyspace;
use crate::format::table::{Origin, Properties};
use crate::types::{SeqNo, ValueKind};
use crate::vfs::Vfs;

/// The keys to look for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Sought<'a> {
    /// One key.
    Key(&'a [u8]),
    /// Every key with this prefix.
    Prefix(&'a [u8]),
}

impl Sought<'_> {
    /// The query for all their versions, in files that count and in others.
    #[must_use]
    pub fn query(self, now_ms: u64, values: bool) -> VersionQuery {
        let range = match self {
            Sought::Key(key) => KeyRange::key(key),
            Sought::Prefix(prefix) => {
                let (end, range) = (Keyspace::split(prefix).0.end(), KeyRange::prefix(prefix));
                KeyRange { to: range.to.filter(|to| *to < end).or(Some(end)), ..range }
            }
        };
        VersionQuery { range, values, dead_files: true, now_ms }
    }
}

/// Something found on the way.
#[derive(Debug)]
pub enum FindItem<'a> {
    /// A version.
    Version(&'a KeyVersion<'a>, VersionFate, Option<&'a Maker>),
    /// A damaged place that may hold more versions, or another problem.
    Finding(&'a Finding),
    /// Progress in reading the tables.
    Progress(Progress),
}

/// What happens to a version when its key is read.
#[derive(Clone, Copy, Debug, PartialEq, Eq, strum::Display, Serialize)]
#[strum(serialize_all = "lowercase")]
#[serde(tag = "fate", content = "dead", rename_all = "lowercase")]
pub enum VersionFate {
    /// A read returns it.
    Returned,
    /// A read finds this tombstone, and so returns nothing.
    Deletes,
    /// A read gives it to the program's merge operator: it is an operand, or the value under operands.
    Merged,
    /// A newer version hides it.
    Shadowed,
    /// It has expired.
    Expired,
    /// The table's filter hides it, so no read sees it.
    #[strum(to_string = "hidden by the table's filter")]
    Hidden,
    /// Reads do not look where it is.
    #[strum(to_string = "dead: {0}")]
    Dead(Dead),
}

/// The job that wrote a table, as the table's properties record it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct Maker {
    /// The reason.
    pub origin: Origin,
    /// The job's number; 0 means none.
    pub job: u64,
    /// When it started, in milliseconds since 1970.
    #[serde(flatten, serialize_with = "crate::types::created")]
    pub created_ms: u64,
}

impl Maker {
    fn of(properties: &Properties) -> Maker {
        let Properties { origin, job, created_ms, .. } = *properties;
        Maker { origin, job, created_ms }
    }
}

/// The result of a search.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize)]
pub struct FindTotals {
    /// Distinct keys.
    pub keys: u64,
    /// Versions of them.
    pub versions: u64,
    /// Keys for which a read returns a value.
    pub returned: u64,
    /// Findings that are damage.
    pub damaged: u64,
}

/// Finds every version of the given keys, by key, newest first.
///
/// Values with a deadline up to `now_ms` have expired. Of old logs, only versions that no table has are listed.
/// Filters are ignored: each table whose key range fits is
/// searched. For a single key the filter is checked as well, since a read relies on it.
pub fn find<E: From<Error>>(
    vfs: &dyn Vfs,
    view: &View,
    sought: Sought<'_>,
    now_ms: u64,
    visit: &mut dyn FnMut(FindItem<'_>) -> Result<(), E>,
) -> Result<FindTotals, E> {
    let versions = past_versions(vfs, (view, &Past::of(vfs, view)?), sought.query(now_ms, false))?;
    find_among(versions, sought, |_| true, visit)
}

/// The versions in a store and in its old logs.
pub fn past_versions(
    vfs: &dyn Vfs,
    (view, past): (&View, &Past),
    wanted: VersionQuery,
) -> Result<Versions> {
    let logs = past.logs.iter().map(|it| it.log.clone()).collect();
    Ok(Versions::of_store(vfs, view, wanted)?.with_old_logs(logs))
}

/// Like [`find`], among the versions that [`Sought::query`] asks for, and of the stored keys that fit.
pub fn find_among<E: From<Error>>(
    mut versions: Versions,
    sought: Sought<'_>,
    fits: impl Fn(&[u8]) -> bool,
    visit: &mut dyn FnMut(FindItem<'_>) -> Result<(), E>,
) -> Result<FindTotals, E> {
    let mut search = Search::default();
    for table in versions.tables() {
        search.meet(table, sought)?;
    }
    loop {
        let mut found = std::mem::take(&mut search.early);
        let more = match versions.next()? {
            Some(version) if !fits(version.key) || search.is_repeated(&version) => true,
            Some(version) => {
                let (fate, maker) = search.judge(&version, &mut found);
                visit(FindItem::Version(&version, fate, maker.as_ref()))?;
                true
            }
            None => false,
        };
        found.extend(versions.take_findings());
        for finding in &mut found {
            finding.is_foreign = versions.is_foreign();
            search.totals.damaged += u64::from(finding.is_damage());
            visit(FindItem::Finding(finding))?;
        }
        if let Some(progress) = versions.progress() {
            visit(FindItem::Progress(progress))?;
        }
        if !more {
            return Ok(search.totals);
        }
    }
}

/// What is known about a table before its versions are reached.
#[derive(Debug, Default)]
struct TableNotes {
    /// Its filter hides the key from reads, and whether that was reported.
    hides: bool,
    is_told: bool,
    maker: Option<Maker>,
    /// Problems in its properties, held back until a version is found.
    findings: Vec<Finding>,
}

#[derive(Default)]
struct Search {
    tables: BTreeMap<PathBuf, TableNotes>,
    totals: FindTotals,
    key: LastKey,
    /// The sequence number and kind of the version before.
    last: Option<(SeqNo, ValueKind)>,
    /// The read rank of the version that a read returns.
    decider: Option<(u8, usize)>,
    /// Whether a read has met an operand.
    is_merging: bool,
    /// Findings from before the first version.
    early: Vec<Finding>,
}

impl Search {
    /// Reads a table's properties, and checks its filter for the key if a read would.
    fn meet(&mut self, table: &StoreTable, sought: Sought<'_>) -> Result<()> {
        let mut notes = TableNotes::default();
        notes.maker = table.properties(&mut notes.findings)?.map(|it| Maker::of(&it));
        if !table.is_live {
            notes.findings.clear();
        } else if let Sought::Key(key) = sought {
            let filter = table.filter(&mut self.early)?;
            notes.hides = filter.is_some_and(|filter| !filter.may_contain(filter::hash(key)));
        }
        self.tables.insert(table.path().to_owned(), notes);
        Ok(())
    }

    /// Whether it is in an old log, and the version before was the same.
    fn is_repeated(&self, version: &KeyVersion<'_>) -> bool {
        version.dead == Some(Dead::OldLog)
            && self.last == Some((version.seqno, version.kind))
            && self.key.is(version.key)
    }

    fn judge(
        &mut self,
        version: &KeyVersion<'_>,
        found: &mut Vec<Finding>,
    ) -> (VersionFate, Option<Maker>) {
        self.totals.versions += 1;
        self.last = Some((version.seqno, version.kind));
        if self.key.move_to(version.key) {
            self.totals.keys += 1;
            (self.decider, self.is_merging) = (None, false);
        }
        let path = version.place.path;
        let mut of_log = TableNotes::default();
        let notes = self.tables.get_mut(path).unwrap_or(&mut of_log);
        let maker = notes.maker;
        found.append(&mut notes.findings);
        let fate = match version.dead {
            Some(dead) => {
                self.decider = self.decider.or((dead == Dead::ValueLost).then_some((0, 0)));
                VersionFate::Dead(dead)
            }
            None if notes.hides => {
                if !std::mem::replace(&mut notes.is_told, true) {
                    found.push(hidden(path, version));
                }
                VersionFate::Hidden
            }
            None => self.among_live(version, found),
        };
        self.totals.returned += u64::from(fate == VersionFate::Returned);
        (fate, maker)
    }

    fn among_live(&mut self, version: &KeyVersion<'_>, found: &mut Vec<Finding>) -> VersionFate {
        let rank = version.place.table.map_or((0, 0), |(table, _)| table.rank());
        match self.decider {
            None if version.detail.is_operand && version.is_value() => {
                self.is_merging = true;
                VersionFate::Merged
            }
            None => {
                self.decider = Some(rank);
                match version.kind {
                    ValueKind::Delete | ValueKind::DeleteRange => VersionFate::Deletes,
                    ValueKind::Put | ValueKind::PutWith => match version.deleted_by {
                        Some(_) => VersionFate::Shadowed,
                        None if version.is_expired => VersionFate::Expired,
                        None if self.is_merging => VersionFate::Merged,
                        None => VersionFate::Returned,
                    },
                }
            }
            Some(decider) => {
                if rank < decider {
                    found.push(inverted(version));
                }
                VersionFate::Shadowed
            }
        }
    }
}

fn inverted(version: &KeyVersion<'_>) -> Finding {
    let what = format!(
        "version {} of \"{}\" lies above a newer one, and a read finds it first",
        version.seqno,
        Keyspace::split(version.key).1.escape_ascii()
    );
    place_of(Finding::new(Code::LevelsInverted, version.place.path, what), version)
}

fn hidden(path: &Path, version: &KeyVersion<'_>) -> Finding {
    let what = format!("the filter hides \"{}\"", Keyspace::split(version.key).1.escape_ascii());
    place_of(Finding::new(Code::FilterHides, path, what), version)
}

fn place_of(finding: Finding, version: &KeyVersion<'_>) -> Finding {
    let VersionPlace { offset, size, .. } = version.place;
    let finding = finding.at(offset, size).in_level(version.place.level());
    finding.of_keys(version.key, version.key)
}
