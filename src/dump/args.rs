//! The command lines of the three dump programs.

mod manifest;
mod shared;
mod table;
mod wal;

use std::ffi::OsString;

use crate::cli::args::suggestions::option_tip;
use crate::cli::args::{ClapResult, GlobalOption, Parsed, Program, ProgramArgs, parse};
use crate::cli::output::IfClosed;

pub(crate) use manifest::{ManifestArgs, ManifestVerb};
pub(crate) use shared::{SelectArgs, StoreOption};
pub(crate) use table::{TableArgs, TableVerb};
pub(crate) use wal::{OpKind, WalArgs, WalVerb, WalWindow};

/// A dump program with its parsed arguments.
#[derive(Clone, Debug)]
pub(crate) enum DumpProgram {
    Wal(Box<WalArgs>),
    Table(Box<TableArgs>),
    Manifest(Box<ManifestArgs>),
}

impl DumpProgram {
    /// Parses the words after `beach NAME`. Returns `None` if NAME is not a dump program.
    pub(crate) fn parse(name: &str, words: &[OsString]) -> ClapResult<Option<Parsed<DumpProgram>>> {
        let words = [&[OsString::from(format!("beach {name}"))][..], words].concat();
        Ok(Some(match name {
            "wal" => parse(words)?.map(|args| DumpProgram::Wal(Box::new(args))),
            "sst" => parse(words)?.map(|args| DumpProgram::Table(Box::new(args))),
            "manifest" => parse(words)?.map(|args| DumpProgram::Manifest(Box::new(args))),
            _ => return Ok(None),
        }))
    }
}

const DUMP_PROGRAM: Program = Program {
    uses,
    if_closed: |command| if command.is_empty() { IfClosed::Ends } else { IfClosed::Finishes },
    tip,
    ..Program::PLAIN
};

impl ProgramArgs for WalArgs {
    const PROGRAM: Program = DUMP_PROGRAM;
}

impl ProgramArgs for TableArgs {
    const PROGRAM: Program = DUMP_PROGRAM;
}

impl ProgramArgs for ManifestArgs {
    const PROGRAM: Program = Program {
        // A manifest has no values.
        uses: |command, option| option != GlobalOption::Decode && uses(command, option),
        ..DUMP_PROGRAM
    };
}

fn uses(command: &str, option: GlobalOption) -> bool {
    match option {
        _ if command.is_empty() => true,
        GlobalOption::Db => !matches!(command, "at" | "get"),
        GlobalOption::Decode => command == "get",
        _ => !matches!(command, "salvage" | "summarize"),
    }
}

fn tip(error: &clap::Error, typed: &str, _: &clap::Command, _: &[OsString]) -> Option<String> {
    if error.kind() == clap::error::ErrorKind::ArgumentConflict {
        return None;
    }
    option_tip(typed)
}
