//! Observes what each node serves during a rollout, and compares that with the scenario's expectation.

use std::fmt;
use std::time::Duration;

use anyhow::ensure;
use futures::future::{join, join_all};
use meridian_client::proto::admin::ListRolloutsRequest;
use meridian_client::proto::admin::rollout::State;
use meridian_client::proto::config::GetConfigRequest;
use meridian_client::{Client, Fetched};
use serde::Deserialize;
use tokio::sync::OnceCell;
use tokio::time::{Instant, sleep};

use crate::cluster::Cluster;
use crate::fault::tenant::{ENVIRONMENT, Tenant};

pub(super) const OLD: &str = r#"{"price":1}"#;
pub(super) const NEW: &str = r#"{"price":2}"#;

const POLL_INTERVAL: Duration = Duration::from_millis(200);

#[derive(Clone, Debug, PartialEq, Eq, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct Expectation {
    /// The shortest and the longest time of each stage that begins, in rounded seconds.
    stages_s: Vec<[u32; 2]>,
    /// Consumers crash on the new version, so the cluster must revert it.
    #[serde(default)]
    pub(super) crashes: bool,
    /// The cluster must report a hold.
    #[serde(default)]
    held: bool,
}

/// A change of what a node serves. Times are seconds since the publish.
struct Served {
    at_s: f64,
    version: u64,
    is_new: bool,
}

pub(super) struct Timeline {
    /// The stage of each node, from 0, and what it served.
    nodes: Vec<(usize, Vec<Served>)>,
    /// The first reason that the cluster gave for a hold.
    hold: Option<String>,
    state: State,
    ended_s: f64,
}

impl Timeline {
    /// Polls until the rollout has ended and every node serves the newest version.
    pub(super) fn observe(cluster: &Cluster, tenant: Tenant) -> impl Future<Output = Self> + use<> {
        let clients = cluster.clients().map(|(_, client)| client.clone());
        let nodes: Vec<_> = cluster.region_of.iter().copied().zip(clients).collect();
        async move {
            let (began, newest) = (Instant::now(), OnceCell::new());
            let served = nodes.iter().map(|(_, client)| poll_node(client, &tenant, began, &newest));
            // Scenarios cut off the first stage, so its nodes know least.
            let status = poll_status(&nodes[nodes.len() - 1].1, &tenant, began, &newest);
            let (served, timeline) = join(join_all(served), status).await;
            Self { nodes: nodes.iter().map(|(stage, _)| *stage).zip(served).collect(), ..timeline }
        }
    }

    /// Returns the length of each stage whose region served the new document.
    fn stages_s(&self) -> Vec<f64> {
        let began = self.nodes.chunk_by(|one, other| one.0 == other.0).filter_map(|region| {
            let served = region.iter().flat_map(|(_, served)| served).filter(|served| served.is_new);
            served.map(|served| served.at_s).reduce(f64::min)
        });
        let times: Vec<f64> = began.chain([self.ended_s]).collect();
        times.windows(2).map(|pair| pair[1] - pair[0]).collect()
    }

    pub(super) fn check(&self, expected: &Expectation) -> anyhow::Result<()> {
        let state = if expected.crashes { State::Reverted } else { State::Done };
        ensure!(self.state == state, "{self}: expected {state:?}");
        ensure!(self.hold.is_some() || !expected.held, "{self}: expected a hold");
        for (node, (_, served)) in (1..).zip(&self.nodes) {
            ensure!(
                served.is_sorted_by_key(|served| served.version),
                "node {node} went back to a lower version"
            );
            let is_right = served.last().is_some_and(|last| last.is_new != expected.crashes);
            ensure!(is_right, "node {node} serves the wrong document after the rollout");
        }
        let (stages_s, bounds) = (self.stages_s(), &expected.stages_s);
        let is_within = |(took, [min, max]): (&f64, &[u32; 2])| {
            (f64::from(*min)..=f64::from(*max)).contains(&took.round())
        };
        ensure!(
            stages_s.len() == bounds.len() && stages_s.iter().zip(bounds).all(is_within),
            "{self}: expected stages of {bounds:?} s"
        );
        Ok(())
    }
}

impl fmt::Display for Timeline {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?} after stages of {:.1?} s", self.state, self.stages_s())?;
        self.hold.iter().try_for_each(|hold| write!(f, ", held ({hold})"))
    }
}

async fn poll_node(client: &Client, tenant: &Tenant, began: Instant, newest: &OnceCell<u64>) -> Vec<Served> {
    let request = GetConfigRequest {
        project: tenant.project.clone(),
        environment: ENVIRONMENT.to_owned(),
        ..Default::default()
    };
    let mut served = Vec::<Served>::new();
    while served.last().is_none_or(|last| Some(&last.version) != newest.get()) {
        if let Ok(Fetched::Config(config)) = client.get_config(request.clone()).await {
            let (version, is_new) = (config.release.version, config.document == NEW);
            served.push(Served { at_s: began.elapsed().as_secs_f64(), version, is_new });
            served.dedup_by_key(|served| served.version);
        }
        sleep(POLL_INTERVAL).await;
    }
    served
}

/// Returns a timeline without nodes, and sets `newest`, when the rollout has ended.
async fn poll_status(client: &Client, tenant: &Tenant, began: Instant, newest: &OnceCell<u64>) -> Timeline {
    let request = ListRolloutsRequest {
        project: tenant.project.clone(),
        environment: ENVIRONMENT.to_owned(),
        ..Default::default()
    };
    let mut hold = None;
    loop {
        if let Ok(mut listed) = client.rollouts(request.clone()).await
            && let Some(environment) = listed.environments.pop()
            && let Some(rollout) = environment.rollout
        {
            let state = rollout.state();
            if state != State::Baking {
                newest.set(environment.newest_version).expect("only this function sets it");
                return Timeline { nodes: Vec::new(), hold, state, ended_s: began.elapsed().as_secs_f64() };
            }
            hold = hold.or(Some(rollout.hold).filter(|hold| !hold.is_empty()));
        }
        sleep(POLL_INTERVAL).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Two regions. The first one gets version 2, the new document, at once.
    fn timeline(second: &[(f64, u64)], state: State) -> Timeline {
        let served = |&(at_s, version): &(f64, u64)| Served { at_s, version, is_new: version == 2 };
        let first = [(0.0, 2), second[second.len() - 1]];
        let nodes = [&first, second].map(|node| node.iter().map(served).collect());
        Timeline { nodes: nodes.into_iter().enumerate().collect(), hold: None, state, ended_s: 41.0 }
    }

    #[test]
    fn check_names_each_broken_expectation() {
        let healthy = Expectation { stages_s: vec![[20, 25]; 2], crashes: false, held: false };
        let held = Expectation { held: true, ..healthy.clone() };
        let crashing = Expectation { stages_s: vec![[0, 45]], crashes: true, held: false };
        for (second, state, expected, problem) in [
            (&[(0.0, 1), (20.4, 2)][..], State::Done, &healthy, "ok"),
            (&[(0.0, 1), (18.0, 2)], State::Done, &healthy, "expected stages"),
            (&[(20.4, 2), (30.0, 1), (31.0, 2)], State::Done, &healthy, "node 2 went back"),
            (&[(20.4, 2)], State::Done, &held, "expected a hold"),
            (&[(20.4, 2)], State::Done, &crashing, "expected Reverted"),
            (&[(0.0, 1), (41.0, 3)], State::Reverted, &crashing, "ok"),
            (&[(20.4, 2), (41.0, 3)], State::Reverted, &crashing, "expected stages"),
            (&[(20.4, 2)], State::Reverted, &crashing, "wrong document"),
        ] {
            let checked = timeline(second, state).check(expected);
            let said = checked.map_or_else(|error| error.to_string(), |()| "ok".to_owned());
            assert!(said.contains(problem), "{said:?} lacks {problem:?}");
        }
    }
}
