//! The line with which all four tests show a call.

/// Formats the line of the call with this index and description.
pub(super) fn call_line(index: usize, description: &str, remark: &str) -> String {
    let separator = if remark.is_empty() { "" } else { "    " };
    format!("{:>7}  {description}{separator}{remark}", index + 1)
}

/// Formats the line that shows the place of a crash among the calls.
pub(super) fn crash_line(crash: &str) -> String {
    format!("         -- {crash} --")
}
