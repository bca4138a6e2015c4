//! `beach-walDump` and its commands.

mod corrupt;
mod filters;
mod follow;
mod history;
mod salvage;
mod terminal_view;
