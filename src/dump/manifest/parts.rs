//! The edits and the versions of any engine, as the views get them.

use super::file_list::FileList;
use crate::SeqNo;
use crate::cli::output::{Style, YELLOW};
use crate::dump::part::Part;
use crate::dump::range_reach::RangeReach;
use crate::inspect::Finding;

pub(super) trait EditPart: Part {
    /// Returns the row of the terminal view, unless the edit is unreadable or not listed.
    fn row(&self) -> Option<EditRow>;

    fn corruption(&self) -> Option<&Finding>;
}

pub(super) trait VersionPart: Part {
    /// Returns the content of the terminal view.
    fn outline(&self) -> Vec<Section<'_>>;
}

pub(super) struct EditRow {
    pub(super) number: Option<u64>,
    pub(super) cells: [EngineCell; 2],
    /// The added and the removed files.
    pub(super) files: [FileList; 2],
}

/// A column whose meaning depends on the engine, with its text in one row.
pub(super) struct EngineCell {
    pub(super) heading: &'static str,
    pub(super) width: usize,
    pub(super) text: String,
}

pub(super) enum Section<'a> {
    /// The SSTables must be ordered by level.
    Tree {
        title: String,
        tables: Vec<TreeRow<'a>>,
        keys: KeyKind,
    },
    Note(Style, String),
}

impl Section<'_> {
    /// The note on a version that ends before a lost edit.
    pub(super) fn partial() -> Self {
        Section::Note(YELLOW, "Later edits could not be applied to this tree.".to_owned())
    }
}

/// An SSTable, or all SSTables of a level.
pub(super) struct TreeRow<'a> {
    pub(super) level: u8,
    pub(super) name: String,
    pub(super) size: u64,
    /// The numbers of entries and of tombstones, if the manifest records them.
    pub(super) counts: Option<[u64; 2]>,
    pub(super) seqnos: Option<(SeqNo, SeqNo)>,
    pub(super) first_key: &'a [u8],
    pub(super) last_key: &'a [u8],
    /// Another engine's manifest has none, because its last key includes the range deletions.
    pub(super) reach: Option<RangeReach<'a>>,
}

/// The form and the order of the keys in a tree.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum KeyKind {
    /// BeachDB's stored keys, which include the keyspace.
    Stored,
    /// Another engine's keys, in bytewise order.
    Bytewise,
    /// Another engine's keys, in an order that only its application implements.
    Custom,
}

pub(super) fn version_title(edits: u64, end: u64, is_partial: bool) -> String {
    let partial = if is_partial { " (later edits could not be applied)" } else { "" };
    format!("version after edit {edits}, at {end:#x}{partial}")
}

pub(super) fn non_empty<T>(items: impl Iterator<Item = T>) -> Option<Vec<T>> {
    Some(items.collect::<Vec<_>>()).filter(|items| !items.is_empty())
}
