//! What the shared help and the shared usage errors need to know about each program.

use std::ffi::OsString;

use strum::VariantArray as _;

use super::GlobalOption;
use crate::cli::output::IfClosed;

/// A heading of the help, and the names of its commands.
pub(crate) type CommandGroup = (&'static str, Vec<&'static str>);

/// The command line of a program.
pub(crate) trait ProgramArgs: clap::Parser {
    const PROGRAM: Program;
}

/// The properties of a program. A command is named by the words after the program's name, such as
/// `cluster add`. The empty name stands for the program itself.
pub(crate) struct Program {
    /// Returns the groups of commands in `--help`, or else in `-h`. A short list of commands has no groups.
    pub groups: fn(is_long: bool) -> Vec<CommandGroup>,
    /// The whole text of `-h`, for a program whose commands would not fit on a screen.
    pub short_help: Option<&'static str>,
    /// A sentence below the groups of `-h`.
    pub short_help_note: Option<&'static str>,
    /// The programs that the help names, with their descriptions.
    pub other_programs: &'static [(&'static str, &'static str)],
    /// Whether a global option has an effect on a command. The parser accepts each of them everywhere, but the
    /// help shows only those with an effect.
    pub uses: fn(command: &str, GlobalOption) -> bool,
    pub if_closed: fn(command: &str) -> IfClosed,
    /// Whether the last word of a command deletes or overwrites data. No typo is ever corrected to it.
    pub is_destructive: fn(word: &str) -> bool,
    pub is_unix_only: fn(command: &str) -> bool,
    /// Returns the tip for a usage error about the word `typed`.
    pub tip: fn(&clap::Error, typed: &str, &clap::Command, words: &[OsString]) -> Option<String>,
}

impl Program {
    /// A program without any special property.
    pub(crate) const PLAIN: Program = Program {
        groups: |_| Vec::new(),
        short_help: None,
        short_help_note: None,
        other_programs: &[],
        uses: |_, _| true,
        if_closed: |_| IfClosed::Stops,
        is_destructive: |_| false,
        is_unix_only: |_| false,
        tip: |_, _, _, _| None,
    };

    /// Whether the option with this id in clap has an effect on the command at `path`, like `beach put`.
    pub(super) fn is_relevant(&self, id: &str, path: &str) -> bool {
        let is_option = |option: &&GlobalOption| <&str>::from(**option) == id;
        let Some(&option) = GlobalOption::VARIANTS.iter().find(is_option) else { return true };
        let (_, command) = path.split_once(' ').unwrap_or_default();
        (self.uses)(command, option)
    }
}
