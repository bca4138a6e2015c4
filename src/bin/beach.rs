//! `beach`: the main command-line tool.

#[cfg(all(unix, any(feature = "multicall", debug_assertions)))]
#[path = "beach/multicall.rs"]
mod multicall;
#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
#[path = "beach/static_nss.rs"]
mod static_nss;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    static_nss::use_only_built_in_sources();
    #[cfg(all(unix, any(feature = "multicall", debug_assertions)))]
    if let Some(program) = multicall::named_program() {
        return program(std::env::args_os());
    }
    beachdb::commands::run(std::env::args_os())
}
