//! The arguments of the tests that kill BeachDB's servers.

use crate::cli::args::{Program, ProgramArgs};
use std::net::SocketAddr;
use std::path::PathBuf;

/// The arguments of `beach-crash server`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServerKillArgs {
    /// The directory for the store. It must be absent or empty
    #[arg(long)]
    pub dir: PathBuf,
    /// How many times to kill the server
    #[arg(long, value_name = "N", default_value = "50")]
    pub cycles: u64,
    /// Stop killing after SECS seconds
    #[arg(long, value_name = "SECS", value_parser = super::parse_seconds)]
    pub duration: Option<u64>,
    /// The seed for the requests and the kill times [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
}

/// The arguments of `beach-crash cluster`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ClusterKillArgs {
    /// The directory for the stores; it must be absent or empty
    #[arg(long, required_unless_present = "history")]
    pub dir: Option<PathBuf>,
    /// How long to run, in seconds
    #[arg(long, value_name = "SECS", default_value = "60", value_parser = super::parse_seconds)]
    pub duration: u64,
    /// How many servers to run, 1 to 7
    #[arg(long, value_name = "N", default_value = "3", value_parser = clap::value_parser!(u64).range(1..=7))]
    pub servers: u64,
    /// Also inject one-way and two-way network partitions between servers; requires root and `ip`
    #[arg(long)]
    pub networks: bool,
    /// The seed that determines which faults are injected, and when [default: random]
    #[arg(long, value_name = "N")]
    pub seed: Option<u64>,
    /// Recheck the client history recorded by a failed run, without starting any servers
    #[arg(long, value_name = "FILE", conflicts_with = "dir")]
    pub history: Option<PathBuf>,
}

/// The first argument with which the tests start `beach-server`.
pub(crate) const MEMBER_COMMAND: &str = "member";

/// Run one server for `beach-crash server` or `beach-crash cluster`
#[derive(Clone, Debug, clap::Parser)]
#[command(name = "beach-server")]
pub(crate) struct MemberArgs {
    #[command(flatten)]
    pub common: super::Common,
    /// The directory of the server's store
    #[arg(long)]
    pub dir: PathBuf,
    /// The server's node number
    #[arg(long)]
    pub node: Option<u64>,
    /// The address to listen on for clients
    #[arg(long)]
    pub listen: SocketAddr,
    /// The address to listen on for the other servers. Without it, the server runs no Raft
    #[arg(long)]
    pub peer_listen: Option<SocketAddr>,
    /// Join the cluster through the member at this address
    #[arg(long)]
    pub join: Option<String>,
}

impl ProgramArgs for MemberArgs {
    const PROGRAM: Program = Program::PLAIN;
}
