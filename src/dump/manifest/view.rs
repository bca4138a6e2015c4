//! The interface between the readers of manifests and their three views.

use std::path::Path;

use super::parts::{EditPart, VersionPart};
use super::terminal::TerminalView;
use crate::cli::{CliResult, Output};
use crate::dump::Dump;
use crate::dump::finding_text::verdict;
use crate::dump::view::{FrameView, JsonView, PhysicalView};
use crate::inspect::Finding;

/// Returns the terminal view if there is one, or else JSON or the physical view.
pub(super) fn choose(terminal: Option<TerminalView>, out: &Output) -> Box<dyn ManifestView> {
    match terminal {
        Some(view) => Box::new(view),
        None if out.is_json() => Box::new(JsonView),
        None => Box::new(PhysicalView),
    }
}

/// Prints the content of manifests.
pub(super) trait ManifestView: FrameView {
    fn edit(&mut self, dump: &mut Dump<'_>, edit: &dyn EditPart) -> CliResult<()>;

    /// Says that a manifest of this size ends too early.
    fn cut(&mut self, _: &mut Dump<'_>, _: &Finding, _size: u64) -> CliResult<()> {
        Ok(())
    }

    /// Prints the version that results from the edits.
    fn version(&mut self, dump: &mut Dump<'_>, version: &dyn VersionPart) -> CliResult<()>;

    /// Ends a manifest. `edits` counts its edits in words.
    fn end_of_file(
        &mut self,
        dump: &mut Dump<'_>,
        path: &Path,
        edits: &str,
        corrupt: u64,
    ) -> CliResult<()> {
        dump.end_of_file(path, edits, corrupt)
    }

    /// Sums up all manifests. `edits` counts their edits in words.
    fn summary(&mut self, _: &mut Dump<'_>, _edits: &str) -> CliResult<()> {
        Ok(())
    }

    /// Names the option that shows whatever the view has left out.
    fn hint_if_abridged(&self, _: &mut Output) {}
}

impl ManifestView for JsonView {
    fn edit(&mut self, dump: &mut Dump<'_>, edit: &dyn EditPart) -> CliResult<()> {
        edit.print_json(dump)
    }

    fn version(&mut self, dump: &mut Dump<'_>, version: &dyn VersionPart) -> CliResult<()> {
        version.print_json(dump)
    }
}

impl ManifestView for PhysicalView {
    fn edit(&mut self, dump: &mut Dump<'_>, edit: &dyn EditPart) -> CliResult<()> {
        edit.print_text(dump)
    }

    fn cut(&mut self, dump: &mut Dump<'_>, found: &Finding, size: u64) -> CliResult<()> {
        dump.out.line(format!("{size:#010x} {:>8} {}", 0, verdict(found)))
    }

    fn version(&mut self, dump: &mut Dump<'_>, version: &dyn VersionPart) -> CliResult<()> {
        version.print_text(dump)
    }
}
