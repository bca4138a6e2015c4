//! Formats the lines of an annotated hex dump.

use crate::inspect::region::Region;

/// Bytes per line of a hex dump.
pub(super) const LINE_SIZE: usize = 16;

/// Formats the bytes at an offset, with a label after them.
pub(super) fn line(offset: u64, bytes: &[u8], label: &str) -> String {
    let mut digits = String::with_capacity(3 * LINE_SIZE);
    for byte in bytes {
        digits += &format!("{byte:02x} ");
    }
    format!("{offset:#010x}  {digits:<48} {label}").trim_end().to_owned()
}

pub(super) fn label(region: &Region) -> String {
    match region.value.as_str() {
        "" => region.name.clone(),
        value => format!("{}: {value}", region.name),
    }
}

/// Returns the bytes as ASCII text, with a dot for each byte that is not printable.
pub(super) fn as_text(bytes: &[u8]) -> String {
    let shown = |byte: &u8| if (b' '..=b'~').contains(byte) { char::from(*byte) } else { '.' };
    bytes.iter().map(shown).collect()
}
