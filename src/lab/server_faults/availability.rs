//! Faults that leave a majority of fit servers connected. That majority must serve within
//! [`SERVICE_TIMEOUT`](super::clients::SERVICE_TIMEOUT), and an unfit server must say so and stop
//! leading.

use std::time::Duration;

use strum::VariantArray;

use super::clients::ClientWorkload;
use super::network::ServerNetworks;
use super::reports::{expect_health, leader, status, wait_until};
use super::scenarios::replace_server;
use super::servers::{MachineFault, corrupt_tables, set_fault};
use super::{ClusterTestError, InjectedFaults};
use crate::cluster::Impairment;
use crate::lab::SeededRng;
use crate::runtime::waiting;
use crate::server::RespValue;
use crate::server::local_cluster::{LocalCluster, ServerCondition};
use crate::sys::processes::ProcessSignal;

/// How long the leader's disk stays slow. The change feed of several servers is read in this time.
const SLOW_LEADER_TIME: Duration = Duration::from_secs(6);

#[derive(Clone, Copy, Debug, VariantArray, strum::IntoStaticStr)]
#[strum(serialize_all = "kebab-case")]
enum MinorityFault {
    StalledDisk,
    SkewedClock,
    NearlyFullDisk,
    Corruption,
    Partition,
    Kill,
    Pause,
    StalledStore,
    SlowLeader,
}

/// One fault of one server, in a healthy cluster of at least three servers.
struct Trial<'a> {
    cluster: &'a LocalCluster,
    workload: &'a ClientWorkload,
    victim: u64,
    /// The servers that stay fit and connected to each other.
    majority: Vec<u64>,
    faults: &'a mut InjectedFaults,
}

/// Injects a fault, checks the service, and heals the fault. Consecutive values of `turn` go through
/// all kinds of faults. The victim is usually the leader.
pub(super) fn fail_minority(
    turn: u64,
    cluster: &LocalCluster,
    networks: Option<&mut ServerNetworks>,
    rng: &mut SeededRng,
    faults: &mut InjectedFaults,
    workload: &ClientWorkload,
) -> Result<(), ClusterTestError> {
    let fault = MinorityFault::VARIANTS[turn as usize % MinorityFault::VARIANTS.len()];
    expect_health(cluster)?;

    let any = rng.below(cluster.count());
    let victim = match leader(cluster) {
        Some(leader) if matches!(fault, MinorityFault::SlowLeader) || rng.below(4) > 0 => leader,
        _ => any,
    };
    let majority = (0..cluster.count()).filter(|it| *it != victim).collect();

    let mut trial = Trial { cluster, workload, victim, majority, faults };
    let checked = match fault {
        MinorityFault::StalledDisk => trial.stall(MachineFault::StalledDisk),
        MinorityFault::StalledStore => trial.stall(MachineFault::StalledStore),
        MinorityFault::SlowLeader => trial.slow_down(),
        MinorityFault::NearlyFullDisk => {
            trial.faults.full_disks += 1;
            trial.impair(MachineFault::NearlyFullDisk, Impairment::FullDisk)
        }
        MinorityFault::SkewedClock => trial.skew_clock(),
        MinorityFault::Corruption => trial.corrupt(rng),
        MinorityFault::Partition => trial.partition(networks),
        MinorityFault::Kill => {
            trial.faults.kills += 1;
            cluster.kill(victim);
            trial.expect_service().and_then(|()| Ok(cluster.restart(victim)?))
        }
        MinorityFault::Pause => {
            trial.faults.pauses += 1;
            cluster.send_signal(victim, ProcessSignal::Pause);
            let served = trial.expect_service();
            cluster.send_signal(victim, ProcessSignal::Continue);
            served
        }
    };
    Ok(checked.map_err(|why| {
        let name: &str = fault.into();
        format!("{why}, during the fault {name} of server {}", cluster.node(victim))
    })?)
}

impl Trial<'_> {
    fn expect_service(&mut self) -> Result<(), ClusterTestError> {
        let waited = self.workload.expect_service(&self.majority)?;
        self.faults.unserved_ms = self.faults.unserved_ms.max(waited.as_millis() as u64);
        Ok(())
    }

    /// Whether another server leads, and knows of the victim's impairment.
    fn has_given_way(&self, impairment: Impairment) -> bool {
        let node = self.cluster.node(self.victim);
        status(self.cluster, self.majority[0]).is_some_and(|status| {
            status.leader.is_some_and(|leader| leader != node)
                && status
                    .members
                    .iter()
                    .any(|it| it.node == node && it.impairments.contains(&impairment))
        })
    }

    fn impair(
        &mut self,
        fault: MachineFault,
        impairment: Impairment,
    ) -> Result<(), ClusterTestError> {
        let dir = self.cluster.dir(self.victim);
        set_fault(dir, Some(fault))?;
        self.expect_service()?;
        wait_until("the unfit server to be reported and to give way", || {
            self.has_given_way(impairment)
        })?;
        self.expect_service()?;
        Ok(set_fault(dir, None)?)
    }

    fn stall(&mut self, fault: MachineFault) -> Result<(), ClusterTestError> {
        self.faults.stalled_disks += 1;
        self.impair(fault, Impairment::StalledDisk)
    }

    /// Slows the victim's disk down, so that the other servers have each entry on disk first.
    fn slow_down(&mut self) -> Result<(), ClusterTestError> {
        let dir = self.cluster.dir(self.victim);
        self.faults.slow_disks += 1;
        set_fault(dir, Some(MachineFault::SlowDisk))?;
        waiting::pause(SLOW_LEADER_TIME);
        Ok(set_fault(dir, None)?)
    }

    /// The victim's clock jumps beyond the expiry of a lock, which must survive.
    fn skew_clock(&mut self) -> Result<(), ClusterTestError> {
        self.faults.skewed_clocks += 1;
        self.workload.retry_until_reply(&["SET", "lock", "held", "EX", "3600"])?;
        self.impair(MachineFault::SkewedClock, Impairment::ClockSkew)?;
        match self.workload.retry_until_reply(&["EXISTS", "lock"])? {
            RespValue::Number(1) => Ok(()),
            _ => Err("a lock expired early".into()),
        }
    }

    /// Corrupts the victim's SSTables until a read or a compaction notices, and replaces the victim.
    fn corrupt(&mut self, rng: &mut SeededRng) -> Result<(), ClusterTestError> {
        let cluster = self.cluster;
        let dir = cluster.dir(self.victim);
        self.faults.corruptions += 1;
        self.faults.replaced += 1;

        set_fault(dir, Some(MachineFault::Corruption))?;
        self.workload.allow_corruption_errors(true);
        wait_until("the corrupt server to be reported and to give way", || {
            // A server stops if Raft itself cannot read the store.
            corrupt_tables(dir).is_ok() && self.has_given_way(Impairment::Corruption)
                || cluster.condition(self.victim) == ServerCondition::Down
        })?;
        self.expect_service()?;

        cluster.kill(self.victim);
        set_fault(dir, None)?;
        let new_node = cluster.count() + self.faults.replaced;
        replace_server(cluster, self.workload, rng, self.victim, new_node)?;
        self.workload.allow_corruption_errors(false);
        Ok(())
    }

    /// Leaves the victim connected to only one server, or to none without network namespaces. With
    /// five servers or more, another is killed, so that the majority needs that one server.
    fn partition(&mut self, networks: Option<&mut ServerNetworks>) -> Result<(), ClusterTestError> {
        let cluster = self.cluster;
        let victim = self.victim;
        self.faults.cuts += 1;
        let killed = if cluster.count() >= 5 { self.majority.pop() } else { None };
        if let Some(number) = killed {
            cluster.kill(number);
        }

        if let Some(networks) = networks {
            for &other in &self.majority[1..] {
                networks.partition(victim, other)?;
                networks.partition(other, victim)?;
            }
            self.expect_service()?;
            networks.heal()?;
        } else {
            self.workload.send_to(victim, &["RAFT", "ISOLATE", "ON"]);
            self.expect_service()?;
            self.workload.send_to(victim, &["RAFT", "ISOLATE", "OFF"]);
        }

        if let Some(number) = killed {
            cluster.restart(number)?;
        }
        Ok(())
    }
}
