//! Finds out what the user's terminal can show.

use std::env;

use anstream::stream::RawStream;
use anstream::{AutoStream, ColorChoice};

/// The browser build has no terminal, and leaves out the terminal views to keep its download small.
pub(crate) const HAS_TERMINAL_VIEW: bool = cfg!(not(target_family = "wasm"));

/// Makes a console on Windows interpret ANSI escape sequences, which a classic console does not do at
/// first.
pub(crate) fn enable_escape_sequences() {
    // The result is also false if a stream is redirected, so it must not turn colors off.
    anstyle_query::windows::enable_ansi_colors();
}

/// Whether a standard stream gets colors.
pub(super) fn has_color(stream: &impl RawStream) -> bool {
    AutoStream::choice(stream) != ColorChoice::Never
}

/// Whether the terminal on standard output can move its cursor.
pub(crate) fn can_redraw() -> bool {
    anstyle_query::term_supports_color()
}

/// Returns the width set in `COLUMNS`.
pub(crate) fn preferred_width() -> Option<usize> {
    let width: u16 = env::var("COLUMNS").ok()?.parse().ok()?;
    (width > 0).then_some(width.into())
}

/// Returns the width set in `COLUMNS`, or else that of the terminal on a standard stream.
#[cfg(not(target_family = "wasm"))]
pub(crate) fn width_of(stream: impl crate::sys::streams::AsStream) -> Option<usize> {
    preferred_width().or_else(|| Some(terminal_size::terminal_size_of(stream)?.0.0.into()))
}

#[cfg(target_family = "wasm")]
pub(crate) fn width_of<S>(_stream: S) -> Option<usize> {
    preferred_width()
}
