//! Rebuilds an SSTable's footer, index or Bloom filter from its other parts.

use super::{BytePatch, Diagnosis};
use crate::error::Result;
use crate::format::block::{Block, BlockKind, Compression, Sealer, TRAILER_SIZE};
use crate::format::bloom_filter;
use crate::format::table::{BlockPlace, Footer, Handle, IndexBuilder, IndexForm, Properties, Root};
use crate::inspect::finding::Code;
use crate::inspect::table::parts::{PartName, Parts};
use crate::inspect::table::search::{BlockSearch, ScannedRegion};
use crate::types::FileId;

/// Adds fixes to diagnoses whose parts can be rebuilt.
pub(super) fn rebuild(parts: &Parts<'_>, diagnoses: &mut [Diagnosis]) -> Result<()> {
    for diagnosis in diagnoses.iter_mut().filter(|diagnosis| diagnosis.cure.is_none()) {
        let finding = &diagnosis.finding;
        diagnosis.cure = match (finding.code, parts.report.footer) {
            (Code::TableCut, Some(_)) if parts.report.end < parts.report.size => {
                Some(BytePatch { offset: parts.report.end, bytes: Vec::new(), from: "the footer" })
            }
            (Code::FooterCorrupt | Code::TableCut, Some(footer)) => {
                let offset = parts.report.offset;
                let mut bytes = Vec::new();
                footer.encode(&mut bytes, offset);
                Some(BytePatch { offset, bytes, from: "the blocks before it" })
            }
            (Code::TableCut | Code::FooterCorrupt, None) => rebuild_tail(parts)?,
            (Code::IndexCorrupt, Some(footer)) => {
                match footer.root(parts.report.end).filter(|it| finding.offset == Some(it.offset)) {
                    Some(root) => rebuild_root(parts, root)?,
                    None => rebuild_index(parts, footer)?,
                }
            }
            (Code::FilterCorrupt, Some(footer)) => filter_at(parts, footer.filter)?,
            _ => None,
        };
    }
    Ok(())
}

/// Returns a patch for the part at `handle`, made from the first rebuilt candidate that matches the
/// original part.
fn first_match(
    parts: &Parts<'_>,
    handle: Handle,
    candidates: impl Iterator<Item = Result<Option<Vec<u8>>>>,
) -> Result<Option<BytePatch>> {
    for made in candidates {
        if let Some(bytes) = made?
            && matches_original(parts, handle, &bytes)?
        {
            return Ok(Some(BytePatch { offset: handle.offset, bytes, from: "the data blocks" }));
        }
    }
    Ok(None)
}

/// Whether a rebuilt part has the same size and checksum as the original. If the original's
/// checksum was overwritten too, the size must match and the properties block must be intact,
/// because its counts are then used to verify the rebuilt part.
fn matches_original(parts: &Parts<'_>, handle: Handle, made: &[u8]) -> Result<bool> {
    let mut stored = [0; 4];
    parts.file.read_at(&mut stored, handle.end().unwrap_or(0).saturating_sub(4))?;
    let is_lost = stored == [0; 4] || stored == [0xff; 4];
    let has_counts = parts.properties.value.is_some() && parts.properties.finding.is_none();
    let fits = made.len() == handle.size as usize;
    Ok(fits && (made.ends_with(&stored) || (is_lost && has_counts)))
}

/// Visits all data blocks, with flipped bits corrected. Returns their end offset if all are
/// readable.
fn visit_data_blocks(
    parts: &Parts<'_>,
    visit: &mut dyn FnMut(Handle, &Block),
) -> Result<Option<u64>> {
    let (places, is_whole) = parts.data_places()?;
    let mut end = 0;
    for handle in places {
        let Some(block) = parts.data_block(handle)? else { return Ok(None) };
        visit(handle, &block);
        end = handle.end().unwrap_or(0);
    }
    let is_all = parts.report.footer.is_none_or(|footer| footer.filter.offset == end);
    Ok((is_all && is_whole).then_some(end))
}

/// Rebuilds the index, trying each index form of the SSTable's format version.
fn rebuild_index(parts: &Parts<'_>, footer: Footer) -> Result<Option<BytePatch>> {
    let Footer { id, index: handle, version, .. } = footer;
    let forms = IndexForm::of_version(version).iter().flat_map(|it| [(*it, true), (*it, false)]);
    let contents = forms.map(|(form, names_large_blocks)| {
        let content = index(parts, form, names_large_blocks)?;
        Ok(content.map(|content| sealed(id, BlockKind::Index, &content, handle.offset)))
    });
    first_match(parts, handle, contents)
}

/// Rebuilds the root block from the Bloom filter and the index.
fn rebuild_root(parts: &Parts<'_>, handle: Handle) -> Result<Option<BytePatch>> {
    let content = parts.expected_root()?.zip(parts.report.id);
    let rebuilt_root =
        content.map(|(content, id)| sealed(id, BlockKind::Root, &content, handle.offset));
    first_match(parts, handle, [Ok(rebuilt_root)].into_iter())
}

/// Builds the content of an index from the data blocks.
fn index(parts: &Parts<'_>, form: IndexForm, names_large_blocks: bool) -> Result<Option<Vec<u8>>> {
    let mut builder = IndexBuilder::new(form);
    builder.names_large_blocks = names_large_blocks;
    let mut blocks = 0;
    let end = visit_data_blocks(parts, &mut |handle, block| {
        let last = block.key(block.count() - 1);
        builder.add(&block.user_key(0), last, BlockPlace::of(handle, block));
        blocks += 1;
    })?;
    let counted =
        parts.properties.value.as_ref().is_none_or(|recorded| recorded.data_blocks == blocks);
    if end.is_none() || !counted || blocks == 0 {
        return Ok(None);
    }
    let mut content = Vec::new();
    builder.finish(&mut content);
    Ok(Some(content))
}

fn sealed(id: FileId, kind: BlockKind, content: &[u8], offset: u64) -> Vec<u8> {
    let mut out = Vec::new();
    Sealer::new(id, Compression::None).seal(&mut out, kind, content, offset);
    out
}

fn filter_at(parts: &Parts<'_>, handle: Handle) -> Result<Option<BytePatch>> {
    let mut stored = [0];
    parts.file.read_at(&mut stored, handle.offset)?;
    // Try two values for the Bloom filter's number of probes. The stored value may have survived,
    // and 6 is the default for ten bits per key.
    let candidates = [stored[0], 6].into_iter().filter(|probes| (1..=16).contains(probes));
    first_match(parts, handle, candidates.map(|probes| filter_of(parts, handle, probes)))
}

fn filter_of(parts: &Parts<'_>, handle: Handle, probes: u8) -> Result<Option<Vec<u8>>> {
    let Some(id) = parts.report.id else { return Ok(None) };
    let size = (handle.size as usize).saturating_sub(TRAILER_SIZE);
    let lines = size.saturating_sub(8) / 64;
    let mut content = vec![0; 8 + lines * 64];
    if lines > 0 {
        content[0] = probes;
    }
    content[4..8].copy_from_slice(&(lines as u32).to_le_bytes());
    let end = visit_data_blocks(parts, &mut |_, block| {
        for entry in 0..block.count() {
            bloom_filter::insert(&mut content, bloom_filter::hash(&block.user_key(entry)));
        }
    })?;
    Ok(end.map(|_| sealed(id, BlockKind::Filter, &content, handle.offset)))
}

/// Rebuilds the index and footer of an SSTable that was truncated after its properties.
fn rebuild_tail(parts: &Parts<'_>) -> Result<Option<BytePatch>> {
    let Some(id) = parts.report.id else { return Ok(None) };
    let Some(filter_at) = visit_data_blocks(parts, &mut |_, _| ())? else { return Ok(None) };

    let mut filter = None;
    let mut properties = None;
    let mut others = BlockSearch::new(parts.file, id, filter_at, parts.report.size);
    while let Some(ScannedRegion::Block(kind, handle)) = others.next()? {
        match kind {
            BlockKind::Filter => filter = Some(handle),
            BlockKind::Properties => properties = Some(handle),
            BlockKind::Data | BlockKind::Index | BlockKind::Root => break,
        }
    }

    let Some(filter) = filter else { return Ok(None) };
    let Some(properties) = properties else { return Ok(None) };
    let Some(offset) = properties.end() else { return Ok(None) };
    let content = parts.content(PartName::Properties, properties)?;
    let names_large_blocks = content.as_deref().is_some_and(Properties::has_named_blocks);
    let recorded = content.and_then(|content| Properties::decode(&content).ok());
    let Some(recorded) = recorded.filter(|recorded| recorded.data_bytes == filter_at) else {
        return Ok(None);
    };

    let id = recorded.id;
    let version = recorded.format_version;
    let Some(form) = IndexForm::of_version(version).first() else { return Ok(None) };
    let Some(content) = self::index(parts, *form, names_large_blocks)? else { return Ok(None) };
    // Use the full file id from the properties. The id that was derived from the checksums is only
    // a 32-bit equivalent, and must not be written to the file.
    let mut bytes = sealed(id, BlockKind::Index, &content, offset);
    let index = Handle { offset, size: bytes.len() as u32 };
    if version > 1 {
        let filter_content = parts.content(PartName::Filter, filter)?;
        let root = filter_content
            .map(|bytes| Root::build(id, (filter.offset, &bytes), (offset, &content)));
        let Some(Ok(root)) = root else { return Ok(None) };
        bytes.extend(sealed(id, BlockKind::Root, &root, offset + bytes.len() as u64));
    }

    let footer = Footer { id, filter, properties, index, version };
    let end = offset + bytes.len() as u64;
    footer.encode(&mut bytes, end);
    Ok(Some(BytePatch { offset, bytes, from: "the data blocks and the properties" }))
}
