//! `beach-sstDump`: dumps an SSTable, block by block.

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::dump::table(std::env::args_os())
}
