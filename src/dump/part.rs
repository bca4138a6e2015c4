//! A part of a file, such as a header, a frame, a block or an edit, as the views get it.

use crate::cli::CliResult;
use crate::dump::Dump;

/// Each engine describes its own parts, and the view chooses one of their forms. No view therefore
/// needs to know the engine. The terminal views take their facts from traits that extend this one.
pub(super) trait Part {
    fn print_json(&self, dump: &mut Dump<'_>) -> CliResult<()>;

    /// Prints the lines of the physical view.
    fn print_text(&self, dump: &mut Dump<'_>) -> CliResult<()>;
}
