//! Finds out why bytes fail their checksum.

use std::collections::HashMap;
use std::path::Path;

use super::{CorruptionCause, Diagnosis};
use crate::error::Result;
use crate::format::block::{self, Block, BlockKind};
use crate::format::bloom_filter::hash;
use crate::format::coding::mix;
use crate::format::key::Trailer;
use crate::format::table::Handle;
use crate::inspect::table::block::read_part;
use crate::inspect::table::parts::{PartName, Parts};
use crate::record::FileWindow;
use crate::types::FileId;
use crate::vfs::File;

/// The smallest unit in which disks and file systems lose data.
const SECTOR_SIZE: u64 = 512;

const PAGE_SIZE: u64 = 4096;

/// The minimum length of a run of equal bytes that is unlikely to be a coincidence.
const RUN_MIN: usize = 64;

/// How many bytes beyond a block to search for the end of a run of equal bytes.
const EXTENT_MAX: u64 = 1 << 20;

/// The maximum number of corrupt bytes to search for in other locations.
const SEARCHED_MAX: u64 = 64 << 20;

/// Finds the causes of corruption in a part of an SSTable, when a single flipped bit does not
/// explain it.
pub(super) fn of(
    parts: &Parts<'_>,
    name: PartName,
    handle: Handle,
) -> Result<Vec<CorruptionCause>> {
    let file = parts.file;
    let report = &parts.report;
    let bytes = read_part(file, handle)?;
    let at_end = handle.end() == Some(report.size) && report.footer.is_none();
    if (bytes.len() as u64) < u64::from(handle.size) || at_end {
        return Ok(vec![CorruptionCause::Cut { size: report.size }]);
    }

    let mut causes = Vec::from_iter(overwritten(file, &bytes, handle.offset)?);
    if let Some(kind) = name.kind()
        && let Some(id) = report.id
    {
        causes.extend(detect_misplaced_block(&bytes, id, handle.offset, kind, name, parts));
    }
    if causes.is_empty() {
        causes.push(CorruptionCause::Unknown);
    }
    Ok(causes)
}

/// Detects data that was overwritten with zeros or ones. Reports the longest such run, in whole
/// sectors if possible, even where it extends beyond the block.
fn overwritten(file: &dyn File, bytes: &[u8], base: u64) -> Result<Option<CorruptionCause>> {
    let Some((at, size, byte)) = longest_fill_run(bytes) else { return Ok(None) };
    let mut start = base + at as u64;
    let mut end = base + (at + size) as u64;
    if at == 0 {
        let from = start.saturating_sub(EXTENT_MAX);
        let before = read_part(file, Handle { offset: from, size: (start - from) as u32 })?;
        start -= before.iter().rev().take_while(|&&other| other == byte).count() as u64;
    }
    if at + size == bytes.len() {
        let after = read_part(file, Handle { offset: end, size: EXTENT_MAX as u32 })?;
        end += after.iter().take_while(|&&other| other == byte).count() as u64;
    }

    let (offset, size, sector_size) = aligned_range(start, end).unwrap_or((start, end - start, 1));
    let covers = offset < base + bytes.len() as u64 && offset + size > base;
    Ok(covers.then_some(CorruptionCause::Overwritten { offset, size, byte, sector_size }))
}

/// Returns the longest run of 0x00 or 0xff bytes as (start, length, byte), if it is too long to be
/// a coincidence.
fn longest_fill_run(bytes: &[u8]) -> Option<(usize, usize, u8)> {
    let mut best: Option<(usize, usize, u8)> = None;
    let mut start = 0;
    while let Some(&byte) = bytes.get(start) {
        let size = bytes[start..].iter().take_while(|&&other| other == byte).count();
        let longest = best.map_or(RUN_MIN - 1, |(_, size, _)| size);
        if matches!(byte, 0 | 0xff) && size > longest {
            best = Some((start, size, byte));
        }
        start += size;
    }
    best
}

/// Returns the whole sectors between `start` and `end` as (offset, total size, unit size). The unit
/// is a page if the sectors form whole pages.
fn aligned_range(start: u64, end: u64) -> Option<(u64, u64, u32)> {
    let whole = |unit: u64| {
        let first = start.next_multiple_of(unit);
        let last = end / unit * unit;
        (last > first).then(|| (first, last - first, unit as u32))
    };
    let sectors @ (_, sectors_size, _) = whole(SECTOR_SIZE)?;
    match whole(PAGE_SIZE) {
        Some(pages @ (_, pages_size, _)) if pages_size == sectors_size => Some(pages),
        _ => Some(sectors),
    }
}

/// Detects a block that is intact, but was written for another offset or file.
///
/// The checksum is mixed with the file id and the offset. So for a block from this file, the
/// difference between the actual and the expected checksum reveals the original offset.
fn detect_misplaced_block(
    bytes: &[u8],
    id: FileId,
    offset: u64,
    kind: BlockKind,
    name: PartName,
    parts: &Parts<'_>,
) -> Option<CorruptionCause> {
    let difference = block::mix_of(bytes)? ^ mix(id, offset);
    let from = (offset as u32 ^ (offset >> 32) as u32 ^ difference) as u64;
    let position = parts.position_of(from);
    let begins = position.and_then(|position| parts.handle(position));
    if begins.is_some_and(|block| block.offset == from && from != offset) {
        let size = bytes.len() as u64;
        return Some(CorruptionCause::Elsewhere {
            offset,
            size,
            from_offset: from,
            from_path: None,
        });
    }

    // Any bytes match the checksum for some file id, so a match proves nothing. Also require that
    // the block decodes, and that none of its keys is in the range that the index assigns to this
    // block. A partly overwritten block would still have some keys in that range.
    let other_id = FileId(u64::from(difference ^ mix(id, 0)));
    let content = block::unseal(kind, bytes.to_vec(), other_id, offset).ok()?;
    let block = Block::new(content).ok().filter(|block| block.verify_order().is_ok())?;
    let PartName::Data(position) = name else { return None };
    let index = parts.index.value.as_ref()?.block();
    let position = usize::try_from(position).ok().filter(|at| *at < index.count())?;
    let is_ours = (0..block.count()).map(|entry| block.user_key(entry)).any(|user| {
        let is_late = position == 0 || index.compare(position - 1, &user, Trailer::LAST).is_lt();
        is_late && index.compare(position, &user, Trailer::FIRST).is_ge()
    });

    // Overwriting only the block's shared key prefix also changes every key, but leaves the
    // sequence numbers in this SSTable's range. So require that they are all outside that range.
    let table = parts.properties.value.as_ref()?;
    let has_foreign_seqnos = (0..block.count()).map(|entry| block.trailer(entry)).all(|trailer| {
        trailer.kind().is_some() && !(table.min_seqno..=table.max_seqno).contains(&trailer.seqno())
    });
    (has_foreign_seqnos && !is_ours).then_some(CorruptionCause::Foreign)
}

/// Finds out where wrong bytes came from, by searching this file and `others` for copies of the
/// corrupt sectors. Covers only the parts whose cause is still `Unknown` or `Foreign`.
pub(super) fn search_elsewhere(
    file: &dyn File,
    others: &[&dyn File],
    diagnoses: &mut [Diagnosis],
) -> Result<()> {
    let mut sector_hashes: HashMap<u64, (usize, u64)> = HashMap::new();
    let mut budget = SEARCHED_MAX;
    for (number, Diagnosis { finding, causes, .. }) in diagnoses.iter().enumerate() {
        let unexplained =
            matches!(causes[..], [CorruptionCause::Unknown | CorruptionCause::Foreign]);
        if let Some(offset) = finding.offset
            && let Some(size) = finding.size
            && unexplained
            && size <= budget
        {
            budget -= size;
            let start = offset.next_multiple_of(SECTOR_SIZE);
            sectors(file, start, offset + size, &mut |at, sector| {
                if sector.iter().any(|byte| *byte != sector[0]) {
                    sector_hashes.insert(hash(sector), (number, at));
                }
            })?;
        }
    }

    if sector_hashes.is_empty() {
        return Ok(());
    }
    let others = others.iter().map(|other| (Some(other.path()), *other));
    for (path, source) in std::iter::once((None, file)).chain(others) {
        sectors(source, 0, source.size()?, &mut |at, sector| {
            if let Some(&(number, place)) = sector_hashes.get(&hash(sector))
                && (path, place) != (None, at)
            {
                let causes = &mut diagnoses[number].causes;
                causes.retain(|cause| *cause != CorruptionCause::Unknown);
                record_copied_sector(causes, place, at, path);
            }
        })?;
    }
    Ok(())
}

/// Visits the whole sectors from `at` to `end`, with their offsets.
fn sectors(
    file: &dyn File,
    mut at: u64,
    end: u64,
    visit: &mut dyn FnMut(u64, &[u8]),
) -> Result<()> {
    let mut window = FileWindow::growing(file, end);
    while at + SECTOR_SIZE <= end {
        let sector = window.get(at, SECTOR_SIZE)?;
        if sector.len() as u64 == SECTOR_SIZE {
            visit(at, sector);
        }
        at += SECTOR_SIZE;
    }
    Ok(())
}

/// Records that the sector at offset `place` is a copy of the sector at offset `at` in `path`
/// (`None` for this file). Extends the previous cause if the sectors are adjacent in both files.
fn record_copied_sector(
    causes: &mut Vec<CorruptionCause>,
    place: u64,
    at: u64,
    path: Option<&Path>,
) {
    if let Some(CorruptionCause::Elsewhere { offset, size, from_offset, from_path }) =
        causes.last_mut()
        && *offset + *size == place
        && *from_offset + *size == at
        && from_path.as_deref() == path
    {
        *size += SECTOR_SIZE;
        return;
    }
    causes.push(CorruptionCause::Elsewhere {
        offset: place,
        size: SECTOR_SIZE,
        from_offset: at,
        from_path: path.map(Path::to_owned),
    });
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Short runs and runs of other bytes are ignored. The longest remaining run is rounded down to
    /// whole sectors or pages.
    #[test]
    fn overwritten_sectors_are_detected() {
        let mut bytes: Vec<u8> = (0..20_000u32).map(|n| (n % 200) as u8 | 1).collect();
        assert_eq!(longest_fill_run(&bytes), None);
        bytes[400..463].fill(0);
        assert_eq!(longest_fill_run(&bytes), None);
        bytes[400..900].fill(0);
        bytes[5000..9000].fill(0xff);
        assert_eq!(longest_fill_run(&bytes), Some((5000, 4000, 0xff)));
        assert_eq!(longest_fill_run(&[]), None);

        for (start, end, expected) in [
            (500, 1030, Some((512, 512, 512))),
            (4000, 8200, Some((4096, 4096, 4096))),
            (4096, 8704, Some((4096, 4608, 512))),
            (500, 1000, None),
        ] {
            assert_eq!(aligned_range(start, end), expected);
        }
    }
}
