//! `cluster status --caught-up`: checks with the leader that every member has caught up.
//!
//! The check uses only replies that older leaders give too, because it is needed during a rolling
//! upgrade.

use std::path::Path;
use std::time::Duration;

use crate::cli::local_cluster::query_status;
use crate::cli::waiting;
use crate::cluster::{DetailedStatus, ELECTION_TIMEOUT, MemberHealth};
use crate::server::{RespClient, RespValue};

/// Returns the leader's status, or `None` if no leader answers. `local` is the status of the server
/// that has the store in `dir` open.
///
/// A member is healthy in the result only if it has responded since the check began, and has every
/// entry that was committed by then. The members get two election timeouts to do so.
pub(crate) fn from_leader(dir: &Path, local: &DetailedStatus) -> Option<DetailedStatus> {
    local.leader?;
    let election = local.election_timeout_ms.map_or(ELECTION_TIMEOUT, Duration::from_millis);
    let mut server = RespClient::connect_local_with_timeout(dir, election * 10)?;
    // A read makes a follower forward this connection to the leader.
    let RespValue::Number(_) = server.call(&["EXISTS", "key"]).ok()? else { return None };
    let (began, mut target) = (waiting::now(), None);
    loop {
        let elapsed = began.elapsed();
        let mut status = query_status(&mut server).filter(|it| it.leader == Some(it.node))?;
        let target = *target.get_or_insert(status.committed);
        for member in &mut status.members {
            let has_responded = member.node == status.node
                || member.silent_ms.is_some_and(|ms| Duration::from_millis(ms) < elapsed);
            member.health = match member.health {
                _ if !has_responded => MemberHealth::Unreachable,
                _ if !member.votes || member.last < Some(target) => MemberHealth::Behind,
                MemberHealth::Unknown => MemberHealth::Healthy,
                reported => reported,
            };
            // An older leader reports no versions.
            let seen_locally = local.members.iter().find(|it| it.node == member.node);
            member.version = member.version.take().or_else(|| seen_locally?.version.clone());
        }
        if status.is_caught_up() || elapsed > election * 2 {
            return Some(status);
        }
        waiting::pause(election / 20);
    }
}
