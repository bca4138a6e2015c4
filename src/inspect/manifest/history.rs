//! Reads all manifests of a store that still exist, in order.
//!
//! Invariants:
//! - Edits are numbered over the store's lifetime, from 1. Missing ones are reported as a gap,
//!   never skipped silently.
//! - An edit counts only if the next manifest confirms it: later edits in an older manifest had an
//!   unknown outcome, and the rollover decided that they never happened.
//! - Memory holds one state and one edit, however long the history.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::Arc;

use serde::Serialize;

use super::{ManifestItem, read_manifest};
use crate::error::{Error, Result};
use crate::format::edit::{Edit, Lineage, PastTree};
use crate::format::frame::FrameKind;
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::format::names;
use crate::format::state::State;
use crate::format::table::TableMeta;
use crate::inspect::finding::{Code, Finding};
use crate::inspect::frames::{Expect, read_header};
use crate::inspect::store::{self, number_of};
use crate::record::{self, Item, Scanner};
use crate::types::{FileNumber, Level, StoreId};
use crate::vfs::{Access, File, Vfs, open_if_there};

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
    /// What other files say about it.
    pub expect: Expect,
    /// What its first edit says about earlier manifests; none if that is unreadable, or if this is the first.
    pub lineage: Option<Lineage>,
}

/// An event in a history.
#[derive(Debug)]
pub enum Moment<'a> {
    /// A manifest begins.
    Manifest(&'a Path),
    /// Edits are missing: their manifest was deleted, or they are unreadable.
    MissingEdits(MissingEdits),
    /// An edit that took effect.
    Edit(AppliedEdit<'a>),
    /// A problem in a manifest.
    Finding(&'a Finding),
}

/// Edits that are missing.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub struct MissingEdits {
    /// The first of them.
    pub first: u64,
    /// The last, if a later manifest says so.
    pub last: Option<u64>,
}

/// An edit and its effect.
#[derive(Debug)]
pub struct AppliedEdit<'a> {
    /// Its number in the store's history.
    pub number: u64,
    /// The manifest it is in.
    pub path: &'a Path,
    /// Where its frame begins.
    pub offset: u64,
    /// The frame's size in bytes.
    pub size: u64,
    /// The edit.
    pub edit: &'a Edit,
    /// What it changed in the tree. For the first edit of a manifest, which repeats the whole
    /// state, only what is different: nothing, unless edits before it are missing.
    pub change: &'a TreeChange,
    /// The state after it.
    pub state: &'a State,
}

impl AppliedEdit<'_> {
    /// Whether it only repeats the known state, as the first edit of a later manifest does.
    #[must_use]
    pub fn is_restatement(&self) -> bool {
        self.edit.lineage.is_some()
    }
}

/// What an edit changed in the tree. A table that moved is in both lists.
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
    /// The first and the last number.
    pub numbers: Option<(u64, u64)>,
    /// Problems that no crash explains.
    pub damaged: u64,
    /// Places where edits are missing.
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
        let live = store::live(vfs, dir)?;
        let Some(current) = live.manifest else {
            // This is damage: a store lacks a manifest only if CURRENT or the manifest is missing.
            return Ok(ManifestHistory { links: Vec::new(), findings: live.findings });
        };
        // Problems inside the manifest are found again when it is read.
        let elsewhere = |found: &Finding| found.path != current || found.offset.is_none();
        let mut findings: Vec<Finding> = live.findings.into_iter().filter(elsewhere).collect();
        let mut links = Vec::new();
        let numbers = store::manifest_numbers(&vfs.list(dir)?).into_iter();
        for number in numbers.take_while(|number| *number < number_of(&current)) {
            // None if a rollover has just deleted it.
            if let Some(file) = open_if_there(vfs, &dir.join(names::manifest(number)))? {
                links.extend(Link::open(file, Expect::default(), &mut findings)?);
            }
        }
        // An older manifest that is not history: a leftover, or copied here.
        let file = vfs.open(&current, Access::Read)?;
        let own = owner(&*file);
        links.retain(|link| own.is_none() || owner(&*link.file) == own);
        links.extend(Link::open(file, live.manifest_expect, &mut findings)?);
        Ok(ManifestHistory { links, findings })
    }

    /// The history in one manifest.
    pub fn of_file(file: Arc<dyn File>) -> Result<ManifestHistory> {
        let link = Link { lineage: lineage(&*file)?, file, expect: Expect::default() };
        Ok(ManifestHistory { links: vec![link], findings: Vec::new() })
    }

    /// The trees of the manifests that a full compaction has removed, oldest first.
    pub(in crate::inspect) fn purged_trees(&self) -> Result<Vec<PastTree>> {
        let Some(first) = self.links.first() else { return Ok(Vec::new()) };
        Ok(read_first_edit(&*first.file, PastTree::decode_all)?.unwrap_or_default())
    }

    /// Total size of all manifests in bytes.
    #[must_use]
    pub fn size(&self) -> u64 {
        self.links.iter().map(|link| link.file.size().unwrap_or(0)).sum()
    }

    /// Reads everything, calling `visit` with each event in order.
    pub fn read<E: From<Error>>(
        &self,
        visit: &mut dyn FnMut(Moment<'_>) -> Result<(), E>,
    ) -> Result<HistoryTotals, E> {
        let mut reader =
            HistoryReader { visit, totals: HistoryTotals::default(), last: 0, lost: false };
        for finding in &self.findings {
            reader.totals.damaged += u64::from(finding.is_damage());
            (reader.visit)(Moment::Finding(finding))?;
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
    /// Opens a manifest; a finding if it is not one.
    fn open(
        file: Arc<dyn File>,
        expect: Expect,
        findings: &mut Vec<Finding>,
    ) -> Result<Option<Link>> {
        match read_header(&*file, FileKind::Manifest, &expect) {
            Err(Error::NotOurs { path, detail, .. }) => {
                findings.push(Finding::new(Code::ManifestHeader, path, detail).at(0, 0));
                return Ok(None);
            }
            header => drop(header?),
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

fn read_first_edit<T>(file: &dyn File, read: impl FnOnce(&[u8]) -> Option<T>) -> Result<Option<T>> {
    let Ok(header) = record::read_header(file, FileKind::Manifest) else { return Ok(None) };
    let mut scanner = Scanner::new(file, header.id, HEADER_SIZE as u64, None)?;
    Ok(match scanner.next()? {
        Some(Item::Frame { kind: FrameKind::Edit, payload, .. }) => read(payload),
        _ => None,
    })
}

struct HistoryReader<'v, E> {
    visit: &'v mut (dyn FnMut(Moment<'_>) -> Result<(), E> + 'v),
    totals: HistoryTotals,
    /// The last edit that was reported, or is known to be missing.
    last: u64,
    /// Edits of this manifest can no longer be numbered.
    lost: bool,
}

impl<E: From<Error>> HistoryReader<'_, E> {
    /// Reads a manifest. Edits numbered above `upto` never took effect.
    fn link(&mut self, link: &Link, upto: Option<u64>) -> Result<(), E> {
        let path = link.file.path();
        (self.visit)(Moment::Manifest(path))?;
        self.lost = false;
        let upto = upto.unwrap_or(u64::MAX);
        let read = read_manifest(&*link.file, &link.expect, &mut |item| {
            if let Some(finding) = item.finding() {
                self.totals.damaged += u64::from(finding.is_damage());
                (self.visit)(Moment::Finding(finding))?;
            }
            match item {
                ManifestItem::Frame(report) => match (report.number, &report.edit) {
                    (Some(number), Some(edit)) if number <= upto && !self.lost => {
                        self.edit((path, report.offset, report.size), number, edit)?;
                    }
                    (Some(_), Some(_)) => {}
                    _ => self.lost = true,
                },
                ManifestItem::Hole(hole) => self.lost |= hole.is_damage(),
                ManifestItem::Header(_) | ManifestItem::Unused { .. } => {}
            }
            Ok::<(), E>(())
        });
        read.map(drop)
    }

    fn edit(
        &mut self,
        (path, offset, size): (&Path, u64, u64),
        number: u64,
        edit: &Edit,
    ) -> Result<(), E> {
        if number > self.last.saturating_add(1) {
            self.gap(Some(number - 1))?;
        }
        // An edit that repeats the whole state is compared with the known one.
        let known = edit.store.is_some().then(|| std::mem::take(&mut self.totals.state));
        let mut change = match &known {
            Some(_) => TreeChange::default(),
            None => of_edit(&self.totals.state, edit),
        };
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
        (self.visit)(Moment::Edit(AppliedEdit { number, path, offset, size, edit, change, state }))
    }

    fn gap(&mut self, last: Option<u64>) -> Result<(), E> {
        self.totals.gaps += 1;
        let first = self.last.saturating_add(1);
        (self.visit)(Moment::MissingEdits(MissingEdits { first, last }))
    }
}

/// The effect of an edit that is not a restatement.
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
    let (old, new) = (numbered(before), numbered(after));
    let only = |state: &State, other: &BTreeMap<FileNumber, Level>| {
        let differs =
            |(level, table): &(Level, &TableMeta)| other.get(&table.number) != Some(level);
        state.tables().filter(differs).map(|(level, table)| (level, table.clone())).collect()
    };
    TreeChange { added: only(after, &old), removed: only(before, &new) }
}
