//! The life of one file: when, from what and by which job it was made; how it moved; when and why
//! it was dropped; and what was made from it.

use std::collections::BTreeMap;

use serde::Serialize;

use super::history::{AppliedEdit, Moment};
use crate::format::edit::{Edit, LogMeta, Reason};
use crate::format::names::FileName;
use crate::format::table::TableMeta;
use crate::inspect::store::name_of;
use crate::types::{FileNumber, Level};

/// The life of the file with one number. Pass it the events of a history in order.
#[derive(Clone, Debug, Default)]
pub struct Story {
    /// The number.
    pub number: FileNumber,
    /// What happened to it, in order.
    pub events: Vec<FileEvent>,
    /// Its metadata from the manifest, if it is a table.
    pub table: Option<TableMeta>,
    /// Its metadata from the manifest, if it is a log.
    pub log: Option<LogMeta>,
    /// Whether it belongs to the store after the last edit.
    pub is_live: bool,
    /// Tables that compactions made from it, directly or indirectly.
    pub descendants: BTreeMap<FileNumber, Descendant>,
}

/// Something that happened to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct FileEvent {
    /// The edit's number.
    pub edit: u64,
    /// When, in milliseconds since 1970.
    #[serde(flatten, serialize_with = "crate::types::time")]
    pub time_ms: u64,
    /// Why.
    pub reason: Reason,
    /// The job.
    pub job: u64,
    /// What.
    #[serde(flatten)]
    pub what: Happening,
}

/// What can happen to a file.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[serde(tag = "what", rename_all = "snake_case")]
pub enum Happening {
    /// A table was made.
    Made {
        /// Where.
        level: Level,
        /// From these files: logs for a flush, tables for a compaction.
        from: Vec<FileNumber>,
    },
    /// It already existed where the remaining history begins, or continues after a gap.
    Known,
    /// A table moved to another level unchanged.
    Moved {
        /// The new one.
        level: Level,
        /// The old one.
        from_level: Level,
    },
    /// A table was removed from the tree.
    Dropped {
        /// Its level.
        level: Level,
        /// The tables that replaced it.
        into: Vec<FileNumber>,
    },
    /// It was gone when the history continued after a gap.
    Gone,
    /// A log was created.
    LogBegun {
        /// Its preallocated size in bytes.
        size: u64,
    },
    /// A log was preallocated further.
    LogGrown {
        /// The new size in bytes.
        size: u64,
    },
    /// Recovery determined where a log ends.
    LogEnded {
        /// Where.
        end: u64,
    },
    /// A log was dropped.
    LogDropped {
        /// The tables that hold its contents.
        into: Vec<FileNumber>,
    },
    /// A manifest was created, with this as its first edit.
    Manifest,
}

/// A table made from another.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Descendant {
    /// How many compactions are in between.
    pub generation: u32,
    /// Its level.
    pub level: Level,
    /// Its size in bytes.
    pub size: u64,
    /// The edit that added it.
    #[serde(rename = "edit")]
    pub made: u64,
    /// The edit that dropped it, if one did.
    pub dropped: Option<u64>,
}

impl Story {
    /// The life of this file, before the first event.
    #[must_use]
    pub fn of(number: FileNumber) -> Story {
        Story { number, ..Story::default() }
    }

    /// Whether the file appears in the history.
    #[must_use]
    pub fn is_known(&self) -> bool {
        !self.events.is_empty()
    }

    /// Takes the next event.
    pub fn hear(&mut self, moment: &Moment<'_>) {
        if let Moment::Edit(applied) = moment {
            self.tree(applied);
            self.logs(applied);
            if applied.edit.store.is_some()
                && name_of(applied.path) == FileName::Manifest(self.number)
            {
                self.event(applied, Happening::Manifest);
            }
        }
    }

    fn event(&mut self, applied: &AppliedEdit<'_>, what: Happening) {
        let Edit { time_ms, reason, job, .. } = *applied.edit;
        self.events.push(FileEvent { edit: applied.number, time_ms, reason, job, what });
    }

    fn tree(&mut self, applied: &AppliedEdit<'_>) {
        let change = applied.change;
        let find = |list: &[(Level, TableMeta)]| {
            list.iter().find(|(_, table)| table.number == self.number).cloned()
        };
        let (removed, added) = (find(&change.removed), find(&change.added));
        let is_restated = applied.is_restatement() || applied.edit.store.is_some();
        let what = match (&removed, &added) {
            (None, None) => None,
            (Some((from_level, _)), Some((level, _))) => {
                Some(Happening::Moved { level: *level, from_level: *from_level })
            }
            (None, Some(_)) if is_restated => Some(Happening::Known),
            (Some(_), None) if is_restated => Some(Happening::Gone),
            (None, Some((level, _))) => {
                Some(Happening::Made { level: *level, from: sources(applied) })
            }
            (Some((level, _)), None) => {
                Some(Happening::Dropped { level: *level, into: numbers(&change.added) })
            }
        };
        if let Some(what) = what {
            self.event(applied, what);
            self.is_live = added.is_some();
            self.table = added.map(|(_, table)| table).or(self.table.take());
        }
        self.descend(applied, is_restated);
    }

    fn descend(&mut self, applied: &AppliedEdit<'_>, is_restated: bool) {
        let mut parent: Option<u32> = None;
        let moved = numbers(&applied.change.added);
        for (_, table) in &applied.change.removed {
            if moved.contains(&table.number) {
                continue;
            }
            let generation = match self.descendants.get_mut(&table.number) {
                Some(descendant) => {
                    descendant.dropped = Some(applied.number);
                    Some(descendant.generation)
                }
                None => (table.number == self.number).then_some(0),
            };
            parent = [parent, generation].into_iter().flatten().min();
        }
        for (level, table) in &applied.change.added {
            if let Some(descendant) = self.descendants.get_mut(&table.number) {
                descendant.level = *level;
                continue;
            }
            let Some(generation) = parent.filter(|_| !is_restated) else { continue };
            let descendant = Descendant {
                generation: generation + 1,
                made: applied.number,
                dropped: None,
                level: *level,
                size: table.size,
            };
            self.descendants.insert(table.number, descendant);
        }
    }

    fn logs(&mut self, applied: &AppliedEdit<'_>) {
        let (edit, number) = (applied.edit, self.number);
        if let Some(log) = edit.logs_added.iter().find(|log| log.number == number)
            && self.log.replace(*log).is_none()
        {
            let what = match applied.is_restatement() {
                true => Happening::Known,
                false => Happening::LogBegun { size: log.size },
            };
            self.event(applied, what);
            self.is_live = true;
        }
        if applied.is_restatement() {
            return;
        }
        let of = |list: &[(FileNumber, u64)]| {
            list.iter().find(|(log, _)| *log == number).map(|(_, value)| *value)
        };
        if let Some(size) = of(&edit.logs_grown) {
            self.event(applied, Happening::LogGrown { size });
        }
        if let Some(end) = of(&edit.logs_ended) {
            self.event(applied, Happening::LogEnded { end });
        }
        if edit.logs_dropped.contains(&number) {
            self.event(applied, Happening::LogDropped { into: numbers(&applied.change.added) });
            self.is_live = false;
        }
    }
}

/// What the tables added by an edit were made from: the tables it removes, or the logs it drops.
fn sources(applied: &AppliedEdit<'_>) -> Vec<FileNumber> {
    if applied.change.removed.is_empty() {
        return applied.edit.logs_dropped.clone();
    }
    numbers(&applied.change.removed)
}

fn numbers(tables: &[(Level, TableMeta)]) -> Vec<FileNumber> {
    tables.iter().map(|(_, table)| table.number).collect()
}
