//! The arguments of `serve`, `user` and `cert`.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::LazyLock;
use std::time::Duration;

use super::address::{parse_address, parse_address_and_host, parse_advertised, with_host};
use super::compression::CompressionArgs;
use crate::cli::args::help::CLUSTER_HEADING;
use crate::server::Role;
use crate::text::{parse_duration, parse_size};
use crate::{Options, cluster};

/// The default of `--memory`.
static DEFAULT_MEMORY: LazyLock<String> =
    LazyLock::new(|| format!("{}M", Options::default_memory_size() >> 20));

/// `serve`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct ServeArgs {
    /// Read options from a file with lines like `listen 0.0.0.0:7379`; the command line and the
    /// environment take precedence
    ///
    /// Values are quoted as in a shell. If the file and BEACH_DB name different stores, the server does
    /// not start.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Check the options, the files that they name and the store, then print the effective
    /// configuration, and exit
    #[arg(long)]
    pub check_config: bool,
    /// Listen for Redis clients on this address, or on this port of 127.0.0.1; port 0 picks a free
    /// port
    #[arg(visible_alias = "port")]
    #[arg(long, env = "BEACH_LISTEN", value_name = "ADDRESS", default_value = "127.0.0.1:7379", value_parser = parse_address)]
    pub listen: SocketAddr,
    /// When to acknowledge a write, which determines what a crash can lose
    #[arg(long, env = "BEACH_DURABILITY", value_name = "WHEN", default_value = "sync")]
    pub durability: ServeDurability,
    /// The directory where the BACKUP command writes backups; if this option is not set, only the
    /// store's owner can make a backup
    #[arg(long, env = "BEACH_BACKUP_DIR", value_name = "DIR", value_parser = parse_dir)]
    pub backup_dir: Option<String>,
    /// Total memory for memtables, Bloom filters, indexes and block cache, in bytes or with a unit
    /// like 512M; the default is at most a quarter of a container's memory limit
    #[arg(long, env = "BEACH_MEMORY", value_name = "SIZE", default_value = DEFAULT_MEMORY.as_str(), value_parser = parse_size)]
    pub memory: u64,
    #[command(flatten)]
    pub compression: CompressionArgs,
    /// Serve HTTP too [default address: 127.0.0.1:7380]
    #[arg(long, env = "BEACH_HTTP", value_name = "ADDRESS", num_args = 0..=1, default_missing_value = "127.0.0.1:7380", value_parser = parse_address)]
    pub http: Option<SocketAddr>,
    /// Whether the web UI can only read the store, or also write to it
    #[arg(long, env = "BEACH_PAGE", value_name = "WHAT", default_value = "watch")]
    pub page: ServePage,
    /// Accept only TLS connections, with this certificate (PEM); `beach cert` creates one for testing
    #[arg(long, env = "BEACH_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    pub tls_cert: Option<PathBuf>,
    /// The certificate's private key (PEM)
    #[arg(long, env = "BEACH_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    pub tls_key: Option<PathBuf>,
    /// Require clients to give the password in the first line of this file
    #[arg(long, env = "BEACH_PASSWORD_FILE", value_name = "FILE")]
    pub password_file: Option<PathBuf>,
    /// Require clients to log in as a user from this file; create the file with `beach user`
    #[arg(long, env = "BEACH_USERS", value_name = "FILE")]
    pub users: Option<PathBuf>,
    /// Run as a cluster member, and listen for the other servers on this address
    #[arg(long, env = "BEACH_PEER_LISTEN", value_name = "ADDRESS", value_parser = parse_address_and_host)]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub peer_listen: Option<(SocketAddr, Option<String>)>,
    /// The address at which the other servers reach this one, if it differs from --peer-listen, as
    /// in a container with mapped ports
    #[arg(long, env = "BEACH_PEER_ADVERTISE", value_name = "ADDRESS", requires = "peer_listen")]
    #[arg(value_parser = parse_advertised)]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub peer_advertise: Option<String>,
    /// This server's number, which must never have been used in the cluster; only needed to join
    #[arg(long, env = "BEACH_NODE", value_name = "N", requires = "peer_listen", value_parser = clap::value_parser!(u64).range(1..))]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub node: Option<u64>,
    /// Join a cluster through the server with this --peer-listen address; a member ignores it, and
    /// `beach cluster init` creates a cluster
    #[arg(long, env = "BEACH_JOIN", value_name = "ADDRESS", requires = "peer_listen")]
    #[arg(value_parser = |text: &str| Ok::<_, String>(with_host(text)))]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub join: Option<String>,
    /// Trust peers whose certificate is in FILE or is signed by one in FILE; required if the
    /// cluster spans machines or clients need a password
    #[arg(
        long,
        env = "BEACH_PEER_CA",
        value_name = "FILE",
        requires = "peer_listen",
        requires = "tls_cert"
    )]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub peer_ca: Option<PathBuf>,
    /// The cluster's election timeout, from 100ms to 60s; raise it on all servers if the network is
    /// slow [default: 500ms]
    #[arg(long, env = "BEACH_ELECTION_TIMEOUT", value_name = "TIME", requires = "peer_listen")]
    #[arg(value_parser = |text: &str| parse_duration(text).and_then(cluster::check_election_timeout))]
    #[arg(help_heading = CLUSTER_HEADING)]
    pub election_timeout: Option<Duration>,
    /// Write the server log to standard error, one line for each event
    #[arg(long, env = "BEACH_LOG", value_name = "FORMAT")]
    pub log: Option<LogFormat>,
    /// Exit when standard input is closed, so that the server stops with its parent process
    #[arg(long, hide = true)]
    pub attended: bool,
}

/// Makes a directory's path absolute, because clients see this path.
fn parse_dir(text: &str) -> Result<String, String> {
    let path = std::path::absolute(text).map_err(|error| error.to_string())?;
    path.into_os_string().into_string().map_err(|_| "its absolute path is not UTF-8".to_owned())
}

/// The values of `--durability`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum ServeDurability {
    /// After fsync; no acknowledged write is lost
    Sync,
    /// Immediately; a power loss can undo about the last second of writes
    Second,
    /// Immediately; a power loss can undo the last 30 seconds of writes or more
    None,
}

/// The values of `--page`.
#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
pub(crate) enum ServePage {
    /// Watch the store, and get keys
    Watch,
    /// Also put and delete keys, if the user has permission
    Write,
}

/// The values of `--log`.
#[derive(Clone, Copy, Debug, clap::ValueEnum)]
pub(crate) enum LogFormat {
    /// Plain text
    Text,
    /// One JSON object per line
    Json,
}

/// `user`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct UserArgs {
    /// The users file; it is created if it does not exist
    pub file: PathBuf,
    /// The user's name; without any option, an existing user gets a new password
    pub name: String,
    /// The user's role [default: unchanged, or write for a new user]
    #[arg(long, value_name = "ROLE")]
    pub role: Option<Role>,
    /// Allow only keys with this prefix; may be repeated [default: unchanged, or all keys]
    #[arg(long = "prefix", value_name = "PREFIX")]
    pub prefixes: Vec<std::ffi::OsString>,
    /// Allow all keys, in place of the user's prefixes
    #[arg(long, conflicts_with = "prefixes")]
    pub all_keys: bool,
    /// Read the password from the first line of this file; `-` is standard input [default: unchanged, or generate and print one]
    #[arg(long, value_name = "FILE", conflicts_with = "remove")]
    pub password_file: Option<PathBuf>,
    /// Remove the user from the file
    #[arg(long)]
    pub remove: bool,
}

/// `cert`.
#[derive(Clone, Debug, clap::Args)]
pub(crate) struct CertArgs {
    /// Write the certificate to PATH.pem and its private key to PATH.key
    #[arg(default_value = "beach")]
    pub path: PathBuf,
    /// Host name or IP address that clients connect to; may be repeated
    #[arg(long = "name", value_name = "NAME", default_values = ["localhost", "127.0.0.1", "::1"])]
    pub names: Vec<String>,
}
