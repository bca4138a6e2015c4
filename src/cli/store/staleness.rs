//! Detects that a cluster member's store may lack recent writes, for the commands that read the
//! store directly.

use std::path::Path;
use std::time::{Duration, Instant};

use crate::cli::local_cluster::query_status;
use crate::cli::{CliResult, CommandError, Output, waiting};
use crate::cluster::{CUT_OFF, DetailedStatus, is_of_cluster};
use crate::server::RespClient;

/// How long the member's server may take to reply. A server that hangs must not block a backup.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The minimum interval between two checks of a [`FeedMonitor`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

fn member_status(dir: &Path) -> Option<DetailedStatus> {
    query_status(&mut RespClient::connect_local_with_timeout(dir, STATUS_TIMEOUT)?)
}

/// Returns the reason why the store in `dir` may lack writes of its cluster.
fn staleness(dir: &Path) -> Option<&'static str> {
    if !is_of_cluster(dir) {
        return None;
    }
    member_status(dir).map_or(Some("its server does not respond"), |status| status.staleness())
}

/// Prints a warning if the store in `dir` may lack writes of its cluster.
pub(crate) fn warn_if_stale(dir: &Path, out: &mut Output) {
    if let Some(why) = staleness(dir) {
        out.warn(format_args!("{} may lack recent writes of its cluster: {why}", dir.display()));
    }
}

/// Watches the cluster member whose change feed a command reads.
#[derive(Debug, Default)]
pub(crate) struct FeedMonitor {
    /// Whether the previous check found that the member's server does not respond.
    is_server_down: bool,
    checked_at: Option<Instant>,
}

impl FeedMonitor {
    /// Fails if the member is cut off from its cluster. If its server does not respond, only warns
    /// once, because the server may be restarting.
    pub(crate) fn check(&mut self, dir: &Path, out: &mut Output) -> CliResult<()> {
        if self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL) {
            return Ok(());
        }
        let status = is_of_cluster(dir).then(|| member_status(dir));
        self.checked_at = Some(waiting::now());
        let Some(status) = status else { return Ok(()) };
        if status.is_none() && !self.is_server_down {
            out.warn("this cluster member's server does not respond, so the change feed may lack recent writes");
        }
        self.is_server_down = status.is_none();
        match status.is_some_and(|status| status.is_cut_off) {
            true => Err(CommandError::trying("follow the cluster")(std::io::Error::other(CUT_OFF))),
            false => Ok(()),
        }
    }
}
