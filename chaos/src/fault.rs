//! Fault injection, one kind per file: install, prove, heal, prove healed.
//!
//! A fault without proof does not count and is tried once more. All nodes must be healthy before the next
//! fault. Nested faults heal before the enclosing one, so each undoes only its own changes.

use std::path::PathBuf;
use std::time::Duration;

use anyhow::Context as _;
use futures::future::join_all;
use tokio::time::{Instant, sleep, sleep_until};

use crate::cluster::Cluster;
use crate::cluster::NodeExitError;
use crate::drill::Drill;
use crate::facility::Facilities;
use crate::network::name_server::Mode;
use crate::output::note;
use crate::recording::{self, Change, FaultOutcome, Recorder, Requirements};
use crate::scenario::Planned;

mod backlog;
mod bad_document;
mod broken_link;
mod class;
mod client_loop;
mod clock_jump;
mod cpu_squeeze;
mod cut;
mod descriptors;
mod dns;
mod each;
mod elections;
mod expired_certificates;
mod flapping;
mod flipped_bytes;
mod flood;
mod full_disk;
mod full_disks;
mod inbound_cut;
mod kill;
mod large_packets;
mod loss;
mod memory_squeeze;
mod partition;
mod pause;
mod power_loss;
mod rolling;
mod rollout;
mod slow_link;
mod swizzle;
mod sync;
pub(crate) mod tenant;

pub(crate) use class::{Class, Target};
use each::Each;
use elections::Tally;
use rolling::Rolling;
pub(crate) use rollout::Expectation;
use sync::SyncFault;

/// The methods are called in the order of their declaration.
trait Fault {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()>;

    /// Returns evidence for the report that the fault is active.
    async fn prove(&mut self, cluster: &mut Cluster) -> anyhow::Result<String>;

    /// Keeps the fault active. Fails if it lapsed.
    async fn last(&mut self, _rig: &mut Cluster, time: Duration) -> anyhow::Result<()> {
        sleep(time).await;
        Ok(())
    }

    /// Undoes the fault, also after a partial installation.
    async fn heal(&mut self, cluster: &mut Cluster) -> anyhow::Result<()>;

    /// Verifies that the fault is gone. The caller then waits for all nodes to be healthy.
    async fn prove_healed(&mut self, cluster: &mut Cluster) -> anyhow::Result<()>;
}

/// Injects faults and records them.
pub(crate) struct Injector<'a> {
    pub(crate) cluster: &'a mut Cluster,
    pub(crate) facilities: &'a Facilities,
    pub(crate) builds: &'a Builds,
    pub(crate) recorder: &'a Recorder,
    pub(crate) requires: &'a Requirements,
    /// Acts during each fault that is not nested.
    pub(crate) drill: Option<&'a mut Drill>,
}

pub(crate) struct Builds {
    pub(crate) tested: PathBuf,
    pub(crate) previous: Option<PathBuf>,
}

struct Injection {
    install: Change,
    heal: Change,
    proof: anyhow::Result<String>,
    healed: anyhow::Result<()>,
}

impl Injector<'_> {
    /// Injects a fault, and retries once if its proof fails. An error ends the run: the cluster did not
    /// recover, or the fault could not be healed.
    pub(crate) async fn inject(&mut self, planned: &Planned, amid: Option<Class>) -> anyhow::Result<()> {
        // A second attempt would prove nothing, because the region has got the launch of its flag by then.
        let is_last = planned.class == Class::Backlog && self.drill.is_some();
        let outcome = self.attempt(planned, amid, is_last).await?;
        if !is_last && matches!(outcome, FaultOutcome::Indeterminate { .. }) {
            self.attempt(planned, amid, true).await?;
        }
        Ok(())
    }

    async fn attempt(
        &mut self,
        planned: &Planned,
        amid: Option<Class>,
        is_last: bool,
    ) -> anyhow::Result<FaultOutcome> {
        let &Planned { class, target, .. } = planned;
        let began_s = self.recorder.now_us() / 1_000_000;
        let mut fault = recording::Fault {
            class: class.to_string(),
            target: target.to_string(),
            amid: amid.map(|amid| amid.to_string()),
            regions: Vec::new(),
            is_outage: false,
            required: true,
            install: None,
            heal: None,
            outcome: FaultOutcome::Skipped { why: String::new() },
        };
        let mut healed = Ok(());
        if let Some(why) = self.skip_reason(class) {
            fault.outcome = FaultOutcome::Skipped { why };
        } else {
            let mut victims = self.cluster.victims(target, planned.region.as_deref()).await?;
            let is_alone = amid.is_none() && planned.meanwhile.is_empty();
            fault.regions = lagging(self.cluster, class, target, &victims, is_alone);
            fault.target = format!("{target} ({})", self.cluster.names(&victims));
            fault.is_outage =
                matches!(class, Class::Kill | Class::PowerLoss) && victims.len() == self.cluster.nodes.len();
            if class.hits_region() {
                victims = self.cluster.nodes_in_region_of(victims[0]);
            }
            let injection = self.one(planned, victims).await;
            (fault.install, fault.heal) = (Some(injection.install), Some(injection.heal));
            fault.outcome = match injection.proof {
                Ok(proof) => FaultOutcome::Installed { proof },
                Err(error) => FaultOutcome::Indeterminate { why: format!("{error:#}") },
            };
            healed = injection.healed.with_context(|| format!("after {class} of {}", fault.target));
        }
        let outcome = fault.outcome.clone();
        fault.required = is_last || !matches!(outcome, FaultOutcome::Indeterminate { .. });
        let reported = match &outcome {
            FaultOutcome::Installed { proof } => format!("installed: {proof}"),
            FaultOutcome::Skipped { why } => format!("SKIPPED: {why}"),
            FaultOutcome::Indeterminate { why } => format!("NOT PROVED: {why}"),
        };
        // The kind of an outage already ends in "of all".
        let target = planned.region.clone().unwrap_or_else(|| target.to_string());
        let what = if fault.is_outage { fault.kind() } else { format!("{} of {target}", fault.kind()) };
        note(&format!("{began_s:>5} s  {what}  {reported}"));
        self.recorder.record(fault);
        healed.map(|()| outcome)
    }

    /// Returns the reason for skipping a fault.
    fn skip_reason(&self, class: Class) -> Option<String> {
        if class.needs_previous() && self.builds.previous.is_none() {
            return Some("no earlier build was named".to_owned());
        }
        class.needs().and_then(|facility| self.facilities.skip_reason(facility))
    }

    async fn one(&mut self, planned: &Planned, victims: Vec<usize>) -> Injection {
        let node = victims[0];
        match planned.class {
            Class::Kill => self.steps(kill::Kill::new(victims.clone()), planned, victims).await,
            Class::Pause => self.steps(pause::Pause { node }, planned, victims).await,
            Class::RegionLoss => {
                self.steps(partition::region_loss(self.cluster, &victims), planned, victims).await
            }
            Class::RegionIsolation => {
                self.steps(partition::isolation(self.cluster, &victims), planned, victims).await
            }
            Class::MajorityLoss => self.steps(partition::majority_loss(self.cluster), planned, victims).await,
            Class::OperatorCut => {
                self.steps(partition::operator_cut(self.cluster, node), planned, victims).await
            }
            Class::BrokenLink => self.steps(broken_link::BrokenLink::new(node), planned, victims).await,
            Class::Backlog => {
                self.steps(backlog::Backlog::new(self.cluster, &victims), planned, victims).await
            }
            Class::SlowDns => self.steps(dns::FaultyDns(Mode::Slow), planned, victims).await,
            Class::FailedDns => self.steps(dns::FaultyDns(Mode::Failing), planned, victims).await,
            Class::OneWayCut => self.steps(partition::one_way(self.cluster, node), planned, victims).await,
            Class::Bridge => self.steps(partition::bridge(self.cluster, node), planned, victims).await,
            Class::Flapping => {
                self.steps(flapping::Flapping::new(self.cluster, node), planned, victims).await
            }
            Class::SlowLink => {
                self.steps(slow_link::SlowLink::new(self.cluster, node), planned, victims).await
            }
            Class::ThinLink => {
                self.steps(slow_link::SlowLink::thin(self.cluster, node), planned, victims).await
            }
            Class::LargePacketLoss => {
                self.steps(large_packets::LargePacketLoss::new(self.cluster, node), planned, victims).await
            }
            Class::InboundCut => {
                self.steps(inbound_cut::InboundCut::new(self.cluster, node), planned, victims).await
            }
            Class::Loss => self.steps(loss::Loss::new(self.cluster, node), planned, victims).await,
            Class::Swizzle => {
                let swizzle = swizzle::Swizzle::new(self.cluster);
                self.steps(swizzle, planned, victims).await
            }
            Class::Stop | Class::RollingRestart => {
                self.steps(Rolling::restart(victims.clone()), planned, victims).await
            }
            Class::Upgrade => {
                self.steps(Rolling::to(&self.builds.tested, victims.clone()), planned, victims).await
            }
            Class::Downgrade => {
                let previous = self.builds.previous.as_ref().expect("without one it is not tried");
                self.steps(Rolling::to(previous, victims.clone()), planned, victims).await
            }
            Class::PowerLoss => {
                self.steps(power_loss::PowerLoss { nodes: victims.clone() }, planned, victims).await
            }
            Class::FullDisk if planned.target == Target::All => {
                self.steps(full_disks::FullDisks::new(&victims), planned, victims).await
            }
            Class::FullDisk => self.steps(full_disk::FullDisk { node }, planned, victims).await,
            Class::CpuSqueeze => self.steps(cpu_squeeze::CpuSqueeze::new(node), planned, victims).await,
            Class::MemorySqueeze => {
                self.steps(memory_squeeze::MemorySqueeze::new(node), planned, victims).await
            }
            Class::Descriptors => self.steps(descriptors::Descriptors::new(node), planned, victims).await,
            Class::ClientFlood => self.steps(flood::ClientFlood::new(node), planned, victims).await,
            Class::ClientLoop => {
                self.steps(client_loop::ClientLoop::new(node, self.drill.is_some()), planned, victims).await
            }
            Class::ClockJump => {
                let jump = clock_jump::ClockJump::new(self.cluster, victims.clone(), planned.target);
                self.steps(jump, planned, victims).await
            }
            Class::SlowSync => {
                // On all nodes, a sync outlasts the leader's lease.
                let delay_ms = if planned.target == Target::All { 1_000 } else { 300 };
                let slow = Each::of(&victims, |node| {
                    sync::FaultySyncs::new(self.cluster, node, SyncFault::Slow { delay_ms })
                });
                self.steps(slow, planned, victims).await
            }
            Class::FailedSync => {
                self.steps(sync::FaultySyncs::new(self.cluster, node, SyncFault::Fail), planned, victims)
                    .await
            }
            Class::BadDocument => self.steps(bad_document::BadDocuments::default(), planned, victims).await,
            Class::ExpiredCertificates => {
                self.steps(expired_certificates::ExpiredCertificates, planned, victims).await
            }
            Class::Rollout => {
                let expected = planned.expect.clone().expect("the scenario was validated");
                self.steps(rollout::Rollout::new(expected), planned, Vec::new()).await
            }
            Class::FlippedBytes => self.steps(flipped_bytes::FlippedBytes::new(node), planned, victims).await,
        }
    }

    /// `affected` lists the nodes that are not expected to work during the fault.
    async fn steps(&mut self, mut fault: impl Fault, planned: &Planned, affected: Vec<usize>) -> Injection {
        // Nested faults find no drill.
        let mut drill = self.drill.take();
        let dispatched_us = self.recorder.now_us();
        let proof = async {
            fault.install(self.cluster).await?;
            if let Some(drill) = &mut drill {
                drill.launch().await?;
            }
            fault.prove(self.cluster).await
        };
        let mut proof = proof.await;
        let install = Change { dispatched_us, acknowledged_us: self.recorder.now_us() };
        let mut nested = Ok(());
        let mut witnesses = Vec::new();
        if proof.is_ok() {
            let round = drill.as_mut().and_then(|drill| drill.begin(self.cluster, planned, &affected));
            let is_counted = self.requires.elections.contains_key(&planned.class.to_string());
            let tally =
                if is_counted { Tally::begin(self.cluster, &affected, self.recorder).await } else { None };
            let lasted = if planned.meanwhile.is_empty() {
                fault.last(self.cluster, Duration::from_secs(planned.for_s)).await
            } else {
                nested = self.meanwhile(planned, affected.clone()).await;
                // The fault must have outlasted the nested ones.
                fault.prove(self.cluster).await.map(drop)
            };
            if let Err(error) = lasted {
                proof = Err(error);
            }
            if let Some(tally) = tally {
                tally.end(self.cluster, planned.class, self.recorder).await;
            }
            if let Some(round) = round {
                witnesses = round.end(self.cluster, &affected).await;
            }
        }
        let dispatched_us = self.recorder.now_us();
        let healed = async {
            fault.heal(self.cluster).await?;
            fault.prove_healed(self.cluster).await?;
            self.cluster.until_healthy().await
        };
        let mut healed = healed.await;
        let heal = Change { dispatched_us, acknowledged_us: self.recorder.now_us() };
        join_all(witnesses).await;
        self.drill = drill;
        // An unexpected exit is a finding, not just a failed proof.
        if let Err(error) = &proof
            && let Some(ended) = error.downcast_ref::<NodeExitError>()
        {
            healed = Err(ended.clone().into());
        }
        Injection { install, heal, proof, healed: nested.and(healed) }
    }

    /// Injects the nested faults.
    async fn meanwhile(&mut self, lasting: &Planned, affected: Vec<usize>) -> anyhow::Result<()> {
        let began = Instant::now();
        self.cluster.affected = affected;
        let mut done = Ok(());
        for planned in &lasting.meanwhile {
            sleep_until(began + Duration::from_secs(planned.at_s)).await;
            done = Box::pin(self.inject(planned, Some(lasting.class))).await;
            if done.is_err() {
                break;
            }
        }
        self.cluster.affected.clear();
        done?;
        sleep_until(began + Duration::from_secs(lasting.for_s)).await;
        Ok(())
    }
}

/// Returns the regions that may lag during a fault: all of them if it can affect the leader.
fn lagging(cluster: &Cluster, class: Class, target: Target, victims: &[usize], is_alone: bool) -> Vec<u16> {
    let mut regions: Vec<usize> = match target {
        _ if class == Class::Rollout => Vec::new(),
        Target::Follower if class != Class::Bridge && is_alone => {
            victims.iter().map(|node| cluster.region_of[*node]).collect()
        }
        _ => cluster.region_of.clone(),
    };
    regions.dedup();
    regions.into_iter().map(|region| u16::try_from(region).expect("regions are few")).collect()
}
