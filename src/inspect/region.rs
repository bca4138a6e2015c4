//! Divides a file into labelled regions. Every byte belongs to exactly one region.

use std::fmt;

use serde::Serialize;

use crate::error::{Error, Result};
use crate::format::attributes::Attributes;
use crate::types::{ValueKind, utc};

/// How many bytes of a key or value are shown.
const SHOWN_MAX: usize = 48;

/// A run of bytes with one meaning.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Region {
    /// The region's offset in the file.
    pub offset: u64,
    /// Its size in bytes.
    pub size: u64,
    /// The purpose of the bytes.
    pub purpose: Purpose,
    /// The part of the file it belongs to: `footer`, `data block 7`, `frame`, `header`.
    pub part: String,
    /// The name of the field: `checksum`, `trailer of entry 3`.
    pub name: String,
    /// The value in human-readable form; may be empty.
    pub value: String,
    /// Whether the region is inside the decompressed content of a block. If so, its offset is
    /// relative to that content.
    #[serde(skip)]
    pub is_packed: bool,
}

impl Region {
    pub(super) fn holds(&self, offset: u64) -> bool {
        (self.offset..self.offset + self.size).contains(&offset)
    }
}

/// Returns the region that contains `offset`, among the regions that `lay_out` visits.
pub(super) fn region_holding(
    offset: u64,
    lay_out: impl FnOnce(&mut RegionVisitor<'_, Error>) -> Result<()>,
) -> Result<Option<Region>> {
    let mut found = None;
    lay_out(&mut |region| {
        if region.holds(offset) {
            found = Some(region);
        }
        Ok(())
    })?;
    Ok(found)
}

/// Called with each region of a file.
pub type RegionVisitor<'v, E> = dyn FnMut(Region) -> Result<(), E> + 'v;

/// Emits the regions of one part of a file, in order.
pub(super) struct RegionWriter<'v, E> {
    pub(super) part: String,
    pub(super) at: u64,
    pub(super) is_packed: bool,
    pub(super) visit: &'v mut RegionVisitor<'v, E>,
}

impl<'v, E> RegionWriter<'v, E> {
    pub(super) fn begin(
        part: impl Into<String>,
        at: u64,
        visit: &'v mut RegionVisitor<'v, E>,
    ) -> Self {
        RegionWriter { part: part.into(), at, is_packed: false, visit }
    }

    /// Emits a region for the next `size` bytes, unless `size` is 0.
    pub(super) fn put(
        &mut self,
        size: u64,
        purpose: Purpose,
        name: impl Into<String>,
        value: impl ToString,
    ) -> Result<(), E> {
        if size == 0 {
            return Ok(());
        }
        let offset = self.at;
        self.at += size;
        (self.visit)(Region {
            offset,
            size,
            purpose,
            part: self.part.clone(),
            name: name.into(),
            value: value.to_string(),
            is_packed: self.is_packed,
        })
    }

    pub(super) fn field(
        &mut self,
        size: usize,
        name: impl Into<String>,
        value: impl ToString,
    ) -> Result<(), E> {
        self.put(size as u64, Purpose::Field, name, value)
    }

    /// Marks the next `size` bytes as unexplained, with the reason.
    pub(super) fn corrupt(&mut self, size: u64, reason: &str) -> Result<(), E> {
        self.put(size, Purpose::Unexplained, "corrupt", reason)
    }

    /// Emits the regions of a stored value: its attributes if it has any, and then the user's value.
    /// `owner` names the operation or the entry.
    pub(super) fn stored_value(
        &mut self,
        kind: Option<ValueKind>,
        stored: &[u8],
        owner: fmt::Arguments<'_>,
    ) -> Result<(), E> {
        let mut value = stored;
        if kind == Some(ValueKind::PutWith)
            && let Some((attributes, rest)) = Attributes::split(ValueKind::PutWith, stored)
        {
            let none = if attributes.tag == 0 { " (none)" } else { "" };
            self.field(1, format!("tag of {owner}"), format_args!("{}{none}", attributes.tag))?;
            self.field(8, format!("expiry time of {owner}"), time_or_never(attributes.expires_ms))?;
            value = rest;
        }
        self.field(value.len(), format!("value of {owner}"), preview(value))
    }
}

/// Formats an expiry time.
pub(super) fn time_or_never(time_ms: Option<u64>) -> String {
    time_ms.map_or("never".to_owned(), utc)
}

pub(super) fn preview(bytes: &[u8]) -> String {
    match bytes.split_at_checked(SHOWN_MAX) {
        Some((start, rest)) if !rest.is_empty() => {
            format!("\"{}\" and {} bytes more", start.escape_ascii(), rest.len())
        }
        _ => format!("\"{}\"", bytes.escape_ascii()),
    }
}

/// The purpose of a region's bytes.
#[derive(
    Clone,
    Copy,
    Debug,
    PartialEq,
    Eq,
    PartialOrd,
    Ord,
    Hash,
    strum::Display,
    strum::VariantArray,
    Serialize,
)]
#[strum(serialize_all = "lowercase")]
#[serde(rename_all = "lowercase")]
pub enum Purpose {
    /// The bytes encode a field of the format.
    Field,
    /// Alignment padding or reserved bytes, with the value that the format requires.
    Padding,
    /// Space that is allocated but not used yet, or that recovery has discarded.
    Preallocated,
    /// A torn tail: bytes that a crash left behind and that are never read.
    Torn,
    /// The file does not belong to BeachDB.
    Other,
    /// The bytes match nothing in the format.
    Unexplained,
}
