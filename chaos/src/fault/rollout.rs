//! Runs a staged rollout beside the workload, so that nested faults can hit it.
//!
//! Each region of the scenario is one stage, in their order. The leader begins in the last one.

use std::time::Duration;

use anyhow::{Context as _, ensure};
use meridian_client::proto::admin::rollout_policy::Stage;
use meridian_client::proto::admin::{RolloutPolicy, SetRolloutPolicyRequest, UseRolloutPolicyRequest};
use meridian_client::proto::documents::Format;
use tokio::task::JoinHandle;
use tokio::time::timeout;

use super::tenant::{ENVIRONMENT, Tenant};
use super::{Fault, Target};
use crate::cluster::Cluster;
use crate::output::note;

mod consumers;
mod timeline;

use consumers::Consumers;
pub(crate) use timeline::Expectation;
use timeline::{NEW, OLD, Timeline};

const POLICY: &str = "chaos";
const BAKE_MS: u64 = 20_000;

/// Bounds the wait for a rollout that has outlasted its fault.
const END_TIMEOUT: Duration = Duration::from_secs(60);

pub(super) struct Rollout {
    expected: Expectation,
    running: Option<(Consumers, JoinHandle<Timeline>)>,
}

impl Rollout {
    pub(super) fn new(expected: Expectation) -> Self {
        Self { expected, running: None }
    }
}

async fn use_policy(cluster: &Cluster, tenant: &Tenant) -> anyhow::Result<()> {
    let named = &cluster.regions[..cluster.regions.len() - 1];
    let stages = named.iter().map(|region| Stage { regions: vec![region.clone()] }).collect();
    // Earlier faults of the run leave alerts, which would hold every later rollout.
    let guards = [("service-level".to_owned(), "off".to_owned())].into();
    let policy =
        RolloutPolicy { name: POLICY.to_owned(), stages, bake_ms: BAKE_MS, guards, ..Default::default() };
    let request = SetRolloutPolicyRequest { policy: Some(policy), ..Default::default() };
    tenant.operator.set_rollout_policy(request).await?;
    let request = UseRolloutPolicyRequest {
        project: tenant.project.clone(),
        environment: ENVIRONMENT.to_owned(),
        policy: POLICY.to_owned(),
        ..Default::default()
    };
    tenant.operator.use_rollout_policy(request).await?;
    Ok(())
}

impl Fault for Rollout {
    async fn install(&mut self, cluster: &mut Cluster) -> anyhow::Result<()> {
        let (tenant, bystander) =
            (Tenant::create(cluster, None).await?, Tenant::create(cluster, None).await?);
        let last = cluster.nodes.len() - 1;
        if cluster.victims(Target::Leader, None).await? != [last] {
            tenant.operator.transfer_leader(cluster.nodes[last].id).await?;
        }
        bystander.publish(Format::Json, OLD.to_owned()).await?;
        tenant.publish(Format::Json, OLD.to_owned()).await?;
        use_policy(cluster, &tenant).await?;
        let consumers = Consumers::start(cluster, &tenant, &bystander, self.expected.crashes).await?;
        tenant.publish(Format::Json, NEW.to_owned()).await?;
        self.running = Some((consumers, tokio::spawn(Timeline::observe(cluster, tenant))));
        Ok(())
    }

    async fn prove(&mut self, _: &mut Cluster) -> anyhow::Result<String> {
        let (consumers, _) = self.running.as_ref().context("nothing was published")?;
        consumers.until_reached().await?;
        Ok("a consumer in the first stage has the new version".to_owned())
    }

    async fn heal(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        Ok(())
    }

    async fn prove_healed(&mut self, _: &mut Cluster) -> anyhow::Result<()> {
        let Some((consumers, observer)) = self.running.take() else { return Ok(()) };
        let timeline = timeout(END_TIMEOUT, observer).await.context("the rollout did not end")??;
        let (reached, all) = consumers.reach();
        note(&format!("         {timeline}; {reached} of {all} consumers got the new version"));
        ensure!(!self.expected.crashes || reached * 100 <= all, "{reached} of {all} consumers crashed");
        timeline.check(&self.expected)
    }
}
