//! Prints the lines of an annotated hex dump.

use crate::cli::args::ViewArgs;
use crate::cli::terminal_table::wrapping;
use crate::cli::{CliResult, Output};
use crate::inspect::FileWindow;
use crate::inspect::region::{Purpose, Region};
use crate::vfs::File;

/// A narrow terminal still gets this many columns for a label.
const LABEL_WIDTH_MIN: usize = 20;

/// The shape of a hex dump's lines.
#[derive(Clone, Copy)]
pub(super) struct HexLayout {
    /// The number of bytes on a line.
    line_size: usize,
    /// The width at which a label is wrapped, in the terminal view.
    width: Option<usize>,
}

impl HexLayout {
    /// The terminal view has half as many bytes on a line, to leave room for the labels.
    pub(super) fn of(view: ViewArgs, out: &Output) -> HexLayout {
        if view.is_pretty(out) {
            HexLayout { line_size: 8, width: Some(out.view_width()) }
        } else {
            HexLayout { line_size: 16, width: None }
        }
    }

    /// Prints a region of a file, whose bytes are read as they are needed.
    pub(super) fn print_from_file(
        self,
        window: &mut FileWindow<&dyn File>,
        region: &Region,
        out: &mut Output,
    ) -> CliResult<()> {
        let Region { offset, size, purpose, .. } = *region;
        if purpose == Purpose::Preallocated {
            return out.line(format_args!(" {offset:#010x}  {size} bytes"));
        }
        let is_unverified = matches!(purpose, Purpose::Torn | Purpose::Unexplained);
        if is_unverified {
            out.sentence(" ", &format!("{size} unverified bytes: {}", region.value))?;
        }

        for at in (offset..offset + size).step_by(self.line_size) {
            let bytes = window.get(at, (offset + size - at).min(self.line_size as u64))?;
            let label =
                if is_unverified { format!("|{}|", as_text(bytes)) } else { label(region, at) };
            self.print_line(' ', at, bytes, &label, out)?;
        }
        Ok(())
    }

    /// Prints a region with these bytes. A `+` marks an offset in decompressed content.
    pub(super) fn print(self, region: &Region, bytes: &[u8], out: &mut Output) -> CliResult<()> {
        let mark = if region.is_packed { '+' } else { ' ' };
        for (number, line) in bytes.chunks(self.line_size).enumerate() {
            let at = region.offset + (number * self.line_size) as u64;
            self.print_line(mark, at, line, &label(region, at), out)?;
        }
        Ok(())
    }

    fn print_line(
        self,
        mark: char,
        offset: u64,
        bytes: &[u8],
        label: &str,
        out: &mut Output,
    ) -> CliResult<()> {
        let digits: String = bytes.iter().map(|byte| format!("{byte:02x} ")).collect();
        let mut start = format!("{mark}{offset:#010x}  {digits:<0$} ", 3 * self.line_size);
        let Some(width) = self.width else { return out.line((start + label).trim_end()) };

        let label_width = width.saturating_sub(start.len()).max(LABEL_WIDTH_MIN);
        for part in textwrap::wrap(label, wrapping(label_width).break_words(true)) {
            out.line(format!("{start}{part}").trim_end())?;
            start = " ".repeat(start.len());
        }
        Ok(())
    }
}

/// Returns the label of the line at an offset. Only the first line of a region has one.
fn label(region: &Region, offset: u64) -> String {
    match region.value.as_str() {
        _ if offset != region.offset => String::new(),
        "" => region.name.clone(),
        value => format!("{}: {value}", region.name),
    }
}

/// Returns the bytes as ASCII text, with a dot for each byte that is not printable.
pub(super) fn as_text(bytes: &[u8]) -> String {
    let shown = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' };
    bytes.iter().map(shown).collect()
}
