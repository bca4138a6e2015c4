//! `beach-crash`: kills a process while it writes to a store, and checks which data survived.

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::cli::crash::run(std::env::args_os())
}
