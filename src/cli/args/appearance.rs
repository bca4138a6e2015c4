//! The options that choose how output looks.

use crate::cli::output::terminal::HAS_TERMINAL_VIEW;

/// When to use colors.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum Color {
    /// Use colors on a terminal that supports them, unless `NO_COLOR` is set or `CLICOLOR=0`.
    #[default]
    Auto,
    /// Always use colors, even when writing to a pipe.
    Always,
    /// Never use colors.
    Never,
}

/// The options that choose between the terminal view and the physical view.
#[derive(Clone, Copy, Debug, Default, clap::Args)]
pub(crate) struct ViewArgs {
    /// Print the terminal view, with headings, even into a pipe such as `less`
    ///
    /// In a pipe, no key or value is shortened, unless COLUMNS is set.
    #[arg(long, conflicts_with = "physical", hide = !HAS_TERMINAL_VIEW)]
    pub pretty: bool,
    /// Print the physical view, with the file offsets, even on a terminal
    #[arg(long)]
    pub physical: bool,
}
