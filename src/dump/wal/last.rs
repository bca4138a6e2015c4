//! `beach-walDump --last N`: counts the selected operations first, so that the dump can skip the
//! earlier ones without holding any in memory.

use std::collections::{BTreeMap, VecDeque};
use std::path::{Path, PathBuf};

use super::filter::{Quota, RecordFilter, Shown};
use super::operation::Operation;
use super::window::StoreHistory;
use crate::foreign::store::journal::{ForeignBatch, ForeignJournals};
use crate::foreign::store::records::ForeignPart;
use crate::foreign::store::resolve::{OpenTransactions, WalResolver};
use crate::inspect::frames::FileExpectation;
use crate::inspect::ingests::Ingest;
use crate::inspect::live_files;
use crate::inspect::wal::{WalItem, read_wal};
use crate::vfs::os::OsVfs;
use crate::vfs::{Access, File, Vfs};
use crate::{Error, Result, SeqNo};

/// The results of the count that the dump can use again.
#[derive(Default)]
pub(super) struct Counted {
    /// The number of selected operations in each file.
    pub(super) files: Vec<(PathBuf, u64)>,
    /// The history of each store, by its directory.
    pub(super) stores: BTreeMap<PathBuf, StoreHistory>,
}

/// Makes the filter show only the last `count` operations that it selects.
pub(super) fn keep_last(filter: &mut RecordFilter, paths: &[PathBuf], count: u64) -> Counted {
    let mut criteria = filter.criteria.clone();
    criteria.selection.limit = None;
    let mut counter = Counter { filter: RecordFilter::new(criteria), ..Counter::default() };
    for path in paths {
        // The dump meets the same error, and reports it.
        let _ = counter.path(path);
    }

    let mut surplus = counter.selected().saturating_sub(count);
    filter.quota.is_skipping = surplus > 0;
    filter.quota.limit(count);

    let skipped_ingests = counter.ingest_positions.partition_point(|at| *at < surplus) as u64;
    filter.quota.ingests_to_skip = skipped_ingests;
    surplus -= skipped_ingests;
    for (name, selected) in &counter.files {
        let skip = surplus.min(*selected);
        filter.quota.skips.insert(name.clone(), skip);
        surplus -= skip;
    }
    Counted { files: counter.files, stores: counter.stores }
}

#[derive(Default)]
struct Counter {
    filter: RecordFilter,
    files: Vec<(PathBuf, u64)>,
    stores: BTreeMap<PathBuf, StoreHistory>,
    /// The ingests of the current store that are newer than the operations so far.
    ingests: VecDeque<Ingest>,
    /// The position of each selected ingest among all selected operations.
    ingest_positions: Vec<u64>,
}

impl Counter {
    fn selected(&self) -> u64 {
        self.filter.quota.selected + self.ingest_positions.len() as u64
    }

    fn ingests_before(&mut self, seqno: SeqNo) {
        while let Some(ingest) = self.ingests.pop_front_if(|it| it.seqno < seqno) {
            if self.filter.selects_ingest(&ingest) {
                self.ingest_positions.push(self.selected());
            }
        }
    }

    fn path(&mut self, path: &Path) -> Result<()> {
        if let Some(store) = ForeignJournals::with_loose_wals(&OsVfs, path)? {
            return self.foreign(&store);
        }
        if !live_files::is_dir(&OsVfs, path) {
            return self.native(&*OsVfs.open(path, Access::Read)?, &FileExpectation::default());
        }
        let store = StoreHistory::read(path)?;
        self.ingests = store.ingests.clone().into();
        for past in &store.history.wals {
            self.native(&*past.wal.file, &past.wal.expect)?;
        }
        self.ingests_before(SeqNo::MAX);
        self.stores.insert(path.to_owned(), store);
        Ok(())
    }

    /// Counts the operations that `read` passes to the filter.
    fn file(&mut self, path: &Path, read: impl FnOnce(&mut Counter) -> Result<()>) -> Result<()> {
        let before = self.filter.quota.selected;
        let result = read(self);
        self.files.push((Quota::name_of(path), self.filter.quota.selected - before));
        result
    }

    fn native(&mut self, file: &dyn File, expect: &FileExpectation) -> Result<()> {
        self.file(file.path(), |counter| {
            read_wal::<Error>(file, expect, &mut |item| {
                let shown = counter.filter.item(&item);
                if shown != Shown::No
                    && let WalItem::Frame(frame) = &item
                {
                    for op in Operation::all_in(frame) {
                        counter.ingests_before(op.seqno.unwrap_or_default());
                        counter.filter.takes_op(&op);
                    }
                }
                Ok(())
            })?;
            Ok(())
        })
    }

    fn foreign(&mut self, store: &ForeignJournals) -> Result<()> {
        let state = store.state.as_ref();
        let mut open = OpenTransactions::default();
        for journal in store.files.iter().filter(|it| it.source.is_wal) {
            let file = &*journal.file;
            let mut resolver = WalResolver::new(journal, state, &mut open);
            self.file(file.path(), |counter| {
                journal.source.walk::<Error>(file, file.size()?, &mut |part| match part {
                    ForeignPart::Record(record) => {
                        let batch = journal.decode(|it| ForeignBatch::decode(it, record.bytes))?;
                        let Some(batch) = batch else { return Ok(()) };
                        resolver.batch(batch, &mut |item| {
                            Ok(counter.filter.takes_foreign(&item, state).is_selected)
                        })
                    }
                    ForeignPart::Remark(role, record) => {
                        resolver.control_record(role, record.bytes);
                        Ok(())
                    }
                    _ => Ok(()),
                })
            })?;
        }
        Ok(())
    }
}
