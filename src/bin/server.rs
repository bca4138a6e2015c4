//! `beach-server`: the server, with the cluster and the web UI. It accepts the commands of `beach` too.

#[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
#[path = "beach/static_nss.rs"]
mod static_nss;

use std::process::ExitCode;

fn main() -> ExitCode {
    #[cfg(all(target_os = "linux", target_env = "gnu", target_feature = "crt-static"))]
    static_nss::use_only_built_in_sources();
    beachdb::commands::run_with_server(std::env::args_os())
}
