//! Determines how much of an SSTable is readable.

use std::sync::Arc;

use super::Loss;
use super::lenient::LenientFile;
use crate::error::{Error, Result};
use crate::format::key::InternalKey;
use crate::format::table::{Origin, Properties, TableMeta};
use crate::inspect::Halt;
use crate::inspect::check::tables::{TableEvent, VerifiedTable, verify};
use crate::inspect::finding::Finding;
use crate::inspect::inventory::StoreTable;
use crate::inspect::table::TableWalk;
use crate::inspect::table::doctor::{changes, doctor};
use crate::types::{FileNumber, SeqNo};

/// An SSTable that is at least partly readable.
#[derive(Debug)]
pub(super) struct SurveyedTable {
    pub(super) table: StoreTable,
    /// The SSTable's metadata for the manifest. For a corrupt SSTable, only the keys and sequence
    /// numbers are valid.
    pub(super) meta: TableMeta,
    /// Whether the SSTable can be copied unchanged.
    pub(super) is_intact: bool,
    /// Whether reads of the SSTable go through patches that correct its corruption.
    pub(super) is_patched: bool,
    /// The number of readable entries.
    pub(super) entries: u64,
    pub(super) group: Option<TableGroup>,
}

#[derive(Debug, Default)]
pub(super) struct Survey {
    pub(super) found: Option<SurveyedTable>,
    pub(super) findings: Vec<Finding>,
    pub(super) losses: Vec<Loss>,
    entries: u64,
}

/// Reads an SSTable. If it has corruption that can be corrected and verified by checksum, reads it
/// again with the corrections applied.
pub(super) fn survey(table: &StoreTable) -> Result<Survey> {
    let survey = read(table)?;
    if survey.findings.iter().any(Finding::is_corruption)
        && let Some(mended) = patched(table)?
    {
        let Survey { found, losses, .. } = read(&mended)?;
        let found = found.map(|found| SurveyedTable { is_patched: true, ..found });
        return Ok(Survey { found, losses, ..survey });
    }
    Ok(survey)
}

/// Returns the SSTable with all patches from `doctor` applied in memory, or `None` if there are no
/// patches. The file itself is not modified.
fn patched(table: &StoreTable) -> Result<Option<StoreTable>> {
    let mut patches = match doctor(&*table.file, &[]) {
        Ok(diagnoses) => changes(&diagnoses),
        Err(Error::NotOurs { .. } | Error::Corruption(_)) => return Ok(None),
        Err(error) => return Err(error),
    };
    // Drop patches beyond the end of a truncated file. Its data blocks can be found without them.
    let size = table.file.size()?;
    patches.retain(|offset, bytes| offset + bytes.len() as u64 <= size);
    if patches.is_empty() {
        return Ok(None);
    }
    let file = Arc::new(LenientFile { file: Arc::clone(&table.file), patches });
    Ok(Some(StoreTable { file, ..table.clone() }))
}

fn read(table: &StoreTable) -> Result<Survey> {
    let mut survey = Survey::default();
    let read = verify(table, None, &mut |event| {
        if let TableEvent::Found(found) = event {
            survey.findings.push(found);
        }
        Ok::<(), Error>(())
    });
    let VerifiedTable { footer, properties, totals } =
        read.map_err(|(Halt::File(error) | Halt::Visitor(error))| error)?;
    let is_intact = !survey.findings.iter().any(Finding::is_corruption);

    let number = table.number;
    let size = table.file.size()?;
    let found = footer.as_ref().zip(properties.as_ref());
    let found = found.map(|(footer, properties)| TableMeta {
        number,
        ..TableMeta::of(properties, footer, size)
    });

    // Prefer the file's own footer, and fall back on the block handles in the manifest.
    let is_foreign = footer.is_some_and(|footer| table.check_id(&footer).is_some());
    let footer = footer.or(table.footer_from_manifest()?);
    let surveyed = if is_foreign { None } else { footer };
    let table = StoreTable { surveyed, ..table.clone() };

    let meta = match table.meta.clone().or(found) {
        Some(meta) if is_intact => {
            survey.entries = totals.entries;
            Some(meta)
        }
        _ if is_foreign => {
            let what = "the file was replaced by a different SSTable";
            survey.losses.push(whole_table_loss(&table, what));
            None
        }
        described => survey.count(&table, described)?,
    };

    let group = properties.as_ref().and_then(TableGroup::of);
    let entries = survey.entries;
    let found = |meta| SurveyedTable { table, meta, is_intact, is_patched: false, entries, group };
    survey.found = meta.map(found);
    Ok(survey)
}

/// Identifies the SSTables of one ingest or flush. They are valid only together.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum TableGroup {
    Ingest { job: u64, seqno: SeqNo },
    Flush { job: u64, first_wal: FileNumber },
}

impl TableGroup {
    pub(super) fn of(properties: &Properties) -> Option<TableGroup> {
        let job = properties.job;
        match properties.origin {
            Origin::Ingest => Some(TableGroup::Ingest { job, seqno: properties.max_seqno }),
            Origin::Flush => {
                Some(TableGroup::Flush { job, first_wal: *properties.inputs.first()? })
            }
            _ => None,
        }
    }
}

/// Returns the loss of a whole SSTable.
fn whole_table_loss(table: &StoreTable, what: impl Into<String>) -> Loss {
    let keys = table.meta.as_ref();
    let keys = keys.map(|meta| (Some(meta.smallest.user.clone()), meta.largest.user.clone()));
    Loss {
        keys,
        ops: table.meta.as_ref().map(|meta| meta.entries),
        ..Loss::new(table.path(), what)
    }
}

impl Survey {
    /// Reads all entries of a corrupt SSTable, records the losses, and returns the metadata for the
    /// readable rest.
    fn count(
        &mut self,
        table: &StoreTable,
        described: Option<TableMeta>,
    ) -> Result<Option<TableMeta>> {
        let Some(mut walk) = TableWalk::open(table.clone(), &mut Vec::new())? else {
            self.losses.push(whole_table_loss(table, "no data block can be found in the SSTable"));
            return Ok(None);
        };

        let mut lost = Vec::new();
        let mut span: Option<TableMeta> = None;
        while walk.advance(&mut lost)? {
            let key = InternalKey { user: walk.key().to_vec(), trailer: walk.trailer() };
            let seqno = key.trailer.seqno();
            let span = span.get_or_insert_with(|| TableMeta {
                number: table.number,
                id: walk.id,
                smallest: key.clone(),
                min_seqno: seqno,
                ..TableMeta::default()
            });
            span.largest = key;
            span.entries += 1;
            span.min_seqno = span.min_seqno.min(seqno);
            span.max_seqno = span.max_seqno.max(seqno);
        }

        // Range tombstones in the metadata are kept. Without metadata, a lost range tombstone may
        // have deleted any key.
        for block in &lost {
            let mut loss = block_loss(block);
            if described.is_none() {
                loss.keys = None;
            }
            self.losses.push(loss);
        }
        if let Some(offset) = walk.truncated_at
            && let Some(left) = &span
        {
            let size = table.file.size()?.saturating_sub(offset);
            let end = truncation_loss(table, left, described.as_ref(), lost.is_empty());
            self.losses.extend(end.map(|loss| loss.at(offset, size)));
        }

        self.entries = span.as_ref().map_or(0, |span| span.entries);
        // Prefer the recorded metadata to the metadata computed from the readable entries. The
        // recorded ranges include the lost blocks, which matters for ordering the SSTables.
        let described = described.filter(|it| span.is_some() || !it.ranges.tombstones.is_empty());
        Ok(described.or(span))
    }
}

/// Returns a `Loss` for the entries that were cut off the end of a truncated SSTable, or `None` if
/// no entries were cut off. `is_only_loss` means that no other block is lost.
fn truncation_loss(
    table: &StoreTable,
    left: &TableMeta,
    described: Option<&TableMeta>,
    is_only_loss: bool,
) -> Option<Loss> {
    let Some(whole) = described else {
        return Some(Loss::unknown(
            table.path(),
            "the SSTable is truncated; the missing contents are unknown",
        ));
    };
    let keys = (Some(left.largest.user.clone()), whole.largest.user.clone());
    let what = &format!("the end of the SSTable{OLDER_VERSIONS}");
    let ops = is_only_loss.then(|| whole.entries.saturating_sub(left.entries));
    let loss = Loss { keys: Some(keys), ops, ..Loss::new(table.path(), what) };
    (left.largest != whole.largest).then_some(loss)
}

/// Ends the description of a lost part of an SSTable. It no longer applies once that part is recovered.
pub(super) const OLDER_VERSIONS: &str = "; older versions of its keys may reappear";

/// Returns the loss of a data block. The first block has no lower key bound.
fn block_loss(lost: &Finding) -> Loss {
    let keys = lost.keys.clone();
    let keys = keys.map(|(first, last)| ((lost.offset != Some(0)).then_some(first), last));
    let what = &format!("a data block{OLDER_VERSIONS}");
    Loss { keys, offset: lost.offset, size: lost.size, ..Loss::new(&lost.path, what) }
}
