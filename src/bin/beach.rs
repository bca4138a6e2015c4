//! `beach`: the main command-line tool.

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::cli::run(std::env::args_os())
}
