//! Copies the store's own records out of the SSTables that a FIFO compaction drops.

use std::collections::BTreeMap;
use std::sync::Arc;

use crate::engine::compaction::Job;
use crate::engine::compaction::picker::fifo::may_have_own_records;
use crate::engine::tree::table_cache::TableFile;
use crate::engine::tree::version::Version;
use crate::engine::write::writer::StoreWriter;
use crate::error::Result;
use crate::format::key::Trailer;
use crate::format::keyspace::Keyspace;
use crate::format::table::{Origin, TableMeta};
use crate::runtime::probe::Probe;
use crate::table::{TableIter, TableWriter, WriterOptions};
use crate::types::{FileNumber, SeqNo, ValueKind};

/// The newest version of each key.
type Records = BTreeMap<Vec<u8>, (Trailer, Vec<u8>)>;

impl StoreWriter {
    /// Writes the live records of the system keyspace in `inputs` to a new, durable SSTable. Returns
    /// `None` if there are none.
    ///
    /// The inputs are sorted newest first, and no older SSTable has such records. Snapshots do not
    /// matter, because under FIFO compaction they hold their SSTables.
    pub(super) fn copy_own_records(
        &self,
        id: u64,
        job: &Job,
        inputs: &[Arc<TableFile>],
        version: &Version,
    ) -> Result<Option<TableMeta>> {
        let mut records = read_own_records(inputs)?;
        records.retain(|key, (trailer, _)| {
            let range = version.ranges().and_then(|ranges| ranges.over(key, SeqNo::MAX));
            !trailer.is_tombstone() && range.is_none_or(|range| range.seqno < trailer.seqno())
        });
        if records.is_empty() {
            return Ok(None);
        }

        let numbers: Vec<_> = inputs.iter().map(|file| file.meta.number).collect();
        let options = WriterOptions {
            compression: self.reader.options.block_compression(),
            ..WriterOptions::default()
        };
        let (number, mut writer) = self.reader.files.create_table(
            (Origin::Compaction, id),
            job.output,
            &numbers,
            options,
        )?;
        writer.timeline = Arc::clone(&version.timeline);
        Probe::KeptOwnRecords.hit();
        let written = self.write_own_records(writer, number, &records);
        if written.is_err() {
            self.reader.files.remove_table(number);
        }
        written.map(Some)
    }

    /// Fills the new SSTable `number`, and makes the file and its name durable.
    fn write_own_records(
        &self,
        mut writer: TableWriter,
        number: FileNumber,
        records: &Records,
    ) -> Result<TableMeta> {
        for (key, (trailer, value)) in records {
            writer.add(key, *trailer, value)?;
        }
        let table = writer.finish()?;
        self.reader.files.name_table(number)?;
        self.reader.files.sync_dir()?;
        Ok(table)
    }
}

fn read_own_records(inputs: &[Arc<TableFile>]) -> Result<Records> {
    let end = Keyspace::SYSTEM.end();
    let mut records = Records::new();
    for file in inputs.iter().filter(|file| may_have_own_records(&file.meta)) {
        let mut entries = TableIter::new(file.table()?);
        entries.seek(&Keyspace::SYSTEM.stored(b""), Trailer::FIRST)?;
        while entries.valid() {
            let (key, trailer) = entries.key();
            if *key >= *end {
                break;
            }
            if trailer.kind() != Some(ValueKind::DeleteRange) {
                records.entry(key.to_vec()).or_insert_with(|| (trailer, entries.value().to_vec()));
            }
            entries.next()?;
        }
    }
    Ok(records)
}
