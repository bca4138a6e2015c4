//! The arguments of `play` and `cluster demo`.

use std::net::SocketAddr;
use std::path::PathBuf;

use super::address::parse_address;

/// `play`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct PlayArgs {
    #[command(flatten)]
    pub stage: DemoServerArgs,
    /// Run as the child process that serves the store in this directory
    #[arg(long, hide = true, value_name = "DIR")]
    pub store: Option<PathBuf>,
}

/// The options for the web UI.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct DemoServerArgs {
    /// Serve the web UI at this address [default: 127.0.0.1:7390, or a free port if that port is in
    /// use]
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    pub http: Option<SocketAddr>,
    /// Print the address of the web UI without opening a browser
    #[arg(long)]
    pub no_browser: bool,
}
