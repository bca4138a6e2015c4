//! The interface between the readers of manifests and their three views.

use std::path::Path;

use super::terminal::TerminalView;
use super::tree::StoreVersion;
use crate::SeqNo;
use crate::cli::dump::view::{FrameView, JsonView, PhysicalView};
use crate::cli::{CliResult, Dump, Output};
use crate::foreign::store::journal::{ForeignEdit, ForeignState};
use crate::foreign::store::records::ForeignRecord;
use crate::inspect::manifest::ManifestEdit;
use crate::inspect::{Edit, Finding, Period};

/// Returns the terminal view if there is one, or else JSON or the physical view.
pub(super) fn choose(terminal: Option<TerminalView>, out: &Output) -> Box<dyn ManifestView> {
    match terminal {
        Some(view) => Box::new(view),
        None if out.is_json() => Box::new(JsonView),
        None => Box::new(PhysicalView),
    }
}

/// A record in a manifest of LevelDB, RocksDB or Pebble.
pub(super) struct ForeignEditReport<'a> {
    pub(super) record: &'a ForeignRecord<'a>,
    /// The edit's number, unless an earlier edit was lost.
    pub(super) number: Option<u64>,
    /// The edit, unless the record cannot be decoded.
    pub(super) edit: Option<&'a ForeignEdit>,
    /// The name that its column family had before the edit.
    pub(super) family: Option<String>,
    pub(super) damage: Option<&'a Finding>,
    /// Whether the dump lists edits. Otherwise it has this one only because it is corrupt.
    pub(super) is_listed: bool,
}

/// The state of another engine's store after an edit.
#[derive(Default)]
pub(super) struct ForeignVersion {
    pub(super) state: ForeignState,
    /// The number of the last applied edit, and the offset at which it ends.
    pub(super) edits: u64,
    pub(super) end: u64,
    /// Whether an edit was lost. No later edit is applied.
    pub(super) is_partial: bool,
}

/// Prints the content of manifests.
pub(super) trait ManifestView: FrameView {
    fn edit(&mut self, dump: &mut Dump<'_>, report: &ManifestEdit) -> CliResult<()>;

    fn foreign_edit(&mut self, dump: &mut Dump<'_>, report: ForeignEditReport<'_>)
    -> CliResult<()>;

    /// Says that another engine's manifest of this size ends too early.
    fn cut(&mut self, _: &mut Dump<'_>, _: &Finding, _size: u64) -> CliResult<()> {
        Ok(())
    }

    /// Prints the version that results from the edits.
    fn version(&mut self, dump: &mut Dump<'_>, version: &StoreVersion) -> CliResult<()>;

    fn foreign_version(&mut self, dump: &mut Dump<'_>, version: &ForeignVersion) -> CliResult<()>;

    /// Ends a manifest. `edits` counts its edits in words.
    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        edits: &str,
        damaged: u64,
    ) -> CliResult<()> {
        dump.end_of_file(path, edits, damaged)
    }

    /// Sums up all manifests. `edits` counts their edits in words.
    fn summary(&mut self, _: &mut Dump<'_>, _edits: &str) -> CliResult<()> {
        Ok(())
    }

    /// Names the option that shows whatever the view has left out.
    fn hint_if_abridged(&self, _: &mut Output) {}
}

/// An edit may record the write times of a range of sequence numbers. Returns the first and last
/// number of that range, and the period that covers those writes.
pub(super) fn written(edit: &Edit) -> Option<(SeqNo, SeqNo, Period)> {
    let stretches = edit.timeline.stretches();
    let first = stretches.first()?.first;
    let last = stretches.last()?.last;
    Some((first, last, edit.timeline.period_over(first, last)?))
}
