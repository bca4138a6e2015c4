//! `beach-crash`: kills a process while it writes to a store, and checks which data survived.

#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
#[path = "beach/static_nss.rs"]
mod static_nss;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    static_nss::use_only_built_in_sources();
    beachdb::crash::run(std::env::args_os())
}
