//! The part of a view that WALs and manifests have in common, because both are files of frames.
//!
//! There are three views. Each program has its own terminal view, and extends the physical view and
//! JSON with the content of its frames.

mod json;
mod physical;

use std::path::Path;

use super::header::HeaderPart;
use crate::cli::CliResult;
use crate::dump::Dump;
use crate::inspect::frames::Hole;

pub(super) use json::JsonView;
pub(super) use physical::PhysicalView;

/// Prints the parts of a file that are not frames. A view that omits a part keeps the default method.
pub(super) trait FrameView {
    /// Starts a path argument, and looks up the names of its keyspaces.
    fn begin_path(&mut self, dump: &mut Dump<'_>, path: &Path) {
        dump.load_legend(path);
    }

    fn header(&mut self, dump: &mut Dump<'_>, header: &dyn HeaderPart) -> CliResult<()>;

    /// Prints an unreadable region, such as a torn tail.
    fn hole(&mut self, dump: &mut Dump<'_>, hole: &Hole) -> CliResult<()>;

    fn unused(&mut self, _: &mut Dump<'_>, _offset: u64, _size: u64) -> CliResult<()> {
        Ok(())
    }

    /// Prints the remains of an older WAL in a recycled file. `wal` is its number, if that is known.
    fn remains(
        &mut self,
        _: &mut Dump<'_>,
        _offset: u64,
        _size: u64,
        _wal: Option<u32>,
    ) -> CliResult<()> {
        Ok(())
    }
}
