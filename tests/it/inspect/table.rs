//! `beach-sstDump` and its commands.

mod bit_flips;
mod builders;
mod commands;
mod doctor;
mod terminal_view;
