//! Lets a cluster member catch up with its leader, for the commands that read the store's files.

use std::path::Path;
use std::time::{Duration, Instant};

use super::Session;
use crate::Db;
use crate::cli::{CliResult, CommandError, Output, waiting};
use crate::cluster::{AWAITS_SNAPSHOT, CUT_OFF, ClusterStatus, awaits_snapshot, is_member_store};
use crate::server::cluster_client::query_status;
use crate::server::{RespClient, RespValue};

/// How long the member's server may take to reply. A server that hangs must not block a backup.
const STATUS_TIMEOUT: Duration = Duration::from_secs(2);

/// The bounds of the wait for a member. Even a healthy member needs a round trip to its leader.
const WAIT_MIN: Duration = Duration::from_secs(1);
const WAIT_MAX: Duration = Duration::from_secs(60);

/// The minimum interval between two checks of a [`FeedMonitor`].
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

fn member_status(dir: &Path) -> Option<ClusterStatus> {
    query_status(&mut RespClient::connect_local_with_timeout(dir, STATUS_TIMEOUT)?)
}

/// Waits until the member in `dir` has applied its leader's commit index. Returns the reason if it
/// has not done so after `wait`.
pub(super) fn wait_for_member(dir: &Path, wait: Duration) -> Result<(), String> {
    let wait = wait.clamp(WAIT_MIN, WAIT_MAX);
    let silent = || "its server does not respond".to_owned();
    let server = RespClient::connect_local_with_timeout(dir, wait + STATUS_TIMEOUT);
    let mut server = server.ok_or_else(silent)?;
    let reply = server.call(&["RAFT", "CATCHUP", &wait.as_millis().to_string()]);
    let RespValue::Refusal(error) = reply.map_err(|_| silent())? else { return Ok(()) };
    Err(error.strip_prefix("STALE ").unwrap_or(&error).to_owned())
}

/// If `dir` belongs to a cluster member, waits up to `wait` until it has every acknowledged write.
/// Fails after that, unless `allows_stale` is set. The output is then marked as stale.
pub(super) fn catch_up(
    dir: &Path,
    wait: Duration,
    allows_stale: bool,
    out: &mut Output,
) -> CliResult<()> {
    if !is_member_store(dir) {
        return Ok(());
    }
    let Err(why) = wait_for_member(dir, wait) else { return Ok(()) };
    let db = waiting::retry_while_moved(|| Db::open_read_only(dir));
    let dir = dir.display();
    if db.is_ok_and(|db| awaits_snapshot(&db)) {
        let advice = "use another member, or a larger --wait";
        return Err(CommandError::Vacuous(format!("{dir}: {AWAITS_SNAPSHOT}; {advice}")));
    }

    let what = format!("{dir} may lack recent writes of its cluster: {why}");
    if !allows_stale {
        let advice = "use another member, or add --allow-stale to read what this one has";
        return Err(CommandError::Vacuous(format!("{what}; {advice}")));
    }
    out.warn(what);
    out.source.stale = Some(true);
    Ok(())
}

/// Watches the cluster member whose change feed a command reads.
#[derive(Debug, Default)]
pub(crate) struct FeedMonitor {
    /// Whether the previous check found that the member's server does not respond.
    is_server_down: bool,
    checked_at: Option<Instant>,
}

impl FeedMonitor {
    /// Fails if the member is cut off from its cluster, unless `--allow-stale` is given. If its server does not
    /// respond, only warns once, because the server may be restarting.
    pub(crate) fn check(&mut self, session: &Session, out: &mut Output) -> CliResult<()> {
        let is_recent = self.checked_at.is_some_and(|at| at.elapsed() < CHECK_INTERVAL);
        if session.options.allow_stale || is_recent {
            return Ok(());
        }
        let dir = session.dir()?;
        if !is_member_store(dir) {
            self.checked_at = Some(waiting::now());
            return Ok(());
        }
        let status = member_status(dir);
        self.checked_at = Some(waiting::now());

        if status.is_none() && !self.is_server_down {
            out.warn("this cluster member's server does not respond, so the change feed may lack recent writes");
        }
        self.is_server_down = status.is_none();
        if status.is_some_and(|status| status.is_cut_off) {
            return Err(CommandError::trying("follow the cluster")(std::io::Error::other(CUT_OFF)));
        }
        Ok(())
    }
}
