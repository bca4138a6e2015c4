//! The arguments of `cluster`.

use super::demo::DemoServerArgs;

/// `cluster`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ClusterArgs {
    #[command(subcommand)]
    pub verb: ClusterVerb,
}

/// The subcommands of `cluster`. `--db` names the store of any running server in the cluster.
#[derive(Clone, Debug, clap::Subcommand)]
pub(crate) enum ClusterVerb {
    /// Run three servers with a web UI where you can kill, pause and partition them
    Demo(DemoServerArgs),
    /// Create a cluster from a new or existing store, whose server then is its first member
    ///
    /// Run this once, and never from the script that starts the server: on a lost disk, it would
    /// create a second, empty cluster. The other servers join with `beach serve --join`.
    Init {
        /// The first server's number
        #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
    },
    /// Show the members, the leader and each member's health; exit with 1 if there is no leader
    Status {
        /// Ask the leader, and exit with 1 unless every member is reachable and has caught up; use
        /// this between the steps of a rolling restart
        #[arg(long)]
        caught_up: bool,
    },
    /// Print the command that starts a new server and joins it to the cluster
    Add,
    /// Make a server a voter now, without waiting for it to catch up and be promoted automatically
    Promote {
        /// The server's number
        node: u64,
    },
    /// Remove a server from the cluster permanently; its number is never reused
    ///
    /// Use this also for a server that has lost its disk or whose files are corrupt. Then replace
    /// it with a new server that has a new store: see `beach cluster add --help`.
    Remove {
        /// The server's number
        node: u64,
    },
    /// Make another server the leader
    Transfer {
        /// The server's number
        node: u64,
    },
    /// Detach a stopped server's store from its cluster, keeping all its data
    ///
    /// Use this when a majority of the servers is permanently lost. Data that was stored only on
    /// those servers cannot be recovered. Afterwards, create a new cluster from this store with
    /// `beach cluster init`, and let the other servers join it with new stores.
    Recover,
}
