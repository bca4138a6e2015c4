//! Explains each byte of an SSTable.

use std::ops::Range;

use super::block::{StoredBlock, correct_flip, read_part};
use super::parts::{PartName, Parts};
use super::search::ScannedRegion;
use super::{FooterReport, lz4};
use crate::error::{Error, Result};
use crate::format::block::{Block, BlockKind, Codec, TRAILER_SIZE, origin};
use crate::format::key::InternalKey;
use crate::format::table::Handle;
use crate::inspect::finding::Finding;
use crate::inspect::region::{Region, RegionVisitor, RegionWriter, region_holding};
use crate::vfs::File;

/// Visits every byte of a table as regions, in file order and without gaps: single fields where
/// data is stored uncompressed, larger regions elsewhere. With `unpack`, each compressed block is
/// followed by the fields of its content.
///
/// A part with a single flipped bit is described with that bit corrected. An unreadable part is a
/// single region.
pub fn layout<E: From<Error>>(
    file: &dyn File,
    unpack: bool,
    visit: &mut RegionVisitor<'_, E>,
) -> Result<(), E> {
    let parts = Parts::read(file)?;
    let report = &parts.report;
    if report.id.is_none() {
        let mut regions = RegionWriter::begin("table", 0, visit);
        regions.corrupt(report.offset, "unreadable without a valid footer")?;
        return footer(file, report, visit);
    }

    let others = [PartName::Filter, PartName::Properties, PartName::Index, PartName::Root];
    let mut put = |name: Option<PartName>, handle: Handle| {
        let part = name.map_or("data blocks".to_owned(), |name| name.to_string());
        let mut regions = RegionWriter::begin(part, handle.offset, visit);
        let block = match name {
            Some(name) => parts.block(name, handle)?,
            None => None,
        };
        match block {
            Some(block) => regions.block(&block, unpack),
            None => regions.corrupt(u64::from(handle.size), "no intact block found here"),
        }
    };

    let mut position = 0;
    for found in parts.data_blocks()? {
        match found {
            ScannedRegion::Block(BlockKind::Data, handle) => {
                put(Some(PartName::Data(position)), handle)?;
                position += 1;
            }
            ScannedRegion::Block(kind, handle) if report.footer.is_none() => {
                put(others.into_iter().find(|name| name.kind() == Some(kind)), handle)?;
            }
            ScannedRegion::Block(_, handle) | ScannedRegion::Gap(handle) => put(None, handle)?,
        }
    }

    if report.footer.is_some() {
        for name in others {
            if let Some(handle) = parts.place(name)? {
                put(Some(name), handle)?;
            }
        }
    }
    footer(file, report, visit)
}

fn footer<E: From<Error>>(
    file: &dyn File,
    report: &FooterReport,
    visit: &mut RegionVisitor<'_, E>,
) -> Result<(), E> {
    let size = report.end.saturating_sub(report.offset) as u32;
    let mut bytes = read_part(file, Handle { offset: report.offset, size })?;
    correct_flip(&mut bytes, report.offset, report.flipped);
    let mut regions = RegionWriter::begin("footer", report.offset, visit);
    let appended = report.size.saturating_sub(report.end);
    match &report.corruption {
        Some(corruption) if report.flipped.is_none() && appended == 0 => {
            regions.corrupt(bytes.len() as u64, &corruption.what)?;
        }
        _ => regions.footer(&bytes)?,
    }

    let mut regions = RegionWriter::begin("behind the footer", report.end, visit);
    regions.corrupt(appended, "these bytes are not part of the SSTable")
}

/// A part of an SSTable with all its bytes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PartBytes {
    /// The part's name.
    pub name: PartName,
    /// The part's location.
    pub handle: Handle,
    /// Its bytes as they are in the file.
    pub bytes: Vec<u8>,
    /// Its regions, with offsets from the start of the file.
    pub regions: Vec<Region>,
    /// For a compressed block, the decompressed content and its regions, with offsets from the
    /// start of the content.
    pub content: Option<(Vec<u8>, Vec<Region>)>,
    /// Whether the block's content was rearranged by columns before it was compressed.
    pub is_arranged: bool,
    /// The problem with the part, if any.
    pub finding: Option<Finding>,
    /// The single flipped bit that explains the corruption: (offset in the file, bit).
    pub flipped: Option<(u64, u8)>,
}

impl PartBytes {
    /// The bytes of a region.
    #[must_use]
    pub fn bytes_of(&self, region: &Region) -> &[u8] {
        let (bytes, base) = match (&self.content, region.is_packed) {
            (Some((content, _)), true) => (content.as_slice(), 0),
            _ => (self.bytes.as_slice(), self.handle.offset),
        };
        let start = usize::try_from(region.offset.saturating_sub(base)).unwrap_or(usize::MAX);
        let end = start.saturating_add(region.size as usize).min(bytes.len());
        bytes.get(start..end).unwrap_or_default()
    }
}

/// Reads one part of a table; none if it does not exist or cannot be found.
pub fn part(file: &dyn File, name: PartName) -> Result<Option<PartBytes>> {
    part_of(&Parts::read(file)?, name)
}

fn part_of(parts: &Parts<'_>, name: PartName) -> Result<Option<PartBytes>> {
    let file = parts.file;
    let report = &parts.report;
    let Some(handle) = parts.place(name)? else { return Ok(None) };
    if report.id.is_none() {
        return Ok(None);
    }

    let mut regions = Vec::new();
    let mut push = |region| {
        regions.push(region);
        Ok::<(), Error>(())
    };
    let Some(block) = parts.block(name, handle)? else {
        footer(file, report, &mut push)?;
        let bytes = read_part(file, handle)?;
        return Ok(Some(PartBytes {
            name,
            handle,
            bytes,
            regions,
            content: None,
            is_arranged: false,
            finding: report.corruption.clone(),
            flipped: report.flipped,
        }));
    };

    RegionWriter::begin(name.to_string(), handle.offset, &mut push)
        .block(&block, /* unpack */ true)?;
    let (packed, regions) = regions.into_iter().partition(|region: &Region| region.is_packed);
    let finding = parts.finding_of(name, &block);
    let is_packed = block.codec().is_some_and(|codec| codec != Codec::None);
    let is_arranged = block.codec().is_some_and(Codec::is_arranged);
    let StoredBlock { bytes, flipped, content, .. } = block;
    let content = if is_packed { content.map(|content| (content, packed)) } else { None };
    Ok(Some(PartBytes { is_arranged, name, handle, bytes, regions, content, finding, flipped }))
}

/// The maximum number of fields to list for one byte of a compressed block.
const FIELDS_MAX: usize = 8;

/// The meaning of a byte.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BytePlace {
    /// The byte's offset in the file.
    pub offset: u64,
    /// Its value.
    pub byte: u8,
    /// The field it belongs to.
    pub region: Region,
    /// For a byte of a compressed block: its role in the LZ4 format, and the range of decompressed
    /// bytes that it produces. If the block was rearranged by columns before compression, the range
    /// refers to the rearranged content.
    pub packed: Option<(&'static str, Range<u64>)>,
    /// The fields that contain the decompressed bytes in `packed`; at most eight.
    pub fields: Vec<Region>,
    /// The entry that the byte belongs to: its ordinal in the block, and its key.
    pub entry: Option<(u64, InternalKey)>,
    /// The problem with the part that contains the byte, if any.
    pub finding: Option<Finding>,
}

/// Explains the byte at `offset`; none past the end of the file.
pub fn at(file: &dyn File, offset: u64) -> Result<Option<BytePlace>> {
    let mut byte = [0];
    if file.read_at(&mut byte, offset)? == 0 {
        return Ok(None);
    }
    let [byte] = byte;
    let parts = Parts::read(file)?;
    let place = |region, finding| BytePlace {
        offset,
        byte,
        region,
        packed: None,
        fields: Vec::new(),
        entry: None,
        finding,
    };

    let name = name_of(&parts, offset)?;
    let found = match name {
        Some(name) => part_of(&parts, name)?.map(|part| (name, part)),
        None => None,
    };
    let Some((name, part)) = found else {
        let region = region_holding(offset, |visit| layout(file, /* unpack */ false, visit))?;
        let finding = parts.report.corruption.clone();
        return Ok(region.map(|region| place(region, finding)));
    };
    let Some(region) = part.regions.iter().find(|region| region.holds(offset)) else {
        return Ok(None);
    };

    let mut found = place(region.clone(), part.finding.clone());
    if let Some((content, fields)) = &part.content
        && region.name == "LZ4 bytes"
    {
        let stored = part.bytes.len().saturating_sub(TRAILER_SIZE);
        let at = (offset - part.handle.offset) as usize;
        if let Some((role, made)) = lz4::element(&part.bytes[..stored], at) {
            let places =
                made.clone().map(|at| if part.is_arranged { origin(content, at) } else { at });
            let places = places.collect::<Vec<_>>();
            let overlaps = |region: &&Region| places.iter().any(|at| region.holds(*at));
            found.fields = fields.iter().filter(overlaps).take(FIELDS_MAX).cloned().collect();
            found.packed = Some((role, made));
        }
        let block = Block::new(content.clone()).ok();
        if let Some(field) = found.fields.first()
            && let Some(block) = block
        {
            found.entry = entry_of(field, &block);
        }
    } else if let PartName::Data(_) = name {
        let block = parts.data_block(part.handle)?;
        found.entry = block.and_then(|block| entry_of(region, &block));
    }
    Ok(Some(found))
}

fn name_of(parts: &Parts<'_>, offset: u64) -> Result<Option<PartName>> {
    for name in PartName::OTHERS {
        let place = parts.place(name)?.map(|place| place.offset..place.end().unwrap_or(0));
        if place.is_some_and(|place| place.contains(&offset)) {
            return Ok(Some(name));
        }
    }
    Ok(parts.position_of(offset).map(|position| PartName::Data(position as u64)))
}

/// Returns the ordinal and key of the entry that a field of a data block belongs to.
fn entry_of(field: &Region, block: &Block) -> Option<(u64, InternalKey)> {
    let (_, entry) = field.name.rsplit_once("of entry ")?;
    let entry = entry.parse().ok().filter(|entry| *entry < block.count())?;
    Some((entry as u64, block.key(entry)))
}
