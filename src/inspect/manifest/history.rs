//! Reads all manifests of a store that still exist, in order.
//!
//! Invariants:
//! - Edits are numbered from 1 over the store's lifetime. Missing edits are always reported as a
//!   gap.
//! - A manifest's first edit records how many edits preceded it. Edits in the previous manifest
//!   beyond that count are skipped: their outcome was unknown, and the rollover discarded them.
//! - Only one state and one edit are in memory at a time, however long the history is.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;

use super::{ManifestItem, read_manifest};
use crate::error::{Error, Result};
use crate::format::edit::{Edit, Lineage, PastTree};
use crate::format::filename;
use crate::format::header::FileKind;
use crate::format::state::State;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::frames::{FileExpectation, read_header};
use crate::inspect::live_files::{self, number_of, read_first_edit};
use crate::record;
use crate::types::{FileNumber, Level, StoreId};
use crate::vfs::{File, Vfs, open_if_exists};

/// The manifests of a store, oldest first.
#[derive(Debug)]
pub struct ManifestHistory {
    /// The manifests.
    pub links: Vec<Link>,
    /// Problems in CURRENT and the current manifest.
    pub findings: Vec<Finding>,
}

/// A manifest of a [`ManifestHistory`].
#[derive(Clone, Debug)]
pub struct Link {
    /// The file.
    pub file: Arc<dyn File>,
    /// The facts that other files record about this manifest.
    pub expect: FileExpectation,
    /// The predecessor and edit count that the manifest's first edit records. `None` if that edit
    /// is unreadable, or if this is the store's first manifest.
    pub lineage: Option<Lineage>,
}

/// An event in the manifest history.
#[derive(Debug)]
pub enum HistoryEvent<'a> {
    /// A manifest begins.
    Manifest(&'a Path),
    /// Edits are missing: their manifest was deleted, or they are unreadable.
    MissingEdits(MissingEdits),
    /// An edit that took effect.
    Edit(AppliedEdit<'a>),
    /// A problem in a manifest.
    Finding(&'a Finding),
}

/// A range of missing edits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MissingEdits {
    /// The number of the first missing edit.
    pub first: u64,
    /// The number of the last missing edit, if a later manifest reveals it.
    pub last: Option<u64>,
}

/// An edit and its effect.
#[derive(Debug)]
pub struct AppliedEdit<'a> {
    /// The edit's number in the store's history.
    pub number: u64,
    /// The manifest that contains the edit.
    pub path: &'a Path,
    /// The offset of the edit's frame.
    pub offset: u64,
    /// The frame's size in bytes.
    pub size: u64,
    /// The edit.
    pub edit: &'a Edit,
    /// The edit's changes to the tree. The first edit of a manifest repeats the whole state, so its
    /// change is computed as the difference from the previous state. That difference is empty
    /// unless earlier edits are missing.
    pub change: &'a TreeChange,
    /// The state after the edit.
    pub state: &'a State,
}

impl AppliedEdit<'_> {
    /// Whether the edit only repeats the existing state, as the first edit after a rollover does.
    #[must_use]
    pub fn is_restatement(&self) -> bool {
        self.edit.lineage.is_some()
    }
}

/// The changes that an edit made to the tree. An SSTable that moved is in both lists.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TreeChange {
    /// Tables added.
    pub added: Vec<(Level, TableMeta)>,
    /// Tables removed.
    pub removed: Vec<(Level, TableMeta)>,
}

/// The result of reading a history.
#[derive(Clone, Debug, Default)]
pub struct HistoryTotals {
    /// Edits that took effect and were readable.
    pub edits: u64,
    /// The numbers of the first and the last edit.
    pub numbers: Option<(u64, u64)>,
    /// The number of findings that are corruption.
    pub damaged: u64,
    /// The number of gaps where edits are missing.
    pub gaps: u64,
    /// The state after the last edit.
    pub state: State,
}

impl ManifestHistory {
    /// The history of the store in `dir`.
    ///
    /// # Errors
    /// [`Error::NoStore`] when the directory has no store files; [`Error::Io`].
    pub fn of_store(vfs: &dyn Vfs, dir: &Path) -> Result<ManifestHistory> {
        let attempt = || {
            let live = live_files::live(vfs, dir)?;
            Ok((live.open_manifest(vfs)?, live))
        };
        let (opened, mut live) =
            live_files::retry_until_stable(dir, attempt, |(opened, _)| &opened.missing)?;
        live.findings.extend(opened.missing);
        let Some((current, file)) = live.manifest.zip(opened.file) else {
            // This is corruption: CURRENT or the manifest is missing.
            return Ok(ManifestHistory { links: Vec::new(), findings: live.findings });
        };

        // Keep only the findings that `read` will not report again when it reads the current
        // manifest.
        let elsewhere = |found: &Finding| found.path != current || found.offset.is_none();
        let mut findings: Vec<Finding> = live.findings.into_iter().filter(elsewhere).collect();

        let own = owner(&*file);
        let mut links = Vec::new();
        let mut has_first = live_files::is_first_manifest(&*file)?;
        for number in live_files::manifest_numbers(&vfs.list(dir)?).into_iter().rev() {
            // The file does not exist if a manifest rollover has just deleted it.
            if !has_first
                && number < number_of(&current)
                && let Some(file) = open_if_exists(vfs, &dir.join(filename::manifest(number)))?
            {
                has_first = owner(&*file) == own && live_files::is_first_manifest(&*file)?;
                links.extend(Link::open(file, FileExpectation::default(), &mut findings)?);
            }
        }
        links.reverse();

        // Skip older manifests of other stores, which were left over or copied here.
        links.retain(|link| own.is_none() || owner(&*link.file) == own);
        links.extend(Link::open(file, live.manifest_expect, &mut findings)?);
        Ok(ManifestHistory { links, findings })
    }

    /// The history in one manifest.
    pub fn of_file(file: Arc<dyn File>) -> Result<ManifestHistory> {
        let link = Link { lineage: lineage(&*file)?, file, expect: FileExpectation::default() };
        Ok(ManifestHistory { links: vec![link], findings: Vec::new() })
    }

    /// Returns the earlier states of the LSM tree whose manifests a full compaction has deleted,
    /// oldest first. The first edit of the oldest remaining manifest records these states.
    pub(in crate::inspect) fn purged_trees(&self) -> Result<Vec<PastTree>> {
        let Some(first) = self.links.first() else { return Ok(Vec::new()) };
        Ok(read_first_edit(&*first.file, PastTree::decode_all)?.unwrap_or_default())
    }

    /// Returns the bytes of an edit, which include its hints.
    pub(in crate::inspect) fn encoded(&self, edit: &AppliedEdit<'_>) -> Result<Option<Vec<u8>>> {
        let link = self.links.iter().find(|link| link.file.path() == edit.path);
        let Some(link) = link else { return Ok(None) };
        let id = record::read_header(&*link.file, FileKind::Manifest)?.id;
        let mut frames = record::Tail::new(id, edit.offset);
        let Some(head) = frames.head(&*link.file)? else { return Ok(None) };
        Ok(frames.payload(&*link.file, &head)?.map(<[u8]>::to_vec))
    }

    /// Total size of all manifests in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.links.iter().map(|link| link.file.size().unwrap_or(0)).sum()
    }

    /// Reads everything, calling `visit` with each event in order.
    pub fn read<E: From<Error>>(
        &self,
        visit: &mut dyn FnMut(HistoryEvent<'_>) -> Result<(), E>,
    ) -> Result<HistoryTotals, E> {
        let mut reader =
            HistoryReader { visit, totals: HistoryTotals::default(), last: 0, lost: false };
        for finding in &self.findings {
            reader.totals.damaged += u64::from(finding.is_damage());
            (reader.visit)(HistoryEvent::Finding(finding))?;
        }
        for (index, link) in self.links.iter().enumerate() {
            let next = self.links.get(index + 1).and_then(|next| next.lineage);
            reader.link(link, next.map(|lineage| lineage.edits))?;
        }
        if reader.lost {
            // The last manifest could not be read to its end.
            reader.gap(None)?;
        }
        Ok(reader.totals)
    }
}

impl Link {
    /// Opens a manifest. If the file is not a manifest, adds a finding and returns `None`.
    fn open(
        file: Arc<dyn File>,
        expect: FileExpectation,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Link>> {
        match read_header(&*file, FileKind::Manifest, &expect) {
            Err(Error::NotOurs { path, detail, .. }) => {
                findings.push(Finding::new(Code::ManifestHeader, path, detail).at(0, 0));
                return Ok(None);
            }
            Err(error) => return Err(error),
            Ok(_) => {}
        }
        Ok(Some(Link { lineage: lineage(&*file)?, file, expect }))
    }
}

fn owner(file: &dyn File) -> Option<StoreId> {
    record::read_header(file, FileKind::Manifest).ok().map(|header| header.store)
}

fn lineage(file: &dyn File) -> Result<Option<Lineage>> {
    read_first_edit(file, |payload| Edit::decode(payload).ok()?.lineage)
}

struct HistoryReader<'v, E> {
    visit: &'v mut (dyn FnMut(HistoryEvent<'_>) -> Result<(), E> + 'v),
    totals: HistoryTotals,
    /// The number of the last edit that was reported or is known to be missing.
    last: u64,
    /// Whether corruption has made it impossible to number the remaining edits of this manifest.
    lost: bool,
}

impl<E: From<Error>> HistoryReader<'_, E> {
    /// Reads a manifest. Edits numbered above `upto` never took effect.
    fn link(&mut self, link: &Link, upto: Option<u64>) -> Result<(), E> {
        let path = link.file.path();
        (self.visit)(HistoryEvent::Manifest(path))?;
        self.lost = false;
        let upto = upto.unwrap_or(u64::MAX);

        read_manifest(&*link.file, &link.expect, &mut |item| {
            if let Some(finding) = item.finding() {
                self.totals.damaged += u64::from(finding.is_damage());
                (self.visit)(HistoryEvent::Finding(finding))?;
            }
            match item {
                ManifestItem::Frame(report) => match (report.number, &report.edit) {
                    (Some(number), Some(edit)) if number <= upto && !self.lost => {
                        self.edit(path, report.offset, report.size, number, edit)?;
                    }
                    (Some(_), Some(_)) => {}
                    _ => self.lost = true,
                },
                ManifestItem::Hole(hole) => self.lost |= hole.is_damage(),
                ManifestItem::Header(_) | ManifestItem::Unused { .. } => {}
            }
            Ok::<(), E>(())
        })?;
        Ok(())
    }

    fn edit(
        &mut self,
        path: &Path,
        offset: u64,
        size: u64,
        number: u64,
        edit: &Edit,
    ) -> Result<(), E> {
        if number > self.last.saturating_add(1) {
            self.gap(Some(number - 1))?;
        }

        // For an edit that repeats the whole state, compute the difference from the previous state.
        let mut known = None;
        let mut change = TreeChange::default();
        if edit.store.is_some() {
            known = Some(std::mem::take(&mut self.totals.state));
        } else {
            change = of_edit(&self.totals.state, edit);
        }
        if self.totals.state.apply(edit).is_err() {
            self.lost = true;
            return Ok(());
        }
        let state = &self.totals.state;
        if let Some(known) = known {
            change = between(&known, state);
        }

        self.last = number;
        self.totals.edits += 1;
        let first = self.totals.numbers.map_or(number, |(first, _)| first);
        self.totals.numbers = Some((first, number));
        let change = &change;
        (self.visit)(HistoryEvent::Edit(AppliedEdit {
            number,
            path,
            offset,
            size,
            edit,
            change,
            state,
        }))
    }

    fn gap(&mut self, last: Option<u64>) -> Result<(), E> {
        self.totals.gaps += 1;
        let first = self.last.saturating_add(1);
        (self.visit)(HistoryEvent::MissingEdits(MissingEdits { first, last }))
    }
}

/// Returns the tree changes of an edit that does not repeat the whole state.
fn of_edit(before: &State, edit: &Edit) -> TreeChange {
    let removed = edit.tables_removed.iter().filter_map(|(level, number)| {
        let (is_in, table) = before.tree.table(*number)?;
        (is_in == *level).then(|| (*level, table.clone()))
    });
    TreeChange { removed: removed.collect(), added: edit.tables_added.clone() }
}

/// The difference between two states of a tree.
#[must_use]
pub fn between(before: &State, after: &State) -> TreeChange {
    let numbered = |state: &State| -> BTreeMap<FileNumber, Level> {
        state.tables().map(|(level, table)| (table.number, level)).collect()
    };
    let old = numbered(before);
    let new = numbered(after);
    let only = |state: &State, other: &BTreeMap<FileNumber, Level>| {
        let differs =
            |(level, table): &(Level, &TableMeta)| other.get(&table.number) != Some(level);
        state.tables().filter(differs).map(|(level, table)| (level, table.clone())).collect()
    };
    TreeChange { added: only(after, &old), removed: only(before, &new) }
}

// These earlier names keep existing programs compiling.
#[doc(hidden)]
pub use self::HistoryEvent as Moment;
