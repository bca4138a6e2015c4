//! `beach-manifest`: dumps a store's manifest, edit by edit.

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::dump::manifest(std::env::args_os())
}
