//! Writes the new store.
//!
//! The order is the same as for a checkpoint: first a marker file; then the SSTables, the WAL and
//! the manifest, each synced; then CURRENT. Finally the marker is removed.

use std::collections::BTreeMap;
use std::path::Path;

use super::survey::SurveyedTable;
use super::wals::WalPart;
use super::{BuildPlan, MergeUnit, Repaired};
use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::format::edit::{Edit, LogMeta, Reason, StoreInfo};
use crate::format::frame::{self, ClosePayload, FrameKind, MarkPayload, frame_size};
use crate::format::header::{FileKind, HEADER_SIZE, Header};
use crate::format::key::{self, InternalKey, Trailer};
use crate::format::keyspace::STORE_ORDER;
use crate::format::range_tombstone::RangeTombstone;
use crate::format::state::State;
use crate::format::table::{COMPARATOR, Origin, TableMeta};
use crate::format::{BASE_VERSION, BottomCompression, ZSTD_VERSION, filename};
use crate::inspect::inventory::StoreTable;
use crate::inspect::open_files::FileOpener;
use crate::inspect::table::doctor::copy_checked;
use crate::inspect::versions::{DeadReason, KeyVersion, Versions};
use crate::record::cleanup::clean_up_failed;
use crate::record::none_if_corrupt;
use crate::runtime::Runtime;
use crate::table::{TableOrigin, TableWriter, WriterOptions, read_footer};
use crate::types::{FileId, FileNumber, Level, SeqNo, StoreId, ValueKind};
use crate::vfs::{Access, Fill, Vfs};
use crate::{KeyInterval, Settings, claim_dir};

/// The size at which a merge starts a new output SSTable.
const TABLE_SIZE: u64 = 64 << 20;

const WAL_SIZE: u64 = 4096;

/// Gives a key a value, or deletes it, on top of the saved data. Keys must come in order.
pub(super) type AmendmentWriter<'w> =
    dyn FnMut(&[u8], Option<(&[u8], Attributes)>) -> Result<()> + 'w;

/// Receives the SSTables with the saved data, and may write amendments.
pub(super) type Amender<'a, E> =
    dyn FnMut(Vec<StoreTable>, &mut AmendmentWriter<'_>) -> Result<(), E> + 'a;

/// Where the saved data goes.
#[derive(Clone, Copy, Debug)]
pub(crate) enum CopyTarget<'a> {
    /// A new store in this directory.
    Store(&'a Path),
    /// Nowhere, because only the amendments are of interest. The intact SSTables are read in place, and
    /// the rewritten ones go into this temporary directory.
    #[cfg_attr(not(feature = "cli"), allow(dead_code, reason = "only the program prints a plan"))]
    Preview(&'a Path),
}

pub(super) fn build<E: From<Error>>(
    plan: &BuildPlan,
    vfs: &dyn Vfs,
    target: CopyTarget<'_>,
    runtime: &dyn Runtime,
    amend: &mut Amender<'_, E>,
) -> Result<Repaired, E> {
    let out = match target {
        CopyTarget::Store(out) => out,
        CopyTarget::Preview(scratch) => return preview(plan, vfs, scratch, runtime, amend),
    };
    let private = plan.view.as_ref().and_then(|view| vfs.with_permissions_of(&view.any_file()));
    let vfs = private.as_deref().unwrap_or(vfs);
    // The directory of an unfinished copy is accepted, and that may be the very store under repair.
    let source = plan.view.as_ref().and_then(|view| view.dir.canonicalize().ok());
    if source.is_some() && source == out.canonicalize().ok() {
        let what = format!("{} is the store itself; repair needs another directory", out.display());
        return Err(Error::InvalidArgument(what).into());
    }
    let _lock = claim_dir(vfs, out)?;

    let built = write_store(plan, vfs, out, runtime, amend);
    if built.is_err() {
        // If this fails too, the marker file shows that the leftovers are no store.
        let _ = clean_up_failed(vfs, out);
    }
    built
}

fn write_store<E: From<Error>>(
    plan: &BuildPlan,
    vfs: &dyn Vfs,
    out: &Path,
    runtime: &dyn Runtime,
    amend: &mut Amender<'_, E>,
) -> Result<Repaired, E> {
    let mut build = StoreBuilder::new(plan, vfs, out, runtime);
    for unit in &plan.units {
        if unit.is_copy() {
            build.copy(unit)?;
        } else {
            build.merge(unit)?;
        }
    }
    let mut last_seqno = build.replay_wals(plan)?.max(plan.in_tables);
    let next = last_seqno.plus(1);
    if build.amend(next, amend)? {
        last_seqno = next;
    }

    copy_settings(plan, vfs, out)?;
    let edit = build.commit(plan, last_seqno)?;
    let added = edit.tables_added.iter().map(|(_, table)| table);
    Ok(Repaired {
        store: build.store,
        tables: added.clone().count() as u64,
        table_bytes: added.clone().map(|table| table.size).sum(),
        entries: added.map(|table| table.entries).sum(),
        last_seqno,
    })
}

/// Runs `amend` on the data that a new store would have, and discards the amendments.
fn preview<E: From<Error>>(
    plan: &BuildPlan,
    vfs: &dyn Vfs,
    scratch: &Path,
    runtime: &dyn Runtime,
    amend: &mut Amender<'_, E>,
) -> Result<Repaired, E> {
    let mut build = StoreBuilder::new(plan, vfs, scratch, runtime);
    let mut tables = Vec::new();
    for unit in &plan.units {
        if unit.is_copy() {
            let SurveyedTable { table, meta, .. } = &unit.tables[0];
            let meta = Some(meta.clone());
            tables.push(StoreTable {
                level: Some(unit.level),
                meta,
                is_live: true,
                ..table.clone()
            });
        } else {
            build.merge(unit)?;
        }
    }
    build.replay_wals(plan)?;

    tables.extend(build.open_tables()?);
    amend(tables, &mut |_, _| Ok(()))?;
    Ok(Repaired::default())
}

/// Gives the new store the saved settings, unless they are corrupt.
fn copy_settings(plan: &BuildPlan, vfs: &dyn Vfs, out: &Path) -> Result<()> {
    let Some(view) = plan.view.as_ref().filter(|view| view.has_settings()) else { return Ok(()) };
    match none_if_corrupt(Settings::read(vfs, &view.dir))? {
        Some(settings) => settings.write(vfs, out),
        None => Ok(()),
    }
}

/// Returns the store's compression setting. If the manifest is lost, the SSTables reveal it.
fn bottom_compression(plan: &BuildPlan) -> BottomCompression {
    let tables = plan.units.iter().flat_map(|unit| &unit.tables);
    let mut footers = tables.filter_map(|it| read_footer(&*it.table.file).ok());
    match plan.view.as_ref().and_then(|view| view.state.as_ref()) {
        Some(state) => BottomCompression::of(state),
        None if footers.any(|(it, _)| it.version == ZSTD_VERSION) => BottomCompression::Zstd,
        None => BottomCompression::Inherit,
    }
}

struct StoreBuilder<'b> {
    vfs: &'b dyn Vfs,
    out: &'b Path,
    runtime: &'b dyn Runtime,
    store: StoreId,
    compression: BottomCompression,
    next: u64,
    tables: Vec<(Level, TableMeta)>,
}

impl<'b> StoreBuilder<'b> {
    fn new(plan: &BuildPlan, vfs: &'b dyn Vfs, out: &'b Path, runtime: &'b dyn Runtime) -> Self {
        StoreBuilder {
            vfs,
            out,
            runtime,
            store: StoreId(runtime.random_u64()),
            compression: bottom_compression(plan),
            next: plan.next_file.0,
            tables: Vec::new(),
        }
    }

    fn new_number(&mut self) -> FileNumber {
        self.next += 1;
        FileNumber(self.next - 1)
    }

    fn new_id(&self) -> FileId {
        FileId(self.runtime.random_u64())
    }

    fn copy(&mut self, unit: &MergeUnit) -> Result<()> {
        for table in &unit.tables {
            let path = self.out.join(filename::table(table.meta.number));
            let to = self.vfs.create(&path)?;
            if copy_checked(&*table.table.file, &BTreeMap::new(), &*to)? > 0 {
                let what = "it changed while it was copied; the disk is failing";
                return Err(Error::corruption(table.table.path(), None, what));
            }
            to.sync()?;
            self.tables.push((unit.level, table.meta.clone()));
        }
        Ok(())
    }

    fn merge(&mut self, unit: &MergeUnit) -> Result<()> {
        let tables = unit.tables.iter().map(|SurveyedTable { table, meta, .. }| StoreTable {
            meta: Some(meta.clone()),
            ..table.clone()
        });
        let inputs = unit.tables.iter().map(|table| table.meta.number).collect();
        let mut versions = Versions::of_tables(tables.collect(), KeyInterval::default())?;

        // Take the range tombstones from the metadata too. Their entries may have been in a lost
        // block, and the keys that they deleted must not reappear.
        let ranges = unit.tables.iter().flat_map(|table| &*table.meta.ranges.tombstones);
        let ranges = ranges.chain(&*unit.ranges).cloned().collect();
        let mut read = 0;
        self.write_run(&mut versions, unit.level, inputs, ranges, &mut |_| {
            read += 1;
            true
        })?;

        // The survey already reported the unreadable blocks. Fail if more have become unreadable
        // since.
        if let Some(SurveyedTable { table, .. }) = unit.tables.first()
            && read < unit.tables.iter().map(|table| table.entries).sum::<u64>()
        {
            let what = "fewer entries are readable than on the first read; the disk is failing";
            return Err(Error::corruption(table.path(), None, what));
        }
        Ok(())
    }

    /// Writes the WALs' records to L0 SSTables, and returns the last sequence number.
    fn replay_wals(&mut self, plan: &BuildPlan) -> Result<SeqNo> {
        let wals = plan.wals.iter().map(|part| part.wal.clone()).collect();
        let mut last = SeqNo::ZERO;
        let mut versions =
            Versions::of_wals(wals, Vec::new(), KeyInterval::default(), /* filter */ None)?;
        self.write_run(&mut versions, Level(0), Vec::new(), Vec::new(), &mut |version| {
            let is_in = |part: &&WalPart| part.wal.file.path() == version.place.path;
            let part = plan.wals.iter().find(is_in);
            let is_kept = part
                .is_some_and(|part| part.should_replay(version.seqno, plan.in_tables))
                && version.dead != Some(DeadReason::BehindEnd);
            if is_kept {
                last = last.max(version.seqno);
            }
            is_kept
        })?;
        Ok(last)
    }

    /// Opens the SSTables that have been written so far.
    fn open_tables(&self) -> Result<Vec<StoreTable>> {
        let mut opener = FileOpener::new(self.vfs, self.out);
        let mut tables = Vec::new();
        for (level, meta) in &self.tables {
            let file = self.vfs.open(&self.out.join(filename::table(meta.number)), Access::Read)?;
            let table = StoreTable::new(meta.number, opener.adopt(file)?);
            tables.push(StoreTable { level: Some(*level), meta: Some(meta.clone()), ..table });
        }
        Ok(tables)
    }

    /// Writes the amendments to L0 with this sequence number. Returns whether there were any.
    fn amend<E: From<Error>>(
        &mut self,
        seqno: SeqNo,
        amend: &mut Amender<'_, E>,
    ) -> Result<bool, E> {
        let tables = self.open_tables()?;
        let mut writer = None;
        amend(tables, &mut |key, value| {
            let (kind, stored) = match value {
                Some((value, attributes)) => attributes.stored(value),
                None => (ValueKind::Delete, Default::default()),
            };
            let table = self.table(&mut writer, Level(0), &[], /* may_end */ true)?;
            table.add(key, Trailer::new(seqno, kind), &stored)
        })?;

        let Some(writer) = writer else { return Ok(false) };
        self.tables.push((Level(0), writer.finish()?));
        Ok(true)
    }

    /// Returns the writer of the current SSTable. If that SSTable is full and `may_end` is set,
    /// starts a new one first.
    fn table<'w>(
        &mut self,
        writer: &'w mut Option<TableWriter>,
        level: Level,
        inputs: &[FileNumber],
        may_end: bool,
    ) -> Result<&'w mut TableWriter> {
        if let Some(full) = writer.take_if(|it| may_end && it.written_bytes() > TABLE_SIZE) {
            self.tables.push((level, full.finish()?));
        }
        match writer {
            Some(table) => Ok(table),
            none => Ok(none.insert(self.create_table(level, inputs)?)),
        }
    }

    /// Writes the surviving versions and range tombstones as one sorted run, and skips duplicates.
    /// All versions of a user key go into the same SSTable.
    fn write_run(
        &mut self,
        versions: &mut Versions,
        level: Level,
        inputs: Vec<FileNumber>,
        mut ranges: Vec<RangeTombstone>,
        keep: &mut dyn FnMut(&KeyVersion<'_>) -> bool,
    ) -> Result<()> {
        let mut writer: Option<TableWriter> = None;
        let mut last: Option<InternalKey> = None;
        let mut write = |user: &[u8], trailer: Trailer, value: &[u8]| -> Result<()> {
            let before = last.as_ref().map(InternalKey::as_pair);
            if before == Some((user, trailer)) {
                return Ok(());
            }
            let is_new_key = before.is_none_or(|(before, _)| before != user);
            self.table(&mut writer, level, &inputs, is_new_key)?.add(user, trailer, value)?;
            last = Some(InternalKey { user: user.to_vec(), trailer });
            Ok(())
        };

        ranges.sort_by(|a, b| key::compare((&a.from, a.trailer()), (&b.from, b.trailer())));
        let mut ranges = ranges.into_iter().peekable();
        while let Some(version) = versions.next()? {
            let trailer = Trailer::new(version.seqno, version.kind);
            let is_before = |range: &RangeTombstone| {
                key::compare((&range.from, range.trailer()), (version.key, trailer)).is_lt()
            };
            while let Some(range) = ranges.next_if(is_before) {
                write(&range.from, range.trailer(), &range.to)?;
            }
            if keep(&version) {
                write(version.key, trailer, &version.stored())?;
            }
        }
        for range in ranges {
            write(&range.from, range.trailer(), &range.to)?;
        }

        if let Some(writer) = writer {
            self.tables.push((level, writer.finish()?));
        }
        Ok(())
    }

    fn create_table(&mut self, level: Level, inputs: &[FileNumber]) -> Result<TableWriter> {
        let number = self.new_number();
        let origin = TableOrigin::new(self.store, number, level, Origin::Repair, self.runtime);
        let origin = TableOrigin { inputs: inputs.to_vec(), ..origin };
        let file = self.vfs.create(&self.out.join(filename::table(number)))?;

        #[cfg_attr(not(feature = "zstd"), allow(unused_mut, reason = "this build writes LZ4"))]
        let mut writer = TableWriter::new(file, WriterOptions::default(), origin);
        #[cfg(feature = "zstd")]
        if level == Level::MAX && self.compression == BottomCompression::Zstd {
            writer.use_zstd(TABLE_SIZE);
        }
        Ok(writer)
    }

    /// Writes a WAL, a complete manifest, and CURRENT.
    fn commit(&mut self, plan: &BuildPlan, last_seqno: SeqNo) -> Result<Edit> {
        let wal = self.new_number();
        let manifest = self.new_number();
        let meta = LogMeta { number: wal, id: self.new_id(), size: WAL_SIZE };
        let order = if plan.predates_keyspaces { COMPARATOR } else { STORE_ORDER };
        let edit = Edit {
            time_ms: self.runtime.now_ms(),
            reason: Reason::Recovery,
            store: Some(StoreInfo {
                id: self.store,
                comparator: order.to_owned(),
                format_version: self.compression.format_version(),
            }),
            next_file: Some(FileNumber(self.next)),
            last_seqno: Some(last_seqno),
            counters: Some(plan.counters),
            logs_added: vec![meta],
            tables_added: std::mem::take(&mut self.tables),
            ..Edit::default()
        };
        // Reject an inconsistent tree.
        let applied = State::default().apply(&edit);
        applied.map_err(|reason| Error::corruption(self.out, None, reason))?;

        let id = self.new_id();
        let path = self.out.join(filename::manifest(manifest));
        let mut bytes = self.header(FileKind::Manifest, id, manifest);
        frame::encode(&mut bytes, id, HEADER_SIZE as u64, FrameKind::Edit, 0, &[&edit.encode()]);
        self.write(&path, &bytes, 0)?;
        let wal_bytes = self.wal(meta, manifest, bytes.len() as u64);
        self.write(&self.out.join(filename::log(wal)), &wal_bytes, WAL_SIZE)?;
        self.vfs.sync_dir(self.out)?;

        let temp = self.out.join(filename::CURRENT_TEMP);
        self.write(&temp, filename::encode_current(manifest).as_bytes(), 0)?;
        self.vfs.rename(&temp, &self.out.join(filename::CURRENT))?;
        self.vfs.sync_dir(self.out)?;
        self.vfs.remove(&self.out.join(filename::CHECKPOINT_TEMP))?;
        self.vfs.sync_dir(self.out)?;
        Ok(edit)
    }

    fn header(&self, kind: FileKind, id: FileId, number: FileNumber) -> Vec<u8> {
        let is_manifest = kind == FileKind::Manifest;
        let version = if is_manifest { self.compression.format_version() } else { BASE_VERSION };
        let created_ms = self.runtime.now_ms();
        Header { kind, version, id, store: self.store, number, created_ms }.encode().to_vec()
    }

    /// Returns the bytes of a closed WAL: the header, a frame that records the manifest as fsynced,
    /// and two close frames.
    fn wal(&self, meta: LogMeta, manifest: FileNumber, manifest_synced: u64) -> Vec<u8> {
        let mut bytes = self.header(FileKind::Wal, meta.id, meta.number);
        let mark = MarkPayload { manifest, manifest_synced }.encode();
        frame::encode(&mut bytes, meta.id, HEADER_SIZE as u64, FrameKind::Mark, 0, &[&mark]);
        let wal_end = bytes.len() as u64;
        let close = ClosePayload { wal_end, manifest, manifest_synced }.encode();
        debug_assert!(bytes.len() + 2 * frame_size(close.len()) <= WAL_SIZE as usize);
        for _ in 0..2 {
            let at = bytes.len() as u64;
            frame::encode(&mut bytes, meta.id, at, FrameKind::Close, 0, &[&close]);
        }
        bytes
    }

    /// Writes a new file with these bytes, zero-filled up to `size`, and makes its content durable.
    fn write(&self, path: &Path, bytes: &[u8], size: u64) -> Result<()> {
        let file = self.vfs.create(path)?;
        file.allocate(size, Fill::Zeros)?;
        file.write_at(bytes, 0)?;
        file.sync()
    }
}
