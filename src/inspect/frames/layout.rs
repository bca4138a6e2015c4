//! Explains every byte of a WAL or manifest.
//!
//! Invariant: the regions cover the file from its first byte to its last, without gaps or overlaps,
//! whatever it contains. A malformed record is unexplained.

use super::{FileExpectation, FileHeader, RawFrame, RawPart, read_header, walk};
use crate::error::{Error, Result};
use crate::format::batch::Op;
use crate::format::edit::EDIT_FIELDS;
use crate::format::frame::FRAME_HEADER_SIZE;
use crate::format::header::{FileKind, HEADER_SIZE};
use crate::inspect::region::{
    Purpose, Region, RegionVisitor, RegionWriter, preview, region_holding,
};
use crate::inspect::wal::WalRecord;
use crate::inspect::{manifest, utc};
use crate::record::{ScanItem, Scanner};
use crate::vfs::File;

/// Visits the regions that cover a WAL or manifest, in file order.
pub fn layout<E: From<Error>>(
    file: &dyn File,
    kind: FileKind,
    expect: &FileExpectation,
    visit: &mut RegionVisitor<'_, E>,
) -> Result<(), E> {
    walk(file, kind, expect, &mut |part| regions(file, kind, &part, visit))
}

/// Finds the header, record or unreadable range that contains `offset`, and returns up to `most`
/// regions from its start. The result is empty if `offset` is past the end of the file.
pub fn regions_at(
    file: &dyn File,
    kind: FileKind,
    expect: &FileExpectation,
    offset: u64,
    most: usize,
) -> Result<Vec<Region>> {
    let mut found = Vec::new();
    let mut keep = |part: &RawPart<'_>| {
        regions(file, kind, part, &mut |region| {
            if found.len() < most {
                found.push(region);
            }
            Ok::<(), Error>(())
        })
    };

    // An intact frame can be decoded on its own. Anything else requires a scan of the file.
    let header = read_header(file, kind, expect)?;
    if offset < HEADER_SIZE as u64 {
        keep(&RawPart::Header(&header))?;
        return Ok(found);
    }
    if let Some(id) = header.id
        && let Some(ScanItem::Frame { offset: at, size, kind, synced_upto, payload }) =
            Scanner::new(file, id, offset, expect.end)?.next()?
        && at == offset
    {
        keep(&RawPart::Frame(RawFrame { offset, size, kind, synced_upto, payload }))?;
        return Ok(found);
    }

    walk(file, kind, expect, &mut |part| {
        let (start, size) = part.extent();
        if (start..start + size).contains(&offset) { keep(&part) } else { Ok(()) }
    })?;
    Ok(found)
}

/// Returns the region of a WAL or manifest that contains `offset`, or `None` past the end of the
/// file.
pub fn region_at(
    file: &dyn File,
    kind: FileKind,
    expect: &FileExpectation,
    offset: u64,
) -> Result<Option<Region>> {
    region_holding(offset, |visit| {
        walk(file, kind, expect, &mut |part| {
            let (start, size) = part.extent();
            let contains_offset = (start..start + size).contains(&offset);
            if contains_offset { regions(file, kind, &part, visit) } else { Ok(()) }
        })
    })
}

fn regions<E: From<Error>>(
    file: &dyn File,
    kind: FileKind,
    raw_part: &RawPart<'_>,
    visit: &mut RegionVisitor<'_, E>,
) -> Result<(), E> {
    let (offset, size) = raw_part.extent();
    match raw_part {
        RawPart::Header(header) => header_regions(file, header, visit),
        RawPart::Frame(frame) => {
            let part = format!("{} frame at {offset:#x}", frame.kind);
            frame_regions(RegionWriter::begin(part, offset, visit), kind, frame)
        }
        RawPart::Hole(hole) => {
            let purpose = if hole.is_corruption() { Purpose::Unexplained } else { Purpose::Torn };
            let mut hole_region = RegionWriter::begin("hole", offset, visit);
            hole_region.put(size, purpose, hole.class.to_string(), hole.finding.detail())
        }
        RawPart::Unused { .. } => {
            let value = "allocated and not used, or given up by recovery";
            let mut unused = RegionWriter::begin("unused", offset, visit);
            unused.put(size, Purpose::Preallocated, "space", value)
        }
    }
}

fn header_regions<E: From<Error>>(
    file: &dyn File,
    report: &FileHeader,
    visit: &mut RegionVisitor<'_, E>,
) -> Result<(), E> {
    let mut regions = RegionWriter::begin("header", 0, visit);
    let Some(header) = &report.header else {
        let corruption = report.corruption.as_ref().map_or("", |found| &found.what);
        let size = report.size.min(HEADER_SIZE as u64);
        return regions.put(size, Purpose::Unexplained, "header", corruption);
    };

    let mut bytes = [0; HEADER_SIZE];
    file.read_at(&mut bytes, 0)?;
    // If a flipped bit was corrected, the field that contains it is marked as unexplained.
    let corrected = header.encode();
    for (name, size, value) in [
        ("magic", 8, header.kind.magic().escape_ascii().to_string()),
        ("format version", 2, header.version.to_string()),
        ("reserved", 6, String::new()),
        ("file id", 8, header.id.to_string()),
        ("store id", 8, header.store.to_string()),
        ("number", 8, header.number.to_string()),
        ("created", 8, utc(header.created_ms)),
        ("reserved", 12, String::new()),
        ("checksum", 4, String::new()),
    ] {
        let range = regions.at as usize..regions.at as usize + size;
        let purpose = match name {
            _ if bytes[range.clone()] != corrected[range] => Purpose::Unexplained,
            "reserved" => Purpose::Padding,
            _ => Purpose::Field,
        };
        regions.put(size as u64, purpose, name, value)?;
    }
    Ok(())
}

fn frame_regions<E>(
    mut regions: RegionWriter<'_, E>,
    file: FileKind,
    frame: &RawFrame<'_>,
) -> Result<(), E> {
    let RawFrame { offset, kind, payload, .. } = *frame;
    regions.field(2, "magic", "beac")?;
    regions.field(1, "kind", kind)?;
    regions.put(1, Purpose::Padding, "reserved", "")?;
    regions.field(4, "payload size", payload.len())?;
    regions.field(8, "synced up to", format!("{:#x}", frame.synced_upto))?;
    regions.field(4, "payload checksum", "right")?;
    regions.field(4, "header checksum", "right")?;

    let size = payload.len() as u64;
    match file {
        FileKind::Wal => match WalRecord::decode(kind, offset, payload) {
            Ok(decoded) => record(&mut regions, &decoded)?,
            Err(why) => regions.put(size, Purpose::Unexplained, "unreadable", why)?,
        },
        FileKind::Manifest => match manifest::decode(kind, payload) {
            Ok(_) => regions.tagged(payload, EDIT_FIELDS)?,
            Err(why) => regions.put(size, Purpose::Unexplained, "unreadable", why)?,
        },
    }

    let end = (FRAME_HEADER_SIZE + payload.len()) as u64;
    regions.put(frame.size - end, Purpose::Padding, "terminator", "")
}

/// Emits the regions of a WAL frame's payload.
fn record<E>(regions: &mut RegionWriter<'_, E>, record: &WalRecord<'_>) -> Result<(), E> {
    let offset = |offset: u64| format!("{offset:#x}");
    match record {
        WalRecord::Batch(payload, count) => {
            regions.field(8, "first seqno", payload.first)?;
            regions.field(1, "batch version", payload.batch[0])?;
            regions.field(4, "operations", count)?;
        }
        WalRecord::Mark(mark) => {
            regions.field(8, "manifest", mark.manifest)?;
            regions.field(8, "manifest synced up to", offset(mark.manifest_synced))?;
        }
        WalRecord::Close(close) => {
            regions.field(8, "log end", offset(close.wal_end))?;
            regions.field(8, "manifest", close.manifest)?;
            regions.field(8, "manifest synced up to", offset(close.manifest_synced))?;
        }
        WalRecord::End(end) => regions.field(8, "log end", offset(end.wal_end))?,
        WalRecord::Gap(gap) => {
            regions.field(8, "offset in the corrupt WAL", offset(gap.offset))?;
            regions.field(8, "bytes left out", gap.size)?;
        }
        WalRecord::Time(time) => {
            regions.field(8, "next seqno", time.first)?;
            regions.field(8, "time", crate::types::utc(time.time_ms))?;
        }
        WalRecord::Nonsense => {}
    }

    for (seqno, op) in record.ops() {
        regions.field(1, format!("kind of #{seqno}"), op.kind())?;
        length(regions, format!("key length of #{seqno}"), op.key(), "")?;
        regions.field(op.key().len(), format!("key of #{seqno}"), preview(op.key()))?;
        match op {
            Op::Put { value, .. } | Op::PutWith { value, .. } => {
                let has_attributes = matches!(op, Op::PutWith { .. });
                let note = if has_attributes { ", with the tag and the expiry time" } else { "" };
                length(regions, format!("value length of #{seqno}"), value, note)?;
                regions.stored_value(Some(op.kind()), value, format_args!("#{seqno}"))?;
            }
            Op::Delete { .. } => {}
            Op::DeleteRange { to, .. } => {
                length(regions, format!("end length of #{seqno}"), to, "")?;
                regions.field(to.len(), format!("end of #{seqno}"), preview(to))?;
            }
        }
    }
    Ok(())
}

/// Emits the region of the length that precedes these bytes.
fn length<E>(
    regions: &mut RegionWriter<'_, E>,
    name: String,
    bytes: &[u8],
    note: &str,
) -> Result<(), E> {
    // A length is a varint, which stores seven bits per byte.
    let bits = usize::BITS - (bytes.len() | 1).leading_zeros();
    regions.field(bits.div_ceil(7) as usize, name, format_args!("{}{note}", bytes.len()))
}
