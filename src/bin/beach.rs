//! `beach`: the main command-line tool.

#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
#[path = "beach/early_start.rs"]
mod early_start;
#[cfg(all(target_os = "linux", target_env = "gnu", not(target_feature = "crt-static")))]
#[path = "beach/lazy_math.rs"]
mod lazy_math;

use std::process::ExitCode;

fn main() -> ExitCode {
    beachdb::cli::run(std::env::args_os())
}
