//! What all programs share: help, options, output, suggested commands and signals.
#![allow(clippy::disallowed_methods, reason = "these tests look at files as their owner does")]

#[cfg(target_os = "linux")]
mod advice;
#[cfg(target_os = "linux")]
mod closed_output;
mod completion;
#[cfg(target_os = "linux")]
mod container;
mod first_guesses;
mod habits;
pub(crate) mod help;
mod help_examples;
mod json;
#[cfg(any(feature = "multicall", debug_assertions))]
mod multicall;
mod options;
mod pasted_commands;
mod printed_times;
pub(crate) mod schema;
mod shell_quoting;
mod signals;
pub(crate) mod terminal;
mod usage;
mod user_text;
