//! Hands the leadership to another server: on request, at a shutdown, or because this server is unfit.

use std::time::Duration;

use tokio::time::{sleep, timeout};

use super::entry::ClusterNode;
use super::health::Observations;
use super::members::{Metrics, error_text, matched_index, since_last_contact};
use super::raft_error::{fatal_text, unknown_outcome};
use super::shared::NodeShared;
use super::timing::Timing;
use super::transport::ConnectionPurpose;

/// How long a server waits for the outcome of a transfer that it has started by itself.
const HANDOVER_MAX: Duration = Duration::from_millis(500);

/// How long a requested transfer waits for its outcome. This is enough for the election after a failed
/// transfer, and less than the paused clients wait.
const OUTCOME_MAX: Duration = Duration::from_secs(7);

/// How often a requested transfer checks whether its target has caught up.
const CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// The best voter to hand leadership to, if one is reachable. A fit voter is always better.
fn transfer_target(metrics: &Metrics, observations: &Observations, timing: Timing) -> Option<u64> {
    let others = metrics.membership_config.voter_ids().filter(|it| *it != metrics.id);
    let reachable = others.filter(|it| {
        since_last_contact(metrics, *it).is_some_and(|silence| silence < timing.reachable())
            && !observations.is_unreachable(metrics, *it)
    });
    reachable.max_by_key(|&node| {
        (
            observations.is_fit(node),
            observations.has_caught_up(metrics, node),
            matched_index(metrics, node),
        )
    })
}

impl NodeShared {
    /// Makes a voter the leader. A failed transfer deposes this leader, so a doubtful target is refused.
    pub(super) async fn transfer_on_request(
        &self,
        node: u64,
        peer: &ClusterNode,
    ) -> Result<(), String> {
        if self.leader().is_some_and(|(leader, _)| leader == node) {
            return Ok(());
        }
        let impairment = self.observations.lock().worse_than_this_server(node);
        if let Some(impairment) = impairment {
            return Err(format!("node {node} is unfit to lead: {}", impairment.description()));
        }

        let timing = self.transport.timing;
        let connect = self.connect_to(node, peer, ConnectionPurpose::Raft);
        if !matches!(timeout(timing.reachable(), connect).await, Ok(Ok(Ok(_)))) {
            return Err(format!("node {node} cannot be reached"));
        }

        // A new leader needs a moment to learn how far its followers are.
        let caught_up = async {
            while !self.is_up_to_date(node) {
                sleep(CHECK_INTERVAL).await;
            }
        };
        if timeout(timing.probe(), caught_up).await.is_err() {
            return Err(format!("node {node} is behind; try again when it has caught up"));
        }
        self.transfer_to(node, timing.scaled(OUTCOME_MAX)).await
    }

    /// Whether a follower responds to Raft, and has caught up.
    fn is_up_to_date(&self, node: u64) -> bool {
        let Some(metrics) = self.metrics() else { return false };
        let silence = since_last_contact(&metrics, node);
        silence.is_some_and(|silence| silence < self.transport.timing.reachable())
            && self.observations.lock().has_caught_up(&metrics, node)
    }

    /// Transfers leadership, if this server is the leader and another voter is reachable.
    pub(super) async fn transfer_leadership(&self) {
        self.transfer_if(|_| self.term() > 0).await;
    }

    /// Like [`NodeShared::transfer_leadership`], but keeps leading unless that voter is fit. It also
    /// works for a leader that has yet to apply the first entry of its term.
    pub(super) async fn step_aside(&self) {
        self.transfer_if(|node| self.observations.lock().is_fit(node)).await;
    }

    async fn transfer_if(&self, is_acceptable: impl Fn(u64) -> bool) {
        let Some(metrics) = self.metrics() else { return };
        let timing = self.transport.timing;
        let target = transfer_target(&metrics, &self.observations.lock(), timing);
        if let Some(target) = target
            && metrics.state.is_leader()
            && is_acceptable(target)
        {
            // If the transfer fails, the other servers notice that this leader is gone.
            let _ = self.transfer_to(target, timing.scaled(HANDOVER_MAX)).await;
        }
    }

    /// Starts a transfer, and waits up to `limit` until an election has ended.
    async fn transfer_to(&self, target: u64, limit: Duration) -> Result<(), String> {
        let raft = self.raft().map_err(error_text)?;
        let term = self.metrics().map_or(0, |metrics| metrics.current_term);
        let mut leaders = self.leader.subscribe();
        raft.trigger().transfer_leader(target).await.map_err(fatal_text)?;

        let elected = leaders.wait_for(|now| {
            now.as_ref().is_some_and(|(leader, _)| *leader != self.me.node || self.term() > term)
        });
        let Ok(Ok(elected)) = timeout(limit, elected).await else {
            return Err(unknown_outcome(&format!(
                "the leadership transfer timed out, and node {target} may still become the leader"
            )));
        };
        match &*elected {
            Some((leader, _)) if *leader != target => {
                Err(format!("the leadership transfer failed: node {leader} was elected instead"))
            }
            _ => Ok(()),
        }
    }
}
