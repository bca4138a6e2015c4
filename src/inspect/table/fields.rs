//! Emits a region for each field of an SSTable's parts, in order and without gaps.

use super::block::StoredBlock;
use crate::error::Error;
use crate::format::block::{Block, BlockKind, Codec, TRAILER_SIZE, zstd};
use crate::format::key::Trailer;
use crate::format::table::{
    BlockPlace, FOOTER_SIZE, Footer, LeafPlace, PIECE_LINES, PROPERTY_FIELDS, Root, leaves,
};
use crate::inspect::region::{Purpose, RegionWriter, preview};
use crate::inspect::utc;
use crate::types::ValueKind;

impl<E: From<Error>> RegionWriter<'_, E> {
    fn reserved(&mut self, size: u64) -> Result<(), E> {
        self.put(size, Purpose::Padding, "reserved", 0)
    }

    /// Emits the regions of a block's stored bytes and trailer. With `unpack`, also emits the
    /// regions of a compressed block's content.
    pub(super) fn block(&mut self, block: &StoredBlock, unpack: bool) -> Result<(), E> {
        let sealed = block.sealed();
        let (Some(content), Some(codec)) = (&block.content, block.codec()) else {
            let reason = block.error.clone().unwrap_or_default();
            return self.corrupt(u64::from(block.handle.size), &reason);
        };

        match codec {
            Codec::None => self.content(block.kind, content)?,
            _ => {
                let mut stored = &sealed[..sealed.len() - TRAILER_SIZE];
                if codec == Codec::ZstdCarrier
                    && let Some((dictionary, frame)) = zstd::split_carrier(stored)
                {
                    self.field(size_of::<u16>(), "dictionary size", dictionary.len())?;
                    self.field(dictionary.len(), "Zstandard dictionary", "one of the copies")?;
                    stored = frame;
                }
                let name =
                    if codec.compression().is_some() { "LZ4 bytes" } else { "Zstandard frame" };
                let size = format!("{} bytes of content", content.len());
                self.field(stored.len(), name, size)?;

                if unpack {
                    let trailer = std::mem::replace(&mut self.at, 0);
                    self.is_packed = true;
                    self.content(block.kind, content)?;
                    self.at = trailer;
                    self.is_packed = false;
                }
            }
        }
        self.trailer(&sealed[sealed.len() - TRAILER_SIZE..])
    }

    fn trailer(&mut self, bytes: &[u8]) -> Result<(), E> {
        let [kind, compression, _, _, s0, s1, s2, s3, c0, c1, c2, c3] = *bytes else {
            return Ok(());
        };
        let name = BlockKind::from_repr(kind).map_or(String::new(), |kind| format!(" ({kind})"));
        self.field(1, "kind", format!("{kind}{name}"))?;
        let name = Codec::from_repr(compression).map_or(String::new(), |it| format!(" ({it})"));
        self.field(1, "compression", format!("{compression}{name}"))?;
        self.reserved(2)?;
        self.field(4, "content size", u32::from_le_bytes([s0, s1, s2, s3]))?;
        self.field(4, "checksum", format!("{:08x}", u32::from_le_bytes([c0, c1, c2, c3])))
    }

    fn content(&mut self, kind: BlockKind, content: &[u8]) -> Result<(), E> {
        match kind {
            BlockKind::Data => match Block::new(content.to_vec()) {
                Ok(block) => self.entries(kind, 0, &block),
                Err(reason) => self.corrupt(content.len() as u64, &reason),
            },
            BlockKind::Index => match leaves(content) {
                Ok(leaves) => {
                    let mut first = 0;
                    for (_, leaf) in leaves {
                        self.entries(kind, first, &leaf)?;
                        first += leaf.count();
                    }
                    Ok(())
                }
                Err(reason) => self.corrupt(content.len() as u64, &reason),
            },
            BlockKind::Root => self.root(content),
            BlockKind::Filter => self.filter(content),
            BlockKind::Properties => self.tagged(content, PROPERTY_FIELDS),
        }
    }

    /// Emits the regions of a block's entries, numbering the entries from `first`.
    fn entries(&mut self, kind: BlockKind, first: usize, block: &Block) -> Result<(), E> {
        let count = block.count();
        let noun = if kind == BlockKind::Data { "entry" } else { "separator" };
        let flags = block.content().get(4).copied().unwrap_or_default();
        let end_size = if flags & 1 == 1 { 4 } else { 2 };
        let width = if end_size == 4 { "wide: ends of 4 bytes" } else { "ends of 2 bytes" };
        self.field(4, "count", count)?;
        self.field(1, "flags", format!("{flags:#04x} ({width})"))?;
        self.reserved(1)?;
        self.field(2, "prefix size", block.prefix().len())?;
        self.field(block.prefix().len(), "prefix", preview(block.prefix()))?;

        for entry in 0..count {
            let name = format!("trailer of {noun} {}", first + entry);
            match kind {
                BlockKind::Data => self.field(8, name, block.trailer(entry))?,
                _ => self.field(8, name, separator_trailer(block.trailer(entry)))?,
            }
        }

        let mut end = 0;
        for entry in 0..count {
            end += block.suffix(entry).len();
            self.field(end_size, format!("key end of {noun} {}", first + entry), end)?;
        }
        end = 0;
        for entry in 0..count {
            end += block.value(entry).len();
            self.field(end_size, format!("value end of {noun} {}", first + entry), end)?;
        }

        for entry in 0..count {
            let size = block.suffix(entry).len();
            let user = block.user_key(entry);
            let name = format!("suffix of {noun} {}", first + entry);
            self.field(size, name, format!("of key {}", preview(&user)))?;
        }

        for entry in 0..count {
            let number = first + entry;
            let value = block.value(entry);
            if kind == BlockKind::Index
                && let Some(BlockPlace { handle, expires_ms }) = BlockPlace::decode(value)
            {
                let offset = format!("{:#x}", handle.offset);
                self.field(8, format!("offset of data block {number}"), offset)?;
                self.field(4, format!("size of data block {number}"), handle.size)?;
                self.expiry(&format!("data block {number}"), expires_ms)?;
            } else if kind == BlockKind::Root
                && let Some(LeafPlace { size, checksum, blocks, expires_ms }) =
                    LeafPlace::decode(value)
            {
                self.field(4, format!("size of leaf {number}"), size)?;
                self.field(4, format!("checksum of leaf {number}"), format!("{checksum:08x}"))?;
                self.field(4, format!("data blocks of leaf {number}"), blocks)?;
                self.expiry(&format!("leaf {number}"), expires_ms)?;
            } else if block.trailer(entry).kind() == Some(ValueKind::DeleteRange) {
                self.field(value.len(), format!("range end of {noun} {number}"), preview(value))?;
            } else {
                let kind = block.trailer(entry).kind();
                self.stored_value(kind, value, format_args!("{noun} {number}"))?;
            }
        }
        Ok(())
    }

    fn expiry(&mut self, of: &str, expires_ms: Option<u64>) -> Result<(), E> {
        match expires_ms {
            Some(expires_ms) => self.field(8, format!("last expiry time in {of}"), utc(expires_ms)),
            None => Ok(()),
        }
    }

    fn root(&mut self, content: &[u8]) -> Result<(), E> {
        let root = match Root::decode(content) {
            Ok(root) => root,
            Err(reason) => return self.corrupt(content.len() as u64, &reason),
        };
        self.filter_header(content)?;
        for (number, checksum) in root.filter.checksums.iter().enumerate() {
            let lines = (root.filter.lines as usize).min((number + 1) * PIECE_LINES);
            let name = format!("checksum of lines {} to {}", number * PIECE_LINES, lines - 1);
            self.field(4, name, format!("{checksum:08x}"))?;
        }
        self.entries(BlockKind::Root, 0, &root.leaves)
    }

    /// Emits the regions of a Bloom filter's header (probe and line counts), and returns the
    /// remaining bytes.
    fn filter_header<'c>(&mut self, content: &'c [u8]) -> Result<&'c [u8], E> {
        let Some((&[probes, _, _, _, l0, l1, l2, l3], lines)) = content.split_first_chunk() else {
            self.corrupt(content.len() as u64, "too short for a Bloom filter header")?;
            return Ok(&[]);
        };
        self.field(1, "probes", probes)?;
        self.reserved(3)?;
        self.field(4, "lines", u32::from_le_bytes([l0, l1, l2, l3]))?;
        Ok(lines)
    }

    fn filter(&mut self, content: &[u8]) -> Result<(), E> {
        let lines = self.filter_header(content)?;
        for (number, line) in lines.chunks(64).enumerate() {
            let set: u32 = line.iter().map(|byte| byte.count_ones()).sum();
            self.field(line.len(), format!("line {number}"), format!("{set} bits set"))?;
        }
        Ok(())
    }

    pub(super) fn footer(&mut self, bytes: &[u8]) -> Result<(), E> {
        let read = if bytes.len() == FOOTER_SIZE { Footer::read(bytes) } else { None };
        let Some((Footer { id, filter, properties, index, version }, _, checksum)) = read else {
            return self.corrupt(bytes.len() as u64, "truncated footer");
        };
        self.field(8, "file id", id)?;
        for (name, handle) in [("filter", filter), ("properties", properties), ("index", index)] {
            self.field(8, format!("offset of the {name} block"), format!("{:#x}", handle.offset))?;
            self.field(4, format!("size of the {name} block"), handle.size)?;
        }
        self.field(2, "format version", version)?;
        self.reserved(6)?;
        self.field(4, "checksum", format!("{checksum:08x}"))?;
        self.field(8, "magic", preview(&bytes[FOOTER_SIZE - 8..]))
    }
}

/// Describes the trailer of a key in the index or the root. Such a key separates blocks, and is no
/// write, so its kind is not shown.
fn separator_trailer(trailer: Trailer) -> String {
    if trailer == Trailer::LAST {
        return "0, which sorts after every version of the separator".to_owned();
    }
    format!("seqno {}, copied from the last entry that the separator covers", trailer.seqno())
}
