//! Stops a cluster that was created by mistake.
//!
//! A first member that loses its disk, and is restarted with `--bootstrap`, becomes a second, empty
//! cluster at the address of a member of the first. It learns of this from the leader's handshake.
//! The conditions are narrow, because a returning old member must never stop a cluster that was
//! rebuilt or restored on purpose.

use openraft::Instant;
use serde::{Deserialize, Serialize};

use super::entry::ClusterNode;
use super::shared::{ClusterEvent, NodeShared};
use super::transport::Handshake;
use super::{blocking, removal_command};

/// How the cluster of a member began, if that member has bootstrapped it from a new store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Origin {
    EmptyStore,
    /// Another cluster has turned out to list this member.
    Duplicate,
}

/// Returns the reason why the only member of a duplicate cluster does not run.
pub(super) fn duplicate_reason(node: u64) -> String {
    format!(
        "this server was started with --bootstrap on an empty directory, but a running cluster already has server {node} at this address; remove it there ({}) and join with a new store (beach --db RUNNING_MEMBER cluster add); this store keeps what it was sent since, see: beach cluster recover --help",
        removal_command(node)
    )
}

impl NodeShared {
    /// Returns the address of a peer, if this server leads and a majority has just confirmed that.
    pub(super) fn listed_address(&self, peer: &ClusterNode) -> Option<String> {
        let confirmed = self.metrics()?.last_quorum_acked?;
        if self.term() == 0 {
            return None;
        }
        (confirmed.elapsed() < self.transport.timing.reachable()).then(|| peer.address.clone())
    }

    /// Stops this server for good if a handshake from another cluster shows it to be a duplicate.
    /// The transport has authenticated the sender.
    pub(super) fn stop_if_duplicate(&self, handshake: &Handshake) {
        let is_listed = handshake.to.is_some_and(|(node, _)| node == self.me.node)
            && handshake.listed_address.as_ref() == Some(&self.address);
        let was_always_alone = || {
            self.members().into_keys().eq([self.me.node])
                && self.applied_members().is_ok_and(|members| members.former.is_empty())
        };
        if is_listed
            && was_always_alone()
            && self.log.origin().is_ok_and(|origin| origin == Some(Origin::EmptyStore))
        {
            // If this write fails, the leader's next handshake stops the server after a restart.
            let _ = blocking(|| self.log.set_origin(Origin::Duplicate));
            (self.on_event)(ClusterEvent::Ended(duplicate_reason(self.me.node)));
        }
    }
}
