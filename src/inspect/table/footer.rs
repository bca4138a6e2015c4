//! Reads an SSTable's footer, and recovers it if it is corrupt.
//!
//! A single flipped bit is corrected. A lost footer can be reconstructed from the preceding blocks,
//! whose trailers record their kind and size. The last of these blocks ends where the footer
//! begins, the properties block contains the file id, and the checksums confirm the result.

use std::path::PathBuf;

use super::block::{explain, read_part};
use super::search::{BlockTrailer, folded_id, trailer};
use crate::error::{Error, Result};
use crate::format::block::{self, BlockKind, TRAILER_SIZE};
use crate::format::coding::mix;
use crate::format::is_known_table_version;
use crate::format::table::{FOOTER_SIZE, Footer, Handle, MAGIC, Properties};
use crate::inspect::finding::{Code, Finding};
use crate::inspect::{FileType, identify, with_a_bit_flipped, wrong_kind};
use crate::types::FileId;
use crate::vfs::File;

/// How far from the end of a file to look for a footer, in case something was appended.
const APPENDED_MAX: u64 = 1 << 20;

/// The result of reading an SSTable's footer.
#[derive(Clone, Debug)]
pub struct FooterReport {
    /// The path that the file was opened with.
    pub path: PathBuf,
    /// Size of the file in bytes.
    pub size: u64,
    /// The actual or expected offset of the footer.
    pub offset: u64,
    /// The offset at which the SSTable ends: after the footer, or after the remains of a truncated
    /// footer.
    pub end: u64,
    /// The footer, intact or reconstructed; none if that is impossible.
    pub footer: Option<Footer>,
    /// The id mixed into the checksums. It comes from the footer or, without a footer, is an
    /// equivalent id derived from the blocks.
    pub id: Option<FileId>,
    /// Whether `id` was derived from the first block's checksum alone. If so, corruption in that
    /// block may go undetected.
    pub is_id_guessed: bool,
    /// The single flipped bit that explains a corrupt footer: (offset in the file, bit).
    pub flipped: Option<(u64, u8)>,
    /// The problem with the footer, if any.
    pub corruption: Option<Finding>,
}

/// Reads the footer.
pub(super) fn read(file: &dyn File) -> Result<FooterReport> {
    let size = file.size()?;
    let offset = size.saturating_sub(FOOTER_SIZE as u64);
    let mut bytes = [0; FOOTER_SIZE];
    let read = file.read_at(&mut bytes, offset)?;
    let bytes = &bytes[..read];

    let mut report = FooterReport {
        path: file.path().to_owned(),
        size,
        offset,
        end: size,
        footer: None,
        id: None,
        is_id_guessed: false,
        flipped: None,
        corruption: None,
    };
    let reason = match Footer::decode(bytes, offset) {
        Ok(footer) if !is_known_table_version(footer.version) => {
            let what = format!("format version {}", footer.version);
            return Err(Error::Unsupported { path: report.path, what });
        }
        Ok(footer) => match footer.check_places(size) {
            Ok(()) => return Ok(report.with(footer)),
            Err(reason) => {
                report.id = Some(footer.id);
                format!("footer: {reason}")
            }
        },
        Err(reason) => reason,
    };
    recover(file, bytes, reason, report)
}

impl FooterReport {
    fn with(self, footer: Footer) -> FooterReport {
        FooterReport { footer: Some(footer), id: Some(footer.id), ..self }
    }
}

fn recover(
    file: &dyn File,
    bytes: &[u8],
    reason: String,
    mut report: FooterReport,
) -> Result<FooterReport> {
    let FooterReport { offset, size, .. } = report;
    let corruption = |code, from: u64, what: String, why: String| {
        let finding = Finding::new(code, file.path(), what).because(why);
        Some(finding.at(from, size - from))
    };

    if let Some((footer, flipped)) = correct_flipped_bit(bytes, offset, size) {
        report.flipped = Some(flipped);
        report.corruption = corruption(Code::FooterCorrupt, offset, reason, explain(flipped));
        return Ok(report.with(footer));
    }

    if let Some((footer, found)) = find_before_appended_bytes(file, size)? {
        report.offset = found;
        report.end = found + FOOTER_SIZE as u64;
        let what = format!("there are {} bytes after the footer", size - report.end);
        report.corruption = corruption(Code::TableCut, report.end, what, String::new());
        return Ok(report.with(footer));
    }

    if let Some((footer, moved)) = misplaced(bytes) {
        report.id = Some(footer.id);
        let bytes = moved.abs_diff(offset);
        let many = if moved > offset { "missing" } else { "extra" };
        let why =
            format!("the footer was written at {moved:#x}: {bytes} bytes before it are {many}");
        report.corruption = corruption(Code::TableCut, offset, reason, why);
        return Ok(report);
    }

    if let Some((footer, end)) = rebuilt(file, size)? {
        report.offset = end;
        let why = "the footer was reconstructed from the blocks before it".to_owned();
        let present = size - end;
        report.corruption = if present < FOOTER_SIZE as u64 {
            let what = format!("the file ends after {present} bytes of the footer");
            corruption(Code::TableCut, end, what, why)
        } else {
            corruption(Code::FooterCorrupt, end, reason, why)
        };
        return Ok(report.with(footer));
    }

    // The footer is lost. The data blocks may still reveal the file id.
    let is_footer = Footer::has_magic(bytes) || Footer::is_intact_but_for_magic(bytes, offset);
    let first = match identify(file)? {
        FileType::Table | FileType::Unknown => folded_id(file)?,
        FileType::Wal | FileType::Manifest | FileType::Current => None,
    };
    report.is_id_guessed = report.id.is_none() && first.is_some_and(|(_, is_sure)| !is_sure);
    let first = first.map(|(id, _)| id);
    if is_footer {
        report.id = report.id.or(first);
        report.corruption = corruption(Code::FooterCorrupt, offset, reason, String::new());
    } else if first.is_some() {
        report.id = first;
        report.offset = size;
        let what = format!("there is no footer: the file ends at {size:#x} ({size} bytes)");
        let mut why = "the file begins with a data block, so it is a truncated SSTable".to_owned();
        if report.is_id_guessed {
            why += "; no second block confirms that block's checksum";
        }
        report.corruption = corruption(Code::TableCut, size, what, why);
    } else {
        return Err(wrong_kind(file, "table")?);
    }
    Ok(report)
}

/// Tries to recover the footer by flipping one bit. Returns the footer and that bit: (offset in the
/// file, bit).
///
/// All 512 bits are tried by brute force. The bit cannot be computed from the checksum, because the
/// file id affects the checksum twice: as part of the footer, and as the value that is mixed in.
fn correct_flipped_bit(bytes: &[u8], offset: u64, size: u64) -> Option<(Footer, (u64, u8))> {
    let has_valid_checksum = |bytes: &[u8]| Footer::has_valid_checksum(bytes, offset);
    let (footer, (byte, bit)) = with_a_bit_flipped(bytes, has_valid_checksum, |bytes| {
        let footer = Footer::decode(bytes, offset).ok()?;
        (is_known_table_version(footer.version) && footer.check_places(size).is_ok())
            .then_some(footer)
    })?;
    Some((footer, (offset + byte as u64, bit)))
}

/// Finds a footer that is followed by appended bytes, and returns it with its offset.
fn find_before_appended_bytes(file: &dyn File, size: u64) -> Result<Option<(Footer, u64)>> {
    let start = size.saturating_sub(APPENDED_MAX);
    let bytes = read_part(file, Handle { offset: start, size: (size - start) as u32 })?;
    Ok(bytes.windows(FOOTER_SIZE).enumerate().rev().find_map(|(at, window)| {
        let offset = start + at as u64;
        if !Footer::has_magic(window) {
            return None;
        }
        let footer = Footer::decode(window, offset).ok()?;
        let fits = footer.check_places(offset + FOOTER_SIZE as u64).is_ok();
        (fits && is_known_table_version(footer.version)).then_some((footer, offset))
    }))
}

/// Detects a footer that is intact but at the wrong offset, and returns it with its original
/// offset. That offset is mixed into the checksum, and must be shortly after the index.
fn misplaced(bytes: &[u8]) -> Option<(Footer, u64)> {
    let (Footer { id, filter, index, .. }, ..) = Footer::read(bytes)?;
    let folded = block::mix_of(bytes.get(..FOOTER_SIZE - MAGIC.len())?)? ^ mix(id, 0);
    // The checksum reveals only a 32-bit form of the offset, which is ambiguous beyond 4 GiB. So
    // also try the offset at which the index ends.
    let written = [u64::from(folded), index.end()?]
        .into_iter()
        .find(|at| mix(id, *at) == mix(id, 0) ^ folded)?;
    let footer = Footer::decode(bytes, written).ok()?;
    let root_max = u64::from(index.size) + u64::from(filter.size);
    let is_near = written.checked_sub(index.end()?).is_some_and(|size| size <= root_max);
    let fits = footer.check_places(written.checked_add(FOOTER_SIZE as u64)?).is_ok();
    (is_near && fits).then_some((footer, written))
}

/// Reconstructs the footer from the blocks before it, and returns its offset.
fn rebuilt(file: &dyn File, size: u64) -> Result<Option<(Footer, u64)>> {
    for present in (0..=FOOTER_SIZE as u64).rev() {
        if let Some(end) = size.checked_sub(present)
            && let Some(footer) = rebuild_footer_at(file, end)?
        {
            return Ok(Some((footer, end)));
        }
    }
    Ok(None)
}

fn rebuild_footer_at(file: &dyn File, end: u64) -> Result<Option<Footer>> {
    let root = find_block_ending_at(file, BlockKind::Root, end)?;
    let index_end = root.map_or(end, |(root, _)| root.offset);
    let Some((index, index_mix)) = find_block_ending_at(file, BlockKind::Index, index_end)? else {
        return Ok(None);
    };
    let found = find_block_ending_at(file, BlockKind::Properties, index.offset)?;
    let Some((properties, properties_mix)) = found else { return Ok(None) };
    let found = find_block_ending_at(file, BlockKind::Filter, properties.offset)?;
    let Some((filter, filter_mix)) = found else { return Ok(None) };

    let mut content = vec![0; properties.size as usize - TRAILER_SIZE];
    file.read_at(&mut content, properties.offset)?;
    let Ok(Properties { id, format_version: version, .. }) = Properties::decode(&content) else {
        return Ok(None);
    };

    let footer = Footer { id, filter, properties, index, version };
    let mixes = [(index, index_mix), (properties, properties_mix), (filter, filter_mix)];
    let fits = mixes.into_iter().filter(|(handle, found)| mix(id, handle.offset) == *found).count();
    // Two matching checksums suffice, since one of the three blocks may itself be corrupt.
    let has_its_root = root.is_some() == (version > 1);
    Ok((is_known_table_version(version) && has_its_root && fits >= 2).then_some(footer))
}

/// Finds the uncompressed block of this kind that ends at `end`, using its trailer. Returns the
/// block's location and the value that was mixed into its checksum.
fn find_block_ending_at(
    file: &dyn File,
    kind: BlockKind,
    end: u64,
) -> Result<Option<(Handle, u32)>> {
    let Some(offset) = end.checked_sub(TRAILER_SIZE as u64) else { return Ok(None) };
    let bytes = read_part(file, Handle { offset, size: TRAILER_SIZE as u32 })?;
    let Some(BlockTrailer { kind: found, is_compressed, size }) = trailer(&bytes) else {
        return Ok(None);
    };
    if found != kind || is_compressed {
        return Ok(None);
    }

    let Some(offset) = offset.checked_sub(u64::from(size)) else { return Ok(None) };
    let handle = Handle { offset, size: size + TRAILER_SIZE as u32 };
    Ok(block::mix_of(&read_part(file, handle)?).map(|mixed| (handle, mixed)))
}
