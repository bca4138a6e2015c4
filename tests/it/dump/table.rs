//! `beach-sstDump` and its commands.

mod subcommands;
mod terminal_view;
