//! Finds out what the user's terminal can show.

use std::env;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};

/// The browser build has no terminal, and leaves out the terminal views to keep its download small.
pub(crate) const HAS_TERMINAL_VIEW: bool = cfg!(not(target_family = "wasm"));

/// Whether a standard stream gets colors. On Windows, this also prepares the console for them.
pub(super) fn has_color(stream: &impl RawStream) -> bool {
    AutoStream::choice(stream) != ColorChoice::Never
        && (!stream.is_terminal() || enable_escape_sequences())
}

/// Whether the terminal on standard output can move its cursor.
pub(crate) fn can_redraw() -> bool {
    // A console on Windows does not set `TERM`.
    env::var_os("TERM").map_or(cfg!(windows), |term| term != "dumb") && enable_escape_sequences()
}

/// Whether the terminal shows Unicode. On Unix, that depends on the locale. A console on Windows
/// always receives UTF-16.
pub(crate) fn has_unicode() -> bool {
    let set = |name| env::var(name).ok().filter(|value| !value.is_empty());
    let locale = ["LC_ALL", "LC_CTYPE", "LANG"].into_iter().find_map(set);
    locale.map_or(cfg!(windows), |it| it.to_ascii_lowercase().replace('-', "").contains("utf8"))
}

/// Returns the width set in `COLUMNS`.
pub(crate) fn preferred_width() -> Option<u16> {
    env::var("COLUMNS").ok()?.parse().ok()
}

/// Returns the width of the terminal on standard error.
pub(super) fn stderr_width() -> Option<u16> {
    cfg_select! {
        target_family = "wasm" => None,
        _ => comfy_table::Table::new().use_stderr().width(),
    }
}

/// Returns whether the terminal interprets ANSI escape sequences, after asking it to do so.
fn enable_escape_sequences() -> bool {
    #[cfg(windows)]
    return crate::runtime::streams::enable_escape_sequences(&std::io::stdout())
        && crate::runtime::streams::enable_escape_sequences(&std::io::stderr());
    #[cfg(not(windows))]
    true
}
