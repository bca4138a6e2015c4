//! The text of a finding in each view of the dump programs.

use crate::cli::output::{RED, Style, YELLOW};
use crate::cli::{Output, finding, plural, size};
use crate::dump::Dump;
use crate::inspect::Finding;
use crate::inspect::frames::Hole;

/// Formats a finding for the physical view, as in `CORRUPT BW002: checksum mismatch`.
pub(super) fn verdict(found: &Finding) -> String {
    let label = if found.is_corruption() { "CORRUPT" } else { "notice" };
    sentence(label, found, "", &found.detail())
}

/// Names the operations that an unreadable region has lost, if they are known.
pub(super) fn missing_ops(hole: &Hole) -> String {
    let text = finding::missing((hole.seqno_before, hole.seqno_after), hole.ops_missing());
    if hole.ops_missing().is_some() { text + " missing" } else { text }
}

/// A finding as a terminal view shows it: corruption in red, or a notice in yellow.
pub(super) struct FindingText {
    pub(super) color: Style,
    pub(super) text: String,
}

impl FindingText {
    /// `label` names the finding, unless it is corruption.
    pub(super) fn in_wal(out: &Output, found: &Finding, label: &str) -> FindingText {
        let mut place = format!(" at offset {:#x}", found.offset.unwrap_or(0));
        if let Some(size @ 1..) = found.size {
            place += &format!(" ({})", plural(size, "byte"));
        }
        FindingText::new(out, found, ["Corruption", label], &place)
    }

    pub(super) fn in_manifest(out: &Output, found: &Finding) -> FindingText {
        let place = found.offset.map_or(String::new(), |offset| format!(" at {offset:#x}"));
        FindingText::new(out, found, ["corruption", "notice"], &place)
    }

    pub(super) fn of_manifest_hole(out: &Output, hole: &Hole) -> FindingText {
        let place = format!(" at {:#x} ({}, {})", hole.offset, hole.class, size(hole.size));
        FindingText::new(out, &hole.finding, ["corruption", "notice"], &place)
    }

    /// The affected keys are never shortened.
    pub(super) fn in_table(out: &Output, found: &Finding) -> FindingText {
        let place = found.offset.map_or(String::new(), |offset| format!(" at offset {offset:#x}"));
        let mut line = FindingText::new(out, found, ["corruption", "notice"], &place);
        if let Some((first, last)) = &found.keys {
            let first = out.data.compact_key(first);
            let last = out.data.compact_key(last);
            line.text += &format!(" (keys {first} .. {last})");
        }
        line
    }

    fn new(
        out: &Output,
        found: &Finding,
        [corruption, notice]: [&str; 2],
        place: &str,
    ) -> FindingText {
        out.note_finding(found);
        let (color, label) =
            if found.is_corruption() { (RED, corruption) } else { (YELLOW, notice) };
        FindingText { color, text: sentence(label, found, place, &found.detail()) }
    }
}

fn sentence(label: &str, found: &Finding, place: &str, detail: &str) -> String {
    format!("{label} {}{place}: {detail}", found.code)
}

/// Formats the key range that a finding affects, or returns an empty string if it has none.
pub(super) fn affected_keys(dump: &Dump<'_>, found: &Finding) -> String {
    match &found.keys {
        Some((first, last)) => {
            format!(" [{} .. {}]", dump.quoted_key(first), dump.quoted_key(last))
        }
        None => String::new(),
    }
}
