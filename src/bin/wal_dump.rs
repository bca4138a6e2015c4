//! `beach-walDump`: dumps a WAL, record by record.

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::dump::wal(std::env::args_os())
}
